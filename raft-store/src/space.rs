//! Watches the free space on the disk. When space is low, new work is refused, so that running work can
//! finish. When the disk is almost full, everything that would make the log grow is refused, so that Raft
//! itself can still write.
//!
//! Votes and purges of the log continue: they fit into the space that the log has reserved.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use domain::Command;
use tokio::sync::watch;

use crate::LogStore;
use crate::disk::{SharedDisk, blocking};
use crate::members::Members;
use crate::store::Leadership;

/// Pause between two checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Pause between two attempts to hand over leadership. The other nodes may be short of space, too.
const AGAIN: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Space {
    #[default]
    Enough,
    /// Less than the configured minimum. No new work is accepted.
    Low,
    /// Less than a quarter of the minimum. No entries are accepted.
    Full,
}

impl Space {
    /// `least` is the configured minimum of free bytes.
    #[must_use]
    pub fn of(free: u64, least: u64) -> Self {
        match free {
            _ if free >= least => Self::Enough,
            _ if free >= least / 4 => Self::Low,
            _ => Self::Full,
        }
    }

    /// Whether the command may enter the log.
    #[must_use]
    pub fn allows(self, command: &Command) -> bool {
        match self {
            Self::Enough => true,
            Self::Low => !command.brings_work(),
            Self::Full => false,
        }
    }
}

/// Runs until every receiver is dropped.
pub(crate) async fn watch(
    disk: SharedDisk,
    dir: PathBuf,
    least: u64,
    log: LogStore,
    sender: watch::Sender<Space>,
) {
    while !sender.is_closed() {
        let (its, at) = (SharedDisk::clone(&disk), dir.clone());
        match blocking(&*disk, move || its.free_bytes(&at)).await {
            Ok(free) => {
                metrics::gauge!(crate::metrics::DISK_FREE).set(crate::metrics::number(free));
                tell(&sender, Space::of(free, least), free, least, &dir);
                log.reserve();
            }
            Err(error) => {
                tracing::warn!(%error, dir = %dir.display(), "failed to read the free space of the disk")
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Hands over leadership when this node leads and its disk is short of space. Otherwise it would refuse new
/// work for the whole cluster. This node does not know whether the next leader has enough space; that node
/// checks for itself.
pub(crate) async fn give_way(
    mut space: watch::Receiver<Space>,
    mut leadership: watch::Receiver<Leadership>,
    members: Arc<Members>,
) {
    loop {
        if *space.borrow_and_update() != Space::Enough && leadership.borrow_and_update().is_me {
            match members.hand_over(None).await {
                Ok(leader) => tracing::warn!(%leader, "the disk is nearly full: handed over leadership"),
                Err(error) => {
                    tracing::warn!(%error, "the disk is nearly full, but this node still leads")
                }
            }
            tokio::time::sleep(AGAIN).await;
        }
        let changed = tokio::select! {
            biased;
            changed = space.changed() => changed,
            changed = leadership.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

fn tell(sender: &watch::Sender<Space>, space: Space, free: u64, least: u64, dir: &std::path::Path) {
    let changed = sender.send_if_modified(|before| std::mem::replace(before, space) != space);
    let (dir, free_mib, least_mib) = (dir.display(), free >> 20, least >> 20);
    match space {
        _ if !changed => {}
        Space::Enough => tracing::info!(%dir, free_mib, "the disk has room again"),
        Space::Low => {
            tracing::error!(%dir, free_mib, least_mib, "the disk is nearly full: no new work is accepted")
        }
        Space::Full => tracing::error!(%dir, free_mib, least_mib, "the disk is full: nothing is accepted"),
    }
}

#[cfg(test)]
mod tests {
    use domain::{RunId, TokenId};

    use super::*;

    #[test]
    fn low_space_refuses_new_work_and_a_full_disk_everything() {
        const LEAST: u64 = 4096;
        let submit =
            Command::Rerun { id: RunId(2), of: RunId(1), sender: "me".to_owned(), key: String::new() };
        let others =
            [Command::RevokeToken { id: TokenId(1) }, Command::CancelRun { run: RunId(1), force: false }];
        for (free, work, rest) in [
            (4096, true, true),
            (4095, false, true),
            (1024, false, true),
            (1023, false, false),
            (0, false, false),
        ] {
            let space = Space::of(free, LEAST);
            assert_eq!(space.allows(&submit), work, "{free} bytes free");
            assert!(others.iter().all(|other| space.allows(other) == rest), "{free} bytes free");
        }
    }
}
