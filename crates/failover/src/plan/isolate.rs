//! Plans `isolate.command`, which frees the clients that wait for a hung broker.
//!
//! New leaders do not help a producer that has sent a request to that broker. It waits until the
//! connection responds, closes or times out, and no request to Kafka closes it (decision 13).

use std::time::Duration;

use crate::policy::Policy;
use crate::votes::broker_observations;
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::finding::Finding;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{BrokerObservation, MetadataLagState};
use tanist_model::failover::plan::{Action, Origin, Plan, Precondition, Step, StepCondition};
use tanist_model::failover::snapshot::Snapshot;

/// Returns whether the broker of a finding has hung for `isolate.after`, and has not been isolated
/// since it was healthy.
///
/// A short pause must never end a process. So the time counts from the last response that any node
/// has got, and not from the beginning of the incident. A broker that has closed its connections
/// does not hang, however silent it is now: its host may be booting, or its pod is being replaced,
/// and the command would end the new process.
///
/// Silence alone is not enough either, because only Tanist's own packets may be lost. Kafka must
/// see the failure too: the broker has stopped fetching the metadata log, or has dropped out of all
/// ISRs. Unless both are true, the guard leaves the plan to a person.
pub(super) fn is_due(finding: &Finding, snapshot: &Snapshot, policy: &Policy) -> bool {
    let Some(limits) = &snapshot.constraints.isolation else {
        return false;
    };
    let Some(status) = snapshot.constraints.brokers.get(&finding.broker) else {
        return false;
    };
    if status.outage.is_none() {
        return false;
    }

    let hangs_for = match finding.kind {
        FindingKind::BrokerUnresponsive => broker_observations(finding.broker, snapshot, policy)
            .map(silent_for)
            .min(),
        FindingKind::DiskStalled => Some(finding.unreachable_for),
        _ => None,
    };
    let Some(hangs_for) = hangs_for else {
        return false;
    };

    let stalled_for = broker_observations(finding.broker, snapshot, policy)
        .map(|seen| seen.metadata_lag.stalled_for)
        .max()
        .unwrap_or_default();
    let is_in_no_isr = snapshot
        .loads
        .get(&finding.broker)
        .is_none_or(|load| load.shared_isrs == 0);

    // If the broker has only just begun to lag in the metadata log, wait until it has lagged for
    // `isolate.after`. The guard then allows the plan without a person.
    let is_missed_by_kafka = if stalled_for.is_zero() {
        is_in_no_isr && finding.catch_up.state == MetadataLagState::CaughtUp
    } else {
        stalled_for >= limits.after
    };

    status.isolation.is_none() && hangs_for >= limits.after && is_missed_by_kafka
}

fn silent_for(seen: &BrokerObservation) -> Duration {
    match seen.last_success_sent_ago {
        Some(ago) if !seen.was_closed => ago,
        // A node that has never got a response has not seen how the silence began.
        _ => Duration::ZERO,
    }
}

/// Returns the plan that isolates a broker.
pub fn plan_isolation(origin: Origin, broker: BrokerId, preconditions: Vec<Precondition>) -> Plan {
    let action = Action::Isolate { broker };
    Plan {
        parent: None,
        also_failed: [].into(),
        origin,
        risk: action.risk(),
        steps: vec![Step {
            number: 1,
            when: StepCondition::Immediately,
            action,
            preconditions,
        }],
        undo: Vec::new(),
        records_at_risk: Vec::new(),
        left_in_isr: Vec::new(),
        choices: Vec::new(),
        next_leaders: Vec::new(),
    }
}
