//! An operator who replaces a wiped node. Its new ID joins as a learner and then takes the place of
//! the old ID.

use tanist_core::consensus::{Input, Members, next_change};
use tanist_model::ids::NodeId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rejoin {
    NotNeeded,
    /// The disk of `gone` was wiped, and `new` has started in its place.
    Wanted {
        gone: NodeId,
        new: NodeId,
    },
    /// `new` votes, and `gone` is not a member any more.
    Done,
}

impl Rejoin {
    pub(crate) fn is_done(self) -> bool {
        self == Self::Done
    }

    pub(crate) fn next(&mut self, token: u64, members: &Members) -> Option<Input> {
        let Self::Wanted { gone, new } = *self else {
            return None;
        };

        if members.voters.contains(&new) && members.voters_outgoing.is_empty() {
            assert!(
                !members.all().contains(&gone),
                "the replacement must be a single step"
            );
            *self = Self::Done;
            return None;
        }

        let voters = members
            .voters
            .iter()
            .chain(&members.voters_outgoing)
            .copied();
        let wanted = voters.filter(|node| *node != gone).chain([new]).collect();
        let change = next_change(members, &wanted)?;
        Some(Input::ChangeMembers { token, change })
    }
}
