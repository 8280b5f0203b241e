//! Describes a cluster, and writes the keys and configurations of its nodes.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use fixtures::BucketServer;

use crate::addresses::Network;
use crate::cluster::text;
use crate::containers::Docker;

pub(crate) const CONFIG_FILE: &str = "config.toml";

/// The image for jobs, built by `scripts/base-image.sh`.
pub const IMAGE: &str = "troupe/busybox:local";

/// A line for [`Plan::more`] with which no action is fetched from outside this machine.
pub const NO_ACTIONS: &str = "actions.source = 'http://127.0.0.1:1'\n";

/// How nodes are named, and where their files are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// The nodes are `node-1`, `node-2` and so on. Each has its name as a label, and a directory of that name.
    Numbered,
    /// One peer with this name. All its files are in the cluster's directory, as after `troupe init`.
    Single(&'static str),
}

/// The configuration of a cluster.
#[derive(Debug, Clone)]
pub struct Plan {
    pub layout: Layout,
    /// Number of peers.
    pub size: usize,
    /// Number of workers. They are numbered after the peers.
    pub workers: usize,
    /// Slots of each node.
    pub slots: u16,
    /// More labels of each numbered node, each in quotes and starting with a comma.
    pub labels: &'static str,
    /// `docker`, or `fake` for tests that need no containers. `fake` works without a Docker engine.
    pub executor: &'static str,
    /// The workers' `driver.command`.
    pub driver: Vec<String>,
    /// 0 by default, because most tests find the containers of attempts by their labels.
    pub warm_containers: u16,
    /// The nodes' binary. None for the binary of this build.
    pub binary: Option<PathBuf>,
    /// More settings for the section `node`, each starting with a comma.
    pub node: String,
    /// More settings for the section `runner`, each starting with a comma.
    pub runner: String,
    /// None for the product's default.
    pub propose_timeout_ms: Option<u64>,
    /// More settings for the section `raft`, each starting with a comma.
    pub raft: String,
    /// More settings for the section `cluster`, each starting with a comma.
    pub cluster: String,
    /// More settings for the section `http`, each starting with a comma.
    pub http: String,
    /// Give the first node the CA's key, so that it can sign certificates of joining machines.
    pub signs: bool,
    /// Give the peers a key for secrets.
    pub has_secrets_key: bool,
    /// How long the peers' certificates are valid.
    pub certificate_days: i64,
    /// Parent of the cluster's directory. None for the system's temporary directory.
    pub within: Option<PathBuf>,
    /// Connect the nodes through relays, which can cut connections.
    pub wires: bool,
    /// Preload a library that can slow down the nodes' disks and change their clocks.
    pub shim: bool,
    /// Size in MiB of a separate disk for each node's data, which tests can fill. Needs permission to mount.
    pub small_disks: Option<u64>,
    /// The Docker engine that the nodes use.
    pub docker: Docker,
    /// More lines for every node's configuration.
    pub more: String,
    /// Whether `more` names a bucket.
    pub has_bucket: bool,
    /// More environment variables for every node.
    pub environment: Vec<(&'static str, OsString)>,
}

impl Plan {
    /// A cluster of `size` nodes with Docker.
    #[must_use]
    pub fn docker(size: usize) -> Self {
        Self {
            layout: Layout::Numbered,
            size,
            workers: 0,
            slots: 2,
            labels: "",
            executor: "docker",
            driver: Vec::new(),
            warm_containers: 0,
            binary: None,
            node: ", cpu_millis = 4000, memory_mib = 2048".to_owned(),
            runner: format!(", default_image = '{IMAGE}', grace_ms = 1000"),
            propose_timeout_ms: Some(3000),
            raft: String::new(),
            cluster: String::new(),
            http: String::new(),
            signs: false,
            has_secrets_key: true,
            certificate_days: transport::ca::CERTIFICATE_DAYS,
            within: None,
            wires: false,
            shim: false,
            small_disks: None,
            docker: Docker::default(),
            more: String::new(),
            has_bucket: false,
            environment: Vec::new(),
        }
    }

    /// A cluster of `size` nodes that run jobs as plain processes.
    #[must_use]
    pub fn fake(size: usize) -> Self {
        Self { executor: "fake", ..Self::docker(size) }
    }

    /// One peer that runs jobs as plain processes, and has the product's defaults but no slots.
    #[must_use]
    pub fn single(name: &'static str, binary: impl Into<PathBuf>) -> Self {
        Self {
            layout: Layout::Single(name),
            slots: 0,
            binary: Some(binary.into()),
            node: String::new(),
            runner: String::new(),
            propose_timeout_ms: None,
            certificate_days: 1,
            ..Self::fake(1)
        }
    }

    /// Uses longer election timeouts. For tests that are not about elections, which a slow machine triggers
    /// needlessly.
    #[must_use]
    pub fn patient(mut self) -> Self {
        self.raft += ", heartbeat_ms = 200, election_ms = 2000";
        self
    }

    /// Keeps the output of jobs in this server's bucket.
    #[must_use]
    pub fn with_bucket(mut self, server: &BucketServer) -> Self {
        let options =
            Vec::from_iter(server.options.iter().map(|(key, value)| format!("{key} = '{value}'"))).join(", ");
        self.more +=
            &format!("storage = {{ bucket = '{}', bucket_options = {{ {options} }} }}\n", server.url);
        Self { has_bucket: true, ..self }
    }

    /// Writes the key for secrets, the CA, and the peers' certificates. Keeps a CA and certificates that exist.
    pub fn write_keys(&self, dir: &Path) {
        drop(rustls::crypto::ring::default_provider().install_default());
        fs::write(dir.join("secrets.key"), "0123456789abcdef".repeat(4)).unwrap();
        let ca = self.ca_dir(dir);
        if !ca.join("ca.pem").exists() {
            transport::ca::init(&ca).unwrap();
        }
        for number in 1..=self.size {
            let name = self.name(number);
            let pki = self.pki_dir(dir, number);
            if !pki.join(format!("{name}.pem")).exists() {
                transport::ca::issue(&ca, &pki, &name.parse().unwrap(), self.certificate_days).unwrap();
            }
        }
    }

    /// Writes the configuration of node `number`, counted from 1, and returns its path.
    pub fn write_config(&self, dir: &Path, network: Network, number: usize) -> PathBuf {
        let home = self.node_dir(dir, number);
        fs::create_dir_all(&home).unwrap();
        let file = home.join(CONFIG_FILE);
        fs::write(&file, self.config(dir, network, number)).unwrap();
        file
    }

    pub(crate) fn name(&self, number: usize) -> String {
        match self.layout {
            Layout::Numbered => format!("node-{number}"),
            Layout::Single(name) => name.to_owned(),
        }
    }

    pub(crate) fn node_dir(&self, dir: &Path, number: usize) -> PathBuf {
        match self.layout {
            Layout::Numbered => dir.join(self.name(number)),
            Layout::Single(_) => dir.to_owned(),
        }
    }

    fn ca_dir(&self, dir: &Path) -> PathBuf {
        match self.layout {
            Layout::Numbered => dir.join("ca"),
            Layout::Single(_) => dir.to_owned(),
        }
    }

    /// Returns the directory of a node's certificates.
    fn pki_dir(&self, dir: &Path, number: usize) -> PathBuf {
        match self.layout {
            Layout::Numbered => self.node_dir(dir, number).join("pki"),
            Layout::Single(_) => dir.to_owned(),
        }
    }

    fn is_worker(&self, number: usize) -> bool {
        (self.size + 1..=self.size + self.workers).contains(&number)
    }

    /// Each section is one line, so that tests can change a node's file by replacing text.
    fn config(&self, dir: &Path, network: Network, number: usize) -> String {
        let address = network.node(number);
        let mut sections = vec![
            ("node", self.node_section(dir, number)),
            ("http", format!("listen = '{address}:7070'{}", self.http)),
            ("metrics", format!("listen = '{address}:7072'")),
            ("runner", self.runner_section()),
            ("raft", self.raft_section()),
            ("cluster", self.cluster_section(dir, network, number)),
        ];
        if self.has_secrets_key && !self.is_worker(number) {
            sections.push(("secrets", format!("key_file = '{}'", text(&dir.join("secrets.key")))));
        }
        if self.is_worker(number) && !self.driver.is_empty() {
            sections.push(("driver", format!("command = {:?}", self.driver)));
        }
        let lines = sections.iter().map(|(name, settings)| format!("{name} = {{ {settings} }}\n"));
        String::from_iter(lines) + &self.more
    }

    fn node_section(&self, dir: &Path, number: usize) -> String {
        let name = self.name(number);
        let data = self.node_dir(dir, number).join("data");
        let mut settings = format!("name = '{name}', data_dir = '{}', slots = {}", text(&data), self.slots);
        if self.layout == Layout::Numbered {
            settings += &format!(", labels = ['linux', '{name}'{}]", self.labels);
        }
        settings += &self.node;
        if self.is_worker(number) {
            settings += ", role = 'worker'";
        }
        settings
    }

    fn runner_section(&self) -> String {
        let mut settings = format!("executor = '{}'{}", self.executor, self.runner);
        if self.executor == "docker" {
            settings += &format!(", warm_containers = {}", self.warm_containers);
        }
        settings
    }

    fn raft_section(&self) -> String {
        match self.propose_timeout_ms {
            Some(millis) => format!("propose_timeout_ms = {millis}{}", self.raft),
            None => self.raft.trim_start_matches(',').to_owned(),
        }
    }

    fn cluster_section(&self, dir: &Path, network: Network, number: usize) -> String {
        let name = self.name(number);
        let pki = self.pki_dir(dir, number);
        let pki = text(&pki);
        let mut settings =
            format!("ca = '{pki}/ca.pem', cert = '{pki}/{name}.pem', key = '{pki}/{name}-key.pem'");
        if !self.is_worker(number) {
            settings += &format!(", listen = '{}:7071'", network.node(number));
        }
        if !self.is_worker(number) && self.layout == Layout::Numbered {
            let reached = |number| if self.wires { network.relay(number) } else { network.node(number) };
            let seeds = Vec::from_iter((1..=self.size).map(|number| format!("\"{}:7071\"", reached(number))));
            settings += &format!(
                ", advertise = '{}:7071', seeds = [{}], bootstrap_expect = {}",
                reached(number),
                seeds.join(", "),
                self.size
            );
        }
        if (self.signs || self.workers > 0) && number == 1 {
            settings += &format!(", ca_key = '{}'", text(&self.ca_dir(dir).join("ca-key.pem")));
        }
        settings + &self.cluster
    }
}
