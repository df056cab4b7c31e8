//! Check S17: compares what Tanist says that a failure has cost with what the simulator measures.
//!
//! Faults overlap, so a time of refused writes is charged to a failure only if it certainly belongs
//! to it: the faulty broker led the partition, or it had a replica and nothing else in Kafka had a
//! fault.

use std::time::Duration;

use crate::checks::{AFTEREFFECTS_MAX, BrokerFault, FaultHistory};
use crate::kafka::Kafka;
use crate::kafka::fault::{AffectedListeners, FaultKind, Listener};
use crate::outage_meter::{OutageMeter, Refusal, Refusals};
use tanist_model::audit::cost::{Cost, CostMeter, DEFINITE_PARTITIONS_MAX};
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::audit::write_outage::WriteStop;
use tanist_model::basics::ids::{BrokerId, IncidentId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::decision::{DecidedAction, Inaction};
use tanist_model::failover::observation::LOG_END_OFFSET_INTERVAL;
use tanist_model::failover::outlook::Outage;
use tanist_model::failover::ruling::Objection;

/// By how much Tanist may understate an outage, or overstate the one with Kafka alone, before the
/// check fails. An outage that it reports with "about" or "at least" gets the wider margin of
/// `rough_error`. A follower can wait a second before it fetches from a new leader, and a broker's
/// session counts from its last heartbeat, which comes every 2 s.
///
/// This limit does not allow for Tanist reading log end offsets only every 5 s while they look
/// normal.
const CLEAR_ERROR: Duration = Duration::from_secs(2);

/// Tanist must know the length of an outage this long after its end, if only one broker of a
/// healthy cluster had stopped.
const KNOWN_AFTER: Duration = Duration::from_secs(5);

/// The failures that Tanist has recorded, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    failures: Vec<Claim>,
    outages: Vec<RecordedOutage>,
    first_page_at: Option<Timestamp>,
    /// Whether the guard has asked for an approval, or has held a failover back for invariant 5.
    needed_person: bool,
}

#[derive(Debug)]
struct RecordedOutage {
    incident: Option<IncidentId>,
    recorded_at: Timestamp,
    from: Timestamp,
    until: Option<Timestamp>,
}

/// The details of a run that the fault matrix needs in addition to its totals. Times are
/// milliseconds since the start of the run.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RunDetails {
    /// From when until when any partition refused writes.
    pub true_outages: Vec<[u64; 2]>,
    /// From when until when writes were refused, according to Tanist's audit records. These spans
    /// can overlap.
    pub recorded_outages: Vec<[u64; 2]>,
    /// For each partition that refuses writes at the end: since when, and its ISR of that time.
    pub still_out: Vec<(u64, Vec<BrokerId>)>,
    pub first_page_ms: Option<u64>,
    /// Whether the guard has asked for an approval, or has held a failover back for invariant 5.
    pub needed_person: bool,
}

#[derive(Debug)]
struct Claim {
    incident: IncidentId,
    broker: BrokerId,
    /// Writes that were refused before this time belong to the broker's previous failure.
    not_before: Timestamp,
    opened_at: Timestamp,
    /// The time of the newest audit record about this failure, not counting alerts and reviews.
    updated_at: Timestamp,
    meter: CostMeter,
    /// Whether a topic was throttled or a reassignment ran at one of the decisions. Writes can then
    /// wait for seconds after the election. Tanist cannot see that, so it need not report a
    /// definite length of the outage.
    may_be_throttled: bool,

    /// The time and kind of each audit record about this failure, for the message of a violation.
    records: Vec<(Timestamp, &'static str)>,
}

/// What has really happened in a run.
#[derive(Clone, Copy)]
pub(crate) struct Reality<'a> {
    pub(crate) now: Timestamp,
    pub(crate) refusals: &'a Refusals,
    pub(crate) meter: &'a OutageMeter,
    pub(crate) faults: &'a FaultHistory,
    pub(crate) session_timeout: Duration,
    pub(crate) kafka: &'a Kafka,
}

impl Claims {
    pub(crate) fn note(&mut self, record: &AuditRecord, now: Timestamp) {
        self.note_details(record, now);
        let Some(incident) = record.incident else {
            return;
        };

        if let Body::IncidentOpened(finding) | Body::FailedAgain(finding) = &record.body {
            let previous = self
                .failures
                .iter()
                .rfind(|one| one.broker == finding.broker);
            self.failures.push(Claim {
                incident,
                broker: finding.broker,
                not_before: previous.map(|one| one.updated_at).unwrap_or_default(),
                opened_at: now,
                updated_at: now,
                meter: CostMeter::default(),
                may_be_throttled: false,
                records: Vec::new(),
            });
        }

        if let Some(claim) = self
            .failures
            .iter_mut()
            .rfind(|one| one.incident == incident)
        {
            claim.meter.note(record);
            if let Body::Decided(decision) = &record.body {
                let seen = &decision.snapshot;
                claim.may_be_throttled |=
                    !seen.throttled_topics.is_empty() || !seen.reassigning.is_empty();
            }

            if !matches!(
                record.body,
                Body::Alert { .. } | Body::AlertEnded { .. } | Body::Review(_)
            ) {
                claim.updated_at = now;
            }
            claim.records.push((now, record.body.kind()));
        }
    }

    /// Describes the first outage that Tanist reports as too short, as too long, or not at all.
    /// Leaves out claims that were settled before `since`.
    pub(crate) fn wrong_outage(&self, real: Reality<'_>, since: Timestamp) -> Option<String> {
        let mut recent = self
            .failures
            .iter()
            .filter(|one| since <= one.updated_at.plus(AFTEREFFECTS_MAX));
        let mut recorded = self.outages.iter().filter(|one| one.recorded_at >= since);
        recent
            .find_map(|claim| claim.wrong_outage(real))
            .or_else(|| recorded.find_map(|one| one.exaggeration(real)))
    }

    fn note_details(&mut self, record: &AuditRecord, now: Timestamp) {
        match &record.body {
            Body::WriteOutage(outage) => {
                self.outages
                    .retain(|known| known.incident != record.incident || known.until.is_some());
                let until = outage.ended_ago.map(|ago| now.minus(ago));
                self.outages.push(RecordedOutage {
                    incident: record.incident,
                    recorded_at: now,
                    from: until.unwrap_or(now).minus(outage.lasted),
                    until,
                });
            }
            Body::Alert { alert } if alert.is_ongoing_page() => {
                self.first_page_at.get_or_insert(now);
            }
            Body::Decided(decision) if decision.finding.is_some() => {
                self.needed_person |= match &decision.verdict {
                    DecidedAction::AwaitApproval { .. } => true,
                    DecidedAction::DoNothing(Inaction::Held(objections)) => objections
                        .iter()
                        .any(|objection| matches!(objection, Objection::BlastRadius { .. })),
                    _ => false,
                };
            }
            _ => {}
        }
    }

    pub(crate) fn details(&self, real: Reality<'_>) -> RunDetails {
        let ms = |at: Timestamp| at.0 / 1000;
        RunDetails {
            true_outages: real
                .meter
                .outages(real.now)
                .map(|(from, until)| [ms(from), ms(until)])
                .collect(),
            recorded_outages: self
                .outages
                .iter()
                .map(|one| [ms(one.from), ms(one.until.unwrap_or(real.now))])
                .collect(),
            still_out: real
                .meter
                .still_out()
                .map(|(since, isr)| (ms(since), isr.to_vec()))
                .collect(),
            first_page_ms: self.first_page_at.map(ms),
            needed_person: self.needed_person,
        }
    }

    /// Returns whether [`Self::wrong_gain`] has anything to compare.
    pub(crate) fn has_gain(&self, real: Reality<'_>) -> bool {
        self.failures
            .iter()
            .any(|one| one.comparable(real).is_some())
    }

    /// Describes the first failure for which Tanist overstates how long the outage would have
    /// lasted with Kafka alone. `alone` has the refused writes of the run without Tanist.
    pub(crate) fn wrong_gain(&self, real: Reality<'_>, alone: &Refusals) -> Option<String> {
        self.failures
            .iter()
            .find_map(|one| one.wrong_gain(real, alone))
    }
}

impl RecordedOutage {
    fn exaggeration(&self, real: Reality<'_>) -> Option<String> {
        let until = self.until?;
        let claimed = until.since(self.from);

        // After a fault of the trio, the recorded start of the outage is unreliable: an audit
        // record can be committed late, and leaves out the time without a trio leader. So count all
        // earlier outages too.
        let is_trio_disturbed = real.faults.trio_changed_at.plus(AFTEREFFECTS_MAX) > self.from;
        let earliest = if is_trio_disturbed {
            Timestamp(0)
        } else {
            self.from.minus(LOG_END_OFFSET_INTERVAL)
        };
        let truth: Duration = real
            .meter
            .outages(real.now)
            .map(|(from, end)| end.min(until).since(from.max(earliest)))
            .sum();

        (claimed > truth + rough_error(truth) && !is_misled(real, self.from, until)).then(|| {
            format!(
                "an outage of {claimed:?} is recorded {}, but writes failed for {truth:?}",
                end_text(self.until)
            )
        })
    }
}

/// Returns by how much a duration may be wrong if Tanist reports it with "about" or "at least".
fn rough_error(truth: Duration) -> Duration {
    (truth / 10).max(LOG_END_OFFSET_INTERVAL + CLEAR_ERROR)
}

/// Returns whether, between `from` and `until`, a broker was cut off from a Tanist node but not
/// from clients. Tanist can then see an outage that clients do not have.
fn is_misled(real: Reality<'_>, from: Timestamp, until: Timestamp) -> bool {
    real.faults.of_brokers.iter().any(|fault| {
        let (FaultKind::ClientCut(listeners) | FaultKind::ClientFreeze(listeners, _)) = fault.kind
        else {
            return false;
        };
        matches!(listeners, AffectedListeners::Only(Listener::Tanist(_)))
            && fault.is_recent_at(until, until.since(from))
    })
}

impl Claim {
    /// Returns the broker's newest fault at the time when Tanist found the failure.
    fn fault<'a>(&self, real: Reality<'a>) -> Option<&'a BrokerFault> {
        // A fault that begins at the same instant as the finding's audit record cannot have caused
        // the finding.
        real.faults
            .recent(self.broker, self.opened_at, AFTEREFFECTS_MAX)
            .filter(|fault| fault.began_at < self.opened_at)
            .last()
    }

    fn wrong_outage(&self, real: Reality<'_>) -> Option<String> {
        let fault = self.fault(real)?;
        self.meter.kind()?;

        let (truth, id) = real
            .refusals
            .iter()
            .map(|(id, refusals)| (self.true_time(real, fault, refusals), id))
            .max()?;
        let cost = self.meter.cost(real.session_timeout);
        let claimed = cost.map_or(WriteStop::Lasted(Duration::ZERO), |cost| cost.writes);
        let has_watched = real.faults.trio_changed_at.plus(AFTEREFFECTS_MAX) < fault.began_at;
        let is_too_short = match claimed {
            WriteStop::Lasted(time) => time + CLEAR_ERROR < truth,
            WriteStop::About(time) | WriteStop::AtLeast(time) => {
                has_watched && time + rough_error(truth) < truth
            }
            WriteStop::Ongoing(_) | WriteStop::Unknown => false,
        };

        let problem = if is_too_short {
            format!("reports {claimed:?}")
        } else if claimed.definite().is_none() && self.is_plain(real, fault) {
            "has no figure for a plain failure".to_owned()
        } else {
            return None;
        };
        let problem = format!("{problem}, but {id} refused writes for {truth:?} because of it");
        Some(self.describe(&problem, real, real.refusals, id))
    }

    /// Returns how long one partition has refused writes because of this failure.
    fn true_time(&self, real: Reality<'_>, fault: &BrokerFault, refusals: &[Refusal]) -> Duration {
        let start = fault.began_at.max(self.not_before);
        let faults = real.faults.of_brokers.iter();
        let mut own = faults.filter(|next| next.broker == self.broker);
        let next = own.find(|next| next.began_at >= self.opened_at);
        let end = next.map_or(real.now, |next| next.began_at);

        let mut total = Duration::ZERO;
        let mut counted_until = None;
        for refusal in refusals {
            let from = refusal.from.max(start);
            let until = refusal.until.unwrap_or(end).min(end);

            // Skip a refusal of writes that began after Tanist's newest audit record, unless it
            // continues a counted one. Tanist cannot have reported it.
            let continues = counted_until == Some(from);
            if until <= from || refusal.is_throttled || (from > self.updated_at && !continues) {
                continue;
            }

            let is_led =
                refusal.leader == Some(self.broker) && fault.is_recent_at(from, Duration::ZERO);
            let began_with_it = (start..=self.opened_at).contains(&refusal.from)
                && refusal.replicas.contains(&self.broker);
            if (is_led || continues || began_with_it) && is_only_fault(real, fault, from, until) {
                total += until.since(from);
                counted_until = Some(until);
            } else if is_led && refusal.has_no_leader {
                total += until.min(fault.ended_at.unwrap_or(until)).since(from);
                counted_until = Some(until);
            }
        }

        total
    }

    /// Returns whether this is a simple failure, for which Tanist must report a definite outage:
    /// one broker of a healthy cluster was killed or hangs, and writes work again without it.
    fn is_plain(&self, real: Reality<'_>, fault: &BrokerFault) -> bool {
        let is_over = |refusal: &Refusal| {
            refusal
                .until
                .is_some_and(|until| self.opened_at < until && until.plus(KNOWN_AFTER) < real.now)
        };

        // All partitions must work again, even idle ones, such as one with a single replica. Tanist
        // counts the outage as ongoing until they do.
        let mut outages = real.meter.outages(real.now);
        let do_all_serve = outages.all(|(_, until)| until.plus(KNOWN_AFTER) < real.now);

        matches!(fault.kind, FaultKind::Kill | FaultKind::Hang)
            && do_all_serve
            && real.meter.affected_partitions(real.now) <= u64::from(DEFINITE_PARTITIONS_MAX)
            && !self.may_be_throttled
            && fault.ended_at.is_none()
            && real.faults.trio_changed_at.plus(AFTEREFFECTS_MAX) < fault.began_at
            && is_only_fault(real, fault, Timestamp(0), real.now)
            && real.refusals.values().flatten().all(is_over)
    }

    /// Returns the fault and its reported cost, if Tanist claims to have been faster than Kafka
    /// alone and no other fault has interfered.
    fn comparable<'a>(&self, real: Reality<'a>) -> Option<(&'a BrokerFault, Cost)> {
        let fault = self.fault(real)?;
        let cost = self.meter.cost(real.session_timeout)?;
        let until = match cost.kafka_alone? {
            Outage::UntilRepaired => fault.ended_at.unwrap_or(real.now),
            Outage::About(time) | Outage::Measured(time) => {
                cost.gain()?;
                fault.began_at.plus(time)
            }
        };

        // For partitions that lacked replicas, Tanist claims no gain.
        let is_comparable = cost.writes.definite().is_some()
            && cost.beyond_help == 0
            && self.not_before <= fault.began_at
            && is_only_fault(real, fault, fault.began_at, until);
        is_comparable.then_some((fault, cost))
    }

    fn wrong_gain(&self, real: Reality<'_>, alone: &Refusals) -> Option<String> {
        let (fault, cost) = self.comparable(real)?;

        // Leave out deleted partitions. They stop refusing writes, but not because they work again.
        let truth = real.kafka.truth();
        let existing = alone
            .iter()
            .filter(|(id, _)| truth.replicas(**id).is_some());

        // Find when each partition that the broker led worked again in the run without Tanist.
        // After earlier faults, the broker may lead none in that run.
        let ends = existing.filter_map(|(id, refusals)| {
            let first = refusals.iter().position(|refusal| {
                refusal.leader == Some(self.broker)
                    && refusal.from <= self.opened_at
                    && refusal.until.is_none_or(|until| until > fault.began_at)
            })?;
            let mut stretches = refusals.get(first..)?.chunk_by(|one, next| {
                one.until
                    .is_some_and(|until| next.from.since(until) < CLEAR_ERROR)
            });
            Some((stretches.next()?.last()?.until.unwrap_or(real.now), id))
        });
        let (ended_at, id) = ends.max()?;

        let claimed_end = match cost.kafka_alone?.time() {
            Some(time) => fault.began_at.plus(time).min(real.now),
            None => fault.ended_at.unwrap_or(real.now),
        };
        (ended_at.plus(CLEAR_ERROR) < claimed_end).then(|| {
            let truth = ended_at.since(fault.began_at);
            let problem =
                format!("overstates its gain: with Kafka alone, {id} worked after {truth:?}");
            self.describe(&problem, real, alone, id)
        })
    }

    fn describe(
        &self,
        problem: &str,
        real: Reality<'_>,
        run: &Refusals,
        id: &PartitionId,
    ) -> String {
        let from = self.opened_at.minus(2 * AFTEREFFECTS_MAX);
        let is_near = |start: Timestamp, end: Option<Timestamp>| {
            start <= self.updated_at.plus(AFTEREFFECTS_MAX) && end.is_none_or(|end| end >= from)
        };

        let mut events = Vec::new();
        for fault in &real.faults.of_brokers {
            if is_near(fault.began_at, fault.ended_at) {
                let end = end_text(fault.ended_at);
                events.push((
                    fault.began_at,
                    format!("{} {} {end}", fault.kind, fault.broker),
                ));
            }
        }
        for refusal in run.get(id).into_iter().flatten() {
            if is_near(refusal.from, refusal.until) {
                let leader = refusal
                    .leader
                    .map_or("nobody".to_owned(), |one| one.to_string());
                let end = end_text(refusal.until);
                events.push((refusal.from, format!("refused under {leader} {end}")));
            }
        }
        events.extend(
            self.records
                .iter()
                .map(|(at, kind)| (*at, format!("[{kind}]"))),
        );
        events.sort_by_key(|(at, _)| *at);

        let events: Vec<String> = events
            .iter()
            .map(|(at, what)| format!("{:.3?} {what}", at.since(Timestamp(0))))
            .collect();
        format!(
            "{} about {} {problem}. Faults, refusals and [records]: {}. Claim: {:?}, from {:?}",
            self.incident,
            self.broker,
            events.join("; "),
            self.meter.cost(real.session_timeout),
            self.meter
        )
    }
}

fn end_text(end: Option<Timestamp>) -> String {
    end.map_or("until now".to_owned(), |at| {
        format!("until {:.3?}", at.since(Timestamp(0)))
    })
}

/// Returns whether `fault` is the only fault of a broker or a controller that can have had effects
/// between `from` and `until`.
fn is_only_fault(
    real: Reality<'_>,
    fault: &BrokerFault,
    from: Timestamp,
    until: Timestamp,
) -> bool {
    let reaches = |ended_at: Timestamp| from < ended_at.plus(AFTEREFFECTS_MAX);
    let mut others = real
        .faults
        .of_brokers
        .iter()
        .filter(|other| !std::ptr::eq(*other, fault));

    !real.faults.is_active(None)
        && !real
            .faults
            .last_changes
            .get(&None)
            .copied()
            .is_some_and(reaches)
        && !others.any(|other| other.began_at < until && other.ended_at.is_none_or(reaches))
}
