//! Estimates how long a running change still moves data.

use tanist_model::audit::change::Change;
use tanist_observe::readings::Readings;

/// Returns how long the new replicas of a change need to catch up, at the speed that was measured
/// on their disks. Until it is measured, the forecast of the plan applies to the data that is left.
///
/// Returns `None` if nothing is left, if sizes are unknown, or if the replicas do not catch up.
pub fn seconds_left(change: &Change, readings: &Readings) -> Option<u64> {
    let metadata = readings.metadata()?;
    let mut missing_bytes = 0_u64;
    let mut gained_bytes_per_s = None;

    for moved in change.plan.replica_changes() {
        let id = &moved.partition;
        let Some(partition) = metadata.partitions.get(id) else {
            continue;
        };

        for broker in moved.added().filter(|own| !partition.isr.contains(own)) {
            let bytes = readings
                .log_dirs
                .get(&partition.leader?)?
                .replica_bytes(id)?;
            // A disk can still show a replica that an earlier change has removed.
            let target = if partition.replicas.contains(&broker) {
                readings.log_dirs.get(&broker)
            } else {
                None
            };
            let copied = target.and_then(|dirs| dirs.replica_bytes(id)).unwrap_or(0);
            missing_bytes = missing_bytes.saturating_add(bytes.saturating_sub(copied));

            if let Some(growth) = target.and_then(|dirs| dirs.measured_rate(id)) {
                let traffic = readings.traffic(id, partition).unwrap_or(0);
                *gained_bytes_per_s.get_or_insert(0_i128) +=
                    i128::from(growth) - i128::from(traffic);
            }
        }
    }

    let seconds = match gained_bytes_per_s {
        Some(gained) => missing_bytes.checked_div(u64::try_from(gained).ok()?),
        None => forecast_seconds(change, missing_bytes),
    };
    seconds.filter(|seconds| *seconds > 0)
}

fn forecast_seconds(change: &Change, missing_bytes: u64) -> Option<u64> {
    let preview = &change.plan.preview;
    let planned = preview.throttle_bytes_per_s?;
    let slower = planned.checked_div(change.throttle_bytes_per_s.unwrap_or(planned))?;
    let seconds = u128::from(preview.seconds?.checked_mul(slower)?) * u128::from(missing_bytes);
    u64::try_from(seconds.checked_div(u128::from(preview.bytes?))?).ok()
}
