//! The tools of an AI assistant. They are commands of the command line, which describes and checks
//! their arguments.
//!
//! Some assistants refuse a tool whose schema uses `$ref`, `null` or formats of numbers. So all
//! fields are plain texts.

use clap::{Arg, ArgAction, Command, CommandFactory as _};
use rmcp::model::{JsonObject, Tool, ToolAnnotations};
use serde_json::{Value, json};

use crate::command_language::arguments::{Arguments, read_words};
use crate::command_language::change::parse_request;
use tanist_model::change::request::ChangeCommand;
use tanist_model::operator::request::RequestBody;

/// The commands that are tools, each with the arguments that assistants may use.
const COMMANDS: [(&str, &[&str]); 11] = [
    ("status", &[]),
    ("brokers", &[]),
    (
        "partitions",
        &["topic", "search", "leader", "broker", PROBLEM],
    ),
    ("groups", &["name", "topic"]),
    ("restart-check", &["broker"]),
    ("whatif", &["failed", "fault", "details"]),
    ("capacity", &["times", "new_topic"]),
    ("events", &["since", "topic", "partition", "broker"]),
    ("report", &["since"]),
    ("why", &["question", "details"]),
    ("advise", &[]),
];

/// A tool argument that the command line does not have. Its values stand for flags, such as
/// `offline` for `--offline`.
const PROBLEM: &str = "problem";
const PROBLEMS: [&str; 6] = [
    "any",
    "offline",
    "under_min_isr",
    "at_min_isr",
    "under_replicated",
    "lagging",
];

const SUGGESTIONS: &str = "One of these, with your names and values: `replicas orders 3`, \
     `partitions clicks --to 24` (the new total), `partitions clicks --by 6` (how many to add), \
     `config orders retention.ms=7d`, `config --broker b2 num.io.threads=16` (a setting of one \
     broker), `config --all-brokers log.retention.ms=7d`, `drain b4` (moves everything away from a \
     broker), `return b4`, `failover b4` (moves only its leadership away), `failback b4`, \
     `balance --leaders` (moves no data), `balance --replicas --max-bytes 50GB`, `create payments \
     --partitions 12 --profile critical` (or standard, scratch), `undo chg-31`, `recover --all` \
     (for partitions without a leader; can lose records). With --dry-run at \
     the end, you only get the plan. To end a suggestion of your own that still waits, write \
     withdraw and its ID.";

/// Returns all tools. Their names are those of the commands that give the same answer.
pub(crate) fn list() -> Vec<Tool> {
    let program = Arguments::command();
    let reads = || ToolAnnotations::new().read_only(true);
    let of_command = |(name, arguments): &(&str, &[&str])| {
        let command = program.find_subcommand(name)?;
        let fields: JsonObject = arguments
            .iter()
            .map(|name| ((*name).to_owned(), field(command, name)))
            .collect();
        let is_required =
            |name: &&&str| find_argument(command, name).is_some_and(Arg::is_required_set);
        let required: Vec<&str> = arguments.iter().filter(is_required).copied().collect();
        Some(tool(
            &name.replace('-', "_"),
            &command.get_about()?.to_string(),
            fields.into(),
            &required,
            reads(),
        ))
    };

    let change =
        |description: &str| json!({ "change": { "type": "string", "description": description } });
    let changes = tool(
        "changes",
        "List requested changes and their progress, or show one of them",
        change("Show the plan and the progress of this change, for example chg-31"),
        &[],
        reads(),
    );

    let suggest_change = tool(
        "suggest_change",
        "Suggest a change of topics, replicas, leaders or settings. Tanist answers with the \
         plan, its cost and its risk, and waits until a person approves it with `tanist approve`. \
         Nothing changes before.",
        change(SUGGESTIONS),
        &["change"],
        ToolAnnotations::new().read_only(false).destructive(false),
    );

    COMMANDS
        .iter()
        .filter_map(of_command)
        .chain([changes, suggest_change])
        .collect()
}

fn tool(
    name: &str,
    description: &str,
    fields: Value,
    required: &[&str],
    hints: ToolAnnotations,
) -> Tool {
    // Some assistants refuse a tool without the key `properties`.
    let mut schema = JsonObject::from_iter([
        ("type".to_owned(), "object".into()),
        ("properties".to_owned(), fields),
    ]);
    if !required.is_empty() {
        schema.insert("required".to_owned(), required.into());
    }
    Tool::new(name.to_owned(), description.to_owned(), schema)
        .with_annotations(hints.open_world(false))
}

fn find_argument<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    command
        .get_arguments()
        .find(|argument| argument.get_id() == name)
}

fn is_flag(argument: &Arg) -> bool {
    matches!(argument.get_action(), ArgAction::SetTrue)
}

/// Returns the schema of an argument.
fn field(command: &Command, name: &str) -> Value {
    let help = |name: &str| {
        find_argument(command, name)
            .and_then(Arg::get_help)
            .map(ToString::to_string)
    };
    if name == PROBLEM {
        let meanings: Vec<String> = PROBLEMS
            .iter()
            .filter_map(|flag| Some(format!("{flag}: {}.", help(flag)?)))
            .collect();
        return json!({ "type": "string", "enum": PROBLEMS, "description": meanings.join(" ") });
    }

    if find_argument(command, name).is_some_and(is_flag) {
        return json!({ "type": "string", "enum": ["true", "false"], "description": help(name) });
    }

    let default =
        find_argument(command, name).and_then(|argument| argument.get_default_values().first());
    let default = default
        .map(|value| format!(". Without it: {}", value.display()))
        .unwrap_or_default();
    json!({ "type": "string", "description": help(name).unwrap_or_default() + &default })
}

/// Turns a tool call into a request to a node. The error tells the assistant how to correct the
/// call.
pub(crate) fn request(tool: &str, arguments: JsonObject) -> Result<RequestBody, String> {
    let name = tool.replace('_', "-");
    let allowed = match COMMANDS.iter().find(|(command, _)| *command == name) {
        Some((_, arguments)) => *arguments,
        None if matches!(tool, "changes" | "suggest_change") => &["change"],
        None => return Err(format!("there is no tool {tool:?}: list the tools again")),
    };
    if let Some(unknown) = arguments
        .keys()
        .find(|name| !allowed.contains(&name.as_str()))
    {
        return Err(format!(
            "{tool} has no argument {unknown:?}. Its arguments are {allowed:?}"
        ));
    }

    let mut values = arguments
        .iter()
        .map(|(name, value)| (name, text(value)))
        .filter(|(_, value)| !value.is_empty());
    let words = match tool {
        "suggest_change" => {
            return suggestion(&values.next().map(|(_, change)| change).unwrap_or_default());
        }
        "changes" => match values.next() {
            Some((_, change)) => vec![
                "change".to_owned(),
                "show".to_owned(),
                "--".to_owned(),
                change,
            ],
            None => vec!["change".to_owned(), "list".to_owned()],
        },
        _ => {
            let program = Arguments::command();
            let mut words = vec![name.clone()];
            let mut last = Vec::new();
            for (argument, value) in values {
                match program
                    .find_subcommand(&name)
                    .and_then(|command| find_argument(command, argument))
                {
                    // With `=` and `--`, a value cannot be taken for an option.
                    Some(known) => match known.get_long() {
                        Some(option) if is_flag(known) => {
                            words.extend((value == "true").then(|| format!("--{option}")))
                        }
                        Some(option) => {
                            words.push(format!("--{option}={}", value.replace(", ", ",")))
                        }
                        None => last = vec!["--".to_owned(), value],
                    },
                    None if value == "any" => {}
                    None if PROBLEMS.contains(&value.as_str()) => {
                        words.push(format!("--{}", value.replace('_', "-")))
                    }
                    None => return Err(format!("{PROBLEM} must be one of {PROBLEMS:?}")),
                }
            }

            [words, last].concat()
        }
    };

    read_words(std::iter::once("tanist").chain(words.iter().map(String::as_str)))
        .map_err(|error| error.to_string())
}

fn suggestion(change: &str) -> Result<RequestBody, String> {
    Ok(RequestBody::Change(
        match change.strip_prefix("withdraw ") {
            Some(own) => ChangeCommand::Withdraw {
                change: own.trim().parse().map_err(|error| format!("{error}"))?,
            },
            None => match change.strip_suffix("--dry-run") {
                Some(change) => ChangeCommand::preview(parse_request(change)?),
                None => ChangeCommand::Suggest {
                    request: parse_request(change)?,
                    reason: None,
                },
            },
        },
    ))
}

/// Returns the value of an argument as text. Some language models write `3` instead of `"3"`, or
/// `null` instead of leaving the argument out.
fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.trim().to_owned(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::BrokerId;
    use tanist_model::failover::outlook::BrokerFailure;
    use tanist_model::operator::dry_run::WhatIf;
    use tanist_model::operator::query::{
        EventFilter, PartitionFilter, PartitionPage, PartitionProblem, PartitionQuery,
    };
    use tanist_model::settings::people::UserRole;

    fn call(tool: &str, arguments: Value) -> Result<RequestBody, String> {
        let Value::Object(arguments) = arguments else {
            panic!("{arguments}")
        };
        request(tool, arguments)
    }

    #[test]
    fn every_assistant_accepts_the_schemas() {
        let tools = list();
        assert_eq!(tools.len(), 13, "small models fail with more tools");
        for tool in &tools {
            let schema = Value::Object(tool.input_schema.as_ref().clone());
            let mut keys: Vec<&str> = tool.input_schema.keys().map(String::as_str).collect();
            keys.retain(|key| !["type", "properties", "required"].contains(key));
            assert_eq!(
                (keys, &schema["type"]),
                (vec![], &json!("object")),
                "{schema:#}"
            );
            let fields = schema["properties"].as_object().unwrap();
            assert!(fields.len() <= 5, "{schema:#}");

            for field in fields.values() {
                let keys: Vec<&str> = field
                    .as_object()
                    .unwrap()
                    .keys()
                    .map(String::as_str)
                    .collect();
                assert!(
                    keys.iter()
                        .all(|key| ["description", "enum", "type"].contains(key)),
                    "{schema:#}"
                );

                assert_eq!(
                    (&field["type"], field["description"] != ""),
                    (&json!("string"), true),
                    "{schema:#}"
                );
            }

            assert!(
                tool.description
                    .as_ref()
                    .is_some_and(|text| !text.is_empty())
            );
        }
    }

    #[test]
    fn tools_read_or_suggest() {
        let arguments = |tool: &str| match tool {
            "restart_check" => json!({ "broker": 3 }),
            "why" => json!({ "question": "not b3 orders-7" }),
            "suggest_change" => json!({ "change": "replicas orders 3" }),
            _ => json!({}),
        };
        for tool in list() {
            let role = call(&tool.name, arguments(&tool.name)).unwrap().rule().role;
            let reads = tool.annotations.and_then(|hints| hints.read_only_hint);
            let expected = if reads == Some(true) {
                UserRole::Reader
            } else {
                UserRole::Assistant
            };
            assert_eq!(role, expected, "{}", tool.name);
        }
    }

    #[test]
    fn arguments_become_requests() {
        let topic = Some("orders".parse().unwrap());
        let page = PartitionPage::Worst { limit: 20 };
        let partitions = RequestBody::Partitions(PartitionQuery {
            topic,
            problem: Some(PartitionProblem::AtMinIsr),
            filter: PartitionFilter::default(),
            page,
        });
        assert_eq!(
            call(
                "partitions",
                json!({ "topic": "orders", "problem": "at_min_isr" })
            )
            .unwrap(),
            partitions
        );

        let failed = ["b1", "rack:a"]
            .map(|target| target.parse().unwrap())
            .into();
        let question = RequestBody::WhatIf(WhatIf {
            failed,
            fault: BrokerFailure::Hang,
            ..WhatIf::default()
        });
        assert_eq!(
            call("whatif", json!({ "failed": "b1, rack:a", "fault": "hang" })).unwrap(),
            question
        );

        let since = "2h".parse().unwrap();
        let broker = Some(BrokerId(3));
        let events = RequestBody::Events(EventFilter {
            since,
            until: None,
            topic: None,
            partition: None,
            broker,
        });
        assert_eq!(
            call(
                "events",
                json!({ "since": "2h", "broker": "b3", "topic": "", "partition": null })
            )
            .unwrap(),
            events
        );

        let show = ChangeCommand::Show {
            change: "chg-31".parse().unwrap(),
        };
        assert_eq!(
            call("changes", json!({ "change": "chg-31" })).unwrap(),
            RequestBody::Change(show)
        );
    }

    #[test]
    fn details_that_answers_offer_can_be_asked_for() {
        let expected = call("why", json!({ "question": "inc-5 details" }));
        assert!(expected.is_ok());
        for arguments in [
            json!({ "question": "inc-5 --details" }),
            json!({ "question": "inc-5", "details": true }),
        ] {
            assert_eq!(call("why", arguments), expected);
        }

        let request = call("whatif", json!({ "failed": "b1", "details": "true" }));
        assert!(matches!(
            request,
            Ok(RequestBody::WhatIf(WhatIf { details: true, .. }))
        ));
    }

    #[test]
    fn mistakes_are_explained() {
        for (tool, arguments, part) in [
            ("approve", json!({}), "no tool"),
            ("restart_check", json!({}), "<BROKER>"),
            ("restart_check", json!({ "broker": "orders" }), "orders"),
            ("partitions", json!({ "topics": "orders" }), "\"topic\""),
            ("partitions", json!({ "problem": "slow" }), "under_min_isr"),
            (
                "restart_check",
                json!({ "broker": "--accept-interruption" }),
                "invalid value",
            ),
            (
                "restart_check",
                json!({ "broker": "b1", "wait": "1h" }),
                "no argument",
            ),
            (
                "suggest_change",
                json!({ "change": "replica orders 3" }),
                "'replicas'",
            ),
            (
                "suggest_change",
                json!({ "change": "replicas orders" }),
                "<COUNT>",
            ),
        ] {
            let error = call(tool, arguments).unwrap_err();
            assert!(error.contains(part), "{tool}: {error}");
        }
    }

    #[test]
    fn examples_in_descriptions_are_valid() {
        for (name, field, count) in [
            ("whatif", "failed", 2),
            ("why", "question", 6),
            ("suggest_change", "change", 15),
        ] {
            let tool = list().into_iter().find(|tool| tool.name == name).unwrap();
            let schema = Value::Object(tool.input_schema.as_ref().clone());
            let description = schema["properties"][field]["description"].as_str().unwrap();
            let examples: Vec<&str> = description.split('`').skip(1).step_by(2).collect();
            assert_eq!(examples.len(), count, "{description}");
            for example in examples {
                call(name, json!({ field: example })).unwrap();
            }
        }

        // The answers of other tools suggest commands with options such as `--dry-run`, so
        // `suggest_change` must accept those too.
        let preview = call(
            "suggest_change",
            json!({ "change": "config logs retention.ms=13m --dry-run" }),
        );
        assert!(
            matches!(
                preview,
                Ok(RequestBody::Change(ChangeCommand::Preview { .. }))
            ),
            "{preview:?}"
        );

        call(
            "suggest_change",
            json!({ "change": "tanist change balance" }),
        )
        .unwrap();
    }

    #[test]
    fn assistants_can_neither_approve_nor_read_files() {
        for command in [
            "approve chg-31",
            "resume chg-31",
            "reject chg-31 --reason no",
            "reassign /etc/passwd",
            "list",
        ] {
            let error = call("suggest_change", json!({ "change": command })).unwrap_err();
            assert!(error.contains("unrecognized subcommand"), "{error}");
        }
    }
}
