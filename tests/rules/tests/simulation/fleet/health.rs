//! Checks that health names a pool whose jobs make no progress.

use std::collections::BTreeMap;

use cluster_state::WaitExplainer;
use domain::{Expression, Job, JobState, Pool};

use super::World;

/// In seconds. Health is silent while a pool waits for its first machine, or tries again whether new machines suit a job.
/// This is longer than any machine's time to start, plus a lease and the longest call of the provider.
const NOTICE_TIME: u64 = 180;

/// For each pool, the second since which it has had a waiting job, while none ran and health did not name it.
pub type Stalls = BTreeMap<String, u64>;

impl World {
    pub(super) fn check_health(&mut self) {
        let state = self.log.state.clone();
        let now = self.wall_clock();
        // Jobs that run elsewhere may hold the others back through a limit of the cluster.
        let has_running_job = state.jobs.iter().any(|(_, job)| job.state == JobState::Running);
        let before = std::mem::take(&mut self.stalls);
        for (name, pool) in state.pools.iter().filter(|_| !has_running_job) {
            if !state.jobs.iter().any(|(_, job)| job.outcome().is_none() && self.promises(pool, job)) {
                continue;
            }
            let is_named = state.current_failure(pool, now).is_some()
                || WaitExplainer::new(&state, now).refused_jobs().contains_key(name);
            if is_named {
                self.log.note("stalled pool named");
                continue;
            }
            let since = before.get(name).copied().unwrap_or(self.now);
            self.stalls.insert(name.clone(), since);
            assert!(
                self.now - since < NOTICE_TIME,
                "since second {since}, no job runs and health does not name {pool:?}"
            );
        }
    }

    /// Returns whether the pool's settings say that its machines can run the job.
    fn promises(&self, pool: &Pool, job: &Job) -> bool {
        let needs_architecture = |require: &Expression| require.to_string().starts_with("arch");
        pool.settings.max > 0
            && pool.settings.labels.covers(&job.labels, self.log.state.release)
            && job.requirements().require.as_ref().is_none_or(needs_architecture)
    }
}
