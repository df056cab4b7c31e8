//! Check S6: Tanist does not do by itself what a person has rejected. And a failover that was
//! rejected for one fault does not hold back the failover for another fault.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_model::audit::change::{ChangeRecord, ChangeStatus};
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::{BrokerId, IncidentId};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::broker_status::Transition;
use tanist_model::failover::decision::{DecidedAction, Inaction};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::plan::{Origin, Plan, PlanDigest, Purpose};
use tanist_model::failover::ruling::Objection;

use super::{BrokerFault, Checks, Scene, Violation};

/// Tanist finds a fault within this time. A person who rejects a plan sooner after the fault began
/// may not know of the fault.
const FOUND_WITHIN: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(super) struct Rejections {
    /// The plans that people were asked about.
    plans: BTreeMap<PlanDigest, Plan>,
    rejected_at: BTreeMap<Question, Timestamp>,
    /// The finding of each broker in the last rejected failover.
    rejected_kinds: BTreeMap<BrokerId, FindingKind>,
    /// The brokers of each requested demotion.
    demotions: BTreeMap<Option<IncidentId>, BTreeSet<BrokerId>>,
}

/// What a person is asked to approve. A rejection applies to all plans that ask the same question,
/// even if they have different partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Question {
    FailOver(BrokerId),
    Isolate(BrokerId),
    FailBack(BrokerId),
}

impl Checks {
    pub(super) fn check_rejections(
        &mut self,
        scene: Scene<'_>,
        record: &AuditRecord,
    ) -> Result<(), Violation> {
        let incident = record.incident.and_then(|id| self.incident_faults.get(&id));
        let broker = incident.map(|(broker, _)| *broker);
        let rejections = &mut self.rejections;

        match &record.body {
            Body::Rejected { plan, .. } => {
                let Some(plan) = rejections.plans.remove(plan) else {
                    return Ok(());
                };
                for question in questions_of(&plan) {
                    rejections.rejected_at.insert(question, scene.now);
                }
                if plan.isolated_broker().is_none() {
                    rejections.rejected_kinds.extend(plan.failed_brokers());
                }
            }
            // Tanist sees the broker as recovered, which ends the rejection. The fault history may
            // not show that end, because the real fault can have been another broker's.
            Body::BrokerChanged {
                broker,
                transition: Transition::Recovered | Transition::Cleared(_),
            } if !scene.fault_history.is_active(Some(*broker)) => {
                rejections.rejected_at.remove(&Question::FailOver(*broker));
            }
            Body::Change(change) => rejections.note_change(record, change),
            Body::IncidentClosed { .. } => {
                rejections
                    .rejected_at
                    .retain(|question, _| Some(question.broker()) != broker);
            }
            Body::Decided(decision) => {
                let (Some(plan), Some(digest)) = (&decision.plan, decision.plan_digest) else {
                    return Ok(());
                };
                match &decision.verdict {
                    DecidedAction::AwaitApproval { .. } => {
                        rejections.plans.insert(digest, plan.clone());
                    }
                    // A person who asks for an undo withdraws an earlier rejection of the failback.
                    DecidedAction::Act { .. } if matches!(plan.origin, Origin::Undo { .. }) => {
                        if let Some(broker) = broker {
                            rejections.rejected_at.remove(&Question::FailBack(broker));
                        }
                    }
                    DecidedAction::Act { .. } => return rejections.check_plan(scene, record, plan),
                    DecidedAction::DoNothing(Inaction::Held(objections)) => {
                        return rejections.check_held_plan(scene, record, plan, objections);
                    }
                    DecidedAction::WouldAct | DecidedAction::DoNothing(_) => {}
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Rejections {
    /// Withdraws the rejection of a broker's failover once a person's demotion of that broker may
    /// run.
    fn note_change(&mut self, record: &AuditRecord, change: &ChangeRecord) {
        let may_run = match change {
            ChangeRecord::Requested {
                plan,
                approvals_needed,
                ..
            } => {
                if let ChangeRequest::Demote { brokers, .. } = &plan.request {
                    self.demotions.insert(record.incident, brokers.clone());
                }
                *approvals_needed == 0
            }
            ChangeRecord::Approved { .. } => true,
            // A demotion that Tanist continues by itself is no new decision of a person.
            ChangeRecord::StatusChanged { status, by, .. } => {
                *status == ChangeStatus::Running && by.is_some()
            }
            _ => false,
        };

        if may_run && let Some(brokers) = self.demotions.get(&record.incident) {
            for broker in brokers {
                self.rejected_at.remove(&Question::FailOver(*broker));
            }
        }
    }

    fn check_plan(
        &self,
        scene: Scene<'_>,
        record: &AuditRecord,
        plan: &Plan,
    ) -> Result<(), Violation> {
        for question in questions_of(plan) {
            let Some(&rejected_at) = self.rejected_at.get(&question) else {
                continue;
            };

            let has_ended = matches!(question, Question::FailOver(broker)
                if have_faults_changed(broker, rejected_at, scene));
            if !has_ended {
                let what = format!("a plan runs although a person has rejected {question:?}");
                scene.fail("S6", Some(record.written_by), what)?;
            }
        }
        Ok(())
    }

    /// Checks that a rejection for one fault does not hold back the failover for a clearly
    /// different one. Only two groups can be told apart for certain: replication faults, in which
    /// the broker still responds and has a working disk, and all other faults.
    fn check_held_plan(
        &self,
        scene: Scene<'_>,
        record: &AuditRecord,
        plan: &Plan,
        objections: &[Objection],
    ) -> Result<(), Violation> {
        let is_about_replication =
            |kind: FindingKind| kind.is_gray() && kind != FindingKind::DiskStalled;
        for (broker, kind) in plan.failed_brokers() {
            if objections.contains(&Objection::Rejected(broker, Purpose::Failover))
                && let Some(&rejected) = self.rejected_kinds.get(&broker)
                && is_about_replication(rejected) != is_about_replication(kind)
            {
                let what = format!("a rejection for {rejected} holds back {kind} of {broker}");
                scene.fail("S6", Some(record.written_by), what)?;
            }
        }
        Ok(())
    }
}

impl Question {
    fn broker(self) -> BrokerId {
        let (Self::FailOver(broker) | Self::Isolate(broker) | Self::FailBack(broker)) = self;
        broker
    }
}

/// Returns whether a fault of the broker has ended since a rejection, or another one has begun.
fn have_faults_changed(broker: BrokerId, rejected_at: Timestamp, scene: Scene<'_>) -> bool {
    let known_until = rejected_at.minus(FOUND_WITHIN);
    let all = scene.fault_history.of_brokers.iter();
    let faults: Vec<&BrokerFault> = all
        .filter(|fault| fault.broker == broker && fault.ended_at.is_none_or(|at| at > known_until))
        .collect();

    match faults.as_slice() {
        // The broker's only fault is the one that the person has rejected the failover for, even if
        // it began just before the rejection.
        [only] if only.began_at <= rejected_at => only.ended_at.is_some(),
        _ => faults
            .iter()
            .any(|fault| fault.ended_at.is_some() || fault.began_at > known_until),
    }
}

/// Returns the questions that a person answers by rejecting this plan. A plan that a person has
/// asked for has none.
fn questions_of(plan: &Plan) -> Vec<Question> {
    match (&plan.origin, plan.isolated_broker()) {
        (Origin::Finding { .. }, Some(broker)) => vec![Question::Isolate(broker)],
        (Origin::Finding { .. }, None) => plan
            .failed_brokers()
            .map(|(broker, _)| Question::FailOver(broker))
            .collect(),
        (Origin::Failback { broker, .. }, _) => vec![Question::FailBack(*broker)],
        _ => Vec::new(),
    }
}
