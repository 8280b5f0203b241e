//! A cluster of three peers and a worker that is prepared for one fault, begins it and ends it.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use fixtures::{BucketServer, GitServer};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, prlimit};
use tokio::time::Instant;

use super::truth::{Hang, Role, Row};
use super::work::Work;
use crate::addresses::Network;
use crate::cluster::{Cluster, Plan};
use crate::containers::Docker;
use crate::faulty;
use crate::freezer::Freezer;
use crate::link_quality::LinkQuality;
use crate::node::Node;
use crate::push::register_url;
use crate::wires::Pair;

pub(super) const PEERS: usize = 3;
/// The peers that no fault of a single node hits.
pub(super) const SOUND: [usize; 2] = [0, 1];
/// A starved process runs for the last `STARVED_RUNS` milliseconds of each period.
const STARVED_PERIOD: u128 = 3000;
const STARVED_RUNS: u128 = 60;
const TICK: Duration = Duration::from_millis(10);
/// A limit below which a running node has no free descriptor.
const FEW_DESCRIPTORS: u64 = 8;

pub(super) struct Stage {
    pub(super) cluster: Cluster,
    /// The node that is hit, unless all are.
    pub(super) hit: usize,
    /// How often its process has ended by itself.
    pub(super) exits: usize,
    row: Row,
    began: Option<Instant>,
    freezer: Freezer,
    _bucket: Option<BucketServer>,
}

impl Stage {
    pub(super) async fn start(row: Row) -> (Self, Work) {
        let bucket = (row.hang == Hang::SilentBucket).then(|| BucketServer::gcs().unwrap());
        let plan = bucket.iter().fold(plan(row.hang), Plan::with_bucket);
        let cluster = Cluster::create_stopped(&plan, tempfile::tempdir().unwrap(), Network::unique()).await;
        let endpoint = bucket.as_ref().map(|bucket| bucket.options["endpoint"].clone());
        let hit = if row.role == Role::Worker { PEERS } else { PEERS - 1 };
        let freezer = Freezer::default();
        let mut stage = Self { cluster, hit, exits: 0, row, began: None, freezer, _bucket: bucket };

        stage.prepare_node();
        if let Some(endpoint) = endpoint {
            stage.reroute_bucket(&endpoint).await;
        }
        stage.cluster.form().await;

        let git = GitServer::start(&Work::workflow(&stage.cluster, plan.executor)).unwrap();
        let url = if row.hang == Hang::SilentGitServer { stage.proxy(&git.url()).await } else { git.url() };
        register_url(&stage.cluster, &url).await;
        let work = Work::new(&stage.cluster, plan.executor, git);
        (stage, work)
    }

    pub(super) fn node(&self) -> &Node {
        &self.cluster.nodes[self.hit]
    }

    fn prepare_node(&mut self) {
        let node = &mut self.cluster.nodes[self.hit];
        match self.row.hang {
            Hang::FrozenEngine => {
                let socket = node.dir.join("docker.sock");
                self.freezer.proxy_socket(&socket, engine_socket());
                node.environment.extend(Docker { socket: Some(socket) }.environment());
            }
            Hang::FullPipe => {
                let pipe = node.dir.join("stderr");
                self.freezer.read_pipe(&pipe, &node.log_file());
                node.stderr = Some(pipe);
            }
            Hang::StalledActor(_) => faulty::enable(node),
            Hang::CutOff => {
                for peer in &mut self.cluster.nodes[..PEERS] {
                    peer.environment.push(("TROUPE_NODE__SLOTS", "0".into()));
                }
            }
            _ => {}
        }
    }

    /// Returns a URL that leads to the same server through the freezer.
    async fn proxy(&mut self, url: &str) -> String {
        let server = url.split('/').nth(2).expect("a URL");
        let proxy = self.freezer.proxy_port(self.cluster.network.other(), server.parse().unwrap()).await;
        url.replace(server, &proxy.to_string())
    }

    async fn reroute_bucket(&mut self, endpoint: &str) {
        let proxy = self.proxy(endpoint).await;
        for (number, node) in self.cluster.nodes.iter().enumerate() {
            if self.row.role == Role::All || number == self.hit {
                let config = fs::read_to_string(node.config_file()).unwrap();
                fs::write(node.config_file(), config.replace(endpoint, &proxy)).unwrap();
            }
        }
    }

    /// Begins the fault, and returns that moment.
    pub(super) fn begin(&mut self) -> Instant {
        let others = (0..self.cluster.nodes.len()).filter(|other| *other != self.hit);
        let inward: Vec<Pair> = others.map(|other| (other, self.hit)).collect();
        let both: Vec<Pair> = inward.iter().flat_map(|(from, to)| [(*from, *to), (*to, *from)]).collect();
        match self.row.hang {
            Hang::StalledSyncs => self.node().shim.as_ref().unwrap().stall_syncs(),
            Hang::SlowSyncs(seconds) => {
                for shim in self.cluster.nodes[..PEERS].iter().flat_map(|peer| &peer.shim) {
                    shim.sync_takes(Duration::from_secs(seconds));
                }
            }
            Hang::ClosedPort => self.cluster.wires().close_port(self.hit),
            Hang::OneWayCut => self.cluster.cut(&inward),
            Hang::CutOff => self.cluster.cut(&both),
            Hang::LostLargePackets => self.cluster.wires().lose_large_packets(&both),
            Hang::RoundTrip(millis) => {
                let far = LinkQuality { delay: Duration::from_millis(millis / 2), ..LinkQuality::default() };
                self.cluster.wires().link_quality(&both, far);
            }
            Hang::FrozenEngine | Hang::FullPipe | Hang::SilentBucket | Hang::SilentGitServer => {
                self.freezer.freeze();
            }
            Hang::NoDescriptors => self.limit_descriptors(Some(FEW_DESCRIPTORS)),
            Hang::Starved => self.node().signal(Signal::STOP),
            Hang::StalledActor(actor) => faulty::inject(self.node(), &format!("stall:{actor}:3600000")),
        }
        *self.began.insert(Instant::now())
    }

    /// Ends the fault, and starts the nodes that do not run.
    pub(super) fn heal(&mut self) {
        self.began = None;
        self.freezer.thaw();
        for shim in self.cluster.nodes.iter().flat_map(|node| &node.shim) {
            shim.sync_takes(Duration::ZERO);
        }
        match self.row.hang {
            Hang::NoDescriptors => self.limit_descriptors(getrlimit(Resource::Nofile).maximum),
            Hang::Starved => self.node().signal(Signal::CONT),
            Hang::StalledActor(_) => faulty::inject(self.node(), ""),
            hang if needs_wires(hang) => self.cluster.heal(),
            _ => {}
        }
        self.cluster.start_all();
    }

    fn limit_descriptors(&self, current: Option<u64>) {
        let process = Pid::from_raw(self.node().process().expect("runs").cast_signed());
        let limit = Rlimit { current, ..getrlimit(Resource::Nofile) };
        prlimit(Some(process.unwrap()), Resource::Nofile, limit).unwrap();
    }

    /// Awaits `checks`. Meanwhile keeps a starved node starving, and acts as the service manager of the node that is hit.
    pub(super) async fn during<T>(&mut self, checks: impl Future<Output = T>) -> T {
        let mut checks = Box::pin(checks);
        let mut ticks = tokio::time::interval(TICK);
        loop {
            tokio::select! {
                result = &mut checks => return result,
                _ = ticks.tick() => self.tick(),
            }
        }
    }

    fn tick(&mut self) {
        if self.cluster.nodes[self.hit].has_ended().is_some() {
            self.exits += 1;
            self.cluster.start_node(self.hit);
        }
        if let Some(began) = self.began.filter(|_| self.row.hang == Hang::Starved) {
            let runs = began.elapsed().as_millis() % STARVED_PERIOD >= STARVED_PERIOD - STARVED_RUNS;
            self.node().signal(if runs { Signal::CONT } else { Signal::STOP });
        }
    }
}

fn needs_wires(hang: Hang) -> bool {
    matches!(
        hang,
        Hang::ClosedPort | Hang::OneWayCut | Hang::CutOff | Hang::LostLargePackets | Hang::RoundTrip(_)
    )
}

/// All timing is the product's default.
fn plan(hang: Hang) -> Plan {
    let base = if hang == Hang::FrozenEngine { Plan::docker(PEERS) } else { Plan::fake(PEERS) };
    let shim = matches!(hang, Hang::StalledSyncs | Hang::SlowSyncs(_));
    // A change waits for up to two syncs. No cluster can hide that from a client whose time is shorter.
    let propose_timeout_ms = matches!(hang, Hang::SlowSyncs(5..)).then_some(30_000);
    Plan { workers: 1, propose_timeout_ms, wires: needs_wires(hang), shim, ..base }
}

/// Returns the socket of the engine that the other nodes use.
fn engine_socket() -> PathBuf {
    let host = Docker::default().lines(&["context", "inspect", "--format", "{{.Endpoints.docker.Host}}"]);
    host[0].strip_prefix("unix://").expect("the engine has a Unix socket").into()
}
