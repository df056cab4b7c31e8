//! Certificates and passwords for clusters whose listeners need authentication.
//!
//! All files are in one folder: `ca.crt`, `kafka.pem` for the brokers, and `tanist.crt`,
//! `tanist.key` and `tanist.password` for Tanist's nodes.

use std::fmt::{self, Write as _};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};

use crate::kdc::REALM;
use crate::options::Authentication;
use crate::{LabError, Listener};
use tanist_model::kafka::authentication::SaslMechanism;

/// The user of Tanist's nodes in Kafka.
pub const USER: &str = "tanist";
/// Tanist's first password in a lab cluster. It contains characters that need escaping.
pub const PASSWORD: &str = "lab, secret = \"1\"";

/// The authentication with a keytab. A cluster in which a node uses it has a [KDC](crate::kdc).
pub const KERBEROS: Authentication = Authentication::Sasl(SaslMechanism::Gssapi);

/// A cluster's certificate authority, and the folder with its certificates and passwords.
pub struct Secrets {
    folder: PathBuf,
    authority: Issuer<'static, KeyPair>,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets")
            .field("folder", &self.folder)
            .finish_non_exhaustive()
    }
}

impl Secrets {
    pub(crate) fn create(folder: PathBuf) -> Result<Self, LabError> {
        fs::create_dir_all(&folder).map_err(LabError::file("make", &folder))?;
        let mut params = CertificateParams::default();
        params
            .distinguished_name
            .push(DnType::CommonName, "Tanist lab");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.self_signed(&key).map_err(failed)?;
        let secrets = Self {
            folder,
            authority: Issuer::new(params, key),
        };

        secrets.write("ca.crt", &certificate.pem())?;
        let (certificate, key) = secrets.issue(
            "kafka",
            vec!["localhost".to_owned(), "127.0.0.1".to_owned()],
            None,
        )?;
        secrets.write("kafka.pem", &format!("{key}{certificate}"))?;
        secrets.renew_client_certificate(None)?;
        secrets.write_password(PASSWORD)?;
        Ok(secrets)
    }

    /// Returns the path of a file such as `ca.crt`, whether it exists or not.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// Replaces the certificate and the key of Tanist's nodes.
    pub fn renew_client_certificate(&self, valid_for: Option<Duration>) -> Result<(), LabError> {
        let (certificate, key) = self.issue(USER, Vec::new(), valid_for)?;
        self.write("tanist.key", &key)?;
        self.write("tanist.crt", &certificate)
    }

    /// Replaces the password that Tanist's nodes use. Kafka's own copy stays as it is.
    pub fn write_password(&self, password: &str) -> Result<(), LabError> {
        self.write("tanist.password", &format!("{password}\n"))
    }

    /// Returns a certificate and its key, both as PEM.
    fn issue(
        &self,
        name: &str,
        hosts: Vec<String>,
        valid_for: Option<Duration>,
    ) -> Result<(String, String), LabError> {
        let mut params = CertificateParams::new(hosts).map_err(failed)?;
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_before = date_time_ymd(2025, 1, 1);
        if let Some(valid_for) = valid_for {
            params.not_after = (std::time::UNIX_EPOCH
                + Duration::from_millis(tanist_platform::clock::wall_ms()))
            .into();
            params.not_after += valid_for;
        }
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.signed_by(&key, &self.authority).map_err(failed)?;
        Ok((certificate.pem(), key.serialize_pem()))
    }

    fn write(&self, name: &str, text: &str) -> Result<(), LabError> {
        let path = self.path(name);
        fs::write(&path, text).map_err(LabError::file("write", &path))
    }
}

fn failed(error: rcgen::Error) -> LabError {
    LabError::Usage(format!("cannot make a certificate: {error}"))
}

/// Returns Kafka's protocol for this kind of authentication.
pub(crate) fn protocol(authentication: Authentication) -> &'static str {
    match authentication {
        Authentication::None => "PLAINTEXT",
        Authentication::Certificate => "SSL",
        Authentication::Sasl(_) => "SASL_SSL",
    }
}

/// Returns the settings of a broker's listener.
///
/// A listener with SASL offers either Kerberos, or all other mechanisms.
pub(crate) fn listener_settings(
    secrets: &Secrets,
    listener: Listener,
    authentication: Authentication,
) -> Vec<String> {
    if authentication == Authentication::None {
        return Vec::new();
    }

    let security = "org.apache.kafka.common.security";
    let mut settings = vec![
        "ssl.keystore.type=PEM".to_owned(),
        format!(
            "ssl.keystore.location={}",
            secrets.path("kafka.pem").display()
        ),
        "ssl.truststore.type=PEM".to_owned(),
        format!(
            "ssl.truststore.location={}",
            secrets.path("ca.crt").display()
        ),
    ];

    if authentication == Authentication::Certificate {
        settings.push("ssl.client.auth=required".to_owned());
    } else if authentication == KERBEROS {
        settings.extend([
            "sasl.enabled.mechanisms=GSSAPI".to_owned(),
            "sasl.kerberos.service.name=kafka".to_owned(),
            "sasl.kerberos.principal.to.local.rules=RULE:[1:$1]".to_owned(),
            format!(
                "gssapi.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required \
                 useKeyTab=true storeKey=true isInitiator=false keyTab=\"{}\" \
                 principal=\"kafka/localhost@{REALM}\";",
                secrets.path("kafka.keytab").display()
            ),
        ]);
    } else {
        settings.push(
            "sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256,PLAIN,OAUTHBEARER".to_owned(),
        );
        for mechanism in ["scram-sha-512", "scram-sha-256"] {
            settings.push(format!(
                "{mechanism}.sasl.jaas.config={security}.scram.ScramLoginModule required;"
            ));
        }

        // The broker accepts tokens without a signature, and needs one itself to start.
        settings.push(format!(
            "oauthbearer.sasl.jaas.config={security}.oauthbearer.OAuthBearerLoginModule required \
             unsecuredLoginStringClaim_sub=\"kafka\";"
        ));
        let password = PASSWORD.replace('"', "\\\\\"");
        settings.push(format!(
            "plain.sasl.jaas.config={security}.plain.PlainLoginModule required \
             user_{USER}=\"{password}\";"
        ));
    }

    settings
        .into_iter()
        .map(|setting| format!("listener.name.{listener}.{setting}"))
        .collect()
}

/// Returns the settings of a Tanist node that describe this kind of authentication.
pub(crate) fn tanist_settings(
    secrets: &Secrets,
    authentication: Authentication,
    token_url: Option<&str>,
) -> String {
    let mut text = String::new();
    let mut line = |key: &str, value: &str| {
        let _ = writeln!(text, "kafka.brokers_security.{key} = {value:?}");
    };
    let path = |name: &str| secrets.path(name).display().to_string();
    line("protocol", protocol(authentication));
    match authentication {
        Authentication::None => {}
        Authentication::Certificate => {
            line("tls.ca", &path("ca.crt"));
            line("tls.cert", &path("tanist.crt"));
            line("tls.key", &path("tanist.key"));
        }
        Authentication::Sasl(mechanism) => {
            line("tls.ca", &path("ca.crt"));
            line("sasl.mechanism", mechanism.name());
            line("sasl.user", USER);
            if authentication == KERBEROS {
                line("kerberos.keytab_file", &path("tanist.keytab"));
                line("kerberos.config_file", &path("krb5.conf"));
            } else {
                line("sasl.password_file", &path("tanist.password"));
            }
            if let Some(url) = token_url
                && mechanism == SaslMechanism::OauthBearer
            {
                line("oauth.token_url", url);
            }
        }
    }

    text
}
