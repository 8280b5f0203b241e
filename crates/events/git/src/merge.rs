//! Merges a pull request into its base, in the mirror. No branch changes, and nothing is pushed.
//!
//! The result includes the raw commit object, so any node that has both parents can recreate the merge commit
//! with the same id.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

use domain::Merge;
use egress::Trust;

use super::git::Git;
use super::text::quote_path;
use super::tree_merge::{TreeMerge, merge_trees};
use super::{Error, Mirrors, Source, check_ref, is_commit_id};

/// Maximum number of paths listed in a merge conflict message.
const MAX_LISTED_CONFLICTS: usize = 10;
/// A forge's merge commit is used only up to this size, because the cluster stores it with the run.
const MAX_OBJECT_BYTES: usize = 8 * 1024;
const AUTHOR: &str = "Troupe <troupe@troupe.invalid>";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MergeResult {
    Clean(Merge),
    /// The head is already the tip of the base branch, so there is nothing to merge.
    Same,
    /// The merge is not possible.
    Conflict(MergeConflict),
}

/// Why two commits cannot be merged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MergeConflict {
    #[error("they have no commit in common")]
    Unrelated,
    #[error("it has conflicts in {}; resolve them and push again", list_paths(paths))]
    Files { paths: BTreeSet<String> },
}

fn list_paths(paths: &BTreeSet<String>) -> String {
    let named: Vec<_> = paths.iter().take(MAX_LISTED_CONFLICTS).map(|path| quote_path(path)).collect();
    match paths.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

impl Mirrors {
    /// Merges `head`, which must be in the mirror, into the current tip of the `base` branch. Reuses the
    /// forge's merge commit at `git_ref` if it merges the same two commits.
    ///
    /// # Errors
    /// Fails in the same cases as [`Mirrors::ensure_commit`].
    pub async fn merge(
        &self,
        base: &Source,
        head: &str,
        git_ref: &str,
        since: Instant,
    ) -> Result<MergeResult, Error> {
        check_ref(git_ref)?;
        let dir = self.dir(base.repo);
        let tip = self.resolve_ref(base, since).await?.commit;
        if tip == head {
            return Ok(MergeResult::Same);
        }
        if let Some(merge) = self.forge_merge(base, &tip, head, git_ref, since).await? {
            return Ok(MergeResult::Clean(merge));
        }
        let tree = match self.merged_tree(&dir, &tip, head).await? {
            Ok(tree) => tree,
            Err(why) => return Ok(MergeResult::Conflict(why)),
        };
        let time = self.commit_time(&dir, &tip).await?.max(self.commit_time(&dir, head).await?);
        let object = format!(
            "tree {tree}\nparent {tip}\nparent {head}\nauthor {AUTHOR} {time} +0000\n\
             committer {AUTHOR} {time} +0000\n\nMerge {head} into {tip}\n"
        );
        let commit = self.write_commit(&dir, &object).await?;
        Ok(MergeResult::Clean(Merge { git_ref: git_ref.to_owned(), commit, object }))
    }

    /// Makes sure that the mirror has the merge commit, recreating it from its parents if needed. `head` is
    /// the pull request's head.
    ///
    /// # Errors
    /// Fails in the same cases as [`Mirrors::ensure_commit`].
    pub async fn ensure_merge(&self, head: &Source, merge: &Merge) -> Result<(), Error> {
        let dir = self.dir(head.repo);
        let at = |commit: &str| Source { commit: commit.to_owned(), ..head.clone() };
        drop(self.open(&dir).await?);
        if self.resolve(&dir, &merge.commit).await.is_some() {
            return Ok(());
        }
        let [base, other] = header_ids(&merge.object, "parent")[..] else {
            return self.ensure_commit(&at(&merge.commit)).await.map(drop);
        };
        self.ensure_commit(&at(base)).await?;
        self.ensure_commit(&at(other)).await?;
        if self
            .merged_tree(&dir, base, other)
            .await?
            .is_ok_and(|tree| header_ids(&merge.object, "tree") == [&tree])
        {
            return self.write_commit(&dir, &merge.object).await.map(drop);
        }
        // This node's git gives another result than the git that made the merge. If the forge made it, the
        // commit can still be fetched from there.
        match self.ensure_commit(&at(&merge.commit)).await {
            Err(Error::NoSuchCommit { .. }) => Err(Error::Failed {
                action: "merge-tree".to_owned(),
                stderr: format!(
                    "the result differs from {}; install the same version of git on all nodes",
                    merge.commit
                ),
            }),
            found => found.map(drop),
        }
    }

    /// Returns the forge's merge commit at `git_ref` if its parents are `tip` and `head`. Forges update that
    /// ref some time after the webhook, so it may be stale.
    async fn forge_merge(
        &self,
        base: &Source,
        tip: &str,
        head: &str,
        git_ref: &str,
        since: Instant,
    ) -> Result<Option<Merge>, Error> {
        let dir = self.dir(base.repo);
        let lock = self.lock(&dir);
        let guard = lock.lock().await;
        self.fetch_other_ref(&dir, &base.url, Trust::Registered, git_ref, since).await?;
        drop(guard);
        // A later fetch may move the ref now. That does no harm, because the commit's parents are checked.
        let Some(commit) = self.resolve(&dir, git_ref).await else { return Ok(None) };
        let object = Git::new(&dir, self.fetch_timeout).run(&["cat-file", "commit", &commit]).await?;
        let object = String::from_utf8(object)
            .ok()
            .filter(|object| object.len() <= MAX_OBJECT_BYTES && header_ids(object, "parent") == [tip, head]);
        Ok(object.map(|object| Merge { git_ref: git_ref.to_owned(), commit, object }))
    }

    /// Merges two commits and returns the resulting tree's id. The inner error says why they cannot be
    /// merged.
    async fn merged_tree(
        &self,
        dir: &Path,
        base: &str,
        head: &str,
    ) -> Result<Result<String, MergeConflict>, Error> {
        if self.merge_base(dir, base, head).await.is_none() {
            return Ok(Err(MergeConflict::Unrelated));
        }
        Ok(match merge_trees(dir, base, head, self.fetch_timeout).await? {
            TreeMerge::Clean(tree) => Ok(tree),
            TreeMerge::Conflicts(paths) => Err(MergeConflict::Files { paths }),
        })
    }

    /// Returns a commit's committer date as Unix time in seconds.
    async fn commit_time(&self, dir: &Path, commit: &str) -> Result<u32, Error> {
        let output =
            Git::new(dir, self.fetch_timeout).run(&["log", "-1", "--format=%ct", commit, "--"]).await?;
        Ok(String::from_utf8_lossy(&output).trim().parse().unwrap_or(0))
    }

    /// Writes a raw commit object into the mirror and returns its id.
    async fn write_commit(&self, dir: &Path, object: &str) -> Result<String, Error> {
        let lock = self.lock(dir);
        let file = "TROUPE_MERGE";
        let _guard = lock.lock().await;
        let written = tokio::fs::write(dir.join(file), object).await;
        written.map_err(|source| Error::Io { action: "write a merge commit".to_owned(), source })?;
        let id = Git::new(dir, self.fetch_timeout).run(&["hash-object", "-t", "commit", "-w", file]).await?;
        Ok(String::from_utf8_lossy(&id).trim().to_owned())
    }
}

/// Returns the object ids in a raw commit's `name` header lines, such as `parent` or `tree`.
fn header_ids<'a>(object: &'a str, name: &str) -> Vec<&'a str> {
    let lines = object.lines().take_while(|line| !line.is_empty());
    lines
        .filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
        .filter(|id| is_commit_id(id))
        .collect()
}
