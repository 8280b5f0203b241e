//! What a job waits for, or would wait for, as the API shows it.

use domain::{ClusterState, Explanation, Hold, Job, JobId, JobState, NodeId, Reason, Waits};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::{REJECTIONS, WAITS};
use super::{JobView, ScopeView};

/// Most names in a list of nodes.
const MAX_NAMES: usize = 10;

/// What a job waits for.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct WhyView {
    /// The job.
    pub job: JobView,
    /// The reason for programs.
    #[schemars(extend("enum" = WAITS))]
    pub code: String,
    /// The reason for people.
    pub reason: String,
    /// Why the last attempt ended; null unless the job waits for another one.
    pub last_attempt: Option<String>,
    /// Null unless the job is queued.
    pub queue: Option<ExplanationView>,
}

/// What would happen to a job if it were submitted now.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PlanView {
    /// Why the job would not be accepted; null if it would be.
    pub refusal: Option<String>,
    /// What it would wait for once it is accepted, for programs; `ready` if it could start at once.
    #[schemars(extend("enum" = WAITS))]
    pub code: String,
    /// The same for people.
    pub reason: String,
    /// The place that it would get.
    pub queue: ExplanationView,
}

/// A queued job's place in its share, and the nodes that can and cannot take it.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ExplanationView {
    /// The fair share that the job belongs to.
    pub share: ScopeView,
    /// Place among the queued jobs of its share, from 1.
    pub position: u64,
    /// No job that is submitted after this time gets ahead of it in its share. This is not a start time.
    pub due_at: u64,
    /// Seconds from when the job was queued until `due_at`. For a job that was tried before, they count from
    /// the creation of its run.
    pub wait_bound_seconds: u64,
    /// The nodes that have room for the job now.
    pub fitting: NodeSample,
    /// All other nodes by reason. Those that are closest to taking the job come first.
    pub rejected: Vec<RejectionView>,
}

/// A number of nodes, with some of their names.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NodeSample {
    /// Number of nodes.
    pub count: usize,
    /// The first 10 names in alphabetical order.
    pub names: Vec<String>,
}

/// Nodes that cannot take a job for the same reason.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RejectionView {
    /// The reason for programs.
    #[schemars(extend("enum" = REJECTIONS))]
    pub code: String,
    /// The reason for people.
    pub reason: String,
    /// The nodes.
    pub nodes: NodeSample,
}

impl WhyView {
    /// None if the job does not exist. Cost: O(nodes + jobs that are due earlier).
    #[must_use]
    pub fn of(state: &ClusterState, waits: &Waits<'_>, id: JobId) -> Option<Self> {
        let job = state.jobs.get(&id)?;
        let (view, explanation) = (JobView::of(state, waits, id, job), waits.explain(id));
        let said = view.reason.clone().unwrap_or_default();
        let (code, reason) = match job.state {
            JobState::Queued => queued(explanation.as_ref().and_then(|it| it.reason.as_ref())),
            JobState::Waiting(_) => ("needs", said),
            JobState::Deciding => ("deciding", said),
            JobState::Open => ("members", said),
            JobState::Held => state.hold(id).map_or_else(|| queued(None), |hold| (code_of(hold), said)),
            JobState::Placed | JobState::Running => on_node(state, id, job, said),
            JobState::Finished(_) if said.is_empty() => ("finished", "it has finished".to_owned()),
            JobState::Finished(_) => ("finished", said),
        };
        let waits_again = matches!(job.state, JobState::Queued | JobState::Held);
        let last = state.attempts.get(&job.attempt_id(id)).filter(|_| waits_again);
        Some(Self {
            job: view,
            code: code.to_owned(),
            reason,
            last_attempt: last.map(|attempt| attempt.reason.to_string()),
            queue: explanation.map(|it| ExplanationView::of(state, it, job.priority)),
        })
    }
}

fn queued(reason: Option<&Reason>) -> (&'static str, String) {
    match reason {
        Some(reason) => (reason.code(), reason.to_string()),
        None => ("ready", "a node has room for it, and no limit is reached".to_owned()),
    }
}

fn code_of(hold: Hold) -> &'static str {
    match hold {
        Hold::Paused => "paused",
        Hold::Approval => "approval",
        Hold::Review => "review",
        Hold::WaitTimer => "wait_timer",
        Hold::Backoff => "backoff",
        Hold::Parallel => "max_parallel",
        Hold::RunGroup | Hold::JobGroup => "concurrency",
    }
}

/// `said` is the job's `reason`.
fn on_node(state: &ClusterState, id: JobId, job: &Job, said: String) -> (&'static str, String) {
    let node = state.nodes.get(&job.node).map_or("its node", |node| node.name.as_str());
    if state.copying.contains(&id) {
        ("copying", format!("it has ended on {node}, and waits for the copies of its output"))
    } else if job.cancel_requested {
        ("cancelling", format!("it was cancelled, and waits for {node} to stop it"))
    } else if state.preempted.contains(&id) {
        ("preempting", said)
    } else if !said.is_empty() {
        ("paused", said)
    } else if job.state == JobState::Placed {
        ("starting", format!("it waits for {node} to prepare its image and start it"))
    } else {
        ("running", format!("it runs on {node}"))
    }
}

impl PlanView {
    #[must_use]
    pub fn of(state: &ClusterState, explanation: Explanation, priority: i8, refusal: Option<String>) -> Self {
        let (code, reason) = queued(explanation.reason.as_ref());
        Self {
            refusal,
            code: code.to_owned(),
            reason,
            queue: ExplanationView::of(state, explanation, priority),
        }
    }
}

impl ExplanationView {
    fn of(state: &ClusterState, explanation: Explanation, priority: i8) -> Self {
        let rejected = explanation.rejected.into_iter().map(|(code, reason, ids)| RejectionView {
            code: code.to_owned(),
            reason,
            nodes: NodeSample::of(state, &ids),
        });
        Self {
            share: ScopeView::of(state, &explanation.share),
            position: explanation.position,
            due_at: explanation.due.0,
            wait_bound_seconds: state.policy().wait_bound_millis(priority) / 1000,
            fitting: NodeSample::of(state, &explanation.fitting),
            rejected: rejected.collect(),
        }
    }
}

impl NodeSample {
    fn of(state: &ClusterState, ids: &[NodeId]) -> Self {
        let mut names: Vec<_> =
            ids.iter().filter_map(|id| Some(state.nodes.get(id)?.name.as_str())).collect();
        names.sort_unstable();
        Self { count: ids.len(), names: names.into_iter().take(MAX_NAMES).map(str::to_owned).collect() }
    }
}
