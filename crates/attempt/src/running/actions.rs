//! Provides the published actions of a job, their Node.js and their tool cache, before its container starts.

use std::path::Path;

use containers::Mount;
use containers::beside::Volume;
use domain::Outcome;
use expansion::contexts::TOOL_CACHE;
use tokio::time::Instant;

use super::attempt::{Life, NoStart};
use crate::disk::directories::{ACTIONS, Directories, RUNTIMES};
use crate::node::images::ImageSource;
use crate::published::supplier::{NEW_NODE, Needed, OLD_NODE, PATIENCE, PAUSE, Supplier, unfetched};

/// The volume for the tools that actions install. None if no action brings a program, or if the job mounts
/// something else there. Each slot has its own, because an action may replace a tool that another job is using. So
/// has each image, because a volume is filled from the image only once.
pub(super) async fn tool_cache(running: &Life, image: ImageSource<'_>) -> Result<Option<Volume>, NoStart> {
    let is_taken = running.given.containers.extras.volumes.iter().any(|volume| volume.path == TOOL_CACHE);
    let repo = running
        .given
        .tools_of
        .filter(|_| !is_taken && !Needed::of(&running.given.spec.steps).node.is_empty());
    let Some((repo, beside)) = repo.zip(running.parts.executor.beside()) else { return Ok(None) };
    let id = running.patiently(|| image.pull_again_for(|| beside.image_id(image.name))).await?;
    Ok(Some(Volume::for_tools(repo, running.task.slot, &id, TOOL_CACHE)))
}

/// Fetches the actions that the job uses, and the Node.js that they need. Returns what the container must
/// see of it, and lines for the log. `image` is that of the job.
pub(super) async fn fetch(
    running: &Life,
    image: ImageSource<'_>,
) -> Result<(Vec<Mount>, Vec<String>), NoStart> {
    let needed = Needed::of(&running.given.spec.steps);
    if needed == Needed::default() {
        return Ok(Default::default());
    }
    // Another node may have what this one cannot get.
    let lost = |why: String| NoStart::Ended(Outcome::Lost, why);
    let (supplier, Directories { actions, runtimes, .. }) =
        (Supplier::new(&running.parts, &running.given, &running.directories), &running.directories);
    make(actions).await.and(make(runtimes).await).map_err(lost)?;
    let mut mounts = vec![Mount::writable(actions.clone(), ACTIONS)];
    for source in &needed.sources {
        let (repository, to) = (supplier.repository(source).map_err(lost)?, actions.join(source.directory()));
        let extract = || async {
            match running.parts.mirrors.extract_action(&repository, &source.commit, &to, None).await {
                Err(error @ git::Error::NoSuchCommit { .. }) => {
                    Err(NoStart::Ended(Outcome::Failed, unfetched(source, error)))
                }
                done => Ok(done.map_err(|error| unfetched(source, error))),
            }
        };
        again(extract).await?;
    }
    let (has_mounts, mut lines) = (running.parts.executor.beside().is_some(), Vec::new());
    mounts.extend(has_mounts.then(|| Mount::readable(runtimes.clone(), RUNTIMES)));
    for version in needed.node {
        let libc = running.patiently(|| image.pull_again_for(|| supplier.libc())).await?;
        let (runtime, why_old) = again(|| async { Ok(supplier.node(version, libc).await) }).await?;
        lines.extend(
            why_old.map(|why| {
                format!("actions run with Node.js {OLD_NODE}, where GitHub uses {NEW_NODE}: {why}")
            }),
        );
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
