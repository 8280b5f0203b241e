//! A warm-up runs the set-up of a job on a base branch, to store a snapshot for new branches and pull requests (docs/adr/0090).

use serde::{Deserialize, Serialize};

use crate::{Event, EventKind, Merge, SinceFormat};

/// Marks the event of a warm-up.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WarmUp {
    /// Selects one of the jobs that the base's workflow has, by its key. No expression can read it.
    pub job: String,
    pub work: WarmUpWork,
    /// How long the set-up took in the job that has caused the warm-up. Jobs show it as the time that they save.
    pub setup_millis: u32,
    /// Whether the warm-up fetches only what a fork could, so that forks may use its snapshot.
    pub is_for_forks: SinceFormat<7, bool>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum WarmUpWork {
    /// Runs only the set-up, and stores a snapshot.
    Setup,
    /// Releases 0.5 and 0.6 ran all steps. Only their records have this.
    Job,
}

impl WarmUpWork {
    /// Returns the name used in the API. Clients depend on these names.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Setup => "setup",
            Self::Job => "job",
        }
    }
}

impl Event {
    /// Returns None unless this is the event of a warm-up.
    #[must_use]
    pub fn warm_up_work(&self) -> Option<WarmUpWork> {
        self.warm_up.as_ref().map(|warm_up| warm_up.work)
    }

    #[must_use]
    pub fn is_warm_up_for_forks(&self) -> bool {
        self.warm_up.as_ref().is_some_and(|warm_up| *warm_up.is_for_forks)
    }

    /// Returns what the job of a warm-up sees as its ref and commit. The base's own name would switch on the steps that
    /// publish from that branch.
    #[must_use]
    pub fn warm_up_checkout(&self) -> Merge {
        let git_ref = if self.kind == EventKind::PullRequest {
            "refs/pull/0/merge"
        } else {
            "refs/heads/troupe-warm-up"
        };
        Merge { git_ref: git_ref.to_owned(), commit: self.commit.clone(), object: String::new() }
    }
}
