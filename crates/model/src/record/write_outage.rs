//! The account of a time in which partitions took no writes with `acks=all`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Body, Record};
use crate::cost::WriteStop;
use crate::ids::BrokerId;
use crate::time::{Millis, OptionalMillis, millis};

/// An unbroken time in which at least one partition was blocked, as Tanist's leader has seen it.
///
/// It is recorded in the incident of each broker that has a part in it, or in none. A record of an
/// outage that goes on is replaced by the next one of the same incident.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct WriteOutage {
    /// Until its end, or until this record.
    #[serde(with = "Millis", rename = "lasted_ms")]
    pub lasted: Duration,
    /// From its end until this record. `None` while it goes on.
    #[serde(with = "OptionalMillis", rename = "ended_ago_ms")]
    pub ended_ago: Option<Duration>,
    /// The most partitions that were blocked at once.
    pub partitions: u32,
    /// The same for those with too few running replicas, which no new leader could help.
    pub beyond_help: u32,
    /// All brokers for which these partitions have waited.
    pub brokers: BTreeSet<BrokerId>,
    pub unseen: BTreeSet<Unseen>,
}

/// A part of an outage that Tanist could not see.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Unseen {
    /// Only offsets show a wait for followers, and they are read every 5 s. So the outage may have
    /// been that much shorter or longer.
    BetweenReadings,
    /// It had begun before Tanist's leader watched the cluster.
    Beginning,
    /// Tanist's leader has changed, and the time without one is left out.
    WithoutLeader,
    /// Brokers show new metadata before they have applied it, which takes 2 ms for each partition.
    ManyPartitions,
}

impl WriteOutage {
    /// Returns its length, and how sure that is.
    pub fn length(&self) -> WriteStop {
        if self.ended_ago.is_none() {
            WriteStop::Ongoing(self.lasted)
        } else if self.unseen.is_empty() {
            WriteStop::Lasted(self.lasted)
        } else if self.unseen.iter().eq([&Unseen::BetweenReadings]) {
            WriteStop::About(self.lasted)
        } else {
            WriteStop::AtLeast(self.lasted)
        }
    }

    /// Returns its beginning and its end so far, given the time of its record. All are milliseconds
    /// since 1970 UTC.
    pub fn span_ms(&self, recorded_ms: u64) -> (u64, u64) {
        let end = recorded_ms.saturating_sub(self.ended_ago.map_or(0, millis));
        (end.saturating_sub(millis(self.lasted)), end)
    }

    /// Returns for how long any partition was blocked between two times, in milliseconds since 1970
    /// UTC. Outages that overlap count once. The records come oldest first. `None` if they show no
    /// outage in that period.
    pub fn total<'a>(
        records: impl IntoIterator<Item = &'a Record>,
        from_ms: u64,
        to_ms: u64,
    ) -> Option<WriteStop> {
        let mut spans = Vec::new();
        let mut ongoing = BTreeMap::new();
        for record in records {
            let Body::WriteOutage(outage) = &record.body else {
                continue;
            };

            let (start, end) = outage.span_ms(record.wall_ms);
            if outage.ended_ago.is_some() {
                ongoing.remove(&record.incident);
                spans.push((start, end, outage.length()));
            } else {
                ongoing.insert(record.incident, (start, to_ms, outage.length()));
            }
        }
        spans.extend(ongoing.into_values());
        spans.retain(|(start, end, _)| *start <= to_ms && *end >= from_ms);
        spans.sort();

        let mut counted_until = from_ms;
        let mut parts = Vec::new();
        for (start, end, length) in spans {
            let new_ms = end.min(to_ms).saturating_sub(start.max(counted_until));
            parts.push(length.with_time(Duration::from_millis(new_ms)));
            counted_until = counted_until.max(end);
        }
        parts.into_iter().reduce(WriteStop::plus)
    }
}
