//! Remembers when Kafka last responded to each kind of regular probe, so that people can be told
//! when one gets no responses.
//!
//! The metadata and the metadata lag are left out, because they have alerts of their own.

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{Fact, LOG_DIRS_INTERVAL_MAX, Observation, ProbeKind};

/// A probe that has had no response for this long is reported as missing. Most probes are sent
/// every 30 s, or more often.
const RESPONSE_GAP_MAX: Duration = Duration::from_mins(1);

/// The time of the last response to each reading. The broker is `None` if any broker can respond.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ResponseTimes(BTreeMap<(ProbeKind, Option<BrokerId>), Timestamp>);

impl ResponseTimes {
    pub(super) fn note(&mut self, observation: &Observation) {
        let reading = match &observation.fact {
            Fact::Offsets(reading) => (ProbeKind::Offsets, Some(reading.broker)),
            Fact::LogDirs(reading) => (ProbeKind::LogDirs, Some(reading.broker)),
            Fact::BrokerSettings { broker, .. } => (ProbeKind::BrokerSettings, Some(*broker)),
            Fact::Reassignments { .. } => (ProbeKind::Reassignments, None),
            Fact::TopicSettings { .. } => (ProbeKind::TopicSettings, None),
            // A refusal is a response too. Operators may withhold a permission on purpose.
            Fact::Unavailable {
                broker,
                probe,
                error,
            } if error.is_refusal() => match probe {
                ProbeKind::Reassignments | ProbeKind::TopicSettings => (*probe, None),
                _ => (*probe, *broker),
            },
            _ => return,
        };
        self.0.insert(reading, observation.at);
    }

    /// Returns whether a reading has had no response for too long, or none at all.
    pub fn is_missing(&self, probe: ProbeKind, broker: Option<BrokerId>, now: Timestamp) -> bool {
        let gap_max = match probe {
            ProbeKind::LogDirs => LOG_DIRS_INTERVAL_MAX + RESPONSE_GAP_MAX / 2,
            _ => RESPONSE_GAP_MAX,
        };
        self.0
            .get(&(probe, broker))
            .is_none_or(|at| now.since(*at) > gap_max)
    }
}
