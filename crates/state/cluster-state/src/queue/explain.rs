//! Explains why queued jobs are waiting. Runs on any node, not only on the leader.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use domain::{Amount, Job, JobId, JobState, NewJob, NodeId, Pool, RepoId, RunId, Shortage, Timestamp};

use super::{
    Mismatch, NodeProfile, OrderReason, PoolObstacle, PoolOffer, Prospect, ScopeUsage, Turn, WaitReason,
};
use crate::{ClusterState, Unavailability, UnavailableNodes};

/// [`WaitExplainer::refused_jobs`] looks at this many queued jobs, and explains a tenth of them at most.
const MAX_SCANNED_JOBS: usize = 5000;

/// Explains why jobs are waiting. Computes the nodes' free capacity once, and reuses it for all jobs.
pub struct WaitExplainer<'a> {
    state: &'a ClusterState,
    now: Timestamp,
    absences: UnavailableNodes,
    nodes: OnceLock<Vec<NodeCapacity>>,
    /// Each pool's next worker, and why it may not come.
    pools: OnceLock<Vec<(PoolOffer, Option<PoolObstacle>)>>,
    expedited: OnceLock<BTreeMap<JobId, Turn>>,
}

struct NodeCapacity {
    id: NodeId,
    host: NodeProfile,
    free: Amount,
    absence: Option<Unavailability>,
    /// The job that has reserved this node, and the resources that remain free after that reservation.
    reserved: Option<(JobId, Amount)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explanation {
    /// None if nothing keeps the job from starting.
    pub reason: Option<WaitReason>,
    pub share: ScopeUsage,
    /// The job's position among the queued jobs of its fair share, from 1.
    pub position: u64,
    /// See [`Turn::due`].
    pub due: Timestamp,
    /// How long after it was queued the job begins to count as waiting.
    pub delay_millis: u64,
    pub order: Vec<OrderReason>,
    /// The nodes that have room for the job now.
    pub fitting: Vec<NodeId>,
    /// The nodes that cannot take the job, grouped by [`Mismatch`] as (code, message, nodes). The group that
    /// is closest to taking the job comes first.
    pub rejected: Vec<(&'static str, String, Vec<NodeId>)>,
}

/// Jobs that wait because the machines of a pool are not what its settings promise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedJobs {
    pub count: usize,
    pub first: JobId,
    /// Why the pool's last machine could not take the first job.
    pub why: String,
}

impl NodeCapacity {
    /// `yields_to` says whether the job must respect another job's reservation.
    fn mismatch<'a>(
        &'a self,
        job: &'a Job,
        wanted: &'a Amount,
        yields_to: impl Fn(JobId) -> bool,
    ) -> Option<Mismatch<'a>> {
        let is_reserved =
            self.reserved.as_ref().is_some_and(|(by, left)| yields_to(*by) && !left.covers(wanted));
        (self.host.mismatch(job, wanted))
            .or_else(|| self.free.shortage(wanted).map(Mismatch::Full))
            .or(is_reserved.then_some(Mismatch::Reserved))
            .or(self.absence.map(Mismatch::Unavailable))
    }
}

fn obstacle_of(pool: &Pool) -> Option<PoolObstacle> {
    if pool.settings.max == 0 {
        return Some(PoolObstacle::NoMachines);
    }
    pool.is_failing().then_some(PoolObstacle::Failing)
}

impl<'a> WaitExplainer<'a> {
    /// Creates an explainer without lease information, so every node that is not lost counts as available.
    #[must_use]
    pub fn new(state: &'a ClusterState, now: Timestamp) -> Self {
        Self::with_absences(state, now, UnavailableNodes::new())
    }

    #[must_use]
    pub fn with_absences(state: &'a ClusterState, now: Timestamp, absences: UnavailableNodes) -> Self {
        Self {
            state,
            now: now.max(state.now),
            absences,
            nodes: OnceLock::new(),
            pools: OnceLock::new(),
            expedited: OnceLock::new(),
        }
    }

    /// Returns why a job is waiting. Returns None if the job is not queued or could start. Cost: O(nodes).
    #[must_use]
    pub fn why(&self, id: JobId, job: &Job) -> Option<WaitReason> {
        if job.state == JobState::Queued { self.reason(id, job, self.state.repo_of(id.run)) } else { None }
    }

    /// Explains a job's wait in detail. Returns None if the job is not queued. Cost: O(nodes + jobs that are
    /// due earlier).
    #[must_use]
    pub fn explain(&self, id: JobId) -> Option<Explanation> {
        Some(self.explanation(self.state.turn_of(id)?, self.state.jobs.get(&id)?, self.state.repo_of(id.run)))
    }

    /// Explains what would happen to a job if it were queued now. `repo` is None for an ad hoc job.
    #[must_use]
    pub fn explain_new(&self, repo: Option<RepoId>, job: &NewJob) -> Explanation {
        let due = self.now.plus_millis(self.state.policy().wait_bound_millis(job.priority));
        let turn = Turn { due, is_new: true, job: JobId { run: RunId(u128::MAX), index: u16::MAX } };
        self.explanation(turn, &self.state.new_job_record(job, repo), repo)
    }

    /// Returns, by pool, the queued jobs that only its settings suit: neither its machines nor any other node.
    #[must_use]
    pub fn refused_jobs(&self) -> BTreeMap<String, RefusedJobs> {
        let mut by_pool = BTreeMap::<_, RefusedJobs>::new();
        if self.state.pools.iter().all(|(_, pool)| pool.samples.is_empty()) {
            return by_pool;
        }
        let is_refuted = |job: &Job| {
            let wanted = Amount::required_by(job);
            self.offers()
                .iter()
                .any(|(offer, _)| matches!(offer.prospect(job, &wanted), Prospect::Refuted { .. }))
        };
        let queued = self.state.queue.iter().take(MAX_SCANNED_JOBS);
        let jobs = queued.filter_map(|(key, ())| Some((key.job, self.state.jobs.get(&key.job)?)));
        for (id, job) in jobs.filter(|(_, job)| is_refuted(job)).take(MAX_SCANNED_JOBS / 10) {
            if let Some(WaitReason::NoWorker { pool, obstacle: Some(PoolObstacle::OtherMachines(why)) }) =
                self.why(id, job)
            {
                by_pool.entry(pool).or_insert(RefusedJobs { count: 0, first: id, why }).count += 1;
            }
        }
        by_pool
    }

    fn explanation(&self, turn: Turn, job: &Job, repo: Option<RepoId>) -> Explanation {
        let state = self.state;
        let wanted = Amount::required_by(job);
        let mut nodes = BTreeMap::<_, Vec<_>>::new();
        for room in self.capacities() {
            nodes
                .entry(room.mismatch(job, &wanted, |other| self.yields_to(turn.job, other)))
                .or_default()
                .push(room.id);
        }
        let share = state.share_of(repo);
        let is_ahead = |other: &Turn| {
            other.job != turn.job && (self.expedited().contains_key(&other.job) || *other < turn)
        };
        let earlier = state.turns_with_expedited_first().take_while(is_ahead);
        let ahead = earlier.filter(|other| state.tenant(state.repo_of(other.job.run)).share == share).count();
        Explanation {
            reason: self.reason(turn.job, job, repo),
            share: state.scope_usage(share, self.now),
            position: ahead as u64 + 1,
            due: turn.due,
            delay_millis: if turn.is_new { job.ranks_from.millis_since(job.queued_at) } else { 0 },
            order: state.order_reasons(turn.job, job),
            fitting: nodes.remove(&None).unwrap_or_default(),
            rejected: nodes
                .into_iter()
                .rev()
                .filter_map(|(why, ids)| Some((why?.code(), why?.to_string(), ids)))
                .collect(),
        }
    }

    fn reason(&self, id: JobId, job: &Job, repo: Option<RepoId>) -> Option<WaitReason> {
        let wanted = Amount::required_by(job);
        // Peers without slots count as full, which would hide what the pools do.
        let counts = |room: &&NodeCapacity| room.host.total.slots > 0 || self.state.pools.is_empty();
        let yields_to = |other| self.yields_to(id, other);
        let closest = (self.capacities().iter().filter(counts)).try_fold(Mismatch::Lost, |closest, room| {
            Some(closest.max(room.mismatch(job, &wanted, yields_to)?))
        });
        let Some(closest) = closest else { return self.limit(id, job, repo) };
        let limit_or_reservation = || {
            let node = self.state.reservations.get(&id).and_then(|node| self.state.nodes.get(node));
            self.limit(id, job, repo).or(node.map(|node| WaitReason::Reserved { node: node.name.clone() }))
        };
        if closest <= Mismatch::Draining
            && let Some(reason) = self.awaited_pool(job, &wanted)
        {
            return self.limit(id, job, repo).or(Some(reason));
        }
        let of_pools = self.offers().iter().filter_map(|(offer, _)| offer.promised.mismatch(job, &wanted));
        let closest = of_pools.fold(closest, Ord::max);
        Some(match closest {
            Mismatch::Lost => WaitReason::NoNode,
            Mismatch::CommonLabels => WaitReason::CommonLabels,
            Mismatch::ReusedMachine => WaitReason::ReusedMachines,
            Mismatch::NetworkGuard => WaitReason::NoNetworkGuard,
            Mismatch::Release(needed) => WaitReason::OlderWorkers { needed },
            Mismatch::Label(_)
                if self.state.expires_without_labels(repo)
                    && self.state.no_member_has_labels(&job.labels) =>
            {
                WaitReason::MissingLabels {
                    wanted: job.labels.clone(),
                    advice: self.state.label_advice(job, repo),
                }
            }
            Mismatch::Label(_) => WaitReason::NoLabels { wanted: job.labels.clone() },
            Mismatch::Expression(expression) => WaitReason::NoMatch { expression: expression.to_string() },
            Mismatch::Taint(taint) => WaitReason::Tainted { taint: taint.to_owned() },
            Mismatch::Pool(pool) => WaitReason::ClosedPool { pool: pool.to_owned() },
            Mismatch::TooSmall(Shortage::Cpu | Shortage::Memory) => {
                WaitReason::TooLarge { wanted: job.resources }
            }
            Mismatch::TooSmall(other) => WaitReason::Lacking { what: other.to_string() },
            Mismatch::Draining => WaitReason::Draining,
            Mismatch::Full(_) | Mismatch::Reserved => limit_or_reservation().unwrap_or(WaitReason::Full),
            Mismatch::Unavailable(_) => limit_or_reservation().unwrap_or(WaitReason::Unavailable),
        })
    }

    fn limit(&self, id: JobId, job: &Job, repo: Option<RepoId>) -> Option<WaitReason> {
        let state = self.state;
        let tenant = state.tenant(repo);
        let limit =
            state.reached_limit_beside(|other| self.yields_to(id, other), &tenant, &job.labels, self.now)?;
        Some(WaitReason::Limit { scope: state.describe_scope(&limit.scope), limit })
    }

    /// Returns whether a job must respect the reservation of another. An expedited job respects only earlier ones of
    /// its kind.
    fn yields_to(&self, id: JobId, other: JobId) -> bool {
        match self.expedited().get(&id) {
            Some(own) => self.expedited().get(&other).is_some_and(|turn| turn < own),
            None => other != id,
        }
    }

    pub(super) fn expedited(&self) -> &BTreeMap<JobId, Turn> {
        self.expedited
            .get_or_init(|| self.state.expedited_turns().into_iter().map(|turn| (turn.job, turn)).collect())
    }

    /// Returns the pool that is closest to giving the job a worker, unless none could.
    fn awaited_pool(&self, job: &Job, wanted: &Amount) -> Option<WaitReason> {
        let suitable = self.offers().iter().filter_map(|(offer, obstacle)| {
            let obstacle = match offer.prospect(job, wanted) {
                Prospect::Expected | Prospect::Unverified => obstacle.clone(),
                Prospect::Refuted { why, .. } => {
                    obstacle.clone().max(Some(PoolObstacle::OtherMachines(why.to_string())))
                }
                Prospect::Unsuited(_) => return None,
            };
            Some((obstacle, offer.pool()))
        });
        suitable.min().map(|(obstacle, pool)| WaitReason::NoWorker { pool: pool.clone(), obstacle })
    }

    fn offers(&self) -> &[(PoolOffer, Option<PoolObstacle>)] {
        self.pools.get_or_init(|| {
            let pools = self.state.pools.iter();
            pools.map(|(_, pool)| (PoolOffer::from_state(self.state, pool), obstacle_of(pool))).collect()
        })
    }

    fn capacities(&self) -> &[NodeCapacity] {
        let state = self.state;
        self.nodes.get_or_init(|| {
            let reserved: BTreeMap<_, _> = state.reservations.iter().map(|(job, node)| (node, job)).collect();
            let rooms = state.nodes.iter().map(|(id, node)| {
                let host = NodeProfile::from_state(state, *id, node);
                let free = host.total.minus(state.tally.used(*id));
                let left =
                    |job: &&JobId| Some((**job, free.minus(&Amount::required_by(state.jobs.get(job)?))));
                let absence = self.absences.get(id).copied();
                NodeCapacity { id: *id, reserved: reserved.get(id).and_then(left), host, free, absence }
            });
            rooms.collect()
        })
    }
}
