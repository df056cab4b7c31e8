//! Tracks how long each problem has lasted, and turns it into an alert once it matters. People get
//! one alert for a problem, even if it comes and goes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::all_problems::{JudgedMetadata, problems};
use super::brokers::responds_to_most_nodes;
use super::partitions::unexplained_losses;
use super::problem::{AlertProblem, END_AFTER, Situation};
use crate::broker_views::observed_brokers;
use crate::context::Now;
use tanist_model::answer::impact::BrokerTrouble;
use tanist_model::basics::time::{Timestamp, millis};
use tanist_model::failover::observation::COMMIT_TIME_MAX;
use tanist_model::operator::notification::Notification;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_observe::partition_health::FreshFailures;
use tanist_text::render::alerts::over;
use tanist_text::render::answer::groups::{GROUPS_RETENTION, GROUPS_STOPPED};

/// If a problem disappears for less than this, it counts as having lasted without a break.
const GAP_MAX: Duration = Duration::from_secs(5);

/// A new trio leader must watch consumer groups for up to this long to see that one has stopped.
/// Until then, it keeps the alerts about groups that it has taken over.
const GROUPS_JUDGED_WITHIN: Duration = Duration::from_mins(10);

/// If a problem returns after an absence of this long, its alert treats it as a new failure. The
/// limit is above ten seconds, because a failure can disappear for that long while its diagnosis
/// changes.
const NEW_FAILURE_AFTER: Duration = Duration::from_secs(15);

/// The shortest time between two updates of an alert. An update that raises the alert's level is
/// not delayed.
const UPDATE_INTERVAL: Duration = Duration::from_secs(2);

/// How often the alerts are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the broker failures that `tanist status` shows, but only those that an incident
/// confirms. The others may be caused by Tanist's own network.
fn confirmed_failures(situation: Situation<'_>) -> FreshFailures {
    let brokers = observed_brokers(situation.snapshot);
    let confirmed = brokers.iter().filter(|broker| {
        let outage = situation.snapshot.outage(broker.id);
        broker.trouble == Some(BrokerTrouble::DiskHangs)
            || outage.is_some_and(|outage| outage.cause.is_failure())
    });
    FreshFailures::of(confirmed, situation.readings)
}

/// Returns whether a problem will become a paging alert if it lasts, but is not one yet.
fn is_no_page_yet(
    problem: &AlertProblem,
    level: Option<AlertLevel>,
    known: &BTreeMap<String, Notification>,
) -> bool {
    let can_become_page = problem
        .levels
        .iter()
        .any(|(level, _)| *level == AlertLevel::Page);
    let was_page = known
        .get(&problem.key)
        .is_some_and(|alert| alert.level == AlertLevel::Page);
    can_become_page && level != Some(AlertLevel::Page) && !was_page
}

/// How much of Kafka this node reaches, from least to most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum Reach {
    NoBroker,
    NoController,
    #[default]
    Controller,
}

impl Reach {
    fn of(situation: Situation<'_>) -> Self {
        let snapshot = situation.snapshot;
        let mut brokers = snapshot.metadata.brokers.keys();
        if snapshot.controller.is_some() {
            Self::Controller
        } else if brokers.any(|broker| responds_to_most_nodes(*broker, snapshot, situation.policy))
        {
            Self::NoController
        } else {
            Self::NoBroker
        }
    }
}

/// Remembers how long each problem has lasted.
#[derive(Debug, Default)]
pub(crate) struct AlertTracker {
    first_check_at: Option<Timestamp>,
    check_due_at: Timestamp,
    judged: Option<JudgedMetadata>,
    reach: Reach,
    /// Until this time, the metadata may date from before this node could reach the brokers or
    /// Kafka's controller again.
    may_be_outdated_until: Timestamp,
    /// Whether writes to a partition waited for followers before its leader changed, and no reading
    /// has shown since that they work.
    has_inherited_waits: bool,
    /// Since when writes wait for followers, according to the log end offsets.
    writes_wait_since: Option<Timestamp>,
    /// For each level of each problem, when its condition was first and last seen.
    lasting: BTreeMap<LevelKey, LevelTimes>,
    /// For each alert, when its problem last called for it, and when it was last changed.
    alerts: BTreeMap<String, AlertTimes>,
}

/// Identifies one level of a problem.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LevelKey {
    problem: String,
    level: AlertLevel,
    /// How long the problem must last to reach the level.
    after: Duration,
}

impl LevelKey {
    fn new(problem: &AlertProblem, level: AlertLevel, after: Duration) -> Self {
        Self {
            problem: problem.key.clone(),
            level,
            after,
        }
    }
}

#[derive(Debug, Clone, Copy)]
struct LevelTimes {
    first_seen_at: Timestamp,
    last_seen_at: Timestamp,
}

#[derive(Debug, Clone, Copy)]
struct AlertTimes {
    justified_at: Timestamp,
    changed_at: Timestamp,
}

impl AlertTracker {
    pub(crate) fn is_check_due(&self, now: Timestamp) -> bool {
        now >= self.check_due_at
    }

    /// Schedules the next check for the moment when the outage of a plan that has just ended is
    /// recorded too. Some receivers get only the first version of an alert.
    pub(crate) fn note_end_of_plan(&mut self, now: Timestamp) {
        self.check_due_at = now.plus(COMMIT_TIME_MAX);
    }

    /// Returns the alerts that are active now. `known` are those that were active before.
    pub(crate) fn check(
        &mut self,
        now: Now,
        situation: Situation<'_>,
        known: &BTreeMap<String, Notification>,
    ) -> BTreeMap<String, Notification> {
        self.check_due_at = now.at.plus(CHECK_INTERVAL);
        let metadata = &situation.snapshot.metadata;
        self.writes_wait_since = situation
            .readings
            .partitions_that_wait()
            .map(|waiting| waiting.since)
            .min();
        let unproven = situation.readings.leaders_of_inherited_waits(now.at);
        self.has_inherited_waits = !unproven.is_empty();

        let reach = Reach::of(situation);
        if reach > self.reach {
            self.may_be_outdated_until = now.at.plus(situation.policy.limits.metadata_age_max);
        }
        self.reach = reach;

        let failures = confirmed_failures(situation);
        let judged = match self.judged.take() {
            Some(judged)
                if Arc::ptr_eq(&judged.metadata, metadata) && judged.failures == failures =>
            {
                judged
            }
            _ => JudgedMetadata {
                metadata: Arc::clone(metadata),
                unhealthy: failures.unhealthy_partitions(metadata),
                lost_replicas: unexplained_losses(situation.state, metadata),
                failures,
            },
        };

        let mut problems = problems(situation, &judged);
        for line in problems.iter_mut().flat_map(|own| &mut own.text.details) {
            line.name_cluster(situation.bootstrap_servers);
        }
        self.judged = Some(judged);
        self.update(now, problems, known)
    }

    fn update(
        &mut self,
        now: Now,
        problems: Vec<AlertProblem>,
        known: &BTreeMap<String, Notification>,
    ) -> BTreeMap<String, Notification> {
        self.lasting
            .retain(|_, times| now.at.since(times.last_seen_at) < GAP_MAX);
        self.alerts.retain(|key, _| known.contains_key(key));

        let mut active = BTreeMap::new();
        let problems: Vec<_> = problems
            .into_iter()
            .map(|problem| (self.level(now.at, &problem), problem))
            .collect();

        // If the cause of an outage changes, keep the old paging alert until the alert about the
        // new cause pages too. Also keep it in two cases in which a new cause could not be seen
        // yet. When Kafka has just begun to respond again, the metadata from before the outage
        // still shows healthy partitions. And a leader election erases the evidence that writes
        // were waiting.
        let may_get_other_page = now.at < self.may_be_outdated_until
            || self.has_inherited_waits
            || problems
                .iter()
                .any(|(level, problem)| is_no_page_yet(problem, *level, known));
        if may_get_other_page {
            let pages = known.iter().filter(|(_, alert)| alert.is_ongoing_page());
            active.extend(pages.map(|(key, alert)| (key.clone(), alert.clone())));
        }

        for (level, problem) in problems {
            if active.contains_key(&problem.key) && level != Some(AlertLevel::Page) {
                continue;
            }

            let alert = match (known.get(&problem.key), level) {
                (None, None) => None,
                (None, Some(level)) => Some(self.begin_alert(now, problem, level)),
                (Some(alert), level) => self.changed(now, alert, problem, level),
            };

            if let Some(alert) = alert {
                active.insert(alert.key.clone(), alert);
            }
        }

        // Do not end an alert as soon as its problem disappears, because the problem may return.
        let gone: Vec<&Notification> = known
            .values()
            .filter(|alert| !active.contains_key(&alert.key))
            .collect();

        let first_check_at = *self.first_check_at.get_or_insert(now.at);
        let is_new_trio_leader = now.at.since(first_check_at) < GROUPS_JUDGED_WITHIN;
        for alert in gone {
            let is_inherited = !self.alerts.contains_key(&alert.key);
            if is_new_trio_leader
                && is_inherited
                && [GROUPS_STOPPED, GROUPS_RETENTION].contains(&alert.key.as_str())
            {
                active.insert(alert.key.clone(), alert.clone());
                continue;
            }

            let over = AlertProblem {
                key: alert.key.clone(),
                incident: alert.incident,
                text: over(alert),
                since_wall_ms: None,
                levels: Vec::new(),
            };

            if let Some(alert) = self.changed(now, alert, over, None) {
                active.insert(alert.key.clone(), alert);
            }
        }

        active
    }

    fn begin_alert(&mut self, now: Now, problem: AlertProblem, level: AlertLevel) -> Notification {
        let times = AlertTimes {
            justified_at: now.at,
            changed_at: now.at,
        };
        self.alerts.insert(problem.key.clone(), times);

        let since_wall_ms = self.began_wall_ms(now, &problem, level);
        let alert = Notification::new(&problem.key, level, "", since_wall_ms);
        problem.text.written_into(Notification {
            incident: problem.incident,
            ..alert
        })
    }

    /// Notes that the problem is present now. Returns the highest alert level whose delay has
    /// passed.
    fn level(&mut self, now: Timestamp, problem: &AlertProblem) -> Option<AlertLevel> {
        let mut highest: Option<AlertLevel> = None;
        for &(level, after) in &problem.levels {
            let key = LevelKey::new(problem, level, after);
            let times = self.lasting.entry(key).or_insert(LevelTimes {
                first_seen_at: now,
                last_seen_at: now,
            });
            times.last_seen_at = now;

            let lasted = now.since(times.first_seen_at);
            if lasted >= after && highest.is_none_or(|highest| level > highest) {
                highest = Some(level);
            }
        }
        highest
    }

    fn first_seen_at(&self, key: &LevelKey) -> Option<Timestamp> {
        self.lasting.get(key).map(|times| times.first_seen_at)
    }

    /// Returns the start time that an alert shows: when its problem began, which is earlier than
    /// the alert itself. For a paging alert, that is when clients began to notice the problem, even
    /// if the broker has had an incident for much longer.
    fn began_wall_ms(&self, now: Now, problem: &AlertProblem, level: AlertLevel) -> u64 {
        let is_page = level == AlertLevel::Page;
        let times = problem
            .levels
            .iter()
            .filter(|(other, _)| !is_page || *other == AlertLevel::Page)
            .filter_map(|&(level, after)| {
                self.first_seen_at(&LevelKey::new(problem, level, after))
            });
        let writes_wait_since = if is_page {
            self.writes_wait_since
        } else {
            None
        };

        let first = times.chain(writes_wait_since).min();
        let lasted = now.at.since(first.unwrap_or(now.at));
        let noticed = now.wall_ms.saturating_sub(millis(lasted));

        match problem.since_wall_ms {
            Some(since) if !is_page => since,
            // The incident began shortly before clients noticed the problem, so both are the same
            // failure. Use the earlier time.
            Some(since) if noticed.saturating_sub(since) < millis(NEW_FAILURE_AFTER) => {
                since.min(noticed)
            }
            _ => noticed,
        }
    }

    /// Returns the alert with its new text and level, or `None` if it is over.
    fn changed(
        &mut self,
        time: Now,
        alert: &Notification,
        problem: AlertProblem,
        level: Option<AlertLevel>,
    ) -> Option<Notification> {
        let now = time.at;
        let mut since_wall_ms = problem.since_wall_ms.unwrap_or(alert.since_wall_ms);
        if alert.level == AlertLevel::Page && level.is_none_or(|level| level == AlertLevel::Page) {
            since_wall_ms = alert.since_wall_ms;
        }

        if let Some(level) = level {
            let becomes_page = level == AlertLevel::Page && alert.level != AlertLevel::Page;
            if becomes_page
                || now.since(self.times(now, &alert.key).justified_at) >= NEW_FAILURE_AFTER
            {
                since_wall_ms = self.began_wall_ms(time, &problem, level);
            }
            self.times(now, &alert.key).justified_at = now;
        } else if self.is_over(now, &alert.key) && !self.returns_soon(now, &problem) {
            return None;
        }

        // Do not lower the alert's level if the problem may reach that level again within
        // `END_AFTER`.
        let soon = problem
            .levels
            .iter()
            .filter(|(_, after)| *after <= END_AFTER)
            .map(|(level, _)| *level)
            .max();
        let kept = soon.map_or(AlertLevel::Information, |soon| soon.min(alert.level));
        let level = level.unwrap_or(AlertLevel::Information).max(kept);
        let mut new = problem.text.written_into(Notification {
            level,
            since_wall_ms,
            incident: problem.incident.or(alert.incident),
            ..alert.clone()
        });

        let times = self.times(now, &alert.key);

        // A paging alert about partitions keeps its level for a while after the problem is over.
        // Writes that wait for a throttled follower get through for a moment, again and again, and
        // a person would be paged each time that the level rises.
        let may_return = !alert.is_over || now.since(times.changed_at) < NEW_FAILURE_AFTER;
        if alert.level == AlertLevel::Page && alert.is_about_partitions && new.is_over && may_return
        {
            new.level = AlertLevel::Page;
        }

        let must_wait = new.level <= alert.level && now.since(times.changed_at) < UPDATE_INTERVAL;
        if new == *alert || must_wait {
            return Some(alert.clone());
        }

        times.changed_at = now;
        Some(new)
    }

    /// Returns whether the problem would soon have lasted long enough for one of its levels, even
    /// if it is absent at this check. Its alert should not end then, because it would begin again
    /// shortly afterwards.
    fn returns_soon(&self, now: Timestamp, problem: &AlertProblem) -> bool {
        self.lasting.iter().any(|(key, times)| {
            let missing = key.after.saturating_sub(now.since(times.first_seen_at));
            key.problem == problem.key && missing <= END_AFTER
        })
    }

    /// Returns whether the alert's problem has been absent for long enough to end the alert.
    fn is_over(&mut self, now: Timestamp, key: &str) -> bool {
        now.since(self.times(now, key).justified_at) >= END_AFTER
    }

    /// Returns when an alert was last needed and last changed. A new trio leader does not know
    /// these times for the alerts that it takes over, so both start now.
    fn times(&mut self, now: Timestamp, key: &str) -> &mut AlertTimes {
        self.alerts.entry(key.to_owned()).or_insert(AlertTimes {
            justified_at: now,
            changed_at: now,
        })
    }
}
