//! Explains what Tanist did at a time, or why it did nothing.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use tanist_model::answer::incident::{PresentLeaders, summarize};
use tanist_model::audit::record::{AuditRecord, Body, PauseFile};
use tanist_model::basics::ids::{IncidentId, NodeId, RecordIndex};
use tanist_model::failover::decision::{DecidedAction, Inaction};
use tanist_model::failover::finding::Finding;
use tanist_model::failover::ruling::Objection;
use tanist_model::operator::notification::Notification;

use super::super::history::summary;
use super::{ExplanationDraft, MINUTE_MS, ReadFrom};
use crate::render::alerts::level_name;
use crate::render::formatting::{TopicNames, duration_text, escape, join_commas, quoted, utc_text};
use crate::render::sentences;
use crate::text;

/// The state of Tanist at a time, according to the records.
#[derive(Default)]
struct StateAtTime<'a> {
    names: TopicNames,
    paused: Option<(RecordIndex, &'a AuditRecord)>,
    mode: Option<(RecordIndex, String)>,
    /// Nodes that were paused by a file.
    pause_files: BTreeMap<NodeId, (RecordIndex, PauseFile)>,
    /// The incidents that were open at any time in the minute, each with the decision that explains
    /// what Tanist did about it.
    incidents: BTreeMap<IncidentId, Option<(RecordIndex, &'a AuditRecord)>>,
    last_record: Option<&'a (RecordIndex, AuditRecord)>,
    /// The first record after the minute.
    next_record: Option<&'a (RecordIndex, AuditRecord)>,
}

/// Says what Tanist did about each incident in the minute that begins at `at`, and why. The other
/// records follow.
pub(super) fn explain(
    at: u64,
    records: &[(RecordIndex, AuditRecord)],
    read: ReadFrom,
    reply: &mut ExplanationDraft,
) {
    let then = state_at(at, records);
    let minute = format!(
        "In the minute from {} UTC",
        utc_text(at).trim_end_matches(".000")
    );
    let partial = read.first_if_partial();
    explain_alerts(at, records, reply);
    if then.incidents.is_empty() {
        let why = match partial {
            None => "no incident was open, because no majority of the nodes saw a failure",
            Some(_) => "Tanist did nothing, as far as it has read its records",
        };
        reply.add_line(format!("{minute}, {why}"));
    }

    let until = records.iter().map(|(index, record)| (*index, record));
    let until = Vec::from_iter(
        until.take_while(|(_, record)| record.wall_ms < at.saturating_add(MINUTE_MS)),
    );
    for (incident, decided) in &then.incidents {
        explain_decision(*incident, *decided, &minute, &then.names, reply);

        // Describe the failure that the decision was about. It need not be the incident's newest
        // one, because the broker can have failed again since.
        let mut failures = summarize(
            *incident,
            &until,
            PresentLeaders::Unknown,
            reply.session_timeout,
        );
        let explained =
            failures.find(|failure| decided.is_none_or(|(index, _)| failure.opening.0 < index));
        if let Some(summary) = explained {
            let (index, diagnosis) = summary.diagnosis;
            let cause = Finding {
                partitions_led: summary.opening.1.partitions_led,
                ..diagnosis.clone()
            };
            reply.add_cited(index, format!("  {}", sentences::finding(&cause)));
        }
    }

    explain_pause_and_mode(&then, reply);
    if let Some(first) = partial {
        // Older records may contain an incident or a pause that was still in force.
        reply.add_line(format!(
            "  records before {first} were not read: an older pause, mode or incident may also \
             have been in force"
        ));
    }

    explain_still_held(at, records, &then.names, reply);
    explain_other_records(at, records, &then.names, reply);
    explain_gap(&then, reply);
}

/// Names the pages and tickets of the minute, and says whether they are over.
fn explain_alerts(at: u64, records: &[(RecordIndex, AuditRecord)], reply: &mut ExplanationDraft) {
    let urgent = |record: &AuditRecord| match &record.body {
        Body::Alert { alert } if alert.needs_person() => Some(alert.clone()),
        _ => None,
    };
    let mut sent: BTreeMap<String, (RecordIndex, u64, Notification)> = BTreeMap::new();
    let minute = records
        .iter()
        .filter(|(_, record)| (at..at.saturating_add(MINUTE_MS)).contains(&record.wall_ms));
    for (index, record) in minute {
        // If an alert has several versions in this minute, keep the most urgent one. That is the
        // one that people have received.
        if let Some(alert) = urgent(record)
            && sent
                .get(&alert.key)
                .is_none_or(|(_, _, known)| known.level < alert.level)
        {
            sent.insert(alert.key.clone(), (*index, record.wall_ms, alert));
        }
    }

    let mut sent: Vec<_> = sent.into_values().collect();
    sent.sort_by_key(|(index, _, alert)| (Reverse(alert.level), *index));
    for (index, sent_at, alert) in sent {
        let ends = |record: &AuditRecord| match &record.body {
            Body::Alert { alert: later } => later.key == alert.key && !later.needs_person(),
            Body::AlertEnded { key } => *key == alert.key,
            _ => false,
        };
        let end = records
            .iter()
            .find(|(later, record)| index < *later && ends(record));
        let end = end.map_or("not over yet".to_owned(), |(_, end)| {
            format!("over since {} UTC", utc_text(end.wall_ms))
        });

        // Find out when the alert was first sent at this level. The audit record in this minute may
        // only be an update of an alert that people had received before.
        let earlier = records.iter().rev().filter(|(earlier, _)| *earlier < index);
        let versions = earlier.filter_map(|(_, record)| match &record.body {
            Body::Alert { alert: old } if old.key == alert.key => {
                Some((old.level == alert.level).then_some(record.wall_ms))
            }
            Body::AlertEnded { key } if *key == alert.key => Some(None),
            _ => None,
        });

        let sent_at = versions
            .map_while(|same_level| same_level)
            .last()
            .unwrap_or(sent_at);
        let level = level_name(alert.level);
        let sent_at = utc_text(sent_at);
        reply.add_cited(
            index,
            format!("{level} at {sent_at} UTC, {end}: {}", escape(&alert.title)),
        );
    }
}

/// Returns the state at the end of the minute that begins at `at`, with the incidents that were
/// open in this minute.
fn state_at(at: u64, records: &[(RecordIndex, AuditRecord)]) -> StateAtTime<'_> {
    let until = || {
        records
            .iter()
            .take_while(|(_, record)| record.wall_ms < at.saturating_add(MINUTE_MS))
    };
    let mut then = StateAtTime {
        names: TopicNames::from_records(until().map(|(_, record)| record)),
        last_record: until().last(),
        next_record: records.get(until().count()),
        ..StateAtTime::default()
    };

    until().for_each(|(index, record)| apply_record(&mut then, at, *index, record));
    then
}

fn apply_record<'a>(
    then: &mut StateAtTime<'a>,
    at: u64,
    index: RecordIndex,
    record: &'a AuditRecord,
) {
    match &record.body {
        Body::Paused { .. } | Body::TrioRecovered { .. } => then.paused = Some((index, record)),
        Body::Resumed { .. } => then.paused = None,
        Body::PauseFileChanged { node, file } if file.pauses() => {
            then.pause_files.insert(*node, (index, *file));
        }
        Body::PauseFileChanged { node, .. } => {
            then.pause_files.remove(node);
        }
        Body::PolicyChanged { settings } => {
            then.mode = settings
                .get("mode")
                .map(|mode| (index, mode.trim_matches('"').to_owned()));
        }
        Body::IncidentOpened(_) => {
            let incident = record.incident.unwrap_or(IncidentId(index.0));
            then.incidents.insert(incident, None);
        }
        Body::IncidentClosed { .. } if record.wall_ms < at => {
            if let Some(incident_id) = record.incident {
                then.incidents.remove(&incident_id);
            }
        }
        Body::Decided(_) => {
            if let Some(decided) = record
                .incident
                .and_then(|incident| then.incidents.get_mut(&incident))
            {
                // A later decision replaces an earlier one, except that a plan sent in this minute
                // is replaced only by another plan. After a plan, Tanist often decides that nothing
                // is left to do, which would hide that it has acted.
                let has_acted = decided
                    .is_some_and(|(_, earlier)| at <= earlier.wall_ms && is_plan_sent(earlier));
                if !has_acted || is_plan_sent(record) {
                    *decided = Some((index, record));
                }
            }
        }
        _ => {}
    }
}

fn is_plan_sent(record: &AuditRecord) -> bool {
    matches!(
        &record.body,
        Body::Decided(decision) if matches!(decision.verdict, DecidedAction::Act { .. })
    )
}

/// Explains a pause and the mode.
fn explain_pause_and_mode(then: &StateAtTime<'_>, reply: &mut ExplanationDraft) {
    if let Some((index, record)) = then.paused
        && let Body::Paused { by, reason, .. } = &record.body
    {
        let since = utc_text(record.wall_ms);
        reply.add_cited(
            index,
            format!(
                "  {} had paused Tanist since {since}: {}",
                escape(&by.0),
                quoted(reason)
            ),
        );
    }

    if let Some((index, record)) = then.paused
        && let Body::TrioRecovered { by, .. } = &record.body
    {
        let since = utc_text(record.wall_ms);
        let person = escape(&by.0);
        reply.add_cited(
            index,
            format!("  Tanist had been paused since {since}, when {person} recovered it"),
        );
    }

    for (node, (index, file)) in &then.pause_files {
        reply.add_cited(*index, format!("  {}", sentences::pause_file(*node, *file)));
    }

    if let Some((index, mode)) = &then.mode {
        let effect = match mode.as_str() {
            "observe" => ", in which Tanist changes nothing",
            "approve" => ", in which every plan needs approval",
            _ => "",
        };
        reply.add_cited(*index, format!("  the mode was {}{effect}", escape(mode)));
    }
}

/// Says what Tanist did about an incident, with the objections.
fn explain_decision(
    incident: IncidentId,
    decided: Option<(RecordIndex, &AuditRecord)>,
    minute: &str,
    names: &TopicNames,
    reply: &mut ExplanationDraft,
) {
    let decision = decided.and_then(|(index, record)| match &record.body {
        Body::Decided(decision) => Some((index, record.wall_ms, decision)),
        _ => None,
    });
    let Some((index, decided_at, decision)) = decision else {
        return reply.add_line(format!(
            "{minute}, Tanist had not decided yet about {incident}"
        ));
    };

    let no_action = format!("Tanist did not act on {incident}");
    let did = match &decision.verdict {
        DecidedAction::Act { .. } => format!("Tanist acted on {incident}"),
        DecidedAction::WouldAct => format!("{no_action}, because the mode was observe"),
        DecidedAction::AwaitApproval { .. } => {
            format!("{no_action}, because its plan waited for approval")
        }
        DecidedAction::DoNothing(Inaction::Held(_)) => {
            format!("{no_action}, because the guard stopped its plan")
        }
        DecidedAction::DoNothing(why) => {
            format!("{no_action}: {}", sentences::inaction(why, names).plain())
        }
    };

    reply.add_line(format!(
        "{minute}, {did} (record {index} from {})",
        utc_text(decided_at)
    ));
    reply.cite(index);
    if let DecidedAction::DoNothing(Inaction::Held(objections)) = &decision.verdict {
        for one in objections {
            reply.add_line(format!(
                "    {}: {}",
                one.name(),
                sentences::objection(one, names)
            ));
        }
    }
}

/// Lists the records of the minute that the answer does not contain yet.
fn explain_other_records(
    at: u64,
    records: &[(RecordIndex, AuditRecord)],
    names: &TopicNames,
    reply: &mut ExplanationDraft,
) {
    let minute = at..at.saturating_add(MINUTE_MS);
    let own: Vec<&(RecordIndex, AuditRecord)> = records
        .iter()
        .filter(|(_, record)| minute.contains(&record.wall_ms))
        .collect();
    if own.is_empty() {
        reply.add_line("  Tanist recorded nothing in this minute");
    }

    for (index, record) in own {
        if !reply.cites.contains(index) {
            reply.add_cited(
                *index,
                text!("  {} {}", utc_text(record.wall_ms), summary(record, names)),
            );
        }
    }
}

/// Adds reasons why Tanist did nothing at `at` that only later audit records show. When a reason
/// repeats, Tanist writes one `InactionRepeated` record at the end of the period that it covers.
fn explain_still_held(
    at: u64,
    records: &[(RecordIndex, AuditRecord)],
    names: &TopicNames,
    reply: &mut ExplanationDraft,
) {
    for (index, record) in records.iter().filter(|(_, record)| at < record.wall_ms) {
        let Body::InactionRepeated { why, duration, .. } = &record.body else {
            continue;
        };

        let from = record
            .wall_ms
            .saturating_sub(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX));
        if from <= at && !reply.cites.contains(index) {
            let incident = record
                .incident
                .map(|incident_id| format!(" on {incident_id}"))
                .unwrap_or_default();
            let why = if let Inaction::Held(objections) = why {
                join_commas(objections.iter().map(Objection::name))
            } else {
                sentences::inaction(why, names).plain()
            };

            let from = utc_text(from);
            let to = utc_text(record.wall_ms);
            reply.add_cited(
                *index,
                format!("  Tanist did not act{incident} from {from} to {to}: {why}"),
            );
        }
    }
}

/// Names the records before and after the time.
fn explain_gap(then: &StateAtTime<'_>, reply: &mut ExplanationDraft) {
    let Some((last, before)) = then.last_record else {
        return;
    };

    reply.cite(*last);
    match then.next_record {
        None => reply.add_line(format!(
            "  record {last} from {} is the last one",
            utc_text(before.wall_ms)
        )),
        Some((_, after)) => {
            let gap = Duration::from_millis(after.wall_ms.saturating_sub(before.wall_ms));
            reply.add_line(format!(
                "  after record {last}, Tanist wrote nothing for {}",
                duration_text(gap)
            ));
        }
    }
}
