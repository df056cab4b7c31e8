//! Checks the pages for large clusters, and for people with different roles.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strum::VariantArray as _;

use super::forms::{Attempt, carry_out, fingerprint};
use super::site::{Screen, Site, SiteOptions};
use crate::server::access::Visitor;
use tanist_model::answer::change::{ChangeSummary, ChangeView};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::{BrokerView, ObservationView, StatusView};
use tanist_model::audit::change::ChangeStatus;
use tanist_model::basics::ids::{
    BrokerId, LeaderEpoch, NodeId, PartitionId, Person, Rack, TopicId,
};
use tanist_model::basics::risk::Risk;
use tanist_model::basics::time::{LogTime, Timestamp};
use tanist_model::change::plan::{ChangePlan, ChangePreview};
use tanist_model::change::request::{ChangeCommand, ChangeRequest};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{
    Fact, MetadataLagState, MetadataReading, Observation, Reachability, ReadScope,
};
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata, Partition, Registration, Topic};
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_model::settings::people::UserRole;
use tanist_monitor::{AnswerSettings, SharedMonitor};
use tanist_text::render::sentences::{finding_label, problem};

const BROKERS: i32 = 200;
const TOPICS: i32 = 4000;
const PARTITIONS_PER_TOPIC: i32 = 50;
const NOW: Timestamp = Timestamp(60_000_000);

/// The size limit of a page in these tests. Many web sites have a start page of this size.
const PAGE_BYTES_MAX: usize = 500_000;

fn rack(broker: i32) -> Option<Rack> {
    Some(Rack(format!("r{}", broker % 3)))
}

fn metadata(topics: i32) -> ClusterMetadata {
    let mut metadata = ClusterMetadata::default();
    for id in 1..=BROKERS {
        let registration = Registration {
            rack: rack(id),
            state: BrokerState::Active,
        };
        metadata.brokers.insert(BrokerId(id), registration);
    }

    for number in 0..topics {
        let mut bytes = [0; 16];
        bytes[..4].copy_from_slice(&number.to_be_bytes());
        let topic = TopicId(bytes);
        metadata.topics.insert(
            topic,
            Topic {
                name: format!("topic-{number}"),
                internal: false,
                min_isr: Some(2),
            },
        );

        for partition in 0..PARTITIONS_PER_TOPIC {
            let first = number * PARTITIONS_PER_TOPIC + partition;
            let replicas = [first, first + 1, first + 2]
                .map(|broker| BrokerId(1 + broker % BROKERS))
                .to_vec();
            let isr = replicas.iter().copied().collect();
            let partition_id = PartitionId {
                topic,
                number: partition,
            };

            let leader = replicas.first().copied();
            let leader_epoch = LeaderEpoch(1);
            let elr = BTreeSet::new();
            let partition = Partition {
                leader,
                leader_epoch,
                replicas,
                isr,
                elr,
                reassigning: false,
            };

            metadata.partitions.insert(partition_id, partition);
        }
    }

    metadata
}

/// Returns the site of a node that knows this cluster.
fn site(metadata: ClusterMetadata) -> Site {
    site_with_finding(metadata, None)
}

/// All brokers respond, but the nodes have this finding about b1.
fn site_with_finding(metadata: ClusterMetadata, finding: Option<FindingKind>) -> Site {
    let monitor = SharedMonitor::default();
    let registered = metadata.brokers.clone();
    let reading = MetadataReading {
        metadata: Arc::new(metadata),
        sources: [].into(),
        sent_at: NOW,
        scope: ReadScope::Cluster,
    };
    monitor.with(|monitor| {
        monitor.note(&Observation {
            at: NOW,
            fact: Fact::ClusterMetadata(reading),
        })
    });

    monitor.with(|monitor| monitor.sample_brokers(NOW, 0, Duration::from_secs(10)));
    let responding = ObservationView {
        reachability: Reachability::Reachable,
        unchanged_for: Duration::ZERO,
        metadata_lag: MetadataLagState::CaughtUp,
    };
    let brokers = (1..=BROKERS).map(|id| BrokerView {
        rack: registered[&BrokerId(id)].rack.clone(),
        state: registered[&BrokerId(id)].state,
        partitions_led: 1000,
        replicas: 3000,
        trouble: None,
        finding: if id == 1 { finding } else { None },
        observations: BTreeMap::from([(NodeId(1), responding)]),
        ..BrokerView::silent(BrokerId(id), Duration::ZERO)
    });

    let status = StatusView {
        brokers: brokers.collect(),
        ..StatusView::empty()
    };
    let settings = AnswerSettings {
        log_end_offset_age_max: Duration::from_secs(10),
        replicas_min: 3,
    };
    let answer = Arc::new(
        move |request: OperatorRequest| -> futures::future::BoxFuture<'static, OperatorResponse> {
            let answer = match &request.body {
                RequestBody::Status => OperatorResponse::Status(Box::new(status.clone())),
                body => monitor.with(|monitor| monitor.answer(body, &status, NOW, NOW, settings)),
            };
            Box::pin(async move { answer })
        },
    );

    Site::new(
        answer,
        Visitor::new(Person("olga".to_owned()), UserRole::Admin),
        SiteOptions::default(),
    )
}

#[tokio::test]
#[cfg_attr(not(feature = "soak"), ignore = "is slow")]
async fn pages_stay_small_with_200_brokers_and_200_000_partitions() {
    let site = site(metadata(TOPICS));
    let topic = "topic-7".parse().unwrap();
    for screen in [
        Screen::Cluster,
        Screen::Alerts,
        Screen::Broker(BrokerId(7)),
        Screen::Topic(topic),
    ] {
        let Ok(page) = site.show(&screen).await else {
            panic!("{screen:?} has no answer")
        };
        let html = page.html(None);
        assert!(
            html.len() < PAGE_BYTES_MAX,
            "{screen:?} has {} bytes",
            html.len()
        );
    }
}

#[tokio::test]
async fn rack_with_the_only_replica_of_a_partition_is_not_safe_to_lose() {
    let mut metadata = metadata(1);
    let partition = metadata.partitions.first_entry().unwrap().into_mut();
    partition.replicas.truncate(1);
    partition.isr = partition.replicas.iter().copied().collect();
    let site = site(metadata);

    let Ok(page) = site.show(&Screen::Cluster).await else {
        panic!("the page has no answer")
    };

    let page = page.html(None);

    let shown = |rack: &str| {
        let (_, after) = page.split_once(&format!("Rack {rack}</h2>")).unwrap();
        after.split("</p>").next().unwrap().to_owned()
    };
    assert!(
        shown("r1").contains("1 topic depends on it"),
        "{}",
        shown("r1")
    );

    assert!(shown("r2").contains("Safe to lose"), "{}", shown("r2"));
    assert!(page.contains("fails now, 1 partition of topic-0 has no leader."));
}

#[tokio::test]
async fn no_rack_is_safe_to_lose_if_a_broker_has_none() {
    let mut metadata = metadata(1);
    metadata.brokers.get_mut(&BrokerId(BROKERS)).unwrap().rack = None;
    let site = site(metadata);

    let cluster = page_at(&site, "/").await;
    assert!(!cluster.contains("Safe to lose"));
    assert!(cluster.contains("Risk not known"));
    let alerts = page_at(&site, "/alerts").await;
    assert!(alerts.contains("b200</a> has no rack"));
    assert!(alerts.contains("For a rack, this is not known"));
}

#[tokio::test]
async fn broker_with_a_finding_never_looks_healthy() {
    for &kind in FindingKind::VARIANTS {
        let site = site_with_finding(metadata(1), Some(kind));
        let label = finding_label(kind);
        let (card, colour) = if kind.needs_failover() {
            ("down", "bad")
        } else {
            ("doubted", "warn")
        };

        let cluster = page_at(&site, "/").await;
        assert_eq!(cluster.matches(&format!("broker {card}")).count(), 1);
        assert!(cluster.contains(&format!("{colour}\">{label}<")), "{kind}");
        let partitions = page_at(&site, "/partitions?search=topic-0").await;
        assert!(partitions.contains(label), "{kind}");
        let broker = page_at(&site, "/brokers/b1").await.to_lowercase();
        let said = problem(kind, BrokerId(1)).to_lowercase();
        assert!(headline(&broker).contains(&said), "{kind}");
    }
}

async fn page_at(site: &Site, address: &str) -> String {
    let screen =
        Screen::at(&address.parse().unwrap()).unwrap_or_else(|| panic!("{address} is no page"));
    let Ok(page) = site.show(&screen).await else {
        panic!("{address} has no answer")
    };
    page.html(None)
}

fn headline(page: &str) -> &str {
    page.split_once("</h1>")
        .unwrap()
        .0
        .rsplit_once('>')
        .unwrap()
        .1
}

/// Returns a cluster with 2,000 partitions. 7 of them refuse writes, and `__consumer_offsets` has
/// one replica.
fn troubled_site() -> Site {
    let mut metadata = metadata(40);
    for (_, partition) in metadata.partitions.iter_mut().skip(50).take(7) {
        partition.isr = partition.leader.into_iter().collect();
    }

    *metadata.topics.first_entry().unwrap().get_mut() = Topic {
        name: "__consumer_offsets".to_owned(),
        internal: true,
        min_isr: Some(1),
    };
    for (_, partition) in metadata.partitions.iter_mut().take(50) {
        partition.replicas.truncate(1);
        partition.isr = partition.replicas.iter().copied().collect();
    }

    site(metadata)
}

#[tokio::test]
async fn each_number_leads_to_as_many_partitions() {
    let site = troubled_site();
    let mut links = Vec::new();
    for address in [
        "/alerts",
        "/brokers/b52",
        "/topics",
        "/topics/topic-1",
        "/partitions",
    ] {
        let page = page_at(&site, address).await;
        let counted = page.split("<a class=\"counted\" href=\"").skip(1).take(3);
        let counted: Vec<_> = counted
            .map(|link| link.split_once("</a>").unwrap().0.replace("&amp;", "&"))
            .collect();
        assert!(!counted.is_empty(), "{address}");
        links.extend(counted);
    }

    for (address, count) in links.iter().map(|link| link.split_once("\">").unwrap()) {
        let page = page_at(&site, address).await;
        assert!(
            headline(&page).split(' ').any(|word| word == count),
            "{address}: {count}, {}",
            headline(&page)
        );
        assert_eq!(
            page.matches("<tr id=\"partition-").count(),
            count.parse::<usize>().unwrap().min(20),
            "{address}"
        );
    }

    assert!(
        page_at(&site, "/")
            .await
            .contains("href=\"/partitions?problem=under_min_isr\">7</a>")
    );
}

#[tokio::test]
async fn charts_show_what_is_known_and_say_what_is_not() {
    let page = page_at(&troubled_site(), "/brokers/b52").await;
    assert!(
        page.contains("Partitions that it leads, b52: now 10, highest 10."),
        "{page}"
    );
    assert!(page.contains("Response time, b52: now not known"), "{page}");
    assert_eq!(
        page.matches("<path class=\"line\" d=\"M").count(),
        1,
        "{page}"
    );
}

#[tokio::test]
async fn search_finds_parts_of_names_and_single_partitions() {
    let site = troubled_site();
    for (text, expected) in [
        ("OFFS", "50 partitions match “OFFS”."),
        ("topic-17+49", "1 partition matches “topic-17-49”."),
        ("topic-17", "topic-17 accepts writes on all 50 partitions."),
        ("tpoic", "No partition matches “tpoic”."),
    ] {
        assert_eq!(
            headline(&page_at(&site, &format!("/partitions?search={text}")).await),
            expected
        );
    }
}

#[tokio::test]
async fn advice_is_a_button_for_operators_and_readers_get_no_control() {
    let site = troubled_site();
    let label = "Set the replicas of topic __consumer_offsets to 3</button>";
    assert!(page_at(&site, "/alerts").await.contains(label));
    let reader = site.seen_by(Visitor::new(Person("rita".to_owned()), UserRole::Reader));
    for address in [
        "/",
        "/alerts",
        "/changes",
        "/brokers/b7",
        "/topics/topic-1",
        "/settings",
    ] {
        let page = page_at(&reader, address).await;
        let buttons = page.matches("<button").count() - page.matches(">Search</button>").count();
        assert_eq!(buttons + page.matches("<select").count(), 0, "{address}");
        assert_eq!(
            page.contains("type=\"radio\""),
            page.contains("<fieldset class=\"choice\" disabled>"),
            "{address}"
        );
    }
}

#[tokio::test]
async fn one_click_approves_only_the_plan_that_was_shown() {
    let request = ChangeRequest::Drain {
        broker: BrokerId(1),
    };
    let plan = |risk| ChangePlan {
        request: request.clone(),
        risk,
        steps: Vec::new(),
        finally: None,
        preview: ChangePreview::default(),
        warnings: Vec::new(),
    };

    let status = ChangeStatus::AwaitingApproval {
        expires_at: LogTime(0),
        doubt: None,
    };
    let summary = ChangeSummary {
        by: Person("olga".to_owned()).into(),
        status,
        ..ChangeSummary::sample(request.clone())
    };

    let recorded = Arc::new(plan(Risk::Costly));
    let view = ChangeView {
        summary,
        plan: recorded,
        replaces: None,
        overlaps: Vec::new(),
        topics: BTreeMap::new(),
        effect: None,
        review: None,
    };

    let seen_with = |risk| {
        fingerprint(&ChangeView {
            plan: Arc::new(plan(risk)),
            ..view.clone()
        })
    };
    for (seen, expected) in [(Risk::Costly, 1), (Risk::Reversible, 0)] {
        let approvals = Arc::new(Mutex::new(0));
        let counter = Arc::clone(&approvals);
        let view = view.clone();
        let answer = Arc::new(
            move |sent: OperatorRequest| -> futures::future::BoxFuture<'static, OperatorResponse> {
                let approves = matches!(
                    sent.body,
                    RequestBody::Change(ChangeCommand::Approve { .. })
                );
                let json = serde_json::to_string(&sent.body).unwrap();
                assert_eq!(json.contains("OPS-7"), approves, "{json}");
                *counter.lock().unwrap() += u32::from(approves);
                Box::pin(std::future::ready(OperatorResponse::Change(Box::new(
                    view.clone(),
                ))))
            },
        );

        let visitor = Visitor::new(Person("olga".to_owned()), UserRole::Approver);
        let attempt = Attempt {
            request: None,
            seen_plan: Some(seen_with(seen)),
            approval_reason: "OPS-7".parse().ok(),
            back: "/".to_owned(),
        };

        let propose = RequestBody::Change(ChangeCommand::propose(request.clone()));
        carry_out(
            &Site::new(answer, visitor, SiteOptions::default()),
            propose,
            attempt,
        )
        .await;
        assert_eq!(*approvals.lock().unwrap(), expected, "{seen:?}");
    }
}
