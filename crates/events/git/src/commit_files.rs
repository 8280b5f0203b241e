//! Reads the files and the message of a commit from a mirror.

use std::collections::HashMap;
use std::path::Path;

use domain::RepoId;
use futures::{StreamExt, TryStreamExt, stream};

use super::git::Git;
use super::{Error, Mirrors, is_commit_id};

/// Maximum size of a workflow file, in bytes.
pub const MAX_WORKFLOW_BYTES: u64 = 1024 * 1024;
/// Maximum number of workflow files in one commit.
pub const MAX_WORKFLOW_FILES: usize = 100;
/// Maximum total size of a commit's workflow files. A small push can contain the same large file under many
/// names.
pub const MAX_TOTAL_WORKFLOW_BYTES: usize = 8 * 1024 * 1024;

/// Each workflow file is read by a process of its own.
const CONCURRENT_READS: usize = 4;
/// Linux's path length limit. A longer path cannot exist in a checkout.
const MAX_PATH_BYTES: usize = 4096;

/// Bounds the descriptions of a list of commits, because a message can have any size.
const MAX_DESCRIPTION_BYTES: u64 = 1024 * 1024;

const WORKFLOW_DIRECTORIES: [&str; 4] =
    [".troupe/workflows", ".forgejo/workflows", ".gitea/workflows", ".github/workflows"];

#[derive(Debug, PartialEq, Eq)]
pub struct HiddenWorkflow {
    pub path: String,
    /// The directory that is read in place of the file's. None if the file is now behind a symbolic link.
    pub by_directory: Option<&'static str>,
}

#[derive(Debug)]
pub struct CommitFacts {
    pub tree: String,
    pub committed_at_seconds: u64,
    pub author_name: String,
    pub author_email: String,
    pub committer_name: String,
    pub committer_email: String,
    pub message: String,
}

impl CommitFacts {
    const FORMAT: &str = "--format=%H%n%T%n%ct%n%an%n%ae%n%cn%n%ce%n%B";

    /// Reads a record in [`Self::FORMAT`]. Also returns the commit's id.
    fn parse(record: &str) -> Option<(String, Self)> {
        let mut lines = record.splitn(8, '\n').map(str::to_owned);
        let id = lines.next()?;
        let facts = Self {
            tree: lines.next()?,
            committed_at_seconds: lines.next()?.parse().unwrap_or_default(),
            author_name: lines.next()?,
            author_email: lines.next()?,
            committer_name: lines.next()?,
            committer_email: lines.next()?,
            message: lines.next()?.trim_end().to_owned(),
        };
        Some((id, facts))
    }
}

impl Mirrors {
    /// Returns the `(path, content)` of each workflow file at a commit that [`Mirrors::ensure_commit`] has fetched,
    /// sorted by name. Uses the first of the four workflow directories that exists. A file over
    /// [`MAX_WORKFLOW_BYTES`] is not read: it is replaced by spaces, one byte over the limit, so that the
    /// parser rejects only that file.
    ///
    /// # Errors
    /// [`Error::TooLarge`] if there are more than [`MAX_WORKFLOW_FILES`] or [`MAX_TOTAL_WORKFLOW_BYTES`].
    pub async fn read_workflows(&self, repo: RepoId, commit: &str) -> Result<Vec<(String, Vec<u8>)>, Error> {
        let dir = self.dir(repo);
        let git = Git::new(&dir, self.fetch_timeout);
        let listing = list_workflow_directories(&git, commit).await?;
        let Some((folder, records)) = first_directory(&listing) else { return Ok(Vec::new()) };

        let files = workflow_files(&records);
        if let Some(why) = check_workflow_limits(&files) {
            return Err(Error::TooLarge { path: folder.to_owned(), why });
        }
        let reads = files.into_iter().map(|(path, object, size)| {
            let git = &git;
            async move { Ok((path, read_limited(git, &object, size).await?)) }
        });
        stream::iter(Vec::from_iter(reads)).buffered(CONCURRENT_READS).try_collect().await
    }

    /// Returns whether `commit` reads each workflow file of `earlier`, with the same content.
    pub async fn keeps_workflows(&self, repo: RepoId, earlier: &str, commit: &str) -> Result<bool, Error> {
        let dir = self.dir(repo);
        let git = Git::new(&dir, self.fetch_timeout);
        let (before, after) =
            tokio::try_join!(listed_workflows(&git, earlier), listed_workflows(&git, commit))?;
        Ok(before.iter().take(MAX_WORKFLOW_FILES).all(|file| after.contains(file)))
    }

    /// Returns the workflows that were read at `start`, and that `commit` still has but no longer reads. A file of
    /// the same name in the directory that is read now counts as the workflow's successor.
    pub async fn hidden_workflows(
        &self,
        repo: RepoId,
        start: &str,
        commit: &str,
    ) -> Result<Vec<HiddenWorkflow>, Error> {
        let dir = self.dir(repo);
        let git = Git::new(&dir, self.fetch_timeout);
        let (before, after) =
            tokio::try_join!(workflow_paths(&git, start), list_workflow_directories(&git, commit))?;
        let (folder, records) = first_directory(&after).unwrap_or_default();

        let file_name = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
        let read = Vec::from_iter(workflow_files(&records).iter().map(|(path, ..)| file_name(path)));
        let mut hidden = Vec::new();
        for path in before.into_iter().take(MAX_WORKFLOW_FILES) {
            if read.contains(&file_name(&path)) || self.read_file(repo, commit, &path).await?.is_none() {
                continue;
            }
            let by_directory = (!folder.is_empty() && !path.starts_with(folder)).then_some(folder);
            hidden.push(HiddenWorkflow { path, by_directory });
        }
        Ok(hidden)
    }

    /// Returns the paths of the workflows that `commit` has added since it left `base`. Returns none if it has also
    /// removed a workflow, because it may only have renamed that.
    pub async fn added_workflows(
        &self,
        repo: RepoId,
        base: &str,
        commit: &str,
    ) -> Result<Vec<String>, Error> {
        let dir = self.dir(repo);
        let git = Git::new(&dir, self.fetch_timeout);
        let Some(start) = self.merge_base(&dir, base, commit).await else { return Ok(Vec::new()) };
        let (before, after) = tokio::try_join!(workflow_paths(&git, &start), workflow_paths(&git, commit))?;

        let has_removed = before.iter().any(|path| !after.contains(path));
        Ok(after.into_iter().filter(|path| !has_removed && !before.contains(path)).collect())
    }

    /// Returns the full message of a commit that [`Mirrors::ensure_commit`] has fetched.
    pub async fn commit_message(&self, repo: RepoId, commit: &str) -> Result<String, Error> {
        let dir = self.dir(repo);
        let whole = Git::new(&dir, self.fetch_timeout).run(&["cat-file", "commit", commit]).await?;
        let whole = String::from_utf8_lossy(&whole);
        Ok(whole.split_once("\n\n").map_or_else(String::new, |(_, message)| message.to_owned()))
    }

    /// Describes those of the commits that the mirror has, by their ids.
    pub async fn describe_commits(
        &self,
        repo: RepoId,
        commits: &[String],
    ) -> Result<HashMap<String, CommitFacts>, Error> {
        let dir = self.dir(repo);
        let mut args = vec!["log", "-z", "--no-walk", "--ignore-missing", CommitFacts::FORMAT];
        args.extend(commits.iter().map(String::as_str).filter(|id| is_commit_id(id)));
        let records = Git::new(&dir, self.fetch_timeout).run_truncated(&args, MAX_DESCRIPTION_BYTES).await?;
        Ok(String::from_utf8_lossy(&records).split('\0').filter_map(CommitFacts::parse).collect())
    }

    /// Reads a file at a commit that [`Mirrors::ensure_commit`] has fetched, following symbolic links to other files
    /// in the repository. Returns None if the file is missing. Limits its size like [`Mirrors::read_workflows`].
    pub async fn read_file(&self, repo: RepoId, commit: &str, path: &str) -> Result<Option<Vec<u8>>, Error> {
        self.read_following_links(&self.dir(repo), commit, path.split('/').map(str::to_owned).collect()).await
    }

    /// Returns the git mode and the content of a file or symbolic link. None if it is missing.
    pub(super) async fn read_entry(
        &self,
        dir: &Path,
        commit: &str,
        path: &str,
    ) -> Result<Option<(String, Vec<u8>)>, Error> {
        let git = Git::new(dir, self.fetch_timeout);
        if path.is_empty() || path.len() > MAX_PATH_BYTES {
            return Ok(None);
        }
        // Mark the path as literal. Otherwise git would read a leading colon as pathspec syntax, and fail.
        let path = format!(":(literal){path}");
        let listing = git.run(&["ls-tree", "-z", "-l", "--full-tree", commit, "--", &path]).await?;
        let listing = String::from_utf8_lossy(&listing);
        // The record has the form `MODE TYPE OBJECT SIZE<tab>PATH`.
        let Some((facts, _)) = listing.trim_end_matches('\0').split_once('\t') else { return Ok(None) };
        let facts: Vec<_> = facts.split_whitespace().collect();
        match facts.as_slice() {
            [mode, "blob", object, size] => {
                Ok(Some(((*mode).to_owned(), read_limited(&git, object, parse_size(size)).await?)))
            }
            _ => Ok(None),
        }
    }
}

async fn list_workflow_directories(git: &Git<'_>, commit: &str) -> Result<String, Error> {
    let folders = WORKFLOW_DIRECTORIES.map(|folder| format!("{folder}/"));
    let mut args = vec!["ls-tree", "-z", "-l", "--full-tree", commit];
    args.extend(folders.iter().map(String::as_str));
    Ok(String::from_utf8_lossy(&git.run(&args).await?).into_owned())
}

async fn listed_workflows(git: &Git<'_>, commit: &str) -> Result<Vec<(String, String, u64)>, Error> {
    let listing = list_workflow_directories(git, commit).await?;
    let (_, records) = first_directory(&listing).unwrap_or_default();
    Ok(workflow_files(&records))
}

async fn workflow_paths(git: &Git<'_>, commit: &str) -> Result<Vec<String>, Error> {
    Ok(listed_workflows(git, commit).await?.into_iter().map(|(path, ..)| path).collect())
}

/// Returns the directory whose workflows are read, with its records in the listing.
fn first_directory(listing: &str) -> Option<(&'static str, Vec<&str>)> {
    WORKFLOW_DIRECTORIES.into_iter().find_map(|folder| {
        let is_inside =
            |record: &&str| record.split_once('\t').is_some_and(|(_, path)| path.starts_with(folder));
        let records = Vec::from_iter(listing.split('\0').filter(is_inside));
        (!records.is_empty()).then_some((folder, records))
    })
}

/// Returns the `(path, object id, size)` of each regular YAML file in the output of `git ls-tree -z -l`.
fn workflow_files(listing: &[&str]) -> Vec<(String, String, u64)> {
    listing
        .iter()
        .filter_map(|record| {
            let (meta, path) = record.split_once('\t')?;
            let mut fields = meta.split_ascii_whitespace();
            let mode = fields.next()?;
            let _kind = fields.next()?;
            let object = fields.next()?;
            let size = fields.next()?;
            let yaml = path.ends_with(".yml") || path.ends_with(".yaml");
            (yaml && mode.starts_with("100")).then_some((
                path.to_owned(),
                object.to_owned(),
                parse_size(size),
            ))
        })
        .collect()
}

/// Git lists the size of a lost object as `BAD`, and succeeds. Such a file counts as small, so that reading it fails.
fn parse_size(listed: &str) -> u64 {
    listed.parse().unwrap_or(0)
}

/// Returns an error message if the workflow files exceed the limit on their number or total size.
fn check_workflow_limits(files: &[(String, String, u64)]) -> Option<String> {
    if files.len() > MAX_WORKFLOW_FILES {
        return Some(format!("{} workflow files, the limit is {MAX_WORKFLOW_FILES}", files.len()));
    }
    let size =
        |(path, _, size): &(String, String, u64)| path.len() + (*size).min(MAX_WORKFLOW_BYTES + 1) as usize;
    let bytes: usize = files.iter().map(size).sum();
    (bytes > MAX_TOTAL_WORKFLOW_BYTES).then(|| {
        format!("the workflow files have {bytes} bytes together, the limit is {MAX_TOTAL_WORKFLOW_BYTES}")
    })
}

async fn read_limited(git: &Git<'_>, object: &str, size: u64) -> Result<Vec<u8>, Error> {
    if size > MAX_WORKFLOW_BYTES {
        return Ok(vec![b' '; MAX_WORKFLOW_BYTES as usize + 1]);
    }
    git.run(&["cat-file", "blob", object]).await
}
