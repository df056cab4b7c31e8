//! The rule that no election deletes more records than [the limit](tanist_model::failover::gap).
//!
//! What counts depends on the old leader, and not on who has made the plan:
//!
//! | the old leader | what counts |
//! | --- | --- |
//! | works | the new leader's lag, which is read again just before each step |
//! | has a gray failure | the gap |
//! | does not answer | the gap. While Kafka would still wait, so does a plan with too much lag |
//! | has crashed | nothing, because Kafka would delete the same records |
//!
//! Above the limit, a person decides about a failover or an undo. A failback or a change waits until
//! the followers have caught up, or a person insists as in `copying`. Taking a trial back never
//! waits, because the gap only grows.

use std::collections::{BTreeMap, BTreeSet};

use super::context::GuardContext;
use crate::timing::FENCED_WITHIN;
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::copying::{BlockingFollowers, CopyObstacle};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::gap::{Gap, PLAN_EXCESS_RECORDS_MAX};
use tanist_model::failover::plan::{Origin, Plan, Step};
use tanist_model::failover::ruling::Objection;
use tanist_model::failover::snapshot::MissingData;

pub(super) enum GapRuling {
    WithinLimit,
    LeftToPerson(BlockingFollowers),
    Held(Objection),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OldLeader {
    Works,
    HasGrayFailure,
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
    followers: BTreeSet<BrokerId>,
}

pub(super) fn check_plan(plan: &Plan, context: &GuardContext<'_>) -> GapRuling {
    let asks_person = matches!(plan.origin, Origin::Finding { .. } | Origin::Undo { .. });
    match (
        objection(plan, None, context),
        earlier_question(plan, context),
    ) {
        (Some(Objection::CannotCopy(followers)), _) if asks_person => {
            GapRuling::LeftToPerson(followers)
        }
        (_, Some(followers)) => GapRuling::LeftToPerson(followers),
        (Some(objection), None) => GapRuling::Held(objection),
        (None, None) => GapRuling::WithinLimit,
    }
}

/// Returns the gap for which the failover of one of these leaders already waits for a person.
fn earlier_question(plan: &Plan, context: &GuardContext<'_>) -> Option<BlockingFollowers> {
    plan.failed_brokers()
        .map(|(broker, _)| broker)
        .filter(|broker| plan.elections().any(|moved| moved.leader == Some(*broker)))
        .filter(|broker| old_leader(*broker, plan, context) != OldLeader::Crashed)
        .find_map(|broker| context.snapshot.outage(broker)?.gap_left_to_person.clone())
}

/// Checks all elections of a plan, or those of the step that is about to be sent.
pub(super) fn objection(
    plan: &Plan,
    next_step: Option<&Step>,
    context: &GuardContext<'_>,
) -> Option<Objection> {
    match &plan.origin {
        Origin::FailedTrial { .. } => return None,
        Origin::Change { despite, .. } if despite.contains(&CopyObstacle::Gap) => return None,
        _ => {}
    }

    let snapshot = context.snapshot;
    let steps = next_step.map_or(plan.steps.as_slice(), std::slice::from_ref);
    let mut leaders = BTreeMap::new();
    let mut known = Total::default();
    let mut likely = Total::default();
    let mut unmeasured_followers = BTreeSet::new();
    let mut awaited_leader = None;

    for election in steps
        .iter()
        .flat_map(|step| step.elections(&snapshot.topology))
    {
        let Some(leader) = election.present_leader(&snapshot.topology) else {
            continue;
        };
        let follower = election.new_leader;
        let reading = snapshot.gap(&election.partition, leader, follower);
        let gap = reading.unwrap_or_default();
        let is_outdated = snapshot.unknown_gaps.contains(&election.partition);
        let tells_log_ends = !snapshot.missing.contains(&MissingData::LogEnds(leader));

        let state = leaders
            .entry(leader)
            .or_insert_with(|| old_leader(leader, plan, context));
        match state {
            OldLeader::Works if is_outdated || !tells_log_ends => {
                unmeasured_followers.insert(follower);
            }
            // Until the read before a step, the follower's reading can be seconds older or newer.
            OldLeader::Works if next_step.is_none() => known.add(gap.lag_records, gap, follower),
            OldLeader::HasGrayFailure
                if reading.is_none() && tells_log_ends && !plan.origin.can_wait() =>
            {
                awaited_leader = Some(leader);
            }
            OldLeader::Works | OldLeader::HasGrayFailure | OldLeader::LongUnreachable => {
                known.add(gap.records, gap, follower);
            }
            OldLeader::NewlyUnreachable => {
                known.add(gap.records, gap, follower);
                likely.add(gap.records.max(gap.lag_records), gap, follower);
                if is_outdated || likely.exceeds_limit() {
                    awaited_leader = Some(leader);
                }
            }
            OldLeader::Crashed => {}
        }
    }

    if known.exceeds_limit() {
        Some(lack_of(known.followers, Some(known.records)))
    } else if !unmeasured_followers.is_empty() {
        Some(lack_of(unmeasured_followers, None))
    } else {
        awaited_leader.map(Objection::GapUnknown)
    }
}

fn old_leader(broker: BrokerId, plan: &Plan, context: &GuardContext<'_>) -> OldLeader {
    let in_plan = plan.failed_brokers().find(|(failed, _)| *failed == broker);
    let Some(unreachable_for) = context.unreachable_for(broker) else {
        // The first steps of a failover can end the signs of the failure.
        let votes = context.gray_votes(broker, |seen| seen.kind != FindingKind::SlowFollower);
        return if in_plan.is_some() || votes >= context.votes_needed() {
            OldLeader::HasGrayFailure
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
    } else {
        OldLeader::LongUnreachable
    }
}

fn lack_of(brokers: BTreeSet<BrokerId>, records: Option<u64>) -> Objection {
    Objection::CannotCopy(BlockingFollowers {
        cause: CopyObstacle::Gap,
        brokers,
        records,
    })
}

impl Total {
    fn add(&mut self, records: u64, gap: Gap, follower: BrokerId) {
        if records > gap.limit_records {
            self.records = self.records.saturating_add(records);
            self.excess_records = self
                .excess_records
                .saturating_add(records - gap.limit_records);
            self.followers.insert(follower);
        }
    }

    fn exceeds_limit(&self) -> bool {
        self.excess_records > PLAN_EXCESS_RECORDS_MAX
    }
}
