//! Advice for small clusters.

use std::sync::Arc;

use expect_test::{Expect, expect};

use super::clusters::Cluster;
use tanist_model::answer::advice::{Problem, Remedy};
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::observation::BrokerSettings;

const BROKERS: &str = "broker b1 rack a\nbroker b2 rack b\nbroker b3 rack c\n";

/// Lists each problem with its remedy.
fn check(cluster: &str, expected: &Expect) {
    let view = Cluster::parse(&format!("{BROKERS}{cluster}")).advise();
    let mut text = String::new();
    for one in view.advice {
        let problem = match one.problem {
            Problem::HotPartitions { partitions } => format!("{partitions:?}"),
            other => format!("{other:?}"),
        };
        let remedy = match one.remedy {
            Remedy::Change {
                request,
                risk,
                preview,
            } => format!("{risk}, {:?} bytes: {request:?}", preview.bytes),
            other => format!("{other:?}"),
        };

        text.push_str(&format!("{problem}\n  {remedy}\n"));
    }

    text.push_str(&format!(
        "more topics: {}, unchecked: {:?}\n",
        view.more_topics, view.unchecked
    ));
    expected.assert_eq(&text);
}

#[test]
fn healthy_cluster_needs_no_change() {
    let even = "p0 led b1 of 1,2,3 isr 1,2,3 min 2\n\
                p1 led b2 of 2,3,1 isr 1,2,3 min 2\n\
                p2 led b3 of 3,1,2 isr 1,2,3 min 2\n";
    check(
        even,
        &expect![[r#"
        more topics: 0, unchecked: None
    "#]],
    );
}

#[test]
fn leaders_come_before_replicas_and_settings() {
    check(
        "p0..p5 led b1 of 1,2 isr 1,2 min 2\n\
         size 1000000000\n\
         setting unclean.leader.election.enable true\n",
        &expect![[r#"
            UncleanElections { topic: TopicName("t1"), partitions: 6 }
              reversible, None bytes: Setting { topic: TopicName("t1"), name: "unclean.leader.election.enable", value: Some("false"), internal: false }
            FewReplicas { topic: TopicName("t1"), partitions: 6, replicas: 2, failures_before: 0, failures_after: 1 }
              costly, Some(6000000000) bytes: Replicas { topic: TopicName("t1"), count: 3, internal: false }
            UnevenLoad { goal: Leaders, before_percent: 300, after_percent: 150 }
              reversible, Some(0) bytes: Balance { what: Leaders, bytes_max: None }
            UnevenLoad { goal: Disk, before_percent: 150, after_percent: 100 }
              costly, Some(4000000000) bytes: Balance { what: Replicas, bytes_max: None }
            more topics: 0, unchecked: None
        "#]],
    );
}

#[test]
fn topic_with_enough_replicas_gets_a_lower_min_isr() {
    check(
        "p0 led b1 of 1,2,3 isr 1,2,3 min 3\n",
        &expect![[r#"
        FewReplicas { topic: TopicName("t1"), partitions: 1, replicas: 3, failures_before: 0, failures_after: 1 }
          reversible, None bytes: Setting { topic: TopicName("t1"), name: "min.insync.replicas", value: Some("2"), internal: false }
        more topics: 0, unchecked: None
    "#]],
    );
}

#[test]
fn topics_beyond_the_first_two_are_counted() {
    let mut cluster = Cluster::parse(&format!("{BROKERS}p0 led b1 of 1,2,3 isr 1,2,3 min 1\n"));
    let mut metadata = cluster.metadata().clone();
    for (id, partition, topic) in cluster.metadata().partitions_with_topics() {
        for number in 2..=5 {
            let mut id = *id;
            id.topic.0 = [number; 16];
            let mut topic = topic.unwrap().clone();
            topic.name = format!("t{number}");
            metadata.topics.insert(id.topic, topic);
            metadata.partitions.insert(id, partition.clone());
        }
    }

    cluster.set_metadata(metadata);
    assert_eq!(cluster.advise().more_topics, 3);
}

#[test]
fn partitions_in_one_rack_are_spread() {
    check(
        "broker b4 rack a\n\
         broker b5 rack a\n\
         p0 led b1 of 1,4,5 isr 1,4,5 min 1\n\
         p1 led b2 of 2,3,4 isr 2,3,4 min 1\n\
         size 1000\n",
        &expect![[r#"
            OneConfirmation { topic: TopicName("t1"), replicas: 3 }
              reversible, None bytes: Setting { topic: TopicName("t1"), name: "min.insync.replicas", value: Some("2"), internal: false }
            SharedRack { partitions: 1, one_rack: 1 }
              costly, Some(2000) bytes: Balance { what: Replicas, bytes_max: None }
            more topics: 0, unchecked: None
        "#]],
    );
}

#[test]
fn missing_brokers_are_named_instead_of_a_change() {
    let cluster = "broker b4 fenced\n\
                   p0 led b1 of 1,2,3 isr 1,2,3 min 2\n\
                   p1..p9 led b1 of 1,2,3 isr 1,2,3 min 2\n";
    check(
        cluster,
        &expect![[r#"
        more topics: 0, unchecked: Some(BrokersDown({BrokerId(4)}))
    "#]],
    );

    let two = Cluster::parse("broker b1\nbroker b2\np0 led b1 of 1,2 isr 1,2 min 2\n").advise();
    assert!(
        matches!(two.advice[0].remedy, Remedy::Refused { .. }),
        "{two:?}"
    );
}

#[test]
fn hot_partition_is_left_to_the_producers() {
    check(
        "p0 led b1 of 1 isr 1 min 1\nsize 10000000000\n",
        &expect![[r#"
        FewReplicas { topic: TopicName("t1"), partitions: 1, replicas: 1, failures_before: 0, failures_after: 2 }
          costly, Some(20000000000) bytes: Replicas { topic: TopicName("t1"), count: 3, internal: false }
        [HotPartition { topic: "t1", number: 0, goal: Disk, percent: 300 }]
          Producers
        more topics: 0, unchecked: None
    "#]],
    );
}

#[test]
fn timeouts_of_unread_brokers_are_not_known() {
    let mut readings = Cluster::parse(&format!("{BROKERS}p0 led b1 of 1 isr 1\n")).readings;
    for (broker, ms) in [(1, "30000"), (2, "2000")] {
        let settings = BrokerSettings {
            effective: [("wait.ms".to_owned(), ms.to_owned())].into(),
            ..BrokerSettings::default()
        };
        readings
            .broker_settings
            .insert(BrokerId(broker), Arc::new(settings));
    }

    let compared = readings.compare_timeouts(&[("wait.ms", 2000)]);
    assert!(compared[0].too_long.iter().eq(&[BrokerId(1)]));
    assert!(compared[0].unknown.iter().eq(&[BrokerId(3)]));
}

#[test]
fn dead_broker_is_drained_unless_it_has_a_last_replica() {
    for (partition, expected) in [
        ("p0 led b1 of 1,2,4 isr 1,2 min 2", true),
        ("p0 led none of 1,2,4 isr 4 min 2", false),
    ] {
        let mut cluster = Cluster::parse(&format!("{BROKERS}broker b4 fenced\n{partition}\n"));
        cluster.work.dead.insert(BrokerId(4));

        let advice = cluster.advise().advice;
        let drains = advice
            .iter()
            .any(|one| matches!(one.problem, Problem::DeadBroker { .. }));
        assert_eq!(drains, expected, "{advice:?}");
    }
}
