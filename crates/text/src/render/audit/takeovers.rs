//! Sentences that say which brokers took over from a failed one, why they were chosen, and which
//! acks=1 records were lost. The alert and `tanist why` both use them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Display;

use tanist_model::answer::incident::{AcksOneLoss, Takeovers};
use tanist_model::basics::ids::{BrokerId, PartitionId};

use crate::render::failover::choices::reason_text;
use crate::render::formatting::{BRIEF_NAMES_MAX, TopicNames, count_text, join_and};
use crate::render::sentences;
use tanist_model::failover::plan::WinReason;

/// Returns at most two sentences about new leaders. A large broker has hundreds of reasons.
pub(in crate::render) fn takeover_sentences(
    takeovers: &Takeovers,
    broker: BrokerId,
    names: &TopicNames,
) -> Vec<String> {
    let with_reason = |taken: &[_]| format!("{} from {broker}", took_over(taken, names));
    choice_sentences(&takeovers.chosen, with_reason, |taken| {
        took_over(taken, names)
    })
}

/// Returns at most two sentences about the followers that Tanist has put behind a silent leader.
pub(super) fn next_in_line_sentences(takeovers: &Takeovers, names: &TopicNames) -> Vec<String> {
    let verbs = ("was put next in line for", "were put next in line for");
    let clause = |put: &[_]| by_leader(put, verbs, names);
    choice_sentences(&takeovers.put_next, clause, clause)
}

/// Returns a sentence for each reason, or for the most frequent one and for all others. `clause` and
/// `other_clause` say what has happened to the partitions.
fn choice_sentences(
    choices: &BTreeMap<PartitionId, (BrokerId, Option<WinReason>)>,
    clause: impl Fn(&[(PartitionId, BrokerId)]) -> String,
    other_clause: impl Fn(&[(PartitionId, BrokerId)]) -> String,
) -> Vec<String> {
    let mut by_reason: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (id, (leader, reason)) in choices {
        by_reason.entry(*reason).or_default().push((*id, *leader));
    }

    // Group the partitions again by the text of their reason, because different reasons can have
    // the same text.
    let mut by_text: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (reason, taken) in by_reason {
        by_text
            .entry(reason.map(reason_text))
            .or_default()
            .extend(taken);
    }
    let mut groups: Vec<_> = by_text.into_iter().collect();
    groups.sort_by_key(|(reason, taken)| (reason.is_none(), Reverse(taken.len())));
    let others = groups.split_off(if groups.len() > 2 { 1 } else { groups.len() });

    let mut sentences = Vec::new();
    for (reason, taken) in groups {
        let why = match reason {
            Some(reason) => format!("because {reason}"),
            None => "chosen by load among the in-sync followers".to_owned(),
        };
        sentences.push(format!("{}, {why}.", clause(&taken)));
    }
    let others: Vec<_> = others.into_iter().flat_map(|(_, taken)| taken).collect();
    if !others.is_empty() {
        sentences.push(format!("For other reasons, {}.", other_clause(&others)));
    }

    sentences
}

/// Says what the replacement of a broker has cost producers with acks=1.
pub(in crate::render) fn acks_one_text(
    loss: &AcksOneLoss,
    broker: impl Display,
    names: &TopicNames,
) -> String {
    let mut text = match (&loss.deleted, loss.records_given_up) {
        (Some(deleted), _) => format!(
            "acks=1: {}. It is not known whether any were acknowledged.",
            sentences::deleted_records(deleted, names)
        ),
        (None, 0) => sentences::unknown_acks_one_loss(broker),
        (None, given_up) => format!(
            "acks=1: up to {} that another follower had, and any that only {broker} had.",
            count_text(given_up, "record")
        ),
    };

    if let Some(deleted) = &loss.deleted_by_failback {
        text.push_str(&format!(
            " In the failback, {}, which Kafka may have acknowledged.",
            sentences::deleted_records(deleted, names)
        ));
    }
    text
}

pub(super) fn took_over(taken: &[(PartitionId, BrokerId)], names: &TopicNames) -> String {
    by_leader(taken, ("took over", "took over"), names)
}

/// Says which broker has which partitions. The verb is given for one broker and for several.
pub(super) fn by_leader(
    leaders: &[(PartitionId, BrokerId)],
    (singular, plural): (&str, &str),
    names: &TopicNames,
) -> String {
    let mut shares: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();
    for (id, leader) in leaders {
        shares.entry(*leader).or_default().push(*id);
    }

    // "b2 and b3 took over orders-0 and orders-4" would suggest pairs that can be wrong.
    if shares.len() == 1 || leaders.len() <= BRIEF_NAMES_MAX {
        let has_lists = shares.len() < leaders.len();
        let clauses = shares.into_iter().map(|(leader, ids)| {
            format!(
                "{leader} {singular} {}",
                names.partitions(&ids.into_iter().collect())
            )
        });
        return if has_lists {
            Vec::from_iter(clauses).join(", and ")
        } else {
            join_and(clauses)
        };
    }

    let partitions = leaders.iter().map(|(id, _)| *id).collect();
    format!(
        "{} {plural} {}",
        sentences::few_brokers(shares.keys()),
        names.partitions(&partitions)
    )
}
