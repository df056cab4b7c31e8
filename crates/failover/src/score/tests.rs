//! Tests of the leader score.

use expect_test::{Expect, expect};

use crate::detect::BrokerHealth;
use crate::evaluate::evaluate;
use crate::fixture::{PLAIN, REFUSED, crashed, parse, show, show_choices};
use crate::plan::plan_for;
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::plan::{LeaderChoice, LogEndOffsetsAge};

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

/// b2 lacks 1,280 records of each partition, which only the fresh log end offsets show.
const B2_LAGS: &str = "fresh p0..p5 2=1000 3=2280\n";

/// Returns the choices after a crash of b1.
fn choices(extra: &str) -> Vec<LeaderChoice> {
    let (snapshot, policy) = parse(&crashed(extra));
    let finding = BrokerHealth::judge(BrokerId(1), &snapshot, &policy)
        .finding
        .unwrap();
    plan_for(&finding, &snapshot, &policy).unwrap().choices
}

/// Returns how many of the six partitions b2 and b3 get.
fn shares(extra: &str) -> [usize; 2] {
    let choices = choices(extra);
    [2, 3].map(|broker| {
        choices
            .iter()
            .filter(|choice| choice.chosen == Some(BrokerId(broker)))
            .map(|choice| choice.partitions.len())
            .sum()
    })
}

fn all_nodes(line: &str) -> String {
    format!("n1 {line}\nn2 {line}\nn3 {line}\n")
}

#[test]
fn lag_outweighs_load_rack_and_cool_down() {
    for against_b3 in [
        "",
        "p6..p99 led b3 of 3,2 isr 3,2\n",
        "broker b3 rack a\n",
        "demoted b3 inc-3 10s\n",
    ] {
        assert_eq!(
            shares(&format!("{B2_LAGS}{against_b3}")),
            [0, 6],
            "{against_b3}"
        );
    }
    assert_eq!(shares("fresh p0..p5 2=2280 3=1000\n"), [6, 0]);
}

#[test]
fn load_outweighs_the_rack_of_a_single_failed_broker() {
    assert_eq!(shares("broker b2 rack a\n"), [3, 3]);

    let enough_room = "broker b2 rack a\nbroker b4 rack b\np6..p99 led b4 of 4,2 isr 4,2\n";
    assert_eq!(shares(enough_room), [0, 6]);
}

#[test]
fn lag_within_the_noise_leaves_the_choice_to_the_load() {
    assert_eq!(shares("fresh p0..p5 2=1000 3=1100\n"), [3, 3]);
    assert_eq!(shares("fresh p0..p5 2=1000 3=1101\n"), [0, 6]);
    assert_eq!(shares(&format!("{B2_LAGS}grows p0..p5 12800 1\n")), [3, 3]);
    assert_eq!(shares(&format!("{B2_LAGS}grows p0..p5 12790 1\n")), [0, 6]);
}

#[test]
fn what_comes_before_lag_is_recorded_with_its_cost() {
    let failing_rack = format!(
        "broker b3 rack a\nbroker b4 rack a\n{}",
        all_nodes("sees b4 refused 100ms")
    );

    for reason in ["policy never b3\n", "suspected b3\n", &failing_rack] {
        let extra = format!("{B2_LAGS}{reason}");
        let cost: u64 = choices(&extra)
            .iter()
            .map(|choice| choice.records_given_up)
            .sum();

        assert_eq!(shares(&extra), [6, 0], "{reason}");
        assert_eq!(cost, 6 * 1280, "{reason}");
    }
}

#[test]
fn lag_comes_before_the_preference_of_a_person() {
    for preference in ["policy prefer b2\n", "demoted b3 inc-3 10s\n"] {
        assert_eq!(
            shares(&format!("{B2_LAGS}{preference}")),
            [0, 6],
            "{preference}"
        );
    }
}

#[test]
fn lag_decides_although_the_longest_log_may_not_lead() {
    let extra = "broker b4\np0..p5 led b1 of 1,2,3,4 isr 1,2,3,4 e 7\nsuspected b4\n\
                 fresh p0..p5 2=1000 3=2000 4=9000\n";
    assert_eq!(shares(extra), [0, 6]);
}

#[test]
fn longer_log_of_an_older_epoch_does_not_win() {
    assert_eq!(shares("fresh p0..p5 2=9000@6 3=1000\n"), [0, 6]);
}

#[test]
fn old_log_end_offsets_count_only_for_a_large_lag() {
    for (extra, expected) in [
        ("ends p0..p5 2=1000 3=11000\n", [3, 3]),
        ("ends p0..p5 2=1000 3=11001\n", [0, 6]),
        // The logs grow by more than this difference between two readings, so it is no sign of lag.
        ("ends p0..p5 2=1000 3=31000\ngrows p0..p5 8000 1\n", [3, 3]),
        // b2 has not responded since the failure.
        ("fresh p0..p5 3=50000\n", [3, 3]),
        // The leader has written more records since both followers reported their fresh offsets.
        ("fresh p0..p5 2=100 3=500\n", [3, 3]),
    ] {
        assert_eq!(shares(extra), expected, "{extra}");
        assert_eq!(
            choices(extra)[0].log_end_offsets,
            Some(LogEndOffsetsAge::Old),
            "{extra}"
        );
    }
}

#[test]
fn only_a_single_pause_is_forgiven_after_30_seconds() {
    for (cause, pauses, healthy_for, expected) in [
        ("broker_unresponsive", 1, "30s", [3, 3]),
        ("broker_unresponsive", 1, "29s", [0, 6]),
        ("broker_unresponsive", 2, "60s", [0, 6]),
        // It was restarted while it hung.
        ("broker_unresponsive", 0, "60s", [0, 6]),
        ("broker_crashed", 1, "60s", [0, 6]),
    ] {
        let extra = format!(
            "demoted b2 inc-3 100s\nincident b2 inc-3 {cause} acted\n{}{}",
            all_nodes(&format!("pauses b2 {pauses}")),
            all_nodes(&format!("sees b2 reachable {healthy_for}")),
        );
        assert_eq!(shares(&extra), expected, "{extra}");
    }
}

#[test]
fn slow_broker_leads_only_if_the_others_lack_records() {
    let slow = |broker: &str| all_nodes(&format!("slow-responses {broker} 500ms"));

    assert_eq!(shares(&slow("b3")), [6, 0]);
    assert_eq!(shares(&format!("{}{B2_LAGS}", slow("b3"))), [0, 6]);
    assert_eq!(shares("n1 slow-responses b3 500ms\n"), [3, 3]);
}

#[test]
fn slowness_does_not_count_if_most_brokers_are_slow() {
    let slow = all_nodes("slow-responses b1 500ms") + &all_nodes("slow-responses b3 500ms");
    assert_eq!(shares(&slow), [3, 3]);
}

#[test]
fn restarted_broker_comes_last_until_its_canary() {
    assert_eq!(shares("incident b2 inc-3 broker_crashed acted\n"), [0, 6]);
}

#[test]
fn incoming_bytes_count_as_load() {
    check(
        "load b1 60000000\nload b2 90000000\nload b3 0\ngrows p0..p5 1000 10000000\n",
        expect![[r#"
            p3: b2, Kafka b2
              b1 FailedBroker
              b2 240 = rack 0 load 0 (bytes 600 internal 0) health 0
              b3 600 = rack 1000 load 1000 health 0
            p4: b2, Kafka b2
              b1 FailedBroker
              b2 360 = rack 0 load 0 (bytes 900 internal 0) health 0
              b3 600 = rack 1000 load 1000 health 0
            p5: b2, Kafka b2
              b1 FailedBroker
              b2 480 = rack 0 load 0 (bytes 1200 internal 0) health 0
              b3 600 = rack 1000 load 1000 health 0
            p0..p2(3): b3, Kafka b2
              b1 FailedBroker
              b2 240 = rack 0 load 0 (bytes 600 internal 0) health 0
              b3 0 = rack 0 load 0 health 0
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
              b2 0 = rack 0 load 0 health 0
              b3 0 = rack 0 load 0 health 0
            p3..p5(3): b3, Kafka b2
              b1 FailedBroker
              b2 600 = rack 1000 load 1000 health 0
              b3 0 = rack 0 load 0 health 0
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
              b2 0 = rack 0 load 0 health 0
              b3 0 = rack 0 load 0 health 0
            i0: b3, Kafka b2
              b1 FailedBroker
              b2 420 = rack 100 load 100 (bytes 0 internal 1000) health 0
              b3 0 = rack 0 load 0 health 0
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
          b2 0 = rack 0 load 0 health 0
          b3 0 = rack 0 load 0 health 0
        p3: b2, Kafka b2
          b1 FailedBroker
          b2 600 = rack 1000 load 1000 health 0
          b4 Cordoned
        p4: b2, Kafka b2
          b2 600 = rack 1000 load 1000 health 0
          b4 Cordoned
          b1 FailedBroker
        p5: b3, Kafka b2
          b1 FailedBroker
          b2 600 = rack 1000 load 1000 health 0
          b3 0 = rack 0 load 0 health 0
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
