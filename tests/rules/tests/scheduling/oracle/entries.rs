//! No entry exceeds a limit, a rate, the budget for preemptions or a node's capacity, or gives a device to two jobs.
//!
//! Limits can be lowered and nodes can shrink below what is in use. So each is judged whenever its use grows.

use std::collections::BTreeSet;

use cluster_state::ClusterState;
use domain::{JobId, LogIndex, Scope};

use super::rules::{GPU, is_hidden, job, limits_of, scopes_of, suits};
use super::{Oracle, active_jobs, count_of, count_within};
use crate::scheduling::HOUR;
use crate::scheduling::seen::{Fact, Seen};

fn judge_count(count: u32, limit: Option<u32>, at_limit: Fact, seen: &mut Seen) {
    assert!(limit.is_none_or(|limit| count <= limit), "{count} exceeds {limit:?} ({at_limit:?})");
    seen.note_if(limit == Some(count), at_limit);
}

impl Oracle {
    pub fn judge_entry(
        &mut self,
        index: LogIndex,
        before: &ClusterState,
        after: &ClusterState,
        seen: &mut Seen,
    ) {
        self.starts.retain(|scope, _| limits_of(after, scope).starts_per_minute.is_some());
        if after.attempts.len() > before.attempts.len() {
            self.judge_placements(before, after, seen);
        }
        if after.jobs.len() > before.jobs.len() {
            judge_open_jobs(before, after, seen);
        }
        if after.preempted.len() > before.preempted.len() {
            self.judge_preemptions(before, after, seen);
        }
        if after.reservations.content_hash() != before.reservations.content_hash() {
            let new =
                after.reservations.iter().filter(|(id, node)| before.reservations.get(id) != Some(node));
            self.reserved_at.extend(new.map(|(id, _)| (*id, index)));
        }
    }

    fn judge_placements(&mut self, before: &ClusterState, after: &ClusterState, seen: &mut Seen) {
        let placed: Vec<_> =
            active_jobs(after).filter(|(id, is)| is.attempts > job(before, **id).attempts).collect();
        let scopes: Vec<_> = placed.iter().flat_map(|(id, _)| scopes_of(after, **id)).collect();
        let visible = placed.iter().filter(|(id, _)| !is_hidden(after, **id));
        let started = visible.flat_map(|(id, _)| scopes_of(after, **id));
        for scope in started.filter(|scope| limits_of(after, scope).starts_per_minute.is_some()) {
            self.starts.entry(scope).or_default().push(after.now);
        }
        let census = self.census(after, after.now, |_| true);
        for scope in &scopes {
            let at_limit = match scope {
                Scope::Cluster => Fact::AtClusterLimit,
                Scope::Group(_) => Fact::AtGroupLimit,
                Scope::Repo(_) => Fact::AtRepoLimit,
                Scope::Label(_) => Fact::AtLabelLimit,
            };
            let limits = limits_of(after, scope);
            judge_count(count_of(&census.active, scope), limits.jobs_at_once, at_limit, seen);
            // The fullest window always ends with a start.
            judge_count(count_of(&census.starts, scope), limits.starts_per_minute, Fact::AtRateLimit, seen);
        }
        let devices_of = |id: &JobId| after.devices.get(id).map_or(&[][..], |devices| devices);
        for (id, job) in placed {
            assert!(suits(after, job.node, job), "{id} is on a node that does not suit it");
            assert!(census.has_room(after, job.node, job, true), "{id} exceeds the capacity of its node");
            let devices = devices_of(id);
            let offered = &after.node_properties(job.node).devices;
            assert_eq!(devices.len() as u16, job.requirements().devices.get(GPU).copied().unwrap_or(0));
            assert!(devices.iter().all(|(kind, device)| offered[kind].contains(device)));
            seen.note(Fact::Placement);
            seen.note_if(is_hidden(after, *id), Fact::HiddenPlacement);
            seen.note_if(!devices.is_empty(), Fact::PlacementWithDevice);
            seen.note_if(job.attempts > 1, Fact::LaterAttempt);
        }
        let mut taken = BTreeSet::new();
        for (id, job) in active_jobs(after) {
            assert!(
                devices_of(id).iter().all(|device| taken.insert((job.node, device))),
                "{id} shares a device"
            );
        }
    }

    fn judge_preemptions(&mut self, before: &ClusterState, after: &ClusterState, seen: &mut Seen) {
        for (id, by) in after.preempted.iter().filter(|(id, _)| !before.preempted.contains(id)) {
            assert!(!is_hidden(after, *by), "the hidden job {by} stops {id}");
            if is_hidden(after, *id) {
                seen.note(Fact::Displacement);
                continue;
            }

            let victim = job(after, *id);
            let may_stop = victim.requirements().preemptible && victim.attempts == 1;
            assert!(may_stop && victim.priority < job(after, *by).priority, "{by} must not preempt {id}");
            self.preemptions.push(after.now);
            seen.note(Fact::Preemption);

            let count = count_within(&self.preemptions, HOUR, after.now);
            let budget = after.policy().preemptions_per_hour;
            judge_count(count, Some(budget), Fact::AtPreemptionBudget, seen);
        }
    }
}

fn judge_open_jobs(before: &ClusterState, after: &ClusterState, seen: &mut Seen) {
    let new = after.runs.iter().filter(|(run, _)| !before.runs.contains(run));
    let scopes = new.flat_map(|(run, _)| scopes_of(after, JobId { run: *run, index: 0 }));
    for scope in scopes {
        let Some(limit) = limits_of(after, &scope).open_jobs else { continue };
        let open = after
            .jobs
            .iter()
            .filter(|(id, job)| job.outcome().is_none() && scopes_of(after, **id).contains(&scope));
        judge_count(open.count() as u32, Some(limit), Fact::AtOpenLimit, seen);
    }
}
