//! Checks that no state of a cluster makes two answers contradict each other.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;

use super::tests::monitor_at;
use super::{AnswerSettings, Monitor};
use tanist_dry_run::what_if::{self, ClusterSnapshot};
use tanist_failover::fixture::parse;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::restart_check::RestartObjection;
use tanist_model::answer::risk::FailureForecast;
use tanist_model::answer::status::{BrokerView, StatusView};
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::Timestamp;
use tanist_model::change::restart::Interruption;
use tanist_model::operator::dry_run::WhatIf;
use tanist_model::operator::query::{
    FailureTarget, PartitionFilter, PartitionPage, PartitionQuery, RestartCheck,
};
use tanist_observe::partition_health::FreshFailures;

const BROKERS: i32 = 4;
const NOW: Timestamp = Timestamp(100_000_000);
const SETTINGS: AnswerSettings = AnswerSettings {
    log_end_offset_age_max: Duration::from_secs(12),
    replicas_min: 3,
};

/// Returns a partition in the format of the fixture: its replicas, and which of them are in sync.
fn partition(fenced: BTreeSet<i32>) -> impl Strategy<Value = String> {
    let brokers = Just((1..=BROKERS).collect::<Vec<i32>>()).prop_shuffle();
    let in_sync = proptest::collection::vec(any::<bool>(), 3);
    (brokers, 1..=3_usize, in_sync, 1..=3_u16).prop_map(
        move |(brokers, count, in_sync, min_isr)| {
            let replicas: Vec<i32> = brokers.into_iter().take(count).collect();
            let works = |(broker, in_sync): (&i32, &bool)| {
                (*in_sync && !fenced.contains(broker)).then_some(*broker)
            };
            let isr: Vec<i32> = replicas.iter().zip(&in_sync).filter_map(works).collect();
            let list = |ids: &[i32]| {
                ids.iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(",")
            };

            match isr.first() {
                Some(leader) => format!(
                    "led b{leader} of {} isr {} min {min_isr}",
                    list(&replicas),
                    list(&isr)
                ),
                // No replica works, so the partition has no leader. The last member of the ISR
                // stays in it, as in a cluster without eligible leader replicas (KIP-966).
                None => format!(
                    "led none of {0} isr {1} min {min_isr}",
                    list(&replicas),
                    replicas[0]
                ),
            }
        },
    )
}

/// Returns a cluster, and the brokers that do not respond although Kafka has not noticed it.
fn cluster() -> impl Strategy<Value = (String, BTreeSet<i32>)> {
    let some_brokers = || proptest::collection::btree_set(1..=BROKERS, 0..=2_usize);
    (some_brokers(), some_brokers()).prop_flat_map(|(fenced, silent)| {
        proptest::collection::vec(partition(fenced.clone()), 1..6).prop_map(move |partitions| {
            let state = |id: i32| if fenced.contains(&id) { " fenced" } else { "" };
            let brokers: String = (1..=BROKERS)
                .map(|id| format!("broker b{id} rack r{id}{}\n", state(id)))
                .collect();
            let partitions: String = partitions
                .iter()
                .enumerate()
                .map(|(number, text)| format!("p{number} {text}\n"))
                .collect();
            (brokers + &partitions, silent.clone())
        })
    })
}

/// Returns what `tanist whatif` says about a crash of this broker.
fn crash_forecast(monitor: &Monitor, status: &StatusView, broker: BrokerId) -> FailureForecast {
    let (mut snapshot, policy) = parse("");
    snapshot.metadata = Arc::clone(&monitor.readings.metadata.as_ref().unwrap().metadata);
    let failures = FreshFailures::of(&status.brokers, &monitor.readings);
    let cluster = ClusterSnapshot::new(snapshot, failures, &monitor.readings, &policy, 0);
    let question = WhatIf {
        failed: [FailureTarget::Broker(broker)].into(),
        ..WhatIf::default()
    };
    let OperatorResponse::WhatIf(view) = what_if::answer(&cluster, &question, |_, _| ()) else {
        panic!("{broker} is unknown")
    };
    view.expected().clone()
}

proptest! {
    #[test]
    fn answers_never_contradict_each_other((text, silent) in cluster()) {
        let monitor = monitor_at(NOW, &text);
        let brokers = silent
            .iter()
            .map(|id| BrokerView::silent(BrokerId(*id), Duration::from_secs(1)))
            .collect();
        let status = StatusView { brokers, ..StatusView::empty() };
        let risks = monitor.risks(&status, NOW, SETTINGS).unwrap();
        for broker in (1..=BROKERS).map(BrokerId) {
            let target: BTreeSet<FailureTarget> = [FailureTarget::Broker(broker)].into();
            let forecast = crash_forecast(&monitor, &status, broker);
            let check = RestartCheck { broker, interruption: Interruption::Forbidden };
            let restart = monitor.restart_check(check, &status, NOW, NOW, SETTINGS.log_end_offset_age_max);
            let stops = restart.reasons.iter().any(|reason| {
                matches!(
                    reason,
                    RestartObjection::Offline { .. }
                        | RestartObjection::UnderMinIsr { .. }
                        | RestartObjection::NoSpareReplica { .. }
                )
            });
            prop_assert_eq!(
                stops,
                forecast.stops_writes(),
                "restart and failure of {}: {:?}",
                broker,
                restart
            );
            prop_assert_eq!(&restart.relieved, &forecast.relieved);
            let is_listed = risks.failures.iter().any(|failure| failure.failed == target);
            prop_assert_eq!(
                is_listed,
                forecast.stops_writes(),
                "list of risks and failure of {}",
                broker
            );
            if restart.is_down {
                prop_assert!(
                    restart.may_restart && !forecast.stops_writes(),
                    "{} is down: {:?}",
                    broker,
                    restart
                );
            }
        }
        let stopped: u32 = monitor
            .impacts(&status, NOW)
            .iter()
            .flat_map(|impact| impact.topics.values())
            .sum();
        let query = PartitionQuery {
            topic: None,
            problem: None,
            filter: PartitionFilter::default(),
            page: PartitionPage::After(None),
        };
        let listed = monitor.partitions(&query, &status, NOW, SETTINGS.log_end_offset_age_max);
        if let OperatorResponse::Partitions(view) = listed {
            prop_assert_eq!(
                u64::from(stopped),
                u64::from(view.counts.offline + view.counts.under_min_isr)
            );
        }
    }
}
