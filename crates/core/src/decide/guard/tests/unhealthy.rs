//! Tests of the guard with brokers that failed long ago, lag, or may have failed together.

use super::*;

#[test]
fn long_fenced_broker_does_not_count_towards_the_blast_radius() {
    let b2_refused = "n1 sees b2 refused 31s\nn3 sees b2 refused 31s\n";
    let fenced = "broker b2 rack b fenced\np0..p5 led b1 of 1,2,3 isr 1,3 min 2\n";
    let held = |change: String| names(&objections(&refused(""), &change)).contains(&"BlastRadius");
    assert!(!held(format!("{fenced}{b2_refused}")));
    assert!(held(b2_refused.to_owned()), "Kafka has not fenced it");
    assert!(held(format!("{fenced}{}", b2_refused.replace("31s", "29s"))), "both may have failed together");
    assert!(
        held(format!("{fenced}{}", b2_refused.replacen("31s", "1s", 1))),
        "only one node has seen it for long enough"
    );
}

#[test]
fn lagging_broker_must_not_become_leader() {
    let two_nodes_see_lag = "n1 metadata b2 lagging 4 records 0\nn2 metadata b2 lagging 4 records 0\n";
    assert!(names(&objections(&refused(""), two_nodes_see_lag)).contains(&"TargetNotInSync"));
    assert_eq!(
        names(&objections(&refused(""), "n1 metadata b2 lagging 4 records 0\n")),
        [""; 0],
        "only one node sees the lag"
    );
}

#[test]
fn broker_is_not_removed_while_another_one_may_have_failed() {
    let b2_may_have_failed = "n1 metadata b2 lagging 1 records 0\nn1 sees b2 reachable 9s sent 500ms\nn2 sees b2 reachable 9s sent 500ms\n\
        n3 sees b2 reachable 9s sent 500ms\n";
    let held = |fixture: &str, change: &str| names(&objections(fixture, change)).contains(&"BlastRadius");
    let crash = crashed("");
    assert!(held(&crash, b2_may_have_failed));
    assert!(!held(&crash, &b2_may_have_failed.replacen("500ms", "100ms", 1)), "b2 has answered since");
    let long_ago = crash.replace("400ms", "6s").replace("late 100ms", "late 100ms sent 9s");
    assert!(!held(&long_ago, &b2_may_have_failed.replace("500ms", "7s")), "b2 would count as unreachable by now");
}
