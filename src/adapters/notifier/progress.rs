//! Finds out what each receiver has to learn next. Everything here is pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tanist_model::operator::notification::Notification;
use tanist_model::operator::sent_alert::{Delivery, SentAlert, SentAlerts};
use tanist_model::settings::alert_level::AlertLevel;

/// How long an alert is remembered after its end, if all receivers know that it has ended. The
/// other nodes learn it in this time.
const REMEMBER_ENDED: Duration = Duration::from_secs(3600);

/// How long Tanist tries to report an alert that has ended.
const GIVE_UP_AFTER: Duration = Duration::from_secs(86_400);

/// What a message tells its receiver about an alert.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AlertUpdate {
    Opened,
    Updated,
    Closed,
    /// Nothing has changed, but the receiver forgets the alert without a reminder.
    Unchanged,
}

/// Which alerts, and which of their updates, a receiver gets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Wishes {
    /// The name of the receiver.
    pub(super) receiver: String,
    pub(super) level_min: AlertLevel,
    pub(super) updates: Updates,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Updates {
    All,
    /// The receiver gets an update only if the alert's level rises, because it shows each update as
    /// a new message.
    HigherLevel,
}

/// Updates `alerts` from the complete list of active alerts. Returns the keys of the alerts that
/// are missing from that list, but are not yet marked as ended.
pub(super) fn note_active(alerts: &mut SentAlerts, active: &[Notification]) -> BTreeSet<String> {
    for new in active {
        let Some(alert) = alerts.get_mut(&new.key) else {
            let notification = new.clone();
            let deliveries = BTreeMap::new();
            let alert = SentAlert {
                notification,
                version: 1,
                began_with: 1,
                ended_wall_ms: None,
                deliveries,
            };
            alerts.insert(new.key.clone(), alert);
            continue;
        };

        if alert.ended_wall_ms.take().is_some() {
            alert.version = alert.version.saturating_add(1);
            alert.began_with = alert.version;
            alert.notification = new.clone();
            continue;
        }

        // Keep the earlier start time. Another node may have noticed the same alert a little later.
        let since_wall_ms = alert.notification.since_wall_ms.min(new.since_wall_ms);
        let new = Notification {
            since_wall_ms,
            ..new.clone()
        };
        if alert.notification != new {
            alert.version = alert.version.saturating_add(1);
            alert.notification = new;
        }
    }

    let is_missing = |key: &String| !active.iter().any(|notification| notification.key == *key);
    let open = alerts
        .iter()
        .filter(|(_, alert)| alert.ended_wall_ms.is_none());
    open.map(|(key, _)| key.clone())
        .filter(is_missing)
        .collect()
}

/// Notes that an alert has ended.
pub(super) fn note_end(alerts: &mut SentAlerts, key: &str, wall_ms: u64) {
    if let Some(alert) = alerts.get_mut(key) {
        alert.version = alert.version.saturating_add(1);
        alert.ended_wall_ms = Some(wall_ms);
    }
}

/// Merges another node's state of alerts and deliveries into `alerts`. Returns whether it contained
/// anything new.
pub(super) fn merge(alerts: &mut SentAlerts, other: SentAlerts) -> bool {
    let mut learned = false;
    for (key, theirs) in other {
        let Some(own) = alerts.get_mut(&key) else {
            alerts.insert(key, theirs);
            learned = true;
            continue;
        };

        for (receiver, delivery) in theirs.deliveries {
            let known = own.deliveries.entry(receiver).or_default();
            if known.revision < delivery.revision {
                *known = delivery;
                learned = true;
            }
        }

        if own.version < theirs.version {
            own.notification = theirs.notification;
            own.version = theirs.version;
            own.began_with = theirs.began_with;
            own.ended_wall_ms = theirs.ended_wall_ms;
            learned = true;
        }
    }

    learned
}

/// Forgets alerts that ended long ago.
pub(super) fn forget_old(alerts: &mut SentAlerts, receivers: &[Wishes], now_wall_ms: u64) {
    alerts.retain(|_, alert| {
        let Some(ended) = alert.ended_wall_ms else {
            return true;
        };
        let is_due = receivers
            .iter()
            .any(|wishes| due_change(alert, wishes).is_some());
        let keep = if is_due {
            GIVE_UP_AFTER
        } else {
            REMEMBER_ENDED
        };
        Duration::from_millis(now_wall_ms.saturating_sub(ended)) < keep
    });
}

/// Returns what a receiver has to learn next about an alert, if anything.
///
/// If the receiver was down, it learns only the newest state, but always that the alert began and
/// that it ended.
pub(super) fn due_change(alert: &SentAlert, wishes: &Wishes) -> Option<AlertUpdate> {
    let nothing = Delivery::default();
    let known = alert.deliveries.get(&wishes.receiver).unwrap_or(&nothing);
    let level = alert.notification.level;
    let is_wanted = level >= wishes.level_min;
    let has_ended = alert.ended_wall_ms.is_some();
    match known.open_as {
        Some(_) if has_ended || !is_wanted => Some(AlertUpdate::Closed),
        Some(told) if told < level => Some(AlertUpdate::Updated),
        Some(_) if wishes.updates == Updates::All && known.version < alert.version => {
            Some(AlertUpdate::Updated)
        }
        Some(_) => None,
        None if is_wanted && (!has_ended || known.version < alert.began_with) => {
            Some(AlertUpdate::Opened)
        }
        None => None,
    }
}

/// Notes that a message has arrived.
pub(super) fn note_delivery(
    delivery: &mut Delivery,
    sent: &SentAlert,
    change: AlertUpdate,
    message_id: Option<String>,
    now_wall_ms: u64,
) {
    delivery.version = sent.version;
    match change {
        AlertUpdate::Opened => {
            delivery.opened_wall_ms = now_wall_ms;
            delivery.open_as = Some(sent.notification.level);
        }
        AlertUpdate::Updated => delivery.open_as = Some(sent.notification.level),
        AlertUpdate::Closed => delivery.open_as = None,
        AlertUpdate::Unchanged => {}
    }
    delivery.message_id = message_id;
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECEIVER: &str = "chat";

    fn notification(key: &str, level: AlertLevel, title: &str) -> Notification {
        Notification::new(key, level, title, 5)
    }

    /// Plays a list of events for one alert, and returns the messages that the receiver gets.
    ///
    /// A level (`page`, `ticket`) makes the alert active with this level. `text` changes its text,
    /// and `end` ends it. While the receiver is `down`, it gets nothing until it is `up`.
    fn messages(events: &str, level_min: AlertLevel, updates: Updates) -> String {
        let wishes = Wishes {
            receiver: RECEIVER.to_owned(),
            level_min,
            updates,
        };
        let mut alerts = SentAlerts::new();
        let mut current = notification("inc-4", AlertLevel::Ticket, "b1 is down");
        let mut received = Vec::new();
        let mut is_up = true;

        for event in events.split(' ') {
            match event {
                "page" => current.level = AlertLevel::Page,
                "ticket" => current.level = AlertLevel::Ticket,
                "text" => current.title.push('!'),
                "end" => {
                    assert_eq!(note_active(&mut alerts, &[]), ["inc-4".to_owned()].into());
                    note_end(&mut alerts, "inc-4", 9);
                }
                "down" => is_up = false,
                "up" => is_up = true,
                other => panic!("{other}"),
            }

            if ["page", "ticket", "text"].contains(&event) {
                assert!(note_active(&mut alerts, std::slice::from_ref(&current)).is_empty());
            }
            let Some(alert) = alerts.get_mut("inc-4") else {
                continue;
            };

            while is_up && let Some(change) = due_change(alert, &wishes) {
                received.push(format!("{change:?}"));
                let sent = alert.clone();
                note_delivery(
                    alert.deliveries.entry(RECEIVER.to_owned()).or_default(),
                    &sent,
                    change,
                    None,
                    7,
                );
            }
        }

        received.join(" ")
    }

    #[test]
    fn receiver_learns_beginning_changes_and_end() {
        let all = |events| messages(events, AlertLevel::Information, Updates::All);
        assert_eq!(
            all("ticket ticket text page end"),
            "Opened Updated Updated Closed"
        );
        assert_eq!(all("ticket end ticket end"), "Opened Closed Opened Closed");
        let few = |events| messages(events, AlertLevel::Information, Updates::HigherLevel);
        assert_eq!(
            few("ticket text page text ticket end"),
            "Opened Updated Closed"
        );
    }

    #[test]
    fn first_and_last_message_arrive_after_an_outage() {
        let all = |events| messages(events, AlertLevel::Information, Updates::All);
        assert_eq!(all("down ticket text text page end up"), "Opened Closed");
        assert_eq!(
            all("ticket down text page text up end"),
            "Opened Updated Closed"
        );
        assert_eq!(all("ticket down text end ticket up"), "Opened Updated");
        assert_eq!(
            all("ticket end down ticket end up"),
            "Opened Closed Opened Closed"
        );
    }

    #[test]
    fn alert_below_the_minimum_level_is_not_sent() {
        let pages = |events| messages(events, AlertLevel::Page, Updates::All);
        assert_eq!(pages("ticket text end"), "");
        assert_eq!(
            pages("ticket page ticket page end"),
            "Opened Closed Opened Closed"
        );
    }

    #[test]
    fn merged_copies_contain_the_newest_state_of_each_receiver() {
        let mut first = SentAlerts::new();
        note_active(
            &mut first,
            &[notification("inc-4", AlertLevel::Page, "b1 is down")],
        );
        let mut second = first.clone();

        // One node has told the chat, while the other one has taken over with a new text.
        let alert = first.get_mut("inc-4").unwrap();
        let sent = alert.clone();
        let delivery = alert.deliveries.entry(RECEIVER.to_owned()).or_default();
        note_delivery(delivery, &sent, AlertUpdate::Opened, None, 7);
        delivery.revision = 2;
        note_active(
            &mut second,
            &[notification("inc-4", AlertLevel::Page, "b1 crashed")],
        );

        assert!(merge(&mut second, first.clone()));
        assert!(merge(&mut first, second.clone()));
        assert_eq!(first, second);
        assert!(!merge(&mut first, second));
        let alert = &first["inc-4"];
        assert_eq!(
            (
                alert.notification.title.as_str(),
                alert.deliveries[RECEIVER].version
            ),
            ("b1 crashed", 1)
        );
    }

    #[test]
    fn alert_is_forgotten_once_every_receiver_knows_the_end() {
        let hour_ms = 3_600_000;
        let wishes = [Wishes {
            receiver: RECEIVER.to_owned(),
            level_min: AlertLevel::Page,
            updates: Updates::HigherLevel,
        }];
        let mut alerts = SentAlerts::new();
        note_active(
            &mut alerts,
            &[
                notification("a", AlertLevel::Page, "a"),
                notification("b", AlertLevel::Ticket, "b"),
            ],
        );

        forget_old(&mut alerts, &wishes, 100 * hour_ms);
        assert_eq!(alerts.len(), 2, "active alerts stay");
        note_end(&mut alerts, "a", 100 * hour_ms);
        note_end(&mut alerts, "b", 100 * hour_ms);
        forget_old(&mut alerts, &wishes, 102 * hour_ms);
        assert_eq!(
            alerts.keys().collect::<Vec<_>>(),
            ["a"],
            "the chat has not been told about a yet"
        );

        forget_old(&mut alerts, &wishes, 125 * hour_ms);
        assert!(alerts.is_empty());
    }
}
