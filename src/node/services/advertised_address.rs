//! Finds out whether a wrong `advertised.listeners` is the reason why this node gets no metadata.

use std::time::Duration;

use tokio::sync::watch;

use crate::node::checkup::{ConnectError, try_connect};
use crate::node::kafka_access::KafkaAccess;
use tanist_model::failover::observation::ProbeKind;
use tanist_monitor::SharedMonitor;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The pause between checks once a wrong address has been found. The brokers then need to be asked
/// less often.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Checks the advertised addresses whenever this node has no metadata. Publishes a wrong address in
/// `problem` as a full sentence, for the status and for an alert.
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

        // Publish a problem only if two checks in a row have found it. A broker that shuts down can
        // respond once and refuse the next connection, which looks like a wrong address.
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
