//! Prints the CPU time of `tanist recover`: the plan for 1,000 partitions whose last in-sync
//! replica is gone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use tanist_change_planner::{PlannedWork, plan_change};
use tanist_failover::policy::Policy;
use tanist_model::basics::ids::{BrokerId, LeaderEpoch, Offset};
use tanist_model::change::recovery::{RecoveryScope, SurvivingReplica};
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::observation::{
    Fact, MetadataReading, Observation, ReadScope, ReplicaResponse, SurvivingReplicasReading,
};
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata};
use tanist_observe::readings::Readings;

use super::table::RUNS;
use super::{NOW, ReplicaLayout, cpu_time, metadata};

const LEADERLESS: usize = 1_000;
const GOAL: Duration = Duration::from_secs(5);

const DEAD: BrokerId = BrokerId(1);
const SHORTER: BrokerId = BrokerId(2);
const BEST: BrokerId = BrokerId(3);

pub(super) fn print() -> anyhow::Result<()> {
    for thousands in [1, 200] {
        let took = median_time(&readings(thousands * 1_000))?;
        ensure!(took <= GOAL, "the plan took {took:?}; the goal is {GOAL:?}");
        println!("a recovery among {thousands},000 partitions: {took:.1?}");
    }
    Ok(())
}

fn median_time(readings: &Readings) -> anyhow::Result<Duration> {
    let request = ChangeRequest::Recover {
        scope: RecoveryScope::All,
    };
    let work = PlannedWork::default();
    let policy = Policy::default();

    let mut runs = Vec::new();
    for _ in 0..RUNS {
        let start = cpu_time()?;
        let plan = plan_change(&request, readings, &BTreeMap::new(), &work, &policy)
            .map_err(|why| anyhow!("the recovery was refused: {why:?}"))?;
        runs.push(cpu_time()?.saturating_sub(start));

        let right = plan
            .recoveries()
            .filter(|recovery| recovery.new_leader() == BEST);
        assert_eq!(right.count(), LEADERLESS, "the best replicas must lead");
    }

    runs.sort_unstable();
    runs.get(RUNS / 2).copied().context("nothing was measured")
}

/// Returns what a node knows once it has read the surviving replicas.
fn readings(partitions: i32) -> Readings {
    let mut metadata = metadata(partitions, ReplicaLayout::LeadsAllSameOrder);
    if let Some(dead) = metadata.brokers.get_mut(&DEAD) {
        dead.state = BrokerState::Fenced;
    }
    for (index, partition) in metadata.partitions.values_mut().enumerate() {
        partition.leader_epoch.0 += 1;
        if index < LEADERLESS {
            partition.leader = None;
            partition.isr.clear();
            partition.elr.insert(DEAD);
        } else {
            partition.leader = Some(BEST);
            partition.isr.remove(&DEAD);
        }
    }

    let shorter = surviving_replicas(&metadata, SHORTER, Offset(1_000));
    let best = surviving_replicas(&metadata, BEST, Offset(5_000));
    let reading = Fact::ClusterMetadata(MetadataReading {
        metadata: Arc::new(metadata),
        sources: [SHORTER, BEST].into(),
        sent_at: NOW,
        scope: ReadScope::Cluster,
    });

    let mut readings = Readings::default();
    for fact in [reading, shorter, best] {
        readings.note(&Observation { at: NOW, fact });
    }
    readings
}

fn surviving_replicas(
    metadata: &ClusterMetadata,
    broker: BrokerId,
    log_end_offset: Offset,
) -> Fact {
    let mut replicas = BTreeMap::new();
    for (id, partition) in metadata.partitions.iter().take(LEADERLESS) {
        let replica = SurvivingReplica {
            broker,
            last_epoch: Some(LeaderEpoch(partition.leader_epoch.0 - 1)),
            last_epoch_start: Offset(0),
            log_end_offset,
            high_watermark: log_end_offset,
            open_transactions: Some(Vec::new()),
        };
        replicas.insert(
            *id,
            (partition.leader_epoch, ReplicaResponse::Described(replica)),
        );
    }

    Fact::SurvivingReplicas(SurvivingReplicasReading {
        broker,
        sent_at: NOW,
        replicas: Arc::new(replicas),
    })
}
