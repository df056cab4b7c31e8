//! Three real Tanist nodes in mode `auto` next to a real Kafka cluster. The cases check how Tanist
//! handles each failure, what it leaves alone, and that no record with acks=all is lost.
//!
//! The cases of a [`Group`] share a cluster, so they run one after the other. Without the feature
//! `soak`, all are ignored. To run some by name:
//! `cargo test --workspace --test trio_auto -- --include-ignored racks::`.
//!
//! Time limits are long, because the machine may be busy. The output shows the measured times.
#![cfg(test)]

#[path = "../../common/acls.rs"]
mod acls;
#[path = "../../common/alone.rs"]
mod alone;
mod applications;
mod attacks;
mod busy;
mod drain;
mod dry_runs;
mod faults;
mod gray;
mod harmless;
mod lag;
mod large;
mod last_replica;
mod late_requests;
mod limits;
mod log_dirs;
mod lost_host;
mod planned_moves;
mod proxy;
mod racks;
mod releases;
mod repeated_requests;
mod replicas;
mod restarts;
mod rolling;
mod shapes;
mod silent;
mod soak_scale;
mod storage;
mod stuck;
mod testbed;
mod throttle;

mod runner;

use std::process::ExitCode;

use tanist_lab::options::KAFKA_DEFAULT;
use tanist_lab::{ClusterOptions, DiskKind, KraftMode};

use runner::{Case, Group, Runner};
use testbed::{mode_auto, short_timeouts, slow_reassignments};

/// Names a case after its function.
macro_rules! case {
    ($function:path) => {
        Case::new(stringify!($function), |testbed| {
            Box::pin($function(testbed))
        })
    };
}

/// Gray failures come first, because Tanist makes no diagnosis of them in the minute after a
/// restart.
const THREE_BROKERS: Group = Group {
    name: "auto",
    cluster: ClusterOptions::default,
    trio: |_| mode_auto(),
    cases: &[
        case!(gray::follower_that_does_not_fetch_leaves_the_isrs),
        case!(gray::ticket_about_a_slow_broker_demotes_it),
        case!(faults::killed_leader_is_replaced_until_it_returns),
        case!(faults::killed_leader_is_replaced_by_slow_brokers),
        case!(faults::broker_without_clients_is_replaced),
        case!(restarts::controlled_shutdown_is_left_to_kafka),
        case!(rolling::demoted_broker_leads_nothing_until_it_is_promoted),
        case!(restarts::next_restart_waits_until_the_last_broker_is_in_sync),
        case!(restarts::restarted_broker_keeps_its_replicas),
        case!(limits::failure_seen_by_one_node_is_ignored),
        case!(limits::warnings_are_reported_without_action),
        case!(attacks::strangers_cannot_stop_a_failover),
        case!(replicas::three_crashes_in_a_row_keep_all_replicas),
        case!(late_requests::cut_off_broker_costs_no_replica),
        case!(late_requests::cuts_of_any_length_cost_no_replica),
        case!(late_requests::race_with_a_frozen_broker_is_repaired),
        case!(late_requests::race_with_a_reset_connection_is_repaired),
        case!(replicas::random_faults_leave_nothing_behind),
        case!(limits::two_dead_brokers_of_three_need_a_person),
        case!(limits::topics_with_little_redundancy_lose_nothing),
        case!(faults::broker_behind_a_firewall_stays_replaced),
    ],
};

/// Clients and Tanist reach the brokers through one haproxy.
const PROXY: Group = Group {
    name: "proxy",
    cluster: proxy::cluster,
    trio: |_| short_timeouts(),
    cases: &[
        case!(proxy::reloads_move_nothing),
        case!(proxy::connection_limit_moves_nothing),
        case!(proxy::old_target_gets_only_an_election),
        case!(proxy::crash_is_found),
        case!(proxy::crash_is_found_while_the_proxy_retries),
    ],
};

/// A group of its own, so that no earlier failure of a follower takes part in the choice.
const LAG: Group = Group {
    name: "lag",
    cases: &[
        case!(lag::b2_lags_so_b3_leads_everything),
        case!(lag::b3_lags_so_b2_leads_everything),
        case!(lag::healthy_followers_share_bursty_partitions),
        case!(lag::manual_failover_avoids_the_lagging_follower),
        case!(lag::manual_failover_waits_for_the_leaders_metadata),
        case!(lag::person_who_insists_is_told_the_loss),
        case!(lag::failback_waits_until_the_broker_has_caught_up),
        case!(lag::canary_with_late_followers_keeps_its_leader),
    ],
    ..THREE_BROKERS
};

/// A group of its own for the same reason.
const SILENT: Group = Group {
    name: "silent",
    cases: &[
        case!(silent::hang_beside_a_lagging_follower_elects_the_other),
        case!(silent::cut_off_zone_loses_no_record),
        case!(silent::leader_that_kafka_keeps_is_replaced_at_last),
    ],
    ..THREE_BROKERS
};

const SHORT_TIMEOUTS: Group = Group {
    name: "short-timeouts",
    trio: |_| short_timeouts(),
    cases: &[case!(faults::frozen_leader_is_replaced_until_it_returns)],
    ..THREE_BROKERS
};

/// A group of its own, because the traffic would disturb the timing of other cases.
const BUSY: Group = Group {
    name: "busy",
    cases: &[case!(
        busy::moves_and_a_crash_keep_the_limit_for_lost_records
    )],
    ..THREE_BROKERS
};

/// Four brokers, of which b3 should not lead.
const STANDBY: Group = Group {
    name: "standby",
    cluster: || ClusterOptions {
        brokers: 4,
        ..ClusterOptions::default()
    },
    trio: |_| mode_auto().with_setting("score.promotion", r#"{ 3 = "prefer_not" }"#),
    cases: &[
        case!(planned_moves::standby_site_gets_no_leader),
        case!(planned_moves::drain_avoids_the_lagging_follower),
    ],
};

/// Six brokers in three racks.
const RACKS: Group = Group {
    name: "racks",
    cluster: || ClusterOptions {
        brokers: 6,
        ..ClusterOptions::default()
    },
    trio: |_| slow_reassignments(),
    cases: &[
        case!(racks::two_dead_brokers_in_two_racks_need_a_person),
        case!(racks::dead_rack_is_replaced),
        case!(racks::new_leader_is_in_another_rack),
        case!(drain::broker_is_drained_although_leading_nodes_die),
    ],
};

/// Kafka learns only later in which directory a new replica is.
const TWO_DISKS: Group = Group {
    name: "two-disks",
    cluster: || ClusterOptions {
        log_directories: 2,
        ..ClusterOptions::default()
    },
    trio: |_| mode_auto(),
    cases: &[case!(limits::failure_right_after_a_topic_was_created)],
};

/// A group of its own, because the case leaves a broken directory behind if it fails.
const FAILED_DIRECTORY: Group = Group {
    name: "log-dirs",
    cases: &[case!(
        log_dirs::failed_directory_is_named_until_it_is_repaired
    )],
    ..TWO_DISKS
};

/// Features and applications that the other clusters lack.
const APPLICATIONS: Group = Group {
    name: "applications",
    cluster: storage::tiered_cluster,
    trio: |_| mode_auto(),
    cases: &[
        case!(storage::only_the_local_retention_keeps_remote_records),
        case!(applications::more_partitions_warn_of_the_streams_application),
        case!(applications::state_without_compaction_is_a_risk),
        case!(applications::share_group_is_called_one),
    ],
};

/// Each broker has a small volume of its own.
const SMALL_DISKS: Group = Group {
    name: "small-disks",
    cluster: || freezable_disks(3),
    trio: |_| mode_auto(),
    cases: &[
        case!(storage::broker_with_an_empty_disk_is_healthy_once_in_sync),
        case!(storage::full_disk_is_named_before_and_after_the_crash),
    ],
};

/// A group of its own, because a case leaves a throttle behind if it fails.
const THROTTLE: Group = Group {
    name: "throttle",
    trio: |_| short_timeouts(),
    cases: &[
        case!(throttle::lowered_throttle_postpones_the_failover_of_a_pause),
        case!(throttle::demotion_waits_for_a_throttle_below_the_traffic),
    ],
    ..THREE_BROKERS
};

/// No canary partition may add to the outages that these cases measure.
const STUCK: Group = Group {
    name: "stuck",
    trio: |_| mode_auto().with_setting("act.failback_after", "\"1h\""),
    cases: &[
        case!(stuck::one_producer_outlasts_a_last_fetch),
        case!(stuck::one_producer_outlasts_a_cut_in_both_directions),
        case!(stuck::forgotten_throttle_hides_no_failure),
        case!(stuck::leader_is_cut_off_after_its_restart),
        case!(stuck::needed_follower_that_cannot_fetch_is_elected),
    ],
    ..THREE_BROKERS
};

/// No canary partition may disturb the producers of these cases.
const SHAPES: Group = Group {
    name: "shapes",
    trio: |_| short_timeouts().with_setting("act.failback_after", "\"1h\""),
    cases: &[
        case!(shapes::many_producers_do_not_hold_a_manual_failover),
        case!(shapes::many_producers_with_retries_get_their_failover),
        case!(shapes::burst_of_acks_one_survives_two_pauses),
        case!(shapes::minimum_that_was_just_raised_is_kept),
    ],
    ..THREE_BROKERS
};

const TWO_REPLICAS: Group = Group {
    name: "two-replicas",
    trio: |_| short_timeouts(),
    cases: &[
        case!(shapes::pause_and_crash_leave_two_replicas_a_leader),
        case!(shapes::lower_minimum_ends_the_outage_of_two_replicas),
    ],
    ..THREE_BROKERS
};

/// These cases must see writes succeed between the failover and a canary partition that stops them
/// again. The lab's usual 1 s is about as long as a follower's fetch backoff.
const CUT_OFF: Group = Group {
    name: "cut-off",
    trio: |_| mode_auto().with_setting("act.failback_after", "\"5s\""),
    cases: &[
        case!(gray::leader_without_followers_is_replaced),
        case!(gray::without_other_traffic_the_deadline_decides),
    ],
    ..THREE_BROKERS
};

/// The case kills a broker between two canary partitions. The second one begins twice
/// `act.failback_after` after the first began, so the lab's usual 1 s would leave no pause between
/// them.
const BETWEEN_CANARIES: Group = Group {
    name: "between-canaries",
    trio: |_| mode_auto().with_setting("act.failback_after", "\"15s\""),
    cases: &[case!(gray::next_failover_spares_the_cut_off_broker)],
    ..THREE_BROKERS
};

/// The trio has an `isolate.command`.
const STALLED_DISK: Group = Group {
    name: "disk",
    cluster: || freezable_disks(3),
    trio: gray::with_isolation,
    cases: &[case!(gray::stalled_disk_is_replaced_and_isolated)],
};

/// A group of its own, because a broker that has hung three times does not lead again for ten
/// minutes.
const LONG_HANG: Group = Group {
    name: "isolate",
    cluster: || freezable_disks(3),
    trio: gray::with_isolation,
    cases: &[case!(gray::only_a_long_hang_is_isolated)],
};

/// Restarts come last, because Tanist judges no broker by its traffic just after one.
const HARMLESS: Group = Group {
    name: "harmless",
    cluster: ClusterOptions::default,
    trio: gray::with_isolation,
    cases: &[
        case!(harmless::producers_stop),
        case!(harmless::only_tanist_cannot_reach_a_broker),
        case!(harmless::brokers_are_saturated),
        case!(harmless::everything_is_reassigned),
        case!(harmless::nodes_are_starved),
        case!(harmless::brokers_pause),
        case!(harmless::brokers_are_restarted),
    ],
};

/// The trio leaves the failback to a person.
const FORECASTS: Group = Group {
    name: "forecasts",
    cluster: || freezable_disks(6),
    trio: |_| mode_auto().with_setting("act.failback_after", "\"1h\""),
    cases: &[
        case!(dry_runs::forecasts_for_one_broker_come_true),
        case!(dry_runs::forecasts_for_several_brokers_come_true),
    ],
};

/// Here, Tanist moves no leader, so `tanist undo` has nothing to restore. If the broker follows an
/// internal topic, its incident ends only after `act.failback_after`, which must therefore be
/// short.
const FEW_REPLICAS: Group = Group {
    name: "few-replicas",
    trio: |_| mode_auto(),
    cases: &[case!(dry_runs::forecast_for_few_replicas_comes_true)],
    ..FORECASTS
};

/// Each host has a combined broker and controller.
const HOSTS: Group = Group {
    name: "hosts",
    cluster: || lost_host::cluster(3, KraftMode::Combined),
    trio: |_| short_timeouts(),
    cases: &[
        case!(lost_host::host_without_active_controller_is_replaced),
        case!(lost_host::host_with_controller_and_leader_is_replaced),
    ],
};

/// Each host stands for a zone with two brokers.
const ZONES: Group = Group {
    name: "zones",
    cluster: || lost_host::cluster(6, KraftMode::Combined),
    trio: |_| short_timeouts(),
    cases: &[case!(lost_host::whole_zone_is_replaced)],
};

/// A group of its own, because the trio's `isolate.command` would help the clients of other cases.
const RESET_CLIENTS: Group = Group {
    name: "reset-clients",
    cluster: || lost_host::cluster(3, KraftMode::Isolated),
    trio: lost_host::with_example_script,
    cases: &[case!(lost_host::example_script_frees_default_clients)],
};

/// Thousands of partitions, on brokers with the recommended timeouts.
const REPEATS: Group = Group {
    name: "repeats",
    cluster: repeated_requests::cluster,
    trio: |_| mode_auto(),
    cases: &[case!(repeated_requests::repeated_failover_costs_no_replica)],
};

const IDLE_TIMEOUT: Group = Group {
    name: "idle-timeout",
    cluster: late_requests::cluster_with_short_idle_timeout,
    trio: |_| mode_auto(),
    cases: &[case!(late_requests::race_behind_haproxy_is_repaired)],
};

/// Each of these cases needs a cluster without topics.
const LAST_REPLICA: Group = Group {
    name: "last-replica",
    cluster: || last_replica::cluster(KAFKA_DEFAULT),
    trio: |_| mode_auto(),
    cases: &[case!(last_replica::best_replicas_lead_on_kafka_4)],
};

const LAST_REPLICA_KAFKA_3: Group = Group {
    name: "last-replica-kafka-3",
    cluster: || last_replica::cluster("3.9.1"),
    cases: &[case!(last_replica::best_replicas_lead_on_kafka_3)],
    ..LAST_REPLICA
};

const LAST_REPLICA_AFTER_FAILOVER: Group = Group {
    name: "last-replica-after-failover",
    cases: &[case!(last_replica::recovery_follows_a_failover)],
    ..LAST_REPLICA
};

const FENCED_LAST_REPLICA: Group = Group {
    name: "fenced-last-replica",
    cases: &[case!(
        last_replica::fenced_broker_that_responds_keeps_its_replica
    )],
    ..LAST_REPLICA
};

const MANY_LAST_REPLICAS: Group = Group {
    name: "many-last-replicas",
    cases: &[case!(
        last_replica::thousand_partitions_get_their_best_replicas
    )],
    ..LAST_REPLICA
};

const LARGE: Group = Group {
    name: "large",
    cluster: ClusterOptions::large,
    trio: |_| mode_auto(),
    cases: &[
        case!(large::failover_beside_ten_thousand_partitions),
        case!(large::busy_topic_gets_its_plan_before_idle_ones),
    ],
};

const KAFKA_4_0: Group = Group {
    name: "kafka-4.0",
    cluster: || releases::cluster("4.0.0"),
    trio: |_| mode_auto(),
    cases: &[case!(releases::kafka_4_0_gets_fast_failovers)],
};

const KAFKA_4_2: Group = Group {
    name: "kafka-4.2",
    cluster: || releases::cluster("4.2.0"),
    trio: |_| mode_auto(),
    cases: &[case!(releases::kafka_4_2_gets_fast_failovers)],
};

/// Such a cluster needs root.
fn freezable_disks(brokers: i32) -> ClusterOptions {
    ClusterOptions {
        brokers,
        disk: DiskKind::Freezable,
        ..ClusterOptions::default()
    }
}

fn main() -> ExitCode {
    let mut runner = Runner::new();
    for group in [
        TWO_DISKS,
        FAILED_DIRECTORY,
        APPLICATIONS,
        SMALL_DISKS,
        THROTTLE,
        STUCK,
        SHAPES,
        TWO_REPLICAS,
        CUT_OFF,
        BETWEEN_CANARIES,
        STALLED_DISK,
        LONG_HANG,
        HARMLESS,
        FORECASTS,
        FEW_REPLICAS,
        THREE_BROKERS,
        PROXY,
        LAG,
        STANDBY,
        SILENT,
        SHORT_TIMEOUTS,
        BUSY,
        RACKS,
        HOSTS,
        ZONES,
        RESET_CLIENTS,
        REPEATS,
        IDLE_TIMEOUT,
        LAST_REPLICA,
        LAST_REPLICA_KAFKA_3,
        LAST_REPLICA_AFTER_FAILOVER,
        FENCED_LAST_REPLICA,
        MANY_LAST_REPLICAS,
        KAFKA_4_0,
        KAFKA_4_2,
        LARGE,
    ] {
        runner.add_group(group);
    }
    runner.add_with_own_cluster(
        "rolling::six_brokers_are_restarted_without_a_failed_write",
        rolling::six_brokers_are_restarted_without_a_failed_write,
    );
    runner.add_with_own_cluster(
        "rolling::restart_goes_on_after_its_call_and_a_node_have_died",
        rolling::restart_goes_on_after_its_call_and_a_node_have_died,
    );

    runner.run()
}
