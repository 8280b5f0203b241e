//! Checks out submodules from mirrors, after validating the untrusted `.gitmodules`. Does not use
//! `git submodule update`, which would bypass the node's checks on URLs and credentials.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use domain::{RepoId, names};

use super::clone_url::Credentials;
use super::config_file::read_config_file;
use super::git::Git;
use super::lfs::{self, LargeFiles};
use super::staging::{self, Commit};
use super::submodule_error::{ScopeHint, SubmoduleError};
use super::submodules::{MAX_SUBMODULES, Submodule, parse_submodules};
use super::text::quote_path;
use super::{CheckoutReport, CloneUrl, Error, LfsError, Mirrors, is_commit_id};
use egress::Trust;

/// Maximum nesting depth of submodules.
const MAX_DEPTH: usize = 10;

#[derive(Debug, Clone)]
pub struct Submodules {
    pub mirrors: Mirrors,
    pub repo: RepoId,
    /// The superproject's URL.
    pub url: CloneUrl,
    /// Patterns for the repositories on the same server that may be fetched with the superproject's
    /// credentials. Without this limit, a commit could add a submodule that its author may not read.
    pub credential_scope: Vec<String>,
    /// The superproject's URL with the job's own token. That token is tried first for every submodule on the
    /// same server.
    pub job_url: Option<CloneUrl>,
    /// Whether to include submodules of submodules.
    pub recursive: bool,
}

struct Superproject {
    tree: PathBuf,
    mirror: PathBuf,
    commit: String,
    /// This repository's URL if it is itself a submodule. None for the top-level repository.
    url: Option<CloneUrl>,
    /// This repository's path within the top-level checkout. Either empty or ending with `/`.
    prefix: String,
    depth: usize,
}

impl Submodules {
    /// Checks out the submodules of a tree that [`staging::build`] made.
    pub(super) async fn fill(
        &self,
        tree: &Path,
        parent: &Commit<'_>,
        wants_large_files: bool,
        report: &mut CheckoutReport,
    ) -> Result<(), Error> {
        let mut left = vec![Superproject {
            tree: tree.to_owned(),
            mirror: parent.mirror.to_owned(),
            commit: parent.id.to_owned(),
            url: None,
            prefix: String::new(),
            depth: 0,
        }];
        let mut number = 0;
        while let Some(superproject) = left.pop() {
            let submodules = superproject.submodules(parent.timeout).await?;
            let mut links = superproject.pinned_commits(&submodules, parent.timeout).await?;
            for submodule in submodules {
                let Submodule { path, .. } = &submodule;
                let place = format!("{}{path}", superproject.prefix);
                let submodule_error = |error: SubmoduleError| error.at(&place);
                let Some(commit) = links.remove(path) else { continue };
                number += 1;
                if number > MAX_SUBMODULES || superproject.depth == MAX_DEPTH {
                    let error = SubmoduleError::TooManyInCheckout { count: MAX_SUBMODULES, depth: MAX_DEPTH };
                    return Err(submodule_error(error));
                }
                let tree = superproject.tree.join(path);
                if !is_empty_directory(&superproject.tree, path).await.map_err(submodule_error)? {
                    continue;
                }
                let fetched = self.fetch(&submodule, superproject.url.as_ref(), &commit).await;
                let (url, mirror) = fetched.map_err(submodule_error)?;
                let origin = url.redacted();
                let wanted = Commit {
                    mirror: &mirror,
                    origin: &origin,
                    git_ref: "",
                    id: &commit,
                    tags: false,
                    sparse: None,
                    ..*parent
                };
                staging::build(&wanted, &tree).await?;
                report.lines.push(format!("submodule {place}: {commit} of {origin}"));
                if wants_large_files && lfs::has_pointers(&tree, parent.timeout).await? {
                    self.fill_large_files(&tree, &wanted, &url, report).await?;
                }
                staging::copy_objects(&tree, parent.timeout).await?;
                superproject.register(&submodule.name, &origin, parent.timeout).await?;
                if self.recursive {
                    let prefix = format!("{place}/");
                    let depth = superproject.depth + 1;
                    left.push(Superproject { tree, mirror, commit, url: Some(url), prefix, depth });
                }
            }
        }
        Ok(())
    }

    /// `url` has the credentials with which the submodule was fetched.
    async fn fill_large_files(
        &self,
        tree: &Path,
        commit: &Commit<'_>,
        url: &CloneUrl,
        report: &mut CheckoutReport,
    ) -> Result<(), Error> {
        // A peer relays only the large files of the run's own repository.
        let is_relayed = matches!(self.url.credentials(), Credentials::Relayed(_));
        if is_relayed || !url.is_http() || !url.has_same_origin(&self.url) {
            return Err(LfsError::OfSubmodule { origin: commit.origin.to_owned() }.into());
        }

        let has_credentials = *url.credentials() != Credentials::Nobody;
        let from = LargeFiles {
            url: url.clone(),
            credential_scope: Vec::from_iter(has_credentials.then(|| url.repository())),
        };
        report.lines.push(lfs::fill(tree, commit.mirror, commit.id, &from, commit.timeout).await?);
        Ok(())
    }

    /// Fetches a submodule's commit, and returns the submodule's URL and mirror. Tries the job's token first.
    /// That token often covers only the run's repository, so the stored credentials are the fallback.
    async fn fetch(
        &self,
        submodule: &Submodule,
        superproject: Option<&CloneUrl>,
        commit: &str,
    ) -> Result<(CloneUrl, PathBuf), SubmoduleError> {
        let address = |root: &CloneUrl, scope: &[String]| {
            let url = submodule.address(superproject.unwrap_or(root), root, scope)?;
            let trust = if url.has_same_origin(root) { Trust::Registered } else { Trust::Others };
            Ok::<_, SubmoduleError>((url, trust))
        };
        let stored = address(&self.url, &self.credential_scope)?;
        let hint = credential_scope_hint(&stored.0, &self.url, &self.credential_scope);
        let ensure = |(url, trust): (CloneUrl, Trust)| async move {
            let mirror = self.mirrors.ensure_submodule(self.repo, url.clone(), trust, commit).await?;
            Ok((url, mirror))
        };
        let fetched = match &self.job_url {
            None => ensure(stored).await,
            Some(root) => match ensure(address(root, &[names::ANY.to_owned()])?).await {
                Err(_) if *stored.0.credentials() != Credentials::Nobody => ensure(stored).await,
                fetched => fetched,
            },
        };
        fetched.map_err(|error| SubmoduleError::Fetch { error, hint })
    }
}

/// Returns a hint to append to a fetch error if the credentials of `root` were withheld because `url` is not
/// in `scope`.
pub(super) fn credential_scope_hint(url: &CloneUrl, root: &CloneUrl, scope: &[String]) -> Option<ScopeHint> {
    let has_credentials = *root.credentials() != Credentials::Nobody;
    if scope.is_empty() || !has_credentials || !url.has_same_origin(root) || url.matches_any(scope) {
        return None;
    }
    Some(ScopeHint { repository: url.repository() })
}

impl Superproject {
    /// Reads the submodules from `.gitmodules` and validates their names and paths.
    async fn submodules(&self, timeout: Duration) -> Result<Vec<Submodule>, Error> {
        let entries = read_config_file(&self.mirror, &self.commit, ".gitmodules", timeout).await?;
        let place = format!("{}.gitmodules", self.prefix);
        let submodule_error = |error: SubmoduleError| error.at(&place);
        let entries = entries.map_err(SubmoduleError::Config).map_err(submodule_error)?;
        // Parsing up to 16 MiB would block the async runtime.
        let all = tokio::task::spawn_blocking(move || parse_submodules(&entries)).await;
        let all = all.unwrap_or_else(|join| Err(SubmoduleError::Task(join))).map_err(submodule_error)?;
        for submodule in &all {
            let place = || format!("{}{}", self.prefix, quote_path(&submodule.path));
            submodule.check().map_err(|error| error.at(&place()))?;
        }
        Ok(all)
    }

    /// Maps each submodule's path to the commit that the superproject pins there. Omits paths that are not
    /// submodules in the superproject's tree.
    async fn pinned_commits(
        &self,
        submodules: &[Submodule],
        timeout: Duration,
    ) -> Result<HashMap<String, String>, Error> {
        if submodules.is_empty() {
            return Ok(HashMap::new());
        }
        let mut args = vec!["ls-tree", "-z", "--full-tree", &self.commit, "--"];
        args.extend(submodules.iter().map(|submodule| submodule.path.as_str()));
        let listing = Git::new(&self.mirror, timeout).run(&args).await?;
        let link = |line: &str| {
            let (facts, path) = line.split_once('\t')?;
            let commit = facts.strip_prefix("160000 commit ").filter(|id| is_commit_id(id))?;
            Some((path.to_owned(), commit.to_owned()))
        };
        Ok(String::from_utf8_lossy(&listing).split_terminator('\0').filter_map(link).collect())
    }

    /// Writes the same configuration as `git submodule init`.
    async fn register(&self, name: &str, origin: &str, timeout: Duration) -> Result<(), Error> {
        let git = Git::new(&self.tree, timeout);
        git.run(&["config", &format!("submodule.{name}.active"), "true"]).await?;
        git.run(&["config", &format!("submodule.{name}.url"), origin]).await.map(drop)
    }
}

/// Returns true if `path` is an empty directory, as git creates for a submodule, and false if a sparse
/// checkout left it out. Fails if the directory is not empty or the path goes through a file or symbolic
/// link.
async fn is_empty_directory(tree: &Path, path: &str) -> Result<bool, SubmoduleError> {
    let mut at = tree.to_owned();
    for part in Path::new(path).components() {
        at.push(part);
        match tokio::fs::symlink_metadata(&at).await {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(false),
            Err(error) => return Err(error.into()),
            Ok(found) if found.is_dir() => {}
            Ok(_) => return Err(SubmoduleError::NotDirectory),
        }
    }
    let mut entries = tokio::fs::read_dir(&at).await?;
    match entries.next_entry().await? {
        None => Ok(true),
        Some(_) => Err(SubmoduleError::NotEmpty),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// CVE-2024-32002: git took a symbolic link into `.git` for a submodule's directory.
    #[tokio::test]
    async fn submodules_go_only_into_empty_directories_and_never_through_links() -> std::io::Result<()> {
        let dir = tempfile::tempdir()?;
        let at = |path: &str| dir.path().join(path);
        std::fs::create_dir_all(at("lib/empty"))?;
        std::fs::create_dir_all(at("lib/full/x"))?;
        std::os::unix::fs::symlink("lib", at("link"))?;
        std::fs::write(at("file"), "")?;
        assert_eq!(is_empty_directory(dir.path(), "lib/empty").await.ok(), Some(true));
        assert_eq!(is_empty_directory(dir.path(), "lib/absent").await.ok(), Some(false));
        for bad in ["link", "link/empty", "file", "file/x"] {
            let refused = is_empty_directory(dir.path(), bad).await;
            assert!(matches!(refused, Err(SubmoduleError::NotDirectory)), "{bad}: {refused:?}");
        }
        let full = is_empty_directory(dir.path(), "lib/full").await;
        assert!(matches!(full, Err(SubmoduleError::NotEmpty)), "{full:?}");
        Ok(())
    }
}
