//! Gives `tanist-measure` the TLS settings and the credentials of a `client.properties` in the form
//! of librdkafka, which reads neither Java's key stores nor `sasl.jaas.config`.

use std::collections::BTreeMap;
use std::path::Path;

use tanist_model::kafka::authentication::SaslMechanism;

use super::{Import, ImportError, Sources};

/// The properties of a client. They contain secrets.
pub struct ClientProperties {
    /// Settings of librdkafka for TLS and SASL. They name no files.
    pub security: BTreeMap<String, String>,
    /// The remaining properties, as the file has them.
    pub others: BTreeMap<String, String>,
}

/// Converts the properties for TLS and SASL. Writes no file.
pub fn for_librdkafka(text: &str, sources: &Sources<'_>) -> Result<ClientProperties, ImportError> {
    let mut import = Import::new(text, sources, Path::new(""))?;
    let listener = import.security();
    if let Some(mechanism @ (SaslMechanism::OauthBearer | SaslMechanism::Gssapi)) =
        listener.sasl_mechanism
    {
        import.problems = vec![format!(
            "tanist-measure does not support {}: authenticate with SCRAM, PLAIN or a certificate",
            mechanism.name()
        )];
    }
    if !import.problems.is_empty() {
        return Err(ImportError {
            problems: import.problems,
        });
    }

    let mut security = BTreeMap::new();
    if let Some(protocol) = import.value("security.protocol") {
        security.insert("security.protocol", protocol);
    }
    if let (Some(mechanism), Some(user)) = (listener.sasl_mechanism, &listener.sasl_user) {
        security.insert("sasl.mechanism", mechanism.name().to_owned());
        security.insert("sasl.username", user.clone());
    }
    if !listener.tls_verify_hostname {
        security.insert("ssl.endpoint.identification.algorithm", "none".to_owned());
    }
    if listener.protocol.uses_tls() && listener.tls_ca.is_none() {
        // The OpenSSL in Tanist's packages does not know where this system keeps its certificates.
        // "probe" makes librdkafka search for them.
        security.insert("ssl.ca.location", "probe".to_owned());
    }

    for (name, path) in [
        ("ssl.ca.pem", &listener.tls_ca),
        ("ssl.certificate.pem", &listener.tls_cert),
        ("ssl.key.pem", &listener.tls_key),
        ("sasl.password", &listener.sasl_password_file),
    ] {
        if let Some(file) = import
            .files
            .iter()
            .find(|file| Some(&file.path) == path.as_ref())
        {
            security.insert(name, file.content.clone());
        }
    }

    // Keep the remaining properties, without those for config providers and store types. The import
    // recognises the type of a store by its content.
    let Import {
        values: mut others,
        used,
        ..
    } = import;
    others.retain(|key, _| {
        !used.contains(key) && !key.starts_with("config.providers") && !key.ends_with("store.type")
    });

    Ok(ClientProperties {
        security: security
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value))
            .collect(),
        others,
    })
}
