//! Consumers: what they can fetch from a leader.
//!
//! The model has no long polling and no fetching from followers (KIP-392). A fetch changes nothing
//! in the cluster. It returns the records below the high watermark as of the last event that
//! changed the partition.

use kafka_protocol::ResponseError;

use super::Kafka;
use super::protocol::{RecordId, Response};
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};

/// A consumer's request for the records of one partition, from `offset` on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchRequest {
    pub partition: PartitionId,
    pub offset: Offset,
    /// The expected leader epoch, if the client knows it.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// A leader's response to a consumer's fetch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedRecords {
    pub high_watermark: Offset,
    /// The start offset of each leader epoch between the requested offset and the high watermark.
    pub epochs: Vec<(Offset, LeaderEpoch)>,
    /// The records in this range that came from individual produce requests, and so have an ID. At
    /// most [`Response::FETCH_RECORDS_MAX`].
    pub records: Vec<(Offset, RecordId)>,
}

impl Kafka {
    /// Responds to a fetch request, without side effects.
    ///
    /// As in Kafka, the epoch is checked before the leadership (`Partition.getLocalLog`). An offset
    /// beyond the end of the log is out of range. Between the high watermark and the end, there is
    /// nothing to read yet (`UnifiedLog.read`).
    pub(super) fn fetch(&self, id: BrokerId, request: FetchRequest) -> Response {
        let partition = self
            .index_at_broker(id, request.partition)
            .and_then(|place| self.partition(place));
        let Some((partition, replica)) =
            partition.and_then(|partition| Some((partition, partition.replica(id)?)))
        else {
            return Response::Error(self.not_leader_error(id, request.partition));
        };

        let current_epoch = replica.applied_state.leader_epoch;
        match request.leader_epoch {
            Some(expected) if expected < current_epoch => {
                return Response::Error(ResponseError::FencedLeaderEpoch);
            }
            Some(expected) if current_epoch < expected => {
                return Response::Error(ResponseError::UnknownLeaderEpoch);
            }
            Some(_) | None => {}
        }

        if replica.leader_state.is_none() {
            return Response::Error(ResponseError::NotLeaderOrFollower);
        }

        let first = request.offset.0;
        let end = replica.high_watermark;
        if replica.log.end() < first {
            return Response::Error(ResponseError::OffsetOutOfRange);
        }

        let in_range = partition
            .records
            .range((first, LeaderEpoch::default())..)
            .take_while(|((at, _), _)| *at < end);
        let kept = in_range.filter(|((at, epoch), _)| replica.log.epoch_at(*at) == Some(*epoch));
        Response::Fetched(FetchedRecords {
            high_watermark: Offset(end),
            epochs: replica
                .log
                .epoch_starts(first, end)
                .map(|(at, epoch)| (Offset(at), epoch))
                .collect(),
            records: kept
                .take(Response::FETCH_RECORDS_MAX)
                .map(|((at, _), record)| (Offset(*at), *record))
                .collect(),
        })
    }

    /// Returns the leader of a partition according to the broker's own metadata.
    pub(super) fn find_leader(&self, id: BrokerId, partition: PartitionId) -> Response {
        let known = match self
            .brokers
            .get(&id)
            .and_then(|broker| broker.stale_view.as_ref())
        {
            Some(view) => view
                .partitions
                .get(&partition)
                .map(|partition| (partition.leader, partition.leader_epoch)),
            None => {
                let index = self.catalogue.partitions.get(&partition);
                let state = index
                    .and_then(|index| self.existing_partition(*index))
                    .map(|partition| &partition.state);
                state.map(|state| (state.leader, state.leader_epoch))
            }
        };

        match known {
            Some((leader, leader_epoch)) => Response::PartitionLeader {
                leader,
                leader_epoch,
            },
            None => Response::Error(ResponseError::UnknownTopicOrPartition),
        }
    }
}
