//! Lists the mirrors of all kinds with their sizes.

use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use domain::RepoId;

use super::UpkeepError;
use super::files::{entries, name};
use crate::Mirrors;
use crate::layout::{ACTIONS, SUBMODULES};

#[derive(Debug, Clone)]
pub struct StoredMirror {
    pub path: PathBuf,
    /// The repository, or a submodule's superproject. None for a mirror that all repositories share.
    pub owner: Option<RepoId>,
    /// The disk space that it takes, with its large files.
    pub bytes: u64,
    /// None if it is evicted or damaged.
    pub used_at: Option<SystemTime>,
}

impl Mirrors {
    /// Measures all mirrors. The least recently used comes first.
    pub async fn list(&self) -> Result<Vec<StoredMirror>, UpkeepError> {
        let root = self.root.clone();
        let listed = tokio::task::spawn_blocking(move || measure_all(&root)).await;
        listed.unwrap_or_else(|join| Err(join.into())).map_err(UpkeepError::List)
    }
}

/// Blocking.
fn measure_all(root: &Path) -> io::Result<Vec<StoredMirror>> {
    let mut all = Vec::new();
    for path in entries(root)? {
        let superproject = name(&path).strip_suffix(SUBMODULES).and_then(|id| id.parse().ok());
        if superproject.is_some() || name(&path) == ACTIONS {
            all.extend(entries(&path)?.into_iter().map(|path| measure(path, superproject)));
        } else if let Ok(repo) = name(&path).parse() {
            all.push(measure(path, Some(repo)));
        }
    }
    all.sort_by_key(|mirror| mirror.used_at);
    Ok(all)
}

/// Blocking.
fn measure(path: PathBuf, owner: Option<RepoId>) -> StoredMirror {
    StoredMirror { owner, bytes: safe_fs::measure_tree(&path).bytes, used_at: last_use(&path), path }
}

pub(super) fn last_use(mirror: &Path) -> Option<SystemTime> {
    mirror.join("HEAD").metadata().and_then(|head| head.modified()).ok()
}
