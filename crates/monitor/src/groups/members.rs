//! Who reads the topics of a group, and how its members come and go.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_model::answer::group::{GroupState, Member};
use tanist_model::basics::ids::{PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;

/// For how long a rebalance is remembered.
const REBALANCES_KEPT_FOR: Duration = Duration::from_mins(5);

/// A group is said to keep rebalancing if this many recent readings have shown a rebalance. One
/// restart of a member can already appear in three readings.
const REBALANCES_MIN: usize = 4;

/// A group is in a crash loop if it has become empty this many times without a commit in between.
/// Its consumers have then started and stopped twice, which a deployment hardly ever does.
const CRASH_LOOP_ENDS: usize = 3;

/// A crash loop is over when the group has neither become empty nor got its first member for this
/// long. Kubernetes waits up to five minutes before it starts a container again.
const CRASH_LOOP_PAUSE_MAX: Duration = Duration::from_mins(6);

#[derive(Debug, Default)]
pub(super) struct Membership {
    pub(super) state: GroupState,
    /// `None` if Tanist does not know the group's protocol.
    pub(super) members: Option<Vec<Member>>,
    /// Has no entry for a topic until Tanist has seen a complete assignment.
    readers: BTreeMap<TopicId, Readers>,
    /// The members of the last complete assignment by their IDs, with all topics that each has ever
    /// had.
    topics_of_members: BTreeMap<String, BTreeSet<TopicId>>,
    /// The times of the recent readings that showed a rebalance or a change of members, oldest
    /// first.
    rebalances: Vec<Timestamp>,
    /// The last times at which the group became empty, oldest first.
    ends: Vec<Timestamp>,
    /// When the group last became empty, or got its first member.
    turned_at: Timestamp,
}

/// Whether the members of a group still read a topic. Kafka keeps a group's offsets after it
/// unsubscribes, so only the members show whether the group has left the topic or its consumer has
/// died.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Readers {
    Members,
    /// The group has unsubscribed: no member reads the topic, but one that used to read it is still
    /// in the group.
    Unsubscribed,
    /// The topic lost its consumers at this time. They have left the group while other members
    /// stay, and they never read any topic that the group still reads.
    LostAt(Timestamp),
    /// Since this time no member reads the topic, and the group may have left it on purpose. Tanist
    /// has never seen a member read it, or new members have replaced those that did, as after a
    /// deployment.
    MayHaveLeftAt(Timestamp),
}

impl Membership {
    /// Notes one reading of the group. `topics` are all topics in which the group has assignments
    /// or commits.
    pub(super) fn note(
        &mut self,
        state: GroupState,
        found: Option<Vec<(Member, Vec<PartitionId>)>>,
        topics: &BTreeSet<TopicId>,
        now: Timestamp,
    ) {
        self.readers.retain(|topic, _| topics.contains(topic));
        // During a rebalance, the assignments are incomplete.
        if let Some(found) = found
            .as_deref()
            .filter(|all| all.iter().any(|(_, own)| !own.is_empty()))
            && state == GroupState::Stable
        {
            self.note_readers(found, topics, now);
        }

        let members = found.map(|all| {
            all.into_iter()
                .map(|(member, _)| member)
                .collect::<Vec<_>>()
        });
        let ids = |members: &[Member]| {
            members
                .iter()
                .map(|member| member.id.clone())
                .collect::<BTreeSet<_>>()
        };

        let (old, new) = self
            .members
            .as_deref()
            .map(ids)
            .zip(members.as_deref().map(ids))
            .unwrap_or_default();
        if old != new || state == GroupState::Rebalancing {
            self.rebalances.push(now);
        }

        self.rebalances
            .retain(|at| now.since(*at) < REBALANCES_KEPT_FOR);
        if (state == GroupState::Empty) != (self.state == GroupState::Empty) {
            self.turned_at = now;
            self.ends
                .extend((state == GroupState::Empty).then_some(now));
            self.ends
                .drain(..self.ends.len().saturating_sub(CRASH_LOOP_ENDS));
        }

        self.state = state;
        self.members = members;
    }

    fn note_readers(
        &mut self,
        members: &[(Member, Vec<PartitionId>)],
        topics: &BTreeSet<TopicId>,
        now: Timestamp,
    ) {
        let read: BTreeSet<TopicId> = members
            .iter()
            .flat_map(|(_, own)| own)
            .map(|id| id.topic)
            .collect();
        let before = std::mem::take(&mut self.topics_of_members);
        for (member, own) in members {
            let earlier = before.get(&member.id).into_iter().flatten().copied();
            self.topics_of_members.insert(
                member.id.clone(),
                earlier.chain(own.iter().map(|id| id.topic)).collect(),
            );
        }

        let stays = |id: &String| self.topics_of_members.contains_key(id);
        let readers = |topic: &TopicId| {
            let former = || before.iter().filter(|(_, own)| own.contains(topic));
            match self.readers.get(topic) {
                _ if read.contains(topic) => Readers::Members,
                Some(Readers::Members) if former().any(|(id, _)| stays(id)) => {
                    Readers::Unsubscribed
                }
                Some(Readers::Members)
                    if before.keys().any(stays)
                        && former().all(|(_, own)| own.is_disjoint(&read)) =>
                {
                    Readers::LostAt(now)
                }
                Some(Readers::Members) | None => Readers::MayHaveLeftAt(now),
                Some(unchanged) => *unchanged,
            }
        };

        self.readers = topics
            .iter()
            .map(|topic| (*topic, readers(topic)))
            .collect();
    }

    pub(super) fn readers(&self, topic: TopicId) -> Option<Readers> {
        self.readers.get(&topic).copied()
    }

    /// Returns when the last member left.
    pub(super) fn emptied_at(&self) -> Option<Timestamp> {
        self.ends.last().copied()
    }

    pub(super) fn has_rebalanced_within(&self, time: Duration, now: Timestamp) -> bool {
        self.rebalances
            .last()
            .is_some_and(|at| now.since(*at) < time)
    }

    /// Returns whether the group has rebalanced repeatedly of late. Returns `false` if it became
    /// empty during that time, because that may be the beginning of a crash loop instead.
    pub(super) fn keeps_rebalancing(&self) -> bool {
        self.rebalances.len() >= REBALANCES_MIN
            && self.emptied_at() < self.rebalances.first().copied()
    }

    /// Returns whether the group's consumers keep starting and stopping without a commit, although
    /// they have a record to read. `written_at` is when the oldest unread record was written.
    pub(super) fn is_in_crash_loop(
        &self,
        last_commit: Option<Timestamp>,
        written_at: Timestamp,
        now: Timestamp,
    ) -> bool {
        let [first, second, _] = *self.ends.as_slice() else {
            return false;
        };
        last_commit.is_none_or(|committed_at| committed_at <= first)
            && written_at <= second
            && now.since(self.turned_at) < CRASH_LOOP_PAUSE_MAX
    }
}
