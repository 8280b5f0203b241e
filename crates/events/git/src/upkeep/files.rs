//! Work on a mirror's files without git.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::damage::SUSPECT_MARKER;
use crate::Error;
use crate::layout::{KNOWN_HOSTS, LARGE_FILES, TRIAL_MARKERS};

pub(super) const PACKS: &str = "objects/pack";
/// Has the packs of a damaged mirror until its next fetch.
pub(super) const SALVAGED: &str = "salvaged";
/// Has packs with those commits of an evicted mirror that are on no branch or tag.
pub(super) const ORPHANS: &str = "orphans";
/// No fetch would bring these back.
const IRREPLACEABLE: [&str; 4] = [SALVAGED, ORPHANS, TRIAL_MARKERS, KNOWN_HOSTS];

/// Runs blocking `work` on a path. `action` says in an error what was tried.
pub(super) async fn in_thread<T: Send + 'static>(
    action: &str,
    path: &Path,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, Error> {
    let owned = path.to_owned();
    let done = tokio::task::spawn_blocking(move || work(&owned)).await;
    done.unwrap_or_else(|join| Err(join.into()))
        .map_err(|source| Error::Io { action: format!("{action} {}", path.display()), source })
}

/// A missing directory has no entries. Blocking.
pub(super) fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Ok(Vec::new())
        }
        found => found?.map(|entry| Ok(entry?.path())).collect(),
    }
}

/// Blocking.
pub(super) fn packs_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut packs = entries(directory)?;
    packs.retain(|path| name(path).starts_with("pack-") && name(path).ends_with(".pack"));
    Ok(packs)
}

pub(super) fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Blocking.
pub(super) fn salvage(mirror: &Path, pack: &Path) -> io::Result<()> {
    fs::create_dir_all(mirror.join(SALVAGED))?;
    fs::rename(pack, mirror.join(SALVAGED).join(name(pack)))
}

/// Removes all of git's files. Remove `HEAD` before, so that a mirror that a crash leaves half empty is made again.
/// Blocking.
pub(super) fn remove_repository(mirror: &Path) -> io::Result<()> {
    for path in entries(mirror)? {
        match name(&path) {
            // Containers may have this directory mounted.
            "objects" if path.is_dir() => {
                entries(&path)?.iter().try_for_each(|inner| safe_fs::remove_tree(inner))?;
            }
            name if [LARGE_FILES, SUSPECT_MARKER].contains(&name) || IRREPLACEABLE.contains(&name) => {}
            _ => safe_fs::remove_tree(&path)?,
        }
    }
    Ok(())
}
