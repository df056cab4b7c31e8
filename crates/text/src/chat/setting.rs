//! Handles sentences that name a setting, such as `segment.ms`, but match no known sentence. The
//! only change that such a sentence can lead to is that of this setting, to exactly the value that
//! was written.

use super::memory::{Memory, things};
use super::things::{Item, Kind, Thing};
use tanist_model::operator::chat::{Clarification, Meaning};

/// Returns the first setting that a sentence names.
pub(super) fn named(items: &[Item]) -> Option<&str> {
    let setting = things(items).find(|thing| thing.kind == Kind::Setting)?;
    Some(&setting.text)
}

/// Returns the command that previews the change. `None` unless the sentence names one setting, its
/// new value, and one topic or broker.
pub(super) fn preview(items: &[Item], memory: &Memory) -> Option<String> {
    let name = &only(items, &[Kind::Setting])?.text;
    let owner = only(items, &[Kind::Topic, Kind::Broker])?;
    let option = if owner.kind == Kind::Broker {
        "--broker "
    } else {
        ""
    };
    let value = new_value(items, memory)?;

    Some(format!(
        "change config {option}{} {name}={value} --dry-run",
        owner.text
    ))
}

/// Says how to write a request that the chat understands.
pub(super) fn ask_back(name: &str) -> Meaning {
    Meaning::Unclear(Clarification {
        text: format!(
            "I do not understand this. To change {name}, write: set {name} of X to VALUE\n\
             X is a topic, a broker, all brokers or tanist."
        ),
        choices: Vec::new(),
    })
}

fn only<'a>(items: &'a [Item], kinds: &[Kind]) -> Option<&'a Thing> {
    let mut found = things(items).filter(|thing| kinds.contains(&thing.kind));
    let first = found.next()?;
    found.all(|other| other == first).then_some(first)
}

/// Returns the value after the last "to" or "=".
fn new_value<'a>(items: &'a [Item], memory: &Memory) -> Option<&'a str> {
    let sign = items
        .iter()
        .rposition(|item| matches!(item, Item::Word(word) if word == "to" || word == "="))?;

    // Give up if the value is followed by a word that is no filler. That word may be a part of the
    // value, as in "5 million".
    if items
        .get(sign + 2)
        .is_some_and(|next| !matches!(next, Item::Word(word) if memory.is_filler(word)))
    {
        return None;
    }

    match items.get(sign + 1)? {
        Item::Thing(Thing {
            kind: Kind::Value | Kind::Number | Kind::Size | Kind::Period,
            text,
        }) => Some(text),
        // A fraction, such as 0.5.
        Item::Word(word) if word.starts_with(|letter: char| letter.is_ascii_digit()) => Some(word),
        _ => None,
    }
}
