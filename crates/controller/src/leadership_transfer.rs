//! Transfers the trio leadership to a fitter node: if the present leader cannot reach Kafka's
//! controller, or is unhealthy itself.

use std::collections::BTreeMap;
use std::time::Duration;

use super::context::StepContext;
use super::records::{IncidentRef, RecordWriter};
use super::transfer_target::{transfer_target, unfit_to_lead};
use tanist_model::audit::record::{Body, TrioLeaderFitness, UnfitToLead};
use tanist_model::basics::ids::NodeId;
use tanist_model::basics::time::{Timestamp, truncate_to_ms};

/// How long the trio leader may be unhealthy, while another node is healthy, before it hands its
/// leadership over. After a short overload, the health score falls from 8 to below 4 in 5 s.
///
/// The time does not count while all nodes are unhealthy, as they are while most brokers are down.
/// When a broker returns, one node notices it first, and seems fitter for a moment. A transfer
/// would then come at the worst time. The returning broker may now forward an old failover request
/// to Kafka's controller. A new trio leader would be slower to cancel that request, and would never
/// get its response.
const UNHEALTHY_TRIO_LEADER_GRACE: Duration = Duration::from_secs(6);

/// How long the trio leader waits before a transfer if no node reached Kafka's controller, and
/// another node now does. That is the time of two readings. Another node often just gets the first
/// response, and a transfer would delay a waiting failover.
const FORWARDING_GRACE: Duration = Duration::from_millis(500);

/// How long the trio leader waits before it tries another transfer, if no node has taken over.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// The trio leader's attempts to transfer its leadership.
#[derive(Debug, Default)]
pub(super) struct LeadershipTransfer {
    /// Since when this node has been unfit to lead the trio while another node was fit.
    unfit_since: Option<Timestamp>,
    /// Whether all nodes were unfit at some time since this one lost Kafka's controller.
    were_all_unfit: bool,
    last_attempt: Option<Timestamp>,
}

impl LeadershipTransfer {
    /// Records a transfer if this node is unfit to lead, another one is fitter, and no plan is
    /// running.
    ///
    /// Returns whether it did. The transfer begins once the audit record is committed.
    pub(super) fn begin(
        &mut self,
        context: &mut StepContext<'_>,
        records: &mut RecordWriter,
    ) -> bool {
        let me = context.options.me;
        let now = context.now.at;
        let limits = &context.options.policy.limits;

        let fitness = trio_leader_fitness(context);
        let why = fitness.get(&me).and_then(|own| unfit_to_lead(own, limits));
        let target = transfer_target(me, &fitness, limits);
        self.were_all_unfit = why == Some(UnfitToLead::ControllerUnreachable)
            && (self.were_all_unfit || target.is_none());

        let (Some(why), Some(to)) = (why, target) else {
            self.unfit_since = None;
            return false;
        };

        let unfit_since = *self.unfit_since.get_or_insert(now);
        // If only this node has lost Kafka's controller, hand over at once, because eight readings
        // have already failed.
        let grace = if why == UnfitToLead::Unhealthy {
            UNHEALTHY_TRIO_LEADER_GRACE
        } else if self.were_all_unfit {
            FORWARDING_GRACE
        } else {
            Duration::ZERO
        };
        let is_retry_due = self
            .last_attempt
            .is_none_or(|at| now.since(at) >= RETRY_AFTER);
        if now.since(unfit_since) < grace || !is_retry_due || !context.state.intents.is_empty() {
            return false;
        }

        self.last_attempt = Some(now);
        records.write(
            IncidentRef::None,
            Body::LeadershipTransferred { to, why, fitness },
        );
        true
    }
}

/// Returns how fit each node is to lead, according to its latest report.
fn trio_leader_fitness(context: &StepContext<'_>) -> BTreeMap<NodeId, TrioLeaderFitness> {
    let me = context.options.me;
    let now = context.now.at;
    let max_age = context.options.policy.limits.report_age_max;

    let mut by_node = BTreeMap::new();
    for (node, (received_at, peer)) in &context.observations.reports {
        let age = if *node == me {
            Duration::ZERO
        } else {
            now.since(*received_at)
        };
        if age > max_age {
            continue;
        }

        let controller_ok_ago = peer
            .controller_ok_ago
            .map(|ago| truncate_to_ms(ago.saturating_add(age)));
        let fitness = TrioLeaderFitness {
            local_health: peer.report.local_health,
            controller_ok_ago,
            changes_denied: peer.changes_denied,
        };
        by_node.insert(*node, fitness);
    }

    by_node
}
