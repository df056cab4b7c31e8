//! Reads the surviving replicas of partitions without a leader, so that people can recover them.
//!
//! Only a leader responds to a direct question about its leader epochs. Other replicas reveal their
//! epochs in the response to a `Fetch`, one epoch at a time (`docs/internals/kafka-behaviour.md`).

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;

use crate::{Client, FetchedEpochEnd, Network, Purpose, Reply, Request, is_denial};
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::recovery::SurvivingReplica;
use tanist_model::failover::observation::{
    Fact, LogEndOffset, OffsetsReading, ReplicaResponse, SurvivingReplicasReading,
};

/// What a broker has told about its replicas, with the leader epoch for which each response holds.
pub(super) type KnownReplicas = BTreeMap<PartitionId, (LeaderEpoch, ReplicaResponse)>;

/// One broker's partitions without a leader.
pub(super) struct LeaderlessLogs {
    epochs: BTreeMap<PartitionId, LeaderEpoch>,
    /// `None` if the broker has not responded.
    log_end_offsets: Option<BTreeMap<PartitionId, LogEndOffset>>,
}

impl<N: Network> Client<N> {
    /// Selects the partitions in `asked` that have no leader, and adds the log end offsets from the
    /// broker's response. Returns `None` if the broker has no replica of such a partition.
    pub(super) fn leaderless_logs(
        &self,
        broker: BrokerId,
        asked: &[PartitionId],
        reading: Option<&OffsetsReading>,
    ) -> Option<LeaderlessLogs> {
        let metadata = self.known.metadata()?;
        let epochs: BTreeMap<PartitionId, LeaderEpoch> = asked
            .iter()
            .filter_map(|id| metadata.partitions.get_key_value(id))
            .filter(|(_, partition)| {
                partition.leader.is_none() && partition.replicas.contains(&broker)
            })
            .map(|(id, partition)| (*id, partition.leader_epoch))
            .collect();
        if epochs.is_empty() {
            return None;
        }

        let log_end_offsets = reading.map(|reading| reading.log_end_offsets.clone());
        Some(LeaderlessLogs {
            epochs,
            log_end_offsets,
        })
    }

    /// Reports and returns a broker's replicas of the partitions without a leader. Their log end
    /// offsets were requested at `sent_at`.
    ///
    /// No log grows without a leader, so the replicas in `known` are not read again.
    pub(super) async fn read_surviving_replicas(
        &self,
        broker: BrokerId,
        sent_at: Timestamp,
        logs: LeaderlessLogs,
        known: &KnownReplicas,
    ) -> Arc<KnownReplicas> {
        let mut replicas = KnownReplicas::new();
        let mut searches = BTreeMap::new();
        for (id, epoch) in logs.epochs {
            let earlier = known.get(&id).filter(|(read_in, _)| *read_in == epoch);
            let Some(log_end_offsets) = &logs.log_end_offsets else {
                // The broker has not responded, so keep its earlier response. A broker that is slow
                // for a moment still has its replica. If Tanist forgot that replica, a recovery
                // could elect a worse one, and Kafka would erase the better one.
                replicas.insert(
                    id,
                    earlier
                        .cloned()
                        .unwrap_or((epoch, ReplicaResponse::NoResponse)),
                );
                continue;
            };
            let Some(log_end_offset) = log_end_offsets.get(&id) else {
                replicas.insert(id, (epoch, ReplicaResponse::NoResponse));
                continue;
            };
            // Skip the replica if its broker has applied another leader epoch than the metadata
            // shows. The broker may still fetch or accept records, so its log can change.
            if log_end_offset
                .leader_epoch
                .is_some_and(|applied| applied != epoch)
            {
                continue;
            }

            match earlier {
                Some(same @ (_, ReplicaResponse::Described(replica)))
                    if replica.log_end_offset == log_end_offset.offset =>
                {
                    replicas.insert(id, same.clone());
                }
                _ => {
                    searches.insert(id, EpochSearch::new(broker, epoch, log_end_offset.offset));
                }
            }
        }

        replicas.extend(self.search_epochs(broker, searches).await);
        if logs.log_end_offsets.is_some() {
            self.add_open_transactions(broker, &mut replicas).await;
        }

        let replicas = Arc::new(replicas);
        let reading = SurvivingReplicasReading {
            broker,
            sent_at,
            replicas: Arc::clone(&replicas),
        };
        self.network.report(Fact::SurvivingReplicas(reading)).await;
        replicas
    }

    /// Searches the newest leader epoch of each of these replicas of a broker. All searches share
    /// one request per round. A replica whose search fails is missing in the result.
    async fn search_epochs(
        &self,
        broker: BrokerId,
        mut searches: BTreeMap<PartitionId, EpochSearch>,
    ) -> KnownReplicas {
        let mut replicas = KnownReplicas::new();
        loop {
            let mut questions = BTreeMap::new();
            for (id, search) in &searches {
                if let Some(epoch) = search.next_question() {
                    questions.insert(*id, epoch);
                } else {
                    let response = ReplicaResponse::Described(search.replica.clone());
                    replicas.insert(*id, (search.present_epoch, response));
                }
            }
            if questions.is_empty() {
                return replicas;
            }

            self.known.count_request(broker, self.network.now());
            let request = Request::FetchEpochEnds(questions);
            let Ok(Reply::FetchedEpochEnds(responses)) =
                self.probe(broker, Purpose::Offsets, request).await
            else {
                return replicas;
            };

            searches.retain(|id, search| {
                match responses.get(id) {
                    Some(Ok(end)) => search.take_response(Some(*end)),
                    Some(Err(ResponseError::OffsetOutOfRange)) => search.take_response(None),
                    Some(Err(code)) if is_denial(*code) => {
                        replicas.insert(*id, (search.present_epoch, ReplicaResponse::Denied));
                        return false;
                    }
                    Some(Err(_)) | None => return false,
                }
                true
            });
        }
    }

    /// Reads the open transactions of those `replicas` for which they are not known yet. If the
    /// broker does not respond, they stay unknown until the next round, and a recovery plan says
    /// that they are unknown.
    async fn add_open_transactions(&self, broker: BrokerId, replicas: &mut KnownReplicas) {
        let described: Vec<PartitionId> = replicas
            .iter()
            .filter(|(_, (_, response))| matches!(response, ReplicaResponse::Described(replica) if replica.open_transactions.is_none()))
            .map(|(id, _)| *id)
            .collect();
        if described.is_empty() {
            return;
        }

        self.known.count_request(broker, self.network.now());
        let request = Request::OpenTransactions(described);
        let Ok(Reply::OpenTransactions(open)) = self.probe(broker, Purpose::Offsets, request).await
        else {
            return;
        };

        for (id, starts) in open {
            if let Some((_, ReplicaResponse::Described(replica))) = replicas.get_mut(&id) {
                replica.open_transactions = Some(starts.into_iter().collect());
            }
        }
    }
}

/// A binary search for the newest leader epoch in a replica's log. A replica tells the end offset
/// of every epoch up to its newest one, and refuses the request for any later epoch.
#[derive(Debug)]
struct EpochSearch {
    present_epoch: LeaderEpoch,
    /// What the search has found out about the replica so far. `last_epoch` is the highest epoch
    /// whose end offset the replica has told.
    replica: SurvivingReplica,
    /// The lowest leader epoch that is known to be newer than all epochs in the log.
    too_new: i32,
    has_epoch_start: bool,
}

impl EpochSearch {
    /// Begins a search among the epochs before `present_epoch`. The partition has had no leader in
    /// `present_epoch`, so no log contains that epoch.
    fn new(broker: BrokerId, present_epoch: LeaderEpoch, log_end_offset: Offset) -> Self {
        Self {
            present_epoch,
            replica: SurvivingReplica {
                broker,
                last_epoch: None,
                last_epoch_start: Offset(0),
                log_end_offset,
                high_watermark: Offset(0),
                open_transactions: None,
            },
            // An empty log gets no epoch, so that it ranks last among the replicas, even if its
            // broker has led the partition for a moment.
            too_new: if log_end_offset == Offset(0) {
                0
            } else {
                present_epoch.0
            },
            has_epoch_start: false,
        }
    }

    /// Returns the leader epoch whose end offset the search needs next, or `None` if the search is
    /// complete.
    fn next_question(&self) -> Option<LeaderEpoch> {
        let lowest_open = self.replica.last_epoch.map_or(0, |epoch| epoch.0 + 1);
        if lowest_open < self.too_new {
            return Some(LeaderEpoch(lowest_open.midpoint(self.too_new)));
        }

        // The newest epoch is known. To learn where it begins, ask where the epoch before it ends.
        let last = self.replica.last_epoch?;
        (last.0 > 0 && !self.has_epoch_start).then_some(LeaderEpoch(last.0 - 1))
    }

    /// Takes the replica's response about the epoch that `next_question` has returned. `None` means
    /// that this epoch is newer than all epochs in the log.
    fn take_response(&mut self, response: Option<FetchedEpochEnd>) {
        let Some(asked) = self.next_question() else {
            return;
        };

        if self.replica.last_epoch.is_some_and(|last| asked < last) {
            self.replica.last_epoch_start =
                response.map_or(self.replica.log_end_offset, |response| response.end);
            self.has_epoch_start = true;
        } else if let Some(response) = response {
            self.replica.last_epoch = Some(asked);
            self.replica.high_watermark = response.high_watermark;
        } else {
            self.too_new = asked.0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Searches a log whose epoch `last` has the offsets from 70 to 100.
    fn search(last: i32, present: i32) -> (SurvivingReplica, usize) {
        let mut search = EpochSearch::new(BrokerId(1), LeaderEpoch(present), Offset(100));
        let mut rounds = 0;
        while let Some(LeaderEpoch(asked)) = search.next_question() {
            let end = Offset(if asked == last { 100 } else { 70 });
            let response = FetchedEpochEnd {
                end,
                high_watermark: Offset(90),
            };
            search.take_response((asked <= last).then_some(response));
            rounds += 1;
        }
        (search.replica, rounds)
    }

    #[test]
    fn every_last_epoch_is_found_in_a_few_rounds() {
        for present in 1..64 {
            for last in 0..present {
                let (replica, rounds) = search(last, present);
                assert_eq!(replica.last_epoch, Some(LeaderEpoch(last)));
                assert_eq!(replica.last_epoch_start.0, if last == 0 { 0 } else { 70 });
                assert_eq!(replica.high_watermark, Offset(90));
                assert!(rounds <= 7, "{rounds} rounds for {last} of {present}");
            }
        }
    }

    #[test]
    fn empty_log_has_no_epoch() {
        let search = EpochSearch::new(BrokerId(1), LeaderEpoch(9), Offset(0));
        assert_eq!(search.next_question(), None);
        assert_eq!(search.replica.last_epoch, None);
    }
}
