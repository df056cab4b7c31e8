//! Decides when each check runs.
//!
//! An audit record, role change, step or request is checked at once. After each event of a node,
//! the checks run that this event can affect. Lost records (S3) and replicas (S10) are also checked
//! after each event of Kafka. Replicated state (S7, 10) is checked on nodes that have applied more
//! of the Raft log.
//!
//! Sizes (S8) are checked every [`SAMPLE_INTERVAL`], because counting everything takes long. A leak
//! is still there at the next check.

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_model::basics::ids::{NodeId, RaftIndex};
use tanist_model::basics::time::Timestamp;

use super::{Checks, Scene, Violation};

pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct CheckSchedule {
    next_sample: Timestamp,
    /// How much of the Raft log each node had applied at the last check.
    applied: BTreeMap<NodeId, RaftIndex>,
    /// For each node, since when every check has found unprocessed inputs in its queue.
    backlog_since: BTreeMap<NodeId, Timestamp>,
}

impl CheckSchedule {
    pub(super) fn on_process_exit(&mut self, node: NodeId) {
        self.applied.remove(&node);
        self.backlog_since.remove(&node);
    }

    /// Returns the longest time for which inputs may have waited for a node. `None` if none wait.
    pub(super) fn backlog_age(
        &mut self,
        node: NodeId,
        now: Timestamp,
        waiting: usize,
    ) -> Option<Duration> {
        if waiting == 0 {
            self.backlog_since.remove(&node);
            return None;
        }
        // The inputs may have been queued right after the last check, so count from then.
        let since = *self
            .backlog_since
            .entry(node)
            .or_insert(now.minus(SAMPLE_INTERVAL));
        Some(now.since(since))
    }

    fn has_applied_more(&mut self, scene: Scene<'_>, node: NodeId) -> bool {
        let Some(applied) = scene.state_of(node).map(|state| state.applied) else {
            return false;
        };
        self.applied.insert(node, applied) != Some(applied)
    }
}

impl Checks {
    pub(crate) fn after_node_event(
        &mut self,
        scene: Scene<'_>,
        nodes: &[NodeId],
    ) -> Result<(), Violation> {
        self.check_leadership(scene)?;
        self.check_expected_findings(scene)?;
        self.check_open_intents(scene)?;
        self.check_lost_records(scene)?;
        self.check_deleted_records(scene)?;
        self.check_removed_replicas(scene)?;
        let moved: Vec<NodeId> = nodes
            .iter()
            .copied()
            .filter(|node| self.schedule.has_applied_more(scene, *node))
            .collect();

        if !moved.is_empty() {
            self.compare_states(scene, &moved)?;
            self.check_replicated_state(scene, &moved)?;
        }
        if self.schedule.next_sample <= scene.now {
            self.schedule.next_sample = scene.now.plus(SAMPLE_INTERVAL);
            return self.sample(scene);
        }

        Ok(())
    }

    pub(crate) fn after_kafka_event(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        self.check_lost_records(scene)?;
        self.check_deleted_records(scene)?;
        self.check_removed_replicas(scene)
    }

    fn sample(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        let all = scene.node_ids();
        self.compare_states(scene, &all)?;
        self.check_replicated_state(scene, &all)?;
        self.check_sizes(scene)?;
        self.check_alerts(scene)?;
        self.check_refused_writes(scene)?;
        self.note_leader_changes(scene);
        // These checks run after every event. Count them once per sample.
        self.count_check("S3");
        self.count_check("S10");
        self.forget_fenced_brokers(scene);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(1);

    fn after(ms: u64) -> Timestamp {
        Timestamp(0).plus(Duration::from_millis(ms))
    }

    #[test]
    fn backlog_age_counts_from_the_previous_check() {
        let mut schedule = CheckSchedule::default();
        assert_eq!(schedule.backlog_age(NODE, after(9_000), 0), None);
        assert_eq!(
            schedule.backlog_age(NODE, after(9_500), 7),
            Some(Duration::from_millis(500))
        );
        assert_eq!(
            schedule.backlog_age(NODE, after(12_000), 90),
            Some(Duration::from_millis(3_000))
        );

        assert_eq!(schedule.backlog_age(NODE, after(12_500), 0), None);
        assert_eq!(
            schedule.backlog_age(NODE, after(20_000), 1),
            Some(Duration::from_millis(500))
        );
    }

    #[test]
    fn process_exit_resets_the_backlog_age() {
        let mut schedule = CheckSchedule::default();
        assert_eq!(
            schedule.backlog_age(NODE, after(9_000), 7),
            Some(Duration::from_millis(500))
        );
        schedule.on_process_exit(NODE);
        assert_eq!(
            schedule.backlog_age(NODE, after(30_000), 7),
            Some(Duration::from_millis(500))
        );
    }
}
