//! Invariant L2: how soon the trio must detect each kind of fault if everything else has been
//! healthy for a while. The deadline is multiplied by one plus the worst local health score,
//! because an overloaded node is slow.
//!
//! Some faults have no entry. A broker that refuses authentication, throttles clients or limits
//! connections is healthy, and gray failures show only in the clients' traffic. Tanist misses a
//! broker that it reaches while clients do not.

use std::time::Duration;

use crate::kafka::fault::{AffectedListeners, FaultKind, Listener};
use crate::node::Machine;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::finding_kind::{FindingKind, FindingKind as K};

use super::{ExpectedFinding, Scene};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FindingDeadline {
    /// One of these findings is enough.
    pub(crate) kinds: &'static [FindingKind],
    pub(crate) within: Duration,
    pub(crate) detected_by: DetectedBy,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DetectedBy {
    /// Tanist detects the fault by an event, such as a closed connection.
    Event,
    /// Tanist detects the fault by the broker's silence. This takes longer if the broker has paused
    /// before.
    Timeout,
}

const fn by_event(kinds: &'static [FindingKind], ms: u64) -> FindingDeadline {
    FindingDeadline {
        kinds,
        within: Duration::from_millis(ms),
        detected_by: DetectedBy::Event,
    }
}

const fn by_timeout(kinds: &'static [FindingKind], ms: u64) -> FindingDeadline {
    FindingDeadline {
        kinds,
        within: Duration::from_millis(ms),
        detected_by: DetectedBy::Timeout,
    }
}

impl FindingDeadline {
    fn deadline(&self, learnt: Duration, local_health: u8) -> Duration {
        let timeout = match self.detected_by {
            DetectedBy::Event => self.within,
            DetectedBy::Timeout => self.within.saturating_add(learnt),
        };
        timeout.saturating_mul(u32::from(local_health).saturating_add(1))
    }
}

impl ExpectedFinding {
    pub(crate) fn new(
        started_at: Timestamp,
        deadlines: &'static [FindingDeadline],
        learned_timeout: Duration,
    ) -> Self {
        Self {
            started_at,
            deadlines,
            learned_timeout,
            local_health: 0,
        }
    }

    pub(super) fn update_local_health(&mut self, local_health: TrioLocalHealth) {
        self.local_health = self.local_health.max(local_health.highest);
    }

    pub(super) fn deadline(&self, deadline: &FindingDeadline) -> Duration {
        deadline.deadline(self.learned_timeout, self.local_health)
    }
}

/// Summary of the local health scores of the running nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct TrioLocalHealth {
    /// The worst score of any node. That node has the longest timeouts, so a deadline that it can
    /// meet holds for all nodes.
    pub(crate) highest: u8,
    voting: usize,
    abstaining: usize,
}

impl TrioLocalHealth {
    /// Summarises the scores. A node with the score `abstain_at` or a higher one does not vote.
    pub(super) fn from_scores(scores: impl Iterator<Item = u8>, abstain_at: u8) -> Self {
        let mut all = Self::default();
        for local_health in scores {
            all.highest = all.highest.max(local_health);
            let side = if local_health < abstain_at {
                &mut all.voting
            } else {
                &mut all.abstaining
            };
            *side = side.saturating_add(1);
        }
        all
    }

    pub(crate) fn quorum_votes(self) -> bool {
        self.voting >= 2
    }

    /// Returns whether all nodes vote. Otherwise a failure that only one node sees may not be
    /// reported.
    pub(super) fn all_nodes_vote(self) -> bool {
        self.abstaining == 0
    }
}

impl Scene<'_> {
    pub(crate) fn local_health(&self) -> TrioLocalHealth {
        let local_health = |machine: &Machine| {
            Some(
                machine
                    .process
                    .as_ref()?
                    .controller
                    .broker_tracker()
                    .local_health(),
            )
        };

        TrioLocalHealth::from_scores(
            self.machines.values().filter_map(local_health),
            self.policy.limits.abstain_at_health_score,
        )
    }
}

/// The deadlines after a crash. Tanist sees refused connections within 0.5 s. It needs 1 s to tell
/// a crash from other failures: Kafka writes a metadata record every 500 ms, and a probe must
/// follow. The second deadline adds 2 s of allowance to that.
const CRASHED: &[FindingDeadline] = &[
    by_event(&[K::LeaderUnreachable, K::BrokerCrashed], 500),
    by_event(&[K::BrokerCrashed], 3000),
];
const CLIENT_LISTENER_CUT: &[FindingDeadline] = &[
    by_event(&[K::LeaderUnreachable, K::ClientListenerUnreachable], 500),
    by_event(&[K::ClientListenerUnreachable], 3000),
];

/// A silent broker counts as unreachable after 3 s.
const UNRESPONSIVE: &[FindingDeadline] = &[
    by_timeout(&[K::LeaderUnreachable, K::BrokerUnresponsive], 4000),
    by_timeout(&[K::BrokerUnresponsive], 5000),
];
const CLIENT_LISTENER_FROZEN: &[FindingDeadline] = &[
    by_timeout(&[K::LeaderUnreachable, K::ClientListenerUnreachable], 4000),
    by_timeout(&[K::ClientListenerUnreachable], 5000),
];

/// The deadline after a controlled shutdown. The shutdown ends within a second. Tanist reads the
/// metadata every second, and can then tell the shutdown from a crash.
const SHUT_DOWN: &[FindingDeadline] = &[by_event(&[K::BrokerShutDown], 4000)];

/// The deadline for a broker that stops reading the metadata log. It takes 2 s to fall four
/// metadata records behind, and 2 s are allowance. If the cause is a stalled block device, the page
/// cache hides it for another 5 s.
const METADATA_LAGGING: &[FindingDeadline] =
    &[by_event(&[K::MetadataLagging, K::DiskStalled], 4500)];
const METADATA_LAGGING_LATE: &[FindingDeadline] =
    &[by_event(&[K::MetadataLagging, K::DiskStalled], 9500)];

/// The deadline for a broker that only one Tanist node cannot reach. That node waits 3 s for a
/// response, the nodes disagree for 1 s, and the finding waits 2 s in case the fault is short.
const CONFLICTING_VIEWS: &[FindingDeadline] = &[by_timeout(&[K::ConflictingViews], 7000)];

/// Returns the findings that must follow a fault, in this order.
pub(crate) fn finding_deadlines(kind: FaultKind) -> &'static [FindingDeadline] {
    match kind {
        FaultKind::Kill | FaultKind::DiskFail => CRASHED,
        FaultKind::ClientCut(AffectedListeners::All) => CLIENT_LISTENER_CUT,
        FaultKind::Hang => UNRESPONSIVE,
        FaultKind::ClientFreeze(AffectedListeners::All, _) => CLIENT_LISTENER_FROZEN,
        FaultKind::ClientCut(AffectedListeners::Only(Listener::Tanist(_)))
        | FaultKind::ClientFreeze(AffectedListeners::Only(Listener::Tanist(_)), _) => {
            CONFLICTING_VIEWS
        }
        FaultKind::Terminate => SHUT_DOWN,
        FaultKind::DiskFreeze | FaultKind::ControllerFreeze(_) | FaultKind::ControllerCut => {
            METADATA_LAGGING
        }
        FaultKind::DiskStall => METADATA_LAGGING_LATE,
        FaultKind::ClientCut(AffectedListeners::Only(Listener::Clients))
        | FaultKind::ClientFreeze(AffectedListeners::Only(Listener::Clients), _)
        | FaultKind::ClientDelay(..)
        | FaultKind::ClientLimit(..)
        | FaultKind::ClientDeny(_)
        | FaultKind::AlterDeny(_)
        | FaultKind::ClientThrottle(..)
        | FaultKind::ClientCap(_)
        | FaultKind::ClientProxy(_)
        | FaultKind::MetadataDelay(_)
        | FaultKind::HangAtFailover
        | FaultKind::CutAtFailover
        | FaultKind::Cordon
        | FaultKind::FetchFreeze
        | FaultKind::Lag(_)
        | FaultKind::ReplicationFreeze(_) => &[],
    }
}

/// The deadline for a stalled disk. Once the broker has lagged in the metadata log for 2 s, the
/// nodes have the two samples of its log end offsets that they need.
const DISK_STALLED: &[FindingDeadline] = &[by_event(&[K::DiskStalled], 6000)];
const DISK_STALLED_LATE: &[FindingDeadline] = &[by_event(&[K::DiskStalled], 11_000)];

/// The deadline for a leader whose followers cannot fetch. Tanist's regular reading of log end
/// offsets comes within 5 s, further samples take 3 s, and 2 s are allowance.
const FOLLOWERS_CUT_OFF: &[FindingDeadline] = &[by_event(&[K::FollowersCutOff], 10_000)];
const SLOW_FOLLOWER: &[FindingDeadline] = &[by_event(&[K::SlowFollower], 10_000)];

/// Returns the findings that must follow a fault if clients write steadily to all partitions.
pub(crate) fn gray_deadlines(kind: FaultKind) -> &'static [FindingDeadline] {
    match kind {
        FaultKind::DiskFreeze => DISK_STALLED,
        FaultKind::DiskStall => DISK_STALLED_LATE,
        FaultKind::ReplicationFreeze(_) => FOLLOWERS_CUT_OFF,
        FaultKind::FetchFreeze => SLOW_FOLLOWER,
        _ => finding_deadlines(kind),
    }
}

/// Returns whether a broker with this fault can show the gray failure that `finding` names
/// (invariant S12).
pub(super) fn can_cause(fault: FaultKind, finding: FindingKind) -> bool {
    let stalls_disk = matches!(fault, FaultKind::DiskFreeze | FaultKind::DiskStall);
    match finding {
        K::DiskStalled => stalls_disk,
        K::FollowersCutOff => matches!(fault, FaultKind::ReplicationFreeze(_)),
        K::SlowFollower => {
            stalls_disk || matches!(fault, FaultKind::FetchFreeze | FaultKind::Lag(_))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detection_deadline_grows_with_timeout_and_local_health() {
        let event = by_event(&[K::BrokerCrashed], 500);
        let timeout = by_timeout(&[K::BrokerUnresponsive], 2000);
        let within = |deadline: FindingDeadline, learnt, local_health| {
            deadline
                .deadline(Duration::from_millis(learnt), local_health)
                .as_millis()
        };
        assert_eq!(
            (within(event, 300, 0), within(timeout, 300, 0)),
            (500, 2300)
        );

        assert_eq!(
            (within(event, 300, 3), within(timeout, 300, 3)),
            (2000, 9200)
        );
    }

    #[test]
    fn local_health_of_the_trio_is_that_of_its_worst_node() {
        let of = |scores: &[u8]| TrioLocalHealth::from_scores(scores.iter().copied(), 4);
        let summary = |scores: &[u8]| {
            (
                of(scores).highest,
                of(scores).quorum_votes(),
                of(scores).all_nodes_vote(),
            )
        };
        assert_eq!(summary(&[0, 0, 0]), (0, true, true));
        assert_eq!(summary(&[1, 3, 0]), (3, true, true));
        assert_eq!(summary(&[0, 8, 1]), (8, true, false));
        assert_eq!(summary(&[4, 8, 1]), (8, false, false));
        assert_eq!(summary(&[0]), (0, false, true));
    }
}
