//! Tests how a new trio leader derives from Kafka's metadata the outcome of a plan that the old
//! trio leader had begun.

use expect_test::{Expect, expect};

use crate::execution::verification::reconciled_outcome;
use tanist_failover::evaluate::evaluate;
use tanist_failover::fixture::{PLAIN, REFUSED, parse};
use tanist_model::failover::outcome::StepStatus;

/// Makes the plan for a fixture. Compares its outcome in later metadata with `expected`.
fn check(fixture: &str, later: &str, expected: Expect) {
    let (snapshot, policy) = parse(fixture);
    let planned = evaluate(&snapshot, &policy).remove(0).planned;
    let (plan, digest) = planned.plan().expect("a plan");
    let outcome = reconciled_outcome(plan, digest, &parse(later).0.metadata);
    let step = |status: &StepStatus| match status {
        StepStatus::Done { refused: not, .. } if not.is_empty() => "done".to_owned(),
        StepStatus::Done {
            applied: done,
            refused: not,
        } => format!("done {} not {}", done.len(), not[0].1.len()),
        StepStatus::NotSent(_) => "not sent".to_owned(),
        StepStatus::NotConfirmed
        | StepStatus::Refused(_)
        | StepStatus::NoResponse
        | StepStatus::DryRun => {
            format!("{status:?}")
        }
    };

    let steps: Vec<String> = outcome
        .steps
        .iter()
        .map(|outcome| step(&outcome.status))
        .collect();
    expected.assert_eq(&format!("{:?}: {}", outcome.status, steps.join(", ")));
}

/// The broker has certainly crashed.
const CRASHED: &str = "n1 sees b1 refused 400ms\n\
                       n2 sees b1 refused 400ms\n\
                       n1 metadata b1 lagging 1 records 1\n\
                       n2 metadata b1 lagging 1 records 1\n\
                       n3 sees b1 late 100ms\n";

#[test]
fn failover_by_kafka_does_not_count_as_a_sent_step() {
    let fixture = format!("{PLAIN}{CRASHED}");
    let fenced = "broker b1 fenced\np0..p5 led b2 of 1,2,3 isr 2,3\n";
    check(
        &fixture,
        &format!("{PLAIN}{fenced}"),
        expect!["NotDone: not sent"],
    );

    // Only Tanist reorders replicas.
    check(
        &fixture,
        &format!("{PLAIN}{fenced}p0 led b2 of 2,3,1 isr 2,3\n"),
        expect!["Unknown: done 0 not 6"],
    );
}

#[test]
fn reordering_without_election_has_unknown_outcome() {
    let ordered =
        format!("{PLAIN}p0..p2 led b1 of 2,3,1 isr 1,2,3\np3..p5 led b1 of 3,2,1 isr 1,2,3\n");
    check(
        &format!("{PLAIN}{REFUSED}"),
        &ordered,
        expect!["Unknown: done 0 not 6"],
    );
}

#[test]
fn elections_are_judged_by_the_current_leaders() {
    let elections = |later: &str, expected| {
        check(
            &format!("{PLAIN}{REFUSED}"),
            &format!("{PLAIN}{later}"),
            expected,
        )
    };
    elections("", expect!["NotDone: not sent"]);
    elections(
        "p0 led b2 of 2,3,1 isr 2,3\n",
        expect!["Partial: done 1 not 5"],
    );

    let all = "p0..p2 led b2 of 2,3,1 isr 2,3\np3..p5 led b3 of 3,2,1 isr 2,3\n";
    elections(all, expect!["Partial: done 3 not 3"]);
}

#[test]
fn unregister_step_is_done_if_the_broker_is_unregistered() {
    let alone = format!("{PLAIN}{CRASHED}broker b4\n")
        .replace("lagging 1 records 1", "caught-up records 1")
        .replace("isr 1,2,3 min 2", "isr 1 elr 2 min 2");
    let metadata = "broker b2\nbroker b3\nbroker b4\np0..p5 led b2 of 1,2,3 isr 2,3\n";
    check(&alone, metadata, expect!["Unknown: NoResponse"]);
    check(
        &alone,
        &format!("{metadata}broker b1 fenced\n"),
        expect!["NotDone: not sent"],
    );

    check(
        &alone,
        &format!("{metadata}broker b1 unregistered\n"),
        expect!["Done: done"],
    );
}
