//! Texts about what failures have cost clients: how long writes stopped, and in how many
//! partitions.

use std::time::Duration;

use tanist_model::answer::incident::{Comparison, IncidentReport, IncidentResponse, Totals};
use tanist_model::audit::cost::Cost;
use tanist_model::audit::write_outage::{Unseen, WriteOutage, WriteStop};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::outlook::Outage;
use tanist_model::kafka::timeouts::CLIENT_TIMEOUT;

use crate::render::formatting::{count_text, duration_text, join_and};

/// Says for a table how long writes stopped.
pub fn outage_text(cost: Option<Cost>) -> String {
    let Some(cost) = cost else {
        return "-".to_owned();
    };

    match cost.writes {
        WriteStop::Lasted(time) => duration_text(time),
        WriteStop::About(time) => format!("about {}", rough_text(time)),
        WriteStop::AtLeast(time) => format!("at least {}", duration_text(time)),
        WriteStop::Ongoing(_) => "still refused".to_owned(),
        WriteStop::Unknown => "not known".to_owned(),
    }
}

/// Says how long writes stop with Kafka alone.
pub fn kafka_alone_text(cost: Option<Cost>) -> String {
    let Some(cost) = cost else {
        return "-".to_owned();
    };

    match cost.kafka_alone {
        Some(Outage::About(time)) => format!("about {}", duration_text(time)),
        Some(Outage::Measured(time)) => format!("{} (measured)", duration_text(time)),
        Some(Outage::UntilRepaired) if cost.beyond_help > 0 => {
            "until repaired, as with Tanist".to_owned()
        }
        Some(Outage::UntilRepaired) => "until repaired".to_owned(),
        None => "not known".to_owned(),
    }
}

/// Like [`kafka_alone_text`], but adds "(calculated)" if the time was not measured. Lists use the
/// short form, because the note would repeat in every row.
pub(crate) fn kafka_alone_with_source(cost: Option<Cost>) -> String {
    let text = kafka_alone_text(cost);
    match cost.and_then(|cost| cost.kafka_alone) {
        Some(Outage::About(_)) => format!("{text} (calculated)"),
        _ => text,
    }
}

/// Says in a clause how long writes stopped.
pub fn writes_text(writes: WriteStop) -> String {
    match writes {
        WriteStop::Lasted(time) => format!("writes stopped for {}", duration_text(time)),
        WriteStop::About(time) => format!("writes stopped for about {}", rough_text(time)),
        WriteStop::AtLeast(time) => format!("writes stopped for at least {}", duration_text(time)),
        WriteStop::Ongoing(_) => "some partitions still refuse acks=all writes".to_owned(),
        WriteStop::Unknown => "it is not known how long writes stopped".to_owned(),
    }
}

/// Returns an estimated duration in whole seconds, and at least 1 s. Fractions would suggest a
/// precision that the estimate lacks.
fn rough_text(time: Duration) -> String {
    let rounded = time.saturating_add(Duration::from_millis(500)).as_secs();
    duration_text(Duration::from_secs(rounded.max(1)))
}

/// Words the audit record of an outage.
pub fn write_outage_text(outage: &WriteOutage) -> String {
    let mut subject = count_text(outage.partitions, "stalled partition");
    if !outage.brokers.is_empty() {
        subject.push_str(&format!(", waiting for {}", join_and(&outage.brokers)));
    }

    match outage.length() {
        WriteStop::Ongoing(time) => format!(
            "no acks=all writes for {} so far ({subject})",
            rough_text(time)
        ),
        length => format!("{} ({subject})", writes_text(length)),
    }
}

fn unseen_text(unseen: Unseen) -> &'static str {
    match unseen {
        Unseen::BetweenReadings => "Tanist sees waiting writes only every 5 s",
        Unseen::Beginning => "Tanist did not see when that began",
        Unseen::WithoutTrioLeader => {
            "the trio leader changed, and the time without one is left out"
        }
        Unseen::ManyPartitions => {
            "Tanist cannot see when the brokers have applied a large failover"
        }
    }
}

/// Says how long writes waited for a person, if they did.
pub(crate) fn approval_text(approval: Duration) -> Option<String> {
    (!approval.is_zero()).then(|| {
        format!(
            "{} of that time was the wait for a person",
            duration_text(approval)
        )
    })
}

/// Returns clauses that explain the reported duration of an incident's write outage: which waits it
/// includes, and which it leaves out.
pub(crate) fn cost_notes(report: &IncidentReport) -> Vec<String> {
    let Some(cost) = report.cost else {
        return Vec::new();
    };

    let mut notes = Vec::from_iter(approval_text(cost.approval));
    if matches!(report.response, IncidentResponse::MovedLeadership { .. })
        && matches!(cost.kafka_alone, Some(Outage::Measured(_)))
    {
        notes.push("the last partitions waited for Kafka's own failover".to_owned());
    }
    notes.extend(stalled_text(report, cost.partitions_stalled));
    if !report.other_brokers.is_empty() {
        notes.push(format!(
            "writes also waited for {}",
            join_and(&report.other_brokers)
        ));
    }
    notes.extend(
        report
            .unseen
            .iter()
            .map(|unseen| unseen_text(*unseen).to_owned()),
    );
    if cost.beyond_help > 0 {
        notes.push(format!(
            "{} lacked replicas: under any leader, writes are refused until a broker is back",
            count_text(cost.beyond_help, "stalled partition")
        ));
    }
    if cost.left_clients_waiting {
        notes.push(connected_clients());
    }

    notes
}

/// Says how many partitions stalled, and how many the failed broker led. The two numbers often
/// differ, because a broker also stalls partitions in which it is only a follower.
fn stalled_text(report: &IncidentReport, stalled: u32) -> Option<String> {
    let stalled = match stalled {
        0 => return None,
        1 => "1 partition stalled".to_owned(),
        most => format!("up to {most} partitions stalled at once"),
    };

    Some(match report.partitions_led {
        0 => stalled,
        led => format!("{stalled}; {} led {led} when it failed", report.broker),
    })
}

/// Says for a table how many partitions the broker led, and how many took no writes.
pub(crate) fn partitions_text(report: &IncidentReport) -> String {
    let mut counts = Vec::new();

    // The report does not count the partitions that a slow follower leads.
    if report.kind != FindingKind::SlowFollower {
        counts.push(format!("{} led", report.partitions_led));
    }
    if let Some(stalled @ 1..) = report.cost.map(|cost| cost.partitions_stalled) {
        counts.push(format!("{stalled} stalled"));
    }

    if counts.is_empty() {
        "-".to_owned()
    } else {
        counts.join(", ")
    }
}

fn connected_clients() -> String {
    format!(
        "clients that were connected to a silent broker can wait longer, until their own timeout \
         (for producers, by default up to {} s)",
        CLIENT_TIMEOUT.as_secs()
    )
}

/// Says how long writes stopped in several failures together. The comparison with Kafka alone
/// covers only the failures for which both the real time and Kafka's time are known.
pub(crate) fn total_text(total: Option<WriteStop>, totals: &Totals) -> String {
    let lacks_some = totals.failures_without_time > 0;
    let mut text = match total {
        None | Some(WriteStop::Unknown) => "It is not known how long writes stopped.".to_owned(),
        Some(WriteStop::Lasted(time)) if !lacks_some => {
            format!("Writes stopped for {} in total.", duration_text(time))
        }
        Some(WriteStop::About(time)) if !lacks_some => {
            format!("Writes stopped for about {} in total.", rough_text(time))
        }
        Some(other) => format!(
            "Writes stopped for at least {} in total.",
            duration_text(other.recorded())
        ),
    };
    if let Some(approval) = approval_text(totals.approval) {
        text.push_str(&format!(" {approval}."));
    }
    if totals.failures > 1 && total.is_some() {
        text.push_str(" Outages that overlap count once in the total.");
    }
    if matches!(total, Some(WriteStop::Ongoing(_))) {
        text.push_str(" Some partitions still refuse acks=all writes.");
    }

    let Comparison {
        failures: compared,
        real,
        other: alone,
    } = totals.kafka_alone;
    if real != alone {
        // Say so if the comparison covers only some of the failures. Those that it leaves out may
        // be the ones in which Tanist was slower than Kafka alone.
        let subject = if compared == totals.failures {
            "it would have been".to_owned()
        } else {
            format!(
                "the {compared} of {} with both times would have cost",
                totals.failures
            )
        };
        text.push_str(&format!(
            " With Kafka alone, {subject} about {} {} (calculated).",
            duration_text(real.abs_diff(alone)),
            if alone > real { "more" } else { "less" }
        ));
    }
    if totals.needless_failovers > 0 {
        text.push_str(&format!(
            " {} proved needless: the broker responded again before Kafka would have replaced it.",
            count_text(totals.needless_failovers, "failover")
        ));
    }

    let auto = totals.in_mode_auto;
    if auto.other < auto.real {
        text.push_str(&format!(
            " With Tanist in mode auto, it would have been about {} less (calculated).",
            duration_text(auto.real.abs_diff(auto.other))
        ));
    }
    if totals.left_clients_waiting {
        text.push_str(&format!(
            " With or without Tanist, {}.",
            connected_clients()
        ));
    }

    text
}
