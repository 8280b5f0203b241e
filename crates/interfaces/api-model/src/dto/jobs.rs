//! Jobs as the API shows them.

use std::collections::BTreeMap;

use cluster_state::{ClusterState, Overrun, WaitExplainer};
use common::duration;
use domain::{Attempt, Job, JobId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::{self, JOB_FORMS, JOB_ID, JOB_STATES, NODE_ID};
use super::test_results::TestCounts;
use super::times::{BuildCacheView, SetupView, TimePart};
use super::{RequirementsView, outcome, reasons, shells, time};

/// A job of a run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobView {
    /// ID of the job: `RUN.INDEX`.
    #[schemars(extend("pattern" = JOB_ID))]
    pub id: String,
    /// Unique key in the run: the job's id in the workflow file, with a suffix for a member of a group.
    pub key: String,
    /// Display name of the job.
    pub name: String,
    /// Kind of job: `job`, `group` (stands for its members and does not run itself) or `undecided` (depends
    /// on how other jobs end).
    #[schemars(extend("enum" = JOB_FORMS))]
    #[serde(default)]
    pub form: String,
    /// Key of the group (a matrix or a called workflow) that the job belongs to.
    pub group: Option<String>,
    /// Keys of the jobs that must finish first.
    pub needs: Vec<String>,
    /// ID of the original job, if a rerun reused its result. The original run may have been removed since.
    #[schemars(extend("pattern" = JOB_ID))]
    #[serde(default)]
    pub reused_from: Option<String>,
    /// State: `waiting`, `deciding`, `queued`, `held`, `placed`, `running`, `open` (a group whose members
    /// have not all finished) or `finished`.
    #[schemars(extend("enum" = JOB_STATES))]
    pub state: String,
    /// How the job ended; null until it has.
    #[schemars(schema_with = "names::outcome")]
    pub outcome: Option<String>,
    /// True if the run does not fail with this job (`continue-on-error`).
    pub may_fail: bool,
    /// Number of attempts so far.
    pub attempts: u16,
    /// ID of the node of the current or last attempt.
    #[schemars(extend("pattern" = NODE_ID))]
    pub node: Option<String>,
    /// Name of that node, even if it has been removed.
    pub node_name: Option<String>,
    /// Why the job is waiting or, once it has finished, why it did not succeed.
    pub reason: Option<String>,
    /// True if someone cancelled the job.
    pub cancel_requested: bool,
    /// Name of the environment that the job is for.
    pub environment: Option<String>,
    /// Who approved the job for its environment.
    pub approved_by: Option<String>,
    /// What the approver wrote; missing if nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval_comment: Option<String>,
    /// Time of the next attempt after a failed one.
    pub retry_at: Option<u64>,
    /// Priority. A higher priority moves the job forward within its share.
    pub priority: i8,
    /// Labels that the node must have.
    pub labels: Vec<String>,
    /// The job's other requirements for its node.
    pub requirements: RequirementsView,
    /// IDs of the devices that the job has now, by kind.
    pub devices: BTreeMap<String, Vec<String>>,
    /// Time when the job was last queued.
    pub queued_at: Option<u64>,
    /// Time when the job was last placed on a node.
    pub placed_at: Option<u64>,
    /// Time when its container last started.
    pub started_at: Option<u64>,
    /// Time when the job finished.
    pub finished_at: Option<u64>,
    /// Time when the job's container was paused; null unless it is paused.
    pub paused_at: Option<u64>,
    /// For a failed job that a debug run keeps, the time when it finishes unless it is released earlier. Its
    /// state is `running` until then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_until: Option<u64>,
    /// Who has opened a shell in the job. From then on, that attempt saved no caches or snapshots.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub entered_by: Vec<String>,
    /// What has reached its last attempt beyond the run's own code, in words. Its artifacts then count as untrusted. For a
    /// job that waits for a review, what may reach it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub influences: Vec<String>,
    /// What became of the set-up of a finished job; missing if that is of no interest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setup: Option<SetupView>,
    /// What the job has got from the build cache. Missing if it has not used it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build_cache: Option<BuildCacheView>,
    /// What its last attempt has used; missing if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used: Option<super::ResourceUseView>,
    /// How the tests of its last attempt have ended; missing if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tests: Option<TestCounts>,
    /// Number of the attempt that was retried because only flaky tests had failed; missing if none was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flaky_attempt: Option<u16>,
    /// Whether only flaky tests failed, but the job's mark or its `x-troupe.retry` forbids a retry.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub flaky_retry_unsafe: bool,
    /// Set once the last attempt may have acted outside the cluster. The job is then not repeated unasked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mark: Option<MarkView>,
    /// The parts of the time from the job's last queueing to its end, in order; only in a single finished run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub time: Vec<TimePart>,
    /// Set while the job runs far beyond its usual time; only in the answers for a single run or job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overrun: Option<OverrunView>,
}

/// How a running job compares with its last successes. Times count from its placement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverrunView {
    /// The job's usual time in milliseconds.
    pub usual_millis: u64,
    /// The time that it has exceeded, in milliseconds.
    pub limit_millis: u64,
}

impl From<Overrun> for OverrunView {
    fn from(Overrun { usual_millis, limit_millis }: Overrun) -> Self {
        Self { usual_millis, limit_millis }
    }
}

impl OverrunView {
    /// Returns a few words for people.
    #[must_use]
    pub fn describe(self) -> String {
        format!("unusually slow: it usually takes {}", duration::format(self.usual_millis))
    }
}

/// The record that a step has begun which can act outside the cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MarkView {
    /// Index of the first such step, from 0.
    pub step: u16,
    /// Why it can: `secret`, `writing_token`, `identity_token`, `environment`, `concurrency`, `words`, `service` or
    /// `unreported`.
    pub cause: String,
    /// The same, for people.
    pub text: String,
}

impl MarkView {
    fn from_record(mark: &domain::Mark) -> Self {
        Self { step: mark.step, cause: mark.cause.as_str().to_owned(), text: mark.describe() }
    }
}

impl JobView {
    /// Returns a sentence for people if the job was retried for flaky tests, or if that was not safe.
    #[must_use]
    pub fn describe_flaky_retry(&self) -> Option<String> {
        if self.flaky_retry_unsafe {
            let cause = self.mark.as_ref().map_or("`x-troupe.retry` forbids that", |mark| &mark.text);
            return Some(format!("job {} was not retried for its flaky tests, because {cause}", self.key));
        }
        let attempt = self.flaky_attempt?;
        Some(format!(
            "job {} was retried, because only known flaky tests failed in attempt {attempt}",
            self.key
        ))
    }

    #[must_use]
    pub fn from_state(state: &ClusterState, waits: &WaitExplainer<'_>, id: JobId, job: &Job) -> Self {
        let key = |index| state.jobs.get(&JobId { index, ..id }).map(|other| other.key.to_string());
        let mut devices = BTreeMap::<_, Vec<_>>::new();
        for (kind, device) in state.devices.get(&id).iter().flat_map(|all| all.iter()) {
            devices.entry(kind.to_string()).or_default().push(device.to_string());
        }
        Self {
            id: id.to_string(),
            key: job.key.to_string(),
            name: job.name.to_string(),
            form: match job.form {
                domain::JobForm::Job => "job",
                domain::JobForm::Group { .. } => "group",
                domain::JobForm::Undecided => "undecided",
            }
            .to_owned(),
            group: job.group.and_then(key),
            needs: job.needs.iter().copied().filter_map(key).collect(),
            reused_from: state.reused.get(&id).map(ToString::to_string),
            state: job.state.as_str().to_owned(),
            reason: reasons::explain(state, waits, id, job),
            outcome: job.outcome().map(outcome),
            may_fail: job.may_fail,
            attempts: job.attempts,
            node: (job.attempts > 0).then(|| job.node.to_string()),
            node_name: state.last_name_of(job.node).filter(|_| job.attempts > 0).map(ToString::to_string),
            cancel_requested: job.cancel_requested,
            environment: job.environment.as_deref().map(str::to_owned),
            approved_by: state.approval_of(id).map(|review| review.by.to_string()),
            approval_comment: state.approval_of(id).and_then(domain::Review::written_comment),
            retry_at: state.backoffs.get(&id).filter(|_| job.attempts > 0).and_then(|at| time(*at)),
            priority: job.priority,
            labels: job.labels.iter().map(str::to_owned).collect(),
            requirements: RequirementsView::from_job(job),
            devices,
            queued_at: time(job.queued_at),
            placed_at: time(job.placed_at),
            started_at: time(job.started_at),
            finished_at: time(job.finished_at),
            paused_at: state.paused_attempts.get(&job.attempt_id(id)).and_then(|at| time(*at)),
            kept_until: shells::kept_until(state, id, job),
            entered_by: shells::entered_by(state, id),
            influences: match state.reviews.get(&id).filter(|review| review.is_open()) {
                Some(_) => state.influences_around(id.run).iter().map(ToString::to_string).collect(),
                None => state.influences_on(job.attempt_id(id)).iter().map(ToString::to_string).collect(),
            },
            setup: SetupView::from_state(state, id, job),
            build_cache: BuildCacheView::from_state(state, id, job),
            used: state.attempts.get(&job.attempt_id(id)).and_then(super::ResourceUseView::of_attempt),
            flaky_attempt: state.flaky_attempt(id, job),
            flaky_retry_unsafe: state.is_flaky_retry_unsafe(id, job),
            mark: state.mark_of(id).map(MarkView::from_record),
            tests: state
                .attempts
                .get(&job.attempt_id(id))
                .and_then(Attempt::test_summary)
                .map(TestCounts::from_summary),
            time: Vec::new(),
            overrun: None,
        }
    }
}
