//! A cluster without faults, under endless streams of jobs. It needs no heartbeats, so days pass quickly.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use domain::{Allowance, JobId, NewJob, NodeId, Outcome, Policy, Release, RepoId, Resources, RunId};
use planner::Planner;
use state_machine::{AttemptReport, Command, NodeRegistration, Progress, PutPolicy, RaiseRelease};

use crate::scheduling::draw::Draw;
use crate::scheduling::log::Log;
use crate::support::put_named_repo;

#[derive(Debug, Clone, Default)]
pub struct Stream {
    /// An index into the weights.
    pub repo: usize,
    /// The size of each job is one of these.
    pub cpus: Vec<u32>,
    /// Each job takes between a third of this time and all of it.
    pub longest: u64,
    pub priority: i8,
    pub label: Option<&'static str>,
    /// The stream keeps at least this many jobs in the queue.
    pub backlog: usize,
}

/// What a stream has got.
#[derive(Debug, Clone, Copy, Default)]
pub struct Served {
    queued: usize,
    /// In use now.
    pub cpus: u64,
    pub cpu_time: u64,
    pub first_start: Option<u64>,
}

pub struct Steady {
    pub log: Log,
    pub streams: Vec<(Stream, Served)>,
    draw: Draw,
    planner: Planner,
    nodes: BTreeSet<NodeId>,
    stream_of: BTreeMap<RunId, usize>,
    ends: BTreeSet<(u64, JobId)>,
}

impl Steady {
    pub fn new(
        mut log: Log,
        draw: Draw,
        nodes: Vec<NodeRegistration>,
        weights: &[u32],
        mut policy: Policy,
    ) -> Self {
        nodes.iter().for_each(|facts| log.must_apply(Command::RegisterNode(facts.clone())));
        log.must_apply(RaiseRelease { to: Release::current() }.into());
        for (id, weight) in (0..).zip(weights) {
            let name = format!("o/r{id}");
            let allowance = Allowance { weight: Some(*weight), ..Allowance::default() };
            log.must_apply(put_named_repo(RepoId(id), &name));
            policy.repos.insert(name.parse().expect("a good name"), allowance);
        }
        log.must_apply(PutPolicy { policy: Arc::new(policy) }.into());
        let (streams, planner, stream_of, ends) = Default::default();
        Self {
            log,
            streams,
            draw,
            planner,
            nodes: nodes.iter().map(|facts| facts.node).collect(),
            stream_of,
            ends,
        }
    }

    /// Returns the stream's index.
    pub fn add(&mut self, stream: Stream) -> usize {
        self.streams.push((stream, Served::default()));
        self.streams.len() - 1
    }

    pub fn submit(&mut self, index: usize, jobs: usize) {
        let (stream, served) = &mut self.streams[index];
        let job = |_| NewJob {
            resources: Resources { cpu_millis: 1000 * self.draw.pick(&stream.cpus), memory_mib: 64 },
            priority: stream.priority,
            labels: stream.label.into_iter().collect(),
            ..NewJob::named("job")
        };
        let run = self.log.push(RepoId(stream.repo as u128), (0..jobs).map(job).collect());
        self.stream_of.insert(run.expect("no node is lost"), index);
        served.queued += jobs;
    }

    pub fn run_for(&mut self, time: u64) {
        let until = self.log.clock + time;
        while self.log.clock < until {
            self.place();
            let next = self.ends.first().map_or(until, |(at, _)| until.min(*at));
            for (_, served) in &mut self.streams {
                served.cpu_time += served.cpus * (next - self.log.clock);
            }
            self.log.clock = next;
            while let Some((_, id)) = self.ends.first().copied().filter(|(at, _)| *at == next) {
                self.ends.pop_first();
                self.finish(id);
            }
        }
        self.place();
    }

    /// Plans until nothing more can be done.
    fn place(&mut self) {
        loop {
            for index in 0..self.streams.len() {
                let (stream, served) = &self.streams[index];
                if served.queued < stream.backlog {
                    self.submit(index, stream.backlog);
                }
            }
            let plan = self.log.plan(&mut self.planner, &self.nodes);
            if plan.is_empty() {
                return;
            }
            for id in plan.placements.iter().map(|placement| placement.job) {
                let cpus = self.cpus_of(id);
                let now = self.log.clock;
                let (stream, served) = &mut self.streams[self.stream_of[&id.run]];
                served.queued -= 1;
                served.cpus += cpus;
                served.first_start.get_or_insert(now);
                self.ends.insert((now + self.draw.within(stream.longest / 3..=stream.longest), id));
            }
            self.log.commit(plan, self.log.index);
        }
    }

    fn cpus_of(&self, id: JobId) -> u64 {
        u64::from(self.log.state.jobs.get(&id).expect("a known job").resources.cpu_millis) / 1000
    }

    fn finish(&mut self, id: JobId) {
        self.streams[self.stream_of[&id.run]].1.cpus -= self.cpus_of(id);
        let job = self.log.state.jobs.get(&id).expect("a known job");
        let what = Progress::finished(Outcome::Succeeded, "");
        let report = AttemptReport { attempt: job.attempt_id(id), fence: job.fence, node: job.node, what };
        self.log.must_apply(Command::Report(report));
        // This ignores a run that has not finished.
        self.log.must_apply(Command::from(state_machine::ForgetRuns { runs: vec![id.run] }));
    }
}
