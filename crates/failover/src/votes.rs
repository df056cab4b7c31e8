//! Each node's vote on a broker, and the result of all votes.
//!
//! Only fresh reports count. A node contradicts a failure only if it got a response to a request
//! that it sent after the failure began. A majority is more than half of all nodes. To act, the
//! guard also needs at least two votes.

use std::time::Duration;

use super::policy::{Limits, Policy};
use super::timing::FENCED_WITHIN;
use tanist_model::basics::exact::Minus;
use tanist_model::basics::ids::{BrokerId, NodeId};
use tanist_model::failover::finding::{Ballot, CatchUpResult, Vote};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::{
    BrokerObservation, ClientTraffic, MetadataLag, MetadataLagState, ProbeError, Reachability,
};
use tanist_model::failover::snapshot::{ReceivedReport, Snapshot};
use tanist_model::kafka::authentication::AuthenticationFailure;

/// A broker counts as one that keeps pausing if it has had this many long pauses within some
/// minutes. It will then probably pause again.
const LONG_PAUSES_MIN: u32 = 3;

#[derive(Debug, Clone, Copy)]
pub struct VoteCount {
    pub(super) unreachable: usize,
    pub(super) refused: usize,
    /// How many of the `refused` nodes had their connections accepted and then closed.
    closed: usize,
    /// Nodes that still get responses.
    pub(super) contradicting: usize,
    /// Nodes that see the broker as healthy.
    pub(super) reachable: usize,
    /// Nodes that see the broker as healthy, plus nodes that get responses again but wait until the
    /// broker is stable.
    pub(super) responded: usize,
    /// Nodes that tried but cannot observe the broker.
    pub(super) unavailable: usize,
    pub(super) abstaining: usize,
    pub(super) needed: usize,
    /// Time since the first node saw the broker as unreachable. Zero if no node does.
    pub unreachable_for: Duration,
}

impl VoteCount {
    pub fn is_unreachable_for_majority(&self) -> bool {
        self.unreachable >= self.needed
    }

    /// Returns `true` if a majority reports the broker as unreachable and no node contradicts.
    pub(super) fn confirmed_unreachable(&self) -> bool {
        self.is_unreachable_for_majority() && self.contradicting == 0
    }

    /// Returns `true` if more than half of the nodes that cannot reach the broker were refused. In
    /// a tie, the broker counts as silent, which is the weaker evidence.
    pub(super) fn mostly_refused(&self) -> bool {
        2 * self.refused > self.unreachable
    }

    /// Returns `true` if nothing but missing responses speaks against the broker, as during a
    /// pause.
    pub fn is_only_silent(&self) -> bool {
        self.is_unreachable_for_majority() && !self.mostly_refused()
    }

    /// Returns `true` if the nodes that cannot reach the broker are a majority only with those that
    /// see [`Reachability::Closed`]. A proxy can close connections too, so a second sign is needed.
    pub(super) fn needs_second_sign(&self) -> bool {
        self.closed > 0 && self.unreachable.minus(self.closed) < self.needed
    }

    pub(super) fn is_reachable_for_majority(&self) -> bool {
        self.reachable >= self.needed
    }

    /// Returns `true` if a majority gets responses, even if the broker has only just returned.
    pub fn responds_to_majority(&self) -> bool {
        self.responded >= self.needed
    }

    fn count(&mut self, vote: &Vote) {
        match vote.ballot {
            Ballot::NoVote | Ballot::NoReport => return,
            Ballot::Abstained => {
                self.abstaining += 1;
                return;
            }
            Ballot::Unreachable => {
                self.unreachable += 1;
                if vote.reachability.is_some_and(Reachability::is_refused) {
                    self.refused += 1;
                }
                if vote.reachability == Some(Reachability::Closed) {
                    self.closed += 1;
                }
            }
            Ballot::Reachable => self.contradicting += 1,
            Ballot::Undecided | Ballot::Unavailable(ProbeError::NotTried) => {}
            Ballot::Unavailable(_) => self.unavailable += 1,
        }

        match vote.reachability {
            Some(Reachability::Reachable) => {
                self.reachable += 1;
                self.responded += 1;
            }
            Some(Reachability::Recovering) => self.responded += 1,
            _ => {}
        }
    }
}

fn votes_needed(snapshot: &Snapshot) -> usize {
    snapshot.voters.len() / 2 + 1
}

pub fn count_votes(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> VoteCount {
    let unreachable_for = unreachable_for(broker, snapshot, policy);
    let mut votes = VoteCount {
        unreachable: 0,
        refused: 0,
        closed: 0,
        contradicting: 0,
        reachable: 0,
        responded: 0,
        unavailable: 0,
        abstaining: 0,
        needed: votes_needed(snapshot),
        unreachable_for,
    };

    for (_, vote) in votes_on(broker, unreachable_for, snapshot, policy) {
        votes.count(&vote);
    }

    votes
}

fn unreachable_for(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> Duration {
    let mut longest = Duration::ZERO;
    for node in &snapshot.voters {
        if let Some(received) = snapshot.reports.get(node)
            && let Ok(observation) = counted_observation(broker, received, &policy.limits)
            && observation.reachability.is_unreachable()
        {
            longest = longest.max(observation.unchanged_for.saturating_add(received.age));
        }
    }
    longest
}

pub fn votes_on(
    broker: BrokerId,
    unreachable_for: Duration,
    snapshot: &Snapshot,
    policy: &Policy,
) -> impl Iterator<Item = (NodeId, Vote)> {
    snapshot.voters.iter().map(move |node| {
        let vote = vote_of(*node, broker, unreachable_for, snapshot, policy);
        (*node, vote)
    })
}

fn vote_of(
    node: NodeId,
    broker: BrokerId,
    unreachable_for: Duration,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Vote {
    let Some(received) = snapshot.reports.get(&node) else {
        return without_observation(Ballot::NoReport, Duration::ZERO);
    };

    match counted_observation(broker, received, &policy.limits) {
        Ok(observation) => Vote {
            ballot: ballot(observation, received.age, unreachable_for),
            age: received.age,
            reachability: Some(observation.reachability),
            unchanged_for: observation.unchanged_for,
            gray_failure: observation.gray_failure,
        },
        Err(ballot) => without_observation(ballot, received.age),
    }
}

fn without_observation(ballot: Ballot, age: Duration) -> Vote {
    Vote {
        ballot,
        age,
        reachability: None,
        unchanged_for: Duration::ZERO,
        gray_failure: None,
    }
}

/// Returns what a node has observed of a broker, or the ballot that says why no observation counts.
fn counted_observation<'a>(
    broker: BrokerId,
    received: &'a ReceivedReport,
    limits: &Limits,
) -> Result<&'a BrokerObservation, Ballot> {
    if received.age > limits.report_age_max {
        Err(Ballot::NoReport)
    } else if received.report.local_health >= limits.abstain_at_health_score {
        Err(Ballot::Abstained)
    } else if received.report.no_vote_on.contains(&broker) {
        Err(Ballot::NoVote)
    } else {
        received
            .report
            .brokers
            .get(&broker)
            .ok_or(Ballot::Unavailable(ProbeError::NotTried))
    }
}

fn ballot(observation: &BrokerObservation, age: Duration, unreachable_for: Duration) -> Ballot {
    let sent_after_failure = observation
        .last_success_sent_ago
        .is_some_and(|ago| ago.saturating_add(age) < unreachable_for);
    match observation.reachability {
        Reachability::Refused | Reachability::Closed | Reachability::TimedOut => {
            Ballot::Unreachable
        }
        Reachability::Unknown(error) => Ballot::Unavailable(error),
        Reachability::Reachable | Reachability::Late | Reachability::Recovering
            if sent_after_failure =>
        {
            Ballot::Reachable
        }
        Reachability::Reachable | Reachability::Late | Reachability::Recovering => {
            Ballot::Undecided
        }
    }
}

/// Returns `true` if the broker is only silent, and Kafka would still wait for it.
pub fn may_only_pause(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    count_votes(broker, snapshot, policy).is_only_silent()
        && is_newly_unreachable(broker, snapshot, policy)
}

/// Returns `true` if the broker is only silent, and has not been so for `act.replace_silent_after`.
/// Tanist then elects no other leader, but leaves that to Kafka (decision 11).
pub(super) fn is_left_to_kafka(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    if policy.wait_for_kafka().is_zero() || !count_votes(broker, snapshot, policy).is_only_silent()
    {
        return false;
    }

    // A node that has never had a response knows only since when it has missed one.
    let silences = broker_observations(broker, snapshot, policy)
        .filter(|seen| seen.reachability.is_unreachable())
        .map(|seen| seen.silent_for.unwrap_or(seen.unchanged_for));
    reached_by_majority(silences, snapshot)
        .is_some_and(|silence| silence < policy.act.replace_silent_after)
}

/// Returns `true` if a majority cannot reach the broker, and Kafka would still wait for it. A single
/// node may have lost it long before.
pub(super) fn is_newly_unreachable(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    is_unreachable_for_less_than(FENCED_WITHIN, broker, snapshot, policy)
}

/// Returns `true` if a majority cannot reach the broker, but has not failed to for this long.
pub(super) fn is_unreachable_for_less_than(
    time: Duration,
    broker: BrokerId,
    snapshot: &Snapshot,
    policy: &Policy,
) -> bool {
    let votes = count_votes(broker, snapshot, policy);
    let lost_long_ago = broker_observations(broker, snapshot, policy)
        .filter(|seen| seen.reachability.is_unreachable() && seen.unchanged_for >= time);
    votes.is_unreachable_for_majority() && lost_long_ago.count() < votes.needed
}

/// Returns how long ago a node sent the last request to which the broker has responded. `None` if
/// no node that counts has had a response.
pub fn last_success_sent_ago(
    broker: BrokerId,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<Duration> {
    broker_observations(broker, snapshot, policy)
        .filter_map(|observation| observation.last_success_sent_ago)
        .min()
}

/// Like [`last_success_sent_ago`], but only for nodes that still reach the broker, and including the
/// age of their reports.
pub(super) fn responded_ago(
    broker: BrokerId,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<Duration> {
    let times = snapshot.voters.iter().filter_map(|node| {
        let received = snapshot.reports.get(node)?;
        let seen = counted_observation(broker, received, &policy.limits).ok()?;
        let sent_ago = seen.last_success_sent_ago?.saturating_add(received.age);
        matches!(
            seen.reachability,
            Reachability::Reachable | Reachability::Late | Reachability::Recovering
        )
        .then_some(sent_ago)
    });
    times.min()
}

/// Returns the observations of a broker from all nodes that may vote on it and have a fresh report.
/// The trio leader's own comes first.
pub fn broker_observations<'a>(
    broker: BrokerId,
    snapshot: &'a Snapshot,
    policy: &'a Policy,
) -> impl Iterator<Item = &'a BrokerObservation> {
    let own = snapshot
        .voters
        .iter()
        .filter(|node| **node == snapshot.taken_by);
    let others = snapshot
        .voters
        .iter()
        .filter(|node| **node != snapshot.taken_by);
    own.chain(others).filter_map(move |node| {
        counted_observation(broker, snapshot.reports.get(node)?, &policy.limits).ok()
    })
}

/// Returns whether a broker follows the metadata log, as seen by the node that has counted the most
/// records.
///
/// While some nodes see the broker as unreachable, only those nodes are considered. Their counts of
/// metadata records start when the failure begins.
pub fn catch_up(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> CatchUpResult {
    let any_unreachable = broker_observations(broker, snapshot, policy)
        .any(|observation| observation.reachability.is_unreachable());

    let mut best = MetadataLag::default();
    let mut lagged_since_unreachable = false;
    for observation in broker_observations(broker, snapshot, policy) {
        if any_unreachable && !observation.reachability.is_unreachable() {
            continue;
        }

        let lag = observation.metadata_lag;
        lagged_since_unreachable |= lag.lagged_since_unreachable;
        if evidence_rank(&lag) > evidence_rank(&best) {
            best = lag;
        }
    }

    CatchUpResult {
        state: best.state,
        records_since_unreachable: best.records_since_unreachable,
        lagged_since_unreachable,
        // Records from before the failure say nothing about the broker now.
        caught_up_records: best.caught_up_records.min(best.records_since_unreachable),
    }
}

/// A known state ranks above an unknown one. After that, more counted records rank higher.
fn evidence_rank(lag: &MetadataLag) -> (bool, u32) {
    let is_known = lag.state != MetadataLagState::Unknown;
    (is_known, lag.records_since_unreachable)
}

/// Returns `true` if a broker lags in the metadata log, according to [`catch_up`] or to a majority.
pub(super) fn is_lagging(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    let lagging = broker_observations(broker, snapshot, policy)
        .filter(|observation| observation.metadata_lag.state.is_lagging())
        .count();
    lagging >= votes_needed(snapshot) || catch_up(broker, snapshot, policy).state.is_lagging()
}

/// Returns `true` if the broker has fetched a metadata record since a majority saw it as
/// unreachable.
///
/// A single node may have seen it as unreachable for much longer, while the broker still worked. If
/// no node counts records, the count in `catch_up` decides.
pub(super) fn caught_up_since_failure(
    catch_up: &CatchUpResult,
    broker: BrokerId,
    snapshot: &Snapshot,
    policy: &Policy,
) -> bool {
    let mut records: Vec<u32> = broker_observations(broker, snapshot, policy)
        .filter(|observation| observation.reachability.is_unreachable())
        .map(|own| own.metadata_lag)
        .filter(|metadata_lag| metadata_lag.state != MetadataLagState::Unknown)
        .map(|metadata_lag| metadata_lag.records_since_unreachable)
        .collect();
    records.sort_unstable_by(|a, b| b.cmp(a));

    let last_needed = votes_needed(snapshot).minus(1);
    let since = records
        .get(last_needed)
        .or(records.last())
        .copied()
        .unwrap_or(catch_up.records_since_unreachable);

    catch_up.state == MetadataLagState::CaughtUp && since > 0
}

/// Returns the gray failure that a majority sees, and for how long that majority has seen its
/// signs.
pub fn gray_failure(
    broker: BrokerId,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<(FindingKind, Duration)> {
    let seen: Vec<_> = broker_observations(broker, snapshot, policy)
        .filter_map(|own| own.gray_failure)
        .collect();

    for one in &seen {
        let times = seen
            .iter()
            .filter(|other| other.kind == one.kind)
            .map(|other| other.lasts);
        if let Some(lasts) = reached_by_majority(times, snapshot) {
            return Some((one.kind, lasts));
        }
    }
    None
}

/// Returns for how long a broker has responded to a majority without a failure or a long pause.
/// `None` if it does not now.
pub fn healthy_for(broker: BrokerId, snapshot: &Snapshot) -> Option<Duration> {
    let times = snapshot
        .reports
        .values()
        .filter_map(|received| received.report.brokers.get(&broker)?.healthy_for);
    reached_by_majority(times, snapshot)
}

pub(super) fn keeps_pausing(long_pauses: u32) -> bool {
    long_pauses >= LONG_PAUSES_MIN
}

/// Returns how many long pauses of the broker a majority has seen recently.
pub fn long_pauses(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> u32 {
    reached_by_majority(
        broker_observations(broker, snapshot, policy).map(|own| own.long_pauses),
        snapshot,
    )
    .unwrap_or(0)
}

/// Returns whether a majority has observed this sign of the broker.
pub(super) fn majority_sees(
    broker: BrokerId,
    snapshot: &Snapshot,
    policy: &Policy,
    sign: fn(&BrokerObservation) -> bool,
) -> bool {
    broker_observations(broker, snapshot, policy)
        .filter(|own| sign(own))
        .count()
        >= votes_needed(snapshot)
}

/// Returns how long the broker's responses take, if a majority finds them slow.
pub fn slow_responses(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> Option<Duration> {
    reached_by_majority(
        broker_observations(broker, snapshot, policy).filter_map(|own| own.slow_responses),
        snapshot,
    )
}

/// Returns whether a broker responds slowly, so that others should lead.
pub fn is_slower_than_most(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> bool {
    is_one_of_few(broker, snapshot, |broker| {
        slow_responses(broker, snapshot, policy).is_some()
    })
}

/// Returns whether a broker keeps replicating late, while most brokers do not. That delays its
/// failback. A failover ignores it: the failed leader may be the cause, and the scores already
/// include the lag in each partition.
pub fn fetches_later_than_most(broker: BrokerId, snapshot: &Snapshot) -> bool {
    is_one_of_few(broker, snapshot, |broker| {
        snapshot.late_followers.contains(&broker)
    })
}

/// Returns whether `broker` is slow, and at most half of all brokers are. If most brokers are slow,
/// none is treated as slow, because the remaining ones could not take their load.
fn is_one_of_few(
    broker: BrokerId,
    snapshot: &Snapshot,
    is_slow: impl Fn(BrokerId) -> bool,
) -> bool {
    let brokers = &snapshot.metadata.brokers;
    is_slow(broker) && 2 * brokers.keys().filter(|other| is_slow(**other)).count() <= brokers.len()
}

/// Returns the highest value that a majority has seen or exceeded.
fn reached_by_majority<T: Ord + Copy>(
    values: impl Iterator<Item = T>,
    snapshot: &Snapshot,
) -> Option<T> {
    let mut seen: Vec<T> = values.collect();
    seen.sort_unstable_by(|a, b| b.cmp(a));
    seen.get(votes_needed(snapshot).minus(1)).copied()
}

/// Returns why new connections to the broker fail, if a majority cannot open one.
pub(super) fn new_connection_error(
    broker: BrokerId,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<ProbeError> {
    let errors: Vec<ProbeError> = broker_observations(broker, snapshot, policy)
        .filter_map(|own| own.new_connection_error)
        .collect();
    if errors.len() < votes_needed(snapshot) {
        return None;
    }
    errors.into_iter().max()
}

/// Returns why the broker refuses to authenticate a majority, on open connections or on new ones.
pub fn authentication_failure(
    broker: BrokerId,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Option<AuthenticationFailure> {
    let failures = broker_observations(broker, snapshot, policy).filter_map(|own| {
        match (own.reachability, own.new_connection_error) {
            (Reachability::Unknown(ProbeError::AuthenticationFailed(failure)), _)
            | (_, Some(ProbeError::AuthenticationFailed(failure))) => Some(failure),
            _ => None,
        }
    });

    // These two failures are local to the node, which has not asked the broker. So they are no
    // refusals.
    let refusals = failures.filter(|failure| {
        !matches!(
            failure,
            AuthenticationFailure::UnusableFile | AuthenticationFailure::NoToken
        )
    });
    reached_by_majority(refusals, snapshot)
}

/// Returns whether clients still write to the broker. If any node sees growth, they do.
pub(super) fn client_traffic(
    broker: BrokerId,
    snapshot: &Snapshot,
    policy: &Policy,
) -> ClientTraffic {
    broker_observations(broker, snapshot, policy)
        .map(|observation| observation.client_traffic)
        .max()
        .unwrap_or_default()
}

/// Counts the brokers that a majority reports as unreachable, even if another node contradicts.
/// Leaves out brokers in maintenance.
pub(super) fn unreachable_brokers(snapshot: &Snapshot, policy: &Policy) -> u32 {
    let unreachable = snapshot
        .metadata
        .brokers
        .keys()
        .filter(|broker| !snapshot.constraints.maintenance.contains(broker))
        .filter(|broker| count_votes(**broker, snapshot, policy).is_unreachable_for_majority());
    u32::try_from(unreachable.count()).unwrap_or(u32::MAX)
}
