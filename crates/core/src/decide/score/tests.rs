//! Tests of the leader score.

use expect_test::{Expect, expect};

use crate::decide::evaluate::evaluate;
use crate::decide::fixture::{PLAIN, REFUSED, crashed, parse, show, show_choices};
use tanist_model::ids::BrokerId;

/// Compares the candidates with `expected`. `extra` is added to a cluster in which b1 refuses
/// connections.
fn check(extra: &str, expected: Expect) {
    let (snapshot, policy) = parse(&format!("{PLAIN}{REFUSED}{extra}"));
    let plan = evaluate(&snapshot, &policy)[0]
        .planned
        .plan()
        .expect("a plan")
        .0
        .clone();
    expected.assert_eq(&show_choices(&plan));
}

#[test]
fn few_large_records_count_as_lag_in_bytes() {
    // b2 lacks 1000 records of 1 MB.
    check(
        "ends p0..p5 1=2000 2=1000 3=2000\ngrows p0..p5 2000 2000000000\n",
        expect![[r#"
            p0..p2(3): b3, Kafka b2
              b1 FailedBroker
              b2 545 = lag 0 (bytes 1000 time 0) rack 0 load 0 health 0
              b3 0 = lag 0 rack 0 load 0 health 0
            p3..p5(3): b3, Kafka b2
              b1 FailedBroker
              b2 545 = lag 0 (bytes 1000 time 0) rack 0 load 0 health 0
              b3 272 = lag 0 rack 1000 load 1000 health 0
        "#]],
    );
}

#[test]
fn few_records_of_a_slow_partition_count_as_lag_in_time() {
    // b2 lacks 20 records at one record per second. Minus the 5 s between two readings, that is
    // 15 s of the 30 s limit.
    check(
        "ends p0..p5 1=150 2=130 3=150\ngrows p0..p5 1 100\n",
        expect![[r#"
            p3..p5(3): b2, Kafka b2
              b1 FailedBroker
              b2 272 = lag 0 (bytes 0 time 500) rack 0 load 0 health 0
              b3 272 = lag 0 rack 1000 load 1000 health 0
            p0..p2(3): b3, Kafka b2
              b1 FailedBroker
              b2 272 = lag 0 (bytes 0 time 500) rack 0 load 0 health 0
              b3 0 = lag 0 rack 0 load 0 health 0
        "#]],
    );
}

#[test]
fn growth_between_two_readings_is_no_lag_in_time() {
    check(
        "ends p0..p5 1=90000 2=60000 3=90000\ngrows p0..p5 8000 80000\n",
        expect![[r#"
            p3..p5(3): b2, Kafka b2
              b1 FailedBroker
              b2 163 = lag 300 rack 0 load 0 health 0
              b3 272 = lag 0 rack 1000 load 1000 health 0
            p0..p2(3): b3, Kafka b2
              b1 FailedBroker
              b2 163 = lag 300 rack 0 load 0 health 0
              b3 0 = lag 0 rack 0 load 0 health 0
        "#]],
    );
}

#[test]
fn only_lag_in_records_counts_if_the_rate_is_unknown() {
    check(
        "ends p0..p5 1=150 2=130 3=150\n",
        expect![[r#"
            p0..p2(3): b2, Kafka b2
              b1 FailedBroker
              b2 0 = lag 0 rack 0 load 0 health 0
              b3 0 = lag 0 rack 0 load 0 health 0
            p3..p5(3): b3, Kafka b2
              b1 FailedBroker
              b2 272 = lag 0 rack 1000 load 1000 health 0
              b3 0 = lag 0 rack 0 load 0 health 0
        "#]],
    );
}

#[test]
fn incoming_bytes_count_as_load() {
    check(
        "load b1 60000000\nload b2 90000000\nload b3 0\ngrows p0..p5 1000 10000000\n",
        expect![[r#"
            p3: b2, Kafka b2
              b1 FailedBroker
              b2 109 = lag 0 rack 0 load 0 (bytes 600 internal 0) health 0
              b3 272 = lag 0 rack 1000 load 1000 health 0
            p4: b2, Kafka b2
              b1 FailedBroker
              b2 163 = lag 0 rack 0 load 0 (bytes 900 internal 0) health 0
              b3 272 = lag 0 rack 1000 load 1000 health 0
            p5: b2, Kafka b2
              b1 FailedBroker
              b2 181 = lag 0 rack 0 load 0 (bytes 1000 internal 0) health 0
              b3 272 = lag 0 rack 1000 load 1000 health 0
            p0..p2(3): b3, Kafka b2
              b1 FailedBroker
              b2 109 = lag 0 rack 0 load 0 (bytes 600 internal 0) health 0
              b3 0 = lag 0 rack 0 load 0 health 0
        "#]],
    );
}

#[test]
fn incoming_bytes_do_not_matter_in_a_quiet_cluster() {
    check(
        "load b1 6000\nload b2 90000\nload b3 0\ngrows p0..p5 10 1000\n",
        expect![[r#"
            p0..p2(3): b2, Kafka b2
              b1 FailedBroker
              b2 0 = lag 0 rack 0 load 0 health 0
              b3 0 = lag 0 rack 0 load 0 health 0
            p3..p5(3): b3, Kafka b2
              b1 FailedBroker
              b2 272 = lag 0 rack 1000 load 1000 health 0
              b3 0 = lag 0 rack 0 load 0 health 0
        "#]],
    );
}

#[test]
fn broker_with_many_coordinators_is_avoided() {
    // b2 leads no user partition, so the number of leaders alone would favour it.
    check(
        "p0..p0 led b1 of 1,2,3 isr 1,2,3 internal\np1..p6 led b2 of 2,1,3 isr 1,2,3 internal\n\
         p6..p15 led b3 of 3,1,2 isr 1,2,3 min 2\n",
        expect![[r#"
            p0..p5(6): b2, Kafka b2
              b1 FailedBroker
              b2 0 = lag 0 rack 0 load 0 health 0
              b3 0 = lag 0 rack 0 load 0 health 0
            i0: b3, Kafka b2
              b1 FailedBroker
              b2 190 = lag 0 rack 100 load 100 (bytes 0 internal 1000) health 0
              b3 0 = lag 0 rack 0 load 0 health 0
        "#]],
    );
}

#[test]
fn cordoned_broker_is_not_eligible() {
    // A reorder of p3 would name b4, so p3 stays as it is. p4 already has its new leader first and
    // needs no reorder.
    let text = format!(
        "{PLAIN}{REFUSED}broker b4\n\
         cordoned b4\n\
         p3 led b1 of 1,2,4 isr 1,2,4\n\
         p4 led b1 of 2,4,1 isr 1,2,4\n"
    );
    let (snapshot, policy) = parse(&text);
    let evaluations = evaluate(&snapshot, &policy);

    expect![[r#"
        LeaderUnreachable b1, leads 6, unreachable 1
          1. Immediately RemoveFromIsr p0..p2(3) 1,2,3->2,3,1 p5 1,2,3->3,1,2
          2. Immediately ElectPreferred p4 2,4,1->2,4,1
          allowed
    "#]]
    .assert_eq(&show(&evaluations));
    let (plan, _) = evaluations[0].planned.plan().expect("a plan");
    expect![[r#"
        p0..p2(3): b2, Kafka b2
          b1 FailedBroker
          b2 0 = lag 0 rack 0 load 0 health 0
          b3 0 = lag 0 rack 0 load 0 health 0
        p3: b2, Kafka b2
          b1 FailedBroker
          b2 272 = lag 0 rack 1000 load 1000 health 0
          b4 Cordoned
        p4: b2, Kafka b2
          b2 272 = lag 0 rack 1000 load 1000 health 0
          b4 Cordoned
          b1 FailedBroker
        p5: b3, Kafka b2
          b1 FailedBroker
          b2 272 = lag 0 rack 1000 load 1000 health 0
          b3 0 = lag 0 rack 0 load 0 health 0
    "#]]
    .assert_eq(&show_choices(plan));
}

#[test]
fn recovering_broker_leads_only_instead_of_a_suspected_one() {
    let recovering = "n1 sees b3 recovering 2000ms\n\
                      n2 sees b3 recovering 2000ms\n\
                      n3 sees b3 recovering 2000ms\n";

    for (extra, leader) in [
        ("", 2),
        ("suspected b2\n", 3),
        ("suspected b2\nsuspected b3\n", 2),
        ("suspected b2\nmaintenance b3\n", 2),
    ] {
        let (snapshot, policy) = parse(&crashed(&format!("{recovering}{extra}")));
        let evaluated = evaluate(&snapshot, &policy);
        let (plan, _) = evaluated[0].planned.plan().expect("a plan");

        assert!(!plan.choices.is_empty());
        for choice in &plan.choices {
            assert_eq!(choice.chosen, Some(BrokerId(leader)), "{extra}");
        }
    }
}
