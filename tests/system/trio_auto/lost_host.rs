//! What applications feel when a host is lost, with its brokers, its controller and its Tanist
//! node. All clients are connected before the fault. Needs root.
//!
//! Each case prints its figures, and has a limit that Kafka alone would exceed. The goals for these
//! times are in `BENCHMARKS.md`. No client may get a fatal error.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use tanist_lab::trio::TrioOptions;
use tanist_lab::{Cluster, ClusterOptions, Host, KraftMode, Listener, NetworkKind, TopicPlan};
use tanist_measure::{Activity, Measurement, Options, PAUSE_MIN, Pause};
use tanist_model::kafka::timeouts;

use crate::late_requests::forget_pauses;
use crate::replicas::{await_replicas, replicas};
use crate::testbed::{AutoTestbed, PATIENCE, mode_auto, until};

/// A shorter pause shows that no broker or client has waited for a default timeout of 30 s or more.
const BEFORE_DEFAULT_TIMEOUTS: Duration = Duration::from_secs(25);

/// Transactional producers keep librdkafka's default timeout, so a request to the lost host may
/// wait that long. No second default timeout may follow. A coordinator's 30 s for the markers run
/// at the same time.
const TRANSACTIONS_PAUSE_MAX: Duration =
    timeouts::CLIENT_TIMEOUT.saturating_add(BEFORE_DEFAULT_TIMEOUTS);

/// The lowest value of `isolate.after`.
const ISOLATE_AFTER: Duration = Duration::from_secs(5);

/// Three or six brokers each lead the same number.
const PARTITIONS: usize = 12;
/// The JVMs compile their code, and the nodes read the new log end offsets.
const WARM_UP: Duration = Duration::from_secs(10);
/// Includes the moment at which Kafka fences the brokers, which could cause a second pause.
const LOST_FOR_MIN: Duration = Duration::from_secs(15);
/// Longer than librdkafka's default timeout, so that a failed case has a figure too.
const LOST_FOR_MAX: Duration = Duration::from_secs(75);
/// One of two nodes wins each election.
const ELECTIONS_MAX: usize = 16;

type Pauses = BTreeMap<Activity, Pause>;

/// Which host a case loses.
#[derive(Clone, Copy)]
enum Victim {
    /// It has neither the active controller nor the trio leader.
    Follows,
    /// It has both.
    Leads,
}

impl Victim {
    /// Returns how long Kafka alone needs at least to replace the leaders on this host.
    fn earliest_fence(self) -> Duration {
        match self {
            // A session lasts 9 s from the last heartbeat, which is up to 2 s old.
            Self::Follows => Duration::from_secs(7),
            // The next controller takes over after more than 1 s, and starts all sessions anew.
            Self::Leads => Duration::from_secs(10),
        }
    }
}

pub(crate) async fn host_without_active_controller_is_replaced(testbed: &AutoTestbed) {
    check_recommended_settings(testbed, "host", Victim::Follows).await;
}

pub(crate) async fn host_with_controller_and_leader_is_replaced(testbed: &AutoTestbed) {
    check_recommended_settings(testbed, "leading-host", Victim::Leads).await;
}

pub(crate) async fn whole_zone_is_replaced(testbed: &AutoTestbed) {
    check_recommended_settings(testbed, "zone", Victim::Leads).await;
}

/// Without the script, these clients wait for a minute.
pub(crate) async fn example_script_frees_default_clients(testbed: &AutoTestbed) {
    let pauses = lose_host(testbed, "reset-clients", Victim::Follows, &[]).await;
    assert_pauses(&pauses, |_| BEFORE_DEFAULT_TIMEOUTS);
}

async fn check_recommended_settings(testbed: &AutoTestbed, name: &str, victim: Victim) {
    let pauses = lose_host(testbed, name, victim, timeouts::LIBRDKAFKA).await;

    // Only writes and reads prove that Tanist has replaced the leaders.
    assert_pauses(&pauses, |activity| match activity {
        Activity::Transactions => TRANSACTIONS_PAUSE_MAX,
        _ => victim.earliest_fence(),
    });
}

/// Returns the recommended settings of brokers, each as `KEY=VALUE`.
pub(crate) fn recommended_settings() -> Vec<String> {
    timeouts::BROKER
        .iter()
        .map(|(name, ms)| format!("{name}={ms}"))
        .collect()
}

/// Returns a cluster on hosts, in which each broker coordinates groups and transactions.
pub(crate) fn cluster(brokers: i32, kraft_mode: KraftMode) -> ClusterOptions {
    let mut settings = recommended_settings();
    for topic in ["offsets.topic", "transaction.state.log"] {
        settings.push(format!("{topic}.num.partitions={brokers}"));
    }

    ClusterOptions {
        brokers,
        kraft_mode,
        network: NetworkKind::Hosts,
        settings,
        ..ClusterOptions::default()
    }
}

/// Returns a trio that runs `config/reset-clients.sh`, with stand-ins for `ssh` and `sudo`.
pub(crate) fn with_example_script(cluster: &Cluster) -> TrioOptions {
    let mut ssh = "shift $(($# - 2))\n".to_owned();
    let brokers = Host::ALL.map(|host| (host.address().to_string(), cluster.on_host(host)));
    let clients = ("clients".to_owned(), cluster.on_clients_host().unwrap());
    for (name, launcher) in brokers.into_iter().chain([clients]) {
        let launcher = launcher.join(" ");
        writeln!(ssh, r#"[ "$1" != {name} ] || exec {launcher} sh -c "$2""#).unwrap();
    }
    for (name, text) in [("ssh", ssh.as_str()), ("sudo", r#"shift; exec "$@""#)] {
        let file = cluster.folder().join(name);
        fs::write(&file, format!("#!/bin/sh\n{text}\n")).unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o755)).unwrap();
    }

    let command = [
        "sh",
        "-c",
        r#"export PATH="$0:$PATH"; exec "$@""#,
        cluster.folder().to_str().unwrap(),
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../config/reset-clients.sh"),
        "10.77.0.{broker}",
        "clients",
        "10.77.0.1",
        "10.77.0.2",
        "10.77.0.3",
    ];
    mode_auto()
        .with_setting("isolate.command", &format!("{command:?}"))
        .with_setting(
            "isolate.after",
            &format!("\"{}s\"", ISOLATE_AFTER.as_secs()),
        )
}

/// Loses and repairs a host, and checks that no client has failed and no record or replica is
/// missing afterwards. Returns the pauses that the loss has caused.
///
/// With short timeouts, the repair does not wait for transactions, whose producers keep the
/// default. That is as long as `transaction.timeout.ms`, after which Kafka may fence them
/// (`docs/guides/lost-host.md`).
async fn lose_host(
    testbed: &AutoTestbed,
    name: &str,
    victim: Victim,
    client_settings: &[(&str, u32)],
) -> Pauses {
    let cluster = &testbed.cluster;
    forget_pauses(testbed).await;
    elect_preferred_leaders(cluster).await;
    let measurement = start_clients(cluster, name, client_settings).await;
    let before = replicas(&cluster.topics().await.unwrap());
    let host = prepare_victim(testbed, victim).await;
    print_pauses(name, "before the fault", &measurement.pauses());

    measurement.reset();
    let began = cluster.lose_host(host).unwrap();
    tokio::time::sleep(LOST_FOR_MIN).await;
    let ends_later = |activity| activity == Activity::Transactions && !client_settings.is_empty();
    let mut pauses = await_end_of_pauses(&measurement, began, |it| !ends_later(it)).await;
    print_pauses(name, &format!("{host} lost"), &pauses);

    let survivor = host.0 % 3 + 1;
    let broker = format!("b{}", host.0);
    let why = testbed
        .trio
        .run_command(survivor, &["why", &broker])
        .await
        .unwrap();
    println!("{}{}", why.stdout, why.stderr);

    measurement.reset();
    cluster.repair_host(host).unwrap();
    let repaired = tanist_platform::clock::now();
    cluster.await_all_brokers_listed(PATIENCE).await.unwrap();
    await_replicas(testbed, &before).await;
    testbed.await_calm().await;
    for (activity, after) in await_end_of_pauses(&measurement, repaired, |_| true).await {
        if ends_later(activity) {
            let longest = after.longest.max(pauses[&activity].longest);
            pauses.insert(activity, Pause { longest, ..after });
        }
    }

    let report = measurement.finish();
    print_pauses(name, "repair and failback", &report.pauses);
    let losses = report.losses.unwrap();
    println!("{name}: {} acknowledged, {losses:?}", report.acknowledged);
    assert_eq!(losses.lost, 0, "acknowledged records are lost");
    for (activity, pause) in &report.pauses {
        assert_eq!(pause.fatal, None, "{activity} have had a fatal error");
    }

    cluster.delete_topic(name).await.unwrap();
    testbed.verified().await;
    pauses
}

/// After an earlier case, a broker may coordinate nothing. Its loss would then look too harmless.
pub(crate) async fn elect_preferred_leaders(cluster: &Cluster) {
    until("the preferred replicas to lead", async || {
        let admin = cluster.admin_client().await.ok()?;
        for topic in cluster.topics().await.ok()? {
            admin.elect_preferred(&topic).await.ok()?;
        }
        Some(())
    })
    .await;
}

async fn start_clients(cluster: &Cluster, topic: &str, settings: &[(&str, u32)]) -> Measurement {
    let plan = TopicPlan::spread(topic, PARTITIONS, &cluster.brokers());
    cluster.create_topic(&plan).await.unwrap();
    // The transactional producers leave out `socket.timeout.ms`, as Tanist recommends.
    let options = Options::new(&cluster.bootstrap(Listener::Clients), topic).with(settings);

    // Kafka creates its internal topics for the first clients, so these cannot choose coordinators.
    until("clients on all coordinators", async || {
        let measurement = Measurement::start(&options).unwrap();
        measurement.uses_all_coordinators().then_some(measurement)
    })
    .await
}

/// Returns the host to lose. Restarts the trio leader until there is such a host, because an
/// election cannot be controlled.
async fn prepare_victim(testbed: &AutoTestbed, victim: Victim) -> Host {
    let trio = &testbed.trio;
    for _ in 0..ELECTIONS_MAX {
        if find_victim(testbed, victim).await.is_some() {
            tokio::time::sleep(WARM_UP).await;
            if let Some(host) = find_victim(testbed, victim).await {
                return host;
            }
        }

        let leader = trio.await_leader(PATIENCE).await.unwrap();
        trio.kill_node(leader).unwrap();
        until("another node to lead", async || {
            (trio.await_leader(PATIENCE).await.unwrap() != leader).then_some(())
        })
        .await;
        trio.start_node(leader).unwrap();
        testbed.await_calm().await;
    }

    panic!("the node next to the active controller has lost {ELECTIONS_MAX} elections");
}

async fn find_victim(testbed: &AutoTestbed, victim: Victim) -> Option<Host> {
    let controller = Host::of_controller(testbed.cluster.active_controller().await.unwrap());
    let leader = Host(testbed.trio.await_leader(PATIENCE).await.unwrap());
    match victim {
        Victim::Follows => Host::ALL
            .into_iter()
            .find(|host| *host != controller && *host != leader),
        Victim::Leads => (controller == leader).then_some(leader),
    }
}

async fn await_end_of_pauses(
    measurement: &Measurement,
    began: Instant,
    is_awaited: impl Fn(Activity) -> bool,
) -> Pauses {
    until("the end of the pauses", async || {
        let pauses = measurement.pauses();
        let have_ended = pauses
            .iter()
            .all(|(activity, pause)| !is_awaited(*activity) || pause.ended().is_some());
        (have_ended || began.elapsed() >= LOST_FOR_MAX).then_some(pauses)
    })
    .await
}

fn print_pauses(name: &str, phase: &str, pauses: &Pauses) {
    let figures: Vec<String> = pauses
        .iter()
        .map(|(activity, pause)| match (pause.ended(), &pause.fatal) {
            (Some(longest), _) => format!("{activity} {longest:.1?}"),
            (None, Some(error)) => format!("{activity} failed ({error})"),
            (None, None) => format!("{activity} at least {:.1?}", pause.longest),
        })
        .collect();
    println!("{name}, {phase}: longest pause of {}", figures.join(", "));
}

/// Commits have no limit: they only have to work again.
fn assert_pauses(pauses: &Pauses, limit_of: impl Fn(Activity) -> Duration) {
    for (activity, pause) in pauses {
        assert!(
            pause.ended().is_some(),
            "{activity} are not back: {pause:?}"
        );
    }

    for activity in [Activity::Writes, Activity::Reads, Activity::Transactions] {
        let longest = pauses[&activity].longest;
        let limit = limit_of(activity);
        assert!(
            longest >= PAUSE_MIN,
            "the fault has not affected {activity}"
        );
        assert!(
            longest <= limit,
            "{activity} have paused for {longest:.1?}; the limit is {limit:?}"
        );
    }
}
