//! What users, operators and broken machines do to the cluster.

use domain::{
    CacheEntry, ListChange, ListTarget, ListedJobs, MoveFinding, NewJob, NewRun, NodeId, RepoId, RunId,
    StoredMode, Urgency,
};
use state_machine::{AnnounceContents, ChangeNetworkList, Command, PrioritizeRun, PutPolicy};

use super::{LEASE, Workload, World};
use crate::run_order::{delivery, pull, push, schedule};
use crate::scheduling::draw::REPOS;
use crate::scheduling::seen::Fact;
use crate::scheduling::{HOUR, SECOND};
use crate::support::{MAIN, put_named_repo, run, submit};

impl World {
    fn new_job(&mut self, index: u16) -> NewJob {
        let example = self.draw.within(0..=self.examples.len() as u64 - 1) as usize;
        NewJob {
            priority: self.draw.pick(&[-100, 0, 0, 50, 90, 100, 100]),
            needs: index.checked_sub(1).filter(|_| self.draw.one_in(10)).into_iter().collect(),
            ..self.examples[example].clone()
        }
    }

    pub(super) fn submit(&mut self) {
        if self.draw.one_in(6) {
            let job = self.new_job(0);
            self.log.apply(submit(run(self.log.index.into(), vec![job])));
            return;
        }
        if self.workload == Workload::Events {
            return self.send_event();
        }
        let repo = self.draw.pick(&self.repos);
        let count = (self.draw.within(1..=5) * self.scale) as usize;
        let most = domain::limits::jobs_per_run(self.log.state.release);
        for first in (0..count).step_by(most) {
            let jobs = (0..most.min(count - first) as u16).map(|index| self.new_job(index)).collect();
            self.log.push(repo, jobs);
        }
    }

    /// Adds a run with a delay. Now and then it takes turns, or is moved forward.
    fn send_event(&mut self) {
        if self.log.state.nodes.iter().all(|(_, node)| node.lost) {
            return;
        }
        let repo = self.draw.pick(&self.repos);
        let id = u128::from(self.log.index);
        let commit = format!("c{id}");
        let event = match self.draw.within(0..=4) {
            0 => schedule(),
            1..=2 => pull(1, &commit),
            _ => push(MAIN, self.log.state.head_of(repo, MAIN).unwrap_or("root"), &commit),
        };
        let highest = self.draw.pick(&[0_i8, 0, 100]);
        let count = self.draw.pick(&[1_u16, 2, 3, 5, 15]);
        let jobs = Vec::from_iter((0..count).map(|index| {
            let job = self.new_job(index);
            NewJob { key: format!("j{index}"), priority: job.priority.min(highest), ..job }
        }));
        let path = self.draw.pick(&["ci.yml", "ci.yml", "deploy.yml"]).to_owned();
        let runs = vec![NewRun { path, ..run(id, jobs) }];
        for command in delivery(&self.log.state, self.log.index, repo, event, runs, MoveFinding::Filtered) {
            self.log.must_apply(command);
        }
        let has_replaced =
            self.log.state.run_orders.iter().any(|(_, order)| order.urgency == Urgency::Replaced);
        self.log.seen.note_if(has_replaced, Fact::RunReplaced);
        if self.draw.one_in(8) {
            self.log.try_apply(PrioritizeRun { run: RunId(id) }.into(), Fact::RunPrioritized);
        }
    }

    pub(super) fn fault(&mut self) {
        match self.draw.within(0..=25) {
            0..=1 => self.change_leader(),
            2..=3 => {
                self.change_policy();
                self.switch_allow_list();
            }
            4 => self.log.reload(&mut self.leader.planner),
            5 => self.replace_repo(),
            6 => {
                // Ends near the edge of the windows of an hour.
                self.jumped += HOUR - self.draw.within(0..=100 * SECOND);
                self.log.seen.note(Fact::ClockJump);
            }
            7 => {
                self.add_runner();
                self.log.seen.note(Fact::Join);
            }
            8..=10 => self.disturb_run(),
            11..=12 => {
                if let Some((_, &node)) = self.log.state.reservations.first() {
                    self.on_runner(node, |runner, world| runner.full_until = world.now + 2 * LEASE);
                }
            }
            _ => (0..self.scale.isqrt()).for_each(|_| self.disturb_node()),
        }
    }

    pub(super) fn change_policy(&mut self) {
        self.log.must_apply(PutPolicy { policy: self.draw.policy(self.scale as u32) }.into());
        self.log.seen.note(Fact::PolicyChanged);
    }

    /// Closes the nodes without a guard to the jobs of one repository, or opens them again.
    fn switch_allow_list(&mut self) {
        let target = ListTarget::new(self.draw.pick(&REPOS), ListedJobs::All);
        let mode = Some(self.draw.pick(&[StoredMode::Block, StoredMode::Warn]));
        let change = ListChange::AddHosts { hosts: [].into(), mode };
        self.log.must_apply(ChangeNetworkList { target, change }.into());
    }

    /// The jobs of the removed repository stay, and a new one takes its name.
    fn replace_repo(&mut self) {
        let at = self.draw.within(0..=REPOS.len() as u64 - 1) as usize;
        self.log
            .try_apply(Command::from(state_machine::RemoveRepo { id: self.repos[at] }), Fact::RepoRemoved);
        self.repos[at] = RepoId(self.log.index.into());
        self.log.must_apply(put_named_repo(self.repos[at], REPOS[at]));
    }

    fn disturb_run(&mut self) {
        let runs: Vec<_> = self.log.state.runs.iter().map(|(id, _)| *id).collect();
        if runs.is_empty() {
            return;
        }
        let run = self.draw.pick(&runs);
        if self.draw.one_in(2) {
            self.log.try_apply(Command::from(state_machine::CancelRun { run, force: false }), Fact::Cancel);
        } else if self.log.state.paused_runs.contains(&run) {
            self.log.must_apply(Command::from(state_machine::ResumeRun { run }));
        } else {
            self.log.try_apply(
                Command::from(state_machine::PauseRun { run, sender: String::new() }),
                Fact::Pause,
            );
        }
    }

    fn disturb_node(&mut self) {
        let node = self.draw.pick(&self.runners.keys().copied().collect::<Vec<_>>());
        let until = self.now + self.draw.within(SECOND..=2 * LEASE);
        let repo = self.draw.pick(&self.repos);
        match self.draw.within(0..=9) {
            0 => {
                self.on_runner(node, |runner, world| runner.crash(world, until));
                self.log.seen.note(Fact::Crash);
            }
            1..=2 => {
                self.on_runner(node, |runner, _| runner.cut_until = until);
                self.log.seen.note(Fact::Partition);
                // The leader is on the same side as the node.
                if self.draw.one_in(3 * self.scale) {
                    self.change_leader();
                }
            }
            3 => self.on_runner(node, |runner, _| runner.stuck_until = until),
            4 => self.on_runner(node, |runner, world| {
                runner.traits = world.draw.traits();
                world.log.try_apply(runner.announcement(), Fact::TraitsChanged);
            }),
            5 => {
                let drain = self.log.state.nodes.get(&node).is_some_and(|node| !node.drain);
                self.log.try_apply(
                    Command::from(state_machine::SetDrain { node, drain, until: None, boot: None }),
                    Fact::Drain,
                );
            }
            6 if self.runners.len() > 1 => {
                let name = self.runners[&node].facts.name.clone();
                if self
                    .log
                    .try_apply(Command::from(state_machine::RemoveMember { node, name }), Fact::Removal)
                {
                    self.runners.remove(&node);
                }
            }
            7 => self.save_cache(node, repo),
            _ => {
                let contents = self.draw.contents(repo);
                self.log.try_apply(AnnounceContents { node, contents }.into(), Fact::ContentsChanged);
            }
        }
    }

    fn save_cache(&mut self, node: NodeId, repo: RepoId) {
        let index = self.log.index;
        let now = self.log.now();
        let entry = CacheEntry {
            scope: MAIN.to_owned(),
            key: index.to_string(),
            version: [0; 32],
            size: 1,
            digest: [index as u8; 32],
            node,
            created_at: now,
            used_at: now,
            trust: None.into(),
        };
        self.log.try_apply(
            Command::from(state_machine::PutCache { repo, entry, max_bytes: 2 }),
            Fact::CacheSaved,
        );
    }
}
