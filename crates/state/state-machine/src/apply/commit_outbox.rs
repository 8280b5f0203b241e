//! Queues the statuses that no run in the state owns: a commit's combined status, and those of removed runs.

use std::sync::Arc;

use cluster_state::COMBINED_STATUS;
use cluster_state::options;
use domain::limits::MAX_UNSENT_STATUSES;
use domain::{
    ABBREVIATED_COMMIT_DIGITS, Capability, CommitNotice, ContactKind, Delivery, DeliveryId, Event, EventKind,
    ExpansionSummary, Fence, Outcome, PathStatus, RefHistory, Reply, RepoId, RunId, StatusKey,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, Effect};

/// Records that a status of `commit_outbox` was sent to the forge, or is no longer needed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitStatusSent {
    pub key: StatusKey,
    /// Log index of the entry that set the sent status. If the status has changed since, it stays in the outbox.
    pub fence: Fence,
    /// Whether the forge has refused the status, and a better token could help.
    pub should_resend: bool,
}

impl ApplyCommand for CommitStatusSent {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let repo = self.key.0;
        let state = &mut *context.state;
        if state.commit_outbox.get(&self.key).is_none_or(|notice| notice.fence != self.fence) {
            return Ok(Reply::Done);
        }
        let is_refusing = state.refused_statuses.contains(&repo);
        if self.should_resend {
            // If the token was replaced in the meantime, the status is tried again at once.
            state.commit_outbox.update(&self.key, |notice| notice.is_refused = is_refusing);
            for key in context.refused_notices(repo).iter().rev().skip(MAX_UNSENT_STATUSES) {
                context.state.commit_outbox.remove(key);
            }
        } else {
            state.commit_outbox.remove(&self.key);
            if !is_refusing && state.repos.get(&repo).is_some_and(|repo| repo.access.status.is_some()) {
                context.record_contact(repo, ContactKind::Status, None);
            }
        }
        Ok(Reply::Done)
    }
}

/// Why a run is removed from the state for good.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    Deleted,
    Expired,
}

impl ApplyContext<'_> {
    /// Queues the combined status of a delivery's commit, when the delivery begins and when it ends.
    pub(super) fn queue_status_of_delivery(&mut self, id: DeliveryId) {
        let state = &*self.state;
        let Some(delivery) = state.deliveries.get(&id).filter(|one| state.is_check_of_commit(one)) else {
            return;
        };
        let repo = delivery.repo;
        let commit = Arc::<str>::from(delivery.event.status_commit());
        if !self.has_combined_status(repo) || commit.is_empty() {
            return;
        }
        if state.pending_deliveries.contains(&id) || state.knows_commit(repo, &commit) {
            self.queue_combined_status(repo, commit);
        } else {
            // A ref has returned to a commit that is forgotten. The forge still has its status.
            self.state.commit_outbox.remove(&(repo, commit, COMBINED_STATUS.into()));
        }
    }

    /// Adds the end of a delivery to its commit's verdict. `event` is the delivery's, as far as it was resolved.
    pub(super) fn add_to_verdict(&mut self, delivery: &Delivery, event: &Event, summary: ExpansionSummary) {
        // An expansion that has failed reports no head for a `pull_request_target`.
        let event = if event.status_commit().is_empty() { &*delivery.event } else { event };
        let commit = event.status_commit();
        // A closed pull request whose branch is gone runs on its base, and says nothing about that commit.
        let is_of_base =
            event.kind.builds_pull_request() && !commit.starts_with(delivery.event.commit.as_str());
        if self.has(Capability::Verdicts)
            && self.state.repos.contains(&delivery.repo)
            && self.state.is_check_of_commit(delivery)
            && !commit.is_empty()
            && !is_of_base
        {
            self.state.record_expansion(delivery.repo, event, summary, self.fence.0);
            self.queue_combined_status(delivery.repo, commit.into());
        }
    }

    /// Queues the combined status of a run's commit, and of the commits that carry its result.
    pub(super) fn queue_combined_statuses(&mut self, id: RunId) {
        let state = &*self.state;
        let Some((repo, commit)) = state.reported_commit(id) else { return };
        let Some(event) = state.runs.get(&id).map(|run| run.event.kind) else { return };
        if !event.checks_commit() || !self.has_combined_status(repo) {
            return;
        }
        let mut commits =
            if event == EventKind::Push { state.commits_carrying(repo, commit) } else { Vec::new() };
        commits.push(commit.into());
        for commit in commits {
            self.queue_combined_status(repo, commit);
        }
    }

    /// Queues the combined statuses that depend on a ref, whose history was `old`.
    pub(super) fn queue_statuses_of_ref(&mut self, repo: RepoId, git_ref: &str, old: &RefHistory) {
        if self.has_combined_status(repo) && !self.state.shadow_repos.contains(&repo) {
            for commit in self.state.commits_affected_by_ref(repo, git_ref, old) {
                self.queue_combined_status(repo, commit);
            }
        }
    }

    fn has_combined_status(&self, repo: RepoId) -> bool {
        let record = self.state.repos.get(&repo).filter(|_| self.has(Capability::Verdicts));
        record.is_some_and(|repo| options::COMBINED_STATUS.get(repo) && repo.access.status.is_some())
    }

    fn queue_combined_status(&mut self, repo: RepoId, commit: Arc<str>) {
        // The forge would show the verdict of an abbreviation in place of the true one.
        if self.has_combined_status(repo) && commit.len() != ABBREVIATED_COMMIT_DIGITS {
            self.queue_notice((repo, commit, COMBINED_STATUS.into()), None);
        }
    }

    /// Takes over the unsent statuses of a run that is about to be removed. After a deletion, its red statuses are also sent
    /// again: their links lead nowhere, and their descriptions may quote what had to go.
    pub(super) fn keep_statuses_of(&mut self, id: RunId, removal: Removal) {
        let state = &*self.state;
        let Some((repo, commit)) = state.reported_commit(id).filter(|_| self.has(Capability::Verdicts))
        else {
            return;
        };
        let Some(settings) = state.repos.get(&repo).filter(|repo| repo.access.status.is_some()) else {
            return;
        };
        let commit = Arc::<str>::from(commit);
        let is_refused = state.unsent_statuses.contains(&(repo, id));
        let is_deleted_failure = removal == Removal::Deleted && !state.can_still_succeed(id);
        let mut subjects =
            Vec::from_iter((is_refused || is_deleted_failure || state.outbox.contains(&id)).then_some(None));
        for (job_id, job) in state.jobs_of(id).filter(|_| options::JOB_STATUSES.get(settings)) {
            let may_be_red = is_deleted_failure && job.outcome() != Some(Outcome::Succeeded);
            if is_refused || may_be_red || state.job_outbox.contains(&job_id) {
                subjects.push(Some(job_id.index));
            }
        }
        for job in subjects {
            let Some(name) = self.state.name_of_status(id, job).map(Arc::<str>::from) else { continue };
            if let Some((status, run)) = self.state.path_status(id, job).zip(self.state.runs.get(&id)) {
                let of_path = PathStatus { path: Arc::clone(&run.path), shared_name: Arc::clone(&name) };
                self.queue_notice((repo, Arc::clone(&commit), status.name.into()), Some(of_path));
            }
            self.queue_notice((repo, Arc::clone(&commit), name), None);
        }
        if is_deleted_failure {
            self.queue_combined_statuses(id);
        }
    }

    /// After a run has found a conflict, queues the statuses of its pull request whose runs have left the state.
    pub(super) fn queue_stored_statuses(&mut self, id: RunId) {
        let state = &*self.state;
        let Some(((repo, commit), run)) = state.reported_commit(id).zip(state.runs.get(&id)) else { return };
        if run.event.has_conflict() && state.repos.get(&repo).is_some_and(|repo| repo.access.status.is_some())
        {
            let commit = Arc::<str>::from(commit);
            for name in state.stored_status_names(repo, &commit, &run.event.git_ref) {
                self.queue_notice((repo, Arc::clone(&commit), name.into()), None);
            }
        }
    }

    pub(super) fn resend_commit_statuses(&mut self, repo: RepoId) {
        for key in self.refused_notices(repo) {
            let of_path = self.state.commit_outbox.get(&key).and_then(|notice| notice.of_path.clone());
            self.queue_notice(key, of_path);
        }
    }

    /// Returns the oldest first.
    fn refused_notices(&self, repo: RepoId) -> Vec<StatusKey> {
        let mut refused =
            Vec::from_iter(self.state.commit_notices(repo).filter(|(_, notice)| notice.is_refused));
        refused.sort_by_key(|(_, notice)| notice.fence.0);
        refused.into_iter().map(|(key, _)| key.clone()).collect()
    }

    fn queue_notice(&mut self, key: StatusKey, of_path: Option<PathStatus>) {
        self.state.commit_outbox.insert(key, CommitNotice { fence: self.fence, is_refused: false, of_path });
        if self.effects.last() != Some(&Effect::WakeOutbox) {
            self.effects.push(Effect::WakeOutbox);
        }
    }
}
