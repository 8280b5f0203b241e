//! Finds out why a run exists. Ask here rather than reading the tables that record it.

use domain::planted_bugs::{Rule, is_lifted};
use domain::{Capability, Event, RerunOptions, Rollback, RunId, RunPurpose};

use crate::{ClusterState, JobView};

impl JobView {
    /// Returns [`RunPurpose::Build`] for a run that is not there.
    #[must_use]
    pub fn purpose(&self, run: RunId) -> RunPurpose {
        if let Some(job) = self.snapshot_builders().get(&run) {
            RunPurpose::Snapshot(*job)
        } else if let Some(attempt) = self.rebuild_origins().get(&run) {
            RunPurpose::Rebuild(*attempt)
        } else if let Some(work) = self.runs().get(&run).and_then(|run| run.event.warm_up_work()) {
            RunPurpose::WarmUp(work)
        } else if self.runs().get(&run).is_some_and(|run| run.event.is_trial()) {
            RunPurpose::Trial
        } else if self.runs().get(&run).is_some_and(|run| run.event.shadow().is_some()) {
            RunPurpose::Shadow
        } else if self.rollback_of(run).is_some() && !is_lifted(Rule::RollbackStandsAlone) {
            RunPurpose::Rollback
        } else {
            RunPurpose::Build
        }
    }

    /// Returns whether nobody has asked for the run. A workflow or a person asks for a rebuild.
    #[must_use]
    pub fn is_hidden_work(&self, run: RunId) -> bool {
        self.release().has(Capability::HiddenWork) && self.purpose(run).builds_snapshot()
    }

    #[must_use]
    pub fn rollback_of(&self, run: RunId) -> Option<&Rollback> {
        self.runs().get(&run)?.rollback.as_deref()
    }

    /// Returns whether the event's runs are in shadow, and so share no caches, volumes or concurrency groups with real runs.
    #[must_use]
    pub fn isolates_shadow(&self, event: &Event) -> bool {
        event.shadow().is_some() && self.release().has(Capability::StrictShadows)
    }

    /// Returns the default options for a run that is no rerun.
    #[must_use]
    pub fn rerun_options(&self, run: RunId) -> RerunOptions {
        RerunOptions {
            is_fresh: self.fresh_runs().contains(&run),
            debug_seconds: self.debug_runs().get(&run).copied(),
        }
    }
}

impl ClusterState {
    pub fn set_rerun_options(&mut self, run: RunId, options: RerunOptions) {
        if options.is_fresh {
            self.fresh_runs.insert(run, ());
        }
        if let Some(seconds) = options.debug_seconds {
            self.debug_runs.insert(run, seconds);
        }
    }
}
