//! Tests of detection: when each finding is reported, and when it is not.

use expect_test::{Expect, expect};

use super::{BrokerHealth, ClusterHealth, Process, detect};
use crate::fixture::{PLAIN, REFUSED, crashed, parse, refused};
use tanist_model::basics::ids::BrokerId;

/// Returns one line for each finding.
fn findings(fixture: &str) -> String {
    let (snapshot, policy) = parse(fixture);
    let findings = detect(&snapshot, &policy);
    let lines = findings.iter().map(|finding| {
        let votes: Vec<String> = finding
            .votes
            .iter()
            .map(|(node, vote)| format!("{node} {:?}", vote.ballot))
            .collect();
        format!(
            "{} {}: {}\n",
            finding.kind,
            finding.broker,
            votes.join(", ")
        )
    });

    lines.collect()
}

fn check(fixture: &str, expected: Expect) {
    expected.assert_eq(&findings(fixture));
}

/// Expects one finding of this kind about b1, which two of the three nodes cannot reach.
#[track_caller]
fn check_b1(fixture: &str, kind: &str) {
    assert_eq!(
        findings(fixture),
        format!("{kind} b1: n1 Unreachable, n2 Unreachable, n3 Undecided\n")
    );
}

fn plain(extra: &str) -> String {
    format!("{PLAIN}{extra}")
}

/// Nodes 1 and 2 see b1 with this reachability, and all three nodes see this metadata lag.
fn b1_with(reachability: &str, metadata_lag: &str) -> String {
    let observations = format!(
        "n1 sees b1 {reachability} 900ms\nn2 sees b1 {reachability} 800ms\nn3 sees b1 late 100ms\n"
    );
    plain(&format!(
        "{observations}n1 metadata b1 {metadata_lag}\n\
         n2 metadata b1 {metadata_lag}\n\
         n3 metadata b1 {metadata_lag}\n"
    ))
}

#[test]
fn healthy_cluster_has_no_findings() {
    check(PLAIN, expect![""]);
}

#[test]
fn leader_that_refuses_connections_is_unreachable() {
    check_b1(&plain(REFUSED), "LeaderUnreachable");
}

#[test]
fn leader_that_responds_to_no_ping_is_unreachable() {
    check_b1(&b1_with("timed-out", "unknown"), "LeaderUnreachable");
}

#[test]
fn refusing_and_lagging_broker_has_crashed() {
    check_b1(&b1_with("refused", "lagging 1 records 1"), "BrokerCrashed");
}

#[test]
fn refusing_broker_missing_in_quorum_has_crashed() {
    check_b1(&b1_with("refused", "missing records 1"), "BrokerCrashed");
}

#[test]
fn silent_and_lagging_broker_is_unresponsive() {
    check_b1(
        &b1_with("timed-out", "lagging 2 records 1"),
        "BrokerUnresponsive",
    );
}

#[test]
fn crashed_follower_is_reported() {
    let fixture =
        b1_with("refused", "lagging 1 records 1").replace("led b1 of 1,2,3", "led b2 of 2,1,3");
    check_b1(&fixture, "BrokerCrashed");
}

#[test]
fn unreachable_but_caught_up_broker_has_lost_its_clients() {
    check_b1(
        &b1_with("refused", "caught-up records 1"),
        "ClientListenerUnreachable",
    );
    check_b1(
        &b1_with("timed-out", "caught-up records 1"),
        "ClientListenerUnreachable",
    );
}

#[test]
fn refusing_broker_that_has_caught_up_again_is_recovering() {
    check_b1(
        &b1_with("refused", "caught-up records 2 once-lagging"),
        "BrokerRecovering",
    );
    let fenced = b1_with("refused", "caught-up records 2").replace("b1 rack a", "b1 rack a fenced");
    check_b1(&fenced, "BrokerRecovering");
}

#[test]
fn crash_stays_one_until_the_metadata_log_shows_life() {
    let kind_with = |metadata_lag: &str| {
        let fixture = b1_with("refused", metadata_lag)
            .replace("900ms", "9900ms")
            .replace("800ms", "9800ms")
            .replace("late 100ms", "refused 9700ms")
            .replace("led b1 of", "led b2 of");
        let (mut snapshot, policy) =
            parse(&format!("{fixture}incident b1 inc-5 broker_crashed idle\n"));
        snapshot.just_unfenced.insert(BrokerId(1));
        detect(&snapshot, &policy)[0].kind.to_string()
    };

    assert_eq!(kind_with("lagging 20 records 20"), "BrokerCrashed");
    assert_eq!(kind_with("lagging 1 records 20"), "BrokerRecovering");
}

#[test]
fn starting_broker_that_misses_a_record_is_not_shut_down() {
    let starting = b1_with("refused", "lagging 1 records 9")
        .replace("led b1 of 1,2,3 isr 1,2,3", "led b2 of 1,2,3 isr 2,3");
    check_b1(
        &format!("{starting}incident b1 inc-5 broker_recovering idle\n"),
        "BrokerRecovering",
    );
}

#[test]
fn broker_that_lagged_is_judged_after_two_new_records() {
    let no_finding = || expect![""];
    check(
        &b1_with("refused", "caught-up records 1 once-lagging"),
        no_finding(),
    );
    check(
        &b1_with("timed-out", "caught-up records 1 once-lagging"),
        no_finding(),
    );

    check_b1(
        &format!(
            "{}incident b1 inc-5 broker_shut_down idle\n",
            b1_with("refused", "caught-up records 1 once-lagging")
        ),
        "BrokerShutDown",
    );
    check_b1(
        &b1_with("timed-out", "caught-up records 2 once-lagging"),
        "ClientListenerUnreachable",
    );
}

#[test]
fn metadata_records_before_the_failure_do_not_count() {
    let seen_early_by_n3 = format!(
        "{PLAIN}n1 sees b1 refused 60ms\n\
         n2 sees b1 refused 60ms\n\
         n3 sees b1 timed-out 5s\n\
         n1 metadata b1 caught-up records 0\n\
         n2 metadata b1 caught-up records 0\n\
         n3 metadata b1 caught-up records 9\n"
    );
    check(
        &seen_early_by_n3,
        expect![[r#"
            LeaderUnreachable b1: n1 Unreachable, n2 Unreachable, n3 Unreachable
        "#]],
    );

    check(
        &seen_early_by_n3.replace("caught-up records 0", "caught-up records 1"),
        expect![[r#"
            ClientListenerUnreachable b1: n1 Unreachable, n2 Unreachable, n3 Unreachable
        "#]],
    );
}

#[test]
fn refusing_broker_outside_all_isrs_has_shut_down() {
    let left_all_isrs = b1_with("refused", "missing records 1")
        .replace("led b1 of 1,2,3 isr 1,2,3", "led b2 of 1,2,3 isr 2,3");
    check_b1(&left_all_isrs, "BrokerShutDown");
}

#[test]
fn refusing_broker_is_judged_after_newer_metadata_arrives() {
    let older = b1_with("refused", "missing records 1") + "single-source\nmetadata-age 2s\n";
    check(&older, expect![""]);
    let newer = b1_with("refused", "missing records 1") + "single-source\nmetadata-age 200ms\n";
    check_b1(&newer, "BrokerCrashed");
    let wait_is_over = older.replace("refused 900ms", "refused 1200ms");
    check_b1(&wait_is_over, "BrokerCrashed");
}

#[test]
fn reachable_broker_that_lags_by_four_records_is_reported() {
    let lagging = |n: u32| {
        (1..=3)
            .map(|node| format!("n{node} metadata b2 lagging {n} records 9\n"))
            .collect::<String>()
    };
    check(
        &plain(&lagging(4)),
        expect![[r#"
            MetadataLagging b2: n1 Undecided, n2 Undecided, n3 Undecided
        "#]],
    );
    check(&plain(&lagging(3)), expect![""]);
}

#[test]
fn reachable_broker_that_is_unregistered_is_reported() {
    check(
        &PLAIN.replace("rack c", "rack c unregistered"),
        expect![[r#"
            UnregisteredButRunning b3: n1 Undecided, n2 Undecided, n3 Undecided
        "#]],
    );
}

#[test]
fn disagreement_of_the_nodes_is_reported_after_a_second() {
    let split = "n1 sees b1 timed-out 600ms\n\
                 n2 sees b1 timed-out 500ms\n\
                 n3 sees b1 reachable 60s sent 200ms\n";
    check(&plain(split), expect![""]);
    check(
        &plain(&split.replace("timed-out 600ms", "timed-out 1600ms")),
        expect![[r#"
            ConflictingViews b1: n1 Unreachable, n2 Unreachable, n3 Reachable
        "#]],
    );
}

#[test]
fn response_to_an_earlier_request_is_no_contradiction() {
    let sent_before = "n1 sees b1 refused 60ms\n\
                       n2 sees b1 refused 50ms\n\
                       n3 sees b1 reachable 60s sent 61ms\n\
                       n1 metadata b1 unknown\n\
                       n2 metadata b1 unknown\n";
    check_b1(&plain(sent_before), "LeaderUnreachable");
}

#[test]
fn failure_seen_by_one_node_is_unknown_after_a_second() {
    let alone = "n1 sees b1 timed-out 900ms\nn2 sees b1 denied 60s\nn3 sees b1 late 10ms\n";
    check(&plain(alone), expect![""]);
    check(
        &plain(&alone.replace("900ms", "1000ms")),
        expect![[r#"
            Unknown b1: n1 Unreachable, n2 Unavailable(Denied), n3 Undecided
        "#]],
    );
}

#[test]
fn broker_that_denies_access_is_unknown_not_unreachable() {
    check(
        &plain("n1 sees b1 denied 60s\nn2 sees b1 denied 60s\n"),
        expect![[r#"
            Unknown b1: n1 Unavailable(Denied), n2 Unavailable(Denied), n3 Undecided
        "#]],
    );
}

#[test]
fn all_brokers_are_unknown_if_most_nodes_are_unhealthy() {
    let two_unhealthy_nodes = "n1 local-health 4\nn2 local-health 8\n";
    check(
        &plain(two_unhealthy_nodes),
        expect![[r#"
            Unknown b1: n1 Abstained, n2 Abstained, n3 Undecided
            Unknown b2: n1 Abstained, n2 Abstained, n3 Undecided
            Unknown b3: n1 Abstained, n2 Abstained, n3 Undecided
        "#]],
    );
    check(&plain("n1 local-health 4\n"), expect![""]);
}

#[test]
fn old_reports_and_abstaining_nodes_do_not_count() {
    for lost in [
        "n2 age 501ms",
        "n2 local-health 4",
        "n2 no-vote b1",
        "n2 unheard",
    ] {
        check(&plain(&format!("{REFUSED}{lost}\n")), expect![""]);
    }

    check_b1(
        &plain(&format!(
            "{REFUSED}n2 age 500ms\nn2 local-health 3\nn3 sees b1 late 20ms sent 900ms\n"
        )),
        "LeaderUnreachable",
    );
}

#[test]
fn incident_keeps_its_finding_until_the_broker_is_healthy() {
    // Tanist has taken the broker out of all ISRs. That must not look like a controlled shutdown.
    let after_fence = b1_with("refused", "missing records 3")
        .replace("led b1 of 1,2,3 isr 1,2,3", "led b2 of 1,2,3 isr 2,3");
    check_b1(
        &format!("{after_fence}incident b1 inc-5 broker_crashed acted\n"),
        "BrokerCrashed",
    );
    check(
        &plain(
            "n1 sees b1 recovering 2s\n\
             n2 sees b1 recovering 2s\n\
             incident b1 inc-5 broker_unresponsive acted\n",
        ),
        expect![[r#"
            BrokerUnresponsive b1: n1 Undecided, n2 Undecided, n3 Undecided
        "#]],
    );

    check(
        &plain("incident b1 inc-5 broker_unresponsive acted\n"),
        expect![""],
    );
}

#[test]
fn finding_of_an_incident_changes_when_more_is_known() {
    check_b1(
        &format!(
            "{}incident b1 inc-5 leader_unreachable acted\n",
            b1_with("refused", "lagging 1 records 1")
        ),
        "BrokerCrashed",
    );
    check_b1(
        &format!(
            "{}incident b1 inc-5 broker_crashed acted\n",
            b1_with("refused", "caught-up records 2 once-lagging")
        ),
        "BrokerRecovering",
    );
}

#[test]
fn crash_can_become_a_shutdown_only_within_two_seconds() {
    let left_all_isrs = |unreachable_for: &str| {
        let left = b1_with("refused", "missing records 1")
            .replace("led b1 of 1,2,3 isr 1,2,3", "led b2 of 1,2,3 isr 2,3");
        left.replace("900ms", unreachable_for)
            .replace("800ms", unreachable_for)
            .replace("late 100ms", &format!("refused {unreachable_for}"))
    };
    check(
        &format!(
            "{}incident b1 inc-5 broker_crashed open\n",
            left_all_isrs("1s")
        ),
        expect![[r#"
            BrokerShutDown b1: n1 Unreachable, n2 Unreachable, n3 Unreachable
        "#]],
    );

    check(
        &format!(
            "{}incident b1 inc-5 broker_crashed open\n",
            left_all_isrs("2s")
        ),
        expect![[r#"
            BrokerCrashed b1: n1 Unreachable, n2 Unreachable, n3 Unreachable
        "#]],
    );

    check_b1(
        &format!(
            "{}incident b1 inc-5 broker_shut_down open\n",
            b1_with("refused", "missing records 1").replace("led b1 of", "led b2 of")
        ),
        "BrokerShutDown",
    );
}

#[test]
fn newer_metadata_is_awaited_after_a_refused_connection() {
    let awaiting = |lines: &str| {
        let (snapshot, policy) = parse(&plain(&format!("{REFUSED}{lines}")));
        ClusterHealth::judge(&snapshot, &policy).brokers_where(|health| health.awaits_metadata)
    };
    assert_eq!(
        awaiting("single-source\nmetadata-age 100ms\n"),
        [BrokerId(1)].into()
    );
    assert!(awaiting("single-source\nmetadata-age 60ms\n").is_empty());
    let long = "n1 sees b1 refused 1s\nn2 sees b1 refused 1s\nsingle-source\nmetadata-age 2s\n";
    assert!(awaiting(long).is_empty());
}

#[test]
fn closed_connections_do_not_prove_the_end_of_a_process() {
    let process = |fixture: String| {
        let (snapshot, policy) = parse(&fixture);
        BrokerHealth::judge(BrokerId(1), &snapshot, &policy).process
    };
    let closed = "n1 sees b1 closed 400ms\nn2 sees b1 closed 400ms\n";

    assert_eq!(process(refused(closed)), Process::Unclear);
    assert_eq!(process(crashed(closed)), Process::Down);
    assert_eq!(process(crashed("")), Process::Dead);
}
