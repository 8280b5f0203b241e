//! The product's side: webhooks, the real expansion with real git, and the state machine.

use std::sync::Arc;
use std::time::Duration;

use domain::{
    AttemptId, BootId, Capacity, ClusterId, Fence, ForgeAccess, JobState, Labels, Outcome, Policy, Release,
    Resources, RunsOnTarget, Sealed, StatusApi, TokenId,
};
use expansion::delivery::{WorkflowSources, expand};
use forge::Forge;
use forge_sync::Connector;
use git::Mirrors;
use raft_store::replica::{Replica as _, SharedReplica};
use serde_json::Value;
use state_machine::{
    ApproveRun, AssignExpansion, AttemptReport, Command, InitCluster, NodeRegistration, Place, Placement,
    Progress, PutPolicy, PutRepo, RaiseRelease,
};
use tempfile::TempDir;

use crate::cluster::{Cluster, is_accepted};
use crate::model::Colour;
use crate::product;
use crate::world::{NODES, REPO};

pub struct Node {
    cluster: Arc<Cluster>,
    connector: Connector,
    sources: WorkflowSources,
    _mirrors: TempDir,
}

impl Node {
    pub fn start(clone_url: String) -> Self {
        let cluster = Arc::new(Cluster::default());
        let dir = tempfile::tempdir().unwrap();
        let mirrors = Mirrors::new(dir.path().to_owned(), Duration::from_secs(120));
        let node = Self {
            connector: Connector::new(
                Arc::clone(&cluster) as _,
                Default::default(),
                None,
                Default::default(),
            ),
            sources: WorkflowSources::new(mirrors, Arc::default(), Default::default()),
            cluster,
            _mirrors: dir,
        };

        let old_defaults = None.into();
        node.must(InitCluster {
            cluster: ClusterId(1),
            token: TokenId(1),
            token_hash: [1; 32],
            old_defaults,
        });
        node.must(NodeRegistration {
            node: NODES[0],
            name: "n1".parse().unwrap(),
            boot: BootId(1),
            cluster_addr: "h:1".to_owned(),
            http_addr: "h:2".to_owned(),
            labels: Labels::from_iter(["linux"]),
            capacity: Capacity { resources: Resources { cpu_millis: 99_000, memory_mib: 99_000 }, slots: 9 },
            version: format!("{}.0", Release::current()),
        });
        node.must(RaiseRelease { to: Release::current() });
        node.add_repo(clone_url);

        let linux = RunsOnTarget { labels: ["linux".to_owned()].into(), ..RunsOnTarget::default() };
        let mut policy = Policy::default();
        policy.runs_on.insert("vendor-*".to_owned(), linux);
        let put = PutPolicy { policy: Arc::new(policy) };
        assert!(is_accepted(&node.cluster.0.lock().apply(Some(TokenId(1)), put.into())));
        node
    }

    fn add_repo(&self, clone_url: String) {
        let sealed = Sealed(Arc::from([1]));
        let repo = self.cluster.state().new_repo("team/demo".parse().unwrap(), clone_url, sealed.clone());

        let status = StatusApi { forge: "github".to_owned(), api_url: String::new(), token: sealed.clone() };
        self.must(PutRepo {
            access: ForgeAccess { status: Some(status), ..ForgeAccess::default() },
            checks: repo.checks,
            trust: repo.trust,
            ..PutRepo::new(REPO, repo.name, repo.clone_url, sealed)
        });
    }

    /// Returns the fence that the command has set, if it sets one.
    fn must(&self, command: impl Into<Command>) -> Fence {
        let mut log = self.cluster.0.lock();
        let reply = log.apply(None, command.into());
        assert!(is_accepted(&reply), "{reply:?}");
        log.news.drain(..).for_each(|applied| applied.invariants.unwrap());
        Fence(log.index)
    }

    /// Takes a webhook, and runs its jobs. `passes` gives the result of a workflow, by its path.
    pub async fn receive(&self, event: &str, body: &Value, passes: impl Fn(&str) -> bool) {
        let id = self.cluster.0.lock().index.to_string();
        let webhook = forge::recover(Forge::GitHub, &id, event, body.to_string().as_bytes()).unwrap();
        for command in self.connector.admit(REPO, webhook.deliveries()).await.unwrap().commands() {
            self.must(command);
        }

        let replica: SharedReplica = Arc::clone(&self.cluster) as _;
        for (&delivery, ()) in self.cluster.state().pending_deliveries.iter() {
            let fence = self.must(AssignExpansion { delivery, node: NODES[0] });
            expand(&replica, &self.sources, delivery, fence).await;

            let state = self.cluster.state();
            let outcome = &state.deliveries.get(&delivery).unwrap().state;
            assert!(!state.pending_deliveries.contains(&delivery), "{outcome:?}");
        }

        self.run_jobs(passes);
    }

    fn run_jobs(&self, passes: impl Fn(&str) -> bool) {
        let state = self.cluster.state();
        let node = NODES[0];
        for (&job, _) in
            state.jobs.iter().filter(|(id, job)| job.state == JobState::Queued && !state.lacks_node(**id))
        {
            self.must(Place { placements: vec![Placement { job, number: 1, node }] });

            let attempt = AttemptId { job, number: 1 };
            let fence = self.cluster.state().jobs.get(&job).unwrap().fence;
            let path = &state.runs.get(&job.run).unwrap().path;
            let outcome = if passes(path) { Outcome::Succeeded } else { Outcome::Failed };
            for what in [Progress::Started { at: state.now }, Progress::finished(outcome, "")] {
                self.must(AttemptReport { attempt, fence, node, what });
            }
        }
    }

    /// Approves the commit's runs that wait for it. Returns false if there is none.
    pub fn approve(&self, commit: &str) -> bool {
        let state = self.cluster.state();
        let own = state.runs_reporting_on(Some(REPO), commit).map(|(id, _)| id);
        let waiting = Vec::from_iter(own.filter(|id| state.unapproved.contains(id)));
        for &run in &waiting {
            self.must(ApproveRun { run, sender: "ada".to_owned() });
        }
        !waiting.is_empty()
    }

    /// Returns the colour of the one status of a commit.
    pub fn status(&self, commit: &str) -> Colour {
        product::colour_of(self.cluster.state().verdict(REPO, commit).result)
    }
}
