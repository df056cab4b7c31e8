//! Understands sentences of operators: [`understand`] turns each into `tanist` commands, or into a question back.
//!
//! It compares them with the known sentences in `sentences.toml`. A change is requested only if its sentence is known word
//! for word. Otherwise, the operator chooses from the most similar commands.

mod memory;
mod names;
mod things;

#[cfg(test)]
mod tests;

pub use names::Names;

use jiff::civil::DateTime;

use memory::{Guess, GuessedMeaning, Memory, best_first, fill, memory};
use tanist_model::operator::chat::{Clarification, Focus, Interpretation, Meaning, Sentence};
use things::{Item, Kind, Reading, Thing, items, tokens};

/// This many commands are offered.
const CHOICES_MAX: usize = 3;

/// A question is answered at once if it is this similar to a known one, and this much more than to others, in thousandths.
const CLEAR_SIMILARITY: u32 = 700;
const CLEAR_LEAD: u32 = 100;

/// A sentence that begins with one of these words seldom asks for a change.
const QUESTION_WORDS: [&str; 11] = ["which", "what", "who", "why", "when", "where", "is", "are", "did", "does", "has"];

/// A sentence with one of these words may ask for the opposite of a change, so it gets only previews.
const DOUBTS: [&str; 10] =
    ["not", "don't", "dont", "never", "except", "unless", "if", "nobody", "shouldn't", "without"];

/// What a sentence refers to apart from its own words.
#[derive(Debug, Clone, Copy)]
pub struct Context<'a> {
    pub names: &'a Names,
    /// What the previous sentence was about.
    pub focus: &'a Focus,
    /// The present time in UTC.
    pub now: DateTime,
}

/// Returns what a sentence means, and what the next one can refer to.
pub fn understand(sentence: &Sentence, context: Context<'_>) -> Interpretation {
    let memory = memory();
    let tokens = tokens(sentence.text());
    let named = |(at, token): (usize, &String)| context.names.topics.contains(token).then_some(Reading::Topic(at));
    let mut readings = vec![Reading::Plain];
    readings.extend(tokens.iter().enumerate().filter_map(named));
    readings.extend([Kind::Topic, Kind::Broker, Kind::Change].map(Reading::It));
    let read = |reading| items(&tokens, reading, memory, context);
    let mut readings: Vec<Vec<Item>> = readings.into_iter().map(read).collect();
    let words: Vec<String> = tokens.iter().map(|word| word.to_lowercase()).collect();
    let is_wish = is_order(sentence, &words);
    let known = readings.iter().find_map(|items| Some((exact_meaning(memory, items, is_wish)?, items)));
    if let Some((meaning, items)) = known {
        return Interpretation { meaning, focus: focus(items, context.focus) };
    }
    readings.push(read(Reading::Corrected));
    let guesses = readings.iter().map(|items| (memory.similar(items), items));
    // Of equally good ones, the first counts.
    let best = guesses.reduce(|best, other| if similarity(&best.0) < similarity(&other.0) { other } else { best });
    let Some((mut guesses, whole)) = best else {
        return Interpretation { meaning: Meaning::NotUnderstood, focus: context.focus.clone() };
    };
    // People often tell their situation before or after their wish. It may name what the wish is about.
    for clause in clauses(sentence.text()) {
        let mut clause = items(&things::tokens(clause), Reading::Plain, memory, context);
        let others: Vec<Item> =
            whole.iter().filter(|item| matches!(item, Item::Thing(_)) && !clause.contains(item)).cloned().collect();
        clause.extend(others);
        let weaker = |guess: Guess| Guess { similarity: guess.similarity * 3 / 4, is_clear: false, ..guess };
        guesses.extend(memory.similar(&clause).into_iter().map(weaker));
    }
    for guess in guesses.iter_mut().filter(|guess| is_change(guess)) {
        if words.first().is_some_and(|first| QUESTION_WORDS.contains(&first.as_str())) {
            guess.similarity /= 2;
        }
        if words.iter().any(|word| DOUBTS.contains(&word.as_str())) {
            guess.meaning.preview_only();
        }
    }
    Interpretation { meaning: guessed_meaning(&best_first(guesses)), focus: focus(whole, context.focus) }
}

/// Returns the parts between punctuation, if there are several.
fn clauses(sentence: &str) -> Vec<&str> {
    let clauses =
        sentence.split([',', ';', '?', '!']).flat_map(|part| part.split(". ")).flat_map(|part| part.split(": "));
    let clauses: Vec<&str> = clauses.filter(|clause| !clause.trim().is_empty()).collect();
    if clauses.len() == 1 { Vec::new() } else { clauses }
}

fn similarity(guesses: &[Guess]) -> u32 {
    guesses.first().map_or(0, |guess| guess.similarity)
}

fn command(command: &str) -> String {
    format!("tanist {command}")
}

/// Returns whether a sentence gives an order. "Can you ...?" does, but "can I ...?" and other questions do not.
fn is_order(sentence: &Sentence, words: &[String]) -> bool {
    let asks = |people: &[&str]| {
        let verbs = ["can", "could", "may", "should", "shall", "would"];
        words.array_windows().any(|[verb, who]| verbs.contains(&verb.as_str()) && people.contains(&who.as_str()))
    };
    !asks(&["i", "we"]) && (!sentence.text().ends_with('?') || asks(&["you"]))
}

fn exact_meaning(memory: &Memory, items: &[Item], is_wish: bool) -> Option<Meaning> {
    let (entry, things) = memory.exact(items)?;
    let filled = |text: &String| fill(text, &things);
    if let Some(run) = &entry.run {
        let run = filled(run)?;
        if is_wish || !starts_change(&run) {
            return Some(Meaning::Command(command(&run)));
        }
        let text = "Did you mean this?".to_owned();
        return Some(Meaning::Unclear(Clarification { text, choices: vec![command(&run)] }));
    }
    if let Some(text) = &entry.say {
        return Some(Meaning::Unclear(Clarification { text: filled(text)?, choices: Vec::new() }));
    }
    let choices = entry.choose.iter().filter_map(filled).map(|choice| command(&choice)).collect();
    Some(Meaning::Unclear(Clarification { text: entry.text.clone(), choices }))
}

fn is_change(guess: &Guess) -> bool {
    matches!(&guess.meaning, GuessedMeaning::Command(command) if starts_change(command))
}

fn starts_change(command: &str) -> bool {
    command.starts_with("change ") && !command.starts_with("change list") && !command.starts_with("change show")
}

/// Answers a clear question, and otherwise offers the best guesses.
fn guessed_meaning(guesses: &[Guess]) -> Meaning {
    let Some(first) = guesses.first() else { return Meaning::NotUnderstood };
    let lead = first.similarity - guesses.get(1).map_or(0, |second| second.similarity);
    if let GuessedMeaning::Command(question) = &first.meaning
        && first.is_clear
        && !is_change(first)
        && CLEAR_SIMILARITY <= first.similarity
        && CLEAR_LEAD <= lead
    {
        return Meaning::Command(command(question));
    }
    let (mut text, mut choices) = (String::new(), Vec::new());
    for guess in guesses.iter().take(CHOICES_MAX) {
        match &guess.meaning {
            GuessedMeaning::Command(choice) => choices.push(command(choice)),
            GuessedMeaning::Explanation(why) if text.is_empty() => text = format!("{why}\n"),
            GuessedMeaning::Explanation(_) => {}
        }
    }
    text += if choices.is_empty() { "" } else { "Did you mean one of these?" };
    Meaning::Unclear(Clarification { text: text.trim_end().to_owned(), choices })
}

/// Returns what "it" means in the next sentence.
fn focus(items: &[Item], before: &Focus) -> Focus {
    let mut focus = Focus { change: before.change, ..Focus::default() };
    for item in items {
        match item {
            Item::Thing(Thing { kind: Kind::Topic, text }) => focus.topic = Some(text.clone()),
            Item::Thing(Thing { kind: Kind::Partition, text }) => {
                focus.topic = text.rsplit_once('-').map(|(topic, _)| topic.to_owned());
            }
            Item::Thing(Thing { kind: Kind::Broker, text }) => focus.broker = text.parse().ok(),
            _ => {}
        }
    }
    if focus.topic.is_none() && focus.broker.is_none() { before.clone() } else { focus }
}

/// Returns each known sentence with its command, both with slots such as `{topic}`. A sentence without a command offers choices.
pub fn known_sentences() -> impl Iterator<Item = (&'static str, Option<&'static str>)> {
    memory().sentences().map(|(entry, sentence)| (sentence, entry.run.as_deref()))
}
