//! The judgement of each broker in one snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{BrokerEvidence, broker_evidence, classify, has_failed_again, is_crashed, led_alone};
use crate::policy::Policy;
use crate::votes::{self, VoteCount};
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::finding::Finding;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::ProbeError;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::authentication::AuthenticationFailure;

/// The health of all brokers. A decision round makes it once, and passes it to its parts.
#[derive(Debug)]
pub struct ClusterHealth {
    /// The brokers that are in the metadata or have an outage.
    known: BTreeSet<BrokerId>,
    /// The health of the `known` brokers, and of the brokers that appear only in the nodes'
    /// reports.
    brokers: BTreeMap<BrokerId, BrokerHealth>,
    unobserved: BrokerHealth,
}

/// How one broker is doing. The default describes a broker that no node has observed.
#[derive(Debug, Default)]
pub struct BrokerHealth {
    /// `None` if the broker has no problem, or if the evidence matches no rule yet.
    pub finding: Option<Finding>,
    pub contact: Contact,
    pub process: Process,
    /// The gray failure that a majority of the nodes sees now, although the broker responds.
    gray_failure: Option<FindingKind>,
    /// Whether a majority sees a gray failure, even if of different kinds. The nodes change their
    /// diagnosis one after the other, and the broker has no finding meanwhile.
    pub has_gray_votes: bool,
    /// The time since the first node saw it as unreachable. Zero if no node does.
    pub unreachable_for: Duration,
    /// How long ago a node sent the last request to which the broker has responded. Nodes that can
    /// no longer reach the broker are left out.
    pub responded_ago: Option<Duration>,
    /// Some nodes cannot reach it, but others can. All nodes should probe it again at once.
    pub is_disputed: bool,
    /// It refuses connections, but the metadata is too old to show whether it was shut down.
    pub awaits_metadata: bool,
    /// The broker already has an outage, and now fails for a new reason.
    pub has_failed_again: bool,
    /// The broker's followers were cut off from it, and Kafka has left it alone in an ISR. Its high
    /// watermarks then advance again, so it has no finding, although the failure lasts.
    pub has_lost_followers: bool,
    /// How many long pauses a majority has seen in the last minutes.
    pub long_pauses: u32,
    /// How long its responses take, if a majority finds them slow.
    pub slow_responses: Option<Duration>,
    /// Why new connections to the broker fail, although the open ones work. `None` if the error
    /// concerns only Tanist's own credentials, and so does not affect clients.
    pub new_connection_error: Option<ProbeError>,
}

/// Whether a majority of the nodes reaches a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Contact {
    /// A majority sees it as healthy.
    Reachable,
    /// A majority gets responses, but the broker has only just returned.
    Returning,
    /// The nodes have no majority about the broker, or one node contradicts the majority. A broker
    /// that hangs stays in this state for seconds.
    #[default]
    Unclear,
    /// A majority cannot reach it, and no node contradicts.
    Unreachable,
}

/// What the nodes can tell about the process of a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Process {
    /// The broker keeps up with the metadata log, and no node finds it unreachable. So it can
    /// forward requests to the active controller.
    ReachesController,
    #[default]
    Unclear,
    /// It is unreachable, and either refuses connections or was fenced. It may only be frozen.
    Down,
    /// The broker refuses connections, and no longer follows the metadata log. A broker behind a
    /// proxy is never judged dead, because the proxy closes connections to a frozen process just as
    /// to a dead one.
    Dead,
}

impl ClusterHealth {
    /// Judges every broker that the snapshot names.
    pub fn judge(snapshot: &Snapshot, policy: &Policy) -> Self {
        let known = known_brokers(snapshot);
        let mut named = known.clone();
        for received in snapshot.reports.values() {
            named.extend(received.report.brokers.keys());
        }

        let unreachable = votes::unreachable_brokers(snapshot, policy);
        let brokers = named
            .into_iter()
            .map(|broker| (broker, judge(broker, unreachable, snapshot, policy)))
            .collect();

        Self {
            known,
            brokers,
            unobserved: BrokerHealth::default(),
        }
    }

    /// Returns the health of a broker, or the default if the snapshot does not name that broker.
    pub fn of(&self, broker: BrokerId) -> &BrokerHealth {
        self.brokers.get(&broker).unwrap_or(&self.unobserved)
    }

    /// Returns the findings in the order of broker IDs.
    pub fn findings(&self) -> Vec<Finding> {
        self.known
            .iter()
            .filter_map(|broker| self.of(*broker).finding.clone())
            .collect()
    }

    /// Returns the brokers whose health `matches`, among those that are in the metadata or have an
    /// outage.
    pub fn brokers_where(&self, matches: impl Fn(&BrokerHealth) -> bool) -> BTreeSet<BrokerId> {
        self.known
            .iter()
            .copied()
            .filter(|broker| matches(self.of(*broker)))
            .collect()
    }
}

impl BrokerHealth {
    /// Judges a single broker, outside of a decision round.
    pub fn judge(broker: BrokerId, snapshot: &Snapshot, policy: &Policy) -> Self {
        let unreachable = votes::unreachable_brokers(snapshot, policy);
        judge(broker, unreachable, snapshot, policy)
    }

    /// Returns whether a majority sees a failure of this kind now.
    pub fn fails_as(&self, kind: FindingKind) -> bool {
        if kind.is_gray() {
            self.gray_failure == Some(kind)
        } else {
            self.contact == Contact::Unreachable
        }
    }

    /// Returns whether a majority gets timely responses.
    pub fn responds(&self) -> bool {
        matches!(self.contact, Contact::Reachable | Contact::Returning)
    }

    /// Returns whether the broker has paused so often that it will probably do so again.
    pub fn keeps_pausing(&self) -> bool {
        votes::keeps_pausing(self.long_pauses)
    }
}

fn judge(
    broker: BrokerId,
    unreachable_brokers: u32,
    snapshot: &Snapshot,
    policy: &Policy,
) -> BrokerHealth {
    let evidence = broker_evidence(broker, snapshot, policy);
    let outage = snapshot.outage(broker);
    let has_failed_again = has_failed_again(broker, &evidence, snapshot, policy);
    // If the broker has failed for a new reason, classify it without its earlier outage, which says
    // nothing about the new failure.
    let ongoing = if has_failed_again { None } else { outage };

    BrokerHealth {
        finding: classify(
            broker,
            ongoing,
            &evidence,
            unreachable_brokers,
            snapshot,
            policy,
        ),
        contact: contact(&evidence.votes),
        process: process(broker, &evidence, snapshot, policy),
        gray_failure: evidence
            .gray_failure
            .map(|(kind, _)| kind)
            .filter(|kind| evidence.shows(*kind)),
        has_gray_votes: votes::majority_sees(broker, snapshot, policy, |own| {
            own.gray_failure.is_some()
        }),
        unreachable_for: evidence.votes.unreachable_for,
        responded_ago: votes::responded_ago(broker, snapshot, policy),
        is_disputed: evidence.votes.unreachable > 0 && evidence.votes.contradicting > 0,
        awaits_metadata: evidence.confirmed_refused() && !evidence.is_metadata_recent,
        has_failed_again,
        has_lost_followers: outage.is_some_and(|outage| outage.cause.lacks_followers())
            && led_alone(broker, &snapshot.metadata).next().is_some(),
        long_pauses: votes::long_pauses(broker, snapshot, policy),
        slow_responses: votes::slow_responses(broker, snapshot, policy),
        new_connection_error: votes::new_connection_error(broker, snapshot, policy)
            .filter(concerns_clients),
    }
}

fn contact(votes: &VoteCount) -> Contact {
    if votes.is_reachable_for_majority() {
        Contact::Reachable
    } else if votes.responds_to_majority() {
        Contact::Returning
    } else if votes.confirmed_unreachable() {
        Contact::Unreachable
    } else {
        Contact::Unclear
    }
}

fn process(
    broker: BrokerId,
    evidence: &BrokerEvidence,
    snapshot: &Snapshot,
    policy: &Policy,
) -> Process {
    let is_lagging = votes::is_lagging(broker, snapshot, policy);
    let votes = &evidence.votes;
    let may_be_a_proxy = votes.needs_second_sign() && !is_lagging;
    let refuses = votes.mostly_refused() && !may_be_a_proxy;
    // A majority of responses is not enough to show that the broker forwards requests. The path
    // from a single node to the broker can also hold a request up.
    let responds_to_all = votes.responds_to_majority() && votes.unreachable == 0;

    if is_crashed(evidence) && !votes.needs_second_sign() {
        Process::Dead
    } else if votes.confirmed_unreachable() && (refuses || !snapshot.metadata.is_active(broker)) {
        Process::Down
    } else if responds_to_all && snapshot.controller.is_some() && !is_lagging {
        Process::ReachesController
    } else {
        Process::Unclear
    }
}

fn concerns_clients(error: &ProbeError) -> bool {
    matches!(
        error,
        ProbeError::ClosedEarly
            | ProbeError::NoResponse
            | ProbeError::AuthenticationFailed(AuthenticationFailure::CertificateExpired)
    )
}

fn known_brokers(snapshot: &Snapshot) -> BTreeSet<BrokerId> {
    let failed = snapshot
        .constraints
        .brokers
        .keys()
        .filter(|broker| snapshot.outage(**broker).is_some());
    snapshot
        .metadata
        .brokers
        .keys()
        .chain(failed)
        .copied()
        .collect()
}
