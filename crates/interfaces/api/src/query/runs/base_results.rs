//! Reads from the verdicts how a run's workflow stands on its base branch, also where it was skipped or its run is gone.

use cluster_state::WorkResult;
use domain::Run;

use super::RunQueries;

impl RunQueries {
    /// Returns the workflow's result for a commit of the base branch, and the commit on which it ran to get that result.
    pub(crate) fn result_on_base(&self, run: &Run, commit: &str) -> Option<(String, WorkResult)> {
        let mut works = self.state.verdict(run.repo?, commit).works;
        works.retain(|work| {
            *work.path == *run.path
                && *work.git_ref == *run.event.compared_ref()
                && work.counts_for_ref
                && work.run.is_some()
        });
        let work = works.into_iter().max_by_key(|work| (work.event.checks_commit(), work.result))?;
        let built = work.carried_from.as_deref().unwrap_or(commit).to_owned();
        Some((built, work))
    }

    /// Like [`Self::result_on_base`], for the head that the base branch had before `commit`.
    pub(crate) fn result_before(&self, run: &Run, commit: &str) -> Option<(String, WorkResult)> {
        let heads = self.state.commits_of_ref(run.repo?, run.event.compared_ref());
        let previous = heads.skip_while(|head| *head != commit).find(|head| *head != commit)?;
        self.result_on_base(run, previous)
    }

    /// Returns the commit since which the workflow has been failing on the base branch. None if it passes there.
    pub(crate) fn base_red_since(&self, run: &Run) -> Option<String> {
        self.state.ref_verdict(run.repo?, &run.path, run.event.compared_ref())?.red_since().map(str::to_owned)
    }
}
