//! The task of one receiver: sends one message after the other, and tries again after failures.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::http::DeliveryError;
use super::progress::{AlertUpdate, Wishes, due_change, note_delivery};
use super::receiver::Message;
use super::{NotifierOptions, Receiver, Shared};
use tanist_model::operator::sent_alert::{Delivery, SentAlert};
use tanist_platform::clock;

/// The longest pause that a receiver can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);

/// For this long after an alert has ended, Tanist keeps sending the end to Alertmanager, in case
/// Alertmanager has restarted.
const REMIND_OF_END_FOR: Duration = Duration::from_secs(900);

pub(super) struct ReceiverTask {
    receiver: Receiver,
    wishes: Wishes,
    options: Arc<NotifierOptions>,
    shared: Arc<watch::Sender<Shared>>,
    /// The attempts to send each alert, by the alert's key.
    attempts: BTreeMap<String, Attempts>,
    failures: u32,
}

/// What this node has tried for one alert.
#[derive(Debug, Clone, Copy)]
struct Attempts {
    last: Instant,
    /// The number of failed attempts since the last success.
    failures: u32,
}

impl ReceiverTask {
    pub(super) fn new(
        receiver: Receiver,
        options: Arc<NotifierOptions>,
        shared: Arc<watch::Sender<Shared>>,
    ) -> Self {
        let wishes = receiver.wishes();
        let attempts = BTreeMap::new();
        Self {
            receiver,
            wishes,
            options,
            shared,
            attempts,
            failures: 0,
        }
    }

    pub(super) async fn run(mut self, problems: Arc<watch::Sender<BTreeMap<String, String>>>) {
        let mut changes = self.shared.subscribe();
        loop {
            changes.mark_unchanged();
            let next = self.next_message();
            if let Some((change, alert)) = next {
                let result = self.send(change, &alert).await;
                let pause = self.note_result(&alert, &result);
                let still_fails = self.attempts.values().any(|attempts| attempts.failures > 0);
                if result.is_err() || !still_fails {
                    report(&problems, &self.receiver.name, result.err());
                }
                tokio::time::sleep(pause).await;
            } else {
                // Wake up after a pause even if nothing changes, because reminders and retries
                // become due with time.
                let pause = self.options.timing.message_interval;
                let _ = tokio::time::timeout(pause, changes.changed()).await;
            }
        }
    }

    /// Returns the most urgent message that is due.
    fn next_message(&mut self) -> Option<(AlertUpdate, SentAlert)> {
        let shared = self.shared.borrow();
        let now = clock::now();
        let took_over = now.saturating_duration_since(shared.sending_since?);
        self.attempts
            .retain(|key, _| shared.alerts.contains_key(key));
        let due = shared.alerts.values().filter_map(|alert| {
            let change = self.due(alert, now, took_over)?;
            let failures = self
                .attempts
                .get(&alert.notification.key)
                .map_or(0, |attempts| attempts.failures);
            Some((
                failures,
                Reverse(alert.notification.level),
                alert.notification.since_wall_ms,
                change,
                alert,
            ))
        });

        // Alerts with fewer failed attempts go first, so that an alert which the receiver refuses
        // does not delay the others.
        let first = due
            .min_by_key(|(failures, level, since_wall_ms, ..)| (*failures, *level, *since_wall_ms));
        first.map(|(.., change, alert)| (change, alert.clone()))
    }

    fn due(&self, alert: &SentAlert, now: Instant, took_over: Duration) -> Option<AlertUpdate> {
        let timing = &self.options.timing;
        let known = alert.deliveries.get(&self.receiver.name);
        let is_sent_by_other =
            known.is_some_and(|known| known.sending.is_some_and(|node| node != self.options.me));
        let wait = match (self.receiver.recognizes_repetitions(), is_sent_by_other) {
            (true, _) => Duration::ZERO,
            (false, false) => timing.takeover_wait,
            (false, true) => timing.takeover_wait_for_message,
        };

        if took_over < wait {
            return None;
        }

        let attempts = self.attempts.get(&alert.notification.key);
        let failures = attempts.map_or(0, |attempts| attempts.failures);
        let since_last = attempts.map_or(Duration::MAX, |attempts| {
            now.saturating_duration_since(attempts.last)
        });
        let is_reminder_due = failures > 0 || timing.reminder_interval <= since_last;
        let reminder = || {
            (is_reminder_due && self.needs_reminder(alert, known)).then_some(AlertUpdate::Unchanged)
        };
        let change = due_change(alert, &self.wishes).or_else(reminder)?;
        let has_higher_level = known
            .and_then(|known| known.open_as)
            .is_some_and(|told| told < alert.notification.level);
        let pause = match change {
            _ if failures > 0 => self.backoff(failures),
            AlertUpdate::Updated if !has_higher_level => timing.update_interval,
            _ => Duration::ZERO,
        };

        (pause <= since_last).then_some(change)
    }

    fn needs_reminder(&self, alert: &SentAlert, known: Option<&Delivery>) -> bool {
        let Some(known) = known else {
            return false;
        };
        if !self.receiver.needs_reminders() {
            return false;
        }

        let ended = alert
            .ended_wall_ms
            .map(|ended| Duration::from_millis(clock::wall_ms().saturating_sub(ended)));
        known.open_as.is_some() || ended.is_some_and(|ended| ended < REMIND_OF_END_FOR)
    }

    fn backoff(&self, failures: u32) -> Duration {
        let factor = 2_u32.saturating_pow(failures.saturating_sub(1)).min(30);
        self.options.timing.retry_interval.saturating_mul(factor)
    }

    /// Sends a message. The other nodes are told before the attempt and after it, so that none of
    /// them sends the same message again.
    async fn send(&self, change: AlertUpdate, alert: &SentAlert) -> Result<(), DeliveryError> {
        let known = alert
            .deliveries
            .get(&self.receiver.name)
            .cloned()
            .unwrap_or_default();
        self.update_delivery(alert, |delivery| delivery.sending = Some(self.options.me));
        let cluster = &self.options.cluster;
        let page = self.options.page.as_deref();
        let message = Message {
            cluster,
            page,
            change,
            alert,
            known: &known,
            now_wall_ms: clock::wall_ms(),
        };

        let result = self
            .receiver
            .send(message, self.options.ca.as_deref())
            .await;
        self.update_delivery(alert, |delivery| {
            delivery.sending = None;
            if let Ok(message_id) = &result {
                note_delivery(
                    delivery,
                    alert,
                    change,
                    message_id.clone(),
                    clock::wall_ms(),
                );
            }
        });

        result.map(drop)
    }

    fn update_delivery(&self, alert: &SentAlert, update: impl FnOnce(&mut Delivery)) {
        self.shared.send_modify(|shared| {
            if let Some(alert) = shared.alerts.get_mut(&alert.notification.key) {
                let delivery = alert
                    .deliveries
                    .entry(self.receiver.name.clone())
                    .or_default();
                update(delivery);
                delivery.revision = delivery.revision.saturating_add(1);
            }
        });
    }

    /// Notes the result of a message. Returns the pause before the next one.
    fn note_result(&mut self, alert: &SentAlert, result: &Result<(), DeliveryError>) -> Duration {
        let key = alert.notification.key.clone();
        let attempts = self.attempts.entry(key).or_insert(Attempts {
            last: clock::now(),
            failures: 0,
        });
        attempts.last = clock::now();
        let Err(error) = result else {
            attempts.failures = 0;
            self.failures = 0;
            // Do not pause for a receiver that needs reminders (Alertmanager). It gets many
            // messages, and has no rate limit.
            let pause = self.options.timing.message_interval;
            return if self.receiver.needs_reminders() {
                Duration::ZERO
            } else {
                pause
            };
        };

        attempts.failures = attempts.failures.saturating_add(1);
        match error {
            // The receiver works and has refused only this message. Do not back off, because it may
            // accept other alerts.
            DeliveryError::Refused { .. } => self.options.timing.message_interval,
            DeliveryError::RateLimited {
                retry_after: Some(pause),
                ..
            } => (*pause).min(RETRY_AFTER_MAX),
            _ => {
                self.failures = self.failures.saturating_add(1);
                self.backoff(self.failures)
            }
        }
    }
}

/// Keeps the list of problems up to date, and logs when a receiver stops or begins to work.
pub(super) fn report(
    problems: &watch::Sender<BTreeMap<String, String>>,
    receiver: &str,
    error: Option<DeliveryError>,
) {
    problems.send_if_modified(|problems| match error {
        Some(error) => {
            let text = error.to_string();
            let is_new = problems.get(receiver) != Some(&text);
            if is_new {
                tracing::warn!("an alert did not reach {receiver}: {text}");
                problems.insert(receiver.to_owned(), text);
            }
            is_new
        }
        None => {
            let was_broken = problems.remove(receiver).is_some();
            if was_broken {
                tracing::info!("alerts reach {receiver} again");
            }
            was_broken
        }
    });
}
