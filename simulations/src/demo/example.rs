//! The first failure of the demo, which happens by itself: a broker dies, and starts again when the
//! comparison is over.
//!
//! With two dead brokers, too few replicas are left for any failover. So a fault that a visitor
//! injects is postponed until the first broker is in sync again.

use std::time::Duration;

use super::{Demo, DemoReply, SETTLES_WITHIN};
use crate::world::World;
use tanist_model::basics::ids::BrokerId;

const VICTIM: BrokerId = BrokerId(2);

/// The state of the demo's automatic first failure, until the killed broker is in sync again.
#[derive(Debug, Default)]
pub(super) struct Example {
    /// The commands for the faults that visitors have asked for during the example. They run when
    /// it is over.
    waiting: Vec<String>,
    in_sync_for: Duration,
}

impl Demo {
    /// Kills a broker, unless a visitor has broken something already. Returns what happened.
    pub fn begin_example(&mut self) -> Vec<String> {
        if self.race.is_some() || !self.active_faults.is_empty() {
            return Vec::new();
        }
        let lines = self.play(&format!("kill {VICTIM}")).into_lines();
        self.example = Some(Example::default());
        lines
    }

    /// Returns the broker that the example has killed, if a visitor's fault is postponed until that
    /// broker is in sync again.
    pub(super) fn awaited_broker(&self) -> Option<BrokerId> {
        self.example
            .as_ref()
            .is_some_and(|example| !example.waiting.is_empty())
            .then_some(VICTIM)
    }

    /// Keeps the command for a fault until the example is over. Returns `None` if it is over
    /// already.
    pub(super) fn postpone(&mut self, line: &str) -> Option<DemoReply> {
        self.example.as_mut()?.waiting.push(line.to_owned());
        Some(DemoReply::Lines(vec![format!(
            "{VICTIM} starts again first; `{line}` follows when it is in sync"
        )]))
    }

    /// Restarts the example's broker when that is due, and injects the postponed faults once the
    /// broker is in sync. `span` is the time since the last call. Returns what happened.
    pub(super) fn continue_example(&mut self, span: Duration) -> Vec<String> {
        let (Some(example), Some(race)) = (&mut self.example, &self.race) else {
            return Vec::new();
        };

        if !race.is_repaired {
            let is_due = race.is_finished() || !example.waiting.is_empty();
            return if is_due {
                self.heal(&VICTIM.to_string()).into_lines()
            } else {
                Vec::new()
            };
        }

        if [&self.player, &self.alone]
            .iter()
            .filter_map(|player| player.world())
            .all(has_recovered)
        {
            example.in_sync_for = example.in_sync_for.saturating_add(span);
        }

        if example.in_sync_for < SETTLES_WITHIN {
            return Vec::new();
        }

        let waiting = self.example.take().unwrap_or_default().waiting;
        waiting
            .iter()
            .flat_map(|line| self.play(line).into_lines())
            .collect()
    }
}

/// Returns whether the broker of the example works and has all its replicas in sync.
fn has_recovered(world: &World) -> bool {
    let truth = world.kafka().truth();
    let is_in_sync = |id| truth.isr(id).map(<[_]>::len) == truth.replicas(id).map(<[_]>::len);
    truth.is_operational(VICTIM) && truth.partitions().all(is_in_sync)
}

#[cfg(test)]
mod tests {
    use super::super::WritePause;
    use super::*;

    const STEP: Duration = Duration::from_millis(100);

    fn example() -> Demo {
        let mut demo = Demo::new(1, 0, 6, 0, crate::reviewer::SimulatedReviewer::Off);
        demo.advance(Duration::from_secs(12));
        demo.begin_example();
        demo
    }

    #[track_caller]
    fn advance_until(demo: &mut Demo, is_reached: impl Fn(&Demo) -> bool) {
        for _ in 0..600 {
            if is_reached(demo) {
                return;
            }
            demo.advance(STEP);
        }
        panic!("not reached: {:?}", demo.view());
    }

    #[test]
    fn early_fault_of_a_visitor_waits_and_tanist_still_wins() {
        for (broker, after_s) in [(1, 1), (2, 3)] {
            let mut demo = example();
            (0..after_s * 10).for_each(|_| drop(demo.advance(STEP)));
            demo.execute(&format!("kill b{broker}"));
            let is_own =
                |demo: &Demo| demo.example.is_none() && demo.race.as_ref().unwrap().is_finished();
            advance_until(&mut demo, is_own);
            let race = demo.race.unwrap();
            let [WritePause::Over(with, _), WritePause::Over(alone, _)] = race.pauses else {
                panic!("{race:?}")
            };

            assert!(
                race.broker == BrokerId(broker) && with * 5 < alone,
                "{race:?}"
            );
        }
    }

    #[test]
    fn second_fault_hits_the_same_leaders_in_both_clusters() {
        let mut demo = example();
        advance_until(&mut demo, |demo| demo.example.is_none());
        demo.advance(Duration::from_secs(35));

        demo.execute("client-cut b2");
        let [with, alone] = demo.view().clusters;
        assert_eq!([with.refusing, alone.refusing], [2, 2]);
    }

    #[test]
    fn finished_measurement_stays_until_the_next_one_is_finished() {
        let mut demo = example();
        advance_until(&mut demo, |demo| demo.example.is_none());
        let first = demo.view().results["kill"];
        assert!(
            matches!(first, [WritePause::Over(..), WritePause::Over(..)]),
            "{first:?}"
        );
        for command in ["kill b1", "kill b3", "heal all"] {
            demo.execute(command);
            demo.advance(Duration::from_secs(2));
            assert_eq!(demo.view().results["kill"], first, "after {command}");
        }
    }
}
