//! Watches the `PAUSE` file in the data directory.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::mpsc;

use tanist_controller::event::PauseFile;

const PAUSE_FILE_POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) async fn check(path: &Path) -> PauseFile {
    match tokio::fs::try_exists(path).await {
        Ok(false) => PauseFile::Absent,
        Ok(true) => PauseFile::Present,
        Err(_) => PauseFile::Unreadable,
    }
}

/// Reports every change of the pause file after the state `last`.
pub(crate) async fn watch(path: PathBuf, mut last: PauseFile, changes: mpsc::Sender<PauseFile>) {
    let mut ticks = tokio::time::interval(PAUSE_FILE_POLL_INTERVAL);
    loop {
        ticks.tick().await;
        let current = check(&path).await;
        if last != current {
            last = current;
            if changes.send(current).await.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn pause_file_change_is_reported_once() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("PAUSE");
        assert_eq!(check(&path).await, PauseFile::Absent);
        std::fs::write(&path, "").unwrap();
        assert_eq!(check(&path).await, PauseFile::Present);
        assert_eq!(
            check(&path.join("below a file")).await,
            PauseFile::Unreadable
        );

        let (changes, mut reported) = mpsc::channel(4);
        let watching = tokio::spawn(watch(path.clone(), PauseFile::Present, changes));
        std::fs::remove_file(&path).unwrap();
        assert_eq!(
            reported.recv().await,
            Some(PauseFile::Absent),
            "only changes are reported"
        );
        watching.abort();
    }
}
