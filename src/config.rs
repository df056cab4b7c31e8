//! The settings of a node: a TOML file, overridden by variables such as `TANIST__ACT__MODE`.
//!
//! [`sections`] and [`tanist_failover::policy`] define the settings.

mod host_port;
pub mod import;
mod print;
mod rules;
pub mod sections;

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use toml::de::{DeTable, DeValue, ValueDeserializer};

use tanist_model::basics::similar::similar;
use tanist_model::settings::definition::{Presence, Setting};
use tanist_platform::text_file;

pub use host_port::HostPort;
pub use print::{print, to_json, values};
pub use sections::Settings;

/// The size limit of a settings file. A file with all settings and comments has about 20 KiB.
const FILE_MIB_MAX: u64 = 1;

/// A file with more problems is probably no settings file, and the search for similar names is slow.
const PROBLEMS_MAX: usize = 40;

/// All problems with the settings.
#[derive(Debug, thiserror::Error)]
#[error("the settings are not valid:{}", lines(problems))]
pub struct ConfigError {
    pub problems: Vec<SettingsProblem>,
}

/// One mistake in the settings, with the place where it can be corrected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SettingsProblem {
    /// The file, with the line if there is one, or the environment variable.
    pub location: String,
    /// The full name, such as `act.mode`. `None` if the whole file has the problem.
    pub setting: Option<String>,
    pub reason: String,
}

/// A value in the file or in an environment variable.
#[derive(Debug)]
struct Written {
    location: String,
    /// The full name of the setting.
    name: String,
    value: Result<Json, String>,
}

/// The name and the value of an environment variable.
type Variable = (OsString, OsString);

/// Reads a settings file and applies the environment variables.
pub fn load(
    file: &Path,
    variables: impl IntoIterator<Item = Variable>,
) -> Result<Settings, ConfigError> {
    parse(&file.display().to_string(), &read_file(file)?, variables)
}

/// Like [`load`], but only the settings of Kafka must be there. The other settings have their
/// defaults or examples.
pub fn load_kafka(
    file: &Path,
    variables: impl IntoIterator<Item = Variable>,
) -> Result<Settings, ConfigError> {
    parse_kafka(&file.display().to_string(), &read_file(file)?, variables)
}

/// Like [`load_kafka`], but reads the settings from `text`. Error messages name `file` as its
/// source.
pub fn parse_kafka(
    file: &str,
    text: &str,
    variables: impl IntoIterator<Item = Variable>,
) -> Result<Settings, ConfigError> {
    Ok(parse_needed(file, text, variables, |name| name.starts_with("kafka."))?.0)
}

/// Loads the settings, and checks that every file that they name is readable. `load` omits this
/// check, because not every user may read the files with secrets.
pub fn check(
    file: &Path,
    variables: impl IntoIterator<Item = Variable>,
) -> Result<Settings, ConfigError> {
    let (mut settings, written) = parse_needed(
        &file.display().to_string(),
        &read_file(file)?,
        variables,
        |_| true,
    )?;
    let mut problems = Vec::new();
    for entry in settings
        .entries()
        .into_iter()
        .filter(|entry| names_file(&entry.name))
    {
        let Some(path) = entry.value.as_str() else {
            continue;
        };

        let result = File::open(path).and_then(|mut file| file.read(&mut [0]));
        if let (Err(error), Some(item)) =
            (result, written.iter().rfind(|item| item.name == entry.name))
        {
            problems.push(SettingsProblem {
                location: item.location.clone(),
                setting: Some(entry.name),
                // Do not repeat the path. It could be a secret that was written here by mistake.
                reason: format!(
                    "this user cannot read the file ({error}): correct the path or the permissions"
                ),
            });
        }
    }

    if problems.is_empty() {
        Ok(settings)
    } else {
        Err(ConfigError { problems })
    }
}

/// Returns whether the value of this setting is the path of a file that Tanist reads.
fn names_file(setting: &str) -> bool {
    ["_file", "tls.ca", "tls.cert", "tls.key"]
        .iter()
        .any(|ending| setting.ends_with(ending))
}

fn read_file(file: &Path) -> Result<String, ConfigError> {
    text_file::read_up_to(file, FILE_MIB_MAX).map_err(|error| {
        let reason = format!("cannot read the settings file: {error}");
        ConfigError::of_file(file.display().to_string(), reason)
    })
}

/// Reads the settings from `text`. Error messages name `file` as its source.
pub(crate) fn parse(
    file: &str,
    text: &str,
    variables: impl IntoIterator<Item = Variable>,
) -> Result<Settings, ConfigError> {
    Ok(parse_needed(file, text, variables, |_| true)?.0)
}

/// Returns valid settings, and where they were written. `is_needed` says which of the required
/// settings must be there.
fn parse_needed(
    file: &str,
    text: &str,
    variables: impl IntoIterator<Item = Variable>,
    is_needed: impl Fn(&str) -> bool,
) -> Result<(Settings, Vec<Written>), ConfigError> {
    let mut settings = Settings::example();
    let mut entries = settings.entries();
    let names: Vec<String> = entries.iter().map(|entry| entry.name.clone()).collect();
    let mut written = read_text(file, text, &names)?;
    written.extend(
        variables
            .into_iter()
            .filter_map(|(name, value)| read_variable(&name, &value)),
    );

    let mut wrong = written.iter().filter_map(|item| {
        Some(SettingsProblem {
            reason: item.apply(&mut entries, &names).err()?,
            location: item.location.clone(),
            setting: Some(item.name.clone()),
        })
    });
    let mut problems: Vec<SettingsProblem> = wrong.by_ref().take(PROBLEMS_MAX).collect();
    if wrong.next().is_some() {
        let reason = format!("it has more than {PROBLEMS_MAX} problems: check the path");
        problems.extend(ConfigError::of_file(file.to_owned(), reason).problems);
        return Err(ConfigError { problems });
    }

    let location_of = |name: &str| {
        written
            .iter()
            .rfind(|item| item.name == name)
            .map(|item| item.location.as_str())
    };
    for entry in entries {
        if entry.presence == Presence::Required
            && is_needed(&entry.name)
            && location_of(&entry.name).is_none()
        {
            problems.push(SettingsProblem {
                location: file.to_owned(),
                reason: format!("must be set; example: {}", entry.example),
                setting: Some(entry.name),
            });
        }
    }

    if problems.is_empty() {
        problems.extend(
            rules::broken_rules(&settings)
                .into_iter()
                .map(|(name, reason)| SettingsProblem {
                    location: location_of(&name).unwrap_or(file).to_owned(),
                    setting: Some(name),
                    reason: reason.to_owned(),
                }),
        );
    }

    if problems.is_empty() {
        Ok((settings, written))
    } else {
        Err(ConfigError { problems })
    }
}

/// Returns the settings in the text, in their order.
fn read_text(file: &str, text: &str, names: &[String]) -> Result<Vec<Written>, ConfigError> {
    let line_ends: Vec<usize> = text.match_indices('\n').map(|(at, _)| at).collect();
    let location = |at: usize| {
        let line = line_ends.partition_point(|end| *end < at) + 1;
        format!("{file}:{line}")
    };
    let table = DeTable::parse(text).map_err(|error| {
        let at = error.span().map_or(0, |span| span.start);
        ConfigError::of_file(location(at), format!("invalid TOML: {}", error.message()))
    })?;
    let mut found = Vec::new();
    read_table("", table.get_ref(), names, &mut found);
    found.sort_by_key(|(at, ..)| *at);

    Ok(found
        .into_iter()
        .map(|(at, name, value)| Written {
            location: location(at),
            name,
            value,
        })
        .collect())
}

/// Finds the settings in a table and in the tables below it, each with its position in the text.
fn read_table(
    prefix: &str,
    table: &DeTable<'_>,
    names: &[String],
    found: &mut Vec<(usize, String, Result<Json, String>)>,
) {
    for (key, value) in table {
        let name = format!("{prefix}{}", key.get_ref());
        match value.get_ref() {
            DeValue::Table(inner) if !names.contains(&name) => {
                read_table(&format!("{name}."), inner, names, found)
            }
            _ => {
                let json = Json::deserialize(ValueDeserializer::from(value.clone()));
                found.push((
                    value.span().start,
                    name,
                    json.map_err(|error| error.message().to_owned()),
                ));
            }
        }
    }
}

/// Returns the setting in a variable such as `TANIST__ACT__MODE`. The value is TOML, but a string
/// needs no quotes.
fn read_variable(variable: &OsStr, value: &OsStr) -> Option<Written> {
    let variable = variable.to_str()?;
    // Only a variable with two underscores in a row is a setting. Kubernetes also sets variables
    // that begin with `TANIST_`, but their names have only single underscores.
    if !variable.contains("__") {
        return None;
    }

    let name = variable
        .strip_prefix("TANIST_")?
        .trim_start_matches('_')
        .to_lowercase()
        .replace("__", ".");

    let text = value.to_string_lossy();
    let value = ValueDeserializer::parse(&text)
        .and_then(Json::deserialize)
        .unwrap_or_else(|_| Json::from(&*text));
    Some(Written {
        location: format!("environment {variable}"),
        name,
        value: Ok(value),
    })
}

impl Written {
    /// Gives the value to its setting. The error says what is wrong with the name or the value.
    fn apply(&self, entries: &mut [Setting<'_>], names: &[String]) -> Result<(), String> {
        let Some(entry) = entries.iter_mut().find(|entry| entry.name == self.name) else {
            let nearest = similar(&self.name, names.iter().map(String::as_str), 1).concat();
            return Err(format!(
                "unknown setting; the most similar one is {nearest}"
            ));
        };

        let value = self.value.clone()?;
        text_file::check_letters(&value.to_string()).map_err(|error| error.to_string())?;
        entry.set(value)
    }
}

impl ConfigError {
    fn of_file(location: String, reason: String) -> Self {
        Self {
            problems: vec![SettingsProblem {
                location,
                setting: None,
                reason,
            }],
        }
    }
}

impl std::fmt::Display for SettingsProblem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let setting = self
            .setting
            .as_ref()
            .map(|name| format!("{name}: "))
            .unwrap_or_default();
        write!(f, "{}: {setting}{}", self.location, self.reason)
    }
}

fn lines(problems: &[SettingsProblem]) -> String {
    problems
        .iter()
        .map(|problem| format!("\n  {problem}"))
        .collect()
}

#[cfg(test)]
mod tests;
