//! Runs some cells on a real cluster and compares them with the recording, which must still
//! describe Kafka's behaviour.

use tanist_lab::differential::compare::Difference;
use tanist_lab::differential::real_kafka::run_on_one_cluster;
use tanist_lab::differential::{
    Action, ActionGroup, CellBatch, ClusterKind, InitialState, ReadingStage, Recording, compare,
};

use crate::alone::alone;

const KAFKA: &str = "4.4.0";
const RECORDING: &str = include_str!("../../fixtures/kafka_behaviour/kafka-4.4.0.ndjson");

/// States that can be healed quickly, with the actions that Tanist needs most.
const LIVE: [(InitialState, ActionGroup); 6] = [
    (InitialState::Healthy, ActionGroup::Removals),
    (InitialState::Healthy, ActionGroup::Fences),
    (InitialState::ClientFrozen, ActionGroup::Topics),
    (InitialState::Shrunk, ActionGroup::Fences),
    (InitialState::Fenced, ActionGroup::Unregisters),
    (InitialState::Deleted, ActionGroup::Topics),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
async fn real_kafka_matches_recording() {
    let _turn = alone();
    let live = |batch: &CellBatch| LIVE.contains(&(batch.state, batch.group));
    let mut batches: Vec<CellBatch> = CellBatch::all().into_iter().filter(live).collect();
    let cells: Vec<Action> = batches
        .iter()
        .flat_map(|batch| batch.cells.clone())
        .collect();
    assert!(cells.len() >= 8, "{cells:?}");
    let mut found = differences(&batches).await;

    // Kafka usually drops both followers at once. If its check falls between their last fetches,
    // only the second one enters the ELR. The cell then began in another state, so it runs again.
    let repeated: Vec<_> = found
        .iter()
        .filter(|difference| {
            difference.state == InitialState::Shrunk && difference.stage == ReadingStage::Before
        })
        .map(|difference| (difference.state, difference.action))
        .collect();
    if !repeated.is_empty() {
        found.retain(|difference| !repeated.contains(&(difference.state, difference.action)));
        batches.retain(|batch| batch.state == InitialState::Shrunk);
        found.extend(differences(&batches).await);
    }

    let found: Vec<String> = found.iter().map(ToString::to_string).collect();
    assert!(found.is_empty(), "{found:#?}");
}

async fn differences(batches: &[CellBatch]) -> Vec<Difference> {
    let recording = Recording::read(RECORDING).unwrap();
    let cells = run_on_one_cluster(KAFKA, ClusterKind::Tuned, batches)
        .await
        .unwrap();
    cells
        .iter()
        .flat_map(|played| {
            compare::differences(&recording.cells[&(played.state, played.action)], played)
        })
        .collect()
}
