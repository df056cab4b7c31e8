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
    use ChangeWarning as W;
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

    let concern = |warning: &ChangeWarning| match warning {
        W::DeletesRecords => Some(Concern::Deletes),
        W::UncleanElections | W::ForgetsCompleteCopies { .. } => Some(Concern::LosesRecords),
        W::NoCopyToSpare { .. } => Some(Concern::NoSpareCopy),
        W::FewerCopies | W::FewerReplicas { .. } => Some(Concern::FewerCopies),
        W::DiskFills { .. } => Some(Concern::FullDisk),
        W::RefusesLargeBatches | W::RefusesTimestamps => Some(Concern::RefusedRecords),
        W::ManyFiles => Some(Concern::ManyFiles),
        W::KeysMoveToOtherPartitions => Some(Concern::MovedKeys),
        W::EndsFailover => Some(Concern::NoFailover),
        _ => None,
    };

    let concerns: BTreeSet<Concern> = plan.warnings.iter().filter_map(concern).collect();
    let undo = if plan.can_undo() {
        Statement::CanBeUndone
    } else {
        Statement::CannotBeUndone
    };
    let copied = plan.preview.bytes.map(|bytes| Statement::CopiesData {
        gigabytes: bytes.div_ceil(1_000_000_000),
    });

    let statements = concerns
        .into_iter()
        .map(Statement::Concern)
        .chain([undo])
        .chain(copied)
        .collect();
    ReviewBrief {
        changes: vec![PlannedChange::Requested(requested)],
        statements: prioritize(statements),
        brokers: Vec::new(),
        rule_check: None,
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
        let seen = || {
            finding
                .votes
                .values()
                .filter_map(|vote| vote.gray_failure)
                .filter(|seen| seen.kind == finding.kind)
        };
        let failure = Statement::GrayFailure {
            broker,
            kind: finding.kind,
            nodes: count(seen().count()),
            voters,
        };

        let is_certain = voters / 2 < count(seen().filter(|seen| seen.is_certain).count());
        return [failure]
            .into_iter()
            .chain((!is_certain).then_some(Statement::UncertainCause))
            .collect();
    }

    let votes = |ballot: Ballot| {
        count(
            finding
                .votes
                .values()
                .filter(|vote| vote.ballot == ballot)
                .count(),
        )
    };

    let mut statements = vec![Statement::Unreachable {
        broker,
        nodes: votes(Ballot::Unreachable),
        voters,
    }];
    let reachable = votes(Ballot::Reachable);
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

fn reachable_again(broker: BrokerId, snapshot: &Snapshot) -> Statement {
    let reports = snapshot
        .reports
        .values()
        .filter_map(|received| received.report.brokers.get(&broker));
    let reachable = reports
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
        let known = || {
            partitions
                .iter()
                .filter_map(|id| snapshot.topology.partitions.get(id))
        };
        let lags: Option<Vec<u64>> = partitions
            .iter()
            .map(|id| records_behind(broker, *id, snapshot))
            .collect();

        if known().any(|partition| !partition.isr.contains(&broker)) {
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

    if let (Some(failed), false) = (failed, same_rack.is_empty()) {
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
    let unregisters = plan.steps.iter().filter_map(|step| match step.action {
        Action::Unregister { broker } => Some(Statement::NeedsRestart { broker }),
        _ => None,
    });
    let mut statements: Vec<Statement> = unregisters.collect();
    if let Some(finding) = finding.filter(|finding| finding.unreachable_brokers > 1) {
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
    let is_current = |end: &LogEnd| {
        end.leader_epoch
            .is_none_or(|epoch| epoch == partition.leader_epoch)
    };
    let offset = |replica| {
        Some(
            snapshot
                .log_ends
                .get(&id, replica)
                .filter(is_current)?
                .offset
                .0,
        )
    };

    Some(offset(partition.leader?)?.saturating_sub(offset(broker)?))
}

fn share_rack(one: BrokerId, other: BrokerId, snapshot: &Snapshot) -> bool {
    let rack = |id| {
        snapshot
            .topology
            .brokers
            .get(&id)
            .and_then(|known| known.rack.as_ref())
    };
    rack(one).is_some() && rack(one) == rack(other)
}
