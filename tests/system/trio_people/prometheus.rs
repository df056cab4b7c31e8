//! A real Prometheus collects the metrics of three real nodes and evaluates the alert rules in
//! `config/monitoring/`.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use tanist_lab::trio::NODE_IDS;

use crate::groups::commit_as;
use crate::missing::missing;
use crate::test_trio::{TestTrio, options};
use crate::testbed::{PATIENCE, VICTIM, until, with_testbed};

/// What the five panels of kafka_exporter's own dashboard (Grafana 7589) need, and then its other
/// metrics of groups. The dashboard shows only the job and the instance that have
/// `kafka_consumergroup_current_offset`.
const KAFKA_EXPORTER_QUERIES: [&str; 11] = [
    "sum by (topic) (rate(kafka_topic_partition_current_offset{topic!=''}[1m])) > 0",
    "sum by (consumergroup, topic) (kafka_consumergroup_lag{topic!='', consumergroup='a \
     \"quoted\" name'}) > 0",
    "sum by (topic) (delta(kafka_topic_partition_current_offset{topic!=''}[5m])) > 0",
    "delta(kafka_consumergroup_current_offset{topic!='', consumergroup!='', partition='0'}[5m])",
    "kafka_topic_partitions{topic!=''}",
    "count(count by (job, instance) ({__name__=~'kafka_.+'})) == 1",
    "kafka_consumergroup_lag_sum{topic!='', consumergroup!=''} > 0",
    "kafka_consumergroup_current_offset_sum{topic!='', consumergroup!=''}",
    "kafka_consumergroup_members{consumergroup!=''}",
    "kafka_topic_partition_current_offset - kafka_topic_partition_oldest_offset > 0",
    "tanist_consumergroup_lag_seconds{consumergroup!=''}",
];

struct Prometheus {
    process: Child,
    address: String,
}

impl Prometheus {
    fn start(nodes: &TestTrio) -> Result<Self, std::io::Error> {
        let folder = nodes.trio.folder().join("prometheus");
        std::fs::create_dir_all(&folder)?;
        let targets: Vec<String> = NODE_IDS
            .iter()
            .map(|id| format!("\"{}\"", nodes.trio.http_address(*id).unwrap()))
            .collect();
        let rules =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../config/monitoring/tanist-rules.yml");
        let config = format!(
            "global: {{ scrape_interval: 1s, evaluation_interval: 1s }}\n\
             rule_files: [{rules:?}]\n\
             scrape_configs: [{{ job_name: tanist, static_configs: [{{ targets: [{}], labels: {{ \
             cluster: lab }} }}] }}]\n",
            targets.join(", ")
        );

        let file = folder.join("prometheus.yml");
        std::fs::write(&file, config)?;
        let address = std::net::TcpListener::bind("127.0.0.1:0")?
            .local_addr()?
            .to_string();
        let process = Command::new("prometheus")
            .arg(format!("--config.file={}", file.display()))
            .arg(format!(
                "--storage.tsdb.path={}",
                folder.join("data").display()
            ))
            .arg(format!("--web.listen-address={address}"))
            .stderr(Stdio::null())
            .spawn()?;

        Ok(Self { process, address })
    }

    /// Waits until the expression has a result.
    async fn until(&self, expression: &str) {
        let url = format!("http://{}/api/v1/query", self.address);
        let url = reqwest::Url::parse_with_params(&url, [("query", expression)]).unwrap();
        until(expression, PATIENCE, async || {
            let response: Value = serde_json::from_str(&get(url.as_str()).await?.1).ok()?;
            assert_ne!(response["status"], "error", "{expression}: {response}");
            response["data"]["result"]
                .as_array()
                .filter(|result| !result.is_empty())
                .map(|_| ())
        })
        .await;
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        // Ignore errors, because the process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns the queries of the dashboard in `config/monitoring/`.
fn dashboard_queries() -> Vec<String> {
    let dashboard: Value = serde_json::from_str(include_str!(
        "../../../config/monitoring/tanist-dashboard.json"
    ))
    .unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels
        .filter_map(|panel| panel["targets"].as_array())
        .flatten();
    let query = |target: &Value| target["expr"].as_str().unwrap().replace("$cluster", "lab");
    targets
        .map(|target| query(target).replace("$__rate_interval", "1m"))
        .collect()
}

/// Returns the status and the body, or `None` if nothing responds.
async fn get(url: &str) -> Option<(u16, String)> {
    let response = reqwest::get(url).await.ok()?;
    Some((response.status().as_u16(), response.text().await.ok()?))
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Kafka and Prometheus")]
fn prometheus_collects_metrics_and_evaluates_the_alert_rules() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        commit_as("a \"quoted\" name", &testbed.cluster, &topic.name).await;
        let nodes = TestTrio::open(
            testbed,
            options("auto").with_setting("metrics.topics", "\"kafka_exporter\""),
        )
        .await;
        let (leader, follower) = nodes.await_ready().await;
        let page =
            |id: u8, page: &str| format!("http://{}/{page}", nodes.trio.http_address(id).unwrap());

        for id in NODE_IDS {
            until("a ready node", PATIENCE, async || {
                get(&page(id, "readyz"))
                    .await
                    .filter(|(status, _)| *status == 200)
            })
            .await;
        }

        let prometheus = match Prometheus::start(&nodes) {
            Ok(prometheus) => prometheus,
            Err(error) => {
                missing(&format!("prometheus: {error}"));
            }
        };

        prometheus.until("count(tanist_partitions > 0) == 3").await;
        prometheus
            .until("min(tanist_controller_reachable) == 1 and min(tanist_quorum_nodes) == 3")
            .await;
        for query in KAFKA_EXPORTER_QUERIES {
            prometheus.until(query).await;
        }

        testbed.kill_victim();
        prometheus
            .until(&format!(
                "max(tanist_broker_votes_failed{{broker=\"{}\"}}) > 1",
                VICTIM.0
            ))
            .await;
        prometheus
            .until(
                "max(tanist_leader_changes_total) > 0 and max(tanist_failover_seconds_count) > 0",
            )
            .await;

        prometheus
            .until("ALERTS{alertname=\"KafkaPartitionsUnderReplicated\", cluster=\"lab\"}")
            .await;
        for query in dashboard_queries() {
            prometheus.until(&query).await;
        }

        // Without a majority, a node works but is not ready.
        for id in NODE_IDS.into_iter().filter(|id| *id != follower) {
            nodes.trio.kill_node(id).unwrap();
        }

        let reason = until("a node that is not ready", PATIENCE, async || {
            get(&page(follower, "readyz"))
                .await
                .filter(|(status, _)| *status == 503)
        });
        assert!(
            reason.await.1.contains("Tanist has no trio leader"),
            "n{leader} is dead"
        );

        assert_eq!(
            get(&page(follower, "livez")).await,
            Some((200, "live\n".to_owned()))
        );
        prometheus.until("max(tanist_quorum_nodes) == 1").await;
    });
}
