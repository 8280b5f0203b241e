//! Makes published actions, and the Node.js that runs them, available in a job's container.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use domain::{Action, ActionSource, Event, Material, MaterialKind, RepoName, Runtime, StepSpec};
use expansion::published;
use git::{ActionRepository, CloneUrl};
use storage::traced::blocking;

use crate::disk::directories::AttemptDirectory;
use crate::error::AttemptError;
use crate::inputs::job::JobInputs;
use crate::node::options::PublishedActions;
use crate::node::services::NodeServices;
use crate::nodejs::Libc;

pub(crate) const FETCH_TIMEOUT: Duration = Duration::from_secs(60);
pub(crate) const FETCH_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Only images of Alpine Linux have this file.
const ALPINE_MARKER: &str = "/etc/alpine-release";
/// The dynamic loader's path in glibc images.
const GLIBC_LOADER: &str = match cfg!(target_arch = "aarch64") {
    true => "/lib/ld-linux-aarch64.so.1",
    false => "/lib64/ld-linux-x86-64.so.2",
};

/// As on GitHub, actions written for Node.js 20 run on Node.js 24 unless the job sets this variable to
/// `true`.
const KEEP_OLD_NODE_VARIABLE: &str = "ACTIONS_ALLOW_USE_UNSECURE_NODE_VERSION";
pub(crate) const OLD_NODE: u16 = 20;
pub(crate) const NEW_NODE: u16 = 24;

/// The published actions and Node.js versions that a job's steps need.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ActionNeeds {
    /// The actions' sources, with one entry per repository and commit.
    pub(crate) sources: Vec<ActionSource>,
    /// The major versions of Node.js that the actions need.
    pub(crate) node: BTreeSet<u16>,
    /// Whether a step's action is resolved only when the job reaches it.
    has_late_actions: bool,
}

impl ActionNeeds {
    pub(crate) fn from_steps(steps: &[StepSpec]) -> Self {
        let mut needed = Self::default();
        needed.add_steps(steps);
        needed
    }

    pub(crate) fn materials(self) -> impl Iterator<Item = Material> {
        self.sources.into_iter().map(|source| Material {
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

/// Fetches actions and Node.js runtimes for one attempt, before or while its container runs.
pub(crate) struct ActionProvider {
    pub(crate) node: Arc<NodeServices>,
    pub(crate) published: PublishedActions,
    pub(crate) directories: AttemptDirectory,
    /// Where the job sees its workspace.
    pub(crate) workspace: String,
    repo: Option<RepoName>,
    event: Arc<Event>,
    image: String,
    expected_owner: Option<(u32, u32)>,
    keeps_old_node: bool,
}

impl ActionProvider {
    pub(crate) fn new(node: &Arc<NodeServices>, inputs: &JobInputs, directories: &AttemptDirectory) -> Self {
        let spec = &inputs.spec;
        let mut env = spec.env.iter().chain(spec.steps.iter().flat_map(|step| &step.env));
        Self {
            node: Arc::clone(node),
            published: node.published.get_or_init(PublishedActions::disabled).clone(),
            directories: directories.clone(),
            workspace: inputs.workspace.path.clone(),
            repo: inputs.repo.as_ref().map(|(_, repo)| repo.name.clone()),
            event: Arc::clone(&inputs.event),
            image: inputs.image.clone(),
            expected_owner: inputs.expected_owner,
            keeps_old_node: env
                .any(|(name, value)| name == KEEP_OLD_NODE_VARIABLE && value.eq_ignore_ascii_case("true")),
        }
    }

    /// Fails if an enforced policy does not allow the job's event or one of these actions.
    pub(crate) fn check_policies(&self, needed: &ActionNeeds) -> Result<(), AttemptError> {
        let Some(repo) = &self.repo else { return Ok(()) };
        let uses =
            Vec::from_iter(needed.sources.iter().map(|one| format!("{}@{}", one.repository, one.git_ref)));
        let violations = self.node.replica.state().policy_violations(repo, self.event.kind, &uses);
        violations
            .into_iter()
            .find(|one| one.is_enforced)
            .map_or(Ok(()), |one| Err(AttemptError::Job(one.message)))
    }

    /// The private repositories whose actions the job may use.
    pub(crate) fn shared_repositories(&self) -> Vec<CloneUrl> {
        let Some(repo) = &self.repo else { return Vec::new() };
        published::shared_repositories(&self.node.replica.state(), &self.node.mirrors, repo, &self.event)
    }

    pub(crate) fn repository(&self, source: &ActionSource) -> Result<ActionRepository, String> {
        self.published
            .rules
            .pinned_repository(source, &self.shared_repositories())
            .map_err(|why| fetch_error(source, why))
    }

    /// Makes an action's files and Node.js runtime available in the running container.
    pub(crate) async fn add(&self, action: &Action) -> Result<(), String> {
        let (mut needed, AttemptDirectory { actions, runtimes, staging, .. }) =
            (ActionNeeds::default(), &self.directories);
        needed.add(action);
        // The action of a first step is looked up before the init has started.
        let owner = self.directories.owner().await.unwrap_or(self.expected_owner);
        for source in &needed.sources {
            let directory = source.directory();
            // Do not replace an existing directory, because a background step may be using it.
            if tokio::fs::symlink_metadata(actions.join(&directory)).await.is_err() {
                let (repository, staging) = (self.repository(source)?, staging.join("action"));
                let added = self.node.mirrors.add_action(
                    &repository,
                    &source.commit,
                    &staging,
                    actions,
                    &directory,
                    owner,
                );
                added.await.map_err(|error| fetch_error(source, error))?;
            }
        }
        for version in needed.node {
            let name = format!("node{version}");
            if tokio::fs::symlink_metadata(runtimes.join(&name)).await.is_err() {
                let libc = self.detect_libc().await.map_err(|error| error.to_string())?;
                self.install_runtime(self.node_runtime(version, libc).await?.0, &name).await?;
            }
        }
        Ok(())
    }

    /// Returns the runtime directory for actions that declare `version`. If that runtime is older than the
    /// one GitHub would use, also returns the reason.
    pub(crate) async fn node_runtime(
        &self,
        version: u16,
        libc: Libc,
    ) -> Result<(PathBuf, Option<String>), String> {
        let runtimes = &self.published.runtimes;
        let mut why_old = None;
        if version == OLD_NODE && !self.keeps_old_node {
            // If the administrator provides only the old version, do not try a download: it could be slow to
            // fail.
            if runtimes.is_provided(OLD_NODE, libc).await && !runtimes.is_provided(NEW_NODE, libc).await {
                why_old = Some(format!("`actions.node_directory` has only version {OLD_NODE}"));
            } else {
                match runtimes.node(NEW_NODE, libc).await {
                    Ok(runtime) => return Ok((runtime, None)),
                    Err(error) => why_old = Some(error.to_string()),
                }
            }
        }
        match runtimes.node(version, libc).await {
            Ok(runtime) => Ok((runtime, why_old)),
            Err(error) => Err(why_old.unwrap_or_else(|| error.to_string())),
        }
    }

    /// Installs a runtime without adding a mount: as a symlink for plain processes, and as a copy for a
    /// running container.
    pub(crate) async fn install_runtime(&self, runtime: PathBuf, name: &str) -> Result<(), String> {
        let (at, is_plain) = (self.directories.runtimes.join(name), self.node.executor.sidecars().is_none());
        let (staged, to) = (self.directories.staging.join(name), at.clone());
        let placed = blocking(move || match is_plain {
            true => symlink(runtime, to),
            false => safe_fs::remove_tree(&staged)
                .and_then(|()| copy_tree(&runtime, &staged))
                .and_then(|()| fs::rename(staged, to)),
        });
        placed.await.map_err(|error| format!("cannot make {}: {error}", at.display()))
    }

    pub(crate) async fn detect_libc(&self) -> Result<Libc, containers::Error> {
        let Some(sidecars) = self.node.executor.sidecars() else { return Ok(Libc::Glibc) };
        let musl = format!("/lib/ld-musl-{}.so.1", std::env::consts::ARCH);
        let has = |path| sidecars.image_has(&self.image, path);
        // Check several files, because a glibc image may also have musl installed, and vice versa.
        let is_musl = has(ALPINE_MARKER).await? || has(&musl).await? && !has(GLIBC_LOADER).await?;
        Ok(if is_musl { Libc::Musl } else { Libc::Glibc })
    }
}

pub(crate) fn fetch_error(source: &ActionSource, why: impl std::fmt::Display) -> String {
    format!("cannot fetch the action {}: {why}", source.reference())
}

/// Copies a tree that no job can change, with hard links where the file system allows them. Blocking.
fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (kind, from, to) = (entry.file_type()?, entry.path(), to.join(entry.file_name()));
        if kind.is_dir() {
            copy_tree(&from, &to)?;
        } else if kind.is_symlink() {
            symlink(fs::read_link(from)?, to)?;
        } else if fs::hard_link(&from, &to).is_err() {
            fs::copy(from, to)?;
        }
    }
    Ok(())
}
