//! Requested changes: the request in fixed words, what the plan does and costs, and why there is no
//! plan.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Style;
use super::fast_failover;
use super::formatting::{
    TopicNames, bytes_text, count_text, duration_text, escape, join_and, join_commas,
    named_partitions, quoted, similar_text, wrap,
};
use super::recovery::{NO_UNDO, other_replica_elected, recovery_lines, unrecovered_lines};
use super::requests::request_text;
use crate::{Text, actions, text};
use tanist_model::broker_setting::broker_setting;
use tanist_model::change::{
    BalanceGoal, ChangeId, ChangePlan, ChangePreview, ChangeRefusal, ChangeRequest, ChangeStep,
    ChangeView, ChangeWarning, ChangedSince, DiskForecast, ExcludedBrokers, ReplicaChange,
    RetentionForecast, SettingChange, SettingOwner, TopicOwner, TopicToCreate,
};
use tanist_model::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::operator::replication::PartitionProblem;
use tanist_model::operator::restart_check::NamedPartitions;
use tanist_model::people::PersonSetting;
use tanist_model::plan::Risk;
use tanist_model::tanist_setting::tanist_setting;
use tanist_model::topic_setting::{ValidValues, topic_setting};
use tanist_model::topology::{PartitionSet, Topology};

/// A plan shows at most this many lines about its moves.
const MOVES_MAX: usize = 8;
/// Sentences name at most this many brokers or topics.
const NAMES_MAX: usize = 8;

pub(super) const LOWER_LOCAL_RETENTION: &str =
    "To free disks without losing records, lower local.retention.ms or local.retention.bytes.";

/// Returns what a plan does and costs. A preview has no ID. `names` contains the names of the
/// topics.
pub(super) fn plan_text(
    plan: &ChangePlan,
    id: Option<ChangeId>,
    names: &Topology,
    style: Style,
) -> Text {
    let lines = plan_lines(plan, undo_text(plan, Some(undo_action(plan, id))), names);
    text!(
        "{}\n{}",
        wrap(&request_text(&plan.request), style),
        labelled(lines, style)
    )
}

/// Returns what differs between the plan that people have seen and the one that replaces it.
pub(super) fn difference(
    old: &ChangePlan,
    new: &ChangePlan,
    names: &Topology,
    style: Style,
) -> Text {
    let is_recovery = new.request.is_recovery();
    let [old, new] = [old, new]
        .map(|plan| plan_lines(plan, undo_text(plan, Some(undo_action(plan, None))), names));
    let only = |lines: &[(&str, Text)],
                others: &[(&str, Text)],
                label: &'static str|
     -> Vec<(&str, Text)> {
        lines
            .iter()
            .filter(|line| !others.contains(line))
            // The other lines of a recovery follow from its copies.
            .filter(|(kind, _)| !is_recovery || *kind == "copies")
            .map(|(_, line)| (label, line.clone()))
            .collect()
    };

    labelled(
        [only(&old, &new, "before"), only(&new, &old, "now")].concat(),
        style,
    )
}

/// Returns what a change does and costs, each line with its label. Leaves out the command that
/// undoes it.
pub fn change_facts(view: &ChangeView) -> Vec<(&'static str, Text)> {
    let names = Topology {
        topics: view.topics.clone(),
        ..Topology::default()
    };
    let mut lines = plan_lines(&view.plan, undo_text(&view.plan, None), &names);
    lines.extend(
        view.summary
            .reason
            .iter()
            .map(|reason| ("reason", quoted(reason.text()).into())),
    );

    lines.extend(
        view.review
            .iter()
            .flat_map(|review| super::review_lines(review))
            .map(|line| ("review", line.into())),
    );
    lines
}

pub(super) fn plan_lines(
    plan: &ChangePlan,
    undo: Option<Text>,
    names: &Topology,
) -> Vec<(&'static str, Text)> {
    if plan.request.is_recovery() {
        let mut lines = recovery_lines(plan, names);
        lines.extend(undo.map(|line| ("undo", line)));
        return lines;
    }

    let mut lines: Vec<(&str, Text)> = Vec::new();
    lines.extend(moves(plan, names).into_iter().map(|line| ("does", line)));
    lines.extend(costs(plan).into_iter().map(|line| ("costs", line.into())));
    lines.extend(safety(plan, names).map(|line| ("safety", line.into())));
    lines.extend(undo.map(|line| ("undo", line)));
    lines.extend(
        plan.warnings
            .iter()
            .map(|warning| ("warning", warning_text(warning, names))),
    );
    lines
}

/// Returns the action that undoes a change. A preview has no ID.
fn undo_action(plan: &ChangePlan, id: Option<ChangeId>) -> Text {
    let by_id = match id {
        Some(change) => actions::change(&ChangeRequest::Undo { change }),
        None => actions::command("tanist change undo CHANGE"),
    };
    match &plan.request {
        ChangeRequest::Return { broker } if plan.steps.is_empty() => {
            actions::change(&ChangeRequest::Drain { broker: *broker })
        }
        ChangeRequest::TanistSetting { .. } => plan
            .tanist_setting()
            .map(|(name, from, _)| actions::set(name, from.as_deref()))
            .unwrap_or_default(),
        _ if plan.risk == Risk::DataLoss => by_id,
        request => request.opposite().as_ref().map_or(by_id, actions::change),
    }
}

/// Says how to undo a change, and what that cannot restore. Without the action, says only the
/// latter.
fn undo_text(plan: &ChangePlan, action: Option<Text>) -> Option<Text> {
    match &plan.request {
        ChangeRequest::Return { .. } | ChangeRequest::TanistSetting { .. } => action,
        ChangeRequest::Recover { .. } => Some(NO_UNDO.into()),
        _ if !plan.can_undo() => Some(text!(
            "Not possible: Kafka cannot remove partitions, and Tanist deletes no topics."
        )),
        _ if plan.risk == Risk::DataLoss => {
            let undo = action.map_or_else(|| text!("An undo"), |action| text!("`{}`", action));
            Some(undo + " restores the setting, but not the records.")
        }
        _ => action,
    }
}

/// Returns lines with a label before each. A label that is the same as the one before is left out.
pub(super) fn labelled(rows: Vec<(&str, Text)>, style: Style) -> Text {
    let mut text = Text::default();
    let mut last = "";
    for (label, line) in rows {
        let shown = if label == last { "" } else { label };
        last = label;
        // The label must survive the line breaks, which join the words with one space.
        let wrapped = wrap(&text!("          {}", line), style);
        text += &wrapped
            .map_start(|start| format!("  {shown:<8}{}", start.get(10..).unwrap_or_default()));
    }
    text
}

/// Returns one line for each kind of move, with its partitions.
fn moves(plan: &ChangePlan, names: &Topology) -> Vec<Text> {
    let topics = TopicNames::from_topology(names);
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
        lines.push("No leader has to move now.".into());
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
                lines.push(text!("stops copying {}", topics.partitions(partitions)));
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

fn topic_name(names: &Topology, topic: TopicId) -> String {
    names
        .topics
        .get(&topic)
        .map_or_else(|| topic.to_string(), |topic| escape(&topic.name))
}

/// Returns `None` for throttles, which the costs contain.
fn setting_change(change: &SettingChange, plan: &ChangePlan, names: &Topology) -> Option<String> {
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
fn setting_text(name: &str, value: &str) -> String {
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

pub(super) fn costs(plan: &ChangePlan) -> Vec<String> {
    let copies = plan.steps.iter().any(|step| match step {
        ChangeStep::Reassign { partitions } => partitions.iter().any(|change| change.copies_data()),
        _ => false,
    });
    if !copies {
        let mut lines = vec!["copies no data".to_owned()];
        lines.extend(plan.preview.retention.as_ref().map(retention_text));
        lines.extend(plan.preview.fullest_disk.as_ref().map(disk_text));
        return lines;
    }
    copy_costs(&plan.preview)
}

pub(super) fn copy_costs(preview: &ChangePreview) -> Vec<String> {
    let mut copy = match preview.bytes {
        Some(bytes) if bytes < 1_000_000 => "copies less than 1 MB".to_owned(),
        Some(bytes) => format!("copies {}", bytes_text(bytes)),
        None => "copies an unknown number of bytes".to_owned(),
    };
    if let Some(seconds) = preview.seconds {
        copy.push_str(&format!(
            " in about {}",
            duration_text(Duration::from_secs(seconds))
        ));
    }

    if let Some(rate) = preview.throttle_bytes_per_s {
        copy.push_str(&format!(", at most {}/s per broker", bytes_text(rate)));
    }

    let mut lines = vec![copy];
    if let Some((broker, bytes)) = preview
        .busiest_broker
        .filter(|(_, bytes)| *bytes >= 1_000_000)
    {
        lines.push(format!("{broker} copies the most: {}", bytes_text(bytes)));
    }

    lines.extend(preview.fullest_disk.as_ref().map(disk_text));
    lines
}

fn disk_text(disk: &DiskForecast) -> String {
    let before = disk.percent_before;
    let after = disk.percent_after;
    format!(
        "{} will have the fullest disk: {after} % used, now {before} %",
        disk.broker
    )
}

fn retention_text(forecast: &RetentionForecast) -> String {
    if let Some(most) = forecast.deleted_bytes_max {
        let likely = forecast
            .bytes_now
            .saturating_sub(forecast.bytes_then.unwrap_or(forecast.bytes_now));
        if forecast.is_tiered {
            return freed_space_text(most, forecast.bytes_now);
        }

        let amount = if likely == 0 {
            "nothing".to_owned()
        } else {
            format!("about {}", bytes_text(likely))
        };
        let deletes = format!(
            "Kafka deletes {amount} of {} on all disks together",
            bytes_text(forecast.bytes_now)
        );

        return match most.saturating_sub(likely) {
            _ if most == 0 => format!("{deletes} yet, only later what exceeds the new limit"),
            more if more <= likely / 10 => format!("{deletes}, within minutes"),
            _ => format!(
                "{deletes}{}. If traffic used to be lower or segments are small, it deletes up \
                 to {} within minutes",
                if likely == 0 {
                    " yet, only later what exceeds the new limit"
                } else {
                    ", within minutes"
                },
                bytes_text(most)
            ),
        };
    }

    let then = forecast.bytes_then.map_or_else(
        || "without limit".to_owned(),
        |then| format!("to {}", bytes_text(then)),
    );
    format!(
        "grows from {} {then} on all disks together, because {}/s arrive",
        bytes_text(forecast.bytes_now),
        bytes_text(forecast.bytes_per_s)
    )
}

/// Describes only the disks, because their sizes say nothing about the records in tiered storage.
fn freed_space_text(freed_bytes_max: u64, bytes_now: u64) -> String {
    let freed = match freed_bytes_max {
        0 => "no space".to_owned(),
        bytes => format!("up to {}", bytes_text(bytes)),
    };
    format!(
        "frees {freed} on the disks of the brokers, which hold {} of this topic; the rest is in \
         tiered storage",
        bytes_text(bytes_now)
    )
}

/// Returns the replicas, racks and min ISR of the partitions that move.
pub(super) fn safety(plan: &ChangePlan, names: &Topology) -> Option<String> {
    let changes = || {
        plan.steps.iter().flat_map(|step| match step {
            ChangeStep::Reassign { partitions } | ChangeStep::MoveLeaders { partitions } => {
                partitions.as_slice()
            }
            _ => &[],
        })
    };
    let now = |before: usize, after: usize| {
        if before == after {
            String::new()
        } else {
            format!(" (now {before})")
        }
    };

    let before = changes().map(|change| change.from.len()).min()?;
    let after = changes().map(|change| change.to.len()).min()?;
    let mut parts = vec![format!(
        "{}{}",
        count_text(after, "replica"),
        now(before, after)
    )];
    if let Some((before, after)) = plan.preview.racks {
        let now = if before == after {
            String::new()
        } else {
            format!(" (now {before})")
        };
        parts.push(format!("in {}{now}", count_text(after, "rack")));
    }

    let topics: BTreeSet<TopicId> = changes().map(|change| change.partition.topic).collect();
    let min_isr: BTreeSet<u16> = topics
        .iter()
        .filter_map(|topic| names.topics.get(topic)?.min_isr)
        .collect();
    let min_isr = match (min_isr.first(), min_isr.last()) {
        (Some(lowest), Some(highest)) if lowest == highest => {
            format!("; min.insync.replicas is {lowest}")
        }
        (Some(lowest), Some(highest)) => format!("; min.insync.replicas is {lowest} to {highest}"),
        _ => String::new(),
    };

    let at_least = if topics.len() > 1 { "at least " } else { "" };
    let leaders = plan.preview.leaders_percent.map(|(before, after)| {
        let now = if before == after {
            "as before".to_owned()
        } else {
            format!("now {before} %")
        };
        format!("; the broker with the most leaders has {after} % of the mean, {now}")
    });
    Some(format!(
        "{at_least}{}{min_isr}{}",
        parts.join(" "),
        leaders.unwrap_or_default()
    ))
}

#[expect(clippy::too_many_lines, reason = "one text for each warning")]
fn warning_text(warning: &ChangeWarning, names: &Topology) -> Text {
    match warning {
        ChangeWarning::KeysMoveToOtherPartitions => {
            "If the records have keys, new records of a key can go to another partition than the \
             old ones. Consumers then read them in a different order."
                .into()
        }
        ChangeWarning::KeepsLeading { partitions } => text!(
            "The leadership of {} stays where it is: no other replica is in sync and may lead, \
             or Kafka is moving them.",
            named_partitions(partitions)
        ),
        ChangeWarning::NotRecovered(unrecovered) => Text::join(unrecovered_lines(unrecovered), " "),
        ChangeWarning::ConsumersMissRecords => {
            "Consumers with auto.offset.reset=latest, which is the default, miss the first \
             records of the new partitions: they notice them only after up to 5 minutes \
             (metadata.max.age.ms). Before this change, restart them with \
             auto.offset.reset=earliest. This does not affect partitions with a committed offset."
                .into()
        }
        ChangeWarning::OwnedByApplication { application } => {
            text!(
                "This topic seems to belong to {}, which may not accept more partitions.",
                escape(application)
            )
        }
        ChangeWarning::StopsStreams { applications } => text!(
            "This will probably stop {}. A Kafka Streams application fails if its input gets more \
             partitions than its internal topics have. It runs again only after a reset, which \
             deletes its state. Ask its owners first, or create a new topic instead.",
            join_and(applications.iter().map(|name| escape(name)))
        ),
        ChangeWarning::MayStopStreams { internal_topics } => text!(
            "Kafka Streams seems to own {}, but Tanist does not know which topics that application \
             reads. If it reads this one, more partitions stop it. Ask its owners first.",
            super::risks::names(internal_topics)
        ),
        ChangeWarning::NoCopyToSpare { replicas, min_isr } => text!(
            "With {} and min.insync.replicas={min_isr}, writes with acks=all stop whenever one \
             broker fails or restarts.",
            count_text(*replicas, "replica")
        ),
        ChangeWarning::FewerReplicas { wanted, replicas } => text!(
            "The profile asks for {}, but there are only enough brokers for {replicas}.",
            count_text(*wanted, "replica")
        ),
        ChangeWarning::SharedRacks { partitions } => text!(
            "{} will have several replicas in the same rack, although other racks exist.",
            count_text(*partitions, "partition")
        ),
        ChangeWarning::DeletesRecords => {
            "Kafka deletes records that the new value no longer keeps. They cannot be restored."
                .into()
        }
        ChangeWarning::DeletesRemoteRecords => text!(
            "Kafka deletes records that the new value no longer keeps, also from tiered storage. \
             Their number is not known, and can be nearly all of the topic. They cannot be \
             restored. {LOWER_LOCAL_RETENTION}"
        ),
        ChangeWarning::UncleanElections => {
            "If no replica in sync is left, Kafka elects one that lacks records. These records \
             are then lost. It does so at once for partitions without a leader."
                .into()
        }
        ChangeWarning::HotPartitions { partitions } => {
            let set: PartitionSet = partitions.iter().copied().collect();
            text!(
                "Moving does not help {}: each has more load than a broker's fair share. Use \
                 more partitions or other keys.",
                TopicNames::from_topology(names).partitions(&set)
            )
        }
        ChangeWarning::OldValueUnknown => {
            "Tanist cannot read the current value, so an undo returns the setting to its default."
                .into()
        }
        ChangeWarning::MoreMoves { partitions } => text!(
            "This change makes only the most useful moves. {} more should move: request the \
             change again when this one is done.",
            count_text(*partitions, "partition")
        ),
        ChangeWarning::ManyFiles => text!(
            "Kafka begins a new file for each segment and keeps all of them open, so a busy \
             broker can run out of file descriptors and stop. Use at least 10 minutes \
             (segment.ms) and 16 MB (segment.bytes)."
        ),
        ChangeWarning::RefusesTimestamps => {
            text!(
                "Producers get errors for records that are older or later than that, for example \
                 when they repeat old records."
            )
        }
        ChangeWarning::ForgetsCompleteCopies {
            partitions,
            brokers,
        } => text!(
            "Kafka then forgets which copies of {} are complete, and these partitions have no \
             leader. Start {} before any other broker, or acknowledged records can be lost.",
            named_partitions(partitions),
            join_and(brokers)
        ),
        ChangeWarning::SizesUnknown => "Tanist does not know how large some replicas are.".into(),
        ChangeWarning::RefusesLargeBatches => {
            "Producers get errors for batches above the new limit. Make sure that all of them \
             send smaller ones."
                .into()
        }
        ChangeWarning::FewerCopies => {
            "Kafka then acknowledges writes with acks=all when fewer replicas have them. If \
             their brokers fail, these records can be lost."
                .into()
        }
        ChangeWarning::DiskFills {
            broker,
            within_s,
            fits_ms,
        } => {
            let fits = fits_ms.map_or_else(
                || "Limit retention.bytes, or add disks.".to_owned(),
                |fits| {
                    format!(
                        "The longest time that leaves enough space is {}. Or limit \
                         retention.bytes, or add disks.",
                        duration_text(Duration::from_millis(fits))
                    )
                },
            );

            text!(
                "If as much continues to arrive as now, the disk of {broker} is full in {}. {fits}",
                duration_text(Duration::from_secs(*within_s))
            )
        }
        ChangeWarning::AllowsFastFailover => text!(
            "{} {}",
            fast_failover::EXPLANATION,
            fast_failover::switch_off()
        ),
        ChangeWarning::EndsFailover => {
            "Tanist then only watches. If a broker dies, clients wait until Kafka replaces its \
             leaders, which takes about 9 s or more. If only its disk hangs or clients cannot \
             reach it, Kafka does nothing."
                .into()
        }
        ChangeWarning::ChangedSince(since) => {
            text!(
                "Somebody has changed this since, so it stays as it is: {}.",
                changed_since(since)
            )
        }
        ChangeWarning::InternalTopic => {
            "This topic belongs to Kafka itself. Consumer groups and transactions depend on it."
                .into()
        }
    }
}

fn changed_since(since: &ChangedSince) -> String {
    let partitions = (!since.partitions.is_empty())
        .then(|| format!("the replicas of {}", named_partitions(&since.partitions)));
    join_commas(
        since
            .settings
            .iter()
            .map(|setting| escape(setting))
            .chain(partitions),
    )
}

/// Why there is no plan, and what people can do instead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusalParts {
    pub why: Text,
    /// The nearest request that is possible.
    pub instead: Option<Text>,
    /// What to change in the tool that manages the topic.
    pub patch: Option<String>,
}

/// Returns why there is no plan, and the nearest request that is possible.
pub(super) fn refusal_text(refusal: &ChangeRefusal) -> Text {
    let RefusalParts {
        why: mut text,
        instead,
        patch,
    } = refusal_parts(refusal);
    text.extend(patch.map(|patch| format!("\n\n{patch}")));
    text.extend(instead.map(|instead| text!("\nYou can run: {}", instead)));
    text
}

/// Explains a refused change in separate parts, with the nearest possible request if there is one.
pub fn refusal_parts(refusal: &ChangeRefusal) -> RefusalParts {
    let nearest = match refusal {
        ChangeRefusal::TooManyPartitions { nearest, .. }
        | ChangeRefusal::InternalTopic { nearest, .. }
        | ChangeRefusal::OnlyForAllBrokers { nearest, .. } => Some(nearest),
        ChangeRefusal::ReplicaDown { nearest, .. }
        | ChangeRefusal::TooFewBrokers { nearest, .. }
        | ChangeRefusal::FactorTooLow { nearest, .. } => nearest.as_ref(),
        _ => None,
    };

    let patch = match refusal {
        ChangeRefusal::OwnedByTool { patch, .. } => Some(patch.clone()),
        _ => None,
    };
    let excluded: Text = match refusal {
        ChangeRefusal::TooFewBrokers { excluded, .. }
        | ChangeRefusal::TooLittleDisk { excluded, .. }
        | ChangeRefusal::FewerRacks { excluded, .. } => excluded_text(excluded),
        _ => Text::default(),
    };

    RefusalParts {
        why: reason(refusal) + &excluded,
        instead: nearest.map(|request| actions::change(request)),
        patch,
    }
}

fn replica_down_text(
    broker: BrokerId,
    partitions: &NamedPartitions,
    drain: Option<&ChangeRequest>,
) -> Text {
    let next = match drain {
        Some(_) => format!("Bring {broker} back, or replace its replicas first."),
        None => "Bring one of the two brokers back, and then drain the other one.".to_owned(),
    };
    text!(
        "{broker} is down and has a replica of {}. Kafka could not finish this change until \
         {broker} returns. {next}",
        named_partitions(partitions)
    )
}

fn excluded_text(excluded: &ExcludedBrokers) -> Text {
    let drained = excluded.drained.iter().map(|broker| {
        let command = actions::change(&ChangeRequest::Return { broker: *broker });
        text!(
            " {broker} gets no replicas, because it is drained. To use it again: {}.",
            command
        )
    });
    let in_maintenance = excluded.maintenance.iter().map(|broker| {
        text!(
            " {broker} gets no replicas during its maintenance. To end that: {}.",
            actions::end_maintenance(*broker)
        )
    });

    drained.chain(in_maintenance).take(NAMES_MAX).collect()
}

#[expect(clippy::too_many_lines, reason = "one sentence for each refusal")]
fn reason(refusal: &ChangeRefusal) -> Text {
    match refusal {
        ChangeRefusal::UnknownTopic { topic, similar } => {
            text!(
                "There is no topic {}.{}",
                topic.text(),
                similar_text(similar)
            )
        }
        ChangeRefusal::UnknownPartition { topic, number } => {
            text!("{} has no partition {number}.", topic.text())
        }
        ChangeRefusal::UnknownBroker { broker, known } => {
            let more = known.len().saturating_sub(NAMES_MAX);
            let more = if more == 0 {
                String::new()
            } else {
                format!(" and {more} more")
            };
            text!(
                "There is no broker {}. Brokers: {}{more}.",
                broker.0,
                join_commas(known.iter().take(NAMES_MAX))
            )
        }
        ChangeRefusal::UnknownSetting { name, similar } => {
            text!(
                "Tanist cannot change the setting {}.{}",
                escape(name),
                similar_text(similar)
            )
        }
        ChangeRefusal::InvalidValue {
            name,
            value,
            allowed,
        } => {
            text!(
                "{} is no valid value for {}. Allowed: {allowed}.",
                escape(value),
                escape(name)
            )
        }
        ChangeRefusal::OnlyForAllBrokers { name, .. } => {
            text!("{name} must be the same on all brokers.")
        }
        ChangeRefusal::UnknownChange { change } => {
            text!(
                "There is no change {change} that was carried out: see `{}`.",
                actions::list_changes()
            )
        }
        ChangeRefusal::TopicNameCollides { topic, existing } => text!(
            "Kafka refuses the name {} beside {}, because its metrics write \".\" as \"_\": \
             choose another name.",
            topic.text(),
            escape(existing)
        ),
        ChangeRefusal::TopicExists { topic } => text!("The topic {} exists already.", topic.text()),
        ChangeRefusal::NothingToChange => {
            "Nothing would change: everything is already as requested.".into()
        }
        ChangeRefusal::FewerPartitions { current } => text!(
            "The topic has {}, and Kafka cannot remove any. Create a new topic instead, and let \
             the clients move to it.",
            count_text(*current, "partition")
        ),
        ChangeRefusal::PlanTooLarge { partitions, limit } => text!(
            "This would move {partitions} partitions, and one change can move {limit}. Move them \
             in parts with `tanist change reassign`."
        ),
        ChangeRefusal::TooManyPartitions { limit, .. } => {
            text!(
                "One change can create 1 to {limit} partitions (setting \
                 act.max_partitions_per_request)."
            )
        }
        ChangeRefusal::FixedPartitions { topic } => text!(
            "The number of partitions of {} must not change. Otherwise, Kafka no longer finds \
             what it has stored there, such as the offsets of consumer groups.",
            topic.text()
        ),
        ChangeRefusal::TooFewBrokers {
            topic,
            needed,
            available,
            ..
        } => text!(
            "{} needs {} for {}, but only {available} can take replicas. Add brokers, or lower \
             the replication factor.",
            escape(topic),
            count_text(*needed, "broker"),
            count_text(*needed, "replica")
        ),
        ChangeRefusal::FactorTooLow { lowest, .. } => text!(
            "Each partition must keep at least {}, because min.insync.replicas is {lowest}. To \
             have fewer, lower min.insync.replicas first.",
            count_text(*lowest, "replica")
        ),
        ChangeRefusal::DiskWouldFill { broker, percent } => text!(
            "The disk of {broker} would be {percent} % full, and the limit is 85 %. Shorten the \
             retention of large topics, or add brokers or disks."
        ),
        ChangeRefusal::TooLittleDisk { partitions, .. } => text!(
            "{} would fill a disk above 85 % on every broker where it would be as safe as now. \
             Shorten the retention of large topics, or add brokers or disks.",
            named_partitions(partitions)
        ),
        ChangeRefusal::FewerRacks { partitions, .. } => text!(
            "{} would have replicas in fewer racks than now, and so be less safe. Add a broker \
             in another rack.",
            named_partitions(partitions)
        ),
        ChangeRefusal::InvalidReplicas { topic, number } => {
            text!(
                "The replicas of {}-{number} are not valid: list at least one broker, and each \
                 only once.",
                topic.text()
            )
        }
        ChangeRefusal::InternalTopic { topic, .. } => {
            text!(
                "{} belongs to Kafka itself. Consumer groups and transactions depend on it.",
                topic.text()
            )
        }
        ChangeRefusal::OwnedByTool { topic, tool, .. } => {
            let tool = match tool {
                TopicOwner::Strimzi => "Strimzi",
                TopicOwner::Terraform => "Terraform",
            };
            let topic = topic.text();
            text!(
                "{tool} manages {topic} (setting change.owners) and would undo the change. \
                 Change it there:"
            )
        }
        ChangeRefusal::NotDrained { broker } => text!(
            "Tanist has not drained {broker}, so it does not know which replicas to move back. \
             To use the broker again: {}",
            actions::balance(BalanceGoal::Replicas)
        ),
        ChangeRefusal::NotDemoted { broker } => {
            text!(
                "{broker} is not demoted. To spread the leaders evenly: {}",
                actions::balance_leaders()
            )
        }
        ChangeRefusal::DemotionIsOpen { change } => text!(
            "The demotion {change} has not ended. Wait for it, or end it: {}",
            actions::reject_change(*change)
        ),
        ChangeRefusal::InMaintenance { broker } => text!(
            "{broker} is in maintenance, so it gets no leadership. To end that: {}",
            actions::end_maintenance(*broker)
        ),
        ChangeRefusal::CannotUndo { change } => text!(
            "{change} cannot be undone: it has created or recovered partitions. Kafka can neither \
             remove partitions nor restore lost records, and Tanist deletes no topics."
        ),
        ChangeRefusal::NothingToRecover => text!(
            "There is nothing to recover: Kafka lists a leader for each of these partitions. To \
             see whether others have none: {}",
            actions::partitions(Some(PartitionProblem::Offline))
        ),
        ChangeRefusal::CannotRecover(unrecovered) => {
            Text::join(unrecovered_lines(unrecovered), " ")
        }
        ChangeRefusal::CopiesChanged => text!(
            "The copies have changed since the plan was made, for example because a broker has \
             returned or failed. Some partitions may have a leader by now: `{}` lists the others.",
            actions::partitions(Some(PartitionProblem::Offline))
        ),
        ChangeRefusal::OtherReplicaElected {
            partitions,
            leaders,
        } => other_replica_elected(partitions, leaders),
        ChangeRefusal::OnlyForAdmins => {
            text!(
                "Only an admin can do this: {}, or {}",
                actions::command("tanist change setting NAME=VALUE"),
                actions::command("tanist people role NAME ROLE")
            )
        }
        ChangeRefusal::NoLeaderToCopyFrom {
            broker,
            partitions,
            awaited,
        } => text!(
            "The replicas of {broker} cannot move to other brokers, because there is no leader to \
             copy {} from. {}",
            named_partitions(partitions),
            super::sentences::start_or_recover(awaited, &BTreeSet::new())
        ),
        ChangeRefusal::Unhealthy { partitions } => text!(
            "{} cannot change now, because replicas are missing or Kafka is moving them. Try \
             again when they are healthy: see `{}`.",
            named_partitions(partitions),
            actions::risks()
        ),
        ChangeRefusal::ReplicaDown {
            broker,
            partitions,
            nearest,
        } => replica_down_text(*broker, partitions, nearest.as_deref()),
        ChangeRefusal::ChangedSince(since) => {
            text!(
                "There is nothing to undo, because somebody has changed this since: {}.",
                changed_since(since)
            )
        }
        ChangeRefusal::NotEnded { change } => {
            text!(
                "{change} has not ended yet. End it first: {}",
                actions::reject_change(*change)
            )
        }
        ChangeRefusal::SingleNode => super::sentences::SINGLE_NODE.into(),
        ChangeRefusal::ChangeIsRunning { change } => text!(
            "{change} is not complete, and Tanist could not end it in mode observe. Pause or \
             reject it first: {}",
            actions::pause_change(*change)
        ),
        ChangeRefusal::TrioRecovered => {
            "Tanist was recovered, which cancels requests that wait for approval.".into()
        }
        ChangeRefusal::AllNodesDown => {
            "All Tanist nodes were down, which cancels requests that wait for approval.".into()
        }
        ChangeRefusal::ClusterChanged => {
            "The cluster has changed meanwhile. Request the change again.".into()
        }
        ChangeRefusal::BrokerDown { broker } => {
            text!("{broker} has been down for too long to get replicas. Request the change again.")
        }
        ChangeRefusal::TooManyOpenChanges => text!(
            "Too many changes are open. End some: {}",
            actions::list_changes()
        ),
        ChangeRefusal::TooManySuggestions => {
            "Assistants have suggested 20 changes within an hour. Wait, or ask a person to \
             request this one."
                .into()
        }
        ChangeRefusal::ClusterUnknown => text!(
            "Tanist does not know the cluster yet: see `{}`.",
            actions::status()
        ),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use tanist_model::change::PartitionCount;
    use tanist_model::fixture::ORDERS;
    use tanist_model::ids::IncidentId;
    use tanist_model::operator::TopicName;
    use tanist_model::topology::Topic;

    fn topic() -> TopicName {
        "orders".parse().unwrap()
    }

    fn text(plan: &ChangePlan, id: Option<ChangeId>) -> String {
        let topic = Topic {
            name: "orders".to_owned(),
            internal: false,
            min_isr: Some(2),
        };
        plan_text(
            plan,
            id,
            &Topology {
                topics: [(ORDERS, topic)].into(),
                ..Topology::default()
            },
            Style::plain(100),
        )
        .plain()
    }

    fn ids(brokers: &[i32]) -> Vec<BrokerId> {
        brokers.iter().copied().map(BrokerId).collect()
    }

    fn change(number: i32, from: &[i32], to: &[i32]) -> ReplicaChange {
        ReplicaChange {
            partition: PartitionId {
                topic: ORDERS,
                number,
            },
            from: ids(from),
            to: ids(to),
        }
    }

    fn plan(request: ChangeRequest, risk: Risk, steps: Vec<ChangeStep>) -> ChangePlan {
        ChangePlan {
            request,
            risk,
            steps,
            finally: None,
            preview: ChangePreview::default(),
            warnings: Vec::new(),
        }
    }

    #[test]
    fn plan_for_replicas_shows_moves_costs_and_safety() {
        let request = ChangeRequest::Replicas {
            topic: topic(),
            count: 3,
            internal: false,
        };
        let partitions = vec![
            change(0, &[1, 2], &[1, 2, 3]),
            change(1, &[2, 1], &[2, 1, 3]),
            change(2, &[1, 3], &[1, 3, 2]),
        ];

        let preview = ChangePreview {
            retention: None,
            bytes: Some(12_300_000_000),
            throttle_bytes_per_s: Some(50_000_000),
            seconds: Some(246),
            fullest_disk: Some(DiskForecast {
                broker: BrokerId(3),
                percent_before: 40,
                percent_after: 47,
            }),
            busiest_broker: Some((BrokerId(3), 8_200_000_000)),
            leaders_percent: None,
            racks: Some((2, 3)),
        };

        let plan = ChangePlan {
            preview,
            warnings: vec![ChangeWarning::SharedRacks { partitions: 1 }],
            ..plan(
                request,
                Risk::Costly,
                vec![ChangeStep::Reassign { partitions }],
            )
        };

        expect![[r#"
            Set the replicas of topic orders to 3.

              does    new replica on b3: orders-0..1
                      new replica on b2: orders-2
              costs   copies 12 GB in about 4 min 6 s, at most 50 MB/s per broker
                      b3 copies the most: 8.2 GB
                      b3 will have the fullest disk: 47 % used, now 40 %
              safety  3 replicas (now 2) in 3 racks (now 2); min.insync.replicas is 2
              undo    tanist change undo chg-31
              warning 1 partition will have several replicas in the same rack, although other racks exist.
        "#]]
        .assert_eq(&text(&plan, Some(ChangeId(IncidentId(31)))));
    }

    #[test]
    fn plan_for_a_setting_shows_its_effect() {
        let request = ChangeRequest::Setting {
            topic: topic(),
            name: "retention.ms".to_owned(),
            value: Some("1d".to_owned()),
            internal: false,
        };
        let setting = SettingChange {
            owner: SettingOwner::Topic(ORDERS),
            name: "retention.ms".to_owned(),
            from: Some("604800000".to_owned()),
            to: Some("86400000".to_owned()),
        };

        let steps = vec![ChangeStep::ChangeSettings {
            settings: vec![setting],
        }];
        let plan = ChangePlan {
            warnings: vec![ChangeWarning::DeletesRecords],
            ..plan(request, Risk::DataLoss, steps)
        };
        expect![[r#"
            Set retention.ms of topic orders to 1d.

              does    retention.ms of orders: 86400000 ms (1 d) instead of 604800000 ms (7 d). It decides how
                        long Kafka keeps records.
              costs   copies no data
              undo    `tanist change undo CHANGE` restores the setting, but not the records.
              warning Kafka deletes records that the new value no longer keeps. They cannot be restored.
        "#]]
        .assert_eq(&text(&plan, None));
    }

    #[test]
    fn return_without_moves_and_warnings_are_explained() {
        let mut plan = plan(
            ChangeRequest::Return {
                broker: BrokerId(1),
            },
            Risk::Reversible,
            Vec::new(),
        );
        let partitions = [("orders".to_owned(), [0, 1, 5].into())].into();
        plan.warnings = vec![
            ChangeWarning::RefusesLargeBatches,
            ChangeWarning::FewerCopies,
            ChangeWarning::ChangedSince(ChangedSince {
                partitions,
                ..ChangedSince::default()
            }),
        ];

        expect![[r#"
            Move the replicas back to broker 1.

              does    b1 can get new replicas again. Its old ones do not move back: they have changed since, or
                        the disk of b1 has too little space. To move others there:
                        tanist change balance --replicas
              costs   copies no data
              undo    tanist change drain 1
              warning Producers get errors for batches above the new limit. Make sure that all of them send
                        smaller ones.
                      Kafka then acknowledges writes with acks=all when fewer replicas have them. If their
                        brokers fail, these records can be lost.
                      Somebody has changed this since, so it stays as it is: the replicas of orders-0..1,
                        orders-5.
        "#]]
        .assert_eq(&text(&plan, None));
    }

    #[test]
    fn plan_for_partitions_and_leaders_fits_on_a_screen() {
        let request = ChangeRequest::Partitions {
            topic: topic(),
            count: PartitionCount::To(5),
        };
        let step = ChangeStep::AddPartitions {
            topic: ORDERS,
            existing: 3,
            replicas: vec![ids(&[1, 2]), ids(&[2, 3])],
        };

        let warnings = vec![
            ChangeWarning::KeysMoveToOtherPartitions,
            ChangeWarning::ConsumersMissRecords,
        ];
        let more = ChangePlan {
            warnings,
            ..plan(request, Risk::Costly, vec![step])
        };
        let request = ChangeRequest::Balance {
            what: BalanceGoal::Leaders,
            bytes_max: None,
        };

        let partitions = (0..40)
            .map(|number| change(number, &[1, 2], &[2, 1]))
            .collect();
        let mut leaders = plan(
            request,
            Risk::Reversible,
            vec![ChangeStep::MoveLeaders { partitions }],
        );
        leaders.preview.leaders_percent = Some((200, 104));

        expect![[r#"
            Give topic orders 5 partitions in total.

              does    orders gets 2 more partitions: 5 instead of 3, each with 2 replicas
              costs   copies no data
              undo    Not possible: Kafka cannot remove partitions, and Tanist deletes no topics.
              warning If the records have keys, new records of a key can go to another partition than the old
                        ones. Consumers then read them in a different order.
                      Consumers with auto.offset.reset=latest, which is the default, miss the first records of
                        the new partitions: they notice them only after up to 5 minutes (metadata.max.age.ms).
                        Before this change, restart them with auto.offset.reset=earliest. This does not affect
                        partitions with a committed offset.

            Balance the leaders.

              does    b2 leads: orders-0..39
              costs   copies no data
              safety  2 replicas; min.insync.replicas is 2; the broker with the most leaders has 104 % of the
                        mean, now 200 %
              undo    tanist change undo CHANGE
        "#]]
        .assert_eq(&[more, leaders].map(|plan| text(&plan, None)).join("\n"));
    }

    #[test]
    fn refusals_name_the_reason_and_the_nearest_request() {
        let replicas = |count| {
            Box::new(ChangeRequest::Replicas {
                topic: topic(),
                count,
                internal: true,
            })
        };
        let change = ChangeId(IncidentId(31));
        let changed_since = ChangedSince {
            settings: vec!["retention.ms of orders".to_owned()],
            ..ChangedSince::default()
        };

        let refusals = [
            ChangeRefusal::UnknownTopic {
                topic: topic(),
                similar: vec!["orders-v2".to_owned()],
            },
            ChangeRefusal::UnknownBroker {
                broker: BrokerId(7),
                known: ids(&[1, 2, 3]),
            },
            ChangeRefusal::UnknownSetting {
                name: "retention".to_owned(),
                similar: vec!["retention.ms".to_owned()],
            },
            ChangeRefusal::InvalidValue {
                name: "retention.ms".to_owned(),
                value: "soon".to_owned(),
                allowed: "a time such as 7d".to_owned(),
            },
            ChangeRefusal::NothingToChange,
            ChangeRefusal::FewerPartitions { current: 12 },
            ChangeRefusal::TooFewBrokers {
                topic: "orders".to_owned(),
                needed: 5,
                available: 3,
                excluded: ExcludedBrokers {
                    drained: [BrokerId(4)].into(),
                    maintenance: [BrokerId(5)].into(),
                },
                nearest: Some(replicas(3)),
            },
            ChangeRefusal::FactorTooLow {
                lowest: 2,
                nearest: Some(replicas(2)),
            },
            ChangeRefusal::DiskWouldFill {
                broker: BrokerId(3),
                percent: 91,
            },
            ChangeRefusal::OwnedByTool {
                topic: topic(),
                tool: TopicOwner::Strimzi,
                patch: "spec:\n".to_owned(),
            },
            ChangeRefusal::NotDrained {
                broker: BrokerId(3),
            },
            ChangeRefusal::CannotUndo { change },
            ChangeRefusal::NotEnded { change },
            ChangeRefusal::ChangedSince(changed_since),
            ChangeRefusal::ReplicaDown {
                broker: BrokerId(2),
                partitions: [("orders".to_owned(), [0].into())].into(),
                nearest: Some(Box::new(ChangeRequest::Drain {
                    broker: BrokerId(2),
                })),
            },
            ChangeRefusal::Unhealthy {
                partitions: [(
                    "orders".to_owned(),
                    (0..12).map(|number| 2 * number).collect(),
                )]
                .into(),
            },
        ];

        expect![[r#"
            There is no topic orders. Similar names: orders-v2.
            There is no broker 7. Brokers: b1, b2, b3.
            Tanist cannot change the setting retention. Similar names: retention.ms.
            soon is no valid value for retention.ms. Allowed: a time such as 7d.
            Nothing would change: everything is already as requested.
            The topic has 12 partitions, and Kafka cannot remove any. Create a new topic instead, and let the clients move to it.
            orders needs 5 brokers for 5 replicas, but only 3 can take replicas. Add brokers, or lower the replication factor. b4 gets no replicas, because it is drained. To use it again: tanist change return 4. b5 gets no replicas during its maintenance. To end that: tanist maintenance end --broker 5.
            You can run: tanist change replicas orders 3 --internal
            Each partition must keep at least 2 replicas, because min.insync.replicas is 2. To have fewer, lower min.insync.replicas first.
            You can run: tanist change replicas orders 2 --internal
            The disk of b3 would be 91 % full, and the limit is 85 %. Shorten the retention of large topics, or add brokers or disks.
            Strimzi manages orders (setting change.owners) and would undo the change. Change it there:

            spec:

            Tanist has not drained b3, so it does not know which replicas to move back. To use the broker again: tanist change balance --replicas
            chg-31 cannot be undone: it has created or recovered partitions. Kafka can neither remove partitions nor restore lost records, and Tanist deletes no topics.
            chg-31 has not ended yet. End it first: tanist reject chg-31 --reason TEXT
            There is nothing to undo, because somebody has changed this since: retention.ms of orders.
            b2 is down and has a replica of orders-0. Kafka could not finish this change until b2 returns. Bring b2 back, or replace its replicas first.
            You can run: tanist change drain 2
            orders-0, orders-2, orders-4, orders-6, orders-8, orders-10, orders-12, orders-14 and 4 more cannot change now, because replicas are missing or Kafka is moving them. Try again when they are healthy: see `tanist risks`."#]].assert_eq(&Text::join(refusals.iter().map(refusal_text), "\n").plain());
    }
}
