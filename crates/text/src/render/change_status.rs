//! Requested changes for people: how far they are, and which command is next.

use super::review::review_lines;
use std::time::Duration;

use tanist_model::change::{ChangeId, ChangeRecord, ChangeStatus, ChangeSummary, ChangeView, ChangeWait};
use tanist_model::topology::Topology;

use super::Style;
use super::change_effect::{effect_table, worse_text};
use super::changes::{difference, plan_text, refusal_text, request_command};
use super::formatting::{
    TopicNames, bytes_text, count_text, duration_text, escape, join_and, quoted, table, table_text, utc_minute_text,
    wrap,
};
use super::requests::request_text;
use super::sentences;

/// A list shows this many changes.
const LISTED_MAX: usize = 30;

/// Returns one line for each change.
pub(super) fn changes(summaries: &[ChangeSummary], style: Style) -> String {
    if summaries.is_empty() {
        return "no changes: see `tanist change --help`\n".to_owned();
    }
    let mut table = table(style, &["change", "requested (UTC)", "by", "request", "status"]);
    for summary in summaries.iter().take(LISTED_MAX) {
        table.add_row([
            name(summary.id),
            utc_minute_text(summary.requested_wall_ms),
            requester(summary),
            request_text(&summary.request),
            change_status(summary),
        ]);
    }
    let older = match summaries.len().saturating_sub(LISTED_MAX) {
        0 => String::new(),
        older => format!("and {} (all of them: -o json)\n", count_text(older, "older change")),
    };
    format!("{}{older}\nDetails of a change: tanist change show CHANGE\n", table_text(&table))
}

/// Names who has requested a change.
pub fn requester(summary: &ChangeSummary) -> String {
    let by = escape(&summary.by.0);
    if summary.by_assistant { format!("an assistant for {by}") } else { by }
}

/// Returns the plan of a change, how far it is, and what to do next.
pub(super) fn change(view: &ChangeView, style: Style) -> String {
    let mut lines = Vec::new();
    if view.plan.is_about_person() && view.summary.id.is_some() {
        return wrap(&format!("{}: {}", change_line(&view.summary), request_text(&view.summary.request)), style);
    }
    match view.summary.id {
        Some(id) => {
            lines.push(format!("{id}, requested by {}, {}", requester(&view.summary), change_status(&view.summary)))
        }
        None => lines.push("This is only a preview. Nothing was recorded.".to_owned()),
    }
    if view.summary.id.is_none() && view.summary.waits == Some(ChangeWait::ObserveOnly) {
        lines.push(sentences::OBSERVE_ONLY.to_owned());
    }
    if let Some((old, _)) = &view.replaces {
        lines.push(format!("It replaces {old}, whose plan was out of date."));
    }
    if let Some(effect) = view.effect.as_ref().filter(|effect| !effect.worse.is_empty()) {
        lines.push(format!("It has made things worse: {}.", worse_text(effect)));
    }
    lines.extend(view.review.iter().flat_map(|review| review_lines(review)));
    let names = Topology { topics: view.topics.clone(), ..Topology::default() };
    let mut text: String = lines.iter().map(|line| wrap(line, style)).collect();
    if let Some((_, old)) = &view.replaces {
        text.push_str(&difference(old, &view.plan, &names, style));
    }
    text.push('\n');
    text.push_str(&plan_text(&view.plan, view.summary.id, &names, style));
    match &view.effect {
        Some(effect) => text.push_str(&format!("\n{}", effect_table(&view.plan.preview, effect, style))),
        None if view.plan.request.demotes_or_promotes() => {}
        None if view.summary.status == ChangeStatus::Done && view.plan.tanist_setting().is_none() => {
            let line = "Tanist measures the effect some minutes after the end, if nothing else happens meanwhile.";
            text.push_str(&format!("\n{}", wrap(line, style)));
        }
        None => {}
    }
    let next = view.summary.id.map(|id| next_commands(id, view)).unwrap_or_default();
    if !next.is_empty() {
        text.push('\n');
        text.extend(next.iter().map(|line| wrap(line, style)));
    }
    text
}

/// Says how far a change is, and how to see more.
pub(super) fn open_change(summary: &ChangeSummary) -> String {
    let name = name(summary.id);
    format!("{}: {} Details: tanist change show {name}", change_line(summary), request_text(&summary.request))
}

/// Returns how far a change is, in one line.
pub fn change_line(summary: &ChangeSummary) -> String {
    format!("{} {}", name(summary.id), change_status(summary))
}

fn name(id: Option<ChangeId>) -> String {
    id.map_or_else(|| "preview".to_owned(), |id| id.to_string())
}

/// Says how far a change is: "is running; 3 of 12 partitions are copied".
pub fn change_status(change: &ChangeSummary) -> String {
    let copied =
        change.copying.map(|(left, total)| format!("; {} of {total} partitions are copied", total - left.min(total)));
    let copied = copied.unwrap_or_default();
    let slower = change.throttle_bytes_per_s.map_or_else(String::new, |rate| {
        format!(", at most {}/s per broker because other replicas have fallen behind", bytes_text(rate))
    });
    let copies_on = match &change.waits {
        None => "",
        Some(ChangeWait::ObserveOnly) => ", but copying continues, because Tanist only observes",
        Some(_) => ", but copying continues until somebody runs `tanist resume`",
    };
    let newer = change.replaced_by.map(|newer| format!(" {newer} replaces it.")).unwrap_or_default();
    match &change.status {
        ChangeStatus::AwaitingApproval { .. } => {
            let approved = match change.approvals.len() {
                0 => String::new(),
                _ => format!("; {} approved it", join_and(change.approvals.iter().map(|person| escape(&person.0)))),
            };
            format!("waits for the approval of {}{approved}", sentences::people(change.approvals_needed))
        }
        ChangeStatus::Running => {
            let left = change.seconds_left.map(|seconds| duration_text(Duration::from_secs(seconds)));
            let left = left.map(|left| format!(", about {left} left")).unwrap_or_default();
            match &change.waits {
                None => format!("is running{copied}{left}{slower}"),
                Some(ChangeWait::ObserveOnly) => format!("waits, because Tanist only observes{copied}"),
                Some(ChangeWait::TanistPaused) => format!("waits until somebody runs `tanist resume`{copied}"),
                Some(ChangeWait::OtherChange(other)) => format!("waits until {other} has ended"),
                Some(ChangeWait::Held(why)) => {
                    format!("waits: {}{copied}", sentences::inaction(why, &TopicNames::default()))
                }
            }
        }
        ChangeStatus::Paused { by, reason } => {
            format!("is paused by {} ({}){copies_on}{copied}", escape(&by.0), quoted(reason))
        }
        ChangeStatus::Done => "is done".to_owned(),
        ChangeStatus::Rejected { by, reason } => {
            format!("was rejected by {} ({}){copies_on}", escape(&by.0), quoted(reason))
        }
        ChangeStatus::Expired => format!("has expired, because too few people approved it in time{newer}"),
        ChangeStatus::OutOfDate { .. } | ChangeStatus::Failed { .. } => {
            format!("has stopped: {}{newer}", why_stopped(&change.status))
        }
    }
}

/// Returns why a change has ended too early.
pub(super) fn why_stopped(status: &ChangeStatus) -> String {
    match status {
        ChangeStatus::OutOfDate { why } => refusal_text(why),
        ChangeStatus::Failed { step, kafka_message: Some(message), .. } => {
            format!("Kafka refused step {step}: {}", escape(message))
        }
        ChangeStatus::Failed { step, refusal, .. } => {
            let why = refusal.map_or_else(|| "Kafka did not answer".to_owned(), sentences::refusal);
            format!("step {step} failed: {why}")
        }
        _ => String::new(),
    }
}

fn next_commands(id: ChangeId, view: &ChangeView) -> Vec<String> {
    let end = || format!("End it: tanist reject {id} --reason TEXT");
    match &view.summary.status {
        ChangeStatus::AwaitingApproval { .. } => {
            vec![format!("Start it: tanist approve {id}"), format!("Reject it: tanist reject {id} --reason TEXT")]
        }
        ChangeStatus::Running => vec![
            format!("Progress: tanist change show {id}"),
            format!("Stop copying for a while: tanist change pause {id} --reason TEXT"),
            end(),
        ],
        ChangeStatus::Paused { .. } => vec![format!("Continue: tanist change resume {id}"), end()],
        ChangeStatus::Failed { .. } => vec![format!("What happened: tanist audit list --incident {id}")],
        ChangeStatus::Done if view.plan.can_undo() => vec![format!("Undo it: tanist change undo {id}")],
        ChangeStatus::Expired | ChangeStatus::OutOfDate { .. } => {
            vec![format!("Request it again: {}", request_command(&view.plan.request))]
        }
        ChangeStatus::Done | ChangeStatus::Rejected { .. } => Vec::new(),
    }
}

/// Says what a record tells about a change.
pub fn change_record(record: &ChangeRecord) -> String {
    match record {
        ChangeRecord::Requested { plan, by, .. } => {
            format!("{} requested a change: {}", escape(&by.0), request_text(&plan.request))
        }
        ChangeRecord::Approved { by, .. } => format!("{} approved the change", escape(&by.0)),
        ChangeRecord::StatusChanged { status, by, .. } => match (status, by) {
            (ChangeStatus::Running, Some(by)) => format!("{} resumed the change", escape(&by.0)),
            (ChangeStatus::Running, _) => "the change continues".to_owned(),
            (ChangeStatus::AwaitingApproval { .. }, _) => {
                "the language model doubts the change, so a person decides".to_owned()
            }
            (ChangeStatus::Paused { by, reason }, _) => {
                format!("{} paused the change: {}", escape(&by.0), quoted(reason))
            }
            (ChangeStatus::Rejected { by, reason }, _) => {
                format!("{} rejected the change: {}", escape(&by.0), quoted(reason))
            }
            (ChangeStatus::Done, _) => "the change is done".to_owned(),
            (ChangeStatus::Expired, _) => "the change has expired".to_owned(),
            (ChangeStatus::OutOfDate { why }, _) => format!("the change has stopped: {}", refusal_text(why)),
            (ChangeStatus::Failed { step, .. }, _) => format!("the change has stopped at step {step}"),
        },
        ChangeRecord::Began { .. } => "the change begins".to_owned(),
        ChangeRecord::Measured { effect } if effect.worse.is_empty() => "the change has made nothing worse".to_owned(),
        ChangeRecord::Measured { effect } => format!("the change has made things worse: {}", worse_text(effect)),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use expect_test::expect;

    use super::*;
    use tanist_model::change::{BalanceGoal, ChangePlan, ChangePreview, ChangeRequest};
    use tanist_model::ids::Person;
    use tanist_model::plan::Risk;

    fn view(status: ChangeStatus, waits: Option<ChangeWait>) -> ChangeView {
        let request = ChangeRequest::Balance { what: BalanceGoal::Replicas, bytes_max: None };
        let plan = ChangePlan {
            request: request.clone(),
            risk: Risk::Costly,
            steps: Vec::new(),
            finally: None,
            preview: ChangePreview::default(),
            warnings: Vec::new(),
        };
        let summary = ChangeSummary {
            status,
            seconds_left: Some(60),
            copying: Some((9, 12)),
            waits,
            ..ChangeSummary::sample(request)
        };
        ChangeView {
            summary,
            plan: Arc::new(plan),
            replaces: None,
            topics: BTreeMap::new(),
            effect: None,
            review: None,
        }
    }

    #[test]
    fn change_shows_how_to_pause_continue_and_end_it() {
        let paused = ChangeStatus::Paused { by: Person("ada".to_owned()), reason: "too slow".to_owned() };
        let views = [view(ChangeStatus::Running, None), view(paused, Some(ChangeWait::TanistPaused))];
        expect![[r#"
            chg-31, requested by ada, is running; 3 of 12 partitions are copied, about 1 min left

            Balance the replicas.

              costs   copies no data
              undo    tanist change undo chg-31

            Progress: tanist change show chg-31
            Stop copying for a while: tanist change pause chg-31 --reason TEXT
            End it: tanist reject chg-31 --reason TEXT

            chg-31, requested by ada, is paused by ada ("too slow"), but copying continues until somebody runs
              `tanist resume`; 3 of 12 partitions are copied

            Balance the replicas.

              costs   copies no data
              undo    tanist change undo chg-31

            Continue: tanist change resume chg-31
            End it: tanist reject chg-31 --reason TEXT
        "#]]
        .assert_eq(&views.map(|view| change(&view, Style::plain(100))).join("\n"));
    }
}
