//! Authenticates with SASL: on a new connection, and again before the session ends (KIP-368).
//!
//! Kafka carries SASL's messages in its own requests: `SaslHandshake` names the mechanism, and each
//! `SaslAuthenticate` contains one message. Kafka accepts no other request until authentication is
//! complete, so the task of the connection sends them itself.

use std::num::NonZeroU32;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use aws_lc_rs::pbkdf2;
use bytes::Bytes;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::{Encodable, StrBytes};
use rsasl::callback::{Context, Request, SessionCallback, SessionData};
use rsasl::mechanisms::scram::properties::{
    Iterations, Salt, SaltedPassword as SaltedPasswordProperty,
};
use rsasl::prelude::{Mechname, MessageSent, SASLClient, SASLConfig, Session, SessionError, State};
use rsasl::property::{AuthId, OAuthBearerKV, OAuthBearerToken, Password};
use secrecy::{ExposeSecret as _, SecretString};

use super::connection::{Decoded, Decoder, encode_frame, read_response};
use super::kerberos::{SecurityContext, Ticket};
use super::link::Link;
use super::reader::{Malformed, Reader};
use super::security::{AuthenticationError, Credentials, SaslOptions};
use super::tokens::Proof;
use super::{Api, CloseReason, Endpoint, ResponseError, SECTION, Security};
use tanist_model::kafka::authentication::{AuthenticationFailure, SaslMechanism};

/// The correlation ID of SASL requests. Ordinary requests never reach it. Kafka's Java client also
/// reserves the highest IDs for SASL.
const CORRELATION: i32 = i32::MAX;

/// The numbers of SCRAM iterations that Tanist accepts. Kafka allows 4,096 to 16,384, but a fake
/// broker could ask for billions.
const ITERATIONS_MIN: u32 = 4_096;
const ITERATIONS_MAX: u32 = 100_000;

/// The broker's reason for refusing an authentication is truncated to this many characters.
const REASON_CHARS_MAX: usize = 300;

/// The shortest time until a connection reauthenticates. Kafka accepts only one authentication per
/// second on a connection.
const SESSION_MIN: Duration = Duration::from_millis(1_100);

/// Authenticates one connection with SASL. It holds the credentials and the broker's address.
#[derive(Debug, Clone)]
pub(super) struct SaslAuthenticator {
    security: Security,
    peer: Endpoint,
    client_id: StrBytes,
}

/// Why authentication did not succeed.
#[derive(Debug)]
pub(super) enum AuthenticationEnd {
    /// The connection has closed.
    Closed(CloseReason),
    Failed(AuthenticationError),
}

impl From<CloseReason> for AuthenticationEnd {
    fn from(reason: CloseReason) -> Self {
        Self::Closed(reason)
    }
}

impl From<AuthenticationError> for AuthenticationEnd {
    fn from(error: AuthenticationError) -> Self {
        Self::Failed(error)
    }
}

#[derive(Debug, Default)]
pub(super) struct AuthenticateResponse {
    message: Bytes,
    /// How long the session lasts. `None` if there is no limit.
    session: Option<Duration>,
}

impl SaslAuthenticator {
    pub(super) fn new(security: &Security, peer: &Endpoint, client_id: &StrBytes) -> Self {
        Self {
            security: security.clone(),
            peer: peer.clone(),
            client_id: client_id.clone(),
        }
    }

    /// Returns whether the listener may require authentication that the settings do not mention.
    pub(super) fn may_be_missing(&self) -> bool {
        self.security.may_lack_sasl()
    }

    /// Remembers that the broker has responded to a second request on a connection. A listener that
    /// requires SASL would not do that without authentication.
    pub(super) fn record_service(&self) {
        self.security.record_service();
    }

    /// Remembers a failed authentication, so that `tanist status` shows it and the next attempt
    /// waits.
    pub(super) fn record_failure(&self, error: &AuthenticationError) {
        self.security.record_failure(&self.peer, error);
    }

    /// Authenticates if the listener requires it. Returns after which time to do it again, if the
    /// listener limits the session.
    pub(super) async fn run(&self, link: &mut Link) -> Result<Option<Duration>, AuthenticationEnd> {
        let Some(sasl) = self.security.options().and_then(|all| all.sasl.as_ref()) else {
            return Ok(None);
        };
        let Some(credentials) = self.security.credentials()? else {
            return Ok(None);
        };

        let proof = self.security.proof(&self.peer, Duration::ZERO).await?;
        let handshake = SaslHandshakeRequest::default()
            .with_mechanism(StrBytes::from_static_str(sasl.mechanism.name()));
        let response = self
            .ask(link, Api::SaslHandshake, &handshake, decode_handshake)
            .await?;
        if let Some(code) = response.error {
            return Err(refused_handshake(code, &response.body, sasl).into());
        }

        let token = match proof {
            Some(Proof::Ticket(ticket)) => return self.show_ticket(link, &ticket, sasl).await,
            Some(Proof::Bearer(token)) => Some(token),
            None => None,
        };

        let mut session = start_session(sasl, credentials, token)?;
        let mut input = None::<Bytes>;
        let mut lifetime = None;
        loop {
            let mut message = Vec::new();
            let state = session
                .step(input.as_deref(), &mut message)
                .map_err(|error| sasl_error(&error))?;
            if matches!(state, State::Finished(MessageSent::No)) {
                break;
            }

            let response = self.send(link, message, sasl).await?;
            if sasl.mechanism == SaslMechanism::OauthBearer && !response.message.is_empty() {
                let error = self.refused_token(link, &response.message, sasl).await?;
                return Err(error.into());
            }

            lifetime = response.session;
            if matches!(state, State::Finished(MessageSent::Yes)) {
                break;
            }

            input = Some(response.message);
        }

        Ok(lifetime.map(renewal_delay))
    }

    /// Authenticates with GSSAPI. Returns the same as [`Self::run`].
    async fn show_ticket(
        &self,
        link: &mut Link,
        ticket: &Ticket,
        sasl: &SaslOptions,
    ) -> Result<Option<Duration>, AuthenticationEnd> {
        let (context, request) = SecurityContext::begin(ticket)?;
        let offer = self.send(link, request, sasl).await?;
        let last = self
            .send(link, context.finish(&offer.message)?, sasl)
            .await?;
        Ok(last.session.map(renewal_delay))
    }

    /// Sends one message of a mechanism. Fails if the broker refuses it.
    async fn send(
        &self,
        link: &mut Link,
        message: Vec<u8>,
        sasl: &SaslOptions,
    ) -> Result<AuthenticateResponse, AuthenticationEnd> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        let response = self
            .ask(link, Api::SaslAuthenticate, &request, decode_authenticate)
            .await?;
        match response.error {
            Some(code) => {
                Err(refused_authentication(code, response.message.as_deref(), sasl).into())
            }
            None => Ok(response.body),
        }
    }

    /// Finishes an OAUTHBEARER authentication whose token was refused, and returns the error. The
    /// broker first sends only the reason. It sends the error code after one more message from the
    /// client.
    async fn refused_token(
        &self,
        link: &mut Link,
        reason: &[u8],
        sasl: &SaslOptions,
    ) -> Result<AuthenticationError, AuthenticationEnd> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(Bytes::from_static(&[1]));
        let response = self
            .ask(link, Api::SaslAuthenticate, &request, decode_authenticate)
            .await?;
        let status = serde_json::from_slice(reason)
            .ok()
            .and_then(|response: serde_json::Value| {
                Some(
                    response
                        .get("status")?
                        .as_str()?
                        .chars()
                        .take(REASON_CHARS_MAX)
                        .collect::<String>(),
                )
            });

        let code = response
            .error
            .unwrap_or(ResponseError::SaslAuthenticationFailed);
        Ok(refused_authentication(code, status.as_deref(), sasl))
    }

    async fn ask<T>(
        &self,
        link: &mut Link,
        api: Api,
        request: &impl Encodable,
        decode: Decoder<T>,
    ) -> Result<Decoded<T>, AuthenticationEnd> {
        let version = api.versions().max;
        let invalid =
            |what: String| AuthenticationError::new(AuthenticationFailure::InvalidResponse, what);
        let frame = encode_frame(api, version, CORRELATION, &self.client_id, request)
            .map_err(|error| invalid(format!("cannot encode {api}: {error:#}")))?;
        let response = link.exchange(CORRELATION, frame).await?;
        let decoded = read_response(api, version, response, decode);
        Ok(decoded.map_err(|what| {
            invalid(format!(
                "the broker sent an invalid response to {api} ({what})"
            ))
        })?)
    }
}

/// Returns after which time to reauthenticate: a random 85 to 95 % of the session, as in Kafka's
/// Java client. The randomness keeps the connections from all reauthenticating at once.
fn renewal_delay(session: Duration) -> Duration {
    let percent = u32::try_from(uuid::Uuid::new_v4().as_u128() % 11)
        .unwrap_or_default()
        .saturating_add(85);
    (session.saturating_mul(percent) / 100).max(SESSION_MIN)
}

fn start_session(
    sasl: &SaslOptions,
    credentials: Arc<Credentials>,
    token: Option<SecretString>,
) -> Result<Session, AuthenticationError> {
    let user = UserCallback {
        sasl: sasl.clone(),
        credentials,
        token,
    };
    let unsupported =
        |what: String| AuthenticationError::new(AuthenticationFailure::MechanismNotOffered, what);
    let config = SASLConfig::builder()
        .with_default_mechanisms()
        .with_callback(user)
        .map_err(|e| unsupported(e.to_string()))?;

    let name = Mechname::parse(sasl.mechanism.name().as_bytes())
        .map_err(|e| unsupported(e.to_string()))?;
    SASLClient::new(config)
        .start_suggested(&[name])
        .map_err(|e| unsupported(e.to_string()))
}

fn refused_handshake(
    code: ResponseError,
    offered: &[String],
    sasl: &SaslOptions,
) -> AuthenticationError {
    let name = sasl.mechanism.name();
    match code {
        ResponseError::UnsupportedSaslMechanism => AuthenticationError::new(
            AuthenticationFailure::MechanismNotOffered,
            format!(
                "the listener offers {}, but not {name}: correct {SECTION}.sasl.mechanism",
                offered.join(", ")
            ),
        ),
        ResponseError::IllegalSaslState => AuthenticationError::new(
            AuthenticationFailure::NoSasl,
            format!(
                "the listener has no SASL authentication: correct the port, or set \
                 {SECTION}.protocol to the listener's"
            ),
        ),
        code => AuthenticationError::new(
            AuthenticationFailure::InvalidResponse,
            format!("the broker refuses to begin authentication ({code})"),
        ),
    }
}

fn refused_authentication(
    code: ResponseError,
    message: Option<&str>,
    sasl: &SaslOptions,
) -> AuthenticationError {
    let reason: String = message
        .unwrap_or_default()
        .chars()
        .take(REASON_CHARS_MAX)
        .collect();
    let reason = if reason.is_empty() {
        code.to_string()
    } else {
        reason
    };

    let wrong_password = format!(
        "Kafka refuses the user {:?} or the password in {} ({reason}): correct the password or \
         {SECTION}.sasl.user",
        sasl.user,
        sasl.password_file.display()
    );
    let text = match sasl.mechanism {
        SaslMechanism::Plain => wrong_password,
        SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512 => {
            format!("{wrong_password} (Kafka keeps a separate password for each SCRAM mechanism)")
        }
        SaslMechanism::OauthBearer => format!(
            "Kafka refuses the token ({reason}): compare its issuer, audience and scope with the \
             brokers' sasl.oauthbearer settings, and check the clocks"
        ),
        SaslMechanism::Gssapi => format!(
            "Kafka refuses the Kerberos ticket ({reason}): check the broker's clock, that its \
             keytab has the newest key of its principal, and that this principal begins with \
             {SECTION}.kerberos.service_name"
        ),
    };

    AuthenticationError::credentials_refused(reason, text)
}

fn sasl_error(error: &SessionError) -> AuthenticationError {
    match error {
        SessionError::MutualAuthenticationFailed => AuthenticationError::new(
            AuthenticationFailure::BrokerNotAuthentic,
            "the other side accepted the credentials without knowing the password, so it may not \
             be your broker: check the address and the network",
        ),
        other => AuthenticationError::new(
            AuthenticationFailure::InvalidResponse,
            format!("authentication failed ({other})"),
        ),
    }
}

/// A SCRAM password after PBKDF2, with its salt and iterations. It is cached, because PBKDF2 takes
/// some milliseconds.
pub(super) struct SaltedPassword {
    salt: Vec<u8>,
    iterations: u32,
    value: Vec<u8>,
}

/// Gives the SASL library the user name, the password or the token when a mechanism asks for them.
struct UserCallback {
    sasl: SaslOptions,
    credentials: Arc<Credentials>,
    token: Option<SecretString>,
}

impl SessionCallback for UserCallback {
    fn callback(
        &self,
        _session: &SessionData,
        context: &Context,
        request: &mut Request,
    ) -> Result<(), SessionError> {
        request.satisfy::<AuthId>(&self.sasl.user)?;
        if let Some(token) = &self.token {
            let extensions: Vec<_> = self
                .sasl
                .extensions
                .iter()
                .map(|(k, v)| (k.as_str(), v.as_str()))
                .collect();
            request
                .satisfy::<OAuthBearerKV>(&extensions)?
                .satisfy::<OAuthBearerToken>(token.expose_secret())?;
            return Ok(());
        }

        let Some(password) = &self.credentials.password else {
            return Ok(());
        };

        let password = password.expose_secret();
        if let (Some(salt), Some(iterations)) =
            (context.get_ref::<Salt>(), context.get_ref::<Iterations>())
        {
            if request.is::<SaltedPasswordProperty>() {
                let salted = self.salted_password(password, salt, *iterations)?;
                request.satisfy::<SaltedPasswordProperty>(&salted)?;
            }
            return Ok(());
        }

        request.satisfy::<Password>(password)?;
        Ok(())
    }
}

impl UserCallback {
    fn salted_password(
        &self,
        password: &[u8],
        salt: &[u8],
        iterations: u32,
    ) -> Result<Vec<u8>, SessionError> {
        let rounds = NonZeroU32::new(iterations)
            .filter(|rounds| (ITERATIONS_MIN..=ITERATIONS_MAX).contains(&rounds.get()));
        let Some(rounds) = rounds else {
            let text =
                format!("the broker asks for {iterations} iterations of SCRAM, which is not safe");
            return Err(SessionError::Boxed(text.into()));
        };

        let mut cached = self
            .credentials
            .salted_password
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = cached
            .as_ref()
            .filter(|known| known.salt == salt && known.iterations == iterations)
        {
            return Ok(known.value.clone());
        }

        let value = salt_password(self.sasl.mechanism, password, salt, rounds);
        *cached = Some(SaltedPassword {
            salt: salt.to_vec(),
            iterations,
            value: value.clone(),
        });
        Ok(value)
    }
}

/// Applies PBKDF2 to a password, with the hash function of the SCRAM mechanism.
pub fn salt_password(
    mechanism: SaslMechanism,
    password: &[u8],
    salt: &[u8],
    rounds: NonZeroU32,
) -> Vec<u8> {
    let (algorithm, length) = match mechanism {
        SaslMechanism::ScramSha256 => (pbkdf2::PBKDF2_HMAC_SHA256, 32),
        _ => (pbkdf2::PBKDF2_HMAC_SHA512, 64),
    };
    let mut salted = vec![0; length];
    pbkdf2::derive(algorithm, rounds, salt, password, &mut salted);
    salted
}

/// Decodes the response to `SaslHandshake`, which uses Kafka's old encoding: the mechanisms that
/// the listener offers.
pub(super) fn decode_handshake(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<Vec<String>>, Malformed> {
    let error = ResponseError::try_from_code(reader.i16()?);
    let count = usize::try_from(reader.i32()?)
        .map_err(|_negative| reader.malformed("an array length is negative"))?;
    let body = reader.elements(count, 2, |r| {
        let length = usize::from(r.u16()?);
        Ok(String::from_utf8_lossy(&r.take(length)?).into_owned())
    })?;
    Ok(Decoded {
        throttle_ms: 0,
        error,
        message: None,
        body,
    })
}

pub(super) fn decode_authenticate(
    reader: &mut Reader,
    _version: i16,
) -> Result<Decoded<AuthenticateResponse>, Malformed> {
    let error = ResponseError::try_from_code(reader.i16()?);
    let message = reader.nullable_string()?;
    let response = reader.nullable_bytes()?.unwrap_or_default();
    let lifetime = u64::try_from(reader.i64()?)
        .ok()
        .filter(|ms| *ms > 0)
        .map(Duration::from_millis);
    reader.tags()?;
    Ok(Decoded {
        throttle_ms: 0,
        error,
        message,
        body: AuthenticateResponse {
            message: response,
            session: lifetime,
        },
    })
}
