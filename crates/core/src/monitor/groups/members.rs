//! Who reads the topics of a group, and how its members come and go.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_model::ids::{PartitionId, TopicId};
use tanist_model::operator::group::{GroupState, Member};
use tanist_model::time::Timestamp;

/// For how long a rebalance is remembered.
const REBALANCES_KEPT_FOR: Duration = Duration::from_mins(5);

/// A group keeps rebalancing if this many recent readings have shown it. One restart of a member can appear in three.
const REBALANCES_MIN: usize = 4;

/// Two starts can be a deployment and its rollback.
const CRASH_LOOP_STARTS: usize = 3;

/// Kubernetes waits up to five minutes before it starts a container again.
const CRASH_LOOP_PAUSE_MAX: Duration = Duration::from_mins(6);

#[derive(Debug, Default)]
pub(super) struct Membership {
    pub(super) state: GroupState,
    /// `None` if Tanist does not know the group's protocol.
    pub(super) members: Option<Vec<Member>>,
    /// When the last member left.
    pub(super) emptied_at: Option<Timestamp>,
    /// Has no entry for a topic until Tanist has seen a complete assignment.
    readers: BTreeMap<TopicId, Readers>,
    /// The recent readings that showed a rebalance or other members, oldest first.
    rebalances: Vec<Timestamp>,
    /// The last readings that showed a new member, oldest first.
    starts: Vec<Timestamp>,
}

/// Who reads a topic. Kafka keeps the offsets of a topic that a group has left, so only the members show the difference
/// between that and a consumer that has died.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Readers {
    /// The IDs of the members.
    Members(BTreeSet<String>),
    /// A member that read it is still there, so it has changed its subscription.
    Unsubscribed,
    /// Its members have gone, and they read none of the topics that the group still reads.
    LostAt(Timestamp),
    /// Tanist has never seen its members, or others have taken over their remaining topics, as after a deployment.
    MayHaveLeft,
}

impl Membership {
    /// Notes a reading. `topics` are all that the group has assignments or commits in.
    pub(super) fn note(
        &mut self,
        state: GroupState,
        found: Option<Vec<(Member, Vec<PartitionId>)>>,
        topics: &BTreeSet<TopicId>,
        now: Timestamp,
    ) {
        self.readers.retain(|topic, _| topics.contains(topic));
        // During a rebalance, the assignments are incomplete.
        if let Some(found) = found.as_deref().filter(|all| all.iter().any(|(_, own)| !own.is_empty()))
            && state == GroupState::Stable
        {
            self.note_readers(found, topics, now);
        }
        let members = found.map(|all| all.into_iter().map(|(member, _)| member).collect::<Vec<_>>());
        let ids = |members: &[Member]| members.iter().map(|member| member.id.clone()).collect::<BTreeSet<_>>();
        let (old, new) = self.members.as_deref().map(ids).zip(members.as_deref().map(ids)).unwrap_or_default();
        if old != new || state == GroupState::Rebalancing {
            self.rebalances.push(now);
        }
        self.rebalances.retain(|at| now.since(*at) < REBALANCES_KEPT_FOR);
        if !new.is_subset(&old) {
            self.starts.push(now);
            self.starts.drain(..self.starts.len().saturating_sub(CRASH_LOOP_STARTS));
        }
        if state == GroupState::Empty && self.state != GroupState::Empty {
            self.emptied_at = Some(now);
        }
        (self.state, self.members) = (state, members);
    }

    fn note_readers(&mut self, members: &[(Member, Vec<PartitionId>)], topics: &BTreeSet<TopicId>, now: Timestamp) {
        let mut read: BTreeMap<TopicId, BTreeSet<String>> = BTreeMap::new();
        for (member, own) in members {
            for topic in own.iter().map(|id| id.topic).collect::<BTreeSet<_>>() {
                read.entry(topic).or_default().insert(member.id.clone());
            }
        }
        let before = std::mem::take(&mut self.readers);
        let had_other_topic = |gone: &BTreeSet<String>| {
            let mut still_read = read.keys().filter_map(|topic| before.get(topic));
            still_read.any(|readers| matches!(readers, Readers::Members(ids) if !ids.is_disjoint(gone)))
        };
        let readers = |topic: &TopicId| match (read.get(topic), before.get(topic)) {
            (Some(ids), _) => Readers::Members(ids.clone()),
            (None, Some(Readers::Members(ids))) if members.iter().any(|(member, _)| ids.contains(&member.id)) => {
                Readers::Unsubscribed
            }
            (None, Some(Readers::Members(ids))) if !had_other_topic(ids) => Readers::LostAt(now),
            (None, Some(Readers::Members(_)) | None) => Readers::MayHaveLeft,
            (None, Some(unchanged)) => unchanged.clone(),
        };
        self.readers = topics.iter().map(|topic| (*topic, readers(topic))).collect();
    }

    pub(super) fn readers(&self, topic: TopicId) -> Option<&Readers> {
        self.readers.get(&topic)
    }

    pub(super) fn has_rebalanced_within(&self, time: Duration, now: Timestamp) -> bool {
        self.rebalances.last().is_some_and(|at| now.since(*at) < time)
    }

    /// If all members have gone in between, this may be the beginning of a crash loop instead.
    pub(super) fn keeps_rebalancing(&self) -> bool {
        REBALANCES_MIN <= self.rebalances.len() && self.emptied_at < self.rebalances.first().copied()
    }

    /// Returns the last start, if consumers have started again and again since this time, and have all ended in between.
    pub(super) fn last_start_of_crash_loop(&self, since: Timestamp, now: Timestamp) -> Option<Timestamp> {
        let (first, last) = (*self.starts.first()?, *self.starts.last()?);
        let is_loop = self.starts.len() == CRASH_LOOP_STARTS && since <= first && Some(first) < self.emptied_at;
        (is_loop && now.since(last) < CRASH_LOOP_PAUSE_MAX).then_some(last)
    }
}
