//! Tests which requests Kafka accepts and refuses. Each line of a script shows a command and its
//! response.
#![cfg(test)]

use expect_test::expect;

use super::script::{check, check_set};
use crate::kafka::spec::Version;

#[test]
fn preferred_election_needs_first_replica_in_isr() {
    check(
        Version::V4_3,
        "prefer; reorder 2,3,1; show; prefer; show; kill b2; run 12s; show; prefer; unclean",
        expect![[r#"
            prefer                ElectionNotNeeded
            reorder 2,3,1         done
            show                  b1 leads in e0 of 2,3,1, isr [1,2,3]
            prefer                done
            show                  b2 leads in e1 of 2,3,1, isr [1,2,3]
            kill b2
            run 12s
            show                  b3 leads in e2 of 2,3,1, isr [1,3]
            prefer                PreferredLeaderNotAvailable
            unclean               ElectionNotNeeded
        "#]],
    );
}

#[test]
fn unclean_election_needs_partition_without_leader() {
    check(
        Version::V3_9,
        "unclean; kill b2; kill b3; run 12s; show; kill b1; run 12s; show; prefer; unclean; heal \
         kill b2; run 6s; show; unclean; show; lost",
        expect![[r#"
            unclean               ElectionNotNeeded
            kill b2
            kill b3
            run 12s
            show                  b1 leads in e0 of 1,2,3, isr [1]
            kill b1
            run 12s
            show                  no leader in e1 of 1,2,3, isr [1]
            prefer                PreferredLeaderNotAvailable
            unclean               EligibleLeadersNotAvailable
            heal kill b2
            run 6s
            show                  no leader in e1 of 1,2,3, isr [1]
            unclean               done
            show                  b2 leads in e2 of 1,2,3, isr [2]
            lost                  []
        "#]],
    );
}

#[test]
fn elr_member_becomes_leader_if_isr_is_empty() {
    check(
        Version::V4_3,
        "replication-freeze b1; produce one b1; run 50s; show; produce all b1; prefer; reorder \
         2,3,1; prefer; fence b1; run 1s; show; lost",
        expect![[r#"
            replication-freeze b1
            produce one b1        at 0 in e0
            run 50s
            show                  b1 leads in e0 of 1,2,3, isr [1], elr [2,3]
            produce all b1        NotEnoughReplicas
            prefer                ElectionNotNeeded
            reorder 2,3,1         done
            prefer                PreferredLeaderNotAvailable
            fence b1              done
            run 1s
            show                  b2 leads in e1 of 2,3,1, isr [2,3]
            lost                  []
        "#]],
    );
}

#[test]
fn last_known_leader_is_elected_if_isr_and_elr_are_empty() {
    check(
        Version::V4_3,
        "kill b2; kill b3; run 12s; show; kill b1; run 12s; show; heal kill b1; run 4s; show; \
         heal kill b2; run 4s; show",
        expect![[r#"
            kill b2
            kill b3
            run 12s
            show                  b1 leads in e0 of 1,2,3, isr [1], elr [2]
            kill b1
            run 12s
            show                  no leader in e1 of 1,2,3, isr [], elr [1,2]
            heal kill b1
            run 4s
            show                  no leader in e1 of 1,2,3, isr [], elr [2]
            heal kill b2
            run 4s
            show                  b1 leads in e2 of 1,2,3, isr [1,2]
        "#]],
    );
}

#[test]
fn removal_of_a_replica_follows_the_rules_of_each_version() {
    let script = "kill b3; run 12s; show; hang b1; reorder 2,3; show; list; reorder 2; show";
    check(
        Version::V4_3,
        script,
        expect![[r#"
            kill b3
            run 12s
            show                  b1 leads in e0 of 1,2,3, isr [1,2]
            hang b1
            reorder 2,3           done
            show                  b1 leads in e0 of 2,3,1, isr [1,2], removing [1]
            list                  2,3,1 adding  removing 1
            reorder 2             done
            show                  b2 leads in e1 of 2, isr [2], elr [1]
        "#]],
    );

    check(
        Version::V3_9,
        script,
        expect![[r#"
        kill b3
        run 12s
        show                  b1 leads in e0 of 1,2,3, isr [1,2]
        hang b1
        reorder 2,3           done
        show                  b1 leads in e0 of 2,3,1, isr [1,2], removing [1]
        list                  2,3,1 adding  removing 1
        reorder 2             done
        show                  b2 leads in e1 of 2, isr [2]
    "#]],
    );
}

#[test]
fn new_replica_joins_after_catching_up() {
    check(
        Version::V4_3,
        "reorder 1,2; run 1s; show; produce all b1; reorder 1,2,3; list; run 2s; show; list; \
         hang b3; reorder 3,2,1; run 1s; show; cancel",
        expect![[r#"
            reorder 1,2           done
            run 1s
            show                  b1 leads in e1 of 1,2, isr [1,2]
            produce all b1        at 0 in e1
            reorder 1,2,3         done
            list                  1,2,3 adding 3 removing
            run 2s
            show                  b1 leads in e1 of 1,2,3, isr [1,2,3]
            list                  nothing
            hang b3
            reorder 3,2,1         done
            run 1s
            show                  b1 leads in e1 of 3,2,1, isr [1,2,3]
            cancel                NoReassignmentInProgress
        "#]],
    );
}

#[test]
fn reassignment_can_be_cancelled() {
    check(
        Version::V4_3,
        "reorder 1,2; run 1s; hang b3; reorder 1,2,3; run 2s; show; list; cancel; show; cancel",
        expect![[r#"
            reorder 1,2           done
            run 1s
            hang b3
            reorder 1,2,3         done
            run 2s
            show                  b1 leads in e1 of 1,2,3, isr [1,2], adding [3]
            list                  1,2,3 adding 3 removing
            cancel                done
            show                  b1 leads in e2 of 1,2, isr [1,2]
            cancel                NoReassignmentInProgress
        "#]],
    );
}

#[test]
fn replication_factor_is_protected_from_4_1_on() {
    check(
        Version::V4_3,
        "reorder-kept 2,3; reorder-kept 2,1,3; show",
        expect![[r#"
        reorder-kept 2,3      InvalidReplicationFactor
        reorder-kept 2,1,3    done
        show                  b1 leads in e0 of 2,1,3, isr [1,2,3]
    "#]],
    );

    check(
        Version::V3_9,
        "reorder-kept 2,3; run 1s; show",
        expect![[r#"
        reorder-kept 2,3      done
        run 1s
        show                  b2 leads in e1 of 2,3, isr [2,3]
    "#]],
    );
}

#[test]
fn requests_naming_unregistered_broker_are_refused() {
    check(
        Version::V4_3,
        "kill b1; unregister b1; unregister b1; run 1s; show; reorder 2,3,1; reorder 1,2,3; \
         create 3; create 2; prefer; reorder 2,3; show; cluster b2",
        expect![[r#"
            kill b1
            unregister b1         done
            unregister b1         BrokerIdNotRegistered
            run 1s
            show                  b2 leads in e1 of 1,2,3, isr [2,3]
            reorder 2,3,1         InvalidReplicaAssignment
            reorder 1,2,3         InvalidReplicaAssignment
            create 3              InvalidReplicationFactor
            create 2              created
            prefer                PreferredLeaderNotAvailable
            reorder 2,3           done
            show                  b2 leads in e2 of 2,3, isr [2,3]
            cluster b2            b2 active, b3 active
        "#]],
    );
}

#[test]
fn fenced_broker_can_still_be_assigned() {
    check(
        Version::V4_3,
        "kill b1; fence b1; run 1s; show; reorder 2,3,1; create 3; cluster b2",
        expect![[r#"
        kill b1
        fence b1              done
        run 1s
        show                  b2 leads in e1 of 1,2,3, isr [2,3]
        reorder 2,3,1         done
        create 3              created
        cluster b2            b1 fenced, b2 active, b3 active
    "#]],
    );

    check(
        Version::V3_9,
        "kill b1; fence b1; run 1s; cluster b2",
        expect![[r#"
        kill b1
        fence b1              done
        run 1s
        cluster b2            b2 active, b3 active
    "#]],
    );
}

#[test]
fn fence_with_old_broker_epoch_is_refused() {
    check(
        Version::V4_3,
        "fence-stale b1; show; fence b1; show; run 3s; show; cluster b2; fence b9",
        expect![[r#"
        fence-stale b1        StaleBrokerEpoch
        show                  b1 leads in e0 of 1,2,3, isr [1,2,3]
        fence b1              done
        show                  b2 leads in e1 of 1,2,3, isr [2,3]
        run 3s
        show                  b2 leads in e1 of 1,2,3, isr [2,3,1]
        cluster b2            b1 active, b2 active, b3 active
        fence b9              StaleBrokerEpoch
    "#]],
    );
}

#[test]
fn acks_one_record_is_lost_but_acks_all_record_survives() {
    check(
        Version::V4_3,
        "produce all b1; replication-freeze b1; produce one b1; records; fence b1; run 1s; show; \
         records; produce all b2; lost",
        expect![[r#"
            produce all b1        at 0 in e0
            replication-freeze b1
            produce one b1        at 1 in e0
            records               2
            fence b1              done
            run 1s
            show                  b2 leads in e1 of 1,2,3, isr [2,3]
            records               1
            produce all b2        at 1 in e1
            lost                  []
        "#]],
    );
}

#[test]
fn acks_all_fails_if_isr_is_below_minimum() {
    check(
        Version::V3_9,
        "kill b2; kill b3; run 12s; show; produce all b1; produce one b1; min-isr 1; produce all \
         b1; produce all b2",
        expect![[r#"
            kill b2
            kill b3
            run 12s
            show                  b1 leads in e0 of 1,2,3, isr [1]
            produce all b1        NotEnoughReplicas
            produce one b1        at 0 in e0
            min-isr 1             done
            produce all b1        at 1 in e0
            produce all b2        no response
        "#]],
    );
}

#[test]
fn leader_adds_a_follower_to_the_isr_after_its_disk_recovers() {
    check(
        Version::V4_3,
        "disk-freeze b1; kill b2; run 12s; show; heal kill b2; run 6s; show; heal disk-freeze \
         b1; run 2s; show",
        expect![[r#"
            disk-freeze b1
            kill b2
            run 12s
            show                  b1 leads in e0 of 1,2,3, isr [1,3]
            heal kill b2
            run 6s
            show                  b1 leads in e0 of 1,2,3, isr [1,3]
            heal disk-freeze b1
            run 2s
            show                  b1 leads in e0 of 1,2,3, isr [1,3,2]
        "#]],
    );
}

#[test]
fn controlled_shutdown_moves_leaders_first() {
    check(
        Version::V4_3,
        "terminate b1; run 1s; show; run 6s; produce all b2; cluster b2; heal terminate b1; run \
         15s; show; cluster b2",
        expect![[r#"
            terminate b1
            run 1s
            show                  b2 leads in e1 of 1,2,3, isr [2,3]
            run 6s
            produce all b2        at 0 in e1
            cluster b2            b1 fenced, b2 active, b3 active
            heal terminate b1
            run 15s
            show                  b2 leads in e1 of 1,2,3, isr [2,3,1]
            cluster b2            b1 active, b2 active, b3 active
        "#]],
    );
}

#[test]
fn hung_broker_delays_shutdown_of_another() {
    check(
        Version::V4_3,
        "hang b3; terminate b1; run 5s; alive b1; run 7s; alive b1",
        expect![[r#"
        hang b3
        terminate b1
        run 5s
        alive b1              true
        run 7s
        alive b1              false
    "#]],
    );
}

#[test]
fn start_during_shutdown_takes_effect_after_it() {
    check(
        Version::V4_3,
        "hang b3; terminate b1; run 5s; heal terminate b1; run 20s; alive b1",
        expect![[r#"
        hang b3
        terminate b1
        run 5s
        heal terminate b1
        run 20s
        alive b1              true
    "#]],
    );
}

#[test]
fn configured_unclean_election_waits_for_live_replica() {
    check_set(
        Version::V3_9,
        "kill b2; kill b3; run 12s; produce one b1; heal kill b2; hang b2; kill b1; run 12s; \
         show; heal hang b2; run 5s; show",
        expect![[r#"
            kill b2
            kill b3
            run 12s
            produce one b1        at 0 in e0
            heal kill b2
            hang b2
            kill b1
            run 12s
            show                  no leader in e1 of 1,2,3, isr [1]
            heal hang b2
            run 5s
            show                  b2 leads in e2 of 1,2,3, isr [2]
        "#]],
        |settings| settings.unclean_election = true,
    );
}

#[test]
fn deleted_topic_is_unknown_and_can_be_recreated() {
    check(
        Version::V4_3,
        "delete; produce all b1; prefer; create 3; run 1s",
        expect![[r#"
        delete                done
        produce all b1        UnknownTopicOrPartition
        prefer                UnknownTopicOrPartition
        create 3              created
        run 1s
    "#]],
    );
}
