//! Indexes a history for the checks.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{Action, Answer, Attempt, Container, History, Job, MILLI, Nanos, Operation, Run};
use crate::work::{self, Kind};

/// The prefix of the key in a run's name or title.
pub const MARK: &str = "chaos ";

/// Data that several checks need. Final states come from the first node that has them; another check compares
/// the nodes.
pub(super) struct Facts<'a> {
    pub history: &'a History,
    /// By id.
    pub runs: BTreeMap<String, Run>,
    /// By job id, oldest first.
    pub attempts: BTreeMap<String, Vec<Attempt>>,
    /// The kind of each requested run, by key.
    pub kinds: BTreeMap<&'a str, Kind>,
    /// Requests by key.
    pub by_key: BTreeMap<&'a str, Vec<&'a Operation>>,
    /// Runs that a client tried to cancel, whatever the answer.
    pub cancelled: BTreeSet<&'a str>,
    /// By job id, in the order in which they started.
    pub containers: BTreeMap<&'a str, Vec<&'a Container>>,
}

impl<'a> Facts<'a> {
    pub fn of(history: &'a History) -> Self {
        let mut kinds = BTreeMap::new();
        let mut by_key = BTreeMap::<_, Vec<_>>::new();
        let mut cancelled = BTreeSet::new();
        for operation in &history.operations {
            match &operation.action {
                Action::Submit { key, kind } | Action::Push { key, kind } => {
                    kinds.insert(key.as_str(), *kind);
                    by_key.entry(key.as_str()).or_default().push(operation);
                }
                Action::Cancel { run } => drop(cancelled.insert(run.as_str())),
                Action::Rerun { .. } | Action::Pause { .. } | Action::Resume { .. } => {}
            }
        }
        let mut containers = BTreeMap::<_, Vec<_>>::new();
        for container in &history.containers {
            let job = container.attempt.split('/').next().unwrap_or_default();
            containers.entry(job).or_default().push(container);
        }
        for of_job in containers.values_mut() {
            of_job.sort_by_key(|container| container.started);
        }
        let mut runs = BTreeMap::new();
        let mut attempts = BTreeMap::new();
        if let Some(view) = history.views.first() {
            let run = |value: &serde_json::Value| serde_json::from_value::<Run>(value.clone()).ok();
            runs = view.runs.iter().filter_map(|(id, value)| Some((id.clone(), run(value)?))).collect();
            let jobs = view.attempts.keys();
            attempts = jobs.filter_map(|job| Some((job.clone(), view.attempts_of(job)?))).collect();
        }
        Self { history, runs, attempts, kinds, by_key, cancelled, containers }
    }

    /// Returns the key in a run's name or title. Runs created by the test program itself have none.
    pub fn key(run: &Run) -> Option<&str> {
        run.name.strip_prefix(MARK).or_else(|| run.title.strip_prefix(MARK))
    }

    pub fn kind(&self, run: &Run) -> Option<Kind> {
        self.kinds.get(Self::key(run)?).copied()
    }

    /// Returns all jobs of the clients' runs, each with its run and its definition.
    pub fn jobs(&self) -> impl Iterator<Item = (&Run, &Job, work::Job)> {
        self.runs.values().flat_map(move |run| {
            let planned = self.kind(run).map(Kind::jobs).unwrap_or_default();
            run.jobs.iter().filter_map(move |job| {
                let planned = planned.iter().find(|planned| planned.key == job.key)?;
                Some((run, job, *planned))
            })
        })
    }

    /// Returns for how long a container may go on without its node's lease.
    pub fn time_without_lease(&self, container: &Container) -> Nanos {
        let run = container.attempt.split('.').next().and_then(|id| self.runs.get(id));
        let is_exclusive = run.and_then(|run| self.kind(run)) == Some(Kind::Exclusive);

        // Its container starts before the first step, and only that step brings the mark.
        let attempt =
            self.attempts_of(container.job()).iter().find(|attempt| attempt.id == container.attempt);
        let is_marked = is_exclusive && attempt.is_none_or(|attempt| attempt.started_at.is_some());
        if is_marked { 0 } else { self.history.safe_job_ms * MILLI }
    }

    pub fn attempts_of(&self, job: &str) -> &[Attempt] {
        self.attempts.get(job).map_or(&[], Vec::as_slice)
    }

    /// Returns the containers of a job that started, in order.
    pub fn started(&self, job: &str) -> impl Iterator<Item = &'a Container> {
        let all = self.containers.get(job).map_or(&[][..], Vec::as_slice);
        all.iter().copied().filter(|container| container.started.is_some())
    }

    /// Returns the run that an accepted request created, directly or through a delivery.
    pub fn made(&self, operation: &Operation) -> Option<&Run> {
        let Answer::Done(id) = &operation.answer else { return None };
        match operation.action {
            // A rerun has the same delivery as the run that it repeats.
            Action::Push { .. } => {
                self.runs.values().find(|run| run.delivery.as_ref() == Some(id) && run.rerun_of.is_none())
            }
            _ => self.runs.get(id),
        }
    }
}
