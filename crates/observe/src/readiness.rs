//! Checks whether a failover could work now. The result is only shown to people: no decision
//! depends on it.

use tanist_failover::policy::Policy;
use tanist_model::answer::status::FailoverObstacle;
use tanist_model::basics::ids::NodeId;
use tanist_model::failover::observation::{ProbeError, ProbeKind};
use tanist_model::failover::snapshot::{MissingData, Snapshot};

/// Returns the obstacle, if any, that would keep the trio leader `leader` from failing over a
/// broker right now.
pub fn failover_obstacle(
    leader: NodeId,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<FailoverObstacle> {
    let limits = &policy.limits;
    let reports: Vec<_> = snapshot
        .reports
        .values()
        .filter(|received| received.age <= limits.report_age_max)
        .map(|received| &received.report)
        .collect();
    let voting = reports
        .iter()
        .filter(|report| report.local_health < limits.abstain_at_health_score)
        .count();

    if voting < reports.len() && voting <= snapshot.voters.len() / 2 {
        Some(FailoverObstacle::NodesAbstain)
    } else if !reports.iter().any(|report| report.reaches_controller) {
        if are_controllers_hidden(snapshot) {
            Some(FailoverObstacle::ControllersHidden)
        } else {
            Some(FailoverObstacle::ControllerUnreachable)
        }
    } else if are_survivors_too_slow(leader, 1, snapshot) {
        Some(FailoverObstacle::BrokersTooSlow)
    } else {
        None
    }
}

fn are_controllers_hidden(snapshot: &Snapshot) -> bool {
    [ProbeError::Denied, ProbeError::Unsupported]
        .into_iter()
        .any(|error| {
            snapshot
                .missing
                .contains(&MissingData::Probe(ProbeKind::Quorum, error))
        })
}

/// Returns whether `node` would be left with only slow brokers if the `failures` fastest brokers
/// failed. A slow broker still responds, but too slowly to carry out a plan through it.
pub fn are_survivors_too_slow(node: NodeId, failures: usize, snapshot: &Snapshot) -> bool {
    let Some(received) = snapshot.reports.get(&node) else {
        return false;
    };

    let (slow, fast): (Vec<_>, Vec<_>) = received
        .report
        .brokers
        .values()
        .filter(|seen| seen.gray_failure.is_none())
        .filter(|seen| seen.reachability.responds())
        .partition(|seen| seen.is_too_slow_for_plans);

    !slow.is_empty() && fast.len() <= failures
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_failover::fixture;

    #[test]
    fn hidden_controllers_are_not_called_unreachable() {
        for (error, expected) in [
            (ProbeError::Denied, FailoverObstacle::ControllersHidden),
            (ProbeError::Unsupported, FailoverObstacle::ControllersHidden),
            (
                ProbeError::NoResponse,
                FailoverObstacle::ControllerUnreachable,
            ),
        ] {
            let (mut snapshot, policy) = fixture::parse(
                "p0..p5 led b1 of 1,2,3 isr 1,2,3\nn1 no-controller\nn2 no-controller\nn3 no-controller",
            );
            snapshot
                .missing
                .insert(MissingData::Probe(ProbeKind::Quorum, error));

            assert_eq!(
                failover_obstacle(NodeId(1), &snapshot, &policy),
                Some(expected)
            );
        }
    }
}
