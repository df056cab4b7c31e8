//! Elements that several pages use.

use maud::{Markup, Render, html};

use crate::server::access::Visitor;
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::input::Reason;
use tanist_model::change::request::{ChangeCommand, ChangeRequest};
use tanist_model::failover::observation::Reachability;
use tanist_model::operator::request::RequestBody;
use tanist_text::Text;
use tanist_text::render::{Urgency, formatting};

/// The sign beside the first sentence of a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sign {
    Good,
    Warning,
    Bad,
    /// Something is in progress, or waits for a person.
    Waiting,
    Unknown,
}

impl From<Urgency> for Sign {
    fn from(urgency: Urgency) -> Self {
        match urgency {
            Urgency::Fine => Self::Good,
            Urgency::AtRisk => Self::Warning,
            Urgency::Outage => Self::Bad,
            Urgency::Unknown => Self::Unknown,
        }
    }
}

pub(super) fn sign(sign: Sign) -> Markup {
    let (class, symbol) = match sign {
        Sign::Good => ("sign good", "#sign-good"),
        Sign::Warning => ("sign warn", "#sign-warn"),
        Sign::Bad => ("sign bad", "#sign-bad"),
        Sign::Waiting => ("sign wait", "#sign-wait"),
        Sign::Unknown => ("sign warn", "#sign-unknown"),
    };
    html! { svg class=(class) aria-hidden="true" { use href=(symbol) {} } }
}

/// The first element of each page: one sentence that is true now, and perhaps one more.
pub(crate) fn verdict(sign: Sign, headline: &str, more: &(impl Render + ?Sized)) -> Markup {
    verdict_with(sign, headline, &more.render(), &html! {})
}

/// A verdict with buttons.
pub(super) fn verdict_with(sign: Sign, headline: &str, more: &Markup, actions: &Markup) -> Markup {
    html! {
        section.verdict id="verdict" {
            (self::sign(sign))
            h1 aria-live="polite" { (headline) }
            @if !more.0.is_empty() { p { (more) } }
            @if !actions.0.is_empty() { div.actions { (actions) } }
        }
    }
}

/// Splits a text into a headline and the rest, at the first full stop, colon or semicolon.
pub(super) fn first_sentence(text: &Text) -> (String, Text) {
    let (first, more) = text
        .split_once(&[". ", ": ", "; ", "\n"])
        .unwrap_or_else(|| (text.clone(), Text::default()));
    (full_sentence(&first).plain(), full_sentence(&more))
}

/// Turns a text of the command line into a sentence.
pub(super) fn full_sentence(text: &Text) -> Text {
    let text = text.map_start(|start| start.trim_start().to_owned());
    formatting::as_sentence(&text.map_end(|end| end.trim_end().trim_end_matches('.').to_owned()))
}

/// The heading of a section, with a sentence beside it.
pub(crate) fn heading(title: &str, note: &(impl Render + ?Sized)) -> Markup {
    html! { header { div { h2 { (title) } " " p { (note.render()) } } } }
}

/// A form that sends a request. The fields can fill in parts of it.
pub(super) fn form(request: &RequestBody, fields: &Markup, buttons: &Markup) -> Markup {
    html! {
        form.actions method="post" action="/do" { (self::request(request)) (fields) (buttons) }
    }
}

/// The request of a form, as a hidden field.
pub(super) fn request(request: &RequestBody) -> Markup {
    html! { input type="hidden" name="request" value=(json(request)); }
}

pub(super) fn json(request: &RequestBody) -> String {
    // Requests contain only text, numbers and lists, which JSON can always represent.
    serde_json::to_string(request).unwrap_or_default()
}

/// Returns whether the page offers a request to the visitor. The preview of a change is offered
/// only to visitors who may also request that change.
pub(super) fn may(visitor: &Visitor, request: &RequestBody) -> bool {
    match request {
        RequestBody::Change(ChangeCommand::Preview { request, .. }) => may(
            visitor,
            &RequestBody::Change(ChangeCommand::propose(request.clone())),
        ),
        other => other.rule().role <= visitor.role,
    }
}

/// A button that sends a request. It is missing if the visitor may not send it.
pub(super) fn button(
    visitor: &Visitor,
    request: &RequestBody,
    label: &str,
    is_main: bool,
) -> Markup {
    if !may(visitor, request) {
        return html! {};
    }
    let class = if is_main { "button main" } else { "button" };
    form(
        request,
        &html! {},
        &html! { button class=(class) { (label) } },
    )
}

/// A button within a sentence, where HTML allows no form.
pub(super) fn inline_button(request: &RequestBody, label: &str) -> Markup {
    html! { button.button.inline form="do" name="request" value=(json(request)) { (label) } }
}

/// A button with a field for the reason, which the audit log keeps.
pub(super) fn with_reason(
    visitor: &Visitor,
    request: &RequestBody,
    field: &str,
    label: &str,
) -> Markup {
    if !may(visitor, request) {
        return html! {};
    }
    form(
        request,
        &reason(field, 12),
        &html! { button.button { (label) } },
    )
}

/// The field for a reason, with room for this many characters.
pub(super) fn reason(field: &str, size: u8) -> Markup {
    html! {
        input name=(field) aria-label="Reason, for the audit log" placeholder="Reason" required
            size=(size);
    }
}

/// The field for why a person approves. It can stay empty, so that it does not delay a failover.
pub(super) fn approval_reason(given: Option<&Reason>) -> Markup {
    html! {
        input name="approval_reason" aria-label="Why you approve, for the audit log"
            placeholder="Reason (optional)" size="16" value=[given.map(Reason::text)];
    }
}

/// The button that approves a change, with a field for the reason.
pub(super) fn approve(visitor: &Visitor, request: &RequestBody, change: &ChangeRequest) -> Markup {
    if !may(visitor, request) {
        return html! {};
    }
    let button = if change.is_recovery() {
        html! { button.button.danger { "Approve the recovery (cannot be undone)" } }
    } else {
        html! { button.button.main { "Approve" } }
    };
    form(request, &approval_reason(None), &button)
}

/// The icon that shows whether a node can reach a broker.
pub(super) fn dot(seen: Option<Reachability>) -> Markup {
    let (shape, _) = view(seen);
    html! { svg class={ "view " (shape) } aria-hidden="true" { use href={ "#" (shape) } {} } }
}

/// Returns the name of the icon and the word that show whether a node can reach a broker.
pub(super) fn view(seen: Option<Reachability>) -> (&'static str, &'static str) {
    match seen {
        Some(Reachability::Reachable | Reachability::Recovering) => ("reachable", "reachable"),
        Some(Reachability::Late) => ("late", "late"),
        Some(Reachability::Refused | Reachability::Closed) => ("refused", "refused"),
        Some(Reachability::TimedOut) => ("timed-out", "timed out"),
        Some(Reachability::Unknown(_)) | None => ("unknown", "unknown"),
    }
}

pub(super) fn broker_link(broker: BrokerId) -> Markup {
    html! { a href={ "/brokers/" (broker) } { (broker) } }
}

/// Text of the command line, with its line breaks. Brokers, incidents and changes link to their
/// pages.
pub(super) fn text(text: &str) -> Markup {
    html! { pre.text { (linked(text.trim_end())) } }
}

/// Renders text, with a link at each ID of a broker, an incident or a change. The IDs are
/// recognised by their form, such as `b2` or `inc-17`.
pub(super) fn linked(text: &str) -> Markup {
    let is_part_of_word = |letter: char| letter.is_ascii_alphanumeric() || letter == '-';
    html! {
        @for piece in text.split_inclusive(|letter| !is_part_of_word(letter)) {
            @let word = piece.trim_end_matches(|letter| !is_part_of_word(letter));
            @match page_about(word) { Some(page) => a href=(page) { (word) }, None => (word) }
            (piece.strip_prefix(word).unwrap_or_default())
        }
    }
}

/// Returns the page about a name such as `b2`, `inc-17` or `chg-31`.
fn page_about(word: &str) -> Option<String> {
    let folder = match word
        .find(|letter: char| letter.is_ascii_digit())
        .map(|digits| word.split_at(digits))?
    {
        ("b", _) => "brokers",
        ("inc-", _) => "incidents",
        ("chg-", _) => "changes",
        _ => return None,
    };

    let has_number = word
        .trim_start_matches(|letter: char| !letter.is_ascii_digit())
        .parse::<u32>()
        .is_ok();
    has_number.then(|| format!("/{folder}/{word}"))
}
