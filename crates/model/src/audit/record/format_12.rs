//! Rewrites the JSON of format 12, which came before format 1, into format 1. No other code knows
//! the names of format 12.
//!
//! The rewrite follows the frozen schemas of format 12, and goes by the name of each type. So a text
//! or a person's name stays as it is, even if it equals an old name.

use std::sync::LazyLock;

use serde_json::{Map, Value, json};

use super::format::{OLDEST_RECORD_VERSION, as_list, field_schema, item_schema, type_name};

/// The version that records and states of this format carry.
pub const VERSION: u16 = 12;

/// The builds of format 12 also read records from this version on, which only lack fields and
/// variants.
pub(super) const OLDEST_VERSION: u16 = 10;

static RECORDS: LazyLock<Value> =
    LazyLock::new(|| parse(include_str!("../../../../../proto/records-12.json")));
static STATE: LazyLock<Value> =
    LazyLock::new(|| parse(include_str!("../../../../../proto/state-12.json")));

/// The fields and variants that have another name in format 1: the type, the old and the new name.
const RENAMED: &[(&str, &str, &str)] = &[
    ("Body", "leader_elected", "trio_leader_elected"),
    ("BrokerObservation", "slow_answers_ms", "slow_responses_ms"),
    ("BrokerOutage", "gap_left_to_person", "loss_left_to_person"),
    (
        "BrokerOutage",
        "has_unanswered_failover",
        "has_failover_without_response",
    ),
    ("BrokerOutage", "proposed_trial", "proposed_canary"),
    ("ChangeEffect", "copied_bytes", "moved_bytes"),
    (
        "ChangeRefusal",
        "copies_changed",
        "surviving_replicas_changed",
    ),
    (
        "ChangeRefusal",
        "no_leader_to_copy_from",
        "no_leader_to_fetch_from",
    ),
    ("ChangeStage", "stop_copying", "stop_reassigning"),
    ("ChangeWarning", "fewer_copies", "fewer_acks"),
    (
        "ChangeWarning",
        "forgets_complete_copies",
        "forgets_complete_replicas",
    ),
    ("ChangeWarning", "no_copy_to_spare", "no_replica_to_spare"),
    ("CopyObstacle", "gap", "missing_records"),
    ("ElectableCopy", "copy", "replica"),
    ("FailoverStage", "answered", "responded"),
    ("FindingKind", STOPPED_WRITES, LOST_CLIENTS),
    ("Ineligible", "gap_unknown", "missing_records_unknown"),
    ("Ineligible", "log_end_unknown", "log_end_offset_unknown"),
    ("LeaderChoice", "log_ends", "log_end_offsets"),
    ("LoginFailure", "invalid_answer", "invalid_response"),
    ("MissingCopy", "no_answer", "no_response"),
    ("MissingData", "log_ends", "log_end_offsets"),
    ("MissingData", "topology", "cluster_metadata"),
    ("NoFastFailover", "only_other_copy", "only_other_replica"),
    ("NoFastFailover", "unanswered", "no_response"),
    ("NoPlan", "not_copied", "not_replicated"),
    ("NoPlan", "topology_unknown", "metadata_unknown"),
    ("NotSentReason", "gap", "missing_records"),
    ("Objection", "cannot_copy", "would_stall_or_truncate"),
    ("Objection", "gap_unknown", "missing_records_unknown"),
    ("Phase", "on_trial", "leads_canary"),
    ("ProbeError", "login_failed", "authentication_failed"),
    ("ProbeError", "no_answer", "no_response"),
    ("Proof", "followers_copied", "followers_fetched"),
    ("Proof", "nothing_to_copy", "nothing_to_fetch"),
    (
        "RecoveryObstacle",
        "best_copy_is_being_added",
        "best_replica_is_being_added",
    ),
    ("RecoveryObstacle", "no_copy", "no_replica"),
    ("RequestEnd", "answered", "responded"),
    ("Snapshot", "fresh_log_ends", "fresh_log_end_offsets"),
    ("Snapshot", "gaps", "missing_records"),
    ("Snapshot", "log_ends", "log_end_offsets"),
    ("Snapshot", "not_copying", "not_fetching"),
    ("Snapshot", "topology", "metadata"),
    ("Snapshot", "topology_age_ms", "metadata_age_ms"),
    ("Snapshot", "topology_scope", "metadata_scope"),
    ("Snapshot", "topology_sources", "metadata_sources"),
    ("Snapshot", "unknown_gaps", "missing_records_unknown"),
    ("State", "leader_elected_at", "trio_leader_elected_at"),
    ("StepRefusal", "not_copied", "not_replicated"),
    ("StepStatus", "unanswered", "no_response"),
    ("SurvivingCopy", "log_end", "log_end_offset"),
    ("Transition", "trial_abandoned", "canary_abandoned"),
    ("Transition", "trial_failed", "canary_failed"),
    ("Transition", "trial_failed_with_acks_one", "canary_failed"),
    ("Trial", "needs_copy", "needs_fetch"),
    ("Unseen", "without_leader", "without_trio_leader"),
];

/// The fields that only rules of format 12 have read, by their type.
const DROPPED: &[(&str, &str)] = &[
    ("BrokerOutage", "failed_trials"),
    ("BrokerRecord", "stopped_writes_accepted_at"),
    ("CostMeter", "failbacks"),
    ("CostMeter", "has_failed_trial"),
    ("Trial", "failed_at"),
    ("Trial", "is_taken_back"),
    ("Trial", "loss"),
    ("Trial", "replicas_before"),
];

/// The guess that clients cannot reach a broker because they have stopped writing to it, and the
/// finding of format 1 that says the same.
const STOPPED_WRITES: &str = "client_writes_stopped";
const LOST_CLIENTS: &str = "client_listener_unreachable";

/// Rewrites an audit record.
pub(super) fn rewrite_record(record: &mut Value) {
    rewrite(record, &RECORDS, &RECORDS);
    rewrite_version(record, "version");
}

/// Rewrites the replicated state.
pub fn rewrite_state(state: &mut Value) {
    rewrite(state, &json!({ "$ref": "#/$defs/State" }), &STATE);
}

/// Rewrites the state of the Kafka cluster that a node has saved beside its events. That file names
/// no version, so a state of a later format stays as it is.
pub fn rewrite_cluster_state(state: &mut Value) {
    rename(state, "topology", "metadata");
}

fn parse(schema: &str) -> Value {
    serde_json::from_str(schema).unwrap_or_default()
}

/// Rewrites the parts of `value`, and then `value` itself. References point into `root`.
fn rewrite(value: &mut Value, schema: &Value, root: &Value) {
    if let Some((name, definition)) = referenced(schema, root) {
        rewrite(value, definition, root);
        return rewrite_type(name, value);
    }

    if let Some(variants) = variants(schema) {
        if let Some(variant) = variants.iter().find(|variant| fits(value, variant, root)) {
            rewrite(value, variant, root);
        }
        return;
    }

    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                if let Some(schema) = field_schema(schema, name) {
                    rewrite(field, schema, root);
                }
            }
        }
        Value::Array(items) => {
            for (position, item) in items.iter_mut().enumerate() {
                if let Some(schema) = item_schema(schema, position) {
                    rewrite(item, schema, root);
                }
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Returns the name and the definition of the type to which a schema refers.
fn referenced<'s>(schema: &'s Value, root: &'s Value) -> Option<(&'s str, &'s Value)> {
    let name = schema.get("$ref")?.as_str()?.strip_prefix("#/$defs/")?;
    Some((name, root.get("$defs")?.get(name)?))
}

fn variants(schema: &Value) -> Option<&[Value]> {
    schema.get("oneOf").or(schema.get("anyOf")).map(as_list)
}

/// Returns whether `value` has the type and the required fields of a variant. Its parts are not
/// checked.
fn fits(value: &Value, schema: &Value, root: &Value) -> bool {
    if let Some((_, definition)) = referenced(schema, root) {
        return fits(value, definition, root);
    }
    if let Some(variants) = variants(schema) {
        return variants.iter().any(|variant| fits(value, variant, root));
    }

    let list = |keyword: &str| schema.get(keyword).map(as_list).unwrap_or_default();
    let mut required = list("required").iter().filter_map(Value::as_str);
    list("type").iter().any(|name| name == type_name(value))
        && required.all(|name| value.get(name).is_some())
}

/// Rewrites a value of the type `name`, whose parts are in format 1 already.
fn rewrite_type(name: &str, value: &mut Value) {
    for (_, old, new) in RENAMED.iter().filter(|(owner, ..)| *owner == name) {
        rename(value, old, new);
    }
    for (_, field) in DROPPED.iter().filter(|(owner, _)| *owner == name) {
        take(value, field);
    }

    match name {
        "BrokerRecord" => rewrite_broker_status(value),
        "NodeVersion" | "State" => rewrite_version(value, "record_version"),
        "Plan" => rewrite_origin(value),
        "Repair" => rewrite_rejections(value),
        _ => {}
    }
}

fn rewrite_version(value: &mut Value, field: &str) {
    if let Some(version) = value.get_mut(field)
        && (OLDEST_VERSION..=VERSION).any(|old| *version == old)
    {
        *version = OLDEST_RECORD_VERSION.into();
    }
}

/// A plan that took a failed canary partition back becomes a failover of its leader, as in format 1.
fn rewrite_origin(plan: &mut Value) {
    if plan.pointer("/origin/failed_trial").is_none() {
        return;
    }

    let action = plan.pointer("/steps/0/action").and_then(Value::as_object);
    let leader = action
        .into_iter()
        .flat_map(Map::values)
        .find_map(|action| action.pointer("/moves/0/leader"));
    let origin = json!({ "finding": { "broker": leader, "kind": "followers_cut_off" } });
    insert(plan, "origin", origin);
}

/// Format 1 lists the rejected purposes without their times.
fn rewrite_rejections(repair: &mut Value) {
    if let Some(Value::Object(times)) = take(repair, "rejections") {
        let purposes = ["failover", "isolation", "failback"].into_iter();
        let rejected = purposes.filter(|purpose| times.contains_key(*purpose));
        insert(repair, "rejections", rejected.collect());
    }
}

fn rewrite_broker_status(status: &mut Value) {
    // A mere guess no longer keeps a broker from leading. If a person has confirmed it, the broker
    // must still pass a canary partition that gets records.
    if let Some(suspicions) = status.get_mut("suspicions") {
        take(suspicions, "clients_cut_off");
        rename(suspicions, "clients_cut_off_confirmed", "followers_cut_off");
    }
    if let Some(failures) = status.get_mut("earlier_failures") {
        rename(failures, STOPPED_WRITES, LOST_CLIENTS);
    }

    // In format 1, a failed canary partition and the fault of a rejection belong to the repair.
    let mut added = Vec::new();
    if let Some(phase) = status.pointer_mut("/outage/phase")
        && let Some(canary) = take(phase, "trial_failed")
    {
        *phase = "recovering".into();
        added.push(("failed_canary", canary));
    }
    if let Some(rejections) = status.pointer("/repair/rejections")
        && as_list(rejections).contains(&"failover".into())
        && let Some(cause) = status.pointer("/outage/cause")
    {
        added.push(("fault_left_to_person", cause.clone()));
    }

    for (field, value) in added {
        if status.get("repair").is_none() {
            insert(status, "repair", json!({ "began_at": 0 }));
        }
        if let Some(repair) = status.get_mut("repair") {
            insert(repair, field, value);
        }
    }
}

/// Renames a field, a variant with fields, or a variant without any.
fn rename(value: &mut Value, old: &str, new: &str) {
    if value == old {
        *value = new.into();
    } else if let Some(field) = take(value, old) {
        insert(value, new, field);
    }
}

fn take(value: &mut Value, field: &str) -> Option<Value> {
    value.as_object_mut()?.remove(field)
}

fn insert(value: &mut Value, field: &str, content: Value) {
    if let Some(fields) = value.as_object_mut() {
        fields.insert(field.to_owned(), content);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The names that [`rewrite_type`] replaces by a function of its own.
    const RESHAPED: [&str; 2] = ["failed_trial", "trial_failed"];

    /// Returns the names of a type's own fields or variants.
    fn names(schema: &Value) -> BTreeSet<&str> {
        let fields = schema["properties"].as_object().into_iter().flatten();
        let units = as_list(&schema["const"])
            .iter()
            .chain(as_list(&schema["enum"]));
        fields
            .map(|(name, _)| name.as_str())
            .chain(units.filter_map(Value::as_str))
            .chain(variants(schema).into_iter().flatten().flat_map(names))
            .collect()
    }

    fn types(schema: &Value) -> impl Iterator<Item = (&String, &Value)> {
        schema["$defs"].as_object().unwrap().iter()
    }

    #[test]
    fn each_old_type_fits_a_type_of_format_1() {
        let records = parse(include_str!("../../../../../proto/records-1.json"));
        let state = parse(include_str!("../../../../../proto/state-1.json"));
        // These are only parts of messages between running nodes.
        let never_stored = ["LoginProblems", "PeerReport", "Unrecorded"];

        for (old, new) in [(&*RECORDS, &records), (&*STATE, &state)] {
            for (owner, schema) in types(old).filter(|(name, _)| !never_stored.contains(&&***name))
            {
                let mut wanted = BTreeSet::new();
                for name in names(schema) {
                    let renamed = RENAMED.iter().find(|row| row.0 == owner && row.1 == name);
                    if let Some((.., new)) = renamed {
                        wanted.insert(*new);
                    } else if !DROPPED.contains(&(owner, name)) && !RESHAPED.contains(&name) {
                        wanted.insert(name);
                    }
                }
                let fits = types(new).any(|(_, schema)| names(schema).is_superset(&wanted));
                assert!(fits, "{owner}: {wanted:?}");
            }
        }
    }
}
