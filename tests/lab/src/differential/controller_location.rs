//! Where the active controller must run before the fault. This only matters for combined nodes.

use super::script::FAULTY_BROKER;
use super::state::InitialState;
use tanist_model::basics::ids::ControllerId;

/// The controller in the faulty broker's process. Both have the same ID.
pub const FAULTY_CONTROLLER: ControllerId = ControllerId(FAULTY_BROKER.0);

/// Whether the active controller shares its process with the faulty broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ControllerLocation {
    OnFaultyBroker,
    Elsewhere,
}

impl ControllerLocation {
    /// Returns the location that a state needs, or `None` if brokers and controllers run in
    /// separate processes.
    pub fn required_for(state: InitialState) -> Option<Self> {
        match state {
            InitialState::CombinedKilled
            | InitialState::CombinedStopped
            | InitialState::CombinedTerminated
            | InitialState::CombinedDiskStalled
            | InitialState::CombinedCut => Some(Self::OnFaultyBroker),
            InitialState::CombinedStandbyKilled => Some(Self::Elsewhere),
            _ => None,
        }
    }

    /// Returns whether this controller runs at the location.
    pub fn matches(self, id: ControllerId) -> bool {
        match self {
            Self::OnFaultyBroker => id == FAULTY_CONTROLLER,
            Self::Elsewhere => id != FAULTY_CONTROLLER,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::differential::state::ClusterKind;

    #[test]
    fn location_is_defined_only_for_combined_nodes() {
        for &state in InitialState::ALL {
            assert_eq!(
                ControllerLocation::required_for(state).is_some(),
                state.cluster_kind() == ClusterKind::Combined,
                "{state}"
            );
        }
    }
}
