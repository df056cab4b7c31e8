//! Any number of real producers (librdkafka) with settings of the test's choice.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};

use rdkafka::producer::BaseProducer;

use super::steady_load::{LoadOptions, STOP_TIMEOUT, settings, spawn_thread};
use crate::LabError;
use tanist_measure::writer::{Deliveries, DeliveryRecorder, produce};

/// Running producers, each with its own thread and connections. Dropping this stops them.
#[derive(Debug)]
pub struct Producers {
    stop: Arc<AtomicBool>,
    recorders: Vec<DeliveryRecorder>,
    stopped: mpsc::Receiver<()>,
}

impl Producers {
    /// Starts `count` producers. Each of them writes as fast as `options` says.
    pub fn start(
        options: &LoadOptions,
        count: usize,
        own_settings: &[(&str, &str)],
    ) -> Result<Self, LabError> {
        let (has_stopped, stopped) = mpsc::channel();
        let mut producers = Self {
            stop: Arc::default(),
            recorders: Vec::new(),
            stopped,
        };

        for _ in 0..count {
            let recorder = DeliveryRecorder::default();
            let producer: BaseProducer<DeliveryRecorder> = settings(options, own_settings)
                .create_with_context(recorder.clone())
                .map_err(|error| LabError::Usage(format!("librdkafka: {error}")))?;
            producers.recorders.push(recorder);

            let plan = options.write_plan();
            let stop = Arc::clone(&producers.stop);
            let has_stopped = has_stopped.clone();
            spawn_thread("lab-producer", move || {
                produce(&producer, &plan, &stop);
                // The receiver may be gone.
                let _result = has_stopped.send(());
            })?;
        }
        Ok(producers)
    }

    /// Returns how many records Kafka has acknowledged to the slowest producer.
    pub fn acknowledged_min(&self) -> usize {
        self.recorders
            .iter()
            .map(|recorder| recorder.lock().acknowledged.len())
            .min()
            .unwrap_or(0)
    }

    /// Returns the results of each producer. Waits for records in flight and blocks the thread.
    pub fn stop(self) -> Result<Vec<Deliveries>, LabError> {
        self.stop.store(true, Ordering::Relaxed);
        for _ in &self.recorders {
            self.stopped
                .recv_timeout(STOP_TIMEOUT)
                .map_err(|_| LabError::TimedOut {
                    awaited: "the producers to stop".to_owned(),
                    within: STOP_TIMEOUT,
                    last_seen: "librdkafka hangs".to_owned(),
                })?;
        }

        let results = self.recorders.iter().map(|one| one.lock().clone());
        Ok(results.collect())
    }
}

impl Drop for Producers {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}
