//! Kerberos with a keytab, for the SASL mechanism GSSAPI.
//!
//! The crate `picky-krb` has the messages and the cryptography. The client that `sspi` builds on it
//! keeps no tickets: it asks the KDC for each connection, so a failover would wait for the KDC.

mod config;
mod context;
mod kdc;
mod keytab;
mod messages;

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use super::SECTION;
use super::security::{AuthenticationError, SaslOptions};
use super::tokens::{FetchError, Issued, Proof, Token};
use config::Config;
use kdc::KdcError;
use messages::Principal;
use tanist_model::kafka::authentication::AuthenticationFailure;

pub(super) use context::SecurityContext;
pub(super) use kdc::Ticket;

/// What a client of Kerberos needs besides its principal and its keytab.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KerberosOptions {
    /// The first part of the brokers' principals, such as `kafka` in `kafka/kafka-1@EXAMPLE.COM`.
    pub service_name: String,
    /// The `krb5.conf` that names the KDCs.
    pub config_file: PathBuf,
}

/// Logs in with the keytab, and gets a ticket for the broker on each of these hosts.
///
/// Each call logs in again instead of renewing a ticket, so the realm's limit for renewals does not
/// matter.
pub(super) async fn fetch(
    sasl: &SaslOptions,
    options: &KerberosOptions,
    keytab: &[u8],
    hosts: Vec<String>,
) -> Result<Issued, FetchError> {
    let config_file = options.config_file.clone();
    let (config, hosts) = tokio::task::spawn_blocking(move || {
        let with_name = |host: String| (canonical_name(&host), host);
        let hosts: Vec<_> = hosts.into_iter().map(with_name).collect();
        (Config::read(&config_file), hosts)
    })
    .await
    .map_err(|error| FetchError::Unavailable(error.to_string()))?;

    let config = config.map_err(|problem| {
        FetchError::Refused(format!(
            "{problem}: correct the file, or {SECTION}.kerberos.config_file"
        ))
    })?;
    let (client, key) = keytab::find_key(keytab, &sasl.user, config.default_realm()).map_err(|problem| {
        FetchError::Refused(format!(
            "the keytab {} {problem}: correct {SECTION}.kerberos.keytab_file or {SECTION}.sasl.user",
            sasl.password_file.display()
        ))
    })?;

    let explain = |error: KdcError| error.explain(&client, sasl, options);
    let login = kdc::log_in(&config, &client, &key).await.map_err(explain)?;

    let mut issued = Issued::new();
    for (name, host) in hosts {
        let service = Principal {
            realm: config.realm_of(&name).unwrap_or(&client.realm).to_owned(),
            parts: vec![options.service_name.clone(), name],
        };
        // Go on after an error, so that one broker's problem does not let the other tickets expire.
        let ticket = kdc::service_ticket(&config, &login, service.clone()).await;
        let refusal = |error: KdcError| {
            let text = if error.is_about_service() {
                unknown_service(&service)
            } else {
                format!("cannot get a ticket for {service}: {}", explain(error))
            };
            AuthenticationError::new(AuthenticationFailure::CredentialsRefused, text)
        };
        issued.insert(host, ticket.map(token).map_err(refusal));
    }
    Ok(issued)
}

/// The next ticket is fetched after half of the lifetime, so the KDC can be down for the other half.
fn token(ticket: Ticket) -> Token {
    Token {
        expires_at: ticket.asked_at + ticket.lifetime,
        refresh_at: ticket.asked_at + ticket.lifetime / 2,
        proof: Proof::Ticket(Arc::new(ticket)),
    }
}

fn unknown_service(service: &Principal) -> String {
    format!(
        "the KDC has no ticket with AES keys for the broker's principal {service}: correct \
         {SECTION}.kerberos.service_name, or use the host name that is in the broker's principal"
    )
}

/// Returns the name of a host in its principal, as Kafka's Java client does: the DNS names an IP
/// address, and completes a short name. Blocks the thread.
fn canonical_name(host: &str) -> String {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let name_in_dns = || {
        let address = dns_lookup::lookup_host(&host).ok()?.next()?;
        Some(dns_lookup::lookup_addr(&address).ok()?.to_ascii_lowercase())
    };

    match name_in_dns() {
        Some(name) if host.parse::<IpAddr>().is_ok() || name.starts_with(&format!("{host}.")) => {
            name
        }
        _ => host,
    }
}
