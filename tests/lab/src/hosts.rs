//! Hosts as network namespaces, with real TCP between them and no proxy. Needs root.
//!
//! A killed process closes its connections, and a frozen one still acknowledges packets. A lost
//! host does neither, which a proxy cannot imitate.
//!
//! The lab and its clients run in a [`Site`], which has a switch. A cluster with
//! [`NetworkKind::Hosts`](crate::NetworkKind::Hosts) connects three hosts to it. Each host has the
//! brokers of one rack, one controller and one Tanist node.
//!
//! The namespaces have no names and no route to the machine's own network. Linux removes them when
//! their last process and socket have ended, also after a killed test.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::process::{self, Command};
use std::time::Instant;
use std::{panic, thread};

use nix::sched::{CloneFlags, setns, unshare};
use tokio::runtime::{Builder, Runtime};

use crate::cluster::Cluster;
use crate::jars::Jars;
use crate::settings::FIRST_CONTROLLER_ID;
use crate::{BrokerId, ControllerId, LabError};
use tanist_platform::clock;

/// One of three hosts. It has the same number as the Tanist node that runs on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host(pub u8);

impl Host {
    /// The hosts of a cluster.
    pub const ALL: [Self; 3] = [Self(1), Self(2), Self(3)];

    /// Returns the host of a broker. The brokers 1 and 4 share host 1, and so on.
    pub fn of_broker(broker: BrokerId) -> Self {
        Self::of_node(broker.0)
    }

    /// Returns the host of a controller, whether it is combined with a broker or not.
    pub fn of_controller(controller: ControllerId) -> Self {
        Self::of_node(controller.0)
    }

    pub(crate) fn of_node(id: i32) -> Self {
        let first = if id >= FIRST_CONTROLLER_ID {
            FIRST_CONTROLLER_ID
        } else {
            1
        };
        match (id - first) % 3 {
            0 => Self(1),
            1 => Self(2),
            _ => Self(3),
        }
    }

    /// Returns the host's address, which ends in its number.
    pub fn address(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, self.0)
    }

    fn hardware_address(self) -> String {
        format!("02:00:00:00:00:{:02x}", self.0)
    }

    /// Returns the `ip` command that makes this host a fixed neighbour. As behind a router or in a
    /// cloud, no failure of ARP then tells the others that the host is gone.
    fn neighbour_command(self, device: &str) -> String {
        format!(
            "neigh replace {} lladdr {} dev {device}",
            self.address(),
            self.hardware_address()
        )
    }
}

impl fmt::Display for Host {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "host{}", self.0)
    }
}

/// The site itself, where the clients run.
const CLIENTS_HOST: Host = Host(99);
const SWITCH: &str = "tanist-switch";

/// The lab chooses the ports of listeners in the site, from 32768 on. The outgoing connections of a
/// host must not take them.
const OUTGOING_PORTS: &str = "10000 30000";
const OUTGOING_PORTS_FILE: &str = "/proc/sys/net/ipv4/ip_local_port_range";

/// A private network for the lab, its clients, and one cluster with hosts at a time.
#[derive(Debug)]
pub struct Site {
    namespace: Namespace,
    /// Its threads are in the namespace. `None` only while the site is being dropped.
    runtime: Option<Runtime>,
}

impl Site {
    /// Creates a site. It has no internet, so this first downloads the Kafka release if necessary.
    ///
    /// Returns [`LabError::Skipped`] if this machine cannot do it, for example without root.
    pub fn open(kafka: &str) -> Result<Self, LabError> {
        let namespace = Namespace::create()?;
        namespace
            .ip(&format!("link add {SWITCH} type bridge"))
            .map_err(|error| LabError::Skipped(error.to_string()))?;
        namespace.configure(SWITCH, CLIENTS_HOST)?;
        Jars::ensure(kafka)?;

        let runtime = namespace
            .enter(|| Builder::new_multi_thread().enable_all().build())?
            .map_err(LabError::socket("start the threads of the site"))?;

        Ok(Self {
            namespace,
            runtime: Some(runtime),
        })
    }

    /// Runs `work` in the site, with all tasks, threads and processes that it starts. Blocks the
    /// calling thread, which may belong to another runtime.
    pub fn run<T: Send>(&self, work: impl AsyncFnOnce() -> T + Send) -> Result<T, LabError> {
        let Some(runtime) = &self.runtime else {
            return Err(LabError::Usage("the site is being dropped".to_owned()));
        };

        self.namespace.enter(move || runtime.block_on(work()))
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // Dropping a runtime normally blocks, which panics inside another runtime.
            runtime.shutdown_background();
        }
    }
}

impl Cluster {
    /// Takes a host off the network: its packets vanish, and no connection is closed. For the other
    /// hosts, this looks the same as a loss of power. Returns the time at which the fault began.
    pub fn lose_host(&self, host: Host) -> Result<Instant, LabError> {
        // Linux drops packets before `ip` returns, so a later time would shorten the outage.
        let began = clock::now();
        self.site()?.ip(&format!("link set {host} nomaster"))?;
        Ok(began)
    }

    /// Connects a host again, if it was lost. Does not wait until its brokers are back.
    ///
    /// Its processes have kept running, so Tanist may remember a pause and wait longer next time.
    /// Restart the trio's nodes between two measurements.
    pub fn repair_host(&self, host: Host) -> Result<(), LabError> {
        self.site()?.ip(&format!("link set {host} master {SWITCH}"))
    }

    /// Returns the words that run a program on the clients' host, like `ssh HOST`.
    pub fn on_clients_host(&self) -> Result<Vec<String>, LabError> {
        Ok(self.site()?.launcher())
    }

    /// Returns the words that run a program on a host. A cluster without hosts needs none.
    pub fn on_host(&self, host: Host) -> Vec<String> {
        self.hosts
            .as_ref()
            .and_then(|hosts| hosts.namespaces.get(&host))
            .map(Namespace::launcher)
            .unwrap_or_default()
    }

    fn site(&self) -> Result<&Namespace, LabError> {
        self.hosts.as_ref().map(|hosts| &hosts.site).ok_or_else(|| {
            LabError::Usage(
                "this cluster has no hosts; start it with NetworkKind::Hosts".to_owned(),
            )
        })
    }
}

/// The hosts of a cluster. Dropping them frees the switch for the next cluster.
#[derive(Debug)]
pub(crate) struct Hosts {
    site: Namespace,
    namespaces: BTreeMap<Host, Namespace>,
}

impl Hosts {
    /// Creates the hosts in the site of the calling thread.
    pub(crate) fn create() -> Result<Self, LabError> {
        let site = Namespace::current()?;
        site.ip(&format!("link show {SWITCH}")).map_err(|error| {
            LabError::Usage(format!(
                "{error}; start a cluster with hosts inside of Site::run"
            ))
        })?;

        let mut hosts = Self {
            site,
            namespaces: BTreeMap::new(),
        };
        for host in Host::ALL {
            let namespace = Namespace::create()?;
            let path = namespace.path();
            hosts.site.ip(&format!(
                "link add {host} type veth peer name eth0 netns {path}"
            ))?;
            hosts
                .site
                .ip(&format!("link set {host} master {SWITCH} up"))?;
            namespace.configure("eth0", host)?;
            namespace
                .enter(|| fs::write(OUTGOING_PORTS_FILE, OUTGOING_PORTS))?
                .map_err(LabError::file("write", OUTGOING_PORTS_FILE))?;
            hosts.namespaces.insert(host, namespace);
        }

        Ok(hosts)
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for host in self.namespaces.keys() {
            // If this fails, Linux removes the device later, together with the host's namespace.
            let _result = self.site.ip(&format!("link delete {host}"));
        }
    }
}

/// An open network namespace. Each thread is in one, and passes it on to its threads and processes.
#[derive(Debug)]
struct Namespace(File);

impl Namespace {
    fn create() -> Result<Self, LabError> {
        on_own_thread(|| {
            unshare(CloneFlags::CLONE_NEWNET).map_err(|errno| {
                LabError::Skipped(format!(
                    "hosts are network namespaces, which need root ({errno})"
                ))
            })?;
            Self::current()
        })
    }

    fn current() -> Result<Self, LabError> {
        let path = "/proc/thread-self/ns/net";
        File::open(path)
            .map(Self)
            .map_err(LabError::file("open", path))
    }

    fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T, LabError> {
        on_own_thread(move || {
            setns(&self.0, CloneFlags::CLONE_NEWNET)
                .map_err(|errno| LabError::socket("enter a network namespace")(errno.into()))?;
            Ok(work())
        })
    }

    /// Returns the path under which other processes find the namespace.
    fn path(&self) -> String {
        format!("/proc/{}/fd/{}", process::id(), self.0.as_raw_fd())
    }

    fn launcher(&self) -> Vec<String> {
        vec!["nsenter".to_owned(), format!("--net={}", self.path())]
    }

    /// Gives a device the addresses of a host, and starts it.
    fn configure(&self, device: &str, host: Host) -> Result<(), LabError> {
        self.ip("link set lo up")?;
        self.ip(&format!(
            "link set {device} address {} up",
            host.hardware_address()
        ))?;
        self.ip(&format!("address add {}/24 dev {device}", host.address()))?;

        for neighbour in Host::ALL.into_iter().chain([CLIENTS_HOST]) {
            self.ip(&neighbour.neighbour_command(device))?;
        }
        Ok(())
    }

    fn ip(&self, arguments: &str) -> Result<(), LabError> {
        let output = self
            .enter(|| Command::new("ip").args(arguments.split(' ')).output())?
            .map_err(|source| LabError::ProgramMissing {
                program: "ip",
                package: "iproute2",
                source,
            })?;
        if output.status.success() {
            return Ok(());
        }

        Err(LabError::Command {
            command: format!("ip {arguments}"),
            output: String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        })
    }
}

/// Runs `work` on a new thread, so that the caller stays in its namespace. Passes a panic on.
fn on_own_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| scope.spawn(work).join())
        .unwrap_or_else(|cause| panic::resume_unwind(cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_host_has_one_rack_and_one_controller() {
        for nodes in [[1, 2, 3], [4, 5, 6], [101, 102, 103]] {
            assert_eq!(nodes.map(Host::of_node), Host::ALL);
        }
    }

    #[test]
    fn hosts_outside_of_a_site_are_refused() {
        let error = Hosts::create().unwrap_err().to_string();
        assert!(error.ends_with("inside of Site::run"), "{error}");
    }
}
