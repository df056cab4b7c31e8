//! Finds the brokers that have failed together, such as those of a rack. They get one plan.
//!
//! Only one plan runs at a time, and each takes up to some seconds. With a plan for each broker,
//! the last ones of a rack would wait as long as with Kafka alone.

use std::collections::BTreeMap;
use std::time::Duration;

use super::detect::ClusterHealth;
use super::plan::{FailoverKind, failover_kind};
use super::policy::{ATTEMPTS_MAX, Policy};
use super::timing::NOTICED_TOGETHER_WITHIN;
use super::votes::broker_observations;
use tanist_model::basics::ids::{BrokerId, Rack};
use tanist_model::failover::finding::Finding;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{BrokerObservation, PING_INTERVAL, Reachability};
use tanist_model::failover::plan::Purpose;
use tanist_model::failover::snapshot::Snapshot;

/// One plan covers at most this many partitions, unless a single broker has more. Its audit record
/// then has about 3 MB.
const PARTITIONS_MAX: u32 = 30_000;

/// Groups findings by the plan that handles them. The first of each group gives the plan its
/// incident.
pub fn group(
    findings: Vec<Finding>,
    health: &ClusterHealth,
    snapshot: &Snapshot,
) -> Vec<Vec<Finding>> {
    if findings.len() == 1 {
        return vec![findings];
    }

    let mut groups = Vec::new();
    let mut by_rack: BTreeMap<_, Vec<Finding>> = BTreeMap::new();
    for finding in findings {
        let Some(failover_kind) = failover_kind(finding.kind)
            .filter(|failover_kind| can_share_plan(&finding, *failover_kind, health, snapshot))
        else {
            groups.push(vec![finding]);
            continue;
        };

        // Do not group a gray failure with other kinds. Its plan can need an approval, and the
        // failover of a dead broker in the same rack must not wait for that.
        let gray_kind = finding.kind.is_gray().then_some(finding.kind);
        let group = by_rack
            .entry((rack_of(finding.broker, snapshot), failover_kind, gray_kind))
            .or_default();

        let partitions: u32 = group
            .iter()
            .chain([&finding])
            .filter_map(|member| snapshot.loads.get(&member.broker))
            .map(|load| load.shared_isrs)
            .sum();
        if !group.is_empty() && partitions > PARTITIONS_MAX {
            groups.push(std::mem::take(group));
        }

        group.push(finding);
    }

    groups.extend(by_rack.into_values());
    // No group is empty, so each has a first broker.
    groups.sort_by_key(|group| group.first().map(|first| first.broker));
    groups
}

/// Returns whether a broker needs an ordinary failover, which can share a plan with other brokers.
/// A broker that is back in an ISR after its failover needs a decision of its own. So does a broker
/// whose failover a person has rejected, because it would hold back the others.
fn can_share_plan(
    finding: &Finding,
    failover_kind: FailoverKind,
    health: &ClusterHealth,
    snapshot: &Snapshot,
) -> bool {
    let broker = finding.broker;
    let load = snapshot.loads.get(&broker).copied().unwrap_or_default();
    let is_needed = load.partitions_led > 0
        || (failover_kind == FailoverKind::RemoveFromIsr && load.shared_isrs > 0);
    if !is_needed
        || finding.kind == FindingKind::SlowFollower
        || snapshot.constraints.maintenance.contains(&broker)
        || snapshot.is_rejected(broker, Purpose::Failover)
        || !health.of(finding.broker).fails_as(finding.kind)
    {
        return false;
    }

    let Some(outage) = snapshot.outage(broker) else {
        return true;
    };

    // Derive this from the broker's load, not from its partitions, so that a replay gets the same
    // result. The audit record of a decision about another broker lacks these partitions.
    let is_back_in_isr = outage.removed_from_isr.len()
        > usize::try_from(load.replicas.saturating_sub(load.shared_isrs)).unwrap_or(0);
    health.of(broker).has_failed_again || (outage.attempts < ATTEMPTS_MAX && !is_back_in_isr)
}

/// Returns whether another broker of the same rack seems to have failed at the same moment, and has
/// no finding yet.
pub fn awaits_neighbour(
    finding: &Finding,
    health: &ClusterHealth,
    snapshot: &Snapshot,
    policy: &Policy,
) -> bool {
    if !finding.kind.is_failure() || finding.unreachable_for >= NOTICED_TOGETHER_WITHIN {
        return false;
    }

    let failed_silent_for = broker_observations(finding.broker, snapshot, policy)
        .filter_map(|seen| seen.silent_for)
        .max();

    let rack = rack_of(finding.broker, snapshot);
    snapshot
        .loads
        .iter()
        .filter(|(_, load)| load.partitions_led > 0)
        .map(|(broker, _)| *broker)
        .filter(|other| rack_of(*other, snapshot) == rack)
        .any(|other| {
            broker_observations(other, snapshot, policy)
                .any(|seen| is_about_to_fail(seen) || fell_silent_together(seen, failed_silent_for))
                && health.of(other).finding.is_none()
        })
}

fn is_about_to_fail(seen: &BrokerObservation) -> bool {
    let times_out_soon = seen
        .silent_for
        .is_some_and(|silent_for| silent_for + NOTICED_TOGETHER_WITHIN >= seen.timeout);
    seen.reachability.is_unreachable()
        || (seen.reachability == Reachability::Late && (seen.was_closed || times_out_soon))
}

/// Returns whether a late broker gave its last response at about the same time as the failed one.
/// On a busy host, a killed process can keep its connections open for some tenths of a second.
fn fell_silent_together(seen: &BrokerObservation, failed_silent_for: Option<Duration>) -> bool {
    let (Some(silent_for), Some(failed_silent_for)) = (seen.silent_for, failed_silent_for) else {
        return false;
    };

    seen.reachability == Reachability::Late
        && silent_for.abs_diff(failed_silent_for) <= PING_INTERVAL
}

fn rack_of(broker: BrokerId, snapshot: &Snapshot) -> Option<&Rack> {
    snapshot.metadata.brokers.get(&broker)?.rack.as_ref()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{PLAIN, REFUSED, parse};

    #[test]
    fn plan_waits_for_a_neighbour_that_fell_silent_too() {
        let waits = |rack: &str, seen: &str| {
            let (snapshot, policy) = parse(&format!(
                "broker b4 rack {rack}\n{PLAIN}p6 led b4 of 4,2,3 isr 2,3,4\n\
                 {REFUSED}n1 sees b4 {seen}\n"
            ));
            let health = ClusterHealth::judge(&snapshot, &policy);
            let finding = health.of(BrokerId(1)).finding.as_ref().unwrap();
            awaits_neighbour(finding, &health, &snapshot, &policy)
        };

        assert!(waits("a", "late 20ms sent 450ms"));
        assert!(!waits("b", "late 20ms sent 450ms"));
        assert!(
            !waits("a", "late 20ms sent 100ms"),
            "it has responded since"
        );
        assert!(!waits("a", "reachable 60s sent 300ms"));
    }
}
