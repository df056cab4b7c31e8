//! `tanist why`: answers questions from the audit log alone and names the records. Times are in
//! UTC.

mod at_time;
mod choice;
mod recovery;
mod story;

use std::collections::BTreeSet;
use std::time::Duration;

use tanist_model::answer::incident::{ExplainedIncident, PresentLeaders};
use tanist_model::answer::response::{AnswerFound, Explanation};
use tanist_model::audit::record::{AuditRecord, Body, finding_of};
use tanist_model::basics::ids::{BrokerId, IncidentId, RecordIndex};
use tanist_model::basics::moment::{Moment, Period};
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::operator::question::{Detail, Negated, WhyQuestion};

use super::history::unknown_period;
use super::timeline::incident_timeline;
use crate::{Text, actions, text};
pub use recovery::add_missing_leader;
use story::story;

/// An answer about a broker shows at most this many incidents.
const SHOWN_INCIDENTS_MAX: usize = 3;
/// A short answer has at most this many lines. One more says how to get the details.
const SHORT_LINES_MAX: usize = 9;
/// A question about a time covers one minute.
pub const MINUTE_MS: u64 = 60_000;

/// The first record that was read for an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadFrom(RecordIndex);

impl ReadFrom {
    /// The whole audit log was read.
    pub const START: Self = Self(RecordIndex(1));

    /// Returns the first record that was read, or the start if the audit log is empty.
    pub fn from(first: Option<RecordIndex>) -> Self {
        first.map_or(Self::START, Self)
    }

    /// Returns the first record that was read if there are older ones.
    fn first_if_partial(self) -> Option<RecordIndex> {
        Some(self.0).filter(|first| RecordIndex(1) < *first)
    }
}

/// The lines and sources of an answer.
#[derive(Debug, Default)]
struct ExplanationDraft {
    lines: Vec<Text>,
    incidents: Vec<ExplainedIncident>,
    cites: BTreeSet<RecordIndex>,
    detail: Detail,
    has_details: bool,
    /// How long Kafka waits for a broker.
    session_timeout: Duration,
}

impl ExplanationDraft {
    fn add_line(&mut self, line: impl Into<Text>) {
        self.lines.push(line.into());
    }

    /// Adds a line that only the long answer has.
    fn add_detail(&mut self, line: impl Into<Text>) {
        match self.detail {
            Detail::Full => self.lines.push(line.into()),
            Detail::Short => self.has_details = true,
        }
    }

    /// Adds a line that ends with the number of its record, and makes this record a source.
    fn add_cited(&mut self, index: RecordIndex, line: impl Into<Text>) {
        self.add_line(line.into() + &format!(" (record {index})"));
        self.cite(index);
    }

    fn cite(&mut self, index: RecordIndex) {
        self.cites.insert(index);
    }
}

/// Answers a question from records that are sorted by their index.
///
/// `metadata` is the latest that Tanist has read. `session_timeout` is Kafka's
/// `broker.session.timeout.ms`.
pub fn why(
    question: &WhyQuestion,
    records: &[(RecordIndex, AuditRecord)],
    read: ReadFrom,
    metadata: Option<&ClusterMetadata>,
    session_timeout: Duration,
) -> Explanation {
    let moment = question
        .moment
        .and_then(|moment| resolve_moment(moment, records));
    let mut reply = ExplanationDraft {
        detail: question.detail,
        session_timeout,
        ..ExplanationDraft::default()
    };
    match (question, moment) {
        (
            WhyQuestion {
                moment: Some(asked),
                ..
            },
            None,
        ) => reply.add_line(format!("no record is from {asked} UTC or earlier")),
        // A question about a subject at a time: ignore everything that was recorded later.
        (_, Some(at))
            if question.partition.is_some()
                || question.broker.is_some()
                || question.incident.is_some() =>
        {
            let until = match question.partition {
                Some(_) => question.last_second_ms(at).saturating_add(1000),
                None => at.saturating_add(MINUTE_MS),
            };
            let then: Vec<_> = records
                .iter()
                .filter(|(_, record)| record.wall_ms < until)
                .cloned()
                .collect();
            explain_subject(question, &then, PresentLeaders::Unknown, &mut reply);
        }
        (_, Some(at)) => at_time::explain(at, records, read, &mut reply),
        (_, None) => {
            let present = metadata.map_or(PresentLeaders::Unknown, PresentLeaders::InMetadata);
            explain_subject(question, records, present, &mut reply);
        }
    }

    if let (true, Some(first)) = (reply.cites.is_empty(), read.first_if_partial()) {
        reply.add_detail(format!(
            "Tanist searched records before {first} only through their indexes"
        ));
    }

    let found = if reply.cites.is_empty() {
        AnswerFound::No
    } else {
        AnswerFound::Yes
    };
    if reply.detail == Detail::Short && reply.lines.len() > SHORT_LINES_MAX {
        reply.lines.truncate(SHORT_LINES_MAX);
        reply.has_details = true;
    }

    let ExplanationDraft {
        lines,
        incidents,
        cites,
        has_details,
        ..
    } = reply;
    let (lines, actions) = Text::to_lines(&lines);
    Explanation {
        question: question.to_string(),
        found,
        lines,
        actions,
        incidents,
        cites: cites.into_iter().collect(),
        has_details,
    }
}

/// Answers a question about a minute whose records are missing, fully or in part.
pub fn why_unknown(question: &WhyQuestion, gap: Period) -> Explanation {
    let lines: Vec<Text> = vec![
        unknown_period(gap).into(),
        text!("The stored records: {}", actions::audit_list()),
    ];
    let (lines, actions) = Text::to_lines(&lines);
    Explanation {
        question: question.to_string(),
        found: AnswerFound::No,
        lines,
        actions,
        ..Explanation::default()
    }
}

/// Returns the incident or change with the newest plan for partitions of a topic.
fn last_incident_of(topic: &str, records: &[(RecordIndex, AuditRecord)]) -> Option<IncidentId> {
    records.iter().rev().find_map(|(_, record)| {
        let Body::Decided(decision) = &record.body else {
            return None;
        };

        let mut topics = decision.snapshot.metadata.topics.iter();
        let (id, _) = topics.find(|(_, known)| known.name == topic)?;
        let mut partitions = decision.plan.as_ref()?.partitions_in_undo();
        partitions
            .any(|partition| partition.topic == *id)
            .then_some(record.incident?)
    })
}

/// Answers a question about a topic, a partition, an incident or a broker.
fn explain_subject(
    question: &WhyQuestion,
    records: &[(RecordIndex, AuditRecord)],
    present: PresentLeaders<'_>,
    reply: &mut ExplanationDraft,
) {
    if let Some(partition) = &question.partition {
        return choice::explain(partition, question, records, reply);
    }
    if let Some(incident) = question.incident {
        return explain_incident(incident, records, present, reply);
    }
    if let Some(topic) = &question.topic {
        return match last_incident_of(topic.text(), records) {
            Some(incident) => explain_incident(incident, records, present, reply),
            None => reply.add_line(format!("no recent plan is about {}", topic.text())),
        };
    }
    match (question.broker, question.negated) {
        (Some(broker), Negated::Yes) => choice::explain_passed_over(broker, records, reply),
        (Some(broker), Negated::No) => explain_broker(broker, records, present, reply),
        (None, _) => reply.add_line("name a partition, a broker, an incident or a time"),
    }
}

fn explain_incident(
    incident: IncidentId,
    records: &[(RecordIndex, AuditRecord)],
    present: PresentLeaders<'_>,
    reply: &mut ExplanationDraft,
) {
    if let Some(line) = left_out(incident, records) {
        return reply.add_line(line);
    }

    let (mut lines, facts) = story(incident, records, present, reply.session_timeout);
    if reply.detail == Detail::Full {
        lines.extend(incident_timeline(incident, records));
    }
    if lines.is_empty() {
        return reply.add_line(format!("no record belongs to {incident}"));
    }

    reply.has_details |= reply.detail == Detail::Short;
    reply.lines.extend(lines);
    reply.incidents.extend(facts);

    let own = records
        .iter()
        .filter(|(_, record)| record.incident == Some(incident));
    own.for_each(|(index, _)| reply.cite(*index));
}

/// Returns a notice that an incident or a change is left out, if its first audit records are
/// missing. The later records alone would understate the outage and the loss.
fn left_out(incident: IncidentId, records: &[(RecordIndex, AuditRecord)]) -> Option<Text> {
    let (index, first) = records
        .iter()
        .find(|(_, record)| record.incident == Some(incident))?;

    // An incident has the number of its first record.
    let is_whole = index.0 == incident.0 || matches!(first.body, Body::IncidentOpened(_));
    (!is_whole).then(|| {
        text!(
            "{incident} is left out, because its records before {index} were not found: use an \
             export that begins at record {} or earlier",
            incident.0
        )
    })
}

/// Explains the newest incidents of a broker, newest first.
fn explain_broker(
    broker: BrokerId,
    records: &[(RecordIndex, AuditRecord)],
    present: PresentLeaders<'_>,
    reply: &mut ExplanationDraft,
) {
    let incidents: BTreeSet<IncidentId> = records
        .iter()
        .filter(|(_, record)| mentions_broker(record, broker))
        .filter_map(|(_, record)| record.incident)
        .collect();
    if incidents.is_empty() {
        return reply.add_line(format!("no record is about {broker}"));
    }

    let mut newest_first = incidents.iter().rev().take(SHOWN_INCIDENTS_MAX);
    newest_first
        .by_ref()
        .take(1)
        .for_each(|incident| explain_incident(*incident, records, present, reply));
    for incident in newest_first {
        match reply.detail {
            Detail::Full => explain_incident(*incident, records, present, reply),
            // For an older incident, show only the first line of its story, which has the cause and
            // the time.
            Detail::Short => {
                let (story, _) = story(*incident, records, present, reply.session_timeout);
                left_out(*incident, records)
                    .into_iter()
                    .chain(story)
                    .take(1)
                    .for_each(|line| reply.add_line(line));
            }
        }
    }

    if let Some(older) = incidents
        .len()
        .checked_sub(SHOWN_INCIDENTS_MAX)
        .filter(|older| *older > 0)
    {
        reply.add_detail(text!(
            "{older} older incidents: see `{}`, then `{}`",
            actions::audit_list(),
            actions::command("tanist why inc-NUMBER")
        ));
    }
}

/// Returns whether a record opens, changes or decides something about a broker.
fn mentions_broker(record: &AuditRecord, broker: BrokerId) -> bool {
    match &record.body {
        Body::Decided(decision) => {
            decision
                .finding
                .as_ref()
                .is_some_and(|finding| finding.broker == broker)
                || decision
                    .plan
                    .iter()
                    .flat_map(|plan| &plan.choices)
                    .any(|choice| choice.chosen == Some(broker))
        }
        body => finding_of(body).is_some_and(|finding| finding.broker == broker),
    }
}

/// Returns the wall-clock time in milliseconds that a person means, or `None` if all records are
/// newer.
fn resolve_moment(moment: Moment, records: &[(RecordIndex, AuditRecord)]) -> Option<u64> {
    let newest = records.iter().map(|(_, record)| record.wall_ms).max()?;
    let oldest = records.iter().map(|(_, record)| record.wall_ms).min()?;
    let at = moment_ms(moment, newest);
    (oldest <= at.saturating_add(MINUTE_MS)).then_some(at)
}

/// Returns the wall-clock time in milliseconds that a person means if the newest record is from
/// `newest_ms`. A whole day stands for its last minute, so that the answer covers the day.
pub fn moment_ms(moment: Moment, newest_ms: u64) -> u64 {
    match moment {
        Moment::WholeDay(day) => {
            Moment::At(day, jiff::civil::time(23, 59, 0, 0)).first_ms(newest_ms)
        }
        _ => moment.first_ms(newest_ms),
    }
}
