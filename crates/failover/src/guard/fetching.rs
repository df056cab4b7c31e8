//! The rule that no partition gets a new leader while a member of its ISR cannot fetch.
//!
//! | plan | what the rule does | how a person overrides it |
//! | --- | --- | --- |
//! | failback | holds it | with an undo |
//! | step of a change | holds it | approves the change that is held |
//! | a person's undo | asks for an approval | approves the plan |
//! | failover | holds it under a throttle, unless the old leader has crashed | with a demotion |
//! | failover | asks for an approval, if the old leader runs but does not fetch | approves the plan |
//!
//! The planner leaves partitions with a throttled or stalled follower out of a failover, so that
//! they do not delay the rest.

use std::collections::{BTreeMap, BTreeSet};

use super::context::GuardContext;
use crate::fetch_check::FetchCheck;
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::plan::{Action, Origin, Plan, Step};
use tanist_model::failover::replication::{BlockingFollowers, ElectionObstacle};
use tanist_model::failover::ruling::Objection;

/// Objects if `steps` would elect a leader while a member of the ISR cannot fetch, and the plan can
/// wait until that member fetches again.
pub(super) fn objection(
    steps: &[Step],
    plan: &Plan,
    context: &GuardContext<'_>,
) -> Option<Objection> {
    let followers = match &plan.origin {
        Origin::Failback { .. } => blocking_followers(steps, plan, context).next(),
        Origin::Change { despite, .. } => blocking_followers(steps, plan, context)
            .find(|followers| !despite.contains(&followers.cause)),
        Origin::Finding { .. } => throttled_followers(steps, plan, context),
        Origin::Undo { .. } | Origin::UnwantedRemoval { .. } | Origin::Isolation { .. } => None,
    };
    followers.map(Objection::WouldStallOrTruncate)
}

/// Returns the followers that an exhausted throttle would keep from fetching after a failover.
/// Ignores the partitions whose old leader has certainly crashed.
fn throttled_followers(
    steps: &[Step],
    plan: &Plan,
    context: &GuardContext<'_>,
) -> Option<BlockingFollowers> {
    let snapshot = context.snapshot;
    if snapshot.exhausted_throttles.is_empty() {
        return None;
    }

    let mut may_recover: BTreeSet<BrokerId> =
        plan.failed_brokers().map(|(broker, _)| broker).collect();
    let check = FetchCheck::new(snapshot, &may_recover);
    may_recover.retain(|broker| {
        let lags = context.is_lagging(*broker) || context.is_unreachable_and_lagging(*broker);
        !(lags && context.mostly_refused(*broker))
    });

    let mut brokers = BTreeSet::new();
    for election in steps.iter().flat_map(Step::elections) {
        let id = election.partition;
        if election
            .old_leader
            .is_some_and(|old| may_recover.contains(&old))
            && let Some(partition) = snapshot.metadata.partitions.get(&id)
        {
            let obstacles = check.obstacles(&id, partition, Some(election.new_leader));
            let throttled = obstacles
                .iter()
                .filter(|(_, cause)| *cause == ElectionObstacle::Throttle);
            brokers.extend(throttled.map(|(broker, _)| *broker));
        }
    }

    (!brokers.is_empty()).then_some(BlockingFollowers {
        cause: ElectionObstacle::Throttle,
        brokers,
        records: None,
    })
}

/// Returns the followers that cannot fetch, if the plan needs a person's approval because of them.
pub(super) fn left_to_person(plan: &Plan, context: &GuardContext<'_>) -> Option<BlockingFollowers> {
    match &plan.origin {
        Origin::Undo { .. } => blocking_followers(&plan.steps, plan, context).next(),
        Origin::Finding { .. } => blocking_old_leaders(plan, context),
        Origin::UnwantedRemoval { .. }
        | Origin::Failback { .. }
        | Origin::Isolation { .. }
        | Origin::Change { .. } => None,
    }
}

/// Returns the failed leaders that may still run, but have dropped out of other leaders' ISRs, and
/// so would probably not fetch after a failover. Leaves out brokers with a gray failure.
///
/// Kafka waits 30 to 45 s for such a follower, even if its clients reach it again a second later.
/// So the election helps only if the failure lasts, which Tanist cannot know. A broker that may
/// have crashed is not returned, because it is always replaced.
fn blocking_old_leaders(plan: &Plan, context: &GuardContext<'_>) -> Option<BlockingFollowers> {
    let mut may_return = BTreeSet::new();
    for (broker, kind) in plan.failed_brokers() {
        let may_have_crashed =
            context.mostly_refused(broker) && kind != FindingKind::ClientListenerUnreachable;
        if !may_have_crashed && !kind.is_gray() {
            may_return.insert(broker);
        }
    }
    if may_return.is_empty() {
        return None;
    }

    let mut followers = blocking_followers(&plan.steps, plan, context)
        .find(|followers| followers.cause == ElectionObstacle::LeftIsrs)?;
    followers
        .brokers
        .retain(|broker| may_return.contains(broker));
    (!followers.brokers.is_empty()).then_some(followers)
}

/// Returns the brokers for which the new leaders of these steps would wait, by cause.
fn blocking_followers(
    steps: &[Step],
    plan: &Plan,
    context: &GuardContext<'_>,
) -> impl Iterator<Item = BlockingFollowers> {
    let failed = plan.failed_brokers().map(|(broker, _)| broker).collect();
    let check = FetchCheck::new(context.snapshot, &failed);
    // In a failback, check the new leader as a follower too. If its canary partition fails, another
    // failover makes it a follower again, and that failover would have to wait if it could not
    // fetch.
    let may_follow_again = matches!(plan.origin, Origin::Failback { .. });

    let mut by_cause: BTreeMap<ElectionObstacle, BTreeSet<BrokerId>> = BTreeMap::new();
    // Skip the steps that remove a broker from the ISR. The new leader does not wait for the old
    // one after such a step.
    let elections = steps
        .iter()
        .filter(|step| !matches!(step.action, Action::RemoveFromIsr { .. }))
        .flat_map(Step::elections);
    for election in elections {
        let id = election.partition;
        let Some(partition) = context.snapshot.metadata.partitions.get(&id) else {
            continue;
        };

        let leader = (!may_follow_again).then_some(election.new_leader);
        for (broker, cause) in check.obstacles(&id, partition, leader) {
            // The check in `missing_records` also objects to an old leader that lags in the
            // metadata log. Report the same cause here, so that a person has to override it only
            // once.
            let is_lagging_leader = election.old_leader == Some(broker)
                && cause == ElectionObstacle::Finding(FindingKind::MetadataLagging);
            let cause = if is_lagging_leader {
                ElectionObstacle::LeaderLacksMetadata
            } else {
                cause
            };

            if election.new_replicas.contains(&broker) {
                by_cause.entry(cause).or_default().insert(broker);
            }
        }
    }

    by_cause
        .into_iter()
        .map(|(cause, brokers)| BlockingFollowers {
            cause,
            brokers,
            records: None,
        })
}
