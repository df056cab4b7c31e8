//! Asks a language model for reviews and for messages of the chat, through any server with OpenAI's
//! protocol.
//!
//! Each question has one deadline. Every failure becomes a [`NoReview`] that says why there is no
//! answer.

mod answer;
mod connection;
mod exam;
mod failure;
mod request;

pub use connection::{ModelError, ModelOptions};

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::sync::{Mutex, Semaphore, watch};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use self::answer::Answer;
use self::connection::Connection;
use self::request::{Workaround, chat_request, review_request, with_workarounds};
use crate::ports::Reviewer;
pub use exam::exam_questions;
use tanist_model::failover::review::HouseRule;
use tanist_model::failover::review::{ModelFailure, NoReview, Review, ReviewAnswer, ReviewBrief};
use tanist_model::operator::chat::{ChatMessage, ModelTurn};
use tanist_platform::clock;
use tanist_review::skipped_review;

/// How long the model may take for one message of the chat.
const CHAT_TIMEOUT: Duration = Duration::from_secs(90);

/// While the model writes a message, the chat gets the unfinished text at this interval.
const CHAT_UPDATE_INTERVAL: Duration = Duration::from_millis(200);

/// If a chat has not asked for the rest of its message for this long, its reader has gone.
const CHAT_ABANDONED_AFTER: Duration = Duration::from_secs(5);

/// How many reviews the model is asked for at once. With only one, a request that hangs would use
/// up the time of a failover that waits for its own review. But each additional request slows a
/// small server down.
const REVIEWS_MAX: usize = 3;

/// How long the last review is reused if the same question is asked again. People often repeat the
/// preview of a change.
const REUSE_REVIEW_FOR: Duration = Duration::from_secs(60);

/// How many chat messages the model may write at once. This is enough for the people who work on
/// one incident. Each message costs money, or slows down the reviews.
const CHATS_MAX: usize = 4;

/// The pauses before a request to a busy or failing server is repeated, unless it names its own.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(1)];

/// A language model behind an OpenAI-compatible API.
pub struct LanguageModel {
    connection: Connection,
    /// The workarounds that the server needed for the last successful review request. The next
    /// field has those for the chat.
    review_workarounds: Mutex<Vec<Workaround>>,
    chat_workarounds: Mutex<Vec<Workaround>>,
    /// Whether the chat shows a message while the model is still writing it. Some servers begin the
    /// text with the model's thoughts, and mark only where the thoughts end. So this is true only
    /// if the previous message had no such thoughts.
    shows_unfinished_text: AtomicBool,
    review_slots: Semaphore,
    last_review: Mutex<Option<(Instant, Review)>>,
    counts: Arc<ReviewCounts>,
    writing: Mutex<Vec<Writing>>,
}

#[derive(Default)]
struct ReviewCounts {
    approved: AtomicU64,
    doubted: AtomicU64,
    failed: AtomicU64,
}

impl ReviewCounts {
    fn add(&self, review: &Review) {
        let count = match &review.answer {
            ReviewAnswer::Valid(reply) if reply.is_doubt() => &self.doubted,
            ReviewAnswer::Valid(_) => &self.approved,
            ReviewAnswer::NoReview(_) => &self.failed,
        };
        count.fetch_add(1, Ordering::Relaxed);
    }
}

/// A message of the chat that the model is writing.
struct Writing {
    after: Vec<ChatMessage>,
    progress: watch::Receiver<ModelTurn>,
    asked_at: Instant,
    _task: AbortOnDropHandle<()>,
}

impl LanguageModel {
    /// Prepares the connection without sending anything yet.
    pub fn new(options: ModelOptions) -> Result<Self, ModelError> {
        Ok(Self::with_connection(
            Connection::new(options)?,
            Arc::default(),
        ))
    }

    /// Returns the same model with its own queue of reviews. Both count their reviews together.
    pub fn with_own_queue(&self) -> Self {
        Self::with_connection(self.connection.clone(), Arc::clone(&self.counts))
    }

    fn with_connection(connection: Connection, counts: Arc<ReviewCounts>) -> Self {
        Self {
            connection,
            review_workarounds: Mutex::default(),
            chat_workarounds: Mutex::default(),
            shows_unfinished_text: AtomicBool::new(false),
            last_review: Mutex::default(),
            review_slots: Semaphore::new(REVIEWS_MAX),
            counts,
            writing: Mutex::default(),
        }
    }

    /// Returns the number of reviews with each outcome. A reused answer counts once.
    pub fn review_counts(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("approved", self.counts.approved.load(Ordering::Relaxed)),
            ("doubted", self.counts.doubted.load(Ordering::Relaxed)),
            ("failed", self.counts.failed.load(Ordering::Relaxed)),
        ]
    }

    /// Returns the model's next message in a conversation. If the model is still writing, returns
    /// the text so far: call again with the same `messages` to get more. `tools` can be an empty
    /// list.
    ///
    /// `rules` is awaited only when the model begins a new message. It gives `None` if the house
    /// rules are not known.
    pub async fn converse(
        self: &Arc<Self>,
        messages: &[ChatMessage],
        tools: Value,
        rules: impl Future<Output = Option<Vec<HouseRule>>>,
    ) -> ModelTurn {
        let Some(mut progress) = self.follow_message(messages, tools, rules).await else {
            return ModelTurn::Failed(NoReview::Busy.into());
        };

        let has_ended = |turn: &ModelTurn| !matches!(turn, ModelTurn::Writing(_));
        if timeout(CHAT_UPDATE_INTERVAL, progress.wait_for(has_ended))
            .await
            .is_err()
        {
            return ModelTurn::Writing(progress.borrow().text().to_owned());
        }

        self.writing
            .lock()
            .await
            .retain(|writing| writing.after != messages);
        progress.borrow().clone()
    }

    /// Finds or begins the message after `messages`. Returns `None` if there are too many chats.
    async fn follow_message(
        self: &Arc<Self>,
        messages: &[ChatMessage],
        tools: Value,
        rules: impl Future<Output = Option<Vec<HouseRule>>>,
    ) -> Option<watch::Receiver<ModelTurn>> {
        let mut all = self.writing.lock().await;
        let now = clock::now();
        if let Some(writing) = all.iter_mut().find(|writing| writing.after == messages) {
            writing.asked_at = now;
            return Some(writing.progress.clone());
        }

        all.retain(|writing| now.duration_since(writing.asked_at) < CHAT_ABANDONED_AFTER);
        if all.len() >= CHATS_MAX {
            return None;
        }

        let writing = self.begin_message(messages, tools, rules.await);
        let progress = writing.progress.clone();
        all.push(writing);
        Some(progress)
    }

    fn begin_message(
        self: &Arc<Self>,
        messages: &[ChatMessage],
        tools: Value,
        rules: Option<Vec<HouseRule>>,
    ) -> Writing {
        let (sender, progress) = watch::channel(ModelTurn::Writing(String::new()));
        let model = Arc::clone(self);
        let after = messages.to_vec();
        let task = tokio::spawn(async move {
            let is_shown = model.shows_unfinished_text.load(Ordering::Relaxed);
            let written = model
                .write_message(
                    &after,
                    &tools,
                    rules.as_deref(),
                    is_shown.then_some(&sender),
                )
                .await;
            sender.send_replace(written.map_or_else(ModelTurn::Failed, ModelTurn::Message));
        });

        Writing {
            after: messages.to_vec(),
            progress,
            asked_at: clock::now(),
            _task: AbortOnDropHandle::new(task),
        }
    }

    async fn write_message(
        &self,
        messages: &[ChatMessage],
        tools: &Value,
        rules: Option<&[HouseRule]>,
        progress: Option<&watch::Sender<ModelTurn>>,
    ) -> Result<ChatMessage, ModelFailure> {
        let request = chat_request(
            &self.connection.options,
            messages,
            tools,
            rules,
            clock::wall_ms(),
        );
        let answer = self
            .ask(&request, &self.chat_workarounds, CHAT_TIMEOUT, progress)
            .await?;

        self.shows_unfinished_text
            .store(!answer.has_unmarked_thoughts(), Ordering::Relaxed);
        answer.into_message().map_err(ModelFailure::from)
    }

    /// Sends a request, and retries it if that can help. After a refusal, the retry has changed
    /// fields (workarounds). If the server is busy, the retry follows a pause. The workarounds are
    /// saved in `known` only if the request succeeds.
    async fn ask(
        &self,
        request: &Value,
        known: &Mutex<Vec<Workaround>>,
        deadline: Duration,
        progress: Option<&watch::Sender<ModelTurn>>,
    ) -> Result<Answer, ModelFailure> {
        let began = clock::now();
        let time_left = || deadline.saturating_sub(clock::now().saturating_duration_since(began));
        let mut workarounds = known.lock().await.clone();
        let mut pauses = RETRY_PAUSES.into_iter();

        loop {
            let sent = with_workarounds(request, &workarounds);
            let sending = self.connection.send(sent.clone(), progress);
            let span = tracing::info_span!("model_request", model = %self.connection.options.model);
            let sent_at = clock::now();
            let result = timeout(time_left(), sending).await;
            let outcome = match &result {
                Ok(Ok(_)) => "the language model has answered",
                Ok(Err(_)) => "the request has failed",
                Err(_) => "the language model has not answered in time",
            };
            span.in_scope(|| tracing::info!(took = ?sent_at.elapsed(), "{outcome}"));

            let error = match result {
                Ok(Ok(answer)) => {
                    *known.lock().await = workarounds;
                    return Ok(answer);
                }
                Ok(Err(error)) => error,
                Err(_) => return Err(NoReview::Deadline.into()),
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

            let pause = pauses
                .next()
                .map(|usual| error.retry_after.unwrap_or(usual));
            match pause {
                Some(pause) if error.is_temporary() && pause < time_left() => {
                    tokio::time::sleep(pause).await;
                }
                _ => return Err(error.into()),
            }
        }
    }
}

impl Reviewer for LanguageModel {
    async fn review(&self, brief: &ReviewBrief, deadline: Duration) -> Review {
        let asked_at = clock::now();
        let age = |at: Instant| clock::now().saturating_duration_since(at);
        let Ok(_slot) = timeout(deadline, self.review_slots.acquire()).await else {
            let review = skipped_review(brief, NoReview::Busy);
            self.counts.add(&review);
            return review;
        };

        if let Some((_, review)) = self
            .last_review
            .lock()
            .await
            .as_ref()
            .filter(|(at, last)| last.brief == *brief && age(*at) < REUSE_REVIEW_FOR)
        {
            return review.clone();
        }

        let options = &self.connection.options;
        let request = review_request(options, brief);
        let time_left = deadline.saturating_sub(age(asked_at));
        let answered = self
            .ask(&request, &self.review_workarounds, time_left, None)
            .await;
        let (answer, server_message) = match answered {
            Ok(answer) => (answer.to_review(brief), None),
            Err(failure) => (ReviewAnswer::NoReview(failure.why), failure.server_message),
        };

        let review = Review {
            model: Some(options.model.clone()),
            answer,
            server_message,
            latency_ms: u32::try_from(age(asked_at).as_millis()).unwrap_or(u32::MAX),
            ..skipped_review(brief, NoReview::Off)
        };

        self.counts.add(&review);
        match review.answer {
            ReviewAnswer::Valid(_) => {
                *self.last_review.lock().await = Some((clock::now(), review.clone()))
            }
            ReviewAnswer::NoReview(reason) => {
                let error = review.server_message.as_deref();
                tracing::warn!(%reason, error, "the language model gave no review")
            }
        }

        review
    }
}

/// Without `llm.url`, there is no model.
impl Reviewer for Option<Arc<LanguageModel>> {
    async fn review(&self, brief: &ReviewBrief, deadline: Duration) -> Review {
        match self {
            Some(model) => model.review(brief, deadline).await,
            None => skipped_review(brief, NoReview::Off),
        }
    }
}
