//! What a language model can do: the tools of the MCP server and of the chat, and their answers.

mod tool_names;
pub(crate) mod tools;

use rmcp::model::Tool;
use serde_json::{Value, json};

use super::respondent::Respondent;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::basics::input::Reason;
use tanist_model::operator::chat::{TOOL_RESULT_BYTES_MAX, ToolCall};
use tanist_text::render::{self, Style};
use tool_names::name_tools;

/// The line width of answers for a language model. It is very large, because a model needs no
/// wrapped lines.
const WIDTH_COLUMNS: u16 = 1000;

/// Returns an answer as an assistant reads it.
pub(crate) fn answer_text(answer: &OperatorResponse, bytes_max: usize) -> String {
    shorten(
        name_tools(&render::answer_text(answer, Style::plain(WIDTH_COLUMNS))),
        bytes_max,
    )
}

/// Carries out a tool call of the chat's language model. Errors are answers, too, so that the model
/// can correct them.
pub(super) async fn use_tool(
    session: &mut impl Respondent,
    call: &ToolCall,
    reason: Option<Reason>,
) -> String {
    let arguments = if call.arguments.is_empty() {
        "{}"
    } else {
        &call.arguments
    };
    let arguments = serde_json::from_str(arguments)
        .map_err(|error| format!("The arguments are no JSON object: {error}"));
    let request = match arguments.and_then(|arguments| tools::request(&call.tool, arguments)) {
        Ok(request) => request.with_reason(reason),
        Err(mistake) => return mistake,
    };

    match session.ask_or_preview(&request).await {
        // Do not replace the commands in the answer by names of tools. The chat's model passes them
        // on to a person, who types them.
        Ok(answer) => {
            let text = render::answer_text(&answer, Style::plain(WIDTH_COLUMNS));
            shorten(text.plain(), TOOL_RESULT_BYTES_MAX)
        }
        Err(error) => format!("{:#}", anyhow::Error::new(error)),
    }
}

/// Returns the tools of the chat's language model, as functions of OpenAI's protocols.
pub fn chat_tools() -> Vec<Value> {
    let function = |tool: Tool| {
        json!({
            "name": tool.name,
            "description": tool.description,
            "parameters": *tool.input_schema,
        })
    };
    tools::list().into_iter().map(function).collect()
}

pub(crate) fn is_refusal(answer: &OperatorResponse) -> bool {
    if let OperatorResponse::Incomplete { answer, .. } = answer {
        return is_refusal(answer);
    }

    matches!(
        answer,
        OperatorResponse::NotFound(_)
            | OperatorResponse::Refused(_)
            | OperatorResponse::NotTrioLeader { .. }
            | OperatorResponse::NoQuorum { .. }
            | OperatorResponse::OutcomeUnknown
    )
}

/// Cuts a long text after a line, and says so.
pub(super) fn shorten(mut text: String, bytes_max: usize) -> String {
    if let Some(start) = text
        .get(..text.floor_char_boundary(bytes_max))
        .filter(|start| start.len() < text.len())
    {
        let end = start.rfind('\n').map_or(start.len(), |end| end + 1);
        text.truncate(end);
        text.push_str(
            "The rest is left out, because the answer is too long. Ask about a shorter time or a \
             single topic.\n",
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_answers_end_after_a_line() {
        assert_eq!(
            shorten("all good\n".to_owned(), TOOL_RESULT_BYTES_MAX),
            "all good\n"
        );
        let text = shorten(
            "é is a letter with two bytes\n".repeat(TOOL_RESULT_BYTES_MAX / 10),
            TOOL_RESULT_BYTES_MAX,
        );
        assert!(text.len() < TOOL_RESULT_BYTES_MAX + 200, "{}", text.len());
        assert!(
            text.contains("two bytes\nThe rest is left out"),
            "{}",
            &text[text.len() - 200..]
        );
    }
}
