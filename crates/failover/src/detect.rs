//! Detection: finds out from a snapshot what is wrong with each broker.
//!
//! Each decision round judges every broker once, into a [`BrokerHealth`].
//!
//! The first matching rule in `FINDING_RULES` names the finding. If a broker seems unreachable but
//! no rule matches yet, for example because there is no majority or no fresh metadata, there is no
//! finding until [`INCONCLUSIVE_AFTER`] has passed.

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

/// What a snapshot says about one broker. The rules read nothing else.
struct BrokerEvidence {
    votes: VoteCount,
    catch_up: CatchUpResult,
    /// Whether the broker has fetched a metadata record since a majority saw it as unreachable.
    is_caught_up: bool,
    /// For how long it has fetched no metadata record, according to the node that has seen most.
    stalled_for: Duration,
    client_traffic: ClientTraffic,
    load: BrokerLoad,
    broker_state: BrokerState,
    /// Whether the metadata is newer than the failure, so that it would show a controlled shutdown.
    /// Also `true` once [`INCONCLUSIVE_AFTER`] has passed.
    is_metadata_recent: bool,
    /// Whether it was in no ISR that it could have given up.
    was_catching_up: bool,
    /// Whether a majority has seen it fail before Kafka fenced it.
    failed_while_active: bool,
    is_just_unfenced: bool,
    /// What a majority sees although the broker responds, and for how long.
    gray_failure: Option<(FindingKind, Duration)>,
}

/// A broker that has fetched this many metadata records in time has run for some seconds.
const RUNNING_RECORDS_MIN: u32 = 6;

/// A broker that responded this long after a failure had worked again. Shortly after a failure,
/// some nodes may still get responses.
const WORKED_AGAIN_MIN: Duration = Duration::from_secs(3);

/// How many records a broker that still responds must lag behind. Kafka writes at least two a
/// second.
const LAG_RECORDS_MIN: u64 = 4;

/// After this time, Tanist reports that its nodes disagree about a broker or cannot judge it.
const INCONCLUSIVE_AFTER: Duration = Duration::from_secs(1);

struct FindingRule {
    kind: FindingKind,
    matches: fn(&BrokerEvidence) -> bool,
}

/// The rules, in the order in which they are tried.
///
/// A broker that is starting or has shut down refuses connections too, so it can also match the
/// rule of a failure. Its rules come first, or a rolling restart would look like a series of
/// failures. The two rules that only report doubt come last.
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

/// The broker refuses connections, but follows the metadata log again after it lagged or was
/// fenced: it is starting.
fn is_recovering(evidence: &BrokerEvidence) -> bool {
    // A broker at its connection limit looks the same after a short pause.
    let serves_clients = evidence.votes.needs_second_sign()
        && matches!(evidence.client_traffic, ClientTraffic::Active(_));

    evidence.confirmed_refused()
        && !serves_clients
        && evidence.was_fenced_or_lagging()
        && evidence.catch_up.state == MetadataLagState::CaughtUp
        && evidence.catch_up.caught_up_records >= 2
        && !evidence.has_started()
}

/// The broker refuses connections, but it had given up all its leaderships and ISR memberships
/// before.
///
/// A broker without replicas has nothing to give up. But a controlled shutdown fences it at once,
/// and a crash only seconds later.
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

/// A leader is unreachable, and it is not yet known whether it still follows the metadata log.
///
/// The broker may be alive, and only cut off from its clients. The metadata log can take a second
/// to show that, and clients would wait meanwhile. So this finding already leads to a failover
/// (decision 3). If the broker is alive, it keeps its replicas and is back in the ISRs within 2 s
/// (decision 4).
///
/// Connections that are accepted and closed are not enough, because a broker at its connection
/// limit still serves its clients. The finding then waits for the metadata log.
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

/// A broker that was away and has fetched only one record may still be starting. The second record
/// tells.
fn is_client_listener_unreachable(evidence: &BrokerEvidence) -> bool {
    evidence.confirmed_unreachable()
        && evidence.is_caught_up
        && !(evidence.was_fenced_or_lagging() && evidence.catch_up.caught_up_records < 2)
}

/// The broker responds, but does not follow the metadata log.
fn is_metadata_lagging(evidence: &BrokerEvidence) -> bool {
    // Kafka fences such a broker after its session timeout. A broker that is starting does not
    // respond yet.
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

/// Some nodes see the broker as unreachable, and no other rule has matched in time. Or a majority
/// cannot judge the broker, because the nodes cannot observe it or are in poor health.
fn is_unknown(evidence: &BrokerEvidence) -> bool {
    let unreachable_for_long =
        evidence.votes.unreachable > 0 && evidence.votes.unreachable_for >= INCONCLUSIVE_AFTER;
    unreachable_for_long
        || evidence.votes.unavailable + evidence.votes.abstaining >= evidence.votes.needed
}

impl BrokerEvidence {
    /// If connections are refused, the metadata must be new enough to show a controlled shutdown.
    ///
    /// Metadata from before the refusals can show a broker as a leader although it has handed over
    /// its partitions. Tanist would then plan a failover for an ordinary restart. It waits for
    /// newer metadata, but only until [`INCONCLUSIVE_AFTER`], so that a crash is still handled. A
    /// needless plan skips the partitions that have moved, because the actuator reads them again.
    fn confirmed_unreachable(&self) -> bool {
        self.votes.confirmed_unreachable()
            && (!self.votes.mostly_refused() || self.is_metadata_recent)
    }

    /// Whether the broker was fenced, or lagged at any time since it became unreachable.
    fn was_fenced_or_lagging(&self) -> bool {
        self.broker_state == BrokerState::Fenced || self.catch_up.lagged_since_unreachable
    }

    fn is_far_behind(&self) -> bool {
        // An election writes many records at once, and a busy broker lacks them for a moment. That
        // must not turn a proxy with an old target into a crash.
        if self.votes.needs_second_sign() && self.stalled_for < REPLICATED_WITHIN {
            return false;
        }

        match self.catch_up.state {
            MetadataLagState::Lagging(records) => records >= LAG_RECORDS_MIN,
            MetadataLagState::Missing => true,
            MetadataLagState::Unknown | MetadataLagState::CaughtUp => false,
        }
    }

    /// Whether an unreachable broker runs, and has had time to open its client ports since Kafka
    /// has unfenced it.
    fn has_started(&self) -> bool {
        self.broker_state == BrokerState::Active
            && !self.is_just_unfenced
            && self.catch_up.state == MetadataLagState::CaughtUp
            && self.catch_up.caught_up_records >= RUNNING_RECORDS_MIN
            && self.votes.unreachable_for >= FENCED_WITHIN
    }

    /// Whether Kafka has unfenced a follower while it refused connections.
    ///
    /// A broker with late metadata still shows a dead one as active after another has shown its fence.
    /// So the metadata log must show life too.
    fn has_just_restarted(&self) -> bool {
        self.confirmed_refused()
            && !self.is_far_behind()
            && self.is_just_unfenced
            && self.load.partitions_led == 0
            && self.load.shared_isrs > 0
            && self.votes.unreachable_for >= KAFKA_FENCE_DELAY_MIN
    }

    /// Each node has judged the evidence of a gray failure itself (`tracker/gray_failures`). A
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
/// It examines the brokers in the metadata, and those with an open outage. The evidence is the
/// nodes' votes, the broker's progress in the metadata log, and its leaderships and ISRs. A node
/// has no vote if its report is older than `report_age_max`, or if it is in poor health.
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

/// Returns the partitions whose ISR is only this leader, although other replicas run.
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

/// Returns `true` if the broker of an outage fails for a new reason.
///
/// Either it has responded in between, or its process has started or ended while the nodes could
/// not reach it. A new failure gets new attempts (decision 6), and Tanist may take the broker out
/// of the ISRs again (decision 3). If the old failure counted as new, these limits would never stop
/// Tanist. So a response counts only if its request was sent more than `WORKED_AGAIN_MIN` after the
/// failure.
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

    // Before the first plan, the outage just gets another name.
    if let Some((kind, lasts)) = evidence.gray_failure {
        let is_new = lasts.saturating_add(WORKED_AGAIN_MIN) < failed_ago;
        return outage.has_had_plan() && is_new && evidence.shows(kind);
    }

    // A broker whose disk hangs soon stops responding, too. That is the same failure, unless
    // partitions wait for it again.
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
        // If only its disk hangs, a silent broker follows the metadata log too.
        FindingKind::BrokerUnresponsive => runs_without_clients && evidence.votes.mostly_refused(),
        FindingKind::ClientListenerUnreachable => evidence.is_far_behind(),
        _ => false,
    };

    (has_responded || has_changed) && evidence.votes.confirmed_unreachable()
}

/// Returns what is wrong with the broker of an outage now. The outage itself keeps the name of
/// the failure that began it.
pub fn current_kind(
    broker: BrokerId,
    recorded: FindingKind,
    health: &BrokerHealth,
    snapshot: &Snapshot,
) -> FindingKind {
    let Some(finding) = &health.finding else {
        // After stuck writes, the suspicion would name a cause that Tanist has never found.
        if snapshot.may_lead(broker).is_suspected() && recorded != FindingKind::WritesStuck {
            return FindingKind::FollowersCutOff;
        }

        return recorded;
    };

    match finding.kind {
        FindingKind::MetadataLagging | FindingKind::UnregisteredButRunning => finding.kind,
        kind if kind.is_gray() => kind,
        // A process that has ended refuses connections. This one runs again, and may only be slow.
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
        failed_while_active: votes::majority_sees(broker, snapshot, policy, |seen| {
            seen.failed_while_active
        }),
        votes,
    }
}

/// Returns the name of the finding.
///
/// A failure keeps its name until the broker is healthy or [fails again](has_failed_again), unless
/// more becomes known. After Tanist has taken a broker out of every ISR, this must not look like a
/// controlled shutdown.
fn finding_kind(outage: Option<&BrokerOutage>, evidence: &BrokerEvidence) -> Option<FindingKind> {
    let can_be_shut_down = may_be_shutdown(outage, evidence);
    let found = FINDING_RULES
        .iter()
        .filter(|rule| can_be_shut_down || rule.kind != FindingKind::BrokerShutDown)
        .find(|rule| (rule.matches)(evidence))
        .map(|rule| rule.kind);
    let Some(outage) = outage else {
        return found;
    };

    // Its logs stand still after the failover in any case, and a node that has restarted has never
    // seen them grow.
    if found == Some(FindingKind::MetadataLagging) && outage.cause == FindingKind::DiskStalled {
        return Some(FindingKind::DiskStalled);
    }

    // A lagging broker that Kafka has fenced is not healthy until Kafka has unfenced it, even if it
    // no longer lags.
    let is_still_fenced = outage.cause == FindingKind::MetadataLagging
        && evidence.broker_state == BrokerState::Fenced;
    if evidence.votes.is_reachable_for_majority() && !is_still_fenced {
        return found;
    }

    match (outage.cause, found) {
        (_, Some(FindingKind::BrokerRecovering)) => found,
        // Older metadata may still list the broker in ISRs. After a controlled shutdown, it cannot
        // rejoin one before it restarts.
        (
            FindingKind::BrokerShutDown,
            Some(FindingKind::BrokerCrashed | FindingKind::BrokerUnresponsive),
        ) => Some(outage.cause),
        (FindingKind::BrokerCrashed, Some(FindingKind::BrokerShutDown))
            if evidence.votes.unreachable_for < KAFKA_FENCE_DELAY_MIN =>
        {
            found
        }
        // A new process can be back in the ISRs before a node has tried to connect again.
        (
            FindingKind::BrokerCrashed
            | FindingKind::BrokerUnresponsive
            | FindingKind::BrokerRecovering,
            _,
        ) if evidence.has_just_restarted() => Some(FindingKind::BrokerRecovering),
        (FindingKind::BrokerCrashed | FindingKind::BrokerUnresponsive, _) => Some(outage.cause),
        // A broker that is starting is in no ISR either, and can be late with a metadata record.
        (FindingKind::BrokerRecovering, Some(FindingKind::BrokerShutDown))
            if !evidence.is_far_behind() =>
        {
            Some(outage.cause)
        }
        // A short pause also makes a broker miss a metadata record.
        (
            FindingKind::ClientListenerUnreachable,
            Some(FindingKind::BrokerCrashed | FindingKind::BrokerUnresponsive),
        ) if evidence.is_far_behind() => found,
        (FindingKind::ClientListenerUnreachable, _) => Some(outage.cause),
        // Less is known than before, which says nothing new about the broker.
        (_, Some(FindingKind::ConflictingViews | FindingKind::Unknown) | None) => {
            Some(outage.cause)
        }
        (_, Some(_)) => found,
    }
}

/// Returns whether a broker that is in no ISR can have left them by a controlled shutdown.
///
/// Kafka fences a dead broker after a while, which removes it from all ISRs too. That can happen
/// before the nodes judge it, for example while they abstain or during a maintenance.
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
