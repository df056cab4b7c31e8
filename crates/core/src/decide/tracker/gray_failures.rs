//! Finds brokers that answer, but do not do their work. Kafka notices none of this.
//!
//! Tanist writes no test records. The clients' own traffic is the probe: where they do not write,
//! they do not wait either. `rules` judges the log ends and high watermarks, and `samples` reads a
//! few of them every second while they look suspicious. The result is this node's vote, not a
//! finding.

mod rules;
mod samples;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::TrackerUpdate;
use crate::decide::readings::{Readings, WaitingPartition};
use crate::decide::timing::{COPIED_WITHIN, ROUND_INTERVAL, SETTLES_WITHIN};
use rules::{GrayEvidence, LagEpisode, STALLED_AFTER, WRITES_STOPPED_AFTER};
use tanist_model::finding::{FindingKind, GrayFailure};
use tanist_model::ids::{BrokerId, PartitionId};
use tanist_model::observation::{Fact, MetadataLagState, Observation, ProbeRequest};
use tanist_model::time::{Timestamp, truncate_to_ms};
use tanist_model::topology::Topology;

/// How long healthy brokers may hold back high watermarks after a start, or after [`MANY_LEADERS`]
/// have changed.
const RECOVERS_WITHIN: Duration = Duration::from_secs(60);
const MANY_LEADERS: usize = 100;

/// What the other probes show of a broker.
#[derive(Debug, Clone, Copy)]
pub(super) struct BrokerSigns {
    /// Since when it has answered pings without a long pause. `None` if it does not answer now.
    pub(super) answers_since: Option<Timestamp>,
    pub(super) metadata_lag: MetadataLagState,
}

#[derive(Debug, Clone, Default)]
pub(super) struct GrayFailures {
    check_due_at: Timestamp,
    sample_due_at: Timestamp,
    /// The last metadata.
    topology: Option<Arc<Topology>>,
    /// For partitions with a new leader epoch: until then, their high watermark may stand still for
    /// that reason.
    partitions_settled_at: BTreeMap<PartitionId, Timestamp>,
    /// The latest of these times for the partitions that each broker has gained.
    leaders_settled_at: BTreeMap<BrokerId, Timestamp>,
    lags: BTreeMap<BrokerId, LagEpisode>,
    /// When each broker last had a lasting lag. Until then, that explains why it did not copy.
    lagged_at: BTreeMap<BrokerId, Timestamp>,
    /// The brokers to which clients had stopped writing, according to their last regular reading.
    without_writes: BTreeMap<BrokerId, GrayEvidence>,
    current: BTreeMap<BrokerId, GrayEvidence>,
    last_seen_at: BTreeMap<BrokerId, Timestamp>,
}

impl GrayFailures {
    /// Must be called after `readings` has noted the observation.
    pub(super) fn note(&mut self, observation: &Observation, readings: &Readings) {
        match &observation.fact {
            Fact::Topology(_) => self.note_leaders(observation.at, readings),
            Fact::Offsets(reading) => {
                self.without_writes.remove(&reading.broker);
                let stopped = rules::stopped_writes(reading.broker, observation.at, readings);
                self.without_writes
                    .extend(stopped.map(|judgement| (reading.broker, judgement)));
            }
            Fact::Forwarded { broker, sent_at } => {
                self.lags
                    .entry(*broker)
                    .and_modify(|lag| lag.note_forwarded(*sent_at, observation.at));
            }
            _ => {}
        }
    }

    /// Restarts the clock of each partition that is new or has a new leader epoch, and of no other.
    fn note_leaders(&mut self, now: Timestamp, readings: &Readings) {
        let Some(current) = &readings.topology else {
            return;
        };

        self.partitions_settled_at
            .retain(|_, at| now.since(*at) < samples::SAMPLED_FOR);
        let before = self.topology.replace(Arc::clone(&current.topology));
        let Some(before) = before.filter(|before| !Arc::ptr_eq(before, &current.topology)) else {
            return;
        };

        let mut touched = Vec::new();
        let mut new_leaders = Vec::new();
        // Both lists are sorted, so one pass over each is enough.
        let mut known = before.partitions.iter().peekable();
        for (id, partition) in &current.topology.partitions {
            while known.next_if(|(known_id, _)| *known_id < id).is_some() {}
            let old = known
                .next_if(|(known_id, _)| *known_id == id)
                .map(|(_, old)| old);
            if old.is_none_or(|old| old.leader_epoch != partition.leader_epoch) {
                touched.push(*id);
            }

            let old_leader = old.and_then(|old| old.leader);
            if old_leader != partition.leader {
                new_leaders.extend(partition.leader);
                old_leader
                    .into_iter()
                    .for_each(|broker| self.forget_failure_as_leader(broker));
            }
        }

        let settled_at = now.plus(if new_leaders.len() < MANY_LEADERS {
            SETTLES_WITHIN
        } else {
            RECOVERS_WITHIN
        });
        for id in touched {
            let at = self.partitions_settled_at.entry(id).or_default();
            *at = settled_at.max(*at);
        }

        self.leaders_settled_at
            .extend(new_leaders.into_iter().map(|broker| (broker, settled_at)));

        let brokers = &current.loads;
        self.leaders_settled_at
            .retain(|broker, _| brokers.contains_key(broker));
        self.last_seen_at
            .retain(|broker, _| brokers.contains_key(broker));
        self.without_writes
            .retain(|broker, _| brokers.contains_key(broker));
    }

    /// Forgets a judgement that may rest on partitions which the broker no longer leads.
    fn forget_failure_as_leader(&mut self, broker: BrokerId) {
        self.without_writes.remove(&broker);
        if self
            .current
            .get(&broker)
            .is_some_and(|judged| judged.kind != FindingKind::DiskStalled)
        {
            self.current.remove(&broker);
        }
    }

    /// Judges the brokers, and returns the probes that the next judgement needs. Must be called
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
        let judged = self.judge(now, &signs, readings);
        let vote = |(broker, judgement): (&BrokerId, &GrayEvidence)| {
            (*broker, judgement.kind, judgement.is_certain)
        };
        let changed = !judged.iter().map(vote).eq(self.current.iter().map(vote));
        self.last_seen_at
            .extend(judged.keys().map(|broker| (*broker, now)));
        self.current = judged;
        TrackerUpdate {
            changed,
            probes: self.probes(now, &signs, readings),
        }
    }

    /// A lag ends only when the broker is known to have caught up. It is unknown for a second after
    /// each change of the active controller.
    fn note_lags(&mut self, now: Timestamp, signs: &BTreeMap<BrokerId, BrokerSigns>) {
        self.lags.retain(|broker, _| {
            signs
                .get(broker)
                .is_some_and(|own| own.metadata_lag != MetadataLagState::CaughtUp)
        });
        for (broker, own) in signs
            .iter()
            .filter(|(_, own)| own.metadata_lag.is_lagging())
        {
            let lag = self.lags.entry(*broker).or_insert(LagEpisode {
                began_at: now,
                since: now,
                forwards_since: None,
            });
            lag.since = lag.since.max(own.answers_since.unwrap_or_default());
            lag.forwards_since = lag.forwards_since.filter(|at| lag.is_suspicious(*at));
        }

        self.lagged_at
            .retain(|broker, _| signs.contains_key(broker));
        self.lagged_at.extend(
            self.lags
                .iter()
                .filter(|(_, lag)| lag.is_suspicious(now))
                .map(|(broker, _)| (*broker, now)),
        );
    }

    fn judge(
        &self,
        now: Timestamp,
        signs: &BTreeMap<BrokerId, BrokerSigns>,
        readings: &Readings,
    ) -> BTreeMap<BrokerId, GrayEvidence> {
        let settled_at = |broker: BrokerId| self.broker_settled_at(broker, signs, readings);
        let mut judged = BTreeMap::new();

        for (broker, stopped) in &self.without_writes {
            let leads_since = self
                .leaders_settled_at
                .get(broker)
                .copied()
                .unwrap_or_default();

            // Writes with acks=all also stop while a follower is disturbed.
            let disturbed_until = followers_of(*broker, readings)
                .into_iter()
                .filter_map(settled_at)
                .fold(leads_since, Ord::max);
            if settled_at(*broker)
                .is_some_and(|at| now.since(at.max(disturbed_until)) >= WRITES_STOPPED_AFTER)
            {
                judged.insert(*broker, *stopped);
            }
        }

        judged.extend(rules::replication_failures(
            now,
            readings,
            |waiting: &WaitingPartition<'_>| {
                let own = self
                    .partitions_settled_at
                    .get(&waiting.id)
                    .copied()
                    .unwrap_or_default();
                let mut brokers = waiting.followers.iter().chain(&waiting.partition.leader);
                brokers.try_fold(own, |latest, broker| Some(latest.max(settled_at(*broker)?)))
            },
        ));

        let answering = || {
            self.lags.iter().filter(|(broker, _)| {
                signs
                    .get(broker)
                    .is_some_and(|own| own.answers_since.is_some())
            })
        };
        for (broker, lag) in answering() {
            // If several brokers that answer begin to lag together, the controller or its network
            // is the more likely cause.
            let lags_with_others = answering().any(|(other, other_lag)| {
                let apart = lag
                    .began_at
                    .since(other_lag.began_at)
                    .max(other_lag.began_at.since(lag.began_at));
                other != broker && other_lag.is_suspicious(now) && apart < STALLED_AFTER
            });

            let is_known = self
                .current
                .get(broker)
                .is_some_and(|known| known.kind == FindingKind::DiskStalled);
            let lags_now = signs
                .get(broker)
                .is_some_and(|own| own.metadata_lag.is_lagging());
            if (is_known || lags_now) && !lags_with_others {
                judged.extend(
                    rules::stalled_disk(*broker, *lag, now, readings)
                        .map(|stalled| (*broker, stalled)),
                );
            }
        }

        judged
    }

    /// Returns from when on a broker has no harmless reason to hold back writes. That can be in the
    /// future.
    ///
    /// A process that pauses stops everything at once, and one that has just started needs time to
    /// catch up. Each such disturbance restarts the clock, so it delays a finding, but never hides
    /// one. Returns `None` if the broker does not answer, which is left to the timeout (decision
    /// 11).
    fn broker_settled_at(
        &self,
        broker: BrokerId,
        signs: &BTreeMap<BrokerId, BrokerSigns>,
        readings: &Readings,
    ) -> Option<Timestamp> {
        let answers_since = signs.get(&broker)?.answers_since?;
        let has_caught_up_at = readings
            .unfenced_at
            .get(&broker)
            .map(|at| at.plus(RECOVERS_WITHIN))
            .unwrap_or_default();
        let lagged_at = self.lagged_at.get(&broker).copied().unwrap_or_default();

        Some(answers_since.max(has_caught_up_at).max(lagged_at))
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

        let answers = |broker: &BrokerId| {
            signs
                .get(broker)
                .is_some_and(|own| own.answers_since.is_some())
        };
        let mut sample = samples::of_high_watermarks(now, &self.partitions_settled_at, readings);
        let mut probes = Vec::new();
        for (broker, lag) in self
            .lags
            .iter()
            .filter(|(broker, lag)| answers(broker) && lag.is_suspicious(now))
        {
            let is_known = self
                .current
                .get(broker)
                .is_some_and(|judged| judged.kind == FindingKind::DiskStalled);
            let busy = samples::of_lagging_broker(*broker, *lag, now, readings);
            if !is_known && !busy.is_empty() {
                sample.entry(*broker).or_default().extend(busy);
                probes.push(ProbeRequest::Forwarding(*broker));
            }
        }

        sample.retain(|broker, _| answers(broker));
        if !sample.is_empty() {
            self.sample_due_at = now.plus(COPIED_WITHIN);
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
            acks_one_records,
        } = *self.current.get(&broker)?;
        let partitions = u32::try_from(partitions).unwrap_or(u32::MAX);
        Some(GrayFailure {
            kind,
            lasts: truncate_to_ms(now.since(since)),
            partitions,
            is_certain,
            acks_one_records,
        })
    }

    /// Returns how long ago the broker last had a gray failure.
    pub(super) fn ago(&self, broker: BrokerId, now: Timestamp) -> Option<Duration> {
        self.last_seen_at
            .get(&broker)
            .map(|at| truncate_to_ms(now.since(*at)))
    }
}

fn followers_of(leader: BrokerId, readings: &Readings) -> BTreeSet<BrokerId> {
    let partitions = readings
        .topology()
        .into_iter()
        .flat_map(|topology| topology.partitions.values());
    let led = partitions.filter(|partition| partition.leader == Some(leader));
    led.flat_map(|partition| partition.isr.iter().copied())
        .filter(|member| *member != leader)
        .collect()
}
