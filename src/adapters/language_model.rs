//! Asks a language model for reviews and for messages of the chat, through any server with one of
//! OpenAI's protocols.
//!
//! Each question has one deadline. Every failure becomes a [`NoReview`] that says why there is no
//! answer.

mod answer;
mod api;
mod chat_completions;
mod connection;
mod exam;
mod failure;
mod prompt;
mod request;
mod responses;
mod retry;

pub use connection::{ModelError, ModelOptions};
pub use prompt::ToolUse;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::sync::{Mutex, Semaphore, watch};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use self::connection::Connection;
use self::prompt::{Prompt, background, background_so_far};
use self::request::{Workaround, request};
use self::retry::ask;
use crate::ports::Reviewer;
pub use exam::exam_questions;
use tanist_model::failover::review::HouseRule;
use tanist_model::failover::review::{ModelFailure, NoReview, Review, ReviewAnswer, ReviewBrief};
use tanist_model::operator::chat::{ChatMessage, ModelTurn};
use tanist_platform::clock;
use tanist_review::skipped_review;

/// How long the model may take for one message of the chat.
const CHAT_TIMEOUT: Duration = Duration::from_mins(3);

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
    /// the text so far: call again with the same `messages` to get more.
    ///
    /// `rules` is awaited only when the model gets a new question. It gives `None` if the house
    /// rules are not known.
    pub async fn converse(
        self: &Arc<Self>,
        messages: &[ChatMessage],
        tools: Vec<Value>,
        use_of_tools: ToolUse,
        rules: impl Future<Output = Option<Vec<HouseRule>>>,
    ) -> ModelTurn {
        let Some(mut progress) = self
            .follow_message(messages, tools, use_of_tools, rules)
            .await
        else {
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
        tools: Vec<Value>,
        use_of_tools: ToolUse,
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

        let background = match background_so_far(messages) {
            Some(same) => same,
            None => background(rules.await.as_deref(), clock::wall_ms()),
        };
        let writing = self.begin_message(messages, tools, use_of_tools, background);
        let progress = writing.progress.clone();
        all.push(writing);
        Some(progress)
    }

    fn begin_message(
        self: &Arc<Self>,
        messages: &[ChatMessage],
        tools: Vec<Value>,
        use_of_tools: ToolUse,
        background: String,
    ) -> Writing {
        let (sender, progress) = watch::channel(ModelTurn::Writing(String::new()));
        let model = Arc::clone(self);
        let after = messages.to_vec();
        let task = tokio::spawn(async move {
            let is_shown = model.shows_unfinished_text.load(Ordering::Relaxed);
            let prompt = Prompt::chat(&after, &background, &tools, use_of_tools);
            let written = model
                .write_message(&prompt, &background, is_shown.then_some(&sender))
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
        prompt: &Prompt<'_>,
        background: &str,
        progress: Option<&watch::Sender<ModelTurn>>,
    ) -> Result<ChatMessage, ModelFailure> {
        let request = request(prompt, &self.connection.options);
        let known = &self.chat_workarounds;
        let answer = ask(&self.connection, &request, known, CHAT_TIMEOUT, progress).await?;

        self.shows_unfinished_text
            .store(!answer.has_unmarked_thoughts(), Ordering::Relaxed);
        Ok(answer.into_message(background.to_owned())?)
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
        let request = request(&Prompt::review(brief), options);
        let time_left = deadline.saturating_sub(age(asked_at));
        let known = &self.review_workarounds;
        let answered = ask(&self.connection, &request, known, time_left, None).await;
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
