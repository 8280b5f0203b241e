//! The questions that the job asks from inside its container, and what their answers mean. Pure.

use std::collections::BTreeSet;
use std::net::IpAddr;

use attempt::REFUSED_SIGNALS_REMEDY;
use containers::Reachable;

use super::finding::{Check, Finding};
use super::reach::{Caller, Contact};
use super::routes::{self, OVERLAP_REMEDY};
use crate::config::Config;

pub const MEMORY_MIB: u64 = 256;
const SERVICE: &str = "service:8080";
const MTU_FILE: &str = "/sys/class/net/eth0/mtu";
const LIMITS_FILE: &str = "/proc/self/limits";
const MEMORY_FILES: [&str; 2] = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"];
const MIN_OPEN_FILES: u64 = 4096;
const MIN_PROCESSES: u64 = 1024;

/// Returns the servers that the job tries: those that this machine reaches, so that a failure is one of Docker.
pub fn choose_servers(contacts: &[Contact]) -> Vec<Contact> {
    let mut contacts = contacts.to_vec();
    contacts.sort_by_key(|one| one.caller);
    let mut seen = BTreeSet::new();
    let reached = contacts.iter().filter(|one| one.result.as_ref().is_ok_and(|to| !to.ip().is_loopback()));
    reached.filter(|one| seen.insert(one.server.clone())).cloned().collect()
}

/// Returns the script for `troupe-init probe`.
pub fn questions(servers: &[Contact]) -> String {
    let files = [MTU_FILE, LIMITS_FILE, routes::FILE].into_iter().chain(MEMORY_FILES);
    let servers = servers.iter().map(|one| one.server.as_str()).chain([SERVICE]);
    files
        .map(|file| format!("read {file}\n"))
        .chain(servers.map(|server| format!("reach {server}\n")))
        .chain(["signal child\n".to_owned()])
        .collect()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    Unresolved,
    Blocked,
    /// The server has not reacted to a request, so nothing is known about large packets.
    Connected,
    /// Only a small request has arrived.
    Stalled,
    Answered,
}

/// The log of the job.
pub struct Answers<'a>(pub &'a str);

impl Answers<'_> {
    fn to(&self, verb: &str, subject: &str) -> String {
        let prefix = format!("{verb} {subject} => ");
        Vec::from_iter(self.0.lines().filter_map(|line| line.strip_prefix(&prefix))).join("\n")
    }

    fn reach(&self, server: &str) -> Reach {
        match self.to("reach", server).split(' ').next() {
            Some("answered") => Reach::Answered,
            Some("stalled") => Reach::Stalled,
            Some("connected") => Reach::Connected,
            Some("unresolved") => Reach::Unresolved,
            _ => Reach::Blocked,
        }
    }

    /// Names the servers with this result. None if there is none.
    fn list(&self, servers: &[Contact], result: Reach) -> Option<String> {
        let names = servers.iter().map(|one| one.server.as_str()).filter(|name| self.reach(name) == result);
        Some(Vec::from_iter(names).join(", ")).filter(|list| !list.is_empty())
    }

    /// `suspect` is what the host's rules suggest as the cause of blocked connections.
    pub fn judge(&self, servers: &[Contact], suspect: Option<Finding>) -> Vec<Finding> {
        // An administrator may well keep jobs from the servers that only the node calls.
        let counts = |one: &&Contact| {
            one.caller != Caller::Node
                || !matches!(self.reach(&one.server), Reach::Unresolved | Reach::Blocked)
        };
        let servers = Vec::from_iter(servers.iter().filter(counts).cloned());
        let others = Vec::from_iter(servers.iter().filter(|one| !one.is_local).cloned());
        let spares_jobs =
            |fault| !servers.iter().any(|one| one.caller == Caller::Jobs && self.reach(&one.server) == fault);
        let has_answer = self.list(&others, Reach::Answered).is_some();
        let mut findings = self.judge_limits();
        findings.extend([
            self.judge_signals(),
            self.judge_service(),
            self.judge_names(&servers, suspect.as_ref().filter(|_| !has_answer))
                .only_warning_if(spares_jobs(Reach::Unresolved)),
            self.judge_mtu(&others).only_warning_if(has_answer && spares_jobs(Reach::Stalled)),
            self.judge_network(&others, suspect).only_warning_if(has_answer && spares_jobs(Reach::Blocked)),
        ]);
        findings
    }

    fn judge_signals(&self) -> Finding {
        let answer = self.to("signal", "child");
        match answer.split_once(' ').unwrap_or((&answer, "it gave no answer")) {
            ("sent", _) => Check::Signals.passed("the job can signal its programs"),
            ("refused", why) => Check::Signals.failed(
                format!("the job cannot send signals, so a step cannot be stopped gently: {why}"),
                REFUSED_SIGNALS_REMEDY,
            ),
            (_, why) => Check::Signals.unchecked(format!("the job could not try a signal: {why}")),
        }
    }

    fn judge_service(&self) -> Finding {
        match self.reach(SERVICE) {
            Reach::Answered => Check::Service.passed("the job reaches its service by name"),
            Reach::Unresolved => Check::Service.failed(
                "the job cannot resolve the name of its service",
                "restart Docker, whose resolver needs iptables; for Podman, install aardvark-dns",
            ),
            _ => Check::Service.failed(
                "the job cannot talk to its service, which is on the same bridge",
                "let the firewall's chains FORWARD and DOCKER-USER pass packets between containers, and restart Docker",
            ),
        }
    }

    fn judge_names(&self, servers: &[Contact], suspect: Option<&Finding>) -> Finding {
        // Docker asks the name servers from the job's network, so what blocks connections blocks lookups first.
        if let Some((names, suspect)) = self.list(servers, Reach::Unresolved).zip(suspect) {
            let cause = format!("a job cannot resolve {names}, probably because {}", suspect.detail);
            let remedy = suspect.remedy.as_deref().unwrap_or_default();
            return Check::Names.failed(cause, format!("{remedy}. Otherwise correct dns in daemon.json"));
        }
        match self.list(servers, Reach::Unresolved) {
            Some(names) => Check::Names.failed(
                format!("this machine resolves {names}, but a job does not"),
                "set dns in daemon.json to name servers that containers can reach, and restart Docker. Jobs do not \
                 see this machine's /etc/hosts",
            ),
            None if servers.iter().any(Contact::has_name) => Check::Names.passed("a job resolves the same names"),
            None => Check::Names.unchecked("a job had no name to look up"),
        }
    }

    fn judge_network(&self, servers: &[Contact], suspect: Option<Finding>) -> Finding {
        let Some(names) = self.list(servers, Reach::Blocked) else {
            return match servers.iter().find(|one| self.reach(&one.server) != Reach::Unresolved) {
                Some(one) => {
                    Check::Network.passed(format!("a job reaches other machines, such as {}", one.server))
                }
                None => {
                    suspect.unwrap_or_else(|| Check::Network.unchecked("a job had no other machine to try"))
                }
            };
        };
        let cause = format!("this machine reaches {names}, but a job does not");
        let addresses = Vec::from_iter(servers.iter().filter_map(|one| Some(one.result.as_ref().ok()?.ip())));
        let own = routes::parse(&self.to("read", routes::FILE));
        if let Some(route) = own.iter().find(|route| addresses.iter().any(|to| route.contains(*to))) {
            return Check::Network
                .failed(format!("{cause}: its own network {route} overlaps"), OVERLAP_REMEDY);
        }
        match suspect {
            Some(one) => {
                Check::Network.failed(format!("{cause}: {}", one.detail), one.remedy.unwrap_or_default())
            }
            None if addresses.iter().all(IpAddr::is_ipv6) => {
                Check::Network.failed(cause, "give Docker's networks IPv6, or this machine a route for IPv4")
            }
            None => Check::Network.failed(cause, "let the firewall forward the packets of Docker's bridges"),
        }
    }

    fn judge_mtu(&self, servers: &[Contact]) -> Finding {
        let mtu = self.to("read", MTU_FILE);
        match (self.list(servers, Reach::Stalled), self.list(servers, Reach::Answered)) {
            (Some(names), _) => Check::Mtu.failed(
                format!("small packets reach {names}, but those of the job's MTU, {mtu}, get lost"),
                "find the path's MTU with `tracepath`, and set it on this machine's interface, or as mtu in daemon.json",
            ),
            (None, Some(_)) => Check::Mtu.passed(format!("packets of the job's MTU, {mtu}, reach other machines")),
            (None, None) => Check::Mtu.unchecked(format!("the job's MTU is {mtu}, but no other machine answered, so it was not tested")),
        }
    }

    fn judge_limits(&self) -> Vec<Finding> {
        let mut faults = Vec::new();
        let memory = MEMORY_FILES.iter().find_map(|file| self.to("read", file).parse::<u64>().ok());
        if memory.is_none_or(|bytes| bytes > MEMORY_MIB << 20) {
            let remedy = "enable the cgroup controller for memory, and restart Docker";
            faults.push(Check::Limits.warning("Docker did not apply the job's memory limit", remedy));
        }
        let limits = self.to("read", LIMITS_FILE);
        for (name, least) in [("open files", MIN_OPEN_FILES), ("processes", MIN_PROCESSES)] {
            let value =
                limits.split_once(name).and_then(|(_, rest)| rest.split_whitespace().next()?.parse().ok());
            faults.extend(value.filter(|value: &u64| *value < least).map(|value| {
                let remedy = "raise default-ulimits in daemon.json, or the limits of Docker's and containerd's services";
                Check::Limits.warning(format!("a job is limited to {value} {name}"), remedy)
            }));
        }
        Check::Limits.passed_unless(faults, "Docker applies the job's limits")
    }
}

/// Judges a mirror or a proxy that jobs call. The job cannot show this, because it runs without a node's firewall.
pub fn judge_local_server(contact: &Contact, config: &Config) -> Option<Finding> {
    let address =
        *contact.result.as_ref().ok().filter(|_| contact.is_local && contact.caller == Caller::Jobs)?;
    let cause = format!("jobs need {}, which is on this machine and closed to them", contact.server);
    let remedy = format!(
        "name it by an address other than loopback, and add \":{}\" to runner.reachable",
        address.port()
    );
    let opens = |exception| match exception {
        Reachable::Everything => true,
        Reachable::Port(port) => port == address.port(),
        Reachable::Address(ip, port) => ip == address.ip() && port.is_none_or(|port| port == address.port()),
    };
    let is_open =
        !address.ip().is_loopback() && crate::engine_options::reachable(config).into_iter().any(opens);
    (!is_open).then(|| Check::Network.warning(cause, remedy))
}
