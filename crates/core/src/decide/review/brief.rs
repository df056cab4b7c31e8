//! Writes down what the language model is asked about a plan.
//!
//! Names of topics, racks and listeners are counted and compared, but never copied: cluster users
//! could hide instructions for the model in them. Only house rules need them (`rules.rs`).

use std::collections::{BTreeMap, BTreeSet};

use crate::decide::count;
use tanist_model::change::{ChangePlan, ChangeRequest, ChangeWarning};
use tanist_model::finding::{Ballot, Finding};
use tanist_model::ids::{BrokerId, PartitionId};
use tanist_model::observation::{ClientTraffic, LogEnd, MetadataLagState, Reachability};
use tanist_model::plan::{Action, Origin, Plan};
use tanist_model::review::{
    Concern, PlannedChange, RequestedChange, ReviewBrief, STATEMENTS_MAX, Sign, Statement,
};
use tanist_model::snapshot::Snapshot;
use tanist_model::topology::Partition;

/// Which partitions each new leader gets.
type NewLeaders = BTreeMap<BrokerId, BTreeSet<PartitionId>>;

/// Returns what the language model is asked about a plan.
pub fn build_brief(finding: Option<&Finding>, plan: &Plan, snapshot: &Snapshot) -> ReviewBrief {
    let leaders = new_leaders(plan);
    let mut statements = Vec::new();
    match (finding, &plan.origin) {
        (Some(finding), _) => statements.extend(about_failed_broker(finding, snapshot)),
        (None, Origin::Failback { broker, .. }) => {
            statements.push(reachable_again(*broker, snapshot))
        }
        (
            None,
            Origin::Finding { .. }
            | Origin::Undo { .. }
            | Origin::Isolation { .. }
            | Origin::Change { .. },
        ) => {}
    }

    let failed = finding.map(|finding| finding.broker);
    statements.extend(about_new_leaders(&leaders, failed, snapshot));
    statements.extend(about_side_effects(finding, plan, snapshot));

    let partitions: BTreeSet<&PartitionId> = leaders.values().flatten().collect();
    if !partitions.is_empty() {
        statements.push(Statement::MovesPartitions {
            partitions: count(partitions.len()),
        });
    }

    let others = leaders
        .keys()
        .copied()
        .filter(|broker| Some(*broker) != failed);
    ReviewBrief {
        changes: changes(failed, plan, &leaders),
        statements: prioritize(statements),
        brokers: failed.into_iter().chain(others).collect(),
        rule_check: None,
    }
}

/// Returns what the language model is asked about a change before its first step.
pub fn build_change_brief(plan: &ChangePlan) -> ReviewBrief {
    let requested = match &plan.request {
        ChangeRequest::Replicas { .. } => RequestedChange::Replicas,
        ChangeRequest::Partitions { .. } => RequestedChange::Partitions,
        ChangeRequest::Setting { .. }
        | ChangeRequest::BrokerSetting { .. }
        | ChangeRequest::TanistSetting { .. } => RequestedChange::Setting,
        ChangeRequest::Drain { .. } => RequestedChange::Drain,
        ChangeRequest::Return { .. } => RequestedChange::Return,
        ChangeRequest::Demote { .. } => RequestedChange::Demote,
        ChangeRequest::Promote { .. } => RequestedChange::Promote,
        ChangeRequest::Balance { .. } => RequestedChange::Balance,
        ChangeRequest::Create { .. } => RequestedChange::Create,
        ChangeRequest::Reassign { .. } => RequestedChange::Reassign,
        ChangeRequest::Undo { .. } => RequestedChange::Undo,
    };

    let concerns: BTreeSet<Concern> = plan.warnings.iter().filter_map(concern).collect();
    let mut statements: Vec<Statement> = concerns.into_iter().map(Statement::Concern).collect();
    statements.push(if plan.can_undo() {
        Statement::CanBeUndone
    } else {
        Statement::CannotBeUndone
    });
    if let Some(bytes) = plan.preview.bytes {
        statements.push(Statement::CopiesData {
            gigabytes: bytes.div_ceil(1_000_000_000),
        });
    }

    ReviewBrief {
        changes: vec![PlannedChange::Requested(requested)],
        statements: prioritize(statements),
        brokers: Vec::new(),
        rule_check: None,
    }
}

fn concern(warning: &ChangeWarning) -> Option<Concern> {
    match warning {
        ChangeWarning::DeletesRecords => Some(Concern::Deletes),
        ChangeWarning::UncleanElections | ChangeWarning::ForgetsCompleteCopies { .. } => {
            Some(Concern::LosesRecords)
        }
        ChangeWarning::NoCopyToSpare { .. } => Some(Concern::NoSpareCopy),
        ChangeWarning::FewerCopies | ChangeWarning::FewerReplicas { .. } => {
            Some(Concern::FewerCopies)
        }
        ChangeWarning::DiskFills { .. } => Some(Concern::FullDisk),
        ChangeWarning::RefusesLargeBatches | ChangeWarning::RefusesTimestamps => {
            Some(Concern::RefusedRecords)
        }
        ChangeWarning::ManyFiles => Some(Concern::ManyFiles),
        ChangeWarning::KeysMoveToOtherPartitions => Some(Concern::MovedKeys),
        ChangeWarning::EndsFailover => Some(Concern::NoFailover),
        _ => None,
    }
}

fn new_leaders(plan: &Plan) -> NewLeaders {
    let mut leaders = NewLeaders::new();
    for choice in &plan.choices {
        if let Some(chosen) = choice.chosen {
            leaders
                .entry(chosen)
                .or_default()
                .extend(choice.partitions.iter());
        }
    }
    leaders
}

fn changes(failed: Option<BrokerId>, plan: &Plan, leaders: &NewLeaders) -> Vec<PlannedChange> {
    let to: Vec<BrokerId> = leaders.keys().copied().collect();
    let whole_broker = plan.steps.iter().find_map(|step| match &step.action {
        Action::RemoveFromIsr { broker, .. } => {
            Some(PlannedChange::RemoveFromIsr { broker: *broker })
        }
        Action::Unregister { broker } => Some(PlannedChange::Unregister { broker: *broker }),
        Action::Isolate { broker } => Some(PlannedChange::Isolate { broker: *broker }),
        Action::ReorderAndElect { .. } | Action::ElectPreferred { .. } | Action::Change(_) => None,
    });

    let new_leaders = match failed {
        _ if to.is_empty() => None,
        Some(from) => Some(PlannedChange::ReplaceLeader { from, to }),
        None => Some(PlannedChange::RestoreLeaders { to }),
    };
    whole_broker.into_iter().chain(new_leaders).collect()
}

fn about_failed_broker(finding: &Finding, snapshot: &Snapshot) -> Vec<Statement> {
    let broker = finding.broker;
    let voters = count(snapshot.voters.len());

    // That the broker answers and gets records is no reason against such a plan: it does so in
    // every gray failure.
    if finding.kind.is_gray() {
        return about_gray_failure(finding, voters);
    }

    let mut statements = vec![Statement::Unreachable {
        broker,
        nodes: count_votes(finding, Ballot::Unreachable),
        voters,
    }];
    let reachable = count_votes(finding, Ballot::Reachable);
    if reachable > 0 {
        statements.push(Statement::StillReachable {
            broker,
            nodes: reachable,
            voters,
        });
    }

    statements.push(match finding.catch_up.state {
        MetadataLagState::Lagging(_) | MetadataLagState::Missing => {
            Statement::LagsInMetadata { broker }
        }
        MetadataLagState::CaughtUp if finding.catch_up.records_since_unreachable > 0 => {
            Statement::FollowsMetadata { broker }
        }
        MetadataLagState::CaughtUp | MetadataLagState::Unknown => {
            Statement::MetadataLagUnknown { broker }
        }
    });

    let waiting = snapshot
        .loads
        .get(&broker)
        .map_or(0, |load| load.shared_isrs);
    if waiting > 0 {
        statements.push(Statement::WritesWait {
            broker,
            partitions: waiting,
        });
    }

    statements.push(match finding.client_traffic {
        ClientTraffic::Active(_) => Statement::ClientsWrite { broker },
        ClientTraffic::None => Statement::NoClientWrites { broker },
        ClientTraffic::Unknown => Statement::ClientWritesUnknown { broker },
    });
    statements
}

fn about_gray_failure(finding: &Finding, voters: u32) -> Vec<Statement> {
    let seen: Vec<_> = finding
        .votes
        .values()
        .filter_map(|vote| vote.gray_failure)
        .filter(|seen| seen.kind == finding.kind)
        .collect();
    let mut statements = vec![Statement::GrayFailure {
        broker: finding.broker,
        kind: finding.kind,
        nodes: count(seen.len()),
        voters,
    }];

    let certain = count(seen.iter().filter(|seen| seen.is_certain).count());
    if certain <= voters / 2 {
        statements.push(Statement::UncertainCause);
    }

    statements
}

fn count_votes(finding: &Finding, ballot: Ballot) -> u32 {
    let votes = finding.votes.values().filter(|vote| vote.ballot == ballot);
    count(votes.count())
}

fn reachable_again(broker: BrokerId, snapshot: &Snapshot) -> Statement {
    let reachable = snapshot
        .reports
        .values()
        .filter_map(|received| received.report.brokers.get(&broker))
        .filter(|seen| seen.reachability == Reachability::Reachable)
        .count();
    Statement::ReachableAgain {
        broker,
        nodes: count(reachable),
        voters: count(snapshot.voters.len()),
    }
}

fn about_new_leaders(
    leaders: &NewLeaders,
    failed: Option<BrokerId>,
    snapshot: &Snapshot,
) -> Vec<Statement> {
    let mut in_sync = Vec::new();
    let mut not_in_sync = Vec::new();
    let mut unknown = Vec::new();
    let mut same_rack = Vec::new();
    let mut records_behind_max = 0;
    for (&broker, partitions) in leaders {
        let is_outside_isr = partitions
            .iter()
            .filter_map(|id| snapshot.topology.partitions.get(id))
            .any(|partition| !partition.isr.contains(&broker));
        let lags: Option<Vec<u64>> = partitions
            .iter()
            .map(|id| records_behind(broker, *id, snapshot))
            .collect();

        if is_outside_isr {
            not_in_sync.push(broker);
        } else if let Some(lags) = lags {
            in_sync.push(broker);
            records_behind_max = lags.into_iter().fold(records_behind_max, u64::max);
        } else {
            unknown.push(broker);
        }

        if failed.is_some_and(|failed| share_rack(broker, failed, snapshot)) {
            same_rack.push(broker);
        }
    }

    let mut statements = Vec::new();
    if !in_sync.is_empty() {
        statements.push(Statement::InSync {
            brokers: in_sync,
            records_behind_max,
        });
    }

    if !not_in_sync.is_empty() {
        statements.push(Statement::NotInSync {
            brokers: not_in_sync,
        });
    }

    if !unknown.is_empty() {
        statements.push(Statement::LagUnknown { brokers: unknown });
    }

    if let Some(failed) = failed
        && !same_rack.is_empty()
    {
        statements.push(Statement::SameRack {
            brokers: same_rack,
            failed,
        });
    }

    statements
}

fn about_side_effects(
    finding: Option<&Finding>,
    plan: &Plan,
    snapshot: &Snapshot,
) -> Vec<Statement> {
    let mut statements = Vec::new();
    for step in &plan.steps {
        if let Action::Unregister { broker } = step.action {
            statements.push(Statement::NeedsRestart { broker });
        }
    }

    if let Some(finding) = finding
        && finding.unreachable_brokers > 1
    {
        statements.push(Statement::SeveralUnreachable {
            brokers: finding.unreachable_brokers,
        });
    }

    let records = plan
        .records_at_risk
        .iter()
        .filter_map(|risk| risk.records)
        .fold(0, u64::saturating_add);
    if records > 0 {
        statements.push(Statement::RecordsAtRisk { records });
    }

    if !snapshot.reassigning.is_empty() {
        statements.push(Statement::Reassigning {
            partitions: count(snapshot.reassigning.len()),
        });
    }

    statements
}

/// Puts neutral statements last, because small models cite the first ones. If there are too many
/// statements, drops neutral ones first, then those for the plan, and never one against it.
pub(super) fn prioritize(mut statements: Vec<Statement>) -> Vec<Statement> {
    statements.sort_by_key(|statement| statement.sign() == Sign::Neutral);
    for sign in [Sign::Neutral, Sign::For] {
        while statements.len() > STATEMENTS_MAX
            && let Some(last) = statements
                .iter()
                .rposition(|statement| statement.sign() == sign)
        {
            statements.remove(last);
        }
    }
    statements
}

/// Returns how many records a replica lacked when its log end and the leader's were last read.
fn records_behind(broker: BrokerId, id: PartitionId, snapshot: &Snapshot) -> Option<u64> {
    let partition = snapshot.topology.partitions.get(&id)?;
    let leader_end = snapshot.log_ends.get(&id, partition.leader?)?;
    let own_end = snapshot.log_ends.get(&id, broker)?;
    if !is_current(leader_end, partition) || !is_current(own_end, partition) {
        return None;
    }

    Some(leader_end.offset.0.saturating_sub(own_end.offset.0))
}

fn is_current(end: LogEnd, partition: &Partition) -> bool {
    end.leader_epoch
        .is_none_or(|epoch| epoch == partition.leader_epoch)
}

fn share_rack(one: BrokerId, other: BrokerId, snapshot: &Snapshot) -> bool {
    let brokers = &snapshot.topology.brokers;
    match (brokers.get(&one), brokers.get(&other)) {
        (Some(one), Some(other)) => one.rack.is_some() && one.rack == other.rack,
        _ => false,
    }
}
