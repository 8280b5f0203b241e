//! Finds out whether a failed test is flaky, and whether it also fails on the base branch.

use std::collections::BTreeSet;
use std::time::Duration;

use domain::{Attempt, AttemptId, JobId, Outcome, Run, RunId};

use super::{Verdicts, same_work};
use crate::dto::{BaseResultView, FailedTestView};
use crate::query::{RunList, RunQueries};
use crate::services::Api;

/// The failure matters more than its history, and the node with an older result may be down.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Limits the attempts on the same commit, and the commits of the base branch.
const MAX_COMPARED: usize = 50;

/// Sets `flaky` and `base` of the tests that have failed in an attempt, as far as they can be found out in time.
pub(super) async fn add(
    api: &Api,
    queries: &RunQueries,
    id: AttemptId,
    is_from_reports: bool,
    tests: &mut [FailedTestView],
) {
    let Some(((run, job), attempt)) =
        queries.run(id.job.run).zip(queries.job(id.job)).zip(queries.attempt(id))
    else {
        return;
    };
    if tests.is_empty() || run.repo.is_none() {
        return;
    }
    // The search has its own timeout, after which it still returns the runs in memory.
    let first_run = queries.first_run_id(id.job.run);
    let others = &queries.runs(api).runs_to_compare(run, first_run, base_ref(run), MAX_COMPARED).await;
    let history =
        History { storage: others.queries.storage(api), others, id: id.job.run, run, key: &job.key };
    let both = async {
        history.mark_flaky(attempt, tests).await;
        history.compare_with_base(is_from_reports, tests).await;
    };
    if tokio::time::timeout(TIMEOUT, both).await.is_err() {
        tracing::debug!(attempt = %id, "timed out reading the history of failed tests");
    }
}

/// Returns the ref that a pull request is to be merged into, or else the default branch.
fn base_ref(run: &Run) -> &str {
    let default = run.event.verified.as_ref().map_or("", |verified| &verified.default_ref);
    if run.event.base_ref.is_empty() { default } else { &run.event.base_ref }
}

struct History<'a> {
    storage: replication::ClusterStorage,
    /// Runs of the same workflow.
    others: &'a RunList,
    id: RunId,
    run: &'a Run,
    /// Only the same job of the same workflow is compared, because another one may test another platform.
    key: &'a str,
}

impl<'a> History<'a> {
    /// Returns the same job in the runs that pass the filter, newest first.
    fn same_jobs(&self, is_wanted: impl Fn(RunId, &Run) -> bool) -> Vec<(&'a Run, JobId)> {
        let job = |(id, run): (RunId, &'a Run)| {
            Some((run, self.others.queries.jobs_of(id).find(|(_, job)| *job.key == *self.key)?.0))
        };
        self.others
            .iter()
            .filter(|(id, run)| is_wanted(*id, run))
            .filter_map(job)
            .take(MAX_COMPARED)
            .collect()
    }

    async fn mark_flaky(&self, failed: &Attempt, tests: &mut [FailedTestView]) {
        let jobs = self.same_jobs(|_, run| same_work(run) == same_work(self.run));
        let attempts = jobs.into_iter().flat_map(|(_, job)| self.others.queries.attempts_of(job));
        // An attempt that a rerun has reused keeps its fence.
        let others =
            Vec::from_iter(attempts.map(|(_, other)| other).filter(|other| other.fence != failed.fence));
        for other in others {
            let Ok(verdicts) = Verdicts::read(&self.storage, other).await else { continue };
            for test in tests.iter_mut() {
                test.flaky |= verdicts.has_passed(&test.name, failed);
            }
        }
    }

    async fn compare_with_base(&self, is_from_reports: bool, tests: &mut [FailedTestView]) {
        let (event, base) = (&self.run.event, base_ref(self.run));
        let branch = base.trim_start_matches("refs/heads/");
        let is_on_base = |run: &Run| run.event.git_ref == base && run.event.counts_for_ref();
        let is_own_commit = |run: &Run| is_on_base(self.run) && run.event.commit == event.commit;
        // A rerun of an old commit belongs where its first run is.
        let pushed = |id: RunId| self.others.queries.first_run_id(id);
        let mut jobs =
            self.same_jobs(|id, run| is_on_base(run) && !is_own_commit(run) && pushed(id) < pushed(self.id));
        jobs.sort_by_key(|(_, job)| std::cmp::Reverse(pushed(job.run)));
        let (mut judged, mut open) = (BTreeSet::new(), Vec::from_iter(tests.iter_mut()));
        for (run, job) in jobs {
            let Some((_, attempt)) = self.others.queries.attempts_of(job).last() else { continue };
            let says_something = attempt.outcome == Some(Outcome::Succeeded)
                || attempt.test_summary().is_some_and(|tests| tests.failed > 0);
            // The newest run of a commit counts.
            if !says_something || !judged.insert(&run.event.commit) {
                continue;
            }
            let Ok(verdicts) = Verdicts::read(&self.storage, attempt).await else { return };
            open.retain_mut(|test| {
                let Some(has_failed) = verdicts.has_failed(&test.name, is_from_reports) else { return false };
                let later = test.base.take().and_then(|base| base.failing_since);
                let failing_since = if has_failed { Some(run.event.commit.clone()) } else { later };
                test.base = Some(BaseResultView {
                    branch: branch.to_owned(),
                    failing_since,
                    may_be_older: has_failed,
                });
                has_failed
            });
            if open.is_empty() {
                return;
            }
        }
    }
}
