//! Reads the model's reply and checks that the statements it cites support its verdict.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use strum::VariantArray;

use tanist_model::review::{
    ModelReply, NoReview, ReviewAnswer, ReviewBrief, ReviewVerdict, Sign, Statement, StatementId,
};

use super::token;

/// Longer texts are not read. A reply has about 100 bytes, but reasoning models put their thoughts before it.
pub const REPLY_BYTES_MAX: usize = 16 * 1024;

/// Longer comments are dropped.
const COMMENT_BYTES_MAX: usize = 200;

/// Reasoning models end their thoughts with this tag.
const THOUGHTS_END: &str = "</think>";

/// How many statements a reply may cite.
const CITED_MAX: usize = 3;

/// Returns the JSON schema of a reply about this many statements. It fits OpenAI's strict mode.
pub fn reply_schema(statements: usize) -> Value {
    let ids: Vec<StatementId> = StatementId::first(statements).collect();
    let because =
        json!({ "type": "array", "items": { "type": "string", "enum": ids }, "minItems": 1, "maxItems": CITED_MAX });
    let verdict = json!({ "type": "string", "enum": ReviewVerdict::VARIANTS });
    // A short, plain sentence keeps small models fast.
    let comment = json!({ "type": "string", "pattern": "^[A-Za-z0-9 .,'-]{0,60}$" });
    json!({
        "type": "object",
        "properties": { "because": because, "verdict": verdict, "comment": comment },
        "required": ["because", "verdict", "comment"],
        "additionalProperties": false,
    })
}

/// Returns the model's reply if it is usable, whatever format the server promised.
pub fn evaluate_reply(brief: &ReviewBrief, text: &str) -> ReviewAnswer {
    match parse(text).and_then(|reply| validate(reply, brief)) {
        Ok(reply) => ReviewAnswer::Valid(reply),
        Err(why) => ReviewAnswer::NoReview(why),
    }
}

/// Reads the only JSON object in the text. Some servers put words or a Markdown fence around it.
fn parse(text: &str) -> Result<ModelReply, NoReview> {
    if REPLY_BYTES_MAX < text.len() {
        return Err(NoReview::TooLarge);
    }
    let answer = text.rsplit_once(THOUGHTS_END).map_or(text, |(_, answer)| answer);
    let object = answer.find('{').and_then(|start| answer.get(start..)).ok_or(NoReview::Malformed)?;
    let mut objects = serde_json::Deserializer::from_str(object).into_iter::<ModelReply>();
    let reply = match objects.next() {
        Some(Ok(reply)) => reply,
        Some(Err(error)) if error.is_eof() => return Err(NoReview::Truncated),
        Some(Err(_)) | None => return Err(NoReview::Malformed),
    };
    // Two answers may contradict each other.
    let rest = object.get(objects.byte_offset()..).unwrap_or_default();
    if rest.contains('{') { Err(NoReview::Malformed) } else { Ok(reply) }
}

fn validate(mut reply: ModelReply, brief: &ReviewBrief) -> Result<ModelReply, NoReview> {
    let mut seen = BTreeSet::new();
    reply.because.retain(|id| seen.insert(*id));
    if CITED_MAX < reply.because.len() {
        return Err(NoReview::Malformed);
    }
    let cited: Option<Vec<&Statement>> = reply.because.iter().map(|id| id.find(&brief.statements)).collect();
    let cited = cited.ok_or(NoReview::Malformed)?;
    if !cited.iter().any(|statement| supports(statement.sign(), reply.verdict)) {
        return Err(NoReview::Unsupported);
    }
    // The prompt asks for "none" because small models copy that word, but ramble in place of an empty text.
    if reply.comment == "none" || !is_true_to(&reply.comment, &cited, brief) {
        reply.comment.clear();
    }
    Ok(reply)
}

fn supports(sign: Sign, verdict: ReviewVerdict) -> bool {
    match verdict {
        ReviewVerdict::Approve => sign == Sign::For,
        ReviewVerdict::Veto | ReviewVerdict::Escalate => sign == Sign::Against,
    }
}

/// Tells whether a comment is plain text whose numbers and brokers all appear in the cited statements.
fn is_true_to(comment: &str, cited: &[&Statement], brief: &ReviewBrief) -> bool {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || " .,;:'()%-".contains(letter);
    let texts: Vec<String> = cited.iter().map(|statement| statement.text(&|broker| token(brief, broker))).collect();
    let known: BTreeSet<&str> = texts.iter().flat_map(|text| words(text)).collect();
    comment.len() <= COMMENT_BYTES_MAX
        && comment.chars().all(is_plain)
        && words(comment)
            .filter(|word| word.contains(|letter: char| letter.is_ascii_digit()))
            .all(|word| known.contains(word))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_ascii_alphanumeric())
}
