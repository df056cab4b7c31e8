//! The prost messages of `proto/peers.proto`, generated at build time: messages between nodes and
//! stored data.
//!
//! These types are not validated. [`super::check`] validates messages from other nodes.

mod generated {
    include!(concat!(env!("OUT_DIR"), "/tanist.peers.v1.rs"));
}

pub use generated::*;

/// A Raft message in the form in which it travels between nodes.
pub type RaftPeerMessage = RaftMessage;
