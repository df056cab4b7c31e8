//! Shows the actions of a text as links and buttons. A button for a change first shows its plan.

use maud::{Markup, html};

use super::{groups, partitions, parts, what_if};
use crate::server::access::Visitor;
use tanist_model::change::request::ChangeCommand;
use tanist_model::operator::request::RequestBody;
use tanist_text::render::formatting::join_and;
use tanist_text::render::request_text;
use tanist_text::{Part, Text};

/// What the page offers instead of a command.
enum Control {
    Link { address: String, label: String },
    Button { request: RequestBody, label: String },
}

/// Renders a text, with a link or a button for each command that it suggests. A command stays plain
/// text if the visitor may not send its request.
pub(super) fn with_controls(text: &Text, visitor: &Visitor) -> Markup {
    let mut pieces = Vec::new();
    let mut follows_button = false;
    for part in text.unquoted_parts() {
        // Drop a full stop or semicolon after a button, because the button already ends the
        // sentence.
        let marks: &[char] = if std::mem::take(&mut follows_button) {
            &['.', ';']
        } else {
            &[]
        };
        pieces.push(match part {
            Part::Words(words) => with_code(words.strip_prefix(marks).unwrap_or(&words)),
            Part::Action(action) => match action.request.and_then(control) {
                Some(Control::Link { address, label }) => html! { a href=(address) { (label) } },
                Some(Control::Button { request, label }) if parts::may(visitor, &request) => {
                    follows_button = true;
                    parts::inline_button(&request, &label)
                }
                _ => html! { code { (action.command) } },
            },
        });
    }

    html! { @for piece in pieces { (piece) } }
}

/// Renders text, and formats the parts between backticks as code.
pub(super) fn with_code(words: &str) -> Markup {
    let has_pairs = words.matches('`').count().is_multiple_of(2);
    html! {
        @if !has_pairs {
            (parts::linked(words))
        } @else {
            @for (index, piece) in words.split('`').enumerate() {
                @if index % 2 == 1 { code { (piece) } } @else { (parts::linked(piece)) }
            }
        }
    }
}

fn control(request: RequestBody) -> Option<Control> {
    let link = |address: &str, label: &str| {
        Some(Control::Link {
            address: address.to_owned(),
            label: label.to_owned(),
        })
    };
    let label = match &request {
        RequestBody::Change(
            ChangeCommand::Propose { request, .. } | ChangeCommand::Preview { request, .. },
        ) => {
            let label = request_text(request).trim_end_matches('.').to_owned();
            let request = RequestBody::Change(ChangeCommand::preview(request.clone()));
            return Some(Control::Button { request, label });
        }
        RequestBody::Resume => "Resume Tanist".to_owned(),
        RequestBody::Undo { incident } => format!("Undo the failover of {incident}"),
        RequestBody::EndMaintenance { brokers } => {
            format!("End the maintenance of {}", join_and(brokers))
        }
        RequestBody::Status => return link("/", "the page Cluster"),
        RequestBody::Risks => return link("/alerts#risks", "what would hurt next"),
        RequestBody::Change(ChangeCommand::Advise) => {
            return link("/alerts#advice", "what would help most");
        }
        RequestBody::WhatIf(question) => {
            return link(&what_if::address(question), "the page What if");
        }
        RequestBody::Partitions(query) => {
            return link(&partitions::address(query), "the partitions");
        }
        RequestBody::Groups(query) => {
            return match &query.name {
                Some(name) => link(&groups::address(name), &format!("the group {name}")),
                None => link("/groups", "the page Groups"),
            };
        }
        RequestBody::AuditList { .. } => return link("/audit", "the audit log"),
        RequestBody::Change(ChangeCommand::List) => return link("/changes", "the page Changes"),
        RequestBody::PlanShow { digest } => {
            return link(
                &format!("/changes#plan-{digest}"),
                &format!("plan {digest}"),
            );
        }
        RequestBody::RestartCheck(check) => {
            let broker = check.broker;
            return link(
                &format!("/brokers/{broker}"),
                &format!("the restart check of {broker}"),
            );
        }
        RequestBody::Why { question } => {
            let incident = question.incident?;
            return link(&format!("/incidents/{incident}"), &incident.to_string());
        }
        // Link to the page of the change instead of showing a button. Pausing and rejecting need a
        // reason, and that page asks for it.
        RequestBody::Change(
            ChangeCommand::Show { change }
            | ChangeCommand::Pause { change, .. }
            | ChangeCommand::Reject { change, .. },
        ) => return link(&format!("/changes/{change}"), &format!("open {change}")),
        _ => return None,
    };

    Some(Control::Button { request, label })
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use tanist_model::basics::ids::Person;
    use tanist_model::change::request::ChangeRequest;
    use tanist_model::settings::people::UserRole;
    use tanist_text::{actions, text};

    #[test]
    fn actions_become_buttons_only_for_those_who_may_act() {
        let shown = |role, text: &Text| {
            let html = with_controls(text, &Visitor::new(Person("olga".to_owned()), role));
            html.into_string().replace("&quot;", "'")
        };

        let topic = "__consumer_offsets".parse().unwrap();
        let add = actions::change(&ChangeRequest::Replicas {
            topic,
            count: 3,
            internal: true,
        });
        let advice = text!(
            "Add: {}; {}. See `{}`.",
            add,
            actions::resume(),
            actions::status()
        );

        let lines = [
            shown(UserRole::Operator, &advice),
            shown(UserRole::Reader, &advice),
            shown(
                UserRole::Admin,
                &text!(
                    "If not: {}",
                    actions::command("kafka-leader-election.sh --admin.config FILE")
                ),
            ),
            shown(
                UserRole::Reader,
                &text!("Details: {}", actions::group("billing")),
            ),
            shown(
                UserRole::Admin,
                &text!("No group x: tanist resume. See `tanist status`."),
            ),
        ];

        expect![[r#"
            Add: <button class="button inline" form="do" name="request" value="{'change':{'preview':{'request':{'replicas':{'topic':'__consumer_offsets','count':3,'internal':true}}}}}">Set the replicas of topic __consumer_offsets to 3</button> <button class="button inline" form="do" name="request" value="'resume'">Resume Tanist</button> See <a href="/">the page Cluster</a>.
            Add: <code>tanist change replicas __consumer_offsets 3 --internal</code>; <code>tanist resume</code>. See <a href="/">the page Cluster</a>.
            If not: <code>kafka-leader-election.sh --admin.config FILE</code>
            Details: <a href="/groups?name=billing">the group billing</a>
            No group x: tanist resume. See <code>tanist status</code>."#]].assert_eq(&lines.join("\n"));
    }
}
