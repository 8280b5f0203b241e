//! `troupe doctor` with a real engine.

use std::fs;

use crate::cli_support::{command, finish};
use crate::doctor::{assert_finds, settings_with_source};

#[tokio::test(flavor = "multi_thread")]
async fn job_runs_with_its_service_and_its_engine_and_leaves_no_files() {
    let dir = tempfile::tempdir().unwrap();
    let settings = settings_with_source("http://127.0.0.1:1")
        + "node.slots = 1\nimage.base = '127.0.0.1:1/none'\nrunner.default_image = 'troupe/runner-small:local'\n";
    fs::write(dir.path().join("troupe.toml"), settings).unwrap();
    let words = ["doctor", "--json", "--timeout", "5m", "--dir", dir.path().to_str().unwrap()];
    let mut doctor = command(&[], "", &words);
    let result = finish(doctor.spawn().unwrap()).await.json();
    for check in ["docker", "firewall", "job", "signals", "service", "engine"] {
        assert_finds(&result, "passed", check, "");
    }
    assert_finds(&result, "unchecked", "mtu", "no other machine");
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 1, "{result:#}");

    doctor.env("DOCKER_HOST", format!("unix://{}/none", dir.path().display()));
    let result = finish(doctor.spawn().unwrap()).await.json();
    assert_finds(&result, "failed", "docker", "DOCKER_HOST");
    assert_finds(&result, "unchecked", "job", "");
}
