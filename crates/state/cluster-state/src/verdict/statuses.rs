//! Decides what the status of a workflow or job shows. Several runs can share its name, and the worst result that stands wins.

use std::collections::BTreeSet;
use std::sync::Arc;

use domain::planted_bugs::{Rule, is_lifted};
use domain::replay::OldRule;
use domain::{JobId, Repo, RepoId, RunId, RunResult, StatusKey, StatusResult};

use super::names::{hash_name, name_with_workflow, status_name};
use super::works::{works_of, worst};
use crate::ClusterState;

/// The runs that a status names may have left the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitStatus {
    pub name: String,
    pub result: StatusResult,
    /// The run that has this result.
    pub run: RunId,
    pub number: u64,
    /// Whether that run was deleted or has expired.
    pub is_gone: bool,
    /// The index of its job that has a status of this name.
    pub job: Option<u16>,
    /// The newest run that has a status of this name.
    pub newest: RunId,
    pub newest_job: Option<u16>,
}

impl ClusterState {
    /// Returns what the forge must show under the name of a run's status, or of that of its job with this index. Returns
    /// None if the run reports on no commit. Cost: O(jobs of the commit's runs).
    #[must_use]
    pub fn commit_status(&self, id: RunId, job: Option<u16>) -> Option<CommitStatus> {
        if is_lifted(Rule::SameWork) {
            return self.own_status(id, job);
        }
        let (repo, commit) = self.reported_commit(id)?;
        self.status_among(
            self.repos.get(&repo)?,
            &self.results_of_commit(repo, commit),
            &self.name_of_status(id, job)?,
        )
    }

    /// Like [`Self::commit_status`], as if the commit had no other run.
    #[must_use]
    pub fn own_status(&self, id: RunId, job: Option<u16>) -> Option<CommitStatus> {
        let repo = self.repos.get(&self.repo_of(id)?)?;
        self.status_among(repo, &[Arc::new(self.run_result(id)?)], &self.name_of_status(id, job)?)
    }

    /// Returns the further status that a workflow has under its path, if the same event has started another workflow of its
    /// name. Only [`OldRule::PathStatuses`] has it.
    #[must_use]
    pub fn path_status(&self, id: RunId, job: Option<u16>) -> Option<CommitStatus> {
        let run = self.runs.get(&id).filter(|run| !run.name.is_empty())?;
        let (repo_id, commit) = self.reported_commit(id)?;
        let repo = self.repos.get(&repo_id).filter(|repo| repo.preset().follows(OldRule::PathStatuses))?;
        let (of_file, others): (Vec<_>, Vec<_>) =
            self.results_of_commit(repo_id, commit).into_iter().partition(|other| other.path == run.path);
        others.iter().find(|other| other.name == run.name && other.delivery == run.delivery)?;
        let key = job.and_then(|index| self.jobs.get(&JobId { run: id, index })).map(|job| &*job.key);
        let name = name_with_workflow(repo, run.event.kind, &run.path, key);
        Some(CommitStatus { name, ..self.status_among(repo, &of_file, &self.name_of_status(id, job)?)? })
    }

    /// Returns the status of a workflow or job that waits in `commit_outbox`. None if its results are forgotten.
    #[must_use]
    pub fn queued_status(&self, key: &StatusKey) -> Option<CommitStatus> {
        let (repo, commit, name) = key;
        let of_path = self.commit_outbox.get(key)?.of_path.as_ref();
        let mut results = self.results_of_commit(*repo, commit);
        results.retain(|result| of_path.is_none_or(|only| only.path == result.path));
        let shared_name = of_path.map_or(name, |only| &only.shared_name);
        let status = self.status_among(self.repos.get(repo)?, &results, shared_name)?;
        Some(CommitStatus { name: name.to_string(), ..status })
    }

    /// Returns the name of a run's status, or of that of its job with this index.
    #[must_use]
    pub fn name_of_status(&self, id: RunId, job: Option<u16>) -> Option<String> {
        let run = self.runs.get(&id)?;
        let key = match job {
            Some(index) => Some(&*self.jobs.get(&JobId { run: id, index })?.key),
            None => None,
        };
        Some(status_name(self.repos.get(&run.repo?)?, run, key))
    }

    /// Returns the names of the statuses that workflows have on a commit and ref from runs that have left the state.
    #[must_use]
    pub fn stored_status_names(&self, repo: RepoId, commit: &str, git_ref: &str) -> BTreeSet<String> {
        let Some((settings, record)) = self.repos.get(&repo).zip(self.commit_record(repo, commit)) else {
            return BTreeSet::new();
        };
        let of_ref = record.results.iter().filter(|run| *run.git_ref == *git_ref);
        of_ref.map(|run| name_with_workflow(settings, run.event, &run.name, None)).collect()
    }

    fn status_among(&self, repo: &Repo, results: &[Arc<RunResult>], name: &str) -> Option<CommitStatus> {
        let wanted = hash_name(name);
        let named =
            results.iter().map(|run| &**run).filter(|run| !subjects_named(repo, run, wanted).is_empty());
        let newest = named.max_by_key(|run| run.number)?;
        let mut standing = Vec::new();
        for work in works_of(results) {
            // A run without the job still counts: it may have failed before it had any.
            let subjects =
                BTreeSet::from_iter(work.runs.iter().flat_map(|run| subjects_named(repo, run, wanted)));
            standing.extend(subjects.into_iter().flat_map(|subject| work.standing(subject)));
        }
        let deciding = worst(standing, newest);
        let job_in =
            |run: &RunResult| run.jobs.iter().position(|job| job.status == wanted).map(|index| index as u16);
        Some(CommitStatus {
            name: name.to_owned(),
            result: deciding.result,
            run: deciding.run.id,
            number: deciding.run.number,
            is_gone: self.run_of_result(deciding.run).is_gone,
            job: job_in(deciding.run),
            newest: newest.id,
            newest_job: job_in(newest),
        })
    }
}

/// Returns those of a run's statuses whose name has this hash: None for the run's own, and the keys of jobs.
fn subjects_named(repo: &Repo, run: &RunResult, wanted: u64) -> Vec<Option<u64>> {
    let own = (hash_name(&name_with_workflow(repo, run.event, &run.name, None)) == wanted).then_some(None);
    let jobs = run.jobs.iter().filter(|job| job.status == wanted).map(|job| Some(job.key));
    own.into_iter().chain(jobs).collect()
}
