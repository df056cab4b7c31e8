//! What all phases of one `Controller::step` can use: the time, the settings, the state, the
//! observations and the list of effects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::broker_views::fenced_but_running;
use super::event::{Effect, OperationId, PauseFile};
use super::observations::Observations;
use super::planning::{NewPlan, PlanningJob, PlanningSubject, RequestSender};
use super::state::State;
use tanist_change_planner::{PlannedWork, plan_after};
use tanist_failover::policy::{Mode, Policy};
use tanist_model::answer::change::ChangeWait;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::{BrokerId, ControllerId, Digest, Listener, NodeId};
use tanist_model::basics::time::{LogTime, Timestamp};
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::observation::Report;
use tanist_model::failover::snapshot::{ActiveConstraints, IsolationLimits, Snapshot};
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::operator::request::OperatorRequest;
use tanist_observe::assemble::{SnapshotInputs, assemble};

/// The time of one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time. All decisions use it.
    pub at: Timestamp,
    /// Wall-clock time, only for display.
    pub wall_ms: u64,
}

/// Whether a language model reviews plans.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LlmReview {
    /// `llm.url` names a server. Plans that are not urgent wait this long for its answer.
    On { timeout: Duration },
    /// Plans get no reviews.
    Off,
}

/// The identity and the settings of a node.
#[derive(Debug, Clone)]
pub struct ControllerOptions {
    pub me: NodeId,
    /// The voters of the trio.
    pub voters: BTreeSet<NodeId>,
    /// Every setting that can change a decision.
    pub policy: Policy,
    /// How many replicas partitions should have. It matters only for advice.
    pub replicas_min: u32,
    /// The addresses for the commands of Kafka's own tools that answers and alerts offer.
    pub bootstrap_servers: Vec<String>,
    /// The listener through which this node observes the brokers.
    pub listener: Listener,
    /// Brokers on the same host as this node. The node does not vote on whether they have failed.
    pub colocated_brokers: BTreeSet<BrokerId>,
    pub llm_review: LlmReview,
    /// `isolate.after`, if this node has an `isolate.command`.
    pub isolate_after: Option<Duration>,
    /// The state of this node's pause file at startup.
    pub pause_file: PauseFile,
}

/// The data that all phases of one `Controller::step` can read, and the list to which they add
/// their effects.
pub(super) struct StepContext<'a> {
    pub(super) now: Now,
    /// Log time at `now`. On a node that does not lead, the time of the newest audit record.
    pub(super) log_time: LogTime,
    /// The node's options, with the policy that applies now. It includes the settings that people
    /// have changed at run time.
    pub(super) options: &'a ControllerOptions,
    /// The policy in this node's settings file.
    pub(super) file_policy: &'a Policy,
    pub(super) policy_digest: Digest,
    pub(super) state: &'a State,
    pub(super) observations: &'a mut Observations,
    pub(super) effects: &'a mut Vec<Effect>,
    pub(super) last_operation: &'a mut OperationId,
}

impl StepContext<'_> {
    /// Returns a new ID for an effect whose result this node waits for.
    pub(super) fn next_operation(&mut self) -> OperationId {
        self.last_operation.0 = self.last_operation.0.saturating_add(1);
        *self.last_operation
    }

    pub(super) fn answer(&mut self, sender: RequestSender, answer: OperatorResponse) {
        self.effects.extend(Effect::answer(sender, answer));
    }

    /// Returns this node and the nodes whose reports are recent.
    pub(super) fn reachable_nodes(&self) -> impl Iterator<Item = NodeId> {
        let max_age = self.options.policy.limits.report_age_max;
        self.observations
            .reports
            .iter()
            .filter(move |(_, (at, _))| self.now.at.since(*at) <= max_age)
            .map(|(node, _)| *node)
            .chain([self.options.me])
    }

    /// Returns the newest metadata that this node has read.
    pub(super) fn metadata(&self) -> Option<&ClusterMetadata> {
        self.observations
            .tracker
            .readings()
            .metadata
            .as_ref()
            .map(|known| &*known.metadata)
    }

    /// Combines everything that is known now into the snapshot for a decision.
    pub(super) fn assemble(&mut self) -> Snapshot {
        self.observations
            .update_own_report(self.now.at, self.state.head, self.policy_digest);

        let is_paused_by_nodes = self.observations.is_paused_by_nodes(self.state);
        let isolation = self.isolation_limits();
        let constraints = ActiveConstraints {
            isolation,
            ..self
                .state
                .active_constraints(is_paused_by_nodes, self.log_time)
        };
        let reports: BTreeMap<NodeId, (Timestamp, &Report)> = self
            .observations
            .reports
            .iter()
            .map(|(node, (at, report))| (*node, (*at, &report.report)))
            .collect();

        let readings = self.observations.tracker.readings();
        let fresh_log_end_offsets = match &readings.metadata {
            Some(known) => self
                .observations
                .fresh_log_end_offsets
                .responses(&known.metadata),
            None => Default::default(),
        };
        let inputs = SnapshotInputs {
            now: self.now.at,
            log_time: self.log_time,
            taken_by: self.options.me,
            voters: &self.options.voters,
            reports: &reports,
            readings,
            fresh_log_end_offsets: &fresh_log_end_offsets,
            constraints: &constraints,
        };

        assemble(&inputs, &self.options.policy)
    }

    /// Returns when and which brokers may be isolated, if this node has an `isolate.command`.
    fn isolation_limits(&self) -> Option<IsolationLimits> {
        let after = self.options.isolate_after?;

        // A broker may be isolated only if Kafka's controllers keep their majority without it. A
        // broker that is also a controller has the same ID in both roles.
        let readings = self.observations.tracker.readings();
        let dispensable = readings
            .metadata()
            .into_iter()
            .flat_map(|metadata| metadata.brokers.keys().copied())
            .filter(|broker| readings.keeps_majority_without(ControllerId(broker.0)))
            .collect();

        Some(IsolationLimits { after, dispensable })
    }
}

/// Returns why no change may send anything to Kafka now: Tanist is paused, or in mode `observe`.
/// `None` if changes may run.
pub(super) fn cannot_act(context: &StepContext<'_>) -> Option<ChangeWait> {
    if context.options.policy.mode == Mode::Observe {
        return Some(ChangeWait::ObserveOnly);
    }

    let is_paused = context.state.operator_pause.is_some()
        || context.observations.is_paused_by_nodes(context.state);
    is_paused.then_some(ChangeWait::TanistPaused)
}

impl StepContext<'_> {
    /// Plans a request at once, on the controller's own thread. Use this only for requests that
    /// need no long search, unlike a rebalance.
    pub(super) fn plan_now(&mut self, request: &ChangeRequest) -> NewPlan {
        let work = self.planned_work(Some(request));
        let state = self.state;

        plan_after(
            &state.queued_plans(),
            request,
            self.observations.tracker.readings(),
            &state.past_changes(),
            &work,
            &self.options.policy,
        )
        .map(Arc::new)
    }

    /// Returns the circumstances that plans must respect, such as brokers in maintenance. Facts
    /// that need a snapshot of the nodes' reports are added only for a recovery or a demotion.
    fn planned_work(&mut self, request: Option<&ChangeRequest>) -> PlannedWork {
        let mut work = self.state.planned_work(self.log_time, self.metadata());
        match request {
            Some(request) if request.is_recovery() => {
                work.fenced_but_running = fenced_but_running(&self.assemble());
            }
            // The undo of a promotion is a demotion.
            Some(ChangeRequest::Demote { .. } | ChangeRequest::Undo { .. }) => {
                work.snapshot = Some(Arc::new(self.assemble()));
            }
            _ => {}
        }
        work
    }

    /// Asks the driver to make a plan on another thread. The result arrives as `Event::Planned`,
    /// together with the request.
    pub(super) fn order_plan(
        &mut self,
        sender: RequestSender,
        request: &OperatorRequest,
        subject: PlanningSubject,
    ) {
        let mut work = self.planned_work(match &subject {
            PlanningSubject::Change(change) => Some(change),
            _ => None,
        });
        work.topics_by_group = Arc::clone(&self.observations.groups.topics);

        let job = PlanningJob {
            sender,
            request: request.clone(),
            subject,
            readings: self.observations.tracker.readings().clone(),
            past: self.state.past_changes(),
            work,
            queued: self.state.queued_plans(),
            policy: self.options.policy.clone(),
            replicas_min: self.options.replicas_min,
        };
        self.effects.push(Effect::Plan(Box::new(job)));
    }
}
