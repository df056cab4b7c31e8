//! Imports the properties for SASL.

use std::path::PathBuf;

use super::Import;
use super::login_module::{self, LoginOptions};
use crate::config::sections::ListenerSecurity;
use tanist_model::kafka::authentication::SaslMechanism;
use tanist_platform::text_file;

const MECHANISMS: [SaslMechanism; 5] = [
    SaslMechanism::Plain,
    SaslMechanism::ScramSha256,
    SaslMechanism::ScramSha512,
    SaslMechanism::OauthBearer,
    SaslMechanism::Gssapi,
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
const KNOWN_LOGIN_CLASSES: [&str; 9] = [
    "KerberosClientCallbackHandler",
    "KerberosLogin",
    "OAuthBearerLoginCallbackHandler",
    "OAuthBearerSaslClientCallbackHandler",
    "SaslClientCallbackHandler",
    "DefaultLogin",
    "DefaultJwtRetriever",
    "ClientCredentialsJwtRetriever",
    "FileJwtRetriever",
];

fn find_mechanism(name: Option<&str>) -> Result<SaslMechanism, String> {
    match name {
        // This is the default of Kafka and of librdkafka.
        None => Ok(SaslMechanism::Gssapi),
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

impl Import<'_> {
    pub(super) fn add_sasl(&mut self, security: &mut ListenerSecurity) -> Result<(), String> {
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
        match mechanism {
            SaslMechanism::OauthBearer => self.add_oauth(&module, security),
            SaslMechanism::Gssapi => self.add_kerberos(&module, security),
            _ => self.add_password(&module, security),
        }
    }

    fn add_password(
        &mut self,
        module: &LoginOptions,
        security: &mut ListenerSecurity,
    ) -> Result<(), String> {
        let user = self.login_option(module, "username", "sasl.username");
        let password = self.login_option(module, "password", "sasl.password");
        let (Some(user), Some(password)) = (user, password) else {
            return Err(
                "the user name or the password is missing: add both to sasl.jaas.config. If Java \
                 reads them from another file (java.security.auth.login.config), copy the entry \
                 KafkaClient from there"
                    .to_owned(),
            );
        };

        if security.sasl_mechanism == Some(SaslMechanism::Plain) && !security.protocol.uses_tls() {
            self.to_do.push(
                "Use SASL_SSL if the brokers offer it. With SASL_PLAINTEXT and PLAIN, anybody in \
                 the network can read the password."
                    .into(),
            );
        }

        self.add_user(security, user, password)
    }

    fn add_kerberos(
        &mut self,
        module: &LoginOptions,
        security: &mut ListenerSecurity,
    ) -> Result<(), String> {
        let principal = self.login_option(module, "principal", "sasl.kerberos.principal");
        let keytab = self.login_option(module, "keyTab", "sasl.kerberos.keytab");
        let (Some(principal), Some(keytab)) = (principal, keytab) else {
            return Err(
                "Kerberos (GSSAPI, the default of sasl.mechanism) needs a principal and its keytab, \
                 because a ticket from kinit expires: add principal and keyTab to \
                 sasl.jaas.config. If Java reads them from another file \
                 (java.security.auth.login.config), copy the entry KafkaClient from there"
                    .to_owned(),
            );
        };

        // Name the keytab itself and no copy, so that Tanist notices a new key.
        let keytab = keytab
            .trim_start_matches("file:")
            .trim_start_matches("FILE:");
        let keytab = std::path::absolute(keytab).unwrap_or_else(|_| keytab.into());
        self.to_do.push(format!(
            "Let the user who runs Tanist read {}.",
            keytab.display()
        ));
        security.kerberos_keytab_file = Some(keytab);
        security.sasl_user = Some(principal);

        if let Some(name) = self.sasl_option(module, "serviceName", &["sasl.kerberos.service.name"])
        {
            security.kerberos_service_name = name;
        }
        if self
            .value("client.dns.lookup")
            .is_some_and(|lookup| lookup.starts_with("resolve_canonical"))
        {
            self.warnings.push(
                "Tanist does not apply client.dns.lookup. In bootstrap.servers, use the host names \
                 in the brokers' principals, and no alias."
                    .into(),
            );
        }
        if let Some(file) = self.kerberos_config_file() {
            security.kerberos_config_file = file;
        }
        Ok(())
    }

    /// Returns the `krb5.conf` that the environment names for Kafka's scripts or for librdkafka.
    fn kerberos_config_file(&self) -> Option<PathBuf> {
        let for_java = (self.sources.variable)("KAFKA_OPTS").and_then(|options| {
            let mut words = options.split_whitespace();
            Some(
                words
                    .find_map(|word| word.strip_prefix("-Djava.security.krb5.conf="))?
                    .to_owned(),
            )
        });
        std::path::absolute(for_java.or_else(|| (self.sources.variable)("KRB5_CONFIG"))?).ok()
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
            self.warnings.push(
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

            self.add_user(security, id, secret)?;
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

    /// Returns an option of the login module, or else librdkafka's property for it, which Java ignores.
    fn login_option(&mut self, module: &LoginOptions, name: &str, key: &str) -> Option<String> {
        module.get(name).cloned().or_else(|| self.value(key))
    }

    fn add_user(
        &mut self,
        security: &mut ListenerSecurity,
        user: String,
        password: String,
    ) -> Result<(), String> {
        // The node must find the same password in its file.
        if text_file::secret(&text_file::decode(password.as_bytes())).ok() != Some(&password) {
            return Err(format!(
                "the password of {user} is blank or has a line break, which Tanist cannot store: \
                 choose another one"
            ));
        }

        security.sasl_password_file =
            Some(self.add_file(".password", password, format!("password of {user}")));
        security.sasl_user = Some(user);
        Ok(())
    }
}
