//! Parses `x-troupe.network`, the hosts to which a workflow or a job limits itself.

use std::collections::BTreeSet;

use domain::{HostList, HostRule, ListMode, MAX_HOST_RULES, NetworkRule, NetworkRuleSource, NetworkRules};

use super::fields::{Fields, texts};
use crate::diagnostic::Position;
use crate::diagnostic_list::Diagnostics;
use crate::model::{Job, Work, Workflow};
use crate::template::ExtensionYaml;
use crate::yaml::Node;

pub(super) const NETWORK_KEY: &str = "network";
const KEY_PATH: &str = "x-troupe.network";

type Hosts = Vec<(Position, HostRule)>;

/// Returns the workflow's list and the job's. Call it only for a file without errors.
pub(crate) fn network_rules(path: &str, workflow: &Workflow, job: &Job) -> NetworkRules {
    let extensions = workflow.extension.iter().chain(&job.extension);
    let lists = extensions.filter_map(find_list).map(|node| parse_hosts(node, &mut Diagnostics::default()));
    let rule = |hosts: Hosts| {
        let hosts = Vec::from_iter(BTreeSet::from_iter(hosts.into_iter().map(|(_, host)| host)));
        NetworkRule {
            source: NetworkRuleSource::Workflow(path.to_owned()),
            list: HostList { mode: ListMode::Block, hosts },
        }
    };
    lists.map(rule).collect()
}

pub(super) fn check(workflow: &Workflow, diags: &mut Diagnostics) {
    refuse_other_keys(workflow.extension.as_ref(), "a workflow's x-troupe", diags);
    let of_workflow = workflow.extension.as_ref().and_then(find_list).map(|node| parse_hosts(node, diags));
    for job in &workflow.jobs {
        if matches!(job.work, Work::Call(_)) {
            refuse_other_keys(job.extension.as_ref(), "a calling job's x-troupe", diags);
        }
        let Some(node) = job.extension.as_ref().and_then(find_list) else { continue };
        for (at, host) in parse_hosts(node, diags) {
            if of_workflow
                .as_ref()
                .is_some_and(|all| all.iter().all(|(_, own)| own.intersect(&host).is_none()))
            {
                diags.warn(
                    at,
                    format!("the workflow's {KEY_PATH} does not allow {host}, and a job can only narrow it"),
                );
            }
        }
    }
}

fn find_list(extension: &ExtensionYaml) -> Option<&Node> {
    Fields::from_node(&extension.0, "x-troupe", &mut Diagnostics::default())?.take(NETWORK_KEY)
}

fn refuse_other_keys(extension: Option<&ExtensionYaml>, key_path: &'static str, diags: &mut Diagnostics) {
    if let Some(mut fields) = extension.and_then(|found| Fields::from_node(&found.0, key_path, diags)) {
        fields.take(NETWORK_KEY);
        fields.refuse_remaining(&[NETWORK_KEY], diags);
    }
}

fn parse_hosts(node: &Node, diags: &mut Diagnostics) -> Hosts {
    let mut hosts = Vec::new();
    // A single value such as `none` or `false` would pass for the name of a host.
    if !matches!(node.value, crate::yaml::Value::List(_)) {
        let expected = "expected a list of hosts such as [example.com], or [] for none";
        diags.unsupported(node.at, format!("{KEY_PATH} is {}, {expected}", node.kind()));
        return hosts;
    }
    let entries = texts(node, KEY_PATH, diags);
    if entries.len() > MAX_HOST_RULES {
        diags.unsupported(
            node.at,
            format!("{} hosts in {KEY_PATH}, the limit is {MAX_HOST_RULES}", entries.len()),
        );
        return hosts;
    }
    // `texts` has reported the expressions.
    for (at, text) in entries.into_iter().filter(|(_, text)| !text.contains("${{")) {
        match text.parse() {
            Ok(host) => hosts.push((at, host)),
            Err(error) => diags.unsupported(at, format!("{KEY_PATH}: {error}")),
        }
    }
    hosts
}
