//! Recognises the topics of well-known applications by their names.

use std::collections::{BTreeMap, BTreeSet};

/// The topics that each consumer group reads.
pub type TopicsByGroup = BTreeMap<String, BTreeSet<String>>;

/// An application that keeps its own state in topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Application {
    SchemaRegistry,
    Streams,
    Connect,
}

impl Application {
    /// Returns the application that has probably created a topic.
    pub fn of_topic(topic: &str) -> Option<Self> {
        if topic == "_schemas" {
            return Some(Self::SchemaRegistry);
        }
        if topic.ends_with("-changelog") || topic.ends_with("-repartition") {
            return Some(Self::Streams);
        }

        let mut words = topic.rsplit(['-', '_', '.']);
        let is_connect = matches!(
            words.next(),
            Some("offsets" | "configs" | "status" | "statuses")
        ) && words.any(|word| word == "connect");
        is_connect.then_some(Self::Connect)
    }

    /// Returns the application's name, for messages to people.
    pub fn name(self) -> &'static str {
        match self {
            Self::SchemaRegistry => "Schema Registry",
            Self::Streams => "Kafka Streams",
            Self::Connect => "Kafka Connect",
        }
    }

    /// Returns whether all its topics must keep the newest record of each key forever.
    pub fn needs_compaction(self) -> bool {
        matches!(self, Self::SchemaRegistry | Self::Connect)
    }
}
