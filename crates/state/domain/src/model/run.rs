//! The record of a run, and related records: rerun origins, pending commit statuses and pauses.

use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::split_record::split_record;
use crate::{
    Concurrency, DeliveryId, Event, EventKind, Fence, Outcome, RepoId, RunId, SinceFormat, Timestamp,
};

split_record! {
    /// A run's record. Dereferences to its [`RunKind`].
    Run,
    /// The fields that are set when a run is created. Runs with equal values share one allocation. Only
    /// `jobs` can change later, by copy-on-write.
    RunKind,

    /// None for an ad hoc job.
    shared repo: Option<RepoId>,
    /// Counts up from 1 in each repository. Ad hoc runs have their own counter.
    own number: u64,
    /// The delivery that caused the run.
    shared delivery: Option<DeliveryId>,
    /// The run that this run repeats.
    shared rerun_of: Option<RunId>,
    /// Who asked for the rerun.
    shared rerun_by: Option<Arc<str>>,
    /// The workflow's name.
    shared name: Arc<str>,
    /// The display title of this run.
    shared title: Arc<str>,
    /// Path of the workflow file. Empty for an ad hoc job.
    shared path: Arc<str>,
    shared event: Arc<Event>,
    /// Number of jobs. Their ids are `JobId { run, index: 0..jobs }`. Grows when an undecided job becomes
    /// several jobs.
    shared jobs: u16,
    /// Number of jobs that the run was created with. Jobs added later by `DecideJob` have higher indices.
    shared declared: u16,
    shared concurrency: Option<Arc<Concurrency>>,
    /// Number of unfinished jobs.
    own open_jobs: u16,
    own created_at: Timestamp,
    /// When the last job finished. 0 before that.
    own finished_at: Timestamp,
    /// The worst outcome of the jobs. Set once all of them are finished.
    own outcome: Option<Outcome>,
    /// Someone cancelled the run. Its jobs with `survives_cancel` still run.
    own cancel_requested: bool,
    /// Why the workflow cannot run, as `file:line:column: reason`.
    shared error: Option<Arc<str>>,
    /// The run's number within its workflow, from 1. 0 for runs from release 0.1, which numbered runs only
    /// per repository.
    own counted: SinceFormat<2, u64>,
    /// If true, jobs see a numeric `github.run_id` and GitHub's workspace path. False for ad hoc runs, and
    /// for runs from before release 0.3 and their reruns, because these values must not change within a run.
    shared has_github_id_and_paths as "is_like_github": SinceFormat<3, bool>,
    shared rollback: SinceFormat<6, Option<Arc<crate::Rollback>>>,
    /// Someone cancelled the run by force, so its jobs run no further step, not even one with `always()`.
    own is_cancel_forced: SinceFormat<7, bool>,
}

impl RunKind {
    /// See [`names_workflow`].
    #[must_use]
    pub fn is_of_workflow(&self, name: &str) -> bool {
        names_workflow(name, &self.name, &self.path)
    }
}

/// Returns whether `text` is a workflow's name, its path, or the name of its file. Ignores case.
#[must_use]
pub fn names_workflow(text: &str, name: &str, path: &str) -> bool {
    [name, path, path.rsplit('/').next().unwrap_or_default()]
        .iter()
        .any(|own| own.to_lowercase() == text.to_lowercase())
}

/// The original run of a rerun. The rerun's jobs see the original's id and number, because earlier jobs may
/// have used them in artifact, cache or image names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FirstRun {
    pub id: RunId,
    /// The original run's number within its workflow.
    pub number: u64,
    /// The highest `github.run_attempt` of the run that is repeated.
    pub attempts: u32,
    /// The latest full rerun in this run's ancestry, including the run itself.
    pub full_rerun: SinceFormat<3, Option<RunId>>,
}

/// A commit status that the leader must send to the forge. A later status of the same run replaces it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PendingStatus {
    pub run: RunId,
    /// None while the run is not finished.
    pub outcome: Option<Outcome>,
    pub at: Timestamp,
    /// Log index of the entry that set this status. Used to detect that the status changed again during a
    /// send.
    pub fence: Fence,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pause {
    pub at: Timestamp,
    pub sender: String,
}

impl Run {
    /// Returns the run's title, or its event's if the run has none.
    #[must_use]
    pub fn stored_title(&self) -> &str {
        if self.title.is_empty() { &self.event.title } else { &self.title }
    }

    /// Returns the title to show. A scheduled run without a `run-name` stores its cron expression as its title, but
    /// is named after its workflow, as on GitHub.
    #[must_use]
    pub fn display_title(&self) -> &str {
        let title = self.stored_title();
        let is_cron = self.event.kind == EventKind::Schedule && title == self.event.title;
        if is_cron { &self.name } else { title }
    }

    /// Returns the run's number within its workflow (`github.run_number`).
    #[must_use]
    pub fn workflow_run_number(&self) -> u64 {
        if *self.counted == 0 { self.number } else { *self.counted }
    }

    /// Returns the run's `github.run_id`. For a rerun, `first` is the original run, whose id is used.
    #[must_use]
    pub fn github_id(&self, id: RunId, first: Option<&FirstRun>) -> String {
        let first = first.map_or(id, |first| first.id);
        let number = first.numeric().filter(|_| *self.has_github_id_and_paths);
        number.map_or_else(|| first.to_string(), |number| number.to_string())
    }
}
