//! Defines a problem, which becomes an alert once it has lasted long enough, and the situation from
//! which problems are derived.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::context::StepContext;
use crate::event::PeerReport;
use crate::state::{Incident, State};
use tanist_failover::detect::ClusterHealth;
use tanist_failover::policy::Policy;
use tanist_model::answer::incident::Takeovers;
use tanist_model::basics::ids::{IncidentId, NodeId};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_observe::readings::Readings;
use tanist_text::render::alerts::AlertText;
use tanist_text::render::answer::groups::GroupAlerts;

/// The key of the alert about nodes that cannot authenticate to Kafka.
pub(super) const AUTHENTICATION: &str = "authentication";

/// The key that all alerts about Kafka's controllers share. If more controllers fail, the same
/// alert is therefore updated.
pub(super) const KAFKA_CONTROLLERS: &str = "kafka-controllers";

/// How long Tanist waits before it reports a failure. After this time, the result of a failover is
/// known.
pub(super) const REPORTED_AFTER: Duration = Duration::from_secs(5);

/// How long a broker that was shut down may leave partitions below `min.insync.replicas` before
/// somebody is paged.
pub(super) const PLANNED_UNDER_MIN_ISR_MAX: Duration = Duration::from_secs(50);

/// How long replicas on a running broker may be out of sync before Tanist raises a ticket. A broker
/// that returns after a failure needs time to catch up.
pub(super) const OUT_OF_SYNC_MAX: Duration = Duration::from_mins(15);

/// How long a problem must be over before its alert ends. If it returns earlier, it is the same
/// alert.
pub(super) const END_AFTER: Duration = Duration::from_mins(1);

/// A problem, and how long it must last to become an alert of each level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AlertProblem {
    pub(crate) key: String,
    pub(crate) incident: Option<IncidentId>,
    pub(super) text: AlertText,
    /// When the problem began, if that is known.
    pub(super) since_wall_ms: Option<u64>,
    /// The levels that the alert can reach, each with the time for which the problem must last. The
    /// highest level whose time has passed applies. If none has, the problem is over or has just
    /// begun.
    pub(super) levels: Vec<(AlertLevel, Duration)>,
}

impl AlertProblem {
    pub(crate) fn new(
        key: impl Into<String>,
        text: AlertText,
        level: AlertLevel,
        after: Duration,
    ) -> Self {
        Self {
            key: key.into(),
            incident: None,
            text,
            since_wall_ms: None,
            levels: vec![(level, after)],
        }
    }

    pub(crate) fn ticket(key: impl Into<String>, text: AlertText, after: Duration) -> Self {
        Self::new(key, text, AlertLevel::Ticket, after)
    }
}

/// What the problems are derived from.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Situation<'a> {
    pub(crate) snapshot: &'a Snapshot,
    pub(super) health: &'a ClusterHealth,
    pub(crate) state: &'a State,
    pub(crate) policy: &'a Policy,
    pub(super) bootstrap_servers: &'a [String],
    /// Set only while this node knows no trio leader: the nodes that it reaches, including itself.
    pub(super) minority: Option<&'a BTreeSet<NodeId>>,
    /// The newest report of each node and when it arrived.
    pub(crate) reports: &'a BTreeMap<NodeId, (Timestamp, PeerReport)>,
    /// What this node itself has read.
    pub(super) readings: &'a Readings,
    pub(super) group_alerts: &'a GroupAlerts,
    pub(super) in_other_trio: &'a BTreeMap<NodeId, Timestamp>,
    pub(super) duplicates: &'a BTreeMap<NodeId, Timestamp>,
    pub(super) faults: &'a BTreeMap<NodeId, (Timestamp, String)>,
    /// For each incident, which brokers have taken over its partitions. `None` unless this node is
    /// the trio leader.
    pub(crate) takeovers: Option<&'a BTreeMap<IncidentId, Takeovers>>,
    pub(super) now: Timestamp,
}

impl<'a> Situation<'a> {
    pub(crate) fn new(
        step: &'a StepContext<'_>,
        health: &'a ClusterHealth,
        snapshot: &'a Snapshot,
        minority: Option<&'a BTreeSet<NodeId>>,
    ) -> Self {
        let reports = &step.observations.reports;
        let readings = step.observations.tracker.readings();
        let group_alerts = &step.observations.groups.alerts;
        Self {
            snapshot,
            health,
            state: step.state,
            policy: &step.options.policy,
            bootstrap_servers: &step.options.bootstrap_servers,
            minority,
            reports,
            readings,
            group_alerts,
            in_other_trio: &step.observations.in_other_trio,
            duplicates: &step.observations.duplicates,
            faults: &step.observations.faults,
            takeovers: None,
            now: step.now.at,
        }
    }
}

/// The open incidents, grouped by the alert that covers them. An alert is identified by the ID of
/// an incident.
pub(super) type Outages<'a> = BTreeMap<IncidentId, Vec<(IncidentId, &'a Incident)>>;

pub(super) fn has_authentication_failures(situation: Situation<'_>) -> bool {
    situation
        .reports
        .values()
        .any(|(_, report)| !report.authentication_problems.failures.is_empty())
}
