//! A leader dies under acks=1 traffic. A follower that lags must not lead, and healthy followers
//! must share the partitions.

use tanist_lab::client::{BatchLoad, SurvivingLog, Traffic};
use tanist_lab::{BrokerId, Fault};
use tanist_model::failover::outcome::OutcomeStatus;

use crate::gray::{SEEN_TO_GROW, spread_load};
use crate::testbed::{AutoTestbed, LoadedTopic, intents};

pub(crate) async fn b2_lags_so_b3_leads_everything(testbed: &AutoTestbed) {
    other_follower_leads(testbed, BrokerId(2)).await;
}

pub(crate) async fn b3_lags_so_b2_leads_everything(testbed: &AutoTestbed) {
    other_follower_leads(testbed, BrokerId(3)).await;
}

async fn other_follower_leads(testbed: &AutoTestbed, slow: BrokerId) {
    let (loaded, load) = start(testbed, &format!("{slow}-lags"), Traffic::FOR_LAG).await;
    let copied = load
        .kill_leader_ahead_of(&testbed.cluster, slow)
        .await
        .unwrap();

    // The producer writes until the kill, so its very last records may have reached no follower.
    for log in await_failover(testbed, &loaded, load).await {
        let copied = copied[&log.partition];
        assert!(
            log.log_end >= copied,
            "a follower had {copied} records: {log:?}"
        );
        assert_ne!(log.leader, slow, "{log:?}");
    }

    end(testbed, loaded).await;
}

/// Log ends that were read at different times differ by whole batches here.
pub(crate) async fn healthy_followers_share_bursty_partitions(testbed: &AutoTestbed) {
    let (loaded, load) = start(testbed, "bursts", Traffic::bursty(2_000, 1_000)).await;
    testbed
        .cluster
        .inject(&Fault::kill(BatchLoad::LEADER))
        .unwrap();

    // Three each would be even. The leader may die when only one follower has its last batch.
    let logs = await_failover(testbed, &loaded, load).await;
    for follower in BatchLoad::FOLLOWERS {
        let led = logs.iter().filter(|log| log.leader == follower).count();
        assert!(led >= 2, "{follower} leads {led} of {}", logs.len());
    }

    end(testbed, loaded).await;
}

/// Starts clients with acks=all on one topic and with acks=1 on another.
async fn start(testbed: &AutoTestbed, name: &str, traffic: Traffic) -> (LoadedTopic, BatchLoad) {
    let load = BatchLoad::start(&testbed.cluster, &format!("{name}-acks-1"), traffic)
        .await
        .unwrap();
    let loaded = spread_load(testbed, name).await;
    tokio::time::sleep(SEEN_TO_GROW).await;
    (loaded, load)
}

/// Waits for Tanist's plan, because Kafka alone would share the partitions too.
async fn await_failover(
    testbed: &AutoTestbed,
    loaded: &LoadedTopic,
    load: BatchLoad,
) -> Vec<SurvivingLog> {
    let incident = testbed
        .await_records(1, loaded, "a successful plan", |records| {
            intents(records).into_iter().find_map(|intent| {
                (intent.outcome?.status == OutcomeStatus::Done).then_some(intent.incident)
            })
        })
        .await;
    let why = testbed
        .trio
        .run_command(1, &["why", &incident.to_string()])
        .await
        .unwrap();
    println!("{}", why.stdout);

    let logs = load.finish(&testbed.cluster).await.unwrap();
    for log in &logs {
        println!("{}: {log:?}", loaded.topic.name);
    }
    logs
}

async fn end(testbed: &AutoTestbed, loaded: LoadedTopic) {
    testbed
        .cluster
        .heal(&Fault::kill(BatchLoad::LEADER))
        .unwrap();
    testbed
        .cluster
        .await_ready(BatchLoad::LEADER)
        .await
        .unwrap();
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}
