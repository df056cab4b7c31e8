//! Produce requests: the leader appends a record and acknowledges it, either at once or when the
//! in-sync followers have it.

use kafka_protocol::ResponseError;

use super::events::BrokerTask;
use super::log::Log;
use super::protocol::{Acks, CallId, ClusterRequest, RecordId, Response};
use super::state::{DelayedProduce, DiskState, LostRange, PartitionIndex, Socket};
use super::{Kafka, timing};
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};

/// How many records from individual produce requests a partition remembers by their ID. The oldest
/// are dropped first.
const KEPT_RECORDS_MAX: usize = 4096;

impl Kafka {
    /// Executes the produce request of a connection. If the disk is blocked, this function is
    /// called again when it recovers.
    pub(super) fn produce(&mut self, socket: Socket, id: BrokerId) {
        let Some((
            call,
            ClusterRequest::Produce {
                partition,
                acks,
                record,
                preceding_records,
                timeout,
            },
        )) = self
            .connections
            .get(&socket)
            .and_then(|connection| connection.serving.clone())
        else {
            return;
        };

        let leads = self
            .index_at_broker(id, partition)
            .filter(|index| self.leads(*index, id));
        let Some(index) = leads else {
            return self.respond(
                socket,
                Response::Error(self.not_leader_error(id, partition)),
                timing::PING_WORK,
            );
        };

        if self
            .brokers
            .get(&id)
            .is_some_and(|broker| broker.disk == DiskState::Blocked)
        {
            return self.wait_for_disk(socket, id);
        }

        self.append_writes_until_now(index);
        if acks == Acks::All
            && !self
                .partition(index)
                .is_some_and(|partition| self.accepts_acks_all(partition, id))
        {
            return self.respond(
                socket,
                Response::Error(ResponseError::NotEnoughReplicas),
                timing::PING_WORK,
            );
        }

        let Some((offset, leader_epoch)) =
            self.append_records(index, id, record, preceding_records)
        else {
            return;
        };

        match acks {
            Acks::Leader => {
                self.add_unreplicated(index, id, u64::from(preceding_records).saturating_add(1));
                let offset = Offset(offset);
                self.respond(
                    socket,
                    Response::Produced {
                        offset,
                        leader_epoch,
                    },
                    timing::LOCAL_WORK,
                );
            }
            Acks::All => {
                if let Some(leading) = self.leader_state_mut(index, id) {
                    leading.delayed_produces.push(DelayedProduce {
                        socket,
                        call,
                        offset,
                    });
                }
                self.schedule_broker_task(
                    self.now.plus(timeout),
                    id,
                    BrokerTask::ExpireProduce(index, call),
                );
            }
        }

        self.schedule_replication(index, id);
    }

    fn append_records(
        &mut self,
        index: PartitionIndex,
        id: BrokerId,
        record: RecordId,
        preceding_records: u32,
    ) -> Option<(u64, LeaderEpoch)> {
        let partition = self.partition_mut(index)?;
        let replica = partition.replica_mut(id)?;
        let epoch = replica.leader_state.as_ref()?.epoch;
        replica.log.append(u64::from(preceding_records));
        let offset = replica.log.end();
        replica.log.append(1);
        partition.records.insert((offset, epoch), record);
        while partition.records.len() > KEPT_RECORDS_MAX {
            partition.records.pop_first();
        }
        Some((offset, epoch))
    }

    /// Returns the error for a partition that the broker does not lead. It depends on whether the
    /// broker's own metadata contains the partition.
    pub(super) fn not_leader_error(&self, id: BrokerId, partition: PartitionId) -> ResponseError {
        let known = match self
            .brokers
            .get(&id)
            .and_then(|broker| broker.stale_view.as_ref())
        {
            Some(view) => view.partitions.contains_key(&partition),
            None => self.catalogue.partitions.contains_key(&partition),
        };
        if known {
            ResponseError::NotLeaderOrFollower
        } else {
            ResponseError::UnknownTopicOrPartition
        }
    }

    pub(super) fn leads(&self, index: PartitionIndex, id: BrokerId) -> bool {
        let replica = self
            .partition(index)
            .and_then(|partition| partition.replica(id));
        replica.is_some_and(|replica| replica.leader_state.is_some())
    }

    /// Responds to a produce request that has timed out. The record stays in the log.
    pub(super) fn expire_produce(&mut self, id: BrokerId, index: PartitionIndex, call: CallId) {
        let Some(leading) = self.leader_state_mut(index, id) else {
            return;
        };

        let Some(at) = leading
            .delayed_produces
            .iter()
            .position(|waiting| waiting.call == call)
        else {
            return;
        };

        let waiting = leading.delayed_produces.remove(at);
        self.respond(
            waiting.socket,
            Response::Error(ResponseError::RequestTimedOut),
            timing::PING_WORK,
        );
    }

    /// Advances the leader's high watermark to what all ISR members have, and acknowledges the
    /// records below it.
    pub(super) fn advance_high_watermark(&mut self, index: PartitionIndex, id: BrokerId) {
        // KAFKA-15583: nothing is committed while the ISR is too small.
        let partition = self
            .partition(index)
            .filter(|partition| self.accepts_acks_all(partition, id));
        let Some(common) = partition.and_then(|partition| self.committable_end(partition, id))
        else {
            return;
        };
        let Some(partition) = self.partition_mut(index) else {
            return;
        };

        partition.advance_high_watermark(id, common);
        let Some(replica) = partition.replica_mut(id) else {
            return;
        };
        let Some(leading) = replica.leader_state.as_mut() else {
            return;
        };
        if leading.delayed_produces.is_empty() {
            return;
        }

        let leader_epoch = leading.epoch;
        let (done, left) = std::mem::take(&mut leading.delayed_produces)
            .into_iter()
            .partition(|produce| produce.offset < common);
        leading.delayed_produces = left;
        let done: Vec<DelayedProduce> = done;
        let Some(newest) = done
            .iter()
            .map(|waiting| waiting.offset.saturating_add(1))
            .max()
        else {
            return;
        };

        let log = replica.log.clone();
        self.note_acknowledged(index, &log, newest);
        for waiting in done {
            let offset = Offset(waiting.offset);
            self.respond(
                waiting.socket,
                Response::Produced {
                    offset,
                    leader_epoch,
                },
                timing::PING_WORK,
            );
        }
    }

    /// Notes that a leader has acknowledged its `log` up to the offset `newest` with `acks=all`. If
    /// an earlier leader had acknowledged different records at these offsets, those are recorded as
    /// lost.
    pub(super) fn note_acknowledged(&mut self, index: PartitionIndex, log: &Log, newest: u64) {
        let now = self.now;
        let Some(partition) = self.partition_mut(index) else {
            return;
        };

        let common = partition.acknowledged_log.common_records(log);
        let acked = partition.acknowledged_log.end();
        if common < acked.min(newest) {
            let lost = LostRange {
                partition: partition.id,
                from: common,
                to: acked,
                at: now,
            };
            partition.acknowledged_log.copy_prefix(log, newest);
            self.lost_ranges.push(lost);
        } else if acked < newest {
            partition.acknowledged_log.copy_prefix(log, newest);
        }
    }
}
