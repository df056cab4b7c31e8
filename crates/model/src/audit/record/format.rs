//! The versions of the record format, and how a record is written in an older one.
//!
//! Each version has a frozen JSON Schema in `proto/`. A new version may only add optional fields
//! and variants, so today's types read every older record. `tests/logic/formats.rs` checks that.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::AuditRecord;

/// The newest version of the record format. A node stops at a record that it cannot read.
pub const RECORD_VERSION: u16 = 2;

const _: () = assert!(
    !matches!(RECORD_VERSION, 10..=12),
    "formats 10 to 12 are older than format 1"
);

/// The format of Tanist 0.1.0. Never raise it: people keep their audit logs for years. Data of the
/// format before it is read as this version.
pub const OLDEST_RECORD_VERSION: u16 = 1;

/// Returns the JSON Schema of a version, or `None` if this build does not know the version.
pub fn frozen_schema(version: u16) -> Option<Value> {
    let text = match version {
        1 => include_str!("../../../../../proto/records-1.json"),
        2 => include_str!("../../../../../proto/records-2.json"),
        _ => return None,
    };
    serde_json::from_str(text).ok()
}

/// The build of Tanist that a node runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeVersion {
    /// The release and its commit, such as "0.1.0 (1a2b3c4d)". Only for display.
    pub program: String,
    /// The newest version of the record format that it reads.
    pub record_version: u16,
}

/// A record uses a variant that this older version of the format lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it does not fit record format {0}: upgrade all nodes")]
pub struct NotInFormat(pub u16);

impl AuditRecord {
    /// Leaves out the fields that are newer than `self.version`.
    ///
    /// A node stops if it reads a field that it does not know. Without this function, the first
    /// upgraded trio leader would stop both other nodes, probably during the first broker failure.
    /// The trio leader derives its own state from the same bytes as the other nodes, so it also
    /// forgets the fields that are left out.
    pub fn without_newer_fields(self) -> Result<Self, NotInFormat> {
        if self.version == RECORD_VERSION {
            return Ok(self);
        }

        frozen_schema(self.version)
            .and_then(|schema| self.limited_to(&schema))
            .ok_or(NotInFormat(self.version))
    }

    /// Returns the record without the fields that the JSON Schema lacks. Returns `None` if the
    /// record would still not match the schema.
    pub fn limited_to(&self, schema: &Value) -> Option<Self> {
        let known = known_part(&serde_json::to_value(self).ok()?, schema, schema)?;
        let limited = Self::deserialize(&known).ok()?;

        // Check that the removed fields stay away. A field without `skip_serializing_if` would be
        // written again with its default value.
        (serde_json::to_value(&limited).ok()? == known).then_some(limited)
    }
}

/// Returns the part of `value` that `schema` describes. References point into `root`.
///
/// It knows only the keywords that schemars uses for records. Libraries for JSON Schema validate a
/// value, but do not remove its unknown fields.
fn known_part(value: &Value, schema: &Value, root: &Value) -> Option<Value> {
    if let Value::Bool(allows_anything) = schema {
        return allows_anything.then(|| value.clone());
    }

    if let Some(reference) = schema.get("$ref") {
        let pointer = reference.as_str()?.strip_prefix('#')?;
        return known_part(value, root.pointer(pointer)?, root);
    }

    if let Some(variants) = schema.get("oneOf").or(schema.get("anyOf")) {
        return as_list(variants)
            .iter()
            .find_map(|variant| known_part(value, variant, root));
    }

    let allows = |keyword: &str, actual: &Value| {
        schema
            .get(keyword)
            .is_none_or(|allowed| as_list(allowed).contains(actual))
    };
    if !(allows("type", &type_name(value).into())
        && allows("const", value)
        && allows("enum", value))
    {
        return None;
    }

    match value {
        Value::Object(fields) => known_fields(fields, schema, root).map(Value::Object),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .map(|(position, item)| known_part(item, item_schema(schema, position)?, root))
            .collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Some(value.clone()),
    }
}

fn known_fields(
    fields: &Map<String, Value>,
    schema: &Value,
    root: &Value,
) -> Option<Map<String, Value>> {
    // Check the required fields. This also selects the right variant of an enum, because the name
    // of a variant is its only field.
    for name in schema.get("required").map(as_list).unwrap_or_default() {
        if !fields.contains_key(name.as_str()?) {
            return None;
        }
    }

    let mut known = Map::new();
    for (name, value) in fields {
        if let Some(field) = field_schema(schema, name) {
            known.insert(name.clone(), known_part(value, field, root)?);
        }
    }
    Some(known)
}

/// Finds the schema of a field of a struct, or of a value in a map.
pub(super) fn field_schema<'s>(schema: &'s Value, name: &str) -> Option<&'s Value> {
    if let Some(fields) = schema.get("properties") {
        return fields.get(name);
    }

    match schema.get("patternProperties") {
        // The schema of a map with numbers as keys has a single pattern, which applies to all
        // values.
        Some(patterns) => patterns.as_object()?.values().next(),
        None => schema.get("additionalProperties"),
    }
}

/// Finds the schema of an item of a tuple or a list.
pub(super) fn item_schema(schema: &Value, position: usize) -> Option<&Value> {
    match schema.get("prefixItems") {
        Some(tuple) => tuple.get(position),
        None => schema.get("items"),
    }
}

pub(super) fn as_list(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        single => std::slice::from_ref(single),
    }
}

pub(super) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        // Canonical JSON has no fractions.
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}
