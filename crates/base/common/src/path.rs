//! Simplifies paths.

use std::path::{Component, Path, PathBuf};

/// Removes `.` and `..` from an absolute path, without looking at any file.
#[must_use]
pub fn normalized(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => _ = plain.pop(),
            part => plain.push(part),
        }
    }
    plain
}
