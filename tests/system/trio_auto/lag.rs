//! A leader is replaced under acks=1 traffic. A follower that lags must not lead, and healthy
//! followers must share the partitions.

use tanist_lab::client::{BatchLoad, Producers, SurvivingLog, Traffic, final_read};
use tanist_lab::{BrokerId, Fault, TopicPlan};
use tanist_model::audit::record::Body;
use tanist_model::failover::decision::{DecidedAction, Inaction};
use tanist_model::failover::outcome::OutcomeStatus;
use tanist_model::failover::plan::Origin;
use tanist_model::failover::ruling::Objection;

use crate::gray::{SEEN_TO_GROW, inject, spread_load};
use crate::shapes::start_producers;
use crate::testbed::{AutoTestbed, LoadedTopic, VICTIM, intents, until};

const RECORDS_PER_S: u32 = 2_000;

/// 2.5 s of that traffic. The follower is still in sync by then.
pub(crate) const LAG_RECORDS: usize = 5_000;

pub(crate) async fn b2_lags_so_b3_leads_everything(testbed: &AutoTestbed) {
    other_follower_leads(testbed, BrokerId(2)).await;
}

pub(crate) async fn b3_lags_so_b2_leads_everything(testbed: &AutoTestbed) {
    other_follower_leads(testbed, BrokerId(3)).await;
}

async fn other_follower_leads(testbed: &AutoTestbed, slow: BrokerId) {
    let (loaded, load) = start(testbed, &format!("{slow}-lags"), Traffic::FOR_LAG).await;
    let replicated = load
        .kill_leader_ahead_of(&testbed.cluster, slow)
        .await
        .unwrap();

    // The producer writes until the kill, so its very last records may have reached no follower.
    for log in await_failover(testbed, &loaded, load).await {
        let replicated = replicated[&log.partition];
        assert!(
            log.log_end_offset >= replicated,
            "a follower had {replicated} records: {log:?}"
        );
        assert_ne!(log.leader, slow, "{log:?}");
    }

    end(testbed, loaded).await;
}

/// Log end offsets that were read at different times differ by whole batches here.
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

/// By the number of leaders, b2 would take over.
pub(crate) async fn manual_failover_avoids_the_lagging_follower(testbed: &AutoTestbed) {
    let [slow, healthy] = BatchLoad::FOLLOWERS;
    let beside = TopicPlan::led_by("beside-manual", healthy, 12, &[VICTIM]);
    let loaded = testbed.load_topic_as_planned(beside).await;
    let producer = start_acks_one(testbed, "manual", &[slow, healthy]).await;

    let freeze = fall_behind(testbed, slow, &producer).await;
    let (_, leader) = tokio::join!(testbed.says(&["failover", "b1"]), async {
        let leader = await_other_leader(testbed, "manual", VICTIM).await;
        testbed.cluster.heal(&freeze).unwrap();
        leader
    });

    assert_eq!(leader, healthy);
    assert!(lost_since(testbed, "manual", producer, 0).await < LAG_RECORDS / 5);
    testbed.says(&["failback", "b1"]).await;
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}

/// The only follower lags, so the change waits. A person insists, and Tanist's count of the deleted
/// records must be a lower bound that is worth telling.
pub(crate) async fn person_who_insists_is_told_the_loss(testbed: &AutoTestbed) {
    let [slow, healthy] = BatchLoad::FOLLOWERS;
    let beside = TopicPlan::led_by("beside-insist", healthy, 1, &[VICTIM]);
    let loaded = testbed.load_topic_as_planned(beside).await;
    let producer = start_acks_one(testbed, "insist", &[slow]).await;

    let freeze = fall_behind(testbed, slow, &producer).await;
    let held = testbed
        .trio
        .run_command(1, &["failover", "b1"])
        .await
        .unwrap();
    println!("{}", held.stdout);
    let status = testbed
        .await_status("a change that waits", |status| {
            status
                .changes
                .iter()
                .any(|change| change.blocking_followers().is_some())
        })
        .await;
    let change = status.changes[0].id.unwrap().to_string();
    testbed
        .says(&["approve", &change, "--reason", "a test"])
        .await;
    await_other_leader(testbed, "insist", VICTIM).await;
    testbed.cluster.heal(&freeze).unwrap();

    testbed
        .await_words(&["why", &change], "deleted at least")
        .await;
    let counted: u64 = intents(&testbed.records(1, &loaded).await)
        .iter()
        .filter_map(|intent| Some(intent.outcome.as_ref()?.deleted_records()))
        .sum();
    let lost = lost_since(testbed, "insist", producer, 0).await;
    let counted = usize::try_from(counted).unwrap();
    assert!((lost / 2..=lost).contains(&counted), "{counted} of {lost}");

    // b1 could not fetch from its new leader at first. If a reading has seen that, the failback waits
    // for the next one.
    let failback = testbed.trio.run_command(1, &["failback", "b1"]).await;
    println!("{}", failback.unwrap().stdout);
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}

/// b1 would not learn of an election, and would acknowledge records until its repair. The person is
/// faster than the finding `MetadataLagging`.
pub(crate) async fn manual_failover_waits_for_the_leaders_metadata(testbed: &AutoTestbed) {
    let [one, other] = BatchLoad::FOLLOWERS;
    let beside = TopicPlan::led_by("beside-metadata", one, 1, &[other]);
    let loaded = testbed.load_topic_as_planned(beside).await;
    let producer = start_acks_one(testbed, "metadata", &[one, other]).await;

    let (freeze, _) = inject(testbed, "controller-freeze b1");
    await_more_records(&producer, RECORDS_PER_S as usize).await;
    let (held, ()) = tokio::join!(testbed.trio.run_command(1, &["failover", "b1"]), async {
        await_more_records(&producer, LAG_RECORDS).await;
        testbed.cluster.heal(&freeze).unwrap();
    });
    println!("{}", held.unwrap().stdout);

    await_other_leader(testbed, "metadata", VICTIM).await;
    assert!(lost_since(testbed, "metadata", producer, 0).await < LAG_RECORDS / 5);

    testbed.says(&["failback", "b1"]).await;
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}

/// Tanist is paused until the failback is due, so that it begins while b1 lags.
pub(crate) async fn failback_waits_until_the_broker_has_caught_up(testbed: &AutoTestbed) {
    let [one, other] = BatchLoad::FOLLOWERS;
    let beside = TopicPlan::led_by("beside-failback", one, 1, &[other]);
    let loaded = testbed.load_topic_as_planned(beside).await;
    let producer = start_acks_one(testbed, "failback", &[one, other]).await;

    let (kill, _) = inject(testbed, "kill b1");
    let substitute = await_other_leader(testbed, "failback", VICTIM).await;
    testbed.says(&["pause", "--reason", "until b1 lags"]).await;
    testbed.cluster.heal(&kill).unwrap();
    testbed.cluster.await_ready(VICTIM).await.unwrap();
    await_held_failback(testbed, &loaded, |why| {
        *why == Inaction::Held(vec![Objection::Paused])
    })
    .await;

    // The crash may have lost earlier records.
    let first_record = producer.acknowledged_min();
    let freeze = fall_behind(testbed, VICTIM, &producer).await;
    testbed.says(&["resume"]).await;
    await_held_failback(testbed, &loaded, |why| {
        let is_paused = matches!(why, Inaction::Held(all) if all.contains(&Objection::Paused));
        !is_paused
            && why
                .blocking_followers()
                .is_some_and(|followers| followers.may_lack_records())
    })
    .await;
    testbed.cluster.heal(&freeze).unwrap();

    assert_eq!(
        await_other_leader(testbed, "failback", substitute).await,
        VICTIM
    );
    testbed.await_calm().await;
    assert!(lost_since(testbed, "failback", producer, first_record).await < LAG_RECORDS / 5);
    testbed.end(loaded).await;
}

/// As on an overloaded machine, the followers of the returned b1 begin to fetch 2.5 s late.
pub(crate) async fn canary_with_late_followers_keeps_its_leader(testbed: &AutoTestbed) {
    let [one, other] = BatchLoad::FOLLOWERS;
    let beside = TopicPlan::led_by("beside-canary", one, 1, &[other]);
    let loaded = testbed.load_topic_as_planned(beside).await;
    let producer = start_acks_one(testbed, "canary", &[one, other]).await;

    let (kill, _) = inject(testbed, "kill b1");
    let substitute = await_other_leader(testbed, "canary", VICTIM).await;
    let (freeze, _) = inject(testbed, "replication-freeze b1");
    testbed.cluster.heal(&kill).unwrap();
    assert_eq!(
        await_other_leader(testbed, "canary", substitute).await,
        VICTIM
    );

    // The crash and the election may have lost earlier records.
    let first_record = producer.acknowledged_min();
    await_more_records(&producer, LAG_RECORDS).await;
    testbed.cluster.heal(&freeze).unwrap();
    testbed.await_calm().await;

    let plans_away = elections(testbed, &loaded).await;
    assert_eq!(plans_away, 1, "only the crash moves partitions away");
    assert!(lost_since(testbed, "canary", producer, first_record).await < LAG_RECORDS / 5);
    testbed.end(loaded).await;
}

/// Returns how many of Tanist's plans have taken a partition from the victim.
pub(crate) async fn elections(testbed: &AutoTestbed, loaded: &LoadedTopic) -> usize {
    let plans = intents(&testbed.records(1, loaded).await);
    plans
        .iter()
        .filter(|intent| {
            let mut elections = intent.plan.elections();
            elections.any(|moved| moved.leader == Some(VICTIM))
        })
        .count()
}

async fn await_held_failback(
    testbed: &AutoTestbed,
    loaded: &LoadedTopic,
    matches: fn(&Inaction) -> bool,
) {
    testbed
        .await_records(1, loaded, "a failback that is held", |records| {
            records.iter().find_map(|entry| {
                let Body::Decided(decision) = &entry.record.body else {
                    return None;
                };
                let is_failback = matches!(decision.plan.as_ref()?.origin, Origin::Failback { .. });
                let is_held =
                    matches!(&decision.verdict, DecidedAction::DoNothing(why) if matches(why));
                (is_failback && is_held).then_some(())
            })
        })
        .await;
}

/// Starts librdkafka with acks=1 on one partition that b1 leads.
pub(crate) async fn start_acks_one(
    testbed: &AutoTestbed,
    topic: &str,
    followers: &[BrokerId],
) -> Producers {
    let plan = TopicPlan::led_by(topic, VICTIM, 1, followers);
    let (_, producer) = start_producers(testbed, &plan, 1, RECORDS_PER_S, &[("acks", "1")]).await;
    tokio::time::sleep(SEEN_TO_GROW).await;
    producer
}

pub(crate) async fn fall_behind(
    testbed: &AutoTestbed,
    follower: BrokerId,
    producer: &Producers,
) -> Fault {
    let (freeze, _) = inject(testbed, &format!("fetch-freeze {follower}"));
    await_more_records(producer, LAG_RECORDS).await;
    freeze
}

pub(crate) async fn await_more_records(producer: &Producers, count: usize) {
    let enough = producer.acknowledged_min() + count;
    until("more acknowledged records", async || {
        (producer.acknowledged_min() >= enough).then_some(())
    })
    .await;
}

pub(crate) async fn await_other_leader(
    testbed: &AutoTestbed,
    topic: &str,
    old: BrokerId,
) -> BrokerId {
    until("another leader", async || {
        let view = testbed.cluster.topic(topic).await.ok()?;
        view.partitions[0]
            .leader
            .map(BrokerId)
            .filter(|leader| *leader != old)
    })
    .await
}

/// Returns how many acknowledged records from this one on a consumer does not find, and deletes the
/// topic. Any election loses those of the moment in which the old leader does not know of it yet.
pub(crate) async fn lost_since(
    testbed: &AutoTestbed,
    topic: &str,
    producer: Producers,
    first: usize,
) -> usize {
    // A consumer reads only what the followers have fetched from the new leader.
    await_more_records(&producer, LAG_RECORDS).await;

    let written = producer.stop().unwrap().remove(0).acknowledged;
    let written = written.into_iter().skip(first).collect();
    let read = final_read(&testbed.cluster, topic, &written).await.unwrap();
    println!("{topic}: {} acknowledged records are lost", read.lost.len());

    testbed.cluster.delete_topic(topic).await.unwrap();
    read.lost.len()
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
