//! Spares: checkouts, unpacked caches and unpacked snapshots, which a job gets by renaming. No container has seen a
//! spare, and each is used once.

use std::collections::HashMap;
use std::convert::Infallible;
use std::os::fd::AsFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use containers::eviction::{Budget, DiskSpace};
use domain::{Blob, Digest, JobId, RepoId};
use parking_lot::Mutex;
use rustix::fs::{AtFlags, statat};
use storage::caches::Paths;
use storage::traced::blocking;
use tokio::sync::Notify;

use super::{count_request, set_ready};
use crate::disk::trash::Trash;
use crate::node::activity::Activity;

/// Next to the attempts' directories, so that spares can be renamed into them.
const DIRECTORY: &str = "spares";
/// A request counts half as much after this time.
const HALF_LIFE: Duration = Duration::from_secs(4 * 3600);
/// A single request falls below this score after a day, and is forgotten.
const MIN_SCORE: f64 = 1.0 / 64.0;
const MAX_DEMANDS: usize = 256;
/// How often to check the age of demands and the free space when no job asks for anything.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// How to make a spare.
#[derive(Debug, Clone)]
pub enum Recipe {
    Checkout {
        repo: RepoId,
        commit: String,
    },
    /// A cache whose paths are all in the workspace.
    Cache {
        repo: RepoId,
        blob: Blob,
        paths: Arc<Paths>,
        owner: Option<(u32, u32)>,
    },
    Snapshot {
        repo: RepoId,
        /// The job that has asked for the snapshot.
        origin: Option<JobId>,
        blob: Blob,
        layer_offset: u64,
        base_image: String,
    },
}

/// Spares with the same key can stand in for each other.
pub type Key = (&'static str, RepoId, Digest, Option<(u32, u32)>);

impl Recipe {
    fn min_bytes(&self) -> u64 {
        match self {
            Self::Checkout { .. } => 0,
            Self::Cache { blob, .. } => blob.size,
            Self::Snapshot { layer_offset, .. } => *layer_offset,
        }
    }

    pub fn key(&self) -> Key {
        match *self {
            Self::Checkout { repo, .. } => ("checkout", repo, Digest::default(), None),
            Self::Cache { repo, blob, owner, .. } => ("cache", repo, blob.digest, owner),
            Self::Snapshot { repo, blob, .. } => ("snapshot", repo, blob.digest, None),
        }
    }
}

/// Whether a later job will ask for the same spare.
#[derive(Clone, Copy)]
pub(crate) enum Again {
    Likely,
    /// As for a cache that was found by a prefix of its key. The job will probably save its successor.
    Unlikely,
}

/// A prepared directory. Whoever takes it must move it away.
pub struct Spare {
    pub directory: PathBuf,
    pub recipe: Recipe,
}

pub struct Demand {
    pub recipe: Recipe,
    /// The number of requests, each weighted by its age at `asked_at`.
    pub score: f64,
    pub asked_at: Instant,
    /// The size of the last spare. A lower bound before the first.
    pub bytes: u64,
    pub ready: Option<Spare>,
}

impl Demand {
    fn score(&self) -> f64 {
        self.score * 0.5f64.powf(self.asked_at.elapsed().as_secs_f64() / HALF_LIFE.as_secs_f64())
    }
}

pub(crate) struct Spares {
    directory: PathBuf,
    max_bytes: u64,
    /// Decides when free disk space counts as low.
    budget: Budget,
    trash: Arc<Trash>,
    demands: Mutex<HashMap<Key, Demand>>,
    asked: Notify,
}

impl Spares {
    pub(crate) fn new(attempts: &Path, max_bytes: u64, budget: Budget, trash: Arc<Trash>) -> Self {
        let (demands, asked) = Default::default();
        Self { directory: attempts.join(DIRECTORY), max_bytes, budget, trash, demands, asked }
    }

    /// Moves a spare to `to`, if one is ready, and asks for another. `to` must not exist, and no container may see it.
    pub(crate) async fn take(&self, recipe: Recipe, to: PathBuf, again: Again) -> Option<Spare> {
        let key = recipe.key();
        self.add_demand(recipe, again);
        let ready = self.demands.lock().get_mut(&key).and_then(|demand| demand.ready.take());
        count_request(key.0, ready.is_some());
        let Spare { directory, recipe } = ready?;
        self.publish();
        let trash = Arc::clone(&self.trash);
        let target = to.clone();
        let moved = blocking(move || {
            let moved = target
                .parent()
                .map_or(Ok(()), fs::create_dir_all)
                .and_then(|()| fs::rename(&directory, target));
            moved.or_else(|error| trash.discard([&directory]).and(Err(error)))
        });
        moved.await.inspect_err(|error| tracing::warn!(%error, "cannot use a spare")).ok()?;
        Some(Spare { directory: to, recipe })
    }

    /// Asks for a spare that a later job will probably need.
    pub(crate) fn expect(&self, recipe: Recipe) {
        self.add_demand(recipe, Again::Likely);
    }

    fn add_demand(&self, recipe: Recipe, again: Again) {
        if self.max_bytes > 0 {
            let mut demands = self.demands.lock();
            let asked_at = Instant::now();
            let new = || Demand {
                recipe: recipe.clone(),
                score: 0.0,
                asked_at,
                bytes: recipe.min_bytes(),
                ready: None,
            };
            let demand = demands.entry(recipe.key()).or_insert_with(new);
            let score = match again {
                Again::Likely => demand.score() + 1.0,
                Again::Unlikely => demand.score().max(0.5),
            };
            demand.score = score;
            demand.asked_at = asked_at;
            demand.recipe = recipe;
            self.asked.notify_one();
        }
    }

    /// Prepares spares whenever the node is idle. `prepare` fills an empty directory.
    pub(crate) async fn keep_prepared<F>(
        &self,
        activity: &Activity,
        prepare: impl Fn(Recipe, PathBuf) -> F,
    ) -> Infallible
    where
        F: Future<Output = io::Result<()>>,
    {
        // What is there from before a restart may be incomplete.
        self.demands.lock().values_mut().for_each(|demand| demand.ready = None);
        self.discard(vec![self.directory.clone()]).await;
        loop {
            if self.next_recipe().await.is_none() {
                let _elapsed = tokio::time::timeout(CHECK_INTERVAL, self.asked.notified()).await;
            } else if tokio::time::timeout(CHECK_INTERVAL, activity.idle()).await.is_ok()
                && let Some(recipe) = self.next_recipe().await
            {
                let directory = self.directory.join(format!("{:032x}", rand::random::<u128>()));
                let prepared = async {
                    create_directory(directory.clone()).await?;
                    prepare(recipe.clone(), directory.clone()).await?;
                    measure(directory.clone()).await
                };
                self.keep(prepared.await, Spare { directory, recipe }).await;
            }
        }
    }

    async fn keep(&self, bytes: io::Result<u64>, spare: Spare) {
        let key = spare.recipe.key();
        match bytes {
            Ok(bytes) => {
                if let Some(demand) = self.demands.lock().get_mut(&key) {
                    demand.bytes = bytes;
                    demand.ready = Some(spare);
                }
            }
            Err(error) => {
                tracing::info!(kind = key.0, repo = %key.1, %error, "cannot prepare a spare");
                self.demands.lock().remove(&key);
                self.discard(vec![spare.directory]).await;
            }
        }
    }

    /// Discards the spares that no longer fit, and returns the most wanted one that is missing.
    async fn next_recipe(&self) -> Option<Recipe> {
        let disk = self.directory.parent().and_then(|on| DiskSpace::measure(on).ok());
        let (next, unwanted) = {
            let mut demands = self.demands.lock();
            let held: u64 = demands.values().filter(|one| one.ready.is_some()).map(|one| one.bytes).sum();
            // Counting the spares as free keeps the budget the same when one is made or discarded.
            let room = disk.map(|disk| (disk.free + held).saturating_sub(self.budget.min_free(disk)));
            plan(&mut demands, room.map_or(self.max_bytes, |room| self.max_bytes.min(room / 2)))
        };
        self.publish();
        self.discard(unwanted).await;
        next
    }

    async fn discard(&self, directories: Vec<PathBuf>) {
        let trash = Arc::clone(&self.trash);
        if !directories.is_empty()
            && let Err(error) = blocking(move || trash.discard(&directories)).await
        {
            tracing::warn!(%error, "cannot remove a spare");
        }
    }

    fn publish(&self) {
        let demands = self.demands.lock();
        for kind in ["checkout", "cache", "snapshot"] {
            set_ready(
                kind,
                demands.iter().filter(|(key, demand)| key.0 == kind && demand.ready.is_some()).count(),
            );
        }
    }
}

/// Gives the budget to the demands with the highest scores. Returns the first of them that has no spare, and the
/// directories of the others' spares.
pub fn plan(demands: &mut HashMap<Key, Demand>, mut bytes_left: u64) -> (Option<Recipe>, Vec<PathBuf>) {
    let mut ranked = Vec::from_iter(demands.drain().map(|(key, demand)| (demand.score(), key, demand)));
    ranked.sort_by(|one, other| other.0.total_cmp(&one.0));
    let mut next = None;
    let mut unwanted = Vec::new();
    for (rank, (score, key, mut demand)) in ranked.into_iter().enumerate() {
        let is_remembered = rank < MAX_DEMANDS && score >= MIN_SCORE;
        if is_remembered && demand.bytes < bytes_left {
            bytes_left -= demand.bytes;
            next = next.or_else(|| demand.ready.is_none().then(|| demand.recipe.clone()));
        } else {
            unwanted.extend(demand.ready.take().map(|spare| spare.directory));
        }
        demands.extend(is_remembered.then_some((key, demand)));
    }
    (next, unwanted)
}

async fn create_directory(directory: PathBuf) -> io::Result<()> {
    // The files belong to repositories, so other users of this machine must not enter.
    let create = move || fs::DirBuilder::new().recursive(true).mode(0o700).create(directory);
    blocking(create).await
}

/// Returns the disk space that a tree takes.
async fn measure(directory: PathBuf) -> io::Result<u64> {
    let measured = blocking(move || {
        let mut blocks = 0;
        let walked = safe_fs::walk(safe_fs::open_root(&directory)?.as_fd(), |entry| {
            blocks += statat(entry.directory, entry.name, AtFlags::SYMLINK_NOFOLLOW)
                .map_or(0, |found| found.st_blocks);
            Ok::<_, safe_fs::Error>(true)
        });
        walked.map(|()| blocks as u64 * 512).map_err(io::Error::other)
    });
    measured.await
}
