//! Interprets the sentences that operators type into the chat. [`understand`] turns each into
//! `tanist` commands, or into a request for clarification.
//!
//! Each sentence is compared with the known sentences in `sentences.toml`. For a question, the
//! command of the most similar known sentence runs at once. A change is requested only if the
//! sentence matches a known one word for word. If it does not, the operator chooses from the most
//! similar commands.

mod counts;
mod memory;
mod names;
mod setting;
mod several;
mod things;

#[cfg(test)]
mod tests;

pub use names::Names;

use jiff::civil::DateTime;

use memory::{
    Guess, GuessedMeaning, Memory, as_preview, best_first, fill, memory, requests_change,
};
use tanist_model::operator::chat::{Clarification, Focus, Interpretation, Meaning, Sentence};
use things::{Item, Kind, Reading, Thing, items, tokens};

/// The chat offers at most this many commands to choose from.
const CHOICES_MAX: usize = 3;

/// An imperative sentence for a read-only command runs at once if it is at least this similar to a
/// known sentence, in thousandths.
const CLEAR_SIMILARITY: u32 = 200;

/// Below this similarity, the answer says that it is a guess.
const SURE_SIMILARITY: u32 = 600;

/// A sentence that begins with one of these words asks for facts.
const QUESTION_WORDS: [&str; 19] = [
    "which", "what", "whats", "who", "why", "when", "where", "how", "is", "are", "was", "were",
    "did", "does", "has", "have", "will", "any", "anything",
];

/// Words that are skipped at the start of a sentence, before the chat looks for one of
/// `QUESTION_WORDS`.
const OPENINGS: [&str; 8] = ["please", "hey", "so", "and", "ok", "tell", "show", "me"];

/// A sentence with one of these words may ask for the opposite of a change, so it gets only
/// previews.
const DOUBTS: [&str; 10] = [
    "not",
    "don't",
    "dont",
    "never",
    "except",
    "unless",
    "if",
    "nobody",
    "shouldn't",
    "without",
];

/// Whether a sentence is an order or a question. This decides whether it may lead to a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mood {
    /// "Drain b4", "can you drain b4?"
    Order,
    /// "Should I drain b4?" It gets only previews.
    Consideration,
    /// "Who leads orders-3?" It gets no changes at all.
    Question,
}

/// The context in which a sentence is interpreted: the cluster's names, the previous sentence and
/// the time.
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
    let text = &things::without_thousands_separators(sentence.text());
    let tokens = tokens(text);
    let mut readings = vec![Reading::Plain];
    for (at, token) in tokens.iter().enumerate() {
        readings.extend(
            context
                .names
                .topics
                .contains(token)
                .then_some(Reading::Topic(at)),
        );
        let is_group =
            context.names.groups.contains(token) && !context.names.topics.contains(token);
        readings.extend(is_group.then_some(Reading::Group(at)));
    }

    readings.extend([Kind::Topic, Kind::Broker, Kind::Change].map(Reading::It));
    let read = |reading| items(&tokens, reading, memory, context);
    let mut readings: Vec<Vec<Item>> = readings.into_iter().map(read).collect();
    let words: Vec<String> = tokens.iter().map(|word| word.to_lowercase()).collect();
    let mood = mood(sentence, &words);
    // The new total is only offered, so that people see it before anything is requested.
    if mood == Mood::Order
        && let Some((request, items)) = readings.iter().find_map(|items| {
            let request = counts::replicas_by_difference(&words, items, memory, context.names)?;
            Some((request, items))
        })
    {
        let offer = Clarification {
            text: "Did you mean this?".to_owned(),
            choices: vec![command(&request)],
        };
        return Interpretation::of(Meaning::Unclear(offer), focus(items, context.focus));
    }

    let known = readings
        .iter()
        .find_map(|items| Some((exact_meaning(memory, items, mood)?, items)));
    if let Some((meaning, items)) = known {
        return Interpretation::of(meaning, focus(items, context.focus));
    }

    let only_previews =
        mood != Mood::Order || words.iter().any(|word| DOUBTS.contains(&word.as_str()));
    if mood != Mood::Question {
        let plain = read(Reading::Plain);
        if let Some(wishes) = several::wishes(text, memory, context) {
            return offer_each(wishes, only_previews, focus(&plain, context.focus));
        }
        readings.extend(with_last_topic(plain, memory, context.focus));
    }

    readings.push(read(Reading::Corrected));
    if mood != Mood::Question
        && let Some((preview, items)) = readings
            .iter()
            .find_map(|items| Some((setting::preview(items, memory)?, items)))
    {
        let meaning = Meaning::Command(command(&preview));
        return Interpretation {
            is_guess: true,
            ..Interpretation::of(meaning, focus(items, context.focus))
        };
    }

    let guesses = readings.iter().map(|items| (memory.similar(items), items));
    // Choose the reading of the sentence that is most similar to a known sentence. In a tie, the
    // first one wins.
    let best = guesses.reduce(|best, other| {
        if similarity(&best.0) < similarity(&other.0) {
            other
        } else {
            best
        }
    });

    let Some((mut guesses, whole)) = best else {
        return Interpretation::of(Meaning::NotUnderstood, context.focus.clone());
    };

    guesses.extend(guesses_of_clauses(text, whole, memory, context));
    let mut guesses = with_right_numbers(guesses, whole, memory);
    guesses.retain(|guess| mood != Mood::Question || !guess.is_change);
    if only_previews {
        guesses
            .iter_mut()
            .for_each(|guess| guess.meaning.preview_only());
    }

    let mut guesses = best_first(guesses);
    // If the sentence names a setting, never guess a change: a similar known sentence could be
    // about another setting or another value. Ask the operator to rephrase it instead.
    if let Some(name) = readings.iter().find_map(|items| setting::named(items)) {
        let wants_change = guesses.first().is_none_or(|best| {
            best.is_change
                || (mood != Mood::Question
                    && matches!(best.meaning, GuessedMeaning::Explanation(_)))
        });
        if wants_change {
            return Interpretation::of(setting::ask_back(name), focus(whole, context.focus));
        }
        guesses.retain(|guess| !guess.is_change);
    }

    guessed(&guesses, mood, focus(whole, context.focus))
}

/// Returns guesses for each clause of a sentence on its own, because people often describe their
/// situation before or after their request. A clause borrows the kinds of names that it lacks from
/// the whole sentence, because the description may name the topic or the broker.
fn guesses_of_clauses(
    sentence: &str,
    whole: &[Item],
    memory: &Memory,
    context: Context<'_>,
) -> Vec<Guess> {
    let mut guesses = Vec::new();
    for clause in clauses(sentence) {
        let mut clause = items(&things::tokens(clause), Reading::Plain, memory, context);
        let kind = |item: &Item| {
            if let Item::Thing(thing) = item {
                Some(thing.kind)
            } else {
                None
            }
        };
        let is_missing =
            |item: &&Item| kind(item).is_some() && clause.iter().all(|own| kind(own) != kind(item));
        let others: Vec<Item> = whole.iter().filter(is_missing).cloned().collect();
        clause.extend(others);
        let weaker = |guess: Guess| Guess {
            similarity: guess.similarity * 3 / 4,
            ..guess
        };

        guesses.extend(memory.similar(&clause).into_iter().map(weaker));
    }

    guesses
}

/// Corrects or drops the guesses that use a number in another way than the sentence does.
fn with_right_numbers(guesses: Vec<Guess>, whole: &[Item], memory: &Memory) -> Vec<Guess> {
    let counts = counts::counts(whole, memory);
    guesses
        .into_iter()
        .filter_map(|mut guess| {
            if let GuessedMeaning::Command(command) = &mut guess.meaning {
                *command = counts::corrected(command, &counts)?;
            }
            Some(guess)
        })
        .collect()
}

/// Adds the topic of the previous sentence to one that names only numbers, such as "go to 12".
fn with_last_topic(mut items: Vec<Item>, memory: &Memory, focus: &Focus) -> Option<Vec<Item>> {
    let names_nothing = items.iter().all(|item| match item {
        Item::Word(word) => memory.knows(word),
        Item::Thing(thing) => thing.kind == Kind::Number,
    });
    // Do not add the topic to a lone number: it was meant as the answer to a list of choices.
    if !names_nothing || items.len() < 2 || counts::counts(&items, memory).is_empty() {
        return None;
    }

    items.push(Item::Thing(Thing::topic(focus.topic.clone()?)));
    Some(items)
}

/// Offers one command for each request of a sentence.
fn offer_each(wishes: Vec<several::Wish>, only_previews: bool, focus: Focus) -> Interpretation {
    let requests = wishes.len();
    let choices: Vec<String> = wishes
        .into_iter()
        .filter_map(|wish| wish.command)
        .map(|words| {
            command(&if only_previews {
                as_preview(words)
            } else {
                words
            })
        })
        .collect();

    let advice = match choices.len() {
        0 => "Write one at a time, with its topic and the new value.",
        clear if clear < requests => {
            "I understand only the following. Write the rest separately, with its topic and the new value."
        }
        _ => "Choose one after the other:",
    };
    let text = format!("These are {requests} requests. {advice}");
    Interpretation {
        has_several_requests: true,
        ..Interpretation::of(Meaning::Unclear(Clarification { text, choices }), focus)
    }
}

/// Returns the parts between punctuation, if there are several.
fn clauses(sentence: &str) -> Vec<&str> {
    let clauses = sentence
        .split([',', ';', '?', '!'])
        .flat_map(|part| part.split(". "))
        .flat_map(|part| part.split(": "));
    let clauses: Vec<&str> = clauses.filter(|clause| !clause.trim().is_empty()).collect();
    if clauses.len() == 1 {
        Vec::new()
    } else {
        clauses
    }
}

fn similarity(guesses: &[Guess]) -> u32 {
    guesses.first().map_or(0, |guess| guess.similarity)
}

fn command(command: &str) -> String {
    format!("tanist {command}")
}

fn mood(sentence: &Sentence, words: &[String]) -> Mood {
    let asks = |people: &[&str]| {
        let verbs = ["can", "could", "may", "should", "shall", "would", "do"];
        words
            .array_windows()
            .any(|[verb, who]| verbs.contains(&verb.as_str()) && people.contains(&who.as_str()))
    };

    // Cut the first word at an apostrophe, so that "what's" and "why'd" are question words too.
    let first = words
        .iter()
        .find(|word| !OPENINGS.contains(&word.as_str()))
        .and_then(|word| word.split('\'').next());
    let begins_with = |beginnings: &[&str]| first.is_some_and(|first| beginnings.contains(&first));
    match () {
        () if begins_with(&["how"]) && asks(&["i", "we"]) => Mood::Consideration,
        () if begins_with(&["what", "how"]) && words.iter().any(|word| word == "would") => {
            Mood::Consideration
        }
        () if begins_with(&QUESTION_WORDS) || begins_with(&["do"]) && asks(&["i", "we", "you"]) => {
            Mood::Question
        }
        () if asks(&["i", "we"]) || sentence.text().ends_with('?') && !asks(&["you"]) => {
            Mood::Consideration
        }
        () => Mood::Order,
    }
}

fn exact_meaning(memory: &Memory, items: &[Item], mood: Mood) -> Option<Meaning> {
    let (entry, things) = memory.exact(items)?;
    let filled = |text: &String| fill(text, &things);
    let command = |text: &String| {
        let words = filled(text)?;
        Some(command(&if mood == Mood::Order {
            words
        } else {
            as_preview(words)
        }))
    };

    if let Some(run) = &entry.run {
        return command(run).map(Meaning::Command);
    }

    if let Some(text) = &entry.say {
        return Some(Meaning::Unclear(Clarification {
            text: filled(text)?,
            choices: Vec::new(),
        }));
    }

    let choices = entry.choose.iter().filter_map(command).collect();
    Some(Meaning::Unclear(Clarification {
        text: entry.text.clone(),
        choices,
    }))
}

/// Turns the guesses into an interpretation. If the best guess changes nothing, its command runs,
/// and the close alternatives are offered with it. If not, the operator is asked to choose from the
/// best guesses.
fn guessed(guesses: &[Guess], mood: Mood, focus: Focus) -> Interpretation {
    let Some((first, rest)) = guesses.split_first() else {
        return Interpretation::of(Meaning::NotUnderstood, focus);
    };

    if let GuessedMeaning::Command(best) = &first.meaning
        && (mood != Mood::Order || first.similarity >= CLEAR_SIMILARITY)
        && !requests_change(best)
    {
        let close = rest
            .iter()
            .take(CHOICES_MAX - 1)
            .filter(|other| first.similarity <= other.similarity * 3 / 2);
        let others = close.filter_map(|other| match &other.meaning {
            GuessedMeaning::Command(other) => Some(command(other)),
            GuessedMeaning::Explanation(_) => None,
        });
        return Interpretation {
            is_guess: first.similarity < SURE_SIMILARITY,
            others: others.collect(),
            ..Interpretation::of(Meaning::Command(command(best)), focus)
        };
    }

    // Leave out the explanation if the best guess adds partitions. Such a sentence also resembles a
    // request for fewer partitions, and the explanation for that would not fit.
    let adds_partitions = matches!(&first.meaning, GuessedMeaning::Command(best) if best.starts_with("change partitions"));
    let mut text = String::new();
    let mut choices = Vec::new();
    for guess in guesses.iter().take(CHOICES_MAX) {
        match &guess.meaning {
            GuessedMeaning::Command(choice) => choices.push(command(choice)),
            GuessedMeaning::Explanation(why) if text.is_empty() && !adds_partitions => {
                text = format!("{why}\n")
            }
            GuessedMeaning::Explanation(_) => {}
        }
    }

    text += if choices.is_empty() {
        ""
    } else {
        "Did you mean one of these?"
    };
    Interpretation::of(
        Meaning::Unclear(Clarification {
            text: text.trim_end().to_owned(),
            choices,
        }),
        focus,
    )
}

/// Returns what "it" means in the next sentence.
fn focus(items: &[Item], before: &Focus) -> Focus {
    let mut focus = Focus {
        change: before.change,
        ..Focus::default()
    };
    for item in items {
        match item {
            Item::Thing(Thing {
                kind: Kind::Topic,
                text,
            }) => focus.topic = Some(text.clone()),
            Item::Thing(Thing {
                kind: Kind::Partition,
                text,
            }) => {
                focus.topic = text.rsplit_once('-').map(|(topic, _)| topic.to_owned());
            }
            Item::Thing(Thing {
                kind: Kind::Broker,
                text,
            }) => focus.broker = text.parse().ok(),
            _ => {}
        }
    }

    if focus.topic.is_none() && focus.broker.is_none() {
        before.clone()
    } else {
        focus
    }
}

/// Returns each known sentence with its command, both with slots such as `{topic}`. A sentence
/// without a command offers choices.
pub fn known_sentences() -> impl Iterator<Item = (&'static str, Option<&'static str>)> {
    memory()
        .sentences()
        .map(|(entry, sentence)| (sentence, entry.run.as_deref()))
}
