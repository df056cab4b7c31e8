//! Tests of restoring the original replica order.

use expect_test::expect;

use crate::fixture::{parse, partition, show_plan};
use crate::guard::guard;
use crate::plan::{plan_failback, plan_undo};
use tanist_model::basics::ids::{BrokerId, IncidentId, Person};
use tanist_model::failover::broker_status::BrokerOutage;
use tanist_model::failover::decision::{NoPlan, RestoreObstacle};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::plan::{OriginalAssignment, Plan};
use tanist_model::failover::ruling::{GuardRuling, Objection};

const UNDONE: &str = "broker b1\nbroker b2\nbroker b3\n\
                      p0..p5 led b2 of 2,3,1 isr 1,2,3 min 2\np6 led b2 of 1,2,3 isr 1,2,3 min 2\n";

fn undo() -> Vec<OriginalAssignment> {
    vec![OriginalAssignment {
        partitions: (0..=6).map(partition).collect(),
        replicas: [1, 2, 3].map(BrokerId).to_vec(),
        leader: Some(BrokerId(1)),
    }]
}

fn failback(fixture: &str) -> Result<Plan, NoPlan> {
    let (snapshot, policy) = parse(fixture);
    plan_failback(BrokerId(1), IncidentId(5), &undo(), &snapshot, &policy)
}

#[test]
fn failback_moves_one_partition_first_and_then_batches() {
    let plan = failback(&format!("{UNDONE}policy batch 3\n")).expect("a plan");
    expect![[r#"
        restore
          1. Immediately ReorderAndElect p0 2,3,1->1,2,3
          2. AfterPreviousStep ReorderAndElect p1..p3(3) 2,3,1->1,2,3
          3. AfterPreviousStep ReorderAndElect p4+p5 2,3,1->1,2,3
          4. AfterPreviousStep ElectPreferred p6 1,2,3->1,2,3
    "#]]
    .assert_eq(&format!("restore\n{}", show_plan(&plan)));
    assert_eq!(plan.undo, undo());
}

#[test]
fn failback_waits_until_the_broker_is_in_sync() {
    let plan = failback(&format!("{UNDONE}p0..p4 led b2 of 2,3,1 isr 2,3\n")).expect("a plan");
    expect![[r#"
        restore
          1. Immediately ReorderAndElect p5 2,3,1->1,2,3
          2. AfterPreviousStep ElectPreferred p6 1,2,3->1,2,3
    "#]]
    .assert_eq(&format!("restore\n{}", show_plan(&plan)));
    let none = failback(&UNDONE.replace("isr 1,2,3", "isr 2,3"));
    assert_eq!(none, all_wait_for(RestoreObstacle::NotInSync(BrokerId(1))));
}

fn all_wait_for(obstacle: RestoreObstacle) -> Result<Plan, NoPlan> {
    let all = (0..=6).map(partition).collect();
    Err(NoPlan::NotReadyToRestore(obstacle, all))
}

#[test]
fn failback_needs_only_enough_other_replicas() {
    let without_b3 = UNDONE.replace("isr 1,2,3", "isr 1,2");
    assert!(failback(&without_b3).is_ok());
    assert_eq!(
        failback(&without_b3.replace("min 2", "min 3")),
        all_wait_for(RestoreObstacle::TooFewInSync([BrokerId(3)].into()))
    );

    let alone = UNDONE.replace("isr 1,2,3 min 2", "isr 1 min 1");
    assert_eq!(
        failback(&alone),
        all_wait_for(RestoreObstacle::TooFewInSync([2, 3].map(BrokerId).into()))
    );
}

#[test]
fn failback_skips_restored_and_replaced_partitions() {
    let restored = UNDONE
        .replace("led b2 of 2,3,1", "led b1 of 1,2,3")
        .replace("led b2 of 1,2,3", "led b1 of 1,2,3");
    assert_eq!(failback(&restored), Err(NoPlan::NothingToRestore));
    let replaced = UNDONE
        .replace("of 2,3,1", "of 2,3,4")
        .replace("of 1,2,3", "of 4,2,3")
        + "broker b4\n";
    assert_eq!(failback(&replaced), Err(NoPlan::NothingToRestore));
}

#[test]
fn early_undo_waits_for_all_partitions_of_the_broker() {
    let (mut snapshot, mut policy) = parse(&format!("{UNDONE}p0 led b2 of 2,3,1 isr 2,3\n"));
    let incident = IncidentId(5);
    let outage = BrokerOutage::new(incident, FindingKind::BrokerCrashed, snapshot.taken_at);
    let status = snapshot.constraints.brokers.entry(BrokerId(1)).or_default();
    status.outage = Some(outage);
    let ann = Person("ann".to_owned());

    assert_eq!(
        plan_undo(incident, &ann, &undo(), &snapshot, &policy),
        Err(NoPlan::NotReadyToRestore(
            RestoreObstacle::NotInSync(BrokerId(1)),
            [partition(0)].into_iter().collect()
        ))
    );

    // One partition that never catches up must not hold the others for good.
    policy.act.failback_after = std::time::Duration::from_secs(30);
    assert!(plan_undo(incident, &ann, &undo(), &snapshot, &policy).is_ok());
}

#[test]
fn undo_needs_only_the_original_leader_in_sync() {
    let (snapshot, policy) = parse(&UNDONE.replace("isr 1,2,3", "isr 1,2"));
    let plan = plan_undo(
        IncidentId(5),
        &Person("ann".to_owned()),
        &undo(),
        &snapshot,
        &policy,
    )
    .expect("a plan");

    expect![[r#"
        restore
          1. Immediately ReorderAndElect p0 2,3,1->1,2,3
          2. AfterPreviousStep ReorderAndElect p1..p5(5) 2,3,1->1,2,3
          3. AfterPreviousStep ElectPreferred p6 1,2,3->1,2,3
    "#]]
    .assert_eq(&format!("restore\n{}", show_plan(&plan)));
}

#[test]
fn failback_continues_if_another_broker_is_in_maintenance() {
    let delayed = OriginalAssignment {
        partitions: [partition(6)].into_iter().collect(),
        replicas: [3, 1, 2].map(BrokerId).to_vec(),
        leader: Some(BrokerId(3)),
    };
    let movable = OriginalAssignment {
        partitions: (0..=5).map(partition).collect(),
        ..undo().remove(0)
    };

    let both = [movable.clone(), delayed.clone()];
    let healthy = "n1 sees b3 reachable 301s\nn2 sees b3 reachable 301s\n";
    let moved = format!("{UNDONE}{healthy}p6 led b2 of 2,3,1 isr 1,2,3 min 2\nmaintenance b3\n");
    let (snapshot, policy) = parse(&moved);
    let plan =
        plan_failback(BrokerId(1), IncidentId(5), &both, &snapshot, &policy).expect("a plan");
    expect![[r#"
        restore
          1. Immediately ReorderAndElect p0 2,3,1->1,2,3
          2. AfterPreviousStep ReorderAndElect p1..p5(5) 2,3,1->1,2,3
    "#]]
    .assert_eq(&format!("restore\n{}", show_plan(&plan)));

    assert_eq!(plan.undo, [movable]);
    assert_eq!(guard(&plan, None, &snapshot, &policy), GuardRuling::Allowed);
    // Only the partition of b3 is left. The plan contains it, and the guard gives the reason for
    // the delay.
    let (snapshot, policy) =
        parse(&moved.replace("p0..p5 led b2 of 2,3,1", "p0..p5 led b1 of 1,2,3"));
    let rest =
        plan_failback(BrokerId(1), IncidentId(5), &both, &snapshot, &policy).expect("a plan");
    assert_eq!(rest.undo, [delayed]);
    assert_eq!(
        guard(&rest, None, &snapshot, &policy),
        GuardRuling::Held(vec![Objection::Maintenance(BrokerId(3))])
    );
}

#[test]
fn lagging_broker_gets_no_leadership_back() {
    let lags = "n1 metadata b1 lagging 3 records 0\n\
                n2 metadata b1 lagging 3 records 0\n\
                n3 metadata b1 lagging 3 records 0\n";
    assert_eq!(
        failback(&format!("{UNDONE}{lags}")),
        all_wait_for(RestoreObstacle::MetadataLagging(BrokerId(1)))
    );

    // If the broker lags only after the plan was made, the guard stops the plan.
    let (healthy, policy) = parse(UNDONE);
    let plan =
        plan_failback(BrokerId(1), IncidentId(5), &undo(), &healthy, &policy).expect("a plan");
    assert_eq!(guard(&plan, None, &healthy, &policy), GuardRuling::Allowed);
    let (stalled, policy) = parse(&format!("{UNDONE}{lags}"));
    let GuardRuling::Held(objections) = guard(&plan, None, &stalled, &policy) else {
        panic!("not held")
    };

    assert!(
        objections.contains(&Objection::ClusterStateChanged),
        "{objections:?}"
    );
}

#[test]
fn failback_waits_until_the_first_replica_is_stable() {
    let original = OriginalAssignment {
        partitions: [partition(6)].into_iter().collect(),
        replicas: [3, 1, 2].map(BrokerId).to_vec(),
        leader: Some(BrokerId(1)),
    };
    let moved = format!("{UNDONE}p6 led b2 of 2,3,1 isr 1,2,3 min 2\n");
    let result = |observations: &str| {
        let (snapshot, policy) = parse(&format!("{moved}{observations}"));
        plan_failback(
            BrokerId(1),
            IncidentId(5),
            std::slice::from_ref(&original),
            &snapshot,
            &policy,
        )
        .map(|plan| show_plan(&plan))
    };

    let waits = Err(NoPlan::NotReadyToRestore(
        RestoreObstacle::NotStable(BrokerId(3)),
        [partition(6)].into_iter().collect(),
    ));
    assert_eq!(
        result("n1 sees b3 reachable 20s\nn2 sees b3 reachable 299s\n"),
        waits
    );
    assert_eq!(
        result("n1 sees b3 refused 60ms\nn2 sees b3 late 400s\n"),
        waits
    );

    let long = "n1 sees b3 reachable 20s\nn2 sees b3 reachable 301s\nn3 sees b3 reachable 301s\n";
    assert!(
        result(long).is_ok(),
        "two of three nodes have seen it as healthy for long enough"
    );

    // An operator does not have to wait.
    let (snapshot, policy) = parse(&format!(
        "{moved}n1 sees b3 reachable 20s\nn2 sees b3 reachable 20s\n"
    ));
    assert!(
        plan_undo(
            IncidentId(5),
            &Person("ann".to_owned()),
            &[original],
            &snapshot,
            &policy
        )
        .is_ok()
    );
}

/// Checks with which partition the failback begins if p0, p1 and so on have these rates.
fn check_canary(rates: &[u64], proposed: Option<i32>, expected: i32) {
    let lines: Vec<String> = rates
        .iter()
        .enumerate()
        .map(|(number, rate)| format!("grows p{number} {rate} 1000\n"))
        .collect();
    let (mut snapshot, policy) = parse(&format!("{UNDONE}{}", lines.concat()));
    let status = snapshot.constraints.brokers.entry(BrokerId(1)).or_default();
    status.outage = Some(BrokerOutage {
        proposed_canary: proposed.map(partition),
        ..BrokerOutage::new(IncidentId(5), FindingKind::BrokerCrashed, snapshot.taken_at)
    });

    let plan = plan_failback(BrokerId(1), IncidentId(5), &undo(), &snapshot, &policy).unwrap();
    let first: Vec<_> = plan.steps[0].action.moves()[0].partitions.iter().collect();
    assert_eq!(first, [partition(expected)], "{rates:?}");
}

#[test]
fn canary_is_a_partition_with_little_steady_traffic() {
    check_canary(&[5000, 1, 900, 40], None, 3);
    check_canary(&[1, 5000], None, 1);
    check_canary(&[110, 100], None, 0);
}

#[test]
fn proposed_canary_stays_until_its_partition_is_idle() {
    check_canary(&[40, 5000], Some(1), 1);
    check_canary(&[40, 5000], Some(2), 0);
}
