//! The simulated world: a clock, a network, disks and a client, all driven by one seed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use tanist_consensus::wire::RaftPeerMessage;
use tanist_consensus::{
    Input, Members, Output, Peer, PeerOptions, PersistToken, RaftRole, RecoveredState, Rejected,
    name_of, raft_id,
};
use tanist_model::basics::ids::{NodeId, RaftIndex, Term};

use crate::consensus::checks::{Checks, Machine, Violation};
use crate::consensus::disk::{Disk, Honesty, Torn};
use crate::consensus::random::Random;
use crate::consensus::rejoin::Rejoin;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Chaos {
    None,
    /// Message loss, delay, reordering and duplicates, partitions, crashes with partly written
    /// data, stalled disks.
    Full,
    /// All of these, and one disk is wiped.
    FullWithWipe,
}

#[derive(Debug)]
pub(crate) enum Event {
    Tick {
        node: NodeId,
        incarnation: u64,
    },
    Deliver {
        to: NodeId,
        from: NodeId,
        message: Box<RaftPeerMessage>,
    },
    DiskDone {
        node: NodeId,
        incarnation: u64,
        token: PersistToken,
    },
    Client,
    Fault,
    Restart {
        node: NodeId,
    },
    Heal {
        from: NodeId,
        to: NodeId,
    },
    Operator,
}

pub(crate) struct Node {
    pub(crate) raft_id: NodeId,
    pub(crate) peer: Option<Peer>,
    disk: Disk,
    machine: Machine,
    incarnation: u64,
    /// Pending proposals of this incarnation: term and token by log index.
    proposed: BTreeMap<RaftIndex, (Term, u64)>,
    stalled_until: Duration,
    pub(crate) members: Members,
}

pub(crate) struct World {
    pub(crate) now: Duration,
    pub(crate) random: Random,
    pub(crate) chaos: Chaos,
    honesty: Honesty,
    queue: BTreeMap<(Duration, u64), Event>,
    events: u64,
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    pub(crate) cut: BTreeSet<(NodeId, NodeId)>,
    pub(crate) tokens: u64,
    /// Digest of all outputs. Only set if a test compares it, because it takes a third of the time.
    trace: Option<Sha256>,
    pub(crate) checks: Checks,
    pub(crate) rejoin: Rejoin,
    pub(crate) snapshots_installed_by_leader: u64,
}

impl World {
    pub(crate) fn new(seed: u64, chaos: Chaos, honesty: Honesty) -> Self {
        let mut world = Self {
            now: Duration::ZERO,
            random: Random(seed),
            chaos,
            honesty,
            queue: BTreeMap::new(),
            events: 0,
            nodes: BTreeMap::new(),
            cut: BTreeSet::new(),
            tokens: 0,
            trace: None,
            checks: Checks::default(),
            rejoin: Rejoin::NotNeeded,
            snapshots_installed_by_leader: 0,
        };

        let trio = [NodeId(1), NodeId(2), NodeId(3)];
        for id in trio {
            world.add(id, RecoveredState::bootstrap(Members::voters(trio)));
        }

        world.at(millis(1), Event::Client);
        if chaos != Chaos::None {
            world.at(millis(500), Event::Fault);
        }
        if chaos == Chaos::FullWithWipe {
            world.at(millis(4_000), Event::Operator);
        }

        world
    }

    pub(crate) fn with_trace(self) -> Self {
        Self {
            trace: Some(Sha256::new()),
            ..self
        }
    }

    pub(crate) fn run_for(&mut self, span: Duration) -> Result<(), Violation> {
        let end = self.now + span;
        while let Some(first) = self.queue.first_entry() {
            let (at, _) = *first.key();
            if end < at {
                break;
            }
            let event = first.remove();
            self.now = at;
            self.handle(event)?;
        }
        self.now = end;
        Ok(())
    }

    /// Ends all faults. Within 30 s, there must be a leader and every member must have all records.
    pub(crate) fn calm_down(&mut self) -> Result<(), Violation> {
        self.chaos = Chaos::None;
        self.cut.clear();
        let down: Vec<NodeId> = self
            .nodes
            .iter()
            .filter(|(_, node)| node.peer.is_none())
            .map(|(id, _)| *id)
            .collect();
        for id in down {
            self.start(id)?;
        }

        for _ in 0..60 {
            self.run_for(millis(500))?;
            if self.agreed() {
                return self
                    .members()
                    .into_iter()
                    .try_for_each(|id| self.checks.complete(id, &self.nodes[&id].machine));
            }
        }

        let states: Vec<_> = self
            .nodes
            .values()
            .filter_map(|node| node.peer.as_ref())
            .map(|peer| format!("\n  {:?}", peer.status()))
            .collect();
        Err(Violation(format!(
            "the members do not agree 30 s after the last fault: {}",
            states.concat()
        )))
    }

    /// Returns whether every member runs and has applied the same log to its end.
    fn agreed(&self) -> bool {
        let log_end_offset = |id: &NodeId| {
            let node = self.nodes.get(id)?;
            let status = node.peer.as_ref()?.status();
            (status.applied == status.last_index).then_some((status.last_index, node.machine.head))
        };
        let ends: BTreeSet<_> = self.members().iter().map(log_end_offset).collect();
        let agreed = ends.len() == 1 && !ends.contains(&None);
        agreed && self.leading().is_some() && !matches!(self.rejoin, Rejoin::Wanted { .. })
    }

    fn members(&self) -> BTreeSet<NodeId> {
        let newest = self
            .nodes
            .values()
            .filter(|node| node.peer.is_some())
            .max_by_key(|node| node.machine.applied);
        newest
            .into_iter()
            .flat_map(|node| node.members.all())
            .map(name_of)
            .collect()
    }

    /// Returns the node that considers itself leader. If there are two, returns the one with the
    /// newer term.
    pub(crate) fn leading(&self) -> Option<NodeId> {
        self.nodes
            .iter()
            .filter_map(|(id, node)| {
                node.peer
                    .as_ref()
                    .map(|peer| (peer.status().leadership, *id))
            })
            .filter(|(role, _)| role.role == RaftRole::Leading)
            .max_by_key(|(role, id)| (role.term, *id))
            .map(|(_, id)| id)
    }

    /// Like [`Self::leading`], but only if another node follows this leader.
    pub(crate) fn leading_with_quorum(&self) -> Option<NodeId> {
        self.leading().filter(|leader| {
            let follows = |node: &Node| {
                node.peer
                    .as_ref()
                    .is_some_and(|peer| peer.status().leadership.leader == Some(*leader))
            };
            self.nodes
                .iter()
                .any(|(id, node)| id != leader && follows(node))
        })
    }

    pub(crate) fn leading_by_own_account(&self, id: NodeId) -> Option<bool> {
        Some(self.nodes.get(&id)?.peer.as_ref()?.status().leadership.role == RaftRole::Leading)
    }

    /// Returns how many partly written disk writes were accepted or refused after crashes.
    pub(crate) fn torn(&self) -> Torn {
        self.nodes
            .values()
            .map(|node| node.disk.torn)
            .fold(Torn::default(), |sum, torn| Torn {
                taken: sum.taken + torn.taken,
                refused: sum.refused + torn.refused,
            })
    }

    /// Kills a node. Only some of its unsynced writes survive, the last one in part.
    pub(crate) fn crash(&mut self, id: NodeId) {
        let share = self.random.next();
        if let Some(node) = self.nodes.get_mut(&id)
            && node.peer.take().is_some()
        {
            node.incarnation += 1;
            node.disk.crash(share);
            node.proposed.clear();
        }
    }

    /// Drops all messages between this node and the others.
    pub(crate) fn cut_off(&mut self, id: NodeId) {
        for other in self
            .nodes
            .keys()
            .copied()
            .filter(|other| *other != id)
            .collect::<Vec<_>>()
        {
            self.cut.extend([(id, other), (other, id)]);
        }
    }

    /// Lets a disk finish no write for `span`.
    pub(crate) fn stall_disk(&mut self, id: NodeId, span: Duration) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.stalled_until = self.now + span;
        }
    }

    /// Returns a digest of all outputs of all nodes since [`Self::with_trace`].
    pub(crate) fn trace(self) -> [u8; 32] {
        self.trace.expect("the trace is on").finalize().into()
    }

    /// Starts a node with an empty disk instead of its own, and returns its new Raft ID.
    pub(crate) fn wipe(&mut self, name: NodeId) -> NodeId {
        let id = raft_id(name, &self.random.next().to_be_bytes());
        self.add(id, RecoveredState::awaiting_admission());
        id
    }

    pub(crate) fn add(&mut self, raft_id: NodeId, recovered: RecoveredState) {
        let id = name_of(raft_id);
        let node = Node {
            raft_id,
            peer: None,
            disk: Disk::new(recovered, self.honesty),
            machine: Machine::default(),
            incarnation: self.nodes.get(&id).map_or(0, |old| old.incarnation + 1),
            proposed: BTreeMap::new(),
            stalled_until: Duration::ZERO,
            members: Members::default(),
        };
        self.nodes.insert(id, node);
        self.start(id).expect("a fresh node starts");
    }

    fn start(&mut self, id: NodeId) -> Result<(), Violation> {
        let seed = self.random.next();
        let options = PeerOptions {
            message_bytes_max: 200,
            appends_in_flight_max: 8,
            keep_entries: 10,
            keep_bytes: 2_000,
            snapshot_each_entries: 15,
            names: [1, 2, 3].map(NodeId).into(),
            ..PeerOptions::new(self.nodes[&id].raft_id, seed)
        };

        let tick = options.tick;
        let first_tick = millis(self.random.below(50));
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };

        node.machine = Machine::default();
        let (peer, outputs) = Peer::start(options, node.disk.read_back())
            .map_err(|error| Violation(format!("{id} does not start: {error}")))?;
        assert_eq!(tick, millis(50), "the simulation must tick like production");
        node.peer = Some(peer);
        let incarnation = node.incarnation;
        self.at(
            first_tick,
            Event::Tick {
                node: id,
                incarnation,
            },
        );

        self.carry_out(id, outputs)
    }

    fn handle(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::Tick { node, incarnation } => {
                if self.is_current_incarnation(node, incarnation) {
                    self.at(millis(50), Event::Tick { node, incarnation });
                    self.input(node, Input::Tick)?;
                }
            }
            Event::Deliver { to, from, message } => {
                self.input(to, Input::Message { from, message })?
            }
            Event::DiskDone {
                node,
                incarnation,
                token,
            } => {
                if self.is_current_incarnation(node, incarnation) {
                    let lie = self.random.chance(900);
                    self.nodes
                        .get_mut(&node)
                        .expect("the node runs")
                        .disk
                        .done(token, lie);
                    self.input(node, Input::Persisted(token))?;
                }
            }
            Event::Client => self.client()?,
            Event::Fault => self.inject_fault()?,
            Event::Restart { node } => {
                if self
                    .nodes
                    .get(&node)
                    .is_some_and(|node| node.peer.is_none())
                {
                    self.start(node)?;
                }
            }
            Event::Heal { from, to } => {
                self.cut.remove(&(from, to));
            }
            Event::Operator => self.operator()?,
        }

        Ok(())
    }

    fn is_current_incarnation(&self, id: NodeId, incarnation: u64) -> bool {
        self.nodes
            .get(&id)
            .is_some_and(|node| node.peer.is_some() && node.incarnation == incarnation)
    }

    pub(crate) fn input(&mut self, id: NodeId, input: Input) -> Result<(), Violation> {
        let outputs = match self.nodes.get_mut(&id).and_then(|node| node.peer.as_mut()) {
            Some(peer) => peer.step(input),
            None => return Ok(()),
        };
        self.carry_out(id, outputs)
    }

    fn carry_out(&mut self, id: NodeId, outputs: Vec<Output>) -> Result<(), Violation> {
        for output in outputs {
            if let Some(trace) = &mut self.trace {
                trace.update(format!("{:?} {id} {output:?}", self.now));
            }
            self.carry_out_one(id, output)?;
        }
        Ok(())
    }

    fn carry_out_one(&mut self, id: NodeId, output: Output) -> Result<(), Violation> {
        let now = self.now;
        let slow = self.random.chance(5) && self.chaos != Chaos::None;
        let disk_delay = millis(if slow {
            self.random.below(1_500)
        } else {
            self.random.below(8)
        });
        let node = self.nodes.get_mut(&id).expect("the node exists");
        match output {
            Output::Send { to, message } => self.send(id, to, message),
            Output::Persist(persist) => {
                let token = persist.token;
                let incarnation = node.incarnation;
                node.disk.write(persist);
                let delay = disk_delay.max(node.stalled_until.saturating_sub(now));
                self.at(
                    delay,
                    Event::DiskDone {
                        node: id,
                        incarnation,
                        token,
                    },
                );
            }
            Output::Committed(committed) => {
                self.checks.committed(id, &committed, &mut node.machine)?;
                let committed_proposals: Vec<RaftIndex> = node
                    .proposed
                    .range(..=committed.up_to)
                    .map(|(index, _)| *index)
                    .collect();
                for index in committed_proposals {
                    let (term, token) = node.proposed.remove(&index).expect("the proposal exists");
                    if committed
                        .records
                        .iter()
                        .any(|record| record.index == index && record.term == term)
                    {
                        self.checks.acknowledged(token, index);
                    }
                }
            }
            Output::Proposed { token, index, term } => {
                node.proposed.insert(index, (term, token));
            }
            Output::LeadershipChanged(role) => self.checks.role(id, role, &node.machine)?,
            Output::InstallSnapshot { index, state } => {
                self.snapshots_installed_by_leader +=
                    u64::from(RaftIndex(1) < node.machine.applied);
                node.machine = Machine::from_bytes(&state, index);
                self.checks.state(id, &node.machine.clone())?;
            }
            Output::NeedSnapshot { applied: index } => {
                let state = Bytes::from(node.machine.to_bytes());
                self.input(id, Input::SnapshotTaken { index, state })?;
                self.input(id, Input::Compact { up_to: index })?;
            }
            Output::MembersChanged(members) => {
                if !members.voters.is_empty() {
                    members.check().map_err(|why| Violation(why.to_owned()))?;
                }
                node.members = members;
            }
            Output::Rejected {
                why:
                    Rejected::NotAMember
                    | Rejected::NotFromLeader
                    | Rejected::Overloaded
                    | Rejected::OtherStore
                    | Rejected::OtherTrio
                    | Rejected::AwaitsAdmission,
                ..
            }
            | Output::Dropped { .. } => {}
            Output::Rejected { from, why } => {
                return Err(Violation(format!(
                    "{id} refuses a message from {from}: {why}"
                )));
            }
            Output::Faulted(fault) => {
                return Err(Violation(format!("{id}: {fault}")));
            }
            Output::SnapshotTooLarge { .. } => {
                return Err(Violation(format!(
                    "{id} refuses a small snapshot as too large"
                )));
            }
        }

        Ok(())
    }

    fn send(&mut self, from: NodeId, to: NodeId, message: RaftPeerMessage) {
        let faulty = self.chaos != Chaos::None;
        if self.cut.contains(&(from, to)) || (faulty && self.random.chance(30)) {
            return;
        }

        let copies = if faulty && self.random.chance(20) {
            2
        } else {
            1
        };
        for _ in 0..copies {
            let late = faulty && self.random.chance(20);
            let delay = millis(
                1 + if late {
                    self.random.below(1_200)
                } else {
                    self.random.below(12)
                },
            );
            self.at(
                delay,
                Event::Deliver {
                    to,
                    from,
                    message: Box::new(message.clone()),
                },
            );
        }
    }

    pub(crate) fn any_node(&mut self) -> NodeId {
        let at = usize::try_from(self.random.below(self.nodes.len() as u64)).expect("small");
        *self.nodes.keys().nth(at).expect("below the count")
    }

    pub(crate) fn at(&mut self, delay: Duration, event: Event) {
        self.events += 1;
        self.queue.insert((self.now + delay, self.events), event);
    }
}

pub(crate) fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}
