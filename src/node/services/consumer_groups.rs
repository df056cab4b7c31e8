//! Watches the consumer groups while this node is the trio leader. If all three nodes did, the
//! brokers would have three times the work.
//!
//! This has its own thread with a low priority, so that thousands of groups do not delay a
//! failover. Other tasks only read its last report.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};

use crate::config::Settings;
use crate::config::sections::TopicMetricNames;
use tanist_controller::event::GroupSummary;
use tanist_kafka_client::wire::Options;
use tanist_kafka_client::{GroupReader, TcpNetwork};
use tanist_kafka_operations::Client;
use tanist_model::basics::node_role::NodeRole;
use tanist_monitor::SharedMonitor;
use tanist_monitor::groups::{GroupContext, GroupMonitor, GroupReport};
use tanist_platform::clock;
use tanist_platform::thread_priority::lower_priority;

/// The shortest pause between two readings of the consumer groups. Consumers commit every 5 s by
/// default, so more frequent readings would show little that is new.
const PAUSE_MIN: Duration = Duration::from_secs(10);

/// The pause after a reading is at least this many times as long as a broker has worked on it. So
/// the groups occupy one thread of a broker for at most a twentieth of the time.
const PAUSE_FACTOR: u32 = 20;

/// The longest pause between two readings of the consumer groups. Even if a broker is very slow,
/// people need updates.
const PAUSE_MAX: Duration = Duration::from_mins(5);

const METADATA_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The limit of steps in the search for a record's age. A search needs about eight queries to
/// Kafka, unless the timestamps are out of order.
const SEARCH_STEPS_MAX: usize = 12;

/// The last report about the consumer groups. `None` before the first one, and while another node
/// is the trio leader.
pub(crate) type GroupReports = watch::Receiver<Option<Arc<GroupReport>>>;

struct GroupWatch {
    client: Arc<Client<TcpNetwork>>,
    connect: Options,
    monitor: SharedMonitor,
    ignored: BTreeSet<String>,
    /// Whether to read the offsets of partitions without consumers too. The metrics of
    /// kafka_exporter need their oldest offsets.
    reads_all_partitions: bool,
    reports: watch::Sender<Option<Arc<GroupReport>>>,
    summaries: mpsc::Sender<GroupSummary>,
}

/// Starts the thread, which ends with the sender of `role`. Returns its reports, and their summaries
/// for the controller.
pub(crate) fn watch_groups(
    settings: &Settings,
    client: Arc<Client<TcpNetwork>>,
    connect: Options,
    monitor: SharedMonitor,
    role: watch::Receiver<NodeRole>,
) -> io::Result<(GroupReports, mpsc::Receiver<GroupSummary>)> {
    let (reports, reported) = watch::channel(None);
    let (summaries, summarized) = mpsc::channel(1);
    let ignored = settings.alerts.ignored_groups.clone();
    let reads_all_partitions = settings.metrics.topics == TopicMetricNames::KafkaExporter;
    let watch = GroupWatch {
        client,
        connect,
        monitor,
        ignored,
        reads_all_partitions,
        reports,
        summaries,
    };

    std::thread::Builder::new()
        .name("groups".to_owned())
        .spawn(move || {
            lower_priority();
            match tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
            {
                Ok(runtime) => runtime.block_on(watch.run(role)),
                Err(error) => {
                    tracing::error!(%error, "cannot watch the consumer groups; restart this node")
                }
            }
        })?;

    Ok((reported, summarized))
}

impl GroupWatch {
    async fn run(self, mut role: watch::Receiver<NodeRole>) {
        let leads = |role: &NodeRole| matches!(role, NodeRole::Leader(_));
        while role.wait_for(leads).await.is_ok() {
            tokio::select! {
                () = self.read_regularly() => {}
                _ = role.wait_for(|role| !leads(role)) => {}
            }
            self.reports.send_replace(None);
            if self.summaries.send(GroupSummary::default()).await.is_err() {
                return;
            }
        }
    }

    async fn read_regularly(&self) {
        let mut reader = GroupReader::new(Arc::clone(&self.client), &self.connect);
        let mut groups = GroupMonitor::default();
        loop {
            let Some(context) = self.monitor.with(|monitor| monitor.group_context()) else {
                tokio::time::sleep(METADATA_CHECK_INTERVAL).await;
                continue;
            };

            let report = Arc::new(self.read(&mut reader, &mut groups, &context).await);
            let pause = report
                .all
                .cost
                .busiest_broker
                .saturating_mul(PAUSE_FACTOR)
                .clamp(PAUSE_MIN, PAUSE_MAX);
            let summary = GroupSummary {
                alerts: report.alerts(&self.ignored),
                topics: Arc::new(report.topics_by_group()),
            };
            self.reports.send_replace(Some(Arc::clone(&report)));

            // Sending fails only while the node stops.
            let _ = self.summaries.send(summary).await;
            // In a large cluster, the pause between readings can be long. Add the same reading to
            // the trends repeatedly during the pause, so that the charts have no gaps.
            let parts = u32::try_from(pause.as_secs() / PAUSE_MIN.as_secs()).unwrap_or(1);
            for _ in 0..parts {
                self.monitor.with(|monitor| {
                    monitor
                        .trends
                        .note_groups(&report.all.groups, clock::wall_ms())
                });
                tokio::time::sleep(pause / parts).await;
            }
        }
    }

    async fn read(
        &self,
        reader: &mut GroupReader,
        groups: &mut GroupMonitor,
        context: &GroupContext,
    ) -> GroupReport {
        let metadata = &context.metadata;
        let more = self
            .reads_all_partitions
            .then(|| metadata.partitions.keys().copied());
        let reading = reader.read(metadata, more.into_iter().flatten()).await;
        let mut questions = groups.note_logs(&reading, context);
        for _ in 0..SEARCH_STEPS_MAX {
            if questions.is_empty() {
                break;
            }
            questions = groups.note_past(&reader.look_up_times(metadata, questions).await);
        }

        // Reading the groups takes time, and the brokers have responded to more pings meanwhile. So
        // use the monitor's newest view of them.
        let newest = self.monitor.with(|monitor| monitor.group_context());
        groups.report(reading, newest.as_ref().unwrap_or(context), reader.cost())
    }
}
