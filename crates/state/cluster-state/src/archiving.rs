//! Decides which finished runs leave the state, and when (docs/adr/0068).

use std::collections::{BTreeMap, BTreeSet, HashMap};

use domain::limits::DAY_MILLIS;
use domain::{RunId, Timestamp};

use crate::ClusterState;
use crate::ownership::owned_records;

/// This many of a repository's newest runs stay for the whole time. Usual times and test histories look no further.
pub const RUNS_IN_MEMORY: usize = 500;
/// Fewer jobs wait for others of their day, because each segment is a record of the state.
const MIN_SEGMENT_JOBS: usize = 512;

/// The groups that may leave, of those that finished on one day.
#[derive(Default)]
struct Day {
    groups: Vec<Vec<RunId>>,
    jobs: usize,
    is_overdue: bool,
}

impl ClusterState {
    /// Returns the groups of runs that are due to leave the state, with one list for each day on which they finished. A
    /// run stays for `memory_millis`, or for a day if it is not among its repository's newest. Cost: O(runs).
    #[must_use]
    pub fn runs_to_archive(&self, now: Timestamp, memory_millis: u64) -> Vec<Vec<Vec<RunId>>> {
        // Idempotency keys, snapshots and the charts of the last day need their runs that long.
        let least = memory_millis.min(DAY_MILLIS);
        let is_older = |at: Timestamp, millis| self.has_passed(at.plus_millis(millis), now);
        let busy = self.runs_with_pending_work();
        let mut newer_runs = HashMap::new();
        let mut may_leave = BTreeSet::new();
        for (id, run) in self.runs.iter().rev() {
            let newer: &mut usize = newer_runs.entry(run.repo).or_default();
            if run.outcome.is_some()
                && !busy.contains(id)
                && is_older(run.finished_at, if *newer < RUNS_IN_MEMORY { memory_millis } else { least })
                && self.restored_runs.get(id).is_none_or(|at| is_older(*at, least))
            {
                may_leave.insert(*id);
            }
            *newer += 1;
        }
        if may_leave.is_empty() {
            return Vec::new();
        }
        let mut days = BTreeMap::<u64, Day>::new();
        for group in
            self.run_groups().into_iter().filter(|group| group.iter().all(|id| may_leave.contains(id)))
        {
            let runs = || group.iter().filter_map(|id| self.runs.get(id));
            let end = runs().map(|run| run.finished_at).max().unwrap_or_default();
            let day = days.entry(end.0 / DAY_MILLIS).or_default();
            day.jobs += runs().map(|run| usize::from(run.jobs).max(1)).sum::<usize>();
            // By then, all runs of the day are old enough.
            day.is_overdue |= is_older(end, memory_millis.saturating_add(least));
            day.groups.push(group);
        }
        let due = days.into_values().filter(|day| day.is_overdue || day.jobs >= MIN_SEGMENT_JOBS);
        due.map(|day| day.groups).collect()
    }

    /// Returns the runs for which something is still to be sent, signed, sealed or started, even after their end.
    pub fn runs_with_pending_work(&self) -> BTreeSet<RunId> {
        let mut runs = BTreeSet::from_iter(self.outbox.iter().map(|(id, _)| *id));
        runs.extend(self.unsent_statuses.iter().map(|((_, id), ())| *id));
        runs.extend(self.job_outbox.iter().chain(self.deployment_outbox.iter()).map(|(id, _)| id.run));
        runs.extend(self.open_logs.iter().map(|(id, _)| id.job.run));
        runs.extend(self.unsigned.iter().map(|(id, _)| id.job.run));
        runs.extend(self.kept_attempts.iter().map(|(id, _)| id.job.run));
        runs.extend(
            self.pending_deliveries.iter().filter_map(|(id, ())| self.deliveries.get(id)?.event.cause),
        );
        runs
    }

    /// Returns an id that no run outside the state exceeds. None if all runs are in the state. Cost: O(segments).
    #[must_use]
    pub fn newest_archived_run(&self) -> Option<RunId> {
        self.history.iter().map(|(_, segment)| segment.newest_run).max()
    }

    /// Cost: O(segments).
    #[must_use]
    pub fn count_archived_runs(&self) -> u64 {
        self.history.iter().map(|(_, segment)| u64::from(segment.runs)).sum()
    }

    /// Counts what the blobs of old runs hold for which `is_counted` is true.
    #[must_use]
    pub fn count_history(&self, is_counted: impl Fn(domain::Blob) -> bool) -> domain::HistoryCounts {
        let mut counts = domain::HistoryCounts::default();
        self.history.iter().for_each(|(_, segment)| segment.count_into(&mut counts, &is_counted));
        counts
    }

    pub(crate) fn has_logs(&self, run: RunId) -> bool {
        owned_records(&self.logs, run).next().is_some()
            || owned_records(&self.open_logs, run).next().is_some()
    }
}
