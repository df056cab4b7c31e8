//! Describes a present outage as clients see it: which partitions do not work, since when, why, and
//! what to do.

use std::collections::{BTreeMap, BTreeSet};

use tanist_model::answer::impact::{Availability, BrokerTrouble, Impact};
use tanist_model::answer::leadership::LeadershipView;
use tanist_model::answer::response::{AnswerFound, Explanation};
use tanist_model::basics::ids::BrokerId;
use tanist_model::change::demotion::Demotions;
use tanist_model::change::request::BalanceGoal;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::maintenance::Maintenances;
use tanist_model::operator::question::NamedPartition;

use super::risks::{have, partitions, refuse, total};
use crate::render::Style;
use crate::render::formatting::{
    count_text, escape, full_sentence, join_and, quote_final_command, time_text, wrap,
};
use crate::render::sentences::{
    bring_back_or_recover, gray_remedy, lift_throttle, problem, repair_controller_link,
    save_logs_first, start_or_restart, tight_throttle,
};
use crate::{Text, actions, text};

/// Returns "4 partitions of orders refuse writes with acks=all since 02:46:44 UTC, because b2 is
/// down. Start b2."
pub fn impact_text(impact: &Impact, now_wall_ms: u64) -> Text {
    let (reason, next) = reason_and_next(impact, now_wall_ms);
    text!(
        "{} {}{reason}.{}",
        partitions(&impact.topics),
        what(impact),
        next
    )
}

/// Like [`impact_text`], but does not say since when.
pub(crate) fn impact_without_time(impact: &Impact) -> Text {
    impact_text(
        &Impact {
            since_wall_ms: None,
            ..impact.clone()
        },
        0,
    )
}

/// Returns only the effect: "4 partitions of orders refuse writes with acks=all." If several topics
/// are affected, gives their number instead of their names.
pub(crate) fn impact_headline(impact: &Impact) -> String {
    let topics = &impact.topics;
    let subject = match topics.len() {
        1 => partitions(topics),
        several => format!(
            "{} of {several} topics",
            count_text(total(topics), "partition")
        ),
    };
    format!("{subject} {}.", what(impact))
}

/// Says since when and why, in one sentence for all impacts: "Since 02:46:44 UTC, because b2 is
/// down."
pub(crate) fn impacts_reason(impacts: &[Impact], now_wall_ms: u64) -> String {
    let reason = match impacts {
        [only] => reason_and_next(only, now_wall_ms).0,
        several => {
            let since = several
                .iter()
                .map(|impact| impact.since_wall_ms)
                .min()
                .flatten();
            let since = since
                .map(|since| format!(" since {}", time_text(since, now_wall_ms)))
                .unwrap_or_default();
            let blamed = several.iter().filter_map(|impact| {
                [&impact.down, &impact.followers, &impact.leaders]
                    .into_iter()
                    .find(|brokers| !brokers.is_empty())
            });

            let blamed: BTreeSet<_> = blamed.flatten().collect();
            let cause = if blamed.is_empty() {
                String::new()
            } else {
                format!(", because of {}", join_and(blamed))
            };

            // The headline above this sentence counts only the partitions with the worst effect. If
            // there are other effects too, add the total.
            if several
                .iter()
                .all(|impact| Some(impact.effect) == several.first().map(|worst| worst.effect))
            {
                since + &cause
            } else {
                let all: u64 = several.iter().map(|impact| total(&impact.topics)).sum();
                format!("in all, {all} partitions accept no writes{since}{cause}")
            }
        }
    };

    full_sentence(reason.trim_start_matches([',', ' ']))
}

/// Returns only the advice for an impact, such as "Start b2."
pub(crate) fn impact_advice(impact: &Impact) -> Text {
    // Name the followers in the advice, because it is shown apart from the reason that names them.
    if impact.down.is_empty() && !impact.followers.is_empty() && !impact.leaders.is_empty() {
        return text!(
            "{}If this lasts, check the disks of {} and the network between them.",
            throttle_advice(impact)
                .map(|advice| advice + " ")
                .unwrap_or_default(),
            join_and(&impact.followers)
        );
    }
    reason_and_next(impact, 0)
        .1
        .map_start(|start| start.trim_start().to_owned())
}

/// Names the throttle and the command that lifts it. No other step helps before that.
fn throttle_advice(impact: &Impact) -> Option<Text> {
    let throttle = impact.throttle.as_ref()?;
    Some(text!(
        "{} {}.",
        full_sentence(&tight_throttle(throttle)),
        quote_final_command(lift_throttle(&throttle.topics))
    ))
}

fn what(Impact { effect, topics, .. }: &Impact) -> String {
    match effect {
        Availability::NoLeader => format!(
            "{} no leader, so clients can neither write nor read",
            have(topics)
        ),
        Availability::LeaderUnreachable => {
            format!("{} a leader that does not respond", have(topics))
        }
        Availability::RefusesWrites => format!("{} writes with acks=all", refuse(topics)),
        Availability::AtMinIsr | Availability::Full => {
            format!("{} a leader that accepts writes", have(topics))
        }
    }
}

/// Returns since when and why the partitions of an impact do not work, and what the reader should
/// do.
fn reason_and_next(impact: &Impact, now_wall_ms: u64) -> (String, Text) {
    let Impact {
        down,
        hung,
        trouble,
        followers,
        leaders,
        since_wall_ms,
        ..
    } = impact;

    let since = since_wall_ms
        .map(|since| format!(" since {}", time_text(since, now_wall_ms)))
        .unwrap_or_default();
    let (cause, mut next): (String, Text) = match (down.len(), followers.len()) {
        (0, 0) if impact.effect == Availability::RefusesWrites && !leaders.is_empty() => {
            let brokers = join_and(leaders);
            let next = leaders
                .iter()
                .filter_map(|broker| {
                    let remedy = gray_remedy(FindingKind::FollowersCutOff, *broker)?;
                    Some(text!(
                        " {}. If this lasts: {}",
                        remedy,
                        actions::restart_check(*broker)
                    ))
                })
                .collect();
            (
                format!(", because writes to {brokers} wait for the followers"),
                next,
            )
        }
        (0, 0) => (String::new(), Text::default()),
        (0, _) if leaders.is_empty() => {
            let brokers = join_and(followers);
            (
                format!(", because writes wait for {brokers}"),
                text!(" If this lasts, check the disk and the network of {brokers}."),
            )
        }
        // The followers can still be in the ISR, so this does not say "not in sync".
        (0, count) => (
            format!(
                ", because {} {} not caught up with {}",
                join_and(followers),
                if count == 1 { "has" } else { "have" },
                join_and(leaders)
            ),
            " If this lasts, check their disks and the network between them.".into(),
        ),
        (_, _) if !impact.fenced_but_running.is_empty() => fenced_reason_and_next(impact),
        (_, _) if *trouble == BrokerTrouble::CutOff => {
            let brokers = join_and(down);
            (
                format!(", because clients cannot reach {brokers}"),
                text!(
                    " Check the client listener, advertised.listeners and the network of {brokers}."
                ),
            )
        }
        (count, _) if *trouble == BrokerTrouble::Unresponsive => {
            let does = if count == 1 { "does" } else { "do" };
            let brokers = join_and(down);
            (
                format!(", because {brokers} {does} not respond"),
                text!(" {}.", start_or_restart(down, down)),
            )
        }
        (_, _) => down_reason_and_next(impact),
    };

    let is_gone = matches!(trouble, BrokerTrouble::Down | BrokerTrouble::Unresponsive);
    if impact.effect == Availability::NoLeader && is_gone && !down.is_empty() {
        next = text!(
            " {}",
            bring_back_or_recover(down, hung, &impact.fenced_but_running)
        );
    }
    if let Some(first) = throttle_advice(impact) {
        next = text!(" {}{}", first, next);
    }
    if let Some(first) = save_logs_first(&impact.with_lost_records) {
        next = text!(" {}{}", first, next);
    }

    (since + &cause, next)
}

/// Returns the causes of an impact and their remedies, in the same order as in alerts. Brokers that
/// are down come first, because starting them interrupts no client.
fn down_reason_and_next(impact: &Impact) -> (String, Text) {
    let mut causes = Vec::new();
    let mut next = Text::default();

    let stopped = &impact.down - &impact.stalled_disks;
    if !stopped.is_empty() {
        let is = if stopped.len() == 1 { "is" } else { "are" };
        causes.push(format!("{} {is} down", join_and(&stopped)));
        next += &text!(" {}.", start_or_restart(&stopped, &impact.hung));
    }

    for broker in &impact.stalled_disks {
        causes.push(problem(FindingKind::DiskStalled, *broker));
        if let Some(remedy) = gray_remedy(FindingKind::DiskStalled, *broker) {
            next += &text!(" {}.", remedy);
        }
    }

    if !impact.followers.is_empty() {
        let followers = join_and(&impact.followers);
        let has = if impact.followers.len() == 1 {
            "has"
        } else {
            "have"
        };
        // Do not call these followers "out of sync": Kafka may still have them in the ISRs.
        causes.push(format!("{followers} {has} not caught up"));
        next += &text!(" If this lasts, check the disk and the network of {followers}.");
    }

    (format!(", because {}", causes.join(", and ")), next)
}

/// Returns the cause of an impact and its remedy, if some of the brokers that the partitions lack
/// still run, but Kafka has fenced them.
fn fenced_reason_and_next(impact: &Impact) -> (String, Text) {
    let fenced = &impact.fenced_but_running;
    let run = if fenced.len() == 1 { "runs" } else { "run" };
    let mut cause = format!(
        ", because Kafka has fenced {}, which still {run}",
        join_and(fenced)
    );
    let mut next = text!(" {}", repair_controller_link(fenced));

    let stopped = &impact.down - fenced;
    if !stopped.is_empty() {
        let is = if stopped.len() == 1 { "is" } else { "are" };
        cause += &format!(", and {} {is} down", join_and(&stopped));
        next += &text!(" {}.", start_or_restart(&stopped, &impact.hung));
    }

    (cause, next)
}

/// Says why a broker leads more or fewer partitions than the others, and what to do.
pub fn leadership_text(view: &LeadershipView) -> Text {
    let LeadershipView {
        broker,
        led,
        mean,
        preferred,
        leads_for,
        led_by,
        ..
    } = view;
    let lent: u32 = led_by.values().sum();
    let borrowed: u32 = leads_for.values().sum();

    let why: Text = if led < mean && lent > 0 {
        let lead = if led_by.len() == 1 { "leads" } else { "lead" };
        text!(
            "{lent} others belong to it, and {} {lead} them. By default, Kafka returns them \
             once it is in sync.",
            join_and(led_by.keys())
        )
    } else if mean < led && led.saturating_sub(borrowed) <= mean + mean / 4 + 1 {
        let it = if leads_for.len() == 1 { "it" } else { "them" };
        text!(
            "For {borrowed} of them, {} should lead. By default, Kafka returns them to {it}.",
            join_and(leads_for.keys())
        )
    } else {
        text!(
            "It is the first replica of {preferred}. To spread the leaders: {}",
            actions::balance(BalanceGoal::Leaders)
        )
    };

    text!(
        "{broker} leads {}, and the mean is {mean}. {}",
        count_text(*led, "partition"),
        why
    )
}

/// Begins an answer about a broker with why it leads more or fewer partitions than the others.
///
/// `failed` are the brokers with an open incident. While a broker has failed, is in maintenance,
/// demoted or fenced, the answer gives that as the reason. It then suggests no balancing, which
/// could move partitions to that broker.
pub fn add_leadership(
    explanation: &mut Explanation,
    view: &LeadershipView,
    failed: &BTreeSet<BrokerId>,
    maintenance: &Maintenances,
    demotions: &Demotions,
) {
    let LeadershipView {
        broker, led, mean, ..
    } = view;
    let leads = format!(
        "{broker} leads {}, and the mean is {mean}.",
        count_text(*led, "partition")
    );
    let absent: BTreeSet<_> = maintenance
        .keys()
        .chain(demotions.keys())
        .chain(&view.inactive)
        .collect();

    let first = if let Some(work) = maintenance.get(broker) {
        let stopped = if view.inactive.contains(broker) {
            ", and does not serve clients"
        } else {
            ""
        };
        text!(
            "{broker} is in maintenance ({}){stopped}. {leads}",
            escape(&work.by.0)
        )
    } else if let Some(demotion) = demotions.get(broker) {
        text!(
            "{broker} was failed over by {}. {leads}",
            escape(demotion.by.name())
        )
    } else if !failed.is_empty() {
        text!(
            "{leads} Leaders stay uneven until the failure of {} is over.",
            join_and(failed)
        )
    } else if !absent.is_empty() {
        text!(
            "{leads} Leaders stay uneven until {} can lead again.",
            join_and(absent)
        )
    } else {
        leadership_text(view)
    };

    if explanation.found == AnswerFound::No {
        (explanation.lines, explanation.actions) = Text::to_lines(&[]);
    }
    begin_with(explanation, first);
}

/// Begins an answer with the present leader of a partition.
pub fn add_partition_leader(
    explanation: &mut Explanation,
    partition: &NamedPartition,
    leader: BrokerId,
) {
    let name = escape(&partition.to_string());
    begin_with(explanation, text!("{leader} leads {name} now."));
}

/// Begins an answer with how many partitions of a topic each broker leads now.
pub fn add_topic_leaders(
    explanation: &mut Explanation,
    topic: &str,
    leaders: impl Iterator<Item = Option<BrokerId>>,
) {
    let mut counts: BTreeMap<_, u32> = BTreeMap::new();
    for leader in leaders {
        *counts.entry(leader).or_default() += 1;
    }

    let all = count_text(counts.values().sum::<u32>(), "partition");
    let shares = join_and(counts.iter().map(|(leader, count)| match leader {
        Some(leader) => format!("{leader} leads {count}"),
        None => format!("a leader is missing for {count}"),
    }));
    begin_with(
        explanation,
        text!("{} has {all}. Now {shares}.", escape(topic)),
    );
}

/// Puts a line about the present before an answer from the audit records.
pub(crate) fn begin_with(explanation: &mut Explanation, first: Text) {
    let mut lines = vec![first];
    lines.extend(Text::from_lines(&explanation.lines, &explanation.actions));
    (explanation.lines, explanation.actions) = Text::to_lines(&lines);
    explanation.found = AnswerFound::Yes;
}

/// Returns one line for each impact. It begins with "NOW:", so that readers find it at once.
pub(crate) fn impact_lines(impacts: &[Impact], now_wall_ms: u64, style: Style) -> Text {
    impacts
        .iter()
        .map(|impact| wrap(&text!("NOW: {}", impact_text(impact, now_wall_ms)), style))
        .collect()
}
