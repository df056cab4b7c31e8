//! Settings of topics and brokers (`IncrementalAlterConfigs`).
//!
//! The model applies `min.insync.replicas` and the throttles. It only stores all others.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;

use super::Kafka;
use super::admin::ChangeResult;
use super::protocol::{NewTopic, ReplicaAssignment, ReplicaSelection, Reply, ThrottledReplicas};
use super::state::Topic;
use tanist_kafka_operations::NewSettings;
use tanist_model::basics::ids::{BrokerId, TopicId};
use tanist_model::change::plan::{SettingOwner, TopicToCreate};
use tanist_model::kafka::throttle::{THROTTLE_RATES, THROTTLED_REPLICAS};

const MIN_ISR: &str = "min.insync.replicas";
const THROTTLED_LEADERS: &str = THROTTLED_REPLICAS[0];
const THROTTLED_FOLLOWERS: &str = THROTTLED_REPLICAS[1];
const LEADER_RATE: &str = THROTTLE_RATES[0];
const FOLLOWER_RATE: &str = THROTTLE_RATES[1];

type SettingValues = BTreeMap<String, String>;
type NewValues = BTreeMap<String, Option<String>>;

impl Kafka {
    /// Changes settings. Like the production client, returns an error only if nothing was changed.
    pub(super) fn alter_settings(&mut self, settings: &NewSettings) -> ChangeResult {
        let mut outcomes = BTreeMap::new();
        for (owner, values) in settings {
            let result = match owner {
                SettingOwner::Topic(topic) => self.alter_topic(*topic, values),
                SettingOwner::Broker(broker) => self.alter_broker(*broker, values),
                SettingOwner::AllBrokers => Ok(()),
            };
            if result.is_ok() {
                self.store_settings(*owner, values);
            }
            outcomes.insert(*owner, result.err());
        }

        let refusal = outcomes.values().next().copied().flatten();
        if let Some(code) = refusal
            && outcomes.values().all(Option::is_some)
        {
            return Err(code);
        }

        let records = settings
            .values()
            .map(BTreeMap::len)
            .fold(0, usize::saturating_add);
        self.append_changes(Vec::new(), u64::try_from(records).unwrap_or(u64::MAX));
        Ok((Reply::SettingResults(outcomes).into(), records))
    }

    pub(super) fn create_topic_with_settings(&mut self, topic: &TopicToCreate) -> ChangeResult {
        let TopicToCreate {
            name,
            replicas,
            settings,
        } = topic;
        let min_isr = settings
            .get(MIN_ISR)
            .map(|value| parse_min_isr(value))
            .transpose()?;

        let assignment = ReplicaAssignment::Explicit(replicas.to_vec());
        let (id, records) = self.create_topic(&NewTopic {
            name: name.text().to_owned(),
            assignment,
            min_isr,
        })?;
        self.stored_settings
            .insert(SettingOwner::Topic(id), settings.clone());
        Ok((Reply::TopicCreated(id).into(), records))
    }

    fn alter_topic(&mut self, id: TopicId, values: &NewValues) -> Result<(), ResponseError> {
        let topic = self
            .catalogue
            .topics
            .get(&id)
            .ok_or(ResponseError::UnknownTopicOrPartition)?;
        let mut throttled = topic.throttled_replicas.clone();
        if let Some(value) = values.get(THROTTLED_LEADERS) {
            throttled.leader = parse_selection(value.as_deref())?;
        }
        if let Some(value) = values.get(THROTTLED_FOLLOWERS) {
            throttled.follower = parse_selection(value.as_deref())?;
        }

        let changes_throttle = throttled != topic.throttled_replicas;
        if let Some(value) = values.get(MIN_ISR) {
            let min_isr = value.as_deref().map(parse_min_isr).transpose()?;
            self.set_min_isr(id, min_isr)?;
        }
        if changes_throttle {
            self.set_throttled_replicas(id, &throttled)?;
        }

        Ok(())
    }

    fn alter_broker(&mut self, id: BrokerId, values: &NewValues) -> Result<(), ResponseError> {
        if !self.registrations.contains_key(&id) {
            return Err(ResponseError::BrokerIdNotRegistered);
        }

        let before = self
            .brokers
            .get(&id)
            .map(|broker| broker.quotas.rates())
            .unwrap_or_default();
        let mut rates = before;
        let parse = |value: &Option<String>| {
            value
                .as_ref()
                .map(|text| text.parse().map_err(|_not| ResponseError::InvalidConfig))
                .transpose()
        };

        if let Some(value) = values.get(LEADER_RATE) {
            rates.leader_bytes_per_s = parse(value)?;
        }
        if let Some(value) = values.get(FOLLOWER_RATE) {
            rates.follower_bytes_per_s = parse(value)?;
        }
        if rates != before {
            self.set_throttle_rates(id, rates)?;
        }

        Ok(())
    }

    /// Returns the settings that throttle a broker, and those of all topics.
    pub(super) fn throttles(
        &self,
        id: BrokerId,
    ) -> (SettingValues, BTreeMap<TopicId, SettingValues>) {
        let rates = self
            .brokers
            .get(&id)
            .map(|broker| broker.quotas.rates())
            .unwrap_or_default();
        let rates = [
            (LEADER_RATE, rates.leader_bytes_per_s),
            (FOLLOWER_RATE, rates.follower_bytes_per_s),
        ];

        let rates = rates
            .into_iter()
            .filter_map(|(name, rate)| Some((name.to_owned(), rate?.to_string())));
        let of_topic = |topic: &Topic| {
            let ThrottledReplicas { leader, follower } = &topic.throttled_replicas;
            let selections = [(THROTTLED_LEADERS, leader), (THROTTLED_FOLLOWERS, follower)];
            selections
                .map(|(name, selection)| (name.to_owned(), selection_text(selection)))
                .into()
        };

        (
            rates.collect(),
            self.catalogue
                .topics
                .iter()
                .map(|(id, topic)| (*id, of_topic(topic)))
                .collect(),
        )
    }

    /// Returns the settings that the model only stores, for the topics that have any.
    pub(super) fn other_topic_settings(&self) -> BTreeMap<TopicId, SettingValues> {
        let mut topics: BTreeMap<TopicId, SettingValues> = BTreeMap::new();
        for (owner, settings) in &self.stored_settings {
            let SettingOwner::Topic(id) = owner else {
                continue;
            };
            for (name, value) in settings {
                if name != MIN_ISR && !THROTTLED_REPLICAS.contains(&name.as_str()) {
                    topics
                        .entry(*id)
                        .or_default()
                        .insert(name.clone(), value.clone());
                }
            }
        }
        topics
    }

    fn store_settings(&mut self, owner: SettingOwner, values: &NewValues) {
        let stored = self.stored_settings.entry(owner).or_default();
        for (name, value) in values {
            match value {
                Some(value) => drop(stored.insert(name.clone(), value.clone())),
                None => drop(stored.remove(name)),
            }
        }
    }
}

fn parse_min_isr(value: &str) -> Result<u16, ResponseError> {
    value.parse().map_err(|_not| ResponseError::InvalidConfig)
}

fn selection_text(selection: &ReplicaSelection) -> String {
    match selection {
        ReplicaSelection::None => String::new(),
        ReplicaSelection::All => "*".to_owned(),
        ReplicaSelection::Listed(some) => some
            .iter()
            .map(|(partition, broker)| format!("{partition}:{}", broker.0))
            .collect::<Vec<_>>()
            .join(","),
    }
}

/// Reads `*` or a list such as `0:101,1:102`, which names partitions and brokers.
fn parse_selection(value: Option<&str>) -> Result<ReplicaSelection, ResponseError> {
    match value {
        None | Some("") => Ok(ReplicaSelection::None),
        Some("*") => Ok(ReplicaSelection::All),
        Some(list) => {
            let replica = |entry: &str| {
                let (partition, broker) = entry.split_once(':')?;
                Some((partition.parse().ok()?, BrokerId(broker.parse().ok()?)))
            };
            let replicas = list.split(',').map(replica).collect::<Option<_>>();
            replicas
                .map(ReplicaSelection::Listed)
                .ok_or(ResponseError::InvalidConfig)
        }
    }
}
