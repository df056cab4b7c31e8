//! Sends alerts to people and to other programs.
//!
//! One of the three nodes sends at a time. Each receiver has a task of its own, which compares the
//! active alerts with what the receiver knows. The nodes share this knowledge, so that a node that
//! takes over repeats nothing and loses nothing. If a node dies while it sends a message, the next
//! one sends the message again.

mod http;
mod progress;
mod receiver;
mod receiver_task;
mod silences;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use self::progress::{AlertUpdate, Wishes, forget_old, merge, note_active, note_end};
use self::receiver::Message;
pub use self::receiver::{Receiver, ReceiverKind};
use self::receiver_task::ReceiverTask;
use self::silences::keep_silences;
pub use http::DeliveryError;
use tanist_model::basics::ids::NodeId;
use tanist_model::failover::maintenance::Maintenances;
use tanist_model::operator::notification::Notification;
use tanist_model::operator::sent_alert::{Delivery, SentAlert, SentAlerts};
use tanist_platform::clock;

/// Where alerts go, and how the messages name this node and its cluster.
#[derive(Debug, Clone)]
pub struct NotifierOptions {
    pub me: NodeId,
    /// The name of the Kafka cluster in messages.
    pub cluster: String,
    /// The address of the web page, for links to incidents.
    pub page: Option<String>,
    /// An authority to trust in addition to those of the machine.
    pub ca: Option<PathBuf>,
    pub receivers: Vec<Receiver>,
    /// The file that keeps what the receivers know, for the case that all nodes restart.
    pub file: PathBuf,
    pub timing: NotifierTiming,
}

/// The notifier's intervals and timeouts. They can be set, so that tests can use shorter ones.
#[derive(Debug, Clone, Copy)]
pub struct NotifierTiming {
    /// How long an alert must be missing from the list of active alerts before it counts as ended.
    /// A new trio leader needs some seconds until it knows all alerts.
    pub end_after: Duration,
    /// How often a node sends the other nodes its whole state of alerts and deliveries again, in
    /// case a message was lost.
    pub share_interval: Duration,
    /// When a node takes over the sending of alerts, it waits this long to learn what the other
    /// nodes have sent already. It does not wait with receivers that recognise a repeated message.
    pub takeover_wait: Duration,
    /// The wait that replaces `takeover_wait` for an alert that another node was just sending. The
    /// new sender needs to learn whether that message has arrived.
    pub takeover_wait_for_message: Duration,
    /// The pause between two messages to one receiver. Slack accepts one a second.
    pub message_interval: Duration,
    /// The shortest time between two updates of one alert. An update that raises the alert's level
    /// is sent at once.
    pub update_interval: Duration,
    /// How often a receiver that forgets alerts is reminded.
    pub reminder_interval: Duration,
    /// The pause after a failure. It doubles with each further one, up to 30 times this.
    pub retry_interval: Duration,
}

impl Default for NotifierTiming {
    fn default() -> Self {
        Self {
            end_after: Duration::from_secs(10),
            share_interval: Duration::from_secs(2),
            takeover_wait: Duration::from_secs(3),
            takeover_wait_for_message: http::REQUEST_TIMEOUT + Duration::from_secs(5),
            message_interval: Duration::from_secs(1),
            update_interval: Duration::from_secs(10),
            reminder_interval: Duration::from_secs(60),
            retry_interval: Duration::from_secs(1),
        }
    }
}

/// Where the notifier gets the alerts, and how it reaches the other nodes.
#[derive(Debug)]
pub struct NotifierInputs {
    /// All active alerts, or `None` while another node sends them.
    pub notifications: watch::Receiver<Option<Vec<Notification>>>,
    /// The brokers in maintenance. Alertmanager silences their alerts.
    pub maintenance: watch::Receiver<Maintenances>,
    /// Reports from the other nodes about the alerts, and about the messages that each receiver has
    /// got.
    pub from_peers: mpsc::Receiver<SentAlerts>,
    /// Takes this node's report about alerts and delivered messages, which goes to all other nodes.
    pub to_peers: mpsc::Sender<SentAlerts>,
}

/// What the tasks of the notifier share.
#[derive(Debug, Clone, Default)]
struct Shared {
    alerts: SentAlerts,
    /// Since when this node sends the alerts.
    sending_since: Option<Instant>,
}

/// The content of `NotifierOptions::file`, from which a node learns after a restart which alerts
/// were sent.
#[derive(Debug, Serialize, Deserialize)]
struct StoredAlerts {
    stored_wall_ms: u64,
    alerts: SentAlerts,
}

/// The file of sent alerts is ignored if it is older than this, because it is then out of date.
const FILE_AGE_MAX: Duration = Duration::from_secs(1800);

/// A running notifier. It stops when this is dropped.
#[derive(Debug)]
pub struct Notifier {
    /// The receivers that get no messages now, with the reasons.
    pub problems: watch::Receiver<BTreeMap<String, String>>,
    _tasks: JoinSet<()>,
}

impl Notifier {
    /// Starts to send alerts. Without receivers, it does nothing.
    pub async fn start(options: NotifierOptions, inputs: NotifierInputs) -> Self {
        let (problems_sender, problems) = watch::channel(BTreeMap::new());
        let mut tasks = JoinSet::new();
        if options.receivers.is_empty() {
            return Self {
                problems,
                _tasks: tasks,
            };
        }

        let options = Arc::new(options);
        let alerts = read_file(&options.file).await;
        let shared = Arc::new(watch::Sender::new(Shared {
            alerts,
            sending_since: None,
        }));
        let problems_sender = Arc::new(problems_sender);
        for receiver in &options.receivers {
            let task =
                ReceiverTask::new(receiver.clone(), Arc::clone(&options), Arc::clone(&shared));
            tasks.spawn(task.run(Arc::clone(&problems_sender)));
        }

        tasks.spawn(keep_silences(
            Arc::clone(&options),
            shared.subscribe(),
            inputs.maintenance,
            Arc::clone(&problems_sender),
        ));
        tasks.spawn(write_file(options.file.clone(), shared.subscribe()));
        tasks.spawn(share(
            shared.subscribe(),
            inputs.to_peers,
            options.timing.share_interval,
        ));

        tasks.spawn(follow(
            options,
            shared,
            inputs.notifications,
            inputs.from_peers,
        ));
        Self {
            problems,
            _tasks: tasks,
        }
    }
}

/// Sends a sample to a receiver: an alert that begins and ends.
pub async fn send_sample(
    receiver: &Receiver,
    cluster: &str,
    ca: Option<&Path>,
    notification: Notification,
) -> Result<(), DeliveryError> {
    let now_wall_ms = clock::wall_ms();
    let deliveries = BTreeMap::new();
    let ended_wall_ms = None;
    let mut alert = SentAlert {
        notification,
        version: 1,
        began_with: 1,
        ended_wall_ms,
        deliveries,
    };

    let mut known = Delivery::default();
    for change in [AlertUpdate::Opened, AlertUpdate::Closed] {
        alert.ended_wall_ms = (change == AlertUpdate::Closed).then_some(now_wall_ms);
        let message = Message {
            cluster,
            page: None,
            change,
            alert: &alert,
            known: &known,
            now_wall_ms,
        };
        let message_id = receiver.send(message, ca).await?;
        progress::note_delivery(&mut known, &alert, change, message_id, now_wall_ms);
    }

    Ok(())
}

/// Keeps the shared state up to date: with the list of active alerts, and with the other nodes'
/// reports about the messages that they have sent.
async fn follow(
    options: Arc<NotifierOptions>,
    shared: Arc<watch::Sender<Shared>>,
    mut notifications: watch::Receiver<Option<Vec<Notification>>>,
    mut from_peers: mpsc::Receiver<SentAlerts>,
) {
    let wishes: Vec<Wishes> = options.receivers.iter().map(Receiver::wishes).collect();
    // For each alert that has left the list of active alerts, the time when it was first missing.
    let mut missing: BTreeMap<String, Instant> = BTreeMap::new();
    let mut checks = tokio::time::interval(options.timing.end_after / 10);
    loop {
        tokio::select! {
            changed = notifications.changed() => if changed.is_err() { return },
            Some(alerts) = from_peers.recv() => {
                shared.send_if_modified(|shared| merge(&mut shared.alerts, alerts));
            }
            _ = checks.tick() => {}
        }
        let now = clock::now();
        let now_wall_ms = clock::wall_ms();
        let active = notifications.borrow_and_update().clone();

        shared.send_if_modified(|shared| {
            let before = shared.clone();
            forget_old(&mut shared.alerts, &wishes, now_wall_ms);
            match &active {
                Some(active) => {
                    shared.sending_since.get_or_insert(now);
                    let gone = note_active(&mut shared.alerts, active);
                    missing.retain(|key, _| gone.contains(key));
                    for key in gone {
                        let since = *missing.entry(key.clone()).or_insert(now);
                        let age = now.saturating_duration_since(since);
                        if options.timing.end_after <= age {
                            let age_ms = u64::try_from(age.as_millis()).unwrap_or(0);
                            note_end(&mut shared.alerts, &key, now_wall_ms.saturating_sub(age_ms));
                        }
                    }
                }
                None => {
                    shared.sending_since = None;
                    missing.clear();
                }
            }

            shared.sending_since != before.sending_since || shared.alerts != before.alerts
        });
    }
}

/// Sends this node's state of alerts and deliveries to the other nodes: at once after a change, and
/// again after each `interval`.
async fn share(
    mut shared: watch::Receiver<Shared>,
    to_peers: mpsc::Sender<SentAlerts>,
    interval: Duration,
) {
    loop {
        let alerts = shared.borrow_and_update().alerts.clone();
        if !alerts.is_empty() && to_peers.send(alerts).await.is_err() {
            return;
        }
        if let Ok(Err(_)) = tokio::time::timeout(interval, shared.changed()).await {
            return;
        }
    }
}

async fn read_file(path: &Path) -> SentAlerts {
    let stored = tokio::fs::read(path)
        .await
        .ok()
        .and_then(|text| serde_json::from_slice::<StoredAlerts>(&text).ok());
    let age = |stored: &StoredAlerts| {
        Duration::from_millis(clock::wall_ms().saturating_sub(stored.stored_wall_ms))
    };
    stored
        .filter(|stored| age(stored) < FILE_AGE_MAX)
        .map(|stored| stored.alerts)
        .unwrap_or_default()
}

/// Writes the state of alerts and deliveries to a file after each change. If the disk hangs, only
/// this task waits.
async fn write_file(path: PathBuf, mut shared: watch::Receiver<Shared>) {
    let part = path.with_extension("part");
    let mut written = SentAlerts::new();
    while shared.changed().await.is_ok() {
        let alerts = shared.borrow_and_update().alerts.clone();
        if alerts == written {
            continue;
        }

        let stored = StoredAlerts {
            stored_wall_ms: clock::wall_ms(),
            alerts,
        };
        let text = serde_json::to_vec(&stored).unwrap_or_default();
        let result = match tokio::fs::write(&part, text).await {
            Ok(()) => tokio::fs::rename(&part, &path).await,
            Err(error) => Err(error),
        };

        match result {
            Ok(()) => written = stored.alerts,
            Err(error) => tracing::warn!(
                %error,
                "cannot write {}; if all nodes restart now, some alerts are sent again",
                path.display()
            ),
        }
    }
}
