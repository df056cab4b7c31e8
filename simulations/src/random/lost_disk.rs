//! The end of some random simulations: two brokers die, the disk of a third one fails, and a person
//! recovers the partitions without a leader.

use std::time::Duration;

use super::rare_settings::RareSettings;
use super::{CONVERGE_TIMEOUT, RandomWorld};
use crate::kafka::fault::{Direction, Fault, FaultKind, TANIST_NODES};
use crate::kafka::protocol::ReplicaAssignment;
use crate::scenario::{ChangeAction, Command, NodeAction, OperatorAction};
use crate::sim_rng::SimRng;
use tanist_failover::policy::Mode;
use tanist_model::basics::ids::{BrokerId, NodeId};
use tanist_model::basics::time::truncate_to_ms;

/// The share of worlds that end with a lost disk, among those that allow a recovery. That is about
/// a tenth of all worlds.
const LOST_DISK_PERMILLE: u64 = 200;

/// How often the first broker dies with records that no follower has replicated.
const DIVERGED_PERMILLE: u64 = 400;

/// How often the first broker returns only after the recovery is planned.
const LATE_RETURN_PERMILLE: u64 = 250;

/// The time between two faults. Kafka fences a broker after 9 s, so the next fault can come before
/// or after the fence.
const FAULT_GAP: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(15));

/// After this time, Kafka has fenced a dead broker.
const FENCED_AFTER: Duration = Duration::from_secs(12);

/// How long to wait until Tanist knows the logs of a restarted broker. The broker registers when
/// its old session has expired, and Tanist reads its replicas within 5 s.
const REPLICAS_READ_AFTER: Duration = Duration::from_secs(20);

const APPROVAL_TIME: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(6));

/// Returns the commands for a lost disk and its recovery, or none for most seeds. All brokers must
/// be healthy before they run.
pub(super) fn draw(world: &RandomWorld) -> Vec<Command> {
    let mut rng = SimRng::for_purpose(world.seed, "lost disk");
    let rare = RareSettings::draw(world);

    // In combined mode, the controllers would lose their majority.
    let allows_recovery = !rare.combined && rare.mode != Mode::Observe;
    if !allows_recovery || !rng.true_with_permille(LOST_DISK_PERMILLE) {
        return Vec::new();
    }

    let Some([first, second, last]) = draw_replicas(&mut rng, world) else {
        return Vec::new();
    };
    let disk_failure = Fault::at(FaultKind::DiskFail, last);
    let mut commands = draw_first_death(&mut rng, first);
    commands.extend([
        wait(&mut rng, FAULT_GAP),
        Command::Inflict(Fault::kill(second)),
        Command::Run(FENCED_AFTER),
        Command::Inflict(disk_failure.clone()),
        wait(&mut rng, FAULT_GAP),
        Command::Heal(Fault::kill(second)),
    ]);

    let mut nodes = TANIST_NODES.to_vec();
    if let Some((missing, _)) = rare.final_node_fault {
        nodes.retain(|node| *node != missing);
    }
    let via = rng.choose(&nodes).copied().unwrap_or(NodeId(1));

    let first_returns = Command::Heal(Fault::kill(first));
    let read = Command::Run(REPLICAS_READ_AFTER);
    let recover = request(via, ChangeAction::Recover(None));
    commands.extend(if rng.true_with_permille(LATE_RETURN_PERMILLE) {
        [read, recover, first_returns]
    } else {
        [first_returns, read, recover]
    });

    let (begin, end) = draw_interruption(&mut rng, second, &nodes).unzip();
    commands.push(wait(&mut rng, APPROVAL_TIME));
    commands.extend(begin);
    commands.push(request(via, ChangeAction::Approve));
    commands.push(wait(&mut rng, APPROVAL_TIME));
    commands.extend(end);

    // Approve a second time. If the surviving replicas have changed since the request, the first
    // approval has only replaced the plan.
    commands.extend([
        wait(&mut rng, APPROVAL_TIME),
        request(via, ChangeAction::Approve),
        wait(&mut rng, FAULT_GAP),
        Command::Heal(disk_failure),
        Command::Converge(CONVERGE_TIMEOUT),
    ]);
    commands
}

/// Returns the brokers on which a partition with three replicas began, in a random order.
fn draw_replicas(rng: &mut SimRng, world: &RandomWorld) -> Option<[BrokerId; 3]> {
    let mut lists: Vec<[BrokerId; 3]> = Vec::new();
    for topic in world.settings().world_setup().kafka.topics {
        if let ReplicaAssignment::Explicit(partitions) = topic.assignment {
            lists.extend(partitions.iter().filter_map(|replicas| replicas.as_array()));
        }
    }

    let mut brokers = *rng.choose(&lists)?;
    brokers.sort_by_cached_key(|_| rng.next_u64());
    Some(brokers)
}

fn draw_first_death(rng: &mut SimRng, broker: BrokerId) -> Vec<Command> {
    let kill = Command::Inflict(Fault::kill(broker));
    if !rng.true_with_permille(DIVERGED_PERMILLE) {
        return vec![kill];
    }

    let freeze = Fault::at(FaultKind::ReplicationFreeze(Direction::Both), broker);
    vec![
        Command::Inflict(freeze.clone()),
        wait(rng, FAULT_GAP),
        kill,
        Command::Heal(freeze),
    ]
}

/// Returns the beginning and the end of a fault during the approval, in half of the cases.
fn draw_interruption(
    rng: &mut SimRng,
    survivor: BrokerId,
    nodes: &[NodeId],
) -> Option<(Command, Command)> {
    let fault = match rng.below(6) {
        0 => Fault::kill(survivor),
        1 => Fault::hang(survivor),
        2 => {
            let node = *rng.choose(nodes)?;
            return Some((
                Command::Node(node, NodeAction::Crash),
                Command::Node(node, NodeAction::Restart),
            ));
        }
        _ => return None,
    };
    Some((Command::Inflict(fault.clone()), Command::Heal(fault)))
}

fn wait(rng: &mut SimRng, range: (Duration, Duration)) -> Command {
    Command::Run(truncate_to_ms(rng.duration_in(range)))
}

fn request(via: NodeId, action: ChangeAction) -> Command {
    Command::Operator {
        by: "alice".to_owned(),
        via,
        action: OperatorAction::Change(action),
    }
}
