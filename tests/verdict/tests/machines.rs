//! Moves of the cluster itself: nodes come and go, pools change, and time passes.

use std::sync::Arc;

use cluster_state::Retention;
use domain::limits::DAY_MILLIS;
use domain::{
    BootId, Capacity, JobId, Labels, NewJob, NewRun, NodeId, NodeName, NodeProperties, PoolSettings, Release,
    Resources, RunId, Timestamp, TrustLevel,
};
use state_machine::{
    AbandonAttempts, AddMachines, AdoptSettings, AnnounceSettings, AnnounceTraits, CancelRun, ExpireJobs,
    ForgetMachine, Join, LinkWorker, LoseNode, NodeRegistration, PutPool, RaiseRelease, RemoveMember,
    RemovePool, RemoveWorker, RetireMachine, SetDrain, SetTime, SubmitRun,
};

use crate::cluster::digest_of;
use crate::expansion::specs;
use crate::model::User;
use crate::world::{NODES, World};

const BOOT: BootId = BootId(1);
const SIDE_POOL: &str = "side";
const ELASTIC_POOL: &str = "cloud";
const CAPACITY: Capacity =
    Capacity { resources: Resources { cpu_millis: 999_000, memory_mib: 999_000 }, slots: 999 };

fn name_of(node: NodeId) -> NodeName {
    format!("n{}", node.0).parse().unwrap()
}

fn properties(pool: &str) -> Arc<NodeProperties> {
    Arc::new(NodeProperties { pool: pool.to_owned(), ..NodeProperties::default() })
}

fn pool(name: &str, level: TrustLevel) -> PutPool {
    PutPool(Arc::new(PoolSettings {
        provider: (name == ELASTIC_POOL).then(|| "script".to_owned()),
        min: 0,
        max: 1,
        labels: Labels::from_iter(["linux"]),
        capacity: CAPACITY,
        properties: properties(name),
        is_single_job: false,
        cooldown_seconds: 0,
        idle_seconds: 1,
        start_seconds: 1,
        chosen_trust: Some(level).into(),
    }))
}

impl World {
    fn register(&mut self, node: NodeId) {
        self.must(NodeRegistration {
            node,
            name: name_of(node),
            boot: BOOT,
            cluster_addr: "h:1".to_owned(),
            http_addr: "h:2".to_owned(),
            labels: Labels::from_iter(["linux"]),
            capacity: CAPACITY,
            version: format!("{}.0", Release::current()),
        });
        self.model.trust.machines.entry(node).or_insert(TrustLevel::ProtectedRef);
    }

    pub fn start_nodes(&mut self) {
        NODES.into_iter().for_each(|node| self.register(node));
        self.must(RaiseRelease { to: Release::current() });
        self.must(AnnounceTraits { node: NODES[1], boot: BOOT, traits: properties(SIDE_POOL) });
    }

    pub fn change_machines(&mut self) {
        self.note("the cluster changes");
        match self.draw(8) {
            0 => {
                self.lose(NODES[1]);
                self.register(NODES[1]);
            }
            1 => {
                let drain = self.one_in(3);
                self.must(SetDrain { node: NODES[1], drain, until: None, boot: None });
            }
            2 => self.rent_machine(),
            3 => {
                let id = RunId(self.new_id());
                let run = NewRun::new(id, "ad hoc", vec![NewJob::named("job")], specs());
                self.must(SubmitRun {
                    key: String::new(),
                    digest: digest_of(id.0),
                    sender: self.sender(User::Admin),
                    run,
                    max_open_jobs: u32::MAX,
                });
                self.must(CancelRun { run: id, force: false });
            }
            4 => {
                let values =
                    Arc::new(Retention { run_hours: 9600, log_days: 90, artifact_days: 2 }.to_values());
                NODES
                    .into_iter()
                    .for_each(|node| self.must(AnnounceSettings { node, values: Arc::clone(&values) }));
                self.must(AdoptSettings { nodes: NODES.to_vec() });
            }
            _ => self.set_pool(),
        }
    }

    fn lose(&mut self, node: NodeId) {
        for (job, _) in self.state.held_jobs(node) {
            self.model.run_mut(job.run).is_spoiled = true;
        }

        let attempts =
            Vec::from_iter(self.state.held_jobs(node).map(|(id, job)| (job.attempt_id(id), job.fence)));
        if !attempts.is_empty() {
            self.must(AbandonAttempts { node, attempts, expired: None });
        }
        self.must(LoseNode { node, boot: BOOT });
    }

    /// A machine joins, takes a job, and vanishes with it.
    fn rent_machine(&mut self) {
        let node = NodeId(self.last_index());
        let name = name_of(node);
        let token_hash = digest_of(self.new_id());
        self.must(pool(ELASTIC_POOL, TrustLevel::ProtectedRef));
        self.must(AddMachines {
            pool: ELASTIC_POOL.to_owned(),
            counted: 0,
            machines: vec![(name.clone(), token_hash)],
        });
        self.must(Join {
            token_hash,
            node,
            name: name.clone(),
            cluster_addr: String::new(),
            request: token_hash,
        });
        self.must(LinkWorker { worker: node, peer: NODES[0], claim: None.into() });
        self.register(node);
        if let Some(job) = self.state.queue.first().map(|(key, ())| key.job) {
            self.note_run(&format!("  it takes job {} of", job.index), job.run);
            self.place(job, node);
        }
        self.lose(node);
        match self.draw(3) {
            0 => self.must(RemoveMember { node, name: name.clone() }),
            1 => self.must(RemoveWorker { node }),
            _ => self.must(RetireMachine { name: name.clone(), failure: None }),
        }
        self.must(ForgetMachine { name });
    }

    fn set_pool(&mut self) {
        let level = self.pick([TrustLevel::Fork, TrustLevel::Branch, TrustLevel::ProtectedRef]).unwrap();
        if level == TrustLevel::ProtectedRef && self.one_in(2) {
            self.apply(Some(User::Admin), RemovePool { name: SIDE_POOL.to_owned(), is_forced: false });
        } else {
            self.must(pool(SIDE_POOL, level));
        }
        self.model.trust.machines.insert(NODES[1], level);
        if level < TrustLevel::ProtectedRef {
            self.model
                .trust
                .tainted
                .extend(self.state.held_jobs(NODES[1]).map(|(id, job)| job.attempt_id(id)));
            self.model.trust.use_volumes();
        }
    }

    pub fn pass_time(&mut self) {
        if self.one_in(4) {
            self.note("the clock is set back by an hour");
            self.set_clock(Timestamp(self.state.now.0 - DAY_MILLIS / 24));
        } else {
            self.pass_day();
        }
    }

    /// Takes two steps, because the state does not count a jump.
    fn pass_day(&mut self) {
        self.note("more than a day passes");
        for _ in 0..2 {
            self.set_clock(self.state.now.plus_millis(DAY_MILLIS * 2 / 3));
        }
        User::PEOPLE.into_iter().for_each(|user| self.sign_in(user));
    }

    pub fn set_clock(&mut self, to: Timestamp) {
        self.cluster.0.lock().clock = to;
        self.must(SetTime { to });
    }

    /// Ends a job that no node can take.
    pub fn give_up_on(&mut self, id: JobId) {
        self.pass_day();
        self.model.run_mut(id.run).is_spoiled = true;
        self.must(ExpireJobs { jobs: vec![id] });
        let job = self.state.jobs.get(&id).unwrap().clone();
        self.fail(id.run, &job);
    }
}
