//! Where the containers of a job see its workspace.

use domain::{Repo, Run};

use super::Parts;
use super::control::Directories;
use crate::contexts::environment::WORKSPACE;
use crate::contexts::urls;
use containers::Mount;

/// Has a directory for each repository on GitHub's runners, with the workspace in it.
const WORK: &str = "/home/runner/work";

/// The workspace is always at [`WORKSPACE`], and may also be at GitHub's path.
#[derive(Debug, Clone)]
pub(super) struct Workspace {
    /// The path that the job is told.
    pub(super) path: String,
    /// Those beside the one at [`WORKSPACE`].
    pub(super) mounts: Vec<Mount>,
}

impl Workspace {
    pub(super) fn of(parts: &Parts, directories: &Directories, run: &Run, repo: Option<&Repo>) -> Self {
        let Some(repo) = repo.filter(|_| *run.is_like_github) else {
            return Self { path: parts.seen(&directories.workspace, WORKSPACE), mounts: Vec::new() };
        };
        let name = folder_name(&urls::repository(repo));
        let (parent, path) = (format!("{WORK}/{name}"), format!("{WORK}/{name}/{name}"));
        Self {
            path: parts.seen(&directories.workspace, &path),
            mounts: vec![
                Mount::writable(directories.around_workspace.clone(), parent),
                Mount::writable(directories.workspace.clone(), path),
            ],
        }
    }

    /// All mounts, for containers other than the job's own.
    pub(super) fn all_mounts(&self, directories: &Directories) -> Vec<Mount> {
        let mut all = vec![Mount::writable(directories.workspace.clone(), WORKSPACE)];
        all.extend(self.mounts.iter().cloned());
        all
    }

    /// Rewrites the lines of a list of paths or globs that begin with [`WORKSPACE`] to begin with [`Self::path`].
    pub(super) fn respelled(&self, paths: &str) -> String {
        let respell = |line: &str| {
            let (sign, path) = line.trim().strip_prefix('!').map_or(("", line.trim()), |path| ("!", path));
            match path.strip_prefix(WORKSPACE).filter(|rest| rest.is_empty() || rest.starts_with('/')) {
                Some(rest) if !self.mounts.is_empty() => format!("{sign}{}{rest}", self.path),
                _ => line.to_owned(),
            }
        };
        paths.split('\n').map(respell).collect::<Vec<_>>().join("\n")
    }
}

/// The last part of `OWNER/NAME`. It comes from a URL, and becomes part of a mount's description.
fn folder_name(repository: &str) -> String {
    let name = repository.rsplit('/').next().unwrap_or_default();
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c), "-");
    if name.trim_matches('.').is_empty() { "repository".to_owned() } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_paths_are_respelled_and_odd_names_are_made_plain() {
        let workspace =
            Workspace { path: "/w/a/a".to_owned(), mounts: vec![Mount::writable("/x".into(), "/w/a")] };
        let paths = "/workspace\n !/workspace/b\n/workspaces\nworkspace/c";
        assert_eq!(workspace.respelled(paths), "/w/a/a\n!/w/a/a/b\n/workspaces\nworkspace/c");
        assert_eq!(["team/my.app", "team/..", "a:b"].map(folder_name), ["my.app", "repository", "a-b"]);
    }
}
