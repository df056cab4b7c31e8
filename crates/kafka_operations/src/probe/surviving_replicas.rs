//! Reads the surviving replicas of partitions without a leader, so that people can recover them.
//!
//! Only a leader tells its epochs when asked. Other replicas reveal them in their response to a
//! `Fetch`, one epoch at a time (`docs/internals/kafka-behaviour.md`).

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
    /// Picks a broker's partitions without a leader from its response. `None` if it has none.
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
                // A broker that is slow for a moment still has its replica. If that were forgotten,
                // a plan would elect a worse one, and Kafka would erase the better one.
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
            // A broker that knows another epoch may still fetch or accept records.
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

    /// Runs all searches together, with one request for each round. Leaves out those that fail.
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

    /// Without a response, the transactions stay unknown until the next round, and plans say so.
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

/// A binary search for the newest epoch of a log. A replica tells the end of every epoch up to that
/// one, and refuses all later ones.
#[derive(Debug)]
struct EpochSearch {
    present_epoch: LeaderEpoch,
    /// What is known so far. Its `last_epoch` is the highest one whose end the replica has told.
    replica: SurvivingReplica,
    /// The lowest epoch that is known to be newer than the log.
    too_new: i32,
    has_epoch_start: bool,
}

impl EpochSearch {
    /// No log contains the present epoch, because it has had no leader.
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
            // An empty log must rank last, even if it has led for a moment.
            too_new: if log_end_offset == Offset(0) {
                0
            } else {
                present_epoch.0
            },
            has_epoch_start: false,
        }
    }

    /// Returns the epoch whose end is needed next, or `None` when the replica is known.
    fn next_question(&self) -> Option<LeaderEpoch> {
        let lowest_open = self.replica.last_epoch.map_or(0, |epoch| epoch.0 + 1);
        if lowest_open < self.too_new {
            return Some(LeaderEpoch(lowest_open.midpoint(self.too_new)));
        }

        // The last epoch begins where the one before ends.
        let last = self.replica.last_epoch?;
        (last.0 > 0 && !self.has_epoch_start).then_some(LeaderEpoch(last.0 - 1))
    }

    /// Takes the response to the next question. `None` means that the epoch is newer than the log.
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
