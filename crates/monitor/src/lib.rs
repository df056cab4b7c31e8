//! What one node knows about the Kafka cluster, for questions, metrics and forecasts. No failover
//! depends on it.
//!
//! The monitor receives the same observations as the controller. It has its own copy, so a slow
//! question never delays a failover.

mod answers;
mod capacity;
mod changes;
mod durations;
pub mod events;
pub mod groups;
mod impact;
mod leader_logs;
mod leadership;
mod metadata_log;
mod metrics;
mod next_restart;
pub mod pauses;
mod reassignments;
mod replication;
mod restart_check;
pub mod risks;
pub mod trends;
mod write_outages;

#[cfg(test)]
mod consistency;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

pub use answers::AnswerSettings;
use changes::ChangeCounts;
pub use durations::{BUCKETS, DurationCounts, FailoverPhase};
use events::EndedProcesses;
use impact::StoppedPartitions;
use leader_logs::LeaderLogs;
use metadata_log::MetadataLog;
pub use metrics::{ClusterMetrics, ReplicationMetrics, TopicMetrics};
use reassignments::Reassignments;
use tanist_model::audit::cost::CostMeter;
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::{BrokerId, IncidentId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::decision::DecidedAction;
use tanist_model::failover::observation::{Fact, Observation, PingOutcome};
use tanist_model::failover::plan::{Origin, PlanDigest};
use tanist_observe::readings::Readings;
use trends::Trends;

/// Collects this node's observations, and answers questions about the cluster from them.
#[derive(Debug, Default)]
pub struct Monitor {
    readings: Readings,
    leader_logs: LeaderLogs,
    metadata_log: MetadataLog,
    changes: ChangeCounts,
    response_times: BTreeMap<BrokerId, DurationCounts>,
    failover_times: BTreeMap<FailoverPhase, DurationCounts>,
    /// What each open incident has cost clients so far.
    costs: BTreeMap<IncidentId, CostMeter>,
    /// The plan that now moves leadership away from a failed broker.
    failover: Option<PlanDigest>,
    started_at: Option<Timestamp>,
    reassignments: Reassignments,
    stopped: StoppedPartitions,
    write_outages: write_outages::WriteOutages,
    ended_processes: EndedProcesses,
    pub trends: Trends,
}

impl Monitor {
    /// Updates the readings, and everything that is derived from them, with one observation.
    pub fn note(&mut self, observation: &Observation) {
        self.readings.note(observation);
        self.started_at.get_or_insert(observation.at);
        match &observation.fact {
            Fact::Offsets(reading) => self.leader_logs.note(reading, &self.readings),
            Fact::Quorum(reading) => self.metadata_log.note(reading),
            Fact::Reassignments { .. } => self.reassignments.note(&self.readings, observation.at),
            Fact::Ping {
                broker,
                outcome: PingOutcome::Responded { rtt } | PingOutcome::Throttled { rtt, .. },
                ..
            } => {
                self.response_times.entry(*broker).or_default().add(*rtt);
            }
            Fact::Connection { broker, event, .. } => {
                self.ended_processes.note(*broker, *event, &self.readings)
            }
            Fact::ClusterMetadata(_) => self.changes.note(&self.readings),
            _ => {}
        }

        if matches!(
            observation.fact,
            Fact::ClusterMetadata(_) | Fact::Offsets(_)
        ) {
            self.stopped.note(&self.readings, observation.at);
        }
    }

    /// Receives each committed audit record.
    pub fn note_record(&mut self, record: &AuditRecord) {
        self.write_outages.note(record);

        let Some(incident) = record.incident else {
            return;
        };
        if matches!(record.body, Body::IncidentOpened(_) | Body::FailedAgain(_)) {
            self.costs.entry(incident).or_default();
        }
        if let Some(cost) = self.costs.get_mut(&incident) {
            cost.note(record);
        }

        match &record.body {
            Body::Decided(decision) if matches!(decision.verdict, DecidedAction::Act { .. }) => {
                let is_failover = decision
                    .plan
                    .as_ref()
                    .is_some_and(|plan| matches!(plan.origin, Origin::Finding { .. }));
                self.failover = if is_failover {
                    decision.plan_digest
                } else {
                    None
                };
            }
            Body::Outcome(outcome) if self.failover == Some(outcome.plan) => {
                let cost = self.costs.entry(incident).or_default();
                durations::add_phases(&mut self.failover_times, outcome, cost);
            }
            Body::IncidentClosed { .. } => {
                self.costs.remove(&incident);
            }
            _ => {}
        }
    }

    /// Returns what the probes have read from Kafka.
    pub fn readings(&self) -> &Readings {
        &self.readings
    }
}

/// A `Monitor` behind a lock, so that several tasks can use it.
#[derive(Debug, Clone, Default)]
pub struct SharedMonitor(Arc<Mutex<Monitor>>);

impl SharedMonitor {
    /// Runs `ask` while holding the lock, even if an earlier holder has panicked.
    pub fn with<T>(&self, ask: impl FnOnce(&mut Monitor) -> T) -> T {
        ask(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
