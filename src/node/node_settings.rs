//! Selects the settings, apart from the policy, that the trio records in the audit log and compares
//! between its nodes.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};

use super::services::alerts::levels;
use crate::config::Settings;
use tanist_model::basics::ids::Digest;
use tanist_model::settings::node::{ComparedSetting, NodeSettings};

/// The limit of roles that a node lists. The list is sent in the same reports as the node's votes,
/// and those reports must stay small.
const LISTED_ROLES_MAX: usize = 200;

/// Returns the settings that the nodes compare. Leaves out the paths of files, which may differ
/// between machines.
pub(super) fn node_settings(settings: &Settings) -> NodeSettings {
    let roles = &settings.api.roles;
    let command = &settings.isolate.command;
    let alerts = &settings.alerts;
    let receivers = levels(alerts);

    let mut digests = BTreeMap::new();
    if !roles.is_empty() {
        digests.insert(ComparedSetting::Roles, digest(&json!(roles)));
    }
    if !command.is_empty() {
        digests.insert(ComparedSetting::IsolateCommand, digest(&json!(command)));
    }
    if !receivers.is_empty() {
        let value = json!([
            receivers,
            alerts.alertmanager_urls,
            alerts.slack_channel,
            alerts.pagerduty_url
        ]);
        digests.insert(ComparedSetting::Receivers, digest(&value));
    }

    NodeSettings {
        roles: roles.clone().into_iter().take(LISTED_ROLES_MAX).collect(),
        unlisted_roles: roles.len().saturating_sub(LISTED_ROLES_MAX),
        digests,
    }
}

fn digest(value: &Json) -> Digest {
    Digest(Sha256::digest(value.to_string()).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::Person;
    use tanist_model::settings::people::UserRole;

    fn with(password: &str, role: UserRole, key_file: &str) -> NodeSettings {
        let mut settings = Settings::example();
        settings.api.roles = [(Person("eve".to_owned()), role)].into();
        settings.isolate.command = vec!["ipmitool".to_owned(), password.to_owned()];
        settings.alerts.alertmanager_urls = [format!("https://example.com/{password}")].into();
        settings.alerts.pagerduty_key_file = Some(key_file.into());
        node_settings(&settings)
    }

    #[test]
    fn secrets_are_compared_but_not_shown() {
        let own = with("hunter2", UserRole::Reader, "/a");
        let other = with("hunter3", UserRole::Admin, "/a");
        assert_eq!(
            tanist_model::settings::node::differences(&own.digests, &other.digests),
            ComparedSetting::ALL
        );
        assert_eq!(own, with("hunter2", UserRole::Reader, "/b"));
        assert!(!serde_json::to_string(&own).unwrap().contains("hunter"));
    }
}
