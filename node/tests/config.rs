//! The configuration: an up-to-date reference, refused keys and values, overrides, and a node's traits.

use std::path::{Path, PathBuf};

use domain::{JobState, Outcome};
use node::config::{Config, reference};

use crate::support;

fn reference_path() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../config/reference.toml")
}

fn load(text: &str) -> Result<Config, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.toml");
    std::fs::write(&path, text).unwrap();
    Config::load(Some(&path)).map_err(|error| error.to_string())
}

#[test]
fn the_reference_is_fresh() {
    let stored = std::fs::read_to_string(reference_path()).unwrap_or_default();
    assert_eq!(stored, reference(), "run `troupe config reference > config/reference.toml`");
}

#[test]
fn the_reference_is_the_default() {
    assert_eq!(load(&reference()), Ok(Config::default()));
}

#[test]
fn an_unknown_key_is_refused_by_name() {
    let error = load("[http]\nlissten = \"127.0.0.1:1\"").unwrap_err();
    assert!(error.contains("lissten"), "{error}");
}

#[test]
fn a_value_out_of_range_is_refused_by_name() {
    for (text, field) in [
        ("[cluster]\nbootstrap_expect = 0", "cluster.bootstrap_expect"),
        ("[http]\nlisten = \"nowhere\"", "http.listen"),
        ("[node]\nname = \"Not A Name\"", "node.name"),
        ("[leases]\nnode_ms = 40000", "leases.node_ms"),
        ("[leases]\nnode_ms = 24001", "leases.node_ms"),
        ("[raft]\nelection_ms = 200", "raft.election_ms"),
        ("[runner]\nuser = \"me\"", "runner.user"),
        ("[http]\nmax_body_bytes = 1", "http.max_body_bytes"),
    ] {
        let error = load(text).unwrap_err();
        assert!(error.contains(field), "{text}: {error}");
    }
}

#[test]
fn printed_configuration_has_no_secrets() {
    for format in [None, Some("--json")] {
        let printed = std::process::Command::new(env!("CARGO_BIN_EXE_troupe"))
            .args(["config", "print"])
            .args(format)
            .env("TROUPE_STORAGE__BUCKET_OPTIONS", r#"{secret_access_key="hunter2"}"#)
            .env("TROUPE_MAIL__URL", "smtps://ci@example.com:a/hunter2@mail.example")
            .env("TROUPE_TRACES__ENDPOINT", "https://ci:hunter2@traces.example")
            .env("TROUPE_ACTIONS__SOURCE", "https://hunter2@git.example")
            .output()
            .unwrap();
        let text = String::from_utf8(printed.stdout).unwrap();
        assert!(text.contains("secret_access_key") && text.contains("smtps://***@mail.example"), "{text}");
        assert!(!text.contains("hunter2"), "{text}");
    }
}

#[test]
fn a_missing_file_is_named() {
    let error = Config::load(Some(Path::new("/nonexistent/node.toml"))).unwrap_err().to_string();
    assert!(error.contains("/nonexistent/node.toml"), "{error}");
}

#[test]
fn a_node_without_certificates_says_which_settings_and_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let ended = std::process::Command::new(env!("CARGO_BIN_EXE_troupe"))
        .arg("node")
        .current_dir(dir.path())
        .output()
        .unwrap();
    let words = String::from_utf8_lossy(&ended.stderr);
    assert_eq!(ended.status.code(), Some(2), "{words}");
    assert!(words.contains("cluster.cert") && words.contains("troupe ca issue"), "{words}");
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn mistakes_in_traits_are_refused_with_their_cause() {
    for (line, words) in [
        ("pool = 'Big ones'", "invalid pool \"Big ones\""),
        ("taints = ['gpu=true:NoSchedule']", "invalid taint"),
        ("attributes.cpus = 4", "cannot set the attribute cpus"),
        ("attributes.python = 3.10", "put a number with a dot in quotes"),
        ("attributes.zones = ['a']", "node.attributes.zones"),
        ("devices.gpu.ids = [0]", "[node.devices.gpu]: set either driver and ids, or paths"),
        ("devices.gpu = { driver = 'nvidia', ids = ['0,1'] }", "one device per entry"),
        ("devices.kvm.paths = ['/dev/kvm:/dev/kvm']", "expected one absolute path"),
        ("devices = { a.paths = ['/dev/kvm'], b.paths = ['/dev/kvm'] }", "listed twice"),
        ("devices.kvm = { paths = ['/dev/kvm'], jobs_per_device = 0 }", "is 0, expected 1 to 256"),
    ] {
        let error = load(&format!("[node]\n{line}")).unwrap_err();
        assert!(error.contains(words), "{line}: {error}");
    }
}

const TRAITS: &str = "[node]
pool = 'big'
taints = ['gpu']
attributes = { ssd = true, rack = 7 }
devices.kvm = { paths = ['/dev/null'], jobs_per_device = 2 }
";

const WORKFLOW: &str = "on: push
jobs:
  intolerant: { runs-on: linux, steps: [{ run: 'true' }] }
  elsewhere: { runs-on: linux, x-troupe: { tolerate: gpu, require: rack > 7 }, steps: [{ run: 'true' }] }
  here:
    runs-on: linux
    x-troupe:
      tolerate: gpu
      require: pool == big && ssd && rack == 7 && os == linux && arch in [amd64, arm64] && kernel >= 3.10
      resources: { memory: 64Mi, disk: 1Mi, devices: { kvm: 1 } }
    steps: [{ run: 'true' }]
";

#[tokio::test(flavor = "multi_thread")]
async fn node_runs_only_the_jobs_that_suit_its_configuration() {
    let sources = fixtures::PrivateGit::start(WORKFLOW, "", "").unwrap();
    let node = support::Alone::with(|config| {
        let name = config.node.name.clone();
        let data_dir = config.node.data_dir.clone();
        config.node = node::config::Node { name, data_dir, ..load(TRAITS).unwrap().node };
        // Shorter leases mean more heartbeats, so the node announces its sources sooner.
        config.leases.node_ms = 5000;
    })
    .await;
    let repo = serde_json::json!({ "clone_url": sources.url(), "webhook_secret": support::SECRET });
    assert!(node.put("/v1/repos/demo", repo).await.0.is_success());
    let head = fixtures::git(&sources.repo(), &["rev-parse", "HEAD"]).unwrap();
    node.event("push", "1", &serde_json::json!({ "ref": "refs/heads/main", "after": head.trim() })).await;
    node.run_until(|run| run["outcome"].is_string() || run["jobs"][2]["outcome"].is_string()).await;
    let state = node.store().state();
    let states: Vec<_> = state.jobs.iter().map(|(_, job)| job.state).collect();
    assert_eq!(states, [JobState::Queued, JobState::Queued, JobState::Finished(Outcome::Succeeded)]);
    assert_eq!(state.traits.iter().next().unwrap().1.devices["kvm"].len(), 2);
    node.until_state("the node has listed its sources", |state| {
        state.contents.iter().any(|(_, contents)| contents.sources.len() == 1)
    })
    .await;
    node.stop().await;
}
