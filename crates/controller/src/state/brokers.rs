//! The only code that changes the status of a broker, and the replica orders that its failover has
//! replaced.

use std::collections::{BTreeMap, BTreeSet};

use super::remedies::note_remedies;
use super::{OriginalPartitionOrder, State};
use tanist_failover::plan::write_rate;
use tanist_failover::policy::{Mode, Policy};
use tanist_failover::timing::{DOWN_MAX, SHUT_DOWN_MAX};
use tanist_model::audit::record::{AuditRecord, Body, Resolution};
use tanist_model::basics::ids::{BrokerId, IncidentId, PartitionId};
use tanist_model::basics::time::LogTime;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::broker_status::{
    BrokerOutage, BrokerStatus, Canary, CoolDown, EARLIER_OUTAGES_KEPT_FOR, EARLIER_OUTAGES_MAX,
    Isolation, Phase, Repair, Restored, Suspicion, Transition,
};
use tanist_model::failover::decision::{DecidedAction, Decision, Inaction};
use tanist_model::failover::fast_failover::OpenRequest;
use tanist_model::failover::finding::Finding;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::outcome::{Outcome, OutcomeStatus, StepRefusal, StepStatus};
use tanist_model::failover::plan::{Action, Move, Origin, OriginalAssignment, Plan, Purpose};
use tanist_model::failover::replication::{BlockingFollowers, ElectionObstacle};
use tanist_model::failover::review::ReviewOutcome;
use tanist_model::failover::ruling::Objection;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet, has_same_brokers};

/// A committed transition that cannot follow the phase of its broker. The trio leader has a bug.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{broker} cannot take the transition {transition:?} in the phase {phase:?}, so its phase \
     stays: this is a bug in Tanist; report it with the output of `tanist audit export`"
)]
pub(crate) struct ImpossibleTransition {
    broker: BrokerId,
    /// `None` if the broker has no outage.
    phase: Option<Phase>,
    transition: Transition,
}

impl State {
    /// Returns the cause and the phase of a broker's failure. `None` if it is healthy.
    pub fn outage(&self, broker: BrokerId) -> Option<&BrokerOutage> {
        self.brokers.get(&broker)?.outage.as_ref()
    }

    /// Returns all outages, in the order of the brokers' first failures.
    pub(crate) fn outages(&self) -> impl Iterator<Item = (BrokerId, &BrokerOutage)> {
        let mut outages: Vec<_> = self
            .brokers
            .iter()
            .filter_map(|(broker, status)| Some((*broker, status.outage.as_ref()?)))
            .collect();
        outages.sort_by_key(|(_, outage)| outage.incident);
        outages.into_iter()
    }

    /// Returns what Tanist remembers about repairing the broker's present outage, or `None` if the
    /// broker has no outage.
    pub fn repair(&self, broker: BrokerId) -> Option<&Repair> {
        let status = self.brokers.get(&broker)?;
        status.outage.is_some().then_some(&status.repair)
    }

    /// Returns how often the broker has failed: the sum of [`BrokerStatus::failures`] over all
    /// kinds.
    pub(crate) fn failure_count(&self, broker: BrokerId) -> u16 {
        let failures = self
            .brokers
            .get(&broker)
            .map(BrokerStatus::failures)
            .unwrap_or_default();
        failures.into_values().fold(0, u16::saturating_add)
    }

    /// Returns the broker whose outage belongs to this incident.
    pub(crate) fn broker_of(&self, incident: IncidentId) -> Option<BrokerId> {
        self.outages()
            .find(|(_, outage)| outage.incident == incident)
            .map(|(broker, _)| broker)
    }

    fn outage_mut(&mut self, incident: Option<IncidentId>) -> Option<&mut BrokerOutage> {
        let broker = self.broker_of(incident?)?;
        self.brokers.get_mut(&broker)?.outage.as_mut()
    }

    /// Returns the brokers that have been down for at least [`DOWN_MAX`], or [`SHUT_DOWN_MAX`]
    /// after a controlled shutdown. Leaves out those that are in maintenance or are being drained.
    pub(crate) fn dead_brokers(
        &self,
        now: LogTime,
        metadata: &ClusterMetadata,
    ) -> BTreeSet<BrokerId> {
        let mut dead = BTreeSet::new();
        for (broker, outage) in self.outages() {
            let down_max = match outage.cause {
                FindingKind::BrokerShutDown => SHUT_DOWN_MAX,
                kind if kind.is_failure() => DOWN_MAX,
                _ => continue,
            };
            if !metadata.is_active(broker) && now.since(outage.failed_at) >= down_max {
                dead.insert(broker);
            }
        }

        for plan in self.queued_plans() {
            if let ChangeRequest::Drain { broker } = &plan.request {
                dead.remove(broker);
            }
        }

        &dead - &self.active_maintenance(now)
    }

    /// Returns when a broker with an outage last failed.
    pub(crate) fn failed_at(&self, broker: BrokerId) -> LogTime {
        self.outage(broker)
            .map_or(self.last_record_at, |outage| outage.failed_at)
    }

    /// Returns the replica orders that the failback of a broker restores, with the partitions that
    /// share them.
    pub fn original_orders_of(&self, broker: BrokerId) -> Vec<OriginalAssignment> {
        let mut groups: BTreeMap<(Vec<BrokerId>, Option<BrokerId>), Vec<PartitionId>> =
            BTreeMap::new();
        for (partition, order) in self.orders_restored_by(broker) {
            groups
                .entry((order.replicas.clone(), order.leader))
                .or_default()
                .push(*partition);
        }

        groups
            .into_iter()
            .map(|((replicas, leader), ids)| OriginalAssignment {
                partitions: ids.into_iter().collect(),
                replicas,
                leader,
            })
            .collect()
    }

    /// Returns whether the request of a broker's fast failover can have removed replicas that are
    /// missing now.
    pub(crate) fn has_lost_replicas_with(
        &self,
        broker: BrokerId,
        metadata: &ClusterMetadata,
    ) -> bool {
        self.lost_replicas(metadata).contains_key(&broker)
    }

    /// Returns the partitions from which Tanist's own request can have removed the broker's
    /// replica, each with its replicas from before the outage.
    pub(super) fn orders_at_risk(
        &self,
        broker: BrokerId,
    ) -> impl Iterator<Item = (&PartitionId, &[BrokerId])> {
        self.repair(broker)
            .into_iter()
            .flat_map(|repair| repair.replicas_at_risk.iter())
            .filter_map(|id| self.original_orders.get_key_value(&id))
            .map(|(id, order)| (id, order.replicas.as_slice()))
    }

    /// Migrates a state of format 1, which does not say which replicas Tanist's own requests can
    /// have removed. Those of all partitions that the failover of their broker has moved count.
    pub(super) fn put_moved_replicas_at_risk(&mut self) {
        for (broker, status) in &mut self.brokers {
            status.repair.replicas_at_risk = self
                .original_orders
                .iter()
                .filter(|(_, order)| order.moved_for.contains(broker))
                .map(|(id, _)| *id)
                .collect();
        }
    }

    /// Returns whether Tanist will plan a canary partition for a suspected broker by itself. If
    /// not, a person must take the next step. This only affects the wording of answers and alerts.
    pub(crate) fn will_plan_canary(&self, broker: BrokerId, policy: &Policy) -> bool {
        let (Some(status), Some(outage)) = (self.brokers.get(&broker), self.outage(broker)) else {
            return false;
        };
        if self.pending_plan_for(outage.incident).is_some()
            || status.repair.rejections.contains(&Purpose::Failback)
        {
            return false;
        }

        policy.mode != Mode::Observe
            && !status.suspicions.is_empty()
            && status.repair.failed_canary.is_none()
    }

    /// Returns whether the failback of a broker includes a partition without a leader.
    pub(crate) fn failback_lacks_leader(
        &self,
        broker: BrokerId,
        metadata: &ClusterMetadata,
    ) -> bool {
        self.orders_restored_by(broker)
            .filter_map(|(id, _)| metadata.partitions.get(id))
            .any(|partition| partition.leader.is_none())
    }

    fn orders_restored_by(
        &self,
        broker: BrokerId,
    ) -> impl Iterator<Item = (&PartitionId, &OriginalPartitionOrder)> {
        self.original_orders
            .iter()
            .filter(move |(_, order)| order.is_restored_by(broker))
    }

    pub(super) fn begin_outage(&mut self, incident: IncidentId, finding: &Finding, at: LogTime) {
        let status = self.brokers.entry(finding.broker).or_default();
        if status.outage.is_none() {
            status.repair.began_at = at;
        }

        // If an earlier fault was left to a person, decide whether this is another fault, which
        // gets its own decision. A second failure of an unreachable broker is one, because the
        // broker has responded or restarted in between. A gray failure of the same kind is not,
        // because its signs also begin anew whenever a node pauses or restarts.
        if status.repair.fault_left_to_person.is_some_and(|fault| {
            finding.kind.is_other_fault_than(fault)
                || (fault.is_failure() && finding.kind.is_failure())
        }) {
            begin_other_fault(status, finding);
        }

        let earlier = status.outage.as_mut();
        let loss_left_to_person = earlier.and_then(|outage| outage.loss_left_to_person.take());
        retire_outage(status);
        status.outage = Some(BrokerOutage {
            found_after: finding.unreachable_for,
            loss_left_to_person,
            ..BrokerOutage::new(incident, finding.kind, at)
        });
        suspect(status, finding, at);
    }

    pub(super) fn reclassify_outage(&mut self, finding: &Finding, at: LogTime) {
        let Some(status) = self.brokers.get_mut(&finding.broker) else {
            return;
        };

        suspect(status, finding, at);
        if let Some(fault) = status.repair.fault_left_to_person
            && finding.kind.is_other_fault_than(fault)
        {
            begin_other_fault(status, finding);
        }

        let Some(outage) = &mut status.outage else {
            return;
        };

        // If the broker has only now stopped, its failure begins now. Until now it still responded,
        // and for example only lagged.
        if !outage.cause.has_stopped() && finding.kind.has_stopped() {
            outage.failed_at = at;
        }

        let is_starting = finding.kind == FindingKind::BrokerRecovering;
        outage.restarts_after = is_starting.then_some(outage.counts_as());
        outage.cause = finding.kind;
        outage.found_after = finding.unreachable_for;
    }

    pub(super) fn end_outage(&mut self, broker: BrokerId, resolution: Resolution) {
        self.original_orders.retain(|_, order| {
            order.moved_for.remove(&broker);
            !order.moved_for.is_empty()
        });

        let Some(status) = self.brokers.get_mut(&broker) else {
            return;
        };

        retire_outage(status);
        status.repair = Repair::default();
        status.isolation = None;
        match resolution {
            // End the cool-down, in which other brokers are preferred as leaders. This broker has
            // recovered, and may be the only one left when the next broker fails.
            Resolution::FailedBack => status.cool_down = None,
            Resolution::BrokerRemoved | Resolution::Recovered => status.suspicions.clear(),
            Resolution::Undone => {}
        }
    }

    /// Returns the broker transition of an audit record if it is impossible in the broker's present
    /// phase. Call this before the record is applied.
    pub(super) fn impossible_transition(
        &self,
        record: &AuditRecord,
    ) -> Option<ImpossibleTransition> {
        let Body::BrokerChanged { broker, transition } = &record.body else {
            return None;
        };

        let is_possible = self.can_take(*broker, transition, record.at);
        (!is_possible).then(|| ImpossibleTransition {
            broker: *broker,
            phase: self.outage(*broker).map(|outage| outage.phase.clone()),
            transition: transition.clone(),
        })
    }

    fn can_take(&self, broker: BrokerId, transition: &Transition, at: LogTime) -> bool {
        let (Some(status), Some(outage)) = (self.brokers.get(&broker), self.outage(broker)) else {
            // A broker without an outage can only have its canary partition abandoned. That happens
            // in the round that closes its incident because it has left the cluster.
            return *transition == Transition::CanaryAbandoned;
        };
        if phase_after(&outage.phase, transition).is_some() {
            return true;
        }

        match transition {
            // Suspicions, an isolation and a fault that is left to a person can end in any phase.
            Transition::Cleared(_) => true,
            Transition::Recovered => status.isolation.is_some() || status.awaits_end_of_finding(),
            // The result of a canary partition can arrive just after the phase has changed, because
            // a decision round records a new failure or its plan first.
            Transition::CanaryAbandoned | Transition::CanaryFailed => match outage.phase {
                Phase::Confirmed => outage.failed_at == at,
                Phase::Evacuated | Phase::Isolated => self.has_intent(outage.incident),
                Phase::Recovering | Phase::LeadsCanary(_) => false,
            },
        }
    }

    pub(super) fn apply_transition(
        &mut self,
        broker: BrokerId,
        transition: &Transition,
        at: LogTime,
    ) {
        let Some(status) = self.brokers.get_mut(&broker) else {
            return;
        };

        match transition {
            Transition::Recovered => {
                status.isolation = None;
                if status.awaits_end_of_finding() {
                    end_question(status);
                }
            }
            Transition::CanaryFailed => {
                status.repair.failed_canary = status.unpassed_canary().cloned();
                status.suspicions.insert(Suspicion::FollowersCutOff, at);
            }
            Transition::CanaryAbandoned => {}
            Transition::Cleared(_) => {
                status.suspicions.clear();
                status.repair.failed_canary = None;
                end_question(status);
            }
        }

        if let Some(outage) = &mut status.outage
            && let Some(next) = phase_after(&outage.phase, transition)
        {
            outage.phase = next;
            // Reset the count of records that new leaders lacked beyond their partitions' limits,
            // because the failback has an allowance of its own.
            if *transition == Transition::Recovered {
                outage.excess_records = 0;
            }
        }
    }

    /// Forgets how often brokers have failed once they have neither an outage nor an alert.
    pub(super) fn forget_settled_failures(&mut self) {
        for (broker, status) in &mut self.brokers {
            if status.outage.is_none() && !self.alerts_of_recovered.contains_key(broker) {
                status.earlier_failures.clear();
            }
        }
    }

    pub(super) fn note_review(
        &mut self,
        incident: Option<IncidentId>,
        outcome: ReviewOutcome,
        failover_breaks_rule: bool,
    ) {
        let Some(outage) = self.outage_mut(incident) else {
            return;
        };

        if failover_breaks_rule {
            outage.reviews.rule_holds_failover = outcome.holds();
        } else if let ReviewOutcome::Hold(doubt) = outcome {
            outage.reviews.doubt = Some(doubt);
        }
    }

    /// Notes for each broker of a first failover that the plan waits for its review, or the doubt
    /// that has ended this wait. Both are stored per broker, so that they still apply if the
    /// brokers later get separate plans.
    pub(super) fn note_review_wait(&mut self, decision: &Decision, at: LogTime) {
        let Some(plan) = &decision.plan else { return };
        for (broker, _) in plan.failed_brokers() {
            let status = self.brokers.get_mut(&broker);
            let reviews = match status.and_then(|status| status.outage.as_mut()) {
                Some(outage) if outage.is_first_failover(plan) => &mut outage.reviews,
                _ => continue,
            };

            if decision.verdict == DecidedAction::DoNothing(Inaction::AwaitsReview) {
                reviews.awaited_since.get_or_insert(at);
            } else if let Some(ReviewOutcome::Hold(doubt)) = decision.review
                && reviews.awaited_since.is_some()
                && reviews.failover_doubt().is_none()
            {
                reviews.doubt = Some(doubt);
            }
        }
    }

    pub(super) fn note_objections(&mut self, incident: Option<IncidentId>, why: Option<&Inaction>) {
        let Some(outage) = self.outage_mut(incident) else {
            return;
        };

        outage.held_by_requests.clear();
        if let Some(Inaction::Held(objections)) = why
            && objections
                .iter()
                .all(|objection| matches!(objection, Objection::OpenRequest { .. }))
        {
            outage.held_by_requests.clone_from(objections);
        }
    }

    pub(super) fn note_rejection(&mut self, plan: &Plan) {
        for (broker, purpose) in plan.purposes() {
            if let Some(status) = self.brokers.get_mut(&broker)
                && status.outage.is_some()
            {
                status.repair.rejections.insert(purpose);
                if purpose == Purpose::Failover {
                    let failed = plan.failed_brokers().find(|(failed, _)| *failed == broker);
                    status.repair.fault_left_to_person = failed.map(|(_, kind)| kind);
                }
            }
        }
    }

    /// Forgets that people have rejected the failovers of these demoted brokers. A person who
    /// demotes a broker no longer objects to its failover. And a demotion only moves leaders, so
    /// Tanist must be free to take the broker out of the ISRs too.
    pub(super) fn take_back_rejections(&mut self, demoted: &BTreeSet<BrokerId>) {
        for broker in demoted {
            if let Some(status) = self.brokers.get_mut(broker) {
                status.repair.rejections.remove(&Purpose::Failover);
            }
        }
    }

    /// Marks the broker as suspected if a decision's finding has evidence of a gray failure. That
    /// finding can be newer than the one which is recorded in the outage.
    pub(super) fn note_finding_of(&mut self, decision: &Decision, at: LogTime) {
        let Some(finding) = &decision.finding else {
            return;
        };

        let has_gray_evidence = finding
            .votes
            .values()
            .any(|vote| vote.gray_failure.is_some());
        if has_gray_evidence && let Some(status) = self.brokers.get_mut(&finding.broker) {
            suspect(status, finding, at);
        }
    }

    /// Notes that a failover is left to a person, because it would delete too many records or an
    /// unknown number. If the records were counted and no follower fetched from the leader, they
    /// also show that producers write with `acks=1`, which is noted as a suspicion.
    pub(super) fn note_loss_left_to_person(&mut self, decision: &Decision, at: LogTime) {
        let (Some(plan), Some(followers)) =
            (&decision.plan, decision.followers_with_missing_records())
        else {
            return;
        };
        let is_counted = followers.records.is_some();

        for (broker, kind) in plan.failed_brokers() {
            if let Some(status) = self.brokers.get_mut(&broker)
                && let Some(outage) = &mut status.outage
                && (is_counted || outage.loss_left_to_person.is_none())
            {
                outage.loss_left_to_person = Some(followers.clone());
                status.repair.fault_left_to_person.get_or_insert(kind);
                if is_counted && kind.lacks_followers() {
                    status
                        .suspicions
                        .insert(Suspicion::FollowersCutOffWithAcksOne, at);
                }
            }
        }
    }

    /// Notes the canary partition of a plan that waits for approval, if it has one.
    pub(super) fn note_proposed_canary(
        &mut self,
        incident: IncidentId,
        plan: &Plan,
        snapshot: &Snapshot,
    ) {
        if let Some(broker) = self.broker_of(incident)
            && let Some(canary) = canary_of(plan, broker, snapshot)
            && let Some(status) = self.brokers.get_mut(&broker)
            && let Some(outage) = &mut status.outage
        {
            outage.proposed_canary = Some(canary.partition);
        }
    }

    /// Forgets saved replica orders that turn out to be the temporary replica lists of a
    /// reassignment.
    ///
    /// A plan can be made just before Tanist learns of another tool's reassignment. The partition
    /// is skipped then, but its list with both the old and the new replicas is remembered already.
    /// Tanist would later take the old replicas for lost, and move them back.
    pub(super) fn forget_temporary_orders(&mut self, snapshot: &Snapshot) {
        if snapshot.reassigning.is_empty() || self.original_orders.is_empty() {
            return;
        }

        // If Tanist's own change reassigns a partition, its plan says which replicas the partition
        // really had, and a saved order with these replicas stays. Late metadata can still show
        // them while Kafka lists the reassignment.
        let before_change: BTreeMap<PartitionId, &[BrokerId]> = self
            .changes
            .values()
            .filter(|change| change.is_active())
            .flat_map(|change| change.plan.replica_changes())
            .map(|moved| (moved.partition, moved.from.as_slice()))
            .collect();

        for id in &snapshot.reassigning {
            let (Some(order), Some(partition)) = (
                self.original_orders.get(id),
                snapshot.metadata.partitions.get(id),
            ) else {
                continue;
            };

            if before_change
                .get(id)
                .is_some_and(|real| has_same_brokers(real, &order.replicas))
            {
                continue;
            }

            // Forget the order only if no request of Tanist can be the cause. A late request of a
            // fast failover looks like a reassignment too, and really does remove replicas.
            let is_untouched = order.moved_for.iter().all(|broker| {
                let status = self.brokers.get(broker);
                partition.isr.contains(broker)
                    && status.is_none_or(|status| status.open_requests.is_empty())
            });
            if is_untouched && self.intents.is_empty() && order.replicas == partition.replicas {
                self.original_orders.remove(id);
            }
        }
    }

    /// Notes that a plan for a broker begins. This happens when its intent is committed, and not at
    /// its outcome. So a new trio leader does not run `isolate.command` a second time, and it
    /// judges a canary partition that the old one has moved.
    pub(super) fn begin_plan(
        &mut self,
        broker: BrokerId,
        plan: &Plan,
        snapshot: &Snapshot,
        cool_down_until: LogTime,
    ) {
        let Some(status) = self.brokers.get_mut(&broker) else {
            return;
        };
        let Some(outage) = &mut status.outage else {
            return;
        };

        // An undo is a failback that a person has requested. So forget an earlier rejection of the
        // failback, and let Tanist restore the partitions that the undo leaves out.
        if let Origin::Undo { .. } = plan.origin {
            status.repair.rejections.remove(&Purpose::Failback);
        }

        if plan.isolated_broker().is_some() {
            status.isolation = Some(Isolation::Started);
            outage.phase = Phase::Isolated;
            return;
        }

        if let Some((_, kind)) = plan.failed_brokers().find(|(failed, _)| *failed == broker) {
            outage.phase = Phase::Evacuated;
            // The election may still come. It then gets its own wait for a review, and a question
            // about its records still holds.
            if plan.leaves_election_to_kafka() {
                outage.reviews.awaited_since = None;
            } else {
                end_question(status);
            }
            status.cool_down = Some(CoolDown {
                cause: kind,
                until: cool_down_until,
            });
            self.remember_original_orders(broker, &plan.undo);
        } else if let Some(canary) = canary_of(plan, broker, snapshot) {
            outage.phase = Phase::LeadsCanary(canary);
            status.repair.failed_canary = None;
        }
    }

    pub(super) fn end_plan(&mut self, broker: BrokerId, plan: &Plan, outcome: &Outcome) {
        let Some(status) = self.brokers.get_mut(&broker) else {
            return;
        };
        let Some(outage) = &mut status.outage else {
            return;
        };

        note_outcome(&mut status.repair, plan, outcome);
        note_remedies(&mut status.repair.tried_remedies, broker, plan, outcome);
        outage.excess_records = outage.excess_records.saturating_add(outcome.excess_records);

        let mut has_failed = is_attempt(plan, outcome);
        let mut sent = BTreeSet::new();
        for step in &plan.steps {
            let Some(result) = outcome
                .steps
                .iter()
                .find(|result| result.step == step.number)
            else {
                continue;
            };

            if let Origin::Finding { .. } = plan.origin
                && let StepStatus::Done { applied, .. } = &result.status
            {
                note_moves_away(outage, broker, step.action.moves(), applied);
            }

            match &step.action {
                Action::Isolate { .. } => status.isolation = isolation_after(&result.status),
                Action::RemoveFromIsr {
                    broker: removed,
                    moves,
                } if *removed == broker && !result.only_elected => {
                    let at_risk = replicas_at_risk(moves, &result.status, outcome);
                    let repair = &mut status.repair;
                    repair.replicas_at_risk =
                        repair.replicas_at_risk.iter().chain(at_risk).collect();

                    sent.extend(moves.iter().flat_map(|moved| moved.partitions.iter()));
                    outage.has_failover_without_response |= result.status == StepStatus::NoResponse;
                    if let StepStatus::Done { applied, .. } = &result.status {
                        // Count a failed attempt if the broker had been removed from one of these
                        // ISRs before. It has returned to the ISR, so removing it does not help.
                        has_failed |= applied
                            .iter()
                            .any(|id| outage.removed_from_isr.contains(&id));
                        outage.removed_from_isr = outage
                            .removed_from_isr
                            .iter()
                            .chain(applied.iter())
                            .collect();
                    }
                }
                _ => {}
            }
        }

        if has_failed {
            outage.attempts = outage.attempts.saturating_add(1);
        }

        let own_requests = outcome
            .open_requests
            .iter()
            .filter(|request| request.partitions.iter().any(|id| sent.contains(&id)));
        status.open_requests.extend(own_requests.cloned());

        // Forget the saved replica orders that a failback or an undo has restored. If the outcome
        // is unknown, they stay, and the next failback finds out which are restored. They also stay
        // until the broker's canary partition has passed.
        let awaits_proof = status.unpassed_canary().is_some();
        if returns_leadership(&plan.origin) && outcome.has_worked() && !awaits_proof {
            for step in &outcome.steps {
                if let StepStatus::Done { applied, .. } = &step.status {
                    self.original_orders
                        .retain(|partition, _| !applied.contains(partition));
                }
            }
        }
    }

    /// Notes the end of an open request. `intact` has the partitions whose replicas it has left
    /// alone.
    pub(super) fn end_request(
        &mut self,
        incident: Option<IncidentId>,
        request: &OpenRequest,
        intact: &PartitionSet,
    ) {
        let broker = incident.and_then(|id| self.broker_of(id));
        let Some(status) = broker.and_then(|broker| self.brokers.get_mut(&broker)) else {
            return;
        };
        if let Some(position) = status.open_requests.iter().position(|open| open == request) {
            status.open_requests.remove(position);
        }

        let is_still_open = |id: &PartitionId| {
            let mut requests = status.open_requests.iter();
            requests.any(|open| open.partitions.contains(id))
        };
        let at_risk = status.repair.replicas_at_risk.iter();
        status.repair.replicas_at_risk = at_risk
            .filter(|id| !intact.contains(id) || is_still_open(id))
            .collect();
    }

    pub(super) fn drop_empty_broker_statuses(&mut self, now: LogTime) {
        self.brokers.retain(|_, status| {
            status.cool_down.take_if(|cool_down| now >= cool_down.until);
            status
                .earlier_outages
                .retain(|began| now.since(*began) < EARLIER_OUTAGES_KEPT_FOR);
            *status != BrokerStatus::default()
        });
    }

    fn remember_original_orders(&mut self, broker: BrokerId, orders: &[OriginalAssignment]) {
        for order in orders {
            if !order.replicas.contains(&broker) {
                continue;
            }

            for partition in order.partitions.iter() {
                let known = self.original_orders.entry(partition).or_default();
                // Save the order if the partition has none saved, or if somebody has moved it to
                // other brokers since its last failover. If it has only lost replicas, keep the old
                // order, so that they are added again.
                if !order
                    .replicas
                    .iter()
                    .all(|replica| known.replicas.contains(replica))
                {
                    *known = OriginalPartitionOrder {
                        moved_for: BTreeSet::new(),
                        replicas: order.replicas.clone(),
                        leader: order.leader,
                    };
                }

                known.moved_for.insert(broker);
            }
        }
    }
}

/// Returns the partitions from which the request of a fast failover can have removed a replica:
/// those that it may have reached, unless Kafka's metadata has shown the planned result.
fn replicas_at_risk(moves: &[Move], status: &StepStatus, outcome: &Outcome) -> Vec<PartitionId> {
    let is_open = |id: &PartitionId| {
        let mut requests = outcome.open_requests.iter();
        requests.any(|request| request.partitions.contains(id))
    };
    let is_unverified = |id: &PartitionId| match status {
        StepStatus::NotSent(_) | StepStatus::Refused(_) | StepStatus::DryRun => false,
        StepStatus::NoResponse | StepStatus::NotConfirmed => true,
        StepStatus::Done { refused, .. } => {
            outcome.status == OutcomeStatus::Unknown
                || refused
                    .iter()
                    .any(|(why, ids)| *why != StepRefusal::Stale && ids.contains(id))
        }
    };

    moves
        .iter()
        .flat_map(|moved| moved.partitions.iter())
        .filter(|id| is_open(id) || is_unverified(id))
        .collect()
}

/// Notes which partitions a step of a failover has taken from the broker.
fn note_moves_away(
    outage: &mut BrokerOutage,
    broker: BrokerId,
    moves: &[Move],
    applied: &PartitionSet,
) {
    let taken: Vec<PartitionId> = moves
        .iter()
        .filter(|moved| moved.leader == Some(broker) && moved.new_leader != broker)
        .flat_map(|moved| moved.partitions.iter())
        .filter(|id| applied.contains(id))
        .collect();

    let again = taken
        .iter()
        .copied()
        .filter(|id| outage.moved_away.contains(id));
    outage.moved_away_twice = outage.moved_away_twice.iter().chain(again).collect();
    outage.moved_away = outage.moved_away.iter().chain(taken).collect();
}

/// Returns the phase that follows a transition, or `None` if the transition does not lead out of
/// this phase.
fn phase_after(phase: &Phase, transition: &Transition) -> Option<Phase> {
    match (phase, transition) {
        (Phase::Evacuated | Phase::Isolated, Transition::Recovered)
        | (
            Phase::LeadsCanary(_),
            Transition::CanaryAbandoned | Transition::CanaryFailed | Transition::Cleared(_),
        ) => Some(Phase::Recovering),
        _ => None,
    }
}

/// Ends the present outage. It is remembered if the broker has failed.
fn retire_outage(status: &mut BrokerStatus) {
    status.earlier_failures = status.failures();
    let Some(outage) = status.outage.take() else {
        return;
    };

    if outage.is_failure() {
        status.earlier_outages.push(outage.failed_at);
    }
    if status.earlier_outages.len() > EARLIER_OUTAGES_MAX {
        status.earlier_outages.remove(0);
    }
}

fn note_outcome(repair: &mut Repair, plan: &Plan, outcome: &Outcome) {
    let was_in_time = outcome
        .open_requests
        .iter()
        .all(|request| request.held_by.is_empty());
    let has_lost_replicas = outcome
        .steps
        .iter()
        .any(|step| step.status.has_lost_replicas());
    repair.removed_replicas_at_once |= was_in_time && has_lost_replicas;

    match plan.origin {
        Origin::Failback { .. } if outcome.has_worked() => repair.restored = Restored::ByFailback,
        Origin::Undo { .. } if outcome.has_worked() => repair.restored = Restored::ByOperator,
        _ => {}
    }
}

fn suspect(status: &mut BrokerStatus, finding: &Finding, at: LogTime) {
    status
        .suspicions
        .extend(Suspicion::of(finding).map(|suspicion| (suspicion, at)));
}

/// Forgets that a broker's failover was left to a person: both a rejection of the failover, and the
/// open question whether its missing records may be deleted.
fn end_question(status: &mut BrokerStatus) {
    status.repair.fault_left_to_person = None;
    status.repair.rejections.remove(&Purpose::Failover);
    if let Some(outage) = &mut status.outage {
        outage.loss_left_to_person = None;
    }
}

/// Clears what was left to a person for an earlier fault of the broker, so that a different fault
/// gets a decision of its own.
///
/// The records that followers lacked in the earlier fault may still be only on this broker, and the
/// new fault can keep Tanist from counting them. So their number is set to unknown, until Tanist
/// can read the broker's log end offsets again.
fn begin_other_fault(status: &mut BrokerStatus, finding: &Finding) {
    let outage = status.outage.as_ref();
    let was_loss_left_to_person = outage.is_some_and(|outage| outage.loss_left_to_person.is_some());
    end_question(status);

    if was_loss_left_to_person && let Some(outage) = &mut status.outage {
        status.repair.fault_left_to_person = Some(finding.kind);
        outage.loss_left_to_person = Some(BlockingFollowers {
            cause: ElectionObstacle::UnreadLeader,
            brokers: [finding.broker].into(),
            records: None,
        });
    }
}

/// Returns whether a plan of this origin restores the original replica orders.
pub(crate) fn returns_leadership(origin: &Origin) -> bool {
    matches!(origin, Origin::Failback { .. } | Origin::Undo { .. })
}

/// Returns whether a plan counts towards the limit of attempts (decision 6).
pub(crate) fn is_attempt(plan: &Plan, outcome: &Outcome) -> bool {
    match plan.origin {
        _ if outcome.changed_nothing() || plan.isolated_broker().is_some() => false,
        // A failover uses an attempt if it has not worked, or if it moves no partitions, because
        // only moves show that they have worked. Successful moves have a separate limit for each
        // partition.
        Origin::Finding { .. } => !outcome.has_worked() || plan.moves().next().is_none(),
        // A failback that restored something has not failed, even if it needs another plan.
        Origin::Failback { .. } => !outcome.changed_something(),
        Origin::Undo { .. }
        | Origin::UnwantedRemoval { .. }
        | Origin::Isolation { .. }
        | Origin::Change { .. } => false,
    }
}

fn canary_of(plan: &Plan, broker: BrokerId, snapshot: &Snapshot) -> Option<Canary> {
    let moved = plan.steps.first()?.action.moves().first()?;
    if !returns_leadership(&plan.origin)
        || moved.new_leader != broker
        || moved.leader == Some(broker)
    {
        return None;
    }

    let partition = moved.partitions.iter().next()?;

    // A suspected broker must prove that followers fetch, if its canary partition gets writes. A
    // partition with a rate of 1 record per second may get none while it is the canary. A failback
    // that a person has requested must not fail for that reason, so it needs this proof only if the
    // rate is at least 2.
    let rate_min = if matches!(plan.origin, Origin::Undo { .. }) {
        2
    } else {
        1
    };
    let needs_fetch = snapshot.may_lead(broker).is_suspected()
        && write_rate(&partition, moved.leader, snapshot) >= rate_min;

    Some(Canary {
        partition,
        began_at: snapshot.taken_at,
        needs_fetch,
    })
}

fn isolation_after(status: &StepStatus) -> Option<Isolation> {
    match status {
        StepStatus::NotSent(_) => None,
        StepStatus::Done { .. } => Some(Isolation::Done),
        StepStatus::Refused(_) => Some(Isolation::Failed),
        StepStatus::NoResponse | StepStatus::NotConfirmed | StepStatus::DryRun => {
            Some(Isolation::Started)
        }
    }
}
