//! `tanist brokers` and `tanist partitions`: first the problems in one sentence, then the table.

use std::collections::BTreeSet;
use std::time::Duration;

use tanist_model::answer::replication::{
    BrokerReplicasView, BrokersView, EffectiveSetting, LAGGING_AFTER, Lag, PartitionCounts,
    PartitionView, PartitionsView, ReplicaView,
};
use tanist_model::kafka::metadata::BrokerState;
use tanist_model::operator::query::PartitionProblem;

use crate::render::Style;
use crate::render::change::plan::setting_text;
use crate::render::formatting::{
    bytes_text, count_text, duration_text, escape, join_and, join_commas, table, table_text, wrap,
};
use crate::render::sentences::{broker_state, problem, start_or_recover};
use crate::{Text, actions, text};

/// If the metadata of an answer is older than this, the answer warns that it may be wrong.
const METADATA_AGE_MAX: Duration = Duration::from_secs(10);

pub(crate) fn brokers(view: &BrokersView, style: Style) -> Text {
    let mut text = wrap(&brokers_summary(view), style);
    text.push(&age_warning(view.metadata_age, view.partitions_age, style));
    let head = [
        "broker",
        "rack",
        "state",
        "leads",
        "replicas",
        "not in sync",
        "size",
        "farthest behind",
    ];

    let mut table = table(style, &head);
    for broker in &view.brokers {
        table.add_row([
            broker.id.to_string(),
            broker
                .rack
                .as_ref()
                .map_or_else(|| "-".to_owned(), |rack| escape(&rack.0)),
            state_text(broker),
            broker.partitions_led.to_string(),
            broker.replicas.to_string(),
            broker.replicas_out_of_sync.to_string(),
            broker
                .log_bytes
                .map_or_else(|| "unknown".to_owned(), bytes_text),
            farthest_behind(broker),
        ]);
    }

    text.push(&format!("\n{}", table_text(&table)));
    text
}

fn brokers_summary(view: &BrokersView) -> String {
    let down: Vec<String> = view.brokers.iter().filter_map(trouble_text).collect();
    let total = |count: fn(&BrokerReplicasView) -> u32| view.brokers.iter().map(count).sum::<u32>();
    let replicas = match total(|broker| broker.replicas_out_of_sync) {
        0 => "all replicas are in sync".to_owned(),
        some => format!(
            "{some} of {} not in sync",
            count_text(total(|broker| broker.replicas), "replica")
        ),
    };

    let brokers = if down.is_empty() {
        "all brokers are active".to_owned()
    } else {
        join_and(down)
    };
    format!("{brokers}; {replicas}")
}

/// Says what is wrong with a broker. Returns `None` if neither Kafka nor Tanist's nodes see a
/// problem.
fn trouble_text(broker: &BrokerReplicasView) -> Option<String> {
    if broker.unreachable || broker.state != BrokerState::Active {
        Some(format!("{} is {}", broker.id, state_text(broker)))
    } else {
        broker.finding.map(|kind| problem(kind, broker.id))
    }
}

fn state_text(broker: &BrokerReplicasView) -> String {
    broker_state(broker.state, broker.unreachable, broker.finding)
}

fn farthest_behind(broker: &BrokerReplicasView) -> String {
    match (&broker.slowest_partition, broker.lag) {
        (Some(partition), Some(lag)) => format!("{}: {}", escape(partition), lag_text(lag)),
        (None, Some(_)) => "-".to_owned(),
        (_, None) => "unknown".to_owned(),
    }
}

pub(crate) fn lag_text(lag: Lag) -> String {
    format!(
        "{}, {}",
        count_text(lag.records, "record"),
        duration_text(lag.time)
    )
}

/// Says how old the leaders and ISRs of an answer are, and why. `None` if they are fresh.
pub fn age_note(metadata_age: Duration, partitions_age: Duration) -> Option<Text> {
    let age = metadata_age.max(partitions_age);
    if age <= METADATA_AGE_MAX {
        return None;
    }

    let age = duration_text(Duration::from_secs(age.as_secs()));
    Some(if metadata_age > METADATA_AGE_MAX {
        text!(
            "THIS IS {age} OLD, because Tanist cannot read the cluster's metadata: see `{}`",
            actions::status()
        )
    } else {
        format!("Leaders and ISRs were read {age} ago. Tanist reads them again when Kafka shows a change.").into()
    })
}

pub(super) fn age_warning(metadata_age: Duration, partitions_age: Duration, style: Style) -> Text {
    age_note(metadata_age, partitions_age)
        .map(|note| wrap(&note, style))
        .unwrap_or_default()
}

pub(crate) fn partitions(view: &PartitionsView, style: Style) -> Text {
    let mut text = age_warning(view.metadata_age, view.partitions_age, style);
    if let (Some(problem), []) = (view.problem, view.partitions.as_slice()) {
        text.push(&wrap(absence(problem), style));
        // A partition counts only under its worst problem.
        if view.counts.offline > 0 || view.counts.under_min_isr > 0 {
            text.push(&wrap(&partitions_summary(&view.counts), style));
        }
        return text;
    }

    text.push(&wrap(&partitions_summary(&view.counts), style));
    if view.partitions.iter().any(|row| row.leader.is_none()) {
        let unknown = BTreeSet::new();
        text.push(&wrap(&start_or_recover(&unknown, &unknown), style));
    }

    let mut table = table(
        style,
        &["partition", "problem", "leader", "in sync", "behind"],
    );
    for partition in &view.partitions {
        let in_sync = partition
            .replicas
            .iter()
            .filter(|replica| replica.in_sync)
            .map(|replica| replica.broker);
        table.add_row([
            format!("{}-{}", escape(&partition.topic), partition.partition),
            problem_text(partition).unwrap_or("-").to_owned(),
            partition
                .leader
                .map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
            join_commas(in_sync),
            behind(partition),
        ]);
    }

    text.push(&format!("\n{}", table_text(&table)));
    let shown = u32::try_from(view.partitions.len()).unwrap_or(u32::MAX);
    match view.counts.matching(view.problem).saturating_sub(shown) {
        0 => {}
        more => text.push(&wrap(
            &format!("and {more} more: narrow the list, or add --all in a terminal"),
            style,
        )),
    }

    if !view.settings.is_empty() {
        let mut settings = self::table(style, &["setting", "value"]);
        for setting in &view.settings {
            settings.add_row([setting.name.clone(), effective_value(setting)]);
        }
        text.push(&format!("\n{}", table_text(&settings)));
    }

    text
}

/// Returns the value of a topic's setting with its unit, and says if it is the default.
pub fn effective_value(setting: &EffectiveSetting) -> String {
    let value = setting_text(&setting.name, &setting.value);
    if setting.is_default {
        format!("{value}, the default")
    } else {
        value
    }
}

fn partitions_summary(counts: &PartitionCounts) -> String {
    let verb = |count, one, several| if count == 1 { one } else { several };
    let problems = [
        (
            counts.offline,
            verb(
                counts.offline,
                "has no leader that responds",
                "have no leader that responds",
            ),
        ),
        (
            counts.under_min_isr,
            verb(
                counts.under_min_isr,
                "refuses acks=all writes",
                "refuse acks=all writes",
            ),
        ),
        (
            counts.under_replicated,
            verb(
                counts.under_replicated,
                "is under-replicated",
                "are under-replicated",
            ),
        ),
        (
            counts.lagging,
            verb(
                counts.lagging,
                "has a lagging replica",
                "have a lagging replica",
            ),
        ),
    ];

    let problems = problems.into_iter().filter(|(count, _)| *count > 0);
    let problems: Vec<String> = problems
        .map(|(count, text)| format!("{count} {text}"))
        .collect();
    let all = count_text(counts.partitions, "partition");
    if problems.is_empty() {
        format!("{all}, no problems")
    } else {
        format!("{all}: {}", join_and(problems))
    }
}

/// Says that no partition has a problem.
fn absence(problem: PartitionProblem) -> &'static str {
    match problem {
        PartitionProblem::Offline => "every partition has a leader",
        PartitionProblem::UnderMinIsr => {
            "no partition with a leader is known to be below min.insync.replicas"
        }
        PartitionProblem::AtMinIsr => "no partition is known to be exactly at min.insync.replicas",
        PartitionProblem::UnderReplicated => "all replicas are in sync",
        PartitionProblem::Lagging => "no replica lags",
    }
}

/// Returns the worst problem of a partition, if it has any.
pub fn problem_text(partition: &PartitionView) -> Option<&'static str> {
    let has = |problem| partition.problems.contains(&problem);
    Some(if has(PartitionProblem::Offline) {
        match partition.leader {
            Some(_) => "leader unreachable",
            None => "no leader",
        }
    } else if has(PartitionProblem::UnderMinIsr) {
        "refuses acks=all writes"
    } else if has(PartitionProblem::AtMinIsr) && has(PartitionProblem::UnderReplicated) {
        "at min ISR"
    } else if has(PartitionProblem::UnderReplicated) {
        "under-replicated"
    } else if has(PartitionProblem::Lagging) {
        "lagging"
    } else if partition.reassigning {
        "being reassigned"
    } else if has(PartitionProblem::AtMinIsr) {
        "no replica to spare"
    } else {
        return None;
    })
}

/// Names the replicas that are not in sync or lag.
fn behind(partition: &PartitionView) -> String {
    let is_behind = |replica: &&ReplicaView| {
        !replica.in_sync || replica.lag.is_some_and(|lag| lag.time >= LAGGING_AFTER)
    };
    let replica_text = |replica: &ReplicaView| match replica.lag {
        Some(lag) if lag.records > 0 => format!("{} ({})", replica.broker, lag_text(lag)),
        Some(_) => replica.broker.to_string(),
        None => format!("{} (lag unknown)", replica.broker),
    };
    let behind: Vec<String> = partition
        .replicas
        .iter()
        .filter(is_behind)
        .map(replica_text)
        .collect();

    if behind.is_empty() {
        "-".to_owned()
    } else {
        join_commas(behind)
    }
}
