//! Durations, times, partition lists and tables as text; escaping and line breaks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use comfy_table::presets::NOTHING;
use comfy_table::{ContentArrangement, Table};
use jiff::Timestamp;

use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::{PartitionId, TopicId};
use tanist_model::basics::input::Reason;
use tanist_model::kafka::metadata::{ClusterMetadata, NamedPartitions, PartitionSet};

use super::Style;
use crate::{Part, Text, ToText};

/// One line names at most this many ranges of partitions and counts the rest.
const PARTITION_RANGES_MAX: usize = 8;

/// Escapes characters that could control a terminal, or that hide or reorder text.
pub fn escape(text: &str) -> String {
    let hidden = |letter: char| {
        letter.is_control()
            || matches!(
                letter,
                '\u{200b}'..='\u{200f}'
                    | '\u{2028}'..='\u{202e}'
                    | '\u{2060}'..='\u{2069}'
                    | '\u{feff}'
            )
    };
    text.chars().fold(String::new(), |mut safe, letter| {
        if hidden(letter) {
            safe.extend(letter.escape_unicode());
        } else {
            safe.push(letter);
        }
        safe
    })
}

/// Puts a person's words in double quotes, to set them apart from Tanist's. Double quotes inside
/// become single ones.
pub(super) fn quoted(text: &str) -> String {
    format!("\"{}\"", escape(text).replace('"', "'"))
}

/// Returns a colon and the reason that a person has given, or nothing.
pub(super) fn reason_suffix(reason: Option<&Reason>) -> String {
    reason
        .map(|reason| format!(": {}", quoted(reason.text())))
        .unwrap_or_default()
}

/// Quotes a text for the shell if necessary. Racks and users can have any name.
pub fn shell_word(text: &str) -> String {
    let is_plain = text
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || ":.,/_-".contains(letter));
    if is_plain {
        text.to_owned()
    } else {
        format!("'{}'", escape(text).replace('\'', "'\\''"))
    }
}

/// Turns a part of a sentence into a sentence.
pub fn full_sentence(text: &str) -> String {
    if text.is_empty() {
        String::new()
    } else {
        capitalized(text) + "."
    }
}

/// Puts a command at the end of a text into backticks, so that a full stop is not copied with it.
pub(super) fn quote_final_command(text: Text) -> Text {
    let [before @ .., command @ Part::Action(_)] = text.parts() else {
        return text;
    };

    let mut quoted = Text::default();
    for part in before {
        quoted.push_part(part.clone());
    }
    quoted.push("`");
    quoted.push_part(command.clone());
    quoted.push("`");
    quoted
}

/// Like [`full_sentence`], for a text with actions.
pub fn as_sentence(text: &Text) -> Text {
    if text.is_empty() {
        Text::default()
    } else {
        text.map_start(capitalized) + "."
    }
}

/// Begins a sentence with a capital letter. Names such as b3 and n1 stay as they are.
pub(super) fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    match (letters.next(), text.chars().nth(1)) {
        (Some(first), second) if !second.is_some_and(|second| second.is_ascii_digit()) => {
            first.to_uppercase().chain(letters).collect()
        }
        _ => text.to_owned(),
    }
}

/// Returns a duration in one or two units, without a second unit that is zero.
pub fn duration_text(span: Duration) -> String {
    let two_units = |whole: u64, unit: &str, rest: u64, smaller: &str| {
        if rest == 0 {
            format!("{whole} {unit}")
        } else {
            format!("{whole} {unit} {rest} {smaller}")
        }
    };
    let ms = span.as_millis();
    let s = span.as_secs();

    match ms {
        0..1000 => format!("{ms} ms"),
        1000..60_000 if ms.is_multiple_of(1000) => format!("{s} s"),
        1000..10_000 => format!("{s}.{:02} s", ms % 1000 / 10),
        10_000..60_000 => format!("{s}.{} s", ms % 1000 / 100),
        60_000..3_600_000 => two_units(s / 60, "min", s % 60, "s"),
        3_600_000..86_400_000 => two_units(s / 3600, "h", s / 60 % 60, "min"),
        _ => two_units(s / 86_400, "d", s / 3600 % 24, "h"),
    }
}

/// Returns a time in UTC, with the date unless it is today.
pub fn time_text(wall_ms: u64, now_wall_ms: u64) -> String {
    const DAY_MS: u64 = 86_400_000;
    let text = utc_text(wall_ms);
    match text.split_once([' ', '.']) {
        Some((_, time)) if wall_ms / DAY_MS == now_wall_ms / DAY_MS => {
            format!("{} UTC", time.get(..8).unwrap_or(time))
        }
        _ => format!("{} UTC", text.get(..16).unwrap_or(&text)),
    }
}

/// Like [`duration_text`], but with one decimal below 10 ms.
pub(super) fn precise_duration_text(span: Duration) -> String {
    let us = span.as_micros();
    if us < 10_000 {
        format!("{}.{} ms", us / 1000, us % 1000 / 100)
    } else {
        duration_text(span)
    }
}

/// Returns a number of bytes in decimal units, as disk vendors and `df -H` do.
pub fn bytes_text(bytes: u64) -> String {
    const GB: u64 = 1_000_000_000;
    match bytes {
        0..1_000_000 => format!("{} kB", bytes / 1000),
        1_000_000..GB => format!("{} MB", bytes / 1_000_000),
        GB..10_000_000_000 => format!("{}.{} GB", bytes / GB, bytes % GB / 100_000_000),
        10_000_000_000..10_000_000_000_000 => format!("{} GB", bytes / GB),
        _ => format!("{} TB", bytes / (1000 * GB)),
    }
}

/// Returns a wall-clock time in UTC with milliseconds.
pub(super) fn utc_text(ms: u64) -> String {
    let at = i64::try_from(ms)
        .ok()
        .and_then(|ms| Timestamp::from_millisecond(ms).ok());
    at.map_or_else(
        || format!("{ms} ms after 1970"),
        |at| at.strftime("%Y-%m-%d %H:%M:%S%.3f").to_string(),
    )
}

/// Returns a wall-clock time in UTC without milliseconds.
pub(super) fn utc_seconds(wall_ms: u64) -> String {
    let text = utc_text(wall_ms);
    text.split('.').next().unwrap_or_default().to_owned()
}

/// Returns a wall-clock time in UTC without seconds.
pub(super) fn utc_minute_text(ms: u64) -> String {
    utc_text(ms)
        .chars()
        .take("2026-12-21 03:12".len())
        .collect()
}

/// Returns a number with its noun: "1 broker", "2 brokers".
pub fn count_text(number: impl TryInto<u64>, noun: &str) -> String {
    match number.try_into().unwrap_or(u64::MAX) {
        1 => format!("1 {noun}"),
        several => format!("{several} {noun}s"),
    }
}

/// Joins items as "a, b and c".
pub fn join_and<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    match items.split_last() {
        None => String::new(),
        Some((last, [])) => last.clone(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
    }
}

/// Joins items with commas.
pub fn join_commas<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    items
        .into_iter()
        .map(|item| item.to_string())
        .collect::<Vec<_>>()
        .join(", ")
}

/// Returns a space and a sentence that suggests these names, or nothing if there are none.
pub(super) fn similar_text(names: &[String]) -> String {
    match names {
        [] => String::new(),
        names => format!(
            " Similar names: {}.",
            join_commas(names.iter().map(|name| escape(name)))
        ),
    }
}

/// Joins whole sentences with semicolons.
pub(super) fn join_sentences(items: impl IntoIterator<Item = String>) -> String {
    items.into_iter().collect::<Vec<_>>().join("; ")
}

/// Returns lines that have no actions.
pub(super) fn texts(lines: impl IntoIterator<Item = String>) -> Vec<Text> {
    lines.into_iter().map(Text::from).collect()
}

/// Topic names by ID, for naming partitions in texts. The names are escaped on output. The default
/// value knows no names, so it writes "3 partitions" instead of listing them.
#[derive(Debug, Default, Clone)]
pub struct TopicNames {
    names: BTreeMap<TopicId, String>,
    naming: Naming,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Naming {
    /// "3 partitions", because the ID of a topic tells a person nothing.
    #[default]
    CountOnly,
    NumberOnly,
    WithTopic,
    /// Like `WithTopic` for a few partitions, and "148 partitions of orders and clicks" for more.
    Brief,
}

/// A brief text names at most this many partitions, or else this many topics.
pub(super) const BRIEF_NAMES_MAX: usize = 3;

impl TopicNames {
    /// Makes long lists short enough for a sentence.
    pub(super) fn brief(mut self) -> Self {
        if self.naming == Naming::WithTopic {
            self.naming = Naming::Brief;
        }
        self
    }

    pub(super) fn is_brief(&self) -> bool {
        self.naming == Naming::Brief
    }

    /// Returns whether a brief text counts this many partitions instead of naming them.
    pub(super) fn shortens(&self, partitions: usize) -> bool {
        self.naming == Naming::Brief && partitions > BRIEF_NAMES_MAX
    }

    fn brief_partitions(&self, partitions: &PartitionSet) -> String {
        let has_names = partitions
            .iter()
            .all(|id| self.names.contains_key(&id.topic));
        if has_names && (1..=BRIEF_NAMES_MAX).contains(&partitions.len()) {
            return join_and(partitions.iter().map(|id| self.partition(&id)));
        }

        let count = count_text(partitions.len(), "partition");
        let topics: BTreeSet<TopicId> = partitions.iter().map(|id| id.topic).collect();
        let mut names: Vec<&String> = topics.iter().filter_map(|id| self.names.get(id)).collect();
        if names.is_empty() {
            return count;
        }

        // People look for their own topics before Kafka's internal ones.
        names.sort_by_key(|name| (name.starts_with('_'), *name));
        names.truncate(BRIEF_NAMES_MAX);
        let mut parts: Vec<String> = names.iter().map(|name| escape(name)).collect();
        if topics.len() > names.len() {
            parts.push(count_text(topics.len() - names.len(), "other topic"));
        }
        format!("{count} of {}", join_and(parts))
    }

    /// Leaves out the topic, as in `p7`. Scenarios without `topic` lines name partitions like
    /// this.
    pub fn number_only() -> Self {
        Self {
            names: BTreeMap::new(),
            naming: Naming::NumberOnly,
        }
    }

    /// Returns the topic names of the cluster metadata.
    pub(super) fn from_metadata(metadata: &ClusterMetadata) -> Self {
        let names = metadata
            .topics
            .iter()
            .map(|(id, topic)| (*id, topic.name.clone()))
            .collect();
        Self {
            names,
            naming: Naming::WithTopic,
        }
    }

    /// Returns these topic names.
    pub fn from_map(names: &BTreeMap<TopicId, String>) -> Self {
        Self {
            names: names.clone(),
            naming: Naming::WithTopic,
        }
    }

    /// Collects the topic names from the decisions in these audit records. If several name the same
    /// topic ID, the last one wins.
    pub(super) fn from_records<'a>(records: impl IntoIterator<Item = &'a AuditRecord>) -> Self {
        let mut all = Self::from_map(&BTreeMap::new());
        for record in records {
            if let Body::Decided(decision) = &record.body {
                all.names
                    .extend(Self::from_metadata(&decision.snapshot.metadata).names);
            }
        }
        all
    }

    /// Returns what stands before the number of a partition.
    fn prefix(&self, id: &TopicId) -> String {
        match self.names.get(id) {
            _ if self.naming == Naming::NumberOnly => "p".to_owned(),
            Some(name) => format!("{}-", escape(name)),
            // Eight digits are enough to tell topics apart. The JSON output has the complete ID.
            None => format!("{}-", id.to_string().chars().take(8).collect::<String>()),
        }
    }

    /// Returns the IDs that have had this name. Deleting and recreating a topic changes its ID.
    pub(super) fn topic_ids(&self, name: &str) -> BTreeSet<TopicId> {
        self.names
            .iter()
            .filter(|(_, own)| *own == name)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Returns one partition as `orders-7`.
    pub fn partition(&self, partition: &PartitionId) -> String {
        if self.naming == Naming::CountOnly {
            return "a partition".to_owned();
        }
        format!("{}{}", self.prefix(&partition.topic), partition.number)
    }

    /// Returns partitions as ranges: `orders-0..4, payments-2`. Without names, counts them.
    pub(super) fn partitions(&self, partitions: &PartitionSet) -> String {
        if self.naming == Naming::CountOnly {
            return count_text(partitions.len(), "partition");
        }
        if self.naming == Naming::Brief {
            return self.brief_partitions(partitions);
        }
        ranges_text(
            partitions
                .iter()
                .map(|partition| (partition.topic, partition.number)),
            |topic| self.prefix(topic),
        )
    }
}

/// Returns partitions of topics with known names as ranges: `orders-0..4, payments-2`.
pub(super) fn named_partitions(partitions: &NamedPartitions) -> String {
    let all = partitions
        .iter()
        .flat_map(|(topic, numbers)| numbers.iter().map(move |number| (topic, *number)));
    ranges_text(all, |topic| format!("{}-", escape(topic)))
}

/// Joins partitions that follow each other. Names the first ranges and counts the partitions of the
/// others.
fn ranges_text<T: PartialEq>(
    partitions: impl Iterator<Item = (T, i32)>,
    prefix: impl Fn(&T) -> String,
) -> String {
    let mut runs: Vec<(T, i32, i32)> = Vec::new();
    for (topic, number) in partitions {
        match runs.last_mut() {
            Some((same, _, last)) if *same == topic && *last + 1 == number => *last += 1,
            _ => runs.push((topic, number, number)),
        }
    }

    let others = runs.iter().skip(PARTITION_RANGES_MAX);
    let left_out: usize = others
        .map(|(_, from, to)| usize::try_from(to - from + 1).unwrap_or(1))
        .sum();
    let mut text = join_commas(
        runs.iter()
            .take(PARTITION_RANGES_MAX)
            .map(|(topic, from, to)| {
                let prefix = prefix(topic);
                if from == to {
                    format!("{prefix}{from}")
                } else {
                    format!("{prefix}{from}..{to}")
                }
            }),
    );

    if left_out > 0 {
        text.push_str(&format!(" and {left_out} more"));
    }

    if text.is_empty() {
        "no partitions".to_owned()
    } else {
        text
    }
}

/// Creates a table without borders that is at most as wide as the style allows.
pub(super) fn table(style: Style, head: &[&str]) -> Table {
    let mut table = Table::new();
    table
        .load_style(NOTHING)
        .force_no_tty()
        .set_width(style.width)
        .set_content_arrangement(ContentArrangement::Dynamic);
    if style.colour == super::Colour::Ansi {
        table.enforce_styling();
    }

    table.set_header(
        head.iter()
            .map(|word| word.to_uppercase())
            .collect::<Vec<_>>(),
    );
    table
}

/// Returns the text of a table without trailing spaces.
pub(super) fn table_text(table: &Table) -> String {
    table
        .lines()
        .map(|line| format!("{}\n", line.strip_prefix(' ').unwrap_or(&line).trim_end()))
        .collect()
}

/// Breaks a line at spaces so that it fits, but never within a command, because a part of it would
/// run when it is pasted. The following lines are indented by two more spaces.
pub fn wrap(line: &(impl ToText + ?Sized), style: Style) -> Text {
    let line = line.to_text();
    let plain = line.plain();
    let indent: String = plain.chars().take_while(|letter| *letter == ' ').collect();
    let width = usize::from(style.width.max(20));

    // Return a line that fits unchanged. It may be the row of a table, and wrapping would collapse
    // the spaces between its columns.
    if plain.chars().count() <= width && !plain.ends_with(' ') {
        return line + "\n";
    }

    let mut text = indent.to_text();
    let mut column = indent.len();

    for (index, word) in unbroken_parts(&line).iter().enumerate() {
        let length = word.plain().chars().count();
        if index > 0 && width < column + 1 + length {
            text += &format!("\n{indent}  ");
            column = indent.len() + 2;
        } else if index > 0 {
            text += " ";
            column += 1;
        }
        text += word;
        column += length;
    }

    text + "\n"
}

/// Returns the words of a line. An action is one word, and so is everything from one backtick to
/// the next.
fn unbroken_parts(line: &Text) -> Vec<Text> {
    let mut words = Vec::new();
    let mut word = Text::default();
    let mut is_quoted = false;
    for part in line.parts() {
        let Part::Words(plain) = part else {
            word.push_part(part.clone());
            continue;
        };

        for (index, piece) in plain.split(' ').enumerate() {
            if index > 0 && is_quoted {
                word += " ";
            } else if index > 0 {
                words.push(std::mem::take(&mut word));
            }
            word += piece;
            is_quoted ^= piece.matches('`').count() % 2 == 1;
        }
    }

    words.push(word);
    words.retain(|word| !word.is_empty());
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_uses_at_most_two_units() {
        let cases = [
            (0, "0 ms"),
            (999, "999 ms"),
            (1_234, "1.23 s"),
            (59_900, "59.9 s"),
            (61_000, "1 min 1 s"),
            (60_000, "1 min"),
            (7_200_000, "2 h"),
            (90_000_000, "1 d 1 h"),
        ];

        for (ms, text) in cases {
            assert_eq!(duration_text(Duration::from_millis(ms)), text);
        }

        assert_eq!(
            precise_duration_text(Duration::from_micros(9_990)),
            "9.9 ms"
        );
        let sizes = [
            (999_999_999, "999 MB"),
            (1_250_000_000, "1.2 GB"),
            (45_900_000_000, "45 GB"),
            (1 << 50, "1125 TB"),
        ];

        for (bytes, text) in sizes {
            assert_eq!(bytes_text(bytes), text);
        }

        assert_eq!(utc_text(1_795_316_401_007), "2026-11-22 03:00:01.007");
    }

    #[test]
    fn lines_never_break_within_a_command() {
        let wrapped = |line: &str| wrap(line, Style::plain(30)).plain();
        assert_eq!(
            wrapped("  Words break at spaces if they do not fit."),
            "  Words break at spaces if\n    they do not fit.\n"
        );
        let quoted = "See `tanist change show chg-31 --watch` for more.";
        assert_eq!(
            wrapped(quoted),
            "See\n  `tanist change show chg-31 --watch`\n  for more.\n"
        );

        let line = crate::text!(
            "Add them now: {}.",
            crate::actions::command("tanist change replicas orders 3")
        );
        assert_eq!(
            wrap(&line, Style::plain(30)).plain(),
            "Add them now:\n  tanist change replicas orders 3.\n"
        );
    }

    #[test]
    fn control_characters_in_names_are_escaped() {
        assert_eq!(
            escape("a\u{1b}[31m\u{9b}\u{202e}b\u{feff}"),
            "a\\u{1b}[31m\\u{9b}\\u{202e}b\\u{feff}"
        );
        assert_eq!(escape("orders.v1-ü"), "orders.v1-ü");
    }

    #[test]
    fn long_partition_list_is_shown_as_ranges_and_a_count() {
        let topic = TopicId([1; 16]);
        let names = TopicNames::from_map(&BTreeMap::from([(topic, "orders".to_owned())]));
        let set = |numbers: &[i32]| {
            numbers
                .iter()
                .map(|&number| PartitionId { topic, number })
                .collect::<PartitionSet>()
        };
        assert_eq!(
            names.partitions(&set(&[0, 1, 2, 7])),
            "orders-0..2, orders-7"
        );

        assert_eq!(names.partitions(&PartitionSet::default()), "no partitions");
        let odd: Vec<i32> = (0..20).map(|number| number * 2).collect();
        assert!(
            names
                .partitions(&set(&odd))
                .ends_with("orders-14 and 12 more")
        );
        assert_eq!(
            TopicNames::default().partitions(&set(&[0, 7])),
            "2 partitions"
        );

        assert_eq!(
            TopicNames::number_only().partitions(&set(&[0, 1, 4])),
            "p0..1, p4"
        );
    }

    #[test]
    fn long_line_breaks_at_spaces_and_keeps_its_indent() {
        let text = wrap("  one two three four five six", Style::plain(20)).plain();
        assert_eq!(text, "  one two three four\n    five six\n");
    }
}
