//! Demoted brokers: whether they still lead, and when they get their leadership back.

use tanist_model::ids::BrokerId;
use tanist_model::operator::view::{Mode, StatusView};

use super::formatting::{count_text, escape, utc_minute_text};

/// Returns one line for each demoted broker, and for each broker in maintenance that still leads.
pub(super) fn demotion_lines(view: &StatusView) -> Vec<String> {
    view.brokers.iter().filter_map(|broker| demotion_text(view, broker.id)).collect()
}

/// Says what becomes of the leadership of a broker that is demoted or in maintenance.
pub fn demotion_text(view: &StatusView, broker: BrokerId) -> Option<String> {
    let led = view.brokers.iter().find(|known| known.id == broker).map_or(0, |known| known.partitions_led);
    let (in_maintenance, id) = (view.maintenance.contains_key(&broker), broker.0);
    let Some(demotion) = view.demotions.get(&broker) else {
        let why = match view.mode {
            Mode::Observe => ", because Tanist only observes",
            Mode::Approve | Mode::Auto => ". Its demotion may wait for an approval: tanist change list",
        };
        return (in_maintenance && 0 < led)
            .then(|| format!("{broker} still leads {}{why}", count_text(led, "partition")));
    };
    let end = match demotion.until_wall_ms {
        None => format!("To give its leadership back: tanist promote {id}"),
        Some(ms) if view.now_wall_ms < ms => {
            format!(
                "It gets its leadership back at {} UTC. To do that earlier: tanist promote {id}",
                utc_minute_text(ms)
            )
        }
        Some(_) if view.restart.as_ref().is_some_and(|restart| restart.works_on(broker)) => {
            "It gets its leadership back after its restart".to_owned()
        }
        Some(_) if in_maintenance => "It gets its leadership back after the maintenance".to_owned(),
        Some(_) => "It gets its leadership back when it is healthy and in sync".to_owned(),
    };
    let leads = match led {
        0 => String::new(),
        _ => format!(", but leads {} (to move them: tanist demote {id})", count_text(led, "partition")),
    };
    Some(format!("{broker} was demoted by {}{leads}. {end}", escape(&demotion.by.0)))
}
