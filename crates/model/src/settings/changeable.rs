//! The settings of Tanist that people can change while it runs. The policy has their defaults and
//! ranges.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::basics::ids::{Actor, ChangeId};
use crate::basics::input::Reason;

/// A setting that all nodes can change at once, without a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TanistSetting {
    pub name: &'static str,
    /// What the setting decides.
    pub effect: &'static str,
    pub bolder: BolderValue,
}

/// Which values of a setting are bolder: they let Tanist do more by itself, or act earlier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BolderValue {
    Higher,
    Lower,
    /// Tanist cannot compare the values, so each new one needs an approval.
    Any,
}

const fn setting(name: &'static str, bolder: BolderValue, effect: &'static str) -> TanistSetting {
    TanistSetting {
        name,
        effect,
        bolder,
    }
}

/// The settings of the policy that can change while Tanist runs.
pub const TANIST_SETTINGS: [TanistSetting; 7] = [
    setting(
        "act.mode",
        BolderValue::Higher,
        "whether Tanist only observes (observe), asks before it acts (approve) or acts by itself \
         (auto)",
    ),
    setting(
        FAST_FAILOVER,
        BolderValue::Higher,
        "on which Kafka releases Tanist takes a failed broker out of the ISRs at once (never, \
         tested or always)",
    ),
    setting(
        "act.failback_after",
        BolderValue::Lower,
        "how long a broker must be healthy before it leads its partitions again",
    ),
    setting(
        "change.throttle",
        BolderValue::Higher,
        "how fast new replicas may catch up, per broker and on top of their traffic",
    ),
    setting(
        "detect.timeout",
        BolderValue::Lower,
        "how long a broker may be silent before it counts as failed",
    ),
    setting(
        "detect.healthy_after",
        BolderValue::Lower,
        "how long a broker must respond after an outage before it counts as healthy",
    ),
    setting(
        HOUSE_RULES,
        BolderValue::Any,
        "against which house rules the language model holds each plan",
    ),
];

/// Looks a name such as `act.mode` up in [`TANIST_SETTINGS`].
pub fn tanist_setting(name: &str) -> Option<&'static TanistSetting> {
    TANIST_SETTINGS.iter().find(|setting| setting.name == name)
}

/// The settings that people have changed, by name.
pub type ChangedSettings = BTreeMap<String, ChangedSetting>;

/// A value that applies on all nodes instead of the one in their settings files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangedSetting {
    pub value: String,
    pub change: ChangeId,
    pub by: Actor,
    pub reason: Option<Reason>,
    /// When the setting was changed, in milliseconds since 1970 UTC. Only for display.
    pub wall_ms: u64,
}

/// The name of the setting for fast failovers.
pub const FAST_FAILOVER: &str = "act.fast_failover";

/// The name of the setting for house rules.
pub const HOUSE_RULES: &str = "llm.rules";
