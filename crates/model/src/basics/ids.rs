//! Types for IDs, epochs and offsets, so that the compiler finds mix-ups.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::json::serde_as_text;

/// A text is not an ID of the expected kind.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not {wanted}")]
pub struct IdError {
    pub text: String,
    /// The expected kind of ID, with an example.
    pub wanted: &'static str,
}

macro_rules! number_id {
    ($(#[$doc:meta])* $name:ident($inner:ty), $prefix:literal, $called:literal) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        #[derive(Serialize, Deserialize, JsonSchema)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }

        impl FromStr for $name {
            type Err = IdError;

            fn from_str(text: &str) -> Result<Self, IdError> {
                let digits = text.strip_prefix($prefix).unwrap_or(text);
                digits.parse().map($name).map_err(|_| IdError {
                    text: text.to_owned(),
                    wanted: concat!($called, " such as ", $prefix, "1"),
                })
            }
        }
    };
}

number_id!(
    /// One of the three Tanist nodes.
    NodeId(u64),
    "n",
    "a node"
);
number_id!(
    /// A Kafka broker.
    BrokerId(i32),
    "b",
    "a broker"
);
number_id!(
    /// A Kafka controller (KRaft voter).
    ControllerId(i32),
    "k",
    "a controller"
);
number_id!(
    /// Identifies one run of a broker process: the metadata offset of its registration.
    BrokerEpoch(i64),
    "",
    "a broker epoch"
);
number_id!(
    /// The epoch of a partition's leader. It rises by one at each election.
    LeaderEpoch(i32),
    "e",
    "a leader epoch"
);
number_id!(
    /// The epoch of the KRaft quorum's leader.
    ControllerEpoch(i32),
    "",
    "a controller epoch"
);
number_id!(
    /// A position in a log.
    Offset(u64),
    "",
    "an offset"
);
number_id!(
    /// A Raft term of the Tanist nodes.
    Term(u64),
    "",
    "a term"
);
number_id!(
    /// An index in the Raft log of the Tanist nodes. Not every entry is an audit record, so the
    /// indexes of records have gaps.
    RaftIndex(u64),
    "",
    "an index of the log"
);
number_id!(
    /// The position of a record in the audit log. The first is 1.
    RecordIndex(u64),
    "",
    "a record's number"
);
number_id!(
    /// An incident, or a change that somebody requested. The number is the index of its first
    /// audit record.
    IncidentId(u64),
    "inc-",
    "an incident"
);
number_id!(
    /// The ID of an operator's request. It is unique on the node that received the request, and
    /// lets that node recognise a request that is sent again.
    RequestId(u64),
    "r",
    "a request"
);

/// The `cluster.id` of a Kafka cluster.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(transparent)]
pub struct ClusterId(pub String);

/// The value of a broker's `broker.rack`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Rack(pub String);

impl Rack {
    /// Returns `None` for an empty value, which Kafka reports for the line `broker.rack=`.
    pub fn from_setting(value: Option<String>) -> Option<Self> {
        value.filter(|name| !name.is_empty()).map(Self)
    }
}

/// A broker's listener, as one node connects to it. It is an `Arc` because each observation of each
/// broker contains it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Listener(pub Arc<str>);

impl Listener {
    /// Returns the listener that the settings name, which is the one of Kafka's clients.
    pub fn clients() -> Self {
        Self("clients".into())
    }
}

/// An operator: the user of the Unix socket, or the name in the client certificate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Person(pub String);

/// Who has asked for a plan or a change. Some of Tanist's own requests need no approval.
///
/// Audit records and the API show an actor only as a name. So no person may have the name "Tanist"
/// ([`crate::settings::people::is_valid_name`]).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum Actor {
    Tanist,
    #[serde(untagged)]
    Person(Person),
}

impl Actor {
    /// Returns the name to show. A person's name is untrusted input, so the caller must escape it.
    pub fn name(&self) -> &str {
        match self {
            Self::Tanist => "Tanist",
            Self::Person(person) => &person.0,
        }
    }

    /// Returns `None` for Tanist itself.
    pub fn person(&self) -> Option<&Person> {
        match self {
            Self::Tanist => None,
            Self::Person(person) => Some(person),
        }
    }
}

impl From<Person> for Actor {
    fn from(person: Person) -> Self {
        Self::Person(person)
    }
}

/// Implements `Display` for types that wrap a string.
macro_rules! text_display {
    ($($name:ident),*) => { $(
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    )* };
}
pub(crate) use text_display;
text_display!(ClusterId, Rack, Listener, Person);

/// A topic's UUID. A topic that is deleted and created again gets a new one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct TopicId(pub [u8; 16]);

impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Do not allocate a String: computing a digest writes tens of thousands of these.
        let mut digits = [0; 32];
        hex::encode_to_slice(self.0, &mut digits).map_err(|_| fmt::Error)?;
        f.write_str(std::str::from_utf8(&digits).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Debug for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TopicId({self})")
    }
}

impl FromStr for TopicId {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let mut bytes = [0; 16];
        hex::decode_to_slice(text, &mut bytes).map_err(|_| IdError {
            text: text.to_owned(),
            wanted: "a topic id of 32 hex digits",
        })?;
        Ok(Self(bytes))
    }
}

/// A partition, identified by its topic's ID. A new topic with an old name has other partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionId {
    pub topic: TopicId,
    pub number: i32,
}

impl PartitionId {
    /// Returns the range that contains all partitions of a topic.
    pub fn all_of(topic: TopicId) -> RangeInclusive<Self> {
        Self {
            topic,
            number: i32::MIN,
        }..=Self {
            topic,
            number: i32::MAX,
        }
    }
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.topic, self.number)
    }
}

impl FromStr for PartitionId {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let bad = || IdError {
            text: text.to_owned(),
            wanted: "a partition id such as <topic id>:7",
        };
        let (topic, number) = text.split_once(':').ok_or_else(bad)?;
        Ok(Self {
            topic: topic.parse()?,
            number: number.parse().map_err(|_| bad())?,
        })
    }
}

/// A SHA-256 hash, written as 64 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// Returns the first 12 hex digits, which is the form that people read and type.
    pub fn short(&self) -> String {
        let mut text = hex::encode(self.0);
        text.truncate(12);
        text
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Digest({})", self.short())
    }
}

impl FromStr for Digest {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text, &mut bytes).map_err(|_| IdError {
            text: text.to_owned(),
            wanted: "a digest of 64 hex digits",
        })?;
        Ok(Self(bytes))
    }
}

serde_as_text!(TopicId, PartitionId, Digest);

/// The ID of a change, such as `chg-31`. Changes and incidents share their numbers: the index of
/// the first audit record.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(transparent)]
pub struct ChangeId(pub IncidentId);

impl fmt::Display for ChangeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "chg-{}", self.0.0)
    }
}

impl std::str::FromStr for ChangeId {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let number = text.strip_prefix("chg-").unwrap_or(text).parse();
        let wanted = match text.starts_with("inc-") {
            true => {
                "a change such as chg-31. To undo a failover, a person runs: tanist undo inc-NUMBER"
            }
            false => "a change such as chg-31",
        };
        let error = |_| IdError {
            text: text.to_owned(),
            wanted,
        };
        number.map(|number| Self(IncidentId(number))).map_err(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_ids_can_be_parsed() {
        let partition = PartitionId {
            topic: TopicId([7; 16]),
            number: 12,
        };
        assert_eq!(partition.to_string().parse(), Ok(partition));
        assert_eq!("inc-17".parse(), Ok(IncidentId(17)));
        assert_eq!("b3".parse(), Ok(BrokerId(3)));
        assert_eq!("3".parse(), Ok(BrokerId(3)));
        assert_eq!(Digest([9; 32]).to_string().parse(), Ok(Digest([9; 32])));
    }

    #[test]
    fn invalid_id_error_gives_an_example() {
        let error = "x:1".parse::<PartitionId>().expect_err("no topic id");
        assert_eq!(
            error.to_string(),
            "\"x\" is not a topic id of 32 hex digits"
        );
        let error = "broker".parse::<BrokerId>().expect_err("no number");
        assert_eq!(error.to_string(), "\"broker\" is not a broker such as b1");
    }
}
