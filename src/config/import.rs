//! Turns the `client.properties` of a Kafka client into settings of Tanist, for
//! `tanist config import`.

mod key_files;
mod librdkafka;
mod login_module;
mod properties;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use tanist_model::kafka::authentication::SaslMechanism;
use tanist_model::settings::definition::{ListItem as _, Presence, SettingValue as _};

use super::HostPort;
use super::print::toml_text;
use super::rules::security_rules;
use super::sections::{BROKERS_SECURITY, ListenerSecurity, SecurityProtocol};
use key_files::{Block, Password, Wanted};
use login_module::LoginOptions;

pub use librdkafka::{ClientProperties, for_librdkafka};

/// The prefixes of the properties that Tanist needs. References such as `${env:NAME}` are resolved
/// only in these properties.
const NEEDED_PREFIXES: [&str; 4] = ["bootstrap.", "security.protocol", "sasl.", "ssl."];

const MECHANISMS: [SaslMechanism; 4] = [
    SaslMechanism::Plain,
    SaslMechanism::ScramSha256,
    SaslMechanism::ScramSha512,
    SaslMechanism::OauthBearer,
];

/// Properties that name a Java class which takes part in authentication.
const LOGIN_CLASSES: [&str; 4] = [
    "sasl.login.callback.handler.class",
    "sasl.client.callback.handler.class",
    "sasl.login.class",
    "sasl.oauthbearer.jwt.retriever.class",
];

/// Java login classes that an import accepts, because Tanist does their work itself. The names are
/// without their packages.
const KNOWN_LOGIN_CLASSES: [&str; 7] = [
    "OAuthBearerLoginCallbackHandler",
    "OAuthBearerSaslClientCallbackHandler",
    "SaslClientCallbackHandler",
    "DefaultLogin",
    "DefaultJwtRetriever",
    "ClientCredentialsJwtRetriever",
    "FileJwtRetriever",
];

/// Access to the files and environment variables that the properties can refer to.
pub struct Sources<'a> {
    /// Returns the content of a file, or why it cannot be read.
    pub file: &'a dyn Fn(&Path) -> io::Result<Vec<u8>>,
    /// Returns the value of an environment variable.
    pub variable: &'a dyn Fn(&str) -> Option<String>,
}

/// The result of an import.
pub struct Imported {
    /// Lines for the settings file. They contain no secret.
    pub settings: String,
    pub files: Vec<NewFile>,
    /// Names of properties that Tanist does not need.
    pub ignored: Vec<String>,
    /// The steps that the person must still do by hand, as full sentences.
    pub to_do: Vec<String>,
}

/// A file, such as a key or a password, that must be written because the imported settings name it.
/// Only its owner may read it.
pub struct NewFile {
    pub path: PathBuf,
    pub content: String,
    /// Describes the content of the file, without secrets.
    pub description: String,
}

/// Why a file cannot be imported.
#[derive(Debug, thiserror::Error)]
#[error("{}", problems.join("\n  "))]
pub struct ImportError {
    /// Each problem names its cause and says what to do.
    pub problems: Vec<String>,
}

struct Import<'a> {
    values: BTreeMap<String, String>,
    used: BTreeSet<String>,
    sources: &'a Sources<'a>,
    folder: &'a Path,
    files: Vec<NewFile>,
    to_do: Vec<String>,
    problems: Vec<String>,
}

/// Converts properties. The settings name files in `folder`, which must be an absolute path.
pub fn import(
    content: &[u8],
    folder: &Path,
    sources: &Sources<'_>,
) -> Result<Imported, ImportError> {
    let values = read_values(content, sources).map_err(|problems| ImportError { problems })?;
    if !values
        .keys()
        .any(|key| NEEDED_PREFIXES.iter().any(|prefix| key.starts_with(prefix)))
    {
        let problem = "the file has no setting of a Kafka client: give a file with lines such as \
                       security.protocol=SASL_SSL, not YAML";
        return Err(ImportError {
            problems: vec![problem.to_owned()],
        });
    }

    let mut import = Import::new(values, sources, folder);
    let mut settings = import.addresses();
    let security = import.security();
    settings.push_str(&section_text(&security));
    if import.problems.is_empty() {
        let broken = security_rules(&security);
        import.problems.extend(
            broken
                .into_iter()
                .map(|(name, reason)| format!("{name}: {reason}")),
        );
    }

    if !import.problems.is_empty() {
        return Err(ImportError {
            problems: import.problems,
        });
    }

    import.explain_files();
    let Import {
        values,
        used,
        files,
        to_do,
        ..
    } = import;
    let is_ignored = |key: &String| !used.contains(key) && !key.starts_with("config.providers");

    Ok(Imported {
        settings,
        files,
        ignored: values.into_keys().filter(is_ignored).collect(),
        to_do,
    })
}

/// Reads the properties and replaces references in those that Tanist needs. Errors: all problems.
fn read_values(
    content: &[u8],
    sources: &Sources<'_>,
) -> Result<BTreeMap<String, String>, Vec<String>> {
    let mut values = properties::parse(content).map_err(|problem| vec![problem])?;
    let mut problems = Vec::new();
    for (key, value) in &mut values {
        if NEEDED_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
            match properties::resolve(key, value, sources) {
                // Kafka ignores space around a value, but not inside the quotation marks of
                // sasl.jaas.config.
                Ok(resolved) => *value = resolved.trim().to_owned(),
                Err(problem) => problems.push(problem),
            }
        }
    }

    if problems.is_empty() {
        Ok(values)
    } else {
        Err(problems)
    }
}

/// Prints the settings that differ from their defaults.
fn section_text(security: &ListenerSecurity) -> String {
    let mut text = String::new();
    for entry in security.clone().entries(BROKERS_SECURITY) {
        let is_default = entry.presence == Presence::HasDefault && entry.value == entry.example;
        if entry.name.ends_with(".protocol") || !(is_default || entry.value.is_null()) {
            text.push_str(&format!("{} = {}\n", entry.name, toml_text(&entry.value)));
        }
    }
    text
}

fn find_mechanism(name: Option<&str>) -> Result<SaslMechanism, String> {
    match name {
        None => Err(
            "sasl.mechanism is missing, which means Kerberos (GSSAPI) in Kafka. Tanist does not \
             support Kerberos: set sasl.mechanism to another mechanism of the listener, such as \
             SCRAM-SHA-512"
                .to_owned(),
        ),
        Some("AWS_MSK_IAM") => Err(
            "Tanist does not support AWS_MSK_IAM: turn on SASL/SCRAM for the MSK cluster, and \
             use SCRAM-SHA-512 on port 9096"
                .to_owned(),
        ),
        Some(name) => MECHANISMS
            .into_iter()
            .find(|mechanism| mechanism.name() == name)
            .ok_or_else(|| {
                let supported = MECHANISMS.map(SaslMechanism::name).join(", ");
                format!("Tanist does not support sasl.mechanism = {name}: use one of {supported}")
            }),
    }
}

impl<'a> Import<'a> {
    fn new(values: BTreeMap<String, String>, sources: &'a Sources<'a>, folder: &'a Path) -> Self {
        Self {
            values,
            used: BTreeSet::new(),
            sources,
            folder,
            files: Vec::new(),
            to_do: Vec::new(),
            problems: Vec::new(),
        }
    }

    /// Returns a property, unless it is missing or empty.
    fn value(&mut self, key: &str) -> Option<String> {
        let value = self.values.get(key)?;
        self.used.insert(key.to_owned());
        Some(value.clone()).filter(|value| !value.is_empty())
    }

    /// Returns the first of these properties that is set, with its name.
    fn first<'k>(&mut self, keys: &[&'k str]) -> Option<(&'k str, String)> {
        keys.iter().find_map(|key| Some((*key, self.value(key)?)))
    }

    fn accept<T>(&mut self, result: Result<T, String>) -> Option<T> {
        result.map_err(|problem| self.problems.push(problem)).ok()
    }

    fn add_file(&mut self, suffix: &str, content: String, description: String) -> PathBuf {
        let path = self.folder.join(format!("kafka{suffix}"));
        self.files.push(NewFile {
            path: path.clone(),
            content,
            description,
        });
        path
    }

    /// Returns the setting with the addresses of the brokers.
    fn addresses(&mut self) -> String {
        let Some(addresses) = self.value("bootstrap.servers") else {
            self.to_do.push(
                "Set kafka.bootstrap.servers, because the file does not name the brokers.".into(),
            );
            return "# kafka.bootstrap.servers = \"kafka-1:9092\"\n".to_owned();
        };

        let addresses = HostPort::list_from_file(addresses.into());
        let addresses =
            addresses.map_err(|error| format!("bootstrap.servers: {error}: write it as HOST:PORT"));
        format!(
            "kafka.bootstrap.servers = {}\n",
            toml_text(&self.accept(addresses).unwrap_or_default().to_file())
        )
    }

    fn security(&mut self) -> ListenerSecurity {
        let name = self
            .value("security.protocol")
            .map(|name| name.to_uppercase());
        let protocol = match name.as_deref() {
            None | Some("PLAINTEXT") => SecurityProtocol::Plaintext,
            Some("SSL") => SecurityProtocol::Ssl,
            Some("SASL_PLAINTEXT") => SecurityProtocol::SaslPlaintext,
            Some("SASL_SSL") => SecurityProtocol::SaslSsl,
            Some(other) => {
                let known = "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL";
                self.problems.push(format!(
                    "security.protocol = {other} does not exist in Kafka: use {known}"
                ));
                return ListenerSecurity::default();
            }
        };

        let mut security = ListenerSecurity {
            protocol,
            ..ListenerSecurity::default()
        };
        if protocol.uses_tls() {
            self.add_tls(&mut security);
        }
        if protocol.uses_sasl() {
            let sasl = self.add_sasl(&mut security);
            self.accept(sasl);
        }

        if name.is_none()
            && self
                .values
                .keys()
                .any(|key| key.starts_with("sasl.") || key.starts_with("ssl."))
        {
            self.problems.push(
                "security.protocol is missing, although the file has settings for TLS or \
                 SASL: add security.protocol=SASL_SSL, or the protocol of your listener"
                    .into(),
            );
        }

        security
    }

    fn add_tls(&mut self, security: &mut ListenerSecurity) {
        for key in ["ssl.protocol", "ssl.enabled.protocols"] {
            let versions = self.value(key).unwrap_or_else(|| "TLS".to_owned());
            if !versions
                .split(',')
                .any(|version| matches!(version.trim(), "TLS" | "TLSv1.2" | "TLSv1.3"))
            {
                self.problems.push(format!(
                    "{key} = {versions} allows only versions that are not secure: let the \
                     listener accept TLSv1.2 or TLSv1.3, and correct {key}"
                ));
            }
        }

        let authorities = self.authorities();
        security.tls_ca = self.accept(authorities).flatten();
        let own_certificate = self.own_certificate();
        (security.tls_cert, security.tls_key) = self.accept(own_certificate).flatten().unzip();

        let check = "ssl.endpoint.identification.algorithm";
        // Java turns hostname verification off with an empty value, and librdkafka with "none".
        let is_off = self
            .values
            .get(check)
            .is_some_and(|name| name.is_empty() || name == "none");
        self.value(check);
        if is_off {
            security.tls_verify_hostname = false;
            self.to_do.push(
                "Remove tls.verify_hostname = false as soon as the brokers' certificates contain \
                 their host names. Until then, everybody with a certificate of the same authority \
                 can pretend to be a broker."
                    .into(),
            );
        }

        if self
            .value("enable.ssl.certificate.verification")
            .is_some_and(|value| value == "false")
        {
            self.to_do.push(
                "Set tls.ca to the certificate of the brokers' authority if it is not public. \
                 Tanist always checks the certificates, although \
                 enable.ssl.certificate.verification is false."
                    .into(),
            );
        }
    }

    /// Returns the file with the certificates that Tanist trusts.
    fn authorities(&mut self) -> Result<Option<PathBuf>, String> {
        let keys = [
            "ssl.truststore.certificates",
            "ssl.ca.pem",
            "ssl.truststore.location",
            "ssl.ca.location",
        ];
        let Some((origin, blocks)) = self.blocks(&keys, Wanted::TrustedCertificates)? else {
            return Ok(None);
        };

        let (certificates, owners) = key_files::certificates(&origin, &blocks)?;
        Ok(Some(self.add_file(
            "-ca.crt",
            certificates,
            format!("trusted certificates of {owners}"),
        )))
    }

    /// Returns the files with Tanist's own certificate and its key.
    fn own_certificate(&mut self) -> Result<Option<(PathBuf, PathBuf)>, String> {
        let certificate_keys = [
            "ssl.certificate.location",
            "ssl.keystore.certificate.chain",
            "ssl.certificate.pem",
            "ssl.keystore.location",
        ];
        let key_keys = [
            "ssl.key.location",
            "ssl.keystore.key",
            "ssl.key.pem",
            "ssl.keystore.location",
        ];

        let certificate = self.blocks(&certificate_keys, Wanted::KeyWithCertificates)?;
        let key = self.blocks(&key_keys, Wanted::KeyWithCertificates)?;
        let ((certificate_origin, certificate), (key_origin, key)) = match (certificate, key) {
            (None, None) => return Ok(None),
            (Some(certificate), Some(key)) => (certificate, key),
            (Some((origin, _)), None) => {
                return Err(format!(
                    "{origin} contains a certificate, but its key is missing: set ssl.key.location"
                ));
            }
            (None, Some((origin, _))) => {
                return Err(format!(
                    "{origin} contains a key, but its certificate is missing: set \
                     ssl.certificate.location"
                ));
            }
        };

        let (certificates, owners) = key_files::certificates(&certificate_origin, &certificate)?;
        let key = key_files::private_key(&key_origin, &key)?;
        let certificate_file =
            self.add_file(".crt", certificates, format!("certificate of {owners}"));
        Ok(Some((
            certificate_file,
            self.add_file(".key", key, "private key of this certificate".to_owned()),
        )))
    }

    /// Returns the certificates and keys from the first property in `keys` that is set, together
    /// with their origin for error messages.
    fn blocks(
        &mut self,
        keys: &[&str],
        wanted: Wanted,
    ) -> Result<Option<(String, Vec<Block>)>, String> {
        let Some((key, value)) = self.first(keys) else {
            return Ok(None);
        };
        let Some(store) = key.strip_suffix(".location") else {
            return Ok(Some((key.to_owned(), key_files::parse_pem(&value))));
        };

        let content = (self.sources.file)(Path::new(&value)).map_err(|error| {
            format!("cannot read {value} ({error}): correct {key} or the file's permissions")
        })?;
        let store_property = format!("{store}.password");
        let password = Password {
            value: self.value(&store_property).unwrap_or_default(),
            property: store_property,
        };
        let property = "ssl.key.password";

        let key_password = Password {
            property: property.to_owned(),
            value: self
                .value(property)
                .unwrap_or_else(|| password.value.clone()),
        };
        let blocks =
            key_files::read_store(key, &value, &content, &password, &key_password, wanted)?;
        Ok(Some((value, blocks)))
    }

    fn add_sasl(&mut self, security: &mut ListenerSecurity) -> Result<(), String> {
        let name = self
            .first(&["sasl.mechanism", "sasl.mechanisms"])
            .map(|(_, name)| name);
        let mechanism = find_mechanism(name.as_deref())?;
        for key in LOGIN_CLASSES {
            let class = self.value(key).unwrap_or_default();
            let short_name = class.rsplit('.').next().unwrap_or_default();
            if !class.is_empty() && !KNOWN_LOGIN_CLASSES.contains(&short_name) {
                return Err(format!(
                    "{key} names {class}, which Tanist cannot run: create a user for Tanist that \
                     authenticates with a password, and remove {key}"
                ));
            }
        }

        let module = self
            .value("sasl.jaas.config")
            .as_deref()
            .map(login_module::parse)
            .transpose()?
            .unwrap_or_default();
        if module
            .get("tokenauth")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
        {
            return Err(
                "sasl.jaas.config contains a delegation token (tokenauth), which Tanist does not \
                 support because it expires: create a SCRAM user for Tanist and use its password"
                    .to_owned(),
            );
        }

        security.sasl_mechanism = Some(mechanism);
        if mechanism == SaslMechanism::OauthBearer {
            return self.add_oauth(&module, security);
        }

        let user = self.sasl_option(&module, "username", &["sasl.username"]);
        let password = self.sasl_option(&module, "password", &["sasl.password"]);
        let (Some(user), Some(password)) = (user, password) else {
            return Err(
                "the user name or the password is missing: add both to sasl.jaas.config. If Java \
                 reads them from another file (java.security.auth.login.config), copy the entry \
                 KafkaClient from there"
                    .to_owned(),
            );
        };

        if mechanism == SaslMechanism::Plain && !security.protocol.uses_tls() {
            self.to_do.push(
                "Use SASL_SSL if the brokers offer it. With SASL_PLAINTEXT and PLAIN, anybody in \
                 the network can read the password."
                    .into(),
            );
        }

        self.add_user(security, user, password);
        Ok(())
    }

    fn add_oauth(
        &mut self,
        module: &LoginOptions,
        security: &mut ListenerSecurity,
    ) -> Result<(), String> {
        let url = self.value("sasl.oauthbearer.token.endpoint.url").ok_or(
            "sasl.oauthbearer.token.endpoint.url is missing: set it to the address at which the \
             identity provider issues tokens",
        )?;
        security.oauth_scope = self.sasl_option(module, "scope", &["sasl.oauthbearer.scope"]);
        security.oauth_urlencode = self
            .value("sasl.oauthbearer.header.urlencode")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let extensions = module.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix("extension_")?.to_owned(), value.clone()))
        });
        security.oauth_extensions = extensions.collect();

        // librdkafka's form: a=1,b=2
        for pair in self
            .value("sasl.oauthbearer.extensions")
            .iter()
            .flat_map(|text| text.split(','))
        {
            let (name, value) = pair.split_once('=').ok_or(
                "sasl.oauthbearer.extensions is not valid: write it as NAME=VALUE,NAME=VALUE",
            )?;
            security
                .oauth_extensions
                .insert(name.trim().to_owned(), value.trim().to_owned());
        }

        if module
            .keys()
            .any(|name| name.starts_with("ssl.truststore."))
        {
            self.to_do.push(
                "Set oauth.tls.ca to a PEM file with the certificate of the identity provider's \
                 authority. Tanist does not import the truststore in sasl.jaas.config."
                    .into(),
            );
        }

        if !url.starts_with("file:") {
            let id_keys = [
                "sasl.oauthbearer.client.credentials.client.id",
                "sasl.oauthbearer.client.id",
            ];
            let secret_keys = [
                "sasl.oauthbearer.client.credentials.client.secret",
                "sasl.oauthbearer.client.secret",
            ];
            let id = self.sasl_option(module, "clientId", &id_keys);
            let secret = self.sasl_option(module, "clientSecret", &secret_keys);

            let (Some(id), Some(secret)) = (id, secret) else {
                return Err(
                    "the client ID or its secret is missing: add clientId and clientSecret to \
                     sasl.jaas.config"
                        .to_owned(),
                );
            };

            self.add_user(security, id, secret);
        }

        security.oauth_token_url = Some(url);
        Ok(())
    }

    /// Returns a SASL option from the first property in `keys` that is set, or else from the login
    /// module in `sasl.jaas.config`. Kafka uses the same order.
    fn sasl_option(&mut self, module: &LoginOptions, name: &str, keys: &[&str]) -> Option<String> {
        self.first(keys)
            .map(|(_, value)| value)
            .or_else(|| module.get(name).cloned())
    }

    fn add_user(&mut self, security: &mut ListenerSecurity, user: String, password: String) {
        security.sasl_password_file =
            Some(self.add_file(".password", password, format!("password of {user}")));
        security.sasl_user = Some(user);
    }

    fn explain_files(&mut self) {
        let paths: Vec<String> = self
            .files
            .iter()
            .map(|file| file.path.display().to_string())
            .collect();
        if !paths.is_empty() {
            self.to_do.push(format!(
                "Let the user who runs Tanist read the files: chown tanist {}",
                paths.join(" ")
            ));
            self.to_do.push(
                "Replace the files when a password or a certificate changes, because they are \
                 copies. To do so, run the command again with --force."
                    .into(),
            );
        }
    }
}

#[cfg(test)]
mod tests;
