//! Where a job sees its workspace.

use common::system::System;
use domain::{Repo, Run};
use job_context::contexts::urls;

#[derive(Debug, Clone)]
pub struct Workspace {
    /// The value of `GITHUB_WORKSPACE`, in its portable form.
    pub path: String,
    pub system: System,
    /// The `NAME` in `/home/runner/work/NAME/NAME`, if the workspace is there.
    pub github_folder: Option<String>,
}

/// Returns the value of [`Workspace::github_folder`] for the jobs of a run.
pub fn github_folder(run: &Run, repo: Option<&Repo>) -> Option<String> {
    repo.filter(|_| *run.has_github_id_and_paths).map(|repo| folder_name(&urls::repository_name(repo)))
}

impl Workspace {
    pub fn native_path(&self) -> String {
        self.system.native_path(&self.path)
    }

    /// Converts each line of a list of paths or globs to the portable form.
    pub fn translate_paths(&self, paths: &str) -> String {
        if self.system != System::Windows {
            return paths.to_owned();
        }

        let translate = |line: &str| {
            let (sign, path) = line.trim().strip_prefix('!').map_or(("", line.trim()), |path| ("!", path));
            format!("{sign}{}", self.system.portable_path(path.trim()))
        };
        paths.split('\n').map(translate).collect::<Vec<_>>().join("\n")
    }
}

/// Returns `NAME` from `OWNER/NAME` with unsafe characters replaced, because the name comes from a URL and
/// ends up in a mount specification.
pub fn folder_name(repository: &str) -> String {
    let name = repository.rsplit('/').next().unwrap_or_default();
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c), "-");
    if name.trim_matches('.').is_empty() { "repository".to_owned() } else { name }
}
