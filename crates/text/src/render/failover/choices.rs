//! The choice of new leaders for people: one table of the candidates, and a sentence on what
//! decided.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::plan::{
    Candidate, CandidateResult, Drawback, Ineligible, LeaderChoice, LogEndOffsetsAge, Promotion,
    Reasons, Score, WinReason,
};

use crate::render::formatting::{TopicNames, count_text, escape, join_and, table, table_text};
use crate::render::{Style, sentences};

/// The columns of [`ChoicesText::rows`].
pub const CANDIDATES_HEAD: [&str; 5] =
    ["Broker", "Rack", "Records behind", "Leader count", "Result"];

/// A summary shows this many brokers and reasons. A large broker has hundreds of successors.
pub(crate) const SUMMARY_LINES_MAX: usize = 8;

/// The choices of one plan, in words.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ChoicesText {
    /// One row for each broker, beginning with the one that gets the most partitions.
    pub rows: Vec<(BrokerId, [String; 4])>,
    /// Sentences that say why the new leaders won, which records that gives up, and whether the
    /// choice used old log end offsets.
    pub sentences: Vec<String>,
    /// The lowest and the highest score of each eligible broker.
    scores: BTreeMap<BrokerId, (u32, u32)>,
}

impl ChoicesText {
    /// Shows at most `lines_max` brokers, and as many reasons.
    pub(crate) fn new(choices: &[LeaderChoice], names: &TopicNames, lines_max: usize) -> Self {
        let mut rows = rows(choices);
        let mut sentences = reasons(choices, names);

        let is_shortened = rows.len().max(sentences.len()) > lines_max;
        rows.truncate(lines_max);
        sentences.truncate(lines_max);
        if is_shortened {
            sentences
                .push("The audit record of the decision lists all other candidates.".to_owned());
        }

        sentences.extend(lag_notes(choices, names));

        let mut scores = BTreeMap::new();
        for candidate in choices.iter().flat_map(survivors) {
            if let Some(score) = candidate.score().map(|score| score.weighted_permille) {
                let (lowest, highest) = scores.entry(candidate.broker).or_insert((score, score));
                *lowest = score.min(*lowest);
                *highest = score.max(*highest);
            }
        }
        Self {
            rows,
            sentences,
            scores,
        }
    }

    /// Returns the rows with all their cells as text.
    pub(crate) fn cells(&self) -> Vec<Vec<String>> {
        let mut rows = Vec::new();
        for (broker, cells) in &self.rows {
            let mut row = vec![broker.to_string()];
            row.extend_from_slice(cells);
            rows.push(row);
        }
        rows
    }

    /// Returns the candidates as a table of plain text.
    pub fn table(&self) -> String {
        let mut candidates = table(Style::plain(u16::MAX), &CANDIDATES_HEAD);
        candidates.add_rows(self.cells());
        table_text(&candidates)
    }

    /// Returns a heading with indented lines below it, or nothing if the plan chooses no leader.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.rows.is_empty() || !self.sentences.is_empty() {
            lines.push("New leaders".to_owned());
        }
        if !self.rows.is_empty() {
            lines.extend(self.table().lines().map(|row| format!("  {row}")));
        }

        lines.extend(self.sentences.iter().map(|line| format!("  {line}")));
        lines
    }

    /// Like [`Self::lines`], with the numbers behind the choice.
    pub(crate) fn lines_with_scores(&self) -> Vec<String> {
        let mut scores = Vec::new();
        for (broker, _) in &self.rows {
            match self.scores.get(broker) {
                Some((lowest, highest)) if lowest < highest => {
                    scores.push(format!("{broker} {lowest} to {highest}"))
                }
                Some((only, _)) => scores.push(format!("{broker} {only}")),
                None => {}
            }
        }

        let mut lines = self.lines();
        if !scores.is_empty() {
            lines.push(format!(
                "  Scores (the lower one wins, unless it lags): {}",
                scores.join(", ")
            ));
        }
        lines
    }
}

fn rows(choices: &[LeaderChoice]) -> Vec<(BrokerId, [String; 4])> {
    let mut by_broker: BTreeMap<BrokerId, Vec<(&LeaderChoice, &Candidate)>> = BTreeMap::new();
    for choice in choices {
        for candidate in survivors(choice) {
            let entries = by_broker.entry(candidate.broker).or_default();
            entries.push((choice, candidate));
        }
    }

    let mut brokers: Vec<_> = by_broker.into_iter().collect();
    brokers.sort_by_key(|(broker, entries)| (Reverse(partitions_gained(entries)), *broker));
    brokers
        .iter()
        .filter_map(|(broker, entries)| Some((*broker, broker_cells(entries)?)))
        .collect()
}

fn partitions_gained(entries: &[(&LeaderChoice, &Candidate)]) -> usize {
    entries
        .iter()
        .filter(|(choice, candidate)| choice.chosen == Some(candidate.broker))
        .map(|(choice, _)| choice.partitions.len())
        .sum()
}

/// Sums up one broker in all choices that it takes part in.
fn broker_cells(entries: &[(&LeaderChoice, &Candidate)]) -> Option<[String; 4]> {
    let (first_choice, first) = entries.first()?;
    let rack = match &first.rack {
        Some(rack) => escape(&rack.0),
        None => "-".to_owned(),
    };
    let before = usize::try_from(first.partitions_led).unwrap_or_default();
    let gained = partitions_gained(entries);
    let leaders = format!("{before} before, {} after", before + gained);

    let mut lags = Vec::new();
    let mut partitions = 0;
    for (choice, candidate) in entries {
        if candidate.score().is_some() {
            lags.push(candidate.lag_records_max);
            partitions += choice.partitions.len();
        }
    }

    let lag = match lags.iter().flatten().max() {
        _ if lags.contains(&None) => "not known".to_owned(),
        Some(lag) if *lag > 0 && partitions > 1 => format!("up to {lag}"),
        Some(lag) => lag.to_string(),
        None => "-".to_owned(),
    };
    let drawback = Reasons::new(&[]).drawback(first_choice, first.broker);
    let result = match (&first.result, drawback) {
        _ if gained > 0 => "chosen".to_owned(),
        (CandidateResult::Ineligible(why), _) => sentences::ineligible(*why).to_owned(),
        (_, Some(Drawback::Behind(_))) => "too far behind".to_owned(),
        (_, Some(Drawback::Tie)) => "as good, but not needed".to_owned(),
        (_, Some(other)) => format!("it {}", drawback_text(other)),
        (_, None) => "not chosen".to_owned(),
    };
    Some([rack, lag, leaders, result])
}

/// Says why the new leaders won. Partitions with the same leader and the same reason share a
/// sentence. If only the brokers' load has decided, there is no sentence, because the table of
/// candidates shows that.
fn reasons(choices: &[LeaderChoice], names: &TopicNames) -> Vec<String> {
    let mut by_reason: BTreeMap<String, Vec<PartitionId>> = BTreeMap::new();
    let all = Reasons::new(choices);
    for choice in choices {
        let mut reason = match (choice.chosen, all.other_than_load(choice)) {
            _ if choice.next_best().is_none() => format!("{}.", winner_text(choice)),
            (Some(chosen), Some(reason)) => {
                format!("{chosen} won, because {}.", reason_text(reason))
            }
            _ => continue,
        };
        if let Some(other) = choice.kafka_choice
            && choice.chosen != Some(other)
        {
            reason.push_str(&format!(" Kafka alone would choose {other}."));
        }
        let partitions = by_reason.entry(reason).or_default();
        partitions.extend(choice.partitions.iter());
    }

    let mut reasons: Vec<_> = by_reason.into_iter().collect();
    reasons.sort_by_key(|(_, partitions)| Reverse(partitions.len()));
    reasons
        .into_iter()
        .map(|(reason, ids)| format!("{}: {reason}", names.partitions(&ids.into_iter().collect())))
        .collect()
}

/// Says how many records are lost because a chosen leader lacks them, although another follower had
/// them. Also names the partitions whose leader was chosen with old log end offsets.
pub(crate) fn lag_notes(choices: &[LeaderChoice], names: &TopicNames) -> Vec<String> {
    let mut records_given_up = 0_u64;
    let mut costly = Vec::new();
    let mut old = Vec::new();
    for choice in choices {
        if choice.records_given_up > 0 {
            records_given_up = records_given_up.saturating_add(choice.records_given_up);
            costly.extend(choice.partitions.iter());
        }
        if choice.log_end_offsets == Some(LogEndOffsetsAge::Old) {
            old.extend(choice.partitions.iter());
        }
    }

    let mut notes = Vec::new();
    if !costly.is_empty() {
        notes.push(format!(
            "{}: this choice gives up {} that another follower had. Kafka had acknowledged only \
             those with acks=1.",
            names.partitions(&costly.into_iter().collect()),
            count_text(records_given_up, "record")
        ));
    }
    if !old.is_empty() {
        notes.push(format!(
            "{}: the log end offsets were some seconds old, so only a large lag counted.",
            names.partitions(&old.into_iter().collect())
        ));
    }
    notes
}

fn survivors(choice: &LeaderChoice) -> impl Iterator<Item = &Candidate> {
    let failed = CandidateResult::Ineligible(Ineligible::FailedBroker);
    choice
        .candidates
        .iter()
        .filter(move |candidate| candidate.result != failed)
}

/// Says in a clause why the chosen broker has won.
pub(crate) fn reason_text(reason: WinReason) -> String {
    match reason {
        WinReason::OnlyCandidate => "no other replica could lead".to_owned(),
        WinReason::BetterThan(loser, drawback) => format!("{loser} {}", drawback_text(drawback)),
    }
}

fn losers(choice: &LeaderChoice) -> impl Iterator<Item = &Candidate> {
    survivors(choice).filter(|other| Some(other.broker) != choice.chosen)
}

/// Compares the chosen broker with the next best candidate.
pub(crate) fn winner_text(choice: &LeaderChoice) -> String {
    if let Some(next_best) = choice.next_best() {
        return passed_over_text(choice, next_best);
    }

    let mut parts = vec![match choice.chosen {
        Some(chosen) if choice.candidates.is_empty() => {
            format!("{chosen} is the first in the restored replica order")
        }
        Some(chosen) => format!("{chosen} was the only eligible replica"),
        None => "no replica was eligible to lead".to_owned(),
    }];
    parts.extend(losers(choice).map(|other| passed_over_text(choice, other.broker)));
    parts.join("; ")
}

/// Explains why a broker was not chosen.
pub(crate) fn passed_over_text(choice: &LeaderChoice, broker: BrokerId) -> String {
    let drawback = Reasons::new(std::slice::from_ref(choice)).drawback(choice, broker);
    let result = choice.candidate(broker).map(|candidate| &candidate.result);
    match (result, choice.chosen.zip(drawback)) {
        (None, _) => format!("{broker} has no replica of the partition"),
        (Some(CandidateResult::Ineligible(why)), _) => {
            let why = sentences::ineligible(*why);
            format!("{broker} was not eligible, because {why}")
        }
        (_, Some((chosen, drawback))) => {
            format!("{chosen} won, because {broker} {}", drawback_text(drawback))
        }
        (_, None) => format!("{broker} was eligible, but no broker was chosen"),
    }
}

/// Says why a candidate was not chosen, as a clause that follows the broker's name.
fn drawback_text(drawback: Drawback) -> String {
    let text = match drawback {
        Drawback::Behind(Some(lag)) => {
            let up_to = if lag.partitions == 1 { "" } else { "up to " };
            return format!("was {up_to}{} behind", count_text(lag.records, "record"));
        }
        Drawback::Load { loser, winner } => {
            return format!("would have had more {}", worse_parts(&loser, &winner));
        }
        Drawback::Behind(None) => "lacked records",
        Drawback::Promotion(Promotion::Prefer | Promotion::Neutral) => {
            "is not preferred in score.promotion"
        }
        Drawback::Promotion(Promotion::PreferNot) => {
            "was failed over by hand, or is to be avoided in score.promotion"
        }
        Drawback::Promotion(Promotion::LastResort) => {
            "had failed as a leader, and may not be repaired"
        }
        Drawback::FailingRack => "is in a rack in which several brokers were failing",
        Drawback::UnknownLogEndOffset => "had no log end offset from the present leader epoch",
        Drawback::Slow => "responded slowly",
        Drawback::AlsoSuspected => "was suspected too, and comes later in the replica list",
        Drawback::FailedRecently => "had failed recently",
        Drawback::RackOfFailedBroker => "is in the rack of the failed broker",
        Drawback::Tie => "comes later in the replica list",
    };
    text.to_owned()
}

fn worse_parts(loser: &Score, winner: &Score) -> String {
    let mut parts = Vec::new();
    if loser.load_permille > winner.load_permille {
        parts.push("leaders");
    } else if loser.rack_permille > winner.rack_permille {
        parts.push("leaders in its rack");
    }
    if loser.bytes_in_permille > winner.bytes_in_permille {
        parts.push("traffic");
    }
    if loser.internal_partitions_permille > winner.internal_partitions_permille {
        parts.push("work as a coordinator");
    }
    if loser.health_permille > winner.health_permille {
        parts.push("late responses");
    }
    join_and(parts)
}
