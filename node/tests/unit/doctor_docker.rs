//! How `troupe doctor` judges a Docker engine, or its silence.

use std::io::ErrorKind;

use containers::EngineFacts;
use node::config::Config;
use node::internals::doctor::Outcome;
use node::internals::doctor_docker::{Circumstances, judge, judge_silence};

use super::doctor_support::assert_finds;

#[test]
fn silence_of_docker_is_explained() {
    let seen = |kind| Circumstances { socket_error: Some(kind), is_installed: true, ..Default::default() };
    for (seen, part) in [
        (seen(ErrorKind::PermissionDenied), "group docker"),
        (seen(ErrorKind::ConnectionRefused), "not running"),
        (Circumstances { is_installed: false, ..seen(ErrorKind::NotFound) }, "not installed"),
        (Circumstances { settings: "{,}".into(), ..seen(ErrorKind::NotFound) }, "daemon.json is invalid"),
    ] {
        assert_finds(&[judge_silence("unix:///socket", "", &seen)], Outcome::Failed, part);
    }
}

#[test]
fn unusual_engine_gets_warnings() {
    let facts = EngineFacts {
        version: "19.03.8".into(),
        storage_driver: "vfs".into(),
        security: vec!["userns".into()],
        unlimited: vec!["memory"],
        ..EngineFacts::default()
    };
    for part in ["too old", "vfs", "userns-remap", "limit the memory", "runner.user"] {
        assert_finds(&judge(&facts, &Config::default(), false), Outcome::Warning, part);
    }
}
