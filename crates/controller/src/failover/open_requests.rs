//! Watches open requests: requests of fast failovers that can still remove replicas from the failed
//! broker. A broker may hold such a request and forward it late, or Kafka may have begun a removal
//! already.
//!
//! This is the last step on the path of a crash, and most crashes do not need it.
//! `fast_failover.rs` in `kafka_operations` reports an open request, and the plan's outcome brings
//! it into the replicated state. The watch ends with the audit record `RequestEnded`.
//!
//! The cancel that Tanist writes right behind each such request is usually enough. But the
//! forwarding broker can die between the two, a new trio leader does not have the connection, and
//! Kafka refuses to cancel while the ISR is empty. So until no broker can hold the request any
//! more, the trio leader lists Kafka's reassignments and cancels each removal of the failed broker
//! (decision 5). Each trio leader waits 30 minutes at most for that. Meanwhile, the guard holds
//! back failbacks and reassignments of these partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::decision::{DecisionContext, Proposal, single_step};
use crate::event::Effect;
use crate::records::IncidentRef;
use crate::state::State;
use tanist_failover::detect::Process;
use tanist_kafka_operations::timing::OPEN_REQUEST_MAX;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{BrokerId, IncidentId, PartitionId};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::plan::ChangeStep;
use tanist_model::failover::fast_failover::{OpenRequest, RequestEnd};
use tanist_model::failover::observation::ProbeRequest;
use tanist_model::failover::outcome::Outcome;
use tanist_model::failover::plan::Origin;
use tanist_model::failover::ruling::GuardRuling;
use tanist_model::kafka::metadata::PartitionSet;

/// If a broker has reached the active controller for this long, it no longer holds an older
/// request. A broker tries to forward a request for 60 s. A new connection to the controller can
/// add 30 s, and TCP some more.
const HELD_FOR_MAX: Duration = Duration::from_mins(2);

/// How often the trio leader lists Kafka's reassignments while it watches a request. Kafka can
/// finish the removal of a replica within a second, and it is then too late to cancel.
const LIST_INTERVAL: Duration = Duration::from_millis(500);

/// How long after the end of a fast failover's request the brokers' metadata shows whether it has
/// removed a replica.
const VISIBLE_AFTER: Duration = Duration::from_secs(1);

/// What this trio leader has seen of the fast failover requests that can still remove replicas.
/// This progress is not replicated. A new trio leader starts each watch again, which only makes the
/// watch longer.
#[derive(Debug, Default)]
pub(crate) struct OpenRequests {
    watches: BTreeMap<(IncidentId, OpenRequest), Watch>,
    list_due_at: Timestamp,
    lists: usize,
}

#[derive(Debug)]
struct Watch {
    since: Timestamp,
    /// The brokers that may still hold the request. Each has the time since which it has either
    /// reached the active controller or been dead, or `None` if neither is true now.
    held_by: BTreeMap<BrokerId, Option<Timestamp>>,
    ended: Option<(Timestamp, RequestEnd)>,
}

impl OpenRequests {
    /// Cancels the replica removals that open fast failover requests have started. Writes the audit
    /// record `RequestEnded` for each request that needs no more watching.
    pub(crate) fn watch(&mut self, round: &mut DecisionContext<'_, '_>) {
        let now = round.step.now.at;
        let state = round.step.state;
        self.watches
            .retain(|(id, request), _| is_open(state, *id, request));

        for (broker, status) in &state.brokers {
            let Some(id) = status.outage.as_ref().map(|outage| &outage.incident) else {
                continue;
            };

            for request in &status.open_requests {
                let has_response = round.step.observations.has_response(request, state.head);
                let watch = self
                    .watches
                    .entry((*id, request.clone()))
                    .or_insert_with(|| Watch::new(request, now));
                watch.update(round, has_response);

                let removals = removals(*broker, request, round);
                if !removals.is_empty() {
                    cancel(*id, &removals, round);
                } else if let Some(why) = watch.visible_end(round) {
                    let body = Body::RequestEnded {
                        request: request.clone(),
                        why,
                        intact: intact(*broker, request, why, round),
                    };
                    round.records.write(IncidentRef::Open(*id), body);
                }
            }
        }

        if !self.watches.is_empty() && now >= self.list_due_at {
            self.list_due_at = now.plus(LIST_INTERVAL);
            self.list_reassignments(round);
        }
    }

    /// Asks one broker for the reassignments in progress, if possible one that reaches the active
    /// controller. The brokers take turns.
    fn list_reassignments(&mut self, round: &mut DecisionContext<'_, '_>) {
        let snapshot = round.snapshot;
        let brokers = &snapshot.metadata.brokers;

        let mut excluded: BTreeSet<BrokerId> = brokers
            .keys()
            .copied()
            .filter(|broker| round.health.of(*broker).process != Process::ReachesController)
            .collect();
        if excluded.len() == brokers.len() {
            excluded.clear();
        }

        // Ask only one broker each time, and another one the next time. More requests would use up
        // the brokers' rate limits, and leave no room for the regular probes.
        self.lists = self.lists.wrapping_add(1);
        let probe = ProbeRequest::Reassignments {
            excluded,
            turn: self.lists,
        };
        round.step.effects.push(Effect::Probe(probe));
    }
}

impl Watch {
    fn new(request: &OpenRequest, now: Timestamp) -> Self {
        let held_by = request
            .held_by
            .iter()
            .map(|broker| (*broker, None))
            .collect();
        let ended = if request.held_by.is_empty() {
            Some((now, RequestEnd::Responded))
        } else {
            None
        };

        Self {
            since: now,
            held_by,
            ended,
        }
    }

    fn update(&mut self, round: &DecisionContext<'_, '_>, has_response: bool) {
        let now = round.step.now.at;

        self.held_by.retain(|broker, since| {
            // A dead broker holds no request, but a firewall can make a live broker look dead. So a
            // broker that looks dead must stay so for `HELD_FOR_MAX`, just like one that reaches
            // the controller.
            let holds_none_for_long = matches!(
                round.health.of(*broker).process,
                Process::ReachesController | Process::Dead
            );
            if !holds_none_for_long {
                *since = None;
                return true;
            }

            let since = *since.get_or_insert(now);
            now.since(since) < HELD_FOR_MAX
        });

        let end = if has_response {
            Some(RequestEnd::Responded)
        } else if self.held_by.is_empty() {
            Some(RequestEnd::NoLongerHeld)
        } else if now.since(self.since) >= OPEN_REQUEST_MAX {
            // A frozen broker can forward the request at any later time, so no time limit is safe.
            // But without a limit, a broker that never returns would block failbacks and
            // reassignments of these partitions for good. So the watch ends (decision 5). After
            // that, the replicas are protected only by the cancel that Tanist wrote behind the
            // request, on the same connection.
            Some(RequestEnd::GivenUp)
        } else {
            None
        };

        if self.ended.is_none() {
            self.ended = end.map(|why| (now, why));
        }
    }

    /// Returns why the watch of a fast failover's request can end. Returns `None` until the request
    /// has ended, and Kafka's reassignments and metadata were both read at least `VISIBLE_AFTER`
    /// later.
    ///
    /// Kafka may have run the request at the last moment, and older readings do not show a replica
    /// removal that it started. If the trio leader recorded the end on such readings, it would stop
    /// watching, and Kafka would delete the replica.
    fn visible_end(&self, round: &DecisionContext<'_, '_>) -> Option<RequestEnd> {
        let (ended_at, why) = self.ended?;
        let readings = round.step.observations.tracker.readings();
        let listed_at = readings.reassigning.as_ref()?.0;
        let read_at = readings.metadata.as_ref()?.confirmed_at;

        let visible_at = ended_at.plus(VISIBLE_AFTER);
        (listed_at >= visible_at && read_at >= visible_at).then_some(why)
    }
}

/// Updates a plan's outcome for the fast failover requests to which Kafka has responded late, so
/// that the audit record does not say that a broker may still hold them. These requests stay open
/// until new readings show that Kafka is not removing replicas.
pub(crate) fn add_responses(outcome: &mut Outcome, with_response: &BTreeSet<OpenRequest>) {
    // If the plan has lost replicas, keep `held_by`, which shows that the request was late. With an
    // empty `held_by`, the response would count as having come in time. Tanist would then blame the
    // loss on Kafka's release, and stop using fast failovers.
    let steps = &outcome.steps;
    if steps.iter().any(|step| step.status.has_lost_replicas()) {
        return;
    }

    for request in &mut outcome.open_requests {
        if with_response.contains(request) {
            request.held_by.clear();
        }
    }
}

/// Returns whether the replicated state still lists this request as open.
fn is_open(state: &State, incident: IncidentId, request: &OpenRequest) -> bool {
    state
        .broker_of(incident)
        .and_then(|broker| state.brokers.get(&broker))
        .is_some_and(|status| status.open_requests.contains(request))
}

/// Returns the partitions of an ended request that keep their replica on the failed broker.
fn intact(
    failed: BrokerId,
    request: &OpenRequest,
    why: RequestEnd,
    round: &DecisionContext<'_, '_>,
) -> PartitionSet {
    if why == RequestEnd::GivenUp {
        return PartitionSet::default();
    }

    let partitions = &round.snapshot.metadata.partitions;
    let has_replica = |id: &PartitionId| {
        let partition = partitions.get(id);
        partition.is_some_and(|partition| partition.replicas.contains(&failed))
    };
    request.partitions.iter().filter(has_replica).collect()
}

/// Returns the partitions of a request from which Kafka is removing the failed broker's replica,
/// according to the last list of reassignments.
fn removals(
    failed: BrokerId,
    request: &OpenRequest,
    round: &DecisionContext<'_, '_>,
) -> Vec<PartitionId> {
    let readings = round.step.observations.tracker.readings();
    let Some((_, reassignments)) = &readings.reassigning else {
        return Vec::new();
    };

    reassignments
        .iter()
        .filter(|(_, ongoing)| ongoing.only_removes() && ongoing.removing.contains(&failed))
        .map(|(id, _)| *id)
        .filter(|id| request.partitions.contains(id))
        .collect()
}

/// Proposes a plan that cancels the reassignments with which Kafka is removing the failed broker
/// from these partitions. Leaves out partitions whose ISR is empty, because Kafka would refuse.
///
/// Like every plan, it needs the guard's consent and a Raft commit (invariants 2 and 3), and waits
/// for a running plan (invariant 9). Kafka may finish the removal first. The partition then has one
/// replica fewer, but loses no acknowledged record, and `changes/lost_replicas.rs` requests the
/// replica again once its broker is healthy.
fn cancel(incident: IncidentId, removals: &[PartitionId], round: &mut DecisionContext<'_, '_>) {
    let snapshot = round.snapshot;
    let known = &snapshot.metadata.partitions;
    let partitions: PartitionSet = removals
        .iter()
        .copied()
        .filter(|id| known.get(id).is_some_and(|known| !known.isr.is_empty()))
        .collect();
    if partitions.is_empty() || round.predates_last_plan() {
        return;
    }

    let origin = Origin::UnwantedRemoval { incident };
    let plan = single_step(origin, ChangeStep::CancelReassignments { partitions });
    let proposal = Proposal::guarded(plan, snapshot, &round.step.options.policy);

    // If the guard does not allow the cancel now, record nothing. The incident already records why
    // its failover or failback waits, and those reasons matter more.
    if proposal.ruling() == Some(&GuardRuling::Allowed) {
        round.decide(IncidentRef::Open(incident), &proposal);
    }
}
