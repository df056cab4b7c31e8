//! Requested changes: how they are planned outside of the controller, and what Tanist measures
//! afterwards.

use std::sync::Arc;
use std::time::Duration;

use super::fixtures::{FOLLOWER, in_mode, policy, record_of_n2, says, topic_setting};
use super::world::{TERM, World};
use crate::LlmReview;
use crate::event::Event;
use tanist_failover::fixture::{PLAIN, partition};
use tanist_failover::policy::Mode;
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::audit::change::{Change, ChangeRecord, ChangeStatus};
use tanist_model::audit::chunk::to_entries;
use tanist_model::audit::record::Body;
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::ids::{
    BrokerId, ChangeId, Digest, NodeId, PartitionId, Person, RequestId, TopicId,
};
use tanist_model::basics::input::TopicName;
use tanist_model::basics::risk::Risk;
use tanist_model::change::effect::{ChangeEffect, Worsening};
use tanist_model::change::plan::{ChangePlan, ChangePreview, ChangeStep, ReplicaChange};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::{BalanceGoal, ChangeCommand, ChangeRequest, PartitionCount};
use tanist_model::failover::observation::{Fact, LogDirsReading};
use tanist_model::failover::review::ReviewVerdict;
use tanist_model::operator::request::RequestBody;
use tanist_model::settings::alert_level::AlertLevel;

impl World {
    pub(super) fn ask_about_change(&mut self, id: u64, command: ChangeCommand) {
        self.request_body(id, RequestBody::Change(command));
    }

    fn plan_and_commit(&mut self) {
        self.plan();
        self.commit();
    }

    /// Returns the status of the only change.
    pub(super) fn change(&self) -> (ChangeId, ChangeStatus) {
        let changes: Vec<_> = self.controller.state().changes.iter().collect();
        let [(id, change)] = changes[..] else {
            panic!("{changes:?}")
        };
        (*id, change.status.clone())
    }

    fn move_partition(&mut self) {
        for partition in self.metadata.partitions.values_mut() {
            partition.replicas.rotate_left(1);
        }
        self.report_metadata();
    }

    /// Reports readings of all log directories that show this traffic. `traffic` is what producers
    /// write to the partitions that each of the three brokers leads, in MB/s.
    fn set_traffic(&mut self, traffic: [u64; 3]) {
        // Derive the first size from the clock, so that the logs do not shrink between two calls.
        let start = self.now().at.0 * 100;
        for seconds in [0, 2] {
            for (broker, traffic) in (1..).map(BrokerId).zip(traffic) {
                let led = self
                    .metadata
                    .partitions
                    .values()
                    .filter(|partition| partition.leader == Some(broker))
                    .count();
                let size = start + seconds * traffic * 1_000_000 / u64::try_from(led).unwrap();
                let replica_bytes = self
                    .metadata
                    .partitions
                    .keys()
                    .map(|id| (*id, size))
                    .collect();

                let sent_at = self.now().at;
                let reading = LogDirsReading {
                    broker,
                    sent_at,
                    dirs: Vec::new(),
                    replica_dirs: [].into(),
                    hidden: [].into(),
                    replica_bytes,
                };
                self.fact(Fact::LogDirs(reading));
            }

            self.pass(Duration::from_secs(2 - seconds));
        }
    }

    fn leader_of(&self, number: i32) -> Option<BrokerId> {
        self.metadata.partitions[&partition(number)].leader
    }

    fn effects(&self) -> Vec<&ChangeEffect> {
        self.find(|body| match body {
            Body::Change(ChangeRecord::Measured { effect }) => Some(effect.as_ref()),
            _ => None,
        })
    }

    fn alert_levels(&self) -> Vec<AlertLevel> {
        self.controller
            .state()
            .alerts
            .values()
            .map(|alert| alert.level)
            .collect()
    }
}

fn leading(mode: Mode) -> World {
    let mut world = in_mode(mode);
    world.holds_plans = true;
    world
}

fn balance() -> ChangeRequest {
    ChangeRequest::Balance {
        what: BalanceGoal::Leaders,
        bytes_max: None,
    }
}

#[test]
fn change_is_recorded_once_its_plan_is_made() {
    let mut world = leading(Mode::Approve);
    world.ask_about_change(1, ChangeCommand::propose(balance()));
    world.commit();
    assert!(world.answers.is_empty() && world.controller.state().changes.is_empty());
    world.plan_and_commit();
    let (id, status) = world.change();
    assert!(
        matches!(status, ChangeStatus::AwaitingApproval { .. }),
        "{status:?}"
    );

    // An approval plans the request again, because a setting may have become dangerous meanwhile.
    world.ask_about_change(
        2,
        ChangeCommand::Approve {
            change: id,
            reason: None,
        },
    );
    assert_eq!(world.answers.len(), 1);
    world.plan_and_commit();
    assert_eq!(world.change(), (id, ChangeStatus::Running));
    assert!(
        world
            .answers
            .iter()
            .all(|(_, answer)| matches!(answer, OperatorResponse::Change(_)))
    );
}

#[test]
fn automatic_change_waits_for_a_person_if_the_model_doubts_it() {
    for (verdict, waits) in [(ReviewVerdict::Approve, false), (ReviewVerdict::Veto, true)] {
        let review = LlmReview::On {
            timeout: Duration::from_secs(10),
        };
        let mut world = World::leading_of(PLAIN, policy(Mode::Auto), review);
        let request = topic_setting("compression.type", "zstd");
        world.ask_about_change(1, ChangeCommand::propose(request));
        world.live(Duration::from_secs(2));
        assert!(world.decisions().is_empty(), "{:?}", world.kinds());
        world.review(says(verdict));
        world.live(Duration::from_secs(2));
        assert_eq!(world.decisions().is_empty(), waits, "{:?}", world.kinds());
        let change = &world.controller.state().changes[&world.change().0];
        assert_eq!(change.approvals_needed, u8::from(waits));
    }
}

#[test]
fn harmful_setting_waits_for_an_approval_in_mode_auto() {
    for (name, value, waits) in [
        ("compression.type", "zstd", false),
        ("min.insync.replicas", "3", true),
    ] {
        let mut world = leading(Mode::Auto);
        let request = topic_setting(name, value);
        world.ask_about_change(1, ChangeCommand::propose(request));
        world.plan_and_commit();
        let (_, status) = world.change();
        assert_eq!(
            matches!(status, ChangeStatus::AwaitingApproval { .. }),
            waits,
            "{status:?}"
        );
    }
}

#[test]
fn repeated_request_returns_the_same_change() {
    let mut world = leading(Mode::Approve);
    for _ in 0..2 {
        world.ask_about_change(1, ChangeCommand::propose(balance()));
        world.plan_and_commit();
    }

    let (id, _) = world.change();
    let found: Vec<_> = world.answers.iter().map(|(_, answer)| answer).collect();
    let [
        OperatorResponse::Change(first),
        OperatorResponse::Change(second),
    ] = found[..]
    else {
        panic!("{found:?}")
    };

    assert_eq!([first.summary.id, second.summary.id], [Some(id); 2]);
}

#[test]
fn failover_does_not_wait_for_a_plan() {
    let mut world = leading(Mode::Auto);
    world.ask_about_change(1, ChangeCommand::propose(balance()));
    world.kill_and_commit();
    world.pass_and_commit(Duration::from_secs(1));
    assert!(
        !world.sent.is_empty() && world.answers.is_empty(),
        "{:?}",
        world.kinds()
    );
}

#[test]
fn outdated_plan_is_not_recorded() {
    let mut world = leading(Mode::Approve);
    world.ask_about_change(1, ChangeCommand::propose(balance()));
    world.move_partition();
    world.plan_and_commit();
    let changed = OperatorResponse::Refused(RequestRefusal::Change(ChangeRefusal::ClusterChanged));
    assert_eq!(world.answers, [(1, changed)]);
    assert!(world.controller.state().changes.is_empty());
}

#[test]
fn outdated_change_is_replaced_when_it_is_approved() {
    let mut world = leading(Mode::Approve);
    world.ask_about_change(1, ChangeCommand::propose(balance()));
    world.plan_and_commit();
    let (id, _) = world.change();
    world.move_partition();
    world.ask_about_change(
        2,
        ChangeCommand::Approve {
            change: id,
            reason: None,
        },
    );
    world.plan_and_commit();
    let changes = &world.controller.state().changes;
    assert_eq!(
        changes[&id].status,
        ChangeStatus::OutOfDate {
            why: ChangeRefusal::ClusterChanged
        }
    );

    assert_eq!(
        changes.values().next_back().and_then(|new| new.replaces),
        Some(id)
    );
    let (_, OperatorResponse::Change(answer)) = &world.answers[1] else {
        panic!("{:?}", world.answers)
    };

    let (_, old_plan) = answer.replaces.as_ref().unwrap();
    assert_ne!(*old_plan, answer.plan);
}

#[test]
fn node_that_stops_leading_passes_the_request_on() {
    let mut world = leading(Mode::Approve);
    world.ask_about_change(1, ChangeCommand::propose(balance()));
    world.ask_about_change(2, ChangeCommand::preview(balance()));
    world.event(Event::Role(FOLLOWER));
    world.plan();
    let [
        (1, OperatorResponse::NotTrioLeader { leader: NodeId(2) }),
        (2, OperatorResponse::Change(preview)),
    ] = &world.answers[..]
    else {
        panic!("{:?}", world.answers)
    };

    assert_eq!(preview.summary.id, None);
}

const BALANCED: &str = "broker b1 rack a\nbroker b2 rack b\nbroker b3 rack c\n\
    p0..p1 led b1 of 1,2,3 isr 1,2,3 min 2\np2..p3 led b2 of 2,1,3 isr 1,2,3 min 2\n\
    p4..p5 led b3 of 3,1,2 isr 1,2,3 min 2\n";

const MEASURE_AFTER: Duration = Duration::from_secs(10);

/// Returns a world in which a change has moved p2 from b2 to b1, as if that balanced the cluster.
fn balanced(mode: Mode) -> World {
    let mut policy = policy(mode);
    policy.change.measure_after = MEASURE_AFTER;
    let mut world = World::leading_of(BALANCED, policy, LlmReview::Off);
    world.set_traffic([10, 10, 10]);
    let ids = |ids: [i32; 3]| ids.map(BrokerId).to_vec();
    let moved = ReplicaChange {
        partition: partition(2),
        from: ids([2, 1, 3]),
        to: ids([1, 2, 3]),
    };

    let plan = ChangePlan {
        request: balance(),
        risk: Risk::Reversible,
        steps: vec![ChangeStep::MoveLeaders {
            partitions: vec![moved],
        }],
        finally: None,
        preview: ChangePreview::default(),
        warnings: Vec::new(),
    };

    let at = world.controller.state().last_record_at;
    let requested = ChangeRecord::Requested {
        plan: Arc::new(plan),
        approvals_needed: 0,
        expires_at: at,
        by: Person("alice".to_owned()).into(),
        request: RequestId(1),
        replaces: None,
        by_assistant: false,
        reason: None,
    };

    let record = record_of_n2(at, 0, TERM, Digest([0; 32]), Body::Change(requested));
    world
        .proposed
        .extend(to_entries(to_canonical_bytes(&record).unwrap()).unwrap());
    world.commit();
    world.live(Duration::from_secs(3));
    assert_eq!(world.leader_of(2), Some(BrokerId(1)));
    world
}

#[test]
fn balance_that_overloads_a_broker_is_undone_once() {
    let mut world = balanced(Mode::Auto);
    world.set_traffic([26, 2, 2]);
    world.live(MEASURE_AFTER);
    assert_eq!(
        world.effects(),
        Vec::<&ChangeEffect>::new(),
        "it may pass by itself"
    );
    world.live(MEASURE_AFTER);
    assert_eq!(world.effects()[0].worse, [Worsening::BusierBroker]);
    assert_eq!(world.leader_of(2), Some(BrokerId(2)));
    assert_eq!(world.alert_levels(), [AlertLevel::Information]);
    world.live(4 * MEASURE_AFTER);
    let changes = world.controller.state().changes.values();
    let by: Vec<&str> = changes.map(|change| change.by.name()).collect();
    assert_eq!(by, ["alice", "Tanist"]);
}

#[test]
fn people_are_told_how_to_undo_a_harmful_change() {
    let mut world = balanced(Mode::Approve);
    world.set_traffic([26, 2, 2]);
    world.live(3 * MEASURE_AFTER);
    assert_eq!(world.leader_of(2), Some(BrokerId(1)));
    let alerts: Vec<_> = world.controller.state().alerts.values().collect();
    assert_eq!((alerts.len(), alerts[0].level), (1, AlertLevel::Ticket));
    let id = &alerts[0].key;
    assert!(
        alerts[0].details[0].ends_with(&format!("tanist change undo {id}")),
        "{alerts:?}"
    );
}

#[test]
fn trouble_that_passes_is_not_blamed_on_the_change() {
    let mut world = balanced(Mode::Auto);
    world.set_traffic([26, 2, 2]);
    world.live(MEASURE_AFTER);
    world.set_traffic([10, 10, 10]);
    world.live(MEASURE_AFTER);
    assert_eq!(world.effects()[0].worse, []);
    assert_eq!(world.effects().len(), 1);
    assert_eq!(world.alert_levels(), []);
}

#[test]
fn effect_is_not_measured_while_a_broker_is_down() {
    let mut world = balanced(Mode::Auto);
    world.kill();
    world.live(3 * MEASURE_AFTER);
    assert_eq!(world.effects(), Vec::<&ChangeEffect>::new());
}

#[test]
fn recovery_cancels_a_waiting_change_and_says_so() {
    let mut world = leading(Mode::Approve);
    world.ask_about_change(1, ChangeCommand::propose(balance()));
    world.plan_and_commit();
    let (id, _) = world.change();

    let at = world.controller.state().last_record_at;
    let body = Body::TrioRecovered {
        by: Person("alice".to_owned()),
        backup: None,
    };
    let record = record_of_n2(at, 0, TERM, Digest([0; 32]), body);
    world
        .proposed
        .extend(to_entries(to_canonical_bytes(&record).unwrap()).unwrap());
    world.commit();

    let why = ChangeRefusal::TrioRecovered;
    let changes = &world.controller.state().changes;
    assert_eq!(changes[&id].status, ChangeStatus::OutOfDate { why });
}

/// Returns a world in which this request for the topic is approved, but Tanist is paused.
fn approved_in_a_pause(request: impl FnOnce(TopicName) -> ChangeRequest) -> World {
    let mut world = in_mode(Mode::Approve);
    let topic = world.metadata.topics[&partition(0).topic]
        .name
        .parse()
        .unwrap();
    let reason = "work".parse().unwrap();
    world.request_body(1, RequestBody::Pause { reason });
    world.commit();
    world.ask_about_change(2, ChangeCommand::propose(request(topic)));
    world.plan_and_commit();

    let (change, _) = world.change();
    world.ask_about_change(
        3,
        ChangeCommand::Approve {
            change,
            reason: None,
        },
    );
    world.plan_and_commit();
    assert_eq!(world.change(), (change, ChangeStatus::Running));
    world
}

/// Lets another tool add a partition, and ends the pause. Returns the replacement of the change.
fn resume_with_another_partition(world: &mut World) -> Change {
    let (old, _) = world.change();
    let existing = world.metadata.partitions_of(partition(0).topic).count();
    let next = partition(i32::try_from(existing).unwrap());
    let partitions = &mut world.metadata.partitions;
    let like_first = partitions[&partition(0)].clone();
    partitions.insert(next, like_first);
    world.report_metadata();
    world.request_body(4, RequestBody::Resume);
    world.live(Duration::from_secs(15));

    let state = world.controller.state();
    state.changes[&state.replacement_of(old).unwrap()].clone()
}

#[test]
fn new_plan_keeps_the_approval_only_for_the_same_total() {
    for (count, approvals) in [(PartitionCount::To(20), 1), (PartitionCount::By(6), 0)] {
        let mut world = approved_in_a_pause(|topic| ChangeRequest::Partitions { topic, count });
        let new = resume_with_another_partition(&mut world);
        assert_eq!(new.approvals.len(), approvals, "{count:?}");
        assert_eq!(new.began.is_some(), approvals > 0, "{count:?}");
    }
}

#[test]
fn new_plan_with_a_new_warning_needs_a_new_approval() {
    let count = PartitionCount::To(20);
    let mut world = approved_in_a_pause(|topic| ChangeRequest::Partitions { topic, count });

    // A Kafka Streams application has started, and its internal topic has ten partitions.
    let changelog = TopicId([9; 16]);
    let mut topic = world.metadata.topics[&partition(0).topic].clone();
    topic.name = "shop-totals-changelog".to_owned();
    world.metadata.topics.insert(changelog, topic);
    for number in 0..10 {
        let like_first = world.metadata.partitions[&partition(0)].clone();
        world.metadata.partitions.insert(
            PartitionId {
                topic: changelog,
                number,
            },
            like_first,
        );
    }

    let new = resume_with_another_partition(&mut world);
    assert!(matches!(new.status, ChangeStatus::AwaitingApproval { .. }));
}

#[test]
fn new_plan_for_replicas_asks_for_a_person_with_an_alert() {
    let mut world = approved_in_a_pause(|topic| ChangeRequest::Replicas {
        topic,
        count: 2,
        internal: false,
    });
    let (old, _) = world.change();
    let new = resume_with_another_partition(&mut world);

    assert!(matches!(new.status, ChangeStatus::AwaitingApproval { .. }));
    assert_eq!(
        new.plan.replica_changes().count(),
        world.metadata.partitions.len()
    );
    assert!(
        world
            .controller
            .state()
            .alerts
            .contains_key(&old.to_string())
    );
}
