//! Random simulations keep every invariant, and a run with an injected bug does not.
//!
//! There are only a few seeds, because the library is not optimised here. `make simulate` plays a
//! thousand.

use std::time::Duration;

use tanist_sim::checks::RatedFailures;
use tanist_sim::injected_bug::InjectedBug;
use tanist_sim::random::{RandomWorld, shrink};
use tanist_sim::scenario::replay;

fn plan(seed: u64, minutes: u64, injected: InjectedBug) -> RandomWorld {
    RandomWorld {
        seed,
        span: Duration::from_secs(60 * minutes),
        bug: injected,
    }
}

#[test]
fn random_runs_keep_every_invariant() {
    let seeds = if cfg!(feature = "soak") { 3 } else { 1 };
    for seed in 1..=seeds {
        let plan = plan(seed, 1, InjectedBug::None);
        let mut progress = Vec::new();
        let run = plan.play_with_progress(&plan.episodes(), &mut |now| progress.push(now));
        assert_eq!(
            run.violation.map(|violation| violation.to_string()),
            None,
            "seed {seed}"
        );
        assert_eq!(run.rated_failures, RatedFailures::new(), "seed {seed}");
        assert!(progress.is_sorted(), "{progress:?}");
        assert_eq!(progress.last(), Some(&run.span), "seed {seed}");
    }
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "is slow")]
fn same_seed_gives_the_same_trace() {
    let minutes = if cfg!(feature = "soak") { 2 } else { 1 };
    let trace = || {
        let plan = plan(5, minutes, InjectedBug::None);
        plan.play(&plan.episodes()).trace.to_string()
    };
    assert_eq!(trace(), trace());
}

#[test]
fn failing_run_is_reduced_to_a_failing_scenario() {
    let plan = plan(1, 5, InjectedBug::ActsTwice);
    let episodes = plan.episodes();
    let violation = plan
        .play(&episodes)
        .violation
        .expect("the check detects repeated steps");
    let shrunk = shrink(&plan, episodes.clone(), violation.clone());
    assert!(shrunk.episodes.len() <= 2, "{:?}", shrunk.episodes);
    assert!(shrunk.episodes.len() < episodes.len());
    let played = replay(&plan.failing_scenario(&shrunk.episodes, &shrunk.violation))
        .expect("the saved scenario can be parsed");

    assert_eq!(
        played.violation.map(|violation| violation.invariant),
        Some(violation.invariant),
        "{}",
        played.text
    );
}
