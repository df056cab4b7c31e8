//! Disks that can stall, for brokers' log directories. They need root.
//!
//! [`DiskKind::Freezable`] is an ext4 image behind a loop device, and `fsfreeze` blocks writers at
//! once. [`DiskKind::Stallable`] is a block device served by nbdkit and nbdfuse. SIGSTOP of nbdkit
//! stalls it below the page cache, as a failing disk does.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::unistd::geteuid;

use crate::LabError;
use crate::options::DiskKind;
use crate::process::{Process, ProcessSpawner};
use tanist_platform::clock;

/// A mounted file system for one broker's log directory.
#[derive(Debug)]
pub(crate) struct Volume {
    mount: PathBuf,
    /// Unmounts the file system when dropped. Declared before `device`, which must still work at
    /// that time.
    _cleanup: CleanupProcess,
    device: Device,
}

#[derive(Debug)]
enum Device {
    Loop,
    /// nbdkit serves the block device, and nbdfuse shows it as a file.
    Stallable {
        server: Arc<Process>,
        _file_view: Arc<Process>,
    },
}

/// More than any test writes. The image is a sparse file.
const IMAGE_BYTES: u64 = 2 << 30;
const MOUNT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Volume {
    /// Creates a file system and mounts it at `mount`. Blocks the thread.
    ///
    /// Returns [`LabError::Skipped`] if this machine cannot do it.
    pub(crate) fn make(
        kind: DiskKind,
        work_folder: &Path,
        mount: &Path,
        spawner: &ProcessSpawner,
    ) -> Result<Option<Self>, LabError> {
        let stallable = match kind {
            DiskKind::Folder => return Ok(None),
            DiskKind::Freezable => false,
            DiskKind::Stallable => true,
        };
        if !geteuid().is_root() {
            return Err(LabError::Skipped(
                "disk faults mount file systems, which needs root".to_owned(),
            ));
        }

        let image = work_folder.join("disk.img");
        File::create(&image)
            .and_then(|file| file.set_len(IMAGE_BYTES))
            .map_err(LabError::file("make", &image))?;
        let cleanup = CleanupProcess::start(work_folder, mount)?;
        let device = if stallable {
            Self::stallable(work_folder, &image, spawner)?
        } else {
            Device::Loop
        };

        let block = match device {
            Device::Loop => image,
            Device::Stallable { .. } => work_folder.join("window").join("nbd"),
        };
        run_tool(
            "mkfs.ext4",
            &[
                "-q",
                "-F",
                "-E",
                "lazy_itable_init=1,lazy_journal_init=1",
                &text(&block),
            ],
        )?;

        run_tool("mount", &["-o", "loop", &text(&block), &text(mount)])?;
        Ok(Some(Self {
            mount: mount.to_owned(),
            _cleanup: cleanup,
            device,
        }))
    }

    fn stallable(
        work_folder: &Path,
        image: &Path,
        spawner: &ProcessSpawner,
    ) -> Result<Device, LabError> {
        for (program, argument) in [
            ("nbdkit", "--version"),
            ("nbdfuse", "--version"),
            ("fusermount3", "--version"),
        ] {
            run_tool(program, &[argument])?;
        }

        let socket = work_folder.join("disk.sock");
        let mount_folder = work_folder.join("window");
        let log = work_folder.join("disk.log");
        std::fs::create_dir_all(&mount_folder).map_err(LabError::file("make", &mount_folder))?;
        let words = |line: &[&str]| line.iter().map(ToString::to_string).collect::<Vec<_>>();
        let disk = spawner.spawn(
            "nbdkit",
            &words(&["nbdkit", "-f", "-U", &text(&socket), "file", &text(image)]),
            &log,
        )?;

        wait_until("nbdkit to listen", &disk, || socket.exists())?;
        let file = mount_folder.join("nbd");
        let show = words(&["nbdfuse", &text(&file), "--unix", &text(&socket)]);
        let shown = spawner.spawn("nbdfuse", &show, &log)?;
        wait_until("nbdfuse to show the disk", &shown, || file.exists())?;
        Ok(Device::Stallable {
            server: Arc::new(disk),
            _file_view: Arc::new(shown),
        })
    }

    /// Freezes the file system. Writers block at once.
    pub(crate) fn freeze(&self) -> Result<(), LabError> {
        run_tool("fsfreeze", &["--freeze", &text(&self.mount)])
    }

    pub(crate) fn unfreeze(&self) -> Result<(), LabError> {
        run_tool("fsfreeze", &["--unfreeze", &text(&self.mount)])
    }

    /// Writes the page cache to the device. The file system then leaves the device alone until its
    /// next commit.
    pub(crate) fn sync(&self) -> Result<(), LabError> {
        run_tool("sync", &["--file-system", &text(&self.mount)])
    }

    /// Returns the process that serves the block device, or `None` if the device cannot be stopped.
    pub(crate) fn device(&self) -> Option<Arc<Process>> {
        match &self.device {
            Device::Loop => None,
            Device::Stallable { server: disk, .. } => Some(Arc::clone(disk)),
        }
    }

    /// Ends every stall, so that processes that the kernel has blocked can exit.
    pub(crate) fn end_stalls(&self) {
        // Errors are expected: the file system may not be frozen, and the device may be running.
        let _result = self.unfreeze();
        if let Some(device) = self.device() {
            let _result = device.signal(Signal::SIGCONT);
        }
    }
}

/// A shell process that unfreezes and unmounts the file system when its standard input closes. This
/// also happens if the lab is killed.
#[derive(Debug)]
struct CleanupProcess(Child);

/// `$1` is the mount point, `$2` the folder of nbdfuse and `$3` the image. Writers may need a
/// moment to exit, so the script tries to unmount for 5 s. The lazy unmount then always succeeds.
const CLEANUP_SCRIPT: &str = r#"
trap '' INT TERM HUP
cat >/dev/null
fsfreeze --unfreeze "$1"
tries=0
while mountpoint -q "$1" && ! umount "$1" && [ $tries -lt 50 ]; do tries=$((tries + 1)); sleep 0.1; done
umount -l "$1"
fusermount3 -u "$2" || fusermount3 -uz "$2"
rm -f "$3"
"#;

impl CleanupProcess {
    fn start(work_folder: &Path, mount: &Path) -> Result<Self, LabError> {
        let paths = [
            mount.to_owned(),
            work_folder.join("window"),
            work_folder.join("disk.img"),
        ];
        Command::new("sh")
            .args(["-c", CLEANUP_SCRIPT, "lab-cleanup"])
            .args(paths)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map(Self)
            .map_err(|source| LabError::ProgramMissing {
                program: "sh",
                package: "dash",
                source,
            })
    }
}

impl Drop for CleanupProcess {
    fn drop(&mut self) {
        // Closing the input starts the cleanup. Wait until it has finished, because the folder is
        // removed next.
        drop(self.0.stdin.take());
        let _result = self.0.wait();
    }
}

fn wait_until(awaited: &str, process: &Process, holds: impl Fn() -> bool) -> Result<(), LabError> {
    let deadline = clock::now() + MOUNT_TIMEOUT;
    while !holds() {
        if process.exit_status().is_some() || clock::now() >= deadline {
            return Err(LabError::Skipped(format!(
                "gave up waiting for {awaited}: {}",
                process.log_tail()
            )));
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// Runs a program. If it is missing or fails, this machine cannot simulate disk faults.
fn run_tool(program: &'static str, arguments: &[&str]) -> Result<(), LabError> {
    let skipped =
        |reason: String| LabError::Skipped(format!("{program} {}: {reason}", arguments.join(" ")));
    let output = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| {
            skipped(format!(
                "{error} (Debian: apt-get install e2fsprogs mount util-linux nbdkit \
                 libnbd-bin fuse3)"
            ))
        })?;
    if output.status.success() {
        Ok(())
    } else {
        Err(skipped(
            String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        ))
    }
}
