//! Requests as English sentences.

use std::collections::BTreeMap;
use std::time::Duration;

use super::recovery::recovery_sentence;
use crate::render::formatting::{
    count_text, duration_text, escape, full_sentence, join_and, quoted,
};
use tanist_model::basics::ids::TopicId;
use tanist_model::basics::input::TopicName;
use tanist_model::change::demotion::DemotionEnd;
use tanist_model::change::request::{BalanceGoal, ChangeRequest, PartitionCount, TopicProfile};
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::settings::people::PersonSetting;

/// Returns the request as a full sentence.
pub fn request_text(request: &ChangeRequest) -> String {
    let reason = match request {
        ChangeRequest::TanistSetting {
            reason: Some(reason),
            ..
        } => format!(" ({})", quoted(reason.text())),
        _ => String::new(),
    };
    full_sentence(&(sentence(request) + &reason))
}

/// Returns what a request does in a few words, such as "6 to 18 partitions".
pub fn request_effect(request: &ChangeRequest, metadata: &ClusterMetadata) -> String {
    let effect = match request {
        ChangeRequest::Partitions { topic, count } => partitions_effect(topic, *count, metadata),
        ChangeRequest::Replicas { topic, count, .. } => replicas_effect(topic, *count, metadata),
        ChangeRequest::Drain { broker } => Some(format!("move all replicas away from {broker}")),
        _ => None,
    };
    effect.unwrap_or_else(|| sentence(request))
}

fn partitions_effect(
    topic: &TopicName,
    count: PartitionCount,
    metadata: &ClusterMetadata,
) -> Option<String> {
    let now = metadata.partitions_of(topic_id(topic, metadata)?).count();
    let total = match count {
        PartitionCount::To(total) => usize::try_from(total).ok()?,
        PartitionCount::By(added) => now.saturating_add(usize::try_from(added).ok()?),
    };

    Some(if total > now {
        format!("{now} to {total} partitions")
    } else {
        format!("it has {} already", count_text(now, "partition"))
    })
}

/// Says how a request changes a topic's number of replicas: "2 to 3 replicas". Returns `None` if
/// the topic is unknown, or if its partitions have different numbers of replicas.
fn replicas_effect(topic: &TopicName, count: u16, metadata: &ClusterMetadata) -> Option<String> {
    let now = metadata.replication_factor(topic_id(topic, metadata)?)?;
    let wanted = count_text(usize::from(count), "replica");

    Some(if now == usize::from(count) {
        format!("it has {wanted} already")
    } else {
        format!("{now} to {wanted}")
    })
}

fn topic_id(name: &TopicName, metadata: &ClusterMetadata) -> Option<TopicId> {
    let mut topics = metadata.topics.iter();
    let (id, _) = topics.find(|(_, topic)| topic.name == name.text())?;
    Some(*id)
}

/// Returns the request in fixed words, which people approve.
fn sentence(request: &ChangeRequest) -> String {
    match request {
        ChangeRequest::Replicas { topic, count, .. } => {
            format!("set the replicas of topic {topic} to {count}")
        }
        ChangeRequest::Partitions {
            topic,
            count: PartitionCount::To(count),
        } => {
            format!("give topic {topic} {count} partitions in total")
        }
        ChangeRequest::Partitions {
            topic,
            count: PartitionCount::By(count),
        } => {
            format!("add {count} partitions to topic {topic}")
        }
        ChangeRequest::Setting {
            topic,
            name,
            value: None,
            ..
        } => format!("reset {} of topic {topic}", escape(name)),
        ChangeRequest::Setting {
            topic,
            name,
            value: Some(value),
            ..
        } => topic_setting_sentence(topic, name, value),
        ChangeRequest::BrokerSetting {
            broker,
            name,
            value,
        } => {
            let owner =
                broker.map_or_else(|| "all brokers".to_owned(), |broker| broker.to_string());
            match value {
                Some(value) => format!("set {} of {owner} to {}", escape(name), escape(value)),
                None => format!("reset {} of {owner}", escape(name)),
            }
        }
        ChangeRequest::TanistSetting { name, value, .. } => {
            tanist_setting_sentence(name, value.as_deref())
        }
        ChangeRequest::Drain { broker } => format!("drain {broker}"),
        ChangeRequest::Return { broker } => {
            format!("move the replicas back to {broker}")
        }
        ChangeRequest::Demote { brokers, end } => {
            let end = match end {
                DemotionEnd::OnRequest => " until somebody gives it back".to_owned(),
                DemotionEnd::After { lasts } => format!(" for {}", duration_text(*lasts)),
                DemotionEnd::AfterWork => " until the planned work is over".to_owned(),
            };
            format!("move the leadership away from {}{end}", join_and(brokers))
        }
        ChangeRequest::Promote { brokers } => {
            format!("move the leadership back to {}", join_and(brokers))
        }
        ChangeRequest::Balance {
            what: BalanceGoal::Leaders,
            ..
        } => "balance the leaders".to_owned(),
        ChangeRequest::Balance {
            what: BalanceGoal::Replicas,
            bytes_max: None,
        } => "balance the replicas".to_owned(),
        ChangeRequest::Balance {
            what: BalanceGoal::Replicas,
            bytes_max: Some(bytes),
        } => {
            format!("balance the replicas and move at most {}", size(*bytes))
        }
        ChangeRequest::Create {
            topic,
            partitions,
            profile,
        } => {
            let profile = match profile {
                TopicProfile::Standard => "",
                TopicProfile::Critical => "critical ",
                TopicProfile::Scratch => "scratch ",
            };
            format!("create the {profile}topic {topic} with {partitions} partitions")
        }
        // Only count the partitions. The chat has no sentence that assigns brokers to single
        // partitions.
        ChangeRequest::Reassign { replicas, .. } => {
            let partitions: usize = replicas.values().map(BTreeMap::len).sum();
            format!(
                "move {} to the listed brokers",
                count_text(partitions, "partition")
            )
        }
        ChangeRequest::Undo { change } => format!("undo {change}"),
        ChangeRequest::Recover { scope } => recovery_sentence(scope),
    }
}

fn topic_setting_sentence(topic: &TopicName, name: &str, value: &str) -> String {
    match (name, value.parse()) {
        ("retention.ms", Ok(ms)) => {
            format!(
                "keep the data of topic {topic} for {}",
                period(Duration::from_millis(ms))
            )
        }
        ("retention.ms", Err(_)) if value == "-1" => {
            format!("keep the data of topic {topic} forever")
        }
        _ => format!("set {} of topic {topic} to {}", escape(name), escape(value)),
    }
}

fn tanist_setting_sentence(name: &str, value: Option<&str>) -> String {
    match (PersonSetting::from_name(name), value) {
        (Some(PersonSetting::Role(person)), Some(role)) => {
            format!("give {} the role {}", escape(&person.0), escape(role))
        }
        (Some(PersonSetting::Token(person)), Some(_)) => {
            format!("give {} a new token", escape(&person.0))
        }
        (Some(PersonSetting::Token(person)), None) => {
            format!("revoke the token of {}", escape(&person.0))
        }
        (Some(PersonSetting::Account(person)), Some(_)) => format!(
            "bind the name {} to an account at the identity provider",
            escape(&person.0)
        ),
        (_, Some(value)) => format!("set {} of Tanist to {}", escape(name), escape(value)),
        (_, None) => format!("reset {} of Tanist", escape(name)),
    }
}

/// Returns a duration in the largest unit that needs no fraction: `7 days`, `36 hours`.
fn period(span: Duration) -> String {
    let ms = span.as_millis();
    let units = [
        (86_400_000, "day"),
        (3_600_000, "hour"),
        (60_000, "minute"),
        (1000, "second"),
        (1, "millisecond"),
    ];
    let (size, unit) = units
        .into_iter()
        .find(|(size, _)| ms.is_multiple_of(*size) && ms > 0)
        .unwrap_or((1, "millisecond"));

    let count = ms / size;
    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}

/// Returns a number of bytes in the largest unit that needs no fraction.
fn size(bytes: u64) -> String {
    let units = [
        (1_000_000_000_000, "TB"),
        (1_000_000_000, "GB"),
        (1_000_000, "MB"),
        (1_000, "kB"),
    ];
    let found = units
        .into_iter()
        .find(|(size, _)| bytes.is_multiple_of(*size) && bytes > 0);
    found.map_or_else(
        || format!("{bytes} bytes"),
        |(size, unit)| format!("{} {unit}", bytes / size),
    )
}
