//! The queue's shares, limits and next jobs as the API shows them.

use std::collections::BTreeMap;

use cluster_state::{ClusterState, ScopeUsage, UnavailableNodes, WaitExplainer};
use domain::{Meter, RunId, Scope, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{JobView, OrderView, QueueLimits};

/// The length of the queue, its usage and limits by scope, and its next jobs.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct QueueView {
    /// Number of jobs that wait for a node.
    pub queued: usize,
    /// Seconds of waiting that raise a job's priority by one point.
    pub aging_seconds: u32,
    /// Maximum number of preemptions within any hour; 0 if preemption is off.
    pub preemptions_per_hour: u32,
    /// Number of jobs that were preempted in the last hour.
    pub recent_preemptions: u32,
    /// Usage and limits of the cluster, and of each group, repository and label that has open jobs or is
    /// named in the policy.
    pub scopes: Vec<ScopeView>,
    /// Total weight of the shares with open jobs that `scopes` leaves out, because the token may not see them.
    pub hidden_weight: u64,
    /// Total usage of the shares that `scopes` leaves out.
    pub hidden_usage: u64,
    /// The queued jobs with the earliest due times. Within a share, jobs start in this order. Among shares,
    /// the share with the lowest usage relative to its weight goes next.
    pub next: Vec<TurnView>,
}

/// Usage and limits of a scope: the set of jobs that one share or limit applies to.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ScopeView {
    /// Kind of scope.
    #[schemars(extend("enum" = ["cluster", "group", "repo", "ad_hoc", "label"]))]
    pub kind: String,
    /// Name of the group, repository or label; null for other kinds and for a removed repository.
    pub name: Option<String>,
    /// The scope in words, such as `repository acme/web`.
    pub title: String,
    /// Weight of the scope's fair share; null if it has no share of its own.
    pub weight: Option<u32>,
    /// Limits of the scope, including those inherited from `defaults`.
    pub limits: QueueLimits,
    /// Number of jobs that are placed or running.
    pub active: u32,
    /// Usage of the active jobs for fair sharing, in thousandths of a CPU. Each job counts as at least one
    /// CPU.
    pub usage: u64,
    /// Number of jobs that are not finished; null for a label.
    pub open: Option<u32>,
    /// Number of placements in the last minute; null unless `starts_per_minute` is set.
    pub recent_starts: Option<u32>,
}

/// A queued job with its place in its share.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TurnView {
    /// The job.
    pub job: JobView,
    /// `title` of the share that the job belongs to.
    pub share: String,
    /// Place among the queued jobs of its share, from 1.
    pub position: u64,
    /// What decides the position beyond age and priority.
    pub order: Vec<OrderView>,
    /// Due time. Jobs submitted after this time cannot overtake this job in its share. It is not a start
    /// time.
    pub due_at: u64,
}

impl QueueView {
    #[must_use]
    pub fn from_state(
        state: &ClusterState,
        now: Timestamp,
        queued: usize,
        is_visible: impl Fn(&Scope) -> bool,
        next: Vec<TurnView>,
    ) -> Self {
        let (scopes, hidden): (Vec<_>, Vec<_>) =
            state.scope_usages(now).into_iter().partition(|usage| is_visible(&usage.scope));
        let hidden: Vec<_> = hidden.iter().map(|usage| ScopeView::from_state(state, usage)).collect();
        Self {
            hidden_weight: hidden.iter().filter_map(ScopeView::claimed_weight).sum(),
            hidden_usage: hidden.iter().filter_map(ScopeView::share_usage).sum(),
            queued,
            aging_seconds: state.policy().aging_seconds,
            preemptions_per_hour: state.policy().preemptions_per_hour,
            recent_preemptions: state.recent_events(&Meter::Preemptions, now),
            scopes: scopes.iter().map(|usage| ScopeView::from_state(state, usage)).collect(),
            next,
        }
    }
}

impl TurnView {
    /// Returns the first `limit` visible queued jobs by due time. Hidden jobs count for the positions. Cost:
    /// O(`limit` × nodes + queued jobs that are hidden or were tried before).
    #[must_use]
    pub fn next_due(
        state: &ClusterState,
        now: Timestamp,
        absences: UnavailableNodes,
        is_visible: impl Fn(RunId) -> bool,
        limit: usize,
    ) -> Vec<Self> {
        let waits = WaitExplainer::with_absences(state, now, absences);
        let mut positions = BTreeMap::new();
        let turns = state.turns_with_expedited_first().filter_map(|turn| {
            let share = state.share_of(state.repo_of(turn.job.run));
            let position = *positions.entry(share.clone()).and_modify(|last| *last += 1).or_insert(1);
            let job = state.jobs.get(&turn.job).filter(|_| is_visible(turn.job.run))?;
            Some(Self {
                job: JobView::from_state(state, &waits, turn.job, job),
                share: state.describe_scope(&share),
                position,
                order: state.order_reasons(turn.job, job).into_iter().map(OrderView::from_reason).collect(),
                due_at: turn.due.0,
            })
        });
        turns.take(limit).collect()
    }
}

impl ScopeView {
    /// Returns the weight of a share that has open jobs. Only such shares compete for nodes.
    pub(super) fn claimed_weight(&self) -> Option<u64> {
        self.weight.filter(|_| self.open > Some(0)).map(u64::from)
    }

    /// Returns `None` for a scope that is not a share, because a share already counts its jobs.
    pub(super) fn share_usage(&self) -> Option<u64> {
        self.weight.map(|_| self.usage)
    }

    pub(super) fn from_state(state: &ClusterState, standing: &ScopeUsage) -> Self {
        let (kind, name) = match &standing.scope {
            Scope::Cluster => ("cluster", None),
            Scope::Group(name) => ("group", Some(name.to_string())),
            Scope::Repo(Some(id)) => ("repo", state.repos.get(id).map(|repo| repo.name.to_string())),
            Scope::Repo(None) => ("ad_hoc", None),
            Scope::Label(name) => ("label", Some(name.to_string())),
        };
        Self {
            kind: kind.to_owned(),
            name,
            title: state.describe_scope(&standing.scope),
            weight: standing.weight,
            limits: QueueLimits::new(standing.limits),
            active: standing.count.active,
            usage: standing.count.size,
            open: (!matches!(standing.scope, Scope::Label(_))).then_some(standing.count.open),
            recent_starts: standing.recent_starts,
        }
    }
}
