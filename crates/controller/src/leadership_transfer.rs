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

/// How long a trio leader may be unhealthy while another node is healthy. After a short overload,
/// the health score falls from 8 to below 4 in 5 s.
///
/// The time does not count while all nodes are unhealthy, as they are while most brokers are down.
/// When a broker returns, one node notices it first, and seems fitter for a moment. A transfer
/// would then come at the worst time: that broker may now pass on a failover that it has held, and
/// the next trio leader is slower to cancel it and never gets its response.
const UNHEALTHY_TRIO_LEADER_GRACE: Duration = Duration::from_secs(6);

/// How long the trio leader waits for its own response when brokers forward requests again: two
/// readings. Another node often gets the first response, and a transfer would delay the failover
/// that waits.
const FORWARDING_GRACE: Duration = Duration::from_millis(500);

/// When the trio leader tries again if no node took over.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// The trio leader's attempts to transfer its leadership.
#[derive(Debug, Default)]
pub(super) struct LeadershipTransfer {
    /// Since when this node has been unfit and another one fit.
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
        // If only this node has lost the controller, it needs no grace: eight readings have failed
        // by now.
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
