//! The settings of a simulated world, such as
//! `seed=7 brokers=4 partitions=6 replication=3 mode=auto`. Everything else has the defaults of
//! Kafka and Tanist.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use crate::injected_bug::InjectedBug;
use crate::kafka::protocol::ReplicaAssignment;
use crate::kafka::spec::{ClusterSpec, Settings, Traffic, Version, isolated_controllers};
use crate::reviewer::{EXAMPLE_RULES, SimulatedReviewer};
use crate::world::WorldSetup;
use tanist_failover::policy::{Mode, Policy};
use tanist_model::basics::ids::{BrokerId, ControllerId, Rack};
use tanist_model::failover::fast_failover::FastFailover;
use tanist_model::failover::review::HouseRule;
use tanist_text::render::formatting::{count_text, join_and};

use super::command::Span;
use super::placement::Placement;
use super::thresholds::{THRESHOLD_KEYS, Thresholds};
use super::topic::{TOPIC_KEYS, TopicSettings, write_traffic};
use crate::kafka::spec::{LastFetch, WaitingWrites};

/// Stands for a broker without a rack.
const NO_RACK: &str = "none";

const BROKERS_MAX: u16 = 400;

/// The arguments of a scenario's `world` command, with its `topic` lines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorldSettings {
    pub seed: u64,
    /// Brokers b1 to bN.
    pub brokers: u16,
    /// The brokers get these racks in turn, and `None` is no rack. An empty list means a, b and c.
    pub racks: Vec<Option<Rack>>,
    /// The topic keys of the `world` command. Without `topic` lines, they describe the only topic.
    /// With `topic` lines, they are the defaults for those lines.
    pub default_topic: TopicSettings,
    /// The `topic` lines.
    pub named_topics: Vec<TopicSettings>,
    pub mode: Mode,
    pub fast_failover: FastFailover,
    pub version: Version,
    /// Whether Kafka has shorter timeouts than by default.
    pub tuned: bool,
    /// Whether the brokers have the timeouts that Tanist recommends for lost hosts.
    pub recommended: bool,
    /// Whether the first three brokers are also the controllers.
    pub combined: bool,
    /// Whether Kafka keeps eligible leader replicas (since 4.0).
    pub elr: bool,
    pub reviewer: SimulatedReviewer,
    /// Whether there are house rules.
    pub rules: bool,
    /// How long a failover waits for its review.
    pub failover_waits: Duration,
    /// How long a broker must be healthy before it gets leadership back.
    pub failback_after: Duration,
    /// `act.replace_silent_after`
    pub replace_silent_after: Duration,
    pub waiting_writes: WaitingWrites,
    /// How long a broker is the last choice as a new leader after a failover.
    pub cool_down: Duration,
    pub consumers: bool,
    pub isolates: bool,
    /// The broker that leads all partitions. With `None`, the brokers lead in turn.
    pub leader: Option<BrokerId>,
    /// How often an operator approves pending plans and restarts unregistered brokers. `None` means
    /// never.
    pub operator_interval: Option<Duration>,
    /// Whether the run goes on after one of the `RATED_CHECKS` has failed, as it does in a random
    /// world. These checks are about Tanist's speed and accuracy, not about safety.
    pub counts_rates: bool,
    pub thresholds: Thresholds,
    pub bug: InjectedBug,
}

impl Default for WorldSettings {
    fn default() -> Self {
        let policy = Policy::default();
        Self {
            seed: 1,
            brokers: 3,
            racks: Vec::new(),
            default_topic: TopicSettings::default(),
            named_topics: Vec::new(),
            mode: Mode::Auto,
            fast_failover: policy.act.fast_failover,
            version: Version::V4_3,
            tuned: false,
            recommended: false,
            combined: false,
            elr: true,
            reviewer: SimulatedReviewer::Off,
            rules: false,
            failover_waits: policy.llm.failover_waits,
            failback_after: policy.act.failback_after,
            replace_silent_after: policy.act.replace_silent_after,
            waiting_writes: WaitingWrites::default(),
            cool_down: policy.cool_down(),
            consumers: false,
            isolates: false,
            leader: None,
            operator_interval: None,
            counts_rates: false,
            thresholds: Thresholds::default(),
            bug: InjectedBug::None,
        }
    }
}

pub(super) const KEYS: &str = "seed, brokers, racks, partitions, replication, min-isr, mode, \
    version, tuned, recommended, combined, elr, fast-failover, reviewer, rules, failback-after, \
    cool-down, writes, writes-one, busy, bursts, consumers, isolate, leader, operator, \
    failover-waits, rates, page-size, idle-round, request-size, batch-size, epochs-per-second, \
    replace-silent-after, one-producer, last-fetch, injected-bug";

impl WorldSettings {
    /// Returns the topics of the world. There is at least one.
    pub fn topics(&self) -> &[TopicSettings] {
        if self.named_topics.is_empty() {
            std::slice::from_ref(&self.default_topic)
        } else {
            &self.named_topics
        }
    }

    /// Returns [`Self::topics`], followed by the additional topics that the key `count` creates,
    /// such as `logs.2`.
    fn topics_with_repetitions(&self) -> Vec<TopicSettings> {
        let mut all = self.topics().to_vec();
        for topic in self.topics() {
            all.extend(topic.repetitions());
        }
        all
    }

    fn cluster_without_topics(&self) -> ClusterSpec {
        let mut kafka = ClusterSpec::usual(self.version, self.brokers);
        kafka.settings = self.kafka_settings();
        if self.combined {
            kafka = kafka.with_combined_nodes();
        }

        for (broker, rack) in kafka.brokers.iter_mut().zip(self.racks.iter().cycle()) {
            broker.rack.clone_from(rack);
        }
        kafka
    }

    pub(super) fn brokers_by_rack(&self) -> BTreeMap<String, Vec<BrokerId>> {
        let mut racks: BTreeMap<String, Vec<BrokerId>> = BTreeMap::new();
        for broker in self.cluster_without_topics().brokers {
            if let Some(rack) = broker.rack {
                racks.entry(rack.0).or_default().push(broker.id);
            }
        }
        racks
    }

    /// Translates the settings into a Kafka cluster, and a policy for Tanist.
    pub fn world_setup(&self) -> WorldSetup {
        let mut kafka = self.cluster_without_topics();
        let topics = self.topics_with_repetitions();
        for topic in &topics {
            kafka = kafka.with_topic(&topic.name, topic.partitions, topic.replication);
        }

        let mut placement = Placement::new(&kafka.brokers, self.leader);
        for (spec, topic) in kafka.topics.iter_mut().zip(&topics) {
            if !self.racks.is_empty() || !self.named_topics.is_empty() {
                let replicas = placement.place_topic(topic.partitions, topic.replication);
                spec.assignment = ReplicaAssignment::Explicit(replicas);
            } else if let Some(leader) = self.leader {
                spec.assignment = ReplicaAssignment::Explicit(self.replicas_led_by(leader));
            }
            spec.min_isr = topic.min_isr;
            spec.written_partitions = topic.traffic.busy;
            spec.write_rate = topic.traffic.rate;
            spec.bursts = topic.traffic.bursts;
        }

        kafka.waiting_writes = self.waiting_writes;

        let mut plan = WorldSetup::new(self.seed, kafka);
        plan.policy.mode = self.mode;
        plan.policy.act.fast_failover = self.fast_failover;
        plan.policy.act.failback_after = self.failback_after;
        plan.policy.act.replace_silent_after = self.replace_silent_after;
        plan.policy.limits.cool_down_max = self.cool_down;
        plan.reviewer = self.reviewer;
        plan.policy.llm.failover_waits = self.failover_waits;
        plan.policy.llm.rules = self.house_rules();
        plan.consumers = self.consumers;
        plan.isolates = self.isolates;
        plan.bug = self.bug;
        plan.operator_interval = self.operator_interval;
        self.thresholds.apply_to(&mut plan);
        plan
    }

    /// Returns the settings of the brokers and controllers.
    pub(super) fn kafka_settings(&self) -> Settings {
        let mut settings = if self.tuned {
            Settings::tuned(self.version)
        } else {
            Settings::stock(self.version)
        };
        if self.recommended {
            settings = settings.with_recommended_timeouts();
        }

        settings.elr &= self.elr;
        settings
    }

    /// Describes the cluster, as in `4 brokers in 3 racks, 6 partitions`.
    pub(super) fn describe_cluster(&self) -> String {
        let named: BTreeSet<&Rack> = self.racks.iter().flatten().collect();
        let racks = if self.racks.is_empty() {
            format!("in {} racks", self.brokers.min(3))
        } else if named.is_empty() {
            "without racks".to_owned()
        } else if self.racks.contains(&None) {
            format!("in {} or in none", count_text(named.len(), "rack"))
        } else {
            format!("in {}", count_text(named.len(), "rack"))
        };

        let partitions = if self.named_topics.is_empty() {
            format!("{} partitions", self.default_topic.partitions)
        } else {
            join_and(self.named_topics.iter().map(TopicSettings::describe))
        };

        format!("{} brokers {racks}, {partitions}", self.brokers)
    }

    pub(crate) fn house_rules(&self) -> Vec<HouseRule> {
        if self.rules {
            EXAMPLE_RULES
                .iter()
                .filter_map(|rule| rule.parse().ok())
                .collect()
        } else {
            Vec::new()
        }
    }

    /// Returns `min.insync.replicas` of a topic at the start.
    pub(crate) fn initial_min_isr(&self, topic: &TopicSettings) -> u16 {
        topic
            .min_isr
            .unwrap_or(Settings::stock(self.version).min_isr)
    }

    pub(crate) fn controllers(&self) -> [ControllerId; 3] {
        if self.combined {
            [1, 2, 3].map(ControllerId)
        } else {
            isolated_controllers(self.brokers)
        }
    }

    /// Checks that there are enough brokers for combined mode.
    ///
    /// Errors: what was expected instead.
    pub(super) fn check_controllers(&self) -> Result<(), String> {
        if self.combined && self.brokers < 3 {
            return Err("at least three brokers, which are also the controllers".to_owned());
        }
        Ok(())
    }

    /// Checks that this version of Kafka has eligible leader replicas, if the scenario asks for
    /// them.
    ///
    /// Errors: what was expected instead.
    pub(super) fn check_elr(&self, keys: &BTreeSet<&str>) -> Result<(), String> {
        if self.version < Version::V4_1 && self.elr && keys.contains("elr") {
            return Err("no elr=on, because eligible leader replicas need version=4.1".to_owned());
        }
        Ok(())
    }

    /// Checks that the controller exists.
    ///
    /// Errors: what was expected instead.
    pub(super) fn check_controller(&self, id: ControllerId) -> Result<(), String> {
        let all = self.controllers();
        let [first, second, third] = all;
        if all.contains(&id) {
            Ok(())
        } else {
            Err(format!("{first}, {second} or {third}"))
        }
    }

    /// Returns the replicas of each partition if one broker leads all of them. The followers
    /// rotate.
    fn replicas_led_by(&self, leader: BrokerId) -> Vec<Vec<BrokerId>> {
        let others: Vec<BrokerId> = (1..=self.brokers)
            .map(|id| BrokerId(id.into()))
            .filter(|id| *id != leader)
            .collect();
        let followers = |first: usize| {
            let more = usize::from(self.default_topic.replication.saturating_sub(1));
            others
                .iter()
                .cycle()
                .skip(first.checked_rem(others.len()).unwrap_or(0))
                .take(more)
                .copied()
        };

        let partitions = usize::try_from(self.default_topic.partitions).unwrap_or(usize::MAX);
        (0..partitions)
            .map(|first| std::iter::once(leader).chain(followers(first)).collect())
            .collect()
    }

    /// Parses one `key=value`. Errors: what was expected instead.
    pub(super) fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        match key {
            "seed" => self.seed = value.parse().map_err(|_| "a number".to_owned())?,
            "brokers" => self.brokers = within(value, 1, BROKERS_MAX.into())?,
            "racks" => self.racks = racks(value)?,
            _ if TOPIC_KEYS.contains(&key) && key != "count" => {
                self.default_topic.set(key, value)?
            }
            _ if THRESHOLD_KEYS.contains(&key) => self.thresholds.set(key, value)?,
            "rules" => self.rules = switch(value)?,
            "rates" => self.counts_rates = switch(value)?,
            "isolate" => self.isolates = switch(value)?,
            "consumers" => self.consumers = switch(value)?,
            "mode" => {
                self.mode = match value {
                    "auto" => Mode::Auto,
                    "approve" => Mode::Approve,
                    "observe" => Mode::Observe,
                    _ => return Err("auto, approve or observe".to_owned()),
                }
            }
            "version" => {
                self.version = match value {
                    "3.9" => Version::V3_9,
                    "4.0" => Version::V4_0,
                    "4.1" => Version::V4_1,
                    "4.2" => Version::V4_2,
                    "4.3" => Version::V4_3,
                    "4.4" => Version::V4_4,
                    "next" => Version::Next,
                    _ => return Err("3.9, 4.0, 4.1, 4.2, 4.3, 4.4 or next".to_owned()),
                }
            }
            "fast-failover" => {
                self.fast_failover = value
                    .parse()
                    .map_err(|_| "tested, always or never".to_owned())?
            }
            "tuned" => self.tuned = switch(value)?,
            "recommended" => self.recommended = switch(value)?,
            "combined" => self.combined = switch(value)?,
            "elr" => self.elr = switch(value)?,
            "reviewer" => {
                let names = "off, approves, vetoes, escalates, hangs, garbage or random";
                self.reviewer = value.parse().map_err(|_| names.to_owned())?;
            }
            "failback-after" => self.failback_after = span(value)?,
            "replace-silent-after" => self.replace_silent_after = span(value)?,
            "one-producer" => self.waiting_writes.has_one_producer = switch(value)?,
            "last-fetch" if value == "all" => self.waiting_writes.last_fetch = LastFetch::All,
            "last-fetch" => self.waiting_writes.last_fetch = LastFetch::Of(broker(value)?),
            "cool-down" => self.cool_down = span(value)?,
            "failover-waits" => self.failover_waits = span(value)?,
            "leader" => self.leader = Some(broker(value)?),
            "operator" => self.operator_interval = Some(span(value)?),
            "injected-bug" => {
                self.bug = value
                    .parse()
                    .map_err(|error| format!("an injected bug: {error}"))?
            }
            _ => return Err(format!("one of {KEYS}")),
        }

        Ok(())
    }
}

fn racks(value: &str) -> Result<Vec<Option<Rack>>, String> {
    value
        .split(',')
        .map(|name| match name {
            "" => Err("names with commas between them, such as a,a,b, or none".to_owned()),
            NO_RACK => Ok(None),
            _ => Ok(Some(Rack(name.to_owned()))),
        })
        .collect()
}

fn switch(value: &str) -> Result<bool, String> {
    match value {
        "on" => Ok(true),
        "off" => Ok(false),
        _ => Err("on or off".to_owned()),
    }
}

fn span(value: &str) -> Result<Duration, String> {
    humantime::parse_duration(value).map_err(|_not| "a span such as 30s".to_owned())
}

fn broker(value: &str) -> Result<BrokerId, String> {
    let id = value
        .strip_prefix('b')
        .and_then(|digits| digits.parse().ok());
    id.filter(|id| *id > 0)
        .map(BrokerId)
        .ok_or_else(|| "a broker such as b1".to_owned())
}

pub(super) fn within<T: TryFrom<u64>>(value: &str, least: u64, most: u64) -> Result<T, String> {
    let wanted = || format!("a number from {least} to {most}");
    let number: u64 = value.parse().map_err(|_| wanted())?;
    if !(least..=most).contains(&number) {
        return Err(wanted());
    }
    T::try_from(number).map_err(|_| wanted())
}

impl fmt::Display for WorldSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let usual = Self::default();
        write!(f, "seed={} brokers={}", self.seed, self.brokers)?;
        if !self.racks.is_empty() {
            let names: Vec<&str> = self
                .racks
                .iter()
                .map(|rack| rack.as_ref().map_or(NO_RACK, |rack| rack.0.as_str()))
                .collect();
            write!(f, " racks={}", names.join(","))?;
        }

        self.default_topic.write_layout(f)?;

        let on = |is_on: bool| if is_on { "on" } else { "off" };
        match self.mode {
            Mode::Auto => {}
            Mode::Approve => f.write_str(" mode=approve")?,
            Mode::Observe => f.write_str(" mode=observe")?,
        }

        match self.version {
            Version::V3_9 => f.write_str(" version=3.9")?,
            Version::V4_0 => f.write_str(" version=4.0")?,
            Version::V4_1 => f.write_str(" version=4.1")?,
            Version::V4_2 => f.write_str(" version=4.2")?,
            Version::V4_3 => {}
            Version::V4_4 => f.write_str(" version=4.4")?,
            Version::Next => f.write_str(" version=next")?,
        }

        if self.fast_failover != usual.fast_failover {
            write!(f, " fast-failover={}", self.fast_failover)?;
        }

        for (key, value, default) in [
            ("tuned", self.tuned, usual.tuned),
            ("recommended", self.recommended, usual.recommended),
            ("combined", self.combined, usual.combined),
            (
                "one-producer",
                self.waiting_writes.has_one_producer,
                usual.waiting_writes.has_one_producer,
            ),
            ("elr", self.elr, usual.elr),
        ] {
            if value != default {
                write!(f, " {key}={}", on(value))?;
            }
        }

        if self.reviewer != usual.reviewer {
            write!(f, " reviewer={}", self.reviewer)?;
        }
        match self.waiting_writes.last_fetch {
            LastFetch::None => {}
            LastFetch::Of(follower) => write!(f, " last-fetch={follower}")?,
            LastFetch::All => f.write_str(" last-fetch=all")?,
        }
        if self.replace_silent_after != usual.replace_silent_after {
            write!(
                f,
                " replace-silent-after={}",
                Span(self.replace_silent_after)
            )?;
        }
        if self.failback_after != usual.failback_after {
            write!(f, " failback-after={}", Span(self.failback_after))?;
        }
        if self.failover_waits != usual.failover_waits {
            write!(f, " failover-waits={}", Span(self.failover_waits))?;
        }
        if self.cool_down != usual.cool_down {
            write!(f, " cool-down={}", Span(self.cool_down))?;
        }

        write_traffic(f, self.default_topic.traffic, Traffic::default())?;
        if self.rules {
            write!(f, " rules=on")?;
        }
        if self.isolates {
            write!(f, " isolate=on")?;
        }
        if self.consumers != usual.consumers {
            write!(f, " consumers={}", on(self.consumers))?;
        }
        if let Some(leader) = self.leader {
            write!(f, " leader={leader}")?;
        }
        if let Some(every) = self.operator_interval {
            write!(f, " operator={}", Span(every))?;
        }
        if self.counts_rates {
            write!(f, " rates=on")?;
        }
        self.thresholds.fmt(f)?;
        if self.bug != InjectedBug::None {
            write!(f, " injected-bug={}", self.bug)?;
        }

        for topic in &self.named_topics {
            write!(f, "\ntopic {}", topic.name)?;
            topic.write_layout(f)?;
            write_traffic(f, topic.traffic, self.default_topic.traffic)?;
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::spec::WriteRate;

    #[test]
    fn settings_can_be_parsed_and_printed() {
        let line = "seed=7 brokers=4 partitions=6 replication=3 min-isr=1 tuned=on writes=20 \
                    writes-one=5 consumers=on leader=b2";
        let mut setting = WorldSettings::default();
        for word in line.split(' ') {
            let (key, value) = word.split_once('=').unwrap();
            setting.set(key, value).unwrap();
        }

        assert_eq!(setting.to_string(), line);
        let plan = setting.world_setup();
        assert_eq!(
            plan.kafka.topics[0].write_rate,
            WriteRate {
                acks_all_per_s: 20,
                acks_one_per_s: 5
            }
        );

        assert_eq!(
            (plan.consumers, plan.kafka.topics[0].min_isr),
            (true, Some(1))
        );
        assert_eq!(
            setting.set("consumers", "maybe"),
            Err("on or off".to_owned())
        );
    }
}
