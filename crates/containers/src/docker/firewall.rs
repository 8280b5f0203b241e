//! Sets firewall rules on the engine's host that block job containers from the node's own ports and from
//! link-local and metadata addresses. The rules match every bridge whose name starts with [`BRIDGE_PREFIX`],
//! so they cover all nodes on a machine.
//!
//! A helper container in the host's network namespace sets the rules with the host's own iptables. So a node
//! need not be root and may itself run in a container. The helper uses an empty image created here, because
//! no file from a job's image may run with these rights. DNS is always allowed, because clouds serve it at
//! the blocked addresses.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use bollard::models::{ContainerCreateBody, HostConfig, HostConfigLogConfig};
use bollard::query_parameters as query;
use futures::TryStreamExt;
use sha2::{Digest, Sha256};

use super::super::reachable::Reachable;
use super::classify_error::{excerpt, start_error};
use super::engine::Engine;
use crate::Error;
use egress::{METADATA_V4, METADATA_V6};

/// Name prefix of the job networks' bridges. The kernel limits interface names to 15 characters.
const BRIDGE_PREFIX: &str = "trp-";
const LINK_LOCAL_V4: &str = "169.254.0.0/16";
const LINK_LOCAL_V6: &str = "fe80::/10";
/// Where the helper container sees the host's files.
const HOST_ROOT: &str = "/machine";
/// Maximum lines of the helper container's output to show when it fails.
const ERROR_OUTPUT_LINES: u32 = 100;

/// Name and tag of the helper container's empty image.
const EMPTY_IMAGE: (&str, &str) = ("troupe-empty", "1");
/// A tar archive without files.
const EMPTY_TAR: [u8; 1024] = [0; 1024];
/// How often to set the rules again, because reloading the host's own firewall removes them.
const REFRESH_INTERVAL: Duration = Duration::from_secs(540);
/// Delay before retrying after the rules could not be set.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// Timeout for setting the rules, including creating the helper container.
const SETUP_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn bridge_name(network: &str) -> String {
    let digest = hex::encode(Sha256::digest(network));
    format!("{BRIDGE_PREFIX}{}", &digest[..11])
}

/// Builds the shell script that replaces the host's earlier rules. Sets IPv6 rules only if the host has an
/// IPv6 firewall. The script avoids here-documents, because older shells write them to a file and the host's
/// files are mounted read-only.
fn script(allowed: &[Reachable]) -> String {
    let (v4, v6) = (rules_v4(allowed), rules_v6(allowed));
    format!(
        "set -eu\n\
         jump() {{ \"$1\" -w 10 -C \"$2\" -i {BRIDGE_PREFIX}+ -j \"$3\" 2>/dev/null || \"$1\" -w 10 -I \"$2\" -i {BRIDGE_PREFIX}+ -j \"$3\"; }}\n\
         printf '%s' '{v4}' | iptables-restore -w 10 --noflush\n\
         jump iptables INPUT TROUPE-NODE\n\
         jump iptables DOCKER-USER TROUPE-CLOSED 2>/dev/null || jump iptables FORWARD TROUPE-CLOSED\n\
         if ip6tables -w 10 -S INPUT >/dev/null 2>&1; then\n\
         printf '%s' '{v6}' | ip6tables-restore -w 10 --noflush\n\
         jump ip6tables INPUT TROUPE-NODE\n\
         jump ip6tables DOCKER-USER TROUPE-CLOSED 2>/dev/null || jump ip6tables FORWARD TROUPE-CLOSED\n\
         fi\n"
    )
}

/// Builds the extra script for Podman, which has no `DOCKER-USER` chain and inserts its own rules first. The
/// script also filters forwarded packets in the earlier `mangle` table, which can drop but not reject.
fn script_for_podman(allowed: &[Reachable]) -> String {
    let commands = |(tool, rules): (&str, String)| {
        let forwarded =
            rules.lines().filter(|line| !line.contains("TROUPE-NODE")).flat_map(|line| [line, "\n"]);
        let rules = forwarded.collect::<String>().replace("*filter", "*mangle").replace("REJECT", "DROP");
        let jump = format!("FORWARD -i {BRIDGE_PREFIX}+ -j TROUPE-CLOSED");
        format!(
            "printf '%s' '{rules}' | {tool}-restore -w 10 --noflush\n\
             {tool} -w 10 -t mangle -C {jump} 2>/dev/null || {tool} -w 10 -t mangle -I {jump}\n"
        )
    };
    let [v4, v6] = [("iptables", rules_v4(allowed)), ("ip6tables", rules_v6(allowed))].map(commands);
    format!("{v4}if ip6tables -w 10 -S INPUT >/dev/null 2>&1; then\n{v6}fi\n")
}

fn rules_v4(allowed: &[Reachable]) -> String {
    let metadata = METADATA_V4.iter().map(ToString::to_string);
    let closed: Vec<_> = std::iter::once(LINK_LOCAL_V4.to_owned()).chain(metadata).collect();
    rules(allowed, &closed, IpAddr::is_ipv4)
}

fn rules_v6(allowed: &[Reachable]) -> String {
    let metadata = METADATA_V6.iter().map(ToString::to_string);
    let closed: Vec<_> = std::iter::once(LINK_LOCAL_V6.to_owned()).chain(metadata).collect();
    rules(allowed, &closed, IpAddr::is_ipv6)
}

/// Builds two chains in `iptables-restore` format: one for packets to the host itself, one for forwarded
/// packets.
fn rules(allowed: &[Reachable], closed: &[String], is_of_family: fn(&IpAddr) -> bool) -> String {
    let mut text = String::from("*filter\n:TROUPE-NODE - [0:0]\n:TROUPE-CLOSED - [0:0]\n");
    let mut add = |rule: String| writeln!(text, "-A {rule}").unwrap_or_default();
    for chain in ["TROUPE-NODE", "TROUPE-CLOSED"] {
        add(format!("{chain} -m conntrack --ctstate RELATED,ESTABLISHED -j RETURN"));
        for protocol in ["udp", "tcp"] {
            add(format!("{chain} -p {protocol} --dport 53 -j RETURN"));
        }
    }
    if is_of_family(&IpAddr::V6(Ipv6Addr::LOCALHOST)) {
        // IPv6 needs ICMP to find neighbours.
        add("TROUPE-NODE -p ipv6-icmp -j RETURN".to_owned());
    }
    for one in allowed {
        match one {
            Reachable::Port(port) => add(format!("TROUPE-NODE -p tcp --dport {port} -j RETURN")),
            Reachable::Address(address, port) if is_of_family(address) => {
                let port = port.map(|port| format!(" -p tcp --dport {port}")).unwrap_or_default();
                for chain in ["TROUPE-NODE", "TROUPE-CLOSED"] {
                    add(format!("{chain} -d {address}{port} -j RETURN"));
                }
            }
            Reachable::Address(..) | Reachable::Everything => {}
        }
    }
    add("TROUPE-NODE -j REJECT".to_owned());
    for address in closed {
        add(format!("TROUPE-CLOSED -d {address} -j REJECT"));
    }
    text + "COMMIT\n"
}

/// The result of the last try to set the rules, and when the next try is due.
#[derive(Debug)]
pub(super) struct FirewallAttempt {
    next: Instant,
    /// The reason for the failure, or `None` if the rules are set.
    refusal: Option<String>,
}

impl FirewallAttempt {
    fn result(&self) -> Result<(), Error> {
        self.refusal.clone().map_or(Ok(()), |why| Err(Error::Machine { action: "set firewall rules", why }))
    }
}

impl Engine {
    /// Sets the firewall rules if a refresh or retry is due, and otherwise returns the last result. No job
    /// may start while this fails.
    pub(super) async fn ensure_firewall_rules(&self) -> Result<(), Error> {
        let Some(allowed) = &self.reachable else { return Ok(()) };
        let mut last = self.guarded.lock().await;
        if let Some(last) = last.as_ref().filter(|last| Instant::now() < last.next) {
            return last.result();
        }
        let timed_out = || {
            Error::Unreachable(format!(
                "timed out setting the firewall rules after {}",
                common::duration::format(SETUP_TIMEOUT.as_millis() as u64)
            ))
        };
        let set = tokio::time::timeout(SETUP_TIMEOUT, self.set_rules(allowed)).await;
        let (pause, refusal) = match set.map_err(|_| timed_out()).flatten() {
            Ok(()) => (REFRESH_INTERVAL, None),
            // Rules that were set earlier stay in force while the engine is unreachable.
            Err(Error::Unreachable(_)) if last.as_ref().is_some_and(|last| last.refusal.is_none()) => {
                (RETRY_DELAY, None)
            }
            Err(error @ Error::Unreachable(_)) => return Err(error),
            Err(Error::Refused { why, .. } | Error::Machine { why, .. }) => (RETRY_DELAY, Some(why)),
            Err(error) => (RETRY_DELAY, Some(error.to_string())),
        };
        last.insert(FirewallAttempt { next: Instant::now() + pause, refusal }).result()
    }

    async fn set_rules(&self, allowed: &[Reachable]) -> Result<(), Error> {
        let more = if self.images.is_podman().await? { script_for_podman(allowed) } else { String::new() };
        let name = format!("troupe-{}-guard", self.node);
        self.remove(&name).await?;
        let image = self.empty_image().await?;
        let options = query::CreateContainerOptions { name: Some(name.clone()), ..Default::default() };
        let mut body = self.firewall_container_body(image, script(allowed) + &more);
        self.adapt(&mut body, None).await?;
        let created = self.docker.create_container(Some(options), body).await;
        created.map_err(|e| start_error("create the container that sets firewall rules", &e))?;
        let done = self.run_firewall_container(&name).await;
        self.remove(&name).await?;
        done
    }

    async fn empty_image(&self) -> Result<String, Error> {
        let (repo, tag) = EMPTY_IMAGE;
        let name = format!("{repo}:{tag}");
        if self.images.local_id(&name).await?.is_some() {
            return Ok(name);
        }
        let options = query::CreateImageOptions {
            from_src: Some("-".to_owned()),
            repo: Some(repo.to_owned()),
            tag: Some(tag.to_owned()),
            ..Default::default()
        };
        let files = bollard::body_full(EMPTY_TAR.to_vec().into());
        let created: Result<Vec<_>, _> =
            self.docker.create_image(Some(options), Some(files), None).try_collect().await;
        created.map_err(|e| start_error("make an empty image", &e))?;
        Ok(name)
    }

    async fn run_firewall_container(&self, name: &str) -> Result<(), Error> {
        let started = self.docker.start_container(name, None).await;
        started.map_err(|e| start_error("start the container that sets firewall rules", &e))?;
        let exit = self.wait_for_exit(name.to_owned()).await?;
        if exit.code == 0 {
            return Ok(());
        }
        let output = self.tail_output(name, ERROR_OUTPUT_LINES).await?;
        let why = format!("code {}: {}", exit.code, excerpt(&String::from_utf8_lossy(&output)));
        Err(Error::Refused { action: "set firewall rules", why })
    }

    fn firewall_container_body(&self, image: String, script: String) -> ContainerCreateBody {
        let init = self.init.display();
        let binds =
            [format!("{init}:/troupe-init:ro"), format!("/:{HOST_ROOT}:ro"), format!("/run:{HOST_ROOT}/run")];
        ContainerCreateBody {
            image: Some(image),
            user: Some("0:0".to_owned()),
            entrypoint: Some(["/troupe-init", "machine", HOST_ROOT].map(str::to_owned).into()),
            cmd: Some(vec![script]),
            host_config: Some(HostConfig {
                binds: Some(binds.into()),
                network_mode: Some("host".to_owned()),
                // Without this, an engine with user namespaces cannot use the host's network.
                userns_mode: Some("host".to_owned()),
                // The output is read back, which not every log driver supports.
                log_config: Some(HostConfigLogConfig { typ: Some("local".to_owned()), config: None }),
                cap_drop: Some(vec!["ALL".to_owned()]),
                cap_add: Some(["NET_ADMIN", "NET_RAW", "SYS_CHROOT"].map(str::to_owned).into()),
                security_opt: Some(vec!["no-new-privileges".to_owned()]),
                ..Default::default()
            }),
            ..Default::default()
        }
    }
}

#[cfg(test)]
mod tests;
