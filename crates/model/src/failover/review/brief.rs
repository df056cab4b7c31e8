//! What the language model is asked about a plan: the plan in one sentence, and numbered
//! statements of what Tanist has measured.
//!
//! The audit log keeps these words as they were sent. Without house rules, they contain no text
//! that users of the cluster can choose.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Doubts, RuleCheck};
use crate::basics::time::LogTime;

/// What the language model is asked about a plan.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReviewBrief {
    /// What the plan does. Completes "The plan will".
    pub plan: String,
    pub stage: PlanStage,
    /// When the plan was made. `None` for a requested change, so that the model gets the same
    /// question for its preview as for the change itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub planned_at: Option<LogTime>,
    /// The facts that were known when the plan was made, one line each. The prompt calls them S1,
    /// S2 and so on.
    pub statements: Vec<String>,
    /// The facts that have become known since the plan was made. Empty if the model is asked at
    /// once.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hindsight: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule_check: Option<Box<RuleCheck>>,
    /// `llm.doubts` at the time of the question.
    pub doubts: Doubts,
}

/// How far a plan is when the model is asked. This decides what a doubt can still cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PlanStage {
    /// A change, a failback or an isolation that has not begun.
    #[default]
    CanWait,
    /// A failover that waits for the answer (`llm.failover_waits`).
    FailoverWaits,
    /// It needs a person's approval, whatever the model says.
    AwaitsApproval,
    HasRun,
    /// It does not run, because the mode is `observe`.
    DryRun,
    /// The failure itself is only assumed (`tanist whatif`).
    WhatIf,
}

impl ReviewBrief {
    /// Returns each line of `statements` and then of `hindsight`, with its name in the prompt, such
    /// as S1.
    pub fn numbered_statements(&self) -> impl Iterator<Item = (StatementId, &str)> {
        let ids = (1..=u8::MAX).map(StatementId);
        ids.zip(
            self.statements
                .iter()
                .chain(&self.hindsight)
                .map(String::as_str),
        )
    }
}

/// The name of a statement in the prompt and in the reply, such as S1.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(into = "String", try_from = "String")]
pub struct StatementId(u8);

/// The text is not the name of a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected a statement such as S1")]
pub struct StatementIdError;

impl fmt::Display for StatementId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "S{}", self.0)
    }
}

impl FromStr for StatementId {
    type Err = StatementIdError;

    fn from_str(text: &str) -> Result<Self, StatementIdError> {
        text.strip_prefix('S')
            .and_then(|number| number.parse().ok())
            .map(Self)
            .ok_or(StatementIdError)
    }
}

impl From<StatementId> for String {
    fn from(id: StatementId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for StatementId {
    type Error = StatementIdError;

    fn try_from(text: String) -> Result<Self, StatementIdError> {
        text.parse()
    }
}
