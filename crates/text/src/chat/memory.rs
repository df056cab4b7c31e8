//! The known sentences, and the search for the most similar ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use serde::Deserialize;

use super::things::{Item, Kind, Thing, template_items};

/// Weights of what two sentences can have in common: a word, two words in a row, and three letters
/// in a row. The last one forgives typing mistakes.
const WORD: u32 = 12;
const WORD_PAIR: u32 = 6;
const LETTERS: u32 = 1;

/// Sentences that are less similar, in thousandths, have nothing to do with each other.
const SIMILAR_MIN: u32 = 100;

/// Only this many of the most similar known sentences are compared in detail.
const COMPARED_MAX: usize = 80;

/// `sentences.toml`, which explains the fields.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    fillers: String,
    synonyms: BTreeMap<String, String>,
    opposites: BTreeMap<String, String>,
    known: Vec<Entry>,
}

/// What a group of sentences means.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Entry {
    pub(super) run: Option<String>,
    #[serde(default)]
    pub(super) choose: Vec<String>,
    /// The text above the choices.
    #[serde(default)]
    pub(super) text: String,
    pub(super) say: Option<String>,
    #[serde(default)]
    exact: bool,
    #[serde(default)]
    deletes: bool,
    sentences: String,
}

#[derive(Debug)]
struct Known {
    entry: usize,
    /// The names of the sentence's placeholders, such as `topic` for `{topic}`, in order.
    slots: Vec<String>,
    kinds: Vec<Kind>,
    /// The sum of the weights of all its features.
    weight: u32,
}

#[derive(Debug, Default)]
pub(super) struct Memory {
    entries: Vec<Entry>,
    fillers: BTreeSet<String>,
    /// Maps each synonym to the usual word that replaces it.
    synonyms: BTreeMap<String, String>,
    /// For a part of a command, the words that ask for its opposite.
    opposites: BTreeMap<String, String>,
    vocabulary: BTreeSet<String>,
    known: Vec<Known>,
    by_words: BTreeMap<Vec<String>, usize>,
    /// The known sentences that have each feature.
    by_feature: BTreeMap<String, Vec<usize>>,
}

/// What a sentence probably means.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Guess {
    pub(super) meaning: GuessedMeaning,
    /// In thousandths.
    pub(super) similarity: u32,
    /// Whether the meaning is a change or its preview.
    pub(super) is_change: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum GuessedMeaning {
    Command(String),
    /// The chat does not do this, and says why.
    Explanation(String),
}

/// Returns the known sentences, from the `sentences.toml` that is compiled into the program.
pub(super) fn memory() -> &'static Memory {
    static MEMORY: LazyLock<Memory> = LazyLock::new(|| {
        Memory::new(toml::from_str(include_str!("sentences.toml")).unwrap_or_default())
    });
    &MEMORY
}

impl Memory {
    fn new(file: File) -> Self {
        let words = |text: &str| {
            text.split_whitespace()
                .map(ToOwned::to_owned)
                .collect::<Vec<_>>()
        };
        let synonyms = file.synonyms.iter().flat_map(|(word, same)| {
            words(same)
                .into_iter()
                .map(|synonym| (synonym, word.clone()))
        });

        let mut memory = Self {
            fillers: words(&file.fillers).into_iter().collect(),
            synonyms: synonyms.collect(),
            opposites: file.opposites,
            ..Self::default()
        };
        memory.vocabulary = memory
            .fillers
            .iter()
            .chain(memory.synonyms.keys())
            .chain(file.synonyms.keys())
            .cloned()
            .collect();

        let sentences = file
            .known
            .iter()
            .map(|known| known.sentences.lines())
            .enumerate();
        for (entry, sentence) in
            sentences.flat_map(|(entry, lines)| lines.map(move |line| (entry, line)))
        {
            let (slots, items): (Vec<String>, Vec<Item>) =
                template_items(sentence).into_iter().unzip();
            let kinds = things(&items).map(|thing| thing.kind);
            memory.vocabulary.extend(items.iter().filter_map(|item| {
                if let Item::Word(word) = item {
                    Some(word.clone())
                } else {
                    None
                }
            }));

            let number = memory.known.len();
            for feature in memory.features(&items) {
                memory.by_feature.entry(feature).or_default().push(number);
            }

            memory
                .by_words
                .entry(memory.words(&items))
                .or_insert(number);
            let slots = slots.into_iter().filter(|name| !name.is_empty()).collect();
            memory.known.push(Known {
                entry,
                slots,
                kinds: kinds.collect(),
                weight: 0,
            });
        }

        for (feature, numbers) in &memory.by_feature {
            let weight = memory.weight(feature);
            for number in numbers {
                if let Some(known) = memory.known.get_mut(*number) {
                    known.weight += weight;
                }
            }
        }

        memory.entries = file.known;
        memory
    }

    /// Returns all known sentences.
    pub(super) fn sentences(&self) -> impl Iterator<Item = (&Entry, &str)> {
        self.entries.iter().flat_map(|entry| {
            entry
                .sentences
                .lines()
                .map(move |sentence| (entry, sentence))
        })
    }

    /// Returns whether people use this word in ordinary sentences.
    pub(super) fn knows(&self, word: &str) -> bool {
        self.vocabulary.contains(word)
    }

    pub(super) fn is_filler(&self, word: &str) -> bool {
        self.fillers.contains(word)
    }

    /// Returns the usual word for a synonym. Any other word is returned unchanged.
    pub(super) fn usual_word<'a>(&'a self, word: &'a str) -> &'a str {
        self.synonyms.get(word).map_or(word, String::as_str)
    }

    /// Returns the words of a sentence without filler words. Each name or number is replaced by its
    /// kind, such as `{topic}`.
    fn words(&self, items: &[Item]) -> Vec<String> {
        let word = |item: &Item| match item {
            Item::Word(word) => Some(word.clone()).filter(|word| !self.is_filler(word)),
            Item::Thing(thing) => Some(format!("{{{}}}", <&str>::from(thing.kind))),
        };
        items.iter().filter_map(word).collect()
    }

    /// Returns the features by which sentences are compared: their words, pairs of adjacent words,
    /// and runs of three letters.
    fn features(&self, items: &[Item]) -> BTreeSet<String> {
        let words = self.words(items);
        let words: Vec<&str> = words.iter().map(|word| self.usual_word(word)).collect();
        let mut features: BTreeSet<String> = words.iter().map(|word| format!("w{word}")).collect();
        features.extend(words.windows(2).map(|pair| format!("p{}", pair.join(" "))));
        for word in words
            .iter()
            .filter(|word| !word.starts_with('{') && word.len() > 3)
        {
            let letters: Vec<char> = format!("^{word}$").chars().collect();
            features.extend(
                letters
                    .windows(3)
                    .map(|three| format!("l{}", three.iter().collect::<String>())),
            );
        }

        features
    }

    /// Returns how much a feature says about a sentence. Frequent ones say little.
    fn weight(&self, feature: &str) -> u32 {
        let frequency = self.by_feature.get(feature).map_or(1, Vec::len).max(1);
        let rarity = (2 * self.known.len() / frequency)
            .checked_ilog2()
            .map_or(0, |bits| bits + 1);
        let kind = match feature.as_bytes().first() {
            Some(b'w') => WORD,
            Some(b'p') => WORD_PAIR,
            _ => LETTERS,
        };
        kind * rarity
    }

    /// Looks up a sentence that matches a known one word for word. Returns its entry, and the name
    /// or number for each placeholder.
    pub(super) fn exact<'a>(
        &'a self,
        items: &'a [Item],
    ) -> Option<(&'a Entry, Vec<(&'a str, &'a Thing)>)> {
        let known = self.known.get(*self.by_words.get(&self.words(items))?)?;
        Some((
            self.entries.get(known.entry)?,
            known
                .slots
                .iter()
                .map(String::as_str)
                .zip(things(items))
                .collect(),
        ))
    }

    /// Returns the commands of similar sentences, the most similar first.
    pub(super) fn similar(&self, items: &[Item]) -> Vec<Guess> {
        let features = self.features(items);
        let weight: u32 = features.iter().map(|feature| self.weight(feature)).sum();
        let mut shared = vec![0_u32; self.known.len()];
        for feature in &features {
            for number in self.by_feature.get(feature).into_iter().flatten() {
                if let Some(sum) = shared.get_mut(*number) {
                    *sum += self.weight(feature);
                }
            }
        }

        let mut rated: Vec<(u32, &Known)> = self
            .known
            .iter()
            .zip(shared)
            .map(|(known, shared)| (2000 * shared / (known.weight + weight).max(1), known))
            .collect();
        rated.sort_by_key(|(similarity, _)| std::cmp::Reverse(*similarity));
        let mut guesses: Vec<Guess> = Vec::new();
        for (similarity, known) in rated
            .into_iter()
            .take(COMPARED_MAX)
            .take_while(|(similarity, _)| *similarity >= SIMILAR_MIN)
        {
            let Some(entry) = self.entries.get(known.entry).filter(|entry| !entry.exact) else {
                continue;
            };

            // Lower the similarity for each name or number in the typed sentence for which the
            // known sentence has no placeholder.
            let similarity = unused(known, items).fold(similarity, |rest, kind| match kind {
                Kind::Group | Kind::Incident | Kind::Change => rest / 3,
                _ => rest * 2 / 3,
            });
            let filled = |text: &String| fill(text, &assign(text, items));
            let commands = entry
                .run
                .iter()
                .chain(&entry.choose)
                .filter_map(filled)
                .filter(|command| !self.is_opposite(command, items))
                .map(GuessedMeaning::Command);

            let explanation = entry
                .say
                .iter()
                .filter_map(filled)
                .map(GuessedMeaning::Explanation);
            for (place, mut meaning) in (0..).zip(commands.chain(explanation)) {
                let is_change = matches!(
                    &meaning,
                    GuessedMeaning::Command(command) if is_about_change(command)
                );
                if entry.deletes {
                    meaning.preview_only();
                }
                guesses.push(Guess {
                    meaning,
                    similarity: similarity.saturating_sub(place),
                    is_change,
                });
            }
        }

        best_first(guesses)
    }

    /// Returns whether a sentence may ask for the opposite of `command`. The similarity cannot show
    /// that, because opposite requests share most of their words.
    pub(super) fn is_opposite(&self, command: &str, items: &[Item]) -> bool {
        let opposites = self
            .opposites
            .iter()
            .filter(|(part, _)| command.contains(*part));
        let mut words = opposites.flat_map(|(_, words)| words.split_whitespace());
        words.any(|word| {
            items
                .iter()
                .any(|item| matches!(item, Item::Word(own) if own == word))
        })
    }
}

impl GuessedMeaning {
    /// Turns a change into its preview.
    pub(super) fn preview_only(&mut self) {
        if let Self::Command(command) = self {
            *command = as_preview(std::mem::take(command));
        }
    }
}

/// Returns whether a command, without `tanist`, requests a change or shows its preview.
fn is_about_change(command: &str) -> bool {
    command.starts_with("change ")
        && !command.starts_with("change list")
        && !command.starts_with("change show")
}

pub(super) fn requests_change(command: &str) -> bool {
    is_about_change(command) && !command.ends_with("--dry-run")
}

pub(super) fn as_preview(command: String) -> String {
    if requests_change(&command) {
        command + " --dry-run"
    } else {
        command
    }
}

/// Sorts guesses, and keeps the best one of each meaning.
pub(super) fn best_first(mut guesses: Vec<Guess>) -> Vec<Guess> {
    guesses.sort_by_key(|guess| std::cmp::Reverse(guess.similarity));
    let mut seen = BTreeSet::new();
    guesses.retain(|guess| seen.insert(guess.meaning.clone()));
    guesses
}

pub(super) fn things(items: &[Item]) -> impl Iterator<Item = &Thing> {
    items.iter().filter_map(|item| {
        if let Item::Thing(thing) = item {
            Some(thing)
        } else {
            None
        }
    })
}

/// Returns the kind of each name or number in `items` for which the known sentence has no
/// placeholder.
fn unused(known: &Known, items: &[Item]) -> impl Iterator<Item = Kind> {
    let mut places = known.kinds.clone();
    things(items).map(|thing| thing.kind).filter(move |found| {
        let place = places.iter().position(|kind| accepts(*kind, *found));
        place.map(|place| places.remove(place)).is_none()
    })
}

/// Returns whether a placeholder of the kind `wanted` can take a name of the kind `found`. A
/// partition can fill a placeholder for a topic, because it also names its topic.
fn accepts(wanted: Kind, found: Kind) -> bool {
    wanted == found || (wanted == Kind::Topic && found == Kind::Partition)
}

/// Assigns the names and numbers of a sentence to the placeholders of a command. If the sentence
/// has more numbers than the command, the last ones are taken, because they are the new values.
fn assign<'a>(command: &'a str, items: &'a [Item]) -> Vec<(&'a str, &'a Thing)> {
    let slots = command
        .split('{')
        .skip(1)
        .filter_map(|rest| Some(rest.split_once('}')?.0));
    let slots: Vec<&str> = slots.collect();
    let mut assigned = Vec::new();
    let mut free: Vec<&Thing> = things(items).collect();
    for slot in slots.into_iter().rev() {
        let kind: Kind = slot.parse().unwrap_or(Kind::Value);
        if let Some(place) = free.iter().rposition(|thing| accepts(kind, thing.kind)) {
            assigned.insert(0, (slot, free.remove(place)));
        }
    }

    assigned
}

/// Fills the placeholders of a command, such as `{topic}`, with names and numbers. Returns `None`
/// if one has no value.
pub(super) fn fill(command: &str, things: &[(&str, &Thing)]) -> Option<String> {
    let mut things = things.to_vec();
    let mut filled = String::new();
    let mut rest = command;
    while let Some((before, after)) = rest.split_once('{') {
        let (slot, after) = after.split_once('}')?;
        let names_topic = |thing: &Thing| slot == "topic" && thing.kind == Kind::Partition;
        let partition = || {
            things
                .iter()
                .position(|(name, thing)| *name == "partition" && names_topic(thing))
        };
        let place = things
            .iter()
            .position(|(name, _)| *name == slot)
            .or_else(partition)?;

        let (_, thing) = things.remove(place);
        let text = if names_topic(thing) {
            thing
                .text
                .rsplit_once('-')
                .map_or(thing.text.as_str(), |(topic, _)| topic)
        } else {
            &thing.text
        };

        filled.push_str(before);
        filled.push_str(text);
        rest = after;
    }

    Some(filled + rest)
}
