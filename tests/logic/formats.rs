//! Holds today's types against the frozen schemas in `proto/`.
//!
//! CONTRIBUTING.md explains how to change a format. `tests/adapters/frozen_data.rs` uses real data.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tanist_controller::event::PeerReport;
use tanist_controller::state::State;
use tanist_model::audit::chunk::to_entries;
use tanist_model::audit::record::{
    AuditRecord, Body, OLDEST_RECORD_VERSION, RECORD_VERSION, frozen_schema,
};
use tanist_model::basics::chain::sha256;
use tanist_model::basics::input::{Reason, TopicName};
use tanist_model::failover::review::HouseRule;
use tanist_model::fixture;
use tanist_model::operator::request::OperatorRequest;
use tanist_model::operator::sent_alert::SentAlerts;

use crate::recorded::{recorded, records};

const ADVICE: &str = "see \"Change a format\" in CONTRIBUTING.md";

/// What nodes of different releases exchange apart from records.
type StateAndMessages = (State, PeerReport, SentAlerts, OperatorRequest);

fn schema<T: JsonSchema>(settings: SchemaSettings) -> Value {
    let without_comments = RecursiveTransform(|schema: &mut Schema| {
        schema.remove("title");
        schema.remove("description");
    });
    let generator = settings.with_transform(without_comments).into_generator();
    generator.into_root_schema_for::<T>().to_value()
}

/// In this schema, the required fields are those that are always written.
fn written<T: JsonSchema>() -> Value {
    schema::<T>(SchemaSettings::draft2020_12().for_serialize())
}

/// In this schema, the required fields are those without a default.
fn accepted<T: JsonSchema>() -> Value {
    schema::<T>(SchemaSettings::draft2020_12().for_deserialize())
}

/// Flattens a schema into lines such as `.body.paused.reason: type "string"`. They do not depend on
/// the names of Rust's types, or on the order of fields and variants.
fn facts(schema: &Value) -> BTreeSet<String> {
    let mut facts = BTreeSet::new();
    add_facts(schema, schema, "", &mut facts);
    facts
}

fn add_facts(schema: &Value, root: &Value, path: &str, facts: &mut BTreeSet<String>) {
    // A provider of language models adds what it likes to these two fields.
    let is_free = path.ends_with(".call_fields[0]") || path.ends_with(".message_fields[0]");
    assert!(
        is_free || *schema != json!(true),
        "{path} can have any form: give it a schema"
    );

    for (keyword, value) in schema.as_object().into_iter().flatten() {
        let values = value.as_array().cloned().unwrap_or(vec![value.clone()]);
        match keyword.as_str() {
            "$schema" | "$defs" | "default" => {}
            "$ref" => {
                let target = root.pointer(&value.as_str().unwrap()[1..]).unwrap();
                add_facts(target, root, path, facts);
            }
            "oneOf" | "anyOf" => {
                for variant in &values {
                    add_facts(variant, root, path, facts);
                }
            }
            "properties" | "patternProperties" => {
                for (name, field) in value.as_object().unwrap() {
                    add_facts(field, root, &format!("{path}.{name}"), facts);
                }
            }
            "items" | "prefixItems" | "additionalProperties" => {
                for (position, item) in values.iter().enumerate() {
                    add_facts(item, root, &format!("{path}[{position}]"), facts);
                }
            }
            // One line for the whole list, so that a longer list does not look like an addition.
            "required" => {
                let names: BTreeSet<_> = values.iter().filter_map(Value::as_str).collect();
                facts.insert(format!("{path}: requires {names:?}"));
            }
            "const" | "enum" => facts.extend(values.iter().map(|one| format!("{path}: is {one}"))),
            _ => facts.extend(values.iter().map(|one| format!("{path}: {keyword} {one}"))),
        }

        let has_only_optional_fields = keyword == "properties" && schema.get("required").is_none();
        if has_only_optional_fields {
            facts.insert(format!("{path}: requires nothing"));
        }
    }
}

/// Returns the first facts of one schema that another lacks.
fn lost(from: &Value, to: &Value) -> Vec<String> {
    facts(from)
        .difference(&facts(to))
        .take(5)
        .cloned()
        .collect()
}

/// Reads a frozen schema. Only an empty file is ever filled, with `today`.
fn frozen(name: &str, version: u16, today: &Value) -> Value {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("proto/{name}-{version}.json"));
    let text = fs::read_to_string(&file).expect(ADVICE);
    if text.is_empty() {
        fs::write(&file, with_a_line_for_each_type(today)).unwrap();
        panic!("{} is frozen now: run the test again", file.display());
    }
    serde_json::from_str(&text).unwrap()
}

fn with_a_line_for_each_type(schema: &Value) -> String {
    let mut top = schema.clone();
    let types = top["$defs"].take();
    let lines: Vec<String> = types
        .as_object()
        .unwrap()
        .iter()
        .map(|(name, schema)| format!("\"{name}\":{schema}"))
        .collect();
    let types = format!("\"$defs\":{{\n{}\n}}", lines.join(",\n"));
    format!("{top}\n").replace("\"$defs\":null", &types)
}

#[test]
fn records_change_only_with_a_new_version() {
    let today = written::<AuditRecord>();
    let newest = frozen("records", RECORD_VERSION, &today);
    let added = lost(&today, &newest);
    assert!(added.is_empty(), "{ADVICE}: {added:#?}");
    assert!(frozen_schema(RECORD_VERSION) == Some(newest), "{ADVICE}");
}

#[test]
fn records_of_all_versions_stay_readable() {
    assert_eq!(OLDEST_RECORD_VERSION, 1, "the format of Tanist 0.1.0");
    for version in OLDEST_RECORD_VERSION..=RECORD_VERSION {
        let removed = lost(
            &frozen_schema(version).expect(ADVICE),
            &written::<AuditRecord>(),
        );
        assert!(removed.is_empty(), "{ADVICE}: {removed:#?}");
    }
}

#[test]
fn fields_that_can_be_left_out_have_a_default() {
    fn compare(accepted: &Value, written: &Value) {
        for name in accepted["required"].as_array().into_iter().flatten() {
            let always = written["required"].as_array();
            assert!(
                always.is_some_and(|always| always.contains(name)),
                "{name} needs a default"
            );
        }
        for (key, inner) in accepted.as_object().into_iter().flatten() {
            compare(inner, &written[key]);
        }
        for (position, inner) in accepted.as_array().into_iter().flatten().enumerate() {
            compare(inner, &written[position]);
        }
    }

    compare(
        &accepted::<(AuditRecord, StateAndMessages)>(),
        &written::<(AuditRecord, StateAndMessages)>(),
    );
}

#[test]
fn states_and_messages_of_all_versions_stay_readable() {
    let today = accepted::<StateAndMessages>();
    let added = lost(&today, &frozen("state", RECORD_VERSION, &today));
    assert!(added.is_empty(), "{ADVICE}: {added:#?}");

    for version in OLDEST_RECORD_VERSION..=RECORD_VERSION {
        let removed = lost(&frozen("state", version, &today), &today);
        assert!(removed.is_empty(), "{ADVICE}: {removed:#?}");
    }
}

/// The schemas do not show these limits. With a lower one, old records would be unreadable. With a
/// higher one, a long text would stop all older nodes.
#[test]
fn texts_keep_their_longest_length() {
    fn longest<T: DeserializeOwned>() -> Option<usize> {
        (1..2000).rfind(|length| serde_json::from_value::<T>(json!("a".repeat(*length))).is_ok())
    }

    assert_eq!(longest::<Reason>(), Some(500));
    assert_eq!(longest::<TopicName>(), Some(249));
    assert_eq!(longest::<HouseRule>(), Some(300));
}

#[test]
fn chunks_of_a_large_record_keep_their_bytes() {
    let record = format!("{{{}}}", " ".repeat(48 * 1024 - 1)).into_bytes();
    let last = [&[1][..], &sha256(&record).0, &[0, 2, 0, 2], b"}"].concat();
    assert_eq!(to_entries(record).unwrap()[1], last);
}

fn samples() -> Vec<AuditRecord> {
    let mut samples: Vec<AuditRecord> = recorded().iter().flat_map(|file| records(file)).collect();
    samples.extend(fixture::history().into_iter().map(|(_, record)| record));
    samples
}

/// The next release relies on this while it writes today's format.
#[test]
fn real_records_fit_the_frozen_schema_unchanged() {
    let schema = frozen_schema(RECORD_VERSION).unwrap();
    for record in samples() {
        assert_eq!(record.limited_to(&schema).as_ref(), Some(&record));
    }
}

#[test]
fn older_format_gets_no_newer_field() {
    let mut older = written::<AuditRecord>();
    older["properties"].as_object_mut().unwrap().remove("login");
    assert!(lost(&older, &written::<AuditRecord>()).is_empty());
    assert!(!lost(&written::<AuditRecord>(), &older).is_empty());

    let record = samples()
        .into_iter()
        .find(|record| record.login.is_some())
        .unwrap();
    assert_eq!(
        record.limited_to(&older),
        Some(AuditRecord {
            login: None,
            ..record
        })
    );
}

#[test]
fn older_format_gets_no_newer_variant() {
    let renamed = written::<AuditRecord>()
        .to_string()
        .replace("\"incident_opened\"", "\"other\"");
    let older = serde_json::from_str(&renamed).unwrap();
    for record in samples() {
        let is_newer = matches!(record.body, Body::IncidentOpened(_));
        assert_eq!(record.limited_to(&older).is_none(), is_newer, "{record:?}");
    }
}
