//! The logs of the nodes during a failover.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use nix::fcntl::OFlag;
use nix::sys::stat::Mode;
use tanist_lab::trio::{NODE_IDS, Trio};

use crate::test_trio::{TestTrio, is_done, options};
use crate::testbed::{BEFORE_KAFKA, PATIENCE, until, with_testbed};

/// Creates a named pipe that blocks each writer until somebody reads from it.
fn full_pipe(path: &Path) -> File {
    nix::unistd::mkfifo(path, Mode::S_IRWXU).unwrap();
    let mut pipe = File::options()
        .read(true)
        .write(true)
        .custom_flags(OFlag::O_NONBLOCK.bits())
        .open(path)
        .unwrap();

    while pipe.write_all(b"\n").is_ok() {}
    pipe
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn blocked_logs_delay_no_failover_and_show_it_later() {
    with_testbed(async |testbed| {
        let folder = tempfile::tempdir().unwrap();
        let trio = Trio::prepare(&testbed.cluster, folder.path(), options("auto")).unwrap();
        let mut pipes = NODE_IDS.map(|id| full_pipe(&trio.log_file(id).unwrap()));
        let topic = testbed.topic().await;
        let nodes = TestTrio::begin(trio, folder).await;
        nodes.await_ready().await;

        let fault = testbed.freeze_victim();
        let took = testbed.recovered(&topic, fault).await;
        assert!(took < BEFORE_KAFKA, "{took:?}");
        nodes.await_record(1, "an outcome", is_done).await;

        let mut logs = Vec::new();
        for words in [
            "this node leads the trio",
            "this node follows the trio leader",
            "kind=\"decided\"",
            "plan{id=",
            "}:kafka_request{api=",
            "kind=\"outcome\"",
        ] {
            until(words, PATIENCE, async || {
                for pipe in &mut pipes {
                    // This fails as soon as the pipe is empty, but keeps what it has read.
                    let _ = pipe.read_to_end(&mut logs);
                }
                String::from_utf8_lossy(&logs).contains(words).then_some(())
            })
            .await;
        }
    });
}
