//! Lists the files that commits changed, for the path filters of workflows. Asks git, because a forge's
//! payload may be incomplete.

use std::path::Path;

use domain::RepoId;

use super::git::Git;
use super::mirror::Mirrors;
use super::{Error, check_ref};

/// Maximum number of changed paths, in git's order of paths. Paths after that count as unchanged. (GitHub's
/// limit is 300.)
pub const MAX_CHANGED_PATHS: usize = 3000;
/// Maximum size of the list: 300 bytes a path.
const MAX_BYTES: u64 = 300 * MAX_CHANGED_PATHS as u64;
/// The id of a tree without files. Every git knows it, even if it was never written.
const EMPTY_TREE: &str = "4b825dc642cb6eb9a060e54bf8d69288fbee4904";
const EMPTY_TREE_SHA256: &str = "6ef19b41225c5369f1c104d45d8d85efa9b057b53b14b4b9b939dd74decc5321";

impl Mirrors {
    /// Paths that a push changed: all that differ between the commits `before` and `after`, as in GitHub's
    /// two-dot diff. If `before` is empty or zeros (a new ref) or missing (after a forced push), these are
    /// the changes since the ref left the default branch. For a commit on the default branch, these are that
    /// commit's own changes.
    ///
    /// # Errors
    /// [`Error::BadRef`], or git's failure. The mirror must have `after`: see [`Mirrors::ensure`].
    pub async fn changed_paths(&self, repo: RepoId, before: &str, after: &str) -> Result<Vec<String>, Error> {
        check_ref(after)?;
        let dir = self.dir(repo);
        let known = if before.bytes().all(|digit| digit == b'0') {
            None
        } else {
            check_ref(before)?;
            self.resolve(&dir, before).await
        };
        let from = match known {
            Some(before) => before,
            None => self.comparison_base(&dir, repo, after).await?,
        };
        self.diff_paths(&dir, &from, after).await
    }

    /// Paths that a pull request changes: the changes of its head since it left the base, as in GitHub's
    /// three-dot diff. Without a common ancestor, all paths that differ.
    ///
    /// A base that has merged the head no longer shows that. So `bases` may list earlier states of the base after
    /// it, and the first that lacks the head counts. None if there is no such state.
    ///
    /// # Errors
    /// [`Error::BadRef`], or git's failure. The mirror must have the head.
    pub async fn changed_paths_of_pull_request(
        &self,
        repo: RepoId,
        bases: &[&str],
        head: &str,
    ) -> Result<Option<Vec<String>>, Error> {
        check_ref(head)?;
        let dir = self.dir(repo);
        for base in bases {
            check_ref(base.trim_end_matches('^'))?;
            let Some(base) = self.resolve(&dir, base).await else { continue };
            let from = self.merge_base(&dir, &base, head).await.unwrap_or(base);
            if from != head {
                return self.diff_paths(&dir, &from, head).await.map(Some);
            }
        }
        Ok(None)
    }

    /// The commit or tree to compare with when the state before a push is unknown.
    async fn comparison_base(&self, dir: &Path, repo: RepoId, commit: &str) -> Result<String, Error> {
        let default = self.default_branch(repo).await?;
        if let Some(left) = self.merge_base(dir, &default, commit).await
            && self.resolve(dir, commit).await.as_ref() != Some(&left)
        {
            return Ok(left);
        }
        let parent = self.resolve(dir, &format!("{commit}^1")).await;
        let empty = if commit.len() == 64 { EMPTY_TREE_SHA256 } else { EMPTY_TREE };
        Ok(parent.unwrap_or_else(|| empty.to_owned()))
    }

    /// The common ancestor of two commits. None if they have none, or if one of them is missing.
    pub(super) async fn merge_base(&self, dir: &Path, one: &str, other: &str) -> Option<String> {
        let git = Git::new(dir, self.fetch_timeout);
        let found = git.run(&["merge-base", "--end-of-options", one, other]).await.ok()?;
        Some(String::from_utf8_lossy(&found).trim().to_owned()).filter(|id| !id.is_empty())
    }

    async fn diff_paths(&self, dir: &Path, from: &str, to: &str) -> Result<Vec<String>, Error> {
        let git = Git::new(dir, self.fetch_timeout);
        // List a renamed file as one deleted and one added, because a filter may match either path.
        let args = ["diff-tree", "-r", "-z", "--name-only", "--no-renames", "--end-of-options", from, to];
        let listed = git.run_truncated(&args, MAX_BYTES).await?;
        // A path that was cut off has no NUL at its end.
        let whole = listed.iter().rposition(|byte| *byte == 0).map_or(&[][..], |end| &listed[..end]);
        let paths = whole.split(|byte| *byte == 0).filter(|path| !path.is_empty());
        Ok(paths.take(MAX_CHANGED_PATHS).map(|path| String::from_utf8_lossy(path).into_owned()).collect())
    }
}
