//! Reads the model's reply and checks that the statements it cites support its verdict.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use strum::VariantArray;

use tanist_model::review::{
    ModelReply, NoReview, ReviewAnswer, ReviewBrief, ReviewVerdict, RuleCheck, RuleId, Sign,
    Statement, StatementId,
};

use super::token;

/// Longer texts are not read. A reply has about 100 bytes, but reasoning models put their thoughts
/// before it.
pub const REPLY_BYTES_MAX: usize = 16 * 1024;

/// Longer comments are dropped. With house rules, they are cut.
const COMMENT_BYTES_MAX: usize = 200;

/// Reasoning models end their thoughts with this tag.
const THOUGHTS_END: &str = "</think>";

/// How many statements a reply may cite.
const CITED_MAX: usize = 3;

/// Returns the JSON schema of a reply. It fits OpenAI's strict mode.
pub fn reply_schema(brief: &ReviewBrief) -> Value {
    let statements = json!(StatementId::first(brief.statements.len()).collect::<Vec<_>>());
    let verdict = json!({ "type": "string", "enum": ReviewVerdict::VARIANTS });

    // A short, plain sentence keeps small models fast.
    let properties = match &brief.rule_check {
        None => json!({
            "because": list_schema(statements, 1),
            "verdict": verdict,
            "comment": { "type": "string", "pattern": "^[A-Za-z0-9 .,'-]{0,60}$" },
        }),
        Some(check) => json!({
            "assessment": { "type": "string", "pattern": "^[A-Za-z0-9 .,:;=_()'-]{1,200}$" },
            "because": list_schema(statements, 0),
            "breaks": list_schema(json!(check.demands().map(|(id, _)| id).collect::<Vec<_>>()), 0),
            "verdict": verdict,
        }),
    };

    let required: Vec<&String> = properties
        .as_object()
        .into_iter()
        .flat_map(|fields| fields.keys())
        .collect();
    json!({
        "type": "object",
        "properties": properties,
        "required": required,
        "additionalProperties": false,
    })
}

/// Returns the schema of a list with `items_min` to [`CITED_MAX`] of these IDs.
fn list_schema(ids: Value, items_min: usize) -> Value {
    json!({
        "type": "array",
        "items": { "type": "string", "enum": ids },
        "minItems": items_min,
        "maxItems": CITED_MAX,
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
    if text.len() > REPLY_BYTES_MAX {
        return Err(NoReview::TooLarge);
    }

    let answer = text
        .rsplit_once(THOUGHTS_END)
        .map_or(text, |(_, answer)| answer);
    let object = answer
        .find('{')
        .and_then(|start| answer.get(start..))
        .ok_or(NoReview::Malformed)?;

    let mut objects = serde_json::Deserializer::from_str(object).into_iter::<ModelReply>();
    let reply = match objects.next() {
        Some(Ok(reply)) => reply,
        Some(Err(error)) if error.is_eof() => return Err(NoReview::Truncated),
        Some(Err(_)) | None => return Err(NoReview::Malformed),
    };

    // Two answers may contradict each other.
    let rest = object.get(objects.byte_offset()..).unwrap_or_default();
    if rest.contains('{') {
        Err(NoReview::Malformed)
    } else {
        Ok(reply)
    }
}

fn validate(mut reply: ModelReply, brief: &ReviewBrief) -> Result<ModelReply, NoReview> {
    let mut seen = BTreeSet::new();
    reply.because.retain(|id| seen.insert(*id));
    if reply.because.len() > CITED_MAX {
        return Err(NoReview::Malformed);
    }

    let cited: Option<Vec<&Statement>> = reply
        .because
        .iter()
        .map(|id| id.find(&brief.statements))
        .collect();
    let cited = cited.ok_or(NoReview::Malformed)?;
    let is_supported = cited
        .iter()
        .any(|statement| supports(statement.sign(), reply.verdict));

    if let Some(check) = &brief.rule_check {
        return validate_rule_check(reply, check, is_supported);
    }
    if reply.breaks.take().is_some_and(|breaks| !breaks.is_empty()) {
        return Err(NoReview::UnknownRule);
    }
    if !is_supported {
        return Err(NoReview::Unsupported);
    }

    // The prompt asks for "none" because small models copy that word, but ramble in place of an
    // empty text.
    if reply.comment == "none" || !is_true_to(&reply.comment, &cited, brief) {
        reply.comment.clear();
    }

    Ok(reply)
}

/// A reply must say which rules the plan breaks, also if there are none. A doubt must rest on one
/// of them, or on a statement. An approval needs no statement, because a change that cannot be
/// undone has none in its favour.
fn validate_rule_check(
    mut reply: ModelReply,
    check: &RuleCheck,
    is_supported: bool,
) -> Result<ModelReply, NoReview> {
    let named = reply.breaks.take().ok_or(NoReview::Malformed)?;
    let breaks: BTreeSet<RuleId> = check
        .demands()
        .map(|(id, _)| id)
        .filter(|id| named.contains(id))
        .collect();
    if breaks.is_empty() && !named.is_empty() {
        return Err(NoReview::UnknownRule);
    }
    if breaks.is_empty() && !is_supported && reply.verdict != ReviewVerdict::Approve {
        return Err(NoReview::Unsupported);
    }

    let because = if is_supported {
        reply.because
    } else {
        Vec::new()
    };
    let comment = reply
        .comment
        .chars()
        .filter(|letter| !letter.is_control())
        .take(COMMENT_BYTES_MAX)
        .collect();

    Ok(ModelReply {
        because,
        verdict: reply.verdict,
        comment,
        breaks: Some(breaks),
    })
}

fn supports(sign: Sign, verdict: ReviewVerdict) -> bool {
    match verdict {
        ReviewVerdict::Approve => sign == Sign::For,
        ReviewVerdict::Veto | ReviewVerdict::Escalate => sign == Sign::Against,
    }
}

/// Tells whether a comment is plain text whose numbers and brokers all appear in the cited
/// statements.
fn is_true_to(comment: &str, cited: &[&Statement], brief: &ReviewBrief) -> bool {
    let texts: Vec<String> = cited
        .iter()
        .map(|statement| statement.text(&|broker| token(brief, broker)))
        .collect();
    let known: BTreeSet<&str> = texts.iter().flat_map(|text| words(text)).collect();

    comment.len() <= COMMENT_BYTES_MAX
        && comment.chars().all(is_plain)
        && words(comment)
            .filter(|word| word.contains(|letter: char| letter.is_ascii_digit()))
            .all(|word| known.contains(word))
}

fn is_plain(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || " .,;:'()%-".contains(letter)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_ascii_alphanumeric())
}
