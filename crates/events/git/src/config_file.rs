//! Reads `.gitmodules` or `.lfsconfig` from a commit. The settings are returned as data and never applied to
//! the node's git.

use std::path::Path;
use std::time::Duration;

use super::Error;
use super::config_file_error::{ConfigFileError, MAX_BYTES};
use super::git::Git;

/// Returns the file's (key, value) pairs in order, as `git config --list` prints them. A missing file gives
/// an empty list. The inner error describes an invalid file.
pub(super) async fn read_config_file(
    mirror: &Path,
    commit: &str,
    name: &str,
    timeout: Duration,
) -> Result<Result<Vec<(String, String)>, ConfigFileError>, Error> {
    let git = Git::new(mirror, timeout);
    let listing = git.run(&["ls-tree", "-z", "-l", "--full-tree", commit, "--", name]).await?;
    let listing = String::from_utf8_lossy(&listing);
    let Some((facts, _)) = listing.split_once('\t') else { return Ok(Ok(Vec::new())) };
    let facts: Vec<_> = facts.split_whitespace().collect();
    let [mode, kind, object, size] = facts[..] else { return Ok(Ok(Vec::new())) };
    if !mode.starts_with("100") || size.parse().is_ok_and(|size: u64| size > MAX_BYTES) {
        return Ok(Err(ConfigFileError::NotSmallFile {
            kind: kind.to_owned(),
            mode: mode.to_owned(),
            size: size.to_owned(),
        }));
    }
    match git.run(&["config", "--blob", object, "--no-includes", "-z", "--list"]).await {
        Ok(listed) => Ok(Ok(entries(&String::from_utf8_lossy(&listed)))),
        Err(Error::Failed { stderr, .. }) => Ok(Err(ConfigFileError::Syntax { stderr })),
        Err(error) => Err(error),
    }
}

fn entries(listed: &str) -> Vec<(String, String)> {
    let entry = |entry: &str| {
        let (key, value) = entry.split_once('\n').unwrap_or((entry, ""));
        (key.to_owned(), value.to_owned())
    };
    listed.split_terminator('\0').map(entry).collect()
}
