//! The page `Chat`, which works like `tanist chat`. The conversation is kept in a hidden field of
//! the form, so the node stores nothing between requests.

use std::convert::Infallible;
use std::io;

use aws_lc_rs::hmac::{self, Key};
use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use axum::response::{Html, IntoResponse, Response};
use futures::channel::mpsc;
use futures::{StreamExt as _, stream};
use maud::{Markup, PreEscaped, html};
use serde::{Deserialize, Serialize};

use super::frame::Tab;
use super::site::{Page, PageError, Site};
use super::{Sender, Server, forms, parts};
use crate::command_language::address::AskError;
use crate::command_language::conversation::Conversation;
use crate::command_language::output::{OutputFormat, OutputStyle};
use crate::command_language::respondent::Respondent;
use crate::server::routes::CONVERSATION_BYTES_MAX;
use tanist_model::answer::response::OperatorResponse;
use tanist_model::operator::request::RequestBody;
use tanist_text::render::Style;

/// The width of the answers.
const ANSWER_COLUMNS: u16 = 90;

/// The limit of characters in one chat message. A question needs fewer, and the form would send a
/// longer text again with every later message.
const SAID_CHARS_MAX: usize = 1000;

/// The size limit of a conversation as JSON. The form sends the whole conversation with each
/// message, and URL encoding can turn one byte into three.
const TALK_BYTES_MAX: usize = CONVERSATION_BYTES_MAX / 16;

/// Marks the place of the newest answer in the page. No text can contain it, because `<` is
/// escaped.
const ANSWER_PLACE: &str = "<!-- answer -->";

const EXAMPLES: [&str; 4] = [
    "what happened in the last hour?",
    "which topics stop if rack b fails?",
    "can I restart b2?",
    "keep orders for 30 days",
];

#[derive(Debug, Default, Serialize, Deserialize)]
struct Talk {
    turns: Vec<Turn>,
    conversation: Conversation,
}

#[derive(Debug, Serialize, Deserialize)]
struct Turn {
    said: String,
    answer: String,
}

/// The page before the first question, with `draft` in its input.
pub(super) fn page(draft: Option<&str>) -> Page {
    Page {
        title: "Chat".to_owned(),
        tab: Tab::Chat,
        parts: vec![intro(), composer(&Talk::default(), None, draft)],
    }
}

/// Answers what somebody has typed, and returns the page with the whole conversation.
pub(super) async fn say(
    State(server): State<Server>,
    Extension(visitor): Sender,
    uri: Uri,
    headers: HeaderMap,
    body: String,
) -> Response {
    let site = server.site.for_form(visitor, &uri);
    if !forms::is_own(&headers) {
        return forms::foreign();
    }

    let mut talk = Talk::open(&body, &server.seal).unwrap_or_default();
    let said: String = forms::field(&body, "say")
        .unwrap_or_default()
        .chars()
        .take(SAID_CHARS_MAX)
        .collect();
    let status = match site.ask(RequestBody::Status).await {
        OperatorResponse::Status(status) => status,
        other => return PageError::Unanswered(Box::new(other)).into_response(),
    };

    // Browsers show a page while it arrives. So send the page up to the place of the answer first,
    // and then the answer word by word. This works without JavaScript.
    let (sender, parts) = mpsc::unbounded();
    let answer = async move {
        let halves = |talk: &Talk| {
            let parts = vec![
                intro(),
                turns(talk, &said),
                composer(talk, Some(&server.seal), None),
            ];
            let html = site
                .frame(
                    Page {
                        parts,
                        ..page(None)
                    },
                    status.clone(),
                )
                .html(None);
            let (before, after) = html.split_once(ANSWER_PLACE).unwrap_or_default();
            (before.to_owned(), after.to_owned())
        };

        let mut out = GrowingAnswer {
            page: sender,
            text: String::new(),
            sent_bytes: 0,
        };
        out.send(halves(&talk).0);
        let style = OutputStyle {
            format: OutputFormat::Table,
            style: Style::plain(ANSWER_COLUMNS),
            terminal_lines: None,
        };

        if let Err(error) = talk
            .conversation
            .answer(&mut &site, &said, style, &mut out)
            .await
        {
            out.text.push_str(&format!("{error:#}"));
        }

        out.send_text();
        talk.remember(Turn {
            said: said.clone(),
            answer: std::mem::take(&mut out.text),
        });
        out.send(halves(&talk).1);
    };

    // If the reader leaves, the answer stops.
    let answer = stream::once(answer).filter_map(|()| async { None });
    Html(Body::from_stream(
        stream::select(parts, answer).map(Ok::<String, Infallible>),
    ))
    .into_response()
}

/// Sends an answer to the browser while it is written.
struct GrowingAnswer {
    page: mpsc::UnboundedSender<String>,
    text: String,
    sent_bytes: usize,
}

impl GrowingAnswer {
    fn send(&self, html: String) {
        // This fails only if the reader has left.
        let _ = self.page.unbounded_send(html);
    }

    fn send_text(&mut self) {
        self.send(
            parts::linked(self.text.get(self.sent_bytes..).unwrap_or_default()).into_string(),
        );
        self.sent_bytes = self.text.len();
    }
}

impl io::Write for GrowingAnswer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.text.push_str(&String::from_utf8_lossy(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.send_text();
        Ok(())
    }
}

impl Talk {
    /// Reads the conversation from a form. Returns `None` if its signature is wrong, so that a
    /// browser can only send back what this node has written.
    fn open(body: &str, seal: &Key) -> Option<Self> {
        let talk = forms::field(body, "talk")?;
        let tag = hex::decode(forms::field(body, "seal")?).ok()?;
        hmac::verify(seal, talk.as_bytes(), &tag).ok()?;
        serde_json::from_str(&talk).ok()
    }

    /// Adds a turn, and forgets the oldest ones that no longer fit into the form.
    fn remember(&mut self, turn: Turn) {
        self.turns.push(turn);
        while serde_json::to_string(self).unwrap_or_default().len() > TALK_BYTES_MAX {
            if self.turns.is_empty() {
                return *self = Self::default();
            }
            self.turns.remove(0);
        }
    }
}

impl Respondent for &Site {
    async fn ask(&mut self, body: &RequestBody) -> Result<OperatorResponse, AskError> {
        Ok(self.ask_once(body.clone(), None).await)
    }

    async fn ask_or_preview(&mut self, body: &RequestBody) -> Result<OperatorResponse, AskError> {
        Ok(Site::ask_or_preview(self, body.clone()).await)
    }
}

fn intro() -> Markup {
    html! {
        section.verdict id="verdict" {
            h1 { "Ask, or request a change." }
            p { "The chat makes plans. It cannot approve them." }
        }
    }
}

/// Shows the conversation, and `said` with the place for its answer.
fn turns(talk: &Talk, said: &str) -> Markup {
    html! {
        ol.talk id="talk" aria-live="polite" {
            @for turn in &talk.turns {
                li { b { "You" } " " div { p { (turn.said) } } }
                li.answer { b { "Tanist" } " " div { (parts::text(&turn.answer)) } }
            }
            li { b { "You" } " " div { p { (said) } } }
            li.answer { b { "Tanist" } " " div { pre.text { (PreEscaped(ANSWER_PLACE)) } } }
            @for (call, output) in talk.conversation.sources() {
                li { details { summary { (call) } (parts::text(output)) } }
            }
        }
    }
}

fn composer(talk: &Talk, seal: Option<&Key>, draft: Option<&str>) -> Markup {
    let json = serde_json::to_string(talk).unwrap_or_default();
    let hidden = html! {
        @if let Some(seal) = seal {
            input type="hidden" name="talk" value=(json);
            input type="hidden" name="seal" value=(hex::encode(hmac::sign(seal, json.as_bytes())));
        }
    };
    let choices = talk.conversation.choices();

    html! {
        // The first button of a form is the one that the Enter key presses.
        form id="composer" method="post" action="/chat" {
            (hidden)
            div.composer {
                input name="say" value=[draft] aria-label="Question or request"
                    placeholder="Ask a question, or say what to change"
                    autocomplete="off" autofocus required;
                button.button.main { "Send" }
            }
        }
        @if !choices.is_empty() {
            form.actions id="choices" method="post" action="/chat" {
                (hidden)
                @for choice in choices {
                    button.button name="say" value=(choice.command) { (choice.label) } " "
                }
            }
        } @else if talk.turns.is_empty() {
            // An example only fills the input, because it can name a real topic.
            p.actions id="examples" {
                @for example in EXAMPLES {
                    @let text: String = form_urlencoded::byte_serialize(example.as_bytes()).collect();
                    a.button href={ "/chat?say=" (text) } { (example) } " "
                }
            }
        }
    }
}
