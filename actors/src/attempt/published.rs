//! Puts the actions of other repositories, and the Node.js that runs them, where the job sees them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use domain::{Action, ActionSource, Outcome, Runtime, StepSpec};
use runtimes::Libc;
use tokio::time::Instant;

use super::begin::NoStart;
use super::images::ImageSource;
use super::life::Life;
use crate::contexts::TOOL_CACHE;
use crate::published;
use containers::Mount;

/// The path of all actions in the container.
pub(super) const ACTIONS: &str = "/troupe/actions";
/// The path of all versions of Node.js in the container. Each has a directory `nodeVERSION`.
pub(super) const RUNTIMES: &str = "/troupe/runtimes";

const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_secs(5);
/// Only images of Alpine Linux have this file.
const ALPINE: &str = "/etc/alpine-release";
/// The program that loads others in images with glibc.
const GLIBC: &str = match cfg!(target_arch = "aarch64") {
    true => "/lib/ld-linux-aarch64.so.1",
    false => "/lib64/ld-linux-x86-64.so.2",
};

/// The volume for the tools that the actions of these steps install. None if no action brings a program, or if the
/// job mounts something else there. Each slot has its own, because an action may replace a tool that another job is
/// using.
pub(super) fn tool_cache(steps: &[StepSpec], slot: u16, volumes: &[String]) -> Option<String> {
    let is_taken = volumes.iter().any(|volume| volume.split(':').any(|part| part == TOOL_CACHE));
    (!is_taken && !Needed::of(steps).node.is_empty()).then(|| format!("troupe.tools-{slot}:{TOOL_CACHE}"))
}

/// What the steps of a job need besides its image.
#[derive(Debug, Default, PartialEq, Eq)]
struct Needed {
    /// One for each repository and commit.
    sources: Vec<ActionSource>,
    /// Major versions.
    node: BTreeSet<u16>,
}

impl Needed {
    fn of(steps: &[StepSpec]) -> Self {
        let mut needed = Self::default();
        needed.add(steps);
        needed
    }

    fn add(&mut self, steps: &[StepSpec]) {
        for step in steps {
            match &step.action {
                Action::Composite { steps, source, .. } => {
                    self.source((**source).as_ref());
                    self.add(steps);
                }
                Action::Program(program) => {
                    self.source(program.source.as_ref());
                    if let Runtime::Node { version } = program.runtime {
                        self.node.insert(version);
                    }
                }
                Action::Run { .. } | Action::Native { .. } | Action::Docker { .. } => {}
            }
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

impl Life {
    /// Fetches the actions that the job uses, and the Node.js that they need. Returns what the container must
    /// see of it. `image` is that of the job.
    pub(super) async fn bring_actions(&self, image: ImageSource<'_>) -> Result<Vec<Mount>, NoStart> {
        let needed = Needed::of(&self.given.spec.steps);
        if needed == Needed::default() {
            return Ok(Vec::new());
        }
        // Another node may have what this one cannot get.
        let lost = |why: String| NoStart::Ended(Outcome::Lost, why);
        let published = self.parts.published.get();
        let published =
            published.ok_or_else(|| lost("this node is not configured for actions".to_owned()))?;
        let actions = &self.directories.actions;
        make(actions).await.map_err(lost)?;
        let mut mounts = vec![Mount::writable(actions.clone(), ACTIONS)];
        let shared = published::shared(&self.parts.replica.state(), &self.parts.mirrors, &self.given.event);
        for source in &needed.sources {
            let failed = |why: String| format!("cannot fetch the action {}: {why}", source.place());
            let repository = published.rules.used(source, &shared).map_err(|why| lost(failed(why)))?;
            let to = actions.join(source.directory());
            let extract = || async {
                match self.parts.mirrors.extract_action(&repository, &source.commit, &to, None).await {
                    Err(error @ sources::Error::NoSuchCommit { .. }) => {
                        Err(NoStart::Ended(Outcome::Failed, failed(error.to_string())))
                    }
                    done => Ok(done.map_err(|error| failed(error.to_string()))),
                }
            };
            again(extract).await?;
        }
        for version in needed.node {
            let libc = self.libc_of(image).await?;
            let get = || async {
                Ok(published.runtimes.node(version, libc).await.map_err(|error| error.to_string()))
            };
            let runtime = again(get).await?;
            let (name, runtimes) = (format!("node{version}"), self.directories.runtimes.clone());
            link(&runtimes, &name, &runtime).await.map_err(lost)?;
            mounts.push(Mount::readable(runtime, format!("{RUNTIMES}/{name}")));
        }
        Ok(mounts)
    }

    async fn libc_of(&self, image: ImageSource<'_>) -> Result<Libc, NoStart> {
        let Some(beside) = self.parts.executor.beside() else { return Ok(Libc::Glibc) };
        let musl = format!("/lib/ld-musl-{}.so.1", std::env::consts::ARCH);
        let has =
            |path| self.patiently(move || image.pull_again_for(move || beside.image_has(image.name, path)));
        // Either may be there as a package of an image with the other.
        let is_musl = has(ALPINE).await? || has(&musl).await? && !has(GLIBC).await?;
        Ok(if is_musl { Libc::Musl } else { Libc::Glibc })
    }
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

/// Lets jobs that run as plain processes find the runtime, too.
async fn link(runtimes: &Path, name: &str, to: &Path) -> Result<(), String> {
    make(runtimes).await?;
    let at: PathBuf = runtimes.join(name);
    match tokio::fs::symlink(to, &at).await {
        Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => {
            Err(format!("cannot make {}: {error}", at.display()))
        }
        _ => Ok(()),
    }
}
