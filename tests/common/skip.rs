//! Reports tests that this machine cannot run, for example without root. Include it with
//! `#[path = "common/skip.rs"] mod skip;`.

use std::io::Write;

/// Adds a test to the list that `make test` prints at its end.
pub(crate) fn skip(test: &str, reason: &str) {
    let folder = std::path::Path::new(env!("CARGO_TARGET_TMPDIR"));
    std::fs::create_dir_all(folder).expect("can create the folder of the list");
    let file = std::fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(folder.join("skipped.txt"));
    let line = format!("{test}: {reason}\n");
    file.and_then(|mut list| list.write_all(line.as_bytes()))
        .expect("can write the list of skipped tests");
    eprintln!("SKIPPED {line}");
}
