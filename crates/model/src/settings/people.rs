//! The people and programs that use Tanist: what they may do, and how they prove who they are.
//! Admins change this while Tanist runs, as settings with the names in [`PersonSetting`].

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::changeable::ChangedSettings;
use crate::basics::ids::{Actor, Person};

const ROLES: &str = "api.roles.";
const TOKENS: &str = "api.tokens.";
const ACCOUNTS: &str = "api.accounts.";

/// How the digest of a token begins. 64 hexadecimal digits follow.
pub const DIGEST_PREFIX: &str = "sha256:";

/// The longest name of a person.
pub const NAME_CHARS_MAX: usize = 128;

/// Returns whether a person can have this name. "Tanist" is not allowed, because audit records
/// would not tell that person from Tanist itself.
pub fn is_valid_name(name: &str) -> bool {
    (1..=NAME_CHARS_MAX).contains(&name.chars().count())
        && !name.chars().any(char::is_control)
        && name != Actor::Tanist.name()
}

/// A setting about one person.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PersonSetting {
    /// `api.roles.NAME`: the role, such as `operator`.
    Role(Person),
    /// `api.tokens.NAME`: the digest of the only token. The token cannot be derived from it.
    Token(Person),
    /// `api.accounts.NAME`: the digest of the only account at an identity provider that may sign in
    /// with this name. The first sign-in sets it, and revoking the person's token ends it.
    Account(Person),
}

impl PersonSetting {
    /// Returns the name of the setting, which ends in the person's name.
    pub fn name(&self) -> String {
        match self {
            Self::Role(person) => format!("{ROLES}{person}"),
            Self::Token(person) => format!("{TOKENS}{person}"),
            Self::Account(person) => format!("{ACCOUNTS}{person}"),
        }
    }

    /// The inverse of [`Self::name`]. Returns `None` for other settings and for invalid names of
    /// people.
    pub fn from_name(name: &str) -> Option<Self> {
        let person = |prefix: &str| {
            let name = name.strip_prefix(prefix)?;
            is_valid_name(name).then(|| Person(name.to_owned()))
        };
        person(ROLES)
            .map(Self::Role)
            .or_else(|| person(TOKENS).map(Self::Token))
            .or_else(|| person(ACCOUNTS).map(Self::Account))
    }

    /// Returns the name of the setting that ends too if a person resets this one.
    pub fn ends_with_reset(&self) -> Option<String> {
        match self {
            Self::Token(person) => Some(Self::Account(person.clone()).name()),
            Self::Role(_) | Self::Account(_) => None,
        }
    }

    /// Checks a value for this setting. The error says which values are allowed.
    pub fn check(&self, value: &str) -> Result<(), &'static str> {
        let is_valid = match self {
            Self::Role(_) => value.parse::<UserRole>().is_ok(),
            Self::Token(_) | Self::Account(_) => {
                value.strip_prefix(DIGEST_PREFIX).is_some_and(|digest| {
                    digest.len() == 64
                        && digest
                            .bytes()
                            .all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
                })
            }
        };

        is_valid.then_some(()).ok_or(match self {
            Self::Role(_) => "none, reader, assistant, operator, approver or admin",
            Self::Token(_) => "the digest of a token, which `tanist people token NAME` creates",
            Self::Account(_) => "the digest of an account, which its first sign-in sets",
        })
    }
}

/// Returns the names of the changed settings that let somebody do more than `roles_in_file` allows:
/// all tokens, and the higher roles. A restore resets them, because it can bring back revoked ones.
pub fn grants_beyond<'a>(
    roles_in_file: &BTreeMap<Person, UserRole>,
    changed: &'a ChangedSettings,
) -> Vec<&'a String> {
    let grants = |name: &str, value: &str| match PersonSetting::from_name(name) {
        Some(PersonSetting::Token(_)) => true,
        // Even the role `reader` grants something, because people without a role cannot sign in.
        Some(PersonSetting::Role(person)) => {
            let in_file = roles_in_file.get(&person).unwrap_or(&UserRole::Excluded);
            value.parse().is_ok_and(|role: UserRole| role > *in_file)
        }
        Some(PersonSetting::Account(_)) | None => false,
    };

    changed
        .iter()
        .filter(|(name, setting)| grants(name, &setting.value))
        .map(|(name, _)| name)
        .collect()
}

/// Everybody whom the settings name, or who has a token.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PeopleView {
    pub people: BTreeMap<Person, PersonView>,
}

/// What a person may do, where that is set, and whether they have a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PersonView {
    pub role: UserRole,
    pub role_source: RoleSource,
    pub has_token: bool,
    /// Whether the name is bound to an account at the identity provider.
    #[serde(default)]
    pub has_account: bool,
}

/// Where a role comes from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RoleSource {
    /// This person has no role of their own, and may read.
    Default,
    /// `api.roles` in the settings file of the node that answers.
    SettingsFile,
    /// An admin has set the role, at this time in milliseconds since 1970 UTC.
    ChangedBy { admin: Actor, wall_ms: u64 },
}

/// What an operator may do. Each role includes the ones before it.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::Display,
    strum::EnumString,
    strum::VariantNames,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum UserRole {
    /// May do nothing, not even sign in.
    #[serde(rename = "none")]
    #[strum(serialize = "none")]
    Excluded,
    /// May read everything. Every operator who can connect has this role.
    Reader,
    /// May also suggest changes, which wait until a person approves them. This is for programs with
    /// a language model.
    Assistant,
    /// May also pause, resume and undo.
    Operator,
    /// May also approve and reject plans.
    Approver,
    /// May also change the settings of Tanist itself, and what other people may do.
    Admin,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_about_people_have_names_and_checked_values() {
        let person = Person("ana.b@example.com".to_owned());
        let digest = format!("{DIGEST_PREFIX}{}", "0a".repeat(32));
        for (setting, valid, invalid) in [
            (PersonSetting::Role(person.clone()), "operator", "owner"),
            (
                PersonSetting::Token(person),
                digest.as_str(),
                "tanist_secret",
            ),
        ] {
            assert_eq!(
                PersonSetting::from_name(&setting.name()),
                Some(setting.clone())
            );
            assert_eq!(setting.check(valid), Ok(()));
            assert!(setting.check(invalid).is_err());
        }

        assert_eq!(PersonSetting::from_name("api.roles."), None);
        assert_eq!(PersonSetting::from_name("api.roles.anonymous\u{7f}"), None);
        assert_eq!(PersonSetting::from_name("act.mode"), None);
    }
}
