//! Counts the requests that the servers refuse, for the audit log.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::page::site::Answer;
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::basics::ids::Person;
use tanist_model::operator::access::{Login, RefusalCause, Refusals, RefusedRequests};
use tanist_model::operator::request::OperatorRequest;
use tanist_model::settings::people::is_valid_name;

/// Counts the refused requests that have not been reported to the controller yet. Clones share the
/// same counts.
#[derive(Debug, Clone, Default)]
pub struct RefusalCounter(Arc<Mutex<Refusals>>);

impl RefusalCounter {
    /// Counts one request. Leaves out a name that is too long or contains control characters.
    pub fn count(&self, by: Option<Person>, login: Login, why: RefusalCause) {
        let by = by.filter(|person| is_valid_name(&person.0));
        self.refusals().add(RefusedRequests {
            by,
            login,
            why,
            count: 1,
        });
    }

    /// Returns the refusals since the last call.
    pub fn take(&self) -> Refusals {
        std::mem::take(&mut *self.refusals())
    }

    /// Wraps `answer`, so that it counts each approval that the trio leader refuses because this
    /// person may not give it.
    pub fn watch_approvals(&self, answer: Answer) -> Answer {
        let counter = self.clone();
        Arc::new(move |request: OperatorRequest| {
            let counter = counter.clone();
            let login = request.login.clone();
            let response = answer(request);
            Box::pin(async move {
                let response = response.await;
                if let Some(login) = login
                    && let OperatorResponse::Refused(
                        RequestRefusal::OwnRequest { by } | RequestRefusal::AlreadyApproved { by },
                    ) = &response
                {
                    counter.count(Some(by.clone()), *login, RefusalCause::NeedsOtherPerson);
                }
                response
            })
        })
    }

    fn refusals(&self) -> MutexGuard<'_, Refusals> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
