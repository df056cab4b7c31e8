//! Random faults and operator actions. Each is an episode with a start and usually an end.

use std::time::Duration;

use crate::disk::DiskFault;
use crate::kafka::fault::{AffectedListeners, Direction, Fault, FaultKind, FaultTarget, Listener};
use crate::kafka::protocol::ElectionKind;
use crate::net::{Cut, LinkFault};
use crate::scenario::{
    ChangeAction, Command, ExternalChange, NodeAction, OperatorAction, PartitionName, WorldSettings,
};
use crate::sim_rng::SimRng;
use tanist_controller::event::PauseFile;
use tanist_model::basics::ids::{BrokerId, IncidentId, NodeId};
use tanist_model::basics::time::truncate_to_ms;

use super::RandomWorld;
use super::changes::{DEMOTION, draw_changes};
use super::in_use::{draw_moving_traffic, draw_new_topics};

/// One fault or operator action, with the commands that begin and end it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Episode {
    /// Time since the end of the quiet phase at the beginning.
    pub at: Duration,
    pub begin: Command,
    /// When and how the episode ends. `None` if it has only a start.
    pub end: Option<(Duration, Vec<Command>)>,
}

const EPISODE_GAP: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(90));

/// Most episodes are short. Some last longer than Kafka's broker session.
const SHORT_EPISODE: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(6));
const LONG_EPISODE: (Duration, Duration) = (Duration::from_secs(6), Duration::from_secs(180));

const SHUTDOWN_TIME_MAX: Duration = Duration::from_secs(8);

const TOPIC_DELETE_PERMILLE: u64 = 40;

const SLOW_METADATA_PERMILLE: u64 = 250;
const METADATA_DELAY: (Duration, Duration) = (Duration::from_millis(300), Duration::from_secs(8));

const LATE_FAILOVER_PERMILLE: u64 = 400;

const LOST_HOST_PERMILLE: u64 = 300;

const LAGGING_FOLLOWER_PERMILLE: u64 = 400;

/// How late a lagging follower replicates. It is short enough for the follower to stay in the ISR,
/// even with tuned timeouts.
const FOLLOWER_LAG: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(4));

/// How long after a follower begins to lag a leader move is triggered. The move can come before or
/// after Tanist's regular reading of log end offsets has shown the lag.
const LAG_BEFORE_MOVE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(15));

/// How long the second fault lasts, during which a broker can hold a fast failover back. The range
/// includes Kafka's fence after 9 s, and the 60 s after which a broker stops trying to forward a
/// request.
const REQUEST_HELD_FOR: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(80));

/// Undo requests name one of the first incidents. Most simulations have had this many by half-time.
const UNDO_INCIDENT_MAX: u64 = 8;

pub(super) fn draw_episodes(plan: &RandomWorld) -> Vec<Episode> {
    let mut rng = SimRng::for_purpose(plan.seed, "episodes");
    let mut episodes: Vec<Episode> = Vec::new();
    let mut at = Duration::ZERO;
    loop {
        at = at.saturating_add(truncate_to_ms(rng.duration_in(EPISODE_GAP)));
        if plan.span <= at {
            break;
        }

        let long = rng.true_with_permille(350);
        let duration =
            truncate_to_ms(rng.duration_in(if long { LONG_EPISODE } else { SHORT_EPISODE }))
                .min(plan.span.saturating_sub(at));
        let episode = match rng.below(10) {
            0..=5 => kafka_fault(&mut rng, plan, at, duration),
            6..=8 => node_fault(&mut rng, at, duration),
            _ => operator_action(&mut rng, plan, at, duration),
        };

        // One target must not have two faults at once: the end of the first would also end the
        // second.
        let overlaps = episodes.iter().any(|known| known.conflicts_with(&episode));
        if !overlaps {
            episodes.push(episode);
        }
    }

    episodes.extend(draw_new_topics(plan));
    episodes.extend(draw_moving_traffic(plan));

    if rng.true_with_permille(TOPIC_DELETE_PERMILLE) {
        let last = plan.span.checked_div(5).unwrap_or_default();
        let at = plan
            .span
            .saturating_sub(truncate_to_ms(rng.duration_in((Duration::ZERO, last))));
        episodes.retain(|episode| !episode.changes_topic() || episode.ends_at() < at);
        let topic = plan.cluster().choose_topic(&mut rng);
        episodes.push(Episode {
            at,
            begin: Command::ExternalChange(ExternalChange::Delete(topic.choice())),
            end: None,
        });
    }

    for episode in draw_changes(plan)
        .into_iter()
        .chain(draw_slow_metadata(plan))
        .chain(draw_lost_host(plan))
        .chain(draw_lagging_follower(plan))
    {
        if !episodes.iter().any(|known| known.conflicts_with(&episode)) {
            episodes.push(episode);
        }
    }

    for episode in draw_late_failover(plan) {
        episodes.retain(|known| !known.conflicts_with(&episode));
        episodes.push(episode);
    }

    episodes
}

/// Returns the death of a broker, and a second fault that can make its fast failover cost replicas.
/// Chance would rarely bring the two together. These episodes use their own stream of random
/// numbers, so that the others of a seed stay the same.
fn draw_late_failover(plan: &RandomWorld) -> Vec<Episode> {
    let mut rng = SimRng::for_purpose(plan.seed, "late failover");
    if !rng.true_with_permille(LATE_FAILOVER_PERMILLE) {
        return Vec::new();
    }

    let at = truncate_to_ms(rng.duration_in((Duration::ZERO, plan.span)));
    let [dead_for, lasts] = [LONG_EPISODE, REQUEST_HELD_FOR]
        .map(|range| truncate_to_ms(rng.duration_in(range)).min(plan.span.saturating_sub(at)));
    let cluster = plan.cluster();
    let victim = FaultTarget::Broker(cluster.choose_broker(&mut rng));
    let mut others: Vec<FaultTarget> = cluster.broker_ids().map(FaultTarget::Broker).collect();
    others.retain(|other| *other != victim);

    let (kind, targets) = match rng.below(4) {
        0 => (
            FaultKind::ControllerCut,
            rng.choose(&others).copied().into_iter().collect(),
        ),
        1 => (FaultKind::HangAtFailover, others.into_iter().collect()),
        2 => (FaultKind::CutAtFailover, others.into_iter().collect()),
        _ => (FaultKind::Cordon, [victim].into()),
    };

    let fault = Fault { kind, targets };
    let second = Episode {
        at,
        begin: Command::Inflict(fault.clone()),
        end: Some((lasts, vec![Command::Heal(fault)])),
    };
    vec![second, fault_episode(FaultKind::Kill, victim, at, dead_for)]
}

/// Returns the loss of a host: a broker, a controller and a Tanist node fall silent at once. These
/// episodes use their own stream of random numbers, so that the others of a seed stay the same.
fn draw_lost_host(plan: &RandomWorld) -> Vec<Episode> {
    let mut rng = SimRng::for_purpose(plan.seed, "lost host");
    if !rng.true_with_permille(LOST_HOST_PERMILLE) {
        return Vec::new();
    }

    let at = truncate_to_ms(rng.duration_in((Duration::ZERO, plan.span)));
    let lasts = truncate_to_ms(rng.duration_in(LONG_EPISODE)).min(plan.span.saturating_sub(at));

    // The first controller is the active one, unless it has failed before.
    let mut kafka = fault_episode(FaultKind::Hang, BrokerId(1).into(), at, lasts);
    let settings = plan.settings();
    if !settings.combined {
        let [first, ..] = settings.controllers();
        kafka.add_target(first.into());
    }

    let node = NodeId(rng.below(3).saturating_add(1));
    let tanist = Episode {
        at,
        begin: Command::Node(node, NodeAction::Suspend),
        end: Some((lasts, vec![Command::Node(node, NodeAction::Continue)])),
    };

    vec![kafka, tanist]
}

/// Returns a follower that replicates late, and a reason to give it leadership meanwhile: its own
/// failback, or the maintenance or demotion of another broker.
fn draw_lagging_follower(plan: &RandomWorld) -> Vec<Episode> {
    let mut rng = SimRng::for_purpose(plan.seed, "lagging follower");
    if !rng.true_with_permille(LAGGING_FOLLOWER_PERMILLE) {
        return Vec::new();
    }

    let cluster = plan.cluster();
    let follower = cluster.choose_broker(&mut rng);
    let others: Vec<BrokerId> = cluster.broker_ids().filter(|id| *id != follower).collect();
    let leader = rng.choose(&others).copied().unwrap_or(follower);
    let lag = FaultKind::Lag(truncate_to_ms(rng.duration_in(FOLLOWER_LAG)));

    let first_at = truncate_to_ms(rng.duration_in((Duration::ZERO, plan.span / 2)));
    let pause = truncate_to_ms(rng.duration_in(LAG_BEFORE_MOVE));
    let second_at = first_at + pause;
    let lasts =
        truncate_to_ms(rng.duration_in(LONG_EPISODE)).min(plan.span.saturating_sub(second_at));
    if lasts.is_zero() {
        return Vec::new();
    }

    let person = |action| Command::Operator {
        by: "alice".to_owned(),
        via: NodeId(1),
        action,
    };
    let (begin, end) = match rng.below(3) {
        0 => {
            return vec![
                fault_episode(
                    FaultKind::Kill,
                    follower.into(),
                    first_at,
                    truncate_to_ms(pause / 2),
                ),
                fault_episode(lag, follower.into(), second_at, lasts),
            ];
        }
        1 => (
            OperatorAction::BeginMaintenance(leader, Duration::from_hours(1)),
            Some(OperatorAction::EndMaintenance(leader)),
        ),
        _ => (
            OperatorAction::Change(ChangeAction::Demote(leader, Some(DEMOTION))),
            None,
        ),
    };
    let planned_move = Episode {
        at: second_at,
        begin: person(begin),
        end: end.map(|end| (lasts, vec![person(end)])),
    };
    vec![
        fault_episode(lag, follower.into(), first_at, pause + lasts),
        planned_move,
    ]
}

/// For some seeds, returns an episode in which all brokers apply metadata changes late, as on busy
/// machines. It uses its own stream of random numbers, so that the other episodes of a seed stay
/// the same.
fn draw_slow_metadata(plan: &RandomWorld) -> Option<Episode> {
    let mut rng = SimRng::for_purpose(plan.seed, "slow metadata");
    rng.true_with_permille(SLOW_METADATA_PERMILLE).then(|| {
        let at = truncate_to_ms(rng.duration_in((Duration::ZERO, plan.span)));
        let lasts = truncate_to_ms(rng.duration_in(LONG_EPISODE)).min(plan.span.saturating_sub(at));
        let delay = truncate_to_ms(rng.duration_in(METADATA_DELAY));
        let brokers = plan.cluster().broker_ids().map(FaultTarget::Broker);
        let fault = Fault {
            kind: FaultKind::MetadataDelay(delay),
            targets: brokers.collect(),
        };
        Episode {
            at,
            begin: Command::Inflict(fault.clone()),
            end: Some((lasts, vec![Command::Heal(fault)])),
        }
    })
}

impl Episode {
    fn add_target(&mut self, target: FaultTarget) {
        let ends = self.end.iter_mut().flat_map(|(_, ends)| ends.iter_mut());
        for command in std::iter::once(&mut self.begin).chain(ends) {
            if let Command::Inflict(fault) | Command::Heal(fault) = command {
                fault.targets.insert(target);
            }
        }
    }

    /// Returns the command that starts a broker again after a controlled shutdown.
    pub(super) fn restart_after_shutdown(&self) -> Option<Command> {
        let Command::Inflict(fault) = &self.begin else {
            return None;
        };
        (fault.kind == FaultKind::Terminate).then(|| Command::Heal(fault.clone()))
    }

    pub(super) fn loses_node_disk(&self) -> bool {
        matches!(
            self.begin,
            Command::Node(_, NodeAction::Disk(Some(DiskFault::Lost)))
        )
    }

    fn changes_topic(&self) -> bool {
        matches!(
            self.begin,
            Command::ExternalChange(ExternalChange::Reassign(..) | ExternalChange::MinIsr(..))
                | Command::Traffic(..)
        )
    }

    fn ends_at(&self) -> Duration {
        self.end
            .as_ref()
            .map_or(self.at, |(lasts, _)| self.at.saturating_add(*lasts))
    }

    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        let apart = self.ends_at() < other.at || other.ends_at() < self.at;
        if apart {
            return false;
        }

        match (&self.begin, &other.begin) {
            (Command::Inflict(one), Command::Inflict(two)) => {
                // A metadata delay or a cordon may overlap with other faults of the same broker.
                // They matter only during another fault, and end by themselves.
                let is_aside = |fault: &Fault| {
                    matches!(fault.kind, FaultKind::MetadataDelay(_) | FaultKind::Cordon)
                };
                !is_aside(one)
                    && !is_aside(two)
                    && one
                        .targets
                        .iter()
                        .any(|target| two.targets.contains(target))
            }
            (Command::Node(one, _), Command::Node(two, _)) => one == two,
            (Command::Link(..), Command::Link(..) | Command::Node(..))
            | (Command::Node(..), Command::Link(..)) => true,
            // Two requests about changes must not overlap, because `change approve` always means
            // the newest change.
            (Command::Operator { action: one, .. }, Command::Operator { action: two, .. }) => {
                matches!(one, OperatorAction::Change(_)) == matches!(two, OperatorAction::Change(_))
            }
            (_, _) => false,
        }
    }
}

pub(super) fn kafka_fault(
    rng: &mut SimRng,
    plan: &RandomWorld,
    at: Duration,
    lasts: Duration,
) -> Episode {
    let cluster = plan.cluster();
    let broker = cluster.choose_broker(rng);
    let node = NodeId(rng.below(3).saturating_add(1));
    let listeners = match rng.below(4) {
        0 => AffectedListeners::Only(Listener::Tanist(node)),
        1 => AffectedListeners::Only(Listener::Clients),
        _ => AffectedListeners::All,
    };
    let direction = match rng.below(3) {
        0 => Direction::Inbound,
        1 => Direction::Outbound,
        _ => Direction::Both,
    };

    let delay = Duration::from_millis(rng.below(900).saturating_add(20));
    let kind = match rng.below(21) {
        0..=2 | 19 => FaultKind::Kill,
        3 => FaultKind::Terminate,
        4 | 5 => FaultKind::Hang,
        6 => FaultKind::ClientCut(listeners),
        7 => FaultKind::ClientFreeze(listeners, direction),
        8 => FaultKind::ClientDelay(listeners, delay),
        9 => FaultKind::ClientThrottle(listeners, delay),
        10 => FaultKind::ClientCap(listeners),
        11 => FaultKind::ClientDeny(listeners),
        12 => FaultKind::ReplicationFreeze(direction),
        13 => FaultKind::ControllerFreeze(direction),
        14 => FaultKind::ControllerCut,
        15 => FaultKind::DiskFreeze,
        16 => FaultKind::DiskStall,
        17 => FaultKind::DiskFail,
        18 => FaultKind::FetchFreeze,
        _ => {
            let target = draw_controller(rng, &plan.settings());
            let kind = if rng.true_with_permille(500) {
                FaultKind::Kill
            } else {
                FaultKind::Hang
            };
            return fault_episode(kind, target, at, lasts);
        }
    };

    let mut episode = fault_episode(kind, FaultTarget::Broker(broker), at, lasts);
    // Sometimes the next broker has the same fault at the same time.
    if rng.true_with_permille(80) {
        let neighbour = broker
            .0
            .checked_rem(i32::from(cluster.brokers))
            .unwrap_or(0)
            .saturating_add(1);
        episode.add_target(FaultTarget::Broker(BrokerId(neighbour)));
    }

    episode
}

/// Returns a controller. In combined mode it is named as a broker, so that the same process does
/// not get two faults.
fn draw_controller(rng: &mut SimRng, setting: &WorldSettings) -> FaultTarget {
    let controllers = setting.controllers();
    let [first, ..] = controllers;
    let id = rng.choose(&controllers).copied().unwrap_or(first);
    if setting.combined {
        FaultTarget::Broker(BrokerId(id.0))
    } else {
        FaultTarget::Controller(id)
    }
}

fn fault_episode(kind: FaultKind, target: FaultTarget, at: Duration, lasts: Duration) -> Episode {
    // A broker can only be started again once its shutdown has ended.
    let lasts = if kind == FaultKind::Terminate {
        lasts.max(SHUTDOWN_TIME_MAX)
    } else {
        lasts
    };
    let fault = Fault::at(kind, target);
    Episode {
        at,
        begin: Command::Inflict(fault.clone()),
        end: Some((lasts, vec![Command::Heal(fault)])),
    }
}

pub(super) fn node_fault(rng: &mut SimRng, at: Duration, lasts: Duration) -> Episode {
    let node = NodeId(rng.below(3).saturating_add(1));
    let other = NodeId(node.0.checked_rem(3).unwrap_or(0).saturating_add(1));
    let more = Duration::from_millis(rng.below(600).saturating_add(5));
    let ends = |begin, ends: &[NodeAction]| Episode {
        at,
        begin: Command::Node(node, begin),
        end: Some((
            lasts,
            ends.iter().map(|end| Command::Node(node, *end)).collect(),
        )),
    };

    let pair = |begin, end| ends(begin, &[end]);
    match rng.below(14) {
        0 | 1 => pair(NodeAction::Crash, NodeAction::Restart),
        2 | 3 => pair(NodeAction::Suspend, NodeAction::Continue),
        4 => pair(NodeAction::Isolate(Cut::Yes), NodeAction::Isolate(Cut::No)),
        5 => pair(
            NodeAction::Disk(Some(DiskFault::Stalled)),
            NodeAction::Disk(None),
        ),
        6 => pair(
            NodeAction::Disk(Some(DiskFault::Slow(more))),
            NodeAction::Disk(None),
        ),
        7 => pair(
            NodeAction::Slow(Duration::from_millis(rng.below(8).saturating_add(1))),
            NodeAction::Slow(Duration::ZERO),
        ),
        8 => {
            let jumps = i64::try_from(rng.below(172_800_000))
                .unwrap_or(0)
                .saturating_sub(86_400_000);
            Episode {
                at,
                begin: Command::Node(node, NodeAction::WallClockJump(jumps)),
                end: None,
            }
        }
        9 => pair(
            NodeAction::ClockRate(rng.below(101).saturating_add(950)),
            NodeAction::ClockRate(1000),
        ),
        // The process ends after these faults. An operator repairs the disk and starts it again.
        10 => ends(
            NodeAction::Disk(Some(DiskFault::Full)),
            &[NodeAction::Disk(None), NodeAction::Restart],
        ),
        11 => ends(
            NodeAction::Disk(Some(DiskFault::SyncFails)),
            &[NodeAction::Disk(None), NodeAction::Restart],
        ),
        // Only node 3 ever loses its disk, because the trio needs a person's help if two nodes lose
        // theirs.
        12 if node == NodeId(3) => ends(
            NodeAction::Disk(Some(DiskFault::Lost)),
            &[NodeAction::Disk(None), NodeAction::Restart],
        ),
        12 => ends(
            NodeAction::Disk(Some(DiskFault::Corrupt)),
            &[NodeAction::Disk(None), NodeAction::Restart],
        ),
        _ => {
            let end = vec![Command::Link(node, other, LinkFault::default())];
            Episode {
                at,
                begin: Command::Link(node, other, draw_link_fault(rng, more)),
                end: Some((lasts, end)),
            }
        }
    }
}

fn draw_link_fault(rng: &mut SimRng, delay: Duration) -> LinkFault {
    match rng.below(4) {
        0 => LinkFault {
            cut: Cut::Yes,
            ..LinkFault::default()
        },
        1 => LinkFault {
            loss_permille: 200,
            duplicate_permille: 100,
            delay_max: delay,
            cut: Cut::No,
        },
        2 => LinkFault {
            duplicate_permille: 800,
            ..LinkFault::default()
        },
        _ => LinkFault {
            delay_max: delay,
            ..LinkFault::default()
        },
    }
}

fn operator_action(rng: &mut SimRng, plan: &RandomWorld, at: Duration, lasts: Duration) -> Episode {
    let via = NodeId(rng.below(3).saturating_add(1));
    let person = |asks| Command::Operator {
        by: "alice".to_owned(),
        via,
        action: asks,
    };
    let once = |begin| Episode {
        at,
        begin,
        end: None,
    };

    let pair = |begin, end| Episode {
        at,
        begin,
        end: Some((lasts, vec![end])),
    };
    match rng.below(10) {
        0 | 1 => pair(
            Command::Node(via, NodeAction::PauseFile(PauseFile::Present)),
            Command::Node(via, NodeAction::PauseFile(PauseFile::Absent)),
        ),
        2 => pair(
            Command::Node(via, NodeAction::PauseFile(PauseFile::Unreadable)),
            Command::Node(via, NodeAction::PauseFile(PauseFile::Absent)),
        ),
        3 => once(Command::ExternalChange(ExternalChange::Elect(
            ElectionKind::Preferred,
        ))),
        4 => once(Command::ExternalChange(reassignment(rng, plan))),
        5 => {
            // A limit that blocks nearly all replication, or a normal one.
            let per_s = if rng.true_with_permille(500) {
                1
            } else {
                100_000
            };
            let throttle = |per_s| Command::ExternalChange(ExternalChange::Throttle(per_s));
            pair(throttle(Some(per_s)), throttle(None))
        }
        6 => {
            let topic = plan.cluster().choose_topic(rng);
            let usual = plan.settings().initial_min_isr(&topic);
            let min_isr =
                |least| Command::ExternalChange(ExternalChange::MinIsr(topic.choice(), least));
            pair(min_isr(rng.number_in(1..=3)), min_isr(usual))
        }
        7 => {
            let incident = IncidentId(rng.below(UNDO_INCIDENT_MAX).saturating_add(1));
            once(person(OperatorAction::Undo(incident.to_string())))
        }
        // Usually nothing waits for approval.
        8 => once(person(if rng.true_with_permille(500) {
            OperatorAction::Approve
        } else {
            OperatorAction::Reject
        })),
        _ => {
            let broker = plan.cluster().choose_broker(rng);
            if rng.true_with_permille(300) {
                let begin = OperatorAction::BeginMaintenance(broker, Duration::from_secs(3600));
                pair(
                    person(begin),
                    person(OperatorAction::EndMaintenance(broker)),
                )
            } else {
                pair(
                    person(OperatorAction::Pause),
                    person(OperatorAction::Resume),
                )
            }
        }
    }
}

/// Another tool reassigns a partition.
fn reassignment(rng: &mut SimRng, plan: &RandomWorld) -> ExternalChange {
    let cluster = plan.cluster();
    let topic = cluster.choose_topic(rng);
    let partition = PartitionName {
        topic: topic.choice(),
        number: u32::try_from(rng.below(topic.partitions.into())).unwrap_or(0),
    };

    // Sometimes with one replica fewer.
    let count = if rng.true_with_permille(200) {
        topic.replication.saturating_sub(1).max(1)
    } else {
        topic.replication
    };
    let skipped = rng.number_in(1..=cluster.brokers);
    let brokers = cluster.broker_ids().cycle().skip(skipped.into());

    ExternalChange::Reassign(partition, brokers.take(count.into()).collect())
}
