//! The build script. It sets `TANIST_VERSION` to the release and its commit: "0.1.0 (1a2b3c4d)".
//!
//! A build without the Git repository, as in a container, gets the commit from `TANIST_COMMIT`.
//! Changes that are not committed do not show.

use std::path::Path;
use std::process::Command;

#[expect(
    clippy::disallowed_methods,
    reason = "Cargo gives a build script its input in variables"
)]
fn main() {
    println!("cargo:rerun-if-env-changed=TANIST_COMMIT");
    let given = std::env::var("TANIST_COMMIT").ok();
    let commit = match given
        .filter(|given| !given.is_empty())
        .or_else(checked_out_commit)
    {
        Some(commit) => format!("{commit:.8}"),
        None => "unknown commit".to_owned(),
    };

    let release = env!("CARGO_PKG_VERSION");
    println!("cargo:rustc-env=TANIST_VERSION={release} ({commit})");
}

fn checked_out_commit() -> Option<String> {
    // Ask Git only if this folder is itself a repository. If a copy of the sources lies inside
    // another repository, Git would report that repository's commit.
    if !Path::new(".git").exists() {
        return None;
    }

    for name in ["HEAD", "logs/HEAD"] {
        let file = git(&["rev-parse", "--git-path", name])?;
        // Cargo would take a missing file as changed in every build.
        if Path::new(&file).exists() {
            println!("cargo:rerun-if-changed={file}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
