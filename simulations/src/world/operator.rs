//! A simulated operator who regularly approves all pending plans and changes, and restarts brokers
//! that run unregistered.
//!
//! Approving everything must never do harm. The operator only knows what the trio leader and
//! Kafka's own tools show.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::kafka::fault::Fault;
use tanist_controller::state::Incident;
use tanist_model::audit::change::{Change, ChangeStatus};
use tanist_model::basics::ids::{BrokerId, ChangeId};
use tanist_model::basics::input::DigestPrefix;
use tanist_model::basics::time::Timestamp;
use tanist_model::change::request::ChangeCommand;
use tanist_model::operator::request::RequestBody;

use super::World;

const OPERATOR_NAME: &str = "olga";

/// The shortest time between two checks of the operator. With an interval of zero, the simulated
/// time would never advance.
const OPERATOR_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// When the operator checks next, and which brokers are being restarted.
#[derive(Debug)]
pub(super) struct SimulatedOperator {
    interval: Duration,
    next_check: Timestamp,
    restarting: BTreeSet<BrokerId>,
}

impl SimulatedOperator {
    pub(super) fn new(interval: Duration, now: Timestamp) -> Self {
        let interval = interval.max(OPERATOR_INTERVAL_MIN);
        Self {
            interval,
            next_check: now.plus(interval),
            restarting: BTreeSet::new(),
        }
    }
}

impl World {
    /// Returns the time of the operator's next check if it is not after `end`.
    pub(super) fn next_operator_check(&self, end: Timestamp) -> Option<Timestamp> {
        self.operator
            .as_ref()
            .map(|operator| operator.next_check)
            .filter(|next| *next <= end)
    }

    pub(super) fn run_operator(&mut self) {
        let Some(operator) = self.operator.as_mut() else {
            return;
        };

        operator.next_check = self.now.plus(operator.interval);
        let restarting = std::mem::take(&mut operator.restarting);
        for broker in restarting {
            // Another command may have started the broker already.
            let _ = self.heal(&Fault::kill(broker));
        }

        self.approve_pending();
        for broker in self.reported_unregistered() {
            if self.inflict(&Fault::kill(broker)).is_ok()
                && let Some(operator) = self.operator.as_mut()
            {
                operator.restarting.insert(broker);
            }
        }
    }

    fn approve_pending(&mut self) {
        let Some((leader, state)) = self
            .leader()
            .and_then(|leader| Some((leader, self.state_of(leader)?)))
        else {
            return;
        };

        let pending: Vec<DigestPrefix> = state
            .pending_approvals
            .keys()
            .filter_map(|digest| digest.to_string().parse().ok())
            .collect();
        let awaits_approval =
            |change: &Change| matches!(change.status, ChangeStatus::AwaitingApproval { .. });
        let changes = state
            .changes
            .iter()
            .filter(|(_, change)| awaits_approval(change));

        let changes: Vec<ChangeId> = changes.map(|(id, _)| *id).collect();
        for digest in pending {
            self.send_operator_request(
                leader,
                OPERATOR_NAME,
                RequestBody::Approve {
                    digest,
                    reason: None,
                },
            );
        }
        for change in changes {
            let approve = RequestBody::Change(ChangeCommand::Approve {
                change,
                reason: None,
            });
            self.send_operator_request(leader, OPERATOR_NAME, approve);
        }
    }

    /// Returns the brokers that run unregistered and for which there is an alert.
    fn reported_unregistered(&self) -> BTreeSet<BrokerId> {
        let Some(state) = self.leader().and_then(|leader| self.state_of(leader)) else {
            return BTreeSet::new();
        };

        let truth = self.kafka.truth();
        let has_alert =
            |incident: &&Incident| state.alerts.contains_key(&incident.alert.to_string());
        let reported = state
            .incidents
            .values()
            .filter(has_alert)
            .map(|incident| incident.broker);
        reported
            .filter(|broker| truth.is_operational(*broker) && truth.registration(*broker).is_none())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::spec::{ClusterSpec, Version};
    use crate::world::WorldSetup;
    use tanist_failover::policy::Mode;

    const BROKER: BrokerId = BrokerId(1);

    /// Returns whether b1 still leads partitions 20 s after its clients were cut off, which Kafka
    /// does not notice.
    fn leads_after_a_cut(operator: Option<Duration>) -> bool {
        let kafka = ClusterSpec::usual(Version::V4_3, 4).with_topic("orders", 6, 3);
        let mut plan = WorldSetup::new(7, kafka);
        plan.policy.mode = Mode::Approve;
        plan.operator_interval = operator;
        let mut world = World::new(&plan);
        run(&mut world, 30);
        world
            .inflict(&"client-cut b1".parse().expect("a fault"))
            .expect("b1 is running");
        run(&mut world, 20);
        let truth = world.kafka().truth();
        truth
            .partitions()
            .any(|id| truth.leader(id) == Some(BROKER))
    }

    fn run(world: &mut World, seconds: u64) {
        world
            .run_for(Duration::from_secs(seconds))
            .unwrap_or_else(|violation| panic!("{violation}"));
    }

    #[test]
    fn plan_runs_only_if_the_operator_approves_it() {
        assert!(!leads_after_a_cut(Some(Duration::from_secs(5))));
        assert!(leads_after_a_cut(None));
    }
}
