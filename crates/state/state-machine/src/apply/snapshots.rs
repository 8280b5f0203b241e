//! Snapshots of set-ups: the runs that build them, and how many are kept (docs/adr/0040).

use std::cmp::Reverse;

use domain::limits::{MAX_SNAPSHOTS_PER_JOB, SNAPSHOT_MILLIS};
use domain::{AttemptId, CacheEntry, JobDefinition, RepoId, Requirements, Reuse, SnapshotKey};

use super::ApplyContext;
use super::side_runs::{side_job, side_run};

pub(super) const LOWEST_PRIORITY: i8 = -100;

impl ApplyContext<'_> {
    /// Creates the side run that builds a snapshot, if the attempt has finished its set-up and asked for one.
    pub(super) fn queue_snapshot_builder(&mut self, attempt: AttemptId) {
        let state = &*self.state;
        let origin = attempt.job;
        let finished = state.attempts.get(&attempt).filter(|_| state.has_finished_setup(attempt));
        let reuse = finished.and_then(|one| Some(&one.details.as_ref()?.setup.as_ref()?.reuse));
        let Some(id) = reuse.and_then(Reuse::next_builder) else { return };
        let (Some(run), Some(job)) = (state.runs.get(&origin.run), state.jobs.get(&origin)) else {
            return;
        };
        if state.runs.contains(&id)
            || !state.is_untouched(attempt)
            || state.purpose(origin.run).is_side_run()
            || state.latest_snapshot_builder(origin).is_some_and(|(_, run)| run.outcome.is_none())
            || !state.is_far_from_open_limits(run.repo)
        {
            return;
        }
        let run = side_run(run, format!("Snapshot of the set-up of {}", job.name));
        let requirements = Requirements { preemptible: true, ..job.requirements().clone() }.stored();
        let job = JobDefinition { priority: LOWEST_PRIORITY, requirements, ..side_job(job) };
        self.state.snapshot_builders.insert(id, origin);
        self.hold_for_warm_up(id, origin);
        self.create_side_run(id, origin, run, job);
    }

    /// Removes a repository's expired snapshots, and all but the newest few of the job that `added` belongs to.
    pub(super) fn prune_snapshots(&mut self, repo: RepoId, added: &CacheEntry) {
        let Some(job) = added.snapshot_key().map(SnapshotKey::job) else { return };
        let all = self.state.caches_of(repo).filter(|(_, entry)| entry.snapshot_key().is_some());
        let (expired, mut rest): (Vec<_>, Vec<_>) = all.partition(|(_, entry)| {
            self.state.has_passed(entry.created_at.plus_millis(SNAPSHOT_MILLIS), self.state.now)
        });
        rest.retain(|(_, entry)| {
            (&entry.scope, entry.version, *entry.trust) == (&added.scope, added.version, *added.trust)
                && entry.snapshot_key().map(SnapshotKey::job) == Some(job)
        });
        rest.sort_by_key(|(_, entry)| Reverse(entry.created_at));
        let gone = expired.into_iter().chain(rest.into_iter().skip(MAX_SNAPSHOTS_PER_JOB));
        for id in Vec::from_iter(gone.map(|(id, _)| id.clone())) {
            self.remove_cache(&id);
        }
    }
}
