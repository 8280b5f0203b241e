//! Chooses where a job's `GITHUB_API_URL` leads: to the forge, or through the node (docs/adr/0075).

use std::collections::BTreeSet;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::time::Duration;

use cluster_state::ReadPermission;
use containers::Reachable;
use domain::{AttemptId, JobSpec, RunId};
use egress::{Route, Trust};
use job_context::run_api::{RunReadSigns, text_reads_runs};
use job_services::{Access, ApiRoute};
use traced::blocking;

use crate::disk::stored;
use crate::machine::JobLayout;
use crate::node::run_commits::commit_source;
use crate::node::services::NodeServices;
use crate::node::toolkit::forge_api_url;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Each script takes two processes of git before the job can start.
const MAX_SCRIPTS: usize = 16;

/// Returns the route for a job that does not ask about runs.
pub(crate) async fn default_route(node: &NodeServices, layout: &JobLayout, run: RunId) -> ApiRoute {
    let url = forge_api_url(&node.replica.view(), run);
    match url {
        None => ApiRoute::Node,
        Some(url) if is_cut_off(node, layout, &url).await => ApiRoute::OnlyNode,
        Some(_) => ApiRoute::Forge,
    }
}

/// Returns whether the node's address of the forge is known to be useless in the job.
async fn is_cut_off(node: &NodeServices, layout: &JobLayout, api_url: &str) -> bool {
    let Some(url) = reqwest::Url::parse(api_url).ok().filter(|_| !layout.shares_network()) else {
        return false;
    };
    // Only the node's own network of Compose or Kubernetes knows such names.
    if url.domain().is_some_and(|name| !name.contains('.') || name.split('.').any(|part| part == "svc")) {
        return true;
    }
    let network = egress::network();
    match tokio::time::timeout(LOOKUP_TIMEOUT, network.route(&url, Trust::Registered)).await {
        Ok(Ok(Route::Direct(addresses))) => addresses.into_iter().all(|address| {
            // Only an address of this machine can be bound.
            let is_guarded = layout.is_isolated && UdpSocket::bind((address.ip(), 0)).is_ok();
            address.ip().is_loopback() || is_guarded && !is_opened(&node.options.reachable, address)
        }),
        Ok(Ok(Route::Proxy(_))) => network.has_proxy_on_loopback(),
        Ok(Err(_)) | Err(_) => false,
    }
}

fn is_opened(reachable: &[Reachable], address: SocketAddr) -> bool {
    reachable.iter().any(|one| match *one {
        Reachable::Everything => true,
        Reachable::Port(port) => port == address.port(),
        Reachable::Address(ip, port) => ip == address.ip() && port.is_none_or(|port| port == address.port()),
    })
}

/// Leads a job that asks about runs through its node. Returns a line for the log if a job does not get the forge's
/// address. `root` is the attempt's directory.
pub(super) async fn settle(
    node: &NodeServices,
    attempt: AttemptId,
    root: &Path,
    access: &mut Access,
) -> io::Result<Option<String>> {
    let why = match access.api_route {
        ApiRoute::OnlyNode => "this job cannot reach the forge's address",
        ApiRoute::Forge if reads_runs(node, attempt, root).await? => {
            access.api_route = ApiRoute::Node;
            "this job may ask about runs"
        }
        ApiRoute::Forge | ApiRoute::Node => return Ok(None),
    };
    Ok(Some(format!(
        "GITHUB_API_URL leads through the node, because {why}; containers of `docker run` cannot reach it, and gh \
         sends it only GH_ENTERPRISE_TOKEN"
    )))
}

/// Returns a line for the log of a job that seems to ask about runs, but lacks the permission.
pub(super) async fn permission_notice(
    node: &NodeServices,
    attempt: AttemptId,
    root: &Path,
) -> io::Result<Option<String>> {
    let missing = {
        let state = node.replica.view();
        forge_api_url(&state, attempt.job.run)
            .and_then(|_| state.missing_permission(attempt.job, ReadPermission::Actions))
    };
    // Where the permission is enforced, the refusal itself gives the reason.
    let Some(missing) = missing.filter(|missing| !missing.is_enforced) else { return Ok(None) };
    let asks = reads_runs(node, attempt, root).await?;
    Ok(asks.then(|| format!("warning: this job may ask about runs, but {}", missing.warning())))
}

async fn reads_runs(node: &NodeServices, attempt: AttemptId, root: &Path) -> io::Result<bool> {
    let state = node.replica.view();
    let job = state.purpose(attempt.job.run).repeated_job().unwrap_or(attempt.job);
    let Ok(Some(spec)) = state.job_spec::<JobSpec>(job) else { return Ok(false) };
    let signs = RunReadSigns::find(&spec, &state.stated_permissions(job).unwrap_or_default());
    drop(state);
    if signs.reads_runs || signs.scripts.is_empty() {
        return Ok(signs.reads_runs);
    }
    // A restarted node must give the same address, whatever becomes of a fetch.
    let directory = root.to_owned();
    if let Some(earlier) = blocking(move || stored::read(&directory, stored::READS_RUNS)).await? {
        return Ok(earlier);
    }
    let found = scripts_read_runs(node, job.run, signs.scripts).await.unwrap_or_else(|error| {
        tracing::info!(%error, "cannot read the scripts of a job, so they may ask about runs");
        true
    });
    let directory = root.to_owned();
    blocking(move || stored::write(&directory, stored::READS_RUNS, &found).map(|()| found)).await
}

async fn scripts_read_runs(
    node: &NodeServices,
    run: RunId,
    paths: BTreeSet<String>,
) -> Result<bool, git::Error> {
    let Some(source) = commit_source(node, run) else { return Ok(false) };
    let commit = Box::pin(node.mirrors.ensure_commit(&source)).await?.commit;
    for path in paths.iter().take(MAX_SCRIPTS) {
        let script = Box::pin(node.mirrors.read_file(source.repo, &commit, path)).await?;
        if script.is_some_and(|script| text_reads_runs(&String::from_utf8_lossy(&script))) {
            return Ok(true);
        }
    }
    // A script that was not read may ask.
    Ok(paths.len() > MAX_SCRIPTS)
}
