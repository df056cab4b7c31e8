//! Sentences about why Tanist does not act: the guard's rulings and objections, its mode, and
//! pauses.

use std::collections::BTreeMap;

use tanist_model::audit::record::{PauseFile, UnfitToLead};
use tanist_model::basics::ids::{BrokerId, NodeId, PartitionId};
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::decision::{Inaction, NoPlan, RestoreObstacle};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::ROUND_TRIP_MAX;
use tanist_model::failover::plan::Ineligible;
use tanist_model::failover::plan::Purpose;
use tanist_model::failover::replication::{BlockingFollowers, ElectionObstacle};
use tanist_model::failover::ruling::{GuardRuling, Objection};

use super::candidates::ineligible;
use super::findings::problem;
use crate::render::failover::fast_failover;
use crate::render::formatting::{
    TopicNames, capitalized, count_text, duration_text, escape, join_and, join_sentences,
};
use crate::render::kafka::probe_errors::CLOSED_EARLY_REMEDY;
use crate::{Text, actions, text};

/// Says that Tanist only observes, and offers to switch to mode `approve`. It does not offer
/// `auto`: a person who only wants one change would not expect Tanist to start acting without
/// asking.
pub fn observe_only() -> Text {
    text!(
        "Tanist only observes. To let it carry out what you approve: {}",
        actions::set("act.mode", Some("approve"))
    )
}

pub(in crate::render) const SINGLE_NODE: &str = "A single node only observes. To act, Tanist needs three \
    nodes, because two must see a failure (docs/guides/install.md).";

/// Returns a sentence for each of the guard's objections. If a broker is not in sync for several
/// partitions that it should lead, these objections share one sentence.
pub(in crate::render) fn objections<'a>(
    all: impl IntoIterator<Item = &'a Objection>,
    names: &TopicNames,
) -> Vec<String> {
    let mut sentences = Vec::new();
    let mut not_in_sync: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();
    for one in all {
        match one {
            Objection::TargetNotInSync { partition, target } => {
                not_in_sync.entry(*target).or_default().push(*partition)
            }
            _ => sentences.push(objection(one, names)),
        }
    }

    for (target, partitions) in not_in_sync {
        sentences.push(cannot_lead_text(
            target,
            &names.partitions(&partitions.into_iter().collect()),
        ));
    }

    sentences
}

fn cannot_lead_text(broker: BrokerId, partitions: &str) -> String {
    format!("{broker} cannot lead {partitions} (unreachable, or not in sync)")
}

#[expect(clippy::too_many_lines, reason = "one sentence for each objection")]
pub(in crate::render) fn objection(objection: &Objection, names: &TopicNames) -> String {
    match objection {
        Objection::NoMajority { votes: 0, needed } => {
            format!("no Tanist node confirms the failure, and {needed} must")
        }
        Objection::NoMajority { votes, needed } => {
            format!(
                "only {votes} of the {needed} Tanist nodes that are needed can confirm the failure"
            )
        }
        Objection::ControllerUnreachable => {
            "the trio leader cannot reach Kafka's controller through any broker".to_owned()
        }
        Objection::StaleSnapshot { age, limit } => {
            format!(
                "the cluster metadata is {} old, and the limit is {}",
                duration_text(*age),
                duration_text(*limit)
            )
        }
        Objection::PartitionsNotRead => {
            "Tanist must first read the metadata of these partitions again".to_owned()
        }
        Objection::SingleMetadataSource(broker) => {
            format!(
                "only {broker} has supplied the cluster metadata, and a second broker must \
                 confirm it"
            )
        }
        Objection::ReassignmentInProgress(set) => {
            format!("a reassignment of {} is in progress", names.partitions(set))
        }
        Objection::Maintenance(broker) => format!("{broker} is in maintenance"),
        Objection::Paused => "Tanist is paused".to_owned(),
        Objection::Rejected(broker, Purpose::Failover) => {
            format!(
                "a person has rejected the failover of {broker}: repair the broker, or run \
                 `tanist failover {broker}` to take that back"
            )
        }
        Objection::Rejected(broker, Purpose::Isolation) => {
            format!(
                "a person has rejected the isolation of {broker}: to do it anyway, run \
                 `tanist isolate {broker}`"
            )
        }
        Objection::Rejected(broker, Purpose::Failback) => {
            format!(
                "a person has rejected the failback of {broker}: to do it anyway, run \
                 `tanist failback {broker}`"
            )
        }
        Objection::WouldStallOrTruncate(followers) => blocking_followers(followers),
        Objection::Suspected(broker) => {
            format!("{broker} has failed as a leader, and nothing has shown that it is repaired")
        }
        Objection::OnlyClosedConnections(broker) => {
            format!(
                "new connections to {broker} are accepted and closed, but it runs, and no busy \
                 partition has stopped growing: {CLOSED_EARLY_REMEDY}"
            )
        }
        Objection::ClientTrafficUnknown => {
            "it is not known yet whether clients still write to the broker".to_owned()
        }
        Objection::BlastRadius {
            unreachable,
            limit,
            racks,
        } => {
            let what = count_text(*unreachable, "broker");
            let why = if *unreachable > *limit {
                format!("and the limit is {limit} (guard.blast_radius)")
            } else {
                let racks = join_and(racks.iter().map(|rack| escape(&rack.0)));
                format!("in different racks ({racks}), so the network may be the reason")
            };
            format!("{what} are unreachable at once, {why}: check the network first")
        }
        Objection::ClientTraffic { active_partitions } => {
            format!(
                "clients still write to {} of this broker",
                count_text(*active_partitions, "partition")
            )
        }
        Objection::TargetNotInSync { partition, target } => {
            cannot_lead_text(*target, &names.partition(partition))
        }
        Objection::NotAPermutation { partition } => {
            format!(
                "the plan would replace replicas of {}, not only reorder them",
                names.partition(partition)
            )
        }
        Objection::MayHaltControllers(set) => {
            format!(
                "the request could halt Kafka's controllers, because {} may be too new",
                names.partitions(set)
            )
        }
        Objection::MayLoseReplicas(set) => {
            format!(
                "a fast failover of {} is not allowed, or could cost more than one replica",
                names.partitions(set)
            )
        }
        Objection::OpenRequest {
            partitions,
            held_by,
        } => fast_failover::open_request(partitions.len(), held_by),
        Objection::MinIsr(set) => {
            format!(
                "{} would be left below min.insync.replicas",
                names.partitions(set)
            )
        }
        Objection::Collateral(set) => {
            format!(
                "{} would stop working, which Kafka alone would not cause",
                names.partitions(set)
            )
        }
        Objection::NamesUnregistered(broker) => {
            format!("{broker} is not registered, or too few registered brokers would remain")
        }
        Objection::NamesCordoned(broker) => {
            format!("all log directories of {broker} are cordoned, so Kafka would refuse the plan")
        }
        Objection::OnlyMember { broker, partitions } => {
            format!(
                "{broker} has the only in-sync replica of {}",
                names.partitions(partitions)
            )
        }
        Objection::TooManyMoves { moves, limit } => {
            format!(
                "one step would change {}, and the limit is {limit}",
                count_text(*moves, "partition")
            )
        }
        Objection::FollowersLag(followers) => format!(
            "an election would pause writes for the lag of {}, and the failure may end sooner",
            join_and(followers)
        ),
        Objection::MissingRecordsUnknown(broker) => {
            format!("{broker} may still run, and may have acks=1 records that its followers lack")
        }
        Objection::ProcessEnded(broker) => {
            format!(
                "the process of {broker} has ended, and the command could end the one that starts"
            )
        }
        // Do not name the running plan's owner. Its ID does not show whether to write `inc-17` or
        // `chg-17`.
        Objection::PlanInFlight(_) => "another plan is still running".to_owned(),
        Objection::ClusterStateChanged => {
            "the cluster has changed since the plan was made".to_owned()
        }
    }
}

/// Says why Tanist does nothing.
pub fn inaction(why: &Inaction, names: &TopicNames) -> Text {
    match why {
        Inaction::NothingToDo(kind) => nothing_to_do(*kind),
        Inaction::WarningOnly(FindingKind::MetadataLagging) => {
            "check the broker's disk and its connection to the controllers".into()
        }
        Inaction::WarningOnly(FindingKind::UnregisteredButRunning) => "restart the broker".into(),
        Inaction::WarningOnly(_) => "Tanist only reports this kind of failure".into(),
        Inaction::Held(all) => join_sentences(objections(all, names)).into(),
        Inaction::NoPlan(NoPlan::NothingAffected) => "a failover would change nothing".into(),
        Inaction::NoPlan(NoPlan::NoEligibleReplica(set)) => {
            text!(
                "no other replica can lead {}: repair the broker",
                names.partitions(set)
            )
        }
        Inaction::NoPlan(NoPlan::ElectionPostponed(Ineligible::KeepsReturning, set)) => text!(
            "another tool has moved {} back to the broker twice, so Tanist tries no more: stop \
             that tool and use `tanist failover`, or repair the broker",
            names.partitions(set)
        ),
        Inaction::NoPlan(NoPlan::ElectionPostponed(why, set)) => text!(
            "the election for {} is postponed, because {}",
            names.partitions(set),
            ineligible(*why)
        ),
        Inaction::NoPlan(NoPlan::LeftToKafka(set)) => text!(
            "the broker may only be cut off, so it leads {} until Kafka fences it, or until \
             act.replace_silent_after has passed",
            names.partitions(set)
        ),
        Inaction::NoPlan(NoPlan::ReplicaUnregistered(broker, set)) => text!(
            "Kafka accepts no other leader for {}, because their replica {broker} is not \
             registered: start {broker}, or run `{}` once all its partitions have a leader",
            names.partitions(set),
            actions::change(&ChangeRequest::Drain { broker: *broker })
        ),
        Inaction::NoPlan(NoPlan::NotProven) => {
            "nothing has shown yet that the broker is repaired: see the alert".into()
        }
        Inaction::NoPlan(NoPlan::MetadataUnknown) => {
            "Tanist does not have enough cluster metadata".into()
        }
        Inaction::NoPlan(NoPlan::NothingToRestore) => "there is nothing to restore".into(),
        Inaction::NoPlan(NoPlan::NotReadyToRestore(obstacle, set)) => {
            restore_obstacle(obstacle, &names.partitions(set)).into()
        }
        Inaction::NoPlan(NoPlan::NotStableYet) => {
            "the broker must first be healthy for a while".into()
        }
        Inaction::NoPlan(NoPlan::Slow) => "the broker is too slow to lead again".into(),
        Inaction::NoPlan(NoPlan::NotReplicated) => {
            "the other brokers do not fetch from the broker, so it must not lead: see the alert"
                .into()
        }
        Inaction::NoPlan(NoPlan::BrokerNeeded(set)) => {
            text!(
                "too few other replicas of {} are in sync: repair this broker or theirs",
                names.partitions(set)
            )
        }
        Inaction::NoPlan(NoPlan::LeftInIsr(left)) => fast_failover::left_in_isr(left).into(),
        Inaction::InPlanFor(other) => {
            text!("the broker needs no plan of its own, because the plan for {other} covers it")
        }
        Inaction::ReplicasBehind => {
            text!(
                "other replicas have fallen behind, and the reassignment could be the reason: see \
                 `{}`",
                actions::risks()
            )
        }
        Inaction::BrokerDown(broker) => {
            text!(
                "{broker} is down, but gets new replicas: bring it back, or end the change with \
                 `tanist reject`"
            )
        }
        Inaction::AwaitsReview => {
            "the failover waits for the language model (llm.failover_waits)".into()
        }
        Inaction::BrokersTooSlow => brokers_too_slow().into(),
        Inaction::RetriesExhausted => {
            "Tanist has used all attempts for this incident, and the failure remains: repair the \
             broker"
                .into()
        }
    }
}

/// Says why a finding of this kind needs no plan now.
fn nothing_to_do(kind: FindingKind) -> Text {
    match kind {
        FindingKind::BrokerRecovering => "the broker is starting by itself".into(),
        FindingKind::BrokerShutDown => "Kafka handles a controlled shutdown itself".into(),
        FindingKind::ConflictingViews => {
            "some nodes reach the broker and others do not: check the network between them".into()
        }
        FindingKind::Unknown => {
            text!(
                "too few nodes can judge the broker: see `{}` for the reason on each node",
                actions::status()
            )
        }
        kind if kind.is_gray() => "too few nodes see signs of the failure now".into(),
        // The finding stays until the broker is healthy, but Tanist acts only while the nodes vote
        // that it is unreachable. Do not say that the broker responds again: the nodes can also
        // stop voting without a response from it.
        _ => "the failure is no longer confirmed, and Tanist waits until the broker is healthy"
            .into(),
    }
}

/// Says what keeps these partitions from their original leaders.
fn restore_obstacle(obstacle: &RestoreObstacle, partitions: &str) -> String {
    match obstacle {
        RestoreObstacle::NotInSync(broker) => format!("{broker} is not in sync for {partitions}"),
        RestoreObstacle::TooFewInSync(missing) => format!(
            "too few replicas of {partitions} are in sync without {}",
            join_and(missing)
        ),
        RestoreObstacle::Reassigning => format!("a reassignment of {partitions} is in progress"),
        RestoreObstacle::ReplicaRefused(broker) => format!(
            "Kafka accepts no new order for {partitions}, because {broker} is cordoned or not \
             registered: remove its setting cordoned.log.dirs, or drain it if it is gone"
        ),
        RestoreObstacle::Suspected(broker) => {
            format!(
                "{broker} would lead {partitions}, but first needs a canary partition of its own"
            )
        }
        RestoreObstacle::MetadataLagging(broker) => {
            format!("{broker} would lead {partitions}, but lags in the metadata log")
        }
        RestoreObstacle::NotStable(broker) => {
            format!(
                "{broker} would lead {partitions}, but is slow or has not been healthy for long enough"
            )
        }
    }
}

pub(in crate::render) fn brokers_too_slow() -> String {
    format!(
        "the surviving brokers need more than {} to respond, so the plan would expire: check \
         their load, the network, and request quotas for Tanist's user or the client ID tanist",
        duration_text(ROUND_TRIP_MAX)
    )
}

/// Warns that a plan's count of missing records can grow while the plan waits for an approval. The
/// subject of the sentence comes before these words.
pub(in crate::render) const MISSING_RECORDS_GROW: &str =
    "grows while producers write more than the followers replicate";

/// Says why new leaders would do harm, and what helps. Has no final full stop.
pub(in crate::render) fn blocking_followers(followers: &BlockingFollowers) -> String {
    let brokers = join_and(&followers.brokers);
    let advice = match followers.cause {
        ElectionObstacle::Throttle => "raise or remove that throttle".to_owned(),
        ElectionObstacle::Finding(_) | ElectionObstacle::Stalled => format!("repair {brokers}"),
        ElectionObstacle::MissingRecords | ElectionObstacle::UnreadLeader => {
            return format!(
                "an election could delete acks=1 records, because {}",
                election_obstacle(followers)
            );
        }
        ElectionObstacle::LeaderLacksMetadata => {
            return format!(
                "after an election, acks=1 records could be lost and acks=all writes could stop, \
                 because {}: check the disks, and the connections to Kafka's controllers",
                election_obstacle(followers)
            );
        }
        ElectionObstacle::LeftIsrs => {
            format!("an election helps only while clients cannot use {brokers}")
        }
    };

    format!(
        "after an election, acks=all writes could stop, because {}: {advice}",
        election_obstacle(followers)
    )
}

/// Like [`blocking_followers`], for a plan that waits for an approval. The person who approves it
/// can delete many more records than the plan has counted.
pub(in crate::render) fn reason_for_approval(followers: &BlockingFollowers) -> String {
    let reason = blocking_followers(followers);
    if followers.cause == ElectionObstacle::MissingRecords {
        format!("{reason}. That number is from the time of the plan, and {MISSING_RECORDS_GROW}")
    } else {
        reason
    }
}

/// Says why followers cannot fetch.
pub(in crate::render) fn election_obstacle(followers: &BlockingFollowers) -> String {
    let brokers = join_and(&followers.brokers);
    let does = if followers.brokers.len() == 1 {
        "does"
    } else {
        "do"
    };

    match followers.cause {
        ElectionObstacle::Throttle => {
            format!(
                "follower.replication.throttled.rate of {brokers} is below the traffic, or the traffic is not measured yet"
            )
        }
        ElectionObstacle::Finding(kind) => join_and(
            followers
                .brokers
                .iter()
                .map(|broker| problem(kind, *broker)),
        ),
        ElectionObstacle::MissingRecords => {
            let records = count_text(followers.records.unwrap_or_default(), "record");
            format!("{brokers} had fallen behind by {records}")
        }
        ElectionObstacle::UnreadLeader => {
            format!("Tanist cannot read the log end offsets of {brokers}")
        }
        ElectionObstacle::LeaderLacksMetadata => {
            format!("Tanist cannot confirm that the metadata of {brokers} is up to date")
        }
        ElectionObstacle::Stalled => format!("{brokers} {does} not fetch from several leaders"),
        ElectionObstacle::LeftIsrs => {
            format!("{brokers} {does} not seem to fetch from other brokers")
        }
    }
}

pub(in crate::render) fn ruling(ruling: &GuardRuling) -> String {
    match ruling {
        GuardRuling::Allowed => "allows the plan".to_owned(),
        GuardRuling::NeedsApproval {
            risk,
            approvals_needed,
            expires_in,
            blocking_followers: followers,
        } => {
            let reason = match followers {
                Some(followers) => format!(". {}", capitalized(&reason_for_approval(followers))),
                None => String::new(),
            };
            format!(
                "needs the approval of {} within {} (risk {risk}){reason}",
                people(*approvals_needed),
                duration_text(*expires_in)
            )
        }
        GuardRuling::Held(objections) => format!(
            "stops the plan ({})",
            count_text(objections.len(), "objection")
        ),
    }
}

/// Returns a number of people.
pub(in crate::render) fn people(people: u8) -> String {
    match people {
        1 => "1 person".to_owned(),
        several => format!("{several} different people"),
    }
}

/// Says what a node's pause file means for Tanist.
pub fn pause_file(node: NodeId, file: PauseFile) -> String {
    match file {
        PauseFile::Absent => format!("the PAUSE file of {node} is gone"),
        PauseFile::Present => format!("the PAUSE file of {node} pauses Tanist"),
        PauseFile::Unreadable => {
            format!("{node} cannot check for its PAUSE file, so Tanist is paused")
        }
    }
}

/// Says why a node should not lead, as a clause in which "it" is the node.
pub fn unfit_to_lead(why: UnfitToLead) -> &'static str {
    match why {
        UnfitToLead::ControllerUnreachable => "it cannot reach Kafka's controllers",
        UnfitToLead::ChangesDenied => "Kafka refuses its changes because of a missing permission",
        UnfitToLead::Unhealthy => "its own health score is too high",
    }
}
