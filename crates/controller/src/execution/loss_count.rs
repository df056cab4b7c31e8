//! Counts the records that the elections of a plan have deleted.
//!
//! New records soon take the offsets of deleted ones, so the log end offset does not show the loss.
//! But the end of the old leader's epoch in the new leader's log does not move (KIP-101), and all
//! records that the old leader had beyond that offset are gone. The count is a lower bound, because
//! the old leader may have written more after its last reading.
//!
//! The loss of a silent leader is not counted. It may have taken records for all of its silence, so
//! a count would be too small by any amount. Nor is a loss in Kafka's internal topics, where no
//! deleted record was acknowledged.

use std::collections::BTreeMap;

use crate::event::Effect;
use tanist_failover::policy::Policy;
use tanist_failover::votes::count_votes;
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use tanist_model::failover::observation::ProbeRequest;
use tanist_model::failover::outcome::StepStatus;
use tanist_model::failover::plan::{Plan, RecordsAtRisk, Step};
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::lost_records::{EpochEndsReading, EpochQuery};
use tanist_model::kafka::metadata::PartitionSet;
use tanist_observe::readings::Readings;

#[derive(Debug, Default)]
pub(super) struct LossCount {
    /// The elections of the step that is being sent.
    sending: BTreeMap<PartitionId, ReplacedLog>,
    uncounted: BTreeMap<PartitionId, ReplacedLog>,
    deleted: BTreeMap<PartitionId, u64>,
}

/// What is known of an old leader's log.
#[derive(Debug)]
struct ReplacedLog {
    epoch: LeaderEpoch,
    end: Offset,
    new_leader: BrokerId,
}

impl LossCount {
    /// Just before a step is sent, notes the partitions whose new leader may lack records of the
    /// old one.
    pub(super) fn begin_step(
        &mut self,
        step: &Step,
        snapshot: &Snapshot,
        policy: &Policy,
        readings: &Readings,
    ) {
        let mut is_silent = BTreeMap::new();
        for election in step.elections() {
            let id = election.partition;
            let Some(partition) = snapshot.metadata.partitions.get(&id) else {
                continue;
            };
            if snapshot.metadata.is_internal(&id) {
                continue;
            }

            if let Some(leader) = election.old_leader
                && *is_silent
                    .entry(leader)
                    .or_insert_with(|| count_votes(leader, snapshot, policy).is_only_silent())
            {
                continue;
            }

            let epoch = partition.leader_epoch;
            let known_end = |broker: BrokerId| {
                let regular = readings.log_end_offset(&id, broker).map(|(end, _)| end);
                regular
                    .into_iter()
                    .chain(snapshot.fresh_log_end_offsets.get(&id, broker))
                    .filter(|end| end.leader_epoch == Some(epoch))
                    .map(|end| end.offset)
                    .max()
            };

            // The old leader had at least the records of its best follower.
            let new_leader = election.new_leader;
            if let Some(end) = partition.isr.iter().copied().filter_map(known_end).max()
                && known_end(new_leader).is_none_or(|own| own < end)
            {
                self.sending.insert(
                    id,
                    ReplacedLog {
                        epoch,
                        end,
                        new_leader,
                    },
                );
            }
        }
    }

    /// When a step has ended, keeps the elections that Kafka may have carried out, so that their
    /// losses get counted.
    pub(super) fn finish_step(&mut self, status: &StepStatus) {
        self.sending.retain(|id, _| match status {
            StepStatus::Done { applied, .. } => applied.contains(id),
            other => *other == StepStatus::NoResponse,
        });
        self.uncounted.append(&mut self.sending);
    }

    pub(super) fn is_complete(&self) -> bool {
        self.uncounted.is_empty()
    }

    /// Asks each new leader where the old leader's epoch ends in its log, for all elections that
    /// are not counted yet. A broker can respond only once it leads.
    pub(super) fn ask(&self, effects: &mut Vec<Effect>) {
        let mut by_leader: BTreeMap<BrokerId, BTreeMap<_, _>> = BTreeMap::new();
        for (id, log) in &self.uncounted {
            by_leader
                .entry(log.new_leader)
                .or_default()
                .insert(*id, log.query());
        }
        for (leader, queries) in by_leader {
            effects.push(Effect::Probe(ProbeRequest::LeaderEpochEnds {
                leader,
                queries,
            }));
        }
    }

    pub(super) fn note(&mut self, reading: &EpochEndsReading) {
        for (id, response) in &reading.ends {
            if let Some(log) = self.uncounted.get(id)
                && reading.queries.get(id) == Some(&log.query())
            {
                if response.end < log.end {
                    self.deleted.insert(*id, log.end.0 - response.end.0);
                }
                self.uncounted.remove(id);
            }
        }
    }

    pub(super) fn deleted(&self) -> Option<RecordsAtRisk> {
        self.deleted_in(self.deleted.keys().copied().collect())
    }

    /// For a plan that covers several failed brokers, returns the deleted records of each
    /// additional broker.
    pub(super) fn deleted_of_also_failed(&self, plan: &Plan) -> BTreeMap<BrokerId, RecordsAtRisk> {
        let mut shares = BTreeMap::new();
        for &broker in plan.also_failed.keys() {
            let led = plan
                .elections()
                .filter(|moved| moved.leader == Some(broker))
                .flat_map(|moved| moved.partitions.iter());
            let with_loss = led.filter(|id| self.deleted.contains_key(id)).collect();
            if let Some(loss) = self.deleted_in(with_loss) {
                shares.insert(broker, loss);
            }
        }
        shares
    }

    fn deleted_in(&self, partitions: PartitionSet) -> Option<RecordsAtRisk> {
        let counts = partitions.iter().filter_map(|id| self.deleted.get(&id));
        let records = counts.copied().reduce(u64::saturating_add)?;
        Some(RecordsAtRisk {
            partitions,
            records: Some(records),
        })
    }
}

impl ReplacedLog {
    fn query(&self) -> EpochQuery {
        EpochQuery {
            earlier: self.epoch,
            current: None,
        }
    }
}
