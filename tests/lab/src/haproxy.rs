//! One haproxy in front of all client listeners, as a load balancer or a sidecar would be.
//!
//! Unlike the lab's own proxies, it accepts a connection before it knows whether the broker does.
//! It forwards to those proxies, so all faults still work. Behind it, `client-cut` looks like a
//! proxy that has an old address of its broker.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crate::links::Links;
use crate::process::{HIGH_PRIORITY, Process, ProcessSpawner};
use crate::{Cluster, LabError};

/// The settings of haproxy. With the defaults, it closes a connection at once if the broker refuses
/// it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HaproxyOptions {
    /// After this time without data, haproxy ends a connection (`timeout client`, `timeout server`).
    pub idle_timeout: Duration,
    /// How often haproxy tries a broker again, a second apart. Its own default is 3.
    pub retries: u32,
}

impl Default for HaproxyOptions {
    fn default() -> Self {
        Self {
            idle_timeout: Duration::from_hours(1),
            retries: 0,
        }
    }
}

/// Where Debian installs it. That folder is not on the path of ordinary users.
const PROGRAM: &str = "/usr/sbin/haproxy";

#[derive(Debug)]
pub(crate) struct Haproxy {
    folder: PathBuf,
    /// The last one is current. The others end by themselves.
    processes: Mutex<Vec<Process>>,
}

impl Haproxy {
    /// Returns [`LabError::Skipped`] if haproxy is not installed.
    pub(crate) fn start(
        options: HaproxyOptions,
        links: &Links,
        spawner: &ProcessSpawner,
        folder: &Path,
    ) -> Result<Self, LabError> {
        if !Path::new(PROGRAM).exists() {
            return Err(LabError::Skipped(format!(
                "{PROGRAM} is missing (Debian: apt-get install haproxy)"
            )));
        }

        let haproxy = Self {
            folder: folder.to_owned(),
            processes: Mutex::default(),
        };
        haproxy.spawn(options, links, spawner)?;
        Ok(haproxy)
    }

    /// Starts a process, which tells the previous one to end as soon as it listens itself.
    fn spawn(
        &self,
        options: HaproxyOptions,
        links: &Links,
        spawner: &ProcessSpawner,
    ) -> Result<(), LabError> {
        let file = self.folder.join("haproxy.cfg");
        fs::write(&file, settings(options, links)).map_err(LabError::file("write", &file))?;

        let niceness = HIGH_PRIORITY.to_string();
        let file = file.display().to_string();
        let mut program = ["nice", "-n", &niceness, PROGRAM, "-db", "-f", &file]
            .map(str::to_owned)
            .to_vec();

        let mut processes = self
            .processes
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(previous) = processes.last() {
            if previous.exit_status().is_some() {
                return Err(previous.exit_error("a reload"));
            }
            program.extend(["-st".to_owned(), previous.pid().to_string()]);
        }

        let log = self.folder.join("haproxy.log");
        processes.push(spawner.spawn("haproxy", &program, &log)?);
        Ok(())
    }
}

impl Cluster {
    /// Reloads haproxy with these settings. That closes all its connections within moments.
    pub fn reload_haproxy(&self, options: HaproxyOptions) -> Result<(), LabError> {
        let Some(haproxy) = &self.haproxy else {
            return Err(LabError::Usage(
                "this cluster has no haproxy; set `ClusterOptions::haproxy`".to_owned(),
            ));
        };
        haproxy.spawn(options, &self.links, &self.spawner)
    }
}

fn settings(options: HaproxyOptions, links: &Links) -> String {
    let idle_ms = options.idle_timeout.as_millis();
    let mut lines = vec![
        "global".to_owned(),
        // Each connection needs two of the 1,024 files that a process may usually open.
        "  maxconn 400".to_owned(),
        "  nbthread 1".to_owned(),
        "defaults".to_owned(),
        "  mode tcp".to_owned(),
        "  timeout connect 5s".to_owned(),
        format!("  timeout client {idle_ms}ms"),
        format!("  timeout server {idle_ms}ms"),
        format!("  retries {}", options.retries),
    ];

    for (front, target) in links.haproxy_routes() {
        lines.push(format!("listen port-{}", front.port()));
        lines.push(format!("  bind {front}"));
        lines.push(format!("  server broker {target}"));
    }

    lines.push(String::new());
    lines.join("\n")
}
