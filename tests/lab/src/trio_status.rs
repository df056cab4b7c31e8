//! Waits until a trio is ready for a benchmark or the demo.

use std::time::Duration;

use serde_json::Value;
use tokio::time;

use crate::LabError;
use crate::trio::{NODE_IDS, Trio};
use tanist::adapters::clock;
use tanist_model::observation::Reachability;
use tanist_model::operator::view::{BrokerView, StatusView};
use tanist_model::snapshot::MissingData;

const POLL_INTERVAL: Duration = Duration::from_millis(300);

pub(crate) async fn read_status(trio: &Trio) -> Option<StatusView> {
    for id in NODE_IDS.into_iter().filter(|id| trio.pid(*id).is_some()) {
        if let Some(mut answer) = trio.status(id).await {
            let status = answer.get_mut("status").map_or(Value::Null, Value::take);
            return serde_json::from_value(status).ok();
        }
    }
    None
}

/// Waits until two nodes can reach each of the `brokers` brokers, the log end offsets are known, and no incident is
/// open.
pub(crate) async fn await_trio_ready(trio: &Trio, brokers: usize, within: Duration) -> Result<(), LabError> {
    let deadline = clock::now() + within;
    let reachable_from_two_nodes = |broker: &&BrokerView| {
        2 <= broker
            .observations
            .values()
            .filter(|observation| observation.reachability == Reachability::Reachable)
            .count()
    };
    loop {
        let ready = read_status(trio).await.is_some_and(|status| {
            status.leader.is_some()
                && status.brokers.iter().filter(reachable_from_two_nodes).count() == brokers
                && status.incidents.is_empty()
                && !status.missing.iter().any(|missing| matches!(missing, MissingData::LogEnds(_)))
        });
        if ready {
            return Ok(());
        }
        if deadline <= clock::now() {
            let awaited = "the trio to reach every broker, with no open incident".to_owned();
            return Err(LabError::TimedOut { awaited, within, last_seen: log_tails(trio) });
        }
        time::sleep(POLL_INTERVAL).await;
    }
}

pub(crate) fn log_tails(trio: &Trio) -> String {
    NODE_IDS.iter().map(|id| format!("n{id}:\n{}\n", trio.log_tail(*id))).collect()
}
