//! Transfers the Raft leadership when a node shuts down.

use std::time::Duration;

use tokio::sync::watch;

use super::LedgerHandle;
use tanist_core::consensus::RaftRole;
use tanist_model::ids::NodeId;
use tanist_model::trio::NodeRole;

/// How long a node delays its shutdown for the transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// Transfers the leadership to another node, so that the trio does not have to wait for an election.
///
/// Returns at once if this node does not lead. If the transfer takes too long, the node stops anyway and the other
/// nodes elect a leader. `role` is this node's role as reported to its driver.
pub async fn transfer_leadership(ledger: &LedgerHandle, me: NodeId, mut role: watch::Receiver<NodeRole>) {
    let Some(status) = ledger.status(TRANSFER_TIMEOUT).await else { return };
    if status.peer.leadership.role != RaftRole::Leading {
        return;
    }
    // Choose the reachable voter with the longest log, because it catches up fastest.
    let up = |node: &NodeId| *node != me && status.links.get(node).is_some_and(|link| link.up);
    let votes = |node: &NodeId| status.peer.members.voters.contains(node);
    let candidates = status.peer.matched.iter().filter(|(node, _)| up(node) && votes(node));
    let Some((target, _)) = candidates.max_by_key(|(node, index)| (**index, **node)) else { return };
    tracing::info!("transferring the Raft leadership to {target}");
    ledger.transfer_leadership(*target);
    let another_leads = role.wait_for(|role| matches!(role, NodeRole::Follower { .. }));
    if tokio::time::timeout(TRANSFER_TIMEOUT, another_leads).await.is_err() {
        tracing::warn!("{target} did not take over the Raft leadership in time; the other nodes will elect a leader");
    }
}
