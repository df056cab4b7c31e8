//! Checks that Tanist does not do by itself what a person has rejected (S6).

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_model::audit::record::{Body, Record};
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::decision::DecidedAction;
use tanist_model::failover::plan::{Origin, Plan, PlanDigest};

use super::{BrokerFault, Checks, Scene, Violation};
use crate::kafka::fault::FaultKind;

/// A broker that becomes unreachable after a rejection gets its failover after this time.
const NEW_FAULT_MIN: Duration = Duration::from_secs(10);

/// Tanist has found a fault after this time. Until then, a person can reject without knowing of it.
const FOUND_WITHIN: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(super) struct Rejections {
    /// What people were asked about with each plan.
    questions: BTreeMap<PlanDigest, Vec<Question>>,
    rejected_at: BTreeMap<Question, Timestamp>,
}

/// Plans that ask the same question can have different partitions.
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
        record: &Record,
    ) -> Result<(), Violation> {
        let incident = record.incident.and_then(|id| self.incident_faults.get(&id));
        let broker = incident.map(|(broker, _)| *broker);
        let rejections = &mut self.rejections;

        match &record.body {
            Body::Rejected { plan, .. } => {
                for question in rejections.questions.remove(plan).unwrap_or_default() {
                    rejections.rejected_at.insert(question, scene.now);
                }
            }
            Body::IncidentClosed { .. } => {
                rejections
                    .rejected_at
                    .retain(|question, _| Some(question.broker()) != broker);
            }
            Body::Decided(decision) => {
                let (Some(plan), Some(digest)) = (&decision.plan, decision.plan_digest) else {
                    return Ok(());
                };
                match decision.verdict {
                    DecidedAction::AwaitApproval { .. } => {
                        rejections.questions.insert(digest, questions_of(plan));
                    }
                    // With an undo, a person takes the rejection of a failback back.
                    DecidedAction::Act { .. } if matches!(plan.origin, Origin::Undo { .. }) => {
                        if let Some(broker) = broker {
                            rejections.rejected_at.remove(&Question::FailBack(broker));
                        }
                    }
                    DecidedAction::Act { .. } => return rejections.check_plan(scene, record, plan),
                    DecidedAction::WouldAct | DecidedAction::DoNothing(_) => {}
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Rejections {
    fn check_plan(&self, scene: Scene<'_>, record: &Record, plan: &Plan) -> Result<(), Violation> {
        for question in questions_of(plan) {
            let Some(&rejected_at) = self.rejected_at.get(&question) else {
                continue;
            };

            let mut faults = scene.fault_history.of_brokers.iter();
            let has_ended = faults.any(|fault| {
                fault.broker == question.broker()
                    && ends_rejection(question, fault, rejected_at, scene.now)
            });
            if !has_ended {
                let what = format!("a plan runs although a person has rejected {question:?}");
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

fn ends_rejection(
    question: Question,
    fault: &BrokerFault,
    rejected_at: Timestamp,
    now: Timestamp,
) -> bool {
    let is_new = fault.began_at.plus(FOUND_WITHIN) > rejected_at;
    let lasted = fault.ended_at.unwrap_or(now).since(fault.began_at);
    let has_crashed = matches!(fault.kind, FaultKind::Kill | FaultKind::DiskFail);
    let stays_unreachable = fault.stops_answers() && lasted >= NEW_FAULT_MIN;
    is_new && (has_crashed || (stays_unreachable && matches!(question, Question::FailOver(_))))
}

/// Returns nothing for a plan that a person has asked for.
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
