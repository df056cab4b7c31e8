//! Planning: turns a finding, the diagnosis of one broker, into the steps that restore service.
//!
//! On the path of a crash, [`plan_for`] gets the finding from `detect.rs`. It lets `score.rs` rank
//! the new leaders, and plans to take the failed broker out of the ISRs wherever that is safe.
//! Next, `guard.rs` decides whether the plan may run. The plans that move leadership back start
//! here too.

mod busiest;
mod choose;
mod isolate;
mod lag;
mod remove;
mod restore;
mod silent;
mod steps;
mod successors;

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeSet;

use self::choose::{LeaderChoices, Target, choose_leaders, led_by, records_at_risk};
pub use self::choose::{kafka_accepts, refused_replica};
pub use self::isolate::plan_isolation;
use self::remove::{Removal, Removals};
use self::restore::restore;
pub use self::restore::{is_all_restored, is_stable, write_rate};
pub(super) use self::silent::plan_after_fence;
use self::steps::{PartitionMove, StepBuilder, original_orders};
pub use self::successors::{
    LeaderMoves, moves_away_from, moves_before_removal, plan_leader_moves, preview_moves_away_from,
};
use super::detect::BrokerHealth;
use super::policy::{Policy, digest_of};
pub use super::votes::healthy_for;
use super::votes::{count_votes, is_lagging, is_left_to_kafka};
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
///
/// The plan is usually a failover. If no partition can be moved, it can instead unregister the
/// broker, or isolate a hung broker with the operator's `isolate.command`.
pub fn plan_for(finding: &Finding, snapshot: &Snapshot, policy: &Policy) -> Result<Plan, NoPlan> {
    let draft = PlanBuilder {
        finding,
        others: &[],
        snapshot,
        policy,
    };
    let failover = plan_failover(&draft);

    // A failover that moves partitions comes before an isolation, because the clients that the
    // isolation frees need new leaders. But an isolation comes before a plan that unregisters the
    // broker, because a restart is more likely to heal a hung broker.
    let moves_partitions = failover
        .as_ref()
        .is_ok_and(|plan| plan.risk <= Risk::Reversible);
    if !moves_partitions && snapshot.metadata_scope.has_only_busy_topics() {
        return Err(NoPlan::MetadataUnknown);
    }

    // An isolation also waits for Kafka's election. It ends a leader just as an election does.
    let keeps_leading =
        finding.partitions_led > 0 && is_left_to_kafka(finding.broker, snapshot, policy);
    if moves_partitions
        || keeps_leading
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

/// Returns one plan for several brokers that have failed together (`together.rs`). `None` if there
/// is no such plan, or if it could not be undone in seconds.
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

/// Returns the partitions for which the failover of this finding elects no new leader, because a
/// follower's replication throttle is used up. Writes would stop after an election.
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

/// What a failover does with the failed broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailoverKind {
    /// The broker leaves the ISRs, so that `acks=all` writes do not wait for it. Other replicas
    /// take over the partitions that it leads, unless it is only a slow follower.
    RemoveFromIsr,
    /// Other replicas take over the partitions that the broker leads, and it stays in the ISRs.
    Elect,
}

/// Returns the failover that this kind of finding needs, or `None` if it needs none.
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
        // These brokers can go on as followers, so an election is enough. A leader whose followers
        // do not fetch must not get a fast failover, the reassignment that takes it out of the
        // ISRs. Kafka is about to take those followers out of the ISR, and a reassignment that
        // arrives after that can cost a replica (decision 4). If an election comes too late, Kafka
        // only refuses it.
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

/// Plans to take the failed broker out of the ISRs.
///
/// If the broker has rejoined ISRs from which an earlier plan took it, and has not failed anew, it
/// may stay there as a follower. If it is unresponsive and leads nothing, the plan unregisters it
/// instead.
fn plan_removal(draft: &PlanBuilder<'_>, load: BrokerLoad) -> Result<Plan, NoPlan> {
    let finding = draft.finding;
    let removal = draft.remove_from_isr(&PartitionSet::default())?;

    // A broker that has rejoined an ISR still replicates. Each further removal would pause writes
    // again, so Tanist takes it out only once for each failure (decision 3). Only the partitions
    // from whose ISR an earlier plan removed the broker can show that it has rejoined. In the
    // partitions that those plans had to leave out, it has never left the ISR.
    let Some(outage) = draft.snapshot.outage(finding.broker) else {
        return Ok(removal);
    };
    let is_back_in_isr = removal
        .partitions_in_undo()
        .any(|id| outage.removed_from_isr.contains(&id));
    if !is_back_in_isr {
        return Ok(removal);
    }

    // The broker has rejoined, so only the partitions that it leads can justify another plan, and
    // only if one of them gets a new leader. For an unresponsive broker, any partition that it
    // leads counts. Otherwise the code below would unregister that partition's leader.
    let needs_leaders = if finding.kind == FindingKind::BrokerUnresponsive {
        load.partitions_led > 0
    } else {
        let mut choices = removal.choices.iter().chain(&removal.next_leaders);
        choices.any(|choice| choice.chosen.is_some())
    };
    if needs_leaders {
        // If the broker has failed anew, the snapshot still holds its previous outage. The removals
        // of that outage do not limit the plan for the new failure.
        if BrokerHealth::judge(finding.broker, draft.snapshot, draft.policy).has_failed_again {
            return Ok(removal);
        }
        return draft.remove_from_isr(&outage.removed_from_isr);
    }

    match finding.kind {
        // The broker's disk hangs, but it still fetches the metadata log, so Kafka never fences it.
        FindingKind::BrokerUnresponsive => Ok(draft.unregister()),
        // The broker is alive: only its clients cannot reach it, or it has just restarted.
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

    /// Returns whether the broker goes on leading its partitions. A slow follower does, because it
    /// only fails to fetch from other leaders.
    fn keeps_leadership(&self) -> bool {
        self.finding.kind == FindingKind::SlowFollower
    }

    /// Returns the partitions that a large failover leaves alone for now, because the failed
    /// brokers may only be pausing.
    fn left_during_pause(&self, kind: FailoverKind) -> BTreeSet<PartitionId> {
        busiest::left_during_pause(&self.failed(), kind, self.snapshot, self.policy)
    }

    /// Plans to remove the failed brokers from the ISRs, and to elect new leaders for the
    /// partitions that they lead. Where the removal is not safe, for example because it could cost
    /// more than one replica, the plan at most elects a leader.
    ///
    /// Partitions that only get an election serve reads and `acks=1` writes again. Their `acks=all`
    /// writes wait until Kafka shrinks the ISR, as they would without Tanist (decision 4). The plan
    /// lists them in `left_in_isr`, with the reasons.
    ///
    /// In the partitions of `spared`, the finding's broker stays in the ISR unless it is their
    /// leader.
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

        // Some partitions cannot get a new leader yet, because their followers may lack too many
        // records of a leader that may still run. Postpone the whole plan if the cause of the
        // failure will be known in a moment: connections are refused, or the broker does not lag in
        // the metadata log. After a crash, one plan for all partitions is faster than two. If only
        // clients have lost the broker, it would rejoin the ISRs at once, and its removal would
        // only have paused writes until the lagging followers have fetched.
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

        // For the same reason, do not remove a silent broker from the ISRs yet if it follows the
        // metadata log and its followers lag.
        let kept: PartitionSet = chosen.left_to_kafka().collect();
        if self.finding.kind == FindingKind::LeaderUnreachable
            && lag::AwaitedBrokers::new(std::iter::once(broker), snapshot, self.policy)
                .followers_lag(&kept, broker)
        {
            return Err(NoPlan::LeftToKafka(kept));
        }

        let Removals {
            mut removals,
            left_in_isr,
        } = remove::removals(
            &self.failed(),
            &chosen,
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

        let reorders = self.reorders(&chosen);
        if removals.is_empty() && elections.is_empty() && reorders.is_empty() {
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
        let mut steps = self.removal_steps(&removals, &elections, &busiest);
        self.push_moves(&mut steps, &reorders);
        let changed = changes.chain(&reorders).map(|change| change.id).collect();

        Ok(Plan {
            left_in_isr,
            ..self.build(steps, &chosen, &changed)
        })
    }

    /// Builds the steps that take the failed brokers out of the ISRs. The `busiest` partitions come
    /// first, and then the others. The last steps reorder the replica lists in which the leader is
    /// not yet first, or Kafka would soon elect the preferred replica instead.
    fn removal_steps(
        &self,
        removals: &[Removal<'_>],
        elections: &[PartitionMove<'_>],
        busiest: &BTreeSet<PartitionId>,
    ) -> StepBuilder {
        let mut steps = self.steps();
        for is_busy in [true, false] {
            // Each failed broker gets separate steps, because a step's precondition is that its own
            // broker still fails.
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

    /// Plans new leaders for the partitions that the failed brokers lead. These brokers stay in the
    /// ISRs, because they still replicate.
    ///
    /// If no partition can get a new leader, but a live ELR member could lead, the plan may
    /// unregister the broker instead.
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
        // No partition needs a new leader in this snapshot. That can happen despite a finding: the
        // other nodes can see a stuck partition some seconds before the trio leader does.
        if chosen.choices.is_empty() && chosen.next_leaders.is_empty() {
            return Err(NoPlan::NothingAffected);
        }

        let reorders = self.reorders(&chosen);
        if changes.is_empty() && reorders.is_empty() {
            let may_unregister = !self.finding.kind.is_gray()
                && !is_left_to_kafka(self.broker(), self.snapshot, self.policy)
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
        self.push_moves(&mut steps, &changes);
        self.push_moves(&mut steps, &reorders);

        let changed = changes
            .iter()
            .chain(&reorders)
            .map(|change| change.id)
            .collect();
        Ok(self.build(steps, &chosen, &changed))
    }

    /// Returns the new replica orders that make Kafka elect the chosen followers of silent leaders.
    /// Their steps come last in a plan, because no client waits for them.
    fn reorders<'c>(&self, chosen: &'c LeaderChoices<'a>) -> Vec<PartitionMove<'c>> {
        chosen
            .reorders
            .iter()
            .filter(|target| kafka_accepts(&target.partition.replicas, self.snapshot))
            .map(|target| {
                let order = Cow::Borrowed(target.order.as_slice());
                PartitionMove::new(
                    target.id,
                    target.topic_kind,
                    target.partition,
                    order,
                    target.leader,
                )
            })
            .collect()
    }

    /// Adds steps for moves of partitions that the failed brokers lead, for one broker after the
    /// other.
    fn push_moves(&self, steps: &mut StepBuilder, moves: &[PartitionMove<'_>]) {
        for finding in self.findings() {
            let own = moves
                .iter()
                .filter(|change| change.leader == Some(finding.broker));
            steps.push_elections(
                StepCondition::Immediately,
                own,
                &move_preconditions(finding),
            );
        }
    }

    /// Plans to unregister a live broker that is alone in the ISR of its partitions, or that
    /// rejoins the ISRs although its disk hangs. Where it was alone, Kafka then elects leaders from
    /// the ELR.
    ///
    /// Kafka does not check whether the broker has recovered, and an unregistered broker must be
    /// restarted. Its partitions can also fall below `min.insync.replicas` (invariant 8). So this
    /// plan needs an approval in every mode. Just before Tanist sends the request, it checks that
    /// the broker still does not respond.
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

    /// Returns `true` if a partition that the failed broker leads has another live broker among its
    /// eligible leader replicas (ELR). Kafka could elect that one after an unregistration.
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

    /// Returns the replica order and the election that give a partition its chosen leader.
    ///
    /// Returns `None` if the replicas must be reordered, and Kafka would refuse that reassignment
    /// because one of them is on an unregistered or cordoned broker.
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

        // The plan's undo keeps the current replica order of these partitions, for the failback. A
        // partition that is being reassigned is left out unless the plan changes it: its replica
        // list is only temporary, and must not be restored.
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
                self.snapshot,
            ),
            left_in_isr: Vec::new(),
            choices: chosen.choices.clone(),
            next_leaders: chosen.next_leaders.clone(),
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

/// Returns the reason why a failover can give no partition a new leader.
fn no_eligible_replica(chosen: &LeaderChoices<'_>, snapshot: &Snapshot) -> NoPlan {
    if chosen.choices.is_empty() && !chosen.next_leaders.is_empty() {
        return NoPlan::LeftToKafka(chosen.left_to_kafka().collect());
    }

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

    // Report a used-up replication throttle even if it holds back only some of the partitions. That
    // wait lasts until a person acts, so other reasons must not hide it.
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

/// Returns the plan for a failback: after `broker` has recovered, it restores in batches the
/// replica orders from before the incident's failover.
///
/// Returns [`NoPlan::NothingToRestore`] if the orders are already right, and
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
