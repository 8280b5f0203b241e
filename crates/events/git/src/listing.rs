//! Lists everything that a commit tracks.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use domain::RepoId;

use super::git::Git;
use super::{Error, Mirrors, check_ref};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TrackedKind {
    File,
    Executable,
    Symlink,
    Directory,
    Submodule,
}

/// Each path of a commit with its kind and the id of its object. The root is left out.
pub type Listing = BTreeMap<PathBuf, (TrackedKind, String)>;

impl Mirrors {
    /// Lists a commit that [`Mirrors::ensure_commit`] has fetched.
    pub async fn list_commit(&self, repo: RepoId, commit: &str) -> Result<Listing, Error> {
        check_ref(commit)?;
        let listed =
            Git::new(&self.dir(repo), self.fetch_timeout).run(&["ls-tree", "-r", "-t", "-z", commit]).await?;
        Ok(listed.split(|byte| *byte == 0).filter_map(parse_entry).collect())
    }
}

/// Parses `MODE TYPE ID<tab>PATH`.
fn parse_entry(entry: &[u8]) -> Option<(PathBuf, (TrackedKind, String))> {
    let (head, path) = entry.split_at(entry.iter().position(|byte| *byte == b'\t')?);
    let (mode, rest) = str::from_utf8(head).ok()?.split_once(' ')?;
    let kind = match mode {
        "040000" => TrackedKind::Directory,
        "160000" => TrackedKind::Submodule,
        "120000" => TrackedKind::Symlink,
        "100755" => TrackedKind::Executable,
        _ => TrackedKind::File,
    };
    Some((Path::new(OsStr::from_bytes(&path[1..])).to_owned(), (kind, rest.split_once(' ')?.1.to_owned())))
}
