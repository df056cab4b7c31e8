//! The arguments of `tanist plan`, `tanist approve` and `tanist reject`.

use std::str::FromStr;

use clap::Subcommand;

use tanist_model::basics::ids::ChangeId;
use tanist_model::basics::input::{DigestPrefix, Reason};
use tanist_model::change::request::ChangeCommand;
use tanist_model::operator::request::RequestBody;

#[derive(Debug, Subcommand)]
pub(super) enum PlanArguments {
    /// List all open plans
    List,
    /// Show the steps, side effects and scores of a plan
    Show {
        /// ID of the plan; its first digits are enough
        #[arg(value_name = "PLAN")]
        digest: DigestPrefix,
    },
}

/// What a person approves or rejects.
#[derive(Debug, Clone)]
pub(super) enum ApprovalId {
    /// The first digits of a plan's ID.
    Plan(DigestPrefix),
    Change(ChangeId),
}

impl FromStr for ApprovalId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let plan = text.parse().map(Self::Plan);
        let change = text.parse().map(Self::Change);
        // A text of only digits can be either ID, because one in 280 plan IDs has no letter. Take
        // twelve or more digits as a plan's ID, since no change has such a high number.
        let id = if text.len() < 12 {
            change.or(plan)
        } else {
            plan.or(change)
        };
        id.map_err(|_| {
            "expected the ID of a plan or of a change, such as 50a4345521fd or chg-31: `tanist \
             plan list` and `tanist change list` show them"
                .to_owned()
        })
    }
}

impl ApprovalId {
    pub(super) fn approve(self, reason: Option<Reason>) -> RequestBody {
        match self {
            Self::Plan(digest) => RequestBody::Approve { digest, reason },
            Self::Change(change) => RequestBody::Change(ChangeCommand::Approve { change, reason }),
        }
    }

    pub(super) fn reject(self, reason: Reason) -> RequestBody {
        match self {
            Self::Plan(digest) => RequestBody::Reject { digest, reason },
            Self::Change(change) => RequestBody::Change(ChangeCommand::Reject { change, reason }),
        }
    }
}
