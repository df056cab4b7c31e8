//! Measures how busy the machine is with other programs. The load average cannot tell, because it
//! includes the benchmark's own cluster.

use std::fs;

use super::page;
use crate::LabError;

/// CPU times of all cores together, in clock ticks.
#[derive(Debug, Clone, Copy)]
pub(super) struct CpuTicks {
    total: u64,
    idle: u64,
    /// Of this process and its descendants, including those that have ended.
    own: u64,
}

impl CpuTicks {
    pub(super) fn read() -> Result<Self, LabError> {
        let machine =
            fs::read_to_string("/proc/stat").map_err(LabError::file("read", "/proc/stat"))?;

        // Most entries that cannot be read are no processes. The others have just ended.
        let processes: Vec<String> = fs::read_dir("/proc")
            .map_err(LabError::file("read", "/proc"))?
            .flatten()
            .filter(|entry| !entry.path().is_symlink())
            .filter_map(|entry| fs::read_to_string(entry.path().join("stat")).ok())
            .collect();

        Ok(Self::parse(&machine, &processes, std::process::id().into()))
    }

    /// See proc_stat(5) and proc_pid_stat(5) for the fields.
    fn parse(machine: &str, processes: &[String], own_pid: u64) -> Self {
        let mut own = 0;
        let mut family = vec![own_pid];
        while let Some(member) = family.pop() {
            for (head, rest) in processes.iter().filter_map(|line| line.rsplit_once(')')) {
                let pid = sum_fields(head, 0, 1);
                let parent = sum_fields(rest, 1, 1);
                if pid == member {
                    own += sum_fields(rest, 11, 4);
                } else if parent == member {
                    family.push(pid);
                }
            }
        }

        Self {
            total: sum_fields(machine, 1, 8),
            idle: sum_fields(machine, 4, 2),
            own,
        }
    }

    /// Kernel threads and other virtual machines count as other work too.
    pub(super) fn other_work_percent_since(self, earlier: Self) -> u64 {
        let total = self.total.saturating_sub(earlier.total);
        let idle_or_own = (self.idle + self.own).saturating_sub(earlier.idle + earlier.own);
        total.saturating_sub(idle_or_own) * 100 / total.max(1)
    }
}

/// Says how busy the machine was during some runs. Returns `None` if there are no runs.
pub(super) fn describe(percents: impl Iterator<Item = u64>) -> Option<String> {
    let (median, max) = page::median_and_max(percents)?;
    Some(format!(
        "The load average includes the benchmark. Other work took {median} % of the cores in the \
         median run, and at most {max} %."
    ))
}

fn sum_fields(text: &str, first: usize, count: usize) -> u64 {
    let fields = text.split_whitespace().skip(first).take(count);
    fields.filter_map(|field| field.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descendants_of_the_lab_are_no_other_work() {
        let processes = [(7, 1), (8, 7), (9, 8), (10, 1)]
            .map(|(pid, parent)| format!("{pid} (a) b) S {parent} 9 9 9 9 9 9 9 9 9 4 3 2 1 20"));
        let earlier = CpuTicks::parse("cpu  0 0 0 100 0 0 0 0 0 0", &[], 7);
        let later = CpuTicks::parse("cpu  30 0 10 150 5 0 0 5 0 0", &processes, 7);
        assert_eq!(later.other_work_percent_since(earlier), 15);
    }
}
