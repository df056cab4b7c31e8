//! Asks a language model for reviews and for messages of the chat, through any server with OpenAI's
//! protocol.
//!
//! Each question has one deadline. Every failure becomes a [`NoReview`] that says why there is no
//! answer.

mod connection;
mod exam;
mod wire;

pub use connection::{ModelError, ModelOptions};

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use async_openai::Client;
use futures::StreamExt as _;
use serde_json::Value;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use self::connection::{ServerConfig, connect, reason};
use self::wire::{Answer, FORMATS, RequestFormat, chat_request, review_request};
use super::clock;
use crate::ports::Reviewer;
use tanist_core::decide::review::{evaluate_reply, skipped_review};
use tanist_model::operator::chat::{ChatMessage, ModelTurn};
use tanist_model::review::{NoReview, Review, ReviewAnswer, ReviewBrief};

/// How long the model may take for one message of the chat.
const CHAT_TIMEOUT: Duration = Duration::from_secs(90);

/// The chat gets the text so far this often.
const CHAT_UPDATE_INTERVAL: Duration = Duration::from_millis(200);

/// If a chat has not asked for the rest of its message for this long, its reader has gone.
const CHAT_ABANDONED_AFTER: Duration = Duration::from_secs(5);

/// In mode `observe`, the same question comes every few seconds.
const REUSE_REVIEW_FOR: Duration = Duration::from_secs(60);

/// A language model behind an OpenAI-compatible API.
pub struct LanguageModel {
    client: Client<ServerConfig>,
    options: ModelOptions,
    /// The place in [`FORMATS`] of the last one that the server accepted.
    format: AtomicUsize,
    /// The lock allows one review at a time, because a second one would slow down both.
    last_review: Mutex<Option<(Instant, Review)>>,
    writing: Mutex<Option<Writing>>,
}

/// The message of the chat that the model is writing.
struct Writing {
    after: Vec<ChatMessage>,
    progress: watch::Receiver<ModelTurn>,
    asked_at: Instant,
    _task: AbortOnDropHandle<()>,
}

impl LanguageModel {
    /// Prepares the connection without sending anything yet.
    pub fn new(options: ModelOptions) -> Result<Self, ModelError> {
        let client = connect(&options)?;
        let format = AtomicUsize::new(0);
        Ok(Self {
            client,
            options,
            format,
            last_review: Mutex::default(),
            writing: Mutex::default(),
        })
    }

    /// Returns the message that follows a conversation, or its beginning. To get more of it, ask
    /// again with the same conversation. The model writes one message at a time.
    pub async fn converse(self: &Arc<Self>, messages: &[ChatMessage], tools: Value) -> ModelTurn {
        let mut progress = {
            let mut writing = self.writing.lock().await;
            let other = writing.take_if(|writing| writing.after != messages);
            if let Some(other) = other
                .filter(|other| clock::now().duration_since(other.asked_at) < CHAT_ABANDONED_AFTER)
            {
                *writing = Some(other);
                return ModelTurn::Failed(NoReview::Busy);
            }
            let writing = writing.get_or_insert_with(|| self.begin_message(messages, tools));
            writing.asked_at = clock::now();
            writing.progress.clone()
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
            .take_if(|writing| writing.after == messages);
        progress.borrow().clone()
    }

    fn begin_message(self: &Arc<Self>, messages: &[ChatMessage], tools: Value) -> Writing {
        let (sender, progress) = watch::channel(ModelTurn::Writing(String::new()));
        let model = Arc::clone(self);
        let after = messages.to_vec();
        let task = tokio::spawn(async move {
            let written = timeout(CHAT_TIMEOUT, model.write_message(&after, &tools, &sender)).await;
            sender.send_replace(
                written
                    .unwrap_or(Err(NoReview::Deadline))
                    .map_or_else(ModelTurn::Failed, ModelTurn::Message),
            );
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
        progress: &watch::Sender<ModelTurn>,
    ) -> Result<ChatMessage, NoReview> {
        let request = chat_request(&self.options, messages, tools, self.format(0));
        let mut parts = self
            .client
            .chat()
            .create_stream_byot::<_, Value>(request)
            .await
            .map_err(reason)?;
        let mut answer = Answer::default();
        while let Some(part) = parts.next().await {
            answer.add(&part.map_err(reason)?);
            progress.send_replace(ModelTurn::Writing(answer.text.clone()));
        }

        answer.into_message()
    }

    /// Returns the format that last worked, or one of those after it.
    fn format(&self, skipped: usize) -> RequestFormat {
        FORMATS
            .into_iter()
            .cycle()
            .nth(self.format.load(Ordering::Relaxed) + skipped)
            .unwrap_or_default()
    }

    /// Sends the question in one format after the other, until the server accepts it.
    async fn ask(&self, brief: &ReviewBrief) -> Result<ReviewAnswer, NoReview> {
        let mut skipped = 0;
        let completion: Value = loop {
            let request = review_request(&self.options, brief, self.format(skipped));
            match self
                .client
                .chat()
                .create_byot(request)
                .await
                .map_err(reason)
            {
                // Servers refuse unknown fields with one of these statuses.
                Err(
                    NoReview::Refused {
                        status: 400 | 415 | 422,
                    }
                    | NoReview::ServerFailed { status: 501 },
                ) if skipped + 1 < FORMATS.len() => {
                    skipped += 1;
                }
                answered => break answered?,
            }
        };

        self.format.store(
            (self.format.load(Ordering::Relaxed) + skipped) % FORMATS.len(),
            Ordering::Relaxed,
        );
        let mut answer = Answer::default();
        answer.add(&completion);
        Ok(evaluate_reply(brief, &answer.into_text()?))
    }
}

impl Reviewer for LanguageModel {
    async fn review(&self, brief: &ReviewBrief, deadline: Duration) -> Review {
        let asked_at = clock::now();
        let age = |at: Instant| clock::now().saturating_duration_since(at);
        let Ok(mut last) = timeout(deadline, self.last_review.lock()).await else {
            return skipped_review(brief, NoReview::Busy);
        };

        if let Some((_, review)) = last
            .as_ref()
            .filter(|(at, last)| last.brief == *brief && age(*at) < REUSE_REVIEW_FOR)
        {
            return review.clone();
        }

        let answered = timeout(deadline.saturating_sub(age(asked_at)), self.ask(brief)).await;
        let review = Review {
            model: Some(self.options.model.clone()),
            answer: answered
                .unwrap_or(Err(NoReview::Deadline))
                .unwrap_or_else(ReviewAnswer::NoReview),
            latency_ms: u32::try_from(age(asked_at).as_millis()).unwrap_or(u32::MAX),
            ..skipped_review(brief, NoReview::Off)
        };

        match review.answer {
            ReviewAnswer::Valid(_) => *last = Some((clock::now(), review.clone())),
            ReviewAnswer::NoReview(reason) => {
                tracing::warn!(%reason, "the language model gave no review")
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
