//! Reads the metadata log of a real cluster from the beginning, and records every change.
//!
//! Polling the current state would miss short changes, such as a fence that the next heartbeat
//! undoes.

use std::collections::BTreeMap;
use std::time::Duration;

use super::metadata_records::{self as records, MetadataRecord, TrackedPartition};
use crate::admin::error_chain;
use crate::differential::reading::{ObservedPartition, ObservedRegistration};
use crate::requests::{FetchFrom, METADATA_TOPIC_ID};
use crate::{LabError, LabRequests};
use tanist_kafka_client::wire::{Connection, WireError};
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::kafka::metadata::BrokerState;

/// The current state of the cluster, and the changes since they were last taken.
#[derive(Debug, Default)]
pub(super) struct MetadataLog {
    next_offset: i64,
    last_leader_epoch: i32,
    names: BTreeMap<TopicId, String>,
    partitions: BTreeMap<PartitionId, TrackedPartition>,
    brokers: BTreeMap<BrokerId, ObservedRegistration>,
    /// The last known epoch of each broker, even if it is no longer registered.
    broker_epochs: BTreeMap<BrokerId, i64>,
    /// By topic. Each topic has only partition 0.
    partition_changes: BTreeMap<String, Vec<ObservedPartition>>,
    registration_changes: BTreeMap<BrokerId, Vec<ObservedRegistration>>,
}

impl TrackedPartition {
    /// Returns whether the partition has a leader, all replicas in sync and no reassignment.
    pub(super) fn is_fully_in_sync(&self) -> bool {
        let in_sync = self.state.isr.len() == self.state.replicas.len();
        self.state.leader.is_some() && in_sync && !self.adding && !self.removing
    }
}

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const FETCH_BYTES: i32 = 4 << 20;

impl MetadataLog {
    /// Reads all records up to the current high watermark.
    pub(super) async fn catch_up(&mut self, controller: &Connection) -> Result<(), LabError> {
        let failed = |error: WireError| LabError::Kafka {
            action: "read the metadata log".to_owned(),
            response: error_chain(&error),
        };
        let invalid = |error: &dyn std::error::Error| LabError::Kafka {
            action: "decode the metadata log".to_owned(),
            response: error_chain(error),
        };
        let quorum = controller.quorum(CALL_TIMEOUT).await.map_err(failed)?.body;
        let high_watermark = quorum.high_watermark.unwrap_or_default();

        while self.next_offset < high_watermark {
            let from = FetchFrom {
                cluster_id: None,
                topic_id: METADATA_TOPIC_ID,
                partition: 0,
                offset: self.next_offset,
                leader_epoch: Some(quorum.leader_epoch),
                last_fetched_epoch: Some(self.last_leader_epoch),
                bytes_max: FETCH_BYTES,
                wait: Duration::from_millis(100),
            };

            let fetched = controller
                .fetch(&from, CALL_TIMEOUT)
                .await
                .map_err(failed)?
                .body;
            if fetched.error.is_some() || fetched.snapshot.is_some() || fetched.diverging.is_some()
            {
                let response = format!(
                    "{:?} {:?} {:?}",
                    fetched.error, fetched.snapshot, fetched.diverging
                );
                return Err(LabError::Kafka {
                    action: "read the metadata log from its beginning".to_owned(),
                    response,
                });
            }

            for batch in fetched.batches {
                if !batch.control {
                    for value in batch.records.into_iter().filter_map(|record| record.value) {
                        self.apply(
                            records::decode_record(value)
                                .map_err(|malformed| invalid(&malformed))?,
                        );
                    }
                }
                self.next_offset = batch.next_offset;
                self.last_leader_epoch = batch.leader_epoch;
            }
        }

        Ok(())
    }

    pub(super) fn brokers(&self) -> &BTreeMap<BrokerId, ObservedRegistration> {
        &self.brokers
    }

    pub(super) fn broker_epoch(&self, broker: BrokerId) -> Option<i64> {
        self.broker_epochs.get(&broker).copied()
    }

    pub(super) fn partition(&self, topic: &str) -> Option<&TrackedPartition> {
        let id = self
            .names
            .iter()
            .find(|(_, name)| *name == topic)
            .map(|(id, _)| *id)?;
        self.partitions.get(&PartitionId {
            topic: id,
            number: 0,
        })
    }

    /// Removes and returns the changes of a topic's partition.
    pub(super) fn take_partition_changes(&mut self, topic: &str) -> Vec<ObservedPartition> {
        self.partition_changes.remove(topic).unwrap_or_default()
    }

    /// Removes and returns the changes of all registrations. If a broker has none, returns its
    /// current registration.
    pub(super) fn take_registration_changes(
        &mut self,
    ) -> BTreeMap<BrokerId, Vec<ObservedRegistration>> {
        let mut changes = std::mem::take(&mut self.registration_changes);
        for (id, registered) in &self.brokers {
            changes.entry(*id).or_insert_with(|| vec![*registered]);
        }
        changes
    }

    fn apply(&mut self, record: MetadataRecord) {
        match record {
            MetadataRecord::RegisterBroker {
                broker,
                epoch,
                fenced,
                shutting_down,
            } => {
                let state = broker_state(fenced, shutting_down);
                self.register(
                    broker,
                    ObservedRegistration {
                        state,
                        epoch: Some(epoch.0),
                    },
                );
            }
            MetadataRecord::UnregisterBroker { broker } => {
                self.register(
                    broker,
                    ObservedRegistration {
                        state: BrokerState::Unregistered,
                        epoch: None,
                    },
                );
            }
            MetadataRecord::BrokerRegistrationChange {
                broker,
                fenced,
                shutting_down,
            } => {
                let Some(previous) = self.brokers.get(&broker).copied() else {
                    return;
                };
                let fenced = fenced.unwrap_or(previous.state == BrokerState::Fenced);
                let leaving = shutting_down || previous.state == BrokerState::ShuttingDown;
                self.register(
                    broker,
                    ObservedRegistration {
                        state: broker_state(fenced, leaving),
                        ..previous
                    },
                );
            }
            MetadataRecord::Topic { topic, name } => {
                self.names.insert(topic, name);
            }
            MetadataRecord::RemoveTopic { topic } => {
                self.partitions.retain(|id, _| id.topic != topic);
                if let Some(name) = self.names.remove(&topic) {
                    self.partition_changes
                        .entry(name)
                        .or_default()
                        .push(ObservedPartition::Deleted);
                }
            }
            MetadataRecord::Partition { partition, tracked } => {
                self.update_partition(partition, tracked)
            }
            MetadataRecord::PartitionChange { partition, change } => self.change(partition, change),
            MetadataRecord::ClearElr { topic } => self.clear_elr(topic.as_deref()),
            MetadataRecord::Other => {}
        }
    }

    fn change(&mut self, partition: PartitionId, change: records::PartitionChange) {
        let Some(mut tracked) = self.partitions.get(&partition).cloned() else {
            return;
        };

        tracked.state.partition_epoch = tracked.state.partition_epoch.saturating_add(1);
        if let Some(leader) = change.leader {
            tracked.state.leader = leader;
            tracked.state.leader_epoch = tracked.state.leader_epoch.saturating_add(1);
        }
        if let Some(isr) = change.isr {
            tracked.state.isr = isr.into_iter().collect();
        }
        if let Some(elr) = change.elr {
            tracked.state.elr = elr.into_iter().collect();
        }
        if let Some(replicas) = change.replicas {
            tracked.state.replicas = replicas;
        }

        tracked.adding = change.adding.unwrap_or(tracked.adding);
        tracked.removing = change.removing.unwrap_or(tracked.removing);
        self.update_partition(partition, tracked);
    }

    fn clear_elr(&mut self, topic: Option<&str>) {
        let cleared: Vec<(PartitionId, TrackedPartition)> = self
            .partitions
            .iter()
            .filter(|(id, tracked)| {
                let named = topic.is_none_or(|topic| {
                    self.names.get(&id.topic).is_some_and(|name| name == topic)
                });
                named && !tracked.state.elr.is_empty()
            })
            .map(|(id, tracked)| (*id, tracked.clone()))
            .collect();

        for (id, mut tracked) in cleared {
            tracked.state.elr.clear();
            self.update_partition(id, tracked);
        }
    }

    fn update_partition(&mut self, partition: PartitionId, tracked: TrackedPartition) {
        if partition.number == 0
            && let Some(name) = self.names.get(&partition.topic)
        {
            self.partition_changes
                .entry(name.clone())
                .or_default()
                .push(ObservedPartition::Exists(tracked.state.clone()));
        }
        self.partitions.insert(partition, tracked);
    }

    fn register(&mut self, broker: BrokerId, registered: ObservedRegistration) {
        if let Some(epoch) = registered.epoch {
            self.broker_epochs.insert(broker, epoch);
        }
        self.brokers.insert(broker, registered);
        self.registration_changes
            .entry(broker)
            .or_default()
            .push(registered);
    }
}

fn broker_state(fenced: bool, shutting_down: bool) -> BrokerState {
    match (fenced, shutting_down) {
        (true, _) => BrokerState::Fenced,
        (false, true) => BrokerState::ShuttingDown,
        (false, false) => BrokerState::Active,
    }
}
