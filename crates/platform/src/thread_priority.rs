//! The priority of threads whose work can wait.

use rustix::process::{getpriority_process, setpriority_process};

/// Added to the thread's `nice` value. Under load, the thread then gets about a tenth of a busy
/// core.
const NICE_INCREMENT: i32 = 10;

/// Lowers the priority of this thread, so that its work does not delay a failover.
pub fn lower_priority() {
    // Only Linux has a `nice` value for each thread. Elsewhere, this would slow down the whole
    // node.
    if !cfg!(target_os = "linux") {
        return;
    }

    // Without permission, the priority stays the same.
    if let Ok(priority) = getpriority_process(None) {
        let _ = setpriority_process(None, priority.saturating_add(NICE_INCREMENT));
    }
}
