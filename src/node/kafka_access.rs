//! The addresses of Kafka, and how this node authenticates.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use tokio::sync::{mpsc, watch};
use x509_parser::objects::{oid_registry, oid2abbrev};

use super::own_certificates::{OwnCertificate, TrioFilesCheck};
use super::services::permissions::PermissionProblem;
use crate::config::sections::{ListenerSecurity, SecurityProtocol};
use crate::config::{HostPort, Settings};
use tanist_kafka_client::wire::{
    AccessMode, ClientEncoding, Connection, Endpoint, HostNameCheck, Issuer, KerberosOptions,
    Options, Reword, SaslOptions, Security, SecurityOptions, TlsOptions, TokenOptions, TopicFilter,
    WireError,
};
use tanist_model::basics::ids::ClusterId;
use tanist_model::kafka::authentication::{
    AuthenticationProblems, CertificateExpiry, SaslMechanism,
};
use tanist_monitor::risks::expiring_certificates;
use tanist_platform::{clock, text_file};
use tanist_text::render::risk_text;

const AUTHENTICATION_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How often the node opens new connections to read the brokers' certificates again. Its normal
/// connections stay open for months, and would not show a renewed certificate.
const CERTIFICATE_RECHECK_INTERVAL: Duration = Duration::from_mins(10);

/// An alert with more problems of one kind would be too long to read.
const REPORTED_PROBLEMS_MAX: usize = 5;

/// All connections to Kafka of a node. Clones share certificates and passwords.
#[derive(Debug, Clone)]
pub(crate) struct KafkaAccess {
    /// Brokers to contact first.
    pub(crate) brokers: Vec<Endpoint>,
    pub(crate) connect: Options,
    /// The certificates that this node uses for connections to the other nodes and to people.
    own_certificates: Arc<[OwnCertificate]>,
    trio_files: Option<Arc<TrioFilesCheck>>,
}

impl KafkaAccess {
    /// Returns read-only access. Call this within a tokio runtime, which reads certificates and
    /// passwords again when they change.
    pub(crate) fn from_settings(settings: &Settings) -> Self {
        Self::with_reword(settings, None)
    }

    /// Like `from_settings`. For settings that do not come from a file, `reword` replaces their
    /// names in error messages with the names that the person has used.
    pub(crate) fn with_reword(settings: &Settings, reword: Option<Reword>) -> Self {
        let options = security_options(&settings.brokers_security);
        let security = match reword {
            Some(reword) => Security::with_reword(options, reword),
            None => Security::new(options),
        };
        Self {
            brokers: endpoints(&settings.kafka.bootstrap_servers),
            connect: Options {
                security,
                ..Options::new(AccessMode::ReadOnly)
            },
            own_certificates: OwnCertificate::all(settings).into(),
            trio_files: TrioFilesCheck::new(settings).map(Arc::new),
        }
    }

    pub(super) fn with_access_mode(mut self, access_mode: AccessMode) -> Self {
        self.connect.access_mode = access_mode;
        self
    }

    /// Returns why this node cannot authenticate, and which certificates are broken or expire soon.
    pub(super) fn authentication_problems(&self) -> AuthenticationProblems {
        // The report lists only a few certificates, so put those that expire soonest first.
        let mut all = self.certificate_expiry();
        all.sort_by_key(|expiry| expiry.wall_ms);

        let now_ms = clock::wall_ms();
        let has_expired_certificate = all.iter().any(|expiry| expiry.wall_ms < now_ms);
        let certificates = expiring_certificates(all, now_ms);
        AuthenticationProblems {
            failures: self.connect.security.problems(),
            expiring_certificates: certificates.map(|risk| risk_text(&risk).plain()).collect(),
            has_expired_certificate,
            broken_certificate_files: self.trio_files.as_ref().and_then(|files| files.problem()),
            ..AuthenticationProblems::default()
        }
    }

    /// Looks for renewed files on another thread, so that a stalled disk delays no probe.
    async fn reread_own_certificates(&self) {
        let own = Arc::clone(&self.own_certificates);
        let trio_files = self.trio_files.clone();
        let reread = move || {
            own.iter().for_each(OwnCertificate::reread);
            if let Some(files) = trio_files {
                files.reread();
            }
        };
        // The task fails only when the node ends.
        let _ended = tokio::task::spawn_blocking(reread).await;
    }

    /// Reads the certificates of all brokers again. A broker may have a new one, or may have left
    /// the cluster.
    async fn recheck_certificates(&self) {
        let options = &self.connect;
        for peer in options.security.certified_peers() {
            options.security.forget_certificate(&peer);
            // A successful connection records the certificate. Other tasks report errors.
            drop(Connection::open(&peer, options).await);
        }
    }

    /// Returns the expiry time of each certificate that this node's connections depend on.
    pub(super) fn certificate_expiry(&self) -> Vec<CertificateExpiry> {
        let mut certificates = self.connect.security.certificate_expiry();
        certificates.extend(
            self.own_certificates
                .iter()
                .filter_map(OwnCertificate::expiry),
        );
        // The connections to Kafka and to other nodes often use the same files.
        certificates.sort();
        certificates.dedup();
        certificates
    }
}

/// Reports every change of the problems with authentication and permissions, for the alerts.
pub(super) async fn watch_authentication(
    kafka: KafkaAccess,
    permissions: watch::Receiver<PermissionProblem>,
    wrong_address: watch::Receiver<Option<String>>,
    changes: mpsc::Sender<AuthenticationProblems>,
) {
    let mut ticks = tokio::time::interval(AUTHENTICATION_CHECK_INTERVAL);
    let mut last = AuthenticationProblems::default();
    let mut rechecked_at = None;
    loop {
        ticks.tick().await;
        kafka.reread_own_certificates().await;
        let mut current = kafka.authentication_problems();
        let is_recent = rechecked_at
            .is_some_and(|at| clock::timestamp().since(at) < CERTIFICATE_RECHECK_INTERVAL);
        if !current.expiring_certificates.is_empty() && !is_recent {
            kafka.recheck_certificates().await;
            rechecked_at = Some(clock::timestamp());
            current = kafka.authentication_problems();
        }

        current.lacks_permissions = permissions.borrow().lacks_permissions;
        current.wrong_address.clone_from(&wrong_address.borrow());
        current.failures.truncate(REPORTED_PROBLEMS_MAX);
        current
            .expiring_certificates
            .truncate(REPORTED_PROBLEMS_MAX);
        if last != current {
            last.clone_from(&current);
            if changes.send(current).await.is_err() {
                return;
            }
        }
    }
}

fn endpoints(addresses: &[HostPort]) -> Vec<Endpoint> {
    addresses
        .iter()
        .map(|address| Endpoint::new(address.host.clone(), address.port))
        .collect()
}

fn security_options(settings: &ListenerSecurity) -> SecurityOptions {
    let tls = settings.protocol.uses_tls().then(|| TlsOptions {
        ca: settings.tls_ca.clone(),
        certificate: settings.tls_cert.clone().zip(settings.tls_key.clone()),
        host_name_check: if settings.tls_verify_hostname {
            HostNameCheck::On
        } else {
            HostNameCheck::Off
        },
    });

    let sasl = if settings.protocol.uses_sasl() {
        settings.sasl_mechanism
    } else {
        None
    };
    SecurityOptions {
        tls,
        sasl: sasl.map(|mechanism| sasl_options(mechanism, settings)),
    }
}

/// Converts the SASL settings into options of the Kafka client. Validation of the settings has
/// already checked that a user and a password file are set if the mechanism needs them.
fn sasl_options(mechanism: SaslMechanism, settings: &ListenerSecurity) -> SaslOptions {
    let url = settings.oauth_token_url.as_deref().unwrap_or_default();
    let token_file = url
        .strip_prefix("file://")
        .or_else(|| url.strip_prefix("file:"));
    let (issuer, password_file) = match (mechanism, token_file) {
        (SaslMechanism::OauthBearer, Some(file)) => (None, Some(PathBuf::from(file))),
        (SaslMechanism::OauthBearer, None) => {
            let provider = Issuer::IdentityProvider(TokenOptions {
                url: url.to_owned(),
                scope: settings.oauth_scope.clone(),
                ca: settings.oauth_tls_ca.clone(),
                client_encoding: if settings.oauth_urlencode {
                    ClientEncoding::Url
                } else {
                    ClientEncoding::Plain
                },
            });
            (Some(provider), settings.sasl_password_file.clone())
        }
        (SaslMechanism::Gssapi, _) => {
            let kdc = Issuer::Kdc(KerberosOptions {
                service_name: settings.kerberos_service_name.clone(),
                config_file: settings.kerberos_config_file.clone(),
            });
            (Some(kdc), settings.kerberos_keytab_file.clone())
        }
        _ => (None, settings.sasl_password_file.clone()),
    };

    SaslOptions {
        mechanism,
        user: settings.sasl_user.clone().unwrap_or_default(),
        password_file: password_file.unwrap_or_default(),
        issuer,
        extensions: settings.oauth_extensions.clone(),
    }
}

/// Returns the name that Kafka's ACLs use for this node, with Kafka's default rules.
pub(crate) fn principal(settings: &ListenerSecurity) -> String {
    let subject = || {
        let pem = text_file::read(settings.tls_cert.as_ref()?).ok()?;
        let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
        let (_, certificate) = x509_parser::parse_x509_certificate(&certificate).ok()?;
        // Java lists the parts of a certificate's subject in reverse order, and Kafka's principal
        // does too.
        let parts = certificate.subject().iter_attributes().map(|part| {
            let kind = oid2abbrev(part.attr_type(), oid_registry()).unwrap_or("OID");
            format!("{kind}={}", part.as_str().unwrap_or_default())
        });
        let mut parts: Vec<String> = parts.collect();
        parts.reverse();
        Some(parts.join(","))
    };

    let user = match &settings.sasl_user {
        // Kafka keeps only the first part of a principal such as `tanist/host@EXAMPLE.COM`.
        Some(user) if settings.sasl_mechanism == Some(SaslMechanism::Gssapi) => {
            user.split(['/', '@']).next().map(str::to_owned)
        }
        Some(user) if settings.protocol.uses_sasl() => Some(user.clone()),
        // With a token and no user name, only the token names the principal. Show a placeholder.
        None if settings.protocol.uses_sasl() => Some("SUBJECT-OF-THE-TOKEN".to_owned()),
        Some(_) | None if settings.protocol == SecurityProtocol::Ssl => subject(),
        Some(_) | None => None,
    };
    format!("User:{}", user.unwrap_or_else(|| "ANONYMOUS".to_owned()))
}

const CLUSTER_ID_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the cluster ID of the first broker that responds.
///
/// Errors: the last broker's error.
pub(crate) async fn query_cluster_id(kafka: &KafkaAccess) -> anyhow::Result<ClusterId> {
    let mut last_error = None;
    for broker in &kafka.brokers {
        let query = async {
            let connection = Connection::open(broker, &kafka.connect).await?;
            Ok::<_, WireError>(
                connection
                    .metadata(TopicFilter::Brokers, CLUSTER_ID_TIMEOUT)
                    .await?
                    .body
                    .cluster_id,
            )
        };

        match query.await {
            Ok(Some(id)) => return Ok(ClusterId(id)),
            Ok(None) => {}
            Err(error) => last_error = Some(error),
        }
    }

    match last_error {
        Some(error) => Err(error.into()),
        None => Err(anyhow::anyhow!("they report none")),
    }
}
