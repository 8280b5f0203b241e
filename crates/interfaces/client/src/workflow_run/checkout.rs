//! Finds the git checkout around a workflow file: its directory, commit, branch and name.

use std::path::{Path, PathBuf};

use domain::RepoName;

use crate::git::{self, Git};
use crate::paths;

/// Directories that may hold workflow files. A node reads only the first one that exists.
pub(crate) const WORKFLOW_DIRECTORIES: [&str; 4] =
    [".troupe/workflows", ".forgejo/workflows", ".gitea/workflows", ".github/workflows"];
/// Branches to try, in order, if `origin/HEAD` does not name the default branch.
const COMMON_DEFAULT_BRANCHES: [&str; 2] = ["refs/heads/main", "refs/heads/master"];

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Git(#[from] git::Error),
    #[error(
        "{} is not in a git checkout, and jobs get their sources from git; run `git init` in its folder, no \
         commit is needed (git: {message})",
        file.display()
    )]
    NoCheckout { file: PathBuf, message: String },
    #[error(
        "nodes do not look for workflows at {path}: they read .yml and .yaml files in the first of these \
         directories that exists: {}{}",
        WORKFLOW_DIRECTORIES.join(", "),
        existing.map(|existing| format!(" (here {existing})")).unwrap_or_default()
    )]
    MisplacedWorkflow {
        path: String,
        /// The workflow directory that a node would read in this checkout, if any.
        existing: Option<&'static str>,
    },
    #[error("commit and push your edits in the submodule {path}, or stash them: jobs cannot see them")]
    EditedSubmodule { path: String },
    #[error(transparent)]
    Name(#[from] domain::ParseIdError),
    #[error("cannot read {}: {source}", path.display())]
    Io { path: PathBuf, source: std::io::Error },
}

#[derive(Debug, Clone)]
pub struct Checkout {
    pub top: PathBuf,
    /// The workflow file's path, relative to the checkout's root.
    pub workflow: String,
    /// The commit at `HEAD`, or `None` if the repository has no commits yet.
    pub head: Option<String>,
    /// Full ref of the checked-out branch or tag. Falls back to the default branch on an untagged, detached
    /// `HEAD`.
    pub git_ref: String,
    /// Full ref of the default branch, guessed from `origin/HEAD` or the local branches.
    pub default: String,
    /// The repository's name, derived from the origin URL or else from the directory name.
    pub name: RepoName,
}

impl Checkout {
    /// Makes a new checkout whose only file is this workflow.
    pub async fn create(top: &Path, workflow: &str) -> Result<Self, Error> {
        let folder = top.join(WORKFLOW_DIRECTORIES[0]);
        let file = folder.join("workflow.yml");
        let written = std::fs::create_dir_all(&folder).and_then(|()| std::fs::write(&file, workflow));
        written.map_err(|source| Error::Io { path: folder, source })?;
        let git = Git::in_dir(top);
        git.run(&["init", "--quiet"]).await?;
        // The user's own patterns may ignore the file.
        git.run(&["add", "--force", "."]).await?;
        Self::around(&file).await
    }

    pub async fn around(file: &Path) -> Result<Self, Error> {
        let io = |path: &Path| {
            let path = path.to_owned();
            move |source| Error::Io { path, source }
        };
        let full = file.canonicalize().map_err(io(file))?;
        let folder = full.parent().unwrap_or(Path::new("/"));
        let top = Git::in_dir(folder).run(&["rev-parse", "--show-toplevel"]).await;
        let top = PathBuf::from(top.map_err(|error| match error {
            git::Error::Failed { message, .. } => Error::NoCheckout { file: file.to_owned(), message },
            error => error.into(),
        })?);
        let top = top.canonicalize().map_err(io(&top))?;
        let path = paths::with_slashes(full.strip_prefix(&top).unwrap_or(&full));
        let workflow = check_workflow_path(&top, path)?;
        let git = Git::in_dir(&top);
        let head = git.try_run(&["rev-parse", "--quiet", "--verify", "HEAD^{commit}"]).await?;
        let branch = git.try_run(&["symbolic-ref", "--quiet", "HEAD"]).await?;
        let default = default_branch(&git, branch.as_deref()).await?;
        let git_ref = match branch {
            Some(branch) => branch,
            None => {
                let tag = git.try_run(&["describe", "--tags", "--exact-match", "HEAD"]).await?;
                tag.map_or_else(|| default.clone(), |tag| format!("refs/tags/{tag}"))
            }
        };
        let origin = git.try_run(&["config", "--get", "remote.origin.url"]).await?;
        let name = repo_name(origin.as_deref(), &top)?;
        Ok(Self { top, workflow, head, git_ref, default, name })
    }

    #[must_use]
    pub fn git(&self) -> Git {
        Git::in_dir(&self.top)
    }

    /// Returns the message of the checked-out commit; empty if there is none.
    pub async fn message(&self) -> Result<String, Error> {
        match self.head {
            Some(_) => Ok(self.git().run(&["log", "-1", "--format=%B", "HEAD"]).await?),
            None => Ok(String::new()),
        }
    }
}

/// Returns `path` unchanged if a node would read a workflow from there, and fails otherwise.
#[doc(hidden)]
pub fn check_workflow_path(top: &Path, path: String) -> Result<String, Error> {
    let existing = WORKFLOW_DIRECTORIES.into_iter().find(|directory| top.join(directory).is_dir());
    let inside = path.rsplit_once('/').map(|(directory, _)| directory);
    let known = [".yml", ".yaml"].iter().any(|end| path.ends_with(end));
    if inside.is_some() && inside == existing && known {
        Ok(path)
    } else {
        Err(Error::MisplacedWorkflow { path, existing })
    }
}

async fn default_branch(git: &Git, present: Option<&str>) -> Result<String, Error> {
    if let Some(remote_head) = git.try_run(&["symbolic-ref", "--quiet", "refs/remotes/origin/HEAD"]).await?
        && let Some(name) = remote_head.strip_prefix("refs/remotes/origin/")
    {
        return Ok(format!("refs/heads/{name}"));
    }
    for usual in COMMON_DEFAULT_BRANCHES {
        if git.try_run(&["rev-parse", "--quiet", "--verify", usual]).await?.is_some() {
            return Ok(usual.to_owned());
        }
    }
    if let Some(present) = present {
        return Ok(present.to_owned());
    }
    // With a detached HEAD, use the only branch if there is just one.
    let only = git.try_run(&["for-each-ref", "--count=2", "--format=%(refname)", "refs/heads"]).await?;
    Ok(only.filter(|names| !names.contains('\n')).unwrap_or_else(|| COMMON_DEFAULT_BRANCHES[0].to_owned()))
}

/// Derives `OWNER/NAME` from the origin URL, falling back to `local/DIRECTORY`. Drops characters that are not
/// allowed in repository names.
#[doc(hidden)]
pub fn repo_name(origin: Option<&str>, top: &Path) -> Result<RepoName, domain::ParseIdError> {
    let clean = |part: &str| {
        let kept = part.chars().filter(|c| c.is_ascii_alphanumeric() || "._-".contains(*c));
        kept.collect::<String>().trim_start_matches('-').to_owned()
    };
    let origin = origin.unwrap_or_default().trim_end_matches('/').trim_end_matches(".git");
    let mut parts: Vec<String> = origin.split(['/', ':']).rev().take(2).map(clean).collect();
    parts.reverse();
    let directory = top.file_name().map(|name| clean(&name.to_string_lossy())).unwrap_or_default();
    let named = [parts.join("/"), format!("local/{directory}")];
    named.iter().find_map(|name| name.parse().ok()).map_or_else(|| "local".parse(), Ok)
}
