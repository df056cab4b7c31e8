//! Requests that only the lab sends. The released program does not contain them: it can set no passwords, delete no topics
//! and fence no brokers.

use std::num::NonZeroU32;
use std::time::Duration;

use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, BrokerHeartbeatRequest, BrokerId, DeleteTopicsRequest,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::connection::Decoded;
use super::login::salt_password;
use super::moves::{millis, topic_name};
use super::reader::{Malformed, Reader};
use super::{Answer, Api, Connection, ResponseError, TopicOutcome, WireError};
use tanist_model::login::SaslMechanism;

/// Iterations of SCRAM for new passwords, which is Kafka's default.
const SCRAM_ITERATIONS: u16 = 4_096;

/// The controller's answer to a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fenced {
    /// Whether the broker has read the metadata log.
    pub caught_up: bool,
    pub fenced: bool,
    /// Whether the broker should shut down.
    pub should_shut_down: bool,
}

impl Connection {
    /// Sets a user's password for a SCRAM mechanism, or removes it. Returns Kafka's error, if there is one.
    pub async fn set_password(
        &self,
        user: &str,
        mechanism: SaslMechanism,
        password: Option<&str>,
        within: Duration,
    ) -> Result<Answer<Vec<Option<ResponseError>>>, WireError> {
        let name = StrBytes::from_string(user.to_owned());
        let number = if mechanism == SaslMechanism::ScramSha256 { 1 } else { 2 };
        let request = match password {
            None => AlterUserScramCredentialsRequest::default()
                .with_deletions(vec![ScramCredentialDeletion::default().with_name(name).with_mechanism(number)]),
            Some(password) => {
                let salt = Uuid::new_v4().into_bytes();
                let rounds = NonZeroU32::MIN.saturating_add(u32::from(SCRAM_ITERATIONS.saturating_sub(1)));
                let salted = salt_password(mechanism, password.as_bytes(), &salt, rounds);
                AlterUserScramCredentialsRequest::default().with_upsertions(vec![
                    ScramCredentialUpsertion::default()
                        .with_name(name)
                        .with_mechanism(number)
                        .with_iterations(i32::from(SCRAM_ITERATIONS.cast_signed()))
                        .with_salt(salt.to_vec().into())
                        .with_salted_password(salted.into()),
                ])
            }
        };
        self.call(Api::AlterUserScramCredentials, &request, decode_passwords, within).await
    }

    pub async fn delete_topics(
        &self,
        names: &[String],
        within: Duration,
    ) -> Result<Answer<Vec<TopicOutcome>>, WireError> {
        let topics = names.iter().map(|name| DeleteTopicState::default().with_name(Some(topic_name(name))));
        let request = DeleteTopicsRequest::default().with_topics(topics.collect()).with_timeout_ms(millis(within));
        self.call(Api::DeleteTopics, &request, decode_delete, within).await
    }

    /// Fences a broker: it leaves every ISR and loses its leaderships until its next heartbeat.
    ///
    /// Returns [`WireError::Refused`] with `StaleBrokerEpoch` if the broker has restarted, or with `NotController` from
    /// a standby controller. Nothing has changed then.
    pub async fn fence(
        &self,
        broker: i32,
        broker_epoch: i64,
        metadata_offset: i64,
        within: Duration,
    ) -> Result<Answer<Fenced>, WireError> {
        let request = BrokerHeartbeatRequest::default()
            .with_broker_id(BrokerId(broker))
            .with_broker_epoch(broker_epoch)
            .with_current_metadata_offset(metadata_offset)
            .with_want_fence(true)
            .with_want_shut_down(false);
        self.call(Api::BrokerHeartbeat, &request, decode_fence, within).await
    }
}

pub(super) fn decode_passwords(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<Vec<Option<ResponseError>>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let results = reader.array(5, |r| {
        let _user = r.string()?;
        let error = ResponseError::try_from_code(r.i16()?);
        let _message = r.nullable_string()?;
        r.tags()?;
        Ok(error)
    })?;
    reader.tags()?;
    Ok(Decoded::of(throttle_ms, results))
}

pub(super) fn decode_delete(reader: &mut Reader, _version: i16) -> Result<Decoded<Vec<TopicOutcome>>, Malformed> {
    let throttle_ms = reader.i32()?;
    let outcomes = reader.array(21, |r| {
        let name = r.nullable_string()?;
        let id = r.uuid()?;
        let error = ResponseError::try_from_code(r.i16()?);
        let message = r.nullable_string()?;
        r.tags()?;
        Ok(TopicOutcome { name, id, error, message })
    })?;
    reader.tags()?;
    Ok(Decoded::of(throttle_ms, outcomes))
}

pub(super) fn decode_fence(reader: &mut Reader, _version: i16) -> Result<Decoded<Fenced>, Malformed> {
    let throttle_ms = reader.i32()?;
    let error = ResponseError::try_from_code(reader.i16()?);
    let body = Fenced { caught_up: reader.bool()?, fenced: reader.bool()?, should_shut_down: reader.bool()? };
    reader.tags()?;
    Ok(Decoded { throttle_ms, error, message: None, body })
}
