//! Carries out one step of a requested change.
//!
//! Each step first reads the current state and sends only what is missing, so a step can be
//! repeated after an interruption.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;

use super::StepSender;
use super::network::Network;
use super::preflight::step_status;
use super::request::{
    NewSettings, OngoingReassignment, Reassignment, ReplicationFactorChange, Reply, Request,
};
use super::step_sender::{ApplyError, PeerPreference, SendLease, refusal_from};
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::change::plan::{ChangeStep, ReplicaChange, SettingChange, SettingOwner};
use tanist_model::failover::outcome::{StepRefusal, StepStatus};
use tanist_model::kafka::metadata::{ClusterMetadata, PartitionSet};

/// The most topics whose settings one request changes. Each setting becomes a metadata record, and
/// Kafka's controllers refuse requests that lead to more than 10,000 of them.
const OWNERS_PER_REQUEST_MAX: usize = 1_000;

impl<N: Network> StepSender<N> {
    pub(super) async fn carry_out(
        &self,
        step: &ChangeStep,
        lease: SendLease,
    ) -> Result<StepStatus, ApplyError> {
        match step {
            ChangeStep::Reassign { partitions } => self.reassign(partitions, lease).await,
            ChangeStep::Recover { partitions } => self.recover(partitions, lease).await,
            ChangeStep::CancelReassignments { partitions } => {
                self.cancel_reassignments(partitions, lease).await
            }
            // These steps never arrive here. Tanist's controller sends leader moves as
            // `Action::ReorderAndElect`, and changes Tanist's own settings itself.
            ChangeStep::MoveLeaders { .. } | ChangeStep::ChangeTanist { .. } => {
                Err(ApplyError::Stale(StepRefusal::Stale))
            }
            ChangeStep::ChangeSettings { settings } => self
                .change_settings(settings, lease)
                .await
                .map_err(change_error),
            ChangeStep::AddPartitions {
                topic,
                existing,
                replicas,
            } => self
                .add_partitions(*topic, *existing, replicas, lease)
                .await
                .map_err(change_error),
            ChangeStep::CreateTopic(topic) => {
                let mut preference = PeerPreference::default();
                self.find_forwarder(&mut preference, lease).await?;

                let request = Request::CreateTopic(topic.clone());
                let reply = self.send(request, &preference, lease).await;
                match reply.map_err(change_error)? {
                    Reply::TopicCreated(id) => {
                        let created = new_partitions(id, 0, topic.replicas.len());
                        Ok(step_status(&created, &[]))
                    }
                    other => Err(ApplyError::NoResponse(format!(
                        "unexpected reply {other:?}"
                    ))),
                }
            }
        }
    }

    async fn reassign(
        &self,
        changes: &[ReplicaChange],
        lease: SendLease,
    ) -> Result<StepStatus, ApplyError> {
        let topics = changes
            .iter()
            .map(|change| change.partition.topic)
            .collect();
        let mut preference = PeerPreference::default();
        let metadata = self
            .reread_partitions(&topics, &mut preference, lease)
            .await?;
        let ongoing = self.ongoing_reassignments(&mut preference, lease).await?;

        let mut ready = Vec::new();
        let mut done = Vec::new();
        let mut skipped = Vec::new();
        for change in changes {
            match replica_state(change, &metadata, &ongoing) {
                ReplicaState::AsPlanned => ready.push(change),
                ReplicaState::AlreadyDone => done.push(change.partition),
                ReplicaState::Changed => skipped.push((StepRefusal::Stale, change.partition)),
            }
        }

        if ready.is_empty() && done.is_empty() {
            return Err(ApplyError::Stale(StepRefusal::Stale));
        }

        if !ready.is_empty() {
            let request = reassign_request(&ready);
            let refused = self
                .send_for_partitions(request, &preference, lease)
                .await?;
            let accepted: BTreeSet<PartitionId> =
                accepted(ready.iter().map(|change| change.partition), &refused)
                    .into_iter()
                    .collect();
            for change in ready {
                if accepted.contains(&change.partition) {
                    self.client
                        .known
                        .learn_accepted(change, self.client.network.now());
                }
            }
            done.extend(accepted);
            skipped.extend(refused);
        }

        Ok(step_status(&done, &skipped))
    }

    async fn cancel_reassignments(
        &self,
        wanted: &PartitionSet,
        lease: SendLease,
    ) -> Result<StepStatus, ApplyError> {
        let topics = wanted.iter().map(|id| id.topic).collect();
        let mut preference = PeerPreference::default();
        // Read the partitions only so that the client learns the names of their topics, which the
        // request needs.
        self.reread_partitions(&topics, &mut preference, lease)
            .await?;
        let ongoing = self.ongoing_reassignments(&mut preference, lease).await?;

        let reassignments: Vec<Reassignment> = wanted
            .iter()
            .filter(|id| ongoing.contains_key(id))
            .map(|partition| Reassignment {
                partition,
                replicas: None,
            })
            .collect();
        if reassignments.is_empty() {
            return Ok(step_status(&wanted.iter().collect::<Vec<_>>(), &[]));
        }

        let request = Request::Reassign {
            reassignments,
            factor_change: ReplicationFactorChange::Forbidden,
        };
        let refused = self
            .send_for_partitions(request, &preference, lease)
            .await?;
        Ok(step_status(&accepted(wanted.iter(), &refused), &refused))
    }

    /// Changes all settings at the same time, with one request for each broker and as few as
    /// possible for topics.
    async fn change_settings(
        &self,
        changes: &[SettingChange],
        lease: SendLease,
    ) -> Result<StepStatus, ApplyError> {
        let mut settings = NewSettings::new();
        for change in changes {
            settings
                .entry(change.owner)
                .or_default()
                .insert(change.name.clone(), change.to.clone());
        }

        let mut preference = PeerPreference::default();
        let mut refused = BTreeSet::new();
        let topics: BTreeSet<TopicId> = settings.keys().filter_map(|owner| owner.topic()).collect();
        if !topics.is_empty() {
            let metadata = self
                .reread_partitions(&topics, &mut preference, lease)
                .await?;
            for (_, values) in
                settings.extract_if(.., |owner, _| is_deleted_topic(*owner, &metadata))
            {
                // The topic is deleted: a reset is done already, but a new value cannot be set.
                if values.values().any(Option::is_some) {
                    refused.insert(StepRefusal::Stale);
                }
            }
        }

        let mut requests = Vec::new();
        // Send the settings of each broker to that broker, because it accepts only its own.
        for (owner, values) in
            settings.extract_if(.., |owner, _| matches!(owner, SettingOwner::Broker(_)))
        {
            let SettingOwner::Broker(broker) = owner else {
                continue;
            };
            requests.push((vec![broker], NewSettings::from([(owner, values)])));
        }

        if !settings.is_empty() {
            self.find_forwarder(&mut preference, lease).await?;
        }
        while !settings.is_empty() {
            let later = match settings.keys().nth(OWNERS_PER_REQUEST_MAX).copied() {
                Some(owner) => settings.split_off(&owner),
                None => NewSettings::new(),
            };
            let batch = std::mem::replace(&mut settings, later);
            requests.push((self.peers_for_changes(&preference), batch));
        }

        let requests = requests
            .into_iter()
            .map(|(peers, batch)| self.send_to(peers, Request::AlterSettings(batch), lease));
        combine_results(join_all(requests).await, refused)
    }

    async fn add_partitions(
        &self,
        topic: TopicId,
        existing: u32,
        replicas: &[Vec<BrokerId>],
        lease: SendLease,
    ) -> Result<StepStatus, ApplyError> {
        let mut preference = PeerPreference::default();
        let metadata = self
            .reread_partitions(&BTreeSet::from([topic]), &mut preference, lease)
            .await?;

        let count = metadata.partitions_of(topic).count();
        let expected = usize::try_from(existing).unwrap_or(usize::MAX);
        let added = new_partitions(topic, expected, replicas.len());
        if count == expected.saturating_add(replicas.len()) {
            return Ok(step_status(&added, &[]));
        }
        if count != expected {
            return Err(ApplyError::Stale(StepRefusal::Stale));
        }

        self.find_forwarder(&mut preference, lease).await?;
        let request = Request::CreatePartitions {
            topic,
            existing,
            replicas: replicas.to_vec(),
        };
        self.send(request, &preference, lease).await?;

        Ok(step_status(&added, &[]))
    }
}

/// Builds a request that allows another replication factor only if one of the changes needs it.
fn reassign_request(changes: &[&ReplicaChange]) -> Request {
    let keeps_factor = changes
        .iter()
        .all(|change| change.from.len() == change.to.len());
    let factor_change = if keeps_factor {
        ReplicationFactorChange::Forbidden
    } else {
        ReplicationFactorChange::Allowed
    };

    let reassignments = changes
        .iter()
        .map(|change| Reassignment {
            partition: change.partition,
            replicas: Some(change.to.clone()),
        })
        .collect();

    Request::Reassign {
        reassignments,
        factor_change,
    }
}

fn is_deleted_topic(owner: SettingOwner, metadata: &ClusterMetadata) -> bool {
    owner
        .topic()
        .is_some_and(|topic| !metadata.topics.contains_key(&topic))
}

#[derive(Debug, PartialEq)]
enum ReplicaState {
    AsPlanned,
    /// The partition has the new replicas or is getting them.
    AlreadyDone,
    Changed,
}

fn replica_state(
    change: &ReplicaChange,
    fresh: &ClusterMetadata,
    ongoing: &BTreeMap<PartitionId, OngoingReassignment>,
) -> ReplicaState {
    let Some(partition) = fresh.partitions.get(&change.partition) else {
        return ReplicaState::Changed;
    };

    if let Some(ongoing) = ongoing.get(&change.partition) {
        let target = ongoing
            .replicas
            .iter()
            .filter(|id| !ongoing.removing.contains(id));
        return if target.eq(&change.to) {
            ReplicaState::AlreadyDone
        } else {
            ReplicaState::Changed
        };
    }

    if partition.replicas == change.to {
        ReplicaState::AlreadyDone
    } else if partition.replicas == change.from {
        ReplicaState::AsPlanned
    } else {
        ReplicaState::Changed
    }
}

/// Returns the partitions that Kafka did not refuse.
fn accepted(
    sent: impl Iterator<Item = PartitionId>,
    refused: &[(StepRefusal, PartitionId)],
) -> Vec<PartitionId> {
    let refused: BTreeSet<PartitionId> = refused.iter().map(|(_, id)| *id).collect();
    sent.filter(|id| !refused.contains(id)).collect()
}

fn new_partitions(topic: TopicId, existing: usize, count: usize) -> Vec<PartitionId> {
    (0_i32..)
        .skip(existing)
        .take(count)
        .map(|number| PartitionId { topic, number })
        .collect()
}

/// Combines the responses to several requests that change settings. The result is `NoResponse`,
/// which means unknown, if a request got no response, or if one could not be carried out after
/// another had taken effect.
fn combine_results(
    results: Vec<Result<Reply, ApplyError>>,
    mut refused: BTreeSet<StepRefusal>,
) -> Result<StepStatus, ApplyError> {
    let mut has_changed = false;
    let mut refusal = None;
    let mut error = None;
    for result in results {
        match result {
            Ok(Reply::SettingResults(owners)) => {
                has_changed |= owners.values().any(Option::is_none);
                for code in owners.into_values().flatten() {
                    refused.insert(change_refusal(refusal_from(code)));
                }
            }
            Ok(other) => {
                error = Some(ApplyError::NoResponse(format!(
                    "unexpected reply {other:?}"
                )))
            }
            Err(ApplyError::Refused(reason, message)) => {
                refused.insert(change_refusal(reason));
                refusal = Some(ApplyError::Refused(reason, message));
            }
            Err(other) => error = Some(other),
        }
    }

    match (error, refusal) {
        (Some(error @ ApplyError::NoResponse(_)), _) => Err(error),
        (Some(error), _) if has_changed => Err(ApplyError::NoResponse(format!(
            "only some of the settings were changed: {error}"
        ))),
        (Some(error), _) => Err(error),
        (None, refusal) if !has_changed && !refused.is_empty() => {
            Err(refusal.unwrap_or(ApplyError::Stale(StepRefusal::Stale)))
        }
        (None, _) => {
            let refused = refused
                .into_iter()
                .map(|reason| (reason, PartitionSet::default()))
                .collect();
            Ok(StepStatus::Done {
                applied: PartitionSet::default(),
                refused,
            })
        }
    }
}

/// Turns `Denied` into `ChangeDenied`. The missing permission is one that only changes need, so its
/// lack must not look as if Kafka refused failovers too.
fn change_error(error: ApplyError) -> ApplyError {
    match error {
        ApplyError::Refused(reason, message) => {
            ApplyError::Refused(change_refusal(reason), message)
        }
        error => error,
    }
}

fn change_refusal(reason: StepRefusal) -> StepRefusal {
    if reason == StepRefusal::Denied {
        StepRefusal::ChangeDenied
    } else {
        reason
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use kafka_protocol::ResponseError;

    use super::ReplicaState::{AlreadyDone, AsPlanned, Changed};
    use super::*;
    use tanist_model::basics::ids::LeaderEpoch;
    use tanist_model::kafka::metadata::Partition;

    const PARTITION: PartitionId = PartitionId {
        topic: TopicId([1; 16]),
        number: 0,
    };

    fn ids(numbers: &[i32]) -> Vec<BrokerId> {
        numbers.iter().copied().map(BrokerId).collect()
    }

    /// Returns the state of a reassignment from the replicas 1,2 to 1,3, if the partition now has
    /// `current`.
    fn state(current: &[i32], ongoing: Option<([i32; 3], i32)>) -> ReplicaState {
        let change = ReplicaChange {
            partition: PARTITION,
            from: ids(&[1, 2]),
            to: ids(&[1, 3]),
        };
        let partition = Partition {
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(1),
            replicas: ids(current),
            isr: BTreeSet::new(),
            elr: BTreeSet::new(),
            reassigning: false,
        };

        let fresh = ClusterMetadata {
            partitions: [(PARTITION, partition)].into(),
            ..ClusterMetadata::default()
        };
        let ongoing = ongoing.map(|(replicas, removing)| {
            let replicas = ids(&replicas);
            let removing = ids(&[removing]);
            (
                PARTITION,
                OngoingReassignment {
                    replicas,
                    adding: Vec::new(),
                    removing,
                },
            )
        });

        replica_state(&change, &fresh, &ongoing.into_iter().collect())
    }

    #[test]
    fn only_partitions_with_the_planned_replicas_are_reassigned() {
        assert_eq!(state(&[1, 2], None), AsPlanned);
        assert_eq!(state(&[1, 3], None), AlreadyDone);
        assert_eq!(
            state(&[2, 1], None),
            Changed,
            "a failover has changed the order"
        );
        assert_eq!(
            state(&[1, 3, 2], Some(([1, 3, 2], 2))),
            AlreadyDone,
            "the new replicas are catching up"
        );

        assert_eq!(
            state(&[1, 2], Some(([1, 4, 2], 2))),
            Changed,
            "another tool moves the partition"
        );
    }

    #[test]
    fn result_of_changed_settings_follows_from_all_responses() {
        let done = || {
            Ok(Reply::SettingResults(
                [(SettingOwner::Broker(BrokerId(1)), None)].into(),
            ))
        };
        let partly = || {
            let denied = Some(ResponseError::ClusterAuthorizationFailed);
            let owners = [
                (SettingOwner::Broker(BrokerId(1)), None),
                (SettingOwner::Broker(BrokerId(2)), denied),
            ];
            Ok(Reply::SettingResults(owners.into()))
        };

        let refused = || {
            Err(ApplyError::Refused(
                StepRefusal::InvalidSetting,
                "no number".to_owned(),
            ))
        };
        let unreachable = || Err(ApplyError::Unreachable("b2 is down".to_owned()));
        let mut table = String::new();
        for (name, results, stale) in [
            ("done", vec![done(), done()], false),
            ("partly", vec![partly()], false),
            ("refused", vec![refused()], false),
            ("done, refused", vec![done(), refused()], false),
            ("unreachable", vec![unreachable()], false),
            ("done, unreachable", vec![done(), unreachable()], false),
            ("deleted topic", Vec::new(), true),
            ("deleted topic, done", vec![done()], true),
        ] {
            let result = combine_results(
                results,
                stale.then_some(StepRefusal::Stale).into_iter().collect(),
            );
            table.push_str(&match result {
                Ok(StepStatus::Done { refused, .. }) => {
                    format!(
                        "{name}: done except {:?}\n",
                        refused.into_iter().map(|(why, _)| why).collect::<Vec<_>>()
                    )
                }
                Ok(other) => format!("{name}: {other:?}\n"),
                Err(error) => format!("{name}: {error}\n"),
            });
        }

        expect![[r#"
            done: done except []
            partly: done except [ChangeDenied]
            refused: Kafka refused the request: no number
            done, refused: done except [InvalidSetting]
            unreachable: cannot reach a Kafka controller, nothing was sent: b2 is down
            done, unreachable: Kafka did not respond, the step may have been applied: only some of the settings were changed: cannot reach a Kafka controller, nothing was sent: b2 is down
            deleted topic: the cluster has changed since the plan was made (Stale)
            deleted topic, done: done except [Stale]
        "#]]
        .assert_eq(&table);
    }
}
