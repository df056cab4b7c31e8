//! What the connections to the brokers share: certificates, passwords, and the failed
//! authentications.
//!
//! The files are read again when they change, so that renewed certificates and new passwords need
//! no restart.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use secrecy::{ExposeSecret as _, SecretSlice, SecretString};
use sha2::{Digest as _, Sha256};
use tokio::sync::{Notify, watch};

use super::sasl::SaltedPassword;
use super::tls::{self, TlsConnector};
use super::token::{
    self, FETCH_RETRY_AFTER, FETCH_RETRY_AFTER_MAX, FetchError, Token, TokenOptions,
};
use super::{Endpoint, SECTION};
use tanist_model::kafka::authentication::{
    AuthenticationFailure, CertificateExpiry, SaslMechanism,
};
use tanist_platform::clock;

/// How often the certificate and password files are checked for changes. They are polled, because
/// Kubernetes swaps whole directories through symbolic links, which a file watch would miss.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// After a refused authentication, the files are read again, but not more often than this.
const FILE_CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The pause after the first failed authentication at a broker. It doubles with each further
/// failure, because some user directories lock an account after a few refused attempts.
const RETRY_AFTER: Duration = Duration::from_millis(250);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(30);

/// A failed authentication is no longer reported after this time, because the broker may have left
/// the cluster.
const FAILURE_REPORTED_FOR: Duration = Duration::from_secs(60);

/// The encryption and the authentication that a listener requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecurityOptions {
    /// `None` for listeners without TLS.
    pub tls: Option<TlsOptions>,
    /// `None` for listeners without SASL.
    pub sasl: Option<SaslOptions>,
}

/// How this node checks a listener's certificate, and which certificate it shows itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsOptions {
    /// The authorities that sign the listener's certificates. `None` means those that the operating
    /// system trusts.
    pub ca: Option<PathBuf>,
    /// This node's certificate and its private key.
    pub certificate: Option<(PathBuf, PathBuf)>,
    pub host_name_check: HostNameCheck,
}

/// Whether the listener's certificate must be valid for the host name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostNameCheck {
    On,
    Off,
}

/// How this node authenticates with SASL. It names the file with the password, not the password
/// itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SaslOptions {
    pub mechanism: SaslMechanism,
    /// The user name. For OAUTHBEARER, this is the client ID.
    pub user: String,
    /// The file with the password. For OAUTHBEARER, it contains the client's secret, or the token
    /// itself if `token` is `None`.
    pub password_file: PathBuf,
    /// Where to fetch tokens for OAUTHBEARER.
    pub token: Option<TokenOptions>,
    /// Additional fields for OAUTHBEARER, which some services require.
    pub extensions: BTreeMap<String, String>,
}

/// Why authentication has failed, and what to do about it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct AuthenticationError {
    pub failure: AuthenticationFailure,
    /// The broker's own words, if it has refused the credentials.
    pub refusal: Option<String>,
    text: String,
}

impl AuthenticationError {
    pub(super) fn new(failure: AuthenticationFailure, text: impl Into<String>) -> Self {
        Self {
            failure,
            refusal: None,
            text: text.into(),
        }
    }

    pub(super) fn credentials_refused(refusal: String, text: String) -> Self {
        Self {
            failure: AuthenticationFailure::CredentialsRefused,
            refusal: Some(refusal),
            text,
        }
    }
}

/// Rewrites the names of settings in an error message. A person who runs Tanist without a settings
/// file has given these values under other names.
pub type Reword = Arc<dyn Fn(&str) -> String + Send + Sync>;

/// How connections to the brokers are secured. Clones share all files and failures.
#[derive(Debug, Clone, Default)]
pub struct Security(Option<Arc<Shared>>);

struct Shared {
    options: SecurityOptions,
    reword: Reword,
    state: Mutex<State>,
    check_files_now: Arc<Notify>,
    /// The last token and the last error of the identity provider.
    token: watch::Sender<TokenState>,
    fetch_token_now: Arc<Notify>,
    /// Whether a broker has ever responded to an ordinary request.
    has_served: AtomicBool,
}

#[derive(Default)]
struct TokenState {
    token: Option<Token>,
    error: Option<AuthenticationError>,
}

#[derive(Default)]
struct State {
    /// The credentials from the last certificate and password files that were usable.
    credentials: Option<Arc<Credentials>>,
    /// Why the current files cannot be used.
    file_error: Option<AuthenticationError>,
    files_digest: [u8; 32],
    failed_authentications: BTreeMap<Endpoint, FailedAuthentication>,
    /// When the certificates of the listeners expire.
    certificate_expiry: BTreeMap<Endpoint, CertificateExpiry>,
}

struct FailedAuthentication {
    error: AuthenticationError,
    at: Instant,
    retry_after: Duration,
}

/// The credentials from the certificate and password files.
pub(super) struct Credentials {
    pub(super) tls: Option<TlsConnector>,
    pub(super) password: Option<SecretSlice<u8>>,
    /// SCRAM's salted password, cached because it is slow to calculate. All brokers use the same
    /// salt.
    pub(super) salted_password: Mutex<Option<SaltedPassword>>,
    /// For each file with certificates, when the first one expires.
    certificate_expiry: Vec<CertificateExpiry>,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Security")
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

/// The contents of all files that the settings name, by path.
pub(super) type FileContents = BTreeMap<PathBuf, std::io::Result<Vec<u8>>>;

impl SecurityOptions {
    fn uses_token(&self) -> bool {
        self.sasl
            .as_ref()
            .is_some_and(|sasl| sasl.mechanism == SaslMechanism::OauthBearer)
    }

    fn token(&self) -> Option<(&SaslOptions, &TokenOptions)> {
        self.sasl
            .as_ref()
            .and_then(|sasl| Some((sasl, sasl.token.as_ref()?)))
    }

    fn files(&self) -> impl Iterator<Item = &PathBuf> {
        let tls = self.tls.iter().flat_map(|tls| {
            let (certificate, key) = tls
                .certificate
                .as_ref()
                .map(|(certificate, key)| (certificate, key))
                .unzip();
            [tls.ca.as_ref(), certificate, key]
        });
        tls.flatten()
            .chain(self.sasl.iter().map(|sasl| &sasl.password_file))
    }
}

/// Returns the contents of a file.
///
/// `key` is the setting that names the file, without its section. It appears in the error message.
pub(super) fn file_content<'a>(
    files: &'a FileContents,
    key: &str,
    path: &Path,
) -> Result<&'a [u8], AuthenticationError> {
    let problem = match files.get(path) {
        Some(Ok(content)) => return Ok(content),
        Some(Err(error)) => error.to_string(),
        None => "it was not read".to_owned(),
    };
    let text = format!(
        "this node cannot read {} ({problem}): correct the file and its permissions, or \
         {SECTION}.{key}",
        path.display()
    );
    Err(AuthenticationError::new(
        AuthenticationFailure::UnusableFile,
        text,
    ))
}

fn read_files(options: &SecurityOptions) -> FileContents {
    options
        .files()
        .map(|path| (path.clone(), std::fs::read(path)))
        .collect()
}

fn digest(files: &FileContents) -> [u8; 32] {
    let mut hasher = Sha256::new();
    for content in files.values() {
        let bytes = match content {
            Ok(bytes) => bytes,
            Err(error) => &error.to_string().into_bytes(),
        };
        hasher.update(bytes.len().to_be_bytes());
        hasher.update(bytes);
    }
    hasher.finalize().into()
}

impl Credentials {
    fn from_files(
        options: &SecurityOptions,
        files: &FileContents,
    ) -> Result<Self, AuthenticationError> {
        let mut certificate_expiry = Vec::new();
        let tls = options
            .tls
            .as_ref()
            .map(|tls| tls::connector(tls, files, &mut certificate_expiry))
            .transpose()?;
        let password = options
            .sasl
            .as_ref()
            .map(|sasl| password(sasl, files))
            .transpose()?;

        Ok(Self {
            tls,
            password,
            salted_password: Mutex::default(),
            certificate_expiry,
        })
    }
}

/// Returns the password. A newline at the end of its file does not count.
fn password(
    sasl: &SaslOptions,
    files: &FileContents,
) -> Result<SecretSlice<u8>, AuthenticationError> {
    let is_token = sasl.mechanism == SaslMechanism::OauthBearer && sasl.token.is_none();
    let key = if is_token {
        "oauth.token_url"
    } else {
        "sasl.password_file"
    };
    let content = file_content(files, key, &sasl.password_file)?;
    let line = content.strip_suffix(b"\n").unwrap_or(content);
    let line = line.strip_suffix(b"\r").unwrap_or(line);

    if line.is_empty() {
        let path = sasl.password_file.display();
        let text =
            format!("{path} is empty: it must contain the password or token ({SECTION}.{key})");
        return Err(AuthenticationError::new(
            AuthenticationFailure::UnusableFile,
            text,
        ));
    }

    Ok(SecretSlice::from(line.to_vec()))
}

impl Security {
    /// Reads the files, and starts the task that reads them again. Call this within a tokio
    /// runtime.
    ///
    /// If a file cannot be used, each connection fails with the reason until the file is correct.
    pub fn new(options: SecurityOptions) -> Self {
        Self::with_reword(options, Arc::new(str::to_owned))
    }

    /// Like `new`, but `reword` rewrites the names of settings in the log and in
    /// [`Self::problems`].
    pub fn with_reword(options: SecurityOptions, reword: Reword) -> Self {
        let check_files_now = Arc::new(Notify::new());
        let fetch_token_now = Arc::new(Notify::new());
        let shared = Arc::new(Shared {
            options,
            reword,
            state: Mutex::default(),
            check_files_now: Arc::clone(&check_files_now),
            token: watch::Sender::default(),
            fetch_token_now: Arc::clone(&fetch_token_now),
            has_served: AtomicBool::new(false),
        });

        shared.use_files(&read_files(&shared.options));
        if shared.options.files().next().is_some() {
            tokio::spawn(keep_files_current(Arc::downgrade(&shared), check_files_now));
        }
        if shared.options.token().is_some() {
            tokio::spawn(keep_token_current(Arc::downgrade(&shared), fetch_token_now));
        }

        Self(Some(shared))
    }

    pub(super) fn options(&self) -> Option<&SecurityOptions> {
        self.0.as_ref().map(|shared| &shared.options)
    }

    /// Returns `None` if connections use neither TLS nor SASL.
    pub(super) fn credentials(&self) -> Result<Option<Arc<Credentials>>, AuthenticationError> {
        let Some(shared) = &self.0 else {
            return Ok(None);
        };
        let state = shared.state();
        match (&state.credentials, &state.file_error) {
            (Some(credentials), _) => Ok(Some(Arc::clone(credentials))),
            (None, Some(error)) => Err(error.clone()),
            (None, None) => Err(AuthenticationError::new(
                AuthenticationFailure::UnusableFile,
                "the files have not been read yet",
            )),
        }
    }

    /// Returns the token for OAUTHBEARER, or `None` for other mechanisms. Waits for the first
    /// token.
    pub(super) async fn token(&self) -> Result<Option<SecretString>, AuthenticationError> {
        let Some(shared) = self.0.as_ref().filter(|shared| shared.options.uses_token()) else {
            return Ok(None);
        };

        if shared.options.token().is_none() {
            let credentials = self.credentials()?;
            let password = credentials
                .as_ref()
                .and_then(|credentials| credentials.password.as_ref());
            let token =
                password.map(|token| String::from_utf8_lossy(token.expose_secret()).into_owned());
            return Ok(token.map(SecretString::from));
        }

        let mut tokens = shared.token.subscribe();
        let state = tokens
            .wait_for(|state| state.token.is_some() || state.error.is_some())
            .await;
        let expired = || {
            AuthenticationError::new(
                AuthenticationFailure::NoToken,
                "the token has expired, and there is no new one",
            )
        };

        let state = state.map_err(|_closed| expired())?;
        match &state.token {
            Some(token) if clock::now() < token.expires_at => Ok(Some(token.value.clone())),
            Some(_) | None => Err(state.error.clone().unwrap_or_else(expired)),
        }
    }

    /// Returns whether the listener may require SASL, although the settings do not mention it.
    pub(super) fn may_lack_sasl(&self) -> bool {
        self.0.as_ref().is_some_and(|shared| {
            shared.options.sasl.is_none() && !shared.has_served.load(Ordering::Relaxed)
        })
    }

    pub(super) fn record_service(&self) {
        if let Some(shared) = &self.0
            && !shared.has_served.swap(true, Ordering::Relaxed)
        {
            shared
                .state()
                .failed_authentications
                .retain(|_, failed| failed.error.failure != AuthenticationFailure::SaslRequired);
        }
    }

    /// Returns the error for a listener that requires SASL while the settings name none. Its text
    /// says what to change.
    pub(super) fn missing_sasl(&self) -> Option<AuthenticationError> {
        self.options()?;
        let text = format!(
            "the listener requires SASL authentication: set {SECTION}.protocol to the listener's, \
             such as \"SASL_SSL\", and the sasl settings"
        );
        Some(AuthenticationError::new(
            AuthenticationFailure::SaslRequired,
            text,
        ))
    }

    /// Returns the last error if authentication at this broker has failed too recently for another
    /// attempt.
    pub(super) fn check_retry(&self, peer: &Endpoint) -> Result<(), AuthenticationError> {
        let Some(shared) = &self.0 else { return Ok(()) };
        match shared.state().failed_authentications.get(peer) {
            Some(failed) if failed.at.elapsed() < failed.retry_after => Err(failed.error.clone()),
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn record_authentication(&self, peer: &Endpoint) {
        let Some(shared) = &self.0 else { return };
        let mut state = shared.state();
        // Clear the broker's last failure, unless it was `SaslRequired`. Opening a connection does
        // not disprove that one: without authentication, the connection opens, and the listener
        // closes it at the first request.
        if state
            .failed_authentications
            .get(peer)
            .is_some_and(|failed| failed.error.failure != AuthenticationFailure::SaslRequired)
        {
            state.failed_authentications.remove(peer);
            tracing::info!(%peer, "authenticated again");
        }
    }

    pub(super) fn record_failure(&self, peer: &Endpoint, error: &AuthenticationError) {
        let Some(shared) = &self.0 else { return };
        let mut state = shared.state();
        let previous = state.failed_authentications.get(peer);
        let retry_after = match previous {
            // Several connections to the same broker fail at the same time. They count as one
            // attempt.
            Some(previous) if previous.at.elapsed() < previous.retry_after => return,
            Some(previous) => previous.retry_after.saturating_mul(2).min(RETRY_AFTER_MAX),
            None => RETRY_AFTER,
        };

        if previous.is_none_or(|previous| previous.error != *error) {
            tracing::warn!(%peer, "cannot authenticate: {}", (shared.reword)(&error.text));
        }

        let failed = FailedAuthentication {
            error: error.clone(),
            at: clock::now(),
            retry_after,
        };
        state.failed_authentications.insert(peer.clone(), failed);
        drop(state);
        shared.check_files_now.notify_one();
        shared.fetch_token_now.notify_one();
    }

    pub(super) fn record_certificate(&self, peer: &Endpoint, expiry: CertificateExpiry) {
        if let Some(shared) = &self.0 {
            shared
                .state()
                .certificate_expiry
                .insert(peer.clone(), expiry);
        }
    }

    /// Returns the problems with authentication and with the files, as full sentences for `tanist
    /// status`.
    pub fn problems(&self) -> Vec<String> {
        let Some(shared) = &self.0 else {
            return Vec::new();
        };

        let state = shared.state();
        let mut problems = Vec::new();
        if let Some(error) = &state.file_error {
            let effect = if state.credentials.is_some() {
                " Until then, the previous files stay in use."
            } else {
                ""
            };
            problems.push(format!(
                "Cannot authenticate to the brokers: {error}.{effect}"
            ));
        }

        let tokens = shared.token.borrow();
        if let Some(error) = &tokens.error {
            let is_valid = tokens
                .token
                .as_ref()
                .is_some_and(|token| clock::now() < token.expires_at);
            let effect = if is_valid {
                " The last token stays in use until it expires."
            } else {
                ""
            };
            problems.push(format!(
                "Cannot get a token for the brokers: {error}.{effect}"
            ));
        }

        let mut peers: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (peer, failed) in &state.failed_authentications {
            let is_listed = matches!(
                failed.error.failure,
                AuthenticationFailure::UnusableFile | AuthenticationFailure::NoToken
            );
            if !is_listed && failed.at.elapsed() < FAILURE_REPORTED_FOR {
                peers
                    .entry(&failed.error.text)
                    .or_default()
                    .push(peer.to_string());
            }
        }

        problems.extend(peers.into_iter().map(|(text, peers)| {
            format!(
                "Cannot authenticate to the brokers at {}: {text}.",
                peers.join(", ")
            )
        }));
        problems
            .iter()
            .map(|problem| (shared.reword)(problem))
            .collect()
    }

    /// Returns the brokers that have shown a certificate.
    pub fn certified_peers(&self) -> Vec<Endpoint> {
        self.0
            .iter()
            .flat_map(|shared| {
                shared
                    .state()
                    .certificate_expiry
                    .keys()
                    .cloned()
                    .collect::<Vec<_>>()
            })
            .collect()
    }

    /// Forgets the certificate of a broker until the next connection.
    pub fn forget_certificate(&self, peer: &Endpoint) {
        if let Some(shared) = &self.0 {
            shared.state().certificate_expiry.remove(peer);
        }
    }

    /// Returns when each certificate expires that is in use: those of this node and those of the
    /// listeners.
    pub fn certificate_expiry(&self) -> Vec<CertificateExpiry> {
        let Some(shared) = &self.0 else {
            return Vec::new();
        };
        let state = shared.state();
        let files = state
            .credentials
            .iter()
            .flat_map(|credentials| &credentials.certificate_expiry);
        files
            .chain(state.certificate_expiry.values())
            .cloned()
            .collect()
    }
}

impl Shared {
    async fn fetch_token(&self) -> Result<Token, FetchError> {
        let credentials = self.state().credentials.clone();
        let secret = credentials
            .as_ref()
            .and_then(|credentials| credentials.password.as_ref());
        match (self.options.token(), secret) {
            (Some((sasl, options)), Some(secret)) => {
                token::fetch(sasl, options, secret.expose_secret()).await
            }
            _ => {
                let error = self.state().file_error.clone();
                let unread = || {
                    AuthenticationError::new(
                        AuthenticationFailure::UnusableFile,
                        "the secret has not been read yet",
                    )
                };
                Err(FetchError {
                    error: error.unwrap_or_else(unread),
                    retry_after: None,
                })
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Uses these files for new connections, unless they are the same as before.
    fn use_files(&self, files: &FileContents) {
        let files_digest = digest(files);
        if self.state().files_digest == files_digest {
            return;
        }

        let credentials = Credentials::from_files(&self.options, files);
        let mut state = self.state();
        state.files_digest = files_digest;
        match credentials {
            Ok(credentials) => {
                if state.credentials.is_some() {
                    tracing::info!("using the changed certificates and passwords");
                }
                state.credentials = Some(Arc::new(credentials));
                state.file_error = None;
                // The new files may fix the failed authentications, so allow new attempts at once.
                state.failed_authentications.clear();
            }
            Err(error) => {
                tracing::warn!("{}", (self.reword)(&error.text));
                state.file_error = Some(error);
            }
        }
    }
}

/// Reads the files regularly, and soon after a failed authentication, until all connections are
/// gone.
async fn keep_files_current(shared: Weak<Shared>, check_files_now: Arc<Notify>) {
    loop {
        tokio::time::sleep(FILE_CHECK_INTERVAL_MIN).await;
        // Ignore the result: the files are read both after the timeout and after a notification.
        let _ = tokio::time::timeout(FILE_CHECK_INTERVAL, check_files_now.notified()).await;
        let Some(shared) = shared.upgrade() else {
            return;
        };
        let read =
            tokio::task::spawn_blocking(move || shared.use_files(&read_files(&shared.options)));
        // Ignore the result: the task fails only if the runtime is shutting down.
        let _ = read.await;
    }
}

/// Fetches each token before the last one expires, until all connections are gone.
async fn keep_token_current(shared: Weak<Shared>, fetch_token_now: Arc<Notify>) {
    let mut retry_after = FETCH_RETRY_AFTER;
    loop {
        let Some(shared) = shared.upgrade() else {
            return;
        };

        let delay = match shared.fetch_token().await {
            Ok(token) => {
                retry_after = FETCH_RETRY_AFTER;
                let delay = token.refresh_after;
                shared.token.send_replace(TokenState {
                    token: Some(token),
                    error: None,
                });
                shared
                    .state()
                    .failed_authentications
                    .retain(|_, failed| failed.error.failure != AuthenticationFailure::NoToken);
                delay
            }
            Err(FetchError {
                error,
                retry_after: long_pause,
            }) => {
                let is_new = shared.token.borrow().error.as_ref() != Some(&error);
                if is_new {
                    tracing::warn!("{}", (shared.reword)(&error.text));
                }
                shared.token.send_modify(|state| state.error = Some(error));
                let delay = long_pause.unwrap_or(retry_after);
                retry_after = retry_after.saturating_mul(2).min(FETCH_RETRY_AFTER_MAX);
                delay
            }
        };

        drop(shared);
        // Fetch the next token early if an authentication fails, because the token or the secret
        // may no longer be valid.
        let _ = tokio::time::timeout(delay, fetch_token_now.notified()).await;
        tokio::time::sleep(FETCH_RETRY_AFTER).await;
    }
}
