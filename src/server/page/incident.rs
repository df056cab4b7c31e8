//! The page `Incidents`: the incident that a link names, or else the current or newest one, and the
//! list of earlier incidents.

use std::time::Duration;

use axum::http::Uri;
use maud::{Markup, html};

use super::controls::{with_code, with_controls};
use super::decisions;
use super::frame::Tab;
use super::partitions::{count_link, only};
use super::parts::{self, Sign, broker_link, dot};
use super::site::{Page, PageError, Site, parameter};
use crate::server::access::Visitor;
use tanist_model::answer::audit::AuditEntry;
use tanist_model::answer::incident::{
    IncidentReport, IncidentResponse, IncidentsView, PresentLeaders,
};
use tanist_model::answer::replication::PartitionView;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::{IncidentView, PlanView, StatusView};
use tanist_model::audit::record::finding_of;
use tanist_model::basics::ids::{IncidentId, RecordIndex};
use tanist_model::basics::moment::Moment;
use tanist_model::failover::outlook::{BrokerFailure, Outage};
use tanist_model::operator::audit_search::AuditSearch;
use tanist_model::operator::query::{PartitionPage, PartitionQuery};
use tanist_model::operator::request::RequestBody;
use tanist_model::settings::mode::Mode;
use tanist_text::render::failover::choices::CANDIDATES_HEAD;
use tanist_text::render::{
    self, IncidentStory, Stage, WaitedFor, incident_markdown, incident_story, kafka_alone_text,
    outage_text, response_text,
};

/// How far back the list of incidents goes.
const LISTED_SINCE: Duration = Duration::from_secs(365 * 86_400);
const LISTED_MAX: u32 = 20;

/// The limit of audit records in each query for an incident's page. A failover has fewer than ten,
/// and later ones mostly repeat why Tanist waits.
const RECORDS_MAX: u32 = 200;

/// One failure of an incident. A broker can fail again before its incident ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Failure {
    id: IncidentId,
    /// `None` means the last failure.
    began_wall_ms: Option<u64>,
}

impl Failure {
    /// Reads an address such as `/incidents/inc-17?began=1800000000000`.
    pub(super) fn at(id: &str, uri: &Uri) -> Option<Self> {
        Some(Self {
            id: id.parse().ok()?,
            began_wall_ms: parameter(uri, "began").and_then(|text| text.parse().ok()),
        })
    }
}

/// Returns the address of a failure's page, or of a file below it.
fn address(report: &IncidentReport, file: &str) -> String {
    format!(
        "/incidents/{}{file}?began={}",
        report.id, report.began_wall_ms
    )
}

pub(super) async fn page(
    site: &Site,
    status: &StatusView,
    failure: Option<Failure>,
) -> Result<Page, PageError> {
    let list = list(site).await?;
    let hurts = |open: &&IncidentView| {
        status
            .impacts
            .iter()
            .any(|impact| impact.down.contains(&open.broker))
    };
    let open = status
        .incidents
        .iter()
        .min_by_key(|open| (!hurts(open), open.open_for))
        .map(|open| open.id);

    let Some(id) = failure
        .map(|failure| failure.id)
        .or(open)
        .or_else(|| list.incidents.first().map(|newest| newest.id))
    else {
        return Ok(without_incidents(status, &list));
    };

    let failure = failure.unwrap_or(Failure {
        id,
        began_wall_ms: None,
    });
    let story = story(site, failure, status.now_wall_ms, list.session_timeout).await?;
    let plans = decisions::waiting_plans(site, status).await;
    let mut parts = vec![
        verdict(&story, status, &plans, &site.visitor),
        answers(&story),
        race(&story),
        details(&story),
    ];
    parts.push(consumer_groups(
        site.ask(RequestBody::ConsumerGroups { incident: id }).await,
    ));
    parts.push(html! { div.sections id="choices" { (choices(&story)) } });
    parts.push(records(&story));
    parts.push(html! { section.part id="earlier" { (incidents(&list, &story.report)) } });
    let title = format!("{id}: {}", story.problem);
    Ok(Page {
        title,
        tab: Tab::Incidents,
        parts,
    })
}

pub(super) async fn list(site: &Site) -> Result<Box<IncidentsView>, PageError> {
    match site
        .ask(RequestBody::Incidents {
            since: Moment::Ago(LISTED_SINCE),
            until: None,
            limit: LISTED_MAX,
        })
        .await
    {
        OperatorResponse::Incidents(view) => Ok(view),
        other => Err(PageError::Unanswered(Box::new(other))),
    }
}

async fn story(
    site: &Site,
    Failure { id, began_wall_ms }: Failure,
    now_wall_ms: u64,
    session_timeout: Duration,
) -> Result<IncidentStory, PageError> {
    // With `from`, the oldest records come first. The first ones contain the failover.
    let list = RequestBody::AuditList(Box::new(AuditSearch {
        incident: Some(id),
        from: Some(RecordIndex(1)),
        ..AuditSearch::newest(RECORDS_MAX)
    }));
    let mut entries: Vec<AuditEntry> = match site.ask(list).await {
        OperatorResponse::Records(oldest) => oldest.entries,
        other => return Err(PageError::Unanswered(Box::new(other))),
    };

    // Also read the incident's newest records. They contain the last failure, and say whether the
    // incident has ended.
    let newest = RequestBody::AuditList(Box::new(AuditSearch {
        incident: Some(id),
        ..AuditSearch::newest(RECORDS_MAX)
    }));
    if let OperatorResponse::Records(newest) = site.ask(newest).await {
        let last = entries.last().map(|entry| entry.index);
        entries.extend(
            newest
                .entries
                .into_iter()
                .filter(|entry| last.is_none_or(|last| entry.index > last)),
        );
        entries.sort_by_key(|entry| entry.index);
    }

    // Also read the records that follow the start of this incident, because other incidents can
    // move the same partitions. An incident's ID is the index of its first audit record.
    let since = RequestBody::AuditList(Box::new(AuditSearch {
        from: Some(RecordIndex(id.0)),
        ..AuditSearch::newest(RECORDS_MAX)
    }));
    let others = match site.ask(since).await {
        OperatorResponse::Records(others) => others.entries,
        other => return Err(PageError::Unanswered(Box::new(other))),
    };

    let partitions = partitions_of_broker(site, &entries).await;
    let present = partitions
        .as_deref()
        .map_or(PresentLeaders::Unknown, PresentLeaders::InList);
    incident_story(
        &entries,
        &others,
        began_wall_ms,
        present,
        now_wall_ms,
        session_timeout,
    )
    .ok_or(PageError::NoIncident(id))
}

/// Returns the first page of the partitions that have a replica on the broker of an incident.
async fn partitions_of_broker(site: &Site, entries: &[AuditEntry]) -> Option<Vec<PartitionView>> {
    let broker = finding_of(&entries.first()?.record.body)?.broker;
    let query = PartitionQuery {
        page: PartitionPage::After(None),
        ..only(|filter| filter.broker = Some(broker))
    };
    match site.ask(RequestBody::Partitions(query)).await {
        OperatorResponse::Partitions(view) => Some(view.partitions),
        _ => None,
    }
}

/// Returns a report about an incident as Markdown.
pub(super) async fn markdown(site: &Site, failure: Failure) -> Result<String, PageError> {
    let IncidentsView {
        now_wall_ms,
        session_timeout,
        ..
    } = *list(site).await?;
    let story = story(site, failure, now_wall_ms, session_timeout).await?;

    let mut text = incident_markdown(&story);
    if let Some(missing) = site.missing.get() {
        let notices = render::missing_audit_records(missing).join(" ");
        text.push_str(&format!("\n{notices}\n"));
    }
    Ok(text)
}

fn verdict(
    story: &IncidentStory,
    status: &StatusView,
    plans: &[PlanView],
    visitor: &Visitor,
) -> Markup {
    let IncidentReport {
        id, end, response, ..
    } = &story.report;
    let acted = matches!(response, IncidentResponse::MovedLeadership { .. });
    let sign = match (end, acted) {
        (Some(_), _) => Sign::Good,
        (None, true) => Sign::Waiting,
        (None, false) => Sign::Warning,
    };

    let now = render::overview(status, None, &[])
        .incidents
        .into_iter()
        .find(|open| open.id == *id && end.is_none());
    let began = render::time_text(story.report.began_wall_ms, status.now_wall_ms);
    let more = html! {
        @if let Some(doubt) = &story.answers.doubt { b { (doubt) } " " }
        (id) ", began at " (began) ". "
        @if let Some(who) = render::interventions_text(&story.report) { (who) ". " }
        @if !story.reason.is_empty() { (with_controls(&story.reason, visitor)) " " }
        @match (end, &now) {
            (Some(end), _) => {
                "It ended at " (render::time_text(end.wall_ms, status.now_wall_ms)) "."
            },
            (None, Some(open)) => {
                @if story.reason.is_empty() { (with_controls(&open.done, visitor)) }
                @if let Some(to_do) = &open.to_do { " " b { (super::controls::with_code(to_do)) } }
            },
            (None, None) => {},
        }
    };

    let responds = status
        .brokers
        .iter()
        .any(|broker| broker.id == story.report.broker && broker.responds());
    let undo = RequestBody::Undo { incident: *id };
    let waiting = now.as_ref().and_then(|open| open.plan);
    let actions = html! {
        a.button href=(address(&story.report, "/report.md")) { "Report" } " "
        @if let Some(plan) = plans.iter().find(|plan| Some(plan.digest) == waiting) {
            (decisions::forms(visitor, plan))
        }
        @if end.is_none() && acted && responds && story.report.partitions_led > 0 {
            (parts::button(visitor, &undo, &format!("Let {} lead now", story.report.broker), false))
        }
    };

    parts::verdict_with(sign, &story.headline, &more, &actions)
}

fn answers(story: &IncidentStory) -> Markup {
    let [first @ .., (how_long, downtime)] = story.answers.with_questions();
    html! {
        dl.answers id="answers" {
            @for (question, answer) in first { div { dt { (question) } " " dd { (answer) } } }
            div {
                dt { (how_long) } " "
                dd { (downtime) @for note in &story.cost_notes { " " (note) } }
            }
        }
    }
}

/// Compares the failover with what Kafka does alone, and shows each stage on an enlarged scale.
fn race(story: &IncidentStory) -> Markup {
    let nothing = html! { div id="race" hidden {} };
    let Some(cost) = story.report.cost else {
        return nothing;
    };
    let (name, with, gain, measured) = match story.report.response {
        IncidentResponse::MovedLeadership { .. } => (
            "With Tanist",
            cost.writes.definite(),
            cost.gain(),
            story.stages.as_slice(),
        ),
        _ => (
            "In mode auto (calculated)",
            cost.in_mode_auto,
            None,
            &[][..],
        ),
    };

    // Show no gain if the broker left its connections open. Its clients then waited for their own
    // timeouts, however fast the failover was.
    let gain = if cost.left_clients_waiting {
        None
    } else {
        gain
    };

    // Do not compare with Kafka alone if some partitions had too few working replicas. No new
    // leader could help them, so Tanist is no faster.
    let alone = if cost.beyond_help == 0 {
        cost.kafka_alone
    } else {
        None
    };
    let has_totals = alone.is_some() || with.is_some();
    if !has_totals && story.stages.is_empty() {
        return nothing;
    }

    let approval = match story.report.response {
        IncidentResponse::MovedLeadership { .. } => cost.approval,
        _ => Duration::ZERO,
    };
    let scale = Scale::of(&[cost.kafka_alone, with.map(Outage::About)]);
    html! {
        figure.race id="race" aria-label="From the last sign of life until writes work" {
            @if has_totals { (scale.axis()) }
            @if let Some(alone) = alone { (kafka_alone(alone, story.session_timeout, &scale)) }
            @if let Some(with) = with {
                (with_tanist(name, &shares(measured, with, approval, cost.beyond_help), gain, &scale))
            }
            @if !story.stages.is_empty() { (stages(&story.stages, has_totals.then_some(&scale))) }
        }
    }
}

/// The row for Kafka alone. Kafka never notices some failures.
fn kafka_alone(alone: Outage, session_timeout: Duration, scale: &Scale) -> Markup {
    let note = match alone {
        Outage::About(_) => format!(
            "Calculated for a session timeout of {} s.",
            session_timeout.as_secs_f64()
        ),
        Outage::Measured(_) => "Measured, because Tanist did not end the outage.".to_owned(),
        Outage::UntilRepaired => "Clients wait until the broker is repaired.".to_owned(),
    };
    let width = alone
        .time()
        .map_or_else(|| "100%".to_owned(), |time| scale.percent(time));

    html! {
        div.row.total {
            b.at { (alone.time().map_or_else(|| "no end".to_owned(), render::duration)) }
            " " div { b { "Kafka alone" } " " p { (note) } }
            " " svg.lane aria-hidden="true" {
                rect fill="url(#hatch)" width=(width) height="100%" {}
            }
        }
    }
}

/// A part of the time without writes.
struct Share {
    name: &'static str,
    /// The CSS class of its bar.
    class: &'static str,
    time: Duration,
}

/// Splits the time without writes by whom clients waited for: Tanist, a person, Kafka or a repair.
/// Only the stages of the failover are attributed to Tanist. `approval` is the wait for a person, and
/// `beyond_help` the number of partitions that had too few replicas for any new leader to help.
fn shares(stages: &[Stage], total: Duration, approval: Duration, beyond_help: u32) -> Vec<Share> {
    let mut tanist = Duration::ZERO;
    let mut person = Duration::ZERO;
    let mut kafka = Duration::ZERO;
    let mut last = Duration::ZERO;
    if stages.is_empty() {
        person = approval.min(total);
        last = person;
    }
    for stage in stages {
        // Writes can work again before the last stage.
        let after = stage.after.min(total);
        let waited = after.saturating_sub(last);
        match stage.waited_for {
            WaitedFor::Tanist => tanist += waited,
            WaitedFor::Person => person += waited,
            WaitedFor::Kafka => kafka += waited,
        }
        last = last.max(after);
    }

    // Name the time that no stage covers. There are no stages at all in a forecast, or if another
    // incident's plan has failed this broker over.
    let (rest, class) = match (stages, beyond_help) {
        ([], 0) => ("Failover", "did"),
        ([], _) => ("Failover and wait for a repair", "lost"),
        (_, 0) => ("Afterwards", "lost"),
        (_, _) => ("Wait for a repair", "lost"),
    };

    [
        ("Tanist", "did", tanist),
        ("Approval", "used", person),
        ("Kafka", "used", kafka),
        (rest, class, total.saturating_sub(last)),
    ]
    .into_iter()
    .map(|(name, class, time)| Share { name, class, time })
    .collect()
}

fn with_tanist(name: &str, shares: &[Share], gain: Option<Duration>, scale: &Scale) -> Markup {
    let total: Duration = shares.iter().map(|share| share.time).sum();
    let begins = shares.iter().scan(Duration::ZERO, |end, share| {
        Some(std::mem::replace(end, *end + share.time))
    });
    let shown: Vec<(&Share, Duration)> = shares
        .iter()
        .zip(begins)
        .filter(|(share, _)| share.time.as_millis() > 0)
        .collect();

    html! {
        div.row.total {
            b.at { (render::duration(total)) }
            " " div { b { (name) } " "
                p.legend { @for (share, _) in &shown {
                    span {
                        svg.bar.thick aria-hidden="true" {
                            rect class=(share.class) width="100%" height="100%" {}
                        }
                        " " (share.name) " " (render::duration(share.time))
                    }
                    " "
                } }
            }
            " " svg.lane aria-hidden="true" {
                @for (share, begin) in &shown {
                    rect class=(share.class) x=(scale.percent(*begin))
                        width=(scale.percent(share.time)) height="100%" {}
                }
                text x=(scale.percent_after(total)) y="50%" {
                    @if let Some(gain) = gain { (render::duration(gain)) " sooner" }
                }
            }
        }
    }
}

/// Each stage of the failover, with the time that passed before it.
fn stages(stages: &[Stage], totals: Option<&Scale>) -> Markup {
    let last = stages.last().map(|stage| stage.after).unwrap_or_default();
    let scale = Scale::of(&[Some(Outage::About(last))]);
    let begins = stages.iter().scan(Duration::ZERO, |before, stage| {
        Some(std::mem::replace(before, stage.after))
    });

    // The wedge shows which part of the upper scale is enlarged.
    let enlarged = totals.map(|totals| totals.tenths(scale.step.saturating_mul(COLUMNS)) / 10);
    html! {
        @if let Some(percent) = enlarged {
            svg.lens viewBox="0 0 100 10" preserveAspectRatio="none" aria-hidden="true" {
                path d={ "M0 0H" (percent) "L100 10H0z" } {}
            }
        }
        (scale.axis())
        ol {
            @for (stage, begin) in stages.iter().zip(begins) {
                li.row {
                    b.at { (render::duration(stage.after)) }
                    " " div { b { (stage.name) } " " p { (stage.text) } }
                    " " svg.lane aria-hidden="true" {
                        @let waited_for_tanist = stage.waited_for == WaitedFor::Tanist;
                        rect class=(if waited_for_tanist { "did" } else { "used" })
                            x=(scale.percent(begin))
                            width=(scale.percent(stage.after.saturating_sub(begin)))
                            height="100%" {}
                    }
                }
            }
        }
    }
}

/// The columns of a time scale.
const COLUMNS: u32 = 5;

/// A time scale with round numbers.
pub(crate) struct Scale {
    /// The time of one column.
    pub(crate) step: Duration,
}

impl Scale {
    /// Returns the smallest scale on which all times fit.
    fn of(times: &[Option<Outage>]) -> Self {
        // An outage without an end is drawn across the whole scale. Treat it as 10 s, so that
        // Tanist's bar stays short beside it.
        let longest = times
            .iter()
            .flatten()
            .map(|outage| outage.time().unwrap_or(Duration::from_secs(10)));
        let longest = longest
            .max()
            .unwrap_or_default()
            .max(Duration::from_millis(5));

        let steps = (0..)
            .map(|power| 10_u64.saturating_pow(power))
            .flat_map(|unit| [unit, 2 * unit, 5 * unit]);
        let fits = |step: &Duration| longest <= step.saturating_mul(COLUMNS);
        Self {
            step: steps
                .map(Duration::from_millis)
                .find(fits)
                .unwrap_or(longest),
        }
    }

    /// Returns the position of a time, in tenths of a percent.
    fn tenths(&self, time: Duration) -> u128 {
        let whole = self.step.saturating_mul(COLUMNS).as_micros().max(1);
        (time.as_micros().saturating_mul(1000) / whole).min(1000)
    }

    pub(crate) fn percent(&self, time: Duration) -> String {
        let tenths = self.tenths(time);
        format!("{}.{}%", tenths / 10, tenths % 10)
    }

    /// Returns where a label after a bar begins.
    pub(crate) fn percent_after(&self, time: Duration) -> String {
        format!("{}%", self.tenths(time) / 10 + 2)
    }

    pub(crate) fn axis(&self) -> Markup {
        let (unit, unit_ms) = if self.step < Duration::from_secs(1) {
            ("ms", 1)
        } else {
            ("s", 1000)
        };
        html! {
            div.axis aria-hidden="true" { ol {
                li { "0\u{a0}" (unit) }
                @for column in 1..COLUMNS {
                    li { (self.step.saturating_mul(column).as_millis() / unit_ms) }
                }
            } }
        }
    }
}

fn details(story: &IncidentStory) -> Markup {
    html! {
        div.halves id="details" {
            section.part {
                (parts::heading("How the nodes voted", "More than half of them must agree."))
                @if let Some(signs) = &story.signs { p { (signs) } }
                table.table {
                    thead { tr {
                        th scope="col" { "Node" }
                        th scope="col" { "Response from " (story.report.broker) }
                        th scope="col" { "Vote" }
                    } }
                    tbody { @for vote in &story.votes {
                        tr {
                            th scope="row" { (vote.node) }
                            td { (dot(vote.reachability)) " " (vote.seen) }
                            td { (vote.vote) }
                        }
                    } }
                }
            }
            @if let Some(plan) = &story.plan {
                section.part {
                    header { h2 { "Plan " (plan.digest.short()) } }
                    dl.facts {
                        dt { "Steps" } dd { @for step in &plan.steps { p { (step) } } }
                        dt { "Risk" } dd { (plan.risk) }
                        dt { "Guard" } dd { (with_code(&plan.guard)) }
                    }
                }
            }
        }
        @if let Some(plan) = &story.plan {
            @if !plan.review.is_empty() {
                section.part {
                    header { h2 { "Review" } }
                    @for line in &plan.review { p { (line) } }
                }
            }
        }
    }
}

/// Names the consumer groups that read the topics which an incident has affected.
fn consumer_groups(answer: OperatorResponse) -> Markup {
    html! { section.part id="groups" { @if let OperatorResponse::Groups(view) = answer {
        header { h2 { "Consumer groups that read the affected topics" } }
        p { (render::consumer_groups(&view)) }
    } } }
}

fn choices(story: &IncidentStory) -> Markup {
    let choices = &story.choices;
    let [broker, rack, numbers @ .., result] = CANDIDATES_HEAD;
    html! {
        @if !choices.rows.is_empty() { section.part {
            header { h2 { "Who could lead" } }
            @if !matches!(story.report.response, IncidentResponse::MovedLeadership { .. }) {
                p { "This is only Tanist's plan. It has not confirmed these leaders." }
            }
            table.table {
                thead { tr {
                    th scope="col" { (broker) }
                    th.wide scope="col" { (rack) }
                    @for name in numbers { th.num scope="col" { (name) } }
                    th scope="col" { (result) }
                } }
                tbody { @for (broker, [rack, numbers @ .., result]) in &choices.rows { tr {
                    th scope="row" { (broker_link(*broker)) }
                    td.wide { (rack) }
                    @for number in numbers { td.num { (number) } }
                    td { (result) }
                } } }
            }
            @for sentence in &choices.sentences { p { (sentence) } }
        } }
    }
}

fn records(story: &IncidentStory) -> Markup {
    html! {
        section.part id="records" {
            header {
                div {
                    h2 { "Audit records" } " "
                    p { code { "tanist audit verify" } " detects changed records." }
                }
            }
            (super::audit::records(&story.records))
        }
    }
}

/// The list of incidents.
fn incidents(view: &IncidentsView, current: &IncidentReport) -> Markup {
    let is_current = |one: &IncidentReport| address(one, "") == address(current, "");
    html! {
        header {
            div {
                h2 { (if view.has_more { "Newest incidents" } else { "All incidents" }) } " "
                p { (render::totals(view)) }
            }
        }
        table.table {
            thead { tr {
                th scope="col" { "Incident" }
                th scope="col" { "Began" }
                th scope="col" { "Broker" }
                th.wider scope="col" { "Finding" }
                th.num scope="col" { "No writes for" }
                th.num.wide scope="col" { "Kafka alone" }
                th.wider scope="col" { "Tanist" }
            } }
            tbody { @for one in &view.incidents { tr {
                th scope="row" {
                    a href=(address(one, "")) aria-current=[is_current(one).then_some("true")] {
                        (one.id)
                    }
                }
                td.nowrap { (render::time_text(one.began_wall_ms, view.now_wall_ms)) }
                td { (broker_link(one.broker)) }
                td.wider { code { (one.kind) } }
                td.num { (outage_text(one.cost)) }
                td.num.wide { (kafka_alone_text(one.cost)) }
                td.wider { (response_text(one)) }
            } } }
        }
    }
}

/// The page before the first incident. It shows what Tanist would do if a broker failed.
fn without_incidents(status: &StatusView, list: &IncidentsView) -> Page {
    let session_timeout = list.session_timeout;
    let mode = match status.mode {
        Mode::Observe => "Tanist only records what it would do, because its mode is observe.",
        Mode::Approve => "If a broker fails, Tanist makes a plan and waits for your approval.",
        Mode::Auto => "If a broker fails, Tanist gives its partitions to other brokers.",
    };
    let (sign, headline) = if list.unknown.is_empty() {
        (Sign::Good, "No incident yet.")
    } else {
        (Sign::Unknown, "No incident in the stored audit records.")
    };
    let mut parts = vec![parts::verdict(sign, headline, mode)];
    if let Some(busiest) = status
        .brokers
        .iter()
        .max_by_key(|broker| broker.partitions_led)
    {
        let partitions = u64::from(busiest.replicas);
        let alone = BrokerFailure::Crash.outage_without_tanist(partitions, session_timeout);
        let with = BrokerFailure::crash_with_tanist(partitions);
        let gain = alone.time().and_then(|alone| alone.checked_sub(with));
        let scale = Scale::of(&[Some(alone)]);
        parts.push(html! {
            section.part id="forecast" {
                header { div {
                    h2 { "If " (busiest.id) " crashed now" } " "
                    p {
                        "It leads "
                        (count_link(
                            busiest.partitions_led,
                            &only(|filter| filter.leader = Some(busiest.id)),
                        ))
                        " partitions, and no other broker leads more."
                    }
                } }
                figure.race aria-label={ "Forecast for a crash of " (busiest.id) } {
                    (scale.axis())
                    (kafka_alone(alone, session_timeout, &scale))
                    (with_tanist("With Tanist in mode auto", &shares(&[], with, Duration::ZERO, 0), gain, &scale))
                }
            }
        });
    }

    Page {
        title: "No incident yet".to_owned(),
        tab: Tab::Incidents,
        parts,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_stages_count_as_the_time_of_tanist() {
        let stages = [(3_000, WaitedFor::Tanist), (3_300, WaitedFor::Kafka)];
        let stages = stages.map(|(after_ms, waited_for)| Stage {
            after: Duration::from_millis(after_ms),
            waited_for,
            name: "",
            text: String::new(),
        });
        let check = |stages: &[Stage], total_ms, beyond_help, expected: &[(&str, u128)]| {
            let total = Duration::from_millis(total_ms);
            let found: Vec<_> = shares(stages, total, Duration::ZERO, beyond_help)
                .iter()
                .map(|share| (share.name, share.time.as_millis()))
                .filter(|(_, time_ms)| *time_ms > 0)
                .collect();
            assert_eq!(found, expected);
        };

        let [tanist, kafka] = [("Tanist", 3_000), ("Kafka", 300)];
        let repair = ("Wait for a repair", 148_700);
        check(&stages, 152_000, 3, &[tanist, kafka, repair]);
        check(&stages, 4_000, 0, &[tanist, kafka, ("Afterwards", 700)]);
        check(&stages, 3_100, 0, &[tanist, ("Kafka", 100)]);
        check(&[], 9_000, 3, &[("Failover and wait for a repair", 9_000)]);

        // The plan of another incident has waited for a person.
        let joint = shares(&[], Duration::from_secs(10), Duration::from_secs(9), 0);
        let times = joint.iter().map(|share| (share.name, share.time.as_secs()));
        let times: Vec<_> = times.filter(|(_, time_s)| *time_s > 0).collect();
        assert_eq!(times, [("Approval", 9), ("Failover", 1)]);
    }
}
