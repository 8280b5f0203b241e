//! Checks out submodules. Git's own `submodule update` would fetch by its own rules. Here `.gitmodules` is
//! checked first, because it is untrusted, and each submodule comes from a mirror, like its superproject.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use domain::{RepoId, names};

use super::clone_url::Credentials;
use super::config_file::read_config_file;
use super::git::Git;
use super::mirror::{Mirrors, is_commit_id};
use super::staging::{self, Commit};
use super::submodules::{MAX_SUBMODULES, Submodule, listed};
use super::{CloneUrl, Error, quote_path};
use egress::Trust;

/// Maximum nesting.
const MAX_DEPTH: usize = 10;

#[derive(Debug, Clone)]
pub struct Submodules {
    pub mirrors: Mirrors,
    pub repo: RepoId,
    /// The superproject's URL.
    pub url: CloneUrl,
    /// Patterns of the repositories on the same server that get the superproject's credentials. A commit could name
    /// others, which its author may not read.
    pub credential_scope: Vec<String>,
    /// The superproject's URL with the credentials of the job. They are tried first, for every repository of that server.
    pub job_url: Option<CloneUrl>,
    /// Whether to include submodules of submodules.
    pub recursive: bool,
}

struct Superproject {
    tree: PathBuf,
    mirror: PathBuf,
    commit: String,
    /// None for the outermost repository.
    url: Option<CloneUrl>,
    /// Path below the outermost repository: empty, or ending with `/`.
    prefix: String,
    depth: usize,
}

impl Submodules {
    /// Checks out the submodules of a tree that [`staging::build`] made. Adds lines for the job's log to
    /// `output`.
    pub(super) async fn fill(
        &self,
        tree: &Path,
        parent: &Commit<'_>,
        output: &mut Vec<String>,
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
            let mut links = superproject.links(&submodules, parent.timeout).await?;
            for submodule in submodules {
                let Submodule { path, .. } = &submodule;
                let place = format!("{}{path}", superproject.prefix);
                let submodule_error = |why: String| Error::Submodule { place: place.clone(), why };
                let Some(commit) = links.remove(path) else { continue };
                number += 1;
                if number > MAX_SUBMODULES || superproject.depth == MAX_DEPTH {
                    let why = format!("the limits are {MAX_SUBMODULES} submodules and {MAX_DEPTH} levels");
                    return Err(submodule_error(why));
                }
                let tree = superproject.tree.join(path);
                if !is_ready(&superproject.tree, path).await.map_err(submodule_error)? {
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
                staging::own(&tree, parent.timeout).await?;
                superproject.register(&submodule.name, &origin, parent.timeout).await?;
                output.push(format!("submodule {place}: {commit} of {origin}"));
                if self.recursive {
                    let (prefix, depth) = (format!("{place}/"), superproject.depth + 1);
                    left.push(Superproject { tree, mirror, commit, url: Some(url), prefix, depth });
                }
            }
        }
        Ok(())
    }

    /// Returns the submodule's URL and its mirror. The job's own token often reads only the run's repository, so the
    /// stored credentials get a try after it.
    async fn fetch(
        &self,
        submodule: &Submodule,
        superproject: Option<&CloneUrl>,
        commit: &str,
    ) -> Result<(CloneUrl, PathBuf), String> {
        let address = |root: &CloneUrl, scope: &[String]| {
            let url = submodule.address(superproject.unwrap_or(root), root, scope)?;
            let trust = if url.has_same_origin(root) { Trust::Registered } else { Trust::Others };
            Ok::<_, String>((url, trust))
        };
        let stored = address(&self.url, &self.credential_scope)?;
        let hint = unlisted_hint(&stored.0, &self.url, &self.credential_scope);
        let mut tries = Vec::new();
        if let Some(root) = &self.job_url {
            tries.push(address(root, &[names::ANY.to_owned()])?);
        }
        if tries.is_empty() || *stored.0.credentials() != Credentials::Nobody {
            tries.push(stored);
        }
        let mut why = String::new();
        for (url, trust) in tries {
            match self.mirrors.ensure_submodule(self.repo, url.clone(), trust, commit).await {
                Ok(mirror) => return Ok((url, mirror)),
                Err(error) => why = format!("{error}{hint}"),
            }
        }
        Err(why)
    }
}

/// The hint for an error if `url` was fetched without the credentials of `root` because it is not in `scope`.
pub(super) fn unlisted_hint(url: &CloneUrl, root: &CloneUrl, scope: &[String]) -> String {
    let has_credentials = *root.credentials() != Credentials::Nobody;
    if scope.is_empty() || !has_credentials || !url.has_same_origin(root) || url.matches_any(scope) {
        return String::new();
    }
    let name = url.repository();
    format!(
        "; the stored credentials fetch only what an administrator lists: troupe repo add NAME URL --submodule {name}"
    )
}

impl Superproject {
    /// The submodules in `.gitmodules`, with checked names and paths.
    async fn submodules(&self, timeout: Duration) -> Result<Vec<Submodule>, Error> {
        let entries = read_config_file(&self.mirror, &self.commit, ".gitmodules", timeout).await?;
        let place = format!("{}.gitmodules", self.prefix);
        let submodule_error = |why: String| Error::Submodule { place: place.clone(), why };
        let entries = entries.map_err(submodule_error)?;
        // Parsing up to 16 MiB would block the async runtime.
        let all = tokio::task::spawn_blocking(move || listed(&entries)).await;
        let all = all.unwrap_or_else(|join| Err(join.to_string())).map_err(submodule_error)?;
        for submodule in &all {
            let place = || format!("{}{}", self.prefix, quote_path(&submodule.path));
            submodule.check().map_err(|why| Error::Submodule { place: place(), why })?;
        }
        Ok(all)
    }

    /// The commit that the superproject's tree has for each submodule's path. Paths without a submodule are
    /// left out.
    async fn links(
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

/// Whether there is an empty directory at a path, as git makes it for a submodule, and no symbolic link on
/// the way. False if nothing is there, because a sparse checkout left it out.
async fn is_ready(tree: &Path, path: &str) -> Result<bool, String> {
    let mut at = tree.to_owned();
    for part in Path::new(path).components() {
        at.push(part);
        match tokio::fs::symlink_metadata(&at).await {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(false),
            Err(error) => return Err(error.to_string()),
            Ok(found) if found.is_dir() => {}
            Ok(_) => return Err("its path goes through something that is not a directory".to_owned()),
        }
    }
    let mut entries = tokio::fs::read_dir(&at).await.map_err(|error| error.to_string())?;
    match entries.next_entry().await {
        Ok(None) => Ok(true),
        Ok(Some(_)) => Err("its directory is not empty".to_owned()),
        Err(error) => Err(error.to_string()),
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
        assert_eq!(is_ready(dir.path(), "lib/empty").await, Ok(true));
        assert_eq!(is_ready(dir.path(), "lib/absent").await, Ok(false));
        for bad in ["link", "link/empty", "file", "file/x", "lib/full"] {
            assert!(is_ready(dir.path(), bad).await.is_err(), "{bad}");
        }
        Ok(())
    }
}
