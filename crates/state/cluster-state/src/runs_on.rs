//! Applies the policy's table `runs_on` to jobs. The table changes only what a job asks for, so a job gets no machine
//! that it could not have named itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::{
    FORKS_LABEL, JobDefinition, JobForm, JobId, JobState, Labels, Machine, MappedLabels, Repo, Resources,
    Sizing,
};

use crate::ClusterState;

impl ClusterState {
    /// Returns a job's labels, and the size for a job that requests none. Ad hoc jobs name their labels directly.
    pub(crate) fn map_labels(&self, asked: &Labels, repo: Option<&Repo>) -> MappedLabels {
        let mut mapped = match repo {
            Some(_) => self.policy().map_labels(asked, self.release),
            None => MappedLabels { labels: asked.clone(), size: Machine::default(), mapping: None },
        };
        // The repository's own labels may keep it on certain nodes, so they are never replaced.
        if let Some(repo) = repo.filter(|repo| !repo.labels.is_empty()) {
            mapped.labels = mapped.labels.iter().chain(repo.labels.iter()).collect();
        }

        let usual = self.policy().machine(repo.map(|repo| &repo.name), &mapped.labels);
        mapped.size.cpu_millis = mapped.size.cpu_millis.or(usual.cpu_millis);
        mapped.size.memory_mib = mapped.size.memory_mib.or(usual.memory_mib);
        mapped
    }

    pub(crate) fn size_of_unsized_job(&self, size: &Machine, repo: Option<&Repo>) -> (Resources, Sizing) {
        let (resources, sizing) = size.size();
        let has_fixed_size = repo.is_some_and(|repo| self.has_fixed_job_size(repo));
        (resources, if has_fixed_size { Sizing { is_unsized: true, ..Sizing::default() } } else { sizing })
    }

    /// Applies a changed table to the jobs that wait for a node. Returns those that have changed. The caller must
    /// count the queue again.
    pub fn map_waiting_jobs(&mut self) -> Vec<JobId> {
        let before = self.clone();
        let mut changed = Vec::new();
        // A long queue has few different jobs.
        let mut results = BTreeMap::new();
        for (run_id, run) in before.runs.iter().filter(|(_, run)| run.open_jobs > 0) {
            let Some(repo) = run.repo.and_then(|repo| before.repos.get(&repo)) else { continue };
            for (id, job) in before.jobs_of(*run_id) {
                let waits = matches!(job.state, JobState::Waiting(_) | JobState::Queued | JobState::Held);
                if !waits || job.form != JobForm::Job {
                    continue;
                }
                let result = results.entry((run.repo, Arc::as_ptr(&job.kind))).or_insert_with(|| {
                    before.map_again(job, repo).filter(|kind| *kind != *job.kind).map(Arc::new)
                });
                if let Some(kind) = result {
                    self.jobs.update(&id, |job| job.kind = Arc::clone(kind));
                    self.reservations.remove(&id);
                    changed.push(id);
                }
            }
        }
        changed
    }

    /// Returns None if the table has never applied to the job, and still does not.
    fn map_again(&self, job: &JobDefinition, repo: &Repo) -> Option<JobDefinition> {
        let MappedLabels { labels, size, mapping } = self.map_labels(job.asked_labels(), Some(repo));
        if mapping.is_none() && job.mapping.is_none() {
            return None;
        }

        let of_fork = job.labels.iter().filter(|label| *label == FORKS_LABEL);
        let labels = labels.iter().chain(of_fork).collect();
        let mut kind = JobDefinition { labels, mapping: mapping.map(Arc::new).into(), ..job.clone() };
        if job.sizing.is_unsized && !*job.sizing.has_raised_memory {
            (kind.resources, *kind.sizing) = self.size_of_unsized_job(&size, Some(repo));
        }
        Some(kind)
    }
}
