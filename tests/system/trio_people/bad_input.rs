//! Mistakes during the set-up: each must give one clear message and the right exit status, and
//! change nothing.

use std::fs;
use std::path::Path;

use prost::Message as _;
use redb::ReadableTable as _;
use sha2::{Digest as _, Sha256};
use tanist_consensus::wire::StoredIdentity;
use tanist_lab::trio::Trio;

use crate::test_trio::options;
use crate::testbed::{PATIENCE, with_testbed};

/// Runs a command that must fail with this exit status. Its output must contain all `words`.
async fn fails(trio: &Trio, id: u8, command: &[&str], status: i32, words: &[&str]) {
    let output = tokio::time::timeout(PATIENCE, trio.run_command(id, command))
        .await
        .unwrap()
        .unwrap();
    let text = format!("{}{}", output.stdout, output.stderr);
    println!(
        "{command:?} exits with {}: {}",
        output.exit_code,
        text.trim()
    );

    assert_eq!(output.exit_code, status, "{command:?}: {text}");
    for word in words {
        assert!(
            text.contains(word),
            "{command:?} does not mention {word:?}: {text}"
        );
    }

    assert!(
        !text.contains("panicked") && !text.contains("RUST_BACKTRACE"),
        "{text}"
    );

    // Log lines may come first, but the error itself must be one line.
    assert_eq!(
        output
            .stderr
            .lines()
            .filter(|line| line.starts_with("tanist: "))
            .count(),
        1,
        "{}",
        output.stderr
    );
}

/// Replaces the first occurrence of a text in the settings.
fn edit(config: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(config).unwrap();
    assert!(text.contains(from), "{from:?} is missing in {text}");
    fs::write(config, text.replacen(from, to, 1)).unwrap();
}

/// The format of the data directory that this version writes.
const CURRENT_FORMAT: u32 = 1;

/// Changes the format version in a node's data directory.
fn set_format_version(data_dir: &Path, format: u32) {
    let key = "identity";
    let state: redb::TableDefinition<'_, &str, &[u8]> = redb::TableDefinition::new("state");
    let database = redb::Database::open(data_dir.join("raft/raft.redb")).unwrap();
    let transaction = database.begin_write().unwrap();
    {
        let mut rows = transaction.open_table(state).unwrap();
        let stored = rows.get(key).unwrap().unwrap().value().to_vec();
        // A stored value ends with eight bytes of a digest. It covers the length of the key, the
        // key and the value.
        let mut identity = StoredIdentity::decode(&stored[..stored.len() - 8]).unwrap();
        identity.format_version = format;
        let bytes = identity.encode_to_vec();
        let length = u64::try_from(key.len()).unwrap().to_be_bytes();
        let digest = Sha256::new()
            .chain_update(length)
            .chain_update(key)
            .chain_update(&bytes)
            .finalize();

        rows.insert(key, [&bytes[..], &digest[..8]].concat().as_slice())
            .unwrap();
    }

    transaction.commit().unwrap();
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn setup_mistakes_give_one_clear_message() {
    with_testbed(async |testbed| {
        let folder = tempfile::tempdir().unwrap();
        let trio = Trio::prepare(&testbed.cluster, folder.path(), options("auto")).unwrap();
        let config = trio.config(1).unwrap();
        let good = fs::read_to_string(config).unwrap();
        fails(&trio, 1, &["run"], 2, &["node init"]).await;

        edit(config, "failback_after", "failback_aftr");
        let file = config.display().to_string();
        fails(
            &trio,
            1,
            &["run"],
            2,
            &[&file, "failback_aftr", "failback_after"],
        )
        .await;

        fails(&trio, 1, &["config", "check", &file], 2, &["failback_aftr"]).await;
        fs::write(config, &good).unwrap();
        edit(config, "mode = \"auto\"", "mode = \"always\"");
        fails(
            &trio,
            1,
            &["config", "check", &file],
            2,
            &["act.mode", "always", "observe"],
        )
        .await;

        fs::write(config, &good).unwrap();

        // This port has just been closed, so it refuses connections.
        let closed_port = std::net::TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap();
        let servers = good
            .lines()
            .find(|line| line.starts_with("kafka.bootstrap.servers"))
            .unwrap();

        edit(
            config,
            servers,
            &format!("kafka.bootstrap.servers = \"{closed_port}\""),
        );
        fails(&trio, 1, &["node", "init"], 3, &["bootstrap.servers"]).await;
        assert!(
            !trio.data_dir(1).unwrap().exists(),
            "a failed init must not leave a data directory"
        );

        fs::write(config, &good).unwrap();

        assert_eq!(
            trio.run_command(1, &["node", "init"])
                .await
                .unwrap()
                .exit_code,
            0
        );
        fails(&trio, 1, &["node", "init"], 2, &["not empty"]).await;
        edit(
            config,
            "node.id = 1\n",
            "node.id = 1\nnode.cluster = \"AAAAAAAAAAAAAAAAAAAAAA\"\n",
        );

        fails(
            &trio,
            1,
            &["run"],
            2,
            &[
                testbed.cluster.cluster_id(),
                "AAAAAAAAAAAAAAAAAAAAAA",
                "node.cluster",
            ],
        )
        .await;

        fs::write(config, &good).unwrap();

        let first = trio.data_dir(1).unwrap().display().to_string();
        let second = trio.data_dir(2).unwrap().display().to_string();
        let second_config = trio.config(2).unwrap();
        let good_second = fs::read_to_string(second_config).unwrap();
        edit(second_config, &second, &first);
        fails(&trio, 2, &["run"], 2, &["belongs to node", "node.data_dir"]).await;
        fs::write(second_config, good_second).unwrap();

        set_format_version(&trio.data_dir(1).unwrap(), CURRENT_FORMAT + 1);
        fails(&trio, 1, &["run"], 2, &[&first, "has format 2", "reads 1"]).await;
        set_format_version(&trio.data_dir(1).unwrap(), CURRENT_FORMAT);

        let listen = good
            .lines()
            .find_map(|line| line.strip_prefix("node.listen = "))
            .unwrap();
        let other_listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = other_listener.local_addr().unwrap().to_string();
        edit(
            config,
            &format!("node.listen = {listen}"),
            &format!("node.listen = {address:?}"),
        );

        fails(&trio, 1, &["run"], 2, &[&address, "in use"]).await;
        fs::write(config, &good).unwrap();
        fails(&trio, 1, &["status"], 3, &["sock"]).await;
    });
}
