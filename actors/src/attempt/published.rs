//! Puts the actions of other repositories, and the Node.js that runs them, where the job sees them.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use domain::{Action, ActionSource, Event, Outcome, RepoName, Runtime, StepSpec};
use runtimes::Libc;
use sources::{ActionRepository, CloneUrl};
use storage::blobs::blocking;
use tokio::time::Instant;

use super::Parts;
use super::begin::NoStart;
use super::control::Directories;
use super::images::ImageSource;
use super::life::Life;
use crate::contexts::TOOL_CACHE;
use crate::published::{self, Published};
use containers::Mount;
use containers::beside::Volume;

/// The path of all actions in the container.
pub(super) const ACTIONS: &str = "/troupe/actions";
/// The path of all versions of Node.js in the container. Each has a directory `nodeVERSION`.
pub(super) const RUNTIMES: &str = "/troupe/runtimes";

pub(super) const PATIENCE: Duration = Duration::from_secs(60);
pub(super) const PAUSE: Duration = Duration::from_secs(5);
/// Only images of Alpine Linux have this file.
const ALPINE: &str = "/etc/alpine-release";
/// The program that loads others in images with glibc.
const GLIBC: &str = match cfg!(target_arch = "aarch64") {
    true => "/lib/ld-linux-aarch64.so.1",
    false => "/lib64/ld-linux-x86-64.so.2",
};

/// Actions for Node.js 20 run with the next version, as on GitHub, unless a job has this variable.
const KEEPS_OLD_NODE: &str = "ACTIONS_ALLOW_USE_UNSECURE_NODE_VERSION";
const OLD_NODE: u16 = 20;
const NEW_NODE: u16 = 24;

/// What the steps of a job need besides its image.
#[derive(Debug, Default, PartialEq, Eq)]
struct Needed {
    /// One for each repository and commit.
    sources: Vec<ActionSource>,
    /// Major versions.
    node: BTreeSet<u16>,
    /// Whether a step may turn out to need more.
    is_open: bool,
}

impl Needed {
    fn of(steps: &[StepSpec]) -> Self {
        let mut needed = Self::default();
        needed.add_steps(steps);
        needed
    }

    fn add_steps(&mut self, steps: &[StepSpec]) {
        for step in steps {
            self.is_open |= step.late.is_some();
            self.add(&step.action);
        }
    }

    fn add(&mut self, action: &Action) {
        match action {
            Action::Composite { steps, source, .. } => {
                self.source((**source).as_ref());
                self.add_steps(steps);
            }
            Action::Program(program) => {
                self.source(program.source.as_ref());
                if let Runtime::Node { version } = program.runtime {
                    self.node.insert(version);
                }
            }
            Action::Run { .. } | Action::Native { .. } | Action::Docker { .. } | Action::Wait { .. } => {}
        }
    }

    fn source(&mut self, source: Option<&ActionSource>) {
        if let Some(source) = source
            && self.sources.iter().all(|known| known.directory() != source.directory())
        {
            self.sources.push(source.clone());
        }
    }
}

/// Gets actions and runtimes for one attempt, also while its container runs.
pub(super) struct Supplier {
    pub(super) parts: Arc<Parts>,
    pub(super) published: Published,
    pub(super) directories: Directories,
    /// Where the job sees its workspace.
    pub(super) workspace: String,
    repo: Option<RepoName>,
    event: Arc<Event>,
    image: String,
    keeps_old_node: bool,
}

impl Life {
    pub(super) fn supplier(&self) -> Supplier {
        let spec = &self.given.spec;
        let mut env = spec.env.iter().chain(spec.steps.iter().flat_map(|step| &step.env));
        Supplier {
            parts: Arc::clone(&self.parts),
            published: self.parts.published.get_or_init(Published::none).clone(),
            directories: self.directories.clone(),
            workspace: self.given.workspace.path.clone(),
            repo: self.given.repo.as_ref().map(|(_, repo)| repo.name.clone()),
            event: Arc::clone(&self.given.event),
            image: self.given.image.clone(),
            keeps_old_node: env
                .any(|(name, value)| name == KEEPS_OLD_NODE && value.eq_ignore_ascii_case("true")),
        }
    }

    /// The volume for the tools that actions install. None if no action brings a program, or if the job mounts
    /// something else there. Each slot has its own, because an action may replace a tool that another job is using. So
    /// has each image, because a volume is filled from the image only once.
    pub(super) async fn tool_cache(&self, image: ImageSource<'_>) -> Result<Option<Volume>, NoStart> {
        let is_taken = self.given.containers.extras.volumes.iter().any(|volume| volume.path == TOOL_CACHE);
        let repo =
            self.given.tools_of.filter(|_| !is_taken && !Needed::of(&self.given.spec.steps).node.is_empty());
        let Some((repo, beside)) = repo.zip(self.parts.executor.beside()) else { return Ok(None) };
        let id = self.patiently(|| image.pull_again_for(|| beside.image_id(image.name))).await?;
        Ok(Some(Volume::for_tools(repo, self.task.slot, &id, TOOL_CACHE)))
    }

    /// Fetches the actions that the job uses, and the Node.js that they need. Returns what the container must
    /// see of it, and lines for the log. `image` is that of the job.
    pub(super) async fn bring_actions(
        &self,
        image: ImageSource<'_>,
    ) -> Result<(Vec<Mount>, Vec<String>), NoStart> {
        let needed = Needed::of(&self.given.spec.steps);
        if needed == Needed::default() {
            return Ok(Default::default());
        }
        // Another node may have what this one cannot get.
        let lost = |why: String| NoStart::Ended(Outcome::Lost, why);
        let (supplier, Directories { actions, runtimes, .. }) = (self.supplier(), &self.directories);
        make(actions).await.and(make(runtimes).await).map_err(lost)?;
        let mut mounts = vec![Mount::writable(actions.clone(), ACTIONS)];
        for source in &needed.sources {
            let (repository, to) =
                (supplier.repository(source).map_err(lost)?, actions.join(source.directory()));
            let extract = || async {
                match self.parts.mirrors.extract_action(&repository, &source.commit, &to, None).await {
                    Err(error @ sources::Error::NoSuchCommit { .. }) => {
                        Err(NoStart::Ended(Outcome::Failed, unfetched(source, error)))
                    }
                    done => Ok(done.map_err(|error| unfetched(source, error))),
                }
            };
            again(extract).await?;
        }
        let (has_mounts, mut lines) = (self.parts.executor.beside().is_some(), Vec::new());
        mounts.extend(has_mounts.then(|| Mount::readable(runtimes.clone(), RUNTIMES)));
        for version in needed.node {
            let libc = self.patiently(|| image.pull_again_for(|| supplier.libc())).await?;
            let (runtime, why_old) = again(|| async { Ok(supplier.node(version, libc).await) }).await?;
            lines.extend(why_old.map(|why| {
                format!("actions run with Node.js {OLD_NODE}, where GitHub uses {NEW_NODE}: {why}")
            }));
            let name = format!("node{version}");
            if has_mounts {
                make(&runtimes.join(&name)).await.map_err(lost)?;
                mounts.push(Mount::readable(runtime, format!("{RUNTIMES}/{name}")));
            } else {
                supplier.place(runtime, &name).await.map_err(lost)?;
            }
        }
        Ok((mounts, lines))
    }
}

impl Supplier {
    /// The private repositories whose actions the job may use.
    pub(super) fn shared(&self) -> Vec<CloneUrl> {
        let Some(repo) = &self.repo else { return Vec::new() };
        published::shared(&self.parts.replica.state(), &self.parts.mirrors, repo, &self.event)
    }

    fn repository(&self, source: &ActionSource) -> Result<ActionRepository, String> {
        self.published.rules.used(source, &self.shared()).map_err(|why| unfetched(source, why))
    }

    /// Puts what an action needs where the running container sees it.
    pub(super) async fn add(&self, action: &Action) -> Result<(), String> {
        let (mut needed, Directories { actions, runtimes, staging, .. }) =
            (Needed::default(), &self.directories);
        needed.add(action);
        for source in &needed.sources {
            let directory = source.directory();
            // A step in the background may be using it.
            if tokio::fs::symlink_metadata(actions.join(&directory)).await.is_err() {
                let (repository, staging) = (self.repository(source)?, staging.join("action"));
                let added = self.parts.mirrors.add_action(
                    &repository,
                    &source.commit,
                    &staging,
                    (actions, &directory),
                );
                added.await.map_err(|error| unfetched(source, error))?;
            }
        }
        for version in needed.node {
            let name = format!("node{version}");
            if tokio::fs::symlink_metadata(runtimes.join(&name)).await.is_err() {
                let libc = self.libc().await.map_err(|error| error.to_string())?;
                self.place(self.node(version, libc).await?.0, &name).await?;
            }
        }
        Ok(())
    }

    /// The runtime for actions of this version, and why it is older than on GitHub, if it is.
    async fn node(&self, version: u16, libc: Libc) -> Result<(PathBuf, Option<String>), String> {
        let runtimes = &self.published.runtimes;
        let mut why_old = None;
        if version == OLD_NODE && !self.keeps_old_node {
            // A download may take long to fail where the administrator provides the runtimes.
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

    /// Makes a runtime appear without a mount of its own: for plain processes, and in a container that already runs.
    async fn place(&self, runtime: PathBuf, name: &str) -> Result<(), String> {
        let (at, is_plain) = (self.directories.runtimes.join(name), self.parts.executor.beside().is_none());
        let (staged, to) = (self.directories.staging.join(name), at.clone());
        let placed = blocking(move || match is_plain {
            true => symlink(runtime, to),
            false => trees::remove_tree(&staged)
                .and_then(|()| duplicate(&runtime, &staged))
                .and_then(|()| fs::rename(staged, to)),
        });
        placed.await.map_err(|error| format!("cannot make {}: {error}", at.display()))
    }

    async fn libc(&self) -> Result<Libc, containers::Error> {
        let Some(beside) = self.parts.executor.beside() else { return Ok(Libc::Glibc) };
        let musl = format!("/lib/ld-musl-{}.so.1", std::env::consts::ARCH);
        let has = |path| beside.image_has(&self.image, path);
        // Either may be there as a package of an image with the other.
        let is_musl = has(ALPINE).await? || has(&musl).await? && !has(GLIBC).await?;
        Ok(if is_musl { Libc::Musl } else { Libc::Glibc })
    }
}

fn unfetched(source: &ActionSource, why: impl std::fmt::Display) -> String {
    format!("cannot fetch the action {}: {why}", source.place())
}

/// Repeats what failed for a reason that may go away. The job is lost after a minute: another node may succeed.
async fn again<T, F>(work: impl Fn() -> F) -> Result<T, NoStart>
where
    F: Future<Output = Result<Result<T, String>, NoStart>>,
{
    let until = Instant::now() + PATIENCE;
    loop {
        match work().await? {
            Ok(done) => return Ok(done),
            Err(why) if Instant::now() >= until => return Err(NoStart::Ended(Outcome::Lost, why)),
            Err(why) => tracing::warn!(why, "an attempt waits for what its actions need"),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn make(directory: &Path) -> Result<(), String> {
    let made = tokio::fs::create_dir_all(directory).await;
    made.map_err(|error| format!("cannot make {}: {error}", directory.display()))
}

/// Copies a tree that no job can change, with hard links where the file system allows them. Blocking.
fn duplicate(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (kind, from, to) = (entry.file_type()?, entry.path(), to.join(entry.file_name()));
        if kind.is_dir() {
            duplicate(&from, &to)?;
        } else if kind.is_symlink() {
            symlink(fs::read_link(from)?, to)?;
        } else if fs::hard_link(&from, &to).is_err() {
            fs::copy(from, to)?;
        }
    }
    Ok(())
}
