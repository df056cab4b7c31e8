//! Finds out who sent an HTTP request, and what that person may do.
//!
//! A token, a client certificate or a session of the web page names the person. On the node's own
//! machine, everybody may also read without any of these, unless a setting forbids it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::http::header::{AUTHORIZATION, COOKIE, FORWARDED, HOST};
use axum::http::{HeaderMap, Uri};
use futures::future::BoxFuture;
use tokio_util::task::AbortOnDropHandle;

use super::http::Client;
use super::people::People;
use super::refusals::RefusalCounter;
use crate::command_language::people::{create_token, digest};
use tanist_model::answer::response::RequestRefusal;
use tanist_model::basics::ids::{ChangeId, Person, RequestId};
use tanist_model::operator::access::{Login, LoginKind, RefusalCause};
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_model::settings::people::UserRole;

/// The cookie with the session of somebody who has signed in.
pub(super) const SESSION_COOKIE: &str = "tanist-session";

/// After this time, people sign in again.
pub(super) const SESSION_LASTS: Duration = Duration::from_secs(12 * 3600);

/// A person can have this many sessions. A further sign-in ends the oldest one.
const SESSIONS_PER_PERSON_MAX: usize = 16;

/// The person who sent a request.
#[derive(Debug, Clone)]
pub struct Visitor {
    pub person: Person,
    pub role: UserRole,
    /// Whether an anonymous reader's browser has sent the cookie of a session that has ended.
    pub was_signed_in: bool,
    login: Option<Login>,
    refusals: RefusalCounter,
}

/// Visitors are equal if they have the same name and permissions, however they have logged in.
impl PartialEq for Visitor {
    fn eq(&self, other: &Self) -> bool {
        self.person == other.person && self.role == other.role
    }
}

impl Visitor {
    /// Returns a visitor that is not tied to a connection, and so has no login details.
    pub fn new(person: Person, role: UserRole) -> Self {
        Self {
            person,
            role,
            was_signed_in: false,
            login: None,
            refusals: RefusalCounter::default(),
        }
    }

    pub(super) fn connected(self, login: Login, refusals: RefusalCounter) -> Self {
        Self {
            login: Some(login),
            refusals,
            ..self
        }
    }

    /// Returns the request in the name of this person, or a refusal if the role does not permit it.
    pub(crate) fn request(
        &self,
        id: RequestId,
        body: RequestBody,
    ) -> Result<OperatorRequest, RequestRefusal> {
        let by = self.person.clone();
        let needed = body.rule().role;
        if self.role < needed {
            if let Some(login) = self.login.clone() {
                let known = (login.kind != LoginKind::Anonymous).then(|| by.clone());
                let why = RefusalCause::MissingRole {
                    request: body.name(),
                    needed,
                };
                self.refusals.count(known, login, why);
            }
            return Err(RequestRefusal::MissingRole { by, needed });
        }

        let login = self.login.clone().map(Box::new);
        Ok(OperatorRequest {
            id,
            by,
            login,
            body,
        })
    }
}

/// An OpenID Connect provider, where people sign in with their company account. Each error says
/// what to correct.
pub trait IdentityProvider: std::fmt::Debug + Send + Sync {
    /// Prepares a sign-in. Afterwards, the provider sends the person to the address `back_to`.
    fn begin(&self, back_to: String) -> BoxFuture<'_, anyhow::Result<SignIn>>;

    /// Returns the account for a code from the provider.
    fn finish(
        &self,
        back_to: String,
        code: String,
        secrets: SignInSecrets,
    ) -> BoxFuture<'_, anyhow::Result<Account>>;
}

/// An account at the identity provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    /// The name that the account has now. People can often change it themselves.
    pub person: Person,
    /// The digest of the issuer and the subject, which identify the account for good (OpenID
    /// Connect Core, section 5.7).
    pub digest: String,
}

/// A person who is about to sign in.
#[derive(Debug)]
pub struct SignIn {
    /// The provider's page.
    pub page: String,
    pub secrets: SignInSecrets,
}

/// Random values that prove that the browser which finishes a sign-in also began it. The browser
/// keeps them in a cookie meanwhile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignInSecrets {
    pub state: String,
    pub nonce: String,
    /// See RFC 7636.
    pub verifier: String,
}

/// The people who have signed in on the web page of this node, the latest last.
pub type Sessions = Arc<Mutex<Vec<Session>>>;

/// A person's session on the web page. Browsers send cookies to all ports of a host, where other
/// programs can read them. So the cookie holds a random value that expires, and not the person's
/// token.
#[derive(Debug)]
pub struct Session {
    /// The digest of the cookie.
    digest: String,
    person: Person,
    kind: LoginKind,
    /// Finishes when the session ends.
    timer: AbortOnDropHandle<()>,
    /// The last changes of the person's role and token when the session began. A further change
    /// ends the session.
    changes: Vec<ChangeId>,
}

/// Everything that the HTTP port needs to recognise a visitor and to find their role.
#[derive(Debug, Clone)]
pub struct Access {
    pub people: People,
    /// The visitor that stands for anonymous requests from this machine. Its role is `Excluded` if
    /// they may not read.
    pub local: Visitor,
    pub provider: Option<Arc<dyn IdentityProvider>>,
    pub sessions: Sessions,
    /// The token that `tanist watch` prints at its start. It lets people read, even from other
    /// machines without TLS, because in a container all visitors seem to come from another machine.
    pub start_token: Option<StartToken>,
    /// The value of `api.public_url`.
    pub public_url: Option<String>,
}

/// A token that is valid until the process ends. Only its digest is kept.
#[derive(Debug, Clone)]
pub struct StartToken(String);

impl StartToken {
    /// Keeps only the digest of the token.
    pub fn of(token: &str) -> Self {
        Self(digest(token))
    }
}

/// Why an HTTP request is refused before it reaches its handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Denied {
    /// The request comes from another machine, without a token or a certificate.
    Anonymous,
    WrongToken,
    /// The request comes from another machine without TLS, so anybody could read its token.
    PlainText,
}

impl Denied {
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Anonymous => "Sign in first, or send a token as `Authorization: Bearer TOKEN`.",
            Self::WrongToken => {
                "This token is not valid: create one with `tanist people token NAME`."
            }
            Self::PlainText => {
                "From other machines, this needs TLS: set http.tls, or use an SSH tunnel: ssh -L \
                 7403:localhost:7403 NODE"
            }
        }
    }
}

impl Access {
    pub(super) fn visitor(&self, client: &Client, headers: &HeaderMap) -> Result<Visitor, Denied> {
        let (visitor, kind) = self.recognise(client, headers)?;
        Ok(visitor.connected(client.login(kind), self.people.refusals.clone()))
    }

    /// Counts a request that [`Self::visitor`] has denied.
    pub(super) fn count_denied(&self, client: &Client, headers: &HeaderMap, denied: Denied) {
        let (kind, by) = match (token_of_program(headers), &client.person) {
            (Some(token), _) => (LoginKind::Token, self.people.owner_of(&token)),
            (None, Some(person)) => (LoginKind::Certificate, Some(person.clone())),
            (None, None) => (LoginKind::Anonymous, None),
        };
        let why = match denied {
            Denied::PlainText => RefusalCause::PlainText,
            _ if by.is_some() => RefusalCause::NoRole,
            Denied::WrongToken => RefusalCause::WrongToken,
            Denied::Anonymous => RefusalCause::NoLogin,
        };
        self.people.refusals.count(by, client.login(kind), why);
    }

    fn recognise(
        &self,
        client: &Client,
        headers: &HeaderMap,
    ) -> Result<(Visitor, LoginKind), Denied> {
        let is_local = client.address.ip().to_canonical().is_loopback();
        if !self.accepts_tokens_from(client) {
            return Err(Denied::PlainText);
        }
        if let Some(token) = token_of_program(headers) {
            let owner = self.owner(&token).ok_or(Denied::WrongToken)?;
            return Ok((owner, LoginKind::Token));
        }
        if let Some(found) = session_cookie(headers).and_then(|cookie| self.signed_in(&cookie)) {
            return Ok(found);
        }

        let with_certificate = client
            .person
            .clone()
            .and_then(|person| self.visitor_named(person))
            .map(|visitor| (visitor, LoginKind::Certificate));

        // Check the `Host` header against DNS rebinding: a web site could let its own name resolve
        // to this machine, and then read the page in its visitors' browsers.
        let host = host(headers);

        // Behind a proxy on this machine, visitors from everywhere look local.
        let is_forwarded =
            headers.contains_key(FORWARDED) || headers.contains_key("x-forwarded-for");
        let may_read = self.local.role != UserRole::Excluded;
        let here = || {
            let reader = Visitor {
                was_signed_in: session_cookie(headers).is_some(),
                ..self.local.clone()
            };
            (may_read && is_local && !is_forwarded && is_this_machine(host))
                .then_some((reader, LoginKind::Anonymous))
        };
        with_certificate.or_else(here).ok_or(Denied::Anonymous)
    }

    /// Returns whether this client may send a token. The connection must be encrypted or come from
    /// this machine, unless the node has a start token (`tanist watch`).
    pub(super) fn accepts_tokens_from(&self, client: &Client) -> bool {
        client.is_encrypted
            || client.address.ip().to_canonical().is_loopback()
            || self.start_token.is_some()
    }

    /// Returns the scheme and the host in the browser's address. A proxy on this machine may forward
    /// HTTPS as plain HTTP, which only `api.public_url` shows.
    pub(super) fn origin(&self, client: &Client, headers: &HeaderMap) -> String {
        let host = host(headers);
        let is_host = |url: &str| {
            let url: Uri = url.parse().ok()?;
            let name = url.authority()?.as_str().trim_end_matches(":443");
            Some(url.scheme_str()? == "https" && name.eq_ignore_ascii_case(host))
        };

        if client.is_encrypted || self.public_url.as_deref().and_then(is_host) == Some(true) {
            format!("https://{host}")
        } else {
            format!("http://{host}")
        }
    }

    /// Returns whether the visitor has signed in, as opposed to an anonymous visitor on this
    /// machine.
    pub(super) fn has_signed_in(&self, visitor: &Visitor) -> bool {
        *visitor != self.local
    }

    /// Returns the owner of a token.
    pub(super) fn owner(&self, token: &str) -> Option<Visitor> {
        self.owner_of_start_token(token)
            .or_else(|| self.visitor_named(self.people.owner_of(token)?))
    }

    pub(super) fn owner_of_start_token(&self, token: &str) -> Option<Visitor> {
        let is_valid = self
            .start_token
            .as_ref()
            .is_some_and(|valid| valid.0 == digest(token));
        is_valid.then(|| {
            Visitor::new(
                Person("somebody with the token".to_owned()),
                UserRole::Reader,
            )
        })
    }

    fn signed_in(&self, cookie: &str) -> Option<(Visitor, LoginKind)> {
        let digest = digest(cookie);
        let sessions = self.sessions();
        let session = sessions
            .iter()
            .find(|session| session.digest == digest && self.is_valid(session))?;
        Some((self.visitor_named(session.person.clone())?, session.kind))
    }

    fn sessions(&self) -> MutexGuard<'_, Vec<Session>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_valid(&self, session: &Session) -> bool {
        !session.timer.is_finished() && self.people.changes_of(&session.person) == session.changes
    }

    /// Returns the cookie for somebody who has proved who they are, or `None` if the system has no
    /// random numbers.
    pub(super) fn open_session(&self, person: &Person, kind: LoginKind) -> Option<String> {
        let cookie = create_token()?;
        let mut sessions = self.sessions();
        sessions.retain(|session| self.is_valid(session));
        let own = || {
            sessions
                .iter()
                .enumerate()
                .filter(|(_, session)| session.person == *person)
                .map(|(at, _)| at)
        };

        let count = own().count();
        let oldest = own().next();
        if let Some(oldest) = oldest
            && count >= SESSIONS_PER_PERSON_MAX
        {
            sessions.remove(oldest);
        }

        sessions.push(Session {
            digest: digest(&cookie),
            person: person.clone(),
            kind,
            timer: AbortOnDropHandle::new(tokio::spawn(tokio::time::sleep(SESSION_LASTS))),
            changes: self.people.changes_of(person),
        });
        Some(cookie)
    }

    pub(super) fn close_session(&self, cookie: &str) {
        let digest = digest(cookie);
        self.sessions().retain(|session| session.digest != digest);
    }

    /// Returns `None` if the person may do nothing.
    fn visitor_named(&self, person: Person) -> Option<Visitor> {
        let role = self.people.role_of(&person).unwrap_or(UserRole::Reader);
        (role != UserRole::Excluded).then(|| Visitor::new(person, role))
    }
}

fn host(headers: &HeaderMap) -> &str {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    host.unwrap_or_default()
}

pub(super) fn token_of_program(headers: &HeaderMap) -> Option<String> {
    let header = headers.get(AUTHORIZATION)?.to_str().ok()?;
    header
        .strip_prefix("Bearer ")
        .map(|token| token.trim().to_owned())
}

/// Returns the session of somebody who has signed in.
pub(super) fn session_cookie(headers: &HeaderMap) -> Option<String> {
    cookie(headers, SESSION_COOKIE)
}

/// Returns the name of a cookie for the node at `host`. Browsers send cookies to all ports of a
/// host, so nodes that share one need different names.
pub(super) fn cookie_name(name: &str, host: &str) -> String {
    match host.rsplit_once(':') {
        Some((_, port)) if port.parse::<u16>().is_ok() => format!("{name}-{port}"),
        _ => name.to_owned(),
    }
}

pub(super) fn cookie(headers: &HeaderMap, name: &str) -> Option<String> {
    let name = cookie_name(name, host(headers));
    let cookies = headers.get(COOKIE)?.to_str().ok()?.split(';');
    let mut pairs = cookies.filter_map(|cookie| cookie.trim().split_once('='));
    pairs
        .find(|(own, _)| *own == name)
        .map(|(_, value)| value.to_owned())
}

/// Returns whether a `Host` header names this machine.
pub(crate) fn is_this_machine(host: &str) -> bool {
    let name = host.rsplit_once(':').map_or(
        host,
        |(name, port)| if port.ends_with(']') { host } else { name },
    );
    name == "localhost"
        || name == "[::1]"
        || name
            .parse::<std::net::Ipv4Addr>()
            .is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::people::tests::one_person;
    use tanist_model::settings::changeable::ChangedSettings;

    fn client(address: &str, is_encrypted: bool) -> Client {
        Client {
            address: address.parse().unwrap(),
            is_encrypted,
            person: None,
        }
    }

    fn headers(pairs: &[(axum::http::HeaderName, &str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(name, value)| (name.clone(), value.parse().unwrap()))
            .collect()
    }

    #[tokio::test]
    async fn tokens_name_their_owner_until_they_are_revoked() {
        let olga = Person("olga".to_owned());
        let token = create_token().unwrap();
        let (change, people) = one_person("olga", UserRole::Operator, &token);
        let local = Visitor::new(Person("somebody".to_owned()), UserRole::Reader);
        let mut access = Access {
            people,
            local: local.clone(),
            provider: None,
            sessions: Sessions::default(),
            start_token: None,
            public_url: None,
        };

        let remote = client("192.0.2.1:5000", true);
        let bearer = headers(&[(AUTHORIZATION, &format!("Bearer {token}"))]);
        let operator = Visitor::new(olga.clone(), UserRole::Operator);
        assert_eq!(access.visitor(&remote, &bearer), Ok(operator.clone()));
        let session = access.open_session(&olga, LoginKind::PageToken).unwrap();
        let cookie = headers(&[(COOKIE, &format!("a=b; {SESSION_COOKIE}={session}"))]);
        assert_eq!(access.visitor(&remote, &cookie), Ok(operator));
        let session_as_token = headers(&[(AUTHORIZATION, &format!("Bearer {session}"))]);
        assert_eq!(
            access.visitor(&remote, &session_as_token),
            Err(Denied::WrongToken)
        );

        assert_eq!(
            access.visitor(&client("192.0.2.1:5000", false), &bearer),
            Err(Denied::PlainText)
        );
        assert_eq!(
            access.visitor(&remote, &headers(&[])),
            Err(Denied::Anonymous)
        );
        let here = client("127.0.0.1:5000", false);
        assert_eq!(
            access.visitor(&here, &headers(&[(HOST, "localhost:7403")])),
            Ok(local)
        );

        assert_eq!(
            access.visitor(&here, &headers(&[(HOST, "evil.example")])),
            Err(Denied::Anonymous)
        );
        change.send_replace(ChangedSettings::new());
        assert_eq!(access.visitor(&remote, &bearer), Err(Denied::WrongToken));
        assert_eq!(
            access.visitor(&remote, &cookie),
            Err(Denied::Anonymous),
            "the session ends with the token"
        );

        access.local.role = UserRole::Excluded;
        assert_eq!(
            access.visitor(&here, &headers(&[(HOST, "localhost:7403")])),
            Err(Denied::Anonymous)
        );
    }

    #[test]
    fn only_names_of_this_machine_are_local() {
        for host in [
            "localhost",
            "localhost:9191",
            "127.0.0.1:9191",
            "[::1]:9191",
            "[::1]",
            "127.0.0.1",
        ] {
            assert!(is_this_machine(host), "{host}");
        }

        for host in [
            "",
            "evil.example",
            "localhost.evil.example:9191",
            "192.0.2.1:9191",
            "[2001:db8::1]:9191",
        ] {
            assert!(!is_this_machine(host), "{host}");
        }
    }
}
