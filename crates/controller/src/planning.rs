//! Plans changes and makes dry runs outside of the controller.
//!
//! In a large cluster, the search for better replica placements takes seconds, and the controller
//! has to decide about failures meanwhile. So the controller only collects the inputs of a plan.
//! The driver runs the [`PlanningJob`] on another thread, and the result comes back as an event.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tanist_change_planner::{PlannedWork, advise, plan_after, readings_after};
use tanist_dry_run::what_if::{self, ClusterSnapshot};
use tanist_failover::policy::Policy;
use tanist_model::answer::advice::AdviceView;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::{Actor, ChangeId, Person, RecordIndex, RequestId};
use tanist_model::change::plan::ChangePlan;
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::{ChangeCommand, ChangeRequest};
use tanist_model::operator::dry_run::WhatIf;
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_observe::readings::Readings;

/// How long planning is expected to take at most. By then, a request has become a change or has
/// been refused.
pub(super) const PLANNING_TIME_MAX: Duration = Duration::from_secs(10);

/// Who has made a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestSender {
    /// The ticket identifies the operator's connection.
    Operator { ticket: u64 },
    /// Tanist itself requests that a broker gets its lost replicas back. It needs no answer,
    /// because it sees the result in its state.
    Tanist,
    /// Tanist repeats the request of this change, whose plan was out of date or has missed its goal.
    OutdatedChange(ChangeId),
}

/// Returns a request that Tanist itself sends. `head` is the newest audit record.
pub(super) fn own_request(request: ChangeRequest, head: RecordIndex) -> OperatorRequest {
    OperatorRequest {
        id: RequestId(head.0),
        // This name is only for display, and grants nothing. `RequestSender` tells Tanist's own
        // requests from a person's.
        by: Person(Actor::Tanist.name().to_owned()),
        login: None,
        body: RequestBody::Change(ChangeCommand::propose(request)),
    }
}

/// An operator's request that needs a plan or advice, with everything that this depends on.
///
/// Large parts are shared, so that creating a job takes about a millisecond.
#[derive(Debug, Clone)]
pub struct PlanningJob {
    pub sender: RequestSender,
    pub(super) request: OperatorRequest,
    pub(super) subject: PlanningSubject,
    pub(super) readings: Readings,
    pub(super) past: BTreeMap<ChangeId, Arc<ChangePlan>>,
    pub(super) work: PlannedWork,
    pub(super) queued: Vec<Arc<ChangePlan>>,
    pub(super) policy: Policy,
    pub(super) replicas_min: u32,
}

#[derive(Debug, Clone)]
pub(super) enum PlanningSubject {
    Change(ChangeRequest),
    Advice,
    WhatIf(Box<ClusterSnapshot>, WhatIf),
    Snapshot {
        cluster: Box<ClusterSnapshot>,
        anonymous: bool,
    },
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
    /// The answer to a question that needs nothing more from the controller.
    Answer(OperatorResponse),
}

/// The result of a [`PlanningJob`], together with the request that it was made for.
#[derive(Debug, Clone)]
pub struct FinishedJob {
    pub(super) sender: RequestSender,
    pub(super) request: OperatorRequest,
    pub(super) planned: Planned,
}

impl PlanningJob {
    /// Returns whether the request only wants to see the result, and changes nothing.
    pub fn is_preview(&self) -> bool {
        self.request.body.only_reads()
    }

    /// Makes the plan. This takes seconds in a large cluster.
    pub fn run(self) -> FinishedJob {
        let queued = &self.queued;
        let past = &self.past;
        let work = &self.work;
        let policy = &self.policy;

        let planned = match self.subject {
            PlanningSubject::Change(request) => {
                let plan = plan_after(queued, &request, &self.readings, past, work, policy);
                Planned::Change(plan.map(Arc::new))
            }
            PlanningSubject::Advice => {
                let readings = readings_after(queued, self.readings);
                Planned::Advice(advise(&readings, past, work, policy, self.replicas_min))
            }
            PlanningSubject::WhatIf(cluster, question) => {
                Planned::Answer(what_if::answer(&cluster, &question, |_, _| ()))
            }
            PlanningSubject::Snapshot { cluster, anonymous } => {
                let text = if anonymous {
                    cluster.anonymous().to_text()
                } else {
                    cluster.to_text()
                };
                // Serializing a snapshot cannot fail. The error branch only satisfies the compiler.
                Planned::Answer(
                    text.map_or(OperatorResponse::OutcomeUnknown, OperatorResponse::Snapshot),
                )
            }
        };

        FinishedJob {
            sender: self.sender,
            request: self.request,
            planned,
        }
    }
}
