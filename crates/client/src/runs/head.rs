//! Finds the runs of the commit that is checked out in the current directory.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use super::missing_run::MissingRun;
use crate::git::Git;
use crate::{Client, Failure, output, resolve, run_view};
use api_model::dto::RunView;
use api_model::operations::run_list::ListRuns;
use api_model::page;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
const DIAGNOSIS_INTERVAL: Duration = Duration::from_secs(2);
/// Caps the wait for a run on the current branch if the commit already has runs on another branch. The commit
/// may never be built again.
const MAX_WAIT_FOR_BRANCH: Duration = Duration::from_secs(10);

/// Returns the runs of the `HEAD` commit, oldest first. Waits up to `wait` for the forge's webhook to start a
/// run, and fails if there is none.
pub async fn find_runs(client: &Client, wait: Duration) -> Result<Vec<RunView>, Failure> {
    let git = Git::in_dir(Path::new("."));
    let head = git.run(&["rev-parse", "--verify", "HEAD"]).await?;
    let commit = run_view::short_commit(&head);
    let filter = ListRuns { commit: Some(head), ..ListRuns::default() };
    let started = Instant::now();
    let mut found = resolve::find_runs(client, &filter, page::MAX_LIMIT).await?;
    if found.is_empty() && is_unpushed(&git).await? {
        return Err(Failure::NotPushed { commit });
    }
    let branch = git.try_run(&["symbolic-ref", "--quiet", "HEAD"]).await?;
    let wait = if found.is_empty() { wait } else { wait.min(MAX_WAIT_FOR_BRANCH) };
    if !is_push_missing(&found, branch.as_deref()) {
        return Ok(relevant_runs(found));
    }
    output::notice(&format!("waiting for a run of commit {commit}"));
    let mut missing = MissingRun::for_checkout(client, &git, branch.as_deref(), &commit).await;
    let mut next_diagnosis = Instant::now();
    while is_push_missing(&found, branch.as_deref()) && started.elapsed() < wait {
        if Instant::now() >= next_diagnosis {
            missing.print_new_errors().await;
            next_diagnosis = Instant::now() + DIAGNOSIS_INTERVAL;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        found = resolve::find_runs(client, &filter, page::MAX_LIMIT).await?;
    }
    if found.is_empty() {
        return Err(Failure::NotBuilt {
            commit: commit.clone(),
            seconds: wait.as_secs(),
            explanation: missing.explain().await,
        });
    }
    Ok(relevant_runs(found))
}

/// Returns true if `found` is empty or holds only finished runs of other branches. After a fast-forward
/// merge, such runs say nothing about the push to the current branch.
fn is_push_missing(found: &[RunView], branch: Option<&str>) -> bool {
    found.iter().all(|run| run.outcome.is_some() && branch.is_some_and(|branch| run.git_ref != branch))
}

/// Returns true if `HEAD` has definitely not been pushed. Returns false if git cannot tell, as in a
/// single-branch clone or a repository without a remote.
async fn is_unpushed(git: &Git) -> Result<bool, Failure> {
    let fetched = git.try_run(&["config", "--get-regexp", r"^remote\..*\.fetch$"]).await?;
    // Count a tagged commit as pushed, because git does not record which tags were pushed.
    let refs = ["for-each-ref", "--count=1", "--contains=HEAD", "refs/remotes", "refs/tags"];
    Ok(fetched.is_some_and(|specs| specs.contains('*')) && git.run(&refs).await?.is_empty())
}

/// Keeps the newest run for each workflow, event and ref, and returns the runs oldest first. Drops finished
/// runs of events other than pushes and pull requests, such as schedules, unless no other runs remain.
fn relevant_runs(newest_first: Vec<RunView>) -> Vec<RunView> {
    let mut newest_first = newest_of_each_work(newest_first);
    // A run that follows another may belong to another commit.
    let matters = |run: &RunView| {
        run.outcome.is_none() && run.follows.is_none()
            || matches!(run.event.as_str(), "push" | "pull_request")
    };
    if newest_first.iter().any(matters) {
        newest_first.retain(matters);
    }
    newest_first.into_iter().rev().collect()
}

/// Returns what a run and its reruns have in common.
fn same_work(run: &RunView) -> [String; 4] {
    [run.repo.clone().unwrap_or_default(), run.path.clone(), run.event.clone(), run.git_ref.clone()]
}

pub(super) fn newest_of_each_work(mut newest_first: Vec<RunView>) -> Vec<RunView> {
    let mut seen = BTreeSet::new();
    newest_first.retain(|run| seen.insert(same_work(run)));
    newest_first
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::run;

    #[test]
    fn finished_run_of_another_branch_does_not_end_the_wait() {
        let found = [RunView { git_ref: "refs/heads/a".to_owned(), ..run(1, Some("succeeded")) }];
        let waits =
            [Some("refs/heads/a"), Some("refs/heads/b"), None].map(|branch| is_push_missing(&found, branch));
        assert_eq!(waits, [false, true, false]);
        assert!(is_push_missing(&[], None));
    }

    #[test]
    fn reruns_replace_their_runs_and_old_schedules_are_left_out() {
        let numbers = |runs| relevant_runs(runs).iter().map(|run| run.number).collect::<Vec<_>>();
        let nightly = RunView { event: "schedule".to_owned(), ..run(4, Some("failed")) };
        let docs = RunView { path: "docs.yml".to_owned(), ..run(2, Some("succeeded")) };
        assert_eq!(numbers(vec![nightly.clone(), run(3, None), docs, run(1, Some("failed"))]), [2, 3]);
        assert_eq!(numbers(vec![nightly]), [4]);
    }
}
