//! Resolves the action of a step that a running job has reached, and fetches what that action needs.

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use domain::{ActionSource, AttemptId, DeferredAction};
use expansion::delivery::ActionPins;
use expansion::isolation::tasks::{ReadAction, Repository};
use tokio::runtime::Handle;
use tokio::time::Instant;
use traced::blocking;
use workflow::model::{Files, PinResult};
use workflow::steps::{ActionLookup, ActionRequest};
use workflow::{Remote, local_directory};

use super::error::ActionError;
use super::own::OwnActions;
use super::provider::{ActionNeeds, ActionProvider, FETCH_RETRY_DELAY, FETCH_TIMEOUT};
use crate::machine::Machine;
use crate::machine::workspace::Workspace;

/// Reads actions from the workspace instead of a commit. The job can change its files at any time, so they are
/// parsed only in a child process.
struct WorkspaceFiles {
    machine: Arc<dyn Machine>,
    workspace: Workspace,
    pins: ActionPins,
    own: Option<Arc<OwnActions>>,
    /// Why a file of `own` could not be read.
    own_outage: OnceLock<String>,
    runtime: Handle,
}

impl Files for WorkspaceFiles {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        self.machine.read(&self.workspace, Path::new(&local_directory(uses)?), git::MAX_WORKFLOW_BYTES)
    }

    fn pin(&self, at: &Remote) -> PinResult {
        self.pins.pin(at)
    }

    fn prefers_javascript(&self, _: &Remote) -> bool {
        self.pins.prefer_javascript()
    }

    fn remote_file(&self, source: &ActionSource, path: &str) -> Option<Vec<u8>> {
        let Some(own) = self.own.as_ref().filter(|_| source.is_own_repository()) else {
            return self.pins.file(source, path);
        };
        let read = self.runtime.block_on(own.read_file(path));
        read.map_err(|error| self.own_outage.get_or_init(|| error.to_string())).ok()?
    }
}

impl Repository for WorkspaceFiles {
    fn changed(&self) -> Option<Vec<String>> {
        None
    }
}

pub(crate) async fn resolve_action(
    provider: ActionProvider,
    attempt: AttemptId,
    wanted: ActionRequest,
) -> ActionLookup {
    if wanted.checks_out_moving_ref && provider.node.replica.view().rollback_of(attempt.job.run).is_some() {
        let why = "a rollback can repeat the published one only if `ref` is a full commit id";
        return ActionLookup::Unusable(why.to_owned());
    }

    // Do not retry for a step that has a built-in action: the published action's server may never be
    // reachable.
    let timeout =
        if matches!(wanted.late, DeferredAction::Published { .. }) { Duration::ZERO } else { FETCH_TIMEOUT };
    let until = Instant::now() + timeout;
    loop {
        match try_resolve_action(&provider, attempt, wanted.clone()).await {
            Ok(found) => return found,
            Err(error) if Instant::now() >= until => return ActionLookup::Unusable(error.to_string()),
            Err(error) => tracing::warn!(%error, "a step waits for what its action needs"),
        }
        tokio::time::sleep(FETCH_RETRY_DELAY).await;
    }
}

/// Tries once to resolve the action. Every error is transient, so the caller may retry.
async fn try_resolve_action(
    provider: &ActionProvider,
    attempt: AttemptId,
    ActionRequest { late, inputs, .. }: ActionRequest,
) -> Result<ActionLookup, ActionError> {
    let rules = Arc::new(provider.published.rules.with_cluster_settings(&provider.node.replica.view()));
    let pinned = provider.node.replica.view().pinned_materials(attempt.job.run).cloned().unwrap_or_default();
    let files = Arc::new(WorkspaceFiles {
        machine: Arc::clone(&provider.machine),
        workspace: provider.workspace.clone(),
        pins: ActionPins::new(provider.node.mirrors.clone(), rules, provider.shared_repositories())
            .with_pinned(pinned),
        own: provider.own.clone(),
        own_outage: OnceLock::new(),
        runtime: Handle::current(),
    });
    if let DeferredAction::InWorkspace { path, digest, .. } = &late {
        let path = path.clone();
        let files = Arc::clone(&files);
        let found = blocking(move || Ok(workflow::digest_of_action(&path, &*files)));
        match found.await? {
            None => return Ok(ActionLookup::Absent),
            found if found == *digest => return Ok(ActionLookup::Unchanged),
            Some(_) => {}
        }
    }
    let own_source = provider.own.as_ref().map(|own| own.source.clone());
    let read = provider
        .published
        .isolation
        .run(ReadAction { late, inputs, own_source }, Arc::clone(&files) as _)
        .await;
    if let Some(why) = files.pins.outage().or_else(|| files.own_outage.get().cloned()) {
        return Err(ActionError::Outage(why.to_string()));
    }
    let action = match read.unwrap_or_else(|error| Err(error.to_string())) {
        Ok(action) => action,
        Err(why) => return Ok(ActionLookup::Unusable(why)),
    };
    let mut needed = ActionNeeds::default();
    needed.add(&action);
    if let Err(error) = provider.check_policies(&needed) {
        return Ok(ActionLookup::Unusable(error.to_string()));
    }
    for material in needed.materials() {
        provider.node.record(attempt, material).await?;
    }
    provider.add(&action).await?;
    Ok(ActionLookup::Other(Box::new(action)))
}
