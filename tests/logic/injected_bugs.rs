//! Plays every row of `docs/internals/injected-bugs.md` again: the named check must detect the
//! injected bug, and the run must pass without the bug.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use expect_test::expect_file;
use tanist_sim::bug_scan::{
    BugScan, DetectedBug, Reproducer, Scenarios, Uniqueness, parse_page, render_page,
};
use tanist_sim::checks::INVARIANTS;
use tanist_sim::injected_bug::InjectedBug;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read_page() -> Vec<DetectedBug> {
    let text = std::fs::read_to_string(root().join("docs/internals/injected-bugs.md"))
        .expect("cannot read the page");
    parse_page(&text).expect("cannot parse the page: run `make injected-bugs`")
}

fn scan(rows: &[DetectedBug]) -> BugScan {
    let text = |name: &String| {
        std::fs::read_to_string(root().join("simulations/scenarios").join(name))
            .expect("cannot read the scenario")
    };
    let named = rows.iter().filter_map(|row| match &row.reproducer {
        Reproducer::Scenario(name) => Some(name),
        Reproducer::Seed(_) => None,
    });
    let scenarios: Scenarios = named.map(|name| (name.clone(), text(name))).collect();

    BugScan {
        scenarios,
        seeds: 0,
        span: Duration::from_secs(600),
        previous: Vec::new(),
    }
}

#[test]
fn page_is_complete_and_up_to_date() {
    let rows = read_page();
    let bugs: Vec<InjectedBug> = rows.iter().map(|row| row.bug).collect();
    assert_eq!(bugs, InjectedBug::ALL);
    assert!(bugs.len() >= 25);
    // `make bless` updates descriptions. `make injected-bugs` finds out again which check detects
    // which bug.
    expect_file!["../../docs/internals/injected-bugs.md"].assert_eq(&render_page(&rows));
}

#[test]
fn each_invariant_has_a_bug_that_only_its_check_finds() {
    let rows = read_page();
    let covered: BTreeSet<&str> = rows
        .iter()
        .filter(|row| row.uniqueness == Uniqueness::Unique)
        .map(|row| row.invariant.as_str())
        .collect();
    let missing: Vec<_> = INVARIANTS
        .iter()
        .map(|(number, _)| *number)
        .filter(|number| !covered.contains(number))
        .collect();

    assert!(
        missing.is_empty(),
        "invariants without such a bug: {missing:?}"
    );
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn named_check_detects_each_bug() {
    let rows = read_page();
    let scan = scan(&rows);
    for row in &rows {
        let found = scan.play(row.bug, &row.reproducer, None);
        assert_eq!(
            found.map(|violation| violation.invariant.to_owned()),
            Some(row.invariant.clone()),
            "{}",
            row.bug
        );
    }
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn no_other_check_detects_the_bug() {
    let rows = read_page();
    let scan = scan(&rows);
    for row in rows
        .iter()
        .filter(|row| row.uniqueness == Uniqueness::Unique)
    {
        let found = scan.play(row.bug, &row.reproducer, Some(&row.invariant));
        assert_eq!(
            found.map(|violation| violation.to_string()),
            None,
            "{}",
            row.bug
        );
    }
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn run_without_the_bug_passes() {
    let rows = read_page();
    let scan = scan(&rows);
    for row in &rows {
        let found = scan.play_without_bug(row.bug, &row.reproducer);
        assert_eq!(
            found.map(|violation| violation.to_string()),
            None,
            "{}",
            row.bug
        );
    }
}
