//! Runs tests on real clusters one at a time: two cores are too few for two clusters. Include it
//! with `#[path = "common/alone.rs"] mod alone;`.

use std::fs::File;
use std::path::Path;

/// Waits until no other test uses a cluster. The next test may start when the returned file is
/// dropped.
#[must_use = "the next test starts as soon as this is dropped"]
pub(crate) fn alone() -> File {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR"));
    std::fs::create_dir_all(folder).expect("can create the folder of the lock");
    let file = File::create(folder.join("alone.lock")).expect("can create the lock");
    file.lock().expect("can lock");
    file
}
