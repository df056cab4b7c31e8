//! Invents what the nodes would observe of failed brokers, and lets Tanist decide about them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{DryRun, Failure};
use crate::decide::detect::detect_broker;
use crate::decide::evaluate::{
    EvaluatedFinding, Remedy, conclusion, evaluate_finding, evaluate_together,
};
use crate::decide::review::{build_brief, plan_rule_check, skipped_review};
use crate::decide::together::group;
use tanist_model::checkup::BrokerFailure;
use tanist_model::finding::{FindingKind, GrayFailure};
use tanist_model::ids::{BrokerId, Offset, PartitionId};
use tanist_model::observation::{
    BrokerObservation, ClientTraffic, LogEnd, MetadataLag, MetadataLagState, Reachability,
};
use tanist_model::operator::dry_run::{ActionSummary, ControllersAfter, ForecastDecision, WhatIf};
use tanist_model::plan::{Action, CandidateResult, Plan};
use tanist_model::record::{Inaction, NoPlan};
use tanist_model::review::{NoReview, Review};
use tanist_model::snapshot::{MissingData, Snapshot};
use tanist_model::topology::{Partition, Topology};

/// How long the invented failure has lasted. The nodes know its cause by then.
const LASTED: Duration = Duration::from_secs(1);

/// The records that Kafka has added to its metadata log meanwhile.
const METADATA_RECORDS: u32 = 2;

/// Whole plans are only listed until they cover this many partitions. Those for a large rack have
/// dozens of megabytes.
const DETAILED_PARTITIONS_MAX: usize = 5_000;

/// What Tanist would do about a failure.
#[derive(Default)]
pub(super) struct Failovers {
    pub(super) decisions: Vec<ForecastDecision>,
    /// The partitions that the plans change, as they are afterwards.
    pub(super) changed: BTreeMap<PartitionId, Partition>,
    /// The eligible replicas of each partition that needs a leader, the best first.
    pub(super) scores: BTreeMap<PartitionId, Vec<(BrokerId, u32)>>,
    pub(super) has_fast_failover: bool,
    /// How many log ends are assumed.
    pub(super) unread_replicas: usize,
    /// The question about the first plan that would run. Only a node can ask it.
    pub(super) review: Option<Box<Review>>,
}

impl Failovers {
    /// Only one plan runs at a time (invariant 9), so each decision sees the result of those before
    /// it. A plan that the guard holds back gets another try after the others, because they may
    /// have replaced a dead leader that was in its way.
    pub(super) fn decide(dry_run: &DryRun<'_>, failure: &Failure, question: &WhatIf) -> Self {
        let mut snapshot = failed_snapshot(dry_run, failure);
        let awaited = awaited_log_ends(dry_run, failure);
        let mut failovers = Self {
            unread_replicas: awaited.len(),
            ..Self::default()
        };
        snapshot.log_ends.extend(
            awaited
                .into_iter()
                .map(|((id, broker), end)| (id, broker, end)),
        );

        let mut waiting: Vec<BrokerId> = failure
            .brokers
            .iter()
            .copied()
            .filter(|broker| !dry_run.is_down(*broker))
            .collect();
        failovers.decide_together(&mut waiting, dry_run, question, &mut snapshot);
        loop {
            let decided = waiting
                .iter()
                .map(|broker| failovers.decide_about(*broker, dry_run, question, &mut snapshot));
            let (held, others): (Vec<_>, Vec<_>) = decided.partition(|decision| {
                matches!(
                    decision.conclusion.reaction,
                    ActionSummary::DoesNotAct(Inaction::Held(_))
                )
            });

            let has_acted = others
                .iter()
                .any(|decision| decision.conclusion.reaction.has_plan_to_run());
            failovers.decisions.extend(others);
            if !has_acted {
                failovers.decisions.extend(held);
                return failovers;
            }

            waiting = held.iter().map(|decision| decision.broker).collect();
        }
    }

    /// Decides about the brokers that share a plan, and takes them out of `waiting`.
    fn decide_together(
        &mut self,
        waiting: &mut Vec<BrokerId>,
        dry_run: &DryRun<'_>,
        question: &WhatIf,
        snapshot: &mut Snapshot,
    ) {
        let policy = &dry_run.cluster.policy;
        let findings = waiting
            .iter()
            .filter_map(|broker| detect_broker(*broker, snapshot, policy))
            .collect();

        for group in group(findings, snapshot, policy)
            .into_iter()
            .filter(|group| group.len() > 1)
        {
            let brokers: Vec<BrokerId> = group.iter().map(|finding| finding.broker).collect();
            snapshot.topology = Arc::new(self.topology_of(&brokers, dry_run));
            let Some(joint) = evaluate_together(&group, snapshot, policy) else {
                continue;
            };

            let first = self.forecast(
                joint.finding.broker,
                Some(joint),
                dry_run,
                question,
                snapshot,
            );
            let conclusion = first.conclusion.clone();
            self.decisions.push(first);

            for &broker in brokers.iter().skip(1) {
                self.decisions.push(ForecastDecision {
                    broker,
                    conclusion: conclusion.clone(),
                    left_in_isr: Vec::new(),
                    plan: None,
                });
            }

            waiting.retain(|broker| !brokers.contains(broker));
        }
    }

    fn decide_about(
        &mut self,
        broker: BrokerId,
        dry_run: &DryRun<'_>,
        question: &WhatIf,
        snapshot: &mut Snapshot,
    ) -> ForecastDecision {
        let policy = &dry_run.cluster.policy;
        snapshot.topology = Arc::new(self.topology_of(&[broker], dry_run));
        let evaluation = detect_broker(broker, snapshot, policy)
            .map(|finding| evaluate_finding(finding, snapshot, policy));
        self.forecast(
            broker,
            evaluation.map(without_shutdown),
            dry_run,
            question,
            snapshot,
        )
    }

    /// Sums up a decision, and carries out its plan on the snapshot.
    fn forecast(
        &mut self,
        broker: BrokerId,
        evaluation: Option<EvaluatedFinding>,
        dry_run: &DryRun<'_>,
        question: &WhatIf,
        snapshot: &mut Snapshot,
    ) -> ForecastDecision {
        let policy = &dry_run.cluster.policy;
        let (finding, remedy) = evaluation
            .map(|evaluation| (evaluation.finding, evaluation.remedy))
            .unzip();
        let reaction = match &remedy {
            Some(remedy) => {
                ActionSummary::of(policy.mode, remedy.ruling(), remedy.inaction().as_ref())
            }
            None => ActionSummary::DoesNotNotice,
        };

        let conclusion = conclusion(
            finding.as_ref(),
            remedy.as_ref().and_then(Remedy::plan),
            reaction,
        );
        let mut decision = ForecastDecision {
            broker,
            conclusion,
            left_in_isr: Vec::new(),
            plan: None,
        };

        let Some(Remedy::Plan(guarded)) = remedy else {
            return decision;
        };

        let plan = guarded.plan;
        let is_listed = question.details && self.scores.len() < DETAILED_PARTITIONS_MAX;
        self.note_scores(&plan);
        if decision.conclusion.reaction.has_plan_to_run() {
            if question.review && self.review.is_none() {
                let mut brief = build_brief(finding.as_ref(), &plan, snapshot);
                brief.rule_check =
                    plan_rule_check(&plan, &snapshot.topology, policy, dry_run.cluster.wall_ms);
                self.review = Some(Box::new(skipped_review(&brief, NoReview::Off)));
            }
            self.carry_out(&plan, dry_run, snapshot);
            decision.left_in_isr = plan.left_in_isr.clone();
        }

        decision.plan = is_listed.then_some(plan);
        decision
    }

    /// Returns the topology with only the partitions of these brokers. Their decision depends on no
    /// others, and is much faster.
    fn topology_of(&self, brokers: &[BrokerId], dry_run: &DryRun<'_>) -> Topology {
        let whole = dry_run.topology;
        let mut hosted: Vec<PartitionId> = brokers
            .iter()
            .flat_map(|broker| dry_run.hosted(*broker))
            .copied()
            .collect();
        hosted.sort();

        let partition = |id: &PartitionId| {
            Some((
                *id,
                self.changed.get(id).or(whole.partitions.get(id))?.clone(),
            ))
        };
        let topic = |of_topic: &[PartitionId]| whole.topics.get_key_value(&of_topic.first()?.topic);
        let topics = hosted
            .chunk_by(|one, next| one.topic == next.topic)
            .filter_map(topic);

        Topology {
            cluster: whole.cluster.clone(),
            brokers: whole.brokers.clone(),
            topics: topics.map(|(id, topic)| (*id, topic.clone())).collect(),
            partitions: hosted.iter().filter_map(partition).collect(),
        }
    }

    fn note_scores(&mut self, plan: &Plan) {
        for choice in &plan.choices {
            let scored = choice
                .candidates
                .iter()
                .filter_map(|candidate| match candidate.result {
                    CandidateResult::Score(score) => Some((candidate.broker, score)),
                    CandidateResult::Ineligible(_) => None,
                });
            let mut scored: Vec<_> = scored.collect();
            scored.sort_by_key(|(broker, score)| score.key(*broker));
            let scores: Vec<_> = scored
                .iter()
                .map(|(broker, score)| (*broker, score.weighted_permille))
                .collect();

            self.scores
                .extend(choice.partitions.iter().map(|id| (id, scores.clone())));
        }
    }

    /// Changes the partitions and the loads as Kafka would. The leader epochs stay, so that the log
    /// ends remain comparable.
    fn carry_out(&mut self, plan: &Plan, dry_run: &DryRun<'_>, snapshot: &mut Snapshot) {
        for step in &plan.steps {
            self.has_fast_failover |= matches!(step.action, Action::RemoveFromIsr { .. });
            for (moved, id) in step
                .action
                .moves()
                .iter()
                .flat_map(|moved| moved.partitions.iter().map(move |id| (moved, id)))
            {
                let Some(before) = dry_run.topology.partitions.get(&id) else {
                    continue;
                };

                let partition = self.changed.entry(id).or_insert_with(|| before.clone());
                dry_run.move_load(
                    &id,
                    partition.leader,
                    Some(moved.new_leader),
                    &mut snapshot.loads,
                );
                partition.leader = Some(moved.new_leader);
                partition.replicas.clone_from(&moved.new_replicas);
                if let Action::RemoveFromIsr { broker, .. } = &step.action {
                    partition.isr.remove(broker);
                }
            }
        }
    }
}

/// A broker that dies while it is in no ISR looks as if it had been shut down. People have asked
/// about a failure, though.
fn without_shutdown(mut evaluation: EvaluatedFinding) -> EvaluatedFinding {
    if evaluation.finding.kind == FindingKind::BrokerShutDown {
        evaluation.finding.kind = FindingKind::BrokerCrashed;
        evaluation.remedy = Remedy::NoPlan(Inaction::NoPlan(NoPlan::NothingAffected));
    }
    evaluation
}

/// Returns the snapshot in which each node has seen the failure.
fn failed_snapshot(dry_run: &DryRun<'_>, failure: &Failure) -> Snapshot {
    let mut snapshot = dry_run.cluster.snapshot.clone();
    let constraints = &mut snapshot.constraints;
    // A running plan ends within seconds. An isolation comes later than the failover.
    constraints.in_flight = None;
    constraints.isolation = None;

    // An earlier outage would give the new one its name.
    for (_, record) in constraints
        .brokers
        .iter_mut()
        .filter(|(broker, _)| failure.brokers.contains(broker))
    {
        record.outage = None;
    }

    let has_other_traffic = dry_run.topology.partitions.iter().any(|(id, partition)| {
        let other = partition
            .leader
            .filter(|leader| !failure.brokers.contains(leader) && partition.isr.len() > 1);
        other.is_some_and(|leader| snapshot.records_in_per_sec.get(id, leader).is_some())
    });
    for received in snapshot.reports.values_mut() {
        received.report.reaches_controller &= failure.controllers != ControllersAfter::LoseMajority;
        for (broker, observation) in &mut received.report.brokers {
            if failure.brokers.contains(broker) {
                let led = snapshot
                    .loads
                    .get(broker)
                    .map_or(0, |load| load.partitions_led);
                observe(failure.fault, led, has_other_traffic, observation);
            }
        }
    }

    snapshot
}

/// Returns the log ends for which a real failover would wait: those of new replicas, which the
/// regular probe has not read yet.
///
/// Without them, a healthy replica would not be eligible, and the forecast would name another
/// leader than the failover. A replica that is in sync is taken to be as long as the others.
/// Brokers that do not answer the probe at all get none.
fn awaited_log_ends(
    dry_run: &DryRun<'_>,
    failure: &Failure,
) -> BTreeMap<(PartitionId, BrokerId), LogEnd> {
    let Snapshot {
        log_ends, missing, ..
    } = &dry_run.cluster.snapshot;
    let mut awaited = BTreeMap::new();
    for id in failure
        .brokers
        .iter()
        .flat_map(|failed| dry_run.hosted(*failed))
    {
        let Some(partition) = dry_run.topology.partitions.get(id) else {
            continue;
        };

        let in_sync = || partition.isr.iter().copied();
        let is_awaited = |broker: &BrokerId| {
            log_ends.get(id, *broker).is_none() && !missing.contains(&MissingData::LogEnds(*broker))
        };
        for broker in in_sync().filter(is_awaited) {
            let longest = in_sync()
                .filter_map(|other| log_ends.get(id, other))
                .max_by_key(|end| end.offset);
            awaited.insert(
                (*id, broker),
                longest.unwrap_or(LogEnd {
                    offset: Offset(0),
                    leader_epoch: None,
                }),
            );
        }
    }

    awaited
}

/// Changes a node's observation of a broker that leads `led` partitions.
///
/// Only records that other leaders get can show that the followers of this one work. Without them,
/// a person decides.
fn observe(
    fault: BrokerFailure,
    led: u32,
    has_other_traffic: bool,
    observation: &mut BrokerObservation,
) {
    let gray = |kind, is_certain| {
        Some(GrayFailure {
            kind,
            lasts: LASTED,
            partitions: led,
            is_certain,
            acks_one_records: 0,
        })
    };

    (observation.reachability, observation.gray_failure) = match fault {
        BrokerFailure::Crash => (Reachability::Refused, None),
        BrokerFailure::Hang | BrokerFailure::ClientsCutOff => (Reachability::TimedOut, None),
        BrokerFailure::DiskStalled => (
            Reachability::Reachable,
            gray(FindingKind::DiskStalled, true),
        ),
        BrokerFailure::FollowersCutOff => (
            Reachability::Reachable,
            gray(FindingKind::FollowersCutOff, has_other_traffic),
        ),
    };

    let lags = fault.stops_copying();
    observation.metadata_lag = MetadataLag {
        state: if lags {
            MetadataLagState::Lagging(METADATA_RECORDS.into())
        } else {
            MetadataLagState::CaughtUp
        },
        records_since_unreachable: METADATA_RECORDS,
        lagged_since_unreachable: lags,
        caught_up_records: if lags { 0 } else { METADATA_RECORDS },
        stalled_for: if lags { LASTED } else { Duration::ZERO },
    };

    if observation.reachability.is_unreachable() {
        // The last answer is older than the failure, so it does not contradict.
        let last_answer = Some(LASTED.saturating_mul(2));
        observation.unchanged_for = LASTED;
        observation.client_traffic = ClientTraffic::None;
        observation.silent_for = last_answer;
        observation.last_success_sent_ago = last_answer;
    }
}
