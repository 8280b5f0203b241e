//! Parses references to actions and workflows in other repositories: `OWNER/NAME[/PATH]@REF`. A reference may
//! start with a server's URL, as on Gitea and Forgejo.

use serde::{Deserialize, Serialize};

/// A parsed `uses` value that refers to another repository.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Remote {
    /// `OWNER/NAME`, or `https://SERVER/OWNER/NAME`.
    pub repository: String,
    /// The path within the repository. Empty for the root.
    pub path: String,
    pub git_ref: String,
}

impl Remote {
    /// Returns None if `uses` does not have this form, or if its path has a `.` or `..` segment.
    #[must_use]
    pub fn parse(uses: &str) -> Option<Self> {
        let (whole, git_ref) = uses.rsplit_once('@')?;
        let (server, name) = match whole.split_once("://") {
            None => (String::new(), whole),
            Some((scheme @ ("http" | "https"), rest)) => {
                let (host, name) = rest.split_once('/')?;
                (format!("{scheme}://{host}/"), name)
            }
            Some(_) => return None,
        };
        let mut parts = name.split('/').filter(|part| !part.is_empty());
        let owner = parts.next()?;
        let name = parts.next()?;
        let path: Vec<_> = parts.collect();
        let plain = |part: &&str| !matches!(*part, "." | "..") && !part.contains(char::is_control);
        let fine = !git_ref.is_empty() && [owner, name].iter().chain(&path).all(plain);
        fine.then(|| Self {
            repository: format!("{server}{owner}/{name}"),
            path: path.join("/"),
            git_ref: git_ref.to_owned(),
        })
    }

    /// Returns `REPOSITORY@REF`, without the path.
    #[must_use]
    pub fn repository_at_ref(&self) -> String {
        format!("{}@{}", self.repository, self.git_ref)
    }
}

/// Strips the prefix from a same-repository reference, `./path` or `$/path`. Returns None for other forms.
fn local_path(uses: &str) -> Option<&str> {
    uses.strip_prefix("./").or_else(|| uses.strip_prefix("$/"))
}

/// Returns the normalized path of a same-repository `uses`. Returns None if `uses` refers to another
/// repository or the path contains `..`.
#[must_use]
pub fn local_directory(uses: &str) -> Option<String> {
    let path = local_path(uses)?;
    let parts: Vec<_> = path.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
    let fine = |part: &&str| *part != ".." && !part.contains(char::is_control);
    parts.iter().all(fine).then(|| parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uses_of_other_repositories_are_split_into_repository_path_and_ref() {
        for (uses, repository, path, git_ref) in [
            ("actions/setup-node@v4", "actions/setup-node", "", "v4"),
            ("a/b/c/d@feature/x", "a/b", "c/d", "feature/x"),
            ("https://gitea.example/a/b/c@v1", "https://gitea.example/a/b", "c", "v1"),
        ] {
            let found = Remote::parse(uses);
            let wanted = Remote {
                repository: repository.to_owned(),
                path: path.to_owned(),
                git_ref: git_ref.to_owned(),
            };
            assert_eq!(found, Some(wanted), "{uses}");
        }
        for other in ["a/b", "a@v1", "a/b@", "a/../b@v1", "a/b/../c@v1", "docker://a/b@sha256:1", "./a/b@v1"]
        {
            assert_eq!(Remote::parse(other), None, "{other}");
        }
    }
}
