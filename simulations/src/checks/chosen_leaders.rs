//! Checks that a failover elects a follower that has the records (S19).

use std::collections::BTreeMap;

use tanist_model::basics::ids::{NodeId, PartitionId};
use tanist_model::failover::plan::{
    Candidate, LeaderChoice, LogEndOffsetsAge, Plan, PlanDigest, Step,
};
use tanist_model::failover::snapshot::Snapshot;

use super::kafka_requests::{SentRequest, new_leaders};
use super::{Checks, Scene, Violation};

/// A chosen leader may lack a few records that another follower has, as docs/reference/scores.md
/// says. The limit is one second's traffic divided by `NOISE_DIVISOR`, but at least
/// `NOISE_RECORDS_MIN` records.
const NOISE_DIVISOR: u64 = 10;
const NOISE_RECORDS_MIN: u64 = 100;

/// The partitions for which a committed plan has chosen a follower that lacks records, with the
/// description of the violation.
pub(super) type WrongChoices = BTreeMap<(PlanDigest, PartitionId), String>;

impl Checks {
    /// Notes the partitions for which a committed plan has chosen a follower that lacks too many of
    /// another follower's records. That is a violation only once the election is sent, because the
    /// guard reads the logs again before each step and can still stop it.
    pub(super) fn note_chosen_logs(
        &mut self,
        scene: Scene<'_>,
        digest: PlanDigest,
        snapshot: &Snapshot,
        plan: &Plan,
    ) {
        self.wrong_choices
            .retain(|(earlier, _), _| *earlier != digest);

        let truth = scene.kafka.truth();
        for choice in &plan.choices {
            let (Some(chosen), Some(LogEndOffsetsAge::Fresh)) =
                (choice.chosen, choice.log_end_offsets)
            else {
                continue;
            };

            self.count_check("S19");
            for id in choice.partitions.iter() {
                // Skip a partition that has had an election since the plan was made. Its logs can
                // then contain records of a leader that the plan did not know.
                let planned = snapshot.metadata.partitions.get(&id);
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
                        self.wrong_choices.insert((digest, id), what);
                    }
                }
            }
        }
    }

    pub(super) fn check_sent_choices(
        &mut self,
        scene: Scene<'_>,
        node: NodeId,
        sent: SentRequest<'_>,
        step: &Step,
    ) -> Result<(), Violation> {
        for (id, _) in new_leaders(sent.request, Some(step)) {
            if let Some(what) = self.wrong_choices.remove(&(sent.permit.digest, id)) {
                scene.fail("S19", Some(node), what)?;
            }
        }
        Ok(())
    }
}

/// Returns the eligible followers whose logs are compared with that of the chosen one. Leaves out
/// those that rank below it whatever their lag, because they are suspected or their rack is
/// failing.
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
