//! Gives the monitor a copy of each observation that the controller receives, and of each committed
//! audit record.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::driver::HistoryUpdate;
use crate::node::node_clock::NodeClock;
use tanist_model::failover::observation::Observation;
use tanist_monitor::SharedMonitor;
use tanist_platform::clock;

/// If the monitor falls behind by more than this, it misses observations.
const OBSERVATIONS_MAX: usize = 1_024;

/// How often the trends are sampled: twice for each point of a chart, so that no point stays empty.
/// Like `/metrics`, a sample looks at every replica.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(15);

/// Starts the monitor. Its task ends when the sender of the observations is dropped.
pub(crate) fn start_monitor() -> (mpsc::Sender<Observation>, SharedMonitor, JoinHandle<()>) {
    let (copies, mut observations) = mpsc::channel(OBSERVATIONS_MAX);
    let shared = SharedMonitor::default();
    let monitor = shared.clone();
    let task = tokio::spawn(async move {
        while let Some(observation) = observations.recv().await {
            monitor.with(|monitor| monitor.note(&observation));
        }
    });
    (copies, shared, task)
}

/// Passes on all audit records, and also gives them to the monitor.
pub(crate) fn monitor_records(
    mut updates: mpsc::UnboundedReceiver<HistoryUpdate>,
    monitor: SharedMonitor,
) -> mpsc::UnboundedReceiver<HistoryUpdate> {
    let (sender, receiver) = mpsc::unbounded_channel();
    let started_at = clock::wall_ms();
    tokio::spawn(async move {
        while let Some(update) = updates.recv().await {
            // Skip the records from before this process started, which Raft only replays.
            if let HistoryUpdate::Record(committed) = &update
                && started_at <= committed.record.wall_ms
            {
                monitor.with(|monitor| monitor.note_record(&committed.record));
            }
            if sender.send(update).is_err() {
                break;
            }
        }
    });

    receiver
}

/// Keeps the trends of brokers and topics up to date until the task is aborted.
pub(crate) async fn sample_trends(
    monitor: SharedMonitor,
    clock: NodeClock,
    log_end_offset_age_max: Duration,
) {
    loop {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        let monitor = monitor.clone();
        let now = clock.now();
        let wall_ms = clock.wall_ms();
        let sample = tokio::task::spawn_blocking(move || {
            monitor.with(|known| known.sample_brokers(now, wall_ms, log_end_offset_age_max));
            let traffic = monitor
                .with(|known| known.traffic_readings())
                .map(|readings| readings.by_topic(now));
            monitor.with(|known| {
                known
                    .trends
                    .note_topics(&traffic.unwrap_or_default(), wall_ms)
            });
        });

        // The task fails only if it panics or the runtime stops.
        let _ = sample.await;
    }
}
