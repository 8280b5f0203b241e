//! Health checks of the members: whether they answer, can work, and agree with each other. Does no I/O.

use std::collections::BTreeMap;

use actors::checkup::Checkup;
use actors::fitness::Obstacle;
use cluster_state::UnsupportedRelease;
use common::text::relative;
use containers::kernel::{KernelObstacle, OBSTACLE_ATTRIBUTE};
use domain::settings::{Difference, Value};
use domain::{LogIndex, NodeId, Timestamp};

use super::assessment::Severity::{Critical, Notice, Warning};
use super::assessment::{Facts, Finding, MemberFacts, join_names};
use crate::config::is_per_node_setting;

const EXPIRES_SOON_MILLIS: u64 = 14 * 24 * 3600 * 1000;

fn names(facts: &Facts, predicate: impl Fn(&MemberFacts) -> bool) -> Vec<&str> {
    facts.members.iter().filter(|member| predicate(member)).map(|member| member.name.as_str()).collect()
}

pub(super) fn checkups(facts: &Facts) -> impl Iterator<Item = (&MemberFacts, &Checkup)> {
    facts.members.iter().filter_map(|member| Some((member, member.checkup.as_ref()?)))
}

/// Builds a single finding that names all of `nodes`. Returns `None` if `nodes` is empty.
pub(super) fn finding_for(nodes: &[&str], finding: impl FnOnce(String) -> Finding) -> Option<Finding> {
    (!nodes.is_empty()).then(|| finding(join_names(nodes)).with_nodes(nodes))
}

pub(super) fn quorum(facts: &Facts) -> Vec<Finding> {
    if facts.has_leader {
        let stalled = finding_for(&facts.disks_that_stop_changes(), |nodes| {
            let problem = format!("no majority can store a change, because syncs do not end on {nodes}");
            Finding::new(Critical, problem, "check the disk of node.data_dir there")
        });
        return Vec::from_iter(stalled.or_else(|| lost_majority(facts)));
    }
    if let Some((leader, _)) = checkups(facts).find(|(_, checkup)| checkup.leads) {
        let problem = format!("this node has no leader, although a majority follows {}", leader.name);
        let advice = "use another peer, and check this node's disk and the links to its cluster port";
        return vec![Finding::new(Critical, problem, advice)];
    }
    if facts.state.cluster.is_none() {
        let advice = "start as many nodes as cluster.bootstrap_expect says, and check cluster.seeds";
        return vec![Finding::new(Critical, "this node belongs to no cluster yet", advice)];
    }
    let voters = names(facts, |member| member.votes).len();
    let missing = names(facts, |member| member.votes && !member.answers);
    let reached = voters - missing.len();
    let problem =
        format!("there is no leader: this node reaches {reached} of {voters} voters, itself included");
    let advice = if reached > voters / 2 {
        "wait for the election; if it does not end, read the logs of the voters"
    } else if facts.members.iter().any(|member| member.refusal.is_some()) {
        "do what the node that refuses this one says"
    } else if facts.has_moved {
        "this node has a new address; start the missing voters, and if they have new ones too, list those in \
         cluster.seeds on every peer and restart it"
    } else {
        "start the missing voters, and check the links to their cluster ports; if they have new addresses, list those \
         in cluster.seeds; only if their disks are lost for good, use `troupe cluster recover`"
    };
    vec![Finding::new(Critical, problem, advice).with_nodes(&missing)]
}

/// A follower goes on naming a dead leader for some seconds.
fn lost_majority(facts: &Facts) -> Option<Finding> {
    let voters = names(facts, |member| member.votes).len();
    let missing = names(facts, |member| member.votes && !member.may_run());
    let reached = voters - missing.len();
    if reached > voters / 2 || missing.is_empty() || checkups(facts).any(|(_, checkup)| checkup.leads) {
        return None;
    }

    let problem =
        format!("this node reaches no leader, and only {reached} of {voters} voters, itself included");
    let advice = "start the missing voters, and check the links to their cluster ports";
    Some(Finding::new(Critical, problem, advice).with_nodes(&missing))
}

pub(super) fn nodes(facts: &Facts) -> Vec<Finding> {
    let refusing = facts.members.iter().filter_map(|member| {
        let problem = format!("{} runs, but refuses this node", member.name);
        let advice = format!("{} says: {}", member.name, member.refusal.as_ref()?);
        Some(Finding::new(Warning, problem, advice).with_nodes(&[&member.name]))
    });
    let is_silent = |member: &MemberFacts| {
        !member.answers && member.refusal.is_none() && !facts.explains_silence_of(member)
    };
    let silent = finding_for(&names(facts, is_silent), |nodes| {
        let advice = if facts.has_moved && !facts.has_leader {
            "start the node, and check its cluster.advertise and cluster.seeds"
        } else {
            "start the node, or check its log, its disk, its clock, its Docker engine and the links to its cluster port; if it is gone for \
             good, use `troupe cluster remove`"
        };
        Finding::new(Warning, format!("no answer from {nodes}"), advice)
    });
    let lost = finding_for(&running_without_lease(facts), |nodes| {
        Finding::new(
            Warning,
            format!("no lease, and so no jobs, on {nodes}"),
            "check the node's log, its disk and its Docker engine",
        )
    });
    refusing.chain(silent).chain(lost).collect()
}

pub(super) fn running_without_lease(facts: &Facts) -> Vec<&str> {
    names(facts, |member| member.answers && facts.state.nodes.get(&member.id).is_some_and(|node| node.lost))
}

pub(super) fn quarantine(facts: &Facts) -> Vec<Finding> {
    let quarantined = checkups(facts).filter_map(|(member, checkup)| {
        let problem = format!("{} says: {}", member.name, checkup.quarantine.as_ref()?);
        Some(
            Finding::new(Warning, problem, "start all voters, and check that node's disk")
                .with_nodes(&[&member.name]),
        )
    });
    quarantined.collect()
}

pub(super) fn lag(facts: &Facts) -> Vec<Finding> {
    let behind = finding_for(&names(facts, |member| facts.is_behind(member)), |nodes| {
        let advice = "wait if the node has just started; otherwise check its disk, its links and its log";
        Finding::new(Warning, format!("the log is behind on {nodes}"), advice)
    });
    behind.into_iter().collect()
}

fn obstacles(facts: &Facts, predicate: fn(&Obstacle) -> bool) -> Vec<Finding> {
    let all =
        checkups(facts).flat_map(|(member, checkup)| checkup.obstacles.iter().map(move |one| (member, one)));
    let finding = |(member, obstacle): (&MemberFacts, &Obstacle)| {
        let (severity, problem) = match obstacle.makes_unfit() {
            true => (Critical, format!("{} takes no work: {obstacle}", member.name)),
            false => (Warning, format!("cleaning up fails on {}: {obstacle}", member.name)),
        };
        Finding::new(severity, problem, obstacle.advice()).with_nodes(&[&member.name])
    };
    all.filter(|(_, obstacle)| predicate(obstacle)).map(finding).collect()
}

pub(super) fn disk(facts: &Facts) -> Vec<Finding> {
    let mut findings = obstacles(facts, |obstacle| *obstacle == Obstacle::DiskFull);
    for (member, checkup) in checkups(facts).filter(|(_, checkup)| *checkup.workers.refused_log_bytes > 0) {
        let size = common::size::format(*checkup.workers.refused_log_bytes);
        let problem = format!("the disk of {} has no room for a worker's log of {size}", member.name);
        let advice = "free space on the disk of its data directory; until then, such logs may lose their end";
        findings.push(Finding::new(Warning, problem, advice).with_nodes(&[&member.name]));
    }
    findings
}

pub(super) fn firewall(facts: &Facts) -> Vec<Finding> {
    obstacles(facts, |obstacle| matches!(obstacle, Obstacle::Firewall(_)))
}

pub(super) fn driver(facts: &Facts) -> Vec<Finding> {
    obstacles(facts, |obstacle| matches!(obstacle, Obstacle::Driver(_) | Obstacle::Leftovers(_)))
}

pub(super) fn kernel(facts: &Facts) -> Vec<Finding> {
    let findings = facts.state.nodes.iter().filter(|(_, node)| !node.lost).filter_map(|(id, node)| {
        let obstacle =
            KernelObstacle::from_attribute(facts.state.traits.get(id)?.attributes.get(OBSTACLE_ATTRIBUTE)?)?;
        let problem = format!("{} cannot run rootless Docker for jobs", node.name);
        // A cluster whose jobs need no Docker is well without it.
        Some(Finding::new(Notice, problem, obstacle.to_string()).with_nodes(&[node.name.as_str()]))
    });
    findings.collect()
}

pub(super) fn keys(facts: &Facts) -> Vec<Finding> {
    let state = &facts.state;
    let mut findings = obstacles(facts, |obstacle| matches!(obstacle, Obstacle::MissingKey(_)));
    let may_not_seal = |member: &MemberFacts| {
        let keys = state.keys_of(member.id);
        let is_named = findings.iter().any(|it| it.nodes.contains(&member.name));
        member.answers
            && !is_named
            && !keys.is_empty()
            && !actors::keys::is_first_key_common(state, member.id, keys)
    };
    let odd = finding_for(&names(facts, may_not_seal), |nodes| {
        let problem = format!("most nodes lack the first key in the secrets.key_file of {nodes}");
        Finding::new(Warning, problem, "give all nodes the same key file")
    });
    findings.extend(odd);
    let stranded = Vec::from_iter(actors::keys::repos_with_rare_keys(state));
    if !stranded.is_empty() {
        let problem = format!("most nodes cannot open some secrets of {}", join_names(&stranded));
        findings.push(Finding::new(Warning, problem, "add their key to all key files, or store them again"));
    }
    findings
}

pub(super) fn actors(facts: &Facts) -> Vec<Finding> {
    let failing = checkups(facts).filter_map(|(member, checkup)| {
        let problem = format!("an actor of {} is failing: {}", member.name, checkup.actors.as_ref()?);
        Some(
            Finding::new(Critical, problem, "see `troupe node actors` at that node, and its log")
                .with_nodes(&[&member.name]),
        )
    });
    failing.collect()
}

pub(super) fn certificates(facts: &Facts) -> Vec<Finding> {
    type End = fn(&Checkup) -> Option<Timestamp>;
    let kinds: [(&str, End, &str); 3] = [
        (
            "the CA's certificate",
            |it| Some(it.ca_expires),
            "replace the CA (docs/operations/certificates.md)",
        ),
        ("the cluster certificate", |it| Some(it.certificate_expires), "renew it with `troupe ca issue`"),
        ("the HTTPS certificate", |it| it.https_expires, "replace the files http.cert and http.key"),
    ];
    let soon = facts.now.plus_millis(EXPIRES_SOON_MILLIS);
    let expiring = kinds.into_iter().filter_map(|(what, end, advice)| {
        let end_of = |member: &MemberFacts| end(member.checkup.as_ref()?).filter(|at| *at < soon);
        let first = facts.members.iter().filter_map(end_of).min()?;
        let (severity, verb) = if first <= facts.now { (Critical, "expired") } else { (Warning, "expires") };
        finding_for(&names(facts, |member| end_of(member).is_some()), |nodes| {
            Finding::new(
                severity,
                format!("{what} on {nodes} {verb} {}", relative(first.0, facts.now.0)),
                advice,
            )
        })
    });
    expiring.collect()
}

fn holds_deletion_back(name: &str, agreed: &Value, announced: &BTreeMap<&Value, Vec<NodeId>>) -> bool {
    domain::settings::FOR_DELETION.contains(&name) && announced.keys().any(|asked| *asked > agreed)
}

pub(super) fn settings(facts: &Facts) -> Vec<Finding> {
    let names_of = |ids: &[NodeId]| names(facts, |member| ids.contains(&member.id));
    let finding = |Difference { name, agreed, values }: Difference<'_>| {
        let each = values.iter().map(|(value, ids)| format!("{value} on {}", join_names(&names_of(ids))));
        let effect = match agreed {
            _ if is_per_node_setting(name) => "each node uses its own".to_owned(),
            Some(agreed) if holds_deletion_back(name, agreed, &values) => {
                format!("the cluster keeps {agreed}, but deletes or demotes nothing because of it")
            }
            Some(agreed) => format!("the cluster keeps {agreed}"),
            None if domain::settings::FOR_DELETION.contains(&name) => {
                "the voters have never agreed, so nothing is deleted or demoted because of it".to_owned()
            }
            None => "the voters have never agreed, so each node uses its own".to_owned(),
        };
        let problem = format!("{name} differs: {}; {effect}", each.collect::<Vec<_>>().join(", "));
        let deviating = values.iter().filter(|(value, _)| Some(**value) != agreed);
        let deviating: Vec<_> = deviating.flat_map(|(_, ids)| names_of(ids)).collect();
        let advice = match crate::config::is_only_in_files(name) {
            true => "set the same value on all nodes, and restart those that you change",
            false => {
                "store one value with `troupe cluster set`, or set the same value on all nodes and restart those that you change"
            }
        };
        Finding::new(Warning, problem, advice).with_nodes(&deviating)
    };
    facts.state.differing_settings().into_iter().map(finding).collect()
}

/// Reports nodes whose state hashes differ at the same log index. Compares only nodes of the same version,
/// because different versions may hash the same state differently.
pub(super) fn state(facts: &Facts) -> Vec<Finding> {
    let mut all = BTreeMap::<(LogIndex, Option<&str>), BTreeMap<u64, Vec<&str>>>::new();
    for (member, checkup) in checkups(facts) {
        let version = facts.state.nodes.get(&member.id).map(|node| node.version.as_str());
        for (index, hash) in &checkup.hashes {
            all.entry((*index, version)).or_default().entry(*hash).or_default().push(&member.name);
        }
    }
    // Use the index that most nodes share, so that the outlier is easiest to identify.
    let differing = all.into_iter().filter(|(_, by_hash)| by_hash.len() > 1);
    let Some(((index, _), by_hash)) =
        differing.max_by_key(|(_, it)| it.values().map(Vec::len).sum::<usize>())
    else {
        return Vec::new();
    };
    let compared: usize = by_hash.values().map(Vec::len).sum();
    let odd: Vec<_> = by_hash.into_values().filter(|nodes| nodes.len() * 2 <= compared).flatten().collect();
    let problem =
        format!("the state on {} differs from that of other nodes at log entry {index}", join_names(&odd));
    let advice = "stop the node that differs, keep a copy of its data for a bug report, and run `troupe cluster reseed` there";
    vec![Finding::new(Critical, problem, advice).with_nodes(&odd)]
}

pub(super) fn upgrade(facts: &Facts) -> Vec<Finding> {
    // A node that has not got the state yet knows nothing about the agreement.
    if facts.state.cluster.is_some()
        && let Err(unsupported) = facts.state.check_supported_release()
    {
        let nodes = Vec::from_iter(unsupported.awaited.iter().map(String::as_str));
        let finding = Finding::new(Critical, unsupported.to_string(), UnsupportedRelease::ADVICE);
        return vec![finding.with_nodes(&nodes)];
    }

    let behind = facts.state.nodes.iter().filter(|(_, node)| facts.state.older_release_of(node).is_some());
    let behind = finding_for(&Vec::from_iter(behind.map(|(_, node)| node.name.as_str())), |nodes| {
        let problem = format!("an earlier release runs on {nodes}");
        Finding::new(Notice, problem, "upgrade these workers, or their machine image")
    });
    let (unregistered, awaited): (Vec<&str>, Vec<&str>) = facts
        .state
        .nodes_that_delay_upgrade()
        .into_iter()
        .partition(|name| facts.state.unregistered_nodes().any(|other| other == *name));
    let unregistered = finding_for(&unregistered, |nodes| {
        let release = facts.state.release;
        let problem =
            format!("the cluster waits for {nodes} to finish joining, so it stays on release {release}");
        Finding::new(Notice, problem, "start or remove these nodes")
    });
    let awaited = finding_for(&awaited, |nodes| {
        let release = facts.state.release;
        let problem =
            format!("an earlier release runs on {nodes}, so the cluster stays on release {release}");
        Finding::new(Notice, problem, "upgrade or remove these nodes")
    });
    awaited.into_iter().chain(unregistered).chain(behind).collect()
}
