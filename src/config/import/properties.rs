//! The properties of a Kafka client, in the syntax of Java or of librdkafka.
//!
//! No error quotes a value, because it can be a password.

use std::collections::BTreeMap;

use java_properties::PropertiesIter;

use super::is_needed;

pub(super) type Values = BTreeMap<String, String>;

/// Properties that only librdkafka has.
const OF_LIBRDKAFKA: [&str; 14] = [
    "metadata.broker.list",
    "sasl.mechanisms",
    "sasl.username",
    "sasl.password",
    "sasl.kerberos.keytab",
    "sasl.kerberos.principal",
    "sasl.oauthbearer.client.secret",
    "ssl.ca.location",
    "ssl.ca.pem",
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.key.location",
    "ssl.key.pem",
    "enable.ssl.certificate.verification",
];

/// The beginnings of properties that only Java has.
const OF_JAVA: [&str; 4] = [
    "sasl.jaas.",
    "ssl.truststore.",
    "ssl.keystore.type",
    "config.providers",
];

/// The endings of the properties whose values can appear in errors.
const QUOTED: [&str; 8] = [
    ".servers",
    ".list",
    ".protocol",
    ".protocols",
    ".mechanism",
    ".mechanisms",
    ".location",
    ".class",
];

const SPRING_PREFIX: &str = "spring.kafka.";

/// The properties of kafka-python that Tanist needs begin with these words.
const PYTHON_PREFIXES: [&str; 4] = ["bootstrap_", "security_", "sasl_", "ssl_"];

/// Names in kafka-python that differ from Kafka's by more than their underscores.
const PYTHON_NAMES: [(&str, &str); 6] = [
    ("sasl_plain_username", "sasl.username"),
    ("sasl_plain_password", "sasl.password"),
    ("ssl_cafile", "ssl.ca.location"),
    ("ssl_certfile", "ssl.certificate.location"),
    ("ssl_keyfile", "ssl.key.location"),
    ("ssl_password", "ssl.key.password"),
];

/// Parses the file of a client, and gives its properties the names that Kafka's own clients use.
pub(super) fn parse(text: &str) -> Result<Values, String> {
    let values = parse_any(text)?;
    values
        .iter()
        .try_for_each(|(key, value)| check_line(key, value))?;
    Ok(values)
}

fn parse_any(text: &str) -> Result<Values, String> {
    let literal = parse_librdkafka(text);
    if let Some((key, _)) = literal
        .iter()
        .find(|(key, value)| is_of_python(key) && value.contains('\\'))
    {
        return Err(format!(
            "{key} has a backslash, which may or may not be an escape: use librdkafka's names, such \
             as sasl.password, and write the value as it is"
        ));
    }

    let is_for_java = literal
        .keys()
        .any(|key| OF_JAVA.iter().any(|start| key.starts_with(start)));
    let is_of_librdkafka = |key: &String| OF_LIBRDKAFKA.contains(&key.as_str());
    if !is_for_java && literal.keys().any(is_of_librdkafka) {
        return with_kafka_names(literal);
    }

    // Java reads a file as ISO-8859-1, but editors save UTF-8. So only escapes are certain.
    let mut values = with_kafka_names(parse_java(text)?)?;
    let certain = with_kafka_names(parse_java(
        &text.replace(|letter: char| !letter.is_ascii(), "?"),
    )?)?;
    let is_doubtful = |key: &&String| is_needed(key) && certain.get(*key) != values.get(*key);
    if let Some(key) = certain.keys().find(is_doubtful) {
        return Err(format!(
            "{key} contains a letter that Java reads differently from other programs: write each \
             letter outside ASCII as \\uXXXX, such as \\u00fc for \u{fc}"
        ));
    }

    // Java ignores these, so they mean what librdkafka makes of them.
    values.extend(literal.into_iter().filter(|(key, _)| is_of_librdkafka(key)));
    Ok(values)
}

/// Refuses a misspelt security setting, which would be dropped, and lines that were joined. A later
/// error would quote the second one, which can have a password.
fn check_line(key: &str, value: &str) -> Result<(), String> {
    let usual = key
        .replace(|letter: char| !letter.is_ascii(), "")
        .to_lowercase()
        .replace('_', ".");
    if is_needed(&usual) && usual != key {
        return Err(format!(
            "{key:?} is no name that Kafka knows: write it in small letters with dots, such as \
             ssl.truststore.location"
        ));
    }

    let is_quoted = is_needed(key) && QUOTED.iter().any(|end| key.ends_with(end));
    if is_quoted && value.contains(['=', '\n']) {
        return Err(format!(
            "{key} seems to go on with another property: give each a line of its own"
        ));
    }
    Ok(())
}

/// Parses a Java properties file, and leaves its names as they are.
pub(super) fn parse_java(text: &str) -> Result<Values, String> {
    let text = without_comments(text);
    let mut values = Values::new();
    let result = PropertiesIter::new_with_encoding(text.as_bytes(), encoding_rs::UTF_8).read_into(
        |key, value| {
            values.insert(key, value);
        },
    );
    match result.map_err(|error| error.line_number()) {
        Ok(()) => Ok(values),
        Err(Some(line)) => Err(format!(
            "line {line} is not valid in a Java properties file: correct it"
        )),
        Err(None) => Err("this is not a Java properties file: check the path".to_owned()),
    }
}

/// Empties the lines with comments. The crate reads escapes in them, and so refuses `C:\users`.
fn without_comments(text: &str) -> String {
    let mut kept = String::new();
    let mut continues = false;
    for line in text.lines() {
        if continues || !line.trim_start().starts_with(['#', '!']) {
            let backslashes = line.len() - line.trim_end_matches('\\').len();
            continues = !backslashes.is_multiple_of(2);
            kept += line;
        }
        kept.push('\n');
    }
    kept
}

/// Parses the text as kcat does, which knows neither escapes nor continued lines.
fn parse_librdkafka(text: &str) -> Values {
    text.lines()
        .filter(|line| !line.trim_start().starts_with('#'))
        .filter_map(|line| line.split_once('='))
        .map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()))
        .collect()
}

/// Renames the properties of Spring and kafka-python to those of Kafka's own clients.
fn with_kafka_names(values: Values) -> Result<Values, String> {
    let mut renamed: BTreeMap<String, (String, String)> = BTreeMap::new();
    for (key, value) in values {
        let (name, value) = if let Some(name) =
            key.strip_prefix(SPRING_PREFIX).map(name_from_spring)
        {
            if is_needed(&name) && value.contains("${") {
                return Err(format!(
                    "{key} has a placeholder, which only Spring can fill in: write the value itself"
                ));
            }
            (
                name,
                value.strip_prefix("file:").unwrap_or(&value).to_owned(),
            )
        } else if is_of_python(&key) {
            (name_from_python(&key), unquoted(value.trim()).to_owned())
        } else {
            (key.clone(), value)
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

fn name_from_spring(key: &str) -> String {
    let key = ["admin.", "consumer.", "producer."]
        .iter()
        .find_map(|part| key.strip_prefix(part))
        .unwrap_or(key);
    let key = key.strip_prefix("properties.").unwrap_or(key);
    key.replace("trust-store", "truststore")
        .replace("key-store", "keystore")
        .replace('-', ".")
}

fn is_of_python(key: &str) -> bool {
    PYTHON_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

fn name_from_python(key: &str) -> String {
    let special = PYTHON_NAMES.iter().find(|(python, _)| *python == key);
    special.map_or_else(|| key.replace('_', "."), |(_, name)| (*name).to_owned())
}

/// Removes one pair of quotation marks. Further ones belong to the value.
fn unquoted(value: &str) -> &str {
    let inner = |mark| value.strip_prefix(mark)?.strip_suffix(mark);
    inner('\'').or_else(|| inner('"')).unwrap_or(value)
}
