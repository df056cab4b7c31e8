//! A thread for tasks that must not delay the pings, the Raft log and the timers of a node.

use std::io;

use tokio::runtime::{Builder, Handle, Runtime};

/// A runtime with one thread. However much its tasks have to do, they use only one core.
#[derive(Debug)]
pub(crate) struct OwnThread {
    pub(crate) handle: Handle,
    /// `None` only while it is being dropped.
    runtime: Option<Runtime>,
}

impl OwnThread {
    pub(crate) fn start(name: &str) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name(name)
            .enable_all()
            .build()?;
        Ok(Self {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    /// Calls `start`. The tasks that it spawns run on this thread.
    pub(crate) fn host<T>(&self, start: impl FnOnce() -> T) -> T {
        let _entered = self.handle.enter();
        start()
    }
}

impl Drop for OwnThread {
    fn drop(&mut self) {
        // A plain drop of the runtime would block until its tasks end, which tokio does not allow
        // inside another runtime.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
