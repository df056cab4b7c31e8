//! Generates clusters in whole numbers, so that the result is the same on every machine.

use std::collections::BTreeMap;

use tanist_balance::{BalanceInput, BrokerCapacity, PlacedPartition};
use tanist_model::basics::ids::{BrokerId, PartitionId, Rack, TopicId};

pub(crate) struct ClusterSpec {
    pub(crate) brokers: u64,
    pub(crate) racks: u64,
    pub(crate) partitions: usize,
    pub(crate) replication_factor: usize,
    pub(crate) traffic: Traffic,
    pub(crate) layout: Layout,
}

/// How the traffic of partitions differs.
#[derive(Clone, Copy)]
pub(crate) enum Traffic {
    Uniform,
    Linear,
    Exponential,
    /// Few partitions have most of the traffic.
    HeavyTail,
}

/// How the partitions were placed.
#[derive(Clone, Copy)]
pub(crate) enum Layout {
    Random,
    /// Every 16th broker was chosen more often than the others.
    Uneven,
    /// Half of the brokers were added one by one while partitions were created.
    Grown,
}

/// Numbers that look random (SplitMix64).
pub(crate) struct Numbers(pub(crate) u64);

impl Numbers {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        self.next() % limit.max(1)
    }

    /// Returns a factor with a mean of about 1,000.
    fn factor(&mut self, traffic: Traffic) -> u64 {
        match traffic {
            Traffic::Uniform => 500 + self.below(1001),
            Traffic::Linear => self.below(3000).min(self.below(3000)),
            Traffic::Exponential => u64::from(self.next().leading_zeros()) * 693 + self.below(693),
            // A Pareto distribution with exponent 2.
            Traffic::HeavyTail => (250_000_000_000 / (1 + self.below(1_000_000))).isqrt(),
        }
    }
}

pub(crate) fn generate(spec: &ClusterSpec, seed: u64) -> BalanceInput {
    let mut numbers = Numbers(seed);
    let broker = |id: u64| {
        let rack = Some(Rack(format!("r{:02}", id % spec.racks)));
        (
            broker_id(id),
            BrokerCapacity {
                rack,
                disk_bytes: None,
                usable: true,
                may_lead: true,
            },
        )
    };

    let brokers: BTreeMap<BrokerId, BrokerCapacity> = (0..spec.brokers).map(broker).collect();
    let mut partitions: Vec<PlacedPartition> = Vec::new();
    for topic in 0_u128.. {
        if spec.partitions <= partitions.len() {
            break;
        }

        let traffic = numbers.factor(spec.traffic);
        let retention_seconds = 3600 << numbers.below(8);
        let consumers = numbers.below(4);
        for (number, _) in (0..).zip(0..=numbers.below(64)) {
            let bytes_in_per_sec = traffic * numbers.factor(spec.traffic) / 10;
            partitions.push(PlacedPartition {
                id: PartitionId {
                    topic: TopicId(topic.to_be_bytes()),
                    number,
                },
                replicas: replicas(spec, partitions.len(), &mut numbers),
                bytes: bytes_in_per_sec * retention_seconds,
                bytes_in_per_sec,
                bytes_out_per_sec: Some(bytes_in_per_sec * consumers),
                movable: true,
            });
        }
    }

    partitions.truncate(spec.partitions);
    BalanceInput {
        brokers,
        partitions,
    }
}

fn replicas(spec: &ClusterSpec, created: usize, numbers: &mut Numbers) -> Vec<BrokerId> {
    let progress = u64::try_from(1000 * created / spec.partitions)
        .unwrap_or(1000)
        .min(1000);
    let existing = match spec.layout {
        Layout::Random | Layout::Uneven => spec.brokers,
        Layout::Grown => (spec.brokers * (1000 + progress) / 2000).max(spec.racks),
    };
    let mut chosen: Vec<u64> = Vec::new();
    while chosen.len() < spec.replication_factor {
        let any = numbers.below(existing);
        let is_uneven = matches!(spec.layout, Layout::Uneven) && numbers.below(8) == 0;
        let id = if is_uneven { any / 16 * 16 } else { any };
        if chosen
            .iter()
            .all(|other| other % spec.racks != id % spec.racks)
        {
            chosen.push(id);
        }
    }

    chosen.into_iter().map(broker_id).collect()
}

fn broker_id(id: u64) -> BrokerId {
    BrokerId(i32::try_from(id).unwrap_or(i32::MAX))
}
