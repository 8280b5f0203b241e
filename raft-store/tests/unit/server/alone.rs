//! Test support: one node behind a real cluster port, and callers that connect to it.

use std::path::Path;
use std::sync::Arc;

use clock::SystemClock;
use domain::{AttemptId, BootId, Capacity, Fence, JobId, NodeId, Resources, RunId, Timestamp, TokenId};
use raft_store::disk::LocalDisk;
use raft_store::internals::members::{AddressBook, JoinedCluster};
use raft_store::internals::network::{Connector, PEER_TIMEOUT};
use raft_store::{Compaction, LogSizes, Options, StateMachine, Store, Timings, Voting};
use state_machine::{AttemptReport, Command, NodeRegistration, Progress};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use transport::{Dialer, Identity, Limits, Link, Port, Protocol, ca};

pub(crate) type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The id of the node. Its name is `me`.
pub(crate) const ME: u64 = 11;

pub(crate) struct Alone {
    pub(crate) store: Store,
    pub(crate) addr: String,
    /// The node's own certificate.
    pub(crate) mine: Identity,
    /// Links to the node's actors that members have opened.
    pub(crate) actors: mpsc::Receiver<Link>,
    _port: JoinSet<()>,
}

impl Alone {
    /// Starts the node. All its files, and those of its CA, are in `dir`.
    pub(crate) async fn start(dir: &Path, bootstrap_expect: usize) -> Result<Self> {
        ca::init(&dir.join("ca"))?;
        let mine = identity(dir, "me")?;
        let port = Port::bind("127.0.0.1:0", mine.clone(), Limits::default()).await?;
        let addr = port.local_addr()?.to_string();
        let incoming = port.incoming(Protocol::Raft)?;
        let of_actors = port.incoming(Protocol::Actors)?;
        let strangers = port.join_connections()?;
        let signer = ca::Signer::load(&dir.join("ca/ca.pem"), &dir.join("ca/ca-key.pem"))?;
        let mut tasks = JoinSet::new();
        tasks.spawn(port.run(CancellationToken::new(), Default::default()));
        let store = Store::open(Options {
            data_dir: dir.join("data"),
            node: NodeId(ME),
            boot: BootId(1),
            name: "me".parse()?,
            cluster_addr: addr.clone(),
            seeds: Vec::new(),
            bootstrap_expect,
            tasks: Default::default(),
            transport: Arc::new(Dialer::new(mine.clone())),
            incoming: Box::new(incoming),
            disk: Arc::new(LocalDisk),
            clock: Arc::new(SystemClock),
            timings: Timings::default(),
            voting: Voting::default(),
            log_sizes: LogSizes::default(),
            min_free: 0,
            compaction: Compaction::default(),
        })
        .await?;
        store.accept_joins(
            strangers,
            Some(signer),
            Arc::new(|| Err("this member hands out no keys".to_owned())),
        );
        let actors = store.members_only(of_actors);
        Ok(Self { store, addr, mine, actors, _port: tasks })
    }

    /// Starts a node that forms a cluster of its own and leads it.
    pub(crate) async fn begun(dir: &Path) -> Result<Self> {
        let alone = Self::start(dir, 1).await?;
        let mut applied = alone.store.applied();
        let begun = applied.wait_for(|_| alone.store.state().cluster.is_some());
        tokio::time::timeout(PEER_TIMEOUT, begun).await??;
        Ok(alone)
    }

    /// Admits a node that never comes.
    pub(crate) async fn admit(&self, node: u64, name: &str) -> Result {
        let token_hash = [node as u8; 32];
        let state = self.store.state();
        let id = TokenId(node.into());
        let expires_at = state.now.plus_millis(60_000);
        let made = Command::from(state_machine::CreateJoinToken {
            id,
            name: name.to_owned(),
            hash: token_hash,
            expires_at,
        });
        let node = NodeId(node);
        let cluster_addr = "127.0.0.1:1".to_owned();
        let join = Command::from(state_machine::Join {
            token_hash,
            node,
            name: name.parse()?,
            cluster_addr,
            request: [0; 32],
        });
        for command in [made, join] {
            self.store.propose(command).await?.accepted()?;
        }
        Ok(())
    }
}

/// The command with which a node of this release registers.
pub(crate) fn register(node: u64, name: &str, version: &str) -> Command {
    Command::RegisterNode(NodeRegistration {
        node: NodeId(node),
        name: name.parse().expect("a good name"),
        boot: BootId(1),
        cluster_addr: String::new(),
        http_addr: String::new(),
        labels: Default::default(),
        capacity: Capacity { resources: Resources { cpu_millis: 0, memory_mib: 0 }, slots: 0 },
        version: version.to_owned(),
    })
}

/// Issues a certificate of the CA in `dir`.
pub(crate) fn identity(dir: &Path, name: &str) -> Result<Identity> {
    Ok(Identity::load(ca::issue(&dir.join("ca"), &dir.join(name), &name.parse()?, 1)?)?)
}

/// The report of a node that an attempt has started there.
pub(crate) fn report(node: u64) -> Command {
    let attempt = AttemptId { job: JobId { run: RunId(1), index: 0 }, number: 1 };
    let what = Progress::Started { at: Timestamp(1) };
    Command::Report(AttemptReport { attempt, fence: Fence(1), node: NodeId(node), what })
}

/// A caller with this certificate that claims to be the node `from`.
pub(crate) fn caller(dir: &Path, identity: Identity, from: u64) -> Result<Connector> {
    Ok(Connector {
        transport: Arc::new(Dialer::new(identity)),
        disk: Arc::new(LocalDisk),
        from,
        boot: None,
        view: StateMachine::open(Arc::new(LocalDisk), &dir.join("nothing"))?.view(),
        addresses: AddressBook::default(),
        joined: JoinedCluster::default(),
        connect_timeout: PEER_TIMEOUT,
        guest: false,
    })
}
