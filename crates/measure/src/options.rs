//! What to measure, and the settings that follow from it for each kind of client.

use std::collections::BTreeMap;

use rdkafka::config::{ClientConfig, RDKafkaLogLevel};

/// The default of `transaction.timeout.ms`, in Java and in librdkafka.
const TRANSACTION_TIMEOUT_MS: i64 = 60_000;
const IN_FLIGHT: &str = "max.in.flight.requests.per.connection";

/// What to measure. It has no `Debug`, because the settings can contain secrets.
#[derive(Clone)]
pub struct Options {
    /// It must exist, and have no records but those of earlier measurements.
    pub topic: String,
    /// Settings of librdkafka for all clients. Unless they say otherwise, the producer is
    /// idempotent and the groups read uncommitted records, as in Java.
    pub settings: BTreeMap<String, String>,
    pub transactions: bool,
}

impl Options {
    /// Measures all activities with default settings.
    pub fn new(brokers: &[impl ToString], topic: &str) -> Self {
        let brokers: Vec<String> = brokers.iter().map(ToString::to_string).collect();
        Self {
            topic: topic.to_owned(),
            settings: BTreeMap::from([("bootstrap.servers".to_owned(), brokers.join(","))]),
            transactions: true,
        }
    }

    /// Adds settings of librdkafka.
    pub fn with(mut self, settings: &[(&str, impl ToString)]) -> Self {
        for (name, value) in settings {
            self.settings.insert((*name).to_owned(), value.to_string());
        }
        self
    }

    pub(crate) fn producer(&self) -> ClientConfig {
        let mut config = self.common();
        if config.get("enable.idempotence").is_none() && self.against_idempotence().is_empty() {
            config.set("enable.idempotence", "true");
        }
        config
    }

    /// Leaves out the settings that librdkafka does not allow with transactions, and
    /// `socket.timeout.ms`, because a short one can cause a fatal error.
    pub(crate) fn transactional_producer(&self, id: &str) -> ClientConfig {
        let mut config = self.common();
        config
            .set("transactional.id", id)
            .set("enable.idempotence", "true")
            .remove("socket.timeout.ms");
        for name in self.against_idempotence() {
            config.remove(name);
        }

        let limit_ms = self
            .number("transaction.timeout.ms")
            .unwrap_or(TRANSACTION_TIMEOUT_MS);
        if self
            .number("delivery.timeout.ms")
            .is_some_and(|ms| ms >= limit_ms)
        {
            config.remove("delivery.timeout.ms");
        }

        config
    }

    pub(crate) fn consumer(&self, group: &str) -> ClientConfig {
        let mut config = self.common();
        config
            .set("group.id", group)
            .set("enable.auto.commit", "false")
            .set("auto.offset.reset", "latest");
        config
    }

    fn common(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config
            .set("client.id", "tanist-measure")
            .set("isolation.level", "read_uncommitted");
        config.extend(self.settings.clone());

        // Switch off librdkafka's log. Connections are expected to break, and the messages about
        // them would hide the output about pauses.
        config
            .set("allow.auto.create.topics", "false")
            .set("log_level", "0")
            .set_log_level(RDKafkaLogLevel::Emerg);
        config
    }

    /// Returns the names of the settings whose values rule out an idempotent producer.
    fn against_idempotence(&self) -> Vec<&'static str> {
        [
            ("acks", -1..=-1),
            ("retries", 1..=i64::MAX),
            (IN_FLIGHT, 1..=5),
        ]
        .into_iter()
        .filter(|(name, allowed)| {
            self.number(name)
                .is_some_and(|value| !allowed.contains(&value))
        })
        .map(|(name, _)| name)
        .collect()
    }

    fn number(&self, name: &str) -> Option<i64> {
        self.settings.get(name)?.parse().ok()
    }
}
