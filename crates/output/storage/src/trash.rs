//! Deletes the directories of ended attempts in the background. Deleting a large workspace can take minutes,
//! and the next job must not wait for that.

use std::collections::BTreeSet;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use common::tasks::{Task, TaskBoard};
use metrics::{counter, gauge};
use safe_fs::space::{Budget, DiskSpace};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use traced::spawn_blocking;

pub const TRASH_WAITING: &str = "troupe_trash_directories";
pub const TRASH_DELETED: &str = "troupe_trash_deleted_total";

/// The trash is next to the attempts' directories, so that moving them stays on one file system.
const DIRECTORY: &str = "trash";
/// How many directories are deleted at the same time. Several slots fill the trash faster than one thread empties it.
const MAX_PARALLEL_DELETIONS: usize = 4;
const RETRY_DELAY: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub struct Trash {
    pub directory: PathBuf,
    /// Decides when free disk space counts as low.
    budget: Budget,
    filled: Notify,
}

impl Trash {
    pub fn new(attempts: &Path, budget: Budget) -> Self {
        Self { directory: attempts.join(DIRECTORY), budget, filled: Notify::new() }
    }

    /// Moves directory trees into the trash, skipping missing ones. Deletes them at once if the trash is
    /// overfull or the move fails. Blocking.
    pub fn discard<'a>(&self, trees: impl IntoIterator<Item = &'a PathBuf>) -> io::Result<()> {
        let is_overfull = self.is_overfull();
        if is_overfull {
            tracing::info!(
                "deleting a workspace before its slot is free: the disk is low and the trash is not empty"
            );
        }
        let mut result = Ok(());
        for tree in trees.into_iter().filter(|tree| !is_missing(tree)) {
            // A move fails on a full disk, for example.
            if is_overfull || self.move_in(tree).is_err() {
                result = result.and(safe_fs::remove_tree(tree));
            }
        }
        self.filled.notify_one();
        result
    }

    /// Returns whether disk space is low while the trash is not empty. Jobs must then wait for deletions, or
    /// they could fill the disk faster than it is freed.
    fn is_overfull(&self) -> bool {
        DiskSpace::measure(&self.directory).is_ok_and(|disk| self.budget.is_low(disk))
            && fs::read_dir(&self.directory).is_ok_and(|mut entries| entries.next().is_some())
    }

    fn move_in(&self, tree: &Path) -> io::Result<()> {
        // Workspaces are world-readable and may contain secrets, so other users must not enter the trash.
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        fs::rename(tree, self.directory.join(format!("{:032x}", rand::random::<u128>())))
    }

    /// Keeps emptying the trash until `stop` fires. Also deletes what was left from before a restart.
    pub async fn keep_empty(&self, stop: CancellationToken, tasks: &TaskBoard) {
        // The guard also stops the deletion threads if this future is dropped.
        let stop = stop.child_token();
        let _stop_on_drop = stop.clone().drop_guard();
        let mut deletions = JoinSet::new();
        let mut running = BTreeSet::new();
        let mut failed = BTreeSet::new();
        let mut retry = tokio::time::interval(RETRY_DELAY);
        retry.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        retry.reset();
        while !stop.is_cancelled() {
            let listed = self.list().await;
            tasks.record(Task::Trash, &listed);
            let mut waiting = listed.unwrap_or_default();
            // An operator may have deleted what this node could not.
            tasks.retain_subjects(Task::Trash, |path| {
                path.is_empty() || waiting.iter().any(|tree| tree.as_os_str() == path)
            });
            gauge!(TRASH_WAITING).set(waiting.len() as f64);
            waiting.retain(|tree| !running.contains(tree) && !failed.contains(tree));
            for tree in waiting.into_iter().take(MAX_PARALLEL_DELETIONS.saturating_sub(deletions.len())) {
                running.insert(tree.clone());
                let stop = stop.clone();
                deletions.spawn_blocking(move || {
                    (safe_fs::remove_tree_until(&tree, &|| stop.is_cancelled()), tree)
                });
            }
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                Some(Ok((deleted, tree))) = deletions.join_next() => {
                    running.remove(&tree);
                    tasks.record_for(Task::Trash, tree.display(), &deleted);
                    match deleted {
                        Ok(()) => counter!(TRASH_DELETED).increment(1),
                        Err(_) => drop(failed.insert(tree)),
                    }
                }
                () = self.filled.notified() => {}
                _ = retry.tick() => failed.clear(),
            }
        }
        deletions.shutdown().await;
    }

    async fn list(&self) -> io::Result<Vec<PathBuf>> {
        let directory = self.directory.clone();
        let list = move || fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect();
        let listed: io::Result<Vec<PathBuf>> =
            spawn_blocking(list).await.unwrap_or_else(|join| Err(io::Error::other(join)));
        match listed {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            listed => listed,
        }
    }
}

fn is_missing(path: &Path) -> bool {
    fs::symlink_metadata(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}
