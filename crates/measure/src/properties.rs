//! Turns the `client.properties` of an application into settings of librdkafka.

use std::collections::BTreeMap;

use rdkafka::ClientConfig;
use tanist::config::import::{ImportError, Sources, for_librdkafka};

/// Other names of settings, in Java or in librdkafka, and the names that this crate uses.
const ALIASES: [(&str, &str); 10] = [
    ("fetch.max.wait.ms", "fetch.wait.max.ms"),
    ("max.request.size", "message.max.bytes"),
    ("send.buffer.bytes", "socket.send.buffer.bytes"),
    ("receive.buffer.bytes", "socket.receive.buffer.bytes"),
    ("metadata.broker.list", "bootstrap.servers"),
    ("request.required.acks", "acks"),
    ("message.send.max.retries", "retries"),
    ("message.timeout.ms", "delivery.timeout.ms"),
    ("max.in.flight", "max.in.flight.requests.per.connection"),
    ("queue.buffering.max.ms", "linger.ms"),
];

/// Settings of Java whose names mean something else in librdkafka, and their equivalents.
const JAVA_MEANINGS: [(&str, &str); 2] = [
    ("request.timeout.ms", "socket.timeout.ms"),
    ("metadata.max.age.ms", "topic.metadata.refresh.interval.ms"),
];

/// The defaults of the Java client that affect the length of pauses and differ from librdkafka's
/// defaults.
const JAVA_DEFAULTS: [(&str, &str); 5] = [
    ("socket.timeout.ms", "30000"),
    ("socket.connection.setup.timeout.ms", "10000"),
    ("delivery.timeout.ms", "120000"),
    ("reconnect.backoff.ms", "50"),
    ("reconnect.backoff.max.ms", "1000"),
];

/// The defaults of librdkafka for which a measurement normally uses Java's values. They are set
/// explicitly if the application uses librdkafka.
const LIBRDKAFKA_DEFAULTS: [(&str, &str); 2] = [
    ("enable.idempotence", "false"),
    ("isolation.level", "read_committed"),
];

/// The settings that are never taken from the application's file, because the measurement needs its
/// own values. With the application's IDs, the measurement would also join the application's
/// consumer group and fence its producers.
const RESERVED: [&str; 10] = [
    "group.id",
    "group.instance.id",
    "transactional.id",
    "enable.auto.commit",
    "auto.commit.interval.ms",
    "auto.offset.reset",
    "allow.auto.create.topics",
    "delivery.report.only.error",
    "debug",
    "log_level",
];

/// The Kafka client of the application.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Library {
    Java,
    Librdkafka,
}

/// The settings of an application. It has no `Debug`, because they can contain secrets.
pub struct Translated {
    /// For librdkafka.
    pub settings: BTreeMap<String, String>,
    /// The names of the properties that have no effect on the measurement.
    pub not_applied: Vec<String>,
}

/// Reads the content of a properties file, and the key stores that it names.
pub fn translate(text: &str, library: Library) -> Result<Translated, ImportError> {
    let properties = for_librdkafka(text, &Sources::MACHINE)?;

    let mut names = BTreeMap::from(ALIASES);
    let defaults: &[(&str, &str)] = match library {
        Library::Java => {
            names.extend(JAVA_MEANINGS);
            &JAVA_DEFAULTS
        }
        Library::Librdkafka => &LIBRDKAFKA_DEFAULTS,
    };

    let mut settings = properties.security;
    let mut not_applied = Vec::new();
    for (property, value) in &properties.others {
        let name = names
            .get(property.as_str())
            .copied()
            .unwrap_or(property.as_str());
        if can_apply(name, value.trim()) && !settings.contains_key(name) {
            settings.insert(name.to_owned(), value.trim().to_owned());
        } else {
            not_applied.push(property.clone());
        }
    }

    for (name, value) in defaults {
        settings
            .entry((*name).to_owned())
            .or_insert_with(|| (*value).to_owned());
    }

    // Hide names that do not look like a Kafka property, because they get printed. If a password
    // was broken into two lines, its second line is read as the name of a property.
    for name in &mut not_applied {
        let is_name = name.contains('.')
            && name
                .bytes()
                .all(|byte| byte.is_ascii_lowercase() || byte == b'.');
        if !is_name && !RESERVED.contains(&name.as_str()) {
            *name = "(a name that could be part of a secret)".to_owned();
        }
    }

    Ok(Translated {
        settings,
        not_applied,
    })
}

fn can_apply(name: &str, value: &str) -> bool {
    // Reject Java's names of classes and ciphers here. The check below would accept them, and
    // librdkafka would fail only when a client starts.
    let is_for_java = value.contains("Assignor") || name.starts_with("ssl.");
    // librdkafka accepts these for each client, but only its share consumers (KIP-932) use them.
    let is_for_share_consumers = name == "max.poll.records" || name.starts_with("share.");
    !is_for_java
        && !is_for_share_consumers
        && !RESERVED.contains(&name)
        && ClientConfig::new()
            .set(name, value)
            .create_native_config()
            .is_ok()
}
