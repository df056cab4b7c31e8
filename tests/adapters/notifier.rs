//! Tests the delivery of alerts over HTTP: against a server that checks each request and
//! misbehaves, and against a real Alertmanager.

mod alertmanager;
mod failures;
mod messages;
mod server;

use std::path::PathBuf;
use std::time::Duration;

use tanist::adapters::notifier::{
    Notifier, NotifierInputs, NotifierOptions, NotifierTiming, Receiver, ReceiverKind,
};
use tanist_model::basics::ids::{IncidentId, NodeId};
use tanist_model::failover::maintenance::Maintenances;
use tanist_model::operator::notification::Notification;
use tanist_model::operator::sent_alert::SentAlerts;
use tanist_model::settings::alert_level::AlertLevel;
use tokio::sync::{mpsc, watch};

/// 2026-12-21 03:12:05 UTC
const SINCE_WALL_MS: u64 = 1_797_822_725_000;

/// Short times, so that tests need no minutes.
const FAST: NotifierTiming = NotifierTiming {
    end_after: Duration::from_millis(200),
    share_interval: Duration::from_millis(100),
    takeover_wait: Duration::from_millis(300),
    takeover_wait_for_message: Duration::from_millis(1500),
    message_interval: Duration::from_millis(20),
    update_interval: Duration::from_millis(50),
    reminder_interval: Duration::from_secs(1),
    retry_interval: Duration::from_millis(50),
};

/// Returns an alert about a crashed broker.
fn crash(level: AlertLevel, title: &str) -> Notification {
    Notification {
        details: vec![
            "3 partitions of orders have no leader, and b2 has their last in-sync replica."
                .to_owned(),
            "Start b2 again.".to_owned(),
        ],
        incident: Some(IncidentId(17)),
        ..Notification::new("inc-17", level, title, SINCE_WALL_MS)
    }
}

/// A node that sends alerts.
struct Node {
    notifications: watch::Sender<Option<Vec<Notification>>>,
    maintenance: watch::Sender<Maintenances>,
    /// Brings what other nodes know.
    from_peers: mpsc::Sender<SentAlerts>,
    /// What this node tells the others.
    to_peers: Option<mpsc::Receiver<SentAlerts>>,
    notifier: Notifier,
}

impl Node {
    async fn start(id: u64, receivers: Vec<Receiver>, file: PathBuf) -> Self {
        let (notifications, active) = watch::channel(None);
        let (maintenance, maintained) = watch::channel(Maintenances::new());
        let (from_peers, inbound) = mpsc::channel(16);
        let (outbound, to_peers) = mpsc::channel(16);
        let options = NotifierOptions {
            me: NodeId(id),
            cluster: "orders-eu".to_owned(),
            page: None,
            ca: None,
            receivers,
            file,
            timing: FAST,
        };

        let inputs = NotifierInputs {
            notifications: active,
            maintenance: maintained,
            from_peers: inbound,
            to_peers: outbound,
        };
        Self {
            notifications,
            maintenance,
            from_peers,
            to_peers: Some(to_peers),
            notifier: Notifier::start(options, inputs).await,
        }
    }

    /// Makes this node the one that sends, with these active alerts.
    fn send(&self, active: &[Notification]) {
        self.notifications.send_replace(Some(active.to_vec()));
    }

    /// Lets another node send.
    fn stop_sending(&self) {
        self.notifications.send_replace(None);
    }
}

fn receiver(name: &str, level_min: AlertLevel, kind: ReceiverKind) -> Receiver {
    Receiver {
        name: name.to_owned(),
        level_min,
        kind,
    }
}

/// Writes a secret into a file of its own.
fn secret_file(folder: &tempfile::TempDir, name: &str, secret: &str) -> PathBuf {
    let path = folder.path().join(name);
    std::fs::write(&path, format!("{secret}\n")).unwrap();
    path
}
