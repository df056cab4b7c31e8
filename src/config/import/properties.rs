//! Java properties, and the references to other files in them.

use std::collections::BTreeMap;
use std::path::Path;

use java_properties::PropertiesIter;

use super::Sources;

/// The properties of kafka-python that Tanist needs begin with these words.
const PYTHON_PREFIXES: [&str; 4] = ["bootstrap_", "security_", "sasl_", "ssl_"];

/// Names in kafka-python that differ from Kafka's by more than their underscores.
const PYTHON_NAMES: [(&str, &str); 5] = [
    ("sasl_plain_username", "sasl.username"),
    ("sasl_plain_password", "sasl.password"),
    ("ssl_cafile", "ssl.ca.location"),
    ("ssl_certfile", "ssl.certificate.location"),
    ("ssl_keyfile", "ssl.key.location"),
];

/// Parses a properties file. An error says what is wrong, but does not quote the file, which can
/// contain a password.
pub(super) fn parse(content: &[u8]) -> Result<BTreeMap<String, String>, String> {
    let is_comment = |line: &[u8]| {
        line.trim_ascii_start()
            .first()
            .is_some_and(|first| b"#!".contains(first))
    };
    let mut lines = content.split(|byte| *byte == b'\n').zip(1..);
    if let Some((_, number)) = lines.find(|(line, _)| !line.is_ascii() && !is_comment(line)) {
        return Err(format!(
            "line {number} contains a letter that Java reads differently from other programs: \
             write each letter outside ASCII as \\uXXXX, such as \\u00fc for \u{fc}"
        ));
    }

    let mut values = BTreeMap::new();
    let result = PropertiesIter::new(content).read_into(|key, value| {
        values.insert(key, value);
    });
    match result.map_err(|error| error.line_number()) {
        Ok(()) => with_kafka_names(values),
        Err(Some(line)) => Err(format!(
            "line {line} is not valid in a Java properties file: correct it"
        )),
        Err(None) => Err("this is not a Java properties file: check the path".to_owned()),
    }
}

/// Renames the properties of Spring and kafka-python to those of Kafka's own clients.
fn with_kafka_names(values: BTreeMap<String, String>) -> Result<BTreeMap<String, String>, String> {
    let mut renamed: BTreeMap<String, (String, String)> = BTreeMap::new();
    for (key, value) in values {
        let spring = key.strip_prefix("spring.kafka.").map(|key| {
            let key = ["admin.", "consumer.", "producer."]
                .iter()
                .find_map(|part| key.strip_prefix(part))
                .unwrap_or(key);
            let key = key.strip_prefix("properties.").unwrap_or(key);
            key.replace("trust-store", "truststore")
                .replace("key-store", "keystore")
                .replace('-', ".")
        });

        let is_python = PYTHON_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
        let (name, value) = match spring {
            Some(name) => (
                name,
                value.strip_prefix("file:").unwrap_or(&value).to_owned(),
            ),
            None if is_python => {
                let name = PYTHON_NAMES
                    .iter()
                    .find(|(python, _)| *python == key)
                    .map(|(_, name)| (*name).to_owned());
                (
                    name.unwrap_or_else(|| key.replace('_', ".")),
                    value.trim().trim_matches(['\'', '"']).to_owned(),
                )
            }
            None => (key.clone(), value),
        };

        if let Some((other, _)) = renamed.get(&name).filter(|(_, present)| *present != value) {
            return Err(format!(
                "{other} and {key} set {name} to different values: remove one of them"
            ));
        }

        renamed.insert(name, (key, value));
    }

    Ok(renamed
        .into_iter()
        .map(|(name, (_, value))| (name, value))
        .collect())
}

/// Replaces references such as `${env:NAME}`, as Kafka's config providers do.
pub(super) fn resolve(key: &str, value: &str, sources: &Sources<'_>) -> Result<String, String> {
    let mut resolved = String::new();
    let mut rest = value;
    while let Some((before, after)) = rest.split_once("${") {
        let Some((reference, after)) = after.split_once('}') else {
            break;
        };

        resolved.push_str(before);
        match reference.split_once(':') {
            Some((provider, name)) => resolved.push_str(&look_up(key, provider, name, sources)?),
            // A reference without a provider, such as `${NAME}`, works in Spring but not in Kafka.
            None => {
                let example = format!("${{env:{reference}}}");
                return Err(format!(
                    "{key} contains ${{{reference}}}: write {example} for an environment variable"
                ));
            }
        }

        rest = after;
    }

    resolved.push_str(rest);
    Ok(resolved)
}

fn look_up(key: &str, provider: &str, name: &str, sources: &Sources<'_>) -> Result<String, String> {
    match provider {
        "env" => (sources.variable)(name).ok_or_else(|| {
            format!(
                "{key} uses the environment variable {name}, which is not set: set it, and \
                 import the file again"
            )
        }),
        "file" => {
            let (path, entry) = name.rsplit_once(':').ok_or_else(|| {
                format!("{key} names no entry in {name}: write it as ${{file:{name}:ENTRY}}")
            })?;
            let content = (sources.file)(Path::new(path)).map_err(|error| {
                format!(
                    "{key} uses {path}, which cannot be read ({error}): correct the path or its \
                     permissions"
                )
            })?;

            let mut entries =
                parse(&content).map_err(|reason| format!("{key} uses {path}: {reason}"))?;
            entries.remove(entry).ok_or_else(|| {
                format!(
                    "{key} uses the entry {entry} of {path}, which does not exist: correct its \
                     name"
                )
            })
        }
        other => Err(format!(
            "{key} uses the config provider {other:?}, which Tanist does not support: write the \
             value itself, ${{env:NAME}} or ${{file:PATH:ENTRY}}"
        )),
    }
}
