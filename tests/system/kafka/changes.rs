//! Sends each step of a requested change through the production actuator to a real cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use tanist_controller::event::NodeRole;
use tanist_kafka_client::wire::{
    AccessMode, Configured, Connection, Endpoint, Options, TopicPartition, TopicView,
};
use tanist_kafka_client::{KafkaActuator, KafkaOptions, KafkaProbe};
use tanist_kafka_operations::ApplyError;
use tanist_lab::{
    Acks, BrokerId, ClusterOptions, KraftMode, LabRequests, Listener, NodeId, Testbed,
};
use tanist_model::basics::ids::{PartitionId, Term, TopicId};
use tanist_model::change::plan::{
    ChangeStep, ReplicaChange, SettingChange, SettingOwner, TopicToCreate,
};
use tanist_model::failover::outcome::{StepRefusal, StepStatus};
use tanist_model::failover::plan::{Action, Step, StepCondition};
use tanist_platform::clock;
use tokio::sync::watch;

use crate::alone;

/// For requests that must succeed. Their speed is not tested.
const WITHIN: Duration = Duration::from_secs(30);
const PATIENCE: Duration = Duration::from_secs(20);
const TERM: Term = Term(1);
const TOPIC: &str = "payments";
const RETENTION: &str = "retention.ms";
const RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];
const THROTTLED: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

struct ActuatorTestbed {
    lab: Testbed,
    actuator: std::sync::Arc<KafkaActuator>,
    _probe: KafkaProbe,
    _role: watch::Sender<NodeRole>,
}

impl ActuatorTestbed {
    async fn start() -> Self {
        let options = ClusterOptions {
            kraft_mode: KraftMode::Combined,
            ..ClusterOptions::default()
        };
        let lab = Testbed::start(options).await.unwrap();
        let (sender, role) = watch::channel(NodeRole::Leader(TERM));
        let endpoint =
            |address: std::net::SocketAddr| Endpoint::new(address.ip().to_string(), address.port());
        let listener = Listener::Tanist(NodeId(1));
        let bootstrap = lab
            .cluster
            .bootstrap(listener)
            .into_iter()
            .map(endpoint)
            .collect();

        let probe = KafkaProbe::start(KafkaOptions {
            role,
            ..KafkaOptions::new(bootstrap, Options::new(AccessMode::ReadWrite))
        });
        probe.client.find_brokers().await.unwrap();
        Self {
            lab,
            actuator: probe.start_actuator(),
            _probe: probe,
            _role: sender,
        }
    }

    /// Sends a step until a controller is reached.
    async fn send(&self, change: ChangeStep) -> Result<StepStatus, ApplyError> {
        let step = Step {
            number: 1,
            when: StepCondition::Immediately,
            action: Action::Change(change),
            preconditions: Vec::new(),
        };
        let deadline = clock::now() + PATIENCE;
        loop {
            match self.actuator.apply(&step, TERM, WITHIN).await.result {
                Err(ApplyError::Unreachable(why)) if clock::now() < deadline => {
                    println!("again: {why}")
                }
                result => return result,
            }
        }
    }

    /// Applies a step that changes `count` partitions. Sends it twice, because a repeated step must
    /// have no effect.
    async fn apply(&self, change: ChangeStep, count: usize) -> Vec<PartitionId> {
        let mut applied = Vec::new();
        for _ in 0..2 {
            match self.send(change.clone()).await {
                Ok(StepStatus::Done {
                    applied: partitions,
                    refused,
                }) if refused.is_empty() => {
                    applied = partitions.iter().collect();
                    assert_eq!(applied.len(), count, "{change:?}");
                }
                other => panic!("{change:?}: {other:?}"),
            }

            // Afterwards, each broker knows the new state.
            if !matches!(
                change,
                ChangeStep::Reassign { .. } | ChangeStep::CreateTopic(_)
            ) {
                self.await_partitions_everywhere(&applied).await;
            }
        }

        applied
    }

    /// Waits until each broker knows these partitions, and all replicas are in sync.
    async fn await_partitions_everywhere(&self, partitions: &[PartitionId]) {
        let deadline = clock::now() + PATIENCE;
        let knows_all = |view: &TopicView| {
            partitions.iter().all(|id| {
                view.partitions
                    .iter()
                    .any(|partition| partition.index == id.number)
            })
        };
        while !self
            .lab
            .cluster
            .topic_views(TOPIC)
            .await
            .iter()
            .all(knows_all)
        {
            assert!(
                clock::now() < deadline,
                "a broker does not know {partitions:?}"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }

        self.lab
            .cluster
            .await_in_sync(TOPIC, PATIENCE)
            .await
            .unwrap();
    }

    async fn refusal(&self, change: ChangeStep) -> (StepRefusal, String) {
        match self.send(change).await {
            Err(ApplyError::Refused(refusal, message)) => (refusal, message),
            other => panic!("{other:?}"),
        }
    }

    async fn broker(&self, id: i32) -> Connection {
        let address = self
            .lab
            .cluster
            .broker_address(BrokerId(id), Listener::Clients)
            .unwrap();
        let endpoint = Endpoint::new(address.ip().to_string(), address.port());
        Connection::open(&endpoint, &Options::new(AccessMode::ReadWrite))
            .await
            .unwrap()
    }

    /// Waits until a setting has this value on a broker.
    async fn await_setting(
        &self,
        broker: i32,
        owner: Configured,
        name: &str,
        wanted: Option<&str>,
    ) {
        let connection = self.broker(broker).await;
        let deadline = clock::now() + PATIENCE;
        loop {
            let settings = connection
                .settings(std::slice::from_ref(&owner), &[name], WITHIN)
                .await
                .unwrap()
                .body;
            let value = settings.found.into_iter().find_map(|setting| setting.value);
            if value.as_deref() == wanted {
                return;
            }

            assert!(
                clock::now() < deadline,
                "{name} of {owner:?} is {value:?} instead of {wanted:?}"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until partition 0 has these replicas, all in sync.
    async fn await_replicas(&self, wanted: &[i32]) {
        let deadline = clock::now() + PATIENCE;
        loop {
            let view: TopicView = self
                .lab
                .cluster
                .await_in_sync(TOPIC, PATIENCE)
                .await
                .unwrap();
            if view.partitions[0].replicas == wanted {
                return;
            }
            assert!(clock::now() < deadline, "{wanted:?}: {view:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

fn ids(numbers: &[i32]) -> Vec<BrokerId> {
    numbers.iter().copied().map(BrokerId).collect()
}

fn reassign(partition: PartitionId, from: &[i32], to: &[i32]) -> ChangeStep {
    ChangeStep::Reassign {
        partitions: vec![ReplicaChange {
            partition,
            from: ids(from),
            to: ids(to),
        }],
    }
}

fn setting(owner: SettingOwner, name: &str, to: Option<&str>) -> SettingChange {
    SettingChange {
        owner,
        name: name.to_owned(),
        from: None,
        to: to.map(str::to_owned),
    }
}

/// Limits the replication of all partitions of a topic, or removes the limit.
fn throttle(topic: TopicId, bytes_per_s: Option<&str>) -> ChangeStep {
    let brokers = [1, 2, 3].map(|broker| SettingOwner::Broker(BrokerId(broker)));
    let rates = brokers
        .into_iter()
        .flat_map(|broker| RATES.map(|name| setting(broker, name, bytes_per_s)));
    let replicas =
        THROTTLED.map(|name| setting(SettingOwner::Topic(topic), name, bytes_per_s.map(|_| "*")));
    ChangeStep::ChangeSettings {
        settings: rates.chain(replicas).collect(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "needs a cluster of its own")]
async fn each_step_of_a_change_takes_effect_on_a_real_cluster() {
    let _turn = alone::alone();
    let testbed = ActuatorTestbed::start().await;
    let topic = topic_is_created(&testbed).await;
    partitions_are_added(&testbed, topic).await;
    setting_is_changed_and_reset(&testbed, topic).await;
    settings_of_brokers_are_changed_and_reset(&testbed).await;
    let partition = PartitionId { topic, number: 0 };
    throttled_reassignment_is_cancelled(&testbed, partition).await;
    for (from, to) in [
        ([1, 2].as_slice(), [1, 2, 3].as_slice()),
        (&[1, 2, 3], &[1, 2]),
    ] {
        testbed.apply(reassign(partition, from, to), 1).await;
        testbed.await_replicas(to).await;
    }
}

async fn topic_is_created(testbed: &ActuatorTestbed) -> TopicId {
    let create = |retention: &str| {
        ChangeStep::CreateTopic(TopicToCreate {
            name: TOPIC.parse().unwrap(),
            replicas: vec![ids(&[1, 2]), ids(&[2, 3])],
            settings: BTreeMap::from([(RETENTION.to_owned(), retention.to_owned())]),
        })
    };
    let (refusal, message) = testbed.refusal(create("soon")).await;
    assert_eq!(refusal, StepRefusal::InvalidSetting, "{message}");
    assert!(message.contains(RETENTION), "{message}");
    let created = testbed.send(create("86400000")).await.unwrap();
    let StepStatus::Done { applied, .. } = created else {
        panic!("{created:?}")
    };

    let view = testbed
        .lab
        .cluster
        .await_in_sync(TOPIC, PATIENCE)
        .await
        .unwrap();
    assert_eq!(
        applied.iter().map(|id| id.topic).collect::<Vec<_>>(),
        [TopicId(*view.id.as_bytes()); 2]
    );

    assert_eq!(
        testbed.refusal(create("86400000")).await.0,
        StepRefusal::TopicExists
    );
    testbed
        .await_setting(
            1,
            Configured::Topic(TOPIC.to_owned()),
            RETENTION,
            Some("86400000"),
        )
        .await;

    TopicId(*view.id.as_bytes())
}

async fn partitions_are_added(testbed: &ActuatorTestbed, topic: TopicId) {
    let add = |broker| ChangeStep::AddPartitions {
        topic,
        existing: 2,
        replicas: vec![ids(&[3, broker])],
    };
    assert_eq!(
        testbed.refusal(add(9)).await.0,
        StepRefusal::InvalidReplicas
    );

    testbed.apply(add(1), 1).await;
    let view = testbed.lab.cluster.topic(TOPIC).await.unwrap();
    let mut replicas: Vec<_> = view
        .partitions
        .into_iter()
        .map(|partition| (partition.index, partition.replicas))
        .collect();
    replicas.sort_unstable();
    assert_eq!(
        replicas,
        [(0, vec![1, 2]), (1, vec![2, 3]), (2, vec![3, 1])]
    );
}

async fn setting_is_changed_and_reset(testbed: &ActuatorTestbed, topic: TopicId) {
    let change = |to| ChangeStep::ChangeSettings {
        settings: vec![setting(SettingOwner::Topic(topic), RETENTION, to)],
    };
    let (refusal, message) = testbed.refusal(change(Some("soon"))).await;
    assert_eq!(refusal, StepRefusal::InvalidSetting, "{message}");
    for (to, expected) in [(Some("3600000"), "3600000"), (None, "604800000")] {
        testbed.apply(change(to), 0).await;
        testbed
            .await_setting(
                1,
                Configured::Topic(TOPIC.to_owned()),
                RETENTION,
                Some(expected),
            )
            .await;
    }
}

async fn settings_of_brokers_are_changed_and_reset(testbed: &ActuatorTestbed) {
    let two = SettingOwner::Broker(BrokerId(2));
    for (owner, name, value) in [
        (two, "num.io.threads", "8"),
        (SettingOwner::AllBrokers, "message.max.bytes", "2000000"),
    ] {
        let configured = Configured::Broker(2);
        let read = testbed
            .broker(2)
            .await
            .settings(std::slice::from_ref(&configured), &[name], WITHIN)
            .await;
        let before = read.unwrap().body.found.remove(0).value.unwrap();
        assert_ne!(before, value, "{name}");
        for (to, expected) in [(Some(value), value), (None, before.as_str())] {
            testbed
                .apply(
                    ChangeStep::ChangeSettings {
                        settings: vec![setting(owner, name, to)],
                    },
                    0,
                )
                .await;
            testbed
                .await_setting(2, configured.clone(), name, Some(expected))
                .await;
        }
    }
}

/// Moves five megabytes with a limit of 1 kB/s, so that the reassignment is still running when it
/// is cancelled.
async fn throttled_reassignment_is_cancelled(testbed: &ActuatorTestbed, partition: PartitionId) {
    let leader = testbed.broker(1).await;
    for _ in 0..6 {
        let record = [(
            TopicPartition::new(TOPIC, 0),
            Bytes::from(vec![b'x'; 900_000]),
        )];
        assert!(
            leader
                .produce(&record, Acks::All, WITHIN)
                .await
                .unwrap()
                .body[0]
                .offset
                .is_ok()
        );
    }

    testbed
        .apply(throttle(partition.topic, Some("1000")), 0)
        .await;
    for broker in 1..=3 {
        testbed
            .await_setting(broker, Configured::Broker(broker), RATES[0], Some("1000"))
            .await;
    }

    testbed
        .apply(reassign(partition, &[1, 2], &[1, 2, 3]), 1)
        .await;
    let reassigning = leader.reassignments(WITHIN).await.unwrap().body;
    assert_eq!(
        reassigning
            .iter()
            .map(|reassignment| reassignment.adding.as_slice())
            .collect::<Vec<_>>(),
        [[3]]
    );

    testbed
        .apply(
            ChangeStep::CancelReassignments {
                partitions: [partition].into_iter().collect(),
            },
            1,
        )
        .await;
    testbed.await_replicas(&[1, 2]).await;
    testbed.apply(throttle(partition.topic, None), 0).await;
    for broker in 1..=3 {
        testbed
            .await_setting(broker, Configured::Broker(broker), RATES[1], None)
            .await;
    }

    testbed
        .await_setting(
            1,
            Configured::Topic(TOPIC.to_owned()),
            THROTTLED[0],
            Some(""),
        )
        .await;
}
