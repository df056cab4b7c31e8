//! Plans in sentences for the language model, which holds them against the house rules.
//!
//! People get short lists. A rule can be about any broker or topic, so the model gets longer ones.

use std::collections::BTreeSet;

use tanist_model::basics::ids::{BrokerId, TopicId};
use tanist_model::change::plan::{ChangePlan, ChangeStep};
use tanist_model::failover::plan::Plan;
use tanist_model::kafka::metadata::ClusterMetadata;

use crate::render::change::plan::{costs, plan_lines, safety};
use crate::render::change::requests::request_text;
use crate::render::formatting::{count_text, escape, join_commas, utc_minute_text};

/// The model sees the names of this many topics, and is told how many more there are.
const TOPICS_MAX: usize = 100;

/// The brokers to which a change gives work.
pub struct Receivers {
    pub leaders: BTreeSet<BrokerId>,
    pub replicas: BTreeSet<BrokerId>,
    /// The topics whose existing partitions these brokers get.
    topics: BTreeSet<TopicId>,
}

impl Receivers {
    pub fn of(plan: &ChangePlan, metadata: &ClusterMetadata) -> Self {
        let mut leaders = BTreeSet::new();
        let mut replicas = BTreeSet::new();
        let mut topics = BTreeSet::new();
        for step in &plan.steps {
            let new_partitions = match step {
                ChangeStep::Reassign { partitions } | ChangeStep::MoveLeaders { partitions } => {
                    for moved in partitions {
                        let now = metadata
                            .partitions
                            .get(&moved.partition)
                            .and_then(|partition| partition.leader);
                        leaders.extend(moved.to.first().filter(|leader| Some(**leader) != now));
                        replicas.extend(moved.added());
                        topics.insert(moved.partition.topic);
                    }
                    continue;
                }
                ChangeStep::Recover { partitions } => {
                    for recovery in partitions {
                        leaders.insert(recovery.new_leader());
                        topics.insert(recovery.partition.topic);
                    }
                    continue;
                }
                ChangeStep::AddPartitions { replicas, .. } => replicas,
                ChangeStep::CreateTopic(topic) => &topic.replicas,
                ChangeStep::CancelReassignments { .. }
                | ChangeStep::ChangeSettings { .. }
                | ChangeStep::ChangeTanist { .. } => {
                    continue;
                }
            };

            leaders.extend(new_partitions.iter().filter_map(|brokers| brokers.first()));
            replicas.extend(new_partitions.iter().flatten());
        }

        Self {
            leaders,
            replicas,
            topics,
        }
    }
}

/// Returns what people see before they approve a change, and the brokers and topics that it
/// concerns.
pub fn change_description(plan: &ChangePlan, metadata: &ClusterMetadata) -> Vec<String> {
    let Receivers {
        leaders,
        replicas,
        topics,
    } = Receivers::of(plan, metadata);

    // Leave out three kinds of lines, except for a recovery. The new leaders are added below with
    // their racks, and `change_figures` gives the costs and the safety.
    let facts = plan_lines(plan, None, metadata)
        .into_iter()
        .filter(|(label, _)| {
            plan.request.is_recovery() || !matches!(*label, "leaders" | "costs" | "safety")
        });
    let mut lines = vec![request_text(&plan.request)];
    lines.extend(facts.map(|(label, line)| format!("{label}: {}", line.plain())));
    lines.extend(brokers_line("get leadership", &leaders, metadata));
    lines.extend(brokers_line("get new replicas", &replicas, metadata));
    lines.extend(topics_line(&topics, metadata));
    lines
}

/// Returns the names of the racks and topics that a failover or a failback concerns.
pub fn leader_moves_description(plan: &Plan, metadata: &ClusterMetadata) -> Vec<String> {
    let leaders = plan.elections().map(|moved| moved.new_leader).collect();
    let topics = plan
        .moves()
        .flat_map(|moved| moved.partitions.iter().map(|id| id.topic))
        .collect();

    brokers_line("get leadership", &leaders, metadata)
        .into_iter()
        .chain(topics_line(&topics, metadata))
        .collect()
}

/// Returns what a change moves, and how safe partitions are afterwards. These sentences contain no
/// names, so the model gets them with and without house rules.
pub fn change_figures(plan: &ChangePlan, metadata: Option<&ClusterMetadata>) -> Vec<String> {
    let mut lines = vec![format!("Costs: {}.", costs(plan).join("; "))];
    if let Some(metadata) = metadata
        && let Some(safety) = safety(plan, metadata)
    {
        lines.push(format!("Afterwards, the partitions have {safety}."));

        let racks: BTreeSet<_> = metadata
            .brokers
            .values()
            .filter_map(|known| known.rack.as_ref())
            .collect();
        let mut cluster = format!(
            "The cluster has {}",
            count_text(metadata.brokers.len(), "broker")
        );
        if !racks.is_empty() {
            cluster += &format!(" in {}", count_text(racks.len(), "rack"));
        }
        if let Some((before, _)) = plan.preview.racks {
            cluster += &format!(
                ". So far, each of these partitions is in at least {}",
                count_text(before, "rack")
            );
        }
        lines.push(cluster + ".");
    }
    lines
}

fn brokers_line(
    get: &str,
    brokers: &BTreeSet<BrokerId>,
    metadata: &ClusterMetadata,
) -> Option<String> {
    let name = |broker: &BrokerId| match metadata
        .brokers
        .get(broker)
        .and_then(|known| known.rack.as_ref())
    {
        Some(rack) => format!("{broker} (rack {})", escape(&rack.0)),
        None => broker.to_string(),
    };
    (!brokers.is_empty()).then(|| {
        format!(
            "These brokers {get}: {}",
            join_commas(brokers.iter().map(name))
        )
    })
}

fn topics_line(topics: &BTreeSet<TopicId>, metadata: &ClusterMetadata) -> Option<String> {
    let names = topics
        .iter()
        .filter_map(|id| metadata.topics.get(id))
        .take(TOPICS_MAX)
        .map(|topic| escape(&topic.name));
    let more = topics.len().saturating_sub(TOPICS_MAX);
    let rest = (more > 0).then(|| format!("and {}", count_text(more, "more topic")));
    (!topics.is_empty()).then(|| format!("Topics: {}", join_commas(names.chain(rest))))
}

/// Returns a time such as "Friday 2026-12-25 14:03 UTC".
pub fn weekday_and_time(wall_ms: u64) -> String {
    let time = i64::try_from(wall_ms)
        .ok()
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    format!(
        "{} {} UTC",
        time.unwrap_or_default().strftime("%A"),
        utc_minute_text(wall_ms)
    )
}
