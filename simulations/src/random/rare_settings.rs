//! Rare settings of random simulations, such as combined mode, other modes of Tanist, or a node
//! that is missing at the end.
//!
//! They use their own stream of random numbers, so that the other choices for a seed stay the same.

use std::time::Duration;

use super::RandomWorld;
use crate::injected_bug::InjectedBug;
use crate::net::Cut;
use crate::scenario::NodeAction;
use crate::sim_rng::SimRng;
use tanist_failover::policy::Mode;
use tanist_model::basics::ids::NodeId;
use tanist_model::failover::fast_failover::FastFailover;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RareSettings {
    pub(super) combined: bool,
    pub(super) elr: bool,
    pub(super) mode: Mode,
    pub(super) fast_failover: FastFailover,
    /// Whether the newest release of Kafka is one that the project has not tested.
    pub(super) is_untested: bool,
    pub(super) operator_interval: Option<Duration>,
    /// A fault of one Tanist node at the end, after everything else has been healed. The other two
    /// nodes must end all incidents without it.
    pub(super) final_node_fault: Option<(NodeId, NodeAction)>,
}

/// How often each setting occurs, in permille. An operator who checks for work often is rare in
/// mode `auto`, where few plans need an approval.
const OPERATOR_IN_MODE_AUTO_PERMILLE: u64 = 100;
const COMBINED_PERMILLE: u64 = 100;
const NO_ELR_PERMILLE: u64 = 100;
/// How often an operator is on duty, among the worlds in which plans wait for one. Without an
/// operator, all approval requests expire.
const OPERATOR_PERMILLE: u64 = 750;

const NO_FAST_FAILOVER_PERMILLE: u64 = 40;
const UNTESTED_PERMILLE: u64 = 120;
const FINAL_NODE_FAULT_PERMILLE: u64 = 300;

/// How often an operator checks for work, in seconds. The upper end is excluded.
const OPERATOR_INTERVAL_S: (u64, u64) = (5, 60);

/// How often a person checks for tickets in a world in mode `auto` that has no other operator. If
/// the language model vetoes a failback, only a person can end the incident.
const TICKET_READ_AFTER: Duration = Duration::from_mins(5);

impl RareSettings {
    pub(super) fn draw(plan: &RandomWorld) -> Self {
        let mut rng = SimRng::for_purpose(plan.seed, "setting-2");
        let has_operator_in_auto = rng.true_with_permille(OPERATOR_IN_MODE_AUTO_PERMILLE);
        let combined = rng.true_with_permille(COMBINED_PERMILLE) && plan.cluster().brokers >= 3;
        let elr = !rng.true_with_permille(NO_ELR_PERMILLE);
        let mode = match rng.below(1000) {
            0..50 => Mode::Approve,
            50..100 => Mode::Observe,
            _ => Mode::Auto,
        };

        // A world with an injected bug runs in mode `auto`, because most bugs would not show in
        // other modes.
        let mode = if plan.bug == InjectedBug::None {
            mode
        } else {
            Mode::Auto
        };

        let pending = mode == Mode::Approve || (mode == Mode::Auto && has_operator_in_auto);
        let on_duty = rng.true_with_permille(OPERATOR_PERMILLE);
        let (least, most) = OPERATOR_INTERVAL_S;
        let every = least.saturating_add(rng.below(most.saturating_sub(least)));
        let operator_interval = (pending && on_duty).then_some(Duration::from_secs(every));
        let operator_interval =
            operator_interval.or((mode == Mode::Auto).then_some(TICKET_READ_AFTER));

        let final_node_fault = rng
            .true_with_permille(FINAL_NODE_FAULT_PERMILLE)
            .then(|| draw_final_node_fault(&mut rng));
        let is_off = rng.true_with_permille(NO_FAST_FAILOVER_PERMILLE);
        let fast_failover = if is_off {
            FastFailover::Never
        } else {
            FastFailover::Tested
        };

        let is_untested = rng.true_with_permille(UNTESTED_PERMILLE);
        Self {
            combined,
            elr,
            mode,
            fast_failover,
            is_untested,
            operator_interval,
            final_node_fault,
        }
    }
}

fn draw_final_node_fault(rng: &mut SimRng) -> (NodeId, NodeAction) {
    let node = NodeId(rng.below(3).saturating_add(1));
    let how = [
        NodeAction::Crash,
        NodeAction::Suspend,
        NodeAction::Isolate(Cut::Yes),
    ];
    (node, rng.choose(&how).copied().unwrap_or(NodeAction::Crash))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::{Command, WorldSettings, commands_of};

    fn setting(seed: u64) -> WorldSettings {
        let span = Duration::from_secs(600);
        let injected = InjectedBug::None;
        RandomWorld {
            seed,
            span,
            bug: injected,
        }
        .settings()
    }

    #[test]
    fn each_rare_setting_occurs_and_most_runs_have_none() {
        let all: Vec<WorldSettings> = (1..=400).map(setting).collect();
        let count = |is: fn(&WorldSettings) -> bool| all.iter().filter(|world| is(world)).count();
        let counts = [
            count(|world| world.combined),
            count(|world| !world.elr),
            count(|world| world.mode == Mode::Approve),
            count(|world| world.mode == Mode::Observe),
            count(|world| {
                world
                    .operator_interval
                    .is_some_and(|every| every < TICKET_READ_AFTER)
            }),
            count(|world| world.fast_failover == FastFailover::Never),
            count(|world| world.version == crate::kafka::spec::Version::Next),
        ];

        assert!(
            counts.iter().all(|drawn| (2..80).contains(drawn)),
            "{counts:?}"
        );
        assert!(
            count(|world| world.operator_interval == Some(TICKET_READ_AFTER)
                && world.mode == Mode::Auto
                && !world.combined)
                > 200
        );
    }

    #[test]
    fn settings_of_a_seed_can_be_parsed_from_its_scenario() {
        for seed in 1..=400 {
            let drawn = setting(seed);
            let read = commands_of(&format!("world {drawn}\n")).unwrap();
            assert_eq!(read, [Command::World(Box::new(drawn))]);
        }
    }

    #[test]
    fn combined_mode_needs_three_brokers() {
        let mut worlds = (1..=400).map(setting);
        assert!(worlds.all(|world| world.brokers >= 3 || !world.combined));
    }
}
