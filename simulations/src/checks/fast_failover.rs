//! Checks the precautions that keep a fast failover from removing replicas for good.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::kafka::fast_failover::{Cancel, failover_partitions};
use crate::kafka::protocol::{CallId, Request};
use crate::kafka::truth::RemovedReplica;
use tanist_model::basics::ids::{NodeId, PartitionId};
use tanist_model::change::plan::ChangeStep;
use tanist_model::failover::fast_failover::FastFailover;
use tanist_model::failover::plan::{Action, Origin};
use tanist_model::settings::changeable::FAST_FAILOVER;

use super::kafka_requests::SentRequest;
use super::{Checks, Scene, Violation};

/// How long Tanist may need to notice and cancel a replica removal that a fast failover has
/// started. It looks for removals twice a second. Only the cancel that is sent right behind the
/// failover can stop a shorter one.
const WATCH_DELAY_MAX: Duration = Duration::from_secs(1);

/// How many fast failovers in one simulated world may cost replicas through a race that Tanist
/// cannot win. `tests/measurements/random_worlds.py` also limits the sum of all worlds.
const UNAVOIDABLE_LOSSES_MAX: u64 = 1;

#[derive(Debug, Default)]
pub(super) struct FastFailovers {
    /// The node that sent each fast failover, as long as the sending process runs.
    senders: BTreeMap<CallId, NodeId>,
    /// The fast failovers through which a partition has lost a replica.
    costly: BTreeSet<CallId>,
    /// For each partition that has lost a replica in a fast failover, how many it had before.
    replicas_due: BTreeMap<PartitionId, usize>,
}

impl FastFailovers {
    pub(super) fn on_process_exit(&mut self, node: NodeId) {
        self.senders.retain(|_, sender| *sender != node);
    }
}

impl Checks {
    /// Checks S11. A fast failover must be allowed by the settings, and go through a broker that
    /// has just reached the controller. A request that can wait must not change a partition while a
    /// broker still holds a fast failover of it.
    pub(super) fn check_fast_failovers(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        call: CallId,
        sent: SentRequest<'_>,
    ) -> Result<(), Violation> {
        self.count_check("S11");
        let truth = scene.kafka.truth();
        let what = if failover_partitions(sent.request).next().is_none() {
            let held = |id: PartitionId| Some((id, truth.holder_of_failover(id)?));
            let overtaken = partitions_that_must_wait(scene, sent)
                .into_iter()
                .find_map(held);
            overtaken.map(|(id, holder)| {
                format!("changes {id} while {holder} holds a fast failover of it")
            })
        } else if !is_allowed(scene, node) {
            Some(format!(
                "sends a fast failover that {FAST_FAILOVER} does not allow"
            ))
        } else {
            self.fast_failovers.senders.insert(call, node);
            let is_untried = truth.takes_untried_way(call, sent.step_started_at);
            is_untried.then(|| {
                "sends a fast failover through a broker that may not reach the controller"
                    .to_owned()
            })
        };

        what.map_or(Ok(()), |what| scene.fail("S11", Some(node), what))
    }

    /// Handles a replica that a partition has lost although no change removes it. Fails, unless a
    /// fast failover caused the loss in a race that no design of the request can win.
    ///
    /// Such losses are counted, and their replicas must be back at the end of the run. Each is
    /// excused only by what the simulated Kafka knows about that request and that partition.
    pub(super) fn on_replica_lost(
        &mut self,
        scene: Scene<'_>,
        lost: &RemovedReplica,
    ) -> Result<(), Violation> {
        let RemovedReplica {
            partition,
            broker,
            cause,
            had,
        } = *lost;
        let Some(late) = cause else {
            let what = format!(
                "{partition} has lost its replica on {broker}, although no change removes it"
            );
            return scene.fail("S10", None, what);
        };

        let was_brief = late
            .cancellable_since
            .is_none_or(|since| scene.now.since(since) < WATCH_DELAY_MAX);
        let is_unavoidable = match late.cancel {
            // The removal has ended within the round trip between the two requests. Or Kafka has
            // refused the cancel, because the ISR was empty.
            Cancel::OnItsWay | Cancel::Refused => was_brief,
            // The cancel was dropped with its connection. That is excused only if the sending
            // node's process has ended.
            Cancel::Dropped => was_brief && !self.fast_failovers.senders.contains_key(&late.call),
            Cancel::NotWritten => false,
        };

        if !is_unavoidable {
            let call = late.call.0;
            let cancel = late.cancel;
            let what = format!(
                "{partition} has lost its replica on {broker} through request {call} (its \
                 cancel: {cancel:?})"
            );
            return scene.fail("S10", None, what);
        }

        self.fast_failovers.costly.insert(late.call);
        self.fast_failovers.replicas_due.insert(partition, had);
        if self.unavoidable_losses() > UNAVOIDABLE_LOSSES_MAX {
            return scene.fail(
                "S10",
                None,
                format!("{} failovers have cost replicas", self.unavoidable_losses()),
            );
        }

        Ok(())
    }

    /// Returns how many fast failovers have cost replicas, although Tanist has done all it can.
    pub(crate) fn unavoidable_losses(&self) -> u64 {
        u64::try_from(self.fast_failovers.costly.len()).unwrap_or(u64::MAX)
    }

    /// Returns a violation if a partition has lost a replica in a fast failover, and has not got it
    /// back.
    pub(super) fn missing_replica(&self, scene: Scene<'_>) -> Option<Violation> {
        let truth = scene.kafka.truth();
        let is_reduced = |id: &PartitionId| {
            self.reassigned_by_others.contains(id)
                || self
                    .changes
                    .values()
                    .any(|change| change.reduced.contains(id))
        };
        let mut due = self
            .fast_failovers
            .replicas_due
            .iter()
            .filter(|(id, _)| !is_reduced(id));

        let (id, had) =
            due.find(|(id, had)| truth.replicas(**id).is_some_and(|now| now.len() < **had))?;
        scene.violation("S10", format!("{id} has not got its {had} replicas back"))
    }
}

fn is_allowed(scene: Scene<'_>, node: NodeId) -> bool {
    let changed = scene
        .state_of(node)
        .and_then(|state| state.settings.get(FAST_FAILOVER)?.value.parse().ok());
    match changed.unwrap_or(scene.policy.act.fast_failover) {
        FastFailover::Never => false,
        FastFailover::Tested => scene.kafka.truth().version().release().is_tested(),
        FastFailover::Always => true,
    }
}

/// Returns the partitions that a request changes, if the request must wait for pending fast
/// failovers. Requests that repair a failure, such as a failover or a recovery, need not wait.
fn partitions_that_must_wait(scene: Scene<'_>, sent: SentRequest<'_>) -> Vec<PartitionId> {
    let can_wait = match &sent.permit.plan.origin {
        Origin::Finding { .. } => false,
        Origin::Undo { .. } => true,
        Origin::UnwantedRemoval { .. } => false,
        Origin::Isolation { .. } => false,
        Origin::Failback { .. } => true,
        Origin::Change { .. } => !sent
            .permit
            .plan
            .steps
            .iter()
            .any(|step| matches!(step.action, Action::Change(ChangeStep::Recover { .. }))),
    };
    match sent.request {
        Request::UnregisterBroker(broker) => {
            let truth = scene.kafka.truth();
            truth
                .partitions()
                .filter(|id| {
                    truth
                        .replicas(*id)
                        .is_some_and(|replicas| replicas.contains(broker))
                })
                .collect()
        }
        Request::Reassign { reassignments, .. } if can_wait => reassignments
            .iter()
            .filter(|entry| entry.replicas.is_some())
            .map(|entry| entry.partition)
            .collect(),
        Request::ElectLeaders { partitions, .. } if can_wait => partitions.clone(),
        _ => Vec::new(),
    }
}
