//! Finds the Python environment of the tests. Include it with
//! `#[path = "common/python.rs"] mod python;`.

use std::path::PathBuf;

/// Returns the interpreter that `tests/setup/setup.sh` installs.
#[expect(
    clippy::disallowed_methods,
    reason = "the path of the cache depends on environment variables"
)]
pub(crate) fn python() -> Option<PathBuf> {
    let set = |name: &str| {
        std::env::var(name)
            .ok()
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let cache = set("XDG_CACHE_HOME").or_else(|| Some(set("HOME")?.join(".cache")))?;
    Some(cache.join("tanist/python/bin/python3"))
}
