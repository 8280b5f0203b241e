//! Knows which bytes each deployment has shipped, and judges rollbacks and what follows a rejection.

use std::collections::BTreeMap;

use domain::{JobId, RunId};

use super::{Fault, GoodCase, JobResult, Model, Purpose, RunModel};

/// Every run of the job `build` makes other bytes, so that job stands for them.
pub type Bytes = JobId;

#[derive(Debug, Default)]
pub struct Deployments {
    shipped: BTreeMap<RunId, Bytes>,
    /// What the environment has now.
    held: Option<Bytes>,
    /// What somebody wants back, by the run that is to deploy it.
    wanted: BTreeMap<RunId, Bytes>,
}

impl RunModel {
    /// Returns whether the jobs before the deployment have passed, and the deployment waits or was rejected.
    pub(super) fn has_passed_checks(&self) -> bool {
        let has_passed = |key: &str| self.results.get(key).is_none_or(|result| *result == JobResult::Passed);
        self.has_reached_gate && ["build", "test"].into_iter().all(has_passed) && !self.has_failed_on_ref()
    }

    pub(super) fn has_failed_on_ref(&self) -> bool {
        let is_excused = |key: &str| self.is_rejected && key == "deploy";
        self.results.iter().any(|(key, result)| *result == JobResult::Failed && !is_excused(key))
    }
}

impl Model {
    /// Returns the runs that have deployed.
    pub fn deployed_runs(&self) -> Vec<RunId> {
        self.deployments.shipped.keys().copied().collect()
    }

    /// Notes that `run` repeats the deployment of `earlier`, if that has one.
    pub fn want_again(&mut self, earlier: RunId, run: RunId) {
        let bytes = self.deployments.shipped.get(&earlier).copied();
        self.deployments.wanted.extend(bytes.map(|bytes| (run, bytes)));
    }

    pub fn ship(&mut self, run: RunId, bytes: Bytes) {
        match self.deployments.wanted.get(&run) {
            Some(wanted) if *wanted != bytes => self.report(Fault::OtherBytes, self.describe(run)),
            Some(_) if self.deployments.held != Some(bytes) => _ = self.seen.insert(GoodCase::RolledBack),
            _ => {}
        }
        self.deployments.shipped.insert(run, bytes);
        self.deployments.held = Some(bytes);
    }

    pub fn reject(&mut self, run: RunId) {
        self.run_mut(run).is_rejected = true;
        self.set_result(run, "deploy", JobResult::Failed);
    }

    /// Checks the job `publish` when it is placed.
    pub fn publish(&mut self, run: RunId, needs_success: bool, may_run_twice: bool) {
        if needs_success && self.runs[&run].is_rejected {
            self.report(Fault::RejectionPassed, self.describe(run));
        }
        if may_run_twice && !self.runs[&run].is_rebuild {
            self.report(Fault::EffectsRepeated, self.describe(run));
        }
    }

    pub fn follow(&mut self, cause: RunId) {
        self.unfollowed.remove(&cause);
        if self.runs.get(&cause).is_some_and(|run| run.start.purpose == Purpose::Rollback) {
            self.report(Fault::RollbackFollowed, self.describe(cause));
        }
    }
}
