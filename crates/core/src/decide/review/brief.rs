//! Writes down what the language model is asked about a plan that moves leaders.
//!
//! Names of topics, racks and listeners are counted and compared, but never copied: cluster users
//! could hide instructions for the model in them. Only house rules need them (`rules.rs`). Brokers
//! and nodes have numbers, so the model and people can call them the same.
//!
//! Every list has a limit, so the question does not grow with the cluster.

use std::collections::BTreeSet;

use super::candidates::about_candidates;
use super::rules::plan_rule_check;
use crate::decide::plan::write_rate;
use crate::decide::policy::Policy;
use tanist_model::broker_record::EARLIER_OUTAGES_MAX;
use tanist_model::finding::{Ballot, Finding, FindingKind};
use tanist_model::ids::BrokerId;
use tanist_model::observation::ClientTraffic;
use tanist_model::plan::{Action, Origin, Plan};
use tanist_model::review::ReviewBrief;
use tanist_model::snapshot::Snapshot;
use tanist_text::render::formatting::{count_text, duration_text, join_and};
use tanist_text::render::sentences;

/// How many brokers a list names before it only counts them.
const BROKERS_NAMED_MAX: usize = 5;

/// Returns what the language model is asked about a plan. `wall_ms` is in milliseconds since 1970
/// UTC, and matters only for house rules.
pub fn build_brief(
    finding: Option<&Finding>,
    plan: &Plan,
    snapshot: &Snapshot,
    policy: &Policy,
    wall_ms: u64,
) -> ReviewBrief {
    let mut statements = Vec::new();
    if let Some(finding) = finding {
        statements.extend(about_failure(finding, snapshot));
        statements.push(last_day(finding.broker, snapshot));
        statements.push(cost_of_waiting(finding, snapshot));
        for (other, kind) in plan.also_failed.iter().take(BROKERS_NAMED_MAX) {
            let problem = kind.problem(&other.to_string());
            statements.push(format!(
                "A majority also sees that {problem}. {} {}",
                probes(*other, snapshot),
                last_day(*other, snapshot)
            ));
        }
    } else if let Origin::Failback { broker, .. } = plan.origin {
        statements.extend(about_recovery(broker, snapshot));
        statements.push(last_day(broker, snapshot));
        statements.push("Waiting costs little: other brokers lead its partitions.".to_owned());
    }

    statements.extend(about_candidates(plan, snapshot));
    statements.extend(isr_afterwards(plan, snapshot));
    statements.extend(about_side_effects(plan, snapshot));

    ReviewBrief {
        plan: plan_text(plan),
        statements,
        rule_check: plan_rule_check(plan, &snapshot.topology, policy, wall_ms),
        doubts: policy.llm.doubts,
    }
}

/// Returns the brokers that a plan chooses as leaders.
pub fn new_leaders(plan: &Plan) -> BTreeSet<BrokerId> {
    plan.choices
        .iter()
        .filter_map(|choice| choice.chosen)
        .collect()
}

/// Returns "b1, b2 and b3", or "b1, b2, b3, b4, b5 and 35 other brokers".
pub(super) fn broker_list(brokers: &BTreeSet<BrokerId>) -> String {
    let mut items: Vec<String> = brokers
        .iter()
        .take(BROKERS_NAMED_MAX)
        .map(ToString::to_string)
        .collect();
    if brokers.len() > BROKERS_NAMED_MAX {
        items.push(count_text(
            brokers.len() - BROKERS_NAMED_MAX,
            "other broker",
        ));
    }
    join_and(items)
}

fn failed_brokers(plan: &Plan) -> BTreeSet<BrokerId> {
    plan.failed_brokers().map(|(broker, _)| broker).collect()
}

fn plan_text(plan: &Plan) -> String {
    let mut parts = Vec::new();
    let failed = failed_brokers(plan);
    let leaders = new_leaders(plan);
    if !leaders.is_empty() {
        let leaders = broker_list(&leaders);
        parts.push(if failed.is_empty() {
            format!("make {leaders} lead again")
        } else {
            format!("replace leader {} with {leaders}", broker_list(&failed))
        });
    }

    let mut removed = BTreeSet::new();
    for step in &plan.steps {
        match step.action {
            Action::RemoveFromIsr { broker, .. } => {
                removed.insert(broker);
            }
            Action::Unregister { broker } => parts.push(format!("unregister {broker}")),
            Action::Isolate { broker } => {
                parts.push(format!("disconnect the clients that wait for {broker}"))
            }
            Action::ReorderAndElect { .. } | Action::ElectPreferred { .. } | Action::Change(_) => {}
        }
    }
    if !removed.is_empty() {
        parts.push(format!("take {} out of the ISR", broker_list(&removed)));
    }

    if parts.is_empty() {
        return "restore the replicas of partitions".to_owned();
    }
    parts.join(", and ")
}

fn about_failure(finding: &Finding, snapshot: &Snapshot) -> Vec<String> {
    let broker = finding.broker;
    let mut agreeing = 0;
    let mut certain = 0;
    let mut votes = Vec::new();
    for (node, vote) in &finding.votes {
        let gray = vote.gray_failure.filter(|seen| seen.kind == finding.kind);
        agreeing += usize::from(gray.is_some() || vote.ballot == Ballot::Unreachable);
        certain += usize::from(gray.is_some_and(|seen| seen.is_certain));

        let mut text = sentences::vote(*node, vote);
        if vote.ballot != Ballot::NoReport {
            text += &format!(" (reported {} ago)", duration_text(vote.age));
        }
        votes.push(text);
    }

    let voters = snapshot.voters.len();
    let problem = finding.kind.problem(&broker.to_string());
    let mut statements = vec![
        format!("{agreeing} of {voters} nodes see that {problem}."),
        format!("Their probes of {broker}: {}.", votes.join("; ")),
    ];

    // That the broker follows the metadata log and gets records says nothing about a gray failure.
    if let Some(signs) = sentences::gray_evidence(finding) {
        statements.push(format!("About {broker}: {signs}."));
        if certain <= voters / 2 {
            statements.push("The same signs can have a harmless cause.".to_owned());
        }
    } else {
        statements.push(format!(
            "About {broker}: {}.",
            sentences::catch_up(&finding.catch_up)
        ));
        statements.push(match finding.client_traffic {
            ClientTraffic::Active(_) => format!("Clients still write to {broker}."),
            ClientTraffic::None | ClientTraffic::Stopped => {
                format!("No records of clients reach {broker}.")
            }
            ClientTraffic::Unknown => format!("It is not known whether clients reach {broker}."),
        });
    }

    if finding.unreachable_brokers > 1 {
        statements.push(format!(
            "{} brokers are unreachable at the same time.",
            finding.unreachable_brokers
        ));
    }
    statements
}

fn about_recovery(broker: BrokerId, snapshot: &Snapshot) -> Vec<String> {
    let mut statements = Vec::new();
    let record = snapshot.constraints.brokers.get(&broker);
    if let Some(outage) = record.and_then(|record| record.outage.as_ref()) {
        let ago = duration_text(snapshot.taken_at.since(outage.failed_at));
        let problem = outage.cause.problem(&broker.to_string());
        statements.push(format!(
            "The outage of {broker} began {ago} ago. The diagnosis was: {problem}."
        ));
    }
    if snapshot.may_lead(broker).is_suspected() {
        statements.push(format!(
            "Its failure shows only while it leads, so {broker} first gets one partition as a \
             trial."
        ));
    }

    statements.push(probes(broker, snapshot));
    statements
}

fn probes(broker: BrokerId, snapshot: &Snapshot) -> String {
    let mut probes = Vec::new();
    for node in &snapshot.voters {
        let received = snapshot.reports.get(node);
        probes.push(
            match received.and_then(|received| received.report.brokers.get(&broker)) {
                Some(seen) => format!(
                    "{node} {} for {}",
                    sentences::reachability(seen.reachability),
                    duration_text(seen.unchanged_for)
                ),
                None => format!("{node} sent no report"),
            },
        );
    }
    format!("The nodes' probes of {broker}: {}.", probes.join("; "))
}

fn last_day(broker: BrokerId, snapshot: &Snapshot) -> String {
    let earlier = snapshot.earlier_outages(broker);
    let Some(last) = earlier.last() else {
        return format!("No earlier outage of {broker} is known in the last 24 h.");
    };

    let at_least = if earlier.len() >= EARLIER_OUTAGES_MAX {
        "at least "
    } else {
        ""
    };
    format!(
        "{broker} has had {at_least}{} in the last 24 h, restarts included. The last one began \
         {} ago.",
        count_text(earlier.len(), "earlier outage"),
        duration_text(snapshot.taken_at.since(*last))
    )
}

fn cost_of_waiting(finding: &Finding, snapshot: &Snapshot) -> String {
    let broker = finding.broker;
    let mut records_per_s = 0_u64;
    for (id, partition) in &snapshot.topology.partitions {
        if partition.leader == Some(broker) {
            records_per_s =
                records_per_s.saturating_add(write_rate(id, partition.leader, snapshot));
        }
    }
    let traffic = match records_per_s {
        0 => "no known traffic".to_owned(),
        records => format!("about {} a second", count_text(records, "record")),
    };

    let kafka_alone = match finding.kind {
        FindingKind::SlowFollower => "drops it from the ISR later, by default after 30 s",
        FindingKind::BrokerCrashed | FindingKind::BrokerUnresponsive => {
            "elects later, by default after 9 s"
        }
        _ => "elects only if its heartbeats stop",
    };
    let isrs = snapshot
        .loads
        .get(&broker)
        .map_or(0, |load| load.shared_isrs);
    format!(
        "Cost of waiting: {broker} leads {} with {traffic}, and is in {}. Kafka alone \
         {kafka_alone}.",
        count_text(finding.partitions_led, "partition"),
        count_text(isrs, "ISR")
    )
}

/// Describes the partition that has the fewest replicas to spare once the failed brokers are out.
fn isr_afterwards(plan: &Plan, snapshot: &Snapshot) -> Option<String> {
    let failed = failed_brokers(plan);
    let topology = &snapshot.topology;
    let moves = plan.steps.iter().flat_map(|step| step.action.moves());

    let mut sizes = BTreeSet::new();
    for id in moves.flat_map(|moved| moved.partitions.iter()) {
        if let Some(partition) = topology.partitions.get(&id) {
            let in_sync = partition.isr.difference(&failed).count();
            sizes.insert((in_sync, partition.min_isr(topology.topics.get(&id.topic))));
        }
    }

    // An unknown minimum counts as leaving nothing to spare.
    let (in_sync, minimum) = sizes.into_iter().min_by_key(|(in_sync, minimum)| {
        in_sync.cast_signed() - minimum.unwrap_or(*in_sync).cast_signed()
    })?;
    Some(isr_statement(in_sync, minimum))
}

pub(super) fn isr_statement(in_sync: usize, minimum: Option<usize>) -> String {
    let effect = match minimum {
        Some(minimum) if in_sync >= minimum => {
            format!("That is enough for min.insync.replicas={minimum}")
        }
        Some(minimum) => format!("That is below min.insync.replicas={minimum}, so acks=all fails"),
        None => "Its min.insync.replicas is not known".to_owned(),
    };
    format!(
        "Afterwards, the weakest partition has {} in the ISR. {effect}.",
        count_text(in_sync, "working replica")
    )
}

fn about_side_effects(plan: &Plan, snapshot: &Snapshot) -> Vec<String> {
    let mut statements = Vec::new();
    let left: usize = plan
        .left_in_isr
        .iter()
        .map(|left| left.partitions.len())
        .sum();
    if left > 0 {
        statements.push(format!(
            "In {}, a failed broker stays in the ISR until Kafka removes it.",
            count_text(left, "partition")
        ));
    }

    for step in &plan.steps {
        if let Action::Unregister { broker } = step.action {
            statements.push(format!("{broker} must restart before it can serve again."));
        }
    }

    let at_risk = plan.records_at_risk.iter().map(|risk| risk.records);
    let records = at_risk.clone().flatten().fold(0, u64::saturating_add);
    if records > 0 {
        statements.push(at_risk_statement(records));
    }
    if at_risk.into_iter().any(|records| records.is_none()) {
        statements.push(
            "For some partitions, the possible loss of acks=1 records is not known.".to_owned(),
        );
    }

    if !snapshot.reassigning.is_empty() {
        statements.push(format!(
            "A reassignment of {} is in progress.",
            count_text(snapshot.reassigning.len(), "partition")
        ));
    }
    statements
}

pub(super) fn at_risk_statement(records: u64) -> String {
    format!(
        "The new leaders still lack up to {}. Those written with acks=1 can be lost.",
        count_text(records, "record")
    )
}
