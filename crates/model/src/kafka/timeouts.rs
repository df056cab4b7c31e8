//! The timeouts that Tanist recommends, each as its name and its value in milliseconds.
//!
//! A host that loses its power or network closes no connection. Clients and brokers then wait for
//! their own timeouts, whatever Tanist does. `docs/guides/lost-host.md` explains what shorter
//! timeouts gain and what they cost.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::BrokerId;

/// The settings that decide how long a broker keeps forwarding requests to a controller whose host
/// is lost. Forecasts need their values even if Tanist recommends no value for them.
pub const FORWARDING: [&str; 2] = [CONTROLLER_REQUEST, CONNECTION_SETUP];

/// How long a broker waits for a response from the controller.
pub const CONTROLLER_REQUEST: &str = "controller.socket.timeout.ms";

/// How long brokers and clients wait for a new connection.
pub const CONNECTION_SETUP: &str = "socket.connection.setup.timeout.ms";

/// How long a follower waits after a failed fetch. After an election, a fetch fails if the follower
/// learns of it before the new leader does. `acks=all` writes wait for that follower.
pub const FETCH_BACKOFF: &str = "replica.fetch.backoff.ms";

/// The timeouts that Tanist recommends for the brokers' `server.properties`. If this list is empty,
/// Tanist recommends nothing for brokers.
pub const BROKER: &[(&str, u32)] = &[
    (CONTROLLER_REQUEST, 2000),
    (CONNECTION_SETUP, 1000),
    (FETCH_BACKOFF, 100),
];

/// The value of `act.replace_silent_after` that goes with these timeouts, as TOML.
pub const REPLACE_SILENT_AFTER: &str = "\"3s\"";

/// The timeouts that Tanist recommends for producers and consumers in Java.
pub const JAVA: &[(&str, u32)] = &[("request.timeout.ms", 3000), (CONNECTION_SETUP, 2000)];

/// The timeouts that Tanist recommends for clients that are built on librdkafka, except
/// transactional producers.
pub const LIBRDKAFKA: &[(&str, u32)] = &[("socket.timeout.ms", 3000), (CONNECTION_SETUP, 2000)];

/// The timeouts that Tanist recommends for transactional producers of librdkafka. These producers
/// keep the default of `socket.timeout.ms`, because repeating a write early can end in a fatal
/// error ("sequence desynchronization").
pub const LIBRDKAFKA_TRANSACTIONAL: &[(&str, u32)] = &[(CONNECTION_SETUP, 2000)];

/// A recommended timeout, compared with the values that the brokers have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrokerTimeout {
    pub name: String,
    pub recommended_ms: u32,
    /// The highest value of a broker. `None` if no value is known.
    pub longest_ms: Option<u64>,
    /// The brokers with more than the recommended value.
    pub too_long: BTreeSet<BrokerId>,
    /// The brokers whose value Tanist could not read.
    pub unknown: BTreeSet<BrokerId>,
}

impl BrokerTimeout {
    /// Compares a recommendation with each broker's value, which is `None` if it is not known.
    pub fn compare(
        (name, recommended_ms): (&str, u32),
        values: impl IntoIterator<Item = (BrokerId, Option<u64>)>,
    ) -> Self {
        let mut timeout = Self {
            name: name.to_owned(),
            recommended_ms,
            longest_ms: None,
            too_long: BTreeSet::new(),
            unknown: BTreeSet::new(),
        };

        for (broker, value) in values {
            let Some(ms) = value else {
                timeout.unknown.insert(broker);
                continue;
            };

            timeout.longest_ms = Some(ms.max(timeout.longest_ms.unwrap_or_default()));
            if ms > u64::from(recommended_ms) {
                timeout.too_long.insert(broker);
            }
        }

        timeout
    }

    /// Returns whether every broker is known to have the recommended value, or less.
    pub fn is_short(&self) -> bool {
        self.longest_ms.is_some() && self.too_long.is_empty() && self.unknown.is_empty()
    }
}

/// How long librdkafka waits for a response by default (`socket.timeout.ms`). The Java client waits
/// half as long.
pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);

/// Kafka's default for `broker.session.timeout.ms`.
pub const DEFAULT_SESSION_TIMEOUT: Duration = Duration::from_secs(9);

/// How much later than the controller a broker may show that a reassignment has ended. If a broker
/// still shows both the old and the new replicas after this time, its metadata is not just late:
/// somebody has assigned all of them on purpose.
pub const METADATA_DELAY_MAX: Duration = Duration::from_secs(30);
