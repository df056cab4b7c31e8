//! Plans for a leader that is only silent: Tanist chooses who leads next, and Kafka decides when.
//!
//! No reading tells a leader that hangs from one that is cut off together with its producers. That
//! one still acknowledges `acks=1` records, and an election deletes them. If the cut ends before
//! Kafka's session timeout, Kafka alone loses none. So Tanist only orders the replicas, which Kafka's
//! own election follows (decision 11).

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::choose::{kafka_accepts, kind_of_topic, reorder};
use super::steps::{PartitionMove, StepBuilder, original_orders};
use crate::policy::{ATTEMPTS_MAX, Mode, Policy};
use crate::votes::{count_votes, is_lagging, is_left_to_kafka};
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::risk::Risk;
use tanist_model::failover::finding::Finding;
use tanist_model::failover::plan::{Candidate, Origin, Plan, Precondition, StepCondition};
use tanist_model::failover::snapshot::Snapshot;

/// Returns the failed brokers whose connections time out.
pub(super) fn only_silent(
    failed: &BTreeSet<BrokerId>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> BTreeSet<BrokerId> {
    let mut silent = failed.clone();
    silent.retain(|broker| count_votes(*broker, snapshot, policy).is_only_silent());
    silent
}

/// Returns the failed brokers that keep their leadership for now.
pub(super) fn left_to_kafka(
    failed: &BTreeSet<BrokerId>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> BTreeSet<BrokerId> {
    let mut left = failed.clone();
    left.retain(|broker| is_left_to_kafka(*broker, snapshot, policy));
    left
}

/// Returns the follower that Kafka should elect. That is the `best` candidate, unless an earlier plan
/// has ordered the replicas and only the load speaks against Kafka's present choice. The loads
/// change with each reading, and the order must not follow them back and forth.
pub(super) fn next_leader(
    best: BrokerId,
    kafka_choice: Option<BrokerId>,
    candidates: &[Candidate],
    has_had_plan: bool,
) -> BrokerId {
    let rank = |broker: BrokerId| {
        let candidate = candidates.iter().find(|known| known.broker == broker)?;
        Some(candidate.score()?.without_load())
    };

    match kafka_choice {
        Some(present) if has_had_plan && rank(present) == rank(best) => present,
        _ => best,
    }
}

/// Puts the silent leader first and `next` right behind it. With any other replica first, Kafka's
/// own rebalance could elect that one at once.
pub(super) fn order_with_next(
    replicas: &[BrokerId],
    silent: BrokerId,
    next: BrokerId,
) -> Vec<BrokerId> {
    let others = replicas
        .iter()
        .copied()
        .filter(|broker| *broker != silent && *broker != next);
    [silent, next].into_iter().chain(others).collect()
}

/// Returns the plan that follows when Kafka has fenced a silent broker: it makes the new leaders the
/// first replicas. Otherwise, Kafka's own rebalance would return the leadership to that broker
/// before it has been healthy for `act.failback_after`.
///
/// Returns `None` if there is nothing to reorder, and in every mode but `auto`: clients are served
/// again, so this plan is not worth a person's time.
pub(crate) fn plan_after_fence(
    finding: &Finding,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<Plan> {
    let Finding { kind, broker, .. } = *finding;
    let has_attempts_left = snapshot
        .outage(broker)
        .is_some_and(|outage| outage.attempts < ATTEMPTS_MAX);
    if policy.mode != Mode::Auto
        || policy.wait_for_kafka().is_zero()
        || !has_attempts_left
        || snapshot.metadata.is_active(broker)
        || !count_votes(broker, snapshot, policy).is_only_silent()
    {
        return None;
    }

    let mut healthy: BTreeSet<BrokerId> = snapshot.metadata.brokers.keys().copied().collect();
    healthy.retain(|other| {
        count_votes(*other, snapshot, policy).responds_to_majority()
            && !is_lagging(*other, snapshot, policy)
    });

    let mut moves = Vec::new();
    let mut before = Vec::new();
    for (id, partition, topic) in snapshot.metadata.partitions_with_topics() {
        if partition.replicas.first() == Some(&broker)
            && let Some(leader) = partition.leader.filter(|leader| healthy.contains(leader))
            && !partition.reassigning
            && !snapshot.reassigning.contains(id)
            && !snapshot.metadata_scope.postpones(id)
            && kafka_accepts(&partition.replicas, snapshot)
        {
            let order = Cow::Owned(reorder(&partition.replicas, leader, broker));
            moves.push(PartitionMove::new(
                *id,
                kind_of_topic(topic),
                partition,
                order,
                leader,
            ));
            before.push((*id, partition));
        }
    }
    if moves.is_empty() {
        return None;
    }

    let mut steps = StepBuilder::new(policy.limits.partitions_per_request);
    let preconditions = [Precondition::MovesStillValid, Precondition::NotReassigning];
    steps.push_elections(StepCondition::Immediately, &moves, &preconditions);

    Some(Plan {
        parent: None,
        origin: Origin::Finding { kind, broker },
        also_failed: [].into(),
        risk: Risk::Reversible,
        steps: steps.finish(),
        undo: original_orders(before.into_iter()),
        records_at_risk: Vec::new(),
        left_in_isr: Vec::new(),
        choices: Vec::new(),
        next_leaders: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use crate::evaluate::evaluate;
    use crate::fixture::{parse, show};

    /// b1 leads p0, in which b2 lags, and only follows p1.
    const CLUSTER: &str = "broker b1 rack a\nbroker b2 rack b\nbroker b3 rack c\n\
        p0 led b1 of 1,2,3 isr 1,2,3 min 2\np1 led b2 of 2,3,1 isr 1,2,3 min 2\n\
        ends p0 1=9000 2=100 3=9000\nfresh p0 2=100 3=9000\n";

    fn check(cluster: &str, silent_for: &str, expected: Expect) {
        let mut fixture = cluster.to_owned();
        for node in ["n1", "n2", "n3"] {
            fixture += &format!("{node} sees b1 timed-out {silent_for} sent {silent_for}\n");
            fixture += &format!("{node} metadata b1 lagging 6 records 0\n");
        }

        let (snapshot, policy) = parse(&fixture);
        expected.assert_eq(&show(&evaluate(&snapshot, &policy)));
    }

    #[test]
    fn silent_leader_gets_the_best_follower_behind_it() {
        check(
            CLUSTER,
            "3s",
            expect![[r#"
            BrokerUnresponsive b1, leads 1, unreachable 1
              1. Immediately RemoveFromIsr p1 2,3,1->3,1,2 led by b2
              2. AfterPreviousStep ReorderAndElect p1 3,1,2->2,3,1
              3. Immediately ReorderAndElect p0 1,2,3->1,3,2
              allowed
        "#]],
        );
    }

    #[test]
    fn partition_that_is_being_reassigned_keeps_its_order() {
        let cluster = CLUSTER.replacen("min 2", "min 2 reassigning", 1);
        check(
            &cluster,
            "3s",
            expect![[r#"
            BrokerUnresponsive b1, leads 1, unreachable 1
              1. Immediately RemoveFromIsr p1 2,3,1->3,1,2 led by b2
              2. AfterPreviousStep ReorderAndElect p1 3,1,2->2,3,1
              allowed
        "#]],
        );
    }

    #[test]
    fn leader_that_kafka_has_not_replaced_in_time_loses_its_partitions() {
        check(
            CLUSTER,
            "16s",
            expect![[r#"
            BrokerUnresponsive b1, leads 1, unreachable 1
              1. Immediately RemoveFromIsr p0 1,2,3->3,1,2 p1 2,3,1->3,1,2 led by b2
              2. AfterPreviousStep ReorderAndElect p1 3,1,2->2,3,1
              allowed
        "#]],
        );
    }
}
