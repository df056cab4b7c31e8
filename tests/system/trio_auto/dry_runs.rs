//! Compares what `tanist whatif` says before a fault with what then happens, and replays each
//! decision.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use tanist_kafka_client::wire::{PartitionView, TopicView};
use tanist_lab::client::Probe;
use tanist_lab::{Acks, BrokerId, Fault, Listener, TopicPlan};
use tanist_model::answer::dry_run::{BrokerFate, WhatIfView};
use tanist_model::answer::impact::TopicCounts;
use tanist_model::basics::ids::TopicId;
use tanist_model::failover::plan::{Candidate, CandidateResult, Ineligible, Lag, Plan};

use crate::gray::SEEN_TO_GROW;
use crate::testbed::{AutoTestbed, LoadedTopic, PATIENCE, until};

/// Sends a command with `-o json`. Returns the content of its answer, and its exit status.
async fn ask<T: DeserializeOwned>(testbed: &AutoTestbed, command: &str) -> (T, i32) {
    let words: Vec<&str> = command.split(' ').chain(["-o", "json"]).collect();
    let output = testbed.trio.run_command(2, &words).await.unwrap();
    let mut answer = output.json().unwrap();
    let kind = answer["kind"].as_str().unwrap().to_owned();
    (
        serde_json::from_value(answer[kind].take())
            .unwrap_or_else(|error| panic!("{error}: {}", output.stdout)),
        output.exit_code,
    )
}

/// What `tanist whatif` has said about the topic of a case.
pub(crate) struct Forecast {
    topic: TopicId,
    leaders: BTreeMap<i32, Option<i32>>,
    stopped: usize,
    /// The fewest brokers that could lead any one of the moved partitions.
    pub(crate) candidates_min: Option<usize>,
}

impl Forecast {
    /// Asks as soon as the nodes know the topic, with its leaders, settings and log end offsets.
    pub(crate) async fn make(testbed: &AutoTestbed, topic: &TopicView, question: &str) -> Self {
        let (view, exit_code) = until("a forecast about the topic", async || {
            let (view, exit_code): (WhatIfView, _) =
                ask(testbed, &format!("whatif {question}")).await;
            let knows_topic = view.topics.values().any(|name| *name == topic.name)
                && view.basis.unknown.is_empty();
            let has_log_end_offsets = view
                .leaders
                .iter()
                .all(|group| !group.scores.is_empty() || group.with_tanist.is_none());
            (knows_topic
                && knows_leaders(&view, topic)
                && has_log_end_offsets
                && view.unread_replicas == 0)
                .then_some((view, exit_code))
        })
        .await;

        assert_eq!(exit_code, i32::from(view.expected().stops_writes()));
        println!("whatif {question}: {:?}", view.decisions);
        println!("whatif {question}: {:?}", view.leaders);
        let mut leaders: BTreeMap<_, _> = topic
            .partitions
            .iter()
            .map(|partition| (partition.index, partition.leader))
            .collect();
        for group in &view.leaders {
            let own = group
                .partitions
                .iter()
                .filter(|id| view.topics[&id.topic] == topic.name);
            leaders.extend(own.map(|id| (id.number, group.with_tanist.map(|broker| broker.0))));
        }

        let count =
            |topics: &TopicCounts| topics.get(&topic.name).map_or(0, |count| *count as usize);
        let (id, _) = view
            .topics
            .iter()
            .find(|(_, name)| **name == topic.name)
            .unwrap();
        Self {
            topic: *id,
            leaders,
            candidates_min: view.leaders.iter().map(|group| group.scores.len()).min(),
            stopped: count(&view.with_tanist.offline) + count(&view.with_tanist.under_min_isr),
        }
    }

    /// A forecast assumes that the survivors are well. On a busy machine, one can stall just when
    /// the victim dies, and Tanist is right to avoid it. If the plan has recorded that, its own
    /// choices are expected.
    pub(crate) fn allow_for_stalled_survivor(&mut self, plan: &Plan) {
        let mut candidates = plan.choices.iter().flat_map(|choice| &choice.candidates);
        let Some(stalled) = candidates.find(|candidate| has_stalled(candidate)) else {
            return;
        };

        println!("the forecast does not apply, because a survivor has stalled: {stalled:?}");
        for choice in &plan.choices {
            for id in choice.partitions.iter().filter(|id| id.topic == self.topic) {
                if let Some(chosen) = choice.chosen {
                    self.leaders.insert(id.number, Some(chosen.0));
                }
            }
        }
    }

    /// Waits until the partitions have the leaders of the forecast. Nothing moves them again while
    /// the fault lasts.
    pub(crate) async fn has_leaders(&self, testbed: &AutoTestbed, topic: &str) {
        let leader = |partition: &PartitionView| (partition.index, partition.leader);
        until(&format!("the leaders {:?}", self.leaders), async || {
            let now: BTreeMap<_, _> = testbed
                .cluster
                .topic(topic)
                .await
                .ok()?
                .partitions
                .iter()
                .map(leader)
                .collect();
            (now == self.leaders).then_some(())
        })
        .await;
    }

    /// Writes to each partition. Kafka has fenced dead brokers long before that ends.
    async fn has_stopped_partitions(&self, testbed: &AutoTestbed, topic: &str) {
        let partitions = i32::try_from(self.leaders.len()).unwrap();
        let probe = Probe::new(
            testbed.cluster.bootstrap(Listener::Clients),
            topic,
            partitions,
        );
        let recovery = probe
            .first_success(Acks::All, tanist_platform::clock::now(), PATIENCE / 4)
            .await;
        let stopped = recovery
            .recovered_after
            .values()
            .filter(|after| after.is_none())
            .count();

        assert_eq!(stopped, self.stopped, "{recovery:?}");
    }
}

/// Returns whether the forecast starts from the partitions that the failing brokers really lead. A
/// node reads the metadata once a second, so it can miss a failback that has only just ended.
fn knows_leaders(view: &WhatIfView, topic: &TopicView) -> bool {
    let mut assumed = BTreeMap::new();
    for group in &view.leaders {
        let own = group
            .partitions
            .iter()
            .filter(|id| view.topics[&id.topic] == topic.name);
        assumed.extend(own.map(|id| (id.number, group.now)));
    }

    let fails = |broker| {
        let mut all = view.brokers.iter();
        all.any(|known| known.broker == broker && known.fate == BrokerFate::Fails)
    };
    let real: BTreeMap<_, _> = topic
        .partitions
        .iter()
        .filter_map(|partition| Some((partition.index, BrokerId(partition.leader?))))
        .filter(|(_, leader)| fails(*leader))
        .collect();

    assumed == real
}

/// Returns whether a broker was late with its responses, its records or the metadata log.
fn has_stalled(candidate: &Candidate) -> bool {
    match candidate.result {
        CandidateResult::Score(score) => score.health_permille > 0 || score.lag == Lag::Behind,
        CandidateResult::Ineligible(why) => {
            matches!(why, Ineligible::Unreachable | Ineligible::MetadataLagging)
        }
    }
}

/// Lets a fault happen after its forecast. The failback waits for an hour in these trios, so a
/// person ends the incident.
async fn comes_true(testbed: &AutoTestbed, loaded: &LoadedTopic, question: &str, fault: &str) {
    let name = &loaded.topic.name;
    let before = testbed.cluster.await_in_sync(name, PATIENCE).await.unwrap();
    let forecast = Forecast::make(testbed, &before, question).await;
    let fault: Fault = fault.parse().unwrap();
    testbed.cluster.inject(&fault).unwrap();
    forecast.has_leaders(testbed, name).await;
    forecast.has_stopped_partitions(testbed, name).await;
    forecast.has_leaders(testbed, name).await;
    println!(
        "whatif {question}: as forecast, {} partitions stop, and the leaders are {:?}",
        forecast.stopped, forecast.leaders
    );

    testbed.cluster.heal(&fault).unwrap();
    testbed.undo_all().await;
    testbed
        .cluster
        .admin_client()
        .await
        .unwrap()
        .elect_preferred(&before)
        .await
        .unwrap();

    testbed.failed_back(loaded).await;
}

/// Twelve partitions on six brokers in three racks. b1 and b4 are in rack a.
fn across_racks(name: &str) -> TopicPlan {
    let lists = [
        [1, 2, 3],
        [1, 2, 6],
        [1, 2, 3],
        [2, 3, 1],
        [2, 6, 4],
        [3, 4, 2],
        [4, 2, 3],
        [4, 5, 6],
        [5, 6, 1],
        [5, 3, 4],
        [6, 1, 5],
        [6, 4, 5],
    ];

    TopicPlan {
        name: name.to_owned(),
        replicas: lists.map(|list| list.map(BrokerId).to_vec()).to_vec(),
        settings: Vec::new(),
    }
}

/// Gray failures come first, because Tanist does not look for them in the minute after a restart.
pub(crate) async fn forecasts_for_one_broker_come_true(testbed: &AutoTestbed) {
    let loaded = testbed
        .load_topic_as_planned(across_racks("one-broker"))
        .await;
    tokio::time::sleep(SEEN_TO_GROW).await;
    for (question, fault) in [
        ("b1 --fault replication-freeze", "replication-freeze b1"),
        ("b2 --fault disk-stall", "disk-freeze b2"),
        ("b4 --fault client-cut", "client-cut b4"),
        ("b5 --fault hang", "hang b5"),
        ("b1", "kill b1"),
    ] {
        comes_true(testbed, &loaded, question, fault).await;
    }

    testbed.end(loaded).await;
}

pub(crate) async fn forecasts_for_several_brokers_come_true(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic_as_planned(across_racks("several")).await;
    comes_true(testbed, &loaded, "rack:a", "kill b1,b4").await;
    comes_true(testbed, &loaded, "b2 b3", "kill b2,b3").await;
    testbed.end(loaded).await;
}

pub(crate) async fn forecast_for_few_replicas_comes_true(testbed: &AutoTestbed) {
    let replicas = [1, 2, 1, 3].map(|broker| vec![BrokerId(broker)]).to_vec();
    let plan = TopicPlan {
        name: "few-replicas".to_owned(),
        replicas,
        settings: Vec::new(),
    };
    let loaded = testbed.load_topic_as_planned(plan).await;
    comes_true(testbed, &loaded, "b1", "kill b1").await;
    testbed.end(loaded).await;
}
