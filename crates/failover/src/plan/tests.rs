//! Tests of planning: the steps of a plan, the chosen leaders, and why other replicas are not
//! eligible.

use std::collections::BTreeSet;

use expect_test::{Expect, expect};

use super::{plan_digest, plan_for};
use crate::detect::detect;
use crate::evaluate::evaluate;
use crate::fixture::{PLAIN, REFUSED, crashed, parse, partition, refused, show, show_choices};
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::decision::NoPlan;
use tanist_model::failover::fast_failover::NoFastFailover;
use tanist_model::failover::finding::Finding;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::plan::{Plan, Step};
use tanist_model::failover::snapshot::MissingData;

/// Compares the decisions about a fixture with `expected`.
fn check(fixture: &str, expected: Expect) {
    let (snapshot, policy) = parse(fixture);
    expected.assert_eq(&show(&evaluate(&snapshot, &policy)));
}

/// Compares the scored replicas, among which the first plan chose new leaders, with `expected`.
fn check_choices(fixture: &str, expected: Expect) {
    expected.assert_eq(&show_choices(&plan(fixture)));
}

fn plan(fixture: &str) -> Plan {
    let (snapshot, policy) = parse(fixture);
    let mut evaluations = evaluate(&snapshot, &policy);
    evaluations
        .remove(0)
        .planned
        .plan()
        .expect("a plan")
        .0
        .clone()
}

#[test]
fn failed_leader_is_taken_out_of_the_isr() {
    check(
        &refused(""),
        expect![[r#"
            LeaderUnreachable b1, leads 6, unreachable 1
              1. Immediately RemoveFromIsr p0..p2(3) 1,2,3->2,3,1 p3..p5(3) 1,2,3->3,1,2
              allowed
        "#]],
    );
    check(
        &crashed(""),
        expect![[r#"
            BrokerCrashed b1, leads 6, unreachable 1
              1. Immediately RemoveFromIsr p0..p2(3) 1,2,3->2,3,1 p3..p5(3) 1,2,3->3,1,2
              allowed
        "#]],
    );
}

#[test]
fn partitions_that_the_broker_only_follows_need_its_removal_too() {
    let followed = "p6 led b2 of 2,3,1 isr 1,2,3 min 2\np7 led b2 of 3,1,2 isr 1,2,3 min 2\n";
    check(
        &refused(followed),
        expect![[r#"
            LeaderUnreachable b1, leads 6, unreachable 1
              1. Immediately RemoveFromIsr p0+p1 1,2,3->2,3,1 p2..p5(4) 1,2,3->3,1,2 p6 2,3,1->3,1,2 led by b2 p7 3,1,2->2,3,1
              2. AfterPreviousStep ReorderAndElect p6 3,1,2->2,3,1
              allowed
        "#]],
    );

    check(
        &crashed(followed).replace("led b1 of 1,2,3", "led b2 of 2,1,3"),
        expect![[r#"
            BrokerCrashed b1, leads 0, unreachable 1
              1. Immediately RemoveFromIsr p0..p5(6) 2,1,3->3,2,1 led by b2 p6 2,3,1->3,1,2 led by b2 p7 3,1,2->2,3,1
              2. AfterPreviousStep ReorderAndElect p6 3,1,2->2,3,1 p0..p5(6) 3,2,1->2,1,3
              allowed
        "#]],
    );
}

#[test]
fn replica_order_always_changes() {
    // The plan must change the replica order. Otherwise, Kafka would ignore the list that contains
    // the failed broker.
    let orders = "p0..p0 led b1 of 2,3,1 isr 1,2,3 min 2\n\
                  p1..p1 led b1 of 2,1 isr 1,2 min 1\n\
                  p2..p2 led b2 of 2,1 isr 1,2 min 1\n";
    check(
        &format!("{PLAIN}{REFUSED}ends p0 1=9 2=9 3=0\n{orders}")
            .replace("p0..p5 led", "p3..p3 led"),
        expect![[r#"
            LeaderUnreachable b1, leads 3, unreachable 1
              1. Immediately RemoveFromIsr p3 1,2,3->3,1,2 p1 2,1->1,2 led by b2 p2 2,1->1,2 led by b2 p0 2,3,1->3,1,2 led by b2
              2. AfterPreviousStep ReorderAndElect p1+p2 1,2->2,1 p0 3,1,2->2,3,1
              allowed
        "#]],
    );
}

#[test]
fn broker_stays_in_the_isr_if_writes_would_stop() {
    let follower = crashed("").replace("led b1 of 1,2,3 isr 1,2,3", "led b2 of 2,1,3 isr 1,2");
    check(
        &follower,
        expect![[r#"
        BrokerCrashed b1, leads 0, unreachable 1
          no action: NoPlan(BrokerNeeded(PartitionSet({TopicId(01010101010101010101010101010101): [PartitionRange(0, 5)]})))
    "#]],
    );
}

#[test]
fn new_partition_costs_a_returned_broker_no_other_isr() {
    let acted = crashed("incident b1 inc-5 leader_unreachable acted\n");
    let returned = acted.replace("led b1 of 1,2,3 isr 1,2,3", "led b2 of 2,1,3 isr 1,2,3");
    let (snapshot, policy) = parse(&format!("{returned}p6 led b1 of 1,2,3 isr 1,2,3 min 2\n"));

    let finding = detect(&snapshot, &policy).remove(0);
    let plan = plan_for(&finding, &snapshot, &policy).unwrap();
    assert!(
        plan.partitions_in_undo().all(|id| id.number == 6),
        "{plan:?}"
    );
}

#[test]
fn broker_that_has_returned_to_the_isr_is_not_removed_again() {
    let acted = crashed("broker b4\nincident b1 inc-5 leader_unreachable acted\n");
    let plan_as = |kind, isr: &str| {
        let fixture = acted.replace(
            "led b1 of 1,2,3 isr 1,2,3",
            &format!("led b2 of 2,1,3 isr {isr}"),
        );
        let (snapshot, policy) = parse(&fixture);
        let finding = Finding {
            kind,
            ..detect(&snapshot, &policy).remove(0)
        };
        plan_for(&finding, &snapshot, &policy).map(|plan| plan.steps[0].action.name())
    };

    assert_eq!(
        plan_as(FindingKind::LeaderUnreachable, "1,2,3"),
        Err(NoPlan::NothingAffected)
    );
    assert_eq!(
        plan_as(FindingKind::BrokerCrashed, "1,2,3"),
        Err(NoPlan::NothingAffected)
    );
    assert_eq!(
        plan_as(FindingKind::BrokerUnresponsive, "1,2,3"),
        Ok("Unregister")
    );

    // The first plan had to leave out p6.
    let (snapshot, policy) = parse(
        &(acted.replace("led b1 of 1,2,3 isr 1,2,3", "led b2 of 2,1,3 isr 2,3")
            + "p6 led b2 of 2,1,3 isr 1,2,3\n"),
    );
    let later = plan_for(&detect(&snapshot, &policy)[0], &snapshot, &policy).unwrap();
    assert_eq!(later.steps[0].action.name(), "RemoveFromIsr");

    // Kafka has not responded to the removal twice, so it is not sent again.
    let without_response = crashed("broker b4\nincident b1 inc-5 leader_unreachable no_response\n");
    assert_eq!(
        plan(&without_response).steps[0].action.name(),
        "ReorderAndElect"
    );

    // Here, the broker has never left the ISR. There is no plan, because writes would still be
    // refused without the broker.
    let needed = Err(NoPlan::BrokerNeeded((0..=5).map(partition).collect()));
    assert_eq!(plan_as(FindingKind::BrokerUnresponsive, "1,2"), needed);
}

#[test]
fn partition_is_left_to_kafka_if_it_might_refuse_the_request() {
    for other in [
        "broker b4 unregistered\n",
        "broker b4 unknown\n",
        "broker b4\ncordoned b4\n",
    ] {
        let fixture = refused(&format!(
            "{other}p3 led b1 of 1,2,4 isr 1,2\np5 led b2 of 2,1,4 isr 1,2\n"
        ));
        let moved: usize = plan(&fixture).steps[0]
            .action
            .moves()
            .iter()
            .map(|moved| moved.partitions.len())
            .sum();
        assert_eq!(moved, 4, "{other}");
    }
}

#[test]
fn broker_stays_in_the_isr_if_its_removal_could_halt_the_controllers() {
    let steps = |change: &str| -> Vec<_> {
        let plan = plan(&refused(&format!(
            "broker b4\np3 led b1 of 1,2,4 isr 1,2,4\n{change}"
        )));
        let moved = |step: &Step| {
            step.action
                .moves()
                .iter()
                .map(|moved| moved.partitions.len())
                .sum::<usize>()
        };

        plan.steps
            .iter()
            .map(|step| (step.action.name(), moved(step)))
            .collect()
    };

    assert_eq!(steps("unknown-dirs b1\n"), [("RemoveFromIsr", 6)]);
    let two_unknown = "unknown-dirs b1\nunknown-dirs b3\n";
    assert_eq!(
        steps(two_unknown),
        [("RemoveFromIsr", 1), ("ReorderAndElect", 5)],
        "b4 has one directory"
    );
}

#[test]
fn fast_failover_risks_one_replica_at_most() {
    for (change, why, count) in [
        (
            "broker b4\np3 led b1 of 1,2,3,4 isr 1,2,3\n",
            NoFastFailover::ReplicaOutOfSync,
            1,
        ),
        (
            "p3 led b1 of 1,2 isr 1,2\n",
            NoFastFailover::TooFewReplicas,
            1,
        ),
        (
            "policy fast-failover never\n",
            NoFastFailover::SwitchedOff,
            6,
        ),
        ("untested-release\n", NoFastFailover::UntestedRelease, 6),
        (
            "incident b1 inc-3 broker_crashed no_response\n",
            NoFastFailover::NoResponse,
            6,
        ),
        (
            "incident b2 inc-3 broker_crashed acted\nopen-request b2 p0..p1 3\n",
            NoFastFailover::NoResponse,
            2,
        ),
    ] {
        let plan = plan(&crashed(change));
        let left: Vec<_> = plan
            .left_in_isr
            .iter()
            .map(|left| (left.why, left.partitions.len()))
            .collect();
        assert_eq!(left, [(why, count)], "{change}");
        let elected = plan.steps.last().map(|step| step.action.name());
        assert_eq!(elected, Some("ReorderAndElect"), "{change}");
    }

    assert_eq!(
        plan(&crashed("untested-release\npolicy fast-failover always\n")).left_in_isr,
        []
    );
}

#[test]
fn live_leader_alone_in_the_isr_is_unregistered_after_an_approval() {
    let cut_off = crashed("broker b4\n").replace("lagging 1 records 1", "caught-up records 1");
    check(
        &cut_off.replace("isr 1,2,3 min 2", "isr 1 elr 2 min 2"),
        expect![[r#"
            ClientListenerUnreachable b1, leads 6, unreachable 1
              1. Immediately Unregister b1
              needs approval: costly by 1
        "#]],
    );

    let (snapshot, policy) = parse(&cut_off.replace("isr 1,2,3 min 2", "isr 1 min 2"));
    let finding = detect(&snapshot, &policy).remove(0);
    let all = (0..=5).map(partition).collect();
    assert_eq!(
        plan_for(&finding, &snapshot, &policy),
        Err(NoPlan::NoEligibleReplica(all)),
        "no other broker can lead"
    );
}

#[test]
fn broker_cut_off_from_clients_needs_only_elections() {
    let following = crashed("").replace("lagging 1 records 1", "caught-up records 1");
    check(
        &following,
        expect![[r#"
            ClientListenerUnreachable b1, leads 6, unreachable 1
              1. Immediately ReorderAndElect p0..p2(3) 1,2,3->2,3,1 p3..p5(3) 1,2,3->3,2,1
              allowed
        "#]],
    );
}

#[test]
fn plan_is_split_into_requests_with_internal_topics_last() {
    check(
        &refused("policy request-max 2\np0..p0 led b1 of 1,2,3 isr 1,2,3 internal\n"),
        expect![[r#"
            LeaderUnreachable b1, leads 7, unreachable 1
              1. Immediately RemoveFromIsr p0+p1 1,2,3->2,3,1
              2. Immediately RemoveFromIsr p2+p3 1,2,3->2,3,1
              3. Immediately RemoveFromIsr p4+p5 1,2,3->3,1,2
              4. Immediately RemoveFromIsr i0 1,2,3->3,1,2
              allowed
        "#]],
    );
}

#[test]
fn no_eligible_replica_means_no_plan() {
    check(
        &refused("").replace("isr 1,2,3", "isr 1"),
        expect![[r#"
            LeaderUnreachable b1, leads 6, unreachable 1
              no action: NoPlan(NoEligibleReplica(PartitionSet({TopicId(01010101010101010101010101010101): [PartitionRange(0, 5)]})))
        "#]],
    );
}

#[test]
fn every_replica_has_a_score_or_a_reason() {
    check_choices(
        &refused("ends p0..p5 1=100000 2=50000 3=100000\n"),
        expect![[r#"
            p0..p2(3): b3, Kafka b2
              b1 FailedBroker
              b2 0 = rack 0 load 0 health 0, behind
              b3 0 = rack 0 load 0 health 0
            p3..p5(3): b3, Kafka b2
              b1 FailedBroker
              b2 0 = rack 0 load 0 health 0, behind
              b3 600 = rack 1000 load 1000 health 0
        "#]],
    );
}

#[test]
fn every_reason_against_a_replica_is_reported() {
    for (reason, extra) in [
        ("NotInIsr", "p0..p5 led b1 of 1,2,3 isr 1,3\n"),
        ("LogEndOffsetUnknown", "ends p0..p5 1=1000 3=1000\n"),
        (
            "Unreachable",
            "n1 sees b2 late 10ms\nn2 sees b2 late 10ms\n",
        ),
        (
            "MetadataLagging",
            "n1 metadata b2 lagging 1 records 0\n\
             n2 metadata b2 lagging 1 records 0\n\
             n3 metadata b2 lagging 1 records 0\n",
        ),
        ("NotActive", "broker b2 rack b fenced\n"),
        ("ExcludedBySetting", "policy never b2\n"),
        ("Maintenance", "maintenance b2\n"),
    ] {
        let choices = show_choices(&plan(&refused(extra)));
        assert!(
            choices.contains(&format!("b2 {reason}\n")),
            "{reason}: {choices}"
        );
        assert!(choices.contains("b1 FailedBroker\n"), "{choices}");
        assert!(
            choices.contains(": b3, "),
            "{reason}: b3 should lead: {choices}"
        );
    }

    let moving = show_choices(&plan(&refused("reassigning p0\n")));
    assert!(
        moving.contains("p0: none, Kafka b2\n  b1 FailedBroker\n  b2 Reassigning\n"),
        "{moving}"
    );
}

#[test]
fn newer_epoch_of_one_replica_rules_out_all() {
    let choices = show_choices(&plan(&refused("ends p0 1=1000 2=1000@8 3=1000\n")));
    assert!(
        choices.contains(
            "p0: none, Kafka b2\n  b1 FailedBroker\n  b2 StaleMetadata\n  b3 StaleMetadata\n"
        ),
        "{choices}"
    );
}

#[test]
fn broker_that_lost_leadership_recently_is_the_last_choice() {
    let leads = |extra: &str| show_choices(&plan(&refused(extra)));
    let lately = leads("demoted b2 inc-3 10s\n");
    assert!(
        lately.contains(": b3, Kafka b2\n") && !lately.contains(": b2, "),
        "{lately}"
    );
    assert!(
        leads("demoted b2 inc-3 0s\n").contains(": b2, "),
        "the time is over"
    );
    let alone = leads("demoted b2 inc-3 10s\np0..p5 led b1 of 1,2,3 isr 1,2\n");
    assert!(alone.contains(": b2, Kafka b2\n"), "{alone}");
}

#[test]
fn ten_thousand_partitions_are_spread_over_all_brokers() {
    let mut fixture = refused("").replace("p0..p5", "p0..p9999");
    fixture.push_str("broker b4 rack a\nbroker b5 rack b\n");
    for half in 0..2 {
        fixture.push_str(&format!(
            "p{}..p{} led b1 of 1,4,5 isr 1,4,5\n",
            half * 5000,
            half * 5000 + 2499
        ));
    }

    let plan = plan(&fixture);
    let leads = |broker: i32| -> usize {
        let choices = plan
            .choices
            .iter()
            .filter(|choice| choice.chosen == Some(BrokerId(broker)));
        choices.map(|choice| choice.partitions.len()).sum()
    };

    // b4 is in the failed broker's rack, and still gets its share of the leaders. Scores are
    // rounded to 5 % of a share, so the counts can differ by that much.
    assert_eq!([2, 3, 4, 5].map(leads).iter().sum::<usize>(), 10_000);
    assert!(
        [2, 3, 4, 5]
            .map(leads)
            .iter()
            .all(|leads| (2375..=2625).contains(leads)),
        "{:?}",
        [2, 3, 4, 5].map(leads)
    );

    assert!(plan.choices.len() < 40, "{} choices", plan.choices.len());
}

#[test]
fn small_lags_change_neither_groups_nor_digest() {
    let level = plan(&refused(""));
    let lagging = plan(&refused(
        "ends p0 1=900 2=893 3=900\nends p1 1=900 2=860 3=900\n",
    ));
    assert_eq!(show_choices(&lagging), show_choices(&level));
    assert_eq!(plan_digest(&lagging), plan_digest(&level));

    let candidates = &lagging.choices[0].candidates;
    let lags: Vec<_> = candidates.iter().map(|one| one.lag_records_max).collect();
    assert_eq!(lags, [None, Some(40), Some(0)]);
    assert_eq!(candidates[1].rack.as_ref().unwrap().0, "b");
}

#[test]
fn promotion_setting_outweighs_the_score() {
    let preferred = show_choices(&plan(&refused("policy prefer b3\n")));
    assert!(
        preferred.contains(": b3, Kafka b2\n") && !preferred.contains(": b2, "),
        "{preferred}"
    );
}

#[test]
fn partitions_beyond_the_limit_wait_alone() {
    let moves_p0 = |fixture: &str| {
        let plan = plan(fixture);
        let moved: Vec<_> = plan
            .elections()
            .flat_map(|moved| moved.partitions.iter())
            .collect();
        assert!(moved.contains(&partition(1)));
        moved.contains(&partition(0))
    };

    let lag = "missing-records p0 b2 0 lag 1101\nmissing-records p0 b3 0 lag 1101\n";
    let cut_off = |missing_records: &str| {
        crashed(missing_records).replace("lagging 1 records 1", "caught-up records 1")
    };
    assert!(!moves_p0(&cut_off(lag)));
    assert!(!moves_p0(&cut_off(
        "missing-records p0 b2 1101 lag 0\nmissing-records p0 b3 1101 lag 0\n"
    )));
    assert!(moves_p0(&cut_off(&lag.replace("1101", "600"))));
    assert!(moves_p0(&crashed(lag)));
}

#[test]
fn plan_states_the_records_at_risk() {
    let risky = plan(&refused(
        "missing-records p0..p1 b2 300 lag 0\nmissing-records p0..p1 b3 300 lag 0\n",
    ));
    assert_eq!(
        risky
            .records_at_risk
            .iter()
            .map(|risk| risk.records)
            .collect::<Vec<_>>(),
        [Some(600)]
    );

    let silent = plan(&refused("ends p0 2=1000 3=1000\n"));
    assert_eq!(
        silent
            .records_at_risk
            .iter()
            .map(|risk| risk.records)
            .collect::<Vec<_>>(),
        [None]
    );
}

#[test]
fn internal_topics_have_no_records_at_risk() {
    let plan = plan(&refused("p0..p0 led b1 of 1,2,3 isr 1,2,3 internal\n"));
    let moved = plan.elections().flat_map(|moved| moved.partitions.iter());
    let topics: BTreeSet<_> = moved.map(|id| id.topic).collect();

    assert_eq!((topics.len(), plan.records_at_risk.len()), (2, 1));
}

#[test]
fn plan_digest_depends_only_on_steps_and_undo() {
    let original = plan(&refused(""));
    let mut other = original.clone();
    other.choices.clear();
    other.records_at_risk.clear();
    assert_eq!(plan_digest(&original), plan_digest(&other));
    other.steps.pop();
    assert_ne!(plan_digest(&original), plan_digest(&other));
    let mut other = original.clone();
    other.undo.clear();
    assert_ne!(plan_digest(&original), plan_digest(&other));
}

#[test]
fn old_metadata_does_not_show_that_nothing_is_affected() {
    let fixture = crashed("").replace("led b1 of 1,2,3 isr 1,2,3", "led b2 of 2,1,3 isr 2,3");
    let (mut snapshot, policy) = parse(&format!(
        "{fixture}incident b1 inc-5 broker_crashed acted\n"
    ));
    let finding = detect(&snapshot, &policy).remove(0);
    assert_eq!(
        plan_for(&finding, &snapshot, &policy),
        Err(NoPlan::NothingAffected)
    );

    snapshot.missing.insert(MissingData::ClusterMetadata);
    assert_eq!(
        plan_for(&finding, &snapshot, &policy),
        Err(NoPlan::MetadataUnknown)
    );
}
