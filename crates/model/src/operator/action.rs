//! What a text offers to its reader: a command to type, which the web page shows as a link or a
//! button.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::request::RequestBody;

/// Something that the reader of an alert, of advice or of an answer can do next.
///
/// The audit log keeps the actions of alerts. A record must have the same bytes when it is read and
/// written again, so a new field of a request that alerts offer needs `skip_serializing_if`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Action {
    /// The command for a terminal. People replace its words in capitals, such as TEXT or FILE.
    pub command: String,
    /// The request that does the same through the API. Missing if the command needs more than one
    /// request, a file or another program, or a name that people must fill in. A reason in it is
    /// only a placeholder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<RequestBody>,
}

/// An action, and where its command stands in a text of several lines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlacedAction {
    /// The first line is 0.
    pub line: usize,
    /// Units: bytes from the start of the line.
    pub offset: usize,
    pub action: Action,
}
