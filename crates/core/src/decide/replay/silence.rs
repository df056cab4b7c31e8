//! Finds out what another `detect.timeout` would have changed.
//!
//! Each node applies the timeout before a snapshot is taken, so a decision cannot be made again
//! with another one. But the snapshots of an incident show when the silence of the broker began,
//! and later ones when it ended.

use std::time::Duration;

use crate::decide::policy::Policy;
use crate::decide::votes::broker_observations;
use tanist_model::ids::BrokerId;
use tanist_model::observation::{BrokerObservation, Reachability};
use tanist_model::operator::dry_run::{Silence, SilenceEnd};
use tanist_model::record::Decision;

/// Returns the first silence after which a timeout made the broker unreachable. `None` if `tried`
/// has the same timeout.
pub(super) fn first_silence(decisions: &[(&Decision, &Policy)], tried: &Policy) -> Option<Silence> {
    let broker = decisions
        .iter()
        .find_map(|(decision, _)| decision.finding.as_ref())?
        .broker;
    let is_silent =
        |seen: &BrokerObservation| seen.reachability == Reachability::TimedOut && !seen.was_closed;
    let mut later = decisions.iter();
    let (first, policy, seen) = later.find_map(|(decision, policy)| {
        Some((
            decision,
            policy,
            observation(broker, decision, policy).filter(|seen| is_silent(seen))?,
        ))
    })?;

    if tried.detect.timeout == policy.detect.timeout {
        return None;
    }

    let silent_for = seen.silent_for?;
    let mut end = SilenceEnd::NotRecorded;
    let mut lasted = silent_for;
    for (decision, policy) in later {
        let Some(seen) = observation(broker, decision, policy) else {
            continue;
        };

        let since_began = decision
            .snapshot
            .taken_at
            .since(first.snapshot.taken_at)
            .saturating_add(silent_for);
        match answers_for(seen, policy) {
            Some(answering) => {
                (lasted, end) = (
                    since_began.saturating_sub(answering).max(lasted),
                    SilenceEnd::Answered,
                )
            }
            // Without the comparison, a second silence would count as a part of the first.
            None if is_silent(seen)
                && Some(since_began) <= seen.silent_for.map(|time| time + CLOCK_TOLERANCE) =>
            {
                lasted = since_began;
                continue;
            }
            None => {}
        }

        break;
    }

    // A broker that had paused before gets more time than the setting says.
    let tried_timeout = match policy.detect.timeout < seen.timeout {
        true => seen
            .timeout
            .clamp(tried.detect.timeout, tried.detect.timeout_max()),
        false => tried.detect.timeout,
    };
    Some(Silence {
        broker,
        lasted,
        end,
        recorded_timeout: seen.timeout,
        tried_timeout,
    })
}

/// Two nodes get their last answers at different times, and their reports are up to half a second
/// old.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(1);

/// Returns what the deciding node has seen, or else another one.
fn observation<'a>(
    broker: BrokerId,
    decision: &'a Decision,
    policy: &'a Policy,
) -> Option<&'a BrokerObservation> {
    let all = || broker_observations(broker, &decision.snapshot, policy);
    all()
        .find(|seen| seen.reachability != Reachability::Late)
        .or_else(|| all().next())
}

/// Returns for how long a broker has answered again.
fn answers_for(seen: &BrokerObservation, policy: &Policy) -> Option<Duration> {
    match seen.reachability {
        Reachability::Recovering => Some(seen.unchanged_for),
        Reachability::Reachable => Some(
            seen.unchanged_for
                .saturating_add(policy.detect.healthy_after),
        ),
        Reachability::Late
        | Reachability::Refused
        | Reachability::TimedOut
        | Reachability::Unknown(_) => None,
    }
}
