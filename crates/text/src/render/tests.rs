//! Checks the complete answers of `tanist why`.

mod alerts;
mod answers;
mod replication;
mod status;

use std::collections::BTreeSet;
use std::time::Duration;

use expect_test::{Expect, expect};

use super::{ReadFrom, Style, answer};
use tanist_model::answer::incident::{
    IncidentReport, IncidentResponse, IncidentsView, PresentLeaders, summarize,
};
use tanist_model::answer::response::{AnswerFound, Explanation, OperatorResponse};
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::{IncidentId, RecordIndex};
use tanist_model::failover::decision::{DecidedAction, Inaction, NoPlan};
use tanist_model::failover::finding::Finding;
use tanist_model::failover::plan::{LeaderChoice, Origin};
use tanist_model::fixture::{b, history, orders};
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;

#[test]
fn why_about_a_leader_shows_votes_and_scores() {
    asks(
        "why did broker 2 take orders-7",
        expect![[r#"
            b2 became leader of orders-7 in inc-4 at 2026-11-22 03:12:07 UTC (record 5)
              b1 is unreachable (LeaderUnreachable); it led 4 partitions
                n1 could not connect for 38 ms, n2 could not connect for 31 ms, n3 undecided (late) for 20 ms; it is not
                  known yet whether it follows the metadata log
              Guard: allows the plan
              Result: done and verified (record 7)
            b2 was the only eligible replica; b3 was not eligible, because it was not in the ISR
              New leaders
                BROKER  RACK  RECORDS BEHIND  LEADER COUNT       RESULT
                b2      -     0               4 before, 5 after  chosen
                b3      -     -               4 before, 4 after  it was not in the ISR
                orders-7: b2 was the only eligible replica; b3 was not eligible, because it was not in the ISR.
                Scores (the lower one wins, unless it lags): b2 120
            Source: records 5, 7 (tanist audit show NUMBER)
        "#]],
    );

    asks(
        "orders-1",
        expect![[r#"
            b3 became leader of orders-1 in inc-4 at 2026-11-22 03:12:07 UTC (record 5)
              b1 is unreachable (LeaderUnreachable); it led 4 partitions
                n1 could not connect for 38 ms, n2 could not connect for 31 ms, n3 undecided (late) for 20 ms; it is not
                  known yet whether it follows the metadata log
              Guard: allows the plan
              Result: done and verified (record 7)
            b3 won, because b2 was up to 1280 records behind
              New leaders
                BROKER  RACK  RECORDS BEHIND  LEADER COUNT       RESULT
                b3      -     0               4 before, 7 after  chosen
                b2      -     up to 1280      4 before, 4 after  too far behind
                orders-0..2: b3 won, because b2 was up to 1280 records behind. Kafka alone would choose b2.
                Scores (the lower one wins, unless it lags): b3 40, b2 120
            Source: records 5, 7 (tanist audit show NUMBER)
        "#]],
    );
}

#[test]
fn why_not_compares_the_broker_with_the_chosen_leader() {
    asks(
        "why not broker 3 orders-7",
        expect![[r#"
            b2 became leader of orders-7 in inc-4 at 2026-11-22 03:12:07 UTC (record 5)
              b1 is unreachable (LeaderUnreachable); it led 4 partitions
                n1 could not connect for 38 ms, n2 could not connect for 31 ms, n3 undecided (late) for 20 ms; it is not
                  known yet whether it follows the metadata log
              Guard: allows the plan
              Result: done and verified (record 7)
            b3 was not eligible, because it was not in the ISR
              New leaders
                BROKER  RACK  RECORDS BEHIND  LEADER COUNT       RESULT
                b2      -     0               4 before, 5 after  chosen
                b3      -     -               4 before, 4 after  it was not in the ISR
                orders-7: b2 was the only eligible replica; b3 was not eligible, because it was not in the ISR.
                Scores (the lower one wins, unless it lags): b2 120
            Source: records 5, 7 (tanist audit show NUMBER)
        "#]],
    );

    asks(
        "why not b2 orders-1",
        expect![[r#"
            b3 became leader of orders-1 in inc-4 at 2026-11-22 03:12:07 UTC (record 5)
              b1 is unreachable (LeaderUnreachable); it led 4 partitions
                n1 could not connect for 38 ms, n2 could not connect for 31 ms, n3 undecided (late) for 20 ms; it is not
                  known yet whether it follows the metadata log
              Guard: allows the plan
              Result: done and verified (record 7)
            b3 won, because b2 was up to 1280 records behind
              New leaders
                BROKER  RACK  RECORDS BEHIND  LEADER COUNT       RESULT
                b3      -     0               4 before, 7 after  chosen
                b2      -     up to 1280      4 before, 4 after  too far behind
                orders-0..2: b3 won, because b2 was up to 1280 records behind. Kafka alone would choose b2.
                Scores (the lower one wins, unless it lags): b3 40, b2 120
            Source: records 5, 7 (tanist audit show NUMBER)
        "#]],
    );

    asks(
        "why not broker 3",
        expect![[r#"
            2026-11-22 03:12:07.041 UTC in inc-4: Tanist starts plan 5e5e5e5e5e5e: take b1 out of the ISR of 4 partitions;
              elect b2 for orders-7 and b3 for orders-0..2 (record 5)
              orders-7: b3 was not eligible, because it was not in the ISR
            Source: record 5 (tanist audit show NUMBER)
        "#]],
    );
}

#[test]
fn why_at_a_time_during_a_pause_shows_the_objections() {
    asks(
        "why did nothing happen at 03:31",
        expect![[r#"
            In the minute from 2026-11-22 03:31:00 UTC, Tanist did not act on inc-10, because the guard stopped its plan
              (record 11 from 2026-11-22 03:31:00.002)
                Paused: Tanist is paused
                BlastRadius: 2 brokers are unreachable at once, and the limit is 1 (guard.blast_radius): check the network
                  first
              b3 does not respond (BrokerUnresponsive); it led 4 partitions (record 10)
              olga had paused Tanist since 2026-11-22 03:30:00.000: "moving racks" (record 9)
              the mode was auto (record 3)
              Tanist did not act on inc-10 from 2026-11-22 03:31:00.000 to 2026-11-22 03:32:00.000: Paused, BlastRadius
                (record 12)
              after record 11, Tanist wrote nothing for 59.9 s
            Source: records 3, 9, 10, 11, 12 (tanist audit show NUMBER)
        "#]],
    );
}

#[test]
fn why_at_a_quiet_time_says_that_no_incident_was_open() {
    asks(
        "03:25",
        expect![[r#"
            In the minute from 2026-11-22 03:25:00 UTC, no incident was open, because no majority of the nodes saw a
              failure
              the mode was auto (record 3)
              Tanist recorded nothing in this minute
              after record 8, Tanist wrote nothing for 10 min
            Source: records 3, 8 (tanist audit show NUMBER)
        "#]],
    );
}

#[test]
fn time_without_a_date_means_its_latest_occurrence() {
    asks(
        "23:00",
        expect![[r#"
            no record is from 23:00:00 UTC or earlier
        "#]],
    );
    asks(
        "2026-11-22T03:40",
        expect![[r#"
            In the minute from 2026-11-22 03:40:00 UTC, Tanist did not act on inc-10, because the guard stopped its plan
              (record 11 from 2026-11-22 03:31:00.002)
                Paused: Tanist is paused
                BlastRadius: 2 brokers are unreachable at once, and the limit is 1 (guard.blast_radius): check the network
                  first
              b3 does not respond (BrokerUnresponsive); it led 4 partitions (record 10)
              the mode was auto (record 3)
              2026-11-22 03:40:00.000 olga resumed Tanist (record 14)
              record 14 from 2026-11-22 03:40:00.000 is the last one
            Source: records 3, 10, 11, 14 (tanist audit show NUMBER)
        "#]],
    );
}

#[test]
fn why_about_an_incident_shows_result_timeline_and_scores() {
    asks(
        "inc-4",
        expect![[r#"
            inc-4, since 2026-11-22 03:12:07 UTC: b1 has crashed
              Who leads? b1 got its partitions back. Before that, b3 took over orders-0 and orders-1 from b1, because b2
                was up to 1280 records behind. b2 took over orders-7 from b1, because no other replica could lead. Tanist
                has not moved 1 other partition.
              Records lost? acks=all: none in this failover. acks=1: any that only b1 had; the exact number is not known.
              How long down? It is not known how long writes stopped.
              Kafka alone: not known
              ended at 2026-11-22 03:20:00 UTC: the broker is healthy and leads its partitions again
              2026-11-22 03:12:07.040 b1 is unreachable (LeaderUnreachable); it led 4 partitions (record 4)
                n1 could not connect for 38 ms, n2 could not connect for 31 ms, n3 undecided (late) for 20 ms; it is not
                  known yet whether it follows the metadata log
              2026-11-22 03:12:07.041 Tanist starts plan 5e5e5e5e5e5e: take b1 out of the ISR of 4 partitions; elect b2
                for orders-7 and b3 for orders-0, orders-1 and orders-2 (record 5)
              2026-11-22 03:12:07.300 new diagnosis: b1 has crashed (BrokerCrashed) (record 6)
                n1 could not connect for 38 ms, n2 could not connect for 31 ms, n3 undecided (late) for 20 ms; it no
                  longer follows the metadata log
              2026-11-22 03:12:07.460 plan 5e5e5e5e5e5e: done and verified (record 7)
                  +0.0 ms  the trio leader cannot reach the broker
                   +31 ms  n1 and n2 confirm the failure; the plan is ready
                   +34 ms  two nodes have stored the plan
                   +35 ms  step 1 sent (take b1 out of the ISR of 4 partitions and elect new leaders)
                   +61 ms  Kafka responded to step 1
                  +210 ms  two brokers show the result
                New leaders
                  BROKER  RACK  RECORDS BEHIND  LEADER COUNT       RESULT
                  b3      -     0               4 before, 7 after  chosen
                  b2      -     up to 1280      4 before, 5 after  chosen
                  orders-0, orders-1 and orders-2: b3 won, because b2 was up to 1280 records behind. Kafka alone would
                    choose b2.
                  orders-7: b2 was the only eligible replica; b3 was not eligible, because it was not in the ISR.
                  Scores (the lower one wins, unless it lags): b3 40, b2 120
              2026-11-22 03:20:00.000 incident closed: the broker is healthy and leads its partitions again (record 8)
            Source: records 4, 5, 6, 7, 8 (tanist audit show NUMBER)
        "#]],
    );
}

#[test]
fn why_about_a_broker_at_a_time_ignores_later_records() {
    asks(
        "b3 at 03:35",
        expect![[r#"
            inc-10, since 2026-11-22 03:30:59 UTC: b3 does not respond
              Who leads? Tanist has confirmed no new leader for the 4 partitions of b3.
              Records lost? acks=all: none, unless Kafka elects a replica that is not in sync. acks=1: any that only b3
                has, if another broker takes over.
              How long down? It is not known how long writes stopped. Clients that were connected to a silent broker can
                wait longer, until their own timeout (for producers, by default up to 60 s).
              Kafka alone: not known
              not ended yet: Tanist is paused; 2 brokers are unreachable at once, and the limit is 1 (guard.blast_radius):
                check the network first
              2026-11-22 03:31:00.000 b3 does not respond (BrokerUnresponsive); it led 4 partitions (record 10)
                n1 timed out for 1.24 s, n2 timed out for 1.24 s, n3 timed out for 1.24 s; it is 3 records behind in the
                  metadata log; no client writes to its partitions; 2 brokers are unreachable at once
              2026-11-22 03:31:00.002 Tanist does not act: Tanist is paused; 2 brokers are unreachable at once, and the
                limit is 1 (guard.blast_radius): check the network first (record 11)
              2026-11-22 03:32:00.000 Tanist has not acted for 1 min: Tanist is paused; 2 brokers are unreachable at once,
                and the limit is 1 (guard.blast_radius): check the network first (record 12)
              2026-11-22 03:32:00.001 page: clients cannot reach the leader of 4 partitions: b3 does not respond (record
                13)
            inc-4, since 2026-11-22 03:12:07 UTC: b1 has crashed
              Who leads? b1 got its partitions back. Before that, b3 took over orders-0 and orders-1 from b1, because b2
                was up to 1280 records behind. b2 took over orders-7 from b1, because no other replica could lead. Tanist
                has not moved 1 other partition.
              Records lost? acks=all: none in this failover. acks=1: any that only b1 had; the exact number is not known.
              How long down? It is not known how long writes stopped.
              Kafka alone: not known
              ended at 2026-11-22 03:20:00 UTC: the broker is healthy and leads its partitions again
              2026-11-22 03:12:07.040 b1 is unreachable (LeaderUnreachable); it led 4 partitions (record 4)
                n1 could not connect for 38 ms, n2 could not connect for 31 ms, n3 undecided (late) for 20 ms; it is not
                  known yet whether it follows the metadata log
              2026-11-22 03:12:07.041 Tanist starts plan 5e5e5e5e5e5e: take b1 out of the ISR of 4 partitions; elect b2
                for orders-7 and b3 for orders-0, orders-1 and orders-2 (record 5)
              2026-11-22 03:12:07.300 new diagnosis: b1 has crashed (BrokerCrashed) (record 6)
                n1 could not connect for 38 ms, n2 could not connect for 31 ms, n3 undecided (late) for 20 ms; it no
                  longer follows the metadata log
              2026-11-22 03:12:07.460 plan 5e5e5e5e5e5e: done and verified (record 7)
                  +0.0 ms  the trio leader cannot reach the broker
                   +31 ms  n1 and n2 confirm the failure; the plan is ready
                   +34 ms  two nodes have stored the plan
                   +35 ms  step 1 sent (take b1 out of the ISR of 4 partitions and elect new leaders)
                   +61 ms  Kafka responded to step 1
                  +210 ms  two brokers show the result
                New leaders
                  BROKER  RACK  RECORDS BEHIND  LEADER COUNT       RESULT
                  b3      -     0               4 before, 7 after  chosen
                  b2      -     up to 1280      4 before, 5 after  chosen
                  orders-0, orders-1 and orders-2: b3 won, because b2 was up to 1280 records behind. Kafka alone would
                    choose b2.
                  orders-7: b2 was the only eligible replica; b3 was not eligible, because it was not in the ISR.
                  Scores (the lower one wins, unless it lags): b3 40, b2 120
              2026-11-22 03:20:00.000 incident closed: the broker is healthy and leads its partitions again (record 8)
            Source: records 4, 5, 6, 7, 8, 10, 11, 12, 13 (tanist audit show NUMBER)
        "#]],
    );
}

#[test]
fn short_answers_have_at_most_ten_lines() {
    let short = |question: &str| {
        answer(
            &OperatorResponse::Explained(Box::new(why(question, &history()))),
            Style::plain(200),
        )
    };
    let all = ["inc-4", "b3", "orders-7", "03:31", "not b3 orders-7"]
        .map(short)
        .join("\n");

    expect![[r#"
        inc-4, since 2026-11-22 03:12:07 UTC: b1 has crashed
          Who leads? b1 got its partitions back. Before that, b3 took over orders-0 and orders-1 from b1, because b2 was up to 1280 records behind. b2 took over orders-7 from b1, because no other replica
            could lead. Tanist has not moved 1 other partition.
          Records lost? acks=all: none in this failover. acks=1: any that only b1 had; the exact number is not known.
          How long down? It is not known how long writes stopped.
          Kafka alone: not known
          ended at 2026-11-22 03:20:00 UTC: the broker is healthy and leads its partitions again
        Details: tanist why inc-4 --details

        inc-10, since 2026-11-22 03:30:59 UTC: b3 does not respond
          Who leads? Tanist has confirmed no new leader for the 4 partitions of b3.
          Records lost? acks=all: none, unless Kafka elects a replica that is not in sync. acks=1: any that only b3 has, if another broker takes over.
          How long down? It is not known how long writes stopped. Clients that were connected to a silent broker can wait longer, until their own timeout (for producers, by default up to 60 s).
          Kafka alone: not known
          not ended yet: Tanist is paused; 2 brokers are unreachable at once, and the limit is 1 (guard.blast_radius): check the network first
        inc-4, since 2026-11-22 03:12:07 UTC: b1 has crashed
        Details: tanist why b3 --details

        b2 became leader of orders-7 in inc-4 at 2026-11-22 03:12:07 UTC (record 5)
          b1 is unreachable (LeaderUnreachable); it led 4 partitions
        b2 was the only eligible replica; b3 was not eligible, because it was not in the ISR
          eligible: b2 (0 records behind)
        Details: tanist why partition orders-7 --details

        In the minute from 2026-11-22 03:31:00 UTC, Tanist did not act on inc-10, because the guard stopped its plan (record 11 from 2026-11-22 03:31:00.002)
            Paused: Tanist is paused
            BlastRadius: 2 brokers are unreachable at once, and the limit is 1 (guard.blast_radius): check the network first
          b3 does not respond (BrokerUnresponsive); it led 4 partitions (record 10)
          olga had paused Tanist since 2026-11-22 03:30:00.000: "moving racks" (record 9)
          the mode was auto (record 3)
          Tanist did not act on inc-10 from 2026-11-22 03:31:00.000 to 2026-11-22 03:32:00.000: Paused, BlastRadius (record 12)
          after record 11, Tanist wrote nothing for 59.9 s
        Source: records 3, 9, 10, 11, 12 (tanist audit show NUMBER)

        b2 became leader of orders-7 in inc-4 at 2026-11-22 03:12:07 UTC (record 5)
          b1 is unreachable (LeaderUnreachable); it led 4 partitions
        b3 was not eligible, because it was not in the ISR
          eligible: b2 (0 records behind)
        Details: tanist why not b3 partition orders-7 --details
    "#]].assert_eq(&all);

    assert!(all.split("\n\n").all(|answer| answer.lines().count() <= 10));
}

#[test]
fn why_calculates_with_the_session_timeout_of_the_cluster() {
    let mut records = history();
    let (_, record) = records
        .iter_mut()
        .find(|(_, record)| matches!(record.body, Body::IncidentReclassified { .. }))
        .unwrap();
    record.body = Body::WriteOutage(tanist_model::audit::write_outage::WriteOutage {
        lasted: Duration::from_millis(210),
        ended_ago: Some(Duration::ZERO),
        partitions: 4,
        ..Default::default()
    });

    let told = |timeout| {
        super::why(
            &"inc-4".parse().unwrap(),
            &records,
            ReadFrom::START,
            None,
            timeout,
        )
        .lines
    };

    let kafka_alone = |time: &str| format!("  Kafka alone: about {time} (calculated)");
    assert!(told(DEFAULT_SESSION_TIMEOUT).contains(&kafka_alone("8.90 s")));
    let slower = told(DEFAULT_SESSION_TIMEOUT + Duration::from_secs(9));
    assert!(slower.contains(&kafka_alone("17.9 s")), "{slower:?}");
}

/// Sums up the failures of inc-4, newest first.
fn reports(records: &[AuditRecord]) -> Vec<IncidentReport> {
    let records: Vec<_> = (4..).map(RecordIndex).zip(records).collect();
    let failures = summarize(
        IncidentId(4),
        &records,
        PresentLeaders::Unknown,
        DEFAULT_SESSION_TIMEOUT,
    );
    failures.map(|failure| failure.report).collect()
}

#[test]
fn later_plan_does_not_count_if_kafka_has_replaced_the_leaders() {
    let mut records: Vec<AuditRecord> = history().into_iter().map(|(_, record)| record).collect();
    records.retain(|record| record.incident == Some(IncidentId(4)));
    let report = |records: &[AuditRecord]| reports(records).remove(0);
    assert!(matches!(
        report(&records).response,
        IncidentResponse::MovedLeadership { .. }
    ));

    // Tanist was paused until Kafka had helped.
    let mut waited = records[1].clone();
    let Body::Decided(decision) = &mut waited.body else {
        panic!("{waited:?}")
    };

    decision.plan = None;
    decision.plan_digest = None;
    decision.verdict = DecidedAction::DoNothing(Inaction::NoPlan(NoPlan::NothingAffected));
    records.insert(1, waited);
    let report = report(&records);
    assert!(
        matches!(report.response, IncidentResponse::NoAction(_)),
        "{report:?}"
    );

    assert_eq!(report.cost.unwrap().gain(), None, "{report:?}");
}

#[test]
fn each_failure_of_an_incident_has_its_own_report() {
    let mut records: Vec<AuditRecord> = history().into_iter().map(|(_, record)| record).collect();
    records.retain(|record| record.incident == Some(IncidentId(4)));
    records.retain(|record| !matches!(record.body, Body::IncidentClosed { .. }));
    let mut again = records[0].clone();
    let Body::IncidentOpened(finding) = again.body else {
        panic!("{again:?}")
    };

    again.wall_ms += 600_000;
    again.body = Body::FailedAgain(Finding {
        partitions_led: 9,
        ..finding
    });
    records.push(again);
    let reports = reports(&records);
    let [last, first] = reports.as_slice() else {
        panic!("{reports:?}")
    };

    assert_eq!(
        (last.partitions_led, last.end, &last.response),
        (9, None, &IncidentResponse::Unfinished)
    );
    assert!(
        matches!(first.response, IncidentResponse::MovedLeadership { .. }),
        "{first:?}"
    );
    assert_eq!(first.end.map(|end| end.wall_ms), Some(last.began_wall_ms));
}

#[test]
fn report_tells_an_unknown_loss_in_the_words_of_why() {
    let explanation = why("inc-4", &history());
    let one = &explanation.incidents[0].report;
    let losses = |ids: &[u64]| {
        let incidents = ids.iter().map(|id| IncidentReport {
            id: IncidentId(*id),
            ..one.clone()
        });
        let view = IncidentsView {
            now_wall_ms: one.began_wall_ms,
            since: Duration::from_hours(1),
            until_wall_ms: None,
            session_timeout: DEFAULT_SESSION_TIMEOUT,
            incidents: incidents.collect(),
            writes: None,
            pages: Vec::new(),
            has_more: false,
            totals: Default::default(),
            log_begins_wall_ms: None,
            unwatched: Vec::new(),
            unknown: Vec::new(),
            left_out: BTreeSet::new(),
        };
        let text = answer(
            &OperatorResponse::Incidents(Box::new(view)),
            Style::plain(400),
        );
        let lines = text.lines().filter(|line| line.contains("Records lost in"));
        Vec::from_iter(lines).join("\n")
    };

    let in_why = losses(&[4]).replace("Records lost in inc-4?", "  Records lost?");
    assert!(explanation.lines.contains(&in_why), "{in_why}");
    expect!["Records lost in inc-9 and inc-4? In each: acks=all: none in this failover. acks=1: any that only the failed broker had; the exact number is not known."].assert_eq(&losses(&[9, 4]));
}

#[test]
fn json_of_why_has_the_new_leaders_the_loss_and_the_duration() {
    let json = serde_json::to_value(why("b1", &history())).unwrap();
    let incident = &json["incidents"][0];
    let facts = [
        &incident["new_leaders"],
        &incident["report"]["losses"],
        &incident["report"]["cost"]["writes"],
    ];

    expect![[r#"
        [{"broker":2,"is_elected_by_tanist":true,"partitions":{"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa":[7]}},{"broker":3,"is_elected_by_tanist":true,"partitions":{"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa":[0,1]}}]
        {"acks_one":{"deleted":null,"deleted_by_failback":null,"records_given_up":0},"alert":null,"recovery":null,"replacement":"by_tanist"}
        "unknown""#]].assert_eq(&facts.map(ToString::to_string).join("\n"));
}

#[test]
fn page_of_a_minute_comes_first_with_its_end() {
    let mut records = history();
    let first = |records: &[_]| why("03:32", records).lines.remove(0);
    let page = first(&records);
    assert!(
        page.starts_with("page at 2026-11-22 03:32:00") && page.contains(", not over yet: "),
        "{page}"
    );
    let (mut index, mut end) = records.last().unwrap().clone();
    let key = records.iter().find_map(|(_, record)| match &record.body {
        Body::Alert { alert } => Some(alert.key.clone()),
        _ => None,
    });

    index.0 += 1;
    end.body = Body::AlertEnded { key: key.unwrap() };
    records.push((index, end));
    assert!(
        first(&records).contains(", over since 2026-11-22 03:40:00"),
        "{}",
        first(&records)
    );
}

#[test]
fn why_about_an_unknown_subject_finds_no_record() {
    for question in [
        "payments-3",
        "b9",
        "inc-99",
        "why not b9",
        "why b3 orders-7",
    ] {
        let answer = why(question, &history());
        assert!(
            answer
                .lines
                .iter()
                .all(|line| line.starts_with("no record")),
            "{question}: {:?}",
            answer.lines
        );
    }

    assert_eq!(why("b9", &history()).found, AnswerFound::No);
    assert_eq!(why("b1", &[]).found, AnswerFound::No);
    assert_eq!(
        why("03:12", &[]).lines,
        ["no record is from 03:12:00 UTC or earlier"]
    );
}

/// Returns the audit log with a failback after the first incident.
fn with_failback() -> Vec<(RecordIndex, AuditRecord)> {
    let mut records = history();
    let (_, mut back) = records[4].clone();
    let Body::Decided(decision) = &mut back.body else {
        panic!("{back:?}")
    };

    decision.finding = None;
    let plan = decision.plan.as_mut().unwrap();
    plan.origin = Origin::Failback {
        broker: b(1),
        incident: IncidentId(4),
    };
    plan.choices = vec![LeaderChoice {
        partitions: orders([0, 1, 2, 7]),
        chosen: Some(b(1)),
        kafka_choice: None,
        ..LeaderChoice::default()
    }];

    back.wall_ms = records.last().unwrap().1.wall_ms;
    records.push((RecordIndex(15), back));
    records
}

#[test]
fn why_after_a_failback_names_the_restored_replica_order() {
    let explanation = why("orders-7 details", &with_failback());
    shows(
        &OperatorResponse::Explained(Box::new(explanation)),
        expect![[r#"
            b1 was chosen as leader of orders-7 in inc-4 at 2026-11-22 03:40:00 UTC (record 15)
              Guard: allows the plan
            b1 is first in the replica order from before inc-4, which Tanist restored
              New leaders
                orders-0..2, orders-7: b1 is the first in the restored replica order.
            older decisions about this partition: 1 (add an incident or a time to the question)
            Source: record 15 (tanist audit show NUMBER)
        "#]],
    );
}

#[test]
fn why_claims_nothing_about_records_that_were_not_read() {
    let records: Vec<_> = history().into_iter().skip(13).collect();
    let told = |read| {
        super::why(
            &"03:40".parse().unwrap(),
            &records,
            read,
            None,
            DEFAULT_SESSION_TIMEOUT,
        )
        .lines
        .join("\n")
    };

    assert!(
        told(ReadFrom::START)
            .contains("no incident was open, because no majority of the nodes saw a failure")
    );
    let cut = told(ReadFrom::from(Some(RecordIndex(14))));
    assert!(!cut.contains("no incident was open"), "{cut}");
    assert!(cut.contains("records before 14 were not read"), "{cut}");
}

/// Answers a question from a whole audit log, for a cluster with Kafka's default settings.
fn why(question: &str, records: &[(RecordIndex, AuditRecord)]) -> Explanation {
    super::why(
        &question.parse().unwrap(),
        records,
        ReadFrom::START,
        None,
        DEFAULT_SESSION_TIMEOUT,
    )
}

/// Compares the answer from the fixture's records with `expected`.
fn asks(question: &str, expected: Expect) {
    let explanation = why(&format!("{question} details"), &history());
    shows(
        &OperatorResponse::Explained(Box::new(explanation)),
        expected,
    );
}

/// Compares an answer with `expected` at a width of 110 columns.
fn shows(shown: &OperatorResponse, expected: Expect) {
    expected.assert_eq(&answer(shown, Style::plain(110)));
}

#[test]
fn printed_sizes_and_durations_can_be_typed() {
    use tanist_model::basics::units::{parse_duration, parse_rate};

    for bytes in [5_000, 50_000_000, 1_500_000_000, 20_000_000_000_000] {
        let text = format!("{}/s", super::formatting::bytes_text(bytes));
        assert_eq!(parse_rate(&text), Ok(bytes), "{text}");
    }
    for ms in [250, 1_250, 12_500, 145_000, 5_400_000, 90_000_000] {
        let span = std::time::Duration::from_millis(ms);
        let text = super::formatting::duration_text(span);
        assert_eq!(parse_duration(&text), Ok(span), "{text}");
    }
}
