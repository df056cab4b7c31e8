//! Decides what a rolling restart does next: which brokers or controller to restart, and whether
//! their restart command may run now.
//!
//! The whole cluster must be healthy first. Then each broker is judged as [`Monitor::restart_check`]
//! does for scripts.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Monitor;
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::answer::restart::{RestartNext, RestartRefusal, RestartView};
use tanist_model::answer::restart_check::RestartObjection;
use tanist_model::answer::status::{Quorum, StatusView};
use tanist_model::basics::ids::{BrokerId, ControllerId};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::restart::{
    Interruption, KafkaProcess, Restart, RestartPhase, RestartStatus, RestartStep, RestartStop,
};
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::operator::query::RestartCheck;

/// Tanist asks the active controller several times a second. An older response says nothing about
/// the controllers now.
const CONTROLLER_READING_AGE_MAX: Duration = Duration::from_secs(2);

impl Monitor {
    /// Returns how far the newest restart is, and what comes next. The arguments are those of
    /// [`Self::restart_check`].
    pub(super) fn restart_status(
        &self,
        status: &StatusView,
        asked_at: Timestamp,
        now: Timestamp,
        log_end_offset_age_max: Duration,
    ) -> OperatorResponse {
        // Without a majority, this node may know only an earlier state of the restart.
        if status.quorum == Quorum::Lost {
            let reachable_nodes = status
                .nodes
                .iter()
                .filter(|node| node.is_heard())
                .map(|node| node.id)
                .collect();
            return OperatorResponse::NoQuorum {
                term: status.term,
                reachable_nodes,
            };
        }

        let Some(restart) = status.restart.clone() else {
            return OperatorResponse::Refused(RequestRefusal::Restart(RestartRefusal::NotBegun));
        };

        let next = match self.readings.metadata() {
            _ if restart.status != RestartStatus::Running => None,
            Some(metadata) if self.has_metadata_since(asked_at) => Some(
                self.unhealthy_part(&restart, metadata, status, now, log_end_offset_age_max)
                    .unwrap_or_else(|| {
                        self.next_step(
                            &restart,
                            metadata,
                            status,
                            asked_at,
                            now,
                            log_end_offset_age_max,
                        )
                    }),
            ),
            _ => return OperatorResponse::Refused(RequestRefusal::NoMetadata),
        };

        OperatorResponse::Restart(Box::new(RestartView { restart, next }))
    }

    /// Returns the problem of the whole cluster that the restart has to wait for.
    fn unhealthy_part(
        &self,
        restart: &Restart,
        metadata: &ClusterMetadata,
        status: &StatusView,
        now: Timestamp,
        log_end_offset_age_max: Duration,
    ) -> Option<RestartNext> {
        let restarting = restart.in_phase(RestartPhase::is_restarting);
        if !restarting.is_empty() {
            return Some(RestartNext::WaitForReturn(restarting));
        }

        let fresh = self.fresh_failures(status, now, log_end_offset_age_max);
        let members = restart
            .processes
            .keys()
            .filter_map(|process| process.broker());
        let mut brokers: BTreeSet<BrokerId> = members
            .filter(|broker| fresh.troubles.contains_key(broker))
            .collect();
        for (id, partition) in &metadata.partitions {
            brokers.extend(
                partition
                    .replicas
                    .iter()
                    .filter(|replica| !fresh.is_in_sync(id, partition, **replica)),
            );
        }

        if !brokers.is_empty() {
            return Some(RestartNext::WaitForBrokers(brokers));
        }

        let silent: BTreeSet<ControllerId> =
            self.readings.silent_controllers().into_iter().collect();
        if !silent.is_empty()
            || self
                .readings
                .controller_ok_ago(now)
                .is_none_or(|ago| ago > CONTROLLER_READING_AGE_MAX)
        {
            return Some(RestartNext::WaitForControllers(silent));
        }

        if let Some(change) = status
            .changes
            .iter()
            .find(|change| change.request.demotes_or_promotes())
        {
            return Some(RestartNext::WaitForChange(Box::new(change.clone())));
        }

        // Wait until each restarted broker has been promoted, so that it can lead partitions again.
        // Without that wait, the brokers that are restarted last would lead all partitions.
        let awaits_promotion = |broker: &BrokerId| {
            let until = status
                .demotions
                .get(broker)
                .and_then(|demotion| demotion.until);
            until.is_some_and(|until| until <= status.audit.at)
                && !status.maintenance.contains_key(broker)
        };

        let restarted = restart.in_phase(|phase| phase == RestartPhase::Restarted);
        restarted
            .iter()
            .filter_map(|process| process.broker())
            .find(awaits_promotion)
            .map(RestartNext::WaitForPromotion)
    }

    /// Returns the restart's next step in a healthy cluster. Each broker is checked twice: before
    /// its leadership is moved away, and again before its restart command runs.
    fn next_step(
        &self,
        restart: &Restart,
        metadata: &ClusterMetadata,
        status: &StatusView,
        asked_at: Timestamp,
        now: Timestamp,
        log_end_offset_age_max: Duration,
    ) -> RestartNext {
        let next = self.next_processes(restart, metadata);
        let interruption = restart.options.interruption;
        let interrupts = |objection: &RestartObjection| match objection {
            RestartObjection::NoSpareReplica { .. } => true,
            RestartObjection::ControllerMajority { not_following } => not_following.is_empty(),
            _ => false,
        };
        for process in &next {
            let stop = RestartNext::Step(RestartStep::Stop(RestartStop::WouldInterrupt(*process)));
            match *process {
                KafkaProcess::Controller(id)
                    if self.controller_objection(id, interruption).is_some() =>
                {
                    return stop;
                }
                KafkaProcess::Controller(_) => {}
                KafkaProcess::Broker(broker) => {
                    let check = self.check_cluster(
                        RestartCheck {
                            broker,
                            interruption,
                        },
                        status,
                        asked_at,
                        now,
                        log_end_offset_age_max,
                    );

                    if check.reasons.iter().any(interrupts) {
                        return stop;
                    } else if !check.may_restart {
                        return RestartNext::WaitForCheck(Box::new(check));
                    }
                }
            }
        }

        RestartNext::Step(if next.is_empty() {
            RestartStep::Finish
        } else if next == restart.in_phase(|phase| phase == RestartPhase::Chosen) {
            RestartStep::RunCommands(next)
        } else {
            RestartStep::Choose(next)
        })
    }

    /// Returns the processes to restart next: one controller, or brokers that share no partition.
    /// Controllers come after the brokers. The active controller is the very last, so that Kafka
    /// elects a new one only once.
    fn next_processes(
        &self,
        restart: &Restart,
        metadata: &ClusterMetadata,
    ) -> BTreeSet<KafkaProcess> {
        let is_controller = |process: &KafkaProcess| {
            self.readings
                .voters
                .contains_key(&ControllerId(process.id()))
        };
        let is_active = |process: &KafkaProcess| {
            self.readings
                .controller
                .is_some_and(|(id, _)| id.0 == process.id())
        };

        // Put the brokers first whose restart would interrupt clients. The rolling restart stops at
        // such a broker, and should do so before it has restarted any other.
        let indispensable: BTreeSet<BrokerId> = match restart.options.interruption {
            Interruption::Forbidden => {
                let rows = metadata.partitions_with_topics();
                let without_spare =
                    rows.filter(|(_, partition, topic)| !partition.has_spare_replica(*topic));
                without_spare
                    .flat_map(|(_, partition, _)| partition.replicas.iter().copied())
                    .collect()
            }
            Interruption::Accepted => BTreeSet::new(),
        };

        let mut left = Vec::from_iter(restart.in_phase(|phase| phase != RestartPhase::Restarted));
        left.sort_by_key(|process| {
            let is_dispensable = process
                .broker()
                .is_none_or(|broker| !indispensable.contains(&broker));
            (
                is_dispensable,
                is_controller(process),
                is_active(process),
                *process,
            )
        });

        let mut next = BTreeSet::new();
        let mut neighbours = BTreeSet::new();
        for process in left {
            let plain_broker = if is_controller(&process) {
                None
            } else {
                process.broker()
            };
            match plain_broker {
                None if next.is_empty() => return [process].into(),
                Some(broker) if !neighbours.contains(&broker) => {
                    next.insert(process);
                    let shared = metadata
                        .partitions
                        .values()
                        .filter(|partition| partition.replicas.contains(&broker));
                    neighbours
                        .extend(shared.flat_map(|partition| partition.replicas.iter().copied()));
                }
                _ => {}
            }

            if usize::from(restart.options.at_once_max) <= next.len() {
                break;
            }
        }

        next
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::tests::monitor_at;
    use tanist_model::basics::ids::Offset;
    use tanist_model::failover::observation::{Fact, Observation, QuorumReading};
    use tanist_text::render::restart_next;

    const AT: Timestamp = Timestamp(100_000_000);
    const BROKERS: &str = "broker b1\nbroker b2\nbroker b3\nbroker b4\n";
    const TWO_PAIRS: &str = "p0 led b1 of 1,2 isr 1,2 min 1\np1 led b3 of 3,4 isr 3,4 min 1";

    /// Restarts the processes in a cluster whose first controller is active. Returns each choice,
    /// and how the restart ends.
    fn play(partitions: &str, controllers: [i32; 3], processes: &str, at_once_max: u16) -> String {
        let mut monitor = monitor_at(AT, &format!("{BROKERS}{partitions}"));
        let voters = controllers
            .map(|id| (ControllerId(id), Some(Duration::ZERO)))
            .into();
        let reading = QuorumReading {
            voters,
            ..QuorumReading::sample(controllers[0], AT, Offset(9), BTreeMap::new())
        };
        monitor.note(&Observation {
            at: AT,
            fact: Fact::Quorum(reading),
        });

        let mut restart = Restart::sample(processes);
        let mut text = String::new();
        restart.options.at_once_max = at_once_max;
        loop {
            let status = StatusView {
                restart: Some(restart.clone()),
                ..StatusView::empty()
            };
            let OperatorResponse::Restart(view) =
                monitor.restart_status(&status, AT, AT, Duration::from_secs(12))
            else {
                panic!("no answer")
            };

            let (next, phase) = match view.next.unwrap() {
                RestartNext::Step(RestartStep::Choose(next)) => (next, RestartPhase::Chosen),
                RestartNext::Step(RestartStep::RunCommands(next)) => {
                    text += &(next
                        .iter()
                        .map(ToString::to_string)
                        .collect::<Vec<_>>()
                        .join("+")
                        + " ");
                    (next, RestartPhase::Restarted)
                }
                RestartNext::Step(other) => return format!("{text}{other:?}"),
                wait => return text + &restart_next(&wait).unwrap().plain(),
            };

            restart
                .processes
                .extend(next.into_iter().map(|process| (process, phase)));
        }
    }

    #[test]
    fn brokers_go_together_only_if_they_share_no_partition() {
        assert_eq!(
            play(TWO_PAIRS, [7, 8, 9], "b1 b2 b3 b4", 1),
            "b1 b2 b3 b4 Finish"
        );
        assert_eq!(
            play(TWO_PAIRS, [7, 8, 9], "b1 b2 b3 b4", 4),
            "b1+b3 b2+b4 Finish"
        );
    }

    #[test]
    fn controllers_go_alone_and_the_active_one_last() {
        assert_eq!(
            play(TWO_PAIRS, [7, 8, 9], "b1 b3 k7 k8 k9", 4),
            "b1+b3 k8 k9 k7 Finish"
        );
        assert_eq!(
            play(TWO_PAIRS, [1, 2, 3], "b1 b2 b3 b4", 4),
            "b4 b2 b3 b1 Finish"
        );
    }

    #[test]
    fn replica_that_is_behind_holds_back_unrelated_brokers() {
        let behind = "p0 led b1 of 1,2 isr 1,2 min 1\np1 led b3 of 3,4 isr 3 min 1";
        assert_eq!(
            play(behind, [7, 8, 9], "b1", 1),
            "The restart waits until all replicas on b4 are in sync."
        );
    }

    #[test]
    fn single_replica_stops_the_restart_before_any_command() {
        let single = format!("{TWO_PAIRS}\np2 led b4 of 4 isr 4");
        assert_eq!(
            play(&single, [7, 8, 9], "b1 b2 b3 b4", 1),
            "Stop(WouldInterrupt(Broker(BrokerId(4))))"
        );
    }
}
