//! `tanist node recover` and `tanist node restore`: begin a new trio from one node or a backup.
//!
//! This node becomes the only voter of a trio with a new identity, which refuses all old data
//! directories. The other two nodes join it as empty nodes. A single node is restored in the same
//! way, but stays alone.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use nix::unistd::Uid;
use uuid::Uuid;

use super::backup::{self, copy_records};
use super::init::{find_cluster_id, prepare, print_prepared, refuse_if_old_node_runs};
use super::input_file::InputFile;
use crate::adapters::consensus::CHECKPOINT_NOTE;
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::OutputFormat;
use crate::command_language::respondent::request_id;
use crate::config::Settings;
use crate::node::audit_options;
use crate::node::data_dir::{CLUSTER_FILE, raft_dir, read_cluster_id};
use crate::server::socket::recorded_name;
use tanist_consensus::wire::EntryKind;
use tanist_consensus::{
    HardState, LogPosition, Members, RecoveredState, SnapshotData, TrioId, raft_id,
};
use tanist_controller::state::{State, UnappliedEntry, decode_state};
use tanist_model::audit::change::ChangeRecord;
use tanist_model::audit::record::{AuditRecord, Body, OLDEST_RECORD_VERSION};
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{Actor, ClusterId, IncidentId, Person};
use tanist_model::basics::input::Reason;
use tanist_model::basics::risk::Risk;
use tanist_model::change::plan::{ChangePlan, ChangePreview, ChangeStep};
use tanist_model::change::request::ChangeRequest;
use tanist_model::settings::people::grants_beyond;
use tanist_platform::clock;
use tanist_store::audit::AuditStore;
use tanist_store::redb_log::{RaftStore, StoreOwner};

/// Prepares the first node of a new trio from a backup, or without one from the node's own data.
pub(super) async fn run(
    settings: &Settings,
    from: Option<PathBuf>,
    if_needed: bool,
    output: OutputFormat,
) -> anyhow::Result<ExitStatus> {
    ensure!(
        from.is_some() || !settings.is_single_node(),
        "a single node needs no recovery: start it, or restore a backup with `tanist node \
         restore`. To recover a trio, list its three nodes in peers"
    );
    if if_needed && is_alone_in_new_trio(settings)? {
        let words = "this node has begun a new trio already, so nothing was changed".to_owned();
        return print_prepared(settings, &read_cluster_id(settings)?, words, output);
    }

    let cluster = match from {
        Some(file) => restore(settings, &file).await?,
        None => continue_alone(settings).await?,
    };

    let others = if settings.is_single_node() {
        ""
    } else {
        " Then start the other two with empty data directories, after `tanist node init`. Do not \
         repeat this command there."
    };
    let words = format!(
        "{} is ready: start this node with `tanist run`.{others}\n\
         Tanist is paused. All tokens are revoked, and so are the roles that granted more than \
         api.roles. Give them again with `tanist people`, and then run `tanist resume`",
        settings.node.data_dir.display()
    );
    print_prepared(settings, &cluster, words, output)
}

/// Returns whether this node has begun a trio that no other node has joined yet.
///
/// This is read from the members in the Raft log. A marker file would still exist after the other
/// nodes have joined, and would wrongly skip the recovery after the next loss.
fn is_alone_in_new_trio(settings: &Settings) -> anyhow::Result<bool> {
    // A restore writes the cluster file last, so no restore has finished if that file is missing.
    if !settings.node.data_dir.join(CLUSTER_FILE).try_exists()? {
        return Ok(false);
    }

    let owner = StoreOwner {
        cluster: read_cluster_id(settings)?,
        node: settings.node.id,
    };
    let store = RaftStore::open(&raft_dir(settings), &owner)?;
    let log = store.recover(u64::MAX)?;

    let alone = Members::voters([raft_id(settings.node.id, &store.store_id())]);
    let have_members_changed = log
        .entries
        .iter()
        .any(|entry| entry.kind == EntryKind::Members);
    Ok(log.snapshot.members == alone && !have_members_changed)
}

/// Replaces the Raft store of the surviving node, and keeps the old one beside it.
async fn continue_alone(settings: &Settings) -> anyhow::Result<ClusterId> {
    let cluster = read_cluster_id(settings)?;
    let owner = StoreOwner {
        cluster: cluster.clone(),
        node: settings.node.id,
    };

    // While the store is open, this node cannot run.
    let dir = raft_dir(settings);
    let store = RaftStore::open(&dir, &owner)?;
    // Load all Raft entries, including those before the snapshot. The audit log may still lack some
    // of their records. The next start adds those records from the entries and the checkpoint, so
    // the new store needs both.
    let log = store.recover(u64::MAX)?;
    log.check()?;
    ensure!(
        !log.snapshot.members.voters.is_empty(),
        "this node is empty: run the command on the node that still has its data"
    );
    refuse_if_old_node_runs(settings, &cluster).await?;

    let store_id = *Uuid::new_v4().as_bytes();
    let body = Body::TrioRecovered {
        by: person(),
        backup: None,
    };
    let first = with_record(settings, log, store_id, body)?;

    let now_ms = clock::wall_ms();
    let new = dir.with_extension(format!("new-{now_ms}"));
    let old = dir.with_extension(format!("before-recovery-{now_ms}"));
    RaftStore::init(&new, &owner, store_id, &first)?;
    if let Some(checkpoint) = store.note(CHECKPOINT_NOTE)? {
        RaftStore::open(&new, &owner)?.put_note(CHECKPOINT_NOTE, &checkpoint)?;
    }

    for (from, to) in [(&dir, &old), (&new, &dir)] {
        fs::rename(from, to)
            .with_context(|| format!("cannot rename {} to {}", from.display(), to.display()))?;
    }

    File::open(&settings.node.data_dir)?.sync_all()?;
    Ok(cluster)
}

/// Fills an empty data directory. Writes nothing before all checks have passed.
async fn restore(settings: &Settings, path: &Path) -> anyhow::Result<ClusterId> {
    // A backup from a pipe is copied to a file first. Prefer the data directory for that file,
    // because a container may have no other writable folder.
    let mut file = if settings.node.data_dir.is_dir() {
        InputFile::open(path, &settings.node.data_dir)?
    } else {
        InputFile::open(path, &std::env::temp_dir())?
    };
    let backup::Backup {
        cluster,
        state,
        digest,
    } = backup::check(&mut file)
        .with_context(|| format!("cannot restore {}: use another backup", path.display()))?;
    let watched = find_cluster_id(settings).await?;
    ensure!(
        cluster == watched,
        "the backup belongs to Kafka cluster {cluster}, not to {watched}: use another backup"
    );

    // The state of a trio can contain a mode in which Tanist acts, and a single node must not act.
    ensure!(
        !settings.is_single_node() || state.member_stores.is_empty(),
        "the backup belongs to a trio, so nothing was changed: list three nodes in peers"
    );

    let audit = audit_options(settings, &cluster);
    for dir in [&raft_dir(settings), &audit.dir] {
        ensure!(
            !dir.try_exists()?,
            "{} is not empty, so nothing was changed: stop the node, and move its data away",
            settings.node.data_dir.display()
        );
    }
    refuse_if_old_node_runs(settings, &cluster).await?;

    let (audit, _) = AuditStore::open(audit, ChainHead::GENESIS).await?;
    let term = copy_records(backup::record_lines(&mut file)?, state.head, &audit)
        .await
        .with_context(|| {
            format!(
                "the restore is incomplete: empty {}, and try again",
                settings.node.data_dir.display()
            )
        })?;
    audit.checkpoint().await?;
    audit.close().await?;

    let index = state.applied;
    let log = RecoveredState {
        hard_state: HardState {
            term,
            vote: None,
            commit: index,
        },
        snapshot: SnapshotData {
            index,
            term,
            state: state.encode_snapshot()?.into(),
            ..SnapshotData::default()
        },
        compacted_to: LogPosition { index, term },
        entries: Vec::new(),
    };

    let store_id = *Uuid::new_v4().as_bytes();
    let body = Body::TrioRecovered {
        by: person(),
        backup: Some(digest),
    };
    let first = with_record(settings, log, store_id, body)?;
    prepare(settings, &cluster, store_id, &first)?;
    Ok(cluster)
}

/// Returns the log of the new trio. It ends with the record of the recovery, and with the records
/// that revoke tokens and roles.
fn with_record(
    settings: &Settings,
    log: RecoveredState,
    store_id: [u8; 16],
    body: Body,
) -> anyhow::Result<RecoveredState> {
    let state = replay(&log)?;
    let revoked = grants_beyond(&settings.api.roles, &state.settings);
    let revocations = revoked.into_iter().map(|name| revocation(name, &state));

    let mut records = Vec::new();
    let indexes = state.head.next_index().0..;
    for (index, body) in indexes.zip(std::iter::once(body).chain(revocations)) {
        let record = AuditRecord {
            // The other two nodes may not read a newer format yet.
            version: state.record_version.max(OLDEST_RECORD_VERSION),
            at: state.last_record_at,
            wall_ms: clock::wall_ms(),
            written_by: settings.node.id,
            term: log.hard_state.term,
            policy: state.policy.unwrap_or_else(|| settings.policy.digest()),
            incident: matches!(body, Body::Change(_)).then_some(IncidentId(index)),
            login: None,
            body,
        };
        records.push(to_canonical_bytes(&record.without_newer_fields()?)?.into());
    }

    let first = if settings.is_single_node() {
        let mut alone = log.into_new_trio(settings.node.id, records);
        alone.snapshot.trio = TrioId::default();
        alone
    } else {
        log.into_new_trio(raft_id(settings.node.id, &store_id), records)
    };
    first.check()?;
    Ok(first)
}

/// Returns the record of a change that resets the setting `name`.
fn revocation(name: &str, state: &State) -> Body {
    let reason = Reason::from_sentence("a restore or recovery can bring back revoked access");
    let plan = ChangePlan {
        request: ChangeRequest::TanistSetting {
            name: name.to_owned(),
            value: None,
            reason: reason.clone(),
        },
        risk: Risk::None,
        steps: vec![ChangeStep::ChangeTanist {
            name: name.to_owned(),
            from: state.settings.get(name).map(|old| old.value.clone()),
            to: None,
        }],
        finally: None,
        preview: ChangePreview::default(),
        warnings: Vec::new(),
    };

    Body::Change(ChangeRecord::Requested {
        plan: Arc::new(plan),
        approvals_needed: 0,
        expires_at: state.last_record_at,
        by: Actor::Tanist,
        request: request_id(),
        replaces: None,
        by_assistant: false,
        reason,
    })
}

/// Returns the state after all entries of a log.
fn replay(log: &RecoveredState) -> anyhow::Result<State> {
    let mut state = if log.snapshot.state.is_empty() {
        State::default()
    } else {
        decode_state(&log.snapshot.state)?
    };

    for entry in &log.entries {
        if entry.index > log.snapshot.index && entry.kind == EntryKind::Record {
            match state.apply(entry.index, &entry.bytes) {
                // A running node also skips the chunks of a record that a trio leader has not
                // finished.
                Ok(_) | Err(UnappliedEntry::UnexpectedChunk(..)) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    Ok(state)
}

/// Returns the name of this process's effective Unix user. It does not use variables such as
/// `SUDO_USER`, because anybody can set them.
fn person() -> Person {
    recorded_name(Uid::effective())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_consensus::{LogEntry, NotAdmitted};
    use tanist_model::basics::ids::{NodeId, RaftIndex, Term};

    #[tokio::test]
    async fn recovery_keeps_old_entries_and_the_checkpoint() {
        let folder = tempfile::tempdir().unwrap();
        let mut settings = Settings::example();
        settings.node.data_dir = folder.path().to_owned();
        settings.peers.clear();
        let owner = StoreOwner {
            cluster: ClusterId("the-cluster".into()),
            node: settings.node.id,
        };
        let open = || RaftStore::open(&raft_dir(&settings), &owner).unwrap();

        let mut old = RecoveredState::new_trio([1, 2, 3].map(NodeId).into());
        old.entries.push(LogEntry {
            index: RaftIndex(2),
            term: Term(1),
            kind: EntryKind::Record,
            bytes: "not in the audit log".into(),
        });
        old.snapshot.index = RaftIndex(2);
        old.hard_state.commit = RaftIndex(2);
        prepare(&settings, &owner.cluster, [7; 16], &old).unwrap();
        open().put_note(CHECKPOINT_NOTE, b"kept").unwrap();

        continue_alone(&settings).await.unwrap();

        let new = open();
        assert_ne!(new.store_id(), [7; 16]);
        assert_eq!(new.recover(u64::MAX).unwrap().entries[0], old.entries[0]);
        assert_eq!(new.note(CHECKPOINT_NOTE).unwrap().unwrap(), "kept");
    }

    #[tokio::test]
    async fn copy_that_ends_before_the_head_fails() {
        let folder = tempfile::tempdir().unwrap();
        let mut settings = Settings::example();
        settings.node.data_dir = folder.path().to_owned();
        let options = audit_options(&settings, &ClusterId("the-cluster".into()));
        let (audit, _) = AuditStore::open(options, ChainHead::GENESIS).await.unwrap();

        let head = ChainHead::GENESIS.extend(b"{}");
        let error = copy_records(std::iter::empty(), head, &audit)
            .await
            .unwrap_err();
        assert!(error.to_string().contains("lacks record 1"), "{error}");
    }

    #[test]
    fn restored_single_node_stays_a_single_node() {
        let mut settings = Settings::example();
        settings.peers.clear();
        let old = RecoveredState::bootstrap(Members::voters([settings.node.id]));
        let body = Body::TrioRecovered {
            by: person(),
            backup: Some(tanist_model::basics::chain::sha256(b"backup")),
        };
        let new = with_record(&settings, old.clone(), [7; 16], body).unwrap();

        assert_eq!(new.snapshot.members, old.snapshot.members);
        assert_eq!(new.snapshot.trio, old.snapshot.trio);
        assert!(replay(&new).unwrap().operator_pause.is_some());
    }

    #[test]
    fn recovery_revokes_tokens_and_higher_roles() {
        let mut settings = Settings::example();
        settings.api.roles = ["demoted", "promoted"]
            .map(|name| (Person(name.into()), "operator".parse().unwrap()))
            .into();

        let mut state = State::default();
        for (name, value) in [
            ("act.mode", "auto"),
            ("api.accounts.promoted", "sha256:01"),
            ("api.roles.demoted", "reader"),
            ("api.roles.excluded", "none"),
            ("api.roles.new", "reader"),
            ("api.roles.promoted", "admin"),
            ("api.tokens.promoted", "sha256:02"),
        ] {
            let setting = serde_json::json!({
                "value": value, "change": 1, "by": "root", "reason": null, "wall_ms": 0,
            });
            let setting = serde_json::from_value(setting).unwrap();
            state.settings.insert(name.to_owned(), setting);
        }

        let mut old = RecoveredState::new_trio([1, 2, 3].map(NodeId).into());
        old.snapshot.state = state.encode_snapshot().unwrap().into();
        let body = Body::TrioRecovered {
            by: person(),
            backup: None,
        };
        let new = with_record(&settings, old, [7; 16], body).unwrap();

        let kept = [
            "act.mode",
            "api.accounts.promoted",
            "api.roles.demoted",
            "api.roles.excluded",
        ];
        assert!(replay(&new).unwrap().settings.keys().eq(kept));
        assert_eq!(new.hard_state.commit, RaftIndex(5));
    }

    #[test]
    fn recovery_pauses_and_shuts_out_the_old_trio() {
        let mut old = RecoveredState::new_trio([1, 2, 3].map(NodeId).into());
        old.entries.push(LogEntry {
            index: RaftIndex(2),
            term: Term(1),
            kind: EntryKind::Members,
            bytes: vec![0x12, 2, 16, 3].into(),
        });
        let body = Body::TrioRecovered {
            by: person(),
            backup: None,
        };
        let new = with_record(&Settings::example(), old.clone(), [7; 16], body).unwrap();

        assert!(replay(&new).unwrap().operator_pause.is_some());
        assert_eq!(new.hard_state.commit, RaftIndex(3));
        assert_eq!(new.entries[0].kind, EntryKind::Record);
        let returning = old.admission(NodeId(2)).own;
        assert_eq!(
            new.admission(NodeId(1)).check(returning),
            Err(NotAdmitted::OtherTrio)
        );
    }
}
