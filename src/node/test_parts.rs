//! Records, stores and Raft logs for the tests of the audit log.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::sync::mpsc;

use super::certificates::{self, AUTHORITY};
use super::services::history::new_record;
use crate::adapters::consensus::{self, ConsensusOptions, StartedConsensus};
use crate::adapters::peers::tls::certificate_name;
use crate::adapters::peers::{LinkEvent, LinkOptions, PeerIdentity, PeerLinks, TlsFiles};
use tanist_consensus::{Admission, Members, PeerOptions, RecoveredState};
use tanist_model::audit::record::{AuditRecord, Body, RECORD_VERSION};
use tanist_model::basics::canonical_json::to_canonical_bytes;
use tanist_model::basics::chain::ChainHead;
use tanist_model::basics::ids::{ClusterId, Digest, NodeId, Term};
use tanist_model::basics::time::LogTime;
use tanist_store::audit::{AuditOptions, AuditStore, Identity, NewRecord, OpenedStore};
use tanist_store::redb_log::{RaftStore, StoreOwner};

pub(super) type Links = (PeerLinks, mpsc::Receiver<LinkEvent>);

pub(super) fn cluster() -> ClusterId {
    ClusterId("cluster-1".to_owned())
}

pub(super) fn record(wall_ms: u64, body: Body) -> AuditRecord {
    let at = LogTime(wall_ms);
    let written_by = NodeId(1);
    let term = Term(1);
    let policy = Digest([3; 32]);
    AuditRecord {
        version: RECORD_VERSION,
        at,
        wall_ms,
        written_by,
        term,
        policy,
        incident: None,
        login: None,
        body,
    }
}

/// Returns the records as a history that begins with the first one.
pub(super) fn chained(records: &[AuditRecord]) -> Vec<NewRecord> {
    let mut head = ChainHead::GENESIS;
    let append = |record| {
        let bytes = to_canonical_bytes(record).unwrap();
        head = head.extend(&bytes);
        new_record(head, bytes, record)
    };
    records.iter().map(append).collect()
}

pub(super) fn audit_options(dir: &Path, node: u64) -> AuditOptions {
    let identity = Identity {
        node: NodeId(node),
        cluster: cluster(),
    };
    AuditOptions {
        dir: dir.to_owned(),
        identity,
        respond_within: Duration::from_secs(60),
    }
}

/// Opens the audit log in the data directory `dir`.
pub(super) async fn store(dir: &Path, node: u64, expected: ChainHead) -> (AuditStore, OpenedStore) {
    AuditStore::open(audit_options(&dir.join("audit"), node), expected)
        .await
        .unwrap()
}

fn store_id(node: u64) -> [u8; 16] {
    [u8::try_from(node).unwrap(); 16]
}

pub(super) async fn links(node: u64, peers: BTreeMap<NodeId, String>) -> Links {
    // All tests share one authority.
    static FOLDER: LazyLock<tempfile::TempDir> = LazyLock::new(|| {
        let folder = tempfile::tempdir().unwrap();
        let hosts = ["localhost"; 3].map(str::to_owned);
        certificates::issue(&hosts, folder.path()).unwrap();
        folder
    });
    let node = NodeId(node);
    let file = |kind: &str| {
        FOLDER
            .path()
            .join(format!("{}.{kind}", certificate_name(node)))
    };

    let tls = TlsFiles {
        ca: FOLDER.path().join(AUTHORITY),
        certificate: file("crt"),
        key: file("key"),
    };
    let identity = PeerIdentity {
        cluster: cluster(),
        node,
        config_fingerprint: [0; 32],
    };

    let listen = ([127, 0, 0, 1], 0).into();
    let options = LinkOptions {
        identity,
        listen,
        peers,
        tls,
        admission: Admission::default(),
    };
    let (events, inbound) = mpsc::channel(64);
    (PeerLinks::start(options, events).await.unwrap(), inbound)
}

/// Starts the Raft log of a node in a new group of the nodes 1 to `last_node`.
pub(super) fn start_consensus(
    dir: &Path,
    node: u64,
    last_node: u64,
    links: Links,
) -> StartedConsensus {
    let first = RecoveredState::bootstrap(Members::voters((1..=last_node).map(NodeId)));
    start_consensus_from(&first, dir, node, last_node, links)
}

pub(super) fn start_consensus_from(
    first: &RecoveredState,
    dir: &Path,
    node: u64,
    last_node: u64,
    (links, inbound): Links,
) -> StartedConsensus {
    let owner = StoreOwner {
        cluster: cluster(),
        node: NodeId(node),
    };
    let raft = dir.join("raft");
    RaftStore::init(&raft, &owner, store_id(node), first).unwrap();

    let peer = PeerOptions::new(NodeId(node), node);
    let options = ConsensusOptions {
        peer,
        recover_bytes_max: 1 << 20,
        configured_members: (1..=last_node).map(NodeId).collect(),
    };
    consensus::start(
        options,
        RaftStore::open(&raft, &owner).unwrap(),
        Some(links),
        inbound,
    )
    .unwrap()
}
