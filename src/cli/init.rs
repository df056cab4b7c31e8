//! `tanist node init`: prepares an empty data directory.

use std::io::Write;

use anyhow::Context;
use uuid::Uuid;

use super::standard_output::StandardOutput;
use crate::command_language::exit::{CommandError, ExitStatus};
use crate::command_language::output::OutputFormat;
use crate::config::Settings;
use crate::node;
use crate::node::data_dir::{CLUSTER_FILE, raft_dir};
use crate::node::kafka_access::{KafkaAccess, query_cluster_id};
use tanist_consensus::{Admission, Members, RecoveredState, raft_id};
use tanist_model::basics::ids::ClusterId;
use tanist_store::redb_log::{RaftStore, StoreOwner};
use tanist_text::render;

/// Prepares an empty node. Once it runs, it joins its trio, or founds one with two other empty
/// nodes.
pub(super) async fn init(settings: &Settings, output: OutputFormat) -> anyhow::Result<ExitStatus> {
    let cluster = find_cluster_id(settings).await?;
    ask_peers(settings, &cluster).await?;
    refuse_old_audit_log(settings, &cluster)?;
    prepare_new(settings, &cluster, *Uuid::new_v4().as_bytes())?;
    let words = format!(
        "{} is ready for node {} of Kafka cluster {cluster}; start the node with `tanist run`",
        settings.node.data_dir.display(),
        settings.node.id
    );
    print_prepared(settings, &cluster, words, output)
}

/// Prepares a node that begins a trio without waiting for the other two.
pub(super) async fn init_new_trio(
    settings: &Settings,
    output: OutputFormat,
) -> anyhow::Result<ExitStatus> {
    if settings.is_single_node() {
        return init(settings, output).await;
    }

    let cluster = find_cluster_id(settings).await?;
    refuse_if_old_node_runs(settings, &cluster).await?;
    refuse_old_audit_log(settings, &cluster)?;
    let store_id = *Uuid::new_v4().as_bytes();
    let first = RecoveredState::new_trio([raft_id(settings.node.id, &store_id)].into());
    prepare(settings, &cluster, store_id, &first)?;

    let words = format!(
        "{} is ready for a new trio; start the node with `tanist run`. Prepare the other two \
         nodes with `tanist node init`, without --new-trio",
        settings.node.data_dir.display()
    );
    print_prepared(settings, &cluster, words, output)
}

pub(super) fn print_prepared(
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
            render::answer::json::line("prepared", content)
        }
    };
    write!(StandardOutput, "{text}")?;
    Ok(ExitStatus::Yes)
}

/// Writes the data directory of an empty node of a trio, or of a single node.
pub(super) fn prepare_new(
    settings: &Settings,
    cluster: &ClusterId,
    store_id: [u8; 16],
) -> anyhow::Result<()> {
    let first = if settings.is_single_node() {
        RecoveredState::bootstrap(Members::voters([settings.node.id]))
    } else {
        RecoveredState::awaiting_admission()
    };
    prepare(settings, cluster, store_id, &first)
}

pub(super) fn prepare(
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
pub(super) async fn find_cluster_id(settings: &Settings) -> anyhow::Result<ClusterId> {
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

/// Fails if the data directory has an audit log but no Raft store. The old audit records would be
/// mistaken for new ones with the same numbers.
fn refuse_old_audit_log(settings: &Settings, cluster: &ClusterId) -> anyhow::Result<()> {
    let audit = node::audit_options(settings, cluster).dir;
    if audit.try_exists()? && !raft_dir(settings).try_exists()? {
        return Err(refused(format!(
            "{} has an earlier audit log: move it away, and run this command again",
            audit.display()
        )));
    }

    Ok(())
}

/// Fails if a running node refuses this one, for example because it watches another Kafka cluster.
async fn ask_peers(settings: &Settings, cluster: &ClusterId) -> anyhow::Result<()> {
    for peer in settings.other_peers() {
        let response = node::refusal_by_peer(settings, cluster, Admission::default(), peer).await;

        // Two problems are acceptable here. The check may fail, because the certificates can be
        // installed later. And the other node may not know this node's ID yet: it learns the ID
        // when it restarts.
        if let Ok(Some(refusal)) = response
            && !refusal.is_unknown_node()
        {
            return Err(refused(format!("cannot join {}: {refusal}", peer.id)));
        }
    }

    Ok(())
}

/// Fails if another node runs and is not empty. Two trios must never act on one Kafka cluster.
pub(super) async fn refuse_if_old_node_runs(
    settings: &Settings,
    cluster: &ClusterId,
) -> anyhow::Result<()> {
    // Pretend to be a member of a new trio. Only an empty node accepts such a member, so a node
    // with data refuses the handshake.
    let id = raft_id(settings.node.id, Uuid::new_v4().as_bytes());
    let stranger = RecoveredState::new_trio([id].into());

    for peer in settings.other_peers() {
        let refusal =
            node::refusal_by_peer(settings, cluster, stranger.admission(id), peer).await?;
        if let Some(refusal) = refusal {
            return Err(refused(format!(
                "{} still runs with its data, so nothing was changed ({refusal}). If two nodes \
                 have their data, start both, and run `tanist node init` for the third. Otherwise \
                 stop all nodes first",
                peer.id
            )));
        }
    }

    Ok(())
}

fn refused(message: String) -> anyhow::Error {
    CommandError {
        status: ExitStatus::No,
        message,
    }
    .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn audit_log_without_raft_store_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let cluster = ClusterId("the-cluster".into());
        let mut settings = Settings::example();
        settings.node.data_dir = folder.path().to_owned();
        settings.node.cluster = Some(cluster.clone());
        settings.peers.clear();
        refuse_old_audit_log(&settings, &cluster).unwrap();

        std::fs::create_dir(node::audit_options(&settings, &cluster).dir).unwrap();
        let error = init(&settings, OutputFormat::Table).await.unwrap_err();
        assert!(error.to_string().contains("earlier audit log"), "{error}");
        assert!(!raft_dir(&settings).exists());
    }
}
