//! Reads the surviving copies of partitions without a leader, so that people can recover them.
//!
//! Only a leader tells its epochs when asked. Other replicas reveal them in their answer to a
//! `Fetch`, one epoch at a time (`docs/kafka-behaviour.md`).

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;

use crate::kafka::{Client, FetchedEpochEnd, Network, Purpose, Reply, Request, is_denial};
use tanist_model::change::recovery::SurvivingCopy;
use tanist_model::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use tanist_model::observation::{CopiesReading, CopyAnswer, Fact, LogEnd, OffsetsReading};
use tanist_model::time::Timestamp;

/// What a broker has told about its copies, with the leader epoch for which each answer holds.
pub(super) type KnownCopies = BTreeMap<PartitionId, (LeaderEpoch, CopyAnswer)>;

impl<N: Network> Client<N> {
    /// Returns a broker's partitions without a leader, each with its present epoch, and with its
    /// log end if the broker has told it.
    pub(super) fn leaderless_log_ends(
        &self,
        broker: BrokerId,
        reading: Option<&OffsetsReading>,
    ) -> BTreeMap<PartitionId, (LeaderEpoch, Option<LogEnd>)> {
        let topology = self.known.topology().unwrap_or_default();
        let mut log_ends = BTreeMap::new();
        for (id, partition) in &topology.partitions {
            if partition.leader.is_none() && partition.replicas.contains(&broker) {
                let log_end = reading.and_then(|reading| reading.log_ends.get(id));
                log_ends.insert(*id, (partition.leader_epoch, log_end.copied()));
            }
        }
        log_ends
    }

    /// Reports and returns a broker's copies of the partitions without a leader. `log_ends` are
    /// those that it has returned for a request at `sent_at`.
    ///
    /// No log grows without a leader, so the copies in `known` are not read again.
    pub(super) async fn read_copies(
        &self,
        broker: BrokerId,
        sent_at: Timestamp,
        log_ends: BTreeMap<PartitionId, (LeaderEpoch, Option<LogEnd>)>,
        known: &KnownCopies,
    ) -> Arc<KnownCopies> {
        let mut copies = KnownCopies::new();
        let mut searches = BTreeMap::new();
        for (id, (epoch, log_end)) in log_ends {
            let Some(log_end) = log_end else {
                copies.insert(id, (epoch, CopyAnswer::NoAnswer));
                continue;
            };
            // A broker that knows another epoch may still copy or accept records.
            if log_end.leader_epoch.is_some_and(|applied| applied != epoch) {
                continue;
            }

            match known.get(&id) {
                Some(same @ (read_in, CopyAnswer::Described(copy)))
                    if *read_in == epoch && copy.log_end == log_end.offset =>
                {
                    copies.insert(id, same.clone());
                }
                _ => {
                    searches.insert(id, EpochSearch::new(broker, epoch, log_end.offset));
                }
            }
        }

        let mut fresh = self.search_epochs(broker, searches).await;
        self.add_open_transactions(broker, &mut fresh).await;
        copies.append(&mut fresh);

        let copies = Arc::new(copies);
        let reading = CopiesReading {
            broker,
            sent_at,
            copies: Arc::clone(&copies),
        };
        self.network.report(Fact::Copies(reading)).await;
        copies
    }

    /// Runs all searches together, with one request for each round. Leaves out those that fail.
    async fn search_epochs(
        &self,
        broker: BrokerId,
        mut searches: BTreeMap<PartitionId, EpochSearch>,
    ) -> KnownCopies {
        let mut copies = KnownCopies::new();
        loop {
            let mut questions = BTreeMap::new();
            for (id, search) in &searches {
                if let Some(epoch) = search.next_question() {
                    questions.insert(*id, epoch);
                } else {
                    let answer = CopyAnswer::Described(search.copy.clone());
                    copies.insert(*id, (search.present_epoch, answer));
                }
            }
            if questions.is_empty() {
                return copies;
            }

            self.known.count_request(broker, self.network.now());
            let request = Request::FetchEpochEnds(questions);
            let Ok(Reply::FetchedEpochEnds(answers)) =
                self.probe(broker, Purpose::Offsets, request).await
            else {
                return copies;
            };

            searches.retain(|id, search| {
                match answers.get(id) {
                    Some(Ok(end)) => search.take_answer(Some(*end)),
                    Some(Err(ResponseError::OffsetOutOfRange)) => search.take_answer(None),
                    Some(Err(code)) if is_denial(*code) => {
                        copies.insert(*id, (search.present_epoch, CopyAnswer::Denied));
                        return false;
                    }
                    Some(Err(_)) | None => return false,
                }
                true
            });
        }
    }

    /// Without an answer, the transactions stay unknown, and the plan says so.
    async fn add_open_transactions(&self, broker: BrokerId, copies: &mut KnownCopies) {
        let described: Vec<PartitionId> = copies
            .iter()
            .filter(|(_, (_, answer))| matches!(answer, CopyAnswer::Described(_)))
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
            if let Some((_, CopyAnswer::Described(copy))) = copies.get_mut(&id) {
                copy.open_transactions = Some(starts.into_iter().collect());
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
    copy: SurvivingCopy,
    /// The lowest epoch that is known to be newer than the log.
    too_new: i32,
    has_epoch_start: bool,
}

impl EpochSearch {
    /// No log contains the present epoch, because it has had no leader.
    fn new(broker: BrokerId, present_epoch: LeaderEpoch, log_end: Offset) -> Self {
        Self {
            present_epoch,
            copy: SurvivingCopy {
                broker,
                last_epoch: None,
                last_epoch_start: Offset(0),
                log_end,
                high_watermark: Offset(0),
                open_transactions: None,
            },
            // An empty log must rank last, even if it has led for a moment.
            too_new: if log_end == Offset(0) {
                0
            } else {
                present_epoch.0
            },
            has_epoch_start: false,
        }
    }

    /// Returns the epoch whose end is needed next, or `None` when the copy is known.
    fn next_question(&self) -> Option<LeaderEpoch> {
        let lowest_open = self.copy.last_epoch.map_or(0, |epoch| epoch.0 + 1);
        if lowest_open < self.too_new {
            return Some(LeaderEpoch(lowest_open.midpoint(self.too_new)));
        }

        // The last epoch begins where the one before ends.
        let last = self.copy.last_epoch?;
        (last.0 > 0 && !self.has_epoch_start).then_some(LeaderEpoch(last.0 - 1))
    }

    /// Takes the answer to the next question. `None` means that the epoch is newer than the log.
    fn take_answer(&mut self, answer: Option<FetchedEpochEnd>) {
        let Some(asked) = self.next_question() else {
            return;
        };

        if self.copy.last_epoch.is_some_and(|last| asked < last) {
            self.copy.last_epoch_start = answer.map_or(self.copy.log_end, |answer| answer.end);
            self.has_epoch_start = true;
        } else if let Some(answer) = answer {
            self.copy.last_epoch = Some(asked);
            self.copy.high_watermark = answer.high_watermark;
        } else {
            self.too_new = asked.0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Searches a log whose epoch `last` has the offsets from 70 to 100.
    fn search(last: i32, present: i32) -> (SurvivingCopy, usize) {
        let mut search = EpochSearch::new(BrokerId(1), LeaderEpoch(present), Offset(100));
        let mut rounds = 0;
        while let Some(LeaderEpoch(asked)) = search.next_question() {
            let end = Offset(if asked == last { 100 } else { 70 });
            let answer = FetchedEpochEnd {
                end,
                high_watermark: Offset(90),
            };
            search.take_answer((asked <= last).then_some(answer));
            rounds += 1;
        }
        (search.copy, rounds)
    }

    #[test]
    fn every_last_epoch_is_found_in_a_few_rounds() {
        for present in 1..64 {
            for last in 0..present {
                let (copy, rounds) = search(last, present);
                assert_eq!(copy.last_epoch, Some(LeaderEpoch(last)));
                assert_eq!(copy.last_epoch_start.0, if last == 0 { 0 } else { 70 });
                assert_eq!(copy.high_watermark, Offset(90));
                assert!(rounds <= 7, "{rounds} rounds for {last} of {present}");
            }
        }
    }

    #[test]
    fn empty_log_has_no_epoch() {
        let search = EpochSearch::new(BrokerId(1), LeaderEpoch(9), Offset(0));
        assert_eq!(search.next_question(), None);
        assert_eq!(search.copy.last_epoch, None);
    }
}
