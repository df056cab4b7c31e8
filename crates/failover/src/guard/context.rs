//! The facts about brokers that the guard needs. The guard counts the votes itself instead of using
//! the module `votes`, so that it does not share a mistake of that code.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::policy::{Mode, Policy};
use tanist_model::basics::exact::Minus;
use tanist_model::basics::ids::{BrokerId, Rack};
use tanist_model::failover::broker_status::Suspicion;
use tanist_model::failover::finding_kind::{FindingKind, GrayFailure};
use tanist_model::failover::observation::{
    BrokerObservation, ClientTraffic, MetadataLagState, Reachability, Report,
};
use tanist_model::failover::ruling::Objection;
use tanist_model::failover::snapshot::Snapshot;
use tanist_model::kafka::metadata::BrokerState;

/// A broker that has been replaced no longer counts towards the blast radius after this time, so
/// that Tanist can act when the next one fails. Kafka fences a dead broker within 10 s, and
/// failures within 30 s may have the same cause.
const IGNORE_REPLACED_AFTER: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
pub(super) struct GuardContext<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) policy: &'a Policy,
}

impl GuardContext<'_> {
    /// Returns how many nodes must agree about a broker: a majority, and at least two if Tanist may
    /// act. In mode `observe`, a single node can say what Tanist would do.
    pub(super) fn votes_needed(&self) -> u8 {
        let majority = u8::try_from(self.snapshot.voters.len() / 2 + 1).unwrap_or(u8::MAX);
        if self.policy.mode == Mode::Observe {
            majority
        } else {
            majority.max(2)
        }
    }

    /// Returns all fresh observations with the age of the report, also from nodes that may not
    /// vote.
    fn all_observations(
        &self,
        broker: BrokerId,
    ) -> impl Iterator<Item = (&Report, &BrokerObservation, Duration)> {
        self.snapshot
            .reports
            .iter()
            .filter(|(node, received)| {
                self.snapshot.voters.contains(node)
                    && received.age <= self.policy.limits.report_age_max
            })
            .filter_map(move |(_, received)| {
                received
                    .report
                    .brokers
                    .get(&broker)
                    .map(|observation| (&received.report, observation, received.age))
            })
    }

    /// Returns the fresh observations of nodes that may vote, with the age of the report.
    fn voting_observations(
        &self,
        broker: BrokerId,
    ) -> impl Iterator<Item = (&BrokerObservation, Duration)> {
        self.all_observations(broker)
            .filter(move |(report, ..)| {
                report.local_health < self.policy.limits.abstain_at_health_score
                    && !report.no_vote_on.contains(&broker)
            })
            .map(|(_, observation, age)| (observation, age))
    }

    /// Returns for how long each voting node that cannot reach the broker has seen it as
    /// unreachable.
    fn unreachable_durations(&self, broker: BrokerId) -> Vec<Duration> {
        self.voting_observations(broker)
            .filter(|(own, _)| own.reachability.is_unreachable())
            .map(|(own, age)| own.unchanged_for.saturating_add(age))
            .collect()
    }

    /// Returns the number of voting nodes whose observation of the broker matches.
    fn count(&self, broker: BrokerId, matches: impl Fn(&BrokerObservation) -> bool) -> usize {
        self.voting_observations(broker)
            .filter(|(own, _)| matches(own))
            .count()
    }

    /// Returns the number of nodes that see the broker as unreachable, minus the number of nodes
    /// that contradict them. A node contradicts if the broker has responded to a request that the
    /// node sent after the failure was first seen.
    pub(super) fn unreachable_votes(&self, broker: BrokerId) -> u8 {
        let durations = self.unreachable_durations(broker);
        let Some(longest) = durations.iter().max() else {
            return 0;
        };

        let contradicting = self
            .voting_observations(broker)
            .filter(|(own, age)| gets_responses(own) && has_response_within(own, *age, *longest))
            .count();
        u8::try_from(durations.len().saturating_sub(contradicting)).unwrap_or(u8::MAX)
    }

    /// Returns whether a majority cannot reach a broker that a plan would elect.
    ///
    /// If most brokers are unreachable, all nodes abstain. Tanist then replaces no broker, but
    /// people's changes still run and need this check. So if too few nodes vote, the reports of the
    /// abstaining nodes count too.
    pub(super) fn is_unreachable_target(&self, broker: BrokerId) -> bool {
        let needed = self.votes_needed();
        if self.voting_observations(broker).count() >= usize::from(needed) {
            return self.unreachable_votes(broker) >= needed;
        }
        self.unreachable_reports(broker) >= usize::from(needed)
    }

    /// Returns the number of nodes that cannot reach the broker, also if they may not vote.
    fn unreachable_reports(&self, broker: BrokerId) -> usize {
        self.all_observations(broker)
            .filter(|(_, observation, _)| observation.reachability.is_unreachable())
            .count()
    }

    /// Returns the number of nodes that see a matching gray failure of the broker.
    pub(super) fn gray_votes(&self, broker: BrokerId, matches: impl Fn(GrayFailure) -> bool) -> u8 {
        u8::try_from(self.count(broker, |own| own.gray_failure.is_some_and(&matches)))
            .unwrap_or(u8::MAX)
    }

    pub(super) fn reachable_votes(&self, broker: BrokerId) -> u8 {
        u8::try_from(self.count(broker, |own| own.reachability == Reachability::Reachable))
            .unwrap_or(u8::MAX)
    }

    /// Returns `true` if more nodes were refused than got no response.
    pub(super) fn mostly_refused(&self, broker: BrokerId) -> bool {
        let refused = self.count(broker, |own| own.reachability.is_refused());
        let timed_out = self.count(broker, |own| own.reachability == Reachability::TimedOut);
        refused > timed_out
    }

    /// Returns `true` if the nodes that cannot reach the broker are a majority only with those
    /// whose connections were accepted and then closed. A proxy can cause that, so a second sign is
    /// needed.
    pub(super) fn needs_second_sign(&self, broker: BrokerId) -> bool {
        let closed = self.count(broker, |own| own.reachability == Reachability::Closed);
        let unreachable = self.count(broker, |own| own.reachability.is_unreachable());
        closed > 0 && unreachable.minus(closed) < usize::from(self.votes_needed())
    }

    /// Returns `true` if a node sees the broker as unreachable and lagging, and no other node that
    /// cannot reach it has seen it fetch a metadata record since.
    pub(super) fn is_unreachable_and_lagging(&self, broker: BrokerId) -> bool {
        let lagging = self.count(broker, |own| {
            own.reachability.is_unreachable() && own.metadata_lag.state.is_lagging()
        });
        let caught_up = self.count(broker, |own| {
            own.reachability.is_unreachable() && has_caught_up(own)
        });
        lagging > 0 && caught_up == 0
    }

    /// Returns `true` if a majority sees the broker lag in the metadata log.
    pub(super) fn is_lagging(&self, broker: BrokerId) -> bool {
        let lagging = self.count(broker, |own| own.metadata_lag.state.is_lagging());
        lagging >= usize::from(self.votes_needed())
    }

    /// Returns whether the broker had caught up with the metadata log in the trio leader's own
    /// reading. The other nodes' readings are not used, because they are not renewed just before a
    /// step.
    pub(super) fn has_newest_metadata(&self, broker: BrokerId) -> bool {
        let own = self.snapshot.reports.get(&self.snapshot.taken_by);
        own.and_then(|received| received.report.brokers.get(&broker))
            .is_some_and(|seen| seen.metadata_lag.state == MetadataLagState::CaughtUp)
    }

    /// Returns `true` if a majority sees the broker lag in the metadata log, and at least one node
    /// has seen no progress for `span`. One node is enough for the duration, because all nodes read
    /// it from the same controller.
    pub(super) fn has_stalled_for(&self, broker: BrokerId, span: Duration) -> bool {
        self.is_lagging(broker)
            && self.count(broker, |own| own.metadata_lag.stalled_for >= span) > 0
    }

    /// Returns `true` if the broker has been unreachable for a long time, and Kafka has fenced it
    /// or Tanist has replaced it. Such a broker does not count towards the blast radius. A
    /// replacement by Tanist is enough, because Kafka never fences a broker that has only lost its
    /// clients.
    fn is_long_replaced(&self, broker: BrokerId) -> bool {
        let state = self
            .snapshot
            .metadata
            .brokers
            .get(&broker)
            .map(|registration| registration.state);
        let is_replaced = self
            .snapshot
            .outage(broker)
            .is_some_and(|outage| outage.has_had_plan())
            && self
                .snapshot
                .loads
                .get(&broker)
                .is_some_and(|load| load.partitions_led == 0)
            && !self.is_lagging(broker);
        if !state.is_some_and(BrokerState::is_out_of_service) && !is_replaced {
            return false;
        }

        let unreachable_for_long = self
            .all_observations(broker)
            .filter(|(_, observation, age)| {
                observation.reachability.is_unreachable()
                    && observation.unchanged_for.saturating_add(*age) >= IGNORE_REPLACED_AFTER
            })
            .count();
        unreachable_for_long >= usize::from(self.votes_needed())
    }

    /// Returns `true` if the broker has no replicas and was shut down, as in a scale-in. Kafka itself
    /// has fenced it before it stopped, so it is no sign of a fault in Tanist's network.
    fn is_retired(&self, broker: BrokerId) -> bool {
        let snapshot = self.snapshot;
        let is_empty = snapshot
            .loads
            .get(&broker)
            .is_none_or(|load| load.replicas == 0);
        let was_shut_down = snapshot
            .outage(broker)
            .is_some_and(|outage| outage.cause == FindingKind::BrokerShutDown);

        is_empty && was_shut_down && !snapshot.metadata.is_active(broker)
    }

    /// Returns how long a majority has seen the broker as unreachable. `None` if there is no
    /// majority.
    pub(super) fn unreachable_for(&self, broker: BrokerId) -> Option<Duration> {
        let mut durations = self.unreachable_durations(broker);
        durations.sort_unstable_by(|a, b| b.cmp(a));
        durations
            .get(usize::from(self.votes_needed()).minus(1))
            .copied()
    }

    /// Returns whether a majority gets no response from the broker, and has missed one for less than
    /// `act.replace_silent_after`. Always `false` if that setting asks for no wait.
    pub(super) fn keeps_leadership(&self, broker: BrokerId) -> bool {
        let limit = self.policy.act.replace_silent_after;
        let silent_for_long = self.count(broker, |own| {
            own.reachability.is_unreachable()
                && own.silent_for.unwrap_or(own.unchanged_for) >= limit
        });

        limit > self.policy.detect.timeout
            && self.unreachable_for(broker).is_some()
            && !self.mostly_refused(broker)
            && silent_for_long < usize::from(self.votes_needed())
    }

    /// Returns the brokers that may have failed together with this one.
    ///
    /// Another broker is suspected if one node sees both brokers lag in the metadata log, and it
    /// has not responded since `broker` failed. It may not look unreachable yet: if two processes
    /// are killed at the same time, one of them can keep its connections open for 100 ms longer.
    fn may_have_failed_with(&self, broker: BrokerId) -> BTreeSet<BrokerId> {
        // After the longest timeout, a broker that failed at the same time counts as unreachable
        // itself.
        let window = self.policy.detect.timeout_max();
        let Some(unreachable_for) = self
            .unreachable_for(broker)
            .filter(|duration| *duration < window)
        else {
            return BTreeSet::new();
        };

        let mut suspected = BTreeSet::new();
        for (&other, registration) in &self.snapshot.metadata.brokers {
            if other == broker
                || registration.state.is_out_of_service()
                || self.snapshot.constraints.maintenance.contains(&other)
            {
                continue;
            }

            let lags_too = self
                .all_observations(broker)
                .any(|(report, ..)| reports_lag(report, broker) && reports_lag(report, other));
            let mut observations = self.voting_observations(other);
            if lags_too
                && !observations.any(|(own, age)| has_response_within(own, age, unreachable_for))
            {
                suspected.insert(other);
            }
        }

        suspected
    }

    /// Returns whether the broker's partitions gain records, according to the node that has seen
    /// most.
    pub(super) fn client_traffic(&self, broker: BrokerId) -> ClientTraffic {
        self.voting_observations(broker)
            .map(|(observation, _)| observation.client_traffic)
            .max()
            .unwrap_or_default()
    }

    pub(super) fn suspicions(&self, broker: BrokerId) -> impl Iterator<Item = Suspicion> {
        self.snapshot
            .constraints
            .brokers
            .get(&broker)
            .into_iter()
            .flat_map(|status| status.suspicions.keys().copied())
    }

    pub(super) fn is_suspected(&self, broker: BrokerId) -> bool {
        self.suspicions(broker).next().is_some()
    }

    pub(super) fn is_registered(&self, broker: BrokerId) -> bool {
        let registration = self.snapshot.metadata.brokers.get(&broker);
        registration.is_some_and(|registration| registration.state != BrokerState::Unregistered)
    }
}

fn gets_responses(observation: &BrokerObservation) -> bool {
    matches!(
        observation.reachability,
        Reachability::Reachable | Reachability::Late | Reachability::Recovering
    )
}

/// Returns whether the node got a response to a request that it sent less than `span` ago.
fn has_response_within(
    observation: &BrokerObservation,
    report_age: Duration,
    span: Duration,
) -> bool {
    observation
        .last_success_sent_ago
        .is_some_and(|ago| ago.saturating_add(report_age) < span)
}

/// Returns whether the broker has fetched a metadata record since it became unreachable.
fn has_caught_up(observation: &BrokerObservation) -> bool {
    let lag = &observation.metadata_lag;
    lag.state == MetadataLagState::CaughtUp
        && lag.caught_up_records > 0
        && lag.records_since_unreachable > 0
}

fn reports_lag(report: &Report, broker: BrokerId) -> bool {
    report
        .brokers
        .get(&broker)
        .is_some_and(|observation| observation.metadata_lag.state.is_lagging())
}

/// Returns the brokers that a majority sees as unreachable. Leaves out brokers in maintenance,
/// retired ones, and those that Kafka fenced long ago.
pub(super) fn unreachable_brokers(context: &GuardContext<'_>) -> BTreeSet<BrokerId> {
    brokers_where(context, |broker| {
        context.count(broker, |own| own.reachability.is_unreachable())
    })
}

/// Like `unreachable_brokers`, but also counts the reports of nodes that may not vote, such as
/// those in poor health.
pub(super) fn reported_unreachable(context: &GuardContext<'_>) -> BTreeSet<BrokerId> {
    brokers_where(context, |broker| context.unreachable_reports(broker))
}

fn brokers_where(
    context: &GuardContext<'_>,
    unreachable: impl Fn(BrokerId) -> usize,
) -> BTreeSet<BrokerId> {
    let brokers = context.snapshot.metadata.brokers.keys().copied();
    brokers
        .filter(|broker| !context.snapshot.constraints.maintenance.contains(broker))
        .filter(|broker| {
            unreachable(*broker) >= usize::from(context.votes_needed())
                && !context.is_long_replaced(*broker)
                && !context.is_retired(*broker)
        })
        .collect()
}

/// Objects if too many brokers are unreachable, or brokers in several racks. Tanist's own network
/// may then be at fault.
pub(super) fn blast_radius_objection(
    unreachable: &BTreeSet<BrokerId>,
    context: &GuardContext<'_>,
) -> Option<Objection> {
    let brokers = &context.snapshot.metadata.brokers;
    let in_use = brokers
        .keys()
        .filter(|broker| !context.is_retired(**broker));
    let all = u64::try_from(in_use.count()).unwrap_or(u64::MAX);
    let share = all * u64::from(context.policy.guard.blast_radius.0);
    let racks_of_all: BTreeSet<Option<Rack>> = unreachable
        .iter()
        .map(|broker| {
            brokers
                .get(broker)
                .and_then(|registration| registration.rack.clone())
        })
        .collect();

    // With eight brokers in three racks, a rack has up to three brokers, which is more than a
    // third. But rounding must not allow a majority, such as two of three brokers.
    let is_one_rack = racks_of_all.len() == 1 && !racks_of_all.contains(&None);
    let rounded_up = share.div_ceil(1000);
    let limit = if is_one_rack && rounded_up <= all / 2 {
        rounded_up
    } else {
        share / 1000
    };
    let limit = u32::try_from(limit).unwrap_or(u32::MAX).max(1);

    let racks: BTreeSet<Rack> = racks_of_all.into_iter().flatten().collect();
    let count = u32::try_from(unreachable.len()).unwrap_or(u32::MAX);
    if count <= limit && racks.len() <= 1 {
        return None;
    }

    Some(Objection::BlastRadius {
        unreachable: count,
        limit,
        racks,
    })
}

/// Like `blast_radius_objection`, but also counts the brokers that may have failed together with
/// `broker` and are not yet unreachable. Returns `None` if there are no such brokers.
pub(super) fn expected_blast_radius_objection(
    broker: BrokerId,
    context: &GuardContext<'_>,
) -> Option<Objection> {
    let unreachable = unreachable_brokers(context);
    let suspected = &context.may_have_failed_with(broker) - &unreachable;
    if suspected.is_empty() {
        None
    } else {
        blast_radius_objection(&(&unreachable | &suspected), context)
    }
}
