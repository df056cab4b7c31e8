//! Turns the commands in Tanist's sentences into links and buttons.
//!
//! Alerts, advice and refusals are worded once, for the command line. The page reads each command in them with the parser of
//! the command line, so a button does what the command would do. A button for a change first shows its plan.

use std::ops::Range;

use maud::{Markup, html};

use super::{groups, partitions, parts};
use crate::commands::arguments::read_request;
use crate::server::access::Visitor;
use tanist_model::change::ChangeCommand;
use tanist_model::operator::RequestBody;
use tanist_text::render::formatting::{end_of_command, join_and};
use tanist_text::render::request_text;

/// What the page offers instead of a command.
enum Control {
    Link { address: String, label: String },
    Button { request: RequestBody, label: String },
}

/// Returns sentences with a link or a button for each command. If the visitor may not send it, it stays a command.
pub(super) fn with_controls(text: &str, visitor: &Visitor) -> Markup {
    replace_commands(text, Some(visitor))
}

/// Returns sentences with their commands as code. Use it if the text can repeat a part of the page's address: a link from
/// another site must not choose a button.
pub(super) fn with_code(text: &str) -> Markup {
    replace_commands(text, None)
}

fn replace_commands(text: &str, visitor: Option<&Visitor>) -> Markup {
    let (mut pieces, mut done) = (Vec::new(), 0);
    while let Some(Range { start, end }) = (done..text.len()).find_map(|start| command_at(text, start)) {
        let [before, command, after] =
            [done..start, start..end, end..text.len()].map(|part| text.get(part).unwrap_or_default());
        let mut after = after.strip_prefix('`').unwrap_or(after);
        pieces.push(parts::linked(before.strip_suffix('`').unwrap_or(before)));
        pieces.push(match visitor.and_then(|visitor| Some((control(command)?, visitor))) {
            Some((Control::Link { address, label }, _)) => html! { a href=(address) { (label) } },
            Some((Control::Button { request, label }, visitor)) if parts::may(visitor, &request) => {
                after = after.strip_prefix(['.', ';']).unwrap_or(after);
                parts::inline_button(&request, &label)
            }
            _ => html! { code { (command) } },
        });
        done = text.len() - after.len();
    }
    html! { @for piece in pieces { (piece) } (parts::linked(text.get(done..).unwrap_or_default())) }
}

/// Returns the command that begins at this position, or the name of one of Kafka's tools. Text in quotes comes from people,
/// and has neither.
fn command_at(text: &str, start: usize) -> Option<Range<usize>> {
    let (before, rest) = text.split_at_checked(start)?;
    let program = rest.split([' ', '`']).next()?;
    let is_kafka_tool = program.starts_with("kafka-") && program.ends_with(".sh");
    let is_program = is_kafka_tool || rest.starts_with("tanist ");
    if !(is_program && before.matches('"').count().is_multiple_of(2)) {
        return None;
    }
    if ["`", "(", ": ", "; ", "or "].iter().any(|mark| before.ends_with(mark)) {
        return Some(start..start + end_of_command(rest));
    }
    is_kafka_tool.then_some(start..start + program.len())
}

fn control(command: &str) -> Option<Control> {
    // The parser would read the file that `tanist change reassign` names.
    if !command.starts_with("tanist ") || command.split_whitespace().any(|word| word == "reassign") {
        return None;
    }
    let link =
        |address: &str, label: &str| Some(Control::Link { address: address.to_owned(), label: label.to_owned() });
    let request = read_request(command).ok()?;
    let label = match &request {
        RequestBody::Change(ChangeCommand::Propose { request } | ChangeCommand::Preview { request }) => {
            let label = request_text(request).trim_end_matches('.').to_owned();
            let request = RequestBody::Change(ChangeCommand::Preview { request: request.clone() });
            return Some(Control::Button { request, label });
        }
        RequestBody::Resume => "Resume Tanist".to_owned(),
        RequestBody::Undo { incident } => format!("Undo the failover of {incident}"),
        RequestBody::EndMaintenance { brokers } => format!("End the maintenance of {}", join_and(brokers)),
        RequestBody::Status => return link("/", "the page Cluster"),
        RequestBody::Risks => return link("/alerts#risks", "what would hurt next"),
        RequestBody::Change(ChangeCommand::Advise) => return link("/alerts#advice", "what would help most"),
        RequestBody::Partitions(query) => return link(&partitions::address(query), "the partitions"),
        RequestBody::Groups(query) => {
            return match &query.name {
                Some(name) => link(&groups::address(name), &format!("the group {name}")),
                None => link("/groups", "the page Groups"),
            };
        }
        RequestBody::AuditList { .. } => return link("/audit", "the audit log"),
        RequestBody::Change(ChangeCommand::List) => return link("/changes", "the page Changes"),
        RequestBody::PlanShow { digest } => return link(&format!("/changes#plan-{digest}"), &format!("plan {digest}")),
        RequestBody::RestartCheck(check) => {
            let broker = check.broker;
            return link(&format!("/brokers/{broker}"), &format!("check whether {broker} may be restarted"));
        }
        RequestBody::Why { question } => {
            let incident = question.incident?;
            return link(&format!("/incidents/{incident}"), &incident.to_string());
        }
        // These need a reason, which its page asks for.
        RequestBody::Change(
            ChangeCommand::Show { change } | ChangeCommand::Pause { change, .. } | ChangeCommand::Reject { change, .. },
        ) => return link(&format!("/changes/{change}"), &format!("open {change}")),
        _ => return None,
    };
    Some(Control::Button { request, label })
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use tanist_model::ids::Person;
    use tanist_model::operator::UserRole;

    #[test]
    fn commands_become_buttons_only_for_those_who_may_act() {
        let shown = |role, text| {
            let html = with_controls(text, &Visitor { person: Person("olga".to_owned()), role });
            html.into_string().replace("&quot;", "'")
        };
        let advice = "Add: tanist change replicas __consumer_offsets 3 --internal; tanist resume. See `tanist status`.";
        let lines = [
            shown(UserRole::Operator, advice),
            shown(UserRole::Reader, advice),
            shown(UserRole::Admin, "Paused by ada: \"first: tanist undo inc-4\". Again: tanist change reassign FILE"),
            shown(UserRole::Admin, "If not: kafka-leader-election.sh --all-topic-partitions"),
            shown(UserRole::Reader, "The tool kafka-transactions.sh finds it. Details: tanist groups billing"),
            with_code("No group x: tanist resume. See `tanist status`.").into_string(),
        ];
        expect![[r#"
            Add: <button class="button inline" form="do" name="request" value="{'change':{'preview':{'request':{'replicas':{'topic':'__consumer_offsets','count':3,'internal':true}}}}}">Set the replicas of topic __consumer_offsets to 3</button> <button class="button inline" form="do" name="request" value="'resume'">Resume Tanist</button> See <a href="/">the page Cluster</a>.
            Add: <code>tanist change replicas __consumer_offsets 3 --internal</code>; <code>tanist resume</code>. See <a href="/">the page Cluster</a>.
            Paused by ada: 'first: tanist undo <a href="/incidents/inc-4">inc-4</a>'. Again: <code>tanist change reassign FILE</code>
            If not: <code>kafka-leader-election.sh --all-topic-partitions</code>
            The tool <code>kafka-transactions.sh</code> finds it. Details: <a href="/groups?name=billing">the group billing</a>
            No group x: <code>tanist resume</code>. See <code>tanist status</code>."#]].assert_eq(&lines.join("\n"));
    }
}
