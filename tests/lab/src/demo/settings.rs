//! Reads config/demo.toml, so that the demo runs with the settings that people see there.

use std::time::Duration;

use crate::LabError;

const FILE: &str = include_str!("../../../../config/demo.toml");

/// Returns the lines with settings.
pub(super) fn lines() -> Vec<String> {
    FILE.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned).collect()
}

pub(super) fn failback_after() -> Result<Duration, LabError> {
    let lines = lines();
    let text = lines.iter().find_map(|line| line.strip_prefix("act.failback_after = "));
    text.and_then(|text| humantime::parse_duration(text.trim_matches('"')).ok())
        .ok_or_else(|| LabError::Usage("config/demo.toml has no act.failback_after".to_owned()))
}
