//! The errors of a measurement. They contain no value of a setting, which could be a secret.

use std::io;

use rdkafka::error::KafkaError;

use crate::Activity;

/// Why a measurement cannot start, or cannot say what was lost.
#[derive(Debug, thiserror::Error)]
pub enum MeasureError {
    #[error("librdkafka does not accept the setting {0}: correct or remove it")]
    Setting(String),
    #[error("cannot start a client ({0}): correct its settings")]
    Client(String),
    #[error(
        "cannot connect to Kafka ({0}): check the addresses, and the settings for TLS and \
         authentication"
    )]
    Unreachable(String),
    #[error("the topic {0} does not exist, or this user may not describe it")]
    MissingTopic(String),
    #[error(
        "the topic {0} has records of another program, so nothing was written: use an empty topic"
    )]
    ForeignRecords(String),
    #[error(
        "cannot read {topic} to its end ({reason}): check that each partition has a leader, and \
         that this user may read it"
    )]
    Unreadable { topic: String, reason: String },
    #[error(
        "{activity} do not work at the start ({reason}): check that the cluster is healthy, and \
         that this user has the permissions in docs/guides/measure.md"
    )]
    NoProgress { activity: Activity, reason: String },
    #[error("cannot start a thread: raise this user's limit of processes")]
    Thread(#[source] io::Error),
}

impl From<KafkaError> for MeasureError {
    fn from(error: KafkaError) -> Self {
        match error {
            KafkaError::ClientConfig(_, _, name, _) => Self::Setting(name),
            other => Self::Client(other.to_string()),
        }
    }
}
