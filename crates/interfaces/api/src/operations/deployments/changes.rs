//! Asks this node's mirror for the commits between two deployments.

use std::time::Duration;

use common::text::one_line;
use domain::RepoId;
use git::{CommitRange, Mirrors, Source};
use tokio::sync::Semaphore;

use crate::dto::{CommitChanges, CommitList, CommitView};
use crate::services::Api;

const MAX_COMMITS: u64 = 50;
/// A fetch goes on after this time, so that a later request finds the commits.
const FETCH_WAIT: Duration = Duration::from_secs(5);
static FETCH_PERMITS: Semaphore = Semaphore::const_new(4);

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("the repository was removed")]
    NoRepo,
    #[error("the run of the last deployment was deleted")]
    DeletedRun,
    #[error("this node is still fetching them")]
    Fetching,
    #[error(transparent)]
    Access(#[from] git::AccessError),
    #[error(transparent)]
    Git(#[from] git::Error),
}

/// Each commit comes after its ref.
pub(super) async fn between(
    api: &Api,
    repo: RepoId,
    current: (&str, &str),
    next: (&str, &str),
) -> Result<CommitChanges, Error> {
    let (_, from) = current;
    let (_, to) = next;
    if from == to {
        return Ok(CommitChanges::default());
    }
    if let Ok(changes) = compare(&api.mirrors, repo, from, to).await {
        return Ok(changes);
    }
    fetch(api, repo, &[next, current]).await?;
    compare(&api.mirrors, repo, from, to).await
}

/// Fetches commits, each with its ref, that only other nodes may have built.
pub(super) async fn fetch(api: &Api, repo: RepoId, commits: &[(&str, &str)]) -> Result<(), Error> {
    let url = api.mirrors.clone_url(api.queries(None).repo(repo).ok_or(Error::NoRepo)?)?;
    let sources = Vec::from_iter(commits.iter().map(|&(git_ref, commit)| Source {
        repo,
        url: url.clone(),
        git_ref: git_ref.to_owned(),
        commit: commit.to_owned(),
    }));

    let permit = FETCH_PERMITS.try_acquire().map_err(|_| Error::Fetching)?;
    let mirrors = api.mirrors.clone();
    let work = Box::pin(async move {
        let _permit = permit;
        for source in &sources {
            mirrors.ensure_commit(source).await?;
        }
        Ok(())
    });
    let task = api.tasks.spawn(api.shutdown.clone().run_until_cancelled_owned(work));
    match tokio::time::timeout(FETCH_WAIT, task).await {
        Ok(Ok(Some(fetched))) => fetched,
        _ => Err(Error::Fetching),
    }
}

async fn compare(mirrors: &Mirrors, repo: RepoId, from: &str, to: &str) -> Result<CommitChanges, Error> {
    let (added, removed) = tokio::try_join!(
        Box::pin(mirrors.commit_range(repo, from, to, MAX_COMMITS)),
        Box::pin(mirrors.commit_range(repo, to, from, MAX_COMMITS))
    )?;
    Ok(CommitChanges { added: commit_list(added), removed: commit_list(removed) })
}

fn commit_list(range: CommitRange) -> CommitList {
    let items = range.newest.into_iter().map(|one| CommitView {
        id: one.id,
        author: one_line(&one.author),
        title: one_line(&one.title),
    });
    CommitList { total: range.total, items: items.collect() }
}
