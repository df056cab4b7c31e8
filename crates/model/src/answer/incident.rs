//! Incidents in short: what failed, what Tanist did, and how long clients waited. All of it comes
//! from the records.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::audit::AuditEntry;
use crate::audit::cost::{Cost, CostMeter};
use crate::audit::record::{Body, Record, Resolution};
use crate::audit::write_outage::{Unseen, WriteStop};
use crate::basics::ids::{BrokerId, ControllerId, IncidentId, Person};
use crate::basics::input::Reason;
use crate::basics::moment::Period;
use crate::basics::time::{Millis, millis};
use crate::failover::decision::{DecidedAction, Decision, Inaction, NoPlan};
use crate::failover::finding_kind::FindingKind;
use crate::failover::outcome::{JointFailover, Outcome, OutcomeStatus};
use crate::failover::plan::{Origin, Plan};
use crate::operator::notification::Notification;
use crate::settings::alert_level::AlertLevel;

/// The incidents of a period, newest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IncidentsView {
    /// When the node answered, in milliseconds since 1970 UTC.
    pub now_wall_ms: u64,
    /// How far back the answer goes.
    #[serde(with = "Millis", rename = "since_ms")]
    pub since: Duration,
    /// The end of the period, if the question named one.
    pub until_wall_ms: Option<u64>,
    /// Kafka's `broker.session.timeout.ms`, or its default if Tanist may not read it.
    #[serde(with = "Millis", rename = "session_timeout_ms")]
    pub session_timeout: Duration,
    pub incidents: Vec<IncidentReport>,
    /// For how long any partition was blocked, also outside of incidents. `None` if none was.
    pub writes: Option<WriteStop>,
    /// When people were paged, newest first. This includes outages in which no leader failed.
    pub pages: Vec<PageReport>,
    /// Whether the period has more incidents than one answer can contain.
    pub has_more: bool,
    /// The times without stored records that can hide an incident, a page, or the end of one.
    #[serde(default)]
    pub unknown: Vec<Period>,
}

/// A time in which an alert had the level page.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PageReport {
    /// The title that the page had for the longest time.
    pub title: String,
    /// When the problem began, when Tanist sent the page, and when the problem was over, in
    /// milliseconds since 1970 UTC.
    pub began_wall_ms: u64,
    pub sent_wall_ms: u64,
    pub ended_wall_ms: Option<u64>,
}

impl PageReport {
    /// Finds the pages in records, which come oldest first. Returns the newest page first.
    pub fn all_in<'a>(records: impl IntoIterator<Item = &'a Record>) -> Vec<Self> {
        let mut open: BTreeMap<&String, Vec<(u64, &Notification)>> = BTreeMap::new();
        let mut pages = Vec::new();
        for record in records {
            match &record.body {
                Body::Alert { alert } if alert.level == AlertLevel::Page => {
                    open.entry(&alert.key)
                        .or_default()
                        .push((record.wall_ms, alert));
                }
                Body::Alert {
                    alert: Notification { key, .. },
                }
                | Body::AlertEnded { key } => {
                    pages.extend(
                        open.remove(key)
                            .and_then(|versions| Self::of(&versions, Some(record.wall_ms))),
                    );
                }
                _ => {}
            }
        }

        pages.extend(
            open.values()
                .filter_map(|versions| Self::of(versions, None)),
        );
        pages.sort_by_key(|page| Reverse(page.sent_wall_ms));
        pages
    }

    /// Sums up the versions of one page, each with the time when it was sent.
    fn of(versions: &[(u64, &Notification)], ended_wall_ms: Option<u64>) -> Option<Self> {
        let (sent_wall_ms, first) = *versions.first()?;
        let ends = versions
            .iter()
            .skip(1)
            .map(|(next, _)| *next)
            .chain([ended_wall_ms.unwrap_or(u64::MAX)]);
        let ((_, longest), _) = versions
            .iter()
            .zip(ends)
            .filter(|((_, alert), _)| !alert.is_over)
            .max_by_key(|((sent, _), end)| end.saturating_sub(*sent))?;

        // A page can keep its level for some seconds after its problem has ended.
        let ended_wall_ms = match versions.last() {
            Some((sent, alert)) if alert.is_over => Some(*sent),
            _ => ended_wall_ms,
        };

        let began_wall_ms = first.since_wall_ms.min(sent_wall_ms);
        Some(Self {
            title: longest.title.clone(),
            began_wall_ms,
            sent_wall_ms,
            ended_wall_ms,
        })
    }
}

/// One incident in short: what failed, what Tanist did, and how long clients waited.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IncidentReport {
    pub id: IncidentId,
    pub broker: BrokerId,
    /// The first precise diagnosis.
    pub kind: FindingKind,
    /// When a node first missed the broker, in milliseconds since 1970 UTC.
    pub began_wall_ms: u64,
    /// `None` while the incident is open.
    pub end: Option<IncidentEnd>,
    pub partitions_led: u32,
    pub response: IncidentResponse,
    /// `None` if no writes depended on the broker.
    pub cost: Option<Cost>,
    /// The other brokers for which the same partitions have waited.
    pub other_brokers: BTreeSet<BrokerId>,
    /// What the cost leaves out.
    pub unseen: BTreeSet<Unseen>,
    /// What people did, oldest first.
    pub interventions: Vec<Intervention>,
}

/// What a person did about a plan of an incident.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Intervention {
    pub by: Person,
    pub kind: InterventionKind,
    /// Why the plan was made. `None` if its record was not read.
    pub origin: Option<Origin>,
    pub reason: Option<Reason>,
}

/// Whether a person asked for a plan or decided about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum InterventionKind {
    Requested,
    Approved,
    Rejected,
}

/// When and how an incident was closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IncidentEnd {
    /// In milliseconds since 1970 UTC.
    pub wall_ms: u64,
    pub resolution: Resolution,
}

/// What Tanist did about a failure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum IncidentResponse {
    MovedLeadership {
        new_leaders: BTreeSet<BrokerId>,
    },
    /// The mode was `observe`. Otherwise, Tanist would have moved the leadership.
    WouldHaveActed,
    AwaitedApproval,
    NoAction(Inaction),
    /// The plan was sent, but did not work.
    Failed(OutcomeStatus),
    /// There is no result yet.
    Unfinished,
}

/// Returns the records of each failure of an incident, oldest first. A broker can fail again before
/// its incident ends.
pub fn failures_in<'a, 'b>(
    records: &'a [&'b Record],
) -> impl DoubleEndedIterator<Item = &'a [&'b Record]> {
    records.chunk_by(|_, next| !matches!(next.body, Body::FailedAgain(_)))
}

impl IncidentReport {
    /// Sums up each failure of an incident, newest first. `records` are those of the incident,
    /// oldest first.
    pub fn each_failure(records: &[&Record], session_timeout: Duration) -> Vec<Self> {
        let mut next: Option<u64> = None;
        let mut reports = Vec::new();
        for failure in failures_in(records).rev() {
            let Some(mut report) = Self::from_records(failure, session_timeout) else {
                continue;
            };
            // The broker had recovered before it failed again.
            let recovered = next.map(|wall_ms| IncidentEnd {
                wall_ms,
                resolution: Resolution::Recovered,
            });
            report.end = report.end.or(recovered);
            if let (Some(cost), Some(_)) = (&mut report.cost, recovered)
                && let WriteStop::Ongoing(time) = cost.writes
            {
                cost.writes = WriteStop::AtLeast(time);
            }
            next = Some(report.began_wall_ms);
            reports.push(report);
        }

        reports
    }

    /// Sums up the records of one failure, oldest first. Returns `None` if they do not begin with a
    /// failure.
    ///
    /// `session_timeout` is Kafka's `broker.session.timeout.ms`.
    pub fn from_records(records: &[&Record], session_timeout: Duration) -> Option<Self> {
        let first = records.first()?;
        let (Body::IncidentOpened(opened) | Body::FailedAgain(opened)) = &first.body else {
            return None;
        };

        let mut meter = CostMeter::default();
        for record in records {
            meter.note(record);
        }

        // A failover must first wait for another controller, and no record shows for how long.
        let mut cost = meter.cost(session_timeout);
        if let Some(cost) = &mut cost
            && was_active_controller(opened.broker, records)
        {
            cost.in_mode_auto = None;
        }

        let end = records.iter().rev().find_map(|record| match record.body {
            Body::IncidentClosed { resolution } => Some(IncidentEnd {
                wall_ms: record.wall_ms,
                resolution,
            }),
            _ => None,
        });

        Some(Self {
            id: first.incident?,
            broker: opened.broker,
            kind: meter.kind().unwrap_or(opened.kind),
            began_wall_ms: first.wall_ms.saturating_sub(millis(opened.unreachable_for)),
            end,
            partitions_led: opened.leaders_to_replace(),
            response: response(until_kafka_helped(records)),
            cost,
            other_brokers: &meter.brokers - &[opened.broker].into(),
            unseen: meter.unseen,
            interventions: interventions(records),
        })
    }
}

/// Returns the plans that were made because of a failure, each with its outcome if there is one.
pub fn failover_plans<'a>(
    records: impl Iterator<Item = &'a Record>,
) -> Vec<(&'a Decision, Option<&'a Outcome>)> {
    let mut plans: Vec<(&Decision, Option<&Outcome>)> = Vec::new();
    for record in records {
        match &record.body {
            Body::Decided(decision) if decision.plan.as_ref().is_some_and(is_failover) => {
                plans.push((decision, None));
            }
            // A plan that failed can run again with the same digest. Each run has its own outcome.
            Body::Outcome(outcome) => {
                for (decision, known) in &mut plans {
                    if decision.plan_digest == Some(outcome.plan) {
                        known.get_or_insert(outcome);
                    }
                }
            }
            _ => {}
        }
    }
    plans
}

fn is_failover(plan: &Plan) -> bool {
    matches!(plan.origin, Origin::Finding { .. }) && plan.isolated_broker().is_none()
}

/// Returns whether a broker was also Kafka's active controller. It has the same ID in both roles.
fn was_active_controller(broker: BrokerId, records: &[&Record]) -> bool {
    let first = records.iter().find_map(|record| decision_of(&record.body));
    first.is_some_and(|decision| decision.snapshot.controller == Some(ControllerId(broker.0)))
}

/// Returns the topics of which the broker led partitions, as far as a plan names them.
pub fn affected_topics(entries: &[AuditEntry]) -> BTreeSet<String> {
    let mut topics = BTreeSet::new();
    for (decision, _) in failover_plans(entries.iter().map(|entry| &entry.record)) {
        let choices = decision.plan.iter().flat_map(|plan| &plan.choices);
        let ids = choices
            .flat_map(|choice| choice.partitions.iter())
            .map(|partition| partition.topic);
        let known = &decision.snapshot.topology.topics;
        topics.extend(
            ids.filter_map(|id| known.get(&id))
                .map(|topic| topic.name.clone()),
        );
    }

    topics
}

/// Returns the records up to the moment when Kafka has replaced the leaders, if Tanist had not done
/// it before. What Tanist does later, for example after a pause, no longer helps clients.
fn until_kafka_helped<'a, 'b>(records: &'a [&'b Record]) -> &'a [&'b Record] {
    let helped = records
        .iter()
        .position(|record| shows_leaders_replaced(record));
    let before = helped
        .and_then(|last| records.get(..=last))
        .unwrap_or(records);
    let has_worked =
        |(_, outcome): &(_, Option<&Outcome>)| outcome.is_some_and(Outcome::has_worked);
    if joint_failover(before).is_some()
        || failover_plans(before.iter().copied())
            .iter()
            .any(has_worked)
    {
        records
    } else {
        before
    }
}

fn interventions(records: &[&Record]) -> Vec<Intervention> {
    let mut origins = BTreeMap::new();
    let mut found = Vec::new();
    for record in records {
        let (by, kind, digest, reason) = match &record.body {
            Body::Decided(decision) => {
                let (Some(plan), Some(digest)) = (&decision.plan, decision.plan_digest) else {
                    continue;
                };
                origins.insert(digest, plan.origin.clone());
                let Some(by) = plan.origin.requester() else {
                    continue;
                };
                (by, InterventionKind::Requested, digest, None)
            }
            Body::Approved {
                plan, by, reason, ..
            } => (by, InterventionKind::Approved, *plan, reason.clone()),
            Body::Rejected {
                plan, by, reason, ..
            } => (
                by,
                InterventionKind::Rejected,
                *plan,
                Reason::from_sentence(reason),
            ),
            _ => continue,
        };

        // A plan is recorded when it begins to wait, and again when it starts.
        let intervention = Intervention {
            by: by.clone(),
            kind,
            origin: origins.get(&digest).cloned(),
            reason,
        };
        if !found.contains(&intervention) {
            found.push(intervention);
        }
    }

    found
}

fn joint_failover<'a>(records: &[&'a Record]) -> Option<&'a JointFailover> {
    records.iter().find_map(|record| match &record.body {
        Body::FailedOverTogether(joint) => Some(joint),
        _ => None,
    })
}

fn successors(decision: &Decision, outcome: &Outcome) -> BTreeSet<BrokerId> {
    match (&decision.plan, &decision.finding) {
        (Some(plan), Some(finding)) => outcome.successors_of(finding.broker, plan),
        _ => BTreeSet::new(),
    }
}

fn response(records: &[&Record]) -> IncidentResponse {
    if let Some(JointFailover { new_leaders, .. }) = joint_failover(records) {
        return IncidentResponse::MovedLeadership {
            new_leaders: new_leaders.clone(),
        };
    }

    let decisions: Vec<&Decision> = records
        .iter()
        .filter_map(|record| decision_of(&record.body))
        .collect();
    let mut plans = failover_plans(records.iter().copied()).into_iter();
    let mut result = None;
    while let Some((decision, outcome)) = plans.next() {
        match (&decision.verdict, outcome) {
            (_, Some(outcome)) if outcome.has_worked() => {
                let mut new_leaders = successors(decision, outcome);
                let later =
                    plans.filter_map(|(decision, outcome)| Some(successors(decision, outcome?)));
                new_leaders.extend(later.flatten());
                return IncidentResponse::MovedLeadership { new_leaders };
            }
            (_, Some(outcome)) => result = Some(IncidentResponse::Failed(outcome.status)),
            (DecidedAction::WouldAct, None) => result = Some(IncidentResponse::WouldHaveActed),
            (DecidedAction::AwaitApproval { .. }, None) => {
                result = Some(IncidentResponse::AwaitedApproval)
            }
            (DecidedAction::Act { .. } | DecidedAction::DoNothing(_), None) => {}
        }
    }

    // After Kafka has moved the leaders, or the broker has returned, Tanist has nothing more to do.
    // That does not explain why it did nothing before.
    let was_held = |decision: &&&Decision| {
        matches!(
            decision.verdict,
            DecidedAction::DoNothing(Inaction::Held(_))
        )
    };
    let about_failure = |decision: &&&Decision| {
        decision
            .finding
            .as_ref()
            .is_some_and(|finding| finding.kind.needs_failover())
    };

    let last = decisions
        .iter()
        .find(was_held)
        .or(decisions.iter().rev().find(about_failure))
        .or(decisions.first());
    let no_action = last.and_then(|decision| match &decision.verdict {
        DecidedAction::DoNothing(why) => Some(IncidentResponse::NoAction(why.clone())),
        _ => None,
    });

    let in_other_plan = records.iter().find_map(|record| match &record.body {
        Body::InactionRepeated {
            why: why @ Inaction::InPlanFor(_),
            ..
        } => Some(IncidentResponse::NoAction(why.clone())),
        _ => None,
    });
    result
        .or(in_other_plan)
        .or(no_action)
        .unwrap_or(IncidentResponse::Unfinished)
}

/// Returns whether a record shows that the broker of its incident leads nothing any more.
fn shows_leaders_replaced(record: &Record) -> bool {
    let nothing_affected = DecidedAction::DoNothing(Inaction::NoPlan(NoPlan::NothingAffected));
    let Some(decision) = decision_of(&record.body) else {
        return false;
    };

    // A slow follower that has left the ISRs keeps its own partitions, and can still fail as their
    // leader.
    let still_leads = decision.finding.as_ref().is_some_and(|finding| {
        finding.kind == FindingKind::SlowFollower && finding.partitions_led > 0
    });
    decision.verdict == nothing_affected && !still_leads
}

fn decision_of(body: &Body) -> Option<&Decision> {
    if let Body::Decided(decision) = body {
        Some(decision)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_ends_when_its_problem_is_over_for_the_last_time() {
        let lasting = Notification::new("cluster", AlertLevel::Page, "writes wait", 0);
        let over = Notification {
            is_over: true,
            ..Notification::new("cluster", AlertLevel::Page, "over: writes wait", 0)
        };
        let versions = [
            (0, &lasting),
            (3_000, &over),
            (6_000, &lasting),
            (9_000, &over),
        ];

        let page = PageReport::of(&versions, Some(24_000)).unwrap();
        assert_eq!(page.title, "writes wait");
        assert_eq!(page.ended_wall_ms, Some(9_000));
    }
}
