//! Tests of the whole simulation: failover, trio leader changes, and equal runs for equal seeds.

mod exam;
mod large_clusters;

use std::time::Duration;

use super::kafka::fault::{Fault, Listener};
use super::kafka::protocol::Acks;
use super::kafka::spec::{ClusterSpec, Version, WriteRate};
use super::world::{Statistics, TimelineEvent, World, WorldSetup};
use tanist_failover::policy::{Mode, Policy};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{BrokerId, NodeId};
use tanist_model::change::restart::Interruption;
use tanist_model::failover::outcome::OutcomeStatus;
use tanist_model::operator::query::RestartCheck;
use tanist_model::operator::request::RequestBody;

fn world(seed: u64) -> World {
    let kafka = ClusterSpec::usual(Version::V4_3, 4).with_topic("orders", 6, 3);
    World::new(&WorldSetup::new(seed, kafka))
}

fn fault(text: &str) -> Fault {
    text.parse().expect("a fault")
}

fn run(world: &mut World, seconds: u64) {
    world
        .run_for(Duration::from_secs(seconds))
        .unwrap_or_else(|violation| panic!("{violation}"));
}

fn ends(world: &mut World) -> Vec<OutcomeStatus> {
    let events = world.take_timeline();
    let end = |event: TimelineEvent| match event {
        TimelineEvent::RecordCommitted(_, record) => match record.body {
            Body::Outcome(outcome) => Some(outcome.status),
            _ => None,
        },
        _ => None,
    };
    events
        .into_iter()
        .filter_map(|(_, event)| end(event))
        .collect()
}

#[test]
fn dead_leader_is_replaced_by_in_sync_replicas() {
    let mut world = world(7);
    run(&mut world, 30);
    world.inflict(&fault("kill b1")).expect("b1 is running");
    run(&mut world, 1);
    assert_eq!(ends(&mut world), [OutcomeStatus::Done]);
    let truth = world.kafka().truth();
    let led: Vec<_> = truth
        .partitions()
        .filter_map(|id| truth.leader(id))
        .collect();
    assert_eq!(led.len(), 6);
    assert!(!led.contains(&BrokerId(1)), "{led:?}");
}

#[test]
fn audit_log_survives_a_crash_of_the_trio_leader() {
    let mut world = world(8);
    run(&mut world, 30);
    let leader = world.leader().expect("the trio has a leader");
    world.inflict(&fault("kill b1")).expect("b1 is running");
    world
        .run_for(Duration::from_millis(40))
        .expect("no violation");
    world.crash(leader).expect("the trio leader is running");
    run(&mut world, 5);
    assert!(world.leader().is_some_and(|other| other != leader));
    world.start(leader).expect("its disk is healthy");
    run(&mut world, 10);
    let heads: Vec<_> = [1, 2, 3]
        .map(|id| world.state_of(NodeId(id)).map(|state| state.head))
        .into();
    assert!(
        heads.iter().all(|head| head.is_some() && *head == heads[0]),
        "{heads:?}"
    );
}

#[test]
fn request_to_a_dead_leader_is_answered() {
    let mut world = world(8);
    run(&mut world, 30);
    let leader = world.leader().expect("the trio has a leader");
    let follower = [1, 2, 3]
        .map(NodeId)
        .into_iter()
        .find(|node| *node != leader)
        .expect("there are three nodes");
    world.crash(leader).expect("the trio leader is running");
    let pause = RequestBody::Pause {
        reason: "a drill".parse().expect("a reason"),
    };
    let ticket = world.send_operator_request(follower, "ada", pause);
    run(&mut world, 10);
    let answer = world.take_answer(ticket);

    assert!(
        matches!(
            answer,
            Some(OperatorResponse::Done {
                record: Some(_),
                ..
            })
        ),
        "{answer:?}"
    );
}

#[test]
fn trace_depends_only_on_the_seed() {
    let trace = |seed| {
        let mut world = world(seed);
        run(&mut world, 20);
        world.inflict(&fault("hang b2")).expect("b2 is running");
        run(&mut world, 20);
        world.trace()
    };
    assert_eq!(trace(3), trace(3));
    assert_ne!(trace(3), trace(4));
}

#[test]
fn wall_clock_jump_changes_nothing() {
    let trace = |by| {
        let mut world = world(5);
        run(&mut world, 10);
        world.shift_wall_clock(NodeId(2), by);
        run(&mut world, 10);
        world.statistics()
    };
    assert_eq!(trace(0), trace(-86_400_000));
}

#[test]
fn consumers_do_not_change_the_run() {
    let play = |consumers| {
        let mut kafka = ClusterSpec::usual(Version::V4_3, 4).with_topic("orders", 6, 3);
        kafka.topics[0].write_rate = WriteRate {
            acks_all_per_s: 20,
            acks_one_per_s: 1_000,
        };
        let mut world = World::new(&WorldSetup {
            consumers,
            ..WorldSetup::new(11, kafka)
        });

        run(&mut world, 15);
        for text in ["hang b2", "client-freeze b3", "kill b1"] {
            world.inflict(&fault(text)).expect("the broker is running");
            run(&mut world, 4);
            world.heal(&fault(text)).expect("the fault is active");
            run(&mut world, 4);
        }

        // Wait until Kafka has fenced b1, in case Tanist does not act on so many faults.
        run(&mut world, 15);
        (world.trace(), world.statistics(), world.nothing_lost())
    };

    let (alone, without, _) = play(false);
    let (beside, with, whole) = play(true);
    assert_eq!(alone, beside);
    assert!(with.lost_acks_one > 0, "records that only b1 had");
    assert!(with.reads > 100 && whole, "{with:?}");
    assert_eq!(
        Statistics {
            reads: with.reads,
            ..without
        },
        with
    );
}

/// Returns how many partitions refuse writes.
fn refusing(world: &World) -> usize {
    let truth = world.kafka().truth();
    truth
        .partitions()
        .filter(|id| !truth.accepts_writes(*id, Acks::All, Listener::Clients))
        .count()
}

/// Asks whether a broker may be restarted while others have faults, and then shuts it down. Returns
/// whether it was allowed, and how many partitions refused writes before and after.
fn restart(broker: i32, faults: &[&str], seconds: u64) -> (bool, usize, usize) {
    let mut kafka = ClusterSpec::usual(Version::V4_3, 4).with_topic("orders", 12, 3);
    kafka.topics[0].write_rate = WriteRate {
        acks_all_per_s: 100,
        acks_one_per_s: 0,
    };
    let policy = Policy {
        mode: Mode::Observe,
        ..Policy::default()
    };

    let mut world = World::new(&WorldSetup {
        policy,
        ..WorldSetup::new(11, kafka)
    });
    world.allow_questions();
    run(&mut world, 15);
    for text in faults {
        world.inflict(&fault(text)).expect("the broker is running");
    }

    run(&mut world, seconds);
    let check = RestartCheck {
        broker: BrokerId(broker),
        interruption: Interruption::Forbidden,
    };
    let leader = world.leader().expect("the trio has a leader");
    let ticket = world.send_operator_request(leader, "ada", RequestBody::RestartCheck(check));
    run(&mut world, 2);
    let Some(OperatorResponse::RestartCheck(answer)) = world.take_answer(ticket) else {
        panic!("no answer")
    };

    let before = refusing(&world);
    world
        .inflict(&fault(&format!("terminate b{broker}")))
        .expect("the broker is running");
    run(&mut world, 3);
    let after = refusing(&world);
    let relieved = answer
        .relieved
        .values()
        .map(|count| usize::try_from(*count).unwrap())
        .sum::<usize>();

    assert!(
        !answer.may_restart || before.saturating_sub(after) <= relieved,
        "{faults:?}, {broker}: {answer:?}"
    );
    (answer.may_restart, before, after)
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "is slow")]
fn restart_is_allowed_if_it_stops_nothing() {
    // Followers cannot fetch from b1. If b4 stops, b1 becomes the leader of three more partitions.
    let not_replicated: &[&str] = &["replication-freeze b1"];
    for seconds in [10, 45] {
        assert_eq!(restart(1, not_replicated, seconds), (true, 3, 0));
        assert_eq!(restart(4, not_replicated, seconds), (false, 3, 6));
    }

    // A restart of b2 would stop no further partition, but is refused because b1 has an open
    // incident.
    assert_eq!(restart(2, not_replicated, 10), (false, 3, 3));
    assert_eq!(restart(2, not_replicated, 45), (false, 3, 3));
    assert_eq!(restart(1, &["disk-freeze b1"], 45), (true, 3, 0));
    assert_eq!(restart(4, &["disk-freeze b1"], 45), (false, 3, 9));
    assert_eq!(restart(1, &["client-freeze b1"], 10), (true, 3, 0));
    assert_eq!(
        restart(4, &["kill b2", "replication-freeze b1"], 45),
        (false, 3, 9)
    );
}
