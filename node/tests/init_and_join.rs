//! `troupe init` and `troupe join`, with real processes. scripts/dev/test-hosts.sh has the package on separate hosts.

use std::fs;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use crate::cli_support::{Done, finish};
use crate::project_support::assert_has;
use crate::support::{Alone, SECRET};

pub struct Machine {
    node: Option<Child>,
    home: tempfile::TempDir,
    /// A loopback address that only this node uses, so that its usual ports are free.
    pub ip: String,
}

impl Machine {
    pub fn new(number: u8) -> Self {
        let [_, _, high, low] = (std::process::id() % 64_000).to_be_bytes();
        Self {
            node: None,
            home: tempfile::tempdir().unwrap(),
            ip: format!("127.{}.{low}.{}", 2 + high, 240 + number),
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn command(&self, words: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_troupe"));
        command
            .args(words.replace("HERE", &format!("--dir . --advertise {}", self.ip)).split(' '))
            .current_dir(&self.home);
        command
            .env("XDG_CONFIG_HOME", self.home.path())
            .env("TROUPE_RUNNER__EXECUTOR", "fake")
            .env("http_proxy", "http://127.0.0.1:1");
        // Without a driver, the default depends on the machine that runs the test.
        if !words.contains(" -- ") {
            command.env("TROUPE_NODE__SLOTS", "4");
        }
        command
            .env_remove("TROUPE_ADDR")
            .env_remove("TROUPE_TOKEN")
            .stdout(Stdio::piped())
            .kill_on_drop(true);
        command
    }

    pub async fn run(&self, words: &str) -> Done {
        finish(self.command(words).stderr(Stdio::piped()).spawn().unwrap()).await
    }

    /// Returns what the command prints once its node is ready.
    pub async fn start(&mut self, words: &str) -> Value {
        self.start_with(&format!("{words} HERE --json")).await
    }

    /// Like [`Self::start`], with all words of the command.
    pub async fn start_with(&mut self, words: &str) -> Value {
        let node = self.node.insert(self.command(words).spawn().unwrap());
        let line = BufReader::new(node.stdout.take().unwrap()).lines().next_line().await.unwrap();
        serde_json::from_str(&line.expect("the node has ended")).unwrap()
    }

    pub async fn kill(&mut self) {
        self.node.take().unwrap().kill().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_on_each_machine_makes_a_cluster_that_renews_its_certificates() {
    let [mut first, mut second, mut third] = [1, 2, 3].map(Machine::new);
    fs::write(first.path("troupe.toml"), "# mine\nqueue.retention_hours = 77\n").unwrap();
    let started = first.start("init --name one").await;
    let [join_second, join_third] =
        [0, 1].map(|at| format!("join {}", started["join_tokens"][at].as_str().unwrap()));
    assert!(first.read("troupe.toml.old").starts_with("# mine"));

    assert_has(&second.run(&format!("{join_second} HERE --name one")).await.stderr, &["another name"]);
    second.start(&format!("{join_second} --name two")).await;
    assert_has(&third.run(&format!("{join_second} HERE --name three")).await.stderr, &["used already"]);
    assert!(!third.path("secrets.key").exists());
    third.start(&join_third).await;
    for name in ["secrets.key", "ca-key.pem"] {
        assert_eq!(third.read(name), first.read(name));
        assert_eq!(fs::metadata(third.path(name)).unwrap().permissions().mode() & 0o077, 0);
    }
    assert_has(&third.read("troupe.toml"), &["retention_hours = 77"]);

    third.kill().await;
    let expired =
        transport::ca::issue(third.home.path(), &third.path("old"), &"three".parse().unwrap(), -1).unwrap();
    let files = transport::Files {
        ca: third.path("ca.pem"),
        cert: third.path("node.pem"),
        key: third.path("node-key.pem"),
    };
    fs::rename(expired.cert, &files.cert).and_then(|()| fs::rename(expired.key, &files.key)).unwrap();
    third.start(&join_third).await;
    let expiry = transport::Identity::load(files).unwrap().expiry().earliest();
    assert!(expiry > SystemTime::now() + Duration::from_secs(800 * 24 * 3600));

    let certificate = first.read("node.pem");
    first.kill().await;
    assert_eq!(
        (first.start("init").await["join_tokens"].take(), first.read("node.pem")),
        (json!([]), certificate)
    );
    let job = first.run("submit --require name==three --follow true").await;
    assert_eq!(job.code, 0, "{}", job.stderr);
    for machine in [&mut first, &mut second, &mut third] {
        machine.kill().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_nodes_and_pools_have_githubs_labels_and_existing_ones_keep_theirs() {
    let label = if cfg!(target_arch = "aarch64") { "arm64" } else { "X64" };
    let mut machine = Machine::new(7);
    machine.start("init --name one").await;
    let workflow = format!(
        "on: workflow_dispatch\njobs: {{ test: {{ runs-on: [self-hosted, Linux, {label}], steps: [run: 'true'] }} }}"
    );
    let git = fixtures::GitServer::start(&workflow).unwrap();
    let output = async |machine: &Machine, words: &str| {
        let done = machine.run(words).await;
        assert_eq!(done.code, 0, "{words}: {}", done.stderr);
        done.text()
    };
    output(&machine, &format!("repo add team/app {} --secret webhooks", git.url())).await;
    let delivery = output(&machine, "dispatch team/app ci.yml").await;
    let run = loop {
        let shown = machine.run(&format!("delivery {} --json", delivery.trim())).await.json();
        if let Some(run) = shown["runs"][0].as_str() {
            break run.to_owned();
        }
    };
    output(&machine, &format!("run watch {run}")).await;
    output(&machine, &format!("submit --label {label} --follow true")).await;

    output(&machine, "pool set arm --attributes arch=arm64").await;
    output(&machine, "pool set arm --max 3").await;
    let pool = output(&machine, "pool show arm").await;
    assert!(pool.contains("ARM64") && pool.contains("ubuntu-24.04-arm") && !pool.contains("x64"), "{pool}");

    machine.kill().await;
    let mut config: toml::Table = machine.read("troupe.toml").parse().unwrap();
    config["node"]["labels"] = vec!["linux", "ubuntu-latest"].into();
    fs::write(machine.path("troupe.toml"), config.to_string()).unwrap();
    machine.start("init").await;
    assert_eq!(machine.read("troupe.toml").parse::<toml::Table>().unwrap()["node"], config["node"]);
    machine.kill().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_stay_with_their_cluster() {
    let node = Alone::start().await;
    let mut machine = Machine::new(4);
    let (_, created) = node.post("/v1/tokens", json!({ "name": "new", "right": "join" })).await;
    let join = format!("join {} HERE --name new", created["token"].as_str().unwrap());
    fs::write(machine.path("troupe.toml"), "http.advertise = 'localhost:7070'").unwrap();
    let refused = machine.run(&join).await;
    assert_has(&refused.stderr, &["cluster.manages_keys"]);
    assert!(!machine.path("secrets.key").exists() && node.store().state().admitted.is_empty());

    // The failed join must not let a later one mix two clusters.
    assert_eq!(machine.start("init").await["url"], "http://localhost:7070");
    machine.kill().await;
    assert_has(&machine.run(&join).await.stderr, &["is or was a node"]);
    for name in ["data", "node.pem", "node-key.pem"] {
        fs::rename(machine.path(name), machine.path(&format!("old-{name}"))).unwrap();
    }
    fs::write(machine.path("troupe.toml"), "# mine").unwrap();
    for words in [&join, "init HERE"] {
        assert_has(&machine.run(words).await.stderr, &["ca.pem", "ca-key.pem", "secrets.key"]);
    }
    assert_eq!(machine.read("troupe.toml"), "# mine");
}

/// Returns those of `texts` that are in the process's writable memory, or in its files.
fn found_on(machine: &Machine, texts: &[&str]) -> Vec<String> {
    let process = PathBuf::from(format!("/proc/{}", machine.node.as_ref().unwrap().id().unwrap()));
    let mut memory = fs::File::open(process.join("mem")).unwrap();
    let mut dump = fs::File::create(machine.path("memory")).unwrap();
    for line in fs::read_to_string(process.join("maps")).unwrap().lines().filter(|line| line.contains(" rw"))
    {
        let [start, end] =
            [0, 1].map(|at| u64::from_str_radix(line.split([' ', '-']).nth(at).unwrap(), 16).unwrap());
        memory.seek(SeekFrom::Start(start)).unwrap();
        // A thread's stack may be gone by now.
        drop(std::io::copy(&mut (&memory).take(end - start), &mut dump));
    }
    texts
        .iter()
        .filter(|text| !fixtures::files_with(machine.home.path(), text).unwrap().is_empty())
        .map(ToString::to_string)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_holds_only_its_own_secrets_and_can_become_a_peer() {
    let workflow = "on: push
jobs:
  elsewhere: { runs-on: peer, steps: [{ run: 'test -n ${{ secrets.OTHER }}' }] }
  here:
    runs-on: linux
    needs: elsewhere
    steps: [{ uses: actions/checkout@v4 }, { run: 'test -n ${{ secrets.OWN }}; sleep 300' }]";
    let git = fixtures::PrivateGit::start(workflow, "ann", "clone-password").unwrap();
    let mut machine = Machine::new(5);
    let node = Alone::with(|config| {
        config.cluster.ca_key = config.cluster.ca.with_file_name("ca-key.pem");
        config.cluster.manages_keys = true;
        config.node.slots = 1;
        config.node.labels = vec!["peer".to_owned()];
    })
    .await;
    let join = async |right| {
        let (_, created) = node.post("/v1/tokens", json!({ "name": "new", "right": right })).await;
        format!("join {} --name new", created["token"].as_str().unwrap())
    };
    machine.start(&join("worker").await).await;
    node.put(
        "/v1/repos/demo",
        json!({ "clone_url": git.url(), "webhook_secret": SECRET, "token": "ann:clone-password" }),
    )
    .await;
    for name in ["OWN", "OTHER"] {
        node.put(&format!("/v1/repos/demo/secrets/{name}"), json!({ "value": format!("value-of-{name}") }))
            .await;
    }
    node.event("push", "1", &json!({ "ref": "refs/heads/main", "after": git.commit("a", "a").unwrap() }))
        .await;
    let sleeps = |attempt: &domain::Attempt| {
        node.store().state().is_worker(attempt.node)
            && attempt.steps.get(1).is_some_and(|step| step.started_at.0 > 0)
    };
    node.until_state("a job sleeps on the worker", |state| {
        state.attempts.iter().any(|(_, attempt)| sleeps(attempt))
    })
    .await;
    let [ca_key, key] = ["ca-key.pem", "secrets.key"]
        .map(|name| fs::read_to_string(node.data_dir().with_file_name(name)).unwrap());
    let as_header = "YW5uOmNsb25lLXBhc3N3b3Jk";
    let texts = [
        "value-of-OWN",
        "value-of-OTHER",
        "clone-password",
        as_header,
        SECRET,
        &node.token,
        ca_key.lines().nth(2).unwrap(),
        &key,
    ];
    assert_eq!(found_on(&machine, &texts), ["value-of-OWN"]);
    assert!(!machine.path("data/log").exists());
    node.post(
        &format!("/v1/runs/{}/cancel", node.run_until(|_| true).await["id"].as_str().unwrap()),
        json!({}),
    )
    .await;
    node.run_until(|run| run["outcome"] == "cancelled").await;

    let as_peer = join("join").await;
    assert_has(&machine.run(&format!("{as_peer} HERE")).await.stderr, &["troupe cluster remove new"]);
    assert!(node.delete("/v1/cluster/members/new").await.0.is_success());
    assert_eq!(machine.node.take().unwrap().wait().await.unwrap().code(), Some(7));
    machine.start(&as_peer).await;
    assert_eq!((machine.read("secrets.key"), node.store().known_members().len()), (key, 2));
    machine.kill().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_node_serves_https_that_its_tokens_and_links_trust() {
    let [mut machine, elsewhere] = [1, 2].map(Machine::new);
    assert_has(&machine.run("init HERE --https=missing.pem").await.stderr, &["cannot find the file"]);
    let other = tempfile::tempdir().unwrap();
    transport::ca::init(other.path()).unwrap();
    let files = transport::ca::issue(other.path(), other.path(), &"other".parse().unwrap(), 90).unwrap();
    fs::write(&files.cert, [&files.cert, &files.key].map(|path| fs::read(path).unwrap()).concat()).unwrap();
    let refused = machine.run(&format!("init HERE --https={}", files.cert.display())).await;
    assert_has(&refused.stderr, &["has no certificate for"]);

    machine.start("init").await;
    let url = format!("https://{}:7070", machine.ip);
    let created = machine.run("token create script --right read").await.text();
    for token in [&machine.read("data/admin-token"), &created] {
        let listed = elsewhere.run(&format!("runs --addr {url} --token {}", token.trim())).await;
        assert_eq!(listed.code, 0, "{}", listed.stderr);
    }

    // The token of another cluster, or of an earlier release, is not sent unless the link has the mark.
    let unmarked = format!("troupe_{}", "1".repeat(64));
    assert_has(
        &elsewhere.run(&format!("runs --addr {url} --token {unmarked}")).await.stderr,
        &["UnknownIssuer"],
    );
    let mark = domain::CaMark::in_token(created.trim()).unwrap();
    let sent = elsewhere.run(&format!("runs --addr {url}#{mark} --token {unmarked}")).await;
    assert_has(&sent.stderr, &["token"]);
    assert!(!sent.stderr.contains("UnknownIssuer"), "{}", sent.stderr);

    // Other programs need only the CA. A restart keeps the certificate, so that browsers do not warn again.
    let certificate = machine.read("node.https.pem");
    machine.kill().await;
    machine.start("init").await;
    assert_eq!(machine.read("node.https.pem"), certificate);
    let ca = reqwest::Certificate::from_pem(machine.read("ca.pem").as_bytes()).unwrap();
    rustls::crypto::ring::default_provider().install_default().unwrap();
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([ca]).build().unwrap();
    assert_eq!(client.get(format!("{url}/readyz")).send().await.unwrap().status(), 200);
    machine.kill().await;
}
