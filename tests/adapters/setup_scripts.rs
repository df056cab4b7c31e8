//! Tests the scripts behind `make test` on a machine without tools. They install nothing here.

use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Stands in for Cargo, and says how it was called. It has every test, and those of `--lib` fail.
const CARGO: &str = r#"echo "cargo $*"
case "$*" in
  *--list) printf '%s: test\n' "$@" ;;
  *--lib*) exit 1 ;;
esac
"#;

/// Returns a folder for `PATH` with only basic tools, and with these scripts.
fn bare_machine(scripts: &[(&str, &str)]) -> tempfile::TempDir {
    let bare = tempfile::tempdir().unwrap();
    for tool in ["dirname", "grep", "mktemp", "rmdir", "sed"] {
        let places = ["/bin", "/usr/bin"].map(|folder| Path::new(folder).join(tool));
        let found = places.iter().find(|path| path.exists()).unwrap();
        symlink(found, bare.path().join(tool)).unwrap();
    }

    for (name, script) in scripts {
        let file = bare.path().join(name);
        std::fs::write(&file, format!("#!/bin/sh\n{script}")).unwrap();
        std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o755)).unwrap();
    }
    bare
}

fn check(command: &mut Command, machine: &Path, status: i32, part: &str) {
    let output = command
        .env("OSTYPE", "linux-gnu")
        .env("PATH", machine)
        .env("XDG_CACHE_HOME", machine)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(status), "{output:?}");
    assert!(text(&output.stdout).contains(part), "{output:?}");
}

#[test]
fn missing_packages_are_named_with_the_install_command() {
    let debian = bare_machine(&[("apt-get", "exit 9"), ("id", "echo 1000")]);
    let install = "apt-get install -y --no-install-recommends gcc g++ make ";
    check(
        &mut command("setup/setup.sh", &["demo"]),
        debian.path(),
        1,
        install,
    );

    let other = bare_machine(&[("cargo", "")]);
    check(
        &mut command("setup/setup.sh", &["test"]),
        other.path(),
        0,
        "with your package manager",
    );
}

#[test]
fn missing_tools_skip_their_tests_but_ci_needs_kafka() {
    let bare = bare_machine(&[("cargo", CARGO)]);
    let skipped = "\n  It needs Chromium: install";
    check(
        &mut command("runners/run.sh", &["test"]),
        bare.path(),
        0,
        skipped,
    );
    check(
        command("runners/run.sh", &["test"]).env("CI", "true"),
        bare.path(),
        1,
        "CI must not skip",
    );
}

#[test]
fn ignored_tests_run_if_their_target_and_tools_fit() {
    let bare = bare_machine(&[("cargo", CARGO), ("chromium", "")]);
    let started = "--test=demo -- --ignored --exact browser_";
    check(
        &mut command("runners/run.sh", &["test"]),
        bare.path(),
        0,
        started,
    );
    check(
        &mut command("runners/run.sh", &["check"]),
        bare.path(),
        1,
        "FAILED: ",
    );
}

#[test]
fn name_that_matches_no_test_fails() {
    let bare = bare_machine(&[("cargo", ""), ("chromium", "")]);
    check(
        &mut command("runners/run.sh", &["test"]),
        bare.path(),
        1,
        "has no ignored test",
    );
}

fn command(name: &str, arguments: &[&str]) -> Command {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("tests")
        .join(name);
    let mut command = Command::new("/bin/bash");
    command
        .arg(path)
        .args(arguments)
        .env_remove("CI")
        .stdin(Stdio::null());
    command
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
