//! Answers questions about the present state of the cluster. The nodes and the simulator share this.

use std::time::Duration;

use super::Monitor;
use super::risks::UnknownTarget;
use tanist_model::change::advice::AdviceView;
use tanist_model::operator::risk::Risk;
use tanist_model::operator::view::StatusView;
use tanist_model::operator::{NotFound, OperatorResponse, RequestBody, RequestRefusal};
use tanist_model::time::Timestamp;

const NO_METADATA: OperatorResponse = OperatorResponse::Refused(RequestRefusal::NoMetadata);

/// The settings that answers depend on.
#[derive(Debug, Clone, Copy)]
pub struct AnswerSettings {
    /// Older log ends do not count for the lag of a replica.
    pub log_end_age_max: Duration,
    /// Partitions with fewer replicas are a risk.
    pub replicas_min: u32,
}

impl Monitor {
    /// Adds what comes before all advice: what clients feel now, and what needs a person soon.
    pub fn complete_advice(
        &self,
        view: &mut AdviceView,
        status: &StatusView,
        now: Timestamp,
        settings: AnswerSettings,
    ) {
        (view.impacts, view.now_wall_ms) = (status.impacts.clone(), status.now_wall_ms);
        let risks = self.risks(status, now, settings).map(|view| view.risks).unwrap_or_default();
        view.urgent = risks.into_iter().filter(Risk::is_urgent).collect();
    }

    /// Answers the requests that [`RequestBody::rule`] leaves to the leader's monitor.
    ///
    /// `status` says what Tanist is doing and which brokers do not answer. A restart check needs metadata from after
    /// `asked_at`.
    pub fn answer(
        &self,
        request: &RequestBody,
        status: &StatusView,
        (asked_at, now): (Timestamp, Timestamp),
        settings: AnswerSettings,
    ) -> OperatorResponse {
        let log_end_age_max = settings.log_end_age_max;
        match request {
            RequestBody::Impacts => OperatorResponse::Impacts(self.impacts(status, now)),
            RequestBody::Brokers => self
                .brokers(&status.silent_brokers(), now, log_end_age_max)
                .map_or(NO_METADATA, OperatorResponse::Brokers),
            RequestBody::Partitions(query) => self.partitions(query, status, now, log_end_age_max),
            RequestBody::RestartCheck(check) => {
                OperatorResponse::RestartCheck(self.restart_check(*check, status, (asked_at, now), log_end_age_max))
            }
            RequestBody::Risks => {
                self.risks(status, now, settings).map_or(NO_METADATA, |view| OperatorResponse::Risks(Box::new(view)))
            }
            RequestBody::Forecast { failed } => match self.forecast(failed, status, now, log_end_age_max) {
                Some(Ok(forecast)) => OperatorResponse::Forecast(Box::new(forecast)),
                Some(Err(UnknownTarget { target, known })) => {
                    OperatorResponse::NotFound(NotFound::FailureTarget { target, known })
                }
                None => NO_METADATA,
            },
            RequestBody::Capacity(traffic) => {
                self.capacity(*traffic).map_or(NO_METADATA, |view| OperatorResponse::Capacity(Box::new(view)))
            }
            _ => OperatorResponse::OutcomeUnknown,
        }
    }
}
