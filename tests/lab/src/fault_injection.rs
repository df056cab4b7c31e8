//! Injects and heals faults in a cluster's processes, connections and disks.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tokio::time;

use crate::cluster::Cluster;
use crate::disk::Volume;
use crate::link::{Gate, LinkMode};
use crate::links::Route;
use crate::process::Process;
use crate::{BrokerId, Fault, FaultKind, FaultTarget, LabError, Listener, NodeId};
use tanist_platform::clock;

impl Cluster {
    /// Injects a fault. Returns the time at which it had begun at all targets.
    pub fn inject(&self, fault: &Fault) -> Result<Instant, LabError> {
        for target in &fault.targets {
            self.inject_at(fault, *target)?;
        }
        Ok(clock::now())
    }

    /// Ends a fault. Blocks the thread until a killed process has exited, but does not wait until
    /// the new one is ready. Does nothing if the fault has already ended.
    pub fn heal(&self, fault: &Fault) -> Result<(), LabError> {
        fault
            .targets
            .iter()
            .try_for_each(|target| self.heal_at(fault, *target))
    }

    /// Kills a broker, starts it again and waits until it serves clients. An unregistered broker
    /// joins the cluster again only after a restart.
    pub async fn kill_and_restart(&self, broker: BrokerId) -> Result<(), LabError> {
        let kill = Fault::kill(broker);
        self.inject(&kill)?;
        self.await_exit(broker).await?;
        self.heal(&kill)?;
        self.await_ready(broker).await
    }

    fn inject_at(&self, fault: &Fault, target: FaultTarget) -> Result<(), LabError> {
        match fault.kind {
            FaultKind::Kill => self.signal(target, Signal::SIGKILL),
            FaultKind::Terminate => self.signal(target, Signal::SIGTERM),
            FaultKind::Hang => self.signal(target, Signal::SIGSTOP),
            FaultKind::ClientCut(_) | FaultKind::ControllerCut => {
                self.change_links(fault, target, |mode| mode.gate = Gate::Cut)
            }
            FaultKind::ClientFreeze(_, direction)
            | FaultKind::ReplicationFreeze(direction)
            | FaultKind::ControllerFreeze(direction) => {
                self.change_links(fault, target, |mode| mode.gate = Gate::Frozen(direction))
            }
            FaultKind::ClientDelay(_, delay) => {
                self.change_links(fault, target, |mode| mode.delay = delay)
            }
            FaultKind::ClientLimit(_, limit) => self.change_links(fault, target, |mode| {
                mode.limit_bytes_per_s = NonZeroU64::new(limit)
            }),
            FaultKind::FetchFreeze => self.change_links(fault, target, |mode| {
                mode.held_follower = Some(BrokerId(node_of(target)))
            }),
            FaultKind::DiskFreeze => self.volume(fault, target)?.freeze(),
            FaultKind::DiskStall => {
                let device = self.device(fault, target)?;
                // Otherwise the stall begins up to five seconds later, depending on the file
                // system's last commit.
                self.volume(fault, target)?.sync()?;
                device.signal(Signal::SIGSTOP)
            }
            _ => Err(unsupported(fault, ONLY_SIMULATED)),
        }
    }

    fn heal_at(&self, fault: &Fault, target: FaultTarget) -> Result<(), LabError> {
        match fault.kind {
            FaultKind::Kill | FaultKind::Terminate => self.restart_process(fault, target),
            FaultKind::Hang => self.signal(target, Signal::SIGCONT),
            FaultKind::ClientCut(_)
            | FaultKind::ControllerCut
            | FaultKind::ClientFreeze(..)
            | FaultKind::ReplicationFreeze(_)
            | FaultKind::ControllerFreeze(_) => {
                self.change_links(fault, target, |mode| mode.gate = Gate::Open)
            }
            FaultKind::ClientDelay(..) => {
                self.change_links(fault, target, |mode| mode.delay = Duration::ZERO)
            }
            FaultKind::ClientLimit(..) => {
                self.change_links(fault, target, |mode| mode.limit_bytes_per_s = None)
            }
            FaultKind::FetchFreeze => {
                self.change_links(fault, target, |mode| mode.held_follower = None)
            }
            FaultKind::DiskFreeze => self.volume(fault, target)?.unfreeze(),
            FaultKind::DiskStall => self.device(fault, target)?.signal(Signal::SIGCONT),
            _ => Err(unsupported(fault, ONLY_SIMULATED)),
        }
    }

    /// Starts a killed or terminated process again. Blocks the thread until the old process has
    /// exited.
    fn restart_process(&self, fault: &Fault, target: FaultTarget) -> Result<(), LabError> {
        let id = node_of(target);
        let process = self.process(id)?;
        if process.was_told_to_exit() && !process.exits_within(EXIT_TIMEOUT) {
            return Err(unsupported(
                fault,
                "the old process is still running; kill it, and heal again",
            ));
        }
        self.spawn(id)
    }

    fn signal(&self, target: FaultTarget, signal: Signal) -> Result<(), LabError> {
        let id = node_of(target);
        let process = self.process(id)?;
        process.signal(signal)?;
        if matches!(signal, Signal::SIGKILL | Signal::SIGTERM) {
            // Proxies without an open connection notice the exit only if they are told.
            let links = Arc::clone(&self.links);
            self.runtime()?.spawn(async move {
                while process.exit_status().is_none() {
                    time::sleep(POLL_INTERVAL).await;
                }
                links.recheck_targets(id);
            });
        }

        Ok(())
    }

    fn volume(&self, fault: &Fault, target: FaultTarget) -> Result<&Volume, LabError> {
        let id = node_of(target);
        let volume = self.nodes.get(&id).and_then(|node| node.volume.as_ref());
        volume.ok_or_else(|| {
            unsupported(
                fault,
                "its disk cannot be frozen; start the cluster with --freezable-disks",
            )
        })
    }

    fn device(&self, fault: &Fault, target: FaultTarget) -> Result<Arc<Process>, LabError> {
        let device = self.volume(fault, target)?.device();
        device.ok_or_else(|| {
            unsupported(
                fault,
                "its disk cannot be stalled; start the cluster with --stallable-disks",
            )
        })
    }

    /// Lets the requests for reassignments of one Tanist node wait on their way to the brokers, or
    /// go on.
    pub fn hold_reassignments(&self, node: NodeId, holds: bool) {
        let is_from_node = |route| -> bool {
            matches!(route, Route::Client(_, listener) if listener == Listener::Tanist(node))
        };
        self.links
            .change_modes(is_from_node, |mode| mode.holds_reassignments = holds);
    }

    /// Returns the broker that a request waits for, after [`Self::hold_reassignments`].
    pub fn held_reassignment(&self) -> Option<BrokerId> {
        self.links.held_reassignment()
    }

    fn change_links(
        &self,
        fault: &Fault,
        target: FaultTarget,
        change: impl Fn(&mut LinkMode),
    ) -> Result<(), LabError> {
        let changed = self
            .links
            .change_modes(|route| affects(fault.kind, target, route), change);
        if changed == 0 {
            return Err(unsupported(
                fault,
                "it affects no connection of this cluster",
            ));
        }
        Ok(())
    }
}

const ONLY_SIMULATED: &str = "only simulated clusters have this fault; use `tanist simulate`";
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// A killed process exits within milliseconds. A controlled shutdown first moves the leaderships.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

fn node_of(target: FaultTarget) -> i32 {
    match target {
        FaultTarget::Broker(broker) => broker.0,
        FaultTarget::Controller(controller) => controller.0,
    }
}

fn unsupported(fault: &Fault, reason: &str) -> LabError {
    LabError::UnsupportedFault {
        fault: fault.to_string(),
        reason: reason.to_owned(),
    }
}

fn affects(kind: FaultKind, target: FaultTarget, route: Route) -> bool {
    match (kind, target, route) {
        (
            FaultKind::ClientCut(listeners)
            | FaultKind::ClientFreeze(listeners, _)
            | FaultKind::ClientDelay(listeners, _)
            | FaultKind::ClientLimit(listeners, _),
            FaultTarget::Broker(faulty),
            Route::Client(broker, listener),
        ) => faulty == broker && listeners.includes(listener),
        (
            FaultKind::ReplicationFreeze(_),
            FaultTarget::Broker(faulty),
            Route::Replication(broker),
        ) => faulty == broker,
        (FaultKind::FetchFreeze, FaultTarget::Broker(faulty), Route::Replication(leader)) => {
            faulty != leader
        }
        (
            FaultKind::ControllerFreeze(_) | FaultKind::ControllerCut,
            _,
            Route::Controller(_, broker),
        ) => target == FaultTarget::Broker(broker),
        _ => false,
    }
}
