//! The record of a run, and what the state keeps beside it.

use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::split_record::split_record;
use crate::{Concurrency, DeliveryId, Event, Fence, Outcome, RepoId, RunId, SinceFormat, Timestamp};

split_record! {
    /// One run. The fields of its [`RunKind`] can be read as if they were its own.
    Run,
    /// What the run was created from. Many runs share one. Only `jobs` can change, and the run then gets its
    /// own copy.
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
    /// Number of jobs that the run was created with. Jobs that verdicts add come after them.
    shared declared: u16,
    shared concurrency: Option<Arc<Concurrency>>,
    /// Number of unfinished jobs.
    own open_jobs: u16,
    own created_at: Timestamp,
    /// When the last job finished. 0 before that.
    own finished_at: Timestamp,
    /// The worst outcome of the jobs. Set once all of them are finished.
    own outcome: Option<Outcome>,
    /// Someone cancelled the run. Its `lasting` jobs still run.
    own cancel_requested: bool,
    /// Why the workflow cannot run, as `file:line:column: reason`.
    shared error: Option<Arc<str>>,
    /// Counts up from 1 for each workflow. 0 for runs of the first release, which counted only per
    /// repository.
    own counted: SinceFormat<2, u64>,
    /// If true, its jobs see the run's id as a number, and their workspace at GitHub's path. False for ad hoc
    /// runs, and for runs from before release 0.3 and their reruns: such things must not change within a run.
    shared is_like_github: SinceFormat<3, bool>,
}

/// The run that a rerun continues. Its jobs see this id and number, because earlier jobs may have put
/// them into the names of artifacts, caches or images.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FirstRun {
    pub id: RunId,
    /// Among the runs of its workflow.
    pub number: u64,
    /// The highest `github.run_attempt` of the run that is repeated.
    pub attempts: u32,
    /// The latest full rerun in this run's ancestry, including the run itself.
    pub full_rerun: SinceFormat<3, Option<RunId>>,
}

/// A commit status that the leader must send to the forge. A newer status of the same run replaces it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PendingStatus {
    pub run: RunId,
    /// None while the run is not finished.
    pub outcome: Option<Outcome>,
    pub at: Timestamp,
    /// Index of the entry that changed the status. Shows whether the status changed again while this one was
    /// being sent.
    pub fence: Fence,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pause {
    pub at: Timestamp,
    pub sender: String,
}
