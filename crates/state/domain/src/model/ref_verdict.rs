//! How a workflow stands on a branch or tag, and since which commit it has been failing (docs/adr/0085).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::MAX_FAILED_COMMITS;
use crate::{LogIndex, RunId, Timestamp};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RefResult {
    Passed,
    /// Passed without some jobs, because no node has their labels.
    PassedInPart,
    Failed,
    /// The workflow could not run.
    Invalid,
}

/// A workflow's result on the newest commit of a ref on which it has passed or failed. It outlives a deleted run, so it
/// must hold no title and nothing that a job has written.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RefVerdict {
    pub commit: String,
    /// The workflow's name.
    pub workflow: String,
    /// The run that has this result. It may be gone.
    pub run: RunId,
    pub number: u64,
    pub result: RefResult,
    pub at: Timestamp,
    /// Index of the entry that accepted the event. It orders the results of a ref.
    pub accepted: LogIndex,
    /// The `accepted` of the last success. If none is known, the workflow may have failed before [`Self::red_since`].
    pub last_success: Option<LogIndex>,
    /// The first commits that have failed since then, by `accepted`. One is not enough, because its rerun may pass.
    pub failed_commits: BTreeMap<LogIndex, String>,
    /// Whether a check has failed that runs only after a deployment. The checks before it cannot mend that.
    pub has_failed_after_deployment: crate::SinceFormat<6, bool>,
}

impl RefVerdict {
    #[must_use]
    pub fn is_red(&self) -> bool {
        matches!(self.result, RefResult::Failed | RefResult::Invalid)
    }

    /// Returns the first commit that has failed since the last success. None if the workflow passes.
    #[must_use]
    pub fn red_since(&self) -> Option<&str> {
        self.is_red().then(|| self.failed_commits.values().next().unwrap_or(&self.commit).as_str())
    }

    /// Returns the verdict that stands once `newer` has replaced this one.
    #[must_use]
    pub fn replaced_by(&self, newer: Self) -> Self {
        let newer = Self { accepted: newer.accepted.max(self.accepted), ..newer };
        let mut standing = Self {
            last_success: self.last_success,
            failed_commits: self.failed_commits.clone(),
            // Another failure does not show that the check after the deployment passes again.
            has_failed_after_deployment: (*newer.has_failed_after_deployment
                || newer.is_red() && *self.has_failed_after_deployment)
                .into(),
            ..newer.clone()
        };
        standing.add_to_history(&newer);
        standing
    }

    /// Takes a result into account for [`Self::red_since`]. Results may come in any order.
    pub fn add_to_history(&mut self, other: &Self) {
        if other.accepted > self.accepted || Some(other.accepted) < self.last_success {
            return;
        }
        if !other.is_red() {
            self.last_success = Some(other.accepted);
            self.failed_commits.retain(|accepted, _| *accepted > other.accepted);
        } else if self.is_red() {
            self.failed_commits.insert(other.accepted, other.commit.clone());
            if self.failed_commits.len() > MAX_FAILED_COMMITS {
                self.failed_commits.pop_last();
            }
        }
    }

    /// Chooses among the verdicts of one workflow, which has one for each schedule and one for its other events. The
    /// newest commit decides, and a failure on it outweighs a success.
    pub fn standing<'a>(all: impl IntoIterator<Item = &'a Self>) -> Option<&'a Self> {
        let all = Vec::from_iter(all);
        let newest = all.iter().copied().max_by_key(|one| (one.accepted, one.number))?;
        let of_commit = all.into_iter().filter(|one| one.commit == newest.commit);
        of_commit.max_by_key(|one| (one.is_red(), one.accepted, one.number))
    }
}
