//! Spares: checkouts, caches, snapshots, tools, kept directories and layers, which a job gets by renaming. A spare that
//! comes back from a job loses all that the job has changed before another gets it (docs/adr/0104).

use std::collections::HashMap;
use std::convert::Infallible;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use domain::{AttemptId, Fence};
use parking_lot::Mutex;
use safe_fs::space::{Budget, DiskSpace};
use safe_fs::{Changes, Inventory};
use tokio::sync::{Notify, watch};
use traced::blocking;

use crate::activity::Activity;
use crate::demands::{Demand, Key, Recipe, plan};
use crate::loans::{Loan, Loans};
use crate::metrics::{count_request, set_ready};
use storage::trash::Trash;

/// Next to the attempts' directories, so that spares can be renamed into them.
const DIRECTORY: &str = "spares";
/// How often to check the age of demands and the free space when no job asks for anything.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Whether a later job will ask for the same spare.
#[derive(Clone, Copy)]
pub enum Again {
    Likely,
    /// As for a cache that was found by a prefix of its key. The job will probably save its successor.
    Unlikely,
}

/// A prepared directory. Whoever takes it must move it away.
pub struct Spare {
    pub directory: PathBuf,
    pub recipe: Recipe,
    /// What the directory had when it was last known to be right.
    pub inventory: Arc<Inventory>,
    /// Whether a job has had it since.
    pub is_used: bool,
}

pub struct Spares {
    directory: PathBuf,
    max_bytes: u64,
    /// Decides when free disk space counts as low.
    budget: Budget,
    trash: Arc<Trash>,
    demands: Mutex<HashMap<Key, Demand>>,
    asked: Notify,
    /// The kind of spare that is being prepared.
    in_work: watch::Sender<Option<Key>>,
    pub loans: Loans,
}

impl Spares {
    pub fn new(attempts: &Path, max_bytes: u64, budget: Budget, trash: Arc<Trash>) -> Self {
        let (demands, asked, in_work, loans) = Default::default();
        Self { directory: attempts.join(DIRECTORY), max_bytes, budget, trash, demands, asked, in_work, loans }
    }

    pub fn are_on(&self) -> bool {
        self.max_bytes > 0
    }

    /// Moves a spare to `to`, if there is one, and asks for another. `to` must not exist, and no container may see it.
    /// The spare may be used.
    pub async fn take(&self, recipe: Recipe, to: PathBuf, again: Again) -> Option<Spare> {
        let key = recipe.key();
        self.add_demand(recipe, again);

        let take_ready = || self.demands.lock().get_mut(&key)?.ready.pop();
        let mut ready = take_ready();
        if ready.is_none() {
            // The job would need longer for the same work.
            drop(self.in_work.subscribe().wait_for(|in_work| *in_work != Some(key)).await);
            ready = take_ready();
        }
        count_request(key.0, ready.is_some());
        self.publish();

        self.relocate(ready?, to).await
    }

    /// Like [`Self::take`], but makes the spare if there is none, and mends a used one. `fill` is as for [`Self::prepare`].
    pub async fn obtain<F>(
        &self,
        recipe: Recipe,
        to: PathBuf,
        fill: impl FnOnce(Recipe, PathBuf) -> F,
    ) -> io::Result<Spare>
    where
        F: Future<Output = io::Result<()>>,
    {
        match self.take(recipe.clone(), to.clone(), Again::Likely).await {
            Some(spare) if !spare.is_used => Ok(spare),
            used => self.prepare(recipe, to, used, fill).await,
        }
    }

    async fn relocate(&self, spare: Spare, to: PathBuf) -> Option<Spare> {
        let trash = Arc::clone(&self.trash);
        let moved = blocking(move || {
            let parent = to.parent().map_or(Ok(()), create_directory);
            match parent.and_then(|()| fs::rename(&spare.directory, &to)) {
                Ok(()) => Ok(Spare { directory: to, ..spare }),
                Err(error) => trash.discard([&spare.directory]).and(Err(error)),
            }
        });
        moved.await.inspect_err(|error| tracing::warn!(%error, "cannot move a spare")).ok()
    }

    /// Keeps a spare for later jobs, if one has asked for its kind.
    pub async fn put_back(&self, spare: Spare) {
        let Some(spare) = self.relocate(spare, self.new_path()).await else { return };
        self.keep(spare).await;
        self.asked.notify_one();
    }

    /// Keeps a spare that a job has made, and that later jobs are likely to ask for.
    pub async fn add(&self, spare: Spare) {
        if !self.demands.lock().contains_key(&spare.recipe.key()) {
            self.expect(spare.recipe.clone());
        }
        self.put_back(spare).await;
    }

    /// Takes the trees back that an attempt has had. Call after its result is stored, and before its container is removed.
    pub async fn take_back(&self, attempt: AttemptId, fence: Fence) {
        let loans = self.loans.remove(attempt, fence);
        if !loans.is_empty() {
            let spares = blocking(move || Ok(Vec::from_iter(loans.into_iter().map(Loan::take_back))));
            for spare in spares.await.unwrap_or_default() {
                self.put_back(spare).await;
            }
        }
        self.asked.notify_one();
    }

    /// Removes all that a job has changed in a spare. Returns whether nothing is missing then.
    pub async fn prune(&self, spare: &Spare) -> io::Result<bool> {
        let directory = spare.directory.clone();
        let inventory = Arc::clone(&spare.inventory);
        let trash = Arc::clone(&self.trash);
        let waste = self.new_path();

        blocking(move || {
            create_directory(&waste)?;
            let pruned = inventory.prune(&directory, &waste);
            trash.discard([&waste]).and(pruned)
        })
        .await
    }

    /// Makes a spare in `directory`, or mends the `used` one there. `fill` adds the files that the directory lacks.
    pub async fn prepare<F>(
        &self,
        recipe: Recipe,
        directory: PathBuf,
        used: Option<Spare>,
        fill: impl FnOnce(Recipe, PathBuf) -> F,
    ) -> io::Result<Spare>
    where
        F: Future<Output = io::Result<()>>,
    {
        let tree = directory.clone();
        let needs_files = match used {
            // Git adds what a checkout lacks when it turns to the job's commit.
            Some(used) if matches!(recipe, Recipe::Checkout { .. }) => {
                return self.prune(&used).await.map(|_| Spare { is_used: false, ..used });
            }
            Some(used) => !self.prune(&used).await?,
            None => blocking(move || create_directory(&tree)).await.map(|()| true)?,
        };
        if needs_files {
            fill(recipe.clone(), directory.clone()).await?;
        }

        let tree = directory.clone();
        let inventory = blocking(move || Inventory::take(&tree, Changes::default(), None));
        Ok(Spare { directory, recipe, inventory: Arc::new(inventory.await?), is_used: false })
    }

    fn new_path(&self) -> PathBuf {
        self.directory.join(format!("{:032x}", rand::random::<u128>()))
    }

    /// Asks for a spare that a later job will probably need.
    pub fn expect(&self, recipe: Recipe) {
        self.add_demand(recipe, Again::Likely);
    }

    fn add_demand(&self, recipe: Recipe, again: Again) {
        if self.are_on() {
            let mut demands = self.demands.lock();
            let asked_at = Instant::now();
            let new = || Demand {
                recipe: recipe.clone(),
                score: 0.0,
                asked_at,
                bytes: recipe.min_bytes(),
                ready: Vec::new(),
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

    /// Mends the spares that come back, and makes new ones whenever the node is idle. `fill` is as for [`Self::prepare`].
    pub async fn keep_prepared<F>(
        &self,
        activity: &Activity,
        fill: impl Fn(Recipe, PathBuf) -> F,
    ) -> Infallible
    where
        F: Future<Output = io::Result<()>>,
    {
        // What is there from before a restart may be incomplete.
        self.demands.lock().values_mut().for_each(|demand| demand.ready.clear());
        self.discard(vec![self.directory.clone()]).await;

        loop {
            let missing = self.next_recipe().await;
            // What a job has added counts towards no budget, so it cannot wait until the node is idle.
            if let Some(recipe) = self.used_recipe() {
                self.prepare_next(recipe, &fill).await;
                continue;
            }

            tokio::select! {
                biased;
                _ = tokio::time::timeout(CHECK_INTERVAL, self.asked.notified()) => {}
                () = activity.idle(), if missing.is_some() => {
                    if let Some(recipe) = self.next_recipe().await {
                        self.prepare_next(recipe, &fill).await;
                    }
                }
            }
        }
    }

    fn used_recipe(&self) -> Option<Recipe> {
        let demands = self.demands.lock();
        let mut spares = demands.values().flat_map(|demand| &demand.ready);
        spares.find(|spare| spare.is_used).map(|spare| spare.recipe.clone())
    }

    async fn prepare_next<F>(&self, recipe: Recipe, fill: impl FnOnce(Recipe, PathBuf) -> F)
    where
        F: Future<Output = io::Result<()>>,
    {
        let key = recipe.key();
        self.in_work.send_replace(Some(key));
        let _in_work = InWork(&self.in_work);

        let take_used = |demand: &mut Demand| demand.ready.extract_if(.., |spare| spare.is_used).next();
        let used = self.demands.lock().get_mut(&key).and_then(take_used);
        let recipe = used.as_ref().map_or(recipe, |used| used.recipe.clone());
        let directory = used.as_ref().map_or_else(|| self.new_path(), |used| used.directory.clone());

        let needs_job = recipe.needs_job();
        match self.prepare(recipe, directory.clone(), used, fill).await {
            Ok(spare) => self.keep(spare).await,
            Err(_) if needs_job => self.discard(vec![directory]).await,
            Err(error) => {
                tracing::info!(kind = key.0, repo = %key.1, %error, "cannot prepare a spare");
                let others = self.demands.lock().remove(&key).into_iter().flat_map(|demand| demand.ready);
                self.discard(others.map(|spare| spare.directory).chain([directory]).collect()).await;
            }
        }
    }

    async fn keep(&self, spare: Spare) {
        let unwanted = match self.demands.lock().get_mut(&spare.recipe.key()) {
            Some(demand) => {
                demand.bytes = spare.inventory.bytes;
                demand.ready.push(spare);
                Vec::new()
            }
            None => vec![spare.directory],
        };
        self.publish();
        self.discard(unwanted).await;
    }

    /// Discards the spares that no longer fit, and returns the most wanted one that is missing.
    async fn next_recipe(&self) -> Option<Recipe> {
        let disk = self.directory.parent().and_then(|on| DiskSpace::measure(on).ok());
        let (next, unwanted) = {
            let mut demands = self.demands.lock();
            let held: u64 = demands.values().map(|one| one.bytes * one.ready.len() as u64).sum();
            // Counting the spares as free keeps the budget the same when one is made or discarded.
            let room = disk.map(|disk| (disk.free + held).saturating_sub(self.budget.min_free(disk)));
            plan(&mut demands, room.map_or(self.max_bytes, |room| self.max_bytes.min(room / 2)))
        };
        self.publish();
        self.discard(unwanted).await;
        // A tree that is about to come back saves making another.
        next.filter(|_| self.loans.is_empty())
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
        for kind in ["checkout", "cache", "snapshot", "directory", "tool", "layer"] {
            let spares =
                demands.iter().filter(|(key, _)| key.0 == kind).flat_map(|(_, demand)| &demand.ready);
            set_ready(kind, spares.filter(|spare| !spare.is_used).count());
        }
    }
}

/// Wakes the jobs that wait for a spare, also if its preparation is dropped.
struct InWork<'a>(&'a watch::Sender<Option<Key>>);

impl Drop for InWork<'_> {
    fn drop(&mut self) {
        self.0.send_replace(None);
    }
}

/// The files belong to repositories, so other users of this machine must not enter. Blocking.
fn create_directory(directory: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)
}
