//! A cluster whose invariants are checked after each command, and the commands that many tests need.

#![allow(dead_code, reason = "the planner's benchmark uses only a part of it")]

pub mod workers;

use std::sync::Arc;

use cluster_state::invariants::{check_state, check_step};
use cluster_state::{ClusterState, RerunScope, WaitExplainer, WaitReason};
use domain::{
    AttemptId, BootId, Capacity, DeliveryId, Event, EventKind, Fence, JobId, JobState, Labels, NewJob,
    NewRun, NodeId, Outcome, Release, Reply, RepoId, Resources, Right, RunId, Sealed, SpecBytes, Timestamp,
    TokenId, Triggers,
};
use planner::{Plan, Planner};
use state_machine::{Apply, AttemptReport, Command, Entry, NodeRegistration, Placement, Progress, RerunJobs};

pub const NODE: NodeId = NodeId(1);
pub const REPO: RepoId = RepoId(1);
pub const MAIN: &str = "refs/heads/main";
/// The time at which [`Cluster::new`] begins.
pub const START: u64 = 1_000_000;

pub struct Cluster {
    pub state: ClusterState,
    pub index: u64,
    pub now: u64,
}

impl Default for Cluster {
    /// An empty cluster of the current release, at time 0.
    fn default() -> Self {
        // No command can raise the release of a cluster without nodes.
        let mut state = ClusterState { release: Release::current(), ..ClusterState::default() };
        state.migrate_defaults(Fence(0));
        Self { state, index: 0, now: 0 }
    }
}

impl Cluster {
    /// A cluster of the current release, with one node and one repository.
    pub fn new() -> Self {
        let mut cluster = Self::before_agreement();
        cluster.register(node_facts(NODE.0));
        cluster.done(state_machine::RaiseRelease { to: Release::current() });
        cluster.reply(put_repo(REPO, "https://example.com/o/r", None));
        cluster
    }

    /// An empty cluster that has agreed on no release yet.
    pub fn before_agreement() -> Self {
        Self { state: ClusterState::default(), index: 0, now: START }
    }

    /// Sets the time.
    pub fn at(&mut self, now: u64) -> &mut Self {
        self.now = now;
        self
    }

    pub fn set_time(&mut self, to: u64) {
        self.at(to).done(state_machine::SetTime { to: Timestamp(to) });
    }

    /// Lets time pass as an idle leader does. One large step would count as a jump of the clock.
    pub fn idle_until(&mut self, end: u64) {
        while self.now < end {
            self.set_time(end.min(self.now + 6 * 3_600_000));
        }
    }

    pub fn apply(&mut self, command: impl Into<Command>) -> Reply {
        self.apply_entry(Entry::new(Timestamp(self.now), command.into()))
    }

    /// Applies a command that someone asked for with this token.
    pub fn apply_by(&mut self, token: u128, command: Command) -> Reply {
        let entry = Entry::new(Timestamp(self.now), command);
        self.apply_entry(Entry { by: Some(TokenId(token)).into(), ..entry })
    }

    fn apply_entry(&mut self, entry: Entry) -> Reply {
        self.index += 1;
        let before = self.state.clone();
        let (reply, _) = self.state.apply(self.index, &entry);
        assert_eq!(check_state(&self.state), Ok(()));
        assert_eq!(check_step(&before, &self.state), Ok(()));
        reply
    }

    /// Applies a command that must not be refused, and returns the reply.
    pub fn reply(&mut self, command: Command) -> Reply {
        let reply = self.apply(command.clone());
        assert!(!matches!(reply, Reply::Refused(_)), "{command:?}: {reply:?}");
        reply
    }

    /// Applies a command that must be answered with [`Reply::Done`].
    pub fn done(&mut self, command: impl Into<Command>) {
        let command = command.into();
        assert_eq!(self.apply(command.clone()), Reply::Done, "{command:?}");
    }

    /// Applies a command that must be refused, and returns the message.
    pub fn refused(&mut self, command: impl Into<Command>) -> String {
        match self.apply(command) {
            Reply::Refused(refusal) => refusal.to_string(),
            other => panic!("{other:?}"),
        }
    }

    pub fn register(&mut self, facts: NodeRegistration) {
        self.done(Command::RegisterNode(facts));
    }

    /// Accepts a delivery with its own key and body.
    pub fn accept(&mut self, id: u128, event: Event) -> DeliveryId {
        let reply = self.reply(accept(id, &format!("k{id}"), id as u8, event));
        assert_eq!(reply, Reply::Delivery { id: DeliveryId(id), duplicate: false });
        DeliveryId(id)
    }

    /// Gives a delivery to the node. Returns what [`expanded`] needs.
    pub fn assign(&mut self, delivery: DeliveryId) -> (DeliveryId, Fence) {
        self.done(state_machine::AssignExpansion { delivery, node: NODE });
        (delivery, Fence(self.index))
    }

    pub fn expand(&mut self, delivery: DeliveryId, runs: Vec<NewRun>, triggers: Option<Triggers>) {
        let assigned = self.assign(delivery);
        self.done(expanded(assigned, runs, triggers, None));
    }

    /// Accepts a delivery of an event, and expands it into these runs.
    pub fn event(&mut self, event: Event, runs: Vec<NewRun>, triggers: Option<Triggers>) {
        let id = self.accept(u128::from(self.index), event);
        self.expand(id, runs, triggers);
    }

    pub fn push(&mut self, runs: Vec<NewRun>) {
        self.event(Event::new(EventKind::Push), runs, None);
    }

    pub fn push_with_facts(&mut self, runs: Vec<NewRun>, facts: domain::VerifiedFacts) {
        let delivery = self.accept(u128::from(self.index), Event::new(EventKind::Push));
        let mut command = expanded(self.assign(delivery), runs, None, None);
        if let Command::ExpandDelivery(expansion) = &mut command {
            *expansion.verified = Some(facts.into());
        }
        self.done(command);
    }

    /// Tries to place the job on the node. Returns whether that succeeded.
    pub fn try_place(&mut self, job: JobId) -> bool {
        let number = self.state.jobs.get(&job).map_or(0, |job| job.attempts) + 1;
        let placements = vec![Placement { job, number, node: NODE }];
        self.apply(state_machine::Place { placements }) == Reply::Placed { placed: 1, refused: Vec::new() }
    }

    pub fn place(&mut self, job: JobId) {
        assert!(self.try_place(job), "{job} was not placed");
    }

    /// Places the job and reports its start.
    pub fn start(&mut self, job: JobId) {
        self.place(job);
        self.report(job, Progress::Started { at: Timestamp(self.now) });
    }

    /// Finishes the job. Places it first if it is queued.
    pub fn finish(&mut self, job: JobId, outcome: Outcome) {
        if self.state.jobs.get(&job).is_none_or(|job| job.state == JobState::Queued) {
            self.place(job);
        }
        self.report(job, Progress::finished(outcome, ""));
    }

    pub fn report(&mut self, job: JobId, what: Progress) {
        self.done(self.report_of(job, what));
    }

    /// The node's report about the last attempt of a job.
    pub fn report_of(&self, id: JobId, what: Progress) -> Command {
        let job = self.state.jobs.get(&id).expect("it is there");
        let attempt = AttemptId { job: id, number: job.attempts };
        Command::Report(AttemptReport { attempt, fence: job.fence, node: NODE, what })
    }

    /// What a new planner would do now, with all nodes as candidates.
    pub fn plan(&self) -> Plan {
        let all = self.state.nodes.iter().map(|(id, _)| *id).collect();
        Planner::default().plan(&self.state, &all, Timestamp(self.now))
    }

    pub fn why(&self, id: JobId) -> Option<WaitReason> {
        WaitExplainer::new(&self.state, Timestamp(self.now))
            .why(id, self.state.jobs.get(&id).expect("it is there"))
    }

    pub fn states(&self, run: u128) -> Vec<JobState> {
        self.state.jobs_of(RunId(run)).map(|(_, job)| job.state).collect()
    }

    pub fn outcome(&self, run: u128) -> Option<Outcome> {
        self.state.runs.get(&RunId(run)).expect("it is there").outcome
    }
}

/// A node in its first life, with the current release and room for many jobs.
pub fn node_facts(node: u64) -> NodeRegistration {
    NodeRegistration {
        node: NodeId(node),
        name: format!("n{node}").parse().expect("a good name"),
        boot: BootId(1),
        cluster_addr: "h:1".to_owned(),
        http_addr: "h:2".to_owned(),
        labels: Labels::from_iter(["linux"]),
        capacity: Capacity { resources: Resources { cpu_millis: 9000, memory_mib: 9000 }, slots: 99 },
        version: Release::current().to_string(),
    }
}

/// Registers `o/r` with the options of a new repository.
pub fn put_repo(id: RepoId, clone_url: &str, over: Option<Fence>) -> Command {
    let name = "o/r".parse().expect("a good name");
    let secret = Sealed(Arc::from(&b"a sealed secret"[..]));
    let repo = Cluster::default().state.new_repo(name, clone_url.to_owned(), secret);
    state_machine::PutRepo { expected_version: over, ..state_machine::PutRepo::from_record(id, repo) }.into()
}

pub fn put_named_repo(id: RepoId, wanted: &str) -> Command {
    let mut command = put_repo(id, "https://example.com/repo", None);
    if let Command::PutRepo(state_machine::PutRepo { name, .. }) = &mut command {
        *name = wanted.parse().expect("a good name");
    }
    command
}

/// Accepts a push to this repository. Its key and its body follow from its id.
pub fn accept_for(repo: RepoId, id: DeliveryId) -> Command {
    let event = Event::new(EventKind::Push);
    let mut digest = [0; 32];
    digest[..16].copy_from_slice(&id.0.to_be_bytes());
    Command::from(state_machine::AcceptDelivery {
        id,
        repo,
        key: id.to_string(),
        digest,
        event,
        only_path: String::new(),
    })
}

pub fn put_environment(name: &str, approval: bool, prevent_self_review: Option<bool>) -> Command {
    let name = name.to_owned();
    let prevent_self_review = prevent_self_review.into();
    Command::from(state_machine::PutEnvironment {
        repo: REPO,
        name,
        approval,
        prevent_self_review,
        refs: None.into(),
        wait_seconds: None.into(),
        reviewers: None.into(),
    })
}

/// Creates an API token that may submit runs.
pub fn create_token(id: u128, name: &str) -> Command {
    let name = name.to_owned();
    let hash = [id as u8; 32];
    Command::from(state_machine::CreateToken {
        id: TokenId(id),
        name,
        hash,
        right: Right::Submit,
        expires_at: None,
        grant: None.into(),
    })
}

/// Accepts a delivery with this key and body.
pub fn accept(id: u128, key: &str, body: u8, event: Event) -> Command {
    let id = DeliveryId(id);
    let key = key.to_owned();
    let only_path = String::new();
    Command::from(state_machine::AcceptDelivery { id, repo: REPO, key, digest: [body; 32], event, only_path })
}

/// Reports the runs of a delivery that was given to a node.
pub fn expanded(
    (delivery, fence): (DeliveryId, Fence),
    runs: Vec<NewRun>,
    triggers: Option<Triggers>,
    numbers_from: Option<u64>,
) -> Command {
    Command::from(state_machine::ExpandDelivery {
        delivery,
        fence,
        commit: "c".to_owned(),
        git_ref: MAIN.to_owned(),
        payload: String::new(),
        runs,
        summary: None.into(),
        reason: String::new(),
        triggers,
        finding: Default::default(),
        numbers_from,
        merge: None.into(),
        verified: None.into(),
    })
}

/// Submits an ad hoc run.
pub fn submit(run: NewRun) -> Command {
    let key = String::new();
    let sender = "t".to_owned();
    Command::from(state_machine::SubmitRun { key, digest: [0; 32], sender, run, max_open_jobs: 100 })
}

pub fn rerun(id: u128, of: u128, scope: RerunScope) -> RerunJobs {
    RerunJobs { id: RunId(id), of: RunId(of), scope, sender: "ada".to_owned(), key: String::new() }
}

pub fn push_to_main() -> Event {
    Event { git_ref: MAIN.to_owned(), ..Event::new(EventKind::Push) }
}

pub fn job(run: u128, index: u16) -> JobId {
    JobId { run: RunId(run), index }
}

pub fn run(id: u128, jobs: Vec<NewJob>) -> NewRun {
    NewRun::new(RunId(id), "ci", jobs, vec![SpecBytes(Arc::from([1u8]))])
}
