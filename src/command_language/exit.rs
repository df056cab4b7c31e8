//! The exit status of every command.

use std::process::ExitCode;

use super::address::AskError;
use tanist_model::answer::event::PastState;
use tanist_model::answer::response::{AnswerFound, NotFound, OperatorResponse, RequestRefusal};
use tanist_model::answer::status::Quorum;
use tanist_model::audit::change::ChangeStatus;
use tanist_model::change::restart::RestartStatus;
use tanist_model::operator::chat::{Meaning, ModelTurn};

/// The exit code of the process. Scripts rely on these numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExitStatus {
    /// Success.
    Yes = 0,
    No = 1,
    /// The command line or the settings are wrong.
    Usage = 2,
    /// The node or Kafka cannot be reached.
    Unreachable = 3,
    /// Tanist's checks stopped the plan, or it waits, for example for an approval.
    Held = 4,
    /// Tanist has no majority, or the node that answers knows no trio leader.
    NoQuorum = 5,
    /// The reader of standard output has left early. A shell reports the same number after SIGPIPE.
    /// It is not 0, because the unread answer may have been a no.
    ClosedOutput = 141,
}

/// The content of an I/O error if the reader of standard output has left.
#[derive(Debug, thiserror::Error)]
#[error("standard output is closed")]
pub(crate) struct ClosedOutput;

/// An error that sets the exit status of the command.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct CommandError {
    pub status: ExitStatus,
    /// What happened, and what to do next.
    pub message: String,
}

impl From<ExitStatus> for u8 {
    fn from(status: ExitStatus) -> Self {
        status as u8
    }
}

impl From<ExitStatus> for ExitCode {
    fn from(status: ExitStatus) -> Self {
        Self::from(u8::from(status))
    }
}

impl ExitStatus {
    /// Returns the status with which a command ends after it has printed this answer.
    pub fn of_answer(answer: &OperatorResponse) -> Self {
        match answer {
            OperatorResponse::Incomplete { answer, .. } => Self::of_answer(answer),
            // The query itself succeeded, but scripts must notice that Tanist cannot act.
            OperatorResponse::Status(view) if view.quorum == Quorum::Lost => Self::NoQuorum,
            OperatorResponse::Status(_)
            | OperatorResponse::Impacts(_)
            | OperatorResponse::Brokers(_)
            | OperatorResponse::Partitions(_)
            | OperatorResponse::Capacity(_)
            | OperatorResponse::Trends(_)
            | OperatorResponse::Plans(_)
            | OperatorResponse::Plan(_)
            | OperatorResponse::Records(_)
            | OperatorResponse::Record(_)
            | OperatorResponse::ExportPage { .. }
            | OperatorResponse::Incidents(_)
            | OperatorResponse::Groups(_)
            | OperatorResponse::Maintenance(_)
            | OperatorResponse::People(_)
            | OperatorResponse::Events(_)
            | OperatorResponse::Changes(_)
            | OperatorResponse::Advice(_)
            | OperatorResponse::Snapshot(_)
            | OperatorResponse::Done { .. } => Self::Yes,
            OperatorResponse::Change(view) => match view.summary.status {
                // A preview has no ID and waits for nothing.
                ChangeStatus::AwaitingApproval { .. } if view.summary.id.is_some() => Self::Held,
                _ if view.summary.is_held() => Self::Held,
                _ if view.summary.status.is_fulfilled() => Self::Yes,
                ChangeStatus::Expired
                | ChangeStatus::OutOfDate { .. }
                | ChangeStatus::Failed { .. } => Self::No,
                _ => Self::Yes,
            },
            OperatorResponse::RestartCheck(view) if view.may_restart => Self::Yes,
            OperatorResponse::Restart(view)
                if !matches!(view.restart.status, RestartStatus::Stopped(_)) =>
            {
                Self::Yes
            }
            OperatorResponse::Checkup(view) if view.checkup.has_passed() => Self::Yes,
            OperatorResponse::AlertsTested(results)
                if results.iter().all(|result| result.problem.is_none()) =>
            {
                Self::Yes
            }
            OperatorResponse::Verified(verification) if verification.faults.is_empty() => Self::Yes,
            OperatorResponse::Explained(explanation) if explanation.found == AnswerFound::Yes => {
                Self::Yes
            }
            OperatorResponse::Risks(view) if view.risks.is_empty() && view.impacts.is_empty() => {
                Self::Yes
            }
            OperatorResponse::WhatIf(view) if view.is_safe() => Self::Yes,
            OperatorResponse::SingleFailures(view) if view.is_safe() => Self::Yes,
            OperatorResponse::Replayed(view) if view.is_repeatable() => Self::Yes,
            // An unknown broker or rack in `tanist whatif` is a usage error. Status 1 would mean
            // that partitions stop.
            OperatorResponse::NotFound(NotFound::FailureTarget { .. }) => Self::Usage,
            OperatorResponse::Said(ModelTurn::Message(_)) => Self::Yes,
            OperatorResponse::Interpreted(view) => match view.meaning {
                Meaning::Command(_) => Self::Yes,
                Meaning::Unclear(_) | Meaning::NotUnderstood => Self::Usage,
            },
            OperatorResponse::PastPartition(view)
                if matches!(view.state, PastState::Known { .. }) =>
            {
                Self::Yes
            }
            OperatorResponse::Said(_)
            | OperatorResponse::RestartCheck(_)
            | OperatorResponse::Restart(_)
            | OperatorResponse::Checkup(_)
            | OperatorResponse::AlertsTested(_)
            | OperatorResponse::Verified(_)
            | OperatorResponse::Explained(_)
            | OperatorResponse::Risks(_)
            | OperatorResponse::WhatIf(_)
            | OperatorResponse::SingleFailures(_)
            | OperatorResponse::Replayed(_)
            | OperatorResponse::PastPartition(_)
            | OperatorResponse::Superseded { .. }
            | OperatorResponse::NotFound(_) => Self::No,
            OperatorResponse::MoreApprovalsNeeded { .. }
            | OperatorResponse::PendingApproval { .. } => Self::Held,
            OperatorResponse::Refused(refusal) => Self::of_refusal(refusal),
            OperatorResponse::NotTrioLeader { .. } | OperatorResponse::OutcomeUnknown => {
                Self::Unreachable
            }
            OperatorResponse::NoQuorum { .. } => Self::NoQuorum,
        }
    }

    fn of_refusal(refusal: &RequestRefusal) -> Self {
        match refusal {
            RequestRefusal::Change(why) if why.is_fulfilled() => Self::Yes,
            RequestRefusal::MissingRole { .. }
            | RequestRefusal::Change(_)
            | RequestRefusal::ChangeRejected { .. }
            | RequestRefusal::Restart(_)
            | RequestRefusal::Expired { .. }
            | RequestRefusal::NotSuggested { .. }
            | RequestRefusal::ObserveOnly
            | RequestRefusal::NoIsolateCommand { .. }
            | RequestRefusal::NotFailed(_)
            | RequestRefusal::AlreadyIsolated(_)
            | RequestRefusal::GroupsNotRead
            | RequestRefusal::EventsUnreadable
            | RequestRefusal::NotAdmitted
            | RequestRefusal::StillReading { .. }
            | RequestRefusal::AuditRebuilding => Self::No,
            RequestRefusal::AlreadyApproved { .. }
            | RequestRefusal::OwnRequest { .. }
            | RequestRefusal::Held(_)
            | RequestRefusal::NoPlan(_)
            | RequestRefusal::NoSecondNode
            | RequestRefusal::PausedByFile { .. } => Self::Held,
            RequestRefusal::Busy | RequestRefusal::NoMetadata | RequestRefusal::Unanswered => {
                Self::Unreachable
            }
            RequestRefusal::UnsupportedVersion { .. } | RequestRefusal::Replay(_) => Self::Usage,
        }
    }

    /// Returns the exit status of the first cause that has one.
    pub fn of_error(error: &anyhow::Error) -> Self {
        // Other errors come from the setup, such as a missing directory, a port in use or a missing
        // permission.
        error
            .chain()
            .find_map(Self::of_cause)
            .unwrap_or(Self::Usage)
    }

    fn of_cause(cause: &(dyn std::error::Error + 'static)) -> Option<Self> {
        if let Some(error) = cause.downcast_ref::<CommandError>() {
            return Some(error.status);
        }
        if let Some(error) = cause.downcast_ref::<std::io::Error>() {
            return error
                .get_ref()?
                .is::<ClosedOutput>()
                .then_some(Self::ClosedOutput);
        }
        Some(match cause.downcast_ref::<AskError>()? {
            AskError::Unreachable { .. } | AskError::NoResponse { .. } => Self::Unreachable,
            AskError::Refused { .. } | AskError::Unreadable { .. } | AskError::Tls { .. } => {
                Self::Usage
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::{Digest, NodeId, Term};

    #[test]
    fn exit_status_matches_the_answer_of_the_node() {
        let plan = Digest([1; 32]);
        let cases = [
            (
                OperatorResponse::Done {
                    record: None,
                    plan: None,
                    reassigning: None,
                },
                ExitStatus::Yes,
            ),
            (
                OperatorResponse::Superseded {
                    plan,
                    by: None,
                    difference: vec![],
                },
                ExitStatus::No,
            ),
            (
                OperatorResponse::MoreApprovalsNeeded { plan, missing: 1 },
                ExitStatus::Held,
            ),
            (
                OperatorResponse::Refused(RequestRefusal::Held(vec![])),
                ExitStatus::Held,
            ),
            (
                OperatorResponse::Refused(RequestRefusal::ObserveOnly),
                ExitStatus::No,
            ),
            (
                OperatorResponse::NotTrioLeader { leader: NodeId(1) },
                ExitStatus::Unreachable,
            ),
            (
                OperatorResponse::NoQuorum {
                    term: Term(1),
                    reachable_nodes: vec![],
                },
                ExitStatus::NoQuorum,
            ),
        ];

        for (answer, status) in cases {
            assert_eq!(ExitStatus::of_answer(&answer), status, "{answer:?}");
        }
    }

    #[test]
    fn exit_status_comes_from_the_cause_of_the_error() {
        let failure = CommandError {
            status: ExitStatus::NoQuorum,
            message: "two nodes are down".to_owned(),
        };
        let error = anyhow::Error::new(failure).context("the plan was not approved");
        assert_eq!(ExitStatus::of_error(&error), ExitStatus::NoQuorum);
        assert_eq!(
            ExitStatus::of_error(&anyhow::anyhow!("something")),
            ExitStatus::Usage
        );

        let unreachable = AskError::Unreachable {
            address: "n:1".parse().unwrap(),
            why: "refused".to_owned(),
        };
        assert_eq!(
            ExitStatus::of_error(&anyhow::Error::new(unreachable)),
            ExitStatus::Unreachable
        );
    }
}
