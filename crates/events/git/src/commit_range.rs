//! Lists the commits by which two commits differ.

use domain::RepoId;

use super::git::Git;
use super::{Error, Mirrors, is_commit_id};

/// Git cuts both texts, because a commit's message can have any size.
const FORMAT: &str = "--format=%H%n%<(100,trunc)%an%n%<(200,trunc)%s";
const MAX_BYTES_PER_COMMIT: u64 = 4096;

#[derive(Debug, Default)]
pub struct CommitRange {
    pub total: u64,
    /// The newest commits. Each comes before its parents.
    pub newest: Vec<CommitLine>,
}

#[derive(Debug)]
pub struct CommitLine {
    pub id: String,
    pub author: String,
    pub title: String,
}

impl CommitLine {
    fn parse(record: &str) -> Option<Self> {
        let mut lines = record.splitn(3, '\n').map(|line| line.trim_end().to_owned());
        Some(Self { id: lines.next()?, author: lines.next()?, title: lines.next()? })
    }
}

impl Mirrors {
    /// Counts the commits that `to` has and `from` lacks, and lists at most `limit` of them. Fetches nothing.
    ///
    /// # Errors
    /// Fails unless both are the full ids of commits that the mirror has.
    pub async fn commit_range(
        &self,
        repo: RepoId,
        from: &str,
        to: &str,
        limit: u64,
    ) -> Result<CommitRange, Error> {
        if let Some(bad) = [from, to].into_iter().find(|id| !is_commit_id(id)) {
            return Err(Error::BadRef { found: bad.to_owned() });
        }
        let dir = self.dir(repo);
        let git = Git::new(&dir, self.fetch_timeout);
        let range = format!("{from}..{to}");
        let max_count = format!("--max-count={limit}");
        let count_args = ["rev-list", "--count", &range, "--"];
        let log_args = ["log", "-z", "--topo-order", &max_count, FORMAT, &range, "--"];
        let (count, records) = tokio::try_join!(
            git.run(&count_args),
            git.run_truncated(&log_args, limit * MAX_BYTES_PER_COMMIT)
        )?;
        let newest =
            Vec::from_iter(String::from_utf8_lossy(&records).split('\0').filter_map(CommitLine::parse));
        let total = String::from_utf8_lossy(&count).trim().parse().unwrap_or(newest.len() as u64);
        Ok(CommitRange { total, newest })
    }

    /// Counts the commits in the history of `tip` that none of `others` has.
    ///
    /// # Errors
    /// Fails unless all are the full ids of commits that the mirror has.
    pub async fn count_own_commits(&self, repo: RepoId, tip: &str, others: &[&str]) -> Result<u64, Error> {
        if let Some(bad) = others.iter().chain([&tip]).find(|id| !is_commit_id(id)) {
            return Err(Error::BadRef { found: (*bad).to_owned() });
        }
        let dir = self.dir(repo);
        let args = [&["rev-list", "--count", tip, "--not"], others, &["--"]].concat();
        let count = Git::new(&dir, self.fetch_timeout).run(&args).await?;
        Ok(String::from_utf8_lossy(&count).trim().parse().unwrap_or_default())
    }
}
