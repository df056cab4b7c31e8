//! Measures how long a decision takes: one broker dies, and one core turns reports and readings
//! into a checked plan.
//!
//! The goal is 20 ms for 10,000 partitions with three replicas, and linear growth up to 200,000.
//! There are nine brokers. In the normal case, the dead broker leads a ninth of the partitions. In
//! the two worst cases it leads all of them.
//!
//! The benchmark measures the CPU time of its thread, so that a busy machine does not change the
//! result.

mod moves;
mod recovery;
mod table;
mod trends;
mod what_if;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use tanist_failover::evaluate::evaluate;
use tanist_failover::policy::Policy;
use tanist_model::basics::ids::{
    BrokerId, ControllerEpoch, ControllerId, LeaderEpoch, Listener, NodeId, Offset, PartitionId,
    TopicId,
};
use tanist_model::basics::time::{LogTime, Timestamp};
use tanist_model::failover::decision::Inaction;
use tanist_model::failover::observation::{
    BrokerObservation, Fact, LogEndOffset, MetadataLag, MetadataLagState, MetadataReading,
    Observation, OffsetsReading, QuorumReading, Reachability, ReadScope, Report,
};
use tanist_model::failover::ruling::GuardRuling;
use tanist_model::failover::snapshot::{ActiveConstraints, Snapshot};
use tanist_model::kafka::metadata::{BrokerState, ClusterMetadata, Partition, Registration, Topic};
use tanist_observe::assemble::{SnapshotInputs, assemble};
use tanist_observe::tracker::BrokerTracker;

const BROKERS: i32 = 9;
const NOW: Timestamp = Timestamp(60_000_000);

/// How replicas are assigned to brokers.
#[derive(Clone, Copy)]
enum ReplicaLayout {
    EvenLeaders,
    LeadsAllRotated,
    LeadsAllSameOrder,
}

const LAYOUTS: [(&str, ReplicaLayout); 3] = [
    ("leads a ninth", ReplicaLayout::EvenLeaders),
    (
        "leads all, different replica lists",
        ReplicaLayout::LeadsAllRotated,
    ),
    (
        "leads all, same replica lists",
        ReplicaLayout::LeadsAllSameOrder,
    ),
];

fn metadata(partitions: i32, layout: ReplicaLayout) -> ClusterMetadata {
    let mut metadata = ClusterMetadata::default();
    for broker in 1..=BROKERS {
        metadata.brokers.insert(
            BrokerId(broker),
            Registration {
                rack: None,
                state: BrokerState::Active,
            },
        );
    }

    for number in 0..partitions {
        // Each topic has 50 partitions. Broker 1 is the dead one.
        let mut bytes = [0; 16];
        bytes[..4].copy_from_slice(&(number / 50).to_be_bytes());
        let topic = TopicId(bytes);
        let others = BROKERS - 1;
        let replicas = match layout {
            ReplicaLayout::EvenLeaders => {
                [number, number + 1, number + 2].map(|broker| 1 + broker % BROKERS)
            }
            ReplicaLayout::LeadsAllRotated => [1, 2 + number % others, 2 + (number + 1) % others],
            ReplicaLayout::LeadsAllSameOrder => [1, 2, 3],
        };

        let leader = Some(BrokerId(replicas[0]));
        let replicas = replicas.map(BrokerId).to_vec();
        let isr = replicas.iter().copied().collect();
        let name = format!("t{}", number / 50);
        metadata.topics.entry(topic).or_insert(Topic {
            name,
            internal: false,
            min_isr: Some(2),
        });

        let id = PartitionId {
            topic,
            number: number % 50,
        };
        let leader_epoch = LeaderEpoch(number % 7);
        let partition = Partition {
            leader,
            leader_epoch,
            replicas,
            isr,
            elr: BTreeSet::new(),
            reassigning: false,
        };

        metadata.partitions.insert(id, partition);
    }

    metadata
}

/// Returns a tracker that knows the metadata and all log end offsets.
fn tracker(metadata: &Arc<ClusterMetadata>, policy: &Policy) -> BrokerTracker {
    let mut tracker = BrokerTracker::new(
        NodeId(1),
        policy,
        Listener("CLIENTS".into()),
        BTreeSet::new(),
    );
    let sent_at = NOW.minus(Duration::from_millis(50));
    let reading = MetadataReading {
        metadata: Arc::clone(metadata),
        sources: [].into(),
        sent_at,
        scope: ReadScope::Cluster,
    };

    let mut note = |fact| {
        let _ = tracker.note(&Observation { at: NOW, fact });
    };
    note(Fact::ClusterMetadata(reading));
    for broker in metadata.brokers.keys() {
        let held = metadata
            .partitions
            .iter()
            .filter(|(_, partition)| partition.replicas.contains(broker));
        let end = |partition: &Partition| LogEndOffset {
            offset: Offset(1000),
            leader_epoch: Some(partition.leader_epoch),
        };
        let log_end_offsets = held.map(|(id, partition)| (*id, end(partition))).collect();

        note(Fact::Offsets(OffsetsReading {
            broker: *broker,
            sent_at,
            log_end_offsets,
            high_watermarks: BTreeMap::new(),
            withheld: [].into(),
        }));
    }

    note(Fact::Quorum(QuorumReading {
        sent_at,
        controller: ControllerId(100),
        controller_epoch: ControllerEpoch(1),
        high_watermark: Offset(9),
        controller_log_end_offset: Offset(9),
        log_end_offsets: metadata
            .brokers
            .keys()
            .map(|broker| (*broker, Offset(9)))
            .collect(),
        voters: BTreeMap::new(),
    }));

    tracker
}

/// Returns a report about the brokers 1 to `count`.
fn report(count: i32, dead: Option<i32>) -> Report {
    let observation = |broker: i32| BrokerObservation {
        was_closed: false,
        gray_failure: None,
        healthy_for: None,
        is_catching_up: false,
        failed_while_active: false,
        listener: Listener("CLIENTS".into()),
        reachability: if Some(broker) == dead {
            Reachability::Refused
        } else {
            Reachability::Reachable
        },
        unchanged_for: Duration::from_millis(60),
        last_success_sent_ago: Some(Duration::from_millis(200)),
        silent_for: Some(Duration::from_millis(200)),
        timeout: Duration::from_secs(1),
        metadata_lag: MetadataLag {
            stalled_for: Duration::ZERO,
            state: MetadataLagState::CaughtUp,
            records_since_unreachable: 0,
            lagged_since_unreachable: false,
            caught_up_records: 0,
        },
        client_traffic: tanist_model::failover::observation::ClientTraffic::Unknown,
        new_connection_error: None,
        long_pauses: 0,
        slow_responses: None,
        is_too_slow_for_plans: false,
    };

    let brokers = (1..=count)
        .map(|broker| (BrokerId(broker), observation(broker)))
        .collect();
    Report {
        local_health: 0,
        reaches_controller: true,
        brokers,
        no_vote_on: BTreeSet::new(),
    }
}

/// Returns the snapshot in which all nodes have this report.
fn snapshot(tracker: &BrokerTracker, report: &Report, policy: &Policy) -> Snapshot {
    let voters: BTreeSet<NodeId> = (1..=3).map(NodeId).collect();
    let reports: BTreeMap<NodeId, (Timestamp, &Report)> =
        voters.iter().map(|node| (*node, (NOW, report))).collect();
    let constraints = ActiveConstraints::default();
    let inputs = SnapshotInputs {
        fresh_log_end_offsets: &Default::default(),
        now: NOW,
        log_time: LogTime(1),
        taken_by: NodeId(1),
        voters: &voters,
        reports: &reports,
        readings: tracker.readings(),
        constraints: &constraints,
    };

    assemble(&inputs, policy)
}

/// Makes a decision from the tracker's data. Returns the reason if Tanist would not act.
fn decide(tracker: &BrokerTracker, policy: &Policy) -> Option<Inaction> {
    let mut proposals = evaluate(
        &snapshot(tracker, &report(BROKERS, Some(1)), policy),
        policy,
    );
    assert_eq!(proposals.len(), 1, "there must be one finding");
    let proposal = proposals.remove(0);
    assert!(
        proposal.planned.inaction().is_some()
            || proposal.planned.ruling() == Some(&GuardRuling::Allowed)
    );
    proposal.planned.inaction()
}

/// Returns the CPU time that this thread has used.
fn cpu_time() -> anyhow::Result<Duration> {
    Ok(Duration::from(clock_gettime(
        ClockId::CLOCK_THREAD_CPUTIME_ID,
    )?))
}

const PARTITION_COUNTS: [i32; 4] = [10_000, 50_000, 100_000, 200_000];

fn main() -> anyhow::Result<()> {
    // `cargo bench --bench decisions -- recover` measures only that, and so does `moves`.
    if std::env::args().any(|argument| argument == "moves") {
        return moves::print();
    }
    if std::env::args().any(|argument| argument == "recover") {
        return recovery::print();
    }

    trends::print()?;
    // `cargo bench --bench decisions -- whatif` leaves out the decisions, which take longest.
    if !std::env::args().any(|argument| argument == "whatif") {
        table::print()?;
    }
    what_if::print()?;
    moves::print()?;
    recovery::print()
}
