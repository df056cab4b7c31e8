//! One run of `bench-node`: watches a trio next to a cluster with many partitions while nothing
//! happens.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time;

use super::measurement::{NodeMeasurement, NodeUsage, RequestStats, TrioRole};
use super::usage::{cpu_time, memory};
use crate::admin::TopicPlan;
use crate::bench::environment::{BenchEnvironment, WARM_UP_TIMEOUT, millis};
use crate::cluster::Cluster;
use crate::options::ClusterOptions;
use crate::trio::{NODE_IDS, Trio};
use crate::{BrokerId, LabError, Listener, NodeId};
use tanist::adapters::clock;

/// A cluster with thousands of partitions has many topics, and Tanist keeps their names and
/// settings in memory.
const TOPIC_PARTITIONS: usize = 100;
/// Long enough for each probe to run once, so that the start of the trio is not measured.
const SETTLE_TIME: Duration = Duration::from_secs(35);
/// Interval in which the highest number of requests is counted.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PlannedRun {
    pub(super) partitions: u32,
    pub(super) run: u32,
}

impl PlannedRun {
    pub(super) fn key(&self, kafka: &str) -> String {
        let Self { partitions, run } = self;
        format!("{kafka} x{partitions} #{run}")
    }

    pub(super) async fn measure(
        self,
        environment: &BenchEnvironment,
    ) -> Result<NodeMeasurement, LabError> {
        let conditions = environment.conditions(true);
        let cluster = Cluster::start(ClusterOptions {
            kafka: environment.kafka.clone(),
            ..ClusterOptions::default()
        })
        .await?;
        for plan in topic_plans(self.partitions, &cluster.brokers()) {
            cluster.create_topic(&plan).await?;
        }

        let trio = Trio::start(
            &cluster,
            &cluster.folder().join("trio"),
            environment.trio_options(),
        )
        .await?;
        trio.await_leader(WARM_UP_TIMEOUT).await?;
        trio.await_ready(cluster.brokers().len(), WARM_UP_TIMEOUT)
            .await?;
        time::sleep(SETTLE_TIME).await;
        let leader = trio.await_leader(WARM_UP_TIMEOUT).await?;
        let (watched, mut nodes) = watch_nodes(&cluster, &trio, environment.watch_time).await?;

        // A node that leads before and after the run has led all the time, because nothing happens
        // during the run.
        let leader_at_end = trio.await_leader(WARM_UP_TIMEOUT).await?;
        for node in nodes
            .iter_mut()
            .filter(|node| node.id == leader && leader == leader_at_end)
        {
            node.trio_role = TrioRole::Leader;
        }

        Ok(NodeMeasurement {
            key: self.key(&environment.kafka),
            conditions,
            partitions: self.partitions,
            run: self.run,
            watched_ms: millis(watched),
            nodes,
        })
    }
}

fn topic_plans(partitions: u32, brokers: &[BrokerId]) -> Vec<TopicPlan> {
    let all: Vec<usize> = (0..usize::try_from(partitions).unwrap_or(usize::MAX)).collect();
    let replicas = |number: &usize| {
        let first = number.checked_rem(brokers.len()).unwrap_or(0);
        brokers
            .iter()
            .copied()
            .cycle()
            .skip(first)
            .take(brokers.len().min(3))
            .collect()
    };

    let topic = |(number, numbers): (usize, &[usize])| TopicPlan {
        name: format!("many-{number}"),
        replicas: numbers.iter().map(replicas).collect(),
        settings: Vec::new(),
    };
    all.chunks(TOPIC_PARTITIONS)
        .enumerate()
        .map(topic)
        .collect()
}

/// Requests so far, by node and broker.
type RequestCounts = BTreeMap<(u8, BrokerId), u64>;

async fn watch_nodes(
    cluster: &Cluster,
    trio: &Trio,
    watch: Duration,
) -> Result<(Duration, Vec<NodeUsage>), LabError> {
    let pids: BTreeMap<u8, u32> = NODE_IDS
        .into_iter()
        .filter_map(|id| Some((id, trio.pid(id)?)))
        .collect();
    let times = || {
        pids.iter()
            .map(|(id, pid)| Ok((*id, cpu_time(*pid)?)))
            .collect::<Result<BTreeMap<_, _>, LabError>>()
    };

    let began = clock::now();
    let first = request_counts(cluster);
    let cpu_before = times()?;
    let mut last = first.clone();
    let mut most = RequestCounts::new();
    let mut due = began + SAMPLE_INTERVAL;
    while due <= began + watch {
        time::sleep_until(due.into()).await;
        let now = request_counts(cluster);
        for (target, count) in &now {
            let new_requests = count.saturating_sub(last.get(target).copied().unwrap_or_default());
            let peak = most.entry(*target).or_default();
            *peak = new_requests.max(*peak);
        }
        last = now;
        due += SAMPLE_INTERVAL;
    }

    let watched = began.elapsed();
    let cpu_after = times()?;
    let mut nodes = Vec::new();
    for (id, pid) in &pids {
        let requests = last
            .iter()
            .filter(|((node, _), _)| node == id)
            .map(|(target, count)| RequestStats {
                target: target.1.to_string(),
                total: count.saturating_sub(first.get(target).copied().unwrap_or_default()),
                max_per_s: most.get(target).copied().unwrap_or_default(),
            });
        let cpu = |times: &BTreeMap<u8, Duration>| times.get(id).copied().unwrap_or_default();

        nodes.push(NodeUsage {
            id: *id,
            trio_role: TrioRole::Follower,
            memory: memory(*pid)?,
            cpu_ms: millis(cpu(&cpu_after).saturating_sub(cpu(&cpu_before))),
            requests: requests.collect(),
        });
    }

    Ok((watched, nodes))
}

fn request_counts(cluster: &Cluster) -> RequestCounts {
    let mut counts = RequestCounts::new();
    for node in NODE_IDS {
        let id = NodeId(node.into());
        for broker in cluster.brokers() {
            let requests = cluster.broker_request_count(broker, Listener::Tanist(id));
            counts.extend(requests.map(|count| ((node, broker), count)));
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_spread_over_topics_and_leaders() {
        let plans = topic_plans(250, &[BrokerId(1), BrokerId(2), BrokerId(3)]);
        let sizes: Vec<usize> = plans.iter().map(|plan| plan.replicas.len()).collect();
        assert_eq!(sizes, [100, 100, 50]);
        let leaderships = |broker: i32| {
            plans
                .iter()
                .flat_map(|plan| &plan.replicas)
                .filter(|replicas| replicas[0] == BrokerId(broker))
                .count()
        };

        assert_eq!(
            [leaderships(1), leaderships(2), leaderships(3)],
            [84, 83, 83]
        );
        assert_eq!(
            plans[0].replicas[1],
            [BrokerId(2), BrokerId(3), BrokerId(1)]
        );
    }
}
