//! Tests of the guard's last check before a step is sent.

use super::super::recheck;
use super::*;

/// The objections to the first step if `change` is added to the fixture after the plan was made.
fn recheck_step(fixture: &str, change: &str) -> Vec<Objection> {
    let (plan, _, _, _) = allowed_plan(fixture);
    let (snapshot, policy) = parse(&format!("{fixture}{change}"));
    recheck(&plan.steps[0], &plan, &snapshot, &policy)
}

#[test]
fn removal_is_checked_again_before_it_is_sent() {
    let own = "in-flight inc-9\ncool-down b1 inc-9 10s\n";
    assert_eq!(recheck_step(&refused(""), own), []);
    let objection_names = |change: &str| names(&recheck_step(&refused(""), &format!("{own}{change}")));
    assert_eq!(objection_names("paused\n"), ["Paused"]);
    assert_eq!(objection_names("n1 no-controller\n"), ["ControllerUnreachable"]);
    assert_eq!(objection_names("maintenance b1\n"), ["Maintenance"]);
    let split = objection_names("n2 sees b1 recovering 10ms sent 5ms\n");
    assert!(split.contains(&"NoMajority"), "{split:?}");
}

#[test]
fn step_is_sent_if_at_least_one_partition_can_still_move() {
    let step = refused("");
    assert_eq!(recheck_step(&step, "p0..p4 led b1 of 1,3,2 isr 1,2,3 min 2\n"), []);
    assert_eq!(recheck_step(&step, "p0..p5 led b1 of 3,2,1 isr 1,2,3 min 2\n"), [Objection::ClusterStateChanged]);
    assert_eq!(names(&recheck_step(&step, "p0..p5 led b1 of 1,2,3 isr 1 min 2\n")), ["TargetNotInSync"]);
    assert_eq!(names(&recheck_step(&step, "reassigning p0..p5\n")), ["ReassignmentInProgress"]);
}
