//! Takes a workflow through the expansion, the state machine and the sequencer, and finds each job's mark. No program
//! runs, and each step succeeds.

use std::collections::BTreeMap;
use std::sync::Arc;

use attempt::internals::marks::{JobToken, MarkRules, read_rules};
use cluster_state::ClusterState;
use common::system::System;
use domain::{
    ActionSource, AttemptId, BootId, Capacity, DeliveryId, Event, EventKind, Fence, IDENTITY_PERMISSION,
    JobDecision, JobId, JobSpec, JobState, Labels, MarkCause, NewJob, NewRun, NodeId, Outcome, Release,
    Reply, RepoId, Resources, Sealed, Timestamp, TrustLevel, Variables, VerifiedFacts,
};
use expansion::isolation::tasks::{Decide, Task};
use expansion::run_factory::RunFactory;
use job_context::contexts::{self, JobFacts, Platform, TOKEN, environment, needs};
use job_context::job_secrets::JobSecrets;
use state_machine::{Apply, AttemptReport, Command, Entry, NodeRegistration, Placement, Progress};
use workflow::contexts::RunFacts;
use workflow::expression::{Environment, EnvironmentError, Status, Value};
use workflow::model::{Files, PinResult};
use workflow::steps::{ActionLookup, NextAction, OrderResult, SequencerInput, StepSequencer};
use workflow::{ExpansionInput, NoFiles, Remote};

const NODE: NodeId = NodeId(1);
const REPO: RepoId = RepoId(1);
const DELIVERY: DeliveryId = DeliveryId(1);
/// `github.token`, unless the repository has a secret of that name.
const ISSUED_TOKEN: &str = "ghs_issued";

/// A repository, and what its workflow meets.
pub struct Project<'a> {
    pub name: &'a str,
    pub files: &'a dyn Files,
    pub secrets: BTreeMap<String, String>,
    /// What the programs of some jobs would have computed, by the job's id.
    pub outputs: BTreeMap<String, BTreeMap<String, String>>,
}

#[derive(Debug)]
pub struct WalkedJob {
    pub key: String,
    pub spec: Arc<JobSpec>,
    pub mark: Option<FirstMark>,
    pub may_mark: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FirstMark {
    /// Counts from 1.
    pub step: u16,
    pub cause: MarkCause,
    /// How many steps and hooks have run before.
    pub earlier_orders: u32,
}

/// Returns a push to a branch, or a pull request into it from another branch of the repository.
pub fn event(kind: EventKind, branch: &str) -> Event {
    let branch = format!("refs/heads/{branch}");
    let event = Event { commit: "c".repeat(40), sender: "ada".to_owned(), ..Event::new(kind) };
    if kind == EventKind::Push {
        return Event { git_ref: branch, ..event };
    }

    let payload = r#"{"action":"opened","number":7,"pull_request":{"number":7,"labels":[]}}"#.to_owned();
    Event { git_ref: "refs/pull/7/head".to_owned(), base_ref: branch, payload, ..event }
}

/// Gives each ref of another repository a commit.
pub fn pin(at: &Remote) -> PinResult {
    PinResult::At(ActionSource {
        repository: at.repository.clone(),
        git_ref: at.git_ref.clone(),
        clone_url: format!("https://forge.example/{}", at.repository),
        commit: "a".repeat(40),
    })
}

/// Returns the jobs that run, in the order in which they do. It is empty if the event does not start the workflow.
pub fn walk(project: &Project<'_>, path: &str, event: &Event) -> Vec<WalkedJob> {
    let text = project.files.file(&format!("./{path}")).unwrap_or_else(|| panic!("cannot read {path}"));
    let facts = RunFacts { repository: project.name.to_owned(), ..RunFacts::default() };
    let input =
        ExpansionInput { event, only_path: "", facts: &facts, files: project.files, changed: &|_| None };
    let Some(run) = workflow::expand(&[(path.to_owned(), text)], &input, &mut RunFactory).pop() else {
        return Vec::new();
    };
    assert_eq!(run.error, None, "{}", project.name);

    let id = run.id;
    let mut cluster = Cluster::new(project.name);
    cluster.deliver(event, run);

    let mut walked = Vec::new();
    while let Some(job) = cluster.next_job() {
        if cluster.state.undecided.get(&job).is_some() {
            cluster.decide(job);
        } else {
            walked.push(cluster.run(project, job));
        }
    }
    let outcome = cluster.state.runs.get(&id).unwrap().outcome;
    assert!(outcome.is_some(), "{}: {:#?}", project.name, Vec::from_iter(cluster.state.jobs.iter()));
    walked
}

/// Has one node, which stands for the machines of all systems.
struct Cluster {
    state: ClusterState,
    index: u64,
    /// By the key of the job.
    systems: BTreeMap<String, System>,
}

impl Cluster {
    fn new(repository: &str) -> Self {
        let mut cluster = Self { state: ClusterState::default(), index: 0, systems: BTreeMap::new() };
        cluster.apply(Command::RegisterNode(NodeRegistration {
            node: NODE,
            name: "n1".parse().unwrap(),
            boot: BootId(1),
            cluster_addr: "h:1".to_owned(),
            http_addr: "h:2".to_owned(),
            labels: Labels::from_iter(["linux"]),
            capacity: Capacity { resources: Resources { cpu_millis: 64_000, memory_mib: 64_000 }, slots: 1 },
            version: Release::current().to_string(),
        }));
        cluster.apply(state_machine::RaiseRelease { to: Release::current() });

        let name = repository.to_lowercase().parse().unwrap();
        let secret = Sealed(Arc::from(&b"a sealed secret"[..]));
        let repo = cluster.state.new_repo(name, format!("https://forge.example/{repository}"), secret);
        cluster.apply(state_machine::PutRepo::from_record(REPO, repo));
        cluster
    }

    fn apply(&mut self, command: impl Into<Command>) -> Reply {
        self.index += 1;
        let (reply, _) = self.state.apply(self.index, &Entry::new(Timestamp(1_000_000), command.into()));
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        reply
    }

    fn deliver(&mut self, event: &Event, run: NewRun) {
        let mut runs = vec![run];
        self.state.estimate_runs(REPO, event, &mut runs);
        self.take_labels(&mut runs[0].jobs);

        self.apply(state_machine::AcceptDelivery {
            id: DELIVERY,
            repo: REPO,
            key: "k".to_owned(),
            digest: [1; 32],
            event: event.clone(),
            only_path: String::new(),
        });
        self.apply(state_machine::AssignExpansion { delivery: DELIVERY, node: NODE });

        let is_protected = event.kind == EventKind::Push;
        let level = if is_protected { TrustLevel::ProtectedRef } else { TrustLevel::Branch };
        self.apply(state_machine::ExpandDelivery {
            delivery: DELIVERY,
            fence: Fence(self.index),
            commit: event.commit.clone(),
            git_ref: event.git_ref.clone(),
            payload: event.payload.clone(),
            runs,
            reason: String::new(),
            triggers: None,
            numbers_from: None,
            merge: None.into(),
            verified: Some(Arc::new(VerifiedFacts { level, is_protected, ..VerifiedFacts::none() })).into(),
            finding: Default::default(),
            summary: None.into(),
        });
    }

    fn take_labels(&mut self, jobs: &mut [NewJob]) {
        for job in jobs {
            let labels = std::mem::take(&mut job.labels);
            let names = |system: &System| {
                labels.iter().any(|label| label.to_lowercase().starts_with(&system.name().to_lowercase()))
            };
            let system = [System::Windows, System::MacOs].into_iter().find(names);
            self.systems.insert(job.key.clone(), system.unwrap_or(System::Linux));
        }
    }

    fn next_job(&self) -> Option<JobId> {
        let mut jobs = self.state.jobs.iter();
        jobs.find(|(_, job)| matches!(job.state, JobState::Queued | JobState::Deciding)).map(|(id, _)| *id)
    }

    fn decide(&mut self, id: JobId) {
        let state = &self.state;
        let run = state.runs.get(&id.run).unwrap();
        let task = Decide {
            undecided: state.job_spec(id).unwrap().unwrap(),
            key: state.jobs.get(&id).unwrap().key.to_string(),
            contexts: state.contexts.get(&id).map(ToString::to_string).unwrap_or_default(),
            event: Arc::clone(&run.event),
            facts: contexts::run_facts(state, state.repos.get(&REPO), id.run, run, None),
            before: needs::ancestor_results(state, id),
            cancelled: false,
            needs: needs::Needs::from_state(state, id),
        };

        let mut decision = task.perform(&NoFiles);
        state.mark_decided_effects(id, &mut decision);
        match &mut decision {
            JobDecision::Become { jobs, .. } => self.take_labels(jobs),
            JobDecision::Fail { reason } => panic!("{reason}"),
            _ => {}
        }
        self.apply(state_machine::DecideJob { job: id, decision });
    }

    fn run(&mut self, project: &Project<'_>, job: JobId) -> WalkedJob {
        let placed =
            self.apply(state_machine::Place { placements: vec![Placement { job, number: 1, node: NODE }] });
        assert_eq!(placed, Reply::Placed { placed: 1, refused: Vec::new() });

        let attempt = AttemptId { job, number: 1 };
        let (sequencer, rules) = self.prepare(project, attempt);
        let (mark, mut outputs) = run_steps(sequencer, &rules);
        if let Some(computed) = project.outputs.get(&rules.spec.id) {
            outputs = Vec::from_iter(computed.clone());
        }

        let mut what = Progress::finished(Outcome::Succeeded, "");
        if let Progress::Finished { outputs: reported, .. } = &mut what {
            *reported = outputs;
        }
        let record = self.state.jobs.get(&job).unwrap();
        let key = record.key.to_string();
        self.apply(Command::Report(AttemptReport { attempt, fence: record.fence, node: NODE, what }));
        WalkedJob { key, may_mark: rules.may_mark(), spec: rules.spec, mark }
    }

    /// Stands in for the node, which gets the secrets from its vault and the tokens from the forge.
    fn prepare(&self, project: &Project<'_>, attempt: AttemptId) -> (StepSequencer, MarkRules) {
        let state = &self.state;
        let run = state.runs.get(&attempt.job.run).unwrap();
        let spec: Arc<JobSpec> = Arc::new(state.job_spec(attempt.job).unwrap().unwrap());
        let system =
            self.systems.get(&*state.jobs.get(&attempt.job).unwrap().key).copied().unwrap_or_default();
        let facts = JobFacts {
            state,
            run,
            first: None,
            job: &spec.id,
            attempt,
            repo: state.repos.get(&REPO),
            node: "n1",
            platform: Platform { system, ..Platform::OF_CONTAINERS },
            workspace: "/w",
            event_path: "/event.json",
            temp: "/tmp",
            debug: false,
            api_url: None,
        };

        let mut values = project.secrets.clone();
        let token =
            values.get(TOKEN).cloned().map_or(JobToken::Issued(ISSUED_TOKEN.to_owned()), JobToken::Stored);
        values.entry(TOKEN.to_owned()).or_insert(ISSUED_TOKEN.to_owned());
        let repository = values.iter().map(|(name, value)| (name.clone(), Ok(value.clone()))).collect();
        let secrets = JobSecrets { repository, ..JobSecrets::default() };
        let contexts =
            contexts::job_contexts(state, attempt.job, &facts, &secrets, &Variables::new()).unwrap();

        let mut rules = read_rules(state, attempt.job, &spec, &contexts, token);
        let sequencer = StepSequencer::new(SequencerInput {
            spec: Arc::clone(&spec),
            system,
            path: run.path.to_string(),
            workspace: "/w".to_owned(),
            actions: "/a".to_owned(),
            node: "/r/node".to_owned(),
            contexts,
            fixed_env: environment::fixed_variables(facts).into_iter().collect(),
            secrets: values.into_values().collect(),
        });
        rules.add_containers(
            &sequencer.evaluate_container().unwrap(),
            &sequencer.evaluate_services().unwrap(),
        );

        let permissions = state.stated_permissions(attempt.job).unwrap_or_default();
        rules.has_identity = permissions.get(IDENTITY_PERMISSION).is_some_and(|level| level == "write");
        (sequencer, rules)
    }
}

/// Returns the job's mark and its outputs.
fn run_steps(mut sequencer: StepSequencer, rules: &MarkRules) -> (Option<FirstMark>, Variables) {
    let mut mark = None;
    loop {
        match sequencer.next(&AnyFiles) {
            NextAction::Order(order) => {
                let new_mark =
                    |cause| FirstMark { step: order.step + 1, cause, earlier_orders: order.number - 1 };
                mark = mark.or_else(|| rules.cause_for(&order).map(new_mark));
                sequencer.order_started(order.number);
                sequencer.complete_order(order.number, success());
            }
            NextAction::Read(request) => sequencer.provide_action(request.step, ActionLookup::Unchanged),
            NextAction::Wait => panic!("no order is running"),
            NextAction::Done(end) => {
                assert_eq!(end.outcome, Outcome::Succeeded, "{}: {}", rules.spec.id, end.reason);
                return (mark, end.outputs);
            }
        }
    }
}

fn success() -> OrderResult {
    OrderResult {
        exit_code: Some(0),
        signal: None,
        outcome: Outcome::Succeeded,
        written: Default::default(),
        answer: Default::default(),
    }
}

struct AnyFiles;

impl Environment for AnyFiles {
    fn status(&self, _: Status, _: &[Value]) -> Result<bool, EnvironmentError> {
        Err(EnvironmentError::StatusOutsideCondition)
    }

    fn hash_files(&self, _: &[String]) -> Result<String, EnvironmentError> {
        Ok("hash".to_owned())
    }
}
