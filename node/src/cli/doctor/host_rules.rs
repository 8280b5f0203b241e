//! Reads the rules of the host's firewall, as iptables and nft print them. Pure.
//!
//! It does not follow chains, so it only warns, or explains a connection that has failed.

use std::net::SocketAddr;

use super::finding::{Check, Finding};
use super::routes::Route;
use crate::config::{Config, Role};

fn has_word(rule: &str, words: &[&str]) -> bool {
    rule.split([' ', ';']).any(|word| words.iter().any(|wanted| word.eq_ignore_ascii_case(wanted)))
}

fn blocks(rule: &str) -> bool {
    has_word(rule, &["drop", "reject"])
}

fn names_port(rule: &str, port: u16) -> bool {
    let Some((_, rest)) = rule.split_once("dport") else { return false };
    let items = rest.trim_start_matches('s').split([' ', ',', '{', '}']).filter(|item| !item.is_empty());
    let mut ranges = items.map_while(|item| {
        let (first, last) = item.split_once([':', '-']).unwrap_or((item, item));
        Some(first.parse::<u16>().ok()?..=last.parse().ok()?)
    });
    ranges.any(|range| range.contains(&port))
}

fn closes_all_ports(rule: &str) -> bool {
    let is_general =
        rule.starts_with("-A INPUT") && !rule.contains(" -m ") && !has_word(rule, &["-s", "-d", "-i", "-p"]);
    blocks(rule)
        && (is_general
            || rule.starts_with("-P INPUT")
            || rule.contains("hook input")
            || rule.starts_with("reject"))
}

/// Looks for rules that keep other machines from a peer's ports.
pub fn judge_ports(rules: &[String], config: &Config, is_new: bool) -> Vec<Finding> {
    let judge = |listen: &String| {
        // `init` and `join` move the ports from loopback to all addresses.
        let port = listen.parse::<SocketAddr>().ok().filter(|on| is_new || !on.ip().is_loopback())?.port();
        let decides = |rule: &&String| blocks(rule) || has_word(rule, &["accept"]);
        let own =
            rules.iter().filter(decides).find(|rule| names_port(rule, port) && !has_word(rule, &["udp"]));
        let rule = own.or_else(|| rules.iter().find(|rule| closes_all_ports(rule)))?;
        if config.node.role == Role::Worker || !blocks(rule) {
            return None;
        }
        Some(Check::Ports.warning(
            format!("this machine's firewall closes port {port} with `{rule}`"),
            format!(
                "open it for the others, as with `ufw allow {port}/tcp` or \
                 `firewall-cmd --add-port={port}/tcp`, which you repeat with --permanent"
            ),
        ))
    };
    [&config.http.listen, &config.cluster.listen].into_iter().filter_map(judge).collect()
}

/// Finds a network of the node that has lost its rules. The job cannot show that, because its new network gets new ones.
pub fn judge_node_networks(rules: &[String], routes: &[Route]) -> Option<Finding> {
    let is_masqueraded = |route: &Route| {
        let mut translating = rules.iter().filter(|rule| has_word(rule, &["masquerade", "snat"]));
        translating
            .any(|rule| !has_word(rule, &["-s", "saddr"]) || rule.split(' ').any(|word| route.lies_in(word)))
    };
    let route = routes.iter().find(|route| route.is_of_node() && !is_masqueraded(route))?;
    let fault = Check::Network.failed(
        format!("no NAT rule masquerades the node's network {route}, so its jobs reach no other machine"),
        "restart Docker: a reload or flush of the firewall has removed its rules",
    );
    // The rules may only be unreadable.
    Some(fault.only_warning_if(rules.is_empty()))
}

/// Returns what may keep the packets of jobs from other machines.
pub fn forwarding_fault(rules: &[String]) -> Option<Finding> {
    if !rules.iter().any(|rule| has_word(rule, &["masquerade", "snat"])) {
        return Some(Check::Network.warning(
            "the firewall has no rule that masquerades the addresses of containers",
            "remove \"iptables\": false and \"ip-masq\": false from daemon.json, and restart Docker, which sets \
             its rules again",
        ));
    }
    let of_iptables = |rule: &&String| rule.starts_with("-A DOCKER-USER") || rule.starts_with("-A FORWARD");
    // Docker sets the policy of iptables itself, and nft shows that too.
    let known = usize::from(rules.iter().any(|rule| rule == "-P FORWARD DROP"));
    let blocking = || rules.iter().filter(|rule| blocks(rule));
    let rule = blocking()
        .find(of_iptables)
        .or_else(|| blocking().filter(|rule| rule.contains("hook forward")).nth(known))?;
    Some(Check::Network.warning(
        format!("the firewall blocks forwarded packets with `{rule}`"),
        "remove that rule, or accept the packets of Docker's bridges before it",
    ))
}
