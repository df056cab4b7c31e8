//! Verifies this node's audit log: its hash chain, and its last hash against the copies in redb, in
//! the replicated state and on the other nodes.

use std::time::Duration;

use super::HistoryReader;
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::answer::verification::{AuditVerification, ChainFault, HeadCopy, HeadSource};
use tanist_model::basics::chain::{
    ChainCheck, ChainHead, HeadComparison, Tampering, compare_heads,
};
use tanist_model::basics::ids::{NodeId, RecordIndex};
use tanist_store::audit::AuditError;

const CONSENSUS_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a verification waits for the audit log to store records that are known to exist. New
/// records arrive within milliseconds, so a record that is still missing then is reported as a
/// fault.
const HEADS_REACHED_TIMEOUT: Duration = Duration::from_secs(3);

const HEAD_POLL_INTERVAL: Duration = Duration::from_millis(50);

impl HistoryReader {
    pub(super) async fn verify(
        &self,
        given: Option<ChainHead>,
    ) -> Result<OperatorResponse, AuditError> {
        if self.awaits_admission().await {
            return Ok(OperatorResponse::Refused(RequestRefusal::NotAdmitted));
        }

        // Read the copies of the head before the audit log itself. An intact log must then reach at
        // least as far as each copy.
        let mut other_heads = self.other_heads().await;
        self.wait_for_heads(&other_heads).await?;
        other_heads.extend(given.map(|head| (HeadSource::Given, Some(head))));

        let (head, mut faults) = match self.store.verify().await? {
            ChainCheck::Intact(head) => (head, Vec::new()),
            ChainCheck::Broken { at, tampering } => {
                (self.store.head().await?, vec![chain_fault(at, tampering)])
            }
        };

        for (source, other) in &other_heads {
            let Some(other) = *other else { continue };
            let stored_hash = self.store.head_at(other.index).await?.map(|head| head.hash);
            match compare_heads(head, other, |_| stored_hash) {
                HeadComparison::Contains { .. } => {}
                HeadComparison::RecordsMissing { .. } => {
                    faults.push(ChainFault::Truncated {
                        last: head.index,
                        source: *source,
                        source_last: other.index,
                    });
                }
                HeadComparison::Differs { at } if stored_hash.is_none() => {
                    faults.push(ChainFault::NotStored {
                        index: at,
                        source: *source,
                    });
                }
                HeadComparison::Differs { at } => faults.push(ChainFault::Differs {
                    index: at,
                    source: *source,
                }),
            }
        }

        // The last head that a disconnected node has reported is still in memory. It was compared
        // above, because it can reveal a fault. But do not list it as a confirmation.
        let disconnected = self.disconnected_peers().await;
        for (source, head) in &mut other_heads {
            if matches!(*source, HeadSource::Peer(node) if disconnected.contains(&node)) {
                *head = None;
            }
        }

        let to_copy = |(source, head): (HeadSource, Option<ChainHead>)| HeadCopy {
            source,
            head: head.map(|head| (head.index, head.hash)),
        };
        let compared = other_heads.into_iter().map(to_copy).collect();
        Ok(OperatorResponse::Verified(Box::new(AuditVerification {
            node: self.me,
            last: head.index,
            head: head.hash,
            faults,
            other_heads: compared,
            gaps: self.store.gaps().await?,
        })))
    }

    /// Returns the copies of the last hash outside the audit log. A copy is `None` if it is not
    /// available.
    async fn other_heads(&self) -> Vec<(HeadSource, Option<ChainHead>)> {
        let heads = self.heads.borrow().clone();
        let mut other_heads = vec![(HeadSource::Committed, heads.get(&self.me).copied())];
        if let Some(consensus) = &self.consensus {
            let checkpoint = consensus.read_checkpoint(CONSENSUS_TIMEOUT).await;
            other_heads.insert(0, (HeadSource::Checkpoint, checkpoint));
        }
        other_heads.extend(
            self.peers
                .iter()
                .map(|node| (HeadSource::Peer(*node), heads.get(node).copied())),
        );
        other_heads
    }

    /// Returns the nodes whose connection is down, or all of them if that is not known.
    async fn disconnected_peers(&self) -> Vec<NodeId> {
        let Some(consensus) = &self.consensus else {
            return Vec::new();
        };

        let mut peers = self.peers.clone();
        if let Some(status) = consensus.status(CONSENSUS_TIMEOUT).await {
            peers.retain(|node| status.links.get(node).is_some_and(|link| !link.up));
        }
        peers
    }

    async fn wait_for_heads(
        &self,
        other_heads: &[(HeadSource, Option<ChainHead>)],
    ) -> Result<(), AuditError> {
        let furthest = other_heads
            .iter()
            .filter_map(|(_, head)| head.map(|head| head.index))
            .max();
        let Some(furthest) = furthest else {
            return Ok(());
        };

        let reached = async {
            while self.store.head().await?.index < furthest {
                tokio::time::sleep(HEAD_POLL_INTERVAL).await;
            }
            Ok(())
        };

        // A timeout is not an error here, because the comparison reports the missing records.
        tokio::time::timeout(HEADS_REACHED_TIMEOUT, reached)
            .await
            .unwrap_or(Ok(()))
    }
}

pub(super) fn chain_fault(at: RecordIndex, tampering: Tampering) -> ChainFault {
    match tampering {
        Tampering::Dropped => ChainFault::Missing { index: at },
        Tampering::Changed | Tampering::Inserted | Tampering::Reordered => {
            ChainFault::Broken { index: at }
        }
    }
}
