//! Chooses the node that should take over from an unfit trio leader.
//!
//! If all nodes have the same problem, for example because Kafka elects a controller, the
//! leadership stays where it is.

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_failover::policy::{Limits, METADATA_LAG_AGE_MAX};
use tanist_model::audit::record::{ChangesDenied, TrioLeaderFitness, UnfitToLead};
use tanist_model::basics::ids::NodeId;

/// A node can take over only if it has reached Kafka's active controller within this time, which
/// spans two readings and two reports. If its last contact was only a little later than that of the
/// old trio leader, it has the same problem.
const CONTROLLER_OK_WITHIN: Duration = Duration::from_secs(1);

/// Returns why this node should give up the leadership, if it should.
pub(crate) fn unfit_to_lead(own: &TrioLeaderFitness, limits: &Limits) -> Option<UnfitToLead> {
    if own
        .controller_ok_ago
        .is_none_or(|ago| ago > METADATA_LAG_AGE_MAX)
    {
        Some(UnfitToLead::ControllerUnreachable)
    } else if own.changes_denied == ChangesDenied::Yes {
        Some(UnfitToLead::ChangesDenied)
    } else if own.local_health >= limits.abstain_at_health_score {
        Some(UnfitToLead::Unhealthy)
    } else {
        None
    }
}

/// Returns the fittest node other than `me`. `None` if no other node is fit.
pub(crate) fn transfer_target(
    me: NodeId,
    fitness: &BTreeMap<NodeId, TrioLeaderFitness>,
    limits: &Limits,
) -> Option<NodeId> {
    fitness
        .iter()
        .filter(|(node, fitness)| **node != me && can_take_over(fitness, limits))
        .min_by_key(|(node, fitness)| (fitness.local_health, **node))
        .map(|(node, _)| *node)
}

fn can_take_over(fitness: &TrioLeaderFitness, limits: &Limits) -> bool {
    fitness.local_health < limits.abstain_at_health_score
        && fitness.changes_denied == ChangesDenied::No
        && fitness
            .controller_ok_ago
            .is_some_and(|ago| ago <= CONTROLLER_OK_WITHIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fitness(local_health: u8, ms: Option<u64>) -> TrioLeaderFitness {
        let controller_ok_ago = ms.map(Duration::from_millis);
        let changes_denied = ChangesDenied::No;
        TrioLeaderFitness {
            local_health,
            controller_ok_ago,
            changes_denied,
        }
    }

    #[test]
    fn leader_without_controller_or_vote_is_unfit() {
        let reason =
            |local_health, ms| unfit_to_lead(&fitness(local_health, ms), &Limits::default());
        assert_eq!(reason(0, Some(2000)), None);
        assert_eq!(reason(3, Some(0)), None);
        assert_eq!(
            reason(0, Some(2001)),
            Some(UnfitToLead::ControllerUnreachable)
        );
        assert_eq!(
            reason(8, None),
            Some(UnfitToLead::ControllerUnreachable),
            "the missing controller matters more"
        );

        assert_eq!(reason(4, Some(0)), Some(UnfitToLead::Unhealthy));
        let denied = TrioLeaderFitness {
            changes_denied: ChangesDenied::Yes,
            ..fitness(0, Some(0))
        };
        assert_eq!(
            unfit_to_lead(&denied, &Limits::default()),
            Some(UnfitToLead::ChangesDenied)
        );
    }

    #[test]
    fn fittest_node_that_reaches_the_controller_is_chosen() {
        let target = |two, three| {
            let fitness_by_node = [
                (NodeId(1), fitness(0, Some(0))),
                (NodeId(2), two),
                (NodeId(3), three),
            ]
            .into();
            transfer_target(NodeId(1), &fitness_by_node, &Limits::default())
        };

        assert_eq!(
            target(fitness(0, Some(900)), fitness(0, Some(0))),
            Some(NodeId(2))
        );
        assert_eq!(
            target(fitness(1, Some(0)), fitness(0, Some(900))),
            Some(NodeId(3))
        );
        assert_eq!(
            target(fitness(4, Some(0)), fitness(3, Some(0))),
            Some(NodeId(3))
        );

        assert_eq!(target(fitness(0, Some(1001)), fitness(0, None)), None);
        let denied = TrioLeaderFitness {
            changes_denied: ChangesDenied::Yes,
            ..fitness(0, Some(0))
        };
        assert_eq!(target(denied, fitness(3, Some(0))), Some(NodeId(3)));
        assert_eq!(
            transfer_target(
                NodeId(1),
                &[(NodeId(1), fitness(0, Some(0)))].into(),
                &Limits::default()
            ),
            None
        );
    }
}
