//! What happens to the simulated nodes: client requests, faults, and the replacement of a wiped
//! node.

use std::time::Duration;

use bytes::Bytes;
use tanist_consensus::{Input, RaftProposal};

use crate::consensus::checks::Violation;
use crate::consensus::rejoin::Rejoin;
use crate::consensus::world::{Chaos, Event, World, millis};

impl World {
    pub(crate) fn client(&mut self) -> Result<(), Violation> {
        let pause = millis(20 + self.random.below(80));
        self.at(pause, Event::Client);
        if self.chaos == Chaos::None && self.now > Duration::from_secs(20) {
            return Ok(());
        }
        self.tokens += 1;
        let token = self.tokens;
        let filler = usize::try_from(self.random.below(60)).expect("small");
        let bytes = Bytes::from([&token.to_be_bytes()[..], &vec![7; filler][..]].concat());
        let id = self.any_node();
        self.input(id, Input::Propose(RaftProposal { token, bytes }))
    }

    pub(crate) fn inject_fault(&mut self) -> Result<(), Violation> {
        if self.chaos == Chaos::None {
            return Ok(());
        }

        let pause = millis(100 + self.random.below(1_200));
        self.at(pause, Event::Fault);
        let node = self.any_node();
        let other = self.any_node();
        let span = millis(100 + self.random.below(2_500));
        match self.random.below(6) {
            0 | 1 => {
                self.crash(node);
                self.at(span, Event::Restart { node });
            }
            2 => {
                self.cut.insert((node, other));
                self.at(
                    span,
                    Event::Heal {
                        from: node,
                        to: other,
                    },
                );
            }
            3 => {
                self.cut_off(node);
                for (from, to) in self.cut.clone() {
                    self.at(span, Event::Heal { from, to });
                }
            }
            4 => self.stall_disk(node, span),
            _ => {
                if let Some(leader) = self.leading() {
                    self.input(leader, Input::TransferLeadership { to: node })?;
                }
            }
        }

        Ok(())
    }

    /// Wipes a disk while all nodes run, then asks the leader for the replacement until it is
    /// complete.
    pub(crate) fn operator(&mut self) -> Result<(), Violation> {
        self.at(millis(300), Event::Operator);
        let all_up = self.nodes.values().all(|node| node.peer.is_some());
        if self.rejoin == Rejoin::NotNeeded && all_up {
            let name = self.any_node();
            self.rejoin = Rejoin::Wanted {
                new: self.wipe(name),
            };
        }

        let Some(leader) = self.leading() else {
            return Ok(());
        };
        let node = &self.nodes[&leader];
        self.rejoin.update(&node.members);
        let Some(change) = node.peer.as_ref().unwrap().next_member_change() else {
            return Ok(());
        };

        self.tokens += 1;
        let token = self.tokens;
        self.input(leader, Input::ChangeMembers { token, change })
    }
}
