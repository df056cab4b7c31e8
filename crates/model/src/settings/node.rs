//! The settings outside of the policy that must be the same in the files of all nodes.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::people::UserRole;
use crate::basics::ids::{Digest, Person};

/// A part of one node's settings file. Values that can contain secrets are digests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeSettings {
    /// `api.roles`, or its first entries if there are very many.
    pub roles: BTreeMap<Person, UserRole>,
    /// How many more entries `api.roles` has.
    pub unlisted_roles: usize,
    pub digests: SettingDigests,
}

/// The digest of each [`ComparedSetting`] that is set.
pub type SettingDigests = BTreeMap<ComparedSetting, Digest>;

/// A setting that the nodes compare with each other, because it must be the same in all their
/// settings files.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ComparedSetting {
    Roles,
    IsolateCommand,
    Receivers,
}

impl ComparedSetting {
    /// All settings that the nodes compare.
    pub const ALL: [Self; 3] = [Self::Roles, Self::IsolateCommand, Self::Receivers];
}

impl NodeSettings {
    /// Returns the part that audit records and answers may contain. The other settings can contain
    /// a password, and anybody who has their digests could test guesses of it.
    pub fn without_secrets(&self) -> Self {
        let mut public = self.clone();
        public
            .digests
            .retain(|setting, _| *setting == ComparedSetting::Roles);
        public
    }
}

/// Returns the settings that have different values on two nodes.
pub fn differences(one: &SettingDigests, other: &SettingDigests) -> Vec<ComparedSetting> {
    ComparedSetting::ALL
        .into_iter()
        .filter(|setting| one.get(setting) != other.get(setting))
        .collect()
}
