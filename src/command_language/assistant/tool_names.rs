//! Replaces the `tanist` commands that an answer suggests by calls of the matching tools, because
//! an AI assistant cannot run commands.

use tanist_text::{Part, Text};

/// A command that a tool replaces: its words, the tool, and how the words after it become
/// arguments.
struct ToolCommand {
    command: &'static str,
    tool: &'static str,
    argument: Argument,
}

enum Argument {
    None,
    /// The rest of the command is the value of this argument.
    Rest(&'static str),
    /// The command is the value of this argument, without `tanist change`.
    Whole(&'static str),
    /// The argument always has this value.
    Fixed(&'static str, &'static str),
    /// The rest of the command names brokers and racks, and perhaps a `--fault`. They become the
    /// arguments `failed` and `fault`.
    WhatIf,
}

const fn tool(command: &'static str, tool: &'static str, argument: Argument) -> ToolCommand {
    ToolCommand {
        command,
        tool,
        argument,
    }
}

/// The commands that a tool replaces. The first match is used, so `partitions --offline` must come
/// before `partitions`.
const TOOL_COMMANDS: [ToolCommand; 29] = [
    tool("status", "status", Argument::None),
    tool("advise", "advise", Argument::None),
    tool("brokers", "brokers", Argument::None),
    tool("capacity", "capacity", Argument::None),
    tool("events", "events", Argument::None),
    tool("groups", "groups", Argument::Rest("name")),
    tool("report", "report", Argument::None),
    tool(
        "partitions --offline",
        "partitions",
        Argument::Fixed("problem", "offline"),
    ),
    tool(
        "partitions --under-min-isr",
        "partitions",
        Argument::Fixed("problem", "under_min_isr"),
    ),
    tool(
        "partitions --at-min-isr",
        "partitions",
        Argument::Fixed("problem", "at_min_isr"),
    ),
    tool(
        "partitions --under-replicated",
        "partitions",
        Argument::Fixed("problem", "under_replicated"),
    ),
    tool(
        "partitions --lagging",
        "partitions",
        Argument::Fixed("problem", "lagging"),
    ),
    tool("partitions", "partitions", Argument::None),
    tool("restart-check", "restart_check", Argument::Rest("broker")),
    tool("whatif", "whatif", Argument::WhatIf),
    // `risks` has no tool of its own. `advise` shows the urgent risks first, and suggests a change
    // for each of the others.
    tool("risks", "advise", Argument::None),
    tool("why", "why", Argument::Rest("question")),
    tool("change list", "changes", Argument::None),
    tool("change show", "changes", Argument::Rest("change")),
    tool(
        "change replicas",
        "suggest_change",
        Argument::Whole("change"),
    ),
    tool(
        "change partitions",
        "suggest_change",
        Argument::Whole("change"),
    ),
    tool("change config", "suggest_change", Argument::Whole("change")),
    tool(
        "change balance",
        "suggest_change",
        Argument::Whole("change"),
    ),
    tool("change drain", "suggest_change", Argument::Whole("change")),
    tool("change return", "suggest_change", Argument::Whole("change")),
    tool(
        "change failover",
        "suggest_change",
        Argument::Whole("change"),
    ),
    tool(
        "change failback",
        "suggest_change",
        Argument::Whole("change"),
    ),
    tool("change undo", "suggest_change", Argument::Whole("change")),
    tool("recover", "suggest_change", Argument::Whole("change")),
];

/// Returns a text with the call of a tool in place of each action that a tool can do.
pub(super) fn name_tools(text: &Text) -> String {
    let write = |part: &Part| match part {
        Part::Words(words) => words.clone(),
        Part::Action(action) => {
            tool_call(&action.command).unwrap_or_else(|| action.command.clone())
        }
    };
    text.unquoted_parts().iter().map(write).collect()
}

fn tool_call(command: &str) -> Option<String> {
    let words = command.strip_prefix("tanist ")?;
    let (known, values) = TOOL_COMMANDS.iter().find_map(|known| {
        let values = words.strip_prefix(known.command)?;
        (values.is_empty() || values.starts_with(' ')).then_some((known, values))
    })?;
    let call = |name: &str, value: &str| format!("{}({name}={value:?})", known.tool);
    Some(match known.argument {
        Argument::None => known.tool.to_owned(),
        Argument::Fixed(name, value) => call(name, value),
        Argument::Rest(name) => call(name, &values.trim().replace("--", "")),
        Argument::WhatIf => {
            let (failed, fault) = values.split_once("--fault").unwrap_or((values, "kill"));
            let failed = failed
                .split_whitespace()
                .filter(|word| !word.starts_with("--"))
                .collect::<Vec<_>>()
                .join(",");
            format!("whatif(failed={failed:?}, fault={:?})", fault.trim())
        }
        Argument::Whole(name) => call(name, words.strip_prefix("change ").unwrap_or(words)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_text::{actions, text};

    #[test]
    fn commands_become_tools() {
        let cases = [
            (
                "tanist why inc-5 --details",
                "why(question=\"inc-5 details\")",
            ),
            ("tanist status", "status"),
            (
                "tanist partitions --offline",
                "partitions(problem=\"offline\")",
            ),
            (
                "tanist change balance --leaders",
                "suggest_change(change=\"balance --leaders\")",
            ),
            (
                "tanist whatif b1 rack:a --fault hang",
                "whatif(failed=\"b1,rack:a\", fault=\"hang\")",
            ),
            (
                "tanist recover --all",
                "suggest_change(change=\"recover --all\")",
            ),
            // People approve, not assistants.
            ("tanist approve chg-31", "tanist approve chg-31"),
        ];

        for (command, call) in cases {
            let text = text!("Not tanist status, but `{}`.", actions::command(command));
            assert_eq!(name_tools(&text), format!("Not tanist status, but {call}."));
        }
    }
}
