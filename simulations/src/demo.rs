//! `tanist demo` without clock, terminal and browser: the caller advances the time and passes on
//! what a person does.

mod example;
mod race;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_controller::Now;
use tanist_failover::policy::{Mode, Policy};
use tanist_kafka_operations::ElectionKind;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::audit::record::AuditRecord;
use tanist_model::basics::ids::{BrokerId, NodeId, RecordIndex};
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::review::Review;
use tanist_model::operator::request::OperatorRequest;
use tanist_model::settings::changeable::ChangedSettings;
use tanist_monitor::SharedMonitor;

use super::kafka::fault::{Fault, FaultTarget};
use super::kafka::protocol::Acks;
use super::kafka::spec::{Traffic, WriteRate};
use super::net::Cut;
use super::reviewer::{OpenReview, SimulatedReviewer};
use super::scenario::{
    Command, CommandParser, ExternalChange, NodeAction, PartitionName, Player, ScenarioError,
    TopicSettings, WorldSettings,
};
use super::world::World;
use example::Example;
pub use race::{Race, TimeSource, WritePause};
pub use view::{DemoBroker, DemoCluster, DemoView, NodeState, PartitionState};

/// The commands of the demo.
pub const HELP: &str = "\
kill b1           kill a broker (also: k101 to k103, the Kafka controllers)
hang b1           make a broker hang
terminate b1      shut a broker down in a controlled way
heal b1           end all faults of a broker (also: heal all)
crash n1          kill a Tanist node; restart n1 starts it again
cut n1            disconnect a Tanist node from the other two; join n1 connects it again
pause, resume     stop and allow automatic changes
approve, reject   decide about the newest plan that waits for approval
status            show the state of all brokers
help, q           show this help; end the demo
simulations/README.md lists more faults, such as client-cut b1 from tanist2";

/// How long brokers and Tanist need to notice that a broker has started, or that leaders have
/// changed.
const SETTLES_WITHIN: Duration = Duration::from_secs(2);

/// The Tanist nodes.
pub const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Two simulated clusters, and the faults that a person has injected into both. Tanist helps only
/// the first one.
pub struct Demo {
    player: Player,
    /// A second, identical cluster, in which Tanist only observes.
    alone: Player,
    race: Option<Race>,
    race_began_wall_ms: u64,
    example: Option<Example>,
    /// The last finished measurement, by the name of the fault.
    results: BTreeMap<&'static str, [WritePause; 2]>,
    /// The Tanist nodes that are cut off from the others.
    isolated: BTreeSet<NodeId>,
    interpreter: CommandParser,
    settings: WorldSettings,
    active_faults: Vec<Fault>,
    lines_read: usize,
}

/// The answer to a typed line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DemoReply {
    /// What happened.
    Lines(Vec<String>),
    /// Why the line is not a valid command.
    Invalid(String),
    /// The person ends the demo.
    Quit,
}

impl DemoReply {
    fn into_lines(self) -> Vec<String> {
        match self {
            Self::Lines(lines) => lines,
            Self::Invalid(why) => vec![why],
            Self::Quit => Vec::new(),
        }
    }
}

impl Demo {
    /// Starts a cluster with four brokers. Short waits let people watch the failback. Wall clocks
    /// show `wall_ms` at the start. With a reviewer, there are also house rules. Each partition
    /// gets a few records with `acks=all`, and `acks_one_per_s` with `acks=1`.
    pub fn new(
        seed: u64,
        wall_ms: u64,
        partitions: u32,
        acks_one_per_s: u32,
        reviewer: SimulatedReviewer,
    ) -> Self {
        let setting = WorldSettings {
            seed,
            brokers: 4,
            default_topic: TopicSettings {
                partitions,
                traffic: Traffic {
                    rate: WriteRate {
                        acks_all_per_s: 20,
                        acks_one_per_s,
                    },
                    ..Traffic::default()
                },
                ..TopicSettings::default()
            },
            failback_after: Duration::from_secs(20),
            cool_down: Duration::from_secs(10),
            reviewer,
            rules: reviewer != SimulatedReviewer::Off,
            ..WorldSettings::default()
        };

        let start = |setting: WorldSettings| {
            let mut player = Player::default();
            let _ = player.play(&Command::World(Box::new(setting)));
            if let Some(world) = player.world_mut() {
                world.set_wall_clocks(wall_ms);
            }
            player
        };
        Self {
            player: start(setting.clone()),
            alone: start(WorldSettings {
                mode: Mode::Observe,
                reviewer: SimulatedReviewer::Off,
                ..setting.clone()
            }),
            race: None,
            race_began_wall_ms: 0,
            example: None,
            results: BTreeMap::new(),
            isolated: BTreeSet::new(),
            interpreter: CommandParser::for_world(&setting),
            settings: setting,
            active_faults: Vec::new(),
            lines_read: 0,
        }
    }

    /// Advances the time and returns what happened.
    pub fn advance(&mut self, span: Duration) -> Vec<String> {
        // Only the first cluster is described in the terminal.
        let _ = self.alone.advance(span);
        let known = self.player.records().len();
        let mut lines = self.player.advance(span);
        if self.player.records().len() > known {
            let cost = self
                .summary_of_fault()
                .and_then(|summary| summary.report.cost);
            if let Some(race) = &mut self.race {
                race.cost = cost;
            }
        }

        if let (Some(race), Some(with), Some(alone)) =
            (&mut self.race, self.player.world(), self.alone.world())
        {
            race.measure([with, alone]);
            race.record(&mut self.results);
        }
        lines.extend(self.continue_example(span));
        lines
    }

    /// Returns the violated invariant, if there is one.
    pub fn violation(&self) -> Option<String> {
        self.player.violation().map(ToString::to_string)
    }

    /// Returns what Tanist may do.
    pub fn mode(&self) -> Mode {
        self.settings.mode
    }

    /// Changes the default policy to that of the demo.
    pub fn adapt(&self, policy: &mut Policy) {
        policy.mode = self.settings.mode;
        policy.act.failback_after = self.settings.failback_after;
        policy.limits.cool_down_max = self.settings.cool_down;
        policy.llm.rules = self.settings.house_rules();
    }

    /// Returns and removes the questions for a real language model.
    pub fn take_open_reviews(&mut self) -> Vec<OpenReview> {
        self.player
            .world_mut()
            .map(World::take_open_reviews)
            .unwrap_or_default()
    }

    /// Passes a real model's answer to the node that has asked.
    pub fn answer_review(&mut self, question: &OpenReview, review: Review) {
        if let Some(world) = self.player.world_mut() {
            world.answer_review(question, review, Duration::ZERO);
        }
    }

    /// Returns what a node knows about the Kafka cluster.
    pub fn monitor(&self, node: NodeId) -> SharedMonitor {
        self.player
            .world()
            .and_then(|world| world.monitor(node))
            .unwrap_or_default()
    }

    /// Returns the settings of Tanist that people have changed, as a node knows them.
    pub fn changed_settings(&self, node: NodeId) -> Option<&ChangedSettings> {
        Some(&self.player.world()?.state_of(node)?.settings)
    }

    /// Returns the time of a node's own clocks.
    pub fn time_of(&self, node: NodeId) -> Now {
        let time = self.player.world().and_then(|world| world.time_of(node));
        time.unwrap_or(Now {
            at: Timestamp(0),
            wall_ms: 0,
        })
    }

    /// Passes a request to the controller of a node. Returns a ticket for [`Self::take_answer`], or
    /// `None` if the node does not run.
    pub fn request(&mut self, node: NodeId, request: OperatorRequest) -> Option<u64> {
        let world = self
            .player
            .world_mut()
            .filter(|world| world.has_process(node))?;
        Some(world.pass_request(node, request))
    }

    /// Returns and removes the answer to a request, if there is one.
    pub fn take_answer(&mut self, ticket: u64) -> Option<OperatorResponse> {
        self.player.world_mut()?.take_answer(ticket)
    }

    /// Returns the committed audit records after this one, oldest first.
    pub fn records_after(&self, last: RecordIndex) -> impl Iterator<Item = &AuditRecord> {
        let records = self.player.records();
        let first = records.partition_point(|(index, _)| *index <= last);
        records.iter().skip(first).map(|(_, record)| record)
    }

    /// Executes a typed line.
    pub fn execute(&mut self, line: &str) -> DemoReply {
        self.lines_read = self.lines_read.saturating_add(1);
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.as_slice() {
            [] => DemoReply::Lines(Vec::new()),
            ["q" | "quit" | "exit"] => DemoReply::Quit,
            ["help" | "?"] => DemoReply::Lines(HELP.lines().map(str::to_owned).collect()),
            ["status"] => DemoReply::Lines(self.status()),
            ["heal", what] => self.heal(what),
            [
                "world" | "topic" | "create-topic" | "traffic" | "run" | "until" | "expect"
                | "must",
                ..,
            ] => {
                DemoReply::Invalid("this command is only for scenario files; type help".to_owned())
            }
            [verb @ ("pause" | "resume" | "approve" | "reject")] => {
                let via = self.node_to_ask();
                self.play(&format!("{verb} by you via {via}"))
            }
            _ => self.play(line.trim()),
        }
    }

    fn play(&mut self, line: &str) -> DemoReply {
        let command = match self.interpreter.read(self.lines_read, line) {
            Ok(command) => command,
            Err(ScenarioError { word, expected, .. }) => {
                return DemoReply::Invalid(format!("{word:?}: expected {expected}; type help"));
            }
        };
        if let Command::Inflict(fault) = &command {
            if let Some(reply) = self.postpone(line) {
                return reply;
            }
            if self.active_faults.contains(fault) {
                return DemoReply::Invalid("this fault is already there".to_owned());
            }
            if self.active_faults.is_empty() {
                self.give_both_the_same_leaders();
            }
            self.begin_race(fault);
        }

        let failures_before = self.player.failures().len();
        let lines = self.play_in_both(&command);
        let done = self.player.failures().len() == failures_before;
        match command {
            Command::Inflict(fault) if done => self.active_faults.push(fault),
            Command::Heal(fault) if done => self.active_faults.retain(|active| *active != fault),
            Command::Node(node, NodeAction::Isolate(Cut::Yes)) => drop(self.isolated.insert(node)),
            Command::Node(node, NodeAction::Isolate(_)) => drop(self.isolated.remove(&node)),
            _ => {}
        }

        DemoReply::Lines(lines)
    }

    /// Faults of Kafka happen in both clusters. Everything else is only for Tanist.
    fn play_in_both(&mut self, command: &Command) -> Vec<String> {
        if matches!(command, Command::Inflict(_) | Command::Heal(_)) {
            let _ = self.alone.play(command);
        }
        self.player.play(command)
    }

    /// Gives the cluster without Tanist the same leaders as the cluster with Tanist, so that a
    /// fault hits the same partitions in both. The leaders can differ after an earlier fault,
    /// because Kafka alone returns the leadership only minutes later.
    fn give_both_the_same_leaders(&mut self) {
        let wanted = leaders_first(&self.player);
        let present = leaders_first(&self.alone);
        if wanted == present {
            return;
        }

        let mut commands = Vec::new();
        for (number, replicas) in (0..).zip(wanted) {
            commands.push(Command::ExternalChange(ExternalChange::Reassign(
                PartitionName::of_only_topic(number),
                replicas,
            )));
        }
        commands.extend([
            Command::Run(SETTLES_WITHIN),
            Command::ExternalChange(ExternalChange::Elect(ElectionKind::Preferred)),
            Command::Run(SETTLES_WITHIN),
        ]);

        for command in commands {
            // Only the first cluster is described in the terminal.
            let _ = self.alone.play(&command);
        }
    }

    /// Begins to measure how long both clusters refuse writes.
    fn begin_race(&mut self, fault: &Fault) {
        let broker = fault.targets.iter().find_map(|target| match target {
            FaultTarget::Broker(broker) => Some(*broker),
            FaultTarget::Controller(_) => None,
        });
        let began = self.time_of(self.node_to_ask()).wall_ms;
        if let (Some(broker), Some(with), Some(alone)) =
            (broker, self.player.world_mut(), self.alone.world_mut())
        {
            self.race = Some(Race::begin(
                fault,
                broker,
                !self.active_faults.is_empty(),
                [with, alone],
            ));
            self.race_began_wall_ms = began;
        }
    }

    /// Ends all faults of one broker or controller, or of all.
    fn heal(&mut self, what: &str) -> DemoReply {
        let meant = |fault: &&Fault| {
            what == "all"
                || fault
                    .targets
                    .iter()
                    .any(|target| target.to_string() == what)
        };
        let faults: Vec<Fault> = self.active_faults.iter().filter(meant).cloned().collect();
        if faults.is_empty() {
            let all: BTreeSet<&FaultTarget> = self
                .active_faults
                .iter()
                .flat_map(|fault| &fault.targets)
                .collect();
            let names: Vec<String> = all.into_iter().map(ToString::to_string).collect();
            let faulty = if names.is_empty() {
                "none".to_owned()
            } else {
                names.join(", ")
            };

            return DemoReply::Invalid(format!(
                "{what} has no fault (brokers and controllers with faults: {faulty})"
            ));
        }

        let mut lines = Vec::new();
        for fault in faults {
            lines.extend(self.play_in_both(&Command::Heal(fault.clone())));
            self.active_faults.retain(|active| *active != fault);
        }

        if let Some(race) = self
            .race
            .as_mut()
            .filter(|race| what == "all" || race.broker.to_string() == what)
        {
            race.end();
        }

        DemoReply::Lines(lines)
    }

    /// Returns the node that gets the requests of the person.
    fn node_to_ask(&self) -> NodeId {
        self.player
            .world()
            .and_then(super::world::World::leader)
            .unwrap_or(NodeId(1))
    }

    /// Describes the state of the cluster and of Tanist.
    pub fn status(&self) -> Vec<String> {
        let Some(world) = self.player.world() else {
            return Vec::new();
        };

        let truth = world.kafka().truth();
        let mut lines = Vec::new();
        for id in (1..=self.settings.brokers).map(|id| BrokerId(i32::from(id))) {
            let led = truth
                .partitions()
                .filter(|partition| truth.leader(*partition) == Some(id));
            let state = truth
                .registration(id)
                .map_or("not registered".to_owned(), |registration| {
                    registration.state.to_string()
                });
            let process = match (truth.has_process(id), truth.is_operational(id)) {
                (false, _) => "dead",
                (true, false) => "faulty",
                (true, true) => "ok",
            };

            lines.push(format!(
                "{id}: {process}, {state} in Kafka, partitions led: {}",
                led.count()
            ));
        }

        let serving = truth
            .partitions()
            .filter(|id| {
                truth.accepts_writes(*id, Acks::All, super::kafka::fault::Listener::Clients)
            })
            .count();
        lines.push(format!(
            "{serving} of {} partitions accept writes",
            self.settings.default_topic.partitions
        ));

        let leader = world.leader();
        lines.push(leader.map_or_else(
            || "Tanist has no trio leader".to_owned(),
            |leader| format!("The trio leader is {leader}"),
        ));
        if let Some(state) = leader.and_then(|leader| world.state_of(leader)) {
            for (id, incident) in &state.incidents {
                lines.push(format!(
                    "open incident {id}: {} {}",
                    state.cause_of(incident),
                    incident.broker
                ));
            }
            if state.operator_pause.is_some() {
                lines.push("Tanist is paused".to_owned());
            }
        }

        lines
    }

    /// Returns how many `acks=1` records were lost with Tanist, and how many with Kafka alone.
    pub fn lost_acks_one(&self) -> [u64; 2] {
        [&self.player, &self.alone].map(|player| {
            player
                .world()
                .map_or(0, |world| world.kafka().truth().lost_unreplicated())
        })
    }

    /// Says whether `acks=all` records were lost, and how often Tanist changed the cluster.
    pub fn summary(&self) -> String {
        let Some(world) = self.player.world() else {
            return String::new();
        };
        let changes = world.statistics().change_requests;
        let lost = world.kafka().truth().lost_ranges().len();
        let seconds = world.now().since(Timestamp(0)).as_secs();

        let lost = if lost > 0 {
            format!("ACKNOWLEDGED RECORDS WERE LOST in {lost} places")
        } else {
            "No acknowledged record was lost".to_owned()
        };
        format!("{lost}. Tanist sent {changes} changes to Kafka in {seconds} s.")
    }
}

/// Returns the replicas of each partition, beginning with its leader.
fn leaders_first(player: &Player) -> Vec<Vec<BrokerId>> {
    let Some(world) = player.world() else {
        return Vec::new();
    };
    let truth = world.kafka().truth();

    let mut lists = Vec::new();
    for id in truth.partitions() {
        let mut replicas = truth.replicas(id).unwrap_or_default().to_vec();
        replicas.sort_by_key(|broker| truth.leader(id) != Some(*broker));
        lists.push(replicas);
    }
    lists
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(reply: DemoReply) -> String {
        match reply {
            DemoReply::Lines(lines) => lines.join("\n"),
            DemoReply::Invalid(why) => panic!("{why}"),
            DemoReply::Quit => "ends".to_owned(),
        }
    }

    #[test]
    #[cfg_attr(not(feature = "soak"), ignore = "is slow")]
    fn killed_broker_gets_its_partitions_back() {
        let mut demo = Demo::new(1, 0, 6, 0, crate::reviewer::SimulatedReviewer::Off);
        demo.advance(Duration::from_secs(30));
        assert!(lines(demo.execute("kill b1")).contains("begins: kill b1"));
        let told = demo.advance(Duration::from_secs(5)).join("\n");
        assert!(
            told.contains("finding") && told.contains("outcome"),
            "{told}"
        );
        assert!(lines(demo.execute("status")).contains("b1: dead"));
        assert!(lines(demo.execute("heal b1")).contains("ends: kill b1"));
        let told = demo.advance(Duration::from_secs(120)).join("\n");
        assert!(told.contains("closed"), "{told}");
        assert_eq!(demo.violation(), None);
    }

    #[test]
    fn invalid_command_is_explained() {
        let mut demo = Demo::new(1, 0, 6, 0, crate::reviewer::SimulatedReviewer::Off);
        demo.advance(Duration::from_secs(5));
        for (line, why) in [
            ("kill b9", "b1 to b4"),
            ("dance", "a command"),
            ("crash n7", "n1, n2 or n3"),
            ("heal b2", "has no fault"),
            ("run 5s", "only for scenario files"),
        ] {
            let DemoReply::Invalid(said) = demo.execute(line) else {
                panic!("{line} was understood")
            };
            assert!(said.contains(why), "{line}: {said}");
        }

        assert_eq!(demo.execute("q"), DemoReply::Quit);
        assert_eq!(demo.execute("  "), DemoReply::Lines(Vec::new()));
        assert!(lines(demo.execute("restart n1")).contains("no: n1 runs already"));
    }

    #[test]
    fn pause_stops_automatic_changes() {
        let mut demo = Demo::new(1, 0, 6, 0, crate::reviewer::SimulatedReviewer::Off);
        demo.advance(Duration::from_secs(10));
        assert!(lines(demo.execute("pause")).contains("paused"));
        assert!(lines(demo.execute("status")).contains("Tanist is paused"));
        assert!(lines(demo.execute("resume")).contains("resumed"));
    }
}
