//! Follows the partitions of a failed broker through its incident: who leads them, and what their
//! elections have lost.

use std::collections::{BTreeMap, BTreeSet};

use super::response::response;
use super::summary::{IndexedRecord, last_failure};
use super::{AcksOneLoss, IncidentResponse, Losses, Replacement, Successor, Takeovers};
use crate::answer::replication::PartitionView;
use crate::audit::record::{AuditRecord, Body, finding_of};
use crate::basics::ids::{BrokerId, IncidentId, PartitionId, TopicId};
use crate::change::recovery::{PartitionRecovery, RecoveryLoss};
use crate::failover::decision::Decision;
use crate::failover::finding_kind::FindingKind;
use crate::failover::outcome::Outcome;
use crate::failover::plan::Plan;
use crate::kafka::metadata::ClusterMetadata;
use crate::operator::notification::LOST_RECORDS;

/// The source for the present leaders of partitions. The audit log is not enough, because it does
/// not show every election that Kafka makes by itself.
#[derive(Debug, Clone, Copy)]
pub enum PresentLeaders<'a> {
    Unknown,
    InMetadata(&'a ClusterMetadata),
    InList(&'a [PartitionView]),
}

/// Who has led the partitions of a failed broker since its failure.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leaders {
    /// The partitions that the broker led, as far as decisions show them.
    pub led: BTreeSet<PartitionId>,
    /// The names of the topics of the partitions in `led`.
    pub topics: BTreeMap<TopicId, String>,
    pub takeovers: Takeovers,
    /// The first new leader of each partition that was taken over without Tanist.
    pub elected_by_others: BTreeMap<PartitionId, BrokerId>,
    /// The present leader of each of these partitions, with `None` for a partition without a
    /// leader. The whole field is `None` unless all of them are known.
    pub present: Option<BTreeMap<PartitionId, Option<BrokerId>>>,
    /// Whether the failed broker was seen to lead no partition at some point since its failure.
    pub has_led_nothing: bool,
    /// Whether the broker has failed only as a follower, so that no finding has called for new
    /// leaders.
    pub has_failed_only_as_follower: bool,
    /// The brokers that have taken over partitions and have then failed themselves. Empty once the
    /// incident has ended.
    pub failed_too: Vec<FailedSuccessor>,
}

impl Leaders {
    /// Returns the brokers that first took over the failed broker's partitions, sorted by ID.
    pub(super) fn successors(&self) -> Vec<Successor> {
        let chosen = self.takeovers.chosen.iter();
        let by_tanist = chosen.map(|(id, (leader, _))| (id, *leader, true));
        let others = self.elected_by_others.iter();
        let by_others = others.map(|(id, leader)| (id, *leader, false));

        let mut shares: BTreeMap<_, BTreeMap<String, Vec<i32>>> = BTreeMap::new();
        for (id, broker, is_elected_by_tanist) in by_tanist.chain(by_others) {
            let name = self.topics.get(&id.topic).cloned();
            let topic = name.unwrap_or_else(|| id.topic.to_string());
            let share = shares.entry((broker, is_elected_by_tanist)).or_default();
            share.entry(topic).or_default().push(id.number);
        }

        shares
            .into_iter()
            .map(|((broker, is_elected_by_tanist), partitions)| Successor {
                broker,
                is_elected_by_tanist,
                partitions,
            })
            .collect()
    }
}

/// A broker that has taken over, and has then failed itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedSuccessor {
    pub incident: IncidentId,
    pub broker: BrokerId,
    pub response: IncidentResponse,
}

/// The last failure of an incident, as far as its own audit records tell it.
pub(super) struct Failure<'a> {
    pub(super) id: IncidentId,
    pub(super) broker: BrokerId,
    pub(super) kind: FindingKind,
    pub(super) is_open: bool,
    pub(super) response: &'a IncidentResponse,
}

/// Works out who has led the failed broker's partitions, and which records were lost. It goes
/// through all audit records from the beginning of the incident to its end.
pub(super) fn follow(
    failure: &Failure<'_>,
    records: &[IndexedRecord<'_>],
    present: PresentLeaders<'_>,
) -> (Leaders, Losses) {
    let broker = failure.broker;
    let is_own = |record: &AuditRecord| record.incident == Some(failure.id);
    let mut history = History::default();
    let mut plans = BTreeMap::new();
    for &(_, record) in records.iter().skip_while(|(_, record)| !is_own(record)) {
        match &record.body {
            Body::IncidentClosed { .. } if is_own(record) => break,
            Body::IncidentOpened(_) | Body::FailedAgain(_) if is_own(record) => {
                history.begin_failure(failure);
            }
            Body::Alert { alert } if alert.key == LOST_RECORDS && !alert.is_over => {
                history.alert = Some(&alert.title);
            }
            Body::Decided(decision) => {
                plans.extend(decision.plan_digest.zip(decision.plan.as_ref()));
                if is_own(record) {
                    history.note_own_decision(broker, decision);
                }
            }
            Body::Outcome(outcome) if !outcome.changed_nothing() => {
                if let Some(plan) = plans.get(&outcome.plan) {
                    history.note_outcome(broker, plan, outcome, is_own(record));
                }
            }
            _ if !is_own(record) => history.note_other_incident(record),
            _ => {}
        }
    }

    history.note_present(failure, present);
    if failure.is_open {
        history.leaders.failed_too = history.failed_successors(records);
    }
    let losses = history.losses(failure.response);
    (history.leaders, losses)
}

#[derive(Default)]
struct History<'a> {
    leaders: Leaders,
    /// The partitions that the broker led in its last failure.
    led_last: BTreeSet<PartitionId>,
    /// The other brokers that have failed meanwhile.
    failed: BTreeMap<IncidentId, BrokerId>,
    recoveries: Vec<&'a PartitionRecovery>,
    acks_one: AcksOneLoss,
    /// See [`Losses::alert`].
    alert: Option<&'a str>,
}

impl<'a> History<'a> {
    fn begin_failure(&mut self, failure: &Failure<'_>) {
        self.led_last.clear();
        let leaders = &mut self.leaders;
        leaders.takeovers.note_new_failure(failure.broker);
        leaders.elected_by_others.clear();
        leaders.has_led_nothing = false;
        leaders.has_failed_only_as_follower = failure.kind == FindingKind::SlowFollower;
    }

    fn note_own_decision(&mut self, broker: BrokerId, decision: &Decision) {
        let Some(finding) = &decision.finding else {
            return;
        };

        let leaders = &mut self.leaders;
        leaders.has_led_nothing |= finding.partitions_led == 0;
        leaders.has_failed_only_as_follower &= finding.leaders_to_replace() == 0;

        let metadata = &decision.snapshot.metadata;
        for (id, partition) in &metadata.partitions {
            match partition.leader {
                Some(leader) if leader == broker => {
                    leaders.led.insert(*id);
                    self.led_last.insert(*id);
                    if let Some(topic) = metadata.topics.get(&id.topic) {
                        let name = leaders.topics.entry(id.topic);
                        name.or_insert_with(|| topic.name.clone());
                    }
                }
                Some(leader)
                    if self.led_last.contains(id)
                        && !leaders.takeovers.last_elected.contains_key(id) =>
                {
                    leaders.elected_by_others.entry(*id).or_insert(leader);
                }
                _ => {}
            }
        }
    }

    fn note_outcome(
        &mut self,
        broker: BrokerId,
        plan: &'a Plan,
        outcome: &'a Outcome,
        is_own: bool,
    ) {
        let takeovers = &mut self.leaders.takeovers;
        for recovery in outcome.recovered(plan) {
            if recovery.replicas.contains(&broker) {
                let elected = &mut takeovers.last_elected;
                elected.insert(recovery.partition, recovery.new_leader());
                self.recoveries.push(recovery);
            }
        }

        takeovers.note_plan(broker, plan, outcome);
        self.acks_one.note_plan(broker, plan, outcome, is_own);

        // Tanist has elected these leaders, so they were not elected by others. They can be listed
        // there by mistake, because the metadata can show an election before the outcome of its
        // plan is recorded.
        let by_others = &mut self.leaders.elected_by_others;
        by_others.retain(|id, _| !takeovers.chosen.contains_key(id));
    }

    fn note_other_incident(&mut self, record: &AuditRecord) {
        if let Some(incident) = record.incident
            && let Some(finding) = finding_of(&record.body)
            && finding.kind.needs_failover()
            && finding.leaders_to_replace() > 0
        {
            self.failed.insert(incident, finding.broker);
        }
    }

    fn note_present(&mut self, failure: &Failure<'_>, present: PresentLeaders<'_>) {
        let Some(now) = self.look_up(present).filter(|now| !now.is_empty()) else {
            return;
        };

        let leaders = &mut self.leaders;
        let failed = Some(failure.broker);
        if failure.is_open {
            // Ignore metadata in which the failed broker still leads a partition that Tanist has
            // moved. This node can have the audit record of a failover before it has the new
            // metadata.
            let mut elected = leaders.takeovers.last_elected.iter();
            if elected.any(|(id, last)| Some(*last) != failed && now.get(id) == Some(&failed)) {
                return;
            }

            // Check the present leaders too. If a broker has failed only as a follower, Kafka can
            // fence it without any decision of Tanist that records this.
            leaders.has_led_nothing |= now.values().all(|leader| *leader != failed);
        }
        leaders.present = Some(now);
    }

    /// Returns `None` unless all of the broker's partitions are known.
    fn look_up(
        &self,
        present: PresentLeaders<'_>,
    ) -> Option<BTreeMap<PartitionId, Option<BrokerId>>> {
        let Leaders { led, takeovers, .. } = &self.leaders;
        let ids = led.iter().chain(takeovers.chosen.keys());
        match present {
            PresentLeaders::Unknown => None,
            PresentLeaders::InMetadata(metadata) => ids
                .map(|id| Some((*id, metadata.partitions.get(id)?.leader)))
                .collect(),
            PresentLeaders::InList(list) => {
                let by_name: BTreeMap<_, _> = list
                    .iter()
                    .map(|view| ((view.topic.as_str(), view.partition), view.leader))
                    .collect();
                ids.map(|id| {
                    let topic = self.leaders.topics.get(&id.topic)?.as_str();
                    Some((*id, *by_name.get(&(topic, id.number))?))
                })
                .collect()
            }
        }
    }

    fn failed_successors(&self, records: &[IndexedRecord<'_>]) -> Vec<FailedSuccessor> {
        let Leaders {
            takeovers, present, ..
        } = &self.leaders;
        let mut successors: BTreeSet<&BrokerId> = takeovers.last_elected.values().collect();
        successors.extend(takeovers.chosen.values().map(|(leader, _)| leader));
        successors.extend(present.iter().flat_map(|now| now.values().flatten()));

        let mut failed = Vec::new();
        for (&incident, &broker) in &self.failed {
            if successors.contains(&broker) {
                let own = last_failure(incident, records);
                let own: Vec<&AuditRecord> = own.into_iter().map(|(_, record)| record).collect();
                failed.push(FailedSuccessor {
                    incident,
                    broker,
                    response: response(&own),
                });
            }
        }
        failed
    }

    fn losses(&self, response: &IncidentResponse) -> Losses {
        let leaders = &self.leaders;
        let was_replaced = leaders.has_led_nothing && !leaders.led.is_empty();

        // Check `response` too. The plan that elected the leaders can belong to another incident,
        // whose audit records were not read.
        let has_elected = !leaders.takeovers.chosen.is_empty() || !response.successors().is_empty();
        let replacement = if has_elected {
            Replacement::ByTanist
        } else if leaders.has_failed_only_as_follower && !was_replaced {
            Replacement::NotNeeded
        } else if leaders.has_led_nothing {
            Replacement::ByOthers
        } else {
            Replacement::NotSeen
        };

        Losses {
            replacement,
            recovery: RecoveryLoss::of(&self.recoveries),
            alert: self.alert.map(str::to_owned),
            acks_one: self.acks_one.clone(),
        }
    }
}
