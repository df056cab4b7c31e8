//! `tanist mcp`: serves an AI assistant on standard input and output, and asks a node like every
//! other command.

use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;

use rmcp::ServiceExt;
use tokio::fs::File;

use super::client::ApiEndpoint;
use crate::command_language::exit::ExitStatus;
use crate::command_language::respondent::Respondent;
use crate::server::access::Visitor;
use crate::server::mcp::{AssistantServer, AssistedNode};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::operator::request::RequestBody;

/// Serves until the assistant closes the connection.
pub(super) async fn serve(node: ApiEndpoint) -> anyhow::Result<ExitStatus> {
    if io::stdin().is_terminal() {
        // Standard output belongs to the protocol.
        writeln!(
            io::stderr(),
            "AI assistants start this command themselves. To add it to Claude Code, press Ctrl+C \
             and run: claude mcp add tanist -- tanist mcp"
        )?;
    }

    let input = File::from_std(io::stdin().as_fd().try_clone_to_owned()?.into());
    let output = File::from_std(io::stdout().as_fd().try_clone_to_owned()?.into());
    AssistantServer(node)
        .serve((input, output))
        .await?
        .waiting()
        .await?;
    Ok(ExitStatus::Yes)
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
