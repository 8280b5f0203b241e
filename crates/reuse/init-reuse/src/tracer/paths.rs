//! Follows a path as the kernel does, and says which of its parts belong to the workspace.

use std::ffi::OsString;
use std::fs;
use std::path::{Component, Path, PathBuf};

use job_protocol::trace::Access;

/// Linux gives up after this many symbolic links.
const MAX_LINKS: usize = 40;

/// Returns every file and directory that the process passes on its way to `path`, and what it learns about each.
pub(super) fn resolve(pid: i32, path: &Path, access: Access, moves: bool) -> Vec<(Access, PathBuf)> {
    let mut left = Vec::new();
    let mut at = PathBuf::new();
    let mut found = Vec::new();
    let mut links = 0;
    push_parts(&mut left, path);
    while let Some(part) = left.pop() {
        match part.to_str() {
            Some("..") => _ = at.pop(),
            Some("self" | "thread-self") if at == Path::new("/proc") => at.push(pid.to_string()),
            _ => at.push(part),
        }
        match fs::symlink_metadata(&at) {
            Ok(file) if file.is_symlink() && links < MAX_LINKS => {
                links += 1;
                found.push((Access::Read, at.clone()));
                push_parts(&mut left, &fs::read_link(&at).unwrap_or_default());
                at.pop();
            }
            Ok(file) if left.is_empty() => {
                let only_opens =
                    file.is_dir() && (access == Access::Read && !moves || access == Access::Measured);
                found.push((if only_opens { Access::Seen } else { access }, at.clone()));
            }
            Ok(_) => found.push((Access::Seen, at.clone())),
            Err(_) => {
                found.push((Access::Seen, at));
                break;
            }
        }
    }
    found
}

/// Pushes the parts of a path so that the first is on top.
fn push_parts(stack: &mut Vec<OsString>, path: &Path) {
    let parts = path.components().rev().filter(|part| *part != Component::CurDir);
    stack.extend(parts.map(|part| part.as_os_str().to_owned()));
}

/// The places in a container whose content depends on the run.
pub(super) struct Places {
    workspace: PathBuf,
    event: PathBuf,
    actions: PathBuf,
}

impl Places {
    pub(super) fn new(control: &Path, workspace: &Path) -> Self {
        let workspace = fs::canonicalize(workspace).unwrap_or_else(|_| workspace.to_owned());
        Self { workspace, event: control.join("event.json"), actions: control.join("actions") }
    }

    /// Returns how the trace names a script. None for a file of a published action, whose libraries name all variables.
    pub(super) fn script_name<'a>(&self, path: &'a Path) -> Option<&'a Path> {
        (!path.starts_with(&self.actions)).then(|| path.strip_prefix(&self.workspace).unwrap_or(path))
    }

    /// Returns the record for an access, or None if it does not depend on the run.
    pub(super) fn classify(&self, access: Access, path: &Path) -> Option<(Access, PathBuf)> {
        if path == self.event && access == Access::Read {
            return Some((Access::Event, PathBuf::new()));
        }
        Some((access, path.strip_prefix(&self.workspace).ok()?.to_owned()))
    }
}
