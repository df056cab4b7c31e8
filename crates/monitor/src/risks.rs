//! Answers `tanist risks`: lists the cluster's weak points, and the partitions that would stop if a
//! broker or a rack failed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{AnswerSettings, Monitor};
use tanist_model::answer::impact::{Availability, TopicCounts};
use tanist_model::answer::risk::{FailureForecast, LeaderRemedy, Risk, RisksView};
use tanist_model::answer::status::StatusView;
use tanist_model::basics::exact::Minus;
use tanist_model::basics::ids::{BrokerId, Rack};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::replication::TightThrottle;
use tanist_model::kafka::authentication::CertificateExpiry;
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata, Partition, Topic};
use tanist_model::operator::query::{FailureTarget, Traffic};
use tanist_model::settings::topic::CLEANUP_POLICY;
use tanist_observe::applications::Application;
use tanist_observe::disk_growth::{NEARLY_FULL_PERCENT, disk_outlooks, tiered_topics};
use tanist_observe::forecast::{
    Forecast, brokers_without_rack, racks, single_brokers, topic_counts,
};
use tanist_observe::partition_health::FreshFailures;
use tanist_observe::readings::{CurrentMetadata, Readings};
use tanist_observe::tight_throttles::throttle_after_election;

/// A reassignment without progress for this long is reported as stalled. One that only waits for a
/// throttle or for a restarting broker continues within minutes.
const STALLED_AFTER: Duration = Duration::from_secs(600);

/// A certificate is reported as a risk if it expires within this time, and also has less than 1 /
/// `RENEW_WITHIN_PART` of its lifetime left. It should have been renewed by then.
const RENEW_WITHIN: Duration = Duration::from_secs(14 * 86_400);
const RENEW_WITHIN_PART: u32 = 6;

/// A disk that will be full within this time is reported as a risk. People need some days to
/// enlarge a disk.
const FILLS_WITHIN: Duration = Duration::from_hours(7 * 24);

/// Leadership is reported as uneven if a broker leads more than 1.3 times the average number of
/// partitions, and at least this many more than the average.
const UNEVEN_LEADERS_MIN: u32 = 10;

/// An answer lists at most this many failures. Otherwise it would be too long for clusters with
/// many brokers and topics.
const FAILURES_MAX: usize = 10;

impl Monitor {
    /// Returns all risks, or `None` if the metadata is not known yet.
    pub fn risks(
        &self,
        status: &StatusView,
        now: Timestamp,
        settings: AnswerSettings,
    ) -> Option<RisksView> {
        let current = self.readings.metadata.as_ref()?;
        let metadata = current.metadata.as_ref();
        let fresh = self.fresh_failures(status, now, settings.log_end_offset_age_max);
        let by_rack = rack_forecasts(metadata, &fresh);
        let mut risks = partition_risks(metadata, &fresh, settings.replicas_min);
        risks.extend(brokers_without_rack(metadata).map(|brokers| Risk::NoRack { brokers }));
        risks.extend(uneven_racks(metadata, &fresh, &by_rack));
        risks.extend(self.readings.no_offsets_topic().map(Risk::NoOffsetsTopic));
        risks.extend(
            self.readings
                .hidden_partitions()
                .map(Risk::HiddenPartitions),
        );
        risks.extend(controller_majority(&self.readings));
        risks.extend(disks(&self.readings, metadata));
        let (stalled, stalled_for) = self.reassignments.stalled(now, STALLED_AFTER);

        if !stalled.is_empty() {
            risks.push(Risk::StalledReassignment {
                stalled_for,
                topics: topic_counts(metadata, &stalled),
            });
        }

        risks.extend(state_not_compacted(&self.readings, metadata));
        let tight = throttle_after_election(&fresh.throttles, metadata, |_, _, _| true);
        risks.extend(throttle_left_behind(
            &self.readings,
            metadata,
            tight.as_ref(),
        ));
        risks.extend(tight.map(Risk::TightThrottle));
        risks.extend(uneven_leaders(current));
        risks.sort();
        let (failures, more_failures) = failures_that_stop_writes(metadata, &fresh, by_rack);
        Some(RisksView {
            now_wall_ms: status.now_wall_ms,
            impacts: self.impacts(status, now),
            risks,
            brokers: metadata
                .brokers
                .values()
                .filter(|broker| broker.state != BrokerState::Unregistered)
                .count(),
            failures,
            more_failures,
            metadata_age: now.since(current.confirmed_at),
            lacks_min_isr: metadata
                .topics
                .values()
                .any(|topic| topic.min_isr.is_none()),
            unavailable_probes: self
                .readings
                .unavailable_probes()
                .chain(status.unavailable_probes.iter().copied())
                .collect(),
        })
    }
}

/// Returns the certificates that have expired or expire soon.
pub fn expiring_certificates(
    certificates: impl IntoIterator<Item = CertificateExpiry>,
    now_wall_ms: u64,
) -> impl Iterator<Item = Risk> {
    let expires_soon = move |expiry: &CertificateExpiry| {
        let left = Duration::from_millis(expiry.wall_ms.saturating_sub(now_wall_ms));
        left < RENEW_WITHIN.min(expiry.lifetime / RENEW_WITHIN_PART)
    };
    let soon = certificates.into_iter().filter(expires_soon);
    soon.map(move |expiry| Risk::CertificateExpires {
        certificate: expiry.certificate,
        expires_wall_ms: expiry.wall_ms,
        has_expired: expiry.wall_ms < now_wall_ms,
    })
}

/// Forecasts the failure of each rack. Returns nothing if all brokers are in one rack, because
/// moving replicas could not lower that risk.
fn rack_forecasts(metadata: &ClusterMetadata, fresh: &FreshFailures) -> BTreeMap<Rack, Forecast> {
    let racks = racks(metadata);
    let has_several = racks
        .values()
        .any(|rack| Some(rack) != racks.values().next());
    if has_several {
        fresh.forecast_each(metadata, &racks)
    } else {
        BTreeMap::new()
    }
}

/// Finds the risks that the leader, the ISR and the replicas of each partition show.
fn partition_risks(
    metadata: &ClusterMetadata,
    fresh: &FreshFailures,
    replicas_min: u32,
) -> Vec<Risk> {
    let mut at_min_isr = Topics::default();
    let mut out_of_sync = BTreeSet::new();
    let mut internal_one_replica = Topics::default();
    let mut one_replica = Topics::default();
    let mut no_spare_replica = Topics::default();
    let mut replicas_needed = BTreeMap::new();
    let mut few_replicas = Topics::default();
    for row in metadata.partitions_with_topics() {
        let (id, partition, Some(topic)) = row else {
            continue;
        };

        let replicas = partition.replicas.len();
        let has_spare = partition.has_spare_replica(Some(topic));
        if has_spare && fresh.outlook(metadata, row).settled == Availability::AtMinIsr {
            at_min_isr.add(topic);
            let missing = partition
                .replicas
                .iter()
                .filter(|broker| !fresh.is_in_sync(id, partition, **broker));
            out_of_sync.extend(missing);
        }

        match replicas {
            1 if topic.internal => internal_one_replica.add(topic),
            1 => one_replica.add(topic),
            _ if !has_spare => {
                no_spare_replica.add(topic);
                replicas_needed.insert(
                    topic.name.as_str(),
                    u32::from(topic.min_isr.unwrap_or(1)) + 1,
                );
            }
            _ if u32::try_from(replicas).is_ok_and(|replicas| replicas < replicas_min) => {
                few_replicas.add(topic)
            }
            _ => {}
        }
    }

    let replicas_needed = replicas_needed
        .into_iter()
        .map(|(name, count)| (name.to_owned(), count))
        .collect();
    let risks = [
        at_min_isr.risk(|topics| Risk::AtMinIsr {
            topics,
            out_of_sync,
        }),
        internal_one_replica.risk(|topics| Risk::InternalTopicOneReplica { topics }),
        one_replica.risk(|topics| Risk::OneReplica { topics }),
        no_spare_replica.risk(|topics| Risk::NoSpareReplica {
            topics,
            replicas_needed,
        }),
        few_replicas.risk(|topics| Risk::FewReplicas {
            replicas_min,
            topics,
        }),
    ];

    risks.into_iter().flatten().collect()
}

/// The number of affected partitions of each topic.
#[derive(Default)]
struct Topics<'a>(BTreeMap<&'a str, u32>);

impl<'a> Topics<'a> {
    fn add(&mut self, topic: &'a Topic) {
        *self.0.entry(&topic.name).or_default() += 1;
    }

    fn risk(self, risk: impl FnOnce(TopicCounts) -> Risk) -> Option<Risk> {
        let counts: TopicCounts = self
            .0
            .into_iter()
            .map(|(name, count)| (name.to_owned(), count))
            .collect();
        (!counts.is_empty()).then(|| risk(counts))
    }
}

/// Finds partitions that survive the failure of any broker, but not that of one rack.
fn uneven_racks(
    metadata: &ClusterMetadata,
    fresh: &FreshFailures,
    by_rack: &BTreeMap<Rack, Forecast>,
) -> Vec<Risk> {
    let racks = racks(metadata);
    let mut risks = Vec::new();
    for (rack, forecast) in by_rack {
        let mut one_rack = Topics::default();
        let mut uneven: BTreeMap<bool, Topics<'_>> = BTreeMap::new();
        for id in forecast.offline.iter().chain(&forecast.under_min_isr) {
            let topic = metadata.topics.get(&id.topic);
            let (Some(partition), Some(topic)) = (metadata.partitions.get(id), topic) else {
                continue;
            };

            let is_in_rack = |broker: &BrokerId| {
                metadata
                    .brokers
                    .get(broker)
                    .is_some_and(|known| known.rack.as_ref() == Some(rack))
            };
            // The racks are not the reason if the partition stops only because of a throttle, or of a
            // broker that has failed already.
            let elsewhere = partition.replicas.iter().filter(|id| !is_in_rack(id));
            let lacks_replicas = elsewhere.count() < partition.min_isr(Some(topic)).unwrap_or(1);
            let present = fresh.outlook(metadata, (id, partition, Some(topic)));

            if partition.replicas.len() > 1 && partition.replicas.iter().all(is_in_rack) {
                one_rack.add(topic);
            } else if lacks_replicas && present.settled == Availability::Full {
                let can_be_spread = can_be_spread(partition, topic, &racks, by_rack.len());
                uneven.entry(can_be_spread).or_default().add(topic);
            }
        }

        risks.extend(one_rack.risk(|topics| Risk::OneRack {
            rack: rack.clone(),
            topics,
        }));
        for (can_be_spread, topics) in uneven {
            risks.extend(topics.risk(|topics| Risk::UnevenRacks {
                rack: rack.clone(),
                topics,
                can_be_spread,
            }));
        }
    }

    risks
}

/// Returns whether some rack has no replica of a partition, and the partition would survive the
/// failure of any rack if its replicas were spread evenly.
fn can_be_spread(
    partition: &Partition,
    topic: &Topic,
    racks: &BTreeMap<BrokerId, Rack>,
    rack_count: usize,
) -> bool {
    let replicas = &partition.replicas;
    let used: BTreeSet<&Rack> = replicas.iter().filter_map(|id| racks.get(id)).collect();
    let surviving = replicas.len().minus(replicas.len().div_ceil(rack_count));
    used.len() < rack_count && partition.min_isr(Some(topic)).unwrap_or(1) <= surviving
}

fn controller_majority(readings: &Readings) -> Option<Risk> {
    let voters = &readings.voters;
    let silent = readings.silent_controllers();
    let working = voters.len().minus(silent.len());
    let majority = voters.len() / 2 + 1;
    let is_at_risk = !voters.is_empty() && working <= majority;
    is_at_risk.then(|| Risk::ControllerMajority {
        voters: u32::try_from(voters.len()).unwrap_or(u32::MAX),
        silent,
    })
}

fn disks(readings: &Readings, metadata: &ClusterMetadata) -> Vec<Risk> {
    let mut risks = Vec::new();
    for (broker, dirs) in readings
        .log_dirs
        .iter()
        .filter(|(broker, _)| metadata.brokers.contains_key(broker))
    {
        for dir in dirs.dirs() {
            let broker = *broker;
            let path = dir.path.clone();
            if dir.offline {
                risks.push(Risk::LogDirOffline { broker, path });
            } else if let Some((_, free_bytes)) = dir.volume_bytes
                && let Some(used_percent) = dir.used_percent()
                && used_percent >= NEARLY_FULL_PERCENT
            {
                risks.push(Risk::VolumeFull {
                    broker,
                    path,
                    used_percent,
                    free_bytes,
                    tiered_topics: tiered_topics(readings, broker),
                });
            }
        }
    }

    let is_listed = |broker: BrokerId, risks: &[Risk]| {
        risks
            .iter()
            .any(|risk| matches!(risk, Risk::VolumeFull { broker: full, .. } if *full == broker))
    };
    if readings.daily_traffic.known_in().is_some() {
        return risks;
    }

    for outlook in disk_outlooks(readings, Traffic::PRESENT, |_, own| own) {
        let broker = outlook.broker;
        let volume = outlook.volume;
        if let Some(within) = outlook.full_after.filter(|after| *after < FILLS_WITHIN)
            && !is_listed(broker, &risks)
            && !readings.topic_settings.is_empty()
        {
            let free_bytes = volume.free();
            let mut growths: BTreeMap<_, u64> = BTreeMap::new();
            for (id, _) in readings
                .log_dirs
                .get(&broker)
                .map(|dirs| dirs.replica_sizes())
                .unwrap_or_default()
                .iter()
            {
                let growth = growths.entry(id.topic).or_default();
                *growth = growth.saturating_add(readings.daily_traffic.bytes_per_s(id));
            }

            let fastest = growths.into_iter().max_by_key(|(_, growth)| *growth);
            let fastest = fastest
                .and_then(|(id, growth)| Some((metadata.topics.get(&id)?.name.clone(), growth)));
            risks.push(Risk::VolumeFills {
                broker,
                within,
                free_bytes,
                fastest,
                tiered_topics: tiered_topics(readings, broker),
            });
        }
    }

    risks
}

fn state_not_compacted(readings: &Readings, metadata: &ClusterMetadata) -> Option<Risk> {
    let mut topics = BTreeSet::new();
    for (id, topic) in &metadata.topics {
        if Application::of_topic(&topic.name).is_some_and(Application::needs_compaction)
            && let Some(settings) = readings.topic_settings.get(id)
            && settings
                .get(CLEANUP_POLICY)
                .is_some_and(|policy| policy != "compact")
        {
            topics.insert(topic.name.clone());
        }
    }
    (!topics.is_empty()).then_some(Risk::StateNotCompacted { topics })
}

/// Returns a risk if topics still have a replication throttle although no reassignment runs. Leaves
/// out the topics in `tight`: they are reported under a worse risk with the same remedy.
fn throttle_left_behind(
    readings: &Readings,
    metadata: &ClusterMetadata,
    tight: Option<&TightThrottle>,
) -> Option<Risk> {
    let (_, reassigning) = readings.reassigning.as_ref()?;
    let topics: BTreeSet<String> = readings
        .throttled_topics()
        .filter_map(|id| Some(metadata.topics.get(id)?.name.clone()))
        .filter(|name| tight.is_none_or(|tight| !tight.topics.contains(name)))
        .collect();
    (reassigning.is_empty() && !topics.is_empty()).then_some(Risk::ThrottleLeftBehind { topics })
}

/// Returns a risk if one broker leads many more partitions than the average. Returns `None` while a
/// broker is not active, because the others then have to lead more than usual.
fn uneven_leaders(current: &CurrentMetadata) -> Option<Risk> {
    let metadata = current.metadata.as_ref();
    if metadata
        .brokers
        .values()
        .any(|broker| broker.state != BrokerState::Active)
    {
        return None;
    }

    let brokers = u32::try_from(metadata.brokers.len()).unwrap_or(u32::MAX);
    let leaders = current
        .loads
        .iter()
        .map(|(broker, load)| (load.partitions_led, *broker));
    let average = leaders
        .clone()
        .map(|(led, _)| led)
        .sum::<u32>()
        .checked_div(brokers)?;

    let is_uneven = |led: u32| {
        average.saturating_add(UNEVEN_LEADERS_MIN) <= led
            && average.saturating_mul(13) < led.saturating_mul(10)
    };
    let (leaders, broker) = leaders.max().filter(|(led, _)| is_uneven(*led))?;
    let mut preferred: BTreeMap<BrokerId, u32> = BTreeMap::new();
    for first in metadata
        .partitions
        .values()
        .filter_map(|partition| partition.replicas.first())
    {
        *preferred.entry(*first).or_default() += 1;
    }

    let remedy = if preferred.values().any(|led| is_uneven(*led)) {
        LeaderRemedy::ReassignReplicas
    } else {
        LeaderRemedy::ElectPreferredLeaders
    };
    Some(Risk::UnevenLeaders {
        broker,
        leaders,
        average,
        remedy,
    })
}

/// Returns forecasts for the brokers and racks whose failure would stop writes, the worst first.
/// Also returns how many more of them did not fit into the list.
fn failures_that_stop_writes(
    metadata: &ClusterMetadata,
    fresh: &FreshFailures,
    by_rack: BTreeMap<Rack, Forecast>,
) -> (Vec<FailureForecast>, u32) {
    let by_broker = fresh
        .forecast_each(metadata, &single_brokers(metadata))
        .into_iter();
    let by_broker = by_broker.map(|(broker, forecast)| (FailureTarget::Broker(broker), forecast));

    // The failure of a rack with one broker is the same as that of the broker.
    let brokers_in = |rack: &Rack| {
        metadata
            .brokers
            .values()
            .filter(|broker| broker.rack.as_ref() == Some(rack))
            .count()
    };
    let by_rack = by_rack.into_iter().filter(|(rack, _)| brokers_in(rack) > 1);
    let by_rack = by_rack.map(|(rack, forecast)| (FailureTarget::Rack(rack), forecast));
    let mut failures: Vec<_> = by_broker
        .chain(by_rack)
        .filter(|(_, forecast)| forecast.stops_writes())
        .collect();

    failures.sort_by_cached_key(|(target, forecast)| {
        (
            Reverse((forecast.offline.len(), forecast.under_min_isr.len())),
            target.clone(),
        )
    });
    let more = u32::try_from(failures.len().saturating_sub(FAILURES_MAX)).unwrap_or(u32::MAX);
    let listed = failures.into_iter().take(FAILURES_MAX);
    (
        listed
            .map(|(target, forecast)| forecast.by_topic([target].into(), metadata))
            .collect(),
        more,
    )
}
