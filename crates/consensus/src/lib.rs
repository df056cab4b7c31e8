//! Raft without network, disk or clock: one member of the trio as a state machine on top of
//! raft-rs.
//!
//! [`Peer::step`] takes one [`Input`] and returns [`Output`]s, which the caller must carry out in
//! order. Production and the simulator use the same code with a real or a simulated disk and
//! network.
//!
//! raft-rs needs this code around it:
//! - It panics on invalid messages, so [`check`] validates every message first.
//! - Its protobuf parser must not see bytes from the network, so [`convert`] copies each field from
//!   prost messages.
//! - It draws election timeouts from the thread's random numbers. [`Peer`] replaces them with
//!   timeouts from its own seed, so that equal inputs give equal outputs.
//! - It reads its storage synchronously, so [`log::MemLog`] keeps the log in memory.
//! - It forwards proposals without reporting their outcome, so only the leader accepts proposals.
//!
//! Inputs and outputs call other nodes by their names. [`Members`], votes and the contents of
//! messages use Raft IDs: see [`raft_id`].
//!
//! If raft-rs panics, an invariant is broken. The process must then end; do not catch the panic.

pub mod check;
mod convert;
mod election;
mod identity;
pub mod io;
mod joining;
pub mod log;
pub mod members;
mod peer;
mod ready;
mod snapshots;
mod start;
pub mod wire;

pub use check::Rejected;
pub use convert::{snapshot_from_wire, snapshot_to_wire};
pub use identity::{Admission, NAME_MAX, NotAdmitted, Standing, TrioId, name_of, raft_id};
pub use io::{
    CommittedEntries, DropReason, HardState, Input, Leadership, LogEntry, LogPosition, Output,
    PeerFault, Persist, PersistToken, RaftProposal, RaftRole, SnapshotWrite,
};
pub use members::{MemberChange, Members, next_change};
pub use peer::{Peer, PeerStatus};
pub use start::{PeerOptions, RecoveredState, SnapshotData, StartError};
