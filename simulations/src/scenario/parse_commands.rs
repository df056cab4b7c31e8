//! Parses the commands that do not depend on the settings of the world, and finds the wrong word in
//! a command.

use std::time::Duration;

use crate::checks::INVARIANTS;
use crate::disk::DiskFault;
use crate::net::{Cut, LinkFault};
use tanist_controller::event::PauseFile;
use tanist_model::basics::ids::{IncidentId, NodeId};
use tanist_model::change::request::{BalanceGoal, ChangeCommand};
use tanist_model::change::restart::Interruption;
use tanist_model::operator::chat::{Focus, Meaning};
use tanist_model::operator::dry_run::WhatIf;
use tanist_model::operator::query::{
    PartitionFilter, PartitionPage, PartitionProblem, PartitionQuery, RestartCheck,
};
use tanist_model::operator::request::RequestBody;
use tanist_text::chat::{Context, Names, understand};

use super::command::{ChangeAction, Command, NodeAction, OperatorAction};
use super::parse::{CommandParser, ScenarioError, parse_error};
use super::timeline::is_incident_letter;

/// Examples of all conditions for `expect`.
pub(super) const EXPECTATIONS: [&str; 18] = [
    "b1 leads nothing",
    "p0 led by b2",
    "p0 blocked",
    "all serve",
    "busy serve",
    "nothing lost",
    "nothing sent",
    "never worse",
    "a trio leader",
    "a page",
    "a ticket",
    "only information",
    "no alert",
    "1 alert",
    "no incident",
    "answer says \"TEXT\"",
    "answer lacks \"TEXT\"",
    "violation S2",
];

/// Returns the first word that matches none of the forms, or an empty string if a word is missing.
/// A word in a form matches itself. `b1` matches any number after the same letter, and a word in
/// capitals matches any word.
pub(super) fn first_mismatch<'a>(words: &[&'a str], forms: &[&str]) -> &'a str {
    let numbered = |word: &str| {
        let mut letters = word.chars();
        let letter = letters.next();
        let digits = letters.as_str();
        if !digits.is_empty() && digits.chars().all(|digit| digit.is_ascii_digit()) {
            letter
        } else {
            None
        }
    };
    let is_like = |form: &str, word: &str| {
        let any = form.chars().all(|letter| letter.is_ascii_uppercase());
        any || form == word || numbered(form).is_some_and(|letter| numbered(word) == Some(letter))
    };

    let fits = |form: &&str| {
        form.split_whitespace()
            .zip(words)
            .take_while(|(form, word)| is_like(form, word))
            .count()
    };
    let most = forms.iter().map(fits).max().unwrap_or_default();
    words.get(most).copied().unwrap_or_default()
}

pub(super) fn parse_invariant(at: usize, word: &str) -> Result<String, ScenarioError> {
    if INVARIANTS.iter().any(|(number, _)| *number == word) {
        return Ok(word.to_owned());
    }
    let known: Vec<&str> = INVARIANTS.iter().map(|(number, _)| *number).collect();
    Err(parse_error(
        at,
        word,
        format!("the number of an invariant: {}", known.join(", ")),
    ))
}

/// Returns the words between the quotes, with single spaces.
pub(super) fn parse_quoted(at: usize, words: &[&str]) -> Result<String, ScenarioError> {
    let quoted = words.join(" ");
    let inside = quoted
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));

    match inside.map(str::trim) {
        Some("") | None => Err(parse_error(at, &quoted, "a text in double quotes")),
        Some(text) => Ok(text.to_owned()),
    }
}

pub(super) fn parse_duration(at: usize, word: &str) -> Result<Duration, ScenarioError> {
    humantime::parse_duration(word)
        .map_err(|_not| parse_error(at, word, "a span such as 250ms, 9s, 5m or 2h"))
}

fn parse_node(at: usize, word: Option<&&str>) -> Result<NodeId, ScenarioError> {
    let word = word.copied().unwrap_or_default();
    let id = word
        .strip_prefix('n')
        .and_then(|digits| digits.parse().ok());
    id.filter(|id| (1..=3).contains(id))
        .map(NodeId)
        .ok_or_else(|| parse_error(at, word, "a Tanist node: n1, n2 or n3"))
}

pub(super) fn parse_node_action(
    at: usize,
    verb: &str,
    rest: &[&str],
) -> Result<Command, ScenarioError> {
    let id = parse_node(at, rest.first())?;
    let what = match verb {
        "crash" => NodeAction::Crash,
        "restart" => NodeAction::Restart,
        "suspend" => NodeAction::Suspend,
        "continue" => NodeAction::Continue,
        "cut" => NodeAction::Isolate(Cut::Yes),
        "join" => NodeAction::Isolate(Cut::No),
        "pause-file" => NodeAction::PauseFile(PauseFile::Present),
        "unreadable-pause-file" => NodeAction::PauseFile(PauseFile::Unreadable),
        _ => NodeAction::PauseFile(PauseFile::Absent),
    };

    match rest.get(1) {
        None => Ok(Command::Node(id, what)),
        Some(word) => Err(parse_error(at, word, "nothing more")),
    }
}

pub(super) fn parse_node_setting(
    at: usize,
    verb: &str,
    rest: &[&str],
) -> Result<Command, ScenarioError> {
    let id = parse_node(at, rest.first())?;
    let after = rest.get(1..).unwrap_or_default();
    let forms: &[&str] = match verb {
        "disk" => &["good", "stalls", "full", "fails", "corrupt", "slow SPAN"],
        "slow" => &["SPAN"],
        _ => &["rate PERMILLE", "jumps TIME"],
    };
    let wrong_word = first_mismatch(after, forms);
    let what = match (verb, after) {
        ("disk", ["good"]) => NodeAction::Disk(None),
        ("disk", ["stalls"]) => NodeAction::Disk(Some(DiskFault::Stalled)),
        ("disk", ["full"]) => NodeAction::Disk(Some(DiskFault::Full)),
        ("disk", ["fails"]) => NodeAction::Disk(Some(DiskFault::SyncFails)),
        ("disk", ["corrupt"]) => NodeAction::Disk(Some(DiskFault::Corrupt)),
        ("disk", ["lost"]) => NodeAction::Disk(Some(DiskFault::Lost)),
        ("disk", ["slow", span]) => {
            NodeAction::Disk(Some(DiskFault::Slow(parse_duration(at, span)?)))
        }
        ("disk", _) => {
            return Err(parse_error(
                at,
                wrong_word,
                "good, stalls, full, fails, corrupt, lost or slow SPAN",
            ));
        }
        ("slow", [span]) => NodeAction::Slow(parse_duration(at, span)?),
        ("clock", ["rate", permille]) => {
            let rate = permille
                .parse()
                .ok()
                .filter(|rate| (500..=2000).contains(rate));
            NodeAction::ClockRate(rate.ok_or_else(|| {
                parse_error(at, permille, "permille of the true rate, 500 to 2000")
            })?)
        }
        ("clock", ["jumps", word]) => {
            let by = word
                .strip_suffix("ms")
                .and_then(|digits| digits.parse().ok());
            NodeAction::WallClockJump(
                by.ok_or_else(|| parse_error(at, word, "milliseconds such as -86400000ms"))?,
            )
        }
        (_, _) => {
            return Err(parse_error(
                at,
                wrong_word,
                "`rate PERMILLE` or `jumps MILLISECONDSms` (slow: a span)",
            ));
        }
    };

    Ok(Command::Node(id, what))
}

pub(super) fn parse_link(at: usize, rest: &[&str]) -> Result<Command, ScenarioError> {
    let from = parse_node(at, rest.first())?;
    let to = parse_node(at, rest.get(1))?;
    if from == to {
        return Err(parse_error(
            at,
            &to.to_string(),
            format!("another node than {from}"),
        ));
    }

    let mut fault = LinkFault::default();
    for word in rest.get(2..).unwrap_or_default() {
        let permille = |value: &str| {
            value
                .parse()
                .ok()
                .filter(|number| *number <= 1000)
                .ok_or_else(|| parse_error(at, word, "permille, at most 1000"))
        };
        match word.split_once('=') {
            None if *word == "cut" => fault.cut = Cut::Yes,
            Some(("loss", value)) => fault.loss_permille = permille(value)?,
            Some(("duplicate", value)) => fault.duplicate_permille = permille(value)?,
            Some(("delay", value)) => fault.delay_max = parse_duration(at, value)?,
            Some(_) | None => {
                return Err(parse_error(
                    at,
                    word,
                    "cut, loss=PERMILLE, duplicate=PERMILLE or delay=SPAN",
                ));
            }
        }
    }

    Ok(Command::Link(from, to, fault))
}

fn parse_change<'a>(
    parser: &CommandParser,
    at: usize,
    rest: &'a [&'a str],
) -> Result<(ChangeAction, &'a [&'a str]), ScenarioError> {
    const WANTED: &str = "`change replicas 2`, `change drain b1`, `change balance leaders`, \
        `change approve` or similar";
    let error = |word: &str| parse_error(at, word, WANTED);
    Ok(match rest {
        [what @ ("replicas" | "partitions" | "min-isr"), rest @ ..] => {
            let (name, number, rest) = match rest {
                [name, number, rest @ ..] if *number != "by" => (Some(*name), *number, rest),
                [number, rest @ ..] => (None, *number, rest),
                [] => return Err(error("")),
            };

            number.parse::<u32>().map_err(|_| error(number))?;
            let topic = parser.topic(at, name, number)?;
            let action = match *what {
                "replicas" => number
                    .parse()
                    .map(|count| ChangeAction::Replicas(topic, count)),
                "partitions" => number
                    .parse()
                    .map(|total| ChangeAction::Partitions(topic, total)),
                _ => number
                    .parse()
                    .map(|least| ChangeAction::MinIsr(topic, least)),
            };
            (action.map_err(|_| error(number))?, rest)
        }
        ["drain", id, rest @ ..] => (
            ChangeAction::Drain(id.parse().map_err(|_| error(id))?),
            rest,
        ),
        ["return", id, rest @ ..] => (
            ChangeAction::Return(id.parse().map_err(|_| error(id))?),
            rest,
        ),
        ["demote", id, "for", lasts, rest @ ..] => (
            ChangeAction::Demote(
                id.parse().map_err(|_| error(id))?,
                Some(parse_duration(at, lasts)?),
            ),
            rest,
        ),
        ["demote", id, rest @ ..] => (
            ChangeAction::Demote(id.parse().map_err(|_| error(id))?, None),
            rest,
        ),
        ["promote", id, rest @ ..] => (
            ChangeAction::Promote(id.parse().map_err(|_| error(id))?),
            rest,
        ),
        ["balance", "leaders", rest @ ..] => (ChangeAction::Balance(BalanceGoal::Leaders), rest),
        ["balance", "replicas", rest @ ..] => (ChangeAction::Balance(BalanceGoal::Replicas), rest),
        ["mode", mode, rest @ ..] => (
            ChangeAction::Mode(mode.parse().map_err(|_| error(mode))?),
            rest,
        ),
        ["recover", "all", rest @ ..] => (ChangeAction::Recover(None), rest),
        ["recover", id, rest @ ..] => (
            ChangeAction::Recover(Some(id.parse().map_err(|_| error(id))?)),
            rest,
        ),
        ["approve", rest @ ..] => (ChangeAction::Approve, rest),
        ["override", rest @ ..] => (ChangeAction::Override, rest),
        ["reject", rest @ ..] => (ChangeAction::Reject, rest),
        ["pause", rest @ ..] => (ChangeAction::Pause, rest),
        ["resume", rest @ ..] => (ChangeAction::Resume, rest),
        ["undo", "previous", rest @ ..] => (ChangeAction::UndoPrevious, rest),
        ["undo", rest @ ..] => (ChangeAction::Undo, rest),
        other => return Err(error(other.first().copied().unwrap_or_default())),
    })
}

pub(super) fn parse_operator_action(
    parser: &CommandParser,
    at: usize,
    verb: &str,
    rest: &[&str],
) -> Result<Command, ScenarioError> {
    let broker = |word: &str| {
        word.parse()
            .map_err(|_| parse_error(at, word, "a broker such as b1"))
    };
    let (action, rest) = match (verb, rest) {
        ("approve", rest) => (OperatorAction::Approve, rest),
        ("reject", rest) => (OperatorAction::Reject, rest),
        ("pause", rest) => (OperatorAction::Pause, rest),
        ("resume", rest) => (OperatorAction::Resume, rest),
        ("maintenance", [id, "for", lasts, rest @ ..]) => (
            OperatorAction::BeginMaintenance(broker(id)?, parse_duration(at, lasts)?),
            rest,
        ),
        ("end-maintenance", [id, rest @ ..]) => (OperatorAction::EndMaintenance(broker(id)?), rest),
        ("maintenance" | "end-maintenance", rest) => {
            return Err(parse_error(
                at,
                first_mismatch(rest, &["b1 for 2h"]),
                "`maintenance b1 for 2h by NAME`",
            ));
        }
        ("change", rest) => {
            let (action, rest) = parse_change(parser, at, rest)?;
            (OperatorAction::Change(action), rest)
        }
        (_, [incident, rest @ ..])
            if is_incident_letter(incident) || incident.parse::<IncidentId>().is_ok() =>
        {
            (OperatorAction::Undo((*incident).to_owned()), rest)
        }
        (_, other) => {
            let word = other.first().unwrap_or(&"");
            return Err(parse_error(at, word, "an incident such as inc-A or inc-4"));
        }
    };

    match rest {
        ["by", by] => Ok(Command::Operator {
            by: (*by).to_owned(),
            via: NodeId(1),
            action,
        }),
        ["by", by, "via", via] => Ok(Command::Operator {
            by: (*by).to_owned(),
            via: parse_node(at, Some(via))?,
            action,
        }),
        other => Err(parse_error(
            at,
            first_mismatch(other, &["by NAME via n2"]),
            "`by NAME` or `by NAME via n2`",
        )),
    }
}
/// Reads a question as the command line writes it, or in plain English.
pub(super) fn parse_question(words: &[&str]) -> Option<RequestBody> {
    read_command(words).or_else(|| {
        let names = Names::default();
        let focus = Focus::default();
        let context = Context {
            names: &names,
            focus: &focus,
            now: jiff::civil::DateTime::MIN,
        };
        let Meaning::Command(command) = understand(&words.join(" ").parse().ok()?, context).meaning
        else {
            return None;
        };
        read_command(&command.split_whitespace().skip(1).collect::<Vec<_>>())
    })
}

fn read_command(words: &[&str]) -> Option<RequestBody> {
    const PARTITIONS_MAX: u32 = 20;
    let partitions = |problem| {
        RequestBody::Partitions(PartitionQuery {
            topic: None,
            problem,
            filter: PartitionFilter::default(),
            page: PartitionPage::Worst {
                limit: PARTITIONS_MAX,
            },
        })
    };

    Some(match words {
        ["status"] => RequestBody::Status,
        ["brokers"] => RequestBody::Brokers,
        ["partitions"] => partitions(None),
        ["partitions", "--offline"] => partitions(Some(PartitionProblem::Offline)),
        ["partitions", "--under-min-isr"] => partitions(Some(PartitionProblem::UnderMinIsr)),
        ["restart-check", broker] => RequestBody::RestartCheck(RestartCheck {
            broker: broker.parse().ok()?,
            interruption: Interruption::Forbidden,
        }),
        ["risks"] => RequestBody::Risks,
        ["whatif", "--all"] => RequestBody::WhatIf(WhatIf::default()),
        ["whatif", failed] => RequestBody::WhatIf(WhatIf {
            failed: [failed.parse().ok()?].into(),
            ..WhatIf::default()
        }),
        ["why", question @ ..] => RequestBody::Why {
            question: question.join(" ").parse().ok()?,
        },
        ["advise"] => RequestBody::Change(ChangeCommand::Advise),
        ["change", "list"] => RequestBody::Change(ChangeCommand::List),
        _ => return None,
    })
}
