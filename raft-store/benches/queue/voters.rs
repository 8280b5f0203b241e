//! A cluster on loopback. Each voter is this program, started again with the same arguments, and has a store
//! with the default settings. It talks to its parent in lines, over standard input and output.

use std::env;
use std::net::TcpListener;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use clock::SystemClock;
use cluster_state::ClusterState;
use domain::{NodeId, Release};
use raft_store::disk::LocalDisk;
use raft_store::{
    Bearer, Client, ClientOptions, Compaction, LogSizes, Options, Store, TOKEN_FILE, Timings, Voting,
    identity,
};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::unix::pipe;
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use transport::{Dialer, Identity, Limits, Port, Protocol, ca};

use crate::{Result, jobs};

/// The variable that makes a process a voter: its number, all addresses and the cluster's directory, as JSON.
const VOTER: &str = "QUEUE_BENCH_VOTER";
/// A wait fails when no entry is applied for this long.
const PATIENCE: Duration = Duration::from_secs(60);

/// Dropping it kills the voters and removes their data.
pub struct Cluster {
    pub processes: Vec<Process>,
    seeds: Vec<String>,
    dir: TempDir,
}

pub struct Process {
    _child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Process {
    pub async fn read_line(&mut self) -> Result<String> {
        Ok(self.output.next_line().await?.ok_or("a voter has failed; its error is above")?)
    }

    pub async fn write_line(&mut self, line: &str) -> Result {
        Ok(self.input.write_all(format!("{line}\n").as_bytes()).await?)
    }
}

impl Cluster {
    pub fn start(voters: usize) -> Result<Self> {
        // The system's temporary directory may be in memory, where a sync costs nothing.
        let parent = env::var_os("BENCH_DIR").unwrap_or_else(|| env!("CARGO_TARGET_TMPDIR").into());
        std::fs::create_dir_all(&parent)?;
        let dir = tempfile::tempdir_in(parent)?;
        ca::init(&dir.path().join("ca"))?;
        let seeds = free_addresses(voters)?;
        let mut processes = Vec::new();
        for number in 0..voters {
            let mut child = Command::new(env::current_exe()?)
                .args(env::args().skip(1))
                .env(VOTER, serde_json::to_string(&(number, &seeds, dir.path()))?)
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .kill_on_drop(true)
                .spawn()?;
            let (input, output) =
                child.stdin.take().zip(child.stdout.take()).ok_or("a voter has no pipes")?;
            processes.push(Process { _child: child, input, output: BufReader::new(output).lines() });
        }
        Ok(Self { processes, seeds, dir })
    }

    /// The next line of each voter.
    pub async fn read_lines(&mut self) -> Result<Vec<String>> {
        futures::future::try_join_all(self.processes.iter_mut().map(Process::read_line)).await
    }

    /// A client that knows the leader. The cluster must be formed.
    pub async fn client(&self) -> Result<Client> {
        let read = |number| std::fs::read_to_string(self.dir.path().join(name(number)).join(TOKEN_FILE)).ok();
        let token = (0..self.seeds.len()).find_map(read).ok_or("no voter has the admin token")?;
        let client = Client::open(ClientOptions {
            transport: Arc::new(Dialer::new(certify(self.dir.path(), "client")?)),
            nodes: self.seeds.clone(),
            bearer: Bearer::new(token.trim()),
            propose: Timings::default().propose,
        });
        tokio::time::timeout(PATIENCE, client.leadership().wait_for(|now| now.leader.is_some())).await??;
        Ok(client)
    }
}

pub struct Voter {
    pub store: Store,
    pub id: NodeId,
    /// Counts from 0.
    pub number: usize,
    pub data_dir: PathBuf,
    _port: JoinSet<()>,
}

impl Voter {
    /// Opens the store. None in the parent.
    pub async fn of_this_process() -> Result<Option<Self>> {
        let Ok(text) = env::var(VOTER) else { return Ok(None) };
        let (number, seeds, dir): (usize, Vec<String>, PathBuf) = serde_json::from_str(&text)?;
        let certified = certify(&dir, &name(number))?;
        let data_dir = dir.join(name(number));
        let port = Port::bind(&seeds[number], certified.clone(), Limits::default()).await?;
        let incoming = Box::new(port.incoming(Protocol::Raft)?);
        let mut tasks = JoinSet::new();
        tasks.spawn(port.run(CancellationToken::new(), Default::default()));
        let id = identity::load_or_create(&LocalDisk, &data_dir)?;
        let options = Options {
            data_dir: data_dir.clone(),
            node: id,
            boot: domain::BootId(1),
            name: name(number).parse()?,
            cluster_addr: seeds[number].clone(),
            bootstrap_expect: seeds.len(),
            tasks: Default::default(),
            seeds,
            transport: Arc::new(Dialer::new(certified)),
            incoming,
            disk: Arc::new(LocalDisk),
            clock: Arc::new(SystemClock),
            timings: Timings::default(),
            voting: Voting::default(),
            log_sizes: LogSizes::default(),
            min_free: 0,
            compaction: Compaction::default(),
        };
        Ok(Some(Self { store: Store::open(options).await?, id, number, data_dir, _port: tasks }))
    }

    /// Registers this voter as a node, and waits until all voters have agreed on this build's release.
    pub async fn register(&self, slots: u16) -> Result {
        self.wait_for("a cluster", |state| state.cluster.is_some()).await?;
        jobs::register_node(&self.store, self.id, &name(self.number), slots).await?;
        self.wait_for("the release", |state| state.release == Release::current()).await
    }

    pub fn leads(&self) -> bool {
        self.store.leadership().borrow().is_me
    }

    pub async fn wait_for(&self, what: &str, is_reached: impl Fn(&ClusterState) -> bool) -> Result {
        let mut applied = self.store.applied();
        while !is_reached(&self.store.state()) {
            let changed = tokio::time::timeout(PATIENCE, applied.changed()).await;
            changed.map_err(|_| format!("timed out waiting for {what}"))??;
        }
        Ok(())
    }
}

/// The lines from the parent. They end when it is gone. `tokio::io::stdin` would keep a failed voter from exiting.
pub fn parent_lines() -> Result<Lines<BufReader<pipe::Receiver>>> {
    let input = pipe::Receiver::from_owned_fd(std::io::stdin().as_fd().try_clone_to_owned()?)?;
    Ok(BufReader::new(input).lines())
}

fn name(number: usize) -> String {
    format!("voter-{number}")
}

fn certify(dir: &Path, name: &str) -> Result<Identity> {
    Ok(Identity::load(ca::issue(&dir.join("ca"), &dir.join(format!("{name}-tls")), &name.parse()?, 1)?)?)
}

fn free_addresses(count: usize) -> Result<Vec<String>> {
    // All stay bound until the last one is chosen, so that they differ.
    let listeners: Vec<_> =
        (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<std::io::Result<_>>()?;
    listeners.iter().map(|listener| Ok(listener.local_addr()?.to_string())).collect()
}
