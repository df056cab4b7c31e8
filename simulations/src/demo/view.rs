//! What the page of the demo shows: both clusters, the last fault, the Tanist nodes, and what
//! visitors have measured.

use std::collections::BTreeMap;

use super::race::{Race, WritePause};
use super::{Demo, NODES};
use crate::kafka::fault::{FaultTarget, Listener};
use crate::kafka::protocol::Acks;
use crate::world::World;
use tanist_model::answer::incident::{IncidentSummary, IndexedRecord, PresentLeaders, summarize};
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::{BrokerId, NodeId, PartitionId};
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;
use tanist_text::render::IncidentStory;

/// A copy of everything that the page shows, so that the simulation can go on meanwhile.
#[derive(Debug, Clone)]
pub struct DemoView {
    pub race: Option<Race>,
    /// The broker that the demo's first failure has killed, if a visitor's fault is postponed until
    /// it is in sync again.
    pub awaited_broker: Option<BrokerId>,
    /// With Tanist, and with Kafka alone.
    pub clusters: [DemoCluster; 2],
    pub nodes: Vec<(NodeId, NodeState)>,
    /// What Tanist has recorded about the last fault.
    pub story: Option<Box<IncidentStory>>,
    /// The last finished measurement, by the name of the fault.
    pub results: BTreeMap<&'static str, [WritePause; 2]>,
}

/// One of the two clusters as it really is, whatever Tanist has seen of it.
#[derive(Debug, Clone)]
pub struct DemoCluster {
    pub brokers: Vec<DemoBroker>,
    pub partitions: usize,
    /// How many partitions refuse writes with `acks=all`.
    pub refusing: usize,
}

/// The card of a broker on the page.
#[derive(Debug, Clone)]
pub struct DemoBroker {
    pub id: BrokerId,
    /// The name of its fault, such as `kill`.
    pub fault: Option<&'static str>,
    /// The partitions that it leads.
    pub leads: Vec<(i32, PartitionState)>,
}

/// Whether a partition accepts writes with `acks=all`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartitionState {
    Serves,
    /// The partition accepts writes, but has another leader than before the fault.
    ServesElsewhere,
    RefusesWrites,
}

/// A Tanist node's role in Raft, or its fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeState {
    Leader,
    Follower,
    Dead,
    CutOff,
}

impl Demo {
    /// Describes both clusters now. This reads all partitions.
    pub fn view(&self) -> DemoView {
        let clusters = [&self.player, &self.alone].map(|player| self.cluster(player.world()));
        DemoView {
            race: self.race.clone(),
            awaited_broker: self.awaited_broker(),
            clusters,
            nodes: NODES.map(|id| (id, self.node_state(id))).to_vec(),
            story: self.story().map(Box::new),
            results: self.results.clone(),
        }
    }

    fn cluster(&self, world: Option<&World>) -> DemoCluster {
        let Some(truth) = world.map(|world| world.kafka().truth()) else {
            return DemoCluster {
                brokers: Vec::new(),
                partitions: 0,
                refusing: 0,
            };
        };

        let state = |id: PartitionId| {
            let before = self
                .race
                .as_ref()
                .and_then(|race| race.leaders.get(&id).copied());
            if !truth.accepts_writes(id, Acks::All, Listener::Clients) {
                PartitionState::RefusesWrites
            } else if before.is_some_and(|before| before != truth.leader(id)) {
                PartitionState::ServesElsewhere
            } else {
                PartitionState::Serves
            }
        };

        let partitions: Vec<(PartitionId, PartitionState)> =
            truth.partitions().map(|id| (id, state(id))).collect();
        let brokers = (1..=self.settings.brokers)
            .map(|id| BrokerId(i32::from(id)))
            .map(|id| DemoBroker {
                id,
                fault: self.fault_of(id),
                leads: partitions
                    .iter()
                    .filter(|(partition, _)| truth.leader(*partition) == Some(id))
                    .map(|(partition, state)| (partition.number, *state))
                    .collect(),
            });

        DemoCluster {
            brokers: brokers.collect(),
            partitions: partitions.len(),
            refusing: partitions
                .iter()
                .filter(|(_, state)| *state == PartitionState::RefusesWrites)
                .count(),
        }
    }

    fn fault_of(&self, broker: BrokerId) -> Option<&'static str> {
        let target = FaultTarget::Broker(broker);
        self.active_faults
            .iter()
            .find(|fault| fault.targets.contains(&target))
            .map(|fault| fault.kind.into())
    }

    fn node_state(&self, id: NodeId) -> NodeState {
        let Some(world) = self.player.world() else {
            return NodeState::Dead;
        };
        match (world.has_process(id), self.isolated.contains(&id)) {
            (false, _) => NodeState::Dead,
            (true, true) => NodeState::CutOff,
            (true, false) if world.leader() == Some(id) => NodeState::Leader,
            (true, false) => NodeState::Follower,
        }
    }

    /// Returns what Tanist has recorded about the last fault.
    pub(super) fn summary_of_fault(&self) -> Option<IncidentSummary<'_>> {
        let race = self.race.as_ref()?;
        let records = self.indexed_records();
        let id = records
            .iter()
            .rev()
            .find_map(|(_, record)| match &record.body {
                Body::IncidentOpened(finding) | Body::FailedAgain(finding)
                    if finding.broker == race.broker
                        && self.race_began_wall_ms <= record.wall_ms =>
                {
                    record.incident
                }
                _ => None,
            })?;
        summarize(
            id,
            &records,
            PresentLeaders::Unknown,
            DEFAULT_SESSION_TIMEOUT,
        )
        .next()
    }

    fn story(&self) -> Option<IncidentStory> {
        let summary = self.summary_of_fault()?;
        Some(IncidentStory::new(
            &summary,
            &self.indexed_records(),
            DEFAULT_SESSION_TIMEOUT,
        ))
    }

    fn indexed_records(&self) -> Vec<IndexedRecord<'_>> {
        let records = self.player.records().iter();
        records.map(|(index, record)| (*index, record)).collect()
    }
}
