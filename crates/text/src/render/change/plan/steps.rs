//! What the plan of a change does: the replicas and leaders that it moves, and the settings that it
//! changes.

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::change::plan::{
    ChangePlan, ChangeStep, ChangeWarning, ReplicaChange, SettingChange, SettingOwner,
    TopicToCreate,
};
use tanist_model::change::request::{BalanceGoal, ChangeRequest};
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet};
use tanist_model::settings::broker::broker_setting;
use tanist_model::settings::changeable::tanist_setting;
use tanist_model::settings::people::PersonSetting;
use tanist_model::settings::topic::{ValidValues, topic_setting};

use crate::render::formatting::{
    TopicNames, bytes_text, count_text, duration_text, escape, join_and, join_commas,
};
use crate::{Text, actions, text};

/// A plan shows at most this many lines about its moves.
const MOVES_MAX: usize = 8;

/// Returns one line for each kind of move, with its partitions.
pub(super) fn moves(plan: &ChangePlan, names: &ClusterMetadata) -> Vec<Text> {
    let topics = TopicNames::from_metadata(names);
    let mut lines: Vec<Text> = Vec::new();
    if let (ChangeRequest::Return { broker }, []) = (&plan.request, plan.steps.as_slice()) {
        lines.push(text!(
            "{broker} can get new replicas again. Its old ones do not move back: they have \
             changed since, or the disk of {broker} has too little space. To move others there: \
             {}",
            actions::balance(BalanceGoal::Replicas)
        ));
    }

    if plan.request.demotes_or_promotes() && plan.steps.is_empty() {
        lines.push("No leader moves now.".into());
    }

    let mut moved: BTreeMap<String, Vec<PartitionId>> = BTreeMap::new();
    for step in &plan.steps {
        match step {
            ChangeStep::Reassign { partitions } => {
                for change in partitions {
                    moved
                        .entry(replicas_text(change))
                        .or_default()
                        .push(change.partition);
                }
            }
            ChangeStep::MoveLeaders { partitions } => {
                for change in partitions {
                    let leader = change
                        .to
                        .first()
                        .map(ToString::to_string)
                        .unwrap_or_default();
                    moved
                        .entry(format!("{leader} leads"))
                        .or_default()
                        .push(change.partition);
                }
            }
            // `recovery_lines` describes these steps.
            ChangeStep::Recover { .. } => {}
            ChangeStep::CancelReassignments { partitions } => {
                lines.push(text!("stops reassigning {}", topics.partitions(partitions)));
            }
            ChangeStep::ChangeSettings { settings } => {
                lines.extend(
                    settings
                        .iter()
                        .filter_map(|change| setting_change(change, plan, names))
                        .map(Text::from),
                );
            }
            ChangeStep::AddPartitions {
                topic,
                existing,
                replicas,
            } => {
                let name = topic_name(names, *topic);
                lines.push(text!(
                    "{name} gets {}: {} instead of {existing}, each with {}",
                    count_text(replicas.len(), "more partition"),
                    u64::from(*existing).saturating_add(u64::try_from(replicas.len()).unwrap_or(0)),
                    factor_text(replicas)
                ));
            }
            ChangeStep::CreateTopic(TopicToCreate {
                name,
                replicas,
                settings,
            }) => {
                let settings = join_commas(
                    settings
                        .iter()
                        .map(|(name, value)| format!("{name}={value}")),
                );
                let partitions = count_text(replicas.len(), "partition");
                lines.push(text!(
                    "{name} gets {partitions}, each with {}; {settings}",
                    factor_text(replicas)
                ));
            }
            ChangeStep::ChangeTanist { name, from, to } => {
                lines.push(tanist_setting_change(name, from.as_deref(), to.as_deref()));
            }
        }
    }

    lines.extend(largest_moves(moved, &topics));
    lines
}

/// Names the brokers that become preferred leaders. Returns `None` if there are none, or if the plan
/// only moves leaders: [`moves`] names those.
pub(super) fn new_leaders(plan: &ChangePlan) -> Option<Text> {
    let mut moved = BTreeMap::new();
    let mut created = Vec::new();
    for step in &plan.steps {
        match step {
            // A partition can be in two steps. The last one counts.
            ChangeStep::Reassign { partitions } | ChangeStep::MoveLeaders { partitions } => {
                moved.extend(partitions.iter().map(|change| (change.partition, change)));
            }
            ChangeStep::AddPartitions { replicas, .. }
            | ChangeStep::CreateTopic(TopicToCreate { replicas, .. }) => created.extend(replicas),
            _ => {}
        }
    }
    if created.is_empty() && plan.replica_changes().next().is_none() {
        return None;
    }

    moved.retain(|_, change| change.to.first() != change.from.first());
    let lists = moved.values().map(|change| &change.to).chain(created);
    let mut counts: BTreeMap<BrokerId, usize> = BTreeMap::new();
    for leader in lists.filter_map(|replicas| replicas.first()) {
        *counts.entry(*leader).or_default() += 1;
    }
    if counts.is_empty() {
        return None;
    }

    let leaders = counts
        .iter()
        .map(|(broker, count)| format!("{broker} for {}", count_text(*count, "partition")));
    Some(text!("newly preferred: {}", join_commas(leaders)))
}

/// Lists the kinds of move with the most partitions, and counts the rest.
fn largest_moves(moved: BTreeMap<String, Vec<PartitionId>>, topics: &TopicNames) -> Vec<Text> {
    let mut moved: Vec<(String, Vec<PartitionId>)> = moved.into_iter().collect();
    moved.sort_by_key(|(what, partitions)| (std::cmp::Reverse(partitions.len()), what.clone()));
    let rest: usize = moved
        .iter()
        .skip(MOVES_MAX)
        .map(|(_, partitions)| partitions.len())
        .sum();

    let mut lines = Vec::new();
    for (what, partitions) in moved.into_iter().take(MOVES_MAX) {
        let partitions: PartitionSet = partitions.into_iter().collect();
        lines.push(text!("{what}: {}", topics.partitions(&partitions)));
    }

    if rest > 0 {
        lines.push(text!(
            "and {} (all of them: -o json)",
            count_text(rest, "more move")
        ));
    }

    lines
}

fn tanist_setting_change(name: &str, from: Option<&str>, to: Option<&str>) -> Text {
    let decides = match (tanist_setting(name), PersonSetting::from_name(name)) {
        (Some(setting), _) => setting.effect.to_owned(),
        (None, Some(PersonSetting::Role(person))) => {
            format!("what {} may do", escape(&person.0))
        }
        (None, Some(PersonSetting::Token(person))) => {
            let text = match to {
                Some(_) => "gets a new token. An earlier one is no longer valid",
                None => "no longer has a token",
            };
            return text!("{} {text}.", escape(&person.0));
        }
        (None, Some(PersonSetting::Account(person))) => {
            let text = match to {
                Some(_) => "Only this account may sign in",
                None => "The next account that signs in may do so",
            };
            return text!("{text} as {}.", escape(&person.0));
        }
        (None, None) => "nothing in this version".to_owned(),
    };

    let unset = "the value in the settings files";
    text!(
        "{}: {} instead of {}. It decides {decides}.",
        escape(name),
        to.map_or_else(|| unset.to_owned(), escape),
        from.map_or_else(|| unset.to_owned(), escape)
    )
}

/// Returns "b4 -> b2", "new on b3", "removed from b3" or a combination.
fn replicas_text(change: &ReplicaChange) -> String {
    let added: Vec<BrokerId> = change.added().collect();
    let removed: Vec<BrokerId> = change.removed().collect();
    match (removed.as_slice(), added.as_slice()) {
        ([], []) => "new order of replicas".to_owned(),
        ([], added) => format!("new replica on {}", join_and(added)),
        (removed, []) => format!("no replica on {}", join_and(removed)),
        (removed, added) => format!("{} -> {}", join_and(removed), join_and(added)),
    }
}

fn factor_text(replicas: &[Vec<BrokerId>]) -> String {
    count_text(replicas.iter().map(Vec::len).min().unwrap_or(0), "replica")
}

fn topic_name(names: &ClusterMetadata, topic: TopicId) -> String {
    names
        .topics
        .get(&topic)
        .map_or_else(|| topic.to_string(), |topic| escape(&topic.name))
}

/// Describes the change of one setting, with its old and new value. Returns `None` for replication
/// throttles, because the lines about the plan's costs show those.
fn setting_change(
    change: &SettingChange,
    plan: &ChangePlan,
    names: &ClusterMetadata,
) -> Option<String> {
    let (setting, name) = match change.owner {
        SettingOwner::Topic(topic) => (topic_setting(&change.name)?, topic_name(names, topic)),
        SettingOwner::Broker(broker) => {
            (&broker_setting(&change.name)?.setting, broker.to_string())
        }
        SettingOwner::AllBrokers => (
            &broker_setting(&change.name)?.setting,
            "all brokers".to_owned(),
        ),
    };

    let value = |value: &Option<String>| match value {
        Some(value) => setting_text(&change.name, value),
        None => "the default".to_owned(),
    };
    let from = if plan.warnings.contains(&ChangeWarning::OldValueUnknown) {
        "an unknown value".to_owned()
    } else if let Some(default) = &plan.preview.old_default {
        format!("the default of {}", setting_text(&change.name, default))
    } else {
        value(&change.from)
    };
    let to = value(&change.to);
    Some(format!(
        "{} of {name}: {to} instead of {from}. It decides {}.",
        change.name, setting.effect
    ))
}

/// Returns a value with its unit: "604800000 (7 d)".
pub(in crate::render) fn setting_text(name: &str, value: &str) -> String {
    let shown = escape(value);
    let number = value.parse::<u64>().ok();
    let setting = topic_setting(name).or_else(|| Some(&broker_setting(name)?.setting));
    match (setting.map(|setting| setting.values), number) {
        (Some(ValidValues::Time { .. }), Some(ms)) if ms >= 1000 => {
            format!("{shown} ms ({})", duration_text(Duration::from_millis(ms)))
        }
        (Some(ValidValues::Bytes { .. }), Some(bytes)) if bytes >= 1_000_000 => {
            format!("{shown} bytes ({})", bytes_text(bytes))
        }
        (Some(ValidValues::Time { .. } | ValidValues::Bytes { .. }), None) if value == "-1" => {
            "no limit".to_owned()
        }
        (Some(ValidValues::Time { .. } | ValidValues::Bytes { .. }), None) if value == "-2" => {
            "the retention of the topic".to_owned()
        }
        _ => shown,
    }
}
