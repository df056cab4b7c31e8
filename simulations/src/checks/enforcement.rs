//! Decides whether a failed check ends a run.

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::Violation;

/// The checks of how soon, how often and how exactly Tanist acts or reports. In a random world,
/// faults overlap in ways that no limit foresees, so these checks fail now and then. Each has a
/// budget of failures (`tests/measurements/budgets.toml`). A safety check never belongs here.
pub const RATED_CHECKS: [&str; 5] = ["S17", "L1", "L4", "L6", "L10"];

/// The first failure of each of the `RATED_CHECKS` in a run, by the check's ID, such as `L4`.
pub type RatedFailures = BTreeMap<&'static str, Violation>;

/// Says which checks may fail without ending the run. By default, each failed check ends it.
#[derive(Debug, Default)]
pub(crate) struct Enforcement {
    /// A check whose failures are ignored, to find out whether another check reports the same
    /// problem.
    pub(crate) muted: Option<String>,
    /// Whether the run goes on after one of the [`RATED_CHECKS`] has failed.
    pub(crate) counts_rates: bool,
    /// In a `RefCell`, because the checks have only a shared reference to the world.
    rated_failures: RefCell<RatedFailures>,
}

impl Enforcement {
    pub(crate) fn is_muted(&self, number: &str) -> bool {
        self.muted.as_deref() == Some(number)
    }

    /// Handles a failed check. Returns the violation as an error if it ends the run.
    pub(crate) fn report(&self, violation: Violation) -> Result<(), Violation> {
        if self.is_muted(violation.invariant) {
            return Ok(());
        }
        if !self.counts_rates || !RATED_CHECKS.contains(&violation.invariant) {
            return Err(violation);
        }

        let mut failures = self.rated_failures.borrow_mut();
        failures.entry(violation.invariant).or_insert(violation);
        Ok(())
    }

    pub(crate) fn rated_failures(&self) -> RatedFailures {
        self.rated_failures.borrow().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::INVARIANTS;
    use tanist_model::basics::time::Timestamp;

    /// Lets each check fail, and returns those that do not end the run.
    fn tolerated_by(enforcement: &Enforcement) -> Vec<&'static str> {
        let violation = |invariant| Violation {
            invariant,
            at: Timestamp(0),
            node: None,
            description: String::new(),
        };
        let numbers = INVARIANTS.iter().map(|(number, _)| *number);
        numbers
            .filter(|number| enforcement.report(violation(number)).is_ok())
            .collect()
    }

    #[test]
    fn each_check_ends_a_scenario() {
        assert_eq!(tolerated_by(&Enforcement::default()), [""; 0]);
    }

    #[test]
    fn random_world_counts_only_the_rated_checks() {
        let enforcement = Enforcement {
            counts_rates: true,
            ..Enforcement::default()
        };
        assert_eq!(tolerated_by(&enforcement), ["S17", "L1", "L4", "L6", "L10"]);
        assert_eq!(enforcement.rated_failures().len(), 5);
    }
}
