//! Gives the monitor a copy of each observation that the controller receives, and of each committed record.

use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::adapters::clock;
use crate::driver::HistoryUpdate;
use crate::ports::Probe;
use tanist_core::monitor::SharedMonitor;
use tanist_model::observation::{Observation, ProbeRequest};

/// If the monitor falls behind by more than this, it misses observations.
const OBSERVATIONS_MAX: usize = 1_024;

/// A probe that also reports to the monitor.
#[derive(Debug)]
pub(super) struct MonitoredProbe<P> {
    probe: P,
    copies: mpsc::Sender<Observation>,
}

impl<P: Probe> Probe for MonitoredProbe<P> {
    fn request(&self, request: ProbeRequest) {
        self.probe.request(request);
    }

    async fn next(&mut self) -> Option<Observation> {
        let observation = self.probe.next().await?;
        // Never wait for the monitor. The next readings replace those that it misses.
        let _ = self.copies.try_send(observation.clone());
        Some(observation)
    }
}

/// Starts the monitor. Its task ends when the probe is dropped.
pub(super) fn monitor<P: Probe>(probe: P) -> (MonitoredProbe<P>, SharedMonitor, JoinHandle<()>) {
    let (copies, mut observations) = mpsc::channel(OBSERVATIONS_MAX);
    let shared = SharedMonitor::default();
    let monitor = shared.clone();
    let task = tokio::spawn(async move {
        while let Some(observation) = observations.recv().await {
            monitor.with(|monitor| monitor.note(&observation));
        }
    });
    (MonitoredProbe { probe, copies }, shared, task)
}

/// Passes on all records, and also gives them to the monitor.
pub(super) fn monitor_records(
    mut updates: mpsc::UnboundedReceiver<HistoryUpdate>,
    monitor: SharedMonitor,
) -> mpsc::UnboundedReceiver<HistoryUpdate> {
    let (sender, receiver) = mpsc::unbounded_channel();
    let started_at = clock::wall_ms();
    tokio::spawn(async move {
        while let Some(update) = updates.recv().await {
            // After a start, Raft replays older records.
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
