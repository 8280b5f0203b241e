//! A replicated state with one node and one repository, and the backlog that follows it.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{
    BootId, Capacity, Change, DeliveryId, Event, EventKind, Fence, JobId, JobSpec, Labels, NewJob, NewRun,
    NodeId, Outcome, Release, Reply, RepoId, Resources, RunId, Sealed, SpecBytes, StepResult, StepSpec,
    Timestamp,
};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::ResourceSpans;
use prost::Message as _;
use state_machine::{Apply, AttemptReport, Command, Entry, NodeRegistration, Placement, Progress};

use crate::{Backlog, Batch, Origin};

const NODE: NodeId = NodeId(1);
const REPO: RepoId = RepoId(1);

pub struct Cluster {
    pub state: ClusterState,
    pub backlog: Backlog,
    /// All changes so far.
    pub changes: Vec<Change>,
    pub index: u64,
    pub now: u64,
}

impl Cluster {
    /// The time begins at 1000.
    pub fn new() -> Self {
        let mut cluster = Self {
            state: ClusterState::default(),
            backlog: Backlog::new(0),
            changes: Vec::new(),
            index: 0,
            now: 1000,
        };
        cluster.apply(Command::RegisterNode(NodeRegistration {
            node: NODE,
            name: "n1".parse().unwrap(),
            boot: BootId(1),
            cluster_addr: String::new(),
            http_addr: String::new(),
            labels: Labels::default(),
            capacity: Capacity { resources: Resources { cpu_millis: 9000, memory_mib: 9000 }, slots: 99 },
            version: "0.4.0".to_owned(),
        }));
        cluster.apply(state_machine::RaiseRelease { to: Release::FOURTH });
        let url = "https://forge.example/team/app".to_owned();
        cluster.apply(state_machine::PutRepo::new(
            REPO,
            "team/app".parse().unwrap(),
            url,
            Sealed(Arc::from([1; 40])),
        ));
        cluster
    }

    pub fn at(&mut self, now: u64) -> &mut Self {
        self.now = now;
        self
    }

    pub fn apply(&mut self, command: impl Into<Command>) {
        self.index += 1;
        let entry = Entry::new(Timestamp(self.now), command.into());
        let mut changes = Vec::new();
        let (reply, _) = self.state.apply_with_changes(self.index, &entry, &mut changes);
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        if let Some(last) = changes.last() {
            self.backlog.record(&changes, last.id);
        }
        self.changes.extend(changes);
    }

    /// Creates a run for a push to `main`. Its jobs have the steps `build`, `test` and `upload`.
    pub fn push(&mut self, run: u128, jobs: Vec<NewJob>) {
        let step = |name: &str| StepSpec { name: name.to_owned(), ..StepSpec::default() };
        let spec = JobSpec { steps: ["build", "test", "upload"].map(step).into(), ..JobSpec::default() };
        let specs = vec![SpecBytes(codec::encode(&spec).unwrap().into())];
        let delivery = DeliveryId(run);
        self.apply(state_machine::AcceptDelivery {
            id: delivery,
            repo: REPO,
            key: run.to_string(),
            digest: [run as u8; 32],
            event: Event::new(EventKind::Push),
            only_path: String::new(),
        });
        self.apply(state_machine::AssignExpansion { delivery, node: NODE });
        self.apply(state_machine::ExpandDelivery {
            delivery,
            fence: Fence(self.index),
            commit: "c0ffee".to_owned(),
            git_ref: "refs/heads/main".to_owned(),
            payload: String::new(),
            runs: vec![NewRun { path: "ci.yml".to_owned(), ..NewRun::new(RunId(run), "CI", jobs, specs) }],
            summary: None.into(),
            reason: String::new(),
            triggers: None,
            finding: Default::default(),
            numbers_from: None,
            merge: None.into(),
            verified: None.into(),
        });
    }

    /// Creates a run of one job, and lets it succeed.
    pub fn finish_small_run(&mut self, run: u128) {
        self.push(run, vec![NewJob::named("only")]);
        self.start(job(run, 0));
        self.finish(job(run, 0), Outcome::Succeeded, Vec::new());
    }

    pub fn start(&mut self, job: JobId) {
        let number = self.state.jobs.get(&job).unwrap().attempts + 1;
        self.apply(state_machine::Place { placements: vec![Placement { job, number, node: NODE }] });
        self.report(job, Progress::Started { at: Timestamp(self.now) });
    }

    pub fn finish(&mut self, job: JobId, outcome: Outcome, results: Vec<StepResult>) {
        let mut progress = Progress::finished(outcome, "a line of the log");
        if let Progress::Finished { steps, .. } = &mut progress {
            *steps = results;
        }
        self.report(job, progress);
    }

    fn report(&mut self, id: JobId, what: Progress) {
        let job = self.state.jobs.get(&id).unwrap();
        let report = AttemptReport { attempt: job.attempt_id(id), fence: job.fence, node: NODE, what };
        self.apply(Command::Report(report));
    }

    /// Builds the next batch, and removes it from the backlog.
    pub fn export(&mut self) -> Batch {
        let origin = Origin {
            attributes: [("service.name".to_owned(), "troupe".to_owned())].into(),
            base_url: "https://ci.example".to_owned(),
            repository_url: |repo| Some(repo.clone_url.clone()),
        };
        let batch = Batch::from_state(&self.state, &origin, &self.backlog.oldest(100));
        self.backlog.remove(&batch);
        batch
    }
}

pub fn job(run: u128, index: u16) -> JobId {
    JobId { run: RunId(run), index }
}

pub fn step(outcome: Option<Outcome>, started_at: u64, finished_at: u64) -> StepResult {
    StepResult {
        exit_code: None,
        signal: None,
        name: String::new(),
        outcome,
        started_at: Timestamp(started_at),
        finished_at: Timestamp(finished_at),
    }
}

pub fn decode(batch: &Batch) -> Vec<ResourceSpans> {
    ExportTraceServiceRequest::decode(&batch.body[..]).unwrap().resource_spans
}
