//! Finds the jobs that have waited too long, or for a label that no node has.

use std::collections::BTreeMap;

use domain::limits::{MAX_BATCH, MISSING_LABELS_MILLIS};
use domain::replay::OldRule;
use domain::{Capability, JobId, JobState, Labels, RepoId, Timestamp};

use crate::ClusterState;

impl ClusterState {
    /// Returns whether no pool and no member, not even a lost node, has all these labels. Always false before release
    /// 0.3.
    pub fn no_member_has_labels(&self, labels: &Labels) -> bool {
        self.release.has(Capability::MachinePolicy)
            && self.offered_labels().all(|offered| !offered.covers(labels, self.release))
    }

    /// Returns whether the jobs of this repository fail when no node has had their labels for a day. Ad hoc jobs wait.
    pub(crate) fn expires_without_labels(&self, repo: Option<RepoId>) -> bool {
        let Some(repo) = repo else { return false };
        !self.release.has(Capability::StrictPresets)
            || !self.repos.contains(&repo)
            || !self.repo_follows(repo, OldRule::EndlessWaitForLabels)
    }

    /// Returns the job's labels if it is a workflow job that has been queued for at least 24 hours.
    pub fn overdue_labels(&self, id: JobId, now: Timestamp) -> Option<&Labels> {
        let job = self.jobs.get(&id).filter(|job| job.state == JobState::Queued)?;
        let is_overdue = self.has_passed(job.queued_at.plus_millis(MISSING_LABELS_MILLIS), now);
        (is_overdue && self.expires_without_labels(self.repo_of(id.run))).then_some(&job.labels)
    }

    /// Returns the next batch of jobs to pass to `ExpireJobs`. Cost: O(queue).
    #[must_use]
    pub fn expired_jobs(&self, now: Timestamp) -> Vec<JobId> {
        let mut known = BTreeMap::new();
        // The key of a run that can be moved says nothing about its age.
        let old = self.queue.iter().filter(|(key, ())| {
            now.millis_since(key.since) >= MISSING_LABELS_MILLIS || self.run_orders.contains(&key.job.run)
        });
        let has_expired = |id: &JobId| {
            let labels = self.overdue_labels(*id, now);
            labels.is_some_and(|labels| {
                *known.entry(labels).or_insert_with(|| self.no_member_has_labels(labels))
            })
        };
        old.map(|(key, ())| key.job).filter(has_expired).take(MAX_BATCH).collect()
    }
}
