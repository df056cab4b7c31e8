//! Parses scenarios. Mistakes that the text alone shows, such as a broker that does not exist, are
//! reported before anything runs.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use crate::kafka::fault::{Fault, FaultKind, FaultParseError, FaultTarget};
use crate::kafka::protocol::ElectionKind;
use crate::kafka::spec::{Traffic, WriteRate};
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::input::TopicName;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_text::render::formatting::join_commas;

use super::command::{Command, Expectation, ExternalChange, Span};
use super::parse_commands::{
    EXPECTATIONS, first_mismatch, parse_duration, parse_invariant, parse_link, parse_node_action,
    parse_node_setting, parse_operator_action, parse_question, parse_quoted,
};
use super::settings::WorldSettings;
use super::timeline::is_incident_letter;
use super::topic::{PARTITIONS_MAX, PartitionName, TopicChoice, TopicSettings, set_traffic_key};
use super::validator::Validator;

/// Separates a command from its output.
pub(super) const ANSWER_SEPARATOR: &str = "----";

/// The most topics that a scenario can name. To get more topics, use the key `count` in a `topic`
/// line.
const TOPICS_MAX: usize = 250;

/// The place of a mistake in a scenario, and what should stand there.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {word:?}: expected {expected}")]
pub struct ScenarioError {
    /// Line number, starting at 1.
    pub line: usize,
    /// The wrong word, or an empty string if a word is missing.
    pub word: String,
    pub expected: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Block {
    pub(super) comments: String,
    /// Line number of the command, starting at 1.
    pub(super) line: usize,
    pub(super) command: Command,
    pub(super) text: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Script {
    pub(super) blocks: Vec<Block>,
    pub(super) trailing_text: String,
}

/// Parses a scenario command by command. It remembers the world's settings and the simulated time,
/// to check later commands against them.
#[derive(Debug, Clone, Default)]
pub struct CommandParser {
    settings: Option<WorldSettings>,
    /// Simulated time. `None` after `must converge`, whose duration is unknown.
    now: Option<Duration>,
    /// Whether there was a command after `world` and its `topic` lines.
    has_begun: bool,
}

/// Parses the commands of a whole scenario, and skips the output that is recorded below them.
pub(super) fn parse(text: &str) -> Result<Script, ScenarioError> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut comments = String::new();
    let mut parser = CommandParser::default();
    let mut validator = Validator::default();
    let mut lines = text.lines().enumerate().peekable();
    while let Some((place, line)) = lines.next() {
        if line.trim().is_empty() || line.starts_with('#') {
            let _ = writeln!(comments, "{line}");
            continue;
        }

        let at = place.saturating_add(1);
        if line == ANSWER_SEPARATOR {
            return Err(parse_error(at, ANSWER_SEPARATOR, "a command above it"));
        }

        let command = parser.read(at, line)?;
        validator.check(at, line, &command)?;
        let text = line.trim_end().to_owned();
        match (&command, blocks.last_mut()) {
            // A `topic` line is a part of the `world` command, and shares its output.
            (Command::World(_), Some(world)) => {
                world.text = format!("{}\n{}{text}", world.text, std::mem::take(&mut comments));
                world.command = command;
            }
            _ => blocks.push(Block {
                comments: std::mem::take(&mut comments),
                line: at,
                command,
                text,
            }),
        }

        if lines
            .next_if(|(_, next)| *next == ANSWER_SEPARATOR)
            .is_some()
        {
            // The output ends at the first blank line.
            while lines.next_if(|(_, next)| !next.trim().is_empty()).is_some() {}
        }
    }

    if blocks.is_empty() {
        return Err(parse_error(
            text.lines().count().max(1),
            "",
            "`world seed=...` as the first command",
        ));
    }

    Ok(Script {
        blocks,
        trailing_text: comments,
    })
}

pub(super) fn parse_error(line: usize, word: &str, expected: impl Into<String>) -> ScenarioError {
    ScenarioError {
        line,
        word: word.to_owned(),
        expected: expected.into(),
    }
}

/// Passes each `key=value` to `set`, and returns the keys.
fn parse_keys<'a>(
    at: usize,
    words: &[&'a str],
    mut set: impl FnMut(&str, &str) -> Result<(), String>,
) -> Result<BTreeSet<&'a str>, ScenarioError> {
    let mut keys = BTreeSet::new();
    for word in words {
        let (key, value) = word
            .split_once('=')
            .ok_or_else(|| parse_error(at, word, "key=value"))?;
        if !keys.insert(key) {
            return Err(parse_error(at, word, "each key only once"));
        }
        set(key, value).map_err(|expected| parse_error(at, word, expected))?;
    }

    Ok(keys)
}

fn check_replication(at: usize, topic: &TopicSettings, brokers: u16) -> Result<(), ScenarioError> {
    if topic.replication <= brokers {
        return Ok(());
    }

    let word = format!("replication={}", topic.replication);
    let expected = format!("at most as many replicas as brokers ({brokers})");
    Err(parse_error(at, &word, expected))
}

/// Parses the name and the keys of a topic. A key that is missing gets its value from the `world`
/// command.
fn parse_topic(
    at: usize,
    verb: &str,
    words: &[&str],
    world: &WorldSettings,
) -> Result<TopicSettings, ScenarioError> {
    let (name, keys) = words.split_first().unwrap_or((&"", &[]));
    if name.parse::<TopicName>().is_err() {
        let expected = format!("the name of a topic, as in `{verb} orders partitions=12`");
        return Err(parse_error(at, name, expected));
    }

    let mut topic = TopicSettings {
        name: (*name).to_owned(),
        ..world.default_topic.clone()
    };
    parse_keys(at, keys, |key, value| topic.set(key, value))?;
    check_replication(at, &topic, world.brokers)?;
    Ok(topic)
}

/// Adds a named topic, unless the world would become too large.
fn add_topic(
    at: usize,
    world: &mut WorldSettings,
    topic: TopicSettings,
) -> Result<(), ScenarioError> {
    if world.named_topics.len() >= TOPICS_MAX {
        let expected = format!("at most {TOPICS_MAX} topics");
        return Err(parse_error(at, &topic.name, expected));
    }

    let earlier: u32 = world
        .named_topics
        .iter()
        .map(|known| known.partitions * known.count)
        .sum();
    if topic.partitions.saturating_mul(topic.count) > PARTITIONS_MAX - earlier {
        let word = format!("partitions={}", topic.partitions);
        let expected = format!("at most {PARTITIONS_MAX} partitions in all topics together");
        return Err(parse_error(at, &word, expected));
    }

    world.named_topics.push(topic);
    Ok(())
}

/// Returns the `key=value` with this key, or an empty string if there is none.
fn word_with_key<'a>(words: &[&'a str], key: &str) -> &'a str {
    let found = words
        .iter()
        .find(|word| word.split('=').next() == Some(key));
    found.copied().unwrap_or_default()
}

impl CommandParser {
    /// Returns a parser for the commands of a world that already exists.
    pub fn for_world(setting: &WorldSettings) -> Self {
        Self {
            settings: Some(setting.clone()),
            now: None,
            has_begun: true,
        }
    }

    /// Parses the command in line `at`. For a `topic` line, returns the `world` command again, with
    /// this topic added.
    pub fn read(&mut self, at: usize, line: &str) -> Result<Command, ScenarioError> {
        let mut words = line.split_whitespace();
        let verb = words.next().unwrap_or_default();
        let rest: Vec<&str> = words.collect();
        let first = self.settings.is_none();
        if first != (verb == "world") {
            let expected = if first {
                "`world seed=...` as the first command"
            } else {
                "only one `world` command"
            };
            return Err(parse_error(at, verb, expected));
        }

        let command = match verb {
            "world" => self.world(at, &rest)?,
            "topic" => self.topic_line(at, &rest)?,
            "create-topic" => self.create_topic(at, &rest)?,
            "traffic" => self.traffic(at, &rest)?,
            "run" | "until" => self.time(at, verb, &rest)?,
            "crash"
            | "restart"
            | "suspend"
            | "continue"
            | "cut"
            | "join"
            | "pause-file"
            | "no-pause-file"
            | "unreadable-pause-file" => parse_node_action(at, verb, &rest)?,
            "disk" | "slow" | "clock" => parse_node_setting(at, verb, &rest)?,
            "link" => parse_link(at, &rest)?,
            "approve" | "reject" | "pause" | "resume" | "undo" | "maintenance"
            | "end-maintenance" | "change" => parse_operator_action(self, at, verb, &rest)?,
            "reassign" | "elect" | "delete-topic" | "throttle" | "min-isr" | "unregister" => {
                self.external_change(at, verb, &rest)?
            }
            "expect" => self.expectation(at, &rest)?,
            "must" => {
                self.now = None;
                match rest.as_slice() {
                    ["converge", "within", span] => Command::Converge(parse_duration(at, span)?),
                    other => {
                        let word = first_mismatch(other, &["converge within SPAN"]);
                        return Err(parse_error(at, word, "`must converge within SPAN`"));
                    }
                }
            }
            "ask" => {
                // The ID behind a name such as `inc-A` is only known during the run. Any ID will do
                // to check the syntax of the question.
                let words: Vec<&str> = rest
                    .iter()
                    .map(|word| {
                        if is_incident_letter(word) {
                            "inc-1"
                        } else {
                            word
                        }
                    })
                    .collect();
                if parse_question(&words).is_none() {
                    return Err(parse_error(at, verb, "`ask status`, for example"));
                }
                Command::Ask(rest.join(" "))
            }
            "heal" => Command::Heal(self.fault(at, &rest.join(" "))?),
            _ => Command::Inflict(self.fault(at, line.trim())?),
        };

        self.has_begun |= !matches!(command, Command::World(_));
        Ok(command)
    }

    fn world(&mut self, at: usize, rest: &[&str]) -> Result<Command, ScenarioError> {
        let mut setting = WorldSettings::default();
        let keys = parse_keys(at, rest, |key, value| setting.set(key, value))?;
        if !keys.contains("replication") {
            setting.default_topic.replication =
                setting.default_topic.replication.min(setting.brokers);
        }
        check_replication(at, &setting.default_topic, setting.brokers)?;

        if setting.racks.len() > usize::from(setting.brokers) {
            let expected = format!(
                "at most one rack for each of the {} brokers, or brokers={}",
                setting.brokers,
                setting.racks.len()
            );
            return Err(parse_error(at, word_with_key(rest, "racks"), expected));
        }

        setting
            .check_elr(&keys)
            .map_err(|expected| parse_error(at, "elr=on", expected))?;
        setting
            .check_controllers()
            .map_err(|expected| parse_error(at, "combined=on", expected))?;
        self.settings = Some(setting.clone());
        if let Some(leader) = setting.leader {
            self.broker(at, &leader.to_string())?;
        }

        self.now = Some(Duration::ZERO);
        Ok(Command::World(Box::new(setting)))
    }

    fn topic_line(&mut self, at: usize, rest: &[&str]) -> Result<Command, ScenarioError> {
        let (Some(world), false) = (&mut self.settings, self.has_begun) else {
            let expected = "all `topic` lines right after `world`, before the other commands";
            return Err(parse_error(at, "topic", expected));
        };

        let topic = parse_topic(at, "topic", rest, world)?;
        if world
            .named_topics
            .iter()
            .any(|known| known.name == topic.name)
        {
            return Err(parse_error(at, &topic.name, "each topic only once"));
        }

        add_topic(at, world, topic)?;
        Ok(Command::World(Box::new(world.clone())))
    }

    fn create_topic(&mut self, at: usize, rest: &[&str]) -> Result<Command, ScenarioError> {
        let Some(world) = &mut self.settings else {
            return Err(parse_error(at, "create-topic", "`world` first"));
        };

        let topic = parse_topic(at, "create-topic", rest, world)?;

        // From here on, commands name partitions with their topic, as after `topic` lines.
        world.named_topics = world.topics().to_vec();
        world.named_topics.retain(|known| known.name != topic.name);
        add_topic(at, world, topic.clone())?;

        Ok(Command::ExternalChange(ExternalChange::Create(topic)))
    }

    fn traffic(&self, at: usize, rest: &[&str]) -> Result<Command, ScenarioError> {
        let (topic, words) = match rest {
            [name, words @ ..] if !words.is_empty() && !name.contains('=') => {
                (Some(self.topic(at, Some(name), name)?), words)
            }
            words => (None, words),
        };

        let mut traffic = Traffic::default();
        if words == ["stop"] {
            return Ok(Command::Traffic(topic, traffic));
        }

        let expected = "`stop`, or a rate such as writes=100 or writes-one=1000";
        if let Some(word) = words.iter().find(|word| !word.contains('=')) {
            return Err(parse_error(at, word, expected));
        }
        parse_keys(at, words, |key, value| {
            set_traffic_key(&mut traffic, key, value)
        })?;
        if traffic.rate == WriteRate::default() {
            return Err(parse_error(at, words.first().unwrap_or(&""), expected));
        }

        Ok(Command::Traffic(topic, traffic))
    }

    fn time(&mut self, at: usize, verb: &str, rest: &[&str]) -> Result<Command, ScenarioError> {
        let [word] = rest else {
            return Err(parse_error(
                at,
                rest.get(1).unwrap_or(&""),
                "one span such as 10s",
            ));
        };

        if let ("until", Ok(moment)) = (verb, word.parse()) {
            self.now = None;
            return Ok(Command::UntilNext(moment));
        }

        let span = parse_duration(at, word)?;
        if verb == "run" {
            self.now = self.now.map(|now| now.saturating_add(span));
            return Ok(Command::Run(span));
        }

        let Some(now) = self.now else {
            return Err(parse_error(
                at,
                word,
                "`run SPAN`, because the time is unknown after `must converge`, `until plan` and \
                 the like",
            ));
        };

        if span < now {
            return Err(parse_error(at, word, format!("{} or later", Span(now))));
        }

        self.now = Some(span);
        Ok(Command::Until(span))
    }

    fn fault(&self, at: usize, text: &str) -> Result<Fault, ScenarioError> {
        let text = self.with_brokers_for_racks(at, text)?;
        let fault: Fault = text.parse().map_err(|FaultParseError { word, expected }| {
            // Every unknown command is parsed as a fault.
            let commands =
                "a command (world, topic, run, until, crash, ..., expect, must) or a fault:";
            parse_error(at, &word, expected.replace("a fault:", commands))
        })?;
        if let FaultKind::ClientLimit(..) = fault.kind {
            let expected =
                "another fault, because only the real clusters of `tanist-lab` have this one";
            return Err(parse_error(at, "client-limit", expected));
        }

        if let (FaultKind::Lag(lag), Some(world)) = (fault.kind, &self.settings) {
            let lag_max = world.kafka_settings().replica_lag_max;
            if lag >= lag_max {
                let word = text.split_whitespace().next_back().unwrap_or_default();
                let expected = format!(
                    "less than replica.lag.time.max.ms ({}); for a follower that drops out of the \
                     ISR, use `fetch-freeze`",
                    Span(lag_max)
                );
                return Err(parse_error(at, word, expected));
            }
        }

        fault
            .targets
            .iter()
            .try_for_each(|target| self.exists(at, *target))?;
        Ok(fault)
    }

    /// Replaces each `rack:a` among the targets of a fault by the brokers of this rack.
    fn with_brokers_for_racks(&self, at: usize, fault: &str) -> Result<String, ScenarioError> {
        let mut words: Vec<String> = fault.split_whitespace().map(str::to_owned).collect();
        let (Some(world), Some(targets)) = (&self.settings, words.get_mut(1)) else {
            return Ok(fault.to_owned());
        };

        let mut replaced = Vec::new();
        for target in targets.split(',') {
            let Some(rack) = target.strip_prefix("rack:") else {
                replaced.push(target.to_owned());
                continue;
            };

            let racks = world.brokers_by_rack();
            let Some(brokers) = racks.get(rack) else {
                let known = if racks.is_empty() {
                    "it has none".to_owned()
                } else {
                    join_commas(racks.keys().map(|rack| format!("rack:{rack}")))
                };
                return Err(parse_error(
                    at,
                    target,
                    format!("a rack of this world: {known}"),
                ));
            };
            replaced.extend(brokers.iter().map(ToString::to_string));
        }

        *targets = replaced.join(",");
        Ok(words.join(" "))
    }

    fn exists(&self, at: usize, target: FaultTarget) -> Result<(), ScenarioError> {
        match target {
            FaultTarget::Broker(broker) => self.broker(at, &broker.to_string()).map(|_| ()),
            FaultTarget::Controller(id) => {
                let result = self
                    .settings
                    .as_ref()
                    .map_or(Ok(()), |setting| setting.check_controller(id));
                result.map_err(|expected| parse_error(at, &target.to_string(), expected))
            }
        }
    }

    fn broker(&self, at: usize, word: &str) -> Result<BrokerId, ScenarioError> {
        let last = self
            .settings
            .as_ref()
            .map_or(0, |setting| i32::from(setting.brokers));
        let broker = word
            .strip_prefix('b')
            .and_then(|digits| digits.parse().ok());
        broker
            .filter(|id| (1..=last).contains(id))
            .map(BrokerId)
            .ok_or_else(|| parse_error(at, word, format!("a broker of this world: b1 to b{last}")))
    }

    fn topics(&self) -> &[TopicSettings] {
        self.settings.as_ref().map_or(&[], WorldSettings::topics)
    }

    /// Parses the name of the topic in a command. `name` is `None` if the command names no topic.
    /// `next` is the word that stands where the name would be.
    pub(super) fn topic(
        &self,
        at: usize,
        name: Option<&str>,
        next: &str,
    ) -> Result<TopicChoice, ScenarioError> {
        let topics = self.topics();
        let choice = match name {
            None if topics.len() == 1 => Some(TopicChoice::Only),
            Some(name) if topics.iter().any(|topic| topic.name == name) => {
                name.parse().ok().map(TopicChoice::Named)
            }
            _ => None,
        };

        choice.ok_or_else(|| {
            let names = join_commas(topics.iter().map(|topic| &topic.name));
            parse_error(
                at,
                name.unwrap_or(next),
                format!("a topic of this world: {names}"),
            )
        })
    }

    fn partition(&self, at: usize, word: &str) -> Result<PartitionName, ScenarioError> {
        let has_names = self
            .settings
            .as_ref()
            .is_some_and(|world| !world.named_topics.is_empty());

        let mut ranges = Vec::new();
        for topic in self.topics() {
            let (choice, prefix) = if has_names {
                (
                    self.topic(at, Some(&topic.name), word)?,
                    format!("{}-", topic.name),
                )
            } else {
                (TopicChoice::Only, "p".to_owned())
            };

            let number = word
                .strip_prefix(&prefix)
                .and_then(|digits| digits.parse().ok());
            if let Some(number) = number.filter(|number| *number < topic.partitions) {
                return Ok(PartitionName {
                    topic: choice,
                    number,
                });
            }
            ranges.push(format!(
                "{prefix}0 to {prefix}{}",
                topic.partitions.saturating_sub(1)
            ));
        }

        let expected = format!("a partition of this world: {}", ranges.join(", "));
        Err(parse_error(at, word, expected))
    }

    fn external_change(
        &self,
        at: usize,
        verb: &str,
        rest: &[&str],
    ) -> Result<Command, ScenarioError> {
        Ok(Command::ExternalChange(match (verb, rest) {
            ("reassign", [partition, "to", brokers]) => {
                let list = brokers
                    .split(',')
                    .map(|word| self.broker(at, word))
                    .collect::<Result<Vec<_>, _>>()?;
                let different: BTreeSet<_> = list.iter().collect();
                if different.len() != list.len() {
                    return Err(parse_error(at, brokers, "each broker once"));
                }
                ExternalChange::Reassign(self.partition(at, partition)?, list)
            }
            ("elect", ["all"]) => ExternalChange::Elect(ElectionKind::Preferred),
            ("elect", ["all", "unclean"]) => ExternalChange::Elect(ElectionKind::Unclean),
            ("delete-topic", [] | [_]) => {
                ExternalChange::Delete(self.topic(at, rest.first().copied(), "")?)
            }
            ("throttle", ["none"]) => ExternalChange::Throttle(None),
            ("throttle", [word]) => {
                let rate = word.parse().map_err(|_not| {
                    parse_error(at, word, "bytes a second, such as 100000, or `none`")
                })?;
                ExternalChange::Throttle(Some(rate))
            }
            ("unregister", [broker]) => ExternalChange::Unregister(self.broker(at, broker)?),
            ("min-isr", [name @ .., word]) if name.len() <= 1 => {
                let least = word.parse().ok().filter(|least| (1..=9).contains(least));
                let least =
                    least.ok_or_else(|| parse_error(at, word, "in-sync replicas: 1 to 9"))?;
                ExternalChange::MinIsr(self.topic(at, name.first().copied(), word)?, least)
            }
            _ => {
                let form = match verb {
                    "reassign" => "PARTITION to BROKERS",
                    "elect" => "all",
                    "throttle" => "RATE",
                    "min-isr" => "TOPIC LEAST",
                    "unregister" => "BROKER",
                    _ => "TOPIC",
                };
                let expected = "`reassign p3 to b1,b2`, `elect all`, `elect all unclean`, \
                    `throttle 100000`, `min-isr 1`, `unregister b1` or `delete-topic`";
                return Err(parse_error(at, first_mismatch(rest, &[form]), expected));
            }
        }))
    }

    fn expectation(&self, at: usize, rest: &[&str]) -> Result<Command, ScenarioError> {
        Ok(Command::Expect(match rest {
            [broker, "leads", "nothing"] => Expectation::LeadsNothing(self.broker(at, broker)?),
            [partition, "led", "by", broker] => {
                Expectation::LedBy(self.partition(at, partition)?, self.broker(at, broker)?)
            }
            [partition, "blocked"] => Expectation::Blocked(self.partition(at, partition)?),
            ["all", "serve"] => Expectation::AllServe,
            ["busy", "serve"] => Expectation::BusyServe,
            ["nothing", "lost"] => Expectation::NothingLost,
            ["nothing", "sent"] => Expectation::NothingSent,
            ["never", "worse"] => Expectation::NeverWorse,
            ["a", "trio", "leader"] => Expectation::HasTrioLeader,
            ["a", "page"] => Expectation::AlertLevel(Some(AlertLevel::Page)),
            ["a", "ticket"] => Expectation::AlertLevel(Some(AlertLevel::Ticket)),
            ["only", "information"] => Expectation::AlertLevel(Some(AlertLevel::Information)),
            ["no", "alert"] => Expectation::AlertLevel(None),
            ["no", "incident"] => Expectation::NoIncident,
            ["answer", "says", text @ ..] => Expectation::AnswerSays(parse_quoted(at, text)?),
            ["answer", "lacks", text @ ..] => Expectation::AnswerLacks(parse_quoted(at, text)?),
            [count, "alert" | "alerts"] => Expectation::AlertCount(
                count
                    .parse()
                    .map_err(|_| parse_error(at, count, "a number of alerts"))?,
            ),
            ["violation", number] => Expectation::Violation(parse_invariant(at, number)?),
            other => {
                let forms: Vec<String> = EXPECTATIONS
                    .iter()
                    .map(|form| format!("`{form}`"))
                    .collect();
                let word = match other {
                    [partition, after @ ..] if self.partition(at, partition).is_ok() => {
                        first_mismatch(after, &["led by b2", "blocked"])
                    }
                    _ => first_mismatch(other, &EXPECTATIONS),
                };
                return Err(parse_error(at, word, forms.join(", ")));
            }
        }))
    }
}
