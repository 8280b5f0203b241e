//! Submits ad hoc runs, and creates the records of all runs.

use std::sync::Arc;

use super::rerun_plan::Fate;
use super::{Answer, Applying, clipped, invalid};
use crate::{
    Changed, ClusterState, DeliveryId, Event, EventKind, Job, JobChange, JobDefinition, JobId, JobState,
    KeyTarget, NewJob, NewRun, Refusal, Reply, RepoId, Run, RunChange, RunId, RunKind, Sizing, SpecBytes,
    TokenId, limits, shared, shared_list,
};

/// Where a run comes from.
#[derive(Clone)]
pub(super) struct Origin<'a> {
    pub(super) repo: Option<RepoId>,
    pub(super) number: u64,
    pub(super) delivery: Option<DeliveryId>,
    pub(super) rerun_of: Option<Repeats<'a>>,
    pub(super) event: Arc<Event>,
    /// The API token that asked for the run, if any.
    pub(super) by: Option<TokenId>,
}

/// What a rerun repeats.
#[derive(Clone, Copy)]
pub(super) struct Repeats<'a> {
    pub(super) run: RunId,
    pub(super) sender: &'a str,
    pub(super) declared: u16,
    /// For each job of the new run, the job of the old one.
    pub(super) jobs: &'a [(JobId, Fate)],
}

impl Applying<'_> {
    pub(super) fn submit_run(
        &mut self,
        key: &str,
        digest: [u8; 32],
        sender: &str,
        run: &NewRun,
        max_open_jobs: u32,
    ) -> Answer {
        if key.len() > limits::MAX_KEY_BYTES {
            return Err(invalid(
                "Idempotency-Key",
                format!("{} bytes, the limit is {}", key.len(), limits::MAX_KEY_BYTES),
            ));
        }
        let stored_key: Arc<str> = ["submit:", key].concat().into();
        if !key.is_empty()
            && let Some(reply) = self.known_run(&stored_key, key, digest)?
        {
            return Ok(reply);
        }
        if self.state.open_jobs >= max_open_jobs {
            return Err(Refusal::QueueFull { open: self.state.open_jobs, limit: max_open_jobs });
        }
        if run.jobs.len() != 1 || run.error.is_some() {
            return Err(invalid("run", "an ad hoc run has exactly one job"));
        }
        self.validate(run)?;
        if self.state.runs.contains(&run.id) {
            return Err(Refusal::AlreadyDone { what: format!("making the run {}", run.id) });
        }
        self.state.check_open_limits(None, 1)?;
        if !key.is_empty() {
            self.remember_key(stored_key, KeyTarget::Run(run.id), digest);
        }
        let number = self.take_number(None);
        let event = Arc::new(Event { sender: sender.to_owned(), ..Event::of(EventKind::AdHoc) });
        self.create_run(run, Origin { repo: None, number, delivery: None, rerun_of: None, event, by: None });
        Ok(Reply::Run { id: run.id, number, duplicate: false })
    }

    /// Creates the records of a valid run.
    pub(super) fn create_run(&mut self, new: &NewRun, origin: Origin<'_>) {
        let (now, needs_approval) = (self.state.now, origin.event.needs_approval());
        let is_like_github = match origin.rerun_of.and_then(|of| self.state.runs.get(&of.run)) {
            Some(old) => *old.is_like_github,
            None => origin.repo.is_some() && self.is_third(),
        };
        let jobs = new.jobs.len() as u16;
        let kind = RunKind {
            repo: origin.repo,
            delivery: origin.delivery,
            rerun_of: origin.rerun_of.map(|of| of.run),
            rerun_by: origin.rerun_of.map(|of| shared(of.sender)),
            name: shared(&new.name),
            title: shared(&new.title),
            path: shared(&new.path),
            event: origin.event,
            jobs,
            declared: origin.rerun_of.map_or(jobs, |of| of.declared),
            concurrency: new.concurrency.clone().map(Arc::new),
            error: new.error.as_deref().map(shared),
            is_like_github: is_like_github.into(),
        };
        let run = Run { number: origin.number, open_jobs: jobs, created_at: now, ..Run::new(kind) };
        self.state.put_run(new.id, run);
        self.changed(Changed::Run { run: new.id, repo: origin.repo, how: RunChange::Created });
        self.count_run(new.id);
        if let Some(by) = origin.by.filter(|_| self.is_second()) {
            self.state.askers.insert(new.id, by);
        }
        if !new.warnings.is_empty() && self.is_second() {
            let kept = new.warnings.iter().take(limits::MAX_WARNINGS).map(|warning| clipped(warning));
            self.state.warnings.insert(new.id, kept.collect());
        }
        if !new.actions.is_empty() && self.is_second() {
            let kept = new.actions.iter().take(limits::MAX_PINNED_ACTIONS).cloned();
            self.state.actions.insert(new.id, kept.collect());
        }
        self.state.add_open_jobs(origin.repo, jobs);
        for (index, job) in new.jobs.iter().enumerate() {
            let id = JobId { run: new.id, index: index as u16 };
            self.put_spec(id, job, &new.specs);
            let record = self.state.record_of(job, origin.repo);
            match origin.rerun_of.and_then(|of| of.jobs.get(index)) {
                Some(old) => self.add_job_again(id, record, *old),
                None => self.add_job(id, record, JobChange::State),
            }
            self.because(id, &job.skipped);
        }
        let repo = origin.repo.and_then(|repo| self.state.repos.get(&repo));
        // A rerun counts as approved, because a person asked for it.
        if needs_approval
            && origin.rerun_of.is_none()
            && repo.is_some_and(|repo| repo.approve_forks)
            && jobs > 0
        {
            self.make_room_for_unapproved(new.id);
            self.state.unapproved.insert(new.id, ());
            self.run_changed(new.id, RunChange::AwaitsApproval);
        }
        if jobs > 0 && !self.state.unapproved.contains(&new.id) {
            self.claim_of_run(new.id);
        }
        self.notice(new.id, None);
        self.follow(new.id, None);
        self.settle(new.id);
    }

    /// Stores a job's specification, and the contexts that tell it apart from jobs with the same
    /// specification.
    pub(super) fn put_spec(&mut self, id: JobId, job: &NewJob, specs: &[SpecBytes]) {
        let spec = specs.get(usize::from(job.spec)).cloned().unwrap_or_else(|| SpecBytes(Arc::new([])));
        self.state.specs.insert(id, spec);
        if job.contexts.is_empty() {
            self.state.contexts.remove(&id);
        } else {
            self.state.contexts.insert(id, shared(&job.contexts));
        }
    }
}

impl ClusterState {
    /// The record of a new job, with the labels of its repository and the size that the policy gives it.
    pub(crate) fn record_of(&self, new: &NewJob, repo: Option<RepoId>) -> Job {
        let repo = repo.and_then(|repo| self.repos.get(&repo));
        let labels = match repo.map(|repo| &repo.labels) {
            Some(extra) if !extra.is_empty() => new.labels.iter().chain(extra.iter()).collect(),
            _ => new.labels.clone(),
        };
        let (resources, sizing) = match *new.is_unsized {
            true => self.policy().machine(repo.map(|repo| &repo.name), &labels).size(),
            false => (new.resources, Sizing::default()),
        };
        let kind = JobDefinition {
            key: shared(&new.key),
            name: shared(&new.name),
            group: new.group,
            form: new.form,
            may_fail: new.may_fail,
            concurrency: new.concurrency.clone().map(Arc::new),
            priority: new.priority,
            condition: new.condition,
            lasting: new.lasting,
            retry: new.retry,
            spread: new.spread,
            environment: new.environment.as_deref().map(shared),
            labels,
            requirements: new.requirements.clone(),
            image: new.image.clone(),
            resources,
            sizing: sizing.into(),
            needs: shared_list(&new.needs),
        };
        let before = new.needs.len() as u16 + u16::from(new.group.is_some());
        Job { state: JobState::Waiting(before), ..Job::new(kind) }
    }
}
