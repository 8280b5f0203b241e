//! What only old logs need: the rules of old editions and releases, and the steps from one release to the next.
//!
//! All other tests start their clusters at the current release. Add nothing here for a new feature.

mod editions;
mod marks;
mod migration;
mod old_rules;
mod refs;
mod releases;
mod verdicts;
mod warm_ups;
mod workers;

use domain::replay::Preset;
use domain::{ClusterId, Release, Repo, RepoId, Sealed, TokenId};
use state_machine::{InitCluster, NodeRegistration, PutRepo, RaiseRelease, SwitchPreset};

use crate::support::{Cluster, NODE, REPO, node_facts};

const OTHER: RepoId = RepoId(2);
/// The first token of [`Cluster::in_edition`].
const ADMIN: u128 = 200;

fn node_of(node: u64, release: Release) -> NodeRegistration {
    NodeRegistration { version: release.to_string(), ..node_facts(node) }
}

/// Returns an empty cluster whose runs start in the order of their arrival, and fail only at their end.
pub fn cluster_with_arrival_order() -> Cluster {
    let mut cluster = Cluster::before_agreement();
    cluster.state.release = Release::SIXTH;
    cluster.state.recorded_defaults.insert((), Preset::V0_4);
    cluster
}

impl Cluster {
    /// A cluster with one node, and one repository with the defaults of the release.
    fn founded_with(release: Release) -> Self {
        let mut cluster = Self::before_agreement();
        cluster.upgrade_to(release);
        cluster.add_repo(REPO, "o/r");
        cluster
    }

    /// A cluster of release 0.6 that was founded with this edition, with one node and one repository.
    fn in_edition(preset: Preset) -> Self {
        let mut cluster = Self::before_agreement();
        cluster.done(InitCluster {
            cluster: ClusterId(1),
            token: TokenId(ADMIN),
            token_hash: [200; 32],
            old_defaults: Some(preset).into(),
        });
        cluster.upgrade_to(Release::SIXTH);
        cluster.add_repo(REPO, "o/r");
        cluster
    }

    fn upgrade_to(&mut self, release: Release) {
        self.register(node_of(NODE.0, release));
        if self.state.release < release {
            self.done(RaiseRelease { to: release });
        }
    }

    fn switch_to(&mut self, to: Preset) {
        self.done(SwitchPreset { to, includes_cluster: true, repos: vec![REPO] });
    }

    /// Returns the command that registers a repository with the cluster's defaults.
    fn registration_of(&self, id: RepoId, name: &str) -> PutRepo {
        let clone_url = format!("https://example.com/{name}");
        let repo = self.state.new_repo(name.parse().expect("a good name"), clone_url, Sealed([1].into()));
        PutRepo::from_record(id, repo)
    }

    fn add_repo(&mut self, id: RepoId, name: &str) {
        self.reply(self.registration_of(id, name).into());
    }

    fn repo(&self) -> &Repo {
        self.state.repos.get(&REPO).expect("it is registered")
    }

    /// Chooses options, as `troupe repo add` does for a known repository.
    fn choose(&mut self, choices: &serde_json::Value) {
        let mut repo = self.repo().clone();
        for (key, value) in choices.as_object().expect("keys and values") {
            cluster_state::options::find(key).expect("the table has it").set(&mut repo, value);
        }
        self.reply(PutRepo::from_record(REPO, repo).into());
    }
}
