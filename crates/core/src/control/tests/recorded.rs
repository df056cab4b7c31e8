//! Reads the committed records of a test.

use super::world::World;
use tanist_model::record::{Body, Decision, Outcome, Record};

impl World {
    /// Returns the kind of each committed record.
    pub(super) fn kinds(&self) -> Vec<&'static str> {
        self.records.iter().map(|record| record.body.kind()).collect()
    }

    pub(super) fn outcomes<'a>(&'a self) -> Vec<&'a Outcome> {
        let outcome = |record: &'a Record| {
            let Body::Outcome(outcome) = &record.body else { return None };
            Some(outcome)
        };
        self.records.iter().filter_map(outcome).collect()
    }

    pub(super) fn decisions<'a>(&'a self) -> Vec<&'a Decision> {
        let decision = |record: &'a Record| {
            let Body::Decided(decision) = &record.body else { return None };
            Some(decision.as_ref())
        };
        self.records.iter().filter_map(decision).collect()
    }
}
