//! `tanist restart-check`: the answer, and what speaks against a restart.

use std::time::Duration;

use tanist_model::answer::restart_check::{RestartCheckView, RestartObjection};
use tanist_model::basics::ids::BrokerId;
use tanist_model::kafka::metadata::NamedPartitions;

use super::impact::impact_without_time;
use super::replication::lag_text;
use super::risks::{cannot_see, grant_describe, partitions, refuse};
use crate::render::Style;
use crate::render::formatting::{
    as_sentence, count_text, duration_text, escape, join_and, join_commas, named_partitions,
    quote_final_command, wrap,
};
use crate::render::sentences::{lift_throttle, save_logs_first, tight_throttle};
use crate::{Text, actions, text};

/// Says what a person must do before a restart that is allowed, if anything.
pub fn before_restart(view: &RestartCheckView) -> Option<Text> {
    let to_save = view.has_lost_records.then_some(view.broker);
    save_logs_first(&to_save.into_iter().collect())
}

pub(crate) fn restart_check(view: &RestartCheckView, style: Style) -> Text {
    let broker = view.broker;
    if view.may_restart {
        let why: Text = match (view.is_down, view.relieved.is_empty()) {
            _ if let Some(first) = before_restart(view) => {
                text!(", but read this first: {}", first)
            }
            (true, _) => ". It serves no clients: start it, or restart it if it runs.".into(),
            (false, true) if view.impacts.is_empty() => Text::default(),
            (false, true) => {
                let first = Text::join(view.impacts.iter().map(impact_without_time), " ");
                text!(", but that does not help with what comes first: {}", first)
            }
            (false, false) => text!(
                ". {} {} writes because of it. Without it, writes work again.",
                partitions(&view.relieved),
                refuse(&view.relieved)
            ),
        };

        return wrap(&text!("yes, {broker} may be restarted now{}", why), style);
    }

    let mut text = wrap(&format!("NO, do not restart {broker} now:"), style);
    text.extend(
        view.reasons
            .iter()
            .map(|reason| wrap(&text!("  {}", reason_text(reason, broker)), style)),
    );
    for impact in &view.impacts {
        text += &wrap(&text!("NOW: {}", impact_without_time(impact)), style);
    }

    text
}

/// Says as sentences why the broker must not be restarted now.
pub fn restart_objections(view: &RestartCheckView) -> Text {
    let sentences = view
        .reasons
        .iter()
        .map(|reason| as_sentence(&reason_text(reason, view.broker)));
    Text::join(sentences, " ")
}

#[expect(clippy::too_many_lines, reason = "one sentence for each objection")]
fn reason_text(reason: &RestartObjection, broker: BrokerId) -> Text {
    match reason {
        RestartObjection::UnknownBroker { known } => {
            text!(
                "{broker} is not registered with Kafka; the brokers are {}",
                join_and(known)
            )
        }
        RestartObjection::OldMetadata { age } => {
            let age = age.map_or_else(
                || "Tanist has not read the cluster's metadata yet".to_owned(),
                |age| format!("the cluster's metadata is {} old", duration_text(age)),
            );
            text!("{age}, so Tanist cannot tell: see `{}`", actions::status())
        }
        RestartObjection::MayHang { broker: other } => {
            text!(
                "{other} lags in the metadata log, so its disk may hang: see `{}`",
                actions::status()
            )
        }
        RestartObjection::OtherDown { broker: other } => {
            text!(
                "{other} is down, and whatever has stopped it may stop this broker too: see `{}`",
                actions::ask_why(&other.to_string())
            )
        }
        RestartObjection::OpenIncident {
            broker: other,
            incident,
        } => {
            text!(
                "the incident of {other} is still open: see `{}`",
                actions::why(*incident)
            )
        }
        RestartObjection::NoMajority => {
            text!(
                "Tanist has no majority, so it may not know which brokers work: see `{}`",
                actions::status()
            )
        }
        RestartObjection::UnknownMinIsr { topics } => {
            let topics = join_commas(topics.iter().map(|topic| escape(topic)));
            text!(
                "Tanist cannot read min.insync.replicas of {topics}: see `{}`",
                actions::status()
            )
        }
        RestartObjection::HiddenPartitions(hidden) => text!(
            "it is not known whether topics would stop: {}. {}",
            cannot_see(hidden),
            grant_describe()
        ),
        RestartObjection::Offline { partitions } => {
            text!(
                "{} would have no leader: {}",
                count(partitions),
                named_partitions(partitions)
            )
        }
        RestartObjection::UnderMinIsr { partitions } => {
            text!(
                "{} would refuse acks=all writes: {}",
                count(partitions),
                named_partitions(partitions)
            )
        }
        RestartObjection::NoSpareReplica { partitions } => text!(
            "{} would stop, because every replica is needed: {}. Add a replica to these topics, \
             or accept the interruption with --accept-interruption",
            count(partitions),
            named_partitions(partitions)
        ),
        RestartObjection::Throttle(throttle) => text!(
            "acks=all writes can stop, or {broker} may not catch up, because {}. {}",
            tight_throttle(throttle),
            quote_final_command(lift_throttle(&throttle.topics))
        ),
        RestartObjection::NotInSync {
            broker: other,
            partitions,
            lag,
        } => {
            let lag = lag
                .filter(|lag| lag.records > 0)
                .map(|lag| format!(" ({} behind)", lag_text(lag)));
            text!(
                "{other} is not in sync with {} that {broker} also has: {}{}",
                count(partitions),
                named_partitions(partitions),
                lag.unwrap_or_default()
            )
        }
        RestartObjection::FreshFailure { topics } => {
            text!(
                "{} stopped working a moment ago: wait until `{}` has named the cause for 30 s",
                partitions(topics),
                actions::status()
            )
        }
        RestartObjection::ControllerMajority { not_following } => {
            let silent = match not_following.len() {
                0 => String::new(),
                _ => format!(
                    ": the active controller has lost contact with {}",
                    join_and(not_following)
                ),
            };
            text!("{broker} is also a controller, and the others would have no majority{silent}")
        }
        RestartObjection::PlanRunning { plan } => {
            text!(
                "Tanist is changing the cluster (details: {})",
                actions::show_plan(plan)
            )
        }
        RestartObjection::RollingRestart { by } => text!(
            "the rolling restart of {} has not ended, and can stop another broker at any moment: \
             see `{}`",
            escape(by.name()),
            actions::command("tanist restart status")
        ),
        RestartObjection::Reassigning {
            change,
            seconds_left,
        } => {
            let left = seconds_left.map(|left| {
                format!(
                    ", for about {} more",
                    duration_text(Duration::from_secs(left))
                )
            });
            text!(
                "Tanist moves replicas for {change}{}. To restart a broker before that: {}",
                left.unwrap_or_default(),
                actions::pause_change(*change)
            )
        }
    }
}

fn count(partitions: &NamedPartitions) -> String {
    count_text(
        partitions
            .values()
            .map(std::collections::BTreeSet::len)
            .sum::<usize>(),
        "partition",
    )
}
