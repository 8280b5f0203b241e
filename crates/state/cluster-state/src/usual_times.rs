//! How long a workflow's jobs usually take, and what follows from that: which job should start first, which is
//! far too slow, and when a run will end (docs/adr/0028-the-queue.md).

use std::collections::HashMap;
use std::ops::Bound;

use domain::{Condition, Job, JobForm, JobId, JobState, NewRun, Outcome, RepoId, RunId, Timestamp};

use crate::ClusterState;

/// A usual time is the median of this many earlier jobs.
pub const USUAL_TIME_SAMPLES: usize = 5;
/// How many of the repository's earlier runs are searched for them. The old runs that a request has added come after
/// all those in memory, so this is far more than memory usually has.
const SEARCHED_RUNS: usize = 5000;
/// A job overruns once it has taken this many times its usual time, and the margin more than its longest time.
const OVERRUN_FACTOR: u64 = 3;
const OVERRUN_MARGIN_MS: u64 = 60_000;
const MIN_OVERRUN_SAMPLES: usize = 3;

/// Says that a running job is far beyond its usual time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Overrun {
    pub usual_millis: u64,
    /// The time that it has exceeded.
    pub limit_millis: u64,
}

/// The successful jobs of a workflow's earlier runs, by key and newest first.
pub struct EarlierJobs<'a> {
    state: &'a ClusterState,
    by_key: HashMap<&'a str, Vec<(JobId, &'a Job)>>,
}

impl<'a> EarlierJobs<'a> {
    /// Searches the runs before `id`, which need not exist yet.
    #[must_use]
    pub fn before(state: &'a ClusterState, id: RunId, repo: Option<RepoId>, path: &str) -> Self {
        let is_side_run = |id| state.purpose(id).is_side_run();
        let earlier = state.runs_of(repo, Bound::Excluded(id)).take(SEARCHED_RUNS);
        let earlier =
            earlier.filter(|(other, run)| *run.path == *path && is_side_run(*other) == is_side_run(id));
        let mut by_key = HashMap::<_, Vec<_>>::new();
        for (id, job) in earlier.take(4 * USUAL_TIME_SAMPLES).flat_map(|(run, _)| state.jobs_of(run)) {
            if job.outcome() == Some(Outcome::Succeeded) && !state.reused.contains(&id) {
                by_key.entry(&*job.key).or_default().push((id, job));
            }
        }
        Self { state, by_key }
    }

    #[must_use]
    pub fn with_key(&self, key: &str) -> &[(JobId, &'a Job)] {
        self.by_key.get(key).map_or(&[], Vec::as_slice)
    }

    /// Returns how long the job with this key usually holds its node.
    fn usual_millis(&self, key: &str) -> Option<u64> {
        let times = self.sorted_millis(key);
        times.get(times.len() / 2).copied()
    }

    fn sorted_millis(&self, key: &str) -> Vec<u64> {
        let earlier = self.with_key(key).iter().take(USUAL_TIME_SAMPLES);
        let mut times = Vec::from_iter(earlier.map(|(id, job)| self.millis_of(*id, job)));
        times.sort_unstable();
        times
    }

    /// Returns None unless the job runs, and is far beyond its usual time.
    #[must_use]
    pub fn overrun(&self, id: JobId, job: &Job, now: Timestamp) -> Option<Overrun> {
        let times = self.sorted_millis(&job.key);
        if times.len() < MIN_OVERRUN_SAMPLES || !self.state.may_overrun(id, job, now) {
            return None;
        }
        let usual_millis = times[times.len() / 2];
        // A time that has led to a success lately, as with a cold cache, is no reason to worry.
        let longest = *times.last()?;
        let limit_millis = (usual_millis * OVERRUN_FACTOR).max(longest + OVERRUN_MARGIN_MS);
        (now.millis_since(job.placed_at) > limit_millis).then_some(Overrun { usual_millis, limit_millis })
    }

    /// Returns how long a running job will probably go on. The usual time says nothing about a job that is far beyond it.
    pub(crate) fn remaining_millis(&self, id: JobId, job: &Job, now: Timestamp) -> Option<u64> {
        let usual = self.usual_millis(&job.key).filter(|_| self.overrun(id, job, now).is_none())?;
        Some(usual.saturating_sub(now.millis_since(job.placed_at)))
    }

    /// A group counts from the placement of its first job.
    fn millis_of(&self, id: JobId, job: &Job) -> u64 {
        let first_placed = || {
            let members = self.state.jobs_of(id.run).filter(|(_, one)| one.group == Some(id.index));
            members.filter(|(_, one)| one.attempts > 0).map(|(_, one)| one.placed_at).min()
        };
        let start = if job.form == JobForm::Job { Some(job.placed_at) } else { first_placed() };
        start.map_or(0, |start| job.finished_at.millis_since(start))
    }

    /// A group takes no time beyond that of its jobs.
    pub(crate) fn own_millis(&self, key: &str, form: JobForm) -> Option<u64> {
        if matches!(form, JobForm::Group { .. }) { Some(0) } else { self.usual_millis(key) }
    }
}

/// A job in the graph of its run.
struct Task<'a> {
    needs: &'a [u16],
    group: Option<u16>,
    millis: u64,
}

/// Returns for each job the longest time from its start to the end of its run, if no job has to wait for a node.
fn longest_paths(tasks: &[Task<'_>]) -> Vec<u64> {
    let start = |job: usize| 2 * job;
    let end = |job: usize| 2 * job + 1;
    // For each point in time, the points that lead to it, and how long that takes.
    let mut before = vec![Vec::new(); 2 * tasks.len()];
    let known = |index: &u16| Some(usize::from(*index)).filter(|index| *index < tasks.len());
    for (job, task) in tasks.iter().enumerate() {
        before[end(job)].push((start(job), task.millis));
        before[start(job)].extend(task.needs.iter().filter_map(known).map(|need| (end(need), 0)));
        if let Some(group) = task.group.as_ref().and_then(known) {
            before[start(job)].push((start(group), 0));
            before[end(group)].push((end(job), 0));
        }
    }
    let mut open_after = vec![0_usize; before.len()];
    let mut longest = vec![0_u64; before.len()];
    before.iter().flatten().for_each(|(point, _)| open_after[*point] += 1);
    let mut ready = Vec::from_iter((0..before.len()).filter(|point| open_after[*point] == 0));
    while let Some(point) = ready.pop() {
        for &(earlier, millis) in &before[point] {
            longest[earlier] = longest[earlier].max(longest[point].saturating_add(millis));
            open_after[earlier] -= 1;
            ready.extend((open_after[earlier] == 0).then_some(earlier));
        }
    }
    (0..tasks.len()).map(|job| longest[start(job)]).collect()
}

impl ClusterState {
    /// Returns whether a job has worked long enough to be compared with earlier ones. It costs no search.
    #[must_use]
    pub fn may_overrun(&self, id: JobId, job: &Job, now: Timestamp) -> bool {
        matches!(job.state, JobState::Placed | JobState::Running)
            && now.millis_since(job.placed_at) > OVERRUN_MARGIN_MS
            && !job.cancel_requested
            && !self.paused_runs.contains(&id.run)
            && !self.kept_attempts.contains(&job.attempt_id(id))
    }

    /// Sets [`domain::NewJob::path_seconds`]. The proposer does that, so that a later release can estimate otherwise.
    pub(crate) fn estimate_paths(&self, run: &mut NewRun, earlier: &EarlierJobs<'_>) {
        let times = Vec::from_iter(run.jobs.iter().map(|job| earlier.own_millis(&job.key, job.form)));
        // A new job may be the longest.
        let Some(longest) = times.iter().flatten().copied().max().filter(|millis| *millis > 0) else {
            return;
        };
        let tasks = run.jobs.iter().zip(times).map(|(job, millis)| Task {
            needs: &job.needs,
            group: job.group,
            millis: if job.condition == Condition::Never { 0 } else { millis.unwrap_or(longest) },
        });
        let paths = longest_paths(&Vec::from_iter(tasks));
        for (job, millis) in run.jobs.iter_mut().zip(paths) {
            *job.path_seconds = u16::try_from(millis / 1000 + 1).unwrap_or(u16::MAX);
        }
    }

    /// Returns when an unfinished run will probably end. None if it waits for a person or a timer, or if one of its
    /// remaining jobs overruns or has not succeeded lately.
    #[must_use]
    pub fn expected_end(&self, id: RunId, now: Timestamp) -> Option<Timestamp> {
        let run = self.runs.get(&id).filter(|run| run.outcome.is_none() && run.repo.is_some())?;
        if run.cancel_requested || self.paused_runs.contains(&id) || self.unapproved.contains(&id) {
            return None;
        }
        let earlier = EarlierJobs::before(self, id, run.repo, &run.path);
        let mut tasks = Vec::new();
        let mut started = 0;
        let mut has_waiting_job = false;
        for (job_id, job) in self.jobs_of(id) {
            let usual = || earlier.own_millis(&job.key, job.form);
            let millis = match job.state {
                JobState::Finished(_) => 0,
                JobState::Held if job.environment.is_some() => return None,
                JobState::Placed | JobState::Running => earlier.remaining_millis(job_id, job, now)?,
                _ if matches!(job.condition, Condition::Never | Condition::Failure) => 0,
                // It may have been skipped each time.
                _ if job.form == JobForm::Undecided => usual().unwrap_or(0),
                _ => usual()?,
            };
            started += u64::from(matches!(job.state, JobState::Placed | JobState::Running));
            has_waiting_job |= matches!(job.state, JobState::Queued | JobState::Held);
            tasks.push(Task { needs: &job.needs, group: job.group, millis });
        }
        let path = longest_paths(&tasks).into_iter().max()?;
        // While jobs wait, the run has as many slots as it uses. With none, nothing tells when it gets one.
        let work = tasks.iter().map(|task| task.millis).fold(0, u64::saturating_add);
        let on_its_slots = if has_waiting_job { work.checked_div(started)? } else { 0 };
        Some(now.plus_millis(path.max(on_its_slots)))
    }
}
