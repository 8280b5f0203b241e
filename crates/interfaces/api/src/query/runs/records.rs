//! Reads single runs, jobs, attempts and deliveries, and builds their views.

use cluster_state::{HoldReason, RerunScope, UnavailableNodes, WaitExplainer};
use domain::{
    Attempt, AttemptId, Change, Delivery, DeliveryId, Job, JobId, NodeId, RepoId, Right, Run, RunId, RunKey,
    ShellId, StepSpec, Subject, Timestamp, TokenId,
};
use replication::ClusterStorage;
use storage::artifacts::catalog::{self, ListedArtifact};

use super::{Named, RunQueries};
use crate::conversions;
use crate::dto::{AttemptView, DeliveryView, EventView, JobView, RunArtifactView, RunView, WhyView};
use crate::problem::Problem;
use crate::services::Api;

impl RunQueries {
    /// Returns the storage through which the blobs of this snapshot's runs are read.
    pub fn storage(&self, api: &Api) -> ClusterStorage {
        api.storage.reading(&self.overlay, None)
    }

    pub(crate) fn storage_for_log(&self, api: &Api, attempt: AttemptId) -> ClusterStorage {
        api.storage.reading(&self.overlay, Some(attempt))
    }

    /// Also counts what the caller may not see.
    pub(super) fn has(&self, named: Named) -> bool {
        match named {
            Named::Run(key) => self.state.find_run(key).is_some_and(|id| self.state.runs.contains(&id)),
            Named::Delivery(id) => self.state.deliveries.contains(&id),
        }
    }

    /// A caller who sees everything may also name a record that is nowhere.
    pub(crate) fn may_name(&self, named: Named) -> bool {
        match named {
            Named::Run(key) => self.find_run(key).is_some(),
            Named::Delivery(id) => self.can_see(Subject::Delivery(id)),
        }
    }

    /// Returns whether the run exists, and the caller may not see it.
    pub(crate) fn is_hidden_run(&self, run: RunId) -> bool {
        self.state.runs.contains(&run) && !self.can_see_run(run)
    }

    pub fn has_right_for_run(&self, right: Right, run: RunId) -> bool {
        self.has_right(right, Subject::Run(run))
    }

    /// Fails with 403 unless the caller has the right for the run.
    pub fn require_for_run(&self, needed: Right, run: RunId) -> Result<(), Problem> {
        self.require(needed, Subject::Run(run))
    }

    pub fn delivery(&self, id: DeliveryId) -> Option<&Delivery> {
        self.state.deliveries.get(&id).filter(|_| self.can_see(Subject::Delivery(id)))
    }

    pub fn run(&self, id: RunId) -> Option<&Run> {
        self.state.runs.get(&id).filter(|_| self.can_see_run(id))
    }

    /// Returns `REPO#NUMBER`, or the id of a run that has no such name.
    pub(crate) fn run_name(&self, id: RunId) -> String {
        let run = self.run(id).filter(|_| !self.is_side_run(id));
        let name = run.and_then(|run| Some(format!("{}#{}", self.repo(run.repo?)?.name, run.number)));
        name.unwrap_or_else(|| id.to_string())
    }

    pub fn find_run(&self, key: RunKey) -> Option<RunId> {
        self.state.find_run(key).filter(|id| self.can_see_run(*id))
    }

    pub(crate) fn run_repo(&self, id: RunId) -> Option<RepoId> {
        self.state.repo_of(id)
    }

    /// Returns the id of the run that a rerun goes back to, or else `id`.
    pub fn first_run_id(&self, id: RunId) -> RunId {
        self.state.first_run_id(id)
    }

    pub fn github_run_number(&self, id: RunId, run: &Run) -> Option<u64> {
        self.state.github_run_number(id, run)
    }

    pub fn github_run_attempt(&self, id: RunId) -> u32 {
        self.state.github_run_attempt(id)
    }

    pub fn has_failed_only_by_flakes(&self, id: RunId) -> bool {
        self.state.has_failed_only_by_flakes(id)
    }

    /// Returns whether an open run can no longer succeed.
    pub fn is_failing(&self, id: RunId) -> bool {
        self.state.is_failing(id)
    }

    /// Returns whether a run has failed only because a reviewer has rejected a deployment.
    pub fn is_rejected_run(&self, id: RunId) -> bool {
        self.state.is_rejected_run(id)
    }

    pub fn approval_cause(&self, id: RunId) -> Option<domain::ApprovalCause> {
        self.state.approval_cause(id)
    }

    pub fn is_rejected_job(&self, id: JobId) -> bool {
        self.state.is_rejected_job(id)
    }

    pub fn runs_deleted_with(&self, id: RunId) -> Vec<RunId> {
        self.state.runs_deleted_with(id)
    }

    pub(crate) fn logs_deleted_by(&self, command: &state_machine::DeleteLogs) -> Vec<AttemptId> {
        state_machine::logs_deleted_by(&self.state, command).unwrap_or_default()
    }

    pub fn is_side_run(&self, id: RunId) -> bool {
        self.state.purpose(id).is_side_run()
    }

    pub fn is_paused(&self, id: RunId) -> bool {
        self.state.paused_runs.contains(&id)
    }

    pub fn jobs_of(&self, run: RunId) -> impl Iterator<Item = (JobId, &Job)> {
        self.can_see_run(run).then(|| self.state.jobs_of(run)).into_iter().flatten()
    }

    /// Returns the jobs that may still run after the run is cancelled.
    pub fn jobs_after_cancel(&self, run: RunId) -> Vec<JobId> {
        state_machine::jobs_surviving_cancel(&self.state, run)
    }

    pub fn jobs_to_rerun(&self, run: RunId, scope: RerunScope) -> Result<Vec<JobId>, Problem> {
        Ok(self.state.jobs_to_rerun(run, scope)?)
    }

    pub fn count_unserved_jobs(&self, run: RunId) -> usize {
        self.state.count_unserved_jobs(run)
    }

    pub fn needs_review(&self, job: JobId) -> bool {
        self.state.needs_review(job)
    }

    pub fn warnings(&self, run: RunId) -> impl Iterator<Item = &str> {
        self.state.warnings.get(&run).into_iter().flat_map(|all| all.iter()).map(|warning| &**warning)
    }

    /// Says what may reach the jobs of a run beyond its own code, for whoever approves one of them.
    pub fn review_warnings(&self, run: RunId) -> Vec<String> {
        self.state.influences_around(run).iter().map(ToString::to_string).collect()
    }

    /// Returns whether a job waits because the old cluster may have run it before a restore.
    pub fn is_risky_repeat(&self, job: JobId) -> bool {
        self.state.is_risky_repeat(job)
    }

    pub fn job(&self, id: JobId) -> Option<&Job> {
        self.state.jobs.get(&id).filter(|_| self.can_see_run(id.run))
    }

    pub fn group_members(&self, group: JobId) -> impl Iterator<Item = (JobId, &Job)> {
        self.state.members(group.run, group.index)
    }

    pub fn hold_reason(&self, id: JobId) -> Option<HoldReason> {
        self.state.hold_reason(id)
    }

    /// Returns the job of an earlier run whose results a partial rerun reused for this job.
    pub fn reused_from(&self, id: JobId) -> Option<JobId> {
        self.state.reused.get(&id).copied()
    }

    pub fn step_specs(&self, id: JobId) -> Vec<StepSpec> {
        crate::dto::step_specs(&self.state, id)
    }

    pub fn attempt(&self, id: AttemptId) -> Option<&Attempt> {
        self.state.attempts.get(&id).filter(|_| self.can_see_run(id.job.run))
    }

    pub fn attempts_of(&self, job: JobId) -> impl Iterator<Item = (&AttemptId, &Attempt)> {
        self.can_see_run(job.run).then(|| self.state.attempts_of(job)).into_iter().flatten()
    }

    pub fn has_sealed_log(&self, id: AttemptId) -> bool {
        self.state.logs.contains(&id)
    }

    pub fn log_removal(&self, id: AttemptId) -> Option<domain::LogRemoval> {
        self.state.deleted_logs.get(&id).copied()
    }

    pub(crate) fn is_kept(&self, id: AttemptId) -> bool {
        self.state.kept_attempts.contains(&id)
    }

    pub(crate) fn artifacts(&self, id: AttemptId) -> Vec<ListedArtifact> {
        catalog::attempt_artifacts(&self.state, id)
    }

    pub(crate) fn kept_until(&self, id: JobId) -> Option<u64> {
        crate::dto::kept_until(&self.state, id, self.job(id)?)
    }

    /// Returns the node of one of a job's shells, and the token that has opened it.
    pub(crate) fn find_shell(&self, job: JobId, id: ShellId) -> Option<(NodeId, TokenId)> {
        self.attempts_of(job)
            .find_map(|(attempt, record)| Some((record.node, self.state.shells.get(&(*attempt, id))?.token)))
    }

    /// Fails unless the caller may open a shell in the job.
    pub(crate) fn require_right_to_enter(&self, id: JobId) -> Result<(), Problem> {
        self.require_for_run(Right::Submit, id.run)?;
        if let Some(why) = self.state.why_shell_needs_maintainer(id) {
            let explain =
                |denied: Problem| Problem::new(denied.code, format!("job {id} is {why}: {}", denied.detail));
            self.require_for_run(Right::Admin, id.run).map_err(explain)?;
        }
        self.viewer.map_or(Ok(()), |token| Ok(self.state.check_shell_right(id, token)?))
    }
}

impl RunQueries {
    pub fn delivery_view(&self, id: DeliveryId, delivery: &Delivery) -> DeliveryView {
        DeliveryView::from_state(&self.state, id, delivery)
    }

    /// Returns the view of a run without its jobs.
    pub(crate) fn brief_run_view(&self, id: RunId, run: &Run) -> RunView {
        RunView::brief(&self.state, id, run)
    }

    pub(super) fn run_artifacts(&self, run: RunId) -> impl Iterator<Item = ListedArtifact> {
        let state = &self.state;
        let unnamed = catalog::last_attempts(state, run)
            .flat_map(|attempt| self.artifacts(attempt))
            .filter(|artifact| artifact.name.is_empty());
        unnamed.chain(catalog::run_artifacts(state, run, []).into_values())
    }

    pub(crate) fn run_artifact_views(&self, run: RunId) -> Vec<RunArtifactView> {
        self.run_artifacts(run)
            .map(|artifact| conversions::run_artifact_view(&self.state, artifact))
            .collect()
    }

    /// Returns a function that builds job views. All views share one `WaitExplainer`, which saves repeated
    /// work.
    pub fn job_view_builder(&self, now: Timestamp) -> impl Fn(JobId, &Job) -> JobView {
        let waits = WaitExplainer::new(&self.state, now);
        move |id, job| JobView::from_state(&self.state, &waits, id, job)
    }

    /// Returns the view of an attempt with empty `artifacts`, because the file lists are not in the state.
    pub(crate) fn attempt_view(&self, id: AttemptId, attempt: &Attempt) -> AttemptView {
        AttemptView::from_state(&self.state, id, attempt)
    }

    pub(crate) fn event_view(&self, change: &Change) -> EventView {
        EventView::from_state(&self.state, change)
    }

    pub(crate) fn why_view(&self, id: JobId, now: Timestamp, absences: UnavailableNodes) -> Option<WhyView> {
        self.job(id)?;
        WhyView::from_state(&self.state, &WaitExplainer::with_absences(&self.state, now, absences), id)
    }
}
