//! Finds out whether a wrong `advertised.listeners` is the reason why this node gets no metadata.

use std::time::Duration;

use tokio::sync::watch;

use crate::node::checkup::{ConnectError, try_connect};
use crate::node::kafka_access::KafkaAccess;
use tanist_model::failover::observation::ProbeKind;
use tanist_monitor::SharedMonitor;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// After the problem is known, the brokers need not be asked that often.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Publishes the problem as a full sentence, for the status and for an alert.
pub(crate) async fn check_advertised_address(
    kafka: KafkaAccess,
    monitor: SharedMonitor,
    problem: watch::Sender<Option<String>>,
) {
    let mut last = None;
    loop {
        let has_metadata = monitor.with(|monitor| {
            !monitor
                .readings()
                .probe_errors
                .contains_key(&ProbeKind::Metadata)
        });
        let result = if has_metadata {
            None
        } else {
            try_connect(&kafka).await.err()
        };

        let found = if let Some(ConnectError::WrongAddress { message, .. }) = result {
            Some(message + ".")
        } else {
            None
        };

        // A broker that shuts down can respond once, and refuse the next connection.
        if (found.is_none() || found == last) && found != *problem.borrow() {
            problem.send_replace(found.clone());
        }

        last = found;
        let is_known = problem.borrow().is_some();
        tokio::time::sleep(if is_known {
            RECHECK_INTERVAL
        } else {
            CHECK_INTERVAL
        })
        .await;
    }
}
