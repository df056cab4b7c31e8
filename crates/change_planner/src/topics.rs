//! Requests for new topics and partitions.

use std::collections::{BTreeMap, BTreeSet};

use super::ownership::OwnedField;
use super::{Planner, count};
use tanist_balance::{PlacedPartition, Placement};
use tanist_model::basics::ids::{BrokerId, PartitionId, TopicId};
use tanist_model::basics::input::TopicName;
use tanist_model::basics::risk::Risk;
use tanist_model::change::plan::{ChangePlan, ChangeStep, ChangeWarning, TopicToCreate};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::{ChangeRequest, PartitionCount, TopicProfile};
use tanist_model::settings::topic::{MIN_ISR, UNCLEAN_ELECTIONS};
use tanist_observe::applications::Application;

impl Planner<'_> {
    pub(super) fn add_partitions(
        &self,
        topic: &TopicName,
        wanted: PartitionCount,
    ) -> Result<ChangePlan, ChangeRefusal> {
        let (id, found) = self.cluster.topic(topic)?;
        if found.internal {
            return Err(ChangeRefusal::FixedPartitions {
                topic: topic.clone(),
            });
        }

        let current = count(self.cluster.partitions_of(id).count());
        let total = match wanted {
            PartitionCount::To(total) => total,
            PartitionCount::By(more) => current.saturating_add(more),
        };
        if total < current {
            return Err(ChangeRefusal::FewerPartitions { current });
        }
        if total == current {
            return Err(ChangeRefusal::NothingToChange);
        }

        // While Kafka moves replicas, it lists the old and the new ones, so the replication factor
        // is unknown.
        let moving = self
            .cluster
            .partitions_of(id)
            .filter(|(id, partition)| self.cluster.is_busy(id, partition))
            .map(|(id, _)| id);
        let moving = self.named(moving);
        if !moving.is_empty() {
            return Err(ChangeRefusal::Unhealthy { partitions: moving });
        }

        let limit = self.policy.limits.partitions_per_request;
        if total - current > limit {
            let count = PartitionCount::To(current.saturating_add(limit));
            let nearest = Box::new(ChangeRequest::Partitions {
                topic: topic.clone(),
                count,
            });
            return Err(ChangeRefusal::TooManyPartitions { limit, nearest });
        }

        self.check_owner(topic, &[OwnedField::Partitions(total)])?;

        let factor = self
            .cluster
            .partitions_of(id)
            .map(|(_, partition)| partition.replicas.len())
            .max()
            .unwrap_or(1);
        let replicas = self.place_new(id, current..total, factor)?;

        let mut warnings = vec![
            ChangeWarning::KeysMoveToOtherPartitions,
            ChangeWarning::ConsumersMissRecords,
        ];
        if let Some(application) = Application::of_topic(topic.text()) {
            warnings.push(ChangeWarning::OwnedByApplication {
                application: application.name().to_owned(),
            });
        }
        warnings.extend(self.streams_warnings(topic.text(), current..total));

        let step = ChangeStep::AddPartitions {
            topic: id,
            existing: current,
            replicas,
        };
        Ok(self.plan(Risk::Costly, vec![step], warnings))
    }

    /// Warns about the Kafka Streams applications that would stop if their input topic got the
    /// `added` partitions.
    ///
    /// An internal topic of Streams needs as many partitions as its largest input, and Streams
    /// never adds any. The topic's name begins with the application's ID, which is also the name of
    /// the consumer group.
    fn streams_warnings(&self, input: &str, added: std::ops::Range<u32>) -> Vec<ChangeWarning> {
        let groups = &self.cluster.work.topics_by_group;
        let mut applications = BTreeSet::new();
        let mut without_group = BTreeSet::new();
        for (id, topic) in &self.cluster.metadata.topics {
            let name = topic.name.as_str();
            if name == input || Application::of_topic(name) != Some(Application::Streams) {
                continue;
            }
            if !added.contains(&count(self.cluster.partitions_of(*id).count())) {
                continue;
            }

            let owner = name
                .rmatch_indices('-')
                .find_map(|(end, _)| groups.get_key_value(name.get(..end)?));
            match owner {
                Some((group, topics)) if topics.contains(input) => {
                    applications.insert(group.clone());
                }
                Some((_, topics)) if !topics.is_empty() => {}
                Some(_) | None => {
                    without_group.insert(name.to_owned());
                }
            }
        }

        let mut warnings = Vec::new();
        if !applications.is_empty() {
            warnings.push(ChangeWarning::StopsStreams { applications });
        }
        if !without_group.is_empty() {
            warnings.push(ChangeWarning::MayStopStreams {
                internal_topics: without_group,
            });
        }
        warnings
    }

    pub(super) fn create_topic(
        &self,
        topic: &TopicName,
        partitions: u32,
        profile: TopicProfile,
    ) -> Result<ChangePlan, ChangeRefusal> {
        let wanted: u16 = match profile {
            TopicProfile::Standard | TopicProfile::Critical => 3,
            TopicProfile::Scratch => 1,
        };
        let factor = wanted
            .min(super::factor(self.cluster.usable_brokers().count()))
            .max(1);
        let min_isr = factor.saturating_sub(1).max(1);
        let mut settings = BTreeMap::from([(MIN_ISR.to_owned(), min_isr.to_string())]);
        if profile == TopicProfile::Critical {
            settings.insert(UNCLEAN_ELECTIONS.to_owned(), "false".to_owned());
        }

        if let Ok((id, found)) = self.cluster.topic(topic) {
            let existing = || self.cluster.partitions_of(id);
            let is_as_requested = count(existing().count()) == partitions
                && existing().all(|(_, own)| own.replicas.len() == usize::from(factor))
                && found.min_isr == Some(min_isr)
                && (profile != TopicProfile::Critical
                    || self.effective_value(id, UNCLEAN_ELECTIONS).as_deref() == Some("false"));
            return Err(if is_as_requested {
                ChangeRefusal::NothingToChange
            } else {
                ChangeRefusal::TopicExists {
                    topic: topic.clone(),
                }
            });
        }

        for existing in self.cluster.metadata.topics.values() {
            if metric_name(&existing.name) == metric_name(topic.text()) {
                return Err(ChangeRefusal::TopicNameCollides {
                    topic: topic.clone(),
                    existing: existing.name.clone(),
                });
            }
        }

        let limit = self.policy.limits.partitions_per_request;
        if partitions == 0 || partitions > limit {
            let nearest = ChangeRequest::Create {
                topic: topic.clone(),
                partitions: partitions.clamp(1, limit),
                profile,
            };
            return Err(ChangeRefusal::TooManyPartitions {
                limit,
                nearest: Box::new(nearest),
            });
        }

        let mut fields = vec![
            OwnedField::Partitions(partitions),
            OwnedField::ReplicationFactor(factor),
        ];
        fields.extend(settings.iter().map(|(name, value)| OwnedField::Setting {
            name,
            value: Some(value),
        }));
        self.check_owner(topic, &fields)?;

        let replicas = self.place_new(TopicId::default(), 0..partitions, usize::from(factor))?;
        let mut warnings = Vec::new();
        if factor < wanted {
            warnings.push(ChangeWarning::FewerReplicas {
                wanted,
                replicas: factor,
            });
        }

        let step = ChangeStep::CreateTopic(TopicToCreate {
            name: topic.clone(),
            replicas,
            settings,
        });
        Ok(self.plan(Risk::Costly, vec![step], warnings))
    }

    /// Returns the brokers of each new partition.
    fn place_new(
        &self,
        topic: TopicId,
        numbers: std::ops::Range<u32>,
        replication_factor: usize,
    ) -> Result<Vec<Vec<BrokerId>>, ChangeRefusal> {
        let placement = Placement::NewPartitions {
            partitions: numbers
                .map(|number| empty_partition(topic, number))
                .collect(),
            replication_factor,
        };
        let placed = self
            .place(&placement)
            .map_err(|why| self.no_place(why, |_, _| None))?;

        let by_number: BTreeMap<PartitionId, Vec<BrokerId>> = placed
            .moves
            .into_iter()
            .map(|moved| (moved.partition, moved.new))
            .collect();
        Ok(by_number.into_values().collect())
    }
}

/// Returns the name of a topic in Kafka's metrics.
fn metric_name(topic: &str) -> String {
    topic.replace('.', "_")
}

fn empty_partition(topic: TopicId, number: u32) -> PlacedPartition {
    PlacedPartition {
        id: PartitionId {
            topic,
            number: i32::try_from(number).unwrap_or(i32::MAX),
        },
        replicas: Vec::new(),
        bytes: 0,
        bytes_in_per_sec: 0,
        bytes_out_per_sec: None,
        movable: true,
    }
}
