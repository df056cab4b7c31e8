//! Reads the numbers of replicas and partitions in a sentence. The comparison with known sentences
//! is not enough for that: it cannot tell "to 12" from "by 12", or which number belongs to which
//! word.

use super::Names;
use super::memory::{Memory, things};
use super::things::{Item, Kind};

/// Words before and after a number that is added or taken away.
const BEFORE_DIFFERENCE: [&str; 7] = ["by", "add", "adding", "another", "+", "remove", "drop"];
const AFTER_DIFFERENCE: [&str; 6] = ["more", "additional", "extra", "new", "fewer", "less"];

/// Words that say in which direction a difference goes. The synonyms of `sentences.toml` are too
/// loose for that: "scale by 2" can mean twice as many.
const MORE: [&str; 7] = [
    "increase",
    "raise",
    "bump",
    "add",
    "more",
    "additional",
    "extra",
];
const FEWER: [&str; 7] = [
    "decrease", "reduce", "lower", "remove", "drop", "fewer", "less",
];

/// A number before one of these words is not read as an explicit total or difference. People
/// mention it as the reason for a change, as in "for 12 consumers".
const OTHER_UNITS: [&str; 5] = ["consumers", "producers", "brokers", "racks", "instances"];

/// What a number in a sentence counts. The names of the variants are also those of the `tanist
/// change` commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::EnumString, strum::Display)]
#[strum(serialize_all = "snake_case")]
pub(super) enum Unit {
    Replicas,
    Partitions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sense {
    Total,
    Difference,
}

/// A number in a sentence, with what it counts and whether it is a total or a difference. A field
/// is `None` if the sentence leaves that open.
#[derive(Debug, Clone, Copy)]
pub(super) struct Count<'a> {
    number: &'a str,
    pub(super) unit: Option<Unit>,
    sense: Option<Sense>,
}

impl Count<'_> {
    /// Returns the command that applies this number to `topic`. Returns `None` for a difference of
    /// replicas, because `change replicas` takes only a total.
    pub(super) fn command(self, unit: Unit, topic: &str) -> Option<String> {
        let option = match (unit, self.sense) {
            (Unit::Replicas, Some(Sense::Difference)) => return None,
            (Unit::Replicas, _) => "",
            (Unit::Partitions, Some(Sense::Difference)) => "--by ",
            (Unit::Partitions, _) => "--to ",
        };
        Some(format!("change {unit} {topic} {option}{}", self.number))
    }
}

pub(super) fn unit(item: &Item, memory: &Memory) -> Option<Unit> {
    match item {
        Item::Word(word) => memory.usual_word(word).parse().ok(),
        Item::Thing(_) => None,
    }
}

/// Returns the numbers of a sentence, apart from old values after "from".
pub(super) fn counts<'a>(items: &'a [Item], memory: &Memory) -> Vec<Count<'a>> {
    let mut counts = Vec::new();
    for (at, item) in items.iter().enumerate() {
        let Some(number) = item.text_of(Kind::Number) else {
            continue;
        };

        let mut earlier = items.iter().take(at).rev();
        let before = earlier.find(|item| !item.is_any(&["a", "an", "of", "about"]));
        let after = items.get(at + 1);
        if before.is_some_and(|word| word.is_any(&["from"])) {
            continue;
        }

        let is_difference = before.is_some_and(|word| word.is_any(&BEFORE_DIFFERENCE))
            || after.is_some_and(|word| word.is_any(&AFTER_DIFFERENCE));
        let sense = if after.is_some_and(|word| word.is_any(&OTHER_UNITS)) {
            None
        } else if before.is_some_and(|word| word.is_any(&["to", "total"])) {
            Some(Sense::Total)
        } else {
            is_difference.then_some(Sense::Difference)
        };
        let unit = after.and_then(|word| unit(word, memory));
        counts.push(Count {
            number,
            unit,
            sense,
        });
    }

    // A unit can also stand before its number, as in "RF 4 partitions 12".
    let mut units: Vec<Unit> = items.iter().filter_map(|item| unit(item, memory)).collect();
    units.dedup();
    if units.len() == counts.len() || units.len() == 1 {
        for (count, unit) in counts.iter_mut().zip(units.into_iter().cycle()) {
            count.unit = Some(unit);
        }
    }

    counts
}

/// Corrects the number in a guessed command, so that it has the value and the meaning (total or
/// difference) that it has in the sentence. Returns `None` if the command cannot be made to fit.
pub(super) fn corrected(command: &str, counts: &[Count<'_>]) -> Option<String> {
    let words: Vec<&str> = command.split(' ').collect();
    let (unit, topic, number, options) = match words.as_slice() {
        ["change", "replicas", topic, number, rest @ ..] => (Unit::Replicas, topic, number, rest),
        ["change", "partitions", topic, _, number, rest @ ..] => {
            (Unit::Partitions, topic, number, rest)
        }
        ["change", "create", name, "--partitions", guessed, rest @ ..] => {
            let written = counts
                .iter()
                .find(|count| count.unit == Some(Unit::Partitions));
            let number = written.map_or(*guessed, |count| count.number);
            let start = ["change", "create", *name, "--partitions", number];
            return Some([start.as_slice(), rest].concat().join(" "));
        }
        _ => return Some(command.to_owned()),
    };

    let mut fitting = counts
        .iter()
        .filter(|count| count.unit.is_none_or(|own| own == unit));
    let explicit = fitting.clone().filter(|count| count.sense.is_some());
    let Some(count) = explicit.max_by_key(|count| count.number == *number) else {
        let is_written = counts.iter().any(|count| count.number == *number);
        let fits = !is_written || fitting.any(|count| count.number == *number);
        return fits.then(|| command.to_owned());
    };

    let command = count.command(unit, topic)?;
    Some([&[command.as_str()], options].concat().join(" "))
}

/// Returns the command for a sentence such as "increase RF on orders by 1", with the new total.
/// Returns `None` if any of its `words` could give the sentence another meaning.
pub(super) fn replicas_by_difference(
    words: &[String],
    items: &[Item],
    memory: &Memory,
    names: &Names,
) -> Option<String> {
    let is_replicas = |item: &Item| unit(item, memory) == Some(Unit::Replicas);
    let topic = items.iter().find_map(|item| item.text_of(Kind::Topic))?;
    // In "add 4 to the replicas", the number may be a broker's ID.
    let number = items.array_windows().find_map(|[left, right]| {
        let after_by = right.text_of(Kind::Number).filter(|_| left.is_any(&["by"]));
        let counts_right = is_replicas(right) || right.is_any(&AFTER_DIFFERENCE);
        after_by.or(left.text_of(Kind::Number).filter(|_| counts_right))
    })?;

    let is_difference = matches!(
        counts(items, memory)[..],
        [Count {
            unit: Some(Unit::Replicas),
            sense: Some(Sense::Difference),
            ..
        }]
    );
    let is_factor = words.contains(&format!("{number}x"));
    if !is_difference || is_factor || things(items).count() != 2 {
        return None;
    }

    let is_neutral = |item: &Item| match item {
        Item::Word(word) if memory.is_filler(word) => true,
        Item::Word(_) => is_replicas(item) || item.is_any(&["by", "to", "from", "needs"]),
        Item::Thing(_) => true,
    };
    let all_in = |direction: &[&str]| {
        items
            .iter()
            .all(|item| is_neutral(item) || item.is_any(direction))
    };

    let now = *names.replication_factors.get(topic)?;
    let difference: usize = number.parse().ok()?;
    let total = match (all_in(&MORE), all_in(&FEWER)) {
        (true, false) => now.checked_add(difference),
        (false, true) => now.checked_sub(difference).filter(|total| *total > 0),
        _ => None,
    }?;
    Some(format!("change replicas {topic} {total}"))
}
