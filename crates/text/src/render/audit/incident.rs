//! The story of an incident in parts, for the web page and for reports: the result, each stage with
//! its time, the votes, the plan, the candidates and all records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_model::answer::audit::AuditEntry;
use tanist_model::answer::group::GroupsView;
use tanist_model::answer::incident::{
    IncidentReport, IncidentResponse, IncidentSummary, IncidentsView, IndexedRecord,
    InterventionKind, PageReport, PresentLeaders, summarize,
};
use tanist_model::audit::cost::{Cost, silence_before};
use tanist_model::audit::write_outage::WriteStop;
use tanist_model::basics::ids::{NodeId, RecordIndex};
use tanist_model::failover::decision::{Decision, Inaction, NoPlan};
use tanist_model::failover::finding::{Ballot, Finding};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::Reachability;
use tanist_model::failover::outcome::{FailoverStage, Outcome, TimelineEntry};
use tanist_model::failover::plan::{Origin, PlanDigest};
use tanist_model::failover::review::Review;
use tanist_model::failover::ruling::Objection;

use super::cost::{
    cost_notes, kafka_alone_text, kafka_alone_with_source, outage_text, partitions_text, total_text,
};
use super::first_answers::{FirstAnswers, losses_text};
use super::history::{record_with_names, subjects, summary, unknown_period, unwatched_text};
use crate::render::failover::choices::{CANDIDATES_HEAD, ChoicesText, SUMMARY_LINES_MAX};
use crate::render::failover::review::{cited_facts, outcome as review_outcome, review_lines};
use crate::render::formatting::{
    TopicNames, as_sentence, capitalized, count_text, duration_text, escape, full_sentence,
    join_and, join_commas, join_sentences, precise_duration_text, reason_suffix, table, table_text,
    time_text, utc_minute_text, utc_seconds, utc_text, wrap,
};
use crate::render::{Style, sentences};
use crate::{Text, actions, text};

/// The name of the stage at which the plan is ready.
const CONFIRMED: &str = "Confirmed";

const OTHER_LOSSES: &str = "Records that were lost outside of an incident appear only as a paging \
     alert, or in their change.";

/// An incident with everything that its audit records say about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncidentStory {
    pub report: IncidentReport,
    /// Kafka's `broker.session.timeout.ms`.
    pub session_timeout: Duration,
    /// What happened and what Tanist did, in one sentence.
    pub headline: String,
    pub answers: FirstAnswers,
    /// Only what happened: "b1 has crashed".
    pub problem: String,
    /// Why Tanist did not act. Empty if it did.
    pub reason: Text,
    /// Sentences that say what the time of the outage includes, and what it leaves out.
    pub cost_notes: Vec<String>,
    /// The stages of the failover. Empty if there was none.
    pub stages: Vec<Stage>,
    pub votes: Vec<VoteText>,
    /// The evidence from which the nodes have recognised a gray failure. `None` for other failures.
    pub signs: Option<String>,
    pub plan: Option<PlanFacts>,
    /// The candidates for each group of partitions.
    pub choices: ChoicesText,
    /// All audit records, oldest first.
    pub records: Vec<RecordText>,
}

/// One line in the timeline of a failover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stage {
    /// Time since the trio leader first missed a response from the broker.
    pub after: Duration,
    /// For whom the failover waited before this stage.
    pub waited_for: WaitedFor,
    pub name: &'static str,
    pub text: String,
}

/// For whom a failover was waiting in the time before one of its stages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitedFor {
    Tanist,
    Kafka,
    Person,
}

/// What one node saw and how it voted, in words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoteText {
    pub node: NodeId,
    pub reachability: Option<Reachability>,
    /// What the node saw: "refused for 38 ms".
    pub seen: String,
    pub vote: &'static str,
}

/// The plan that moved the leadership, or that would have done so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanFacts {
    pub digest: PlanDigest,
    pub steps: Vec<String>,
    pub risk: String,
    pub guard: String,
    pub review: Vec<String>,
}

/// One record of the audit log, as a summary and in full.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordText {
    pub index: RecordIndex,
    pub at: String,
    /// The incident or change that it belongs to, such as `inc-17`.
    pub about: Option<String>,
    /// A person or "Tanist", if the record says who did it.
    pub who: Option<String>,
    pub summary: String,
    /// The complete record, as `tanist audit show` prints it.
    pub details: String,
}

/// Builds the story of an incident from `entries`, its audit records with the oldest first. The
/// story describes the failure that began at `began_wall_ms`, or else the last one, and lists all
/// of `entries`. `others` are audit records from the same period that do not belong to the
/// incident.
///
/// Returns `None` if the first entry belongs to no incident, or if the audit records describe no
/// failure.
pub fn incident_story(
    entries: &[AuditEntry],
    others: &[AuditEntry],
    began_wall_ms: Option<u64>,
    present: PresentLeaders<'_>,
    now_wall_ms: u64,
    session_timeout: Duration,
) -> Option<IncidentStory> {
    let id = entries.first()?.record.incident?;
    let all: BTreeMap<_, _> = entries
        .iter()
        .chain(others)
        .map(|entry| (entry.index, &entry.record))
        .collect();
    let all = Vec::from_iter(all);
    let failures = || summarize(id, &all, present, session_timeout);
    let summary = began_wall_ms
        .and_then(|wall_ms| failures().find(|one| one.report.began_wall_ms == wall_ms))
        .or_else(|| failures().next())?;

    Some(IncidentStory {
        records: record_texts(entries, now_wall_ms),
        ..IncidentStory::new(&summary, &all, session_timeout)
    })
}

impl IncidentStory {
    /// Builds the story from an incident's summary. `records` are used only to look up the names of
    /// topics; the story's own list of audit records stays empty.
    pub fn new(
        summary: &IncidentSummary<'_>,
        records: &[IndexedRecord<'_>],
        session_timeout: Duration,
    ) -> Self {
        let names = &TopicNames::from_records(records.iter().map(|(_, record)| *record)).brief();
        let report = summary.report.clone();
        let (decision, outcome) = summary.failover.unzip();
        let finding = decision.and_then(|decision| decision.finding.as_ref());
        let finding = finding.unwrap_or(summary.opening.1);
        let choices = decision
            .and_then(|decision| decision.plan.as_ref())
            .map(|plan| {
                if plan.leaves_election_to_kafka() {
                    &plan.next_leaders
                } else {
                    &plan.choices
                }
            });

        Self {
            headline: headline(&report),
            answers: FirstAnswers::new(summary, names),
            problem: capitalized(&sentences::problem(report.kind, report.broker)),
            reason: reason(&report),
            cost_notes: cost_notes(&report)
                .into_iter()
                .map(|note| full_sentence(&note))
                .collect(),
            stages: outcome
                .flatten()
                .map(|outcome| stages(outcome, finding, decision.map(silence_before)))
                .map(|stages| with_approval(stages, report.cost))
                .unwrap_or_default(),
            votes: votes(finding),
            signs: sentences::gray_evidence(finding)
                .map(|signs| format!("The signs of {}: {signs}.", report.broker)),
            plan: decision.and_then(|decision| plan_facts(decision, &summary.reviews, names)),
            choices: choices
                .map(|choices| ChoicesText::new(choices, names, SUMMARY_LINES_MAX))
                .unwrap_or_default(),
            records: Vec::new(),
            report,
            session_timeout,
        }
    }
}

fn headline(report: &IncidentReport) -> String {
    let writes = report.cost.map(|cost| cost.writes);
    let result = match &report.response {
        IncidentResponse::MovedLeadership { .. }
            if matches!(writes, Some(WriteStop::Ongoing(_))) =>
        {
            "some writes fail now despite its failover".to_owned()
        }
        IncidentResponse::MovedLeadership { .. } => response_text(report),
        IncidentResponse::LeftToKafka => "Tanist left the election to Kafka".to_owned(),
        IncidentResponse::WouldHaveActed => "Tanist only observed".to_owned(),
        IncidentResponse::AwaitedApproval => match (rejecter(report), report.end) {
            (Some(by), _) => format!("{by} rejected Tanist's plan"),
            (None, Some(_)) => "Tanist's plan was not approved in time".to_owned(),
            (None, None) => "Tanist asked for an approval".to_owned(),
        },
        IncidentResponse::NoAction(_)
            if report.partitions_led == 0 && writes == Some(WriteStop::Unknown) =>
        {
            "Tanist did not see whether it led partitions".to_owned()
        }
        IncidentResponse::NoAction(_)
            if report.partitions_led == 0 && report.kind != FindingKind::SlowFollower =>
        {
            "it led no partitions".to_owned()
        }
        IncidentResponse::NoAction(_) => "Tanist did not act".to_owned(),
        IncidentResponse::Failed(_) => "Tanist's plan did not work".to_owned(),
        IncidentResponse::Unfinished => "Tanist is working on it".to_owned(),
    };

    full_sentence(&format!(
        "{}, and {result}",
        sentences::problem(report.kind, report.broker)
    ))
}

/// Returns the person who has rejected the failover.
fn rejecter(report: &IncidentReport) -> Option<String> {
    let rejection = report.interventions.iter().rfind(|one| {
        one.kind == InterventionKind::Rejected
            && matches!(one.origin, Some(Origin::Finding { .. }) | None)
    })?;
    Some(escape(&rejection.by.0))
}

fn reason(report: &IncidentReport) -> Text {
    match &report.response {
        IncidentResponse::MovedLeadership { .. }
        | IncidentResponse::AwaitedApproval
        | IncidentResponse::Unfinished => Text::default(),
        IncidentResponse::LeftToKafka => {
            "A silent leader may only be cut off, and an early election \
             would delete the acks=1 records that it still acknowledges."
                .into()
        }
        IncidentResponse::WouldHaveActed => match report.cost.and_then(|cost| cost.in_mode_auto) {
            Some(_) => "In mode auto, it would have moved the leadership to other brokers.".into(),
            None => "In mode auto, it would have run its plan, or asked a person first.".into(),
        },
        IncidentResponse::NoAction(why) => {
            as_sentence(&sentences::inaction(why, &TopicNames::default()))
        }
        IncidentResponse::Failed(status) => text!("Result: {}.", sentences::outcome(*status)),
    }
}

/// Says in a few words what Tanist did, for lists.
pub fn response_text(report: &IncidentReport) -> String {
    match &report.response {
        IncidentResponse::MovedLeadership { new_leaders, .. } if new_leaders.is_empty() => {
            match report.partitions_led {
                0 => "Tanist took it out of the ISRs".to_owned(),
                _ => "Tanist elected no new leader".to_owned(),
            }
        }
        IncidentResponse::MovedLeadership { new_leaders, .. } => {
            format!("{} took over", sentences::few_brokers(new_leaders))
        }
        IncidentResponse::WouldHaveActed => match report.cost.and_then(|cost| cost.in_mode_auto) {
            Some(time) => format!(
                "only observed; mode auto would have needed about {}",
                duration_text(time)
            ),
            None => "only observed".to_owned(),
        },
        IncidentResponse::LeftToKafka => "left the election to Kafka".to_owned(),
        IncidentResponse::AwaitedApproval => "needed approval".to_owned(),
        IncidentResponse::NoAction(Inaction::Held(objections)) => {
            let names: BTreeSet<&str> = objections.iter().map(Objection::name).collect();
            format!("held: {}", join_commas(names))
        }
        IncidentResponse::NoAction(Inaction::NoPlan(NoPlan::NothingAffected)) => {
            "nothing to do".to_owned()
        }
        IncidentResponse::NoAction(Inaction::NothingToDo(kind) | Inaction::WarningOnly(kind)) => {
            format!("no action: {kind}")
        }
        IncidentResponse::NoAction(why) => format!("no action: {}", why.name()),
        IncidentResponse::Failed(status) => sentences::outcome(*status).to_owned(),
        IncidentResponse::Unfinished => "not finished".to_owned(),
    }
}

/// Says who requested, approved or rejected plans. Returns `None` if no person took part.
pub fn interventions_text(report: &IncidentReport) -> Option<String> {
    if report.interventions.is_empty() {
        return None;
    }

    let sentences = report.interventions.iter().map(|intervention| {
        let verb = match intervention.kind {
            InterventionKind::Requested => "requested",
            InterventionKind::Approved => "approved",
            InterventionKind::Rejected => "rejected",
        };
        let plan = match intervention.origin {
            Some(Origin::Failback { .. }) => "the failback",
            Some(Origin::Undo { .. }) => "the undo",
            Some(Origin::Isolation { .. }) => "the isolation",
            Some(
                Origin::Finding { .. } | Origin::UnwantedRemoval { .. } | Origin::Change { .. },
            )
            | None => "Tanist's plan",
        };
        let reason = reason_suffix(intervention.reason.as_ref());
        format!("{} {verb} {plan}{reason}", escape(&intervention.by.0))
    });
    Some(join_sentences(sentences))
}

/// Returns the stages until the new leaders were confirmed. Clients do not wait for the later ones.
fn stages(outcome: &Outcome, finding: &Finding, silence: Option<Duration>) -> Vec<Stage> {
    let broker = finding.broker;
    let silence = silence.unwrap_or_default();
    let mut entries = outcome.timeline.clone();
    entries.sort_by_key(|entry| (entry.after_us, entry.stage));
    let is_confirmed = |entry: &TimelineEntry| {
        matches!(
            entry.stage,
            FailoverStage::Verified | FailoverStage::VerifiedByOne
        )
    };

    let count = entries
        .iter()
        .position(is_confirmed)
        .map_or(entries.len(), |last| last + 1);
    let is_gray = finding.kind.is_gray();
    let only_follows = finding.leaders_to_replace() == 0;
    let stage = |entry: &TimelineEntry| {
        let nodes = sentences::unreachable_votes(finding);
        let (name, text) = match entry.stage {
            FailoverStage::Suspected if is_gray => (
                "Suspected",
                "The first signs of the failure appear.".to_owned(),
            ),
            FailoverStage::Confirmed if is_gray => {
                (CONFIRMED, format!("{nodes} see it. The plan is ready."))
            }
            FailoverStage::Suspected => (
                "Suspected",
                format!("The trio leader misses a response from {broker}."),
            ),
            FailoverStage::Confirmed => (
                CONFIRMED,
                format!("{nodes} cannot reach it. The plan is ready."),
            ),
            FailoverStage::Committed => ("Recorded", "Two nodes have stored the plan.".to_owned()),
            FailoverStage::Sent(_) if only_follows => {
                ("Sent", "Tanist asks Kafka for smaller ISRs.".to_owned())
            }
            FailoverStage::Sent(_) => ("Sent", "Tanist asks Kafka for new leaders.".to_owned()),
            FailoverStage::Responded(_) => ("Responded", "Kafka has responded.".to_owned()),
            FailoverStage::Verified => ("Verified", "Two brokers show the result.".to_owned()),
            FailoverStage::VerifiedByOne => ("Verified", "One broker shows the result.".to_owned()),
        };

        let waits_for_kafka =
            is_confirmed(entry) || matches!(entry.stage, FailoverStage::Responded(_));
        let waited_for = if waits_for_kafka {
            WaitedFor::Kafka
        } else {
            WaitedFor::Tanist
        };
        Stage {
            after: silence.saturating_add(Duration::from_micros(entry.after_us)),
            waited_for,
            name,
            text,
        }
    };

    let last_response = Stage {
        after: Duration::ZERO,
        waited_for: WaitedFor::Tanist,
        name: "Silent",
        text: format!("{broker} responds for the last time."),
    };
    let before = (!silence.is_zero()).then_some(last_response);
    before
        .into_iter()
        .chain(entries.iter().take(count).map(stage))
        .collect()
}

/// Gives the wait for a person a stage of its own. It comes just before the plan is recorded.
fn with_approval(mut stages: Vec<Stage>, cost: Option<Cost>) -> Vec<Stage> {
    let approval = cost.map(|cost| cost.approval).unwrap_or_default();
    let confirmed = stages
        .iter_mut()
        .enumerate()
        .find(|(_, stage)| stage.name == CONFIRMED);
    if let Some((position, confirmed)) = confirmed
        && !approval.is_zero()
    {
        let approved = Stage {
            after: confirmed.after,
            waited_for: WaitedFor::Person,
            name: "Approved",
            text: "The plan no longer waits for a person.".to_owned(),
        };
        confirmed.after = confirmed.after.saturating_sub(approval);
        stages.insert(position + 1, approved);
    }

    stages
}

fn votes(finding: &Finding) -> Vec<VoteText> {
    let vote = |(node, cast): (&NodeId, &tanist_model::failover::finding::Vote)| {
        let seen = cast
            .reachability
            .map_or("no response", sentences::reachability);
        VoteText {
            node: *node,
            reachability: cast.reachability,
            seen: match (cast.gray_failure, cast.unchanged_for) {
                (Some(gray), _) => format!("{seen}, but the node {}", sentences::gray_vote(gray)),
                (None, Duration::ZERO) => seen.to_owned(),
                (None, lasts) => format!("{seen} for {}", duration_text(lasts)),
            },
            vote: match cast.ballot {
                _ if cast.gray_failure.is_some() => "failed",
                Ballot::Unreachable => "failed",
                Ballot::Reachable => "works",
                Ballot::Undecided => "unsure",
                Ballot::Unavailable(_) => "cannot check it",
                Ballot::Abstained => "abstains: it is slow itself",
                Ballot::NoVote => "no vote: it shares the broker's host",
                Ballot::NoReport => "no report",
            },
        }
    };

    finding.votes.iter().map(vote).collect()
}

fn plan_facts(
    decision: &Decision,
    reviews: &[(RecordIndex, &Review)],
    names: &TopicNames,
) -> Option<PlanFacts> {
    let plan = decision.plan.as_ref()?;
    let digest = decision.plan_digest?;
    let mut review = Vec::new();
    for (index, shown) in reviews {
        review.push(format!(
            "About the plan to {} (prompt: tanist audit show {}):",
            escape(&shown.brief.plan),
            index.0
        ));
        review.extend(review_lines(shown));
        review.extend(cited_facts(shown));
    }
    if review.is_empty()
        && let Some(outcome) = decision.review
    {
        review.push(full_sentence(&review_outcome(outcome)));
    }

    let guard = decision.ruling.as_ref().map_or_else(
        || "not asked".to_owned(),
        |ruling| {
            let objections = crate::render::failover::plans::ruling_lines(ruling, names);
            match objections.split_first() {
                Some((_, [])) | None => sentences::ruling(ruling),
                Some((_, reasons)) => reasons
                    .iter()
                    .map(|line| line.trim())
                    .collect::<Vec<_>>()
                    .join(". "),
            }
        },
    );

    Some(PlanFacts {
        digest,
        steps: plan
            .steps
            .iter()
            .map(|step| sentences::action(&step.action))
            .collect(),
        risk: sentences::risk(plan.risk).to_owned(),
        guard,
        review,
    })
}

/// Returns each audit record as a line, with the complete record behind it.
pub fn record_texts(entries: &[AuditEntry], now_wall_ms: u64) -> Vec<RecordText> {
    let subjects = subjects(entries);
    let names = TopicNames::from_records(entries.iter().map(|entry| &entry.record));
    let brief = names.clone().brief();
    let text = |entry: &AuditEntry| RecordText {
        index: entry.index,
        at: exact_time(entry.record.wall_ms, now_wall_ms),
        about: entry
            .record
            .incident
            .and_then(|id| subjects.get(&id).cloned()),
        who: entry.record.body.who().map(escape),
        summary: capitalized(&summary(&entry.record, &brief).plain()),
        details: record_with_names(entry, &names, Style::plain(u16::MAX)).plain(),
    };

    entries.iter().map(text).collect()
}

/// Returns a time in UTC with milliseconds, and with the date unless it is today.
fn exact_time(wall_ms: u64, now_wall_ms: u64) -> String {
    const DAY_MS: u64 = 86_400_000;
    let text = utc_text(wall_ms);
    match text.split_once(' ') {
        Some((_, time)) if wall_ms / DAY_MS == now_wall_ms / DAY_MS => time.to_owned(),
        _ => text,
    }
}

/// Returns the answer to `tanist report`: first how long clients waited with and without Tanist,
/// then each incident.
pub(crate) fn incidents(view: &IncidentsView, style: Style) -> Text {
    let mut text = wrap(&totals(view), style);
    text.push(&pages(view, style));
    if view.incidents.is_empty() {
        text.push(&wrap(OTHER_LOSSES, style));
        return text;
    }

    let mut table = table(
        style,
        &[
            "incident",
            "time (UTC)",
            "problem",
            "partitions",
            "no writes for",
            "kafka alone",
            "tanist",
        ],
    );

    for one in &view.incidents {
        table.add_row([
            one.id.to_string(),
            utc_minute_text(one.began_wall_ms),
            sentences::problem(one.kind, one.broker),
            partitions_text(one),
            outage_text(one.cost),
            kafka_alone_text(one.cost),
            join_sentences(
                [response_text(one)]
                    .into_iter()
                    .chain(interventions_text(one)),
            ),
        ]);
    }

    text.push(&format!("\n{}\n", table_text(&table)));
    for line in losses(&view.incidents) {
        text.push(&wrap(&line, style));
    }
    if view.has_more {
        text.push(&wrap(
            "The totals cover the whole period, but only its newest incidents are listed. To see \
             older ones, choose an earlier end.",
            style,
        ));
    }

    let basis = text!(
        "\"Kafka alone\" is calculated for broker.session.timeout.ms = {}, unless it was \
         measured. Details: {}",
        view.session_timeout.as_millis(),
        actions::command("tanist why inc-NUMBER")
    );
    text.push(&wrap(&basis, style));
    let has_moved = |report: &&IncidentReport| {
        report.end.is_none() && matches!(report.response, IncidentResponse::MovedLeadership { .. })
    };

    if let Some(IncidentReport { id, broker, .. }) = view.incidents.iter().find(has_moved) {
        text.push(&wrap(
            &text!(
                "To undo the last failover once {broker} works: {}",
                actions::undo(*id)
            ),
            style,
        ));
    }

    text
}

/// Answers "Records lost?" for each incident, in the words of `why`. Incidents without a known loss
/// share a line if their answers differ only in the broker.
fn losses(failures: &[IncidentReport]) -> Vec<String> {
    // Use only the newest failure of each incident: its report includes the losses of the earlier
    // ones.
    let mut seen = BTreeSet::new();
    let mut groups: Vec<Vec<&IncidentReport>> = Vec::new();
    for one in failures.iter().filter(|failure| seen.insert(failure.id)) {
        let alike = groups.iter_mut().find(|group| {
            group
                .first()
                .is_some_and(|first| first.losses == one.losses)
        });
        match alike {
            Some(group) if !one.losses.are_known() => group.push(one),
            _ => groups.push(vec![one]),
        }
    }

    let names = &TopicNames::default();
    let mut lines = Vec::new();
    for group in &groups {
        let answer = match group.as_slice() {
            [] => continue,
            [one] => losses_text(&one.losses, one.broker, names),
            [first, ..] => format!(
                "In each: {}",
                losses_text(&first.losses, "the failed broker", names)
            ),
        };
        let ids = join_and(group.iter().map(|one| one.id));
        lines.push(format!("Records lost in {ids}? {answer}"));
    }

    // A recovery or the alert about lost records is not tied to one broker, so several incidents
    // can report the same loss. Warn the reader if that is possible.
    let with_shared_loss = groups
        .iter()
        .flatten()
        .filter(|one| one.losses.recovery.is_some() || one.losses.alert.is_some());
    if with_shared_loss.count() > 1 {
        lines.push("Incidents that overlap can name the same loss.".to_owned());
    }
    lines.push(OTHER_LOSSES.to_owned());
    lines
}

/// Lists the paging alerts of the period. Unlike the list of incidents, they also cover refused
/// writes, and outages in which no broker failed.
fn pages(view: &IncidentsView, style: Style) -> String {
    let mut table = table(style, &["began (UTC)", "lasted", "paged after", "problem"]);
    for page in &view.pages {
        let lasted = duration_text(page_time(page, view));
        let lasted = if page.ended_wall_ms.is_some() {
            lasted
        } else {
            format!("{lasted}, not over")
        };
        let paged_after = duration_text(Duration::from_millis(
            page.sent_wall_ms.saturating_sub(page.began_wall_ms),
        ));

        table.add_row([
            utc_seconds(page.began_wall_ms),
            lasted,
            paged_after,
            escape(&page.title),
        ]);
    }

    if view.pages.is_empty() {
        String::new()
    } else {
        format!("\n{}\n", table_text(&table))
    }
}

/// Returns how long the problem of a paging alert lasted. If it has not ended, counts until the end
/// of the report's period.
fn page_time(page: &PageReport, view: &IncidentsView) -> Duration {
    let until = view.until_wall_ms.unwrap_or(u64::MAX).min(view.now_wall_ms);
    let end = page.ended_wall_ms.unwrap_or(until);
    Duration::from_millis(end.saturating_sub(page.began_wall_ms))
}

/// Names the consumer groups that an incident affects.
pub fn consumer_groups(view: &GroupsView) -> String {
    const NAMED_MAX: usize = 20;
    let GroupsView {
        groups,
        silent_brokers,
        ..
    } = view;
    let mut text = match view.count {
        0 => "none that Tanist may see".to_owned(),
        count if count <= NAMED_MAX => join_and(groups.iter().map(|group| escape(&group.name))),
        count => {
            let named = join_commas(
                groups
                    .iter()
                    .take(NAMED_MAX)
                    .map(|group| escape(&group.name)),
            );
            format!("{named} and {} more", count - NAMED_MAX)
        }
    };

    if !silent_brokers.is_empty() {
        text.push_str(&format!(
            " (perhaps more, because {} did not respond)",
            join_and(silent_brokers)
        ));
    }

    text
}

/// Sums up a period: how many brokers failed, and how long clients waited with and without Tanist.
pub fn totals(view: &IncidentsView) -> String {
    let asked = view
        .now_wall_ms
        .saturating_sub(u64::try_from(view.since.as_millis()).unwrap_or(u64::MAX));
    let from_wall_ms = view.log_begins_wall_ms.unwrap_or(asked);
    let mut from = time_text(from_wall_ms, view.now_wall_ms);
    if view.log_begins_wall_ms.is_some() {
        from.push_str(" (the start of the audit log)");
    }
    let seconds = view.since.as_secs();
    let mut period = match (
        view.until_wall_ms,
        view.log_begins_wall_ms,
        seconds / 86_400,
    ) {
        (Some(until), Some(begins), _) if until < begins => {
            return format!("Nothing is known about the time before {from}.");
        }
        (Some(until), ..) => format!("From {from} to {}", time_text(until, from_wall_ms)),
        (None, None, days @ 2..) if seconds.is_multiple_of(86_400) => {
            format!("In the last {days} days")
        }
        _ => format!("Since {from}"),
    };
    if let Some(unwatched) = unwatched_text(&view.unwatched) {
        period = format!("{unwatched} {period}, as far as Tanist has watched");
    }
    if !view.unknown.is_empty() {
        let gaps: Vec<String> = view.unknown.iter().copied().map(unknown_period).collect();
        period = format!(
            "{} {period}, as far as audit records are stored",
            gaps.join(" ")
        );
    }
    if !view.left_out.is_empty() {
        period = format!(
            "Incidents without their first audit records are left out, with their paging alerts: \
             {}. Their stored outages still count in the total. {period}, apart from these \
             incidents",
            join_and(&view.left_out)
        );
    }

    let totals = &view.totals;
    let paged = match totals.pages {
        0 => String::new(),
        count => format!(
            " Tanist sent {} about problems that lasted {} in total.",
            count_text(count, "paging alert"),
            duration_text(totals.time_with_pages)
        ),
    };
    let failed = match totals.failures {
        0 if view.writes.is_none() => return format!("{period}, no leader has failed.{paged}"),
        0 => "no leader has failed".to_owned(),
        1 => "brokers have failed once".to_owned(),
        count => format!("brokers have failed {count} times"),
    };

    format!(
        "{period}, {failed}. {}{paged}",
        total_text(view.writes, totals)
    )
}

/// Returns a report about one incident in Markdown, for a post-mortem.
pub fn incident_markdown(story: &IncidentStory) -> String {
    let report = &story.report;
    let mut text = format!(
        "# {}: {}\n\n{}",
        report.id,
        sentences::problem(report.kind, report.broker),
        story.headline
    );
    if !story.reason.is_empty() {
        text.push_str(&format!(" {}", story.reason.plain()));
    }

    if let Some(doubt) = &story.answers.doubt {
        text.push_str(&format!(" {}", markdown_cell(doubt)));
    }
    for (question, answer) in story.answers.with_questions() {
        text.push_str(&format!("\n\n**{question}** {}", markdown_cell(answer)));
    }

    let end = report.end.map_or_else(
        || "still open".to_owned(),
        |end| {
            format!(
                "{} UTC: {}",
                utc_text(end.wall_ms),
                sentences::resolution(end.resolution)
            )
        },
    );

    text.push_str(&format!(
        "\n\
         \n\
         - Began: {} UTC\n\
         - Ended: {end}\n\
         - Partitions that {} led and that needed a new leader: {}\n\
         - Kafka alone: {}\n",
        utc_text(report.began_wall_ms),
        report.broker,
        report.partitions_led,
        kafka_alone_with_source(report.cost),
    ));
    for note in &story.cost_notes {
        text.push_str(&format!("- {note}\n"));
    }

    let stage = |stage: &Stage| {
        vec![
            precise_duration_text(stage.after),
            stage.name.to_owned(),
            stage.text.clone(),
        ]
    };
    push_section(
        &mut text,
        "Failover",
        &["Time", "Stage", "What happened"],
        story.stages.iter().map(stage).collect(),
    );

    let vote = |vote: &VoteText| {
        vec![
            vote.node.to_string(),
            vote.seen.clone(),
            vote.vote.to_owned(),
        ]
    };
    push_section(
        &mut text,
        "How the nodes voted",
        &["Node", "Response from the broker", "Vote"],
        story.votes.iter().map(vote).collect(),
    );

    push_section(
        &mut text,
        "Who could lead",
        &CANDIDATES_HEAD,
        story.choices.cells(),
    );
    for sentence in &story.choices.sentences {
        text.push_str(&format!("\n{}\n", markdown_cell(sentence)));
    }

    let record = |record: &RecordText| {
        vec![
            record.index.to_string(),
            record.at.clone(),
            record.summary.clone(),
        ]
    };

    push_section(
        &mut text,
        "Audit records",
        &["Record", "Time (UTC)", "What happened"],
        story.records.iter().map(record).collect(),
    );
    text
}

/// Appends a heading and a Markdown table, unless there are no rows.
fn push_section(text: &mut String, title: &str, head: &[&str], rows: Vec<Vec<String>>) {
    if rows.is_empty() {
        return;
    }

    text.push_str(&format!(
        "\n## {title}\n\n| {} |\n|{}\n",
        head.join(" | "),
        " --- |".repeat(head.len())
    ));
    for row in rows {
        let cells: Vec<String> = row.iter().map(|cell| markdown_cell(cell)).collect();
        text.push_str(&format!("| {} |\n", cells.join(" | ")));
    }
}

/// Escapes a cell of a Markdown table. Cells contain words of a language model and names from the
/// cluster, which must not become links, images or HTML where the report is pasted.
fn markdown_cell(text: &str) -> String {
    let mut cell = String::new();
    for letter in text.chars() {
        if matches!(letter, '\\' | '|' | '[' | ']' | '<') {
            cell.push('\\');
        }
        cell.push(letter);
    }
    cell
}
