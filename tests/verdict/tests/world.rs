//! A cluster with one repository and its forge, and the model that watches both.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::invariants::{check_state, check_step};
use cluster_state::{ClusterState, status_name};
use domain::{
    BootId, Capacity, ClusterId, ConnectionKind, ConnectionSettings, JobId, KeyId, Labels, NodeId,
    NodeProperties, Release, Reply, RepoId, Resources, Right, RunId, Sealed, Timestamp, TokenId, TrustLevel,
};
use rand::prelude::*;
use state_machine::{
    AnnounceTraits, Apply, Command, CreateToken, Entry, JobStatusSent, NodeRegistration, NoticeSent,
    PutConnection, RaiseRelease,
};

use crate::model::{Model, Violation};

pub const REPO: RepoId = RepoId(1);
pub const CONNECTION: &str = "forge";
/// The second node is in a pool whose level changes.
pub const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];
pub const POOL: &str = "side";
pub const ADMIN: TokenId = TokenId(1);
pub const DEVELOPERS: [TokenId; 2] = [TokenId(2), TokenId(3)];

pub struct World {
    pub state: ClusterState,
    pub model: Model,
    /// The names of the commands that were not refused.
    pub accepted: BTreeSet<&'static str>,
    /// Whether the forge shows each status as green, by commit and name.
    forge: BTreeMap<(String, String), bool>,
    random: StdRng,
    index: u64,
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut world = Self {
            state: ClusterState { cluster: Some(ClusterId(1)), ..ClusterState::default() },
            model: Model::default(),
            accepted: BTreeSet::new(),
            forge: BTreeMap::new(),
            random: StdRng::seed_from_u64(seed),
            index: 0,
        };
        for node in NODES {
            world.must(NodeRegistration {
                node,
                name: format!("n{}", node.0).parse().unwrap(),
                boot: BootId(1),
                cluster_addr: "h:1".to_owned(),
                http_addr: "h:2".to_owned(),
                labels: Labels::from_iter(["linux"]),
                capacity: Capacity {
                    resources: Resources { cpu_millis: 999_000, memory_mib: 999_000 },
                    slots: 999,
                },
                version: "0.4.0".to_owned(),
            });
            world.model.machines.insert(node, TrustLevel::ProtectedRef);
        }
        world.must(RaiseRelease { to: Release::FOURTH });
        world.state.secret_keys.insert(NODES[0], Arc::from([KeyId([1; 4])]));
        let traits = Arc::new(NodeProperties { pool: POOL.to_owned(), ..NodeProperties::default() });
        world.must(AnnounceTraits { node: NODES[1], boot: BootId(1), traits });
        for id in [ADMIN].into_iter().chain(DEVELOPERS) {
            let right = if id == ADMIN { Right::Admin } else { Right::Submit };
            let hash = [id.0 as u8; 32];
            world.must(CreateToken {
                id,
                name: id.to_string(),
                hash,
                right,
                expires_at: None,
                grant: None.into(),
            });
        }
        let settings = ConnectionSettings {
            kind: ConnectionKind::Gitea,
            url: "https://forge.example".to_owned(),
            api_url: String::new(),
            client_id: String::new(),
            secrets: Sealed::default(),
            groups: vec!["acme".to_owned(), "labs".to_owned()],
            enable_all: Vec::new(),
            groups_claim: String::new(),
            scopes: Vec::new(),
            app_url: String::new(),
            has_forge_names: false.into(),
        };
        world.must(PutConnection {
            name: CONNECTION.into(),
            settings: Arc::new(settings),
            expected_version: None,
        });
        world.enable_repo();
        world.set_environment(true, true);
        world
    }

    pub fn draw(&mut self, below: usize) -> usize {
        self.random.random_range(0..below)
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.draw(count) == 0
    }

    pub fn pick<T>(&mut self, all: impl IntoIterator<Item = T>) -> Option<T> {
        all.into_iter().choose(&mut self.random)
    }

    pub fn developer(&mut self) -> TokenId {
        DEVELOPERS[self.draw(2)]
    }

    /// Returns a number that no id has yet. The ids of deliveries for `workflow_run` differ from their runs' in the low bits.
    pub fn new_id(&mut self) -> u128 {
        self.index += 1;
        u128::from(self.index) << 80
    }

    pub fn must(&mut self, command: impl Into<Command>) {
        let command = command.into();
        assert!(self.apply(None, command.clone()), "{command:?}");
    }

    /// Returns whether the command was accepted.
    pub fn apply(&mut self, by: Option<TokenId>, command: impl Into<Command>) -> bool {
        let entry = Entry { by: by.into(), ..Entry::new(Timestamp(1_000_000 + self.index), command.into()) };
        let before = self.state.clone();
        self.index += 1;
        let (reply, _) = self.state.apply(self.index, &entry);
        assert_eq!(check_step(&before, &self.state), Ok(()));
        // The whole state takes long to check, and a broken one stays broken.
        if self.index.is_multiple_of(50) {
            assert_eq!(check_state(&self.state), Ok(()));
        }
        let open = self.state.reviews.iter().filter(|(_, review)| review.is_open());
        self.model.asked.extend(open.map(|(job, _)| *job));
        let is_accepted = !matches!(reply, Reply::Refused(_) | Reply::Placed { placed: 0, .. });
        self.accepted.extend(is_accepted.then(|| entry.command.name()));
        is_accepted
    }

    /// Sends what waits in the outbox, as the leader does. Then checks all that the forge shows as green.
    pub fn send_statuses(&mut self) -> Result<(), Violation> {
        let state = self.state.clone();
        let of_runs = state.outbox.iter().map(|(run, notice)| (*run, None, notice.fence));
        let of_jobs = state.job_outbox.iter().map(|(job, fence)| (job.run, Some(job.index), *fence));
        let mut changed = BTreeSet::new();
        for (run, job, fence) in of_runs.chain(of_jobs) {
            let commit = state.runs.get(&run).unwrap().event.status_commit();
            if let Some(status) = state.commit_status(run, job) {
                self.forge.insert((commit.to_owned(), status.name), status.result.passes());
                changed.insert(commit);
            }
            match job {
                None => self.must(NoticeSent { run, fence }),
                Some(index) => self.must(JobStatusSent { job: JobId { run, index }, fence }),
            }
        }
        let repo = state.repos.get(&REPO).unwrap();
        for ((commit, name), _) in
            self.forge.iter().filter(|((commit, _), is_green)| **is_green && changed.contains(&**commit))
        {
            let has_name = |run: RunId, key: &str| {
                let Some(run) = state.runs.get(&run) else { return false };
                [None, Some(key)].into_iter().any(|job| status_name(repo, run, job) == *name)
            };
            self.model.check_green(commit, name, has_name)?;
        }
        Ok(())
    }
}
