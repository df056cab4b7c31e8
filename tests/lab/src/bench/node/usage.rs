//! Reads a process's memory and CPU time from the kernel.

use std::fs;
use std::time::Duration;

use nix::time::ClockId;
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use crate::LabError;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Memory {
    pub(super) resident_kib: u64,
    pub(super) peak_kib: u64,
    /// Memory that belongs to no file, such as the heap.
    pub(super) anonymous_kib: u64,
}

pub(super) fn memory(pid: u32) -> Result<Memory, LabError> {
    let path = format!("/proc/{pid}/status");
    let text = fs::read_to_string(&path).map_err(LabError::file("read", &path))?;
    let field = |name: &str| {
        field(&text, name).ok_or_else(|| LabError::Usage(format!("{path} does not contain {name}")))
    };
    Ok(Memory {
        resident_kib: field("VmRSS")?,
        peak_kib: field("VmHWM")?,
        anonymous_kib: field("RssAnon")?,
    })
}

fn field(text: &str, name: &str) -> Option<u64> {
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    line.trim().strip_suffix(" kB")?.parse().ok()
}

/// Returns the CPU time of all threads since the start of the process.
pub(super) fn cpu_time(pid: u32) -> Result<Duration, LabError> {
    let failed = |errno: nix::errno::Errno| LabError::Command {
        command: format!("read the CPU clock of process {pid}"),
        output: errno.to_string(),
    };
    let raw =
        i32::try_from(pid).map_err(|_| LabError::Usage(format!("invalid process ID {pid}")))?;
    let clock = ClockId::pid_cpu_clock_id(Pid::from_raw(raw)).map_err(failed)?;
    clock.now().map(Duration::from).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_and_cpu_time_of_a_process_are_read() {
        let own = std::process::id();
        let memory = memory(own).unwrap();
        assert!(memory.anonymous_kib > 0 && memory.anonymous_kib <= memory.resident_kib);
        assert!(memory.resident_kib <= memory.peak_kib, "{memory:?}");
        assert!(cpu_time(own).unwrap() > Duration::ZERO);
    }

    #[test]
    fn only_the_exact_field_name_is_read_from_proc_status() {
        let text = "VmRSSx:\t 1 kB\nVmRSS:\t   412 kB\nVmHWM:\tmany kB\n";
        assert_eq!(
            (
                field(text, "VmRSS"),
                field(text, "VmHWM"),
                field(text, "Vm")
            ),
            (Some(412), None, None)
        );
    }
}
