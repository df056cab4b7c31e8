//! The reachability of one broker through one listener, from its responses, refusals and silence.
//!
//! An unreachable broker must respond first, and then for some time, before it is healthy again.

use std::time::Duration;

use tanist_failover::policy::DetectPolicy;
use tanist_failover::timing::KAFKA_FENCE_DELAY_MIN;
use tanist_model::answer::status::DetectionView;
use tanist_model::basics::ids::Listener;
use tanist_model::basics::time::{Timestamp, truncate_to_ms};
use tanist_model::failover::observation::{
    BrokerObservation, ClientTraffic, MetadataLag, MetadataLagState, PING_INTERVAL, ProbeError,
    ROUND_TRIP_MAX, Reachability,
};

/// The broker counts as unreachable after this many refused connections. A single one can happen
/// during a restart.
const REFUSALS_MAX: u32 = 2;

/// The usual gap and the usual response time are moving averages over about this many responses.
const AVERAGE_COUNT: u32 = 8;

/// Kafka responds to a ping within a few milliseconds, and from another continent within 300 ms.
/// Longer response times are reported in multiples of this, so that an alert does not change with
/// each response.
const SLOW_RESPONSE_UNIT: Duration = Duration::from_millis(500);

/// The timeout after the broker has closed a connection. A broker that only pauses keeps its
/// connections open.
const TIMEOUT_AFTER_CLOSE: Duration = Duration::from_secs(1);

/// How long a pause is remembered. Some brokers pause only at the busiest time of the day.
const PAUSE_MEMORY: Duration = Duration::from_hours(24);

/// Clients notice a pause of this length. Garbage collection normally takes less than half a
/// second.
const LONG_PAUSE_MIN: Duration = Duration::from_secs(2);

/// For how long a long pause counts as recent.
const LONG_PAUSE_MEMORY: Duration = Duration::from_mins(10);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct BrokerConnection {
    reachability: Reachability,
    /// When the reachability changed. For an unreachable broker: when it first became unreachable.
    since: Timestamp,
    /// When the broker last became reachable, other than after a late response.
    recovered_at: Timestamp,
    /// Silence counts from here: the last response, the end of its throttle, or the last time that
    /// a probe failed for a known reason.
    silent_since: Timestamp,
    responded_at: Option<Timestamp>,
    last_success_sent_at: Option<Timestamp>,
    /// For how long a quota has delayed the ping after the last response.
    muted_for: Duration,
    /// From here on, the broker has responded without a gap of [`LONG_PAUSE_MIN`].
    steady_since: Timestamp,
    usual_gap: Duration,
    usual_response_time: Duration,
    refusals: u32,
    /// Whether the connection was closed since the last response. Such a gap does not count as a
    /// pause.
    was_closed: bool,
    /// When the broker began to respond again after it was unreachable.
    responding_since: Option<Timestamp>,
    /// Whether the broker must respond for some time before it is healthy.
    must_recover: bool,
    /// Whether the broker has been in no ISR since it returned.
    is_catching_up: bool,
    /// See [`BrokerObservation::failed_while_active`].
    failed_while_active: bool,
    /// The longest silence after which the broker responded on the same connection, and when it
    /// ended.
    longest_pause: (Duration, Timestamp),
    /// When the recent long pauses ended.
    long_pauses: Vec<Timestamp>,
    /// Why the last attempt to open another connection failed.
    new_connection_error: Option<ProbeError>,
}

impl BrokerConnection {
    pub(super) fn new(now: Timestamp) -> Self {
        Self {
            reachability: Reachability::Unknown(ProbeError::NotTried),
            since: now,
            recovered_at: now,
            silent_since: now,
            responded_at: None,
            last_success_sent_at: None,
            muted_for: Duration::ZERO,
            steady_since: now,
            usual_gap: PING_INTERVAL,
            usual_response_time: Duration::ZERO,
            refusals: 0,
            was_closed: false,
            responding_since: None,
            must_recover: false,
            is_catching_up: false,
            failed_while_active: false,
            longest_pause: (Duration::ZERO, now),
            long_pauses: Vec::new(),
            new_connection_error: None,
        }
    }

    pub(super) fn reachability(&self) -> Reachability {
        self.reachability
    }

    pub(super) fn usual_response_time(&self) -> Duration {
        self.usual_response_time
    }

    pub(super) fn has_ever_responded(&self) -> bool {
        self.responded_at.is_some()
    }

    /// Returns whether the last irregularity was a long pause, and not a failure.
    pub(super) fn was_late(&self) -> bool {
        self.steady_since > self.recovered_at
    }

    /// Returns since when the broker has responded without a long pause. `None` if it does not
    /// respond now.
    pub(super) fn steady_since(&self, now: Timestamp) -> Option<Timestamp> {
        let responds = self
            .responded_at
            .is_some_and(|at| now.since(at.plus(self.muted_for)) < LONG_PAUSE_MIN / 2);
        let is_reachable = matches!(
            self.reachability,
            Reachability::Reachable | Reachability::Late
        );

        (responds && is_reachable).then_some(self.steady_since)
    }

    /// Returns what this node reports about the broker, together with the results of the other
    /// checks.
    pub(super) fn observation(
        &self,
        now: Timestamp,
        policy: &DetectPolicy,
        listener: Listener,
        metadata_lag: MetadataLag,
        client_traffic: ClientTraffic,
    ) -> BrokerObservation {
        let ago = |at: Timestamp| truncate_to_ms(now.since(at));
        BrokerObservation {
            listener,
            reachability: self.reachability,
            unchanged_for: ago(self.since),
            last_success_sent_ago: self.last_success_sent_at.map(ago),
            silent_for: self.responded_at.map(ago),
            timeout: self.timeout(now, policy),
            metadata_lag,
            client_traffic,
            new_connection_error: self.new_connection_error(),
            long_pauses: self.long_pauses(now),
            slow_responses: self.slow_responses(now),
            is_too_slow_for_plans: self.usual_response_time + self.muted_for > ROUND_TRIP_MAX,
            is_catching_up: self.is_catching_up,
            failed_while_active: self.failed_while_active,
            was_closed: self.was_closed,
            gray_failure: None,
            healthy_for: self
                .steady_since(now)
                .map(|since| ago(since.max(self.recovered_at))),
        }
    }

    pub(super) fn detection(&self, now: Timestamp, policy: &DetectPolicy) -> DetectionView {
        let longest_pause = self.longest_pause(now);
        let timeout = self.timeout(now, policy);
        DetectionView {
            response_gap: self.usual_gap,
            longest_pause,
            timeout,
        }
    }

    /// Returns the longest pause of the last day, or zero.
    fn longest_pause(&self, now: Timestamp) -> Duration {
        let (pause, ended_at) = self.longest_pause;
        if now.since(ended_at) <= PAUSE_MEMORY {
            pause
        } else {
            Duration::ZERO
        }
    }

    /// Returns how many long pauses were recent at this time.
    fn long_pauses(&self, now: Timestamp) -> u32 {
        let recent = self
            .long_pauses
            .iter()
            .filter(|ended_at| now.since(**ended_at) <= LONG_PAUSE_MEMORY);
        u32::try_from(recent.count()).unwrap_or(u32::MAX)
    }

    /// Returns how long the last response took. Zero if there was none.
    fn last_response_time(&self) -> Duration {
        match (self.last_success_sent_at, self.responded_at) {
            (Some(sent_at), Some(responded_at)) => responded_at.since(sent_at),
            _ => Duration::ZERO,
        }
    }

    /// Returns how long responses take, if the broker responds and clients notice the delay.
    fn slow_responses(&self, now: Timestamp) -> Option<Duration> {
        let units = self.usual_response_time.as_millis() / SLOW_RESPONSE_UNIT.as_millis();
        let responds = match self.reachability {
            Reachability::Reachable | Reachability::Late | Reachability::Recovering => true,
            // Each response of a very slow broker can come after the timeout.
            Reachability::TimedOut => self
                .responded_at
                .is_some_and(|at| now.since(at) < self.usual_response_time * 2),
            Reachability::Refused | Reachability::Closed | Reachability::Unknown(_) => false,
        };
        let is_slow = responds && units > 0;
        is_slow.then(|| SLOW_RESPONSE_UNIT.saturating_mul(u32::try_from(units).unwrap_or(u32::MAX)))
    }

    /// Returns why new connections fail. If the broker is unreachable, that says nothing more.
    fn new_connection_error(&self) -> Option<ProbeError> {
        if self.reachability.is_unreachable() {
            None
        } else {
            self.new_connection_error
        }
    }

    /// Must be called if the broker leads a partition or is in an ISR.
    pub(super) fn takes_part(&mut self) {
        self.is_catching_up &= self.reachability.is_unreachable();
    }

    /// Must be called regularly while the newest metadata shows the broker as active.
    pub(super) fn note_active(&mut self, now: Timestamp) {
        self.failed_while_active |=
            self.reachability.is_unreachable() && now.since(self.since) >= KAFKA_FENCE_DELAY_MIN;
    }

    pub(super) fn note_new_connection(&mut self, error: Option<ProbeError>) {
        self.new_connection_error = error;
    }

    /// Returns the silence after which the broker counts as unreachable. A broker that has paused
    /// for long may do so again, so it gets more time.
    ///
    /// Silence does not show whether a broker is frozen or only pauses. If the timeout is too
    /// short, a failover makes clients wait longer than the pause would. If it is too long, clients
    /// wait for a frozen broker. Decision 11 compares these costs. Even the longest default timeout
    /// ends before Kafka would fence the broker.
    fn timeout(&self, now: Timestamp, policy: &DetectPolicy) -> Duration {
        if self.was_closed {
            return TIMEOUT_AFTER_CLOSE.min(policy.timeout);
        }
        (self.longest_pause(now) * 3 / 2).clamp(policy.timeout, policy.timeout_max())
    }

    /// Records a response. `sent_at` is when the request was sent, if known.
    pub(super) fn responded(
        &mut self,
        at: Timestamp,
        sent_at: Option<Timestamp>,
        local_health: u8,
        policy: &DetectPolicy,
    ) {
        if self.responded_at.is_some() && !self.was_closed {
            let gap = at.since(self.silent_since);
            // Limit the gap, so that an outage does not make long gaps look usual.
            self.usual_gap = (self.usual_gap * (AVERAGE_COUNT - 1) + gap.min(policy.timeout / 2))
                / AVERAGE_COUNT;

            // If this node did not notice the silence, or is in poor health, it was probably paused
            // itself. After more than the longest timeout, a failover was right.
            let has_paused = self.reachability != Reachability::Reachable && local_health == 0;
            if has_paused && (self.longest_pause(at)..=policy.timeout_max()).contains(&gap) {
                self.longest_pause = (gap, at);
            }

            // An overloaded broker needs as long for every response. It is slow, and does not
            // pause.
            if has_paused && gap.saturating_sub(self.last_response_time()) >= LONG_PAUSE_MIN {
                self.long_pauses
                    .retain(|ended_at| at.since(*ended_at) <= LONG_PAUSE_MEMORY);
                self.long_pauses.push(at);
            }
        }

        if let Some(sent_at) = sent_at {
            self.usual_response_time = (self.usual_response_time * (AVERAGE_COUNT - 1)
                + at.since(sent_at))
                / AVERAGE_COUNT;
        }

        self.failed_while_active = false;
        self.is_catching_up |= self.reachability.is_unreachable();
        if self
            .responded_at
            .is_none_or(|before| at.since(before.plus(self.muted_for)) >= LONG_PAUSE_MIN)
        {
            self.steady_since = at;
        }

        self.responded_at = Some(at);
        self.muted_for = Duration::ZERO;
        if let Some(sent_at) = sent_at
            && self
                .last_success_sent_at
                .is_none_or(|newest| sent_at > newest)
        {
            self.last_success_sent_at = Some(sent_at);
        }
        self.silent_since = at;
        self.refusals = 0;
        self.was_closed = false;

        if !self.must_recover {
            return self.set_reachability(Reachability::Reachable, at);
        }

        // A broker that responds again may fail again at once. If one response made it healthy, it
        // could be chosen as a new leader between two failures. So it stays `Recovering` until it
        // has responded for `detect.healthy_after` without a gap. This node stops reporting it as
        // unreachable with the first response.
        let responding_since = *self.responding_since.get_or_insert(at);
        if at.since(responding_since) >= policy.healthy_after {
            self.must_recover = false;
            self.responding_since = None;
            self.set_reachability(Reachability::Reachable, at);
        } else {
            self.set_reachability(Reachability::Recovering, at);
        }
    }

    /// Records the throttle time of the last response. No ping is sent meanwhile, so it is no
    /// silence.
    pub(super) fn throttled(&mut self, muted_for: Duration) {
        self.muted_for = muted_for;
        self.silent_since = self.silent_since.plus(muted_for);
    }

    pub(super) fn closed(&mut self, at: Timestamp) {
        self.was_closed = true;
        self.refusals = 0;
        self.responding_since = None;
        if self.reachability == Reachability::Reachable {
            self.set_reachability(Reachability::Late, at);
        }
    }

    /// Records a refused connection. After [`REFUSALS_MAX`] in a row, the broker is unreachable
    /// without a timeout.
    ///
    /// A refusal does not prove that the process has ended: a firewall can refuse this node alone.
    /// That is acceptable, because the result is only this node's vote. A failover needs a second
    /// node, and the third must not reach the broker either (decision 4).
    pub(super) fn refused(&mut self, at: Timestamp) {
        self.was_closed = true;
        self.responding_since = None;
        self.refusals = self.refusals.saturating_add(1);
        if self.refusals >= REFUSALS_MAX {
            self.set_unreachable(Reachability::Refused, at);
            // People restart a broker to end its pauses. The next process has not paused yet.
            self.long_pauses.clear();
        }
    }

    /// Records that new connections are accepted, and closed before the first response.
    pub(super) fn closed_early(&mut self, at: Timestamp, lag: MetadataLagState) {
        // This node may use the wrong security protocol, and so may the other two (invariant 5).
        if !self.has_ever_responded() {
            return self.probe_failed(at, ProbeError::ClosedEarly);
        }

        // While the open connection is only silent, its timeout decides. A load balancer closes new
        // connections to a broker that hangs, which must not hide that silence.
        let may_hang = match self.reachability {
            Reachability::Reachable | Reachability::Late | Reachability::Recovering => true,
            Reachability::TimedOut => lag != MetadataLagState::CaughtUp,
            Reachability::Refused | Reachability::Closed | Reachability::Unknown(_) => false,
        };
        if may_hang && !self.was_closed {
            return;
        }

        self.was_closed = true;
        self.silent_since = at;
        self.refusals = 0;
        self.set_unreachable(Reachability::Closed, at);
        // The process may have ended, as after refusals.
        self.long_pauses.clear();
    }

    /// A ping or a new connection timed out. The next tick judges the silence, because only then is it
    /// known whether this node has run meanwhile.
    pub(super) fn got_no_response(&mut self, at: Timestamp) {
        self.refusals = 0;
        self.responding_since = None;
        if matches!(
            self.reachability,
            Reachability::Reachable | Reachability::Unknown(_)
        ) {
            self.set_reachability(Reachability::Late, at);
        }
    }

    /// Records that this node did not run for some time, as on a laptop that sleeps. It sent no ping
    /// meanwhile, so that time is no silence.
    pub(super) fn node_paused(&mut self, now: Timestamp, lasted: Duration) {
        let silent_for = now.since(self.silent_since);
        self.silent_since = self.silent_since.plus(lasted.min(silent_for));
    }

    /// The probe failed for a reason that says nothing about the broker. This does not count as
    /// silence.
    ///
    /// A failed authentication, for example, can hit all nodes at once while the broker serves its
    /// clients. If it counted as silence, the nodes would agree on a failure of a healthy broker.
    /// So the broker is unknown, not failed (invariant 5). If it does fail meanwhile, a later probe
    /// or Kafka itself has to notice that.
    pub(super) fn probe_failed(&mut self, at: Timestamp, error: ProbeError) {
        self.silent_since = at;
        self.refusals = 0;
        self.responding_since = None;
        self.set_reachability(Reachability::Unknown(error), at);
    }

    /// Must be called regularly.
    pub(super) fn tick(&mut self, now: Timestamp, policy: &DetectPolicy) {
        let late = self.usual_gap.max(PING_INTERVAL) * 3 / 2;
        if now.since(self.silent_since) > late {
            self.responding_since = None;
            if self.reachability == Reachability::Reachable {
                self.set_reachability(Reachability::Late, now);
            }
        }

        self.check_timeout(now, policy);
    }

    fn check_timeout(&mut self, now: Timestamp, policy: &DetectPolicy) {
        let silent = now.since(self.silent_since) > self.timeout(now, policy);
        match self.reachability {
            Reachability::Late | Reachability::Recovering if silent => {
                self.set_unreachable(Reachability::TimedOut, now)
            }
            // Connections are no longer refused but time out. The broker has been unreachable all
            // the time.
            Reachability::Refused | Reachability::Closed
                if silent && self.refusals < REFUSALS_MAX =>
            {
                self.set_unreachable(Reachability::TimedOut, now)
            }
            Reachability::Reachable | Reachability::Late | Reachability::Recovering => {}
            Reachability::Refused
            | Reachability::Closed
            | Reachability::TimedOut
            | Reachability::Unknown(_) => {}
        }
    }

    fn set_unreachable(&mut self, reachability: Reachability, at: Timestamp) {
        self.must_recover = true;
        self.responding_since = None;
        self.set_reachability(reachability, at);
    }

    fn set_reachability(&mut self, reachability: Reachability, at: Timestamp) {
        let stays_unreachable = reachability.is_unreachable() && self.reachability.is_unreachable();
        if reachability != self.reachability && !stays_unreachable {
            self.since = at;
            if !matches!(
                self.reachability,
                Reachability::Reachable | Reachability::Late
            ) {
                self.recovered_at = at;
            }
        }
        self.reachability = reachability;
    }
}
