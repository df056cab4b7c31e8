//! Finds timeouts of Kafka that are too short for the brokers, from what has happened in the
//! cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_model::answer::advice::{Advice, KafkaTimeout, Problem, Remedy};
use tanist_model::answer::event::{ClusterChange, ClusterEvent};
use tanist_model::basics::ids::BrokerId;
use tanist_model::kafka::metadata::BrokerState;
use tanist_model::settings::mode::Mode;

/// After a longer time, the broker had failed.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Fewer pauses can have had a cause that has passed.
const PAUSES_MIN: u32 = 3;

/// The brokers that Kafka took out of service, and that continued without a restart.
#[derive(Debug, Default)]
pub struct PauseHistory {
    fenced: Pauses,
    out_of_sync: Pauses,
}

/// The pauses that were too long for one timeout.
#[derive(Debug, Default)]
struct Pauses {
    /// When the present pause of a broker became too long, in milliseconds since 1970.
    since_wall_ms: BTreeMap<BrokerId, u64>,
    brokers: BTreeSet<BrokerId>,
    count: u32,
    /// How long after the timeout a broker continued at the latest.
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

        // Tanist compares the cluster every second.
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
            // This node does not know what happened before.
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
            // Fencing also removes a broker from each ISR.
            ClusterChange::LeftIsr { broker, .. }
                if !self.fenced.since_wall_ms.contains_key(broker) =>
            {
                self.out_of_sync
                    .since_wall_ms
                    .entry(*broker)
                    .or_insert(wall_ms);
            }
            ClusterChange::JoinedIsr { broker, .. } => self.out_of_sync.end(*broker, wall_ms),
            // Replicas that are moved leave and join an ISR too.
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

    /// Advises longer timeouts. In mode `auto`, Tanist itself takes silent brokers out of the ISR,
    /// which says nothing about Kafka's timeout.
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
