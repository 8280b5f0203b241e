//! Finds the git checkout around a workflow file: its directory, commit, branch and name.
//!
//! Must not depend on what it is used for.

use std::path::{Path, PathBuf};

use domain::RepoName;

use super::super::git::{self, Git};

/// Directories for workflow files. Nodes use only the first that exists.
const DIRECTORIES: [&str; 4] =
    [".troupe/workflows", ".forgejo/workflows", ".gitea/workflows", ".github/workflows"];
/// Usual names of the default branch.
const USUAL: [&str; 2] = ["refs/heads/main", "refs/heads/master"];

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Git(#[from] git::Error),
    #[error(
        "{} is not in a git checkout, and jobs get their sources from git; run `git init` in its folder, no \
         commit is needed (git: {words})",
        file.display()
    )]
    NoCheckout { file: PathBuf, words: String },
    #[error(
        "nodes do not look for workflows at {path}: they read .yml and .yaml files in the first of these \
         directories that exists: {}{}",
        DIRECTORIES.join(", "),
        there.map(|there| format!(" (here {there})")).unwrap_or_default()
    )]
    Elsewhere {
        path: String,
        /// The first of the directories that exists.
        there: Option<&'static str>,
    },
    #[error(transparent)]
    Name(#[from] domain::ParseIdError),
    #[error("cannot read {}: {source}", path.display())]
    Io { path: PathBuf, source: std::io::Error },
}

#[derive(Debug, Clone)]
pub struct Checkout {
    pub top: PathBuf,
    /// The workflow's path in the checkout.
    pub workflow: String,
    /// The commit that is checked out; none if there is no commit yet.
    pub head: Option<String>,
    /// The branch or tag that is checked out; the default branch for any other commit.
    pub git_ref: String,
    /// The default branch, as far as the checkout tells.
    pub default: String,
    /// The repository's name, from the URL of its origin or else from the directory.
    pub name: RepoName,
}

impl Checkout {
    pub async fn around(file: &Path) -> Result<Self, Error> {
        let io = |path: &Path| {
            let path = path.to_owned();
            move |source| Error::Io { path, source }
        };
        let full = file.canonicalize().map_err(io(file))?;
        let folder = full.parent().unwrap_or(Path::new("/"));
        let top = Git::at(folder).run(&["rev-parse", "--show-toplevel"]).await;
        let top = PathBuf::from(top.map_err(|error| match error {
            git::Error::Failed { words, .. } => Error::NoCheckout { file: file.to_owned(), words },
            error => error.into(),
        })?);
        let top = top.canonicalize().map_err(io(&top))?;
        let path = full.strip_prefix(&top).unwrap_or(&full).display().to_string();
        let workflow = looked_up(&top, path)?;
        let git = Git::at(&top);
        let head = git.ask(&["rev-parse", "--quiet", "--verify", "HEAD^{commit}"]).await?;
        let branch = git.ask(&["symbolic-ref", "--quiet", "HEAD"]).await?;
        let default = default_branch(&git, branch.as_deref()).await?;
        let git_ref = match branch {
            Some(branch) => branch,
            None => {
                let tag = git.ask(&["describe", "--tags", "--exact-match", "HEAD"]).await?;
                tag.map_or_else(|| default.clone(), |tag| format!("refs/tags/{tag}"))
            }
        };
        let origin = git.ask(&["config", "--get", "remote.origin.url"]).await?;
        let name = name_of(origin.as_deref(), &top)?;
        Ok(Self { top, workflow, head, git_ref, default, name })
    }

    #[must_use]
    pub fn git(&self) -> Git {
        Git::at(&self.top)
    }

    /// Returns the message of the checked-out commit; empty if there is none.
    pub async fn message(&self) -> Result<String, Error> {
        match self.head {
            Some(_) => Ok(self.git().run(&["log", "-1", "--format=%B", "HEAD"]).await?),
            None => Ok(String::new()),
        }
    }
}

/// Returns the path if nodes look for workflows there.
fn looked_up(top: &Path, path: String) -> Result<String, Error> {
    let there = DIRECTORIES.into_iter().find(|directory| top.join(directory).is_dir());
    let inside = path.rsplit_once('/').map(|(directory, _)| directory);
    let known = [".yml", ".yaml"].iter().any(|end| path.ends_with(end));
    if inside.is_some() && inside == there && known {
        Ok(path)
    } else {
        Err(Error::Elsewhere { path, there })
    }
}

async fn default_branch(git: &Git, present: Option<&str>) -> Result<String, Error> {
    if let Some(far) = git.ask(&["symbolic-ref", "--quiet", "refs/remotes/origin/HEAD"]).await?
        && let Some(name) = far.strip_prefix("refs/remotes/origin/")
    {
        return Ok(format!("refs/heads/{name}"));
    }
    for usual in USUAL {
        if git.ask(&["rev-parse", "--quiet", "--verify", usual]).await?.is_some() {
            return Ok(usual.to_owned());
        }
    }
    if let Some(present) = present {
        return Ok(present.to_owned());
    }
    // With a detached HEAD, use the only branch if there is just one.
    let only = git.ask(&["for-each-ref", "--count=2", "--format=%(refname)", "refs/heads"]).await?;
    Ok(only.filter(|names| !names.contains('\n')).unwrap_or_else(|| USUAL[0].to_owned()))
}

/// Returns the last two parts of the origin's path, as forges name repositories, or else the directory's
/// name. Leaves out characters that names cannot have.
fn name_of(origin: Option<&str>, top: &Path) -> Result<RepoName, domain::ParseIdError> {
    let fine = |part: &str| {
        let kept = part.chars().filter(|c| c.is_ascii_alphanumeric() || "._-".contains(*c));
        kept.collect::<String>().trim_start_matches('-').to_owned()
    };
    let origin = origin.unwrap_or_default().trim_end_matches('/').trim_end_matches(".git");
    let mut parts: Vec<String> = origin.split(['/', ':']).rev().take(2).map(fine).collect();
    parts.reverse();
    let directory = top.file_name().map(|name| fine(&name.to_string_lossy())).unwrap_or_default();
    let named = [parts.join("/"), format!("local/{directory}")];
    named.iter().find_map(|name| name.parse().ok()).map_or_else(|| "local".parse(), Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repository_is_called_as_its_origin_ends() {
        let name = |origin: Option<&str>, top: &str| name_of(origin, Path::new(top)).unwrap().to_string();
        for origin in [
            "https://forge.example/team/app.git",
            "git@forge.example:team/app",
            "ssh://git@forge.example:22/team/app/",
        ] {
            assert_eq!(name(Some(origin), "/x"), "team/app");
        }
        assert_eq!(name(None, "/home/me/my app"), "local/myapp");
        assert_eq!(name(Some("/"), "/home/me/-x"), "local/x");
    }

    #[test]
    fn only_what_nodes_look_up_is_a_workflow() {
        let dir = tempfile::tempdir().unwrap();
        let at = |path: &str| looked_up(dir.path(), path.to_owned()).map_err(|error| error.to_string());
        assert!(at(".github/workflows/ci.yml").is_err(), "there is no such directory");
        std::fs::create_dir_all(dir.path().join(".github/workflows")).unwrap();
        assert_eq!(at(".github/workflows/ci.yml").as_deref(), Ok(".github/workflows/ci.yml"));
        for path in ["ci.yml", ".github/workflows/deep/ci.yml", ".github/workflows/ci.txt"] {
            assert!(at(path).is_err(), "{path}");
        }
        std::fs::create_dir_all(dir.path().join(".troupe/workflows")).unwrap();
        let shadowed = at(".github/workflows/ci.yml").unwrap_err();
        assert!(shadowed.contains("(here .troupe/workflows)"), "{shadowed}");
    }
}
