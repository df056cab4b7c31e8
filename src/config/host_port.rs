//! Addresses with a host and a port, as in Kafka's `bootstrap.servers`.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use tanist_model::settings::definition::{ListItem, SettingValue};

const LIST_ADVICE: &str = "write it as HOST:PORT, and separate several addresses with commas";

/// An address such as `kafka-1:9092` or `[::1]:9092`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct HostPort {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// Never 0.
    pub port: u16,
}

impl HostPort {
    /// Creates an address without validating the host or the port. Use `str::parse` for text that
    /// people have written.
    pub fn new(host: &str, port: u16) -> Self {
        Self {
            host: host.to_owned(),
            port,
        }
    }

    /// Returns whether the host is `localhost` or a loopback address. It resolves no names.
    pub fn is_loopback(&self) -> bool {
        self.host == "localhost"
            || self
                .host
                .parse::<IpAddr>()
                .is_ok_and(|address| address.is_loopback())
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl FromStr for HostPort {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = || {
            let (host, port) = text.trim().rsplit_once(':')?;
            let bracketed = host
                .strip_prefix('[')
                .and_then(|inner| inner.strip_suffix(']'));
            let is_host_char =
                |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '.' | '-' | '_');
            let is_valid = match bracketed {
                Some(inner) => {
                    // A link-local address needs its zone, as in `fe80::1%eth0`.
                    let (address, zone) = inner.split_once('%').unwrap_or((inner, ""));
                    address.parse::<Ipv6Addr>().is_ok() && zone.chars().all(is_host_char)
                }
                None => !host.is_empty() && host.chars().all(is_host_char),
            };
            let port = port.parse().ok().filter(|port| *port != 0)?;
            is_valid.then(|| Self::new(bracketed.unwrap_or(host), port))
        };

        parse().ok_or_else(|| format!("{text:?} is not a host with a port"))
    }
}

impl TryFrom<String> for HostPort {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<HostPort> for String {
    fn from(address: HostPort) -> Self {
        address.to_string()
    }
}

/// As in Kafka, a list of addresses is one string with commas between them. Like Kafka's clients,
/// Tanist ignores empty entries, and a protocol in front of an address.
impl ListItem for HostPort {
    fn list_to_file(list: &[Self]) -> Json {
        list.iter()
            .map(HostPort::to_string)
            .collect::<Vec<_>>()
            .join(",")
            .into()
    }

    fn list_from_file(written: Json) -> Result<Vec<Self>, String> {
        let text = String::from_file(written)?;
        let mut list = Vec::new();
        for entry in text.split(',').filter(|entry| !entry.trim().is_empty()) {
            let address = entry
                .split_once("://")
                .map_or(entry, |(_protocol, address)| address)
                .parse()
                .map_err(|problem| format!("{problem}: {LIST_ADVICE}"))?;
            if !list.contains(&address) {
                list.push(address);
            }
        }

        if list.is_empty() {
            Err(format!("{text:?} is not a host with a port: {LIST_ADVICE}"))
        } else {
            Ok(list)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_is_read_as_kafkas_clients_read_it() {
        let read = |text: &str| {
            HostPort::list_from_file(text.into()).map(|list| HostPort::list_to_file(&list))
        };
        assert_eq!(
            read("PLAINTEXT://a:9092, PLAINTEXT_HOST://a:9092,SSL://[::1]:1,"),
            Ok("a:9092,[::1]:1".into())
        );
        assert_eq!(read("[fe80::1%eth0]:1"), Ok("[fe80::1%eth0]:1".into()));
        assert!(read("a:1 b:1").unwrap_err().contains("with commas"));
        assert!(read(" , ").is_err() && read("PLAINTEXT://a").is_err());
    }
}
