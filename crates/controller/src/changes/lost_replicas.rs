//! Requests the replicas that partitions have lost, as a person would with `tanist change`.
//!
//! If an original order shows where a replica was, it returns to that broker. Otherwise, only
//! the other partitions of its topic show that it is missing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::effects::{is_idle, start_own_change};
use crate::context::{StepContext, cannot_act};
use crate::failover::decision::DecisionContext;
use crate::planning::PLANNING_TIME_MAX;
use crate::records::RecordWriter;
use crate::state::State;
use tanist_change_planner::tanist_settings::plan_tanist_change;
use tanist_failover::detect::Contact;
use tanist_model::audit::change::ChangeStatus;
use tanist_model::basics::ids::{
    Actor, BrokerId, ChangeId, IncidentId, PartitionId, RequestId, TopicId,
};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::fast_failover::FastFailover;
use tanist_model::kafka::topology::{PartitionSet, Topology};
use tanist_model::settings::changeable::FAST_FAILOVER;
use tanist_observe::partition_health::partitions_with_lost_replicas;

/// How long replicas must be missing if no failure of their broker explains it. Another tool may be
/// changing the topic step by step.
const LOST_FOR: Duration = Duration::from_mins(2);

/// How long a change that adds replicas counts as recent.
const REPEAT_AFTER: Duration = Duration::from_hours(1);

/// How many recent changes may return replicas to one broker. The first one leaves out partitions
/// that cannot move yet.
const RETURNS_MAX: usize = 3;

/// How often the partitions of the open incidents are checked, and how often all of them.
const RETURN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const TOPIC_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Sets `act.fast_failover` to `never` if Kafka has answered such a request in time and has still
/// removed replicas. Returns whether it did. A person can take that back like every other change of
/// a setting.
pub(crate) fn switch_off_fast_failover(
    context: &StepContext<'_>,
    records: &mut RecordWriter,
) -> bool {
    let state = context.state;
    let harmed = state.outages().find(|(broker, outage)| {
        state
            .repair(*broker)
            .is_some_and(|repair| repair.removed_replicas_at_once)
            && !is_switched_since(outage.incident, state)
    });
    let Some(incident) = harmed.map(|(_, outage)| outage.incident) else {
        return false;
    };

    let request = ChangeRequest::TanistSetting {
        name: FAST_FAILOVER.to_owned(),
        value: Some(FastFailover::Never.to_string()),
        reason: format!("a fast failover has removed replicas in {incident}")
            .parse()
            .ok(),
    };
    let Some(Ok(plan)) = plan_tanist_change(
        &request,
        context.file_policy,
        &state.settings,
        &state.changes,
    ) else {
        return false;
    };

    start_own_change(
        records,
        context.log_time,
        Arc::new(plan),
        RequestId(incident.0),
    );
    true
}

/// Returns whether Tanist itself has changed `act.fast_failover` since an incident was opened.
fn is_switched_since(incident: IncidentId, state: &State) -> bool {
    state
        .changes
        .range(ChangeId(incident)..)
        .filter(|(_, change)| change.by == Actor::Tanist)
        .filter_map(|(_, change)| change.plan.tanist_setting())
        .any(|(name, ..)| name == FAST_FAILOVER)
}

/// Remembers since when replicas have been missing.
#[derive(Debug, Default)]
pub(crate) struct LostReplicas {
    return_check_due_at: Timestamp,
    brokers: BTreeMap<BrokerId, Timestamp>,
    topic_check_due_at: Timestamp,
    topics: BTreeMap<TopicId, Timestamp>,
}

impl LostReplicas {
    /// Returns the next request for lost replicas. `found` are the brokers with a failure.
    pub(crate) fn request(
        &mut self,
        round: &DecisionContext<'_, '_>,
        found: &[BrokerId],
    ) -> Option<ChangeRequest> {
        self.return_to_broker(round, found)
            .or_else(|| self.add_to_topic(round, found))
    }

    /// Returns the request for all lost replicas of one broker, as soon as that broker is healthy.
    fn return_to_broker(
        &mut self,
        round: &DecisionContext<'_, '_>,
        found: &[BrokerId],
    ) -> Option<ChangeRequest> {
        let now = round.step.now.at;
        let state = round.step.state;
        let snapshot = round.snapshot;
        if now < self.return_check_due_at {
            return None;
        }

        self.return_check_due_at = now.plus(RETURN_CHECK_INTERVAL);
        let lost = state.replicas_to_return(&snapshot.topology);
        self.brokers = lost
            .into_keys()
            .map(|broker| (broker, self.brokers.get(&broker).copied().unwrap_or(now)))
            .collect();

        // A return after an earlier drain says nothing about this one.
        let (_, oldest) = state.outages().next()?;
        let since = ChangeId(oldest.incident);
        for (&broker, &lost_since) in &self.brokers {
            let is_healthy = snapshot.topology.is_active(broker)
                && round.health.of(broker).contact == Contact::Reachable
                && !found.contains(&broker)
                && !snapshot.constraints.maintenance.contains(&broker);
            let is_due = state.outage(broker).is_some() || now.since(lost_since) >= LOST_FOR;

            let request = ChangeRequest::Return { broker };
            if is_healthy && is_due && may_request(&request, since, RETURNS_MAX, round) {
                self.return_check_due_at = now.plus(PLANNING_TIME_MAX);
                return Some(request);
            }
        }

        None
    }

    /// Returns the request for the lost replicas of one topic, once all brokers work.
    fn add_to_topic(
        &mut self,
        round: &DecisionContext<'_, '_>,
        found: &[BrokerId],
    ) -> Option<ChangeRequest> {
        let now = round.step.now.at;
        let state = round.step.state;
        let topology = &round.snapshot.topology;
        if now < self.topic_check_due_at {
            return None;
        }

        self.topic_check_due_at = now.plus(TOPIC_CHECK_INTERVAL);
        let requests = replica_requests(&unexplained_losses(state, topology), topology).only_lost;
        let is_calm = found.is_empty() && is_idle(round);
        self.topics
            .retain(|topic, _| is_calm && requests.contains_key(topic));
        for topic in requests.keys() {
            self.topics.entry(*topic).or_insert(now);
        }

        let (topic, request) = requests.into_iter().find(|(topic, request)| {
            let is_due = self
                .topics
                .get(topic)
                .is_some_and(|since| now.since(*since) >= LOST_FOR);
            is_due && may_request(request, ChangeId(IncidentId(0)), 1, round)
        })?;

        // If Tanist must not change this topic, the next one gets its turn.
        self.topics.insert(topic, now);
        Some(request)
    }
}

/// Returns whether Tanist may make a request now, which may have been carried out `done_max` times
/// within an hour. Changes before `since` do not count.
///
/// If such a change has failed or was rejected, people know about it. If it is needed again and
/// again, another tool takes the replicas away.
fn may_request(
    request: &ChangeRequest,
    since: ChangeId,
    done_max: usize,
    round: &DecisionContext<'_, '_>,
) -> bool {
    let state = round.step.state;
    let mut same = state
        .changes
        .range(since..)
        .map(|(_, change)| change)
        .filter(|change| change.plan.request == *request);

    let done = same
        .clone()
        .filter(|change| change.status == ChangeStatus::Done)
        .filter_map(|change| change.ended_at)
        .filter(|ended_at| round.step.log_time.since(*ended_at) < REPEAT_AFTER)
        .count();
    let is_known = same.next_back().is_some_and(|last| {
        !matches!(
            last.status,
            ChangeStatus::Done | ChangeStatus::OutOfDate { .. } | ChangeStatus::Expired
        )
    });

    cannot_act(round.step).is_none() && state.queue().is_empty() && done < done_max && !is_known
}

/// Returns the partitions with fewer replicas than most of their topic, unless an incident
/// remembers where some of them were.
pub(crate) fn unexplained_losses(
    state: &State,
    topology: &Topology,
) -> BTreeMap<PartitionId, usize> {
    let mut lost = partitions_with_lost_replicas(topology);
    let known: BTreeSet<TopicId> = state
        .lost_replicas(topology)
        .values()
        .flat_map(PartitionSet::iter)
        .map(|id| id.topic)
        .collect();
    lost.retain(|id, _| !known.contains(&id.topic));
    lost
}

/// For each topic with lost replicas, the request that gives all its partitions as many replicas as
/// any of them should have.
#[derive(Debug, Default)]
pub(crate) struct ReplicaRequests {
    /// These add only what was lost.
    pub(crate) only_lost: BTreeMap<TopicId, ChangeRequest>,
    /// These would give some partitions more replicas than they had, so only a person may make
    /// them.
    pub(crate) more_than_lost: BTreeMap<TopicId, ChangeRequest>,
}

pub(crate) fn replica_requests(
    lost: &BTreeMap<PartitionId, usize>,
    topology: &Topology,
) -> ReplicaRequests {
    let topics: BTreeSet<TopicId> = lost.keys().map(|id| id.topic).collect();

    let mut requests = ReplicaRequests::default();
    for topic in topics {
        let counts: BTreeSet<usize> = topology
            .partitions_of(topic)
            .map(|(id, partition)| lost.get(&id).copied().unwrap_or(partition.replicas.len()))
            .collect();
        let Some(request) = counts
            .last()
            .and_then(|count| replica_request(topic, *count, topology))
        else {
            continue;
        };

        if counts.len() == 1 {
            requests.only_lost.insert(topic, request);
        } else {
            requests.more_than_lost.insert(topic, request);
        }
    }

    requests
}

fn replica_request(topic: TopicId, count: usize, topology: &Topology) -> Option<ChangeRequest> {
    let topic = topology.topics.get(&topic)?;
    Some(ChangeRequest::Replicas {
        topic: topic.name.parse().ok()?,
        count: u16::try_from(count).ok()?,
        internal: topic.internal,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_failover::fixture::{PLAIN, parse, partition};

    #[test]
    fn lost_replicas_are_requested_only_if_no_other_partition_would_lose_one() {
        let requested = |more: &str| {
            let lines = "p0..p2 led b1 of 1,2,3 isr 1,2,3\np3 led b1 of 1 isr 1\n";
            let (snapshot, _) = parse(&format!(
                "broker b1\nbroker b2\nbroker b3\nbroker b4\n{lines}{more}"
            ));
            let lost = partitions_with_lost_replicas(&snapshot.topology);
            assert_eq!(lost.values().collect::<Vec<_>>(), [&3]);
            replica_requests(&lost, &snapshot.topology)
                .only_lost
                .into_values()
                .collect::<Vec<_>>()
        };

        let [ChangeRequest::Replicas { count: 3, .. }] = requested("")[..] else {
            panic!("{:?}", requested(""))
        };

        assert_eq!(requested("p4 led b1 of 1,2,3,4 isr 1,2,3,4\n"), []);
    }

    #[test]
    fn replica_that_only_one_partition_had_is_not_added_to_all() {
        let (snapshot, _) = parse(PLAIN);
        let requests = replica_requests(&[(partition(0), 4)].into(), &snapshot.topology);
        assert!(requests.only_lost.is_empty());
        assert!(matches!(
            requests.more_than_lost.values().next(),
            Some(ChangeRequest::Replicas { count: 4, .. })
        ));
    }
}
