//! A cluster that somebody has named without a settings file: with arguments, as for Kafka's own
//! tools, or with the variables of kafka-ui.

use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;

use super::import::{Properties, import_properties};
use super::kafka_ui::KafkaUi;
use crate::command_language::arguments::ExistingFiles;
use crate::command_language::exit::{CommandError, ExitStatus};
use crate::config::{self, HostPort, Settings};
use crate::node::data_dir::TemporaryFolder;
use tanist_kafka_client::wire::Reword;
use tanist_model::settings::definition::ListItem as _;

/// How the name of the temporary folder begins.
const FOLDER: &str = "tanist";

/// Tanist's settings that appear in error messages, each with the Kafka client property from which
/// it comes.
const PROPERTY_OF_SETTING: [(&str, &str); 14] = [
    ("kafka.bootstrap.servers", "bootstrap.servers"),
    ("kafka.brokers_security.protocol", "security.protocol"),
    ("kafka.brokers_security.tls.ca", "ssl.truststore.location"),
    ("kafka.brokers_security.tls.cert", "ssl.keystore.location"),
    ("kafka.brokers_security.tls.key", "ssl.keystore.password"),
    (
        "kafka.brokers_security.tls.verify_hostname = false",
        "ssl.endpoint.identification.algorithm to an empty value",
    ),
    ("kafka.brokers_security.sasl.mechanism", "sasl.mechanism"),
    ("kafka.brokers_security.sasl.user", "sasl.jaas.config"),
    (
        "kafka.brokers_security.sasl.password_file",
        "sasl.jaas.config",
    ),
    (
        "kafka.brokers_security.oauth.token_url",
        "sasl.oauthbearer.token.endpoint.url",
    ),
    (
        "kafka.brokers_security.oauth.scope",
        "sasl.oauthbearer.scope",
    ),
    ("kafka.brokers_security.kerberos.keytab_file", "keyTab"),
    (
        "kafka.brokers_security.kerberos.service_name",
        "sasl.kerberos.service.name",
    ),
    (
        "kafka.brokers_security.kerberos.config_file",
        "the variable KRB5_CONFIG",
    ),
];

/// The files with secrets in the temporary folder, each with the Kafka client property from which
/// it comes.
const PROPERTY_OF_FILE: [(&str, &str); 4] = [
    ("/kafka.password", "sasl.jaas.config"),
    ("/kafka-ca.crt", "ssl.truststore.location"),
    ("/kafka.crt", "ssl.keystore.location"),
    ("/kafka.key", "ssl.keystore.location"),
];

pub(super) struct NamedCluster {
    pub(super) servers: String,
    properties: Option<Properties>,
    pub(super) kafka_ui: Option<KafkaUi>,
}

impl NamedCluster {
    pub(super) fn from_arguments(
        servers: String,
        properties: Option<&Path>,
    ) -> Result<Self, CommandError> {
        Ok(Self {
            servers,
            properties: properties.map(Properties::read).transpose()?,
            kafka_ui: None,
        })
    }

    pub(super) fn from_kafka_ui(kafka_ui: KafkaUi) -> Self {
        let properties = Properties {
            source: "the variables of kafka-ui".to_owned(),
            content: kafka_ui.properties(),
        };
        Self {
            servers: kafka_ui.servers(),
            properties: Some(properties),
            kafka_ui: Some(kafka_ui),
        }
    }

    /// Returns the settings for this cluster, and warns of variables without effect. Keep the
    /// folder as long as the settings are used.
    pub(super) fn settings(&self) -> anyhow::Result<(Settings, TemporaryFolder)> {
        if let Err(problem) = HostPort::list_from_file(self.servers.as_str().into()) {
            let message = format!("kafka.bootstrap.servers: {problem}");
            return Err(self
                .reworded(
                    &CommandError {
                        status: ExitStatus::Usage,
                        message,
                    }
                    .into(),
                )
                .into());
        }

        let folder = TemporaryFolder::create(FOLDER)?;

        let import = |properties: &Properties| {
            import_properties(
                properties,
                &folder.0,
                ExistingFiles::Keep,
                &format!("cannot use {}", properties.source),
            )
        };
        let imported = self
            .properties
            .as_ref()
            .map(import)
            .transpose()
            .map_err(|error| self.reworded(&error))?;

        for warning in imported.iter().flat_map(|imported| &imported.warnings) {
            // Most commands have no log.
            writeln!(std::io::stderr(), "{}", self.reworded_text(warning))?;
        }

        let (security, ignored) = imported
            .map(|imported| (imported.settings, imported.ignored))
            .unwrap_or_default();
        for line in self
            .kafka_ui
            .iter()
            .flat_map(|kafka_ui| kafka_ui.unused(&ignored))
        {
            tracing::warn!("{line}");
        }

        let security = security
            .lines()
            .filter(|line| !line.contains("kafka.bootstrap."));
        let text: String = security.map(|line| format!("{line}\n")).collect();
        let text = format!(
            "kafka.bootstrap.servers = {}\n{text}",
            serde_json::Value::from(self.servers.as_str())
        );
        let settings = config::parse_kafka("the command line", &text, std::env::vars_os());
        Ok((
            settings.map_err(|error| self.reworded(&error.into()))?,
            folder,
        ))
    }

    /// Rewrites an error, so that it names the arguments, properties or variables that the person
    /// has given. The original names Tanist's settings, but this person has no settings file.
    pub(super) fn reworded(&self, error: &anyhow::Error) -> CommandError {
        CommandError {
            status: ExitStatus::of_error(error),
            message: self.reworded_text(&format!("{error:#}")),
        }
    }

    /// Returns a function that rewrites a message as `reworded` does. The running node uses it for
    /// later errors, for example after a password has changed.
    pub(super) fn reword(self: &Arc<Self>) -> Reword {
        let named = Arc::clone(self);
        Arc::new(move |message| named.reworded_text(message))
    }

    fn reworded_text(&self, message: &str) -> String {
        let mut message = message.to_owned();
        for (setting, property) in PROPERTY_OF_SETTING {
            let is_argument = property == "bootstrap.servers" && self.kafka_ui.is_none();
            message = message.replace(
                setting,
                if is_argument {
                    "--bootstrap-server"
                } else {
                    property
                },
            );
        }

        let is_end = |letter: char| letter.is_whitespace() || "=,:;()".contains(letter);
        let mut reworded = String::new();
        let mut before = "";
        for piece in message.split_inclusive(is_end) {
            let word = piece.trim_end_matches(is_end).trim_end_matches('.');
            // Leave a name unchanged after the word "brokers'". It is then a setting of the
            // brokers, which has the same name as the client's property.
            let own = if before == "brokers'" {
                None
            } else {
                self.own_name_of(word)
            };
            reworded += &own.map_or_else(|| piece.to_owned(), |own| piece.replacen(word, &own, 1));
            before = word;
        }

        reworded
    }

    /// If `word` is a Kafka client property or a temporary file with a secret, returns the name
    /// under which the person has set it. Returns `None` for any other word.
    fn own_name_of(&self, word: &str) -> Option<String> {
        let is_temporary = Path::new(word)
            .parent()?
            .file_name()
            .is_some_and(|folder| folder.to_string_lossy().starts_with(&format!("{FOLDER}-")))
            && Path::new(word).starts_with(std::env::temp_dir());
        let of_file = PROPERTY_OF_FILE
            .iter()
            .find(|(file, _)| is_temporary && word.ends_with(file));
        let is_property = ["bootstrap.servers", "security.protocol", "ssl.", "sasl."]
            .iter()
            .any(|start| word.starts_with(start));
        let property = match of_file {
            Some((_, property)) => property,
            None if is_property && !self.servers.contains(word) => word,
            None => return None,
        };

        Some(self.kafka_ui.as_ref().map_or_else(
            || property.to_owned(),
            |kafka_ui| kafka_ui.variable_of(property),
        ))
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    /// `@` stands for the beginning of the variables of the first cluster.
    fn kafka_ui(variables: &[(&str, &str)]) -> KafkaUi {
        let all = [(
            "@BOOTSTRAP_SERVERS",
            "PLAINTEXT://ssl.example.com:9092,kafka-2:9092,",
        )]
        .iter()
        .chain(variables);
        KafkaUi::new(
            all.map(|(name, value)| (name.replace('@', "KAFKA_CLUSTERS_0_"), (*value).to_owned()))
                .collect(),
        )
        .unwrap()
    }

    #[test]
    fn variables_of_kafka_ui_become_settings() {
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule required\n \
                      username=\"ui\" password=\"p\u{e4} s\";";
        let variables = kafka_ui(&[
            ("@NAME", "shop"),
            ("@PROPERTIES_SECURITY_PROTOCOL", "SASL_PLAINTEXT"),
            ("@PROPERTIES_SASL_MECHANISM", "SCRAM-SHA-512"),
            ("@PROPERTIES_SASL_JAAS_CONFIG", module),
        ]);
        assert_eq!(
            (variables.name().as_deref(), variables.port()),
            (Some("shop"), 8080)
        );

        let (settings, _folder) = NamedCluster::from_kafka_ui(variables).settings().unwrap();
        assert_eq!(settings.kafka.bootstrap_servers.len(), 2);
        assert_eq!(settings.brokers_security.sasl_user.as_deref(), Some("ui"));
        let password =
            std::fs::read_to_string(settings.brokers_security.sasl_password_file.unwrap()).unwrap();
        assert_eq!(password.trim_end(), "p\u{e4} s");
        assert!(KafkaUi::new([].into()).is_none());
    }

    #[test]
    fn unused_variables_are_named_without_their_values() {
        let names = "@NAME @SCHEMAREGISTRY @PROPERTIES_ACKS KAFKA_CLUSTERS_1_NAME \
                     SERVER_SERVLET_CONTEXT_PATH AUTH_TYPE SPRING_SECURITY_USER_PASSWORD \
                     DYNAMIC_CONFIG_ENABLED JAVA_OPTS HOME";
        let variables: Vec<_> = names.split(' ').map(|name| (name, "secret")).collect();
        expect![[r#"
            Tanist does not use AUTH_TYPE and SPRING_SECURITY_USER_PASSWORD: the page opens only with the address that Tanist prints, which has a token
            Tanist does not use SERVER_SERVLET_CONTEXT_PATH: the page is at /
            Tanist does not use KAFKA_CLUSTERS_0_PROPERTIES_ACKS: Tanist takes only the address, the credentials, and the files for TLS if the protocol uses TLS
            Tanist does not use KAFKA_CLUSTERS_0_SCHEMAREGISTRY: Tanist talks only to the brokers, and reads no records
            Tanist does not use KAFKA_CLUSTERS_1_NAME: Tanist shows one cluster; start it once for each
            Tanist does not use DYNAMIC_CONFIG_ENABLED: Tanist takes the cluster only from the variables KAFKA_CLUSTERS_0_*
            Tanist does not use JAVA_OPTS: this concerns only kafka-ui"#]].assert_eq(&kafka_ui(&variables).unused(&["acks".to_owned()]).join("\n"));
    }

    #[test]
    fn hosts_and_settings_of_brokers_keep_their_names() {
        let file = std::env::temp_dir().join("tanist-1/kafka.password");
        let error = anyhow::anyhow!(
            "ssl.example.com:9092 refuses {}: see the brokers' ssl.client.auth.",
            file.display()
        );
        assert_eq!(
            NamedCluster::from_kafka_ui(kafka_ui(&[]))
                .reworded(&error)
                .message,
            "ssl.example.com:9092 refuses KAFKA_CLUSTERS_0_PROPERTIES_SASL_JAAS_CONFIG: see the \
             brokers' ssl.client.auth."
        );
    }

    #[test]
    fn refusals_name_what_the_person_has_written() {
        let refusal = |named: NamedCluster| named.settings().err().unwrap().to_string() + "\n";
        let of_variables = |variables| refusal(NamedCluster::from_kafka_ui(kafka_ui(variables)));
        let refusals = [
            of_variables(&[
                ("@PROPERTIES_SECURITY_PROTOCOL", "SSL"),
                ("@SSL_TRUSTSTORELOCATION", "/no/ssl.jks"),
            ]),
            of_variables(&[
                ("@PROPERTIES_SECURITY_PROTOCOL", "SSL"),
                ("@PROPERTIES_SSL_KEYSTORE_LOCATION", "/no/ssl.jks"),
            ]),
            of_variables(&[("@PROPERTIES_SASL_MECHANISM", "PLAIN")]),
            of_variables(&[("@BOOTSTRAP_SERVERS", "kafka")]),
            refusal(NamedCluster::from_arguments("kafka".to_owned(), None).unwrap()),
        ];

        expect![[r#"
            cannot use the variables of kafka-ui:
              cannot read /no/ssl.jks (No such file or directory (os error 2)): correct KAFKA_CLUSTERS_0_SSL_TRUSTSTORELOCATION or the file's permissions
            cannot use the variables of kafka-ui:
              cannot read /no/ssl.jks (No such file or directory (os error 2)): correct KAFKA_CLUSTERS_0_PROPERTIES_SSL_KEYSTORE_LOCATION or the file's permissions
            cannot use the variables of kafka-ui:
              KAFKA_CLUSTERS_0_PROPERTIES_SECURITY_PROTOCOL is missing, although the file has settings for TLS or SASL: add KAFKA_CLUSTERS_0_PROPERTIES_SECURITY_PROTOCOL=SASL_SSL, or the protocol of your listener
            KAFKA_CLUSTERS_0_BOOTSTRAP_SERVERS: "kafka" is not a host with a port: write it as HOST:PORT, and separate several addresses with commas
            --bootstrap-server: "kafka" is not a host with a port: write it as HOST:PORT, and separate several addresses with commas
        "#]].assert_eq(&refusals.concat());
    }
}
