//! Answers as one line of versioned JSON for programs: `{"kind":...,"version":1,...}`.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use crate::render::{Style, answer_text};
use tanist_model::answer::response::OperatorResponse;
use tanist_model::operator::action::Action;
use tanist_model::operator::request::OPERATOR_VERSION;

/// Returns an answer as one line of JSON: its version, its kind, and its content under the name of
/// the kind. If its text offers something to do next, `actions` lists that.
///
/// Errors: those of the serializer.
pub fn answer(answer: &OperatorResponse) -> Result<String, serde_json::Error> {
    let (answer, missing) = match answer {
        OperatorResponse::Incomplete { answer, missing } => (&**answer, Some(missing)),
        answer => (answer, None),
    };

    let mut fields = match serde_json::to_value(answer)? {
        // The only key is the name of the variant.
        Value::Object(tagged) => tagged
            .into_iter()
            .flat_map(|(kind, content)| fields(&kind, content))
            .collect(),
        kind => Map::from_iter([
            ("version".to_owned(), OPERATOR_VERSION.into()),
            ("kind".to_owned(), kind),
        ]),
    };

    if let Some(missing) = missing {
        fields.insert(
            "missing_audit_records".to_owned(),
            serde_json::to_value(missing)?,
        );
    }

    let actions = actions_of(answer);
    if !actions.is_empty() {
        fields.insert("actions".to_owned(), serde_json::to_value(actions)?);
    }

    Ok(format!("{}\n", Value::Object(fields)))
}

/// Returns what the text of an answer offers to do next, each action once.
pub fn actions_of(answer: &OperatorResponse) -> Vec<Action> {
    let text = answer_text(answer, Style::plain(u16::MAX));
    let mut commands = BTreeSet::new();
    text.actions()
        .filter(|action| commands.insert(&action.command))
        .cloned()
        .collect()
}

/// Returns the result of a local command, or an error, as one line of JSON.
pub fn line(kind: &str, content: Value) -> String {
    format!("{}\n", Value::Object(fields(kind, content)))
}

fn fields(kind: &str, content: Value) -> Map<String, Value> {
    let mut line = Map::new();
    line.insert("version".to_owned(), OPERATOR_VERSION.into());
    line.insert("kind".to_owned(), kind.into());
    line.insert(kind.to_owned(), content);
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::basics::ids::{NodeId, RecordIndex, Term};

    #[test]
    fn every_answer_has_version_and_kind() {
        let done = OperatorResponse::Done {
            record: Some(RecordIndex(7)),
            plan: None,
            reassigning: None,
        };
        let line = answer(&done).unwrap();
        assert_eq!(
            line,
            "{\"done\":{\"plan\":null,\"record\":7},\"kind\":\"done\",\"version\":1}\n"
        );

        assert_eq!(
            answer(&OperatorResponse::OutcomeUnknown).unwrap(),
            concat!(
                r#"{"actions":[{"command":"tanist audit list","request":{"audit_list":{}}}],"#,
                r#""kind":"outcome_unknown","version":1}"#,
                "\n"
            )
        );
        let lost = OperatorResponse::NoQuorum {
            term: Term(3),
            reachable_nodes: vec![NodeId(1)],
        };

        assert!(answer(&lost).unwrap().contains("\"kind\":\"no_quorum\""));
    }
}
