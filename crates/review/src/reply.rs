//! Reads the model's reply.
//!
//! Only the verdict must have the exact format. If the model doubts a plan, its reply is accepted
//! even if the explanation is malformed.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::{Map, Value, json};
use strum::VariantArray;

use tanist_model::failover::review::{
    ModelReply, NoReview, ReviewAnswer, ReviewBrief, ReviewVerdict, RuleCheck, RuleId,
};

/// Longer texts are not read. Reasoning models can put thousands of tokens before their reply.
pub const REPLY_BYTES_MAX: usize = 256 * 1024;

/// Longer assessments are cut.
const ASSESSMENT_CHARS_MAX: usize = 600;

/// Reasoning models end their thoughts with this tag.
const THOUGHTS_END: &str = "</think>";

/// How many of the cited statements are kept.
const CITED_MAX: usize = 3;

/// At most this many `{` in the model's text are tried as the start of its JSON reply. The limit
/// bounds the work, because each attempt can read the rest of the text.
const OBJECTS_MAX: usize = 20;

/// The reply as the model has written it. Many servers ignore the JSON schema, so unknown fields
/// are allowed, and all fields but `verdict` can have any type.
#[derive(Deserialize)]
struct WrittenReply {
    #[serde(default)]
    assessment: Value,
    #[serde(default)]
    because: Value,
    #[serde(default)]
    breaks: Value,
    verdict: String,
}

/// Returns the JSON schema of a reply. It fits OpenAI's strict mode, and has no keywords that other
/// servers refuse. Servers write the fields in this order, so the model thinks before it decides.
pub fn reply_schema(brief: &ReviewBrief) -> Value {
    let statements: Vec<_> = brief.numbered_statements().map(|(id, _)| id).collect();
    let mut properties = Map::new();
    properties.insert("assessment".to_owned(), json!({ "type": "string" }));
    properties.insert("because".to_owned(), list_schema(json!(statements)));
    if let Some(check) = &brief.rule_check {
        let rules: Vec<_> = check.demands().map(|(id, _)| id).collect();
        properties.insert("breaks".to_owned(), list_schema(json!(rules)));
    }
    let verdict = json!({ "type": "string", "enum": ReviewVerdict::VARIANTS });
    properties.insert("verdict".to_owned(), verdict);

    let required: Vec<&String> = properties.keys().collect();
    json!({
        "type": "object",
        "properties": properties,
        "required": required,
        "additionalProperties": false,
    })
}

fn list_schema(ids: Value) -> Value {
    json!({ "type": "array", "items": { "type": "string", "enum": ids } })
}

/// Extracts the model's reply from `text`, without relying on the server to enforce the schema. If
/// the text has several replies, one that doubts the plan wins. An approval is accepted only if it
/// is the last reply.
pub fn evaluate_reply(brief: &ReviewBrief, text: &str) -> ReviewAnswer {
    if text.len() > REPLY_BYTES_MAX {
        return ReviewAnswer::NoReview(NoReview::TooLarge);
    }

    let mut answer = ReviewAnswer::NoReview(NoReview::Malformed);
    for written in written_replies(text) {
        match written.and_then(|written| validate(written, brief)) {
            Ok(reply) if reply.is_doubt() => return ReviewAnswer::Valid(reply),
            Ok(reply) => answer = ReviewAnswer::Valid(reply),
            Err(why) => answer = ReviewAnswer::NoReview(why),
        }
    }
    answer
}

/// Finds the replies after the model's thoughts. Some servers put words or a Markdown fence around
/// them.
fn written_replies(text: &str) -> impl Iterator<Item = Result<WrittenReply, NoReview>> {
    let answer = text
        .rsplit_once(THOUGHTS_END)
        .map_or(text, |(_, answer)| answer);

    answer
        .match_indices('{')
        .take(OBJECTS_MAX)
        .filter_map(|(start, _)| {
            let mut json = serde_json::Deserializer::from_str(answer.get(start..)?);
            match WrittenReply::deserialize(&mut json) {
                Ok(written) => Some(Ok(written)),
                Err(error) if error.is_eof() => Some(Err(NoReview::Truncated)),
                Err(_) => None,
            }
        })
}

fn validate(written: WrittenReply, brief: &ReviewBrief) -> Result<ModelReply, NoReview> {
    let verdict = *ReviewVerdict::VARIANTS
        .iter()
        .find(|verdict| written.verdict.eq_ignore_ascii_case(&verdict.to_string()))
        .ok_or(NoReview::Malformed)?;

    let breaks = match &brief.rule_check {
        None => None,
        // Accept an approval only with a valid list of broken rules, which may be empty. Without
        // that list, the model may not have looked at the house rules.
        Some(check) if verdict == ReviewVerdict::Approve => {
            Some(broken_rules(&written.breaks, check)?)
        }
        Some(check) => Some(broken_rules(&written.breaks, check).unwrap_or_default()),
    };

    let cited = written
        .because
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default();
    let because = brief
        .numbered_statements()
        .map(|(id, _)| id)
        .filter(|id| cited.contains(&json!(id)))
        .take(CITED_MAX)
        .collect();

    Ok(ModelReply {
        assessment: one_line(written.assessment.as_str().unwrap_or_default()),
        because,
        breaks,
        verdict,
    })
}

fn broken_rules(named: &Value, check: &RuleCheck) -> Result<BTreeSet<RuleId>, NoReview> {
    let named = match named {
        Value::Array(named) => named.as_slice(),
        Value::String(_) => std::slice::from_ref(named),
        _ => return Err(NoReview::Malformed),
    };
    let broken: BTreeSet<RuleId> = check
        .demands()
        .map(|(id, _)| id)
        .filter(|id| {
            named
                .iter()
                .filter_map(Value::as_str)
                .any(|name| name.eq_ignore_ascii_case(&id.to_string()))
        })
        .collect();

    if broken.is_empty() && !named.is_empty() {
        return Err(NoReview::UnknownRule);
    }
    Ok(broken)
}

/// Puts the model's text on one line and shortens it. With line breaks, parts of it could be
/// mistaken for Tanist's own output.
fn one_line(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    cut(words.join(" "), ASSESSMENT_CHARS_MAX)
}

/// Shortens a text. The cut is marked, because the end of a sentence can turn its meaning.
pub(super) fn cut(mut text: String, chars_max: usize) -> String {
    if let Some((end, _)) = text.char_indices().nth(chars_max) {
        text.truncate(end);
        text.push_str(" [cut]");
    }
    text
}
