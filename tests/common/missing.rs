//! Ends a test that this machine cannot run, for example without root.

/// Fails the test, because it must not print "ok". Such tests are ignored by default, and
/// `tests/runners/run.sh` starts them only if their tools are there. `tests/runners/soak.py` knows
/// this message, and lists the test as skipped.
pub(crate) fn missing(reason: &str) -> ! {
    panic!("SKIPPED on this machine: {reason}");
}
