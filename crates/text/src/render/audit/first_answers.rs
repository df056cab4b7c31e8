//! The three questions after a failure: who leads now, were records lost, and how long did writes
//! stop? `tanist why`, the incident's web page and its report all begin with these answers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use tanist_model::answer::incident::{
    AcksOneLoss, IncidentReport, IncidentResponse, IncidentSummary, Leaders, Losses, Replacement,
};
use tanist_model::audit::record::Resolution;
use tanist_model::audit::write_outage::{Unseen, WriteStop};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::decision::Inaction;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::WAIT_SEEN_AGAIN_WITHIN;

use super::cost::writes_text;
use super::takeovers::{
    acks_one_text, by_leader, next_in_line_sentences, takeover_sentences, took_over,
};
use crate::render::change::recovery::elected_text;
use crate::render::failover::review::review_lines;
use crate::render::formatting::{
    TopicNames, count_text, duration_text, escape, full_sentence, utc_seconds,
};
use crate::render::sentences;

/// What people ask first about one failure, in whole sentences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstAnswers {
    pub leaders: String,
    pub losses: String,
    pub downtime: String,
    /// The language model's first objection. It belongs beside the headline.
    pub doubt: Option<String>,
}

impl FirstAnswers {
    pub(super) fn new(summary: &IncidentSummary<'_>, names: &TopicNames) -> Self {
        let doubt = summary.doubt().map(review_lines).unwrap_or_default();
        Self {
            leaders: leaders_text(&summary.report, &summary.leaders, names),
            losses: losses_text(&summary.report.losses, summary.report.broker, names),
            downtime: downtime_text(summary),
            doubt: doubt.into_iter().next(),
        }
    }

    /// Returns each question with its answer.
    pub fn with_questions(&self) -> [(&'static str, &str); 3] {
        [
            ("Who leads?", &self.leaders),
            ("Records lost?", &self.losses),
            ("How long down?", &self.downtime),
        ]
    }
}

fn leaders_text(report: &IncidentReport, leaders: &Leaders, names: &TopicNames) -> String {
    let broker = report.broker;
    let chosen = &leaders.takeovers.chosen;
    let mut sentences = Vec::from_iter(since_failover(report, leaders, names));

    if chosen.is_empty() {
        sentences.push(without_takeover(report, leaders, names));
        sentences.extend(next_in_line_sentences(&leaders.takeovers, names));
        if leaders.has_led_nothing && report.partitions_led > 0 {
            sentences.extend(held_text(broker, &report.response, names));
        }
        if leaders.present.is_none() && leaders.has_led_nothing && !leaders.led.is_empty() {
            sentences.push("`tanist partitions` shows who leads now.".to_owned());
        }
    } else {
        sentences.extend(takeover_sentences(&leaders.takeovers, broker, names));
        let by_others = Vec::from_iter(leaders.elected_by_others.clone());
        if !by_others.is_empty() {
            sentences.push(format!(
                "{} without a confirmed failover by Tanist.",
                took_over(&by_others, names)
            ));
        }

        let led = usize::try_from(report.partitions_led).unwrap_or(usize::MAX);
        if let left @ 1.. = led.saturating_sub(chosen.len() + by_others.len()) {
            sentences.push(format!(
                "Tanist has not moved {}.",
                count_text(left, "other partition")
            ));
        }
    }

    for failed in &leaders.failed_too {
        sentences.push(format!(
            "{} failed too ({}).",
            failed.broker, failed.incident
        ));
        sentences.extend(held_text(failed.broker, &failed.response, names));
    }
    sentences.join(" ")
}

/// Says what has changed since the failover, if anything has.
fn since_failover(
    report: &IncidentReport,
    leaders: &Leaders,
    names: &TopicNames,
) -> Option<String> {
    let chosen = &leaders.takeovers.chosen;
    let last_elected = &leaders.takeovers.last_elected;
    let first_leader = |id: &PartitionId| match chosen.get(id) {
        Some((leader, _)) => Some(*leader),
        None => leaders.elected_by_others.get(id).copied(),
    };
    let is_restored = report
        .end
        .is_some_and(|end| matches!(end.resolution, Resolution::FailedBack | Resolution::Undone));
    if is_restored && !last_elected.is_empty() {
        return Some(format!(
            "{} got its partitions back. Before that,",
            report.broker
        ));
    }

    let Some(present) = &leaders.present else {
        let mut elected = last_elected.iter();
        return elected
            .any(|(id, last)| Some(*last) != first_leader(id))
            .then(|| {
                let last = sentences::few_brokers(BTreeSet::from_iter(last_elected.values()));
                format!("{last}, after later elections. At first,")
            });
    };

    let text = present_text(present, names);
    let mut all = present.iter();
    if chosen.is_empty() {
        Some(text)
    } else {
        all.any(|(id, now)| now.is_none() || *now != first_leader(id))
            .then(|| text + " At first,")
    }
}

/// Says who leads these partitions, and which of them have no leader.
fn present_text(leaders: &BTreeMap<PartitionId, Option<BrokerId>>, names: &TopicNames) -> String {
    let mut led = Vec::new();
    let mut offline = Vec::new();
    for (id, leader) in leaders {
        match leader {
            Some(leader) => led.push((*id, *leader)),
            None => offline.push(*id),
        }
    }

    let mut clauses = Vec::new();
    if !led.is_empty() {
        clauses.push(by_leader(&led, ("leads", "lead"), names));
    }
    if !offline.is_empty() {
        clauses.push(format!(
            "no broker leads {}",
            names.partitions(&offline.into_iter().collect())
        ));
    }
    format!("In Kafka's latest metadata, {}.", clauses.join(", but "))
}

/// Returns the recorded reason if the guard has left a failover to Kafka.
fn held_text(broker: BrokerId, response: &IncidentResponse, names: &TopicNames) -> Option<String> {
    let IncidentResponse::NoAction(why @ Inaction::Held(_)) = response else {
        return None;
    };

    Some(format!(
        "The failover of {broker} was held back then: {}.",
        sentences::inaction(why, names).plain()
    ))
}

fn without_takeover(report: &IncidentReport, leaders: &Leaders, names: &TopicNames) -> String {
    let broker = report.broker;
    let successors = report.response.successors();
    let partitions = count_text(report.partitions_led, "partition");
    let is_left_to_kafka = report.response == IncidentResponse::LeftToKafka;
    let by_others = Vec::from_iter(leaders.elected_by_others.clone());
    let are_present = leaders.present.as_ref().is_some_and(|now| {
        by_others
            .iter()
            .all(|(id, leader)| now.get(id) == Some(&Some(*leader)))
    });

    if !successors.is_empty() {
        // The plan of another incident has replaced this broker too. That incident's audit records
        // were not read, so name only the new leaders, without their partitions.
        format!(
            "{} took over from {broker}.",
            sentences::few_brokers(&successors)
        )
    } else if leaders.has_failed_only_as_follower {
        format!("Tanist has changed no leader, because {broker} failed as a follower.")
    } else if is_left_to_kafka && !by_others.is_empty() && !are_present {
        format!(
            "{} from {broker} in Kafka's own election.",
            took_over(&by_others, names)
        )
    } else if is_left_to_kafka && leaders.has_led_nothing && report.partitions_led > 0 {
        format!("{broker} lost its {partitions} in Kafka's own election.")
    } else if is_left_to_kafka && report.partitions_led > 0 {
        format!("Tanist has left the {partitions} of {broker} to Kafka's own election.")
    } else if !by_others.is_empty() && !are_present {
        format!(
            "{} from {broker} at that time, without a confirmed failover by Tanist.",
            took_over(&by_others, names)
        )
    } else if report.kind == FindingKind::SlowFollower {
        // Give no number of partitions. A slow follower's failover can replace several leaders, and
        // the report counts only those of the first finding.
        "Tanist has confirmed no failover.".to_owned()
    } else if report.partitions_led == 0 {
        format!("{broker} led no partitions when Tanist saw the failure.")
    } else if leaders.has_led_nothing {
        format!("{broker} lost its {partitions} without a confirmed failover by Tanist.")
    } else {
        format!("Tanist has confirmed no new leader for the {partitions} of {broker}.")
    }
}

/// Answers "Records lost?". `broker` names the one that has failed.
pub(super) fn losses_text(losses: &Losses, broker: impl Display, names: &TopicNames) -> String {
    let alerted = losses
        .alert
        .as_ref()
        .map(|title| format!("During this incident, {}.", escape(title)));

    let acks_all = match (&losses.recovery, alerted, losses.replacement) {
        (Some(recovery), alerted, _) => {
            let recovery = format!("In a recovery, {}.", elected_text(recovery));
            Vec::from_iter([recovery].into_iter().chain(alerted)).join(" ")
        }
        (None, Some(alerted), _) => format!("{alerted} They can include acks=all records."),
        (None, None, Replacement::ByTanist) => sentences::NO_ACKS_ALL_LOSS.to_owned(),
        (None, None, Replacement::NotNeeded) => {
            return format!(
                "None with acks=all or acks=1, unless {broker} also fails as a leader."
            );
        }
        (None, None, Replacement::NotSeen | Replacement::ByOthers) => {
            "acks=all: none, unless Kafka elects a replica that is not in sync.".to_owned()
        }
    };

    let is_replaced = matches!(
        losses.replacement,
        Replacement::ByTanist | Replacement::ByOthers
    );
    if is_replaced || losses.acks_one != AcksOneLoss::default() {
        format!(
            "{acks_all} {}",
            acks_one_text(&losses.acks_one, broker, names)
        )
    } else {
        format!("{acks_all} acks=1: any that only {broker} has, if another broker takes over.")
    }
}

fn downtime_text(summary: &IncidentSummary<'_>) -> String {
    let Some(cost) = summary.report.cost else {
        return format!(
            "Tanist saw no writes that waited for {}.",
            summary.report.broker
        );
    };

    if let Some(ongoing) = summary.ongoing {
        let mut since = format!("Since {} UTC", utc_seconds(ongoing.since_wall_ms));
        if !ongoing.earlier.is_zero() {
            since.push_str(&format!(
                " (and earlier for about {})",
                duration_text(ongoing.earlier)
            ));
        }
        return format!("{since}: {}.", writes_text(cost.writes));
    }

    // Clients resume a moment after the writes work again. Do not say so if a silent broker has
    // left clients waiting: a separate note covers that longer wait.
    let has_time = !matches!(cost.writes, WriteStop::Ongoing(_) | WriteStop::Unknown);
    let mut text = full_sentence(&writes_text(cost.writes));
    if has_time && may_have_outlasted_the_election(&summary.report) {
        text.push_str(&format!(
            " If the election has not helped, Tanist sees that only up to {} later.",
            duration_text(WAIT_SEEN_AGAIN_WITHIN)
        ));
    } else if has_time && !cost.left_clients_waiting {
        text.push_str(" Clients need a moment more.");
    }
    text
}

/// Returns whether writes may still wait, although the audit log has recorded the end of the outage.
/// An election erases the offsets that showed a wait for followers, so that end is only assumed.
fn may_have_outlasted_the_election(report: &IncidentReport) -> bool {
    report.end.is_none()
        && report.losses.replacement == Replacement::ByTanist
        && report.unseen.contains(&Unseen::BetweenReadings)
}
