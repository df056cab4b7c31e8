//! The scenarios that are built into the program.

use std::path::Path;

use crate::command_language::output::OutputFormat;
use crate::command_language::terminal::program;
use tanist_text::render;

macro_rules! example {
    ($name:literal) => {
        (
            $name,
            include_str!(concat!(
                "../../../simulations/scenarios/examples/",
                $name,
                ".scn"
            )),
        )
    };
}

/// Names and texts. The first line of a text is a comment that says what happens.
const EXAMPLES: [(&str, &str); 8] = [
    example!("crash"),
    example!("lagging-follower"),
    example!("hang"),
    example!("stalled-disk"),
    example!("followers-cut-off"),
    example!("rack-failure"),
    example!("trio-leader-dies"),
    example!("too-many-failures"),
];

pub(super) fn text_of(name: &Path) -> Option<&'static str> {
    let (_, text) = EXAMPLES
        .iter()
        .find(|(known, _)| name == Path::new(known))?;
    Some(text)
}

/// Lists the built-in scenarios. The text for people also explains how to write a scenario.
pub(super) fn list(output: OutputFormat) -> String {
    let summaries = EXAMPLES.map(|(name, text)| {
        let comment = text.lines().next().unwrap_or_default();
        (name, comment.trim_start_matches("# "))
    });
    if output == OutputFormat::Json {
        let list =
            summaries.map(|(name, about)| serde_json::json!({ "name": name, "about": about }));
        return render::answer::json::line("scenarios", serde_json::json!(list));
    }

    let rows = summaries
        .map(|(name, about)| format!("  {name:<20}{about}\n"))
        .concat();
    let program = program();
    format!(
        "These scenarios run Tanist's real code on a simulated Kafka, and change nothing:\n\
         {rows}\n\
         Play one, and compare it with Kafka alone:\n  \
         {program} simulate crash\n\
         \n\
         Or write your own. simulations/README.md lists all faults:\n  \
         printf '%s\\n\\n' 'world brokers=4 writes=100' 'run 30s' 'kill b2' 'run 15s' > my.scn\n  \
         {program} simulate my.scn\n"
    )
}
