//! Reports refused requests to the controller, which writes them to the audit log. It reports them
//! in batches, so that strangers cannot fill the disk by sending requests.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use crate::server::refusals::RefusalCounter;
use tanist_model::operator::access::Refusals;

/// The shortest time between two reports of refused requests. It is short, so that a single refusal
/// shows in the audit log at once.
const INTERVAL_MIN: Duration = Duration::from_millis(500);

/// The longest time between two reports of refused requests. A node that is killed loses the
/// refusals that it has not reported yet.
const INTERVAL_MAX: Duration = Duration::from_mins(10);

/// The interval between reports returns to its minimum only after this time without a refusal.
/// Otherwise, a stranger who pauses between requests would cause an audit record for each of them.
const QUIET_MIN: Duration = Duration::from_hours(1);

/// How long a node that shuts down waits until the last requests that it has refused are in the
/// audit log. In this time, it can tell the trio leader, which commits the audit record through
/// Raft.
const LAST_RECORD_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs until `stop` completes, and then waits until the trio has recorded the last refusals.
pub(crate) async fn report_refusals(
    counter: RefusalCounter,
    driver: mpsc::Sender<(Refusals, oneshot::Sender<()>)>,
    stop: impl Future<Output = ()>,
) {
    tokio::pin!(stop);
    let mut pace = Pace::START;
    let mut last_recorded = None;
    loop {
        let is_stopping = tokio::time::timeout(pace.interval, &mut stop).await.is_ok();
        let refusals = counter.take();
        let count = refusals.total();
        if count > 0 {
            // If the trio has no majority, no audit record is written, and this log line is the
            // only trace.
            tracing::info!(count, "this node has refused requests");
            let (confirm, recorded) = oneshot::channel();
            last_recorded = Some(recorded);
            // This fails only after the event loop has ended.
            let _ = driver.send((refusals, confirm)).await;
        }

        if is_stopping {
            if let Some(recorded) = last_recorded {
                // Wait only for a limited time. If the trio has no majority, nothing is recorded,
                // and the node must still stop.
                let _ = tokio::time::timeout(LAST_RECORD_TIMEOUT, recorded).await;
            }
            return;
        }
        pace.end_interval(count);
    }
}

/// The time between two audit records about refused requests. It doubles after each record.
struct Pace {
    interval: Duration,
    quiet_for: Duration,
}

impl Pace {
    const START: Self = Self {
        interval: INTERVAL_MIN,
        quiet_for: Duration::ZERO,
    };

    fn end_interval(&mut self, refused: u64) {
        if refused > 0 {
            self.interval = self.interval.saturating_mul(2).min(INTERVAL_MAX);
            self.quiet_for = Duration::ZERO;
            return;
        }

        self.quiet_for = self.quiet_for.saturating_add(self.interval);
        if self.quiet_for >= QUIET_MIN {
            *self = Self::START;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use tanist_model::basics::ids::Person;
    use tanist_model::operator::access::{Login, RefusalCause};

    #[test]
    fn records_stay_rare_until_an_hour_is_quiet() {
        let mut pace = Pace::START;
        for _ in 0..20 {
            pace.end_interval(1);
            pace.end_interval(0);
        }
        assert_eq!(pace.interval, INTERVAL_MAX);

        for _ in 0..5 {
            pace.end_interval(0);
        }
        assert_eq!(pace.interval, INTERVAL_MIN);
    }

    #[tokio::test]
    async fn stopping_node_passes_on_its_last_refusals() {
        let counter = RefusalCounter::default();
        let too_long = Person("x".repeat(1000));
        counter.count(Some(too_long), Login::SOCKET, RefusalCause::NoRole);

        let (driver, mut received) = mpsc::channel(1);
        let mut task = Box::pin(report_refusals(counter, driver, std::future::ready(())));
        assert!(task.as_mut().now_or_never().is_none(), "not recorded yet");

        let (refusals, confirm) = received.try_recv().unwrap();
        confirm.send(()).unwrap();
        assert!(task.now_or_never().is_some());
        assert_eq!(refusals.total(), 1);
        assert_eq!(refusals.listed[0].by, None);
    }
}
