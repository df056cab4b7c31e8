//! The output that a scenario's file keeps: what happened and in which second, without the details
//! that change whenever Tanist becomes a millisecond faster, or writes one more audit record.
//!
//! A reviewer can then read every changed line. The terminal still shows the exact timeline.

use std::time::Duration;

use regex::{Captures, Regex};

use crate::cluster_watcher::ClusterChange;
use crate::world::TimelineEvent;
use tanist_model::basics::ids::{IncidentId, NodeId};

use super::command::Command;
use super::parse::Block;
use super::timeline::{CommandOutput, Timeline};

/// Patterns for figures that change too easily. Each character in a capture group is replaced by an
/// `x`. Unlike rounding, this keeps the columns of tables aligned, and never shows a figure that
/// Tanist has not printed.
const MASKED: [&str; 6] = [
    // The digest of a plan or a policy.
    r"\b([0-9a-f]{12})\b",
    // 2xx ms and xx ms.
    r"\b\d(\d\d)\s+ms\b|\b(\d\d?)\s+ms\b",
    // 14.x s, and 75.xxxs in a violation.
    r"\d\.(\d+)\s*m?s\b",
    // The time of day.
    r":\d\d\.(\d+)",
    // The last line of `status`.
    r"\bterm\s+(\d+),\s+(\d+)\s+records",
    // Large numbers of records. With busy clients, their last digits change with every millisecond.
    r"\b\d\d(\d\d+)\s+(?:acks=1\s+)?records",
];

/// Matches the details that name a Tanist node: the sender of a request, and the votes for a
/// finding.
const NODE_DETAILS: &str = r"^n\d: | \(n\d [a-z\d, ]*\)";

const INCIDENT_ID: &str = r"\b(inc|chg)-(\d+)\b";

/// Words the output of one scenario for its file.
pub(super) struct Story {
    masked: Vec<Regex>,
    incident_id: Option<Regex>,
    /// The pattern that removes the names of Tanist's nodes from the output. `None` if the scenario
    /// itself names a node, because it then matters which node leads, sends and votes.
    node_details: Option<Regex>,
    has_had_leader: bool,
}

impl Story {
    pub(super) fn new(blocks: &[Block]) -> Self {
        let names_a_node = blocks.iter().any(names_a_node);
        Self {
            masked: MASKED.into_iter().filter_map(compile).collect(),
            incident_id: compile(INCIDENT_ID),
            node_details: if names_a_node {
                None
            } else {
                compile(NODE_DETAILS)
            },
            has_had_leader: false,
        }
    }

    /// Returns the lines for the output of the next command.
    pub(super) fn lines(&mut self, output: &CommandOutput, timeline: &Timeline) -> Vec<String> {
        let mut lines = Vec::new();
        for (at, event) in merge_isr_changes(&output.events) {
            if let TimelineEvent::BecameTrioLeader(..) = event {
                let is_first = !std::mem::replace(&mut self.has_had_leader, true);
                if is_first && self.node_details.is_some() {
                    continue;
                }
            }

            let Some((kind, mut text)) = timeline.describe(&event) else {
                continue;
            };
            if let Some(details) = &self.node_details {
                text = details.replace_all(&text, "").into_owned();
            }

            let text = self.without_details(&text, timeline);
            lines.push(format!("{:>4}s {kind:<9} {text}", at.as_secs()));
        }

        if let Some(answer) = &output.answer {
            lines.push(self.without_details(answer, timeline));
        }
        lines
    }

    fn without_details(&self, text: &str, timeline: &Timeline) -> String {
        let mut text = text.to_owned();
        for pattern in &self.masked {
            text = mask(pattern, &text);
        }

        let Some(incident_id) = &self.incident_id else {
            return text;
        };
        let label = |found: &Captures<'_>| {
            let (whole, [prefix, number]) = found.extract();
            let id = number.parse().map(IncidentId).ok();
            match id.and_then(|id| timeline.letter_of(id)) {
                Some(letter) => format!("{prefix}-{letter}"),
                None => whole.to_owned(),
            }
        };
        incident_id.replace_all(&text, label).into_owned()
    }
}

/// Returns `None` for a wrong pattern, which the tests below notice.
fn compile(pattern: &str) -> Option<Regex> {
    // Classes such as `\d` take much longer to compile with Unicode.
    Regex::new(&format!("(?-u){pattern}")).ok()
}

fn mask(pattern: &Regex, text: &str) -> String {
    let mut masked = text.to_owned();
    for found in pattern.captures_iter(text) {
        for group in found.iter().skip(1).flatten() {
            masked.replace_range(group.range(), &"x".repeat(group.len()));
        }
    }
    masked
}

fn names_a_node(block: &Block) -> bool {
    match &block.command {
        Command::Node(..) | Command::Link(..) => true,
        Command::Operator { via, .. } => *via != NodeId(1),
        Command::Inflict(_) => block.text.contains(" from tanist"),
        _ => false,
    }
}

/// Merges the events in which one broker joins (or leaves) ISRs within the same second. Each
/// partition leader requests its own ISR changes, so they arrive in any order.
fn merge_isr_changes(events: &[(Duration, TimelineEvent)]) -> Vec<(Duration, TimelineEvent)> {
    use ClusterChange::{JoinedIsr, LeftIsr};
    use TimelineEvent::ClusterChanged;

    let mut merged: Vec<(Duration, TimelineEvent)> = Vec::new();
    for (at, event) in events {
        if let ClusterChanged(new @ (JoinedIsr(broker, more) | LeftIsr(broker, more))) = event {
            let last_of_broker = merged
                .iter_mut()
                .rev()
                .take_while(|(earlier, _)| earlier.as_secs() == at.as_secs())
                .find_map(|(_, event)| match event {
                    ClusterChanged(change) if change.isr_member() == Some(*broker) => Some(change),
                    _ => None,
                });

            if let (Some(JoinedIsr(_, count)), JoinedIsr(..))
            | (Some(LeftIsr(_, count)), LeftIsr(..)) = (last_of_broker, new)
            {
                *count += more;
                continue;
            }
        }

        merged.push((*at, event.clone()));
    }

    merged
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::BrokerId;

    #[test]
    fn details_are_masked_and_keep_their_width() {
        let story = Story::new(&[]);
        for (exact, kept) in [
            ("plan show 2b04e5ae9554`", "plan show xxxxxxxxxxxx`"),
            (
                "for 278 ms, 31 ms and 4.10 s",
                "for 2xx ms, xx ms and 4.xx s",
            ),
            ("open for 11.7\n    s", "open for 11.x\n    s"),
            ("since 00:00:01.257 UTC", "since 00:00:01.xxx UTC"),
            ("term 2, 31 records in", "term x, xx records in"),
            ("lost 3003 acks=1 records", "lost 30xx acks=1 records"),
        ] {
            assert_eq!(story.without_details(exact, &Timeline::default()), kept);
        }
    }

    #[test]
    fn figures_that_tell_the_story_stay() {
        let text = "Kafka 4.3: 5 records of 1000 partitions wait 1 min 5 s, timeout.ms=3000";
        let kept = Story::new(&[]).without_details(text, &Timeline::default());
        assert_eq!(kept, text);
    }

    #[test]
    fn isr_changes_are_added_up_unless_the_broker_turns_back() {
        use ClusterChange::{JoinedIsr, LeftIsr};

        let [b1, b2] = [1, 2].map(BrokerId);
        let events = |changes: &[(u64, ClusterChange)]| -> Vec<(Duration, TimelineEvent)> {
            let event = |(ms, change)| {
                (
                    Duration::from_millis(ms),
                    TimelineEvent::ClusterChanged(change),
                )
            };
            changes.iter().cloned().map(event).collect()
        };

        let mut changes = vec![
            (100, JoinedIsr(b1, 2)),
            (110, JoinedIsr(b2, 1)),
            (120, JoinedIsr(b1, 3)),
            (500, LeftIsr(b1, 1)),
            (900, JoinedIsr(b1, 1)),
            (1000, JoinedIsr(b1, 4)),
        ];
        let merged = merge_isr_changes(&events(&changes));

        changes[0].1 = JoinedIsr(b1, 5);
        changes.remove(2);
        assert_eq!(merged, events(&changes));
    }
}
