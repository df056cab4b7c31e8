//! Follows the write outages in the audit log. `why` and `report` use the same audit records, so
//! `status` and the metrics agree with them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::audit::write_outage::{Unseen, WriteOutage};
use tanist_model::basics::ids::{BrokerId, IncidentId};

#[derive(Debug, Default)]
pub(super) struct WriteOutages {
    /// The outages that have not ended, each with its start in milliseconds since 1970 UTC.
    ongoing: BTreeMap<IncidentId, (u64, WriteOutage)>,
    /// The total duration of all outages. Time in which several overlap is counted once.
    pub(super) total: Duration,
    counted_until_ms: u64,
}

impl WriteOutages {
    pub(super) fn note(&mut self, record: &AuditRecord) {
        let Body::WriteOutage(outage) = &record.body else {
            return;
        };
        if let Some(incident) = record.incident {
            self.ongoing.remove(&incident);
        }

        let (start_ms, end_ms) = outage.span_ms(record.wall_ms);
        let from_ms = self
            .ongoing
            .values()
            .map(|(began_ms, _)| *began_ms)
            .fold(start_ms, Ord::min)
            .max(self.counted_until_ms);
        self.total += Duration::from_millis(end_ms.saturating_sub(from_ms));
        self.counted_until_ms = self.counted_until_ms.max(end_ms);

        if let Some(incident) = record.incident
            && outage.ended_ago.is_none()
        {
            self.ongoing.insert(incident, (start_ms, outage.clone()));
        }
    }

    /// Returns the start of the oldest ongoing outage in which writes wait for one of `brokers`.
    /// Returns `None` if there is none, or if Tanist did not see it begin.
    pub(super) fn began_wall_ms(&self, brokers: &BTreeSet<BrokerId>) -> Option<u64> {
        let (began_ms, outage) = self
            .ongoing
            .values()
            .filter(|(_, outage)| !outage.brokers.is_disjoint(brokers))
            .min_by_key(|(began_ms, _)| *began_ms)?;

        (!outage.unseen.contains(&Unseen::Beginning)).then_some(*began_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::fixture::history;

    fn record(broker: u8, from_s: u64, until_s: u64, ended_ago: Option<Duration>) -> AuditRecord {
        let (_, any) = history().remove(0);
        AuditRecord {
            incident: Some(IncidentId(broker.into())),
            wall_ms: until_s * 1000,
            body: Body::WriteOutage(WriteOutage {
                lasted: Duration::from_secs(until_s - from_s),
                ended_ago,
                brokers: [BrokerId(broker.into())].into(),
                ..WriteOutage::default()
            }),
            ..any
        }
    }

    #[test]
    fn outage_within_another_counts_once() {
        let b1 = [BrokerId(1)].into();
        let mut outages = WriteOutages::default();
        outages.note(&record(1, 100, 101, None));
        outages.note(&record(2, 110, 111, Some(Duration::ZERO)));
        assert_eq!(outages.began_wall_ms(&b1), Some(100_000));

        outages.note(&record(1, 100, 160, Some(Duration::ZERO)));
        outages.note(&record(2, 200, 202, Some(Duration::ZERO)));
        assert_eq!(outages.began_wall_ms(&b1), None);
        assert_eq!(outages.total, Duration::from_secs(62));
    }
}
