//! Writes down what the language model is asked about a requested change. As in `brief.rs`, the
//! statements contain no names that users can choose.

use std::collections::{BTreeMap, BTreeSet};

use super::candidates::about_present_leaders;
use super::lists::{BROKERS_NAMED_MAX, broker_list};
use crate::rules::change_rule_check;
use tanist_failover::policy::Policy;
use tanist_model::audit::change::Change;
use tanist_model::basics::ids::{Actor, BrokerId};
use tanist_model::change::plan::{ChangePlan, ChangeStep, ChangeWarning};
use tanist_model::change::recovery::Loss;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::broker_status::BrokerStatus;
use tanist_model::failover::review::{PlanStage, ReviewBrief};
use tanist_model::failover::snapshot::broker_loads;
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata};
use tanist_model::settings::people::PersonSetting;
use tanist_text::render::failover::house_rules::{Receivers, change_figures};
use tanist_text::render::formatting::count_text;
use tanist_text::render::sentences::past_problem;

/// The model sees at most this many statements about what a change alters, such as the old and the
/// new value of a setting.
const DIFFERENCES_MAX: usize = 6;

/// A setting's value is hidden from the model if it is longer than this. Longer values are lists,
/// or free text such as house rules.
const VALUE_CHARS_MAX: usize = 20;

/// Returns what the language model is asked about a change before its first step. `wall_ms` is in
/// milliseconds since 1970 UTC, and matters only for house rules.
pub fn build_change_brief(
    change: &Change,
    metadata: Option<&ClusterMetadata>,
    brokers: &BTreeMap<BrokerId, BrokerStatus>,
    policy: &Policy,
    wall_ms: u64,
) -> ReviewBrief {
    let plan = &change.plan;
    let mut statements: Vec<String> = differences(plan)
        .into_iter()
        .take(DIFFERENCES_MAX)
        .collect();

    statements.extend(
        metadata
            .map(|metadata| receivers(plan, metadata))
            .unwrap_or_default(),
    );
    statements.extend(recovery_statements(plan));

    let concerns: BTreeSet<&str> = plan.warnings.iter().filter_map(concern).collect();
    for concern in concerns {
        statements.push(format!("After the change, {concern}."));
    }

    statements.push(undo_text(plan).to_owned());
    statements.extend(change_figures(plan, metadata));
    let requester = if change.by == Actor::Tanist {
        "Tanist itself"
    } else {
        "A person"
    };
    statements.push(format!("{requester} has asked for this change."));
    statements.push(brokers_down(metadata));
    statements.extend(open_outages(brokers));

    ReviewBrief {
        plan: request_text(&plan.request),
        stage: PlanStage::CanWait,
        planned_at: None,
        hindsight: Vec::new(),
        statements,
        rule_check: metadata
            .and_then(|metadata| change_rule_check(change, metadata, policy, wall_ms)),
        doubts: policy.llm.doubts,
    }
}

/// Names the brokers that lose leadership, and those that get leadership or replicas.
fn receivers(plan: &ChangePlan, metadata: &ClusterMetadata) -> Vec<String> {
    let Receivers {
        leaders, replicas, ..
    } = Receivers::of(plan, metadata);
    let mut lagging = BTreeSet::new();
    let mut old_leaders = BTreeSet::new();
    for moved in plan.steps.iter().flat_map(ChangeStep::moved_partitions) {
        let Some(partition) = metadata.partitions.get(&moved.partition) else {
            continue;
        };
        old_leaders.extend(partition.leader.filter(|old| moved.to.first() != Some(old)));
        lagging.extend(
            partition
                .replicas
                .iter()
                .filter(|replica| !partition.isr.contains(replica)),
        );
    }

    let mut statements =
        Vec::from_iter(about_present_leaders(&old_leaders, &broker_loads(metadata)));
    if !leaders.is_empty() {
        statements.push(format!("Leadership goes to {}.", broker_list(&leaders)));
    }
    if !replicas.is_empty() {
        statements.push(format!("New replicas go to {}.", broker_list(&replicas)));
    }
    if !lagging.is_empty() {
        statements.push(format!(
            "Replicas of these partitions on {} are not in sync.",
            broker_list(&lagging)
        ));
    } else if plan
        .steps
        .iter()
        .flat_map(ChangeStep::moved_partitions)
        .next()
        .is_some()
    {
        statements.push("All present replicas of these partitions are in sync.".to_owned());
    }
    statements
}

fn undo_text(plan: &ChangePlan) -> &'static str {
    let deletes = plan.warnings.iter().any(|warning| {
        matches!(
            warning,
            ChangeWarning::DeletesRecords | ChangeWarning::DeletesRemoteRecords
        )
    });

    if deletes {
        "An undo can restore the setting, but deleted records do not return."
    } else if plan.can_undo() {
        "The change can be undone."
    } else if plan.tanist_setting().is_some() {
        "Another change can restore the setting."
    } else {
        "The change cannot be undone."
    }
}

/// Returns a statement for each broker with an open incident. The metadata does not show all of
/// them, because Kafka lists a broker with a gray failure as active.
fn open_outages(brokers: &BTreeMap<BrokerId, BrokerStatus>) -> Vec<String> {
    brokers
        .iter()
        .filter_map(|(broker, status)| Some(past_problem(status.outage.as_ref()?.cause, *broker)))
        .take(BROKERS_NAMED_MAX)
        .map(|problem| format!("An incident is still open: {problem}."))
        .collect()
}

fn request_text(request: &ChangeRequest) -> String {
    match request {
        ChangeRequest::Replicas { .. } => "change how many replicas a topic has".to_owned(),
        ChangeRequest::Partitions { .. } => "add partitions to a topic".to_owned(),
        ChangeRequest::Setting { .. } => "change a setting of a topic".to_owned(),
        ChangeRequest::BrokerSetting { .. } => "change a setting of brokers".to_owned(),
        ChangeRequest::TanistSetting { .. } => "change a setting of Tanist".to_owned(),
        ChangeRequest::Drain { broker } => format!("move all replicas away from {broker}"),
        ChangeRequest::Return { broker } => format!("move replicas back to {broker}"),
        ChangeRequest::Demote { brokers, .. } => {
            format!("move the leadership away from {}", broker_list(brokers))
        }
        ChangeRequest::Promote { brokers } => {
            format!("move the leadership back to {}", broker_list(brokers))
        }
        ChangeRequest::Balance { .. } => "spread the load over the brokers".to_owned(),
        ChangeRequest::Create { partitions, .. } => format!(
            "create a topic with {}",
            count_text(*partitions, "partition")
        ),
        ChangeRequest::Reassign { .. } => "give partitions other leaders or replicas".to_owned(),
        ChangeRequest::Undo { .. } => "undo an earlier change".to_owned(),
        ChangeRequest::Recover { .. } => {
            "elect the best surviving replica of partitions without a leader".to_owned()
        }
    }
}

/// Returns the values before and after the change.
fn differences(plan: &ChangePlan) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    let mut moved = BTreeSet::new();
    let is_known = !plan.warnings.contains(&ChangeWarning::OldValueUnknown);
    for step in &plan.steps {
        match step {
            ChangeStep::Reassign { partitions } | ChangeStep::MoveLeaders { partitions } => {
                for change in partitions {
                    moved.insert(change.partition);
                    if change.from.len() != change.to.len() {
                        lines.insert(format!(
                            "The replicas of a partition change from {} to {}.",
                            change.from.len(),
                            change.to.len()
                        ));
                    }
                }
            }
            // Skip the settings of a change that has a clean-up step. They are only its temporary
            // replication throttle.
            ChangeStep::ChangeSettings { settings } if plan.finally.is_none() => {
                for setting in settings {
                    let from = if is_known {
                        setting
                            .from
                            .as_deref()
                            .or(plan.preview.old_default.as_deref())
                    } else {
                        Some("unknown")
                    };
                    lines.insert(setting_text(&setting.name, from, setting.to.as_deref()));
                }
            }
            ChangeStep::ChangeTanist { name, from, to } => {
                lines.insert(setting_text(name, from.as_deref(), to.as_deref()));
            }
            ChangeStep::AddPartitions {
                existing, replicas, ..
            } => {
                lines.insert(format!(
                    "The topic has {}, and gets {} more.",
                    count_text(*existing, "partition"),
                    replicas.len()
                ));
            }
            ChangeStep::ChangeSettings { .. }
            | ChangeStep::CancelReassignments { .. }
            | ChangeStep::Recover { .. }
            | ChangeStep::CreateTopic(_) => {}
        }
    }

    if !moved.is_empty() {
        lines.insert(format!(
            "The change concerns {}.",
            count_text(moved.len(), "partition")
        ));
    }
    lines
}

/// Returns what a recovery loses. Empty for other changes.
fn recovery_statements(plan: &ChangePlan) -> Vec<String> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for recovery in plan.recoveries() {
        let loss = match recovery.best.loss {
            Loss::Nothing => "the new leader has all acknowledged records",
            Loss::AtLeast(_) => "acknowledged records are lost for good",
            Loss::Unknown => "it is not known whether acknowledged records are lost",
        };
        *counts.entry(loss).or_default() += 1;

        let transactions = recovery.best.replica.open_transactions.as_ref();
        if transactions.is_some_and(|open| !open.is_empty()) {
            *counts
                .entry("an open transaction can block consumers")
                .or_default() += 1;
        }
    }

    counts
        .into_iter()
        .map(|(fact, count)| format!("For {}, {fact}.", count_text(count, "partition")))
        .collect()
}

fn setting_text(name: &str, from: Option<&str>, to: Option<&str>) -> String {
    // The names of settings are safe to show, because Tanist changes only settings that it knows.
    // The exception is a setting about a person, whose name contains the person's name.
    if PersonSetting::from_name(name).is_some() {
        return "The access of a person changes.".to_owned();
    }
    format!(
        "{name} changes from {} to {}.",
        value_text(from),
        value_text(to)
    )
}

fn value_text(value: Option<&str>) -> &str {
    let Some(value) = value else {
        return "its default";
    };

    let is_plain = value
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || ".,-".contains(letter));
    if is_plain && value.len() <= VALUE_CHARS_MAX {
        value
    } else {
        "a text that is not shown"
    }
}

fn brokers_down(metadata: Option<&ClusterMetadata>) -> String {
    let Some(metadata) = metadata else {
        return "It is not known whether brokers are down.".to_owned();
    };

    let down: BTreeSet<_> = metadata
        .brokers
        .iter()
        .filter(|(_, known)| known.state != BrokerState::Active)
        .map(|(broker, _)| *broker)
        .collect();
    if down.is_empty() {
        "Kafka lists all brokers as active.".to_owned()
    } else {
        format!("Kafka does not list {} as active.", broker_list(&down))
    }
}

fn concern(warning: &ChangeWarning) -> Option<&'static str> {
    Some(match warning {
        ChangeWarning::DeletesRecords | ChangeWarning::DeletesRemoteRecords => {
            "Kafka deletes records that cannot be restored"
        }
        ChangeWarning::UncleanElections | ChangeWarning::ForgetsCompleteReplicas { .. } => {
            "records can be lost when a leader fails"
        }
        ChangeWarning::NoReplicaToSpare { .. } => "writes fail as soon as one replica is lost",
        ChangeWarning::FewerAcks | ChangeWarning::FewerReplicas { .. } => {
            "fewer replicas have each acknowledged record"
        }
        ChangeWarning::DiskFills { .. } => "a disk fills up",
        ChangeWarning::RefusesLargeBatches | ChangeWarning::RefusesTimestamps => {
            "some producers get errors"
        }
        ChangeWarning::ManyFiles => "brokers can run out of open files",
        ChangeWarning::KeysMoveToOtherPartitions => {
            "records with the same key go to another partition"
        }
        ChangeWarning::StopsStreams { .. } | ChangeWarning::MayStopStreams { .. } => {
            "a Kafka Streams application can stop"
        }
        ChangeWarning::EndsFailover => "failed leaders are no longer replaced",
        _ => return None,
    })
}
