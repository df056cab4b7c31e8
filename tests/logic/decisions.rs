//! Properties of decisions about random clusters, and tests of recorded decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use tanist_dry_run::replay::{ReplayResult, replay};
use tanist_failover::evaluate::{
    EvaluatedFinding, evaluate, evaluate_broker, prune, prune_to_plan,
};
use tanist_failover::fixture::{PLAIN, REFUSED, offsets_reading, parse, partition};
use tanist_failover::guard::guard;
use tanist_failover::plan::{plan_digest, plan_failback};
use tanist_failover::policy::Policy;
use tanist_model::audit::chunk::ENTRY_BYTES_MAX;
use tanist_model::basics::ids::{BrokerId, Listener, NodeId, Offset, Rack};
use tanist_model::basics::time::{LogTime, Timestamp};
use tanist_model::failover::decision::{DecidedAction, Decision, Inaction};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{
    ConnectionEvent, Fact, MetadataReading, Observation, PingOutcome, QuorumReading, ReadScope,
};
use tanist_model::failover::plan::{Action, OriginalAssignment, StepCondition};
use tanist_model::failover::ruling::{GuardRuling, Objection};
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_observe::assemble::{SnapshotInputs, assemble};
use tanist_observe::tracker::BrokerTracker;

/// A random cluster with random failures, as fixture text, so that people can read what proptest
/// prints.
fn random_cluster() -> impl Strategy<Value = String> {
    let brokers = 3_usize..=6;
    brokers.prop_flat_map(|brokers| {
        let partition = (
            Just((1..=brokers).collect::<Vec<_>>()).prop_shuffle(),
            1..=brokers.min(4),
            // Which replicas are in the ISR and in the ELR, one bit each.
            (
                prop_oneof![3 => Just(0b1111_usize), 2 => 0..16_usize, 1 => Just(0)],
                0..16_usize,
            ),
            0..5_usize,
            1..=3_u32,
        );

        let partitions = prop::collection::vec(partition, 1..12);
        let observations =
            prop::collection::vec((0..3_usize, 1..=brokers, 0..6_usize, 10..900_u32), 0..8);
        let metadata_lags = prop::collection::vec((0..3_usize, 1..=brokers, 0..4_usize), 0..6);
        let extras = prop::collection::vec(0..8_usize, 0..4);
        (
            Just(brokers),
            partitions,
            observations,
            metadata_lags,
            extras,
        )
            .prop_map(to_fixture)
    })
}

type ClusterParts = (
    usize,
    Vec<(Vec<usize>, usize, (usize, usize), usize, u32)>,
    Vec<(usize, usize, usize, u32)>,
    Vec<(usize, usize, usize)>,
    Vec<usize>,
);

fn to_fixture((brokers, partitions, observations, metadata_lags, extras): ClusterParts) -> String {
    let join = |ids: &[usize]| match ids {
        [] => "-".to_owned(),
        ids => ids
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(","),
    };
    let mut text: String = (1..=brokers)
        .map(|id| format!("broker b{id} rack r{}\n", id % 2))
        .collect();

    for (number, (order, factor, in_sync, leader, min_isr)) in partitions.iter().enumerate() {
        let replicas = &order[..*factor];
        let chosen = |bits: usize| -> Vec<usize> {
            replicas
                .iter()
                .enumerate()
                .filter(|(index, _)| bits >> index & 1 == 1)
                .map(|(_, id)| *id)
                .collect()
        };

        let isr = chosen(in_sync.0);
        let elr: Vec<usize> = chosen(in_sync.1)
            .into_iter()
            .filter(|id| !isr.contains(id))
            .collect();

        // If the ISR is empty, the last leader is still named.
        let leader = isr
            .get(*leader)
            .or(isr.first())
            .or(replicas.first())
            .copied()
            .unwrap_or(1);
        let all = join(replicas);
        let isr = join(&isr);
        let elr = join(&elr);
        text += &format!("p{number} led b{leader} of {all} isr {isr} elr {elr} min {min_isr}\n");
    }

    // Two nodes see b1 as unreachable, so that there is usually something to decide.
    text += "n1 sees b1 refused 90ms\nn2 sees b1 refused 80ms\n";
    for (node, broker, reachability, ms) in observations {
        let name = [
            "reachable",
            "late",
            "refused",
            "timed-out",
            "recovering",
            "denied",
        ][reachability];
        text += &format!("n{} sees b{broker} {name} {ms}ms sent 950ms\n", node + 1);
    }

    for (node, broker, state) in metadata_lags {
        let lag = [
            "caught-up records 0",
            "caught-up records 1",
            "lagging 1 records 1",
            "missing records 2",
        ][state];
        text += &format!("n{} metadata b{broker} {lag}\n", node + 1);
    }

    for extra in extras {
        text += [
            "policy approve\n",
            "policy request-max 2\n",
            "paused\n",
            "reassigning p0..p1\n",
            "maintenance b2\n",
            "demoted b3 inc-2 9s\n",
            "single-source\n",
            "incident b1 inc-4 broker_crashed acted\n",
        ][extra];
    }

    text
}

fn check(
    text: &str,
    property: impl Fn(&Snapshot, &Policy, &EvaluatedFinding) -> Result<(), TestCaseError>,
) -> Result<(), TestCaseError> {
    let (snapshot, policy) = parse(text);
    evaluate(&snapshot, &policy)
        .iter()
        .try_for_each(|evaluation| property(&snapshot, &policy, evaluation))
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 400,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn new_leaders_are_in_sync_replicas_of_the_partition(text in random_cluster()) {
        check(&text, |snapshot, _, evaluation| {
            let Some((plan, _)) = evaluation.planned.plan() else {
                return Ok(());
            };
            for moved in plan.steps.iter().flat_map(|step| step.action.moves()) {
                for id in moved.partitions.iter() {
                    let known = &snapshot.metadata.partitions[&id];
                    let clean = known.leader == Some(moved.new_leader)
                        || known.isr.contains(&moved.new_leader)
                        || (known.isr.is_empty() && known.elr.contains(&moved.new_leader));
                    prop_assert!(clean, "{id} to {:?}", moved.new_leader);
                    let set = |list: &[BrokerId]| list.iter().copied().collect::<BTreeSet<_>>();
                    prop_assert_eq!(set(&moved.new_replicas), set(&known.replicas));
                    prop_assert_eq!(moved.new_replicas.len(), known.replicas.len());
                }
            }
            Ok(())
        })?;
    }

    #[test]
    fn removal_gives_each_replica_another_place_and_keeps_live_leaders(text in random_cluster()) {
        check(&text, |snapshot, _, evaluation| {
            let steps = evaluation
                .planned
                .plan()
                .into_iter()
                .flat_map(|(plan, _)| &plan.steps);
            for step in steps {
                let Action::RemoveFromIsr { broker, moves } = &step.action else {
                    continue;
                };
                for (moved, id) in moves
                    .iter()
                    .flat_map(|moved| moved.partitions.iter().map(move |id| (moved, id)))
                {
                    let known = &snapshot.metadata.partitions[&id];
                    prop_assert!(
                        moved.changes_every_place(),
                        "Kafka's controllers could halt: {:?}",
                        moved
                    );
                    prop_assert!(
                        moved.new_leader != *broker && known.isr.contains(&moved.new_leader)
                    );
                    let live_leader = known.leader.filter(|leader| leader != broker);
                    prop_assert_eq!(live_leader.unwrap_or(moved.new_leader), moved.new_leader);
                }
            }
            Ok(())
        })?;
    }

    #[test]
    fn guard_allows_no_step_that_stops_writes(text in random_cluster()) {
        check(&text, |snapshot, _, evaluation| {
            let Some((plan, _)) = evaluation.planned.plan() else {
                return Ok(());
            };
            if let Some(GuardRuling::Held(_)) = evaluation.planned.ruling() {
                return Ok(());
            }

            for step in &plan.steps {
                let (broker, affected) = match &step.action {
                    Action::RemoveFromIsr { broker, moves } => (
                        *broker,
                        moves
                            .iter()
                            .flat_map(|moved| moved.partitions.iter())
                            .collect(),
                    ),
                    Action::Unregister { broker } => (
                        *broker,
                        snapshot.metadata.partitions.keys().copied().collect(),
                    ),
                    _ => (BrokerId(0), BTreeSet::new()),
                };
                let harmed = snapshot.metadata.partitions.iter().filter(|(id, known)| {
                    let min = snapshot.metadata.topics[&id.topic]
                        .min_isr
                        .map_or(1, usize::from)
                        .min(known.replicas.len());
                    let left = known.isr.iter().filter(|member| **member != broker).count();
                    affected.contains(id)
                        && known.leader != Some(broker)
                        && known.isr.contains(&broker)
                        && min <= known.isr.len()
                        && left < min
                });
                prop_assert_eq!(harmed.count(), 0, "{:?}", step.action);
            }
            Ok(())
        })?;
    }

    #[test]
    fn pruned_snapshot_gives_the_same_decision(text in random_cluster()) {
        check(&text, |snapshot, policy, evaluation| {
            let pruned = prune(snapshot, evaluation);
            let again = evaluate_broker(evaluation.finding.broker, &pruned, policy);
            prop_assert_eq!(again.as_ref(), Some(evaluation));
            Ok(())
        })?;
    }

    #[test]
    fn decision_can_be_repeated_from_its_record(text in random_cluster()) {
        check(&text, |snapshot, policy, evaluation| {
            let decision = recorded(snapshot, evaluation);
            let bytes =
                tanist_model::basics::canonical_json::to_canonical_bytes(&decision).expect("canonical");
            let read: Decision =
                tanist_model::basics::canonical_json::from_canonical_bytes(&bytes).expect("readable");
            prop_assert_eq!(&read, &decision);
            prop_assert_eq!(replay(&read, policy), ReplayResult::Same);
            Ok(())
        })?;
    }

    #[test]
    fn allowed_plan_passes_the_recheck_if_nothing_changes(text in random_cluster()) {
        check(&text, |snapshot, policy, evaluation| {
            if let Some((plan, _)) = evaluation.planned.plan()
                && let Some(GuardRuling::Allowed) = evaluation.planned.ruling()
            {
                for step in plan
                    .steps
                    .iter()
                    .filter(|step| step.when == StepCondition::Immediately)
                {
                    prop_assert_eq!(
                        tanist_failover::guard::recheck(step, plan, snapshot, policy),
                        []
                    );
                }
            }
            Ok(())
        })?;
    }
}

fn recorded(snapshot: &Snapshot, evaluation: &EvaluatedFinding) -> Decision {
    Decision {
        is_earlier_plan: false,
        finding: Some(evaluation.finding.clone()),
        snapshot: Box::new(prune(snapshot, evaluation)),
        plan: evaluation.planned.plan().map(|(plan, _)| plan.clone()),
        plan_digest: evaluation.planned.plan().map(|(_, digest)| digest),
        ruling: evaluation.planned.ruling().cloned(),
        review: None,
        verdict: evaluation
            .planned
            .inaction()
            .map_or(DecidedAction::WouldAct, DecidedAction::DoNothing),
    }
}

fn failover_decision() -> (Snapshot, Policy, Decision) {
    let (snapshot, policy) = parse(&format!("{PLAIN}{REFUSED}"));
    let decision = recorded(&snapshot, &evaluate(&snapshot, &policy)[0]);
    (snapshot, policy, decision)
}

/// A longer audit record would need several Raft entries, and Tanist can act only after the nodes
/// have stored all of it.
#[test]
fn decision_about_500_partitions_fits_one_raft_entry() {
    let led = PLAIN.replace("p0..p5", "p0..p499");
    let (snapshot, policy) = parse(&format!("{led}{REFUSED}"));
    let decision = recorded(&snapshot, &evaluate(&snapshot, &policy)[0]);
    assert_eq!(decision.snapshot.metadata.partitions.len(), 500);
    let bytes =
        tanist_model::basics::canonical_json::to_canonical_bytes(&decision).expect("canonical");
    assert!(bytes.len() < ENTRY_BYTES_MAX, "{} bytes", bytes.len());
}

#[test]
fn replay_names_what_was_changed_in_a_decision_record() {
    let (_, policy, decision) = failover_decision();
    assert_eq!(replay(&decision, &policy), ReplayResult::Same);
    let differs = |change: &dyn Fn(&mut Decision)| {
        let mut changed = decision.clone();
        change(&mut changed);
        match replay(&changed, &policy) {
            ReplayResult::Differs { what } => what,
            ReplayResult::Same => "same".to_owned(),
        }
    };

    assert!(differs(&|d| d.plan.as_mut().expect("a plan").steps.clear()).starts_with("the plan"));
    assert!(differs(&|d| d.ruling = Some(GuardRuling::Held(Vec::new()))).starts_with("the ruling"));
    assert!(
        differs(&|d| d.finding.as_mut().expect("a finding").partitions_led = 99)
            .starts_with("the finding")
    );
    assert!(
        differs(&|d| d.verdict =
            DecidedAction::DoNothing(Inaction::WarningOnly(FindingKind::UnregisteredButRunning)))
        .starts_with("the reason")
    );

    assert!(differs(&|d| d.snapshot.constraints.paused = true).starts_with("the ruling"));
    let mut other = policy.clone();
    other.limits.partitions_per_request = 2;
    assert!(matches!(
        replay(&decision, &other),
        ReplayResult::Differs { .. }
    ));
}

#[test]
fn failback_decision_can_be_repeated_from_its_record() {
    let fixture = "broker b1\n\
                   broker b2\n\
                   broker b3\n\
                   p0..p99 led b2 of 2,3,1 isr 1,2,3\n\
                   p100..p200 led b3 of 3,2,1 isr 1,2,3\n";
    let (snapshot, policy) = parse(fixture);
    let undo = [OriginalAssignment {
        partitions: (0..=99).map(partition).collect(),
        replicas: [1, 2, 3].map(BrokerId).to_vec(),
        leader: Some(BrokerId(1)),
    }];

    let plan = plan_failback(
        BrokerId(1),
        tanist_model::basics::ids::IncidentId(5),
        &undo,
        &snapshot,
        &policy,
    )
    .expect("a plan");
    let pruned = prune_to_plan(&snapshot, &plan);
    assert_eq!(pruned.metadata.partitions.len(), 100);

    let decision = Decision {
        is_earlier_plan: false,
        finding: None,
        plan_digest: Some(plan_digest(&plan)),
        ruling: Some(guard(&plan, None, &snapshot, &policy)),
        plan: Some(plan),
        snapshot: Box::new(pruned),
        review: None,
        verdict: DecidedAction::WouldAct,
    };

    assert_eq!(decision.ruling, Some(GuardRuling::Allowed));
    assert_eq!(replay(&decision, &policy), ReplayResult::Same);
}

/// The order in which facts arrive must not change the decision.
#[test]
fn order_of_facts_does_not_change_the_digest() {
    let first = format!("{}{REFUSED}", PLAIN.replace("p0..p5", "p0..p19"));
    let mut runner = TestRunner::deterministic();
    let generated = (0..400).map(|_| random_cluster().new_tree(&mut runner).unwrap().current());
    let mut rng = 42_u64;
    let mut planned = 0;
    for text in std::iter::once(first).chain(generated) {
        let (snapshot, policy) = parse(&text);
        let mut results: BTreeSet<String> = (0..3)
            .map(|_| evaluate_in_random_order(&mut rng, &snapshot, &policy))
            .collect();

        // Skip clusters that need no plan.
        if !results.iter().any(|result| result.contains("Some(")) {
            continue;
        }

        let (first, later) = if cfg!(feature = "soak") {
            (1000, 50)
        } else {
            (200, 20)
        };
        let orders = if planned == 0 { first } else { later };
        results.extend((3..orders).map(|_| evaluate_in_random_order(&mut rng, &snapshot, &policy)));
        assert_eq!(results.len(), 1, "{text}{results:#?}");
        planned += 1;
        if planned == 20 {
            return;
        }
    }

    panic!("only {planned} clusters needed a plan");
}

/// Replays the facts of a snapshot in random order and returns the resulting decisions. Facts from
/// the same source keep their order. Two brokers return metadata that is partly older and partly
/// newer.
fn evaluate_in_random_order(rng: &mut u64, snapshot: &Snapshot, policy: &Policy) -> String {
    let now = Timestamp(60_000_000);
    let ago = |ms: u64| now.minus(std::time::Duration::from_millis(ms));
    let mut sources: Vec<Vec<Fact>> = Vec::new();
    let metadata_facts = |metadata, sources, sent_at| {
        vec![Fact::ClusterMetadata(MetadataReading {
            metadata,
            sources,
            sent_at,
            scope: ReadScope::Cluster,
        })]
    };

    sources.push(metadata_facts(
        Arc::clone(&snapshot.metadata),
        BTreeSet::new(),
        ago(40),
    ));
    for (broker, late, ahead) in [(2, 90, 0), (3, 60, 1)] {
        let source = [BrokerId(broker)].into();
        sources.push(metadata_facts(
            Arc::new(metadata_of_broker(&snapshot.metadata, ahead)),
            source,
            ago(late),
        ));
    }

    let mut tracker = BrokerTracker::new(
        NodeId(1),
        policy,
        Listener("CLIENTS".into()),
        BTreeSet::new(),
    );
    for broker in snapshot.metadata.brokers.keys() {
        for id in snapshot.metadata.partitions.keys() {
            let Some(end) = snapshot.log_end_offsets.get(id, *broker) else {
                continue;
            };
            let log_end_offsets = [(*id, end)].into();
            sources.push(vec![Fact::Offsets(offsets_reading(
                broker.0,
                ago(40),
                log_end_offsets,
            ))]);
        }
        sources.push(connection_facts(*broker, snapshot, ago(70)));
    }

    let brokers = |end| {
        snapshot
            .metadata
            .brokers
            .keys()
            .map(|broker| (*broker, Offset(end)))
            .collect()
    };
    let quorum_fact = |(end, late): (u64, u64)| {
        Fact::Quorum(QuorumReading::sample(
            9,
            ago(late),
            Offset(end),
            brokers(end),
        ))
    };

    sources.push(
        [(48, 1540), (49, 1040), (50, 540), (51, 40)]
            .map(quorum_fact)
            .into(),
    );
    while let Some(fact) = next_fact(rng, &mut sources) {
        let _ = tracker.note(&Observation { at: now, fact });
    }

    let mut received: Vec<_> = snapshot
        .reports
        .iter()
        .filter(|(node, _)| **node != NodeId(1))
        .collect();
    shuffle(rng, &mut received);
    let mut reports: BTreeMap<_, _> = received
        .into_iter()
        .map(|(node, received)| (*node, (now, &received.report)))
        .collect();

    let own = tracker.report(now);
    reports.insert(NodeId(1), (now, &own));
    let inputs = SnapshotInputs {
        fresh_log_end_offsets: &Default::default(),
        now,
        log_time: LogTime(1_000_000),
        taken_by: NodeId(1),
        voters: &snapshot.voters,
        reports: &reports,
        readings: tracker.readings(),
        constraints: &snapshot.constraints,
    };

    let decided = evaluate(&assemble(&inputs, policy), policy);
    let key = decided.iter().map(|evaluation| {
        (
            evaluation.finding.kind,
            evaluation.finding.broker,
            evaluation.planned.plan().map(|plan| plan.1),
        )
    });
    format!("{:?}", key.collect::<Vec<_>>())
}

/// Metadata as a broker returns it: older for some partitions and newer for others.
fn metadata_of_broker(metadata: &ClusterMetadata, ahead: i32) -> ClusterMetadata {
    let mut metadata = metadata.clone();
    for (id, partition) in &mut metadata.partitions {
        let elected_later = id.number % 3 == ahead;
        partition.leader_epoch.0 += if elected_later { 1 } else { -1 };
        partition.leader = partition
            .isr
            .iter()
            .nth(usize::from(elected_later))
            .copied()
            .or(partition.leader);
        partition.elr.clear();
    }

    metadata
}

/// The connection events of node 1: closed and refused twice if it sees the broker as unreachable,
/// otherwise a response.
fn connection_facts(broker: BrokerId, snapshot: &Snapshot, sent_at: Timestamp) -> Vec<Fact> {
    let listener = || Listener("CLIENTS".into());
    let event_fact = |event| Fact::Connection {
        broker,
        listener: listener(),
        event,
    };
    let observation = snapshot.reports[&NodeId(1)].report.brokers.get(&broker);
    let responded = PingOutcome::Responded {
        rtt: std::time::Duration::from_millis(1),
    };

    let mut facts = vec![
        event_fact(ConnectionEvent::Opened),
        Fact::Ping {
            broker,
            listener: listener(),
            sent_at,
            outcome: responded,
        },
    ];

    if observation.is_some_and(|observation| observation.reachability.is_unreachable()) {
        facts.extend(
            [
                ConnectionEvent::Closed,
                ConnectionEvent::Refused,
                ConnectionEvent::Refused,
            ]
            .map(event_fact),
        );
    }

    facts
}

/// Returns the next fact of a random source.
fn next_fact(rng: &mut u64, sources: &mut Vec<Vec<Fact>>) -> Option<Fact> {
    sources.retain(|facts| !facts.is_empty());
    let picked = pick(rng, sources.len())?;
    Some(sources[picked].remove(0))
}

fn pick(rng: &mut u64, count: usize) -> Option<usize> {
    *rng = rng
        .wrapping_mul(6_364_136_223_846_793_005)
        .wrapping_add(1_442_695_040_888_963_407);
    usize::try_from(*rng >> 33).unwrap().checked_rem(count)
}

/// Shuffles with the Fisher-Yates algorithm.
fn shuffle<T>(rng: &mut u64, items: &mut [T]) {
    for last in (1..items.len()).rev() {
        items.swap(last, pick(rng, last + 1).unwrap());
    }
}

#[test]
fn blast_radius_is_named_even_if_no_node_may_vote() {
    let inaction = |extra: &str| {
        let refused = |broker: &str| {
            (1..=3)
                .map(|n| format!("n{n} sees {broker} refused 9s sent 9s\nn{n} local-health 8\n"))
                .collect::<String>()
        };
        let (snapshot, policy) = parse(&format!(
            "{PLAIN}incident b1 inc-4 broker_crashed open\n{}{}",
            refused("b1"),
            extra.replace("b2 is gone", &refused("b2"))
        ));

        evaluate(&snapshot, &policy)
            .into_iter()
            .find(|evaluation| evaluation.finding.broker == BrokerId(1))
            .and_then(|evaluation| evaluation.planned.inaction())
    };

    let held = |objection| Some(Inaction::Held(vec![objection]));
    assert_eq!(
        inaction(""),
        held(Objection::NoMajority {
            votes: 0,
            needed: 2
        })
    );
    let racks = ["a", "b"].map(|rack| Rack(rack.to_owned())).into();

    assert_eq!(
        inaction("b2 is gone"),
        held(Objection::BlastRadius {
            unreachable: 2,
            limit: 1,
            racks
        })
    );
    assert_eq!(
        inaction("b2 is gone\nmaintenance b2\n"),
        held(Objection::NoMajority {
            votes: 0,
            needed: 2
        })
    );
}
