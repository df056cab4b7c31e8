//! Three real Tanist nodes in mode `auto` next to a real Kafka cluster. The cases check how Tanist
//! handles each failure, what it leaves alone, and that no record with acks=all is lost.
//!
//! Most cases share a cluster with three brokers. If a case fails, the next one still runs. While
//! the cases with six brokers run on a second cluster, a broker of the first one stays behind a
//! firewall for a minute. `TANIST_CASES=kill,stop` runs only these cases. Time limits are long,
//! because the machine may be busy. The output shows the measured times.
#![cfg(test)]

#[path = "../common/alone.rs"]
mod alone;
mod attacks;
mod drain;
mod dry_runs;
mod faults;
mod gray;
mod harmless;
mod late_requests;
mod limits;
mod racks;
mod replicas;
mod restarts;
mod rolling;
#[path = "../common/skip.rs"]
mod skip;
mod testbed;

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use tanist::adapters::clock;
use tanist_lab::trio::TrioOptions;
use tanist_lab::{Cluster, ClusterOptions, DiskKind, LabError};
use tanist_model::topology::BrokerState;

use faults::OngoingFault;
use testbed::{Testbed, mode_auto, slow_copies};

type Case = for<'a> fn(&'a Testbed) -> LocalBoxFuture<'a, ()>;
type Cases = &'static [(&'static str, Case)];

macro_rules! cases {
    ($($name:literal => $case:path),* $(,)?) => {
        &[$(($name, (|stage| Box::pin($case(stage))) as Case)),*]
    };
}

/// For three brokers. Gray failures come first, because Tanist does not look for them in the minute
/// after a restart.
const FULL: Cases = cases! {
    "cut-off" => gray::leader_without_followers_is_replaced,
    "slow-follower" => gray::follower_that_does_not_copy_leaves_the_isrs,
    "no-proof" => gray::without_other_traffic_a_person_decides,
    "no-clients" => gray::leader_without_clients_needs_a_person,
    "slow" => gray::ticket_about_a_slow_broker_demotes_it,
    "second-fault" => gray::next_failover_spares_the_cut_off_broker,
    "kill" => faults::killed_leader_is_replaced_until_it_returns,
    "stop" => faults::frozen_leader_is_replaced_until_it_returns,
    "client-cut" => faults::broker_without_clients_is_replaced,
    "terminate" => restarts::controlled_shutdown_is_left_to_kafka,
    "demote" => rolling::demoted_broker_leads_nothing_until_it_is_promoted,
    "next-restart" => restarts::next_restart_waits_until_the_last_broker_is_in_sync,
    "reborn" => restarts::restarted_broker_keeps_its_replicas,
    "one-view" => limits::failure_seen_by_one_node_is_ignored,
    "warned" => limits::warnings_are_reported_without_action,
    "attacked" => attacks::strangers_cannot_stop_a_failover,
    "many" => replicas::three_crashes_in_a_row_keep_all_replicas,
    "late" => late_requests::cut_off_broker_costs_no_replica,
    "late-cuts" => late_requests::cuts_of_any_length_cost_no_replica,
    "late-frozen" => late_requests::broker_that_freezes_with_the_request_costs_no_replica,
    "random" => replicas::random_faults_leave_nothing_behind,
    "two-dead" => limits::two_dead_brokers_of_three_need_a_person,
    "thin" => limits::topics_with_little_redundancy_lose_nothing,
};

/// For six brokers in three racks.
const RACKS: Cases = cases! {
    "two-racks" => racks::two_dead_brokers_in_two_racks_need_a_person,
    "rack" => racks::dead_rack_is_replaced,
    "other-rack" => racks::new_leader_is_in_another_rack,
    "drain" => drain::broker_is_drained_although_leading_nodes_die,
};

/// For brokers with two log directories.
const TWO_DISKS: Cases = cases! { "new-topic" => limits::failure_right_after_a_topic_was_created };

/// For brokers whose disks can hang, and a trio with an `isolate.command`. They need root.
const FREEZABLE_DISKS: Cases = cases! {
    "disk" => gray::stalled_disk_is_replaced_and_isolated,
    "isolate" => gray::only_a_long_hang_is_isolated,
};

/// For a trio with an `isolate.command`. Restarts come last, because Tanist judges no broker by its
/// traffic just after one.
const HARMLESS: Cases = cases! {
    "producers-stop" => harmless::producers_stop,
    "only-tanist" => harmless::only_tanist_cannot_reach_a_broker,
    "saturated" => harmless::brokers_are_saturated,
    "reassigned" => harmless::everything_is_reassigned,
    "starved" => harmless::nodes_are_starved,
    "pauses" => harmless::brokers_pause,
    "rolling" => harmless::brokers_are_restarted,
};

/// For six brokers whose disks can hang, and a trio that leaves the failback to a person.
const FORECASTS: Cases = cases! {
    "forecast-one" => dry_runs::forecasts_for_one_broker_come_true,
    "forecast-several" => dry_runs::forecasts_for_several_brokers_come_true,
    "forecast-few" => dry_runs::forecast_for_few_replicas_comes_true,
};

/// Runs one case. If it fails, prints the logs and the state of the trio.
async fn attempt<T>(testbed: &Testbed, name: &str, case: impl Future<Output = T>) -> Option<T> {
    let began = clock::now();
    let ended = AssertUnwindSafe(case).catch_unwind().await;
    println!(
        "{name}: {} after {:?}",
        if ended.is_ok() { "ok" } else { "FAILED" },
        began.elapsed()
    );
    if ended.is_err() {
        testbed.print_diagnosis().await;
    }
    ended.ok()
}

/// Runs the selected cases and returns the names of those that failed.
async fn play(testbed: &Testbed, cases: Cases) -> Vec<&'static str> {
    let mut failed = Vec::new();
    for (name, case) in cases.iter().filter(|(name, _)| wanted(name)) {
        if attempt(testbed, name, case(testbed)).await.is_none() {
            failed.push(*name);
        }
        if attempt(testbed, "heal", testbed.heal_all()).await.is_none() {
            failed.push(*name);
            break;
        }
    }
    failed
}

async fn play_with(
    cluster: &Arc<Cluster>,
    options: TrioOptions,
    cases: Cases,
    name: &str,
) -> Vec<&'static str> {
    if !cases.iter().any(|(name, _)| wanted(name)) {
        return Vec::new();
    }
    let testbed = Testbed::start(cluster, options).await;
    let failed = play(&testbed, cases).await;
    testbed
        .keep_history(&format!("history-{name}.ndjson"))
        .await;
    failed
}

async fn play_two_disks() -> Vec<&'static str> {
    if !TWO_DISKS.iter().any(|(name, _)| wanted(name)) {
        return Vec::new();
    }
    let cluster = testbed::cluster(ClusterOptions {
        log_directories: 2,
        ..ClusterOptions::default()
    })
    .await;
    play_with(&cluster, mode_auto(), TWO_DISKS, "two-disks").await
}

/// Returns a cluster whose disks can hang. Returns `None` if none of the cases is selected, or this
/// machine cannot run them.
async fn freezable_cluster(brokers: i32, cases: Cases) -> Option<Arc<Cluster>> {
    let names: Vec<&str> = cases
        .iter()
        .map(|(name, _)| *name)
        .filter(|name| wanted(name))
        .collect();
    if names.is_empty() {
        return None;
    }

    match Cluster::start(ClusterOptions {
        brokers,
        disk: DiskKind::Freezable,
        ..ClusterOptions::default()
    })
    .await
    {
        Err(LabError::Skipped(reason)) => {
            skip::skip(&names.join(", "), &reason);
            None
        }
        started => Some(Arc::new(started.unwrap())),
    }
}

async fn play_forecasts() -> Vec<&'static str> {
    let Some(cluster) = freezable_cluster(6, FORECASTS).await else {
        return Vec::new();
    };
    play_with(
        &cluster,
        mode_auto().with_setting("act.failback_after", "\"1h\""),
        FORECASTS,
        "forecasts",
    )
    .await
}

async fn play_freezable_disks() -> Vec<&'static str> {
    let Some(cluster) = freezable_cluster(3, FREEZABLE_DISKS).await else {
        return Vec::new();
    };
    // Each case has a trio of its own, because a broker that has hung three times does not lead
    // again for ten minutes.
    let mut failed = Vec::new();
    for case in FREEZABLE_DISKS.chunks(1) {
        failed.extend(play_with(&cluster, gray::with_isolation(&cluster), case, case[0].0).await);
    }
    failed
}

async fn play_harmless() -> Vec<&'static str> {
    if !HARMLESS.iter().any(|(name, _)| wanted(name)) {
        return Vec::new();
    }
    let cluster = testbed::cluster(ClusterOptions::default()).await;
    play_with(
        &cluster,
        gray::with_isolation(&cluster),
        HARMLESS,
        "harmless",
    )
    .await
}

async fn play_racks() -> Vec<&'static str> {
    if !RACKS.iter().any(|(name, _)| wanted(name)) {
        return Vec::new();
    }
    let six = testbed::cluster(ClusterOptions {
        brokers: 6,
        ..ClusterOptions::default()
    })
    .await;
    play_with(&six, slow_copies(), RACKS, "racks").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn trio_handles_failures_without_losing_records() {
    let _turn = alone::alone();
    let mut failed = play_two_disks().await;
    failed.extend(play_freezable_disks().await);
    failed.extend(play_harmless().await);
    failed.extend(play_forecasts().await);
    let cluster = testbed::cluster(ClusterOptions::default()).await;
    let testbed = Testbed::start(&cluster, mode_auto()).await;
    failed.extend(play(&testbed, FULL).await);

    // The broker stays behind the firewall while the cases with six brokers run.
    let name = "firewall";
    let ongoing = if wanted(name) {
        attempt(&testbed, name, OngoingFault::with_cut_clients(&testbed)).await
    } else {
        None
    };
    let unchanged = async {
        let ongoing = ongoing?;
        attempt(
            &testbed,
            name,
            ongoing.check_unchanged(&testbed, BrokerState::Fenced),
        )
        .await?;
        Some(ongoing)
    };

    let (ongoing, failed_with_six) = tokio::join!(unchanged, play_racks());
    failed.extend(failed_with_six);
    let healed = match ongoing {
        Some(ongoing) => attempt(&testbed, name, ongoing.heal(&testbed)).await,
        None => None,
    };
    if wanted(name) && healed.is_none() {
        failed.push(name);
    }

    testbed.heal_all().await;
    testbed.keep_history("history-auto.ndjson").await;
    assert!(failed.is_empty(), "failed: {failed:?}");
}

/// Returns whether a case runs: those named in `TANIST_CASES`, otherwise the quick ones, or all
/// with the feature `soak`.
#[expect(clippy::disallowed_methods, reason = "only selects cases by hand")]
fn wanted(name: &str) -> bool {
    const QUICK: [&str; 7] = [
        "cut-off",
        "kill",
        "terminate",
        "demote",
        "many",
        "late",
        "two-dead",
    ];

    match std::env::var("TANIST_CASES") {
        Ok(names) => names.split(',').any(|selected| selected == name),
        Err(_) => cfg!(feature = "soak") || QUICK.contains(&name),
    }
}
