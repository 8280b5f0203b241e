//! Sets firewall rules on the engine's host that block job containers from the node's own ports and from
//! link-local and metadata addresses. The rules match every bridge whose name starts with [`BRIDGE_PREFIX`],
//! so they cover all nodes on a machine.
//!
//! DNS is always allowed, because clouds serve it at the blocked addresses.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bollard::models::HostConfig;
use network_guard::{BRIDGE_PREFIX, RESTRICTED_PREFIX};

use super::super::reachable::Reachable;
use super::engine::Engine;
use super::engine_state::FirewallStatus;
use crate::Error;
use egress::{METADATA_V4, METADATA_V6};

const LINK_LOCAL_V4: &str = "169.254.0.0/16";
const LINK_LOCAL_V6: &str = "fe80::/10";
/// What [`source_script`] prints if it cannot set its rules.
const SOURCES_UNCHECKED: &str = "cannot check source addresses";
/// How often to set the rules again, because reloading the host's own firewall removes them.
const REFRESH_INTERVAL: Duration = Duration::from_secs(540);
/// Delay before retrying after the rules could not be set.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// Timeout for setting the rules, including creating the helper container.
const SETUP_TIMEOUT: Duration = Duration::from_secs(60);

/// Builds the shell script that replaces the host's earlier rules. Sets IPv6 rules only if the host has an
/// IPv6 firewall. The script avoids here-documents, because older shells write them to a file and the host's
/// files are mounted read-only.
pub(super) fn script(allowed: &[Reachable]) -> String {
    let v4 = rules_v4(allowed);
    let v6 = rules_v6(allowed);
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

/// Builds the script that drops what only a raw socket can send: packets from an address outside the job's network, and
/// packets to the host's loopback. The table `raw` comes before connection tracking, which would take a forged packet
/// for a part of somebody else's connection.
fn source_script() -> String {
    format!(
        "drop() {{ tool=$1; shift; set -- PREROUTING -i {BRIDGE_PREFIX}+ \"$@\" -j DROP\n\
         $tool -w 10 -t raw -C \"$@\" 2>/dev/null || $tool -w 10 -t raw -I \"$@\" || echo {SOURCES_UNCHECKED}; }}\n\
         drop iptables -m rpfilter --invert\n\
         drop iptables -d 127.0.0.0/8\n\
         if ip6tables -w 10 -S INPUT >/dev/null 2>&1; then drop ip6tables -m rpfilter --invert; fi\n"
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
        // IPv6 needs ICMP to find neighbours. With other types, a job could announce itself as the host's router.
        for kind in ["neighbour-solicitation", "neighbour-advertisement"] {
            add(format!("TROUPE-NODE -p ipv6-icmp --icmpv6-type {kind} -j RETURN"));
        }
    }
    // Ports of the host need `ACCEPT`, because firewalls such as ufw drop what no rule accepts. Docker's own rules
    // accept forwarded packets.
    for one in allowed {
        match one {
            Reachable::Port(port) => add(format!("TROUPE-NODE -p tcp --dport {port} -j ACCEPT")),
            Reachable::Address(address, port) if is_of_family(address) => {
                let port = port.map(|port| format!(" -p tcp --dport {port}")).unwrap_or_default();
                add(format!("TROUPE-NODE -d {address}{port} -j ACCEPT"));
                add(format!("TROUPE-CLOSED -d {address}{port} -j RETURN"));
            }
            Reachable::Address(..) | Reachable::Everything => {}
        }
    }
    // The network guard has led these to its own servers, and its rules decide about them.
    add(format!("TROUPE-NODE -i {RESTRICTED_PREFIX}+ -m conntrack --ctstate DNAT -j RETURN"));
    add("TROUPE-NODE -j REJECT".to_owned());
    for address in closed {
        add(format!("TROUPE-CLOSED -d {address} -j REJECT"));
    }
    text + "COMMIT\n"
}

impl Engine {
    /// Sets the firewall rules if a refresh or retry is due, and otherwise returns the last result. No job
    /// may start while this fails.
    pub(super) async fn ensure_firewall_rules(&self) -> Result<(), Error> {
        let Some(allowed) = &self.reachable else { return Ok(()) };
        let mut last = self.firewall.lock().await;
        if let Some(last) = last.as_ref().filter(|last| Instant::now() < last.next) {
            return last.result();
        }
        let timed_out = || {
            Error::Unreachable(
                format!(
                    "timed out setting the firewall rules after {}",
                    common::duration::format(SETUP_TIMEOUT.as_millis() as u64)
                )
                .into(),
            )
        };
        let set = tokio::time::timeout(SETUP_TIMEOUT, self.set_rules(allowed)).await;
        let (pause, refusal) = match set.map_err(|_| timed_out()).flatten() {
            Ok(()) => (REFRESH_INTERVAL, None),
            // Rules that were set earlier stay in force while the engine is unreachable.
            Err(Error::Unreachable(_)) if last.as_ref().is_some_and(|last| last.refusal.is_none()) => {
                (RETRY_DELAY, None)
            }
            Err(error @ Error::Unreachable(_)) => return Err(error),
            Err(Error::Machine { why, .. }) => (RETRY_DELAY, Some(why.to_string())),
            Err(Error::Refused { why, .. }) => (RETRY_DELAY, Some(why)),
            Err(error) => (RETRY_DELAY, Some(error.to_string())),
        };
        last.insert(FirewallStatus { next: Instant::now() + pause, refusal }).result()
    }

    async fn set_rules(&self, allowed: &[Reachable]) -> Result<(), Error> {
        let more = if self.images.is_podman().await? { script_for_podman(allowed) } else { String::new() };
        let name = self.firewall_helper_name();
        let body =
            self.host_script_body(script(allowed) + &more + &source_script(), &["NET_ADMIN", "NET_RAW"]);
        self.may_have_firewall_helper.store(true, Ordering::Relaxed);
        let output = self.run_host_script(&name, "set firewall rules", body).await?;
        self.may_have_firewall_helper.store(false, Ordering::Relaxed);
        let is_unchecked = output.contains(SOURCES_UNCHECKED);
        if is_unchecked {
            tracing::warn!(
                output,
                "jobs get no raw sockets, because iptables lacks the table raw or the match rpfilter"
            );
        }
        self.withholds_raw_sockets.store(is_unchecked, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn firewall_helper_name(&self) -> String {
        format!("troupe-{}-guard", self.node)
    }

    pub(super) async fn remove_firewall_helper(&self) -> Result<(), Error> {
        let mut last = self.firewall.lock().await;
        // No refresh may begin during the rest of the node's stop.
        if let Some(last) = &mut *last {
            last.next = last.next.max(Instant::now() + RETRY_DELAY);
        }
        if self.may_have_firewall_helper.load(Ordering::Relaxed) {
            self.remove_interrupted_helper(&self.firewall_helper_name()).await?;
        }
        Ok(())
    }

    /// Takes raw sockets from a container if the rules cannot stop the packets that it could forge with them.
    pub(super) fn restrict_raw_sockets(&self, host: &mut HostConfig) {
        let Some(capabilities) = &mut host.cap_add else { return };
        // Only the node's own helpers and the engines of jobs manage networks, and iptables needs both rights.
        let manages_networks = capabilities.iter().any(|name| name == "NET_ADMIN");
        if !manages_networks && self.withholds_raw_sockets.load(Ordering::Relaxed) {
            capabilities.retain(|name| name != "NET_RAW");
        }
    }
}

#[cfg(test)]
mod tests;
