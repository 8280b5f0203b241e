//! Rotates keys: re-encrypts secrets with the leader's first key, so that old keys can be removed from the
//! key files. Rotation starts only once every node has that key, so all nodes can still open every secret.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::{KeyId, Sealed};
use ractor::ActorProcessingErr;
use state_machine::{Command, Reseal, ResealShared};
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use crate::leader::LeaderContext;
use crate::replica::ProposeError;
use job_context::job_secrets::stored_secrets;
use secrets::{Vault, sealing_key_id};

/// Interval between checks for secrets sealed with another key.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of secrets that are re-encrypted before the results are proposed.
const MAX_BATCH: usize = 64;

/// Remembers secrets that the current keys cannot open, so that they are skipped until the keys change.
#[derive(Default)]
pub struct UnreadableSecrets {
    keys: Arc<[KeyId]>,
    pub secrets: HashSet<Sealed>,
}

impl UnreadableSecrets {
    /// Counts those that nobody has replaced or removed yet.
    fn count_stored(&self, state: &ClusterState) -> usize {
        if self.secrets.is_empty() {
            return 0;
        }
        stored_secrets(state).filter(|kept| self.secrets.contains(kept.sealed)).count()
    }
}

pub(crate) async fn run(queue: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut unreadable = UnreadableSecrets::default();
    let mut tick = tokio::time::interval(CHECK_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            _ = tick.tick() => {}
        }
        let Some(resealed) = stop.run_until_cancelled(reseal(&queue, &mut unreadable)).await else {
            return Ok(());
        };
        if let Ok(count @ 1..) = resealed {
            tracing::info!(count, "resealed secrets with the first key");
        }
        match unreadable.count_stored(&queue.replica.state()) {
            0 => queue.tasks().record(Task::Resealing, &resealed),
            count => {
                let why =
                    format!("cannot open {}; see the leader's log", common::text::count(count, "secret"));
                queue.tasks().record_failure(Task::Resealing, "", &why);
            }
        }
    }
}

/// Reseals every readable secret that still uses an old key. Returns the number of resealed secrets.
async fn reseal(queue: &LeaderContext, unreadable: &mut UnreadableSecrets) -> Result<usize, ProposeError> {
    let mut count = 0;
    loop {
        let commands = reseal_commands(&queue.options.outbox.vault, &queue.replica.state(), unreadable);
        if commands.is_empty() {
            return Ok(count);
        }
        for command in commands {
            queue.replica.propose(command).await?;
            count += 1;
        }
    }
}

/// Builds the commands that reseal the next batch of secrets.
pub fn reseal_commands(
    vault: &Vault,
    state: &ClusterState,
    unreadable: &mut UnreadableSecrets,
) -> Vec<Command> {
    let keys = vault.key_ids();
    let Some(first) = keys.first().copied().filter(|first| state.nodes_without_key(*first).is_empty()) else {
        return Vec::new();
    };
    if unreadable.keys != keys {
        *unreadable = UnreadableSecrets { keys, ..UnreadableSecrets::default() };
    }
    let mut found = Vec::new();
    for kept in stored_secrets(state) {
        let is_old = sealing_key_id(&kept.sealed.0).is_some_and(|key| key != first);
        if !is_old || unreadable.secrets.contains(kept.sealed) {
            continue;
        }
        let opened = vault.open(kept.name, kept.purpose, &kept.sealed.0);
        let sealed = opened.map(|text| vault.seal(kept.name, kept.purpose, &text));
        match sealed {
            Ok(Ok(now)) => {
                let was = kept.sealed.clone();
                let now = Sealed(now.into());
                found.push(match kept.repo {
                    Some(repo) => Reseal { repo, old: was, new: now }.into(),
                    None => ResealShared { old: was, new: now }.into(),
                });
            }
            Ok(Err(error)) => {
                tracing::debug!(%error, "failed to reseal a secret: the keys have just changed")
            }
            Err(error) => {
                let repo = kept.name;
                let purpose = kept.purpose;
                tracing::warn!(%error, repo, ?purpose, "failed to open a secret; it keeps its old key");
                unreadable.secrets.insert(kept.sealed.clone());
            }
        }
        if found.len() == MAX_BATCH {
            break;
        }
    }
    found
}
