//! Actions: the commands that an alert or an answer offers to its reader. The web page shows each
//! as a link or a button.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::request::RequestBody;

/// Something that the reader of an alert, of advice or of an answer can do next.
///
/// The audit log keeps the actions of alerts, and an audit record must have the same bytes when it
/// is read and written again. So if you add a field to a request that an alert can offer, give the
/// field `skip_serializing_if`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Action {
    /// The command for a terminal. People replace its words in capitals, such as TEXT or FILE.
    pub command: String,
    /// The API request that does the same as `command`. `None` if the command needs several
    /// requests, a file, another program, or a name that people must fill in. If the request
    /// contains a reason, that is only a placeholder.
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
