//! Converts a policy to a flat map with dotted keys and JSON values, and back.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// Returns the fields of `value` under dotted keys. A list stays one JSON value. Empty maps are
/// left out, and become the default when the map is read back.
pub(super) fn flatten<T: Serialize>(value: &T) -> BTreeMap<String, String> {
    let mut flat = BTreeMap::new();
    match serde_json::to_value(value) {
        Ok(tree) => descend(String::new(), &tree, &mut flat),
        // The policy can always be serialized. If that ever changes, the result must not equal any
        // other policy.
        Err(error) => {
            flat.insert("unserialisable".to_owned(), error.to_string());
        }
    }
    flat
}

fn descend(path: String, value: &Value, flat: &mut BTreeMap<String, String>) {
    if let Value::Object(fields) = value {
        for (name, field) in fields {
            let path = if path.is_empty() {
                name.clone()
            } else {
                format!("{path}.{name}")
            };
            descend(path, field, flat);
        }
    } else {
        flat.insert(path, value.to_string());
    }
}

pub(super) fn unflatten<T: DeserializeOwned>(flat: &BTreeMap<String, String>) -> Result<T, String> {
    let mut root = Map::new();
    for (path, text) in flat {
        let leaf: Value = serde_json::from_str(text).map_err(|error| format!("{path}: {error}"))?;
        insert(&mut root, path, leaf)?;
    }
    serde_json::from_value(Value::Object(root)).map_err(|error| error.to_string())
}

fn insert(fields: &mut Map<String, Value>, path: &str, leaf: Value) -> Result<(), String> {
    let Some((head, rest)) = path.split_once('.') else {
        fields.insert(path.to_owned(), leaf);
        return Ok(());
    };

    let section = fields
        .entry(head)
        .or_insert_with(|| Value::Object(Map::new()));
    match section {
        Value::Object(inner) => insert(inner, rest, leaf),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => {
            Err(format!("{path}: {head} is a value, not a section"))
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::policy::{Policy, PromotionRule};
    use tanist_model::basics::ids::BrokerId;
    use tanist_model::change::request::TopicOwner;

    #[test]
    fn policy_can_be_restored_from_its_recorded_settings() {
        let mut policy = Policy::default();
        policy.score.load_weight = 0;
        policy
            .score
            .promotion
            .insert(BrokerId(3), PromotionRule::Never);
        policy
            .change
            .owners
            .insert("orders.v1*".to_owned(), TopicOwner::Strimzi);

        let settings = policy.settings();
        assert_eq!(
            settings.get("detect.timeout_ms").map(String::as_str),
            Some("3000")
        );
        assert_eq!(
            settings.get("score.promotion.3").map(String::as_str),
            Some("\"never\"")
        );

        assert_eq!(Policy::from_settings(&settings), Ok(policy));
    }

    #[test]
    fn unknown_setting_is_rejected() {
        let mut settings = Policy::default().settings();
        settings.insert("detect.timeoutt_ms".to_owned(), "1".to_owned());
        assert!(Policy::from_settings(&settings).is_err());
        settings.insert("mode.x".to_owned(), "1".to_owned());
        assert!(Policy::from_settings(&settings).is_err());
    }

    #[test]
    fn changed_setting_changes_the_digest() {
        let policy = Policy::default();
        let mut other = policy.clone();
        other.guard.blast_radius.0 += 1;
        assert_ne!(policy.digest(), other.digest());
        assert_eq!(policy.digest(), policy.clone().digest());
    }
}
