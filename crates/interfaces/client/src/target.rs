//! The job or run that a command acts on, after its name has been resolved to an id.

use domain::{AttemptId, JobId, RunId};

use super::{Failure, table};
use api_model::dto::{JobView, RunView};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    Job(JobId),
    /// All jobs of a run.
    Run(RunId),
}

impl Target {
    #[must_use]
    pub fn run(self) -> RunId {
        match self {
            Self::Job(job) => job.run,
            Self::Run(run) => run,
        }
    }

    /// Returns the target's jobs in order. A group, such as a matrix, is replaced by its member jobs.
    pub fn jobs(self, run: &RunView) -> Result<Vec<(JobId, &JobView)>, Failure> {
        let id = |index: usize| JobId { run: self.run(), index: index as u16 };
        let all = run.jobs.iter().enumerate().map(|(index, job)| (id(index), job));
        // Skip groups: they do not run themselves, and their members are already in the list.
        let all = all.filter(|(_, job)| job.form != "group");
        let Self::Job(wanted) = self else { return Ok(all.collect()) };
        let named = find_job(wanted, run)?;
        let members: Vec<_> = all.filter(|(_, job)| is_member(job, named, run)).collect();
        Ok(if members.is_empty() { vec![(wanted, named)] } else { members })
    }

    /// Returns the target's only job. Fails if there are several.
    pub fn job(self, run: &RunView) -> Result<(JobId, &JobView), Failure> {
        let jobs = self.jobs(run)?;
        match jobs.as_slice() {
            [] => Err(Failure::NoJob { job: JobId { run: self.run(), index: 0 } }),
            [one] => Ok(*one),
            more => Err(Failure::SeveralJobs {
                run: self.run(),
                candidates: list_jobs(more.iter().map(|(_, job)| *job)),
            }),
        }
    }
}

/// Looks up a job in the run by its index.
pub fn find_job(job: JobId, run: &RunView) -> Result<&JobView, Failure> {
    run.jobs.get(usize::from(job.index)).ok_or(Failure::NoJob { job })
}

/// Returns true if the job belongs to the group, directly or through nested groups.
fn is_member(job: &JobView, group: &JobView, run: &RunView) -> bool {
    let parent = |key: &&String| run.jobs.iter().find(|job| job.key == **key)?.group.as_ref();
    std::iter::successors(job.group.as_ref(), parent).take(run.jobs.len()).any(|key| *key == group.key)
}

/// Returns the id of the given attempt, or of the latest one. Fails if no number is given and the job has no
/// attempt.
pub fn select_attempt(job: JobId, view: &JobView, number: Option<u16>) -> Result<AttemptId, Failure> {
    match number.unwrap_or(view.attempts) {
        0 => {
            let state = job_status(view).to_owned();
            let finished = view.outcome.is_some();
            Err(Failure::NoAttempt { job, state, finished })
        }
        number => Ok(AttemptId { job, number }),
    }
}

/// Returns the job's outcome, or its state while it has none.
#[must_use]
pub fn job_status(job: &JobView) -> &str {
    let still = job.paused_at.map(|_| "paused").or(job.kept_until.map(|_| "kept"));
    job.outcome.as_deref().or(still).unwrap_or(&job.state)
}

/// Maximum number of candidates to list in an error.
pub const MAX_CANDIDATES: usize = 10;

/// Formats jobs as candidates for an error message, one per line.
pub fn list_jobs<'a>(jobs: impl IntoIterator<Item = &'a JobView>) -> String {
    list_candidates(jobs.into_iter().map(|job| format!("{}  {}: {}", job.id, job.key, job_status(job))))
}

/// Formats up to `MAX_CANDIDATES` lines to append to an error message, and "and more" if others remain.
pub fn list_candidates(mut lines: impl Iterator<Item = String>) -> String {
    let listed = lines.by_ref().take(MAX_CANDIDATES).map(|line| format!("\n{}", table::sanitize(&line)));
    listed.collect::<String>() + lines.next().map_or("", |_| "\nand more")
}
