//! Steps of requested changes.

use std::collections::BTreeMap;

use super::*;
use tanist_model::basics::ids::TopicId;
use tanist_model::change::plan::{
    ChangeStep, ReplicaChange, SettingChange, SettingOwner, TopicToCreate,
};

const VERSIONS: [Version; 2] = [Version::V3_9, Version::V4_3];

impl ActuatorTest {
    /// Sends a step and returns its status. The step's reassignments are complete when this
    /// returns.
    fn change(&mut self, change: ChangeStep) -> StepStatus {
        self.apply(Action::Change(change), Vec::new());
        self.status()
    }

    fn topic(&self) -> TopicId {
        self.partitions()[0].topic
    }
}

#[test]
fn replication_factor_is_raised_and_lowered() {
    for version in VERSIONS {
        let mut bench = ActuatorTest::new(version);
        let partition = bench.partitions()[0];
        let three = bench.kafka.truth().replicas(partition).unwrap().to_vec();
        let fourth = (1..=4)
            .map(BrokerId)
            .find(|broker| !three.contains(broker))
            .unwrap();
        let four = [three.clone(), vec![fourth]].concat();
        for (from, to) in [(&three, &four), (&four, &three)] {
            let step = || ChangeStep::Reassign {
                partitions: vec![ReplicaChange {
                    partition,
                    from: from.clone(),
                    to: to.clone(),
                }],
            };
            assert_eq!(
                bench.change(step()),
                step_status(&[partition], &[]),
                "{version:?}"
            );

            assert_eq!(
                bench.kafka.truth().replicas(partition),
                Some(to.as_slice()),
                "{version:?}"
            );
            assert_eq!(bench.sent.len(), 1, "{version:?}");

            // A repeated step has nothing to do.
            assert_eq!(
                bench.change(step()),
                step_status(&[partition], &[]),
                "{version:?}"
            );
            assert_eq!(bench.sent.len(), 1, "{version:?}");
            bench.sent.clear();
        }

        let other = ReplicaChange {
            partition,
            from: four.clone(),
            to: four[..2].to_vec(),
        };
        let status = bench.change(ChangeStep::Reassign {
            partitions: vec![other],
        });
        assert_eq!(
            (status, bench.sent.len()),
            (StepStatus::Refused(StepRefusal::Stale), 0),
            "{version:?}"
        );
    }
}

#[test]
fn cancelled_reassignment_leaves_the_old_replicas() {
    let mut bench = ActuatorTest::new(Version::V4_3);
    let partition = bench.start_reassignment();
    let cancel = || ChangeStep::CancelReassignments {
        partitions: [partition].into_iter().collect(),
    };
    assert_eq!(bench.change(cancel()), step_status(&[partition], &[]));
    assert!(
        !bench
            .kafka
            .truth()
            .replicas(partition)
            .unwrap()
            .contains(&FOUR)
    );

    assert_eq!(bench.change(cancel()), step_status(&[partition], &[]));
    assert_eq!(bench.sent.len(), 1, "nothing is left to cancel");
}

#[test]
fn partitions_are_added_once() {
    for version in VERSIONS {
        let mut bench = ActuatorTest::new(version);
        let topic = bench.topic();
        let replicas = vec![
            [2, 3, 4].map(BrokerId).to_vec(),
            [3, 4, 1].map(BrokerId).to_vec(),
        ];
        let step = |existing| ChangeStep::AddPartitions {
            topic,
            existing,
            replicas: replicas.clone(),
        };

        let new = [4, 5].map(|number| PartitionId { topic, number });
        for _ in 0..2 {
            assert_eq!(bench.change(step(4)), step_status(&new, &[]), "{version:?}");
            assert_eq!(
                (bench.partitions().len(), bench.sent.len()),
                (6, 1),
                "{version:?}"
            );
        }

        assert_eq!(
            bench.kafka.truth().leader(new[1]),
            Some(BrokerId(3)),
            "{version:?}"
        );
        assert_eq!(
            bench.change(step(5)),
            StepStatus::Refused(StepRefusal::Stale),
            "{version:?}"
        );
    }
}

#[test]
fn existing_topic_is_not_created_again() {
    let mut bench = ActuatorTest::new(Version::V4_3);
    let step = |name: &str| {
        ChangeStep::CreateTopic(TopicToCreate {
            name: name.parse().unwrap(),
            replicas: vec![[1, 2].map(BrokerId).to_vec()],
            settings: BTreeMap::from([("min.insync.replicas".to_owned(), "2".to_owned())]),
        })
    };
    assert!(matches!(
        bench.change(step("payments")),
        StepStatus::Done { refused, .. } if refused.is_empty()
    ));
    let created = bench
        .partitions()
        .into_iter()
        .find(|id| id.topic != bench.topic())
        .unwrap();

    assert_eq!(bench.kafka.truth().min_isr(created), Some(2));
    for name in ["payments", "orders"] {
        assert_eq!(
            bench.change(step(name)),
            StepStatus::Refused(StepRefusal::TopicExists)
        );
    }
}

#[test]
fn settings_of_topics_and_brokers_are_changed_and_reset() {
    const RATE: &str = "follower.replication.throttled.rate";
    for version in VERSIONS {
        let mut bench = ActuatorTest::new(version);
        let partition = bench.partitions()[0];
        let topic = SettingOwner::Topic(partition.topic);
        let default = bench.kafka.truth().min_isr(partition);
        let setting = |owner, name: &str, to: Option<&str>| SettingChange {
            owner,
            name: name.to_owned(),
            from: None,
            to: to.map(str::to_owned),
        };

        let step = |min_isr, rate| {
            let rates = [ONE, FOUR].map(|broker| setting(SettingOwner::Broker(broker), RATE, rate));
            let settings = [
                vec![setting(topic, "min.insync.replicas", min_isr)],
                rates.to_vec(),
            ]
            .concat();
            ChangeStep::ChangeSettings { settings }
        };

        assert_eq!(
            bench.change(step(Some("1"), Some("5000"))),
            step_status(&[], &[]),
            "{version:?}"
        );
        assert_eq!(bench.sent.len(), 3, "{version:?}");
        let rate = |bench: &ActuatorTest| {
            bench
                .kafka
                .truth()
                .setting(SettingOwner::Broker(FOUR), RATE)
                .map(str::to_owned)
        };

        assert_eq!(
            (bench.kafka.truth().min_isr(partition), rate(&bench)),
            (Some(1), Some("5000".to_owned()))
        );
        assert_eq!(
            bench.change(step(None, None)),
            step_status(&[], &[]),
            "{version:?}"
        );

        assert_eq!(
            (bench.kafka.truth().min_isr(partition), rate(&bench)),
            (default, None),
            "{version:?}"
        );
        let invalid = ChangeStep::ChangeSettings {
            settings: vec![setting(topic, "min.insync.replicas", Some("0"))],
        };
        assert_eq!(
            bench.change(invalid),
            StepStatus::Refused(StepRefusal::InvalidSetting),
            "{version:?}"
        );
    }
}
