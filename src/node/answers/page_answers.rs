//! Answers the requests of open web pages. Each page asks again every second, so equal questions
//! share one answer. So do the requests of a form that is sent twice.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use tokio::sync::Mutex;

use super::request_handler::RequestHandler;
use crate::node::recent::Recent;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::{BrokerId, IncidentId, Person, RequestId};
use tanist_model::change::request::ChangeCommand;
use tanist_model::operator::request::{AnsweredBy, OperatorRequest, RequestBody, RequestRule};
use tanist_model::settings::people::UserRole;

const REUSE_FOR: Duration = Duration::from_millis(900);

/// How long an answer is reused if it changes slowly and is expensive to compute in a large
/// cluster.
const REUSE_SLOW_FOR: Duration = Duration::from_secs(10);

/// How long the answer of a checkup is reused. A checkup is expensive, because the node opens
/// connections to Kafka for it.
const REUSE_CHECKUP_FOR: Duration = Duration::from_secs(60);

/// The cache holds at most this many answers, because some have megabytes. One open page asks fewer
/// questions than this.
const KEPT_MAX: usize = 16;

pub(super) struct PageAnswers {
    handler: Arc<RequestHandler>,
    kept: Mutex<Kept>,
    /// See [`Self::carry_out`]. The newest comes last.
    carried_out: Mutex<VecDeque<((Person, RequestId), SharedAnswer)>>,
}

type SharedAnswer = Shared<BoxFuture<'static, OperatorResponse>>;

type Situation = (BTreeSet<BrokerId>, BTreeSet<(IncidentId, bool)>);

#[derive(Default)]
struct Kept {
    /// The cached answers. The key is the request, as JSON.
    answers: BTreeMap<String, Arc<Recent<OperatorResponse>>>,
    /// From the last status: the brokers that did not respond, and the open incidents, each with
    /// whether its failover was done. When this changes, the cached answers are dropped.
    situation: Situation,
}

impl PageAnswers {
    pub(super) fn new(handler: Arc<RequestHandler>) -> Self {
        Self {
            handler,
            kept: Mutex::default(),
            carried_out: Mutex::default(),
        }
    }

    pub(super) async fn answer(&self, request: OperatorRequest) -> OperatorResponse {
        let question = reuse_for(&request.body).zip(serde_json::to_string(&request.body).ok());
        let Some((reuse_for, question)) = question else {
            let changes_something = !request.body.only_reads();
            let answer = self.carry_out(request).await;
            if changes_something {
                // Clear the cache, so that the next page shows the effect of the request.
                self.kept.lock().await.answers.clear();
            }
            return answer;
        };

        let recent = {
            let answers = &mut self.kept.lock().await.answers;
            answers.retain(|_, answer| !answer.has_expired());
            if answers.len() >= KEPT_MAX && !answers.contains_key(&question) {
                answers.pop_first();
            }
            Arc::clone(
                answers
                    .entry(question)
                    .or_insert_with(|| Arc::new(Recent::for_duration(reuse_for))),
            )
        };

        let answer = recent.get(self.handler.handle(request)).await;
        if let OperatorResponse::Status(status) = &answer {
            let incidents = status
                .incidents
                .iter()
                .map(|incident| (incident.id, incident.failed_over));
            let situation = (status.silent_brokers(), incidents.collect());
            let mut kept = self.kept.lock().await;
            if kept.situation != situation {
                // A broker or an incident has changed its state, so cached answers such as the
                // risks are out of date.
                *kept = Kept {
                    answers: BTreeMap::new(),
                    situation,
                };
            }
        }

        answer
    }

    /// Carries out a request once, even if its sender goes away and repeats it. The trio recognises
    /// a repeated request only if an audit record has its ID, so this remembers the others.
    async fn carry_out(&self, request: OperatorRequest) -> OperatorResponse {
        let has_no_record_with_id = matches!(
            request.body,
            RequestBody::Undo { .. } | RequestBody::Isolate { .. } | RequestBody::TestAlerts { .. }
        );
        if !has_no_record_with_id {
            return self.handler.handle(request).await;
        }

        let key = (request.by.clone(), request.id);
        let mut known = self.carried_out.lock().await;
        known.retain(|(_, answer)| !answer.peek().is_some_and(may_be_tried_again));
        let answer = if let Some((_, answer)) = known.iter().find(|(own, _)| *own == key) {
            answer.clone()
        } else {
            let handler = Arc::clone(&self.handler);
            let task = tokio::spawn(async move { handler.handle(request).await });
            let answer = task.map(|ended| ended.unwrap_or(OperatorResponse::OutcomeUnknown));
            let answer = answer.boxed().shared();
            if known.len() >= KEPT_MAX {
                known.pop_front();
            }
            known.push_back((key, answer.clone()));
            answer
        };
        drop(known);
        answer.await
    }
}

fn may_be_tried_again(answer: &OperatorResponse) -> bool {
    matches!(
        answer,
        OperatorResponse::Refused(_)
            | OperatorResponse::NotTrioLeader { .. }
            | OperatorResponse::NoQuorum { .. }
            | OperatorResponse::OutcomeUnknown
    )
}

/// Returns how long the answer to this request may be reused for other pages. `None` means that it
/// is not cached.
fn reuse_for(body: &RequestBody) -> Option<Duration> {
    match body {
        RequestBody::Risks
        | RequestBody::WhatIf(_)
        | RequestBody::Capacity(_)
        | RequestBody::Trends(_)
        | RequestBody::Incidents { .. }
        | RequestBody::ConsumerGroups { .. }
        | RequestBody::Change(ChangeCommand::Advise) => Some(REUSE_SLOW_FOR),
        RequestBody::AuditList(search) if search.can_be_slow() => Some(REUSE_SLOW_FOR),
        RequestBody::Checkup => Some(REUSE_CHECKUP_FOR),
        // Do not cache previews and chat answers. They are made for one person, who reads them
        // once.
        RequestBody::Change(ChangeCommand::Preview { .. })
        | RequestBody::Interpret { .. }
        | RequestBody::Converse { .. } => None,
        // Restart checks must be fresh. Another broker may have failed since the last answer.
        RequestBody::RestartCheck(_) | RequestBody::RestartStatus => None,
        _ => match body.rule() {
            // Do not cache answers from the audit log. They can be large, and are fast to read.
            RequestRule {
                answered_by: AnsweredBy::AuditLog,
                ..
            } => None,
            RequestRule {
                role: UserRole::Reader,
                ..
            } => Some(REUSE_FOR),
            _ => None,
        },
    }
}
