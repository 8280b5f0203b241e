//! A run and its reruns are a family. The newest of them has the results that count.

use super::rerun_plan::RerunScope;
use super::{not_found, wrong_state};
use crate::{ClusterState, JobId, Refusal, Release, Run, RunId};

impl ClusterState {
    /// Returns the runs of a run's family that are still kept, oldest first. Cost: O(reruns).
    #[must_use]
    pub fn run_family(&self, id: RunId) -> Vec<(RunId, &Run)> {
        let first = self.first_runs.get(&id).map_or(id, |first| first.id);
        let reruns = self.first_runs.iter().filter(|(_, other)| other.id == first).map(|(id, _)| *id);
        let mut all = Vec::from_iter(reruns.chain([first]).filter_map(|id| Some((id, self.runs.get(&id)?))));
        // Ids come from the clocks of different nodes.
        all.sort_by_key(|(_, run)| run.number);
        all
    }

    /// Moves a partial rerun to the newest run of the family, so that the results of several add up.
    pub(super) fn on_newest_run(&self, of: RunId, scope: RerunScope) -> Result<(RunId, RerunScope), Refusal> {
        let newest = self.run_family(of).pop();
        let Some((id, run)) = newest.filter(|(id, _)| *id != of && self.release >= Release::THIRD) else {
            return Ok((of, scope));
        };
        if run.outcome.is_none() {
            let state = format!("being run again as {id} (wait for its end, or cancel it)");
            return Err(wrong_state(format!("run {of}"), state, "another partial rerun"));
        }
        let RerunScope::Job(index) = scope else { return Ok((id, scope)) };
        let job = JobId { run: of, index };
        let key = &self.jobs.get(&job).ok_or_else(|| not_found("job", job))?.key;
        // A matrix that was decided again may have other members, or another order.
        match self.jobs_of(id).find(|(_, other)| other.key == *key) {
            Some((same, _)) => Ok((id, RerunScope::Job(same.index))),
            None => {
                let state = format!("not a part of the newest rerun, {id}");
                Err(wrong_state(format!("job {key:?}"), state, "running it again alone"))
            }
        }
    }
}
