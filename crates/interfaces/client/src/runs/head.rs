//! Waits until the cluster builds the commit that is checked out in the current directory.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use super::missing_run::MissingRun;
use super::verdict::CommitReport;
use crate::git::Git;
use crate::{Client, Failure, checkout_repo, output, run_view};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A checkout has few remotes. This limits the requests if one URL is registered many times.
const MAX_REPOS: usize = 5;
const DIAGNOSIS_INTERVAL: Duration = Duration::from_secs(2);
/// Caps the wait for a run on the current branch if the commit already has runs on another branch. The commit
/// may never be built again.
const MAX_WAIT_FOR_BRANCH: Duration = Duration::from_secs(10);

/// Returns once the `HEAD` commit has a result or a run in shadow. Waits up to `wait` for the forge's webhook, and
/// fails if there is neither.
pub(super) async fn wait_for_build(client: &Client, wait: Duration) -> Result<CommitReport, Failure> {
    let git = Git::in_dir(Path::new("."));
    let head = git.run(&["rev-parse", "--verify", "HEAD"]).await?;
    let commit = run_view::short_commit(&head);
    // The commit's runs also name their repositories, so the command works without this list.
    let repos = checkout_repo::find_all(client, &git).await.unwrap_or_default();
    let repos = Vec::from_iter(repos.into_iter().map(|repo| repo.name).take(MAX_REPOS));
    let started = Instant::now();
    let mut found = CommitReport::fetch(client, &head, BTreeSet::from_iter(repos.clone())).await?;
    if is_unbuilt(&found) && is_unpushed(&git).await? {
        return Err(Failure::NotPushed { commit });
    }
    let branch = git.try_run(&["symbolic-ref", "--quiet", "HEAD"]).await?;
    let wait = if is_unbuilt(&found) { wait } else { wait.min(MAX_WAIT_FOR_BRANCH) };
    if !is_push_missing(&found, branch.as_deref()) {
        return Ok(found);
    }
    output::notice(&format!("waiting for a run of commit {commit}"));
    let mut missing = MissingRun::new(client, repos, branch.as_deref(), &commit);
    let mut next_diagnosis = Instant::now();
    while is_push_missing(&found, branch.as_deref()) && started.elapsed() < wait {
        if Instant::now() >= next_diagnosis {
            missing.print_new_errors().await;
            next_diagnosis = Instant::now() + DIAGNOSIS_INTERVAL;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        found = found.fetch_again(client).await?;
    }
    if is_unbuilt(&found) {
        return Err(Failure::NotBuilt {
            commit: commit.clone(),
            seconds: wait.as_secs(),
            explanation: missing.explain().await,
        });
    }
    Ok(found)
}

pub fn is_unbuilt(report: &CommitReport) -> bool {
    is_push_missing(report, None)
}

/// Returns true if the commit has nothing but final results of other branches. After a fast-forward merge, those say
/// nothing about the push to the current branch.
pub fn is_push_missing(report: &CommitReport, branch: Option<&str>) -> bool {
    let is_other = |git_ref: &str| branch.is_some_and(|branch| git_ref != branch);
    let checks = report.checks(&BTreeSet::new());
    let mut shadows = report.runs.iter().filter(|run| run.shadow);
    checks.iter().all(|check| !check.workflow.open && is_other(&check.workflow.git_ref))
        && shadows.all(|run| run.outcome.is_some() && is_other(&run.git_ref))
}

/// Returns true if `HEAD` has definitely not been pushed. Returns false if git cannot tell, as in a
/// single-branch clone or a repository without a remote.
async fn is_unpushed(git: &Git) -> Result<bool, Failure> {
    let fetched = git.try_run(&["config", "--get-regexp", r"^remote\..*\.fetch$"]).await?;
    // Count a tagged commit as pushed, because git does not record which tags were pushed.
    let refs = ["for-each-ref", "--count=1", "--contains=HEAD", "refs/remotes", "refs/tags"];
    Ok(fetched.is_some_and(|specs| specs.contains('*')) && git.run(&refs).await?.is_empty())
}
