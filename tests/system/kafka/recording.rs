//! Runs some cells on a real cluster and compares them with the recording, which must still
//! describe Kafka's behaviour.

use tanist_lab::differential::real_kafka::run_on_one_cluster;
use tanist_lab::differential::{
    Action, ActionGroup, CellBatch, ClusterKind, InitialState, Recording, compare,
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
    let batches: Vec<CellBatch> = CellBatch::all().into_iter().filter(live).collect();
    let cells: Vec<Action> = batches
        .iter()
        .flat_map(|batch| batch.cells.clone())
        .collect();
    assert!(cells.len() >= 8, "{cells:?}");
    let recording = Recording::read(RECORDING).unwrap();
    let mut found = Vec::new();

    for played in run_on_one_cluster(KAFKA, ClusterKind::Tuned, &batches)
        .await
        .unwrap()
    {
        let recorded = &recording.cells[&(played.state, played.action)];
        found.extend(
            compare::differences(recorded, &played)
                .into_iter()
                .map(|difference| difference.to_string()),
        );
    }

    assert!(found.is_empty(), "{found:#?}");
}
