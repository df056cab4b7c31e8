//! What people have received: the alerts that any Tanist node sends.

use std::collections::{BTreeMap, BTreeSet};

use tanist_model::basics::ids::NodeId;
use tanist_model::basics::time::Timestamp;
use tanist_model::operator::notification::Notification;
use tanist_model::settings::alert_level::AlertLevel;

/// What people learn about an alert.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AlertMessage {
    Begun(Notification),
    /// An active alert has changed from the first notification to the second.
    Changed(Notification, Notification),
    Ended(Notification),
}

#[derive(Debug, Default)]
pub(crate) struct Inbox {
    /// The complete list of alerts from each node that sends alerts. While the trio has no
    /// majority, two nodes can be sending.
    lists: BTreeMap<NodeId, Vec<Notification>>,
    active: BTreeMap<String, Notification>,
    /// When each alert has ended, and with which level.
    ended: BTreeMap<String, (Timestamp, AlertLevel)>,
    /// The last alert that began again after it had ended, and how long after. A ticket that
    /// follows an informational alert does not count as a repetition, because it asks for something
    /// new, such as the approval of the failback.
    pub(crate) repeated: Option<(String, std::time::Duration)>,
    /// How many alerts have begun.
    pub(crate) begun: usize,
}

impl Inbox {
    pub(crate) fn active(&self) -> impl Iterator<Item = &Notification> {
        self.active.values()
    }

    /// Forgets a node's list of alerts, because its process has ended. Its alerts stay active for
    /// the people who have received them.
    pub(crate) fn on_process_exit(&mut self, node: NodeId) {
        self.lists.remove(&node);
    }

    /// Takes a node's complete list of alerts, or `None` if that node leaves the sending to another
    /// one. Returns the alerts that begin, change or end as a result.
    ///
    /// The lists of `suspended` nodes keep alerts active, but cannot begin or change one.
    pub(crate) fn receive(
        &mut self,
        now: Timestamp,
        from: NodeId,
        list: Option<Vec<Notification>>,
        suspended: &BTreeSet<NodeId>,
    ) -> Vec<AlertMessage> {
        let Some(list) = list else {
            self.lists.remove(&from);
            return if self.lists.is_empty() {
                Vec::new()
            } else {
                self.compare(now, suspended)
            };
        };
        self.lists.insert(from, list);
        self.compare(now, suspended)
    }

    fn compare(&mut self, now: Timestamp, suspended: &BTreeSet<NodeId>) -> Vec<AlertMessage> {
        let mut listed: BTreeMap<&String, Vec<&Notification>> = BTreeMap::new();
        for (node, list) in &self.lists {
            for alert in list {
                let versions = listed.entry(&alert.key).or_default();
                if !suspended.contains(node) {
                    versions.push(alert);
                }
            }
        }

        let mut messages = Vec::new();
        for (key, versions) in &listed {
            let known = self.active.get(*key);
            // A node that is cut off keeps sending its old version of an alert. If another node
            // sends the alert with a higher level, that version wins.
            let is_higher =
                |version: &&&Notification| known.is_some_and(|known| known.level < version.level);
            let is_outdated = known.is_none_or(|known| !versions.contains(&known));
            let newest = versions.iter().find(is_higher).or(if is_outdated {
                versions.first()
            } else {
                None
            });

            let Some(newest) = newest else { continue };
            messages.push(match known {
                Some(known) => AlertMessage::Changed(known.clone(), (*newest).clone()),
                None => AlertMessage::Begun((*newest).clone()),
            });
        }

        let ended = self
            .active
            .iter()
            .filter(|(key, _)| !listed.contains_key(key));
        messages.extend(ended.map(|(_, alert)| AlertMessage::Ended(alert.clone())));
        for message in &messages {
            self.note(now, message);
        }

        messages
    }

    fn note(&mut self, now: Timestamp, message: &AlertMessage) {
        match message {
            AlertMessage::Begun(alert) => {
                self.begun = self.begun.saturating_add(1);
                if let Some((ended_at, level)) = self.ended.remove(&alert.key)
                    && (alert.level <= level || alert.level == AlertLevel::Page)
                {
                    self.repeated = Some((alert.key.clone(), now.since(ended_at)));
                }
                self.active.insert(alert.key.clone(), alert.clone());
            }
            AlertMessage::Changed(_, alert) => {
                self.active.insert(alert.key.clone(), alert.clone());
            }
            AlertMessage::Ended(alert) => {
                self.active.remove(&alert.key);
                self.ended.insert(alert.key.clone(), (now, alert.level));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alert(key: &str, title: &str) -> Notification {
        Notification::new(key, AlertLevel::Page, title, 0)
    }

    #[test]
    fn people_keep_an_alert_until_all_senders_drop_it() {
        let mut inbox = Inbox::default();
        let now = Timestamp(0);
        let suspended = BTreeSet::new();
        let one = alert("a", "one");
        let other = alert("b", "other");
        assert_eq!(
            inbox.receive(now, NodeId(1), Some(vec![one.clone()]), &suspended),
            [AlertMessage::Begun(one.clone())]
        );
        assert_eq!(
            inbox.receive(now, NodeId(1), None, &suspended),
            [],
            "the next trio leader will send it"
        );

        let both = Some(vec![one.clone(), other.clone()]);
        assert_eq!(
            inbox.receive(now, NodeId(2), both, &suspended),
            [AlertMessage::Begun(other.clone())]
        );
        assert_eq!(
            inbox.receive(now, NodeId(3), Some(vec![one.clone()]), &suspended),
            []
        );
        let changed = alert("b", "changed");
        let ended = AlertMessage::Ended(one.clone());
        let list = Some(vec![changed.clone()]);
        assert_eq!(
            inbox.receive(now, NodeId(2), list, &suspended),
            [AlertMessage::Changed(other, changed)]
        );

        assert_eq!(inbox.receive(now, NodeId(3), None, &suspended), [ended]);
        assert_eq!((inbox.begun, inbox.active().count()), (2, 1));
    }
}
