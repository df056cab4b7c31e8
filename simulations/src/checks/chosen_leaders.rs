//! Checks that a failover elects a follower that has the records (S19).

use tanist_model::audit::record::Record;
use tanist_model::failover::plan::{Candidate, LeaderChoice, LogEndsAge, Plan};
use tanist_model::failover::snapshot::Snapshot;

use super::{Checks, Scene, Violation};

/// The noise that docs/reference/scores.md promises: this share of a second's traffic, or this many
/// records.
const NOISE_DIVISOR: u64 = 10;
const NOISE_RECORDS_MIN: u64 = 100;

impl Checks {
    /// Compares the true logs of the followers at the moment when a plan is committed.
    pub(super) fn check_chosen_logs(
        &mut self,
        scene: Scene<'_>,
        record: &Record,
        snapshot: &Snapshot,
        plan: &Plan,
    ) -> Result<(), Violation> {
        let truth = scene.kafka.truth();
        for choice in &plan.choices {
            let (Some(chosen), Some(LogEndsAge::Fresh)) = (choice.chosen, choice.log_ends) else {
                continue;
            };

            self.count_check("S19");
            for id in choice.partitions.iter() {
                // After another election, the logs have records of another leader.
                let planned = snapshot.topology.partitions.get(&id);
                if planned.map(|partition| partition.leader_epoch) != truth.leader_epoch(id) {
                    continue;
                }

                let noise = (truth.records_per_s(id) / NOISE_DIVISOR).max(NOISE_RECORDS_MIN);
                for rival in rivals(choice) {
                    let lost = truth.records_lacking(id, chosen, rival.broker);
                    if lost > noise {
                        let what = format!(
                            "elects {chosen} for {}, although {} has {lost} more records",
                            truth.partition_name(id),
                            rival.broker
                        );
                        scene.fail("S19", Some(record.written_by), what)?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// Returns the eligible followers, except those that a suspicion or a failing rack has put behind
/// the chosen one.
fn rivals(choice: &LeaderChoice) -> Vec<&Candidate> {
    let winner = choice
        .chosen
        .and_then(|chosen| choice.candidate(chosen)?.score());
    let Some(winner) = winner else {
        return Vec::new();
    };

    choice
        .candidates
        .iter()
        .filter(|rival| {
            rival
                .score()
                .is_some_and(|own| own.standing() <= winner.standing())
        })
        .collect()
}
