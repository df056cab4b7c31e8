//! Kafka's config providers, which replace references such as `${file:PATH:ENTRY}` (KIP-421).

use std::collections::BTreeMap;
use std::path::Path;

use super::Sources;
use super::properties::{Values, parse_java};
use tanist_platform::text_file;

/// The class of each provider that `config.providers` names.
pub(super) struct Providers(BTreeMap<String, String>);

/// A value whose references are replaced.
pub(super) struct Resolved {
    pub(super) value: String,
    /// Whether something that looks like a reference names no provider, and has stayed.
    pub(super) has_false_reference: bool,
}

impl Providers {
    pub(super) fn of(values: &Values) -> Self {
        let names = values
            .get("config.providers")
            .into_iter()
            .flat_map(|names| names.split(','));
        let with_class = |name: &str| {
            let class = values.get(&format!("config.providers.{name}.class"))?;
            Some((name.to_owned(), class.trim().to_owned()))
        };
        Self(names.map(str::trim).filter_map(with_class).collect())
    }

    /// Replaces the references in the value of the property `key`.
    pub(super) fn resolve(
        &self,
        key: &str,
        value: &str,
        sources: &Sources<'_>,
    ) -> Result<Resolved, String> {
        let mut resolved = Resolved {
            value: String::new(),
            has_false_reference: false,
        };

        for part in value.split_inclusive('}') {
            let reference = part
                .strip_suffix('}')
                .and_then(|part| part.split_once("${"));
            let found = reference.and_then(|(before, reference)| {
                let (provider, name) = reference.split_once(':')?;
                Some((before, self.0.get(provider)?, name))
            });

            match found {
                Some((before, class, name)) => {
                    let value = look_up(class, name, sources)
                        .map_err(|problem| format!("{key} uses {problem}"))?;
                    resolved.value += &(before.to_owned() + &value);
                }
                None => {
                    resolved.has_false_reference |= reference.is_some();
                    resolved.value += part;
                }
            }
        }
        Ok(resolved)
    }
}

/// Returns what a provider has under a name. An error completes the sentence "The property uses ...".
fn look_up(class: &str, name: &str, sources: &Sources<'_>) -> Result<String, String> {
    let read = |path: &Path| {
        let content = (sources.file)(path).map_err(|error| {
            format!(
                "{}, which cannot be read ({error}): correct the path or its permissions",
                path.display()
            )
        })?;
        Ok::<_, String>(text_file::decode(&content))
    };
    let path_and_entry = name
        .split_once(':')
        .ok_or_else(|| format!("{name} without an entry: write it as ${{PROVIDER:{name}:ENTRY}}"));

    match class.rsplit('.').next() {
        Some("EnvVarConfigProvider") => (sources.variable)(name).ok_or_else(|| {
            format!("the environment variable {name}, which is not set: set it, and try again")
        }),
        Some("DirectoryConfigProvider") => {
            let (folder, file) = path_and_entry?;
            Ok(read(&Path::new(folder).join(file))?
                .trim_end_matches('\n')
                .to_owned())
        }
        Some("FileConfigProvider") => {
            let (path, entry) = path_and_entry?;
            let entries = parse_java(&read(Path::new(path))?);
            let mut entries = entries.map_err(|reason| format!("{path}, where {reason}"))?;
            entries.remove(entry).ok_or_else(|| {
                format!("the entry {entry} of {path}, which does not exist: correct its name")
            })
        }
        _ => Err(format!(
            "the config provider {class}, which Tanist cannot run: write the value itself, or use \
             Kafka's provider for files, directories or environment variables"
        )),
    }
}
