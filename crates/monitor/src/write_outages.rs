//! Follows the recorded outages, so that `status` and the metrics agree with `why` and `report`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::audit::write_outage::{Unseen, WriteOutage};
use tanist_model::basics::ids::{BrokerId, IncidentId};

#[derive(Debug, Default)]
pub(super) struct WriteOutages {
    /// With their beginning in milliseconds since 1970 UTC.
    ongoing: BTreeMap<IncidentId, (u64, WriteOutage)>,
    /// Outages that overlap count once.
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

    /// Returns when the oldest outage began that still waits for one of these brokers. `None` if
    /// no audit record shows that.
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
