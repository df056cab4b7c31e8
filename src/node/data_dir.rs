//! The data directory of a node, and temporary ones.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use anyhow::Context;

use crate::config::Settings;
use tanist_model::basics::ids::ClusterId;

/// The file in the data directory with the ID of the Kafka cluster that this node belongs to.
pub(crate) const CLUSTER_FILE: &str = "cluster-id";

/// Tanist is paused while the data directory contains this file.
pub(crate) const PAUSE_FILE: &str = "PAUSE";

pub(crate) fn raft_dir(settings: &Settings) -> PathBuf {
    settings.node.data_dir.join("raft")
}

/// A folder that is deleted after use.
pub(crate) struct TemporaryFolder(pub(crate) PathBuf);

impl TemporaryFolder {
    /// Creates a folder that only this user can read. Its name is short enough for sockets in it.
    pub(crate) fn create(prefix: &str) -> anyhow::Result<Self> {
        let (random, ..) = uuid::Uuid::new_v4().as_fields();
        let path = std::env::temp_dir().join(format!("{prefix}-{random:08x}"));
        DirBuilder::new()
            .mode(0o700)
            .create(&path)
            .with_context(|| format!("cannot create {}: check TMPDIR", path.display()))?;
        Ok(Self(path))
    }
}

impl Drop for TemporaryFolder {
    fn drop(&mut self) {
        // Ignore errors. The folder may never have been created, and otherwise the system deletes
        // temporary files later.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Returns the ID of the Kafka cluster that the data directory belongs to.
pub(crate) fn read_cluster_id(settings: &Settings) -> anyhow::Result<ClusterId> {
    let file = settings.node.data_dir.join(CLUSTER_FILE);
    let text = std::fs::read_to_string(&file).with_context(|| {
        format!(
            "cannot read {}: run `tanist node init` if this node is new or has lost its data",
            file.display()
        )
    })?;
    let stored = ClusterId(text.trim().to_owned());

    match &settings.node.cluster {
        Some(configured) if *configured != stored => anyhow::bail!(
            "{} belongs to Kafka cluster {stored}, but node.cluster is {configured}: correct \
             node.data_dir or node.cluster, or follow \"Kafka was recreated\" in \
             docs/guides/troubleshooting.md",
            settings.node.data_dir.display()
        ),
        Some(_) | None => Ok(stored),
    }
}
