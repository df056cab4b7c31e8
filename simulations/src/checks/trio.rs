//! Checks the trio itself: one leader per term, equal audit records and states, limited sizes, and
//! a new leader in time.

use std::time::Duration;

use crate::kafka::protocol::Client;
use crate::net::Cut;
use crate::node::Process;
use tanist_controller::event::{CommittedRecord, NodeRole};
use tanist_model::basics::ids::NodeId;

use super::schedule::SAMPLE_INTERVAL;
use super::{Checks, Machine, Scene, Violation};

const ELECTION_TIME_MAX: Duration = Duration::from_secs(3);

/// How long a replaced trio leader may act as leader before it hears of its successor.
const TWO_LEADERS_MAX: Duration = Duration::from_secs(5);

/// Pending requests for each broker: a few connections and some extra probes. A process also
/// receives at most this many inputs per broker in a second.
const REQUESTS_MAX_PER_BROKER: usize = 60;

/// Limit of the requests that wait on a connection that gets no responses. A plan is read back
/// every 100 ms for 5 s, and an incident may have several plans and failbacks.
const REQUESTS_MAX_PER_CONNECTION: usize = 400;

/// Limit of a node's stored readings of the brokers' lag in the metadata log. A node keeps the
/// readings of about 2 s, and each takes at least 4 ms.
const READINGS_MAX: usize = 512;

/// Limit of Raft inputs that wait for the disk (`queue_inputs_max`).
const INPUTS_MAX: usize = 4_096;

/// Limit of the Raft log entries since the last snapshot. A snapshot is due after 2,000 entries
/// (`snapshot_each_entries`). Before it is done, the log can still grow by an append of 1 MiB
/// (5,000 entries of 200 bytes), and by all inputs that wait for the disk.
const ENTRIES_AFTER_SNAPSHOT_MAX: usize = 12_000;

/// Limit of the Raft log entries on disk. A node keeps 10,000 entries that its snapshot already
/// covers (`keep_entries`). It cuts the log at a checkpoint, every 5 s, once there are a tenth
/// more.
const LOG_ENTRIES_MAX: usize = 13_000 + ENTRIES_AFTER_SNAPSHOT_MAX;

/// Limit of the open incidents and of the pending approvals, per broker. Each incident has one
/// pending approval, and operators may ask for another plan.
const INCIDENTS_MAX_PER_BROKER: usize = 4;
const ALERTS_MAX: usize = 10_000;

/// Limits of remembered approvals and operator requests (`WITHDRAWN_PLANS_MAX` and `REQUESTS_MAX`
/// in `crates/controller/src/state.rs`).
const ENDED_APPROVALS_MAX: usize = 16;
const REQUESTS_MAX: usize = 1_024;
/// Limit of remembered requests to the reviewer (`REVIEWS_MAX` in
/// `crates/controller/src/failover/review.rs`).
const REVIEW_REQUESTS_MAX: usize = 64;

/// Limit of the audit records that wait until the current batch is committed, per broker. A new
/// decision round only starts when no batch is pending, and it writes a few records for each
/// broker.
const RECORDS_MAX_PER_BROKER: usize = 8;

impl Checks {
    pub(super) fn on_role_change(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        role: NodeRole,
    ) -> Result<(), Violation> {
        match role {
            NodeRole::Leader(term) => {
                self.count_check("S1");
                let first = *self.leader_of_term.entry(term).or_insert(node);
                self.leading.insert(node, term);
                if first != node {
                    return scene.fail(
                        "S1",
                        Some(node),
                        format!("leads term {term}, but {first} already leads it"),
                    );
                }
            }
            NodeRole::Follower { .. } | NodeRole::Leaderless(_) => {
                self.leading.remove(&node);
            }
        }

        Ok(())
    }

    /// Checks that all nodes have the same audit record at each index. Returns whether this is the
    /// first node that has it.
    pub(super) fn check_same_chain(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        kept: &CommittedRecord,
    ) -> Result<bool, Violation> {
        self.count_check("S7");
        let known = self.chain.get(&kept.head.index).copied();
        match known {
            Some(hash) if hash != kept.head.hash => {
                let what = format!(
                    "audit record {} differs from the same record on another node",
                    kept.head.index
                );
                scene.fail("S7", Some(node), what).map(|()| false)
            }
            Some(_) => Ok(false),
            None => {
                self.chain.insert(kept.head.index, kept.head.hash);
                Ok(true)
            }
        }
    }

    /// Checks that each of these nodes has the same replicated state as all nodes that have applied
    /// the Raft log up to the same index.
    pub(super) fn compare_states(
        &mut self,
        scene: Scene<'_>,
        nodes: &[NodeId],
    ) -> Result<(), Violation> {
        let running: Vec<_> = scene
            .machines
            .keys()
            .filter_map(|id| Some((*id, scene.state_of(*id)?)))
            .collect();
        for (place, (one, this)) in running.iter().enumerate() {
            for (other, that) in running.iter().skip(place.saturating_add(1)) {
                let asked = nodes.contains(one) || nodes.contains(other);
                if !asked || this.applied != that.applied {
                    continue;
                }
                self.count_check("S7");
                if this != that {
                    let what = format!(
                        "{one} and {other} have both applied {} but have different states",
                        this.applied
                    );
                    return scene.fail("S7", Some(*other), what);
                }
            }
        }

        Ok(())
    }

    pub(super) fn check_sizes(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        let truth = scene.kafka.truth();
        let brokers = truth.registered_count().saturating_add(8);
        let lines = truth.longest_queues();
        for (id, machine) in scene.machines {
            let Some(process) = machine.process.as_ref() else {
                continue;
            };

            self.count_check("S8");
            let mut sizes = sizes(process, brokers);
            sizes.extend([
                (
                    "log entries on the disk",
                    machine.disk.log_len(),
                    LOG_ENTRIES_MAX,
                ),
                (
                    "requests on one connection",
                    lines.get(&Client::Node(*id)).copied().unwrap_or(0),
                    REQUESTS_MAX_PER_CONNECTION,
                ),
                (
                    "waiting inputs",
                    machine.pending_inputs.len(),
                    self.pending_inputs_max(scene, machine, brokers),
                ),
            ]);

            if let Some((what, count, most)) =
                sizes.into_iter().find(|(_, count, most)| count > most)
            {
                return scene.fail(
                    "S8",
                    Some(*id),
                    format!("{count} {what}, but at most {most} are allowed"),
                );
            }
        }

        Ok(())
    }

    /// Returns how many inputs may wait for a process: none if the trio is healthy, otherwise what
    /// arrives while it is slow or suspended.
    fn pending_inputs_max(&mut self, scene: Scene<'_>, machine: &Machine, brokers: usize) -> usize {
        let Some(waited) =
            self.schedule
                .backlog_age(machine.id, scene.now, machine.pending_inputs.len())
        else {
            return 0;
        };

        if scene.trio_healthy_for(SAMPLE_INTERVAL) {
            return 0;
        }

        let seconds = usize::try_from(waited.as_secs())
            .unwrap_or(usize::MAX)
            .saturating_add(1);
        brokers
            .saturating_mul(REQUESTS_MAX_PER_BROKER)
            .saturating_mul(seconds)
    }

    /// Checks that the trio elects a leader in time once two healthy nodes reach each other, and
    /// that it does not have two leaders for long.
    pub(super) fn check_leadership(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        let now = scene.now;
        let (healthy, leaders) = if scene.is_trio_healthy() {
            // A shortcut, because this runs after every event.
            (scene.machines.len() >= 2, self.leading.len())
        } else {
            let core = scene.reachable_nodes();
            (
                scene.is_quorum_healthy(&core),
                self.leading.keys().filter(|id| core.contains(id)).count(),
            )
        };

        let health = &mut self.trio_health;
        health.healthy_since = healthy.then_some(health.healthy_since.unwrap_or(now));
        health.leaderless_since = (leaders == 0).then_some(health.leaderless_since.unwrap_or(now));
        if leaders == 0 {
            health.led_since = now;
        }
        health.led_twice_since =
            (healthy && leaders > 1).then_some(health.led_twice_since.unwrap_or(now));
        if health
            .led_twice_since
            .is_some_and(|since| now.since(since) > TWO_LEADERS_MAX)
        {
            scene.fail(
                "S1",
                None,
                format!("two nodes have acted as trio leader for more than {TWO_LEADERS_MAX:?}"),
            )?;
        }

        if let (Some(healthy_since), Some(leaderless_since)) =
            (health.healthy_since, health.leaderless_since)
        {
            self.count_check("L1");
            if now.since(healthy_since.max(leaderless_since)) > ELECTION_TIME_MAX {
                return scene.fail(
                    "L1",
                    None,
                    format!("the trio has had no leader for more than {ELECTION_TIME_MAX:?}"),
                );
            }
        }

        Ok(())
    }

    /// Returns whether two nodes have been healthy and have had a leader for this long.
    pub(super) fn quorum_healthy_for(&self, scene: Scene<'_>, span: Duration) -> bool {
        self.trio_health
            .healthy_since
            .is_some_and(|since| span <= scene.now.since(since.max(self.trio_health.led_since)))
            && self.trio_health.leaderless_since.is_none()
    }
}

/// Returns the size and the limit of everything that a process holds.
fn sizes(process: &Process, brokers: usize) -> Vec<(&'static str, usize, usize)> {
    let state = process.controller.state();
    let peer = process.peer.status();
    let backlog = process.controller.backlog();
    let unsnapped =
        usize::try_from(peer.last_index.0.saturating_sub(peer.snapshot.0)).unwrap_or(usize::MAX);
    let each = |most: usize| brokers.saturating_mul(most);
    vec![
        (
            "pending requests to Kafka",
            process.kafka.pending_requests(),
            each(REQUESTS_MAX_PER_BROKER),
        ),
        (
            "readings of the metadata lag",
            process.controller.broker_tracker().quorum_reading_count(),
            READINGS_MAX.saturating_add(brokers),
        ),
        (
            "Raft inputs waiting for the disk",
            peer.queued_inputs,
            INPUTS_MAX,
        ),
        (
            "log entries since the snapshot",
            unsnapped,
            ENTRIES_AFTER_SNAPSHOT_MAX,
        ),
        (
            "open incidents",
            state.incidents.len(),
            each(INCIDENTS_MAX_PER_BROKER),
        ),
        (
            "pending approvals",
            state.pending_approvals.len(),
            each(INCIDENTS_MAX_PER_BROKER),
        ),
        (
            "remembered ended approvals",
            state.withdrawn_plans.len(),
            ENDED_APPROVALS_MAX,
        ),
        (
            "remembered operator requests",
            state.recent_requests.len(),
            REQUESTS_MAX,
        ),
        ("unread alerts", state.alerts.len(), ALERTS_MAX),
        ("open intents", state.intents.len(), 1),
        ("broker statuses", state.brokers.len(), brokers),
        (
            "audit records waiting for a batch",
            backlog.records,
            each(RECORDS_MAX_PER_BROKER),
        ),
        ("waiting operators", backlog.operators, REQUESTS_MAX),
        (
            "requests to the reviewer",
            backlog.reviews,
            REVIEW_REQUESTS_MAX,
        ),
    ]
}

impl Scene<'_> {
    /// Returns the running nodes that are connected to at least one other node.
    pub(super) fn reachable_nodes(&self) -> Vec<NodeId> {
        let takes_part = |machine: &&Machine| machine.is_running() && !self.is_cut_off(machine.id);
        self.machines
            .values()
            .filter(takes_part)
            .map(|machine| machine.id)
            .collect()
    }

    /// Returns whether these are at least two healthy nodes that all reach each other. A slow or
    /// partly cut off node may delay an election.
    fn is_quorum_healthy(&self, core: &[NodeId]) -> bool {
        let is_healthy = |id: &NodeId| self.machines.get(id).is_some_and(Machine::is_healthy);
        let reaches = |from: &NodeId, to: &NodeId| from == to || self.net.is_healthy(*from, *to);
        core.len() >= 2
            && core.iter().all(is_healthy)
            && core
                .iter()
                .all(|from| core.iter().all(|to| reaches(from, to)))
    }

    /// Returns whether a node and all others are cut off from each other in both directions.
    fn is_cut_off(&self, id: NodeId) -> bool {
        let cut = |from, to| self.net.fault(from, to).cut == Cut::Yes;
        self.machines
            .keys()
            .filter(|other| **other != id)
            .all(|other| cut(id, *other) && cut(*other, id))
    }
}
