//! Names tools in place of commands, because an assistant cannot run commands.

use tanist_text::render::formatting::end_of_command;

/// A command that a tool replaces: its words, the tool, and how the words after it become arguments.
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
}

const fn tool(command: &'static str, tool: &'static str, argument: Argument) -> ToolCommand {
    ToolCommand { command, tool, argument }
}

/// Longer commands come before their beginnings.
const TOOL_COMMANDS: [ToolCommand; 28] = [
    tool("status", "status", Argument::None),
    tool("advise", "advise", Argument::None),
    tool("brokers", "brokers", Argument::None),
    tool("capacity", "capacity", Argument::None),
    tool("events", "events", Argument::None),
    tool("groups", "groups", Argument::Rest("name")),
    tool("report", "report", Argument::None),
    tool("partitions --offline", "partitions", Argument::Fixed("problem", "offline")),
    tool("partitions --under-min-isr", "partitions", Argument::Fixed("problem", "under_min_isr")),
    tool("partitions --at-min-isr", "partitions", Argument::Fixed("problem", "at_min_isr")),
    tool("partitions --under-replicated", "partitions", Argument::Fixed("problem", "under_replicated")),
    tool("partitions --lagging", "partitions", Argument::Fixed("problem", "lagging")),
    tool("partitions", "partitions", Argument::None),
    tool("restart-check", "restart_check", Argument::Rest("broker")),
    tool("risks --if-fails", "risks", Argument::Rest("if_fails")),
    tool("risks", "risks", Argument::None),
    tool("why", "why", Argument::Rest("question")),
    tool("change list", "changes", Argument::None),
    tool("change show", "changes", Argument::Rest("change")),
    tool("change replicas", "suggest_change", Argument::Whole("change")),
    tool("change partitions", "suggest_change", Argument::Whole("change")),
    tool("change config", "suggest_change", Argument::Whole("change")),
    tool("change balance", "suggest_change", Argument::Whole("change")),
    tool("change drain", "suggest_change", Argument::Whole("change")),
    tool("change return", "suggest_change", Argument::Whole("change")),
    tool("change demote", "suggest_change", Argument::Whole("change")),
    tool("change promote", "suggest_change", Argument::Whole("change")),
    tool("change undo", "suggest_change", Argument::Whole("change")),
];

/// Replaces each command that a tool can answer by the call of this tool.
pub(super) fn name_tools(text: &str) -> String {
    const PROGRAM: &str = "tanist ";
    let mut named = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(PROGRAM) {
        named.push_str(before);
        rest = after;
        let is_word = before.ends_with(|letter: char| letter.is_alphanumeric() || letter == '-' || letter == '/');
        let command = TOOL_COMMANDS.iter().filter(|_| !is_word).find_map(|known| {
            let arguments = after.strip_prefix(known.command)?;
            (!arguments.starts_with(|letter: char| letter.is_alphanumeric() || letter == '-'))
                .then_some((known, arguments))
        });
        let Some((known, arguments)) = command else {
            named.push_str(PROGRAM);
            continue;
        };
        let values = arguments.get(..end_of_command(arguments)).unwrap_or_default();
        let call = |name: &str, value: &str| format!("{}({name}={value:?})", known.tool);
        let (text, used) = match known.argument {
            Argument::None => (known.tool.to_owned(), 0),
            Argument::Fixed(name, value) => (call(name, value), 0),
            Argument::Rest(name) => (call(name, &values.trim().replace("--", "")), values.len()),
            Argument::Whole(name) => {
                let change = known.command.strip_prefix("change ").unwrap_or(known.command);
                (call(name, &format!("{change}{values}")), values.len())
            }
        };
        // Quotes would stand around a call otherwise.
        if named.ends_with('`') {
            named.pop();
        }
        named.push_str(&text);
        rest = arguments.get(used..).unwrap_or_default();
        rest = rest.strip_prefix('`').unwrap_or(rest);
    }
    named + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_become_tools() {
        let cases = [
            ("Details: tanist why inc-5 --details", "Details: why(question=\"inc-5 details\")"),
            ("(details: tanist why inc-5)", "(details: why(question=\"inc-5\"))"),
            ("see `tanist status` first", "see status first"),
            ("Details: tanist partitions --offline", "Details: partitions(problem=\"offline\")"),
            (
                "Add replicas: tanist change replicas TOPIC 3 (for Kafka's own topics, add --internal).",
                "Add replicas: suggest_change(change=\"replicas TOPIC 3\") (for Kafka's own topics, add --internal).",
            ),
            ("tanist change balance --leaders\n", "suggest_change(change=\"balance --leaders\")\n"),
            // People approve, not assistants.
            ("Start it: tanist approve chg-31", "Start it: tanist approve chg-31"),
            ("the tanist user", "the tanist user"),
        ];
        for (text, expected) in cases {
            assert_eq!(name_tools(text), expected);
        }
    }
}
