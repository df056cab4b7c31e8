//! Checks the invariants of Tanist and of the simulated world while a simulation runs.
//! [`INVARIANTS`] lists them, and `schedule` says when each one is checked.
//!
//! The checks share no code with what they check. They use the committed audit records and the true
//! state of the simulated cluster.

mod alerts;
mod audit_log;
mod changes;
mod chosen_leaders;
mod decisions;
mod deleted_records;
mod detection;
mod enforcement;
mod execution;
mod expected_findings;
mod fast_failover;
mod incidents;
mod kafka_requests;
mod lasting_faults;
mod recovery;
mod rejections;
mod schedule;
mod trio;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use tanist_controller::event::OperationId;
use tanist_controller::state::State;
use tanist_failover::policy::{Mode, Policy};
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{
    BrokerId, ChangeId, Digest, IncidentId, NodeId, PartitionId, Person, RaftIndex, RecordIndex,
    Term,
};
use tanist_model::basics::time::{LogTime, Timestamp};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::plan::{Plan, PlanDigest};
use tanist_model::failover::review;

use super::consumers::Consumers;
use super::inbox::Inbox;
use super::kafka::Kafka;
use super::kafka::fault::{AffectedListeners, FaultKind};
use super::net::Net;
use super::node::Machine;
use super::process_io::CheckEvent;
pub(crate) use deleted_records::tolerated_loss;
pub use detection::DetectionStats;
use detection::DetectionTracker;
pub(crate) use enforcement::Enforcement;
pub use enforcement::{RATED_CHECKS, RatedFailures};
pub(crate) use expected_findings::{FindingDeadline, finding_deadlines, gray_deadlines};
pub(crate) use incidents::needs_unclean_election;

/// An invariant that a simulation has broken, with the time and the details.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// A number from [`INVARIANTS`].
    pub invariant: &'static str,
    pub at: Timestamp,
    pub node: Option<NodeId>,
    pub description: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = Duration::from_micros(self.at.0).as_millis();
        write!(
            f,
            "{} at {}.{:03}s",
            self.invariant,
            seconds / 1000,
            seconds % 1000
        )?;
        if let Some(node) = self.node {
            write!(f, " on {node}")?;
        }
        write!(f, ": {}", self.description)
    }
}

/// All invariants with their numbers: 1 to 14 are Tanist's own, S are safety rules and L are time
/// limits.
pub const INVARIANTS: &[(&str, &str)] = &[
    (
        "1",
        "the same snapshot, history and policy give the same decision",
    ),
    (
        "2",
        "a step is sent only after its plan is committed, in the same Raft term, and before its \
         time limit",
    ),
    (
        "3",
        "the guard checks each plan before it runs, and the steps run in order",
    ),
    (
        "4",
        "a review can stop a plan but never allow it; a missing or invalid answer is no approval",
    ),
    (
        "5",
        "an unobserved broker is unknown, not failed; Tanist does not act if too many brokers \
         seem to fail",
    ),
    ("6", "a pause file on any node pauses all nodes"),
    (
        "7",
        "new leaders are in sync; only a recovery that a person has approved elects uncleanly",
    ),
    (
        "8",
        "no step makes more partitions unavailable than Kafka itself does when it fences a dead \
         broker",
    ),
    (
        "9",
        "only one plan runs at a time, and a failed step stops it; only a demotion passes a change",
    ),
    (
        "10",
        "a new trio leader knows all plans, cool-downs and undos, and checks Kafka's state \
         before it repeats a step; the status shows which plans run or wait",
    ),
    ("11", "observe mode does not change Kafka"),
    ("12", "a clock jump changes no decision"),
    ("13", "without house rules, prompts contain no topic names"),
    ("14", "the audit log explains every step"),
    (
        "S1",
        "each Raft term has one leader, and a replaced leader sends nothing after the time limit \
         of its plan",
    ),
    (
        "S2",
        "each change belongs to a committed plan and is sent only once",
    ),
    (
        "S3",
        "no record acknowledged with acks=all is lost, except by an approved recovery",
    ),
    (
        "S4",
        "Tanist changes nothing while it is paused, without a majority, or on a broker in \
         maintenance",
    ),
    (
        "S6",
        "no plan runs without the approvals that it needs, and a rejected failover holds only for \
         its fault",
    ),
    (
        "S7",
        "all nodes have the same audit records and derive the same state from them",
    ),
    ("S8", "queues, logs and tables stay within their limits"),
    (
        "S9",
        "a change removes only replicas that somebody wanted to remove, and never the last one \
         that works",
    ),
    (
        "S10",
        "no partition loses a replica unless somebody wanted that, apart from counted races that \
         no request can win",
    ),
    (
        "S11",
        "a fast failover is allowed by the settings, takes a way that has just worked, and is \
         overtaken by no change other than a recovery",
    ),
    (
        "S12",
        "Tanist is certain of a gray failure only if the broker has a fault that can cause it",
    ),
    (
        "S13",
        "a broker is isolated only after it has been faulty for isolate.after, and at most once \
         for each fault",
    ),
    (
        "S14",
        "no plan elects a broker whose reported fault lasts, if a healthy replica is in sync; no \
         change elects a broker that a newer one has demoted",
    ),
    (
        "S15",
        "Tanist does not isolate a broker that still fetches, unless a person has approved that",
    ),
    (
        "S16",
        "writes are not refused for clearly longer than with Kafka alone, and no further records \
         are lost",
    ),
    (
        "S17",
        "no outage is reported as clearly shorter or longer, and no gain as clearly larger",
    ),
    (
        "S18",
        "a recovery chooses the replica with the most acknowledged records, and its stated loss \
         holds",
    ),
    (
        "S19",
        "a failover with fresh log end offsets loses no more than the noise beyond the best \
         eligible follower",
    ),
    (
        "S20",
        "each recorded transition of a broker is possible in its phase",
    ),
    (
        "S21",
        "no election deletes more acks=1 records than the limit, unless Kafka would delete them \
         too, or a person has seen their number",
    ),
    (
        "L1",
        "the Tanist nodes have a leader at most 3 s after a majority of them is healthy",
    ),
    (
        "L2",
        "each fault is reported before the deadline for its kind",
    ),
    ("L3", "each incident is closed"),
    (
        "L4",
        "the outcome of each plan is recorded within 60 s of its commit, and for a change within \
         3 s; a step of a change or a failback that gets no response gives way to a failover",
    ),
    ("L5", "the original replica orders are restored"),
    (
        "L6",
        "per fault, a partition's leadership is moved at most twice and returned at most once",
    ),
    (
        "L7",
        "if a partition has no leader for 30 s, or refuses writes for 60 s, a person is paged",
    ),
    (
        "L8",
        "an alert ends when its cause is gone, and does not begin again soon after",
    ),
    ("L9", "each change that runs ends, and leaves no throttle"),
    (
        "L10",
        "no written partition refuses writes for 60 s without a plan or a paging alert",
    ),
];

/// How long a fault can still have effects after it has ended. During this time, the checks set no
/// deadline for detecting the next fault, and accept a finding about the old one.
///
/// A stopped broker may stay in the ISR until its session of 9 s expires, and counts as healthy
/// only after 10 s of responses. Metadata records, reports and a commit take a little longer.
pub(crate) const AFTEREFFECTS_MAX: Duration = Duration::from_secs(25);

#[derive(Clone, Copy)]
pub(crate) struct Scene<'a> {
    pub(crate) now: Timestamp,
    pub(crate) machines: &'a BTreeMap<NodeId, Machine>,
    pub(crate) kafka: &'a Kafka,
    pub(crate) consumers: &'a Consumers,
    pub(crate) net: &'a Net,
    pub(crate) policy: &'a Policy,
    pub(crate) fault_history: &'a FaultHistory,
    pub(crate) inbox: &'a Inbox,
    pub(crate) enforcement: &'a Enforcement,
}

impl<'a> Scene<'a> {
    pub(crate) fn trio_healthy_for(&self, span: Duration) -> bool {
        self.is_trio_healthy() && span <= self.now.since(self.fault_history.trio_changed_at)
    }

    fn is_trio_healthy(&self) -> bool {
        self.net.all_healthy() && self.machines.values().all(Machine::is_healthy)
    }

    /// Returns the replicated state of a node whose process runs.
    fn state_of(&self, node: NodeId) -> Option<&'a State> {
        Some(
            self.machines
                .get(&node)?
                .process
                .as_ref()?
                .controller
                .state(),
        )
    }

    pub(crate) fn node_ids(&self) -> Vec<NodeId> {
        self.machines.keys().copied().collect()
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct FaultHistory {
    /// Number of current faults per broker. `None` stands for Kafka as a whole: controllers and
    /// their network.
    pub(crate) active: BTreeMap<Option<BrokerId>, u32>,
    pub(crate) counts: BTreeMap<Option<BrokerId>, u32>,
    /// When a fault last started or ended.
    pub(crate) last_changes: BTreeMap<Option<BrokerId>, Timestamp>,
    pub(crate) of_brokers: Vec<BrokerFault>,
    pub(crate) trio_changed_at: Timestamp,
    pub(crate) pause_files: BTreeMap<NodeId, Timestamp>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct BrokerFault {
    pub(crate) broker: BrokerId,
    pub(crate) kind: FaultKind,
    pub(crate) began_at: Timestamp,
    pub(crate) ended_at: Option<Timestamp>,
    /// When an audit record of Tanist first named this fault.
    pub(crate) reported_at: Option<Timestamp>,
}

impl BrokerFault {
    /// Returns whether the fault can leave all Tanist nodes without any response from the broker.
    fn stops_responses(&self) -> bool {
        match self.kind {
            FaultKind::ClientCut(listeners) | FaultKind::ClientFreeze(listeners, _) => {
                !matches!(listeners, AffectedListeners::Only(_))
            }
            FaultKind::Kill
            | FaultKind::Hang
            | FaultKind::HangAtFailover
            | FaultKind::DiskStall => true,
            _ => false,
        }
    }

    /// Returns whether the fault had begun at this time, and had not been over for `span`.
    pub(crate) fn is_recent_at(&self, at: Timestamp, span: Duration) -> bool {
        self.began_at <= at
            && self
                .ended_at
                .is_none_or(|ended_at| at < ended_at.plus(span))
    }
}

impl FaultHistory {
    pub(crate) fn is_active(&self, key: Option<BrokerId>) -> bool {
        self.active.get(&key).is_some_and(|count| *count > 0)
    }

    /// Returns whether the broker and Kafka as a whole have had no fault for this long.
    pub(crate) fn is_quiet_for(&self, broker: BrokerId, now: Timestamp, span: Duration) -> bool {
        [Some(broker), None].into_iter().all(|key| {
            let quiet = self
                .last_changes
                .get(&key)
                .is_none_or(|at| span <= now.since(*at));
            quiet && !self.is_active(key)
        })
    }

    /// Returns whether all faults of the broker within `span` are over and lasted at most
    /// `BLIP_MAX`. Kafka as a whole must have had no fault in that time either.
    pub(crate) fn had_only_blip(&self, broker: BrokerId, now: Timestamp, span: Duration) -> bool {
        let short = self.recent(broker, now, span).all(|fault| {
            fault
                .ended_at
                .is_some_and(|ended_at| ended_at.since(fault.began_at) <= BLIP_MAX)
        });
        let others = self
            .last_changes
            .get(&None)
            .is_none_or(|at| span <= now.since(*at));
        !self.is_active(Some(broker)) && !self.is_active(None) && short && others
    }

    /// Returns the faults that the broker has, or has had within this time.
    pub(crate) fn recent(
        &self,
        broker: BrokerId,
        now: Timestamp,
        span: Duration,
    ) -> impl Iterator<Item = &BrokerFault> {
        self.of_brokers
            .iter()
            .filter(move |fault| fault.broker == broker && fault.is_recent_at(now, span))
    }

    pub(crate) fn all_quiet_for(&self, now: Timestamp, span: Duration) -> bool {
        self.active.values().all(|count| *count == 0)
            && self.last_changes.values().all(|at| span <= now.since(*at))
    }
}

/// Allows a node to send the steps of a committed plan.
#[derive(Debug, Clone)]
struct SendPermit {
    record: RecordIndex,
    digest: PlanDigest,
    plan: Plan,
    term: Term,
    until: Timestamp,
    /// Steps that the actuator has received, has done, and has failed to do.
    applied: BTreeSet<u16>,
    done: BTreeSet<u16>,
    failed: Option<u16>,
    /// A step without a response that has not been read back yet.
    without_response: Option<u16>,
    /// Whether an audit record has extended the plan's intent since the last step was sent. Some
    /// steps may be sent only after such a record.
    confirmed: bool,
}

impl SendPermit {
    fn new(
        record: RecordIndex,
        term: Term,
        until: Timestamp,
        digest: PlanDigest,
        plan: &Plan,
    ) -> Self {
        Self {
            record,
            digest,
            plan: plan.clone(),
            term,
            until,
            applied: BTreeSet::new(),
            done: BTreeSet::new(),
            failed: None,
            without_response: None,
            confirmed: false,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Checks {
    leader_of_term: BTreeMap<Term, NodeId>,
    leading: BTreeMap<NodeId, Term>,
    permits: BTreeMap<NodeId, Vec<SendPermit>>,
    /// When each node first sent its uncommitted Raft entries, by its own clock.
    entries_sent_at: BTreeMap<NodeId, BTreeMap<(Term, RaftIndex), Timestamp>>,
    /// The plan's audit record, the step and the start time of each operation.
    operations: BTreeMap<(NodeId, OperationId), (RecordIndex, u16, Timestamp)>,
    sent_writes: VecDeque<execution::SentWrite>,
    /// Hashes of all audit records. The fields below hold the state that follows from them.
    chain: BTreeMap<RecordIndex, Digest>,
    head: Option<ChainHead>,
    log_started: Option<(Timestamp, LogTime)>,
    newest_at: LogTime,
    policies: BTreeMap<Digest, Policy>,
    /// The mode in the newest policy.
    mode: Option<Mode>,
    paused: Option<LogTime>,
    /// When the maintenance of each broker began and ends.
    maintenance: BTreeMap<BrokerId, (LogTime, LogTime)>,
    cool_downs: BTreeMap<BrokerId, LogTime>,
    pending_undos: BTreeMap<PartitionId, (IncidentId, Vec<BrokerId>)>,
    decided_by: BTreeMap<PlanDigest, (NodeId, Term)>,
    alerts: alerts::AlertChecks,
    lasting_faults: lasting_faults::LastingFaults,
    /// When each node last reported a broker as unreachable (`None`), or with a gray failure.
    failure_reports: BTreeMap<(NodeId, BrokerId, Option<FindingKind>), Timestamp>,
    reviews: BTreeMap<IncidentId, Vec<review::ReviewAnswer>>,
    /// The changes that the language model had to check against the operators' rules (`llm.rules`).
    /// Such a change may run only after the model or a person has approved it.
    changes_under_rules: BTreeSet<IncidentId>,
    open_intents: BTreeMap<PlanDigest, Timestamp>,
    /// The longest time by which the brokers' metadata has lagged while intents were open. A plan
    /// may stay open longer because of it. It is reset when no intent is open.
    metadata_delay_of_open_intents: Duration,
    /// Since when a failover has been blocked by a less urgent plan, such as a change or a
    /// failback, whose step has got no response from Kafka.
    failover_waits_since: Option<Timestamp>,
    approvals: BTreeMap<PlanDigest, BTreeSet<Person>>,
    rejections: rejections::Rejections,
    changes: BTreeMap<ChangeId, changes::RequestedChange>,
    plans: BTreeMap<PlanDigest, (IncidentId, Plan)>,
    move_counts: BTreeMap<(IncidentId, PartitionId), incidents::MoveCounts>,
    /// The broker of each incident, and how many faults it had had when the incident was opened.
    incident_faults: BTreeMap<IncidentId, (BrokerId, u32)>,
    /// For each broker, how many faults it had had at its last isolation.
    isolated_at_fault: BTreeMap<BrokerId, u32>,
    expected_findings: BTreeMap<BrokerId, ExpectedFinding>,
    detection: DetectionTracker,
    trio_health: TrioHealth,
    schedule: schedule::CheckSchedule,
    deleted_records: deleted_records::DeletedRecords,
    wrong_choices: chosen_leaders::WrongChoices,
    lost_ranges_checked: usize,
    consumer_losses_checked: usize,
    recoveries: recovery::Recoveries,
    removed_replicas_checked: usize,
    fast_failovers: fast_failover::FastFailovers,
    /// Partitions to which another tool has given other replicas.
    reassigned_by_others: BTreeSet<PartitionId>,
    /// How often each check has run. A check that never ran proves nothing.
    check_counts: BTreeMap<&'static str, u64>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct ExpectedFinding {
    started_at: Timestamp,
    deadlines: &'static [FindingDeadline],
    /// How much longer than usual the nodes wait for this broker, because it has paused before.
    learned_timeout: Duration,
    /// The worst local health score in the trio since the fault began.
    local_health: u8,
}

#[derive(Debug, Clone, Copy, Default)]
struct TrioHealth {
    /// `None` if there are no two healthy nodes that reach each other.
    healthy_since: Option<Timestamp>,
    /// `None` while a node leads.
    leaderless_since: Option<Timestamp>,
    /// The last moment without a trio leader.
    led_since: Timestamp,
    /// `None` unless more than one node acts as trio leader.
    led_twice_since: Option<Timestamp>,
}

impl Checks {
    pub(crate) fn on_event(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        note: &CheckEvent,
    ) -> Result<(), Violation> {
        match note {
            CheckEvent::RoleChanged(role) => self.on_role_change(scene, node, *role),
            CheckEvent::RecordCommitted(kept) => {
                self.note_decider(kept);
                self.on_record(scene, node, kept)
            }
            CheckEvent::StepStarted {
                operation,
                step,
                term,
                within,
            } => self.on_step_started(scene, node, *operation, step, *term, *within),
            CheckEvent::ChangeRequestSent {
                operation: operation_id,
                call,
                request,
            } => self.on_change_request(scene, node, *operation_id, *call, request),
            CheckEvent::StepFinished(operation, status) => {
                self.on_step_finished(node, *operation, status);
                Ok(())
            }
            CheckEvent::Bug(message) => scene.fail("S20", Some(node), message.clone()),
            CheckEvent::Notified(_) | CheckEvent::Warning(_) => Ok(()),
        }
    }

    pub(crate) fn on_process_exit(&mut self, node: NodeId) {
        self.leading.remove(&node);
        self.permits.remove(&node);
        self.operations.retain(|(owner, _), _| *owner != node);
        self.schedule.on_process_exit(node);
        self.fast_failovers.on_process_exit(node);
        // Forget the writes of this process. The node's next process numbers its operations from 1
        // again, so their IDs would collide.
        self.sent_writes.retain(|write| write.node != node);
    }

    pub(crate) fn check_counts(&self) -> &BTreeMap<&'static str, u64> {
        &self.check_counts
    }

    pub(crate) fn detection_stats(&self) -> DetectionStats {
        self.detection.stats
    }

    fn count_check(&mut self, number: &'static str) {
        let count = self.check_counts.entry(number).or_default();
        *count = count.saturating_add(1);
    }
}

/// A fault that lasts at most this long does not count as a broker's failure, although it may break
/// one connection.
const BLIP_MAX: Duration = Duration::from_millis(8);

impl Scene<'_> {
    /// Reports a failed check.
    ///
    /// Errors: the violation, if it ends the run.
    pub(crate) fn fail(
        self,
        number: &'static str,
        node: Option<NodeId>,
        description: String,
    ) -> Result<(), Violation> {
        self.enforcement.report(Violation {
            invariant: number,
            at: self.now,
            node,
            description,
        })
    }

    /// Like [`Scene::fail`], for checks at the end of a simulation. The violation always fails the
    /// run, even for one of the `RATED_CHECKS`, which may be late now and then. Something that has
    /// not ended long after the last fault is stuck, not just late.
    pub(crate) fn violation(self, number: &'static str, description: String) -> Option<Violation> {
        if self.enforcement.is_muted(number) {
            return None;
        }
        Some(Violation {
            invariant: number,
            at: self.now,
            node: None,
            description,
        })
    }
}
