//! The rule that no election deletes more records than [the
//! limit](tanist_model::failover::missing_records).
//!
//! What counts depends on the old leader, and not on who has made the plan:
//!
//! | the old leader | what counts |
//! | --- | --- |
//! | works | the new leader's lag, which is read again just before each step |
//! | has a gray failure | the missing records |
//! | does not respond | the missing records. While Kafka would still wait, so does a plan with too much lag |
//! | has crashed | nothing, because Kafka would delete the same records. But the new leader's lag counts if Kafka's own choice cannot be read |
//!
//! Above the limit, a person decides about a failover or an undo. A failback or a change waits until
//! the followers have caught up, or a person insists as in `fetching`. The same holds if the old
//! leader cannot be read, and takes records or has taken some that no reading shows.
//!
//! An old leader also acknowledges `acks=1` records until it learns of the election, and then
//! deletes them. Nothing limits that time if it is cut off from the controllers. So all plans but
//! failovers also wait while it lacks the newest metadata.

use std::collections::{BTreeMap, BTreeSet};

use super::context::GuardContext;
use crate::timing::FENCED_WITHIN;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::change::plan::{ChangeStep, ReplicaChange};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::missing_records::{EXCESS_RECORDS_MAX, MissingRecords};
use tanist_model::failover::observation::ClientTraffic;
use tanist_model::failover::plan::{Action, Candidate, LeaderChoice, Origin, Plan, Step};
use tanist_model::failover::replication::{BlockingFollowers, ElectionObstacle};
use tanist_model::failover::ruling::Objection;
use tanist_model::failover::snapshot::MissingData;

pub(super) enum LossRuling {
    WithinLimit,
    LeftToPerson(BlockingFollowers),
    Held(Objection),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OldLeader {
    Works,
    /// It has a gray failure, and its logs can still grow.
    LacksFollowers,
    /// It has another gray failure.
    TakesNoRecords,
    /// It has written more since its last reading, and may only be pausing.
    NewlyUnreachable,
    /// Its last lag must not count for ever, or a broker that only its clients have lost would
    /// never be replaced.
    LongUnreachable,
    Crashed,
}

/// What new leaders lack in the partitions that exceed their own limits.
#[derive(Debug, Default)]
struct Total {
    records: u64,
    /// The part of `records` beyond these limits.
    excess_records: u64,
    /// The same part in earlier steps and plans of this failover, failback or change.
    earlier_excess_records: u64,
    followers: BTreeSet<BrokerId>,
}

pub(super) fn check_plan(plan: &Plan, context: &GuardContext<'_>) -> LossRuling {
    let asks_person = matches!(plan.origin, Origin::Finding { .. } | Origin::Undo { .. });
    match (
        PlanLoss::of(plan, None, context).objection(plan, None),
        earlier_question(plan, context),
    ) {
        (Some(Objection::WouldStallOrTruncate(followers)), _) if asks_person => {
            LossRuling::LeftToPerson(followers)
        }
        (_, Some(followers)) => LossRuling::LeftToPerson(followers),
        (Some(objection), None) => LossRuling::Held(objection),
        (None, None) => {
            lag_objection(plan, context).map_or(LossRuling::WithinLimit, LossRuling::Held)
        }
    }
}

/// Returns the loss for which the failover of one of these leaders already waits for a person. If
/// its size was unknown, a reading of the leader settles the question.
fn earlier_question(plan: &Plan, context: &GuardContext<'_>) -> Option<BlockingFollowers> {
    let snapshot = context.snapshot;
    plan.failed_brokers()
        .map(|(broker, _)| broker)
        .filter(|broker| plan.elections().any(|moved| moved.leader == Some(*broker)))
        .filter(|broker| old_leader(*broker, plan, context) != OldLeader::Crashed)
        .find_map(|broker| {
            let loss = snapshot.outage(broker)?.loss_left_to_person.clone()?;
            let is_unread = snapshot
                .missing
                .contains(&MissingData::LogEndOffsets(broker));
            (loss.records.is_some() || is_unread).then_some(loss)
        })
}

/// What the elections of a plan or of one step would delete.
#[derive(Debug, Default)]
pub(super) struct PlanLoss {
    known: Total,
    /// The lag behind leaders that are newly unreachable.
    likely: Total,
    unread_leaders: BTreeSet<BrokerId>,
    leaders_without_metadata: BTreeSet<BrokerId>,
    /// A leader about which more will be known in some seconds.
    awaited_leader: Option<BrokerId>,
    /// What new leaders lack although another follower has caught up with their cut-off leader.
    overtaken: Total,
}

impl PlanLoss {
    /// Looks at the whole plan, or only at the step that is about to be sent.
    pub(super) fn of(plan: &Plan, next_step: Option<&Step>, context: &GuardContext<'_>) -> Self {
        let snapshot = context.snapshot;
        let metadata = &snapshot.metadata;
        let steps = next_step.map_or(plan.steps.as_slice(), std::slice::from_ref);
        let can_wait = plan.origin.can_wait();
        let mut leaders = BTreeMap::new();
        let mut choices = None;
        let mut loss = Self::default();
        loss.add_earlier_excess(excess_of_earlier_plans(plan, context));

        for election in steps.iter().flat_map(|step| step.elections(metadata)) {
            let Some(leader) = election.present_leader(metadata) else {
                continue;
            };
            let follower = election.new_leader;
            let reading = snapshot.missing_records_of(&election.partition, leader, follower);
            let missing = reading.unwrap_or_default();
            let is_outdated = snapshot
                .missing_records_unknown
                .contains(&election.partition);
            let is_unread = is_outdated
                || snapshot
                    .missing
                    .contains(&MissingData::LogEndOffsets(leader));

            let state = *leaders
                .entry(leader)
                .or_insert_with(|| old_leader(leader, plan, context));
            let takes_records = matches!(state, OldLeader::Works | OldLeader::LacksFollowers);
            if can_wait && takes_records && !context.has_newest_metadata(leader) {
                loss.leaders_without_metadata.insert(leader);
            }

            match state {
                OldLeader::Crashed => {
                    if is_kafkas_choice_unread(&election.partition, plan, context) {
                        loss.known.add(missing.lag_records, missing, follower);
                    }
                    continue;
                }
                OldLeader::Works if is_unread => {
                    loss.unread_leaders.insert(leader);
                    continue;
                }
                // Until the read before a step, the follower's reading can be seconds older or newer.
                OldLeader::Works if next_step.is_none() => {
                    loss.known.add(missing.lag_records, missing, follower);
                    continue;
                }
                OldLeader::LacksFollowers if is_unread => {
                    loss.unread_leaders.insert(leader);
                }
                OldLeader::LacksFollowers | OldLeader::TakesNoRecords
                    if reading.is_none() && !is_unread && !can_wait && next_step.is_none() =>
                {
                    loss.awaited_leader = Some(leader);
                }
                OldLeader::LacksFollowers
                    if next_step.is_some()
                        && has_rival_caught_up(
                            &election.partition,
                            leader,
                            follower,
                            choices.get_or_insert_with(|| choices_by_partition(plan)),
                            context,
                        ) =>
                {
                    loss.overtaken.add(missing.records, missing, follower);
                }
                OldLeader::NewlyUnreachable => {
                    loss.likely
                        .add(missing.records.max(missing.lag_records), missing, follower);
                    if can_wait || loss.likely.exceeds_limit() {
                        loss.awaited_leader = Some(leader);
                    }
                    if is_outdated && !can_wait {
                        loss.unread_leaders.insert(leader);
                    }
                }
                // It never responds to the read before a step, so that alone says nothing new.
                OldLeader::LongUnreachable if is_outdated && next_step.is_none() => {
                    loss.unread_leaders.insert(leader);
                }
                _ => {}
            }
            loss.known.add(missing.records, missing, follower);
        }

        // Kafka elects when a reassignment has replaced the leader's replica. Tanist cannot choose
        // that moment, but it begins no such reassignment while the next leader lags.
        for change in steps.iter().flat_map(additions) {
            if let Some(leader) = metadata
                .partitions
                .get(&change.partition)
                .and_then(|known| known.leader)
                && !change.to.contains(&leader)
                && let Some(&follower) = change.to.first()
                && let Some(missing) = snapshot.missing_records.get(&change.partition, follower)
                && old_leader(leader, plan, context) == OldLeader::Works
            {
                loss.known.add(missing.lag_records, missing, follower);
            }
        }
        loss
    }

    /// Adds records that earlier steps or plans have used of the limit.
    pub(super) fn add_earlier_excess(&mut self, records: u64) {
        let earlier = &mut self.known.earlier_excess_records;
        *earlier = earlier.saturating_add(records);
    }

    /// Returns how much of the limit these elections use.
    pub(super) fn excess_records(&self) -> u64 {
        self.known.excess_records
    }

    /// `approved` is the cause that a person has accepted with this plan. Only one who has seen a
    /// number lifts the limit.
    pub(super) fn objection(
        self,
        plan: &Plan,
        approved: Option<ElectionObstacle>,
    ) -> Option<Objection> {
        let is_accepted = |cause| match &plan.origin {
            Origin::Change { despite, .. } => despite.contains(&cause),
            _ => approved == Some(cause),
        };
        let accepts_missing_records = is_accepted(ElectionObstacle::MissingRecords);
        // A plan is approved with one cause, and both of these mean a loss of unknown size.
        let accepts_unknown_loss = is_accepted(ElectionObstacle::UnreadLeader)
            || is_accepted(ElectionObstacle::LeaderLacksMetadata);
        let wait_for = |cause, brokers, records| {
            Some(Objection::WouldStallOrTruncate(BlockingFollowers {
                cause,
                brokers,
                records,
            }))
        };

        // The network may have been repaired while the plan waited. A person has accepted the loss of
        // records that no follower had, and not of those that another choice would now keep.
        if self.overtaken.exceeds_limit() {
            wait_for(
                ElectionObstacle::MissingRecords,
                self.overtaken.followers,
                Some(self.overtaken.records),
            )
        } else if self.known.exceeds_limit() && !accepts_missing_records {
            wait_for(
                ElectionObstacle::MissingRecords,
                self.known.followers,
                Some(self.known.records),
            )
        } else if !self.unread_leaders.is_empty()
            && !accepts_missing_records
            && !accepts_unknown_loss
        {
            wait_for(ElectionObstacle::UnreadLeader, self.unread_leaders, None)
        } else if !self.leaders_without_metadata.is_empty() && !accepts_unknown_loss {
            wait_for(
                ElectionObstacle::LeaderLacksMetadata,
                self.leaders_without_metadata,
                None,
            )
        } else if accepts_missing_records {
            None
        } else {
            self.awaited_leader.map(Objection::MissingRecordsUnknown)
        }
    }
}

/// Returns whether Tanist has no log end offset of the follower that Kafka would elect by itself.
///
/// Tanist cannot choose such a follower. It may only be slow to respond, and have all the records
/// that Tanist's choice lacks.
fn is_kafkas_choice_unread(id: &PartitionId, plan: &Plan, context: &GuardContext<'_>) -> bool {
    let snapshot = context.snapshot;
    let Some(partition) = snapshot.metadata.partitions.get(id) else {
        return false;
    };

    let kafkas_choice = partition.replicas.iter().copied().find(|broker| {
        partition.isr.contains(broker)
            && partition.leader != Some(*broker)
            && plan.failed_brokers().all(|(failed, _)| failed != *broker)
    });
    kafkas_choice.is_some_and(|broker| {
        snapshot.log_end_offsets.get(id, broker).is_none()
            && snapshot.fresh_log_end_offsets.get(id, broker).is_none()
    })
}

fn choices_by_partition(plan: &Plan) -> BTreeMap<PartitionId, &LeaderChoice> {
    plan.choices
        .iter()
        .flat_map(|choice| choice.partitions.iter().map(move |id| (id, choice)))
        .collect()
}

/// Returns whether a follower that the plan could have chosen instead is within the limit of its
/// partition.
fn has_rival_caught_up(
    id: &PartitionId,
    leader: BrokerId,
    chosen: BrokerId,
    choices: &BTreeMap<PartitionId, &LeaderChoice>,
    context: &GuardContext<'_>,
) -> bool {
    let Some(choice) = choices.get(id) else {
        return false;
    };
    let Some(winner) = choice.candidate(chosen).and_then(Candidate::score) else {
        return false;
    };

    choice
        .candidates
        .iter()
        .filter(|rival| {
            rival
                .score()
                .is_some_and(|own| own.standing() <= winner.standing())
        })
        .filter_map(|rival| {
            context
                .snapshot
                .missing_records_of(id, leader, rival.broker)
        })
        .any(|missing| missing.records <= missing.limit_records)
}

/// Returns how much of the limit the earlier plans of the same failover, failback or change have
/// used. A failover of several brokers adds its whole sum to the outage of each.
fn excess_of_earlier_plans(plan: &Plan, context: &GuardContext<'_>) -> u64 {
    let snapshot = context.snapshot;
    let excess_of = |broker| snapshot.outage(broker).map(|outage| outage.excess_records);
    let excess = match &plan.origin {
        Origin::Change { excess_records, .. } => Some(*excess_records),
        Origin::Failback { incident, .. } | Origin::Undo { incident, .. } => {
            snapshot.broker_of(*incident).and_then(excess_of)
        }
        Origin::Finding { .. } => plan
            .failed_brokers()
            .filter_map(|(broker, _)| excess_of(broker))
            .max(),
        Origin::UnwantedRemoval { .. } | Origin::Isolation { .. } => None,
    };
    excess.unwrap_or(0)
}

fn additions(step: &Step) -> impl Iterator<Item = &ReplicaChange> {
    let partitions = match &step.action {
        Action::Change(ChangeStep::Reassign { partitions }) => partitions.as_slice(),
        _ => &[],
    };
    partitions.iter().filter(|change| change.adds_replicas())
}

/// Objects to an early failover of a broker that Kafka would keep, while any of its followers lags.
///
/// In a new leader epoch, writes with acks=all pause until the slowest follower has fetched, and
/// again for the failback. A short fault of the client network costs less.
fn lag_objection(plan: &Plan, context: &GuardContext<'_>) -> Option<Objection> {
    let mut lag = Total::default();
    for (broker, _) in plan.failed_brokers() {
        if old_leader(broker, plan, context) != OldLeader::NewlyUnreachable
            || context.is_unreachable_and_lagging(broker)
        {
            continue;
        }

        let taken = plan
            .elections()
            .filter(|moved| moved.leader == Some(broker));
        for id in taken.flat_map(|moved| moved.partitions.iter()) {
            for (follower, missing) in context.snapshot.missing_records.replica_values(id) {
                lag.add(missing.lag_records, missing, follower);
            }
        }
    }
    lag.exceeds_limit()
        .then_some(Objection::FollowersLag(lag.followers))
}

fn old_leader(broker: BrokerId, plan: &Plan, context: &GuardContext<'_>) -> OldLeader {
    let in_plan = plan.failed_brokers().find(|(failed, _)| *failed == broker);
    let Some(unreachable_for) = context.unreachable_for(broker) else {
        // The first steps of a failover can end the signs of the failure.
        let fails_as = |matches: fn(FindingKind) -> bool| {
            in_plan.is_some_and(|(_, kind)| matches(kind))
                || context.gray_votes(broker, |seen| matches(seen.kind)) >= context.votes_needed()
        };
        return if fails_as(FindingKind::lacks_followers) {
            OldLeader::LacksFollowers
        } else if fails_as(|kind| kind != FindingKind::SlowFollower) {
            OldLeader::TakesNoRecords
        } else {
            OldLeader::Works
        };
    };

    let mut causes = in_plan
        .map(|(_, kind)| kind)
        .into_iter()
        .chain(context.snapshot.outage(broker).map(|outage| outage.cause));
    if context.mostly_refused(broker) && causes.any(|kind| kind == FindingKind::BrokerCrashed) {
        OldLeader::Crashed
    } else if unreachable_for < FENCED_WITHIN {
        OldLeader::NewlyUnreachable
    } else if let ClientTraffic::Active(_) = context.client_traffic(broker) {
        // Only Tanist has lost it.
        OldLeader::Works
    } else {
        OldLeader::LongUnreachable
    }
}

impl Total {
    fn add(&mut self, records: u64, missing: MissingRecords, follower: BrokerId) {
        if records > missing.limit_records {
            self.records = self.records.saturating_add(records);
            self.excess_records = self
                .excess_records
                .saturating_add(records - missing.limit_records);
            self.followers.insert(follower);
        }
    }

    /// Elections that stay within the limits of their partitions always pass, also after a person
    /// has let an earlier plan delete more.
    fn exceeds_limit(&self) -> bool {
        self.excess_records > EXCESS_RECORDS_MAX.saturating_sub(self.earlier_excess_records)
    }
}
