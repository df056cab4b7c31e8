//! Finds out which check detects each injected bug, where, and whether another check would have
//! detected it too.
//!
//! The result is the page `docs/internals/injected-bugs.md`. `tests/logic/injected_bugs.rs` reads
//! it and plays every row again.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use tanist_failover::policy::Mode;

use super::checks::{INVARIANTS, Violation};
use super::injected_bug::InjectedBug;
use super::random::RandomWorld;
use super::reviewer::SimulatedReviewer;
use super::scenario::{Command, Player, WorldSettings, commands_of};

/// Scenario texts by their path below `simulations/scenarios/`.
pub type Scenarios = BTreeMap<String, String>;

/// The scenario or the random world in which an injected bug shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reproducer {
    Scenario(String),
    Seed(u64),
}

/// Whether only one check detects a bug, or another one would detect it too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Uniqueness {
    Unique,
    Redundant,
}

/// An injected bug, with the invariant that it violates and the run that shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DetectedBug {
    pub bug: InjectedBug,
    pub invariant: String,
    pub reproducer: Reproducer,
    pub uniqueness: Uniqueness,
    /// The first seed whose random world shows the bug, and the invariant that it violates.
    pub first_random_seed: Option<(u64, String)>,
}

/// A search for the injected bugs in scenarios and random worlds.
#[derive(Debug, Clone)]
pub struct BugScan {
    pub scenarios: Scenarios,
    pub seeds: u64,
    /// How long faults occur in a random world.
    pub span: Duration,
    /// The results of an earlier scan. If the scenario that it found for a bug still shows the bug,
    /// the new scan keeps that scenario.
    pub previous: Vec<DetectedBug>,
}

impl BugScan {
    /// Returns where a bug is detected. Prefers the scenario of the last scan, then a scenario in
    /// which only one check detects it, then any scenario, then a seed.
    pub fn detect(&self, injected: InjectedBug) -> Option<DetectedBug> {
        let known = self
            .previous
            .iter()
            .find(|row| row.bug == injected)
            .map(|row| row.reproducer.clone());
        let known = known.filter(|reproducer| matches!(reproducer, Reproducer::Scenario(_)));
        let mut best = known.and_then(|reproducer| self.detect_in(injected, reproducer));
        if best.is_none() {
            for name in self.scenarios.keys() {
                let found = self.detect_in(injected, Reproducer::Scenario(name.clone()));
                let alone = found
                    .as_ref()
                    .is_some_and(|(_, _, alone)| *alone == Uniqueness::Unique);
                best = if alone { found } else { best.or(found) };
                if alone {
                    break;
                }
            }
        }

        let random = (1..=self.seeds).find_map(|seed| {
            Some((
                seed,
                self.play(injected, &Reproducer::Seed(seed), None)?
                    .invariant
                    .to_owned(),
            ))
        });
        let (number, reproducer, alone) = match (best, &random) {
            (Some(best), _) => best,
            (None, Some((seed, number))) => {
                let reproducer = Reproducer::Seed(*seed);
                let alone = self.uniqueness(injected, &reproducer, number);
                (number.clone(), reproducer, alone)
            }
            (None, None) => return None,
        };

        Some(DetectedBug {
            bug: injected,
            invariant: number,
            reproducer,
            uniqueness: alone,
            first_random_seed: random,
        })
    }

    fn detect_in(
        &self,
        bug: InjectedBug,
        reproducer: Reproducer,
    ) -> Option<(String, Reproducer, Uniqueness)> {
        let found = self.play(bug, &reproducer, None)?;
        // A violation that also occurs without the bug proves nothing.
        if self.play_without_bug(bug, &reproducer).is_some() {
            return None;
        }
        let alone = self.uniqueness(bug, &reproducer, found.invariant);
        Some((found.invariant.to_owned(), reproducer, alone))
    }

    fn uniqueness(&self, bug: InjectedBug, reproducer: &Reproducer, number: &str) -> Uniqueness {
        if self.play(bug, reproducer, Some(number)).is_none() {
            Uniqueness::Unique
        } else {
            Uniqueness::Redundant
        }
    }

    /// Plays a scenario or seed with a bug, without the check `muted`, and returns the violation.
    pub fn play(
        &self,
        bug: InjectedBug,
        reproducer: &Reproducer,
        muted: Option<&str>,
    ) -> Option<Violation> {
        self.play_with_settings_for(bug, bug, reproducer, muted)
    }

    /// Plays a scenario or seed with the settings for a bug but without the bug itself, and returns
    /// the violation.
    pub fn play_without_bug(&self, bug: InjectedBug, reproducer: &Reproducer) -> Option<Violation> {
        self.play_with_settings_for(bug, InjectedBug::None, reproducer, None)
    }

    fn play_with_settings_for(
        &self,
        stage: InjectedBug,
        injected: InjectedBug,
        reproducer: &Reproducer,
        muted: Option<&str>,
    ) -> Option<Violation> {
        let commands = match reproducer {
            Reproducer::Scenario(name) => commands_of(self.scenarios.get(name)?).ok()?,
            Reproducer::Seed(seed) => {
                let seed = *seed;
                let span = self.span;
                let plan = RandomWorld {
                    seed,
                    span,
                    bug: injected,
                };
                plan.commands(&plan.episodes())
            }
        };

        let mut player = Player::with_measurement();
        muted.into_iter().for_each(|number| player.mute(number));
        for mut command in commands {
            if let Command::World(setting) = &mut command {
                **setting = WorldSettings {
                    bug: injected,
                    ..settings_for((**setting).clone(), stage)
                };
            }
            let _ = player.run(&command);
            if player.violation().is_some() {
                break;
            }
        }

        player.violation().cloned()
    }
}

/// Changes the settings so that the bug can show: some bugs need observe mode, approvals or a
/// reviewer.
fn settings_for(setting: WorldSettings, bug: InjectedBug) -> WorldSettings {
    let advised = |reviewer| {
        if setting.reviewer == SimulatedReviewer::Off {
            reviewer
        } else {
            setting.reviewer
        }
    };
    match bug {
        InjectedBug::ObserveModeActs => WorldSettings {
            mode: Mode::Observe,
            ..setting
        },
        InjectedBug::SkipsApproval => WorldSettings {
            mode: Mode::Approve,
            ..setting
        },
        InjectedBug::MissingReviewApproves => WorldSettings {
            reviewer: advised(SimulatedReviewer::AnswersGarbage),
            ..setting
        },
        InjectedBug::TopicNamesInPrompts => WorldSettings {
            reviewer: advised(SimulatedReviewer::Approves),
            rules: false,
            ..setting
        },
        _ => setting,
    }
}

/// Returns the Markdown page that `make injected-bugs` writes.
pub fn render_page(rows: &[DetectedBug]) -> String {
    let mut text = String::from(
        "# Injected bugs: which check finds which bug\n\
         \n\
         `make injected-bugs` writes this page; do not edit it. `tests/logic/injected_bugs.rs` \
         plays every row again, with and without the bug. An injected bug proves that a check \
         works: the simulation runs with the bug, and the check must report it. Each invariant \
         has at least one bug that only its own check detects.\n\
         \n\
         | injected bug | what it does | detected by | in | only by this check | first random \
         seed |\n\
         | --- | --- | --- | --- | --- | --- |\n",
    );

    for row in rows {
        let place = match &row.reproducer {
            Reproducer::Scenario(name) => format!("`{name}`"),
            Reproducer::Seed(seed) => format!("seed {seed}"),
        };
        let alone = if row.uniqueness == Uniqueness::Unique {
            "yes"
        } else {
            "no"
        };

        let random = row.first_random_seed.as_ref().map_or_else(
            || "-".to_owned(),
            |(seed, number)| format!("{seed} ({number})"),
        );
        let name = row.bug.name();
        let what = row.bug.what();
        let number = &row.invariant;
        let _ = writeln!(
            text,
            "| `{name}` | {what} | {number} | {place} | {alone} | {random} |"
        );
    }

    text.push_str(
        "\n| invariant | rule | bugs that only this check detects |\n| --- | --- | --- |\n",
    );
    for (number, says) in INVARIANTS {
        let own: Vec<String> = rows
            .iter()
            .filter(|row| row.invariant == *number && row.uniqueness == Uniqueness::Unique)
            .map(|row| format!("`{}`", row.bug.name()))
            .collect();
        let _ = writeln!(
            text,
            "| {number} | {says} | {} |",
            if own.is_empty() {
                "-".to_owned()
            } else {
                own.join(", ")
            }
        );
    }

    text
}

/// Reads the rows of a page that [`render_page`] wrote. Returns `None` if a row is invalid.
pub fn parse_page(page: &str) -> Option<Vec<DetectedBug>> {
    page.lines()
        .filter(|line| line.starts_with("| `"))
        .map(parse_row)
        .collect()
}

fn parse_row(line: &str) -> Option<DetectedBug> {
    let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
    let [name, _, number, place, uniqueness, random] = cells.as_slice() else {
        return None;
    };

    let reproducer = match place.strip_prefix("seed ") {
        Some(seed) => Reproducer::Seed(seed.parse().ok()?),
        None => Reproducer::Scenario(place.trim_matches('`').to_owned()),
    };
    let random = match random.split_once(' ') {
        Some((seed, number)) => Some((
            seed.parse().ok()?,
            number.trim_matches(['(', ')']).to_owned(),
        )),
        None => None,
    };

    Some(DetectedBug {
        bug: name.trim_matches('`').parse().ok()?,
        invariant: (*number).to_owned(),
        reproducer,
        uniqueness: if *uniqueness == "yes" {
            Uniqueness::Unique
        } else {
            Uniqueness::Redundant
        },
        first_random_seed: random,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_page_of_injected_bugs_can_be_read_back() {
        let row = |injected, reproducer, uniqueness, random| DetectedBug {
            bug: injected,
            invariant: "S2".to_owned(),
            reproducer,
            uniqueness,
            first_random_seed: random,
        };
        let scenario = Reproducer::Scenario("crashes/leader-killed.scn".to_owned());
        let written = [
            row(
                InjectedBug::ActsTwice,
                scenario,
                Uniqueness::Unique,
                Some((7, "S2".to_owned())),
            ),
            row(
                InjectedBug::NoOutcomes,
                Reproducer::Seed(3),
                Uniqueness::Redundant,
                None,
            ),
        ];

        assert_eq!(
            parse_page(&render_page(&written)).as_deref(),
            Some(written.as_slice())
        );
    }
}
