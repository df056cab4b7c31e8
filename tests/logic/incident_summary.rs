//! Holds what `why`, the incident's web page, `report`, alerts and the demo say against the one
//! summary. The incidents have one fault or several at once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::recorded::{from_export, recorded, records};
use tanist_model::answer::audit::AuditEntry;
use tanist_model::answer::incident::{IncidentReport, IncidentSummary, PresentLeaders, summarize};
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::audit::write_outage::WriteStop;
use tanist_model::basics::ids::{IncidentId, RecordIndex};
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;
use tanist_sim::demo::{Demo, TimeSource, WritePause};
use tanist_sim::reviewer::SimulatedReviewer;
use tanist_text::render::{self, ReadFrom};

#[test]
fn answers_about_real_brokers_have_the_facts_of_the_summary() {
    let mut with_other_brokers = 0;
    let mut with_recovery = 0;
    for file in recorded() {
        let all: Vec<(RecordIndex, AuditRecord)> =
            (1..).map(RecordIndex).zip(records(&file)).collect();
        let indexed: Vec<_> = all.iter().map(|(index, record)| (*index, record)).collect();

        let json = from_export(&["report", "--since", "2020-01-01", "-o", "json"], &file);
        let json: serde_json::Value = serde_json::from_str(&json).unwrap();
        let listed: Vec<IncidentReport> =
            serde_json::from_value(json["incidents"]["incidents"].clone()).unwrap();

        let ids: BTreeSet<_> = all.iter().filter_map(|(_, one)| one.incident).collect();
        for id in ids {
            let failures = Vec::from_iter(summarize(
                id,
                &indexed,
                PresentLeaders::Unknown,
                DEFAULT_SESSION_TIMEOUT,
            ));
            let in_list: Vec<_> = listed.iter().filter(|report| report.id == id).collect();
            let reports: Vec<_> = failures.iter().map(|failure| &failure.report).collect();
            assert_eq!(in_list, reports, "{file:?}");

            if let Some(last) = failures.first() {
                check_text(&why(id, &all), last);
                check_text(&page(id, &all), last);
                with_other_brokers += usize::from(!last.report.other_brokers.is_empty());
                with_recovery += usize::from(last.report.losses.recovery.is_some());
            }
        }
    }
    assert!(with_other_brokers > 0 && with_recovery > 0);
}

/// Two brokers of a rack fail together, and stall the same partitions.
#[test]
fn report_says_what_its_figures_count() {
    let racks = recorded()
        .into_iter()
        .find(|file| file.ends_with("history-racks.ndjson"));
    let report = from_export(&["report", "--since", "2020-01-01"], &racks.unwrap());
    let words = Vec::from_iter(report.split_whitespace()).join(" ");

    let facts = ["Outages that overlap count once", " led,", " stalled"];
    assert_told(&words, facts.map(str::to_owned).into());
}

#[test]
fn outputs_about_played_faults_have_the_facts_of_the_summary() {
    let cases: [(&[&str], usize); 6] = [
        (&["kill b1"], 1),
        (&["hang b2"], 1),
        (&["disk-stall b2"], 1),
        (&["kill b1", "heal b1", "kill b1"], 1),
        (&["kill b1", "kill b2"], 2),
        (&["kill b1", "client-cut b3"], 2),
    ];
    for (faults, incidents) in cases {
        let mut demo = Demo::new(1, 0, 6, 0, SimulatedReviewer::Off);
        demo.advance(Duration::from_secs(15));
        for fault in faults {
            demo.execute(fault);
            demo.advance(Duration::from_secs(15));
        }

        let records = demo.records_after(RecordIndex(0)).cloned();
        let all: Vec<(RecordIndex, AuditRecord)> = (1..).map(RecordIndex).zip(records).collect();
        let indexed: Vec<_> = all.iter().map(|(index, record)| (*index, record)).collect();
        let ids: BTreeSet<_> = all.iter().filter_map(|(_, one)| one.incident).collect();
        let summaries = Vec::from_iter(ids.into_iter().filter_map(|id| {
            summarize(
                id,
                &indexed,
                PresentLeaders::Unknown,
                DEFAULT_SESSION_TIMEOUT,
            )
            .next()
        }));
        assert_eq!(summaries.len(), incidents, "{faults:?}");

        for summary in &summaries {
            check_text(&why(summary.report.id, &all), summary);
            check_text(&page(summary.report.id, &all), summary);
            check_alert(&all, summary);
        }
        check_demo(&demo, summaries.last().unwrap());
    }
}

/// Checks the newest alert of an incident. Brokers that fail together share that of the first one.
fn check_alert(all: &[(RecordIndex, AuditRecord)], summary: &IncidentSummary<'_>) {
    let report = &summary.report;
    let alerts = all.iter().filter_map(|(_, record)| match &record.body {
        Body::Alert { alert } if alert.incident.is_some_and(|id| id <= report.id) => Some(alert),
        _ => None,
    });
    let alert = alerts.max_by_key(|alert| alert.incident).unwrap();

    // An alert is about the present, so it may leave out a successor that has failed too.
    let failed = Vec::from_iter(summary.leaders.failed_too.iter().map(|one| one.broker));
    let mut facts = Vec::new();
    for (leader, _) in summary.leaders.takeovers.chosen.values() {
        if failed.is_empty() {
            facts.push(format!("{leader} took over"));
        } else if !failed.contains(leader) {
            facts.push(leader.to_string());
        }
    }
    facts.push(render::sentences::problem(report.kind, report.broker));
    let text = format!("{} {}", alert.title, alert.details.join(" "));
    match report.cost.unwrap().writes {
        WriteStop::Ongoing(_) => assert!(!text.contains("stopped for"), "{text}"),
        writes => facts.push(render::writes_text(writes)),
    }
    assert_told(&text, facts);
}

/// The demo shows the last fault. A time that the summary lacks must be marked as the simulator's.
fn check_demo(demo: &Demo, summary: &IncidentSummary<'_>) {
    let view = demo.view();
    assert_eq!(view.story.unwrap().report, summary.report);

    let cost = summary.report.cost.unwrap();
    let known = [
        cost.writes.definite(),
        cost.kafka_alone.and_then(|alone| alone.time()),
    ];
    let shown = view.race.unwrap().pauses.map(|pause| match pause {
        WritePause::Over(time, source) if source != TimeSource::Simulator => Some(time),
        _ => None,
    });
    assert_eq!(shown, known);
}

fn check_text(text: &str, summary: &IncidentSummary<'_>) {
    let report = &summary.report;
    let mut facts = vec![render::sentences::problem(report.kind, report.broker)];
    if let Some(cost) = report.cost {
        facts.push(render::writes_text(cost.writes));
        facts.push(format!(
            "Kafka alone: {}",
            render::kafka_alone_text(report.cost)
        ));
    }
    if let Some(recovery) = &report.losses.recovery {
        facts.push(format!(
            "for {}",
            render::count_text(recovery.partitions, "partition")
        ));
    }
    let taken = summary.leaders.takeovers.chosen.values();
    facts.extend(taken.map(|(leader, _)| leader.to_string()));
    facts.extend(report.other_brokers.iter().map(ToString::to_string));
    assert_told(text, facts);
}

#[track_caller]
fn assert_told(text: &str, facts: Vec<String>) {
    for fact in facts {
        let is_told = text.to_lowercase().contains(&fact.to_lowercase());
        assert!(is_told, "{fact:?} is missing in:\n{text}");
    }
}

fn why(id: IncidentId, all: &[(RecordIndex, AuditRecord)]) -> String {
    let question = id.to_string().parse().unwrap();
    let answer = render::why(
        &question,
        all,
        ReadFrom::START,
        None,
        DEFAULT_SESSION_TIMEOUT,
    );
    answer.lines.join("\n")
}

/// Returns the beginning of the page as Markdown. The tables after it repeat the records.
fn page(id: IncidentId, all: &[(RecordIndex, AuditRecord)]) -> String {
    let entries = all.iter().map(|(index, record)| AuditEntry {
        topics: BTreeMap::new(),
        index: *index,
        hash: None,
        record: record.clone(),
    });
    let (own, others): (Vec<_>, Vec<_>) =
        entries.partition(|entry| entry.record.incident == Some(id));

    let present = PresentLeaders::Unknown;
    let story = render::incident_story(&own, &others, None, present, 0, DEFAULT_SESSION_TIMEOUT);
    let text = render::incident_markdown(&story.unwrap());
    text.split("\n## ").next().unwrap().to_owned()
}
