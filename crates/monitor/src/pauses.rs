//! Finds timeouts of Kafka that are too short for the brokers, from what has happened in the
//! cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_model::answer::advice::{Advice, KafkaTimeout, Problem, Remedy};
use tanist_model::answer::event::{ClusterChange, ClusterEvent};
use tanist_model::basics::ids::BrokerId;
use tanist_model::kafka::metadata::BrokerState;
use tanist_model::settings::mode::Mode;

/// A broker that stays fenced or out of an ISR for longer than this has failed. That is not counted
/// as a pause that a longer timeout should cover.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Tanist advises a longer timeout only after this many pauses. Fewer can come from a temporary
/// cause.
const PAUSES_MIN: u32 = 3;

/// The pauses of brokers: times when Kafka fenced a broker or removed it from an ISR, and the
/// broker then came back without a restart.
#[derive(Debug, Default)]
pub struct PauseHistory {
    fenced: Pauses,
    out_of_sync: Pauses,
}

/// The pauses of brokers that exceeded one particular timeout of Kafka.
#[derive(Debug, Default)]
struct Pauses {
    /// For each broker that is pausing now, when Kafka's timeout expired, in milliseconds since
    /// 1970.
    since_wall_ms: BTreeMap<BrokerId, u64>,
    brokers: BTreeSet<BrokerId>,
    count: u32,
    /// The longest time by which a pause exceeded the timeout.
    longest: Duration,
}

impl Pauses {
    fn end(&mut self, broker: BrokerId, wall_ms: u64) {
        let Some(since) = self.since_wall_ms.remove(&broker) else {
            return;
        };
        let lasted = Duration::from_millis(wall_ms.saturating_sub(since));
        if lasted <= PAUSE_MAX {
            self.brokers.insert(broker);
            self.count = self.count.saturating_add(1);
            self.longest = self.longest.max(lasted);
        }
    }

    fn advice(self, timeout: KafkaTimeout) -> Option<Advice> {
        let Self {
            brokers,
            count: times,
            longest,
            ..
        } = self;

        // Add a margin, because the pauses are measured from metadata that Tanist compares only
        // once a second.
        let raise_by = Duration::from_secs(longest.as_secs().saturating_add(2));
        let problem = Problem::ShortTimeout {
            timeout,
            brokers,
            times,
        };
        (times >= PAUSES_MIN).then_some(Advice {
            problem,
            remedy: Remedy::LongerTimeout { timeout, raise_by },
        })
    }
}

impl PauseHistory {
    /// Receives the events in their order.
    pub fn note(&mut self, event: &ClusterEvent) {
        let wall_ms = event.wall_ms;
        match &event.change {
            // This node has just started, and may have missed the end of the open pauses.
            ClusterChange::Started { .. } => {
                self.fenced.since_wall_ms.clear();
                self.out_of_sync.since_wall_ms.clear();
            }
            ClusterChange::BrokerEnded { broker } => self.forget(*broker),
            ClusterChange::Broker {
                broker,
                from: Some(BrokerState::Active),
                to: Some(BrokerState::Fenced),
            } => {
                self.fenced.since_wall_ms.insert(*broker, wall_ms);
            }
            ClusterChange::Broker {
                broker,
                from: Some(BrokerState::Fenced),
                to: Some(BrokerState::Active),
            } => {
                self.fenced.end(*broker, wall_ms);
            }
            ClusterChange::Broker { broker, .. } => self.forget(*broker),
            // Ignore a fenced broker here: it leaves every ISR because of the fencing, and not
            // because it lags.
            ClusterChange::LeftIsr { broker, .. }
                if !self.fenced.since_wall_ms.contains_key(broker) =>
            {
                self.out_of_sync
                    .since_wall_ms
                    .entry(*broker)
                    .or_insert(wall_ms);
            }
            ClusterChange::JoinedIsr { broker, .. } => self.out_of_sync.end(*broker, wall_ms),
            // A reassignment also makes replicas leave and join an ISR, which is not a pause.
            ClusterChange::ReplicasAdded { broker, .. }
            | ClusterChange::ReplicasRemoved { broker, .. } => {
                self.out_of_sync.since_wall_ms.remove(broker);
            }
            _ => {}
        }
    }

    fn forget(&mut self, broker: BrokerId) {
        self.fenced.since_wall_ms.remove(&broker);
        self.out_of_sync.since_wall_ms.remove(&broker);
    }

    /// Returns advice to raise the timeouts that brokers have repeatedly exceeded. In mode `auto`,
    /// there is none about `replica.lag.time.max.ms`: Tanist itself then takes silent brokers out
    /// of the ISR, so a shrinking ISR does not show that this timeout expired.
    pub fn advice(self, mode: Mode) -> Vec<Advice> {
        let replica_lag = if mode == Mode::Auto {
            None
        } else {
            self.out_of_sync.advice(KafkaTimeout::ReplicaLag)
        };
        self.fenced
            .advice(KafkaTimeout::BrokerSession)
            .into_iter()
            .chain(replica_lag)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::answer::event::RangesByTopic;

    const B2: BrokerId = BrokerId(2);

    fn state(from: BrokerState, to: BrokerState) -> ClusterChange {
        ClusterChange::Broker {
            broker: B2,
            from: Some(from),
            to: Some(to),
        }
    }

    /// Repeats the changes three times, with these seconds between them. Returns the names of the
    /// timeouts to raise.
    fn advice(changes: &[ClusterChange], seconds: u64, mode: Mode) -> Vec<(&'static str, u64)> {
        let mut history = PauseHistory::default();
        let mut wall_ms = 0;
        for change in std::iter::repeat_n(changes, 3).flatten() {
            history.note(&ClusterEvent {
                wall_ms,
                change: change.clone(),
            });
            wall_ms += 1000 * seconds;
        }

        let remedy = |advice: Advice| match advice.remedy {
            Remedy::LongerTimeout { timeout, raise_by } => (timeout.name(), raise_by.as_secs()),
            other => panic!("{other:?}"),
        };
        history.advice(mode).into_iter().map(remedy).collect()
    }

    #[test]
    fn only_pauses_without_a_restart_speak_for_longer_timeouts() {
        let active = BrokerState::Active;
        let fenced = BrokerState::Fenced;
        let left = || ClusterChange::LeftIsr {
            broker: B2,
            partitions: RangesByTopic::new(),
        };
        let joined = || ClusterChange::JoinedIsr {
            broker: B2,
            partitions: RangesByTopic::new(),
        };

        let restarted = || ClusterChange::BrokerEnded { broker: B2 };
        let pause = [
            state(active, fenced),
            left(),
            state(fenced, active),
            joined(),
        ];
        assert_eq!(
            advice(&pause, 2, Mode::Auto),
            [("broker.session.timeout.ms", 6)]
        );

        assert_eq!(advice(&pause, 20, Mode::Auto), [], "these are failures");
        let restart = [
            state(active, fenced),
            left(),
            restarted(),
            state(fenced, active),
            joined(),
        ];
        assert_eq!(advice(&restart, 1, Mode::Auto), []);
        assert_eq!(
            advice(&[left(), joined()], 5, Mode::Observe),
            [("replica.lag.time.max.ms", 7)]
        );

        assert_eq!(advice(&[left(), joined()], 5, Mode::Auto), []);
        let moved = ClusterChange::ReplicasRemoved {
            broker: B2,
            partitions: RangesByTopic::new(),
        };
        assert_eq!(advice(&[left(), moved, joined()], 5, Mode::Observe), []);
    }
}
