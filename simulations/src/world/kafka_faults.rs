//! Faults of the simulated Kafka cluster, and the findings that must follow.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::checks::{
    AFTEREFFECTS_MAX, BrokerFault, ExpectedFinding, finding_deadlines, gray_deadlines,
};
use crate::injected_bug::InjectedBug;
use crate::kafka::fault::{Fault, FaultKind, FaultTarget, ImpossibleFault};
use crate::kafka::protocol::{Client, ClusterRequest, ConnectionId, Endpoint, Request};
use crate::kafka::spec::Traffic;
use crate::node::Machine;
use tanist_failover::policy::DetectPolicy;
use tanist_model::basics::ids::{BrokerId, ControllerId, TopicId};
use tanist_model::basics::time::Timestamp;

use super::{World, scene};

/// A new fault gets a deadline for its detection only if the trio has been healthy for a while.
/// This is that time if a node's health score is still above zero. By then, the trio has a leader
/// (3 s), a restarted node has opened its connections and received two metadata records, and
/// nothing waits for a slow process or disk any more.
const LOCAL_HEALTH_SETTLE_TIME: Duration = Duration::from_secs(5);

/// How long the nodes need to see that clients write steadily.
const STEADY_TRAFFIC_AFTER: Duration = Duration::from_secs(30);

/// Tanist is only required to detect a gray failure if there was no other fault for this long. The
/// time includes the minute of grace that Tanist gives a broker after its start.
const SETTLED_AFTER: Duration = AFTEREFFECTS_MAX.saturating_add(Duration::from_secs(60));

impl World {
    /// Starts a fault.
    ///
    /// Errors: the target does not exist or cannot have this fault.
    pub fn inflict(&mut self, fault: &Fault) -> Result<(), ImpossibleFault> {
        let affected = self.affected_brokers(fault);
        let expected = match affected.as_slice() {
            [(broker, Some(finding))]
                if fault.targets.len() == 1 && self.has_detection_deadline(*broker) =>
            {
                Some((*broker, *finding))
            }
            _ => None,
        };

        self.kafka.inject(self.now, fault)?;
        self.deliver_kafka_events();
        self.checks.clear_expected_findings();
        for key in self.fault_keys(fault) {
            let count = self.fault_history.active.entry(key).or_default();
            *count = count.saturating_add(1);
            let count = self.fault_history.counts.entry(key).or_default();
            *count = count.saturating_add(1);
            self.fault_history.last_changes.insert(key, self.now);
            self.fault_history
                .of_brokers
                .extend(key.map(|broker| BrokerFault {
                    broker,
                    kind: fault.kind,
                    began_at: self.now,
                    ended_at: None,
                    reported_at: None,
                }));
        }

        if let Some((broker, expected)) = expected {
            self.checks.expect_finding(broker, expected);
        }
        for (broker, expected) in affected {
            self.checks.on_fault_started(broker, expected);
        }

        Ok(())
    }

    /// Ends a fault.
    ///
    /// Errors: the target does not exist or cannot have this fault.
    pub fn heal(&mut self, fault: &Fault) -> Result<(), ImpossibleFault> {
        self.kafka.heal(self.now, fault)?;
        self.deliver_kafka_events();
        self.checks.clear_expected_findings();
        let keys = self.fault_keys(fault);
        for key in &keys {
            if let Some(count) = self.fault_history.active.get_mut(key) {
                *count = count.saturating_sub(1);
            }
            self.fault_history.last_changes.insert(*key, self.now);
        }

        for broker in keys.into_iter().flatten() {
            self.checks.on_fault_ended(broker, self.now);
            let own = self
                .fault_history
                .of_brokers
                .iter_mut()
                .filter(|own| (own.broker, own.kind) == (broker, fault.kind));
            own.filter(|own| own.ended_at.is_none())
                .take(1)
                .for_each(|own| own.ended_at = Some(self.now));
            self.restart_isolated(broker);
        }

        Ok(())
    }

    /// Replaces the traffic of a topic.
    pub fn set_traffic(&mut self, topic: TopicId, traffic: Traffic) {
        self.kafka.set_traffic(self.now, topic, traffic);
        self.deliver_kafka_events();
        // The deadlines for gray failures assume that the traffic goes on.
        self.checks.clear_expected_findings();
    }

    /// Does what `isolate.command` does: it ends the broker's process.
    pub(super) fn isolate(&mut self, broker: BrokerId) {
        let victim = if self.setup.injected == InjectedBug::IsolatesAnotherBroker {
            BrokerId(broker.0 + 1)
        } else {
            broker
        };
        if self.kafka.inject(self.now, &Fault::kill(victim)).is_ok() {
            self.isolated.insert(broker, victim);
            self.deliver_kafka_events();
        }
        self.restart_isolated(broker);
    }

    /// Starts an isolated broker again, unless it still has a fault that would also keep it down
    /// without the isolation.
    fn restart_isolated(&mut self, broker: BrokerId) {
        let is_kept_down = self.fault_history.of_brokers.iter().any(|fault| {
            fault.broker == broker && fault.ended_at.is_none() && keeps_broker_down(fault.kind)
        });
        if !is_kept_down
            && let Some(victim) = self.isolated.remove(&broker)
            && self.kafka.heal(self.now, &Fault::kill(victim)).is_ok()
        {
            self.deliver_kafka_events();
        }
    }

    /// Returns the faults that a fast failover has set off since the last call, and when.
    pub(crate) fn take_triggered_faults(&mut self) -> Vec<(Timestamp, Fault)> {
        self.kafka.take_triggered_faults()
    }

    /// Returns all faults that brokers have had.
    pub(crate) fn broker_faults(&self) -> &[BrokerFault] {
        &self.fault_history.of_brokers
    }

    /// Sends requests of another tool to a controller, one after the other. Each call uses a new
    /// connection, as a new process would.
    pub fn send_external_requests(&mut self, to: ControllerId, requests: Vec<ClusterRequest>) {
        self.checks.clear_expected_findings();
        self.external_clients = self.external_clients.saturating_add(1);
        let line = ConnectionId::new(
            Client::Operator(self.external_clients),
            Endpoint::Controller(to),
        );
        for request in requests {
            if let ClusterRequest::Shared(Request::Reassign {
                reassignments: orders,
                ..
            }) = &request
            {
                // The other tool is now responsible for the order of these partitions.
                for order in orders {
                    self.initial_orders.remove(&order.partition);
                    self.checks.note_reassignment_by_others(order.partition);
                }
            }
            let _ = self.kafka.send_request(self.now, line, request);
        }

        self.deliver_kafka_events();
    }

    /// Returns whether the broker has no open incident. While it has one, a new fault opens no
    /// second incident.
    fn has_no_incident_of(&self, broker: BrokerId) -> bool {
        let state = self.leader().and_then(|leader| self.state_of(leader));
        state.is_some_and(|state| {
            !state
                .incidents
                .values()
                .any(|incident| incident.broker == broker)
        })
    }

    /// Returns whether a new fault of this broker must be detected in time: Kafka and the trio have
    /// been healthy for a while, enough nodes vote, and no incident about the broker is open.
    fn has_detection_deadline(&self, broker: BrokerId) -> bool {
        let scene = scene!(self);
        let local_health = scene.local_health();
        let settle_time = if local_health.highest == 0 {
            AFTEREFFECTS_MAX
        } else {
            LOCAL_HEALTH_SETTLE_TIME
        };
        scene.trio_healthy_for(settle_time)
            && local_health.quorum_votes()
            && self.fault_history.all_quiet_for(self.now, AFTEREFFECTS_MAX)
            && self.has_no_incident_of(broker)
    }

    /// Returns the brokers that a fault affects, each with the findings that Tanist must then make.
    /// No findings are expected if the broker led nothing or was already faulty. None are expected
    /// either if the fault also affects the active controller, because a finding needs its metadata
    /// log.
    fn affected_brokers(&self, fault: &Fault) -> Vec<(BrokerId, Option<ExpectedFinding>)> {
        let of = |broker: BrokerId| {
            let shows_gray_failures = fault.targets.len() == 1 && self.has_telling_traffic(broker);
            let deadlines = if shows_gray_failures {
                gray_deadlines(fault.kind)
            } else {
                finding_deadlines(fault.kind)
            };
            let has_fault = self.fault_history.is_active(Some(broker));
            let truth = self.kafka.truth();
            let controller = truth.affected_controller(fault.kind, broker);
            let hits_active_controller =
                controller.is_some() && controller == truth.active_controller();
            let is_detectable = !deadlines.is_empty()
                && !has_fault
                && !hits_active_controller
                && truth.is_operational(broker)
                && truth.leads(broker);

            (
                broker,
                is_detectable.then(|| {
                    ExpectedFinding::new(self.now, deadlines, self.learned_timeout(broker))
                }),
            )
        };

        self.fault_keys(fault)
            .into_iter()
            .flatten()
            .map(of)
            .collect()
    }

    /// Returns whether there is enough traffic for Tanist to detect any gray failure of this
    /// broker. Clients must have written to all partitions for a while without a disturbance. The
    /// broker must lead several partitions, and follow several leaders.
    fn has_telling_traffic(&self, broker: BrokerId) -> bool {
        let truth = self.kafka.truth();
        let is_usual = |id| {
            truth.is_written(id)
                && truth.has_steady_traffic(id, STEADY_TRAFFIC_AFTER)
                && truth.isr(id).is_some_and(|isr| {
                    isr.len() >= 3 && truth.min_isr(id).is_none_or(|min_isr| isr.len() >= min_isr)
                })
        };
        let own = || {
            truth.partitions().filter(|id| {
                truth
                    .replicas(*id)
                    .is_some_and(|replicas| replicas.contains(&broker))
            })
        };

        let leaders: BTreeSet<_> = own().map(|id| truth.leader(id)).collect();
        let is_undisturbed = self.fault_history.all_quiet_for(self.now, SETTLED_AFTER)
            && self.external_clients == 0
            && !self
                .checks
                .is_disturbed_since(self.now.minus(STEADY_TRAFFIC_AFTER));
        is_undisturbed
            && self.now.since(self.fault_history.trio_changed_at) >= STEADY_TRAFFIC_AFTER
            && truth.partitions().all(is_usual)
            && leaders.len() >= 3
            && own().filter(|id| truth.leader(*id) == Some(broker)).count() >= 2
    }

    /// Returns the keys of a fault in the fault history: the affected brokers, and `None` if a
    /// controller or its network is affected.
    fn fault_keys(&self, fault: &Fault) -> BTreeSet<Option<BrokerId>> {
        let truth = self.kafka.truth();
        let of = |target: &FaultTarget| {
            let broker = truth.broker_in_process(*target);
            let kind = fault.kind.at_failover().unwrap_or(fault.kind);
            let whole =
                broker.is_none_or(|broker| truth.affected_controller(kind, broker).is_some());
            [broker].into_iter().chain(whole.then_some(None))
        };
        fault.targets.iter().flat_map(of).collect()
    }

    /// A node extends its detection timeout for a broker that has paused before. Returns the
    /// largest such extension among the nodes. It is zero for a broker without earlier faults if
    /// all nodes are healthy.
    fn learned_timeout(&self, broker: BrokerId) -> Duration {
        if !self.fault_history.last_changes.contains_key(&Some(broker))
            && scene!(self).local_health().highest == 0
        {
            return Duration::ZERO;
        }

        let timeout = |machine: &Machine| {
            let watch = machine.process.as_ref()?.controller.broker_tracker();
            Some(
                watch
                    .detection(broker, machine.clock.local(self.now))?
                    .timeout,
            )
        };
        let most = self
            .machines
            .values()
            .filter_map(timeout)
            .max()
            .unwrap_or_default();

        most.saturating_sub(DetectPolicy::default().timeout)
    }
}

/// Returns whether a broker cannot start, or cannot register, while it has this fault.
fn keeps_broker_down(kind: FaultKind) -> bool {
    matches!(
        kind.at_failover().unwrap_or(kind),
        FaultKind::Kill
            | FaultKind::Terminate
            | FaultKind::Hang
            | FaultKind::DiskFreeze
            | FaultKind::DiskStall
            | FaultKind::DiskFail
            | FaultKind::ControllerFreeze(_)
            | FaultKind::ControllerCut
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::spec::{ClusterSpec, Version};
    use crate::world::WorldSetup;
    use tanist_model::failover::observation::{BrokerObservation, MetadataLagState, Reachability};

    /// Returns whether the trio has a leader and each node knows the reachability and metadata lag
    /// of all brokers.
    fn all_know(world: &World) -> bool {
        let is_known = |broker: &BrokerObservation| {
            !matches!(broker.reachability, Reachability::Unknown(_))
                && broker.metadata_lag.state != MetadataLagState::Unknown
        };
        let knows = |machine: &Machine| {
            let watch = machine
                .process
                .as_ref()
                .expect("the node is running")
                .controller
                .broker_tracker();
            let brokers = watch.report(machine.clock.local(world.now)).brokers;
            brokers.len() == 4 && brokers.values().all(is_known)
        };

        world.leader().is_some() && world.machines.values().all(knows)
    }

    #[test]
    fn started_node_knows_all_brokers_after_the_settle_time() {
        let kafka = ClusterSpec::usual(Version::V4_3, 4).with_topic("orders", 6, 3);
        let mut world = World::new(&WorldSetup::new(7, kafka));
        assert!(!all_know(&world));
        world.run_for(LOCAL_HEALTH_SETTLE_TIME).unwrap();
        assert!(all_know(&world));
        let leader = world.leader().unwrap();
        world.crash(leader).unwrap();
        world.run_for(Duration::from_secs(1)).unwrap();
        world.start(leader).unwrap();
        assert!(!all_know(&world));
        world.run_for(LOCAL_HEALTH_SETTLE_TIME).unwrap();
        assert!(all_know(&world), "after a restart");
    }
}
