//! Keeps the tokens of OAUTHBEARER and the tickets of Kerberos current.
//!
//! A task fetches each one long before the last one expires. So a connection waits for the identity
//! provider or the KDC only the first time, and a failover never does.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use secrecy::SecretString;
use tokio::sync::{Notify, watch};

use super::Endpoint;
use super::kerberos::{KerberosOptions, Ticket};
use super::oauth::TokenOptions;
use super::security::AuthenticationError;
use tanist_model::kafka::authentication::AuthenticationFailure;
use tanist_platform::clock;

/// The pause after the first failed request. It doubles with each further failure.
const RETRY_AFTER: Duration = Duration::from_millis(100);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(10);
/// The pause after a refusal, which will probably not end by itself.
const REFUSED_RETRY_AFTER: Duration = Duration::from_secs(30);
/// The pause after a wrong key, unless the keytab changes. Active Directory locks an account after
/// about ten wrong keys in a row, which would also stop the nodes that have the right one.
const WRONG_KEY_RETRY_AFTER: Duration = Duration::from_mins(30);

/// Where tokens or tickets come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Issuer {
    IdentityProvider(TokenOptions),
    Kdc(KerberosOptions),
}

impl Issuer {
    /// Returns for whom a token must be. A ticket is for one host, and a token of OAUTHBEARER for all.
    pub(super) fn audience<'a>(&self, peer: &'a Endpoint) -> &'a str {
        match self {
            Self::IdentityProvider(_) => "",
            Self::Kdc(_) => &peer.host,
        }
    }

    /// Returns the word for what it issues.
    pub(super) fn noun(&self) -> &'static str {
        match self {
            Self::IdentityProvider(_) => "token",
            Self::Kdc(_) => "ticket",
        }
    }
}

/// What a node shows to a broker instead of a password.
#[derive(Clone)]
pub(super) enum Proof {
    Bearer(SecretString),
    Ticket(Arc<Ticket>),
}

/// A token or a ticket, with its times.
#[derive(Clone)]
pub(super) struct Token {
    pub(super) proof: Proof,
    pub(super) expires_at: Instant,
    /// When to fetch the next one.
    pub(super) refresh_at: Instant,
}

impl Token {
    fn is_valid(&self) -> bool {
        clock::now() < self.expires_at
    }
}

/// For each audience, a token or why the issuer has none for it.
pub(super) type Issued = BTreeMap<String, Result<Token, AuthenticationError>>;

/// Why no audience has got a token.
#[derive(Debug, thiserror::Error)]
pub(super) enum FetchError {
    /// The issuer has not responded, or has a problem of its own.
    #[error("{0}")]
    Unavailable(String),
    /// A person must correct something.
    #[error("{0}")]
    Refused(String),
    /// The issuer counts this attempt against the account.
    #[error("{0}")]
    WrongKey(String),
}

/// The tokens of all audiences that connections have asked for.
#[derive(Default)]
pub(super) struct Tokens {
    state: watch::Sender<State>,
    pub(super) fetch_now: Arc<Notify>,
}

#[derive(Default)]
struct State {
    /// `None` until the issuer has responded about this audience.
    by_audience: BTreeMap<String, Option<Result<Token, AuthenticationError>>>,
    /// Why an audience has got no successor for a token that is still valid.
    not_renewed: BTreeMap<String, AuthenticationError>,
    /// Why the last request has failed as a whole.
    error: Option<AuthenticationError>,
    /// How many requests in a row have failed.
    failures: u32,
}

impl State {
    fn tokens(&self) -> impl Iterator<Item = &Token> {
        self.by_audience.values().flatten().flatten()
    }

    fn has_response(&self, audience: &str) -> bool {
        self.error.is_some() || self.by_audience.get(audience).is_some_and(Option::is_some)
    }
}

impl Tokens {
    /// Returns the token for an audience. If it is the first for this audience, waits for it.
    ///
    /// The wait ends after `within`, unless there is no token at all yet. So a slow issuer neither
    /// makes a command fail, nor keeps a running node from judging a broker.
    pub(super) async fn get(
        &self,
        audience: &str,
        within: Duration,
    ) -> Result<Proof, AuthenticationError> {
        let mut is_first = false;
        self.state.send_if_modified(|state| {
            is_first = state.by_audience.values().all(Option::is_none);
            if !state.by_audience.contains_key(audience) {
                state.by_audience.insert(audience.to_owned(), None);
                self.fetch_now.notify_one();
            }
            false
        });

        let within = if is_first { RETRY_AFTER_MAX } else { within };
        let mut changes = self.state.subscribe();
        let response = changes.wait_for(|state| state.has_response(audience));
        // The state below shows whether the response has come in time.
        drop(tokio::time::timeout(within, response).await);

        let state = self.state.borrow();
        match state.by_audience.get(audience) {
            Some(Some(Ok(token))) if token.is_valid() => Ok(token.proof.clone()),
            Some(Some(Err(error))) => Err(error.clone()),
            _ => Err(state.error.clone().unwrap_or_else(|| {
                no_token("the identity provider or the KDC responds too slowly: read its log")
            })),
        }
    }

    /// Fetches the token of an audience early, because a broker has refused it.
    pub(super) fn replace_soon(&self, audience: &str) {
        self.state
            .send_modify(|state| match state.by_audience.get_mut(audience) {
                Some(Some(Ok(token))) => token.refresh_at = clock::now(),
                Some(refusal) => *refusal = None,
                None => {}
            });
        self.fetch_now.notify_one();
    }

    /// Returns why the last request has failed, and whether an earlier token is still valid.
    pub(super) fn problem(&self) -> Option<(AuthenticationError, bool)> {
        let state = self.state.borrow();
        let error = state.error.as_ref().or(state.not_renewed.values().next())?;
        Some((error.clone(), state.tokens().any(Token::is_valid)))
    }

    /// Returns the audiences that need a new token now.
    pub(super) fn due(&self) -> Vec<String> {
        let state = self.state.borrow();
        let due = state.by_audience.iter().filter(|(_, known)| match known {
            None => true,
            Some(Ok(token)) => token.refresh_at <= clock::now(),
            Some(Err(_)) => false,
        });
        due.map(|(audience, _)| audience.clone()).collect()
    }

    /// Stores new tokens. Returns how long to wait until the next request.
    pub(super) fn note_issued(&self, issued: Issued) -> Duration {
        let now = clock::now();
        self.state.send_modify(|state| {
            state.error = None;
            state.failures = 0;
            for (audience, new) in issued {
                state.not_renewed.remove(&audience);
                match (state.by_audience.entry(audience.clone()).or_default(), new) {
                    // Brokers still accept the old one.
                    (Some(Ok(old)), Err(error)) if old.is_valid() => {
                        old.refresh_at = old.expires_at.min(now + REFUSED_RETRY_AFTER);
                        state.not_renewed.insert(audience, error);
                    }
                    (known, new) => *known = Some(new),
                }
            }
        });

        let state = self.state.borrow();
        let next = state.tokens().map(|token| token.refresh_at).min();
        next.map_or(REFUSED_RETRY_AFTER, |at| at.saturating_duration_since(now))
    }

    /// Stores why a request has failed. Returns how long to wait until the next one.
    pub(super) fn note_error(&self, error: FetchError) -> Duration {
        let failures = self.state.borrow().failures;
        let (text, pause) = match error {
            FetchError::Refused(text) => (text, REFUSED_RETRY_AFTER),
            FetchError::WrongKey(text) => (text, WRONG_KEY_RETRY_AFTER),
            FetchError::Unavailable(text) => {
                let pause = RETRY_AFTER.saturating_mul(2_u32.saturating_pow(failures));
                (text, pause.min(RETRY_AFTER_MAX))
            }
        };

        self.state.send_modify(|state| {
            state.error = Some(no_token(text));
            state.failures = failures.saturating_add(1);
        });
        pause
    }
}

/// Waits until the next request is due. A short pause follows, so that connections which open or
/// fail together cause only one request.
pub(super) async fn wait_for_next_fetch(pause: Duration, fetch_now: &Notify) {
    // Ignore the result: a request follows both the timeout and a notification.
    let _ = tokio::time::timeout(pause, fetch_now.notified()).await;
    tokio::time::sleep(RETRY_AFTER).await;
}

fn no_token(text: impl Into<String>) -> AuthenticationError {
    AuthenticationError::new(AuthenticationFailure::NoToken, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn issued(audience: &str, refresh_after: Duration) -> Issued {
        let token = Token {
            proof: Proof::Bearer("token".into()),
            expires_at: clock::now() + HOUR,
            refresh_at: clock::now() + refresh_after,
        };
        [(audience.to_owned(), Ok(token))].into()
    }

    #[tokio::test]
    async fn valid_token_is_used_while_its_issuer_fails() {
        let tokens = Tokens::default();
        tokens.note_issued(issued("a", Duration::ZERO));
        tokens.note_error(FetchError::Unavailable("down".to_owned()));
        assert_eq!(tokens.due(), ["a"]);
        assert!(tokens.get("a", HOUR).await.is_ok());
        assert_eq!(tokens.get("b", HOUR).await.err(), Some(no_token("down")));

        tokens.note_issued([("a".to_owned(), Err(no_token("unknown")))].into());
        assert!(tokens.get("a", HOUR).await.is_ok());
        assert_eq!(tokens.problem(), Some((no_token("unknown"), true)));
    }

    #[tokio::test]
    async fn slow_issuer_is_named_instead_of_the_broker() {
        let tokens = Tokens::default();
        tokens.note_issued(issued("a", HOUR));
        let error = tokens.get("b", Duration::ZERO).await.err().unwrap();
        assert_eq!(error.failure, AuthenticationFailure::NoToken);
        assert_eq!(tokens.due(), ["b"]);

        tokens.replace_soon("a");
        assert_eq!(tokens.due(), ["a", "b"]);
    }
}
