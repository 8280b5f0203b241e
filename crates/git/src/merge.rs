//! Merges a pull request into its base, in the mirror. No branch changes, and nothing is pushed.
//!
//! The result has the text of its commit. With that and the parents, every other node makes the very same commit.

use std::path::Path;
use std::time::Instant;

use domain::Merge;
use egress::Trust;

use super::git::Git;
use super::mirror::is_commit_id;
use super::{Error, Mirrors, Source, check_ref, quote_path};

/// Conflicting paths that are named.
const MAX_LISTED_CONFLICTS: usize = 10;
/// For the commit that a forge has made. The cluster stores it with the run.
const MAX_OBJECT_BYTES: usize = 8 * 1024;
const AUTHOR: &str = "Troupe <troupe@troupe.invalid>";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MergeResult {
    Clean(Merge),
    /// The head is the last commit of the base.
    Same,
    /// Why the two cannot be merged, for people.
    Conflict(String),
}

impl Mirrors {
    /// Merges `head`, which the mirror has, into the branch that `base` names now. If the forge has merged this head
    /// under `git_ref`, its commit is used.
    ///
    /// # Errors
    /// As [`Mirrors::ensure`].
    pub async fn merge(
        &self,
        base: &Source,
        head: &str,
        git_ref: &str,
        since: Instant,
    ) -> Result<MergeResult, Error> {
        check_ref(git_ref)?;
        let (dir, tip) = (self.dir(base.repo), self.resolve_ref(base, since).await?.commit);
        if tip == head {
            return Ok(MergeResult::Same);
        }
        if let Some(merge) = self.forge_merge(base, &tip, head, git_ref).await? {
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

    /// Makes sure that the mirror has a merge. `head` is the head of its pull request.
    ///
    /// # Errors
    /// As [`Mirrors::ensure`].
    pub async fn ensure_merge(&self, head: &Source, merge: &Merge) -> Result<(), Error> {
        let dir = self.dir(head.repo);
        let at = |commit: &str| Source { commit: commit.to_owned(), ..head.clone() };
        if self.resolve(&dir, &merge.commit).await.is_some() {
            return Ok(());
        }
        let [base, other] = headers(&merge.object, "parent")[..] else {
            return self.ensure(&at(&merge.commit)).await.map(drop);
        };
        self.ensure(&at(base)).await?;
        self.ensure(&at(other)).await?;
        if self
            .merged_tree(&dir, base, other)
            .await?
            .is_ok_and(|tree| headers(&merge.object, "tree") == [&tree])
        {
            return self.write_commit(&dir, &merge.object).await.map(drop);
        }
        // Another version of git has merged them differently. If that was the forge's, it still has the commit.
        match self.ensure(&at(&merge.commit)).await {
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

    /// A forge merges some time after its webhook, so its commit may be about an older head or base.
    async fn forge_merge(
        &self,
        base: &Source,
        tip: &str,
        head: &str,
        git_ref: &str,
    ) -> Result<Option<Merge>, Error> {
        let dir = self.dir(base.repo);
        let lock = self.lock(&dir);
        let _guard = lock.lock().await;
        self.fetch_refspec(&dir, &base.url, Trust::Registered, &format!("+{git_ref}:{git_ref}")).await?;
        let Some(commit) = self.resolve(&dir, git_ref).await else { return Ok(None) };
        let object = Git::new(&dir, self.fetch_timeout).run(&["cat-file", "commit", &commit]).await?;
        let object = String::from_utf8(object)
            .ok()
            .filter(|object| object.len() <= MAX_OBJECT_BYTES && headers(object, "parent") == [tip, head]);
        Ok(object.map(|object| Merge { git_ref: git_ref.to_owned(), commit, object }))
    }

    /// The tree of a merge, or why there is none.
    async fn merged_tree(&self, dir: &Path, base: &str, head: &str) -> Result<Result<String, String>, Error> {
        if self.merge_base(dir, base, head).await.is_none() {
            return Ok(Err("they have no commit in common".to_owned()));
        }
        let args = ["merge-tree", "--write-tree", "--name-only", "--no-messages", "-z", base, head];
        let (is_clean, output) = match Git::new(dir, self.fetch_timeout).answer(&args).await {
            Err(Error::Failed { stderr, .. }) if stderr.contains("usage: git merge-tree") => {
                let why =
                    "this node has a git before 2.38; install a newer one, or set `--build-merge false`";
                return Ok(Err(why.to_owned()));
            }
            answer => answer?,
        };
        let output = String::from_utf8_lossy(&output);
        let mut parts = output.split('\0').filter(|part| !part.is_empty());
        let tree = parts.next().filter(|tree| is_commit_id(tree));
        if let Some(tree) = tree.filter(|_| is_clean) {
            return Ok(Ok(tree.to_owned()));
        }
        let named: Vec<_> = parts.by_ref().take(MAX_LISTED_CONFLICTS).map(quote_path).collect();
        let more = match parts.count() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        Ok(Err(format!("it has conflicts in {}{more}; resolve them and push again", named.join(", "))))
    }

    /// When a commit was made, in seconds since 1970.
    async fn commit_time(&self, dir: &Path, commit: &str) -> Result<u32, Error> {
        let output =
            Git::new(dir, self.fetch_timeout).run(&["log", "-1", "--format=%ct", commit, "--"]).await?;
        Ok(String::from_utf8_lossy(&output).trim().parse().unwrap_or(0))
    }

    /// Returns the commit's id.
    async fn write_commit(&self, dir: &Path, object: &str) -> Result<String, Error> {
        let (lock, file) = (self.lock(dir), "TROUPE_MERGE");
        let _guard = lock.lock().await;
        let written = tokio::fs::write(dir.join(file), object).await;
        written.map_err(|source| Error::Io { action: "write a merge commit".to_owned(), source })?;
        let id = Git::new(dir, self.fetch_timeout).run(&["hash-object", "-t", "commit", "-w", file]).await?;
        Ok(String::from_utf8_lossy(&id).trim().to_owned())
    }
}

/// The ids in the header lines of a commit that have this name.
fn headers<'a>(object: &'a str, name: &str) -> Vec<&'a str> {
    let lines = object.lines().take_while(|line| !line.is_empty());
    lines
        .filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
        .filter(|id| is_commit_id(id))
        .collect()
}
