//! Detection: finds out what is wrong with each broker.
//!
//! On the path of a crash, the trio leader passes in a snapshot with the reports of all nodes and
//! Kafka's metadata. Each decision round judges every broker once, into a [`BrokerHealth`]. Its
//! finding, the diagnosis of that broker, goes to `plan.rs` next.
//!
//! The first matching rule in `FINDING_RULES` gives the kind of the finding. A broker can seem
//! unreachable while no rule matches yet, for example because there is no majority or no fresh
//! metadata. It then has no finding until [`INCONCLUSIVE_AFTER`] has passed.

mod health;
#[cfg(test)]
mod tests;

use std::time::Duration;

use super::policy::Policy;
use super::votes::{self, VoteCount};
use crate::timing::{FENCED_WITHIN, KAFKA_FENCE_DELAY_MIN, REPLICATED_WITHIN};
pub use health::{BrokerHealth, ClusterHealth, Contact, Process};
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::broker_status::BrokerOutage;
use tanist_model::failover::finding::{CatchUpResult, Finding};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{ClientTraffic, MetadataLagState, Reachability};
use tanist_model::failover::snapshot::{BrokerLoad, Snapshot};
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata, Partition};

/// What a snapshot says about one broker. The rules in [`FINDING_RULES`] read nothing else.
struct BrokerEvidence {
    votes: VoteCount,
    /// Whether the broker keeps up with Kafka's metadata log, which shows that its process runs.
    catch_up: CatchUpResult,
    /// Whether the broker keeps up with the metadata log, and has fetched a record of it since a
    /// majority of the nodes saw the broker as unreachable.
    is_caught_up: bool,
    /// For how long the broker has lagged in the metadata log without fetching a record. This is
    /// the longest time that any node reports.
    stalled_for: Duration,
    client_traffic: ClientTraffic,
    load: BrokerLoad,
    broker_state: BrokerState,
    /// Whether Kafka's metadata was read after the broker became unreachable, so that it would show
    /// a controlled shutdown. Also `true` once the broker has been unreachable for
    /// [`INCONCLUSIVE_AFTER`].
    is_metadata_recent: bool,
    /// Whether a majority of the nodes has seen the broker in no ISR since it last returned. Its
    /// absence from the ISRs is then no sign of a controlled shutdown.
    was_catching_up: bool,
    /// Whether a majority of the nodes has seen the broker still active in Kafka's metadata seconds
    /// after it became unreachable. A controlled shutdown would have fenced it first.
    failed_while_active: bool,
    /// Whether a node that reports now has seen the broker stop.
    has_witness: bool,
    /// Whether Kafka unfenced the broker some seconds ago, and it has not responded since.
    is_just_unfenced: bool,
    /// The gray failure that a majority of the nodes sees, and for how long. In a gray failure, the
    /// broker responds but does not do its work.
    gray_failure: Option<(FindingKind, Duration)>,
}

/// A broker that has fetched this many consecutive records of the metadata log in time has been
/// running for some seconds. Kafka writes such a record every 500 ms.
const RUNNING_RECORDS_MIN: u32 = 6;

/// A response shows that a failed broker has worked again only if the request was sent more than
/// this long after the failure. Shortly after a failure, some nodes may still get responses.
const WORKED_AGAIN_MIN: Duration = Duration::from_secs(3);

/// A broker counts as far behind in the metadata log if it lacks at least this many records. Kafka
/// writes at least two a second.
const LAG_RECORDS_MIN: u64 = 4;

/// After this time, Tanist reports that its nodes disagree about a broker or cannot judge it.
const INCONCLUSIVE_AFTER: Duration = Duration::from_secs(1);

struct FindingRule {
    kind: FindingKind,
    matches: fn(&BrokerEvidence) -> bool,
}

/// The rules that diagnose a broker. They are tried in this order, and the first match wins.
///
/// A broker that is starting or has shut down refuses connections too, so it can also match the
/// rule of a failure. The rules for these two cases come first, or a rolling restart would look
/// like a series of failures. `ConflictingViews` and `Unknown` come last, because they only say
/// that the nodes cannot tell.
const FINDING_RULES: &[FindingRule] = &[
    FindingRule {
        kind: FindingKind::BrokerRecovering,
        matches: is_recovering,
    },
    FindingRule {
        kind: FindingKind::BrokerShutDown,
        matches: is_shut_down,
    },
    FindingRule {
        kind: FindingKind::LeaderUnreachable,
        matches: is_leader_unreachable,
    },
    FindingRule {
        kind: FindingKind::BrokerCrashed,
        matches: is_crashed,
    },
    FindingRule {
        kind: FindingKind::BrokerUnresponsive,
        matches: is_unresponsive,
    },
    FindingRule {
        kind: FindingKind::ClientListenerUnreachable,
        matches: is_client_listener_unreachable,
    },
    FindingRule {
        kind: FindingKind::DiskStalled,
        matches: |evidence| evidence.shows(FindingKind::DiskStalled),
    },
    FindingRule {
        kind: FindingKind::FollowersCutOff,
        matches: |evidence| evidence.shows(FindingKind::FollowersCutOff),
    },
    FindingRule {
        kind: FindingKind::WritesStuck,
        matches: |evidence| evidence.shows(FindingKind::WritesStuck),
    },
    FindingRule {
        kind: FindingKind::SlowFollower,
        matches: |evidence| evidence.shows(FindingKind::SlowFollower),
    },
    FindingRule {
        kind: FindingKind::MetadataLagging,
        matches: is_metadata_lagging,
    },
    FindingRule {
        kind: FindingKind::UnregisteredButRunning,
        matches: is_unregistered_but_running,
    },
    FindingRule {
        kind: FindingKind::ConflictingViews,
        matches: has_conflicting_views,
    },
    FindingRule {
        kind: FindingKind::Unknown,
        matches: is_unknown,
    },
];

/// Returns whether the broker is starting: it refuses connections, but follows the metadata log
/// again after it lagged or was fenced.
fn is_recovering(evidence: &BrokerEvidence) -> bool {
    // A running broker at its connection limit also closes new connections, and after a short pause
    // it has lagged too. If clients still write to the broker, it is not starting.
    let serves_clients = evidence.votes.needs_second_sign()
        && matches!(evidence.client_traffic, ClientTraffic::Active(_));

    evidence.confirmed_refused()
        && !serves_clients
        && evidence.was_fenced_or_lagging()
        && evidence.catch_up.state == MetadataLagState::CaughtUp
        && evidence.catch_up.caught_up_records >= 2
        && !evidence.has_started()
}

/// Returns whether the broker has completed a controlled shutdown: it refuses connections, and has
/// given up all its leaderships and ISR memberships.
///
/// A broker without replicas has nothing to give up, so its state in the metadata decides. A
/// controlled shutdown fences it at once, while Kafka fences a crashed broker only seconds later.
fn is_shut_down(evidence: &BrokerEvidence) -> bool {
    let left_all_isrs = evidence.load.partitions_led == 0 && evidence.load.shared_isrs == 0;
    let has_left = match evidence.load.replicas {
        0 => evidence.broker_state != BrokerState::Active,
        _ => left_all_isrs && !evidence.was_catching_up,
    };

    evidence.confirmed_refused()
        && has_left
        && evidence.is_metadata_recent
        && !evidence.has_started()
}

/// Returns whether a broker that leads partitions is unreachable, while it is not yet known whether
/// it still follows the metadata log. A crash usually gets this finding first.
///
/// The broker may be alive, and only cut off from its clients. The metadata log can take a second
/// to show that, and clients would wait meanwhile. So this finding already leads to a failover
/// (decision 3). If the broker is alive, it keeps its replicas and is back in the ISRs within 2 s
/// (decision 4).
///
/// The rule does not match if the majority depends on nodes whose connections are accepted and then
/// closed. A broker at its connection limit does that too, and still serves its clients. In that
/// case, detection waits for the metadata log.
fn is_leader_unreachable(evidence: &BrokerEvidence) -> bool {
    evidence.confirmed_unreachable()
        && !evidence.votes.needs_second_sign()
        && evidence.load.partitions_led > 0
        && !evidence.catch_up.state.is_lagging()
        && !evidence.is_caught_up
}

fn is_crashed(evidence: &BrokerEvidence) -> bool {
    evidence.confirmed_unreachable()
        && evidence.votes.mostly_refused()
        && evidence.catch_up.state.is_lagging()
}

fn is_unresponsive(evidence: &BrokerEvidence) -> bool {
    evidence.confirmed_unreachable()
        && !evidence.votes.mostly_refused()
        && evidence.catch_up.state.is_lagging()
}

/// Returns whether the nodes cannot reach the broker although it follows the metadata log.
///
/// A broker that was fenced or has lagged may be starting instead. So it must have fetched two
/// metadata records in time: from then on, [`is_recovering`] recognizes a start.
fn is_client_listener_unreachable(evidence: &BrokerEvidence) -> bool {
    evidence.confirmed_unreachable()
        && evidence.is_caught_up
        && !(evidence.was_fenced_or_lagging() && evidence.catch_up.caught_up_records < 2)
}

/// Returns whether the broker responds to the nodes, but is far behind in the metadata log.
fn is_metadata_lagging(evidence: &BrokerEvidence) -> bool {
    // `Fenced` counts too, because Kafka fences a broker that is cut off from the controllers after
    // its session timeout. A broker that is starting is fenced as well, but does not respond yet.
    let registered = matches!(
        evidence.broker_state,
        BrokerState::Active | BrokerState::Fenced | BrokerState::Unknown
    );
    evidence.votes.is_reachable_for_majority() && evidence.is_far_behind() && registered
}

fn is_unregistered_but_running(evidence: &BrokerEvidence) -> bool {
    evidence.votes.is_reachable_for_majority() && evidence.broker_state == BrokerState::Unregistered
}

fn has_conflicting_views(evidence: &BrokerEvidence) -> bool {
    evidence.votes.unreachable > 0
        && evidence.votes.contradicting > 0
        && evidence.votes.unreachable_for >= INCONCLUSIVE_AFTER
}

/// Returns whether the nodes cannot judge the broker. Either a node has seen it as unreachable for
/// [`INCONCLUSIVE_AFTER`], and no earlier rule matches. Or a majority has no vote, because these
/// nodes cannot observe the broker or are in poor health themselves.
fn is_unknown(evidence: &BrokerEvidence) -> bool {
    let unreachable_for_long =
        evidence.votes.unreachable > 0 && evidence.votes.unreachable_for >= INCONCLUSIVE_AFTER;
    unreachable_for_long
        || evidence.votes.unavailable + evidence.votes.abstaining >= evidence.votes.needed
}

impl BrokerEvidence {
    /// Returns whether a majority of the nodes cannot reach the broker, and no node contradicts. If
    /// the broker refuses connections, the metadata must also be new enough to show a controlled
    /// shutdown.
    ///
    /// Metadata from before the refusals can show a broker as a leader although it has handed over
    /// its partitions. Tanist would then plan a failover for an ordinary restart. So it waits for
    /// newer metadata, but only for [`INCONCLUSIVE_AFTER`], so that a crash is still handled. If
    /// that gives a needless plan, the partitions that have moved are skipped, because Tanist reads
    /// them again before it sends a step.
    fn confirmed_unreachable(&self) -> bool {
        self.votes.confirmed_unreachable()
            && (!self.votes.mostly_refused() || self.is_metadata_recent)
    }

    /// Returns whether the broker is fenced, or has lagged in the metadata log at any time since it
    /// became unreachable.
    fn was_fenced_or_lagging(&self) -> bool {
        self.broker_state == BrokerState::Fenced || self.catch_up.lagged_since_unreachable
    }

    /// Returns whether the broker lacks at least [`LAG_RECORDS_MIN`] records of the metadata log,
    /// or is missing from the `DescribeQuorum` response.
    fn is_far_behind(&self) -> bool {
        // If connections are accepted and then closed, the broker may run behind a proxy that
        // points to an old address. A short lag must not make that broker look crashed: an election
        // writes many metadata records at once, and a busy broker lacks them for a moment.
        if self.votes.needs_second_sign() && self.stalled_for < REPLICATED_WITHIN {
            return false;
        }

        match self.catch_up.state {
            MetadataLagState::Lagging(records) => records >= LAG_RECORDS_MIN,
            MetadataLagState::Missing => true,
            MetadataLagState::Unknown | MetadataLagState::CaughtUp => false,
        }
    }

    /// Returns whether an unreachable broker has finished its start: it is active, follows the
    /// metadata log, and has had time to open its client ports since Kafka unfenced it.
    fn has_started(&self) -> bool {
        self.broker_state == BrokerState::Active
            && !self.is_just_unfenced
            && self.catch_up.state == MetadataLagState::CaughtUp
            && self.catch_up.caught_up_records >= RUNNING_RECORDS_MIN
            && self.votes.unreachable_for >= FENCED_WITHIN
    }

    /// Returns whether a broker that still refuses connections has just restarted: Kafka has
    /// unfenced it, and it is in ISRs again but leads nothing.
    ///
    /// Late metadata can look like an unfencing: one broker reports a dead broker as fenced, and
    /// then another still reports it as active. So the broker must also not be far behind in the
    /// metadata log.
    fn has_just_restarted(&self) -> bool {
        self.confirmed_refused()
            && !self.is_far_behind()
            && self.is_just_unfenced
            && self.load.partitions_led == 0
            && self.load.shared_isrs > 0
            && self.votes.unreachable_for >= KAFKA_FENCE_DELAY_MIN
    }

    /// Returns whether a majority of the nodes sees this kind of gray failure on an active broker.
    ///
    /// Each node has judged the evidence itself (`tracker/gray_failures` in the crate `observe`). A
    /// broker that Kafka has fenced leads nothing and is in no ISR, so it needs no failover.
    fn shows(&self, kind: FindingKind) -> bool {
        self.gray_failure.is_some_and(|(seen, _)| seen == kind)
            && self.broker_state == BrokerState::Active
    }

    fn confirmed_refused(&self) -> bool {
        self.votes.confirmed_unreachable() && self.votes.mostly_refused()
    }
}

/// Returns a finding for each broker that has a problem, in the order of broker IDs.
///
/// The function examines the brokers in the metadata, and those with an open outage. The evidence
/// is the nodes' votes, the broker's progress in the metadata log, and its leaderships and ISRs. A
/// node has no vote if its report is older than `report_age_max`, or if the node is in poor health.
///
/// A finding is not always a failure: it can also say that a broker has shut down or is starting,
/// or that the nodes disagree. A broker with an open outage keeps a finding until a majority sees
/// it as healthy, so use [`BrokerHealth::fails_as`] to learn whether it fails now.
///
/// A broker without a finding is not always healthy: during the first second of a failure, the
/// evidence may match no rule yet. Use [`BrokerHealth::contact`] to learn whether it works.
pub fn detect(snapshot: &Snapshot, policy: &Policy) -> Vec<Finding> {
    ClusterHealth::judge(snapshot, policy).findings()
}

/// Returns the partitions that `leader` leads as the only member of the ISR, although at least two
/// of their replicas are on active brokers.
pub fn led_alone(
    leader: BrokerId,
    metadata: &ClusterMetadata,
) -> impl Iterator<Item = (&PartitionId, &Partition)> {
    metadata.partitions.iter().filter(move |(_, partition)| {
        let running = partition
            .replicas
            .iter()
            .filter(|replica| metadata.is_active(**replica));
        partition.leader == Some(leader) && partition.isr.len() == 1 && running.count() > 1
    })
}

/// Returns `true` if a broker that already has a recorded outage now has a new failure.
///
/// Either the broker has responded in between, or its process has started or ended while the nodes
/// could not reach it.
///
/// Tanist limits what it does for one failure: it stops after three failed plans (decision 6), and
/// takes the broker out of the ISRs only once (decision 3). A new failure resets both limits. If
/// the old failure counted as new, they would never stop Tanist. So a response counts only if its
/// request was sent more than `WORKED_AGAIN_MIN` after the failure.
fn has_failed_again(
    broker: BrokerId,
    evidence: &BrokerEvidence,
    snapshot: &Snapshot,
    policy: &Policy,
) -> bool {
    let Some(outage) = snapshot.outage(broker) else {
        return false;
    };

    let failed_ago = snapshot.taken_at.since(outage.failed_at);

    // A gray failure is new if its signs began well after the recorded failure, and that failure
    // has had a plan. Before the first plan, the outage only gets another kind of finding.
    if let Some((kind, lasts)) = evidence.gray_failure {
        let is_new = lasts.saturating_add(WORKED_AGAIN_MIN) < failed_ago;
        // A silent leader can respond again before it is replaced, and then show an older failure.
        let was_hidden = !outage.cause.is_gray() && evidence.load.partitions_led > 0;
        return outage.has_had_plan() && (is_new || was_hidden) && evidence.shows(kind);
    }

    // The outage began as a gray failure, and the broker may be unreachable by now. A broker whose
    // disk hangs soon stops responding, so this is the same failure. It counts as new only if the
    // broker leads partitions or shares ISRs although the outage has had a plan.
    if outage.cause.is_gray() {
        let is_needed = evidence.load.partitions_led > 0 || evidence.load.shared_isrs > 0;
        return outage.has_had_plan() && is_needed && evidence.confirmed_unreachable();
    }
    if !outage.cause.has_stopped() {
        return false;
    }

    let last_response = votes::last_success_sent_ago(broker, snapshot, policy);
    let has_responded =
        last_response.is_some_and(|ago| ago.saturating_add(WORKED_AGAIN_MIN) < failed_ago);

    let runs_without_clients = evidence.has_started() && is_client_listener_unreachable(evidence);
    let has_changed = match outage.cause {
        FindingKind::BrokerCrashed
        | FindingKind::BrokerShutDown
        | FindingKind::BrokerRecovering => runs_without_clients,
        // A broker whose disk hangs can be silent and still follow the metadata log. So only
        // refused connections count as a sign of a new process here.
        FindingKind::BrokerUnresponsive => runs_without_clients && evidence.votes.mostly_refused(),
        FindingKind::ClientListenerUnreachable => evidence.is_far_behind(),
        _ => false,
    };

    (has_responded || has_changed) && evidence.votes.confirmed_unreachable()
}

/// Returns the kind of failure to show to people for a broker with an outage. The outage keeps its
/// `recorded` kind, but what is wrong with the broker may have changed since.
pub fn current_kind(
    broker: BrokerId,
    recorded: FindingKind,
    health: &BrokerHealth,
    snapshot: &Snapshot,
) -> FindingKind {
    let Some(finding) = &health.finding else {
        // A suspected broker has no finding, but its followers may still be cut off from it. Do not
        // say so after `WritesStuck`, because Tanist never found the cause of those stuck writes.
        if snapshot.may_lead(broker).is_suspected() && recorded != FindingKind::WritesStuck {
            return FindingKind::FollowersCutOff;
        }

        return recorded;
    };

    match finding.kind {
        FindingKind::MetadataLagging | FindingKind::UnregisteredButRunning => finding.kind,
        kind if kind.is_gray() => kind,
        // After a crash, connections are refused. If they only time out now, the process runs
        // again, and may only be slow.
        FindingKind::BrokerCrashed
            if any_node_sees(finding, Reachability::TimedOut)
                && !any_node_sees(finding, Reachability::Refused)
                && !any_node_sees(finding, Reachability::Closed) =>
        {
            FindingKind::BrokerUnresponsive
        }
        _ => recorded,
    }
}

fn any_node_sees(finding: &Finding, reachability: Reachability) -> bool {
    finding
        .votes
        .values()
        .any(|vote| vote.reachability == Some(reachability))
}

fn classify(
    broker: BrokerId,
    outage: Option<&BrokerOutage>,
    evidence: &BrokerEvidence,
    unreachable_brokers: u32,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<Finding> {
    let kind = finding_kind(outage, evidence)?;

    let listener = if kind == FindingKind::ClientListenerUnreachable {
        votes::broker_observations(broker, snapshot, policy)
            .find(|observation| observation.reachability.is_unreachable())
            .map(|observation| observation.listener.clone())
    } else {
        None
    };

    Some(Finding {
        kind,
        broker,
        listener,
        votes: votes::votes_on(broker, evidence.votes.unreachable_for, snapshot, policy).collect(),
        catch_up: evidence.catch_up,
        client_traffic: evidence.client_traffic,
        partitions_led: evidence.load.partitions_led,
        unreachable_brokers,
        unreachable_for: match evidence.gray_failure {
            Some((seen, lasts)) if seen == kind => lasts,
            _ => evidence.votes.unreachable_for,
        },
    })
}

fn broker_evidence(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> BrokerEvidence {
    let votes = votes::count_votes(broker, snapshot, policy);
    // Equal ages are enough: the metadata is requested as soon as the second connection is refused.
    let is_metadata_recent = snapshot.metadata_age <= votes.unreachable_for
        || votes.unreachable_for >= INCONCLUSIVE_AFTER;
    let catch_up = votes::catch_up(broker, snapshot, policy);

    // A node that has started after the broker stopped knows nothing about how it stopped.
    let witnesses: Vec<_> = votes::broker_observations(broker, snapshot, policy)
        .filter(|seen| seen.silent_for.is_some() || seen.failed_while_active)
        .collect();
    let failed_while_active = witnesses
        .iter()
        .filter(|seen| seen.failed_while_active)
        .count();

    BrokerEvidence {
        is_metadata_recent,
        is_caught_up: votes::caught_up_since_failure(&catch_up, broker, snapshot, policy),
        catch_up,
        stalled_for: votes::broker_observations(broker, snapshot, policy)
            .map(|seen| seen.metadata_lag.stalled_for)
            .max()
            .unwrap_or_default(),
        client_traffic: votes::client_traffic(broker, snapshot, policy),
        load: snapshot.loads.get(&broker).copied().unwrap_or_default(),
        broker_state: snapshot
            .metadata
            .brokers
            .get(&broker)
            .map_or(BrokerState::Unknown, |known| known.state),
        is_just_unfenced: snapshot.just_unfenced.contains(&broker),
        gray_failure: votes::gray_failure(broker, snapshot, policy),
        was_catching_up: votes::majority_sees(broker, snapshot, policy, |seen| seen.is_catching_up),
        failed_while_active: 2 * failed_while_active > witnesses.len(),
        has_witness: !witnesses.is_empty(),
        votes,
    }
}

/// Returns the kind of a broker's finding, from the rules and from its recorded outage. `None` if
/// the broker gets no finding.
///
/// During an outage, the kind stays the same until the broker is healthy or [fails
/// again](has_failed_again), unless the evidence becomes more precise. For example, a failed broker
/// that Tanist has taken out of every ISR must not look as if it had completed a controlled
/// shutdown.
fn finding_kind(outage: Option<&BrokerOutage>, evidence: &BrokerEvidence) -> Option<FindingKind> {
    let can_be_shut_down = may_be_shutdown(outage, evidence);
    let found = FINDING_RULES
        .iter()
        .filter(|rule| can_be_shut_down || rule.kind != FindingKind::BrokerShutDown)
        .find(|rule| (rule.matches)(evidence))
        .map(|rule| rule.kind);

    // After Kafka has fenced it, a broker that has crashed looks like one that was shut down. If no
    // node has seen it stop, the finding says only what is known.
    let is_undiagnosed = outage.is_none_or(|outage| outage.cause == FindingKind::LeaderUnreachable);
    if is_undiagnosed && !evidence.has_witness && is_shut_down(evidence) && !is_recovering(evidence)
    {
        return Some(FindingKind::LeaderUnreachable);
    }
    let Some(outage) = outage else {
        return found;
    };

    // A stalled disk keeps its diagnosis while the broker lags in the metadata log. The nodes
    // recognize a stalled disk by busy partition logs that stop growing, and that sign gets lost:
    // these logs stand still after the failover in any case, and a Tanist node that has restarted
    // has never seen them grow.
    if found == Some(FindingKind::MetadataLagging) && outage.cause == FindingKind::DiskStalled {
        return Some(FindingKind::DiskStalled);
    }

    // A broker that a majority reaches is judged by the rules alone. The exception is a broker that
    // has lagged in the metadata log and is fenced: it is not healthy until Kafka has unfenced it,
    // even if it no longer lags.
    let is_still_fenced = outage.cause == FindingKind::MetadataLagging
        && evidence.broker_state == BrokerState::Fenced;
    if evidence.votes.is_reachable_for_majority() && !is_still_fenced {
        return found;
    }

    match (outage.cause, found) {
        (_, Some(FindingKind::BrokerRecovering)) => found,
        // A controlled shutdown does not turn into a failure. Older metadata may still list the
        // broker in ISRs, but it cannot have rejoined one before it restarts.
        (
            FindingKind::BrokerShutDown,
            Some(FindingKind::BrokerCrashed | FindingKind::BrokerUnresponsive),
        ) => Some(outage.cause),
        // Kafka does not fence a crashed broker this soon. So a broker that has already left all
        // ISRs was shut down, and only old metadata made it look crashed.
        (FindingKind::BrokerCrashed, Some(FindingKind::BrokerShutDown))
            if evidence.votes.unreachable_for < KAFKA_FENCE_DELAY_MIN =>
        {
            found
        }
        // A restarted broker can be back in the ISRs before a node has tried to connect again. It
        // then seems to refuse connections, but it is starting.
        (
            FindingKind::BrokerCrashed
            | FindingKind::BrokerUnresponsive
            | FindingKind::BrokerRecovering,
            _,
        ) if evidence.has_just_restarted() => Some(FindingKind::BrokerRecovering),
        (FindingKind::BrokerCrashed | FindingKind::BrokerUnresponsive, _) => Some(outage.cause),
        // A starting broker that is late with one metadata record matches the rule for a shutdown,
        // because it is in no ISR yet. It counts as starting until it is far behind.
        (FindingKind::BrokerRecovering, Some(FindingKind::BrokerShutDown))
            if !evidence.is_far_behind() =>
        {
            Some(outage.cause)
        }
        // A broker that only clients could not reach counts as crashed or frozen only when it is
        // far behind in the metadata log. A short pause also makes it miss a record.
        (
            FindingKind::ClientListenerUnreachable,
            Some(FindingKind::BrokerCrashed | FindingKind::BrokerUnresponsive),
        ) if evidence.is_far_behind() => found,
        (FindingKind::ClientListenerUnreachable, _) => Some(outage.cause),
        // The nodes disagree, cannot judge the broker, or no rule matches. None of that is news
        // about the broker, so the outage keeps its kind.
        (_, Some(FindingKind::ConflictingViews | FindingKind::Unknown) | None) => {
            Some(outage.cause)
        }
        (_, Some(_)) => found,
    }
}

/// Returns whether a broker's absence from all ISRs may be read as a controlled shutdown.
///
/// A failed broker leaves the ISRs too: Tanist's own plan takes it out, or Kafka fences it after a
/// while. Kafka can do so before the nodes judge the broker, for example while they abstain or
/// during a maintenance.
fn may_be_shutdown(outage: Option<&BrokerOutage>, evidence: &BrokerEvidence) -> bool {
    if outage.is_some_and(BrokerOutage::has_had_plan) {
        return false;
    }

    match outage.map(|outage| outage.cause) {
        None | Some(FindingKind::Unknown | FindingKind::ConflictingViews) => {
            !evidence.failed_while_active
        }
        Some(FindingKind::LeaderUnreachable) => {
            evidence.votes.unreachable_for < KAFKA_FENCE_DELAY_MIN
        }
        Some(_) => true,
    }
}
