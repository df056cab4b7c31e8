//! Records for people: one line each in a list, complete when shown alone.

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_model::answer::audit::AuditEntry;
use tanist_model::answer::verification::{
    AuditVerification, ChainFault, HeadSource, MissingAuditRecords,
};
use tanist_model::audit::record::{AuditRecord, Body, finding_of};
use tanist_model::basics::ids::{ChangeId, IncidentId, RecordIndex};
use tanist_model::basics::moment::Period;
use tanist_model::failover::decision::{DecidedAction, Decision, Inaction, NoPlan};
use tanist_model::failover::outcome::{
    Outcome, OutcomeStatus, StepOutcome, StepRefusal, StepStatus,
};
use tanist_model::failover::plan::{Origin, PlanDigest};

use super::access;
use crate::render::alerts::{alert_text, level_name};
use crate::render::change::status::change_record;
use crate::render::failover::fast_failover;
use crate::render::failover::plans::{plan_lines, ruling_lines};
use crate::render::failover::review::{outcome, question_lines, review_lines};
use crate::render::formatting::{
    TopicNames, count_text, duration_text, escape, join_and, quoted, reason_suffix, texts,
    utc_seconds, utc_text, wrap,
};
use crate::render::{Style, sentences};
use crate::{Text, text};

/// Returns the names of the incidents and changes that records belong to, such as `inc-17` and
/// `chg-31`.
pub(crate) fn subjects(entries: &[AuditEntry]) -> BTreeMap<IncidentId, String> {
    let is_about_change = |record: &AuditRecord| match &record.body {
        Body::Change(_) => true,
        Body::Decided(decision) => decision
            .plan
            .as_ref()
            .is_some_and(|plan| matches!(plan.origin, Origin::Change { .. })),
        _ => false,
    };
    let mut names = BTreeMap::new();

    for record in entries.iter().map(|entry| &entry.record) {
        let Some(id) = record.incident else { continue };
        if is_about_change(record) {
            names.insert(id, ChangeId(id).to_string());
        } else {
            names.entry(id).or_insert_with(|| id.to_string());
        }
    }

    names
}

/// Says in one sentence what happened.
#[expect(
    clippy::too_many_lines,
    reason = "one sentence for each kind of record"
)]
pub(crate) fn summary(record: &AuditRecord, names: &TopicNames) -> Text {
    match &record.body {
        Body::Initialized { cluster } => {
            text!("Tanist now belongs to cluster {}", escape(&cluster.0))
        }
        Body::TrioLeaderElected => text!(
            "{} became the trio leader (term {})",
            record.written_by,
            record.term
        ),
        Body::LeadershipTransferred { to, why, .. } => {
            text!(
                "{} asked {to} to take over as trio leader: {}",
                record.written_by,
                sentences::unfit_to_lead(*why)
            )
        }
        Body::PolicyChanged { settings } => {
            let mode = settings
                .get("mode")
                .map(|mode| format!(", mode {}", escape(mode.trim_matches('"'))));
            text!(
                "new settings are in force (policy {}{})",
                record.policy.short(),
                mode.unwrap_or_default()
            )
        }
        Body::IncidentOpened(finding) => sentences::finding(finding).into(),
        Body::FailedAgain(finding) => text!("once more: {}", sentences::finding(finding)),
        Body::IncidentReclassified { to, .. } => {
            // Leave out how many partitions the broker leads. The finding may have counted them
            // before Tanist's own failover.
            text!("new diagnosis: {}", sentences::diagnosis(to))
        }
        Body::Decided(decision) => decision_text(decision, names),
        Body::WriteOutage(outage) => crate::render::write_outage_text(outage).into(),
        Body::FailedOverTogether(joint) => text!(
            "the plan of {} has replaced this broker too",
            joint.incident
        ),
        Body::BrokerChanged { broker, transition } => {
            sentences::transition_text(*broker, transition).into()
        }
        Body::InactionRepeated { why, duration, .. } if duration.as_secs() == 0 => {
            text!("Tanist does not act: {}", sentences::inaction(why, names))
        }
        Body::InactionRepeated { why, duration, .. } => {
            text!(
                "Tanist has not acted for {}: {}",
                duration_text(*duration),
                sentences::inaction(why, names)
            )
        }
        Body::IntentExtended {
            plan,
            steps,
            valid_for,
        } => {
            text!(
                "{} continues after {}, for at most {}",
                plan_name(plan),
                count_text(steps.len(), "step"),
                duration_text(*valid_for)
            )
        }
        Body::Outcome(outcome) => outcome_summary(outcome),
        Body::RequestEnded { request, why, .. } => {
            fast_failover::request_end(request.partitions.len(), *why).into()
        }
        Body::Review(review) => review_lines(review).join(" ").into(),
        Body::Approved {
            plan, by, reason, ..
        } => text!(
            "{} approved {}{}",
            escape(&by.0),
            plan_name(plan),
            reason_suffix(reason.as_ref())
        ),
        Body::Rejected {
            plan, by, reason, ..
        } => {
            text!(
                "{} rejected {}: {}",
                escape(&by.0),
                plan_name(plan),
                quoted(reason)
            )
        }
        Body::Withdrawn { plan, why } => {
            text!(
                "Tanist withdrew {}: {}",
                plan_name(plan),
                sentences::withdrawal(why)
            )
        }
        Body::Paused { by, reason, .. } => {
            text!("{} paused Tanist: {}", escape(&by.0), quoted(reason))
        }
        Body::PauseFileChanged { node, file } => sentences::pause_file(*node, *file).into(),
        Body::NodeSettingsChanged { node, changed, .. } => {
            access::settings_summary(*node, changed).into()
        }
        Body::NodeVersionChanged { node, version } => {
            text!("{node} runs Tanist {}", escape(&version.program))
        }
        Body::RequestsRefused { node, batch } => {
            access::refusals_summary(*node, &batch.refusals).into()
        }
        Body::Resumed { by, .. } => text!("{} resumed Tanist", escape(&by.0)),
        Body::MaintenanceBegan {
            brokers,
            lasts,
            by,
            reason,
            ..
        } => text!(
            "{} began maintenance of {} for {}: {}",
            escape(&by.0),
            join_and(brokers),
            duration_text(*lasts),
            quoted(reason)
        ),
        Body::MaintenanceEnded { brokers, by, .. } => {
            text!(
                "{} ended the maintenance of {}",
                escape(&by.0),
                join_and(brokers)
            )
        }
        Body::Alert { alert } if names.is_brief() => {
            text!("{}: {}", level_name(alert.level), escape(&alert.title))
        }
        Body::Alert { alert } => text!("{}: {}", level_name(alert.level), alert_text(alert)),
        Body::AlertEnded { key } => text!("alert {key} has ended"),
        Body::AuditGap { gap, .. } => gap.to_string().into(),
        Body::Unwatched { lasted: Some(time) } => {
            text!("the trio had no leader for {}", duration_text(*time))
        }
        Body::Unwatched { lasted: None } => {
            "Tanist was down for some or all of the time since the previous record".into()
        }
        Body::MemberJoined { node, store } => {
            text!("{node} is a member with the Raft store {store}")
        }
        Body::TrioRecovered { by, backup } => {
            let source = match backup {
                Some(digest) => format!("the backup with the SHA-256 {digest}"),
                None => "one node".to_owned(),
            };
            text!(
                "{} recovered Tanist from {source}; newer audit records may be lost",
                escape(&by.0)
            )
        }
        Body::AuditLogRebuilt { node } => {
            text!("the audit log of {node} was damaged, and Tanist rebuilt it")
        }
        Body::IncidentClosed { resolution } => {
            text!("incident closed: {}", sentences::resolution(*resolution))
        }
        Body::Change(change) => change_record(change),
        Body::Restart { event, by, .. } => crate::render::restart_record(event, by),
    }
}

fn outcome_summary(outcome: &Outcome) -> Text {
    let open = outcome.open_requests.iter().map(|request| {
        format!(
            "; {}",
            fast_failover::open_request(request.partitions.len(), &request.held_by)
        )
    });

    // Tanist cannot verify the effect of `isolate.command`. So the result of an isolation says only
    // whether the command has succeeded.
    let has_failed = outcome
        .steps
        .iter()
        .any(|step| step.status == StepStatus::Refused(StepRefusal::CommandFailed));
    let result = match outcome.status {
        OutcomeStatus::Done
            if !outcome.timeline.is_empty() && outcome.verified_after().is_none() =>
        {
            "done"
        }
        _ if has_failed => "isolate.command has failed",
        status => sentences::outcome(status),
    };

    text!(
        "{}: {result}{}{}",
        plan_name(&outcome.plan),
        sentences::deleted_suffix(outcome.deleted_records()),
        open.collect::<String>()
    )
}

/// Says in one sentence what Tanist decided.
pub(crate) fn decision_text(decision: &Decision, names: &TopicNames) -> Text {
    let plan = decision
        .plan_digest
        .as_ref()
        .map_or_else(|| "a plan".to_owned(), plan_name);
    let steps = decision
        .plan
        .as_ref()
        .map(|plan| sentences::plan_in_short(plan, names))
        .unwrap_or_default();
    match &decision.verdict {
        DecidedAction::Act { .. } => text!("Tanist starts {plan}: {steps}"),
        DecidedAction::WouldAct if decision.would_run_in_mode_auto() => {
            text!("Tanist would start {plan}, but the mode is observe: {steps}")
        }
        DecidedAction::WouldAct => {
            text!("Tanist would ask a person about {plan}, but the mode is observe: {steps}")
        }
        DecidedAction::AwaitApproval {
            approvals_needed, ..
        } => {
            text!(
                "{plan} waits for the approval of {}: {steps}",
                sentences::people(*approvals_needed)
            )
        }
        DecidedAction::DoNothing(why @ Inaction::NoPlan(NoPlan::NothingAffected)) => {
            text!("nothing is left to do: {}", sentences::inaction(why, names))
        }
        DecidedAction::DoNothing(why) => {
            text!("Tanist does not act: {}", sentences::inaction(why, names))
        }
    }
}

/// Says in one line what a record tells, for the log of a node.
pub fn record_log_line(record: &AuditRecord) -> String {
    // Log collectors split long lines, which would separate an audit record from its hash.
    const CHARACTERS_MAX: usize = 2_000;

    let text = summary(record, &TopicNames::from_records([record])).plain();
    let mut line = escape(&text.replace('\n', " "));
    if let Some((end, _)) = line.char_indices().nth(CHARACTERS_MAX) {
        line.replace_range(end.., "...");
    }
    line
}

/// Returns an audit record in detail. Some of its numbers appear only in the JSON output.
pub(crate) fn record(entry: &AuditEntry, style: Style) -> Text {
    let names = if entry.topics.is_empty() {
        TopicNames::from_records([&entry.record])
    } else {
        TopicNames::from_map(&entry.topics)
    };
    record_with_names(entry, &names, style)
}

/// Like [`record`], with the names of topics from other records.
pub(super) fn record_with_names(entry: &AuditEntry, names: &TopicNames, style: Style) -> Text {
    let AuditEntry {
        index,
        hash,
        record,
        ..
    } = entry;
    let mut lines = vec![summary(record, names)];
    if let Some(login) = &record.login {
        lines.push(text!("  requested {}", access::login_text(login)));
    }
    lines.extend(
        finding_of(&record.body).map(|finding| text!("  {}", sentences::evidence(finding))),
    );

    match &record.body {
        Body::Decided(decision) => lines.extend(texts(decision_lines(decision, names))),
        Body::Outcome(outcome) => lines.extend(texts(outcome_lines(outcome, names))),
        Body::Review(review) => lines.extend(texts(question_lines(review))),
        Body::NodeSettingsChanged { settings, .. } => {
            lines.extend(texts(access::settings_lines(settings)));
        }
        Body::RequestsRefused { batch, .. } => lines.extend(texts(access::refusal_lines(batch))),
        Body::PolicyChanged { settings } => {
            lines.extend(
                settings
                    .iter()
                    .map(|(key, value)| text!("  {} = {}", escape(key), escape(value))),
            );
        }
        _ => {}
    }

    let incident = record
        .incident
        .map(|incident| format!(" of {incident}"))
        .unwrap_or_default();
    lines.extend(texts([
        String::new(),
        format!(
            "record {index}{incident} ({}), {} UTC, log time {}",
            record.body.kind(),
            utc_text(record.wall_ms),
            record.at
        ),
        format!(
            "written by {} in term {} under policy {}",
            record.written_by,
            record.term,
            record.policy.short()
        ),
    ]));

    lines.extend(hash.map(|hash| text!("hash {hash}")));
    lines.iter().map(|line| wrap(line, style)).collect()
}

fn decision_lines(decision: &Decision, names: &TopicNames) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(finding) = &decision.finding {
        lines.push(format!("Finding: {}", sentences::finding(finding)));
        lines.push(format!("  {}", sentences::evidence(finding)));
    }

    lines.extend(
        decision
            .ruling
            .iter()
            .flat_map(|ruling| ruling_lines(ruling, names)),
    );
    lines.extend(
        decision
            .review
            .map(|review| format!("Review: {}", outcome(review))),
    );

    lines.extend(
        decision
            .plan
            .iter()
            .flat_map(|plan| plan_lines(plan, names)),
    );
    lines
}

/// Says what each step of a plan did.
pub(crate) fn outcome_lines(outcome: &Outcome, names: &TopicNames) -> Vec<String> {
    let text = |step: &StepOutcome| {
        let status = sentences::step_status(&step.status, names);
        let message = step
            .kafka_message
            .as_ref()
            .map(|message| format!(" ({})", escape(message)))
            .unwrap_or_default();
        let only_elected = if step.only_elected {
            "; it has only elected leaders, because no second broker confirmed the replicas"
        } else {
            ""
        };
        format!("  step {}: {status}{message}{only_elected}", step.step)
    };
    outcome.steps.iter().map(text).collect()
}

/// Returns a sentence for each range of records that an answer could not use.
pub fn missing_audit_records(missing: &MissingAuditRecords) -> Vec<String> {
    let gaps = missing
        .gaps
        .iter()
        .map(|gap| format!("The audit log is incomplete: {gap}."));
    let unstored = missing.unstored_from.map(|first| {
        format!("This node has not stored the records from {first} on: ask another node.")
    });
    let unreadable = missing.is_unreadable.then(|| {
        "This node cannot read its audit log, so it shows only active plans, without the guard's \
         ruling and the review. Ask another node for the rest."
            .to_owned()
    });
    gaps.chain(unstored).chain(unreadable).collect()
}

/// Says that the records of a period are missing, and what this means for an answer.
pub fn unknown_period(period: Period) -> String {
    let time = match (period.from_ms, period.to_ms) {
        (0, None) => "so far".to_owned(),
        (0, Some(to)) => format!("before {} UTC", utc_seconds(to)),
        (from, None) => format!("after {} UTC", utc_seconds(from)),
        (from, Some(to)) => format!("from {} to {} UTC", utc_seconds(from), utc_seconds(to)),
    };

    let mut text =
        format!("What happened {time} is not known, because its audit records are missing.");
    if period.from_ms > 0 {
        text.push_str(" Anything that was still going on may have ended in that time.");
    }
    text
}

/// Says in which periods Tanist could not record failures. Returns `None` if there are none.
pub fn unwatched_text(periods: &[Period]) -> Option<String> {
    let end = |period: &Period| period.to_ms.unwrap_or(period.from_ms);
    let last = periods.last()?;
    let between = format!(
        "between {} and {} UTC",
        utc_seconds(last.from_ms),
        utc_seconds(end(last))
    );

    let when = if periods.len() == 1 {
        format!("for some or all of the time {between}")
    } else {
        let lengths = periods
            .iter()
            .map(|one| end(one).saturating_sub(one.from_ms));
        format!(
            "{} times, for up to {} in total, most recently {between}",
            periods.len(),
            duration_text(Duration::from_millis(lengths.sum()))
        )
    };
    Some(format!(
        "Tanist was down or had no majority {when}. It has no record of a failure that began and \
         ended in such a time."
    ))
}

/// Says whether the audit log of a node is complete and unchanged.
pub(crate) fn verification(found: &AuditVerification, style: Style) -> Text {
    let mut lines = vec![match found.faults.len() {
        0 if !found.gaps.is_empty() => format!(
            "the audit log of {} has {}, and its other records are unchanged",
            found.node,
            count_text(found.gaps.len(), "gap")
        ),
        0 => format!(
            "the audit log of {} is complete and unchanged ({})",
            found.node,
            count_text(found.last.0, "record")
        ),
        faults => format!(
            "the audit log of {} is DAMAGED ({}): check the disk of this node, and use the audit \
             log of another node",
            found.node,
            count_text(faults, "fault")
        ),
    }];

    lines.extend(
        found
            .faults
            .iter()
            .map(|fault| format!("  {}", chain_fault_text(fault))),
    );
    lines.extend(found.gaps.iter().map(|gap| format!("  {gap}")));
    lines.push(format!("last record {}, hash {}", found.last, found.head));
    lines.push("compared with".to_owned());
    for copy in &found.other_heads {
        let result = match (&copy.head, copy.source) {
            (Some((RecordIndex(0), _)), _) => "no record yet".to_owned(),
            (Some((index, head)), _) => format!("record {index}, hash {}", head.short()),
            (None, HeadSource::Checkpoint) => {
                "NOT compared, because the disk does not respond".to_owned()
            }
            (None, HeadSource::Committed) => "no record since the node started".to_owned(),
            (None, HeadSource::Peer(_) | HeadSource::Given) => {
                "NOT compared, because it is unreachable or its audit log is closed".to_owned()
            }
        };
        lines.push(format!("  {}: {result}", head_source_text(copy.source)));
    }

    lines.iter().map(|line| wrap(line, style)).collect()
}

fn head_source_text(source: HeadSource) -> String {
    match source {
        HeadSource::Checkpoint => "the last checkpoint on disk".to_owned(),
        HeadSource::Committed => "the records that Raft has committed".to_owned(),
        HeadSource::Peer(node) => node.to_string(),
        HeadSource::Given => "the given head".to_owned(),
    }
}

fn chain_fault_text(fault: &ChainFault) -> String {
    match fault {
        ChainFault::Broken { index } => format!("record {index} was changed, inserted or moved"),
        ChainFault::Missing { index } => format!("record {index} is missing"),
        ChainFault::Unreadable { index } => format!("record {index} is unreadable"),
        ChainFault::Truncated {
            last,
            source,
            source_last,
        } => {
            let source = head_source_text(*source);
            format!(
                "the last records are missing: record {last} is the last one here, but \
                 {source_last} according to {source}"
            )
        }
        ChainFault::NotStored { index, source } => format!(
            "record {index} is in a gap, so it cannot be compared with {}",
            head_source_text(*source)
        ),
        ChainFault::Differs { index, source } => {
            format!("record {index} differs from {}", head_source_text(*source))
        }
    }
}

/// Returns a plan's digest in the form that people type.
pub(crate) fn plan_name(plan: &PlanDigest) -> String {
    format!("plan {}", plan.short())
}
