//! Consumer groups: their names, members and committed offsets. Only a group's coordinator knows
//! them.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ListGroupsRequest,
    OffsetFetchRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::connection::Decoded;
use super::reader::{Malformed, Reader};
use super::{Api, Connection, Response, ResponseError, TopicPartition, WireError};
use tanist_model::answer::group::{GroupState, Member, UnwatchedGroup};

/// A group in a coordinator's response to `ListGroups`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedGroup {
    pub name: String,
    pub state: GroupState,
    pub protocol: GroupProtocol,
}

/// How the consumers of a group get their partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupProtocol {
    /// The group's consumers assign their partitions themselves, so the group has never had
    /// members.
    None,
    Classic,
    /// The consumer protocol of KIP-848.
    Consumer,
    /// The Kafka Streams protocol of KIP-1071.
    Streams,
    Unwatched(UnwatchedGroup),
}

/// The response or the error for each group, by its name.
pub type PerGroup<T> = Vec<(String, Result<T, ResponseError>)>;

/// The members of a group, each with its partitions.
pub type Members = Vec<(Member, Vec<TopicPartition>)>;

/// Each committed offset, with its leader epoch if it has one.
pub type Commits = Vec<(TopicPartition, i64, Option<i32>)>;

impl Connection {
    /// Returns the groups that this broker coordinates. Without the `Describe` permission
    /// on the cluster, Kafka lists only those that the user may describe.
    pub async fn groups(&self, within: Duration) -> Result<Response<Vec<ListedGroup>>, WireError> {
        self.call(
            Api::ListGroups,
            &ListGroupsRequest::default(),
            decode_groups,
            within,
        )
        .await
    }

    /// Returns the committed offsets of these groups, in the topics that the user may describe.
    pub async fn commits(
        &self,
        groups: &[String],
        within: Duration,
    ) -> Result<Response<PerGroup<Commits>>, WireError> {
        let all_topics = |id| {
            OffsetFetchRequestGroup::default()
                .with_group_id(id)
                .with_topics(None)
        };
        let request = OffsetFetchRequest::default()
            .with_groups(ids(groups).into_iter().map(all_topics).collect());
        self.call(Api::OffsetFetch, &request, decode_commits, within)
            .await
    }

    /// Returns the members of groups with [`GroupProtocol::Classic`].
    pub async fn classic_members(
        &self,
        groups: &[String],
        within: Duration,
    ) -> Result<Response<PerGroup<Members>>, WireError> {
        let request = DescribeGroupsRequest::default().with_groups(ids(groups));
        self.call(
            Api::DescribeGroups,
            &request,
            decode_classic_members,
            within,
        )
        .await
    }

    /// Returns the members of groups with [`GroupProtocol::Consumer`].
    pub async fn members(
        &self,
        groups: &[String],
        within: Duration,
    ) -> Result<Response<PerGroup<Members>>, WireError> {
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(ids(groups));
        self.call(Api::ConsumerGroupDescribe, &request, decode_members, within)
            .await
    }
}

fn ids(groups: &[String]) -> Vec<GroupId> {
    groups
        .iter()
        .map(|group| GroupId(StrBytes::from_string(group.clone())))
        .collect()
}

pub(super) fn decode_groups(
    reader: &mut Reader,
    version: i16,
) -> Result<Decoded<Vec<ListedGroup>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let error = ResponseError::try_from_code(reader.i16()?);
    let groups = reader.array(4, |r| {
        let name = r.string()?;
        let protocol_type = r.string()?;
        let state = r.string()?;
        let group_type = if version >= 5 {
            r.string()?.to_lowercase()
        } else {
            String::new()
        };
        r.tags()?;

        let protocol = match (group_type.as_str(), protocol_type.as_str()) {
            ("consumer", _) => GroupProtocol::Consumer,
            ("streams", _) => GroupProtocol::Streams,
            ("classic" | "", "consumer") => GroupProtocol::Classic,
            ("classic" | "", "") => GroupProtocol::None,
            ("share", _) => GroupProtocol::Unwatched(UnwatchedGroup::Share),
            _ => GroupProtocol::Unwatched(UnwatchedGroup::NoConsumers),
        };
        let state = match state.as_str() {
            "Empty" | "Dead" => GroupState::Empty,
            "Stable" => GroupState::Stable,
            _ => GroupState::Rebalancing,
        };

        Ok(ListedGroup {
            name,
            state,
            protocol,
        })
    })?;

    reader.tags()?;
    Ok(Decoded {
        throttle_ms,
        error,
        message: None,
        body: groups,
    })
}

/// Reads a response that has one entry for each group. `entry` returns the name, the error code and
/// the content.
fn per_group<T>(
    reader: &mut Reader,
    entry: impl Fn(&mut Reader) -> Result<(String, i16, T), Malformed>,
) -> Result<Decoded<PerGroup<T>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let groups = reader.array(5, |r| {
        let (name, error, content) = entry(r)?;
        r.tags()?;
        Ok((
            name,
            ResponseError::try_from_code(error).map_or(Ok(content), Err),
        ))
    })?;
    reader.tags()?;
    Ok(Decoded::of(throttle_ms, groups))
}

pub(super) fn decode_commits(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<PerGroup<Commits>>, Malformed> {
    per_group(reader, |r| {
        let name = r.string()?;
        let topics = r.array(3, |r| {
            let topic = topic(r.string()?, r)?;
            let commits = r.array(20, |r| {
                let partition = r.i32()?;
                let offset = r.i64_or_none()?;
                let epoch = r.i32()?;
                let _metadata = r.nullable_bytes()?;
                let _error = r.i16()?;
                r.tags()?;
                Ok(offset.map(|offset| {
                    (
                        TopicPartition::new(&topic, partition),
                        offset,
                        (epoch >= 0).then_some(epoch),
                    )
                }))
            })?;

            r.tags()?;
            Ok(commits)
        })?;

        Ok((
            name,
            r.i16()?,
            topics.into_iter().flatten().flatten().collect(),
        ))
    })
}

pub(super) fn decode_classic_members(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<PerGroup<Members>>, Malformed> {
    per_group(reader, |r| {
        let error = r.i16()?;
        let name = r.string()?;
        let _state = r.string()?;
        let _protocol_type = r.string()?;
        let _assignor = r.string()?;
        let members = r.array(7, |r| {
            let id = r.string()?;
            let instance = r.nullable_string()?;
            let client = r.string()?;
            let host = r.string()?;
            let _subscription = r.nullable_bytes()?;
            let assignment = r.nullable_bytes()?;
            r.tags()?;
            // Treat an assignment that cannot be parsed as empty. A client has written these bytes,
            // and they are empty during a rebalance.
            let partitions = assignment
                .and_then(|bytes| classic_assignment(bytes).ok())
                .unwrap_or_default();
            Ok((member(id, instance.unwrap_or(client), &host), partitions))
        })?;

        let _allowed_operations = r.i32()?;
        Ok((name, error, members))
    })
}

/// Reads Kafka's `ConsumerProtocolAssignment`, which does not use the flexible encoding.
fn classic_assignment(bytes: Bytes) -> Result<Vec<TopicPartition>, Malformed> {
    let count = |r: &mut Reader| Ok::<_, Malformed>(usize::try_from(r.i32()?).unwrap_or(0));
    let reader = &mut Reader::new(bytes);
    let _version = reader.i16()?;
    let topics = count(reader)?;
    let topics = reader.elements(topics, 6, |r| {
        let length = r.u16()?;
        let topic = topic(
            String::from_utf8_lossy(&r.take(length.into())?).into_owned(),
            r,
        )?;
        let partitions = count(r)?;
        r.elements(partitions, 4, |r| Ok(TopicPartition::new(&topic, r.i32()?)))
    })?;

    Ok(topics.into_iter().flatten().collect())
}

pub(super) fn decode_members(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<PerGroup<Members>>, Malformed> {
    per_group(reader, |r| {
        let error = r.i16()?;
        let _message = r.nullable_string()?;
        let name = r.string()?;
        let _state = r.string()?;
        let _epoch = r.i32()?;
        let _assignment_epoch = r.i32()?;
        let _assignor = r.string()?;
        let members = r.array(16, |r| {
            let id = r.string()?;
            let instance = r.nullable_string()?;
            let _rack = r.nullable_string()?;
            let _epoch = r.i32()?;
            let client = r.string()?;
            let host = r.string()?;
            let _topics = r.array(1, Reader::string)?;
            let _pattern = r.nullable_string()?;
            let partitions = assignment(r)?;
            let _target = assignment(r)?;
            r.tags()?;
            Ok((member(id, instance.unwrap_or(client), &host), partitions))
        })?;

        let _allowed_operations = r.i32()?;
        Ok((name, error, members))
    })
}

fn assignment(reader: &mut Reader) -> Result<Vec<TopicPartition>, Malformed> {
    let topics = reader.array(19, |r| {
        let _id = r.uuid()?;
        let topic = topic(r.string()?, r)?;
        let partitions = r.array(4, |r| Ok(TopicPartition::new(&topic, r.i32()?)))?;
        r.tags()?;
        Ok(partitions)
    })?;
    reader.tags()?;
    Ok(topics.into_iter().flatten().collect())
}

/// Refuses a topic name that is longer than Kafka allows. Each partition gets a copy of the name,
/// so a long one could use much memory.
fn topic(name: String, reader: &Reader) -> Result<String, Malformed> {
    if name.len() < 250 {
        Ok(name)
    } else {
        Err(reader.malformed("the name of a topic is too long"))
    }
}

/// Builds a group member. Truncates its ID and name, because clients can choose any length. Removes
/// the slash that Java writes before an address.
fn member(id: String, name: String, host: &str) -> Member {
    let [id, name] = [id, name].map(|text| text.chars().take(250).collect());
    Member {
        id,
        name,
        host: host.trim_start_matches('/').to_owned(),
    }
}
