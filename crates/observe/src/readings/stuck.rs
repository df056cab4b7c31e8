//! The one rule for a stuck partition, whose high watermark stands still although its leader has
//! more records.
//!
//! Offsets often cannot show whether the leader or a follower is the cause. So Tanist tries a
//! remedy, and lets its result decide:
//!
//! 1. If writes wait for one follower, and the ISR can spare it, that follower leaves the ISR. It
//!    can be the old leader.
//! 2. If that is not possible or has not helped, a follower of the ISR is elected, once.
//! 3. After each remedy, the partition counts as stuck again as soon as it has settled. If no remedy
//!    is left, the alert about its writes names both ends.
//!
//! The first remedy waits for a deadline, unless `fetching.rs` is certain of the cause. `trials.rs`
//! knows what has been tried.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::fetching::leaders_without_followers;
use super::trials::Trial;
use super::{GrayEvidence, Readings, WaitingPartition};
use tanist_failover::timing::{REPLICATED_WITHIN, SETTLES_WITHIN, STOPPED_AFTER};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::LOG_END_OFFSET_INTERVAL;
use tanist_model::failover::replication::StuckRemedy;
use tanist_model::kafka::metadata::{Partition, Topic};

/// Returns the first remedies for a stuck partition, whose `acks=all` writes wait for `followers`.
/// `others_fetch` says whether another in-sync follower is known to fetch.
pub fn first_remedies(
    partition: &Partition,
    topic: Option<&Topic>,
    followers: &[BrokerId],
    others_fetch: bool,
) -> Vec<StuckRemedy> {
    next_remedies(partition, topic, followers, others_fetch, Trial::default())
}

fn next_remedies(
    partition: &Partition,
    topic: Option<&Topic>,
    followers: &[BrokerId],
    others_fetch: bool,
    tried: Trial,
) -> Vec<StuckRemedy> {
    // A follower that only tries to join the ISR can neither lead nor be taken out.
    if followers
        .iter()
        .any(|follower| !partition.isr.contains(follower))
    {
        return Vec::new();
    }

    let working = partition.isr.len().saturating_sub(followers.len());
    let are_enough = partition
        .min_isr(topic)
        .is_none_or(|min_isr| working >= min_isr);

    let is_suspect =
        |follower: BrokerId| others_fetch || tried.suspected_old_leader() == Some(follower);

    match followers {
        // Remove the one stalled follower from the ISR, but only if another follower stays. The
        // leader must never be left alone in the ISR, because it may be the cause.
        [only] if are_enough && working > 1 && is_suspect(*only) && tried.taken_out.is_none() => {
            vec![StuckRemedy::RemoveFromIsr(*only)]
        }
        // Several followers are stalled, and the partition accepts writes without them. Wait until
        // Kafka drops them from the ISR: electing one would restart Kafka's lag timer for the
        // others.
        [_, _, ..] if are_enough => Vec::new(),
        // Each further election would restart that timer too.
        _ if tried.replaced.is_some() => Vec::new(),
        // Elect a stalled follower. That helps if the old leader is broken, and also if the follower
        // cannot fetch, because a leader need not fetch.
        _ => followers.iter().copied().map(StuckRemedy::Elect).collect(),
    }
}

impl Readings {
    /// Returns how long a partition's writes may be stuck before Tanist acts without knowing the
    /// cause: half of `replica.lag.time.max.ms`.
    ///
    /// After all of `replica.lag.time.max.ms`, Kafka drops the followers from the ISR, and no clean
    /// election can help any more. Returns `None` if half of it is less than followers need to find
    /// a new leader. Only a person may decide then.
    pub(crate) fn stuck_deadline(&self) -> Option<Duration> {
        let half = self.replica_lag_time_max() / 2;
        (half >= SETTLES_WITHIN).then_some(half)
    }

    /// Returns the stuck partitions, each with the remedies that can let its writes continue.
    pub(super) fn stuck_partitions(
        &self,
    ) -> impl Iterator<Item = (WaitingPartition<'_>, Vec<StuckRemedy>)> {
        let has_no_remedy = self.fetch_table.has_stopped_everywhere();
        let all = Vec::from_iter(self.partitions_that_wait());
        let cut_off = leaders_without_followers(&all);
        let leaders = all.iter().map(|waiting| waiting.leader).collect();
        let mut stuck: Vec<_> = all
            .into_iter()
            .map(|waiting| self.with_next_suspect(waiting, &cut_off, &leaders))
            .filter(|waiting| self.is_remedy_due(waiting))
            .map(|waiting| {
                let remedies = if has_no_remedy {
                    Vec::new()
                } else {
                    let WaitingPartition { id, partition, .. } = &waiting;
                    self.remedies(id, partition, &waiting.followers, waiting.others_fetch)
                };
                (waiting, remedies)
            })
            .collect();

        self.add_second_elections(&mut stuck);
        stuck.into_iter()
    }

    /// Narrows the followers down if the offsets do not show for which one the writes wait.
    ///
    /// The first follower that matches is tried:
    ///
    /// 1. the leader that this partition has just lost,
    /// 2. a broker that is `cut_off` from its own followers,
    /// 3. one of the `stuck_leaders`, whose own writes wait too.
    ///
    /// Taking that follower out of the ISR is safer than an election, which could give the partition
    /// to the broken broker. A healthy follower joins the ISR again at once.
    fn with_next_suspect<'a>(
        &self,
        mut waiting: WaitingPartition<'a>,
        cut_off: &BTreeSet<BrokerId>,
        stuck_leaders: &BTreeSet<BrokerId>,
    ) -> WaitingPartition<'a> {
        if waiting.is_cause_known() {
            return waiting;
        }

        let tried = self.trials.open(&waiting.id).unwrap_or_default();
        if let Some(proven) = tried.rejoined {
            waiting.followers.retain(|follower| *follower != proven);
            waiting.others_fetch = true;
        }

        let is_follower = |broker: &BrokerId| waiting.followers.contains(broker);
        let mut suspects = cut_off.iter().chain(stuck_leaders).copied();
        if let Some(old) = tried.suspected_old_leader().filter(is_follower) {
            waiting.followers = vec![old];
        } else if let Some(suspect) = suspects.find(is_follower)
            && !cut_off.contains(&waiting.leader)
        {
            waiting.followers = vec![suspect];
            waiting.others_fetch = true;
        }
        waiting
    }

    /// Lets a leader that loses partitions of its own also lose those that an election has just given
    /// to it. It has a second fault then, which that election could not foresee. The old leader is
    /// not elected again.
    fn add_second_elections(&self, stuck: &mut [(WaitingPartition<'_>, Vec<StuckRemedy>)]) {
        let failing: BTreeSet<BrokerId> = stuck
            .iter()
            .filter(|(_, remedies)| matches!(remedies.first(), Some(StuckRemedy::Elect(_))))
            .map(|(waiting, _)| waiting.leader)
            .collect();

        for (waiting, remedies) in stuck {
            if remedies.is_empty()
                && failing.contains(&waiting.leader)
                && let Some(old) = self
                    .trials
                    .open(&waiting.id)
                    .and_then(|tried| tried.replaced)
            {
                let followers = waiting.followers.iter().copied();
                remedies.extend(
                    followers
                        .filter(|follower| {
                            *follower != old && waiting.partition.isr.contains(follower)
                        })
                        .map(StuckRemedy::Elect),
                );
            }
        }
    }

    /// Returns whether a partition's writes have waited until the deadline, or still wait although
    /// it has settled after a remedy.
    fn is_remedy_due(&self, waiting: &WaitingPartition<'_>) -> bool {
        // A change of the leader epoch, the ISR or a throttle may be about to let the writes
        // continue.
        if !waiting.has_lasted_from(waiting.unchanged_since) {
            return false;
        }

        // Accept a reading from just before these times. Waiting for the next one would delay the
        // remedy by a whole interval.
        let has_lasted = |since: Timestamp, time: Duration| {
            waiting.confirmed_at.since(since) + REPLICATED_WITHIN / 2 >= time
        };
        // A follower that has joined again is slow at worst, so its wait begins anew.
        let tried = self.trials.open(&waiting.id).filter(|tried| {
            tried
                .rejoined
                .is_none_or(|proven| !waiting.followers.contains(&proven))
        });
        let Some(tried) = tried else {
            return has_lasted(
                waiting.since,
                self.stuck_deadline().unwrap_or(SETTLES_WITHIN),
            );
        };

        // The readings may not show the remedy yet.
        let tried_at = waiting.unchanged_since.max(tried.began_at);

        // If another follower fetches from the new leader, or has joined again, the partition has
        // settled.
        let waits_for_old_leader =
            waiting.others_fetch && tried.replaced.is_some_and(|old| waiting.followers == [old]);
        waits_for_old_leader || tried.rejoined.is_some() || has_lasted(tried_at, SETTLES_WITHIN)
    }

    fn remedies(
        &self,
        id: &PartitionId,
        partition: &Partition,
        followers: &[BrokerId],
        others_fetch: bool,
    ) -> Vec<StuckRemedy> {
        let topic = self
            .metadata()
            .and_then(|metadata| metadata.topics.get(&id.topic));
        let tried = self.trials.open(id).unwrap_or_default();
        next_remedies(partition, topic, followers, others_fetch, tried)
    }

    /// Returns this node's votes for the stuck partitions. A vote is against the follower that the
    /// remedy would remove from the ISR, or against the leader that it would replace.
    pub(super) fn votes_for_remedies(
        &self,
        works_since: impl Fn(BrokerId) -> Option<Timestamp>,
    ) -> BTreeMap<(BrokerId, FindingKind), GrayEvidence> {
        let mut votes = BTreeMap::new();
        for (waiting, remedies) in self.stuck_partitions() {
            // A broker that has just recovered from a pause gets some seconds to resume replication
            // before it is judged.
            let runs = |broker| works_since(broker).is_some_and(|at| waiting.has_lasted_from(at));
            if !runs(waiting.leader) {
                continue;
            }

            // No follower lacks records, but one is silent or has only just recovered. That
            // explains why the writes wait, and another leader would not help.
            if !waiting.are_behind && waiting.followers.iter().any(|follower| !runs(*follower)) {
                continue;
            }

            let remedy = remedies.iter().find(
                |(StuckRemedy::RemoveFromIsr(follower) | StuckRemedy::Elect(follower))| {
                    runs(*follower)
                },
            );
            let (broker, kind) = match remedy {
                Some(StuckRemedy::RemoveFromIsr(follower)) => {
                    (*follower, FindingKind::SlowFollower)
                }
                Some(StuckRemedy::Elect(_)) => (waiting.leader, FindingKind::WritesStuck),
                None => continue,
            };

            // After a remedy that has not helped, this is still the same failure.
            let since = match self.trials.open(&waiting.id) {
                Some(tried) => waiting.since.min(tried.began_at),
                None => waiting.since,
            };
            let vote = votes.entry((broker, kind)).or_insert(GrayEvidence {
                kind,
                since,
                partitions: 0,
                is_certain: false,
                is_overdue: self.stuck_deadline().is_some(),
            });
            vote.since = vote.since.min(since);
            vote.partitions += 1;
            // The throttle may be the cause, so a person decides.
            vote.is_overdue &= !waiting.is_throttled;
        }
        votes
    }

    /// Returns the remedies for each stuck partition, and for the other partitions of its leader
    /// whose writes are probably queued behind it.
    ///
    /// While one request of a producer waits, the broker reads no further request from it. So the
    /// leader's other partitions look idle, and would become stuck one after the other, 15 s each.
    /// They are included if they have the same stalled followers, and these have fetched nothing
    /// from them since the stall began.
    pub(crate) fn remedies_by_partition(&self) -> BTreeMap<PartitionId, Vec<StuckRemedy>> {
        let mut all = BTreeMap::new();
        let mut serving_leaders = BTreeSet::new();
        let mut stalled_since = BTreeMap::new();
        for (waiting, remedies) in self.stuck_partitions() {
            if !remedies.is_empty() {
                for follower in &waiting.followers {
                    stalled_since.insert((waiting.partition.leader, *follower), waiting.since);
                }
            }
            if waiting.others_fetch {
                serving_leaders.insert(waiting.partition.leader);
            }
            all.insert(waiting.id, remedies);
        }

        let Some(metadata) = self.metadata() else {
            return all;
        };
        if stalled_since.is_empty() {
            return all;
        }

        for (id, partition) in &metadata.partitions {
            let followers: Vec<BrokerId> = partition
                .isr
                .iter()
                .copied()
                .filter(|follower| {
                    let since = stalled_since.get(&(partition.leader, *follower));
                    since.is_some_and(|since| self.has_stood_still(*follower, id, *since))
                })
                .collect();
            if !followers.is_empty()
                && partition
                    .leader
                    .is_some_and(|leader| self.has_stood_still_briefly(leader, id))
            {
                let others_fetch = serving_leaders.contains(&partition.leader);
                all.entry(*id)
                    .or_insert_with(|| self.remedies(id, partition, &followers, others_fetch));
            }
        }
        all
    }

    /// Returns whether a log has not grown since the first reading after this time.
    fn has_stood_still(&self, broker: BrokerId, id: &PartitionId, since: Timestamp) -> bool {
        self.log_end_offsets
            .get(&broker)
            .is_some_and(|own| own.has_stood_still_since(id, since.plus(LOG_END_OFFSET_INTERVAL)))
    }

    /// Returns whether the leader's log has not grown for `STOPPED_AFTER`. If it still grows, its
    /// producers use acks=1, and do not wait for any follower.
    fn has_stood_still_briefly(&self, leader: BrokerId, id: &PartitionId) -> bool {
        let still_for = self
            .log_end_offsets
            .get(&leader)
            .and_then(|own| own.still_for(id));
        still_for.is_some_and(|still_for| still_for >= STOPPED_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_failover::fixture::{parse, partition};

    const B1: BrokerId = BrokerId(1);
    const B2: BrokerId = BrokerId(2);
    const B3: BrokerId = BrokerId(3);

    /// `state` describes p0, whose writes wait for `follower`. No other one is known to fetch.
    fn next(state: &str, follower: BrokerId, tried: Trial) -> Vec<StuckRemedy> {
        let (snapshot, _) = parse(&format!("broker b1\nbroker b2\nbroker b3\np0 {state}\n"));
        let id = partition(0);
        let topic = snapshot.metadata.topics.get(&id.topic);
        next_remedies(
            &snapshot.metadata.partitions[&id],
            topic,
            &[follower],
            false,
            tried,
        )
    }

    #[test]
    fn election_follows_a_removal_that_has_not_helped() {
        let mut tried = Trial::default();
        tried.taken_out = Some(B3);
        let remedies = next("led b1 of 1,2,3 isr 1,2 min 2", B2, tried);
        assert_eq!(remedies, [StuckRemedy::Elect(B2)]);
    }

    #[test]
    fn old_leader_leaves_the_isr_only_if_that_can_spare_it() {
        let mut tried = Trial::default();
        tried.replaced = Some(B1);
        let remedies = next("led b2 of 2,3,1 isr 1,2,3 min 2", B1, tried);
        assert_eq!(remedies, [StuckRemedy::RemoveFromIsr(B1)]);
        assert_eq!(next("led b2 of 2,3,1 isr 1,2,3 min 3", B1, tried), []);
    }
}
