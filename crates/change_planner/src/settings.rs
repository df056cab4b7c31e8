//! Requests that change settings of topics and brokers.

use std::collections::BTreeSet;

use super::ownership::OwnedField;
use super::reassignment::is_throttle;
use super::throttle::READ_WITHIN;
use super::{Planner, factor, setting_changes};
use tanist_model::audit::change::{Change, ChangeStatus};
use tanist_model::basics::ids::{BrokerId, TopicId};
use tanist_model::basics::input::TopicName;
use tanist_model::basics::risk::Risk;
use tanist_model::basics::similar::similar;
use tanist_model::basics::time::LogTime;
use tanist_model::change::plan::{
    ChangePlan, ChangeStep, ChangeWarning, SettingChange, SettingOwner,
};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::ChangeRequest;
use tanist_model::kafka::metadata::{NamedPartitions, Partition, Topic};
use tanist_model::settings::broker::{
    BROKER_SETTINGS, BrokerSetting, SettingScope, broker_setting,
};
use tanist_model::settings::topic::{
    Harm, KafkaSetting, MAX_MESSAGE_BYTES, MIN_ISR, SEGMENT_BYTES, TOPIC_SETTINGS,
    UNCLEAN_ELECTIONS, topic_setting,
};

const SIMILAR_MAX: usize = 3;

/// Returns the settings that these changes are about to set, or have set so recently that the
/// readings may not show it.
pub fn unread_settings<'a>(
    changes: impl Iterator<Item = &'a Change>,
    now: LogTime,
) -> Vec<SettingChange> {
    let recent = changes.filter(|change| match change.status {
        ChangeStatus::Running => true,
        _ => {
            change.has_begun()
                && change
                    .ended_at
                    .is_some_and(|at| now.since(at) < READ_WITHIN)
        }
    });
    let settings = recent.flat_map(|change| setting_changes(&change.plan.steps));
    settings
        .filter(|setting| !is_throttle(&setting.name))
        .cloned()
        .collect()
}

impl Planner<'_> {
    pub(super) fn change_setting(
        &self,
        topic: &TopicName,
        name: &str,
        value: Option<&str>,
        internal: bool,
    ) -> Result<ChangePlan, ChangeRefusal> {
        let (id, found) = self.cluster.topic(topic)?;
        let Some(setting) = topic_setting(name) else {
            return Err(unknown_setting(
                name,
                TOPIC_SETTINGS.iter().map(|setting| setting.name),
            ));
        };

        let invalid = |allowed| invalid_value(name, value.unwrap_or("default"), allowed);
        let to = value
            .map(|value| setting.parse(value).map_err(invalid))
            .transpose()?;

        let intended = ChangeRequest::Setting {
            topic: topic.clone(),
            name: name.to_owned(),
            value: value.map(str::to_owned),
            internal: true,
        };
        Self::check_internal(topic, found, internal, intended)?;

        let owner = SettingOwner::Topic(id);
        let mut own = self.own_value(owner, name);
        let is_same = to.is_some() && to == self.effective_value(id, name);
        if is_same || own.as_ref() == Some(&to) {
            own = Some(self.other_value_set_last(owner, name, &to)?);
        }

        self.check_owner(
            topic,
            &[OwnedField::Setting {
                name,
                value: to.as_deref(),
            }],
        )?;
        if name == MIN_ISR {
            // After a reset, the brokers' default applies to the topic, and it can be higher than
            // the old value.
            let after = to.clone().or_else(|| self.default_value(name));
            self.check_min_isr(SettingOwner::Topic(id), after.as_deref())
                .map_err(|allowed| {
                    invalid_value(name, after.as_deref().unwrap_or_default(), allowed)
                })?;
        }

        self.check_segment_size(id, name, to.as_deref())
            .map_err(invalid)?;
        self.check_tiered_storage(id, name, to.as_deref())
            .map_err(invalid)?;

        let mut warnings = Vec::new();
        if found.internal {
            warnings.push(ChangeWarning::InternalTopic);
        }
        if own.is_none() {
            warnings.push(ChangeWarning::OldValueUnknown);
        }

        let change = SettingChange {
            owner: SettingOwner::Topic(id),
            name: name.to_owned(),
            from: own.flatten(),
            to,
        };

        let forecast = self.retention_forecast(id, name, change.to.as_deref());
        let old_default = match change.from {
            Some(_) => None,
            None => self.effective_value(id, name),
        };
        let mut plan = self.change_settings(vec![change], warnings);
        plan.preview.old_default = old_default;
        if let Some((retention, disk, warning)) = forecast {
            plan.preview.retention = Some(retention);
            plan.preview.fullest_disk = disk;
            plan.warnings.extend(warning);
        }

        Ok(plan)
    }

    /// Changes a setting of one broker, or of all brokers.
    pub(super) fn change_broker_setting(
        &self,
        broker: Option<BrokerId>,
        name: &str,
        value: Option<&str>,
    ) -> Result<ChangePlan, ChangeRefusal> {
        let Some(found) = broker_setting(name) else {
            return Err(unknown_setting(
                name,
                BROKER_SETTINGS.iter().map(|known| known.setting.name),
            ));
        };

        if let Some(broker) = broker {
            self.cluster.check_broker(broker)?;
            if found.scope == SettingScope::Cluster {
                let name = name.to_owned();
                let value = value.map(str::to_owned);
                let nearest = ChangeRequest::BrokerSetting {
                    broker: None,
                    name: name.clone(),
                    value,
                };
                return Err(ChangeRefusal::OnlyForAllBrokers {
                    name,
                    nearest: Box::new(nearest),
                });
            }
        }

        let invalid = |allowed| invalid_value(name, value.unwrap_or("default"), allowed);
        let to = value
            .map(|value| found.setting.parse(value).map_err(invalid))
            .transpose()?;
        self.check_amount(found, broker, to.as_deref())
            .map_err(invalid)?;

        let owner = broker.map_or(SettingOwner::AllBrokers, SettingOwner::Broker);
        let own = self.own_value(owner, name);
        let mut changes = vec![SettingChange {
            owner,
            name: name.to_owned(),
            from: own.clone().flatten(),
            to: to.clone(),
        }];
        if broker.is_none() {
            // Also remove the value that each single broker has for this setting, because it would
            // override the new cluster-wide one.
            for id in self.cluster.metadata.brokers.keys() {
                let owner = SettingOwner::Broker(*id);
                if let Some(value) = self.own_value(owner, name).flatten() {
                    changes.push(SettingChange {
                        owner,
                        name: name.to_owned(),
                        from: Some(value),
                        to: None,
                    });
                }
            }
        }

        if own.as_ref() == Some(&to)
            && let [only] = changes.as_mut_slice()
        {
            only.from = self.other_value_set_last(owner, name, &to)?;
        }

        let warnings = if own.is_none() {
            vec![ChangeWarning::OldValueUnknown]
        } else {
            Vec::new()
        };
        Ok(self.change_settings(changes, warnings))
    }

    /// Decides about a setting for which the readings show the wanted value `to` already. If Tanist
    /// has set another value since they were taken, returns that value, and the request gets a plan.
    fn other_value_set_last(
        &self,
        owner: SettingOwner,
        name: &str,
        to: &Option<String>,
    ) -> Result<Option<String>, ChangeRefusal> {
        let mut unread = self.cluster.work.unread_settings.iter();
        let last = unread.rfind(|change| change.owner == owner && change.name == name);
        match last {
            Some(last)
                if last.to != *to && self.own_value(owner, name) != Some(last.to.clone()) =>
            {
                Ok(last.to.clone())
            }
            _ => Err(ChangeRefusal::NothingToChange),
        }
    }

    /// Refuses a plan if the `min.insync.replicas` that topics would inherit from the cluster stops
    /// writes. The guard checks only a topic's own value, because it does not know which topics
    /// have one.
    pub(super) fn check_inherited_min_isr(&self, plan: &ChangePlan) -> Result<(), ChangeRefusal> {
        for change in setting_changes(&plan.steps).filter(|change| change.name == MIN_ISR) {
            let after = match (change.owner, &change.to) {
                (SettingOwner::AllBrokers, to) => to.clone(),
                (SettingOwner::Topic(_), None) => self.default_value(MIN_ISR),
                _ => continue,
            };
            self.check_min_isr(change.owner, after.as_deref())
                .map_err(|allowed| {
                    invalid_value(MIN_ISR, after.as_deref().unwrap_or_default(), allowed)
                })?;
        }
        Ok(())
    }

    /// Checks a new number for a broker setting against the present thread counts, segment sizes
    /// and ISRs. The error describes the allowed values.
    fn check_amount(
        &self,
        found: &BrokerSetting,
        broker: Option<BrokerId>,
        to: Option<&str>,
    ) -> Result<(), String> {
        let Some(new) = to.and_then(|value| value.parse::<usize>().ok()) else {
            return Ok(());
        };

        let name = found.setting.name;
        if found.scope == SettingScope::Threads {
            for (id, settings) in &self.cluster.readings.broker_settings {
                if broker.is_some_and(|broker| broker != *id) {
                    continue;
                }
                let Some(now) = settings
                    .effective
                    .get(name)
                    .and_then(|value| value.parse::<usize>().ok())
                else {
                    continue;
                };

                let min = (now / 2).max(1);
                let max = now.saturating_mul(2);
                if !(min..=max).contains(&new) {
                    return Err(format!(
                        "{min} to {max}, because {id} has {now}, and Kafka at most halves or \
                         doubles it"
                    ));
                }
            }
        }

        if name == "message.max.bytes" {
            for (topic, values) in self.cluster.readings.own_topic_settings.iter() {
                if !values.contains_key(MAX_MESSAGE_BYTES) {
                    self.check_segment_size(*topic, MAX_MESSAGE_BYTES, to)?;
                }
            }
        }

        if name == MIN_ISR {
            self.check_min_isr(SettingOwner::AllBrokers, to)
        } else {
            Ok(())
        }
    }

    /// Returns the plan that sets these values. Its risk and warnings depend on how the values can
    /// harm clients.
    pub(super) fn change_settings(
        &self,
        settings: Vec<SettingChange>,
        mut warnings: Vec<ChangeWarning>,
    ) -> ChangePlan {
        let mut risk = Risk::Reversible;
        for change in &settings {
            let Some(harm) = self.harm(change) else {
                continue;
            };
            let (harm_risk, warning) = match harm {
                Harm::Deletion => (Risk::DataLoss, self.deletion_warning(change)),
                Harm::UncleanElection => (Risk::DataLoss, ChangeWarning::UncleanElections),
                Harm::RefusedBatches => (Risk::Reversible, ChangeWarning::RefusesLargeBatches),
                Harm::FewerAcks => (Risk::Reversible, ChangeWarning::FewerAcks),
                Harm::ManyFiles => (Risk::Reversible, ChangeWarning::ManyFiles),
                Harm::RefusedTimestamps => (Risk::Reversible, ChangeWarning::RefusesTimestamps),
            };
            risk = risk.max(harm_risk);
            warnings.push(warning);
        }

        for change in &settings {
            warnings.extend(self.no_replica_to_spare(change));
        }
        for change in &settings {
            warnings.extend(self.forgotten_replicas(change));
        }

        let step = ChangeStep::ChangeSettings { settings };
        self.plan(risk, vec![step], warnings)
    }

    /// Refuses a value of `min.insync.replicas` with which Kafka would refuse writes that it
    /// accepts now. The error describes the allowed values.
    fn check_min_isr(&self, owner: SettingOwner, to: Option<&str>) -> Result<(), String> {
        let wanted: Option<usize> = to.and_then(|value| value.parse().ok());
        let in_sync = self
            .partitions_of(owner)
            .filter(|(partition, topic)| accepts_writes(partition, *topic))
            .map(|(partition, _)| partition.isr.len())
            .min();

        match in_sync {
            Some(in_sync) if wanted.is_some_and(|wanted| wanted > in_sync) => Err(format!(
                "at most {in_sync}, because a partition has only this many replicas in sync"
            )),
            _ => Ok(()),
        }
    }

    /// Refuses a value that makes `max.message.bytes` larger than `segment.bytes`, because Kafka
    /// refuses a batch that does not fit into a segment. The error describes the allowed values.
    fn check_segment_size(
        &self,
        topic: TopicId,
        name: &str,
        to: Option<&str>,
    ) -> Result<(), String> {
        let batch = self.number_after(topic, MAX_MESSAGE_BYTES, name, to);
        let segment = self.number_after(topic, SEGMENT_BYTES, name, to);

        match (batch, segment) {
            (Some(batch), Some(segment)) if batch > segment && name == MAX_MESSAGE_BYTES => {
                Err(format!(
                    "at most {segment} bytes, because a batch must fit into a segment \
                     (segment.bytes)"
                ))
            }
            (Some(batch), Some(segment)) if segment < batch && name == SEGMENT_BYTES => {
                Err(format!(
                    "at least {batch} bytes, because a batch must fit into a segment \
                     (max.message.bytes)"
                ))
            }
            _ => Ok(()),
        }
    }

    /// Returns the topic's value of `name`, after the setting `changed` is set to `to`.
    pub(super) fn number_after(
        &self,
        topic: TopicId,
        name: &str,
        changed: &str,
        to: Option<&str>,
    ) -> Option<i64> {
        let value = if name == changed {
            to.map(str::to_owned)
        } else {
            self.effective_value(topic, name)
        };
        value.or_else(|| self.default_value(name))?.parse().ok()
    }

    /// Returns a warning if `min.insync.replicas` changes for partitions that have no leader. Kafka
    /// then forgets their eligible leader replicas, which are known to have all acknowledged
    /// records (KIP-966).
    fn forgotten_replicas(&self, change: &SettingChange) -> Option<ChangeWarning> {
        let mut partitions = NamedPartitions::new();
        let mut brokers = BTreeSet::new();
        for (id, partition) in &self.cluster.metadata.partitions {
            let topic = self.cluster.metadata.topics.get(&id.topic)?;
            if partition.leader.is_none() && self.counts(change.owner, id.topic) {
                partitions
                    .entry(topic.name.clone())
                    .or_default()
                    .insert(id.number);
                brokers.extend(partition.complete_replicas());
            }
        }

        let applies = change.name == MIN_ISR && !brokers.is_empty();
        applies.then_some(ChangeWarning::ForgetsCompleteReplicas {
            partitions,
            brokers,
        })
    }

    fn no_replica_to_spare(&self, change: &SettingChange) -> Option<ChangeWarning> {
        if change.name != MIN_ISR {
            return None;
        }

        let min_isr: u16 = change.to.as_ref()?.parse().ok()?;
        let replicas = factor(
            self.partitions_of(change.owner)
                .map(|(partition, _)| partition.replicas.len())
                .min()?,
        );

        // Do not warn about a value of 1. A partition with a single replica has none to spare,
        // whatever the value is.
        (min_isr > 1 && replicas <= min_isr)
            .then_some(ChangeWarning::NoReplicaToSpare { replicas, min_isr })
    }

    /// Returns the partitions to which a `min.insync.replicas` that is set on this topic or on the
    /// brokers applies.
    fn partitions_of(
        &self,
        owner: SettingOwner,
    ) -> impl Iterator<Item = (&Partition, Option<&Topic>)> {
        self.cluster
            .metadata
            .partitions_with_topics()
            .filter(move |(id, ..)| self.counts(owner, id.topic))
            .map(|(_, partition, topic)| (partition, topic))
    }

    fn counts(&self, owner: SettingOwner, topic: TopicId) -> bool {
        match owner {
            SettingOwner::Topic(owner) => owner == topic,
            SettingOwner::Broker(_) | SettingOwner::AllBrokers => {
                let own = self.cluster.readings.own_topic_settings.get(&topic);
                own.is_none_or(|values| !values.contains_key(MIN_ISR))
            }
        }
    }

    /// Returns how a new value can harm clients.
    fn harm(&self, change: &SettingChange) -> Option<Harm> {
        let SettingOwner::Topic(topic) = change.owner else {
            return self.harm_on_brokers(change);
        };

        let from = self.effective_value(topic, &change.name);
        let default = self.default_value(&change.name);
        let to = change.to.as_deref().or(default.as_deref());
        topic_setting(&change.name)?.harm(from.as_deref(), to)
    }

    /// Returns how a new value for brokers can harm clients.
    fn harm_on_brokers(&self, change: &SettingChange) -> Option<Harm> {
        let setting = &broker_setting(&change.name)?.setting;
        // The value after a reset is known for only one setting: in practice, no broker's
        // configuration file turns unclean elections on.
        let default = (change.name == UNCLEAN_ELECTIONS).then_some("false");
        let to = change.to.as_deref().or(default);

        let known = &self.cluster.readings.broker_settings;
        if known.is_empty() {
            return setting.harm(None, to);
        }

        // The old values can differ from broker to broker.
        known.values().find_map(|own| {
            let from = own.effective.get(&change.name).map(String::as_str);
            setting.harm(from, to)
        })
    }

    /// Returns the value that is set directly on this topic or broker. `Some(None)` means that none
    /// is set, and `None` that Tanist does not know.
    pub(super) fn own_value(&self, owner: SettingOwner, name: &str) -> Option<Option<String>> {
        let readings = self.cluster.readings;
        let (own, setting) = match owner {
            SettingOwner::Topic(topic) => (
                readings.own_topic_settings.get(&topic)?,
                topic_setting(name),
            ),
            SettingOwner::Broker(broker) => (
                &readings.broker_settings.get(&broker)?.own,
                broker_setting_values(name),
            ),
            SettingOwner::AllBrokers => (
                &readings.broker_settings.values().next()?.shared,
                broker_setting_values(name),
            ),
        };

        Some(own.get(name).map(|value| comparable(setting, value)))
    }

    pub(super) fn effective_value(&self, topic: TopicId, name: &str) -> Option<String> {
        if let Some(own) = self.own_value(SettingOwner::Topic(topic), name).flatten() {
            return Some(own);
        }

        let monitored = self.cluster.readings.topic_settings.get(&topic)?;
        Some(comparable(topic_setting(name), monitored.get(name)?))
    }

    /// Returns the brokers' default for a topic setting. It is read from a topic that does not
    /// override the setting.
    pub(super) fn default_value(&self, name: &str) -> Option<String> {
        self.cluster
            .readings
            .own_topic_settings
            .iter()
            .filter(|(_, values)| !values.contains_key(name))
            .find_map(|(topic, _)| self.effective_value(*topic, name))
    }
}

pub(crate) fn unknown_setting<'a>(
    name: &str,
    known: impl Iterator<Item = &'a str>,
) -> ChangeRefusal {
    let similar = similar(name, known, SIMILAR_MAX)
        .into_iter()
        .map(str::to_owned)
        .collect();
    ChangeRefusal::UnknownSetting {
        name: name.to_owned(),
        similar,
    }
}

pub(crate) fn invalid_value(name: &str, value: &str, allowed: String) -> ChangeRefusal {
    ChangeRefusal::InvalidValue {
        name: name.to_owned(),
        value: value.to_owned(),
        allowed,
    }
}

fn broker_setting_values(name: &str) -> Option<&'static KafkaSetting> {
    broker_setting(name).map(|found| &found.setting)
}

/// Returns the value in the form that plans contain, so that equal values are equal texts.
fn comparable(setting: Option<&KafkaSetting>, value: &str) -> String {
    setting
        .and_then(|setting| setting.parse(value).ok())
        .unwrap_or_else(|| value.to_owned())
}

fn accepts_writes(partition: &Partition, topic: Option<&Topic>) -> bool {
    partition.leader.is_some() && partition.isr.len() >= partition.min_isr(topic).unwrap_or(1)
}
