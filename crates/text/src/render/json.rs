//! Answers as one line of versioned JSON for programs: `{"kind":...,"version":1,...}`.

use serde_json::{Map, Value, json};

use tanist_model::operator::{OPERATOR_VERSION, OperatorResponse};

/// Returns an answer as one line of JSON: its version, its kind, and its content under the name of the kind.
///
/// Errors: those of the serializer.
pub fn answer(answer: &OperatorResponse) -> Result<String, serde_json::Error> {
    Ok(match serde_json::to_value(answer)? {
        // The only key is the name of the variant.
        Value::Object(tagged) => tagged.into_iter().map(|(kind, content)| line(&kind, content)).collect(),
        kind => format!("{}\n", json!({ "version": OPERATOR_VERSION, "kind": kind })),
    })
}

/// Returns the result of a local command, or an error, as one line of JSON.
pub fn line(kind: &str, content: Value) -> String {
    let mut line = Map::new();
    line.insert("version".to_owned(), OPERATOR_VERSION.into());
    line.insert("kind".to_owned(), kind.into());
    line.insert(kind.to_owned(), content);
    format!("{}\n", Value::Object(line))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::ids::{NodeId, RecordIndex, Term};

    #[test]
    fn every_answer_has_version_and_kind() {
        let done = OperatorResponse::Done { record: Some(RecordIndex(7)), plan: None, copying: None };
        let line = answer(&done).unwrap();
        assert_eq!(line, "{\"done\":{\"plan\":null,\"record\":7},\"kind\":\"done\",\"version\":1}\n");
        assert_eq!(
            answer(&OperatorResponse::OutcomeUnknown).unwrap(),
            "{\"kind\":\"outcome_unknown\",\"version\":1}\n"
        );
        let lost = OperatorResponse::NoQuorum { term: Term(3), reachable_nodes: vec![NodeId(1)] };
        assert!(answer(&lost).unwrap().contains("\"kind\":\"no_quorum\""));
    }
}
