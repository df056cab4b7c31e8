//! Follows the consumer groups from one reading to the next, and reports how far each one is behind
//! and why.
//!
//! Tanist measures a group's lag in time without the permission to read records. It remembers when
//! the end of each log passed which offset. For the time before it began to watch, it asks Kafka
//! for the offsets at some points in time.
//!
//! All times here are wall-clock times, because Kafka's records have those. No decision depends on
//! them.

mod cause;
mod members;
mod position;
mod report;
#[cfg(test)]
mod tests;
mod unread;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::leader_logs::LeaderLog;
use super::{DurationCounts, Monitor};
use cause::{CoordinatorState, KafkaHealth, Pings};
use members::{Membership, Readers};
use position::{Position, Reader, Tolerance};
pub use report::GroupReport;
pub(super) use report::ROWS_MAX;
use tanist_model::answer::group::{
    GroupState, GroupsView, JumpKind, Member, ReadingCost, UnwatchedGroup,
};
use tanist_model::answer::risk::NoOffsetsTopic;
use tanist_model::basics::ids::{BrokerId, Offset, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::TopicSettings;
use tanist_model::kafka::metadata::{ClusterMetadata, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use tanist_model::settings::broker::AUTHORIZER;
use tanist_observe::disk_growth::is_tiered;
use unread::{Transactions, UnreadEvidence};

/// The longest time between two readings of the groups. After a longer time, or if the clock jumps
/// back, the monitor forgets all earlier readings, because they no longer describe the groups.
const GAP_MAX: Duration = Duration::from_mins(10);

/// One reading looks up the age of old unread records in at most this many partitions. For such a
/// lookup, the broker may have to read from its disk.
const SEARCHES_MAX: usize = 500;

/// At most this many of those partitions have the same leader and may use tiered storage. Each such
/// lookup takes one of the broker's ten threads for remote reads, which consumers need too.
const TIERED_SEARCHES_MAX: usize = 2;

/// A partition or a group is regarded as missing once this many readings in a row have lacked it. A
/// single reading can lack one while leaders or coordinators move.
const MISSES_MIN: u8 = 2;

/// A group without members, or a topic that none of them reads, is probably no longer used after
/// this time.
const ABANDONED_AFTER: Duration = Duration::from_hours(24);

/// How long Tanist reports that a group's committed offset has jumped, for example after a reset.
/// People who come to work in the morning should still learn of a jump in the night.
const JUMPS_KEPT_FOR: Duration = Duration::from_hours(24);

/// Jumps of a group's committed offsets in the partitions of one topic are reported as one jump if
/// they follow each other within this time.
const SAME_JUMP_WITHIN: Duration = Duration::from_mins(5);

/// What the brokers have said about all groups. The commits were read before the logs, so no lag is
/// negative.
#[derive(Debug, Clone, Default)]
pub struct GroupsReading {
    /// When the logs were read, in milliseconds since 1970 UTC.
    pub wall_ms: u64,
    pub groups: BTreeMap<String, DescribedGroup>,
    pub unwatched: BTreeMap<String, UnwatchedGroup>,
    /// The number of groups that Tanist may not describe.
    pub denied: usize,
    /// The brokers that have not listed their groups.
    pub silent_brokers: BTreeSet<BrokerId>,
    /// The readable offsets of each partition. A partition is missing if its leader did not
    /// respond.
    pub logs: BTreeMap<PartitionId, LogRange>,
}

/// One reading of a consumer group: its members and its committed offsets.
#[derive(Debug, Clone)]
pub struct DescribedGroup {
    pub coordinator: BrokerId,
    pub state: GroupState,
    /// Each member with its partitions. `None` if Tanist does not know the group's protocol.
    pub members: Option<Vec<(Member, Vec<PartitionId>)>>,
    /// Whether the group's consumers subscribe to whole topics. If not, they assign partitions to
    /// themselves, and Kafka never lists them as members.
    pub subscribes: bool,
    pub commits: BTreeMap<PartitionId, Commit>,
}

/// The offset that a group has committed for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Commit {
    pub offset: Offset,
    /// Most consumers add the leader epoch of the record that they have read (KIP-320). Tools that
    /// set offsets do not.
    pub has_epoch: bool,
}

/// The offsets that consumers can read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogRange {
    pub start: Offset,
    /// The last stable offset: where the oldest open transaction begins, or `end` if none is open.
    pub last_stable: Offset,
    /// The high watermark.
    pub end: Offset,
}

/// Offset lookups to send to Kafka: for each partition, a time in milliseconds since 1970 UTC.
/// Kafka responds with the first record at or after that time.
pub type TimeQuestions = BTreeMap<PartitionId, u64>;

/// Kafka's responses to `TimeQuestions`: the offset and the timestamp of the first record at or
/// after the requested time, or `None` if there is none. Partitions without a response are missing.
pub type TimeResponses = BTreeMap<PartitionId, Option<(Offset, u64)>>;

/// What the node knows about the cluster apart from the groups.
#[derive(Debug, Clone, Default)]
pub struct GroupContext {
    pub metadata: Arc<ClusterMetadata>,
    topic_settings: TopicSettings,
    response_times: BTreeMap<BrokerId, DurationCounts>,
    shows_all: bool,
    no_offsets_topic: Option<NoOffsetsTopic>,
}

impl DescribedGroup {
    /// Returns the partitions that the group reads or has read, with or without a commit.
    pub fn partitions(&self, metadata: &ClusterMetadata) -> BTreeSet<PartitionId> {
        let assigned = self.members.iter().flatten().flat_map(|(_, own)| own);
        let mut partitions: BTreeSet<PartitionId> =
            self.commits.keys().chain(assigned).copied().collect();
        if self.subscribes {
            let topics: BTreeSet<TopicId> = partitions.iter().map(|id| id.topic).collect();
            let all = topics
                .into_iter()
                .flat_map(|topic| metadata.partitions.range(PartitionId::all_of(topic)));
            partitions.extend(all.map(|(id, _)| *id));
        }
        partitions
    }
}

impl GroupContext {
    fn may_be_tiered(&self, topic: TopicId) -> bool {
        self.topic_settings.get(&topic).is_none_or(is_tiered)
    }

    fn transactions(&self) -> Transactions {
        // A missing `__transaction_state` proves that transactions are unused only if Tanist can
        // see `__consumer_offsets`. Kafka hides both topics from users that may not describe them.
        let exists = |name| {
            self.metadata
                .topics
                .values()
                .any(|topic| topic.name == name)
        };
        if exists(OFFSETS_TOPIC) && !exists(TRANSACTIONS_TOPIC) {
            Transactions::NeverUsed
        } else {
            Transactions::Possible
        }
    }
}

impl Monitor {
    /// Returns `None` if the metadata is not known yet.
    pub fn group_context(&self) -> Option<GroupContext> {
        Some(GroupContext {
            metadata: Arc::clone(&self.readings.metadata.as_ref()?.metadata),
            topic_settings: Arc::clone(&self.readings.topic_settings),
            response_times: self.response_times.clone(),
            shows_all: self.readings.broker_setting(AUTHORIZER) == Some(""),
            no_offsets_topic: self.readings.no_offsets_topic(),
        })
    }
}

/// Follows the lag of all consumer groups from one reading to the next.
///
/// Pass each reading to [`Self::note_logs`], which returns offset lookups for Kafka. Pass Kafka's
/// responses to [`Self::note_past`] until it returns no more lookups. Then pass the reading to
/// [`Self::report`].
#[derive(Debug, Default)]
pub struct GroupMonitor {
    now: Timestamp,
    groups: BTreeMap<String, Group>,
    logs: BTreeMap<PartitionId, LeaderLog>,
    /// For each partition, the unread offset whose age Tanist is now looking up in Kafka.
    searches: BTreeMap<PartitionId, Offset>,
    /// The partitions for which Kafka has responded to a lookup, but the age of the oldest unread
    /// record is still unknown. Tanist does not begin a second search for that age.
    already_searched: BTreeSet<PartitionId>,
    /// When the last search began in each partition that may use tiered storage.
    tiered_asked_at: BTreeMap<PartitionId, Timestamp>,
    pings: Pings,
    transactions: Transactions,
}

/// An unread offset of unknown age, after the number of records that wait behind it.
type Search = (Reverse<u64>, PartitionId, Offset);

#[derive(Debug, Default)]
struct Group {
    coordinator: BrokerId,
    membership: Membership,
    subscribes: bool,
    positions: BTreeMap<PartitionId, Position>,
    uncommitted: BTreeMap<PartitionId, Uncommitted>,
    tolerance: Tolerance,
    /// How many readings in a row have lacked the group.
    misses: u8,
    /// The last reading at which no partition was behind.
    kept_up_at: Timestamp,
    /// How many readings have shown new commits since the group last had members. Such commits show
    /// that its consumers assign partitions to themselves.
    commits_without_members: u8,
    /// The newest jump of the committed offsets, for each topic and kind of jump: how many records
    /// it spans, and when that number last grew.
    jumps: BTreeMap<(TopicId, JumpKind), (u64, Timestamp)>,
}

/// A partition of a group that has never committed for it.
#[derive(Debug, Clone, Copy)]
struct Uncommitted {
    /// The index of the member that reads it.
    owner: Option<usize>,
    range: Option<LogRange>,
}

impl GroupMonitor {
    /// Notes where the logs end. Returns the offset lookups to send to Kafka, for the partitions
    /// whose oldest unread record is older than anything that Tanist has seen of the log.
    pub fn note_logs(&mut self, reading: &GroupsReading, context: &GroupContext) -> TimeQuestions {
        let now = timestamp(reading.wall_ms);
        if now < self.now || now.since(self.now) > GAP_MAX {
            *self = Self::default();
        }

        self.now = now;
        self.transactions = context.transactions();
        let mut slowest: BTreeMap<PartitionId, (Offset, LogRange)> = BTreeMap::new();
        for (name, found) in &reading.groups {
            let known = self.groups.get(name);
            for (id, commit) in &found.commits {
                let Some(range) = reading.logs.get(id).copied() else {
                    continue;
                };
                let position = known.and_then(|group| group.positions.get(id));
                let evidence =
                    position.map_or_else(UnreadEvidence::default, |position| position.evidence);
                let oldest = evidence.oldest_unread(commit.offset, range, self.transactions);
                let (lowest, _) = slowest.entry(*id).or_insert((oldest, range));
                *lowest = oldest.min(*lowest);
            }
        }

        let mut unknown: Vec<Search> = Vec::new();
        for (id, (oldest, range)) in slowest {
            let log = self.logs.entry(id).or_default();
            log.note(now, range.end);
            log.forget_before(oldest);
            if log.knows_time_of(oldest) {
                self.already_searched.remove(&id);
            } else if !self.already_searched.contains(&id) {
                unknown.push((Reverse(range.end.0.saturating_sub(oldest.0)), id, oldest));
            }
        }

        unknown.sort_unstable();
        self.limit_tiered(&mut unknown, context);
        self.searches = unknown
            .into_iter()
            .take(SEARCHES_MAX)
            .map(|(_, id, offset)| (id, offset))
            .collect();
        self.questions()
    }

    /// Keeps only a few searches for each leader that may read from tiered storage, and none beside
    /// other searches, because a slow one would let the whole request time out.
    fn limit_tiered(&mut self, searches: &mut Vec<Search>, context: &GroupContext) {
        let leader = |id: &PartitionId| context.metadata.partitions.get(id)?.leader;
        let mut tiered: Vec<Search> = searches
            .extract_if(.., |(_, id, _)| context.may_be_tiered(id.topic))
            .collect();
        let mut places_taken: BTreeMap<_, _> = searches
            .iter()
            .map(|(_, id, _)| (leader(id), TIERED_SEARCHES_MAX))
            .collect();

        // Take turns, so that lookups which keep failing do not keep the others waiting.
        let asked_at = &mut self.tiered_asked_at;
        asked_at.retain(|id, _| context.metadata.partitions.contains_key(id));
        tiered.sort_by_key(|(_, id, _)| asked_at.get(id).copied());
        for search @ (_, id, _) in tiered {
            let taken = places_taken.entry(leader(&id)).or_default();
            if *taken < TIERED_SEARCHES_MAX {
                *taken += 1;
                asked_at.insert(id, self.now);
                searches.push(search);
            }
        }
    }

    /// Notes Kafka's responses to the last offset lookups, and returns the next lookups.
    pub fn note_past(&mut self, responses: &TimeResponses) -> TimeQuestions {
        let Self {
            now,
            logs,
            searches,
            already_searched,
            ..
        } = self;
        searches.retain(|id, offset| {
            let Some((log, next_record)) = logs.get_mut(id).zip(responses.get(id)) else {
                return false;
            };
            already_searched.insert(*id);
            log.note_past(
                *offset,
                *now,
                next_record.map(|(offset, wall_ms)| (offset, timestamp(wall_ms))),
            )
        });

        self.questions()
    }

    fn questions(&self) -> TimeQuestions {
        let question = |(id, offset): (&PartitionId, &Offset)| {
            Some((
                *id,
                wall_ms(self.logs.get(id)?.time_to_look_up(*offset, self.now)?),
            ))
        };
        self.searches.iter().filter_map(question).collect()
    }

    /// Notes the members and commits of the groups, and judges each group.
    pub fn report(
        &mut self,
        reading: GroupsReading,
        context: &GroupContext,
        cost: ReadingCost,
    ) -> GroupReport {
        let now = self.now;
        let metadata = &context.metadata;
        self.pings.note(&context.response_times, now);
        let kafka = KafkaHealth::new(context, &self.pings, &reading.silent_brokers);
        self.groups
            .values_mut()
            .for_each(|group| group.misses = group.misses.saturating_add(1));
        for (name, found) in reading.groups {
            let logs = Logs {
                ranges: &reading.logs,
                histories: &self.logs,
                transactions: self.transactions,
            };
            self.groups
                .entry(name)
                .or_default()
                .note(found, logs, metadata, now);
        }

        let mut views = Vec::new();
        self.groups.retain(|name, group| {
            let coordinator = kafka.coordinator_state(name, group.coordinator);
            let is_missing = group.misses >= MISSES_MIN;
            if is_missing && !matches!(coordinator, CoordinatorState::Unavailable(_)) {
                // Somebody has deleted the group, or Tanist may no longer describe it.
                return false;
            }
            group.judge(is_missing, coordinator, now);
            views.push(group.view(name, coordinator, &kafka, now));
            true
        });

        self.logs
            .retain(|id, _| metadata.partitions.contains_key(id));
        self.already_searched
            .retain(|id| metadata.partitions.contains_key(id));
        let log_starts = reading
            .logs
            .iter()
            .map(|(id, range)| (*id, range.start))
            .collect();

        let denied = reading.denied;
        let silent_brokers = reading.silent_brokers;
        let read_wall_ms = reading.wall_ms;
        let GroupContext {
            shows_all,
            no_offsets_topic,
            ..
        } = *context;
        let all = GroupsView {
            denied,
            share_groups: reading
                .unwatched
                .values()
                .filter(|kind| **kind == UnwatchedGroup::Share)
                .count(),
            shows_all,
            no_offsets_topic,
            silent_brokers,
            read_wall_ms,
            cost,
            ..GroupsView::default()
        };

        GroupReport {
            all: report::with_groups(all, views),
            log_starts,
            unwatched: reading.unwatched,
        }
    }
}

/// What is known about the logs at one reading.
#[derive(Debug, Clone, Copy)]
struct Logs<'a> {
    ranges: &'a BTreeMap<PartitionId, LogRange>,
    histories: &'a BTreeMap<PartitionId, LeaderLog>,
    transactions: Transactions,
}

impl Group {
    fn note(
        &mut self,
        found: DescribedGroup,
        logs: Logs<'_>,
        metadata: &ClusterMetadata,
        now: Timestamp,
    ) {
        self.subscribes = found.subscribes;
        self.note_commits(&found, logs, now);
        let assigned = (0_usize..).zip(found.members.iter().flatten());
        let owners: BTreeMap<PartitionId, usize> = assigned
            .flat_map(|(owner, (_, partitions))| partitions.iter().map(move |id| (*id, owner)))
            .collect();
        self.positions
            .iter_mut()
            .for_each(|(id, position)| position.owner = owners.get(id).copied());
        let mut partitions = found.partitions(metadata);

        // Keep the partitions that had no commit and may have records. If the only consumer of a
        // topic stops before its first commit, Kafka no longer shows that the group reads the
        // topic.
        let with_records = self
            .uncommitted
            .iter()
            .filter(|(_, partition)| !partition.is_known())
            .map(|(id, _)| *id);
        partitions.extend(with_records.filter(|id| metadata.partitions.contains_key(id)));
        let uncommitted = partitions
            .iter()
            .filter(|id| !found.commits.contains_key(id));

        self.uncommitted = uncommitted
            .map(|id| {
                (
                    *id,
                    Uncommitted {
                        owner: owners.get(id).copied(),
                        range: logs.ranges.get(id).copied(),
                    },
                )
            })
            .collect();

        self.membership.note(
            found.state,
            found.members,
            &partitions.iter().map(|id| id.topic).collect(),
            now,
        );
        self.coordinator = found.coordinator;
        self.misses = 0;
    }

    fn note_commits(&mut self, found: &DescribedGroup, logs: Logs<'_>, now: Timestamp) {
        let was_empty = self.membership.state == GroupState::Empty;
        let is_empty = found.state == GroupState::Empty;
        let mut has_read = false;
        self.positions
            .retain(|id, _| found.commits.contains_key(id));
        self.jumps
            .retain(|_, (_, at)| now.since(*at) < JUMPS_KEPT_FOR);
        for (id, commit) in &found.commits {
            let position = self
                .positions
                .entry(*id)
                .or_insert_with(|| Position::new(*commit, now));

            // Decide whether a tool has set the offset. An empty group does not prove that, because
            // a consumer can have run between two readings. So the commit must also lack the leader
            // epoch, as those of tools do.
            let is_set = was_empty && position.commit.has_epoch && !commit.has_epoch;
            for (kind, records) in position.jumps_to(
                commit.offset,
                logs.ranges.get(id).map(|range| range.start),
                is_set,
            ) {
                let (sum, at) = self.jumps.entry((id.topic, kind)).or_insert((0, now));
                let earlier = if now.since(*at) < SAME_JUMP_WITHIN {
                    *sum
                } else {
                    0
                };
                *sum = earlier.saturating_add(records);
                *at = now;
            }

            has_read |= position.commit.offset < commit.offset && !is_set;
            let log = logs.ranges.get(id).copied().zip(logs.histories.get(id));
            position.note(*commit, log, logs.transactions, self.tolerance, now);
        }

        let commits = self.commits_without_members.saturating_add(has_read.into());
        self.commits_without_members = if was_empty && is_empty { commits } else { 0 };
        self.tolerance = Tolerance::of(self.positions.values());
    }

    /// Decides which partitions the group still reads, and in which of them it is behind. Time in
    /// which Kafka does not serve the group is not blamed on its consumers.
    fn judge(&mut self, is_missing: bool, coordinator: CoordinatorState, now: Timestamp) {
        let is_recent = |at: Timestamp| now.since(at) < ABANDONED_AFTER;
        let mut positions = std::mem::take(&mut self.positions);
        for (id, position) in &mut positions {
            let readers = self.membership.readers(id.topic);
            position.is_subscribed = match readers {
                None | Some(Readers::Members) => true,
                Some(Readers::LostAt(at) | Readers::MayHaveLeftAt(at)) => {
                    is_recent(at) && position.progress.lag.time < ABANDONED_AFTER
                        || position.has_records_younger_than(ABANDONED_AFTER)
                }
                Some(Readers::Unsubscribed) => false,
            };

            let reader = match readers {
                Some(Readers::MayHaveLeftAt(_)) => Reader::MayHaveLeft,
                _ if self.lacks_reader(id) => Reader::Missing,
                _ => Reader::Present,
            };
            position.progress.is_lower_bound |= is_missing;
            position.judge(
                reader,
                self.tolerance,
                is_missing || coordinator == CoordinatorState::RefusesCommits,
                now,
            );
        }

        self.positions = positions;
        self.uncommitted
            .retain(|id, _| match self.membership.readers(id.topic) {
                None | Some(Readers::Members) => true,
                Some(Readers::LostAt(at)) => is_recent(at),
                Some(Readers::MayHaveLeftAt(_) | Readers::Unsubscribed) => false,
            });
        if !self.is_behind() {
            self.kept_up_at = now;
        }
    }

    fn is_behind(&self) -> bool {
        self.positions
            .values()
            .any(|position| position.progress.is_behind)
    }

    /// Returns the positions in the topics that the group still reads.
    fn subscribed(&self) -> impl Iterator<Item = (&PartitionId, &Position)> {
        self.positions
            .iter()
            .filter(|(_, position)| position.is_subscribed)
    }
}

impl Uncommitted {
    /// Returns whether the group's lag in this partition is known. Without a commit, it is known
    /// only if the log is empty.
    fn is_known(self) -> bool {
        self.range.is_some_and(|range| range.end <= range.start)
    }
}

impl LogRange {
    /// Returns how many offsets a consumer with this commit can still read. Deleted records do not
    /// count.
    fn offsets_after(self, committed: Offset) -> u64 {
        self.end.0.saturating_sub(committed.max(self.start).0)
    }

    /// Returns how many records Kafka has deleted before a group with this commit has read them.
    fn deleted_after(self, committed: Offset) -> u64 {
        // Ignore a single deleted offset, because it may have been a transaction marker and no
        // record.
        Some(self.start.0.saturating_sub(committed.0))
            .filter(|deleted| *deleted > 1)
            .unwrap_or(0)
    }
}

fn timestamp(wall_ms: u64) -> Timestamp {
    Timestamp::default().plus(Duration::from_millis(wall_ms))
}

fn wall_ms(at: Timestamp) -> u64 {
    at.0 / 1000
}
