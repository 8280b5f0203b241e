//! Plays an agenda through the state machine and the planner, and records what happens.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::ClusterState;
use cluster_state::invariants::{check_state, check_step};
use domain::{
    Capacity, Coverage, DeliveryId, EventKind, ExpansionSummary, Fence, JobId, MoveFinding, NodeId, Outcome,
    Reply, RepoId, Resources, RunId, Timestamp,
};
use planner::Planner;
use state_machine::{
    Apply, AssignExpansion, AttemptReport, Command, Effect, Entry, NodeRegistration, Progress,
};

use super::agenda::{Agenda, JobName, PlannedRun};
use super::cpus::Host;
use super::expansion::{build_event, build_facts, build_run};
use super::trace::{JobTrace, RunTrace, Trace};
use crate::support::{Cluster, NODE, START, accept_for, expanded, node_facts, put_named_repo};

/// Machines have 4 GiB for each CPU, and a node offers three quarters of that.
const MIB_PER_CPU: u32 = 3 * 1024;

/// The defaults under which a day is played.
#[derive(Clone, Copy)]
pub struct Side {
    pub name: &'static str,
    /// Returns the empty cluster in which the day begins.
    pub new_cluster: fn() -> Cluster,
    pub has_fitted_slots: bool,
    pub red: Red,
    pub cancels_replaced: bool,
}

/// When a person learns of a failure. Release 0.4 differs in both this and the order, so the last two variants exist to
/// tell the effects apart.
#[derive(Clone, Copy)]
pub enum Red {
    AsReported,
    AtEndOfRun,
    AtEndOfJob,
}

impl Side {
    /// Shows that the faults are found where they occur.
    pub const OLD: Self = Self {
        name: "0.4",
        new_cluster: crate::replay::cluster_with_arrival_order,
        has_fitted_slots: false,
        red: Red::AsReported,
        cancels_replaced: false,
    };
    pub const SLOTS: Self = Self { name: "only slots", has_fitted_slots: true, ..Self::OLD };
    pub const ORDER: Self =
        Self { name: "only order", new_cluster: Cluster::default, red: Red::AtEndOfRun, ..Self::OLD };
    pub const RED: Self = Self { name: "only red at once", red: Red::AtEndOfJob, ..Self::OLD };
    pub const TODAY: Self = Self { name: "today", new_cluster: Cluster::default, ..Self::SLOTS };
    pub const CANCELLING: Self = Self { name: "today, cancelling", cancels_replaced: true, ..Self::TODAY };
    pub const ALL: [Self; 6] =
        [Self::OLD, Self::SLOTS, Self::ORDER, Self::RED, Self::TODAY, Self::CANCELLING];
}

struct CreatedRun<'a> {
    arrival: usize,
    planned: &'a PlannedRun,
    names: Vec<Option<JobName>>,
}

struct Replay<'a> {
    agenda: &'a Agenda,
    side: Side,
    state: ClusterState,
    index: u64,
    /// The index of the next entry whose invariants are checked.
    next_check: u64,
    /// Counted from [`START`].
    clock: u64,
    planner: Planner,
    hosts: BTreeMap<NodeId, Host>,
    /// Running jobs that were told to stop.
    stopping: BTreeSet<JobId>,
    runs: BTreeMap<RunId, CreatedRun<'a>>,
    early_reds: BTreeMap<RunId, u64>,
    idle_times: Vec<u64>,
    cpu_millis: f64,
}

/// Panics if a command is refused, an invariant breaks, or a run does not end as the agenda says.
pub fn replay(agenda: &Agenda, side: Side) -> Trace<'_> {
    let mut replay = Replay::new(agenda, side);
    replay.add_nodes();
    replay.add_repos();
    let mut next: usize = 0;
    loop {
        while agenda.arrivals.get(next).is_some_and(|arrival| arrival.at == replay.clock) {
            for kind in [EventKind::Schedule, EventKind::Push, EventKind::PullRequest] {
                replay.deliver(next, kind);
            }
            next += 1;
        }
        replay.finish_jobs();
        replay.place_jobs();
        let to_arrival = agenda.arrivals.get(next).map(|arrival| arrival.at - replay.clock);
        let to_changes = replay.hosts.values().filter_map(Host::millis_to_next_change);
        let Some(step) = to_changes.chain(to_arrival).min() else { break };
        replay.advance(step);
    }
    assert_eq!(check_state(&replay.state), Ok(()));
    let trace = replay.into_trace();
    trace.assert_planned_outcomes();
    trace
}

fn repo_id(repo: usize) -> RepoId {
    RepoId(repo as u128 + 1)
}

impl<'a> Replay<'a> {
    fn new(agenda: &'a Agenda, side: Side) -> Self {
        Self {
            agenda,
            side,
            state: (side.new_cluster)().state,
            index: 0,
            next_check: 1,
            clock: 0,
            planner: Planner::default(),
            hosts: BTreeMap::new(),
            stopping: BTreeSet::new(),
            runs: BTreeMap::new(),
            early_reds: BTreeMap::new(),
            idle_times: Vec::new(),
            cpu_millis: 0.0,
        }
    }

    fn now(&self) -> Timestamp {
        Timestamp(START + self.clock)
    }

    fn apply(&mut self, command: impl Into<Command>) {
        let command: Command = command.into();
        let entry = Entry::new(self.now(), command);
        self.index += 1;
        let before = (self.index == self.next_check).then(|| self.state.clone());
        let (reply, effects) = self.state.apply(self.index, &entry);
        let is_accepted = match &reply {
            Reply::Refused(_) | Reply::Delivery { duplicate: true, .. } => false,
            Reply::Placed { refused, .. } => refused.is_empty(),
            _ => true,
        };
        assert!(is_accepted, "{entry:?}: {reply:?}");
        if let Some(before) = before {
            assert_eq!(check_state(&self.state).and(check_step(&before, &self.state)), Ok(()), "{entry:?}");
            // The checks read the whole state, so they run less often as it grows.
            self.next_check += 1 + (self.state.jobs.len() as u64).pow(2) / 2000;
        }
        for effect in effects {
            if let Effect::CancelAttempt { attempt, .. } = effect {
                self.stopping.insert(attempt.job);
            }
        }
    }

    fn add_nodes(&mut self) {
        let cpus = self.agenda.node_cpus();
        let resources = Resources { cpu_millis: 1000 * cpus, memory_mib: MIB_PER_CPU * cpus };
        for node in 1..=u64::from(self.agenda.cpus / cpus) {
            let capacity = if self.side.has_fitted_slots {
                Capacity::of_new_node(resources)
            } else {
                Capacity { resources, slots: 4 }
            };
            self.apply(Command::RegisterNode(NodeRegistration { capacity, ..node_facts(node) }));
            self.hosts.insert(NodeId(node), Host::new(cpus));
        }
    }

    fn add_repos(&mut self) {
        let repos = BTreeSet::from_iter(self.agenda.arrivals.iter().map(|arrival| arrival.repo));
        for repo in repos {
            let mut command = put_named_repo(repo_id(repo), &format!("team/r{repo}"));
            if let Command::PutRepo(put) = &mut command {
                put.cancels_replaced = self.side.cancels_replaced.into();
            }
            self.apply(command);
        }
    }

    /// Creates those runs of an arrival that this kind of event starts.
    fn deliver(&mut self, index: usize, kind: EventKind) {
        let agenda = self.agenda;
        let arrival = &agenda.arrivals[index];
        let mut event = build_event(agenda, index, kind);
        let mut runs = Vec::new();
        for planned in arrival.runs.iter().filter(|run| run.event == kind) {
            let id = RunId(self.runs.len() as u128 + 1);
            let (run, names) = build_run(id, &planned.workflow, &event.git_ref);
            self.runs.insert(id, CreatedRun { arrival: index, planned, names });
            runs.push(run);
        }
        if runs.is_empty() {
            return;
        }
        let repo = repo_id(arrival.repo);
        let delivery = DeliveryId(self.index.into());
        let mut command = accept_for(repo, delivery);
        if let Command::AcceptDelivery(accept) = &mut command {
            accept.event = event.clone();
            // The history of a ref tells webhooks apart by the first bytes.
            accept.digest[..8].copy_from_slice(&self.index.to_be_bytes());
        }
        self.apply(command);
        self.apply(AssignExpansion { delivery, node: NODE });
        *event.verified = Some(Arc::new(build_facts(arrival.source, kind)));
        self.state.estimate_runs(repo, &event, &mut runs);
        let mut command = expanded((delivery, Fence(self.index)), runs, None, None);
        if let Command::ExpandDelivery(expansion) = &mut command {
            expansion.commit = event.commit;
            expansion.git_ref = event.git_ref;
            expansion.verified = event.verified;
            if kind != EventKind::Schedule {
                *expansion.finding = MoveFinding::Filtered;
                *expansion.summary = Some(Arc::new(ExpansionSummary::new(Coverage::Complete)));
            }
        }
        self.apply(command);
    }

    fn report(&mut self, id: JobId, what: Progress) {
        let job = self.state.jobs.get(&id).expect("a known job");
        let report = AttemptReport { attempt: job.attempt_id(id), fence: job.fence, node: job.node, what };
        self.apply(Command::Report(report));
    }

    fn next_ending_job(&mut self) -> Option<(JobId, Outcome)> {
        if let Some(id) = self.stopping.pop_first() {
            return Some((id, Outcome::Cancelled));
        }
        let id = self.hosts.values().find_map(Host::finished_job)?;
        let run = &self.runs[&id.run];
        let fails = self.agenda.arrivals[run.arrival].failure == run.names[usize::from(id.index)];
        Some((id, if fails { Outcome::Failed } else { Outcome::Succeeded }))
    }

    fn finish_jobs(&mut self) {
        while let Some((id, outcome)) = self.next_ending_job() {
            for host in self.hosts.values_mut() {
                host.remove(id);
            }
            self.report(id, Progress::finished(outcome, ""));
            let is_red = match self.side.red {
                Red::AsReported => self.state.failing_runs.contains(&id.run),
                Red::AtEndOfRun => false,
                Red::AtEndOfJob => outcome == Outcome::Failed,
            };
            if is_red {
                self.early_reds.entry(id.run).or_insert(self.clock);
            }
        }
    }

    /// Plans until nothing more can be done.
    fn place_jobs(&mut self) {
        let nodes = BTreeSet::from_iter(self.hosts.keys().copied());
        let now = self.now();
        loop {
            let plan = self.planner.plan(&self.state, &nodes, now);
            if plan.is_empty() {
                return;
            }
            let placements = plan.placements.clone();
            for command in plan.commands() {
                self.apply(command);
            }
            for placement in placements {
                let run = &self.runs[&placement.job.run];
                let name = run.names[usize::from(placement.job.index)].expect("no group is placed");
                let work = run.planned.work[name.stage][name.member];
                let job = self.state.jobs.get(&placement.job).expect("a known job");
                let weight = self.state.cpu_weight_millis(placement.job.run, job);
                self.hosts.get_mut(&placement.node).expect("a known node").start(placement.job, work, weight);
                self.report(placement.job, Progress::Started { at: now });
            }
        }
    }

    fn advance(&mut self, millis: u64) {
        if self.hosts.values().any(Host::is_mostly_idle) {
            self.idle_times.push(self.clock);
        }
        for host in self.hosts.values_mut() {
            self.cpu_millis += host.advance(millis);
        }
        self.clock += millis;
    }

    fn into_trace(self) -> Trace<'a> {
        let mut runs: Vec<Vec<RunTrace<'a>>> = Vec::new();
        runs.resize_with(self.agenda.arrivals.len(), Vec::new);
        let mut jobs = Vec::new();
        for (id, created) in &self.runs {
            let run = self.state.runs.get(id).expect("a known run");
            assert!(run.error.is_none(), "{:?}", run.error);
            let outcome = run.outcome.expect("no run is open once all nodes are idle");
            let ended_at = run.finished_at.0 - START;
            let red_at =
                self.early_reds.get(id).copied().or((outcome == Outcome::Failed).then_some(ended_at));
            runs[created.arrival].push(RunTrace { planned: created.planned, outcome, ended_at, red_at });
            for ((_, job), name) in self.state.jobs_of(*id).zip(&created.names) {
                let Some(name) = name.filter(|_| job.queued_at.0 > 0) else { continue };
                jobs.push(JobTrace {
                    arrival: created.arrival,
                    event: created.planned.event,
                    name,
                    deploys: job.environment.is_some(),
                    queued_at: job.queued_at.0 - START,
                    started_at: job.placed_at.0.checked_sub(START),
                    ended_at: job.finished_at.0 - START,
                    has_failed: job.outcome() == Some(Outcome::Failed),
                });
            }
        }
        Trace { agenda: self.agenda, runs, jobs, idle_times: self.idle_times, cpu_millis: self.cpu_millis }
    }
}
