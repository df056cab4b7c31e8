//! Watches the requests of fast failovers that can still cost replicas.
//!
//! The cancel behind such a request is usually enough. But a broker can die between the two, a new
//! trio leader has lost the connection, and Kafka refuses to cancel while the ISR is empty. So
//! until no broker can hold the request any more, the trio leader reads Kafka's reassignments and
//! cancels each removal of the failed broker (decision 5). Meanwhile, the guard holds back other
//! changes of these partitions.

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

/// A broker that reaches the controller for this long holds no older request. It tries to forward
/// one for 60 s. A new connection to the controller can add 30 s, and TCP some more.
const HELD_FOR_MAX: Duration = Duration::from_mins(2);

/// How often the reassignments are read. Kafka can end a removal within a second.
const LIST_INTERVAL: Duration = Duration::from_millis(500);

/// By then, the brokers' metadata shows whether the request has removed a replica.
const VISIBLE_AFTER: Duration = Duration::from_secs(1);

/// What this trio leader has seen of the open requests. The next one begins again, which only takes
/// longer.
#[derive(Debug, Default)]
pub(crate) struct OpenRequests {
    watches: BTreeMap<(IncidentId, OpenRequest), Watch>,
    list_due_at: Timestamp,
    lists: usize,
}

#[derive(Debug)]
struct Watch {
    since: Timestamp,
    /// The brokers that may still hold the request, and since when each has reached the controller
    /// or been dead.
    held_by: BTreeMap<BrokerId, Option<Timestamp>>,
    ended: Option<(Timestamp, RequestEnd)>,
}

impl OpenRequests {
    /// Cancels the removals that open requests have started, and records the end of those that can
    /// do nothing more.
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

    /// Asks the next broker for the reassignments, if possible one that reaches the controller.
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

        // More requests would use up the brokers' rate limits, and the regular probes would starve.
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
            // A firewall can make a live broker look dead, so that counts only after the same time.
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
            // A frozen broker can pass the request on at any later time, so no limit is safe. But
            // without a limit, a broker that never returns would block failbacks and reassignments
            // of these partitions for good. So the watch ends (decision 5). After that, only the
            // cancel behind the request protects the replicas.
            Some(RequestEnd::GivenUp)
        } else {
            None
        };

        if self.ended.is_none() {
            self.ended = end.map(|why| (now, why));
        }
    }

    /// Returns why the request has ended, once the reassignments and the metadata are newer than
    /// that.
    ///
    /// Kafka may have run the request at the last moment, and older readings do not show a removal
    /// that it started. If the trio leader recorded the end on such readings, it would stop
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

/// Notes in the outcome of a plan to which of its requests Kafka has responded meanwhile, so that
/// the audit record does not say that a broker may hold them. They stay open until new readings
/// show no removal.
pub(crate) fn add_responses(outcome: &mut Outcome, with_response: &BTreeSet<OpenRequest>) {
    // Without a holder, the response counts as having come in time. Tanist would then blame the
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

/// Returns the partitions of a request from which Kafka is removing the failed broker.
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

/// Proposes a plan that cancels these removals, except where the ISR is empty and Kafka would
/// refuse.
///
/// Like every plan, it needs the guard and a commit (invariants 2 and 3), and waits for a running
/// plan (invariant 9). Kafka may finish the removal first. The partition then has one replica
/// fewer, but loses no acknowledged record, and `lost_replicas.rs` requests the replica again once
/// its broker is healthy.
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

    // The incident has reasons of its own for waiting, and these matter more.
    if proposal.ruling() == Some(&GuardRuling::Allowed) {
        round.decide(IncidentRef::Open(incident), &proposal);
    }
}
