//! `tanist node init` and `tanist node rejoin`: prepare an empty data directory.

use std::io::Write;

use anyhow::Context;
use futures::future::join_all;
use uuid::Uuid;

use crate::adapters::peers::Refusal;
use crate::adapters::store::redb_log::{RaftStore, StoreOwner};
use crate::command_language::exit::{CommandError, ExitStatus};
use crate::command_language::output::OutputFormat;
use crate::config::Settings;
use crate::node;
use crate::node::data_dir::{CLUSTER_FILE, raft_dir};
use crate::node::kafka_access::{KafkaAccess, query_cluster_id};
use tanist_core::consensus::{Members, RecoveredState};
use tanist_model::ids::ClusterId;
use tanist_text::render;

/// Prepares a node of a new trio.
pub(super) async fn init(settings: &Settings, output: OutputFormat) -> anyhow::Result<ExitStatus> {
    let cluster = find_cluster_id(settings).await?;
    let store_id = *Uuid::new_v4().as_bytes();
    ask_peers(settings, &cluster, store_id, |_| false).await?;
    prepare_new(settings, &cluster, store_id)?;
    let words = format!(
        "{} is ready for node {} of Kafka cluster {cluster}; start the node with `tanist run`",
        settings.node.data_dir.display(),
        settings.node.id
    );
    print_prepared(settings, &cluster, words, output)
}

/// Prepares a node that replaces a lost one. It waits until the trio admits it under its new ID.
pub(super) async fn rejoin(
    settings: &Settings,
    output: OutputFormat,
) -> anyhow::Result<ExitStatus> {
    let cluster = find_cluster_id(settings).await?;
    let store_id = *Uuid::new_v4().as_bytes();
    // The other nodes learn the new ID when they restart.
    ask_peers(settings, &cluster, store_id, Refusal::is_unknown_node).await?;
    prepare(
        settings,
        &cluster,
        store_id,
        &RecoveredState::awaiting_admission(),
    )?;

    let words = format!(
        "{} is ready: start node {} with `tanist run`. It joins as a learner and votes once it \
         has caught up",
        settings.node.data_dir.display(),
        settings.node.id
    );
    print_prepared(settings, &cluster, words, output)
}

fn print_prepared(
    settings: &Settings,
    cluster: &ClusterId,
    words: String,
    output: OutputFormat,
) -> anyhow::Result<ExitStatus> {
    let text = match output {
        OutputFormat::Table => format!("{words}\n"),
        OutputFormat::Json => {
            let node = settings.node.id;
            let dir = settings.node.data_dir.display().to_string();
            let content = serde_json::json!({
                "node": node,
                "cluster": cluster,
                "data_dir": dir,
                "words": words,
            });
            render::json::line("prepared", content)
        }
    };
    write!(std::io::stdout(), "{text}")?;
    Ok(ExitStatus::Yes)
}

/// Writes the data directory of a new trio's node, or of a single node.
pub(super) fn prepare_new(
    settings: &Settings,
    cluster: &ClusterId,
    store_id: [u8; 16],
) -> anyhow::Result<()> {
    prepare(
        settings,
        cluster,
        store_id,
        &RecoveredState::bootstrap(Members::voters(settings.node_ids())),
    )
}

fn prepare(
    settings: &Settings,
    cluster: &ClusterId,
    store_id: [u8; 16],
    first: &RecoveredState,
) -> anyhow::Result<()> {
    let dir = &settings.node.data_dir;
    std::fs::create_dir_all(dir).with_context(|| {
        format!(
            "cannot create {}: create it with this node's user as its owner, or change \
             node.data_dir",
            dir.display()
        )
    })?;
    let owner = StoreOwner {
        cluster: cluster.clone(),
        node: settings.node.id,
    };

    RaftStore::init(&raft_dir(settings), &owner, store_id, first)?;
    let file = dir.join(CLUSTER_FILE);
    std::fs::write(&file, format!("{cluster}\n"))
        .with_context(|| format!("cannot write {}", file.display()))?;
    Ok(())
}

/// Returns the cluster ID from the settings, or else from the brokers.
async fn find_cluster_id(settings: &Settings) -> anyhow::Result<ClusterId> {
    if let Some(cluster) = &settings.node.cluster {
        return Ok(cluster.clone());
    }

    query_cluster_id(&KafkaAccess::from_settings(settings))
        .await
        .map_err(|error| {
            let message = format!(
                "cannot get the cluster ID from the brokers in kafka.bootstrap.servers \
                 ({error:#}): start Kafka, correct the addresses, or set node.cluster"
            );
            CommandError {
                status: ExitStatus::Unreachable,
                message,
            }
            .into()
        })
}

/// Fails if another node refuses this one, for example because it knows this node ID with a
/// different data directory. Votes from that directory may still count.
///
/// The other nodes remember the `store_id` of this check, so the new directory must use the same
/// one.
async fn ask_peers(
    settings: &Settings,
    cluster: &ClusterId,
    store_id: [u8; 16],
    is_expected: fn(&Refusal) -> bool,
) -> anyhow::Result<()> {
    let ask = |peer| node::refusal_by_peer(settings, cluster, store_id, peer);
    let mut answers = settings
        .other_peers()
        .map(|peer| peer.id)
        .zip(join_all(settings.other_peers().map(ask)).await);
    let refused =
        answers.find_map(|(peer, refusal)| Some((peer, refusal.filter(|it| !is_expected(it))?)));
    let Some((peer, reason)) = refused else {
        return Ok(());
    };

    let message = format!(
        "node {peer} refuses node {}: {reason}. If this node replaces one that has lost its data \
         directory, give it a new id in the settings of all three nodes and run `tanist node \
         rejoin`",
        settings.node.id
    );
    Err(CommandError {
        status: ExitStatus::No,
        message,
    }
    .into())
}
