//! Incidents: what failed, what Tanist did, what was lost, and how long clients waited.
//!
//! [`summarize`] works all of that out from the audit records. Other code only words the result.

mod leaders;
mod response;
mod summary;
mod takeovers;
mod totals;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::audit::cost::Cost;
use crate::audit::record::{AuditRecord, Body, Resolution};
use crate::audit::write_outage::{Unseen, WriteStop};
use crate::basics::ids::{BrokerId, IncidentId, Person, TopicId};
use crate::basics::input::Reason;
use crate::basics::moment::Period;
use crate::basics::time::Millis;
use crate::change::recovery::RecoveryLoss;
use crate::failover::decision::Inaction;
use crate::failover::finding_kind::FindingKind;
use crate::failover::outcome::OutcomeStatus;
use crate::failover::plan::Origin;
use crate::operator::notification::Notification;
use crate::settings::alert_level::AlertLevel;

pub use leaders::{FailedSuccessor, Leaders, PresentLeaders};
pub use summary::{IncidentSummary, IndexedRecord, OngoingOutage, Wait, summarize};
pub use takeovers::{AcksOneLoss, Takeovers};
pub use totals::{Comparison, Totals};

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
    /// Whether the period has more incidents or paging alerts than the answer lists.
    pub has_more: bool,
    /// The sums over the whole period, like `writes`.
    pub totals: Totals,
    /// When the audit log begins, if that is after the start of the period.
    pub log_begins_wall_ms: Option<u64>,
    /// The periods in which the trio had no leader, or may have had none. Tanist records no failure
    /// that begins and ends in such a period.
    pub unwatched: Vec<Period>,
    /// The periods for which audit records are missing. An incident or a paging alert may have
    /// begun or ended in them unseen.
    #[serde(default)]
    pub unknown: Vec<Period>,
    /// The incidents of the period that are not listed, because their first audit records are
    /// missing.
    #[serde(default)]
    pub left_out: BTreeSet<IncidentId>,
}

impl IncidentsView {
    /// Returns whether an incident or a paging alert in this answer has no recorded end.
    pub fn has_open_ends(&self) -> bool {
        self.incidents.iter().any(|one| one.end.is_none())
            || self.pages.iter().any(|one| one.ended_wall_ms.is_none())
    }
}

/// A period during which an alert was a paging alert.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PageReport {
    /// The title that the paging alert had for the longest time.
    pub title: String,
    /// When the problem began, when Tanist sent the paging alert, and when the problem was over, in
    /// milliseconds since 1970 UTC.
    pub began_wall_ms: u64,
    pub sent_wall_ms: u64,
    pub ended_wall_ms: Option<u64>,
}

impl PageReport {
    /// Finds the paging alerts in audit records, which come oldest first. Returns the newest paging
    /// alert first.
    pub fn all_in<'a>(records: impl IntoIterator<Item = &'a AuditRecord>) -> Vec<Self> {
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

    /// Builds the report of one paging alert from all versions of its notification. Each version
    /// comes with the time when it was sent.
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

        // A paging alert can keep its level for some seconds after its problem has ended.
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
    pub losses: Losses,
    /// `None` if no writes depended on the broker.
    pub cost: Option<Cost>,
    /// The other brokers whose failures have also blocked the same partitions.
    pub other_brokers: BTreeSet<BrokerId>,
    /// The parts of the outage that Tanist could not see, and that `cost` therefore leaves out.
    pub unseen: BTreeSet<Unseen>,
    /// What people did, oldest first.
    pub interventions: Vec<Intervention>,
}

/// The facts that `tanist why` tells about the last failure of an incident, as data for programs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExplainedIncident {
    /// The same data as in the answer of `tanist report`. `losses` has the lost records, and
    /// `cost.writes` the duration of the outage.
    pub report: IncidentReport,
    /// Who took over from the broker, as far as audit records show it. Others can lead by now.
    pub new_leaders: Vec<Successor>,
    /// The names of the topics in which the broker led partitions.
    pub topics: BTreeMap<TopicId, String>,
}

/// A broker that has taken over partitions from a failed one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Successor {
    pub broker: BrokerId,
    /// Whether Tanist has elected this broker. If not, Kafka's own failover has usually done it.
    pub is_elected_by_tanist: bool,
    /// The numbers of the partitions, by the name of their topic.
    pub partitions: BTreeMap<String, Vec<i32>>,
}

impl From<&IncidentSummary<'_>> for ExplainedIncident {
    fn from(summary: &IncidentSummary<'_>) -> Self {
        Self {
            report: summary.report.clone(),
            new_leaders: summary.leaders.successors(),
            topics: summary.leaders.topics.clone(),
        }
    }
}

/// The records that an incident has lost so far, including its earlier failures.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Losses {
    pub replacement: Replacement,
    /// What the recoveries (unclean elections) have lost in the partitions that have a replica on
    /// the failed broker.
    pub recovery: Option<RecoveryLoss>,
    /// The title of an alert about lost records that was raised during the incident. The alert can
    /// be about any partition.
    pub alert: Option<String>,
    pub acks_one: AcksOneLoss,
}

impl Losses {
    /// Returns whether the audit records show that records were lost, or show a recovery, which can
    /// lose records that were written with acks=all.
    pub fn are_known(&self) -> bool {
        self.recovery.is_some() || self.alert.is_some() || self.acks_one != AcksOneLoss::default()
    }
}

/// Whether other brokers have replaced the failed broker as leader. Records can be lost only if
/// they have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Replacement {
    /// The broker has failed only as a follower.
    NotNeeded,
    /// No audit record shows that another broker has taken over.
    NotSeen,
    ByTanist,
    /// The broker leads nothing, and Tanist has elected nobody. Usually, Kafka has replaced it.
    ByOthers,
}

/// What a person did about a plan of an incident.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Intervention {
    pub by: Person,
    pub kind: InterventionKind,
    /// Why the plan was made. `None` if its audit record was not read.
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
    /// The leader was only silent, so Tanist has elected no other. Kafka has replaced it, or it has
    /// responded again, or both can still happen.
    LeftToKafka,
    /// The mode was `observe`. In mode `auto`, Tanist would have run its plan or asked a person.
    WouldHaveActed,
    AwaitedApproval,
    NoAction(Inaction),
    /// The plan was sent, but did not work.
    Failed(OutcomeStatus),
    /// There is no result yet.
    Unfinished,
}

impl IncidentResponse {
    /// Returns the brokers that Tanist has elected.
    pub fn successors(&self) -> BTreeSet<BrokerId> {
        match self {
            Self::MovedLeadership { new_leaders } => new_leaders.clone(),
            _ => BTreeSet::new(),
        }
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
