//! Sentences about fast failovers: what they are, why partitions get none, and what can still
//! happen after one.

use std::collections::BTreeSet;

use tanist_model::answer::status::{IncidentState, IncidentView};
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::decision::{Inaction, NoPlan};
use tanist_model::failover::fast_failover::{
    FastFailover, KafkaRelease, LeftInIsr, NoFastFailover, RequestEnd,
};
use tanist_model::settings::changeable::FAST_FAILOVER;

use crate::render::formatting::{count_text, join_and, join_commas};
use crate::{Text, actions, text};

/// Explains what a fast failover is, what it gains, and what can go wrong. The README has the same
/// explanation.
pub(crate) const EXPLANATION: &str = "A fast failover takes a failed broker out of the ISRs. \
    Writes with acks=all then continue at once, instead of waiting 9 s or more for Kafka. It has \
    two risks. First, Kafka does not document the request: other forms of it have halted \
    controllers, and a patch release can change it. Second, in a rare race, Kafka drops the \
    failed broker from some or all replica lists, instead of only the ISR. Tanist alerts you and \
    adds it back. No acks=all record is lost.";

pub(crate) fn switch_off() -> Text {
    text!(
        "To send only documented requests: {}",
        actions::set(FAST_FAILOVER, Some("never"))
    )
}

/// Says why a partition gets no fast failover, as a clause that follows "because".
pub(crate) fn reason(why: NoFastFailover) -> &'static str {
    match why {
        NoFastFailover::SwitchedOff => "act.fast_failover is \"never\"",
        NoFastFailover::UntestedRelease => "fast failovers are not tested on this Kafka release",
        NoFastFailover::NoResponse => "Kafka has not responded to an earlier failover",
        NoFastFailover::Reassigning => "a reassignment is in progress",
        NoFastFailover::ReplicaRefused => "a broker is cordoned or not registered",
        NoFastFailover::ReplicaOutOfSync => "another replica is out of sync",
        NoFastFailover::OtherReplicaFailed => "another replica has failed too",
        NoFastFailover::ThrottleExhausted => {
            "a replication throttle may be below the traffic of another replica"
        }
        NoFastFailover::ThrottledReturn => {
            "a replication throttle could delay the broker's return to the ISR"
        }
        NoFastFailover::CoordinatorWouldReload => {
            "transaction coordinators would load __transaction_state again, which takes even longer"
        }
        NoFastFailover::TooFewReplicas => "fewer than min.insync.replicas would be left",
        NoFastFailover::OnlyOtherReplica => {
            "the broker may only be pausing, and a single in-sync replica would be left"
        }
        NoFastFailover::MayOnlyPause => {
            "the broker may only be pausing, so Tanist changes only its busiest partitions for 10 s"
        }
        NoFastFailover::MinIsrUnknown => "Tanist does not know min.insync.replicas",
        NoFastFailover::DirectoriesUnknown => {
            "Kafka's controllers may not know the log directories yet"
        }
        NoFastFailover::NoOtherLeader => "no other replica can lead",
    }
}

/// Says how many partitions get no fast failover, and why.
pub fn left_in_isr(left: &[LeftInIsr]) -> String {
    let (refused, waiting): (Vec<_>, Vec<_>) = left
        .iter()
        .partition(|left| left.why == NoFastFailover::TooFewReplicas);

    let mut clauses = Vec::new();
    for (left, effect) in [
        (refused, "fail until more replicas are in sync"),
        (waiting, "wait until Kafka removes the broker from the ISR"),
    ] {
        let count: usize = left.iter().map(|left| left.partitions.len()).sum();
        if count > 0 {
            clauses.push(format!(
                "acks=all writes to {} {effect}, because {}",
                count_text(count, "partition"),
                join_and(left.iter().map(|left| reason(left.why)))
            ));
        }
    }
    clauses.join("; ")
}

/// Warns that fast failovers are not tested on some of `releases`, and says whether Tanist uses
/// them there under `setting`. Returns `None` if all are tested, or if the setting is `never`.
pub(crate) fn untested_releases(
    releases: &BTreeSet<KafkaRelease>,
    setting: FastFailover,
) -> Option<Text> {
    let untested: Vec<_> = releases
        .iter()
        .filter(|release| !release.is_tested())
        .collect();
    let consequence: Text = match setting {
        _ if untested.is_empty() => return None,
        FastFailover::Never => return None,
        FastFailover::Tested => text!(
            "So after a failure, acks=all writes wait until Kafka fences the broker. To use them \
             anyway: {}",
            actions::set(FAST_FAILOVER, Some("always"))
        ),
        FastFailover::Always => {
            text!("Tanist uses them anyway, because {FAST_FAILOVER} is \"always\".")
        }
    };

    let tested = join_commas(KafkaRelease::TESTED.map(|(_, name)| name));
    Some(text!(
        "Fast failovers are not tested on {} (tested: {tested}). {}",
        join_and(untested),
        consequence
    ))
}

/// Says what the failovers of an incident have cost, can still cost, or have left undone.
pub(crate) fn consequences(incident: &IncidentView) -> Vec<String> {
    let IncidentView {
        broker,
        state,
        lost_replicas,
        open_requests,
        ..
    } = incident;
    let mut clauses = Vec::new();
    if *lost_replicas > 0 {
        clauses.push(format!(
            "{broker} has lost its replica of {}",
            count_text(*lost_replicas, "partition")
        ));
    }

    if let Some(IncidentState::NoAction(Inaction::NoPlan(NoPlan::LeftInIsr(left)))) = state {
        clauses.push(left_in_isr(left));
    }

    clauses.extend(open_requests.iter().map(|request| {
        format!(
            "{}, so their failback and other changes wait",
            open_request(request.partitions.len(), &request.held_by)
        )
    }));
    clauses
}

/// Says why partitions can still lose a replica after a fast failover. `held_by` are the brokers
/// that may still forward the failover's request to Kafka's controllers. It is empty if Kafka has
/// responded, but may have begun to remove replicas.
pub fn open_request(partitions: usize, held_by: &BTreeSet<BrokerId>) -> String {
    let partitions = count_text(partitions, "partition");
    match held_by.first() {
        None => {
            format!("Tanist still makes sure that a failover of {partitions} removes no replica")
        }
        Some(only) if held_by.len() == 1 => {
            format!("{only} may still pass a failover of {partitions} on to Kafka")
        }
        Some(_) => format!("a broker may still pass a failover of {partitions} on to Kafka"),
    }
}

/// Says why Tanist no longer waits for the open request of a fast failover.
pub fn request_end(partitions: usize, why: RequestEnd) -> String {
    let failover = format!("the failover of {}", count_text(partitions, "partition"));
    match why {
        RequestEnd::Responded => {
            format!("Kafka has responded to {failover}, and removes no replica now")
        }
        RequestEnd::NoLongerHeld => format!("no broker can hold {failover} any more"),
        RequestEnd::GivenUp => format!(
            "Tanist no longer waits for {failover}: restart the broker that holds it, instead of \
             letting it continue"
        ),
    }
}
