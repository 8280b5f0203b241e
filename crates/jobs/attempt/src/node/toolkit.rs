//! Serves caches and artifacts to the programs of a job for as long as its attempt runs.
//!
//! A job cannot reach its node over the network. The node listens on a Unix socket in a directory that the job
//! can only read, and the init of each container forwards a loopback address to it.

use std::fs::{self, Permissions};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;

use cluster_state::{JobView, ReadPermission};
use domain::{AttemptId, Fence, NewDefault, RunId};
use job_context::contexts::{TOKEN, urls};
use job_context::run_api::RunAnswer;
use job_protocol::selinux::with_sockets_for_containers;
use job_protocol::wire::{TOOLKIT_ADDRESS, TOOLKIT_SOCKET};
use job_services::{
    Access, ApiRoute, ForgeRelay, IdentityError, IdentitySource, Job, Limits, RunSource, ServedMaterials,
    Server,
};
use storage::caches::CacheAccess;
use storage::traced::blocking;
use tokio::runtime::Handle;
use tokio::sync::OnceCell;

use super::run_commits::describe_commits;
use super::services::NodeServices;
use crate::disk::directories::AttemptDirectory;
use crate::disk::stored;
use crate::executor::{JobLayout, Machine};
use crate::inputs::api_route::default_route;
use crate::inputs::permissions::JobPermissions;
use crate::inputs::secrets::{STEP_DEBUG, only_mentioned};

const ACCESS_FILE: &str = "access.json";

/// Starts the attempt's cache and artifact services. Returns `None` if an earlier release started the
/// container without them. Blocking.
pub(crate) fn start(
    node: &Arc<NodeServices>,
    machine: &dyn Machine,
    attempt: AttemptId,
    fence: Fence,
    caches: CacheAccess,
) -> io::Result<Option<Server>> {
    let directories = AttemptDirectory::new(node.attempt_directory(attempt));
    let access = match stored_access(&directories)? {
        Some(access) => access,
        None if directories.init_has_started() => return Ok(None),
        None => {
            let layout = machine.layout(None);
            let api_route = Handle::current().block_on(default_route(node, &layout, attempt.job.run));
            create_access(&directories, choose_address(&layout), api_route)?
        }
    };
    let limits = limits(node);
    let storage = node.storage.clone();
    let directory = directories.toolkit.clone();
    let identity = identity_source(Arc::clone(node), attempt, fence);
    let materials = ServedMaterials::new(node.material_log(attempt));
    let forge = forge_api_url(&node.replica.view(), attempt.job.run)
        .map(|api_url| ForgeRelay { api_url, runs: run_source(Arc::clone(node), attempt) });
    let job = Job { storage, attempt, fence, caches, access, identity, forge, limits, materials, directory };
    let socket = socket_directory(&directories).join(TOOLKIT_SOCKET);
    with_sockets_for_containers(|| Server::start(job, &socket)).map(Some)
}

/// Jobs that run as plain processes share this machine's network, so each gets a random address.
fn choose_address(layout: &JobLayout) -> SocketAddr {
    let host = if layout.shares_network() {
        Ipv4Addr::new(127, rand::random_range(1..255), rand::random(), rand::random())
    } else {
        Ipv4Addr::LOCALHOST
    };
    (host, layout.services_port).into()
}

pub(crate) fn limits(node: &NodeServices) -> Limits {
    Limits {
        artifact: node.artifact_limits(),
        artifacts_quota: node.artifacts_quota(),
        cache_bytes: node.options.cache.bytes,
        caches_quota: node.caches_quota(),
    }
}

/// Returns the URL of the forge's API, if the services can stand in for it in this run's jobs.
pub(crate) fn forge_api_url(state: &JobView, run: RunId) -> Option<String> {
    let id = state.repo_of(run).filter(|id| state.repo_has(*id, NewDefault::RunApiInJobs))?;
    Some(urls::forge_urls(state.repos().get(&id)?).api).filter(|url| !url.is_empty())
}

/// Returns the values of the job's secrets, except `github.token`. Any of them may be a personal token.
async fn stored_tokens(node: &NodeServices, attempt: AttemptId) -> io::Result<Vec<String>> {
    let secrets = node.peer.secrets(attempt).await.map_err(io::Error::other)?;
    let mut values = only_mentioned(&node.replica.view(), attempt.job, secrets).all();
    values.remove(TOKEN);
    // Every job gets this secret, and anyone can guess its value.
    values.remove(STEP_DEBUG);
    Ok(values.into_values().flatten().collect())
}

fn run_source(node: Arc<NodeServices>, attempt: AttemptId) -> RunSource {
    // Each time that a worker fetches secrets, the audit log grows.
    let known_tokens = Arc::new(OnceCell::<Vec<String>>::new());
    Box::new(move |request, token| {
        let node = Arc::clone(&node);
        let known_tokens = Arc::clone(&known_tokens);
        Box::pin(async move {
            let missing = node.replica.view().missing_permission(attempt.job, ReadPermission::Actions);
            let mut refusal = missing.filter(|missing| missing.is_enforced);
            if refusal.is_some()
                && let Some(token) = token
            {
                let known = known_tokens.get_or_try_init(|| stored_tokens(&node, attempt)).await?;
                if known.iter().any(|secret| secret.trim() == token) {
                    refusal = None;
                }
            }
            let answer = node.peer.read_runs(attempt, request).await.map_err(io::Error::other)?;
            let mut answer = answer.unless_refused(refusal);
            if let RunAnswer::Artifact { run, .. } = answer {
                node.peer.include_run(attempt, run.to_string()).await.map_err(io::Error::other)?;
            }
            if let RunAnswer::Json { body, .. } = &mut answer {
                let mut json = serde_json::from_str(body)?;
                match describe_commits(&node, attempt.job.run, &mut json).await {
                    Ok(()) => *body = json.to_string(),
                    Err(error) => {
                        tracing::warn!(%attempt, %error, "cannot describe the commits of runs for a job")
                    }
                }
            }
            Ok(answer)
        })
    })
}

fn identity_source(node: Arc<NodeServices>, attempt: AttemptId, fence: Fence) -> IdentitySource {
    Box::new(move |audience| {
        let node = Arc::clone(&node);
        Box::pin(async move { identity_token(&node, attempt, fence, audience).await })
    })
}

/// Checks each request anew, because a policy may have changed since the job started.
async fn identity_token(
    node: &NodeServices,
    attempt: AttemptId,
    fence: Fence,
    audience: Option<String>,
) -> Result<String, IdentityError> {
    let state = node.replica.view();
    let permissions = JobPermissions::of(&state, attempt.job);
    permissions.check_identity(&state, attempt.job, &*node.peer).map_err(IdentityError::Refused)?;
    let token = node.peer.identity_token(attempt, fence, audience).await;
    token.map_err(|error| IdentityError::Unavailable(error.to_string()))
}

/// Creates and stores the services' address and token. The files are not synced, because a machine crash also
/// ends the job. Blocking.
fn create_access(
    directories: &AttemptDirectory,
    address: SocketAddr,
    api_route: ApiRoute,
) -> io::Result<Access> {
    let access = Access { api_route, ..Access::new(address) };
    let mounted = socket_directory(directories);
    directories.create_root()?;
    fs::create_dir_all(&mounted)?;
    fs::write(mounted.join(TOOLKIT_ADDRESS), address.to_string())?;
    // The container may run as any user.
    fs::set_permissions(mounted.join(TOOLKIT_ADDRESS), Permissions::from_mode(0o644))?;
    fs::set_permissions(mounted, Permissions::from_mode(0o755))?;
    fs::write(directories.toolkit.join(ACCESS_FILE), serde_json::to_vec(&access)?)?;
    Ok(access)
}

/// Reads the stored address and token. A file left incomplete by a crash counts as missing. Blocking.
fn stored_access(directories: &AttemptDirectory) -> io::Result<Option<Access>> {
    match stored::read(&directories.toolkit, ACCESS_FILE) {
        Err(error) if error.raw_os_error().is_none() => Ok(None),
        read => read,
    }
}

/// Returns the address and token of the cache and artifact services, or `None` if the attempt has none.
pub(crate) async fn read_access(directories: AttemptDirectory) -> io::Result<Option<Access>> {
    blocking(move || stored_access(&directories)).await
}

/// Returns the directory with the services' socket, which an executor must let the job reach.
pub(crate) fn socket_directory(directories: &AttemptDirectory) -> PathBuf {
    directories.toolkit.join("mounted")
}
