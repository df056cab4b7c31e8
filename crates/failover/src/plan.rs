//! Planning: turns a finding into the steps that restore service. The guard decides whether the
//! plan may run.

mod busiest;
mod choose;
mod isolate;
mod lag;
mod remove;
mod restore;
mod steps;

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeSet;

use self::choose::{LeaderChoices, Target, choose_leaders, kafka_accepts, led_by, records_at_risk};
pub use self::isolate::plan_isolation;
use self::remove::{Removal, Removals};
use self::restore::restore;
pub use self::restore::{is_all_restored, is_stable, write_rate};
use self::steps::{PartitionMove, StepBuilder, original_orders};
use super::detect::BrokerHealth;
use super::policy::{Policy, digest_of};
pub use super::votes::healthy_for;
use super::votes::{count_votes, is_lagging};
use tanist_model::basics::ids::{BrokerId, IncidentId, PartitionId, Person};
use tanist_model::basics::risk::Risk;
use tanist_model::failover::decision::NoPlan;
use tanist_model::failover::finding::Finding;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::plan::{
    Action, Ineligible, Origin, OriginalAssignment, Plan, PlanDigest, Precondition, Step,
    StepCondition,
};
use tanist_model::failover::snapshot::{BrokerLoad, MissingData, Snapshot};
use tanist_model::kafka::metadata::{BrokerState, Partition, PartitionSet};

/// Returns the plan for a finding, or the reason why there is none.
pub fn plan_for(finding: &Finding, snapshot: &Snapshot, policy: &Policy) -> Result<Plan, NoPlan> {
    let draft = PlanBuilder {
        finding,
        others: &[],
        snapshot,
        policy,
    };
    let failover = plan_failover(&draft);

    // New leaders come first, because the clients need them after the isolation. But a restart is
    // more likely to heal a hung broker than its unregistration.
    let moves_partitions = failover
        .as_ref()
        .is_ok_and(|plan| plan.risk <= Risk::Reversible);
    if !moves_partitions && snapshot.metadata_scope.has_only_busy_topics() {
        return Err(NoPlan::MetadataUnknown);
    }
    if moves_partitions
        || failover == Err(NoPlan::MetadataUnknown)
        || !isolate::is_due(finding, snapshot, policy)
    {
        if failover == Err(NoPlan::NothingAffected) && snapshot.may_lead_unseen(finding.broker) {
            return Err(NoPlan::MetadataUnknown);
        }
        return failover;
    }

    let Finding { kind, broker, .. } = *finding;
    Ok(plan_isolation(
        Origin::Finding { kind, broker },
        broker,
        vec![still_failing(finding)],
    ))
}

/// Returns one plan for brokers that have failed together (`together.rs`).
pub(super) fn plan_for_several(
    finding: &Finding,
    others: &[Finding],
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<Plan> {
    let draft = PlanBuilder {
        finding,
        others,
        snapshot,
        policy,
    };
    let plan = match failover_kind(finding.kind)? {
        FailoverKind::RemoveFromIsr => draft.remove_from_isr(&PartitionSet::default()),
        FailoverKind::Elect => draft.elect(),
    };
    plan.ok().filter(|plan| plan.risk <= Risk::Reversible)
}

/// Returns the partitions that get no new leader for this finding until their throttle is lifted.
pub fn held_by_throttle(
    finding: &Finding,
    snapshot: &Snapshot,
    policy: &Policy,
) -> BTreeSet<PartitionId> {
    let draft = PlanBuilder {
        finding,
        others: &[],
        snapshot,
        policy,
    };
    let elects = failover_kind(finding.kind).is_some() && !draft.keeps_leadership();
    if !elects || snapshot.exhausted_throttles.is_empty() {
        return BTreeSet::new();
    }

    choose_leaders(&draft.failed(), &BTreeSet::new(), finding, snapshot, policy).throttled
}

/// What a failover does with a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailoverKind {
    RemoveFromIsr,
    /// Other brokers lead, and it stays in the ISRs.
    Elect,
}

pub fn failover_kind(kind: FindingKind) -> Option<FailoverKind> {
    match kind {
        // The broker may still be alive. Tanist does not wait to find out, because writes with
        // `acks=all` wait as long as a dead broker is in the ISR. A live broker that is taken out
        // by mistake is back within 2 s (decision 4).
        FindingKind::LeaderUnreachable
        | FindingKind::BrokerCrashed
        | FindingKind::BrokerUnresponsive
        | FindingKind::DiskStalled
        | FindingKind::SlowFollower => Some(FailoverKind::RemoveFromIsr),
        // These brokers can go on as followers. A leader without followers must not get a fast
        // failover: Kafka is about to take its followers out of the ISR, and a request that arrives
        // after that can cost a replica (decision 4). If an election comes too late, Kafka only
        // refuses it.
        FindingKind::ClientListenerUnreachable
        | FindingKind::WritesStuck
        | FindingKind::FollowersCutOff => Some(FailoverKind::Elect),
        FindingKind::BrokerRecovering
        | FindingKind::BrokerShutDown
        | FindingKind::MetadataLagging
        | FindingKind::UnregisteredButRunning
        | FindingKind::ConflictingViews
        | FindingKind::Unknown => None,
    }
}

fn plan_failover(draft: &PlanBuilder<'_>) -> Result<Plan, NoPlan> {
    let PlanBuilder {
        finding, snapshot, ..
    } = *draft;
    let load = snapshot
        .loads
        .get(&finding.broker)
        .copied()
        .unwrap_or_default();
    if snapshot.metadata.partitions.is_empty()
        && snapshot.missing.contains(&MissingData::ClusterMetadata)
    {
        return Err(NoPlan::MetadataUnknown);
    }

    match failover_kind(finding.kind) {
        Some(FailoverKind::RemoveFromIsr) if load.partitions_led > 0 || load.shared_isrs > 0 => {
            plan_removal(draft, load)
        }
        Some(FailoverKind::Elect) if load.partitions_led > 0 => draft.elect(),
        _ => Err(NoPlan::NothingAffected),
    }
}

/// Takes a broker out of the ISRs, unless it has returned to them after an earlier plan.
fn plan_removal(draft: &PlanBuilder<'_>, load: BrokerLoad) -> Result<Plan, NoPlan> {
    let finding = draft.finding;
    let removal = draft.remove_from_isr(&PartitionSet::default())?;

    // A broker that returns to an ISR still replicates. Each further removal would pause writes
    // again, so Tanist takes it out only once for each failure (decision 3). Only partitions of
    // earlier plans show a return: the broker has never left the ISR of a partition that these
    // plans had to leave out.
    let Some(outage) = draft.snapshot.outage(finding.broker) else {
        return Ok(removal);
    };
    let is_back_in_isr = removal
        .partitions_in_undo()
        .any(|id| outage.removed_from_isr.contains(&id));
    if !is_back_in_isr {
        return Ok(removal);
    }

    // The broker may still lead partitions for which it is the right leader, or the only one. They
    // are no reason for another plan, unless the alternative is to unregister their leader.
    let needs_leaders = if finding.kind == FindingKind::BrokerUnresponsive {
        load.partitions_led > 0
    } else {
        removal.choices.iter().any(|choice| choice.chosen.is_some())
    };
    if needs_leaders {
        // After a new failure, the snapshot still has the outage before it.
        if BrokerHealth::judge(finding.broker, draft.snapshot, draft.policy).has_failed_again {
            return Ok(removal);
        }
        return draft.remove_from_isr(&outage.removed_from_isr);
    }

    match finding.kind {
        // Its disk hangs, but it still fetches the metadata log, so Kafka never removes it.
        FindingKind::BrokerUnresponsive => Ok(draft.unregister()),
        // It is alive: only its clients cannot reach it, or it has just restarted.
        _ => Err(NoPlan::NothingAffected),
    }
}

struct PlanBuilder<'a> {
    finding: &'a Finding,
    /// The findings of the brokers that have failed together with this one.
    others: &'a [Finding],
    snapshot: &'a Snapshot,
    policy: &'a Policy,
}

impl<'a> PlanBuilder<'a> {
    fn broker(&self) -> BrokerId {
        self.finding.broker
    }

    fn findings(&self) -> impl Iterator<Item = &Finding> {
        [self.finding].into_iter().chain(self.others)
    }

    fn failed(&self) -> BTreeSet<BrokerId> {
        self.findings().map(|finding| finding.broker).collect()
    }

    /// A broker that only fails to fetch from others can still lead.
    fn keeps_leadership(&self) -> bool {
        self.finding.kind == FindingKind::SlowFollower
    }

    fn left_during_pause(&self, kind: FailoverKind) -> BTreeSet<PartitionId> {
        busiest::left_during_pause(&self.failed(), kind, self.snapshot, self.policy)
    }

    /// Removes the broker from the ISRs, and elects new leaders for the partitions that it leads.
    /// Where the removal could cost more than one replica, this only elects a leader.
    ///
    /// Partitions that only get an election serve reads and `acks=1` writes again. Their `acks=all`
    /// writes wait until Kafka shrinks the ISR, as they would without Tanist (decision 4). The plan
    /// lists them in `left_in_isr`, with the reasons. The broker stays a follower of `spared`.
    fn remove_from_isr(&self, spared: &PartitionSet) -> Result<Plan, NoPlan> {
        let broker = self.broker();
        let snapshot = self.snapshot;
        let keeps_leadership = self.keeps_leadership();
        let left = self.left_during_pause(FailoverKind::RemoveFromIsr);
        let chosen = if keeps_leadership {
            LeaderChoices::default()
        } else {
            choose_leaders(&self.failed(), &left, self.finding, snapshot, self.policy)
        };

        // The cause is known in a moment if connections are refused, or the broker still follows the
        // metadata log. After a crash, one plan for all partitions is faster than two. If only
        // clients have lost the broker, a removal would pause writes for the lag.
        if self.finding.kind == FindingKind::LeaderUnreachable
            && !chosen.missing_records_unknown.is_empty()
            && (count_votes(broker, snapshot, self.policy).mostly_refused()
                || !is_lagging(broker, snapshot, self.policy))
        {
            let waiting = chosen.missing_records_unknown.iter().copied().collect();
            return Err(NoPlan::ElectionPostponed(
                Ineligible::MissingRecordsUnknown,
                waiting,
            ));
        }

        let Removals {
            mut removals,
            left_in_isr,
        } = remove::removals(
            &self.failed(),
            &chosen.targets,
            &left,
            self.finding,
            snapshot,
            self.policy,
        );

        removals.retain(|removal| {
            let is_follower = removal.broker == broker && removal.first.leader != Some(broker);
            !(is_follower && spared.contains(&removal.first.id))
        });

        let removed: BTreeSet<PartitionId> =
            removals.iter().map(|removal| removal.first.id).collect();
        let elections: Vec<PartitionMove<'_>> = chosen
            .targets
            .iter()
            .filter(|target| !removed.contains(&target.id))
            .filter_map(|target| self.partition_move(target))
            .collect();

        if removals.is_empty() && elections.is_empty() {
            if !keeps_leadership && led_by(broker, snapshot).next().is_some() {
                return Err(no_eligible_replica(&chosen, snapshot));
            }
            return Err(remove::why_writes_wait(broker, left_in_isr, snapshot));
        }

        let changes = removals
            .iter()
            .map(|removal| &removal.first)
            .chain(&elections);
        let busiest = busiest::busiest(
            changes.clone(),
            self.findings().count(),
            snapshot,
            self.policy,
        );
        let steps = self.removal_steps(&removals, &elections, &busiest);
        let changed = changes.map(|change| change.id).collect();

        Ok(Plan {
            left_in_isr,
            ..self.build(steps, &chosen, &changed)
        })
    }

    /// Orders the steps of a removal: first the `busiest` partitions, then the others, and last the
    /// reorders that make the leaders the preferred ones.
    fn removal_steps(
        &self,
        removals: &[Removal<'_>],
        elections: &[PartitionMove<'_>],
        busiest: &BTreeSet<PartitionId>,
    ) -> StepBuilder {
        let mut steps = self.steps();
        for is_busy in [true, false] {
            // Each broker has steps of its own, because each step checks that its broker still
            // fails.
            for finding in self.findings() {
                let broker = finding.broker;
                let preconditions = move_preconditions(finding);

                let own_removals = removals
                    .iter()
                    .filter(|removal| removal.broker == broker)
                    .map(|removal| &removal.first)
                    .filter(|change| busiest.contains(&change.id) == is_busy);
                steps.push_moves(
                    StepCondition::Immediately,
                    own_removals,
                    &preconditions,
                    |moves| Action::RemoveFromIsr { broker, moves },
                );

                let own_elections = elections
                    .iter()
                    .filter(|change| change.leader == Some(broker))
                    .filter(|change| busiest.contains(&change.id) == is_busy);
                steps.push_elections(StepCondition::Immediately, own_elections, &preconditions);
            }

            if is_busy && !busiest.is_empty() {
                steps.give_head_start();
            }
        }

        let preconditions = [Precondition::MovesStillValid, Precondition::NotReassigning];
        steps.push_elections(
            StepCondition::AfterPreviousStep,
            removals.iter().flat_map(|removal| &removal.then),
            &preconditions,
        );
        steps
    }

    /// Elects new leaders for all partitions that the broker leads. It stays in the ISR, because it
    /// still replicates.
    fn elect(&self) -> Result<Plan, NoPlan> {
        let left = self.left_during_pause(FailoverKind::Elect);
        let chosen = choose_leaders(
            &self.failed(),
            &left,
            self.finding,
            self.snapshot,
            self.policy,
        );
        let changes: Vec<PartitionMove<'_>> = chosen
            .targets
            .iter()
            .filter_map(|target| self.partition_move(target))
            .collect();
        // The other nodes can see a stuck partition some seconds before this one.
        if chosen.choices.is_empty() {
            return Err(NoPlan::NothingAffected);
        }
        if changes.is_empty() {
            let may_unregister = !self.finding.kind.is_gray()
                && left.is_empty()
                && chosen.throttled.is_empty()
                && chosen.missing_records_unknown.is_empty()
                && self.has_live_elr_member();
            return if may_unregister {
                Ok(self.unregister())
            } else {
                Err(no_eligible_replica(&chosen, self.snapshot))
            };
        }

        let mut steps = self.steps();
        for finding in self.findings() {
            let own = changes
                .iter()
                .filter(|change| change.leader == Some(finding.broker));
            steps.push_elections(
                StepCondition::Immediately,
                own,
                &move_preconditions(finding),
            );
        }

        let changed = changes.iter().map(|change| change.id).collect();
        Ok(self.build(steps, &chosen, &changed))
    }

    /// Unregisters a live broker that is alone in the ISR of its partitions, or that returns to the
    /// ISRs although its disk hangs. Where it was alone, Kafka then elects leaders from the ELR.
    ///
    /// Kafka does not check whether the broker has recovered, and an unregistered broker must be
    /// restarted. Its partitions can also fall below `min.insync.replicas` (invariant 8). So this
    /// plan needs an approval in every mode, and the actuator first checks that the broker still
    /// does not respond.
    fn unregister(&self) -> Plan {
        let broker = self.broker();
        let preconditions = vec![Precondition::StillUnreachable(broker)];
        let mut steps = self.steps();
        steps.push(
            StepCondition::Immediately,
            Action::Unregister { broker },
            preconditions,
        );
        self.build(steps, &LeaderChoices::default(), &BTreeSet::new())
    }

    /// Returns `true` if a live ELR member could lead after the broker is unregistered.
    fn has_live_elr_member(&self) -> bool {
        led_by(self.broker(), self.snapshot)
            .flat_map(|(_, partition)| &partition.elr)
            .filter(|member| **member != self.broker())
            .filter_map(|member| self.snapshot.metadata.brokers.get(member))
            .any(|known| matches!(known.state, BrokerState::Active | BrokerState::Unknown))
    }

    fn steps(&self) -> StepBuilder {
        StepBuilder::new(self.policy.limits.partitions_per_request)
    }

    fn is_reassigning(&self, id: &PartitionId, partition: &Partition) -> bool {
        partition.reassigning || self.snapshot.reassigning.contains(id)
    }

    /// Returns `None` if the partition needs a reorder that Kafka would refuse.
    fn partition_move<'c>(&self, target: &'c Target<'a>) -> Option<PartitionMove<'c>> {
        let is_ordered = target.partition.replicas.first() == Some(&target.leader);
        if !is_ordered && !kafka_accepts(&target.partition.replicas, self.snapshot) {
            return None;
        }

        let order = if is_ordered {
            &target.partition.replicas
        } else {
            &target.order
        };
        Some(PartitionMove::new(
            target.id,
            target.topic_kind,
            target.partition,
            Cow::Borrowed(order),
            target.leader,
        ))
    }

    fn build(
        &self,
        steps: StepBuilder,
        chosen: &LeaderChoices<'_>,
        changed: &BTreeSet<PartitionId>,
    ) -> Plan {
        let steps = steps.finish();
        let failed = self.failed();
        let partitions = &self.snapshot.metadata.partitions;

        // The replicas of a partition that is being reassigned are only temporary, so they must
        // never be restored.
        let affected = partitions.iter().filter(|(id, partition)| {
            let loses_leader = partition
                .leader
                .is_some_and(|leader| failed.contains(&leader))
                && !self.snapshot.metadata_scope.postpones(id)
                && !self.keeps_leadership()
                && self.finding.kind != FindingKind::WritesStuck;
            changed.contains(id) || (loses_leader && !self.is_reassigning(id, partition))
        });

        Plan {
            parent: None,
            origin: Origin::Finding {
                kind: self.finding.kind,
                broker: self.broker(),
            },
            also_failed: self
                .others
                .iter()
                .map(|other| (other.broker, other.kind))
                .collect(),
            risk: steps
                .iter()
                .map(|step| step.action.risk())
                .max()
                .unwrap_or(Risk::None),
            undo: original_orders(affected.map(|(id, partition)| (*id, partition))),
            records_at_risk: records_at_risk(
                chosen
                    .targets
                    .iter()
                    .map(|target| (target.id, target.unreplicated_records)),
            ),
            left_in_isr: Vec::new(),
            choices: chosen.choices.clone(),
            steps,
        }
    }
}

fn move_preconditions(finding: &Finding) -> [Precondition; 3] {
    [
        Precondition::MovesStillValid,
        Precondition::NotReassigning,
        still_failing(finding),
    ]
}

fn still_failing(&Finding { kind, broker, .. }: &Finding) -> Precondition {
    if kind.is_gray() {
        Precondition::StillFailing(broker, kind)
    } else {
        Precondition::StillUnreachable(broker)
    }
}

fn no_eligible_replica(chosen: &LeaderChoices<'_>, snapshot: &Snapshot) -> NoPlan {
    let mut replicas = chosen
        .targets
        .iter()
        .flat_map(|target| &target.partition.replicas);
    let unregistered = replicas.find(|broker| {
        snapshot
            .metadata
            .brokers
            .get(broker)
            .is_none_or(|known| known.state == BrokerState::Unregistered)
    });

    if let Some(broker) = unregistered {
        let blocked = chosen
            .targets
            .iter()
            .filter(|target| target.partition.replicas.contains(broker));
        return NoPlan::ReplicaUnregistered(*broker, blocked.map(|target| target.id).collect());
    }

    if let Some(why) = chosen.shared_passing_reason() {
        return NoPlan::ElectionPostponed(
            why,
            chosen.no_eligible_replica.iter().copied().collect(),
        );
    }

    // This wait lasts until a person acts, so other reasons must not hide it.
    if !chosen.throttled.is_empty() {
        let waiting = chosen.throttled.iter().copied().collect();
        return NoPlan::ElectionPostponed(Ineligible::FollowerThrottled, waiting);
    }

    let unmoved = chosen.targets.iter().map(|target| target.id);
    NoPlan::NoEligibleReplica(
        chosen
            .no_eligible_replica
            .iter()
            .copied()
            .filter(|id| !chosen.missing_records_unknown.contains(id))
            .chain(unmoved)
            .collect::<PartitionSet>(),
    )
}

/// Returns a plan that restores the original replica order of an incident after `broker` has
/// recovered, in batches.
///
/// Returns [`NoPlan::NothingToRestore`] if the order is already right, and
/// [`NoPlan::NotReadyToRestore`] if partitions must still wait.
pub fn plan_failback(
    broker: BrokerId,
    incident: IncidentId,
    undo: &[OriginalAssignment],
    snapshot: &Snapshot,
    policy: &Policy,
) -> Result<Plan, NoPlan> {
    restore(
        Origin::Failback { broker, incident },
        undo,
        snapshot,
        policy,
    )
}

/// Returns a plan that restores the original replica order of an incident because an operator asked
/// for it. Returns the same errors as [`plan_failback`].
pub fn plan_undo(
    incident: IncidentId,
    by: &Person,
    undo: &[OriginalAssignment],
    snapshot: &Snapshot,
    policy: &Policy,
) -> Result<Plan, NoPlan> {
    restore(
        Origin::Undo {
            incident,
            by: by.clone(),
        },
        undo,
        snapshot,
        policy,
    )
}

/// Returns a plan that moves leadership to the first replicas of `orders`, which have the same
/// replicas as now. Returns the same errors as [`plan_failback`].
pub fn plan_leader_moves(
    origin: Origin,
    orders: &[OriginalAssignment],
    snapshot: &Snapshot,
    policy: &Policy,
) -> Result<Plan, NoPlan> {
    restore(origin, orders, snapshot, policy)
}

/// The parts of a plan that its digest covers: everything that changes Kafka or undoes a change.
#[derive(serde::Serialize)]
struct DigestContent<'a> {
    origin: &'a Origin,
    risk: Risk,
    steps: &'a [Step],
    undo: &'a [OriginalAssignment],
}

/// Returns the SHA-256 that identifies a plan.
pub fn plan_digest(plan: &Plan) -> PlanDigest {
    digest_of(&DigestContent {
        origin: &plan.origin,
        risk: plan.risk,
        steps: &plan.steps,
        undo: &plan.undo,
    })
}
