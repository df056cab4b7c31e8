//! `tanist events`: what has changed in the cluster, and who led a partition at a time.

use std::collections::BTreeMap;

use tanist_model::answer::event::{
    ClusterChange, ClusterEvent, EventsView, PastPartitionView, PastState, RangesByTopic,
};
use tanist_model::basics::ids::BrokerId;
use tanist_model::kafka::metadata::{BrokerState, PartitionRange};

use crate::render::Style;
use crate::render::formatting::{
    count_text, escape, join_and, join_commas, table, table_text, time_text, utc_seconds, wrap,
};
use crate::{Text, actions, text};

/// A line names at most this many ranges of partitions and counts the rest.
const RANGES_MAX: usize = 6;

pub(crate) fn events(view: &EventsView, style: Style) -> Text {
    let Some(recorded_since) = view.recorded_since_wall_ms else {
        return wrap(
            &text!(
                "This node has not recorded any change yet: see `{}`.",
                actions::status()
            ),
            style,
        );
    };

    if view.events.is_empty() {
        let since = utc_seconds(recorded_since);
        return wrap(
            &format!("No such change. This node has recorded changes since {since} UTC."),
            style,
        );
    }

    let mut table = table(style, &["time (utc)", "what changed"]);
    for (time, what) in event_rows(view) {
        table.add_row([time, what]);
    }

    let left_out = match view.left_out {
        0 => Text::default(),
        number => {
            let earlier = count_text(number, "earlier change");
            wrap(
                &format!(
                    "{earlier} are not shown: add --topic, --partition or --broker, or a shorter \
                     --since"
                ),
                style,
            )
        }
    };

    text!(
        "{}{}\nNow it is {}.\n",
        left_out,
        table_text(&table),
        time_text(view.now_wall_ms, view.now_wall_ms)
    )
}

/// Returns the time and the description of each change, oldest first.
pub fn event_rows(view: &EventsView) -> Vec<(String, String)> {
    let moments = view
        .events
        .chunk_by(|one, next| one.wall_ms == next.wall_ms);
    let rows = moments.flat_map(|moment| {
        let time = moment
            .first()
            .map(|event| utc_seconds(event.wall_ms))
            .unwrap_or_default();
        lines(moment)
            .into_iter()
            .map(move |line| (time.clone(), line))
    });

    rows.collect()
}

/// Describes the cluster events that have the same time. If a broker has lost leadership to several
/// other brokers, these events share one line.
fn lines(moment: &[ClusterEvent]) -> Vec<String> {
    let mut moved: BTreeMap<BrokerId, Vec<(BrokerId, &RangesByTopic)>> = BTreeMap::new();
    for event in moment {
        if let ClusterChange::Leaders {
            from: Some(from),
            to: Some(to),
            partitions,
        } = &event.change
        {
            moved.entry(*from).or_default().push((*to, partitions));
        }
    }

    moment
        .iter()
        .filter_map(|event| match &event.change {
            // The line for the first event of an old leader covers all its events. It takes them
            // out of `moved`, so that the later ones get no line.
            ClusterChange::Leaders {
                from: Some(from),
                to: Some(_),
                ..
            } => Some(moved_leaders(*from, &moved.remove(from)?)),
            change => Some(sentence(change)),
        })
        .collect()
}

fn moved_leaders(from: BrokerId, moved: &[(BrokerId, &RangesByTopic)]) -> String {
    let mut all = RangesByTopic::new();
    for (topic, ranges) in moved.iter().flat_map(|(_, partitions)| *partitions) {
        all.entry(topic.clone()).or_default().extend(ranges);
    }

    all.values_mut().for_each(|ranges| *ranges = joined(ranges));
    match moved {
        [(to, _)] => format!("{to} leads {} (before: {from})", partitions_text(&all)),
        _ => {
            let new = join_and(
                moved
                    .iter()
                    .map(|(to, partitions)| format!("{to} ({})", count(partitions))),
            );
            format!("{new} lead {} (before: {from})", partitions_text(&all))
        }
    }
}

/// Sorts ranges and joins those that follow each other.
fn joined(ranges: &mut [PartitionRange]) -> Vec<PartitionRange> {
    ranges.sort_unstable();
    let mut joined: Vec<PartitionRange> = Vec::new();
    for range in ranges {
        match joined.last_mut() {
            Some(last) if last.1.checked_add(1) == Some(range.0) => last.1 = range.1,
            Some(_) | None => joined.push(*range),
        }
    }
    joined
}

fn sentence(change: &ClusterChange) -> String {
    match change {
        ClusterChange::Started {
            last_seen_wall_ms: None,
        } => "this node began to record changes".to_owned(),
        ClusterChange::Started {
            last_seen_wall_ms: Some(last_seen),
        } => {
            format!(
                "this node started; changes with this time happened after {}",
                utc_seconds(*last_seen)
            )
        }
        ClusterChange::Controller { from, to } => {
            format!("{to} is the active controller (before: {from})")
        }
        ClusterChange::Broker { broker, from, to } => broker_text(*broker, *from, *to),
        ClusterChange::BrokerEnded { broker } => format!("the process of {broker} has ended"),
        ClusterChange::Leaders {
            to: None,
            from,
            partitions,
        } => {
            let before = from
                .map(|from| format!(" (before: {from})"))
                .unwrap_or_default();
            format!("NO LEADER for {}{before}", partitions_text(partitions))
        }
        ClusterChange::Leaders {
            to: Some(to),
            partitions,
            ..
        } => {
            format!(
                "{to} leads {} (before: no leader)",
                partitions_text(partitions)
            )
        }
        ClusterChange::LeftIsr { broker, partitions } => {
            format!(
                "{broker} is out of sync for {}",
                partitions_text(partitions)
            )
        }
        ClusterChange::JoinedIsr { broker, partitions } => {
            format!("{broker} is in sync for {}", partitions_text(partitions))
        }
        ClusterChange::ReplicasAdded { broker, partitions } => {
            format!("{broker} gets a replica of {}", partitions_text(partitions))
        }
        ClusterChange::ReplicasRemoved { broker, partitions } => {
            format!(
                "{broker} no longer has a replica of {}",
                partitions_text(partitions)
            )
        }
        ClusterChange::TopicCreated { topic, partitions } => {
            format!(
                "topic {} was created with {}",
                escape(topic),
                count_text(*partitions, "partition")
            )
        }
        ClusterChange::TopicDeleted { topic } => format!("topic {} was deleted", escape(topic)),
        ClusterChange::PartitionsAdded { topic, from, to } => {
            format!(
                "topic {} has {to} partitions (before: {from})",
                escape(topic)
            )
        }
        ClusterChange::TopicSetting {
            topic,
            name,
            from,
            to,
        } => {
            let value = |text: &str| {
                if text.is_empty() {
                    "empty".to_owned()
                } else {
                    escape(text)
                }
            };
            format!(
                "topic {}: {} is {} (before: {})",
                escape(topic),
                escape(name),
                value(to),
                value(from)
            )
        }
    }
}

fn broker_text(broker: BrokerId, from: Option<BrokerState>, to: Option<BrokerState>) -> String {
    match (from, to) {
        (None, Some(BrokerState::Active)) => format!("{broker} joined the cluster"),
        (_, Some(BrokerState::Active | BrokerState::ShuttingDown)) => format!("{broker} is back"),
        (_, Some(BrokerState::Fenced | BrokerState::Unknown)) => {
            format!("Kafka has fenced {broker}")
        }
        (_, Some(BrokerState::Unregistered) | None) => {
            format!("{broker} was removed from the cluster")
        }
    }
}

fn count(partitions: &RangesByTopic) -> i64 {
    partitions
        .values()
        .flatten()
        .map(|range| i64::from(range.1) - i64::from(range.0) + 1)
        .sum()
}

/// Returns `orders-7`, or `12 partitions: orders-0..9, payments-2..3`.
fn partitions_text(partitions: &RangesByTopic) -> String {
    let ranges: Vec<(&String, &PartitionRange)> = partitions
        .iter()
        .flat_map(|(topic, ranges)| ranges.iter().map(move |range| (topic, range)))
        .collect();
    let range_text = |(topic, PartitionRange(from, to)): &(&String, &PartitionRange)| {
        let topic = escape(topic);
        if from == to {
            format!("{topic}-{from}")
        } else {
            format!("{topic}-{from}..{to}")
        }
    };

    let named = join_commas(ranges.iter().take(RANGES_MAX).map(range_text));
    let rest: i64 = ranges
        .iter()
        .skip(RANGES_MAX)
        .map(|(_, range)| i64::from(range.1) - i64::from(range.0) + 1)
        .sum();
    match (count(partitions), rest) {
        (1, _) => named,
        (all, 0) => format!("{all} partitions: {named}"),
        (all, rest) => format!("{all} partitions: {named} and {rest} more"),
    }
}

/// Says who led a partition at a time in the past.
pub fn past_partition(view: &PastPartitionView) -> String {
    let partition = escape(&view.partition.to_string());
    let at = utc_seconds(view.at_wall_ms);
    match &view.state {
        PastState::Known {
            leader,
            isr,
            since_wall_ms,
            until_wall_ms,
        } => {
            let leader = leader.map_or_else(
                || "had no leader".to_owned(),
                |leader| format!("was led by {leader}"),
            );
            let since = since_wall_ms.map(|since| format!("since {}", utc_seconds(since)));
            let until = until_wall_ms.map(|until| format!("until {}", utc_seconds(until)));
            let span: Vec<String> = since.into_iter().chain(until).collect();
            let span = if span.is_empty() {
                String::new()
            } else {
                format!(" ({})", span.join(", "))
            };

            let isr = match isr {
                None => String::new(),
                Some(isr) if isr.is_empty() => " No replica was in sync.".to_owned(),
                Some(isr) => format!(" In sync: {}.", join_and(isr)),
            };
            format!("At {at} UTC, {partition} {leader}{span}.{isr}")
        }
        PastState::NotCreated { created_wall_ms } => {
            format!(
                "At {at} UTC, {partition} did not exist. It was created at {}.",
                utc_seconds(*created_wall_ms)
            )
        }
        PastState::Unknown => format!("This node knows no partition {partition}."),
        PastState::NotRecorded { since_wall_ms } => format!(
            "This node has recorded changes only since {} UTC. Ask another node: --server ADDRESS",
            utc_seconds(*since_wall_ms)
        ),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use tanist_model::basics::ids::ControllerId;
    use tanist_model::fixture::b;

    /// 2026-11-22 03:10:00 UTC.
    const START_MS: u64 = 1_795_317_000_000;

    fn partitions(topics: &[(&str, &[(i32, i32)])]) -> RangesByTopic {
        let ranges = |ranges: &[(i32, i32)]| {
            ranges
                .iter()
                .map(|(from, to)| PartitionRange(*from, *to))
                .collect()
        };
        topics
            .iter()
            .map(|(topic, list)| ((*topic).to_owned(), ranges(list)))
            .collect()
    }

    fn failover_events() -> Vec<ClusterEvent> {
        let orders = |ranges: &[(i32, i32)]| partitions(&[("orders", ranges)]);
        let all = partitions(&[
            ("orders", &[(0, 399)]),
            (
                "payments",
                &[(0, 0), (2, 2), (4, 4), (6, 6), (8, 8), (10, 12)],
            ),
        ]);
        let leaders = |from, to, partitions| ClusterChange::Leaders {
            from,
            to,
            partitions,
        };

        let fenced = Some(BrokerState::Fenced);
        let active = Some(BrokerState::Active);
        let setting = |from: &str, to: &str| ClusterChange::TopicSetting {
            topic: "orders".to_owned(),
            name: "retention.ms".to_owned(),
            from: from.to_owned(),
            to: to.to_owned(),
        };
        let moments = [
            vec![ClusterChange::Started {
                last_seen_wall_ms: Some(START_MS - 60_000),
            }],
            vec![
                ClusterChange::Broker {
                    broker: b(2),
                    from: active,
                    to: fenced,
                },
                leaders(Some(b(2)), None, partitions(&[("clicks", &[(3, 3)])])),
                leaders(Some(b(2)), Some(b(1)), orders(&[(0, 209)])),
                leaders(Some(b(2)), Some(b(3)), orders(&[(210, 399)])),
                ClusterChange::LeftIsr {
                    broker: b(2),
                    partitions: all,
                },
            ],
            vec![
                ClusterChange::Controller {
                    from: ControllerId(101),
                    to: ControllerId(103),
                },
                ClusterChange::BrokerEnded { broker: b(2) },
                ClusterChange::Broker {
                    broker: b(2),
                    from: fenced,
                    to: active,
                },
                leaders(None, Some(b(2)), partitions(&[("clicks", &[(3, 3)])])),
            ],
            vec![
                ClusterChange::TopicCreated {
                    topic: "new\u{1b}[2J".to_owned(),
                    partitions: 1,
                },
                setting("604800000", ""),
            ],
        ];

        let timed = (0..).zip(moments).flat_map(|(minute, changes)| {
            changes.into_iter().map(move |change| ClusterEvent {
                wall_ms: START_MS + 60_000 * minute,
                change,
            })
        });
        timed.collect()
    }

    #[test]
    fn events_of_a_failover_read_like_a_story() {
        let view = EventsView {
            now_wall_ms: START_MS + 60_000,
            events: failover_events(),
            left_out: 7,
            recorded_since_wall_ms: Some(START_MS),
        };

        expect![[r#"
            7 earlier changes are not shown: add --topic, --partition or --broker, or a shorter --since
            TIME (UTC)           WHAT CHANGED
            2026-11-22 03:10:00  this node started; changes with this time happened after 2026-11-22 03:09:00
            2026-11-22 03:11:00  Kafka has fenced b2
            2026-11-22 03:11:00  NO LEADER for clicks-3 (before: b2)
            2026-11-22 03:11:00  b1 (210) and b3 (190) lead 400 partitions: orders-0..399 (before: b2)
            2026-11-22 03:11:00  b2 is out of sync for 408 partitions: orders-0..399, payments-0, payments-2,
                                 payments-4, payments-6, payments-8 and 3 more
            2026-11-22 03:12:00  k103 is the active controller (before: k101)
            2026-11-22 03:12:00  the process of b2 has ended
            2026-11-22 03:12:00  b2 is back
            2026-11-22 03:12:00  b2 leads clicks-3 (before: no leader)
            2026-11-22 03:13:00  topic new\u{1b}[2J was created with 1 partition
            2026-11-22 03:13:00  topic orders: retention.ms is empty (before: 604800000)

            Now it is 03:11:00 UTC.
        "#]]
        .assert_eq(&events(&view, Style::plain(110)).plain());

        let none = EventsView {
            events: Vec::new(),
            left_out: 0,
            ..view
        };
        expect![[r#"
            No such change. This node has recorded changes since 2026-11-22 03:10:00 UTC.
        "#]]
        .assert_eq(&events(&none, Style::plain(110)).plain());

        expect![[r#"
            This node has not recorded any change yet: see `tanist status`.
        "#]]
        .assert_eq(
            &events(
                &EventsView {
                    recorded_since_wall_ms: None,
                    ..none
                },
                Style::plain(110),
            )
            .plain(),
        );
    }

    #[test]
    fn past_leader_is_named_with_its_time_in_office() {
        let known = |leader, isr, since_wall_ms, until_wall_ms| PastState::Known {
            leader,
            isr,
            since_wall_ms,
            until_wall_ms,
        };
        let states = [
            known(
                Some(b(2)),
                Some([b(1), b(2)].into()),
                Some(START_MS - 5_000_000),
                Some(START_MS + 90_000),
            ),
            known(Some(b(2)), None, None, Some(START_MS + 90_000)),
            known(None, Some([].into()), None, None),
            PastState::NotCreated {
                created_wall_ms: START_MS + 90_000,
            },
            PastState::Unknown,
            PastState::NotRecorded {
                since_wall_ms: START_MS + 90_000,
            },
        ];

        let text = |state| {
            let partition = "orders-7".parse().unwrap();
            past_partition(&PastPartitionView {
                partition,
                at_wall_ms: START_MS,
                state,
            }) + "\n"
        };
        expect![[r#"
            At 2026-11-22 03:10:00 UTC, orders-7 was led by b2 (since 2026-11-22 01:46:40, until 2026-11-22 03:11:30). In sync: b1 and b2.
            At 2026-11-22 03:10:00 UTC, orders-7 was led by b2 (until 2026-11-22 03:11:30).
            At 2026-11-22 03:10:00 UTC, orders-7 had no leader. No replica was in sync.
            At 2026-11-22 03:10:00 UTC, orders-7 did not exist. It was created at 2026-11-22 03:11:30.
            This node knows no partition orders-7.
            This node has recorded changes only since 2026-11-22 03:11:30 UTC. Ask another node: --server ADDRESS
        "#]]
        .assert_eq(&states.map(text).concat());
    }
}
