//! What the checkout of a set-up has written. Its snapshot holds everything else in the workspace.

use std::path::Path;
use std::time::SystemTime;
use std::{fs, io};

use safe_fs::Folder;
use serde::{Deserialize, Serialize};
use storage::snapshots::FileIndex;
use traced::blocking;

use super::directories::AttemptDirectory;

const FILE: &str = "checked-out";

#[derive(Serialize, Deserialize)]
pub struct CheckedOut {
    /// Relative to the workspace.
    pub path: String,
    pub index: FileIndex,
}

impl CheckedOut {
    /// Call before the next step starts.
    pub(crate) async fn write(
        directories: &AttemptDirectory,
        workspace: Folder,
        path: String,
    ) -> io::Result<()> {
        let file = directories.staging.join(FILE);
        blocking(move || {
            let index = FileIndex::read(&workspace, Path::new(&path))?;
            fs::write(file, codec::encode(&Self { path, index })?)
        })
        .await
    }

    /// Returns when the checkout had ended, by the clock of the file system. Returns None if the set-up has none. Blocking.
    pub fn time(directories: &AttemptDirectory) -> Option<SystemTime> {
        fs::metadata(directories.staging.join(FILE)).and_then(|found| found.modified()).ok()
    }

    /// Returns None if the set-up has no checkout.
    pub async fn read(directories: &AttemptDirectory) -> io::Result<Option<Self>> {
        let file = directories.staging.join(FILE);
        blocking(move || match fs::read(file) {
            Ok(bytes) => Ok(Some(codec::decode(&bytes, bytes.len())?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        })
        .await
    }
}
