//! The folder of a cluster. A temporary one is removed together with the cluster.
//!
//! If the lab was killed, the next lab removes its folder.

use std::fs;
use std::path::{Path, PathBuf};

use crate::LabError;

const FOLDER_PREFIX: &str = "tanist-lab-";
/// Contains the process ID of the lab that uses the folder.
const OWNER_FILE: &str = "lab.pid";

#[derive(Debug)]
pub(crate) enum Folder {
    /// Chosen by the user, who also removes it.
    Named(PathBuf),
    Temporary(tempfile::TempDir),
}

impl Folder {
    /// Creates the `named` folder, or a temporary one in `parent` (default: the system's folder for
    /// temporary files).
    pub(crate) fn make(named: Option<&Path>, parent: Option<&Path>) -> Result<Self, LabError> {
        if let Some(path) = named {
            fs::create_dir_all(path).map_err(LabError::file("make", path))?;
            return fs::canonicalize(path)
                .map(Self::Named)
                .map_err(LabError::file("find", path));
        }

        let parent = parent.map_or_else(std::env::temp_dir, Path::to_path_buf);
        remove_abandoned(&parent);
        let temporary = tempfile::Builder::new()
            .prefix(FOLDER_PREFIX)
            .tempdir_in(&parent)
            .map_err(LabError::file("make a folder in", &parent))?;
        let owner = temporary.path().join(OWNER_FILE);
        fs::write(&owner, std::process::id().to_string())
            .map_err(LabError::file("write", &owner))?;
        Ok(Self::Temporary(temporary))
    }

    pub(crate) fn path(&self) -> &Path {
        match self {
            Self::Named(path) => path,
            Self::Temporary(temporary) => temporary.path(),
        }
    }
}

/// Removes the folders of lab processes that no longer exist. Ignores errors.
fn remove_abandoned(parent: &Path) {
    let Ok(entries) = fs::read_dir(parent) else {
        return;
    };

    for path in entries.flatten().map(|entry| entry.path()) {
        let is_lab_folder = path
            .file_name()
            .and_then(|name| name.to_str())
            .is_some_and(|name| name.starts_with(FOLDER_PREFIX));
        let owner = fs::read_to_string(path.join(OWNER_FILE))
            .ok()
            .and_then(|text| text.parse::<u32>().ok());
        if is_lab_folder
            && owner.is_some_and(|pid| !Path::new("/proc").join(pid.to_string()).exists())
        {
            let _result = fs::remove_dir_all(&path);
        }
    }
}
