//! Finds the results that stand. A result is replaced only by a newer result of the same work (docs/adr/0060).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use domain::{JobResult, Outcome, RunResult, StatusResult};

/// Results replace each other only within one work.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct WorkKey<'a> {
    path: &'a str,
    event: &'static str,
    git_ref: &'a str,
    request: u64,
}

pub(super) struct Work<'a> {
    pub(super) runs: Vec<&'a RunResult>,
    pub(super) newest: &'a RunResult,
    /// A pull request that cannot be merged has no result, whichever workflow has found that out.
    conflicts: Vec<&'a RunResult>,
}

/// A result that nothing has replaced.
#[derive(Clone, Copy)]
pub(super) struct Standing<'a> {
    pub(super) result: StatusResult,
    pub(super) run: &'a RunResult,
}

/// A run of one work, with its jobs by key.
struct Contender<'a> {
    run: &'a RunResult,
    jobs: BTreeMap<u64, &'a JobResult>,
}

/// Groups the results of one commit.
pub(super) fn works_of(results: &[Arc<RunResult>]) -> Vec<Work<'_>> {
    let all_conflicts = Vec::from_iter(results.iter().map(|run| &**run).filter(|run| run.has_conflict));
    let mut works = BTreeMap::new();
    for run in results.iter().map(|run| &**run) {
        let key = WorkKey {
            path: &run.path,
            event: run.event.as_str(),
            git_ref: &run.git_ref,
            request: run.request,
        };
        let work = works.entry(key).or_insert_with(|| {
            let applies =
                |other: &&RunResult| run.event.builds_pull_request() && other.git_ref == run.git_ref;
            Work {
                runs: Vec::new(),
                newest: run,
                conflicts: all_conflicts.iter().copied().filter(applies).collect(),
            }
        });
        work.runs.push(run);
        if run.number > work.newest.number {
            work.newest = run;
        }
    }
    works.into_values().collect()
}

/// Returns the worst result, and of equal ones the newest. Without any, `newest` counts as skipped.
pub(super) fn worst<'a>(all: impl IntoIterator<Item = Standing<'a>>, newest: &'a RunResult) -> Standing<'a> {
    let worst = all.into_iter().max_by_key(|one| (one.result, one.run.number));
    worst.unwrap_or(Standing { result: StatusResult::Skipped, run: newest })
}

impl<'a> Work<'a> {
    /// Returns the results that stand for the job or group with the key `subject`, or else for the whole workflow.
    pub(super) fn standing(&self, subject: Option<u64>) -> Vec<Standing<'a>> {
        let contenders = self.newest_first();
        // A run that has skipped all its jobs says nothing about an earlier error.
        let last =
            contenders.iter().find(|one| one.run.has_error || one.run.outcome != Some(Outcome::Skipped));
        if let Some(broken) = last.filter(|one| one.run.has_error) {
            return vec![Standing { result: StatusResult::Failed, run: broken.run }];
        }
        let mut keys = BTreeSet::new();
        for one in &contenders {
            for job in &one.run.jobs {
                if subject.is_none_or(|key| enclosing_keys(one.run, job).any(|own| own == key)) {
                    keys.insert(job.key);
                }
            }
        }
        let results = keys.into_iter().filter_map(|key| {
            let (result, one) = result_of_key(&contenders, key)?;
            Some(Standing { result: one.shown_result(result, key, subject), run: one.run })
        });
        results.collect()
    }

    /// Orders by the code that was built first, so that a rerun of an older merge does not replace the result of a newer one.
    fn newest_first(&self) -> Vec<Contender<'a>> {
        let runs = self.runs.iter().chain(&self.conflicts).copied();
        let mut last_built = BTreeMap::new();
        for run in runs.clone().filter(|run| !run.is_rerun) {
            let last = last_built.entry(run.built).or_insert(0);
            *last = run.number.max(*last);
        }
        let mut all = Vec::from_iter(
            runs.map(|run| Contender { run, jobs: run.jobs.iter().map(|job| (job.key, job)).collect() }),
        );
        all.sort_by_key(|one| Reverse((last_built.get(&one.run.built).copied(), one.run.number)));
        all
    }
}

impl Contender<'_> {
    /// Returns what the result of the job `key` means for the status of `subject`.
    fn shown_result(&self, result: StatusResult, key: u64, subject: Option<u64>) -> StatusResult {
        let is_open = match subject.and_then(|key| self.jobs.get(&key)) {
            Some(job) => job.outcome.is_none(),
            None => self.run.outcome.is_none(),
        };
        let is_early_failure = subject.is_none() && self.run.is_failing && result >= StatusResult::Lost;
        if is_open && !is_early_failure {
            StatusResult::Unfinished
        } else if self.jobs.get(&key).is_some_and(|job| job.needs_unserved_job) {
            // A job that sums up others is often the only required status, so it must show what is missing.
            result.max(StatusResult::Unserved)
        } else {
            result
        }
    }

    /// Returns whether this is a rerun that has computed a matrix of `old` again, and that matrix lacks `member`.
    fn has_dropped_member(&self, old: &RunResult, member: &JobResult) -> bool {
        if !self.run.is_rerun || self.run.delivery != old.delivery || self.jobs.contains_key(&member.key) {
            return false;
        }
        let group = enclosing_keys(old, member).skip(1).find_map(|key| self.jobs.get(&key));
        group.is_some_and(|group| group.is_group && group.outcome != Some(Outcome::Skipped))
    }
}

/// Returns the result that stands for one job. Returns None for a group, whose members have results of their own, and for a
/// member that its matrix no longer has.
fn result_of_key<'a, 'b>(
    contenders: &'b [Contender<'a>],
    key: u64,
) -> Option<(StatusResult, &'b Contender<'a>)> {
    let all =
        contenders.iter().enumerate().filter_map(|(place, one)| Some((place, one, *one.jobs.get(&key)?)));
    // A reused result is no news. It counts only once the run that made it is forgotten.
    let (own, reused): (Vec<_>, Vec<_>) = all.partition(|(_, _, job)| !job.is_reused);
    let mut skipped = None;
    for (place, one, job) in own.into_iter().chain(reused) {
        let newer = &contenders[..place];
        if newer.iter().any(|rerun| rerun.has_dropped_member(one.run, job)) {
            break;
        }
        match job.result {
            None => break,
            Some(result @ (StatusResult::Skipped | StatusResult::Unserved)) => {
                skipped.get_or_insert((result, one));
            }
            Some(_) if skipped.is_some() && are_causes_mended(one.run, job, newer) => {}
            Some(result) => return Some((result, one)),
        }
    }
    skipped
}

/// Returns whether a job's result only followed from those of other jobs, which have succeeded since.
fn are_causes_mended(run: &RunResult, job: &JobResult, newer: &[Contender<'_>]) -> bool {
    let has_succeeded = |cause: &JobResult| {
        newer
            .iter()
            .filter_map(|one| one.jobs.get(&cause.key))
            .any(|job| job.outcome == Some(Outcome::Succeeded))
    };
    !job.causes.is_empty()
        && job.causes.iter().filter_map(|index| run.jobs.get(usize::from(*index))).all(has_succeeded)
}

/// Returns the job's key, and then those of its groups.
fn enclosing_keys<'a>(run: &'a RunResult, job: &'a JobResult) -> impl Iterator<Item = u64> {
    std::iter::successors(Some(job), move |job| run.jobs.get(usize::from(job.group?))).map(|job| job.key)
}
