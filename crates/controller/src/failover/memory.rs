//! What the trio leader remembers about an incident in its own memory. It is not replicated, so the
//! next trio leader starts without it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::state::is_attempt;
use tanist_change_planner::{RecentLags, ThrottleWatch};
use tanist_failover::timing::PERSISTENT_AFTER;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{BrokerId, IncidentId};
use tanist_model::basics::risk::Risk;
use tanist_model::basics::time::{LogTime, Timestamp};
use tanist_model::failover::decision::Inaction;
use tanist_model::failover::outcome::{Outcome, OutcomeStatus};
use tanist_model::failover::plan::{Origin, Plan, PlanDigest};
use tanist_model::failover::review::Review;

/// The first and the longest pause after a plan that changed nothing. The pause doubles each time.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(10));

/// The first and the longest pause after a plan in which Kafka refused a step. Usually, a person
/// has to grant a missing permission.
const BACKOFF_REFUSED: (Duration, Duration) = (BACKOFF.0, Duration::from_secs(60));

/// The first and the longest pause after a failback that has used one of its limited attempts. A
/// failback is not urgent, and the cause of the trouble should pass before all attempts are used
/// up.
const BACKOFF_FAILBACK: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(240));

/// When a reason for not acting is recorded again, counted from its first audit record.
const REPEAT_AFTER: [Duration; 3] = [
    Duration::from_mins(1),
    Duration::from_mins(10),
    Duration::from_hours(1),
];

/// How often a reason for not acting is recorded again once the times in `REPEAT_AFTER` have
/// passed.
const REPEAT_INTERVAL: Duration = Duration::from_hours(24);

/// When an incident is closed, its last rounds without action get an audit record only if they
/// lasted at least this long. A shorter time adds nothing to the other records.
const UNWRITTEN_MIN: Duration = Duration::from_secs(1);

/// The memories of all incidents.
pub(crate) type IncidentMemories = BTreeMap<IncidentId, IncidentMemory>;

/// What the trio leader remembers about one incident.
#[derive(Debug, Default)]
pub(crate) struct IncidentMemory {
    /// Limits how often "did not act" is recorded.
    pub(super) inaction: Option<InactionLog>,
    /// The end and the length of the pause after a plan that changed nothing. No plan runs during
    /// that pause.
    backoff: Option<(Timestamp, Duration)>,
    /// The end and the length of the pause after a failback. It delays only failbacks, because the
    /// broker can fail again and need a failover.
    failback_backoff: Option<(Timestamp, Duration)>,
    /// The last plan, when it ended, and for how long after that it must not run again.
    last_plan: Option<(PlanDigest, Timestamp, Duration)>,
    /// When `observe` mode last recorded what it would do, and whether that plan left the election to
    /// Kafka.
    pub(super) would_act_at: Option<(Timestamp, bool)>,
    /// Since when this trio leader has seen the broker lead its canary partition.
    pub(super) canary_watched_since: Option<Timestamp>,
    /// When the trio leader next reads the log end offsets that a canary or a change waits for. The
    /// reads are spaced out, because each response can cause a decision round.
    pub(crate) probe_due_at: Timestamp,
    /// Reviews by the language model. They are kept until the answer is recorded, even if the
    /// incident is closed.
    pub(crate) reviews: BTreeMap<PlanDigest, ReviewRequest>,
    /// When a plan began to wait for its review, and when it was last seen waiting.
    pub(crate) awaits_review: Option<(Timestamp, Timestamp)>,
    /// Watches whether a throttled reassignment disturbs other replicas. Set only for a change that
    /// has a throttle.
    pub(crate) throttle: Option<ThrottleWatch>,
    /// The brokers that have lagged during a change.
    pub(crate) recent_lags: RecentLags,
}

/// A review that the language model was asked for.
#[derive(Debug, Clone)]
pub(crate) struct ReviewRequest {
    pub(crate) requested_at: Timestamp,
    /// Identifies the failover that is reviewed. `None` for other plans, which get one review for
    /// each digest.
    pub(super) failover: Option<FailoverChoice>,
    /// The answer, once it has arrived.
    pub(crate) review: Option<Review>,
}

/// The properties of a failover that its review depends on. Plans that agree in them share one
/// review. The plan's digest cannot serve for that: it changes with each new diagnosis, faster than
/// the language model answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FailoverChoice {
    /// When the broker failed. This tells several failures in one incident apart.
    pub(super) failed_at: LogTime,
    pub(super) failed: BTreeSet<BrokerId>,
    pub(super) new_leaders: BTreeSet<BrokerId>,
    pub(super) risk: Risk,
    /// Whether the plan covers only the busy topics. The later plan for the other topics then needs
    /// a review of its own.
    pub(super) has_only_busy_topics: bool,
}

impl IncidentMemory {
    pub(crate) fn is_backing_off(&self, now: Timestamp) -> bool {
        self.backoff.is_some_and(|(until, _)| now < until)
    }

    /// Returns whether a pause holds back a plan of this origin.
    pub(super) fn delays(&self, origin: &Origin, now: Timestamp) -> bool {
        let is_failback = matches!(origin, Origin::Failback { .. });
        let failbacks_wait = self.failback_backoff.is_some_and(|(until, _)| now < until);
        self.is_backing_off(now) || (is_failback && failbacks_wait)
    }

    /// Returns whether exactly this plan has just run. If the same plan comes up again, the
    /// brokers' metadata is late, however recently it was read. Sending the plan again would meet a
    /// state that Tanist does not know. Newer metadata gives another plan, which does not wait.
    pub(crate) fn has_just_run(&self, plan: PlanDigest, now: Timestamp) -> bool {
        self.last_plan
            .is_some_and(|(last, ended_at, pause)| last == plan && now.since(ended_at) < pause)
    }

    fn note_last_plan(&mut self, now: Timestamp, plan: &Plan, outcome: &Outcome) {
        let (min, max) = BACKOFF;
        let is_failover = matches!(plan.origin, Origin::Finding { .. });
        let pause = match self.last_plan {
            // After a successful failover, block the same plan for the longest time. Late metadata
            // could make Tanist repeat it, and so use up the two moves that a partition gets in one
            // outage.
            _ if outcome.status == OutcomeStatus::Done && is_failover => max,
            Some((last, _, pause)) if last == outcome.plan => pause.saturating_mul(2).min(max),
            _ => min,
        };
        self.last_plan = Some((outcome.plan, now, pause));
    }

    /// Sets the pause before the next plan, after one that has run from `began_at` until `now`.
    pub(crate) fn back_off_after(
        &mut self,
        began_at: Timestamp,
        now: Timestamp,
        plan: &Plan,
        outcome: &Outcome,
    ) {
        if !outcome.changed_nothing() {
            self.note_last_plan(now, plan, outcome);
            if let Some(inaction) = &mut self.inaction {
                inaction.count_from(now);
            }
        }

        let origin = &plan.origin;
        let is_failback = matches!(origin, Origin::Failback { .. });
        let must_complete = matches!(
            origin,
            Origin::Change { .. } | Origin::Undo { .. } | Origin::UnwantedRemoval { .. }
        );
        let has_progressed =
            !outcome.changed_nothing() && (outcome.status == OutcomeStatus::Done || !must_complete);

        let (min, max) = if is_failback && is_attempt(plan, outcome) {
            BACKOFF_FAILBACK
        } else if has_progressed {
            self.backoff = None;
            self.failback_backoff = None;
            return;
        } else if outcome.is_refused() {
            BACKOFF_REFUSED
        } else {
            BACKOFF
        };

        let backoff = if is_failback {
            &mut self.failback_backoff
        } else {
            &mut self.backoff
        };
        let pause = match *backoff {
            Some((_, last)) => last.saturating_mul(2).clamp(min, max),
            None => min,
        };

        // If the plan changed nothing, count the pause from its start. A plan that has waited in
        // vain for Kafka's controller has then had its pause, and the next one is already waiting
        // when a new controller is elected.
        let since = if outcome.changed_nothing() {
            began_at
        } else {
            now
        };
        *backoff = Some((since.plus(pause), pause));
    }

    pub(crate) fn awaits_review(&self) -> bool {
        self.reviews
            .values()
            .any(|request| request.review.is_none())
    }
}

/// Limits how often "did not act" is recorded.
///
/// A new reason is recorded at once, and then less and less often. Two reasons that alternate every
/// few seconds would otherwise fill the audit log.
#[derive(Debug, Clone)]
pub(super) struct InactionLog {
    /// The reason in the latest decision round, and since when it has not changed.
    reason: Inaction,
    reason_since: Timestamp,
    last_round_at: Timestamp,
    /// How many rounds without action no audit record covers yet, and since when. The count begins
    /// anew when a plan has changed something.
    rounds_unwritten: u64,
    unwritten_since: Timestamp,
    /// When the last audit record was written, and when the last one with a new reason.
    written_at: Timestamp,
    changed_at: Timestamp,
    /// The recorded reasons, the newest last.
    written_reasons: Vec<Inaction>,
}

/// What a decision round adds to the audit log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InactionUpdate {
    /// A new reason.
    New,
    /// The same reason again, with the number of rounds and the time since the last audit record.
    Ongoing {
        rounds: u64,
        lasted: Duration,
    },
    Nothing,
}

impl InactionLog {
    pub(crate) fn new(now: Timestamp, why: &Inaction) -> Self {
        Self {
            reason: why.clone(),
            reason_since: now,
            last_round_at: now,
            rounds_unwritten: 0,
            unwritten_since: now,
            written_at: now,
            changed_at: now,
            written_reasons: Vec::new(),
        }
    }

    /// Counts a round without action. `is_recorded` tells whether the newest audit record of the
    /// incident has the same reason.
    pub(super) fn record_round(
        &mut self,
        now: Timestamp,
        why: &Inaction,
        is_recorded: bool,
    ) -> InactionUpdate {
        if !self.reason.same_kind(why) {
            self.reason = why.clone();
            self.reason_since = now;
        }

        self.rounds_unwritten = self.rounds_unwritten.saturating_add(1);
        self.last_round_at = now;

        let was_written = self
            .written_reasons
            .iter()
            .any(|written| written.same_kind(why));
        if !is_recorded && (!was_written || now.since(self.reason_since) >= PERSISTENT_AFTER) {
            self.written_reasons
                .retain(|written| !written.same_kind(why));
            self.written_reasons.push(why.clone());
            self.count_from(now);
            self.written_at = now;
            self.changed_at = now;
            return InactionUpdate::New;
        }

        if now < self.repeat_at() {
            return InactionUpdate::Nothing;
        }

        let update = InactionUpdate::Ongoing {
            rounds: self.rounds_unwritten,
            lasted: now.since(self.unwritten_since),
        };
        self.count_from(now);
        self.written_at = now;
        update
    }

    fn count_from(&mut self, now: Timestamp) {
        self.rounds_unwritten = 0;
        self.unwritten_since = now;
    }

    fn repeat_at(&self) -> Timestamp {
        let written_after = self.written_at.since(self.changed_at);
        let next = REPEAT_AFTER
            .into_iter()
            .find(|after| *after > written_after);

        match next {
            Some(after) => self.changed_at.plus(after),
            None => self.written_at.plus(REPEAT_INTERVAL),
        }
    }

    /// Returns whether this reason was recorded last.
    pub(super) fn last_wrote(&self, why: &Inaction) -> bool {
        self.written_reasons
            .last()
            .is_some_and(|written| written.same_kind(why))
    }

    /// When the incident is closed, returns the audit record for the rounds without action that are
    /// not recorded yet. `None` if they are too few to matter.
    pub(super) fn last_record(self) -> Option<Body> {
        let duration = self.last_round_at.since(self.unwritten_since);
        if self.rounds_unwritten <= 1 || duration < UNWRITTEN_MIN {
            return None;
        }

        Some(Body::InactionRepeated {
            why: self.reason,
            rounds: self.rounds_unwritten,
            duration,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::failover::decision::NoPlan;
    use tanist_model::failover::finding_kind::FindingKind;

    const ONE: Inaction = Inaction::NoPlan(NoPlan::MetadataUnknown);
    const OTHER: Inaction = Inaction::NothingToDo(FindingKind::BrokerRecovering);

    fn after(ms: u64) -> Timestamp {
        Timestamp(0).plus(Duration::from_millis(ms))
    }

    /// Runs a decision round every 250 ms. Returns the second of each audit record, and whether its
    /// reason is new.
    fn records(reason: impl Fn(u64) -> Inaction, seconds: u64) -> Vec<(u64, bool)> {
        let mut log = InactionLog::new(after(0), &reason(0));
        let mut recorded: Option<Inaction> = None;
        let mut records = Vec::new();
        for ms in (0..seconds * 1000).step_by(250) {
            let why = reason(ms);
            let is_recorded = recorded
                .as_ref()
                .is_some_and(|recorded| recorded.same_kind(&why));
            let update = log.record_round(after(ms), &why, is_recorded);
            if update == InactionUpdate::New {
                recorded = Some(why);
            }
            if update != InactionUpdate::Nothing {
                records.push((ms / 1000, update == InactionUpdate::New));
            }
        }

        records
    }

    #[test]
    fn lasting_reason_is_recorded_less_and_less_often() {
        let day = 24 * 3600;
        let expected = [
            (0, true),
            (60, false),
            (600, false),
            (3600, false),
            (3600 + day, false),
        ];
        assert_eq!(records(|_| ONE, day + 7200), expected);
    }

    #[test]
    fn alternating_reasons_are_recorded_once_each() {
        let alternating = |ms: u64| {
            if (ms / 2000).is_multiple_of(2) {
                ONE
            } else {
                OTHER
            }
        };
        assert_eq!(
            records(alternating, 700),
            [(0, true), (2, true), (62, false), (602, false)]
        );
    }

    #[test]
    fn reason_that_returns_and_lasts_is_recorded_again() {
        let reason = |ms: u64| {
            if (5000..8000).contains(&ms) {
                OTHER
            } else {
                ONE
            }
        };
        assert_eq!(records(reason, 30), [(0, true), (5, true), (18, true)]);
    }

    #[test]
    fn reason_recorded_by_another_leader_is_not_repeated() {
        let mut log = InactionLog::new(after(0), &ONE);
        assert_eq!(
            log.record_round(after(0), &ONE, true),
            InactionUpdate::Nothing
        );
        assert_eq!(
            log.record_round(after(250), &OTHER, false),
            InactionUpdate::New
        );
        assert_eq!(log.last_record(), None);
    }

    #[test]
    fn time_without_action_begins_after_the_last_plan() {
        let mut log = InactionLog::new(after(0), &ONE);
        log.record_round(after(0), &ONE, false);
        log.record_round(after(250), &ONE, true);

        log.count_from(after(16_000));
        log.record_round(after(17_000), &ONE, true);
        log.record_round(after(19_000), &ONE, true);
        let expected = Body::InactionRepeated {
            why: ONE,
            rounds: 2,
            duration: Duration::from_secs(3),
        };
        assert_eq!(log.last_record(), Some(expected));
    }
}
