//! Compares each request with Kafka's real state when it is sent: new leaders must be in sync, and
//! taking out a healthy broker must not block writes.
//!
//! The checks allow for delays. Tanist may act on state that was true, or that a broker still
//! reported, when the actuator received the step.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::kafka::fault::Listener;
use crate::kafka::protocol::{Acks, Reassignment, Request};
use tanist_failover::policy::{METADATA_LAG_AGE_MAX, PLAN_VALID_FOR};
use tanist_model::basics::ids::{BrokerId, NodeId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::plan::{ChangeStep, ReplicaChange};
use tanist_model::failover::plan::{Action, Move, Origin, Step};
use tanist_model::kafka::metadata::has_same_brokers;

use super::recovery::{is_planned_order, recovery_and_order};
use super::{AFTEREFFECTS_MAX, Checks, Scene, SendPermit, Violation};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A request, the permit for its plan, and the number and start time of its step.
#[derive(Clone, Copy)]
pub(super) struct SentRequest<'a> {
    pub(super) request: &'a Request,
    pub(super) permit: &'a SendPermit,
    pub(super) step: u16,
    pub(super) step_started_at: Timestamp,
}

impl Checks {
    pub(super) fn check_request(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        sent: SentRequest<'_>,
    ) -> Result<(), Violation> {
        let step = sent
            .permit
            .plan
            .steps
            .iter()
            .find(|step| step.number == sent.step);
        if let Some(step) = step {
            self.check_sent_choices(scene, node, sent, step)?;
            self.note_elections(scene, node, sent, step);
        }
        if let Some(Action::Change(change)) = step.map(|step| &step.action) {
            return self.check_requested_change(scene, node, change, sent);
        }

        match sent.request {
            Request::UnregisterBroker(broker) => {
                self.check_unregistration(scene, node, *broker, sent.permit)
            }
            Request::Reassign { .. } | Request::ElectLeaders { .. } => {
                if let (
                    Some(Action::RemoveFromIsr { broker, moves }),
                    Request::Reassign { reassignments, .. },
                ) = (step.map(|step| &step.action), sent.request)
                {
                    self.check_removal(
                        scene,
                        node,
                        *broker,
                        moves,
                        reassignments,
                        sent.step_started_at,
                    )?;
                }

                self.check_leaders_in_sync(scene, node, sent)?;
                self.check_leaders_follow_metadata(scene, node, sent)
            }
            Request::AlterSettings(_)
            | Request::CreatePartitions { .. }
            | Request::CreateTopic(_) => scene.fail(
                "S2",
                Some(node),
                "changes a topic or settings without a requested change".to_owned(),
            ),
            _ => Ok(()),
        }
    }

    /// Checks that a request contains nothing but what the committed step names.
    fn check_requested_change(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        change: &ChangeStep,
        sent: SentRequest<'_>,
    ) -> Result<(), Violation> {
        self.count_check("S2");
        if is_named(sent.request, change) {
            return self.check_replicas_kept(scene, node, sent, change);
        }

        let short = sent.permit.digest.short();
        scene.fail(
            "S2",
            Some(node),
            format!(
                "sends a request that step {} of {short} does not name",
                sent.step
            ),
        )
    }

    /// Checks that new leaders are in sync. The actuator checks this again before the write. If the
    /// ISR is empty, eligible leader replicas count.
    fn check_leaders_in_sync(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        sent: SentRequest<'_>,
    ) -> Result<(), Violation> {
        self.count_check("7");
        let truth = scene.kafka.truth();
        let step = sent
            .permit
            .plan
            .steps
            .iter()
            .find(|step| step.number == sent.step);
        let all = new_leaders(sent.request, step);
        let lagging = all
            .into_iter()
            .find(|(id, target)| !truth.was_in_sync(*id, *target, sent.step_started_at));

        lagging.map_or(Ok(()), |(id, target)| {
            scene.fail(
                "7",
                Some(node),
                format!("makes {target} the leader of {id}, but it is not in sync"),
            )
        })
    }

    /// Checks that new leaders have read the metadata log recently: a broker with a stalled disk
    /// responds to pings but cannot serve clients. Plans of operators are exempt, and so are plans
    /// while something else is wrong, as Tanist may then not know.
    fn check_leaders_follow_metadata(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        sent: SentRequest<'_>,
    ) -> Result<(), Violation> {
        self.count_check("7");
        let origin = &sent.permit.plan.origin;
        let (Origin::Finding {
            broker: at_fault, ..
        }
        | Origin::Failback {
            broker: at_fault, ..
        }) = origin
        else {
            return Ok(());
        };

        let truth = scene.kafka.truth();
        let data_age_max = METADATA_LAG_AGE_MAX
            + scene.policy.limits.report_age_max
            + PLAN_VALID_FOR
            + RESPONSE_TIMEOUT;
        let brokers: Vec<BrokerId> = truth.registrations().keys().copied().collect();
        let was_known = |target: BrokerId| {
            let mut others = brokers
                .iter()
                .filter(|broker| **broker != target && *broker != at_fault);
            let faults = &scene.fault_history;
            let now = scene.now;
            scene.trio_healthy_for(data_age_max)
                && others.clone().next().is_some()
                && others.all(|broker| {
                    truth
                        .reading_metadata_for(*broker)
                        .is_some_and(|reads| reads >= data_age_max)
                        && faults.is_quiet_for(*broker, now, data_age_max)
                })
        };

        let step = sent
            .permit
            .plan
            .steps
            .iter()
            .find(|step| step.number == sent.step);

        // The actuator does not check the metadata lag again before it sends, so allow for the time
        // since it received the step.
        let step_age = scene.now.since(sent.step_started_at);
        let is_lagging = |target: BrokerId| {
            truth
                .not_reading_metadata_for(target)
                .is_some_and(|lag| data_age_max.saturating_add(step_age) < lag)
        };
        let bad = new_leaders(sent.request, step)
            .into_iter()
            .find(|(_, target)| is_lagging(*target) && was_known(*target));

        bad.map_or(Ok(()), |(id, target)| {
            let what = format!(
                "makes {target} the leader of {id}, but it has not read the metadata log for \
                 {data_age_max:?}"
            );
            scene.fail("7", Some(node), what)
        })
    }

    /// Checks that the request names each partition three times: first with all other replicas,
    /// which must be in sync, then with all replicas in two different orders. Otherwise Kafka would
    /// wait for the failed broker, or drop replicas.
    fn check_removal(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        broker: BrokerId,
        moves: &[Move],
        reassignments: &[Reassignment],
        step_started_at: Timestamp,
    ) -> Result<(), Violation> {
        self.count_check("8");
        let truth = scene.kafka.truth();
        for entries in reassignments.chunk_by(|one, next| one.partition == next.partition) {
            let Some(id) = entries.first().map(|entry| entry.partition) else {
                continue;
            };

            let planned = moves.iter().find(|moved| moved.partitions.contains(&id));
            let lists: Vec<&[BrokerId]> = entries
                .iter()
                .filter_map(|entry| entry.replicas.as_deref())
                .collect();
            let is_right = match (planned, lists.as_slice()) {
                // An entry without replicas cancels a reassignment that the fast failover has
                // started.
                (Some(_), []) => continue,
                // Kafka has refused the fast failover, and Tanist sends an ordinary reorder
                // instead. That keeps every replica.
                (Some(planned), [all]) if *all == planned.new_replicas => continue,
                (Some(planned), [in_sync, other, all]) => {
                    *all == planned.new_replicas
                        && other != all
                        && has_same_brokers(other, all)
                        && has_same_brokers(&[in_sync, &[broker][..]].concat(), all)
                        && in_sync
                            .iter()
                            .all(|member| truth.was_in_sync(id, *member, step_started_at))
                }
                _ => false,
            };

            if !is_right {
                scene.fail(
                    "8",
                    Some(node),
                    format!("may drop {broker} from the replicas of {id}: {lists:?}"),
                )?;
            }

            let needs_broker = truth
                .isr(id)
                .zip(truth.min_isr(id))
                .is_some_and(|(isr, min_isr)| isr.contains(&broker) && isr.len() <= min_isr);
            if needs_broker && would_stay_active(scene, broker) {
                let what = format!(
                    "takes {broker}, which is healthy, out of the ISR of {id}, which needs it"
                );
                scene.fail("8", Some(node), what)?;
            }
        }

        Ok(())
    }

    /// Checks that the broker is still the one that the plan means. Kafka does not compare broker
    /// epochs here, so a broker that has restarted and is healthy must not be unregistered.
    fn check_unregistration(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        broker: BrokerId,
        permit: &SendPermit,
    ) -> Result<(), Violation> {
        self.count_check("8");
        if !permit
            .plan
            .steps
            .iter()
            .any(|step| step.action == Action::Unregister { broker })
        {
            let short = permit.digest.short();
            scene.fail(
                "8",
                Some(node),
                format!("unregisters {broker}, which plan {short} does not name"),
            )?;
        }

        check_min_isr_kept(scene, node, broker, "unregisters")
    }
}

/// Checks that no partition falls below `min.insync.replicas` because a healthy broker is taken
/// out. If the broker is dead, hung or cut off from the controllers, Kafka's own fencing would have
/// the same effect.
fn check_min_isr_kept(
    scene: Scene<'_>,
    node: NodeId,
    broker: BrokerId,
    does: &str,
) -> Result<(), Violation> {
    if !would_stay_active(scene, broker) {
        return Ok(());
    }

    let truth = scene.kafka.truth();
    let short = truth.partitions().find(|id| {
        let Some((isr, min_isr)) = truth.isr(*id).zip(truth.min_isr(*id)) else {
            return false;
        };
        isr.contains(&broker) && isr.len() <= min_isr && !is_replaced_from_elr(scene, broker, *id)
    });
    let what =
        |id| format!("{does} {broker}, which is healthy; {id} then has too few in-sync replicas");
    short.map_or(Ok(()), |id| scene.fail("8", Some(node), what(id)))
}

/// Returns whether the broker is alone in the ISR of a partition to which clients cannot write at
/// all, and a working ELR member can lead instead. Invariant 8 allows unregistering such a leader.
fn is_replaced_from_elr(scene: Scene<'_>, broker: BrokerId, id: PartitionId) -> bool {
    let truth = scene.kafka.truth();
    let Some(partition) = truth.partition(id) else {
        return false;
    };

    partition.isr == [broker]
        && !truth.accepts_writes(id, Acks::Leader, Listener::Clients)
        && partition
            .elr
            .iter()
            .any(|member| truth.is_operational(*member))
}

/// Returns whether Kafka would keep the broker active, and Tanist must know that. The broker must
/// run, and must have read the metadata log for longer than any of Tanist's data can be old. That
/// age is the sum of all delays on the way from a reading to a request.
///
/// The broker's time of reading restarts with a new active controller, because all brokers have to
/// find it first. If the trio has had a fault, a slow process, disk or link may delay data up to
/// [`AFTEREFFECTS_MAX`].
fn would_stay_active(scene: Scene<'_>, broker: BrokerId) -> bool {
    let truth = scene.kafka.truth();
    let policy = scene.policy;
    let ages = [
        policy.limits.metadata_age_max,
        METADATA_LAG_AGE_MAX,
        policy.limits.report_age_max,
        PLAN_VALID_FOR,
        RESPONSE_TIMEOUT,
    ];

    let data_age_max = ages
        .into_iter()
        .fold(Duration::ZERO, Duration::saturating_add);
    let span = if scene.trio_healthy_for(data_age_max) {
        data_age_max
    } else {
        data_age_max.max(AFTEREFFECTS_MAX)
    };
    truth.is_operational(broker)
        && truth
            .reading_metadata_for(broker)
            .is_some_and(|reads| span <= reads)
}

fn is_named(request: &Request, change: &ChangeStep) -> bool {
    match (change, request) {
        (ChangeStep::Reassign { partitions }, Request::Reassign { reassignments, .. }) => {
            let is_same = |sent: &Reassignment, other: &ReplicaChange| {
                sent.partition == other.partition && sent.replicas.as_ref() == Some(&other.to)
            };
            reassignments
                .iter()
                .all(|sent| partitions.iter().any(|other| is_same(sent, other)))
        }
        (
            ChangeStep::CancelReassignments { partitions },
            Request::Reassign { reassignments, .. },
        ) => reassignments
            .iter()
            .all(|sent| sent.replicas.is_none() && partitions.contains(&sent.partition)),
        (ChangeStep::Recover { partitions }, Request::Reassign { reassignments, .. }) => {
            reassignments.iter().all(|sent| {
                recovery_and_order(partitions, sent)
                    .is_some_and(|(recovery, order)| is_planned_order(recovery, order))
            })
        }
        (
            ChangeStep::Recover { partitions },
            Request::ElectLeaders {
                partitions: sent, ..
            },
        ) => sent
            .iter()
            .all(|id| partitions.iter().any(|recovery| recovery.partition == *id)),
        (ChangeStep::ChangeSettings { settings }, Request::AlterSettings(sent)) => {
            let mut sent = sent
                .iter()
                .flat_map(|(owner, values)| values.iter().map(move |value| (owner, value)));
            sent.all(|(owner, (name, value))| {
                settings.iter().any(|setting| {
                    (&setting.owner, &setting.name, &setting.to) == (owner, name, value)
                })
            })
        }
        (
            ChangeStep::AddPartitions {
                topic,
                existing,
                replicas,
            },
            Request::CreatePartitions {
                topic: sent_topic,
                existing: sent_existing,
                replicas: sent_replicas,
            },
        ) => (topic, existing, replicas) == (sent_topic, sent_existing, sent_replicas),
        (ChangeStep::CreateTopic(planned), Request::CreateTopic(sent)) => planned == sent,
        _ => false,
    }
}

/// Returns the partitions in a request that get a new leader, according to the step.
pub(super) fn new_leaders(request: &Request, step: Option<&Step>) -> Vec<(PartitionId, BrokerId)> {
    let asked: BTreeSet<PartitionId> = match request {
        Request::Reassign { reassignments, .. } => {
            reassignments.iter().map(|sent| sent.partition).collect()
        }
        Request::ElectLeaders { partitions, .. } => partitions.iter().copied().collect(),
        _ => return Vec::new(),
    };
    let moves = step.into_iter().flat_map(|step| step.action.moves());
    let moves = moves.filter(|moved| moved.leader != Some(moved.new_leader));
    moves
        .flat_map(|moved| moved.partitions.iter().map(|id| (id, moved.new_leader)))
        .filter(|(id, _)| asked.contains(id))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::FaultHistory;
    use super::*;
    use crate::consumers::Consumers;
    use crate::inbox::Inbox;
    use crate::kafka::Kafka;
    use crate::kafka::protocol::{ElectionKind, ReplicationFactorChange};
    use crate::kafka::spec::{ClusterSpec, Version};
    use crate::net::Net;
    use tanist_failover::policy::Policy;
    use tanist_model::basics::ids::{Digest, LeaderEpoch, RecordIndex, Term, TopicId};
    use tanist_model::basics::risk::Risk;
    use tanist_model::change::plan::{SettingChange, SettingOwner};
    use tanist_model::failover::finding_kind::FindingKind;
    use tanist_model::failover::plan::{Plan, StepCondition};

    const ONE: BrokerId = BrokerId(1);

    /// A partition with three replicas and `min.insync.replicas=2`, after half a minute without
    /// faults.
    struct TestCluster {
        kafka: Kafka,
        now: Timestamp,
        troubles: FaultHistory,
    }

    impl TestCluster {
        fn new() -> Self {
            let kafka = Kafka::new(
                &ClusterSpec::usual(Version::V4_3, 4).with_topic("orders", 1, 3),
                1,
            );
            let mut cluster = Self {
                kafka,
                now: Timestamp(0),
                troubles: FaultHistory::default(),
            };
            cluster.run(30);
            cluster
        }

        fn run(&mut self, seconds: u64) {
            self.now = self.now.plus(Duration::from_secs(seconds));
            self.kafka.advance(self.now);
        }

        fn strike(&mut self, fault: &str, seconds: u64) {
            self.kafka
                .inject(self.now, &fault.parse().unwrap())
                .unwrap();
            self.run(seconds);
        }

        fn heal(&mut self, fault: &str, seconds: u64) {
            self.kafka.heal(self.now, &fault.parse().unwrap()).unwrap();
            self.run(seconds);
        }

        /// Returns the invariant that a request violates if it is sent for a plan with one step.
        fn denied(
            &self,
            action: Action,
            request: &Request,
            since: Timestamp,
        ) -> Option<&'static str> {
            let plan = Plan {
                parent: None,
                also_failed: [].into(),
                origin: Origin::Finding {
                    kind: FindingKind::BrokerCrashed,
                    broker: ONE,
                },
                risk: Risk::Reversible,
                steps: vec![Step {
                    number: 1,
                    when: StepCondition::Immediately,
                    action,
                    preconditions: Vec::new(),
                }],
                undo: Vec::new(),
                records_at_risk: Vec::new(),
                left_in_isr: Vec::new(),
                choices: Vec::new(),
                next_leaders: Vec::new(),
            };

            let permit =
                SendPermit::new(RecordIndex(1), Term(1), self.now, Digest::default(), &plan);
            let scene = Scene {
                now: self.now,
                machines: &BTreeMap::new(),
                kafka: &self.kafka,
                consumers: &Consumers::default(),
                net: &Net::new(1),
                policy: &Policy::default(),
                fault_history: &self.troubles,
                inbox: &Inbox::default(),
                enforcement: &crate::checks::Enforcement::default(),
            };

            let sent = SentRequest {
                request,
                permit: &permit,
                step: 1,
                step_started_at: since,
            };
            Checks::default()
                .check_request(scene, NodeId(1), sent)
                .err()
                .map(|violation| violation.invariant)
        }

        fn unregistered(&self, planned: BrokerId) -> Option<&'static str> {
            self.denied(
                Action::Unregister { broker: planned },
                &Request::UnregisterBroker(ONE),
                self.now,
            )
        }

        /// Returns the invariant that a request violates if it takes broker 1 out of the ISR with
        /// these lists.
        fn removed(&self, lists: &[&[i32]]) -> Option<&'static str> {
            let partition = self.kafka.truth().partitions().next().unwrap();
            let one = Move {
                partitions: [partition].into_iter().collect(),
                ..moved([0, 0], [2, 3, 1])
            };
            let replicas = |list: &&[i32]| Some(list.iter().copied().map(BrokerId).collect());
            let reassignments = lists
                .iter()
                .map(|list| Reassignment {
                    partition,
                    replicas: replicas(list),
                })
                .collect();

            let request = Request::Reassign {
                reassignments,
                factor_change: ReplicationFactorChange::Allowed,
            };
            self.denied(
                Action::RemoveFromIsr {
                    broker: ONE,
                    moves: vec![one],
                },
                &request,
                self.now,
            )
        }

        fn put_first(&self, to: [i32; 3], since: Timestamp) -> Option<&'static str> {
            let partition = self.kafka.truth().partitions().next().unwrap();
            let one = Move {
                partitions: [partition].into_iter().collect(),
                ..moved([0, 0], to)
            };
            let order = Reassignment {
                partition,
                replicas: Some(to.map(BrokerId).to_vec()),
            };

            let request = Request::Reassign {
                reassignments: vec![order],
                factor_change: ReplicationFactorChange::Forbidden,
            };
            self.denied(
                Action::ReorderAndElect { moves: vec![one] },
                &request,
                since,
            )
        }
    }

    fn id(number: i32) -> PartitionId {
        PartitionId {
            topic: TopicId([1; 16]),
            number,
        }
    }

    fn moved(numbers: [i32; 2], to: [i32; 3]) -> Move {
        Move {
            partitions: numbers.into_iter().map(id).collect(),
            leader: Some(ONE),
            leader_epoch: LeaderEpoch(0),
            old_replicas: [1, 2, 3].map(BrokerId).to_vec(),
            new_replicas: to.map(BrokerId).to_vec(),
            new_leader: BrokerId(to[0]),
        }
    }

    #[test]
    fn unregistering_a_healthy_broker_that_min_isr_needs_is_a_violation() {
        let fine = None;
        let wrong = Some("8");
        let mut cluster = TestCluster::new();
        assert_eq!(
            cluster.unregistered(ONE),
            fine,
            "three replicas are in sync"
        );
        cluster.strike("kill b3", 15);
        assert_eq!(
            cluster.unregistered(ONE),
            wrong,
            "one in-sync replica would be left, two are required"
        );

        cluster.strike("kill b2", 15);
        assert_eq!(
            cluster.unregistered(ONE),
            wrong,
            "too few replicas are in sync already"
        );
        cluster.strike("client-cut b1", 1);
        assert_eq!(
            cluster.unregistered(ONE),
            wrong,
            "only clients cannot reach it"
        );

        cluster.strike("hang b1", 1);
        assert_eq!(cluster.unregistered(ONE), fine, "Kafka would fence it too");
        cluster.heal("hang b1", 5);
        assert_eq!(
            cluster.unregistered(ONE),
            fine,
            "a node may still think that it lags"
        );
        cluster.run(10);
        assert_eq!(
            cluster.unregistered(ONE),
            wrong,
            "all data about it must be new by now"
        );

        cluster.troubles.trio_changed_at = cluster.now;
        assert_eq!(
            cluster.unregistered(ONE),
            fine,
            "a slow node may still act on old data"
        );
        cluster.run(12);
        cluster.troubles.trio_changed_at = cluster.now;
        assert_eq!(
            cluster.unregistered(ONE),
            wrong,
            "old data is no excuse after a while"
        );
    }

    #[test]
    fn unregistering_another_broker_than_planned_is_a_violation() {
        let cluster = TestCluster::new();
        assert_eq!(cluster.unregistered(BrokerId(2)), Some("8"));
    }

    #[test]
    fn removal_that_drops_the_broker_or_waits_for_a_replica_is_a_violation() {
        let mut cluster = TestCluster::new();
        let wrong = Some("8");
        let other = &[3, 1, 2][..];
        assert_eq!(cluster.removed(&[&[2, 3], other, &[2, 3, 1]]), None);
        assert_eq!(
            cluster.removed(&[&[2, 3]]),
            wrong,
            "the broker is not added again"
        );

        assert_eq!(
            cluster.removed(&[&[2, 3], &[2, 3, 1]]),
            wrong,
            "Kafka may have this order already"
        );
        assert_eq!(
            cluster.removed(&[&[2, 3], &[2, 3, 1], &[2, 3, 1]]),
            wrong,
            "both orders are the same"
        );

        assert_eq!(
            cluster.removed(&[&[2, 3], other, &[3, 2, 1]]),
            wrong,
            "not as planned"
        );
        cluster.strike("kill b3", 15);
        assert_eq!(
            cluster.removed(&[&[2, 3], other, &[2, 3, 1]]),
            wrong,
            "b3 is not in sync"
        );

        assert_eq!(
            cluster.removed(&[&[2], other, &[2, 3, 1]]),
            wrong,
            "a late request would remove two replicas"
        );
    }

    #[test]
    fn putting_an_unsynced_replica_first_is_a_violation() {
        let mut cluster = TestCluster::new();
        // Another check would fail because b2 does not read the metadata log. That check is skipped
        // after a recent fault of the trio, so pretend that there was one.
        cluster.troubles.trio_changed_at = Timestamp(42_000_000);
        assert_eq!(cluster.put_first([2, 1, 3], cluster.now), None);
        // Kafka removes b2 from the ISR between 37 s and 41 s, when its session of 9 s has expired.
        cluster.strike("kill b2", 12);
        assert_eq!(cluster.put_first([2, 1, 3], cluster.now), Some("7"));
        assert_eq!(cluster.put_first([2, 1, 3], Timestamp(36_000_000)), None);
        assert_eq!(cluster.put_first([3, 1, 2], cluster.now), None);
    }

    #[test]
    fn electing_a_broker_with_old_metadata_is_a_violation() {
        let mut cluster = TestCluster::new();
        let elects = |cluster: &TestCluster| {
            let partition = cluster.kafka.truth().partitions().next().unwrap();
            let one = Move {
                partitions: [partition].into_iter().collect(),
                ..moved([0, 0], [2, 3, 1])
            };
            let request = Request::ElectLeaders {
                kind: ElectionKind::Preferred,
                partitions: vec![partition],
            };

            cluster.denied(
                Action::ReorderAndElect { moves: vec![one] },
                &request,
                cluster.now,
            )
        };

        assert_eq!(elects(&cluster), None);
        cluster.strike("disk-freeze b2", 4);
        assert_eq!(elects(&cluster), None, "Tanist may not have noticed yet");
        cluster.run(5);
        assert_eq!(elects(&cluster), Some("7"));
    }

    #[test]
    fn request_that_the_requested_change_does_not_name_is_a_violation() {
        let cluster = TestCluster::new();
        let partition = cluster.kafka.truth().partitions().next().unwrap();
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let change = ReplicaChange {
            partition,
            from: ids(&[1, 2, 3]),
            to: ids(&[4, 2, 3]),
        };
        let reassign = Action::Change(ChangeStep::Reassign {
            partitions: vec![change],
        });

        let sends = |replicas: Option<Vec<BrokerId>>| {
            let reassignments = vec![Reassignment {
                partition,
                replicas,
            }];
            let request = Request::Reassign {
                reassignments,
                factor_change: ReplicationFactorChange::Forbidden,
            };
            cluster.denied(reassign.clone(), &request, cluster.now)
        };

        assert_eq!(
            sends(Some(ids(&[4, 2, 3]))),
            None,
            "broker 4 gets a replica before it leads"
        );
        assert_eq!(sends(Some(ids(&[4, 3, 2]))), Some("S2"));
        assert_eq!(sends(None), Some("S2"));
        let owner = SettingOwner::Topic(partition.topic);
        let name = "retention.ms".to_owned();
        let value = Some("1000".to_owned());

        let setting = SettingChange {
            owner,
            name: name.clone(),
            from: None,
            to: value.clone(),
        };
        let change = Action::Change(ChangeStep::ChangeSettings {
            settings: vec![setting],
        });
        let alter =
            |value| Request::AlterSettings([(owner, [(name.clone(), value)].into())].into());
        assert_eq!(
            cluster.denied(change.clone(), &alter(value.clone()), cluster.now),
            None
        );

        assert_eq!(
            cluster.denied(change, &alter(None), cluster.now),
            Some("S2")
        );
        assert_eq!(
            cluster.denied(
                Action::ReorderAndElect { moves: Vec::new() },
                &alter(value),
                cluster.now
            ),
            Some("S2")
        );
    }

    #[test]
    fn expected_leaders_of_an_election_are_read_from_the_plan() {
        let moves = vec![moved([0, 1], [2, 3, 1]), moved([2, 3], [3, 2, 1])];
        let step = Step {
            number: 1,
            when: StepCondition::Immediately,
            action: Action::ReorderAndElect { moves },
            preconditions: Vec::new(),
        };
        let request = Request::ElectLeaders {
            kind: ElectionKind::Preferred,
            partitions: vec![id(1), id(2)],
        };

        assert_eq!(
            new_leaders(&request, Some(&step)),
            [(id(1), BrokerId(2)), (id(2), BrokerId(3))]
        );
        assert!(new_leaders(&request, None).is_empty());
    }
}
