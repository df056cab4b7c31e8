//! Reads plans from the audit log. The replicated state keeps only plans that can still run.

use std::time::Duration;

use super::scan_back::{Pattern, ScanUntil};
use super::{HistoryReader, decode_entry, history_unavailable};
use tanist_model::answer::audit::AuditEntry;
use tanist_model::answer::response::{NotFound, OperatorResponse, RequestRefusal};
use tanist_model::answer::status::{IncidentState, IncidentView, PlanState, PlanView};
use tanist_model::answer::verification::MissingAuditRecords;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{IncidentId, RecordIndex};
use tanist_model::basics::input::DigestPrefix;
use tanist_model::failover::decision::{DecidedAction, Decision, Inaction};
use tanist_model::failover::review::Review;
use tanist_store::audit::{AuditError, AuditQuery, RecordFilter};

/// How many records of an incident are searched for its newest plan. While a plan is held, the
/// incident gets one record a minute.
const INCIDENT_RECORDS_MAX: usize = 200;

/// How long a person who wants to approve a failover waits for details from the audit log.
const DETAILS_TIMEOUT: Duration = Duration::from_secs(2);

impl HistoryReader {
    /// Lists the plans, or shows the one with the digest `wanted`. If the audit log cannot be read,
    /// the answer still has the `active` plans, with a notice. One of them may be a failover that a
    /// person must approve.
    pub(crate) async fn answer_about_plans(
        &self,
        active: Vec<PlanView>,
        incidents: &[IncidentView],
        wanted: Option<&DigestPrefix>,
    ) -> OperatorResponse {
        let copy = active.clone();
        let read = async move {
            let plans = self.plans(copy, incidents).await?;
            let missing = self.missing_audit_records().await?;
            Ok::<_, AuditError>((plans, missing))
        };
        let (plans, missing) = match tokio::time::timeout(DETAILS_TIMEOUT, read).await {
            Ok(Ok(found)) => found,
            Ok(Err(_)) | Err(_) => {
                let missing = MissingAuditRecords {
                    is_unreadable: true,
                    ..MissingAuditRecords::default()
                };
                (active, missing)
            }
        };

        let Some(prefix) = wanted else {
            return OperatorResponse::Plans(plans).with_notice(missing);
        };
        if missing.is_unreadable && !plans.iter().any(|view| prefix.matches(&view.digest)) {
            return OperatorResponse::Refused(RequestRefusal::AuditRebuilding);
        }

        match self.plan(plans, prefix).await {
            Ok(answer) => answer.with_notice(missing),
            Err(error) => history_unavailable(error),
        }
    }

    /// Adds the guard's ruling and the review to the `active` plans. Also returns the plans that
    /// open incidents would have run in `observe` mode, and those that the guard holds.
    pub(crate) async fn plans(
        &self,
        mut active: Vec<PlanView>,
        incidents: &[IncidentView],
    ) -> Result<Vec<PlanView>, AuditError> {
        for view in &mut active {
            let link = self.store.get(view.decision_record).await?;
            view.ruling = link
                .and_then(decode_entry)
                .and_then(with_decision)
                .and_then(|(_, decision)| decision.ruling);
            view.review = self.deciding_review(view.incident).await?;
        }

        for incident in incidents {
            if !matches!(
                incident.state,
                Some(IncidentState::WouldAct(_) | IncidentState::NoAction(Inaction::Held(_)))
            ) {
                continue;
            }

            let newest_plan = self.unsent_plan(incident.id).await?;
            active.extend(
                newest_plan.filter(|new| active.iter().all(|known| known.digest != new.digest)),
            );
        }

        Ok(active)
    }

    /// Returns the review to show with an incident's plan. Of the reviews since the last failure,
    /// this is the newest one that doubts the plan, or else the newest one.
    async fn deciding_review(
        &self,
        incident: IncidentId,
    ) -> Result<Option<Box<Review>>, AuditError> {
        let query =
            AuditQuery::newest_first(RecordFilter::Incident(incident), INCIDENT_RECORDS_MAX);
        let bodies = self.entries(query).await?.map(|entry| entry.record.body);
        let reviews = bodies.take_while(|body| !matches!(body, Body::FailedAgain(_)));
        let reviews = reviews.filter_map(|body| {
            if let Body::Review(review) = body {
                Some(review)
            } else {
                None
            }
        });
        Ok(reviews.min_by_key(|review| !review.outcome().holds()))
    }

    /// Returns the newest plan of an incident if it did not run, because the guard held it back or
    /// Tanist is in mode `observe`.
    async fn unsent_plan(&self, incident: IncidentId) -> Result<Option<PlanView>, AuditError> {
        let query =
            AuditQuery::newest_first(RecordFilter::Incident(incident), INCIDENT_RECORDS_MAX);
        let newest = self
            .entries(query)
            .await?
            .filter_map(with_decision)
            .find(|(_, decision)| decision.plan.is_some());
        let Some((entry, decision)) = newest else {
            return Ok(None);
        };

        let state = match decision.verdict {
            DecidedAction::WouldAct => PlanState::WouldAct,
            DecidedAction::DoNothing(Inaction::Held(_)) => PlanState::Held,
            _ => return Ok(None),
        };
        Ok(plan_view(&entry, &decision, state))
    }

    /// Returns the plan with this digest from `known`, or else from the audit log.
    pub(crate) async fn plan(
        &self,
        known: Vec<PlanView>,
        prefix: &DigestPrefix,
    ) -> Result<OperatorResponse, AuditError> {
        let mut found: Vec<PlanView> = known
            .into_iter()
            .filter(|view| prefix.matches(&view.digest))
            .collect();
        if found.is_empty() {
            found = self.find_past_plans(prefix).await?;
        }

        Ok(match (found.len(), found.pop()) {
            (_, None) => OperatorResponse::NotFound(NotFound::Plan(prefix.clone())),
            (1, Some(view)) => OperatorResponse::Plan(Box::new(view)),
            (_, Some(last)) => OperatorResponse::NotFound(NotFound::Ambiguous(
                found
                    .iter()
                    .chain([&last])
                    .map(|view| view.digest)
                    .collect(),
            )),
        })
    }

    /// Searches the audit log for plans that are no longer active.
    async fn find_past_plans(&self, prefix: &DigestPrefix) -> Result<Vec<PlanView>, AuditError> {
        let scan = self
            .scan_back(
                RecordIndex(u64::MAX),
                &[Pattern::Plan(prefix)],
                ScanUntil::FirstMatch,
            )
            .await?;
        let mut found: Vec<PlanView> = Vec::new();
        for entry in &scan.entries {
            let Body::Decided(decision) = &entry.record.body else {
                continue;
            };
            let plan = plan_view(entry, decision, PlanState::Finished)
                .filter(|plan| prefix.matches(&plan.digest));
            found.extend(plan.filter(|plan| found.iter().all(|known| known.digest != plan.digest)));
        }

        Ok(found)
    }
}

fn with_decision(entry: AuditEntry) -> Option<(AuditEntry, Decision)> {
    let Body::Decided(decision) = &entry.record.body else {
        return None;
    };
    let decision = (**decision).clone();
    Some((entry, decision))
}

fn plan_view(entry: &AuditEntry, decision: &Decision, state: PlanState) -> Option<PlanView> {
    let plan = decision.plan.clone()?;
    let digest = decision.plan_digest?;
    let incident = entry.record.incident?;
    let topics = decision.snapshot.metadata.topics.iter();
    Some(PlanView {
        digest,
        incident,
        decision_record: entry.index,
        state,
        plan,
        ruling: decision.ruling.clone(),
        review: None,
        topics: topics
            .map(|(id, topic)| (*id, topic.name.clone()))
            .collect(),
    })
}
