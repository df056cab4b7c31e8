//! Values that come from files, such as certificates. A changed file applies without a restart.

use std::error::Error;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

/// When each file was last changed.
type Versions = Vec<Option<SystemTime>>;

type Load<T> = dyn Fn() -> anyhow::Result<T> + Send + Sync;

/// A value that is loaded again when the modification time of one of its files changes.
pub struct Reloadable<T> {
    files: Vec<PathBuf>,
    load: Box<Load<T>>,
    current: Mutex<Current<T>>,
}

struct Current<T> {
    value: T,
    versions: Versions,
    /// Why newer files were not loaded. The log says each reason only once.
    error: Option<String>,
}

impl<T: Clone + 'static> Reloadable<T> {
    /// Loads the value, and again each time that one of the files has changed.
    ///
    /// Errors: the first load has failed. If a later load fails, the old value stays in use.
    pub fn new<E: Error + Send + Sync + 'static>(
        files: Vec<PathBuf>,
        load: impl Fn() -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<Self, E> {
        let current = Mutex::new(Current {
            versions: versions(&files),
            value: load()?,
            error: None,
        });
        let load = Box::new(move || load().map_err(anyhow::Error::new));
        Ok(Self {
            files,
            load,
            current,
        })
    }

    /// Lets a reloaded value replace the present one only if it passes this check.
    pub fn only_if<E: Error + Send + Sync + 'static>(
        self,
        check: impl Fn(&T) -> Result<(), E> + Send + Sync + 'static,
    ) -> Self {
        let load = self.load;
        let load = Box::new(move || {
            let value = load()?;
            check(&value)?;
            Ok(value)
        });
        Self { load, ..self }
    }

    /// Checks the files on each call, and returns the newest value that could be loaded.
    pub fn get(&self) -> T {
        let versions = versions(&self.files);
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if current.versions != versions {
            match (self.load)() {
                Ok(value) => {
                    *current = Current {
                        value,
                        versions,
                        error: None,
                    }
                }
                // Perhaps only one of the files has been replaced so far. The next call tries
                // again.
                Err(error) => {
                    let error = format!("{error:#}");
                    if current.error.as_ref() != Some(&error) {
                        tracing::warn!(
                            %error,
                            "cannot use the changed files; the old ones stay in use"
                        );
                    }
                    current.error = Some(error);
                }
            }
        }
        current.value.clone()
    }
}

fn versions(files: &[PathBuf]) -> Versions {
    files
        .iter()
        .map(|file| {
            std::fs::metadata(file)
                .and_then(|found| found.modified())
                .ok()
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn changed_file_applies_unless_it_is_broken() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("number");
        let start = SystemTime::UNIX_EPOCH;
        let write = |text: &str, seconds: u64| {
            std::fs::write(&file, text).unwrap();
            let changed = start + Duration::from_secs(seconds);
            std::fs::File::options()
                .write(true)
                .open(&file)
                .unwrap()
                .set_modified(changed)
                .unwrap();
        };

        write("1", 0);
        let read = file.clone();
        let number = Reloadable::new(vec![file.clone()], move || {
            std::fs::read_to_string(&read).unwrap().parse::<u32>()
        });
        let number = number.unwrap();
        assert_eq!(number.get(), 1);
        write("2", 1);
        assert_eq!(number.get(), 2);
        write("half", 2);
        assert_eq!(number.get(), 2);
        write("3", 3);
        assert_eq!(number.get(), 3);
    }
}
