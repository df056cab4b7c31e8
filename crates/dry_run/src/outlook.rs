//! Estimates how long clients wait after a failure, for `tanist whatif` and `tanist doctor`.

use std::time::Duration;

use tanist_failover::timing::REPLICA_LAG_TIME_MAX;
use tanist_model::failover::observation::LOG_END_OFFSET_INTERVAL;
use tanist_model::failover::outlook::{BrokerFailure, CrashOutage, Outage, Outlook};
use tanist_model::kafka::timeouts::CLIENT_TIMEOUT;

/// How long the nodes need to agree on these gray failures (`docs/reference/failover-rules.md`).
const DISK_STALL_NOTICED_AFTER: Duration = Duration::from_secs(3);

const CUT_OFF_FOLLOWERS_NOTICED_AFTER: Duration = Duration::from_secs(6);

/// The deadline for stuck partitions is half of `replica.lag.time.max.ms`. It counts from the first
/// reading after the failure, which comes half an interval later on average.
const STUCK_NOTICED_AFTER: Duration = Duration::from_secs(
    (REPLICA_LAG_TIME_MAX.as_secs() + LOG_END_OFFSET_INTERVAL.as_secs()).div_ceil(2),
);

/// How long clients need to find the new leaders after their connections were closed.
const RECONNECT_TIME: Duration = Duration::from_secs(1);

/// By default, a leader removes a follower that does not fetch after 30 to 45 s.
const ISR_SHRINKS_AFTER: Duration = Duration::from_secs(40);

/// The inputs for the estimate of how long clients wait after a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutageFactors {
    /// How many partitions the failed broker hosts, as leader or follower.
    pub partitions: u64,
    /// Kafka's `broker.session.timeout.ms`.
    pub session_timeout: Duration,
    pub moves_leadership: bool,
    pub has_fast_failover: bool,
    /// Whether all partitions work again when their leaders have removed the followers that do not
    /// fetch.
    pub smaller_isr_helps: bool,
    /// After how long Tanist replaces a silent leader: see `Policy::silence_before_election`.
    pub silence: Duration,
    /// Whether Tanist finds a cut-off leader only at the deadline for stuck partitions.
    pub awaits_deadline: bool,
    /// `llm.failover_waits`: how long a failover waits for its review. The estimates assume that
    /// the language model needs all of this time.
    pub failover_waits: Duration,
    /// `isolate.after`, if `isolate.command` is set.
    pub isolate_after: Option<Duration>,
}

impl OutageFactors {
    /// Estimates how long clients wait after a failure.
    pub fn outlook(&self, failure: BrokerFailure) -> Outlook {
        let without_tanist =
            match failure.outage_without_tanist(self.partitions, self.session_timeout) {
                Outage::UntilRepaired if self.smaller_isr_helps => Outage::About(ISR_SHRINKS_AFTER),
                outage => outage,
            };
        let [acks_all, others] = if self.moves_leadership {
            self.with_tanist(failure).map(Outage::About)
        } else {
            [without_tanist; 2]
        };

        // New leaders do not free a producer that waits for a response from a broker that hangs.
        let freed_after = self.isolate_after.map_or(CLIENT_TIMEOUT, |after| {
            CLIENT_TIMEOUT.min(after + RECONNECT_TIME)
        });
        let connected = match (failure, acks_all) {
            (BrokerFailure::Hang | BrokerFailure::DiskStalled, Outage::About(time)) => {
                Outage::About(time.max(freed_after))
            }
            (BrokerFailure::Crash, Outage::About(time)) => Outage::About(time.max(RECONNECT_TIME)),
            (BrokerFailure::ClientsCutOff, Outage::About(time)) => {
                Outage::About(time.max(CLIENT_TIMEOUT))
            }
            _ => acks_all,
        };

        Outlook {
            failure,
            acks_all,
            others,
            connected,
            without_tanist,
        }
    }

    /// Returns how long clients wait if Tanist fails over: first for writes with acks=all, then for
    /// other requests.
    fn with_tanist(&self, failure: BrokerFailure) -> [Duration; 2] {
        let times = CrashOutage::of(self.partitions);
        let kafka_alone = times.kafka_alone(self.session_timeout);
        let [fast, others] = [times.acks_all_ms, times.others_ms]
            .map(|ms| self.failover_waits + Duration::from_millis(ms));

        // A failed broker blocks writes with acks=all until it has left the ISR.
        let acks_all = if self.has_fast_failover {
            fast
        } else {
            kafka_alone
        };

        // Kafka's own failover does not wait for Tanist, so its time is the upper limit.
        let after = |detection: Duration, time: Duration| (detection + time).min(kafka_alone);
        match failure {
            BrokerFailure::Crash => [acks_all, others].map(|time| after(Duration::ZERO, time)),
            BrokerFailure::Hang => [acks_all, others].map(|time| after(self.silence, time)),
            // Packets to the broker are lost, so Tanist treats it as silent. Writes with
            // acks=all wait no longer than others, because the broker returns to the ISR at once.
            BrokerFailure::ClientsCutOff => [self.silence + others; 2],
            BrokerFailure::DiskStalled => {
                // Without a fast failover, the new leaders remove the broker from the ISRs after
                // `replica.lag.time.max.ms`.
                let blocked_for = if self.has_fast_failover {
                    fast
                } else {
                    self.failover_waits + ISR_SHRINKS_AFTER
                };
                [
                    DISK_STALL_NOTICED_AFTER + blocked_for,
                    DISK_STALL_NOTICED_AFTER + others,
                ]
            }
            BrokerFailure::FollowersCutOff => {
                let noticed_after = if self.awaits_deadline {
                    STUCK_NOTICED_AFTER
                } else {
                    CUT_OFF_FOLLOWERS_NOTICED_AFTER
                };
                [noticed_after + others, Duration::ZERO]
            }
        }
    }
}
