//! Ends the process if a task panics that Tanist cannot do without.
//!
//! By default, a panic ends only its own tokio task or thread. The node would then go on without
//! observing a broker, for example, and its vote would be wrong. If the process ends, another node
//! takes over, and systemd starts this one again.

use std::future::Future;

/// Ends the process if the thread panics while this is in scope.
pub struct ExitOnPanic;

impl Drop for ExitOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            tracing::error!(
                "a task has panicked, so this node stops; report the message above as a bug"
            );
            crate::log_queue::flush();
            std::process::exit(1);
        }
    }
}

/// Runs a task. If it panics, ends the process.
pub async fn exit_on_panic<T>(task: impl Future<Output = T>) -> T {
    let _guard = ExitOnPanic;
    task.await
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    const IS_CHILD: &str = "TANIST_TEST_CRITICAL_TASK";

    #[test]
    fn panic_in_a_critical_task_ends_the_process() {
        if std::env::var_os(IS_CHILD).is_some() {
            let runtime = tokio::runtime::Builder::new_multi_thread().build().unwrap();
            let task = runtime.spawn(exit_on_panic(async { panic!("on purpose") }));
            return drop(runtime.block_on(task));
        }

        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args([
            "--exact",
            "critical_task::tests::panic_in_a_critical_task_ends_the_process",
            "--nocapture",
        ]);
        let output = child.env(IS_CHILD, "1").output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(
            !output.status.success() && !printed.contains("test result"),
            "{printed}"
        );
    }
}
