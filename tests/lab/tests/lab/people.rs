//! Tests of the `tanist-lab` commands, and of what remains when the lab is killed.

use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use tanist_lab::client::Probe;
use tanist_lab::control::Description;
use tanist_lab::{Acks, Listener, NodeId};
use tanist_platform::clock;

use crate::alone::alone;

const PATIENCE: Duration = Duration::from_secs(180);

fn lab(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_tanist-lab"))
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

fn output_text(output: &Output) -> String {
    format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}

fn alive(pid: u32) -> bool {
    // A zombie has exited, but its new parent has not reaped it yet.
    std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

async fn until(awaited: &str, mut holds: impl FnMut() -> bool) {
    let end = clock::now() + PATIENCE;
    while !holds() {
        assert!(clock::now() < end, "waited {PATIENCE:?} for {awaited}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Runs `tanist-lab up`. Returns its process and the description of the cluster.
async fn up(dir: &str, arguments: &[&str]) -> (Child, Description) {
    // `setpriv` kills it together with the test's thread if an assertion fails.
    let mut up = Command::new("setpriv")
        .args([
            "--pdeathsig",
            "KILL",
            "--",
            env!("CARGO_BIN_EXE_tanist-lab"),
            "up",
            "--dir",
            dir,
        ])
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();

    until("the cluster to start", || {
        assert!(up.try_wait().unwrap().is_none(), "tanist-lab up has exited");
        Description::read(Path::new(dir)).is_ok()
    })
    .await;
    (up, Description::read(Path::new(dir)).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
async fn commands_inject_and_heal_faults_and_brokers_die_with_lab() {
    let _turn = alone();
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().to_str().unwrap();
    let (mut up, description) = up(dir, &["--kafka", "4.1.0", "--combined", "--tuned"]).await;
    assert_eq!(description.kafka, "4.1.0");
    let pids: Vec<u32> = description
        .brokers
        .iter()
        .map(|broker| broker.pid.unwrap())
        .collect();

    assert_eq!(pids.len(), 3);

    let created = lab(&[
        "topic",
        dir,
        "orders",
        "--partitions",
        "3",
        "--leader",
        "b2",
    ]);

    assert!(created.status.success(), "{}", output_text(&created));
    let killed = lab(&["fault", dir, "kill b1"]);
    assert!(killed.status.success(), "{}", output_text(&killed));
    until("b1 to exit", || !alive(pids[0])).await;
    let temporary = lab(&[
        "fault",
        dir,
        "client-cut b2",
        "--after",
        "10ms",
        "--duration",
        "50ms",
    ]);

    assert!(
        output_text(&temporary).contains("injected and healed: client-cut b2"),
        "{}",
        output_text(&temporary)
    );
    let refused = lab(&["fault", dir, "disk-freeze b2"]);
    assert_eq!(refused.status.code(), Some(1), "{}", output_text(&refused));
    assert!(
        output_text(&refused).contains("--freezable-disks"),
        "{}",
        output_text(&refused)
    );

    let simulated = lab(&["fault", dir, "disk-fail b2"]);
    assert!(
        output_text(&simulated).contains("only simulated clusters"),
        "{}",
        output_text(&simulated)
    );
    assert_eq!(
        lab(&["fault", dir, "maim b2"]).status.code(),
        Some(2),
        "an unknown fault is wrong usage"
    );

    assert!(output_text(&lab(&["status", dir])).contains("active faults: kill b1"));
    let healed = lab(&["heal", dir]);
    assert!(
        output_text(&healed).contains("healed: kill b1"),
        "{}",
        output_text(&healed)
    );
    let new_pid = Description::read(Path::new(dir)).unwrap().brokers[0]
        .pid
        .unwrap();
    assert_ne!(new_pid, pids[0]);

    up.kill().unwrap();
    up.wait().unwrap();
    until("all brokers to exit with the lab", || {
        ![new_pid, pids[1], pids[2]].into_iter().any(alive)
    })
    .await;
    assert_eq!(lab(&["status", "/nowhere"]).status.code(), Some(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
async fn one_heal_ends_repeated_and_overlapping_faults() {
    let _turn = alone();
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().to_str().unwrap();
    let (mut up, _) = up(dir, &["--tuned"]).await;
    let succeeds = |arguments: &[&str]| {
        let output = lab(arguments);
        assert!(output.status.success(), "{}", output_text(&output));
        output_text(&output)
    };
    let starts = |node: i32| {
        let log = std::fs::read_to_string(format!("{dir}/node-{node}/server.log")).unwrap();
        log.matches("Kafka Server started").count()
    };

    for fault in [
        "terminate b2",
        "terminate b2",
        "hang b2",
        "controller-cut b2",
        "kill b3",
    ] {
        succeeds(&["fault", dir, fault]);
    }
    succeeds(&["heal", dir]);

    assert!(succeeds(&["status", dir]).contains("active faults: none"));
    until("b2 and b3 to start again", || {
        starts(2) == 2 && starts(3) == 2
    })
    .await;

    succeeds(&["down", dir]);
    up.wait().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
async fn kafka_3_9_runs_until_the_down_command() {
    let _turn = alone();
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().to_str().unwrap();
    let (mut up, description) = up(dir, &["--kafka", "3.9.1", "--combined"]).await;
    assert_eq!(description.kafka, "3.9.1");
    let created = lab(&[
        "topic",
        dir,
        "orders",
        "--partitions",
        "3",
        "--leader",
        "b1",
    ]);

    assert!(created.status.success(), "{}", output_text(&created));
    let listener = Listener::Tanist(NodeId(1)).to_string();
    let probe = Probe::new(
        description
            .brokers
            .iter()
            .map(|broker| broker.listeners[&listener])
            .collect(),
        "orders",
        3,
    );

    let recovery = probe
        .first_success(Acks::All, clock::now(), Duration::from_secs(20))
        .await;
    assert!(recovery.worst().is_some(), "{recovery:?}");

    let down = lab(&["down", dir]);
    assert!(down.status.success(), "{}", output_text(&down));
    until("the lab to exit", || up.try_wait().unwrap().is_some()).await;
    assert!(up.wait().unwrap().success());
    assert!(
        !description
            .brokers
            .iter()
            .any(|broker| alive(broker.pid.unwrap())),
        "a broker is still running"
    );
}

/// This is what `make demo` runs.
#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Kafka")]
fn demo_plays_two_failovers_and_loses_no_record() {
    let _turn = alone();
    let demo = lab(&["demo", "--llm", "off"]);
    let printed = output_text(&demo);
    assert!(demo.status.success(), "{printed}");
    assert_eq!(
        printed.matches("accepts writes again").count(),
        2,
        "{printed}"
    );
    assert!(printed.contains("   0 of "), "{printed}");
}
