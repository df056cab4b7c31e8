//! Connects the receivers of alerts with the node, and carries out `tanist alerts test`.

use std::collections::BTreeMap;

use futures::future::join_all;
use tokio::sync::{mpsc, watch};

use crate::adapters::consensus::ConsensusHandle;
use crate::adapters::notifier::{
    Notifier, NotifierInputs, NotifierOptions, NotifierTiming, Receiver, ReceiverKind, send_sample,
};
use crate::config::Settings;
use crate::config::sections::AlertsSection;
use crate::ports::PeerMessage;
use tanist_model::answer::response::SampleResult;
use tanist_model::failover::maintenance::Maintenances;
use tanist_model::operator::notification::Notification;
use tanist_model::operator::sent_alert::SentAlerts;
use tanist_model::settings::alert_level::AlertLevel;
use tanist_platform::clock;

const PEER_MESSAGES_MAX: usize = 16;

const SLACK_API: &str = "https://slack.com/api";

/// Returns all receivers in the settings.
fn receivers(settings: &AlertsSection) -> Vec<Receiver> {
    let alertmanagers = settings.alertmanager_urls.iter().map(|url| {
        let address = url
            .split_once("://")
            .map_or(url.as_str(), |(_, address)| address);
        let authorization_file = settings.alertmanager_authorization_file.clone();
        Receiver {
            name: format!("Alertmanager {}", address.trim_end_matches('/')),
            level_min: AlertLevel::Information,
            kind: ReceiverKind::Alertmanager {
                url: url.clone(),
                authorization_file,
            },
        }
    });

    let receiver = |name: &str, level_min, kind| Receiver {
        name: name.to_owned(),
        level_min,
        kind,
    };
    let pagerduty = settings.pagerduty_key_file.clone().map(|key_file| {
        let url = settings.pagerduty_url.clone();
        receiver(
            "PagerDuty",
            settings.pagerduty_level,
            ReceiverKind::PagerDuty { url, key_file },
        )
    });

    let slack_bot = settings
        .slack_token_file
        .clone()
        .zip(settings.slack_channel.clone());
    let slack_bot = slack_bot.map(|(token_file, channel)| ReceiverKind::SlackBot {
        api: SLACK_API.to_owned(),
        token_file,
        channel,
    });

    let slack = slack_bot
        .or_else(|| {
            settings
                .slack_webhook_file
                .clone()
                .map(|url_file| ReceiverKind::SlackWebhook { url_file })
        })
        .map(|kind| receiver("Slack", settings.slack_level, kind));
    let teams = settings.teams_webhook_file.clone();

    let teams = teams.map(|url_file| {
        receiver(
            "Microsoft Teams",
            settings.teams_level,
            ReceiverKind::Teams { url_file },
        )
    });
    let webhook = settings
        .webhook_url_file
        .clone()
        .zip(settings.webhook_secret_file.clone());

    let webhook = webhook.map(|(url_file, secret_file)| {
        receiver(
            "webhook",
            AlertLevel::Information,
            ReceiverKind::Webhook {
                url_file,
                secret_file,
            },
        )
    });

    alertmanagers
        .chain(pagerduty)
        .chain(slack)
        .chain(teams)
        .chain(webhook)
        .collect()
}

/// Returns the names of all receivers, with the lowest level that each gets.
pub(crate) fn levels(settings: &AlertsSection) -> Vec<(String, AlertLevel)> {
    receivers(settings)
        .into_iter()
        .map(|receiver| (receiver.name, receiver.level_min))
        .collect()
}

/// Starts to send alerts. Returns the notifier, and the channel through which it learns which
/// alerts the other nodes have sent.
pub(crate) async fn start_notifier(
    settings: &Settings,
    notifications: watch::Receiver<Option<Vec<Notification>>>,
    maintenance: watch::Receiver<Maintenances>,
    consensus: ConsensusHandle,
) -> (Notifier, mpsc::Sender<SentAlerts>) {
    let options = NotifierOptions {
        me: settings.node.id,
        cluster: settings.alerts.cluster.clone(),
        page: settings.api.public_url.clone(),
        ca: settings.alerts.tls_ca.clone(),
        receivers: receivers(&settings.alerts),
        file: settings.node.data_dir.join("sent-alerts.json"),
        timing: NotifierTiming::default(),
    };

    let (to_driver, from_peers) = mpsc::channel(PEER_MESSAGES_MAX);
    let (to_peers, mut outgoing) = mpsc::channel::<SentAlerts>(PEER_MESSAGES_MAX);
    let peers: Vec<_> = settings.other_peers().map(|peer| peer.id).collect();

    // The task ends with the notifier.
    tokio::spawn(async move {
        while let Some(alerts) = outgoing.recv().await {
            for peer in &peers {
                consensus.send_message(*peer, PeerMessage::SentAlerts(alerts.clone()));
            }
        }
    });
    (
        Notifier::start(
            options,
            NotifierInputs {
                notifications,
                maintenance,
                from_peers,
                to_peers,
            },
        )
        .await,
        to_driver,
    )
}

/// Returns a sentence for `tanist status` about each receiver that alerts do not reach.
pub(crate) fn receiver_problems(problems: &BTreeMap<String, String>) -> Vec<String> {
    let text = |(receiver, problem): (&String, &String)| {
        format!(
            "Alerts do not reach {receiver}: {problem}. To test it: `tanist alerts test --config \
             FILE`"
        )
    };
    problems.iter().map(text).collect()
}

/// Sends a test alert with this level to each receiver, even to a receiver that normally gets only
/// higher levels.
pub(crate) async fn test(settings: &AlertsSection, level: AlertLevel) -> Vec<SampleResult> {
    let now = clock::wall_ms();
    let sample = Notification {
        details: vec!["Nothing is wrong. Somebody has tested the alerts of Tanist.".to_owned()],
        ..Notification::new(
            &format!("test-{now}"),
            level,
            "This is a test of Tanist's alerts",
            now,
        )
    };

    let receivers = receivers(settings);
    let results = receivers.iter().map(|receiver| async {
        let result = send_sample(
            receiver,
            &settings.cluster,
            settings.tls_ca.as_deref(),
            sample.clone(),
        )
        .await;
        SampleResult {
            receiver: receiver.name.clone(),
            problem: result.err().map(|error| error.to_string()),
        }
    });

    join_all(results).await
}
