//! Check S21: compares the `acks=1` records that Tanist's elections really delete with the limit
//! that Tanist promises. The check uses none of Tanist's own counts or findings.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tanist_model::audit::change::ChangeRecord;
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::{BrokerId, ChangeId, IncidentId, LeaderEpoch, NodeId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::plan::ChangeStep;
use tanist_model::failover::decision::DecidedAction;
use tanist_model::failover::plan::{Action, Origin, PlanDigest, Step};

use super::kafka_requests::{SentRequest, new_leaders};
use super::{Checks, Scene, Violation};
use crate::kafka::Kafka;
use crate::kafka::fault::FaultKind;
use crate::kafka::truth::Truncation;

/// The limit that docs/guides/failures.md promises. Each partition may lose one second of its
/// earlier traffic, or this many records if that is more. On top of that, all partitions of a
/// failover, failback or change may together lose [`EXCESS_RECORDS_MAX`] records.
const PARTITION_RECORDS_MIN: u64 = 10;
const EXCESS_RECORDS_MAX: u64 = 1_000;

/// A partition may lose the records of its busiest second. That second is looked for in this time
/// before the first deleted record. Tanist treats a log as idle only after 30 s, and needs two
/// readings to see that.
const EARLIER_TRAFFIC_WITHIN_S: u64 = 40;

/// Tanist cannot know of records that arrive within this time before a step. An election that
/// deletes them is not blamed for it.
const UNSEEN_BEFORE_STEP: Duration = Duration::from_secs(1);

/// Tanist cannot know of records that arrive within this time before a leader stops responding,
/// because it reads log end offsets only every 5 s.
const UNSEEN_BEFORE_FAULT: Duration = Duration::from_secs(6);

/// Once a follower has lagged for this long, Tanist has seen the lag in two readings of the log end
/// offsets. It must then expect that electing this follower deletes records.
const LAG_KNOWN_AFTER: Duration = UNSEEN_BEFORE_FAULT.saturating_mul(2);

const LAG_SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// At one sample every 500 ms, this keeps the followers' lags of the last five minutes.
const LAG_SAMPLES_MAX: usize = 600;

/// How many `acks=1` records each follower of each partition lacks.
type Lags = BTreeMap<(PartitionId, BrokerId), u64>;

#[derive(Debug, Default)]
pub(super) struct DeletedRecords {
    /// Oldest first.
    lag_samples: VecDeque<(Timestamp, Lags)>,
    /// The last election that Tanist has sent for each partition, if the limit applies to it.
    elections: BTreeMap<PartitionId, SentElection>,
    /// For each failover, failback or change: how many records its partitions have lost beyond the
    /// limit per partition.
    excess: BTreeMap<Operation, u64>,
    truncations_checked: usize,
    /// Planned leader moves whose old leader does not read the metadata log, and so learns of the
    /// move late.
    unnoticed_moves: BTreeMap<PartitionId, UnnoticedMove>,
    /// The plans whose request for approval said that followers lack records.
    shown_plans: BTreeSet<PlanDigest>,
    accepted_plans: BTreeSet<PlanDigest>,
    accepted_changes: BTreeSet<ChangeId>,
}

/// A failover, failback or change. All its plans share one limit on deleted records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Operation {
    Failover(BrokerId),
    Failback(IncidentId),
    Change(ChangeId),
}

#[derive(Debug)]
struct SentElection {
    operation: Operation,
    node: NodeId,
    old_leader: BrokerId,
    old_epoch: LeaderEpoch,
    new_leader: BrokerId,
    /// Tanist could know of the records that had reached the old leader by this time.
    seen_until: Timestamp,
    /// How many records the new leader steadily lacked before the old leader stopped responding to
    /// Tanist.
    known_lag_records: u64,
}

#[derive(Debug)]
struct UnnoticedMove {
    node: NodeId,
    old_leader: BrokerId,
    /// How many records deposed leaders of this partition had acknowledged before this move. They
    /// are not counted against it.
    earlier_records: u64,
}

impl DeletedRecords {
    fn sample_lags(&mut self, scene: Scene<'_>) {
        let last = self.lag_samples.back();
        if last.is_some_and(|(at, _)| scene.now.since(*at) < LAG_SAMPLE_INTERVAL) {
            return;
        }

        if self.lag_samples.len() == LAG_SAMPLES_MAX {
            self.lag_samples.pop_front();
        }
        let lags = scene.kafka.truth().unreplicated_by_follower();
        self.lag_samples.push_back((scene.now, lags));
    }

    /// Returns a follower's smallest lag, in records, during the [`LAG_KNOWN_AFTER`] before
    /// `until`.
    fn steady_lag(&self, id: PartitionId, follower: BrokerId, until: Timestamp) -> u64 {
        self.lag_samples
            .iter()
            .filter(|(at, _)| (until.minus(LAG_KNOWN_AFTER)..=until).contains(at))
            .map(|(_, lags)| lags.get(&(id, follower)).copied().unwrap_or(0))
            .min()
            .unwrap_or(0)
    }

    /// Notes which losses of records people have seen and accepted. When a broker fails again, the
    /// count of its deleted records starts from zero.
    pub(super) fn note_record(&mut self, record: &AuditRecord) {
        match &record.body {
            Body::Decided(decision)
                if matches!(decision.verdict, DecidedAction::AwaitApproval { .. })
                    && decision.followers_with_missing_records().is_some() =>
            {
                self.shown_plans.extend(decision.plan_digest);
            }
            Body::IncidentOpened(finding) | Body::FailedAgain(finding) => {
                self.excess.remove(&Operation::Failover(finding.broker));
                if let Some(incident) = record.incident {
                    self.excess.remove(&Operation::Failback(incident));
                }
            }
            Body::Approved { plan, .. } => self.accepted_plans.extend(self.shown_plans.take(plan)),
            Body::Outcome(outcome) => {
                self.accepted_plans.remove(&outcome.plan);
            }
            Body::Change(ChangeRecord::Approved {
                despite: Some(followers),
                ..
            }) if followers.may_lack_records() => {
                self.accepted_changes.extend(record.incident.map(ChangeId));
            }
            _ => {}
        }
    }
}

impl Checks {
    pub(super) fn note_elections(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        sent: SentRequest<'_>,
        step: &Step,
    ) {
        let truth = scene.kafka.truth();
        let permit = sent.permit;
        let operation = match permit.plan.origin {
            Origin::Finding { broker, .. } => Operation::Failover(broker),
            Origin::Failback { incident, .. } | Origin::Undo { incident, .. } => {
                Operation::Failback(incident)
            }
            Origin::Change { change, .. } => Operation::Change(change),
            // These plans elect no leader.
            Origin::UnwantedRemoval { .. } | Origin::Isolation { .. } => return,
        };
        let has_no_limit = match permit.plan.origin {
            Origin::Change { change, .. } => {
                self.deleted_records.accepted_changes.contains(&change)
            }
            _ => self.deleted_records.accepted_plans.contains(&permit.digest),
        };

        let check = &mut self.deleted_records;
        let mut elected = new_leaders(sent.request, Some(step));
        elected.extend(leaders_after_removals(scene, step));
        for (id, new_leader) in elected {
            let (Some(old_leader), Some(old_epoch)) = (truth.leader(id), truth.leader_epoch(id))
            else {
                continue;
            };
            if has_no_limit || is_gone(scene, old_leader) {
                check.elections.remove(&id);
            } else if old_leader != new_leader {
                let lost_at = lost_at(scene, old_leader);
                let seen_until = match lost_at {
                    Some(at) => at.minus(UNSEEN_BEFORE_FAULT),
                    None => sent.step_started_at.minus(UNSEEN_BEFORE_STEP),
                };
                let election = SentElection {
                    operation,
                    node,
                    old_leader,
                    old_epoch,
                    new_leader,
                    seen_until,
                    known_lag_records: lost_at.map_or(0, |at| check.steady_lag(id, new_leader, at)),
                };
                check.elections.insert(id, election);

                let is_cut_off = truth
                    .not_reading_metadata_for(old_leader)
                    .is_some_and(|span| {
                        span >= scene.now.since(sent.step_started_at) + UNSEEN_BEFORE_STEP
                    });
                // An old leader that does not read the metadata log keeps acknowledging records. A
                // planned move could wait for it, and is checked. A failover cannot wait, which is
                // a known limitation.
                if is_cut_off && permit.plan.origin.can_wait() {
                    let moved = UnnoticedMove {
                        node,
                        old_leader,
                        earlier_records: truth.acknowledged_after_election(id),
                    };
                    check.unnoticed_moves.insert(id, moved);
                }
            }
        }
    }

    pub(super) fn check_deleted_records(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        self.deleted_records.sample_lags(scene);

        let truth = scene.kafka.truth();
        let all = truth.truncations();
        let checked = std::mem::replace(&mut self.deleted_records.truncations_checked, all.len());

        for deleted in all.iter().skip(checked) {
            let Some(election) = self.deleted_records.elections.remove(&deleted.partition) else {
                continue;
            };
            if deleted.new_leader != election.new_leader
                || deleted.new_epoch.0 != election.old_epoch.0 + 1
            {
                continue; // That was a later election.
            }

            self.count_check("S21");
            let expected = election
                .known_lag_records
                .min(deleted.records_until(scene.now));
            let records = deleted.records_until(election.seen_until).max(expected);
            let excess = self
                .deleted_records
                .excess
                .entry(election.operation)
                .or_default();
            *excess += records.saturating_sub(partition_limit(deleted, scene.kafka));
            if *excess > EXCESS_RECORDS_MAX {
                let what = format!(
                    "electing {} instead of {} deletes {} acks=1 records of {}",
                    election.new_leader,
                    election.old_leader,
                    deleted.records_until(scene.now),
                    truth.partition_name(deleted.partition)
                );
                scene.fail("S21", Some(election.node), what)?;
            }
        }
        self.check_unnoticed_moves(scene)
    }

    /// Checks that planned moves do not lose too many records at an old leader that is cut off.
    /// Such a leader acknowledges `acks=1` records until it learns of the move, and then deletes
    /// them.
    fn check_unnoticed_moves(&mut self, scene: Scene<'_>) -> Result<(), Violation> {
        let truth = scene.kafka.truth();
        let moves = &mut self.deleted_records.unnoticed_moves;

        let mut records = 0;
        for (id, moved) in moves.iter() {
            records += truth
                .acknowledged_after_election(*id)
                .saturating_sub(moved.earlier_records);
            if records > EXCESS_RECORDS_MAX {
                let what = format!(
                    "{} has not learned of a planned move, and has acknowledged {records} acks=1 \
                     records since",
                    moved.old_leader
                );
                let node = moved.node;
                moves.clear();
                return scene.fail("S21", Some(node), what);
            }
        }

        moves.retain(|_, moved| truth.not_reading_metadata_for(moved.old_leader).is_some());
        Ok(())
    }
}

/// Returns how many of the run's deleted records check S21 would allow, assuming that a single plan
/// had deleted them all by replacing working leaders.
pub(crate) fn tolerated_loss(kafka: &Kafka, now: Timestamp) -> u64 {
    let mut records = EXCESS_RECORDS_MAX;
    for deleted in kafka.truth().truncations() {
        let unseen = deleted.records_per_s() * UNSEEN_BEFORE_STEP.as_secs();
        records += deleted
            .records_until(now)
            .min(partition_limit(deleted, kafka) + unseen);
    }
    records
}

/// Returns how many records one partition may lose: those of its busiest second before the first
/// deleted record, and at least `PARTITION_RECORDS_MIN`. The deleted records are left out, or a
/// burst would raise its own limit.
fn partition_limit(deleted: &Truncation, kafka: &Kafka) -> u64 {
    let began_at = deleted.began_at();
    let earlier = |seconds| began_at.minus(Duration::from_secs(seconds));
    (0..EARLIER_TRAFFIC_WITHIN_S)
        .map(|ago| {
            let truth = kafka.truth();
            truth.records_offered(deleted.partition, earlier(ago + 1), earlier(ago))
        })
        .fold(PARTITION_RECORDS_MIN, u64::max)
}

/// Returns the new leaders of the partitions whose leader's replica a step removes without adding a
/// replica. Such a reassignment has nothing to replicate, so Kafka elects at once.
fn leaders_after_removals(scene: Scene<'_>, step: &Step) -> Vec<(PartitionId, BrokerId)> {
    let Action::Change(ChangeStep::Reassign { partitions }) = &step.action else {
        return Vec::new();
    };

    let truth = scene.kafka.truth();
    partitions
        .iter()
        .filter(|change| {
            let leader = truth.leader(change.partition);
            !change.adds_replicas() && leader.is_some_and(|leader| !change.to.contains(&leader))
        })
        .filter_map(|change| Some((change.partition, *change.to.first()?)))
        .collect()
}

/// Returns whether a leader is gone, so that Kafka's own failover would delete the same records as
/// Tanist's. That is so if its process has ended, or if it is cut off from both Tanist and the
/// controllers. A process that hangs is not gone, because it may only be pausing.
fn is_gone(scene: Scene<'_>, leader: BrokerId) -> bool {
    let truth = scene.kafka.truth();
    let mut faults = scene
        .fault_history
        .recent(leader, scene.now, UNSEEN_BEFORE_STEP);
    let hangs = faults.any(|fault| fault.kind == FaultKind::Hang);
    let is_cut_off =
        lost_at(scene, leader).is_some() && truth.not_reading_metadata_for(leader).is_some();

    !truth.has_process(leader) || (is_cut_off && !hangs)
}

/// Returns since when a fault keeps Tanist from reading a broker's log end offsets.
fn lost_at(scene: Scene<'_>, broker: BrokerId) -> Option<Timestamp> {
    scene
        .fault_history
        .recent(broker, scene.now, UNSEEN_BEFORE_STEP)
        .filter(|fault| fault.stops_responses())
        .map(|fault| fault.began_at)
        .min()
}
