//! Volumes that are folders of the workspace, such as `${{ github.workspace }}/settings:/settings`.
//!
//! The engine follows symlinks in a mount's source whenever it starts a container or copies its files. So
//! only services may mount a subfolder of the workspace: they start before any step has run, never start again,
//! and nothing is copied from them.

use std::path::{Path, PathBuf};

use containers::Error;
use containers::sidecar::Volume;
use domain::Container;

use crate::machine::workspace::Workspace;

#[derive(Debug, Clone)]
pub struct WorkspaceVolume {
    /// Relative to the workspace. Empty for the whole workspace.
    pub path: PathBuf,
    pub to: String,
    pub read_only: bool,
}

impl WorkspaceVolume {
    /// Removes the volumes that are folders of the workspace from a container, and returns them. Pure.
    pub(crate) fn extract_from_volumes(
        container: &mut Container,
        workspace: &Workspace,
        is_service: bool,
    ) -> Result<Vec<Self>, Error> {
        let mut folders = Vec::new();
        for text in std::mem::take(&mut container.volumes) {
            let found = text.split_once(':').and_then(|(from, rest)| {
                let from = safe_fs::normalized(Path::new(from));
                Some((from.strip_prefix(&workspace.path).ok()?.to_owned(), rest))
            });
            let Some((path, rest)) = found else {
                container.volumes.push(text);
                continue;
            };
            if !is_service && !path.as_os_str().is_empty() {
                return Err(volume_not_allowed(format!(
                    "{text:.200?}: only services can mount a part of the workspace"
                )));
            }
            // Parse the rest as a named volume, which has the same rules for the mount path and mode.
            let Volume { path: to, read_only, .. } =
                Volume::parse(&format!("workspace:{rest}"), Some(domain::RepoId(0)))?;
            folders.push(Self { path, to, read_only });
        }
        Ok(folders)
    }

    /// Fails if one folder is inside another, writable folder. A service could replace the inner folder with
    /// a symlink before the next service starts. Pure.
    pub(crate) fn check_nesting(all: &[&Self]) -> Result<(), Error> {
        let is_within = |inner: &Self, outer: &Self| {
            !outer.read_only && inner.path != outer.path && inner.path.starts_with(&outer.path)
        };
        match all.iter().find(|inner| all.iter().any(|outer| is_within(inner, outer))) {
            Some(inner) => Err(volume_not_allowed(format!(
                "{:?} is in another folder that a service can change",
                inner.path
            ))),
            None => Ok(()),
        }
    }
}

fn volume_not_allowed(why: String) -> Error {
    Error::NotAllowed { action: "mount a volume", why }
}
