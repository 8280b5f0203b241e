//! The sections of the configuration. Their doc comments become `config/reference.toml`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Devices, Scalar};

/// Settings of this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Node {
    /// Name of the node, unique in the cluster and the same as in its certificate: 1 to 63 characters of a-z,
    /// 0-9 and -.
    pub name: String,
    /// "peer" or "worker". A worker only runs jobs: it never votes, and has no log, no state and none of the cluster's
    /// keys. `troupe join` sets it from the token.
    pub role: Role,
    /// Directory for the log, the cluster state, mirrors and attempts. Only one process can use it at a time.
    pub data_dir: PathBuf,
    /// Labels that jobs can ask for with `runs-on`.
    pub labels: Vec<String>,
    /// CPU for jobs, in thousandths of a CPU; 0 means all CPUs of the machine.
    pub cpu_millis: u32,
    /// Memory for jobs, in MiB; 0 means three quarters of the machine's memory.
    pub memory_mib: u32,
    /// Disk space that jobs can reserve, in MiB; 0 means three quarters of the file system with the
    /// workspaces. A job may write more than it has reserved, until the disk is nearly full.
    pub disk_mib: u32,
    /// Maximum number of attempts at the same time, 0 to 1024; 0 means that this node runs no jobs.
    /// If it is not set, a node without a driver has one for every 2 CPUs and 6 GiB, and at least 4.
    pub slots: u16,
    /// Whether nobody has set `slots`, so that the node may raise it. This is no setting.
    #[serde(skip)]
    pub chooses_slots: bool,
    /// Name of the node's pool. The queue policy sets for each pool whether jobs are packed or spread. A worker
    /// is in the pool of its token.
    pub pool: String,
    /// Taints of the node, such as `["gpu"]`. The node takes only jobs that tolerate all of its taints.
    pub taints: Vec<String>,
    /// Attributes that jobs can require or prefer, such as
    /// `{ ssd = true, zone = "a", rack = 7, cuda = "12.4" }`. The node adds `os`, `arch` and `kernel`.
    pub attributes: BTreeMap<String, Scalar>,
    /// Devices that jobs can ask for, by kind, such as `{ gpu = { driver = "nvidia", ids = ["0", "1"] } }` or
    /// `{ kvm = { paths = ["/dev/kvm"], jobs_per_device = 4 } }`. Runs for forks get them only with
    /// `forks = true`.
    pub devices: BTreeMap<String, Devices>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Peer,
    Worker,
}

impl Default for Node {
    fn default() -> Self {
        Self {
            name: "node-1".to_owned(),
            role: Role::Peer,
            data_dir: PathBuf::from("data"),
            labels: vec!["linux".to_owned()],
            cpu_millis: 0,
            memory_mib: 0,
            disk_mib: 0,
            slots: domain::Capacity::BASE_SLOTS,
            chooses_slots: false,
            pool: domain::DEFAULT_POOL.to_owned(),
            taints: Vec::new(),
            attributes: BTreeMap::new(),
            devices: BTreeMap::new(),
        }
    }
}

/// Settings for the port that other nodes connect to, and for forming a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Cluster {
    /// Address to listen on, IP:PORT.
    pub listen: String,
    /// Address that other nodes use, host:port; empty means `listen`.
    pub advertise: String,
    /// Cluster addresses (host:port) of nodes to contact first, and of peers whose addresses have changed.
    pub seeds: Vec<String>,
    /// Number of nodes that form a new cluster, 1 to 7. The cluster starts when exactly this many new nodes
    /// have found each other.
    pub bootstrap_expect: usize,
    /// File with the CA's certificate.
    pub ca: PathBuf,
    /// File with this node's certificate, from `troupe ca issue`.
    pub cert: PathBuf,
    /// File with this node's private key.
    pub key: PathBuf,
    /// File with the CA's private key. Set it on nodes that should sign the certificates of joining nodes
    /// (`troupe token create NAME --right join`), and leave it empty on all others.
    pub ca_key: PathBuf,
    /// True to renew this node's certificate with `ca_key`, and to give that key and the key for secrets to
    /// machines that run `troupe join`. `troupe init` sets it.
    pub manages_keys: bool,
    /// Maximum number of nodes that vote: 1, 3, 5 or 7. The others receive the log but do not vote.
    pub max_voters: usize,
    /// Milliseconds after which an unreachable voter is replaced by a node that can be reached, 1000 to
    /// 604800000.
    pub dead_after_ms: u64,
}

impl Default for Cluster {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:7071".to_owned(),
            advertise: String::new(),
            seeds: Vec::new(),
            bootstrap_expect: 1,
            ca: PathBuf::from("ca.pem"),
            cert: PathBuf::from("node-1.pem"),
            key: PathBuf::from("node-1-key.pem"),
            ca_key: PathBuf::new(),
            manages_keys: false,
            max_voters: 5,
            dead_after_ms: 600_000,
        }
    }
}

/// Keys that encrypt stored secrets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Secrets {
    /// File with one key per line, each 32 bytes in base64 or hexadecimal (`openssl rand -base64 32`). The
    /// first key encrypts new secrets, and all keys are used for decryption. Use the same file on all peers.
    /// Without this file, no repository can be registered.
    pub key_file: PathBuf,
}

/// The identity tokens of jobs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Identity {
    /// URL that the tokens name as their issuer; empty means `http.public_url`. Set it if Vault or a cloud cannot
    /// reach the cluster, and serve the files of `troupe identity export` there.
    pub issuer: String,
}

/// Raft's timing and log; the same on all nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Raft {
    /// Milliseconds between two heartbeats of the leader, 10 to 60000.
    pub heartbeat_ms: u64,
    /// Milliseconds without a heartbeat before an election starts; at least 3 times `heartbeat_ms`.
    pub election_ms: u64,
    /// Milliseconds that a write request waits for a leader, 100 to 600000. After that it fails with status
    /// 503.
    pub propose_timeout_ms: u64,
    /// MiB to keep free on the data directory's disk, 1 to 1048576. Below this, new work is refused with
    /// status 507. Below half of this, there or on Docker's disk, the job that fills the disk is stopped.
    pub min_free_mib: u64,
    /// Size of one Raft log file in MiB, 1 to 1024. Disk space for the next file is always reserved.
    pub log_segment_mib: u64,
}

impl Default for Raft {
    fn default() -> Self {
        Self {
            heartbeat_ms: 150,
            election_ms: 600,
            propose_timeout_ms: 10_000,
            min_free_mib: 512,
            log_segment_mib: 64,
        }
    }
}

/// Timeouts that decide how long an unreachable node keeps its jobs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Leases {
    /// Milliseconds without a heartbeat from a node after which the leader declares the node lost.
    pub leader_ms: u64,
    /// Milliseconds without a renewed lease after which a node kills its marked jobs that have an environment or a
    /// concurrency group, 100 to 600000; at most four fifths of `leader_ms`.
    pub node_ms: u64,
    /// Milliseconds without a renewed lease for which jobs without a mark go on, at most 86400000. 0 ends every job after
    /// `node_ms`, so that no two attempts overlap.
    pub safe_job_ms: u64,
}

impl Default for Leases {
    fn default() -> Self {
        Self { leader_ms: 30_000, node_ms: 20_000, safe_job_ms: 1_800_000 }
    }
}

/// What runs the jobs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Executor {
    /// Containers of the local Docker engine.
    #[default]
    Docker,
    /// Plain processes without any isolation, for tests only.
    Fake,
}

/// What happens to running jobs when their node is stopped.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum OnStop {
    /// Jobs keep running in their containers, and the node adopts them when it restarts.
    #[default]
    Leave,
    /// The node accepts no new jobs and waits for its running jobs to finish.
    Wait,
    /// Running jobs are stopped and queued again for other nodes.
    Requeue,
}

/// How jobs are run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Runner {
    /// What runs the jobs: "docker", or "fake" (plain processes without isolation, for tests only).
    pub executor: Executor,
    /// Image for jobs that do not specify one. While it has this value, jobs get a runner image instead (see
    /// `[image]`).
    pub default_image: String,
    /// Image with a Docker engine (`dockerd`), for jobs of repositories that have the `docker` setting
    /// enabled.
    pub engine_image: String,
    /// Linux capabilities of the Docker engines that jobs get. If this machine lacks some, for example
    /// because it is itself a container, list only those that it has.
    pub engine_capabilities: Vec<String>,
    /// Default images by `runs-on` label, for jobs that specify no image. The job's first label that is
    /// listed here selects the image.
    pub images: BTreeMap<String, String>,
    /// Seconds after which the next job checks an image's tag with its registry again, 0 to 31536000. Jobs of
    /// Git tags and deployments always check it.
    pub pull_after_seconds: u64,
    /// Mirrors and credentials by registry host (`docker.io` for Docker Hub). Each entry is a table with
    /// `mirror` (`HOST[:PORT][/PATH]`), `user` and `password_file`. Every job can pull any image that these
    /// credentials give access to. `troupe cluster set` takes the mirrors alone, as `runner.mirrors=REGISTRY=MIRROR,...`.
    pub registries: BTreeMap<String, super::registry::Registry>,
    /// `UID:GID` for containers whose workflow specifies no user, such as `1000:1000`; empty means the
    /// image's user. A node that does not run as root must set its own user here or use a rootless engine,
    /// because it cannot make root the owner of a checkout. Services always run as their image's user.
    pub user: String,
    /// Exceptions to the firewall that blocks jobs from this machine's ports and from link-local and cloud
    /// metadata addresses: `:PORT` on this machine, `ADDRESS`, `ADDRESS:PORT`, or `*` for everything. Use the
    /// same for all nodes on one machine. DNS is always allowed. A node that cannot set the firewall rules
    /// takes no jobs, unless this setting is `["*"]`.
    pub reachable: Vec<String>,
    /// Whether to record where jobs connect, and to enforce their allow-lists. A node takes no job that has a list
    /// if this is off, or if `reachable` is `["*"]`.
    pub network_guard: bool,
    /// Milliseconds between TERM and KILL for the programs of a step that is cancelled or out of time, 100 to
    /// 600000.
    pub grace_ms: u64,
    /// What happens to running jobs when the node gets SIGTERM or SIGINT: "leave" (they keep running, and the
    /// next start takes them over), "wait" (the node stops when they have ended) or "requeue" (they are ended
    /// and queued again). After a second signal they are left running.
    pub on_stop: OnStop,
    /// Maximum number of processes and threads of an attempt, 16 to 1000000.
    pub pids: u32,
    /// Maximum number of bytes of output to keep from an attempt, 1 KiB to 1 TiB.
    pub max_log_bytes: u64,
    /// Disk budget in MiB for the images, tool caches, volumes and mirrors that this node has pulled, built or
    /// created, 0 to 16777216. Above it, the least recently used are removed. 0 means a quarter of Docker's
    /// disk, but at least 20 GiB.
    pub disk_budget_mib: u64,
    /// Images, tool caches and volumes are also removed while Docker's disk has fewer than this many MiB
    /// free, 0 to 16777216. 0 means a tenth of the disk, but at most 20 GiB. The threshold is never below
    /// four times `raft.min_free_mib`. Spares and mirrors go while the disk of `node.data_dir` is that low.
    pub disk_low_mib: u64,
    /// Disk budget in MiB for spares, 0 to 16777216: checkouts, caches and snapshots that an idle node unpacks for its
    /// next jobs. 0 turns them off.
    pub spares_mib: u64,
    /// Number of started containers that may wait for recent or coming jobs, 0 to 256. It counts for each slot, up to
    /// 256 in all. Each takes about 10 MiB of memory.
    pub warm_containers: u16,
}

impl Default for Runner {
    fn default() -> Self {
        Self {
            executor: Executor::Docker,
            default_image: attempt::BARE_IMAGE.to_owned(),
            engine_image: "docker:dind".to_owned(),
            engine_capabilities: vec!["ALL".to_owned()],
            images: BTreeMap::new(),
            pull_after_seconds: 0,
            registries: BTreeMap::new(),
            user: String::new(),
            reachable: Vec::new(),
            network_guard: true,
            grace_ms: 10_000,
            on_stop: OnStop::Leave,
            pids: 4096,
            max_log_bytes: 1 << 30,
            disk_budget_mib: 0,
            disk_low_mib: 0,
            spares_mib: 10_240,
            warm_containers: 4,
        }
    }
}

/// Where actions from other repositories are fetched, and which of them are allowed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Actions {
    /// Base URL of the server that hosts the actions that workflows reference as `OWNER/NAME@REF`.
    pub source: String,
    /// Base URLs to use instead of `source` for specific owners, such as a company's mirrors.
    pub sources: BTreeMap<String, String>,
    /// Actions that may be used, as `OWNER/NAME` or `OWNER/*`; empty allows all.
    pub allowed: Vec<String>,
    /// Whether workflows must pin actions to full commit ids.
    pub commits_only: bool,
    /// Whether `actions/cache`, `actions/upload-artifact` and `actions/download-artifact` run as their
    /// published JavaScript instead of the built-in versions.
    pub prefer_javascript: bool,
    /// Directory with `node20/bin/node` and `node24/bin/node`, and with `node20-musl` and `node24-musl` for
    /// images like Alpine; empty means that Node.js is downloaded when an action first needs it.
    pub node_directory: PathBuf,
    /// Base URL of the official Node.js builds. Leave it empty to disable these downloads.
    pub node_url: String,
    /// Base URL of the musl builds of Node.js. Leave it empty to disable these downloads.
    pub node_musl_url: String,
}

impl Actions {
    /// Returns each configured URL with the name of its setting, for validation.
    pub(crate) fn urls(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let single = [
            ("actions.source", &self.source),
            ("actions.node_url", &self.node_url),
            ("actions.node_musl_url", &self.node_musl_url),
        ];
        single.into_iter().chain(self.sources.values().map(|url| ("actions.sources", url)))
    }
}

impl Default for Actions {
    fn default() -> Self {
        Self {
            source: "https://github.com".to_owned(),
            sources: BTreeMap::new(),
            allowed: Vec::new(),
            commits_only: false,
            prefer_javascript: false,
            node_directory: PathBuf::new(),
            node_url: "https://nodejs.org/dist".to_owned(),
            node_musl_url: "https://unofficial-builds.nodejs.org/download/release".to_owned(),
        }
    }
}

/// A GitHub App, which issues a separate token for each job. Use the same on all nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct GithubApp {
    /// The app's Client ID or App ID. Leave it empty to use no app.
    pub id: String,
    /// File with the app's private key, as GitHub lets you download it.
    pub key_file: PathBuf,
    /// URL of the server's API; for GitHub Enterprise Server `https://HOST/api/v3`.
    pub api_url: String,
}

impl Default for GithubApp {
    fn default() -> Self {
        Self { id: String::new(), key_file: PathBuf::new(), api_url: "https://api.github.com".to_owned() }
    }
}

/// Size limits for the caches that jobs save.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Caches {
    /// Maximum size of a repository's caches on all nodes together, in MiB, 1 to 16777216. Beyond that, the
    /// least recently used are removed.
    pub repository_mib: u64,
    /// Maximum size of the files in one cache before compression, in MiB, 1 to 16777216.
    pub cache_mib: u64,
    /// How long jobs on this node use snapshots, layers and other shortcuts, in seconds, 1 to 86400.
    pub snapshot_seconds: u64,
}

impl Default for Caches {
    fn default() -> Self {
        Self {
            repository_mib: 10 * 1024,
            cache_mib: 20 * 1024,
            snapshot_seconds: domain::limits::SNAPSHOT_MILLIS / 1000,
        }
    }
}

/// Settings of the Prometheus metrics listener.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Metrics {
    /// Address to listen on, IP:PORT. It serves /metrics and nothing else.
    pub listen: String,
}

impl Default for Metrics {
    fn default() -> Self {
        Self { listen: "127.0.0.1:7072".to_owned() }
    }
}

/// Format of the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable lines.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// The node's own log, on stderr.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Log {
    /// Whether to log each HTTP request, with method, path, status, duration, peer and request id.
    pub access: bool,
    /// Format of the log: "text" or "json".
    pub format: LogFormat,
    /// Log levels, such as `info` or `info,raft_store=debug`. openraft and ractor log only warnings unless
    /// they are named here.
    pub level: String,
}

impl Default for Log {
    fn default() -> Self {
        Self { access: false, format: LogFormat::Text, level: "info".to_owned() }
    }
}
