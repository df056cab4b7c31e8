//! Judges whether this node reaches one broker through one listener, from the broker's responses,
//! refused connections and silence.
//!
//! After a crash, the controller passes the results of the pings (`probe/pings.rs`) here, and the
//! second refused connection makes the broker unreachable. That is only this node's vote. It goes
//! into the report that the node sends to the other two (`observations.rs` in the controller).
//!
//! A broker that was unreachable is healthy again only after it has responded for some time.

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

/// A broker counts as unreachable after this many refused connections in a row. A single refusal
/// can happen during a restart.
const REFUSALS_MAX: u32 = 2;

/// The usual time between two responses and the usual response time are moving averages over about
/// this many responses.
const AVERAGE_COUNT: u32 = 8;

/// A broker counts as slow if its responses to pings usually take this long. Kafka needs a few
/// milliseconds, and up to 300 ms from another continent. The reported time is rounded down to a
/// multiple of this value, so that an alert does not change with each response.
const SLOW_RESPONSE_UNIT: Duration = Duration::from_millis(500);

/// How long a broker may stay silent after it has closed or refused a connection. This is shorter
/// than the default timeout, which allows for pauses: a broker that only pauses keeps its
/// connections open.
const TIMEOUT_AFTER_CLOSE: Duration = Duration::from_secs(1);

/// How long a broker's longest pause extends its timeout. Some brokers pause only at the busiest
/// time of the day.
const PAUSE_MEMORY: Duration = Duration::from_hours(24);

/// From this length on, a broker's silence counts as a long pause, which clients notice. Garbage
/// collection normally takes less than half a second.
const LONG_PAUSE_MIN: Duration = Duration::from_secs(2);

/// For how long a long pause of a broker is counted in this node's report.
const LONG_PAUSE_MEMORY: Duration = Duration::from_mins(10);

/// What this node's pings have shown about one broker: whether it is reachable, how fast it
/// responds, and how often it pauses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct BrokerConnection {
    reachability: Reachability,
    /// When `reachability` last changed. A change between two kinds of unreachable, such as from
    /// `Refused` to `TimedOut`, does not count.
    since: Timestamp,
    /// When the broker last stopped being unreachable, unknown or recovering. A late response does
    /// not change this time.
    recovered_at: Timestamp,
    /// The time from which the broker's silence counts towards its timeout: its last response, the
    /// end of that response's throttle time, or the last probe that failed for another reason than
    /// a refusal or a timeout. It moves forward by any time in which this node did not run.
    silent_since: Timestamp,
    responded_at: Option<Timestamp>,
    last_success_sent_at: Option<Timestamp>,
    /// The throttle time of the last response, during which this node sends no ping. Zero if no
    /// quota was exceeded.
    muted_for: Duration,
    /// Since when the broker has responded without a silence of [`LONG_PAUSE_MIN`] or more.
    steady_since: Timestamp,
    /// The moving average of the time between two responses, without throttle times.
    usual_gap: Duration,
    usual_response_time: Duration,
    refusals: u32,
    /// Whether the broker has closed or refused a connection since its last response. If so, its
    /// silence does not count as a pause, and a shorter timeout applies.
    was_closed: bool,
    /// Since when a recovering broker has responded without being late. `None` if it is not
    /// recovering, or has not responded since it was last late.
    responding_since: Option<Timestamp>,
    /// Whether the broker was unreachable, and has not yet responded for `detect.healthy_after`.
    must_recover: bool,
    /// Whether the broker has returned after being unreachable, and has neither led a partition nor
    /// joined an ISR since.
    is_catching_up: bool,
    /// Whether Kafka still listed the broker as active seconds after it became unreachable. A
    /// controlled shutdown would have fenced it. See [`BrokerObservation::failed_while_active`].
    failed_while_active: bool,
    /// The broker's longest pause, and when it ended. A pause is a silence after which the broker
    /// responded again, without having closed or refused a connection.
    longest_pause: (Duration, Timestamp),
    /// When the recent long pauses ended.
    long_pauses: Vec<Timestamp>,
    /// Why the last check whether the broker accepts new connections has failed. `None` if a
    /// connection was opened since.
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

    /// Returns whether the broker has had a long pause since it last recovered from a failure.
    /// `tanist status` then names the pause as the reason why a failback waits.
    pub(super) fn was_late(&self) -> bool {
        self.steady_since > self.recovered_at
    }

    /// Returns since when the broker has responded without a long pause. `None` if it is
    /// unreachable, unknown or recovering, or has been silent for half of [`LONG_PAUSE_MIN`].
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

    /// Returns this node's view of the broker, for its report to the other nodes. `metadata_lag`
    /// and `client_traffic` come from other checks, and are passed through. The caller adds gray
    /// failures.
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

    /// Returns the broker's longest remembered pause, or zero if that ended more than a day ago.
    fn longest_pause(&self, now: Timestamp) -> Duration {
        let (pause, ended_at) = self.longest_pause;
        if now.since(ended_at) <= PAUSE_MEMORY {
            pause
        } else {
            Duration::ZERO
        }
    }

    /// Returns how many long pauses of the broker have ended within the last [`LONG_PAUSE_MEMORY`].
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

    /// Returns the broker's usual response time, rounded down to a multiple of
    /// [`SLOW_RESPONSE_UNIT`]. `None` if the broker is faster than one unit, or does not respond.
    fn slow_responses(&self, now: Timestamp) -> Option<Duration> {
        let units = self.usual_response_time.as_millis() / SLOW_RESPONSE_UNIT.as_millis();
        let responds = match self.reachability {
            Reachability::Reachable | Reachability::Late | Reachability::Recovering => true,
            // A very slow broker can time out before each of its responses. It still counts as
            // responding until it has been silent for twice its usual response time.
            Reachability::TimedOut => self
                .responded_at
                .is_some_and(|at| now.since(at) < self.usual_response_time * 2),
            Reachability::Refused | Reachability::Closed | Reachability::Unknown(_) => false,
        };
        let is_slow = responds && units > 0;
        is_slow.then(|| SLOW_RESPONSE_UNIT.saturating_mul(u32::try_from(units).unwrap_or(u32::MAX)))
    }

    /// Returns why new connections to the broker fail. `None` if they work, or if the broker is
    /// unreachable: the error would then add nothing.
    fn new_connection_error(&self) -> Option<ProbeError> {
        if self.reachability.is_unreachable() {
            None
        } else {
            self.new_connection_error
        }
    }

    /// Notes that the metadata shows the broker as a leader, or in an ISR with other brokers. It
    /// has then caught up. An unreachable broker keeps its state, because Kafka may not have
    /// noticed the failure yet.
    pub(super) fn takes_part(&mut self) {
        self.is_catching_up &= self.reachability.is_unreachable();
    }

    /// Notes that the newest metadata shows the broker as active: neither fenced nor shutting down.
    /// Call it on each tick while that holds. If the broker has been unreachable for
    /// [`KAFKA_FENCE_DELAY_MIN`] by then, it has not stopped through a controlled shutdown.
    pub(super) fn note_active(&mut self, now: Timestamp) {
        self.failed_while_active |=
            self.reachability.is_unreachable() && now.since(self.since) >= KAFKA_FENCE_DELAY_MIN;
    }

    pub(super) fn note_new_connection(&mut self, error: Option<ProbeError>) {
        self.new_connection_error = error;
    }

    /// Returns how long the broker may be silent before it counts as unreachable. That is normally
    /// `detect.timeout`. A broker that has paused for long may do so again, so it gets 1.5 times
    /// its longest pause, up to twice the setting. One that has closed a connection gets less time.
    ///
    /// Silence does not show whether a broker is frozen or only pauses. If the timeout is too
    /// short, a failover makes clients wait longer than the pause would. If it is too long, clients
    /// wait for a frozen broker. Decision 11 compares these costs. With the default settings, even
    /// the longest timeout ends before Kafka would fence the broker.
    fn timeout(&self, now: Timestamp, policy: &DetectPolicy) -> Duration {
        if self.was_closed {
            return TIMEOUT_AFTER_CLOSE.min(policy.timeout);
        }
        (self.longest_pause(now) * 3 / 2).clamp(policy.timeout, policy.timeout_max())
    }

    /// Records a response of the broker. `sent_at` is when the request was sent, if known.
    /// `local_health` is this node's health score, where 0 is healthy.
    pub(super) fn responded(
        &mut self,
        at: Timestamp,
        sent_at: Option<Timestamp>,
        local_health: u8,
        policy: &DetectPolicy,
    ) {
        if self.responded_at.is_some() && !self.was_closed {
            let gap = at.since(self.silent_since);
            // Limit what one gap between responses adds to the average. Otherwise, one outage would
            // make long gaps look usual.
            self.usual_gap = (self.usual_gap * (AVERAGE_COUNT - 1) + gap.min(policy.timeout / 2))
                / AVERAGE_COUNT;

            // The gap counts as a pause of the broker only if this node noticed the silence while
            // it lasted, and is healthy itself. Otherwise, it was probably this node that paused. A
            // pause beyond the longest timeout does not extend the timeout, because a failover is
            // right for such a pause.
            let has_paused = self.reachability != Reachability::Reachable && local_health == 0;
            if has_paused && (self.longest_pause(at)..=policy.timeout_max()).contains(&gap) {
                self.longest_pause = (gap, at);
            }

            // Count a long pause only if the gap is much longer than the previous response took. An
            // overloaded broker takes long for every response: it is slow, but does not pause.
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

        // The broker was unreachable, and may fail again at once. If one response made it healthy,
        // it could be chosen as a new leader between two failures. So it stays `Recovering` until
        // it has responded for `detect.healthy_after` without being late. `Recovering` is no vote
        // for a failure: this node withdraws that vote with the first response.
        let responding_since = *self.responding_since.get_or_insert(at);
        if at.since(responding_since) >= policy.healthy_after {
            self.must_recover = false;
            self.responding_since = None;
            self.set_reachability(Reachability::Reachable, at);
        } else {
            self.set_reachability(Reachability::Recovering, at);
        }
    }

    /// Records the throttle time of the last response. This node sends no ping during that time, so
    /// it does not count as silence of the broker.
    pub(super) fn throttled(&mut self, muted_for: Duration) {
        self.muted_for = muted_for;
        self.silent_since = self.silent_since.plus(muted_for);
    }

    /// Records that the broker has closed the connection for pings. This is the first sign of a
    /// crash, but makes a reachable broker only `Late`. The attempts to reconnect show whether it
    /// has failed.
    pub(super) fn closed(&mut self, at: Timestamp) {
        self.was_closed = true;
        self.refusals = 0;
        self.responding_since = None;
        if self.reachability == Reachability::Reachable {
            self.set_reachability(Reachability::Late, at);
        }
    }

    /// Records a refused connection. After [`REFUSALS_MAX`] refusals in a row, the broker is
    /// unreachable at once, without waiting for its timeout.
    ///
    /// A refusal does not prove that the broker's process has ended: a firewall can refuse this
    /// node alone. That is acceptable, because the result is only this node's vote. A failover
    /// needs the vote of a second node, and the third must not reach the broker either
    /// (decision 4).
    pub(super) fn refused(&mut self, at: Timestamp) {
        self.was_closed = true;
        self.responding_since = None;
        self.refusals = self.refusals.saturating_add(1);
        if self.refusals >= REFUSALS_MAX {
            self.set_unreachable(Reachability::Refused, at);
            // Forget the long pauses. People restart a broker to end its pauses, and the next
            // process has not paused yet.
            self.long_pauses.clear();
        }
    }

    /// Records that several new connections were accepted, and then closed before the first
    /// response. A proxy does that if it cannot reach its broker, and so does a healthy broker with
    /// too many connections. `lag` says whether the broker keeps up with Kafka's metadata log.
    pub(super) fn closed_early(&mut self, at: Timestamp, lag: MetadataLagState) {
        // If the broker has never responded, this node may use the wrong security protocol, and so
        // may the other two. The broker is then unknown, not failed (invariant 5).
        if !self.has_ever_responded() {
            return self.probe_failed(at, ProbeError::ClosedEarly);
        }

        // Ignore the early closes while the connection for pings is open but silent, and let the
        // timeout decide. A load balancer also closes new connections to a broker that hangs. That
        // broker must count as `TimedOut`, because `Closed` needs a second sign for a failover. A
        // broker that has timed out but keeps up with the metadata log does not hang.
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
        // Forget the long pauses, because the process that had them may have ended.
        self.long_pauses.clear();
    }

    /// Records that a ping or a new connection has timed out, or that the route to the broker is
    /// gone. This never makes the broker unreachable by itself. The next tick judges the silence,
    /// because only then is it known whether this node was running all the time.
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

    /// Records that this node did not run for the time `lasted`, as on a laptop that sleeps. It
    /// sent no ping meanwhile, so that time does not count as silence of the broker.
    pub(super) fn node_paused(&mut self, now: Timestamp, lasted: Duration) {
        let silent_for = now.since(self.silent_since);
        self.silent_since = self.silent_since.plus(lasted.min(silent_for));
    }

    /// Records that a ping or a connection has failed for a reason that says nothing about the
    /// broker. The broker becomes unknown, and its silence counts from now.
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

    /// Judges the broker's silence: it is late after 1.5 times the usual gap between responses, and
    /// unreachable after its timeout. Call this regularly, because silence causes no event.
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
            // The broker refused or closed connections before, and now they time out. Only the
            // reason changes: the broker has been unreachable all the time.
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
