//! What the steps of all jobs did, and how the jobs ended. `fixtures::effects` judges it.

use std::collections::BTreeMap;

use cluster_state::ClusterState;
use domain::{JobId, NewJob, Outcome};
use fixtures::effects::{self, Entry, Job, Violation};

pub const EFFECT_NAME: &str = "Act outside";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Steps {
    Check,
    Effect,
    CheckAndEffect,
}

#[derive(Default)]
pub struct Ledger(BTreeMap<JobId, Job>);

impl Ledger {
    pub fn add_job(&mut self, id: JobId, new: &NewJob, steps: Steps) {
        let job = Job {
            name: id.to_string(),
            has_check: steps != Steps::Effect,
            has_effect: steps != Steps::Check,
            has_environment: new.environment.is_some(),
            group: new.concurrency.as_ref().map(|concurrency| concurrency.group.clone()),
            asks_for_retry: *new.retry.is_explicit,
            max_attempts: new.retry.attempts.into(),
            ..Job::default()
        };
        self.0.insert(id, job);
    }

    pub fn job(&mut self, id: JobId) -> &mut Job {
        self.0.get_mut(&id).expect("it was submitted")
    }

    /// Returns the index for [`Self::entry`].
    pub fn add_entry(&mut self, id: JobId, entry: Entry) -> usize {
        let entries = &mut self.job(id).entries;
        entries.push(entry);
        entries.len() - 1
    }

    pub fn entry(&mut self, id: JobId, index: usize) -> &mut Entry {
        &mut self.job(id).entries[index]
    }

    pub fn end_job(&mut self, state: &ClusterState, id: JobId, outcome: Outcome) {
        let last = state.attempts_of(id).last();
        let job = self.job(id);

        job.attempts = last.map_or(0, |(attempt, _)| attempt.number.into());
        job.has_failed_by_fault = outcome == Outcome::Lost;
        job.names_effect = last.is_some_and(|(_, attempt)| attempt.reason.contains(EFFECT_NAME));
    }

    pub fn violations(&self) -> Vec<Violation> {
        effects::check(&Vec::from_iter(self.0.values().cloned()))
    }
}
