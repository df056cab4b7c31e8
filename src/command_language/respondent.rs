//! The interface for sending operators' requests. The command line sends them to a node over a
//! connection, and the web page passes them to the node that serves it.

use std::io::Write;

use sha2::{Digest, Sha256};

use super::address::AskError;
use super::exit::ExitStatus;
use super::output::OutputStyle;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::ids::RequestId;
use tanist_model::operator::request::RequestBody;
use tanist_text::actions::{for_cluster, lacks_cluster};

/// Returns a new ID for a request.
pub(crate) fn request_id() -> RequestId {
    repeatable_request_id(&[uuid::Uuid::new_v4().as_bytes()])
}

/// Derives a request's ID from an idempotency key and its content. A repeated request gets the same
/// ID, and so is carried out only once.
pub(crate) fn repeatable_request_id(parts: &[&[u8]]) -> RequestId {
    let mut digest = Sha256::new();
    for part in parts {
        digest.update(Sha256::digest(part));
    }
    let digest = digest.finalize();
    let first = digest.first_chunk::<8>().copied().unwrap_or_default();
    // JSON readers that use floating-point numbers keep only 53 bits.
    RequestId(u64::from_be_bytes(first) >> 11)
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

/// Returns an answer as a command prints it. If it offers one of Kafka's own tools, this asks the
/// node for the address of its cluster.
pub(crate) async fn render(
    node: &mut impl Respondent,
    answer: &OperatorResponse,
    style: OutputStyle,
) -> Result<String, serde_json::Error> {
    let text = style.render(answer)?;
    if lacks_cluster(&text)
        && let Ok(OperatorResponse::Status(status)) = node.ask(&RequestBody::Status).await
    {
        return Ok(for_cluster(&text, &status.bootstrap_servers));
    }
    Ok(text)
}

/// Writes an answer as [`render`] returns it, and returns its exit status.
pub(crate) async fn print(
    node: &mut impl Respondent,
    answer: &OperatorResponse,
    style: OutputStyle,
    out: &mut (impl Write + Send),
) -> anyhow::Result<ExitStatus> {
    let text = render(node, answer, style).await?;
    out.write_all(text.as_bytes())?;
    Ok(ExitStatus::of_answer(answer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_key_gives_the_same_id() {
        assert_eq!(
            repeatable_request_id(&[b"key", b"pause"]),
            repeatable_request_id(&[b"key", b"pause"])
        );
        assert_ne!(
            repeatable_request_id(&[b"key", b"pause"]),
            repeatable_request_id(&[b"key", b"resume"])
        );
        assert_ne!(
            repeatable_request_id(&[b"key", b"pause"]),
            repeatable_request_id(&[b"keyp", b"ause"])
        );
    }
}
