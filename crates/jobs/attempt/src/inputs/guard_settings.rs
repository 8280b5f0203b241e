//! Collects what the network guard must know about a job, and finds what keeps it from enforcing the job's rules.

use std::time::Duration;

use common::error::with_context;
use containers::ContainerEngine;
use domain::{DockerAccess, HostRule, JobId, NetworkRule, NetworkRuleSource, NetworkRules, TrustLevel};
use job_context::contexts::urls::forge_urls;
use network_guard::{Proxy, Settings};
use reqwest::Url;

use crate::error::AttemptError;
use crate::node::services::NodeServices;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(crate) enum Hindrance {
    #[error(
        "this node has no network guard, which needs Docker, its firewall rules and runner.network_guard"
    )]
    NoGuard,
    #[error("this node's engine is Podman, where the network guard can only record")]
    Podman,
    #[error("the node's proxy uses HTTPS, so the network guard cannot read the requests to it")]
    EncryptedProxy,
    #[error(
        "the repository has `--docker true`, so its jobs can become root on their node; an administrator can give them a rootless engine instead"
    )]
    RootfulEngine,
    #[error("a local run does not restrict the network")]
    LocalRun,
}

impl Hindrance {
    pub(crate) async fn find(
        node: &NodeServices,
        job: JobId,
        engine: Option<&dyn ContainerEngine>,
        is_guard_required: bool,
    ) -> Option<Self> {
        if node.options.is_for_local_run {
            return Some(Self::LocalRun);
        }
        let Some(engine) = engine.filter(|engine| engine.network_guard().is_some()) else {
            return Some(Self::NoGuard);
        };
        // Only an engine that has answered is known to be Podman. The attempt meets an error again before it starts.
        let _started = engine.ensure_network_guard().await;
        let state = node.replica.view();
        let repo = state.repo_of(job.run).and_then(|id| state.repos().get(&id));
        let docker = repo
            .zip(state.runs().get(&job.run))
            .map(|(repo, run)| cluster_state::docker_access(repo, &run.event));
        if !engine.enforces_network_rules() {
            Some(Self::Podman)
        } else if docker == Some(DockerAccess::Rootful) {
            Some(Self::RootfulEngine)
        } else {
            (is_guard_required && encrypted_proxies().next().is_some()).then_some(Self::EncryptedProxy)
        }
    }

    pub(crate) fn into_error(self, source: &NetworkRuleSource) -> AttemptError {
        let error = with_context(format!("cannot enforce {source}"), self);
        if matches!(self, Self::RootfulEngine) { AttemptError::job(error) } else { AttemptError::node(error) }
    }
}

/// Names a rule without which the job must not run.
pub(crate) fn required_rule(
    node: &NodeServices,
    job: JobId,
    rules: &NetworkRules,
) -> Option<NetworkRuleSource> {
    // An administrator can also require the rule against private addresses.
    let needs_guard = node.replica.view().jobs().get(&job).is_some_and(|job| *job.needs_network_guard);
    rules.required().or_else(|| rules.blocking().find(|_| needs_guard)).map(|rule| rule.source.clone())
}

/// Returns whether the planner may give this node jobs with a list that blocks.
pub fn takes_restricted_jobs(node: &NodeServices, engine: &dyn ContainerEngine) -> bool {
    node.options.is_for_local_run || engine.enforces_network_rules() && encrypted_proxies().next().is_none()
}

pub(crate) fn encrypted_proxies() -> impl Iterator<Item = &'static Url> {
    egress::network().proxies().filter(|url| url.scheme() == "https")
}

pub async fn read(node: &NodeServices, job: JobId, rules: NetworkRules) -> Result<Settings, AttemptError> {
    let mut proxies =
        Vec::from_iter(egress::network().proxies().filter(|url| url.scheme() == "http").filter_map(proxy));
    proxies.dedup();
    if rules.blocks() {
        // A job could otherwise reach the proxy unseen, at an address that one of its ranges allows.
        for proxy in &mut proxies {
            let lookup = tokio::net::lookup_host((proxy.host.clone(), proxy.port));
            match tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await.map_err(std::io::Error::from).flatten() {
                Ok(found) => proxy.addresses = found.map(|address| address.ip()).collect(),
                Err(error) => {
                    return Err(AttemptError::node(with_context(
                        "cannot find the address of the node's proxy",
                        error,
                    )));
                }
            }
        }
    }
    let known_hosts =
        if rules.0.iter().any(NetworkRule::allows_public) { known_hosts(node, job) } else { Vec::new() };
    let takes_machine_answers =
        node.replica.view().runs().get(&job.run).is_some_and(|run| run.event.reach() >= TrustLevel::Branch);
    Ok(Settings { rules, known_hosts, proxies, takes_machine_answers })
}

fn proxy(url: &Url) -> Option<Proxy> {
    let host = url.host_str()?.trim_matches(['[', ']', '.']).to_owned();
    Some(Proxy { addresses: host.parse().into_iter().collect(), port: url.port_or_known_default()?, host })
}

fn known_hosts(node: &NodeServices, job: JobId) -> Vec<HostRule> {
    let mut urls = node.options.mirror_urls.get();
    urls.extend(encrypted_proxies().map(Url::to_string));
    let state = node.replica.view();
    if let Some(repo) = state.repo_of(job.run).and_then(|id| state.repos().get(&id)) {
        let forge = forge_urls(repo);
        urls.extend([repo.clone_url.to_string(), forge.server, forge.api]);
    }
    urls.iter().filter_map(|url| host_rule(url)).collect()
}

fn host_rule(url: &str) -> Option<HostRule> {
    let url = git_url::parse(url).ok()?;
    let port = url.port_or_known_default().or(match url.scheme() {
        "ssh" => Some(22),
        "git" => Some(9418),
        _ => None,
    })?;
    format!("{}:{port}", url.host_str()?).parse().ok()
}
