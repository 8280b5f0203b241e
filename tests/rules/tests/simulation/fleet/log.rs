//! The replicated log. Checks each entry, and counts what happened.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::ClusterState;
use cluster_state::invariants::{check_state, check_step};
use domain::{JobId, LogIndex, NodeId, Reply, Timestamp};
use state_machine::{Apply, Command, Effect, Entry};

use super::POOLS;
use super::ledger::Ledger;

/// What must happen in some history. A simulation in which something never happens proves nothing about it.
pub const FACTS: &[&str] = &[
    "Elastic joined",
    "Ephemeral joined",
    "Permanent joined",
    "Elastic lost",
    "Ephemeral lost",
    "Permanent lost",
    "Elastic removed",
    "Ephemeral removed",
    "Permanent removed",
    "Elastic got a job",
    "Ephemeral got a job",
    "Permanent got a job",
    "RemoveWorker",
    "RemoveMember",
    "RemovePool",
    "SetDrain",
    "PutPolicy",
    "ReportPool",
    "refused AddMachines",
    "refused Join",
    "refused RemovePool",
    "refused RemoveMember",
    "deposed at AddMachines",
    "deposed at RetireMachine",
    "deposed at ForgetMachine",
    "deposed at Place",
    "deposed at LoseNode",
    "deposed before create",
    "late AddMachines",
    "late RetireMachine",
    "late ForgetMachine",
    "late Place",
    "reply lost",
    "command lost",
    "call outlived its leader",
    "reload",
    "create failed",
    "create half failed",
    "delete failed",
    "delete half failed",
    "list failed",
    "slow call",
    "list lacks a machine",
    "list has a deleted machine",
    "created after its delete",
    "stray",
    "unlisted",
    "it did not join",
    "it joined, but did not get its Docker engine to answer",
    "it joined, but was lost",
    "it joined, but cannot work",
    "it did not start its job",
    "became unfit",
    "disk filled",
    "job refused by a pool",
    "vanished",
    "restarted",
    "restored",
    "AbandonAttempts",
    "mark refused",
    "relinked",
    "copy refused",
    "copy waited",
    "copy took over after a lost ping",
    "copy outlived the first",
    "join repeated",
    "fenced itself",
    "outlived its lease",
    "deposed with all peers",
    "time went back",
    "later attempt",
    "at maximum",
    "maximum lowered",
    "busy machine retired",
    "single job",
];

#[derive(Default)]
pub struct Log {
    pub state: ClusterState,
    pub index: LogIndex,
    /// The leader's wall clock.
    pub clock: Timestamp,
    /// Those that the leader has not taken yet.
    pub effects: Vec<Effect>,
    pub open_jobs: BTreeSet<JobId>,
    pub ledger: Ledger,
    /// Leaves it to the ledger to notice a planted bug.
    pub skips_invariants: bool,
    pub seen: BTreeMap<String, u64>,
    /// Applies the same entries, and never reloads.
    follower: ClusterState,
    used_up: BTreeSet<NodeId>,
}

impl Log {
    pub fn note(&mut self, fact: &str) {
        *self.seen.entry(fact.to_owned()).or_default() += 1;
    }

    pub fn note_if(&mut self, has_happened: bool, fact: &str) {
        if has_happened {
            self.note(fact);
        }
    }

    /// Returns false if the command was refused.
    pub fn apply(&mut self, command: impl Into<Command>) -> bool {
        let command: Command = command.into();
        let name = command.name();
        let entry = Entry::new(self.clock, command);
        let mut before = self.state.clone();
        self.index += 1;
        self.note("entry");
        self.follower.apply(self.index, &entry);
        let (reply, effects) = self.state.apply(self.index, &entry);
        if !self.skips_invariants {
            assert_eq!(check_state(&self.state).and(check_step(&before, &self.state)), Ok(()), "{entry:?}");
        }
        if matches!(reply, Reply::Refused(_)) {
            before.now = self.state.now;
            before.audit = self.state.audit.clone();
            before.time_jumps = self.state.time_jumps.clone();
            assert_eq!(before.hash(), self.state.hash(), "refused, but done in part: {entry:?}");
            self.note(&format!("refused {name}"));
            return false;
        }
        self.note(name);
        self.note_if(self.state.now < before.now, "time went back");
        self.check_pools(&before);
        self.check_workers(&before);
        effects.iter().for_each(|effect| self.check_effect(effect));
        self.effects.extend(effects);
        true
    }

    /// Counts the fact if the command is accepted.
    pub fn try_apply(&mut self, command: impl Into<Command>, fact: &str) {
        let is_accepted = self.apply(command);
        self.note_if(is_accepted, fact);
    }

    fn check_pools(&mut self, before: &ClusterState) {
        for pool in POOLS {
            let [old, new] = [before, &self.state].map(|state| state.machines_of(pool).count());
            let max = self.state.pools.get(&pool.to_owned()).map_or(0, |pool| pool.settings.max as usize);
            assert!(new <= max.max(old), "the pool {pool} grew to {new}, above {max}");
            self.note_if(new > old && new == max, "at maximum");
            self.note_if(new < old && old > max, "maximum lowered");
        }
    }

    fn check_workers(&mut self, before: &ClusterState) {
        let after = self.state.clone();
        for (_, worker) in after.workers.iter().filter(|(id, _)| !before.is_worker(**id)) {
            self.note(&format!("{:?} joined", worker.kind));
        }
        for (id, worker) in before.workers.iter() {
            let is_lost = |state: &ClusterState| state.nodes.get(id).is_some_and(|node| node.lost);
            if !after.is_worker(*id) {
                assert_eq!(before.held_jobs(*id).count(), 0, "{} was removed with jobs", worker.name);
                self.note(&format!("{:?} removed", worker.kind));
            } else if is_lost(&after) && !is_lost(before) {
                self.note(&format!("{:?} lost", worker.kind));
            }
        }
    }

    fn check_effect(&mut self, effect: &Effect) {
        match *effect {
            Effect::JobFinished { job, outcome } => {
                assert!(self.open_jobs.remove(&job), "{job} ended twice");
                self.ledger.end_job(&self.state, job, outcome);
            }
            Effect::StartAttempt { node, attempt, .. } => {
                if self.state.machine_of(node).is_some_and(|machine| machine.settings.is_single_job) {
                    assert!(self.used_up.insert(node), "{node} is for one job, and got a second");
                    self.note("single job");
                }
                if let Some(worker) = self.state.workers.get(&node) {
                    self.note(&format!("{:?} got a job", worker.kind));
                }
                self.note_if(attempt.number > 1, "later attempt");
            }
            _ => {}
        }
    }

    /// Replaces the state with its serialized form.
    pub fn reload(&mut self) {
        let bytes = serde_json::to_vec(&self.state).expect("it can be written");
        self.state = serde_json::from_slice(&bytes).expect("it can be read");
        self.note("reload");
    }

    pub fn check_end(&self) {
        assert!(self.open_jobs.is_empty(), "never ended: {:?}", self.open_jobs);
        assert_eq!(self.ledger.violations(), []);
        assert_eq!(self.follower.hash(), self.state.hash(), "the same log gave another state");
    }
}
