//! The language model's review of a plan: the question, the answer, and what follows from it.
//!
//! A review can hold a plan back, but it cannot allow more than the guard.

mod brief;
pub mod exam;
mod rules;

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::{Display, VariantArray};

use crate::basics::ids::Digest;
use crate::settings::definition::SettingValue;

pub use brief::{PlanStage, ReviewBrief, StatementId, StatementIdError};
pub use rules::{CheckedPlan, HouseRule, RuleCheck, RuleId};

/// The default of `llm.timeout`.
pub const REVIEW_WAIT_DEFAULT: Duration = Duration::from_mins(2);

/// How long the language model may take for a review, and the limit of `llm.timeout`. A review is
/// still recorded if the plan no longer waits for it.
pub const REVIEW_TIME_MAX: Duration = Duration::from_mins(5);

/// What the language model said about a plan, or why it said nothing usable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Review {
    /// What the model was asked.
    pub brief: ReviewBrief,
    /// The SHA-256 of the whole prompt. If the prompt is generated again from `brief`, this hash
    /// proves that it equals the one that was sent.
    pub prompt: Digest,
    /// The model's name in the settings; `None` if no request was sent.
    pub model: Option<String>,
    /// The answer.
    pub answer: ReviewAnswer,
    /// See [`ModelFailure::server_message`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_message: Option<String>,
    /// Milliseconds from the question to the answer.
    pub latency_ms: u32,
}

/// The model's answer after validation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReviewAnswer {
    /// The reply has a verdict.
    Valid(ModelReply),
    /// There is no usable answer.
    NoReview(NoReview),
}

/// What the model has answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ModelReply {
    /// Why act, why this broker, and which risk remains, in the model's own words. This is
    /// untrusted text. It is one line, and can be empty.
    pub assessment: String,
    /// The statements that led to the verdict.
    pub because: Vec<StatementId>,
    /// The house rules that the plan breaks. `None` if the model was not asked about any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub breaks: Option<BTreeSet<RuleId>>,
    /// What the model thinks of the plan.
    pub verdict: ReviewVerdict,
}

/// What follows if the model doubts a plan (`llm.doubts`).
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Doubts {
    /// Tanist holds the plan back until a person decides, if it is a plan that can wait.
    #[default]
    Hold,
    /// The doubt is only recorded.
    Advise,
}

impl ModelReply {
    /// Returns whether the model vetoes the plan, asks for a person, or names a broken rule.
    pub fn is_doubt(&self) -> bool {
        self.verdict != ReviewVerdict::Approve
            || self
                .breaks
                .as_ref()
                .is_some_and(|breaks| !breaks.is_empty())
    }
}

impl Review {
    /// Returns whether the model doubts the plan, even if it only advises.
    pub fn is_doubt(&self) -> bool {
        matches!(&self.answer, ReviewAnswer::Valid(reply) if reply.is_doubt())
    }

    /// Returns what follows from the review. It can hold a plan back, but never allows more than
    /// the guard.
    pub fn outcome(&self) -> ReviewOutcome {
        let outcome = match &self.answer {
            ReviewAnswer::Valid(_) if self.breaks_rule() => {
                ReviewOutcome::Hold(HoldReason::BreaksRule)
            }
            ReviewAnswer::Valid(said) => match said.verdict {
                ReviewVerdict::Approve => ReviewOutcome::Proceed(ProceedReason::Approved),
                ReviewVerdict::Veto => ReviewOutcome::Hold(HoldReason::Vetoed),
                ReviewVerdict::Escalate => ReviewOutcome::Hold(HoldReason::Escalated),
            },
            ReviewAnswer::NoReview(why) => ReviewOutcome::without_answer(self.checked_as(), *why),
        };
        outcome.under(self.brief.doubts)
    }

    /// Returns why there is no usable answer, or `None` if there is one.
    pub fn failure(&self) -> Option<ModelFailure> {
        match self.answer {
            ReviewAnswer::Valid(_) => None,
            ReviewAnswer::NoReview(why) => Some(ModelFailure {
                why,
                server_message: self.server_message.clone(),
            }),
        }
    }

    /// Returns the kind of plan that was checked against the house rules, or `None` if there was no
    /// such check.
    pub fn checked_as(&self) -> Option<CheckedPlan> {
        self.brief.rule_check.as_ref().map(|check| check.subject)
    }

    /// Returns the house rules that the plan breaks according to the language model. If the plan
    /// works against the reason that the person gave for the change, that reason is included too.
    pub fn broken(&self) -> impl Iterator<Item = (RuleId, &str)> {
        let breaks = if let ReviewAnswer::Valid(said) = &self.answer {
            said.breaks.as_ref()
        } else {
            None
        };
        let demands = self
            .brief
            .rule_check
            .iter()
            .flat_map(|check| check.demands());
        demands.filter(move |(id, _)| breaks.is_some_and(|breaks| breaks.contains(id)))
    }

    /// Returns whether the model has found at least one broken house rule.
    pub fn breaks_rule(&self) -> bool {
        self.broken().next().is_some()
    }
}

impl ReviewOutcome {
    /// Returns what follows if the model gives no usable answer. `checked_as` is `None` if no house
    /// rules apply.
    pub fn without_answer(checked_as: Option<CheckedPlan>, why: NoReview) -> Self {
        match checked_as {
            Some(CheckedPlan::Change) => Self::Hold(HoldReason::RulesUnchecked(why)),
            _ if why == NoReview::Off => Self::Proceed(ProceedReason::NoReviewer),
            Some(CheckedPlan::Restore | CheckedPlan::Failover) | None => {
                Self::Proceed(ProceedReason::NoAnswer(why))
            }
        }
    }

    /// Applies the setting `llm.doubts`.
    pub fn under(self, doubts: Doubts) -> Self {
        match (self, doubts) {
            (Self::Hold(HoldReason::RulesUnchecked(why)), Doubts::Advise) => {
                Self::without_answer(None, why)
            }
            (Self::Hold(_), Doubts::Advise) => Self::Proceed(ProceedReason::DoubtIsAdvice),
            (Self::Proceed(_), _) | (_, Doubts::Hold) => self,
        }
    }

    /// Returns whether the review holds the plan back.
    pub fn holds(self) -> bool {
        matches!(self, Self::Hold(_))
    }
}

/// What the model thinks of a plan.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Display, VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum ReviewVerdict {
    Approve,
    Veto,
    /// Ask a person.
    Escalate,
}

/// Why there is no usable answer.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, Display,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum NoReview {
    /// No language model is configured.
    Off,
    /// The model was answering another question until the deadline.
    Busy,
    /// The deadline passed.
    Deadline,
    /// `llm.key_file` could not be read, or contains no key.
    KeyUnusable,
    /// The connection failed.
    Unreachable,
    /// The server stopped in the middle of the answer.
    Interrupted,
    /// The server's content filter blocked the question or the answer.
    Filtered,
    /// The server redirected the request. Tanist does not follow redirects.
    Redirected { status: u16 },
    /// The server refused the request: check key, model name and address.
    Refused { status: u16 },
    /// The server has had too many requests.
    RateLimited,
    /// The server failed.
    ServerFailed { status: u16 },
    /// The answer was larger than the limit.
    TooLarge,
    /// The HTTP response was not a chat completion.
    InvalidResponse,
    /// The completion had no text.
    Empty,
    /// The model refused to answer.
    Declined,
    /// The text ended before the JSON object did.
    Truncated,
    /// The text was not the JSON object that Tanist asks for.
    Malformed,

    /// The model named only house rules that do not exist.
    UnknownRule,
}

/// Why a request to the language model has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ModelFailure {
    pub why: NoReview,
    /// The server's error message, or the error of the connection. This is untrusted text. It is
    /// one short line without the API key.
    pub server_message: Option<String>,
}

impl From<NoReview> for ModelFailure {
    fn from(why: NoReview) -> Self {
        Self {
            why,
            server_message: None,
        }
    }
}

/// What follows from a review, or from a missing one.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
#[must_use]
pub enum ReviewOutcome {
    /// The review holds nothing back, so the guard's ruling alone decides whether the plan runs.
    Proceed(ProceedReason),
    /// The review holds the plan back until a person decides.
    Hold(HoldReason),
}

/// Why the review does not hold a plan back.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ProceedReason {
    /// A plan of this risk does not wait for a review.
    RiskNeedsNoReview,
    /// The plan is one step of a change that a person requested.
    RequestedByPerson,
    /// The model approved.
    Approved,
    /// The model doubted the plan, but `llm.doubts` is "advise".
    DoubtIsAdvice,
    /// No language model is configured.
    NoReviewer,
    /// The model gave no usable answer in time.
    NoAnswer(NoReview),
}

/// Why the review holds a plan back until a person decides.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum HoldReason {
    /// The model vetoed.
    Vetoed,
    /// The model asked for a person.
    Escalated,
    /// The model says that the plan breaks a house rule, or works against the reason that the
    /// person gave for the change.
    BreaksRule,
    /// There are house rules, and the model gave no usable answer.
    RulesUnchecked(NoReview),
}

impl SettingValue for Doubts {}
