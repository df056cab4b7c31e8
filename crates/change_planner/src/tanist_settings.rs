//! Changes Tanist's own settings while it runs. All nodes use the new values at once, and after a
//! restart.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use crate::{invalid_value, unknown_setting};
use tanist_failover::policy::{Mode, Policy};
use tanist_model::audit::change::Change;
use tanist_model::basics::ids::ChangeId;
use tanist_model::basics::risk::Risk;
use tanist_model::basics::units::{SizeError, parse_duration, parse_rate};
use tanist_model::change::plan::{ChangePlan, ChangePreview, ChangeStep, ChangeWarning};
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::ChangeRequest;
use tanist_model::failover::fast_failover::FastFailover;
use tanist_model::settings::changeable::{
    BolderValue, ChangedSettings, FAST_FAILOVER, HOUSE_RULES, TANIST_SETTINGS, tanist_setting,
};
use tanist_model::settings::definition::Setting;
use tanist_model::settings::people::PersonSetting;

/// The name of the setting for the mode.
pub const MODE: &str = "act.mode";

/// Returns the policy from a settings file with the values that people have changed since.
pub fn with_changed_settings(file: &Policy, changed: &ChangedSettings) -> Policy {
    let mut policy = file.clone();
    for (name, setting) in changed {
        // Another version of Tanist may have accepted a value that this version does not allow.
        // Ignore that error, so that the value from the settings file applies.
        drop(set(&mut policy, name, &setting.value));
    }
    policy
}

/// Returns the names of the changed settings that this version of Tanist cannot apply. A newer
/// version has accepted them.
pub fn unknown_settings<'c>(policy: &Policy, changed: &'c ChangedSettings) -> Vec<&'c str> {
    changed
        .iter()
        .filter(|(name, _)| PersonSetting::from_name(name).is_none())
        .filter(|(name, setting)| set(&mut policy.clone(), name, &setting.value).is_err())
        .map(|(name, _)| name.as_str())
        .collect()
}

/// Plans a request that changes Tanist itself. Returns `None` for all other requests.
///
/// `file` is the policy from the settings file of this node.
pub fn plan_tanist_change(
    request: &ChangeRequest,
    file: &Policy,
    changed: &ChangedSettings,
    changes: &BTreeMap<ChangeId, Change>,
) -> Option<Result<ChangePlan, ChangeRefusal>> {
    let (name, value) = match request {
        ChangeRequest::TanistSetting { name, value, .. } => (name, value),
        // Refuse to undo a change of Tanist's own settings. Operators may request an undo, but only
        // admins may change these settings.
        ChangeRequest::Undo { change } => {
            return changes
                .get(change)?
                .plan
                .tanist_setting()
                .map(|_| Err(ChangeRefusal::OnlyForAdmins));
        }
        _ => return None,
    };

    let new = match plan_value(file, changed, name, value.as_deref()) {
        Ok(new) => new,
        Err(refusal) => return Some(Err(refusal)),
    };

    let mut warnings = Vec::new();
    if name == MODE && new.policy.mode == Mode::Observe {
        if let Some((id, _)) = changes.iter().find(|(_, change)| change.is_active()) {
            return Some(Err(ChangeRefusal::ChangeIsRunning { change: *id }));
        }
        warnings.push(ChangeWarning::EndsFailover);
    }

    let allows_fast_failover = [MODE, FAST_FAILOVER].contains(&name.as_str())
        && new.risk != Risk::None
        && new.policy.act.fast_failover != FastFailover::Never;
    if allows_fast_failover {
        warnings.push(ChangeWarning::AllowsFastFailover);
    }

    let step = ChangeStep::ChangeTanist {
        name: name.clone(),
        from: changed.get(name).map(|setting| setting.value.clone()),
        to: new.value,
    };
    Some(Ok(ChangePlan {
        request: request.clone(),
        risk: new.risk,
        steps: vec![step],
        finally: None,
        preview: ChangePreview::default(),
        warnings,
    }))
}

struct NewValue {
    /// The new value, written as in the settings file. `None` if the value from that file applies
    /// again.
    value: Option<String>,
    policy: Policy,
    /// [`Risk::None`] if Tanist becomes more careful, which needs no approval.
    risk: Risk,
}

fn plan_value(
    file: &Policy,
    changed: &ChangedSettings,
    name: &str,
    value: Option<&str>,
) -> Result<NewValue, ChangeRefusal> {
    if let Some(setting) = PersonSetting::from_name(name) {
        if let Some(value) = value
            && let Err(allowed) = setting.check(value)
        {
            return Err(invalid_value(name, value, allowed.to_owned()));
        }

        let value = value.map(str::to_owned);
        let present = changed.get(name).map(|now| now.value.clone());
        let other = setting.ends_with_reset();
        let ends_other = value.is_none() && other.is_some_and(|other| changed.contains_key(&other));
        if value == present && !ends_other {
            return Err(ChangeRefusal::NothingToChange);
        }

        // If two accounts sign in with the same name at once, the first one keeps it.
        if let (PersonSetting::Account(_), Some(value), Some(_)) = (&setting, &value, &present) {
            let allowed = "no other account, until `tanist people revoke NAME` ends this one";
            return Err(invalid_value(name, value, allowed.to_owned()));
        }

        // A setting about a person needs no approval. Only admins can request it, and a lost token
        // must stop working at once.
        return Ok(NewValue {
            value,
            policy: file.clone(),
            risk: Risk::None,
        });
    }

    let Some(setting) = tanist_setting(name) else {
        return Err(unknown_setting(
            name,
            TANIST_SETTINGS.iter().map(|setting| setting.name),
        ));
    };

    let before = with_changed_settings(file, changed);
    let mut policy = before.clone();
    set(&mut policy, name, value.unwrap_or(&value_of(file, name)))
        .map_err(|allowed| invalid_value(name, value.unwrap_or("default"), allowed))?;

    let old = value_of(&before, name);
    let new = value_of(&policy, name);
    if old == new && (value.is_some() || !changed.contains_key(name)) {
        return Err(ChangeRefusal::NothingToChange);
    }

    let risk = match setting.bolder {
        BolderValue::Higher if amount(&new) > amount(&old) => Risk::Reversible,
        BolderValue::Lower if amount(&new) < amount(&old) => Risk::Reversible,
        BolderValue::Higher | BolderValue::Lower => Risk::None,
        // Every change of such a setting needs an approval. Otherwise, a person whom a house rule
        // stops could simply remove the rule.
        BolderValue::Any => Risk::Costly,
    };
    Ok(NewValue {
        value: value.map(|_| new),
        policy,
        risk,
    })
}

/// Parses `text` as people write it, and stores it in the policy's setting `name`. The error
/// describes the allowed values.
fn set(policy: &mut Policy, name: &str, text: &str) -> Result<(), String> {
    let written = serde_json::from_str(text).unwrap_or_else(|_| text.into());
    let mut entries = policy.entries();
    let entry = entries
        .iter_mut()
        .find(|entry| entry.name == name)
        .ok_or_else(String::new)?;
    let allowed = allowed(entry);
    entry.set(written).map_err(|_error| match parse_rate(text) {
        Err(doubt @ SizeError::MaybeBits) => doubt.to_string(),
        Ok(_) | Err(SizeError::NoSize) => allowed,
    })
}

fn allowed(setting: &Setting<'_>) -> String {
    match &setting.range {
        Some([min, max]) => format!("{} to {}", plain(min), plain(max)),
        None if setting.name == FAST_FAILOVER => "never, tested or always".to_owned(),
        None if setting.name == HOUSE_RULES => {
            "a list of at most 20 rules, each one line of 1 to 300 characters: \
             [\"First rule.\", \"Second rule.\"]"
                .to_owned()
        }
        None => "observe, approve or auto".to_owned(),
    }
}

fn value_of(policy: &Policy, name: &str) -> String {
    let mut policy = policy.clone();
    let value = policy
        .entries()
        .into_iter()
        .find(|entry| entry.name == name)
        .map(|entry| entry.value);
    value.as_ref().map(plain).unwrap_or_default()
}

fn plain(value: &Json) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

/// Converts a setting's value (a number, mode, duration or size) to a number, so that the old and
/// the new value can be compared.
fn amount(value: &str) -> u128 {
    if let Ok(number) = value.parse::<u128>() {
        return number;
    }
    if let Ok(mode) = value.parse::<Mode>() {
        return match mode {
            Mode::Observe => 0,
            Mode::Approve => 1,
            Mode::Auto => 2,
        };
    }
    if let Ok(setting) = value.parse::<FastFailover>() {
        return match setting {
            FastFailover::Never => 0,
            FastFailover::Tested => 1,
            FastFailover::Always => 2,
        };
    }
    if let Ok(span) = parse_duration(value) {
        return span.as_millis();
    }

    parse_rate(value).map_or(0, u128::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::{IncidentId, Person};
    use tanist_model::settings::changeable::ChangedSetting;

    fn changed(values: &[(&str, &str)]) -> ChangedSettings {
        let setting = |value: &str| ChangedSetting {
            value: value.to_owned(),
            change: ChangeId(IncidentId(4)),
            by: Person("alice".to_owned()).into(),
            reason: None,
            wall_ms: 0,
        };
        values
            .iter()
            .map(|(name, value)| ((*name).to_owned(), setting(value)))
            .collect()
    }

    /// Plans `name=value` for a file with the defaults, and returns the new value and the risk, or
    /// why not.
    fn plan(before: &[(&str, &str)], name: &str, value: Option<&str>) -> String {
        let value = value.map(str::to_owned);
        let request = ChangeRequest::TanistSetting {
            name: name.to_owned(),
            value,
            reason: None,
        };
        match plan_tanist_change(
            &request,
            &Policy::default(),
            &changed(before),
            &BTreeMap::new(),
        )
        .unwrap()
        {
            Ok(plan) => {
                let (_, from, to) = plan.tanist_setting().unwrap();
                format!(
                    "{} -> {}, {:?}",
                    from.as_deref().unwrap_or("file"),
                    to.as_deref().unwrap_or("file"),
                    plan.risk
                )
            }
            Err(ChangeRefusal::InvalidValue { allowed, .. }) => allowed,
            Err(ChangeRefusal::UnknownSetting { .. }) => "unknown".to_owned(),
            Err(other) => format!("{other:?}"),
        }
    }

    #[test]
    fn every_setting_has_a_range_and_a_default() {
        for setting in TANIST_SETTINGS
            .iter()
            .filter(|setting| setting.name != HOUSE_RULES)
        {
            let mut policy = Policy::default();
            let entries = policy.entries();
            let entry = entries
                .iter()
                .find(|entry| entry.name == setting.name)
                .unwrap();
            assert_eq!(
                entry.range.is_none(),
                [MODE, FAST_FAILOVER].contains(&setting.name),
                "{}",
                setting.name
            );

            assert!(
                setting.name == MODE || amount(&plain(&entry.value)) > 0,
                "{}",
                setting.name
            );
        }
    }

    #[test]
    fn only_bolder_values_have_a_risk() {
        let cases = [
            ("act.mode", Some("auto"), "file -> auto, Reversible"),
            ("act.mode", Some("AUTO"), "observe, approve or auto"),
            ("act.mode", Some("observe"), "NothingToChange"),
            ("act.fast_failover", Some("never"), "file -> never, None"),
            (
                "act.fast_failover",
                Some("always"),
                "file -> always, Reversible",
            ),
            ("act.fast_failover", Some("true"), "never, tested or always"),
            ("act.failback_after", Some("600s"), "file -> 10m, None"),
            ("act.failback_after", Some("1m"), "file -> 1m, Reversible"),
            ("act.failback_after", Some("60"), "1s to 1d"),
            ("act.failback_after", Some("2d"), "1s to 1d"),
            ("change.throttle", Some("20MB"), "file -> 20MB, None"),
            (
                "change.throttle",
                Some("200MB"),
                "file -> 200MB, Reversible",
            ),
            ("change.throttle", Some("2"), "1MB to 100GB"),
            ("detect.timeout", Some("500ms"), "1s to 1m"),
            ("detect.timeout", None, "NothingToChange"),
            ("act.fence.heartbeat", Some("true"), "unknown"),
        ];

        for (name, value, expected) in cases {
            assert_eq!(plan(&[], name, value), expected, "{name}={value:?}");
        }

        let before = [("act.mode", "auto"), ("detect.timeout", "5s")];
        assert_eq!(plan(&before, "act.mode", None), "auto -> file, None");
        assert_eq!(
            plan(&before, "act.mode", Some("approve")),
            "auto -> approve, None"
        );
        assert_eq!(
            plan(&before, "detect.timeout", None),
            "5s -> file, Reversible"
        );
    }

    #[test]
    fn house_rules_change_only_with_an_approval() {
        let rules = |value: &str| plan(&[(HOUSE_RULES, r#"["Old."]"#)], HOUSE_RULES, Some(value));
        assert_eq!(
            rules(r#"["Old.", " New. "]"#),
            r#"["Old."] -> ["Old.","New."], Costly"#
        );
        assert_eq!(
            rules("One.\r\n\r\nTwo."),
            r#"["Old."] -> ["One.","Two."], Costly"#
        );

        assert_eq!(rules("[]"), r#"["Old."] -> [], Costly"#);
        for invalid in [
            "",
            r#"[" "]"#,
            r#"["Open"#,
            r#"["\u001b[2J"]"#,
            "7",
            &"long ".repeat(61),
            &"Rule.\n".repeat(21),
        ] {
            assert!(
                rules(invalid).starts_with("a list of at most 20 rules"),
                "{invalid}"
            );
        }
    }

    #[test]
    fn admins_decide_at_once_what_people_may_do() {
        assert_eq!(
            plan(&[], "api.roles.olga", Some("approver")),
            "file -> approver, None"
        );
        assert_eq!(
            plan(&[], "api.roles.olga", Some("king")),
            "none, reader, assistant, operator, approver or admin"
        );
        assert_eq!(
            plan(&[("api.roles.olga", "approver")], "api.roles.olga", None),
            "approver -> file, None"
        );

        assert_eq!(plan(&[], "api.tokens.olga", None), "NothingToChange");
        assert!(plan(&[], "api.tokens.olga", Some("secret")).contains("tanist people token"));
    }

    #[test]
    fn changed_values_replace_those_of_the_file() {
        let policy = with_changed_settings(
            &Policy::default(),
            &changed(&[("act.mode", "auto"), ("act.unknown", "1")]),
        );
        assert_eq!(
            policy,
            Policy {
                mode: Mode::Auto,
                ..Policy::default()
            }
        );
    }
}
