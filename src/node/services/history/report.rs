//! Compares what the nodes have stored, and reports the condition of this node's audit log.

use super::History;
use tanist_controller::event::AuditReport;
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::NodeId;
use tanist_store::audit::AuditError;

/// A node that lacks records is reported after this many rounds (one per second) in which it has
/// stored none. In this time, it asks each other node several times.
const STALLED_ROUNDS_MAX: u32 = 20;

impl History {
    pub(super) async fn publish_report(&mut self) {
        let usage = self.store.disk_usage().await;
        let mut report = AuditReport {
            store_bytes: usage.map(|usage| usage.store_bytes),
            stored: Some(self.head),
            is_behind: self.head.index < self.committed_head.index,
            proposed_gap: None,
            problems: self.count_stalls(),
        };
        if self.failure.is_none()
            && let Err(error) = self.check_store(&mut report).await
        {
            self.fail(&error);
        }

        // This comes after `check_store`, which deletes no expired records while there is a problem.
        let me = self.store.node();
        if let Some(failure) = &self.failure {
            report
                .problems
                .push(format!("{me} cannot store records: {}.", failure.why));
        } else if usage.is_some_and(|usage| usage.is_tight()) {
            report.problems.push(format!(
                "The disk of {me} is filling up: enlarge the disk of node.data_dir, or set \
                 audit.retention. A node with a full disk stops."
            ));
        }

        if *self.report.borrow() != report {
            self.report.send_replace(report);
        }
    }

    /// Returns a sentence for each node that has lacked the same record for too long.
    fn count_stalls(&mut self) -> Vec<String> {
        let mut behind = self.heads.borrow().clone();
        behind.insert(self.store.node(), self.head);
        behind.retain(|_, head| head.index < self.committed_head.index);
        self.stalls
            .retain(|node, (head, _)| behind.get(node).copied() == Some(*head));

        let mut problems = Vec::new();
        for (node, head) in behind {
            let (_, rounds) = self.stalls.entry(node).or_insert((head, 0));
            *rounds = rounds.saturating_add(1);
            if *rounds > STALLED_ROUNDS_MAX {
                problems.push(stall_text(node, head));
            }
        }
        problems
    }

    async fn check_store(&mut self, report: &mut AuditReport) -> Result<(), AuditError> {
        let me = self.store.node();
        let heads = self.heads.borrow().clone();
        for (node, head) in heads {
            // If the other node is ahead, this node has no record to compare. The other node then
            // makes the comparison itself.
            let own = self.store.head_at(head.index).await?;
            if node != me && own.is_some_and(|own| own != head) {
                report.problems.push(format!(
                    "{} and {} have stored different histories: export both audit logs, then \
                     replace the node that differs from the other two.",
                    me.min(node),
                    me.max(node)
                ));
            }
        }

        // Look for gaps without a recorded reason only after Raft has replayed its log. Until then,
        // the newest recorded gaps are not known.
        if self.delivered_head.index >= self.head.index {
            for gap in self.store.gaps().await? {
                if !self.recorded_gaps.contains(&gap) {
                    report.problems.push(format!(
                        "{me} lacks records {} to {}, and no record says why: stop {me}, move the \
                         folder audit out of its node.data_dir, and start it.",
                        gap.after.next_index(),
                        gap.end.index
                    ));
                }
            }
        }

        // While there is a problem, such as copies that differ, do not propose to delete expired
        // records: people need them as evidence. A node that lacks records still proposes a gap for
        // those.
        if report.problems.is_empty() || report.is_behind {
            report.proposed_gap = self.proposed_gap().await?;
        }
        Ok(())
    }
}

fn stall_text(node: NodeId, stored: ChainHead) -> String {
    if stored == ChainHead::GENESIS {
        return format!(
            "{node} has stored no record yet. If `tanist status` on {node} says that it is not \
             admitted, follow \"Lost disks\" in docs/guides/backups.md. Otherwise check its disk \
             and its log, and start all nodes that are stopped."
        );
    }

    format!(
        "{node} has not stored the records from {} on: check its disk and its log, and start all \
         nodes that are stopped.",
        stored.next_index()
    )
}
