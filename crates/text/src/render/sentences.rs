//! Turns every typed reason into a sentence: objections, votes, outcomes.
//!
//! Each reason for doing nothing also says what the reader can do, if there is anything to do.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;

use tanist_model::broker_record::{Proof, Transition};
use tanist_model::change::ChangeRequest;
use tanist_model::change::ChangeStep;
use tanist_model::copying::{BlockingFollowers, CopyObstacle};
use tanist_model::finding::{Ballot, CatchUpResult, Finding, FindingKind, GrayFailure, Vote};
use tanist_model::ids::{Actor, BrokerId, NodeId, PartitionId, Rack};
use tanist_model::observation::{ClientTraffic, MetadataLagState, ROUND_TRIP_MAX, Reachability};
use tanist_model::plan::{Action, Ineligible, Origin, Plan, RecordsAtRisk, Risk, StepCondition};
use tanist_model::record::{
    Inaction, NoPlan, NotSentReason, OutcomeStatus, PauseFile, Resolution, StepRefusal, StepStatus,
    UnfitToLead, Withdrawal,
};
use tanist_model::ruling::{GuardRuling, Objection};

use super::fast_failover;
use super::formatting::{
    TopicNames, capitalized, count_text, duration_text, escape, join_and, join_commas,
    join_sentences,
};
use super::probe_errors::{CLOSED_EARLY_REMEDY, probe_error_name};
use crate::{Text, actions, text};

/// In mode `auto`, Tanist would also act without asking, which a person who only wants a change
/// does not expect.
pub fn observe_only() -> Text {
    text!(
        "Tanist only observes. To let it carry out what you approve: {}",
        actions::set("act.mode", Some("approve"))
    )
}

pub(super) const SINGLE_NODE: &str = "A single node only observes. To act, Tanist needs three \
    nodes, because two must see a failure (docs/guides/install.md).";

/// Says what is wrong with a broker: "b1 has crashed".
pub(super) fn problem(kind: FindingKind, broker: BrokerId) -> String {
    kind.problem(&broker.to_string())
}

/// The same about a broker that works again.
pub fn past_problem(kind: FindingKind, broker: BrokerId) -> String {
    match kind {
        FindingKind::BrokerRecovering => format!("{broker} started again"),
        FindingKind::BrokerShutDown => format!("{broker} was shut down"),
        FindingKind::LeaderUnreachable => format!("{broker} was unreachable"),
        FindingKind::BrokerCrashed => format!("{broker} crashed"),
        FindingKind::BrokerUnresponsive => format!("{broker} did not respond"),
        FindingKind::ClientListenerUnreachable => format!("clients could not connect to {broker}"),
        FindingKind::DiskStalled => format!("the disk of {broker} hung"),
        FindingKind::FollowersCutOff => format!("other brokers did not copy from {broker}"),
        FindingKind::WritesStuck => format!("writes to {broker} were stuck"),
        FindingKind::SlowFollower => format!("{broker} did not copy from other brokers"),
        FindingKind::ClientWritesStopped => format!("clients had stopped writing to {broker}"),
        FindingKind::MetadataLagging => format!("{broker} lagged in the metadata log"),
        FindingKind::UnregisteredButRunning => {
            format!("{broker} ran but was not registered with Kafka")
        }
        FindingKind::ConflictingViews => format!("the Tanist nodes disagreed about {broker}"),
        FindingKind::Unknown => format!("the Tanist nodes could not judge {broker}"),
    }
}

/// Says what people should check after a gray failure. Returns `None` for other kinds.
pub(super) fn gray_remedy(kind: FindingKind, broker: BrokerId) -> Option<Text> {
    Some(match kind {
        // The broker still runs, so its restart can stop more partitions.
        FindingKind::DiskStalled => text!(
            "Check the storage of {broker}, and restart it when `{}` allows that",
            actions::restart_check(broker)
        ),
        FindingKind::FollowersCutOff => {
            text!(
                "Check the network from the other brokers to {broker}, and the address that it \
                 advertises to them"
            )
        }
        FindingKind::WritesStuck => {
            text!("Either {broker} or a follower is the cause: check their network and disks")
        }
        FindingKind::SlowFollower => {
            text!("Check the disks of {broker}, and its network to the other brokers")
        }
        FindingKind::ClientWritesStopped => {
            text!(
                "Check whether clients can reach {broker} at the address that it advertises, or \
                 have just stopped"
            )
        }
        _ => return None,
    })
}

/// Says what must happen before these brokers start after an unclean election. Returns `None` if
/// there are none.
pub(super) fn save_logs_first(brokers: &BTreeSet<BrokerId>) -> Option<Text> {
    if brokers.is_empty() {
        return None;
    }

    Some(text!(
        "Copy the log directories of {} before the next start: they may still have the lost \
         records, and Kafka then deletes these.",
        join_and(brokers)
    ))
}

/// Says how to bring brokers back: "Start b1 and restart b2". A process that hangs must end before
/// it can start.
pub(super) fn start_or_restart(down: &BTreeSet<BrokerId>, hung: &BTreeSet<BrokerId>) -> String {
    let steps = [("start", down - hung), ("restart", down & hung)].into_iter();
    let steps = steps.filter(|(_, brokers)| !brokers.is_empty());
    capitalized(&join_and(
        steps.map(|(verb, brokers)| format!("{verb} {}", join_and(brokers))),
    ))
}

/// Says how partitions get a leader again. Kafka waits for the brokers in `awaited`, which is empty
/// if they are not known. An empty replacement of such a broker can erase all other copies.
pub(super) fn start_or_recover(awaited: &BTreeSet<BrokerId>, hung: &BTreeSet<BrokerId>) -> Text {
    let start = start_or_restart(awaited, hung);
    let (start, recover) = match awaited.first() {
        None => (
            "Start any broker that is down with its disks".to_owned(),
            actions::recover_all(),
        ),
        Some(broker) if awaited.len() == 1 => (
            format!("{start} with its disks"),
            actions::recover_broker(*broker),
        ),
        Some(_) => (format!("{start} with their disks"), actions::recover_all()),
    };

    text!(
        "{start} if you can. Otherwise, recover first (`{}`), and replace brokers or disks only \
         afterwards.",
        recover
    )
}

/// Says how to bring back brokers that run, although Kafka has fenced them.
pub(super) fn repair_controller_link(fenced: &BTreeSet<BrokerId>) -> String {
    let brokers = join_and(fenced);
    format!(
        "Repair the link from {brokers} to Kafka's controllers. If that link works, restart \
         {brokers} with the same disks."
    )
}

/// Says how partitions get a leader again if brokers with their copies run, but are fenced.
pub(super) fn repair_or_recover(fenced: &BTreeSet<BrokerId>) -> Text {
    let recover = match fenced.first() {
        Some(broker) if fenced.len() == 1 => actions::recover_broker(*broker),
        _ => actions::recover_all(),
    };
    text!(
        "{} As a last resort, stop {} and recover (`{}`), which loses the records that no other \
         broker has.",
        repair_controller_link(fenced),
        join_and(fenced),
        recover
    )
}

/// Like [`start_or_recover`], if those of the awaited brokers that are in `fenced` still run.
pub(super) fn bring_back_or_recover(
    awaited: &BTreeSet<BrokerId>,
    hung: &BTreeSet<BrokerId>,
    fenced: &BTreeSet<BrokerId>,
) -> Text {
    let running = awaited & fenced;
    let stopped = awaited - fenced;
    if running.is_empty() {
        start_or_recover(awaited, hung)
    } else if stopped.is_empty() {
        repair_or_recover(&running)
    } else {
        text!(
            "{} with the old disks if you can. {}",
            start_or_restart(&stopped, hung),
            repair_or_recover(&running)
        )
    }
}

/// Returns a sentence for each objection. Those about a broker that is not in sync become one,
/// however many partitions it has.
pub(super) fn objections<'a>(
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
        sentences.push(not_in_sync_text(
            target,
            &names.partitions(&partitions.into_iter().collect()),
        ));
    }

    sentences
}

fn not_in_sync_text(broker: BrokerId, partitions: &str) -> String {
    format!("{broker} is not in sync for {partitions}")
}

#[expect(clippy::too_many_lines, reason = "one sentence for each objection")]
pub(super) fn objection(objection: &Objection, names: &TopicNames) -> String {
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
            "Tanist's leader cannot reach Kafka's controller through any broker".to_owned()
        }
        Objection::StaleSnapshot { age, limit } => {
            format!(
                "the cluster metadata is {} old, and the limit is {}",
                duration_text(*age),
                duration_text(*limit)
            )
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
        Objection::CannotCopy(followers) => blocking_followers(followers),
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
                format!("and the limit is {limit}")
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
            not_in_sync_text(*target, &names.partition(partition))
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
        Objection::AtRisk {
            partitions,
            records: Some(records),
            limit,
        } => {
            let set = names.partitions(partitions);
            format!(
                "{} of {set} could be lost, and the limit is {limit}",
                count_text(*records, "acks=1 record")
            )
        }
        Objection::AtRisk {
            partitions,
            records: None,
            ..
        } => {
            format!(
                "an unknown number of acks=1 records of {} could be lost",
                names.partitions(partitions)
            )
        }
        Objection::ProcessEnded(broker) => {
            format!(
                "the process of {broker} has ended, and the command could end the one that starts"
            )
        }
        Objection::PlanInFlight(incident) => format!("the plan of {incident} is still running"),
        Objection::ClusterStateChanged => {
            "the cluster has changed since the plan was made".to_owned()
        }
    }
}

/// Says why Tanist does nothing.
pub fn inaction(why: &Inaction, names: &TopicNames) -> Text {
    match why {
        Inaction::NothingToDo(FindingKind::BrokerRecovering) => {
            "the broker is starting by itself".into()
        }
        Inaction::NothingToDo(FindingKind::BrokerShutDown) => {
            "other brokers took over its leadership before it stopped".into()
        }
        Inaction::NothingToDo(FindingKind::ConflictingViews) => {
            "some nodes reach the broker and others do not: check the network between them".into()
        }
        Inaction::NothingToDo(FindingKind::Unknown) => {
            text!(
                "too few nodes can judge the broker: see `{}` for the reason on each node",
                actions::status()
            )
        }
        Inaction::NothingToDo(kind) if kind.is_gray() => {
            "too few nodes see signs of the failure now".into()
        }
        // The finding stays until the broker is healthy, but Tanist only acts while the broker is
        // unreachable. Votes can also end without an answer from the broker.
        Inaction::NothingToDo(_) => {
            "the failure is no longer confirmed, and Tanist waits until the broker is healthy"
                .into()
        }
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
        Inaction::NoPlan(NoPlan::ElectionPostponed(why, set)) => text!(
            "the election for {} is postponed, because {}",
            names.partitions(set),
            ineligible(*why)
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
        Inaction::NoPlan(NoPlan::TopologyUnknown) => {
            "Tanist does not have enough cluster metadata".into()
        }
        Inaction::NoPlan(NoPlan::NothingToRestore) => "there is nothing to restore".into(),
        Inaction::NoPlan(NoPlan::NotReadyToRestore(set)) => text!(
            "the original leader of {} is down, or its replicas are not ready yet",
            names.partitions(set)
        ),
        Inaction::NoPlan(NoPlan::NotStableYet) => {
            "the broker has not been stable for long enough to lead again".into()
        }
        Inaction::NoPlan(NoPlan::NotCopied) => {
            "the other brokers do not copy from the broker, so it must not lead: see the alert"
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
                "other replicas have fallen behind, and copying could be the reason: see `{}`",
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

/// Says how Tanist's record of a broker has changed.
pub fn transition_text(broker: BrokerId, transition: &Transition) -> String {
    match transition {
        Transition::Recovered => format!("{broker} shows no failure now"),
        Transition::TrialAbandoned => {
            format!("the trial of {broker} has no result, because it does not lead that partition")
        }
        Transition::TrialFailed => {
            format!("{broker} has failed its trial: its followers did not all copy a new record")
        }
        Transition::TrialFailedWithAcksOne => {
            format!("{broker} has failed its trial: its log kept growing, and no follower copied")
        }
        Transition::Cleared(Proof::FollowersCopied) => {
            format!("{broker} may lead: its followers copy new records")
        }
        Transition::Cleared(Proof::NothingToCopy) => {
            format!("{broker} may lead: its trial had no records to copy")
        }
        Transition::Cleared(Proof::PersonAgrees(by)) => {
            format!("{broker} may lead: {} says that it works", escape(&by.0))
        }
    }
}

/// Says what replacing a leader without followers has cost. Has no final full stop.
pub(super) fn election_loss(broker: BrokerId, loss: &RecordsAtRisk, names: &TopicNames) -> String {
    let amount = match loss.records {
        Some(records) => format!(
            "{} at the last reading, and any later ones",
            count_text(records, "record")
        ),
        None => "an unknown number of records".to_owned(),
    };

    format!(
        "electing another leader for {} deleted what only {broker} had: {amount}. Records with \
         acks=1 among them are lost; those with acks=all were not acknowledged",
        names.partitions(&loss.partitions)
    )
}

pub fn ineligible(why: Ineligible) -> &'static str {
    match why {
        Ineligible::FailedBroker => "it is the failed broker",
        Ineligible::NotInIsr => "it was not in the ISR",
        Ineligible::LogEndUnknown => "its log end offset was unknown",
        Ineligible::Unreachable => "a majority of the Tanist nodes could not reach it",
        Ineligible::MetadataLagging => "it lagged in the metadata log",
        Ineligible::GrayFailure => "it answered, but did not do its work",
        Ineligible::Suspected => {
            "it had failed as a leader, and nothing had shown that it was repaired"
        }
        Ineligible::NotActive => "it was fenced, shutting down or unregistered",
        Ineligible::ExcludedBySetting => "the settings exclude it from leadership",
        Ineligible::Maintenance => "it was in maintenance",
        Ineligible::Cordoned => "its log directories were cordoned",
        Ineligible::FollowerStalled => {
            "an election would have restarted the wait for a follower that did not copy"
        }
        Ineligible::FollowerThrottled => {
            "a replication throttle would have kept a follower from copying after an election"
        }
        Ineligible::Reassigning => "a reassignment of the partition was in progress",
        Ineligible::StaleMetadata => "the metadata of the partition was too old",
    }
}

/// Says how far a replica lags in a group of this many partitions.
fn records_behind(lag_records_max: u64, partitions: usize) -> String {
    let records = count_text(lag_records_max, "record");
    if partitions > 1 && lag_records_max > 0 {
        format!("up to {records} behind")
    } else {
        format!("{records} behind")
    }
}

/// Names a candidate for this many partitions, with its rack and lag if they are known:
/// "b2 (rack b, 40 records behind)".
pub(super) fn candidate(
    broker: BrokerId,
    rack: Option<&Rack>,
    lag_records_max: Option<u64>,
    partitions: usize,
) -> String {
    let mut facts: Vec<String> = Vec::new();
    facts.extend(rack.map(|rack| format!("rack {}", escape(&rack.0))));
    facts.extend(lag_records_max.map(|lag| records_behind(lag, partitions)));

    if facts.is_empty() {
        broker.to_string()
    } else {
        format!("{broker} ({})", facts.join(", "))
    }
}

pub(super) fn brokers_too_slow() -> String {
    format!(
        "the surviving brokers need more than {} to answer, so the plan would expire: check \
         their load, the network, and request quotas for Tanist's user or the client ID tanist",
        duration_text(ROUND_TRIP_MAX)
    )
}

pub fn reachability(reachability: Reachability) -> &'static str {
    match reachability {
        Reachability::Reachable => "reachable",
        Reachability::Late => "late",
        Reachability::Refused => "refused",
        Reachability::Closed => "closed",
        Reachability::TimedOut => "timed out",
        Reachability::Recovering => "recovering",
        Reachability::Unknown(why) => probe_error_name(why),
    }
}

/// Says what one node has seen, and for how long: "n1 could not connect for 15 ms".
pub fn vote(node: NodeId, vote: &Vote) -> String {
    if let Some(seen) = vote.gray_failure {
        return format!("{node} {}", gray_vote(seen));
    }

    let seen = vote.reachability.map(reachability);
    let says = match vote.ballot {
        Ballot::Unreachable if vote.reachability == Some(Reachability::Refused) => {
            "could not connect".to_owned()
        }
        Ballot::Unreachable => seen.unwrap_or("unreachable").to_owned(),
        Ballot::Reachable => "reachable".to_owned(),
        Ballot::Undecided => format!("undecided ({})", seen.unwrap_or("no clear answer")),
        Ballot::Unavailable(why) => format!("cannot check it, {}", probe_error_name(why)),
        Ballot::Abstained => {
            return format!("{node} abstained because its own health score is too high");
        }
        Ballot::NoVote => {
            return format!("{node} has no vote because it runs on the same host as the broker");
        }
        Ballot::NoReport => return format!("{node} sent no report"),
    };

    if vote.unchanged_for.as_millis() == 0 {
        return format!("{node} {says}");
    }
    format!("{node} {says} for {}", duration_text(vote.unchanged_for))
}

/// Says what a node has seen of a gray failure.
pub(super) fn gray_vote(seen: GrayFailure) -> String {
    format!(
        "sees signs of the failure in {} for {}",
        count_text(seen.partitions, "partition"),
        duration_text(seen.lasts)
    )
}

/// Says by what Tanist has recognised a gray failure.
pub fn gray_evidence(finding: &Finding) -> Option<&'static str> {
    let is_certain = finding
        .votes
        .values()
        .filter_map(|vote| vote.gray_failure)
        .any(|seen| seen.is_certain);
    Some(match finding.kind {
        FindingKind::DiskStalled => {
            "it answers and reaches the controllers, but none of its logs grows"
        }
        FindingKind::FollowersCutOff if is_certain => {
            "its high watermarks stand still, and its followers do copy from other leaders"
        }
        FindingKind::FollowersCutOff => {
            "its high watermarks stand still, and no other traffic shows whether its followers work"
        }
        FindingKind::SlowFollower if is_certain => {
            "it alone holds back the high watermarks of several leaders"
        }
        FindingKind::SlowFollower => {
            "it alone has held back high watermarks for half of replica.lag.time.max.ms"
        }
        FindingKind::WritesStuck => {
            "its high watermarks have stood still for half of replica.lag.time.max.ms, and either \
             it or its followers are the cause"
        }
        FindingKind::ClientWritesStopped => {
            "its busy partitions have stopped together, and other leaders still get records of \
             these topics"
        }
        _ => return None,
    })
}

/// Names the nodes that have seen the failure.
pub(super) fn unreachable_votes(finding: &Finding) -> String {
    join_and(
        finding
            .votes
            .iter()
            .filter(|(_, cast)| cast.ballot == Ballot::Unreachable || cast.gray_failure.is_some())
            .map(|(node, _)| node),
    )
}

/// Says what is wrong, and how many partitions the broker led.
pub(super) fn finding(finding: &Finding) -> String {
    format!("{}; it led {}", diagnosis(finding), partitions_led(finding))
}

/// Says what is wrong, with the finding's name for searches in the documentation.
pub(super) fn diagnosis(finding: &Finding) -> String {
    let listener = finding
        .listener
        .as_ref()
        .map(|listener| format!(" on listener {}", escape(&listener.0)))
        .unwrap_or_default();

    format!(
        "{}{listener} ({})",
        problem(finding.kind, finding.broker),
        finding.kind
    )
}

fn partitions_led(finding: &Finding) -> String {
    match finding.partitions_led {
        0 => "no partitions".to_owned(),
        led => count_text(led, "partition"),
    }
}

/// Returns the evidence for a finding: the votes, the position in the metadata log and client
/// traffic.
pub(super) fn evidence(finding: &Finding) -> String {
    let mut text = join_commas(finding.votes.iter().map(|(node, cast)| vote(*node, cast)));
    text.extend(gray_evidence(finding).map(|signs| format!("; {signs}")));
    text.push_str(&format!("; {}", catch_up(&finding.catch_up)));
    match finding.client_traffic {
        ClientTraffic::Unknown => {}
        ClientTraffic::None => text.push_str("; no client writes to its partitions"),
        ClientTraffic::Stopped => text.push_str("; its busy partitions have stopped growing"),
        ClientTraffic::Active(partitions) => text.push_str(&format!(
            "; clients still write to {}",
            count_text(partitions, "partition")
        )),
    }

    if finding.unreachable_brokers > 1 {
        text.push_str(&format!(
            "; {} are unreachable at once",
            count_text(finding.unreachable_brokers, "broker")
        ));
    }

    text
}

/// Says whether a broker, "it", follows the metadata log.
pub fn catch_up(catch_up: &CatchUpResult) -> String {
    if catch_up.records_since_unreachable == 0 {
        return "it is not known yet whether it follows the metadata log".to_owned();
    }

    match catch_up.state {
        MetadataLagState::Unknown => "its position in the metadata log is unknown".to_owned(),
        MetadataLagState::CaughtUp => "it still follows the metadata log".to_owned(),
        MetadataLagState::Lagging(records) => {
            format!(
                "it is {} behind in the metadata log",
                count_text(records, "record")
            )
        }
        MetadataLagState::Missing => "it no longer follows the metadata log".to_owned(),
    }
}

pub(super) fn origin(origin: &Origin) -> String {
    match origin {
        Origin::Finding { kind, broker } => problem(*kind, *broker),
        Origin::Failback { broker, incident } => format!("{broker} has recovered from {incident}"),
        Origin::Undo {
            incident,
            by: Actor::Tanist,
        } => {
            format!("a step of {incident} has gone wrong, so Tanist takes it back")
        }
        Origin::Isolation { broker, by } => format!("{} asked to isolate {broker}", escape(&by.0)),
        Origin::Undo { incident, by } => format!("{} asked to undo {incident}", escape(by.name())),
        Origin::Change { change, by, .. } => format!("{} requested {change}", escape(by.name())),
    }
}

pub(super) fn risk(risk: Risk) -> &'static str {
    match risk {
        Risk::None => "none (changes nothing)",
        Risk::Reversible => "reversible (can be undone in seconds)",
        Risk::Costly => "costly (copies data or needs a restart)",
        Risk::DataLoss => "data-loss (may lose acknowledged records)",
    }
}

pub(super) fn when(when: StepCondition) -> &'static str {
    match when {
        StepCondition::Immediately => "immediately",
        StepCondition::AfterPreviousStep => "after the previous step",
        StepCondition::AfterHeadStart => "1 s after the busiest partitions",
    }
}

/// Says what a step does, without its partitions.
pub(super) fn action(action: &Action) -> String {
    let moved: usize = action
        .moves()
        .iter()
        .map(|moved| moved.partitions.len())
        .sum();
    match action {
        Action::RemoveFromIsr { broker, .. } => {
            format!(
                "take {broker} out of the ISR of {} and elect new leaders",
                count_text(moved, "partition")
            )
        }
        Action::ReorderAndElect { moves }
            if moves
                .iter()
                .all(|moved| moved.leader == Some(moved.new_leader)) =>
        {
            format!(
                "restore the order of the replicas of {}",
                count_text(moved, "partition")
            )
        }
        Action::ReorderAndElect { .. } => {
            format!("move the leadership of {}", count_text(moved, "partition"))
        }
        Action::ElectPreferred { .. } => format!(
            "elect the preferred leaders of {}",
            count_text(moved, "partition")
        ),
        Action::Isolate { broker } => {
            format!("run isolate.command for {broker}, which cannot be undone")
        }
        Action::Unregister { broker } => format!("unregister {broker}"),
        Action::Change(step) => change_step(step),
    }
}

/// Says what all steps of a plan do together, with the names of new leaders and their partitions.
pub(super) fn plan_in_short(plan: &Plan, names: &TopicNames) -> String {
    /// More names would not fit into a row of a table.
    const NAMED_LEADERS_MAX: usize = 4;

    let named = |ids: &[PartitionId]| names.partitions(&ids.iter().copied().collect());
    let mut parts = Vec::new();
    let mut removed: BTreeMap<BrokerId, usize> = BTreeMap::new();
    let mut elected: BTreeMap<BrokerId, Vec<PartitionId>> = BTreeMap::new();
    let mut reordered = Vec::new();
    for step in &plan.steps {
        match &step.action {
            Action::Change(change) if !change.moved_partitions().is_empty() => {
                let ids: Vec<_> = change
                    .moved_partitions()
                    .iter()
                    .map(|moved| moved.partition)
                    .collect();
                parts.push(format!("{} ({})", change_step(change), named(&ids)));
            }
            Action::Change(change @ ChangeStep::Recover { partitions }) => {
                let ids: Vec<_> = partitions.iter().map(|one| one.partition).collect();
                parts.push(format!("{} ({})", change_step(change), named(&ids)));
            }
            other if other.moves().is_empty() => parts.push(action(other)),
            _ => {}
        }

        for moved in step.action.moves() {
            let keeps_leader = moved.leader == Some(moved.new_leader);
            if let Action::RemoveFromIsr { broker, .. } = step.action {
                *removed.entry(broker).or_default() += moved.partitions.len();
            } else if keeps_leader {
                reordered.extend(moved.partitions.iter());
            }
            if !keeps_leader {
                elected
                    .entry(moved.new_leader)
                    .or_default()
                    .extend(moved.partitions.iter());
            }
        }
    }

    for (broker, count) in removed {
        parts.push(format!(
            "take {broker} out of the ISR of {}",
            count_text(count, "partition")
        ));
    }

    let mut leaders: Vec<String> = elected
        .iter()
        .take(NAMED_LEADERS_MAX)
        .map(|(broker, ids)| format!("{broker} for {}", named(ids)))
        .collect();
    if elected.len() > NAMED_LEADERS_MAX {
        leaders.push(count_text(elected.len() - NAMED_LEADERS_MAX, "more broker"));
    }
    if !leaders.is_empty() {
        parts.push(format!("elect {}", join_and(leaders)));
    }
    if !reordered.is_empty() {
        parts.push(format!(
            "restore the order of the replicas of {}",
            named(&reordered)
        ));
    }

    let purpose = match plan.origin {
        Origin::Failback { .. } => " (failback)",
        Origin::Undo { .. } => " (undo)",
        _ => "",
    };
    parts.join("; ") + purpose
}

/// Says what a step of a change does: "copy the replicas of 3 partitions".
fn change_step(step: &ChangeStep) -> String {
    match step {
        ChangeStep::Reassign { partitions } => {
            format!(
                "change the replicas of {}",
                count_text(partitions.len(), "partition")
            )
        }
        ChangeStep::CancelReassignments { partitions } => {
            format!("stop copying {}", count_text(partitions.len(), "partition"))
        }
        ChangeStep::MoveLeaders { partitions } => {
            format!(
                "move the leadership of {}",
                count_text(partitions.len(), "partition")
            )
        }
        ChangeStep::Recover { partitions } => {
            format!(
                "elect the best surviving copy of {}",
                count_text(partitions.len(), "partition")
            )
        }
        ChangeStep::ChangeSettings { settings } => {
            format!("change {}", count_text(settings.len(), "setting"))
        }
        ChangeStep::AddPartitions { replicas, .. } => {
            format!("add {}", count_text(replicas.len(), "partition"))
        }
        ChangeStep::CreateTopic(topic) => {
            format!(
                "create {} with {}",
                topic.name,
                count_text(topic.replicas.len(), "partition")
            )
        }
        ChangeStep::ChangeTanist { name, .. } => format!("change {}", escape(name)),
    }
}

/// Says why new leaders would stop writes, and what helps. Has no final full stop.
pub(super) fn blocking_followers(followers: &BlockingFollowers) -> String {
    let brokers = join_and(&followers.brokers);
    let advice = match followers.cause {
        CopyObstacle::Throttle => "raise or remove that throttle".to_owned(),
        CopyObstacle::Finding(_) | CopyObstacle::Stalled => format!("repair {brokers}"),
        CopyObstacle::LeftIsrs => {
            format!("an election helps only while clients cannot use {brokers}")
        }
    };

    format!(
        "after an election, acks=all writes could stop, because {}: {advice}",
        copy_obstacle(followers)
    )
}

/// Says why followers cannot copy.
pub(super) fn copy_obstacle(followers: &BlockingFollowers) -> String {
    let brokers = join_and(&followers.brokers);
    let does = if followers.brokers.len() == 1 {
        "does"
    } else {
        "do"
    };

    match followers.cause {
        CopyObstacle::Throttle => {
            format!("follower.replication.throttled.rate of {brokers} is below the traffic")
        }
        CopyObstacle::Finding(kind) => join_and(
            followers
                .brokers
                .iter()
                .map(|broker| problem(kind, *broker)),
        ),
        CopyObstacle::Stalled => format!("{brokers} {does} not copy from several leaders"),
        CopyObstacle::LeftIsrs => format!("{brokers} {does} not seem to copy from other brokers"),
    }
}

pub(super) fn ruling(ruling: &GuardRuling) -> String {
    match ruling {
        GuardRuling::Allowed => "allows the plan".to_owned(),
        GuardRuling::NeedsApproval {
            risk,
            approvals_needed,
            expires_in,
            blocking_followers: followers,
        } => {
            let reason = match followers {
                Some(followers) => format!(". {}", capitalized(&blocking_followers(followers))),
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
pub(super) fn people(people: u8) -> String {
    match people {
        1 => "1 person".to_owned(),
        several => format!("{several} different people"),
    }
}

pub(super) fn step_status(status: &StepStatus, names: &TopicNames) -> String {
    match status {
        StepStatus::Done { applied, refused } => {
            let mut text = if applied.is_empty() {
                "done".to_owned()
            } else {
                format!("done for {}", names.partitions(applied))
            };
            for (why, set) in refused {
                let reason = refusal(*why);
                text.push_str(&if set.is_empty() {
                    // Settings belong to topics and brokers.
                    format!("; refused in part: {reason}")
                } else {
                    format!("; not done for {}: {reason}", names.partitions(set))
                });
            }

            text
        }
        StepStatus::NotSent(why) => format!("not sent: {}", not_sent(*why)),
        StepStatus::Refused(why) => format!("refused: {}", refusal(*why)),
        StepStatus::Unanswered => "sent, but no answer came".to_owned(),
        StepStatus::NotConfirmed => {
            "sent and answered, but Kafka's metadata does not show the change".to_owned()
        }
        StepStatus::DryRun => "not sent because the mode is observe".to_owned(),
    }
}

/// Says why a step has failed, as a clause: "the cluster had changed".
pub fn refusal(why: StepRefusal) -> String {
    match why {
        StepRefusal::Stale => "the cluster had changed".to_owned(),
        StepRefusal::BrokerRestarted => "the broker had restarted".to_owned(),
        StepRefusal::PreferredNotAvailable => "the preferred leader was not available".to_owned(),
        StepRefusal::NotConfirmed => "Kafka's metadata does not show the change".to_owned(),
        StepRefusal::ReplicaLost => "the replica on the failed broker is lost".to_owned(),
        StepRefusal::NotCopied => "the followers do not copy from the new leader".to_owned(),
        StepRefusal::Denied | StepRefusal::ChangeDenied => {
            "Kafka denied access: run `tanist doctor --acls --config FILE` to see how to give \
             this node's user the missing rights"
                .to_owned()
        }
        StepRefusal::TopicExists => "a topic with this name exists".to_owned(),
        StepRefusal::PolicyViolation => "a policy of the Kafka cluster forbids it".to_owned(),
        StepRefusal::InvalidReplicas => {
            "Kafka cannot assign these replicas, for example because a broker is cordoned or not \
             registered"
                .to_owned()
        }
        StepRefusal::CommandFailed => "isolate.command has failed".to_owned(),
        StepRefusal::InvalidSetting => "Kafka does not accept a setting".to_owned(),
        StepRefusal::KafkaError(code) => {
            let name = ResponseError::try_from_code(code)
                .map(|error| format!(" ({error})"))
                .unwrap_or_default();
            format!("Kafka answered with error {code}{name}")
        }
    }
}

/// Says why a step was not sent, as a clause: "the plan had expired".
pub fn not_sent(why: NotSentReason) -> &'static str {
    match why {
        NotSentReason::Unreachable => "Tanist could not reach a Kafka controller",
        NotSentReason::Expired => "the plan had expired",
        NotSentReason::TermChanged => "another Tanist node had become leader",
        NotSentReason::PreconditionFailed => "the cluster had changed",
        NotSentReason::Paused => "Tanist had been paused",
        NotSentReason::EarlierStepFailed => "an earlier step had failed",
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
        UnfitToLead::ChangesDenied => "Kafka refuses its changes because of a missing right",
        UnfitToLead::Unhealthy => "its own health score is too high",
    }
}

/// Says how a plan has ended: "done and verified".
pub fn outcome(status: OutcomeStatus) -> &'static str {
    match status {
        OutcomeStatus::Done => "done and verified",
        OutcomeStatus::Partial => "only partly done",
        OutcomeStatus::NotDone => "failed without changing anything",
        OutcomeStatus::Unknown => "unknown result",
    }
}

/// Says why a plan was withdrawn, as a clause in which "it" is the plan.
pub fn withdrawal(why: &Withdrawal) -> String {
    match why {
        Withdrawal::Expired => "it expired before enough people approved it".to_owned(),
        Withdrawal::Superseded { by: Some(by) } => format!("plan {} replaces it", by.short()),
        Withdrawal::Superseded { by: None } => {
            "it no longer fits the state of the cluster".to_owned()
        }
        Withdrawal::IncidentClosed => "the incident was closed".to_owned(),
        Withdrawal::TrioRecovered => "Tanist was recovered, which cancels approvals".to_owned(),
        Withdrawal::AllNodesDown => {
            "all Tanist nodes were down, which cancels approvals".to_owned()
        }
    }
}

/// Says why an incident was closed, as a clause: "the broker is healthy again".
pub fn resolution(how: Resolution) -> &'static str {
    match how {
        Resolution::Recovered => "the broker is healthy again",
        Resolution::FailedBack => "the broker is healthy and leads its partitions again",
        Resolution::Undone => "an operator undid the change",
        Resolution::BrokerRemoved => "the broker was removed from the cluster",
    }
}
