//! What people can search for in the audit log.

use jiff::civil::DateTime;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::{BrokerId, ChangeId, IdError, IncidentId, RecordIndex};
use crate::basics::input::TopicName;
use crate::basics::moment::{Day, Moment, Period};

/// How many records a list has, unless the search names a limit.
const LISTED_RECORDS: u32 = 50;

/// One answer has at most this many records.
const LISTED_RECORDS_MAX: u32 = 1000;

/// Which records of the audit log to list. Every field that is set must match.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema, clap::Args)]
#[serde(default, deny_unknown_fields)]
pub struct AuditSearch {
    /// List only this day (UTC), for example yesterday, tuesday or 2026-11-22
    #[arg(long, value_name = "DAY")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on: Option<Day>,
    /// Go back this far, for example 7d, tuesday or 2026-11-22T03:12 (UTC)
    #[arg(long, value_name = "TIME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Moment>,
    /// End at this time, or with this day (UTC)
    #[arg(long, value_name = "TIME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Moment>,
    /// List only what this person did
    #[arg(long, value_name = "NAME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub person: Option<String>,
    /// List only the incidents, changes and maintenance that involve this broker
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker: Option<BrokerId>,
    /// List only the incidents and changes that involve this topic
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<TopicName>,
    /// List only the records of this incident or change, such as inc-17 or chg-31
    #[arg(long, value_name = "ID", value_parser = incident_or_change)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incident: Option<IncidentId>,
    /// List only this kind of record, such as opened, decided, approved, outcome or alert
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// List only records that contain this text, in upper or lower case, also routine ones
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Also list routine records, such as elections of the trio leader
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
    /// List at most this many records instead of 50
    #[arg(long = "last", value_name = "COUNT")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=200))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// Begin with this record instead of listing the newest
    #[arg(long, value_name = "NUMBER")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<RecordIndex>,
    /// End with this record
    #[arg(long, value_name = "NUMBER")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<RecordIndex>,
}

/// Parses `inc-17` or `chg-31`. Incidents and changes share their numbers.
pub fn incident_or_change(text: &str) -> Result<IncidentId, IdError> {
    text.parse()
        .or_else(|error| text.parse().map(|ChangeId(id)| id).map_err(|_| error))
}

impl AuditSearch {
    /// Returns a search for the newest records, including routine ones.
    pub fn newest(limit: u32) -> Self {
        Self {
            limit: Some(limit),
            all: true,
            ..Self::default()
        }
    }

    /// Returns the first search of an export, which goes from the oldest match to the newest.
    pub fn for_export(self) -> Self {
        Self {
            limit: Some(LISTED_RECORDS_MAX),
            from: self.from.or(Some(RecordIndex(1))),
            ..self
        }
    }

    /// Returns the search for the next page of results. `index` is the first record that this
    /// search has not looked at.
    pub fn continued_at(&self, index: RecordIndex) -> Self {
        let mut next = self.clone();
        if self.from.is_some() {
            next.from = Some(index);
        } else {
            next.to = Some(index);
        }
        next
    }

    /// Returns how many records the answer may have.
    pub fn records_max(&self) -> usize {
        let limit = self
            .limit
            .unwrap_or(LISTED_RECORDS)
            .clamp(1, LISTED_RECORDS_MAX);
        usize::try_from(limit).unwrap_or(usize::MAX)
    }

    /// Returns the period, or `None` if the search names no time. With a day, a time of day means
    /// that time on this day.
    pub fn period(&self, now_ms: u64) -> Option<Period> {
        let Some(day) = self.on else {
            let has_time = self.since.is_some() || self.until.is_some();
            return has_time.then(|| Period::between(self.since, self.until, now_ms));
        };

        let on_day = |moment| match moment {
            Moment::TimeOfDay(time) => Moment::At(day, time),
            other => other,
        };
        let times = Period::between(self.since.map(on_day), self.until.map(on_day), now_ms);
        let whole_day = Some(Moment::WholeDay(day));
        Some(times.within(Period::between(whole_day, whole_day, now_ms)))
    }

    /// Returns whether the node may have to read far more records than it lists.
    pub fn can_be_slow(&self) -> bool {
        let fast = Self {
            incident: self.incident,
            all: self.all,
            limit: self.limit,
            from: self.from,
            to: self.to,
            ..Self::default()
        };
        *self != fast
    }

    /// Turns relative times, such as "7d" and "yesterday", into absolute ones. The period then
    /// stays the same when the search continues on its next page.
    pub(super) fn fix_times(&mut self, now: DateTime) {
        self.on = self.on.map(|day| Day::Date(day.date(now.date())));
        self.since = self.since.map(|since| since.at(now));
        self.until = self.until.map(|until| until.at(now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn day_and_times_are_combined() {
        const MINUTE_MS: u64 = 60_000;
        const DAY_MS: u64 = 1440 * MINUTE_MS;
        let period = |since: &str, until: &str| {
            let search = AuditSearch {
                on: "1970-01-02".parse().ok(),
                since: since.parse().ok(),
                until: until.parse().ok(),
                ..AuditSearch::default()
            };
            let Period { from_ms, to_ms } = search.period(9 * DAY_MS).unwrap();
            (from_ms - DAY_MS, to_ms.unwrap() - DAY_MS)
        };

        assert_eq!(period("", ""), (0, DAY_MS - 1));
        assert_eq!(period("00:30", "00:31"), (30 * MINUTE_MS, 31 * MINUTE_MS));
        assert_eq!(period("00:30", ""), (30 * MINUTE_MS, DAY_MS - 1));
        assert_eq!(period("9d", "00:31"), (0, 31 * MINUTE_MS));
    }
}
