//! Checks that Docker answers, and that it is of a kind on which jobs run. Starts no container.

use std::io::ErrorKind;
use std::path::PathBuf;

use containers::kernel::KernelObstacle;
use containers::{DockerEngine, DockerOptions, EngineFacts};
use domain::NodeId;
use tokio::net::UnixStream;

use super::finding::{Check, Finding, PATIENCE, read_text, within};
use super::limits::major_and_minor;
use crate::config::Config;

const OLDEST_VERSION: (u32, u32) = (20, 10);
const SETTINGS_FILE: &str = "/etc/docker/daemon.json";

pub struct Docker {
    pub engine: DockerEngine,
    pub facts: EngineFacts,
}

/// What may explain why Docker does not answer.
#[derive(Default)]
pub struct Circumstances {
    pub socket_error: Option<ErrorKind>,
    pub is_installed: bool,
    pub has_docker_host: bool,
    pub settings: String,
}

pub async fn connect(config: &Config) -> Result<Box<Docker>, Finding> {
    let registries = crate::engine_options::registries(config).into();
    let ask = Box::pin(async {
        let options = DockerOptions { registries, ..DockerOptions::default() };
        let engine = DockerEngine::connect_with(NodeId(rand::random()), PathBuf::new(), options)?;
        let facts = engine.facts().await?;
        match engine.check_installation().await {
            Err(containers::Error::Machine { why, .. }) => Ok(Err(why)),
            checked => checked.map(|()| Ok(Box::new(Docker { engine, facts }))),
        }
    });
    let error = match within(PATIENCE, ask).await {
        Ok(answer) => {
            return answer.map_err(|why| Check::Docker.failed(why, "install docker.io or docker-ce here"));
        }
        Err(error) => error,
    };
    let address = DockerEngine::address();
    let socket_error = match address.strip_prefix("unix://") {
        Some(path) => UnixStream::connect(path).await.err().map(|error| error.kind()),
        None => None,
    };
    let path = std::env::var_os("PATH").unwrap_or_default();
    let has_engine = |folder: PathBuf| ["dockerd", "podman"].iter().any(|name| folder.join(name).exists());
    let circumstances = Circumstances {
        socket_error,
        is_installed: std::env::split_paths(&path).chain(["/usr/sbin".into()]).any(has_engine),
        has_docker_host: std::env::var_os("DOCKER_HOST").is_some_and(|value| !value.is_empty()),
        settings: read_text(SETTINGS_FILE),
    };
    Err(judge_silence(&address, &error, &circumstances))
}

pub fn judge_silence(address: &str, error: &str, seen: &Circumstances) -> Finding {
    let is_absent = matches!(seen.socket_error, Some(ErrorKind::NotFound | ErrorKind::ConnectionRefused));
    let syntax = serde_json::from_str::<serde_json::Value>(&seen.settings).err();
    let (cause, remedy) = if seen.socket_error == Some(ErrorKind::PermissionDenied) {
        (format!("this user may not use {address}"), "run as root, or join the group docker and log in again")
    } else if let Some(syntax) = syntax.filter(|_| !seen.settings.is_empty()) {
        (
            format!("Docker does not answer, and {SETTINGS_FILE} is invalid: {syntax}"),
            "correct it, and start Docker",
        )
    } else if is_absent && !seen.is_installed {
        (
            format!("Docker is not installed: nothing listens at {address}"),
            "install docker.io or docker-ce; in a container, mount the host's socket",
        )
    } else if is_absent {
        (
            format!("Docker is not running at {address}"),
            "run `systemctl enable --now docker`; `journalctl -u docker` says why it has stopped",
        )
    } else {
        (format!("Docker does not answer at {address}: {error}"), super::remedies::for_container(error))
    };
    let more =
        if seen.has_docker_host { ". DOCKER_HOST names this address: unset it if it is wrong" } else { "" };
    Check::Docker.failed(cause, format!("{remedy}{more}"))
}

pub fn judge(facts: &EngineFacts, config: &Config, is_root: bool) -> Vec<Finding> {
    if facts.version.is_empty() {
        return vec![
            Check::Docker.unchecked("Docker answers, but something in front of it hides its settings"),
        ];
    }
    let has = |option: &str| facts.security.iter().any(|one| one == option);
    let name = format!("{} {}", if facts.is_podman { "Podman" } else { "Docker" }, facts.version);
    let features = [std::slice::from_ref(&facts.storage_driver), &facts.security[..]].concat().join(", ");
    let mut findings = vec![Check::Docker.passed(format!("{name} answers ({features})"))];
    let mut warn = |cause: &str, remedy: &str| findings.push(Check::Docker.warning(cause, remedy));
    if !facts.is_podman && major_and_minor(&facts.version).is_some_and(|version| version < OLDEST_VERSION) {
        warn(&format!("{name} is too old"), "install Docker 20.10 or later");
    }
    if facts.storage_driver == "vfs" {
        warn(
            "the storage driver vfs copies the whole image for each container",
            "put Docker's data-root on ext4 or XFS, and remove storage-driver from daemon.json",
        );
    }
    if !facts.unlimited.is_empty() {
        warn(
            &format!("Docker cannot limit the {} of jobs", facts.unlimited.join(" and ")),
            "mount these cgroup controllers, or enable them on the kernel's command line",
        );
    }
    if has("userns") {
        warn(
            "Docker remaps users, so jobs may not own the files that the node gives them",
            "remove userns-remap from daemon.json, and restart Docker",
        );
    }
    if has("no-new-privileges") {
        warn(
            "Docker forbids new privileges, so sudo fails in jobs",
            "remove no-new-privileges from daemon.json",
        );
    }
    if has("rootless") {
        warn("Docker is rootless, so jobs can reach the node's ports", "block them with the host's firewall");
    } else if !is_root && config.runner.user.is_empty() {
        warn(
            "a node without root cannot give a checkout to the job's user",
            "run as root, or set runner.user",
        );
    }
    findings
}

pub fn check_kernel() -> Option<Finding> {
    let obstacle = KernelObstacle::detect()?.to_string();
    let (cause, remedy) = obstacle.split_once("; ").unwrap_or((&obstacle, "change the kernel"));
    Some(Check::Engine.warning(format!("jobs cannot use Docker on this machine, because {cause}"), remedy))
}
