//! Sends the request of a fast failover, which takes a failed broker out of the ISRs and elects new
//! leaders. This is the most dangerous code in Tanist.
//!
//! On the path of a crash, `step_sender.rs` has just read the partitions again, and has chosen the
//! broker that forwards the request to the active controller. If the request can still remove
//! replicas afterwards, the controller's `failover/open_requests.rs` watches its partitions.
//!
//! The request is one `AlterPartitionReassignments` that names each partition three times: first
//! without the failed broker, and then twice with it. Kafka checks no expected state (decision 4).
//! If another replica has left the ISR by the time Kafka runs the request, there is no failover.
//! Kafka begins to remove the replica on the failed broker instead, and deletes it as soon as all
//! others are in sync again. That can take less than a second.
//!
//! So the request goes only through a broker that has just reached the controller, and a cancel of
//! the reassignments is written right behind it on the same connection. A broker reads the next
//! request of a connection only after it has responded to the one before. However long it holds the
//! first request, the cancel follows one round trip later, and changes nothing where the failover
//! has worked. But a broker drops unread requests when the connection closes, so the connection
//! must stay open until Kafka has responded to the cancel.
//!
//! A partition can still lose its replica on the failed broker, if the forwarding broker dies or
//! rejoins an ISR between the two requests. All partitions of the request can lose that replica if
//! the connection ends while the forwarding broker hangs, for example at a proxy's idle timeout.
//! That broker then forwards the request without the cancel.
//!
//! Tanist accepts this risk because no documented request shrinks an ISR, and `acks=all` writes
//! would wait until Kafka removes the failed broker itself (decision 4). Losing that replica loses
//! no acknowledged record. The guard allows the request only where all replicas are in sync and
//! `min.insync.replicas` of them remain (invariant 8).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::FutureExt;
use futures::future::join;
use kafka_protocol::ResponseError;

use super::network::{CallError, Cause, Network, Purpose};
use super::preflight::ReadyPartition;
use super::request::{Reassignment, ReplicationFactorChange, Reply, Request, is_denial};
use super::step_sender::{ApplyError, Responder, SendLease, StepSender, refusal_from, refusals};
use super::timing::CANCEL_KEPT_FOR;
use tanist_model::basics::ids::{BrokerId, PartitionId};
use tanist_model::failover::fast_failover::OpenRequest;
use tanist_model::failover::observation::{Fact, ProbeError};
use tanist_model::failover::outcome::StepRefusal;
use tanist_model::kafka::metadata::PartitionSet;

/// The partitions for which Kafka has begun to remove a replica instead of failing over.
#[derive(Debug, Default)]
struct Removals {
    cancelled: Vec<PartitionId>,
    in_progress: Vec<PartitionId>,
}

impl<N: Network> StepSender<N> {
    /// Takes `failed` out of the ISRs of the partitions in `ready`. Returns the partitions for
    /// which Kafka has not done that, with the reasons.
    ///
    /// Sets `open_request` if the request can still remove replicas, also when it returns an error.
    pub(super) async fn remove_from_isr(
        &self,
        failed: BrokerId,
        ready: &[ReadyPartition],
        forwarder: &Responder<N::Connection>,
        lease: SendLease,
        open_request: &mut Option<OpenRequest>,
    ) -> Result<Vec<(StepRefusal, PartitionId)>, ApplyError> {
        self.check_replica(failed, ready, forwarder, lease).await?;

        let partitions: PartitionSet = ready.iter().map(|partition| partition.id).collect();
        let request = reassign(
            ready
                .iter()
                .flat_map(|partition| partition.without(failed))
                .collect(),
        );

        let client = Arc::clone(&self.client);
        let connection = Arc::clone(&forwarder.connection);
        let behind = self.request_behind(&partitions);
        let mut behind = async move {
            client
                .network
                .call(&connection, behind, CANCEL_KEPT_FOR)
                .await
        }
        .boxed();

        let within = self.remaining(lease)?;
        let request = self
            .client
            .network
            .call(&forwarder.connection, request, within);
        let (response, response_behind) =
            join(request, self.client.within(within, &mut behind)).await;
        if let Err(CallError {
            may_have_arrived: false,
            message,
            ..
        }) = response
        {
            return Err(ApplyError::Unreachable(message));
        }

        let is_waiting = response_behind.is_none();
        let Some(removals) =
            response_behind.and_then(|response| read_removals(response, &partitions))
        else {
            // The request behind the failover has no response that proves that Kafka has finished
            // the failover. So the forwarding broker may still hold the failover, and pass it on
            // later. Tanist does not repeat it through another broker, and the trio leader watches
            // these partitions (decision 5). Later steps use a new connection, because they would
            // wait behind the held request. If the second request still waits for its response, a
            // task keeps the old connection open, also after this step has ended. Closing it would
            // make the broker drop the cancel.
            let open = OpenRequest {
                partitions,
                held_by: BTreeSet::from([forwarder.broker]),
            };
            *open_request = Some(open.clone());
            self.selector().timed_out(&forwarder.broker);
            self.client
                .retire_connection(forwarder.broker, Purpose::Steps);

            if is_waiting {
                let client = Arc::clone(&self.client);
                let keep_connection = async move {
                    if read_removals(behind.await, &open.partitions).is_some() {
                        client.network.report(Fact::LateResponse(open)).await;
                    }
                };
                self.client.network.spawn(keep_connection.boxed());
            }

            return Err(ApplyError::NoResponse(format!(
                "{} has not responded to the failover",
                forwarder.broker
            )));
        };

        if !removals.in_progress.is_empty() {
            let partitions = removals.in_progress.iter().copied().collect();
            *open_request = Some(OpenRequest {
                partitions,
                held_by: BTreeSet::new(),
            });
        }

        // Collect the partitions that did not fail over. If a partition has several reasons, the
        // one that is inserted last counts.
        let mut unmoved = BTreeMap::new();
        for id in removals.cancelled {
            unmoved.insert(id, StepRefusal::Stale);
        }
        for id in removals.in_progress {
            unmoved.insert(id, StepRefusal::NotConfirmed);
        }
        for (why, id) in refused_partitions(response, &partitions)? {
            unmoved.insert(id, why);
        }

        Ok(unmoved.into_iter().map(|(id, why)| (why, id)).collect())
    }

    /// Returns the request that is written right behind the fast failover, on the same connection.
    /// It deals with replica removals that Kafka may have begun instead of failing over.
    ///
    /// On a Kafka release that the project has tested, it cancels the reassignments of all
    /// partitions of the failover. That also ends a reassignment that somebody has begun on them
    /// since Tanist listed the reassignments, and that person has to start it again. This is
    /// accepted, because listing them again before the cancel would give Kafka time to delete a
    /// replica.
    ///
    /// An untested release might treat the failover as a reassignment that adds the failed broker.
    /// A cancel would then remove that broker. So on such a release, the request only lists the
    /// reassignments, and the trio leader later cancels those that remove the failed broker.
    fn request_behind(&self, partitions: &PartitionSet) -> Request {
        if !self.client.known.are_releases_tested() {
            return Request::ListReassignments;
        }

        let cancels = partitions
            .iter()
            .map(|partition| Reassignment {
                partition,
                replicas: None,
            })
            .collect();
        reassign(cancels)
    }

    /// Asks Kafka whether it accepts the failed broker in a list of replicas, with a request that
    /// changes nothing. Returns an error if the fast failover must not be sent.
    ///
    /// The fast failover first sets each partition's replicas without the failed broker, and then
    /// with it again. If that broker is cordoned or not registered, Kafka accepts only the first
    /// list. Every partition would lose that replica at once, and there would be nothing to cancel.
    /// Tanist's own data is not enough for this check: only the broker itself reports a cordon, so
    /// that data can be old.
    async fn check_replica(
        &self,
        failed: BrokerId,
        ready: &[ReadyPartition],
        forwarder: &Responder<N::Connection>,
        lease: SendLease,
    ) -> Result<(), ApplyError> {
        let Some(partition) = ready
            .iter()
            .max_by_key(|partition| partition.replicas.len())
        else {
            return Ok(());
        };

        let request = Request::CheckReplica {
            partition: partition.id,
            broker: failed,
        };
        let within = self.remaining(lease)?;
        let network = &self.client.network;
        let code = match network.call(&forwarder.connection, request, within).await {
            Ok(Reply::PartitionResults(results)) => results.get(&partition.id).copied().flatten(),
            // Kafka before 4.1 does not support this check, and cannot cordon brokers.
            Err(CallError {
                cause: Cause::Other(ProbeError::Unsupported),
                ..
            }) => return Ok(()),
            Err(CallError {
                cause: Cause::Kafka(code),
                ..
            }) => Some(code),
            // The controller has just responded through this connection. So a timeout counts as the
            // end of the step's time limit, and not as an unreachable controller.
            Err(CallError {
                cause: Cause::NoResponse(_),
                ..
            }) => return Err(ApplyError::Expired),
            Ok(_) | Err(_) => None,
        };

        match code {
            Some(ResponseError::InvalidReplicationFactor) => Ok(()),
            Some(ResponseError::UnknownTopicOrPartition) => {
                Err(ApplyError::Stale(StepRefusal::Stale))
            }
            Some(code) if is_denial(code) => {
                Err(ApplyError::Refused(refusal_from(code), code.to_string()))
            }
            Some(code @ ResponseError::InvalidReplicaAssignment) => Err(ApplyError::Refused(
                refusal_from(code),
                format!("{failed} is cordoned or not registered"),
            )),
            _ => Err(ApplyError::Unreachable(format!(
                "Kafka has not said whether it accepts {failed} as a replica"
            ))),
        }
    }
}

fn reassign(reassignments: Vec<Reassignment>) -> Request {
    Request::Reassign {
        reassignments,
        factor_change: ReplicationFactorChange::Allowed,
    }
}

/// Finds the replica removals that a fast failover has started, in the response to the request
/// behind it: a cancel, or a listing of the reassignments. Returns `None` if the response does not
/// prove that Kafka has finished the failover request.
fn read_removals(
    response: Result<Reply, CallError>,
    partitions: &PartitionSet,
) -> Option<Removals> {
    let mut removals = Removals::default();
    match response {
        Ok(Reply::Reassignments(ongoing)) => {
            removals.in_progress = ongoing
                .iter()
                .filter(|(id, ongoing)| partitions.contains(id) && ongoing.only_removes())
                .map(|(id, _)| *id)
                .collect();
        }
        Ok(Reply::PartitionResults(results)) => {
            for (id, error) in results {
                match error {
                    None => removals.cancelled.push(id),
                    Some(
                        ResponseError::NoReassignmentInProgress
                        | ResponseError::UnknownTopicOrPartition,
                    ) => {}
                    Some(ResponseError::RequestTimedOut) => return None,
                    // The cancel has failed, so a removal may still be in progress. For example,
                    // Kafka refuses to cancel while the ISR is empty.
                    Some(_) => removals.in_progress.push(id),
                }
            }
        }
        // Kafka has denied the request for lack of a permission. The failover needs that permission
        // too, so it cannot have started a removal.
        Err(CallError {
            cause: Cause::Kafka(code),
            ..
        }) if is_denial(code) => {}
        Ok(_) | Err(_) => return None,
    }

    Some(removals)
}

/// Returns the partitions for which Kafka has refused the failover.
fn refused_partitions(
    response: Result<Reply, CallError>,
    partitions: &PartitionSet,
) -> Result<Vec<(StepRefusal, PartitionId)>, ApplyError> {
    match response {
        Ok(Reply::PartitionResults(results)) => refusals(results),
        Ok(other) => Err(ApplyError::NoResponse(format!(
            "unexpected reply {other:?}"
        ))),
        Err(CallError {
            cause: Cause::Kafka(code),
            message,
            ..
        }) if is_denial(code) => Err(ApplyError::Refused(StepRefusal::Denied, message)),
        Err(CallError {
            cause: Cause::Kafka(code),
            ..
        }) if code != ResponseError::RequestTimedOut => Ok(partitions
            .iter()
            .map(|id| (refusal_from(code), id))
            .collect()),
        Err(CallError { message, .. }) => Err(ApplyError::NoResponse(message)),
    }
}
