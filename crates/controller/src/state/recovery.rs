//! What a recovery from a backup or from one node does to the replicated state.

use super::{OperatorPause, State};
use tanist_model::audit::change::ChangeStatus;
use tanist_model::audit::record::{AuditRecord, Withdrawal};
use tanist_model::basics::ids::Person;
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::restart::{RestartEvent, RestartStatus, RestartStep, RestartStop};

const REASON: &str = "Tanist was recovered: check roles and changes before you resume";

impl State {
    /// Pauses Tanist after a recovery of the trio, withdraws the plans that wait for approval, and
    /// stops changes and a rolling restart. People may have cancelled them in audit records that
    /// are lost.
    ///
    /// Open intents stay, but cannot run, because their term has ended (invariant 2). The next
    /// trio leader reads from Kafka what became of them, and records their outcomes.
    pub(super) fn apply_recovery(&mut self, record: &AuditRecord, by: &Person) {
        let reason = match &self.operator_pause {
            Some(earlier) => format!(
                "{REASON} (paused before by {}: {})",
                earlier.by.0, earlier.reason
            ),
            None => REASON.to_owned(),
        };
        self.operator_pause = Some(OperatorPause {
            by: by.clone(),
            reason,
            since: record.at,
            wall_ms: record.wall_ms,
        });

        while let Some(digest) = self.pending_approvals.keys().next().copied() {
            self.withdraw_plan(&digest, &Withdrawal::TrioRecovered);
        }

        if let Some(restart) = &self.restart
            && restart.status == RestartStatus::Running
        {
            let stop = RestartEvent::Step(RestartStep::Stop(RestartStop::TrioRecovered));
            self.apply_restart(record, &stop, &by.clone().into());
        }

        for change in self.changes.values_mut() {
            match change.status {
                ChangeStatus::AwaitingApproval { .. } => {
                    change.status = ChangeStatus::OutOfDate {
                        why: ChangeRefusal::TrioRecovered,
                    };
                    change.ended_at = change.has_ended().then_some(record.at);
                }
                ChangeStatus::Running => {
                    change.status = ChangeStatus::Paused {
                        by: by.clone(),
                        reason: REASON.to_owned(),
                    };
                }
                _ => {}
            }
        }
    }
}
