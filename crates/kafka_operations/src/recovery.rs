//! Elects the best surviving replicas of partitions without a leader.
//!
//! This is the only unclean election that Tanist requests (invariant 7), and it cannot be undone:
//! within a second, the other replicas cut their logs to that of the new leader. The request names
//! no broker, and Kafka takes the first replica that runs. So the step checks that the replicas are
//! still those that a person has approved, sorts them by rank, and reads that order back before it
//! elects. If the best replica fails in the last moment, the second best wins, as the plan has
//! said.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use super::StepSender;
use super::network::{Network, Purpose};
use super::preflight::step_status;
use super::request::{ElectionKind, Reassignment, ReplicationFactorChange, Reply, Request};
use super::step_sender::{ApplyError, PeerPreference, SendLease, after_reorder};
use super::timing::RECHECK_TIMEOUT;
use tanist_model::basics::ids::{BrokerId, Offset, PartitionId};
use tanist_model::change::recovery::{MissingReplica, PartitionRecovery, RecoveryProgress};
use tanist_model::failover::outcome::{StepRefusal, StepStatus};
use tanist_model::kafka::metadata::{ClusterMetadata, Registration};

/// The time between two checks whether the metadata shows the new order of the replicas. Brokers
/// usually show it after some milliseconds.
const ORDER_CHECK_INTERVAL: Duration = Duration::from_millis(20);

impl<N: Network> StepSender<N> {
    /// Reorders the replicas of partitions without a leader, and elects the best one of each. Sends
    /// no change if a partition or a replica has changed since the plan was made.
    pub(super) async fn recover(
        &self,
        recoveries: &[PartitionRecovery],
        lease: SendLease,
    ) -> Result<StepStatus, ApplyError> {
        let mut preference = PeerPreference::default();
        let metadata = self
            .reread_unchanged(recoveries, &mut preference, lease)
            .await?;
        self.check_logs(recoveries, lease).await?;
        // The list of reassignments is not needed. The request only finds a broker that reaches the
        // active controller, and stores it in `preference`.
        self.ongoing_reassignments(&mut preference, lease).await?;

        let unordered = recoveries
            .iter()
            .filter(|recovery| replicas_of(recovery, &metadata) != recovery.new_order())
            .collect();
        self.sort_replicas(unordered, &preference, lease).await?;

        let refused = self
            .elect_first_replicas(recoveries, &preference, lease)
            .await
            .map_err(after_reorder)?;
        let elected: Vec<PartitionId> = recoveries
            .iter()
            .map(|recovery| recovery.partition)
            .filter(|id| refused.iter().all(|(_, refused)| refused != id))
            .collect();
        Ok(step_status(&elected, &refused))
    }

    /// Reads the partitions and the brokers again, and fails unless all partitions still wait for
    /// the planned election.
    async fn reread_unchanged(
        &self,
        recoveries: &[PartitionRecovery],
        preference: &mut PeerPreference,
        lease: SendLease,
    ) -> Result<ClusterMetadata, ApplyError> {
        let topics = recoveries
            .iter()
            .map(|recovery| recovery.partition.topic)
            .collect();
        let metadata = self.reread_partitions(&topics, preference, lease).await?;

        let read = |reply| match reply {
            Reply::Cluster { registered, .. } => Some(registered),
            _ => None,
        };
        let (_, registered) = self
            .first_response(preference, &Request::DescribeCluster, read, lease)
            .await?;
        let mut metadata = Arc::unwrap_or_clone(metadata);
        metadata.brokers = registered
            .into_iter()
            .map(|(broker, state)| (broker, Registration { rack: None, state }))
            .collect();

        let is_unchanged = recoveries
            .iter()
            .all(|recovery| recovery.progress(&metadata) == RecoveryProgress::AwaitsElection);
        if is_unchanged {
            Ok(metadata)
        } else {
            Err(ApplyError::Stale(StepRefusal::Stale))
        }
    }

    /// Checks that the replicas are still as the plan shows them: each has the same log end offset,
    /// and those that did not respond still do not. The metadata alone would not show a broker that
    /// has restarted with another disk, or a fenced one that responds again.
    async fn check_logs(
        &self,
        recoveries: &[PartitionRecovery],
        lease: SendLease,
    ) -> Result<(), ApplyError> {
        let mut planned: BTreeMap<BrokerId, BTreeMap<PartitionId, Option<Offset>>> =
            BTreeMap::new();
        for recovery in recoveries {
            // Stop if a broker that was down responds to pings again. It may have the best replica,
            // even if it does not tell its log end offset in time.
            let has_returned = recovery.missing.iter().any(|(broker, why)| {
                *why != MissingReplica::NoResponse && self.client.known.responds(*broker)
            });
            if has_returned {
                return Err(ApplyError::Stale(StepRefusal::Stale));
            }

            let known = recovery
                .survivors()
                .map(|known| (known.replica.broker, Some(known.replica.log_end_offset)));
            let silent = recovery
                .missing_because(MissingReplica::NoResponse)
                .map(|broker| (broker, None));
            for (broker, log_end_offset) in known.chain(silent) {
                planned
                    .entry(broker)
                    .or_default()
                    .insert(recovery.partition, log_end_offset);
            }
        }

        let within = self.remaining(lease)?.min(RECHECK_TIMEOUT);
        let checks = planned
            .into_iter()
            .map(|(broker, log_end_offsets)| self.check_logs_of(broker, log_end_offsets, within));
        join_all(checks).await.into_iter().collect()
    }

    /// Fails unless the broker's log end offsets equal those in `planned`. A planned offset of
    /// `None` means that the replica did not respond when the plan was made.
    async fn check_logs_of(
        &self,
        broker: BrokerId,
        planned: BTreeMap<PartitionId, Option<Offset>>,
        within: Duration,
    ) -> Result<(), ApplyError> {
        let request = Request::Offsets {
            hosted: planned.keys().copied().collect(),
            led: Vec::new(),
        };
        let log_end_offsets = match self
            .client
            .ask(broker, Purpose::Steps, request, within)
            .await
        {
            Ok(Reply::Offsets(reading)) => reading.log_end_offsets,
            _ if planned.values().all(Option::is_none) => return Ok(()),
            _ => {
                let message = format!("{broker} did not confirm its replicas in time");
                return Err(ApplyError::Unreachable(message));
            }
        };

        for (id, planned_end) in planned {
            if log_end_offsets.get(&id).map(|end| end.offset) != planned_end {
                return Err(ApplyError::Stale(StepRefusal::Stale));
            }
        }
        Ok(())
    }

    /// Sends the new replica order of each partition to Kafka. If Kafka refuses an order, tries the
    /// next one of [`possible_orders`].
    async fn sort_replicas(
        &self,
        mut unordered: Vec<&PartitionRecovery>,
        preference: &PeerPreference,
        lease: SendLease,
    ) -> Result<(), ApplyError> {
        let mut attempt = 0;
        while !unordered.is_empty() {
            let request = reorder_request(&unordered, attempt)
                .ok_or_else(|| refused_order(StepRefusal::InvalidReplicas))?;
            let refused = match self.send_for_partitions(request, preference, lease).await {
                Err(error) if attempt > 0 => return Err(after_reorder(error)),
                result => result?,
            };

            let mut invalid = BTreeSet::new();
            for (why, id) in refused {
                if why != StepRefusal::InvalidReplicas {
                    return Err(refused_order(why));
                }
                invalid.insert(id);
            }

            unordered.retain(|recovery| invalid.contains(&recovery.partition));
            attempt += 1;
        }
        Ok(())
    }

    /// Waits until the metadata shows the replicas in the order of their ranks, and then elects.
    /// Returns the partitions that Kafka refused.
    async fn elect_first_replicas(
        &self,
        recoveries: &[PartitionRecovery],
        forwarder: &PeerPreference,
        lease: SendLease,
    ) -> Result<Vec<(StepRefusal, PartitionId)>, ApplyError> {
        // The loop cannot run forever: `reread_unchanged` fails when the lease expires.
        loop {
            let metadata = self
                .reread_unchanged(recoveries, &mut PeerPreference::default(), lease)
                .await?;
            if recoveries
                .iter()
                .all(|recovery| has_survivors_first(recovery, &metadata))
            {
                break;
            }
            self.client.network.sleep(ORDER_CHECK_INTERVAL).await;
        }

        let request = Request::ElectLeaders {
            kind: ElectionKind::Unclean,
            partitions: recoveries
                .iter()
                .map(|recovery| recovery.partition)
                .collect(),
        };
        self.send_for_partitions(request, forwarder, lease).await
    }
}

fn refused_order(why: StepRefusal) -> ApplyError {
    let message = "Kafka refused a new order of replicas, so Tanist requested no election";
    ApplyError::Refused(why, message.to_owned())
}

fn replicas_of<'a>(recovery: &PartitionRecovery, metadata: &'a ClusterMetadata) -> &'a [BrokerId] {
    metadata
        .partitions
        .get(&recovery.partition)
        .map_or(&[], |partition| &partition.replicas)
}

fn has_survivors_first(recovery: &PartitionRecovery, metadata: &ClusterMetadata) -> bool {
    let ranked: Vec<BrokerId> = recovery
        .survivors()
        .map(|known| known.replica.broker)
        .collect();
    replicas_of(recovery, metadata).starts_with(&ranked)
}

/// Builds the request that gives each partition its replica order number `attempt`. Returns `None`
/// if a partition has no order left to try.
fn reorder_request(recoveries: &[&PartitionRecovery], attempt: usize) -> Option<Request> {
    let mut reassignments = Vec::new();
    for recovery in recoveries {
        let order = possible_orders(recovery).into_iter().nth(attempt)?;
        reassignments.push(Reassignment {
            partition: recovery.partition,
            replicas: Some(order),
        });
    }

    // Allow another replication factor, because the new order can leave out an unregistered broker.
    // During a reassignment, Kafka even sees an unchanged list as a new replication factor, because
    // it does not count the replicas that are being removed.
    Some(Request::Reassign {
        reassignments,
        factor_change: ReplicationFactorChange::Allowed,
    })
}

/// Returns the lists of replicas to try, the complete one first.
///
/// Kafka 3.9 shows that a broker is unregistered only by refusing a list that names it. So each
/// later list leaves out one broker that may be unregistered, and the last list leaves out all such
/// brokers.
fn possible_orders(recovery: &PartitionRecovery) -> Vec<Vec<BrokerId>> {
    let in_doubt: Vec<BrokerId> = recovery
        .missing_because(MissingReplica::DownOrUnregistered)
        .collect();

    let mut orders = vec![recovery.new_order()];
    for left_out in in_doubt.chunks(1).chain([in_doubt.as_slice()]) {
        let mut order = recovery.new_order();
        order.retain(|broker| !left_out.contains(broker));
        orders.push(order);
    }

    orders.dedup();
    orders
}
