//! Finds the names, numbers and times in a sentence.

use jiff::ToSpan;
use jiff::civil::{Date, DateTime, Time};

use super::Context;
use super::memory::Memory;
use tanist_model::basics::input::TopicName;
use tanist_model::basics::moment::Day;
use tanist_model::basics::units::{SizeError, parse_rate};
use tanist_model::operator::question::NamedPartition;
use tanist_model::settings::broker::BROKER_SETTINGS;
use tanist_model::settings::changeable::TANIST_SETTINGS;
use tanist_model::settings::topic::TOPIC_SETTINGS;

/// A part of a sentence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Item {
    /// In lower case.
    Word(String),
    Thing(Thing),
}

impl Item {
    pub(super) fn is_any(&self, words: &[&str]) -> bool {
        matches!(self, Self::Word(word) if words.contains(&word.as_str()))
    }

    /// Returns the text if this is a thing of that kind.
    pub(super) fn text_of(&self, kind: Kind) -> Option<&str> {
        match self {
            Self::Thing(thing) if thing.kind == kind => Some(&thing.text),
            _ => None,
        }
    }
}

/// A name, number or time in a sentence. `text` has the form that a command needs, such as `b3` for
/// "broker 3".
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Thing {
    pub(super) kind: Kind,
    pub(super) text: String,
}

impl Thing {
    pub(super) fn topic(name: String) -> Self {
        Self {
            kind: Kind::Topic,
            text: name,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::EnumString, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub(super) enum Kind {
    Topic,
    /// The name of a new topic.
    New,
    Partition,
    Broker,
    Rack,
    /// A consumer group.
    Group,
    Incident,
    Change,
    Setting,
    /// The value of a setting that is neither a number nor a time.
    Value,
    Number,
    Size,
    Period,
    Time,
    /// A day without a time, and a time without a day. Both become a [`Kind::Time`].
    Day,
    Clock,
}

/// How to read words that can mean two things.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reading {
    Plain,
    /// The word at this index is the name of a topic, although it also has an ordinary meaning,
    /// such as `status` or `6`.
    Topic(usize),
    /// The word at this index is the name of a consumer group, although it also has an ordinary
    /// meaning.
    Group(usize),
    /// Words such as "it" stand for the topic, broker or change (as `Kind` says) that the previous
    /// sentence was about.
    It(Kind),
    /// Unknown words are names of topics with typing mistakes.
    Corrected,
}

/// Values of settings that people name without the setting.
const VALUES: [&str; 6] = ["gzip", "snappy", "lz4", "zstd", "auto", "observe"];

const BROKER_WORDS: [&str; 6] = ["broker", "brokers", "node", "nodes", "server", "machine"];
/// A number after one of these words is a broker.
const BROKER_VERBS: [&str; 8] = [
    "failover", "failback", "restart", "reboot", "bounce", "drain", "demote", "promote",
];
const RACK_WORDS: [&str; 5] = ["rack", "racks", "zone", "zones", "az"];
const IT: [&str; 5] = ["it", "that", "them", "its", "this"];

const DAY_S: u64 = 86_400;

/// Writes numbers such as 604,800,000 without their commas, which would otherwise separate clauses.
pub(super) fn without_thousands_separators(sentence: &str) -> String {
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let plain = |word: &str| {
        let number = word.rsplit('=').next().unwrap_or(word);
        let number = number.trim_end_matches(|letter: char| !letter.is_ascii_digit());
        let is_grouped = number.split_once(',').is_some_and(|(first, rest)| {
            (1..=3).contains(&first.len())
                && is_digits(first)
                && rest
                    .split(',')
                    .all(|group| group.len() == 3 && is_digits(group))
        });
        if is_grouped {
            word.replacen(number, &number.replace(',', ""), 1)
        } else {
            word.to_owned()
        }
    };

    // In "brokers 101,102", the comma separates two IDs.
    let mut follows_broker_word = false;
    let mut text = String::new();
    for word in sentence.split_inclusive(' ') {
        text += &if follows_broker_word {
            word.to_owned()
        } else {
            plain(word)
        };
        let small = word.trim().to_lowercase();
        follows_broker_word = BROKER_WORDS
            .iter()
            .chain(&BROKER_VERBS)
            .any(|own| *own == small);
    }
    text
}

/// Returns the words of a sentence without the punctuation around them.
pub(super) fn tokens(sentence: &str) -> Vec<String> {
    // Make "+" a word of its own, so that "+6" is read as a difference and not as a total.
    let plain = sentence
        .replace(['\u{2019}', '\u{2018}'], "'")
        .replace('=', " = ")
        .replace('+', " + ");
    let bare = |word: &str| {
        word.trim_matches([',', ';', ':', '!', '?', '.', '"', '\'', '`', '(', ')'])
            .to_owned()
    };

    plain
        .split_whitespace()
        .map(bare)
        .filter(|word| !word.is_empty())
        .collect()
}

/// Parses a known sentence from `sentences.toml`, in which a placeholder such as `{topic}` stands
/// for a name.
pub(super) fn template_items(sentence: &str) -> Vec<(String, Item)> {
    let item = |word: String| match word
        .strip_prefix('{')
        .and_then(|word| word.strip_suffix('}'))
    {
        Some(name) => {
            let kind = name
                .trim_start_matches("old_")
                .parse()
                .unwrap_or(Kind::Value);
            (
                name.to_owned(),
                Item::Thing(Thing {
                    kind,
                    text: String::new(),
                }),
            )
        }
        None => (String::new(), Item::Word(word.to_lowercase())),
    };

    // Drop the word "topic" before `{topic}`, because typed words such as "topic orders" are parsed
    // as a single name.
    let sentence = sentence.replace("topic {topic}", "{topic}");
    tokens(&sentence).into_iter().map(item).collect()
}

/// Reads what somebody has typed.
pub(super) fn items(
    tokens: &[String],
    reading: Reading,
    memory: &Memory,
    context: Context<'_>,
) -> Vec<Item> {
    let mut reader = Reader {
        tokens,
        reading,
        memory,
        context,
        items: Vec::new(),
    };
    let mut at = 0;
    while let Some(token) = tokens.get(at) {
        let (length, item) = match reader.thing(at, token) {
            Some((length, kind, text)) => (length, Item::Thing(Thing { kind, text })),
            None => (1, Item::Word(token.to_lowercase())),
        };
        reader.items.push(item);
        at += length;
    }

    combine_times(reader.items, context.now)
}

struct Reader<'a> {
    tokens: &'a [String],
    reading: Reading,
    memory: &'a Memory,
    context: Context<'a>,
    items: Vec<Item>,
}

impl Reader<'_> {
    fn word(&self, at: usize) -> String {
        self.tokens
            .get(at)
            .map(|word| word.to_lowercase())
            .unwrap_or_default()
    }

    fn follows(&self, words: &[&str]) -> bool {
        matches!(self.items.last(), Some(Item::Word(word)) if words.contains(&word.as_str()))
    }

    /// Recognises the name, number or time that begins at the token with the index `at`. Returns
    /// how many tokens it spans, its kind, and its text for a command.
    fn thing(&self, at: usize, token: &str) -> Option<(usize, Kind, String)> {
        let small = token.to_lowercase();
        let next = self.word(at + 1);
        if let Reading::It(kind) = self.reading
            && IT.contains(&small.as_str())
        {
            return self.last_named(kind).map(|text| (1, kind, text));
        }

        self.broker_or_rack(small.trim_end_matches("'s"), &next)
            .or_else(|| self.group(at, token))
            .or_else(|| self.topic(at, token))
            .or_else(|| self.setting(token, &small, &next))
            .or_else(|| time(&small, &next, self.context.now.date()))
            .or_else(|| self.bits_or_bytes(at, token))
            // Do not read "3M" as a quantity: it could mean minutes or months.
            .or_else(|| {
                self.quantity(&small, &next)
                    .filter(|_| !token.ends_with('M'))
            })
    }

    /// Keeps a size such as "400Mb" as it was typed, so that the command asks whether it means bits.
    fn bits_or_bytes(&self, at: usize, token: &str) -> Option<(usize, Kind, String)> {
        let has_bits = |text: &str| parse_rate(text) == Err(SizeError::MaybeBits);
        let with_next = self.tokens.get(at + 1).map(|next| format!("{token}{next}"));
        [(1, Some(token.to_owned())), (2, with_next)]
            .into_iter()
            .find_map(|(length, text)| {
                Some((length, Kind::Size, text.filter(|text| has_bits(text))?))
            })
    }

    fn last_named(&self, kind: Kind) -> Option<String> {
        let focus = self.context.focus;
        match kind {
            Kind::Topic => focus.topic.clone(),
            Kind::Broker => focus.broker.map(|broker| broker.to_string()),
            Kind::Change => focus.change.map(|change| change.to_string()),
            _ => None,
        }
    }

    fn broker_or_rack(&self, small: &str, next: &str) -> Option<(usize, Kind, String)> {
        let is_number =
            |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let after = |kind| {
            let before = self.items.iter().rev().nth(1);
            self.follows(&["and", "or"])
                && matches!(before, Some(Item::Thing(thing)) if thing.kind == kind)
        };
        let rack = |name: &str| {
            self.context
                .names
                .rack(name)
                .filter(|rack| !rack.0.contains(' '))
        };

        if BROKER_WORDS.contains(&small) && is_number(next) {
            return Some((2, Kind::Broker, format!("b{next}")));
        }

        if let Some(id) = ["broker-", "b"]
            .iter()
            .find_map(|prefix| small.strip_prefix(prefix))
            .filter(|id| is_number(id))
        {
            return Some((1, Kind::Broker, format!("b{id}")));
        }

        if is_number(small)
            && (after(Kind::Broker) || self.follows(&BROKER_VERBS) && !BROKER_WORDS.contains(&next))
        {
            return Some((1, Kind::Broker, format!("b{small}")));
        }

        // After a word such as "rack", an ordinary word is not taken as the rack's name. A single
        // letter is, because "a" is both a word and a common name of a rack.
        if RACK_WORDS.contains(&small)
            && (next.len() == 1 || !next.is_empty() && !self.memory.knows(next))
            || after(Kind::Rack)
        {
            let (length, name) = if RACK_WORDS.contains(&small) {
                (2, next)
            } else {
                (1, small)
            };
            return rack(name).map(|rack| (length, Kind::Rack, format!("rack:{rack}")));
        }

        if is_number(next) && matches!(small, "incident" | "inc") {
            return Some((2, Kind::Incident, format!("inc-{next}")));
        }

        // "Change 31" is an ID only in the middle of a sentence. At the start, "change" is a verb.
        if is_number(next) && (small == "chg" || small == "change" && !self.items.is_empty()) {
            return Some((2, Kind::Change, format!("chg-{next}")));
        }

        let id = |prefix| small.strip_prefix(prefix).is_some_and(is_number);
        let kind = if id("inc-") {
            Kind::Incident
        } else {
            Kind::Change
        };
        (id("inc-") || id("chg-")).then(|| (1, kind, small.to_owned()))
    }

    fn group(&self, at: usize, token: &str) -> Option<(usize, Kind, String)> {
        let names = self.context.names;
        let is_name =
            |name: &str| !self.memory.knows(&name.to_lowercase()) && !names.topics.contains(name);
        let (length, name) = match self.tokens.get(at + 1) {
            Some(name)
                if token.eq_ignore_ascii_case("group")
                    && (names.groups.contains(name) || is_name(name)) =>
            {
                (2, name.as_str())
            }
            _ => (1, token.strip_suffix("'s").unwrap_or(token)),
        };

        let is_group = length == 2
            || names.groups.contains(name) && (is_name(name) || self.reading == Reading::Group(at));
        // Ignore a name that begins with `-`, because the command would take it for an option.
        (is_group && !name.starts_with('-')).then(|| (length, Kind::Group, name.to_owned()))
    }

    fn topic(&self, at: usize, token: &str) -> Option<(usize, Kind, String)> {
        let topics = &self.context.names.topics;
        let bare = token.strip_suffix("'s").unwrap_or(token);
        // "Partition 7 of orders"
        if token.eq_ignore_ascii_case("partition")
            && let (Some(number), "of" | "in", Some(topic)) = (
                self.tokens.get(at + 1),
                self.word(at + 2).as_str(),
                self.tokens.get(at + 3),
            )
            && let Ok(number) = number.parse::<u32>()
            && topics.contains(topic)
        {
            return Some((4, Kind::Partition, format!("{topic}-{number}")));
        }

        // "Orders partition 7"
        if topics.contains(bare)
            && self.word(at + 1) == "partition"
            && let Ok(number) = self.word(at + 2).parse::<u32>()
        {
            return Some((3, Kind::Partition, format!("{bare}-{number}")));
        }

        if token.eq_ignore_ascii_case("topic")
            && let Some(name) = self
                .tokens
                .get(at + 1)
                .filter(|name| topics.contains(*name))
        {
            return Some((2, Kind::Topic, name.clone()));
        }

        let is_word = self.memory.knows(&bare.to_lowercase())
            || bare.bytes().all(|byte| byte.is_ascii_digit());
        if topics.contains(bare) && (!is_word || self.reading == Reading::Topic(at)) {
            return Some((1, Kind::Topic, bare.to_owned()));
        }

        if let Ok(partition) = bare.parse::<NamedPartition>()
            && topics.contains(&partition.topic)
        {
            return Some((1, Kind::Partition, bare.to_owned()));
        }

        if self.reading == Reading::Corrected
            && !is_word
            && let Some(similar) = self.context.names.similar_topic(bare)
        {
            return Some((1, Kind::Topic, similar.to_owned()));
        }

        let is_new = self.follows(&["topic", "named", "called", "create"])
            && !is_word
            && bare.parse::<TopicName>().is_ok();
        is_new.then(|| (1, Kind::New, bare.to_owned()))
    }

    fn setting(&self, token: &str, small: &str, next: &str) -> Option<(usize, Kind, String)> {
        let of_topics = TOPIC_SETTINGS.iter().map(|setting| setting.name);
        let of_brokers = BROKER_SETTINGS.iter().map(|known| known.setting.name);
        let mut names = of_topics
            .chain(of_brokers)
            .chain(TANIST_SETTINGS.iter().map(|setting| setting.name));
        // Also accept a word that only looks like a setting. Kafka has more settings than Tanist
        // can change, and the node then explains that to the operator.
        let looks_like_one = small
            .rsplit_once('.')
            .is_some_and(|(_, end)| next == "=" || matches!(end, "ms" | "bytes" | "enable"));
        if looks_like_one || names.any(|name| name == small) {
            return Some((1, Kind::Setting, small.to_owned()));
        }

        let has_setting = self.items.iter().any(|item| {
            matches!(
                item,
                Item::Thing(Thing {
                    kind: Kind::Setting,
                    ..
                })
            )
        });

        let is_number = small.starts_with(|letter: char| letter.is_ascii_digit());
        let is_value = has_setting
            && self.follows(&["to", "="])
            && !is_number
            && !self.memory.is_filler(small);
        if VALUES.contains(&small) {
            return Some((1, Kind::Value, small.to_owned()));
        }

        // Capitals matter in values such as `LogAppendTime`.
        is_value.then(|| (1, Kind::Value, token.to_owned()))
    }

    /// Reads a number, also with a unit: `7`, `seven`, `7d`, `7 days`, `an hour`, `50 GB`.
    fn quantity(&self, small: &str, next: &str) -> Option<(usize, Kind, String)> {
        let (digits, unit) = small.split_at_checked(
            small
                .find(|letter: char| !letter.is_ascii_digit())
                .unwrap_or(small.len()),
        )?;
        let with_unit = |value: u64, unit: &str| {
            let (kind, text) = match period_unit(unit) {
                Some(seconds) => (Kind::Period, period_text(value.checked_mul(seconds)?)),
                None if unit == "ms" && value.is_multiple_of(1000) => {
                    (Kind::Period, period_text(value / 1000))
                }
                None if unit == "ms" => (Kind::Period, format!("{value}ms")),
                None => (Kind::Size, format!("{value}{}", size_unit(unit)?)),
            };
            Some((kind, text))
        };

        let one = |value: u64| match with_unit(value, next) {
            Some((kind, text)) => (2, kind, text),
            None => (1, Kind::Number, value.to_string()),
        };
        if let Ok(value) = digits.parse() {
            return match unit {
                "" | "x" => Some(one(value)),
                unit => with_unit(value, unit).map(|(kind, text)| (1, kind, text)),
            };
        }

        if matches!(small, "a" | "an")
            || self.follows(&["last", "past"]) && period_unit(small).is_some()
        {
            let (length, unit) = if matches!(small, "a" | "an") {
                (2, next)
            } else {
                (1, small)
            };
            return with_unit(1, unit)
                .filter(|(kind, _)| *kind == Kind::Period)
                .map(|(kind, text)| (length, kind, text));
        }

        // "One of the brokers" names no number.
        let is_counted = small != "one"
            || ["replica", "partition", "copy"]
                .iter()
                .any(|noun| next.starts_with(noun));
        number_word(small).filter(|_| is_counted).map(one)
    }
}

fn number_word(word: &str) -> Option<u64> {
    const WORDS: [&str; 13] = [
        "zero", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten",
        "eleven", "twelve",
    ];
    let place = WORDS
        .iter()
        .position(|known| *known == word)
        .and_then(|place| u64::try_from(place).ok());
    place.or(match word {
        "dozen" => Some(12),
        "fifteen" => Some(15),
        "twenty" => Some(20),
        "thirty" => Some(30),
        _ => None,
    })
}

/// Returns the seconds of a unit.
fn period_unit(unit: &str) -> Option<u64> {
    Some(match unit {
        "s" | "sec" | "second" | "seconds" => 1,
        "m" | "min" | "mins" | "minute" | "minutes" => 60,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3_600,
        "d" | "day" | "days" => DAY_S,
        "w" | "week" | "weeks" => 7 * DAY_S,
        "month" | "months" => 30 * DAY_S,
        "y" | "year" | "years" => 365 * DAY_S,
        _ => return None,
    })
}

/// Returns a period in the largest unit that needs no fraction: `7d`, `36h`.
fn period_text(seconds: u64) -> String {
    let units = [(DAY_S, "d"), (3_600, "h"), (60, "m")];
    let (size, unit) = units
        .into_iter()
        .find(|(size, _)| seconds.is_multiple_of(*size))
        .unwrap_or((1, "s"));
    format!("{}{unit}", seconds / size)
}

fn size_unit(unit: &str) -> Option<&str> {
    let unit = unit.trim_end_matches("/s");
    Some(match unit {
        "kb" | "mb" | "gb" | "tb" | "kib" | "mib" | "gib" | "tib" => unit,
        "megabyte" | "megabytes" => "mb",
        "gigabyte" | "gigabytes" => "gb",
        "terabyte" | "terabytes" => "tb",
        _ => return None,
    })
}

/// Reads times of day and days: `03:12`, `3pm`, `3 pm`, `noon`, `yesterday`, `Monday`,
/// `2026-11-22`.
fn time(word: &str, next: &str, today: Date) -> Option<(usize, Kind, String)> {
    let clock = |length, hour: i8| {
        Some((
            length,
            Kind::Clock,
            Time::new(hour, 0, 0, 0).ok()?.to_string(),
        ))
    };
    let half_day = |length, digits: &str, half: &str| {
        let hour = digits
            .parse::<i8>()
            .ok()
            .filter(|hour| (1..=12).contains(hour))?
            % 12;
        clock(
            length,
            if half == "pm" {
                hour.saturating_add(12)
            } else {
                hour
            },
        )
    };

    let day: Option<Date> = match word.parse::<Day>() {
        // The known sentences contain "today" as an ordinary word.
        Ok(Day::Today) => None,
        Ok(day) => Some(day.date(today)),
        Err(_) => word.parse().ok(),
    };

    match word {
        "noon" => return clock(1, 12),
        "midnight" => return clock(1, 0),
        _ => {}
    }

    for half in ["am", "pm"] {
        if let Some(digits) = word.strip_suffix(half) {
            return half_day(1, digits, half);
        }
        if next == half {
            return half_day(2, word, half);
        }
    }

    if word.contains(':') {
        let exact = word
            .to_uppercase()
            .parse::<DateTime>()
            .ok()
            .map(|at| (1, Kind::Time, at.to_string()));
        return exact.or_else(|| Some((1, Kind::Clock, word.parse::<Time>().ok()?.to_string())));
    }

    day.map(|day| (1, Kind::Day, day.to_string()))
}

/// Combines a day with a time, and "2 hours" with "ago".
fn combine_times(items: Vec<Item>, now: DateTime) -> Vec<Item> {
    let text_of = |kind| {
        items.iter().find_map(|item| match item {
            Item::Thing(thing) if thing.kind == kind => Some(thing.text.clone()),
            _ => None,
        })
    };
    let day = text_of(Kind::Day);
    let clock = text_of(Kind::Clock);
    let mut combined: Vec<Item> = Vec::new();

    let time = |text| {
        Item::Thing(Thing {
            kind: Kind::Time,
            text,
        })
    };
    for item in items {
        let at_hour = |combined: &[Item]| {
            matches!(
                combined,
                [.., Item::Thing(Thing { kind: Kind::Time, .. }), Item::Word(at)] if at == "at"
            )
        };
        match (&item, combined.last()) {
            (
                Item::Thing(Thing {
                    kind: Kind::Clock, ..
                }),
                _,
            ) if day.is_some() => {
                // Drop the time of day and the "at" before it. The item for the day includes this
                // time.
                if combined.last() == Some(&Item::Word("at".to_owned())) {
                    combined.pop();
                }
            }
            (
                Item::Thing(Thing {
                    kind: Kind::Clock,
                    text,
                }),
                _,
            ) => combined.push(time(text.clone())),
            (
                Item::Thing(Thing {
                    kind: Kind::Day,
                    text,
                }),
                _,
            ) => {
                combined.push(time(format!(
                    "{text}T{}",
                    clock.as_deref().unwrap_or("00:00:00")
                )));
            }
            // "Yesterday at 3"
            (
                Item::Thing(Thing {
                    kind: Kind::Number,
                    text,
                }),
                _,
            ) if day.is_some() && at_hour(&combined) => {
                combined.pop();
                if let Some(Item::Thing(thing)) = combined.last_mut()
                    && let Some((day, _)) = thing.text.split_once('T')
                {
                    thing.text = format!("{day}T{text:0>2}:00:00");
                }
            }
            (
                Item::Word(ago),
                Some(Item::Thing(Thing {
                    kind: Kind::Period,
                    text,
                })),
            ) if ago == "ago" => {
                let seconds = humantime::parse_duration(text).map_or(0, |span| span.as_secs());
                let seconds = i64::try_from(seconds)
                    .unwrap_or(i64::MAX)
                    .min(1_000_000_000);
                let then = now.saturating_sub(seconds.seconds());
                let then = then.with().subsec_nanosecond(0).build().unwrap_or(then);
                combined.pop();
                combined.push(time(then.to_string()));
            }
            _ => combined.push(item),
        }
    }

    combined
}
