//! Deletes runs, logs and artifacts because a maintainer asks for it, together with what reruns have taken from them.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::replay::OldRule;
use domain::{
    Artifact, Attempt, AttemptId, JobChange, JobId, LogRemoval, Outcome, Refusal, Reply, RepoId, Right,
    RunId, STEP_SUMMARY, Subject, TEST_RESULTS, not_found, shared_list, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::commit_outbox::Removal;
use super::latest_results::{remember_deleted_artifacts, remember_deleted_runs};
use super::statements::delete_statements;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Deletes the runs of [`ClusterState::runs_deleted_with`]. Refused unless they have all finished.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteRun {
    pub run: RunId,
}

impl ApplyCommand for DeleteRun {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Run(self.run))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &*context.state;
        let repo = state.runs.get(&self.run).ok_or_else(|| not_found("run", self.run))?.repo;
        let runs = state.runs_deleted_with(self.run);
        runs.iter().try_for_each(|run| check_finished(state, *run, "deleting it"))?;
        // A run that `workflow_run` has started asks its cause who may approve it.
        if has_open_follower(state, repo, &runs) {
            let why = "the cause of a run that has not finished";
            return Err(wrong_state(format!("run {}", self.run), why, "deleting it"));
        }
        context.keep_results(&runs, Removal::Deleted);
        remember_deleted_runs(context.state, &runs);
        for run in runs {
            forget_tests_in_messages(context.state, run);
            remember_deployments(context.state, run);
            delete_statements(context.state, (run, None));
            context.forget_run(run);
        }
        Ok(Reply::Done)
    }
}

/// Deletes the logs of a run or of one of its jobs, also in its reruns, with their annotations, summaries, failed tests
/// and contacted hosts. Refused while one of them is being written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteLogs {
    pub run: RunId,
    /// The index of the job. None for all jobs.
    pub job: Option<u16>,
}

impl ApplyCommand for DeleteLogs {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Run(self.run))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        for id in logs_deleted_by(context.state, self)? {
            let may_be_quoted =
                context.state.attempts.get(&id).is_some_and(|one| one.failure_excerpt().is_some());
            delete_log(context.state, id);
            if may_be_quoted && context.has(domain::Capability::QuotedFailures) {
                let outcome = context.state.runs.get(&id.job.run).and_then(|run| run.outcome);
                context.queue_job_status(id.job);
                context.queue_run_status(id.job.run, outcome);
            }
            context.job_changed(id.job, JobChange::Steps);
        }
        Ok(Reply::Done)
    }
}

/// Deletes a finished run's artifact, with the earlier uploads of that name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteRunArtifact {
    pub run: RunId,
    /// Empty for the files of `x-troupe.artifacts`.
    pub name: Arc<str>,
}

impl ApplyCommand for DeleteRunArtifact {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Run(self.run))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        check_finished(state, self.run, "deleting its artifacts")?;
        let uploads = state.uploads(self.run).filter(|((_, name), _)| *name == self.name);
        let (uploaders, uploads): (Vec<_>, BTreeSet<_>) =
            uploads.map(|((id, _), entry)| (*id, entry.id)).unzip();
        // Release 0.1 listed each file in its attempt.
        let is_listed = |file: &Artifact| *file.name == *self.name;
        let has_file =
            |id: &AttemptId| state.attempts.get(id).is_some_and(|one| one.artifacts.iter().any(is_listed));
        let listing = Vec::from_iter(state.attempts_of_run(self.run).filter(has_file));
        if uploads.is_empty() && listing.is_empty() {
            return Err(not_found("artifact", format!("{:?}", self.name)));
        }
        remember_deleted_artifacts(state, self.run, std::slice::from_ref(&self.name));
        for run in Vec::from_iter(state.run_family(self.run).into_iter().map(|(run, _)| run)) {
            state.remove_artifacts(run, |_, upload| uploads.contains(&upload));
        }
        let uploaders = with_reused_copies(state, self.run, &uploaders);
        let rebuilds = Vec::from_iter(state.side_runs_of(|job| uploaders.iter().any(|id| id.job == job)));
        if !state.run_follows(self.run, OldRule::LastingStatements) {
            for run in uploaders.iter().chain(&listing).map(|id| id.job.run).chain(rebuilds.iter().copied()) {
                delete_statements(state, (run, Some(Arc::clone(&self.name))));
            }
        }
        for rebuild in rebuilds {
            state.remove_artifacts(rebuild, |name, _| *name == *self.name);
        }
        for id in with_reused_copies(state, self.run, &listing) {
            remove_files(state, id, is_listed);
        }
        Ok(Reply::Done)
    }
}

/// Returns the attempts whose logs the command deletes.
pub fn logs_deleted_by(state: &ClusterState, command: &DeleteLogs) -> Result<Vec<AttemptId>, Refusal> {
    let DeleteLogs { run, job } = *command;
    state.runs.get(&run).ok_or_else(|| not_found("run", run))?;
    if let Some(id) = job.map(|index| JobId { run, index }).filter(|id| !state.jobs.contains(id)) {
        return Err(not_found("job", id));
    }
    let is_within =
        |id: &AttemptId, group: u16| state.job_and_enclosing_groups(id.job).any(|one| one.index == group);
    let mut own =
        Vec::from_iter(state.attempts_of_run(run).filter(|id| job.is_none_or(|job| is_within(id, job))));
    if state.release.has(domain::Capability::WholeLogDeletion) {
        own.extend(attempts_in_other_runs(state, command));
    }
    let mut all = with_reused_copies(state, run, &own);
    let side_runs = Vec::from_iter(state.side_runs_of(|job| all.iter().any(|id| id.job == job)));
    all.extend(side_runs.into_iter().flat_map(|run| state.attempts_of_run(run)));
    match all.iter().find(|id| state.attempts.get(id).is_some_and(|attempt| attempt.outcome.is_none())) {
        Some(id) => Err(wrong_state(format!("job {}", id.job), "running", "deleting its log")),
        None => Ok(all),
    }
}

/// A rerun prints what the first run has printed. Its jobs may have other indices, but they keep their keys.
fn attempts_in_other_runs(state: &ClusterState, command: &DeleteLogs) -> Vec<AttemptId> {
    let key_of = |id: JobId| state.jobs.get(&id).map(|job| &job.key);
    let wanted = command.job.map(|index| key_of(JobId { run: command.run, index }));
    let is_wanted = |id: &AttemptId| {
        wanted.is_none_or(|wanted| state.job_and_enclosing_groups(id.job).any(|one| key_of(one) == wanted))
    };

    let others =
        state.run_family(command.run).into_iter().map(|(run, _)| run).filter(|run| *run != command.run);
    others.flat_map(|run| state.attempts_of_run(run)).filter(is_wanted).collect()
}

fn check_finished(state: &ClusterState, id: RunId, wanted: &str) -> Result<(), Refusal> {
    match state.runs.get(&id).ok_or_else(|| not_found("run", id))?.outcome {
        Some(_) => Ok(()),
        None => Err(wrong_state(format!("run {id}"), "not finished (wait for it, or cancel it)", wanted)),
    }
}

fn has_open_follower(state: &ClusterState, repo: Option<RepoId>, causes: &[RunId]) -> bool {
    let follows = |cause: Option<RunId>| cause.is_some_and(|cause| causes.contains(&cause));
    let mut pending = state.pending_deliveries.iter().filter_map(|(id, ())| state.deliveries.get(id));
    let mut open = state.runs_of(repo, Bound::Unbounded).filter(|(_, run)| run.outcome.is_none());
    pending.any(|one| follows(one.event.cause)) || open.any(|(_, run)| follows(run.event.cause))
}

fn remember_deployments(state: &mut ClusterState, run: RunId) {
    let Some(repo) = state.repo_of(run).filter(|repo| state.repos.contains(repo)) else { return };
    let succeeded = state.jobs_of(run).filter(|(_, job)| job.outcome() == Some(Outcome::Succeeded));
    let ends =
        succeeded.filter_map(|(_, job)| Some((job.environment.as_ref()?.to_lowercase(), job.finished_at)));
    for (environment, end) in Vec::from_iter(ends) {
        let key = (repo, Arc::from(environment));
        let newest = state.deleted_deployments.get(&key).map_or(end, |known| end.max(*known));
        state.deleted_deployments.insert(key, newest);
    }
}

/// Adds the records that other runs of the family have of these attempts.
fn with_reused_copies(state: &ClusterState, run: RunId, attempts: &[AttemptId]) -> Vec<AttemptId> {
    let origin = |id: AttemptId| {
        let job = state.reused.get(&id.job).copied().unwrap_or(id.job);
        AttemptId { job, ..id }
    };
    let origins = BTreeSet::from_iter(attempts.iter().copied().map(origin));
    let family = state.run_family(run).into_iter().flat_map(|(run, _)| state.attempts_of_run(run));
    family.filter(|id| origins.contains(&origin(*id))).collect()
}

fn delete_log(state: &mut ClusterState, id: AttemptId) {
    state.remove_log(id, LogRemoval::Deleted);
    remove_files(state, id, |file| [STEP_SUMMARY, TEST_RESULTS].contains(&file.name.as_str()));
    state.attempts.update(&id, Attempt::remove_excerpts);
    forget_tests_in_messages(state, id.job.run);
}

fn remove_files(state: &mut ClusterState, id: AttemptId, is_removed: impl Fn(&Artifact) -> bool) {
    let Some(attempt) = state.attempts.get(&id) else { return };
    let (removed, kept): (Vec<_>, Vec<_>) = attempt.artifacts.iter().cloned().partition(is_removed);
    removed.iter().for_each(|file| state.release_blob(file.blob()));
    state.attempts.update(&id, |attempt| attempt.artifacts = shared_list(&kept));
}

/// A message that waits to be sent may name a failed test.
fn forget_tests_in_messages(state: &mut ClusterState, run: RunId) {
    let waiting =
        state.notifications.iter().filter(|(id, message)| id.run == run && message.failed_test.is_some());
    for id in Vec::from_iter(waiting.map(|(id, _)| id.clone())) {
        state.notifications.update(&id, |message| *Arc::make_mut(message).failed_test = None);
    }
}
