//! The changes of a set-up to its checkout that no file of a snapshot can stand for: removed paths, and new settings of
//! git. Each job has its own `.git/config`, with its branch and its credentials.

use std::ffi::{CString, OsStr};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use safe_fs::Folder;
use serde::{Deserialize, Serialize};

/// The name of the list beside the trees.
pub(super) const FILE: &str = "edits";
const MAX_CONFIG_BYTES: u64 = 1 << 20;

/// Paths are relative to the workspace.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct CheckoutEdits {
    pub(super) removed: Vec<Vec<u8>>,
    /// The path of git's configuration, and the text to add to it.
    pub(super) git_settings: Option<(PathBuf, String)>,
}

pub(super) fn read_config(workspace: BorrowedFd<'_>, path: &Path) -> io::Result<String> {
    let file = safe_fs::open_beneath(workspace, path, OFlags::RDONLY | OFlags::NONBLOCK)?;
    let mut text = String::new();
    File::from(file).take(MAX_CONFIG_BYTES).read_to_string(&mut text).map(|_| text)
}

/// Returns the settings that `after` has beyond `before`, each below its section. None if one was changed or removed.
pub(super) fn added_settings(before: &str, after: &str) -> Option<String> {
    let mut known = before.lines().peekable();
    let mut section = "";
    let mut added = String::new();
    for line in after.lines() {
        let is_section = line.starts_with('[');
        section = if is_section { line } else { section };
        if known.next_if_eq(&line).is_none() && !is_section {
            added.extend([section, "\n", line, "\n"]);
        }
    }
    known.next().is_none().then_some(added)
}

/// Repeats the edits of a snapshot that was unpacked to `unpacked`. May be repeated after an interruption. Blocking.
pub fn repeat_edits(unpacked: &Path, workspace: &Folder) -> io::Result<()> {
    let bytes = match fs::read(unpacked.join(FILE)) {
        // An earlier release has built the snapshot.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read?,
    };
    let CheckoutEdits { removed, git_settings } = codec::decode(&bytes, bytes.len())?;
    let root = workspace.open()?;
    for path in removed.iter().map(|bytes| Path::new(OsStr::from_bytes(bytes))) {
        let Some((folder, name)) = path.parent().zip(path.file_name()) else { continue };
        let removal = safe_fs::open_beneath(root.as_fd(), &Path::new(".").join(folder), OFlags::DIRECTORY)
            .and_then(|folder| safe_fs::remove_at(folder.as_fd(), &CString::new(name.as_bytes())?));
        removal.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
    }
    let Some((path, text)) = git_settings else { return Ok(()) };
    let config =
        safe_fs::open_beneath(root.as_fd(), &path, OFlags::WRONLY | OFlags::APPEND | OFlags::NONBLOCK)?;
    File::from(config).write_all(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_added_settings_can_be_repeated() {
        let before = "[core]\n\tbare = false\n[branch \"main\"]\n\tremote = origin\n";
        let after = before.replace("false\n", "false\n\thooksPath = .husky/_\n") + "[user]\n\tname = CI\n";
        let added = "[core]\n\thooksPath = .husky/_\n[user]\n\tname = CI\n";
        assert_eq!(added_settings(before, &after).as_deref(), Some(added));
        assert_eq!(added_settings(before, &before.replace("false", "true")), None);
    }
}
