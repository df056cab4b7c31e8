//! The invariants that the simulation checks after every event. They only use the outputs of the
//! nodes.

use std::collections::BTreeMap;
use std::fmt;

use sha2::{Digest as _, Sha256};
use tanist_consensus::{CommittedEntries, Leadership, RaftRole};
use tanist_model::basics::ids::{NodeId, RaftIndex, Term};

/// A broken invariant.
#[derive(Debug)]
pub(crate) struct Violation(pub(crate) String);

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A state machine that consists of the hash chain of all applied records.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Machine {
    pub(crate) applied: RaftIndex,
    pub(crate) head: [u8; 32],
}

impl Machine {
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        [&self.applied.0.to_be_bytes()[..], &self.head[..]].concat()
    }

    /// Decodes a state. No bytes stand for the state of a new trio.
    pub(crate) fn from_bytes(bytes: &[u8], applied: RaftIndex) -> Self {
        if bytes.is_empty() {
            return Self {
                applied,
                head: [0; 32],
            };
        }

        let (number, head) = bytes.split_at(8);
        let machine = Self {
            applied: RaftIndex(u64::from_be_bytes(number.try_into().unwrap())),
            head: head.try_into().unwrap(),
        };
        assert_eq!(
            machine.applied, applied,
            "the state must belong to the snapshot's index"
        );

        machine
    }

    fn apply(&mut self, index: RaftIndex, bytes: &[u8]) {
        self.head = Sha256::new()
            .chain_update(self.head)
            .chain_update(index.0.to_be_bytes())
            .chain_update(bytes)
            .finalize()
            .into();
        self.applied = index;
    }
}

/// What all nodes together have output so far.
#[derive(Debug, Default)]
pub(crate) struct Checks {
    leaders: BTreeMap<Term, NodeId>,
    committed: BTreeMap<RaftIndex, (Term, Vec<u8>)>,
    heads: BTreeMap<RaftIndex, [u8; 32]>,
    acknowledged: BTreeMap<u64, RaftIndex>,
}

impl Checks {
    /// At most one node leads in a term, and it has applied everything that earlier leaders have
    /// committed.
    pub(crate) fn role(
        &mut self,
        node: NodeId,
        role: Leadership,
        machine: &Machine,
    ) -> Result<(), Violation> {
        match role.role {
            RaftRole::Follower | RaftRole::Candidate => return Ok(()),
            RaftRole::Elected | RaftRole::Leading => {}
        }

        let first = *self.leaders.entry(role.term).or_insert(node);
        if first != node {
            return Err(Violation(format!(
                "{first} and {node} both lead in term {}",
                role.term
            )));
        }

        let missing = self
            .committed
            .iter()
            .find(|(index, (term, _))| *term < role.term && machine.applied < **index);
        match missing {
            Some((index, _)) if role.role == RaftRole::Leading => Err(Violation(format!(
                "{node} leads in term {} but has applied only up to {}: it lacks {index}",
                role.term, machine.applied
            ))),
            Some(_) | None => Ok(()),
        }
    }

    /// Every node outputs the same records at the same indexes, in order, and reaches the same
    /// state.
    pub(crate) fn committed(
        &mut self,
        node: NodeId,
        committed: &CommittedEntries,
        machine: &mut Machine,
    ) -> Result<(), Violation> {
        for record in &committed.records {
            if record.index <= machine.applied {
                return Err(Violation(format!("{node} outputs {} twice", record.index)));
            }

            let entry = (record.term, record.bytes.to_vec());
            let first = self
                .committed
                .entry(record.index)
                .or_insert_with(|| entry.clone());
            if *first != entry {
                return Err(Violation(format!(
                    "{node} outputs a different record at {} than other nodes",
                    record.index
                )));
            }

            machine.apply(record.index, &record.bytes);
        }

        if committed.up_to < machine.applied {
            return Err(Violation(format!(
                "{node} goes back from {} to {}",
                machine.applied, committed.up_to
            )));
        }

        machine.applied = committed.up_to;
        self.state(node, machine)
    }

    /// States at the same index are equal.
    pub(crate) fn state(&mut self, node: NodeId, machine: &Machine) -> Result<(), Violation> {
        let first = *self.heads.entry(machine.applied).or_insert(machine.head);
        if first == machine.head {
            Ok(())
        } else {
            Err(Violation(format!(
                "{node} has a different state at {} than other nodes",
                machine.applied
            )))
        }
    }

    /// Remembers that this proposal was committed at this index.
    pub(crate) fn acknowledged(&mut self, token: u64, index: RaftIndex) {
        self.acknowledged.insert(token, index);
    }

    /// At the end, a node has every record that was committed or acknowledged.
    pub(crate) fn complete(&self, node: NodeId, machine: &Machine) -> Result<(), Violation> {
        let mut expected = Machine::default();
        for (index, (_, bytes)) in &self.committed {
            expected.apply(*index, bytes);
        }

        if expected.head != machine.head {
            return Err(Violation(format!(
                "the final state of {node} does not contain all committed records"
            )));
        }

        let is_committed = |token: &u64, index: &RaftIndex| {
            self.committed
                .get(index)
                .is_some_and(|(_, bytes)| bytes.get(..8) == Some(&token.to_be_bytes()[..]))
        };
        match self
            .acknowledged
            .iter()
            .find(|(token, index)| !is_committed(token, index))
        {
            Some((token, index)) => Err(Violation(format!(
                "acknowledged proposal {token} is missing at {index}"
            ))),
            None => Ok(()),
        }
    }

    pub(crate) fn committed_records(&self) -> u64 {
        u64::try_from(self.committed.len()).unwrap()
    }
}
