//! Tests of the plan that recovers a partition with the replicas b1, b2 and b3. b1 has led last.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::{PlannedWork, plan_change, recovery_stop};
use tanist_failover::policy::Policy;
use tanist_model::basics::ids::{LeaderEpoch, Offset, PartitionId, TopicId};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::plan::ChangePlan;
use tanist_model::change::recovery::{Loss, RecoveryObstacle, RecoveryScope, SurvivingReplica};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::observation::{
    Fact, LogEndOffset, MetadataReading, Observation, OffsetsReading, ReadScope, ReplicaResponse,
    SurvivingReplicasReading,
};
use tanist_model::fixture::b;
use tanist_model::kafka::metadata::{
    BrokerState, ClusterMetadata, OngoingReassignment, Partition, Registration, Topic,
};
use tanist_observe::readings::Readings;

const ID: PartitionId = PartitionId {
    topic: TopicId([1; 16]),
    number: 0,
};

struct Trial {
    readings: Readings,
    metadata: ClusterMetadata,
    now: Timestamp,
}

impl Trial {
    /// Builds a partition whose leader b1 acknowledges this many records while b3 is in the ISR.
    /// Then the ISR shrinks to b1, and b1 dies.
    fn new(min_isr: u16, acknowledged: u64) -> Self {
        let active = Registration {
            rack: None,
            state: BrokerState::Active,
        };
        let topic = Topic {
            name: "orders".to_owned(),
            internal: false,
            min_isr: Some(min_isr),
        };
        let partition = Partition {
            leader: Some(b(1)),
            leader_epoch: LeaderEpoch(2),
            replicas: vec![b(1), b(2), b(3)],
            isr: [b(1), b(3)].into(),
            elr: BTreeSet::new(),
            reassigning: false,
        };
        let mut trial = Self {
            readings: Readings::default(),
            metadata: ClusterMetadata {
                brokers: (1..=3).map(|id| (b(id), active.clone())).collect(),
                topics: [(ID.topic, topic)].into(),
                partitions: [(ID, partition)].into(),
                ..ClusterMetadata::default()
            },
            now: Timestamp::default(),
        };

        trial.change_partition(|_| {});
        let offset = Offset(acknowledged);
        trial.note(Fact::Offsets(OffsetsReading {
            broker: b(1),
            sent_at: trial.now,
            log_end_offsets: [(
                ID,
                LogEndOffset {
                    offset,
                    leader_epoch: Some(LeaderEpoch(2)),
                },
            )]
            .into(),
            high_watermarks: [(ID, offset)].into(),
            withheld: [].into(),
        }));

        trial.change_partition(|partition| partition.isr = [b(1)].into());
        trial.set_state(1, BrokerState::Fenced);
        trial.elect(None);
        trial
    }

    /// Builds the case in which the log of b2 ends at 1,000 records, and that of b3 at 5,000.
    fn with_replicas(min_isr: u16, acknowledged: u64) -> Self {
        let mut trial = Self::new(min_isr, acknowledged);
        trial.describe_replica(2, 2, 0..1_000, 1_000);
        trial.describe_replica(3, 2, 0..5_000, 5_000);
        trial
    }

    fn note(&mut self, fact: Fact) {
        self.readings.note(&Observation { at: self.now, fact });
        self.now = self.now.plus(Duration::from_secs(1));
    }

    fn change_partition(&mut self, change: impl FnOnce(&mut Partition)) {
        change(self.metadata.partitions.get_mut(&ID).unwrap());
        self.note(Fact::ClusterMetadata(MetadataReading {
            metadata: Arc::new(self.metadata.clone()),
            sources: [b(2), b(3)].into(),
            sent_at: self.now,
            scope: ReadScope::Cluster,
        }));
    }

    fn elect(&mut self, leader: Option<i32>) {
        self.change_partition(|partition| {
            partition.leader = leader.map(b);
            partition.leader_epoch.0 += 1;
        });
    }

    fn set_state(&mut self, broker: i32, state: BrokerState) {
        self.metadata.brokers.get_mut(&b(broker)).unwrap().state = state;
        self.change_partition(|_| {});
    }

    fn respond(&mut self, broker: i32, response: ReplicaResponse) {
        self.note(Fact::SurvivingReplicas(SurvivingReplicasReading {
            broker: b(broker),
            sent_at: self.now,
            replicas: Arc::new([(ID, (LeaderEpoch(3), response))].into()),
        }));
    }

    /// Lets a broker describe its replica. `offsets` are the offsets that were written in `epoch`,
    /// the last epoch of its log.
    fn describe_replica(
        &mut self,
        broker: i32,
        epoch: i32,
        offsets: std::ops::Range<u64>,
        watermark: u64,
    ) {
        let replica = SurvivingReplica {
            broker: b(broker),
            last_epoch: Some(LeaderEpoch(epoch)),
            last_epoch_start: Offset(offsets.start),
            log_end_offset: Offset(offsets.end),
            high_watermark: Offset(watermark),
            open_transactions: Some(Vec::new()),
        };
        self.respond(broker, ReplicaResponse::Described(replica));
    }

    fn plan(&self) -> Result<ChangePlan, ChangeRefusal> {
        let request = ChangeRequest::Recover {
            scope: RecoveryScope::All,
        };
        plan_change(
            &request,
            &self.readings,
            &BTreeMap::new(),
            &PlannedWork::default(),
            &Policy::default(),
        )
    }

    fn losses(&self) -> Vec<(i32, Loss)> {
        let plan = self.plan().unwrap();
        let survivors = plan.recoveries().flat_map(|recovery| recovery.survivors());
        survivors
            .map(|known| (known.replica.broker.0, known.loss))
            .collect()
    }

    fn obstacles(&self) -> Vec<RecoveryObstacle> {
        match self.plan() {
            Err(ChangeRefusal::CannotRecover(left)) => {
                left.into_iter().map(|(obstacle, _)| obstacle).collect()
            }
            _ => Vec::new(),
        }
    }
}

#[test]
fn member_of_the_last_isr_loses_nothing() {
    let losses = Trial::with_replicas(2, 5_000).losses();
    assert_eq!(losses, [(3, Loss::Nothing), (2, Loss::AtLeast(4_000))]);
}

#[test]
fn min_isr_of_one_never_promises_that_nothing_is_lost() {
    assert_eq!(
        Trial::with_replicas(1, 5_000).losses()[0],
        (3, Loss::Unknown)
    );
    assert_eq!(
        Trial::with_replicas(1, 5_500).losses()[0],
        (3, Loss::AtLeast(500))
    );
}

#[test]
fn newer_epoch_beats_longer_log() {
    let mut trial = Trial::new(2, 5_000);
    trial.describe_replica(2, 0, 0..9_000, 1_000);
    trial.describe_replica(3, 2, 1_000..5_000, 5_000);
    assert_eq!(
        trial.losses(),
        [(3, Loss::Nothing), (2, Loss::AtLeast(4_000))]
    );
}

#[test]
fn loss_is_unknown_if_the_last_follower_has_lost_its_log() {
    let mut trial = Trial::with_replicas(2, 1_000);
    trial.describe_replica(3, 2, 0..10, 0);
    assert_eq!(trial.losses()[0], (2, Loss::Unknown));
}

#[test]
fn loss_is_unknown_if_the_missing_replicas_could_acknowledge() {
    let mut trial = Trial::with_replicas(2, 5_000);
    trial.respond(2, ReplicaResponse::NoResponse);
    assert_eq!(trial.losses(), [(3, Loss::Unknown)]);
}

#[test]
fn loss_is_unknown_to_a_node_that_has_started_later() {
    let mut trial = Trial::with_replicas(2, 5_000);
    let survivors = std::mem::take(&mut trial.readings).surviving_replicas;
    trial.change_partition(|_| {});
    trial.readings.surviving_replicas = survivors;
    assert_eq!(
        trial.losses(),
        [(3, Loss::Unknown), (2, Loss::AtLeast(4_000))]
    );
}

#[test]
fn replica_without_known_epochs_prevents_a_plan() {
    let mut trial = Trial::with_replicas(2, 5_000);
    trial.respond(2, ReplicaResponse::Denied);
    assert_eq!(trial.obstacles(), [RecoveryObstacle::EpochsDenied]);
}

#[test]
fn replica_is_read_again_after_a_restart_or_a_leader() {
    let mut restarted = Trial::with_replicas(2, 5_000);
    restarted.set_state(3, BrokerState::Fenced);
    restarted.set_state(3, BrokerState::Active);
    assert_eq!(restarted.obstacles(), [RecoveryObstacle::NotReadYet(b(3))]);

    let mut led = Trial::with_replicas(2, 5_000);
    led.elect(Some(1));
    led.elect(None);
    assert_eq!(led.obstacles(), [RecoveryObstacle::NotReadYet(b(2))]);
}

#[test]
fn replica_that_is_being_added_is_never_first() {
    let mut trial = Trial::with_replicas(2, 5_000);
    let adding = OngoingReassignment {
        adding: vec![b(3)],
        ..OngoingReassignment::default()
    };
    trial.note(Fact::Reassignments {
        sent_at: trial.now,
        partitions: [(ID, adding)].into(),
    });
    assert_eq!(
        trial.obstacles(),
        [RecoveryObstacle::BestReplicaIsBeingAdded]
    );
}

#[test]
fn recovery_stops_if_a_broker_returns_or_another_one_wins() {
    let mut trial = Trial::with_replicas(2, 5_000);
    let plan = trial.plan().unwrap();
    assert_eq!(recovery_stop(&plan, 0, &trial.readings), None);

    trial.set_state(1, BrokerState::Active);
    let stop = recovery_stop(&plan, 0, &trial.readings);
    assert_eq!(stop, Some(ChangeRefusal::SurvivingReplicasChanged));

    trial.elect(Some(2));
    let stop = recovery_stop(&plan, 1, &trial.readings);
    assert!(matches!(
        stop,
        Some(ChangeRefusal::OtherReplicaElected { .. })
    ));
}

#[test]
fn recovery_stops_if_a_silent_replica_responds() {
    let mut trial = Trial::with_replicas(2, 5_000);
    trial.respond(3, ReplicaResponse::NoResponse);
    let plan = trial.plan().unwrap();
    assert_eq!(recovery_stop(&plan, 0, &trial.readings), None);

    trial.describe_replica(3, 2, 0..5_000, 5_000);
    let stop = recovery_stop(&plan, 0, &trial.readings);
    assert_eq!(stop, Some(ChangeRefusal::SurvivingReplicasChanged));
}

#[test]
fn successor_of_the_best_replica_is_no_wrong_winner() {
    let mut trial = Trial::with_replicas(2, 5_000);
    let plan = trial.plan().unwrap();
    trial.elect(Some(3));
    trial.elect(Some(2));

    let stop = recovery_stop(&plan, 1, &trial.readings);
    assert_eq!(stop, Some(ChangeRefusal::SurvivingReplicasChanged));
}
