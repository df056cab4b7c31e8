//! `tanist node setup`: writes the settings and certificates of a new trio, for three hosts or for
//! this machine.

use std::fs;
use std::io::Write;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};
use uuid::Uuid;

use super::init::{find_cluster_id, prepare_new};
use crate::command_language::arguments::SetupArguments;
use crate::command_language::exit::ExitStatus;
use crate::command_language::output::OutputFormat;
use crate::command_language::terminal::program;
use crate::config::{self, HostPort, Settings};
use crate::node::certificates::{AUTHORITY, AUTHORITY_KEY, issue};
use tanist_text::render;
use tanist_text::render::formatting::{join_and, shell_word};

const PEER_PORT: u16 = 7401;

/// The port of a node's web page is this much higher than the port on which it listens for the
/// other nodes.
const PAGE_PORT_OFFSET: u16 = 2;

/// The distance between the ports of two nodes on one machine.
const PORT_STEP: usize = 10;

/// Writes nothing before all three settings files are known to be valid.
pub(super) async fn run(
    arguments: &SetupArguments,
    output: OutputFormat,
    out: &mut impl Write,
) -> anyhow::Result<ExitStatus> {
    let folder = std::path::absolute(&arguments.folder)?;
    let is_used = fs::read_dir(&folder).is_ok_and(|mut entries| entries.next().is_some());
    ensure!(
        !is_used,
        "{} is not empty, so nothing was changed: name a new folder with --folder, or stop its \
         nodes and delete it",
        folder.display()
    );

    let is_local = arguments.hosts.is_empty();
    let peers = if is_local {
        free_local_addresses()?
    } else {
        addresses_of(&arguments.hosts)?
    };

    let mut files = Vec::new();
    let mut nodes = Vec::new();
    for (id, address) in (1..).zip(&peers) {
        let mut text = common_settings(id, &peers, arguments.bootstrap_server.as_deref());
        if is_local {
            text.push_str(&local_settings(id, address, &folder)?);
        } else {
            text.push_str(HOST_SETTINGS);
        }
        nodes.push(config::parse("", &text, []).map_err(|error| {
            let reasons = join_and(error.problems.iter().map(|problem| &problem.reason));
            anyhow!("correct --for or --bootstrap-server: {reasons}")
        })?);
        files.push((folder.join(format!("node-{id}.toml")), text));
    }

    let hosts: Vec<String> = peers.into_iter().map(|address| address.host).collect();
    let mut written: Vec<PathBuf> = issue(&hosts, &folder)?;
    for (file, text) in files {
        fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
        written.push(file);
    }

    let (status, words) = if is_local {
        let prepared = prepare_data_directories(&nodes).await;
        let status = prepared
            .as_ref()
            .map_or_else(ExitStatus::of_error, |()| ExitStatus::Yes);
        (
            status,
            local_result(arguments, prepared) + &local_steps(arguments, &folder, &nodes),
        )
    } else {
        (ExitStatus::Yes, host_steps(arguments))
    };
    match output {
        OutputFormat::Table => write!(out, "{words}")?,
        OutputFormat::Json => {
            let files: Vec<_> = written.iter().map(|file| file.to_string_lossy()).collect();
            let content = serde_json::json!({ "files": files, "words": words });
            write!(out, "{}", render::answer::json::line("trio_files", content))?;
        }
    }
    Ok(status)
}

fn addresses_of(hosts: &[String]) -> anyhow::Result<Vec<HostPort>> {
    ensure!(
        hosts.len() == 3,
        "name three machines, for example --for tanist-1,tanist-2,tanist-3"
    );
    Ok(hosts
        .iter()
        .map(|host| HostPort::new(host, PEER_PORT))
        .collect())
}

fn free_local_addresses() -> anyhow::Result<Vec<HostPort>> {
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    let addresses: Vec<HostPort> = (PEER_PORT..8000)
        .step_by(PORT_STEP)
        .filter(|port| is_free(*port) && is_free(port + PAGE_PORT_OFFSET))
        .take(3)
        .map(|port| HostPort::new("127.0.0.1", port))
        .collect();

    ensure!(
        addresses.len() == 3,
        "found too few free ports from {PEER_PORT} to 8000: stop the programs that use them"
    );
    Ok(addresses)
}

fn common_settings(id: u16, peers: &[HostPort], brokers: Option<&str>) -> String {
    let mut text = format!(
        "# `tanist config print` explains these settings and all others.\n\
         node.id = {id}\n\
         peers = [\n"
    );
    for (id, address) in (1..).zip(peers) {
        let address = toml_string(&address.to_string());
        text.push_str(&format!("    {{ id = {id}, address = {address} }},\n"));
    }
    text.push_str("]\nact.mode = \"observe\"\n");

    match brokers {
        Some(brokers) => {
            text.push_str(&format!(
                "kafka.bootstrap.servers = {}\n",
                toml_string(brokers)
            ));
        }
        // No broker listens on port 1. At 9092, the nodes could meet a cluster by accident.
        None => text.push_str(
            "kafka.bootstrap.servers = \"127.0.0.1:1\" # This trio has no Kafka.\n\
             node.cluster = \"no-kafka\"\n",
        ),
    }
    text
}

/// The paths of the Debian package.
const HOST_SETTINGS: &str = r#"node.data_dir = "/var/lib/tanist"
node.tls.cert = "/etc/tanist/node.crt"
node.tls.key = "/etc/tanist/node.key"
node.tls.ca = "/etc/tanist/ca.crt"
"#;

/// Keeps all files in `folder`, and the web page on the loopback interface.
fn local_settings(id: u16, address: &HostPort, folder: &Path) -> anyhow::Result<String> {
    let socket = format!("node-{id}.sock");
    ensure!(
        SocketAddr::from_pathname(folder.join(&socket)).is_ok(),
        "the path {} is too long for a socket: name a shorter one with --folder",
        folder.display()
    );

    let page = HostPort::new(&address.host, address.port + PAGE_PORT_OFFSET);
    let mut text = format!("http.listen = \"{page}\"\n");
    for (setting, name) in [
        ("api.socket", socket),
        ("node.data_dir", format!("node-{id}")),
        ("node.tls.cert", format!("node-{id}.crt")),
        ("node.tls.key", format!("node-{id}.key")),
        ("node.tls.ca", AUTHORITY.to_owned()),
    ] {
        let path = toml_string(&folder.join(name).to_string_lossy());
        text.push_str(&format!("{setting} = {path}\n"));
    }
    Ok(text)
}

fn toml_string(text: &str) -> String {
    toml::Value::from(text).to_string()
}

/// Does what `tanist node init` does.
async fn prepare_data_directories(nodes: &[Settings]) -> anyhow::Result<()> {
    for settings in nodes {
        let cluster = find_cluster_id(settings).await?;
        prepare_new(settings, &cluster, *Uuid::new_v4().as_bytes())?;
    }
    Ok(())
}

/// Returns the closing message for a trio on this machine. If the data directories could not be
/// prepared, the settings files are kept, because people may only have to add credentials to them.
fn local_result(arguments: &SetupArguments, prepared: anyhow::Result<()>) -> String {
    let folder = shell_word(&arguments.folder.to_string_lossy());
    if let Err(error) = prepared {
        return format!(
            "The nodes are not ready: {error:#}.\n\
             If the address was wrong, delete {folder}, and run this command again.\n\
             If Kafka requires authentication, add the lines of `tanist config import` to each file. \
             Then:\n  \
             for n in 1 2 3; do {} node init --if-needed --config {folder}/node-$n.toml; done\n",
            program()
        );
    }

    let kafka = match arguments.bootstrap_server {
        Some(_) => "They only observe Kafka, and change nothing.",
        None => "They have no Kafka, and will say so. For yours, add --bootstrap-server HOST:PORT.",
    };
    format!("Three nodes for this machine are ready in {folder}.\n{kafka}\n")
}

fn local_steps(arguments: &SetupArguments, absolute: &Path, nodes: &[Settings]) -> String {
    let program = program();
    let folder = shell_word(&arguments.folder.to_string_lossy());
    let first = shell_word(&absolute.join("node-1.toml").to_string_lossy());
    let pages = nodes
        .iter()
        .map(|node| format!("http://{}", node.http.listen));
    let pages = join_and(pages);

    format!(
        "\n\
         Start them:\n  \
         for n in 1 2 3; do {program} run --config {folder}/node-$n.toml >{folder}/node-$n.log \
         2>&1 & done\n\
         After a few seconds, ask the first one:\n  \
         export TANIST_CONFIG={first}\n  \
         {program} status\n\
         Their web pages are {pages}.\n\
         To stop them, if the shell has no other jobs:\n  \
         kill %1 %2 %3\n"
    )
}

fn host_steps(arguments: &SetupArguments) -> String {
    let folder = shell_word(&arguments.folder.to_string_lossy());
    let mut text = format!(
        "The settings and certificates of three nodes are in {folder}. The nodes only observe.\n\
         Keep {AUTHORITY_KEY} safe, and off the nodes: it creates and renews their certificates.\n\
         If Kafka requires authentication, `tanist config import client.properties` prints the lines to \
         add.\n\
         \n\
         Copy the files:\n"
    );
    for (id, host) in (1..).zip(&arguments.hosts) {
        text.push_str(&format!(
            "  scp {folder}/node-{id}.* {folder}/{AUTHORITY} {host}:\n"
        ));
    }

    text.push_str("On each machine, install Tanist's Debian package, and run:\n");
    for (from, to) in [
        ("node-?.toml", "tanist.toml"),
        ("node-?.crt", "node.crt"),
        ("node-?.key", "node.key"),
        (AUTHORITY, AUTHORITY),
    ] {
        text.push_str(&format!(
            "  sudo install -g tanist -m 640 {from} /etc/tanist/{to} && rm {from}\n"
        ));
    }
    text.push_str("  sudo -u tanist tanist node init --config /etc/tanist/tanist.toml\n");
    text.push_str("  sudo systemctl enable --now tanist\n  sudo tanist status\n");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn set_up(hosts: &str, folder: &Path) -> anyhow::Result<ExitStatus> {
        let arguments = SetupArguments {
            hosts: hosts.split(',').map(str::to_owned).collect(),
            bootstrap_server: Some("kafka-1:9092,kafka-2:9092".to_owned()),
            folder: folder.to_owned(),
        };
        run(&arguments, OutputFormat::Table, &mut Vec::new()).await
    }

    #[tokio::test]
    async fn three_hosts_get_valid_files_only_once() {
        let folder = tempfile::tempdir().unwrap();
        set_up("a,b,c", folder.path()).await.unwrap();
        let error = set_up("x,y,z", folder.path()).await.unwrap_err();
        assert!(error.to_string().contains("is not empty"), "{error}");

        let second = config::load(&folder.path().join("node-2.toml"), []).unwrap();
        let others: Vec<_> = second
            .other_peers()
            .map(|peer| peer.address.to_string())
            .collect();
        assert_eq!(others, ["a:7401", "c:7401"]);
        assert!(folder.path().join("node-2.key").exists());
    }

    #[tokio::test]
    async fn wrong_hosts_leave_no_files() {
        let folder = tempfile::tempdir().unwrap();
        for hosts in ["a,b", "a,a,b", "a,b,c\"d", "a:1,b:1,c:1"] {
            set_up(hosts, folder.path()).await.unwrap_err();
        }
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
