//! Times and periods as people write them, for all commands, the web page and the API.
//!
//! Everything is in UTC, unless a time names its offset.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time, Weekday};
use jiff::tz::TimeZone;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::json::serde_as_text;
use super::time::millis;
use super::units::parse_duration;

const DAY_MS: u64 = 86_400_000;
const EPOCH: DateTime = jiff::civil::date(1970, 1, 1).to_datetime(Time::midnight());

const NAMED_DAYS: [(&str, Day); 9] = [
    ("today", Day::Today),
    ("yesterday", Day::Yesterday),
    ("monday", Day::Last(Weekday::Monday)),
    ("tuesday", Day::Last(Weekday::Tuesday)),
    ("wednesday", Day::Last(Weekday::Wednesday)),
    ("thursday", Day::Last(Weekday::Thursday)),
    ("friday", Day::Last(Weekday::Friday)),
    ("saturday", Day::Last(Weekday::Saturday)),
    ("sunday", Day::Last(Weekday::Sunday)),
];

/// A day in UTC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Day {
    Date(Date),
    Today,
    Yesterday,
    /// The last day with this name before today.
    Last(Weekday),
}

/// A time or a whole day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    At(Day, Time),
    WholeDay(Day),
    /// A time without a day. It means today, or yesterday if that time has not come yet today.
    TimeOfDay(Time),
    /// This long before the question.
    Ago(Duration),
}

/// A period in milliseconds since 1970 UTC. It includes both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Period {
    pub from_ms: u64,
    /// `None` if the period has no end.
    pub to_ms: Option<u64>,
}

/// Why a text is not a [`Moment`] or a [`Day`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    #[error(
        "{0:?} is not a time: write 7d, 03:12, yesterday, tuesday, 2026-11-22 or 2026-11-22T03:12 \
         (UTC)"
    )]
    NoTime(String),
    #[error("{0:?} is not a day: write today, yesterday, tuesday or 2026-11-22")]
    NoDay(String),
}

impl Day {
    /// Returns the date of this day. `today` resolves relative days such as `Yesterday`.
    pub fn date(self, today: Date) -> Date {
        // The fallback to `today` is never used in practice: only the first week of the year -9999
        // has no earlier days.
        match self {
            Self::Date(date) => date,
            Self::Today => today,
            Self::Yesterday => today.yesterday().unwrap_or(today),
            Self::Last(weekday) => today.nth_weekday(-1, weekday).unwrap_or(today),
        }
    }
}

impl Moment {
    fn exactly(at: DateTime) -> Self {
        Self::At(Day::Date(at.date()), at.time())
    }

    /// Turns a relative moment, such as "5 min ago" or "yesterday", into an absolute one, counted
    /// from `now`.
    pub fn at(self, now: DateTime) -> Self {
        match self {
            Self::At(day, time) => Self::At(Day::Date(day.date(now.date())), time),
            Self::WholeDay(day) => Self::WholeDay(Day::Date(day.date(now.date()))),
            Self::TimeOfDay(_) => self,
            Self::Ago(span) => Self::exactly(now.saturating_sub(span).max(EPOCH)),
        }
    }

    /// Returns when this begins, in milliseconds since 1970 UTC. Earlier times give 0.
    pub fn first_ms(self, now_ms: u64) -> u64 {
        let now = EPOCH.saturating_add(Duration::from_millis(now_ms));
        let (day, time) = match self {
            Self::At(day, time) => (day, time),
            Self::WholeDay(day) => (day, Time::midnight()),
            Self::TimeOfDay(time) if time <= now.time() => (Day::Today, time),
            Self::TimeOfDay(time) => (Day::Yesterday, time),
            Self::Ago(span) => return now_ms.saturating_sub(millis(span)),
        };

        let at = day.date(now.date()).to_datetime(time);
        u64::try_from(at.duration_since(EPOCH).as_millis()).unwrap_or_default()
    }
}

impl Period {
    /// Returns the period from the beginning of `since` to the end of `until`.
    pub fn between(since: Option<Moment>, until: Option<Moment>, now_ms: u64) -> Self {
        let from_ms = since.map_or(0, |since| since.first_ms(now_ms));
        let to_ms = until.map(|until| {
            let first_ms = until.first_ms(now_ms);
            match until {
                Moment::WholeDay(_) => first_ms.saturating_add(DAY_MS - 1),
                // Move the end one day later if it would come before the start. At 03:30, "04:00"
                // alone means yesterday, but "from 03:00 until 04:00" must end today.
                Moment::TimeOfDay(_) if first_ms < from_ms => first_ms.saturating_add(DAY_MS),
                _ => first_ms,
            }
        });

        Self { from_ms, to_ms }
    }

    /// Returns whether the period is over at this time.
    pub fn ends_before(self, wall_ms: u64) -> bool {
        self.to_ms.is_some_and(|to_ms| to_ms < wall_ms)
    }

    /// Returns whether some time is in both periods.
    pub fn overlaps(self, other: Self) -> bool {
        !self.ends_before(other.from_ms) && !other.ends_before(self.from_ms)
    }

    /// Returns the part of this period that is in `other`. If the two do not overlap, the result
    /// contains no time.
    #[must_use]
    pub fn within(self, other: Self) -> Self {
        Self {
            from_ms: self.from_ms.max(other.from_ms),
            to_ms: self.to_ms.into_iter().chain(other.to_ms).min(),
        }
    }

    /// Returns whether this time is in the period.
    pub fn contains(self, wall_ms: u64) -> bool {
        wall_ms >= self.from_ms && !self.ends_before(wall_ms)
    }
}

impl FromStr for Day {
    type Err = TimeError;

    fn from_str(text: &str) -> Result<Self, TimeError> {
        let small = text.trim().to_lowercase();
        let word = small.strip_prefix("last ").unwrap_or(&small);
        if let Some((_, day)) = NAMED_DAYS.iter().find(|(name, _)| *name == word) {
            return Ok(*day);
        }

        // Check the length, because jiff would also accept a date with a time, and would drop the
        // time.
        match word.parse() {
            Ok(date) if word.len() == "2026-11-22".len() => Ok(Self::Date(date)),
            _ => Err(TimeError::NoDay(text.to_owned())),
        }
    }
}

impl FromStr for Moment {
    type Err = TimeError;

    fn from_str(text: &str) -> Result<Self, TimeError> {
        // Tanist prints its times with this suffix.
        let text = text.trim().trim_end_matches("UTC").trim_end();
        let span = text.strip_suffix("ago").unwrap_or(text).trim();
        if let Ok(span) = parse_duration(span) {
            return Ok(Self::Ago(span));
        }
        if let Ok(day) = text.parse() {
            return Ok(Self::WholeDay(day));
        }
        if let Ok(at) = text.parse::<Timestamp>() {
            return Ok(Self::exactly(
                at.to_zoned_datetime(TimeZone::UTC).datetime(),
            ));
        }
        if let Some(time) = time_of_day(text) {
            return Ok(Self::TimeOfDay(time));
        }

        text.rsplit_once([' ', 'T', 't'])
            .and_then(|(day, time)| Some(Self::At(day.parse().ok()?, time_of_day(time)?)))
            .ok_or_else(|| TimeError::NoTime(text.to_owned()))
    }
}

/// Parses `03:12` or `03:12:07`. Refuses offsets and time zones, which jiff would ignore.
fn time_of_day(text: &str) -> Option<Time> {
    let text = text.trim_end_matches(['Z', 'z']);
    let is_plain = text
        .chars()
        .all(|letter| matches!(letter, '0'..='9' | ':' | '.'));
    if !is_plain || !text.contains(':') {
        return None;
    }
    text.parse().ok()
}

impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::Date(date) = self {
            return write!(f, "{date}");
        }
        let named = NAMED_DAYS.iter().find(|(_, day)| day == self);
        f.write_str(named.map_or("", |named| named.0))
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::At(Day::Date(date), time) => write!(f, "{date}T{time}"),
            Self::At(day, time) => write!(f, "{day} {time}"),
            Self::WholeDay(day) => write!(f, "{day}"),
            Self::TimeOfDay(time) => write!(f, "{time}"),
            Self::Ago(span) => write!(f, "{} ago", humantime::format_duration(*span)),
        }
    }
}

serde_as_text!(Day, Moment);

#[cfg(test)]
mod tests {
    use super::*;

    /// The present time in these tests. The day is a Monday.
    const NOW: &str = "12-28T03:30:00";

    fn ms(time: &str) -> u64 {
        let at: Timestamp = format!("2026-{time}Z").parse().unwrap();
        u64::try_from(at.as_millisecond()).unwrap()
    }

    #[test]
    fn each_way_to_write_a_time_is_understood() {
        for (text, begins) in [
            ("7d", "12-21T03:30:00"),
            ("5 min ago", "12-28T03:25:00"),
            ("03:12", "12-28T03:12:00"),
            ("03:12:55 UTC", "12-28T03:12:55"),
            ("2026-11-22 03:12:55.120 UTC", "11-22T03:12:55.12"),
            ("04:12", "12-27T04:12:00"),
            ("today", "12-28T00:00:00"),
            ("yesterday 14:00", "12-27T14:00:00"),
            ("last Tuesday", "12-22T00:00:00"),
            ("monday", "12-21T00:00:00"),
            ("2026-11-22", "11-22T00:00:00"),
            ("2026-11-22 03:12", "11-22T03:12:00"),
            ("2026-11-22T03:12:09Z", "11-22T03:12:09"),
            ("2026-11-22T01:12:09.5+02:00", "11-21T23:12:09.5"),
        ] {
            let moment: Moment = text.parse().unwrap();
            assert_eq!(moment.first_ms(ms(NOW)), ms(begins), "{text}");
            assert_eq!(moment.to_string().parse(), Ok(moment));
        }

        for text in ["", "soon", "17", "25:00", "03:12+02:00", "2026-02-30"] {
            assert!(text.parse::<Moment>().is_err(), "{text}");
        }
    }

    #[test]
    fn period_includes_its_last_day() {
        for (since, until, ends) in [
            ("tuesday", "tuesday", "12-22T23:59:59.999"),
            ("03:00", "04:00", "12-28T04:00:00"),
        ] {
            let period = Period::between(since.parse().ok(), until.parse().ok(), ms(NOW));
            assert!(period.contains(ms(ends)), "{until}");
            assert!(!period.contains(ms(ends) + 1), "{until}");
        }
    }
}
