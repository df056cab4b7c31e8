//! The timeouts that shorten the outage after a lost host, for `tanist doctor` and `tanist advise`.
//! The figures are those of "How long producers wait" in `BENCHMARKS.md`.

use crate::render::Style;
use crate::render::change::plan::labelled;
use crate::render::formatting::{join_and, wrap};
use crate::{Text, text};
use tanist_model::kafka::timeouts::{
    BrokerTimeout, FETCH_BACKOFF, JAVA, LIBRDKAFKA, LIBRDKAFKA_TRANSACTIONAL, REPLACE_SILENT_AFTER,
};

const INTRODUCTION: &str = "A host that loses its power or network closes no connection. New \
    leaders then do not help running applications until their own timeouts end. Tanist cannot see \
    the settings of clients. Details: docs/guides/lost-host.md";

const CLIENTS_GAIN: &str = "In trials with librdkafka and mode auto, writes paused for about 5 s \
    instead of 61 s. With these settings and Kafka alone, they paused for about 10 s.";

const CLIENTS_PRICE: &str = "Clients repeat more requests on a slow cluster. Producers then write \
    duplicates unless enable.idempotence=true, which is not the default in librdkafka. Consumers \
    must not wait more than 2 s for records (fetch.max.wait.ms, in librdkafka fetch.wait.max.ms).";

const TANIST_PRICE: &str = "Tanist then replaces a silent leader before Kafka would. If that leader \
    is only cut off, with producers on its side, the election deletes the records that it has \
    acknowledged meanwhile with acks=1.";

const TRANSACTIONS_LIMIT: &str = "Transactions can still wait 30 s for their coordinator, and in \
    librdkafka 60 s for the lost host. Do not shorten socket.timeout.ms for transactional \
    producers: that can cause a fatal error.";

const LOST_CONTROLLER: &str = "If the host had the active controller, brokers with default \
    timeouts forward Tanist's requests to it for 30 s. Tanist is then no faster than Kafka alone.";

const BROKERS_GAIN: &str = "In trials with the clients' settings above, writes then paused for \
    about 4 s instead of 13 s.";

const BROKERS_PRICE: &str = "Each broker needs a restart. Brokers repeat requests to which a slow \
    controller does not respond in time, also those of Tanist. A fast failover that runs \
    late can cost a replica, if a second one falls out of sync meanwhile.";

const BACKOFF_GAIN: &str = "The shorter backoff also helps after a crash. With the default, a \
    follower that asks its new leader too early holds up acks=all writes for 1 s.";

const BACKOFF_PRICE: &str = "With the shorter backoff, followers repeat a failing fetch more \
    often, and log more warnings.";

/// Returns the recommended timeouts as lines to paste, with their gain and their price.
pub fn timeout_advice(brokers: &[BrokerTimeout], style: Style) -> Text {
    let mut text = wrap(INTRODUCTION, style);
    for (clients, settings) in [
        ("Producers and consumers: Java", JAVA),
        (
            "Consumers, and producers without transactions: librdkafka",
            LIBRDKAFKA,
        ),
        (
            "Transactional producers: librdkafka",
            LIBRDKAFKA_TRANSACTIONAL,
        ),
    ] {
        text.push(&format!("\n# {clients}\n"));
        for (name, ms) in settings {
            text.push(&format!("{name}={ms}\n"));
        }
    }

    text.push("\n# Tanist: tanist.toml, in the section [act]\n");
    text.push(&format!("replace_silent_after = {REPLACE_SILENT_AFTER}\n"));

    let rows = vec![
        ("gain", CLIENTS_GAIN.into()),
        ("price", CLIENTS_PRICE.into()),
        ("price", TANIST_PRICE.into()),
        ("limit", TRANSACTIONS_LIMIT.into()),
    ];
    text!(
        "{}\n{}\n{}",
        text,
        labelled(rows, style),
        broker_advice(brokers, style)
    )
}

fn broker_advice(timeouts: &[BrokerTimeout], style: Style) -> Text {
    let mut text = wrap(LOST_CONTROLLER, style);
    if timeouts.is_empty() {
        return text;
    }

    let mut rows: Vec<(&str, Text)> = timeouts
        .iter()
        .map(|timeout| ("now", present_values(timeout)))
        .collect();
    if timeouts.iter().all(BrokerTimeout::is_short) {
        return wrap("The timeouts of all brokers are short enough.", style)
            + &labelled(rows, style);
    }

    text.push("\n# Brokers: server.properties\n");
    for timeout in timeouts {
        text.push(&format!("{}={}\n", timeout.name, timeout.recommended_ms));
    }

    if timeouts.iter().any(|timeout| !timeout.unknown.is_empty()) {
        let needs = "To read a value, Tanist needs a response from that broker, and \
                     DescribeConfigs on the cluster.";
        rows.push(("now", needs.into()));
    }
    rows.push(("gain", BROKERS_GAIN.into()));
    rows.push(("price", BROKERS_PRICE.into()));
    if timeouts
        .iter()
        .any(|timeout| timeout.name == FETCH_BACKOFF && !timeout.is_short())
    {
        rows.push(("gain", BACKOFF_GAIN.into()));
        rows.push(("price", BACKOFF_PRICE.into()));
    }

    text!("{}\n{}", text, labelled(rows, style))
}

fn present_values(timeout: &BrokerTimeout) -> Text {
    let name = &timeout.name;
    let Some(longest) = timeout.longest_ms else {
        return text!("{name} is not known.");
    };

    let mut text = if timeout.too_long.is_empty() {
        text!("{name} is at most {longest}")
    } else {
        text!(
            "{name} is too long on {} (up to {longest})",
            join_and(&timeout.too_long)
        )
    };
    if !timeout.unknown.is_empty() {
        text.push(&text!(
            "; it is not known for {}",
            join_and(&timeout.unknown)
        ));
    }

    text + "."
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::BrokerId;
    use tanist_model::kafka::timeouts::BROKER;

    /// `values` are those of b1, b2 and so on.
    fn check(values: &[Option<u64>], expected: &str, is_recommended: bool) {
        let values = (1..).map(BrokerId).zip(values.iter().copied());
        let timeout = BrokerTimeout::compare(("wait.ms", 2000), values);
        let text = timeout_advice(&[timeout], Style::plain(200)).plain();

        assert!(text.contains(expected), "{text}");
        assert_eq!(text.contains("\nwait.ms=2000\n"), is_recommended, "{text}");
    }

    #[test]
    fn brokers_get_advice_unless_all_values_are_short() {
        check(&[Some(2000), Some(1500)], "is at most 2000.", false);
        check(
            &[Some(30_000), Some(2000)],
            "too long on b1 (up to 30000).",
            true,
        );
        check(&[Some(2000), None], "it is not known for b2.", true);
        check(&[None], "DescribeConfigs", true);
        check(&[], "wait.ms is not known.", true);
    }

    #[test]
    fn default_fetch_backoff_gets_advice_with_its_reason() {
        let brokers: Vec<BrokerTimeout> = BROKER
            .iter()
            .map(|setting| BrokerTimeout::compare(*setting, [(BrokerId(1), Some(1000))]))
            .collect();
        let text = timeout_advice(&brokers, Style::plain(200)).plain();

        assert!(text.contains("\nreplica.fetch.backoff.ms=100\n"), "{text}");
        assert!(text.contains("also helps after a crash"), "{text}");
    }

    #[test]
    fn without_advice_for_brokers_the_limit_is_named() {
        let text = timeout_advice(&[], Style::plain(200)).plain();
        assert!(text.contains("no faster than Kafka alone"), "{text}");
        assert!(!text.contains("server.properties"), "{text}");
    }
}
