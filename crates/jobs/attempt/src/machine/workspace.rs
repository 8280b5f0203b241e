//! Where a job sees its workspace.

use common::system::System;
use domain::{Repo, Run};
use job_context::contexts::environment::WORKSPACE;
use job_context::contexts::urls;

use crate::disk::directories::TEMP_MOUNT;

/// A job finds its workspace at [`WORKSPACE`], and perhaps also at the path that GitHub's runners use.
#[derive(Debug, Clone)]
pub struct Workspace {
    /// The value of `GITHUB_WORKSPACE`, in its portable form.
    pub path: String,
    /// The value of `RUNNER_TEMP`, in its portable form.
    pub temp: String,
    pub system: System,
    /// The `NAME` in `/home/runner/work/NAME/NAME`, if the workspace is there too.
    pub github_folder: Option<String>,
}

/// Returns the value of [`Workspace::github_folder`] for the jobs of a run.
pub(crate) fn github_folder(run: &Run, repo: Option<&Repo>) -> Option<String> {
    repo.filter(|_| *run.has_github_id_and_paths).map(|repo| folder_name(&urls::repository_name(repo)))
}

impl Workspace {
    pub(crate) fn native_path(&self) -> String {
        self.system.native_path(&self.path)
    }

    /// Converts each line of a list of paths or globs to the portable form, and replaces the prefixes `/workspace` and
    /// `/troupe/temp` with [`Self::path`] and [`Self::temp`].
    pub fn translate_paths(&self, paths: &str) -> String {
        let translate = |line: &str| {
            let (sign, path) = line.trim().strip_prefix('!').map_or(("", line.trim()), |path| ("!", path));
            match self.split_second_path(path) {
                Some((folder, rest)) if self.github_folder.is_some() => format!("{sign}{folder}{rest}"),
                _ if self.system == System::Windows => {
                    format!("{sign}{}", self.system.portable_path(path.trim()))
                }
                _ => line.to_owned(),
            }
        };
        paths.split('\n').map(translate).collect::<Vec<_>>().join("\n")
    }

    /// If `path` begins with the second path of a folder, returns that folder's first path and the rest.
    fn split_second_path<'a>(&self, path: &'a str) -> Option<(&str, &'a str)> {
        [(WORKSPACE, &self.path), (TEMP_MOUNT, &self.temp)].into_iter().find_map(|(second, first)| {
            let rest = path.strip_prefix(second)?;
            (rest.is_empty() || rest.starts_with('/')).then_some((first.as_str(), rest))
        })
    }
}

/// Returns `NAME` from `OWNER/NAME` with unsafe characters replaced, because the name comes from a URL and
/// ends up in a mount specification.
pub fn folder_name(repository: &str) -> String {
    let name = repository.rsplit('/').next().unwrap_or_default();
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c), "-");
    if name.trim_matches('.').is_empty() { "repository".to_owned() } else { name }
}
