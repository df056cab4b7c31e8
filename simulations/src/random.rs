//! Random simulations: a cluster, faults and operator actions from one seed, then a quiet phase in
//! which every incident must end.
//!
//! A run is a list of episodes, and each one is a pair of scenario commands. If a run fails,
//! episodes are removed as long as it still fails. The rest becomes a scenario file.

mod changes;
mod cluster;
mod episodes;
mod in_use;
mod lost_disk;
mod rare_settings;
mod second_faults;
mod shrink;

use std::collections::BTreeMap;
use std::time::Duration;

use tanist_failover::policy::Mode;
use tanist_model::audit::record::Body;
use tanist_model::basics::ids::NodeId;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::decision::DecidedAction;
use tanist_model::failover::outcome::OutcomeStatus;

use super::checks::{DetectionStats, RatedFailures, Violation};
use super::injected_bug::InjectedBug;
use super::kafka::spec::Version;
use super::outage_meter::OutageSummary;
use super::scenario::{
    Command, ExternalChange, OperatorAction, Player, Span, TopicSettings, WorldSettings, text_of,
};
use super::sim_rng::SimRng;
use super::trace_hash::TraceHash;
use super::world::{Statistics, TimelineEvent};
use cluster::Cluster;
pub use episodes::Episode;
use rare_settings::RareSettings;
pub use shrink::{ShrunkRun, shrink};

/// The inputs of a random simulation. The same values give the same run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RandomWorld {
    pub seed: u64,
    /// How long faults occur.
    pub span: Duration,
    pub bug: InjectedBug,
}

/// The result of a random simulation, with counts of what has happened in it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RandomRun {
    pub violation: Option<Violation>,
    pub rated_failures: RatedFailures,
    pub span: Duration,
    pub trace: TraceHash,
    pub statistics: Statistics,
    pub faults: BTreeMap<String, u64>,
    pub records: BTreeMap<String, u64>,
    pub detection: DetectionStats,
    /// `None` if the world has not started.
    pub outages: Option<OutageSummary>,
    pub check_counts: BTreeMap<&'static str, u64>,
}

/// Time without faults at the beginning, and the time limit for all incidents to end.
const SETTLE_TIME: Duration = Duration::from_secs(30);
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(1800);

/// A controlled shutdown ends after this time at the latest.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// Restarted controllers have elected an active one after this time.
const CONTROLLER_ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// An empty Tanist node votes after this time, even if the others must elect a trio leader first.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

impl RandomWorld {
    fn cluster(&self) -> Cluster {
        Cluster::draw(self.seed)
    }

    /// Draws the cluster, the Kafka version and the other settings from the seed.
    pub fn settings(&self) -> WorldSettings {
        let mut rng = SimRng::for_purpose(self.seed, "setting");
        let versions = [Version::V4_4, Version::V4_3, Version::V4_1, Version::V3_9];
        let usual = WorldSettings::default();
        let cluster = self.cluster();
        let rare = RareSettings::draw(self);
        let version = rng.choose(&versions).copied().unwrap_or(Version::V4_3);
        WorldSettings {
            seed: self.seed,
            brokers: cluster.brokers,
            racks: cluster.racks,
            default_topic: TopicSettings {
                replication: cluster.brokers.min(usual.default_topic.replication),
                ..TopicSettings::default()
            },
            named_topics: cluster.topics,
            version: if rare.is_untested && version == Version::V4_4 {
                Version::Next
            } else {
                version
            },
            fast_failover: rare.fast_failover,
            tuned: rng.true_with_permille(300),
            recommended: SimRng::for_purpose(self.seed, "recommended timeouts")
                .true_with_permille(500),
            // Short enough to see failbacks in a run of ten minutes.
            failback_after: Duration::from_secs(60),
            combined: rare.combined,
            elr: if version == Version::V3_9 {
                usual.elr
            } else {
                rare.elr
            },
            operator_interval: rare.operator_interval,
            consumers: SimRng::for_purpose(self.seed, "whether anybody reads")
                .true_with_permille(250),
            isolates: SimRng::for_purpose(self.seed, "isolation").true_with_permille(400),
            rules: SimRng::for_purpose(self.seed, "house rules").true_with_permille(200),
            // With an injected bug, each failed check ends the run, so that any check can report
            // the bug.
            counts_rates: self.bug == InjectedBug::None,
            thresholds: in_use::draw_thresholds(self.seed),
            bug: self.bug,
            reviewer: super::reviewer::SimulatedReviewer::Random,
            mode: match self.bug {
                InjectedBug::ObserveModeActs => Mode::Observe,
                InjectedBug::SkipsApproval => Mode::Approve,
                _ => rare.mode,
            },
            ..usual
        }
    }

    /// Draws the faults and operator actions from the seed.
    pub fn episodes(&self) -> Vec<Episode> {
        let mut episodes = episodes::draw_episodes(self);
        let second_faults = second_faults::draw(self);
        episodes.retain(|known| {
            !second_faults
                .iter()
                .any(|episode| known.conflicts_with(episode))
        });
        episodes.extend(second_faults);
        episodes
    }

    /// Runs the world with these episodes, which may be a subset of [`Self::episodes`].
    pub fn play(&self, episodes: &[Episode]) -> RandomRun {
        self.play_with_progress(episodes, &mut |_| {})
    }

    /// Plays these episodes. Calls `on_progress` after each command with the simulated time.
    pub fn play_with_progress(
        &self,
        episodes: &[Episode],
        on_progress: &mut dyn FnMut(Duration),
    ) -> RandomRun {
        let commands = self.commands(episodes);
        let mut player = Player::with_measurement();
        let mut run = RandomRun::default();
        for command in commands {
            if let Command::Inflict(_) | Command::Node(..) | Command::Link(..) = &command {
                let kind = command
                    .to_string()
                    .split(' ')
                    .next()
                    .unwrap_or_default()
                    .to_owned();
                count(&mut run.faults, kind);
            }

            let timeline = player.run(&command);
            if matches!(command, Command::Converge(_)) {
                player.check_gains();
            }
            timeline
                .iter()
                .for_each(|(_, event)| count_record(&mut run.records, event));
            if player.violation().is_some() {
                break;
            }
            if let Some(world) = player.world() {
                on_progress(world.now().since(Timestamp(0)));
            }
        }

        if let Some(world) = player.world() {
            run.span = world.now().since(Timestamp(0));
            run.trace = world.trace();
            run.statistics = world.statistics();
            run.detection = world.detection_stats();
            run.rated_failures = world.enforcement.rated_failures();
            run.outages = world.outage_summary();
            run.check_counts.clone_from(world.check_counts());
        }

        run.violation = player.violation().cloned();
        run
    }

    /// Returns all commands of a run, from `world` to the end of all incidents. In some
    /// worlds, a lost disk and a recovery follow.
    pub fn commands(&self, episodes: &[Episode]) -> Vec<Command> {
        let mut timed_commands: Vec<(Duration, u8, Command)> = Vec::new();
        for episode in episodes {
            timed_commands.push((episode.at, 1, episode.begin.clone()));
            if let Some((duration, ends)) = &episode.end {
                timed_commands.extend(
                    ends.iter()
                        .map(|end| (episode.at.saturating_add(*duration), 0, end.clone())),
                );
            }
        }

        timed_commands.sort_by_key(|timed| (timed.0, timed.1));
        let mut commands = vec![
            Command::World(Box::new(self.settings())),
            Command::Run(SETTLE_TIME),
        ];
        let mut now = Duration::ZERO;
        for (at, _, command) in timed_commands {
            if now < at {
                commands.push(Command::Run(at.saturating_sub(now)));
                now = at;
            }
            commands.push(command);
        }

        // If another broker's disk is slow, a shutdown may end after the command that starts the
        // broker again. Repeat that command.
        let restarts: Vec<Command> = episodes
            .iter()
            .filter_map(Episode::restart_after_shutdown)
            .collect();
        if !restarts.is_empty() {
            commands.push(Command::Run(SHUTDOWN_TIMEOUT));
            commands.extend(restarts);
        }

        // A request to a stopped controller is lost, so reset the settings once a controller is
        // active.
        let resets = Self::reset_commands(episodes);
        if !resets.is_empty() {
            commands.push(Command::Run(CONTROLLER_ELECTION_TIMEOUT));
            commands.extend(resets);
        }

        // A node that has lost its disk is healed only when it votes again, so wait for that before
        // the final node fault. Otherwise one voter would be left, which must not lead.
        let final_node_fault = RareSettings::draw(self).final_node_fault;
        if final_node_fault.is_some() && episodes.iter().any(Episode::loses_node_disk) {
            commands.push(Command::Run(JOIN_TIMEOUT));
        }

        // A request to a dead node is lost, so ask all nodes to end a pause and each maintenance.
        let mut endings = vec![OperatorAction::Resume];
        for episode in episodes {
            if let Command::Operator {
                action: OperatorAction::BeginMaintenance(broker, _),
                ..
            } = episode.begin
            {
                endings.push(OperatorAction::EndMaintenance(broker));
            }
        }
        for action in endings {
            commands.extend([1, 2, 3].map(|via| Command::Operator {
                by: "bob".to_owned(),
                via: NodeId(via),
                action: action.clone(),
            }));
        }

        commands.extend(final_node_fault.map(|(node, how)| Command::Node(node, how)));
        commands.push(Command::Converge(CONVERGE_TIMEOUT));

        commands.extend(lost_disk::draw(self));
        commands
    }

    /// Returns the commands that reset what operators have changed.
    fn reset_commands(episodes: &[Episode]) -> Vec<Command> {
        let mut resets = Vec::new();
        for episode in episodes {
            let needs_reset = match &episode.begin {
                Command::ExternalChange(ExternalChange::Throttle(_)) => true,
                Command::ExternalChange(ExternalChange::MinIsr(topic, _)) => {
                    let deletion = Command::ExternalChange(ExternalChange::Delete(topic.clone()));
                    episodes.iter().all(|other| other.begin != deletion)
                }
                _ => false,
            };

            if needs_reset && let Some((_, ends)) = &episode.end {
                resets.extend(ends.iter().cloned());
            }
        }

        resets
    }

    /// Returns a failing run as a scenario file without output.
    pub fn failing_scenario(&self, episodes: &[Episode], violation: &Violation) -> String {
        let title = format!(
            "Found with seed {} after {}: {violation}",
            self.seed,
            Span(self.span)
        );

        // In a scenario, each failed check normally ends the run. If one of the `RATED_CHECKS` has
        // failed before this violation, let the scenario go on after it too.
        let mut commands = self.commands(episodes);
        if let Some(Command::World(settings)) = commands.first_mut() {
            settings.counts_rates = !self.play(episodes).rated_failures.is_empty();
        }
        text_of(&title, &commands)
    }

    /// Returns the whole run as a scenario file without output.
    pub fn full_scenario(&self) -> String {
        text_of(
            &format!("All faults of seed {} in {}", self.seed, Span(self.span)),
            &self.commands(&self.episodes()),
        )
    }
}

fn count(sums: &mut BTreeMap<String, u64>, kind: String) {
    let sum = sums.entry(kind).or_default();
    *sum = sum.saturating_add(1);
}

fn count_record(sums: &mut BTreeMap<String, u64>, event: &TimelineEvent) {
    let TimelineEvent::RecordCommitted(_, record) = event else {
        return;
    };

    match &record.body {
        Body::IncidentOpened(finding)
        | Body::FailedAgain(finding)
        | Body::IncidentReclassified { to: finding, .. } => {
            count(sums, format!("finding {}", finding.kind));
        }
        Body::Decided(decision) if matches!(decision.verdict, DecidedAction::Act { .. }) => {
            let plan = decision.plan.as_ref();
            let actions = plan
                .into_iter()
                .flat_map(|plan| plan.steps.iter())
                .map(|step| step.action.name());
            for action in actions {
                count(sums, format!("act {action}"));
            }
        }
        Body::Outcome(outcome) => {
            let end = match outcome.status {
                OutcomeStatus::Done => "done",
                OutcomeStatus::Partial => "partly",
                OutcomeStatus::NotDone => "not done",
                OutcomeStatus::Unknown => "unknown",
            };
            count(sums, format!("outcome {end}"));
        }
        Body::IncidentClosed { resolution: how } => count(sums, format!("closed {how:?}")),
        Body::Alert { .. } => count(sums, "alert".to_owned()),
        _ => {}
    }
}
