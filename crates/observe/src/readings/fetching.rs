//! Finds out which broker is to blame when replication stops: the leader or the follower.
//!
//! If writes with acks=all wait, one partition cannot show whether its follower does not fetch or
//! its leader does not deliver. So [`FetchTable`] keeps what is known about each pair of a leader
//! and a follower, and two rules compare the pairs:
//!
//! 1. A follower that stands still with two leaders, while others fetch from them, leaves the ISR
//!    ([`FetchTable::slow_follower`]).
//! 2. A leader is replaced if no follower fetches from it, and two that stand still do fetch from
//!    others ([`FetchTable::cut_off_leader`]).
//!
//! In any other case, no broker is blamed, and `stuck.rs` tries one remedy after the other.
//!
//! Alerts, `status` and the account of outages apply these rules to every partition whose writes
//! wait. When this node votes on a broker's failure, it leaves out the partitions whose wait may
//! have a harmless reason ([`Readings::counts_from`]).
//!
//! A vote changes nothing by itself. Two nodes must agree, and the guard's rules come first: a person
//! decides if a failover would delete many acks=1 records, and only a member of the ISR is elected.

use std::collections::{BTreeMap, BTreeSet};

use super::{Readings, WaitingPartition};
use tanist_failover::timing::{PERSISTENT_AFTER, RECOVERS_WITHIN, REPLICATED_WITHIN};
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::kafka::metadata::Partition;

/// Which follower fetches from which leader. Nothing is known about a pair that is in neither map.
///
/// A pair can be in both maps: its follower fetched before it stopped, or has stopped in only some
/// of the partitions.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct FetchTable {
    /// For each pair, the latest time after which the follower is known to have received records
    /// from the leader.
    fetched_after: BTreeMap<Pair, Timestamp>,
    /// For each pair, the partitions that the follower has stopped fetching.
    waits: BTreeMap<Pair, BTreeMap<PartitionId, Wait>>,
    /// For each broker, when stalled replication from it or to it was last seen to resume.
    resumed_at: BTreeMap<BrokerId, Timestamp>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pair {
    pub(crate) leader: BrokerId,
    pub(crate) follower: BrokerId,
}

#[derive(Debug, Clone, Copy, PartialEq)]
struct Wait {
    since: Timestamp,
    /// See [`WaitingPartition::others_fetch`].
    others_fetch: bool,
    /// See [`WaitingPartition::is_cause_known`].
    is_known: bool,
}

/// A leader and a follower that has stopped fetching from it. It sums up those of their stalled
/// partitions that the caller accepts as evidence.
struct Standstill {
    pair: Pair,
    since: Timestamp,
    others_fetch: bool,
    is_known: bool,
    partitions: Vec<PartitionId>,
}

/// This node's evidence that a broker has a gray failure: it runs, but replication from it or to it
/// has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct GrayEvidence {
    pub(crate) kind: FindingKind,
    pub(crate) since: Timestamp,
    pub(crate) partitions: usize,
    /// Whether the evidence rules out the other brokers as the cause. A plan needs a person's
    /// approval unless this or `is_overdue` is set.
    pub(crate) is_certain: bool,
    /// Whether the writes have been stuck until the deadline, or despite a remedy (`stuck.rs`), so
    /// that a plan may run without a person's approval.
    pub(crate) is_overdue: bool,
}

impl FetchTable {
    /// Returns the brokers that are to blame for stalled replication, under rules 1 and 2 at the
    /// top of this file. `counts` selects the stalled partitions that are used as evidence. A
    /// broker that is cut off in both directions appears twice: first as a follower, and then as a
    /// leader.
    pub(crate) fn blame(
        &self,
        counts: impl Fn(Pair, &PartitionId) -> bool,
    ) -> Vec<(BrokerId, GrayEvidence)> {
        let standstills = self.standstills(counts);
        let mut by_follower: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for still in &standstills {
            let Pair { leader, follower } = still.pair;
            by_follower.entry(follower).or_default().push(still);
            by_leader.entry(leader).or_default().push(still);
        }

        let followers = by_follower
            .into_iter()
            .filter_map(|(follower, own)| Some((follower, self.slow_follower(own)?)));
        let leaders = by_leader
            .into_iter()
            .filter_map(|(leader, own)| Some((leader, self.cut_off_leader(own)?)));
        followers.chain(leaders).collect()
    }

    /// Rule 1: blames a follower that has stopped fetching from two leaders that serve other
    /// followers. `standstills` has one entry for each leader from which it has stopped fetching.
    fn slow_follower(&self, mut standstills: Vec<&Standstill>) -> Option<GrayEvidence> {
        standstills.retain(|still| still.is_known && self.leader_serves(still));
        evidence_of(FindingKind::SlowFollower, &standstills)
    }

    /// Returns whether the leader serves another follower. It also does if others merely have the
    /// records that this one lacks, because producers with acks=all send nothing more while they
    /// wait.
    fn leader_serves(&self, still: &Standstill) -> bool {
        still.others_fetch
            || self
                .fetching_after(still.since)
                .any(|pair| pair.leader == still.pair.leader && pair != still.pair)
    }

    /// Rule 2: blames a leader from which no follower fetches, if two of its stalled followers do
    /// fetch from other leaders. `standstills` has one entry for each stalled follower of the
    /// leader.
    ///
    /// If the followers fetch from no other leader, the network between all brokers may have
    /// failed. A failover would then help no client, and would delete the records that only this
    /// leader has.
    fn cut_off_leader(&self, mut standstills: Vec<&Standstill>) -> Option<GrayEvidence> {
        standstills.retain(|still| {
            self.fetching_after(still.since)
                .all(|pair| pair.leader != still.pair.leader)
        });

        let working_followers = standstills.iter().filter(|still| {
            self.fetching_after(still.since)
                .any(|pair| pair.follower == still.pair.follower)
        });
        if working_followers.count() < 2 {
            return None;
        }
        evidence_of(FindingKind::FollowersCutOff, &standstills)
    }

    /// Returns whether no broker fetches from any other, as far as clients' writes show. Each
    /// follower that stands still is then a leader without followers too, so no election can help.
    ///
    /// The followers must lack records. A single producer stops everywhere as soon as one broker is
    /// cut off in both directions, and no fetch shows then either.
    pub(crate) fn has_stopped_everywhere(&self) -> bool {
        let standstills = self.standstills(|_, _| true);
        let leaders: BTreeSet<BrokerId> =
            standstills.iter().map(|still| still.pair.leader).collect();
        let Some(since) = standstills.iter().map(|still| still.since).max() else {
            return false;
        };

        standstills.iter().all(|still| {
            still.is_known && !still.others_fetch && leaders.contains(&still.pair.follower)
        }) && self.fetching_after(since).next().is_none()
    }

    /// Returns whether the pair's follower has fetched from its leader after `since`. Records that
    /// arrived within `REPLICATED_WITHIN` of that time are ignored, because they may have been on
    /// their way already.
    fn has_fetched(&self, pair: Pair, since: Timestamp) -> bool {
        self.fetched_after
            .get(&pair)
            .is_some_and(|at| *at >= since.plus(REPLICATED_WITHIN))
    }

    /// Returns the pairs for which [`Self::has_fetched`] holds.
    fn fetching_after(&self, since: Timestamp) -> impl Iterator<Item = Pair> {
        self.fetched_after
            .iter()
            .filter(move |(_, at)| **at >= since.plus(REPLICATED_WITHIN))
            .map(|(pair, _)| *pair)
    }

    fn standstills(&self, counts: impl Fn(Pair, &PartitionId) -> bool) -> Vec<Standstill> {
        let mut standstills = Vec::new();
        for (&pair, waits) in &self.waits {
            let counted: Vec<_> = waits.iter().filter(|(id, _)| counts(pair, id)).collect();
            if let Some(since) = counted.iter().map(|(_, wait)| wait.since).min() {
                standstills.push(Standstill {
                    pair,
                    since,
                    others_fetch: counted.iter().any(|(_, wait)| wait.others_fetch),
                    is_known: counted.iter().any(|(_, wait)| wait.is_known),
                    partitions: counted.iter().map(|(id, _)| **id).collect(),
                });
            }
        }
        standstills
    }
}

/// Combines a broker's stalled pairs of leader and follower into evidence against it. Returns
/// `None` for fewer than two pairs: with one, either broker may be the cause, or the link between
/// them.
fn evidence_of(kind: FindingKind, standstills: &[&Standstill]) -> Option<GrayEvidence> {
    let partitions: BTreeSet<_> = standstills
        .iter()
        .flat_map(|still| &still.partitions)
        .collect();

    (standstills.len() >= 2).then_some(GrayEvidence {
        kind,
        since: standstills.iter().map(|still| still.since).min()?,
        partitions: partitions.len(),
        is_certain: true,
        is_overdue: false,
    })
}

/// This node's votes on which brokers have stalled replication.
impl Readings {
    /// Returns the brokers that this node votes to blame for stalled replication, under the rules at
    /// the top of this file and that of `stuck.rs`.
    ///
    /// `epochs_settled_at` says until when followers may be looking for a partition's new leader.
    /// `works_since` gives the end of a broker's last pause or lag in the metadata log, and `None`
    /// while it is silent. Such a broker has a finding of its own.
    pub(crate) fn fetching_votes(
        &self,
        epochs_settled_at: &BTreeMap<PartitionId, Timestamp>,
        works_since: impl Fn(BrokerId) -> Option<Timestamp>,
    ) -> BTreeMap<BrokerId, GrayEvidence> {
        let moving = self.moving_topics();
        let counted: BTreeSet<PartitionId> = self
            .partitions_that_wait()
            .filter(|waiting| {
                self.counts_from(waiting, &moving, epochs_settled_at, &works_since)
                    .is_some_and(|from| waiting.has_lasted_from(from))
            })
            .map(|waiting| waiting.id)
            .collect();

        // This node casts at most one vote against a broker. If the broker fails as a leader and as
        // a follower, the vote against the leader wins, so that it loses its leadership first.
        let mut votes = BTreeMap::new();
        votes.extend(self.fetch_table.blame(|_, id| counted.contains(id)));

        // Add the votes for partitions that are stuck. If the broker is already
        // blamed in the same role (leader or follower), keep that more precise diagnosis, and only
        // note whether it is overdue.
        for ((broker, kind), overdue) in self.votes_for_remedies(&works_since) {
            let known = votes.entry(broker).or_insert(overdue);
            if known.kind.lacks_followers() == kind.lacks_followers() {
                known.is_overdue = overdue.is_overdue;
            } else if kind.lacks_followers() {
                *known = overdue;
            }
        }
        votes
    }

    /// Returns the time from which a partition's waiting writes are evidence against a broker
    /// (rules 1 and 2). Returns `None` while they may wait for a harmless reason, such as a
    /// throttle. The rule of `stuck.rs` does not depend on this time.
    fn counts_from(
        &self,
        waiting: &WaitingPartition<'_>,
        moving: &BTreeSet<TopicId>,
        epochs_settled_at: &BTreeMap<PartitionId, Timestamp>,
        works_since: impl Fn(BrokerId) -> Option<Timestamp>,
    ) -> Option<Timestamp> {
        // A replication throttle also stalls healthy followers. A topic that is being reassigned
        // may have a throttle that Tanist has not read yet.
        if waiting.is_throttled || moving.contains(&waiting.id.topic) {
            return None;
        }
        // A leader also waits for a replica that is about to join the ISR.
        let metadata = self.metadata()?;
        let mut outside_isr = self.replicas_that_may_join(&waiting.id, waiting.partition);
        if outside_isr.any(|broker| metadata.is_active(broker)) {
            return None;
        }

        // Ignore the time before `unchanged_since`: the partition then had another leader epoch,
        // another ISR, too few replicas or a throttle.
        let mut from = waiting.unchanged_since;
        if let Some(settled_at) = epochs_settled_at.get(&waiting.id) {
            from = from.max(*settled_at);
        }

        for broker in waiting.followers.iter().chain([&waiting.leader]) {
            from = from.max(works_since(*broker)?);

            // After a repair, a broker's connections resume one by one. Ignore the time before
            // that, or the brokers at the other end of the last stalled connections would be
            // blamed.
            if let Some(resumed_at) = self.fetch_table.resumed_at.get(broker) {
                from = from.max(*resumed_at);
            }
            if let Some(unfenced_at) = self.unfenced_at.get(broker) {
                from = from.max(unfenced_at.plus(RECOVERS_WITHIN));
            }
        }
        Some(from)
    }
}

/// The methods that keep `FetchTable` up to date, and that look up stalled followers.
impl Readings {
    /// Returns the partitions whose writes with acks=all wait, each with the followers that have
    /// stopped fetching it.
    pub fn partitions_that_wait(&self) -> impl Iterator<Item = WaitingPartition<'_>> {
        let mut waiting: Vec<WaitingPartition<'_>> = self
            .waiting_writes
            .iter()
            .flat_map(|(leader, writes)| writes.partitions(*leader, self))
            .collect();

        keep_common_follower(&mut waiting);
        self.find_fetching_followers(&mut waiting);
        waiting.into_iter()
    }

    /// Returns the replicas outside the ISR for which the leader may wait. Leaves out one that
    /// Tanist has just taken out because writes waited: if they still do, they wait for another.
    pub(super) fn replicas_that_may_join<'a>(
        &self,
        id: &PartitionId,
        partition: &'a Partition,
    ) -> impl Iterator<Item = BrokerId> + use<'a> {
        let taken_out = self.trials.open(id).and_then(|trial| trial.taken_out);
        let replicas = partition.replicas.iter().copied();
        replicas.filter(move |broker| !partition.isr.contains(broker) && Some(*broker) != taken_out)
    }

    /// Returns whether the follower runs but does not fetch the partition.
    pub fn is_stuck(&self, partition: &PartitionId, follower: BrokerId) -> bool {
        let mut pairs = self.fetch_table.waits.iter();
        pairs.any(|(pair, waits)| pair.follower == follower && waits.contains_key(partition))
    }

    /// Returns the follower that has stopped fetching from `leader`, if it is the only one. It must
    /// stand still with another leader too, and one of these leaders must be seen to work. That is
    /// enough to name it, but not for a vote under rule 1.
    pub fn follower_to_blame(&self, leader: BrokerId) -> Option<BrokerId> {
        let mut own = self
            .fetch_table
            .waits
            .keys()
            .filter(|pair| pair.leader == leader);
        let (Some(only), None) = (own.next(), own.next()) else {
            return None;
        };

        let table = &self.fetch_table;
        let mut standstills = table.standstills(|pair, _| pair.follower == only.follower);
        standstills.retain(|still| still.is_known);
        let is_shared = standstills.len() >= 2;
        (is_shared && standstills.iter().any(|still| table.leader_serves(still)))
            .then_some(only.follower)
    }

    /// Notes from which leaders a broker has fetched. Must be called after each of its readings.
    pub(super) fn note_fetches(&mut self, follower: BrokerId) {
        let (Some(current), Some(logs)) = (&self.metadata, self.log_end_offsets.get(&follower))
        else {
            return;
        };

        for replica in logs
            .replicas()
            .filter(|replica| replica.still_for().is_zero())
        {
            if let Some(grew_after) = replica.growth.grew_after
                && let Some(partition) = current.metadata.partitions.get(&replica.id)
                && let Some(leader) = partition.leader.filter(|leader| *leader != follower)
                && replica.has_grown_under_leader(partition)
            {
                let pair = Pair { leader, follower };
                let known = self.fetch_table.fetched_after.entry(pair).or_default();
                *known = grew_after.max(*known);
            }
        }
    }

    /// Notes which followers have stopped fetching from which leaders. Must be called after each
    /// reading of offsets or metadata.
    pub(super) fn note_waits(&mut self) {
        let Some(metadata) = self.metadata() else {
            return;
        };
        let mut all = self.fetch_table.waits.clone();

        // Keep the earlier entries of followers that have left the ISR. Writes no longer wait for
        // such a follower, but it still does not fetch.
        for (pair, waits) in &mut all {
            waits.retain(|id, _| {
                metadata.partitions.get(id).is_some_and(|partition| {
                    partition.leader == Some(pair.leader)
                        && partition.replicas.contains(&pair.follower)
                        && !partition.isr.contains(&pair.follower)
                })
            });
        }

        for waiting in self.partitions_that_wait() {
            let wait = Wait {
                since: waiting.since,
                others_fetch: waiting.others_fetch,
                is_known: waiting.is_cause_known(),
            };
            for pair in waiting.pairs() {
                all.entry(pair).or_default().insert(waiting.id, wait);
            }
        }

        // Forget the entries of a fenced follower. It has a different kind of failure, and when it
        // returns, it may only need time to catch up.
        all.retain(|pair, waits| !waits.is_empty() && metadata.is_active(pair.follower));
        let before = std::mem::replace(&mut self.fetch_table.waits, all);
        self.note_resumed_pairs(before);
    }

    /// Notes the time at which a stalled follower has begun to fetch from its leader again, for
    /// both brokers. `before` has the pairs that were stalled until now.
    fn note_resumed_pairs(&mut self, before: BTreeMap<Pair, BTreeMap<PartitionId, Wait>>) {
        for (pair, waits) in before {
            if self.fetch_table.waits.contains_key(&pair) {
                continue;
            }

            let read_at = waits
                .iter()
                .filter(|(_, wait)| wait.is_known && self.fetch_table.has_fetched(pair, wait.since))
                .filter_map(|(id, _)| Some(self.log_end_offset(id, pair.follower)?.1))
                .max();
            let Some(read_at) = read_at else { continue };

            // A resumed connection delays the blame for its brokers. Renew that delay at most once
            // in `PERSISTENT_AFTER`, or a broker whose connections stall and resume in turn would
            // never be blamed.
            for broker in [pair.leader, pair.follower] {
                let resumed_at = self.fetch_table.resumed_at.entry(broker).or_insert(read_at);
                if read_at.since(*resumed_at) >= PERSISTENT_AFTER {
                    *resumed_at = read_at;
                }
            }
        }
    }

    /// Sets `others_fetch` for the partitions in which one follower has stopped fetching, while
    /// another one is known to fetch.
    ///
    /// A follower that has all records has normally fetched them, with two exceptions. A former
    /// leader has its last records without any fetch. And if another partition of the same leader
    /// waits for all its followers, the leader may have been cut off just after it had sent the
    /// record. Without these exceptions, Tanist would take the healthy follower of a cut-off leader
    /// out of the ISR instead of electing it.
    fn find_fetching_followers(&self, all: &mut [WaitingPartition<'_>]) {
        let leaders_without_followers = leaders_without_followers(all);

        for waiting in all
            .iter_mut()
            .filter(|waiting| waiting.followers.len() == 1)
        {
            let leader = waiting.leader;
            let mut others = waiting
                .partition
                .isr
                .iter()
                .copied()
                .filter(|member| *member != leader && !waiting.followers.contains(member));

            waiting.others_fetch = others.any(|follower| {
                let is_log_old = self
                    .log_end_offsets
                    .get(&follower)
                    .is_some_and(|logs| logs.has_outlasted_epoch(&waiting.id));
                let is_log_proof = !is_log_old && !leaders_without_followers.contains(&leader);
                is_log_proof
                    || self
                        .fetch_table
                        .has_fetched(Pair { leader, follower }, waiting.since)
            });
        }
    }
}

/// Returns the leaders of the partitions in which several followers lack records, and none fetches.
pub(crate) fn leaders_without_followers(all: &[WaitingPartition<'_>]) -> BTreeSet<BrokerId> {
    all.iter()
        .filter(|waiting| waiting.are_behind && waiting.followers.len() > 1)
        .filter(|waiting| waiting.followers.len() + 1 == waiting.partition.isr.len())
        .map(|waiting| waiting.leader)
        .collect()
}

/// If all waiting partitions have exactly one suspected follower in common, and no other follower
/// lacks records, removes the other followers from their lists of suspects.
///
/// The offsets often do not show which follower has stopped. It has usually requested the next
/// record already, and still gets it. The producer sends nothing more until that record is
/// acknowledged, so all replicas have the same records. If all followers were then suspected, each
/// of their leaders would look cut off.
fn keep_common_follower(waiting: &mut [WaitingPartition<'_>]) {
    let Some(first) = waiting.first() else { return };

    let common: Vec<BrokerId> = first
        .followers
        .iter()
        .filter(|broker| waiting.iter().all(|other| other.followers.contains(broker)))
        .copied()
        .collect();
    let has_evidence = waiting
        .iter()
        .any(|other| other.are_behind || other.leader != first.leader);
    let blames_other = waiting
        .iter()
        .any(|other| other.are_behind && other.followers != common);

    if common.len() == 1 && has_evidence && !blames_other {
        for partition in waiting {
            partition.followers.clone_from(&common);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_failover::fixture::partition;

    /// Returns the blame for these pairs of a leader and a follower.
    fn blame(stand_still: &[(i32, i32)], fetching: &[(i32, i32)]) -> Vec<String> {
        blame_if_known(true, stand_still, fetching)
    }

    fn blame_if_known(
        is_known: bool,
        stand_still: &[(i32, i32)],
        fetching: &[(i32, i32)],
    ) -> Vec<String> {
        let wait = Wait {
            since: Timestamp(0),
            others_fetch: false,
            is_known,
        };
        let mut table = FetchTable::default();
        for brokers in stand_still {
            table
                .waits
                .insert(pair(*brokers), [(partition(0), wait)].into());
        }
        for brokers in fetching {
            table
                .fetched_after
                .insert(pair(*brokers), wait.since.plus(REPLICATED_WITHIN));
        }

        let mut blamed = Vec::new();
        for (broker, evidence) in table.blame(|_, _| true) {
            blamed.push(format!("{broker} {}", evidence.kind));
        }
        blamed
    }

    fn pair((leader, follower): (i32, i32)) -> Pair {
        Pair {
            leader: BrokerId(leader),
            follower: BrokerId(follower),
        }
    }

    #[test]
    fn follower_is_blamed_if_others_fetch_from_its_leaders() {
        let still = [(1, 3), (2, 3)];
        assert_eq!(blame(&still, &[(1, 2), (2, 1)]), ["b3 SlowFollower"]);
        assert!(blame(&still, &[(1, 2)]).is_empty());
        assert!(blame(&still, &[(1, 2), (4, 3)]).is_empty());
        assert!(blame(&still, &[]).is_empty());
    }

    #[test]
    fn followers_with_equal_logs_are_not_blamed_together() {
        let still = [(1, 2), (1, 3), (4, 2), (4, 3)];
        assert!(blame_if_known(false, &still, &[(1, 5), (4, 5)]).is_empty());
    }

    #[test]
    fn leader_is_blamed_if_its_followers_fetch_from_others() {
        let still = [(1, 2), (1, 3)];
        assert_eq!(blame(&still, &[(2, 3), (3, 2)]), ["b1 FollowersCutOff"]);
        assert!(blame(&still, &[(2, 3)]).is_empty());
        assert!(blame(&still, &[(2, 3), (3, 2), (1, 4)]).is_empty());
    }

    #[test]
    fn one_broken_pair_or_all_of_them_blame_no_broker() {
        assert!(blame(&[(1, 2)], &[(1, 3), (3, 2)]).is_empty());
        assert!(blame(&[(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)], &[]).is_empty());
    }
}
