//! The text of `/metrics`: what this node knows about the cluster and about Tanist, for Prometheus.
//!
//! Each scrape writes the current values, so a broker that was removed leaves no old series behind.

mod kafka_exporter;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeLabelSet, prometheus_text, text,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use strum::VariantArray;

use tanist_model::answer::replication::BrokerReplicasView;
use tanist_model::answer::status::{IncidentState, PlanState, StatusView};
use tanist_model::basics::ids::{BrokerId, RecordIndex};
use tanist_model::failover::decision::Inaction;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::observation::LogDirState;
use tanist_model::kafka::authentication::AuthenticationProblems;
use tanist_model::settings::mode::Mode;
use tanist_monitor::groups::GroupReport;
use tanist_monitor::{BUCKETS, ClusterMetrics, DurationCounts, ReplicationMetrics, TopicMetrics};

/// A node counts as responding if its last report is at most this old. Each node sends a report
/// every 250 ms.
const NODE_SILENCE_MAX: Duration = Duration::from_secs(2);

/// The exposition format of `/metrics`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextFormat {
    /// Version 0.0.4, which every client understands.
    Prometheus,
    OpenMetrics,
}

impl TextFormat {
    /// Chooses the format by the `Accept` header of the request.
    pub fn accepted_by(header: &str) -> Self {
        if header.contains("application/openmetrics-text") {
            Self::OpenMetrics
        } else {
            Self::Prometheus
        }
    }

    /// Returns the value of the HTTP header `Content-Type`.
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Prometheus => prometheus_text::CONTENT_TYPE,
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// Everything that one scrape shows.
#[derive(Debug)]
pub struct Metrics {
    pub status: Arc<StatusView>,
    pub cluster: ClusterMetrics,
    pub authentication: AuthenticationProblems,
    /// This node's version of Tanist.
    pub version: &'static str,
    pub dropped_log_lines: u64,
    /// The number of requests sent to Kafka, by their names in Kafka's protocol.
    pub kafka_requests: BTreeMap<String, u64>,
    pub kafka_response_bytes: BTreeMap<String, u64>,
    /// The last record in this node's audit log. `None` until that is open.
    pub stored_record: Option<RecordIndex>,
    /// The size of this node's audit log on the disk. `None` until that is open.
    pub store_bytes: Option<u64>,
    /// The number of reviews with each outcome. Empty without a language model.
    pub reviews: Vec<(&'static str, u64)>,
    /// `None` if this node does not show metrics of single topics.
    pub topics: Option<TopicMetrics>,
    /// Shown only together with `topics`.
    pub groups: Option<Arc<GroupReport>>,
    /// The host and the port of each broker.
    pub addresses: BTreeMap<BrokerId, (String, u16)>,
}

impl Metrics {
    /// Returns the whole text of `/metrics`.
    pub fn encode(self, format: TextFormat) -> Result<String, fmt::Error> {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self));
        let mut page = String::new();
        match format {
            TextFormat::Prometheus => prometheus_text::encode(&mut page, &registry)?,
            TextFormat::OpenMetrics => text::encode(&mut page, &registry)?,
        }
        Ok(page)
    }
}

impl Collector for Metrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut page = MetricsWriter(encoder);
        if let Some(replication) = &self.cluster.replication {
            write_partitions(&mut page, replication)?;
            write_brokers(&mut page, replication, self)?;
            write_log_dirs(&mut page, replication)?;
            if let Some(topics) = &self.topics {
                kafka_exporter::write(&mut page, topics, &self.addresses)?;
                if let Some(groups) = &self.groups {
                    kafka_exporter::write_groups(&mut page, topics, groups)?;
                }
            }
        }

        write_changes(&mut page, &self.cluster)?;
        write_authentication(&mut page, &self.authentication)?;
        write_kafka_traffic(&mut page, self)?;
        write_process(&mut page, self)?;
        if let Some(index) = self.stored_record {
            page.number(
                "tanist_audit_stored_record",
                "Number of the last record that this node has stored in its audit log",
                i64::try_from(index.0).unwrap_or(i64::MAX),
            )?;
        }
        if let Some(bytes) = self.store_bytes {
            page.number(
                "tanist_audit_store_bytes",
                "Size of this node's audit log on the disk",
                i64::try_from(bytes).unwrap_or(i64::MAX),
            )?;
        }
        page.counter(
            "tanist_llm_reviews",
            "Reviews that this node has asked the language model for: approved, doubted or failed",
            self.reviews
                .iter()
                .map(|(outcome, count)| ([("outcome", (*outcome).to_owned())], *count)),
        )?;
        write_tanist(&mut page, &self.cluster, &self.status)
    }
}

fn write_kafka_traffic(page: &mut MetricsWriter<'_>, metrics: &Metrics) -> fmt::Result {
    let by_api = |(api, count): (&String, &u64)| ([("api", api.clone())], *count);
    page.counter(
        "tanist_kafka_requests",
        "Requests that this node has sent to brokers",
        metrics.kafka_requests.iter().map(by_api),
    )?;
    page.counter(
        "tanist_kafka_response_bytes",
        "Size of the responses that this node has read from brokers",
        metrics.kafka_response_bytes.iter().map(by_api),
    )
}

fn write_partitions(page: &mut MetricsWriter<'_>, replication: &ReplicationMetrics) -> fmt::Result {
    let counts = &replication.partitions;
    page.number("tanist_partitions", "All partitions", counts.partitions)?;
    page.number(
        "tanist_partitions_offline",
        "Partitions without a leader",
        counts.offline,
    )?;
    page.number(
        "tanist_partitions_under_min_isr",
        "Partitions that refuse acks=all writes, because too few replicas are in sync",
        counts.under_min_isr,
    )?;

    page.number(
        "tanist_partitions_at_min_isr",
        "Partitions that refuse acks=all writes if one more in-sync replica is lost",
        counts.at_min_isr,
    )?;
    page.number(
        "tanist_partitions_under_replicated",
        "Partitions with a replica that is not in sync, except those that are being reassigned",
        counts.under_replicated,
    )?;

    page.number(
        "tanist_partitions_reassigning",
        "Partitions that are being reassigned",
        counts.reassigning,
    )?;
    page.number(
        "tanist_partitions_in_one_rack",
        "Partitions whose replicas are all in the same rack, although there are several racks",
        replication.in_one_rack,
    )?;

    page.number(
        "tanist_partitions_off_preferred_leader",
        "Partitions that are not led by the first broker of their replica list",
        replication.off_preferred_leader,
    )?;
    page.number(
        "tanist_partitions_below_policy",
        "Partitions with fewer replicas than the setting risks.replicas_min",
        replication.below_policy,
    )?;

    page.number(
        "tanist_reassignment_idle_seconds",
        "How long the slowest reassignment has made no progress",
        replication.reassignment_idle.as_secs_f64(),
    )?;
    page.number(
        "tanist_replication_throttles",
        "Topics with a replication throttle",
        replication.throttled_topics,
    )
}

fn write_brokers(
    page: &mut MetricsWriter<'_>,
    replication: &ReplicationMetrics,
    metrics: &Metrics,
) -> fmt::Result {
    let brokers = &replication.brokers;
    let status = &metrics.status;
    let info = brokers.iter().map(|broker| {
        let rack = broker
            .rack
            .as_ref()
            .map(|rack| rack.0.clone())
            .unwrap_or_default();
        let host = metrics
            .addresses
            .get(&broker.id)
            .map(|(host, _)| host.clone())
            .unwrap_or_default();

        (
            [
                ("broker", broker.id.0.to_string()),
                ("rack", rack),
                ("host", host),
            ],
            1_u32,
        )
    });

    page.gauge(
        "tanist_broker_info",
        "Always 1. Joins the rack and the host to other metrics",
        info,
    )?;
    let mut each = |name, help, value: &dyn Fn(&BrokerReplicasView) -> Option<u64>| {
        page.gauge(
            name,
            help,
            brokers
                .iter()
                .filter_map(|broker| Some((broker_label(broker.id), value(broker)?))),
        )
    };

    each(
        "tanist_broker_fenced",
        "Whether Kafka has taken the broker out of service",
        &|broker| Some(broker.state.is_out_of_service().into()),
    )?;
    each(
        "tanist_broker_votes_failed",
        "Number of Tanist nodes that cannot reach the broker",
        &|broker| {
            let view = status.brokers.iter().find(|view| view.id == broker.id)?;
            let failed = view
                .observations
                .values()
                .filter(|seen| seen.reachability.is_unreachable());
            u64::try_from(failed.count()).ok()
        },
    )?;

    each(
        "tanist_broker_leaders",
        "Partitions that the broker leads",
        &|broker| Some(broker.partitions_led.into()),
    )?;
    each(
        "tanist_broker_replicas",
        "Replicas on the broker",
        &|broker| Some(broker.replicas.into()),
    )?;

    each(
        "tanist_broker_replicas_out_of_sync",
        "Replicas on the broker that are not in the ISR",
        &|broker| Some(broker.replicas_out_of_sync.into()),
    )?;
    each(
        "tanist_broker_lag_records",
        "How many records the broker's slowest replica is behind its leader",
        &|broker| Some(broker.lag?.records),
    )?;

    let lag_times = brokers
        .iter()
        .filter_map(|broker| Some((broker_label(broker.id), broker.lag?.time.as_secs_f64())));
    page.gauge(
        "tanist_broker_lag_seconds",
        "How long the broker's slowest replica is behind its leader",
        lag_times,
    )?;
    let metadata_lags = replication
        .metadata_lags
        .iter()
        .map(|(id, lag)| (broker_label(*id), lag.as_secs_f64()));

    page.gauge(
        "tanist_broker_metadata_lag_seconds",
        "How long the broker has been behind in Kafka's metadata log",
        metadata_lags,
    )
}

fn write_log_dirs(page: &mut MetricsWriter<'_>, replication: &ReplicationMetrics) -> fmt::Result {
    let mut each = |name, help, value: fn(&LogDirState) -> Option<u64>| {
        let labels = |broker: &BrokerId, dir: &LogDirState| {
            [("broker", broker.0.to_string()), ("dir", dir.path.clone())]
        };
        let values = replication.log_dirs.iter();
        page.gauge(
            name,
            help,
            values.filter_map(|(broker, dir)| Some((labels(broker, dir), value(dir)?))),
        )
    };

    each(
        "tanist_log_dir_used_bytes",
        "Used space of the volume that the log directory is on",
        |dir| {
            dir.volume_bytes
                .map(|(total, free)| total.saturating_sub(free))
        },
    )?;
    each(
        "tanist_log_dir_size_bytes",
        "Size of the volume that the log directory is on",
        |dir| dir.volume_bytes.map(|(total, _)| total),
    )?;

    each(
        "tanist_log_dir_offline",
        "Whether Kafka has given up the log directory after an error",
        |dir| Some(dir.offline.into()),
    )
}

fn write_changes(page: &mut MetricsWriter<'_>, cluster: &ClusterMetrics) -> fmt::Result {
    let changes = &cluster.changes;
    page.counter(
        "tanist_leader_changes",
        "How often a partition has got a new leader",
        [(NO_LABELS, changes.leader_changes)],
    )?;
    page.counter(
        "tanist_unclean_elections",
        "How often a replica that was not in sync has become leader, so that records may be lost",
        [(NO_LABELS, changes.unclean_elections)],
    )?;

    let brokers = cluster
        .replication
        .iter()
        .flat_map(|replication| &replication.brokers);
    let shrinks = brokers.clone().map(|broker| {
        (
            broker_label(broker.id),
            changes
                .isr_shrinks
                .get(&broker.id)
                .copied()
                .unwrap_or_default(),
        )
    });

    page.counter(
        "tanist_isr_shrinks",
        "How often the broker has left ISRs after it was in all of them. A restart counts once",
        shrinks,
    )?;
    let response_times = brokers.filter_map(|broker| {
        Some((
            broker_label(broker.id),
            cluster.response_times.get(&broker.id)?,
        ))
    });

    page.histogram(
        "tanist_broker_response_seconds",
        "Response time of the broker to this node's pings",
        response_times,
    )
}

fn write_process(page: &mut MetricsWriter<'_>, metrics: &Metrics) -> fmt::Result {
    let status = &metrics.status;
    page.gauge(
        "tanist_build_info",
        "Always 1. The label is this node's version of Tanist",
        [([("version", metrics.version)], 1_u32)],
    )?;
    page.gauge(
        "tanist_mode",
        "1 for the current mode, 0 for the others",
        [Mode::Observe, Mode::Approve, Mode::Auto]
            .map(|mode| ([("mode", mode.name())], u32::from(mode == status.mode))),
    )?;

    page.number(
        "tanist_raft_has_leader",
        "Whether this node knows a trio leader",
        u32::from(status.trio_leader.is_some()),
    )?;
    page.number(
        "tanist_raft_is_leader",
        "Whether this node leads the trio",
        u32::from(status.trio_leader == Some(status.node)),
    )?;
    page.number(
        "tanist_raft_term",
        "The Raft term, which grows with each election",
        status.term.0,
    )?;

    page.counter(
        "tanist_log_lines_dropped",
        "Lines of this node's log that are lost, because standard error was blocked or failed",
        [(NO_LABELS, metrics.dropped_log_lines)],
    )
}

fn write_authentication(
    page: &mut MetricsWriter<'_>,
    authentication: &AuthenticationProblems,
) -> fmt::Result {
    page.number(
        "tanist_authentication_failures",
        "Reasons why this node cannot authenticate to brokers. tanist status explains them",
        authentication.failures.len(),
    )?;
    page.number(
        "tanist_certificates_expiring",
        "Certificates that this node needs for its connections, and that expire soon. tanist \
         risks names them",
        authentication.expiring_certificates.len(),
    )
}

fn write_tanist(
    page: &mut MetricsWriter<'_>,
    cluster: &ClusterMetrics,
    status: &StatusView,
) -> fmt::Result {
    let reaches_controller = cluster
        .reaches_controller
        .map(|reaches| (NO_LABELS, u32::from(reaches)));
    page.gauge(
        "tanist_controller_reachable",
        "Whether the active controller responds to requests that brokers forward",
        reaches_controller,
    )?;
    page.gauge(
        "tanist_controller_voters_behind",
        "Controllers that do not follow the active one",
        cluster.controllers_behind.map(|behind| (NO_LABELS, behind)),
    )?;

    let responds =
        |heard_ago: Option<Duration>| heard_ago.is_some_and(|ago| ago <= NODE_SILENCE_MAX);
    page.number(
        "tanist_quorum_nodes",
        "Tanist nodes that this node hears from, including itself",
        status
            .nodes
            .iter()
            .filter(|node| responds(node.heard_ago))
            .count(),
    )?;

    page.number(
        "tanist_paused",
        "Whether Tanist is paused",
        u32::from(status.paused.is_some()),
    )?;
    page.gauge(
        "tanist_observation_age_seconds",
        "Age of the data that this node has about the cluster",
        [
            ([("source", "metadata")], cluster.metadata_age.as_secs_f64()),
            (
                [("source", "partitions")],
                cluster.partitions_age.as_secs_f64(),
            ),
        ],
    )?;

    let mut findings: BTreeMap<FindingKind, u32> = FindingKind::VARIANTS
        .iter()
        .map(|kind| (*kind, 0))
        .collect();
    status
        .incidents
        .iter()
        .for_each(|incident| *findings.entry(incident.kind).or_default() += 1);
    let findings = findings
        .into_iter()
        .map(|(kind, count)| ([("kind", kind.name())], count));
    page.gauge("tanist_findings", "Open findings about brokers", findings)?;

    let count = |wanted: fn(&PlanState) -> bool| {
        status
            .plans
            .iter()
            .filter(|plan| wanted(&plan.state))
            .count()
    };
    let is_held = |state: &Option<IncidentState>| {
        matches!(state, Some(IncidentState::NoAction(Inaction::Held(_))))
    };

    let plans = [
        (
            "waiting",
            count(|state| matches!(state, PlanState::PendingApproval { .. })),
        ),
        (
            "held",
            status
                .incidents
                .iter()
                .filter(|incident| is_held(&incident.state))
                .count(),
        ),
        (
            "running",
            count(|state| matches!(state, PlanState::InFlight)),
        ),
    ];

    page.gauge(
        "tanist_plans",
        "Plans for open incidents: waiting for approval, held back by Tanist's checks, or running",
        plans.map(|(state, count)| ([("state", state)], count)),
    )?;
    page.counter(
        "tanist_write_outage_seconds",
        "Time in which any partition took no acks=all writes. An outage counts in full \
         when it ends",
        [(NO_LABELS, cluster.write_outages.as_secs_f64())],
    )?;

    let phases = cluster
        .failover_times
        .iter()
        .map(|(phase, times)| ([("phase", <&str>::from(phase))], times));

    page.histogram(
        "tanist_failover_seconds",
        "Duration of each phase of a failover",
        phases,
    )
}

type NoLabels = [(&'static str, &'static str); 0];

const NO_LABELS: NoLabels = [];

fn broker_label(broker: BrokerId) -> [(&'static str, i32); 1] {
    [("broker", broker.0)]
}

/// Writes metrics. A metric without values is left out.
struct MetricsWriter<'a>(DescriptorEncoder<'a>);

impl MetricsWriter<'_> {
    fn number(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue) -> fmt::Result {
        self.gauge(name, help, [(NO_LABELS, value)])
    }

    fn gauge<L: EncodeLabelSet, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        values: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        let mut values = values.into_iter().peekable();
        if values.peek().is_none() {
            return Ok(());
        }
        let mut metric = self
            .0
            .encode_descriptor(name, help, None, MetricType::Gauge)?;
        values.try_for_each(|(labels, value)| metric.encode_family(&labels)?.encode_gauge(&value))
    }

    /// Writes a counter. The encoder adds `_total` to the name.
    fn counter<L: EncodeLabelSet, V: EncodeCounterValue>(
        &mut self,
        name: &str,
        help: &str,
        values: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        let mut values = values.into_iter().peekable();
        if values.peek().is_none() {
            return Ok(());
        }
        let mut metric = self
            .0
            .encode_descriptor(name, help, None, MetricType::Counter)?;
        values.try_for_each(|(labels, value)| {
            metric
                .encode_family(&labels)?
                .encode_counter::<NoLabels, V, f64>(&value, None)
        })
    }

    fn histogram<'v, L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        values: impl IntoIterator<Item = (L, &'v DurationCounts)>,
    ) -> fmt::Result {
        let mut values = values.into_iter().peekable();
        if values.peek().is_none() {
            return Ok(());
        }

        let mut metric = self
            .0
            .encode_descriptor(name, help, None, MetricType::Histogram)?;
        values.try_for_each(|(labels, times)| {
            let below = times.buckets.iter().sum::<u64>();
            let ends = BUCKETS
                .iter()
                .map(Duration::as_secs_f64)
                .chain([f64::INFINITY]);
            let counts = times
                .buckets
                .iter()
                .copied()
                .chain([times.count.saturating_sub(below)]);

            let buckets: Vec<(f64, u64)> = ends.zip(counts).collect();
            let sum = times.sum.as_secs_f64();
            metric.encode_family(&labels)?.encode_histogram::<NoLabels>(
                sum,
                times.count,
                &buckets,
                None,
            )
        })
    }
}

#[cfg(test)]
mod tests;
