//! Prints the memory that the charts need.

use std::hint::black_box;

use tanist_model::answer::group::{GroupState, GroupView, Progress};
use tanist_model::answer::replication::Lag;
use tanist_model::answer::trend::{POINTS, STEP_MS};
use tanist_model::basics::ids::TopicId;
use tanist_monitor::trends::Trends;

use super::what_if::memory_mb;

const GROUPS: u32 = 10_000;

/// The worst case for 200,000 partitions: each is a topic of its own, and has traffic.
const TOPICS: u128 = 200_000;

fn group(number: u32) -> GroupView {
    GroupView {
        name: format!("group-{number}"),
        state: GroupState::Stable,
        progress: Progress {
            lag: Lag {
                records: 1,
                ..Lag::default()
            },
            ..Progress::default()
        },
        diagnosis: None,
        has_stopped: false,
        retention: None,
        jumps: Vec::new(),
        topics: [].into(),
        left_topics: [].into(),
        member_count: None,
        partition_count: 0,
        members: Vec::new(),
        partitions: Vec::new(),
    }
}

/// Call this first. Later, the process uses memory again that it has freed.
pub(super) fn print() -> anyhow::Result<()> {
    let groups: Vec<GroupView> = (0..GROUPS).map(group).collect();
    let traffic = (0..TOPICS)
        .map(|number| (TopicId(number.to_be_bytes()), Some(1)))
        .collect();
    let mut trends = Trends::default();
    let before = memory_mb("VmRSS:")?;
    for wall_ms in (0..).take(POINTS).map(|step| step * STEP_MS) {
        trends.note_groups(&groups, wall_ms);
        trends.note_topics(&traffic, wall_ms);
    }

    let more = memory_mb("VmRSS:")?.saturating_sub(before);
    black_box(trends);
    println!("charts of {GROUPS} groups and {TOPICS} topics: {more} MB more after an hour");
    Ok(())
}
