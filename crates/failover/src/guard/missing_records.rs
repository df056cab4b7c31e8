//! The guard's limit for the records that an election may delete.
//!
//! A new leader may lack records that the old leader has acknowledged to producers with `acks=1`.
//! These missing records are lost, because the other replicas truncate their logs to that of the
//! new leader. On the path of a crash, `guard.rs` calls this file twice: for the whole plan before
//! it is committed, and for each step just before it is sent.
//!
//! [The limit](tanist_model::failover::missing_records) has two parts. Each partition may lack one
//! second of its earlier traffic, or ten records if that is more. What partitions lack beyond their
//! own limits is the *excess*. It may add up to 1,000 records in a whole failover, failback or
//! change.
//!
//! The guard has two figures for a follower. Its *missing records* are those in the leader's last
//! reading that the follower is not known to have. Its *lag* is what it lacked just after a reading
//! of the leader. Which figure counts depends on the state of the old leader, and not on who has
//! made the plan:
//!
//! | the old leader | what counts against the limit |
//! | --- | --- |
//! | works | the new leader's lag; before each step, its missing records in a new reading |
//! | has a gray failure (it responds, but writes fail) | the missing records |
//! | does not respond | the missing records; in the first 10 s, too much lag also delays the plan |
//! | has crashed | nothing, because Kafka's own failover would delete the same records |
//!
//! After a crash, the new leader's lag does count if Tanist has no log end offset of the follower
//! that Kafka would elect. That follower may have the records.
//!
//! Above the limit, a failover or an undo needs a person's approval. A failback or a change waits
//! until the followers have caught up, or until a person overrides the wait (see `fetching.rs`).
//! The same applies if the loss is unknown: Tanist cannot read the old leader's log end offsets,
//! and that leader still takes records, or has taken some that no reading shows.
//!
//! An old leader also acknowledges `acks=1` records until it learns of the election, and then
//! deletes them. Nothing limits that time if it is cut off from the controllers. So if an old
//! leader takes records but lacks the newest metadata, a failback or a change waits, and an undo
//! needs an approval. A failover does not wait for this reason.

use std::collections::{BTreeMap, BTreeSet};

use super::context::GuardContext;
use crate::timing::FENCED_WITHIN;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::missing_records::{EXCESS_RECORDS_MAX, MissingRecords};
use tanist_model::failover::observation::ClientTraffic;
use tanist_model::failover::plan::{Candidate, LeaderChoice, Origin, Plan, Step};
use tanist_model::failover::replication::{BlockingFollowers, ElectionObstacle};
use tanist_model::failover::ruling::Objection;
use tanist_model::failover::snapshot::MissingData;

/// What the limit for deleted records means for a whole plan.
pub(super) enum LossRuling {
    WithinLimit,
    /// The plan needs an approval, because it would delete too many records or an unknown number.
    LeftToPerson(BlockingFollowers),
    /// The plan must not run now.
    Held(Objection),
}

/// The state of the broker that an election would replace as leader. The state decides which
/// records count against the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OldLeader {
    /// The broker serves producers as usual, although it may be slow as a follower.
    Works,
    /// The broker responds and its logs can still grow, but its followers do not fetch from it.
    LacksFollowers,
    /// The broker has a failure that stops its writes, such as a stalled disk, but no majority of
    /// the nodes sees it as unreachable.
    TakesNoRecords,
    /// The broker stopped responding less than 10 s ago. It may hold records that Tanist has not
    /// seen, and it may come back.
    NewlyUnreachable,
    /// The broker has not responded for 10 s or more, and no node sees its partitions grow. Only
    /// the missing records count now, and the followers' last lag no longer does. Otherwise that
    /// lag would block the failover for ever if only clients have lost the broker, because Kafka
    /// never fences such a broker.
    LongUnreachable,
    /// The broker refuses connections, and Tanist has found that its process has ended.
    Crashed,
}

/// A sum of the records that new leaders lack. It includes only partitions that lack more than
/// their own limit allows.
#[derive(Debug, Default)]
struct Total {
    records: u64,
    /// The part of `records` that is beyond the partitions' own limits.
    excess_records: u64,
    /// The followers that lack these records.
    followers: BTreeSet<BrokerId>,
}

/// Checks the elections of a whole plan against the limit for deleted records.
///
/// If the loss is too large or unknown, a failover or an undo needs a person's approval, and other
/// plans are held.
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

/// Returns the loss of records about which a person was already asked, for a leader that this
/// failover replaces.
///
/// The failover then still needs an approval, even if the present readings are within the limit.
/// Otherwise it would start by itself just when replication recovers, or under a new trio leader
/// that lacks the readings. There are two exceptions: the leader has crashed since, or the size of
/// the loss was unknown and Tanist can now read the leader's log end offsets.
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

/// The records that the elections of a plan, or of one step, would delete. It also names the old
/// leaders for which that number is not known.
#[derive(Debug, Default)]
pub(super) struct PlanLoss {
    /// The records that count against the limit.
    known: Total,
    /// An estimate for old leaders that stopped responding less than 10 s ago: the new leaders'
    /// missing records or their last lag, whichever is larger.
    likely: Total,
    /// One of the old leaders that `likely` is about.
    newly_unreachable: Option<BrokerId>,
    /// Old leaders that may hold records which no reading of their log end offsets shows.
    unread_leaders: BTreeSet<BrokerId>,
    /// Old leaders that take records, and may learn of the election late because they are not known
    /// to have the newest metadata. Empty for a failover.
    leaders_without_metadata: BTreeSet<BrokerId>,
    /// An old leader for which the plan waits some seconds, until Tanist knows more about its
    /// records.
    awaited_leader: Option<BrokerId>,
    /// The missing records of new leaders that are no longer the best choice: no follower fetched
    /// from the old leader, but now another candidate has caught up with it.
    overtaken: Total,
    /// The excess records of the earlier steps and plans of the same failover, failback or change.
    /// They leave less of the limit for `known` and `likely`.
    earlier_excess_records: u64,
    /// The excess records that the earlier steps of this plan had in `overtaken`. They are counted
    /// apart, because a person may have accepted any amount of the other records.
    earlier_overtaken_records: u64,
}

/// The part of the limit that one step uses.
#[derive(Debug, Clone, Copy)]
pub(super) struct StepExcess {
    pub(super) records: u64,
    /// The part of `records` that another follower has by now.
    overtaken_records: u64,
}

impl PlanLoss {
    /// Counts the records that the elections of `next_step` would delete, or those of the whole
    /// plan if `next_step` is `None`.
    pub(super) fn of(plan: &Plan, next_step: Option<&Step>, context: &GuardContext<'_>) -> Self {
        let snapshot = context.snapshot;
        let metadata = &snapshot.metadata;
        let steps = next_step.map_or(plan.steps.as_slice(), std::slice::from_ref);
        let can_wait = plan.origin.can_wait();
        let mut leaders = BTreeMap::new();
        let mut choices = None;
        let mut loss = Self {
            earlier_excess_records: excess_of_earlier_plans(plan, context),
            ..Self::default()
        };

        for election in steps.iter().flat_map(Step::elections) {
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
                // The regular readings of a leader and its follower can be seconds apart, so their
                // difference says little. Count the measured lag instead. Just before a step, both
                // are read together, and the missing records count.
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
                    loss.newly_unreachable = Some(leader);
                    if can_wait {
                        loss.awaited_leader = Some(leader);
                    }
                    if is_outdated && !can_wait {
                        loss.unread_leaders.insert(leader);
                    }
                }
                // An unreachable leader never responds to the read just before a step, so its
                // partitions always look outdated then. An outdated reading therefore counts only
                // in the check of the whole plan.
                OldLeader::LongUnreachable
                    if next_step.is_none()
                        && (is_outdated || is_cut_off_from_brokers(leader, context)) =>
                {
                    loss.unread_leaders.insert(leader);
                }
                _ => {}
            }
            loss.known.add(missing.records, missing, follower);
        }

        loss
    }

    /// Adds an earlier step of the same plan, which leaves less of the limit for these elections.
    pub(super) fn add_earlier_step(&mut self, step: StepExcess) {
        self.earlier_excess_records = self.earlier_excess_records.saturating_add(step.records);
        self.earlier_overtaken_records = self
            .earlier_overtaken_records
            .saturating_add(step.overtaken_records);
    }

    /// Returns how many records these elections would delete beyond the limits of their partitions.
    pub(super) fn excess(&self) -> StepExcess {
        StepExcess {
            records: self.known.excess_records,
            overtaken_records: self.overtaken.excess_records,
        }
    }

    /// Returns an objection if the elections would delete too many records or an unknown number, or
    /// must wait for a reading.
    ///
    /// `approved` is the obstacle that a person was shown before approving the plan. For a step of
    /// a change, the accepted obstacles are in the plan's origin instead. An approval that was
    /// given with the number of lost records lifts the limit, and also covers a leader that cannot
    /// be read. An approval of an unknown loss does not lift the limit.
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
        // An approval names only one obstacle. Both of these obstacles mean a loss of unknown size,
        // so an approval of either covers the other.
        let accepts_unknown_loss = is_accepted(ElectionObstacle::UnreadLeader)
            || is_accepted(ElectionObstacle::LeaderLacksMetadata);
        let wait_for = |cause, brokers, records| {
            Some(Objection::WouldStallOrTruncate(BlockingFollowers {
                cause,
                brokers,
                records,
            }))
        };

        // No approval covers the records in `overtaken`. The network may have been repaired while
        // the plan waited, so that another follower has caught up. The person has accepted the loss
        // of records that no follower had, and not of records that another new leader would now
        // keep.
        if self.overtaken.exceeds_limit(self.earlier_overtaken_records) {
            wait_for(
                ElectionObstacle::MissingRecords,
                self.overtaken.followers,
                Some(self.overtaken.records),
            )
        } else if self.known.exceeds_limit(self.earlier_excess_records) && !accepts_missing_records
        {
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
        } else if self.likely.exceeds_limit(self.earlier_excess_records) {
            self.newly_unreachable.map(Objection::MissingRecordsUnknown)
        } else {
            self.awaited_leader.map(Objection::MissingRecordsUnknown)
        }
    }
}

/// Returns whether Tanist has no log end offset of the follower that Kafka would elect by itself.
///
/// Tanist cannot elect a follower without a log end offset. But that follower may only be slow to
/// respond, and have all the records that Tanist's choice lacks. Tanist's failover would then
/// delete records that Kafka's own failover would keep.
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

/// Returns whether a candidate for this partition has caught up with `leader`, so that it lacks no
/// more records than the partition's own limit.
///
/// Candidates do not count if they rank below `chosen` whatever their lag, for example because
/// their whole rack is failing.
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

/// Returns how many excess records the earlier plans of the same failover, failback or change have
/// deleted. All these plans share one limit.
///
/// A failover of several brokers adds its whole excess to the outage of each broker. So this
/// function takes the largest of their values, and not the sum.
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

/// Objects to a failover if a broker has been unreachable for less than 10 s, does not lag in the
/// metadata log, and its followers lag beyond the limit. All followers count here, and not only the
/// new leaders.
///
/// Kafka would keep such a broker as leader, and the fault may be a short one in the clients'
/// network. After an election, writes with `acks=all` pause until the slowest follower has fetched,
/// and they pause again for the failback. Waiting for a short fault to end costs less.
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
    lag.exceeds_limit(0)
        .then_some(Objection::FollowersLag(lag.followers))
}

fn old_leader(broker: BrokerId, plan: &Plan, context: &GuardContext<'_>) -> OldLeader {
    let in_plan = plan.failed_brokers().find(|(failed, _)| *failed == broker);
    let Some(unreachable_for) = context.unreachable_for(broker) else {
        // The first steps of a failover can end the signs of a gray failure. So the failure that
        // the plan names counts too, and not only the present votes.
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
        // The broker's partitions still grow, so producers reach it although Tanist does not.
        OldLeader::Works
    } else {
        OldLeader::LongUnreachable
    }
}

/// Returns whether a silent broker follows the metadata log, but is in the ISR of no other leader.
///
/// A broker that has only lost its clients would be in those ISRs. This one runs and does not reach
/// the other brokers, so its followers cannot show whether producers still write to it.
fn is_cut_off_from_brokers(broker: BrokerId, context: &GuardContext<'_>) -> bool {
    let is_in_no_other_isr = context.snapshot.loads.get(&broker).is_some_and(|load| {
        load.replicas > load.partitions_led && load.shared_isrs <= load.partitions_led
    });
    is_in_no_other_isr && !context.mostly_refused(broker) && !context.is_lagging(broker)
}

impl Total {
    /// Adds the `records` that a follower lacks in one partition, unless they are within that
    /// partition's own limit.
    fn add(&mut self, records: u64, missing: MissingRecords, follower: BrokerId) {
        if records > missing.limit_records {
            self.records = self.records.saturating_add(records);
            self.excess_records = self
                .excess_records
                .saturating_add(records - missing.limit_records);
            self.followers.insert(follower);
        }
    }

    /// Returns whether the excess records are more than earlier steps and plans have left of the
    /// limit.
    ///
    /// Elections without any excess always pass, even if a person has let an earlier plan delete
    /// more than the limit.
    fn exceeds_limit(&self, earlier_excess_records: u64) -> bool {
        self.excess_records > EXCESS_RECORDS_MAX.saturating_sub(earlier_excess_records)
    }
}
