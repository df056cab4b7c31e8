//! The first page of `tanist --help`. It groups the commands by job, which clap cannot do by
//! itself.

use clap::{Command, CommandFactory as _};

use crate::command_language::arguments::Arguments;

const GROUPS: [(&str, &[&str]); 7] = [
    (
        "Try Tanist, without changing Kafka",
        &["demo", "simulate", "watch", "doctor", "whatif", "snapshot"],
    ),
    (
        "Run the trio",
        &[
            "config", "node", "run", "status", "pause", "resume", "people",
        ],
    ),
    (
        "Review and approve decisions",
        &[
            "audit", "why", "replay", "report", "plan", "approve", "reject", "undo",
        ],
    ),
    (
        "Monitor Kafka",
        &[
            "brokers",
            "partitions",
            "groups",
            "alerts",
            "events",
            "risks",
            "capacity",
        ],
    ),
    (
        "Change Kafka",
        &[
            "advise",
            "change",
            "demote",
            "promote",
            "failback",
            "maintenance",
            "restart-check",
            "restart",
            "isolate",
            "recover",
        ],
    ),
    ("Ask in plain English", &["ask", "chat", "mcp"]),
    ("Get help", &["completions", "help"]),
];

const WIDTH_MAX: usize = 110;

/// Returns the definition of the command line, with the grouped commands in its help.
pub(super) fn program() -> Command {
    let program = Arguments::command().max_term_width(WIDTH_MAX);
    let groups: String = GROUPS
        .iter()
        .map(|(heading, names)| group_text(&program, heading, names))
        .collect();
    program.help_template(format!(
        "{{about-with-newline}}\n\
         {{usage-heading}} {{usage}}\n\
         \n\
         {groups}Options:\n\
         {{options}}{{after-help}}"
    ))
}

/// Lets clap list a part of the commands, so that their descriptions fit the terminal.
fn group_text(program: &Command, heading: &str, names: &[&'static str]) -> String {
    let entry = |name: &&'static str| {
        let command = program.find_subcommand(name)?;
        let mut about = command.get_about()?.to_string();
        for alias in command.get_visible_aliases() {
            about.push_str(&format!(" [also: {alias}]"));
        }
        Some(Command::new(name).about(about))
    };
    let mut group = Command::new("tanist")
        .subcommands(names.iter().filter_map(entry))
        .disable_help_subcommand(!names.contains(&"help"))
        .max_term_width(WIDTH_MAX)
        .help_template(format!("{heading}:\n{{subcommands}}"));
    format!("{}\n", group.render_help())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_is_listed_once() {
        let mut program = program();
        let help = program.render_help().to_string();
        let visible = program
            .get_subcommands()
            .filter(|command| !command.is_hide_set());
        let mut names: Vec<&str> = visible.map(Command::get_name).collect();
        for name in &names {
            assert_eq!(
                help.matches(&format!("\n  {name} ")).count(),
                1,
                "{name} in {help}"
            );
        }

        let mut grouped: Vec<&str> = GROUPS
            .iter()
            .flat_map(|(_, names)| names.iter().copied())
            .collect();
        names.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(names, grouped);
    }
}
