//! `tanist risks`: what would hurt next, each with what to do about it, and what stops if a broker
//! or a rack fails.

use std::collections::BTreeSet;
use std::time::Duration;

use tanist_model::answer::impact::TopicCounts;
use tanist_model::answer::risk::{FailureForecast, LeaderRemedy, NoOffsetsTopic, Risk, RisksView};
use tanist_model::basics::input::TopicName;
use tanist_model::change::request::ChangeRequest;
use tanist_model::kafka::hidden::HiddenPartitions;
use tanist_model::kafka::metadata::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use tanist_model::operator::dry_run::WhatIf;
use tanist_model::operator::query::{FailureTarget, PartitionProblem};
use tanist_model::settings::topic::{CLEANUP_POLICY, LOCAL_RETENTION_MS, MIN_ISR, RETENTION_MS};

use super::impact::impact_lines;
use super::status::sections;
use crate::render::Style;
use crate::render::change::plan::LOWER_LOCAL_RETENTION;
use crate::render::formatting::{
    bytes_text, count_text, duration_text, escape, join_and, join_commas, table, table_text, texts,
    utc_seconds, wrap,
};
use crate::render::kafka::probe_errors::probe_error_lines;
use crate::render::sentences::{election_under_throttle, lift_throttle};
use crate::{Text, actions, text};

/// A sentence names at most this many topics.
const TOPICS_MAX: usize = 4;
/// A topic with three replicas accepts writes while one of them is down, and keeps two copies of
/// each record.
const SAFE_REPLICAS: u32 = 3;
/// The remedy for a cluster with too few brokers for another replica, and its price.
pub(crate) const LOWER_MIN_ISR: &str = "lower min.insync.replicas, and accept that fewer failed \
    disks can then lose acknowledged records";
/// If the metadata is older than this, the answer says so. Tanist normally reads it every few
/// seconds.
const OLD_METADATA: Duration = Duration::from_secs(60);

pub(crate) fn risks(view: &RisksView, style: Style) -> Text {
    let mut text = impact_lines(&view.impacts, view.now_wall_ms, style);
    text += &match view.risks.len() {
        // Do not print "No risks found" while partitions are down, which is worse than any risk.
        0 if !view.impacts.is_empty() => String::new(),
        0 => wrap(&no_risks_text(view), style).plain(),
        1 => "1 risk\n".to_owned(),
        several => format!("{several} risks, the worst first\n"),
    };

    if view.metadata_age > OLD_METADATA {
        let age = duration_text(view.metadata_age);
        let line = text!(
            "This answer is {age} old, because this node cannot read Kafka's metadata: see `{}`.",
            actions::status()
        );
        text = wrap(&line, style) + &text;
    }

    for (number, risk) in (1..).zip(&view.risks) {
        let problem = wrap(&format!("    {}", problem(risk)), style);
        let remedy = wrap(&text!("    {}", remedy_with(risk, view.brokers)), style);
        let numbered =
            problem.map_start(|start| format!("{:<4}{}", format!("{number}."), start.trim_start()));
        text += &text!("\n{}{}", numbered, remedy);
    }

    if !view.failures.is_empty() {
        text.push(&text!(
            "\nWhat stops if one broker or rack fails now\n{}",
            failures(view, style)
        ));
    }

    text + &sections(
        [(
            "This node cannot check",
            texts(probe_error_lines(&view.unavailable_probes, None)),
        )],
        style,
    )
}

/// Says what it means that the list of risks is empty.
pub fn no_risks_text(view: &RisksView) -> String {
    if view.lacks_min_isr {
        return "No risks found, but Tanist does not know min.insync.replicas of all topics. So it \
                is not known what stops if a broker fails."
            .to_owned();
    }

    let unchecked = view.unchecked_brokers();
    if unchecked.is_empty() {
        return "No risks found: any one broker can fail, and all topics still accept writes."
            .to_owned();
    }

    format!(
        "No risks found, but this node cannot check {}. So it is not known what stops if another \
         broker fails.",
        join_and(unchecked)
    )
}

/// Returns a risk and its remedy as full sentences.
pub fn risk_text(risk: &Risk) -> Text {
    text!("{} {}", problem(risk), remedy(risk))
}

/// Like `risk_text`, but fits the remedy to the number of brokers in the cluster.
pub fn listed_risk_text(risk: &Risk, view: &RisksView) -> Text {
    text!("{} {}", problem(risk), remedy_with(risk, view.brokers))
}

#[expect(clippy::too_many_lines, reason = "one text for each risk")]
fn problem(risk: &Risk) -> String {
    match risk {
        Risk::NoOffsetsTopic(NoOffsetsTopic { replicas, brokers }) => format!(
            "No consumer group can start, because Kafka cannot create __consumer_offsets: {} is \
             {replicas}, but the cluster has only {}.",
            NoOffsetsTopic::SETTING,
            count_text(*brokers, "broker")
        ),
        Risk::HiddenPartitions(hidden) => format!(
            "{}. So it is not known what stops if {} fails.",
            cannot_see(hidden),
            if hidden.brokers.len() == 1 {
                "that broker"
            } else {
                "one of these brokers"
            }
        ),
        Risk::ControllerMajority { voters, silent } => {
            let now = match silent.as_slice() {
                [] => format!("Kafka has only {}", count_text(*voters, "controller")),
                [one] => format!("{one}, one of {voters} controllers, is down"),
                several => format!("{} of {voters} controllers are down", join_and(several)),
            };
            format!("{now}. If one more fails, Kafka can neither elect leaders nor change topics.")
        }
        Risk::LogDirOffline { broker, path } => {
            format!(
                "The log directory {} of {broker} is offline after an I/O error.",
                escape(path)
            )
        }
        Risk::VolumeFull {
            broker,
            path,
            used_percent,
            free_bytes,
            ..
        } => format!(
            "The disk of {broker} is {used_percent} % full: {} has {} left. Kafka stops using a \
             disk that is full.",
            escape(path),
            bytes_text(*free_bytes)
        ),
        Risk::VolumeFills {
            broker,
            within,
            free_bytes,
            ..
        } => format!(
            "At the present traffic, the disk of {broker} is full in {}: it has {} left.",
            duration_text(*within),
            bytes_text(*free_bytes)
        ),
        Risk::CertificateExpires {
            certificate,
            expires_wall_ms,
            has_expired: true,
        } => format!(
            "The certificate of {} expired at {} UTC. New connections that need it fail.",
            escape(certificate),
            utc_seconds(*expires_wall_ms)
        ),
        Risk::CertificateExpires {
            certificate,
            expires_wall_ms,
            has_expired: false,
        } => format!(
            "The certificate of {} expires at {} UTC. Connections that need it then fail.",
            escape(certificate),
            utc_seconds(*expires_wall_ms)
        ),
        Risk::AtMinIsr {
            topics,
            out_of_sync,
        } => format!(
            "{} {} out of sync. If one more broker fails, {} {} writes with acks=all.",
            join_and(out_of_sync),
            if out_of_sync.len() == 1 { "is" } else { "are" },
            partitions(topics),
            refuse(topics)
        ),
        Risk::StateNotCompacted { topics } => format!(
            "Schema Registry or Kafka Connect seems to keep its state in {}, where cleanup.policy \
             lets Kafka delete old records. Schemas, connectors or their offsets are then lost.",
            names(topics)
        ),
        Risk::InternalTopicOneReplica { topics } => format!(
            "{} {} only one replica. If its broker fails, {} stop.",
            partitions(topics),
            have(topics),
            join_and(BTreeSet::from_iter(
                topics.keys().map(|name| dependents(name))
            ))
        ),
        Risk::OneReplica { topics } => format!(
            "{} {} only one replica. If its broker fails, clients can neither write nor read. If \
             its disk fails, the records are lost.",
            partitions(topics),
            have(topics)
        ),
        Risk::NoSpareReplica { topics, .. } => format!(
            "{} {} writes with acks=all whenever one of their brokers fails or restarts, because \
             min.insync.replicas equals the number of replicas.",
            partitions(topics),
            refuse(topics)
        ),
        Risk::NoRack { brokers } => format!(
            "{} {} no rack, so it is not known what stops if a rack fails.",
            join_and(brokers),
            if brokers.len() == 1 { "has" } else { "have" }
        ),
        Risk::OneRack { rack, topics } => {
            let partitions = partitions(topics);
            let have = have(topics);
            format!(
                "{partitions} {have} all replicas in rack {}. If it fails, they have no leader.",
                escape(&rack.0)
            )
        }
        Risk::UnevenRacks { rack, topics, .. } => format!(
            "{} {} writes with acks=all if rack {} fails, because the other racks have fewer \
             replicas than min.insync.replicas.",
            partitions(topics),
            refuse(topics),
            escape(&rack.0)
        ),
        Risk::StalledReassignment {
            stalled_for,
            topics,
        } => {
            format!(
                "The reassignment of {} has made no progress for {}.",
                partitions(topics),
                duration_text(*stalled_for)
            )
        }
        Risk::TightThrottle(throttle) => election_under_throttle(throttle),
        Risk::ThrottleLeftBehind { topics } => format!(
            "Replication is still throttled for {}, but no reassignment is in progress. A broker \
             that restarts may take very long to catch up.",
            names(topics)
        ),
        Risk::FewReplicas {
            replicas_min,
            topics,
        } => {
            let partitions = partitions(topics);
            let have = have(topics);
            format!(
                "{partitions} {have} fewer than {replicas_min} replicas (setting \
                 risks.replicas_min)."
            )
        }
        Risk::UnevenLeaders {
            broker,
            leaders,
            average,
            ..
        } => {
            format!("{broker} leads {leaders} partitions, while the average is {average}.")
        }
    }
}

/// Names what depends on one of Kafka's own topics.
fn dependents(topic: &str) -> &'static str {
    match topic {
        OFFSETS_TOPIC => "consumer groups",
        TRANSACTIONS_TOPIC => "transactions",
        "__share_group_state" => "share groups",
        _ => "the parts of Kafka that use it",
    }
}

/// Returns the remedy for a risk in a cluster with this many brokers. If the usual remedy needs
/// more replicas than there are brokers, its command would be refused, so this gives other advice.
fn remedy_with(risk: &Risk, brokers: usize) -> Text {
    let replicas = match risk {
        Risk::InternalTopicOneReplica { .. } | Risk::OneReplica { .. } => Some(SAFE_REPLICAS),
        Risk::FewReplicas { replicas_min, .. } => Some(*replicas_min),
        Risk::NoSpareReplica {
            replicas_needed, ..
        } => replicas_needed.values().copied().max(),
        _ => None,
    };
    let Some(replicas) = replicas.filter(|replicas| brokers < *replicas as usize) else {
        return remedy(risk);
    };

    let lack =
        format!("{replicas} replicas need {replicas} brokers, and the cluster has only {brokers}.");
    let Risk::NoSpareReplica {
        topics,
        replicas_needed,
    } = risk
    else {
        return text!("Add brokers first: {lack}");
    };

    let lower = largest_topics(topics).into_iter().filter_map(|(name, _)| {
        let min_isr = replicas_needed.get(name)?.saturating_sub(1);
        let replicas = min_isr.min(u32::try_from(brokers).ok()?);
        Some(lower_min_isr(name.parse().ok()?, replicas))
    });
    text!(
        "Add brokers: {lack} Or {LOWER_MIN_ISR}: {}",
        Text::join(lower, "; ")
    )
}

/// Offers the command that lowers `min.insync.replicas` to `replicas - 1` (at least 1), so that the
/// topic still accepts writes if one replica fails.
pub(crate) fn lower_min_isr(topic: TopicName, replicas: u32) -> Text {
    actions::change(&ChangeRequest::Setting {
        internal: topic.looks_internal(),
        topic,
        name: MIN_ISR.to_owned(),
        value: Some(replicas.saturating_sub(1).max(1).to_string()),
    })
}

/// Returns what to do about a risk.
#[expect(clippy::too_many_lines, reason = "one remedy for each risk")]
fn remedy(risk: &Risk) -> Text {
    match risk {
        Risk::NoOffsetsTopic(NoOffsetsTopic { brokers, .. }) => {
            text!(
                "Add brokers, or set it to {brokers} in the settings of the brokers and restart \
                 them."
            )
        }
        Risk::ControllerMajority { silent, .. } if silent.is_empty() => {
            "Run three controllers.".into()
        }
        Risk::ControllerMajority { silent, .. } => text!("Start or restart {}.", join_and(silent)),
        Risk::LogDirOffline { broker, .. } => text!("Repair the disk, then restart {broker}."),
        Risk::VolumeFills {
            fastest: Some((topic, bytes_per_s)),
            within,
            tiered_topics,
            ..
        } => {
            let name = if tiered_topics.contains(topic) {
                LOCAL_RETENTION_MS
            } else {
                RETENTION_MS
            };
            // Suggest a retention of half the time until the disk is full. The records that arrive
            // within that time fit on the disk in any case.
            let value = Some(format!("{}m", (within.as_secs() / 120).max(1)));
            let limit = topic.parse().ok().map(|topic: TopicName| {
                let internal = topic.looks_internal();
                actions::preview(ChangeRequest::Setting {
                    topic,
                    name: name.to_owned(),
                    value,
                    internal,
                })
            });

            text!(
                "{} grows fastest there, by {}/s. Limit it, or add disk space. To see what a \
                 limit frees: {}",
                escape(topic),
                bytes_text(*bytes_per_s),
                limit.unwrap_or_default()
            )
        }
        Risk::VolumeFull { tiered_topics, .. } | Risk::VolumeFills { tiered_topics, .. } => {
            free_disk_space(tiered_topics)
        }
        Risk::StateNotCompacted { topics } => {
            let commands = topics
                .iter()
                .take(TOPICS_MAX)
                .filter_map(|name| compact(name));
            text!("Use only compaction: {}", Text::join(commands, "; "))
        }
        Risk::CertificateExpires { .. } => "Renew it now.".into(),
        Risk::AtMinIsr { .. } => {
            text!(
                "Do not restart any other broker. Details: {}",
                actions::partitions(Some(PartitionProblem::AtMinIsr))
            )
        }
        Risk::InternalTopicOneReplica { topics } | Risk::OneReplica { topics } => {
            add_replicas(topics, |_| SAFE_REPLICAS)
        }
        Risk::FewReplicas {
            replicas_min,
            topics,
        } => add_replicas(topics, |_| *replicas_min),
        Risk::NoSpareReplica {
            topics,
            replicas_needed,
        } => {
            let add = add_replicas(topics, |name| {
                replicas_needed.get(name).copied().unwrap_or(SAFE_REPLICAS)
            });
            text!(
                "A lower min.insync.replicas would help, but makes it more likely that records \
                 are lost. {}",
                add
            )
        }
        Risk::HiddenPartitions(_) => grant_describe(),
        Risk::NoRack { .. } => {
            "Set broker.rack on each broker that lacks it, and restart that broker.".into()
        }
        Risk::OneRack { .. } => text!(
            "Tanist can move one replica of each to another rack: {}",
            actions::advise()
        ),
        Risk::UnevenRacks {
            can_be_spread: true,
            ..
        } => text!(
            "Tanist can spread the replicas over more racks: {}",
            actions::advise()
        ),
        Risk::UnevenRacks { .. } => {
            text!("Add brokers in another rack, and move replicas there. Or {LOWER_MIN_ISR}.")
        }
        Risk::StalledReassignment { .. } => {
            text!(
                "Check that the new brokers run and that the throttle is not too low, or choose \
                 other brokers: {}",
                actions::reassign_by_hand()
            )
        }
        Risk::TightThrottle(throttle) => lift_throttle(&throttle.topics),
        Risk::ThrottleLeftBehind { topics } => lift_throttle(topics),
        Risk::UnevenLeaders {
            remedy: LeaderRemedy::ElectPreferredLeaders,
            ..
        } => {
            text!(
                "By default, Kafka corrects this within 5 minutes. If not: {}",
                actions::command(
                    "kafka-leader-election.sh --bootstrap-server KAFKA:9092 --election-type \
                     preferred --all-topic-partitions"
                )
            )
        }
        Risk::UnevenLeaders {
            remedy: LeaderRemedy::ReassignReplicas,
            ..
        } => {
            text!("Spread the leaders: {}", actions::balance_leaders())
        }
    }
}

/// Says which partitions an ACL hides, and where they are. The sentence has no full stop.
pub(crate) fn cannot_see(hidden: &HiddenPartitions) -> String {
    format!(
        "Tanist cannot see {} on {}, because its Kafka user lacks Describe on {}",
        partitions(&hidden.topics),
        join_and(&hidden.brokers),
        if hidden.topics.len() == 1 {
            "that topic"
        } else {
            "these topics"
        }
    )
}

/// Says how to let Tanist see the partitions that an ACL hides. Granting Describe may not be
/// enough, because an ACL that denies wins over all that allow.
pub(crate) fn grant_describe() -> Text {
    text!(
        "Grant the permission, and remove any ACL that denies it. This prints the command: {}",
        actions::command("tanist doctor --acls --config FILE")
    )
}

/// Returns the command after which Kafka only compacts a topic.
fn compact(name: &str) -> Option<Text> {
    let topic: TopicName = name.parse().ok()?;
    Some(actions::change(&ChangeRequest::Setting {
        internal: topic.looks_internal(),
        topic,
        name: CLEANUP_POLICY.to_owned(),
        value: Some("compact".to_owned()),
    }))
}

/// Says how to free the disk of a broker that stores these topics with tiered storage.
pub(crate) fn free_disk_space(tiered_topics: &BTreeSet<String>) -> Text {
    let other_ways = "move replicas to other brokers, or enlarge the disk";
    if tiered_topics.is_empty() {
        return text!("Shorten the retention of large topics, {other_ways}.");
    }

    text!(
        "Tiered storage is on for {}. {LOWER_LOCAL_RETENTION} You can also shorten the retention \
         of other topics, {other_ways}.",
        names(tiered_topics)
    )
}

/// Returns the commands that give the largest of these topics more replicas.
fn add_replicas(topics: &TopicCounts, count: impl Fn(&str) -> u32) -> Text {
    let command = |(name, _): (&String, &u32)| {
        let topic: TopicName = name.parse().ok()?;
        let count = u16::try_from(count(name)).ok()?;
        let internal = topic.looks_internal();
        Some(actions::change(&ChangeRequest::Replicas {
            topic,
            count,
            internal,
        }))
    };

    let first = if topics.len() > TOPICS_MAX {
        ", first to the largest topics"
    } else {
        ""
    };
    text!(
        "Add replicas{first}: {}",
        Text::join(largest_topics(topics).into_iter().filter_map(command), "; ")
    )
}

/// Returns the few topics with the most partitions.
pub fn largest_topics(topics: &TopicCounts) -> Vec<(&String, &u32)> {
    let mut largest: Vec<_> = topics.iter().collect();
    largest.sort_by_key(|(name, count)| (std::cmp::Reverse(**count), *name));
    largest.truncate(TOPICS_MAX);
    largest
}

pub(crate) fn total(topics: &TopicCounts) -> u64 {
    topics.values().map(|count| u64::from(*count)).sum()
}

pub(crate) fn have(topics: &TopicCounts) -> &'static str {
    if total(topics) == 1 { "has" } else { "have" }
}

pub(crate) fn refuse(topics: &TopicCounts) -> &'static str {
    if total(topics) == 1 {
        "refuses"
    } else {
        "refuse"
    }
}

/// Returns "12 partitions of orders", or "17 partitions of 2 topics (orders 12, payments 5)".
pub(crate) fn partitions(topics: &TopicCounts) -> String {
    let partitions = count_text(total(topics), "partition");
    if let (1, Some(only)) = (topics.len(), topics.keys().next()) {
        return format!("{partitions} of {}", escape(only));
    }

    let named = join_commas(
        largest_topics(topics)
            .iter()
            .map(|(name, count)| format!("{} {count}", escape(name))),
    );
    let rest = match topics.len().saturating_sub(TOPICS_MAX) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };

    format!("{partitions} of {} topics ({named}{rest})", topics.len())
}

pub(crate) fn names(topics: &BTreeSet<String>) -> String {
    let named = topics.iter().take(TOPICS_MAX).map(|name| escape(name));
    match topics.len().saturating_sub(TOPICS_MAX) {
        0 => join_and(named),
        more => format!(
            "{} and {}",
            join_commas(named),
            count_text(more, "more topic")
        ),
    }
}

fn failures(view: &RisksView, style: Style) -> Text {
    let mut table = table(
        style,
        &["fails", "without leader", "refuse acks=all", "topics"],
    );
    for failure in &view.failures {
        let affected = failure
            .offline
            .keys()
            .chain(failure.under_min_isr.keys())
            .cloned()
            .collect();
        table.add_row([
            targets_text(&failure.failed),
            total(&failure.offline).to_string(),
            total(&failure.under_min_isr).to_string(),
            names(&affected),
        ]);
    }

    let more = match view.more_failures {
        0 => String::new(),
        more => format!("and {more} more with fewer partitions\n"),
    };
    let worst = view.failures.first().map(|worst| WhatIf {
        failed: worst.failed.clone(),
        ..WhatIf::default()
    });
    text!(
        "{}{more}Details: {}\n",
        table_text(&table),
        actions::what_if(worst.unwrap_or_default())
    )
}

/// Says what stops: "3 partitions of orders have no leader, and 1 partition of clicks refuses
/// writes with acks=all".
pub(crate) fn stopped_text(
    FailureForecast {
        offline,
        under_min_isr,
        ..
    }: &FailureForecast,
) -> Option<String> {
    let leaderless = (!offline.is_empty())
        .then(|| format!("{} {} no leader", partitions(offline), have(offline)));
    let refusing = (!under_min_isr.is_empty()).then(|| {
        format!(
            "{} {} writes with acks=all",
            partitions(under_min_isr),
            refuse(under_min_isr)
        )
    });

    leaderless
        .into_iter()
        .chain(refusing)
        .reduce(|leaderless, refusing| format!("{leaderless}, and {refusing}"))
}

/// Names brokers and racks: "b1 and rack a".
pub fn targets_text(targets: &BTreeSet<FailureTarget>) -> String {
    escape(&join_and(targets.iter().map(FailureTarget::name)))
}
