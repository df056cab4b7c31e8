//! The state of all groups after one reading. Answers, metrics and alerts choose from it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::cause::{CoordinatorState, KafkaHealth};
use super::position::Position;
use super::{ABANDONED_AFTER, Group, wall_ms};
use tanist_model::answer::group::{
    CommitJump, GroupPartition, GroupState, GroupView, GroupsView, JumpKind, LagCause, MemberView,
    Pace, Progress, RetentionRisk, Standing, UnwatchedGroup,
};
use tanist_model::answer::response::{NotFound, OperatorResponse};
use tanist_model::basics::ids::{Offset, PartitionId, TopicId};
use tanist_model::basics::similar::similar;
use tanist_model::basics::time::Timestamp;
use tanist_model::operator::query::GroupQuery;
use tanist_observe::applications::TopicsByGroup;
use tanist_observe::disk_growth::{Retention, is_compacted};
use tanist_text::render::answer::groups::{
    GROUPS_RETENTION, GROUPS_STOPPED, GroupAlerts, groups_lose_records, groups_stopped,
};

/// An answer lists at most this many groups, members or partitions. A larger answer could delay the
/// other messages between the nodes.
pub(crate) const ROWS_MAX: usize = 200;

/// A list of groups names at most this many topics for each group.
const TOPICS_MAX: usize = 10;

/// The suffixes of Kafka Streams' internal topics from which Streams itself deletes the records
/// that it has read.
const REPARTITION_SUFFIXES: [&str; 3] = [
    "-repartition",
    "-subscription-registration-topic",
    "-subscription-response-topic",
];

/// The lag and the diagnosis of every consumer group after one reading.
#[derive(Debug, Default)]
pub struct GroupReport {
    /// All groups with all their members and partitions.
    pub all: GroupsView,
    pub unwatched: BTreeMap<String, UnwatchedGroup>,
    /// The oldest offset of each partition that was read.
    pub log_starts: BTreeMap<PartitionId, Offset>,
}

impl GroupReport {
    /// Answers [`RequestBody::Groups`](tanist_model::operator::request::RequestBody::Groups).
    pub fn answer(&self, query: &GroupQuery) -> OperatorResponse {
        if let Some(name) = &query.name
            && let Some(&kind) = self.unwatched.get(name)
        {
            let name = name.clone();
            return OperatorResponse::NotFound(NotFound::UnwatchedGroup { name, kind });
        }

        let all = &self.all;
        let named = all
            .groups
            .iter()
            .filter(|group| query.name.as_ref().is_none_or(|name| *name == group.name));
        let groups: Vec<GroupView> = named.filter_map(|group| select(group, query)).collect();
        if let Some(name) = &query.name
            && groups.is_empty()
        {
            let names = all.groups.iter().map(|group| group.name.as_str());
            let containing: Vec<&str> = names
                .clone()
                .filter(|other| other.contains(name.as_str()))
                .take(20)
                .collect();
            let similar = if containing.is_empty() {
                similar(name, names, 3)
            } else {
                containing
            };

            let similar = similar.into_iter().map(str::to_owned).collect();
            return OperatorResponse::NotFound(NotFound::Group {
                name: name.clone(),
                similar,
            });
        }

        let query = query.clone();
        let silent_brokers = all.silent_brokers.clone();
        let mut view = with_groups(
            GroupsView {
                query,
                groups: Vec::new(),
                silent_brokers,
                ..*all
            },
            groups,
        );

        view.groups.truncate(ROWS_MAX);
        OperatorResponse::Groups(Box::new(view))
    }

    /// Returns the topics that each group reads.
    pub fn topics_by_group(&self) -> TopicsByGroup {
        let groups = self.all.groups.iter();
        groups
            .map(|group| (group.name.clone(), group.topics.clone()))
            .collect()
    }

    /// Returns one alert for all groups that have stopped, and one for all that lose records. In
    /// the names of `ignored` groups, a final `*` stands for any text.
    pub fn alerts(&self, ignored: &BTreeSet<String>) -> GroupAlerts {
        let is_ignored = |name: &str| {
            ignored.iter().any(|one| {
                one.strip_suffix('*')
                    .map_or(one == name, |prefix| name.starts_with(prefix))
            })
        };
        let mut watched: Vec<&GroupView> = self
            .all
            .groups
            .iter()
            .filter(|group| group.progress.is_behind && !is_ignored(&group.name))
            .collect();

        // Sort by name, and not by lag. Each change of an alert's text adds an audit record, and
        // the order by lag changes often.
        watched.sort_by(|one, other| one.name.cmp(&other.name));
        let stopped = watched
            .iter()
            .copied()
            .filter(|group| group.has_stopped && !is_abandoned(group));
        let losing = watched.iter().copied().filter(|group| {
            group
                .retention
                .as_ref()
                .is_some_and(|risk| risk.lost_records == 0 || !is_abandoned(group))
        });

        let alerts = [
            (
                GROUPS_STOPPED,
                groups_stopped(&stopped.collect::<Vec<_>>(), self.all.read_wall_ms),
            ),
            (
                GROUPS_RETENTION,
                groups_lose_records(&losing.collect::<Vec<_>>()),
            ),
        ];

        alerts
            .into_iter()
            .filter_map(|(key, text)| Some((key, text?)))
            .collect()
    }
}

/// Puts the groups into the view, the worst first, and counts them.
pub(super) fn with_groups(view: GroupsView, mut groups: Vec<GroupView>) -> GroupsView {
    groups.sort_by(|one, other| {
        let key = |group: &GroupView| {
            (
                group.standing(),
                !group.needs_explanation(),
                is_abandoned(group),
                Reverse(group.progress.lag.time),
            )
        };
        key(one)
            .cmp(&key(other))
            .then_with(|| one.name.cmp(&other.name))
    });

    let count = |standing| {
        groups
            .iter()
            .filter(|group| group.standing() == standing)
            .count()
    };
    let in_trouble = count(Standing::InTrouble);
    let not_known = count(Standing::NotKnown);
    GroupsView {
        count: groups.len(),
        in_trouble,
        not_known,
        groups,
        ..view
    }
}

fn is_abandoned(group: &GroupView) -> bool {
    group.state == GroupState::Empty && group.progress.lag.time >= ABANDONED_AFTER
}

/// Returns what an answer shows of a group, or `None` if it reads none of the topics of the query.
fn select(group: &GroupView, query: &GroupQuery) -> Option<GroupView> {
    let is_wanted = |topic: &String| query.topics.is_empty() || query.topics.contains(topic);
    if !query.topics.is_empty() && !group.topics.iter().any(is_wanted) {
        return None;
    }

    let partitions = group
        .partitions
        .iter()
        .filter(|row| is_wanted(&row.partition.topic));
    let progress = progress_of(partitions.clone());
    let rows = if query.name.is_some() { ROWS_MAX } else { 0 };
    Some(GroupView {
        name: group.name.clone(),
        progress,
        diagnosis: group.diagnosis.clone().filter(|found| {
            let is_about_all = match found.cause {
                LagCause::NoCoordinator(_) => true,
                _ => group.state == GroupState::Empty && progress.lag.records > 0,
            };
            is_about_all || progress.is_behind || is_wanted(&found.partition.topic)
        }),
        retention: group
            .retention
            .clone()
            .filter(|risk| is_wanted(&risk.topic)),
        jumps: group
            .jumps
            .iter()
            .filter(|jump| is_wanted(&jump.topic))
            .take(TOPICS_MAX)
            .cloned()
            .collect(),
        topics: group
            .topics
            .iter()
            .filter(|topic| is_wanted(topic))
            .take(rows.max(TOPICS_MAX))
            .cloned()
            .collect(),
        left_topics: group
            .left_topics
            .iter()
            .filter(|topic| is_wanted(topic))
            .take(TOPICS_MAX)
            .cloned()
            .collect(),
        members: group.members.iter().take(rows).cloned().collect(),
        partitions: partitions.take(rows).cloned().collect(),
        ..*group
    })
}

/// Sums up the progress in the partitions that the group still subscribes to. If there are none,
/// the progress is unknown.
fn progress_of<'a>(partitions: impl Iterator<Item = &'a GroupPartition>) -> Progress {
    let mut counted = partitions
        .filter(|row| row.is_subscribed)
        .map(|row| row.progress)
        .peekable();
    if counted.peek().is_some() {
        Progress::sum(counted)
    } else {
        Progress::unknown()
    }
}

impl Group {
    pub(super) fn view(
        &self,
        name: &str,
        coordinator: CoordinatorState,
        kafka: &KafkaHealth<'_>,
        now: Timestamp,
    ) -> GroupView {
        let members = self.membership.members.iter().flatten();
        let mut members: Vec<MemberView> = members
            .map(|member| MemberView {
                member: member.clone(),
                partition_count: 0,
                progress: Progress::default(),
            })
            .collect();
        let mut partitions = Vec::new();
        let mut topics = BTreeSet::new();

        let committed = self.positions.iter().map(|(id, position)| {
            let Position {
                commit,
                owner,
                range,
                is_subscribed,
                progress,
                ..
            } = *position;
            (
                id,
                Some(commit.offset),
                owner,
                range,
                is_subscribed,
                progress,
            )
        });

        let uncommitted = self.uncommitted.iter().map(|(id, partition)| {
            let progress = if partition.is_known() {
                Progress::default()
            } else {
                Progress::unknown()
            };
            (id, None, partition.owner, partition.range, true, progress)
        });
        for (id, committed, owner, range, is_subscribed, progress) in committed.chain(uncommitted) {
            let Some(partition) = kafka.partition_name(id) else {
                continue;
            };
            if is_subscribed && !topics.contains(&partition.topic) {
                topics.insert(partition.topic.clone());
            }

            let member = owner.and_then(|owner| members.get_mut(owner)).map(|owner| {
                owner.partition_count += 1;
                owner.progress = Progress::sum([owner.progress, progress]);
                owner.member.name.clone()
            });
            let end = range.map(|range| range.end);
            partitions.push(GroupPartition {
                partition,
                committed,
                end,
                member,
                is_subscribed,
                progress,
            });
        }

        // Sort by lag only the rows that are behind, so that the other rows keep their order from
        // one reading to the next.
        let worst_first = |progress: Progress| {
            (
                Reverse(progress.is_behind.then_some(progress.lag)),
                progress.is_known(),
            )
        };
        members.sort_by_key(|row| (worst_first(row.progress), row.member.name.clone()));
        partitions.sort_by_key(|row| (worst_first(row.progress), !row.is_subscribed));
        let left = partitions
            .iter()
            .filter(|row| !row.is_subscribed && row.progress.lag.records > 0);

        GroupView {
            name: name.to_owned(),
            state: self.membership.state,
            progress: progress_of(partitions.iter()),
            diagnosis: self.diagnose(coordinator, kafka, now),
            has_stopped: self.has_stopped(now),
            retention: self.retention_risk(kafka),
            jumps: self.jumps(kafka),
            topics,
            left_topics: left.map(|row| row.partition.topic.clone()).collect(),
            member_count: self.membership.members.as_ref().map(Vec::len),
            partition_count: partitions.len(),
            members,
            partitions,
        }
    }

    fn jumps(&self, kafka: &KafkaHealth<'_>) -> Vec<CommitJump> {
        let told = self.jumps.iter().filter(|((topic, kind), _)| {
            *kind != JumpKind::OverDeleted || loses_records(*topic, kafka)
        });
        let jumps = told.filter_map(|((topic, kind), (records, at))| {
            let topic = kafka.context.metadata.topics.get(topic)?.name.clone();
            Some(CommitJump {
                kind: *kind,
                topic,
                records: *records,
                at_wall_ms: wall_ms(*at),
            })
        });

        let mut jumps: Vec<CommitJump> = jumps.collect();
        jumps.sort_by_key(|jump| Reverse(jump.at_wall_ms));
        jumps
    }

    /// Returns the topic that has lost the most unread records, or else one that loses some soon.
    fn retention_risk(&self, kafka: &KafkaHealth<'_>) -> Option<RetentionRisk> {
        let mut lost: BTreeMap<TopicId, u64> = BTreeMap::new();
        for (id, position) in self.subscribed() {
            if let Some(records) = lost_records(id, position, kafka) {
                let sum = lost.entry(id.topic).or_default();
                *sum = sum.saturating_add(records);
            }
        }

        lost.retain(|topic, _| loses_records(*topic, kafka));
        let (topic, lost_records) = lost.into_iter().max_by_key(|(_, records)| *records)?;
        Some(RetentionRisk {
            topic: kafka.context.metadata.topics.get(&topic)?.name.clone(),
            lost_records,
        })
    }
}

/// Returns whether a group loses data when unread records of this topic are deleted. It does not in
/// a compacted topic, which keeps the newest record of each key. Nor does it in a repartition
/// topic, from which Kafka Streams deletes the records that it has read.
fn loses_records(topic: TopicId, kafka: &KafkaHealth<'_>) -> bool {
    let settings = kafka.context.topic_settings.get(&topic);
    let name = kafka
        .context
        .metadata
        .topics
        .get(&topic)
        .map_or("", |topic| &topic.name);
    !REPARTITION_SUFFIXES
        .iter()
        .any(|suffix| name.ends_with(suffix))
        && !settings.is_some_and(is_compacted)
}

/// Returns how many unread records Kafka has deleted, or `None` if no records are lost or at risk.
///
/// Returns 0 if a loss is near: the group does not catch up, and its lag has reached three quarters
/// of the retention, by time or by size.
fn lost_records(id: &PartitionId, position: &Position, kafka: &KafkaHealth<'_>) -> Option<u64> {
    let range = position.range?;
    let Progress {
        lag,
        is_behind,
        rates,
        ..
    } = position.progress;
    let retention = kafka
        .context
        .topic_settings
        .get(&id.topic)
        .map(Retention::of);

    let lost = range.deleted_after(position.commit.offset);
    let is_too_old = retention
        .and_then(|known| known.time)
        .is_some_and(|time| lag.time >= time - time / 4);

    // Without the DescribeConfigs permission, only the start of the log shows that Kafka deletes
    // records.
    let deletes_by_size =
        Offset(0) < range.start && retention.is_none_or(|known| known.partition_bytes.is_some());
    let kept = range.end.0.saturating_sub(range.start.0);
    let is_too_many = deletes_by_size && lag.records >= kept - kept / 4;
    let falls_behind = is_behind && rates.is_some_and(|rates| rates.pace() != Pace::Faster);
    (lost > 0 || falls_behind && (is_too_old || is_too_many)).then_some(lost)
}
