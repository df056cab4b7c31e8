//! Responds to the requests to the HTTP port.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::request_handler::RequestHandler;
use crate::config::sections::TopicMetricNames;
use crate::node::recent::Recent;
use crate::server::http::{MonitoringPage, PageUnavailable};
use crate::server::metrics::{Metrics, TextFormat};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::answer::status::StatusView;
use tanist_model::basics::ids::{BrokerId, Person, RequestId};
use tanist_model::failover::snapshot::MissingData;
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_monitor::AnswerSettings;
use tanist_platform::log_queue;

/// How long a monitoring request waits for the node's status. The event loop usually responds
/// within a millisecond.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// An answer is used again for this long, so that frequent requests do not load the node.
const REUSE_FOR: Duration = Duration::from_secs(1);

const NOT_ADMITTED: &str =
    "This node has no data until the other two admit it. `tanist status` says what to do.";

/// Returns the host and the port of each broker.
pub(super) type BrokerAddresses = Box<dyn Fn() -> BTreeMap<BrokerId, (String, u16)> + Send + Sync>;

type MonitoringBody = Result<Bytes, PageUnavailable>;

pub(crate) struct MonitoringPages {
    pub(crate) handler: Arc<RequestHandler>,
    broker_addresses: BrokerAddresses,
    topic_metric_names: TopicMetricNames,
    status: Recent<Result<Arc<StatusView>, PageUnavailable>>,
    prometheus: Recent<MonitoringBody>,
    open_metrics: Recent<MonitoringBody>,
}

impl MonitoringPages {
    pub(crate) fn new(
        handler: Arc<RequestHandler>,
        broker_addresses: BrokerAddresses,
        topic_metric_names: TopicMetricNames,
    ) -> Self {
        let status = Recent::for_duration(REUSE_FOR);
        let prometheus = Recent::for_duration(REUSE_FOR);
        let open_metrics = Recent::for_duration(REUSE_FOR);
        Self {
            handler,
            broker_addresses,
            topic_metric_names,
            status,
            prometheus,
            open_metrics,
        }
    }

    pub(crate) async fn page(&self, page: MonitoringPage) -> MonitoringBody {
        match page {
            MonitoringPage::Live => self.status().await.map(|_| Bytes::from_static(b"live\n")),
            MonitoringPage::Ready => {
                if self.handler.history_reader.awaits_admission().await {
                    return Err(PageUnavailable(NOT_ADMITTED.to_owned()));
                }

                ready(&*self.status().await?).map(|()| Bytes::from_static(b"ready\n"))
            }
            MonitoringPage::Metrics(TextFormat::Prometheus) => {
                self.prometheus
                    .get(self.metrics(TextFormat::Prometheus))
                    .await
            }
            MonitoringPage::Metrics(TextFormat::OpenMetrics) => {
                self.open_metrics
                    .get(self.metrics(TextFormat::OpenMetrics))
                    .await
            }
        }
    }

    async fn status(&self) -> Result<Arc<StatusView>, PageUnavailable> {
        self.status.get(ask_for_status(&self.handler)).await
    }

    async fn metrics(&self, format: TextFormat) -> MonitoringBody {
        let status = self.status().await?;
        let handler = Arc::clone(&self.handler);
        let addresses = (self.broker_addresses)();

        // Only the trio leader shows the metrics of single topics. If all three nodes did,
        // dashboards that sum over the nodes would count each topic three times.
        let shows_topics = self.topic_metric_names == TopicMetricNames::KafkaExporter
            && status.trio_leader == Some(status.node);

        // Build the metrics on another thread. In a large cluster this takes some milliseconds, and
        // must not delay the event loop.
        let text = tokio::task::spawn_blocking(move || {
            let AnswerSettings {
                log_end_offset_age_max,
                replicas_min,
            } = handler.answer_settings;
            let now = handler.clock.now();
            let (cluster, topics) = handler.monitor.with(|monitor| {
                let cluster = monitor.metrics(now, log_end_offset_age_max, replicas_min);
                (
                    cluster,
                    if shows_topics {
                        monitor.topic_metrics()
                    } else {
                        None
                    },
                )
            });

            let authentication = handler.kafka.authentication_problems();
            let groups = handler.groups.borrow().clone();
            let reviews = handler
                .reviewer
                .as_ref()
                .map(|model| model.review_counts())
                .unwrap_or_default();
            let audit = handler.history_reader.report.borrow().clone();
            Metrics {
                stored_record: audit.stored.map(|head| head.index),
                store_bytes: audit.store_bytes,
                status,
                cluster,
                authentication,
                version: env!("CARGO_PKG_VERSION"),
                dropped_log_lines: log_queue::dropped_lines(),
                kafka_requests: handler.kafka.connect.traffic.requests(),
                kafka_response_bytes: handler.kafka.connect.traffic.response_bytes(),
                reviews,
                topics,
                groups,
                addresses,
            }
            .encode(format)
        });

        match text.await {
            Ok(Ok(text)) => Ok(text.into()),
            Ok(Err(_)) | Err(_) => Err(PageUnavailable(
                "The metrics could not be written.".to_owned(),
            )),
        }
    }
}

async fn ask_for_status(handler: &RequestHandler) -> Result<Arc<StatusView>, PageUnavailable> {
    let request = OperatorRequest {
        id: RequestId(0),
        by: Person("monitoring".to_owned()),
        login: None,
        body: RequestBody::Status,
    };
    match tokio::time::timeout(STATUS_TIMEOUT, handler.ask_controller(request)).await {
        Ok(OperatorResponse::Status(status)) => Ok(Arc::from(status)),
        Ok(_) | Err(_) => Err(PageUnavailable(format!(
            "The event loop of this node has not responded for {} s. If this lasts, restart the \
             node.",
            STATUS_TIMEOUT.as_secs()
        ))),
    }
}

/// Decides the response of `/readyz`. An outage of Kafka must not make a node unready, because
/// Kubernetes stops the next pod only while this one is ready. The outage would then block drains
/// of machines, and the upgrade that switches mode `auto` off.
fn ready(status: &StatusView) -> Result<(), PageUnavailable> {
    let unavailable = |reason: &str| Err(PageUnavailable(reason.to_owned()));
    let Some(leader) = status.trio_leader else {
        return unavailable(
            "Tanist has no trio leader: at least two of its three nodes must reach each other.",
        );
    };

    let others = || {
        status
            .nodes
            .iter()
            .filter(|node| node.id != status.node && node.is_heard())
    };
    let has_caught_up = leader == status.node
        || others()
            .find(|node| node.id == leader)
            .and_then(|node| node.last_record)
            .is_some_and(|last| status.audit.index >= last);
    if !has_caught_up {
        return unavailable(
            "This node has not caught up with the audit records of the trio leader.",
        );
    }

    if status.missing.contains(&MissingData::ClusterMetadata)
        && others().any(|node| node.reaches_controller == Some(true))
    {
        return unavailable(
            "This node cannot read Kafka, but another one can. `tanist status` shows the reason.",
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::answer::status::NodeView;
    use tanist_model::basics::ids::{NodeId, RecordIndex};

    /// Returns the status of n1, which has all records of the trio leader n2.
    fn follower() -> StatusView {
        let mut status = StatusView::empty();
        status.node = NodeId(1);
        status.trio_leader = Some(NodeId(2));
        status.audit.index = RecordIndex(9);
        status.nodes = vec![NodeView {
            id: NodeId(2),
            heard_ago: Some(std::time::Duration::ZERO),
            local_health: Some(0),
            reaches_controller: Some(true),
            policy: None,
            last_record: Some(RecordIndex(9)),
            stored_record: None,
            version: None,
        }];
        status
    }

    #[test]
    fn node_that_lacks_records_is_not_ready() {
        let mut status = follower();
        assert!(ready(&status).is_ok());

        status.audit.index = RecordIndex(8);
        assert!(ready(&status).is_err());
    }

    #[test]
    fn blind_node_is_ready_only_if_all_are_blind() {
        let mut status = follower();
        status.missing.insert(MissingData::ClusterMetadata);
        assert!(ready(&status).is_err());

        status.nodes[0].reaches_controller = Some(false);
        assert!(ready(&status).is_ok());
    }
}
