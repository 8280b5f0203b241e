//! Copies directories of the node to a machine. Blocking.

use std::io;
use std::path::{Path, PathBuf};

use machines::{Change, Files, SentTree, path_bytes};

use attempt::machine::files::{CopyMode, TreeCopy, TreeEntry};

/// Returns the path whose existence says that a directory has arrived whole.
pub(super) fn completion_mark(directory: &Path) -> PathBuf {
    directory.with_added_extension("complete")
}

pub(super) fn send(files: &Files, tree: TreeCopy) -> io::Result<Option<SentTree>> {
    let TreeCopy { from, to, mode, write_guard: _write_guard } = tree;
    let before = match mode {
        CopyMode::Once => return send_once(files, &from, &to),
        CopyMode::NewCheckout => vec![Change::Empty { path: path_bytes(&to) }],
        CopyMode::UpdatedCheckout { removed } => {
            let remove = |entry: TreeEntry| {
                let path = path_bytes(&to.join(entry.path));
                // A directory stays if it has untracked files.
                if entry.is_directory { Change::RemoveIfEmpty { path } } else { Change::Remove { path } }
            };
            let git = Change::Remove { path: path_bytes(&to.join(".git")) };
            removed.into_iter().map(remove).chain([git]).collect()
        }
    };
    files.send_tree(&from, &to, &before, &[Change::RefreshIndex { path: path_bytes(&to) }]).map(Some)
}

fn send_once(files: &Files, from: &Path, to: &Path) -> io::Result<Option<SentTree>> {
    let mark = completion_mark(to);
    if files.inspect(&mark)?.is_some() {
        return Ok(None);
    }
    files.send_tree(from, to, &[], &[Change::Directory { path: path_bytes(&mark) }]).map(Some)
}
