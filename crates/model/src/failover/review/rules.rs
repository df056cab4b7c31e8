//! House rules: what a team has agreed on, in its own words. Only a language model can check a plan
//! against them.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::basics::ids::IdError;
use crate::basics::input::Reason;
use crate::settings::definition::ListItem;

/// The most house rules that a team can set. Each review contains all rules, and more or longer
/// ones make models slow and inattentive.
const RULES_MAX: usize = 20;
const RULE_CHARS_MAX: usize = 300;

/// A house rule, as one line of plain text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String")]
pub struct HouseRule(String);

/// The additional part of the question to the language model if there are house rules. No other
/// part of the question contains names, times or people's own words.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RuleCheck {
    /// The house rules. The prompt calls them R1, R2 and so on.
    pub rules: Vec<HouseRule>,
    pub subject: CheckedPlan,
    /// The names and values that [`ReviewBrief::plan`](super::ReviewBrief::plan) leaves out.
    pub plan: Vec<String>,
    /// When the model is asked, in milliseconds since 1970 UTC. Only whole minutes.
    pub wall_ms: u64,
    /// Why the person wants the change.
    pub reason: Option<Reason>,
}

/// The kind of plan that is checked against the house rules. It decides what follows from the
/// model's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CheckedPlan {
    /// A person's change. It waits for an approval if it breaks a rule, and also if the model does
    /// not answer.
    Change,
    /// A failback, the end of a demotion, or Tanist's undo of a harmful change. It waits only if it
    /// breaks a rule.
    Restore,
    /// A failover. It waits for the check only if `llm.failover_waits` is set. If it has broken a
    /// rule, people get a ticket.
    Failover,
}

/// Identifies something that a plan can break: a house rule, or the reason that a person gave for a
/// change. The prompt and the reply call the rules R1, R2 and so on, and the reason `reason`.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(into = "String", try_from = "String")]
#[schemars(with = "String")]
pub enum RuleId {
    /// The rule with this number, from 1.
    Rule(u8),
    /// The reason that the person gave for the change. The plan should not work against it.
    Reason,
}

impl HouseRule {
    /// Returns the rule in the team's own words.
    pub fn text(&self) -> &str {
        &self.0
    }
}

impl FromStr for HouseRule {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let text = text.trim();
        if text.is_empty()
            || text.chars().count() > RULE_CHARS_MAX
            || text.chars().any(char::is_control)
        {
            let wanted = "a house rule: write one line of 1 to 300 characters";
            return Err(IdError {
                text: text.chars().take(40).collect(),
                wanted,
            });
        }
        Ok(Self(text.to_owned()))
    }
}

impl TryFrom<String> for HouseRule {
    type Error = IdError;

    fn try_from(text: String) -> Result<Self, IdError> {
        text.parse()
    }
}

impl ListItem for HouseRule {
    /// Also reads a text with one rule on each line, as people type it into a form.
    fn list_from_file(written: Json) -> Result<Vec<Self>, String> {
        let written = match written {
            Json::String(text) if text.starts_with('[') => {
                return Err(r#"write a list such as ["First rule.", "Second rule."]"#.to_owned());
            }
            Json::String(text) => text
                .lines()
                .filter(|line| !line.trim().is_empty())
                .collect(),
            list => list,
        };

        let rules: Vec<Self> =
            serde_json::from_value(written).map_err(|error| error.to_string())?;
        if rules.len() > RULES_MAX {
            Err(format!("write at most {RULES_MAX} rules"))
        } else {
            Ok(rules)
        }
    }
}

impl RuleCheck {
    /// Returns the ID and the text of each house rule, and then those of the person's reason for
    /// the change.
    pub fn demands(&self) -> impl Iterator<Item = (RuleId, &str)> {
        let rules = (1..=u8::MAX)
            .map(RuleId::Rule)
            .zip(self.rules.iter().map(HouseRule::text));
        rules.chain(
            self.reason
                .iter()
                .map(|reason| (RuleId::Reason, reason.text())),
        )
    }
}

impl fmt::Display for RuleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rule(number) => write!(f, "R{number}"),
            Self::Reason => f.write_str("reason"),
        }
    }
}

impl From<RuleId> for String {
    fn from(id: RuleId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for RuleId {
    type Error = IdError;

    fn try_from(text: String) -> Result<Self, IdError> {
        let rule = text
            .strip_prefix('R')
            .and_then(|number| number.parse().ok())
            .map(Self::Rule);
        rule.or((text == "reason").then_some(Self::Reason))
            .ok_or(IdError {
                text,
                wanted: "a rule such as R1",
            })
    }
}
