//! Finds brokers that respond, but do not do their work. Kafka notices none of this.
//!
//! Tanist writes no test records, but watches the clients' own traffic. A failure that no traffic
//! reveals makes no client wait either. `readings/fetching.rs` judges leaders and followers, and
//! `rules.rs` judges disks. `samples.rs` reads a few partitions every second while they look
//! suspicious. The result is this node's vote, not a finding.

mod rules;
mod samples;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::TrackerUpdate;
use crate::readings::{GrayEvidence, Readings};
use rules::{LagEpisode, STALLED_AFTER};
use tanist_failover::timing::{RECOVERS_WITHIN, REPLICATED_WITHIN, ROUND_INTERVAL, SETTLES_WITHIN};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::{Timestamp, truncate_to_ms};
use tanist_model::failover::finding_kind::{FindingKind, GrayFailure};
use tanist_model::failover::observation::{Fact, MetadataLagState, Observation, ProbeRequest};
use tanist_model::kafka::metadata::ClusterMetadata;

/// If at least this many partitions get a new leader at once, they get as much time to settle as
/// after a broker's start. Brokers apply all elections of one batch before the first of these
/// partitions works.
const MANY_LEADERS: usize = 100;

/// What the other probes show of a broker.
#[derive(Debug, Clone, Copy)]
pub(super) struct BrokerSigns {
    /// Since when it has responded to pings without a long pause. `None` if it does not respond
    /// now.
    pub(super) responding_since: Option<Timestamp>,
    pub(super) metadata_lag: MetadataLagState,
}

#[derive(Debug, Clone, Default)]
pub(super) struct GrayFailures {
    check_due_at: Timestamp,
    sample_due_at: Timestamp,
    /// The last metadata.
    metadata: Option<Arc<ClusterMetadata>>,
    /// For each partition with a new leader epoch, the time until which the epoch change alone may
    /// keep its high watermark from moving.
    partitions_settled_at: BTreeMap<PartitionId, Timestamp>,
    lags: BTreeMap<BrokerId, LagEpisode>,
    /// When each broker last lagged in the metadata log for a suspiciously long time. Up to that
    /// time, the lag explains why the broker did not fetch.
    lagged_at: BTreeMap<BrokerId, Timestamp>,
    current: BTreeMap<BrokerId, GrayEvidence>,
    last_seen_at: BTreeMap<BrokerId, Timestamp>,
}

impl GrayFailures {
    /// Must be called after `readings` has noted the observation.
    pub(super) fn note(&mut self, observation: &Observation, readings: &Readings) {
        match &observation.fact {
            Fact::ClusterMetadata(_) => self.note_leaders(observation.at, readings),
            Fact::Forwarded { broker, sent_at } => {
                if let Some(lag) = self.lags.get_mut(broker) {
                    lag.note_forwarded(*sent_at, observation.at);
                }
            }
            _ => {}
        }
    }

    /// Gives each partition that is new or has a new leader epoch some time to settle. Until that
    /// time, waiting writes in this partition are no evidence against a broker. Other partitions
    /// are not affected.
    fn note_leaders(&mut self, now: Timestamp, readings: &Readings) {
        let Some(current) = &readings.metadata else {
            return;
        };

        self.partitions_settled_at
            .retain(|_, at| now.since(*at) < samples::SAMPLED_FOR);
        let before = self.metadata.replace(Arc::clone(&current.metadata));
        let Some(before) = before.filter(|before| !Arc::ptr_eq(before, &current.metadata)) else {
            return;
        };

        let mut touched = Vec::new();
        let mut new_leaders = 0;
        // Both lists are sorted, so one pass over each is enough.
        let mut known = before.partitions.iter().peekable();
        for (id, partition) in &current.metadata.partitions {
            while known.next_if(|(known_id, _)| *known_id < id).is_some() {}
            let old = known
                .next_if(|(known_id, _)| *known_id == id)
                .map(|(_, old)| old);
            if old.is_none_or(|old| old.leader_epoch != partition.leader_epoch) {
                touched.push(*id);
            }

            let old_leader = old.and_then(|old| old.leader);
            if old_leader != partition.leader {
                new_leaders += usize::from(partition.leader.is_some());
                if let Some(broker) = old_leader {
                    self.forget_failure_as_leader(broker);
                }
            }
        }

        let settled_at = now.plus(if new_leaders < MANY_LEADERS {
            SETTLES_WITHIN
        } else {
            RECOVERS_WITHIN
        });
        for id in touched {
            let at = self.partitions_settled_at.entry(id).or_default();
            *at = settled_at.max(*at);
        }

        let brokers = &current.loads;
        self.last_seen_at
            .retain(|broker, _| brokers.contains_key(broker));
    }

    /// Forgets evidence that may rest on partitions which the broker no longer leads.
    fn forget_failure_as_leader(&mut self, broker: BrokerId) {
        if self
            .current
            .get(&broker)
            .is_some_and(|evidence| evidence.kind != FindingKind::DiskStalled)
        {
            self.current.remove(&broker);
        }
    }

    /// Judges the brokers, and returns the probes that the next check needs. Must be called
    /// regularly.
    pub(super) fn tick(
        &mut self,
        now: Timestamp,
        signs: impl Iterator<Item = (BrokerId, BrokerSigns)>,
        readings: &Readings,
    ) -> TrackerUpdate {
        if now < self.check_due_at {
            return TrackerUpdate::default();
        }

        self.check_due_at = now.plus(ROUND_INTERVAL);
        let signs: BTreeMap<BrokerId, BrokerSigns> = signs.collect();
        self.note_lags(now, &signs);

        let evidence = self.judge(now, &signs, readings);
        let changed = !votes(&evidence).eq(votes(&self.current));
        for broker in evidence.keys() {
            self.last_seen_at.insert(*broker, now);
        }
        self.current = evidence;

        TrackerUpdate {
            changed,
            probes: self.probes(now, &signs, readings),
        }
    }

    /// Notes since when each broker has lagged in the metadata log. A lag ends only when the broker
    /// is known to have caught up. An unknown state does not end it, because the state is unknown
    /// for a second after each change of the active controller.
    fn note_lags(&mut self, now: Timestamp, signs: &BTreeMap<BrokerId, BrokerSigns>) {
        self.lags.retain(|broker, _| {
            signs
                .get(broker)
                .is_some_and(|own| own.metadata_lag != MetadataLagState::CaughtUp)
        });

        for (broker, own) in signs {
            if !own.metadata_lag.is_lagging() {
                continue;
            }

            let lag = self.lags.entry(*broker).or_insert(LagEpisode {
                began_at: now,
                since: now,
                forwards_since: None,
            });
            lag.since = lag.since.max(own.responding_since.unwrap_or_default());
            lag.forwards_since = lag.forwards_since.filter(|at| lag.is_suspicious(*at));
        }

        self.lagged_at
            .retain(|broker, _| signs.contains_key(broker));
        for (broker, lag) in &self.lags {
            if lag.is_suspicious(now) {
                self.lagged_at.insert(*broker, now);
            }
        }
    }

    fn judge(
        &self,
        now: Timestamp,
        signs: &BTreeMap<BrokerId, BrokerSigns>,
        readings: &Readings,
    ) -> BTreeMap<BrokerId, GrayEvidence> {
        let mut evidence = BTreeMap::new();

        evidence.extend(
            readings.fetching_votes(&self.partitions_settled_at, |broker| {
                self.works_since(broker, signs)
            }),
        );

        for (&broker, &lag) in &self.lags {
            // If several responding brokers begin to lag together, the controller or its network is
            // a more likely cause than their disks. Brokers in one rack can share their storage,
            // though, so they are blamed once the lag has lasted until the deadline.
            let is_overdue = readings
                .stuck_deadline()
                .is_some_and(|deadline| now.since(lag.since) >= deadline);
            let has_other_cause = self
                .lagging_with(broker, lag, now, signs)
                .any(|other| !is_overdue || !share_rack(broker, other, readings));
            if !responds(broker, signs) || has_other_cause {
                continue;
            }

            let lags_now = signs
                .get(&broker)
                .is_some_and(|own| own.metadata_lag.is_lagging());
            if (self.votes_for(FindingKind::DiskStalled, broker) || lags_now)
                && let Some(stalled) = rules::stalled_disk(broker, lag, now, readings)
            {
                evidence.insert(
                    broker,
                    GrayEvidence {
                        is_overdue,
                        ..stalled
                    },
                );
            }
        }

        evidence
    }

    /// Returns the other brokers that respond, and began to lag at about the same time.
    fn lagging_with(
        &self,
        broker: BrokerId,
        lag: LagEpisode,
        now: Timestamp,
        signs: &BTreeMap<BrokerId, BrokerSigns>,
    ) -> impl Iterator<Item = BrokerId> {
        self.lags.iter().filter_map(move |(&other, other_lag)| {
            let apart = Duration::max(
                lag.began_at.since(other_lag.began_at),
                other_lag.began_at.since(lag.began_at),
            );
            let lags_too =
                other != broker && responds(other, signs) && other_lag.is_suspicious(now);
            (lags_too && apart < STALLED_AFTER).then_some(other)
        })
    }

    fn votes_for(&self, kind: FindingKind, broker: BrokerId) -> bool {
        self.current
            .get(&broker)
            .is_some_and(|evidence| evidence.kind == kind)
    }

    /// Returns since when a broker has worked undisturbed: the end of its last pause, or of its
    /// last lag in the metadata log. Either one also stops its replication.
    ///
    /// Stalled replication is held against the broker only from this time on. So a disturbance
    /// delays a finding, but never hides one. Returns `None` if the broker does not respond: the
    /// ping timeout handles that case (decision 11).
    fn works_since(
        &self,
        broker: BrokerId,
        signs: &BTreeMap<BrokerId, BrokerSigns>,
    ) -> Option<Timestamp> {
        let responding_since = signs.get(&broker)?.responding_since?;
        let lagged_at = self.lagged_at.get(&broker).copied().unwrap_or_default();

        Some(responding_since.max(lagged_at))
    }

    fn probes(
        &mut self,
        now: Timestamp,
        signs: &BTreeMap<BrokerId, BrokerSigns>,
        readings: &Readings,
    ) -> Vec<ProbeRequest> {
        if now < self.sample_due_at {
            return Vec::new();
        }

        let mut sample = samples::of_high_watermarks(now, &self.partitions_settled_at, readings);
        samples::add_unmeasured_lags(&mut sample, &self.partitions_settled_at, now, readings);
        samples::add_trials(&mut sample, now, readings);
        let mut probes = Vec::new();
        for (broker, lag) in &self.lags {
            if !responds(*broker, signs) || !lag.is_suspicious(now) {
                continue;
            }

            let busy = samples::of_lagging_broker(*broker, *lag, now, readings);
            if !self.votes_for(FindingKind::DiskStalled, *broker) && !busy.is_empty() {
                sample.entry(*broker).or_default().extend(busy);
                probes.push(ProbeRequest::Forwarding(*broker));
            }
        }

        sample.retain(|broker, _| responds(*broker, signs));
        if !sample.is_empty() {
            self.sample_due_at = now.plus(REPLICATED_WITHIN);
            probes.push(ProbeRequest::Sample(sample));
        }

        probes
    }

    pub(super) fn of(&self, broker: BrokerId, now: Timestamp) -> Option<GrayFailure> {
        let GrayEvidence {
            kind,
            since,
            partitions,
            is_certain,
            is_overdue,
        } = *self.current.get(&broker)?;
        let partitions = u32::try_from(partitions).unwrap_or(u32::MAX);

        Some(GrayFailure {
            kind,
            lasts: truncate_to_ms(now.since(since)),
            partitions,
            is_certain,
            is_overdue,
        })
    }

    /// Returns how long ago the broker last had a gray failure.
    pub(super) fn ago(&self, broker: BrokerId, now: Timestamp) -> Option<Duration> {
        self.last_seen_at
            .get(&broker)
            .map(|at| truncate_to_ms(now.since(*at)))
    }
}

fn responds(broker: BrokerId, signs: &BTreeMap<BrokerId, BrokerSigns>) -> bool {
    signs
        .get(&broker)
        .is_some_and(|own| own.responding_since.is_some())
}

fn share_rack(one: BrokerId, other: BrokerId, readings: &Readings) -> bool {
    let [first, second] =
        [one, other].map(|broker| readings.metadata()?.brokers.get(&broker)?.rack.as_ref());
    first.is_some() && first == second
}

/// Returns the parts of the evidence that make up this node's votes. When they change, the other
/// nodes get a report at once.
fn votes(
    evidence: &BTreeMap<BrokerId, GrayEvidence>,
) -> impl Iterator<Item = (BrokerId, FindingKind, bool, bool)> {
    evidence.iter().map(|(broker, evidence)| {
        (
            *broker,
            evidence.kind,
            evidence.is_certain,
            evidence.is_overdue,
        )
    })
}
