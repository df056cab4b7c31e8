//! The three questions after a failure: who leads now, were records lost, and how long did writes
//! stop? `tanist why`, the incident's page and its report all begin with these answers.

use std::collections::{BTreeMap, BTreeSet};

use tanist_model::answer::incident::{IncidentReport, IncidentResponse, failures_in};
use tanist_model::answer::replication::PartitionView;
use tanist_model::audit::record::{Body, Record, Resolution, finding_of};
use tanist_model::audit::write_outage::{WriteOutage, WriteStop};
use tanist_model::basics::ids::{BrokerId, IncidentId, PartitionId};
use tanist_model::change::recovery::PartitionRecovery;
use tanist_model::failover::decision::Inaction;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::outcome::Outcome;
use tanist_model::failover::plan::{Action, Plan};
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;
use tanist_model::kafka::topology::Topology;

use super::cost::writes_text;
use super::takeovers::{Takeovers, by_leader};
use super::why::is_refused;
use crate::render::alerts::LOST_RECORDS;
use crate::render::change::recovery::elected_text;
use crate::render::failover::review::review_lines;
use crate::render::formatting::{
    TopicNames, count_text, duration_text, escape, full_sentence, utc_seconds,
};
use crate::render::sentences;

/// What people ask first about one failure, in whole sentences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstAnswers {
    pub leaders: String,
    pub losses: String,
    pub downtime: String,
    /// The language model's first objection. It belongs beside the headline.
    pub doubt: Option<String>,
}

/// Who leads now. The audit log does not show the elections of Kafka itself.
#[derive(Debug, Clone, Copy)]
pub enum PresentLeaders<'a> {
    Unknown,
    InTopology(&'a Topology),
    InList(&'a [PartitionView]),
}

/// `None` stands for a partition without a leader.
type Leaders = BTreeMap<PartitionId, Option<BrokerId>>;

impl PresentLeaders<'_> {
    /// Returns `None` unless all of these partitions are known.
    fn of(self, ids: impl Iterator<Item = PartitionId>, names: &TopicNames) -> Option<Leaders> {
        match self {
            Self::Unknown => None,
            Self::InTopology(topology) => ids
                .map(|id| Some((id, topology.partitions.get(&id)?.leader)))
                .collect(),
            Self::InList(list) => {
                let by_name: BTreeMap<_, _> = list
                    .iter()
                    .map(|view| (format!("{}-{}", view.topic, view.partition), view.leader))
                    .collect();
                ids.map(|id| Some((id, *by_name.get(&names.partition(&id))?)))
                    .collect()
            }
        }
    }
}

impl FirstAnswers {
    /// Answers for the last failure of an incident. `records` come oldest first, and should include
    /// those of other incidents, because these can move the same partitions.
    pub(super) fn new(
        report: &IncidentReport,
        records: &[&Record],
        present: PresentLeaders<'_>,
    ) -> Self {
        let mut history = IncidentHistory::default();
        let mut plans = BTreeMap::new();
        let is_own = |record: &Record| record.incident == Some(report.id);
        for &record in records.iter().skip_while(|record| !is_own(record)) {
            match &record.body {
                Body::IncidentClosed { .. } if is_own(record) => break,
                Body::FailedAgain(_) if is_own(record) => {
                    // The partitions that have returned to the broker need a new takeover.
                    let Takeovers {
                        chosen,
                        last_elected,
                        ..
                    } = &mut history.takeovers;
                    last_elected.retain(|_, leader| *leader != report.broker);
                    chosen.retain(|id, _| last_elected.contains_key(id));
                    history.has_led_nothing = false;
                    history.has_failed_as_leader = false;
                    history.doubt = None;
                }
                Body::Review(review) if is_own(record) && review.is_doubt() => {
                    history.doubt = history.doubt.or(review_lines(review).into_iter().next());
                }
                Body::Alert { alert } if alert.key == LOST_RECORDS && !alert.is_over => {
                    history.lost_in_cluster = Some(&alert.title);
                }
                Body::Decided(decision) => {
                    plans.extend(decision.plan_digest.zip(decision.plan.as_ref()));
                    if is_own(record)
                        && let Some(finding) = &decision.finding
                    {
                        history.has_led_nothing |= finding.partitions_led == 0;
                        history.has_failed_as_leader |=
                            finding.kind != FindingKind::SlowFollower && finding.partitions_led > 0;
                        history.note_led(report.broker, &decision.snapshot.topology);
                    }
                }
                Body::Outcome(outcome) if !outcome.changed_nothing() => {
                    if let Some(plan) = plans.get(&outcome.plan) {
                        history.note_recoveries(report.broker, plan, outcome);
                        if is_own(record) {
                            history
                                .takeovers
                                .note_own_plan(report.broker, plan, outcome);
                        } else {
                            history
                                .takeovers
                                .note_elections(report.broker, plan, outcome);
                        }
                    }
                }
                Body::WriteOutage(outage) if is_own(record) => {
                    history.last_outage = Some((record.wall_ms, outage));
                }
                _ if !is_own(record) => history.note_other_incident(record),
                _ => {}
            }
        }

        let names = TopicNames::from_records(records.iter().copied()).brief();
        // Kafka can fence a broker that has failed only as a follower, and no decision need follow.
        if report.end.is_none()
            && let Some(leaders) = history.present_leaders(report, present, &names)
        {
            history.has_led_nothing |= leaders.values().all(|now| *now != Some(report.broker));
        }

        Self {
            leaders: history.leaders_text(report, records, present, &names),
            losses: history.losses_text(report, &names),
            downtime: downtime_text(report, history.last_outage),
            doubt: history.doubt,
        }
    }

    /// Returns each question with its answer.
    pub fn with_questions(&self) -> [(&'static str, &str); 3] {
        [
            ("Who leads?", &self.leaders),
            ("Records lost?", &self.losses),
            ("How long down?", &self.downtime),
        ]
    }
}

/// What has happened to the partitions of a failed broker during its incident.
#[derive(Default)]
struct IncidentHistory<'a> {
    takeovers: Takeovers,
    /// The partitions that the broker led, as far as decisions show them.
    led: BTreeSet<PartitionId>,
    /// Whether the broker was seen without partitions to lead.
    has_led_nothing: bool,
    /// Whether a finding concerned its leadership. The first one can be about a slow follower.
    has_failed_as_leader: bool,
    /// The other brokers that have failed meanwhile.
    failed: BTreeMap<IncidentId, BrokerId>,

    /// With the time of its record, in milliseconds since 1970 UTC.
    last_outage: Option<(u64, &'a WriteOutage)>,
    recoveries: Vec<&'a PartitionRecovery>,
    /// The title of an alert about lost records. It can be about any partition.
    lost_in_cluster: Option<&'a str>,
    doubt: Option<String>,
}

impl<'a> IncidentHistory<'a> {
    fn has_failed_only_as_follower(&self, report: &IncidentReport) -> bool {
        report.kind == FindingKind::SlowFollower && !self.has_failed_as_leader
    }

    fn note_led(&mut self, broker: BrokerId, topology: &Topology) {
        for (id, partition) in &topology.partitions {
            if partition.leader == Some(broker) {
                self.led.insert(*id);
            }
        }
    }

    fn note_recoveries(&mut self, broker: BrokerId, plan: &'a Plan, outcome: &Outcome) {
        for step in &plan.steps {
            let Action::Change(change) = &step.action else {
                continue;
            };
            for recovery in change.recoveries() {
                if recovery.replicas.contains(&broker)
                    && outcome.has_worked()
                    && !is_refused(recovery.partition, outcome)
                {
                    self.takeovers
                        .last_elected
                        .insert(recovery.partition, recovery.new_leader());
                    self.recoveries.push(recovery);
                }
            }
        }
    }

    fn note_other_incident(&mut self, record: &Record) {
        if let Some(incident) = record.incident
            && let Some(finding) = finding_of(&record.body)
            && finding.kind.needs_failover()
            && finding.leaders_to_replace() > 0
        {
            self.failed.insert(incident, finding.broker);
        }
    }

    /// Begins with what has changed since the failover, if anything has.
    fn leaders_text(
        &self,
        report: &IncidentReport,
        records: &[&Record],
        present: PresentLeaders<'_>,
        names: &TopicNames,
    ) -> String {
        let broker = report.broker;
        let Takeovers {
            chosen,
            last_elected,
            ..
        } = &self.takeovers;
        let present = self.present_leaders(report, present, names);
        let is_restored = report.end.is_some_and(|end| {
            matches!(end.resolution, Resolution::FailedBack | Resolution::Undone)
        });
        let first_leader = |id: &PartitionId| chosen.get(id).map(|(leader, _)| *leader);
        let mut leaders: BTreeSet<_> = last_elected.values().collect();

        let mut sentences = Vec::new();
        if is_restored && !leaders.is_empty() {
            sentences.push(format!("{broker} got its partitions back. Before that,"));
        } else if let Some(present) = &present {
            leaders.extend(present.values().flatten());
            if chosen.is_empty() {
                sentences.push(present_text(present, names));
            } else if present
                .iter()
                .any(|(id, now)| now.is_none() || *now != first_leader(id))
            {
                sentences.push(present_text(present, names) + " At first,");
            }
        } else if last_elected
            .iter()
            .any(|(id, last)| Some(*last) != first_leader(id))
        {
            sentences.push(format!(
                "{}, after later elections. At first,",
                sentences::few_brokers(leaders.iter().copied())
            ));
        }

        if chosen.is_empty() {
            sentences.push(without_takeover(report, self));
            if self.has_led_nothing && report.partitions_led > 0 {
                sentences.extend(held_text(report, names));
            }
            if present.is_none() && self.has_led_nothing && !self.led.is_empty() {
                sentences.push("`tanist partitions` shows who leads now.".to_owned());
            }
        } else {
            sentences.extend(self.takeovers.sentences(broker, names));
            let led = usize::try_from(report.partitions_led).unwrap_or(usize::MAX);
            if let left @ 1.. = led.saturating_sub(chosen.len()) {
                sentences.push(format!(
                    "Tanist has not moved {}.",
                    count_text(left, "other partition")
                ));
            }
        }

        leaders.extend(chosen.values().map(|(leader, _)| leader));
        for (incident, failed) in &self.failed {
            if report.end.is_none() && leaders.contains(failed) {
                sentences.push(format!("{failed} failed too ({incident})."));
                let other = last_failure(*incident, records);
                sentences.extend(other.and_then(|other| held_text(&other, names)));
            }
        }
        sentences.join(" ")
    }

    /// Returns who leads the broker's partitions now, or `None` if that is not known.
    fn present_leaders(
        &self,
        report: &IncidentReport,
        present: PresentLeaders<'_>,
        names: &TopicNames,
    ) -> Option<Leaders> {
        let Takeovers {
            chosen,
            last_elected,
            ..
        } = &self.takeovers;
        let leaders = present.of(self.led.iter().chain(chosen.keys()).copied(), names)?;

        // This node can have the record of a failover before it has the metadata.
        let may_be_stale = report.end.is_none()
            && last_elected.iter().any(|(id, last)| {
                *last != report.broker && leaders.get(id) == Some(&Some(report.broker))
            });
        (!leaders.is_empty() && !may_be_stale).then_some(leaders)
    }

    fn losses_text(&self, report: &IncidentReport, names: &TopicNames) -> String {
        let broker = report.broker;
        let alerted = self
            .lost_in_cluster
            .map(|title| format!("During this incident, {}.", escape(title)));
        let has_elected = !self.takeovers.chosen.is_empty() || !successors(report).is_empty();
        let was_replaced = self.has_led_nothing && !self.led.is_empty();
        let acks_all = match alerted {
            _ if !self.recoveries.is_empty() => {
                let recovery = format!("In a recovery, {}.", elected_text(&self.recoveries));
                Vec::from_iter([recovery].into_iter().chain(alerted)).join(" ")
            }
            Some(alerted) => format!("{alerted} They can include acks=all records."),
            None if has_elected => sentences::NO_ACKS_ALL_LOSS.to_owned(),
            None if self.has_failed_only_as_follower(report) && !was_replaced => {
                return format!(
                    "None with acks=all or acks=1, unless {broker} also fails as a leader."
                );
            }
            None => "acks=all: none, unless Kafka elects a replica that is not in sync.".to_owned(),
        };

        let acks_one = if let Some(loss) = self.takeovers.acks_one_loss(broker, names) {
            loss
        } else if has_elected || self.has_led_nothing {
            sentences::unknown_acks_one_loss(broker)
        } else {
            format!("acks=1: any that only {broker} has, if another broker takes over.")
        };
        format!("{acks_all} {acks_one}")
    }
}

/// Says who leads these partitions, and which of them have no leader.
fn present_text(leaders: &Leaders, names: &TopicNames) -> String {
    let mut led = Vec::new();
    let mut offline = Vec::new();
    for (id, leader) in leaders {
        match leader {
            Some(leader) => led.push((*id, *leader)),
            None => offline.push(*id),
        }
    }

    let mut clauses = Vec::new();
    if !led.is_empty() {
        clauses.push(by_leader(&led, ("leads", "lead"), names));
    }
    if !offline.is_empty() {
        clauses.push(format!(
            "no broker leads {}",
            names.partitions(&offline.into_iter().collect())
        ));
    }
    format!("In Kafka's latest metadata, {}.", clauses.join(", but "))
}

/// Sums up the last failure of another incident. Its cost assumes Kafka's default session timeout.
fn last_failure(incident: IncidentId, records: &[&Record]) -> Option<IncidentReport> {
    let mut own = records.to_vec();
    own.retain(|record| record.incident == Some(incident));
    let last = failures_in(&own).next_back()?;
    IncidentReport::from_records(last, DEFAULT_SESSION_TIMEOUT)
}

/// Returns the recorded reason if the guard has left a failover to Kafka.
fn held_text(report: &IncidentReport, names: &TopicNames) -> Option<String> {
    let IncidentResponse::NoAction(why @ Inaction::Held(_)) = &report.response else {
        return None;
    };

    Some(format!(
        "The failover of {} was held back then: {}.",
        report.broker,
        sentences::inaction(why, names).plain()
    ))
}

fn successors(report: &IncidentReport) -> Vec<&BrokerId> {
    match &report.response {
        IncidentResponse::MovedLeadership { new_leaders } => new_leaders.iter().collect(),
        _ => Vec::new(),
    }
}

fn without_takeover(report: &IncidentReport, history: &IncidentHistory<'_>) -> String {
    let broker = report.broker;
    let successors = successors(report);
    if !successors.is_empty() {
        // The plan belongs to another incident, whose records were not read.
        format!(
            "{} took over from {broker}.",
            sentences::few_brokers(successors)
        )
    } else if history.has_failed_only_as_follower(report) {
        format!("Tanist has changed no leader, because {broker} failed as a follower.")
    } else if report.kind == FindingKind::SlowFollower {
        // The report counts only the leaders that the first finding concerned.
        "Tanist has confirmed no failover.".to_owned()
    } else if report.partitions_led == 0 {
        format!("{broker} led no partitions when Tanist saw the failure.")
    } else if history.has_led_nothing {
        format!(
            "{broker} lost its {} without a confirmed failover by Tanist.",
            count_text(report.partitions_led, "partition")
        )
    } else {
        format!(
            "Tanist has confirmed no new leader for the {} of {broker}.",
            count_text(report.partitions_led, "partition")
        )
    }
}

fn downtime_text(report: &IncidentReport, last_outage: Option<(u64, &WriteOutage)>) -> String {
    let Some(cost) = report.cost else {
        return format!("Tanist saw no writes that waited for {}.", report.broker);
    };

    if let (WriteStop::Ongoing(total), Some((recorded_ms, outage))) = (cost.writes, last_outage) {
        let (began_ms, _) = outage.span_ms(recorded_ms);
        let mut since = format!("Since {} UTC", utc_seconds(began_ms));
        let earlier = total.saturating_sub(outage.lasted);
        if !earlier.is_zero() {
            since.push_str(&format!(
                " (and earlier for about {})",
                duration_text(earlier)
            ));
        }
        return format!("{since}: {}.", writes_text(cost.writes));
    }

    // The clients of a silent broker get a note of their own.
    let has_time = !matches!(cost.writes, WriteStop::Ongoing(_) | WriteStop::Unknown);
    let mut text = full_sentence(&writes_text(cost.writes));
    if has_time && !cost.left_clients_waiting {
        text.push_str(" Clients need a moment more.");
    }
    text
}
