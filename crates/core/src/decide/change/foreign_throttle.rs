//! Finds the throttles that somebody else has set, before a change replaces them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::decide::readings::Readings;
use tanist_model::change::{Change, ChangePlan, ChangeStep, SettingChange, SettingOwner};
use tanist_model::time::LogTime;

/// Settings are read every 30 s, and later if a broker is busy. Until then, the throttle of a change that has just ended
/// looks as if somebody else had set it.
pub(super) const READ_WITHIN: Duration = Duration::from_mins(2);

/// Returns the throttles that the plan replaces, as changes that restore them.
pub fn foreign_throttles<'a>(
    plan: &ChangePlan,
    readings: &Readings,
    changes: impl Iterator<Item = &'a Change>,
    now: LogTime,
) -> Vec<SettingChange> {
    let is_recent = |change: &&Change| change.unthrottled_at.is_some_and(|at| now.since(at) < READ_WITHIN);
    let removed: Vec<ChangeStep> = changes.filter(is_recent).filter_map(Change::cleanup).collect();
    let removed: BTreeMap<(SettingOwner, &str), &Option<String>> = removed
        .iter()
        .flat_map(settings)
        .map(|setting| ((setting.owner, setting.name.as_str()), &setting.to))
        .collect();
    let current = |setting: &SettingChange| match removed.get(&(setting.owner, setting.name.as_str())) {
        Some(restored) => (*restored).clone(),
        None => read(readings, setting).filter(|value| !value.is_empty()),
    };
    let replaced = plan.finally.iter().flat_map(settings);
    replaced
        .filter_map(|setting| Some(SettingChange { from: None, to: Some(current(setting)?), ..setting.clone() }))
        .collect()
}

fn settings(step: &ChangeStep) -> &[SettingChange] {
    match step {
        ChangeStep::ChangeSettings { settings } => settings,
        _ => &[],
    }
}

fn read(readings: &Readings, setting: &SettingChange) -> Option<String> {
    let values = match setting.owner {
        SettingOwner::Topic(topic) => readings.topic_settings.get(&topic)?,
        SettingOwner::Broker(broker) => &readings.broker_settings.get(&broker)?.own,
        SettingOwner::AllBrokers => return None,
    };
    values.get(&setting.name).cloned()
}
