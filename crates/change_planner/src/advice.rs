//! Finds the changes that help a cluster most.
//!
//! Problems that can lose records or stop writes come first: dead brokers, dangerous settings and
//! topics with too few replicas. Then follow uneven leaders, uneven replicas, and hot partitions,
//! which only their producers can relieve.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::replicas::replicas_request;
use super::{Cluster, PlannedWork, Planner, count, factor, min_isr, plan_change};
use tanist_balance::{Balance, BrokenRule, Goal, GoalProgress, balance_leaders, balance_replicas};
use tanist_failover::policy::Policy;
use tanist_model::answer::advice::{
    Advice, AdviceView, HotPartition, Problem, Remedy, UncheckedLoad,
};
use tanist_model::basics::ids::{BrokerId, ChangeId, PartitionId, TopicId};
use tanist_model::basics::input::TopicName;
use tanist_model::change::plan::ChangePlan;
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::{BalanceGoal, ChangeRequest};
use tanist_model::kafka::metadata::{BrokerState, Topic};
use tanist_model::kafka::timeouts;
use tanist_model::settings::topic::{MIN_ISR, UNCLEAN_ELECTIONS};
use tanist_observe::readings::Readings;

/// An answer names at most this many topics for each kind of problem. The next ones appear when
/// these are solved.
const TOPICS_MAX: usize = 2;
const HOT_PARTITIONS_MAX: usize = 5;

/// Tanist advises to lower `min.insync.replicas` only for topics with at least this many replicas.
/// With fewer, the value would have to be 1, and a single failure could lose records.
const REPLICAS_FOR_LOWER_MIN_ISR: u16 = 3;

/// Returns the few changes that help the cluster most. `past` has the changes that were carried
/// out, as for [`plan_change`].
pub fn advise(
    readings: &Readings,
    past: &BTreeMap<ChangeId, Arc<ChangePlan>>,
    work: &PlannedWork,
    policy: &Policy,
    replicas_min: u32,
) -> Result<AdviceView, ChangeRefusal> {
    let cluster = Cluster::new(readings, past)?.during(work);
    let replicas_min = u16::try_from(replicas_min).unwrap_or(u16::MAX);
    let advisor = Advisor {
        cluster,
        past,
        policy,
        replicas_min,
    };

    let (load, unchecked) = advisor.spread_load()?;
    let weak = advisor.weak_topics();
    let unclean = advisor.unclean_topics();
    let unconfirmed = advisor.unconfirmed_topics();

    let mut advice = Vec::new();
    for broker in &work.dead {
        advice.extend(advisor.drain(*broker));
    }
    for (topic, partitions) in unclean.iter().take(TOPICS_MAX) {
        advice.extend(advisor.clean(topic, *partitions));
    }
    for topic in weak.iter().take(TOPICS_MAX) {
        advice.extend(advisor.strengthen(topic));
    }
    for (topic, replicas) in unconfirmed.iter().take(TOPICS_MAX) {
        advice.extend(advisor.confirm(topic, *replicas));
    }
    advice.extend(load);

    let mut left_out = BTreeSet::new();
    for weak in weak.iter().skip(TOPICS_MAX) {
        left_out.insert(&weak.topic.name);
    }
    for topics in [&unclean, &unconfirmed] {
        left_out.extend(topics.iter().skip(TOPICS_MAX).map(|(topic, _)| &topic.name));
    }

    Ok(AdviceView {
        advice,
        more_topics: count(left_out.len()),
        unchecked,
        broker_timeouts: readings.compare_timeouts(timeouts::BROKER),
        ..AdviceView::default()
    })
}

struct Advisor<'a> {
    cluster: Cluster<'a>,
    past: &'a BTreeMap<ChangeId, Arc<ChangePlan>>,
    policy: &'a Policy,
    replicas_min: u16,
}

/// A topic with too few replicas, or whose replicas must all be in sync.
struct WeakTopic<'a> {
    id: TopicId,
    topic: &'a Topic,
    /// How many of the topic's partitions have too few replicas, or none to spare.
    partitions: u32,
    /// The number of replicas of the partition that has the fewest.
    replicas: u16,
}

impl WeakTopic<'_> {
    /// Returns how many brokers can fail without interrupting writes with `acks=all`.
    fn failures(&self) -> u16 {
        self.replicas.saturating_sub(min_isr(self.topic))
    }

    fn problem(&self, topic: TopicName, failures_after: u16) -> Problem {
        Problem::FewReplicas {
            topic,
            partitions: self.partitions,
            replicas: self.replicas,
            failures_before: self.failures(),
            failures_after,
        }
    }
}

impl<'a> Advisor<'a> {
    fn plan(&self, request: &ChangeRequest) -> Result<ChangePlan, ChangeRefusal> {
        plan_change(
            request,
            self.cluster.readings,
            self.past,
            &self.cluster.work,
            self.policy,
        )
    }

    /// Advises to drain a dead broker, unless its partitions must be recovered first.
    fn drain(&self, broker: BrokerId) -> Option<Advice> {
        let request = ChangeRequest::Drain { broker };
        let plan = self.plan(&request);
        if matches!(plan, Err(ChangeRefusal::NoLeaderToFetchFrom { .. })) {
            return None;
        }

        let all = self.cluster.metadata.partitions.values();
        let hosted = all.filter(|partition| partition.replicas.contains(&broker));
        let partitions = count(hosted.count());
        advice(Problem::DeadBroker { broker, partitions }, request, plan)
    }

    fn spread_load(&self) -> Result<(Vec<Advice>, Option<UncheckedLoad>), ChangeRefusal> {
        let brokers = &self.cluster.metadata.brokers;
        let down: BTreeSet<_> = brokers
            .iter()
            .filter(|(_, broker)| broker.state != BrokerState::Active)
            .map(|(id, _)| *id)
            .collect();
        if !down.is_empty() {
            return Ok((Vec::new(), Some(UncheckedLoad::BrokersDown(down))));
        }

        let input = self.cluster.balance_input(self.policy);
        let limits = Cluster::limits(u64::MAX);

        let leaders = balance_leaders(&input, &limits);
        let reached = leaders.goals.clone();
        let hot = self.hot_partitions(&leaders);
        let problem = uneven_load(&leaders.goals, |goal| goal.before_percent);
        let move_leaders = self.balance(problem, BalanceGoal::Leaders, leaders)?;

        let replicas = balance_replicas(&input, &limits);
        let problem = self.shared_racks(&replicas).or_else(|| {
            // Moving data is only worth it if new leaders alone are not enough.
            uneven_load(&replicas.goals, |goal| percent_reached(goal, &reached))
        });
        let move_replicas = self.balance(problem, BalanceGoal::Replicas, replicas)?;

        let advice = [move_leaders, move_replicas, hot]
            .into_iter()
            .flatten()
            .collect();
        Ok((advice, None))
    }

    fn balance(
        &self,
        problem: Option<Problem>,
        what: BalanceGoal,
        found: Balance,
    ) -> Result<Option<Advice>, ChangeRefusal> {
        let Some(problem) = problem else {
            return Ok(None);
        };

        let request = ChangeRequest::Balance {
            what,
            bytes_max: None,
        };
        let cluster = Cluster::new(self.cluster.readings, self.past)?.during(&self.cluster.work);
        let plan = Planner {
            request: &request,
            cluster,
            past: self.past,
            policy: self.policy,
        }
        .plan_moves(found);

        Ok(advice(problem, request, plan))
    }

    /// Counts the partitions that the moves spread over more racks.
    fn shared_racks(&self, found: &Balance) -> Option<Problem> {
        let mut partitions = 0;
        let mut one_rack = 0;
        for moved in &found.moves {
            if moved.repairs != Some(BrokenRule::SharedRack) {
                continue;
            }
            partitions += 1;
            if self.cluster.racks(moved.old.iter().copied()) == 1 {
                one_rack += 1;
            }
        }

        (partitions > 0).then_some(Problem::SharedRack {
            partitions,
            one_rack,
        })
    }

    fn hot_partitions(&self, found: &Balance) -> Option<Advice> {
        let mut worst: BTreeMap<PartitionId, (u64, Goal)> = BTreeMap::new();
        for large in &found.oversized {
            // Ignore the number of leaders. If there are fewer partitions than brokers, one leader
            // already exceeds a broker's fair share, but its partition is not hot.
            if large.goal == Goal::Leaders {
                continue;
            }

            let share = worst
                .entry(large.partition)
                .or_insert((large.percent, large.goal));
            *share = (*share).max((large.percent, large.goal));
        }

        let mut worst: Vec<_> = worst.into_iter().collect();
        worst.sort_by_key(|(id, (percent, _))| (Reverse(*percent), *id));

        let partitions: Vec<HotPartition> = worst
            .into_iter()
            .filter_map(|(id, (percent, goal))| {
                let topic = self.cluster.metadata.topics.get(&id.topic)?.name.clone();
                Some(HotPartition {
                    topic,
                    number: id.number,
                    goal,
                    percent,
                })
            })
            .take(HOT_PARTITIONS_MAX)
            .collect();
        (!partitions.is_empty()).then_some(Advice {
            problem: Problem::HotPartitions { partitions },
            remedy: Remedy::Producers,
        })
    }

    /// Returns the topics that need more replicas, the worst first.
    fn weak_topics(&self) -> Vec<WeakTopic<'a>> {
        let mut weak: BTreeMap<TopicId, WeakTopic<'a>> = BTreeMap::new();
        for (id, partition, topic) in self.cluster.metadata.partitions_with_topics() {
            let Some(topic) = topic else { continue };
            let replicas = factor(partition.replicas.len());
            if replicas >= self.replicas_min && partition.has_spare_replica(Some(topic)) {
                continue;
            }

            let found = weak.entry(id.topic).or_insert(WeakTopic {
                id: id.topic,
                topic,
                partitions: 0,
                replicas,
            });
            found.partitions += 1;
            found.replicas = found.replicas.min(replicas);
        }

        let mut weak: Vec<WeakTopic<'a>> = weak.into_values().collect();
        weak.sort_by_key(|topic| {
            let has_several = topic.replicas > 1;
            (
                has_several,
                topic.failures() > 0,
                !topic.topic.internal,
                Reverse(topic.partitions),
                &topic.topic.name,
            )
        });

        weak
    }

    /// Advises more replicas for a topic that has too few to survive a failure. If it has enough
    /// replicas, advises a lower `min.insync.replicas` instead.
    fn strengthen(&self, weak: &WeakTopic<'_>) -> Option<Advice> {
        let topic: TopicName = weak.topic.name.parse().ok()?;
        let internal = weak.topic.internal;
        let min_isr = min_isr(weak.topic);

        if weak.replicas >= self.replicas_min.max(REPLICAS_FOR_LOWER_MIN_ISR) {
            let value = weak.replicas.saturating_sub(1).to_string();
            return self.change_setting(weak.problem(topic, 1), weak.topic, MIN_ISR, &value);
        }

        // Other partitions of the topic may have more replicas, and must not lose them.
        let most = self
            .cluster
            .partitions_of(weak.id)
            .map(|(_, partition)| partition.replicas.len())
            .max()?;
        let most = factor(most);

        let mut wanted = self.replicas_min.max(min_isr.saturating_add(1)).max(most);
        let mut plan = self.plan(&replicas_request(&topic, wanted, internal));
        if let Err(ChangeRefusal::TooFewBrokers { available, .. }) = plan
            && available > min_isr.max(most)
        {
            wanted = available;
            plan = self.plan(&replicas_request(&topic, wanted, internal));
        }

        let request = replicas_request(&topic, wanted, internal);
        let problem = weak.problem(topic, wanted.saturating_sub(min_isr));
        advice(problem, request, plan)
    }

    /// Returns the topics that allow unclean leader elections, each with its number of replicated
    /// partitions.
    fn unclean_topics(&self) -> Vec<(&'a Topic, u32)> {
        let metadata = self.cluster.metadata;
        let mut unclean: Vec<(&Topic, u32)> = Vec::new();
        for (id, values) in self.cluster.readings.topic_settings.iter() {
            let is_allowed = values
                .get(UNCLEAN_ELECTIONS)
                .is_some_and(|value| value == "true");
            if !is_allowed {
                continue;
            }
            let Some(topic) = metadata.topics.get(id) else {
                continue;
            };

            // A partition with a single replica cannot have an unclean election.
            let replicated = self
                .cluster
                .partitions_of(*id)
                .filter(|(_, partition)| partition.replicas.len() > 1)
                .count();
            if replicated > 0 {
                unclean.push((topic, count(replicated)));
            }
        }

        unclean.sort_by_key(|(topic, partitions)| {
            (!topic.internal, Reverse(*partitions), &topic.name)
        });
        unclean
    }

    /// Returns the topics with `min.insync.replicas=1` that have enough replicas for a value of 2.
    /// Each comes with the lowest replica count of its partitions.
    fn unconfirmed_topics(&self) -> Vec<(&'a Topic, u32)> {
        let mut fewest: BTreeMap<TopicId, (&'a Topic, usize)> = BTreeMap::new();
        for (id, partition, topic) in self.cluster.metadata.partitions_with_topics() {
            // Skip internal topics, and topics whose `min.insync.replicas` is unknown or above 1.
            let Some(topic) = topic.filter(|topic| !topic.internal && topic.min_isr == Some(1))
            else {
                continue;
            };

            let (_, replicas) = fewest
                .entry(id.topic)
                .or_insert((topic, partition.replicas.len()));
            *replicas = partition.replicas.len().min(*replicas);
        }

        let enough = usize::from(REPLICAS_FOR_LOWER_MIN_ISR);
        let mut found: Vec<(&Topic, u32)> = fewest
            .into_values()
            .filter(|(_, replicas)| *replicas >= enough)
            .map(|(topic, replicas)| (topic, count(replicas)))
            .collect();
        found.sort_by_key(|(topic, _)| &topic.name);
        found
    }

    /// Advises to raise the topic's `min.insync.replicas` to 2.
    fn confirm(&self, topic: &Topic, replicas: u32) -> Option<Advice> {
        let problem = Problem::OneConfirmation {
            topic: topic.name.parse().ok()?,
            replicas,
        };
        self.change_setting(problem, topic, MIN_ISR, "2")
    }

    fn clean(&self, topic: &Topic, partitions: u32) -> Option<Advice> {
        let problem = Problem::UncleanElections {
            topic: topic.name.parse().ok()?,
            partitions,
        };
        self.change_setting(problem, topic, UNCLEAN_ELECTIONS, "false")
    }

    fn change_setting(
        &self,
        problem: Problem,
        topic: &Topic,
        name: &str,
        value: &str,
    ) -> Option<Advice> {
        let request = ChangeRequest::Setting {
            topic: topic.name.parse().ok()?,
            name: name.to_owned(),
            value: Some(value.to_owned()),
            internal: topic.internal,
        };
        let plan = self.plan(&request);
        advice(problem, request, plan)
    }
}

/// Pairs a problem with the planned change that solves it, or with the reason why that change is
/// refused. Returns `None` if the change would do nothing.
fn advice(
    problem: Problem,
    request: ChangeRequest,
    plan: Result<ChangePlan, ChangeRefusal>,
) -> Option<Advice> {
    let remedy = match plan {
        Ok(plan) => Remedy::Change {
            request,
            risk: plan.risk,
            preview: plan.preview,
        },
        Err(ChangeRefusal::NothingToChange) => return None,
        Err(refusal) => Remedy::Refused { request, refusal },
    };
    Some(Advice { problem, remedy })
}

/// Reports the kind of load that a change improves most, if the change takes more than 10 % of it
/// off the fullest broker. `otherwise` returns the fullest broker's load without the change, in
/// percent of the mean.
fn uneven_load(
    goals: &[GoalProgress],
    otherwise: impl Fn(&GoalProgress) -> u64,
) -> Option<Problem> {
    let best = goals
        .iter()
        .filter(|goal| goal.after_percent.saturating_mul(10) < otherwise(goal).saturating_mul(9))
        .max_by_key(|goal| {
            let gain = otherwise(goal).saturating_sub(goal.after_percent);
            (gain, Reverse(goal.goal))
        })?;

    Some(Problem::UnevenLoad {
        goal: best.goal,
        before_percent: best.before_percent,
        after_percent: best.after_percent,
    })
}

/// Returns the fullest broker's load for this goal, in percent of the mean, after other moves whose
/// results are in `reached`.
fn percent_reached(goal: &GoalProgress, reached: &[GoalProgress]) -> u64 {
    reached
        .iter()
        .find(|other| other.goal == goal.goal)
        .map_or(goal.before_percent, |other| other.after_percent)
}
