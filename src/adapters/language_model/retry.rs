//! Sends a request until it is answered, has failed for good, or has no time left.

use std::time::Duration;

use serde_json::Value;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

use super::answer::Answer;
use super::connection::Connection;
use super::failure::{CallError, Outlook};
use super::request::{Workaround, with_workarounds};
use tanist_model::failover::review::{ModelFailure, NoReview};
use tanist_model::operator::chat::ModelTurn;
use tanist_platform::clock;

/// The first and the longest pause before a request is repeated. It doubles each time.
const PAUSE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(15));

/// How often a request is repeated if the server is down or broken. People and failovers should not
/// wait for it until the deadline.
const REPEATS_WHILE_BROKEN: usize = 2;

/// Sends a request, and repeats it if that can help. After a refusal, the repetition has changed
/// fields (workarounds), which are saved in `known` if it succeeds.
pub(super) async fn ask(
    connection: &Connection,
    request: &Value,
    known: &Mutex<Vec<Workaround>>,
    deadline: Duration,
    progress: Option<&watch::Sender<ModelTurn>>,
) -> Result<Answer, ModelFailure> {
    let began = clock::now();
    let time_left = || deadline.saturating_sub(clock::now().saturating_duration_since(began));
    let mut workarounds = known.lock().await.clone();
    let mut failures = Vec::new();

    loop {
        let sent = with_workarounds(request, &workarounds);
        let sent_at = clock::now();
        let result = timeout(time_left(), connection.send(sent.clone(), progress)).await;
        let outcome = match &result {
            Ok(Ok(_)) => "the language model has answered",
            Ok(Err(_)) => "the request has failed",
            Err(_) => "the language model has not answered in time",
        };
        tracing::info_span!("model_request", model = %connection.options.model)
            .in_scope(|| tracing::info!(took = ?sent_at.elapsed(), "{outcome}"));

        let error = match result.map_err(|_| NoReview::Deadline)? {
            Ok(answer) => {
                *known.lock().await = workarounds;
                return Ok(answer);
            }
            Err(error) => error,
        };

        // The loop ends, because each workaround can change the request only once.
        if error.may_be_about_a_field() {
            let more = Workaround::after_refusal(&sent, &error.message);
            if more.is_empty() {
                return Err(error.into());
            }
            workarounds.extend(more);
            continue;
        }

        match pause_after(&error, &failures) {
            Some(pause) if pause < time_left() => tokio::time::sleep(pause).await,
            _ => return Err(error.into()),
        }
        failures.push(error.outlook);
    }
}

/// Returns how long to wait before a request is repeated, or `None` if it is not.
fn pause_after(error: &CallError, earlier: &[Outlook]) -> Option<Duration> {
    let broken = earlier.iter().filter(|own| **own == Outlook::Broken);
    let is_repeated = match error.outlook {
        Outlook::Passes => true,
        Outlook::Broken => broken.count() < REPEATS_WHILE_BROKEN,
        Outlook::Lasts => false,
    };

    let (first, longest) = PAUSE;
    let repeats = u32::try_from(earlier.len()).unwrap_or(u32::MAX);
    let usual = first
        .saturating_mul(2_u32.saturating_pow(repeats))
        .min(longest);
    is_repeated.then(|| usual.max(error.retry_after.unwrap_or_default()))
}
