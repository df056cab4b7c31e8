//! Finds brokers that answer, but do not do their work. Kafka notices none of this.
//!
//! Tanist writes no test records. The clients' own traffic is the probe: where they do not write, they do not wait either.
//! `rules` judges the log ends and high watermarks, and `samples` reads a few of them every second while they look suspicious.
//! The result is this node's vote, not a finding.

mod rules;
mod samples;

use std::collections::BTreeMap;
use std::time::Duration;

use super::TrackerUpdate;
use crate::decide::readings::Readings;
use rules::{Judgement, LagEpisode};
use tanist_model::finding::{FindingKind, GrayFailure};
use tanist_model::ids::BrokerId;
use tanist_model::observation::{Fact, MetadataLagState, Observation, ProbeRequest};
use tanist_model::time::{Timestamp, truncate_to_ms};

/// How often the brokers are judged.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The shortest time between two samples.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// How long followers may need to find a few new leaders. They wait for a second after each refused request.
const SETTLES_WITHIN: Duration = Duration::from_secs(10);

/// How long healthy brokers may hold back high watermarks after a start, or after [`MANY_LEADERS`] have changed.
const RECOVERS_WITHIN: Duration = Duration::from_secs(60);
const MANY_LEADERS: u32 = 100;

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
    /// How many partitions each broker led in the last metadata.
    led: BTreeMap<BrokerId, u32>,
    /// Until then, high watermarks may stand still because leaders have changed.
    settles_at: Timestamp,
    lags: BTreeMap<BrokerId, LagEpisode>,
    /// When each broker last had a lasting lag. Until then, that explains why it did not copy.
    lagged_at: BTreeMap<BrokerId, Timestamp>,
    /// The brokers to which clients had stopped writing, according to their last regular reading.
    without_writes: BTreeMap<BrokerId, Judgement>,
    current: BTreeMap<BrokerId, Judgement>,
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
                self.without_writes.extend(stopped.map(|judgement| (reading.broker, judgement)));
            }
            Fact::Forwarded { broker, sent_at } => {
                self.lags.entry(*broker).and_modify(|lag| lag.forwarded_at = lag.forwarded_at.max(Some(*sent_at)));
            }
            _ => {}
        }
    }

    /// Counts the leaderships that brokers have gained, by a failover, a failback or a new topic.
    fn note_leaders(&mut self, now: Timestamp, readings: &Readings) {
        let Some(current) = &readings.topology else { return };
        let led: BTreeMap<_, _> = current.loads.iter().map(|(broker, load)| (*broker, load.partitions_led)).collect();
        let gain = |(broker, before): (&BrokerId, &u32)| Some(led.get(broker)?.saturating_sub(*before));
        let gained: u32 = self.led.iter().filter_map(gain).sum();
        if 0 < gained {
            let needed = if gained < MANY_LEADERS { SETTLES_WITHIN } else { RECOVERS_WITHIN };
            self.settles_at = self.settles_at.max(now.plus(needed));
            self.without_writes.clear();
        }
        self.current.retain(|broker, judged| {
            judged.kind == FindingKind::DiskStalled || led.get(broker) == self.led.get(broker)
        });
        self.last_seen_at.retain(|broker, _| led.contains_key(broker));
        self.without_writes.retain(|broker, _| led.contains_key(broker));
        self.led = led;
    }

    /// Judges the brokers, and returns the probes that the next judgement needs. Must be called regularly.
    pub(super) fn tick(
        &mut self,
        now: Timestamp,
        signs: impl Iterator<Item = (BrokerId, BrokerSigns)>,
        readings: &Readings,
    ) -> TrackerUpdate {
        if now < self.check_due_at {
            return TrackerUpdate::default();
        }
        self.check_due_at = now.plus(CHECK_INTERVAL);
        let signs: BTreeMap<BrokerId, BrokerSigns> = signs.collect();
        self.note_lags(now, &signs);
        let judged = self.judge(now, &signs, readings);
        let vote = |(broker, judgement): (&BrokerId, &Judgement)| (*broker, judgement.kind, judgement.is_certain);
        let changed = !judged.iter().map(vote).eq(self.current.iter().map(vote));
        self.last_seen_at.extend(judged.keys().map(|broker| (*broker, now)));
        self.current = judged;
        TrackerUpdate { changed, probes: self.probes(now, &signs, readings) }
    }

    /// A lag ends only when the broker is known to have caught up. It is unknown for a second after each change of the active
    /// controller.
    fn note_lags(&mut self, now: Timestamp, signs: &BTreeMap<BrokerId, BrokerSigns>) {
        self.lags
            .retain(|broker, _| signs.get(broker).is_some_and(|own| own.metadata_lag != MetadataLagState::CaughtUp));
        for (broker, _) in signs.iter().filter(|(_, own)| own.metadata_lag.is_lagging()) {
            self.lags.entry(*broker).or_insert(LagEpisode { since: now, forwarded_at: None });
        }
        self.lagged_at.retain(|broker, _| signs.contains_key(broker));
        self.lagged_at
            .extend(self.lags.iter().filter(|(_, lag)| lag.is_suspicious(now)).map(|(broker, _)| (*broker, now)));
    }

    fn judge(
        &self,
        now: Timestamp,
        signs: &BTreeMap<BrokerId, BrokerSigns>,
        readings: &Readings,
    ) -> BTreeMap<BrokerId, Judgement> {
        // A process that pauses stops everything at once, and shows old values when it continues. That is no gray failure.
        // So a broker must have answered pings all the time, and one that does not is left to the timeout (decision 11).
        let has_answered = |broker: BrokerId, since: Timestamp| {
            signs.get(&broker).and_then(|own| own.answers_since).is_some_and(|answers| answers <= since)
        };
        let mut judged = BTreeMap::new();
        // After a failover or a start, healthy brokers need many seconds to catch up. Acting then would hit the survivors.
        if self.settles_at <= now {
            let is_settled = |broker: BrokerId, since: Timestamp| {
                let has_just_started =
                    readings.unfenced_at.get(&broker).is_some_and(|at| since < at.plus(RECOVERS_WITHIN));
                has_answered(broker, since) && !has_just_started && self.lagged_at.get(&broker) < Some(&since)
            };
            let stopped = self.without_writes.iter().filter(|(broker, stopped)| is_settled(**broker, stopped.since));
            judged.extend(stopped.map(|(broker, stopped)| (*broker, *stopped)));
            judged.extend(rules::replication_failures(now, readings, is_settled));
        } else {
            // That other brokers have new partitions does not repair this one. Its plan may still wait for a person.
            let is_leader = |kind| matches!(kind, FindingKind::FollowersCutOff | FindingKind::ClientWritesStopped);
            let known = self
                .current
                .iter()
                .filter(|(broker, known)| is_leader(known.kind) && has_answered(**broker, known.since));
            judged.extend(known.map(|(broker, known)| (*broker, Judgement { is_certain: false, ..*known })));
        }
        for (broker, lag) in self.lags.iter().filter(|(broker, lag)| has_answered(**broker, lag.since)) {
            // If several brokers that answer lag, the controller or its network is the more likely cause.
            let lags_too =
                |other: &BrokerId| other != broker && has_answered(*other, now) && self.has_lasting_lag(*other, now);
            let is_known = self.current.get(broker).is_some_and(|known| known.kind == FindingKind::DiskStalled);
            let lags_now = signs.get(broker).is_some_and(|own| own.metadata_lag.is_lagging());
            if (is_known || lags_now) && !self.lags.keys().any(lags_too) {
                judged.extend(rules::stalled_disk(*broker, *lag, now, readings).map(|stalled| (*broker, stalled)));
            }
        }
        judged
    }

    fn has_lasting_lag(&self, broker: BrokerId, now: Timestamp) -> bool {
        self.lags.get(&broker).is_some_and(|lag| lag.is_suspicious(now))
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
        let answers = |broker: &BrokerId| signs.get(broker).is_some_and(|own| own.answers_since.is_some());
        let mut sample =
            if self.settles_at <= now { samples::of_high_watermarks(now, readings) } else { BTreeMap::new() };
        let mut probes = Vec::new();
        for (broker, lag) in self.lags.iter().filter(|(broker, lag)| answers(broker) && lag.is_suspicious(now)) {
            let is_known = self.current.get(broker).is_some_and(|judged| judged.kind == FindingKind::DiskStalled);
            let busy = samples::of_lagging_broker(*broker, lag.since, now, readings);
            if !is_known && !busy.is_empty() {
                sample.entry(*broker).or_default().extend(busy);
                probes.push(ProbeRequest::Forwarding(*broker));
            }
        }
        sample.retain(|broker, _| answers(broker));
        if !sample.is_empty() {
            self.sample_due_at = now.plus(SAMPLE_INTERVAL);
            probes.push(ProbeRequest::Sample(sample));
        }
        probes
    }

    pub(super) fn of(&self, broker: BrokerId, now: Timestamp) -> Option<GrayFailure> {
        let Judgement { kind, since, partitions, is_certain } = *self.current.get(&broker)?;
        let partitions = u32::try_from(partitions).unwrap_or(u32::MAX);
        Some(GrayFailure { kind, lasts: truncate_to_ms(now.since(since)), partitions, is_certain })
    }

    /// Returns how long ago the broker last had a gray failure.
    pub(super) fn ago(&self, broker: BrokerId, now: Timestamp) -> Option<Duration> {
        self.last_seen_at.get(&broker).map(|at| truncate_to_ms(now.since(*at)))
    }
}
