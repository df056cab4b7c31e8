//! Follows the consumer groups from one reading to the next, and reports how far each one is behind and why.
//!
//! Lag in time needs no right to read records. Tanist remembers when the end of each log passed which offset. For the time
//! before it began to watch, it asks Kafka which offsets belong to some points in time.
//!
//! All times here are wall-clock times, because Kafka's records have those. No decision depends on them.

mod cause;
mod position;
mod report;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::leader_logs::LeaderLog;
use super::{DurationCounts, Monitor};
use cause::{CoordinatorState, KafkaHealth, Pings};
use position::{Position, Tolerance};
pub use report::GroupReport;
use tanist_model::ids::{BrokerId, Offset, PartitionId, TopicId};
use tanist_model::observation::TopicSettings;
use tanist_model::operator::group::{GroupState, GroupsView, Member, ReadingCost};
use tanist_model::time::Timestamp;
use tanist_model::topology::Topology;

/// After a longer gap between two readings, or a jump of the clock, the earlier ones say nothing about now.
const GAP_MAX: Duration = Duration::from_mins(10);

/// One reading searches the past of at most this many partitions, because the brokers may have to read from their disks.
const SEARCHES_MAX: usize = 500;

/// While leaders or coordinators move, one reading can lack a partition or a group. So only this many in a row count.
const MISSES_MIN: u8 = 2;

/// Fewer unread offsets may be aborted records and markers of transactions.
const UNREAD_RECORDS_MIN: u64 = 10;

/// For how long a rebalance is remembered.
const REBALANCES_KEPT_FOR: Duration = Duration::from_mins(5);

/// What the brokers have said about all groups. The commits were read before the logs, so no lag is negative.
#[derive(Debug, Clone, Default)]
pub struct GroupsReading {
    /// When the logs were read, in milliseconds since 1970 UTC.
    pub wall_ms: u64,
    pub groups: BTreeMap<String, DescribedGroup>,
    /// The number of groups that Tanist may not describe.
    pub denied: usize,
    /// The brokers that have not listed their groups.
    pub silent_brokers: BTreeSet<BrokerId>,
    /// Lacks the partitions whose leader did not answer.
    pub logs: BTreeMap<PartitionId, LogRange>,
}

#[derive(Debug, Clone)]
pub struct DescribedGroup {
    pub coordinator: BrokerId,
    pub state: GroupState,
    /// Each member with its partitions. `None` if Tanist does not know the group's protocol.
    pub members: Option<Vec<(Member, Vec<PartitionId>)>>,
    pub commits: BTreeMap<PartitionId, Offset>,
}

/// The offsets that consumers can read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogRange {
    pub start: Offset,
    /// Where the oldest open transaction begins, or else the end.
    pub last_stable: Offset,
    /// The high watermark.
    pub end: Offset,
}

/// For each partition, a time in milliseconds since 1970 UTC. Kafka is to name the first record from then on.
pub type TimeQuestions = BTreeMap<PartitionId, u64>;

/// The offset and the time of that record, or `None` if there is none. Partitions without an answer are missing.
pub type TimeAnswers = BTreeMap<PartitionId, Option<(Offset, u64)>>;

/// What the node knows about the cluster apart from the groups.
#[derive(Debug, Clone, Default)]
pub struct GroupContext {
    pub topology: Arc<Topology>,
    topic_settings: TopicSettings,
    response_times: BTreeMap<BrokerId, DurationCounts>,
}

impl Monitor {
    /// Returns `None` if the metadata is not known yet.
    pub fn group_context(&self) -> Option<GroupContext> {
        Some(GroupContext {
            topology: Arc::clone(&self.readings.topology.as_ref()?.topology),
            topic_settings: Arc::clone(&self.readings.topic_settings),
            response_times: self.response_times.clone(),
        })
    }
}

/// Pass each reading to [`Self::note_logs`], then Kafka's answers to [`Self::note_past`] while that has questions, and then
/// the reading to [`Self::report`].
#[derive(Debug, Default)]
pub struct GroupMonitor {
    now: Timestamp,
    groups: BTreeMap<String, Group>,
    logs: BTreeMap<PartitionId, LeaderLog>,
    /// The offsets whose times are being searched.
    searches: BTreeMap<PartitionId, Offset>,
    /// The partitions whose search has had an answer, but has not found the time yet. No second search begins for them.
    already_searched: BTreeSet<PartitionId>,
    pings: Pings,
}

#[derive(Debug, Default)]
struct Group {
    coordinator: BrokerId,
    state: GroupState,
    members: Option<Vec<Member>>,
    positions: BTreeMap<PartitionId, Position>,
    tolerance: Tolerance,
    /// How many readings in a row have lacked the group.
    misses: u8,
    /// The last reading at which no partition was behind.
    kept_up_at: Timestamp,
    /// When its last member left.
    emptied_at: Option<Timestamp>,
    /// The recent readings that showed a rebalance or other members, oldest first.
    rebalances: Vec<Timestamp>,
}

impl GroupMonitor {
    /// Notes where the logs end. Returns what to ask Kafka about the past of those with older unread records.
    pub fn note_logs(&mut self, reading: &GroupsReading) -> TimeQuestions {
        let now = timestamp(reading.wall_ms);
        if now < self.now || GAP_MAX < now.since(self.now) {
            *self = Self::default();
        }
        self.now = now;
        let mut slowest: BTreeMap<PartitionId, Offset> = BTreeMap::new();
        for (id, offset) in reading.groups.values().flat_map(|group| &group.commits) {
            slowest.entry(*id).and_modify(|lowest| *lowest = (*lowest).min(*offset)).or_insert(*offset);
        }
        let mut unknown = Vec::new();
        for (id, committed) in slowest {
            let Some(range) = reading.logs.get(&id) else { continue };
            let (log, oldest) = (self.logs.entry(id).or_default(), range.oldest_unread(committed));
            log.note(now, range.end);
            log.forget_before(oldest);
            if log.knows_time_of(oldest) {
                self.already_searched.remove(&id);
            } else if !self.already_searched.contains(&id) {
                unknown.push((Reverse(range.end.0.saturating_sub(oldest.0)), id, oldest));
            }
        }
        unknown.sort_unstable();
        self.searches = unknown.into_iter().take(SEARCHES_MAX).map(|(_, id, offset)| (id, offset)).collect();
        self.questions()
    }

    /// Notes the answers to the last questions, and returns the next ones.
    pub fn note_past(&mut self, answers: &TimeAnswers) -> TimeQuestions {
        let Self { now, logs, searches, already_searched, .. } = self;
        searches.retain(|id, offset| {
            let Some((log, next_record)) = logs.get_mut(id).zip(answers.get(id)) else { return false };
            already_searched.insert(*id);
            log.note_past(*offset, *now, next_record.map(|(offset, wall_ms)| (offset, timestamp(wall_ms))))
        });
        self.questions()
    }

    fn questions(&self) -> TimeQuestions {
        let question = |(id, offset): (&PartitionId, &Offset)| {
            Some((*id, wall_ms(self.logs.get(id)?.time_to_look_up(*offset, self.now)?)))
        };
        self.searches.iter().filter_map(question).collect()
    }

    /// Notes the members and commits of the groups, and judges each group.
    pub fn report(&mut self, reading: GroupsReading, context: &GroupContext, cost: ReadingCost) -> GroupReport {
        let (now, topology) = (self.now, &context.topology);
        self.pings.note(&context.response_times, now);
        let kafka = KafkaHealth::new(context, &self.pings, &reading.silent_brokers);
        self.groups.values_mut().for_each(|group| group.misses = group.misses.saturating_add(1));
        for (name, found) in reading.groups {
            let group = self.groups.entry(name).or_default();
            group.note_commits(&found.commits, &reading.logs, &self.logs, now);
            group.note_members(found, now);
        }
        let mut views = Vec::new();
        self.groups.retain(|name, group| {
            let coordinator = kafka.coordinator_state(name, group.coordinator);
            let is_missing = MISSES_MIN <= group.misses;
            if is_missing && !matches!(coordinator, CoordinatorState::Unavailable(_)) {
                // Somebody has deleted the group, or Tanist may no longer describe it.
                return false;
            }
            for position in group.positions.values_mut() {
                position.judge(group.tolerance, is_missing || coordinator == CoordinatorState::RefusesCommits, now);
            }
            if !group.is_behind() {
                group.kept_up_at = now;
            }
            views.push(group.view(name, coordinator, &kafka, now));
            true
        });
        self.logs.retain(|id, _| topology.partitions.contains_key(id));
        self.already_searched.retain(|id| topology.partitions.contains_key(id));
        let log_starts = reading.logs.iter().map(|(id, range)| (*id, range.start)).collect();
        let (denied, silent_brokers, read_wall_ms) = (reading.denied, reading.silent_brokers, reading.wall_ms);
        let all = GroupsView { denied, silent_brokers, read_wall_ms, cost, ..GroupsView::default() };
        GroupReport { all: report::with_groups(all, views), log_starts }
    }
}

impl Group {
    fn note_commits(
        &mut self,
        commits: &BTreeMap<PartitionId, Offset>,
        ranges: &BTreeMap<PartitionId, LogRange>,
        logs: &BTreeMap<PartitionId, LeaderLog>,
        now: Timestamp,
    ) {
        self.positions.retain(|id, _| commits.contains_key(id));
        for (id, offset) in commits {
            let position = self.positions.entry(*id).or_insert_with(|| Position::new(*offset, now));
            position.note(*offset, ranges.get(id).copied().zip(logs.get(id)), self.tolerance, now);
        }
        self.tolerance = Tolerance::of(self.positions.values());
    }

    fn note_members(&mut self, found: DescribedGroup, now: Timestamp) {
        let assigned = (0_usize..).zip(found.members.iter().flatten());
        let owners: BTreeMap<PartitionId, usize> =
            assigned.flat_map(|(owner, (_, partitions))| partitions.iter().map(move |id| (*id, owner))).collect();
        let topics: BTreeSet<TopicId> = owners.keys().map(|id| id.topic).collect();
        for (id, position) in &mut self.positions {
            position.owner = owners.get(id).copied();
            // During a rebalance, the assignments are incomplete.
            if found.state == GroupState::Stable && !topics.is_empty() {
                position.is_subscribed = topics.contains(&id.topic);
            }
        }
        let members = found.members.map(|all| all.into_iter().map(|(member, _)| member).collect::<Vec<_>>());
        let ids = |members: &[Member]| members.iter().map(|member| member.id.clone()).collect::<BTreeSet<_>>();
        let has_other_members =
            self.members.as_ref().zip(members.as_ref()).is_some_and(|(old, new)| ids(old) != ids(new));
        if has_other_members || found.state == GroupState::Rebalancing {
            self.rebalances.push(now);
        }
        self.rebalances.retain(|at| now.since(*at) < REBALANCES_KEPT_FOR);
        if found.state == GroupState::Empty && self.state != GroupState::Empty {
            self.emptied_at = Some(now);
        }
        (self.coordinator, self.state, self.members, self.misses) = (found.coordinator, found.state, members, 0);
    }

    fn is_behind(&self) -> bool {
        self.positions.values().any(|position| position.progress.is_behind)
    }

    /// Returns the positions in the topics that the group still reads.
    fn subscribed(&self) -> impl Iterator<Item = (&PartitionId, &Position)> {
        self.positions.iter().filter(|(_, position)| position.is_subscribed)
    }
}

impl LogRange {
    /// Returns the offset whose age is the lag in time. It skips one offset, because a transaction ends with a marker, and
    /// many consumers commit the offset of that marker when they have read everything.
    fn oldest_unread(self, committed: Offset) -> Offset {
        Offset(committed.0.saturating_add(1)).max(self.start)
    }
}

fn timestamp(wall_ms: u64) -> Timestamp {
    Timestamp::default().plus(Duration::from_millis(wall_ms))
}

fn wall_ms(at: Timestamp) -> u64 {
    at.0 / 1000
}
