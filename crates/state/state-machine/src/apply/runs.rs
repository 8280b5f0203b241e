//! Creates the records of a new run and its jobs.
//!
//! Every run begins in `create_run`, whether it comes from a delivery, a rerun or [`SubmitRun`].

use std::sync::Arc;

use cluster_state::options::APPROVE_FORKS;
use cluster_state::{RepeatApproval, RerunAction};
use domain::{
    Capability, ChangeSubject, DeliveryId, Event, EventKind, JobChange, JobId, KeyTarget, NewJob, NewRun,
    Refusal, Reply, RepoId, Right, Run, RunChange, RunId, RunKind, SpecBytes, Subject, TokenId, invalid,
    limits, shared_str,
};
use serde::{Deserialize, Serialize};

use super::jobs::add_open_jobs;
use super::{ApplyCommand, ApplyContext, ApplyResult, check_limit, truncate_reason};
use crate::Authority;

/// Submits an ad hoc run: a single job that belongs to no repository or workflow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubmitRun {
    /// `Idempotency-Key`, scoped by the token's id. Empty if there is none.
    pub key: String,
    /// SHA-256 of the request.
    pub digest: [u8; 32],
    pub sender: String,
    /// Must have exactly one job.
    pub run: NewRun,
    /// Refused with `QueueFull` if at least this many jobs are open.
    pub max_open_jobs: u32,
}

impl ApplyCommand for SubmitRun {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::AdHocJobs)
    }

    fn target_if_repeatable(&self) -> Option<KeyTarget> {
        (!self.key.is_empty()).then_some(KeyTarget::Run(self.run.id))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { ref key, digest, ref sender, ref run, max_open_jobs } = *self;
        check_limit("Idempotency-Key", key.len(), "bytes", limits::MAX_KEY_BYTES)?;

        // A repeated request gets the reply of the first one.
        let stored_key: Arc<str> = ["submit:", key].concat().into();
        if !key.is_empty()
            && let Some(reply) = context.find_run_by_key(&stored_key, key, digest)?
        {
            return Ok(reply);
        }

        if context.state.open_jobs >= max_open_jobs {
            return Err(Refusal::QueueFull { open: context.state.open_jobs, limit: max_open_jobs });
        }
        if run.jobs.len() != 1 || run.error.is_some() {
            return Err(invalid("run", "an ad hoc run has exactly one job"));
        }
        context.validate(run)?;
        if context.state.runs.contains(&run.id) {
            return Err(Refusal::AlreadyDone { what: format!("making the run {}", run.id) });
        }
        context.state.check_open_limits(None, 1)?;

        if !key.is_empty() {
            context.remember_key(stored_key, KeyTarget::Run(run.id), digest);
        }
        let number = context.take_number(None);
        let event = Arc::new(Event { sender: sender.to_owned(), ..Event::new(EventKind::AdHoc) });
        let origin = RunOrigin { repo: None, number, delivery: None, rerun_of: None, event, by: None };
        context.create_run(run, origin);

        Ok(Reply::Run { id: run.id, number, duplicate: false })
    }
}

/// Where a run comes from.
#[derive(Clone)]
pub(super) struct RunOrigin<'a> {
    pub(super) repo: Option<RepoId>,
    pub(super) number: u64,
    pub(super) delivery: Option<DeliveryId>,
    pub(super) rerun_of: Option<RerunSource<'a>>,
    pub(super) event: Arc<Event>,
    /// The API token that asked for the run, if any.
    pub(super) by: Option<TokenId>,
}

/// What a rerun repeats.
#[derive(Clone, Copy)]
pub(super) struct RerunSource<'a> {
    pub(super) run: RunId,
    /// Who asked for the rerun.
    pub(super) sender: &'a str,
    /// How many jobs the old run began with. It may have gained more later, such as the members of a matrix that
    /// depends on the outputs of another job.
    pub(super) declared: u16,
    /// For each job of the new run, the matching job of the old run and what the rerun does with it.
    pub(super) jobs: &'a [(JobId, RerunAction)],
    pub(super) rollback: Option<&'a Arc<domain::Rollback>>,
}

impl ApplyContext<'_> {
    /// Creates the records of a valid run, and queues the jobs that may begin.
    pub(super) fn create_run(&mut self, new: &NewRun, origin: RunOrigin<'_>) {
        let id = new.id;
        let has_jobs = !new.jobs.is_empty();
        let needs_approval = has_jobs && self.needs_approval(new, &origin);

        let run = self.new_run_record(new, &origin);
        self.state.put_run(id, run);
        self.record_change(ChangeSubject::Run { run: id, repo: origin.repo, how: RunChange::Created });
        // A side run only serves other runs, as the build of a snapshot does, and takes none of its workflow's
        // numbers.
        if !self.state.purpose(id).is_side_run() {
            self.assign_workflow_run_number(id);
        }
        self.put_run_details(new, &origin);

        self.create_jobs(new, &origin);
        if origin.repo.is_some()
            && let Some(hints) = new.hints.0.clone()
        {
            // Give the run its place in the queue among the runs of its repository.
            self.enter_order(id, hints);
        }

        if needs_approval {
            // If too many runs of the repository wait for approval, cancel the oldest.
            self.evict_oldest_unapproved(id);
            self.state.unapproved.insert(id, ());
            self.run_changed(id, RunChange::AwaitsApproval);
        }
        if has_jobs && !self.state.unapproved.contains(&id) {
            // The run enters its concurrency group, if it has one. It is cancelled if a later run supersedes it.
            self.join_run_group(id);
        }

        // Tell the forge, and the workflows with a `workflow_run` trigger.
        let no_outcome_yet = None;
        self.queue_run_status(id, no_outcome_yet);
        // A run that is created with an error can also change the statuses of earlier runs of its commit.
        self.queue_replaced_statuses(id);
        self.trigger_workflow_runs(id, no_outcome_yet);

        // Let the jobs begin that wait for nothing. A run without open jobs finishes here.
        self.settle(id);
    }

    /// Returns whether a person must approve the new run before any of its jobs begins.
    fn needs_approval(&self, new: &NewRun, origin: &RunOrigin<'_>) -> bool {
        // A rerun counts as approved, because a person asked for it.
        if origin.rerun_of.is_some() {
            return false;
        }

        let repo = origin.repo.and_then(|id| self.state.repos.get(&id));
        origin.event.approval_cause(repo.is_some_and(|repo| APPROVE_FORKS.get(repo))).is_some()
            || new.jobs.iter().any(|job| job.condition == domain::Condition::Approval)
    }

    fn new_run_record(&self, new: &NewRun, origin: &RunOrigin<'_>) -> Run {
        let rerun_of = origin.rerun_of;
        let job_count = new.jobs.len() as u16;

        // A rerun's jobs see the same form of id and paths as those of the run that it repeats.
        let has_github_id_and_paths = match rerun_of.and_then(|source| self.state.runs.get(&source.run)) {
            Some(old) => *old.has_github_id_and_paths,
            None => origin.repo.is_some() && self.has(Capability::GitHubRunIds),
        };

        let kind = RunKind {
            repo: origin.repo,
            delivery: origin.delivery,
            rerun_of: rerun_of.map(|source| source.run),
            rerun_by: rerun_of.map(|source| shared_str(source.sender)),
            name: shared_str(&new.name),
            title: shared_str(&new.title),
            path: shared_str(&new.path),
            event: Arc::clone(&origin.event),
            jobs: job_count,
            declared: rerun_of.map_or(job_count, |source| source.declared),
            concurrency: new.concurrency.clone().map(Arc::new),
            error: new.error.as_deref().map(shared_str),
            has_github_id_and_paths: has_github_id_and_paths.into(),
            rollback: rerun_of.and_then(|source| source.rollback.cloned()).into(),
        };
        Run { number: origin.number, open_jobs: job_count, created_at: self.state.now, ..Run::new(kind) }
    }

    /// Stores the facts about a run that have tables of their own.
    fn put_run_details(&mut self, new: &NewRun, origin: &RunOrigin<'_>) {
        // The cluster may have run this delivery already, before it was restored from a backup. Such a run is a
        // *possible repeat*: its jobs that are unsafe to run twice wait until a person approves them.
        let delivery = origin.delivery.and_then(|id| self.state.deliveries.get(&id));
        if origin.rerun_of.is_none() && delivery.is_some_and(|delivery| *delivery.may_repeat) {
            self.state.possible_repeats.insert(new.id, RepeatApproval::PENDING);
        }

        if let Some(token) = origin.by
            && self.has(Capability::ForwardedTokens)
        {
            self.state.askers.insert(new.id, token);
        }

        if !new.warnings.is_empty() && self.has(Capability::RunWarnings) {
            let kept = new.warnings.iter().take(limits::MAX_WARNINGS).map(|warning| truncate_reason(warning));
            self.state.warnings.insert(new.id, kept.collect());
        }

        if !new.actions.is_empty() && self.has(Capability::ExternalActions) {
            let kept = new.actions.iter().take(limits::MAX_PINNED_ACTIONS).cloned();
            self.state.actions.insert(new.id, kept.collect());
        }
    }

    fn create_jobs(&mut self, new: &NewRun, origin: &RunOrigin<'_>) {
        add_open_jobs(self.state, origin.repo, new.jobs.len() as u16);

        for (index, job) in new.jobs.iter().enumerate() {
            let id = JobId { run: new.id, index: index as u16 };
            self.put_spec(id, job, &new.specs);

            // `limit_pools` keeps the job off the pools and nodes that it may not use.
            let record = self.state.limit_pools(new.id, self.state.new_job_record(job, origin.repo));
            match origin.rerun_of.and_then(|source| source.jobs.get(index)) {
                Some(&(old_job, action)) => self.add_rerun_job(id, record, old_job, action),
                None => self.add_job(id, record, JobChange::State),
            }
            self.record_reason(id, &job.skipped);
        }
    }

    /// Stores a job's specification and its `matrix`, `strategy` and `inputs` contexts.
    pub(super) fn put_spec(&mut self, id: JobId, job: &NewJob, specs: &[SpecBytes]) {
        let spec = specs.get(usize::from(job.spec)).cloned().unwrap_or_else(|| SpecBytes(Arc::new([])));
        self.state.specs.insert(id, spec);

        if job.contexts.is_empty() {
            self.state.contexts.remove(&id);
        } else {
            self.state.contexts.insert(id, shared_str(&job.contexts));
        }
    }
}
