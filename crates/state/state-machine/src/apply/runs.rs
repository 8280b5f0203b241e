//! Submits ad hoc runs, and creates the records of all runs.

use std::sync::Arc;

use cluster_state::RerunAction;
use domain::{
    Capability, ChangeSubject, DeliveryId, Event, EventKind, JobChange, JobId, KeyTarget, NewJob, NewRun,
    Refusal, Release, Reply, RepoId, Right, Run, RunChange, RunId, RunKind, SpecBytes, Subject, TokenId,
    invalid, limits, shared_str,
};
use serde::{Deserialize, Serialize};

use super::jobs::add_open_jobs;
use super::{ApplyCommand, ApplyContext, ApplyResult, truncate_reason};
use crate::Authority;

/// Submits an ad hoc run.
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

    fn since(&self) -> Release {
        if self.run.jobs.iter().any(|job| job.requirements.is_some() || job.image.is_some()) {
            Capability::Placement.release()
        } else {
            Release::FIRST
        }
    }

    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::AdHocJobs)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { ref key, digest, ref sender, ref run, max_open_jobs } = *self;
        if key.len() > limits::MAX_KEY_BYTES {
            return Err(invalid(
                "Idempotency-Key",
                format!("{} bytes, the limit is {}", key.len(), limits::MAX_KEY_BYTES),
            ));
        }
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
        context.create_run(
            run,
            RunOrigin { repo: None, number, delivery: None, rerun_of: None, event, by: None },
        );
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
    pub(super) sender: &'a str,
    pub(super) declared: u16,
    /// For each job of the new run, the matching job of the old run and what the rerun does with it.
    pub(super) jobs: &'a [(JobId, RerunAction)],
}

impl ApplyContext<'_> {
    /// Creates the records of a valid run.
    pub(super) fn create_run(&mut self, new: &NewRun, origin: RunOrigin<'_>) {
        let now = self.state.now;
        let approves_forks =
            origin.repo.and_then(|repo| self.state.repos.get(&repo)).is_some_and(|repo| repo.approve_forks);
        let needs_approval = approves_forks && origin.event.needs_approval()
            || origin.event.ends_long_chain()
            || origin.event.is_among_many_tags();
        let has_github_id_and_paths = match origin.rerun_of.and_then(|of| self.state.runs.get(&of.run)) {
            Some(old) => *old.has_github_id_and_paths,
            None => origin.repo.is_some() && self.has(Capability::GitHubRunIds),
        };
        let jobs = new.jobs.len() as u16;
        let kind = RunKind {
            repo: origin.repo,
            delivery: origin.delivery,
            rerun_of: origin.rerun_of.map(|of| of.run),
            rerun_by: origin.rerun_of.map(|of| shared_str(of.sender)),
            name: shared_str(&new.name),
            title: shared_str(&new.title),
            path: shared_str(&new.path),
            event: origin.event,
            jobs,
            declared: origin.rerun_of.map_or(jobs, |of| of.declared),
            concurrency: new.concurrency.clone().map(Arc::new),
            error: new.error.as_deref().map(shared_str),
            has_github_id_and_paths: has_github_id_and_paths.into(),
        };
        let run = Run { number: origin.number, open_jobs: jobs, created_at: now, ..Run::new(kind) };
        self.state.put_run(new.id, run);
        self.record_change(ChangeSubject::Run { run: new.id, repo: origin.repo, how: RunChange::Created });
        if !self.state.purpose(new.id).is_side_run() {
            self.assign_workflow_run_number(new.id);
        }
        let delivery = origin.delivery.and_then(|id| self.state.deliveries.get(&id));
        if origin.rerun_of.is_none() && delivery.is_some_and(|delivery| *delivery.may_repeat) {
            self.state.possible_repeats.insert(new.id, false);
        }
        if let Some(by) = origin.by.filter(|_| self.has(Capability::ForwardedTokens)) {
            self.state.askers.insert(new.id, by);
        }
        if !new.warnings.is_empty() && self.has(Capability::RunWarnings) {
            let kept = new.warnings.iter().take(limits::MAX_WARNINGS).map(|warning| truncate_reason(warning));
            self.state.warnings.insert(new.id, kept.collect());
        }
        if !new.actions.is_empty() && self.has(Capability::ExternalActions) {
            let kept = new.actions.iter().take(limits::MAX_PINNED_ACTIONS).cloned();
            self.state.actions.insert(new.id, kept.collect());
        }
        add_open_jobs(self.state, origin.repo, jobs);
        for (index, job) in new.jobs.iter().enumerate() {
            let id = JobId { run: new.id, index: index as u16 };
            self.put_spec(id, job, &new.specs);
            let record = self.state.limit_pools(new.id, self.state.new_job_record(job, origin.repo));
            match origin.rerun_of.and_then(|of| of.jobs.get(index)) {
                Some(&(old, action)) => self.add_rerun_job(id, record, old, action),
                None => self.add_job(id, record, JobChange::State),
            }
            self.record_reason(id, &job.skipped);
        }
        if let Some(hints) = new.hints.0.clone().filter(|_| origin.repo.is_some()) {
            self.enter_order(new.id, hints);
        }
        // A rerun counts as approved, because a person asked for it.
        if needs_approval && origin.rerun_of.is_none() && jobs > 0 {
            self.evict_oldest_unapproved(new.id);
            self.state.unapproved.insert(new.id, ());
            self.run_changed(new.id, RunChange::AwaitsApproval);
        }
        if jobs > 0 && !self.state.unapproved.contains(&new.id) {
            self.join_run_group(new.id);
        }
        self.queue_run_status(new.id, None);
        self.queue_replaced_statuses(new.id);
        self.trigger_workflow_runs(new.id, None);
        self.settle(new.id);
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
