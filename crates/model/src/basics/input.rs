//! Input that operators type: the prefix of a digest, a reason, and the name of a topic.

use std::fmt;
use std::str::FromStr;

use super::ids::{Digest, IdError, text_display};
use super::json::serde_as_text;

/// The longest reason that an operator can give, in characters. The audit log keeps it forever.
pub const REASON_CHARS_MAX: usize = 500;

/// The first 6 to 64 hex digits of a plan's digest.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DigestPrefix(String);

/// A person's own words about why they do something, for the audit log.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reason(String);

/// A name that a Kafka topic can have.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicName(String);

impl DigestPrefix {
    /// Returns whether the hex digits of the digest begin with this prefix.
    pub fn matches(&self, digest: &Digest) -> bool {
        digest.to_string().starts_with(&self.0)
    }
}

impl Reason {
    /// Returns a placeholder for a reason. A form replaces it with the reason that a person types.
    pub fn to_fill_in() -> Self {
        Self("no reason given".to_owned())
    }

    /// Makes a reason from a sentence that a person has typed into the chat. A long sentence is cut
    /// off.
    pub fn from_sentence(sentence: &str) -> Option<Self> {
        sentence
            .chars()
            .take(REASON_CHARS_MAX)
            .collect::<String>()
            .parse()
            .ok()
    }

    /// Returns the input as a plain string, without quotes or escapes.
    pub fn text(&self) -> &str {
        &self.0
    }
}

impl TopicName {
    /// Returns whether it is named like Kafka's own topics, such as `__consumer_offsets`.
    pub fn looks_internal(&self) -> bool {
        self.0.starts_with("__")
    }

    /// Returns the input as a plain string, without quotes or escapes.
    pub fn text(&self) -> &str {
        &self.0
    }
}

impl FromStr for DigestPrefix {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let hex = text
            .bytes()
            .all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte));
        if hex && (6..=64).contains(&text.len()) {
            return Ok(Self(text.to_owned()));
        }
        Err(IdError {
            text: text.to_owned(),
            wanted: "a plan digest: type its first 6 to 64 hex digits in lower case",
        })
    }
}

impl FromStr for Reason {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let text = text.trim();
        let bad = |wanted| {
            Err(IdError {
                text: text.chars().take(40).collect(),
                wanted,
            })
        };
        if text.is_empty() {
            return bad("a reason: give one in a few words");
        }
        if text.chars().count() > REASON_CHARS_MAX {
            return bad("a reason of at most 500 characters");
        }
        if text.chars().any(char::is_control) {
            return bad("a reason without control characters");
        }

        Ok(Self(text.to_owned()))
    }
}

impl FromStr for TopicName {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let legal =
            |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '.' | '_' | '-');
        // This is Kafka's own rule for topic names.
        if (1..=249).contains(&text.len()) && text.chars().all(legal) {
            return Ok(Self(text.to_owned()));
        }
        Err(IdError {
            text: text.chars().take(40).collect(),
            wanted: "the name of a topic",
        })
    }
}

text_display!(DigestPrefix, Reason, TopicName);
serde_as_text!(DigestPrefix, Reason, TopicName);
