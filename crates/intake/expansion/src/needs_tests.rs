//! Tests the context `needs` with workflow files that are expanded and run in a replicated state.

use std::sync::Arc;

use domain::{
    AttemptId, BootId, Capacity, DeliveryId, Event, EventKind, Fence, NodeId, Reply, Resources, RunId,
    Sealed, Timestamp,
};
use state_machine::{Apply, AttemptReport, Command, Entry, NodeRegistration, Placement, Progress};
use workflow::ExpansionInput;
use workflow::model::Files;

use cluster_state::ClusterState;
use domain::{JobId, Outcome, RepoId};
use job_context::contexts::needs::context;
use workflow::contexts::RunFacts;

use crate::run_factory::RunFactory;

const NODE: NodeId = NodeId(1);
const REPO: RepoId = RepoId(1);

struct Called(&'static str);

impl Files for Called {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        (uses == "./w/called.yml").then(|| self.0.as_bytes().to_vec())
    }
}

struct Cluster {
    state: ClusterState,
    index: u64,
    run: RunId,
}

impl Cluster {
    fn done(&mut self, command: Command) {
        self.index += 1;
        // Each command gets a later time than the one before.
        let entry = Entry::new(Timestamp(1_000_000 + self.index), command);
        let (reply, _) = self.state.apply(self.index, &entry);
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }

    /// Creates a run from one workflow file and another one that it calls.
    fn of(caller: &str, called: &'static str) -> Self {
        let mut cluster = Self { state: ClusterState::default(), index: 0, run: RunId(0) };
        cluster.done(Command::RegisterNode(NodeRegistration {
            node: NODE,
            name: "n".parse().expect("a good name"),
            boot: BootId(1),
            cluster_addr: String::new(),
            http_addr: String::new(),
            labels: ["x".to_owned()].into_iter().collect(),
            capacity: Capacity { resources: Resources { cpu_millis: 9000, memory_mib: 9000 }, slots: 99 },
            version: String::new(),
        }));
        cluster.done(
            state_machine::PutRepo::new(
                REPO,
                "o/r".parse().expect("a good name"),
                "https://example.com/o/r".to_owned(),
                Sealed(Arc::from(&b"a sealed secret"[..])),
            )
            .into(),
        );
        let repo = REPO;
        let name = "V".to_owned();
        let value = "of the repository".to_owned();
        cluster.done(state_machine::PutVariable { repo, name, value }.into());
        let git_ref = "refs/heads/main".to_owned();
        let event = Event { git_ref: git_ref.clone(), ..Event::new(EventKind::Push) };
        let facts = RunFacts::default();
        let files = Called(called);
        let occasion =
            ExpansionInput { event: &event, only_path: "", facts: &facts, files: &files, changed: &|_| None };
        let file = ("ci.yml".to_owned(), caller.as_bytes().to_vec());
        let runs = workflow::expand(&[file], &occasion, &mut RunFactory);
        assert_eq!(runs[0].error, None);
        cluster.run = runs[0].id;
        let delivery = DeliveryId(1);
        let key = "k".to_owned();
        let only_path = String::new();
        cluster.done(
            state_machine::AcceptDelivery { id: delivery, repo, key, digest: [1; 32], event, only_path }
                .into(),
        );
        cluster.done(state_machine::AssignExpansion { delivery, node: NODE }.into());
        cluster.done(
            state_machine::ExpandDelivery {
                delivery,
                fence: Fence(cluster.index),
                commit: "c".repeat(40),
                git_ref,
                payload: String::new(),
                runs,
                summary: None.into(),
                reason: String::new(),
                triggers: None,
                finding: Default::default(),
                numbers_from: None,
                merge: None.into(),
                verified: None.into(),
            }
            .into(),
        );
        cluster
    }

    fn job(&self, key: &str) -> JobId {
        let found = self.state.jobs_of(self.run).find(|(_, job)| &*job.key == key);
        found.map(|(id, _)| id).unwrap_or_else(|| panic!("no job {key}"))
    }

    fn finish(&mut self, key: &str, outcome: Outcome, told: &[(&str, &str)]) {
        let job = self.job(key);
        self.done(state_machine::Place { placements: vec![Placement { job, number: 1, node: NODE }] }.into());
        let fence = self.state.jobs.get(&job).expect("it is there").fence;
        let mut what = Progress::finished(outcome, "");
        if let Progress::Finished { outputs, .. } = &mut what {
            *outputs = told.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        }
        let attempt = AttemptId { job, number: 1 };
        self.done(Command::Report(AttemptReport { attempt, fence, node: NODE, what }));
    }

    /// The value at a path in a job's `needs`.
    fn seen(&self, key: &str, path: &[&str]) -> String {
        workflow::contexts::text_at(&context(&self.state, self.job(key)).expect("small outputs"), path)
    }
}

const CALLED: &str = "on:\n  workflow_call:\n    inputs: {who: {type: string, default: nobody}}\n    outputs:\n      said: {value: '${{ jobs.say.outputs.it }}'}\n      all: {value: '${{ inputs.who }} ${{ github.ref }} ${{ vars.V }}'}\njobs:\n  say: {runs-on: x, outputs: {it: y}, steps: [{run: x}]}\n";

#[test]
fn called_workflow_outputs_use_its_own_inputs_and_the_run() {
    let caller = "on: push\njobs:\n  c: {uses: ./w/called.yml, with: {who: ada}}\n  after: {needs: c, runs-on: x, steps: [{run: x}]}\n";
    let mut cluster = Cluster::of(caller, CALLED);
    cluster.finish("c/say", Outcome::Succeeded, &[("it", "yes")]);
    assert_eq!(cluster.seen("after", &["c", "result"]), "success");
    assert_eq!(cluster.seen("after", &["c", "outputs", "said"]), "yes");
    let all = cluster.seen("after", &["c", "outputs", "all"]);
    assert_eq!(all, "ada refs/heads/main of the repository");
}

#[test]
fn matrix_of_called_workflows_has_outputs_of_the_last_success() {
    let caller = "on: push\njobs:\n  c:\n    strategy: {fail-fast: false, matrix: {n: [1, 2, 3, 4]}}\n    uses: ./w/called.yml\n  after: {needs: c, if: always(), runs-on: x, steps: [{run: x}]}\n";
    let mut cluster = Cluster::of(caller, CALLED);
    cluster.finish("c (2)/say", Outcome::Succeeded, &[("it", "two")]);
    cluster.finish("c (1)/say", Outcome::Succeeded, &[("it", "one")]);
    cluster.finish("c (4)/say", Outcome::Succeeded, &[]);
    cluster.finish("c (3)/say", Outcome::Failed, &[("it", "three")]);
    assert_eq!(cluster.seen("after", &["c", "result"]), "failure");
    assert_eq!(cluster.seen("after", &["c", "outputs", "said"]), "one");
}
