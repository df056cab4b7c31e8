//! Defines which actions are tested in which state, and why the other cells are empty.
//!
//! The expected results are recorded from real Kafka (`tests/fixtures/kafka_behaviour/*.ndjson`).

use super::action::Action;
use super::state::InitialState;

/// Returns why a cell is not tested, or `None` if it is.
pub fn skip_reason(state: InitialState, action: Action) -> Option<&'static str> {
    match (state, action) {
        (InitialState::Healthy, Action::ReorderUnclean) => {
            Some("a partition with a leader refuses an unclean election: see unclean")
        }
        (
            InitialState::Healthy
            | InitialState::Killed
            | InitialState::Stopped
            | InitialState::DiskStalled
            | InitialState::Shrunk,
            Action::RemoveFromIsr,
        )
        | (InitialState::Killed, Action::RemoveFromIsrAgain)
        | (InitialState::Shrunk, Action::RemoveFromIsrCancel) => None,
        (_, Action::RemoveFromIsr | Action::RemoveFromIsrAgain) => {
            Some("Tanist sends this request only after failures like these: see killed, stopped")
        }
        (_, Action::RemoveFromIsrCancel) => {
            Some("there is nothing to cancel while all replicas are in sync: see shrunk")
        }
        (InitialState::Healthy, _) => None,
        (_, Action::Restart) => Some(
            "only healthy brokers are restarted, because each state has its own recovery: see \
             healthy",
        ),
        (InitialState::Leaderless, Action::ReorderUnclean) => None,
        (InitialState::Shrunk | InitialState::UnderMinIsr, Action::ReorderUnclean) => None,
        (_, Action::ReorderUnclean) => {
            Some("a partition with a leader refuses an unclean election: see unclean")
        }
        (InitialState::ClientFrozen, Action::None | Action::Preferred | Action::Move) => None,
        (InitialState::ClientFrozen, _) => {
            Some("controllers and replicas see no difference: see client-cut")
        }
        (InitialState::Deleted, action) => deleted(action),
        (InitialState::SoleReplica, action) => sole_replica(action),
        (InitialState::Reassigning, action) => reassigning(action),
        (InitialState::DeviceStalled, action) => {
            skip_uncovered(action, Coverage::TanistRequests, SEE_DISK_STALLED)
        }
        (InitialState::Imbalanced, Action::None | Action::Preferred | Action::Reorder) => None,
        (InitialState::Imbalanced, _) => {
            Some("the response does not depend on the leader: see healthy")
        }
        (InitialState::CombinedKilled, action) => {
            skip_uncovered(action, Coverage::TanistRequests, SEE_KILLED)
        }
        (InitialState::CombinedStopped, action) => {
            skip_uncovered(action, Coverage::TanistRequests, SEE_STOPPED)
        }
        (InitialState::CombinedTerminated, action) => {
            skip_uncovered(action, Coverage::Minimal, SEE_TERMINATED)
        }
        (InitialState::CombinedStandbyKilled, action) => {
            skip_uncovered(action, Coverage::Minimal, SEE_KILLED_APART)
        }
        (InitialState::CombinedDiskStalled, action) => {
            skip_uncovered(action, Coverage::TanistRequests, SEE_DISK_STALLED_APART)
        }
        (InitialState::CombinedCut, action) => skip_uncovered(action, Coverage::Minimal, SEE_CUT),
        (_, _) => None,
    }
}

fn deleted(action: Action) -> Option<&'static str> {
    match action {
        Action::Preferred
        | Action::Unclean
        | Action::Reorder
        | Action::RemoveOnly
        | Action::Cancel
        | Action::DeleteTopic => None,
        Action::None => Some("a deleted topic does not change by itself"),
        Action::Move
        | Action::ReorderUnclean
        | Action::RemoveToOne
        | Action::RemoveFromIsr
        | Action::RemoveFromIsrAgain
        | Action::RemoveFromIsrCancel
        | Action::RemoveGuarded
        | Action::AddReplica
        | Action::Replace
        | Action::UnknownTarget => {
            Some("Kafka looks up the topic before it checks the list: see reorder")
        }
        Action::CreateTopic => Some("a new topic does not depend on the deleted one: see healthy"),
        Action::FenceStale
        | Action::FenceFuture
        | Action::UnregisterUnknown
        | Action::Fence
        | Action::ReorderFence
        | Action::Unregister
        | Action::ReorderUnregister
        | Action::Restart => Some("the request affects brokers, not topics: see healthy"),
    }
}

fn sole_replica(action: Action) -> Option<&'static str> {
    match action {
        Action::Reorder
        | Action::Move
        | Action::ReorderUnclean
        | Action::ReorderFence
        | Action::ReorderUnregister => Some("a single replica cannot be reordered"),
        Action::RemoveOnly
        | Action::RemoveToOne
        | Action::RemoveFromIsr
        | Action::RemoveFromIsrAgain
        | Action::RemoveFromIsrCancel
        | Action::RemoveGuarded => Some("no replica would be left: see replace"),
        _ => None,
    }
}

fn reassigning(action: Action) -> Option<&'static str> {
    match action {
        Action::AddReplica
        | Action::Replace
        | Action::RemoveToOne
        | Action::RemoveFromIsr
        | Action::RemoveFromIsrAgain
        | Action::RemoveFromIsrCancel
        | Action::RemoveGuarded => Some(
            "the list already has three replicas during the reassignment: see remove-only, reorder",
        ),
        Action::ReorderUnclean => {
            Some("a partition with a leader refuses an unclean election: see unclean")
        }
        _ => None,
    }
}

const SEE_DISK_STALLED: &str = "writers then block as on a frozen file system: see disk-stalled";
const SEE_DISK_STALLED_APART: &str =
    "the new active controller follows the same rules: see disk-stalled";
const SEE_CUT: &str = "the broker can still reach the active controller, its own: see healthy";
const SEE_KILLED: &str = "the new active controller follows the same rules: see killed";
const SEE_STOPPED: &str = "the new active controller follows the same rules: see stopped";
const SEE_KILLED_APART: &str = "the active controller does not change: see killed";
const SEE_TERMINATED: &str = "the new active controller follows the same rules: see terminated";

/// How many actions are tested in a state that hardly differs from another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Coverage {
    /// All changes that Tanist requests from Kafka.
    TanistRequests,
    /// Only `none` and `fence`.
    Minimal,
}

fn skip_uncovered(
    action: Action,
    coverage: Coverage,
    reason: &'static str,
) -> Option<&'static str> {
    match action {
        Action::None | Action::Fence => None,
        Action::Preferred
        | Action::Reorder
        | Action::Move
        | Action::ReorderFence
        | Action::Unregister
        | Action::ReorderUnregister => match coverage {
            Coverage::TanistRequests => None,
            Coverage::Minimal => Some(reason),
        },
        _ => Some(reason),
    }
}
