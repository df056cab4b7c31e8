//! Lets an answer from a long audit log take more time than one request has.
//!
//! If the time is over, the reading is set aside, and the answer says how far it has come. The same
//! request then continues it. No work goes on while nobody waits for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, FutureExt as _};
use tokio::sync::Mutex;

use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::operator::request::RequestBody;
use tanist_platform::clock;

/// How long a reading waits for its next request. Later, its answer would be too old.
const KEPT_FOR: Duration = Duration::from_mins(1);

/// The limit of readings that are set aside. Each holds what it has read so far.
const KEPT_MAX: usize = 4;

/// The readings that are set aside, oldest first.
#[derive(Default)]
pub(crate) struct LongReads(Mutex<Vec<Reading>>);

struct Reading {
    request: RequestBody,
    answer: BoxFuture<'static, OperatorResponse>,
    records_read: Arc<AtomicU64>,
    set_aside_at: Instant,
}

impl LongReads {
    /// Continues the reading for `request`, or begins one with `begin`. That function gets a counter
    /// for the records that it reads.
    pub(crate) async fn answer<F>(
        &self,
        request: &RequestBody,
        within: Duration,
        begin: impl FnOnce(Arc<AtomicU64>) -> F,
    ) -> OperatorResponse
    where
        F: Future<Output = OperatorResponse> + Send + 'static,
    {
        let mut reading = self.take(request).await.unwrap_or_else(|| {
            let records_read = Arc::<AtomicU64>::default();
            Reading {
                request: request.clone(),
                answer: begin(Arc::clone(&records_read)).boxed(),
                records_read,
                set_aside_at: clock::now(),
            }
        });

        if let Ok(answer) = tokio::time::timeout(within, &mut reading.answer).await {
            return answer;
        }

        let records = reading.records_read.load(Ordering::Relaxed);
        reading.set_aside_at = clock::now();
        let mut kept = self.0.lock().await;
        if kept.len() >= KEPT_MAX {
            kept.remove(0);
        }
        kept.push(reading);
        OperatorResponse::Refused(RequestRefusal::StillReading { records })
    }

    async fn take(&self, request: &RequestBody) -> Option<Reading> {
        let mut kept = self.0.lock().await;
        kept.retain(|reading| reading.set_aside_at.elapsed() < KEPT_FOR);
        let position = kept.iter().position(|own| own.request == *request)?;
        Some(kept.remove(position))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_same_request_continues_a_reading() {
        let reads = LongReads::default();
        let verify = RequestBody::AuditVerify { head: None };
        let (finish, finished) = tokio::sync::oneshot::channel();
        let slow = async |records_read: Arc<AtomicU64>| {
            records_read.fetch_add(7, Ordering::Relaxed);
            finished.await.unwrap()
        };
        let anew = async |_| OperatorResponse::OutcomeUnknown;

        let first = reads.answer(&verify, Duration::ZERO, slow).await;
        let unfinished = RequestRefusal::StillReading { records: 7 };
        assert_eq!(first, OperatorResponse::Refused(unfinished));

        finish.send(OperatorResponse::Plans(Vec::new())).unwrap();
        for (request, expected) in [
            (&RequestBody::Status, OperatorResponse::OutcomeUnknown),
            (&verify, OperatorResponse::Plans(Vec::new())),
            (&verify, OperatorResponse::OutcomeUnknown),
        ] {
            assert_eq!(reads.answer(request, KEPT_FOR, anew).await, expected);
        }
    }
}
