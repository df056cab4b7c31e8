//! The texts of the alerts about changes and restarts that have stopped or have made things worse,
//! and about broken house rules.

use tanist_model::audit::change::ChangeStatus;
use tanist_model::basics::ids::{BrokerId, ChangeId, IncidentId};
use tanist_model::change::effect::ChangeEffect;
use tanist_model::change::plan::ChangePlan;
use tanist_model::change::refusal::ChangeRefusal;
use tanist_model::change::request::ChangeRequest;
use tanist_model::change::restart::RestartStop;
use tanist_model::failover::decision::Inaction;
use tanist_model::failover::replication::BlockingFollowers;
use tanist_model::failover::review::Review;
use tanist_model::kafka::metadata::ClusterMetadata;
use tanist_model::kafka::throttle::{SlowReplication, THROTTLE_RATES};

use super::AlertText;
use super::affected::few_or_count;
use crate::render::change::effect::worse_text;
use crate::render::change::recovery::after_other_replica;
use crate::render::change::restart::stop_text;
use crate::render::change::status::{MOVED_BACK, is_moved_back, why_stopped};
use crate::render::formatting::{TopicNames, bytes_text, capitalized, join_and};
use crate::render::sentences;
use crate::{Text, actions, text};

/// Describes a change after which something is worse. `undo` is the change with which Tanist undoes
/// it.
pub fn harmful_change(
    change: ChangeId,
    plan: &ChangePlan,
    effect: &ChangeEffect,
    undo: Option<ChangeId>,
) -> AlertText {
    let next: Text = match undo {
        Some(undo) => text!("Tanist undoes it with {undo}, because that moves no data."),
        None if plan.can_undo() => {
            text!(
                "To restore what it has replaced: {}",
                actions::change(&ChangeRequest::Undo { change })
            )
        }
        None => text!(
            "It cannot be undone. To see which partitions are in trouble: {}",
            actions::partitions(None)
        ),
    };

    let details = vec![next, text!("Details: {}", actions::show_change(change))];
    AlertText::new(
        format!("{change} has made things worse: {}", worse_text(effect)),
        details,
    )
}

/// Describes a running change that cannot go on.
pub fn held_change(change: ChangeId, why: &Inaction, metadata: &ClusterMetadata) -> AlertText {
    if let Some(followers) = why.blocking_followers() {
        return held_elections(change, followers);
    }

    let why = sentences::inaction(why, &TopicNames::from_metadata(metadata));
    let details = vec![
        text!(
            "{}. The change continues by itself when the cause is gone.",
            why.map_start(capitalized)
        ),
        text!("Details: {}", actions::show_change(change)),
    ];
    AlertText::new(format!("{change} cannot go on"), details)
}

/// Describes a change that waits for another one, which a person has paused.
pub fn change_behind_paused(change: ChangeId, paused: ChangeId) -> AlertText {
    let details = vec![
        text!("To continue {paused}: {}", actions::resume_change(paused)),
        text!("Details: {}", actions::show_change(change)),
    ];
    AlertText::new(
        format!("{change} waits for {paused}, which is paused"),
        details,
    )
}

/// Describes a change that waits, because new leaders could delete records or stop writes.
/// `followers` names the brokers that cause this risk.
fn held_elections(change: ChangeId, followers: &BlockingFollowers) -> AlertText {
    let details = vec![
        text!(
            "{}. The change continues by itself when the cause is gone.",
            capitalized(&sentences::blocking_followers(followers))
        ),
        text!(
            "To end it, or to move the leaders anyway: {}",
            actions::show_change(change)
        ),
    ];
    let harm = if followers.may_lack_records() {
        "delete records"
    } else {
        "stop writes"
    };
    AlertText::new(
        text!("{change} waits, because new leaders could {harm}"),
        details,
    )
}

/// Describes a change whose elections have deleted at least `records` records, which the new
/// leaders lacked.
pub fn change_with_loss(change: ChangeId, records: u64) -> AlertText {
    AlertText::new(
        format!(
            "{change} has moved leaders{}",
            sentences::deleted_suffix(records)
        ),
        vec![text!("Details: {}", actions::show_change(change))],
    )
}

/// Describes a failback that has deleted at least `records` records, which `broker` lacked when it
/// became leader again.
pub fn failback_with_loss(incident: IncidentId, broker: BrokerId, records: u64) -> AlertText {
    AlertText::new(
        format!(
            "the failback to {broker} has moved leaders{}",
            sentences::deleted_suffix(records)
        ),
        vec![text!("Details: {}", actions::why(incident))],
    )
}

/// Describes an approved change that has ended too early. `new_plan` is the change that replaces
/// it, if one waits for an approval.
pub fn stopped_change(
    change: ChangeId,
    status: &ChangeStatus,
    request: &ChangeRequest,
    new_plan: Option<ChangeId>,
) -> AlertText {
    let is_refused = matches!(
        status,
        ChangeStatus::Failed {
            refusal: Some(_),
            ..
        }
    );
    let next = if is_refused {
        "Correct this, then request it again"
    } else if is_moved_back(status) {
        MOVED_BACK
    } else {
        "Request it again"
    };

    let mut details = match status {
        ChangeStatus::OutOfDate {
            why: ChangeRefusal::OtherReplicaElected { .. },
        } => after_other_replica(request),
        _ => vec![match new_plan {
            Some(new) => text!(
                "Its new plan needs a new approval: {}",
                actions::show_change(new)
            ),
            None => text!("{next}: {}", actions::change(request)),
        }],
    };
    details.push(text!("Details: {}", actions::show_change(change)));

    AlertText::new(
        text!("{change} has stopped: {}", why_stopped(status)),
        details,
    )
}

/// Describes a failover that has broken a house rule. `broker` is the one that has failed.
pub fn broken_rule(incident: IncidentId, broker: BrokerId, review: &Review) -> AlertText {
    let mut details: Vec<Text> = crate::render::review_lines(review)
        .into_iter()
        .map(Text::from)
        .collect();
    details.push(text!(
        "The new leaders stay until the failback of {broker}. To \
         keep a broker from ever taking over, use the setting score.promotion."
    ));
    details.push(text!("Details: {}", actions::why(incident)));
    AlertText::new(
        format!("the failover of {broker} has broken a house rule"),
        details,
    )
}

/// Says why a rolling restart has stopped, and where to see how to go on.
pub fn stopped_restart(why: &RestartStop) -> AlertText {
    let next = text!(
        "To see which brokers are left, and how to go on or give up: {}",
        actions::command("tanist restart status")
    );
    AlertText::new(
        "the rolling restart has stopped".to_owned(),
        vec![stop_text(why).map_start(capitalized), next],
    )
}

/// Describes reassignments that a throttle delays too much.
pub fn slow_replication_alert(slow: &SlowReplication, metadata: &ClusterMetadata) -> AlertText {
    const DAY: u64 = 86_400;
    let partitions = few_or_count(&slow.partitions, metadata);
    let takes = match slow.takes.map(|takes| takes.as_secs() / DAY) {
        None => "will never end".to_owned(),
        Some(days) if days < 2 * 365 => format!("will take {days} days"),
        Some(days) => format!("will take {} years", days / 365),
    };
    let limit = match slow.bytes_per_s {
        bytes @ 0..1_000_000 => format!("{bytes} bytes/s"),
        bytes => format!("{}/s", bytes_text(bytes)),
    };

    let rates = THROTTLE_RATES
        .map(|name| format!("{name}=50000000"))
        .join(",");
    let set_rates = format!(
        "kafka-configs.sh --bootstrap-server KAFKA:9092 --alter --entity-type brokers \
         --entity-name BROKER --add-config {rates}"
    );
    AlertText::new(
        format!("reassigning {partitions} {takes}, because replication is limited to {limit}"),
        vec![
            text!(
                "Somebody has set this limit on {}.",
                join_and(&slow.brokers)
            ),
            text!(
                "Set a higher one in bytes per second, such as 50 MB/s, on each of them: {}",
                actions::command(set_rates)
            ),
        ],
    )
    .about_partitions()
}
