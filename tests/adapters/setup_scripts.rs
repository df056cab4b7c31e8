//! Tests the set-up script, without installing anything.

use std::path::PathBuf;
use std::process::{Command, Stdio};

#[test]
fn missing_packages_are_named_with_the_install_command() {
    let bare = tempfile::tempdir().unwrap();
    for tool in ["bash", "dirname", "id", "sed", "grep", "python3"] {
        if let Some(found) = ["/bin", "/usr/bin"]
            .map(|folder| PathBuf::from(folder).join(tool))
            .into_iter()
            .find(|path| path.exists())
        {
            std::os::unix::fs::symlink(found, bare.path().join(tool)).unwrap();
        }
    }

    // Without `apt-get` in the path, the script behaves as if the user may not install packages.
    let refused = command("setup.sh", &["demo"])
        .env("PATH", bare.path())
        .env("XDG_CACHE_HOME", bare.path())
        .output()
        .unwrap();
    let output = text(&refused.stdout);
    assert_eq!(
        refused.status.code(),
        Some(1),
        "{output}{}",
        text(&refused.stderr)
    );

    assert!(
        output.contains("missing Debian packages: gcc g++ make "),
        "{output}"
    );
    assert!(
        output.contains("apt-get install -y --no-install-recommends gcc g++ make "),
        "{output}"
    );
}

fn command(name: &str, arguments: &[&str]) -> Command {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("tests/setup")
        .join(name);
    let mut command = Command::new("/bin/bash");
    command.arg(path).args(arguments).stdin(Stdio::null());
    command
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
