//! Estimates when queued jobs will start, by playing the queue forward with each job's usual time.

use std::collections::{BTreeMap, HashMap};

use domain::{Amount, Job, JobId, NodeId, RepoId, RunId, Scope, Timestamp};

use super::{NodeProfile, WaitExplainer, WaitReason};
use crate::{ClusterState, EarlierJobs, UnavailableNodes};

/// The cost of a forecast grows with the square of this number.
const MAX_QUEUED_JOBS: usize = 300;

struct Task<'a> {
    id: JobId,
    job: &'a Job,
    wanted: Amount,
    share: Scope,
    /// How long the job will hold its node. If that is unknown, the forecast never frees its slot.
    millis: Option<u64>,
    is_expedited: bool,
}

struct ShareLoad {
    jobs: u64,
    weight: u64,
}

struct Forecast<'a> {
    state: &'a ClusterState,
    now: Timestamp,
    earlier: HashMap<(Option<RepoId>, &'a str), EarlierJobs<'a>>,
    shares: BTreeMap<Scope, ShareLoad>,
    nodes: Vec<(NodeId, NodeProfile, Vec<Task<'a>>)>,
    /// When each running job ends, and the index of its node.
    ends: BTreeMap<(Timestamp, JobId), usize>,
}

impl ClusterState {
    /// Returns when the next jobs that wait only for room will probably start. It cannot foresee new jobs or new nodes.
    #[must_use]
    pub fn expected_starts(&self, now: Timestamp, absences: &UnavailableNodes) -> BTreeMap<JobId, Timestamp> {
        let mut forecast = Forecast {
            state: self,
            now,
            earlier: HashMap::new(),
            shares: BTreeMap::new(),
            nodes: Vec::new(),
            ends: BTreeMap::new(),
        };
        let waits = WaitExplainer::with_absences(self, now, absences.clone());
        let mut queued = Vec::new();
        for turn in self.turns_with_expedited_first().take(MAX_QUEUED_JOBS) {
            if let Some(job) = self.jobs.get(&turn.job)
                && matches!(waits.why(turn.job, job), Some(WaitReason::Full | WaitReason::Reserved { .. }))
            {
                let task = forecast.task(turn.job, job, |earlier| earlier.own_millis(&job.key, job.form));
                queued.push(Task { is_expedited: waits.expedited().contains_key(&turn.job), ..task });
            }
        }
        if queued.is_empty() {
            return BTreeMap::new();
        }
        for (index, (node_id, node)) in
            self.nodes.iter().filter(|(id, _)| !absences.contains_key(id)).enumerate()
        {
            forecast.nodes.push((*node_id, NodeProfile::from_state(self, *node_id, node), Vec::new()));
            for (id, job) in self.held_jobs(*node_id) {
                let task = forecast.task(id, job, |earlier| earlier.remaining_millis(id, job, now));
                forecast.start(task, index, now);
            }
        }
        forecast.play(queued)
    }
}

impl<'a> Forecast<'a> {
    fn task(&mut self, id: JobId, job: &'a Job, time: impl Fn(&EarlierJobs<'a>) -> Option<u64>) -> Task<'a> {
        let state = self.state;
        let share = state.share_of(state.repo_of(id.run));
        self.shares.entry(share.clone()).or_insert_with(|| {
            let weight = state.scope_usage(share.clone(), self.now).weight.unwrap_or(1).max(1);
            ShareLoad { jobs: 0, weight: weight.into() }
        });
        let run = state.runs.get(&id.run).filter(|_| !state.paused_runs.contains(&id.run));
        let millis = run.and_then(|run| {
            let search = || EarlierJobs::before(state, RunId(u128::MAX), run.repo, &run.path);
            time(self.earlier.entry((run.repo, &run.path)).or_insert_with(search))
        });
        Task { id, job, wanted: Amount::required_by(job), share, millis, is_expedited: false }
    }

    fn start(&mut self, task: Task<'a>, node: usize, at: Timestamp) {
        self.ends.extend(task.millis.map(|millis| ((at.plus_millis(millis), task.id), node)));
        self.shares.entry(task.share.clone()).and_modify(|load| load.jobs += 1);
        self.nodes[node].2.push(task);
    }

    fn play(mut self, mut queued: Vec<Task<'a>>) -> BTreeMap<JobId, Timestamp> {
        let mut starts = BTreeMap::new();
        while !queued.is_empty()
            && let Some(((at, ended), node)) = self.ends.pop_first()
        {
            for task in self.nodes[node].2.extract_if(.., |task| task.id == ended) {
                self.shares.entry(task.share).and_modify(|load| load.jobs -= 1);
            }
            while let Some(next) = self.next_for(node, &queued) {
                let task = queued.remove(next);
                starts.insert(task.id, at);
                self.start(task, node, at);
            }
        }
        starts
    }

    /// Returns the index of the first expedited job that fits. Failing that, returns the first job that fits, from the
    /// share with the fewest jobs for its weight.
    fn next_for(&self, node: usize, queued: &[Task<'a>]) -> Option<usize> {
        let (node_id, profile, running) = &self.nodes[node];
        let mut free = running.iter().fold(profile.total.clone(), |free, task| free.minus(&task.wanted));
        let suits = |task: &Task<'_>| profile.mismatch(task.job, &task.wanted).is_none();

        for (index, task) in queued.iter().enumerate().filter(|(_, task)| task.is_expedited && suits(task)) {
            if free.covers(&task.wanted) {
                return Some(index);
            }
            // A job without a reservation gets one before a later job can take the room.
            if self.state.reservations.get(&task.id).is_none_or(|reserved| reserved == node_id) {
                free = free.minus(&task.wanted);
            }
        }

        let fits = |task: &Task<'_>| free.covers(&task.wanted) && suits(task);
        let load = |task: &Task<'_>| self.shares.get(&task.share).map(|load| (load.jobs << 32) / load.weight);
        (0..queued.len()).filter(|index| fits(&queued[*index])).min_by_key(|index| load(&queued[*index]))
    }
}
