//! Sentences that tell an operator how to repair a broker or bring it back.

use std::collections::BTreeSet;

use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::finding_kind::FindingKind;

use crate::render::formatting::{capitalized, join_and};
use crate::{Text, actions, text};

/// Says what people should check after a gray failure. Returns `None` for other kinds.
pub(in crate::render) fn gray_remedy(kind: FindingKind, broker: BrokerId) -> Option<Text> {
    Some(match kind {
        // The broker still runs, so its restart can stop more partitions.
        FindingKind::DiskStalled => text!(
            "Check the storage of {broker}, and restart it when `{}` allows that",
            actions::restart_check(broker)
        ),
        FindingKind::FollowersCutOff => {
            text!(
                "Check the network from the other brokers to {broker}, and the address that it \
                 advertises to them"
            )
        }
        FindingKind::WritesStuck => {
            text!("Either {broker} or a follower is the cause: check their network and disks")
        }
        FindingKind::SlowFollower => {
            text!("Check the disks of {broker}, and its network to the other brokers")
        }
        _ => return None,
    })
}

/// Says what must happen before these brokers start after an unclean election. Returns `None` if
/// there are none.
pub(in crate::render) fn save_logs_first(brokers: &BTreeSet<BrokerId>) -> Option<Text> {
    if brokers.is_empty() {
        return None;
    }

    Some(text!(
        "Copy the log directories of {} before the next start: they may still have the lost \
         records, and Kafka then deletes these.",
        join_and(brokers)
    ))
}

/// Says how to bring brokers back: "Start b1 and restart b2". A process that hangs must end before
/// it can start.
pub(in crate::render) fn start_or_restart(
    down: &BTreeSet<BrokerId>,
    hung: &BTreeSet<BrokerId>,
) -> String {
    let steps = [("start", down - hung), ("restart", down & hung)].into_iter();
    let steps = steps.filter(|(_, brokers)| !brokers.is_empty());
    capitalized(&join_and(
        steps.map(|(verb, brokers)| format!("{verb} {}", join_and(brokers))),
    ))
}

/// Says how partitions get a leader again. Kafka waits for the brokers in `awaited`, which is empty
/// if they are not known. An empty replacement of such a broker can erase all other replicas.
pub(in crate::render) fn start_or_recover(
    awaited: &BTreeSet<BrokerId>,
    hung: &BTreeSet<BrokerId>,
) -> Text {
    let start = start_or_restart(awaited, hung);
    let (start, recover) = match awaited.first() {
        None => (
            "Start any broker that is down with its disks".to_owned(),
            actions::recover_all(),
        ),
        Some(broker) if awaited.len() == 1 => (
            format!("{start} with its disks"),
            actions::recover_broker(*broker),
        ),
        Some(_) => (format!("{start} with their disks"), actions::recover_all()),
    };

    text!(
        "{start} if you can. Otherwise, recover first (`{}`), and replace brokers or disks only \
         afterwards.",
        recover
    )
}

/// Says how to bring back brokers that run, although Kafka has fenced them.
pub(in crate::render) fn repair_controller_link(fenced: &BTreeSet<BrokerId>) -> String {
    let brokers = join_and(fenced);
    format!(
        "Repair the link from {brokers} to Kafka's controllers. If that link works, restart \
         {brokers} with the same disks."
    )
}

/// Says how partitions get a leader again if brokers with their replicas run, but are fenced.
pub(in crate::render) fn repair_or_recover(fenced: &BTreeSet<BrokerId>) -> Text {
    let recover = match fenced.first() {
        Some(broker) if fenced.len() == 1 => actions::recover_broker(*broker),
        _ => actions::recover_all(),
    };
    text!(
        "{} As a last resort, stop {} and recover (`{}`), which loses the records that no other \
         broker has.",
        repair_controller_link(fenced),
        join_and(fenced),
        recover
    )
}

/// Like [`start_or_recover`], but some of the `awaited` brokers may be in `fenced`: they still run,
/// although Kafka has fenced them. For those, the advice is to repair their link to the
/// controllers.
pub(in crate::render) fn bring_back_or_recover(
    awaited: &BTreeSet<BrokerId>,
    hung: &BTreeSet<BrokerId>,
    fenced: &BTreeSet<BrokerId>,
) -> Text {
    let running = awaited & fenced;
    let stopped = awaited - fenced;
    if running.is_empty() {
        start_or_recover(awaited, hung)
    } else if stopped.is_empty() {
        repair_or_recover(&running)
    } else {
        text!(
            "{} with the old disks if you can. {}",
            start_or_restart(&stopped, hung),
            repair_or_recover(&running)
        )
    }
}
