//! `tanist restart-check`: the answer, and what speaks against a restart.

use std::time::Duration;

use tanist_model::ids::BrokerId;
use tanist_model::operator::restart_check::{NamedPartitions, RestartCheckView, RestartObjection};

use super::Style;
use super::formatting::{
    count_text, duration_text, escape, full_sentence, join_and, join_commas, named_partitions, wrap,
};
use super::impact::impact_without_time;
use super::replication::lag_text;
use super::risks::{partitions, refuse};

pub(super) fn restart_check(view: &RestartCheckView, style: Style) -> String {
    let broker = view.broker;
    if view.may_restart {
        let why = match (view.is_down, view.relieved.is_empty()) {
            (true, _) => ". It does not answer: start it, or restart it if it hangs.".to_owned(),
            (false, true) if view.impacts.is_empty() => String::new(),
            (false, true) => {
                let first = view.impacts.iter().map(impact_without_time).collect::<Vec<_>>().join(" ");
                format!(", but that does not help with what comes first: {first}")
            }
            (false, false) => format!(
                ". {} {} writes because of it. Without it, writes work again.",
                partitions(&view.relieved),
                refuse(&view.relieved)
            ),
        };
        return wrap(&format!("yes, {broker} may be restarted now{why}"), style);
    }
    let mut text = wrap(&format!("NO, do not restart {broker} now:"), style);
    text.extend(view.reasons.iter().map(|reason| wrap(&format!("  {}", reason_text(reason, broker)), style)));
    text
}

/// Says as sentences why the broker must not be restarted now.
pub fn restart_objections(view: &RestartCheckView) -> String {
    let sentences = view.reasons.iter().map(|reason| full_sentence(&reason_text(reason, view.broker)));
    sentences.collect::<Vec<_>>().join(" ")
}

fn reason_text(reason: &RestartObjection, broker: BrokerId) -> String {
    match reason {
        RestartObjection::UnknownBroker { known } => {
            format!("{broker} is not registered with Kafka; the brokers are {}", join_and(known))
        }
        RestartObjection::OldMetadata { age } => {
            let age = age.map_or_else(
                || "Tanist has not read the cluster's metadata yet".to_owned(),
                |age| format!("the cluster's metadata is {} old", duration_text(age)),
            );
            format!("{age}, so Tanist cannot tell: see `tanist status`")
        }
        RestartObjection::MayHang { broker: other } => {
            format!("{other} lags in the metadata log, so its disk may hang: see `tanist status`")
        }
        RestartObjection::OtherDown { broker: other } => {
            format!("{other} is down, and whatever has stopped it may stop this broker too: see `tanist why {other}`")
        }
        RestartObjection::OpenIncident { broker: other, incident } => {
            format!("the incident of {other} is still open: see `tanist why {incident}`")
        }
        RestartObjection::NoMajority => {
            "Tanist has no majority, so it may not know which brokers work: see `tanist status`".to_owned()
        }
        RestartObjection::UnknownMinIsr { topics } => {
            let topics = join_commas(topics.iter().map(|topic| escape(topic)));
            format!("Tanist cannot read min.insync.replicas of {topics}: see `tanist status`")
        }
        RestartObjection::Offline { partitions } => {
            format!("{} would have no leader: {}", count(partitions), named_partitions(partitions))
        }
        RestartObjection::UnderMinIsr { partitions } => {
            format!("{} would refuse acks=all writes: {}", count(partitions), named_partitions(partitions))
        }
        RestartObjection::NoSpareReplica { partitions } => format!(
            "{} would stop, because every replica is needed: {}. Add a replica to these topics, or accept the \
             interruption with --accept-interruption",
            count(partitions),
            named_partitions(partitions)
        ),
        RestartObjection::NotInSync { broker: other, partitions, lag } => {
            let lag = lag.filter(|lag| 0 < lag.records).map(|lag| format!(" ({} behind)", lag_text(lag)));
            format!(
                "{other} is not in sync with {} that {broker} also has: {}{}",
                count(partitions),
                named_partitions(partitions),
                lag.unwrap_or_default()
            )
        }
        RestartObjection::FreshFailure { topics } => {
            format!(
                "{} stopped working a moment ago: wait until `tanist status` has named the cause for 30 s",
                partitions(topics)
            )
        }
        RestartObjection::ControllerMajority { not_following } => {
            let silent = match not_following.len() {
                0 => String::new(),
                _ => format!(": the active controller has lost contact with {}", join_and(not_following)),
            };
            format!("{broker} is also a controller, and the others would have no majority{silent}")
        }
        RestartObjection::PlanRunning { plan } => {
            format!("Tanist is changing the cluster (details: tanist plan show {})", plan.short())
        }
        RestartObjection::Copying { change, seconds_left } => {
            let left =
                seconds_left.map(|left| format!(", for about {} more", duration_text(Duration::from_secs(left))));
            format!(
                "Tanist copies replicas for {change}{}. To restart a broker before that: tanist change pause {change} \
                 --reason TEXT",
                left.unwrap_or_default()
            )
        }
    }
}

fn count(partitions: &NamedPartitions) -> String {
    count_text(partitions.values().map(std::collections::BTreeSet::len).sum::<usize>(), "partition")
}
