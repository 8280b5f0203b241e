//! Keeps a commit from passing without a workflow that its base would run, until somebody approves that.

use std::ops::Bound;
use std::sync::Arc;

use cluster_state::ClusterState;
use cluster_state::options::COMBINED_STATUS;
use domain::planted_bugs::{Rule, is_lifted};
use domain::{
    Capability, Condition, Delivery, Event, EventKind, JobSpec, NewJob, NewRun, Outcome, RepoId, SpecBytes,
};
use git::{Error, Mirrors};
use workflow::{NoFiles, RunIdsAndEncoding, Spec, contexts, stack};

use super::failure::{ExpansionError, failed_run};
use super::runs::WorkflowSet;
use super::sources::WorkflowSources;
use super::{merging, unstarted};
use crate::isolation::tasks::{Expand, FindDropped, WorkflowFiles};
use crate::run_factory::RunFactory;

/// Adds the workflows that the base has, and that the event's branch hides or drops.
pub(super) async fn add_missing_workflows(
    state: &ClusterState,
    sources: &WorkflowSources,
    delivery: &Delivery,
    set: &mut WorkflowSet,
) -> Result<(), ExpansionError> {
    let mirrors = &sources.mirrors;
    let Expand { event, files, .. } = &set.task;
    let commit = set.commit_files.commit();
    let Some(base) = base_with_other_workflows(mirrors, delivery.repo, event, commit).await? else {
        return Ok(());
    };

    set.unstarted = unstarted::hidden_by_pull_request(mirrors, delivery.repo, event, &base, commit).await?;
    set.dropped = find(state, sources, delivery, event, &base, files).await?;
    Ok(())
}

/// Returns the commit at which the event's branch has left its base, if the branch has changed or removed a workflow
/// since. `commit` is where the event's workflows are read.
async fn base_with_other_workflows(
    mirrors: &Mirrors,
    repo: RepoId,
    event: &Event,
    commit: &str,
) -> Result<Option<String>, Error> {
    let start = match event.kind {
        EventKind::PullRequest
            if event.moves_ref() || stack::gets_trunk(event, &contexts::payload(event)) =>
        {
            mirrors.branch_point(repo, &event.base_ref, commit).await
        }
        EventKind::Push if event.git_ref.starts_with("refs/heads/") => {
            event.verified.as_ref().map(|facts| facts.base_commit.to_string())
        }
        _ => None,
    };

    let Some(start) = start.filter(|start| !start.is_empty() && start != commit) else { return Ok(None) };
    Ok((!mirrors.keeps_workflows(repo, &start, commit).await?).then_some(start))
}

/// Returns the paths of the workflows that would test the event's commit by the files at `base`, and do not by `own`.
async fn find(
    state: &ClusterState,
    sources: &WorkflowSources,
    delivery: &Delivery,
    event: &Event,
    base: &str,
    own: &WorkflowFiles,
) -> Result<Vec<String>, ExpansionError> {
    let repo = delivery.repo;
    let has_status = state.repos.get(&repo).is_some_and(|repo| COMBINED_STATUS.get(repo));
    if !has_status || !state.is_check_of_commit(delivery) || is_lifted(Rule::DroppedWorkflowsWait) {
        return Ok(Vec::new());
    }

    let base_files = match sources.mirrors.read_workflows(repo, base).await {
        // The base runs none of them.
        Err(Error::TooLarge { .. }) => return Ok(Vec::new()),
        read => read?,
    };
    let bases =
        if event.kind == EventKind::Push { vec![base.to_owned()] } else { merging::base_candidates(event) };
    let bases = Vec::from_iter(bases.iter().map(String::as_str));
    // If git cannot list the changes, every filter matches, as it does for the runs.
    let changed =
        sources.mirrors.changed_paths_of_pull_request(repo, &bases, &event.commit).await.ok().flatten();

    let task = FindDropped { base: base_files.into(), own: Arc::clone(own), event: event.clone(), changed };
    let mut dropped = sources.isolation.run(task, Arc::new(NoFiles)).await?;
    dropped.retain(|path| !state.is_workflow_disabled(repo, path));
    Ok(dropped)
}

/// Returns the run that stands for a dropped workflow. None if somebody has approved that for this pull request.
pub(super) fn approval_run(state: &ClusterState, repo: RepoId, event: &Event, path: &str) -> Option<NewRun> {
    if !state.release.has(Capability::DroppedWorkflows) {
        let why =
            "this pull request drops the workflow; reopen it after the cluster's upgrade, and approve that";
        return Some(failed_run(path, why));
    }
    if is_approved(state, repo, event, path) {
        return None;
    }

    // The workflow's own name would start the workflows that follow it.
    let name = format!("Drop {}", path.rsplit('/').next().unwrap_or(path));
    let job = NewJob { condition: Condition::Approval, ..NewJob::named("approval") };
    let spec = RunFactory.encode(Spec::Job(&JobSpec::default())).unwrap_or_default();
    let run = NewRun::new(RunFactory.run_id(), &name, vec![job], vec![SpecBytes(spec.into())]);
    Some(NewRun { path: path.to_owned(), title: event.title.clone(), ..run })
}

fn is_approved(state: &ClusterState, repo: RepoId, event: &Event, path: &str) -> bool {
    state.runs_of([repo], Bound::Unbounded).any(|(id, run)| {
        *run.path == *path
            && run.event.git_ref == event.git_ref
            && run.event.base_ref == event.base_ref
            && run.outcome == Some(Outcome::Succeeded)
            && state.only_asks_for_approval(id)
    })
}
