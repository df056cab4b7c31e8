//! Carries out what operators request about changes: plan, approve, reject, pause, resume and show
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::operators::{Answered, RequestContext};
use crate::changes::views::summary;
use crate::context::StepContext;
use crate::failover::review::change_brief;
use crate::planning::{NewPlan, PlanningSubject, RequestSender};
use crate::records::{IncidentRef, batch_version};
use crate::state::State;
use tanist_change_planner::tanist_settings::{MODE, plan_tanist_change};
use tanist_change_planner::{check_undo, expected_replicas, moved_partitions};
use tanist_failover::guard::DATA_LOSS_APPROVERS;
use tanist_failover::policy::Mode;
use tanist_model::answer::advice::AdviceView;
use tanist_model::answer::change::ChangeView;
use tanist_model::answer::response::{NotFound, OperatorResponse, RequestRefusal};
use tanist_model::audit::change::{Change, ChangeRecord, ChangeStatus};
use tanist_model::audit::record::{Body, OLDEST_RECORD_VERSION};
use tanist_model::basics::ids::{Actor, BrokerId, ChangeId, PartitionId, TopicId};
use tanist_model::basics::input::Reason;
use tanist_model::basics::risk::Risk;
use tanist_model::change::demotion::DemotionEnd;
use tanist_model::change::plan::{ChangePlan, ChangeStep, ChangeWarning};
use tanist_model::change::recovery::RecoveryProgress;
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::{ChangeCommand, ChangeRequest};
use tanist_model::failover::replication::BlockingFollowers;
use tanist_model::failover::review::{NoReview, Review};
use tanist_model::kafka::metadata::{ClusterMetadata, NamedPartitions, PartitionSet, Topic};
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_model::settings::people::PersonSetting;
use tanist_review::skipped_review;

/// How many partitions the plans of all open changes may contain together. With more, the
/// replicated state would not fit into a Raft snapshot.
const OPEN_PARTITIONS_MAX: usize = 30_000;

/// Has another thread make the preview of a change, or advice. Every node can do this. A preview
/// that needs no search, such as that for one of Tanist's own settings, is answered at once.
pub(crate) fn order_preview(
    context: &mut StepContext<'_>,
    sender: RequestSender,
    request: &OperatorRequest,
) {
    let subject = match &request.body {
        RequestBody::Change(ChangeCommand::Preview {
            request: change, ..
        }) => {
            if let Some(plan) = plan_at_once(context, change) {
                let answer = answer_with_preview(context, request, plan.map(Arc::new));
                return context.answer(sender, answer);
            }
            PlanningSubject::Change(change.clone())
        }
        _ => PlanningSubject::Advice,
    };

    context.order_plan(sender, request, subject);
}

/// Returns the plan or the refusal for a request that can be decided without the planner's thread,
/// such as a change of Tanist's own settings. Returns `None` for other requests.
fn plan_at_once(
    context: &StepContext<'_>,
    request: &ChangeRequest,
) -> Option<Result<ChangePlan, ChangeRefusal>> {
    let state = context.state;
    if context.options.voters.len() == 1
        && matches!(request, ChangeRequest::TanistSetting { name, .. } if name == MODE)
    {
        return Some(Err(ChangeRefusal::SingleNode));
    }

    // A node that reads only format 1 would take an account for a setting that it cannot apply.
    if let ChangeRequest::TanistSetting {
        name,
        value: Some(value),
        ..
    } = request
        && let Some(PersonSetting::Account(_)) = PersonSetting::from_name(name)
        && batch_version(context) == OLDEST_RECORD_VERSION
    {
        return Some(Err(ChangeRefusal::InvalidValue {
            name: name.clone(),
            value: value.clone(),
            allowed: "no account, until all nodes are upgraded".to_owned(),
        }));
    }

    if let ChangeRequest::Promote { brokers } = request
        && let Some(change) = state.open_demotion(brokers)
    {
        return Some(Err(ChangeRefusal::DemotionIsOpen { change }));
    }

    match check_undo(request, &state.changes) {
        Ok(()) => plan_tanist_change(
            request,
            context.file_policy,
            &state.settings,
            &state.changes,
        ),
        Err(why) => Some(Err(why)),
    }
}

/// Returns the answer that shows the preview of a change. If house rules apply, the answer also
/// contains the question for the language model, which the node then asks.
pub(crate) fn answer_with_preview(
    context: &StepContext<'_>,
    request: &OperatorRequest,
    plan: NewPlan,
) -> OperatorResponse {
    let mut change = match plan {
        Ok(plan) => new_change(context, plan, &Actor::Person(request.by.clone()), 0),
        Err(why) => return refused(why),
    };
    if let RequestBody::Change(command) = &request.body {
        change.reason = command.reason().cloned();
    }

    let brief = change_brief(context, &change);
    if brief.rule_check.is_some() {
        change.review = Some(Box::new(skipped_review(&brief, NoReview::Off)));
    }

    show(context, None, change)
}

pub(crate) fn answer_with_advice(advice: Result<AdviceView, ChangeRefusal>) -> OperatorResponse {
    advice.map_or_else(refused, |view| OperatorResponse::Advice(Box::new(view)))
}

/// Answers the requests to list or show changes, which every node can do without planning. Returns
/// `None` for other requests.
pub(crate) fn answer_question(
    context: &StepContext<'_>,
    command: &ChangeCommand,
) -> Option<OperatorResponse> {
    match command {
        ChangeCommand::List => {
            let summaries = context
                .state
                .changes
                .iter()
                .rev()
                .map(|(id, change)| summary(context, Some(*id), change))
                .collect();
            Some(OperatorResponse::Changes(summaries))
        }
        ChangeCommand::Show { change: id } => Some(match context.state.changes.get(id) {
            Some(change) => show(context, Some(*id), change.clone()),
            None => not_found(*id),
        }),
        _ => None,
    }
}

/// Answers a request that was carried out before. If it was about a change, returns the change.
pub(crate) fn answer_repeated(
    context: &StepContext<'_>,
    request: &OperatorRequest,
) -> OperatorResponse {
    let changes = &context.state.changes;
    let same = match &request.body {
        RequestBody::Change(
            ChangeCommand::Propose {
                request: wanted, ..
            }
            | ChangeCommand::Suggest {
                request: wanted, ..
            },
        ) => changes.iter().rev().find(|(_, change)| {
            change.by.person() == Some(&request.by) && change.plan.request == *wanted
        }),
        RequestBody::Change(
            ChangeCommand::Approve { change, .. }
            | ChangeCommand::Reject { change, .. }
            | ChangeCommand::Pause { change, .. }
            | ChangeCommand::Resume { change },
        ) => changes.get_key_value(change),
        _ => None,
    };

    match same {
        Some((id, change)) => show(context, Some(*id), change.clone()),
        None => OperatorResponse::Done {
            record: None,
            plan: None,
            reassigning: None,
        },
    }
}

fn refused(why: ChangeRefusal) -> OperatorResponse {
    OperatorResponse::Refused(RequestRefusal::Change(why))
}

/// Returns the answer for a person who wants to start or continue a change that was rejected.
fn rejection(id: ChangeId, change: &Change) -> Option<OperatorResponse> {
    let ChangeStatus::Rejected { by, .. } = &change.status else {
        return None;
    };
    Some(OperatorResponse::Refused(RequestRefusal::ChangeRejected {
        change: id,
        by: by.clone(),
    }))
}

fn not_found(id: ChangeId) -> OperatorResponse {
    OperatorResponse::NotFound(NotFound::Change(id))
}

/// Returns the change for a plan. At least `approvals_min` people have to approve it, whatever its
/// risk.
fn new_change(
    context: &StepContext<'_>,
    plan: Arc<ChangePlan>,
    by: &Actor,
    approvals_min: u8,
) -> Change {
    let policy = &context.options.policy;
    let is_dangerous = plan.warnings.iter().any(ChangeWarning::needs_approval);
    let approvals_needed = match plan.risk {
        // A recovery needs only one approval, although it can lose data. Its partitions are down,
        // and a person who is alone on call would otherwise use Kafka's unclean election, which can
        // lose far more.
        Risk::DataLoss if plan.request.is_recovery() => 1,
        Risk::DataLoss => DATA_LOSS_APPROVERS,
        // A costly change needs an approval, unless Tanist itself requests it in mode `auto`.
        // Tanist only does that to restore replicas that were lost during a failover.
        Risk::Costly => u8::from(policy.mode != Mode::Auto || *by != Actor::Tanist),
        Risk::None => 0,
        Risk::Reversible => {
            u8::from(policy.mode != Mode::Auto || policy.approval.second_person || is_dangerous)
        }
    };

    let expires_at = context.log_time.plus(policy.act.approval_expires);
    Change::new(
        plan,
        by.clone(),
        context.now.wall_ms,
        approvals_needed.max(approvals_min),
        expires_at,
    )
}

/// Returns the answer that shows a change. A preview and a change that is not recorded yet have no
/// ID.
fn show(context: &StepContext<'_>, id: Option<ChangeId>, change: Change) -> OperatorResponse {
    let replaces = change
        .replaces
        .and_then(|old| Some((old, context.state.changes.get(&old)?.plan_as_carried_out())));

    let plans = replaces.iter().map(|(_, plan)| plan).chain([&change.plan]);
    let mentioned: BTreeSet<TopicId> = plans
        .flat_map(|plan| &plan.steps)
        .flat_map(topics_of)
        .collect();
    let topics: BTreeMap<TopicId, Topic> = mentioned
        .into_iter()
        .filter_map(|id| Some((id, context.metadata()?.topics.get(&id)?.clone())))
        .collect();
    let summary = summary(context, id, &change);
    let overlaps = overlapping_changes(context, id, &change);

    let mut plan = change.plan_as_carried_out();
    if let Some(partitions) = kept_unexpectedly(context, &change) {
        let warnings = &mut Arc::make_mut(&mut plan).warnings;
        warnings.push(ChangeWarning::KeepsLeading { partitions });
    }
    let Change { effect, review, .. } = change;
    OperatorResponse::Change(Box::new(ChangeView {
        summary,
        replaces,
        overlaps,
        topics,
        effect,
        plan,
        review,
    }))
}

/// Returns the partitions that a demotion has left with its brokers, although its plan did not say
/// so. `None` if there are none.
fn kept_unexpectedly(context: &StepContext<'_>, change: &Change) -> Option<NamedPartitions> {
    let brokers = change.plan.request.demoted()?.iter();
    let kept = brokers.filter_map(|broker| change.other_leaders.get(broker));
    let kept = context.metadata()?.named(kept.flat_map(PartitionSet::iter));
    (change.status == ChangeStatus::Done && !kept.is_empty()).then_some(kept)
}

/// See [`ChangeView::overlaps`].
fn overlapping_changes(
    context: &StepContext<'_>,
    id: Option<ChangeId>,
    change: &Change,
) -> Vec<ChangeId> {
    if change.has_begun() || change.has_ended() {
        return Vec::new();
    }

    let topics: BTreeSet<TopicId> = change.plan.steps.iter().flat_map(topics_of).collect();
    let mut overlaps = Vec::new();
    for (other_id, other) in &context.state.changes {
        if other.has_ended() || [id, change.replaces].contains(&Some(*other_id)) {
            continue;
        }

        let mut other_topics = other.plan.steps.iter().flat_map(topics_of);
        if other_topics.any(|topic| topics.contains(&topic)) {
            overlaps.push(*other_id);
        }
    }
    overlaps
}

fn topics_of(step: &ChangeStep) -> Vec<TopicId> {
    match step {
        ChangeStep::Reassign { partitions } | ChangeStep::MoveLeaders { partitions } => partitions
            .iter()
            .map(|change| change.partition.topic)
            .collect(),
        ChangeStep::CancelReassignments { partitions } => {
            partitions.iter().map(|id| id.topic).collect()
        }
        ChangeStep::ChangeSettings { settings } => settings
            .iter()
            .filter_map(|change| change.owner.topic())
            .collect(),
        ChangeStep::Recover { partitions } => partitions
            .iter()
            .map(|recovery| recovery.partition.topic)
            .collect(),
        ChangeStep::AddPartitions { topic, .. } => vec![*topic],
        ChangeStep::CreateTopic(_) | ChangeStep::ChangeTanist { .. } => Vec::new(),
    }
}

/// Returns whether the cluster and Tanist's settings are still as the plan expects them.
///
/// The partitions of a deleted topic are ignored, because the change skips them. A new topic with
/// the same name has another ID, so the plan does not touch it.
fn is_up_to_date(plan: &ChangePlan, context: &StepContext<'_>) -> bool {
    // A demotion chooses its moves when it runs.
    if plan.request.demoted().is_some() {
        return true;
    }

    let metadata = context.metadata();
    if metadata.is_some_and(|metadata| has_nothing_left(plan, metadata)) {
        return false;
    }

    let queued = context.state.queued_plans();
    let expected = metadata
        .map(|metadata| expected_replicas(&queued, metadata))
        .unwrap_or_default();

    plan.steps.iter().all(|step| match step {
        ChangeStep::ChangeTanist { name, from, .. } => {
            let current = context.state.settings.get(name);
            current.map(|setting| &setting.value) == from.as_ref()
        }
        step => metadata.is_some_and(|metadata| expects(step, metadata, &expected)),
    })
}

/// Returns whether a plan has nothing left to do, because all its topics are deleted. That never
/// holds for a promotion, which also decides whether its brokers get leadership later.
fn has_nothing_left(plan: &ChangePlan, metadata: &ClusterMetadata) -> bool {
    let mut topics = plan.steps.iter().flat_map(topics_of).peekable();
    !plan.request.demotes_or_promotes()
        && topics.peek().is_some()
        && topics.all(|topic| !metadata.topics.contains_key(&topic))
}

/// Returns the request of a change without the partitions that have been deleted since. The planner
/// would refuse a reassignment file that names them.
fn remaining_request(change: &Change, context: &StepContext<'_>) -> ChangeRequest {
    let mut request = change.plan.request.clone();
    if let ChangeRequest::Reassign { replicas, .. } = &mut request
        && let Some(metadata) = context.metadata()
    {
        let ids: BTreeMap<&str, TopicId> = metadata
            .topics
            .iter()
            .map(|(id, topic)| (topic.name.as_str(), *id))
            .collect();
        replicas.retain(|name, partitions| {
            let Some(&topic) = ids.get(name.text()) else {
                return false;
            };
            partitions.retain(|&number, _| {
                metadata
                    .partitions
                    .contains_key(&PartitionId { topic, number })
            });
            true
        });
    }

    request
}

fn expects(
    step: &ChangeStep,
    metadata: &ClusterMetadata,
    expected: &BTreeMap<PartitionId, &[BrokerId]>,
) -> bool {
    match step {
        ChangeStep::Reassign { partitions } | ChangeStep::MoveLeaders { partitions } => partitions
            .iter()
            .all(|change| match expected.get(&change.partition) {
                Some(replicas) => *replicas == change.from.as_slice(),
                None => metadata
                    .partitions
                    .get(&change.partition)
                    .is_none_or(|partition| partition.replicas == change.from),
            }),
        ChangeStep::AddPartitions {
            topic, existing, ..
        } => u32::try_from(metadata.partitions_of(*topic).count()) == Ok(*existing),
        ChangeStep::Recover { partitions } => partitions
            .iter()
            .filter(|recovery| metadata.partitions.contains_key(&recovery.partition))
            .all(|recovery| recovery.progress(metadata) == RecoveryProgress::AwaitsElection),
        ChangeStep::CreateTopic(topic) => metadata
            .topics
            .values()
            .all(|existing| existing.name != topic.name.text()),
        ChangeStep::ChangeSettings { .. }
        | ChangeStep::CancelReassignments { .. }
        | ChangeStep::ChangeTanist { .. } => true,
    }
}

/// Returns whether the same request would now need more approvals, because the cluster has changed.
fn needs_more_approvals(change: &Change, new: &Result<Change, ChangeRefusal>) -> bool {
    // Count the existing approvals too. A change that has inherited the approvals of its old plan
    // has an `approvals_needed` of 0.
    let enough = usize::from(change.approvals_needed).max(change.approvals.len());
    new.as_ref()
        .is_ok_and(|new| usize::from(new.approvals_needed) > enough)
}

/// Returns whether a recovery would now show other replicas or another loss than the approver has
/// seen.
fn has_other_survivors(
    change: &Change,
    new: &Result<Change, ChangeRefusal>,
    metadata: Option<&ClusterMetadata>,
) -> bool {
    let remaining = change.plan.recoveries().filter(|recovery| {
        metadata.is_none_or(|metadata| metadata.partitions.contains_key(&recovery.partition))
    });
    new.as_ref()
        .is_ok_and(|new| new.plan.recoveries().ne(remaining))
}

/// Returns whether the approvals of a change also hold for its new plan.
///
/// They hold only for a change that adds partitions. Its approvers decide about the number of
/// partitions and the warnings, and the new partitions are empty, so it costs nothing to put them
/// on other brokers. Every other new plan can move or delete data that the approvers have not seen.
fn keeps_approvals(old: &Change, new: &Change) -> bool {
    old.plan.partition_total().is_some()
        && new.plan.partition_total() == old.plan.partition_total()
        && new.plan.warnings.iter().all(|warning| old.plan.warnings.contains(warning))
        // An identical plan must not keep the approvals. It would be out of date again, and be
        // replaced without end.
        && new.plan.steps != old.plan.steps
        && old.approvals.len() >= usize::from(new.approvals_needed)
}

/// Returns whether the second plan for an unfinished change makes a demoted broker a preferred
/// leader, which the requester cannot expect.
fn is_surprising(new: &ChangePlan, state: &State) -> bool {
    !new.request.demotes_or_promotes()
        && moved_partitions(new)
            .filter_map(|moved| moved.to.first())
            .any(|leader| state.demotions.contains_key(leader))
}

/// Returns `new` as the replacement of a change. It stays the request of the same person, so
/// that the same people may approve it.
fn replacement(id: ChangeId, old: &Change, new: Change) -> Change {
    Change {
        by: old.by.clone(),
        replaces: Some(id),
        by_assistant: old.by_assistant,
        reason: old.reason.clone(),
        ..new
    }
}

/// Returns whether a new plan for the change's request would move partitions that its present plan
/// leaves out, although the request must cover all of them.
///
/// For example, a topic has got more partitions since a new replication factor was planned. Or a
/// failback has given a promotion more replica orders to restore, which Tanist would forget when
/// the demotion ends.
fn is_incomplete(change: &Change, new: &Result<Change, ChangeRefusal>) -> bool {
    let must_be_complete = match change.plan.request {
        ChangeRequest::Promote { .. } | ChangeRequest::Replicas { .. } => true,
        // A demotion needs a new plan only if it has no steps, because it would then count as done
        // at once. Otherwise it finds the other partitions when it runs.
        ChangeRequest::Demote { .. } => !change.plan.needs_kafka(),
        _ => false,
    };
    if !must_be_complete {
        return false;
    }

    let planned: BTreeSet<PartitionId> = moved_partitions(&change.plan)
        .map(|moved| moved.partition)
        .collect();
    new.as_ref().is_ok_and(|new| {
        moved_partitions(&new.plan).any(|moved| !planned.contains(&moved.partition))
    })
}

/// Returns why the disks no longer have enough space for a change. They may have filled up since it
/// was planned.
fn lacks_space(new: &Result<Change, ChangeRefusal>) -> Option<ChangeRefusal> {
    match new {
        Err(why @ (ChangeRefusal::DiskWouldFill { .. } | ChangeRefusal::TooLittleDisk { .. })) => {
            Some(why.clone())
        }
        _ => None,
    }
}

impl RequestContext<'_, '_> {
    pub(super) fn carry_out_change(&mut self, command: &ChangeCommand) -> Answered {
        if let RequestSender::OutdatedChange(id) = self.sender {
            return self.plan_change_again(id);
        }

        let by = self.request.by.clone();
        match command {
            ChangeCommand::Propose { request, reason } => {
                let Some(new) = self.plan(request, 0) else {
                    return Answered::AfterPlanning;
                };

                // A script that is run again gets the change that it has started before.
                if let Err(ChangeRefusal::NotEnded { change: id }) = new
                    && let Some(same) = self.step.state.changes.get(&id)
                    && same.plan.request == *request
                {
                    return Answered::Now(show(self.step, Some(id), same.clone()));
                }

                self.record_new_change(new.map(|new| Change {
                    reason: reason.clone(),
                    ..new
                }))
            }
            ChangeCommand::Suggest { request, reason } => {
                self.suggest_change(request, reason.clone())
            }
            ChangeCommand::Withdraw { change } => self.withdraw_suggestion(*change),
            ChangeCommand::Approve { change, reason } => {
                self.approve_change(*change, reason.clone())
            }
            ChangeCommand::Reject { change, reason } => {
                let reason = reason.text().to_owned();
                self.set_change_status(*change, ChangeStatus::Rejected { by, reason })
            }
            ChangeCommand::Pause { change, reason } => {
                let reason = reason.text().to_owned();
                self.set_change_status(*change, ChangeStatus::Paused { by, reason })
            }
            ChangeCommand::Resume { change } => {
                self.set_change_status(*change, ChangeStatus::Running)
            }
            ChangeCommand::Preview { .. }
            | ChangeCommand::Advise
            | ChangeCommand::List
            | ChangeCommand::Show { .. } => {
                let answer = answer_question(self.step, command);
                debug_assert!(answer.is_some(), "each node answers {command:?} by itself");
                Answered::Now(
                    answer.unwrap_or(OperatorResponse::Refused(RequestRefusal::Unanswered)),
                )
            }
        }
    }

    /// Lets an assistant take back its own suggestion while that waits for approval.
    fn withdraw_suggestion(&mut self, id: ChangeId) -> Answered {
        let by = self.request.by.clone();
        let may_withdraw = self.step.state.changes.get(&id).is_some_and(|change| {
            change.by_assistant
                && change.by.person() == Some(&by)
                && matches!(change.status, ChangeStatus::AwaitingApproval { .. })
        });
        if !may_withdraw {
            let why = RequestRefusal::NotSuggested { change: id };
            return Answered::Now(OperatorResponse::Refused(why));
        }

        let reason = "withdrawn by the assistant".to_owned();
        self.set_change_status(id, ChangeStatus::Rejected { by, reason })
    }

    /// Rejects, pauses or resumes a change. If its status does not allow that, only shows it.
    fn set_change_status(&mut self, id: ChangeId, status: ChangeStatus) -> Answered {
        let state = self.step.state;
        let Some(change) = state.changes.get(&id) else {
            return Answered::Now(not_found(id));
        };

        let is_resume = status == ChangeStatus::Running;
        if is_resume && self.step.options.policy.mode == Mode::Observe {
            return Answered::Now(OperatorResponse::Refused(RequestRefusal::ObserveOnly));
        }

        if is_resume && let Some(refusal) = rejection(id, change) {
            return Answered::Now(refusal);
        }

        let is_possible = match status {
            ChangeStatus::Paused { .. } => change.status == ChangeStatus::Running,
            ChangeStatus::Running => matches!(change.status, ChangeStatus::Paused { .. }),
            _ => !change.has_ended(),
        };
        if !is_possible {
            return Answered::Now(show(self.step, Some(id), change.clone()));
        }

        if is_resume {
            let Some(new) = self.plan(&remaining_request(change, self.step), 0) else {
                return Answered::AfterPlanning;
            };
            if let Some(why) = lacks_space(&new) {
                return Answered::Now(refused(why));
            }
            if needs_more_approvals(change, &new) {
                return self.replace_change(id, change, new);
            }
        }

        let answer = show(
            self.step,
            Some(id),
            Change {
                status: status.clone(),
                ..change.clone()
            },
        );
        let record = ChangeRecord::StatusChanged {
            status,
            by: Some(self.request.by.clone()),
            request: Some(self.request.id),
        };

        self.record_and_answer(IncidentRef::Open(id.0), Body::Change(record), answer)
    }

    /// Returns the change that a request leads to, or its refusal. Returns `None` if another thread
    /// must make the plan first. The operator's request then comes back with that plan.
    fn plan(
        &mut self,
        request: &ChangeRequest,
        approvals_min: u8,
    ) -> Option<Result<Change, ChangeRefusal>> {
        let plan = if let Some(plan) = self.plan.take() {
            plan
        } else if let Some(plan) = plan_at_once(self.step, request) {
            // Tanist's own settings need no search, so a request to stop Tanist does not wait for
            // other plans.
            plan.map(Arc::new)
        } else {
            let subject = PlanningSubject::Change(request.clone());
            self.step.order_plan(self.sender, self.request, subject);
            return None;
        };

        Some(match plan {
            Ok(plan) if is_up_to_date(&plan, self.step) => {
                Ok(new_change(self.step, plan, &self.actor(), approvals_min))
            }
            Ok(_) => Err(ChangeRefusal::ClusterChanged),
            Err(why) => Err(why),
        })
    }

    /// Returns the smallest number of approvals for a change that a person must see before it runs.
    ///
    /// With `approval.second_person`, an assistant's suggestion needs two approvals. An assistant
    /// can have another name than the person whom it serves, so a single approver might be that
    /// very person.
    fn approvals_min(&self, by_assistant: bool) -> u8 {
        if by_assistant && self.step.options.policy.approval.second_person {
            2
        } else {
            1
        }
    }

    /// Returns why the change must not start now. In mode `observe`, only changes of Tanist's own
    /// settings may start.
    fn may_not_start(&self, change: &Change) -> Option<RequestRefusal> {
        if change.plan.is_about_person() {
            return None;
        }
        if change.plan.tanist_setting().is_none() {
            return (self.step.options.policy.mode == Mode::Observe)
                .then_some(RequestRefusal::ObserveOnly);
        }

        // Change no setting while a plan runs. A plan must end under the settings with which it was
        // made.
        (!self.step.state.intents.is_empty()).then_some(RequestRefusal::Busy)
    }

    /// Records the change that an assistant suggests. If the same change already waits for
    /// approval, answers with that one instead.
    fn suggest_change(&mut self, request: &ChangeRequest, reason: Option<Reason>) -> Answered {
        let same = self.step.state.changes.iter().find(|(_, change)| {
            matches!(change.status, ChangeStatus::AwaitingApproval { .. })
                && change.plan.request == *request
        });
        if let Some((id, change)) = same {
            return Answered::Now(show(self.step, Some(*id), change.clone()));
        }

        if !self.step.state.may_suggest(self.step.log_time) {
            return Answered::Now(refused(ChangeRefusal::TooManySuggestions));
        }
        let Some(new) = self.plan(request, self.approvals_min(true)) else {
            return Answered::AfterPlanning;
        };

        // An assistant must not suggest a change of a person's role or token. Any approver could
        // start it, and so become an admin.
        if new.as_ref().is_ok_and(|new| new.plan.is_about_person()) {
            return Answered::Now(refused(ChangeRefusal::OnlyForAdmins));
        }

        self.record_new_change(new.map(|new| Change {
            by_assistant: true,
            reason,
            ..new
        }))
    }

    fn record_new_change(&mut self, new: Result<Change, ChangeRefusal>) -> Answered {
        let change = match new {
            Ok(change) => change,
            Err(why) => return Answered::Now(refused(why)),
        };
        if let Some(why) = self.may_not_start(&change) {
            return Answered::Now(OperatorResponse::Refused(why));
        }

        let partitions: usize = self
            .step
            .state
            .changes
            .values()
            .filter(|other| !other.has_ended())
            .map(|other| other.plan.stored_size())
            .sum();
        if partitions > 0
            && partitions.saturating_add(change.plan.stored_size()) > OPEN_PARTITIONS_MAX
        {
            return Answered::Now(refused(ChangeRefusal::TooManyOpenChanges));
        }

        let record = self.requested(&change);
        let answer = show(self.step, None, change);
        self.record_and_answer(IncidentRef::New, record, answer)
    }

    /// Returns the audit record of a new change.
    fn requested(&self, change: &Change) -> Body {
        Body::Change(ChangeRecord::Requested {
            plan: Arc::clone(&change.plan),
            approvals_needed: change.approvals_needed,
            expires_at: self
                .step
                .log_time
                .plus(self.step.options.policy.act.approval_expires),
            by: change.by.clone(),
            request: self.request.id,
            replaces: change.replaces,
            by_assistant: change.by_assistant,
            reason: change.reason.clone(),
        })
    }

    /// Returns the audit record that demotes brokers for planned work. It needs the same approvals
    /// as `tanist demote`.
    pub(super) fn demotion_for_work(
        &mut self,
        brokers: BTreeSet<BrokerId>,
    ) -> Result<Body, ChangeRefusal> {
        let plan = self.step.plan_now(&ChangeRequest::Demote {
            brokers,
            end: DemotionEnd::AfterWork,
        })?;
        Ok(self.requested(&new_change(self.step, plan, &self.actor(), 0)))
    }

    /// Ends a change whose plan is out of date, and records the new plan for its request.
    fn replace_change(
        &mut self,
        id: ChangeId,
        old: &Change,
        new: Result<Change, ChangeRefusal>,
    ) -> Answered {
        let status = match old.status {
            ChangeStatus::AwaitingApproval { expires_at, .. }
                if self.step.log_time >= expires_at =>
            {
                ChangeStatus::Expired
            }
            _ => ChangeStatus::OutOfDate {
                why: ChangeRefusal::ClusterChanged,
            },
        };

        self.records.write_status(id, status);
        self.record_new_change(new.map(|new| replacement(id, old, new)))
    }

    /// Records the new plan for a change that was out of date when it could start, or that has
    /// ended without reaching its goal.
    ///
    /// The old change has already ended. So if no new plan comes back, for example because another
    /// node is the trio leader by then, nothing runs. The alert about the stopped change then tells
    /// people.
    fn plan_change_again(&mut self, id: ChangeId) -> Answered {
        let state = self.step.state;
        // Go on only if the old change is recorded as out of date, and has no replacement yet. If
        // Raft has dropped that audit record, the next round writes it again.
        let Some(old) = state.changes.get(&id).filter(|old| {
            matches!(old.status, ChangeStatus::OutOfDate { .. })
                && state.replacement_of(id).is_none()
        }) else {
            return Answered::Now(not_found(id));
        };

        // A plan for the partitions that were left after the last step needs the same approvals as
        // a new request. Any other new plan needs at least one, unless the old plan's approvals
        // also hold for it (`keeps_approvals`).
        let is_unfinished = old.status.is_unfinished();
        let approvals_min = if is_unfinished && !old.by_assistant {
            0
        } else {
            self.approvals_min(old.by_assistant)
        };
        let Some(new) = self.plan(&remaining_request(old, self.step), approvals_min) else {
            return Answered::AfterPlanning;
        };

        match new {
            Ok(mut new) => {
                if is_unfinished && is_surprising(&new.plan, state) {
                    new = new_change(self.step, new.plan, &old.by, approvals_min.max(1));
                }
                if keeps_approvals(old, &new) {
                    new.approvals_needed = 0;
                }
                self.record_new_change(Ok(replacement(id, old, new)))
            }
            // Keep the old change's status, which says which partitions are left, instead of
            // replacing it with this refusal.
            Err(why) if is_unfinished && why != ChangeRefusal::NothingToChange => {
                Answered::Now(refused(why))
            }
            Err(why) => {
                self.records
                    .write_status(id, ChangeStatus::OutOfDate { why });
                Answered::AfterCommit
            }
        }
    }

    /// Returns whether the sender has requested the change, and must not approve it too.
    fn needs_other_person(&self, change: &Change) -> bool {
        self.step.options.policy.approval.second_person
            && change.by.person() == Some(&self.request.by)
            && !change.by_assistant
    }

    /// Lets a running change move leaders, although these followers cannot fetch.
    fn override_guard(
        &mut self,
        id: ChangeId,
        change: &Change,
        followers: &BlockingFollowers,
        reason: Option<Reason>,
    ) -> Answered {
        let by = self.request.by.clone();
        if self.needs_other_person(change) {
            return Answered::Now(OperatorResponse::Refused(RequestRefusal::OwnRequest { by }));
        }

        let released = Change {
            held: None,
            ..change.clone()
        };
        let answer = show(self.step, Some(id), released);
        let record = ChangeRecord::Approved {
            by,
            reason,
            request: self.request.id,
            against_rule: false,
            despite: Some(followers.clone()),
        };
        self.record_and_answer(IncidentRef::Open(id.0), Body::Change(record), answer)
    }

    fn approve_change(&mut self, id: ChangeId, reason: Option<Reason>) -> Answered {
        let by = self.request.by.clone();
        let state = self.step.state;
        let Some(change) = state.changes.get(&id) else {
            return Answered::Now(not_found(id));
        };

        // An approval overrides the guard only if it comes with a reason. Without one, it may be
        // the late approval of a person who has not seen why the change is blocked.
        if let Some(followers) = change.blocking_followers()
            && reason.is_some()
        {
            return self.override_guard(id, change, followers, reason);
        }

        let ChangeStatus::AwaitingApproval { expires_at, .. } = change.status else {
            let shown = || show(self.step, Some(id), change.clone());
            return Answered::Now(rejection(id, change).unwrap_or_else(shown));
        };

        if change.approvals.contains(&by) {
            return Answered::Now(OperatorResponse::Refused(RequestRefusal::AlreadyApproved {
                by,
            }));
        }

        if self.needs_other_person(change) {
            return Answered::Now(OperatorResponse::Refused(RequestRefusal::OwnRequest { by }));
        }

        if let Some(why) = self.may_not_start(change) {
            return Answered::Now(OperatorResponse::Refused(why));
        }

        // Plan the request again to see whether the old plan still holds. If the new plan replaces
        // it, that plan needs an approval, because no person has seen it.
        let request = remaining_request(change, self.step);
        let Some(new) = self.plan(&request, self.approvals_min(change.by_assistant)) else {
            return Answered::AfterPlanning;
        };

        if self.step.log_time >= expires_at
            || !is_up_to_date(&change.plan, self.step)
            || needs_more_approvals(change, &new)
            || has_other_survivors(change, &new, self.step.metadata())
            || is_incomplete(change, &new)
        {
            return self.replace_change(id, change, new);
        }

        // Refuse the approval if the request can no longer be planned, for example because a disk
        // has filled up, or fewer replicas are in sync.
        if let Err(why) = new {
            return Answered::Now(refused(why));
        }

        let mut approved = change.clone();
        approved.approvals.insert(by.clone());
        if approved.approvals.len() >= usize::from(approved.approvals_needed) {
            approved.start();
        }

        let answer = show(self.step, Some(id), approved);
        let against_rule = change.review.as_deref().is_some_and(Review::breaks_rule);
        let record = ChangeRecord::Approved {
            by,
            reason,
            request: self.request.id,
            against_rule,
            despite: None,
        };
        self.record_and_answer(IncidentRef::Open(id.0), Body::Change(record), answer)
    }
}
