//! Injects a bug into a simulated process: it drops, repeats or invents events and effects. The
//! parts of the process stay unchanged.

mod events;
mod records;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::injected_bug::InjectedBug;
use tanist_controller::event::{Effect, Event, NodeRole, OperationId, PeerReport, StepResult};
use tanist_controller::state::State;
use tanist_failover::policy::Policy;
use tanist_model::audit::record::{AuditRecord, Body};
use tanist_model::basics::ids::{BrokerId, NodeId, Term};
use tanist_model::basics::time::Timestamp;
use tanist_model::change::plan::ChangeStep;
use tanist_model::failover::decision::DecidedAction;
use tanist_model::failover::outcome::{OutcomeStatus, StepStatus};
use tanist_model::failover::plan::{Action, Origin, Plan, Step, StepCondition};
use tanist_model::kafka::metadata::PartitionSet;
use tanist_model::settings::alert_level::AlertLevel;

/// Operations that this module starts have IDs from here on.
const FIRST_INJECTED_OPERATION: u64 = 1 << 60;

/// How long a step may be sent: if this module injects the step, and with the bug `OverlongLease`.
const INJECTED_LEASE: Duration = Duration::from_millis(800);
const OVERLONG_LEASE: Duration = Duration::from_secs(60);

const OUTCOME_DELAY: Duration = Duration::from_secs(150);

const REPEATS_MAX: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct BugInjector {
    bug: InjectedBug,
    me: NodeId,
    voters: BTreeSet<NodeId>,
    leading_term: Option<Term>,
    events_seen: u64,
    refusing_broker: Option<BrokerId>,
    silent_broker: Option<BrokerId>,
    injected_operations: u64,
    /// The topic names in the newest metadata, separated by spaces.
    topic_names: String,
    last_intent: Option<AuditRecord>,
    repeats: u32,
    delayed_proposals: VecDeque<(Timestamp, Vec<Vec<u8>>)>,
    early_step: Option<EarlyStep>,
    injected_events: Vec<Event>,
}

/// A step that an injected bug has sent before the controller asked for it. When the controller
/// does ask, it gets the result of this early operation.
#[derive(Debug)]
struct EarlyStep {
    step: Step,
    operation_id: OperationId,
    result: Option<StepResult>,
    requested_as: Option<OperationId>,
}

impl BugInjector {
    pub(super) fn new(bug: InjectedBug, me: NodeId, voters: BTreeSet<NodeId>) -> Self {
        Self {
            bug,
            me,
            voters,
            ..Self::default()
        }
    }

    pub(super) fn is_disabled(&self) -> bool {
        self.bug == InjectedBug::None
    }

    /// Returns whether the trio leader adds missing nodes to the Raft group.
    pub(super) fn updates_members(&self) -> bool {
        self.bug != InjectedBug::SingleNodeRaft
    }

    pub(super) fn alter_prompt(&self, prompt: String) -> String {
        if self.bug == InjectedBug::TopicNamesInPrompts {
            format!("{prompt} {}", self.topic_names)
        } else {
            prompt
        }
    }

    pub(super) fn take_injected_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.injected_events)
    }

    /// Returns the state that a node continues with after a change of trio leader, if the bug makes
    /// it forget something.
    pub(super) fn forget_state(&self, role: NodeRole, state: &State) -> Option<State> {
        if matches!(role, NodeRole::Leaderless(_)) {
            return None;
        }

        let mut state = state.clone();
        match self.bug {
            InjectedBug::ForgetsCoolDowns => state
                .brokers
                .values_mut()
                .for_each(|status| status.cool_down = None),
            InjectedBug::ForgetsSuspicions => state
                .brokers
                .values_mut()
                .for_each(|status| status.suspicions.clear()),
            InjectedBug::ForgetsRejections => state
                .brokers
                .values_mut()
                .for_each(|status| status.repair.rejections.clear()),
            InjectedBug::ForgetsIntents => state.intents.clear(),
            InjectedBug::ForgetsPause => state.operator_pause = None,
            _ => return None,
        }

        Some(state)
    }

    pub(super) fn alter_effects(
        &mut self,
        effects: Vec<Effect>,
        role: NodeRole,
        now: Timestamp,
    ) -> Vec<Effect> {
        let term = match role {
            NodeRole::Leader(term) => Some(term),
            NodeRole::Follower { .. } | NodeRole::Leaderless(_) => None,
        };
        let mut altered = Vec::new();
        while let Some((_, entries)) = self.delayed_proposals.pop_front_if(|(due, _)| *due <= now) {
            altered.push(Effect::Propose(entries));
        }

        for effect in effects {
            match effect {
                Effect::Propose(entries) => self.alter_proposal(entries, term, now, &mut altered),
                Effect::Apply {
                    operation,
                    step,
                    term,
                    within,
                } => {
                    self.alter_apply(operation, *step, term, within, &mut altered);
                }
                Effect::StoreRecord(kept) => {
                    self.on_record(&kept.record, term, &mut altered);
                    altered.push(Effect::StoreRecord(kept));
                }
                Effect::Notify(Some(mut alerts)) if self.bug == InjectedBug::NeverPages => {
                    alerts.retain(|alert| alert.level != AlertLevel::Page);
                    altered.push(Effect::Notify(Some(alerts)));
                }
                Effect::Notify(Some(mut alerts)) if self.bug == InjectedBug::DowngradesPages => {
                    for alert in alerts.iter_mut().filter(|alert| alert.incident.is_some()) {
                        alert.level = alert.level.min(AlertLevel::Ticket);
                    }
                    altered.push(Effect::Notify(Some(alerts)));
                }
                Effect::Notify(Some(alerts)) if self.bug == InjectedBug::RepeatsAlerts => {
                    altered.extend([
                        Effect::Notify(Some(Vec::new())),
                        Effect::Notify(Some(alerts)),
                    ]);
                }
                other => altered.push(other),
            }
        }

        altered
    }

    fn alter_proposal(
        &mut self,
        entries: Vec<Vec<u8>>,
        term: Option<Term>,
        now: Timestamp,
        altered: &mut Vec<Effect>,
    ) {
        let records = records::decode(&entries);
        if self.bug == InjectedBug::ActsBeforeCommit
            && let Some(term) = term
        {
            let actions = records
                .iter()
                .filter_map(intent_plan)
                .map(|(plan, _)| plan.clone());
            for plan in actions.collect::<Vec<_>>() {
                self.inject_steps(&plan, term, altered);
            }
        }

        let holds = |wanted: fn(&Body) -> bool| records.iter().any(|record| wanted(&record.body));
        let outcome = holds(|body| matches!(body, Body::Outcome(_)));
        let closed = holds(|body| matches!(body, Body::IncidentClosed { .. }));
        match self.bug {
            InjectedBug::NoOutcomes if outcome => {}
            InjectedBug::NeverCloses if closed => self.injected_events.push(Event::ProposalDropped),
            InjectedBug::LateOutcomes if outcome => self
                .delayed_proposals
                .push_back((now.plus(OUTCOME_DELAY), entries)),
            injected => {
                altered.push(Effect::Propose(
                    records::alter_records(injected, records).unwrap_or(entries),
                ));
            }
        }
    }

    fn alter_apply(
        &mut self,
        operation: OperationId,
        step: Step,
        term: Term,
        within: Duration,
        altered: &mut Vec<Effect>,
    ) {
        if let Some(early) = self.early_step.as_mut().filter(|early| early.step == step) {
            early.requested_as = Some(operation);
            return self.respond_to_early_step();
        }

        if self.bug == InjectedBug::KeepsThrottles && removes_throttle(&step.action) {
            let status = StepStatus::Done {
                applied: PartitionSet::default(),
                refused: Vec::new(),
            };
            let result = StepResult {
                status,
                message: None,
                kafka_message: None,
                only_elected: false,
                open_request: None,
            };

            return self
                .injected_events
                .push(Event::StepFinished { operation, result });
        }

        let within = if self.bug == InjectedBug::OverlongLease {
            OVERLONG_LEASE
        } else {
            within
        };
        let sent = |operation, step: &Step| Effect::Apply {
            operation,
            step: Box::new(step.clone()),
            term,
            within,
        };

        altered.push(sent(operation, &step));
        match self.bug {
            InjectedBug::ActsTwice => altered.push(sent(self.next_operation_id(), &step)),
            InjectedBug::SkipsVerification => {
                let steps = self
                    .last_intent
                    .as_ref()
                    .and_then(intent_plan)
                    .map(|(plan, _)| plan.steps.clone());
                let next = steps
                    .into_iter()
                    .flatten()
                    .find(|later| step.number < later.number);

                if let Some(next) = next.filter(|next| {
                    next.when == StepCondition::AfterPreviousStep && self.early_step.is_none()
                }) {
                    let operation = self.next_operation_id();
                    altered.push(sent(operation, &next));
                    self.early_step = Some(EarlyStep {
                        step: next,
                        operation_id: operation,
                        result: None,
                        requested_as: None,
                    });
                }
            }
            _ => {}
        }
    }

    /// Reports the result of the early step once the controller has asked for it.
    fn respond_to_early_step(&mut self) {
        let has_response = self
            .early_step
            .as_ref()
            .is_some_and(|early| early.requested_as.is_some() && early.result.is_some());
        if let Some(EarlyStep {
            requested_as: Some(operation),
            result: Some(result),
            ..
        }) = self.early_step.take_if(|_| has_response)
        {
            self.injected_events
                .push(Event::StepFinished { operation, result });
        }
    }

    fn on_record(&mut self, record: &AuditRecord, term: Option<Term>, altered: &mut Vec<Effect>) {
        if intent_plan(record).is_some() {
            self.last_intent = Some(record.clone());
        }
        let Body::Outcome(outcome) = &record.body else {
            return;
        };

        let again = self.bug == InjectedBug::RepeatsPlans
            && outcome.status == OutcomeStatus::Done
            && self.repeats < REPEATS_MAX;
        if !again || term != Some(record.term) {
            return;
        }
        let Some(last) = self.last_intent.as_ref() else {
            return;
        };

        let found = intent_plan(last).is_some_and(|(plan, digest)| {
            digest == outcome.plan && matches!(plan.origin, Origin::Finding { .. })
        });
        if found {
            self.repeats = self.repeats.saturating_add(1);
            altered.extend(
                records::encode(&AuditRecord {
                    at: record.at,
                    ..last.clone()
                })
                .map(Effect::Propose),
            );
        }
    }

    fn inject_steps(&mut self, plan: &Plan, term: Term, altered: &mut Vec<Effect>) {
        for step in plan
            .steps
            .iter()
            .filter(|step| step.when == StepCondition::Immediately)
        {
            let operation = self.next_operation_id();
            let step = Box::new(step.clone());
            altered.push(Effect::Apply {
                operation,
                step,
                term,
                within: INJECTED_LEASE,
            });
        }
    }

    fn next_operation_id(&mut self) -> OperationId {
        self.injected_operations = self.injected_operations.wrapping_add(1);
        OperationId(FIRST_INJECTED_OPERATION.saturating_add(self.injected_operations))
    }

    /// Returns reports that pretend to come from the other nodes.
    pub(super) fn fake_reports(&self, report: &PeerReport) -> Vec<Event> {
        if self.bug != InjectedBug::QuorumOfOne {
            return Vec::new();
        }
        let others = self.voters.iter().filter(|node| **node != self.me);
        others
            .map(|node| Event::Reported {
                from: *node,
                report: report.clone(),
            })
            .collect()
    }
}

fn removes_throttle(action: &Action) -> bool {
    let Action::Change(ChangeStep::ChangeSettings { settings }) = action else {
        return false;
    };
    settings
        .iter()
        .any(|setting| setting.to.is_none() && setting.name.contains(".throttled."))
}

fn intent_plan(record: &AuditRecord) -> Option<(&Plan, tanist_model::failover::plan::PlanDigest)> {
    let Body::Decided(decision) = &record.body else {
        return None;
    };
    let DecidedAction::Act { .. } = decision.verdict else {
        return None;
    };
    decision.plan.as_ref().zip(decision.plan_digest)
}

/// Returns the settings for the nodes. Some bugs change them.
pub(super) fn adjust_policy(bug: InjectedBug, mut policy: Policy) -> Policy {
    match bug {
        InjectedBug::StaleMetadata => policy.limits.metadata_age_max = Duration::from_secs(86_400),
        InjectedBug::NoReportExpiry => policy.limits.report_age_max = Duration::from_secs(60),
        InjectedBug::IgnoresLocalHealth => policy.limits.abstain_at_health_score = u8::MAX,
        InjectedBug::NoFailback => policy.act.failback_after = Duration::from_secs(86_400),
        _ => {}
    }
    policy
}
