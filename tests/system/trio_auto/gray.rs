//! Failures that Kafka does not see. Each case checks that Tanist names the right kind, and no
//! other broker.

use std::fs;
use std::time::{Duration, Instant};

use tanist_lab::trio::TrioOptions;
use tanist_lab::{Acks, Cluster, Fault, TopicPlan};
use tanist_model::audit::record::Body;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::operator::notification::Notification;
use tanist_platform::clock;

use crate::testbed::{AutoTestbed, LoadedTopic, PARTITIONS, VICTIM, intents, mode_auto, until};

/// Kafka itself shrinks an ISR after 30 to 45 s.
const BEFORE_KAFKA: Duration = Duration::from_secs(25);

/// The nodes read all log end offsets every 5 s. They know that a log grows after two readings, and
/// that it does so steadily after six.
pub(crate) const SEEN_TO_GROW: Duration = Duration::from_secs(11);
pub(crate) const SEEN_AS_STEADY: Duration = Duration::from_secs(31);

/// Starts a load on a topic whose leaders are spread, so that Tanist can compare the brokers.
pub(crate) async fn spread_load(testbed: &AutoTestbed, name: &str) -> LoadedTopic {
    let plan = TopicPlan::spread(
        name,
        usize::try_from(PARTITIONS).unwrap(),
        &testbed.cluster.brokers(),
    );
    testbed.load_topic_as_planned(plan).await
}

async fn end(testbed: &AutoTestbed, loaded: LoadedTopic) {
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}

pub(crate) fn inject(testbed: &AutoTestbed, text: &str) -> (Fault, Instant) {
    let fault = text.parse().unwrap();
    let at = testbed.cluster.inject(&fault).unwrap();
    (fault, at)
}

/// Also writes as a second producer, so that the leader has records that no follower has. The
/// diagnosis can then be certain.
pub(crate) async fn cut_off_followers(
    testbed: &AutoTestbed,
    loaded: &LoadedTopic,
) -> (Fault, Instant) {
    let (fault, at) = inject(testbed, "replication-freeze b1");
    for _ in 0..2 {
        testbed.serves(loaded, Acks::Leader, at).await;
    }
    (fault, at)
}

/// Checks that all findings of this case are about the victim, and of these kinds. The last kind
/// must be among them.
async fn has_found(testbed: &AutoTestbed, loaded: &LoadedTopic, kinds: &[FindingKind]) {
    let records = testbed.records(1, loaded).await;
    let found = records.iter().filter_map(|entry| match &entry.record.body {
        Body::IncidentOpened(found)
        | Body::FailedAgain(found)
        | Body::IncidentReclassified { to: found, .. } => Some((found.broker, found.kind)),
        _ => None,
    });
    let found: Vec<_> = found.collect();
    assert!(
        found
            .iter()
            .all(|(broker, kind)| *broker == VICTIM && kinds.contains(kind)),
        "{found:?}"
    );

    assert!(
        found.iter().any(|(_, kind)| Some(kind) == kinds.last()),
        "{found:?}"
    );
    let names_other = |title: &str| {
        testbed
            .cluster
            .brokers()
            .iter()
            .any(|broker| *broker != VICTIM && title.contains(&broker.to_string()))
    };

    // If no reading shows the cause, an alert names both ends.
    let names_both_ends = |title: &str| {
        kinds.contains(&FindingKind::WritesStuck)
            && title.contains(&format!("writes to {VICTIM} wait for"))
    };

    for entry in &records {
        // An alert of the case before can end during this one.
        if let Body::Alert { alert } = &entry.record.body
            && !alert.is_over
            && !names_both_ends(&alert.title)
        {
            assert!(!names_other(&alert.title), "{entry:?}");
        }
    }
}

/// Checks that writes with acks=all work before Kafka would have helped, and that a plan has ended.
async fn is_handled(testbed: &AutoTestbed, loaded: &LoadedTopic, at: Instant) {
    let took = testbed.serves(loaded, Acks::All, at).await;
    assert!(took < BEFORE_KAFKA, "{took:?}");
    testbed
        .await_records(1, loaded, "the outcome of a plan", |records| {
            intents(records).first()?.outcome.clone()
        })
        .await;
}

/// Checks that the canary partition fails while the followers are still cut off, and that the
/// broker loses that partition in another failover. These trios move the canary partition after a
/// second. Then heals the fault, and returns the leadership as the ticket says.
async fn fails_back_only_when_healed(testbed: &AutoTestbed, loaded: &LoadedTopic, fault: &Fault) {
    await_failed_canary(testbed).await;
    let took = testbed.serves(loaded, Acks::All, clock::now()).await;
    assert!(took < BEFORE_KAFKA, "{took:?}");

    testbed.cluster.heal(fault).unwrap();
    testbed.undo_all().await;
}

async fn await_failed_canary(testbed: &AutoTestbed) {
    let is_ticket = |alert: &Notification| {
        alert
            .details
            .iter()
            .any(|line| line.contains("Its canary partition has failed"))
    };
    testbed
        .await_status("the failed canary partition", |status| {
            status.alerts.iter().any(is_ticket)
        })
        .await;
}

pub(crate) async fn leader_without_followers_is_replaced(testbed: &AutoTestbed) {
    let loaded = spread_load(testbed, "cut-off").await;
    let (fault, at) = cut_off_followers(testbed, &loaded).await;
    is_handled(testbed, &loaded, at).await;
    fails_back_only_when_healed(testbed, &loaded, &fault).await;
    has_found(testbed, &loaded, &[FindingKind::FollowersCutOff]).await;
    end(testbed, loaded).await;
}

/// The victim leads nothing and is in sync, so it has the best score. Only Tanist's memory speaks
/// against it.
pub(crate) async fn next_failover_spares_the_cut_off_broker(testbed: &AutoTestbed) {
    let loaded = spread_load(testbed, "second-fault").await;
    let (cut, at) = cut_off_followers(testbed, &loaded).await;
    is_handled(testbed, &loaded, at).await;
    await_failed_canary(testbed).await;
    testbed.serves(&loaded, Acks::All, clock::now()).await;

    let (kill, at) = inject(testbed, "kill b3");
    let took = testbed.serves(&loaded, Acks::All, at).await;
    let topic = testbed.cluster.topic(&loaded.topic.name).await.unwrap();
    assert!(took < crate::faults::KILL_WITHIN, "{took:?}");
    assert!(
        topic
            .partitions
            .iter()
            .all(|partition| partition.leader == Some(2)),
        "{topic:?}"
    );

    testbed.cluster.heal(&cut).unwrap();
    testbed.cluster.heal(&kill).unwrap();
    testbed.undo_all().await;
    end(testbed, loaded).await;
}

pub(crate) async fn follower_that_does_not_fetch_leaves_the_isrs(testbed: &AutoTestbed) {
    let loaded = spread_load(testbed, "slow-follower").await;
    let (fault, at) = inject(testbed, "fetch-freeze b1");
    is_handled(testbed, &loaded, at).await;
    let topic = testbed.cluster.topic(&loaded.topic.name).await.unwrap();
    assert_eq!(
        topic.partitions[0].leader,
        Some(VICTIM.0),
        "it can still lead"
    );
    has_found(testbed, &loaded, &[FindingKind::SlowFollower]).await;
    testbed.cluster.heal(&fault).unwrap();
    end(testbed, loaded).await;
}

/// The victim leads all partitions, so nothing shows whether its followers work.
pub(crate) async fn without_other_traffic_the_deadline_decides(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("no-proof").await;
    let (fault, at) = cut_off_followers(testbed, &loaded).await;
    is_handled(testbed, &loaded, at).await;
    fails_back_only_when_healed(testbed, &loaded, &fault).await;
    // When the canary partition fails, the other partitions have traffic to compare with.
    let kinds = [FindingKind::FollowersCutOff, FindingKind::WritesStuck];
    has_found(testbed, &loaded, &kinds).await;
    end(testbed, loaded).await;
}

pub(crate) async fn ticket_about_a_slow_broker_demotes_it(testbed: &AutoTestbed) {
    let loaded = spread_load(testbed, "slow").await;
    let (fault, _) = inject(testbed, "client-delay b1 300ms");
    let status = testbed
        .await_status("a ticket", |status| {
            status
                .alerts
                .iter()
                .any(|alert| alert.key == "slow-responses")
        })
        .await;

    assert!(
        intents(&testbed.records(1, &loaded).await).is_empty(),
        "the broker still works"
    );
    let ticket = status
        .alerts
        .iter()
        .find(|alert| alert.key == "slow-responses")
        .unwrap();

    assert!(
        ticket.title.starts_with("requests to b1 take"),
        "{ticket:?}"
    );
    let command: Vec<&str> = ticket.actions[0]
        .action
        .command
        .split(' ')
        .skip(1)
        .collect();

    testbed.says(&command).await;
    let topic = testbed.cluster.topic("slow").await.unwrap();
    assert!(
        topic
            .partitions
            .iter()
            .all(|partition| partition.leader != Some(VICTIM.0)),
        "{topic:?}"
    );

    testbed.cluster.heal(&fault).unwrap();
    testbed.says(&["promote", "b1"]).await;
    end(testbed, loaded).await;
}

/// Returns the options of a trio whose `isolate.command` notes the broker in a file, and fails if
/// that file has two lines.
pub(crate) fn with_isolation(cluster: &Cluster) -> TrioOptions {
    let script =
        "echo {broker} >>$0; test $(wc -l <$0) != 2 || { echo no route to host >&2; exit 255; }";
    let file = cluster.folder().join("isolated");
    mode_auto().with_setting(
        "isolate.command",
        &format!("{:?}", ["sh", "-c", script, file.to_str().unwrap()]),
    )
}

pub(crate) fn isolated(testbed: &AutoTestbed) -> String {
    fs::read_to_string(testbed.cluster.folder().join("isolated")).unwrap_or_default()
}

pub(crate) async fn stalled_disk_is_replaced_and_isolated(testbed: &AutoTestbed) {
    let loaded = spread_load(testbed, "disk").await;
    tokio::time::sleep(SEEN_TO_GROW).await;
    let (fault, at) = inject(testbed, "disk-freeze b1");
    is_handled(testbed, &loaded, at).await;
    until("the isolation", async || {
        (isolated(testbed) == "1\n").then_some(())
    })
    .await;
    println!("disk: isolated after {:?}", at.elapsed());

    has_found(
        testbed,
        &loaded,
        &[FindingKind::MetadataLagging, FindingKind::DiskStalled],
    )
    .await;
    testbed.cluster.heal(&fault).unwrap();
    end(testbed, loaded).await;
}

pub(crate) async fn only_a_long_hang_is_isolated(testbed: &AutoTestbed) {
    let file = testbed.cluster.folder().join("isolated");
    fs::write(file, "earlier\n").unwrap();
    let refusal = async |broker: &str, exit_code| {
        let output = testbed
            .trio
            .run_command(1, &["isolate", broker])
            .await
            .unwrap();
        assert_eq!(output.exit_code, exit_code, "{}", output.stdout);
        output.stdout + &output.stderr
    };

    assert!(refusal("b1", 1).await.contains("sees no failure of b1"));
    assert!(refusal("b9", 2).await.contains("b9"));

    let loaded = spread_load(testbed, "isolate").await;
    let (fault, _) = inject(testbed, "hang b1");
    tokio::time::sleep(Duration::from_secs(6)).await;
    testbed.cluster.heal(&fault).unwrap();
    testbed.failed_back(&loaded).await;
    assert_eq!(isolated(testbed), "earlier\n", "a pause is no reason");

    testbed.cluster.inject(&fault).unwrap();
    let has_failed = |text: &str| text.contains("isolate.command has failed for b1");
    testbed
        .await_status("the alert about the command", |status| {
            has_failed(&format!("{:?}", status.alerts))
        })
        .await;
    assert_eq!(isolated(testbed), "earlier\n1\n");
    // Kafka fences b1 at about this time, and the other brokers show that one after the other.
    until("two brokers with the same metadata", async || {
        let output = testbed
            .trio
            .run_command(1, &["isolate", "b1"])
            .await
            .unwrap();
        let is_early = format!("{output:?}").contains("has supplied the cluster metadata");
        assert!(output.exit_code == 0 || is_early, "{output:?}");
        (!is_early).then_some(())
    })
    .await;
    until("the second attempt", async || {
        (isolated(testbed) == "earlier\n1\n1\n").then_some(())
    })
    .await;

    print!(
        "{}",
        testbed
            .trio
            .run_command(1, &["why", "b1", "--details"])
            .await
            .unwrap()
            .stdout
    );

    testbed.cluster.heal(&fault).unwrap();
    end(testbed, loaded).await;
}
