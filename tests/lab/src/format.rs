//! Formats the log directories of a new cluster.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::LabError;
use crate::cluster::{JVM_OPTIONS, Node};
use crate::jars::Jars;
use crate::options::ClusterOptions;
use crate::settings::ProcessRoles;

/// Formats every node's log directories and returns the cluster ID.
///
/// Kafka's tool formats those of the first controller. The others are copies with their own node ID
/// and directory ID, because each run of the tool starts another JVM.
pub(crate) fn format_log_folders(
    jars: &Jars,
    nodes: &BTreeMap<i32, Node>,
    options: &ClusterOptions,
) -> Result<String, LabError> {
    let cluster_id = random_kafka_id();
    let Some((first_id, first)) = nodes.iter().find(|(_, node)| node.roles.is_controller()) else {
        return Err(LabError::Usage("a cluster needs a controller".to_owned()));
    };

    let properties = first.folder.join("node.properties");
    let output = Command::new("java")
        .args(JVM_OPTIONS)
        .args(jars.java_arguments())
        .args(["kafka.tools.StorageTool", "format", "-t", &cluster_id, "-c"])
        .arg(&properties)
        .stdin(Stdio::null())
        .output()
        .map_err(|source| LabError::ProgramMissing {
            program: "java",
            package: "openjdk-25-jre-headless",
            source,
        })?;

    if !output.status.success() {
        return Err(LabError::Command {
            command: format!("kafka.tools.StorageTool format of node {first_id}"),
            output: format!(
                "{}{}",
                String::from_utf8_lossy(&output.stdout),
                String::from_utf8_lossy(&output.stderr)
            ),
        });
    }

    let formatted = options.log_directories(&first.folder);
    for (id, node) in nodes.iter().filter(|(id, _)| *id != first_id) {
        for (from, to) in formatted.iter().zip(options.log_directories(&node.folder)) {
            copy_formatted(from, *first_id, &to, *id, node.roles)?;
        }
    }

    Ok(cluster_id)
}

fn copy_formatted(
    from: &Path,
    from_id: i32,
    to: &Path,
    to_id: i32,
    role: ProcessRoles,
) -> Result<(), LabError> {
    for entry in fs::read_dir(from).map_err(LabError::file("read", from))? {
        let path = entry.map_err(LabError::file("read", from))?.path();
        let Some(name) = path.file_name() else {
            continue;
        };

        if path.is_dir() {
            // Since 4.4, the metadata log of a controller begins with a snapshot of the cluster's
            // features (KIP-1170).
            if role.is_controller() {
                let to = to.join(name);
                fs::create_dir_all(&to).map_err(LabError::file("make", &to))?;
                copy_formatted(&path, from_id, &to, to_id, role)?;
            }
            continue;
        }

        if name != "meta.properties" {
            fs::copy(&path, to.join(name)).map_err(LabError::file("copy", &path))?;
            continue;
        }

        let text = fs::read_to_string(&path).map_err(LabError::file("read", &path))?;
        let lines = text.lines().map(|line| match line.split_once('=') {
            Some(("node.id", id)) if id == from_id.to_string() => format!("node.id={to_id}\n"),
            Some(("directory.id", _)) => format!("directory.id={}\n", random_kafka_id()),
            _ => format!("{line}\n"),
        });
        fs::write(to.join(name), lines.collect::<String>())
            .map_err(LabError::file("write", to.join(name)))?;
    }

    Ok(())
}

/// Returns a random ID in Kafka's format: 16 bytes in URL-safe base64 without padding.
///
/// It never begins with a dash, because `kafka-storage format -t` would take it for an option.
fn random_kafka_id() -> String {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let bits = uuid::Uuid::new_v4().as_u128();
    let digit = |n: u32| {
        // 22 digits of 6 bits are 132 bits. The last digit therefore holds only two bits,
        // left-aligned.
        let six = if n == 21 {
            bits << 4
        } else {
            bits >> (122 - 6 * n)
        } & 0x3f;
        usize::try_from(six)
            .ok()
            .and_then(|at| ALPHABET.get(at))
            .copied()
            .map_or('A', char::from)
    };

    let id: String = (0..22).map(digit).collect();
    id.strip_prefix('-')
        .map_or_else(|| id.clone(), |rest| format!("A{rest}"))
}
