//! The members of the trio and the rules for changing them.
//!
//! A node that has lost its disk returns under a new Raft ID, first as a learner, then as a voter
//! in place of the old ID. A trio that one node has begun grows to three voters in the same way.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use raft::eraftpb;

use super::convert;
use super::identity::{name_of, store_of, with_name_of};
use super::io::DropReason;
use super::log::MemLog;
use super::wire::MemberChanges;
use super::wire::member_changes::single::Kind as SingleKind;
use super::wire::member_changes::{Single, Transition};
use tanist_model::basics::ids::NodeId;

/// Longer member lists are refused. The trio needs at most four voters and two learners.
pub const MEMBERS_MAX: usize = 16;

/// The number of voters in a complete trio.
pub(super) const TRIO_SIZE: usize = 3;

/// A learner may lack at most this many entries when it becomes a voter. One append message carries
/// about as many.
const LEARNER_LAG_ENTRIES_MAX: u64 = 1_000;

/// The members of the trio. The last three fields are set only while a change of members is in
/// progress (joint consensus).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Members {
    /// Nodes that vote and whose acknowledgements count.
    pub voters: BTreeSet<NodeId>,
    /// Nodes that only receive the log.
    pub learners: BTreeSet<NodeId>,
    /// The voters before the change. Until it is complete, a majority of them must agree too.
    pub voters_outgoing: BTreeSet<NodeId>,
    /// Outgoing voters that become learners when the change is complete.
    pub learners_next: BTreeSet<NodeId>,
    /// Whether the leader completes the change by itself.
    pub auto_leave: bool,
}

impl Members {
    /// Returns a configuration with these voters, no learners and no change in progress.
    pub fn voters(voters: impl IntoIterator<Item = NodeId>) -> Self {
        Self {
            voters: voters.into_iter().collect(),
            ..Self::default()
        }
    }

    /// Returns all voters and learners, including those of a change in progress.
    pub fn all(&self) -> BTreeSet<NodeId> {
        let groups = [
            &self.voters,
            &self.learners,
            &self.voters_outgoing,
            &self.learners_next,
        ];
        groups.into_iter().flatten().copied().collect()
    }

    /// Returns the store of each voter by its name, for the audit log.
    pub fn stores(&self) -> BTreeMap<NodeId, String> {
        self.voters
            .iter()
            .filter_map(|id| Some((name_of(*id), store_of(*id)?)))
            .collect()
    }

    /// Checks the members for contradictions that would make raft-rs panic.
    pub fn check(&self) -> Result<(), &'static str> {
        let all = self.all();
        if all.len() > MEMBERS_MAX {
            return Err("there are too many members");
        }
        if all.contains(&NodeId(0)) {
            return Err("a member has ID 0");
        }
        if self.voters.is_empty() {
            return Err("there are no voters");
        }

        for voters in [&self.voters, &self.voters_outgoing] {
            if voters
                .iter()
                .any(|id| with_name_of(*id, voters) != Some(*id))
            {
                return Err("two voters have the same name");
            }
        }

        let voting = |id: &NodeId| self.voters.contains(id) || self.voters_outgoing.contains(id);
        if self.learners.iter().any(voting) {
            return Err("a learner is also a voter");
        }

        if !self.learners_next.is_subset(&self.voters_outgoing)
            || !self.learners_next.is_disjoint(&self.voters)
        {
            return Err("a future learner is not an outgoing voter");
        }

        if self.voters_outgoing.is_empty() && self.auto_leave {
            return Err("auto_leave is set without a change in progress");
        }

        Ok(())
    }
}

/// One step in replacing or removing a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberChange {
    /// Add a new node as a learner.
    AddLearner(NodeId),
    /// Make a learner a voter and remove the voter that it replaces, in one step. The learner must
    /// have caught up.
    Replace { learner: NodeId, replaced: NodeId },
    /// Make a learner a voter of a trio that is not complete. The learner must have caught up.
    Promote(NodeId),
    /// Remove a learner, or a voter without replacing it.
    Remove(NodeId),
}

/// Returns the next change that brings the members closer to the wanted Raft IDs, or `None` if
/// there is nothing to do.
///
/// A new node replaces the voter that has its name, or else a voter whose name is not wanted, or
/// else it takes a free place. No voter is removed otherwise, so a mistake in the settings never
/// costs a vote. The leader calls this regularly and can ignore a refused change, because the next
/// call returns it again.
pub fn next_change(present: &Members, wanted: &BTreeSet<NodeId>) -> Option<MemberChange> {
    if !present.voters_outgoing.is_empty() {
        return None;
    }
    if let Some(unwanted) = present.learners.difference(wanted).next() {
        return Some(MemberChange::Remove(*unwanted));
    }

    let learner = present.learners.first();
    let new = *learner.or_else(|| wanted.difference(&present.voters).next())?;
    let unwanted = present
        .voters
        .iter()
        .copied()
        .find(|voter| with_name_of(*voter, wanted).is_none());

    let promotion = match with_name_of(new, &present.voters).or(unwanted) {
        Some(replaced) => MemberChange::Replace {
            learner: new,
            replaced,
        },
        None if present.voters.len() < TRIO_SIZE => MemberChange::Promote(new),
        None => return None,
    };
    Some(if learner.is_some() {
        promotion
    } else {
        MemberChange::AddLearner(new)
    })
}

/// Encodes a change as the body of a log entry, if the leader can make this change now.
pub(super) fn plan_change(
    raft: &raft::Raft<MemLog>,
    change: MemberChange,
) -> Result<Vec<u8>, DropReason> {
    let mut members = convert::members_from_raft(&raft.prs().conf().to_conf_state());
    if raft.has_pending_conf() || !members.voters_outgoing.is_empty() {
        return Err(DropReason::ChangePending);
    }

    let singles = match change {
        MemberChange::AddLearner(node) => {
            if node == NodeId(0)
                || members.all().contains(&node)
                || members.all().len() >= MEMBERS_MAX
            {
                return Err(DropReason::ImpossibleChange);
            }
            vec![(SingleKind::AddLearner, node)]
        }
        MemberChange::Replace { learner, replaced } => {
            refuse_self(raft, replaced)?;
            if !members.voters.remove(&replaced) {
                return Err(DropReason::ImpossibleChange);
            }
            check_promotion(raft, &members, learner)?;

            vec![
                (SingleKind::AddVoter, learner),
                (SingleKind::Remove, replaced),
            ]
        }
        MemberChange::Promote(learner) => {
            check_promotion(raft, &members, learner)?;
            vec![(SingleKind::AddVoter, learner)]
        }
        MemberChange::Remove(node) => {
            refuse_self(raft, node)?;
            let last_voter = members.voters.contains(&node) && members.voters.len() == 1;
            if last_voter || !members.all().contains(&node) {
                return Err(DropReason::ImpossibleChange);
            }
            vec![(SingleKind::Remove, node)]
        }
    };

    Ok(encode(&singles))
}

/// Checks that a learner has caught up, and that none of the remaining voters has its name.
fn check_promotion(
    raft: &raft::Raft<MemLog>,
    remaining: &Members,
    learner: NodeId,
) -> Result<(), DropReason> {
    if !remaining.learners.contains(&learner) || with_name_of(learner, &remaining.voters).is_some()
    {
        return Err(DropReason::ImpossibleChange);
    }

    let matched = raft
        .prs()
        .get(learner.0)
        .map_or(0, |progress| progress.matched);

    // 0 means that the learner has not received its first snapshot yet.
    if matched == 0 || matched.saturating_add(LEARNER_LAG_ENTRIES_MAX) < raft.raft_log.last_index()
    {
        return Err(DropReason::LearnerBehind);
    }

    Ok(())
}

/// Refuses to remove this node itself. raft-rs panics if a leader has removed itself and then
/// writes its next entry.
fn refuse_self(raft: &raft::Raft<MemLog>, node: NodeId) -> Result<(), DropReason> {
    if node.0 == raft.id {
        Err(DropReason::WouldRemoveLeader)
    } else {
        Ok(())
    }
}

fn encode(singles: &[(SingleKind, NodeId)]) -> Vec<u8> {
    let changes = singles
        .iter()
        .map(|(kind, node)| Single {
            kind: i32::from(*kind),
            node_id: node.0,
        })
        .collect();
    MemberChanges {
        transition: i32::from(Transition::Auto),
        changes,
    }
    .encode_to_vec()
}

/// Decodes the body of a log entry of kind `Members`. Returns `None` if it is invalid.
pub(super) fn decode(body: &[u8]) -> Option<eraftpb::ConfChangeV2> {
    let changes = MemberChanges::decode(body).ok()?;
    if changes.changes.len() > MEMBERS_MAX {
        return None;
    }

    let mut decoded = eraftpb::ConfChangeV2::default();
    decoded.set_transition(match Transition::try_from(changes.transition).ok()? {
        Transition::Auto => eraftpb::ConfChangeTransition::Auto,
        Transition::Implicit => eraftpb::ConfChangeTransition::Implicit,
        Transition::Explicit => eraftpb::ConfChangeTransition::Explicit,
    });
    for change in changes.changes {
        if change.node_id == 0 {
            return None;
        }

        let mut single = eraftpb::ConfChangeSingle {
            node_id: change.node_id,
            ..eraftpb::ConfChangeSingle::default()
        };
        single.set_change_type(match SingleKind::try_from(change.kind).ok()? {
            SingleKind::AddVoter => eraftpb::ConfChangeType::AddNode,
            SingleKind::Remove => eraftpb::ConfChangeType::RemoveNode,
            SingleKind::AddLearner => eraftpb::ConfChangeType::AddLearnerNode,
        });

        decoded.mut_changes().push(single);
    }

    Some(decoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn contradictory_members_are_refused() {
        let trio = Members::voters([NodeId(1), NodeId(2), NodeId(3)]);
        assert_eq!(trio.check(), Ok(()));
        let voters_outgoing = set(&[1, 2, 3]);
        let replacing = Members {
            voters: set(&[1, 2, 4]),
            voters_outgoing,
            auto_leave: true,
            ..Members::default()
        };

        assert_eq!(replacing.check(), Ok(()));
        for (members, error) in [
            (Members::default(), "there are no voters"),
            (
                Members::voters(set(&[1, 2, 0x1_0002])),
                "two voters have the same name",
            ),
            (
                Members {
                    learners: set(&[2]),
                    ..trio.clone()
                },
                "a learner is also a voter",
            ),
            (
                Members {
                    learners_next: set(&[9]),
                    ..trio.clone()
                },
                "a future learner is not an outgoing voter",
            ),
            (
                Members {
                    auto_leave: true,
                    ..trio.clone()
                },
                "auto_leave is set without a change in progress",
            ),
            (
                Members {
                    learners: set(&[0]),
                    ..trio.clone()
                },
                "a member has ID 0",
            ),
            (
                Members::voters((1..=17).map(NodeId)),
                "there are too many members",
            ),
        ] {
            assert_eq!(members.check(), Err(error), "{members:?}");
        }
    }

    #[test]
    fn new_node_is_a_learner_before_it_replaces_a_voter() {
        let n3 = NodeId(3);
        let n4 = NodeId(4);
        let n5 = NodeId(5);
        let trio = Members {
            voters: set(&[1, 2, 3]),
            ..Members::default()
        };
        let with = |learners: &[u64]| Members {
            learners: set(learners),
            ..trio.clone()
        };

        let joint = Members {
            voters_outgoing: set(&[1, 2, 3]),
            auto_leave: true,
            ..trio.clone()
        };
        let replace = MemberChange::Replace {
            learner: n4,
            replaced: n3,
        };

        for (present, wanted, expected) in [
            (trio.clone(), set(&[1, 2, 3]), None),
            (
                trio.clone(),
                set(&[1, 2, 4]),
                Some(MemberChange::AddLearner(n4)),
            ),
            (with(&[4]), set(&[1, 2, 4]), Some(replace)),
            (
                with(&[4, 5]),
                set(&[1, 2, 4]),
                Some(MemberChange::Remove(n5)),
            ),
            (with(&[4]), set(&[1, 2, 3]), Some(MemberChange::Remove(n4))),
            // A missing or an additional node is a mistake in the configuration.
            (trio.clone(), set(&[1, 2]), None),
            (trio.clone(), set(&[1, 2, 3, 4]), None),
            (joint, set(&[1, 2, 4]), None),
        ] {
            assert_eq!(
                next_change(&present, &wanted),
                expected,
                "{present:?} {wanted:?}"
            );
        }
    }

    #[test]
    fn encoded_member_change_can_be_decoded() {
        let body = encode(&[
            (SingleKind::AddVoter, NodeId(4)),
            (SingleKind::Remove, NodeId(3)),
        ]);
        let decoded = decode(&body).expect("a change");
        let read: Vec<_> = decoded
            .get_changes()
            .iter()
            .map(|c| (c.get_change_type(), c.node_id))
            .collect();

        assert_eq!(
            read,
            [
                (eraftpb::ConfChangeType::AddNode, 4),
                (eraftpb::ConfChangeType::RemoveNode, 3)
            ]
        );
    }

    #[test]
    fn invalid_member_change_is_not_decoded() {
        assert_eq!(decode(&[0xff; 9]), None);
        assert_eq!(decode(&encode(&[(SingleKind::AddVoter, NodeId(0))])), None);
    }
}
