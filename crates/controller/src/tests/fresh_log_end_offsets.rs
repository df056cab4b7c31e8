//! When the trio leader reads the log end offsets of followers, and how long a failover waits for
//! them.

use std::time::Duration;

use super::fixtures::auto;
use super::world::{VICTIM, World};
use tanist_failover::fixture::partition;
use tanist_model::basics::ids::{BrokerId, Listener};
use tanist_model::failover::observation::{ConnectionEvent, Fact, PingOutcome, ProbeRequest};
use tanist_model::failover::plan::{LeaderChoice, LogEndOffsetsAge};
use tanist_model::operator::request::RequestBody;

/// Returns the sizes of the requests in each read from b2.
fn reads(world: &World) -> Vec<Vec<usize>> {
    let mut reads = Vec::new();
    for probe in &world.probes {
        if let ProbeRequest::FreshLogEndOffsets {
            follower: BrokerId(2),
            requests,
            ..
        } = probe
        {
            reads.push(requests.iter().map(Vec::len).collect());
        }
    }
    reads
}

fn note_connection(world: &mut World, event: ConnectionEvent) {
    world.fact(Fact::Connection {
        broker: VICTIM,
        listener: Listener("CLIENTS".into()),
        event,
    });
}

fn add_partitions(world: &mut World, total: i32) {
    let known = world.metadata.partitions[&partition(0)].clone();
    let more = (6..total).map(|number| (partition(number), known.clone()));
    world.metadata.partitions.extend(more);
}

fn first_choice(world: &World) -> LeaderChoice {
    world.decisions()[0].plan.as_ref().unwrap().choices[0].clone()
}

#[test]
fn read_at_the_first_sign_serves_the_failover() {
    let mut world = auto();
    note_connection(&mut world, ConnectionEvent::Closed);
    assert_eq!(reads(&world), [[6]]);

    world.kill_and_commit();
    assert_eq!(reads(&world), [[6]]);
    assert_eq!(
        first_choice(&world).log_end_offsets,
        Some(LogEndOffsetsAge::Fresh)
    );
}

#[test]
fn late_ping_causes_no_read() {
    let mut world = auto();
    world.fact(Fact::Ping {
        broker: VICTIM,
        listener: Listener("CLIENTS".into()),
        sent_at: world.now().at,
        outcome: PingOutcome::TimedOut {
            after: Duration::from_millis(500),
        },
    });
    assert!(reads(&world).is_empty());
}

#[test]
fn flapping_connection_causes_one_read_and_a_crash_another() {
    let mut world = auto();
    for _ in 0..10 {
        note_connection(&mut world, ConnectionEvent::Closed);
        note_connection(&mut world, ConnectionEvent::Opened);
    }
    assert_eq!(reads(&world).len(), 1);

    world.kill_and_commit();
    assert_eq!(reads(&world).len(), 2);
}

#[test]
fn crash_long_after_the_first_sign_is_read_again() {
    let mut world = auto();
    world.peers_say("n2 sees b1 timed-out 900ms sent 5s\n");
    world.pass_and_commit(Duration::from_secs(1));
    assert_eq!(reads(&world).len(), 1);

    world.kill_and_commit();
    assert_eq!(reads(&world).len(), 2);
}

#[test]
fn silent_follower_delays_the_failover_only_briefly() {
    let mut world = auto();
    world.late_ends = [BrokerId(2)].into();
    world.kill_and_commit();
    assert!(world.sent.is_empty());

    world.tick_after(Duration::from_millis(150));
    world.commit();
    assert_eq!(world.sent.len(), 1);
    assert_eq!(
        first_choice(&world).log_end_offsets,
        Some(LogEndOffsetsAge::Old)
    );
}

#[test]
fn partitions_seen_after_the_first_sign_are_read_once() {
    let mut world = auto();
    note_connection(&mut world, ConnectionEvent::Closed);
    add_partitions(&mut world, 10);
    world.report_metadata();
    world.kill_and_commit();
    assert_eq!(reads(&world), [[6], [4]]);
}

#[test]
fn first_plan_after_a_new_epoch_can_compare_the_log_end_offsets() {
    let mut world = auto();
    let reason = "the plan waits for the new epoch".parse().unwrap();
    world.request_and_commit(1, RequestBody::Pause { reason });
    world.kill_and_commit();

    // No decision round runs until the commit, so the first one with the new epoch makes the plan.
    world.request_body(2, RequestBody::Resume);
    for known in world.metadata.partitions.values_mut() {
        known.leader_epoch.0 += 1;
    }
    world.report_metadata();
    world.commit();

    assert_eq!(world.sent.len(), 1);
    let decisions = world.decisions();
    let snapshot = &decisions.last().unwrap().snapshot;
    let end = snapshot
        .fresh_log_end_offsets
        .get(&partition(0), BrokerId(2));
    assert_eq!(
        end.unwrap().leader_epoch,
        Some(world.metadata.partitions[&partition(0)].leader_epoch)
    );
}

#[test]
fn idle_partitions_are_read_in_a_second_request() {
    for (has_traffic, expected) in [(false, vec![200, 300]), (true, vec![500])] {
        let mut world = auto();
        add_partitions(&mut world, 500);
        if has_traffic {
            world.growing = [1, 2, 3].map(BrokerId).into();
        }
        world.live(Duration::from_secs(4));

        note_connection(&mut world, ConnectionEvent::Closed);
        assert_eq!(reads(&world), [expected]);
    }
}
