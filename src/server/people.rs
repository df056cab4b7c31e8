//! The role of each person, and the owner of each token. A change that an admin has made at runtime
//! overrides the node's settings file.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::watch;

use super::refusals::RefusalCounter;
use crate::command_language::people::digest;
use tanist_model::basics::ids::{ChangeId, Person};
use tanist_model::settings::changeable::{ChangedSetting, ChangedSettings};
use tanist_model::settings::people::{PeopleView, PersonSetting, PersonView, RoleSource, UserRole};

/// The roles and tokens of people. It follows the changes that admins make while the node runs.
#[derive(Debug, Clone)]
pub struct People {
    /// From the settings file.
    roles: BTreeMap<Person, UserRole>,
    changed: watch::Receiver<ChangedSettings>,
    /// Counts the requests that were refused on the Unix socket and on the HTTP port.
    pub refusals: RefusalCounter,
}

/// People without tokens, whose roles never change.
impl From<BTreeMap<Person, UserRole>> for People {
    fn from(roles: BTreeMap<Person, UserRole>) -> Self {
        Self::new(roles, watch::channel(ChangedSettings::new()).1)
    }
}

impl People {
    /// Takes the roles from the settings file, and what people have changed since.
    pub fn new(
        roles: BTreeMap<Person, UserRole>,
        changed: watch::Receiver<ChangedSettings>,
    ) -> Self {
        Self {
            roles,
            changed,
            refusals: RefusalCounter::default(),
        }
    }

    /// Returns `None` if this person has no role of their own.
    pub fn role_of(&self, person: &Person) -> Option<UserRole> {
        self.role_and_source(person).map(|(role, _)| role)
    }

    /// Returns the role from the settings file, whatever people have changed since.
    pub fn role_in_file(&self, person: &Person) -> Option<UserRole> {
        self.roles.get(person).copied()
    }

    fn role_and_source(&self, person: &Person) -> Option<(UserRole, RoleSource)> {
        let changed = self.changed.borrow();
        let changed = changed
            .get(&PersonSetting::Role(person.clone()).name())
            .map(|setting| {
                let ChangedSetting {
                    value, by, wall_ms, ..
                } = setting;
                // Treat an unknown role, for example one from a newer release, as excluded. Falling
                // back to the settings file could restore permissions that an admin has taken away.
                let role = value.parse().unwrap_or(UserRole::Excluded);
                (
                    role,
                    RoleSource::ChangedBy {
                        admin: by.clone(),
                        wall_ms: *wall_ms,
                    },
                )
            });

        changed.or_else(|| Some((self.role_in_file(person)?, RoleSource::SettingsFile)))
    }

    /// Returns the person to whom a token belongs.
    pub fn owner_of(&self, token: &str) -> Option<Person> {
        let digest = digest(token);
        self.changed.borrow().iter().find_map(|(name, setting)| {
            match PersonSetting::from_name(name) {
                Some(PersonSetting::Token(person)) if setting.value == digest => Some(person),
                _ => None,
            }
        })
    }

    /// Returns the digest of the account at the identity provider to which a name is bound.
    pub(super) fn account_of(&self, person: &Person) -> Option<String> {
        let name = PersonSetting::Account(person.clone()).name();
        Some(self.changed.borrow().get(&name)?.value.clone())
    }

    /// Waits until this node knows an account of the person.
    pub(super) async fn wait_for_account(&self, person: &Person) {
        let name = PersonSetting::Account(person.clone()).name();
        let mut changed = self.changed.clone();
        // An error means that the node stops. The name then stays unbound, which refuses the sign-in.
        let _ = changed.wait_for(|all| all.contains_key(&name)).await;
    }

    /// Returns the last changes of a person's role, token and account.
    pub(super) fn changes_of(&self, person: &Person) -> Vec<ChangeId> {
        let settings = [
            PersonSetting::Role(person.clone()),
            PersonSetting::Token(person.clone()),
            PersonSetting::Account(person.clone()),
        ];
        let changed = self.changed.borrow();
        settings
            .iter()
            .filter_map(|setting| changed.get(&setting.name()))
            .map(|setting| setting.change)
            .collect()
    }

    /// Lists all people who have a role or a token, without the tokens themselves.
    pub fn view(&self) -> PeopleView {
        let mut known: BTreeSet<Person> = self.roles.keys().cloned().collect();
        let mut with_token: BTreeSet<Person> = BTreeSet::new();
        for setting in self
            .changed
            .borrow()
            .keys()
            .filter_map(|name| PersonSetting::from_name(name))
        {
            match setting {
                PersonSetting::Role(person) | PersonSetting::Account(person) => {
                    known.insert(person)
                }
                PersonSetting::Token(person) => with_token.insert(person),
            };
        }

        known.extend(with_token.iter().cloned());
        let view = |person: Person| {
            let (role, role_source) = self
                .role_and_source(&person)
                .unwrap_or((UserRole::Reader, RoleSource::Default));
            let has_token = with_token.contains(&person);
            let has_account = self.account_of(&person).is_some();
            (
                person,
                PersonView {
                    role,
                    role_source,
                    has_token,
                    has_account,
                },
            )
        };

        PeopleView {
            people: known.into_iter().map(view).collect(),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::command_language::people::create_token;
    use tanist_model::basics::ids::IncidentId;

    fn changed(setting: &PersonSetting, value: &str) -> (String, ChangedSetting) {
        let by = Person("root".to_owned()).into();
        let change = ChangeId(IncidentId(4));
        (
            setting.name(),
            ChangedSetting {
                value: value.to_owned(),
                change,
                by,
                reason: None,
                wall_ms: 7,
            },
        )
    }

    /// Returns one person with this role and token. The channel changes what is known about people.
    pub(crate) fn one_person(
        name: &str,
        role: UserRole,
        token: &str,
    ) -> (watch::Sender<ChangedSettings>, People) {
        let person = Person(name.to_owned());
        let token = changed(&PersonSetting::Token(person.clone()), &digest(token));
        let (change, seen) = watch::channel(ChangedSettings::from([token]));
        (change, People::new(BTreeMap::from([(person, role)]), seen))
    }

    #[test]
    fn role_of_a_newer_release_gives_no_permissions() {
        let (change, people) = one_person("olga", UserRole::Admin, "token");
        let olga = Person("olga".to_owned());
        change.send_replace([changed(&PersonSetting::Role(olga.clone()), "auditor")].into());

        assert_eq!(people.role_and_source(&olga).unwrap().0, UserRole::Excluded);
    }

    #[test]
    fn changed_roles_and_tokens_apply_at_once() {
        let [olga, ben] = ["olga", "ben"].map(|name| Person(name.to_owned()));
        let (change, seen) = watch::channel(ChangedSettings::new());
        let people = People::new(BTreeMap::from([(olga.clone(), UserRole::Operator)]), seen);
        let token = create_token().unwrap();
        assert_eq!(
            (people.role_of(&olga), people.owner_of(&token)),
            (Some(UserRole::Operator), None)
        );
        change.send_replace(ChangedSettings::from([
            changed(&PersonSetting::Role(olga.clone()), "reader"),
            changed(&PersonSetting::Token(ben.clone()), &digest(&token)),
        ]));

        assert_eq!(people.role_of(&olga), Some(UserRole::Reader));
        assert_eq!(people.owner_of(&token), Some(ben.clone()));
        let person = |role_source, has_token| PersonView {
            role: UserRole::Reader,
            role_source,
            has_token,
            has_account: false,
        };
        let by_root = RoleSource::ChangedBy {
            admin: Person("root".to_owned()).into(),
            wall_ms: 7,
        };

        let expected = BTreeMap::from([
            (ben, person(RoleSource::Default, true)),
            (olga, person(by_root, false)),
        ]);
        assert_eq!(people.view().people, expected);
    }
}
