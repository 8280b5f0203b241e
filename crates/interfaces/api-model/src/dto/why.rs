//! What a job waits for, or would wait for, as the API shows it.

use cluster_state::{ClusterState, Explanation, HoldReason, OrderReason, WaitExplainer, WaitReason};
use domain::{Job, JobId, JobState, NodeId, Urgency};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::{REJECTIONS, WAITS};
use super::{JobView, ScopeView};

/// Maximum number of node names in a `NodeSample`.
const MAX_NAMES: usize = 10;

/// What a job waits for.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct WhyView {
    /// The job.
    pub job: JobView,
    /// Machine-readable reason.
    #[schemars(extend("enum" = WAITS))]
    pub code: String,
    /// Human-readable reason.
    pub reason: String,
    /// Why the last attempt ended; null unless the job is waiting for a retry.
    pub last_attempt: Option<String>,
    /// The job's position in the queue and the nodes that can take it; null unless the job is queued.
    pub queue: Option<ExplanationView>,
}

/// What would happen to a job if it were submitted now.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PlanView {
    /// Why the job would not be accepted; null if it would be.
    pub refusal: Option<String>,
    /// Machine-readable code for what the job would wait for; `ready` if it could start at once.
    #[schemars(extend("enum" = WAITS))]
    pub code: String,
    /// Human-readable description of what the job would wait for.
    pub reason: String,
    /// The position that the job would get in the queue, and the nodes that could take it.
    pub queue: ExplanationView,
}

/// A queued job's place in its share, and the nodes that can and cannot take it.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ExplanationView {
    /// The fair share that the job belongs to.
    pub share: ScopeView,
    /// Place among the queued jobs of its share, from 1.
    pub position: u64,
    /// What decides the position beyond age and priority.
    pub order: Vec<OrderView>,
    /// Due time. Jobs submitted after this time cannot overtake this job in its share. It is not a start
    /// time.
    pub due_at: u64,
    /// Seconds from the time the job was queued until `due_at`. For a job that was tried before, they count
    /// from the creation of its run.
    pub wait_bound_seconds: u64,
    /// The nodes that have room for the job now.
    pub fitting: NodeSample,
    /// The nodes that cannot take the job, grouped by reason. The nodes closest to taking it come first.
    pub rejected: Vec<RejectionView>,
}

/// A reason for a queued job's position.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct OrderView {
    /// Machine-readable reason: `prioritized`, `priority`, `awaited`, `routine`, `fork`, `scheduled`, `replaced`,
    /// `abandoned`, `background`, `takes_turns`, `keeps_order`, `failed_before`, `approved`, `rollback` or
    /// `earlier_deployment`. Later releases may add others.
    pub code: String,
    /// Human-readable reason.
    pub reason: String,
}

impl OrderView {
    pub(super) fn from_reason(reason: OrderReason) -> Self {
        Self { code: reason.code().to_owned(), reason: reason.message().to_owned() }
    }

    /// Returns the code as people read it.
    #[must_use]
    pub fn name(&self) -> String {
        self.code.replace('_', " ")
    }

    /// Appends the codes to a job's reason, for a row of a table. Leaves out the usual one.
    #[must_use]
    pub fn annotate(reason: &str, order: &[Self]) -> String {
        let usual = OrderReason::Urgency(Urgency::Awaited).code();
        let codes = Vec::from_iter(order.iter().filter(|one| one.code != usual).map(Self::name));
        if codes.is_empty() { reason.to_owned() } else { format!("{reason} (order: {})", codes.join(", ")) }
    }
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
    /// Machine-readable reason.
    #[schemars(extend("enum" = REJECTIONS))]
    pub code: String,
    /// Human-readable reason.
    pub reason: String,
    /// The nodes.
    pub nodes: NodeSample,
}

impl WhyView {
    /// Returns `None` if the job does not exist. Cost: O(nodes + jobs that are due earlier).
    #[must_use]
    pub fn from_state(state: &ClusterState, waits: &WaitExplainer<'_>, id: JobId) -> Option<Self> {
        let job = state.jobs.get(&id)?;
        let view = JobView::from_state(state, waits, id, job);
        let explanation = waits.explain(id);
        let job_reason = view.reason.clone().unwrap_or_default();
        let (code, reason) = match job.state {
            JobState::Queued if state.is_drill() => (WaitReason::NoNode.code(), job_reason),
            JobState::Queued => queued_reason(explanation.as_ref().and_then(|it| it.reason.as_ref())),
            JobState::Waiting(_) => ("needs", job_reason),
            JobState::Deciding => ("deciding", job_reason),
            JobState::Open => ("members", job_reason),
            JobState::Held => state
                .hold_reason(id)
                .map_or_else(|| queued_reason(None), |hold| (hold_code(hold), job_reason)),
            JobState::Placed | JobState::Running => running_reason(state, id, job, job_reason),
            JobState::Finished(_) if job_reason.is_empty() => ("finished", "it has finished".to_owned()),
            JobState::Finished(_) => ("finished", job_reason),
        };
        let waits_again = matches!(job.state, JobState::Queued | JobState::Held);
        let last = state.attempts.get(&job.attempt_id(id)).filter(|_| waits_again);
        Some(Self {
            job: view,
            code: code.to_owned(),
            reason,
            last_attempt: last.map(|attempt| attempt.reason.to_string()),
            queue: explanation.map(|it| ExplanationView::from_state(state, it, job.priority)),
        })
    }
}

fn queued_reason(reason: Option<&WaitReason>) -> (&'static str, String) {
    match reason {
        Some(reason) => (reason.code(), reason.to_string()),
        None => ("ready", "a node has room for it, and no limit is reached".to_owned()),
    }
}

fn hold_code(hold: HoldReason) -> &'static str {
    match hold {
        HoldReason::Paused => "paused",
        HoldReason::Approval => "approval",
        HoldReason::Review => "review",
        HoldReason::WaitTimer => "wait_timer",
        HoldReason::WarmUp => "needs",
        HoldReason::Backoff => "backoff",
        HoldReason::Parallel => "max_parallel",
        HoldReason::RunGroup | HoldReason::JobGroup => "concurrency",
    }
}

/// Returns the wait code and explanation for a placed or running job.
fn running_reason(state: &ClusterState, id: JobId, job: &Job, job_reason: String) -> (&'static str, String) {
    let node = state.nodes.get(&job.node).map_or("its node", |node| node.name.as_str());
    if state.copying.contains(&id) {
        ("copying", format!("it has ended on {node}, and waits for the copies of its output"))
    } else if job.cancel_requested {
        let cleanup = "steps that clean up may take five minutes, unless you cancel with --force";
        ("cancelling", format!("it was cancelled, and is stopping on {node}; {cleanup}"))
    } else if state.preempted.contains(&id) {
        ("preempting", job_reason)
    } else if !job_reason.is_empty() {
        ("paused", job_reason)
    } else if job.state == JobState::Placed {
        (
            "starting",
            format!(
                "it waits for {node} to prepare its image or machine and its actions, and start it{}",
                first_build(state, job.node)
            ),
        )
    } else {
        ("running", format!("it runs on {node}"))
    }
}

/// Describes the build of a runner image that jobs on this node have to wait for. Empty if there is none.
fn first_build(state: &ClusterState, node: NodeId) -> String {
    let arch = state.traits.get(&node).and_then(|traits| traits.attributes.get("arch"));
    let pool = state.image_pool_of(node);
    let mut lacking = state.runner_images.iter().filter(|(key, image)| {
        image.built.is_none()
            && arch.is_some_and(|arch| *arch == *key.arch)
            && (key.pool.is_none() || key.pool == pool)
    });
    let described = lacking.find_map(|(key, image)| {
        let build = super::ImageView::from_state(state, key, image, state.now).build?;
        Some(format!("; {} is building the image {key}: {}", build.node, build.step))
    });
    described.unwrap_or_default()
}

impl PlanView {
    #[must_use]
    pub fn from_state(
        state: &ClusterState,
        explanation: Explanation,
        priority: i8,
        refusal: Option<String>,
    ) -> Self {
        let (code, reason) = queued_reason(explanation.reason.as_ref());
        Self {
            refusal,
            code: code.to_owned(),
            reason,
            queue: ExplanationView::from_state(state, explanation, priority),
        }
    }
}

impl ExplanationView {
    fn from_state(state: &ClusterState, explanation: Explanation, priority: i8) -> Self {
        let rejected = explanation.rejected.into_iter().map(|(code, reason, ids)| RejectionView {
            code: code.to_owned(),
            reason,
            nodes: NodeSample::from_state(state, &ids),
        });
        Self {
            share: ScopeView::from_state(state, &explanation.share),
            position: explanation.position,
            order: explanation.order.into_iter().map(OrderView::from_reason).collect(),
            due_at: explanation.due.0,
            wait_bound_seconds: (state.policy().wait_bound_millis(priority) + explanation.delay_millis)
                / 1000,
            fitting: NodeSample::from_state(state, &explanation.fitting),
            rejected: rejected.collect(),
        }
    }
}

impl NodeSample {
    fn from_state(state: &ClusterState, ids: &[NodeId]) -> Self {
        let mut names: Vec<_> =
            ids.iter().filter_map(|id| Some(state.nodes.get(id)?.name.as_str())).collect();
        names.sort_unstable();
        Self { count: ids.len(), names: names.into_iter().take(MAX_NAMES).map(str::to_owned).collect() }
    }
}
