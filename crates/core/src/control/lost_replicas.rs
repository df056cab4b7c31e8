//! Keeps partitions from losing replicas, and requests those that they have lost, as a person would with
//! `tanist change replicas`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::decide::partition_health::partitions_with_lost_replicas;
use tanist_model::change::{Change, ChangeCommand, ChangeRequest, ChangeStatus, ChangeStep};
use tanist_model::ids::{BrokerId, IncidentId, PartitionId, Person, RequestId, TopicId};
use tanist_model::operator::{OperatorRequest, RequestBody};
use tanist_model::plan::Origin;
use tanist_model::record::OutcomeStatus;
use tanist_model::ruling::Ruling;
use tanist_model::time::Timestamp;
use tanist_model::topology::{Partition, PartitionSet, Topology};

use super::change_effects::is_idle;
use super::change_requests::cannot_act;
use super::changes::single_step;
use super::decision::{DecisionContext, Proposal};
use super::records::IncidentRef;
use super::state::Incident;

/// How long a partition must have too few replicas while all brokers work. Another tool may be changing the topic step by
/// step.
const LOST_FOR: Duration = Duration::from_mins(2);

/// How long after such a change the same one may be requested again.
const REPEAT_AFTER: Duration = Duration::from_hours(1);

const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Stops the reassignments that a failover without an answer has started by mistake.
///
/// The step itself looks for them for a few seconds. But without an active controller, a broker can keep the request for
/// longer. Kafka would delete the replicas on the failed broker as soon as all others are in sync.
pub(super) fn stop_late_removals(round: &mut DecisionContext<'_, '_>) {
    let (state, snapshot) = (round.step.state, round.snapshot);
    let Some((_, ongoing)) = &round.step.observations.tracker.readings().reassigning else { return };
    let late_removals = |(id, incident): (&IncidentId, &Incident)| {
        let Some((_, Some(OutcomeStatus::Unknown))) = incident.last_plan else { return None };
        let is_removal = |id: &PartitionId| {
            let Some(reassignment) = ongoing.get(id) else { return false };
            snapshot.reassigning.contains(id)
                && reassignment.only_removes()
                && reassignment.removing.contains(&incident.finding.broker)
        };
        let partitions: PartitionSet = incident.planned.iter().filter(is_removal).collect();
        (!partitions.is_empty()).then_some((*id, partitions))
    };
    let Some((incident, partitions)) = state.incidents.iter().find_map(late_removals) else { return };
    let origin = Origin::Undo { incident, by: Person::tanist() };
    let plan = single_step(origin, ChangeStep::CancelReassignments { partitions });
    let proposal = Proposal::restore(plan, snapshot, &round.step.options.policy);
    // The incident has reasons of its own for waiting, and these matter more.
    if proposal.ruling() == Some(&Ruling::Allowed) {
        round.decide(IncidentRef::Open(incident), &proposal);
    }
}

/// Remembers since when topics have had partitions with too few replicas.
#[derive(Debug, Default)]
pub(super) struct LostReplicas {
    check_due_at: Timestamp,
    since: BTreeMap<TopicId, Timestamp>,
}

impl LostReplicas {
    /// Returns a request for the lost replicas of one topic, once all brokers work. `found` are those with a failure.
    pub(super) fn request(&mut self, round: &DecisionContext<'_, '_>, found: &[BrokerId]) -> Option<OperatorRequest> {
        let (now, state, snapshot) = (round.step.now.at, round.step.state, round.snapshot);
        if now < self.check_due_at {
            return None;
        }
        self.check_due_at = now.plus(CHECK_INTERVAL);
        let lost = partitions_with_lost_replicas(&snapshot.topology, state.replicas_before_incidents());
        let requests = replica_requests(&lost, &snapshot.topology).only_lost;
        let is_calm = found.is_empty() && is_idle(round);
        self.since.retain(|topic, _| is_calm && requests.contains_key(topic));
        for topic in requests.keys() {
            self.since.entry(*topic).or_insert(now);
        }
        if cannot_act(round.step).is_some() || !state.queue().is_empty() || !is_calm {
            return None;
        }
        // If such a change has failed or was rejected, people know about it. If it was done a moment ago, another tool takes the
        // replicas away again.
        let is_known = |request: &ChangeRequest| {
            let counts = |change: &Change| match change.status {
                ChangeStatus::OutOfDate { .. } | ChangeStatus::Expired => false,
                ChangeStatus::Done => change.ended_at.is_some_and(|at| round.step.log_time.since(at) < REPEAT_AFTER),
                _ => true,
            };
            state.changes.values().any(|change| change.plan.request == *request && counts(change))
        };
        let is_due = |topic: &TopicId| self.since.get(topic).is_some_and(|since| LOST_FOR <= now.since(*since));
        let (topic, request) = requests.into_iter().find(|(topic, request)| is_due(topic) && !is_known(request))?;
        // If Tanist must not change this topic, the next one gets its turn.
        self.since.insert(topic, now);
        Some(OperatorRequest {
            id: RequestId(state.head.index.0),
            by: Person::tanist(),
            body: RequestBody::Change(ChangeCommand::Propose { request }),
        })
    }
}

/// For each topic with lost replicas, the request that gives all its partitions as many replicas as any of them should have.
#[derive(Debug, Default)]
pub(super) struct ReplicaRequests {
    /// These add only what was lost.
    pub(super) only_lost: BTreeMap<TopicId, ChangeRequest>,
    /// These would give some partitions more replicas than they had, so only a person may make them.
    pub(super) more_than_lost: BTreeMap<TopicId, ChangeRequest>,
}

pub(super) fn replica_requests(lost: &BTreeMap<PartitionId, usize>, topology: &Topology) -> ReplicaRequests {
    let regular =
        |(id, partition): (PartitionId, &Partition)| lost.get(&id).copied().unwrap_or(partition.replicas.len());
    let mut requests = ReplicaRequests::default();
    for id in lost.keys().map(|id| id.topic).collect::<BTreeSet<_>>() {
        let counts: BTreeSet<usize> = topology.partitions_of(id).map(regular).collect();
        let request = topology.topics.get(&id).and_then(|topic| {
            let count = u16::try_from(*counts.last()?).ok()?;
            Some((id, ChangeRequest::Replicas { topic: topic.name.parse().ok()?, count, internal: topic.internal }))
        });
        if counts.len() == 1 { &mut requests.only_lost } else { &mut requests.more_than_lost }.extend(request);
    }
    requests
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decide::fixture::{PLAIN, parse, partition};

    #[test]
    fn lost_replicas_are_requested_only_if_no_other_partition_would_lose_one() {
        let requested = |more: &str| {
            let lines = "p0..p2 led b1 of 1,2,3 isr 1,2,3\np3 led b1 of 1 isr 1\n";
            let (snapshot, _) = parse(&format!("broker b1\nbroker b2\nbroker b3\nbroker b4\n{lines}{more}"));
            let lost = partitions_with_lost_replicas(&snapshot.topology, []);
            assert_eq!(lost.values().collect::<Vec<_>>(), [&3]);
            replica_requests(&lost, &snapshot.topology).only_lost.into_values().collect::<Vec<_>>()
        };
        let [ChangeRequest::Replicas { count: 3, .. }] = requested("")[..] else { panic!("{:?}", requested("")) };
        assert_eq!(requested("p4 led b1 of 1,2,3,4 isr 1,2,3,4\n"), []);
    }

    #[test]
    fn replica_that_only_one_partition_had_is_not_added_to_all() {
        let (snapshot, _) = parse(PLAIN);
        let requests = replica_requests(&[(partition(0), 4)].into(), &snapshot.topology);
        assert!(requests.only_lost.is_empty());
        assert!(matches!(requests.more_than_lost.values().next(), Some(ChangeRequest::Replicas { count: 4, .. })));
    }
}
