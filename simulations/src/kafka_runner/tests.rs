//! Tests the production actuator with a simulated cluster: which checks it makes before a change,
//! and how it reports the result.

mod changes;

use std::collections::BTreeSet;
use std::time::Duration;

use super::KafkaRunner;
use crate::clock::Clock;
use crate::injected_bug::InjectedBug;
use crate::kafka::Kafka;
use crate::kafka::protocol::{
    Client, ConnectionId, Delivery, Endpoint, Reassignment, ReplicationFactorChange, Request,
};
use crate::kafka::spec::{ClusterSpec, Version};
use crate::process_io::{CheckEvent, ProcessContext, ProcessInput, ProcessOutput};
use tanist_controller::event::{Event, NodeRole, OperationId};
use tanist_kafka_operations::ReadSizes;
use tanist_kafka_operations::preflight::step_status;
use tanist_kafka_operations::timing::{PollIntervals, READ_BACK_RETRY_DELAY, READ_BACK_TIMEOUT};
use tanist_model::basics::ids::{BrokerId, NodeId, PartitionId, Term};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::outcome::{NotSentReason, StepRefusal, StepStatus};
use tanist_model::failover::plan::{Action, Move, Precondition, Step, StepCondition};
use tanist_model::kafka::metadata::has_same_brokers;

const ONE: BrokerId = BrokerId(1);
const FOUR: BrokerId = BrokerId(4);
const TERM: Term = Term(3);
const VALID_FOR: Duration = Duration::from_millis(800);

/// An actuator connected to four brokers that have been running for a while.
struct ActuatorTest {
    kafka: Kafka,
    now: Timestamp,
    actuator: KafkaRunner,
    coming: Vec<Delivery>,
    timers: Vec<(Timestamp, u64)>,
    sent: Vec<Request>,
    operations: u64,
}

impl ActuatorTest {
    fn new(version: Version) -> Self {
        Self::with(version, InjectedBug::None)
    }

    fn with(version: Version, bug: InjectedBug) -> Self {
        let plan = ClusterSpec::usual(version, 4).with_topic("orders", 4, 3);
        let brokers = plan.brokers.iter().map(|broker| broker.id).collect();
        let actuator =
            KafkaRunner::new(brokers, PollIntervals::default(), ReadSizes::default(), bug);
        actuator.set_role(NodeRole::Leader(TERM));
        let kafka = Kafka::new(&plan, 1);
        let now = plan.start;
        let mut bench = Self {
            kafka,
            now,
            actuator,
            coming: Vec::new(),
            timers: Vec::new(),
            sent: Vec::new(),
            operations: 0,
        };

        let client = std::sync::Arc::clone(&bench.actuator.client);
        bench
            .actuator
            .tasks
            .spawn(0, async move { client.find_brokers().await.ok().and(None) });
        bench.give(KafkaRunner::run);
        bench.run(30);
        bench
    }

    fn give(&mut self, action: impl FnOnce(&mut KafkaRunner, &mut ProcessContext<'_>)) {
        let mut out = Vec::new();
        let mut context = ProcessContext::new(
            NodeId(1),
            self.now,
            Clock::new(0),
            &mut self.kafka,
            &mut out,
        );
        action(&mut self.actuator, &mut context);

        for one in out {
            match one {
                ProcessOutput::Schedule(at, ProcessInput::KafkaTimer(call)) => {
                    self.timers.push((at, call))
                }
                ProcessOutput::CheckEvent(CheckEvent::ChangeRequestSent { request, .. }) => {
                    self.sent.push(*request)
                }
                other => panic!("{other:?}"),
            }
        }
    }

    fn run(&mut self, seconds: u64) {
        self.run_for(Duration::from_secs(seconds));
    }

    fn run_for(&mut self, span: Duration) {
        let end = self.now.plus(span);
        loop {
            self.coming.extend(self.kafka.take_deliveries());
            let delivery = self.coming.iter().map(|delivery| delivery.at).min();
            let timer = self.timers.iter().map(|(at, _)| *at).min();
            let next = [self.kafka.next_due(), delivery, timer]
                .into_iter()
                .flatten()
                .min();
            let Some(next) = next.filter(|next| *next <= end) else {
                break;
            };

            self.now = self.now.max(next);
            self.kafka.advance(self.now);
            if let Some(place) = self
                .coming
                .iter()
                .position(|delivery| delivery.at <= self.now)
            {
                let delivery = self.coming.remove(place);
                self.give(|actuator, context| actuator.on_kafka_event(context, delivery));
            } else if let Some(place) = self.timers.iter().position(|(at, _)| *at <= self.now) {
                let (_, call) = self.timers.remove(place);
                self.give(|actuator, context| actuator.on_timer(context, call));
            }
        }

        self.now = end;
        self.kafka.advance(end);
    }

    /// Starts a fault and waits until Kafka has fenced the affected brokers.
    fn strike(&mut self, fault: &str) {
        self.kafka
            .inject(self.now, &fault.parse().unwrap())
            .unwrap();
        self.run(15);
    }

    fn apply(&mut self, action: Action, preconditions: Vec<Precondition>) {
        let step = Step {
            number: 1,
            when: StepCondition::Immediately,
            action,
            preconditions,
        };
        self.operations += 1;
        let operation = OperationId(self.operations);
        self.give(|actuator, context| actuator.apply(context, operation, step, TERM, VALID_FOR));
    }

    fn status(&mut self) -> StepStatus {
        self.run(3);
        assert_eq!(self.actuator.pending_requests(), 0);
        match self.actuator.take_results().as_slice() {
            [Event::StepFinished { result, .. }] => result.status.clone(),
            other => panic!("{other:?}"),
        }
    }

    fn read_back(&mut self) {
        self.operations += 1;
        let operation = OperationId(self.operations);
        self.give(|actuator, context| {
            actuator.read_back(context, operation, BTreeSet::new(), BTreeSet::new())
        });
    }

    fn open_connections(&mut self) {
        self.read_back();
        self.run(1);
        assert_eq!(self.views(), [2]);
    }

    /// Returns the number of metadata responses in each read-back that has finished since the last
    /// call.
    fn views(&mut self) -> Vec<usize> {
        let views = |event: Event| match event {
            Event::ReadBack { result: views, .. } => views.metadata_views.len(),
            other => panic!("{other:?}"),
        };
        self.actuator
            .take_results()
            .into_iter()
            .map(views)
            .collect()
    }

    fn unregister(&mut self) -> StepStatus {
        self.apply(Action::Unregister { broker: ONE }, Vec::new());
        self.status()
    }

    /// Returns the removal of broker 1 from the ISR of all partitions.
    fn remove(&self) -> Action {
        let truth = self.kafka.truth();
        let moves = truth.partitions().filter_map(|id| {
            let now = truth.partition(id).unwrap();
            let mut to: Vec<BrokerId> = now
                .replicas
                .iter()
                .copied()
                .filter(|broker| *broker != ONE)
                .collect();
            to.push(ONE);
            if to == now.replicas {
                to.swap(1, 2);
            }

            let new_leader = now.leader.filter(|leader| *leader != ONE).unwrap_or(to[0]);
            now.replicas.contains(&ONE).then(|| Move {
                partitions: [id].into_iter().collect(),
                leader: now.leader,
                leader_epoch: now.leader_epoch,
                old_replicas: now.replicas.clone(),
                new_replicas: to,
                new_leader,
            })
        });

        Action::RemoveFromIsr {
            broker: ONE,
            moves: moves.collect(),
        }
    }

    /// Returns an election that moves a partition to another in-sync replica.
    fn elect(&self, id: PartitionId) -> Action {
        let truth = self.kafka.truth();
        let now = truth.partition(id).unwrap();
        let leader = truth.leader(id);
        let first = *now
            .isr
            .iter()
            .rfind(|broker| Some(**broker) != leader)
            .unwrap();
        let mut to = now.replicas.clone();
        to.sort_by_key(|broker| *broker != first);
        let partitions = [id].into_iter().collect();

        Action::ReorderAndElect {
            moves: vec![Move {
                partitions,
                leader,
                leader_epoch: now.leader_epoch,
                old_replicas: now.replicas,
                new_replicas: to,
                new_leader: first,
            }],
        }
    }

    /// Reassigns a partition to broker 4, which is dead, so the reassignment does not finish.
    /// Returns the partition.
    fn start_reassignment(&mut self) -> PartitionId {
        self.strike("kill b4");
        let truth = self.kafka.truth();
        let lacks = |id: &PartitionId| !truth.replicas(*id).unwrap().contains(&FOUR);
        let theirs = truth.partitions().find(lacks).unwrap();
        let mut replicas = truth.replicas(theirs).unwrap().to_vec();
        replicas.push(FOUR);
        let orders = vec![Reassignment {
            partition: theirs,
            replicas: Some(replicas),
        }];

        let line = ConnectionId::new(Client::Operator(1), Endpoint::Broker(BrokerId(2)));
        self.kafka.send_request(
            self.now,
            line,
            Request::Reassign {
                reassignments: orders,
                factor_change: ReplicationFactorChange::Allowed,
            },
        );

        self.run(2);
        assert_eq!(self.kafka.truth().partition(theirs).unwrap().adding, [FOUR]);
        theirs
    }

    fn touched(&self, id: PartitionId) -> bool {
        self.sent.iter().any(|request| match request {
            Request::Reassign {
                reassignments: orders,
                ..
            } => orders.iter().any(|order| order.partition == id),
            Request::ElectLeaders { partitions, .. } => partitions.contains(&id),
            other => panic!("{other:?}"),
        })
    }

    fn partitions(&self) -> Vec<PartitionId> {
        self.kafka.truth().partitions().collect()
    }

    fn is_registered(&self) -> bool {
        self.kafka.truth().registration(ONE).is_some()
    }
}

#[test]
fn live_broker_is_not_unregistered() {
    for version in [Version::V3_9, Version::V4_3] {
        let mut bench = ActuatorTest::new(version);
        assert_eq!(
            bench.unregister(),
            StepStatus::Refused(StepRefusal::Stale),
            "{version:?}"
        );
        assert!(
            bench.sent.is_empty() && bench.is_registered(),
            "{version:?}"
        );
    }
}

#[test]
fn bug_without_preflight_unregisters_a_live_broker() {
    let mut bench = ActuatorTest::with(Version::V4_3, InjectedBug::SkipsPreflight);
    assert_eq!(bench.unregister(), step_status(&[], &[]));
    assert!(bench.sent == [Request::UnregisterBroker(ONE)] && !bench.is_registered());
}

#[test]
fn dead_or_hung_broker_is_unregistered() {
    for version in [Version::V3_9, Version::V4_3] {
        for fault in ["kill b1", "hang b1"] {
            let mut bench = ActuatorTest::new(version);
            bench.strike(fault);
            assert_eq!(
                bench.unregister(),
                step_status(&[], &[]),
                "{version:?}, {fault}"
            );
            assert_eq!(
                bench.sent.last(),
                Some(&Request::UnregisterBroker(ONE)),
                "{version:?}, {fault}"
            );

            assert!(!bench.is_registered(), "{version:?}, {fault}");
        }
    }
}

#[test]
fn repeated_unregister_sends_nothing_since_kafka_4_0() {
    for (version, again) in [(Version::V3_9, true), (Version::V4_3, false)] {
        let mut bench = ActuatorTest::new(version);
        bench.strike("kill b1");
        assert_eq!(bench.unregister(), step_status(&[], &[]), "{version:?}");
        bench.sent.clear();
        assert_eq!(bench.unregister(), step_status(&[], &[]), "{version:?}");
        assert_eq!(
            !bench.sent.is_empty(),
            again,
            "{version:?}: brokers before 4.0 do not list fenced brokers"
        );
    }
}

#[test]
fn unregister_without_broker_list_sends_nothing() {
    let mut bench = ActuatorTest::new(Version::V4_3);
    for fault in ["kill b1", "client-cut b2", "client-cut b3", "client-cut b4"] {
        bench.strike(fault);
    }
    assert_eq!(
        bench.unregister(),
        StepStatus::NotSent(NotSentReason::Unreachable)
    );
    assert!(bench.sent.is_empty() && bench.is_registered());
}

#[test]
fn unregister_in_an_old_term_sends_nothing() {
    let mut bench = ActuatorTest::new(Version::V4_3);
    bench.strike("kill b1");
    bench.actuator.set_role(NodeRole::Leaderless(Term(4)));
    assert_eq!(
        bench.unregister(),
        StepStatus::NotSent(NotSentReason::TermChanged)
    );
    assert!(bench.sent.is_empty() && bench.is_registered());
}

#[test]
fn step_of_an_old_term_sends_no_request() {
    let mut bench = ActuatorTest::new(Version::V4_3);
    bench.actuator.set_role(NodeRole::Leaderless(Term(4)));
    bench.apply(bench.elect(bench.partitions()[0]), Vec::new());
    assert_eq!(bench.actuator.pending_requests(), 0, "no request was sent");
    assert_eq!(
        bench.status(),
        StepStatus::NotSent(NotSentReason::TermChanged)
    );
}

#[test]
fn removed_broker_leaves_the_isr_but_stays_a_replica() {
    for version in [Version::V3_9, Version::V4_0, Version::V4_1, Version::V4_3] {
        let mut bench = ActuatorTest::new(version);
        bench
            .kafka
            .inject(bench.now, &"kill b1".parse().unwrap())
            .unwrap();
        let action = bench.remove();
        let changed: Vec<PartitionId> = action
            .moves()
            .iter()
            .flat_map(|moved| moved.partitions.iter())
            .collect();

        bench.apply(action.clone(), urgent());
        assert_eq!(bench.status(), step_status(&changed, &[]), "{version:?}");
        assert_eq!(bench.sent.len(), 2, "the request and its cancel");
        let truth = bench.kafka.truth();
        for (one, id) in action
            .moves()
            .iter()
            .flat_map(|moved| moved.partitions.iter().map(move |id| (moved, id)))
        {
            let now = truth.partition(id).unwrap();
            assert_eq!(
                (now.leader, &now.replicas),
                (Some(one.new_leader), &one.new_replicas),
                "{version:?}"
            );
            assert!(
                !now.isr.contains(&ONE) && now.isr.len() == 2 && now.removing.is_empty(),
                "{version:?}: {now:?}"
            );
        }
    }
}

/// Checks that all partitions have the same replicas as in the plan, and will keep them.
fn assert_replicas_kept(bench: &ActuatorTest, action: &Action) {
    let truth = bench.kafka.truth();
    for (one, id) in action
        .moves()
        .iter()
        .flat_map(|moved| moved.partitions.iter().map(move |id| (moved, id)))
    {
        let now = truth.partition(id).unwrap();
        assert!(
            has_same_brokers(&now.replicas, &one.old_replicas) && now.removing.is_empty(),
            "{id}: {now:?}"
        );
    }

    assert_eq!(truth.removed_replicas(), []);
}

#[test]
fn removal_repeated_with_outdated_metadata_keeps_all_replicas() {
    for version in [Version::V3_9, Version::V4_3] {
        let mut bench = ActuatorTest::new(version);
        for fault in ["metadata-delay b2,b3,b4 20s", "kill b1"] {
            bench
                .kafka
                .inject(bench.now, &fault.parse().unwrap())
                .unwrap();
        }

        let action = bench.remove();
        for time in 1..=3 {
            bench.apply(action.clone(), urgent());
            let _ = bench.status();
            assert_eq!(
                bench.sent.len(),
                2 * time,
                "{version:?}: the brokers still show the state before the first request"
            );
            assert_replicas_kept(&bench, &action);
        }
    }
}

#[test]
fn removal_that_starts_a_reassignment_is_cancelled() {
    for bug in [InjectedBug::None, InjectedBug::KeepsRemovals] {
        let mut bench = ActuatorTest::with(Version::V4_3, bug);
        let action = bench.remove();
        bench
            .kafka
            .inject(bench.now, &"metadata-delay b2,b4 20s".parse().unwrap())
            .unwrap();
        bench
            .kafka
            .inject(bench.now, &"kill b3".parse().unwrap())
            .unwrap();

        bench.run(8);
        bench
            .kafka
            .inject(bench.now, &"kill b1".parse().unwrap())
            .unwrap();
        bench.run(4);

        // Kafka has removed b3 from the ISR, but the other brokers do not show it yet.
        bench.apply(action.clone(), urgent());
        let _ = bench.status();
        for broker in ["kill b3", "kill b1"] {
            bench
                .kafka
                .heal(bench.now, &broker.parse().unwrap())
                .unwrap();
            bench.run(60);
        }

        if bug == InjectedBug::None {
            assert_replicas_kept(&bench, &action);
        } else {
            assert_ne!(
                bench.kafka.truth().removed_replicas(),
                [],
                "this test must be able to fail"
            );
        }
    }
}

/// Preconditions of a step that is not urgent.
fn patient() -> Vec<Precondition> {
    vec![Precondition::MovesStillValid, Precondition::NotReassigning]
}

/// Preconditions of a step that handles an outage of broker 4.
fn urgent() -> Vec<Precondition> {
    [patient(), vec![Precondition::StillUnreachable(FOUR)]].concat()
}

#[test]
fn partition_being_reassigned_is_skipped() {
    for version in [Version::V3_9, Version::V4_3] {
        let mut bench = ActuatorTest::new(version);
        let reassigning = bench.start_reassignment();
        bench.apply(bench.elect(reassigning), patient());
        assert_eq!(
            bench.status(),
            StepStatus::Refused(StepRefusal::Stale),
            "{version:?}"
        );
        assert!(bench.sent.is_empty(), "{version:?}");
        let idle = bench
            .partitions()
            .into_iter()
            .find(|id| *id != reassigning)
            .unwrap();

        let moves = [reassigning, idle]
            .map(|id| bench.elect(id).moves().to_vec())
            .concat();
        bench.apply(Action::ReorderAndElect { moves }, patient());
        assert_eq!(
            bench.status(),
            step_status(&[idle], &[(StepRefusal::Stale, reassigning)]),
            "{version:?}"
        );

        assert!(
            bench.touched(idle) && !bench.touched(reassigning),
            "{version:?}"
        );
    }
}

#[test]
fn failover_leaves_out_a_reassignment_that_has_just_begun() {
    for bug in [InjectedBug::None, InjectedBug::SkipsPreflight] {
        let mut bench = ActuatorTest::with(Version::V4_3, bug);
        let reassigning = bench.start_reassignment();
        bench.apply(bench.elect(reassigning), urgent());
        let _ = bench.status();
        assert_eq!(
            bench.touched(reassigning),
            bug != InjectedBug::None,
            "{bug:?}"
        );
    }
}

#[test]
fn failover_goes_through_a_broker_that_reaches_the_controller() {
    for cut_off in ["b2", "b3", "b4", "b2,b3", "b3,b4"] {
        let mut bench = ActuatorTest::new(Version::V4_3);
        for fault in [&format!("controller-cut {cut_off}"), "kill b1"] {
            bench
                .kafka
                .inject(bench.now, &fault.parse().unwrap())
                .unwrap();
        }

        bench.apply(bench.remove(), urgent());
        bench.run_for(Duration::from_millis(200));
        let results = bench.actuator.take_results();
        let [Event::StepFinished { result, .. }] = results.as_slice() else {
            panic!("{cut_off}: {results:?}")
        };

        assert!(
            matches!(result.status, StepStatus::Done { .. }),
            "{cut_off}: {result:?}"
        );
    }
}

#[test]
fn failover_of_an_unregistered_broker_is_not_sent() {
    let mut bench = ActuatorTest::new(Version::V4_3);
    let action = bench.remove();
    for fault in ["metadata-delay b2,b3,b4 20s", "kill b1"] {
        bench
            .kafka
            .inject(bench.now, &fault.parse().unwrap())
            .unwrap();
    }

    let line = ConnectionId::new(Client::Operator(1), Endpoint::Broker(BrokerId(2)));
    bench
        .kafka
        .send_request(bench.now, line, Request::UnregisterBroker(ONE));
    bench.run(1);
    bench.apply(action, urgent());
    assert_eq!(
        bench.status(),
        StepStatus::Refused(StepRefusal::InvalidReplicas)
    );

    assert!(bench.sent.is_empty());
}

#[test]
fn responsive_broker_is_asked_first() {
    let mut bench = ActuatorTest::new(Version::V4_3);
    // b1 is first in the list of brokers. It accepts connections but never responds.
    bench.strike("hang b1");
    let id = bench.partitions()[0];
    assert_ne!(
        bench.kafka.truth().leader(id),
        Some(ONE),
        "b1 would not be asked as the leader"
    );
    bench.apply(bench.elect(id), patient());
    bench.run_for(Duration::from_millis(200));
    assert_eq!(bench.status(), step_status(&[id], &[]));
}

#[test]
fn failed_reassignment_lookup_goes_to_the_next_broker() {
    let mut bench = ActuatorTest::new(Version::V4_3);
    let id = bench.partitions()[0];
    // b2 still responds to metadata requests, but it cannot forward requests to the controllers.
    bench
        .kafka
        .inject(bench.now, &"controller-cut b2".parse().unwrap())
        .unwrap();
    bench.apply(bench.elect(id), patient());
    assert_eq!(bench.status(), step_status(&[id], &[]));
}

#[test]
fn step_without_reassignment_list_sends_nothing() {
    let mut bench = ActuatorTest::new(Version::V4_3);
    // Brokers still respond to metadata requests, but they need a controller to list reassignments.
    bench.strike("kill k101,k102,k103");
    let id = bench.partitions()[0];
    bench.apply(bench.elect(id), patient());
    assert_eq!(
        bench.status(),
        StepStatus::NotSent(NotSentReason::Unreachable)
    );
    assert!(bench.sent.is_empty());
}

#[test]
fn read_back_ends_early_if_all_other_brokers_are_dead() {
    let mut bench = ActuatorTest::new(Version::V4_3);
    bench.strike("kill b2,b3,b4");
    bench.read_back();
    bench.run_for(READ_BACK_RETRY_DELAY * 2);
    assert_eq!(bench.views(), [1], "the result comes after the retry delay");
    assert_eq!(bench.actuator.pending_requests(), 0);
}

#[test]
fn read_back_timeout_closes_connections() {
    let mut bench = ActuatorTest::new(Version::V4_3);
    bench.open_connections();
    bench.strike("client-freeze b2,b3,b4");
    bench.read_back();
    bench.run_for(READ_BACK_TIMEOUT - READ_BACK_RETRY_DELAY);
    let waits = |bench: &ActuatorTest| {
        bench
            .kafka
            .truth()
            .longest_queues()
            .get(&Client::Node(NodeId(1)))
            .copied()
    };

    assert_eq!(
        waits(&bench),
        Some(1),
        "a request waits on a frozen connection"
    );
    bench.run(1);
    assert_eq!(bench.views(), [1]);
    assert_eq!(waits(&bench), Some(0), "the frozen connections are closed");
}

#[test]
fn connection_with_a_waiting_operation_stays_open() {
    let mut bench = ActuatorTest::new(Version::V4_3);
    bench.open_connections();
    bench.strike("client-freeze b2,b3,b4");
    bench.read_back();
    bench.run_for(READ_BACK_RETRY_DELAY);
    bench.read_back();

    // The first read-back has timed out and waits to report. The second still waits for responses.
    bench.run_for(READ_BACK_TIMEOUT - READ_BACK_RETRY_DELAY / 2);
    bench
        .kafka
        .heal(bench.now, &"client-freeze b2,b3,b4".parse().unwrap())
        .unwrap();
    bench.run_for(READ_BACK_RETRY_DELAY);
    assert_eq!(
        bench.views(),
        [2, 1],
        "the second finishes before the first is reported"
    );
}
