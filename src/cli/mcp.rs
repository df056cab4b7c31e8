//! `tanist mcp`: serves an AI assistant on standard input and output, and asks a node like every
//! other command.

use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;

use rmcp::ServiceExt;
use rmcp::service::ServerInitializeError;
use tokio::fs::File;
use tokio::io::DuplexStream;

use super::client::ApiEndpoint;
use super::standard_output::mark_if_closed;
use crate::command_language::exit::ExitStatus;
use crate::command_language::respondent::Respondent;
use crate::server::access::Visitor;
use crate::server::mcp::{AssistantServer, AssistedNode};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::operator::request::RequestBody;

/// The size of the buffer for answers to the assistant. A pipe on Linux holds the same amount.
const BUFFER_BYTES: usize = 64 << 10;

/// Serves until the assistant closes the connection.
pub(super) async fn serve(node: ApiEndpoint) -> anyhow::Result<ExitStatus> {
    if io::stdin().is_terminal() {
        // Write the hint to standard error, because standard output carries the MCP messages.
        writeln!(
            io::stderr(),
            "AI assistants start this command themselves. To add it to Claude Code, press Ctrl+C \
             and run: claude mcp add tanist -- tanist mcp"
        )?;
    }

    let input = File::from_std(io::stdin().as_fd().try_clone_to_owned()?.into());
    let mut output = File::from_std(io::stdout().as_fd().try_clone_to_owned()?.into());

    // rmcp keeps running after a write has failed. So it writes into a buffer, and this function
    // copies the answers to standard output, and ends if that fails.
    let (writer, mut answers) = tokio::io::duplex(BUFFER_BYTES);
    let (served, _) = tokio::try_join!(
        async { Ok(answer_requests(node, input, writer).await) },
        tokio::io::copy(&mut answers, &mut output),
    )
    .map_err(mark_if_closed)?;
    served.map(|()| ExitStatus::Yes)
}

async fn answer_requests(
    node: ApiEndpoint,
    input: File,
    output: DuplexStream,
) -> anyhow::Result<()> {
    let service = match AssistantServer(node).serve((input, output)).await {
        Err(ServerInitializeError::ConnectionClosed(_)) => return Ok(()),
        started => started?,
    };
    service.waiting().await?;
    Ok(())
}

impl AssistedNode for ApiEndpoint {
    async fn answer(
        &self,
        request: RequestBody,
        _: Option<Visitor>,
    ) -> anyhow::Result<OperatorResponse> {
        Ok(self.clone().ask_or_preview(&request).await?)
    }
}
