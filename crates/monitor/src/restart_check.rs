//! Answers `tanist restart-check`: would a restart of this broker interrupt clients?

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Monitor;
use super::replication::LagReader;
use tanist_model::answer::impact::{Availability, BrokerTrouble, Impact, TopicCounts};
use tanist_model::answer::replication::{LAGGING_AFTER, Lag};
use tanist_model::answer::restart_check::{RestartCheckView, RestartObjection};
use tanist_model::answer::status::{BrokerView, PlanState, Quorum, StatusView};
use tanist_model::basics::ids::{BrokerId, ControllerId};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::restart::{Interruption, KafkaProcess, RestartPhase};
use tanist_model::kafka::lost_records::brokers_with_lost_records;
use tanist_model::kafka::metadata::{ClusterMetadata, NamedPartitions, PartitionWithTopic};
use tanist_model::operator::query::RestartCheck;
use tanist_observe::forecast::Consequence;
use tanist_observe::partition_health::FreshFailures;
use tanist_observe::tight_throttles::throttle_after_election;

/// For this long after the start of an outage, the readings may not show all of the failure. The
/// check then objects to restarting a running broker, unless the restart would let writes continue.
const CAUSE_UNCLEAR_FOR_MS: u64 = 30_000;

/// A broker without replicas that has been down for this long is taken to be retired.
const RETIRED_AFTER: Duration = Duration::from_mins(30);

/// What a restart would do to the partitions of a broker.
#[derive(Default)]
struct RestartEffect {
    offline: NamedPartitions,
    under_min_isr: NamedPartitions,
    no_spare_replica: NamedPartitions,
    not_in_sync: BTreeMap<BrokerId, (NamedPartitions, Option<Lag>)>,
    unknown_min_isr: BTreeSet<String>,
    relieved: TopicCounts,
}

impl Monitor {
    /// Returns whether the metadata of all partitions was read after this time.
    pub fn has_metadata_since(&self, at: Timestamp) -> bool {
        self.readings
            .metadata
            .as_ref()
            .is_some_and(|current| at <= current.cluster_read_at)
    }

    /// Returns whether the broker may be restarted now, and if not, why.
    ///
    /// `status` says what Tanist itself is doing, and which brokers it cannot reach. The answer is
    /// no unless the metadata was read after `asked_at`. Log end offsets that are older than
    /// `log_end_offset_age_max` are ignored.
    pub fn restart_check(
        &self,
        check: RestartCheck,
        status: &StatusView,
        asked_at: Timestamp,
        now: Timestamp,
        log_end_offset_age_max: Duration,
    ) -> RestartCheckView {
        let mut view = self.check_cluster(check, status, asked_at, now, log_end_offset_age_max);

        // The command of a rolling restart may itself ask about its broker.
        let process = KafkaProcess::Broker(check.broker);
        if let Some(restart) = status.restart.as_ref().filter(|own| !own.has_ended())
            && !matches!(
                restart.processes.get(&process),
                Some(RestartPhase::CommandRuns { .. })
            )
        {
            let by = restart.by.clone();
            view.reasons.push(RestartObjection::RollingRestart { by });
            view.may_restart = false;
        }
        view
    }

    /// Like [`Self::restart_check`], for the rolling restart itself.
    pub(super) fn check_cluster(
        &self,
        check: RestartCheck,
        status: &StatusView,
        asked_at: Timestamp,
        now: Timestamp,
        log_end_offset_age_max: Duration,
    ) -> RestartCheckView {
        let broker = check.broker;
        let no = |reason| RestartCheckView {
            broker,
            may_restart: false,
            reasons: vec![reason],
            is_down: false,
            has_lost_records: false,
            relieved: TopicCounts::new(),
            impacts: Vec::new(),
        };

        let Some(current) = self
            .readings
            .metadata
            .as_ref()
            .filter(|current| asked_at <= current.cluster_read_at)
        else {
            let age = self
                .readings
                .metadata
                .as_ref()
                .map(|current| now.since(current.cluster_read_at));
            return no(RestartObjection::OldMetadata { age });
        };

        let metadata = &current.metadata;
        let Some(registration) = metadata.brokers.get(&broker) else {
            return no(RestartObjection::UnknownBroker {
                known: metadata.brokers.keys().copied().collect(),
            });
        };

        let fresh = self.fresh_failures(status, now, log_end_offset_age_max);
        let effect = restart_effect(
            broker,
            metadata,
            &fresh,
            &self.lags(now, log_end_offset_age_max),
        );
        let relieved = effect.relieved.clone();
        let mut reasons = effect.into_objections(check.interruption);
        let is_down = matches!(
            fresh.troubles.get(&broker),
            Some(BrokerTrouble::Down | BrokerTrouble::Unresponsive)
        ) || registration.state.is_out_of_service();
        let is_fresh = |impact: &Impact| {
            let begun = impact
                .since_wall_ms
                .map(|since| status.now_wall_ms.saturating_sub(since));
            begun.is_some_and(|ms| ms < CAUSE_UNCLEAR_FOR_MS)
        };

        let impacts = self.impacts(status, now);
        if !is_down && relieved.is_empty() && reasons.is_empty() {
            let fresh_impact = impacts.iter().find(|impact| is_fresh(impact));
            reasons.extend(fresh_impact.map(|impact| RestartObjection::FreshFailure {
                topics: impact.topics.clone(),
            }));
            let lags = |other: &&BrokerView| {
                other.id != broker && metadata.is_active(other.id) && other.is_lagging()
            };
            reasons.extend(
                status
                    .brokers
                    .iter()
                    .filter(lags)
                    .map(|other| RestartObjection::MayHang { broker: other.id }),
            );
        }

        if !is_down && relieved.is_empty() && reasons.is_empty() {
            reasons.extend(
                status
                    .brokers
                    .iter()
                    .filter(|other| other.id != broker)
                    .filter_map(|other| objection_about(other, status)),
            );
        }

        // Only the restart of a running broker can harm partitions, including those that an ACL
        // hides from Tanist.
        if !is_down {
            let hidden = self.readings.hidden_partitions_on(broker);
            reasons.extend(hidden.map(RestartObjection::HiddenPartitions));

            let throttle =
                throttle_after_election(&fresh.throttles, metadata, |_, partition, member| {
                    partition.leader == Some(broker) || member == broker
                });
            reasons.extend(throttle.map(RestartObjection::Throttle));
        }

        reasons.extend(self.controller_objection(ControllerId(broker.0), check.interruption));
        reasons.extend(running_work(status));

        if status.quorum == Quorum::Lost {
            reasons.push(RestartObjection::NoMajority);
        }

        RestartCheckView {
            broker,
            may_restart: reasons.is_empty(),
            reasons,
            is_down,
            has_lost_records: !current.metadata.is_active(broker)
                && brokers_with_lost_records(&self.readings.lost_records).contains(&broker),
            relieved,
            impacts,
        }
    }

    /// Returns the failures that Kafka's metadata may not show yet. An in-sync follower that lags
    /// is treated as not fetching. Log end offsets that are older than `log_end_offset_age_max` are
    /// ignored.
    pub fn fresh_failures(
        &self,
        status: &StatusView,
        now: Timestamp,
        log_end_offset_age_max: Duration,
    ) -> FreshFailures {
        let mut fresh = FreshFailures::of(&status.brokers, &self.readings);
        let lags = self.lags(now, log_end_offset_age_max);
        for (id, partition) in self
            .readings
            .metadata
            .iter()
            .flat_map(|current| &current.metadata.partitions)
        {
            let is_behind = |broker: &&BrokerId| {
                lags.of(id, partition, **broker)
                    .is_some_and(|lag| lag.time >= LAGGING_AFTER)
            };
            for broker in partition.isr.iter().filter(is_behind) {
                fresh.not_fetching.entry(*id).or_default().insert(*broker);
            }
        }

        fresh
    }

    /// Returns an objection if `own` is a controller, and the controllers would have no working
    /// majority while it restarts. A broker that is also a controller has the same ID in both
    /// roles.
    pub(super) fn controller_objection(
        &self,
        own: ControllerId,
        interruption: Interruption,
    ) -> Option<RestartObjection> {
        let voters = &self.readings.voters;
        voters.get(&own)?;
        if voters.len() < 3 && interruption == Interruption::Accepted {
            return None;
        }

        let not_following: BTreeSet<ControllerId> = self
            .readings
            .silent_controllers()
            .into_iter()
            .filter(|id| *id != own)
            .collect();
        (!self.readings.keeps_majority_without(own))
            .then_some(RestartObjection::ControllerMajority { not_following })
    }
}

/// Returns an objection for each plan that runs, and for each change that moves replicas.
fn running_work(status: &StatusView) -> Vec<RestartObjection> {
    let mut reasons = Vec::new();
    let running = status
        .plans
        .iter()
        .filter(|plan| plan.state == PlanState::InFlight);
    reasons.extend(running.map(|plan| RestartObjection::PlanRunning { plan: plan.digest }));

    reasons.extend(
        status
            .changes
            .iter()
            .filter(|change| change.is_reassigning())
            .filter_map(|change| {
                Some(RestartObjection::Reassigning {
                    change: change.id?,
                    seconds_left: change.seconds_left,
                })
            }),
    );
    reasons
}

/// Objects to a restart while another broker is down or has an incident, even if the two share no
/// partition.
fn objection_about(other: &BrokerView, status: &StatusView) -> Option<RestartObjection> {
    let incident = status
        .incidents
        .iter()
        .find(|incident| incident.broker == other.id);
    let is_retired =
        other.replicas == 0 && incident.is_none_or(|incident| incident.open_for >= RETIRED_AFTER);
    if is_retired {
        None
    } else if other.is_unreachable() || other.state.is_out_of_service() {
        Some(RestartObjection::OtherDown { broker: other.id })
    } else {
        incident.map(|incident| RestartObjection::OpenIncident {
            broker: other.id,
            incident: incident.id,
        })
    }
}

fn restart_effect(
    broker: BrokerId,
    metadata: &ClusterMetadata,
    fresh: &FreshFailures,
    lags: &LagReader<'_>,
) -> RestartEffect {
    let mut effect = RestartEffect::default();
    for row in metadata.partitions_with_topics() {
        if row.1.isr.contains(&broker) {
            let consequence =
                fresh.consequence(metadata, row, fresh.outlook(metadata, row), |failed| {
                    failed == broker
                });
            effect.note(broker, row, consequence, fresh, lags);
        }
    }
    effect
}

impl RestartEffect {
    /// Notes what happens to a partition when its in-sync replica on `broker` leaves.
    fn note(
        &mut self,
        broker: BrokerId,
        (id, partition, topic): PartitionWithTopic<'_>,
        consequence: Consequence,
        fresh: &FreshFailures,
        lags: &LagReader<'_>,
    ) {
        let name = topic.map_or_else(|| id.topic.to_string(), |topic| topic.name.clone());
        let then = match consequence {
            Consequence::Relief => return *self.relieved.entry(name).or_default() += 1,
            // If the broker is down already, or the partition accepts no writes anyway, the restart
            // makes nothing worse.
            Consequence::Same(then) if fresh.is_down(broker) || !then.accepts_writes() => return,
            Consequence::Same(then) | Consequence::Worse(then) => then,
        };
        let others = partition
            .replicas
            .iter()
            .filter(|replica| **replica != broker);

        let lacking: Vec<BrokerId> = others
            .copied()
            .filter(|other| !fresh.is_in_sync(id, partition, *other))
            .collect();

        // Do not object to the out-of-sync replicas of a partition that is being reassigned. Its
        // new replicas are expected to be behind.
        if !partition.reassigning {
            for other in &lacking {
                let (partitions, largest) = self.not_in_sync.entry(*other).or_default();
                partitions
                    .entry(name.clone())
                    .or_default()
                    .insert(id.number);
                *largest = lags.of(id, partition, *other).max(*largest);
            }
        }

        let needs_all =
            lacking.is_empty() && !partition.has_spare_replica(topic) && !fresh.is_down(broker);
        let list = match then {
            _ if needs_all => &mut self.no_spare_replica,
            Availability::NoLeader | Availability::LeaderUnreachable => &mut self.offline,
            _ if partition.min_isr(topic).is_none() => {
                self.unknown_min_isr.insert(name);
                return;
            }
            Availability::RefusesWrites => &mut self.under_min_isr,
            Availability::AtMinIsr | Availability::Full => return,
        };

        list.entry(name).or_default().insert(id.number);
    }

    /// Returns the worst objections first.
    fn into_objections(self, interruption: Interruption) -> Vec<RestartObjection> {
        let mut objections = Vec::new();
        if !self.offline.is_empty() {
            objections.push(RestartObjection::Offline {
                partitions: self.offline,
            });
        }

        if !self.under_min_isr.is_empty() {
            objections.push(RestartObjection::UnderMinIsr {
                partitions: self.under_min_isr,
            });
        }

        let others = self.not_in_sync.into_iter();
        objections.extend(
            others.map(|(broker, (partitions, lag))| RestartObjection::NotInSync {
                broker,
                partitions,
                lag,
            }),
        );
        if !self.unknown_min_isr.is_empty() {
            objections.push(RestartObjection::UnknownMinIsr {
                topics: self.unknown_min_isr,
            });
        }

        if !self.no_spare_replica.is_empty() && interruption == Interruption::Forbidden {
            objections.push(RestartObjection::NoSpareReplica {
                partitions: self.no_spare_replica,
            });
        }

        objections
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::monitor_at;
    use tanist_failover::fixture::{hidden_payroll_on, offsets_reading, partition};
    use tanist_model::answer::change::{ChangeSummary, ChangeWait};
    use tanist_model::answer::status::BrokerView;
    use tanist_model::basics::ids::{ChangeId, IncidentId, Offset};
    use tanist_model::change::request::ChangeRequest;
    use tanist_model::failover::observation::{Fact, LogEndOffset, Observation, QuorumReading};

    const BROKERS: &str = "broker b1 rack a\nbroker b2 rack b\nbroker b3 rack c\n";
    const AT: Timestamp = Timestamp(100_000_000);

    fn monitor(partitions: &str) -> Monitor {
        monitor_at(AT, &format!("{BROKERS}{partitions}"))
    }

    fn note_log_end_offset(monitor: &mut Monitor, seconds: u64, broker: i32, offset: u64) {
        let log_end_offsets = [(
            partition(0),
            LogEndOffset {
                offset: Offset(offset),
                leader_epoch: None,
            },
        )]
        .into();
        let reading = offsets_reading(broker, Timestamp(seconds * 1_000_000), log_end_offsets);
        monitor.note(&Observation {
            at: AT,
            fact: Fact::Offsets(reading),
        });
    }

    /// Asks about b1. Returns the objections without their details.
    fn objections(
        monitor: &Monitor,
        status: &StatusView,
        interruption: Interruption,
    ) -> Vec<String> {
        let check = RestartCheck {
            broker: BrokerId(1),
            interruption,
        };
        let found = monitor
            .restart_check(check, status, AT, AT, Duration::from_secs(12))
            .reasons;
        let name = |objection: &RestartObjection| match objection {
            RestartObjection::NotInSync { broker, .. } => format!("{broker} not in sync"),
            other => format!("{other:?}")
                .split([' ', '{'])
                .next()
                .unwrap()
                .to_owned(),
        };

        found.iter().map(name).collect()
    }

    #[test]
    fn rolling_restart_keeps_others_from_restarting_a_broker() {
        use tanist_model::change::restart::{Restart, RestartStatus};

        let monitor = monitor("p0 led b2 of 1,2,3 isr 1,2,3 min 2\n");
        let ask = |phase, status| {
            let mut restart = Restart {
                status,
                ..Restart::sample("b1 b2")
            };
            restart
                .processes
                .insert(KafkaProcess::Broker(BrokerId(1)), phase);
            let status = StatusView {
                restart: Some(restart),
                ..StatusView::empty()
            };
            objections(&monitor, &status, Interruption::Forbidden)
        };

        for phase in [
            RestartPhase::Waiting,
            RestartPhase::Chosen,
            RestartPhase::Restarted,
        ] {
            assert_eq!(ask(phase, RestartStatus::Running), ["RollingRestart"]);
            assert_eq!(ask(phase, RestartStatus::Cancelled), [""; 0]);
        }
        let own_command = RestartPhase::CommandRuns { went_down: false };
        assert_eq!(ask(own_command, RestartStatus::Running), [""; 0]);
    }

    fn check(partitions: &str, expected: &[&str]) {
        let found = objections(
            &monitor(partitions),
            &StatusView::empty(),
            Interruption::Forbidden,
        );
        assert_eq!(found, expected, "{partitions}");
    }

    #[test]
    fn hidden_replicas_forbid_only_the_restart_of_their_broker() {
        for (broker, objects) in [(1, true), (2, false)] {
            let mut monitor = monitor("p0 led b1 of 1,2,3 isr 1,2,3 min 2");
            monitor.note(&Observation {
                at: AT,
                fact: Fact::LogDirs(hidden_payroll_on(broker, AT)),
            });

            let found = objections(&monitor, &StatusView::empty(), Interruption::Accepted);
            assert_eq!(!found.is_empty(), objects, "{found:?}");
        }
    }

    #[test]
    fn restart_needs_enough_other_replicas_in_sync() {
        check("p0 led b1 of 1,2,3 isr 1,2,3 min 2", &[]);
        check("p0 led b1 of 1,2,3 isr 1,2 min 1", &["b3 not in sync"]);
        check(
            "p0 led b1 of 1,2,3 isr 1,2 min 2",
            &["UnderMinIsr", "b3 not in sync"],
        );
        check(
            "p0 led b1 of 1,2,3 isr 1 min 1",
            &["Offline", "b2 not in sync", "b3 not in sync"],
        );
    }

    #[test]
    fn restart_that_makes_nothing_worse_is_allowed() {
        check("p0 led none of 1,2,3 isr 1 min 2", &[]);
        check("p0 led b1 of 1,2,3 isr 1 elr 2,3 min 2", &[]);
        // Nobody can fetch from b1, so another leader helps.
        let mut monitor = monitor("p0 led b1 of 1,2,3 isr 1,2,3 min 2");
        for (seconds, broker, offset) in [
            (90, 1, 100),
            (90, 2, 100),
            (90, 3, 100),
            (96, 1, 900),
            (97, 2, 100),
            (97, 3, 100),
        ] {
            note_log_end_offset(&mut monitor, seconds, broker, offset);
        }

        for (seconds, broker, offset) in [(99, 1, 1900), (100, 2, 100), (100, 3, 100)] {
            note_log_end_offset(&mut monitor, seconds, broker, offset);
        }

        let check = RestartCheck {
            broker: BrokerId(1),
            interruption: Interruption::Forbidden,
        };
        let view =
            monitor.restart_check(check, &StatusView::empty(), AT, AT, Duration::from_secs(12));
        assert_eq!((view.reasons, view.relieved.len()), (vec![], 1));
    }

    #[test]
    fn broker_that_is_not_in_sync_itself_may_be_restarted() {
        check("p0 led b2 of 1,2,3 isr 2 min 2", &[]);
        check("p0 led b2 of 2,3 isr 2 min 2", &[]);
    }

    #[test]
    fn replicas_that_a_reassignment_adds_do_not_count() {
        check("p0 led b1 of 1,2,3 isr 1,2 min 1 reassigning", &[]);
        check(
            "p0 led b1 of 1,2,3 isr 1,2 min 2 reassigning",
            &["UnderMinIsr"],
        );
    }

    #[test]
    fn partitions_without_a_spare_replica_can_be_ignored() {
        let partitions = "p0 led b1 of 1 isr 1\np1 led b1 of 1,2 isr 1,2 min 2";
        check(partitions, &["NoSpareReplica"]);
        let accepted = objections(
            &monitor(partitions),
            &StatusView::empty(),
            Interruption::Accepted,
        );
        assert!(accepted.is_empty(), "{accepted:?}");
        let lost = objections(
            &monitor("p0 led b1 of 1,2 isr 1"),
            &StatusView::empty(),
            Interruption::Accepted,
        );

        assert_eq!(lost, ["Offline", "b2 not in sync"]);
    }

    #[test]
    fn unreachable_and_lagging_brokers_do_not_count_as_in_sync() {
        let partitions = "p0 led b1 of 1,2,3 isr 1,2,3 min 2";
        let mut status = StatusView::empty();
        status.brokers = vec![BrokerView::silent(BrokerId(2), Duration::ZERO)];
        let found = objections(&monitor(partitions), &status, Interruption::Forbidden);
        assert_eq!(found, ["UnderMinIsr", "b2 not in sync"]);

        let mut lagging = monitor(partitions);
        for (seconds, broker, offset) in [
            (80, 1, 100),
            (85, 1, 200),
            (90, 1, 300),
            (95, 1, 400),
            (96, 3, 150),
        ] {
            note_log_end_offset(&mut lagging, seconds, broker, offset);
        }

        let found = objections(&lagging, &StatusView::empty(), Interruption::Forbidden);
        assert_eq!(found, ["UnderMinIsr", "b3 not in sync"]);
    }

    #[test]
    fn change_that_moves_replicas_forbids_a_restart() {
        let monitor = monitor("p0 led b1 of 1,2,3 isr 1,2,3 min 2");
        let ask = |reassigning, waits| {
            let mut status = StatusView::empty();
            status.changes = vec![ChangeSummary {
                reassigning,
                waits,
                ..ChangeSummary::sample(ChangeRequest::Drain {
                    broker: BrokerId(3),
                })
            }];
            objections(&monitor, &status, Interruption::Accepted)
        };

        assert_eq!(ask(Some((3, 8)), None), ["Reassigning"]);
        assert!(ask(Some((0, 8)), None).is_empty());
        assert!(
            ask(
                Some((3, 8)),
                Some(ChangeWait::OtherChange(ChangeId(IncidentId(7))))
            )
            .is_empty()
        );
    }

    #[test]
    fn controllers_keep_their_majority() {
        let ask = |fetched_ago: &[Option<u64>]| {
            let mut monitor = monitor("p0 led b1 of 1,2,3 isr 1,2,3 min 2");
            let ago = |ago: &Option<u64>| ago.map(Duration::from_secs);
            let voters = (1..)
                .map(ControllerId)
                .zip(fetched_ago.iter().map(ago))
                .collect();
            let reading = QuorumReading {
                voters,
                ..QuorumReading::sample(2, AT, Offset(9), BTreeMap::new())
            };

            monitor.note(&Observation {
                at: AT,
                fact: Fact::Quorum(reading),
            });
            objections(&monitor, &StatusView::empty(), Interruption::Forbidden)
        };

        assert!(ask(&[Some(0), Some(0), Some(1)]).is_empty());
        assert_eq!(ask(&[Some(0), Some(0), Some(60)]), ["ControllerMajority"]);
        assert_eq!(ask(&[Some(0), None, Some(0)]), ["ControllerMajority"]);
        assert!(ask(&[Some(0), Some(0), None, Some(0), Some(0)]).is_empty());
    }

    #[test]
    fn old_metadata_and_unknown_broker_forbid_a_restart() {
        let later = AT.plus(Duration::from_secs(1));
        let check = RestartCheck {
            broker: BrokerId(1),
            interruption: Interruption::Forbidden,
        };
        let ask = |monitor: &Monitor, check| {
            monitor
                .restart_check(
                    check,
                    &StatusView::empty(),
                    later,
                    later,
                    Duration::from_secs(12),
                )
                .reasons
        };

        let age = Some(Duration::from_secs(1));
        assert_eq!(
            ask(&monitor(""), check),
            [RestartObjection::OldMetadata { age }]
        );
        assert_eq!(
            ask(&Monitor::default(), check),
            [RestartObjection::OldMetadata { age: None }]
        );

        let unknown = RestartCheck {
            broker: BrokerId(7),
            ..check
        };
        let found = monitor("")
            .restart_check(unknown, &StatusView::empty(), AT, AT, Duration::ZERO)
            .reasons;
        assert_eq!(
            found,
            [RestartObjection::UnknownBroker {
                known: (1..=3).map(BrokerId).collect()
            }]
        );
    }
}
