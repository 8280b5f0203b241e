//! Test support: stores with their ports and directories, which can be started and stopped.

use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use clock::SystemClock;
use cluster_state::ClusterState;
use domain::{NodeId, TokenId};
use fixtures::wait::{self, Wait};
use raft_store::disk::LocalDisk;
use raft_store::{
    AuthorizedStore, Bearer, Compaction, LogSizes, Options, Store, TOKEN_FILE, Timings, Voting, identity,
};
use sha2::{Digest, Sha256};
use state_machine::Command;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use transport::{Dialer, Files, Identity, Limits, Port, Protocol, ca};

pub use fixtures::Result;

const SECRET: &str = "troupe_admin";
pub static ADMIN: LazyLock<Bearer> = LazyLock::new(|| Bearer::new(SECRET));

/// Timeout for a condition, long enough for a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

struct Running {
    store: Store,
    stop: CancellationToken,
    port: JoinSet<()>,
}

struct Node {
    name: String,
    addr: String,
    files: Files,
    running: Option<Running>,
}

pub struct Nodes {
    dir: tempfile::TempDir,
    ca: PathBuf,
    expect: usize,
    seeds: Vec<String>,
    nodes: Vec<Node>,
    /// Whether a new cluster gets [`ADMIN`] as its first token.
    pub has_known_token: bool,
    pub voting: Voting,
    pub compaction: Compaction,
}

impl Nodes {
    /// Creates `count` nodes that expect `expect` nodes for a new cluster. Starts none of them.
    pub fn new(count: usize, expect: usize) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let ca = dir.path().join("ca");
        ca::init(&ca)?;
        Self::with(dir, ca, "n", count, expect, Vec::new())
    }

    /// Creates more nodes with the same CA and the seeds of the others.
    pub fn beside(other: &Nodes, count: usize, expect: usize) -> Result<Self> {
        Self::with(tempfile::tempdir()?, other.ca.clone(), "m", count, expect, other.seeds.clone())
    }

    fn with(
        dir: tempfile::TempDir,
        ca: PathBuf,
        prefix: &str,
        count: usize,
        expect: usize,
        mut seeds: Vec<String>,
    ) -> Result<Self> {
        let mut nodes = Vec::new();
        for n in 0..count {
            let name = format!("{prefix}{n}");
            // Choose the ports before any node runs, because all nodes must know all addresses.
            let addr = fixtures::own_address()?.to_string();
            let files = ca::issue(&ca, &dir.path().join(&name).join("tls"), &name.parse()?, 30)?;
            seeds.push(addr.clone());
            nodes.push(Node { name, addr, files, running: None });
        }
        Ok(Self {
            dir,
            ca,
            expect,
            seeds,
            nodes,
            has_known_token: true,
            voting: Voting::default(),
            compaction: Compaction::default(),
        })
    }

    pub fn data_dir(&self, n: usize) -> PathBuf {
        self.dir.path().join(&self.nodes[n].name).join("data")
    }

    /// Adds a node that the cluster admits, as it would with a join token. Does not start it.
    pub async fn admit(&mut self, name: &str) -> Result<usize> {
        let n = self.nodes.len();
        let addr = fixtures::own_address()?.to_string();
        let files = ca::issue(&self.ca, &self.dir.path().join(name).join("tls"), &name.parse()?, 30)?;
        self.nodes.push(Node { name: name.to_owned(), addr: addr.clone(), files, running: None });
        let data_dir = self.data_dir(n);
        let node = identity::load_or_create(&LocalDisk, &data_dir)?;
        let leader = self.leader().await?;
        let store = self.store(leader);
        let cluster = store.state().cluster.ok_or("no cluster")?;
        std::fs::write(data_dir.join("joined"), format!("{cluster}\n"))?;
        let hash = Sha256::digest(name).into();
        let expires_at = store.state().now.plus_millis(60_000);
        let token = Command::from(state_machine::CreateJoinToken {
            id: TokenId(n as u128),
            name: name.to_owned(),
            hash,
            expires_at,
        });
        store.propose(token).await?.accepted()?;
        let name = name.parse()?;
        let request = [1; 32];
        let join =
            Command::from(state_machine::Join { token_hash: hash, node, name, cluster_addr: addr, request });
        store.propose(join).await?.accepted()?;
        Ok(n)
    }

    pub fn id(&self, n: usize) -> Result<NodeId> {
        Ok(identity::load_or_create(&LocalDisk, &self.data_dir(n))?)
    }

    /// The address of a node's cluster port.
    pub fn addr(&self, n: usize) -> &str {
        &self.nodes[n].addr
    }

    /// Gives a stopped node another address.
    pub fn move_away(&mut self, n: usize) -> Result {
        self.nodes[n].addr = fixtures::own_address()?.to_string();
        Ok(())
    }

    /// Waits until a node sees the cluster in the wanted state.
    pub async fn sees(&self, n: usize, what: &str, wanted: impl Fn(&Store) -> bool) -> Result {
        let look = async || {
            wait::saw(format_args!("{:?}", self.store(n).status()));
            wanted(self.store(n)).then_some(())
        };
        Ok(Wait::new(what).try_until(look).await?)
    }

    pub async fn start_all(&mut self) -> Result {
        for n in 0..self.nodes.len() {
            self.start(n).await?;
        }
        Ok(())
    }

    pub async fn start(&mut self, n: usize) -> Result {
        let data_dir = self.data_dir(n);
        if self.has_known_token {
            std::fs::create_dir_all(&data_dir)?;
            std::fs::write(data_dir.join(TOKEN_FILE), SECRET)?;
        }

        let seeds = self.seeds.clone();
        let expect = self.expect;
        let pace = (self.voting, self.compaction);
        let node = &mut self.nodes[n];
        node.running = Some(start(node, &data_dir, (seeds, expect), pace).await?);
        Ok(())
    }

    pub async fn stop(&mut self, n: usize) {
        if let Some(mut running) = self.nodes[n].running.take() {
            running.store.shutdown().await;
            running.stop.cancel();
            while running.port.join_next().await.is_some() {}
        }
    }

    pub async fn stop_all(&mut self) {
        for n in 0..self.nodes.len() {
            self.stop(n).await;
        }
    }

    pub fn store(&self, n: usize) -> &Store {
        &self.nodes[n].running.as_ref().expect("the node runs").store
    }

    pub fn admin(&self, n: usize) -> AuthorizedStore<'_> {
        self.store(n).on_behalf_of(&ADMIN)
    }

    pub fn stores(&self) -> impl Iterator<Item = &Store> {
        self.nodes.iter().filter_map(|node| node.running.as_ref()).map(|running| &running.store)
    }

    /// Waits for a leader among the running nodes.
    pub async fn leader(&self) -> Result<usize> {
        let running = self.nodes.iter().enumerate().filter_map(|(n, node)| Some((n, node.running.as_ref()?)));
        let waits: Vec<_> = running
            .map(|(n, running)| {
                let mut leadership = running.store.leadership();
                Box::pin(async move { leadership.wait_for(|l| l.is_me).await.map(|_| n) })
            })
            .collect();
        let (leader, _) = tokio::time::timeout(PATIENCE, futures::future::select_ok(waits)).await??;
        Ok(leader)
    }

    /// Waits until the state of every running node is as wanted.
    pub async fn all_have(&self, wanted: impl Fn(&ClusterState) -> bool) -> Result {
        for store in self.stores() {
            let mut applied = store.applied();
            let reached = applied.wait_for(|_| wanted(&store.state()));
            tokio::time::timeout(PATIENCE, reached).await??;
        }
        Ok(())
    }

    /// Waits until all running nodes have applied the same index, and compares the hashes of their states.
    pub async fn hashes_agree(&self) -> Result {
        let check = async {
            loop {
                let seen: Vec<_> = self.stores().map(|store| store.view().current()).collect();
                if seen.windows(2).all(|pair| pair[0].index == pair[1].index) {
                    return seen.windows(2).all(|pair| pair[0].state.hash() == pair[1].state.hash());
                }
                tokio::task::yield_now().await;
            }
        };
        if tokio::time::timeout(PATIENCE, check).await? {
            Ok(())
        } else {
            Err("hashes differ at one index".into())
        }
    }
}

async fn start(
    node: &Node,
    data_dir: &Path,
    (seeds, expect): (Vec<String>, usize),
    (voting, compaction): (Voting, Compaction),
) -> Result<Running> {
    let identity = Identity::load(node.files.clone())?;
    let port = Port::bind(&node.addr, identity.clone(), Limits::default()).await?;
    let incoming = port.incoming(Protocol::Raft)?;
    let stop = CancellationToken::new();
    let mut tasks = JoinSet::new();
    tasks.spawn(port.run(stop.clone(), Default::default()));
    let opened = Store::open(Options {
        data_dir: data_dir.to_owned(),
        node: identity::load_or_create(&LocalDisk, data_dir)?,
        boot: domain::BootId::new(0, rand::random()),
        name: node.name.parse()?,
        cluster_addr: node.addr.clone(),
        seeds,
        bootstrap_expect: expect,
        tasks: Default::default(),
        transport: Arc::new(Dialer::new(identity)),
        incoming: Box::new(incoming),
        disk: Arc::new(LocalDisk),
        clock: Arc::new(SystemClock),
        timings: Timings { propose: Duration::from_secs(8), ..Timings::default() },
        voting,
        log_sizes: LogSizes::default(),
        min_free: 0,
        compaction,
    })
    .await;
    if opened.is_err() {
        // Dropping the tasks would not wait for the listener to close, and the next start needs its address.
        tasks.shutdown().await;
    }
    Ok(Running { store: opened?, stop, port: tasks })
}
