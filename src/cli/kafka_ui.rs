//! The environment variables of kafka-ui, so that `tanist watch` can take its place in a compose
//! file.

use std::collections::{BTreeMap, BTreeSet};

use tanist_text::render::escape;
use tanist_text::render::formatting::join_and;

/// The beginning of the variables with which kafka-ui gets its first cluster.
const CLUSTER: &str = "KAFKA_CLUSTERS_0_";

pub(super) const BOOTSTRAP_SERVERS: &str = "KAFKA_CLUSTERS_0_BOOTSTRAPSERVERS";
const NAME: &str = "KAFKA_CLUSTERS_0_NAME";
const PORT: &str = "SERVER_PORT";

/// The default port of kafka-ui. A compose file that was written for kafka-ui publishes this port,
/// unless it sets another one.
const DEFAULT_PORT: u16 = 8080;

/// The Kafka client properties for which kafka-ui has a special variable, each with the part of the
/// variable's name after [`CLUSTER`]. For all other properties, that part begins with
/// `PROPERTIES_`.
const OWN_VARIABLES: [(&str, &str); 5] = [
    ("bootstrap.servers", "BOOTSTRAPSERVERS"),
    ("ssl.truststore.location", "SSL_TRUSTSTORELOCATION"),
    ("ssl.truststore.password", "SSL_TRUSTSTOREPASSWORD"),
    ("ssl.keystore.location", "SSL_KEYSTORELOCATION"),
    ("ssl.keystore.password", "SSL_KEYSTOREPASSWORD"),
];

/// The prefixes of the kafka-ui variables that Tanist ignores, each with a text that says what
/// Tanist does instead. A variable belongs to the first entry that matches.
const UNUSED: [(&[&str], &str); 9] = [
    (
        &[
            "AUTH_",
            "SPRING_SECURITY_",
            "SPRING_LDAP_",
            "OAUTH2_",
            "RBAC_",
        ],
        "the page opens only with the address that Tanist prints, which has a token",
    ),
    (
        &["SERVER_SERVLET_CONTEXT_PATH", "SPRING_WEBFLUX_BASE"],
        "the page is at /",
    ),
    (
        &["SERVER_SSL_"],
        "the page uses HTTP; `tanist run` can use HTTPS",
    ),
    (
        &["KAFKA_CLUSTERS_0_READONLY"],
        "`tanist watch` never changes the cluster",
    ),
    (
        &["KAFKA_CLUSTERS_0_PROPERTIES_", "KAFKA_CLUSTERS_0_SSL_"],
        "Tanist takes only the address, the credentials, and the files for TLS if the protocol \
         uses TLS",
    ),
    (
        &[CLUSTER],
        "Tanist talks only to the brokers, and reads no records",
    ),
    (
        &["KAFKA_CLUSTERS_"],
        "Tanist shows one cluster; start it once for each",
    ),
    (
        &["SPRING_CONFIG_", "DYNAMIC_CONFIG_"],
        "Tanist takes the cluster only from the variables KAFKA_CLUSTERS_0_*",
    ),
    (
        &[
            "SERVER_",
            "SPRING_",
            "MANAGEMENT_",
            "LOGGING_",
            "JAVA_OPTS",
            "FILTERING_",
            "WEBCLIENT_",
            "KAFKA_POLLING_",
            "KAFKA_ADMIN",
        ],
        "this concerns only kafka-ui",
    ),
];

/// All environment variables.
pub(super) struct KafkaUi(BTreeMap<String, String>);

impl KafkaUi {
    /// Returns `None` if the variables name no cluster.
    pub(super) fn new(variables: BTreeMap<String, String>) -> Option<Self> {
        let kafka_ui = Self(variables);
        kafka_ui
            .0
            .contains_key(&kafka_ui.variable_of("bootstrap.servers"))
            .then_some(kafka_ui)
    }

    pub(super) fn servers(&self) -> String {
        self.0
            .get(&self.variable_of("bootstrap.servers"))
            .cloned()
            .unwrap_or_default()
    }

    pub(super) fn name(&self) -> Option<String> {
        self.0.get(NAME).cloned()
    }

    pub(super) fn port(&self) -> u16 {
        self.chosen_port().unwrap_or(DEFAULT_PORT)
    }

    fn chosen_port(&self) -> Option<u16> {
        self.0.get(PORT)?.parse().ok()
    }

    /// Returns the content of a `client.properties` with the same meaning.
    pub(super) fn properties(&self) -> String {
        let line = |(name, value): (&String, &String)| {
            Some(format!(
                "{}={}\n",
                property_of(name)?,
                property_value(value)
            ))
        };
        self.0.iter().filter_map(line).collect()
    }

    /// Returns the variable that sets a property, or that would set it.
    pub(super) fn variable_of(&self, property: &str) -> String {
        let written = self
            .0
            .keys()
            .find(|name| property_of(name).as_deref() == Some(property));
        let own = OWN_VARIABLES
            .iter()
            .find(|(known, _)| *known == property)
            .map(|(_, name)| format!("{CLUSTER}{name}"));
        let general = || {
            format!(
                "{CLUSTER}PROPERTIES_{}",
                property.to_uppercase().replace('.', "_")
            )
        };

        written.cloned().or(own).unwrap_or_else(general)
    }

    /// Says which variables have no effect, and what applies instead. It shows no values, because
    /// some are passwords.
    pub(super) fn unused(&self, ignored_properties: &[String]) -> Vec<String> {
        let is_used = |name: &str| match name {
            NAME => true,
            PORT => self.chosen_port().is_some(),
            _ => property_of(name).is_some_and(|property| !ignored_properties.contains(&property)),
        };
        let mut unused: BTreeSet<&String> = self.0.keys().filter(|name| !is_used(name)).collect();
        let line = |(beginnings, instead): &(&[&str], &str)| {
            let these = unused.extract_if(.., |name| {
                beginnings
                    .iter()
                    .any(|beginning| name.starts_with(beginning))
            });
            let names: Vec<String> = these.map(|name| escape(name)).collect();
            (!names.is_empty())
                .then(|| format!("Tanist does not use {}: {instead}", join_and(names)))
        };

        UNUSED.iter().filter_map(line).collect()
    }
}

fn property_of(variable: &str) -> Option<String> {
    let name = variable.strip_prefix(CLUSTER)?;
    // Spring also accepts underscores between the words, as in BOOTSTRAP_SERVERS.
    let own = OWN_VARIABLES
        .iter()
        .find(|(_, known)| known.replace('_', "") == name.replace('_', ""))
        .map(|(property, _)| (*property).to_owned());
    own.or_else(|| {
        Some(
            name.strip_prefix("PROPERTIES_")?
                .to_lowercase()
                .replace('_', "."),
        )
    })
}

/// Escapes a value for a Java properties file.
fn property_value(value: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(letter) if letter.is_ascii_graphic() && letter != b'\\' => {
            char::from(letter).to_string()
        }
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().map(escape).collect()
}
