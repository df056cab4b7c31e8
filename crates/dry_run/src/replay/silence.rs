//! Finds out what another `detect.timeout` would have changed.
//!
//! Each node applies the timeout before a snapshot is taken, so a decision cannot be made again
//! with another timeout. But the first snapshots of an incident show when the broker fell silent,
//! and later ones show when it responded again.

use std::time::Duration;

use tanist_failover::policy::Policy;
use tanist_failover::votes::broker_observations;
use tanist_model::answer::dry_run::{
    DifferenceCause, ReplayedDecision, Silence, SilenceEnd, TimeoutEffect,
};
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::decision::Decision;
use tanist_model::failover::observation::{BrokerObservation, Reachability};

/// Finds the first period in which the broker was silent for so long that it timed out. Returns
/// that silence, and the index of the first decision about it. Returns `None` if the policy `tried`
/// gives the broker the same timeout as the recorded one.
pub(super) fn first_silence(
    decisions: &[(&Decision, &Policy)],
    tried: &Policy,
) -> Option<(Silence, usize)> {
    let broker = decisions
        .iter()
        .find_map(|(decision, _)| decision.finding.as_ref())?
        .broker;

    let mut later = decisions.iter();
    let (first, policy, seen) = later.find_map(|(decision, policy)| {
        let seen = observation(broker, decision, policy)?;
        is_silent(seen).then_some((decision, policy, seen))
    })?;

    if tried.detect.timeout == policy.detect.timeout {
        return None;
    }

    let position = decisions.len().saturating_sub(later.len() + 1);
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
        if let Some(responding) = responding_for(seen, policy) {
            lasted = since_began.saturating_sub(responding).max(lasted);
            end = SilenceEnd::Responded;
            break;
        }

        // Check that the broker has been silent ever since the first decision. Otherwise, a second
        // silence would count as a part of the first.
        let is_same_silence = is_silent(seen)
            && seen
                .silent_for
                .is_some_and(|time| time + CLOCK_TOLERANCE >= since_began);
        if !is_same_silence {
            break;
        }
        lasted = since_began;
    }

    // A broker that had paused before gets more time than the setting says.
    let tried_timeout = if seen.timeout > policy.detect.timeout {
        seen.timeout
            .clamp(tried.detect.timeout, tried.detect.timeout_max())
    } else {
        tried.detect.timeout
    };

    let silence = Silence {
        broker,
        lasted,
        end,
        recorded_timeout: seen.timeout,
        tried_timeout,
    };
    (tried_timeout != seen.timeout).then_some((silence, position))
}

/// Notes the effect of the tried timeout in the decision at `position`, and in those after it.
pub(super) fn mark_decisions(silence: &Silence, position: usize, all: &mut [ReplayedDecision]) {
    let mut effect = silence.effect();
    for decision in all.iter_mut().skip(position) {
        decision.timeout_effect = Some(effect);
        if matches!(effect, TimeoutEffect::Sooner | TimeoutEffect::Later) {
            return;
        }

        // With the tried timeout, this decision would not have been made. So drop any difference
        // that the other tried settings cause in it.
        decision
            .difference
            .take_if(|difference| difference.cause == DifferenceCause::TriedSettings);
        effect = TimeoutEffect::NotReplayed;
    }
}

/// By how much the length of one silence can differ between two observations. The nodes get their
/// last responses at different times, and their reports are up to half a second old.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(1);

/// Returns a node's observation of the broker in a decision's snapshot. Prefers one that is not
/// `Late`, and then that of the node that made the decision.
fn observation<'a>(
    broker: BrokerId,
    decision: &'a Decision,
    policy: &'a Policy,
) -> Option<&'a BrokerObservation> {
    let snapshot = &decision.snapshot;
    broker_observations(broker, snapshot, policy)
        .find(|seen| seen.reachability != Reachability::Late)
        .or_else(|| broker_observations(broker, snapshot, policy).next())
}

fn is_silent(seen: &BrokerObservation) -> bool {
    seen.reachability == Reachability::TimedOut && !seen.was_closed
}

/// Returns for how long a broker has responded again.
fn responding_for(seen: &BrokerObservation, policy: &Policy) -> Option<Duration> {
    match seen.reachability {
        Reachability::Recovering => Some(seen.unchanged_for),
        Reachability::Reachable => Some(
            seen.unchanged_for
                .saturating_add(policy.detect.healthy_after),
        ),
        Reachability::Late
        | Reachability::Refused
        | Reachability::Closed
        | Reachability::TimedOut
        | Reachability::Unknown(_) => None,
    }
}
