//! Looks up the shells that people have opened in jobs.

use domain::{AttemptId, JobId, Resource, RunId, Shell, ShellId};

use crate::{ClusterState, JobView};

impl JobView {
    /// Returns the attempt's shells, oldest first. They may have ended.
    pub fn shells_of(&self, attempt: AttemptId) -> impl Iterator<Item = (ShellId, &Shell)> {
        let all = self.shells().range((attempt, ShellId(0))..=(attempt, ShellId(u128::MAX)));
        all.map(|((_, id), shell)| (*id, &**shell))
    }

    #[must_use]
    pub fn was_entered(&self, attempt: AttemptId) -> bool {
        self.shells_of(attempt).next().is_some()
    }

    /// Returns whether the attempt may change the tools that later jobs get.
    #[must_use]
    pub fn may_install_tools(&self, attempt: AttemptId) -> bool {
        let run = attempt.job.run;
        self.runs().get(&run).is_some_and(|run| run.event.may_use(Resource::InstalledTools))
            && self.rerun_options(run).debug_seconds.is_none()
            && self.is_untouched(attempt)
    }
}

impl ClusterState {
    /// What is changed in one job reaches the others through artifacts and outputs.
    #[must_use]
    pub fn was_any_job_entered(&self, run: RunId) -> bool {
        let first = AttemptId { job: JobId { run, index: 0 }, number: 0 };
        self.shells
            .range((first, ShellId(0))..)
            .next()
            .is_some_and(|((attempt, _), _)| attempt.job.run == run)
    }
}
