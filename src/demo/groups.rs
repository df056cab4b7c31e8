//! Two consumer groups for `tanist demo`, because the simulated Kafka has none. Their commits
//! follow the simulated logs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::node::node_clock::NodeClock;
use crate::node::services::consumer_groups::GroupReports;
use tanist_model::answer::group::{GroupState, Member, ReadingCost};
use tanist_model::basics::ids::{Offset, PartitionId};
use tanist_monitor::groups::{Commit, DescribedGroup, GroupMonitor, GroupsReading, LogRange};
use tanist_monitor::{SharedMonitor, TopicMetrics};

const INTERVAL: Duration = Duration::from_secs(2);

/// The names of the groups, and the percentage of the records that each of their two members
/// manages to read.
const GROUPS: [(&str, [u64; 2]); 2] = [("billing", [100, 100]), ("reports", [100, 20])];

/// Starts a task that invents reports about the consumer groups. It ends when the returned receiver
/// is dropped.
pub(super) fn simulate_groups(monitor: SharedMonitor, clock: NodeClock) -> GroupReports {
    let (reports, reported) = watch::channel(None);
    tokio::spawn(async move {
        let mut groups = GroupMonitor::default();
        let mut ends = BTreeMap::new();
        while !reports.is_closed() {
            if let Some((context, topics)) =
                monitor.with(|known| known.group_context().zip(known.topic_metrics()))
            {
                let reading = reading(&topics, &mut ends, clock.wall_ms());
                groups.note_logs(&reading, &context);
                let report = groups.report(reading, &context, ReadingCost::default());
                monitor.with(|known| {
                    known
                        .trends
                        .note_groups(&report.all.groups, report.all.read_wall_ms)
                });
                reports.send_replace(Some(Arc::new(report)));
            }

            tokio::time::sleep(INTERVAL).await;
        }
    });

    reported
}

/// Invents a reading of the consumer groups, with committed offsets that follow the log end
/// offsets.
///
/// `ends` keeps the highest log end offset of each partition so far. After an election, the last
/// known offset of the new leader can be lower than that of the old one. A committed offset that
/// moved back with it would look like an offset reset.
fn reading(
    TopicMetrics {
        metadata,
        log_end_offsets,
    }: &TopicMetrics,
    ends: &mut BTreeMap<PartitionId, Offset>,
    wall_ms: u64,
) -> GroupsReading {
    let mut reading = GroupsReading {
        wall_ms,
        ..GroupsReading::default()
    };
    let mut log_end_offsets = log_end_offsets.sorted_lookup();
    for (id, partition) in &metadata.partitions {
        if let Some(end) = partition
            .leader
            .and_then(|leader| log_end_offsets.get(id, leader))
            .map(|end| end.offset)
        {
            let highest = ends.entry(*id).or_insert(end);
            let end = end.max(*highest);
            *highest = end;
            reading.logs.insert(
                *id,
                LogRange {
                    start: Offset(0),
                    last_stable: end,
                    end,
                },
            );
        }
    }

    let Some(coordinator) = metadata
        .brokers
        .keys()
        .copied()
        .find(|broker| metadata.is_active(*broker))
    else {
        return reading;
    };

    for (group, percentages) in GROUPS {
        let mut members = Vec::new();
        let mut commits = BTreeMap::new();
        for (number, percent) in (0..).zip(percentages) {
            let own: Vec<PartitionId> = reading
                .logs
                .keys()
                .copied()
                .filter(|id| id.number % 2 == number)
                .collect();
            let commit = |log: &LogRange| Commit {
                offset: Offset(log.end.0 * percent / 100),
                has_epoch: true,
            };

            commits.extend(
                own.iter()
                    .filter_map(|id| Some((*id, commit(reading.logs.get(id)?)))),
            );
            let name = format!("{group}-{}", number + 1);
            members.push((
                Member {
                    id: name.clone(),
                    name,
                    host: format!("app-{}", number + 1),
                },
                own,
            ));
        }

        let found = DescribedGroup {
            coordinator,
            state: GroupState::Stable,
            members: Some(members),
            subscribes: true,
            commits,
        };
        reading.groups.insert(group.to_owned(), found);
    }

    reading
}
