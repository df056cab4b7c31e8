//! Demoted brokers: whether they still lead, and when they get their leadership back.

use tanist_model::answer::status::StatusView;
use tanist_model::basics::ids::BrokerId;
use tanist_model::settings::mode::Mode;

use crate::render::formatting::{count_text, escape, utc_minute_text};
use crate::{Text, actions, text};

/// Returns one line for each demoted broker, and for each broker in maintenance that still leads.
pub(crate) fn demotion_lines(view: &StatusView) -> Vec<Text> {
    view.brokers
        .iter()
        .filter_map(|broker| demotion_text(view, broker.id))
        .collect()
}

/// Says what becomes of the leadership of a broker that is demoted or in maintenance.
pub fn demotion_text(view: &StatusView, broker: BrokerId) -> Option<Text> {
    let led = view
        .brokers
        .iter()
        .find(|known| known.id == broker)
        .map_or(0, |known| known.partitions_led);
    let in_maintenance = view.maintenance.contains_key(&broker);
    let Some(demotion) = view.demotions.get(&broker) else {
        let why: Text = match view.mode {
            Mode::Observe => ", because Tanist only observes".into(),
            Mode::Approve | Mode::Auto => text!(
                ". Its failover may wait for an approval: {}",
                actions::list_changes()
            ),
        };
        return (in_maintenance && led > 0).then(|| {
            text!(
                "{broker} still leads {}{}",
                count_text(led, "partition"),
                why
            )
        });
    };

    let end: Text = match demotion.until_wall_ms {
        None => text!("To give its leadership back: {}", actions::promote(broker)),
        Some(ms) if view.now_wall_ms < ms => {
            text!(
                "It gets its leadership back at {} UTC. To do that earlier: {}",
                utc_minute_text(ms),
                actions::promote(broker)
            )
        }
        Some(_)
            if view
                .restart
                .as_ref()
                .is_some_and(|restart| restart.works_on(broker)) =>
        {
            "It gets its leadership back after its restart".into()
        }
        Some(_) if in_maintenance => "It gets its leadership back after the maintenance".into(),
        Some(_) => "It gets its leadership back when it is healthy and in sync".into(),
    };

    let leads: Text = match led {
        0 => Text::default(),
        _ => text!(
            ", but leads {} (to see why, or to move them: {})",
            count_text(led, "partition"),
            actions::command(format!("tanist failover {broker}"))
        ),
    };
    let reason = demotion.reason.as_ref();
    let reason = reason.map(|reason| format!(" (\"{}\")", escape(&reason.to_string())));
    Some(text!(
        "{broker} was failed over by {}{}{}. {}",
        escape(demotion.by.name()),
        reason.unwrap_or_default(),
        leads,
        end
    ))
}
