//! Topics and settings: `CreateTopics`, `CreatePartitions`, `DescribeConfigs`,
//! `IncrementalAlterConfigs`.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DescribeConfigsRequest,
    IncrementalAlterConfigsRequest,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::connection::Decoded;
use super::reader::{Malformed, Reader};
use super::reassignments::{millis, topic_name};
use super::{Api, Connection, Response, ResponseError, WireError};
use tanist_model::change::plan::TopicToCreate;

/// Kafka's result for one topic of a request. It is a success if `error` is `None`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicOutcome {
    /// `None` if the broker does not know the topic.
    pub name: Option<String>,
    /// The ID of the topic. Zero if the response contains none.
    pub id: Uuid,
    pub error: Option<ResponseError>,
    pub message: Option<String>,
}

/// The owner of a setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Configured {
    /// A topic, by its name. Its settings include the defaults that it inherits.
    Topic(String),
    /// One broker, by its ID. Only that broker itself can return its settings.
    Broker(i32),
    /// The cluster-wide defaults for brokers, which were set dynamically.
    AllBrokers,
}

/// The present value of one setting of a topic or a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    pub of: Configured,
    pub name: String,
    /// `None` for secrets.
    pub value: Option<String>,
    /// Whether somebody has set the value for exactly this topic or broker. Otherwise it is a
    /// default.
    pub is_own: bool,
}

/// The response to `DescribeConfigs`. Kafka can refuse some topics or brokers and describe the
/// rest.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Settings {
    pub found: Vec<Setting>,
    pub refused: Vec<(Configured, ResponseError)>,
}

/// The result of `IncrementalAlterConfigs` for one topic or broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Altered {
    pub of: Configured,
    pub error: Option<ResponseError>,
    pub message: Option<String>,
}

/// The sources of values that were set for a topic, a broker and all brokers (`ConfigSource`).
const TOPIC_CONFIG: i8 = 1;
const DYNAMIC_BROKER_CONFIG: i8 = 2;
const DYNAMIC_DEFAULT_BROKER_CONFIG: i8 = 3;
/// Resource types in Kafka's protocol.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// Operations in Kafka's protocol.
const SET: i8 = 0;
const DELETE: i8 = 1;

impl Connection {
    /// Sends `CreateTopics`. A topic that Kafka refuses has an error in its [`TopicOutcome`].
    pub async fn create_topics(
        &self,
        topics: &[TopicToCreate],
        within: Duration,
    ) -> Result<Response<Vec<TopicOutcome>>, WireError> {
        let request = CreateTopicsRequest::default()
            .with_topics(topics.iter().map(creatable).collect())
            .with_timeout_ms(millis(within));
        self.call(Api::CreateTopics, &request, decode_create, within)
            .await
    }

    /// Adds partitions with these replicas to a topic. `count` is the new total, so the request
    /// fails if somebody else has added partitions.
    pub async fn create_partitions(
        &self,
        topic: &str,
        count: i32,
        replicas: &[Vec<i32>],
        within: Duration,
    ) -> Result<Response<Vec<TopicOutcome>>, WireError> {
        let assignments = replicas.iter().map(|ids| {
            CreatePartitionsAssignment::default()
                .with_broker_ids(ids.iter().copied().map(BrokerId).collect())
        });
        let topic = CreatePartitionsTopic::default()
            .with_name(topic_name(topic))
            .with_count(count)
            .with_assignments(Some(assignments.collect()));
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(millis(within));

        self.call(
            Api::CreatePartitions,
            &request,
            decode_create_partitions,
            within,
        )
        .await
    }

    /// Reads the settings with these names from each topic or broker in `of` (`DescribeConfigs`).
    pub async fn settings(
        &self,
        of: &[Configured],
        names: &[&str],
        within: Duration,
    ) -> Result<Response<Settings>, WireError> {
        let keys: Vec<StrBytes> = names
            .iter()
            .map(|name| StrBytes::from_string((*name).to_owned()))
            .collect();
        let resources = of.iter().map(|resource| {
            let (kind, name) = resource.named();
            DescribeConfigsResource::default()
                .with_resource_type(kind)
                .with_resource_name(StrBytes::from_string(name))
                .with_configuration_keys(Some(keys.clone()))
        });

        let request = DescribeConfigsRequest::default().with_resources(resources.collect());
        self.call(Api::DescribeConfigs, &request, decode_settings, within)
            .await
    }

    /// Changes settings of a topic or broker. `None` restores the default.
    ///
    /// A broker only accepts its own settings ("Unexpected broker id"). Controllers accept all.
    pub async fn alter(
        &self,
        of: &Configured,
        settings: &[(&str, Option<&str>)],
        within: Duration,
    ) -> Result<Response<Vec<Altered>>, WireError> {
        let settings = settings
            .iter()
            .map(|(name, value)| ((*name).to_owned(), value.map(str::to_owned)));
        self.alter_all(&[(of.clone(), settings.collect())], within)
            .await
    }

    /// Changes settings of several topics and brokers. Each of them succeeds or fails on its own.
    pub async fn alter_all(
        &self,
        changes: &[(Configured, BTreeMap<String, Option<String>>)],
        within: Duration,
    ) -> Result<Response<Vec<Altered>>, WireError> {
        let text = |text: &String| StrBytes::from_string(text.clone());
        let resources = changes.iter().map(|(of, settings)| {
            let (kind, name) = of.named();
            let configs = settings.iter().map(|(name, value)| {
                AlterableConfig::default()
                    .with_name(text(name))
                    .with_config_operation(if value.is_some() { SET } else { DELETE })
                    .with_value(value.as_ref().map(text))
            });
            AlterConfigsResource::default()
                .with_resource_type(kind)
                .with_resource_name(StrBytes::from_string(name))
                .with_configs(configs.collect())
        });

        let request = IncrementalAlterConfigsRequest::default().with_resources(resources.collect());
        self.call(
            Api::IncrementalAlterConfigs,
            &request,
            decode_altered,
            within,
        )
        .await
    }
}

impl Configured {
    fn named(&self) -> (i8, String) {
        match self {
            Self::Topic(name) => (TOPIC, name.clone()),
            Self::Broker(id) => (BROKER, id.to_string()),
            Self::AllBrokers => (BROKER, String::new()),
        }
    }

    fn read(reader: &Reader, kind: i8, name: String) -> Result<Self, Malformed> {
        match kind {
            TOPIC => Ok(Self::Topic(name)),
            BROKER if name.is_empty() => Ok(Self::AllBrokers),
            BROKER => name
                .parse()
                .map(Self::Broker)
                .map_err(|_not| reader.malformed("a broker's id is not a number")),
            _ => Err(reader.malformed("the settings belong to an unexpected resource")),
        }
    }
}

fn creatable(topic: &TopicToCreate) -> CreatableTopic {
    let assignments = (0_i32..).zip(&topic.replicas).map(|(index, replicas)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(replicas.iter().map(|id| BrokerId(id.0)).collect())
    });
    let configs = topic.settings.iter().map(|(name, value)| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_string(name.clone()))
            .with_value(Some(StrBytes::from_string(value.clone())))
    });

    // If the request lists the replicas, Kafka requires -1 for the number of partitions and for the
    // replication factor.
    CreatableTopic::default()
        .with_name(topic_name(topic.name.text()))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignments.collect())
        .with_configs(configs.collect())
}

pub(super) fn decode_create(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<Vec<TopicOutcome>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let outcomes = reader.array(28, |r| {
        let name = Some(r.string()?);
        let id = r.uuid()?;
        let error = ResponseError::try_from_code(r.i16()?);
        let message = r.nullable_string()?;
        let _partitions = r.i32()?;
        let _replication_factor = r.i16()?;
        r.nullable_array(6, |r| {
            let _name = r.string()?;
            let _value = r.nullable_string()?;
            let _read_only = r.bool()?;
            let _source = r.i8()?;
            let _sensitive = r.bool()?;
            r.tags()
        })?;

        r.tags()?;
        Ok(TopicOutcome {
            name,
            id,
            error,
            message,
        })
    })?;

    reader.tags()?;
    Ok(Decoded::of(throttle_ms, outcomes))
}

pub(super) fn decode_create_partitions(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<Vec<TopicOutcome>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let outcomes = reader.array(5, |r| {
        let name = Some(r.string()?);
        let error = ResponseError::try_from_code(r.i16()?);
        let message = r.nullable_string()?;
        r.tags()?;
        Ok(TopicOutcome {
            name,
            id: Uuid::nil(),
            error,
            message,
        })
    })?;

    reader.tags()?;
    Ok(Decoded::of(throttle_ms, outcomes))
}

pub(super) fn decode_settings(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<Settings>, Malformed> {
    let throttle_ms = reader.i32()?;
    let mut settings = Settings::default();
    reader.array(7, |r| resource(r, &mut settings))?;
    reader.tags()?;
    Ok(Decoded::of(throttle_ms, settings))
}

pub(super) fn decode_altered(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<Vec<Altered>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let outcomes = reader.array(6, |r| {
        let error = ResponseError::try_from_code(r.i16()?);
        let message = r.nullable_string()?;
        let kind = r.i8()?;
        let name = r.string()?;
        r.tags()?;
        Ok(Altered {
            of: Configured::read(r, kind, name)?,
            error,
            message,
        })
    })?;

    reader.tags()?;
    Ok(Decoded::of(throttle_ms, outcomes))
}

fn resource(reader: &mut Reader, settings: &mut Settings) -> Result<(), Malformed> {
    let error = ResponseError::try_from_code(reader.i16()?);
    let _message = reader.nullable_string()?;
    let kind = reader.i8()?;
    let name = reader.string()?;
    let of = Configured::read(reader, kind, name)?;
    let own_source = match of {
        Configured::Topic(_) => TOPIC_CONFIG,
        Configured::Broker(_) => DYNAMIC_BROKER_CONFIG,
        Configured::AllBrokers => DYNAMIC_DEFAULT_BROKER_CONFIG,
    };

    let entries = reader.array(9, entry)?;
    reader.tags()?;
    if let Some(error) = error {
        settings.refused.push((of, error));
    } else {
        settings
            .found
            .extend(entries.into_iter().map(|(name, value, source)| Setting {
                of: of.clone(),
                name,
                value,
                is_own: source == own_source,
            }));
    }

    Ok(())
}

/// Returns the name of a setting, its value, and where the value comes from.
fn entry(reader: &mut Reader) -> Result<(String, Option<String>, i8), Malformed> {
    let name = reader.string()?;
    let value = reader.nullable_string()?;
    let _read_only = reader.bool()?;
    let source = reader.i8()?;
    let _sensitive = reader.bool()?;
    reader.array(4, |r| {
        let _name = r.string()?;
        let _value = r.nullable_string()?;
        let _source = r.i8()?;
        r.tags()
    })?;

    let _type = reader.i8()?;
    let _documentation = reader.nullable_string()?;
    reader.tags()?;
    Ok((name, value, source))
}
