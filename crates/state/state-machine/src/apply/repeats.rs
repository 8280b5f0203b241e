//! Holds the jobs that may already have run before a restore or a recovery (docs/adr/0077).
//!
//! A restored state is older than the cluster that it replaces, so its open runs are "possible repeats". Jobs
//! that are safe to run twice go on. The others wait until a person approves them.

use cluster_state::{CATCHING_UP_MARKER, ClusterState, RepeatApproval};
use domain::{DeliveryId, GroupMember, JobState, Reply, RunId};
use serde::{Deserialize, Serialize};

use super::{AcceptDelivery, ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Accepts a webhook from before the restore, which the leader has fetched from the forge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptPossibleRepeat(pub Box<AcceptDelivery>);

impl ApplyCommand for AcceptPossibleRepeat {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let reply = self.0.apply(context)?;
        if let Reply::Delivery { id, duplicate: false } = reply {
            mark_as_possible_repeat(context.state, id);
        }
        Ok(reply)
    }
}

pub(super) fn mark_as_possible_repeat(state: &mut ClusterState, id: DeliveryId) {
    state.deliveries.update(&id, |delivery| *delivery.may_repeat = true);
}

impl ApplyContext<'_> {
    /// Marks all open work as a possible repeat, and holds its unsafe jobs.
    pub(super) fn hold_possible_repeats(&mut self) {
        let before = self.state.clone();

        for (id, _) in before.runs.iter().filter(|(_, run)| run.outcome.is_none()) {
            self.state.possible_repeats.insert(*id, RepeatApproval::PENDING);
        }
        for (id, ()) in before.pending_deliveries.iter() {
            mark_as_possible_repeat(self.state, *id);
        }

        // The next comparison of a repository's refs finds pushes that the old cluster may have built.
        for (id, repo) in before.repos.iter() {
            let is_compared = *repo.poll_seconds > 0 || before.repo_status(*id).link.is_some();
            if is_compared {
                self.state.seen_refs.insert((*id, CATCHING_UP_MARKER.into()), "".into());
            }
        }

        for id in before.open_unsafe_jobs() {
            let Some(job) = before.jobs.get(&id) else { continue };

            // The old cluster may have used the approval.
            if before.approval_of(id).is_some() {
                self.state.reviews.remove(&id);
            }
            if job.state == JobState::Queued {
                self.move_job(id, JobState::Held);
            }
            self.runs_to_settle.push(id.run);
        }
    }

    /// Keeps the jobs that wait for a person from blocking newer ones of their concurrency groups.
    pub(super) fn take_repeats_out_of_groups(&mut self) {
        for id in Vec::from_iter(self.state.open_unsafe_jobs()) {
            let held = self.state.jobs.get(&id).filter(|job| job.state == JobState::Held);
            if let Some(group) = held.and_then(|job| job.concurrency.clone()) {
                self.leave_group(GroupMember { run: id.run, job: Some(id.index) }, &group);
            }
        }
    }

    /// Lets all jobs of a run repeat, apart from those whose environment asks for an approval of its own.
    /// Returns false if the run needs no such approval.
    pub(super) fn approve_repeats(&mut self, id: RunId) -> bool {
        let before = self.state.clone();
        let Some(run) = before.runs.get(&id) else { return false };
        if before.possible_repeats.get(&id) != Some(&RepeatApproval::PENDING) {
            return false;
        }

        self.state.possible_repeats.insert(id, RepeatApproval::GIVEN);
        for (job_id, job) in before.jobs_of(id) {
            let needs_own_approval = before.environment_of(job, run).is_some_and(|rules| rules.approval);
            if !needs_own_approval {
                self.end_review(job_id);
            }
        }
        true
    }
}
