//! Checks the pages for large clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::site::{Screen, Site, SiteOptions};
use crate::api::access::Visitor;
use tanist_core::monitor::{AnswerSettings, SharedMonitor};
use tanist_model::ids::{BrokerId, LeaderEpoch, PartitionId, Person, Rack, TopicId};
use tanist_model::observation::{Fact, Observation, TopologyReading};
use tanist_model::operator::view::{BrokerView, StatusView};
use tanist_model::operator::{OperatorRequest, OperatorResponse, RequestBody, UserRole};
use tanist_model::time::Timestamp;
use tanist_model::topology::{BrokerState, Partition, Registration, Topic, Topology};

const BROKERS: i32 = 200;
const TOPICS: i32 = 4000;
const PARTITIONS_PER_TOPIC: i32 = 50;
const NOW: Timestamp = Timestamp(60_000_000);

/// A page must not be larger than the start pages of many web sites.
const PAGE_BYTES_MAX: usize = 500_000;

fn rack(broker: i32) -> Option<Rack> {
    Some(Rack(format!("r{}", broker % 3)))
}

fn topology(topics: i32) -> Topology {
    let mut topology = Topology::default();
    for id in 1..=BROKERS {
        let registration = Registration { rack: rack(id), state: BrokerState::Active };
        topology.brokers.insert(BrokerId(id), registration);
    }
    for number in 0..topics {
        let mut bytes = [0; 16];
        bytes[..4].copy_from_slice(&number.to_be_bytes());
        let topic = TopicId(bytes);
        topology.topics.insert(topic, Topic { name: format!("topic-{number}"), internal: false, min_isr: Some(2) });
        for partition in 0..PARTITIONS_PER_TOPIC {
            let first = number * PARTITIONS_PER_TOPIC + partition;
            let replicas = [first, first + 1, first + 2].map(|broker| BrokerId(1 + broker % BROKERS)).to_vec();
            let isr = replicas.iter().copied().collect();
            let partition_id = PartitionId { topic, number: partition };
            let leader = replicas.first().copied();
            let (leader_epoch, elr) = (LeaderEpoch(1), BTreeSet::new());
            let partition = Partition { leader, leader_epoch, replicas, isr, elr, reassigning: false };
            topology.partitions.insert(partition_id, partition);
        }
    }
    topology
}

/// Returns the site of a node that knows this cluster.
fn site(topology: Topology) -> Site {
    let monitor = SharedMonitor::default();
    let reading = TopologyReading { topology: Arc::new(topology), sources: [].into(), sent_at: NOW };
    monitor.with(|monitor| monitor.note(&Observation { at: NOW, fact: Fact::Topology(reading) }));
    let brokers = (1..=BROKERS).map(|id| BrokerView {
        rack: rack(id),
        partitions_led: 1000,
        replicas: 3000,
        trouble: None,
        observations: BTreeMap::new(),
        ..BrokerView::silent(BrokerId(id), Duration::ZERO)
    });
    let status = StatusView { brokers: brokers.collect(), ..StatusView::empty() };
    let settings = AnswerSettings { log_end_age_max: Duration::from_secs(10), replicas_min: 3 };
    let answer = Arc::new(move |request: OperatorRequest| -> futures::future::BoxFuture<'static, OperatorResponse> {
        let answer = match &request.body {
            RequestBody::Status => OperatorResponse::Status(Box::new(status.clone())),
            body => monitor.with(|monitor| monitor.answer(body, &status, (NOW, NOW), settings)),
        };
        Box::pin(async move { answer })
    });
    Site::new(answer, Visitor { person: Person("olga".to_owned()), role: UserRole::Admin }, SiteOptions::default())
}

#[tokio::test]
async fn pages_stay_small_with_200_brokers_and_200_000_partitions() {
    let site = site(topology(TOPICS));
    let topic = "topic-7".parse().unwrap();
    for screen in [Screen::Cluster, Screen::Alerts, Screen::Broker(BrokerId(7)), Screen::Topic(topic)] {
        let Ok(page) = site.show(&screen).await else { panic!("{screen:?} has no answer") };
        let html = page.html(None);
        assert!(html.len() < PAGE_BYTES_MAX, "{screen:?} has {} bytes", html.len());
    }
}

#[tokio::test]
async fn rack_with_the_only_replica_of_a_partition_is_not_safe_to_lose() {
    let mut topology = topology(1);
    let partition = topology.partitions.first_entry().unwrap().into_mut();
    partition.replicas.truncate(1);
    partition.isr = partition.replicas.iter().copied().collect();
    let site = site(topology);

    let Ok(page) = site.show(&Screen::Cluster).await else { panic!("the page has no answer") };
    let page = page.html(None);

    let shown = |rack: &str| {
        let (_, after) = page.split_once(&format!("Rack {rack}</h2>")).unwrap();
        after.split("</p>").next().unwrap().to_owned()
    };
    assert!(shown("r1").contains("1 topic depends on it"), "{}", shown("r1"));
    assert!(shown("r2").contains("Safe to lose"), "{}", shown("r2"));
    assert!(page.contains("If b1 fails now, 1 partition of topic-0 has no leader."));
}
