//! Calculates the throttle rates of a change: the traffic of the moved partitions, plus the rate at
//! which the new replicas may catch up.
//!
//! Kafka counts all bytes of a throttled partition against a broker's rates, also those for in-sync
//! followers. Under a rate below that traffic, a new replica would never catch up.

use std::collections::BTreeSet;

use super::setting_changes;
use tanist_model::audit::change::Change;
use tanist_model::basics::ids::BrokerId;
use tanist_model::change::plan::{ChangeStep, ReplicaChange, SettingChange, SettingOwner};
use tanist_model::kafka::throttle::{THROTTLE_RATES, ThrottledTraffic};
use tanist_observe::readings::Readings;

/// The rates are raised once new traffic takes more than the rate for catching up, divided by this
/// number. Smaller changes are not worth a request to each broker.
const RAISED_FROM_SHARE: u64 = 5;

/// Returns what each broker sends and fetches for these partitions to keep up with their producers,
/// once all new replicas fetch. Traffic that is not measured yet counts as 0.
pub(super) fn traffic_of<'a>(
    changes: impl Iterator<Item = &'a ReplicaChange>,
    readings: &Readings,
) -> ThrottledTraffic {
    let mut traffic = ThrottledTraffic::new();
    let Some(metadata) = readings.metadata() else {
        return traffic;
    };

    for change in changes.filter(|change| change.adds_replicas()) {
        let Some(partition) = metadata.partitions.get(&change.partition) else {
            continue;
        };
        // No throttle applies to a new replica that leads. Its growth would also include the data
        // with which it has caught up.
        let Some(leader) = partition.leader.filter(|own| change.from.contains(own)) else {
            continue;
        };

        let bytes_per_s = readings.traffic(&change.partition, partition).unwrap_or(0);
        // If the leader's replica is removed, one that stays will take over first.
        let mut staying = change.to.iter().copied();
        let sender = match staying.find(|own| change.from.contains(own)) {
            Some(successor) if !change.to.contains(&leader) => successor,
            _ => leader,
        };

        let followers = change.from.iter().copied().chain(change.added());
        for follower in followers.filter(|follower| *follower != sender) {
            let [sent, _] = traffic.entry(sender).or_default();
            *sent = sent.saturating_add(bytes_per_s);
            if !change.from.contains(&follower) {
                let [_, fetched] = traffic.entry(follower).or_default();
                *fetched = fetched.saturating_add(bytes_per_s);
            }
        }
    }

    traffic
}

/// Returns the settings that give these brokers their throttle rates, or that remove the rates if
/// `catch_up` is `None`.
pub(super) fn rate_settings(
    brokers: &BTreeSet<BrokerId>,
    traffic: &ThrottledTraffic,
    catch_up: Option<u64>,
) -> Vec<SettingChange> {
    let mut settings = Vec::new();
    for broker in brokers {
        let own = traffic.get(broker).copied().unwrap_or_default();
        for (name, bytes_per_s) in THROTTLE_RATES.into_iter().zip(own) {
            settings.push(SettingChange {
                owner: SettingOwner::Broker(*broker),
                name: name.to_owned(),
                from: None,
                to: catch_up.map(|more| bytes_per_s.saturating_add(more).to_string()),
            });
        }
    }
    settings
}

/// Returns the traffic that the rates in these steps allow for, beside `catch_up`.
pub fn traffic_of_rates<'a>(
    steps: impl IntoIterator<Item = &'a ChangeStep>,
    catch_up: u64,
) -> ThrottledTraffic {
    let mut traffic = ThrottledTraffic::new();
    for setting in setting_changes(steps) {
        let rate = setting.to.as_ref().and_then(|to| to.parse::<u64>().ok());
        let (Some(broker), Some(rate)) = (setting.owner.broker(), rate) else {
            continue;
        };

        let own = traffic.entry(broker).or_default();
        for (name, bytes_per_s) in THROTTLE_RATES.into_iter().zip(own) {
            if setting.name == name {
                *bytes_per_s = rate.saturating_sub(catch_up);
            }
        }
    }
    traffic
}

/// Returns the step that adjusts the rates of a running change, if its new replicas should catch up
/// at another rate, or if the traffic has risen. The part for the traffic never falls: producers
/// may only have paused.
pub fn adjust_throttle(change: &Change, readings: &Readings, catch_up: u64) -> Option<ChangeStep> {
    let planned = change.plan.preview.throttle_bytes_per_s?;
    let mut traffic = if change.throttled_traffic.is_empty() {
        traffic_of_rates(&change.plan.steps, planned)
    } else {
        change.throttled_traffic.clone()
    };

    // Only a broker itself can change its settings.
    let metadata = readings.metadata()?;
    traffic.retain(|broker, _| metadata.is_active(*broker));

    let present = traffic_of(change.plan.replica_changes(), readings);
    let mut has_risen = false;
    for (broker, allowed) in &mut traffic {
        let measured = present.get(broker).copied().unwrap_or_default();
        for (allowed, measured) in allowed.iter_mut().zip(measured) {
            has_risen |= measured.saturating_sub(*allowed) > catch_up / RAISED_FROM_SHARE;
            *allowed = measured.max(*allowed);
        }
    }
    if !has_risen && catch_up == change.throttle_bytes_per_s.unwrap_or(planned) {
        return None;
    }

    let brokers = traffic.keys().copied().collect();
    let settings = rate_settings(&brokers, &traffic, Some(catch_up));
    Some(ChangeStep::ChangeSettings { settings }).filter(ChangeStep::is_not_empty)
}
