//! Keeps an answer for a moment, so that frequent requests do not load the node.

use std::time::{Duration, Instant};

use tokio::sync::Mutex;

use tanist_platform::clock;

/// Keeps the last answer. Requests at the same time share one answer.
#[derive(Debug)]
pub(super) struct Recent<T> {
    keep_for: Duration,
    last: Mutex<Option<(Instant, T)>>,
}

impl<T: Clone> Recent<T> {
    pub(super) fn for_duration(keep_for: Duration) -> Self {
        Self {
            keep_for,
            last: Mutex::new(None),
        }
    }

    pub(super) fn has_expired(&self) -> bool {
        // The lock is held while a new answer is being computed. Such an entry has not expired.
        self.last
            .try_lock()
            .is_ok_and(|last| last.as_ref().is_none_or(|(at, _)| !self.is_valid(*at)))
    }

    fn is_valid(&self, at: Instant) -> bool {
        clock::now().saturating_duration_since(at) < self.keep_for
    }

    pub(super) async fn get(&self, ask: impl Future<Output = T>) -> T {
        let mut last = self.last.lock().await;
        if let Some((at, answer)) = &*last
            && self.is_valid(*at)
        {
            return answer.clone();
        }
        let answer = ask.await;
        *last = Some((clock::now(), answer.clone()));
        answer
    }
}
