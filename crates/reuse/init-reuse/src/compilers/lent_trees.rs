//! Asks the node for a tree that it has ready. Renaming that into the container is faster than writing its files.

use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use job_protocol::wire::{LENT_TREE, TREE_REQUEST};
use serde_json::json;

use super::build_cache::BuildCache;

#[derive(Clone, Copy)]
pub enum Tree<'a> {
    /// The name of an object in the build cache, and the time for its files.
    Directory(&'a str, SystemTime),
    /// `TOOL/VERSION`.
    Tool(&'a Path),
}

/// Calls `place` with the tree's path, so that it can move the tree to `destination`. Returns None if the node lends
/// nothing to this job, and the error `NotFound` if it has no such object.
pub fn borrow<T>(
    tree: Tree<'_>,
    destination: &Path,
    place: impl FnOnce(&Path) -> io::Result<T>,
) -> Option<io::Result<T>> {
    let (draft, destination) = create_draft(destination).ok()?;
    let status = describe(tree, &draft, &destination)
        .and_then(|body| BuildCache::from_environment().post(TREE_REQUEST, &body));

    let placed = match status {
        Some(200) => Some(place(&draft.join(LENT_TREE))),
        Some(404) => Some(Err(io::ErrorKind::NotFound.into())),
        _ => None,
    };
    let _left = fs::remove_dir_all(draft);
    placed
}

/// Creates a folder near `destination`, but none of the missing ones above it, which the job could see after a miss.
/// Returns both paths without links, which the node does not follow.
fn create_draft(destination: &Path) -> io::Result<(PathBuf, PathBuf)> {
    let above =
        destination.ancestors().skip(1).find(|above| above.is_dir()).ok_or(io::ErrorKind::NotFound)?;
    let below = destination.strip_prefix(above).map_err(io::Error::other)?;
    let above = above.canonicalize()?;

    let draft = above.join(format!(".troupe-draft-{}", std::process::id()));
    fs::create_dir(&draft)?;
    Ok((draft, above.join(below)))
}

fn describe(tree: Tree<'_>, draft: &Path, destination: &Path) -> Option<String> {
    let mut request = match tree {
        Tree::Directory(object, modified) => {
            let time = modified.duration_since(SystemTime::UNIX_EPOCH).ok()?;
            json!({ "object": object, "modified": time.as_secs(), "modified_nanos": time.subsec_nanos() })
        }
        Tree::Tool(tool) => json!({ "tool": tool.to_str()? }),
    };
    request["draft"] = draft.to_str()?.into();
    request["destination"] = destination.to_str()?.into();
    Some(request.to_string())
}
