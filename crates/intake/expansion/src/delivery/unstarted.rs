//! Finds the workflows that will not start, although their files are there. Each gets a failed run, because a check
//! that is missing would otherwise pass.

use domain::limits::{MAX_SCHEDULES, MAX_WORKFLOW_RUN_TRIGGERS};
use domain::planted_bugs::{Rule, is_lifted};
use domain::{Event, EventKind, RepoId, Triggers};
use git::{Error, HiddenWorkflow, Mirrors};

pub(super) struct UnstartedWorkflow {
    pub(super) path: String,
    pub(super) why: String,
}

/// Returns the workflows at `base` that a pull request hides. `commit` is where its workflows are read.
pub(super) async fn hidden_by_pull_request(
    mirrors: &Mirrors,
    repo: RepoId,
    event: &Event,
    base: &str,
    commit: &str,
) -> Result<Vec<UnstartedWorkflow>, Error> {
    if event.kind != EventKind::PullRequest || is_lifted(Rule::HiddenWorkflowsFail) {
        return Ok(Vec::new());
    }

    let describe = |HiddenWorkflow { path, by_directory }| {
        let why = match by_directory {
            Some(folder) => format!(
                "this pull request hides the workflow, because only {folder} is read now; copy the file there, or delete it"
            ),
            None => {
                "this pull request hides the workflow behind a symbolic link; make it a file again".to_owned()
            }
        };
        UnstartedWorkflow { path, why }
    };
    let hidden = mirrors.hidden_workflows(repo, base, commit).await?;
    Ok(hidden.into_iter().map(describe).collect())
}

/// Returns the workflows whose triggers the cluster has no room for.
pub(super) fn beyond_limits(triggers: &Triggers) -> Vec<UnstartedWorkflow> {
    let unstarted = |path: &String, limit: usize, what: &str| UnstartedWorkflow {
        path: path.clone(),
        why: format!(
            "a repository can have {limit} {what}, and this workflow's comes after them; remove some"
        ),
    };
    let followers = triggers.follows.iter().skip(MAX_WORKFLOW_RUN_TRIGGERS);
    let followers =
        followers.map(|one| unstarted(&one.path, MAX_WORKFLOW_RUN_TRIGGERS, "workflow_run triggers"));
    let schedules = triggers.schedules.iter().skip(MAX_SCHEDULES);
    followers.chain(schedules.map(|one| unstarted(&one.path, MAX_SCHEDULES, "schedules"))).collect()
}
