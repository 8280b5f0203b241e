//! Side runs repeat one job of another run, to build a snapshot or to check its artifacts. They take no number, and
//! cause no status, notification or further run.

use std::sync::Arc;

use domain::{
    Condition, Job, JobChange, JobDefinition, JobId, NetworkRules, Retry, Run, RunChange, RunId, RunKind,
};

use super::ApplyContext;
use super::jobs::add_open_jobs;

pub(super) fn side_run(origin: &Run, title: String) -> RunKind {
    RunKind {
        delivery: None,
        rerun_of: None,
        rerun_by: None,
        title: title.into(),
        jobs: 1,
        declared: 1,
        concurrency: None,
        rollback: None.into(),
        ..RunKind::clone(origin)
    }
}

pub(super) fn side_job(origin: &Job) -> JobDefinition {
    JobDefinition {
        group: None,
        may_fail: false,
        concurrency: None,
        condition: Condition::Success,
        survives_cancel: false,
        retry: Retry::only_on_loss(2),
        spread: false,
        environment: None,
        needs: Arc::default(),
        ..JobDefinition::clone(origin)
    }
}

impl ApplyContext<'_> {
    /// Call after the state lists `id` as a snapshot's builder or a rebuild.
    pub(super) fn create_side_run(&mut self, id: RunId, origin: JobId, run: RunKind, job: JobDefinition) {
        let state = &mut *self.state;
        let own = JobId { run: id, index: 0 };
        let number = state.runs.get(&origin.run).map_or(0, |run| run.number);
        add_open_jobs(state, run.repo, 1);
        state.put_run(id, Run { number, open_jobs: 1, created_at: state.now, ..Run::new(run) });
        super::partial_reruns::copy_job_entry(&mut state.specs, origin, own);
        super::partial_reruns::copy_job_entry(&mut state.contexts, origin, own);
        self.run_changed(id, RunChange::Created);
        // The job has left its groups, and must keep their lists.
        let original = self.state.jobs.get(&origin).into_iter();
        let rules = original.flat_map(|job| self.state.inherited_network_rules(origin.run, job));
        let network = NetworkRules::from_iter(rules.cloned()).stored();
        let job = self.state.limit_pools(id, Job::new(JobDefinition { network, ..job }));
        self.add_job(own, job, JobChange::State);
        self.enter_order(id, Arc::default());
        self.join_run_group(id);
        self.settle(id);
    }
}
