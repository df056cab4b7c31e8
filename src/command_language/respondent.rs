//! The interface for sending operators' requests. The command line sends them to a node over a
//! connection, and the web page passes them to the node that serves it.

use super::address::AskError;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::RequestId;
use tanist_model::operator::request::RequestBody;

pub(crate) fn request_id() -> RequestId {
    let (id, _) = uuid::Uuid::new_v4().as_u64_pair();
    // JSON readers that use floating-point numbers keep only 53 bits.
    RequestId(id >> 11)
}

/// Answers the requests of a conversation.
pub(crate) trait Respondent: Send {
    fn ask(
        &mut self,
        body: &RequestBody,
    ) -> impl Future<Output = Result<OperatorResponse, AskError>> + Send;

    /// Sends a request. If it is a change and Tanist only observes, returns what the change would
    /// do.
    fn ask_or_preview(
        &mut self,
        body: &RequestBody,
    ) -> impl Future<Output = Result<OperatorResponse, AskError>> + Send;
}
