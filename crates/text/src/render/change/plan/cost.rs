//! What a change costs: the data that Kafka moves or deletes, and the space on the disks.

use std::time::Duration;

use tanist_model::change::plan::{
    ChangePlan, ChangePreview, ChangeStep, DiskForecast, RetentionForecast,
};

use crate::render::formatting::{bytes_text, duration_text};

pub(crate) fn costs(plan: &ChangePlan) -> Vec<String> {
    let mut lines = data_costs(plan);
    if plan.moves_leaders() {
        lines.push("moving a leader can delete some of its newest acks=1 records".to_owned());
    }
    lines
}

fn data_costs(plan: &ChangePlan) -> Vec<String> {
    let adds_replicas = plan.steps.iter().any(|step| match step {
        ChangeStep::Reassign { partitions } => {
            partitions.iter().any(|change| change.adds_replicas())
        }
        _ => false,
    });
    if !adds_replicas {
        let mut lines = vec!["moves no data".to_owned()];
        lines.extend(plan.preview.retention.as_ref().map(retention_text));
        lines.extend(plan.preview.fullest_disk.as_ref().map(disk_text));
        return lines;
    }
    reassignment_costs(&plan.preview)
}

pub(crate) fn reassignment_costs(preview: &ChangePreview) -> Vec<String> {
    let mut transfer = match preview.bytes {
        Some(bytes) if bytes < 1_000_000 => "moves less than 1 MB".to_owned(),
        Some(bytes) => format!("moves {}", bytes_text(bytes)),
        None => "moves an unknown number of bytes".to_owned(),
    };
    if let Some(seconds) = preview.seconds {
        transfer.push_str(&format!(
            " in about {}",
            duration_text(Duration::from_secs(seconds))
        ));
    }

    if let Some(catch_up) = preview.throttle_bytes_per_s {
        let traffic = preview.traffic_bytes_per_s;
        let rate = bytes_text(catch_up.saturating_add(traffic));
        transfer.push_str(&format!(", at most {rate}/s per broker"));
        if rate != bytes_text(catch_up) {
            transfer.push_str(&format!(
                ", of which {}/s are the partitions' traffic",
                bytes_text(traffic)
            ));
        }
    }

    let mut lines = vec![transfer];
    if let Some((broker, bytes)) = preview
        .busiest_broker
        .filter(|(_, bytes)| *bytes >= 1_000_000)
    {
        lines.push(format!(
            "{broker} transfers the most: {}",
            bytes_text(bytes)
        ));
    }

    lines.extend(preview.fullest_disk.as_ref().map(disk_text));
    lines
}

fn disk_text(disk: &DiskForecast) -> String {
    let before = disk.percent_before;
    let after = disk.percent_after;
    format!(
        "{} will have the fullest disk: {after} % used, now {before} %",
        disk.broker
    )
}

fn retention_text(forecast: &RetentionForecast) -> String {
    if let Some(most) = forecast.deleted_bytes_max {
        let likely = forecast
            .bytes_now
            .saturating_sub(forecast.bytes_then.unwrap_or(forecast.bytes_now));
        if forecast.is_tiered {
            return freed_space_text(most, forecast.bytes_now);
        }

        let amount = if likely == 0 {
            "nothing".to_owned()
        } else {
            format!("about {}", bytes_text(likely))
        };
        let deletes = format!(
            "Kafka deletes {amount} of {} on all disks together",
            bytes_text(forecast.bytes_now)
        );

        return match most.saturating_sub(likely) {
            _ if most == 0 => format!("{deletes} yet, only later what exceeds the new limit"),
            more if more <= likely / 10 => format!("{deletes}, within minutes"),
            _ => format!(
                "{deletes}{}. If traffic used to be lower or segments are small, it deletes up \
                 to {} within minutes",
                if likely == 0 {
                    " yet, only later what exceeds the new limit"
                } else {
                    ", within minutes"
                },
                bytes_text(most)
            ),
        };
    }

    let then = forecast.bytes_then.map_or_else(
        || "without limit".to_owned(),
        |then| format!("to {}", bytes_text(then)),
    );
    format!(
        "grows from {} {then} on all disks together, because {}/s arrive",
        bytes_text(forecast.bytes_now),
        bytes_text(forecast.bytes_per_s)
    )
}

/// Says how much disk space a change frees in a topic with tiered storage. It does not say how many
/// records are deleted, because the sizes on the disks say nothing about those in tiered storage.
fn freed_space_text(freed_bytes_max: u64, bytes_now: u64) -> String {
    let freed = match freed_bytes_max {
        0 => "no space".to_owned(),
        bytes => format!("up to {}", bytes_text(bytes)),
    };
    format!(
        "frees {freed} on the disks of the brokers, which hold {} of this topic; the rest is in \
         tiered storage",
        bytes_text(bytes_now)
    )
}
