//! Holds what `why`, the incident's page and `report` say against the one summary. The incidents
//! were recorded on real brokers, and have one fault or several at once.

use std::collections::{BTreeMap, BTreeSet};

use crate::recorded::{from_export, recorded, records};
use tanist_model::answer::audit::AuditEntry;
use tanist_model::answer::incident::{IncidentReport, IncidentSummary, PresentLeaders, summarize};
use tanist_model::audit::record::Record;
use tanist_model::basics::ids::{IncidentId, RecordIndex};
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;
use tanist_text::render::{self, ReadFrom};

#[test]
fn all_outputs_have_the_facts_of_the_summary() {
    let mut with_other_brokers = 0;
    let mut with_recovery = 0;
    for file in recorded() {
        let all: Vec<(RecordIndex, Record)> = (1..).map(RecordIndex).zip(records(&file)).collect();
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

fn check_text(text: &str, summary: &IncidentSummary<'_>) {
    let report = &summary.report;
    let mut facts = Vec::new();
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

    for fact in facts {
        let is_told = text.to_lowercase().contains(&fact.to_lowercase());
        assert!(is_told, "{fact:?} is missing in:\n{text}");
    }
}

fn why(id: IncidentId, all: &[(RecordIndex, Record)]) -> String {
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
fn page(id: IncidentId, all: &[(RecordIndex, Record)]) -> String {
    let entries = all.iter().map(|(index, record)| AuditEntry {
        topics: BTreeMap::new(),
        index: *index,
        hash: None,
        record: record.clone(),
    });
    let (own, others): (Vec<_>, Vec<_>) =
        entries.partition(|entry| entry.record.incident == Some(id));

    let present = PresentLeaders::Unknown;
    let story = render::incident_story(&own, &others, present, 0, DEFAULT_SESSION_TIMEOUT);
    let text = render::incident_markdown(&story.unwrap());
    text.split("\n## ").next().unwrap().to_owned()
}
