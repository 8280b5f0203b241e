//! Remembers each repository's last webhook, fetch and commit status, and retries what failed once the
//! credentials are fixed.

use cluster_state::ClusterState;
use domain::limits::MAX_UNSENT_STATUSES;
use domain::{Capability, Contact, ContactKind, DeliveryState, Reply, RepoId, RunId, Timestamp};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, truncate_reason};
use crate::{Authority, Effect};

/// Reports of the same kind and result are stored at most this often.
const REPORT_INTERVAL_MILLIS: u64 = 60_000;

/// Records a contact that no other command records, such as a rejected webhook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportContact {
    pub repo: RepoId,
    pub kind: ContactKind,
    /// None if it succeeded. Must not contain secrets.
    pub error: Option<String>,
    /// See [`Contact::is_of_connection`].
    pub is_of_connection: bool,
}

impl ApplyCommand for ReportContact {
    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.record_contact(self.repo, self.kind, self.error.as_deref());
        context
            .state
            .contacts
            .update(&(self.repo, self.kind), |one| one.is_of_connection = self.is_of_connection);
        Ok(Reply::Done)
    }
}

impl ReportContact {
    /// Returns whether the report is worth a log entry. Anyone can send bad webhooks, as often as they like.
    #[must_use]
    pub fn should_record(&self, state: &ClusterState, now: Timestamp) -> bool {
        let is_outdated = |known: &Contact| {
            known.error.is_some() != self.error.is_some()
                || now.millis_since(known.at) >= REPORT_INTERVAL_MILLIS
        };
        state.contacts.get(&(self.repo, self.kind)).is_none_or(is_outdated)
    }
}

impl ApplyContext<'_> {
    pub(super) fn record_contact(&mut self, repo: RepoId, kind: ContactKind, error: Option<&str>) {
        if self.has(Capability::Contacts) && self.state.repos.contains(&repo) {
            let contact =
                Contact { at: self.state.now, error: error.map(truncate_reason), is_of_connection: false };
            self.state.contacts.insert((repo, kind), contact);
        }
    }

    pub(super) fn keep_unsent_status(&mut self, repo: RepoId, run: RunId) {
        self.state.unsent_statuses.insert((repo, run), ());
        let kept = unsent_statuses_of(self.state, repo);
        if kept.len() > MAX_UNSENT_STATUSES {
            self.state.unsent_statuses.remove(&(repo, kept[0]));
        }
    }

    pub(super) fn resend_statuses(&mut self, repo: RepoId) {
        self.resend_commit_statuses(repo);
        for run in unsent_statuses_of(self.state, repo) {
            self.state.unsent_statuses.remove(&(repo, run));
            let Some(outcome) = self.state.runs.get(&run).map(|run| run.outcome) else { continue };
            self.queue_run_status(run, outcome);
            for job in Vec::from_iter(self.state.jobs_of(run).map(|(id, _)| id)) {
                self.queue_job_status(job);
            }
        }
    }

    /// Sends the refused statuses again, and retries the waiting deliveries without their delay.
    pub(super) fn retry_with_new_credentials(&mut self, repo: RepoId) {
        if !self.has(Capability::Contacts) {
            return;
        }
        self.state.refused_statuses.remove(&repo);
        self.resend_statuses(repo);
        let now = self.state.now;
        for (id, ()) in self.state.pending_deliveries.clone().iter() {
            if self.state.deliveries.get(id).is_some_and(|delivery| delivery.repo == repo) {
                self.state.deliveries.update(id, |delivery| {
                    if let DeliveryState::Pending { not_before, .. } = &mut delivery.state {
                        *not_before = now.min(*not_before);
                    }
                });
                self.effects.push(Effect::WakeExpansion);
            }
        }
    }
}

/// Returns the oldest run first.
fn unsent_statuses_of(state: &ClusterState, repo: RepoId) -> Vec<RunId> {
    let all = state.unsent_statuses.range((repo, RunId(0))..=(repo, RunId(u128::MAX)));
    all.map(|((_, run), ())| *run).collect()
}
