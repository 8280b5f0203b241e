//! Where the containers of a job see its workspace.

use containers::Mount;
use domain::{Repo, Run};
use expansion::contexts::environment::WORKSPACE;
use expansion::contexts::urls;

use crate::disk::directories::AttemptDirectory;
use crate::node::services::NodeServices;

/// Where container steps see the workspace, as on GitHub.
pub(crate) const GITHUB_WORKSPACE: &str = "/github/workspace";

/// The home directory that a job's container steps share, as on GitHub.
pub(crate) const GITHUB_HOME: &str = "/github/home";

/// On GitHub's runners, the workspace is `NAME/NAME` below this directory.
const GITHUB_WORK_DIRECTORY: &str = "/home/runner/work";

/// A job's workspace paths. The workspace is always mounted at [`WORKSPACE`], and may also be mounted at the
/// path that GitHub's runners use.
#[derive(Debug, Clone)]
pub(crate) struct Workspace {
    /// The value of `GITHUB_WORKSPACE`.
    pub(crate) path: String,
    /// Mounts in addition to the one at [`WORKSPACE`].
    pub(crate) mounts: Vec<Mount>,
}

impl Workspace {
    pub(crate) fn new(
        node: &NodeServices,
        directories: &AttemptDirectory,
        run: &Run,
        repo: Option<&Repo>,
    ) -> Self {
        let Some(repo) = repo.filter(|_| *run.is_like_github) else {
            return Self { path: node.path_in_job(&directories.workspace, WORKSPACE), mounts: Vec::new() };
        };
        let name = folder_name(&urls::repository_name(repo));
        let (parent, path) =
            (format!("{GITHUB_WORK_DIRECTORY}/{name}"), format!("{GITHUB_WORK_DIRECTORY}/{name}/{name}"));
        Self {
            path: node.path_in_job(&directories.workspace, &path),
            mounts: vec![
                Mount::writable(directories.workspace_parent.clone(), parent),
                Mount::writable(directories.workspace.clone(), path),
            ],
        }
    }

    /// Returns all workspace mounts, for containers other than the job's own.
    pub(crate) fn all_mounts(&self, directories: &AttemptDirectory) -> Vec<Mount> {
        let mut all = vec![Mount::writable(directories.workspace.clone(), WORKSPACE)];
        all.extend(self.mounts.iter().cloned());
        all
    }

    /// Replaces the prefix [`WORKSPACE`] with [`Self::path`] in each line of a list of paths or globs.
    pub(crate) fn translate_paths(&self, paths: &str) -> String {
        let translate = |line: &str| {
            let (sign, path) = line.trim().strip_prefix('!').map_or(("", line.trim()), |path| ("!", path));
            match path.strip_prefix(WORKSPACE).filter(|rest| rest.is_empty() || rest.starts_with('/')) {
                Some(rest) if !self.mounts.is_empty() => format!("{sign}{}{rest}", self.path),
                _ => line.to_owned(),
            }
        };
        paths.split('\n').map(translate).collect::<Vec<_>>().join("\n")
    }
}

/// Returns `NAME` from `OWNER/NAME` with unsafe characters replaced, because the name comes from a URL and
/// ends up in a mount specification.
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
        assert_eq!(workspace.translate_paths(paths), "/w/a/a\n!/w/a/a/b\n/workspaces\nworkspace/c");
        assert_eq!(["team/my.app", "team/..", "a:b"].map(folder_name), ["my.app", "repository", "a-b"]);
    }
}
