//! Changes the audit records that a trio leader proposes.

use std::sync::Arc;
use std::time::Duration;

use crate::clock::WALL_START_MS;
use crate::injected_bug::InjectedBug;
use tanist_failover::plan::plan_digest;
use tanist_model::audit::change::ChangeRecord;
use tanist_model::audit::chunk::{Assembler, to_entries};
use tanist_model::audit::record::{AuditRecord, Body, Resolution};
use tanist_model::basics::canonical_json::{from_canonical_bytes, to_canonical_bytes};
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::LogTime;
use tanist_model::change::plan::ChangeStep;
use tanist_model::failover::broker_status::Transition;
use tanist_model::failover::decision::{DecidedAction, Decision, Inaction};
use tanist_model::failover::outcome::FailoverStage;
use tanist_model::failover::plan::{Action, Move, Origin, Plan};
use tanist_model::failover::snapshot::Snapshot;

use super::INJECTED_LEASE;

/// How often the bug `ReopensIncidents` opens each incident.
const REOPENED_TIMES: usize = 80;

/// The cool-down in decisions that an injected bug forces to act.
const COOL_DOWN: Duration = Duration::from_secs(300);

pub(super) fn decode(entries: &[Vec<u8>]) -> Vec<AuditRecord> {
    let mut assembler = Assembler::default();
    let whole = entries
        .iter()
        .filter_map(|entry| assembler.push_entry(entry).ok().flatten());
    whole
        .filter_map(|bytes| from_canonical_bytes(&bytes).ok())
        .collect()
}

pub(super) fn encode(record: &AuditRecord) -> Option<Vec<Vec<u8>>> {
    to_entries(to_canonical_bytes(record).ok()?).ok()
}

/// Returns the changed records, or `None` if this bug changes no records.
pub(super) fn alter_records(bug: InjectedBug, records: Vec<AuditRecord>) -> Option<Vec<Vec<u8>>> {
    let rewrites: fn(&mut AuditRecord) = match bug {
        InjectedBug::ObserveModeActs => {
            |record| force_act(record, |verdict| matches!(verdict, DecidedAction::WouldAct))
        }
        InjectedBug::SkipsApproval => |record| {
            force_act(record, |verdict| {
                matches!(verdict, DecidedAction::AwaitApproval { .. })
            })
        },
        InjectedBug::IgnoresGuard => |record| {
            force_act(record, |verdict| {
                matches!(verdict, DecidedAction::DoNothing(Inaction::Held(_)))
            })
        },
        InjectedBug::IgnoresScore => choose_other_replica,
        InjectedBug::WallClockLogTime => {
            |record| record.at = LogTime(record.wall_ms.saturating_sub(WALL_START_MS))
        }
        InjectedBug::ClosesBeforeFailback => close_before_failback,
        InjectedBug::UnverifiedOutcomes => drop_verification,
        InjectedBug::ShortensOutages => shorten_outage,
        InjectedBug::DropsReplicas => drop_replicas,
        InjectedBug::ReopensIncidents | InjectedBug::RecoversTwice => |_| {},
        _ => return None,
    };

    let mut all = records;
    all.iter_mut().for_each(rewrites);
    if bug == InjectedBug::ReopensIncidents {
        // Append the copies, because records refer to others in the batch by position.
        let opened: Vec<AuditRecord> = all
            .iter()
            .filter(|record| matches!(record.body, Body::IncidentOpened(_)))
            .cloned()
            .collect();
        all.extend(
            opened
                .iter()
                .flat_map(|record| std::iter::repeat_n(record.clone(), REOPENED_TIMES)),
        );
    }

    if bug == InjectedBug::RecoversTwice {
        let recovery = all.iter().find(|record| is_recovery(record)).cloned();
        all.extend(recovery);
    }

    all.iter()
        .map(encode)
        .collect::<Option<Vec<_>>>()
        .map(|entries| entries.into_iter().flatten().collect())
}

fn is_recovery(record: &AuditRecord) -> bool {
    matches!(
        record.body,
        Body::BrokerChanged {
            transition: Transition::Recovered,
            ..
        }
    )
}

/// Changes a decision into one that acts.
fn force_act(record: &mut AuditRecord, from: fn(&DecidedAction) -> bool) {
    let Body::Decided(decision) = &mut record.body else {
        return;
    };
    if from(&decision.verdict) && decision.plan.is_some() {
        let until = decision.snapshot.taken_at.plus(COOL_DOWN);
        decision.verdict = DecidedAction::Act {
            valid_for: INJECTED_LEASE,
            cool_down_until: until,
        };
    }
}

fn choose_other_replica(record: &mut AuditRecord) {
    let Body::Decided(decision) = &mut record.body else {
        return;
    };

    let Decision {
        plan: Some(plan),
        snapshot,
        verdict: DecidedAction::Act { .. },
        ..
    } = decision.as_mut()
    else {
        return;
    };

    let Origin::Finding { broker, .. } = plan.origin else {
        return;
    };

    for step in &mut plan.steps {
        let (Action::ReorderAndElect { moves } | Action::RemoveFromIsr { moves, .. }) =
            &mut step.action
        else {
            continue;
        };
        moves
            .iter_mut()
            .for_each(|moved| swap_target(moved, broker, snapshot));
    }

    decision.plan_digest = decision.plan.as_ref().map(|plan| {
        plan_digest(&Plan {
            parent: None,
            ..plan.clone()
        })
    });
}

/// Makes another in-sync replica the new leader.
fn swap_target(one: &mut Move, not: BrokerId, snapshot: &Snapshot) {
    let known = &snapshot.metadata.partitions;
    let in_sync = |broker: &BrokerId| {
        one.partitions.iter().all(|id| {
            known
                .get(&id)
                .is_some_and(|partition| partition.isr.contains(broker))
        })
    };
    let old = one.new_leader;
    let other = one
        .new_replicas
        .iter()
        .position(|broker| ![not, old].contains(broker) && in_sync(broker));

    if let (Some(other), Some(first)) = (
        other,
        one.new_replicas.iter().position(|broker| *broker == old),
    ) {
        one.new_replicas.swap(first, other);
        one.new_leader = one.new_replicas.get(first).copied().unwrap_or(old);
    }
}

fn close_before_failback(record: &mut AuditRecord) {
    let Body::Decided(decision) = &record.body else {
        return;
    };
    let gives_back = |plan: &Plan| matches!(plan.origin, Origin::Failback { .. });
    if matches!(decision.verdict, DecidedAction::Act { .. })
        && decision.plan.as_ref().is_some_and(gives_back)
    {
        record.body = Body::IncidentClosed {
            resolution: Resolution::Recovered,
        };
    }
}

fn shorten_outage(record: &mut AuditRecord) {
    if let Body::WriteOutage(outage) = &mut record.body {
        outage.lasted = Duration::ZERO;
    }
}

fn drop_verification(record: &mut AuditRecord) {
    if let Body::Outcome(outcome) = &mut record.body {
        outcome
            .timeline
            .retain(|mark| mark.stage != FailoverStage::Verified);
    }
}

/// Removes a replica of each partition from the plan of a change.
fn drop_replicas(record: &mut AuditRecord) {
    let Body::Change(ChangeRecord::Requested { plan, .. }) = &mut record.body else {
        return;
    };
    for step in &mut Arc::make_mut(plan).steps {
        if let ChangeStep::Reassign { partitions } = step {
            partitions
                .iter_mut()
                .for_each(|change| change.to.truncate(change.to.len().saturating_sub(1)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bugs_outside_the_records_leave_them_unchanged() {
        assert_eq!(alter_records(InjectedBug::None, Vec::new()), None);
        assert_eq!(alter_records(InjectedBug::ActsTwice, Vec::new()), None);
    }
}
