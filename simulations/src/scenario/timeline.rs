//! Formats the events of a simulation as timeline lines: time, kind and a short text. The audit
//! records hold the details.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::cluster_watcher::ClusterChange;
use crate::inbox::AlertMessage;
use crate::kafka::Kafka;
use crate::kafka::protocol::{ElectionKind, ReplicationFactorChange, Request};
use crate::world::TimelineEvent;
use tanist_kafka_operations::NewSettings;
use tanist_model::audit::change::ChangeRecord;
use tanist_model::audit::record::{AuditRecord, Body, Withdrawal};
use tanist_model::basics::ids::{BrokerId, ChangeId, IncidentId, PartitionId, TopicId};
use tanist_model::change::plan::SettingOwner;
use tanist_model::failover::decision::{DecidedAction, Decision};
use tanist_model::failover::finding::{Ballot, Finding};
use tanist_model::failover::observation::Reachability;
use tanist_model::failover::outcome::{NotSentReason, Outcome, OutcomeStatus, StepStatus};
use tanist_model::failover::plan::{Action, Plan, Step, StepCondition};
use tanist_model::settings::alert_level::AlertLevel;
use tanist_text::render::failover::fast_failover;
use tanist_text::render::formatting::{TopicNames, count_text, join_and, join_commas};
use tanist_text::render::{
    Style, answer, change_line, change_record, no_review, restart_record, review_lines, sentences,
    write_outage_text,
};

use super::settings::WorldSettings;
use tanist_model::failover::plan::Precondition;

/// The timeline shows "..." in place of a setting's value that is longer than this, such as a list
/// of replicas.
const SETTING_CHARS_MAX: usize = 40;

/// What has happened while one command ran.
#[derive(Debug, Default)]
pub(super) struct CommandOutput {
    /// The events, each with its time since the start of the world.
    pub(super) events: Vec<(Duration, TimelineEvent)>,
    pub(super) answer: Option<String>,
}

impl CommandOutput {
    pub(super) fn only_answer(answer: impl Into<String>) -> Self {
        Self {
            events: Vec::new(),
            answer: Some(answer.into()),
        }
    }
}

/// Turns events into the lines of a timeline. It remembers the incidents, changes and topics of the
/// run, so that it can name them.
#[derive(Debug, Default)]
pub(super) struct Timeline {
    /// The incidents so far, oldest first.
    incidents: Vec<IncidentId>,
    /// The changes that people have requested so far. Their audit records have the same kind of ID
    /// as those of incidents.
    changes: Vec<IncidentId>,
    /// All topics so far, so that a deleted one keeps its name.
    topics: BTreeMap<TopicId, String>,
    /// Names partitions as the commands of the scenario do.
    names: TopicNames,
}

impl Timeline {
    /// Returns the timeline of a world that has just started.
    pub(super) fn new(settings: &WorldSettings, kafka: &Kafka) -> Self {
        let truth = kafka.truth();
        let topics = truth
            .topics()
            .map(|(id, name)| (id, name.to_owned()))
            .collect();
        let names = if settings.named_topics.is_empty() {
            TopicNames::number_only()
        } else {
            TopicNames::from_map(&topics)
        };

        Self {
            incidents: Vec::new(),
            changes: Vec::new(),
            topics,
            names,
        }
    }

    /// Notes topics that were created during the run. From then on, partitions are named with their
    /// topic.
    pub(super) fn add_topics(&mut self, created: BTreeMap<TopicId, String>) {
        self.topics.extend(created);
        self.names = TopicNames::from_map(&self.topics);
    }

    /// Notes the incident or the change that an audit record begins, if it does.
    pub(super) fn note(&mut self, record: &AuditRecord) {
        let Some(id) = record.incident else { return };
        match record.body {
            Body::IncidentOpened(_) => self.incidents.push(id),
            Body::Change(_) if !self.changes.contains(&id) => self.changes.push(id),
            _ => {}
        }
    }

    pub(super) fn has_incidents(&self) -> bool {
        !self.incidents.is_empty()
    }

    /// Returns `A` for the first incident and the first change, `B` for the second ones, and `AA`
    /// after `Z`. Unlike the ID, this does not depend on how many audit records Tanist has written.
    pub(super) fn letter_of(&self, id: IncidentId) -> Option<String> {
        let place_in = |ids: &[IncidentId]| ids.iter().position(|known| *known == id);
        let place = place_in(&self.changes).or(place_in(&self.incidents))?;

        let letter = ('A'..='Z').cycle().nth(place)?;
        Some(letter.to_string().repeat(place / 26 + 1))
    }

    /// Replaces each name such as `inc-A` or `chg-A` in the text of a command by its ID. Returns
    /// `None` if there is no such incident or change.
    pub(super) fn with_ids(&self, text: &str) -> Option<String> {
        let mut text = text.to_owned();
        for (prefix, ids) in [("inc-", &self.incidents), ("chg-", &self.changes)] {
            // Replace the newest names first, because `inc-A` also matches the beginning of
            // `inc-AA`.
            for id in ids.iter().rev() {
                let name = format!("{prefix}{}", self.letter_of(*id)?);
                text = text.replace(&name, &format!("{prefix}{}", id.0));
            }

            let mut names = text.split(prefix).skip(1);
            let has_letter = names.any(|rest| {
                rest.trim_start_matches(|letter: char| letter.is_ascii_digit())
                    .starts_with(|letter: char| letter.is_ascii_uppercase())
            });
            if has_letter {
                return None;
            }
        }
        Some(text)
    }

    /// Returns the output of a command as lines, with exact times and without masked figures.
    pub(super) fn lines(&self, output: &CommandOutput) -> Vec<String> {
        let events = output.events.iter().filter_map(|(at, event)| {
            let (kind, text) = self.describe(event)?;
            let seconds = at.as_secs();
            let ms = at.subsec_millis();
            Some(format!("{seconds:>4}.{ms:03}s {kind:<9} {text}"))
        });
        events.chain(output.answer.clone()).collect()
    }

    /// Returns the kind and the text of an event, or `None` if the timeline does not show it.
    pub(super) fn describe(&self, event: &TimelineEvent) -> Option<(&'static str, String)> {
        Some(match event {
            TimelineEvent::RecordCommitted(_, record) => {
                record_text(record, &self.changes, &self.names)?
            }
            TimelineEvent::BecameTrioLeader(node, term) => {
                ("trio", format!("{node} leads term {term}"))
            }
            TimelineEvent::ProcessExited(node, reason) => {
                ("trio", format!("{node} exits: {reason}"))
            }
            TimelineEvent::ChangeRequestSent(node, request) => (
                "sent",
                format!(
                    "{node}: {}",
                    request_text(request, &self.topics, &self.names)
                ),
            ),
            TimelineEvent::OperatorAnswered(_, answer) if is_about_the_cluster(answer) => {
                return None;
            }
            TimelineEvent::OperatorAnswered(_, answer) => ("answer", answer_text(answer)),
            TimelineEvent::ClusterChanged(change) => ("kafka", change_text(change, &self.names)),
            TimelineEvent::Alert(message) => alert_text(message)?,
            TimelineEvent::Warning(..) => return None,
        })
    }
}

/// Returns whether a word names an incident by its letter, such as `inc-A`.
pub(super) fn is_incident_letter(word: &str) -> bool {
    word.strip_prefix("inc-").is_some_and(|letter| {
        !letter.is_empty() && letter.bytes().all(|byte| byte.is_ascii_uppercase())
    })
}

fn record_text(
    record: &AuditRecord,
    changes: &[IncidentId],
    names: &TopicNames,
) -> Option<(&'static str, String)> {
    let name = |id| {
        if changes.contains(&id) {
            format!("{} ", ChangeId(id))
        } else {
            format!("{id} ")
        }
    };
    let incident = record.incident.map(name).unwrap_or_default();
    Some(match &record.body {
        Body::IncidentOpened(finding) => ("finding", finding_text(&incident, finding)),
        Body::FailedAgain(finding) => (
            "finding",
            format!("{} again", finding_text(&incident, finding)),
        ),
        Body::IncidentReclassified { to, .. } => (
            "finding",
            format!("{incident}{} {} ({})", to.broker, to.kind, votes_text(to)),
        ),
        Body::Decided(decision) => decision_text(&incident, decision, names),
        Body::Outcome(outcome) => ("outcome", format!("{incident}{}", outcome_text(outcome))),
        Body::BrokerChanged { broker, transition } => (
            "broker",
            format!(
                "{incident}{}",
                sentences::transition_text(*broker, transition)
            ),
        ),
        Body::WriteOutage(outage) => ("outage", format!("{incident}{}", write_outage_text(outage))),
        Body::FailedOverTogether(joint) => (
            "outcome",
            format!("{incident}done by the plan of {}", joint.incident),
        ),
        Body::RequestEnded { request, why, .. } => (
            "request",
            format!(
                "{incident}{}",
                fast_failover::request_end(request.partitions.len(), *why)
            ),
        ),
        Body::Review(review) => ("review", format!("{incident}{}", review_text(review))),
        Body::Approved { by, .. } => ("approved", format!("{incident}by {by}")),
        Body::Rejected { by, .. } => ("rejected", format!("{incident}by {by}")),
        Body::Withdrawn {
            why: Withdrawal::Superseded { by: Some(_) },
            ..
        } => ("withdrawn", format!("{incident}another plan replaces it")),
        Body::Withdrawn { why, .. } => (
            "withdrawn",
            format!("{incident}{}", sentences::withdrawal(why)),
        ),
        Body::Paused { by, .. } => ("paused", format!("by {by}")),
        Body::Resumed { by, .. } => ("resumed", format!("by {by}")),
        Body::MaintenanceBegan { brokers, by, .. } => (
            "work",
            format!("{by} begins maintenance of {}", brokers_text(brokers)),
        ),
        Body::MaintenanceEnded { brokers, by, .. } => (
            "work",
            format!("{by} ends maintenance of {}", brokers_text(brokers)),
        ),
        Body::PauseFileChanged { node, file } => ("file", sentences::pause_file(*node, *file)),
        Body::LeadershipTransferred { to, why, .. } => {
            let why = sentences::unfit_to_lead(*why);
            (
                "trio",
                format!("{} asks {to} to lead: {why}", record.written_by),
            )
        }
        Body::IncidentClosed { resolution } => (
            "closed",
            format!("{incident}{}", sentences::resolution(*resolution)),
        ),
        Body::Change(ChangeRecord::Began { .. }) => return None,
        Body::Change(change) => (
            "change",
            format!("{incident}{}", change_record(change).plain()),
        ),
        Body::Restart { event, by, .. } => ("restart", restart_record(event, by).plain()),
        Body::Initialized { .. }
        | Body::TrioLeaderElected
        | Body::Unwatched { .. }
        | Body::PolicyChanged { .. }
        | Body::RequestsRefused { .. }
        | Body::NodeSettingsChanged { .. }
        | Body::NodeVersionChanged { .. }
        | Body::InactionRepeated { .. }
        | Body::IntentExtended { .. } => return None,
        // The timeline shows the notifications that people get, instead of these audit records.
        Body::Alert { .. } | Body::AlertEnded { .. } => return None,
        Body::AuditGap { gap, .. } => ("trio", gap.to_string()),
        Body::MemberJoined { node, .. } => ("trio", format!("{node} votes with its new disk")),
        Body::TrioRecovered { by, .. } => ("trio", format!("recovered by {}", by.0)),
        Body::AuditLogRebuilt { node } => ("trio", format!("{node} has rebuilt its audit log")),
    })
}

fn brokers_text<'a>(brokers: impl IntoIterator<Item = &'a BrokerId>) -> String {
    brokers
        .into_iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

fn finding_text(incident: &str, finding: &Finding) -> String {
    let partitions = count_text(finding.partitions_led, "partition");
    format!(
        "{incident}{} {}, leads {partitions} ({})",
        finding.broker,
        finding.kind,
        votes_text(finding)
    )
}

fn votes_text(finding: &Finding) -> String {
    let votes: Vec<String> = finding
        .votes
        .iter()
        .filter_map(|(node, vote)| {
            let reachability = match (vote.reachability, vote.ballot) {
                (Some(Reachability::Refused), _) => "refused",
                (Some(Reachability::Closed), _) => "closed",
                (Some(Reachability::TimedOut), _) => "timed out",
                (Some(Reachability::Late), _) => "late",
                (Some(Reachability::Reachable), _) => "reachable",
                (Some(Reachability::Recovering), _) => "recovering",
                (Some(Reachability::Unknown(_)), _) => "unknown",
                (None, Ballot::Abstained) => "abstains",
                // The node's report was too old or did not contain the broker.
                (None, _) => return None,
            };
            Some(format!("{node} {reachability}"))
        })
        .collect();

    votes.join(", ")
}

fn decision_text(
    incident: &str,
    decision: &Decision,
    names: &TopicNames,
) -> (&'static str, String) {
    match &decision.verdict {
        DecidedAction::Act { .. } => (
            "plan",
            format!("{incident}{}", plan_text(decision.plan.as_ref())),
        ),
        DecidedAction::WouldAct => (
            "dry-run",
            format!("{incident}{}", plan_text(decision.plan.as_ref())),
        ),
        DecidedAction::AwaitApproval {
            approvals_needed, ..
        } => {
            let approvals = count_text(*approvals_needed, "approval");
            (
                "pending",
                format!(
                    "{incident}{} (needs {approvals})",
                    plan_text(decision.plan.as_ref())
                ),
            )
        }
        DecidedAction::DoNothing(reason) => (
            "no-action",
            format!("{incident}{}", sentences::inaction(reason, names).plain()),
        ),
    }
}

fn plan_text(plan: Option<&Plan>) -> String {
    let Some(plan) = plan else {
        return "no plan".to_owned();
    };
    let steps: Vec<String> = plan.steps.iter().map(step_text).collect();
    format!("{}: {}", plan.risk, steps.join("; "))
}

fn step_text(step: &Step) -> String {
    let moves = step.action.moves();
    let count: usize = moves.iter().map(|moved| moved.partitions.len()).sum();
    let partitions = count_text(count, "partition");
    let moved = || {
        moves
            .iter()
            .filter(|moved| moved.leader != Some(moved.new_leader))
    };
    let mut leaders: Vec<BrokerId> = moved().map(|moved| moved.new_leader).collect();
    leaders.sort_unstable();
    leaders.dedup();
    let leaders = brokers_text(&leaders);
    let led = count_text(
        moved().map(|moved| moved.partitions.len()).sum::<usize>(),
        "partition",
    );

    // The followers that the step puts right behind a leader which does not respond.
    let next_leaders: BTreeSet<BrokerId> = moves
        .iter()
        .filter(|moved| {
            step.preconditions
                .contains(&Precondition::StillUnreachable(moved.new_leader))
        })
        .filter_map(|moved| moved.new_replicas.get(1).copied())
        .collect();

    let action = match &step.action {
        Action::RemoveFromIsr { broker, .. } if leaders.is_empty() => {
            format!("take {broker} out of the ISR of {partitions}")
        }
        Action::RemoveFromIsr { broker, .. } => {
            format!("take {broker} out of the ISR of {partitions} and elect {leaders} for {led}")
        }
        Action::Isolate { broker } => format!("isolate {broker}"),
        Action::Unregister { broker } => format!("unregister {broker}"),
        Action::Change(step) => step.name().to_owned(),
        Action::ReorderAndElect { .. } if !next_leaders.is_empty() => {
            let next = brokers_text(&Vec::from_iter(next_leaders));
            format!("put {next} next in line for {partitions}")
        }
        Action::ElectPreferred { .. } | Action::ReorderAndElect { .. } if leaders.is_empty() => {
            format!("restore the order of {partitions}")
        }
        Action::ElectPreferred { .. } | Action::ReorderAndElect { .. } => {
            format!("elect {leaders} for {partitions}")
        }
    };

    match step.when {
        StepCondition::Immediately => action,
        StepCondition::AfterPreviousStep => format!("{action} after the previous step"),
        StepCondition::AfterHeadStart => format!("{action} a second later"),
    }
}

fn outcome_text(outcome: &Outcome) -> String {
    let status = match outcome.status {
        OutcomeStatus::Done => "done",
        OutcomeStatus::Partial => "partly done",
        OutcomeStatus::NotDone => "not done",
        OutcomeStatus::Unknown => "unknown",
    };
    let open = outcome
        .open_requests
        .iter()
        .map(|open| fast_failover::open_request(open.partitions.len(), &open.held_by));

    let steps: Vec<String> = outcome
        .steps
        .iter()
        .filter_map(|step| step_status_text(&step.status))
        .chain(open)
        .collect();
    if steps.is_empty() {
        status.to_owned()
    } else {
        format!("{status}: {}", steps.join("; "))
    }
}

/// Describes the status of a step. Returns `None` if the status of the whole plan already says as
/// much.
fn step_status_text(status: &StepStatus) -> Option<String> {
    Some(match status {
        StepStatus::Done { applied, refused } if refused.is_empty() => {
            return (!applied.is_empty()).then(|| count_text(applied.len(), "partition"));
        }
        StepStatus::Done { applied, refused } => {
            let refused: Vec<String> = refused
                .iter()
                .map(|(reason, partitions)| {
                    format!(
                        "{} not done because {}",
                        partitions.len(),
                        sentences::refusal(*reason)
                    )
                })
                .collect();

            format!(
                "{}, {}",
                count_text(applied.len(), "partition"),
                refused.join(", ")
            )
        }
        StepStatus::NotSent(NotSentReason::EarlierStepFailed) => return None,
        StepStatus::NotSent(reason) => format!("not sent because {}", sentences::not_sent(*reason)),
        StepStatus::Refused(reason) => format!("refused because {}", sentences::refusal(*reason)),
        StepStatus::NoResponse => "no response".to_owned(),
        StepStatus::NotConfirmed => "not confirmed".to_owned(),
        StepStatus::DryRun => "dry run".to_owned(),
    })
}

fn review_text(review: &tanist_model::failover::review::Review) -> String {
    match &review.answer {
        _ if review.breaks_rule() => review_lines(review).join(" "),
        tanist_model::failover::review::ReviewAnswer::Valid(reply) => reply.verdict.to_string(),
        tanist_model::failover::review::ReviewAnswer::NoReview(reason) => no_review(*reason),
    }
}

/// Returns the kind and the text of the line for an alert, or `None` if only the alert's details
/// have changed.
fn alert_text(message: &AlertMessage) -> Option<(&'static str, String)> {
    Some(match message {
        AlertMessage::Begun(alert) => (
            level_text(alert.level),
            format!("{}: {}", alert.key, alert.title),
        ),
        AlertMessage::Changed(before, alert)
            if (before.level, &before.title) == (alert.level, &alert.title) =>
        {
            return None;
        }
        AlertMessage::Changed(_, alert) => (
            "update",
            format!(
                "{} is now {}: {}",
                alert.key,
                level_text(alert.level),
                alert.title
            ),
        ),
        AlertMessage::Ended(alert) => ("resolved", alert.key.clone()),
    })
}

fn level_text(level: AlertLevel) -> &'static str {
    match level {
        AlertLevel::Information => "info",
        AlertLevel::Ticket => "ticket",
        AlertLevel::Page => "page",
    }
}

fn request_text(
    request: &Request,
    topics: &BTreeMap<TopicId, String>,
    names: &TopicNames,
) -> String {
    match request {
        Request::Reassign {
            reassignments,
            factor_change,
        } => {
            let mut ids: Vec<PartitionId> =
                reassignments.iter().map(|order| order.partition).collect();
            ids.dedup();
            let is_cancelled = reassignments.iter().all(|order| order.replicas.is_none());
            let verb = match factor_change {
                ReplicationFactorChange::Allowed if is_cancelled => "cancel any removal in",
                _ if is_cancelled => "stop reassigning",
                // Only the removal of a failed broker names a partition several times.
                _ if ids.len() < reassignments.len() => "shorten the ISR of",
                ReplicationFactorChange::Forbidden => "reorder",
                ReplicationFactorChange::Allowed => "reassign",
            };

            format!("{verb} {}", partitions_text(&ids, names))
        }
        Request::ElectLeaders {
            kind: ElectionKind::Unclean,
            partitions,
        } => format!("elect {} (unclean)", partitions_text(partitions, names)),
        Request::ElectLeaders { partitions, .. } => {
            format!("elect {}", partitions_text(partitions, names))
        }
        Request::UnregisterBroker(broker) => format!("unregister {broker}"),
        Request::AlterSettings(settings) => settings_text(settings, topics),
        Request::CreatePartitions {
            topic, replicas, ..
        } => {
            let partitions = count_text(replicas.len(), "partition");
            let topic = topics.get(topic).map_or("a topic", String::as_str);
            let lists: Vec<String> = replicas.iter().map(brokers_text).collect();
            format!("add {partitions} to {topic}, on {}", join_and(lists))
        }
        other => format!("{other:?}"),
    }
}

/// Describes new settings. Topics or brokers that get the same settings are listed together.
fn settings_text(settings: &NewSettings, topics: &BTreeMap<TopicId, String>) -> String {
    let mut owners: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (owner, values) in settings {
        let value = |value: &Option<String>| match value {
            Some(value) if value.len() <= SETTING_CHARS_MAX => value.clone(),
            Some(_) => "...".to_owned(),
            None => "default".to_owned(),
        };
        let values = join_commas(
            values
                .iter()
                .map(|(name, new)| format!("{name}={}", value(new))),
        );

        owners.entry(values).or_default().push(match owner {
            SettingOwner::Topic(id) => topics.get(id).cloned().unwrap_or_default(),
            SettingOwner::Broker(broker) => broker.to_string(),
            SettingOwner::AllBrokers => "all brokers".to_owned(),
        });
    }

    let parts = owners
        .iter()
        .map(|(values, owners)| format!("set {values} on {}", join_and(owners)));
    parts.collect::<Vec<_>>().join("; ")
}

/// Returns whether a response answers a question about the cluster. The timeline leaves such a
/// response out, because the command `ask` prints all of it.
fn is_about_the_cluster(response: &tanist_model::answer::response::OperatorResponse) -> bool {
    use tanist_model::answer::response::OperatorResponse as A;
    matches!(
        response,
        A::Status(_)
            | A::Brokers(_)
            | A::Partitions(_)
            | A::RestartCheck(_)
            | A::Risks(_)
            | A::WhatIf(_)
            | A::SingleFailures(_)
            | A::Changes(_)
            | A::Advice(_)
    )
}

fn answer_text(response: &tanist_model::answer::response::OperatorResponse) -> String {
    use tanist_model::answer::response::OperatorResponse as A;
    match response {
        A::Change(view) => change_line(&view.summary).plain(),
        A::Done { .. } | A::Maintenance(_) => "done".to_owned(),
        A::MoreApprovalsNeeded { missing, .. } => {
            format!("needs {} more", count_text(*missing, "approval"))
        }
        A::PendingApproval {
            approvals_needed, ..
        } => {
            format!(
                "pending, needs {}",
                count_text(*approvals_needed, "approval")
            )
        }
        A::Superseded { .. } => "nothing was approved, because the plan is out of date".to_owned(),
        other => answer(other, Style::plain(u16::MAX)).trim_end().to_owned(),
    }
}

fn change_text(change: &ClusterChange, names: &TopicNames) -> String {
    match change {
        ClusterChange::LeaderChanged {
            from,
            to: Some(to),
            partitions,
        } => {
            let from = from
                .map(|from| format!(" instead of {from}"))
                .unwrap_or_default();
            format!("{to} leads {}{from}", partitions_text(partitions, names))
        }
        ClusterChange::LeaderChanged {
            from,
            to: None,
            partitions,
        } => {
            let from = from
                .map(|from| format!(" (was {from})"))
                .unwrap_or_default();
            format!("no leader for {}{from}", partitions_text(partitions, names))
        }
        ClusterChange::AcksOneRecordsLost {
            records,
            replicated,
        } => {
            let records = count_text(*records, "acks=1 record");
            match replicated {
                0 => format!("lost {records} that no follower had"),
                _ => format!("lost {records}, although a follower had {replicated} of them"),
            }
        }
        ClusterChange::LeftIsr(broker, count) => {
            format!(
                "{broker} leaves the ISR of {}",
                count_text(*count, "partition")
            )
        }
        ClusterChange::JoinedIsr(broker, count) => {
            format!(
                "{broker} joins the ISR of {}",
                count_text(*count, "partition")
            )
        }
        ClusterChange::BrokerStateChanged(broker, Some(state)) => format!("{broker} is {state}"),
        ClusterChange::BrokerStateChanged(broker, None) => format!("{broker} is not registered"),
    }
}

/// Returns the partitions as `p0,p4` or `orders-0,orders-4`, or their number if there are more
/// than six.
fn partitions_text(ids: &[PartitionId], names: &TopicNames) -> String {
    if ids.len() > 6 {
        return format!("{} partitions", ids.len());
    }
    let mut sorted = ids.to_vec();
    sorted.sort_unstable();
    sorted
        .iter()
        .map(|id| names.partition(id))
        .collect::<Vec<_>>()
        .join(",")
}
