//! The summary above the timeline of a simulation: how long partitions refused writes with Tanist
//! and with Kafka alone, and what was lost.

use std::time::Duration;

use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, Table};
use serde_json::{Value, json};

use tanist_failover::policy::Mode;
use tanist_sim::kafka::spec::WriteRate;
use tanist_sim::outage_meter::{Outage, OutageSummary};
use tanist_sim::scenario::Comparison;

/// Name, value with Tanist, value with Kafka alone.
type SummaryRow = [String; 3];

/// Describes the comparison: a sentence with the result, then a table of the numbers, then notes.
pub(super) fn text(compared: &Comparison) -> String {
    let with = &compared.with_tanist;
    let alone = &compared.kafka_alone;
    let mut table = Table::new();
    table.load_style(NOTHING).force_no_tty();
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
    for column in table.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }

    let mut text = format!("{}\n\n", result(compared));
    for line in table.lines() {
        text.push_str(line.strip_prefix(' ').unwrap_or(&line).trim_end());
        text.push('\n');
    }
    for note in notes(compared) {
        text.push_str(&note);
        text.push('\n');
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
            "acknowledged acks=all records",
            with.acknowledged_records,
            alone.acknowledged_records,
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

/// Says how long clients had to wait, and whether they lost records.
fn result(compared: &Comparison) -> String {
    let with = &compared.with_tanist;
    let alone = &compared.kafka_alone;
    let worst = |what: &str, with: &Outage, alone: &Outage| {
        let longest = (seconds(with.longest), seconds(alone.longest));
        format!(
            "{what} for at most {} (Kafka alone: {})",
            longest.0, longest.1
        )
    };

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
        "resolution_ms": millis(with.resolution),
        "writes_per_s": writes,
        "with_tanist": summary_json(with, writes),
        "kafka_alone": summary_json(alone, writes),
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

fn summary_json(summary: &OutageSummary, writes: u32) -> Value {
    let spans = |outage: &Outage| {
        json!({
            "partitions": outage.partitions,
            "longest_ms": millis(outage.longest),
            "together_ms": millis(outage.total),
            "lasting": outage.ongoing,
        })
    };
    json!({
        "without_leader": spans(&summary.leaderless),
        "without_acks_all": spans(&summary.acks_all_unavailable),
        "acknowledged_records": (writes != 0).then_some(summary.acknowledged_records),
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
            acknowledged_records: 12_000,
            lost_records: 0,
            lost_acks_one_records: 0,
            resolution,
        };
        let kafka_alone = OutageSummary {
            leaderless: outage_of(2, 9_381, 1_234_567, 1),
            acks_all_unavailable: outage_of(5, 9_390, 46_000, 1),
            acknowledged_records: 11_000,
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
            "A partition had no leader for at most 0.105 s (Kafka alone: 9.381 s), and refused \
             acks=all writes for at most 9.400 s (Kafka alone: 9.390 s). No acknowledged record \
             was lost.",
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
            "acknowledged acks=all records 12,000 11,000",
            "lost 0 7",
            "\"Kafka alone\" has the same faults at the same times, but no Tanist. Times are \
             exact to 1 ms.",
            "They are measured at the brokers. Clients of a silent broker also wait for their own \
             timeout.",
        ];

        assert_eq!(words(&text), expected, "{text}");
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
        assert_eq!(value["with_tanist"]["acknowledged_records"], 12_000);
        assert_eq!(value["saved"]["lost_records"], 7);
    }
}
