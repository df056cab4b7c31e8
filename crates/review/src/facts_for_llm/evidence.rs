//! Tells the language model what the nodes have seen of the brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::lists::{BROKERS_NAMED_MAX, records_per_s};
use tanist_failover::detect::detect;
use tanist_failover::policy::Policy;
use tanist_failover::votes;
use tanist_model::basics::ids::{BrokerId, NodeId};
use tanist_model::failover::broker_status::{EARLIER_OUTAGES_MAX, Suspicion};
use tanist_model::failover::finding::{Ballot, CatchUpResult, Finding, Vote};
use tanist_model::failover::finding_kind::{FindingKind, GrayFailure};
use tanist_model::failover::observation::{ClientTraffic, MetadataLagState, Reachability};
use tanist_model::failover::plan::{Origin, Plan};
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::BrokerState;
use tanist_text::render::formatting::{count_text, duration_text, join_and};
use tanist_text::render::sentences;

pub(crate) fn about_failure(
    finding: &Finding,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Vec<String> {
    let broker = finding.broker;
    let agreeing = finding
        .votes
        .values()
        .filter(|vote| vote.ballot == Ballot::Unreachable || signs_of(finding, vote).is_some())
        .count();

    let mut statements = vec![
        format!(
            "{agreeing} of {} nodes see that {}.",
            snapshot.voters.len(),
            finding.kind.problem(&broker.to_string())
        ),
        probes(broker, snapshot, policy),
        catch_up_text(broker, finding.catch_up),
    ];

    if finding.kind.is_gray() {
        statements.extend(about_gray_failure(finding, snapshot));
    } else {
        statements.push(match finding.client_traffic {
            ClientTraffic::Active(partitions) => format!(
                "Clients still write to {broker}: its followers get new records in {}.",
                count_text(partitions, "partition")
            ),
            ClientTraffic::None | ClientTraffic::Stopped => {
                format!("The followers of {broker} get no new records from it.")
            }
            ClientTraffic::Unknown => {
                format!("It is not measured yet whether clients still write to {broker}.")
            }
        });
    }
    statements
}

fn signs_of(finding: &Finding, vote: &Vote) -> Option<GrayFailure> {
    vote.gray_failure.filter(|seen| seen.kind == finding.kind)
}

fn about_gray_failure(finding: &Finding, snapshot: &Snapshot) -> Vec<String> {
    let broker = finding.broker;
    let seen: Vec<GrayFailure> = finding
        .votes
        .values()
        .filter_map(|vote| signs_of(finding, vote))
        .collect();
    let (Some(signs), Some(partitions)) = (
        sentences::gray_evidence(finding),
        seen.iter().map(|seen| seen.partitions).max(),
    ) else {
        return Vec::new();
    };

    let mut statements = vec![format!(
        "About {broker}: {signs}. That has lasted for {}, in at least {}.",
        duration_text(finding.unreachable_for),
        count_text(partitions, "partition")
    )];

    let certain = seen.iter().filter(|seen| seen.is_certain).count();
    if certain <= snapshot.voters.len() / 2 {
        statements.push(format!(
            "These signs do not prove that {broker} is the cause."
        ));
    }
    statements
}

/// Returns statements with the evidence that a broker works again, and since when it does.
pub(crate) fn about_recovery(
    broker: BrokerId,
    plan: &Plan,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Vec<String> {
    let mut statements: Vec<String> = outage_text(broker, snapshot).into_iter().collect();
    statements.push(diagnosis(broker, snapshot, policy));
    statements.push(probes(broker, snapshot, policy));
    statements.push(metadata_log(broker, snapshot, policy));

    let fetched_per_s = plan
        .partitions_in_undo()
        .filter_map(|id| snapshot.records_in_per_sec.get(&id, broker))
        .fold(0, u64::saturating_add);
    statements.push(match fetched_per_s {
        0 => format!("The logs of the plan's partitions have not grown lately on {broker}."),
        records => format!(
            "As a follower of the plan's partitions, {broker} has lately stored about {} a second.",
            count_text(records, "record")
        ),
    });

    let canary = plan
        .elections()
        .next()
        .filter(|first| first.new_leader == broker);
    if let Some(id) = canary.and_then(|first| first.partitions.iter().next()) {
        let test = if records_per_s(id, snapshot) > 0 {
            "If the followers do not fetch its records within seconds, Tanist moves no other, and \
             tells people."
        } else {
            "That partition is idle, so it can pass without proving anything."
        };
        statements.push(format!("{broker} first gets one canary partition. {test}"));
    }
    if matches!(plan.origin, Origin::Failback { .. }) {
        statements.push(format!(
            "The operators demand {} without a sign of a failure before a failback.",
            duration_text(policy.act.failback_after)
        ));
    }
    statements.extend(canary_loss(broker, snapshot));
    statements
}

fn outage_text(broker: BrokerId, snapshot: &Snapshot) -> Option<String> {
    let outage = snapshot.outage(broker)?;
    let mut text = format!(
        "{} ago, Tanist found that {}.",
        duration_text(snapshot.taken_at.since(outage.failed_at)),
        sentences::past_problem(outage.cause, broker)
    );
    let status = snapshot.constraints.brokers.get(&broker)?;
    if status.repair.failed_canary.is_some() {
        text += " Its last canary partition has failed.";
    }
    Some(text)
}

fn canary_loss(broker: BrokerId, snapshot: &Snapshot) -> Option<String> {
    let suspicions = &snapshot.constraints.brokers.get(&broker)?.suspicions;
    suspicions
        .contains_key(&Suspicion::FollowersCutOffWithAcksOne)
        .then(|| {
            "Producers write with acks=1. If the broker is still cut off, another failover \
             deletes all that they have written to that partition."
                .to_owned()
        })
}

/// Says what is wrong with a broker in this snapshot, or for how long nothing has been.
pub(crate) fn diagnosis(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> String {
    let findings = detect(snapshot, policy);
    let kind = findings
        .iter()
        .find(|found| found.broker == broker)
        .map(|found| found.kind);
    let load = snapshot.loads.get(&broker).copied().unwrap_or_default();

    let was_slow_follower = snapshot
        .outage(broker)
        .is_some_and(|outage| outage.cause == FindingKind::SlowFollower);

    let mut text = match (kind, votes::healthy_for(broker, snapshot)) {
        (Some(kind), _) => format!(
            "The diagnosis is that {}.",
            kind.problem(&broker.to_string())
        ),
        // In the next two cases, the missing finding does not prove a repair: the failover itself
        // has ended the signs of the failure.
        (None, _) if snapshot.may_lead(broker).is_suspected() => format!(
            "The failure of {broker} shows only in partitions that it leads, so only a canary \
             partition can show whether it is repaired."
        ),
        (None, _) if was_slow_follower && load.shared_isrs < load.replicas => {
            format!("No writes wait for {broker}, but it has not rejoined all its ISRs.")
        }
        (None, Some(healthy_for)) => format!(
            "For {}, a majority of the nodes has seen no sign of a failure of {broker}.",
            duration_text(healthy_for)
        ),
        (None, None) => format!("No majority of the nodes sees {broker} as failed, or as healthy."),
    };
    text += &format!(
        " {broker} leads {}, has {}, and is in {} with other brokers.",
        count_text(load.partitions_led, "partition"),
        count_text(load.replicas, "replica"),
        count_text(load.shared_isrs, "ISR")
    );
    text
}

/// Says whether a broker responds to each node on its client port.
pub(crate) fn probes(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> String {
    let unreachable_for = votes::count_votes(broker, snapshot, policy).unreachable_for;
    let mut parts = Vec::new();
    let mut groups: BTreeMap<&str, Vec<(NodeId, Option<Duration>)>> = BTreeMap::new();
    for (node, vote) in votes::votes_on(broker, unreachable_for, snapshot, policy) {
        let Some(result) = ping_result(&vote) else {
            parts.push(sentences::vote(node, &vote));
            continue;
        };

        // Use the time since the broker's last response. The time since it became unreachable would
        // be too short by the whole timeout.
        let silent_for = snapshot
            .reports
            .get(&node)
            .and_then(|received| received.report.brokers.get(&broker)?.silent_for);
        let responded_ago = silent_for.map(|silent_for| silent_for.saturating_add(vote.age));
        groups
            .entry(result)
            .or_default()
            .push((node, responded_ago));
    }

    for (result, nodes) in groups {
        let last_response = match nodes.iter().filter_map(|(_, ago)| *ago).min() {
            Some(ago) => format!("last response {} ago", duration_text(ago)),
            None => "no response so far".to_owned(),
        };
        let nodes = join_and(nodes.iter().map(|(node, _)| node));
        parts.push(format!("{result} for {nodes} ({last_response})"));
    }
    parts.extend(weaknesses(broker, snapshot, policy));

    format!(
        "Pings to the client port of {broker}: {}.",
        parts.join("; ")
    )
}

/// Returns `None` if the node cannot judge the broker.
fn ping_result(vote: &Vote) -> Option<&'static str> {
    Some(match vote.reachability? {
        Reachability::Reachable if vote.ballot == Ballot::Reachable => "still responding",
        Reachability::Reachable => "responding so far",
        Reachability::Recovering => "responding again",
        Reachability::Late => "late",
        Reachability::Refused => "connections refused",
        Reachability::Closed => "connections accepted and closed",
        Reachability::TimedOut => "timed out",
        Reachability::Unknown(_) => return None,
    })
}

/// Returns a clause for each warning sign about a broker that is not a failure, such as long pauses
/// or slow responses.
fn weaknesses(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> Vec<String> {
    let mut clauses = Vec::new();
    if let pauses @ 1.. = votes::long_pauses(broker, snapshot, policy) {
        clauses.push(format!(
            "{broker} has had {} in the last minutes",
            count_text(pauses, "long pause")
        ));
    }
    if let Some(delay) = votes::slow_responses(broker, snapshot, policy) {
        clauses.push(format!(
            "{broker} needs {} for a response",
            duration_text(delay)
        ));
    }
    if snapshot.exhausted_throttles.contains_key(&broker) {
        clauses.push(format!(
            "the replication throttle of {broker} is below its traffic, or that is not measured yet"
        ));
    }
    if snapshot.constraints.maintenance.contains(&broker) {
        clauses.push(format!("{broker} is in maintenance"));
    }
    let registration = snapshot.metadata.brokers.get(&broker);
    if registration.is_some_and(|known| known.state == BrokerState::Fenced) {
        clauses.push(format!("Kafka has fenced {broker}"));
    }
    clauses
}

/// Says whether a broker still stores Kafka's metadata log. If it does, its process, its disk and
/// its link to the controllers work, even if no client can reach it.
pub(crate) fn metadata_log(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> String {
    catch_up_text(broker, votes::catch_up(broker, snapshot, policy))
}

fn catch_up_text(broker: BrokerId, catch_up: CatchUpResult) -> String {
    match catch_up.state {
        MetadataLagState::Lagging(records) => format!(
            "{broker} lacks the last {} of Kafka's metadata log, which gets 2 or more a second. A \
             healthy broker stores each within 40 ms.",
            count_text(records, "record")
        ),
        MetadataLagState::Missing => format!("{broker} no longer fetches Kafka's metadata log."),
        MetadataLagState::CaughtUp if catch_up.caught_up_records > 0 => format!(
            "{broker} runs and reaches the controllers: it keeps storing new records of Kafka's \
             metadata log on disk."
        ),
        MetadataLagState::CaughtUp | MetadataLagState::Unknown => {
            format!("It is not measured yet whether {broker} still stores Kafka's metadata log.")
        }
    }
}

/// Says what is wrong with the brokers other than `subjects`. This matters because a failover takes
/// all its new leaders from them.
pub(crate) fn about_other_brokers(
    subjects: &BTreeSet<BrokerId>,
    snapshot: &Snapshot,
    policy: &Policy,
) -> String {
    let findings = detect(snapshot, policy);
    let mut healthy = 0_usize;
    let mut unwell = Vec::new();
    for &broker in snapshot
        .metadata
        .brokers
        .keys()
        .filter(|id| !subjects.contains(id))
    {
        let mut clauses = Vec::new();
        if let Some(found) = findings.iter().find(|found| found.broker == broker) {
            clauses.push(found.kind.problem(&broker.to_string()));
        } else if !votes::count_votes(broker, snapshot, policy).responds_to_majority() {
            clauses.push(format!("{broker} does not respond to a majority in time"));
        } else if snapshot.not_fetching.contains_key(&broker) {
            clauses.push(FindingKind::SlowFollower.problem(&broker.to_string()));
        }
        clauses.extend(weaknesses(broker, snapshot, policy));

        if clauses.is_empty() {
            healthy += 1;
        } else {
            unwell.push(join_and(clauses));
        }
    }

    let others = count_text(healthy + unwell.len(), "other broker");
    if unwell.is_empty() {
        return format!("The nodes get responses from the {others}, and see no failure there.");
    }

    let problems = unwell.len();
    unwell.truncate(BROKERS_NAMED_MAX);
    format!(
        "The nodes see problems with {problems} of the {others}: {}.",
        unwell.join("; ")
    )
}

pub(crate) fn last_day(broker: BrokerId, snapshot: &Snapshot) -> String {
    let earlier = snapshot.earlier_outages(broker);
    let Some(last) = earlier.last() else {
        return format!("This is the only known outage of {broker} in the last 24 h.");
    };

    let at_least = if earlier.len() >= EARLIER_OUTAGES_MAX {
        "at least "
    } else {
        ""
    };
    format!(
        "{broker} has had {at_least}{} in the last 24 h, apart from clean restarts. The last one began \
         {} ago.",
        count_text(earlier.len(), "earlier outage"),
        duration_text(snapshot.taken_at.since(*last))
    )
}
