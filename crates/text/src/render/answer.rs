//! Every answer of a node as text for people.

pub(super) mod broker;
pub(super) mod capacity;
pub(super) mod doctor;
pub(super) mod events;
pub mod groups;
pub(super) mod impact;
pub mod json;
pub(super) mod overview;
pub(super) mod replay;
pub(super) mod replication;
pub(super) mod restart_check;
pub(super) mod risks;
pub(super) mod status;
pub mod trends;
pub mod what_if;

use super::audit::audit_list::records;
use tanist_model::answer::response::{
    Explanation, NotFound, OperatorResponse, RequestRefusal, SampleResult,
};
use tanist_model::answer::status::PlanDifference;
use tanist_model::basics::ids::ChangeId;
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::failover::decision::Inaction;
use tanist_model::failover::review::{ModelFailure, NoReview};
use tanist_model::operator::chat::{Interpretation, Meaning, ModelTurn};
use tanist_model::settings::people::{PeopleView, RoleSource};

use super::audit::history::{missing_audit_records, plan_name, record, verification};
use super::audit::incident::incidents;
use super::change::advice::advice;
use super::change::plan::refusal_text as change_refusal;
use super::change::restart::{restart, restart_refusal};
use super::change::status::{change, changes};
use super::failover::plans::{plan, plans};
use super::failover::review::failure_text;
use super::formatting::{
    TopicNames, count_text, escape, join_and, join_commas, join_sentences, table, table_text,
    utc_minute_text, wrap,
};
use super::{Style, sentences};
use crate::{Text, ToText, actions, text};
use capacity::capacity;
use doctor::checkup;
use events::{events, past_partition};
use groups::groups;
use impact::impact_text;
use replay::{replay, replay_refusal};
use replication::{brokers, partitions};
use restart_check::restart_check;
use risks::risks;
use status::{maintenance_lines, status};
use what_if::{single_failures, what_if};

/// Returns an answer as text that ends in a line break.
pub fn answer(answer: &OperatorResponse, style: Style) -> String {
    answer_text(answer, style).plain()
}

/// Like [`answer`], but returns a `Text`. The commands in it stay values, so that the web page can
/// show them as links or buttons.
#[expect(clippy::too_many_lines, reason = "one text for each response")]
pub fn answer_text(answer: &OperatorResponse, style: Style) -> Text {
    let line = |text: Text| wrap(&text, style);
    match answer {
        OperatorResponse::Status(view) => status(view, style),
        OperatorResponse::Impacts(impacts) => impacts
            .iter()
            .map(|impact| line(impact_text(impact, 0)))
            .collect(),
        OperatorResponse::Brokers(view) => brokers(view, style),
        OperatorResponse::Partitions(view) => partitions(view, style),
        OperatorResponse::RestartCheck(view) => restart_check(view, style),
        OperatorResponse::Restart(view) => restart(view, style),
        OperatorResponse::Plans(views) => plans(views, style),
        OperatorResponse::Plan(view) => plan(view, style),
        OperatorResponse::Records(list) => records(list, style),
        OperatorResponse::Record(entry) => record(entry, style),
        OperatorResponse::Verified(found) => verification(found, style),
        OperatorResponse::Incomplete { answer, missing } => {
            // Put the notice about missing audit records first, because the end of a long answer is
            // cut off for AI assistants.
            let notices = missing_audit_records(missing)
                .into_iter()
                .map(|notice| line(notice.into()));
            notices.chain([answer_text(answer, style)]).collect()
        }
        OperatorResponse::ExportPage { lines, .. } => {
            lines.iter().map(|line| format!("{line}\n")).collect()
        }
        OperatorResponse::Incidents(view) => incidents(view, style),
        OperatorResponse::Groups(view) => groups(view, style),
        OperatorResponse::People(view) => people(view, style),
        OperatorResponse::Checkup(view) => checkup(view, style),
        OperatorResponse::AlertsTested(results) => results
            .iter()
            .map(|result| line(sample_text(result).into()))
            .collect(),
        OperatorResponse::Explained(explanation) => explanation_text(explanation, style),
        OperatorResponse::Maintenance(all) if all.is_empty() => {
            line("no broker is in maintenance".into())
        }
        OperatorResponse::Maintenance(all) => {
            maintenance_lines(all).into_iter().map(line).collect()
        }
        OperatorResponse::Risks(view) => risks(view, style),
        OperatorResponse::WhatIf(view) => what_if(view, style),
        OperatorResponse::SingleFailures(view) => single_failures(view, style),
        OperatorResponse::Snapshot(content) => content.to_text(),
        OperatorResponse::Replayed(view) => replay(view, style),
        OperatorResponse::Capacity(view) => capacity(view, style),
        OperatorResponse::Trends(view) => view
            .trends
            .iter()
            .map(|trend| line(trends::summary(trend).into()))
            .collect(),
        OperatorResponse::Events(view) => events(view, style),
        OperatorResponse::PastPartition(view) => line(past_partition(view).into()),
        OperatorResponse::Interpreted(view) => meaning(view, style),
        OperatorResponse::Said(turn) => model_turn(turn).to_text() + "\n",
        OperatorResponse::Change(view) => change(view, style),
        OperatorResponse::Changes(views) => changes(views, style),
        OperatorResponse::Advice(view) => advice(view, style),
        OperatorResponse::Done {
            record,
            plan,
            reassigning,
        } => {
            let plan = plan
                .as_ref()
                .map(|plan| format!(": {}", plan_name(plan)))
                .unwrap_or_default();
            let record = record
                .map(|record| format!(" (record {record})"))
                .unwrap_or_default();
            line(text!("done{plan}{record}"))
                + &reassigning
                    .map(|change| line(still_reassigning(change)))
                    .unwrap_or_default()
        }
        OperatorResponse::MoreApprovalsNeeded { plan, missing } => {
            let people = match missing {
                1 => "1 more person".to_owned(),
                several => format!("{several} more people"),
            };
            line(text!(
                "you approved {}; {people} must approve it before it runs",
                plan_name(plan)
            ))
        }
        OperatorResponse::PendingApproval {
            plan,
            approvals_needed,
            blocking_followers,
        } => {
            let mut text = line(text!(
                "{} waits for the approval of {}: {}",
                plan_name(plan),
                sentences::people(*approvals_needed),
                actions::show_plan(plan)
            ));
            if let Some(followers) = blocking_followers {
                text.push(&line(text!(
                    "Warning: {}",
                    sentences::reason_for_approval(followers)
                )));
            }
            text
        }
        OperatorResponse::Superseded {
            plan,
            by,
            difference,
        } => {
            let next = by.as_ref().map_or_else(
                || "it is no longer needed".into(),
                |by| text!("{} replaces it: {}", plan_name(by), actions::show_plan(by)),
            );
            let mut text = line(text!(
                "nothing was approved, because {} is out of date; {}",
                plan_name(plan),
                next
            ));

            text.extend(
                difference
                    .iter()
                    .map(|difference| line(difference_text(difference).into())),
            );
            text
        }
        OperatorResponse::NotFound(what) => line(not_found_text(what)),
        OperatorResponse::Refused(why) => line(refusal_text(why)),
        OperatorResponse::NotTrioLeader { leader } => {
            line(text!("{leader} has just become the trio leader: try again"))
        }
        OperatorResponse::NoQuorum {
            term,
            reachable_nodes,
        } => {
            let reason = match reachable_nodes.as_slice() {
                [alone] => {
                    format!("Tanist has no majority (term {term}): {alone} reaches no other node")
                }
                // Speak only for this node. The other nodes may have a trio leader that it does not
                // know yet, for example while it joins them.
                nodes => format!(
                    "this node knows no trio leader (term {term}), although {} are running",
                    join_and(nodes)
                ),
            };
            line(text!(
                "nothing was changed, because {reason}. To pause Tanist anyway, create a file \
                 named PAUSE in the data directory of any node: `tanist node pause --config FILE` \
                 does this."
            ))
        }
        OperatorResponse::OutcomeUnknown => line(text!(
            "no response in time, so the request may or may not have taken effect: check with `{}`",
            actions::audit_list()
        )),
    }
}

fn still_reassigning(change: ChangeId) -> Text {
    text!(
        "Kafka continues to move data for {change}. To stop this too, run `{}` and `{}`, and \
         then pause Tanist again.",
        actions::resume(),
        actions::pause_change(change)
    )
}

fn explanation_text(explanation: &Explanation, style: Style) -> Text {
    let lines = Text::from_lines(&explanation.lines, &explanation.actions);
    let mut text: Text = lines.iter().map(|line| wrap(line, style)).collect();
    if explanation.has_details {
        text.push(&wrap(
            &text!("Details: {}", actions::more_details(&explanation.question)),
            style,
        ));
    } else if !explanation.cites.is_empty() {
        let noun = if explanation.cites.len() == 1 {
            "record"
        } else {
            "records"
        };
        text.push(&wrap(
            &text!(
                "Source: {noun} {} ({})",
                join_commas(&explanation.cites),
                actions::command("tanist audit show NUMBER")
            ),
            style,
        ));
    }

    text
}

fn difference_text(one: &PlanDifference) -> String {
    format!(
        "  {}: {} instead of {}",
        escape(&one.part),
        escape(&one.new),
        escape(&one.old)
    )
}

fn not_found_text(what: &NotFound) -> Text {
    match what {
        NotFound::Plan(prefix) => text!("no plan {prefix}: see `{}`", actions::list_plans()),
        NotFound::Ambiguous(plans) => {
            text!(
                "several plans begin like this, type more digits: {}",
                join_commas(plans.iter().map(|plan| plan.short()))
            )
        }
        NotFound::Record { index, last } => text!("no record {index}: the last record is {last}"),
        NotFound::Incident(incident) => {
            text!(
                "nothing to undo: {incident} does not exist or has changed nothing (see `{}`)",
                actions::why(*incident)
            )
        }
        NotFound::Maintenance(broker) => {
            text!("{broker} is not in maintenance: see `tanist maintenance list`")
        }
        NotFound::Group { name, similar } => groups::not_found(name, similar).into(),
        NotFound::UnwatchedGroup { name, kind } => groups::unwatched(name, *kind),
        NotFound::Change(change) => {
            text!("{change} does not exist: see `{}`", actions::list_changes())
        }
        NotFound::Topic { name, similar } => change_refusal(&ChangeRefusal::UnknownTopic {
            topic: name.clone(),
            similar: similar.clone(),
        }),
        NotFound::Partition {
            partition,
            partitions,
        } => text!(
            "{} does not exist: {} has {}, from 0 to {}",
            escape(&partition.to_string()),
            escape(&partition.topic),
            count_text(*partitions, "partition"),
            partitions.saturating_sub(1)
        ),
        NotFound::FailureTarget { target, known } => {
            let known = join_commas(known.iter().map(|name| escape(&name.to_string())));
            text!(
                "the cluster has no {}, only {known}",
                escape(&target.to_string())
            )
        }
    }
}

fn sample_text(result: &SampleResult) -> String {
    let result_text = match &result.problem {
        None => "the sample has arrived".to_owned(),
        Some(why) => format!("FAILED: {}", escape(why)),
    };
    format!("{}: {result_text}", result.receiver)
}

#[expect(clippy::too_many_lines, reason = "one text for each refusal")]
fn refusal_text(why: &RequestRefusal) -> Text {
    let names = TopicNames::default();
    match why {
        RequestRefusal::MissingRole { by, needed } => {
            text!(
                "{} needs the role {needed}. Send the token of somebody who has it, or ask an \
                 admin (tanist people role).",
                escape(&by.0)
            )
        }
        RequestRefusal::ChangeRejected { change, by } => text!(
            "{} has rejected {change}, so it cannot run. To see its request: {}",
            escape(&by.0),
            actions::show_change(*change)
        ),
        RequestRefusal::AlreadyApproved { by } => {
            text!(
                "{} has already approved this plan: a different person must approve it too",
                escape(&by.0)
            )
        }
        RequestRefusal::OwnRequest { by } => text!(
            "{} has requested this change: a different person must approve it (setting \
             approval.second_person)",
            escape(&by.0)
        ),
        RequestRefusal::NotSuggested { change } => text!(
            "{change} is not a suggestion of yours that still waits: a person can reject it with \
             `{}`",
            actions::reject_change(*change)
        ),
        RequestRefusal::Expired { plan } => {
            text!(
                "{} has expired: see `{}` for a new one",
                plan_name(plan),
                actions::list_plans()
            )
        }
        RequestRefusal::Held(objections) => {
            let objections = join_sentences(sentences::objections(objections, &names));
            text!("Tanist holds this plan back, because {objections}")
        }
        RequestRefusal::Change(why) => change_refusal(why),
        RequestRefusal::Restart(why) => restart_refusal(why),
        RequestRefusal::Replay(why) => replay_refusal(why),
        RequestRefusal::NoPlan(why) => {
            text!(
                "Tanist cannot make a plan: {}",
                sentences::inaction(&Inaction::NoPlan(why.clone()), &names)
            )
        }
        RequestRefusal::NoIsolateCommand { node } => {
            text!(
                "isolate.command is not set on {node}, which leads Tanist: add it to the \
                 settings files of all nodes"
            )
        }
        RequestRefusal::NotFailed(broker) => {
            text!(
                "Tanist sees no failure of {broker}, and isolates only brokers that have failed: \
                 see `{}`",
                actions::status()
            )
        }
        RequestRefusal::AlreadyIsolated(broker) => {
            text!("isolate.command has already run for this failure of {broker}")
        }
        RequestRefusal::ObserveOnly => sentences::observe_only(),
        RequestRefusal::NoSecondNode => {
            "Tanist stays paused until a second node has joined: follow \"Lost disks\" in \
             docs/guides/backups.md"
                .into()
        }
        RequestRefusal::PausedByFile { node } => {
            text!("the file PAUSE in the data directory of {node} pauses Tanist: delete this file")
        }
        RequestRefusal::Busy => "the node is busy: try again in a few seconds".into(),
        RequestRefusal::UnsupportedVersion { newest_supported } => {
            text!(
                "this node or the trio leader is too old for this request (API version \
                 {newest_supported}): upgrade all nodes"
            )
        }
        RequestRefusal::NoMetadata => {
            text!(
                "this node has not read the cluster's metadata yet: try again in a few seconds, \
                 or run `{}` to see why",
                actions::status()
            )
        }
        RequestRefusal::Unanswered => {
            "Tanist did not respond in time. This node or the trio leader may be busy: try again, \
             or ask another node."
                .into()
        }
        RequestRefusal::GroupsNotRead => {
            text!(
                "Tanist has not read the consumer groups yet. This takes some seconds after a \
                 start or an election. If it lasts, see `{}`.",
                actions::status()
            )
        }
        RequestRefusal::EventsUnreadable => {
            "this node cannot read the changes that it has recorded: check the disk and the \
             permissions of its data directory, or ask another node"
                .into()
        }
        RequestRefusal::NotAdmitted => {
            "this node has no data until the other two admit it: ask another node".into()
        }
        RequestRefusal::StillReading { records } => text!(
            "this node has read {} and needs longer: ask again within a minute, and it continues",
            count_text(*records, "audit record")
        ),
        RequestRefusal::AuditRebuilding => {
            "this node is checking its audit log, or lacks records: ask another node".into()
        }
    }
}

fn people(view: &PeopleView, style: Style) -> Text {
    if view.people.is_empty() {
        let text = text!(
            "No person has a role or a token yet. Root and the user who runs the node may do \
             everything with the command line, and everybody else may read. To let people and \
             programs use the web page and the HTTP API: {}",
            actions::command("tanist people token NAME")
        );
        return wrap(&text, style);
    }

    let mut table = table(style, &["name", "role", "given by", "token"]);
    for (name, person) in &view.people {
        let token = if person.has_token { "yes" } else { "no" };
        table.add_row([
            escape(&name.0),
            person.role.to_string(),
            role_source(&person.role_source),
            token.to_owned(),
        ]);
    }

    table_text(&table).into()
}

/// Says who has given a role.
pub fn role_source(source: &RoleSource) -> String {
    match source {
        RoleSource::Default => "-".to_owned(),
        RoleSource::SettingsFile => "settings file".to_owned(),
        RoleSource::ChangedBy { admin, wall_ms } => {
            format!(
                "{}, {} UTC",
                escape(admin.name()),
                utc_minute_text(*wall_ms)
            )
        }
    }
}

/// Example questions. They are shown if Tanist has not understood a person's sentence.
const EXAMPLES: [&str; 5] = [
    "what is wrong?",
    "why is orders-3 lagging?",
    "can I restart b2?",
    "add 6 partitions to orders",
    "keep orders for 7 days",
];

/// Says what `tanist ask` and `tanist chat` have understood.
fn meaning(found: &Interpretation, style: Style) -> Text {
    let line = |text: &str| wrap(&escape(text), style);
    match &found.meaning {
        Meaning::Command(command) if found.is_guess => {
            line(&format!("> {command}")) + &line("This is a guess: I may have misunderstood you.")
        }
        Meaning::Command(command) => line(&format!("> {command}")),
        Meaning::Unclear(clarification) => {
            clarification.text.lines().map(line).collect::<Text>() + &numbered(found, style)
        }
        Meaning::NotUnderstood => {
            let examples: Text = EXAMPLES
                .iter()
                .map(|example| line(&format!("  {example}")))
                .collect();
            line("I do not understand this. Write one question or one request, for example:")
                + &examples
        }
    }
}

/// Lists the other commands that a person's sentence could mean. The list is shown below the answer
/// if Tanist had to guess.
pub fn other_commands(found: &Interpretation, style: Style) -> Text {
    if found.others.is_empty() {
        Text::default()
    } else {
        text!("\nIf you meant something else:\n{}", numbered(found, style))
    }
}

fn numbered(found: &Interpretation, style: Style) -> Text {
    (1..)
        .zip(found.choices())
        .map(|(number, command)| {
            let label = choice_label(found, command);
            wrap(&escape(&format!("  {number}. {label}")), style)
        })
        .collect()
}

/// Returns a command that the chat offers, with its effect.
pub fn choice_label(found: &Interpretation, command: &str) -> String {
    match found.effects.get(command) {
        Some(effect) => format!("{command} ({effect})"),
        None => command.to_owned(),
    }
}

/// Returns the model's text without characters that control a terminal, or why there is none. The
/// text arrives in parts, so its lines are not wrapped.
pub fn model_turn(turn: &ModelTurn) -> String {
    match turn {
        ModelTurn::Failed(ModelFailure {
            why: NoReview::Refused { status: 400 } | NoReview::ServerFailed { status: 500 },
            server_message: None,
        }) => {
            "The language model's server refused the conversation: check that llm.model supports \
              tools."
                .to_owned()
        }
        ModelTurn::Failed(failure) => failure_text(failure),
        turn => turn
            .text()
            .split('\n')
            .map(escape)
            .collect::<Vec<_>>()
            .join("\n"),
    }
}
