//! A cluster with one repository and its forge, the model that watches both, and the course of a history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::{ClusterState, RunGroup};
use domain::{Blob, DeliveryId, JobId, LogIndex, NodeId, RepoId, RunId, TokenId};
use forge_sync::Connector;
use rand::prelude::*;
use state_machine::Command;

use crate::cluster::{Applied, Cluster, digest_of, is_accepted};
use crate::model::{Colour, CommitId, Fault, Model, Stage, User};

pub const REPO: RepoId = RepoId(1);
/// The second node is in a pool whose level changes.
pub const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];

const ROUNDS: usize = 3;
const MOVES_PER_ROUND: usize = 70;

pub struct World {
    pub cluster: Arc<Cluster>,
    pub connector: Connector,
    /// The players read it to find their next move, as nodes and people do.
    pub state: Arc<ClusterState>,
    pub model: Model,
    /// The names of the commands that were not refused.
    pub accepted: BTreeSet<&'static str>,
    /// What the forge shows, by commit and name.
    pub statuses: BTreeMap<CommitId, BTreeMap<String, Colour>>,
    /// The moves whose webhooks are on their way.
    pub webhooks: Vec<usize>,
    pub archive: BTreeMap<LogIndex, RunGroup>,
    pub tokens: BTreeMap<User, TokenId>,
    pub dispatchers: BTreeMap<DeliveryId, User>,
    /// The jobs that have used up their one retry.
    pub retried: BTreeSet<JobId>,
    /// The runs that have come as far as their deployment.
    pub deploying: BTreeSet<RunId>,
    /// While this is set, only the filtered workflow can fail.
    pub is_calm: bool,
    seed: u64,
    random: StdRng,
}

impl World {
    fn new(seed: u64) -> Self {
        let cluster = Arc::new(Cluster::default());
        Self {
            connector: Connector::new(
                Arc::clone(&cluster) as _,
                Default::default(),
                None,
                Default::default(),
            ),
            cluster,
            state: Arc::default(),
            model: Model::default(),
            accepted: BTreeSet::new(),
            statuses: BTreeMap::new(),
            webhooks: Vec::new(),
            archive: BTreeMap::new(),
            tokens: BTreeMap::new(),
            dispatchers: BTreeMap::new(),
            retried: BTreeSet::new(),
            deploying: BTreeSet::new(),
            is_calm: false,
            seed,
            random: StdRng::seed_from_u64(seed),
        }
    }

    pub fn play(seed: u64) -> Self {
        let mut world = Self::new(seed);
        world.set_up();
        for _ in 0..ROUNDS {
            (0..MOVES_PER_ROUND).for_each(|_| world.make_move());
            world.calm_down();
        }
        if world.one_in(4) {
            (0..MOVES_PER_ROUND / 4).for_each(|_| world.make_move());
            world.remove_repo();
        }
        world
    }

    fn make_move(&mut self) {
        match self.draw(100) {
            0..7 => self.push(),
            7..12 => self.send_event(),
            12..24 => _ = self.expand_next() || self.advance_job(),
            24..48 => _ = self.advance_job(),
            48..55 => self.finish_newest_runs(),
            55..60 => self.repeat_run(),
            60..65 => self.deliver_late_webhook(),
            65..69 => self.poll(),
            69..78 => self.remove_or_restore_runs(),
            78..87 => self.change_settings(),
            87..91 => self.change_machines(),
            91..93 => self.pass_time(),
            _ => self.tend_files(),
        }
        if !self.one_in(4) {
            self.empty_outbox();
        }
    }

    /// Lets all open work end, and checks what must hold at last.
    fn calm_down(&mut self) {
        self.note("all calms down");
        self.is_calm = true;
        if self.model.settings.is_off {
            self.enable_repo();
        }
        // A list cannot correct a move that still waits for its expansion, but the next list can.
        for _ in 0..2 {
            self.poll();
            while self.expand_next() || self.advance_job() {}
        }
        self.model.changed.extend(self.statuses.keys());
        self.empty_outbox();
        self.model.check_heads();
        self.model.check_followers();
        for (commit, shown) in &self.statuses {
            self.model.check_final_statuses(*commit, shown);
        }
        self.is_calm = false;
    }

    pub fn note(&mut self, line: impl Into<String>) {
        assert!(self.model.history.len() < 10_000, "the history does not end");
        self.model.history.push(line.into());
    }

    pub fn note_run(&mut self, action: &str, run: RunId) {
        self.note(format!("{action} {}", self.model.describe(run)));
    }

    pub fn print_history(&self) {
        println!("The history of seed {}:\n{}", self.seed, self.model.history.join("\n"));
    }

    pub fn draw(&mut self, below: usize) -> usize {
        self.random.random_range(0..below)
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.draw(count) == 0
    }

    pub fn has_bad_luck(&mut self, one_in: usize) -> bool {
        !self.is_calm && self.one_in(one_in)
    }

    pub fn pick<T>(&mut self, all: impl IntoIterator<Item = T>) -> Option<T> {
        Vec::from_iter(all).into_iter().choose(&mut self.random)
    }

    pub fn developer(&mut self) -> User {
        self.pick([User::Robot, User::Ada, User::Bob]).unwrap()
    }

    pub fn new_id(&self) -> u128 {
        self.cluster.0.lock().new_id()
    }

    pub fn new_blob(&self) -> Blob {
        Blob { digest: digest_of(self.new_id()), size: 1 }
    }

    pub fn last_index(&self) -> LogIndex {
        self.cluster.0.lock().index
    }

    pub fn must(&mut self, command: impl Into<Command>) {
        assert!(self.apply(None, command), "{}", self.model.history.last().unwrap());
    }

    /// Returns whether the command was accepted.
    pub fn apply(&mut self, by: Option<User>, command: impl Into<Command>) -> bool {
        let reply = self.cluster.0.lock().apply(by.map(|user| self.tokens[&user]), command.into());
        self.catch_up();
        is_accepted(&reply)
    }

    /// Takes in what the log has applied.
    pub fn catch_up(&mut self) {
        let mut log = self.cluster.0.lock();
        self.state = Arc::clone(&log.state);
        for Applied { name, reply, invariants } in log.news.drain(..) {
            self.accepted.extend(is_accepted(&reply).then_some(name));
            let line = self.model.history.last_mut().unwrap();
            if !is_accepted(&reply) {
                *line = format!("{line} [{name}: {reply:?}]");
            } else if !name.ends_with("Sent") {
                *line = format!("{line} [{name}]");
            }
            if let Err(violation) = invariants {
                self.model.report(Fault::BrokenInvariant, violation.to_string());
            }
        }
        if self.model.settings.needs_approval {
            let deploys = |id: &JobId| self.state.jobs.get(id).is_some_and(|job| job.environment.is_some());
            let open = self.state.reviews.iter().filter(|(job, review)| review.is_open() && deploys(job));
            self.model.trust.asked.extend(
                open.map(|(job, _)| *job).filter(|job| !self.state.possible_repeats.contains(&job.run)),
            );
        }
        for (id, run) in self.model.runs.iter_mut().filter(|(_, run)| run.stage == Stage::Open) {
            let deployment = JobId { run: *id, index: 2 };
            run.has_reached_gate |=
                self.state.jobs.get(&deployment).is_some_and(|job| job.environment.is_some())
                    && self.state.reviews.get(&deployment).is_some_and(domain::Review::is_open);
        }
        let open = self.model.runs.iter().filter(|(_, run)| run.stage == Stage::Open).map(|(id, _)| *id);
        for id in
            Vec::from_iter(open.filter(|id| self.state.runs.get(id).is_none_or(|run| run.open_jobs == 0)))
        {
            self.model.end_run(id);
        }
        self.model
            .trust
            .mounts
            .retain(|id, _| self.state.attempts.get(id).is_some_and(|one| one.outcome.is_none()));
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_history();
        }
    }
}
