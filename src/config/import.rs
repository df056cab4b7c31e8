//! Turns the `client.properties` of a Kafka client into settings of Tanist, for
//! `tanist config import`.

mod encrypted_key;
mod key_files;
mod librdkafka;
mod login_module;
mod properties;
mod providers;
mod sasl;
mod tls;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use tanist_model::settings::definition::{ListItem as _, Presence, SettingValue as _};
use tanist_platform::text_file;

use super::HostPort;
use super::print::toml_text;
use super::rules::security_rules;
use super::sections::{BROKERS_SECURITY, ListenerSecurity, SecurityProtocol};
use properties::Values;
use providers::Providers;

pub use librdkafka::{ClientProperties, for_librdkafka};

/// The beginnings of the properties for TLS and SASL.
const SECURITY_PREFIXES: [&str; 3] = ["security.protocol", "sasl.", "ssl."];

/// The properties with the addresses of brokers. The second one is librdkafka's.
const ADDRESSES: [&str; 2] = ["bootstrap.servers", "metadata.broker.list"];

/// Access to the files and environment variables that the properties can refer to.
pub struct Sources<'a> {
    /// Returns the content of a file, or why it cannot be read.
    pub file: &'a dyn Fn(&Path) -> io::Result<Vec<u8>>,
    /// Returns the value of an environment variable.
    pub variable: &'a dyn Fn(&str) -> Option<String>,
}

impl Sources<'static> {
    /// The files and the environment of this process.
    pub const MACHINE: Self = Self {
        file: &|path| text_file::read_bytes(path, text_file::MIB_MAX),
        variable: &|name| std::env::var_os(name)?.into_string().ok(),
    };
}

/// The result of an import.
pub struct Imported {
    /// Lines for the settings file. They contain no secret.
    pub settings: String,
    pub files: Vec<NewFile>,
    /// Names of properties that Tanist does not need.
    pub ignored: Vec<String>,
    /// The steps that the person must still do by hand, as full sentences.
    pub to_do: Vec<String>,
    /// Those of the steps that say where Tanist does not connect as the person may expect.
    pub warnings: Vec<String>,
}

/// A file, such as a key or a password, that must be written because the imported settings name it.
/// Only its owner may read it.
pub struct NewFile {
    pub path: PathBuf,
    pub content: String,
    /// Describes the content of the file, without secrets.
    pub description: String,
}

/// Why a file cannot be imported.
#[derive(Debug, thiserror::Error)]
#[error("{}", problems.join("\n  "))]
pub struct ImportError {
    /// Each problem names its cause and says what to do.
    pub problems: Vec<String>,
}

struct Import<'a> {
    values: Values,
    used: BTreeSet<String>,
    sources: &'a Sources<'a>,
    folder: &'a Path,
    files: Vec<NewFile>,
    to_do: Vec<String>,
    warnings: Vec<String>,
    problems: Vec<String>,
}

/// Converts properties. The settings name files in `folder`, which must be an absolute path.
pub fn import(text: &str, folder: &Path, sources: &Sources<'_>) -> Result<Imported, ImportError> {
    let mut import = Import::new(text, sources, folder)?;
    if !import
        .values
        .keys()
        .any(|key| is_needed(key) || security_prefix(key).is_some())
    {
        let problem = "the file has no setting of a Kafka client: give a file with lines such as \
                       security.protocol=SASL_SSL, not YAML";
        return Err(ImportError {
            problems: vec![problem.to_owned()],
        });
    }

    let mut settings = import.addresses();
    let security = import.security();
    settings.push_str(&section_text(&security));
    if import.problems.is_empty() {
        let broken = security_rules(&security);
        import.problems.extend(
            broken
                .into_iter()
                .map(|(name, reason)| format!("{name}: {reason}")),
        );
    }

    if !import.problems.is_empty() {
        return Err(ImportError {
            problems: import.problems,
        });
    }

    import.explain_files();
    let Import {
        mut values,
        used,
        files,
        to_do,
        warnings,
        ..
    } = import;
    values.retain(|key, value| {
        !used.contains(key) && !key.starts_with("config.providers") && is_property(key, value)
    });

    Ok(Imported {
        settings,
        files,
        ignored: values.into_keys().collect(),
        to_do: [warnings.clone(), to_do].concat(),
        warnings,
    })
}

/// Returns whether Tanist may use a property. Only in these are references replaced.
fn is_needed(key: &str) -> bool {
    ADDRESSES.contains(&key)
        || SECURITY_PREFIXES
            .iter()
            .any(|prefix| key.starts_with(prefix))
}

/// Returns what stands before a property for TLS or SASL, such as `producer.` in a file of Kafka
/// Connect. It is empty for an ordinary one.
fn security_prefix(key: &str) -> Option<&str> {
    let starts = std::iter::once(0).chain(key.match_indices('.').map(|(at, _)| at + 1));
    starts
        .filter_map(|at| key.split_at_checked(at))
        .find_map(|(prefix, rest)| {
            SECURITY_PREFIXES
                .iter()
                .any(|start| rest.starts_with(start))
                .then_some(prefix)
        })
}

/// Returns whether a name is safe to print. Java takes any stray line for a property, also one of a
/// key or a password.
fn is_property(key: &str, value: &str) -> bool {
    let is_usual = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '.' | '_' | '-');
    key.chars().all(is_usual) && !value.is_empty()
}

/// Prints the settings that differ from their defaults.
fn section_text(security: &ListenerSecurity) -> String {
    let mut text = String::new();
    for entry in security.clone().entries(BROKERS_SECURITY) {
        let is_default = entry.presence == Presence::HasDefault && entry.value == entry.example;
        if entry.name.ends_with(".protocol") || !(is_default || entry.value.is_null()) {
            text.push_str(&format!("{} = {}\n", entry.name, toml_text(&entry.value)));
        }
    }
    text
}

/// Returns why a file without `security.protocol` is probably not meant for plain text.
fn missing_protocol(values: &Values) -> Option<String> {
    let prefix = values.keys().filter_map(|key| security_prefix(key)).min()?;
    Some(if prefix.is_empty() {
        "security.protocol is missing, although the file has settings for TLS or SASL: add \
         security.protocol=SASL_SSL, or the protocol of your listener"
            .to_owned()
    } else {
        format!(
            "the settings for TLS and SASL begin with {prefix:?}, so a Kafka client ignores them: \
             remove that prefix in a copy of the file, or add security.protocol=PLAINTEXT"
        )
    })
}

impl<'a> Import<'a> {
    /// Reads the properties, and replaces the references in those that Tanist needs.
    fn new(text: &str, sources: &'a Sources<'a>, folder: &'a Path) -> Result<Self, ImportError> {
        let mut values = properties::parse(text).map_err(|problem| ImportError {
            problems: vec![problem],
        })?;
        let providers = Providers::of(&values);

        let mut problems = Vec::new();
        let mut warnings = Vec::new();
        for (key, value) in values.iter_mut().filter(|(key, _)| is_needed(key)) {
            match providers.resolve(key, value, sources) {
                Ok(resolved) => {
                    if resolved.has_false_reference {
                        warnings.push(format!(
                            "Tanist takes the ${{...}} in {key} as it stands, like Kafka. If it is \
                             a reference, add its provider to config.providers."
                        ));
                    }
                    // Kafka ignores space around a value, but not inside the quotation marks of
                    // sasl.jaas.config.
                    resolved.value.trim().clone_into(value);
                }
                Err(problem) => problems.push(problem),
            }
            if let Err(error) = text_file::check_letters(value) {
                problems.push(format!("cannot read {key}: {error}"));
            }
        }

        if !problems.is_empty() {
            return Err(ImportError { problems });
        }
        Ok(Self {
            values,
            used: BTreeSet::new(),
            sources,
            folder,
            files: Vec::new(),
            to_do: Vec::new(),
            warnings,
            problems,
        })
    }

    /// Returns a property, unless it is missing or empty.
    fn value(&mut self, key: &str) -> Option<String> {
        let value = self.values.get(key)?;
        self.used.insert(key.to_owned());
        Some(value.clone()).filter(|value| !value.is_empty())
    }

    /// Returns the first of these properties that is set, with its name.
    fn first<'k>(&mut self, keys: &[&'k str]) -> Option<(&'k str, String)> {
        keys.iter().find_map(|key| Some((*key, self.value(key)?)))
    }

    fn accept<T>(&mut self, result: Result<T, String>) -> Option<T> {
        result.map_err(|problem| self.problems.push(problem)).ok()
    }

    fn add_file(&mut self, suffix: &str, content: String, description: String) -> PathBuf {
        let path = self.folder.join(format!("kafka{suffix}"));
        self.files.push(NewFile {
            path: path.clone(),
            content,
            description,
        });
        path
    }

    /// Returns the setting with the addresses of the brokers.
    fn addresses(&mut self) -> String {
        let Some((key, addresses)) = self.first(&ADDRESSES) else {
            self.to_do.push(
                "Set kafka.bootstrap.servers, because the file does not name the brokers.".into(),
            );
            return "# kafka.bootstrap.servers = \"kafka-1:9092\"\n".to_owned();
        };

        let addresses = HostPort::list_from_file(addresses.into());
        let addresses = addresses.map_err(|error| format!("{key}: {error}"));
        format!(
            "kafka.bootstrap.servers = {}\n",
            toml_text(&self.accept(addresses).unwrap_or_default().to_file())
        )
    }

    fn security(&mut self) -> ListenerSecurity {
        let name = self
            .value("security.protocol")
            .map(|name| name.to_uppercase());
        let protocol = match name.as_deref() {
            None | Some("PLAINTEXT") => SecurityProtocol::Plaintext,
            Some("SSL") => SecurityProtocol::Ssl,
            Some("SASL_PLAINTEXT") => SecurityProtocol::SaslPlaintext,
            Some("SASL_SSL") => SecurityProtocol::SaslSsl,
            Some(other) => {
                let known = "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL";
                self.problems.push(format!(
                    "security.protocol = {other} does not exist in Kafka: use {known}"
                ));
                return ListenerSecurity::default();
            }
        };

        let mut security = ListenerSecurity {
            protocol,
            ..ListenerSecurity::default()
        };
        if protocol.uses_tls() {
            self.add_tls(&mut security);
        }
        if protocol.uses_sasl() {
            let sasl = self.add_sasl(&mut security);
            self.accept(sasl);
        }

        if name.is_none() {
            self.problems.extend(missing_protocol(&self.values));
        }
        security
    }

    fn explain_files(&mut self) {
        let paths: Vec<String> = self
            .files
            .iter()
            .map(|file| file.path.display().to_string())
            .collect();
        if !paths.is_empty() {
            self.to_do.push(format!(
                "Let the user who runs Tanist read the files: chown tanist {}",
                paths.join(" ")
            ));
            self.to_do.push(
                "Replace the files when a password or a certificate changes, because they are \
                 copies. To do so, run the command again with --force."
                    .into(),
            );
        }
    }
}

#[cfg(test)]
mod tests;
