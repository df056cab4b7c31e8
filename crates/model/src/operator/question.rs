//! Parses the questions of `tanist why`.
//!
//! The parser ignores filler words. All other words must name a topic, a partition, a broker, an
//! incident or a time.

use std::fmt;
use std::str::FromStr;

use crate::basics::ids::{BrokerId, IncidentId};
use crate::basics::input::TopicName;
use crate::basics::json::serde_as_text;
use crate::basics::moment::{Day, Moment};
use crate::basics::units::parse_duration;

/// The longest question, in bytes. A topic name can have 249.
const QUESTION_BYTES_MAX: usize = 512;

/// Words that the parser ignores, so that people can type whole sentences.
const FILLER: &str = "why who did does do was is were has have been the a an of for on over by \
    at take took taken lead leads led leader leading get got chosen become became become nothing \
    happen happened act acted moved move partition topic case incident about from to in last";

/// The parsed question. At least one of the optional fields is set.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WhyQuestion {
    /// Whether the question asks why something did *not* happen.
    pub negated: Negated,
    pub broker: Option<BrokerId>,
    pub partition: Option<NamedPartition>,
    /// If this is set, the other optional fields are not.
    pub topic: Option<TopicName>,
    pub incident: Option<IncidentId>,
    /// A time in UTC.
    pub moment: Option<Moment>,
    /// Whether `moment` was written without seconds, and so stands for a whole minute.
    pub is_whole_minute: bool,
    pub detail: Detail,
}

/// Whether the answer also shows votes, steps, scores and audit records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Detail {
    #[default]
    Short,
    Full,
}

/// Whether a question asks why something did not happen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Negated {
    #[default]
    No,
    Yes,
}

/// A partition as operators write it, for example `orders-7`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamedPartition {
    pub topic: String,
    pub number: i32,
}

/// Why a question of `tanist why` cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QuestionError {
    /// The question contains only filler words.
    #[error(
        "{0:?} names nothing to look up: ask about a partition (orders-7), a broker (b2), an \
         incident (inc-17) or a time (03:12)"
    )]
    NothingToLookUp(String),
    #[error(
        "{0:?} is neither a partition (orders-7), a broker (b2), an incident (inc-17) nor a time \
         (03:12, 2026-11-22T03:12)"
    )]
    UnknownWord(String),
    /// The question names two things of the same kind.
    #[error(
        "{0:?} is one too many: ask about one partition, one broker, one incident and one time \
         at most"
    )]
    Duplicate(String),
    #[error("{0:?} is not a time such as 03:12, 2026-11-22T03:12 (UTC) or 5 min ago")]
    NoTime(String),
    #[error("a question has at most {QUESTION_BYTES_MAX} bytes")]
    TooLong,
}

impl FromStr for WhyQuestion {
    type Err = QuestionError;

    fn from_str(text: &str) -> Result<Self, QuestionError> {
        if text.len() > QUESTION_BYTES_MAX {
            return Err(QuestionError::TooLong);
        }

        let mut question = Self::default();
        let mut date: Option<Day> = None;
        let text = question.take_time_ago(text)?;
        let mut words = text
            .split_whitespace()
            .map(|word| word.trim_matches(['?', ',', '"', '\'']));
        while let Some(word) = words.next() {
            let small = word.to_lowercase();
            match small.as_str() {
                "" => {}
                "not" => question.negated = Negated::Yes,
                "details" | "--details" => question.detail = Detail::Full,
                "broker" => {
                    let id = words.next().unwrap_or_default();
                    set_once(&mut question.broker, id.to_lowercase().parse().ok(), id)?;
                }
                // With `partition` in front, `inc-17` is a partition of a topic that is called
                // `inc`.
                "partition" => {
                    let name = words.next().unwrap_or_default();
                    set_once(&mut question.partition, name.parse().ok(), name)?;
                }
                filler if FILLER.split_whitespace().any(|word| word == filler) => {}
                _ => question.read_word(word, &mut date)?,
            }
        }

        question.add_date(date)?;
        let asks = question.broker.is_some()
            || question.partition.is_some()
            || question.incident.is_some()
            || question.moment.is_some();
        match (&question.topic, asks) {
            // A question about a topic may name nothing else. Nearly every unknown word is a valid
            // topic name, so next to another subject, such a word is more likely a mistake.
            (Some(topic), true) => Err(QuestionError::UnknownWord(topic.text().to_owned())),
            (None, false) => Err(QuestionError::NothingToLookUp(text.to_owned())),
            _ => Ok(question),
        }
    }
}

impl WhyQuestion {
    /// Returns the second that a question about a partition's leader is about, if its time begins at
    /// `at_ms`. A whole minute stands for its end, so that the answer covers that minute.
    pub fn last_second_ms(&self, at_ms: u64) -> u64 {
        if self.is_whole_minute || matches!(self.moment, Some(Moment::WholeDay(_))) {
            at_ms.saturating_add(59_000)
        } else {
            at_ms
        }
    }

    /// Returns the broker if the question is about nothing else.
    pub fn only_broker(&self) -> Option<BrokerId> {
        if self.partition.is_some() || self.moment.is_some() || self.incident.is_some() {
            return None;
        }
        self.broker
    }

    /// Returns the day if the question is about a whole day and nothing else.
    pub fn only_day(&self) -> Option<Day> {
        let has_subject =
            self.broker.is_some() || self.partition.is_some() || self.incident.is_some();
        match self.moment {
            Some(Moment::WholeDay(day)) if !has_subject => Some(day),
            _ => None,
        }
    }

    /// Reads and removes a time such as "5 min ago".
    fn take_time_ago(&mut self, text: &str) -> Result<String, QuestionError> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let Some(ago) = words
            .iter()
            .position(|word| word.trim_matches(['?', ',']).eq_ignore_ascii_case("ago"))
        else {
            return Ok(text.to_owned());
        };

        let parsed = (1..=2).rev().find_map(|length| {
            let begin = ago.checked_sub(length)?;
            let span = words.get(begin..ago)?.join(" ");
            Some((begin, parse_duration(&span).ok()?))
        });
        let (begin, span) = parsed.ok_or_else(|| QuestionError::NoTime(text.to_owned()))?;
        self.moment = Some(Moment::Ago(span));
        Ok(words
            .iter()
            .take(begin)
            .chain(words.iter().skip(ago + 1))
            .copied()
            .collect::<Vec<_>>()
            .join(" "))
    }

    /// Parses one word that is not a filler word.
    fn read_word(&mut self, word: &str, date: &mut Option<Day>) -> Result<(), QuestionError> {
        let small = word.to_lowercase();
        if let Some(digits) = small.strip_prefix('b')
            && let Ok(id) = digits.parse()
        {
            return set_once(&mut self.broker, Some(BrokerId(id)), word);
        }

        // Incidents and changes share their numbers.
        if let Some(digits) = small
            .strip_prefix("inc-")
            .or_else(|| small.strip_prefix("chg-"))
            && let Ok(id) = digits.parse()
        {
            return set_once(&mut self.incident, Some(IncidentId(id)), word);
        }

        match word.parse::<Moment>() {
            Ok(Moment::WholeDay(day)) => set_once(date, Some(day), word),
            Ok(moment) => {
                let after_hour = word.split_once(':').map(|(_, rest)| rest);
                self.is_whole_minute = after_hour.is_some_and(|rest| rest.get(2..3) != Some(":"));
                set_once(&mut self.moment, Some(moment), word)
            }
            Err(_) if word.bytes().all(|byte| byte.is_ascii_digit()) => {
                set_once(&mut self.broker, word.parse().ok(), word)
            }
            Err(_) => match word.parse().ok() {
                None if self.topic.is_none() => set_once(&mut self.topic, word.parse().ok(), word),
                partition => set_once(&mut self.partition, partition, word),
            },
        }
    }

    /// Combines a separate date with the time. A date alone means the whole day.
    fn add_date(&mut self, date: Option<Day>) -> Result<(), QuestionError> {
        let Some(date) = date else { return Ok(()) };
        self.moment = match self.moment {
            Some(Moment::At(..) | Moment::WholeDay(_) | Moment::Ago(_)) => {
                return Err(QuestionError::Duplicate(date.to_string()));
            }
            Some(Moment::TimeOfDay(time)) => Some(Moment::At(date, time)),
            None => Some(Moment::WholeDay(date)),
        };
        Ok(())
    }
}

/// Stores a value, unless the question already contains one of this kind.
fn set_once<T>(slot: &mut Option<T>, value: Option<T>, word: &str) -> Result<(), QuestionError> {
    let value = value.ok_or_else(|| QuestionError::UnknownWord(word.to_owned()))?;
    match slot.replace(value) {
        None => Ok(()),
        Some(_) => Err(QuestionError::Duplicate(word.to_owned())),
    }
}

impl FromStr for NamedPartition {
    type Err = QuestionError;

    fn from_str(text: &str) -> Result<Self, QuestionError> {
        let bad = || QuestionError::UnknownWord(text.to_owned());
        let (topic, number) = text.rsplit_once('-').ok_or_else(bad)?;
        if topic.parse::<TopicName>().is_err() || !number.bytes().all(|byte| byte.is_ascii_digit())
        {
            return Err(bad());
        }
        Ok(Self {
            topic: topic.to_owned(),
            number: number.parse().map_err(|_| bad())?,
        })
    }
}

impl fmt::Display for NamedPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.number)
    }
}

impl fmt::Display for WhyQuestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("why")?;
        if self.negated == Negated::Yes {
            f.write_str(" not")?;
        }
        if let Some(broker) = self.broker {
            write!(f, " {broker}")?;
        }
        if let Some(partition) = &self.partition {
            write!(f, " partition {partition}")?;
        }
        if let Some(topic) = &self.topic {
            write!(f, " {}", topic.text())?;
        }
        if let Some(incident) = self.incident {
            write!(f, " {incident}")?;
        }
        if let Some(moment) = self.moment {
            let moment = moment.to_string();
            match moment.strip_suffix(":00") {
                Some(minute) if self.is_whole_minute => write!(f, " {minute}")?,
                _ => write!(f, " {moment}")?,
            }
        }
        if self.detail == Detail::Full {
            f.write_str(" details")?;
        }

        Ok(())
    }
}

serde_as_text!(WhyQuestion, NamedPartition);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_time_without_seconds_covers_its_minute() {
        for (time, last_ms) in [
            ("15:19", 59_000),
            ("15:19:00", 0),
            ("2026-11-22T10:19-05:00", 59_000),
            ("2026-11-22 15:19", 59_000),
        ] {
            let question: WhyQuestion = format!("orders-0 {time}").parse().unwrap();
            assert_eq!(question.last_second_ms(0), last_ms, "{time}");
            assert_eq!(question.to_string().parse(), Ok(question));
        }
    }

    #[test]
    fn sentences_and_short_questions_give_the_same_result() {
        check("orders-7", "why partition orders-7");
        check(
            "why did broker 2 take orders-7?",
            "why b2 partition orders-7",
        );
        check("3", "why b3");
        check("topic orders", "why orders");
        check("not b3", "why not b3");
        check(
            "why not Broker 3 orders.eu-west-12",
            "why not b3 partition orders.eu-west-12",
        );

        check("why did nothing happen at 03:12", "why 03:12");
        check("2026-11-22T03:12", "why 2026-11-22T03:12");
        check("2026-11-22T03:12:09Z", "why 2026-11-22T03:12:09");
        check("2026-11-22 03:12", "why 2026-11-22T03:12");
        check("INC-17", "why inc-17");
        check("b2 last Tuesday", "why b2 tuesday");
        check("yesterday at 03:12", "why yesterday 03:12");
        check("chg-31", "why inc-31");
        check("partition inc-17", "why partition inc-17");
        check("b2-0", "why partition b2-0");
        check("b2 details", "why b2 details");
        check("inc-5 --details", "why inc-5 details");
        check(
            "who led orders-7 5 min ago?",
            "why partition orders-7 5m ago",
        );
    }

    #[test]
    fn invalid_question_error_explains_what_to_ask() {
        check_error("", "\"\" names nothing to look up");
        check_error("why not", "\"why not\" names nothing to look up");
        check_error("b1 orders", "\"orders\" is neither a partition");
        check_error("b1 b2", "\"b2\" is one too many");
        check_error("25:99", "\"25:99\" is neither");
        check_error("or\u{1b}ders-7", "\"or\\u{1b}ders-7\" is neither");
        check_error(
            "partition orders-99999999999",
            "\"orders-99999999999\" is neither",
        );
        check_error(&"x".repeat(513), "a question has at most 512 bytes");
    }

    /// Checks that `text` parses to a question that is displayed as `display`, and that `display`
    /// parses to the same question.
    fn check(text: &str, display: &str) {
        let question: WhyQuestion = text.parse().unwrap();
        assert_eq!(question.to_string(), display);
        assert_eq!(display.parse(), Ok(question));
    }

    fn check_error(text: &str, start: &str) {
        let error = text.parse::<WhyQuestion>().unwrap_err().to_string();
        assert!(error.starts_with(start), "{error}");
    }
}
