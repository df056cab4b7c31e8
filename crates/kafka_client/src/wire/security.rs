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

use secrecy::{ExposeSecret as _, SecretSlice};
use sha2::{Digest as _, Sha256};
use tokio::sync::Notify;

use super::sasl::SaltedPassword;
use super::tls::{self, TlsConnector};
use super::tokens::{FetchError, Issued, Issuer, Proof, Tokens, wait_for_next_fetch};
use super::{Endpoint, SECTION, kerberos, oauth};
use tanist_model::kafka::authentication::{
    AuthenticationFailure, CertificateExpiry, SaslMechanism,
};
use tanist_platform::{clock, text_file};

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
    /// The user name. For OAUTHBEARER, this is the client ID, and for GSSAPI the principal.
    pub user: String,
    /// The file with the password. For OAUTHBEARER, it contains the client's secret, or the token
    /// itself if there is no `issuer`. For GSSAPI, it is the keytab.
    pub password_file: PathBuf,
    pub issuer: Option<Issuer>,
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
    tokens: Tokens,
    /// Whether a broker has ever responded to an ordinary request.
    has_served: AtomicBool,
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
    /// The secret in [`SaslOptions::password_file`].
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
    fn issuer(&self) -> Option<&Issuer> {
        self.sasl.as_ref()?.issuer.as_ref()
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
    match files.get(path) {
        Some(Ok(content)) => Ok(content),
        Some(Err(error)) => Err(unreadable(key, path, error)),
        None => Err(unreadable(key, path, "it was not read")),
    }
}

fn unreadable(key: &str, path: &Path, problem: impl fmt::Display) -> AuthenticationError {
    let text = format!(
        "this node cannot read {} ({problem}): correct the file and its permissions, or \
         {SECTION}.{key}",
        path.display()
    );
    AuthenticationError::new(AuthenticationFailure::UnusableFile, text)
}

fn read_files(options: &SecurityOptions) -> FileContents {
    options
        .files()
        .map(|path| {
            (
                path.clone(),
                text_file::read_bytes(path, text_file::MIB_MAX),
            )
        })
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

/// Returns the password, the token, or the whole keytab.
fn password(
    sasl: &SaslOptions,
    files: &FileContents,
) -> Result<SecretSlice<u8>, AuthenticationError> {
    let path = &sasl.password_file;
    let key = match (sasl.mechanism, &sasl.issuer) {
        (SaslMechanism::Gssapi, _) => {
            return Ok(file_content(files, "kerberos.keytab_file", path)?
                .to_vec()
                .into());
        }
        (SaslMechanism::OauthBearer, None) => "oauth.token_url",
        _ => "sasl.password_file",
    };

    let text = text_file::decode(file_content(files, key, path)?);
    let secret = text_file::secret(&text).map_err(|error| unreadable(key, path, error))?;
    Ok(secret.as_bytes().to_vec().into())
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
        let shared = Arc::new(Shared {
            options,
            reword,
            state: Mutex::default(),
            check_files_now: Arc::clone(&check_files_now),
            tokens: Tokens::default(),
            has_served: AtomicBool::new(false),
        });

        shared.use_files(&read_files(&shared.options));
        if shared.options.files().next().is_some() {
            tokio::spawn(keep_files_current(Arc::downgrade(&shared), check_files_now));
        }
        if shared.options.issuer().is_some() {
            let fetch_now = Arc::clone(&shared.tokens.fetch_now);
            tokio::spawn(keep_tokens_current(Arc::downgrade(&shared), fetch_now));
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

    /// Returns the token or the ticket for a broker, or `None` if the mechanism uses a password. See
    /// [`Tokens::get`] for `within`.
    pub(super) async fn proof(
        &self,
        peer: &Endpoint,
        within: Duration,
    ) -> Result<Option<Proof>, AuthenticationError> {
        let (Some(shared), Some(credentials)) = (&self.0, self.credentials()?) else {
            return Ok(None);
        };
        let (Some(sasl), Some(secret)) = (&shared.options.sasl, &credentials.password) else {
            return Ok(None);
        };

        Ok(match &sasl.issuer {
            Some(issuer) => Some(shared.tokens.get(issuer.audience(peer), within).await?),
            None if sasl.mechanism == SaslMechanism::OauthBearer => {
                let token = String::from_utf8_lossy(secret.expose_secret());
                Some(Proof::Bearer(token.into_owned().into()))
            }
            None => None,
        })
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
        if let Some(issuer) = shared.options.issuer()
            && error.failure == AuthenticationFailure::CredentialsRefused
        {
            shared.tokens.replace_soon(issuer.audience(peer));
        }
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

        let token_problem = shared.tokens.problem();
        if let (Some(issuer), Some((error, is_valid))) = (shared.options.issuer(), &token_problem) {
            let noun = issuer.noun();
            let mut problem = format!("Cannot get a {noun} for the brokers: {error}.");
            if *is_valid {
                problem += &format!(" The last {noun} stays in use until it expires.");
            }
            problems.push(problem);
        }

        let mut peers: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (peer, failed) in &state.failed_authentications {
            let is_listed = match failed.error.failure {
                AuthenticationFailure::UnusableFile => true,
                AuthenticationFailure::NoToken => token_problem.is_some(),
                _ => false,
            };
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
    /// Asks the issuer for the tokens that are due.
    async fn fetch_tokens(&self) -> Result<Issued, FetchError> {
        let audiences = self.tokens.due();
        let credentials = self.state().credentials.clone();
        let secret = credentials.as_ref().and_then(|all| all.password.as_ref());

        // No connection asks for a token before the files are usable.
        let (Some(sasl), Some(secret), [first, ..]) = (&self.options.sasl, secret, &*audiences)
        else {
            return Ok(Issued::new());
        };

        let secret = secret.expose_secret();
        match &sasl.issuer {
            Some(Issuer::IdentityProvider(options)) => {
                let token = oauth::fetch(sasl, options, secret).await?;
                Ok([(first.clone(), Ok(token))].into())
            }
            Some(Issuer::Kdc(options)) => kerberos::fetch(sasl, options, secret, audiences).await,
            None => Ok(Issued::new()),
        }
    }

    /// Fetches the tokens that are due. Returns how long to wait until the next request.
    async fn refresh_tokens(&self) -> Duration {
        match self.fetch_tokens().await {
            Ok(issued) => {
                self.state()
                    .failed_authentications
                    .retain(|_, failed| failed.error.failure != AuthenticationFailure::NoToken);
                self.tokens.note_issued(issued)
            }
            Err(error) => {
                let text = &error.to_string();
                let last = self.tokens.problem();
                if last.is_none_or(|(last, _)| last.text != *text) {
                    tracing::warn!("{}", (self.reword)(text));
                }
                self.tokens.note_error(error)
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
                self.tokens.fetch_now.notify_one();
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
async fn keep_tokens_current(shared: Weak<Shared>, fetch_now: Arc<Notify>) {
    while let Some(alive) = shared.upgrade() {
        let pause = alive.refresh_tokens().await;
        drop(alive);
        wait_for_next_fetch(pause, &fetch_now).await;
    }
}
