//! Tells the driver which alerts to send to people, and whether this node or another one sends
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::problem::Situation;
use super::tracker::AlertTracker;
use crate::context::StepContext;
use crate::event::{Effect, NodeRole};
use tanist_failover::detect::ClusterHealth;
use tanist_model::basics::ids::NodeId;
use tanist_model::basics::time::Timestamp;
use tanist_model::operator::notification::Notification;
use tanist_model::settings::node::ComparedSetting;

/// How long a node waits for a new trio leader before it sends alerts itself. An election takes
/// about a second.
const ELECTION_TIME_MAX: Duration = Duration::from_secs(5);

/// The alerts that this node sends.
#[derive(Debug, Default)]
pub(crate) struct NotificationSender {
    /// What the driver was told last: all active alerts, or `None` while another node sends them.
    published: Option<BTreeMap<String, Notification>>,
    /// Set while there is no trio leader. Alerts cannot be recorded through Raft then, so this node
    /// works out by itself which ones are active.
    leaderless: Option<Leaderless>,
}

#[derive(Debug)]
struct Leaderless {
    since: Timestamp,
    tracker: AlertTracker,
    alerts: BTreeMap<String, Notification>,
}

impl NotificationSender {
    /// Publishes the active alerts if they have changed. The trio leader sends them. Without a
    /// majority, the reachable node with the lowest ID does. If that node has no receivers, another
    /// one stands in for it.
    pub(crate) fn update(&mut self, context: &mut StepContext<'_>, role: NodeRole) {
        // Check the Raft role against the other nodes' reports, which need no disk. While this
        // node's disk hangs, Raft stands still, and can name a trio leader that is long gone.
        let role = match role {
            NodeRole::Follower { term, .. } if !reaches_trio_leader(context) => {
                NodeRole::Leaderless(term)
            }
            _ => role,
        };

        let state = context.state;
        let own = self.alerts_without_trio_leader(context, role);
        let alerts = match role {
            NodeRole::Leader(_) => Some(&state.alerts),
            NodeRole::Follower { leader, .. } => {
                // A node that still replays its log would send alerts that ended long ago.
                let is_current = self.published.is_some() || has_caught_up(context, leader);
                (is_current && stands_in_for(context, leader)).then_some(&state.alerts)
            }
            NodeRole::Leaderless(_) => own.as_ref(),
        };

        if self.published.as_ref() != alerts {
            self.published = alerts.cloned();
            let list = self
                .published
                .as_ref()
                .map(|alerts| alerts.values().cloned().collect());
            context.effects.push(Effect::Notify(list));
        }
    }

    /// Returns the alerts that this node sends although no trio leader can record them.
    pub(crate) fn sent_without_trio_leader(&self) -> Option<Vec<Notification>> {
        match (&self.leaderless, &self.published) {
            (Some(_), Some(alerts)) => Some(alerts.values().cloned().collect()),
            _ => None,
        }
    }

    fn alerts_without_trio_leader(
        &mut self,
        context: &mut StepContext<'_>,
        role: NodeRole,
    ) -> Option<BTreeMap<String, Notification>> {
        let now = context.now.at;
        if !matches!(role, NodeRole::Leaderless(_)) {
            self.leaderless = None;
            return None;
        }

        let leaderless = self.leaderless.get_or_insert_with(|| Leaderless {
            since: now,
            tracker: AlertTracker::default(),
            alerts: context.state.alerts.clone(),
        });
        let reachable: BTreeSet<NodeId> = context.reachable_nodes().collect();
        let first = *reachable.first()?;
        let is_sender = first == context.options.me || stands_in_for(context, first);
        if now.since(leaderless.since) < ELECTION_TIME_MAX || !is_sender {
            return None;
        }

        if leaderless.tracker.is_check_due(now) {
            let snapshot = context.assemble();
            let health = ClusterHealth::judge(&snapshot, &context.options.policy);
            let situation = Situation::new(context, &health, &snapshot, Some(&reachable));
            leaderless.alerts =
                leaderless
                    .tracker
                    .check(context.now, situation, &leaderless.alerts);
        }

        Some(leaderless.alerts.clone())
    }
}

/// Returns whether a reachable node reports that it leads.
fn reaches_trio_leader(context: &StepContext<'_>) -> bool {
    context
        .reachable_nodes()
        .filter_map(|node| context.observations.reports.get(&node))
        .any(|(_, report)| report.leads)
}

/// Returns whether this node sends the alerts in place of `sender`. It does if `sender` has no
/// receivers of alerts configured, and this is the first reachable node that has some. Two nodes
/// must not send at once, because each would overwrite the alerts of the other.
fn stands_in_for(context: &StepContext<'_>, sender: NodeId) -> bool {
    if has_receivers(context, sender) != Some(false) {
        return false;
    }

    let first = context
        .reachable_nodes()
        .filter(|node| has_receivers(context, *node) == Some(true))
        .min();
    first == Some(context.options.me)
}

/// Returns whether a node has receivers of alerts configured, or `None` if its settings are not
/// known.
fn has_receivers(context: &StepContext<'_>, node: NodeId) -> Option<bool> {
    let (_, report) = context.observations.reports.get(&node)?;
    let digests = report.setting_digests.as_ref()?;
    Some(digests.contains_key(&ComparedSetting::Receivers))
}

fn has_caught_up(context: &StepContext<'_>, leader: NodeId) -> bool {
    let report = context.observations.reports.get(&leader);
    report.is_some_and(|(_, report)| context.state.head.index >= report.head.index)
}
