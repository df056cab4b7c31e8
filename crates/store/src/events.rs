//! The changes of the Kafka cluster that this node has seen, as plain NDJSON files.
//!
//! Each UTC day begins a new file, and so does a file that has grown too large. Names begin with
//! the time of the first event. Nothing depends on these files: if the disk is full, events are
//! lost, and unreadable lines are skipped.

use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use jiff::tz::TimeZone;

use tanist_model::answer::event::ClusterEvent;
use tanist_model::audit::record::format_12;
use tanist_monitor::events::ClusterState;

/// A new file begins when the current one reaches the total size limit divided by this number.
/// Space is freed by deleting the oldest file, so each file must hold only a small part of the
/// events.
const FILES_MIN: u64 = 10;

const EXTENSION: &str = "ndjson";
const STATE_FILE: &str = "last-state.json";

/// A folder of event files with a limit for their total size.
#[derive(Debug, Clone)]
pub struct EventFiles {
    dir: PathBuf,
    /// If all files together become larger, the oldest ones are deleted.
    bytes_max: u64,
}

struct EventFile {
    path: PathBuf,
    /// The time in its name, as milliseconds since 1970.
    first_ms: u64,
    bytes: u64,
}

impl EventFiles {
    /// Does not touch the disk. `bytes_max` limits all files together.
    pub fn new(dir: PathBuf, bytes_max: u64) -> Self {
        Self { dir, bytes_max }
    }

    /// Returns the folder of the files, which may not exist yet.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Appends events, and deletes old files.
    pub fn append(&self, events: &[ClusterEvent]) -> io::Result<()> {
        let Some(now_ms) = events.first().map(|event| event.wall_ms) else {
            return Ok(());
        };

        std::fs::create_dir_all(&self.dir)?;
        let files = self.files()?;
        self.delete_old(&files);
        let is_current = |file: &&EventFile| {
            day(file.first_ms) == day(now_ms) && file.bytes < self.bytes_max / FILES_MIN
        };
        let path = match files.last().filter(is_current) {
            Some(file) => file.path.clone(),
            None => self.dir.join(format!("{}.{EXTENSION}", file_name(now_ms))),
        };

        // If the last write was incomplete, begin with a line break, so that the first new event
        // does not continue the broken line.
        let mut lines = if path.exists() && !ends_with_line_break(&path)? {
            b"\n".to_vec()
        } else {
            Vec::new()
        };
        for event in events {
            serde_json::to_writer(&mut lines, event)?;
            lines.push(b'\n');
        }

        File::options()
            .create(true)
            .append(true)
            .open(path)?
            .write_all(&lines)
    }

    /// Passes all events since `from_ms` to `take`, in their order. Returns the time of the oldest
    /// event that this node has.
    pub fn read(
        &self,
        from_ms: u64,
        mut take: impl FnMut(ClusterEvent),
    ) -> io::Result<Option<u64>> {
        let files = self.files()?;
        // Begin with the last file that starts at or before `from_ms`. A file's name has the time
        // of its first event, and its events go on until the next file begins.
        let first = files
            .iter()
            .rposition(|file| file.first_ms <= from_ms)
            .unwrap_or(0);
        for file in files.iter().skip(first) {
            for line in BufReader::new(File::open(&file.path)?).split(b'\n') {
                if let Ok(event) = serde_json::from_slice::<ClusterEvent>(&line?)
                    && from_ms <= event.wall_ms
                {
                    take(event);
                }
            }
        }

        Ok(files.first().map(|file| file.first_ms))
    }

    /// Stores the cluster's current state. After a restart, the node compares the cluster with it
    /// to find the changes that it has missed.
    pub fn save_state(&self, wall_ms: u64, state: &ClusterState) -> io::Result<()> {
        std::fs::create_dir_all(&self.dir)?;
        let new = self.dir.join(format!("{STATE_FILE}.new"));
        std::fs::write(&new, serde_json::to_vec(&(wall_ms, state))?)?;
        std::fs::rename(new, self.dir.join(STATE_FILE))
    }

    /// Returns the last saved state and its time, if there is one that this version can read.
    pub fn last_state(&self) -> Option<(u64, ClusterState)> {
        let bytes = std::fs::read(self.dir.join(STATE_FILE)).ok()?;
        let (wall_ms, mut state) = serde_json::from_slice(&bytes).ok()?;
        format_12::rewrite_cluster_state(&mut state);
        Some((wall_ms, serde_json::from_value(state).ok()?))
    }

    /// Returns all files, the oldest first.
    fn files(&self) -> io::Result<Vec<EventFile>> {
        let entries = match std::fs::read_dir(&self.dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut files = Vec::new();
        for entry in entries {
            let entry = entry?;
            let path = entry.path();
            if let Some(first_ms) = first_event_ms(&path) {
                files.push(EventFile {
                    path,
                    first_ms,
                    bytes: entry.metadata()?.len(),
                });
            }
        }

        files.sort_by_key(|file| file.first_ms);
        Ok(files)
    }

    fn delete_old(&self, files: &[EventFile]) {
        let mut bytes: u64 = files.iter().map(|file| file.bytes).sum();
        // The newest file stays.
        for file in files.iter().rev().skip(1).rev() {
            if bytes < self.bytes_max {
                break;
            }
            bytes = bytes.saturating_sub(file.bytes);
            // If this fails, the next append tries again.
            let _ = std::fs::remove_file(&file.path);
        }
    }
}

fn day(wall_ms: u64) -> u64 {
    wall_ms / 86_400_000
}

fn file_name(wall_ms: u64) -> String {
    let at = i64::try_from(wall_ms)
        .ok()
        .and_then(|ms| Timestamp::from_millisecond(ms).ok())
        .unwrap_or_default();
    at.strftime("%Y-%m-%dT%H-%M-%S%.3f").to_string()
}

/// Reads the time in a file's name. Returns `None` for other files.
fn first_event_ms(path: &Path) -> Option<u64> {
    if path.extension()? != EXTENSION {
        return None;
    }
    let at = jiff::civil::DateTime::strptime("%Y-%m-%dT%H-%M-%S%.3f", path.file_stem()?.to_str()?)
        .ok()?;
    u64::try_from(
        at.to_zoned_datetime(TimeZone::UTC)
            .ok()?
            .timestamp()
            .as_millisecond(),
    )
    .ok()
}

fn ends_with_line_break(path: &Path) -> io::Result<bool> {
    use std::io::{Read, Seek, SeekFrom};
    let mut file = File::open(path)?;
    if file.metadata()?.len() == 0 {
        return Ok(true);
    }
    file.seek(SeekFrom::End(-1))?;
    let mut last = [0];
    file.read_exact(&mut last)?;
    Ok(last == *b"\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use tanist_model::answer::event::ClusterChange;
    use tanist_model::basics::ids::BrokerId;

    const DAY_MS: u64 = 86_400_000;
    /// 2026-11-22 03:10:00 UTC.
    const START_MS: u64 = 1_795_317_000_000;

    fn files(dir: &tempfile::TempDir, bytes_max: u64) -> EventFiles {
        EventFiles::new(dir.path().join("events"), bytes_max)
    }

    fn event(wall_ms: u64) -> ClusterEvent {
        ClusterEvent {
            wall_ms,
            change: ClusterChange::BrokerEnded {
                broker: BrokerId(2),
            },
        }
    }

    fn times(files: &EventFiles, from_ms: u64) -> Vec<u64> {
        let mut times = Vec::new();
        files
            .read(from_ms, |event| times.push(event.wall_ms))
            .unwrap();
        times
    }

    #[test]
    fn each_day_has_its_own_file() {
        let dir = tempfile::tempdir().unwrap();
        let files = files(&dir, 1 << 30);
        assert_eq!(files.read(0, |_| ()).unwrap(), None);
        for hour in 0..40 * 24 {
            files
                .append(&[event(START_MS + hour * DAY_MS / 24)])
                .unwrap();
        }

        let all = times(&files, 0);
        assert_eq!(all.len(), 40 * 24);
        assert!(all.is_sorted());
        assert_eq!(times(&files, all[100]), all[100..]);
        assert!((40..=41).contains(&std::fs::read_dir(files.dir()).unwrap().count()));
    }

    #[test]
    fn oldest_events_are_deleted_if_the_files_are_too_large() {
        let dir = tempfile::tempdir().unwrap();
        let files = files(&dir, 10_000);
        for second in 0..1_000 {
            files.append(&[event(START_MS + 1000 * second)]).unwrap();
        }
        let bytes: u64 = std::fs::read_dir(files.dir())
            .unwrap()
            .map(|entry| entry.unwrap().metadata().unwrap().len())
            .sum();
        assert!((8_000..11_100).contains(&bytes), "{bytes}");
        assert_eq!(*times(&files, 0).last().unwrap(), START_MS + 999_000);
    }

    #[test]
    fn incomplete_line_loses_only_its_own_event() {
        let dir = tempfile::tempdir().unwrap();
        let files = files(&dir, 1 << 30);
        files
            .append(&[event(START_MS), event(START_MS + 1)])
            .unwrap();
        let path = std::fs::read_dir(files.dir())
            .unwrap()
            .next()
            .unwrap()
            .unwrap()
            .path();

        let text = std::fs::read(&path).unwrap();
        std::fs::write(&path, &text[..text.len() - 5]).unwrap();
        files.append(&[event(START_MS + 2)]).unwrap();
        assert_eq!(times(&files, 0), [START_MS, START_MS + 2]);
    }
}
