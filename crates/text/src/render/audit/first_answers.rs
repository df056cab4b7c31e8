//! The three questions after a failure: who leads now, were records lost, and how long did writes
//! stop? `tanist why`, the incident's page and its report all begin with these answers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use tanist_model::answer::incident::{IncidentReport, IncidentResponse};
use tanist_model::audit::record::{Body, Record, Resolution, finding_of};
use tanist_model::audit::write_outage::WriteStop;
use tanist_model::basics::ids::{BrokerId, IncidentId, PartitionId};
use tanist_model::change::recovery::PartitionRecovery;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::outcome::{Outcome, StepStatus};
use tanist_model::failover::plan::{Action, Origin, Plan, RecordsAtRisk};

use super::cost::writes_text;
use super::why::is_refused;
use crate::render::alerts::LOST_RECORDS;
use crate::render::change::recovery::elected_text;
use crate::render::failover::choices::Reasons;
use crate::render::failover::review::review_lines;
use crate::render::formatting::{
    BRIEF_NAMES_MAX, TopicNames, count_text, escape, full_sentence, join_and,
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

impl FirstAnswers {
    /// Answers for the last failure of an incident. `records` come oldest first, and should include
    /// those of other incidents, because these can move the same partitions.
    pub(super) fn new(report: &IncidentReport, records: &[&Record]) -> Self {
        let mut history = IncidentHistory::default();
        let mut plans = BTreeMap::new();
        let is_own = |record: &Record| record.incident == Some(report.id);
        for &record in records.iter().skip_while(|record| !is_own(record)) {
            match &record.body {
                Body::IncidentClosed { .. } if is_own(record) => break,
                Body::FailedAgain(_) if is_own(record) => {
                    // The partitions that have returned to the broker need a new takeover.
                    history
                        .last_elected
                        .retain(|_, leader| *leader != report.broker);
                    history
                        .takeovers
                        .retain(|id, _| history.last_elected.contains_key(id));
                    history.has_led_nothing = false;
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
                    }
                }
                Body::Outcome(outcome) if !outcome.changed_nothing() => {
                    if let Some(plan) = plans.get(&outcome.plan) {
                        history.note_elections(report.broker, plan, outcome);
                        history.note_recoveries(report.broker, plan, outcome);
                        if is_own(record) {
                            history.deleted.extend(uncopied_records(plan));
                        }
                    }
                }
                _ if !is_own(record) => history.note_other_incident(record),
                _ => {}
            }
        }

        let names = TopicNames::from_records(records.iter().copied()).brief();
        Self {
            leaders: history.leaders_text(report, &names),
            losses: history.losses_text(report, &names),
            downtime: downtime_text(report),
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
    /// Who took each partition over, and why. Without a reason, the load has decided.
    takeovers: BTreeMap<PartitionId, (BrokerId, Option<String>)>,
    /// Whom Tanist has elected last for these partitions.
    last_elected: BTreeMap<PartitionId, BrokerId>,
    /// Whether a decision has seen the broker without partitions to lead.
    has_led_nothing: bool,
    /// The other brokers that have failed meanwhile.
    failed: BTreeMap<IncidentId, BrokerId>,

    deleted: Vec<&'a RecordsAtRisk>,
    records_given_up: u64,
    recoveries: Vec<&'a PartitionRecovery>,
    /// The title of an alert about lost records. It can be about any partition.
    lost_in_cluster: Option<&'a str>,
    doubt: Option<String>,
}

impl<'a> IncidentHistory<'a> {
    fn note_elections(&mut self, broker: BrokerId, plan: &Plan, outcome: &Outcome) {
        let is_failover = plan.failed_brokers().any(|(failed, _)| failed == broker);
        let mut taken = BTreeMap::new();
        for (id, from, to) in elections(plan, outcome) {
            if is_failover && from == Some(broker) {
                taken.insert(id, (to, None));
                self.last_elected.insert(id, to);
            } else if let Some(leader) = self.last_elected.get_mut(&id) {
                *leader = to;
            }
        }

        let reasons = Reasons::new(&plan.choices);
        for choice in &plan.choices {
            let mut is_carried_out = false;
            let reason = reasons.other_than_load(choice);
            for id in choice.partitions.iter() {
                if let Some((_, why)) = taken.get_mut(&id) {
                    why.clone_from(&reason);
                    is_carried_out = true;
                }
            }
            if is_carried_out {
                self.records_given_up = self
                    .records_given_up
                    .saturating_add(choice.records_given_up);
            }
        }
        self.takeovers.extend(taken);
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
                    self.last_elected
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
    fn leaders_text(&self, report: &IncidentReport, names: &TopicNames) -> String {
        let broker = report.broker;
        let mut sentences = if self.takeovers.is_empty() {
            vec![without_takeover(report, self.has_led_nothing)]
        } else {
            self.takeover_sentences(report, names)
        };

        let is_restored = report.end.is_some_and(|end| {
            matches!(end.resolution, Resolution::FailedBack | Resolution::Undone)
        });
        let leaders: BTreeSet<_> = self.last_elected.values().collect();
        let has_changed = self.last_elected.iter().any(|(id, last)| {
            self.takeovers
                .get(id)
                .is_none_or(|(first, _)| first != last)
        });
        if is_restored && !leaders.is_empty() {
            sentences.insert(0, format!("{broker} got its partitions back. Before that,"));
        } else if has_changed {
            sentences.insert(
                0,
                format!(
                    "{}, after later elections. At first,",
                    sentences::few_brokers(leaders.iter().copied())
                ),
            );
        }

        for (incident, failed) in &self.failed {
            if report.end.is_none() && leaders.contains(failed) {
                sentences.push(format!(
                    "{failed} failed too, so see `tanist why {incident}`."
                ));
            }
        }
        sentences.join(" ")
    }

    /// Returns at most two sentences about new leaders. A large broker has hundreds of reasons.
    fn takeover_sentences(&self, report: &IncidentReport, names: &TopicNames) -> Vec<String> {
        let mut by_reason: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (id, (leader, reason)) in &self.takeovers {
            by_reason.entry(reason).or_default().push((*id, *leader));
        }
        let mut groups: Vec<_> = by_reason.into_iter().collect();
        groups.sort_by_key(|(reason, taken)| (reason.is_none(), Reverse(taken.len())));
        let others = groups.split_off(if groups.len() > 2 { 1 } else { groups.len() });

        let mut sentences = Vec::new();
        for (reason, taken) in groups {
            let why = match reason {
                Some(reason) => format!("because {reason}"),
                None => "chosen by load among the in-sync followers".to_owned(),
            };
            sentences.push(format!(
                "{} from {}, {why}.",
                took_over(&taken, names),
                report.broker
            ));
        }
        let others: Vec<_> = others.into_iter().flat_map(|(_, taken)| taken).collect();
        if !others.is_empty() {
            sentences.push(format!("For other reasons, {}.", took_over(&others, names)));
        }

        let led = usize::try_from(report.partitions_led).unwrap_or(usize::MAX);
        if let left @ 1.. = led.saturating_sub(self.takeovers.len()) {
            sentences.push(format!(
                "Tanist has not moved {}.",
                count_text(left, "other partition")
            ));
        }
        sentences
    }

    fn losses_text(&self, report: &IncidentReport, names: &TopicNames) -> String {
        let broker = report.broker;
        let alerted = self
            .lost_in_cluster
            .map(|title| format!("During this incident, {}.", escape(title)));
        let has_elected = !self.takeovers.is_empty() || !successors(report).is_empty();
        let acks_all = match alerted {
            _ if !self.recoveries.is_empty() => {
                let recovery = format!("In a recovery, {}.", elected_text(&self.recoveries));
                Vec::from_iter([recovery].into_iter().chain(alerted)).join(" ")
            }
            Some(alerted) => format!("{alerted} They can include acks=all records."),
            None if has_elected => sentences::NO_ACKS_ALL_LOSS.to_owned(),
            None if report.kind == FindingKind::SlowFollower => {
                return format!(
                    "None with acks=all or acks=1, unless {broker} also fails as a leader."
                );
            }
            None => "acks=all: none, unless Kafka elects a replica that is not in sync.".to_owned(),
        };

        let acks_one = if !self.deleted.is_empty() {
            let all = RecordsAtRisk {
                partitions: self
                    .deleted
                    .iter()
                    .flat_map(|loss| loss.partitions.iter())
                    .collect(),
                records: self.deleted.iter().map(|loss| loss.records).sum(),
            };
            format!(
                "acks=1: {}.",
                sentences::deleted_records(broker, &all, names)
            )
        } else if self.records_given_up > 0 {
            format!(
                "acks=1: up to {} that another follower had, and any that only {broker} had.",
                count_text(self.records_given_up, "record")
            )
        } else if has_elected || self.has_led_nothing {
            sentences::unknown_acks_one_loss(broker)
        } else {
            format!("acks=1: any that only {broker} has, if another broker takes over.")
        };
        format!("{acks_all} {acks_one}")
    }
}

/// Returns each partition that a plan has given another leader, with the old and the new one.
fn elections(plan: &Plan, outcome: &Outcome) -> Vec<(PartitionId, Option<BrokerId>, BrokerId)> {
    let mut elections = Vec::new();
    for result in &outcome.steps {
        if let StepStatus::Done { applied, .. } = &result.status
            && let Some(step) = plan.steps.iter().find(|step| step.number == result.step)
        {
            for moved in step.action.moves() {
                if moved.leader != Some(moved.new_leader) {
                    let done = moved.partitions.iter().filter(|id| applied.contains(id));
                    elections.extend(done.map(|id| (id, moved.leader, moved.new_leader)));
                }
            }
        }
    }
    elections
}

fn took_over(taken: &[(PartitionId, BrokerId)], names: &TopicNames) -> String {
    let leaders: BTreeSet<_> = taken.iter().map(|(_, leader)| leader).collect();
    // "b2 and b3 took over orders-0 and orders-4" would suggest pairs that can be wrong.
    if leaders.len() > 1 && taken.len() <= BRIEF_NAMES_MAX {
        return join_and(
            taken
                .iter()
                .map(|(id, leader)| format!("{leader} took over {}", names.partition(id))),
        );
    }

    let partitions = taken.iter().map(|(id, _)| *id).collect();
    format!(
        "{} took over {}",
        sentences::few_brokers(leaders),
        names.partitions(&partitions)
    )
}

fn successors(report: &IncidentReport) -> Vec<&BrokerId> {
    match &report.response {
        IncidentResponse::MovedLeadership { new_leaders } => new_leaders.iter().collect(),
        _ => Vec::new(),
    }
}

fn without_takeover(report: &IncidentReport, has_led_nothing: bool) -> String {
    let broker = report.broker;
    let successors = successors(report);
    if !successors.is_empty() {
        // The plan belongs to another incident, whose records were not read.
        format!(
            "{} took over from {broker}.",
            sentences::few_brokers(successors)
        )
    } else if report.kind == FindingKind::SlowFollower {
        format!("Tanist has changed no leader, because {broker} failed as a follower.")
    } else if report.partitions_led == 0 {
        format!("{broker} led no partitions when Tanist saw the failure.")
    } else if has_led_nothing {
        format!(
            "{broker} lost its {} without a confirmed failover. `tanist partitions` shows whom \
             Kafka has elected.",
            count_text(report.partitions_led, "partition")
        )
    } else {
        format!(
            "Tanist has confirmed no new leader for the {} of {broker}.",
            count_text(report.partitions_led, "partition")
        )
    }
}

/// Returns the records that followers could not copy. After other failures, they may have copied
/// the records at risk since the last reading.
fn uncopied_records(plan: &Plan) -> Vec<&RecordsAtRisk> {
    match plan.origin {
        Origin::Finding { kind, .. } if kind.lacks_followers() => plan
            .records_at_risk
            .iter()
            .filter(|risk| risk.records != Some(0))
            .collect(),
        _ => Vec::from_iter(plan.trial_loss()),
    }
}

fn downtime_text(report: &IncidentReport) -> String {
    let Some(cost) = report.cost else {
        return format!("Tanist saw no writes that waited for {}.", report.broker);
    };

    // The clients of a silent broker get a note of their own.
    let has_time = !matches!(cost.writes, WriteStop::Ongoing(_) | WriteStop::Unknown);
    let mut text = full_sentence(&writes_text(cost.writes));
    if has_time && !cost.left_clients_waiting {
        text.push_str(" Clients need a moment more.");
    }
    text
}
