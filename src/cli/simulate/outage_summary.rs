//! The summary above the timeline of a simulation: how long partitions refused writes with Tanist
//! and with Kafka alone, and what was lost.

use std::cmp::Reverse;
use std::time::Duration;

use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, Table};
use serde_json::{Value, json};

use tanist_failover::policy::Mode;
use tanist_sim::kafka::spec::WriteRate;
use tanist_sim::never_worse::{CLEAR_DIFFERENCE, Verdict};
use tanist_sim::outage_meter::{Outage, OutageSummary, TopicOutages};
use tanist_sim::scenario::{Comparison, TopicComparison};
use tanist_text::render::formatting::count_text;

/// The most topics that the table shows. A world can have thousands, and the JSON output has all of
/// them.
const TOPIC_ROWS_MAX: usize = 50;

/// Name, value with Tanist, value with Kafka alone.
type SummaryRow = [String; 3];

/// Describes the comparison: the verdict, the longest outages, a table of the numbers, and notes.
pub(super) fn text(compared: &Comparison) -> String {
    let with = &compared.with_tanist;
    let alone = &compared.kafka_alone;
    let mut table = Table::new();
    table.set_header(["", "with Tanist", "Kafka alone"]);
    table.add_rows(outage_rows(
        "partitions without a leader",
        &with.leaderless,
        &alone.leaderless,
    ));

    table.add_rows(outage_rows(
        "partitions that refused acks=all writes",
        &with.acks_all_unavailable,
        &alone.acks_all_unavailable,
    ));
    if compared.write_rate_max.acks_all_per_s != 0 {
        table.add_rows(record_rows(with, alone));
    }
    if compared.write_rate_max.acks_one_per_s != 0 {
        table.add_row(count_row(
            "lost acks=1 records",
            with.lost_acks_one_records,
            alone.lost_acks_one_records,
        ));
    }

    let mut text = format!("{}\n{}\n\n", verdict(compared), result(compared));
    if compared.topics.len() > 1 {
        text.push_str(&topics_text(&compared.topics));
        text.push('\n');
    }
    text.push_str(&table_text(table));
    for note in notes(compared) {
        text.push_str(&note);
        text.push('\n');
    }

    text
}

/// Returns the lines of a table whose columns have numbers, except for the first one.
fn table_text(mut table: Table) -> String {
    table.load_style(NOTHING).force_no_tty();
    for column in table.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }

    let mut text = String::new();
    for line in table.lines() {
        text.push_str(line.strip_prefix(' ').unwrap_or(&line).trim_end());
        text.push('\n');
    }
    text
}

/// Returns a table with a line for each topic. Topics that still refuse writes at the end come
/// first, and then those with the longest outages.
fn topics_text(topics: &[TopicComparison]) -> String {
    let mut worst_first: Vec<&TopicComparison> = topics.iter().collect();
    worst_first.sort_by_key(|topic| {
        let refused = topic.with_tanist.acks_all_unavailable;
        Reverse((refused.ongoing > 0, refused.longest))
    });

    let mut table = Table::new();
    table.set_header([
        "with Tanist (Kafka alone)",
        "without a leader",
        "without acks=all writes",
        "partitions still out",
    ]);
    for topic in worst_first.into_iter().take(TOPIC_ROWS_MAX) {
        let both = |cell: fn(&TopicOutages) -> String| {
            format!(
                "{} ({})",
                cell(&topic.with_tanist),
                cell(&topic.kafka_alone)
            )
        };
        table.add_row([
            topic.name.clone(),
            both(|run| seconds(run.leaderless.longest)),
            both(|run| seconds(run.acks_all_unavailable.longest)),
            both(|run| grouped(run.acks_all_unavailable.ongoing)),
        ]);
    }

    let mut text = table_text(table);
    if topics.len() > TOPIC_ROWS_MAX {
        let more = count_text(topics.len() - TOPIC_ROWS_MAX, "more topic");
        text.push_str(&format!("and {more}, which `-o json` lists\n"));
    }
    text
}

/// Returns the rows of one kind of outage, or a single row if there was none.
fn outage_rows(what: &str, with: &Outage, alone: &Outage) -> Vec<SummaryRow> {
    let mut rows = vec![count_row(what, with.partitions, alone.partitions)];
    if with.partitions.max(alone.partitions) != 0 {
        rows.push(duration_row(
            "  longest outage",
            with.longest,
            alone.longest,
        ));
        rows.push(duration_row(
            "  all outages together",
            with.total,
            alone.total,
        ));
    }

    if with.ongoing.max(alone.ongoing) != 0 {
        rows.push(count_row(
            "  still out at the end",
            with.ongoing,
            alone.ongoing,
        ));
    }

    rows
}

fn record_rows(with: &OutageSummary, alone: &OutageSummary) -> [SummaryRow; 2] {
    [
        count_row(
            "committed records",
            with.committed_records,
            alone.committed_records,
        ),
        count_row("  lost", with.lost_records, alone.lost_records),
    ]
}

fn count_row(what: &str, with: u64, alone: u64) -> SummaryRow {
    [what.to_owned(), grouped(with), grouped(alone)]
}

fn duration_row(what: &str, with: Duration, alone: Duration) -> SummaryRow {
    [what.to_owned(), seconds(with), seconds(alone)]
}

/// Says whether Tanist did better or worse than Kafka alone, and for how many partitions.
fn verdict(compared: &Comparison) -> String {
    let difference = &compared.difference;
    let all = count_text(difference.partitions, "partition");
    let better = difference.better;
    let worse = difference.worse.len();

    let mut text = match difference.verdict() {
        Verdict::Worse if worse > 0 => format!("Worse than Kafka alone for {worse} of {all}"),
        Verdict::Worse => "Worse than Kafka alone because of lost records".to_owned(),
        Verdict::Better if better > 0 => format!("Better than Kafka alone for {better} of {all}"),
        Verdict::Better => "Better than Kafka alone because fewer records were lost".to_owned(),
        Verdict::Equal => format!(
            "Equal to Kafka alone for {all}: no outage differs by much more than {} s",
            CLEAR_DIFFERENCE.as_secs()
        ),
    };
    if difference.verdict() == Verdict::Worse && better > 0 {
        text.push_str(&format!(
            ", and better for {}",
            count_text(better, "partition")
        ));
    }
    text.push('.');

    let still_out = compared.with_tanist.acks_all_unavailable.ongoing;
    let more_out = still_out.saturating_sub(compared.kafka_alone.acks_all_unavailable.ongoing);
    if more_out > 0 {
        let more = count_text(more_out, "more partition");
        text.push_str(&format!(
            " At the end, Tanist leaves {more} without acks=all writes."
        ));
    }

    for (more_lost, noun) in [
        (difference.more_lost_acks_all, "acks=all record"),
        (difference.more_lost_acks_one, "acks=1 record"),
    ] {
        let records = count_text(more_lost.unsigned_abs(), noun);
        if more_lost > 0 {
            text.push_str(&format!(" Tanist lost {records} more than Kafka alone."));
        } else if more_lost < 0 {
            text.push_str(&format!(" Tanist kept {records} that Kafka alone lost."));
        }
    }

    text
}

/// Says how long clients had to wait, and whether they lost records.
fn result(compared: &Comparison) -> String {
    let with = &compared.with_tanist;
    let alone = &compared.kafka_alone;
    let mut text = if with
        .acks_all_unavailable
        .partitions
        .max(alone.acks_all_unavailable.partitions)
        == 0
    {
        "No partition refused writes.".to_owned()
    } else {
        format!(
            "{}, and {}.",
            worst(
                "A partition had no leader",
                &with.leaderless,
                &alone.leaderless
            ),
            worst(
                "refused acks=all writes",
                &with.acks_all_unavailable,
                &alone.acks_all_unavailable
            )
        )
    };

    if with.lost_records != 0 {
        text.push_str(&format!(
            " {} acknowledged records were LOST.",
            grouped(with.lost_records)
        ));
    } else if with.lost_acks_one_records != 0 {
        text.push_str(&format!(
            " Only acks=1 records were lost: {} (Kafka alone: {}).",
            grouped(with.lost_acks_one_records),
            grouped(alone.lost_acks_one_records)
        ));
    } else if has_writes(compared) {
        text.push_str(" No acknowledged record was lost.");
    }

    text
}

/// Says how long the longest outage lasted in both runs.
fn worst(what: &str, with: &Outage, alone: &Outage) -> String {
    format!(
        "{what} for {} (Kafka alone: {})",
        longest_text(with),
        longest_text(alone)
    )
}

/// Describes the length of the longest outage. If an outage is still going on at the end of the
/// run, the length is only a lower bound.
fn longest_text(outage: &Outage) -> String {
    let time = seconds(outage.longest);
    if outage.ongoing == 0 {
        format!("at most {time}")
    } else {
        format!("at least {time}, not over at the end")
    }
}

fn has_writes(compared: &Comparison) -> bool {
    compared.write_rate_max != WriteRate::default()
}

fn notes(compared: &Comparison) -> Vec<String> {
    let mut alone =
        "\"Kafka alone\" has the same faults at the same times, but no Tanist".to_owned();
    if compared.operator_requests != 0 || compared.settings.operator_interval.is_some() {
        alone.push_str(" and no operator");
    }

    let mut notes = vec![
        format!(
            "{alone}. Times are exact to {} ms.",
            compared.with_tanist.resolution.as_millis()
        ),
        "They are measured at the brokers. Clients of a silent broker also wait for their own \
         timeout."
            .to_owned(),
    ];
    if !has_writes(compared) {
        notes.push(
            "No client writes in this scenario. To check for lost records, add writes=20 to its \
             first line."
                .to_owned(),
        );
    }

    if compared.settings.mode == Mode::Observe {
        notes.push(
            "Tanist changes nothing in this scenario, because its mode is observe.".to_owned(),
        );
    }

    notes
}

/// Returns the summary as JSON, without records if no client writes.
pub(super) fn json(compared: &Comparison) -> Value {
    let with = &compared.with_tanist;
    let alone = &compared.kafka_alone;
    let writes = compared.write_rate_max.acks_all_per_s;
    json!({
        "verdict": compared.difference.verdict().to_string(),
        "partitions": {
            "compared": compared.difference.partitions,
            "better": compared.difference.better,
            "worse": compared.difference.worse.len(),
        },
        "resolution_ms": millis(with.resolution),
        "writes_per_s": writes,
        "with_tanist": summary_json(with, writes),
        "kafka_alone": summary_json(alone, writes),
        "topics": compared.topics.iter().map(topic_json).collect::<Vec<_>>(),
        "true_outages_ms": compared.details.true_outages,
        "recorded_outages_ms": compared.details.recorded_outages,
        "still_out": compared.details.still_out,
        "first_page_ms": compared.details.first_page_ms,
        "needed_person": compared.details.needed_person,
        "saved": {
            "without_leader": saved_json(&with.leaderless, &alone.leaderless),
            "without_acks_all": saved_json(&with.acks_all_unavailable, &alone.acks_all_unavailable),
            "lost_records": (writes != 0)
                .then(|| difference(alone.lost_records, with.lost_records)),
        },
    })
}

fn topic_json(topic: &TopicComparison) -> Value {
    let run_json = |run: &TopicOutages| {
        json!({
            "without_leader": outage_json(&run.leaderless),
            "without_acks_all": outage_json(&run.acks_all_unavailable),
        })
    };
    json!({
        "name": topic.name,
        "with_tanist": run_json(&topic.with_tanist),
        "kafka_alone": run_json(&topic.kafka_alone),
    })
}

fn outage_json(outage: &Outage) -> Value {
    json!({
        "partitions": outage.partitions,
        "longest_ms": millis(outage.longest),
        "together_ms": millis(outage.total),
        "lasting": outage.ongoing,
    })
}

fn summary_json(summary: &OutageSummary, writes: u32) -> Value {
    json!({
        "without_leader": outage_json(&summary.leaderless),
        "without_acks_all": outage_json(&summary.acks_all_unavailable),
        "committed_records": (writes != 0).then_some(summary.committed_records),
        "lost_records": (writes != 0).then_some(summary.lost_records),
        "lost_acks_one_records": summary.lost_acks_one_records,
    })
}

fn saved_json(with: &Outage, alone: &Outage) -> Value {
    json!({
        "longest_ms": difference(millis(alone.longest), millis(with.longest)),
        "together_ms": difference(millis(alone.total), millis(with.total)),
    })
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

fn difference(one: u64, other: u64) -> i64 {
    let whole = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    whole(one).saturating_sub(whole(other))
}

fn seconds(span: Duration) -> String {
    format!("{}.{:03} s", grouped(span.as_secs()), span.subsec_millis())
}

/// Returns a number as `12,000`.
fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place != 0 && digits.len().saturating_sub(place).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_sim::never_worse::{Difference, LongerOutage};
    use tanist_sim::scenario::WorldSettings;

    fn outage_of(partitions: u64, longest_ms: u64, together_ms: u64, lasting: u64) -> Outage {
        let longest = Duration::from_millis(longest_ms);
        let together = Duration::from_millis(together_ms);
        Outage {
            partitions,
            longest,
            total: together,
            ongoing: lasting,
        }
    }

    fn compared(acks_all_per_s: u32, acks_one_per_s: u32) -> Comparison {
        let resolution = Duration::from_millis(1);
        let with_tanist = OutageSummary {
            leaderless: outage_of(2, 105, 210, 0),
            acks_all_unavailable: outage_of(5, 9_400, 46_000, 0),
            committed_records: 12_000,
            lost_records: 0,
            lost_acks_one_records: 0,
            resolution,
        };
        let kafka_alone = OutageSummary {
            leaderless: outage_of(2, 9_381, 1_234_567, 1),
            acks_all_unavailable: outage_of(5, 9_390, 46_000, 1),
            committed_records: 11_000,
            lost_records: 7,
            lost_acks_one_records: 6_000,
            resolution,
        };

        Comparison {
            settings: WorldSettings::default(),
            write_rate_max: WriteRate {
                acks_all_per_s,
                acks_one_per_s,
            },
            operator_requests: 0,
            with_tanist,
            kafka_alone,
            difference: Difference {
                partitions: 6,
                better: 2,
                more_lost_acks_all: -7,
                ..Difference::default()
            },
            topics: Vec::new(),
            details: Default::default(),
        }
    }

    /// Returns the lines with single spaces, because the widths of the columns do not matter.
    fn words(text: &str) -> Vec<String> {
        text.lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect()
    }

    #[test]
    fn summary_compares_tanist_with_kafka_alone() {
        let text = text(&compared(20, 0));
        let expected = [
            "Better than Kafka alone for 2 of 6 partitions. Tanist kept 7 acks=all records that \
             Kafka alone lost.",
            "A partition had no leader for at most 0.105 s (Kafka alone: at least 9.381 s, not over \
             at the end), and refused acks=all writes for at most 9.400 s (Kafka alone: at least \
             9.390 s, not over at the end). No acknowledged record was lost.",
            "",
            "with Tanist Kafka alone",
            "partitions without a leader 2 2",
            "longest outage 0.105 s 9.381 s",
            "all outages together 0.210 s 1,234.567 s",
            "still out at the end 0 1",
            "partitions that refused acks=all writes 5 5",
            "longest outage 9.400 s 9.390 s",
            "all outages together 46.000 s 46.000 s",
            "still out at the end 0 1",
            "committed records 12,000 11,000",
            "lost 0 7",
            "\"Kafka alone\" has the same faults at the same times, but no Tanist. Times are \
             exact to 1 ms.",
            "They are measured at the brokers. Clients of a silent broker also wait for their own \
             timeout.",
        ];

        assert_eq!(words(&text), expected, "{text}");
    }

    #[test]
    fn outage_without_an_end_has_no_upper_bound() {
        let ongoing = outage_of(2, 60_000, 120_000, 2);
        assert_eq!(
            worst("No leader", &ongoing, &outage_of(2, 9_000, 18_000, 0)),
            "No leader for at least 60.000 s, not over at the end (Kafka alone: at most 9.000 s)"
        );
    }

    #[test]
    fn topic_that_is_still_out_comes_first() {
        let topic = |name: &str, longest_ms, lasting| {
            let run = |longest_ms| TopicOutages {
                leaderless: outage_of(1, longest_ms, longest_ms, lasting),
                acks_all_unavailable: outage_of(2, longest_ms + 200, longest_ms, lasting),
            };
            TopicComparison {
                name: name.to_owned(),
                with_tanist: run(longest_ms),
                kafka_alone: run(9_000),
            }
        };
        let compared = Comparison {
            topics: vec![
                topic("clicks", 50, 0),
                topic("logs", 9_500, 0),
                topic("orders", 9_000, 1),
            ],
            ..compared(20, 0)
        };

        assert_eq!(
            words(&text(&compared))[3..7],
            [
                "with Tanist (Kafka alone) without a leader without acks=all writes partitions \
                 still out",
                "orders 9.000 s (9.000 s) 9.200 s (9.200 s) 1 (1)",
                "logs 9.500 s (9.000 s) 9.700 s (9.200 s) 0 (0)",
                "clicks 0.050 s (9.000 s) 0.250 s (9.200 s) 0 (0)",
            ]
        );
        assert_eq!(
            json(&compared)["topics"][2]["with_tanist"]["without_leader"]["lasting"],
            1
        );
    }

    #[test]
    fn harm_comes_first_and_outweighs_gains() {
        let mut compared = compared(20, 20);
        compared.with_tanist.acks_all_unavailable.ongoing = 2;
        compared.difference.more_lost_acks_all = 0;
        compared.difference.more_lost_acks_one = -600;
        compared.difference.worse.push(LongerOutage {
            partition: "p0".to_owned(),
            with_tanist: Duration::from_secs(600),
            kafka_alone: Duration::from_secs(9),
        });

        assert_eq!(
            verdict(&compared),
            "Worse than Kafka alone for 1 of 6 partitions, and better for 2 partitions. At the \
             end, Tanist leaves 1 more partition without acks=all writes. Tanist kept 600 acks=1 \
             records that Kafka alone lost."
        );
        assert_eq!(json(&compared)["verdict"], "worse");
    }

    #[test]
    fn only_a_large_loss_of_acks_one_records_decides_the_verdict() {
        for (more_lost_acks_one, begins) in [
            (
                10_001,
                "Worse than Kafka alone because of lost records. Tanist lost",
            ),
            (10_000, "Equal to Kafka alone for 6 partitions"),
            (
                -10_001,
                "Better than Kafka alone because fewer records were lost.",
            ),
        ] {
            let difference = Difference {
                partitions: 6,
                more_lost_acks_one,
                tolerated_acks_one: 10_000,
                ..Difference::default()
            };
            let text = verdict(&Comparison {
                difference,
                ..compared(0, 500)
            });
            assert!(text.starts_with(begins), "{text}");
        }
    }

    #[test]
    fn note_mentions_operators_only_if_there_were_requests() {
        let mentions_operator = |operator_requests, operator_interval| {
            let settings = WorldSettings {
                operator_interval,
                ..WorldSettings::default()
            };
            text(&Comparison {
                operator_requests,
                settings,
                ..compared(20, 0)
            })
            .contains("but no Tanist and no operator.")
        };

        assert!(!mentions_operator(0, None));
        assert!(mentions_operator(0, Some(Duration::from_secs(40))));
        assert!(mentions_operator(1, None));
    }

    #[test]
    fn summary_without_writes_does_not_count_lost_records() {
        let text = text(&compared(0, 0));
        assert!(
            text.contains("add writes=20") && !text.contains("was lost"),
            "{text}"
        );
        let value = json(&compared(0, 0));
        assert_eq!(
            (
                &value["with_tanist"]["lost_records"],
                &value["saved"]["lost_records"]
            ),
            (&Value::Null, &Value::Null)
        );
    }

    #[test]
    fn summary_counts_lost_acks_one_records() {
        let mut compared = compared(0, 500);
        compared.with_tanist.lost_acks_one_records = 4;

        let text = words(&text(&compared)).join("\n");
        assert!(text.contains("lost: 4 (Kafka alone: 6,000)"), "{text}");
        assert!(text.contains("lost acks=1 records 4 6,000"), "{text}");
        assert!(!text.contains("No client writes"), "{text}");
    }

    #[test]
    fn json_summary_contains_outages_and_record_counts() {
        let value = json(&compared(20, 0));
        assert_eq!(value["kafka_alone"]["without_leader"]["longest_ms"], 9_381);
        assert_eq!(value["saved"]["without_leader"]["longest_ms"], 9_276);
        assert_eq!(value["saved"]["without_acks_all"]["longest_ms"], -10);
        assert_eq!(value["with_tanist"]["committed_records"], 12_000);
        assert_eq!(value["saved"]["lost_records"], 7);
    }
}
