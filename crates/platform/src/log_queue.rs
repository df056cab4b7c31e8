//! Writes the log on a thread of its own, so that a blocked standard error delays no failover.
//!
//! `tracing-appender` does not fit: it drops the newest lines, which say why a node has stopped,
//! and it can flush only once.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::collections::VecDeque;
use std::io::{self, Write};
use std::panic::PanicHookInfo;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use crate::clock;

/// The most bytes of log lines that can wait to be written. That is thousands of lines, enough to
/// bridge a restart of the program that reads standard error.
const QUEUED_BYTES_MAX: usize = 1 << 20;

/// How long an exiting process waits for its log to be written. The wait is short, because the node
/// cannot be restarted until the process has ended.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The queue for standard error. It is global, because any thread can panic and must then flush it
/// before the process ends.
static STANDARD_ERROR: OnceLock<Arc<LogQueue>> = OnceLock::new();

/// Lines that wait to be written. If it is full, it drops the oldest ones.
#[derive(Debug, Default)]
pub struct LogQueue {
    backlog: Mutex<Backlog>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Backlog {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    dropped_lines: u64,
    /// When the thread began to write its current line. `None` while it has nothing to do.
    writing_since: Option<Instant>,
}

/// Starts the thread that writes to standard error. From then on, panic messages go through its
/// queue too.
pub fn start() -> io::Result<Arc<LogQueue>> {
    let queue = LogQueue::writing_to(io::stderr())?;
    let queue = STANDARD_ERROR.get_or_init(|| queue);

    // The default hook would wait for a blocked standard error forever.
    std::panic::set_hook(Box::new(move |panic| {
        queue.push(panic_message(panic).into_bytes());
        // Write the message now, because the panic may be followed by an abort, after which no code
        // runs.
        queue.wait_until_written();
    }));
    Ok(Arc::clone(queue))
}

/// Waits until the log is written, but at most for a second. Call it before the process ends.
pub fn flush() {
    if let Some(queue) = STANDARD_ERROR.get() {
        queue.wait_until_written();
    }
}

/// Prints the last message of the process. If the process has a log, gives up after a second.
pub fn print_before_exit(print: impl FnOnce() + Send + 'static) {
    if STANDARD_ERROR.get().is_none() {
        print();
        return;
    }

    // If any of this fails, only the exit status is left to report the error.
    let (done, printed) = mpsc::channel();
    let _ = thread::Builder::new().spawn(move || {
        print();
        let _ = done.send(());
    });
    let _ = printed.recv_timeout(FLUSH_TIMEOUT);
}

/// Returns how many lines this process has dropped or has failed to write.
pub fn dropped_lines() -> u64 {
    STANDARD_ERROR
        .get()
        .map_or(0, |queue| queue.backlog().dropped_lines)
}

fn panic_message(panic: &PanicHookInfo<'_>) -> String {
    let current = thread::current();
    let message = format!(
        "thread '{}' {panic}\n",
        current.name().unwrap_or("<unnamed>")
    );

    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        format!("{message}{backtrace}")
    } else {
        message
    }
}

impl LogQueue {
    fn writing_to(output: impl Write + Send + 'static) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self::default());
        let shared = Arc::clone(&queue);
        thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || shared.write_forever(output))?;
        Ok(queue)
    }

    /// Locks the queued lines. The writing thread releases this lock before it writes, so a blocked
    /// standard error blocks no caller.
    fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, line: Vec<u8>) {
        let mut backlog = self.backlog();
        backlog.bytes += line.len();
        while backlog.bytes > QUEUED_BYTES_MAX
            && let Some(oldest) = backlog.lines.pop_front()
        {
            backlog.bytes -= oldest.len();
            backlog.dropped_lines += 1;
        }

        backlog.lines.push_back(line);
        self.changed.notify_all();
    }

    fn write_forever(&self, mut output: impl Write) {
        let mut reported = 0;
        loop {
            let mut is_working = true;
            for line in self.next_lines() {
                self.backlog().writing_since = Some(clock::now());
                is_working = output.write_all(&line).is_ok();
                if !is_working {
                    self.backlog().dropped_lines += 1;
                }
            }

            // Report dropped lines only when writing works again. Otherwise the warning would be
            // dropped too, and would cause another warning.
            let dropped = self.backlog().dropped_lines;
            if is_working && dropped > reported {
                tracing::warn!(
                    lines = dropped - reported,
                    "dropped lines of this log, because standard error was blocked or failed: \
                     check where it goes. `tanist audit export` prints the missing records"
                );
                reported = dropped;
            }
        }
    }

    /// Waits for lines, and takes all of them.
    fn next_lines(&self) -> VecDeque<Vec<u8>> {
        let mut backlog = self.backlog();
        backlog.writing_since = None;
        self.changed.notify_all();

        let mut backlog = self
            .changed
            .wait_while(backlog, |backlog| backlog.lines.is_empty())
            .unwrap_or_else(PoisonError::into_inner);
        backlog.writing_since = Some(clock::now());
        backlog.bytes = 0;
        std::mem::take(&mut backlog.lines)
    }

    fn wait_until_written(&self) {
        let backlog = self.backlog();

        // Shorten the wait by the time for which the current write has been blocked. A node
        // survives some panics, and each of them would otherwise wait for the whole timeout.
        let blocked_for = backlog
            .writing_since
            .map_or(Duration::ZERO, |since| since.elapsed());
        let time_left = FLUSH_TIMEOUT.saturating_sub(blocked_for);
        drop(
            self.changed
                .wait_timeout_while(backlog, time_left, |backlog| {
                    backlog.writing_since.is_some() || !backlog.lines.is_empty()
                }),
        );
    }
}

/// `tracing` passes each line in one call.
impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line.to_vec());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Output, Stdio};

    use tokio::process::{Child, Command};
    use tokio::time::timeout;

    use super::*;
    use crate::critical_task::ExitOnPanic;

    const IS_CHILD: &str = "TANIST_TEST_LOG_QUEUE";
    const PATIENCE: Duration = Duration::from_secs(20);

    /// The number of lines that the child process logs. It is more than a pipe, the writing thread
    /// and the queue can hold together.
    const LINES: usize = 400;

    /// Runs a test again in a new process. That one logs too much while standard error is blocked,
    /// and then calls `end`.
    fn flooding_process(test: &str, end: fn()) -> Child {
        if std::env::var_os(IS_CHILD).is_some() {
            let queue = start().unwrap();
            tracing_subscriber::fmt()
                .with_ansi(false)
                .with_writer(Arc::clone(&queue))
                .init();

            let blocked = io::stderr().lock();
            for number in 1..=LINES {
                queue.push(format!("flood {number} {}\n", "x".repeat(10_000)).into_bytes());
            }
            drop(blocked);
            end();
            std::process::exit(7);
        }

        Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "--nocapture"])
            .arg(format!("log_queue::tests::{test}"))
            .env(IS_CHILD, "1")
            .env("RUST_BACKTRACE", "0")
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap()
    }

    async fn log_of(child: Child) -> String {
        let Output { stderr, .. } = timeout(PATIENCE, child.wait_with_output())
            .await
            .unwrap()
            .unwrap();
        String::from_utf8(stderr).unwrap()
    }

    #[tokio::test]
    async fn blocked_log_drops_old_lines_and_counts_them() {
        let child = flooding_process("blocked_log_drops_old_lines_and_counts_them", flush);
        let log = log_of(child).await;

        let reported: usize = log
            .lines()
            .filter_map(|line| line.split_once(" lines="))
            .map(|(_, count)| count.parse::<usize>().unwrap())
            .sum();
        assert!(reported > 0);
        assert_eq!(log.matches("flood ").count() + reported, LINES);
        assert!(log.contains(&format!("flood {LINES} ")));
    }

    #[tokio::test]
    async fn panic_is_written_before_an_abort_can_follow() {
        let child = flooding_process("panic_is_written_before_an_abort_can_follow", || {
            let failing: fn() = || panic!("on purpose");
            assert!(std::panic::catch_unwind(failing).is_err());
        });

        let log = log_of(child).await;
        assert!(log.contains("panicked at") && log.contains("on purpose"));
    }

    #[tokio::test]
    async fn process_ends_although_nobody_reads_its_log() {
        let mut child = flooding_process("process_ends_although_nobody_reads_its_log", || {
            print_before_exit(|| eprintln!("{}", "x".repeat(QUEUED_BYTES_MAX)));
            let _guard = ExitOnPanic;
            panic!("on purpose");
        });

        let status = timeout(PATIENCE, child.wait()).await.unwrap().unwrap();
        assert_eq!(status.code(), Some(1));
    }

    #[test]
    fn line_that_cannot_be_written_counts_as_dropped() {
        let full_disk = io::Cursor::new([0_u8; 0]);
        let queue = LogQueue::writing_to(full_disk).unwrap();

        queue.push(b"a line\n".to_vec());
        queue.wait_until_written();
        assert_eq!(queue.backlog().dropped_lines, 1);
    }
}
