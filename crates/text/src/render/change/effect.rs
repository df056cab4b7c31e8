//! What a change has done, beside what was forecast.

use std::time::Duration;

use crate::render::Style;
use crate::render::formatting::{
    bytes_text, count_text, duration_text, join_sentences, table, table_text,
};
use tanist_model::basics::time::truncate_to_ms;
use tanist_model::change::effect::{ChangeEffect, Measurement, Worsening};
use tanist_model::change::plan::ChangePreview;

/// Returns the measured numbers beside the forecast. Rows without a measurement are left out.
pub fn effect_table(forecast: &ChangePreview, effect: &ChangeEffect, style: Style) -> String {
    let before = &effect.before;
    let after = &effect.after;
    let percent = |value: Option<u32>| value.map(|value| format!("{value} %"));
    let of_mean = |value: Option<u32>| value.map(|value| format!("{value} % of the mean"));
    let number = |value: Option<u32>| value.map(|value| value.to_string());
    let busiest = |measured: &Measurement| measured.busiest_broker.map(|(_, share)| share);
    let disk = |value: Option<u8>| percent(value.map(u32::from));

    // Seconds are enough for what takes minutes.
    let took = if effect.took < Duration::from_secs(60) {
        truncate_to_ms(effect.took)
    } else {
        Duration::from_secs(effect.took.as_secs())
    };
    let rows = [
        (
            "duration",
            None,
            forecast
                .seconds
                .map(|seconds| duration_text(Duration::from_secs(seconds))),
            Some(duration_text(took)),
        ),
        (
            "moved data",
            None,
            forecast.bytes.map(bytes_text),
            effect.moved_bytes.map(bytes_text),
        ),
        (
            "fullest disk",
            disk(before.fullest_disk_percent),
            disk(
                forecast
                    .fullest_disk
                    .as_ref()
                    .map(|disk| disk.percent_after),
            ),
            disk(after.fullest_disk_percent),
        ),
        (
            "most leaders on a broker",
            of_mean(before.leaders_percent),
            of_mean(forecast.leaders_percent.map(|(_, after)| after)),
            of_mean(after.leaders_percent),
        ),
        (
            "most traffic from producers on a broker",
            of_mean(busiest(before)),
            None,
            of_mean(busiest(after)),
        ),
        (
            "fewest racks of a partition",
            number(before.racks),
            number(forecast.racks.map(|(_, after)| after)),
            number(after.racks),
        ),
        (
            "partitions that refuse writes (acks=all)",
            number(Some(before.refusing_writes)),
            None,
            number(Some(after.refusing_writes)),
        ),
        (
            "partitions with replicas out of sync",
            number(Some(before.under_replicated)),
            None,
            number(Some(after.under_replicated)),
        ),
    ];

    let mut table = table(style, &["effect", "before", "forecast", "measured"]);
    for (label, before, forecast, after) in rows {
        let Some(after) = after else { continue };
        let or_dash = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
        table.add_row([label.to_owned(), or_dash(before), or_dash(forecast), after]);
    }

    table_text(&table)
}

/// Says what is worse than before.
pub(crate) fn worse_text(effect: &ChangeEffect) -> String {
    let before = &effect.before;
    let after = &effect.after;
    let worse = effect.worse.iter().map(|worsening| match worsening {
        Worsening::RefusingWrites => format!(
            "writes with acks=all are refused by {} (before: {})",
            count_text(after.refusing_writes, "partition"),
            before.refusing_writes
        ),
        Worsening::UnderReplicated => format!(
            "replicas are out of sync in {} (before: {})",
            count_text(after.under_replicated, "partition"),
            before.under_replicated
        ),
        Worsening::BusierBroker => {
            let share = before
                .busiest_broker
                .map(|(_, share)| share)
                .unwrap_or_default();
            let (broker, now) = after
                .busiest_broker
                .map(|(id, now)| (id.to_string(), now))
                .unwrap_or_default();
            format!(
                "{broker} gets {now} % of a broker's mean traffic (before, the busiest one got \
                 {share} %)"
            )
        }
    });

    join_sentences(worse)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use tanist_model::basics::ids::BrokerId;
    use tanist_model::change::plan::DiskForecast;

    #[test]
    fn measured_numbers_stand_beside_the_forecast() {
        let forecast = ChangePreview {
            bytes: Some(12_300_000_000),
            seconds: Some(240),
            fullest_disk: Some(DiskForecast {
                broker: BrokerId(3),
                percent_before: 58,
                percent_after: 61,
            }),
            leaders_percent: Some((210, 104)),
            racks: Some((2, 3)),
            ..ChangePreview::default()
        };

        let measured = |leaders, traffic, disk, racks, under_replicated| Measurement {
            leaders_percent: Some(leaders),
            busiest_broker: Some((BrokerId(3), traffic)),
            fullest_disk_percent: Some(disk),
            racks: Some(racks),
            refusing_writes: 0,
            under_replicated,
        };
        let effect = ChangeEffect {
            before: measured(210, 120, 58, 2, 1),
            after: measured(104, 190, 60, 3, 4),
            took: Duration::from_millis(251_234),
            moved_bytes: Some(12_400_000_000),
            worse: vec![
                Worsening::RefusingWrites,
                Worsening::UnderReplicated,
                Worsening::BusierBroker,
            ],
        };

        let text = effect_table(&forecast, &effect, Style::plain(100)) + &worse_text(&effect);
        expect![[r#"
            EFFECT                                    BEFORE             FORECAST           MEASURED
            duration                                  -                  4 min              4 min 11 s
            moved data                                -                  12 GB              12 GB
            fullest disk                              58 %               61 %               60 %
            most leaders on a broker                  210 % of the mean  104 % of the mean  104 % of the mean
            most traffic from producers on a broker   120 % of the mean  -                  190 % of the mean
            fewest racks of a partition               2                  3                  3
            partitions that refuse writes (acks=all)  0                  -                  0
            partitions with replicas out of sync      1                  -                  4
            writes with acks=all are refused by 0 partitions (before: 0); replicas are out of sync in 4 partitions (before: 1); b3 gets 190 % of a broker's mean traffic (before, the busiest one got 120 %)"#]].assert_eq(&text);

        let short = ChangeEffect {
            before: Measurement::default(),
            after: Measurement::default(),
            took: Duration::from_millis(310),
            moved_bytes: None,
            worse: Vec::new(),
        };
        expect![[r#"
            EFFECT                                    BEFORE  FORECAST  MEASURED
            duration                                  -       -         310 ms
            partitions that refuse writes (acks=all)  0       -         0
            partitions with replicas out of sync      0       -         0
        "#]]
        .assert_eq(&effect_table(
            &ChangePreview::default(),
            &short,
            Style::plain(100),
        ));
    }
}
