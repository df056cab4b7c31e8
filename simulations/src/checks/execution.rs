//! Checks each step and request that a node sends: committed first, within its lease, in order,
//! once, and not while paused.

use std::time::Duration;

use crate::kafka::fast_failover::failover_partitions;
use crate::kafka::protocol::{CallId, ElectionKind, ReplicationFactorChange, Request};
use tanist_consensus::wire::RaftPeerMessage;
use tanist_controller::event::{CommittedRecord, OperationId};
use tanist_failover::policy::Mode;
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::{BrokerId, NodeId, RaftIndex, Term};
use tanist_model::change::plan::SettingOwner;
use tanist_model::failover::decision::DecidedAction;
use tanist_model::failover::outcome::{NotSentReason, StepOutcome, StepStatus};
use tanist_model::failover::plan::{Action, Plan, Step, StepCondition};

use super::kafka_requests::SentRequest;
use super::recovery::is_shortened_order;
use super::{Checks, Machine, Scene, SendPermit, Violation};

/// Allowance for timers and rounding.
const TIMER_SLACK: Duration = Duration::from_millis(2);

/// How soon all nodes must know of a pause file: a poll every 250 ms, a report and a commit.
const PAUSE_FILE_DELAY_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SentWrite {
    pub(super) node: NodeId,
    pub(super) operation: OperationId,
    pub(super) call: CallId,
    pub(super) kind: &'static str,
    /// The broker whose settings the request changes. Each broker gets a request of its own.
    pub(super) settings_of: Option<BrokerId>,
    /// The request itself, if it has one of the shortened replica lists that a recovery tries on
    /// Kafka 3.9. One operation may send several such requests, but each only once.
    pub(super) shortened_order: Option<Request>,
}

/// How many sent requests are remembered to detect a repeated one. This covers a few operations
/// that each try every broker.
const SENT_WRITES_MAX: usize = 256;

impl Checks {
    /// Notes when a trio leader first sends each entry of its log.
    pub(crate) fn on_raft_message(
        &mut self,
        scene: Scene<'_>,
        from: NodeId,
        message: &RaftPeerMessage,
    ) {
        let Some(machine) = scene.machines.get(&from) else {
            return;
        };

        for entry in &message.entries {
            if entry.index > message.commit {
                self.entries_sent_at
                    .entry(from)
                    .or_default()
                    .entry((Term(entry.term), RaftIndex(entry.index)))
                    .or_insert(machine.clock.local(scene.now));
            }
        }
    }

    /// Returns how long ago a node first sent a committed audit record to its followers, by its own
    /// clock. Forgets the send times of the Raft entries up to that record.
    ///
    /// The node's time to act counts from this moment, because no follower can have restarted its
    /// election timer for the record earlier.
    fn take_time_since_sending(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        kept: &CommittedRecord,
    ) -> Duration {
        let (Some(machine), Some(entries)) = (
            scene.machines.get(&node),
            self.entries_sent_at.get_mut(&node),
        ) else {
            return Duration::ZERO;
        };

        let position = (kept.record.term, kept.raft_index);
        let sent_at = entries.get(&position).copied();
        entries.retain(|sent, _| *sent > position);
        sent_at.map_or(Duration::ZERO, |at| {
            machine.clock.local(scene.now).since(at)
        })
    }

    /// Updates which steps a node may send after an audit record is committed. Only the trio leader
    /// that wrote the record gets a permit, once it sees the commit itself. The permit's time limit
    /// counts from when the node first sent the record to its followers.
    pub(super) fn update_permits(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        kept: &CommittedRecord,
    ) {
        let used = self.take_time_since_sending(scene, node, kept);
        let until = |valid_for: Duration| {
            let span = valid_for.saturating_sub(used);
            let own = scene
                .machines
                .get(&node)
                .map_or(span, |machine| machine.clock.world_duration(span));
            scene.now.plus(own).plus(TIMER_SLACK)
        };
        match &kept.record.body {
            Body::Decided(decision) => {
                let (DecidedAction::Act { valid_for, .. }, Some(plan), Some(digest)) =
                    (&decision.verdict, &decision.plan, decision.plan_digest)
                else {
                    return;
                };
                if kept.record.written_by == node {
                    let record = kept.head.index;
                    let term = kept.record.term;
                    let permit = SendPermit::new(record, term, until(*valid_for), digest, plan);
                    self.permits.entry(node).or_default().push(permit);
                }
            }
            Body::IntentExtended {
                plan,
                steps,
                valid_for,
            } if kept.record.written_by == node => {
                let all = self.permits.entry(node).or_default();
                for permit in all.iter_mut().filter(|permit| permit.digest == *plan) {
                    permit.until = until(*valid_for);
                    permit.confirmed = true;
                    // A step got no response, but the trio leader has read its partitions back, and
                    // all are as intended. So the step counts as done.
                    if let Some(number) = permit
                        .without_response
                        .filter(|number| is_step_done(*number, &permit.plan, steps))
                    {
                        permit.without_response = None;
                        permit.done.insert(number);
                    }
                }
            }
            Body::Outcome(outcome) => {
                self.permits
                    .entry(node)
                    .or_default()
                    .retain(|permit| permit.digest != outcome.plan);
            }
            _ => {}
        }
    }

    pub(super) fn on_step_started(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        operation: OperationId,
        step: &Step,
        term: Term,
        within: Duration,
    ) -> Result<(), Violation> {
        self.count_check("11");
        if self.mode(scene) == Mode::Observe {
            scene.fail(
                "11",
                Some(node),
                "tries to change Kafka in observe mode".to_owned(),
            )?;
        }

        self.count_check("2");
        self.count_check("3");
        self.count_check("9");
        let permits = self.permits.entry(node).or_default();
        let permit = permits
            .iter_mut()
            .find(|permit| permit.term == term && permit.plan.steps.contains(step));
        let Some(permit) = permit else {
            return scene.fail(
                "2",
                Some(node),
                format!(
                    "{} of term {term} has no committed intent",
                    step.action.name()
                ),
            );
        };

        let left = scene
            .machines
            .get(&node)
            .map_or(within, |machine| machine.clock.world_duration(within));
        if permit.until < scene.now.plus(left) {
            scene.fail(
                "2",
                Some(node),
                format!("a step may be sent for {within:?}, longer than its lease"),
            )?;
        }

        step_order_violation(permit, step).map_or(Ok(()), |(number, what)| {
            scene.fail(number, Some(node), what)
        })?;
        let again = !permit.applied.insert(step.number);
        permit.confirmed = false;
        let SendPermit { record, digest, .. } = *permit;
        let short = digest.short();
        self.operations
            .insert((node, operation), (record, step.number, scene.now));
        self.count_check("S2");

        if again {
            scene.fail(
                "S2",
                Some(node),
                format!("step {} of {short} is sent a second time", step.number),
            )?;
        }

        if let Action::Isolate { broker } = step.action {
            self.check_isolation(scene, broker)?;
        }

        self.check_step_against_faults(scene, digest, step)?;
        self.check_not_paused(scene, node)
    }

    pub(super) fn on_step_finished(
        &mut self,
        node: NodeId,
        operation: OperationId,
        status: &StepStatus,
    ) {
        let Some((record, step, _)) = self.operations.get(&(node, operation)).copied() else {
            return;
        };

        let permit = self
            .permits
            .entry(node)
            .or_default()
            .iter_mut()
            .find(|permit| permit.record == record);
        let Some(permit) = permit else { return };
        match status {
            StepStatus::Done { .. } | StepStatus::DryRun => {
                permit.done.insert(step);
            }
            // Nothing was sent. The step may be sent again after another commit.
            StepStatus::NotSent(NotSentReason::Expired) => {
                permit.applied.remove(&step);
            }
            StepStatus::NoResponse => permit.without_response = Some(step),
            StepStatus::NotSent(_) | StepStatus::Refused(_) | StepStatus::NotConfirmed => {
                permit.failed = Some(step);
            }
        }
    }

    /// Checks that neither a committed pause nor a pause file forbids to act. Every node must know
    /// of a pause file `PAUSE_FILE_DELAY_MAX` after it was created.
    fn check_not_paused(&mut self, scene: Scene<'_>, node: NodeId) -> Result<(), Violation> {
        self.count_check("S4");
        if scene
            .state_of(node)
            .is_some_and(|state| state.operator_pause.is_some())
        {
            scene.fail(
                "S4",
                Some(node),
                "acts while automation is paused".to_owned(),
            )?;
        }

        self.count_check("6");
        for (at, since) in &scene.fault_history.pause_files {
            let known = scene.now.since(*since) >= PAUSE_FILE_DELAY_MAX;
            let has_received = *at == node
                || (scene.net.is_healthy(*at, node)
                    && scene.machines.get(at).is_some_and(Machine::is_healthy)
                    && scene.now.since(scene.fault_history.trio_changed_at)
                        >= PAUSE_FILE_DELAY_MAX);
            if known && has_received {
                scene.fail(
                    "6",
                    Some(node),
                    format!("acts although {at} has a pause file"),
                )?;
            }
        }

        Ok(())
    }

    pub(super) fn on_change_request(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        operation_id: OperationId,
        call: CallId,
        request: &Request,
    ) -> Result<(), Violation> {
        self.count_check("11");
        if self.mode(scene) == Mode::Observe {
            scene.fail("11", Some(node), "changes Kafka in observe mode".to_owned())?;
        }

        let settings_of = match request {
            Request::AlterSettings(settings) => settings.keys().find_map(|owner| match owner {
                SettingOwner::Broker(broker) => Some(*broker),
                SettingOwner::Topic(_) | SettingOwner::AllBrokers => None,
            }),
            _ => None,
        };
        let recoveries = self
            .approved_recoveries(node, operation_id)
            .unwrap_or_default();
        let written = SentWrite {
            node,
            operation: operation_id,
            call,
            kind: request_kind(request),
            settings_of,
            shortened_order: is_shortened_order(&recoveries, request).then(|| request.clone()),
        };

        self.check_not_resent(scene, written)?;
        self.count_check("7");
        if let Request::ElectLeaders {
            kind: ElectionKind::Unclean,
            partitions,
        } = request
        {
            self.check_unclean_election(scene, node, partitions, &recoveries)?;
        }

        let known = self.operations.get(&(node, operation_id)).copied();
        let permits = self.permits.get(&node);
        let permit = known
            .and_then(|(record, ..)| permits?.iter().find(|permit| permit.record == record))
            .cloned();
        self.count_check("S2");
        let Some((permit, (_, step, since))) = permit.zip(known) else {
            return scene.fail(
                "S2",
                Some(node),
                "changes Kafka without a committed intent".to_owned(),
            );
        };

        self.count_check("S1");
        if permit.until < scene.now {
            let late = scene.now.since(permit.until);
            scene.fail(
                "S1",
                Some(node),
                format!("sends {late:?} after its lease expired"),
            )?;
        }

        let newer = self
            .leading
            .iter()
            .find(|(other, term)| **other != node && permit.term < **term);
        if let Some((other, term)) = newer {
            let what = format!(
                "sends in term {} while {other} leads term {term}",
                permit.term
            );
            scene.fail("S1", Some(node), what)?;
        }

        let sent = SentRequest {
            request,
            permit: &permit,
            step,
            step_started_at: since,
        };
        self.check_request(scene, node, sent)?;
        self.check_fast_failovers(scene, node, call, sent)
    }

    /// Checks that a request that may have changed Kafka is not sent again.
    fn check_not_resent(&mut self, scene: Scene<'_>, written: SentWrite) -> Result<(), Violation> {
        self.count_check("10");
        let same = |write: &&SentWrite| {
            write.call != written.call
                && SentWrite {
                    call: written.call,
                    ..(*write).clone()
                } == written
        };
        let again = self.sent_writes.iter().any(|write| same(&write));
        self.sent_writes.push_back(written.clone());
        while self.sent_writes.len() > SENT_WRITES_MAX {
            self.sent_writes.pop_front();
        }

        if again {
            let what = format!(
                "repeats a {} that may already have changed Kafka",
                written.kind
            );
            return scene.fail("10", Some(written.node), what);
        }

        Ok(())
    }

    pub(super) fn on_plan_started(
        &mut self,
        scene: Scene<'_>,
        record: &AuditRecord,
    ) -> Result<(), Violation> {
        let Body::Decided(decision) = &record.body else {
            return Ok(());
        };

        let (DecidedAction::Act { .. }, Some(plan), Some(digest), Some(incident)) = (
            &decision.verdict,
            &decision.plan,
            decision.plan_digest,
            record.incident,
        ) else {
            return Ok(());
        };

        self.count_check("9");
        if let Some(other) = self.open_intents.keys().next() {
            let what = format!(
                "{} starts while {} is running",
                digest.short(),
                other.short()
            );
            scene.fail("9", Some(record.written_by), what)?;
        }

        self.open_intents.insert(digest, scene.now);
        self.plans.insert(digest, (incident, plan.clone()));
        Ok(())
    }
}

fn is_step_done(number: u16, plan: &Plan, outcomes: &[StepOutcome]) -> bool {
    let step = plan.steps.iter().find(|step| step.number == number);
    let status = outcomes
        .iter()
        .find(|outcome| outcome.step == number)
        .map(|outcome| &outcome.status);
    let (Some(step), Some(StepStatus::Done { applied: done, .. })) = (step, status) else {
        return false;
    };

    step.action
        .moves()
        .iter()
        .flat_map(|moved| moved.partitions.iter())
        .all(|id| done.contains(&id))
}

/// Returns the invariant that a step violates because of its order, and a message.
fn step_order_violation(permit: &SendPermit, step: &Step) -> Option<(&'static str, String)> {
    if let Some(failed) = permit.failed.or(permit.without_response) {
        return Some((
            "9",
            format!("step {} is sent although step {failed} failed", step.number),
        ));
    }

    if let Some(running) = permit
        .applied
        .iter()
        .find(|number| !permit.done.contains(number) && **number != step.number)
    {
        return Some((
            "3",
            format!(
                "step {} is sent while step {running} is running",
                step.number
            ),
        ));
    }

    if step.when == StepCondition::AfterPreviousStep
        && !permit.confirmed
        && !permit.applied.contains(&step.number)
    {
        return Some((
            "3",
            format!(
                "step {} is sent before the previous step was verified",
                step.number
            ),
        ));
    }

    if step.when == StepCondition::AfterHeadStart
        && !permit.confirmed
        && !permit.applied.contains(&step.number)
    {
        return Some((
            "2",
            format!(
                "step {} is sent without a time limit of its own",
                step.number
            ),
        ));
    }

    None
}

fn request_kind(request: &Request) -> &'static str {
    match request {
        _ if failover_partitions(request).next().is_some() => "removal",
        Request::Reassign {
            factor_change: ReplicationFactorChange::Allowed,
            ..
        } => "reassignment",
        Request::Reassign { .. } => "reorder",
        Request::ElectLeaders { .. } => "election",
        Request::UnregisterBroker(_) => "unregistration",
        Request::AlterSettings(_) => "change of settings",
        Request::CreatePartitions { .. } => "creation of partitions",
        Request::CreateTopic(_) => "creation of a topic",
        _ => "request",
    }
}
