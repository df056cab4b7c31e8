//! The arguments of `tanist failover` and `tanist promote`, and the meaning of `tanist failback`.

use std::time::Duration;

use clap::Args;
use jiff::civil::Time;
use jiff::tz::TimeZone;

use super::address::AskError;
use super::respondent::Respondent;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::{BrokerId, IncidentId};
use tanist_model::basics::time::truncate_to_ms;
use tanist_model::basics::units::parse_duration;
use tanist_model::change::demotion::DemotionEnd;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::maintenance::MAINTENANCE_MAX;
use tanist_model::operator::request::RequestBody;

#[derive(Debug, Args)]
pub(super) struct DemoteArguments {
    /// The brokers, for example b3
    #[arg(required = true, value_name = "BROKER")]
    brokers: Vec<BrokerId>,
    /// Give the leadership back after this time, for example 2h, or at this time in UTC, for
    /// example 14:30
    #[arg(long, value_name = "TIME", value_parser = time_until)]
    until: Option<Duration>,
}

#[derive(Debug, Args)]
pub(super) struct PromoteArguments {
    /// The brokers, for example b3
    #[arg(required = true, value_name = "BROKER")]
    brokers: Vec<BrokerId>,
}

impl From<DemoteArguments> for ChangeRequest {
    fn from(DemoteArguments { brokers, until }: DemoteArguments) -> Self {
        let end = until.map_or(DemotionEnd::OnRequest, |lasts| DemotionEnd::After { lasts });
        Self::Demote {
            brokers: brokers.into_iter().collect(),
            end,
        }
    }
}

impl From<PromoteArguments> for ChangeRequest {
    fn from(PromoteArguments { brokers }: PromoteArguments) -> Self {
        Self::Promote {
            brokers: brokers.into_iter().collect(),
        }
    }
}

/// Returns the incident that `tanist failback` must undo to give this broker its leadership back.
/// Returns `None` if the broker is demoted, is about to be, or has no incident. The caller then
/// requests a promotion, which is refused with a reason if there is nothing to do.
pub(crate) async fn incident_to_undo(
    node: &mut impl Respondent,
    broker: BrokerId,
) -> Result<Option<IncidentId>, AskError> {
    let OperatorResponse::Status(status) = node.ask(&RequestBody::Status).await? else {
        return Ok(None);
    };
    let brokers = [broker].into();
    let awaits_demotion = status
        .changes
        .iter()
        .any(|change| change.request.demotes_any(&brokers));
    if awaits_demotion || status.demotions.contains_key(&broker) {
        return Ok(None);
    }

    let own = status
        .incidents
        .iter()
        .filter(|incident| incident.broker == broker);
    Ok(own.map(|incident| incident.id).max())
}

fn time_until(text: &str) -> Result<Duration, String> {
    let now = jiff::Timestamp::now()
        .to_zoned_datetime(TimeZone::UTC)
        .datetime()
        .time();
    let lasts = parse_duration(text)
        .ok()
        .or_else(|| until_time_of_day(text, now));
    let lasts = lasts
        .filter(|lasts| *lasts <= MAINTENANCE_MAX)
        .map(truncate_to_ms);
    lasts.ok_or_else(|| {
        "write a time of up to 30 days such as 2h, or a time in UTC such as 14:30".to_owned()
    })
}

/// Returns how long it is until the clock next shows this time.
fn until_time_of_day(text: &str, now: Time) -> Option<Duration> {
    // Without a colon, 14 could also mean 14 hours.
    let time: Time = text.contains(':').then(|| text.parse().ok())??;
    Some(Duration::from_secs(
        now.duration_until(time)
            .as_secs()
            .rem_euclid(86_400)
            .unsigned_abs(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_language::arguments::read_request;

    #[test]
    fn short_commands_take_a_reason() {
        for verb in ["failover", "demote", "promote"] {
            let short = read_request(&format!("tanist {verb} b4 --reason disk")).unwrap();
            let long = read_request(&format!("tanist change {verb} b4 --reason disk")).unwrap();
            assert_eq!(short, long);
        }
    }

    #[test]
    fn end_is_a_span_or_the_next_such_time_of_day() {
        assert_eq!(time_until("2h"), Ok(Duration::from_hours(2)));
        assert!(time_until("31d").is_err() && time_until("14").is_err());
        let until = |text| until_time_of_day(text, jiff::civil::time(14, 0, 0, 0));
        assert_eq!(
            (until("14:30"), until("13:00")),
            (
                Some(Duration::from_mins(30)),
                Some(Duration::from_hours(23))
            )
        );
    }
}
