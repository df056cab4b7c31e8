//! Sentences with several requests, such as "give orders four replicas and twelve partitions".

use super::counts::{Unit, counts, unit};
use super::memory::{GuessedMeaning, Memory, things};
use super::things::{Item, Kind, Reading, Thing, items, tokens};
use super::{Context, clauses, setting};

const CONJUNCTIONS: [&str; 4] = ["and", "then", "&", "but"];

/// A part of a sentence with one of these words describes the situation and is no request, unless
/// it also has one of `WISHES`.
const STATEMENTS: [&str; 7] = ["has", "have", "had", "is", "are", "was", "were"];
const WISHES: [&str; 6] = ["should", "must", "to", "can", "could", "let"];

/// With these words, a number of replicas means `min.insync.replicas`.
const MIN_ISR_WORDS: [&str; 6] = ["min", "minimum", "isr", "sync", "insync", "in-sync"];

/// A part of a sentence is taken as a request if it is at least this similar to a known sentence,
/// in thousandths.
const REQUEST_SIMILARITY: u32 = 500;

/// One request of a sentence.
pub(super) struct Wish {
    /// What the request changes. Of several requests with the same target, only the last is kept,
    /// because people often say the same thing in two ways.
    target: String,
    /// `None` if the request is not clear.
    pub(super) command: Option<String>,
}

/// Returns the requests of a sentence, or `None` if it has fewer than two.
pub(super) fn wishes(sentence: &str, memory: &Memory, context: Context<'_>) -> Option<Vec<Wish>> {
    let whole = read(&tokens(sentence), memory, context);
    let mut subject = subject_of(&whole).cloned();

    // If the sentence names no topic or broker, assume the topic of the previous sentence. Do not
    // assume it if there is an unknown word, which may be the name of another topic.
    let is_unknown = |item: &Item| matches!(item, Item::Word(word) if !memory.knows(word));
    if subject.is_none() && !whole.iter().any(is_unknown) {
        subject = context.focus.topic.clone().map(Thing::topic);
    }

    // Do not split a sentence that names both units before its numbers. In "replicas and partitions
    // to 4 and 12", the 4 would fall into the part about partitions.
    let before_numbers = whole
        .iter()
        .take_while(|item| item.text_of(Kind::Number).is_none());
    let mut first_units: Vec<Unit> = before_numbers
        .filter_map(|item| unit(item, memory))
        .collect();
    first_units.dedup();

    let wishes_of = |parts| wishes_of_parts(parts, subject.clone(), memory);
    let mut of_parts = Vec::new();
    if first_units.len() < 2 || counts(&whole, memory).len() < 2 {
        of_parts = wishes_of(parts(sentence, memory, context));
    }
    if of_parts.len() == 1 && asks_for_both_units(&whole, memory) {
        of_parts.push(Wish {
            target: String::new(),
            command: None,
        });
    }

    [
        wishes_of(part_for_each_name(&whole)),
        of_parts,
        wishes_of(vec![whole]),
    ]
    .into_iter()
    .find(|wishes| wishes.len() > 1)
}

fn asks_for_both_units(whole: &[Item], memory: &Memory) -> bool {
    let names_both = [Unit::Replicas, Unit::Partitions]
        .into_iter()
        .all(|wanted| whole.iter().any(|item| unit(item, memory) == Some(wanted)));
    names_both && has_any(whole, &["and"]) && !is_statement(whole)
}

/// Parses one part of a sentence. If it seems to name no topic or broker, looks for a topic whose
/// name is an ordinary word or has a typing mistake.
fn read(tokens: &[String], memory: &Memory, context: Context<'_>) -> Vec<Item> {
    let plain = items(tokens, Reading::Plain, memory, context);
    if subject_of(&plain).is_some() {
        return plain;
    }

    let topic = tokens.iter().position(|token| {
        let belongs_to_count = token == "to"
            || token.parse::<u64>().is_ok()
            || memory.usual_word(token).parse::<Unit>().is_ok();
        context.names.topics.contains(token) && !belongs_to_count
    });
    items(
        tokens,
        topic.map_or(Reading::Corrected, Reading::Topic),
        memory,
        context,
    )
}

fn subject_of(items: &[Item]) -> Option<&Thing> {
    things(items).find(|thing| matches!(thing.kind, Kind::Topic | Kind::New | Kind::Broker))
}

/// Turns "drain b4 and b5" into "drain b4" and "drain b5".
fn part_for_each_name(whole: &[Item]) -> Vec<Vec<Item>> {
    let is_name = |item: &Item| {
        item.text_of(Kind::Topic)
            .or(item.text_of(Kind::Broker))
            .is_some()
    };
    let start = whole.iter().take_while(|item| !is_name(item));
    let rest = whole.iter().skip_while(|item| !is_name(item));
    let is_listed = |item: &&Item| is_name(item) || item.is_any(&["and"]);
    let end = rest.clone().skip_while(is_listed);
    let names: Vec<&Item> = rest
        .take_while(is_listed)
        .filter(|item| is_name(item))
        .collect();
    if names.len() < 2 || end.clone().any(is_name) {
        return Vec::new();
    }

    names
        .into_iter()
        .map(|name| {
            start
                .clone()
                .chain([name])
                .chain(end.clone())
                .cloned()
                .collect()
        })
        .collect()
}

/// Returns the parts between punctuation and conjunctions.
fn parts(sentence: &str, memory: &Memory, context: Context<'_>) -> Vec<Vec<Item>> {
    let mut clauses = clauses(sentence);
    if clauses.is_empty() {
        clauses.push(sentence);
    }

    let mut parts = Vec::new();
    let mut adds = false;
    for clause in clauses {
        for words in
            tokens(clause).split(|word| CONJUNCTIONS.contains(&word.to_lowercase().as_str()))
        {
            let mut part = read(words, memory, context);
            let Some(first) = part.first() else { continue };

            // Carry "add" over to the next part. "Add 6 partitions and 1 replica" asks for one more
            // replica, and not for a total of one.
            if adds && first.text_of(Kind::Number).is_some() {
                part.insert(0, Item::Word("add".to_owned()));
            }
            adds = part.iter().any(|item| item.is_any(&["add", "by"]));
            parts.push(part);
        }
    }

    parts
}

fn wishes_of_parts(
    parts: Vec<Vec<Item>>,
    mut subject: Option<Thing>,
    memory: &Memory,
) -> Vec<Wish> {
    let mut wishes: Vec<Wish> = Vec::new();
    for part in parts {
        subject = subject_of(&part).cloned().or(subject);
        if is_statement(&part) {
            continue;
        }

        let mut found = counted_wishes(&part, subject.as_ref(), memory);
        if found.is_empty() {
            found.extend(other_wish(&part, subject.as_ref(), memory));
        }
        for wish in found {
            wishes.retain(|earlier| earlier.target != wish.target);
            wishes.push(wish);
        }
    }

    wishes
}

fn is_statement(part: &[Item]) -> bool {
    has_any(part, &STATEMENTS) && !has_any(part, &WISHES)
}

fn has_any(part: &[Item], words: &[&str]) -> bool {
    part.iter().any(|item| item.is_any(words))
}

/// Returns the requests for a number of replicas or partitions.
fn counted_wishes(part: &[Item], subject: Option<&Thing>, memory: &Memory) -> Vec<Wish> {
    if has_any(part, &MIN_ISR_WORDS)
        || things(part).any(|thing| !matches!(thing.kind, Kind::Topic | Kind::Number))
        || subject.is_some_and(|subject| subject.kind == Kind::New)
    {
        return Vec::new();
    }

    let topic = subject
        .filter(|thing| thing.kind == Kind::Topic)
        .map(|thing| thing.text.as_str());
    let mut wishes = Vec::new();
    for count in counts(part, memory) {
        let Some(unit) = count.unit else { continue };
        let command = topic.and_then(|topic| count.command(unit, topic));
        wishes.push(Wish {
            target: format!("change {unit} {}", topic.unwrap_or_default()),
            command: command.filter(|command| !memory.is_opposite(command, part)),
        });
    }

    wishes
}

fn other_wish(part: &[Item], subject: Option<&Thing>, memory: &Memory) -> Option<Wish> {
    if let Some(name) = setting::named(part) {
        return Some(Wish {
            target: name.to_owned(),
            command: None,
        });
    }

    let has_subject = subject_of(part).is_some();
    let mut guesses = memory.similar(part);
    if !has_subject && let Some(subject) = subject {
        let mut complete = part.to_vec();
        let subject = Item::Thing(subject.clone());
        match complete.iter_mut().find(|item| item.is_any(&["it", "its"])) {
            Some(it) => *it = subject,
            None => complete.push(subject),
        }
        guesses.extend(memory.similar(&complete));
    }

    let best = guesses
        .into_iter()
        .rev()
        .max_by_key(|guess| guess.similarity)?;
    let GuessedMeaning::Command(command) = best.meaning else {
        return None;
    };
    if !best.is_change && has_subject && memory.exact(part).is_some() {
        return Some(Wish {
            target: command.clone(),
            command: Some(command),
        });
    }
    if !best.is_change || best.similarity < REQUEST_SIMILARITY {
        return None;
    }

    let words: Vec<&str> = command.split([' ', '=']).collect();
    let (target, command) = match words.as_slice() {
        // This part of the sentence lacks the number or its unit, so the guessed command has made
        // one of them up. Do not offer that command.
        [_, counted @ ("replicas" | "partitions"), topic, ..] => {
            if !has_subject && part.iter().all(|item| unit(item, memory).is_none()) {
                return None;
            }
            (format!("change {counted} {topic}"), None)
        }
        [_, "config", topic, name, ..] => (format!("{topic} {name}"), Some(command.clone())),
        [_, verb, object, ..] => (format!("{verb} {object}"), Some(command.clone())),
        _ => return None,
    };
    Some(Wish { target, command })
}
