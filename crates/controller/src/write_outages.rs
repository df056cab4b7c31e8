//! Measures each write outage: when partitions stopped accepting writes, and when all of them
//! accepted writes again. The measurement looks only at the partitions, not at Tanist's plans.
//!
//! A failover must not wait for a pass over 200,000 partitions. So the trio leader only saves its
//! view of the cluster (a sighting). It evaluates the sightings and records the outages when no
//! plan runs.

mod sighting;

use std::collections::BTreeMap;
use std::time::Duration;

use self::sighting::{Blocked, Sighting};
use super::context::StepContext;
use super::records::{IncidentRef, RecordWriter};
use super::state::State;
use tanist_failover::timing::{PERSISTENT_AFTER, SETTLES_WITHIN};
use tanist_model::audit::cost::DEFINITE_PARTITIONS_MAX;
use tanist_model::audit::record::Body;
use tanist_model::audit::write_outage::{Unseen, WriteOutage};
use tanist_model::basics::ids::{IncidentId, PartitionId};
use tanist_model::basics::time::{Timestamp, truncate_to_ms};
use tanist_model::failover::observation::LOG_END_OFFSET_INTERVAL;
use tanist_model::failover::snapshot::{MissingData, Snapshot};

/// The regular metadata readings show a change in the cluster within this time.
const SHOWN_WITHIN: Duration = Duration::from_secs(1);

/// Within this time, the metadata log shows whether an unreachable broker has only lost its clients.
const DIAGNOSED_WITHIN: Duration = Duration::from_secs(2);

/// The most sightings (saved views of the cluster) that wait to be evaluated while a plan runs.
/// Each keeps its metadata in memory, so a plan that hangs must not let them pile up.
const DEFERRED_MAX: usize = 8;

/// The outages that one trio leader watches, by their incident.
#[derive(Debug, Default)]
pub(super) struct OutageAccounts {
    open: BTreeMap<Option<IncidentId>, Account>,
    /// Outages whose end is not recorded yet, with the time of that end.
    ended: Vec<(Option<IncidentId>, Timestamp, WriteOutage)>,
    /// For each incident, the time up to which its write outages are counted. A later outage never
    /// begins before this time, however old its signs are, so no time is counted twice.
    counted_until: BTreeMap<Option<IncidentId>, Timestamp>,
    newest: Option<Sighting>,
    deferred: Vec<Sighting>,
    /// When this trio leader first saw the cluster.
    watched_since: Option<Timestamp>,
    /// When the brokers confirmed the result of the last plan. This dates the end of an outage more
    /// precisely than the regular metadata readings do.
    verified_at: Timestamp,
}

#[derive(Debug)]
struct Account {
    /// From when this trio leader counts the outage. `outage.lasted` holds the part before this
    /// time, which earlier trio leaders have seen.
    since: Timestamp,
    outage: WriteOutage,
    /// When this trio leader noticed the outage, or last wrote an audit record about it.
    noted_at: Timestamp,
    /// The partitions that were blocked in the last sighting, sorted.
    partitions: Vec<PartitionId>,
}

impl OutageAccounts {
    /// Continues the outages that the last trio leader has left open. `unrecorded` is how long that
    /// trio leader went on after its last audit record.
    pub(super) fn take_over(state: &State, now: Timestamp, unrecorded: Duration) -> Self {
        let mut accounts = Self::default();
        for (incident, recorded_at, outage) in &state.write_outages {
            let mut outage = outage.clone();
            outage.lasted += state.last_record_at.since(*recorded_at) + unrecorded;
            outage.unseen.insert(Unseen::WithoutTrioLeader);
            accounts.open.insert(
                *incident,
                Account {
                    since: now,
                    outage,
                    noted_at: now,
                    partitions: Vec::new(),
                },
            );
            accounts.counted_until.insert(*incident, now);
        }
        accounts
    }

    pub(super) fn note_verified(&mut self, at: Timestamp) {
        self.verified_at = at;
    }

    /// Notes what the cluster looks like now. Must be called in each decision round.
    pub(super) fn look(&mut self, context: &StepContext<'_>, snapshot: &Snapshot) {
        // A new trio leader waits for current metadata. Its old metadata can be from before a
        // failover, and would show an outage that has long ended.
        if self.newest.is_none() && snapshot.missing.contains(&MissingData::ClusterMetadata) {
            return;
        }

        let sighting = Sighting::new(context, snapshot, self.newest.as_ref());
        if self
            .newest
            .as_ref()
            .is_none_or(|newest| !newest.is_like(&sighting))
        {
            self.deferred.push(sighting.clone());
            self.newest = Some(sighting);
        }
    }

    /// Records the outages that have begun, clearly changed or ended, unless a plan is under way.
    pub(super) fn write(&mut self, context: &StepContext<'_>, records: &mut RecordWriter) {
        let now = context.now.at;
        let state = context.state;
        let has_plan = !state.intents.is_empty() || records.has_queued_intent();
        let awaits_diagnosis = self.deferred.iter().any(|sighting| {
            now.since(sighting.at) < DIAGNOSED_WITHIN && sighting.awaits_diagnosis(state)
        });
        let must_wait = has_plan || awaits_diagnosis;
        if !must_wait || self.deferred.len() > DEFERRED_MAX {
            for mut sighting in std::mem::take(&mut self.deferred) {
                sighting.apply_diagnoses(state);
                self.judge(&sighting, state);
            }
        }
        if must_wait {
            return;
        }

        let mut outages = Vec::new();
        for (incident, ended_at, mut outage) in self.ended.drain(..) {
            if let Some(newest) = &self.newest
                && newest.has_lagging_broker_beside(&outage.brokers)
            {
                outage.unseen.insert(Unseen::BetweenReadings);
            }
            outages.push((
                incident,
                WriteOutage {
                    ended_ago: Some(truncate_to_ms(now.since(ended_at))),
                    ..outage
                },
            ));
        }
        for (incident, account) in &mut self.open {
            // Record no ongoing outage just after a plan. The next metadata will probably show that
            // the plan has ended the outage.
            if now.since(self.verified_at) >= SHOWN_WITHIN
                && account.is_record_due(*incident, state, now)
            {
                account.noted_at = now;
                outages.push((*incident, account.until(now)));
            }
        }

        // An outage can be open in the replicated state although this trio leader has ended it.
        // Raft has then dropped the batch with that audit record, so record the end again.
        for (incident, _, recorded) in &state.write_outages {
            if !self.open.contains_key(incident)
                && outages.iter().all(|(other, _)| other != incident)
            {
                let mut outage = WriteOutage {
                    ended_ago: Some(Duration::ZERO),
                    ..recorded.clone()
                };
                outage.unseen.insert(Unseen::WithoutTrioLeader);
                outages.push((*incident, outage));
            }
        }

        for (incident, outage) in outages {
            records.write(
                incident.map_or(IncidentRef::None, IncidentRef::Open),
                Body::WriteOutage(outage),
            );
        }
        self.counted_until
            .retain(|incident, _| incident.is_none_or(|id| state.incidents.contains_key(&id)));
    }

    fn judge(&mut self, sighting: &Sighting, state: &State) {
        let at = sighting.at;
        let blocked = sighting.blocked(|id| {
            self.open
                .iter()
                .filter(|(_, account)| account.partitions.binary_search(id).is_ok())
                .filter_map(|(incident, _)| *incident)
                .collect()
        });
        let over: Vec<_> = self
            .open
            .keys()
            .copied()
            .filter(|incident| !blocked.contains_key(incident))
            .collect();
        for (incident, blocked) in blocked {
            self.extend(incident, blocked, at);
        }
        self.watched_since.get_or_insert(at);

        let shows_plan = at.since(self.verified_at).max(self.verified_at.since(at)) < SHOWN_WITHIN;
        let ended_at = if shows_plan { self.verified_at } else { at };
        for incident in over {
            let Some(account) = self.open.remove(&incident) else {
                continue;
            };

            // Writes often wait for some seconds before an incident opens. They are first counted
            // without an incident, and then the incident's account takes that time over.
            let is_taken_over =
                incident.is_none() && self.open.values().any(|other| other.since <= account.since);
            // If clients still write to the broker, there was no outage: only Tanist could not
            // reach it. Trust this sign only if no plan has ended since the outage began. After a
            // failover, old metadata credits the new leaders' traffic to the old leader.
            let was_mistaken = self.verified_at < account.since
                && account.outage.brokers.len() == 1
                && account
                    .outage
                    .brokers
                    .iter()
                    .all(|broker| sighting.still_serves_clients(*broker));
            let is_recorded = state
                .write_outages
                .iter()
                .any(|(recorded, ..)| *recorded == incident);
            if is_recorded || !(is_taken_over || was_mistaken) {
                self.counted_until.insert(incident, ended_at);
                self.ended
                    .push((incident, ended_at, account.until(ended_at)));
            }
        }
    }

    fn extend(&mut self, incident: Option<IncidentId>, blocked: Blocked, at: Timestamp) {
        let Blocked {
            mut since,
            outage: mut seen,
            partitions,
        } = blocked;
        let is_from_offsets = seen.unseen.contains(&Unseen::BetweenReadings);

        // If writes already wait at the first reading of the offsets after an election, the
        // election has not helped. So count this outage from the end of the previous one.
        if is_from_offsets
            && let Some(&last_end) = self.counted_until.values().max()
            && since.since(last_end) <= LOG_END_OFFSET_INTERVAL
        {
            since = since.min(last_end);
        }
        let counted_until = match incident {
            Some(_) => self.counted_until.get(&incident),
            None => self.counted_until.values().max(),
        };
        let since = since.max(counted_until.copied().unwrap_or_default());

        let may_be_older = self
            .watched_since
            .is_none_or(|first| at.since(first) < SETTLES_WITHIN && is_from_offsets);
        if may_be_older && !self.open.contains_key(&incident) {
            seen.unseen.insert(Unseen::Beginning);
        }
        if seen.partitions > DEFINITE_PARTITIONS_MAX {
            seen.unseen.insert(Unseen::ManyPartitions);
        }

        let account = self.open.entry(incident).or_insert_with(|| Account {
            since,
            outage: WriteOutage::default(),
            noted_at: at,
            partitions: Vec::new(),
        });
        account.since = account.since.min(since);
        account.partitions = partitions;
        let outage = &mut account.outage;
        outage.partitions = outage.partitions.max(seen.partitions);
        outage.beyond_help = outage.beyond_help.max(seen.beyond_help);
        outage.brokers.extend(seen.brokers);
        outage.unseen.extend(seen.unseen);
    }
}

impl Account {
    fn until(&self, end: Timestamp) -> WriteOutage {
        WriteOutage {
            lasted: truncate_to_ms(self.outage.lasted + end.since(self.since)),
            ..self.outage.clone()
        }
    }

    /// Returns whether this ongoing outage needs an audit record now. The first one is delayed, so
    /// that an outage that a failover ends at once gets only the audit record of its end.
    fn is_record_due(&self, incident: Option<IncidentId>, state: &State, now: Timestamp) -> bool {
        let quiet_for = now.since(self.noted_at);
        match state
            .write_outages
            .iter()
            .find(|(known, ..)| *known == incident)
        {
            None if incident.is_some() => quiet_for >= SHOWN_WITHIN,
            // An outage without an incident is recorded late. If a partition is stuck, an incident
            // opens within this time, and the outage is recorded under that incident.
            None => quiet_for >= 2 * PERSISTENT_AFTER,
            Some((_, recorded_at, recorded)) => {
                let has_changed = recorded.brokers != self.outage.brokers
                    || (recorded.beyond_help == 0 && self.outage.beyond_help > 0);
                let is_of_earlier_trio_leader = *recorded_at <= state.trio_leader_elected_at;
                (has_changed || is_of_earlier_trio_leader) && quiet_for >= SHOWN_WITHIN
            }
        }
    }
}
