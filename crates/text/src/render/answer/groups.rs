//! `tanist groups`: first which consumer groups are behind and why, then the numbers.

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_model::answer::group::{
    CommitJump, Diagnosis, GroupPartition, GroupState, GroupView, GroupsView, JumpKind, LagCause,
    Member, MissingEvidence, Pace, Progress, Rates, Standing, UnwatchedGroup,
};
use tanist_model::answer::risk::Risk;

use super::risks::risk_text;
use crate::render::Style;
use crate::render::alerts::AlertText;
use crate::render::formatting::{
    count_text, duration_text, escape, full_sentence, join_and, join_commas, precise_duration_text,
    quoted, shell_word, similar_text, table, table_text, time_text, wrap,
};
use crate::{Text, actions, text};

/// The key of the alert about groups that no longer commit.
pub const GROUPS_STOPPED: &str = "groups-stopped";

/// The key of the alert about groups whose unread records Kafka deletes.
pub const GROUPS_RETENTION: &str = "groups-retention";

/// The alerts about consumer groups, by their keys.
pub type GroupAlerts = BTreeMap<&'static str, AlertText>;

/// A list or an alert explains at most this many groups.
const EXPLAINED_MAX: usize = 3;

/// A group with at least this lag is not described as "keeps up", even if it does not count as
/// behind. The text states its lag instead.
const NOTABLE_LAG: Duration = Duration::from_secs(20);

/// The headings of [`progress_cells`].
pub const PROGRESS_COLUMNS: [&str; 4] = ["Lag", "Records", "Behind since", "Pace"];

pub(crate) fn groups(view: &GroupsView, style: Style) -> Text {
    let lines = |lines: Vec<Text>| lines.iter().map(|line| wrap(line, style)).collect::<Text>();
    let now = view.read_wall_ms;
    let progress_table = |first: &[&str], rows: Vec<(Vec<String>, Progress)>| {
        if rows.is_empty() {
            return String::new();
        }

        let mut table = table(style, &[first, &PROGRESS_COLUMNS].concat());
        for (cells, progress) in rows {
            table.add_row(
                cells
                    .into_iter()
                    .chain(progress_cells(progress, now))
                    .collect::<Vec<_>>(),
            );
        }

        format!("\n{}", table_text(&table))
    };

    if let (Some(_), [group]) = (&view.query.name, view.groups.as_slice()) {
        let members = group.members.iter().map(|row| {
            (
                vec![
                    escape(&row.member.name),
                    escape(&row.member.host),
                    row.partition_count.to_string(),
                ],
                row.progress,
            )
        });

        let partitions = group
            .partitions
            .iter()
            .map(|row| (vec![row.partition.to_string(), reader(row)], row.progress));
        return lines(
            [verdict(group, now).into()]
                .into_iter()
                .chain(explanation(group, now))
                .collect(),
        ) + &progress_table(&["member", "host", "partitions"], members.collect())
            + &progress_table(&["partition", "member"], partitions.collect())
            + &lines(
                left_out(group.partition_count, group.partitions.len(), "partition")
                    .into_iter()
                    .map(Text::from)
                    .collect(),
            );
    }

    let explained = explained(view).map(|group| {
        let sentences = [verdict(group, now).into()]
            .into_iter()
            .chain(explanation(group, now));
        text!(
            "  {} Details: {}",
            Text::join(sentences, " "),
            actions::group(&group.name)
        )
    });

    let rows = view.groups.iter().map(|group| {
        (
            vec![
                escape(&group.name),
                members_text(group),
                join_commas(&group.topics),
            ],
            group.progress,
        )
    });

    lines(
        [headline(view).into()]
            .into_iter()
            .chain(explained)
            .chain(blind_spots(view).into_iter().map(Text::from))
            .collect(),
    ) + &progress_table(&["group", "members", "topics"], rows.collect())
        + &lines(
            left_out(view.count, view.groups.len(), "group")
                .into_iter()
                .map(Text::from)
                .collect(),
        )
}

/// Returns the groups that get an explanation in the list of groups: the worst ones, and a few more
/// that have lost, skipped or repeated records. The table has no column for such records.
pub fn explained(view: &GroupsView) -> impl Iterator<Item = &GroupView> {
    let has_history = |group: &GroupView| group.retention.is_some() || !group.jumps.is_empty();
    let notable = view.groups.iter().filter(|group| group.needs_explanation());
    let others = notable
        .clone()
        .skip(EXPLAINED_MAX)
        .filter(move |group| has_history(group));
    notable
        .take(EXPLAINED_MAX)
        .chain(others.take(EXPLAINED_MAX))
}

/// Says in one sentence how many groups do not keep up, and how many groups Tanist cannot judge.
pub fn headline(view: &GroupsView) -> String {
    let topics = &view.query.topics;
    let of = match topics.first() {
        Some(topic) if topics.len() == 1 => format!(" of {}", escape(topic)),
        Some(_) => " of these topics".to_owned(),
        None => String::new(),
    };
    let unknown = match view.not_known {
        0 => String::new(),
        some => format!(", and the lag of {some} is not known"),
    };

    match (view.in_trouble, view.not_known, view.count) {
        (_, _, 0) => format!("Tanist sees no consumer groups{of}."),
        (0, 0, 1) => format!("The only consumer group{of} keeps up."),
        (0, 0, 2) => format!("Both consumer groups{of} keep up."),
        (0, 0, all) => format!("All {all} consumer groups{of} keep up."),
        (0, _, 1) => format!("The lag of the only consumer group{of} is not known."),
        (0, some, all) => format!("The lag of {some} of {all} consumer groups{of} is not known."),
        (_, _, 1) => format!("The only consumer group{of} does not keep up."),
        (1, _, all) => format!("1 of {all} consumer groups{of} does not keep up{unknown}."),
        (some, _, all) => format!("{some} of {all} consumer groups{of} do not keep up{unknown}."),
    }
}

/// Says which groups Tanist cannot see, and what to do about it.
pub fn blind_spots(view: &GroupsView) -> Vec<String> {
    let mut lines = Vec::new();
    if view.denied > 0 {
        let groups = count_text(view.denied, "group");
        lines.push(format!(
            "Kafka hides {groups} from Tanist. `tanist doctor --acls` shows how to grant the \
             Describe permission on them."
        ));
    } else if let Some(problem) = view.no_offsets_topic {
        lines.push(risk_text(&Risk::NoOffsetsTopic(problem)).plain());
    } else if view.count == 0 && !view.shows_all {
        lines.push(
            "Kafka hides groups from users that lack the Describe permission on them.".to_owned(),
        );
    }

    if view.share_groups > 0 {
        lines.push(format!(
            "The cluster has {}, whose lag Tanist does not know.",
            count_text(view.share_groups, "share group")
        ));
    }

    if !view.silent_brokers.is_empty() {
        lines.push(format!(
            "Groups may be missing, because {} did not respond.",
            join_and(&view.silent_brokers)
        ));
    }

    lines
}

/// Says that a list shows only the worst `shown` of `all` rows. Returns `None` if it shows all.
pub fn left_out(all: usize, shown: usize, noun: &str) -> Option<String> {
    (shown < all).then(|| format!("These are the worst {shown} of {}.", count_text(all, noun)))
}

/// Says in one sentence whether a group is behind, and since when.
pub fn verdict(group: &GroupView, now_wall_ms: u64) -> String {
    let name = chosen_name(&group.name);
    let progress = group.progress;
    if progress.is_behind {
        let since = progress
            .behind_since_wall_ms
            .map(|since| format!(" since {}", time_text(since, now_wall_ms)));
        format!(
            "{name} is {} behind{}.",
            lag_time(progress),
            since.unwrap_or_default()
        )
    } else if group.partition_count == 0 {
        format!("{name} has not committed any offset, so its lag is not known.")
    } else if progress.is_known() && group.standing() == Standing::NotKnown {
        format!(
            "{name} has not read {}.",
            count_text(progress.lag.records, "record")
        )
    } else if group.standing() != Standing::KeepsUp {
        format!("Tanist cannot tell how far {name} is behind.")
    } else if group.state == GroupState::Empty && progress.lag.records == 0 {
        format!("{name} has no members, and no records wait for it.")
    } else if progress.lag.time >= NOTABLE_LAG {
        format!(
            "{name} has a lag of {}, too little to count as behind.",
            lag_time(progress)
        )
    } else {
        format!("{name} keeps up.")
    }
}

/// Returns the cause with its evidence, what to do, and which records were lost, skipped or
/// repeated.
pub fn explanation(group: &GroupView, now_wall_ms: u64) -> Vec<Text> {
    let mut sentences: Vec<Text> = Vec::new();
    if let Some(diagnosis) = &group.diagnosis {
        let (cause, advice) = cause_text(group, diagnosis, now_wall_ms);
        let time = diagnosis.kafka_responds_in.map(precise_duration_text);
        sentences.push(match (diagnosis.cause, time) {
            (LagCause::SlowBroker(broker), Some(time)) => {
                text!("{broker} responds in {time}; {cause}.")
            }
            (LagCause::NoCoordinator(_) | LagCause::NoLeader(_) | LagCause::CommitsRefused, _)
            | (_, None) => full_sentence(&cause).into(),
            (_, Some(time)) => text!("Kafka responds in {time}; {cause}."),
        });
        sentences.extend(advice);
    }

    sentences.extend(
        group
            .retention
            .as_ref()
            .map(|risk| match risk.lost_records {
                0 => text!(
                    "Kafka will soon delete records of {} that the group has not read.",
                    risk.topic
                ),
                lost => text!(
                    "Kafka has deleted {lost} records of {} that the group had not read.",
                    risk.topic
                ),
            }),
    );

    if !group.left_topics.is_empty() {
        sentences.push(text!(
            "It no longer reads {}, so the records there do not count.",
            join_and(&group.left_topics)
        ));
    }

    sentences.extend(group.jumps.iter().map(|jump| jump_text(jump, now_wall_ms)));
    sentences
}

fn jump_text(
    CommitJump {
        kind,
        topic,
        records,
        at_wall_ms,
    }: &CommitJump,
    now_wall_ms: u64,
) -> Text {
    let at = time_text(*at_wall_ms, now_wall_ms);
    let records = count_text(*records, "record");
    match kind {
        JumpKind::OverDeleted => {
            text!("At {at}, it went on after {records} of {topic} that Kafka had deleted unread.")
        }
        JumpKind::Forward => {
            text!(
                "At {at}, it skipped {records} of {topic}: its offsets moved while it had no \
                 members."
            )
        }
        JumpKind::Back => {
            text!("At {at}, its offsets went back, to read {records} of {topic} again.")
        }
    }
}

/// Says how to tell Kafka that a group has left a topic.
fn if_left_on_purpose(group: &GroupView, topic: &str) -> Text {
    let command = actions::command(format!(
        "kafka-consumer-groups.sh --bootstrap-server KAFKA:9092 --delete-offsets --group {} \
         --topic {topic}",
        shell_word(&group.name)
    ));
    text!(
        "If the group has left the topic on purpose, delete its offsets with `{}`.",
        command
    )
}

/// Like [`cause_text`], for a group whose diagnosis has no cause. Says which evidence is missing.
fn missing_evidence_text(
    group: &GroupView,
    diagnosis: &Diagnosis,
    missing: MissingEvidence,
) -> (String, Option<Text>) {
    let partition = &diagnosis.partition;
    let topic = &diagnosis.partition.topic;
    let not_known = |why: &str| {
        let what = if group.progress.is_behind {
            "cause"
        } else {
            "lag"
        };
        (format!("the {what} is not known, because {why}"), None)
    };

    match missing {
        MissingEvidence::TooEarly => {
            not_known("Tanist has to watch the group for some more minutes")
        }
        MissingEvidence::KafkaUnclear => not_known("Tanist cannot rule out Kafka or the network"),
        MissingEvidence::SamePace => {
            not_known("the group now reads as fast as the producers write")
        }
        MissingEvidence::MayBeTransactions => not_known(&format!(
            "the offsets that remain in {partition} can be records, or markers and aborted \
             records of transactions"
        )),
        MissingEvidence::NoCommit => (
            format!(
                "{} has never committed for {partition}, which has records",
                member_text(diagnosis)
            ),
            Some(
                "Check whether the consumer fails on its first record, or stores its offsets \
                 outside Kafka."
                    .into(),
            ),
        ),
        MissingEvidence::CommitAfterEnd => (
            format!("its commit for {partition} lies after the end of the log"),
            Some(
                "Reset its offsets. Otherwise, its consumers can skip records or read them again."
                    .into(),
            ),
        ),
        MissingEvidence::NoMemberNow => (
            format!("no member reads {topic} now"),
            Some("Its consumers may be restarting, or may assign partitions themselves.".into()),
        ),
        MissingEvidence::MayHaveLeftTopic => (
            format!(
                "no member reads {topic}, where the group has not read {}",
                count_text(diagnosis.records_in_topic, "record")
            ),
            Some(if_left_on_purpose(group, topic)),
        ),
    }
}

fn member_text(diagnosis: &Diagnosis) -> String {
    let named = |member: &Member| {
        format!(
            "member {} at {}",
            chosen_name(&member.name),
            escape(&member.host)
        )
    };
    diagnosis
        .member
        .as_ref()
        .map_or_else(|| "the group".to_owned(), named)
}

/// Returns why a group lags, as a part of a sentence, and a sentence that says what to do.
#[expect(
    clippy::too_many_lines,
    reason = "one text and one remedy for each cause"
)]
fn cause_text(
    group: &GroupView,
    diagnosis: &Diagnosis,
    now_wall_ms: u64,
) -> (String, Option<Text>) {
    let Diagnosis {
        cause,
        partition,
        rates,
        ..
    } = diagnosis;
    let time = |wall_ms| time_text(wall_ms, now_wall_ms);
    let member = member_text(diagnosis);
    let Rates {
        read_per_min,
        written_per_min,
    } = rates.unwrap_or(Rates {
        read_per_min: 0,
        written_per_min: 0,
    });

    let lowest_per_min = match diagnosis.cause {
        LagCause::MoreTraffic { before_per_min } => read_per_min.min(before_per_min),
        _ => read_per_min.min(written_per_min),
    };
    let rate_text = |per_min| rate_in_unit_of(lowest_per_min, per_min);
    let read = rate_text(read_per_min);
    let written = rate_text(written_per_min);
    let speeds = format!("reads {read} from {partition}, and the producers write {written}");
    let see_status = text!("See `{}`.", actions::status());

    let (text, advice): (String, Text) = match *cause {
        LagCause::NoCoordinator(Some(broker)) => (
            format!("its coordinator {broker} does not respond"),
            see_status,
        ),
        LagCause::NoCoordinator(None) => (
            "its partition of __consumer_offsets has no leader".to_owned(),
            see_status,
        ),
        LagCause::CommitsRefused => (
            "Kafka refuses its commits, because __consumer_offsets lacks in-sync replicas"
                .to_owned(),
            see_status,
        ),
        LagCause::NoLeader(Some(broker)) => (
            format!("{broker} leads {partition} and does not respond"),
            see_status,
        ),
        LagCause::NoLeader(None) => (
            format!("its partition {partition} has no leader"),
            see_status,
        ),
        LagCause::SlowBroker(_) => (
            "only the partitions of this broker are behind".to_owned(),
            "Check the broker's CPU, disks and network.".into(),
        ),
        LagCause::OpenTransaction => (
            format!("the group waits for a producer's open transaction in {partition}"),
            text!(
                "Kafka's tool {} finds the producer.",
                actions::command("kafka-transactions.sh")
            ),
        ),
        LagCause::NoMembers {
            since_wall_ms: Some(since),
        } => (
            format!("the group has had no members since {}", time(since)),
            "Start its consumers.".into(),
        ),
        LagCause::NoMembers {
            since_wall_ms: None,
        } => (
            "the group has no members".to_owned(),
            "Check whether its consumers run. Those that assign partitions themselves, as in \
             Flink, are never members."
                .into(),
        ),
        LagCause::NoReader { since_wall_ms } => (
            format!(
                "no member has read {} since {}",
                partition.topic,
                time(since_wall_ms)
            ),
            text!(
                "Start the consumer of this topic, which has {} to read. {}",
                count_text(diagnosis.records_in_topic, "record"),
                if_left_on_purpose(group, &partition.topic)
            ),
        ),
        LagCause::CrashLoop => (
            "the group's consumers keep restarting".to_owned(),
            "Read the log of one that has ended: it may fail on a record, or run out of memory."
                .into(),
        ),
        LagCause::Rebalances => (
            "the group keeps rebalancing".to_owned(),
            "Check whether its consumers restart, or need longer than max.poll.interval.ms.".into(),
        ),
        LagCause::StuckMember { since_wall_ms } => (
            format!("{member} has not committed since {}", time(since_wall_ms)),
            "Read the consumer's log.".into(),
        ),
        LagCause::StuckPartition { since_wall_ms } => (
            format!(
                "{member} commits for other partitions, but not for {partition} since {}",
                time(since_wall_ms)
            ),
            "Check whether the consumer has paused the partition, or fails on a record.".into(),
        ),
        LagCause::HotPartition => (
            format!(
                "{partition} receives far more than the other partitions: {written}, of which \
                 {member} reads {read}"
            ),
            "Check the keys that the producers use.".into(),
        ),
        LagCause::MoreTraffic { before_per_min } => (
            format!(
                "the producers write {written} to {partition} instead of {}, and {member} reads \
                 {read}",
                rate_text(before_per_min)
            ),
            "If this lasts, add consumers.".into(),
        ),
        LagCause::SlowMember => (
            format!("the other members keep up, but {member} {speeds}"),
            "Check this consumer's host, its log and its quota.".into(),
        ),
        LagCause::SlowConsumers => (
            format!("the group {speeds}"),
            "Check what the consumers wait for and their quota, or add consumers.".into(),
        ),
        LagCause::OffsetsReset => return ("the group's offsets were reset".to_owned(), None),
        LagCause::CatchingUp => return (format!("the group is catching up: it {speeds}"), None),
        LagCause::Unknown(missing) => return missing_evidence_text(group, diagnosis, missing),
    };

    (text, Some(advice))
}

/// Returns the rate `per_min` in records per minute or per second. The lowest rate in the sentence
/// decides the unit, so that all its rates have the same unit and are easy to compare.
fn rate_in_unit_of(lowest_per_min: u64, per_min: u64) -> String {
    if lowest_per_min < 600 {
        format!("{per_min} records/min")
    } else {
        format!("{} records/s", per_min / 60)
    }
}

/// Returns a lag as text. From one minute on, the seconds are left out, because a lag is only an
/// estimate.
pub(crate) fn coarse_time(lag: Duration) -> String {
    match lag.as_secs() {
        seconds @ 0..60 => format!("{seconds} s"),
        seconds => duration_text(Duration::from_mins(seconds / 60)),
    }
}

fn lag_time(progress: Progress) -> String {
    let time = coarse_time(progress.lag.time);
    if progress.is_lower_bound {
        format!("at least {time}")
    } else {
        time
    }
}

/// Returns the cells of [`PROGRESS_COLUMNS`].
pub fn progress_cells(progress: Progress, now_wall_ms: u64) -> [String; 4] {
    let since = match progress.behind_since_wall_ms {
        Some(since) => time_text(since, now_wall_ms),
        None if progress.is_behind => "unknown".to_owned(),
        None => "-".to_owned(),
    };
    let pace = progress
        .rates
        .map_or("not known yet", |rates| match rates.pace() {
            Pace::Slower | Pace::Same if rates.read_per_min == 0 && progress.is_behind => {
                "stands still"
            }
            Pace::Same if rates.written_per_min == 0 => "no new records",
            Pace::Slower => "slower than producers",
            Pace::Same => "as fast as producers",
            Pace::Faster => "faster than producers",
        });

    let (time, records) = match progress.lag.records {
        records if progress.is_known() => (lag_time(progress), records.to_string()),
        0 => ("unknown".to_owned(), "unknown".to_owned()),
        records => ("unknown".to_owned(), format!("at least {records}")),
    };
    [time, records, since, pace.to_owned()]
}

/// Returns the number of members, such as "3", "3, rebalancing" or "unknown".
pub fn members_text(group: &GroupView) -> String {
    let count = group
        .member_count
        .map_or_else(|| "unknown".to_owned(), |count| count.to_string());
    if group.state == GroupState::Rebalancing {
        format!("{count}, rebalancing")
    } else {
        count
    }
}

/// Names the group member that reads a partition. Also says if the group has never committed an
/// offset for the partition, or no longer subscribes to its topic.
pub fn reader(row: &GroupPartition) -> String {
    match (row.member.as_deref(), row.committed) {
        (Some(member), Some(_)) => escape(member),
        (Some(member), None) => format!("{}, never committed", escape(member)),
        (None, None) => "never committed".to_owned(),
        (None, Some(_)) if row.is_subscribed => "-".to_owned(),
        (None, Some(_)) => "no longer subscribed".to_owned(),
    }
}

/// Makes a name safe to show that a Kafka client has chosen, such as a group ID. An unusual name is
/// quoted and loses its square brackets, so that no part of it looks like Tanist's own words or
/// like a link in a chat program.
fn chosen_name(name: &str) -> String {
    if shell_word(name) == name {
        name.to_owned()
    } else {
        quoted(&name.replace('[', "(").replace(']', ")"))
    }
}

pub(crate) fn unwatched(name: &str, kind: UnwatchedGroup) -> Text {
    let group = chosen_name(name);
    match kind {
        UnwatchedGroup::Share => text!(
            "{group} is a share group, so Tanist does not know its lag. Ask Kafka: {}",
            actions::command(format!(
                "kafka-share-groups.sh --bootstrap-server KAFKA:9092 --describe --group {}",
                shell_word(name)
            ))
        ),
        UnwatchedGroup::NoConsumers => text!(
            "{group} is not a consumer group, so it has no lag. Kafka Connect and Schema Registry \
             use such groups to coordinate their workers."
        ),
    }
}

pub(crate) fn not_found(name: &str, similar: &[String]) -> String {
    format!(
        "Tanist sees no consumer group {}. It may have been deleted, or Tanist may lack the \
         Describe permission on it.{}",
        escape(name),
        similar_text(similar)
    )
}

/// Describes the groups that have stopped, if there are any. The text has no numbers that change
/// with each reading.
pub fn groups_stopped(groups: &[&GroupView], now_wall_ms: u64) -> Option<AlertText> {
    let title = match groups {
        [] => return None,
        [group] => format!(
            "the consumer group {} has stopped",
            chosen_name(&group.name)
        ),
        _ => format!("{} consumer groups have stopped", groups.len()),
    };
    let detail = |group: &&GroupView| {
        let cause = match &group.diagnosis {
            Some(
                found @ Diagnosis {
                    cause:
                        LagCause::NoMembers { .. }
                        | LagCause::NoReader { .. }
                        | LagCause::CrashLoop
                        | LagCause::StuckMember { .. },
                    ..
                },
            ) => cause_text(group, found, now_wall_ms).0,
            _ => "a partition has unread records, but no commits".to_owned(),
        };

        text!(
            "{}: {cause}. Details: {}",
            chosen_name(&group.name),
            actions::group(&group.name)
        )
    };

    Some(AlertText::new(
        title,
        groups.iter().take(EXPLAINED_MAX).map(detail).collect(),
    ))
}

/// Describes the groups whose unread records Kafka deletes, if there are any.
pub fn groups_lose_records(groups: &[&GroupView]) -> Option<AlertText> {
    let has_lost = groups.iter().any(|group| {
        group
            .retention
            .as_ref()
            .is_some_and(|risk| risk.lost_records > 0)
    });
    let deletes = if has_lost {
        "deletes"
    } else {
        "will soon delete"
    };

    let title = match groups {
        [] => return None,
        [group] => format!(
            "Kafka {deletes} records that the consumer group {} has not read",
            chosen_name(&group.name)
        ),
        _ => format!(
            "Kafka {deletes} records that {} consumer groups have not read",
            groups.len()
        ),
    };

    let detail = |group: &&GroupView| {
        let name = chosen_name(&group.name);
        let topic = &group.retention.as_ref()?.topic;
        Some(text!(
            "Raise the retention of {topic} until {name} has caught up. Details: {}",
            actions::group(&group.name)
        ))
    };
    Some(AlertText::new(
        title,
        groups
            .iter()
            .take(EXPLAINED_MAX)
            .filter_map(detail)
            .collect(),
    ))
}

#[cfg(test)]
mod tests {
    #[test]
    fn name_with_a_command_or_link_stays_inside_its_quotes() {
        assert_eq!(super::chosen_name("billing-2"), "billing-2");
        assert_eq!(
            super::chosen_name(r#"[a](b)": tanist resume;"#),
            r#""(a)(b)': tanist resume;""#
        );
    }
}
