//! The topics of a scenario, and how its commands name them and their partitions.

use std::fmt;
use std::time::Duration;

use crate::kafka::spec::{Bursts, Traffic};
use tanist_model::basics::input::TopicName;
use tanist_text::render::formatting::count_text;

use super::command::Span;
use super::settings::within;

/// The name of the only topic in a scenario without `topic` lines.
const DEFAULT_NAME: &str = "orders";

pub(super) const PARTITIONS_MAX: u32 = 400_000;
const COUNT_MAX: u64 = 20_000;

pub(super) const TOPIC_KEYS: [&str; 8] = [
    "partitions",
    "replication",
    "min-isr",
    "writes",
    "writes-one",
    "busy",
    "bursts",
    "count",
];

/// The arguments of a `topic` line. `world` has the same keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSettings {
    pub name: String,
    pub partitions: u32,
    pub replication: u16,
    /// `min.insync.replicas`. `None` means the default, which is 2.
    pub min_isr: Option<u16>,
    pub traffic: Traffic,
    /// How many topics with these settings the world has. Commands can name only the first of them.
    pub count: u32,
}

impl Default for TopicSettings {
    fn default() -> Self {
        Self {
            name: DEFAULT_NAME.to_owned(),
            partitions: 6,
            replication: 3,
            min_isr: None,
            traffic: Traffic::default(),
            count: 1,
        }
    }
}

impl TopicSettings {
    /// Returns how a command names this topic.
    pub(crate) fn choice(&self) -> TopicChoice {
        self.name
            .parse()
            .map_or(TopicChoice::Only, TopicChoice::Named)
    }

    /// Describes the topic, as in `6 partitions of orders`.
    pub(super) fn describe(&self) -> String {
        let partitions = count_text(self.partitions, "partition");
        match self.count {
            1 => format!("{partitions} of {}", self.name),
            count => format!("{partitions} in each of {count} topics like {}", self.name),
        }
    }

    /// Returns the additional topics that the key `count` creates. For `logs` with `count=3`, these
    /// are `logs.2` and `logs.3`.
    pub(super) fn repetitions(&self) -> impl Iterator<Item = Self> {
        (2..=self.count).map(|number| Self {
            name: format!("{}.{number}", self.name),
            ..self.clone()
        })
    }

    /// Parses one `key=value`. Errors: what was expected instead.
    pub(super) fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        match key {
            "partitions" => self.partitions = within(value, 1, PARTITIONS_MAX.into())?,
            "replication" => self.replication = within(value, 1, 9)?,
            "min-isr" => self.min_isr = Some(within(value, 1, 9)?),
            "count" => self.count = within(value, 1, COUNT_MAX)?,
            _ if TOPIC_KEYS.contains(&key) => set_traffic_key(&mut self.traffic, key, value)?,
            _ => return Err(format!("one of {}", TOPIC_KEYS.join(", "))),
        }

        Ok(())
    }

    /// Writes the keys for partitions and replicas, each after a space.
    pub(super) fn write_layout(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            " partitions={} replication={}",
            self.partitions, self.replication
        )?;
        if let Some(least) = self.min_isr {
            write!(f, " min-isr={least}")?;
        }
        if self.count > 1 {
            write!(f, " count={}", self.count)?;
        }

        Ok(())
    }
}

/// Parses one `key=value` of traffic. Errors: what was expected instead.
pub(super) fn set_traffic_key(traffic: &mut Traffic, key: &str, value: &str) -> Result<(), String> {
    match key {
        "writes" => traffic.rate.acks_all_per_s = within(value, 0, 1_000_000)?,
        "writes-one" => traffic.rate.acks_one_per_s = within(value, 0, 1_000_000)?,
        "busy" => traffic.busy = Some(within(value, 1, 1_000_000)?),
        "bursts" => {
            let expected = "the length of a burst and a longer period, such as bursts=2s/10s";
            traffic.bursts = Some(parse_bursts(value).ok_or(expected)?);
        }
        _ => return Err("one of writes, writes-one, busy, bursts".to_owned()),
    }

    Ok(())
}

fn parse_bursts(value: &str) -> Option<Bursts> {
    let (length, period) = value.split_once('/')?;
    let length = humantime::parse_duration(length).ok()?;
    let period = humantime::parse_duration(period).ok()?;

    let is_valid = length >= Duration::from_millis(1) && length < period;
    is_valid.then_some(Bursts { length, period })
}

/// Writes the keys of `traffic` that differ from `default`, each after a space.
pub(super) fn write_traffic(
    f: &mut fmt::Formatter<'_>,
    traffic: Traffic,
    default: Traffic,
) -> fmt::Result {
    if traffic.rate.acks_all_per_s != default.rate.acks_all_per_s {
        write!(f, " writes={}", traffic.rate.acks_all_per_s)?;
    }
    if traffic.rate.acks_one_per_s != default.rate.acks_one_per_s {
        write!(f, " writes-one={}", traffic.rate.acks_one_per_s)?;
    }
    if let Some(busy) = traffic.busy {
        write!(f, " busy={busy}")?;
    }
    if let Some(bursts) = traffic.bursts {
        write!(f, " bursts={}/{}", Span(bursts.length), Span(bursts.period))?;
    }

    Ok(())
}

/// The topic of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TopicChoice {
    /// The command names no topic, because the world has only one.
    Only,
    Named(TopicName),
}

impl TopicChoice {
    /// Returns whether this is the topic with that name.
    pub(super) fn matches(&self, name: &str) -> bool {
        match self {
            Self::Only => true,
            Self::Named(own) => own.to_string() == name,
        }
    }
}

/// Writes a space and the name, or nothing if there is none.
impl fmt::Display for TopicChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Only => Ok(()),
            Self::Named(name) => write!(f, " {name}"),
        }
    }
}

/// A partition as a command names it: `orders-3`, or `p3` in a scenario without `topic` lines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionName {
    pub topic: TopicChoice,
    pub number: u32,
}

impl PartitionName {
    /// Returns a partition of a world with one topic.
    pub fn of_only_topic(number: u32) -> Self {
        Self {
            topic: TopicChoice::Only,
            number,
        }
    }
}

impl fmt::Display for PartitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.topic {
            TopicChoice::Only => write!(f, "p{}", self.number),
            TopicChoice::Named(name) => write!(f, "{name}-{}", self.number),
        }
    }
}
