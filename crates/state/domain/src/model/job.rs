//! The record of a job.

use std::cmp::Reverse;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::split_record::split_record;
use crate::queue::NO_REQUIREMENTS;
use crate::{
    AttemptId, ChangeSubject, Concurrency, Condition, Fence, JobChange, JobForm, JobId, Labels, NodeId,
    Outcome, Requirements, Resources, Retry, SinceFormat, Sizing, Timestamp,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum JobState {
    /// Holds the number of unmet dependencies: unfinished needed jobs, plus one if the job's group is not
    /// open yet.
    Waiting(u16),
    /// Ready to be placed.
    Queued,
    /// Paused, or waiting for an approval, a retry, its matrix or its concurrency group.
    Held,
    /// Given to a node, on which no step has started yet.
    Placed,
    Running,
    Finished(Outcome),
    /// All needed jobs are finished, and the leader is evaluating the job's condition and definition.
    Deciding,
    /// A group with unfinished members.
    Open,
}

impl Default for JobState {
    fn default() -> Self {
        Self::Waiting(0)
    }
}

impl JobState {
    /// Returns the name used in the API, errors and metrics. Clients depend on these names.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Waiting(_) => "waiting",
            Self::Queued => "queued",
            Self::Held => "held",
            Self::Placed => "placed",
            Self::Running => "running",
            Self::Finished(_) => "finished",
            Self::Deciding => "deciding",
            Self::Open => "open",
        }
    }
}

split_record! {
    /// A job's record. Dereferences to its [`JobDefinition`].
    Job,
    /// The job as it was requested. Jobs with equal definitions share one allocation.
    JobDefinition,

    /// Unique within the run.
    shared key: Arc<str>,
    /// The display name.
    shared name: Arc<str>,
    /// Index of the group that contains the job.
    shared group: Option<u16>,
    shared form: JobForm,
    /// If true, a failure fails neither the run nor the jobs that need this one.
    shared may_fail: bool,
    shared concurrency: Option<Arc<Concurrency>>,
    own state: JobState,
    /// Jobs with a higher priority go first.
    shared priority: i8,
    /// Decides from the outcomes of the needed jobs whether this job runs.
    shared condition: Condition,
    /// If true, the job runs even if its run is cancelled.
    shared survives_cancel as "lasting": bool,
    /// Someone cancelled the job. The request is resent to a running attempt until the attempt reports its
    /// end.
    own cancel_requested: bool,
    /// Number of attempts, including the current one.
    own attempts: u16,
    shared retry: Retry,
    /// Prefer the node that has the fewest jobs of this run.
    shared spread: bool,
    /// Name of the environment that the job is for.
    shared environment: Option<Arc<str>>,
    /// Number of attempts that ended as `Lost`.
    own losses: u16,
    /// Number of attempts that failed or timed out and were retried.
    own failures: u16,
    /// Node of the current or last attempt. Meaningless before the first attempt.
    own node: NodeId,
    /// The fence of the current or last attempt. After an attempt is withdrawn, the index of the entry that
    /// withdrew it. 0 before the first attempt.
    own fence: Fence,
    /// Labels that a node must have.
    shared labels: Labels,
    shared resources: Resources,
    /// When the job last became `Queued`.
    own queued_at: Timestamp,
    /// When the job was last placed. 0 if never.
    own placed_at: Timestamp,
    /// When the job's first step last started. 0 if never.
    own started_at: Timestamp,
    /// 0 until the job is finished.
    own finished_at: Timestamp,
    /// Indices of the needed jobs within the run.
    shared needs: Arc<[u16]>,
    shared requirements: SinceFormat<2, Option<Arc<Requirements>>>,
    /// See [`crate::NewJob::image`].
    shared image: SinceFormat<2, Option<Arc<str>>>,
    shared sizing: SinceFormat<3, Sizing>,
    /// The pools that do not serve the job's repository.
    shared closed_pools: SinceFormat<3, Option<Arc<[String]>>>,
    /// From when the job counts as waiting, whenever it is queued. 0 if it counts from `queued_at`.
    own waits_since: SinceFormat<4, Timestamp>,
    /// Whether the job has the trust level of a fork, and so stays off machines that are used again.
    shared is_of_fork: SinceFormat<4, bool>,
    /// The release that the job's node must have. None if every worker can run the job.
    shared needed_release: SinceFormat<5, Option<crate::Release>>,
    /// The time by which the queue ranks the job, from its run's [`crate::RunOrder`]. It may lie in the future. 0 if
    /// the job's age ranks it.
    own ranks_from: SinceFormat<5, Timestamp>,
    /// See [`crate::NewJob::network`]. The removal of the job's repository can put a rule without hosts here.
    shared network: SinceFormat<5, Option<Arc<crate::NetworkRules>>>,
    /// Whether an allow-list blocks for the job, which then stays off the nodes that cannot enforce it.
    shared needs_network_guard: SinceFormat<5, bool>,
    shared effects: SinceFormat<6, crate::Effects>,
    /// See [`crate::NewJob::has_empty_environment`].
    shared has_empty_environment: SinceFormat<6, bool>,
    /// Whether a job with [`crate::Effects`] has run before this one, which needs it directly or not.
    own follows_effects: SinceFormat<6, bool>,
    /// Whether an environment has refused this job, or a member of this group. `may_fail` does not excuse that.
    own is_refused: SinceFormat<6, bool>,
    shared mapping: SinceFormat<6, Option<Arc<crate::JobMapping>>>,
    /// Whether the job only builds a snapshot. Nobody has asked for it, so it gives way to every other job.
    shared is_hidden: SinceFormat<7, bool>,
}

impl JobDefinition {
    /// Returns the labels from before the policy's table `runs_on` was applied.
    #[must_use]
    pub fn asked_labels(&self) -> &Labels {
        self.mapping.as_ref().map_or(&self.labels, |mapping| &mapping.asked)
    }

    /// Returns the condition that keeps the job in the pool for its labels.
    #[must_use]
    pub fn pool_condition(&self) -> Option<&crate::Expression> {
        self.mapping.as_ref()?.require.as_ref()
    }

    /// Returns only the rules in the job's own record. `JobView::network_rules` returns all that apply.
    #[must_use]
    pub fn own_network_rules(&self) -> &[crate::NetworkRule] {
        self.network.as_deref().map_or(&[], |rules| &rules.0)
    }

    #[must_use]
    pub fn requirements(&self) -> &Requirements {
        self.requirements.as_deref().unwrap_or(&NO_REQUIREMENTS)
    }
}

impl Job {
    /// Returns the id of the current or last attempt.
    #[must_use]
    pub fn attempt_id(&self, job: JobId) -> AttemptId {
        AttemptId { job, number: self.attempts }
    }

    /// Returns the outcome as dependent jobs see it: with `may_fail`, a failure counts as a success. Returns
    /// None while the job is unfinished.
    #[must_use]
    pub fn result(&self) -> Option<Outcome> {
        let is_excused = |outcome: Outcome| outcome.is_failure() && self.excuses_failure();
        self.outcome().map(|outcome| if is_excused(outcome) { Outcome::Succeeded } else { outcome })
    }

    #[must_use]
    pub fn excuses_failure(&self) -> bool {
        self.may_fail && !*self.is_refused
    }

    #[must_use]
    pub fn outcome(&self) -> Option<Outcome> {
        match self.state {
            JobState::Finished(outcome) => Some(outcome),
            _ => None,
        }
    }

    pub fn to_change(&self, job: JobId, how: JobChange) -> ChangeSubject {
        ChangeSubject::Job { job, state: self.state, attempt: self.attempts, node: self.node, how }
    }

    /// Returns the time from which a queued job's age counts.
    #[must_use]
    pub fn waiting_since(&self) -> Timestamp {
        if *self.waits_since == Timestamp(0) { self.queued_at } else { self.queued_at.min(*self.waits_since) }
    }

    pub fn queue_key(&self, job: JobId) -> QueueKey {
        let rank = (127 - i16::from(self.priority)) as u8;
        let since = if *self.ranks_from == Timestamp(0) { self.waiting_since() } else { *self.ranks_from };
        QueueKey { rank, back: u8::from(self.attempts == 0), since, job }
    }

    pub fn victim_key(&self, id: JobId) -> VictimKey {
        (self.priority, Reverse(self.placed_at), id)
    }
}

/// Sorts jobs for preemption: the lowest priority first, then the most recently placed, which loses the least
/// work.
pub type VictimKey = (i8, Reverse<Timestamp>, JobId);

/// A job's key in the stored queue. Sorts by priority, then puts retried jobs first, then sorts by age and
/// id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QueueKey {
    /// 127 - priority, so that a higher priority comes first.
    pub rank: u8,
    /// 0 for jobs that were queued again after an attempt, 1 for all others.
    pub back: u8,
    pub since: Timestamp,
    pub job: JobId,
}

/// Names and values that a job hands to later jobs.
pub type Outputs = Arc<[(String, String)]>;

/// The devices assigned to a job, as pairs of kind and id.
pub type Devices = Arc<[(Arc<str>, Arc<str>)]>;
