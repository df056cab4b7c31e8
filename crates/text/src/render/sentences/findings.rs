//! Sentences about a failed broker: its problem, the votes of the nodes and the evidence.

use tanist_model::basics::ids::{BrokerId, NodeId};
use tanist_model::failover::broker_status::{Proof, Transition};
use tanist_model::failover::finding::{Ballot, CatchUpResult, Finding, Vote};
use tanist_model::failover::finding_kind::{FindingKind, GrayFailure};
use tanist_model::failover::observation::{ClientTraffic, MetadataLagState, Reachability};
use tanist_model::kafka::metadata::BrokerState;

use crate::render::formatting::{count_text, duration_text, escape, join_and, join_commas};
use crate::render::kafka::probe_errors::probe_error_name;

/// Says what is wrong with a broker: "b1 has crashed".
pub fn problem(kind: FindingKind, broker: BrokerId) -> String {
    kind.problem(&broker.to_string())
}

/// Says in the past tense what was wrong with a broker that works again: "b1 crashed".
pub fn past_problem(kind: FindingKind, broker: BrokerId) -> String {
    match kind {
        FindingKind::BrokerRecovering => format!("{broker} started again"),
        FindingKind::BrokerShutDown => format!("{broker} was shut down"),
        FindingKind::LeaderUnreachable => format!("{broker} was unreachable"),
        FindingKind::BrokerCrashed => format!("{broker} crashed"),
        FindingKind::BrokerUnresponsive => format!("{broker} did not respond"),
        FindingKind::ClientListenerUnreachable => format!("clients could not connect to {broker}"),
        FindingKind::DiskStalled => format!("the disk of {broker} hung"),
        FindingKind::FollowersCutOff => format!("other brokers did not fetch from {broker}"),
        FindingKind::WritesStuck => format!("writes to {broker} were stuck"),
        FindingKind::SlowFollower => format!("{broker} did not fetch from other brokers"),
        FindingKind::MetadataLagging => format!("{broker} lagged in the metadata log"),
        FindingKind::UnregisteredButRunning => {
            format!("{broker} ran but was not registered with Kafka")
        }
        FindingKind::ConflictingViews => format!("the Tanist nodes disagreed about {broker}"),
        FindingKind::Unknown => format!("the Tanist nodes could not judge {broker}"),
    }
}

/// Says in a few words what is wrong with a broker, for tables and cards.
pub fn finding_label(kind: FindingKind) -> &'static str {
    match kind {
        FindingKind::BrokerRecovering => "starting",
        FindingKind::BrokerShutDown => "shut down",
        FindingKind::LeaderUnreachable
        | FindingKind::BrokerCrashed
        | FindingKind::BrokerUnresponsive
        | FindingKind::ClientListenerUnreachable => "unreachable",
        FindingKind::DiskStalled => "disk hangs",
        FindingKind::FollowersCutOff => "followers cut off",
        FindingKind::SlowFollower => "slow follower",
        FindingKind::WritesStuck => "writes stuck",
        FindingKind::MetadataLagging => "metadata lags",
        FindingKind::UnregisteredButRunning => "unregistered",
        FindingKind::ConflictingViews => "nodes disagree",
        FindingKind::Unknown => "not known",
    }
}

/// Returns the state of a broker for a table. Kafka calls a dead broker active until its session
/// expires, and one with a hung disk for ever.
pub(in crate::render) fn broker_state(
    state: BrokerState,
    is_unreachable: bool,
    finding: Option<FindingKind>,
) -> String {
    match (state, finding) {
        (BrokerState::Active, _) if is_unreachable => "unreachable".to_owned(),
        (BrokerState::Active, Some(kind)) => finding_label(kind).to_owned(),
        _ => state.to_string(),
    }
}

/// Says how the status of a broker has changed.
pub fn transition_text(broker: BrokerId, transition: &Transition) -> String {
    match transition {
        Transition::Recovered => format!("{broker} passes Tanist's probes"),
        Transition::CanaryAbandoned => {
            format!(
                "the canary partition of {broker} has no result, because the broker does not lead \
                 that partition"
            )
        }
        Transition::CanaryFailed => {
            format!(
                "the canary partition of {broker} has failed: its followers did not all fetch a \
                 new record"
            )
        }
        Transition::Cleared(Proof::FollowersFetched) => {
            format!("{broker} may lead: its followers fetch new records")
        }
        Transition::Cleared(Proof::NothingToFetch) => {
            format!("{broker} may lead: its canary partition had no records to replicate")
        }
        Transition::Cleared(Proof::PersonAgrees(by)) => {
            format!("{broker} may lead: {} says that it works", escape(&by.0))
        }
    }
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
        Ballot::Undecided => format!("undecided ({})", seen.unwrap_or("no clear response")),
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
pub(in crate::render) fn gray_vote(seen: GrayFailure) -> String {
    format!(
        "sees signs of the failure in {} for {}",
        count_text(seen.partitions, "partition"),
        duration_text(seen.lasts)
    )
}

/// Names the evidence from which Tanist has recognised a gray failure.
pub fn gray_evidence(finding: &Finding) -> Option<&'static str> {
    let is_certain = finding
        .votes
        .values()
        .filter_map(|vote| vote.gray_failure)
        .any(|seen| seen.is_certain);
    Some(match finding.kind {
        FindingKind::DiskStalled => {
            "it responds and reaches the controllers, but none of its logs grows"
        }
        FindingKind::FollowersCutOff if is_certain => {
            "its high watermarks stand still, and its followers do fetch from other leaders"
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
        _ => return None,
    })
}

/// Names the nodes that have seen the failure.
pub(in crate::render) fn unreachable_votes(finding: &Finding) -> String {
    join_and(
        finding
            .votes
            .iter()
            .filter(|(_, cast)| cast.ballot == Ballot::Unreachable || cast.gray_failure.is_some())
            .map(|(node, _)| node),
    )
}

/// Says what is wrong, and how many partitions the broker led.
pub(in crate::render) fn finding(finding: &Finding) -> String {
    format!("{}; it led {}", diagnosis(finding), partitions_led(finding))
}

/// Says what is wrong, with the finding's name for searches in the documentation.
pub(in crate::render) fn diagnosis(finding: &Finding) -> String {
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
pub(in crate::render) fn evidence(finding: &Finding) -> String {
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
