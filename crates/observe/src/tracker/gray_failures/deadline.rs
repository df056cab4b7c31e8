//! Turns stuck partitions into this node's votes. Doubt may delay a failover, but not prevent it.
//!
//! The diagnoses in `rules` spare brokers that have a harmless reason to look bad. None of these
//! reasons counts here.

use std::collections::BTreeMap;

use super::rules::GrayEvidence;
use crate::readings::{Readings, WaitingPartition};
use tanist_failover::timing::STOPPED_AFTER;
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::copying::Cure;
use tanist_model::failover::finding_kind::FindingKind;

/// Marks the diagnoses that stuck partitions support as overdue, and adds a vote where there is no
/// diagnosis. `works_since` gives the end of a broker's last pause or lag.
pub(super) fn add_votes(
    evidence: &mut BTreeMap<BrokerId, GrayEvidence>,
    works_since: impl Fn(BrokerId) -> Option<Timestamp>,
    readings: &Readings,
) {
    let mut stuck: BTreeMap<_, Vec<WaitingPartition<'_>>> = BTreeMap::new();
    for (waiting, cures) in readings.stuck_partitions() {
        if let Some(subject) = subject_of(&waiting, &cures, &works_since) {
            stuck.entry(subject).or_default().push(waiting);
        }
    }

    for ((broker, kind), partitions) in stuck {
        let vote = vote_on(kind, &partitions, readings);
        let known = evidence.entry(broker).or_insert(vote);
        match (known.kind, kind) {
            (FindingKind::FollowersCutOff, FindingKind::WritesStuck)
            | (FindingKind::SlowFollower, FindingKind::SlowFollower) => {
                known.is_overdue = vote.is_overdue;
            }
            // An election comes first, because Kafka drops a slow follower by itself.
            (FindingKind::SlowFollower | FindingKind::ClientWritesStopped, _) => *known = vote,
            _ => {}
        }
    }
}

/// Returns the broker that a plan would replace, and the name of its finding.
///
/// Returns `None` if the leader or all awaited followers are silent or lag in the metadata log.
/// They have findings of their own. A broker that has just woken up gets some seconds to copy.
fn subject_of(
    waiting: &WaitingPartition<'_>,
    cures: &[Cure],
    works_since: impl Fn(BrokerId) -> Option<Timestamp>,
) -> Option<(BrokerId, FindingKind)> {
    let leader = waiting.partition.leader?;
    let runs = |broker: BrokerId| {
        works_since(broker).is_some_and(|at| waiting.confirmed_at.since(at) >= STOPPED_AFTER)
    };
    if !runs(leader) {
        return None;
    }

    cures.iter().find_map(|cure| match *cure {
        Cure::RemoveFromIsr(follower) if runs(follower) => {
            Some((follower, FindingKind::SlowFollower))
        }
        Cure::Elect(follower) if runs(follower) => Some((leader, FindingKind::WritesStuck)),
        _ => None,
    })
}

fn vote_on(
    kind: FindingKind,
    partitions: &[WaitingPartition<'_>],
    readings: &Readings,
) -> GrayEvidence {
    // A throttle would hold the followers of the next leader back too, so a person decides.
    let is_throttled = partitions.iter().any(|waiting| {
        waiting
            .followers
            .iter()
            .any(|follower| readings.may_be_throttled(*follower, &waiting.id))
    });

    GrayEvidence {
        kind,
        since: partitions
            .iter()
            .map(|waiting| waiting.since)
            .min()
            .unwrap_or_default(),
        partitions: partitions.len(),
        is_certain: false,
        is_overdue: !is_throttled && readings.stuck_deadline().is_some(),
    }
}
