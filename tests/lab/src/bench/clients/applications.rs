//! The clients of one run: those of `tanist-measure`, and a Java producer.

use std::time::Duration;

use tokio::{task, time};

use super::measurement::{Pause, Pauses};
use super::plan::{BrokerFault, PlannedRun};
use crate::bench::environment::{WARM_UP_TIMEOUT, millis};
use crate::client::JavaProducer;
use crate::wait::Wait;
use crate::{Cluster, LabError, Listener};
use tanist_measure::{Activity, Measurement, Options, PAUSE_MIN};
use tanist_model::kafka::timeouts;
use tanist_platform::clock;

/// Each client has its own topic, because `tanist-measure` refuses one with other records.
pub(super) const LIBRDKAFKA_TOPIC: &str = "librdkafka";
pub(super) const JAVA_TOPIC: &str = "java";
pub(super) const PARTITIONS: u8 = 6;

/// Two seconds of traffic.
const WARM_UP_RECORDS: usize = 100;
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A run ends when no client has waited for this long. That is enough to see a further pause
/// because a follower has asked its new leader too early.
pub(super) const WORKS_AGAIN_AFTER: Duration = Duration::from_secs(3);

/// Includes the moment at which Kafka fences the broker, which could cause a second pause.
pub(super) const WATCH_TIME_MIN: Duration = Duration::from_secs(12);

/// With default settings, a group can wait for several timeouts in a row after a lost host.
const GROUPS_WATCH_TIME: Duration = Duration::from_secs(120);

/// The default of `transaction.timeout.ms`.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Dropping it stops the clients.
pub(super) struct Applications {
    run: PlannedRun,
    librdkafka: Measurement,
    java: JavaProducer,
    since_wall_ms: u64,
}

impl Applications {
    /// Returns when librdkafka works. The Java producer may still be starting.
    pub(super) async fn start(cluster: &Cluster, run: PlannedRun) -> Result<Self, LabError> {
        let mut options = Options::new(&cluster.bootstrap(Listener::Clients), LIBRDKAFKA_TOPIC);
        options.transactions = run.fault.loses_host();
        let mut java_settings: &[(&str, u32)] = &[];
        if run.row.has_recommended_timeouts() {
            // The transactional producers leave out `socket.timeout.ms`, as Tanist recommends.
            options = options.with(timeouts::LIBRDKAFKA);
            java_settings = timeouts::JAVA;
        }

        let java = JavaProducer::start(cluster, JAVA_TOPIC, PARTITIONS.into(), java_settings)?;
        let librdkafka = task::spawn_blocking(move || Measurement::start(&options))
            .await
            .map_err(|error| LabError::Usage(format!("the clients did not start: {error}")))??;

        Ok(Self {
            run,
            librdkafka,
            java,
            since_wall_ms: 0,
        })
    }

    pub(super) async fn await_warm(&self) -> Result<(), LabError> {
        let wait = Wait::begin("both producers to write", WARM_UP_TIMEOUT);
        while self.java.stats(0)?.records < WARM_UP_RECORDS || !self.pauses()?.writes().has_ended {
            wait.pause(POLL_INTERVAL, || {
                "`java` must be able to compile a source file".to_owned()
            })
            .await?;
        }
        Ok(())
    }

    /// Forgets the pauses of the start.
    pub(super) fn reset(&mut self) {
        self.librdkafka.reset();
        self.since_wall_ms = clock::wall_ms();
    }

    /// Waits until the clients work again after a fault, or until the time is over.
    pub(super) async fn watch(&self, mut limit: Duration) -> Result<Pauses, LabError> {
        let PlannedRun { row, fault, round } = self.run;

        // Groups with default settings take so long that only the first round waits for them.
        let awaits_groups = fault.loses_host() && (round == 1 || row.has_recommended_timeouts());
        if awaits_groups {
            limit = GROUPS_WATCH_TIME;
        }

        let began = clock::now();
        let mut waited_at = began;
        loop {
            time::sleep(POLL_INTERVAL).await;

            let pauses = self.pauses()?;
            if !pauses.writes().has_ended || (awaits_groups && self.librdkafka_waits()) {
                waited_at = clock::now();
            }

            // A slow broker stops no producer, and its ticket comes after a minute.
            let is_over = waited_at.elapsed() >= WORKS_AGAIN_AFTER
                && began.elapsed() >= WATCH_TIME_MIN
                && fault != BrokerFault::ClientDelay;
            if is_over || began.elapsed() >= limit {
                return Ok(pauses);
            }
        }
    }

    fn librdkafka_waits(&self) -> bool {
        self.librdkafka
            .pauses()
            .values()
            .any(|pause| pause.fatal.is_none() && pause.current >= PAUSE_MIN)
    }

    pub(super) fn pauses(&self) -> Result<Pauses, LabError> {
        let java = self.java.stats(self.since_wall_ms)?;
        let mut measured = self.librdkafka.pauses();
        for (activity, pause) in &measured {
            // Kafka aborts a transaction that has timed out, and may fence its producer. The guide
            // says so, and the table shows such a pause as one that has not ended.
            let has_timed_out =
                *activity == Activity::Transactions && pause.longest >= TRANSACTION_TIMEOUT;
            if let Some(error) = &pause.fatal
                && !has_timed_out
                && self.run.row.has_recommended_timeouts()
            {
                return Err(LabError::Usage(format!(
                    "{activity} have had a fatal error with the recommended timeouts: {error}"
                )));
            }
        }

        if !self.run.fault.loses_host() {
            measured.remove(&Activity::Reads);
        }

        let [writes, reads, transactions] =
            [Activity::Writes, Activity::Reads, Activity::Transactions].map(|activity| {
                measured.get(&activity).map(|pause| Pause {
                    ms: millis(pause.longest),
                    has_ended: pause.ended().is_some(),
                })
            });

        Ok(Pauses {
            librdkafka: writes
                .ok_or_else(|| LabError::Usage("no writes are measured".to_owned()))?,
            java: Pause {
                ms: millis(java.gap_max),
                has_ended: java.silent_for < PAUSE_MIN,
            },
            reads,
            transactions,
        })
    }
}
