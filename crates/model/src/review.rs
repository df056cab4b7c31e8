//! The language model's review of a plan: the question, the answer, and what follows from it.
//!
//! A review can hold a plan back, but it cannot allow more than the guard.

mod brief;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::{Display, VariantArray};

use crate::ids::Digest;
pub use brief::{
    Concern, PlannedChange, RequestedChange, ReviewBrief, STATEMENTS_MAX, Sign, Statement, StatementId,
    StatementIdError,
};

/// What the language model said about a plan, or why it said nothing usable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Review {
    /// What the model was asked.
    pub brief: ReviewBrief,
    /// SHA-256 of the whole prompt. It proves that a prompt written again from `brief` is the one that was sent.
    pub prompt: Digest,
    /// The model's name in the settings; `None` if no request was sent.
    pub model: Option<String>,
    /// The answer.
    pub answer: ReviewAnswer,
    /// Milliseconds from the question to the answer.
    pub latency_ms: u32,
}

/// The model's answer after validation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReviewAnswer {
    /// The chosen statements support the verdict.
    Valid(ModelReply),
    /// There is no usable answer.
    NoReview(NoReview),
}

/// The JSON object that the model answers with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ModelReply {
    /// The statements that led to the verdict.
    pub because: Vec<StatementId>,
    /// What the model thinks of the plan.
    pub verdict: ReviewVerdict,
    /// One sentence in the model's own words, with brokers as tokens; often empty.
    #[serde(default)]
    pub comment: String,
}

/// What the model thinks of a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Display, VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum ReviewVerdict {
    Approve,
    Veto,
    /// Ask a person.
    Escalate,
}

/// Why there is no usable answer. The plan then goes on as without a model.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum NoReview {
    /// No language model is configured.
    Off,
    /// The model was answering another question until the deadline.
    Busy,
    /// The deadline passed.
    Deadline,
    /// The connection failed.
    Unreachable,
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
    /// The chosen statements do not support the verdict.
    Unsupported,
}

/// What follows from a review, or from a missing one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[must_use]
pub enum ReviewOutcome {
    /// The guard's ruling stands.
    Proceed(ProceedReason),
    /// People decide.
    Hold(HoldReason),
}

/// Why the guard's ruling stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProceedReason {
    /// A plan of this risk does not wait for a review.
    RiskNeedsNoReview,
    /// The plan is one step of a change that a person requested.
    RequestedByPerson,
    /// The model approved.
    Approved,
    /// No language model is configured.
    NoReviewer,
    /// The model gave no usable answer in time.
    NoAnswer(NoReview),
}

/// Why people decide.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum HoldReason {
    /// The model vetoed.
    Vetoed,
    /// The model asked for a person.
    Escalated,
}
