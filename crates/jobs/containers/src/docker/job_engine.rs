//! Runs a Docker engine for one job, in a nearly privileged container. Anyone who can use that engine is
//! effectively root on this machine.

use std::future;

use bollard::exec::{CreateExecOptions, StartExecResults};
use bollard::models::{HostConfig, HostConfigCgroupnsModeEnum};
use futures::{StreamExt, TryStreamExt};
use job_protocol::docker_wire::{DEFAULT_SOCKET, REGISTRY_PORT};

use super::super::{ContainerId, Error, SidecarSpec};
use super::body::INIT;
use super::classify_error::{excerpt, request_error};
use super::engine::Engine;
use super::registries::HUB;

/// Docker 29 would refuse clients that GitHub's engine serves, such as Testcontainers for Java before 1.21.4.
pub(super) const OLDEST_API: (&str, &str) = ("DOCKER_MIN_API_VERSION", "1.24");
/// The profile in `config/package/apparmor-troupe-engine`.
const APPARMOR_PROFILE: &str = "troupe-engine";
/// Has a folder `NAME.NUMBER` for each loaded profile.
const APPARMOR_PROFILES: &str = "/sys/kernel/security/apparmor/policy/profiles";
/// The log message that `dockerd` prints once it accepts requests.
const READY_MESSAGE: &str = "API listen on";
/// How many lines of output to show if the engine fails to start.
const ERROR_OUTPUT_LINES: u32 = 3;
/// Maximum bytes of a command's output to keep. Health checks come from users and may print endlessly.
const MAX_OUTPUT: usize = 16 * 1024;

/// Starts `dockerd` with the script's arguments. The script first makes the cgroup mounts writable, because
/// the engine must create cgroups. With cgroup v2 it also moves all processes into a child group, because
/// only an empty group can set limits on its children.
const START_SCRIPT: &str = r#"set -eu
groups=/sys/fs/cgroup
for mount in /sys $groups $groups/*; do mount -o remount,bind,rw "$mount" 2>/dev/null || true; done
if [ -f $groups/cgroup.controllers ]; then
    mkdir -p $groups/engine
    while read -r process; do echo "$process" >$groups/engine/cgroup.procs || true; done <$groups/cgroup.procs
    sed 's/[^ ][^ ]*/+&/g' $groups/cgroup.controllers >$groups/cgroup.subtree_control
fi
exec dockerd "$@"
"#;

/// Builds the engine's command line. The init listens for the job, and passes requests on to the default socket.
fn argv(dns: &[String]) -> Vec<String> {
    let mut argv: Vec<_> =
        [INIT, "rootful-engine", "/bin/sh", "-c", START_SCRIPT, "dockerd"].map(str::to_owned).into();
    argv.push(format!("--host=unix://{DEFAULT_SOCKET}"));
    argv.extend(dns.iter().map(|server| format!("--dns={server}")));
    argv
}

/// Gives a container the rights that a Docker engine needs. Avoids `privileged`, which would also expose this
/// machine's device files and would fail if the machine lacks a capability.
pub(super) fn grant_engine_rights(host: &mut HostConfig, capabilities: &[String]) {
    host.cap_add = Some(capabilities.to_vec());
    host.security_opt = Some(unconfined());
    host.masked_paths = Some(Vec::new());
    host.readonly_paths = Some(Vec::new());
    host.device_cgroup_rules = Some(vec!["a *:* rwm".to_owned()]);
    host.cgroupns_mode = Some(HostConfigCgroupnsModeEnum::PRIVATE);
}

/// Returns the security options of an engine's container. Without a profile, AppArmor gives each program in the
/// engine's containers the node's profile for its path.
pub(super) fn unconfined() -> Vec<String> {
    let mut loaded = std::fs::read_dir(APPARMOR_PROFILES).into_iter().flatten().flatten();
    let has_profile =
        loaded.any(|entry| entry.path().file_stem().is_some_and(|name| name == APPARMOR_PROFILE));
    let profile = if has_profile { APPARMOR_PROFILE } else { "unconfined" };
    vec!["seccomp=unconfined".to_owned(), format!("apparmor={profile}"), "label=disable".to_owned()]
}

/// Parses the non-loopback DNS servers from a `resolv.conf`. A nested engine cannot pass Docker's embedded
/// resolver on to its containers, and would otherwise fall back to a public server.
fn dns_servers(resolv_conf: &str) -> Vec<String> {
    let servers = common::resolv_conf::name_servers(resolv_conf);
    let addresses = servers.filter_map(|server| server.parse::<std::net::IpAddr>().ok());
    addresses.filter(|address| !address.is_loopback()).map(|a| a.to_string()).collect()
}

impl Engine {
    /// Returns the option with which a job's daemon pulls through this node. It knows mirrors only for Docker Hub.
    pub(super) fn mirror_option(&self) -> Option<String> {
        let is_relayed = self.relay.registries.relayed_hosts().iter().any(|host| host == HUB);
        is_relayed.then(|| format!("--registry-mirror=http://127.0.0.1:{REGISTRY_PORT}"))
    }

    /// Starts the engine and waits until it answers.
    pub(super) async fn start_job_engine(&self, mut spec: SidecarSpec) -> Result<ContainerId, Error> {
        // systemd-resolved lists its own loopback address in the first file, and the real servers in the second.
        let files = ["/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"];
        let texts = files.map(|file| std::fs::read_to_string(file).unwrap_or_default());
        let dns =
            texts.iter().map(|text| dns_servers(text)).find(|found| !found.is_empty()).unwrap_or_default();
        spec.entrypoint = Some(argv(&dns).into_iter().chain(self.mirror_option()).collect());
        spec.env.push((OLDEST_API.0.to_owned(), OLDEST_API.1.to_owned()));
        spec.extras.options.user = Some("0:0".to_owned());
        let (id, output) = self.create_sidecar(spec, true).await?;
        let mut last = Vec::new();
        let is_ready = output.try_any(|bytes| {
            // A line may arrive in parts.
            last.extend_from_slice(&bytes);
            let is_ready = last.windows(READY_MESSAGE.len()).any(|part| part == READY_MESSAGE.as_bytes());
            last.drain(..last.len().saturating_sub(READY_MESSAGE.len()));
            future::ready(is_ready)
        });
        if is_ready.await? {
            return Ok(id);
        }
        let output = self.tail_output(&id.0, ERROR_OUTPUT_LINES).await?;
        let why = excerpt(&String::from_utf8_lossy(&output));
        Err(Error::Machine { action: "start a Docker engine for a job", why: why.into() })
    }

    /// Makes this process's user the owner of `directories`, so that it can delete what the engine's
    /// containers wrote there.
    pub(super) async fn reclaim_ownership(
        &self,
        id: &ContainerId,
        directories: &[&str],
    ) -> Result<(), Error> {
        let user = rustix::process::geteuid();
        let group = rustix::process::getegid();
        if user.is_root() {
            return Ok(());
        }
        let owner = format!("{}:{}", user.as_raw(), group.as_raw());
        self.exec_checked(id, &[&["chown", "-R", &owner], directories].concat()).await
    }

    /// Runs a command in a container, and fails unless it exits with code 0.
    pub(super) async fn exec_checked(&self, id: &ContainerId, command: &[&str]) -> Result<(), Error> {
        match self.exec(id, command).await? {
            (Some(0), _) => Ok(()),
            (code, output) => {
                let why = format!("{command:?} ended with {code:?}: {output}");
                Err(Error::Machine { action: "run a command in the container", why: why.into() })
            }
        }
    }

    /// Runs a command in a container and returns its exit code and output.
    pub(super) async fn exec(
        &self,
        id: &ContainerId,
        command: &[&str],
    ) -> Result<(Option<i64>, String), Error> {
        let failed = |e: bollard::errors::Error| request_error("run a command in the container", &e);
        let options = CreateExecOptions {
            cmd: Some(command.to_vec()),
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            ..Default::default()
        };
        let created = self.docker.create_exec(&id.0, options).await.map_err(failed)?;
        let mut captured = Vec::new();
        if let StartExecResults::Attached { mut output, .. } =
            self.docker.start_exec(&created.id, None).await.map_err(failed)?
        {
            while let Some(part) = output.next().await {
                let part = part.map_err(failed)?.into_bytes();
                captured.extend(part.iter().take(MAX_OUTPUT - captured.len()));
            }
        }
        let code = self.docker.inspect_exec(&created.id).await.map_err(failed)?.exit_code;
        Ok((code, String::from_utf8_lossy(&captured).trim().to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_of_the_engine_use_the_servers_of_this_machine() {
        let text = "search x\nnameserver 127.0.0.53\nnameserver 10.0.0.2 # office\n nameserver fd00::2\nnameserver ::1\n";
        assert_eq!(dns_servers(text), ["10.0.0.2", "fd00::2"]);
    }
}
