//! Makes published actions, and the Node.js that runs them, available on a job's machine.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use domain::{Action, ActionSource, Event, Material, MaterialKind, RepoName, Runtime, StepSpec};
use expansion::published;
use git::{ActionRepository, CloneUrl};
use tokio::time::Instant;

use super::error::ActionError;
use super::own::OwnActions;
use crate::error::AttemptError;
use crate::inputs::job::JobInputs;
use crate::job_files::JobFiles;
use crate::machine::Machine;
use crate::machine::workspace::Workspace;
use crate::node::options::PublishedActions;
use crate::node::services::NodeServices;
use crate::nodejs::Build;

pub(crate) const FETCH_TIMEOUT: Duration = Duration::from_secs(60);
pub(crate) const FETCH_RETRY_DELAY: Duration = Duration::from_secs(5);
/// As on GitHub, actions written for Node.js 20 run on Node.js 24 unless the job sets this variable to
/// `true`.
const KEEP_OLD_NODE_VARIABLE: &str = "ACTIONS_ALLOW_USE_UNSECURE_NODE_VERSION";
pub(crate) const OLD_NODE: u16 = 20;
pub(crate) const NEW_NODE: u16 = 24;

/// The published actions and Node.js versions that a job's steps need.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ActionNeeds {
    /// The actions' sources, with one entry per repository and commit.
    pub sources: Vec<ActionSource>,
    /// The major versions of Node.js that the actions need.
    pub node: BTreeSet<u16>,
    /// Whether a step's action is resolved only when the job reaches it.
    has_late_actions: bool,
}

impl ActionNeeds {
    pub fn from_steps(steps: &[StepSpec]) -> Self {
        let mut needed = Self::default();
        needed.add_steps(steps);
        needed
    }

    pub(crate) fn materials(self) -> impl Iterator<Item = Material> {
        self.sources.into_iter().filter(|source| !source.is_own_repository()).map(|source| Material {
            kind: MaterialKind::Action,
            name: source.reference(),
            resolved: format!("{}@{}", source.clone_url, source.git_ref),
            digest: source.commit,
        })
    }

    fn add_steps(&mut self, steps: &[StepSpec]) {
        for step in steps {
            self.has_late_actions |= step.late.is_some();
            self.add(&step.action);
        }
    }

    pub(super) fn add(&mut self, action: &Action) {
        match action {
            Action::Composite { steps, source, .. } => {
                self.add_source((**source).as_ref());
                self.add_steps(steps);
            }
            Action::Program(program) => {
                self.add_source(program.source.as_ref());
                if let Runtime::Node { version } = program.runtime {
                    self.node.insert(version);
                }
            }
            Action::Run { .. } | Action::Native { .. } | Action::Docker { .. } | Action::Wait { .. } => {}
        }
    }

    fn add_source(&mut self, source: Option<&ActionSource>) {
        if let Some(source) = source
            && self.sources.iter().all(|known| known.directory() != source.directory())
        {
            self.sources.push(source.clone());
        }
    }
}

/// Fetches actions and Node.js runtimes for one attempt, before or while its machine runs.
pub struct ActionProvider {
    pub(crate) node: Arc<NodeServices>,
    pub(crate) published: PublishedActions,
    pub(crate) machine: Arc<dyn Machine>,
    files: Arc<JobFiles>,
    pub(crate) workspace: Workspace,
    pub(super) own: Option<Arc<OwnActions>>,
    repo: Option<RepoName>,
    event: Arc<Event>,
    image: String,
    keeps_old_node: bool,
}

impl ActionProvider {
    pub(crate) fn new(
        node: &Arc<NodeServices>,
        machine: &Arc<dyn Machine>,
        files: &Arc<JobFiles>,
        inputs: &JobInputs,
    ) -> Self {
        let spec = &inputs.spec;
        let mut env = spec.env.iter().chain(spec.steps.iter().flat_map(|step| &step.env));
        Self {
            node: Arc::clone(node),
            published: node.published.get_or_init(PublishedActions::disabled).clone(),
            machine: Arc::clone(machine),
            files: Arc::clone(files),
            workspace: inputs.workspace.clone(),
            own: OwnActions::new(&node.mirrors, inputs).map(Arc::new),
            repo: inputs.repo.as_ref().map(|(_, repo)| repo.name.clone()),
            event: Arc::clone(&inputs.event),
            image: inputs.image.clone(),
            keeps_old_node: env
                .any(|(name, value)| name == KEEP_OLD_NODE_VARIABLE && value.eq_ignore_ascii_case("true")),
        }
    }

    /// Fails if an enforced policy does not allow the job's event or one of these actions.
    pub(crate) fn check_policies(&self, needed: &ActionNeeds) -> Result<(), AttemptError> {
        let Some(repo) = &self.repo else { return Ok(()) };
        let published = needed.sources.iter().filter(|source| !source.is_own_repository());
        let uses = Vec::from_iter(published.map(ActionSource::reference));
        let violations = self.node.replica.view().policy_violations(repo, self.event.kind, &uses);
        violations
            .into_iter()
            .find(|one| one.is_enforced)
            .map_or(Ok(()), |one| Err(AttemptError::job(one.message)))
    }

    /// Fetches the workflow's commit, if an action comes from there.
    pub(crate) async fn fetch_own(&self, needed: &ActionNeeds) -> Result<(), AttemptError> {
        match self.own.as_ref().filter(|_| needed.sources.iter().any(ActionSource::is_own_repository)) {
            Some(own) => retry_fetch(|| async { Ok(own.fetch().await?) }).await,
            None => Ok(()),
        }
    }

    /// The private repositories whose actions the job may use.
    pub(crate) fn shared_repositories(&self) -> Vec<CloneUrl> {
        let Some(repo) = &self.repo else { return Vec::new() };
        published::shared_repositories(&self.node.replica.view(), &self.node.mirrors, repo, &self.event)
    }

    pub fn repository(&self, source: &ActionSource) -> Result<ActionRepository, ActionError> {
        if let Some(own) = self.own.as_ref().filter(|_| source.is_own_repository()) {
            return own.repository();
        }
        self.published
            .rules
            .pinned_repository(source, &self.shared_repositories())
            .map_err(|refusal| ActionError::Refused { action: source.reference(), source: refusal })
    }

    /// Makes an action's files and Node.js runtime available on the running machine.
    pub(crate) async fn add(&self, action: &Action) -> Result<(), ActionError> {
        let mut needed = ActionNeeds::default();
        needed.add(action);
        self.add_needed(&needed).await.map(drop)
    }

    /// Like [`Self::add`], for several actions. Returns lines for the log.
    pub async fn add_needed(&self, needed: &ActionNeeds) -> Result<Vec<String>, ActionError> {
        let mut lines = Vec::new();
        for source in &needed.sources {
            let repository = self.repository(source)?;
            self.files
                .add_action(&repository, source)
                .await
                .map_err(|error| ActionError::fetch(source, error))?;
        }
        for &version in &needed.node {
            if let Some(build) = self.machine.missing_runtime(&self.image, version).await? {
                let (runtime, why_old) = self.node_runtime(version, build).await?;
                lines.extend(why_old.map(old_node_notice));
                self.machine.add_runtime(version, runtime).await?;
            }
        }
        Ok(lines)
    }

    /// Returns the runtime directory for actions that declare `version`. If that runtime is older than the
    /// one GitHub would use, also returns the reason.
    pub async fn node_runtime(
        &self,
        version: u16,
        build: Build,
    ) -> Result<(PathBuf, Option<ActionError>), ActionError> {
        let runtimes = &self.published.runtimes;
        let mut why_old = None;
        if version == OLD_NODE && !self.keeps_old_node {
            // If the administrator provides only the old version, do not try a download: it could be slow to
            // fail.
            if runtimes.is_provided(OLD_NODE, build).await && !runtimes.is_provided(NEW_NODE, build).await {
                why_old = Some(ActionError::OnlyOldNode);
            } else {
                match runtimes.node(NEW_NODE, build).await {
                    Ok(runtime) => return Ok((runtime, None)),
                    Err(error) => why_old = Some(error.into()),
                }
            }
        }
        match runtimes.node(version, build).await {
            Ok(runtime) => Ok((runtime, why_old)),
            Err(error) => Err(why_old.unwrap_or(error.into())),
        }
    }
}

pub fn old_node_notice(why: ActionError) -> String {
    format!("actions run with Node.js {OLD_NODE}, where GitHub uses {NEW_NODE}: {why}")
}

/// Retries a fetch that fails by the node's fault. Gives up after a minute, so that another node can try.
pub async fn retry_fetch<T, F>(work: impl Fn() -> F) -> Result<T, AttemptError>
where
    F: Future<Output = Result<T, AttemptError>>,
{
    let until = Instant::now() + FETCH_TIMEOUT;
    loop {
        match work().await {
            Err(AttemptError::Node(why)) if Instant::now() < until => {
                tracing::warn!(%why, "an attempt waits for what its actions need");
            }
            ended => return ended,
        }
        tokio::time::sleep(FETCH_RETRY_DELAY).await;
    }
}
