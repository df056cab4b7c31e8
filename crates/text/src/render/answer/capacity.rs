//! `tanist capacity`: first whether a disk fills up, then the disks, then the topics.

use std::time::Duration;

use tanist_model::answer::capacity::{CapacityView, DiskFilling, DiskView, TopicSize};
use tanist_model::operator::query::Traffic;

use crate::render::Style;
use crate::render::formatting::{
    bytes_text, count_text, duration_text, escape, join_commas, table, table_text, wrap,
};
use crate::{Text, actions, text};

/// A disk that is at least this full has no room for new replicas.
const FULL_PERCENT: u16 = 85;

const NOT_KNOWN_YET: &str = "not known yet";

/// The text lists at most this many topics.
const TOPICS_MAX: usize = 20;

pub(crate) fn capacity(view: &CapacityView, style: Style) -> Text {
    let mut text = wrap(&capacity_headline(view), style);
    if view.traffic != Traffic::PRESENT {
        text += &wrap(
            "Tanist does not know how much the networks and CPUs can take.",
            style,
        );
    }

    let mut disks = table(
        style,
        &["broker", "disk", "free", "will be used", "full in"],
    );
    for disk in &view.disks {
        disks.add_row([
            disk.broker.to_string(),
            bytes_text(disk.total_bytes),
            bytes_text(disk.free_bytes),
            match disk.forecast.map(|forecast| forecast.percent_then) {
                None => NOT_KNOWN_YET.to_owned(),
                Some(None) => "grows forever".to_owned(),
                Some(Some(101..)) => "more than it has".to_owned(),
                Some(Some(percent)) => format!("{percent} %"),
            },
            full_in(disk),
        ]);
    }

    let mut topics = table(
        style,
        &[
            "topic",
            "partitions",
            "size",
            "arrives",
            "kept for",
            "other own settings",
        ],
    );

    for topic in view.topics.iter().take(TOPICS_MAX) {
        topics.add_row(topic_row(topic));
    }

    let hidden = u32::try_from(view.topics.len().saturating_sub(TOPICS_MAX)).unwrap_or(u32::MAX);
    let more = match view.more_topics.saturating_add(hidden) {
        0 => String::new(),
        more => format!("and {}\n", count_text(more, "smaller topic")),
    };
    text!(
        "{}\n{}\n{}{more}",
        text,
        table_text(&disks),
        table_text(&topics)
    )
}

/// Says how long it will take until a disk is full, according to the forecast.
pub fn full_in(disk: &DiskView) -> String {
    match disk.forecast {
        None => NOT_KNOWN_YET.to_owned(),
        Some(forecast) => forecast
            .full_after
            .map_or_else(|| "never".to_owned(), duration_text),
    }
}

/// Says whether a disk fills up. Before that is known, says how full the fullest one is, and when
/// to ask again.
pub fn capacity_headline(view: &CapacityView) -> Text {
    let mut traffic = match view.traffic.times {
        1 => "At the present traffic".to_owned(),
        times => format!("At {times} times the present traffic"),
    };
    if view.traffic.new_topic_bytes_per_s > 0 {
        let bytes = bytes_text(view.traffic.new_topic_bytes_per_s);
        traffic +=
            &format!(" and with a new topic that receives {bytes}/s (3 replicas, kept for 7 days)");
    }

    let Some(first) = view.disks.first() else {
        return text!(
            "This node does not know how full the disks are: see `{}`.",
            actions::status()
        );
    };

    if !view.topics.is_empty() && !view.topics.iter().any(|topic| topic.has_known_settings) {
        return text!(
            "It is not known whether a disk fills up, because Tanist has not read how long Kafka \
             keeps the topics. That needs the DescribeConfigs permission. The fullest disk, that \
             of {}, is {} % full.",
            first.broker,
            first.used_percent()
        );
    }

    if let Some(left) = view.known_in {
        return text!(
            "{traffic}, it is {NOT_KNOWN_YET} whether a disk fills up. The fullest one, that of \
             {}, is {} % full. Ask again in {}, when Tanist has measured a whole day.",
            first.broker,
            first.used_percent(),
            duration_text(Duration::from_secs(left.as_secs().next_multiple_of(60)))
        );
    }

    let too_full = view.disks.iter().find_map(|disk| {
        let percent = disk
            .forecast?
            .percent_then
            .filter(|percent| *percent >= FULL_PERCENT)?;
        Some((disk.broker, percent))
    });
    match (first.forecast, too_full) {
        (
            Some(DiskFilling {
                full_after: Some(after),
                ..
            }),
            _,
        ) => {
            text!(
                "{traffic}, the disk of {} is full in {}.",
                first.broker,
                duration_text(after)
            )
        }
        (_, Some((broker, percent))) => {
            text!("{traffic}, the disk of {broker} will be {percent} % full.")
        }
        _ => text!("{traffic}, all disks have enough space."),
    }
}

/// Says how long Kafka keeps the records of a topic.
pub fn kept_for(topic: &TopicSize) -> String {
    match topic.retention {
        None if !topic.has_known_settings => "not known".to_owned(),
        _ if topic.is_compacted => "compacted".to_owned(),
        None => "no limit".to_owned(),
        Some(time) => duration_text(time),
    }
}

fn topic_row(topic: &TopicSize) -> [String; 6] {
    let settings = topic
        .settings
        .iter()
        .map(|(name, value)| format!("{}={}", escape(name), escape(value)));
    [
        escape(&topic.name),
        topic.partitions.to_string(),
        bytes_text(topic.bytes),
        format!("{}/s", bytes_text(topic.bytes_in_per_s)),
        kept_for(topic),
        if topic.settings.is_empty() {
            "-".to_owned()
        } else {
            join_commas(settings)
        },
    ]
}
