//! Silences the alerts of brokers in maintenance in Alertmanager.
//!
//! Each check asks Alertmanager which silences exist, so it does not matter which node has created
//! them. Tanist checks every instance of Alertmanager, because the instances share new silences
//! only while they are connected to each other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::watch;

use super::http::{DeliveryError, Request, read_secret, send};
use super::receiver::rfc3339;
use super::receiver_task::report;
use super::{NotifierOptions, ReceiverKind, Shared};
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::maintenance::{Maintenance, Maintenances};
use tanist_platform::clock;

/// How often Alertmanager's silences are compared with the brokers in maintenance even without a
/// change, in case an instance was down.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// How often a node checks whether it has become the sender of alerts, and so must update the
/// silences.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long the instances of Alertmanager need to tell each other about a new silence.
const GOSSIP_TIME: Duration = Duration::from_secs(1);

/// A silence belongs to Tanist if its field `createdBy` begins with this text.
const CREATED_BY: &str = "Tanist for ";

const ADVICE: &str = "let Tanist create silences, or create one yourself";

/// A silence as Alertmanager describes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Silence {
    id: String,
    created_by: String,
    starts_at: String,
    ends_at: String,
    matchers: Vec<Matcher>,
    status: Status,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Matcher {
    name: String,
    value: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Status {
    state: String,
}

/// Keeps a silence in Alertmanager for each broker in maintenance, while this node sends the
/// alerts. Runs as long as the notifier.
pub(super) async fn keep_silences(
    options: Arc<NotifierOptions>,
    shared: watch::Receiver<Shared>,
    mut maintenance: watch::Receiver<Maintenances>,
    problems: Arc<watch::Sender<BTreeMap<String, String>>>,
) {
    // When the silences were last updated, and for which maintenances. This is forgotten while
    // another node sends the alerts, because that node may change the silences.
    let mut compared: Option<(Instant, Maintenances)> = None;
    loop {
        let wanted = maintenance.borrow_and_update().clone();
        let is_done = |(at, known): &(Instant, Maintenances)| {
            *known == wanted && clock::now().saturating_duration_since(*at) < CHECK_INTERVAL
        };
        if shared.borrow().sending_since.is_none() {
            compared = None;
        } else if !compared.as_ref().is_some_and(is_done) {
            for receiver in &options.receivers {
                if let ReceiverKind::Alertmanager {
                    url,
                    authorization_file,
                } = &receiver.kind
                {
                    let alertmanager = Alertmanager {
                        url,
                        authorization_file: authorization_file.as_deref(),
                        options: &options,
                    };
                    let result = alertmanager.compare(&wanted).await;
                    report(
                        &problems,
                        &format!("{} (silences)", receiver.name),
                        result.err(),
                    );
                    tokio::time::sleep(GOSSIP_TIME).await;
                }
            }

            compared = Some((clock::now(), wanted));
        }

        if let Ok(Err(_)) = tokio::time::timeout(POLL_INTERVAL, maintenance.changed()).await {
            return;
        }
    }
}

/// One instance of Alertmanager.
struct Alertmanager<'a> {
    url: &'a str,
    authorization_file: Option<&'a std::path::Path>,
    options: &'a NotifierOptions,
}

impl Alertmanager<'_> {
    /// Creates missing silences, corrects their ends, and removes those that are no longer wanted.
    async fn compare(&self, wanted: &Maintenances) -> Result<(), DeliveryError> {
        let now = clock::wall_ms();
        let mut existing = self.existing().await?;
        for (broker, maintenance) in wanted
            .iter()
            .filter(|(_, maintenance)| now < maintenance.until_wall_ms)
        {
            let found = existing
                .iter()
                .position(|silence| silence.broker() == Some(*broker));
            let silence = found.map(|place| existing.swap_remove(place));
            let is_right =
                |silence: &Silence| silence.ends_wall_ms() == Some(maintenance.until_wall_ms);
            if !silence.as_ref().is_some_and(is_right) {
                self.create(*broker, maintenance, silence.as_ref()).await?;
            }
        }

        for silence in &existing {
            self.call(Method::DELETE, &format!("silence/{}", silence.id), None)
                .await?;
        }

        Ok(())
    }

    /// Returns the silences that Tanist has created for this cluster and that are in force.
    async fn existing(&self) -> Result<Vec<Silence>, DeliveryError> {
        // Without a filter, Alertmanager returns the silences of all teams.
        let query = form_urlencoded::Serializer::new(String::new())
            .append_pair(
                "filter",
                &format!("cluster={}", json!(self.options.cluster)),
            )
            .finish();
        let path = format!("silences?{query}");
        let response = self.call(Method::GET, &path, None).await?;
        let all: Vec<Silence> =
            serde_json::from_str(&response).map_err(|error| DeliveryError::Failed {
                host: self.url.to_owned(),
                response: format!("unknown format of silences: {error}"),
            })?;
        let is_own = |silence: &Silence| {
            silence.status.state != "expired"
                && silence.created_by.starts_with(CREATED_BY)
                && silence.value("cluster") == Some(&self.options.cluster)
        };
        Ok(all.into_iter().filter(is_own).collect())
    }

    async fn create(
        &self,
        broker: BrokerId,
        maintenance: &Maintenance,
        replaced: Option<&Silence>,
    ) -> Result<(), DeliveryError> {
        let matcher = |name: &str, value: &str| -> serde_json::Value {
            json!({ "name": name, "value": value, "isRegex": false, "isEqual": true })
        };
        let silence = json!({
            "id": replaced.map(|silence| &silence.id),
            "matchers": [
                matcher("cluster", &self.options.cluster),
                matcher("broker", &broker.0.to_string()),
            ],
            "startsAt": replaced.map_or_else(
                || rfc3339(clock::wall_ms()),
                |silence| silence.starts_at.clone(),
            ),
            "endsAt": rfc3339(maintenance.until_wall_ms),
            "createdBy": format!("{CREATED_BY}{}", maintenance.by),
            "comment": maintenance.reason,
        });
        self.call(Method::POST, "silences", Some(silence))
            .await
            .map(drop)
    }

    async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<serde_json::Value>,
    ) -> Result<String, DeliveryError> {
        let authorization = match self.authorization_file {
            Some(file) => Some(read_secret(file).await?),
            None => None,
        };
        let url = format!("{}/api/v2/{path}", self.url.trim_end_matches('/'));
        let body = body
            .map(|body| body.to_string().into_bytes())
            .unwrap_or_default();
        let request = Request::json(&url, &serde_json::Value::Null, ADVICE);
        let is_secret = authorization.is_some();

        let request = Request {
            method,
            body,
            authorization: authorization.as_ref(),
            is_secret,
            ..request
        };
        send(request, self.options.ca.as_deref()).await
    }
}

impl Silence {
    fn value(&self, name: &str) -> Option<&String> {
        self.matchers
            .iter()
            .find(|matcher| matcher.name == name)
            .map(|matcher| &matcher.value)
    }

    fn ends_wall_ms(&self) -> Option<u64> {
        u64::try_from(self.ends_at.parse::<Timestamp>().ok()?.as_millisecond()).ok()
    }

    fn broker(&self) -> Option<BrokerId> {
        self.value("broker")?.parse().ok()
    }
}
