//! Names a replication throttle that is too low, and the command that lifts it.

use std::collections::BTreeSet;

use tanist_model::failover::replication::TightThrottle;
use tanist_model::kafka::throttle::THROTTLE_RATES;

use crate::render::formatting::{count_text, join_and};
use crate::{Text, actions, text};

/// One command lifts the throttles of at most this many topics, so that it stays readable.
const LIFTED_TOPICS_MAX: usize = 10;

/// Says whose throttle is too low, as a part of a sentence.
pub(in crate::render) fn tight_throttle(throttle: &TightThrottle) -> String {
    let [_, setting] = THROTTLE_RATES;
    let unmeasured = join_and(&throttle.unmeasured);
    if throttle.brokers.is_empty() {
        return format!(
            "the replication throttle of {unmeasured} ({setting}) may be below the traffic, which \
             is not measured yet"
        );
    }

    let measured = format!(
        "the replication throttle of {} ({setting}) is below the traffic",
        join_and(&throttle.brokers)
    );
    if throttle.unmeasured.is_empty() {
        measured
    } else {
        format!("{measured}, and the traffic of {unmeasured} is not measured yet")
    }
}

/// Says in one sentence what an election would do.
pub(in crate::render) fn election_under_throttle(throttle: &TightThrottle) -> String {
    format!(
        "After an election, acks=all writes can stop, because {}.",
        tight_throttle(throttle)
    )
}

/// Says how to lift the replication throttle of these topics, and ends with the command. The
/// command changes the settings of the topics, not the throttle rates of the brokers, because a
/// failed broker may neither accept nor report a new rate.
pub(in crate::render) fn lift_throttle(topics: &BTreeSet<String>) -> Text {
    let named: Vec<&str> = topics
        .iter()
        .take(LIFTED_TOPICS_MAX)
        .map(String::as_str)
        .collect();
    let scope = if topics.len() > named.len() {
        format!(
            " of {} (this command covers {})",
            count_text(topics.len(), "topic"),
            named.len()
        )
    } else {
        String::new()
    };

    text!(
        "Lift the throttle{scope}: {}",
        actions::lift_throttle(&named)
    )
}
