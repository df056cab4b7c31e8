//! The first page of `tanist --help`. It groups the commands by job, which clap cannot do by
//! itself.

use std::ffi::OsString;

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
            "failover",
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

const SHORT_HELP: &str = "\
Move Kafka leadership away from failed brokers, and explain every decision

Usage: tanist [OPTIONS] <COMMAND>

Run the trio:
  node      Write the files of three nodes: tanist node setup
  run       Run one node: tanist run --config FILE
Review the audit log:
  audit     List and verify all decisions: tanist audit list
  why       Explain a decision: tanist why b2
Try a failure in a dry run:
  demo      Play a failover, without Kafka (begin here)
  simulate  List and play more scenarios
  whatif    Try a failure on a snapshot of your cluster: tanist whatif b2
When something is wrong:
  status    Show what is wrong, and which command to run
  approve   Let a plan run that waits for you
  failover  Move the leadership away from a broker: tanist failover b2
  failback  Give a broker its leadership back: tanist failback b2
  pause     Stop all automatic changes

All commands: tanist --help    One command: tanist COMMAND --help";

/// Returns the definition of the command line for these arguments. Without any, or with `-h`, its
/// help fits on one screen.
pub(super) fn program_for(words: &[OsString]) -> Command {
    if words.is_empty() || words.iter().any(|word| word == "-h") {
        program().override_help(SHORT_HELP)
    } else {
        program()
    }
}

/// Returns the definition of the command line, with the grouped commands in its help.
fn program() -> Command {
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
        let about = command.get_about()?.to_string();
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
    use expect_test::expect_file;

    use super::*;

    const REFERENCE_HEAD: &str = "\
# Commands

This page has the help of each command, as `tanist COMMAND --help` prints it. `make bless` writes it.
The options at the end of the overview work with all commands.
";

    /// Returns the long help as a block of Markdown. Its width does not depend on the terminal.
    fn help_block(command: Command) -> String {
        let help = command.term_width(WIDTH_MAX).render_long_help().to_string();
        let mut lines: Vec<&str> = help.lines().map(str::trim_end).collect();
        // An argument without a description leaves two blank lines.
        lines.dedup();
        format!("\n```text\n{}\n```\n", lines.join("\n").trim_end())
    }

    /// Adds a section for the command, and one for each command below it.
    fn add_sections(page: &mut String, parent: &str, command: &Command) {
        let name = format!("{parent} {}", command.get_name());
        let alone = command.clone().bin_name(&name).disable_help_flag(true);
        page.push_str(&format!("\n### {name}\n"));
        page.push_str(&help_block(alone.disable_help_subcommand(true)));

        for child in command.get_subcommands() {
            if !child.is_hide_set() {
                add_sections(page, &name, child);
            }
        }
    }

    #[test]
    fn reference_has_the_help_of_each_command() {
        let program = program();
        let mut page = format!("{REFERENCE_HEAD}\n## Overview\n");
        page.push_str(&help_block(program.clone()));

        for (heading, names) in GROUPS {
            page.push_str(&format!("\n## {heading}\n"));
            // clap adds the command `help` only when it builds the program.
            for command in names
                .iter()
                .filter_map(|name| program.find_subcommand(name))
            {
                add_sections(&mut page, "tanist", command);
            }
        }

        expect_file!["../../docs/reference/commands.md"].assert_eq(&page);
    }

    #[test]
    fn short_help_fits_one_screen_and_names_real_commands() {
        let mut program = program_for(&["-h".into()]);
        let help = program.render_help().to_string();
        assert!(help.lines().count() < 24, "{help}");
        for line in help.lines() {
            assert!(line.len() <= 80, "{line}");
            if line.starts_with("  ") {
                let name = line.split_whitespace().next().unwrap();
                assert!(program.find_subcommand(name).is_some(), "{line}");
            }
        }
    }

    #[test]
    fn each_command_is_listed_once() {
        let mut program = program();
        let help = program.render_help().to_string();
        assert!(!help.contains("promote"), "{help}");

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
