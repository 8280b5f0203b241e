//! Health checks of who the nodes are: copies of them, and their CAs. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use common::text::relative;
use domain::NodeId;
use raft_store::RefusedCopy;

use super::assessment::Severity::{Notice, Warning};
use super::assessment::{Facts, Finding, join_names};
use super::node_checks::finding_for;

/// A refused copy ends. If it has not called again for this long, nothing is starting it again.
const COPY_WARNING_TIME: Duration = Duration::from_secs(30);

pub(super) fn identities(facts: &Facts) -> Vec<Finding> {
    let checkups = facts.members.iter().flat_map(|member| &member.checkup);
    let mut copies = Vec::from_iter(checkups.flat_map(|checkup| checkup.refused_copies.iter()));
    copies.sort_by_key(|copy| (copy.node, copy.age));
    copies.dedup_by_key(|copy| copy.node);
    let finding = |RefusedCopy { node, remote, age }: &RefusedCopy| {
        let name = facts.state.member_name(*node)?.as_str();
        let host = remote.parse::<SocketAddr>().map_or_else(|_| remote.clone(), |addr| addr.ip().to_string());
        let when = relative(facts.now.0.saturating_sub(age.as_millis() as u64), facts.now.0);
        let problem = format!("a second copy of {name} called from {host} {when}, and was refused");
        let advice = "on that machine, run `troupe join` with a new token and another name; make machine images \
                      before `troupe init` or `troupe join`";
        let severity = if *age < COPY_WARNING_TIME { Warning } else { Notice };
        Some(Finding::new(severity, problem, advice).with_nodes(&[name]))
    };
    copies.into_iter().filter_map(finding).collect()
}

/// Names the nodes that the next step of replacing the CA would lock out.
pub(super) fn ca(facts: &Facts) -> Vec<Finding> {
    let state = &facts.state;
    let mut peers_by_file = BTreeMap::<_, Vec<&str>>::new();
    let mut behind = BTreeSet::<NodeId>::new();
    let mut unlinked = BTreeSet::<NodeId>::new();
    for member in &facts.members {
        let Some(checkup) = &member.checkup else { continue };
        if let Some(ca) = &*checkup.ca {
            peers_by_file.entry(&ca.trusted).or_default().push(&member.name);
        }
        behind.extend(checkup.workers.without_ca.iter());
        unlinked.extend(&checkup.workers.unlinked);
    }
    let names = |ids: &BTreeSet<NodeId>| {
        Vec::from_iter(ids.iter().filter_map(|id| Some(state.member_name(*id)?.as_str())))
    };
    let mut findings = Vec::new();
    if peers_by_file.len() > 1 {
        let groups = Vec::from_iter(peers_by_file.values().map(|names| join_names(names)));
        let problem =
            format!("the peers trust different CAs: cluster.ca on {}", groups.join(" differs from that on "));
        let advice = "give all peers the same file before the next step of replacing the CA";
        let peers = Vec::from_iter(peers_by_file.values().flatten().copied());
        findings.push(Finding::new(Warning, problem, advice).with_nodes(&peers));
    }
    findings.extend(finding_for(&names(&behind), |names| {
        let advice = "wait before the next step of replacing the CA; if this lasts, check that cluster.ca_key belongs to \
                      the CA of the peers' certificates, and read the worker's log";
        Finding::new(Warning, format!("the peers' CA, or a certificate of it, is missing on {names}"), advice)
    }));
    if peers_by_file.keys().any(|trusted| trusted.len() > 1) {
        let is_heard =
            |peer: NodeId| facts.members.iter().any(|member| member.id == peer && member.checkup.is_some());
        let unheard = state.workers.iter().filter(|(_, worker)| !worker.peer.is_some_and(is_heard));
        unlinked.extend(unheard.map(|(id, _)| *id));
        findings.extend(finding_for(&names(&unlinked), |names| {
            let advice = "start the worker before the next step of replacing the CA, or later run `troupe join` there with \
                          a new token";
            Finding::new(Warning, format!("no link to {names}, so the new CA may be missing there"), advice)
        }));
    }
    findings
}
