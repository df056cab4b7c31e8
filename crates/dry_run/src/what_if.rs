//! `tanist whatif`: lets brokers fail in a snapshot of the cluster, and runs the real detection,
//! planning and guard on it.
//!
//! Only the nodes' observations of the failed brokers are invented. Everything else is as the nodes
//! see it now, so a pause, a missing node or a lagging replica has the effect that it would have in
//! a real failure.

mod cluster_snapshot;
mod failovers;
mod hosts;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use self::cluster_snapshot::{ClusterSnapshot, SnapshotFileError};
use self::failovers::Failovers;
use crate::outlook::OutageFactors;
use tanist_failover::score::larger_lag;
use tanist_model::answer::dry_run::{
    ActionSummary, ApplicationWait, BrokerFate, BrokerForecast, ControllersAfter, ForecastBasis,
    ForecastDecision, LeaderLoad, NewLeaders, ScoredReplica, SingleFailure, SingleFailuresView,
    UnknownFact, WhatIfView,
};
use tanist_model::answer::impact::{Availability, TopicCounts};
use tanist_model::answer::response::{NotFound, OperatorResponse};
use tanist_model::basics::ids::{BrokerId, NodeId, PartitionId};
use tanist_model::basics::similar::meant_rack;
use tanist_model::failover::decision::{Inaction, NoPlan};
use tanist_model::failover::finding_kind::FindingKind;
use tanist_model::failover::outlook::{BrokerFailure, Outlook};
use tanist_model::failover::snapshot::{BrokerLoad, MissingData};
use tanist_model::kafka::metadata::{
    BrokerState, ClusterMetadata, OFFSETS_TOPIC, Partition, PartitionWithTopic, TRANSACTIONS_TOPIC,
};
use tanist_model::operator::dry_run::WhatIf;
use tanist_model::operator::query::FailureTarget;
use tanist_model::settings::mode::Mode;
use tanist_observe::forecast::{
    Consequence, Forecast, brokers_of, brokers_without_rack, racks, topic_counts,
};
use tanist_observe::tight_throttles::throttle_after_election;

/// An answer lists this many groups of partitions with their new leaders. That is enough for any
/// one broker.
const LEADER_GROUPS_MAX: usize = 2_000;

/// Answers a question about one failure, or about all single failures.
///
/// Forecasting all single failures takes seconds in a large cluster. So `progress` is called with
/// the number of failures that are done, and their total.
pub fn answer(
    cluster: &ClusterSnapshot,
    question: &WhatIf,
    progress: impl FnMut(usize, usize),
) -> OperatorResponse {
    let dry_run = DryRun::new(cluster, question.fault);
    if question.failed.is_empty() {
        return OperatorResponse::SingleFailures(Box::new(
            dry_run.single_failures(question.fault, progress),
        ));
    }

    match dry_run.what_if(question) {
        Ok(view) => OperatorResponse::WhatIf(Box::new(view)),
        Err(not_found) => OperatorResponse::NotFound(not_found),
    }
}

/// A snapshot of the cluster, with the data that all forecasts for this snapshot share.
struct DryRun<'a> {
    cluster: &'a ClusterSnapshot,
    metadata: &'a ClusterMetadata,
    /// The partitions of which each broker has a replica.
    hosted: BTreeMap<BrokerId, Vec<PartitionId>>,
    basis: ForecastBasis,
    /// See [`WhatIfView::coordinator_partitions`].
    coordinator_partitions: TopicCounts,
}

/// Brokers that work now, and fail together.
struct Failure {
    fault: BrokerFailure,
    brokers: BTreeSet<BrokerId>,
    controllers: ControllersAfter,
    /// See [`WhatIfView::lost_nodes`].
    lost_nodes: Option<BTreeSet<NodeId>>,
}

/// What a failure leaves behind, with Tanist or without it.
struct Aftermath {
    forecast: Forecast,
    /// The leader after the failure, for each partition that one of the failing brokers leads now.
    leaders: BTreeMap<PartitionId, Option<BrokerId>>,
    /// Whether any partition with a failed broker in its ISR accepts writes in the end.
    recovers: bool,
}

impl<'a> DryRun<'a> {
    fn new(cluster: &'a ClusterSnapshot, fault: BrokerFailure) -> Self {
        let metadata = cluster.snapshot.metadata.as_ref();
        let missing = &cluster.snapshot.missing;

        let stopped: Vec<PartitionId> = metadata
            .partitions_with_topics()
            .filter(|row| {
                let outlook = cluster.failures.outlook(metadata, *row);
                !outlook.now.accepts_writes()
            })
            .map(|(id, ..)| *id)
            .collect();
        let needed = [
            (MissingData::ClusterMetadata, UnknownFact::Metadata),
            (MissingData::MinIsr, UnknownFact::MinIsr),
        ];

        let mut basis = ForecastBasis {
            wall_ms: cluster.wall_ms,
            mode: cluster.policy.mode,
            stopped: topic_counts(metadata, &stopped),
            unknown: needed
                .into_iter()
                .filter(|(data, _)| missing.contains(data))
                .map(|(_, fact)| fact)
                .collect(),
            throttle: None,
        };
        if fault.stops_process() && cluster.controllers.is_empty() {
            basis.unknown.insert(UnknownFact::Controllers);
        }

        let of_coordinators: Vec<PartitionId> = metadata
            .partitions_with_topics()
            .filter(|(.., topic)| {
                topic.is_some_and(|topic| {
                    [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&topic.name.as_str())
                })
            })
            .map(|(id, ..)| *id)
            .collect();

        Self {
            cluster,
            metadata,
            hosted: metadata.partitions_by_broker(&BTreeSet::new()),
            basis,
            coordinator_partitions: topic_counts(metadata, &of_coordinators),
        }
    }

    /// Returns the basis of an answer in which these brokers fail, alone or with their racks.
    fn basis_for(
        &self,
        fault: BrokerFailure,
        brokers: &BTreeSet<BrokerId>,
        rack_fails: bool,
    ) -> ForecastBasis {
        let mut basis = self.basis.clone();
        basis.throttle = throttle_after_election(
            &self.cluster.failures.throttles,
            self.metadata,
            |_, partition, member| {
                // An old leader that has not crashed may recover while it is still in the ISR.
                let has_crashed = fault == BrokerFailure::Crash && partition.leader == Some(member);
                !has_crashed && partition.leader.is_some_and(|old| brokers.contains(&old))
            },
        );

        if rack_fails {
            let unknown = brokers_without_rack(self.metadata).map(UnknownFact::Racks);
            basis.unknown.extend(unknown);
        }
        if let Some(hidden) = &self.cluster.hidden_partitions
            && !hidden.brokers.is_disjoint(brokers)
        {
            basis
                .unknown
                .insert(UnknownFact::HiddenPartitions(hidden.clone()));
        }
        basis
    }

    fn single_failures(
        &self,
        fault: BrokerFailure,
        mut progress: impl FnMut(usize, usize),
    ) -> SingleFailuresView {
        let racks: BTreeSet<_> = racks(self.metadata)
            .into_values()
            .map(FailureTarget::Rack)
            .collect();
        let mut targets: Vec<_> = self
            .metadata
            .brokers
            .keys()
            .copied()
            .filter(|broker| !self.is_down(*broker))
            .map(FailureTarget::Broker)
            .collect();

        // Forecast the failure of a rack only if there are several. The loss of the only rack would
        // leave no broker.
        if racks.len() > 1 {
            targets.extend(racks);
        }

        let mut failures = Vec::new();
        for (done, target) in targets.iter().enumerate() {
            progress(done, targets.len());
            let question = WhatIf {
                failed: [target.clone()].into(),
                fault,
                ..WhatIf::default()
            };
            let Ok(view) = self.what_if(&question) else {
                continue;
            };

            failures.push(SingleFailure {
                failed: target.clone(),
                offline: total_partitions(&view.expected().offline),
                under_min_isr: total_partitions(&view.expected().under_min_isr),
                has_hidden_partitions: view
                    .basis
                    .unknown
                    .iter()
                    .any(|fact| matches!(fact, UnknownFact::HiddenPartitions(_))),
                leaders: view.leaders_lost(),
                applications: view.applications,
                outage: view.outage,
                reaction: view.reaction().cloned(),
            });
        }

        failures.sort_by_key(|failure| {
            let holds_back = failure
                .reaction
                .as_ref()
                .is_some_and(|action| !action.has_plan_to_run());
            Reverse((
                failure.offline,
                failure.under_min_isr,
                holds_back,
                failure.leaders,
            ))
        });

        let all = self.metadata.brokers.keys().copied().collect();
        SingleFailuresView {
            fault,
            basis: self.basis_for(fault, &all, true),
            failures,
        }
    }

    fn what_if(&self, question: &WhatIf) -> Result<WhatIfView, NotFound> {
        let failed: BTreeSet<FailureTarget> = question
            .failed
            .iter()
            .map(|target| self.meant(target))
            .collect();
        let brokers = brokers_of(&failed, self.metadata)?;
        let rack_fails = failed.iter().any(FailureTarget::is_rack);
        let hosts_fail = match question.fault {
            BrokerFailure::Hang => true,
            BrokerFailure::Crash => rack_fails,
            _ => false,
        };
        let controllers = self.controllers_after(question.fault, &brokers, hosts_fail);
        let failure = Failure {
            fault: question.fault,
            lost_nodes: hosts_fail.then(|| self.nodes_beside(&brokers)),
            brokers,
            controllers,
        };

        let failovers = Failovers::decide(self, &failure, question);
        let affected: BTreeSet<&PartitionId> = failure
            .brokers
            .iter()
            .flat_map(|broker| self.hosted(*broker))
            .collect();
        let kafka_alone = self.aftermath(&failure, &affected, &BTreeMap::new());
        let with_tanist = self.aftermath(&failure, &affected, &failovers.changed);

        let mut of_each_topic: Vec<&PartitionId> = affected.iter().copied().collect();
        of_each_topic.dedup_by_key(|id| id.topic);
        let topics = of_each_topic
            .iter()
            .filter_map(|id| Some((id.topic, self.metadata.topics.get(&id.topic)?.name.clone())))
            .collect();

        let mut view = WhatIfView {
            fault: failure.fault,
            basis: self.basis_for(failure.fault, &failure.brokers, rack_fails),
            kafka_alone: kafka_alone.forecast.by_topic(failed.clone(), self.metadata),
            with_tanist: with_tanist.forecast.by_topic(failed, self.metadata),
            applications: None,
            outage: self.outage(&failure, &failovers, &kafka_alone, &with_tanist),
            isolates_after: self.isolates_after(&failure, &failovers, &with_tanist),
            controllers,
            lost_nodes: failure.lost_nodes.clone(),
            unread_replicas: failovers.unread_replicas,
            leaders: self.new_leaders(&kafka_alone, &with_tanist, &failovers),
            brokers: self.broker_forecasts(&failure, &kafka_alone, &with_tanist),
            topics,
            coordinator_partitions: self.coordinator_partitions.clone(),
            decisions: failovers.decisions,
            review: failovers.review,
        };
        view.applications = application_wait(&view);
        Ok(view)
    }

    /// Returns the target with the full name of its rack. People may write "b" for the rack
    /// "eu-west-1b".
    fn meant(&self, target: &FailureTarget) -> FailureTarget {
        let racks = self
            .metadata
            .brokers
            .values()
            .filter_map(|broker| broker.rack.as_ref());
        match target {
            FailureTarget::Rack(rack) => {
                FailureTarget::Rack(meant_rack(&rack.0, racks).unwrap_or(rack).clone())
            }
            FailureTarget::Broker(_) => target.clone(),
        }
    }

    fn hosted(&self, broker: BrokerId) -> &[PartitionId] {
        self.hosted.get(&broker).map_or(&[], Vec::as_slice)
    }

    fn present_leader(&self, id: &PartitionId) -> Option<BrokerId> {
        self.metadata.partitions.get(id)?.leader
    }

    fn is_down(&self, broker: BrokerId) -> bool {
        let state = self.metadata.brokers.get(&broker).map(|known| known.state);
        self.cluster.failures.is_down(broker) || state.is_some_and(BrokerState::is_out_of_service)
    }

    /// Returns the state of the `affected` partitions after a failure. `changed` holds the
    /// partitions as Tanist's plans leave them. Kafka then elects the remaining leaders, if it
    /// notices the failure.
    fn aftermath(
        &self,
        failure: &Failure,
        affected: &BTreeSet<&PartitionId>,
        changed: &BTreeMap<PartitionId, Partition>,
    ) -> Aftermath {
        let mut aftermath = Aftermath {
            forecast: Forecast::default(),
            leaders: BTreeMap::new(),
            recovers: false,
        };
        for id in affected.iter().copied() {
            let Some(partition) = self.metadata.partitions.get(id) else {
                continue;
            };

            let leader = self.leader_after(failure, changed.get(id).unwrap_or(partition));
            if partition
                .leader
                .is_some_and(|now| failure.brokers.contains(&now))
            {
                aftermath.leaders.insert(*id, leader);
            }

            let row = (id, partition, self.metadata.topics.get(&id.topic));
            let consequence = self.consequence(failure, row, leader);
            aftermath.recovers |= match consequence {
                Some(Consequence::Worse(then) | Consequence::Same(then)) => then.accepts_writes(),
                Some(Consequence::Relief) => true,
                None => !partition.isr.is_disjoint(&failure.brokers),
            };
            if let Some(consequence) = consequence {
                aftermath.forecast.add(*id, consequence);
            }
        }

        aftermath
    }

    /// Returns the partition's leader after Kafka has reacted to the failure. Kafka elects the
    /// first replica in the list that is in the ISR, or else in the ELR (`PartitionChangeBuilder`).
    fn leader_after(&self, failure: &Failure, partition: &Partition) -> Option<BrokerId> {
        let leader = partition.leader?;
        if !failure.brokers.contains(&leader) || !failure.fault.stops_process() {
            return Some(leader);
        }

        match failure.controllers {
            ControllersAfter::LoseMajority => None,
            ControllersAfter::KeepMajority
            | ControllersAfter::ElectAnother
            | ControllersAfter::ForwardingBlocked
            | ControllersAfter::Unknown => self
                .first_working(failure, partition, &partition.isr)
                .or_else(|| self.first_working(failure, partition, &partition.elr)),
        }
    }

    /// Returns the first replica in the list that is one of `members` and survives the failure.
    fn first_working(
        &self,
        failure: &Failure,
        partition: &Partition,
        members: &BTreeSet<BrokerId>,
    ) -> Option<BrokerId> {
        partition.replicas.iter().copied().find(|broker| {
            !failure.brokers.contains(broker) && !self.is_down(*broker) && members.contains(broker)
        })
    }

    /// Returns how a failure affects a partition, given that `leader` leads it afterwards. Returns
    /// `None` if the partition is not affected.
    fn consequence(
        &self,
        failure: &Failure,
        row: PartitionWithTopic<'_>,
        leader: Option<BrokerId>,
    ) -> Option<Consequence> {
        let (_, partition, topic) = row;
        let fails = |broker: BrokerId| failure.brokers.contains(&broker);
        if !partition.isr.iter().copied().any(fails) {
            return None;
        }

        let present = self.cluster.failures.outlook(self.metadata, row);
        let needs_followers = partition.min_isr(topic).is_some_and(|min_isr| min_isr > 1);
        let then = match (failure.fault, leader.is_some_and(fails)) {
            // Without the controllers, no broker leaves an ISR.
            _ if failure.controllers == ControllersAfter::LoseMajority => match leader {
                Some(_) => Availability::RefusesWrites,
                None => Availability::NoLeader,
            },
            (BrokerFailure::ClientsCutOff, true) => Availability::LeaderUnreachable,
            (BrokerFailure::DiskStalled, true) => Availability::RefusesWrites,
            // Kafka shrinks the ISR to the leader.
            (BrokerFailure::FollowersCutOff, true) if needs_followers => {
                Availability::RefusesWrites
            }
            (BrokerFailure::ClientsCutOff | BrokerFailure::FollowersCutOff, _) => return None,
            (BrokerFailure::Crash | BrokerFailure::Hang | BrokerFailure::DiskStalled, _) => {
                let failures = &self.cluster.failures;
                let consequence = failures.consequence(self.metadata, row, present, fails);
                return Some(failures.under_throttles(consequence, row, leader, fails));
            }
        };

        (then < present.settled).then_some(Consequence::Worse(then))
    }

    /// Returns after which time Tanist would isolate the failed broker without an approval, or
    /// `None` if it would not. The guard allows that only for a single broker that no partition and
    /// no controller needs.
    fn isolates_after(
        &self,
        failure: &Failure,
        failovers: &Failovers,
        with_tanist: &Aftermath,
    ) -> Option<Duration> {
        let limits = self.cluster.snapshot.constraints.isolation.as_ref()?;
        let [
            ForecastDecision {
                broker, conclusion, ..
            },
        ] = failovers.decisions.as_slice()
        else {
            return None;
        };

        let hangs = matches!(
            failure.fault,
            BrokerFailure::Hang | BrokerFailure::DiskStalled
        );
        let is_left_to_kafka = matches!(
            conclusion.reaction,
            ActionSummary::DoesNotAct(Inaction::NoPlan(NoPlan::LeftToKafka(_)))
        );
        let acts_alone = conclusion.reaction == ActionSummary::Acts
            || (is_left_to_kafka && self.cluster.policy.mode == Mode::Auto);
        let isolates = hangs
            && acts_alone
            && limits.dispensable.contains(broker)
            && with_tanist
                .leaders
                .values()
                .all(|leader| leader.is_some_and(|leader| leader != *broker))
            && !self.hosted.keys().any(|other| self.is_down(*other));

        isolates.then_some(limits.after)
    }

    fn outage(
        &self,
        failure: &Failure,
        failovers: &Failovers,
        kafka_alone: &Aftermath,
        with_tanist: &Aftermath,
    ) -> Option<Outlook> {
        let ClusterSnapshot {
            snapshot,
            policy,
            session_timeout,
            ..
        } = self.cluster;
        let decisions = &failovers.decisions;

        let loads: Vec<&BrokerLoad> = decisions
            .iter()
            .filter_map(|decision| snapshot.loads.get(&decision.broker))
            .collect();
        let waits = loads.iter().any(|load| {
            load.partitions_led > 0 || (load.shared_isrs > 0 && failure.fault.stops_fetching())
        });
        if !waits || failure.controllers == ControllersAfter::LoseMajority {
            return None;
        }

        // The estimate is for the slowest partition that works again in the end. So ignore the
        // partitions that stay offline or below their minimum ISR.
        let stopped: BTreeSet<_> = with_tanist
            .forecast
            .offline
            .iter()
            .chain(&with_tanist.forecast.under_min_isr)
            .collect();
        let waits_for_kafka = decisions
            .iter()
            .flat_map(|decision| &decision.left_in_isr)
            .flat_map(|left| left.partitions.iter())
            .any(|id| !stopped.contains(&id));

        let factors = OutageFactors {
            partitions: loads.iter().map(|load| u64::from(load.replicas)).sum(),
            session_timeout: *session_timeout,
            moves_leadership: decisions.iter().any(has_plan_to_run)
                && !decisions.iter().any(is_held),
            has_fast_failover: failovers.has_fast_failover && !waits_for_kafka,
            smaller_isr_helps: kafka_alone.forecast.offline.is_empty()
                && kafka_alone.forecast.under_min_isr.is_empty(),
            awaits_deadline: decisions
                .iter()
                .any(|decision| decision.conclusion.finding == Some(FindingKind::WritesStuck)),
            silence: policy.silence_before_election(),
            failover_waits: policy.llm.failover_waits,
            isolate_after: self.isolates_after(failure, failovers, with_tanist),
        };

        // New leaders end no outage if too few replicas are left.
        let leaders_move = failure.fault.stops_process() || factors.moves_leadership;
        if leaders_move && !with_tanist.recovers {
            return None;
        }

        let outlook = factors.outlook(failure.fault);
        Some(match failure.controllers {
            ControllersAfter::ElectAnother | ControllersAfter::ForwardingBlocked => {
                self.after_election(outlook)
            }
            _ => outlook,
        })
    }

    fn new_leaders(
        &self,
        kafka_alone: &Aftermath,
        with_tanist: &Aftermath,
        failovers: &Failovers,
    ) -> Vec<NewLeaders> {
        let mut groups: BTreeMap<_, (Vec<ScoredReplica>, Vec<PartitionId>)> = BTreeMap::new();
        for ((id, kafka_alone), with_tanist) in
            kafka_alone.leaders.iter().zip(with_tanist.leaders.values())
        {
            let Some(now) = self.present_leader(id) else {
                continue;
            };

            let replicas: &[ScoredReplica] = match failovers.scores.get(id) {
                Some(replicas) => replicas,
                None => &[],
            };
            let scores: Vec<_> = replicas
                .iter()
                .map(|replica| (replica.broker, replica.score_permille))
                .collect();
            let (merged, partitions) = groups
                .entry((now, *kafka_alone, *with_tanist, scores))
                .or_insert_with(|| (replicas.to_vec(), Vec::new()));

            partitions.push(*id);
            for (known, new) in merged.iter_mut().zip(replicas) {
                known.lag_records_max = larger_lag(known.lag_records_max, new.lag_records_max);
            }
        }

        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.sort_by_key(|(_, (_, partitions))| {
            (Reverse(partitions.len()), partitions.first().copied())
        });

        groups
            .into_iter()
            .take(LEADER_GROUPS_MAX)
            .map(
                |((now, kafka_alone, with_tanist, _), (scores, partitions))| NewLeaders {
                    partitions: partitions.into_iter().collect(),
                    now,
                    kafka_alone,
                    with_tanist,
                    scores,
                },
            )
            .collect()
    }

    fn broker_forecasts(
        &self,
        failure: &Failure,
        kafka_alone: &Aftermath,
        with_tanist: &Aftermath,
    ) -> Vec<BrokerForecast> {
        let loads_now = self.loads_with(&BTreeMap::new());
        let loads_kafka_alone = self.loads_with(&kafka_alone.leaders);
        let loads_with_tanist = self.loads_with(&with_tanist.leaders);

        let mut forecasts = Vec::new();
        for (broker, registration) in &self.metadata.brokers {
            let fate = if self.is_down(*broker) {
                BrokerFate::IsDownAlready
            } else if failure.brokers.contains(broker) {
                BrokerFate::Fails
            } else {
                BrokerFate::Works
            };

            forecasts.push(BrokerForecast {
                broker: *broker,
                rack: registration.rack.clone(),
                fate,
                now: loads_now.get(broker).copied().unwrap_or_default(),
                kafka_alone: loads_kafka_alone.get(broker).copied().unwrap_or_default(),
                with_tanist: loads_with_tanist.get(broker).copied().unwrap_or_default(),
            });
        }

        forecasts
    }

    /// Returns what each broker leads if these partitions have these leaders.
    fn loads_with(
        &self,
        leaders: &BTreeMap<PartitionId, Option<BrokerId>>,
    ) -> BTreeMap<BrokerId, LeaderLoad> {
        let mut loads = self.cluster.snapshot.loads.clone();
        for (id, to) in leaders {
            self.move_load(id, self.present_leader(id), *to, &mut loads);
        }

        loads
            .into_iter()
            .map(|(broker, load)| {
                let led = LeaderLoad {
                    partitions: load.partitions_led,
                    bytes_in_per_s: load.bytes_in_per_sec,
                };
                (broker, led)
            })
            .collect()
    }

    /// Moves the load that comes with leading a partition.
    fn move_load(
        &self,
        id: &PartitionId,
        from: Option<BrokerId>,
        to: Option<BrokerId>,
        loads: &mut BTreeMap<BrokerId, BrokerLoad>,
    ) {
        let Some(from) = from.filter(|from| Some(*from) != to) else {
            return;
        };

        let bytes = self
            .cluster
            .snapshot
            .bytes_in_per_sec
            .get(id, from)
            .unwrap_or_default();
        let internal = u32::from(self.metadata.is_internal(id));

        if let Some(load) = loads.get_mut(&from) {
            load.partitions_led = load.partitions_led.saturating_sub(1);
            load.internal_partitions_led = load.internal_partitions_led.saturating_sub(internal);

            // The broker's total traffic was measured when it may have led other partitions. So set
            // it to zero when the broker leads nothing any more, instead of leaving a remainder.
            if let Some(sum) = &mut load.bytes_in_per_sec {
                *sum = if load.partitions_led == 0 {
                    0
                } else {
                    sum.saturating_sub(bytes)
                };
            }
        }

        if let Some(load) = to.and_then(|to| loads.get_mut(&to)) {
            load.partitions_led = load.partitions_led.saturating_add(1);
            load.internal_partitions_led = load.internal_partitions_led.saturating_add(internal);
            load.bytes_in_per_sec = load.bytes_in_per_sec.map(|sum| sum.saturating_add(bytes));
        }
    }
}

fn total_partitions(topics: &TopicCounts) -> u32 {
    topics.values().copied().fold(0, u32::saturating_add)
}

fn has_plan_to_run(decision: &ForecastDecision) -> bool {
    decision.conclusion.reaction.has_plan_to_run()
}

fn is_held(decision: &ForecastDecision) -> bool {
    matches!(
        decision.conclusion.reaction,
        ActionSummary::DoesNotAct(Inaction::Held(_))
    )
}

fn application_wait(view: &WhatIfView) -> Option<ApplicationWait> {
    let outage = view.outage?;

    // Producers only wait for responses from a broker that leads.
    let [kafka_alone, with_tanist] = if view.leaders_lost() > 0 {
        [outage.connected_without_tanist(), outage.connected]
    } else {
        [outage.without_tanist, outage.acks_all]
    };
    let acts = view.reaction() == Some(&ActionSummary::Acts);

    Some(ApplicationWait {
        expected: if acts { with_tanist } else { kafka_alone },
        kafka_alone,
        with_tanist,
    })
}
