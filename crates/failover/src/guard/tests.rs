//! Tests of the guard. Each objection has a test in which one change causes it.

use expect_test::expect;

use super::LossBudget;
use super::{guard, recheck};
use crate::detect::detect;
use crate::fixture::{crashed, parse, partition, refused};
use crate::plan::{plan_failback, plan_for, plan_isolation, plan_leader_moves};
use crate::policy::{Mode, Policy};
use tanist_model::basics::ids::{BrokerId, ChangeId, IncidentId, Person};
use tanist_model::basics::risk::Risk;
use tanist_model::change::plan::{ChangeStage, ChangeStep, ReplicaChange};
use tanist_model::failover::broker_status::BrokerOutage;
use tanist_model::failover::finding::Finding;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::ClientTraffic;
use tanist_model::failover::observation::ReadScope;
use tanist_model::failover::plan::{Action, Origin, OriginalAssignment, Plan, Purpose};
use tanist_model::failover::replication::{BlockingFollowers, ElectionObstacle, ExhaustedThrottle};
use tanist_model::failover::ruling::{GuardRuling, Objection};
use tanist_model::failover::snapshot::MissingData;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::PartitionSet;

fn first_plan(fixture: &str) -> (Plan, Finding, Snapshot, Policy) {
    let (snapshot, policy) = parse(fixture);
    let finding = detect(&snapshot, &policy).remove(0);
    (
        plan_for(&finding, &snapshot, &policy).expect("a plan"),
        finding,
        snapshot,
        policy,
    )
}

/// Makes a plan that the guard allows.
fn allowed_plan(fixture: &str) -> (Plan, Finding, Snapshot, Policy) {
    let (plan, finding, snapshot, policy) = first_plan(fixture);
    assert_eq!(
        guard(&plan, Some(&finding), &snapshot, &policy),
        GuardRuling::Allowed,
        "allowed without the change"
    );
    (plan, finding, snapshot, policy)
}

/// The objections if `change` is added to the fixture after the plan was made.
fn objections(fixture: &str, change: &str) -> Vec<Objection> {
    let (plan, finding, _, _) = allowed_plan(fixture);
    let (snapshot, policy) = parse(&format!("{fixture}{change}"));
    held(guard(&plan, Some(&finding), &snapshot, &policy))
}

/// The objections if the plan is changed after it was made.
fn objections_to_changed_plan(fixture: &str, change: impl FnOnce(&mut Plan)) -> Vec<Objection> {
    let (mut plan, finding, snapshot, policy) = allowed_plan(fixture);
    change(&mut plan);
    held(guard(&plan, Some(&finding), &snapshot, &policy))
}

fn held(ruling: GuardRuling) -> Vec<Objection> {
    match ruling {
        GuardRuling::Held(objections) => objections,
        GuardRuling::Allowed | GuardRuling::NeedsApproval { .. } => Vec::new(),
    }
}

fn names(objections: &[Objection]) -> Vec<&'static str> {
    objections.iter().map(Objection::name).collect()
}

fn cut_off_from_clients() -> String {
    crashed("").replace("lagging 1 records 1", "caught-up records 1")
}

#[test]
fn no_majority() {
    assert_eq!(
        names(&objections(&refused(""), "n2 sees b1 reachable 60s\n")),
        ["NoMajority"]
    );
    // One node contradicts, because it got a response to a request that it sent after the failure.
    assert_eq!(
        objections(&refused(""), "n3 sees b1 reachable 60s sent 10ms\n"),
        [Objection::NoMajority {
            votes: 1,
            needed: 2
        }]
    );
}

#[test]
fn vote_of_a_single_node_counts_only_in_mode_observe() {
    let (mut snapshot, mut policy) = parse(&refused("n2 unheard\nn3 unheard\n"));
    snapshot.voters = [snapshot.taken_by].into();
    let finding = detect(&snapshot, &policy).remove(0);
    let plan = plan_for(&finding, &snapshot, &policy).expect("a plan");
    for mode in [Mode::Approve, Mode::Auto] {
        policy.mode = mode;
        let objections = held(guard(&plan, Some(&finding), &snapshot, &policy));
        assert!(
            objections.contains(&Objection::NoMajority {
                votes: 1,
                needed: 2
            }),
            "{objections:?}"
        );
    }

    policy.mode = Mode::Observe;
    assert!(!matches!(
        guard(&plan, Some(&finding), &snapshot, &policy),
        GuardRuling::Held(_)
    ));
}

#[test]
fn controller_unreachable() {
    assert_eq!(
        names(&objections(&refused(""), "n1 no-controller\n")),
        ["ControllerUnreachable"]
    );
    assert_eq!(
        names(&objections(&refused(""), "n2 no-controller\n")),
        [""; 0]
    );
}

#[test]
fn stale_snapshot() {
    assert_eq!(
        names(&objections(&refused(""), "metadata-age 6s\n")),
        ["StaleSnapshot"]
    );
    assert_eq!(
        names(&objections(&refused(""), "metadata-age 5s\n")),
        [""; 0]
    );
}

#[test]
fn reassignment_in_progress() {
    let objections = objections(&refused(""), "reassigning p2\n");
    assert_eq!(
        objections,
        [Objection::ReassignmentInProgress(
            [partition(2)].into_iter().collect()
        )]
    );
}

#[test]
fn maintenance() {
    assert_eq!(
        objections(&refused(""), "maintenance b1\n"),
        [Objection::Maintenance(BrokerId(1))]
    );
    let target_objections = objections(&refused(""), "maintenance b2\n");
    assert_eq!(target_objections, [Objection::Maintenance(BrokerId(2))]);
}

#[test]
fn paused() {
    assert_eq!(objections(&refused(""), "paused\n"), [Objection::Paused]);
}

#[test]
fn blast_radius() {
    let second = "n1 sees b2 timed-out 2s\nn3 sees b2 timed-out 2s\n";
    let objections = objections(&refused(""), second);
    assert!(
        names(&objections).contains(&"BlastRadius"),
        "{objections:?}"
    );

    let one_rack = refused("broker b2 rack a\nbroker b3 rack a\n");
    assert!(
        names(&super::tests::objections(&one_rack, second)).contains(&"BlastRadius"),
        "two of three brokers are a majority"
    );

    // Two of six brokers may be unreachable if they are in the same rack.
    let six = refused("broker b4\nbroker b5\nbroker b6\n").replace(" rack b", " rack a");
    let second_of_six = "n1 sees b6 timed-out 2s\nn3 sees b6 timed-out 2s\n";
    assert_eq!(
        names(&super::tests::objections(&six, second_of_six)),
        [""; 0]
    );
    let other_rack = six.replace("broker b6", "broker b6 rack c");
    assert_eq!(
        names(&super::tests::objections(&other_rack, second_of_six)),
        ["BlastRadius"]
    );

    assert_eq!(
        names(&super::tests::objections(
            &other_rack,
            &format!("{second_of_six}maintenance b6\n")
        )),
        [""; 0]
    );
}

#[test]
fn client_traffic() {
    assert_eq!(
        objections(&cut_off_from_clients(), "n2 progress b1 3\n"),
        [Objection::ClientTraffic {
            active_partitions: 3
        }]
    );
    assert_eq!(
        names(&objections(&cut_off_from_clients(), "n2 progress b1 0\n")),
        [""; 0]
    );

    assert_eq!(
        names(&objections(&refused(""), "n2 progress b1 3\n")),
        [""; 0]
    );
    let silent = refused("").replace("refused", "timed-out");
    assert_eq!(
        names(&objections(&silent, "n2 progress b1 3\n")),
        ["ClientTraffic"]
    );
}

#[test]
fn target_not_in_sync() {
    let shrunk = objections(&refused(""), "p4 led b1 of 1,2,3 isr 1 min 2\n");
    assert_eq!(names(&shrunk), ["TargetNotInSync", "MayLoseReplicas"]);
    let elr = objections(&refused(""), "p4 led b1 of 1,2,3 isr - elr 2,3 min 2\n");
    assert_eq!(
        names(&elr),
        ["MayLoseReplicas"],
        "an ELR member may lead if the ISR is empty"
    );
}

#[test]
fn not_a_permutation() {
    let objections = objections_to_changed_plan(&refused(""), |plan| {
        edit_move(plan, |to| to[1] = BrokerId(9))
    });
    assert!(
        names(&objections).contains(&"NotAPermutation"),
        "{objections:?}"
    );
    let fewer =
        objections_to_changed_plan(&refused(""), |plan| edit_move(plan, |to| to.truncate(2)));
    assert!(names(&fewer).contains(&"NotAPermutation"), "{fewer:?}");
}

#[test]
fn may_halt_controllers() {
    let new = "unknown-dirs b1\nunknown-dirs b2\nunknown-dirs b3\n";
    let some: PartitionSet = (0..=2).map(partition).collect();
    let others: PartitionSet = (3..=5).map(partition).collect();
    assert_eq!(
        objections(&refused(""), new),
        [some, others].map(Objection::MayHaltControllers)
    );

    assert_eq!(
        names(&objections(
            &refused(""),
            "unknown-dirs b1\nunknown-dirs b2\n"
        )),
        ["MayHaltControllers"; 2]
    );
    assert_eq!(objections(&refused(""), "unknown-dirs b1\n"), []);

    // Two replicas trade places, and the third one stays where it is.
    let traded = objections_to_changed_plan(&refused(""), |plan| {
        edit_move(plan, |to| *to = [3, 2, 1].map(BrokerId).to_vec())
    });
    assert!(names(&traded).contains(&"MayHaltControllers"), "{traded:?}");
}

#[test]
fn may_lose_replicas() {
    let followed = refused("p8 led b2 of 2,1,3 isr 1,2,3 min 2\n");
    assert_eq!(
        objections(&followed, "p8 led b2 of 2,1,3 isr 1,2 min 2\n"),
        [Objection::MayLoseReplicas(
            [partition(8)].into_iter().collect()
        )]
    );
    for change in [
        "p0 led b1 of 1,2,3 isr 1,2,3 min 3\n",
        "policy fast-failover never\n",
        "untested-release\n",
        "incident b2 inc-1 broker_crashed acted\nopen-request b2 p0 b3\n",
    ] {
        assert!(
            names(&objections(&refused(""), change)).contains(&"MayLoseReplicas"),
            "{change}"
        );
    }

    assert_eq!(
        objections(
            &refused(""),
            "untested-release\npolicy fast-failover always\n"
        ),
        []
    );
}

/// The objections to a reassignment of p9 from b2 and b3 to these brokers.
fn objections_to_reassignment(extra: &str, to: &[i32]) -> Vec<Objection> {
    objections_to_changed_plan(
        &refused(&format!("broker b4\np9 led b2 of 2,3 isr 2,3\n{extra}")),
        |plan| {
            let from = vec![BrokerId(2), BrokerId(3)];
            let to = to.iter().copied().map(BrokerId).collect();
            let change = ReplicaChange {
                partition: partition(9),
                from,
                to,
            };
            plan.steps[0].action = Action::Change(ChangeStep::Reassign {
                partitions: vec![change],
            });
        },
    )
}

#[test]
fn min_isr() {
    assert!(names(&objections_to_reassignment("", &[2])).contains(&"MinIsr"));
    assert!(!names(&objections_to_reassignment("", &[2, 4])).contains(&"MinIsr"));
}

#[test]
fn open_request() {
    let open = |range: &str| {
        format!("incident b1 inc-1 broker_crashed acted\nopen-request b1 {range} b3\n")
    };
    assert!(names(&objections_to_reassignment(&open("p9"), &[2, 4])).contains(&"OpenRequest"));
    assert!(!names(&objections_to_reassignment(&open("p0"), &[2, 4])).contains(&"OpenRequest"));
    assert_eq!(
        names(&objections_to_unregistration(&open("p0"))),
        ["OpenRequest"]
    );

    assert_eq!(objections_to_unregistration(&open("p9")), []);
    assert_eq!(
        objections(&refused(""), &open("p0..p5")),
        [],
        "a failover does not wait"
    );
}

#[test]
fn single_replica_can_move_although_min_isr_is_two() {
    let objections = objections_to_changed_plan(&refused("p9 led b2 of 2 isr 2\n"), |plan| {
        let change = ReplicaChange {
            partition: partition(9),
            from: vec![BrokerId(2)],
            to: vec![BrokerId(3)],
        };
        plan.steps[0].action = Action::Change(ChangeStep::Reassign {
            partitions: vec![change],
        });
    });
    assert!(!names(&objections).contains(&"MinIsr"), "{objections:?}");
}

#[test]
fn collateral() {
    // Since the plan was made, b1 responds to two nodes again. p7 works, and its only in-sync
    // replica is on b1.
    let alone = format!("{}broker b4\n", cut_off_from_clients())
        .replace("isr 1,2,3 min 2", "isr 1 elr 2 min 2");
    let back = "n2 sees b1 reachable 60s\np7 led b1 of 1 isr 1\n";
    let (plan, finding, ..) = first_plan(&alone);
    let (snapshot, policy) = parse(&format!("{alone}{back}"));
    let objections = held(guard(&plan, Some(&finding), &snapshot, &policy));
    assert!(names(&objections).contains(&"Collateral"), "{objections:?}");
}

#[test]
fn names_unregistered() {
    let unregistered = objections(&refused(""), "broker b3 rack c unregistered\n");
    assert_eq!(unregistered, [Objection::NamesUnregistered(BrokerId(3))]);
    // Without b4, only two brokers would remain for three replicas.
    assert_eq!(
        objections_to_unregistration("broker b4 unregistered\n"),
        [Objection::NamesUnregistered(BrokerId(1))]
    );
}

#[test]
fn names_cordoned() {
    let cordoned = objections(&refused(""), "cordoned b3\n");
    assert_eq!(cordoned, [Objection::NamesCordoned(BrokerId(3))]);
    // A plain election sends no replica list, so a cordoned broker is no obstacle to it.
    let ordered = cut_off_from_clients().replace("of 1,2,3 isr 1,2,3", "of 2,1 isr 1,2");
    assert_eq!(names(&objections(&ordered, "cordoned b1\n")), [""; 0]);
}

#[test]
fn single_metadata_source() {
    assert_eq!(
        objections(&refused(""), "single-source\n"),
        [Objection::SingleMetadataSource(BrokerId(2))]
    );
    // Metadata from a single broker is accepted if no other broker could be asked.
    let alone = "single-source\nn1 sees b3 late 10ms\nn2 sees b3 late 10ms\n";
    assert!(!names(&objections(&refused(""), alone)).contains(&"SingleMetadataSource"));
}

#[test]
fn partitions_not_read() {
    assert_eq!(
        objections(&refused(""), "only-brokers-read\n"),
        [Objection::PartitionsNotRead]
    );
}

#[test]
fn only_member() {
    let partitions = [partition(7)].into_iter().collect();
    let only = [Objection::OnlyMember {
        broker: BrokerId(1),
        partitions,
    }];
    assert_eq!(
        objections_to_unregistration("p7 led b1 of 1,2 isr 1\n"),
        only
    );

    assert_eq!(
        objections_to_unregistration("p7 led none of 1,2 isr - elr 1\n"),
        only
    );
    assert_eq!(
        objections_to_unregistration("p7 led b2 of 1,2 isr 2 elr 1\n"),
        only
    );
    assert_eq!(
        objections_to_unregistration("p7 led b2 of 1,2,3 isr 2 elr 1,3\n"),
        []
    );
}

#[test]
fn unregistration_takes_no_replica_from_a_partition_below_min_isr() {
    let objections = objections_to_unregistration("p9 led b2 of 2,1,3 isr 2,1 min 3\n");
    assert_eq!(names(&objections), ["MinIsr"]);
}

/// The objections to the unregistration of a live leader that is alone in the ISR, if `change` is
/// added to the fixture.
fn objections_to_unregistration(change: &str) -> Vec<Objection> {
    let alone = format!("{}broker b4\n", cut_off_from_clients())
        .replace("isr 1,2,3 min 2", "isr 1 elr 2 min 2");
    let (plan, finding, snapshot, policy) = first_plan(&alone);
    assert!(
        matches!(plan.steps[0].action, Action::Unregister { .. }),
        "{plan:?}"
    );
    assert!(matches!(
        guard(&plan, Some(&finding), &snapshot, &policy),
        GuardRuling::NeedsApproval { .. }
    ));

    let (snapshot, policy) = parse(&format!("{alone}{change}"));
    held(guard(&plan, Some(&finding), &snapshot, &policy))
}

/// Returns the ruling about the isolation of b1, which hangs and leads nothing, if `change` is
/// added to the fixture.
fn isolation_ruling(change: &str) -> GuardRuling {
    let votes: String = (1..=3)
        .map(|node| format!("n{node} sees b1 timed-out 20s\nn{node} metadata b1 lagging 40\n"))
        .collect();
    let hung = format!(
        "{}p0..p5 led b2 of 2,3,1 isr 2,3 min 2\n{votes}isolate 10s 1,2,3\n",
        refused("")
    );
    let (snapshot, policy) = parse(&format!("{hung}{change}"));
    let origin = Origin::Isolation {
        broker: BrokerId(1),
        by: Person("alice".to_owned()),
    };

    guard(
        &plan_isolation(origin, BrokerId(1), Vec::new()),
        None,
        &snapshot,
        &policy,
    )
}

#[test]
fn process_ended() {
    let refuses: String = (1..=3)
        .map(|node| format!("n{node} sees b1 refused 1s\n"))
        .collect();
    assert_eq!(
        held(isolation_ruling(&refuses)),
        [Objection::ProcessEnded(BrokerId(1))]
    );
}

#[test]
fn rejection_holds_only_plans_with_its_purpose() {
    let objections = |purpose| {
        let (plan, finding, mut snapshot, policy) = allowed_plan(&refused(""));
        let status = snapshot.constraints.brokers.entry(BrokerId(1)).or_default();
        status.repair.rejections.insert(purpose);
        held(guard(&plan, Some(&finding), &snapshot, &policy))
    };

    assert_eq!(
        objections(Purpose::Failover),
        [Objection::Rejected(BrokerId(1), Purpose::Failover)]
    );
    assert_eq!(objections(Purpose::Failback), []);
}

#[test]
fn isolation_needs_a_person_if_it_can_do_harm() {
    assert_eq!(isolation_ruling(""), GuardRuling::Allowed);
    for harmful in [
        "p7 led b1 of 1 isr 1",
        "p7 led none of 1,2 isr 1",
        "p7 led b2 of 1,2 isr 2 elr 1",
        "broker b3 rack c fenced",
        "isolate 10s 2,3",
        "isolate 30s 1,2,3",
        "p7 led b2 of 1,2 isr 1,2",
    ] {
        assert!(
            matches!(
                isolation_ruling(&format!("{harmful}\n")),
                GuardRuling::NeedsApproval { .. }
            ),
            "{harmful}"
        );
    }
}

/// Returns the test that causes the objection, so that a new objection does not compile without a
/// test.
fn test_of(objection: &Objection) -> fn() {
    match objection {
        Objection::NoMajority { .. } => no_majority,
        Objection::ControllerUnreachable => controller_unreachable,
        Objection::StaleSnapshot { .. } => stale_snapshot,
        Objection::PartitionsNotRead => partitions_not_read,
        Objection::SingleMetadataSource(_) => single_metadata_source,
        Objection::ReassignmentInProgress(_) => reassignment_in_progress,
        Objection::Maintenance(_) => maintenance,
        Objection::Paused => paused,
        Objection::Rejected(..) => rejection_holds_only_plans_with_its_purpose,
        Objection::Suspected(_) => suspected_leader_is_refused_if_another_can_lead,
        Objection::OnlyClosedConnections(_) => closed_connections_never_count_alone,
        Objection::ClientTrafficUnknown => unknown_client_traffic_does_not_count_as_none,
        Objection::BlastRadius { .. } => blast_radius,
        Objection::ClientTraffic { .. } => client_traffic,
        Objection::TargetNotInSync { .. } => target_not_in_sync,
        Objection::WouldStallOrTruncate(_) => throttle_holds_plans_that_can_wait,
        Objection::NotAPermutation { .. } => not_a_permutation,
        Objection::MayHaltControllers(_) => may_halt_controllers,
        Objection::MayLoseReplicas(_) => may_lose_replicas,
        Objection::OpenRequest { .. } => open_request,
        Objection::MinIsr(_) => min_isr,
        Objection::Collateral(_) => collateral,
        Objection::NamesUnregistered(_) => names_unregistered,
        Objection::NamesCordoned(_) => names_cordoned,
        Objection::OnlyMember { .. } => only_member,
        Objection::TooManyMoves { .. } => too_many_moves,
        Objection::MissingRecordsUnknown(_) | Objection::FollowersLag(_) => {
            lag_holds_a_failover_only_while_kafka_would_wait
        }
        Objection::ProcessEnded(_) => process_ended,
        Objection::PlanInFlight(_) => plan_in_flight,
        Objection::ClusterStateChanged => cluster_state_changed,
    }
}

#[test]
fn every_objection_has_a_test() {
    test_of(&Objection::Paused)();
}

#[test]
fn suspected_leader_is_refused_if_another_can_lead() {
    assert_eq!(
        objections(&refused(""), "suspected b2\n"),
        [Objection::Suspected(BrokerId(2))]
    );
    assert_eq!(objections(&refused(""), "suspected b2\nsuspected b3\n"), []);
}

#[test]
fn unknown_client_traffic_does_not_count_as_none() {
    let (plan, finding, mut snapshot, policy) = allowed_plan(&cut_off_from_clients());
    for seen in snapshot
        .reports
        .values_mut()
        .flat_map(|received| received.report.brokers.values_mut())
    {
        seen.client_traffic = ClientTraffic::Unknown;
    }
    assert_eq!(
        held(guard(&plan, Some(&finding), &snapshot, &policy)),
        [Objection::ClientTrafficUnknown]
    );
}

#[test]
fn closed_connections_never_count_alone() {
    let closed = "n1 sees b1 closed 60ms sent 400ms\n";
    assert_eq!(
        objections(&refused(""), closed),
        [Objection::OnlyClosedConnections(BrokerId(1))]
    );

    let lagging = format!("{closed}n1 metadata b1 lagging 1 records 1\n");
    assert_eq!(objections(&refused(""), &lagging), []);
}

#[test]
fn too_many_moves() {
    assert_eq!(
        objections(&refused(""), "policy request-max 5\n"),
        [Objection::TooManyMoves { moves: 6, limit: 5 }]
    );
}

#[test]
fn lag_holds_a_failover_only_while_kafka_would_wait() {
    let lag = "missing-records p0 b2 0 lag 1101\nmissing-records p0 b3 0 lag 1101\n";
    assert_eq!(
        objections(&refused(""), lag),
        [Objection::MissingRecordsUnknown(BrokerId(1))]
    );
    assert_eq!(
        names(&objections(&refused(""), &lag.replace("1101", "1100"))),
        ["FollowersLag"]
    );
    assert_eq!(objections(&refused(""), &lag.replace("1101", "600")), []);
    assert_eq!(objections(&crashed(""), lag), []);

    let later =
        format!("{lag}n1 sees b1 refused 10s\nn2 sees b1 refused 10s\nn3 sees b1 refused 10s\n");
    assert_eq!(objections(&refused(""), &later), []);
}

#[test]
fn steps_share_the_limit_of_their_plan() {
    let (plan, _, snapshot, policy) = allowed_plan(&refused(
        "missing-records p0 b2 700 lag 0\nmissing-records p0 b3 700 lag 0\n",
    ));
    let mut step = plan.steps[0].clone();
    let mut budget = LossBudget::new(None);
    for _ in 0..2 {
        assert_eq!(budget.spend(&step, &plan, &snapshot, &policy), None);
    }

    step.number += 1;
    assert!(budget.spend(&step, &plan, &snapshot, &policy).is_some());
}

#[test]
fn plans_share_the_limit_of_their_failover() {
    let ruling_after = |excess_records, missing_records: &str| {
        let (plan, finding, mut snapshot, policy) = allowed_plan(&refused(missing_records));
        let status = snapshot.constraints.brokers.entry(BrokerId(1)).or_default();
        status.outage = Some(BrokerOutage {
            excess_records,
            ..BrokerOutage::new(IncidentId(5), finding.kind, snapshot.taken_at)
        });
        guard(&plan, Some(&finding), &snapshot, &policy)
    };

    let missing_records = "missing-records p0 b2 700 lag 0\nmissing-records p0 b3 700 lag 0\n";
    assert_eq!(ruling_after(0, missing_records), GuardRuling::Allowed);
    assert!(
        ruling_after(700, missing_records)
            .blocking_followers()
            .is_some()
    );
    assert_eq!(ruling_after(5_000, ""), GuardRuling::Allowed);
}

#[test]
fn unknown_loss_of_an_unreachable_leader_needs_a_person() {
    let later = "n1 sees b1 refused 10s\nn2 sees b1 refused 10s\nn3 sees b1 refused 10s\n";
    for fixture in [refused(""), format!("{}{later}", refused(""))] {
        let (plan, finding, mut snapshot, policy) = allowed_plan(&fixture);
        snapshot.missing_records_unknown = [partition(0)].into_iter().collect();

        let ruling = guard(&plan, Some(&finding), &snapshot, &policy);
        let cause = ruling.blocking_followers().map(|followers| followers.cause);
        assert_eq!(cause, Some(ElectionObstacle::UnreadLeader));
    }
}

#[test]
fn gray_leader_must_tell_its_log_end_offsets_while_it_can() {
    let (mut plan, _, mut snapshot, policy) = allowed_plan(&cut_off_from_clients());
    let broker = BrokerId(1);
    plan.origin = Origin::Finding {
        kind: FindingKind::FollowersCutOff,
        broker,
    };
    snapshot.log_end_offsets = Default::default();
    snapshot.reports.clear();

    for tells_other_log_end_offsets in [true, false] {
        snapshot.missing.clear();
        if !tells_other_log_end_offsets {
            snapshot.missing.insert(MissingData::LogEndOffsets(broker));
        }
        let objections = held(guard(&plan, None, &snapshot, &policy));
        assert_eq!(
            names(&objections).contains(&"MissingRecordsUnknown"),
            tells_other_log_end_offsets
        );
    }
}

#[test]
fn idle_topics_are_not_read_with_the_busy_ones() {
    let (plan, finding, mut snapshot, policy) = allowed_plan(&refused(""));
    snapshot.metadata_scope = ReadScope::BusyTopics([].into());
    assert_eq!(
        held(guard(&plan, Some(&finding), &snapshot, &policy)),
        [Objection::PartitionsNotRead]
    );
}

#[test]
fn plan_in_flight() {
    assert_eq!(
        objections(&refused(""), "in-flight inc-3\n"),
        [Objection::PlanInFlight(IncidentId(3))]
    );
}

#[test]
fn cluster_state_changed() {
    assert_eq!(
        objections(&refused(""), "p4 led b2 of 1,2,3 isr 1,2,3 min 2 e 8\n"),
        [Objection::ClusterStateChanged]
    );
    assert_eq!(
        objections(&refused(""), "p4 led b1 of 1,3,2 isr 1,2,3 min 2\n"),
        [Objection::ClusterStateChanged]
    );
    assert_eq!(
        objections_to_changed_plan(&refused(""), |plan| plan.steps.clear()),
        [Objection::ClusterStateChanged]
    );

    let (plan, _, snapshot, policy) = allowed_plan(&refused(""));
    assert_eq!(
        held(guard(&plan, None, &snapshot, &policy)),
        [Objection::ClusterStateChanged],
        "there is no finding"
    );
}

#[test]
fn mode_and_risk_decide_who_must_approve() {
    let ruling = |fixture: &str, risk: Option<Risk>| {
        let (mut plan, finding, snapshot, policy) = first_plan(fixture);
        plan.risk = risk.unwrap_or(plan.risk);
        format!("{:?}", guard(&plan, Some(&finding), &snapshot, &policy))
    };
    assert_eq!(ruling(&refused(""), None), "Allowed");
    assert_eq!(ruling(&refused("policy observe\n"), None), "Allowed");
    expect!["NeedsApproval { risk: Reversible, approvals_needed: 1, expires_in: 600s, blocking_followers: None }"]
        .assert_eq(&ruling(&refused("policy approve\n"), None));
    let alone = format!("{}broker b4\n", cut_off_from_clients())
        .replace("isr 1,2,3 min 2", "isr 1 elr 2 min 2");
    expect!["NeedsApproval { risk: Costly, approvals_needed: 1, expires_in: 600s, blocking_followers: None }"]
        .assert_eq(&ruling(&alone, None));
    expect!["NeedsApproval { risk: DataLoss, approvals_needed: 2, expires_in: 600s, blocking_followers: None }"]
        .assert_eq(&ruling(&refused(""), Some(Risk::DataLoss)));
}

#[test]
fn failback_needs_a_healthy_broker_and_small_batches() {
    let fixture = "broker b1\nbroker b2\nbroker b3\np0..p5 led b2 of 2,3,1 isr 1,2,3\n";
    let undo = [OriginalAssignment {
        partitions: (0..=5).map(partition).collect(),
        replicas: [1, 2, 3].map(BrokerId).to_vec(),
        leader: Some(BrokerId(1)),
    }];
    let (snapshot, policy) = parse(fixture);
    let plan =
        plan_failback(BrokerId(1), IncidentId(5), &undo, &snapshot, &policy).expect("a plan");
    assert_eq!(guard(&plan, None, &snapshot, &policy), GuardRuling::Allowed);
    let change = |change: &str| {
        let (snapshot, policy) = parse(&format!("{fixture}{change}"));
        held(guard(&plan, None, &snapshot, &policy))
    };

    assert_eq!(
        change("n1 sees b1 recovering 3s\nn2 sees b1 recovering 3s\n"),
        [Objection::ClusterStateChanged]
    );
    assert_eq!(
        change("policy batch 4\n"),
        [Objection::TooManyMoves { moves: 5, limit: 4 }]
    );
    assert_eq!(names(&change("maintenance b1\n")), ["Maintenance"]);

    assert_eq!(
        names(&change(
            "incident b1 inc-5 broker_crashed acted\nopen-request b1 p0 b3\n"
        )),
        ["OpenRequest"]
    );

    // The six partitions may lack 100 records each, and 1,000 more together.
    assert_eq!(
        names(&change("missing-records p0..p5 b1 0 lag 267\n")),
        ["WouldStallOrTruncate"]
    );
    assert_eq!(change("missing-records p0..p5 b1 0 lag 266\n"), []);
    assert_eq!(change("missing-records p0..p5 b3 9000 lag 9000\n"), []);
}

fn edit_move(plan: &mut Plan, edit: impl FnOnce(&mut Vec<BrokerId>)) {
    let Action::RemoveFromIsr { moves, .. } = &mut plan.steps[0].action else {
        panic!("{:?} changes no replicas", plan.steps[0].action)
    };
    edit(&mut moves[0].new_replicas);
}

/// The objections to the first step if `change` is added to the fixture after the plan was made.
fn recheck_step(fixture: &str, change: &str) -> Vec<Objection> {
    let (plan, _, _, _) = allowed_plan(fixture);
    let (snapshot, policy) = parse(&format!("{fixture}{change}"));
    recheck(&plan.steps[0], &plan, &snapshot, &policy)
}

#[test]
fn removal_is_checked_again_before_it_is_sent() {
    let own = "in-flight inc-9\n";
    assert_eq!(recheck_step(&refused(""), own), []);
    let objection_names =
        |change: &str| names(&recheck_step(&refused(""), &format!("{own}{change}")));
    assert_eq!(objection_names("paused\n"), ["Paused"]);
    assert_eq!(
        objection_names("n1 no-controller\n"),
        ["ControllerUnreachable"]
    );
    assert_eq!(objection_names("maintenance b1\n"), ["Maintenance"]);
    let split = objection_names("n2 sees b1 recovering 10ms sent 5ms\n");
    assert!(split.contains(&"NoMajority"), "{split:?}");
}

#[test]
fn step_is_sent_if_at_least_one_partition_can_still_move() {
    let step = refused("");
    assert_eq!(
        recheck_step(&step, "p0..p4 led b1 of 1,3,2 isr 1,2,3 min 2\n"),
        []
    );
    assert_eq!(
        recheck_step(&step, "p0..p5 led b1 of 3,2,1 isr 1,2,3 min 2\n"),
        [Objection::ClusterStateChanged]
    );

    assert_eq!(
        names(&recheck_step(&step, "p0..p5 led b1 of 1,2,3 isr 1 min 2\n")),
        ["TargetNotInSync"]
    );
    assert_eq!(
        names(&recheck_step(&step, "reassigning p0..p5\n")),
        ["ReassignmentInProgress"]
    );
}

#[test]
fn long_fenced_broker_does_not_count_towards_the_blast_radius() {
    let b2_refused = "n1 sees b2 refused 31s\nn3 sees b2 refused 31s\n";
    let fenced = "broker b2 rack b fenced\np0..p5 led b1 of 1,2,3 isr 1,3 min 2\n";
    let held = |change: String| names(&objections(&refused(""), &change)).contains(&"BlastRadius");
    assert!(!held(format!("{fenced}{b2_refused}")));
    assert!(held(b2_refused.to_owned()), "Kafka has not fenced it");
    assert!(
        held(format!("{fenced}{}", b2_refused.replace("31s", "29s"))),
        "both may have failed together"
    );

    assert!(
        held(format!("{fenced}{}", b2_refused.replacen("31s", "1s", 1))),
        "only one node has seen it for long enough"
    );
}

#[test]
fn lagging_broker_must_not_become_leader() {
    let two_nodes_see_lag =
        "n1 metadata b2 lagging 4 records 0\nn2 metadata b2 lagging 4 records 0\n";
    assert!(names(&objections(&refused(""), two_nodes_see_lag)).contains(&"TargetNotInSync"));
    assert_eq!(
        names(&objections(
            &refused(""),
            "n1 metadata b2 lagging 4 records 0\n"
        )),
        [""; 0],
        "only one node sees the lag"
    );
}

#[test]
fn broker_is_not_removed_while_another_one_may_have_failed() {
    let b2_may_have_failed = "n1 metadata b2 lagging 1 records 0\n\
                              n1 sees b2 reachable 9s sent 500ms\n\
                              n2 sees b2 reachable 9s sent 500ms\n\
                              n3 sees b2 reachable 9s sent 500ms\n";
    let held =
        |fixture: &str, change: &str| names(&objections(fixture, change)).contains(&"BlastRadius");
    let crash = crashed("");
    assert!(held(&crash, b2_may_have_failed));
    assert!(
        !held(&crash, &b2_may_have_failed.replacen("500ms", "100ms", 1)),
        "b2 has responded since"
    );

    let long_ago = crash
        .replace("400ms", "6s")
        .replace("late 100ms", "late 100ms sent 9s");
    assert!(
        !held(&long_ago, &b2_may_have_failed.replace("500ms", "7s")),
        "b2 would count as unreachable by now"
    );
}

const LED_BY_B2: &str = "broker b1\nbroker b2\nbroker b3\n\
                         p0 led b2 of 2,3,1 isr 1,2,3\np1 led b1 of 1,2,3 isr 1,2,3\n";

fn p0_to_b1() -> [OriginalAssignment; 1] {
    [OriginalAssignment {
        partitions: [partition(0)].into_iter().collect(),
        replicas: [1, 2, 3].map(BrokerId).to_vec(),
        leader: Some(BrokerId(1)),
    }]
}

fn throttled(broker: i32, is_used_up_now: bool) -> (Snapshot, Policy) {
    let (mut snapshot, policy) = parse(LED_BY_B2);
    let partitions: PartitionSet = [partition(0)].into_iter().collect();
    let throttle = ExhaustedThrottle {
        partitions: partitions.into(),
        is_used_up_now,
        is_unmeasured: false,
    };
    snapshot
        .exhausted_throttles
        .insert(BrokerId(broker), throttle);
    (snapshot, policy)
}

fn cannot_fetch(broker: i32, cause: ElectionObstacle) -> [Objection; 1] {
    let brokers = [BrokerId(broker)].into();
    [Objection::WouldStallOrTruncate(BlockingFollowers {
        cause,
        brokers,
        records: None,
    })]
}

/// Returns the objections to a change that makes b1 the leader of p0. Also checks that the recheck
/// just before the step gives the same objections.
fn objections_to_change(
    (snapshot, policy): &(Snapshot, Policy),
    despite: Option<ElectionObstacle>,
) -> Vec<Objection> {
    let origin = Origin::Change {
        change: ChangeId(IncidentId(5)),
        stage: ChangeStage::Step(0),
        by: Person("ann".to_owned()).into(),
        despite: despite.into_iter().collect(),
        excess_records: 0,
    };
    let plan = plan_leader_moves(origin, move_p0_to_b1(), snapshot, policy).unwrap();

    let objections = held(guard(&plan, None, snapshot, policy));
    assert_eq!(objections, recheck(&plan.steps[0], &plan, snapshot, policy));
    objections
}

#[test]
fn throttle_holds_plans_that_can_wait() {
    let expected = cannot_fetch(3, ElectionObstacle::Throttle);
    assert_eq!(objections_to_change(&throttled(3, true), None), expected);

    let (snapshot, policy) = throttled(3, true);
    let plan = plan_failback(BrokerId(1), IncidentId(5), &p0_to_b1(), &snapshot, &policy).unwrap();
    assert_eq!(held(guard(&plan, None, &snapshot, &policy)), expected);
}

#[test]
fn throttle_holds_a_failover_until_a_crash() {
    let check = |failure: &str| {
        let (plan, finding, mut snapshot, policy) = allowed_plan(failure);
        snapshot.exhausted_throttles = throttled(1, false).0.exhausted_throttles;

        let objections = held(guard(&plan, Some(&finding), &snapshot, &policy));
        assert_eq!(
            objections,
            recheck(&plan.steps[0], &plan, &snapshot, &policy)
        );
        objections
    };
    let lasting = "n1 sees b1 refused 60s\nn2 sees b1 refused 60s\nn3 sees b1 refused 60s\n";

    assert_eq!(check(&crashed("")), []);
    assert_eq!(
        check(&refused("")),
        cannot_fetch(1, ElectionObstacle::Throttle)
    );
    assert_eq!(
        check(&refused(lasting)),
        cannot_fetch(1, ElectionObstacle::Throttle)
    );
}

#[test]
fn throttle_counts_the_traffic_after_the_election() {
    assert_eq!(objections_to_change(&throttled(1, true), None), []);
    assert_eq!(objections_to_change(&throttled(3, false), None), []);
    assert_eq!(
        objections_to_change(&throttled(2, false), None),
        cannot_fetch(2, ElectionObstacle::Throttle)
    );
}

#[test]
fn override_covers_only_its_cause() {
    let mut cluster = throttled(3, true);
    let despite = Some(ElectionObstacle::Throttle);
    assert_eq!(objections_to_change(&cluster, despite), []);

    cluster
        .0
        .not_fetching
        .insert(BrokerId(2), [ElectionObstacle::LeftIsrs].into());
    assert_eq!(
        objections_to_change(&cluster, despite),
        cannot_fetch(2, ElectionObstacle::LeftIsrs)
    );
}

#[test]
fn leader_that_alone_waits_for_a_follower_may_be_replaced() {
    let mut cluster = parse(LED_BY_B2);
    cluster
        .0
        .stalled_followers
        .insert(BrokerId(3), (0..1).map(partition).collect());
    assert_eq!(objections_to_change(&cluster, None), []);

    cluster
        .0
        .stalled_followers
        .insert(BrokerId(3), (0..2).map(partition).collect());
    assert_eq!(
        objections_to_change(&cluster, None),
        cannot_fetch(3, ElectionObstacle::Stalled)
    );
}

#[test]
fn throttle_leaves_an_undo_to_a_person() {
    let (snapshot, policy) = throttled(3, true);
    let incident = IncidentId(5);
    let by = Person("ann".to_owned());
    let origin = Origin::Undo { incident, by };
    let plan = plan_leader_moves(origin, move_p0_to_b1(), &snapshot, &policy).unwrap();

    let ruling = guard(&plan, None, &snapshot, &policy);
    assert!(ruling.blocking_followers().is_some());
}

const ELECTS_AT_ONCE: &str = "policy replace-silent-after 3s\n";

#[test]
fn election_is_held_if_the_leader_turns_out_to_be_only_silent() {
    let silent = "n1 sees b1 timed-out 400ms\nn2 sees b1 timed-out 400ms\n";
    assert_eq!(
        names(&objections(&crashed(""), silent)),
        ["MissingRecordsUnknown"]
    );
}

#[test]
fn missing_records_leave_a_failover_to_a_person_until_a_crash() {
    let missing =
        "n2 progress b1 0\nmissing-records p0 b2 1101 lag 0\nmissing-records p0 b3 1101 lag 0\n";
    allowed_plan(&crashed(missing));

    let silent = crashed(ELECTS_AT_ONCE).replace("refused", "timed-out");
    for failure in [refused(""), silent, cut_off_from_clients()] {
        let text = format!("{failure}{missing}");
        let (plan, finding, ..) = allowed_plan(&text.replace("1101", "1100"));

        let (snapshot, policy) = parse(&text);
        let ruling = guard(&plan, Some(&finding), &snapshot, &policy);
        assert_eq!(ruling.blocking_followers().unwrap().records, Some(1101));
    }
}

#[test]
fn silent_broker_must_stay_in_an_isr_of_two() {
    let two_replicas = crashed("p0..p5 led b1 of 1,2 isr 1,2 min 1\n") + ELECTS_AT_ONCE;
    let silent = "n1 sees b1 timed-out 400ms\nn2 sees b1 timed-out 400ms\n";
    assert_eq!(
        names(&objections(&two_replicas, silent)),
        ["MayLoseReplicas"]
    );

    let (plan, ..) = allowed_plan(&format!("{two_replicas}{silent}"));
    let actions: Vec<_> = plan.steps.iter().map(|step| step.action.name()).collect();
    assert_eq!(actions, ["ReorderAndElect"]);
}

fn move_p0_to_b1() -> crate::plan::LeaderMoves {
    let [original] = p0_to_b1();
    let change = ReplicaChange {
        partition: partition(0),
        from: Vec::new(),
        to: original.replicas,
    };
    vec![change].into()
}
