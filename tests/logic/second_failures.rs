//! An old incident never hides a new failure: each fault after each way in which a broker comes
//! back.

use tanist_model::audit::record::Body;
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::finding_kind::FindingKind;
use tanist_sim::scenario::{Command, Player, commands_of};
use tanist_sim::world::TimelineEvent;

const FIRST_FAULTS: [&str; 6] = [
    "terminate",
    "kill",
    "hang",
    "client-cut",
    "client-freeze",
    "controller-cut",
];

/// Each with the findings that may name it.
const SECOND_FAULTS: [(&str, &[FindingKind]); 4] = [
    ("kill", &[FindingKind::BrokerCrashed]),
    ("hang", &[FindingKind::BrokerUnresponsive]),
    ("client-cut", &[FindingKind::ClientListenerUnreachable]),
    ("client-freeze", &[FindingKind::ClientListenerUnreachable]),
];

/// When the second fault begins. Each is a part of a scenario.
const MOMENTS: [&str; 4] = [
    // The broker is not back yet.
    "SECOND b1\nheal FIRST b1",
    // The broker responds, but is not healthy yet.
    "heal FIRST b1\nrun 7s\nSECOND b1",
    // It is healthy, and its failback waits.
    "heal FIRST b1\nrun 25s\nSECOND b1",
    // It leads again, and its incident is closed.
    "heal FIRST b1\nrun 15s\nundo inc-A by alice\nrun 3s\nSECOND b1",
];

/// The second fault must get a finding of its own. All partitions must accept writes before Kafka
/// would have helped, and also after its rebalance at five minutes.
fn play(first: &str, moment: &str, (second, names): (&str, &[FindingKind])) -> Result<(), String> {
    let middle = moment.replace("FIRST", first).replace("SECOND", second);
    // By default, Tanist leaves a silent leader to Kafka, which would hide whether it has noticed.
    let is_silent_leader = moment == MOMENTS[3] && matches!(second, "hang" | "client-freeze");
    let option = if is_silent_leader {
        " replace-silent-after=3s"
    } else {
        ""
    };
    let text = format!(
        "world brokers=3 partitions=3 writes=20{option}\nuntil 4m\n{first} b1\nrun 15s\n{middle}\n\
         run 6s\nexpect all serve\nuntil 320s\nexpect all serve\n"
    );

    // A broker that stays silent while it follows the metadata log again looks like one whose disk
    // hangs, so it keeps that name.
    let stays_silent = moment == MOMENTS[0] && second == "client-freeze" && first == "hang";
    let names = if stays_silent {
        &[FindingKind::BrokerUnresponsive]
    } else {
        names
    };

    let mut player = Player::default();
    let mut name = None;
    for command in &commands_of(&text).unwrap() {
        let timeline = player.run(command);
        if matches!(command, Command::Inflict(_)) && !stays_silent {
            name = None;
        }
        name = timeline
            .iter()
            .rev()
            .find_map(|(_, event)| finding_about_b1(event))
            .or(name);
    }

    match (player.violation(), player.failures()) {
        (None, []) if name.is_some_and(|kind| names.contains(&kind)) => Ok(()),
        failed => Err(format!("{text}gives {name:?} and {failed:?}")),
    }
}

fn finding_about_b1(event: &TimelineEvent) -> Option<FindingKind> {
    let TimelineEvent::RecordCommitted(_, record) = event else {
        return None;
    };
    match &record.body {
        Body::IncidentOpened(finding)
        | Body::FailedAgain(finding)
        | Body::IncidentReclassified { to: finding, .. } => {
            (finding.broker == BrokerId(1)).then_some(finding.kind)
        }
        _ => None,
    }
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "is slow")]
fn each_fault_is_handled_after_each_return() {
    let cases = FIRST_FAULTS.into_iter().flat_map(|first| {
        MOMENTS
            .into_iter()
            .flat_map(move |moment| SECOND_FAULTS.map(|second| (first, moment, second)))
    });

    // Only the client port can have a second fault before the first one has ended, and only if it
    // was not the first one's.
    let cases = cases.filter(|(first, moment, (second, _))| {
        *moment != MOMENTS[0] || second.starts_with("client") && !first.starts_with("client")
    });
    let step = if cfg!(feature = "soak") { 1 } else { 23 };
    let failed: Vec<String> = cases
        .step_by(step)
        .filter_map(|(first, moment, second)| play(first, moment, second).err())
        .collect();

    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
}
