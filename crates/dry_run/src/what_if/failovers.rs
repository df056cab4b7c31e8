//! Invents what the nodes would observe of failed brokers, and lets Tanist decide about them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{DryRun, Failure, has_plan_to_run, is_held};
use crate::summary::summarize;
use tanist_failover::detect::ClusterHealth;
use tanist_failover::evaluate::{
    EvaluatedFinding, PlanningResult, evaluate_finding, evaluate_together,
};
use tanist_failover::policy::Policy;
use tanist_failover::together::group;
use tanist_model::answer::dry_run::{
    ActionSummary, ControllersAfter, ForecastDecision, ScoredReplica,
};
use tanist_model::basics::ids::{BrokerId, Offset, PartitionId};
use tanist_model::failover::decision::{Inaction, NoPlan};
use tanist_model::failover::finding_kind::{FindingKind, GrayFailure};
use tanist_model::failover::observation::{
    BrokerObservation, ClientTraffic, LogEndOffset, MetadataLag, MetadataLagState, Reachability,
    ReadScope,
};
use tanist_model::failover::outlook::BrokerFailure;
use tanist_model::failover::plan::{Action, Plan};
use tanist_model::failover::replication::StuckRemedy;
use tanist_model::failover::review::{NoReview, PlanStage, Review};
use tanist_model::failover::snapshot::{MissingData, Snapshot};
use tanist_model::kafka::metadata::PartitionSet;
use tanist_model::kafka::metadata::{ClusterMetadata, Partition};
use tanist_model::operator::dry_run::WhatIf;
use tanist_observe::readiness::are_survivors_too_slow;
use tanist_observe::readings::first_remedies;
use tanist_review::{build_brief, skipped_review};

/// How long the invented failure has lasted. The nodes know its cause by then.
const LASTED: Duration = Duration::from_secs(1);

/// The records that Kafka has added to its metadata log meanwhile.
const METADATA_RECORDS: u32 = 2;

/// The answer includes whole plans only until they cover this many partitions. The plans for a
/// large rack would have dozens of megabytes.
const DETAILED_PARTITIONS_MAX: usize = 5_000;

/// What Tanist would do about a failure.
#[derive(Default)]
pub(super) struct Failovers {
    pub(super) decisions: Vec<ForecastDecision>,
    /// The partitions that the plans change, as they are afterwards.
    pub(super) changed: BTreeMap<PartitionId, Partition>,
    /// The eligible replicas of each partition that needs a leader, the best first.
    pub(super) scores: BTreeMap<PartitionId, Arc<[ScoredReplica]>>,
    pub(super) has_fast_failover: bool,
    /// For how many replicas the forecast assumes a log end offset, because none has been read yet.
    pub(super) unread_replicas: usize,
    /// The question for the language model about the first plan that would run. The dry run only
    /// prepares the question; a running node has to ask it.
    pub(super) review: Option<Box<Review>>,
}

impl Failovers {
    /// Decides about all failed brokers, one after the other. Only one plan runs at a time
    /// (invariant 9), so each decision sees the result of the earlier ones. A plan that the guard
    /// holds back is tried again after the others, which may have replaced a dead leader that was
    /// in its way.
    pub(super) fn decide(dry_run: &DryRun<'_>, failure: &Failure, question: &WhatIf) -> Self {
        let mut snapshot = failed_snapshot(dry_run, failure);
        let awaited = awaited_log_end_offsets(dry_run, failure);
        let mut failovers = Self {
            unread_replicas: awaited.len(),
            ..Self::default()
        };
        snapshot.log_end_offsets.extend(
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
            let (held, others): (Vec<_>, Vec<_>) = waiting
                .iter()
                .map(|broker| failovers.decide_about(*broker, dry_run, question, &mut snapshot))
                .partition(is_held);

            let has_acted = others.iter().any(has_plan_to_run);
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
        let health = ClusterHealth::judge(snapshot, policy);
        let findings = waiting
            .iter()
            .filter_map(|broker| health.of(*broker).finding.clone())
            .collect();

        for group in group(findings, &health, snapshot) {
            if group.len() <= 1 {
                continue;
            }

            let brokers: Vec<BrokerId> = group.iter().map(|finding| finding.broker).collect();
            snapshot.metadata = Arc::new(self.metadata_of(&brokers, dry_run));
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
            let summary = first.conclusion.clone();
            self.decisions.push(first);

            for &broker in brokers.iter().skip(1) {
                self.decisions.push(ForecastDecision {
                    broker,
                    conclusion: summary.clone(),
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
        snapshot.metadata = Arc::new(self.metadata_of(&[broker], dry_run));
        let health = ClusterHealth::judge(snapshot, policy);
        let evaluated = health
            .of(broker)
            .finding
            .clone()
            .map(|finding| evaluate_finding(finding, &health, snapshot, policy));
        self.forecast(
            broker,
            evaluated.map(without_shutdown),
            dry_run,
            question,
            snapshot,
        )
    }

    /// Sums up a decision, and carries out its plan on the snapshot.
    fn forecast(
        &mut self,
        broker: BrokerId,
        evaluated: Option<EvaluatedFinding>,
        dry_run: &DryRun<'_>,
        question: &WhatIf,
        snapshot: &mut Snapshot,
    ) -> ForecastDecision {
        let policy = &dry_run.cluster.policy;
        let (finding, planned) = evaluated
            .map(|evaluated| (evaluated.finding, evaluated.planned))
            .unzip();
        let mut action = match &planned {
            Some(planned) => {
                ActionSummary::of(policy.mode, planned.ruling(), planned.inaction().as_ref())
            }
            None => ActionSummary::DoesNotNotice,
        };
        // Pass 0 as the number of further failures: in this snapshot, the failed brokers already
        // count as not responding.
        if action.has_plan_to_run() && are_survivors_too_slow(snapshot.taken_by, 0, snapshot) {
            action = ActionSummary::DoesNotAct(Inaction::BrokersTooSlow);
        }

        let summary = summarize(
            finding.as_ref(),
            planned.as_ref().and_then(PlanningResult::plan),
            action,
        );
        let mut decision = ForecastDecision {
            broker,
            conclusion: summary,
            left_in_isr: Vec::new(),
            plan: None,
        };

        let Some(PlanningResult::Plan(guarded)) = planned else {
            return decision;
        };

        let plan = guarded.plan;
        let is_listed = question.details && self.scores.len() < DETAILED_PARTITIONS_MAX;
        self.note_scores(&plan);

        if has_plan_to_run(&decision) {
            if question.review && self.review.is_none() {
                let wall_ms = dry_run.cluster.wall_ms;
                let brief = build_brief(
                    finding.as_ref(),
                    &plan,
                    PlanStage::WhatIf,
                    snapshot,
                    policy,
                    wall_ms,
                );
                self.review = Some(Box::new(skipped_review(&brief, NoReview::Off)));
            }
            self.carry_out(&plan, dry_run, snapshot);
            decision.left_in_isr = plan.left_in_isr.clone();
        }

        decision.plan = is_listed.then_some(plan);
        decision
    }

    /// Returns the metadata with only the partitions that these brokers host. The decision about
    /// these brokers depends on no other partitions, and is much faster without them.
    fn metadata_of(&self, brokers: &[BrokerId], dry_run: &DryRun<'_>) -> ClusterMetadata {
        let whole = dry_run.metadata;
        let mut hosted: Vec<PartitionId> = brokers
            .iter()
            .flat_map(|broker| dry_run.hosted(*broker))
            .copied()
            .collect();
        hosted.sort();

        let topics = hosted
            .chunk_by(|one, next| one.topic == next.topic)
            .filter_map(|of_topic| whole.topics.get_key_value(&of_topic.first()?.topic))
            .map(|(id, topic)| (*id, topic.clone()))
            .collect();
        let partitions = hosted
            .iter()
            .filter_map(|id| {
                let partition = self.changed.get(id).or(whole.partitions.get(id))?;
                Some((*id, partition.clone()))
            })
            .collect();

        ClusterMetadata {
            cluster: whole.cluster.clone(),
            brokers: whole.brokers.clone(),
            topics,
            partitions,
        }
    }

    fn note_scores(&mut self, plan: &Plan) {
        for choice in plan.choices.iter().chain(&plan.next_leaders) {
            let mut scored: Vec<_> = choice
                .candidates
                .iter()
                .filter_map(|candidate| Some((candidate, candidate.score()?)))
                .collect();
            scored.sort_by_key(|(candidate, score)| score.key(candidate.broker));
            let scores: Arc<[ScoredReplica]> = scored
                .iter()
                .map(|(candidate, score)| ScoredReplica {
                    broker: candidate.broker,
                    score_permille: score.weighted_permille,
                    rack: candidate.rack.clone(),
                    lag_records_max: candidate.lag_records_max,
                })
                .collect();

            self.scores
                .extend(choice.partitions.iter().map(|id| (id, Arc::clone(&scores))));
        }
    }

    /// Changes the partitions and the loads as Kafka would. The leader epochs stay, so that the log
    /// end offsets remain comparable.
    fn carry_out(&mut self, plan: &Plan, dry_run: &DryRun<'_>, snapshot: &mut Snapshot) {
        for step in &plan.steps {
            self.has_fast_failover |= matches!(step.action, Action::RemoveFromIsr { .. });

            for moved in step.action.moves() {
                for id in moved.partitions.iter() {
                    let Some(before) = dry_run.metadata.partitions.get(&id) else {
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
}

/// Turns the finding of a controlled shutdown into that of a crash. A broker that dies while it is
/// in no ISR looks as if it had been shut down, but the question was about a failure.
fn without_shutdown(mut evaluated: EvaluatedFinding) -> EvaluatedFinding {
    if evaluated.finding.kind == FindingKind::BrokerShutDown {
        evaluated.finding.kind = FindingKind::BrokerCrashed;
        evaluated.planned = PlanningResult::NoPlan(Inaction::NoPlan(NoPlan::NothingAffected));
    }
    evaluated
}

/// Returns the snapshot in which each node has seen the failure.
fn failed_snapshot(dry_run: &DryRun<'_>, failure: &Failure) -> Snapshot {
    let mut snapshot = dry_run.cluster.snapshot.clone();
    // Treat the metadata as complete. After a real failure, Tanist would read the partitions of the
    // failed brokers again, so it does not matter how many brokers responded to the last reading.
    snapshot.metadata_scope = ReadScope::Cluster;
    snapshot.metadata_sources.clear();

    let constraints = &mut snapshot.constraints;
    // Ignore a running plan, because it ends within seconds. Also leave isolation out of this
    // decision, because it comes later than the failover.
    constraints.in_flight = None;
    constraints.isolation = None;

    // Forget earlier outages of these brokers. Otherwise, the invented failure would be diagnosed
    // with the cause of the earlier outage.
    for (broker, status) in &mut constraints.brokers {
        if failure.brokers.contains(broker) {
            status.outage = None;
        }
    }

    let has_other_traffic = has_other_traffic(dry_run, failure);
    if failure.fault == BrokerFailure::FollowersCutOff && !has_other_traffic {
        snapshot.stuck = stuck_partitions(dry_run, failure);
    }

    // Look at the moment when Tanist replaces a silent leader, unless Kafka fences it before.
    let policy = &dry_run.cluster.policy;
    let is_fenced_first = failure.fault.stops_fetching()
        && dry_run.cluster.session_timeout <= policy.silence_before_election();
    let waited = if is_fenced_first || policy.wait_for_kafka().is_zero() {
        None
    } else {
        Some(policy)
    };

    for node in failure.lost_nodes.iter().flatten() {
        if let Some(received) = snapshot.reports.get_mut(node) {
            received.report.no_vote_on.extend(&failure.brokers);
        }
    }

    for received in snapshot.reports.values_mut() {
        received.report.reaches_controller &= !matches!(
            failure.controllers,
            ControllersAfter::LoseMajority | ControllersAfter::ForwardingBlocked
        );
        for (broker, observation) in &mut received.report.brokers {
            if failure.brokers.contains(broker) {
                let led = snapshot
                    .loads
                    .get(broker)
                    .map_or(0, |load| load.partitions_led);
                observe(failure.fault, led, has_other_traffic, waited, observation);
            }
        }
    }

    freeze_lags(&mut snapshot);
    snapshot
}

/// Returns whether other leaders than the failed ones get records that followers fetch.
fn has_other_traffic(dry_run: &DryRun<'_>, failure: &Failure) -> bool {
    let rates = &dry_run.cluster.snapshot.records_in_per_sec;
    dry_run.metadata.partitions.iter().any(|(id, partition)| {
        partition.leader.is_some_and(|leader| {
            !failure.brokers.contains(&leader)
                && partition.isr.len() > 1
                && rates.get(id, leader).is_some()
        })
    })
}

/// Returns the remedies for the partitions of the failed leaders, if clients write to all of them
/// and no follower fetches.
fn stuck_partitions(dry_run: &DryRun<'_>, failure: &Failure) -> Vec<(StuckRemedy, PartitionSet)> {
    let mut stuck: BTreeMap<StuckRemedy, Vec<PartitionId>> = BTreeMap::new();
    for (id, partition, topic) in dry_run.metadata.partitions_with_topics() {
        let Some(leader) = partition.leader.filter(|id| failure.brokers.contains(id)) else {
            continue;
        };

        let mut followers = Vec::from_iter(partition.isr.iter().copied());
        followers.retain(|member| *member != leader);
        for remedy in first_remedies(partition, topic, &followers, false) {
            stuck.entry(remedy).or_default().push(*id);
        }
    }

    stuck
        .into_iter()
        .map(|(remedy, ids)| (remedy, ids.into_iter().collect()))
        .collect()
}

/// Invents the log end offsets that Tanist would read from all followers after a real failure: each
/// follower lacks as many records as it lags by. The regular readings are no substitute. They are
/// seconds apart, and can make a healthy follower look worse than one that lags.
fn freeze_lags(snapshot: &mut Snapshot) {
    let mut missing_records = Vec::new();
    let mut ends = Vec::new();
    for (id, partition) in &snapshot.metadata.partitions {
        if snapshot
            .missing_records
            .replica_values(*id)
            .all(|(_, missing)| missing.lag_records == 0)
        {
            continue;
        }
        let Some(leader_end) = partition
            .leader
            .and_then(|leader| snapshot.log_end_offsets.get(id, leader))
        else {
            continue;
        };

        for &member in &partition.isr {
            let mut missing = snapshot.missing_records.get(id, member).unwrap_or_default();
            missing.records = missing.lag_records;
            let mut end = leader_end;
            end.offset.0 = end.offset.0.saturating_sub(missing.records);
            missing_records.push((*id, member, missing));
            ends.push((*id, member, end));
        }
    }

    snapshot.missing_records = missing_records.into_iter().collect();
    snapshot.log_end_offsets.extend(ends.iter().copied());
    snapshot.fresh_log_end_offsets.extend(ends);
}

/// Invents the log end offsets of new replicas, which the regular probe has not read yet. A real
/// failover would wait until they are read.
///
/// Without these offsets, a healthy replica would not be eligible, and the forecast would name
/// another leader than a real failover. An in-sync replica is assumed to be as long as the longest
/// other one. Brokers that do not respond to the probe at all get no offset.
fn awaited_log_end_offsets(
    dry_run: &DryRun<'_>,
    failure: &Failure,
) -> BTreeMap<(PartitionId, BrokerId), LogEndOffset> {
    let Snapshot {
        log_end_offsets,
        missing,
        ..
    } = &dry_run.cluster.snapshot;
    let mut awaited = BTreeMap::new();
    for id in failure
        .brokers
        .iter()
        .flat_map(|failed| dry_run.hosted(*failed))
    {
        let Some(partition) = dry_run.metadata.partitions.get(id) else {
            continue;
        };

        for &broker in &partition.isr {
            if log_end_offsets.get(id, broker).is_some()
                || missing.contains(&MissingData::LogEndOffsets(broker))
            {
                continue;
            }

            let longest = partition
                .isr
                .iter()
                .filter_map(|other| log_end_offsets.get(id, *other))
                .max_by_key(|end| end.offset);
            awaited.insert(
                (*id, broker),
                longest.unwrap_or(LogEndOffset {
                    offset: Offset(0),
                    leader_epoch: None,
                }),
            );
        }
    }

    awaited
}

/// Changes a node's observation of a broker to what the node would see after `fault`. The broker
/// leads `led` partitions. With `waited`, a silent broker has used up the wait of that policy.
///
/// `has_other_traffic` says whether other leaders get records. Only such records can show that the
/// followers of this broker work. Without them, its partitions are stuck at the deadline.
fn observe(
    fault: BrokerFailure,
    led: u32,
    has_other_traffic: bool,
    waited: Option<&Policy>,
    observation: &mut BrokerObservation,
) {
    observation.reachability = match fault {
        BrokerFailure::Crash => Reachability::Refused,
        BrokerFailure::Hang | BrokerFailure::ClientsCutOff => Reachability::TimedOut,
        BrokerFailure::DiskStalled | BrokerFailure::FollowersCutOff => Reachability::Reachable,
    };

    let gray = match fault {
        BrokerFailure::Crash | BrokerFailure::Hang | BrokerFailure::ClientsCutOff => None,
        BrokerFailure::DiskStalled => Some((FindingKind::DiskStalled, true)),
        BrokerFailure::FollowersCutOff if has_other_traffic => {
            Some((FindingKind::FollowersCutOff, true))
        }
        BrokerFailure::FollowersCutOff => Some((FindingKind::WritesStuck, false)),
    };
    observation.gray_failure = gray.map(|(kind, is_certain)| GrayFailure {
        kind,
        lasts: LASTED,
        partitions: led,
        is_certain,
        is_overdue: !is_certain,
    });

    let lags = fault.stops_fetching();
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
        // Date the broker's last response before the failure. A later response would contradict the
        // other nodes' votes.
        let (unreachable_for, silent_for) = match waited {
            Some(policy) if fault != BrokerFailure::Crash => {
                (policy.wait_for_kafka(), policy.silence_before_election())
            }
            _ => (LASTED, LASTED.saturating_mul(2)),
        };
        let last_response = Some(silent_for);
        observation.unchanged_for = unreachable_for;
        observation.client_traffic = ClientTraffic::None;
        observation.silent_for = last_response;
        observation.last_success_sent_ago = last_response;
    }
}
