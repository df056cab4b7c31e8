//! Plans changes outside of the controller.
//!
//! In a large cluster, the search for better places takes seconds, and the controller has to decide about failures
//! meanwhile. So it only collects what a plan depends on. The driver runs the [`PlanningJob`] on another thread, and the
//! result comes back as an event.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::decide::change::{PlannedWork, advise, plan_change, readings_after};
use crate::decide::policy::Policy;
use crate::decide::readings::Readings;
use tanist_model::change::advice::AdviceView;
use tanist_model::change::{ChangeCommand, ChangeId, ChangePlan, ChangeRefusal, ChangeRequest};
use tanist_model::operator::{OperatorRequest, RequestBody};

use super::context::StepContext;
use super::event::{Effect, Event};

/// An operator's request that needs a plan or advice, with everything that this depends on.
///
/// Large parts are shared, so that creating a job takes about a millisecond.
#[derive(Debug, Clone)]
pub struct PlanningJob {
    /// Identifies the operator's connection.
    pub ticket: u64,
    request: OperatorRequest,
    subject: PlanningSubject,
    readings: Readings,
    past: BTreeMap<ChangeId, Arc<ChangePlan>>,
    work: PlannedWork,
    queued: Vec<Arc<ChangePlan>>,
    policy: Policy,
    replicas_min: u32,
}

#[derive(Debug, Clone)]
pub(super) enum PlanningSubject {
    Change(ChangeRequest),
    Advice,
}

/// A plan, or why there is none.
pub(super) type NewPlan = Result<Arc<ChangePlan>, ChangeRefusal>;

/// The result of a [`PlanningJob`].
#[derive(Debug, Clone)]
pub enum Planned {
    /// The plan of a change.
    Change(Result<Arc<ChangePlan>, ChangeRefusal>),
    /// The changes that would help most.
    Advice(Result<AdviceView, ChangeRefusal>),
}

impl PlanningJob {
    /// Returns whether the plan is only for reading.
    pub fn is_preview(&self) -> bool {
        let is_preview = matches!(self.request.body, RequestBody::Change(ChangeCommand::Preview { .. }));
        is_preview || matches!(self.subject, PlanningSubject::Advice)
    }

    /// Makes the plan. This takes seconds in a large cluster.
    pub fn run(self) -> Event {
        let readings = readings_after(&self.queued, self.readings);
        let (past, work, policy) = (&self.past, &self.work, &self.policy);
        let planned = match self.subject {
            PlanningSubject::Change(request) => {
                Planned::Change(plan_change(&request, &readings, past, work, policy).map(Arc::new))
            }
            PlanningSubject::Advice => Planned::Advice(advise(&readings, past, work, policy, self.replicas_min)),
        };
        Event::Planned { ticket: self.ticket, request: Box::new(self.request), planned: Box::new(planned) }
    }
}

impl StepContext<'_> {
    /// Makes a plan in the controller itself. This is only for requests that need no search.
    pub(super) fn plan_now(&self, request: &ChangeRequest) -> NewPlan {
        let (state, readings) = (self.state, self.observations.tracker.readings());
        let readings = readings_after(&state.queued_plans(), readings.clone());
        let work = state.planned_work(self.log_time, self.topology());
        plan_change(request, &readings, &state.past_changes(), &work, &self.options.policy).map(Arc::new)
    }

    /// Orders a plan. The request comes back with it.
    pub(super) fn order_plan(&mut self, ticket: u64, request: &OperatorRequest, subject: PlanningSubject) {
        let job = PlanningJob {
            ticket,
            request: request.clone(),
            subject,
            readings: self.observations.tracker.readings().clone(),
            past: self.state.past_changes(),
            work: self.state.planned_work(self.log_time, self.topology()),
            queued: self.state.queued_plans(),
            policy: self.options.policy.clone(),
            replicas_min: self.options.replicas_min,
        };
        self.effects.push(Effect::Plan(Box::new(job)));
    }
}
