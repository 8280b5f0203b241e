//! Keeps the commit statuses that are still to be sent, and remembers which forges refuse them.

use serde::{Deserialize, Serialize};

use super::later::Later;
use super::{Answer, Applying, not_found};
use crate::{Authority, Effect, Fence, JobId, Notice, Outcome, Release, Reply, RepoId, RunId, Timestamp};

/// Characters of a forge's answer that are kept.
const MAX_REASON_CHARS: usize = 300;

/// The last commit status of a repository, which its forge refused.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RefusedStatus {
    pub at: Timestamp,
    pub why: String,
}

/// Says whether the forge of a repository accepts its commit statuses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportStatus {
    pub repo: RepoId,
    /// None if the forge has accepted a status again.
    pub refusal: Option<String>,
}

impl Later for ReportStatus {
    fn since(&self) -> Release {
        Release::THIRD
    }

    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        let state = &mut *applying.state;
        if !state.repos.contains(&self.repo) {
            return Err(not_found("repository", self.repo));
        }
        if let Some(why) = &self.refusal {
            let why = why.chars().take(MAX_REASON_CHARS).collect();
            state.refused_statuses.insert(self.repo, RefusedStatus { at: state.now, why });
        } else {
            state.refused_statuses.remove(&self.repo);
        }
        Ok(Reply::Done)
    }
}

/// The commit status of a job was sent to the forge, or nobody needs it any more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobStatusSent {
    pub job: JobId,
    /// Index of the entry that caused this status. If the status has changed since, the new one must still be sent.
    pub fence: Fence,
}

impl Later for JobStatusSent {
    fn since(&self) -> Release {
        Release::THIRD
    }

    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        if applying.state.job_outbox.get(&self.job) == Some(&self.fence) {
            applying.state.job_outbox.remove(&self.job);
        }
        Ok(Reply::Done)
    }
}

impl Applying<'_> {
    /// Puts the job's commit status in the outbox, if its repository has those.
    pub(super) fn notice_job(&mut self, id: JobId) {
        let repo = self.state.repo_of(id.run).and_then(|repo| self.state.repos.get(&repo));
        if repo.is_some_and(|repo| repo.checks.has_job_statuses && repo.access.status.is_some()) {
            self.state.job_outbox.insert(id, self.fence);
            if self.effects.last() != Some(&Effect::WakeOutbox) {
                self.effects.push(Effect::WakeOutbox);
            }
        }
    }

    /// Puts the run's commit status in the outbox, if its repository reports statuses. Replaces an older
    /// status of the run.
    pub(super) fn notice(&mut self, run: RunId, outcome: Option<Outcome>) {
        let repo = self.state.runs.get(&run).and_then(|run| self.state.repos.get(&run.repo?));
        if repo.is_some_and(|repo| repo.access.status.is_some()) {
            self.state.outbox.insert(run, Notice { run, outcome, at: self.state.now, fence: self.fence });
            self.effects.push(Effect::WakeOutbox);
        }
    }

    pub(super) fn notice_sent(&mut self, run: RunId, sent: Fence) -> Answer {
        // If the status has changed since, the new one must still be sent.
        if self.state.outbox.get(&run).is_some_and(|notice| notice.fence == sent) {
            self.state.outbox.remove(&run);
        }
        Ok(Reply::Done)
    }
}
