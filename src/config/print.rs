//! Prints settings as a commented file that can be read back. `config/tanist.toml` is this output,
//! byte for byte.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use tanist_model::settings::definition::{Presence, Setting};

use super::sections::Settings;

const HEAD: &str = "\
# Settings of one Tanist node. Everybody needs the first five. Read only the parts below that you \
need, and delete the
# rest: a line without # shows the default, and a line with # an example. `tanist config check \
FILE` finds mistakes.
";

const AFTER_FIRST: &str = "

# Use the same settings on all three nodes, apart from node.id, files and addresses. Restart a \
node after a change.
# `tanist change setting act.mode=auto` needs no restart.
#
# Times look like \"250ms\", \"30s\" or \"5m\", and sizes like \"50MB\". Environment variables \
override the file:
# TANIST__ACT__MODE=auto sets act.mode.
";

/// The settings that everybody needs. They come first.
const FIRST: [&str; 5] = [
    "node.id",
    "node.data_dir",
    "peers",
    "kafka.bootstrap.servers",
    "act.mode",
];

/// The headings under which the remaining settings are printed, the most important first. Each has
/// the name prefixes of its settings.
const PARTS: [(&str, &[&str]); 8] = [
    (
        "How Tanist connects to Kafka",
        &["kafka.brokers_security.", "kafka.bootstrap.", "kafka."],
    ),
    ("How this node connects to the other two", &["node."]),
    ("Who gets alerts", &["alerts."]),
    (
        "Who can use Tanist, and from where",
        &["api.", "http.", "metrics."],
    ),
    (
        "Failovers",
        &["act.", "detect.", "guard.", "score.", "isolate."],
    ),
    (
        "Changes that people request",
        &["approval.", "change.", "risks."],
    ),
    ("A language model", &["llm."]),
    ("History", &["events.", "audit."]),
];

/// Returns all settings as TOML with explanations, for `tanist config print`.
pub fn print(settings: &Settings) -> String {
    let mut settings = settings.clone();
    let mut entries = settings.entries();
    let mut take = |is_meant: &dyn Fn(&str) -> bool| -> String {
        entries
            .extract_if(.., |entry| is_meant(&entry.name))
            .map(|entry| entry_text(&entry))
            .collect()
    };
    let mut text = HEAD.to_owned();
    for name in FIRST {
        text.push_str(&take(&|other| other == name));
    }

    text.push_str(AFTER_FIRST);
    for (title, beginnings) in PARTS {
        text.push_str(&format!("\n\n# ---- {title} ----\n"));
        for beginning in beginnings {
            text.push_str(&take(&|name| name.starts_with(beginning)));
        }
    }

    text
}

fn entry_text(entry: &Setting<'_>) -> String {
    let help: String = entry
        .help
        .lines()
        .map(|line| format!("# {}\n", line.trim()))
        .collect();
    let is_changed = entry.presence == Presence::HasDefault && entry.value != entry.example;
    let default = if is_changed {
        format!("# Default: {}.\n", toml_text(&entry.example))
    } else {
        String::new()
    };

    let line = match &entry.value {
        Json::Null => format!("# {} = {}", entry.name, toml_text(&entry.example)),
        Json::Array(peers) if entry.name == "peers" => {
            let key_value =
                |peer: &Json, key: &str| Some(format!("{key} = {}", toml_text(peer.get(key)?)));
            let keys = |peer| {
                ["id", "address"]
                    .iter()
                    .filter_map(move |key| key_value(peer, key))
            };
            let lines: String = peers
                .iter()
                .map(|peer| format!("    {{ {} }},\n", keys(peer).collect::<Vec<_>>().join(", ")))
                .collect();
            format!("peers = [\n{lines}]")
        }
        value => format!("{} = {}", entry.name, toml_text(value)),
    };

    format!("\n{help}{default}{line}\n")
}

/// Returns the value of each setting as it would stand in a file, by its full name. Leaves out the
/// arguments of `isolate.command`, because they may contain a password.
pub fn values(settings: &Settings) -> BTreeMap<String, String> {
    let mut settings = settings.clone();
    settings
        .isolate
        .command
        .iter_mut()
        .skip(1)
        .for_each(|argument| "...".clone_into(argument));
    let entries = settings
        .entries()
        .into_iter()
        .filter(|entry| !entry.value.is_null());

    entries
        .map(|entry| (entry.name, toml_text(&entry.value)))
        .collect()
}

/// Returns the value of each setting by its full name.
pub fn to_json(settings: &Settings) -> Json {
    settings
        .clone()
        .entries()
        .into_iter()
        .map(|entry| (entry.name, entry.value))
        .collect()
}

pub(super) fn toml_text(value: &Json) -> String {
    toml::Value::try_from(value).map_or_else(|_| value.to_string(), |value| value.to_string())
}
