//! Rotates keys: seals (encrypts) secrets again with the first key of the leader's key file, so that old keys
//! can be removed from the key files.
//!
//! Rotation starts only once every node has that key, so all nodes can still open every secret.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::{KeyId, Refusal, Reply, Sealed};
use job_context::job_secrets::stored_secrets;
use ractor::ActorProcessingErr;
use secrets::{Vault, sealing_key_id};
use state_machine::{Command, Reseal, ResealShared};
use tokio_util::sync::CancellationToken;

use crate::leader::LeaderContext;
use crate::replica::{ProposeError, Replica};
use crate::wakeups::ticker;

/// Interval between checks for secrets sealed with another key.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of secrets that are re-encrypted before the results are proposed.
const MAX_BATCH: usize = 64;

/// Why a round has left secrets with an old key. The next round tries again.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResealError {
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error(transparent)]
    Refused(Refusal),
}

/// Remembers secrets that the current keys cannot open, so that they are skipped until the keys change.
#[derive(Default)]
pub struct UnreadableSecrets {
    /// The keys that were tried.
    keys: Arc<[KeyId]>,
    pub secrets: HashSet<Sealed>,
}

impl UnreadableSecrets {
    /// Counts the unreadable secrets that nobody has replaced or removed yet.
    fn count_stored(&self, state: &ClusterState) -> usize {
        if self.secrets.is_empty() {
            return 0;
        }
        stored_secrets(state).filter(|secret| self.secrets.contains(secret.sealed)).count()
    }
}

pub(crate) async fn run(leader: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut unreadable = UnreadableSecrets::default();
    let mut ticker = ticker(CHECK_INTERVAL);

    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            _ = ticker.tick() => {}
        }

        let round = reseal(&*leader.replica, &leader.options.outbox.vault, &mut unreadable);
        let Some(resealed) = stop.run_until_cancelled(round).await else {
            return Ok(());
        };
        if let Ok(count @ 1..) = resealed {
            tracing::info!(count, "resealed secrets with the first key");
        }

        let unreadable_count = unreadable.count_stored(&leader.replica.state());
        if unreadable_count == 0 {
            leader.tasks().record(Task::Resealing, &resealed);
        } else {
            let secrets = common::text::count(unreadable_count, "secret");
            let why = format!("cannot open {secrets}; see the leader's log");
            leader.tasks().record_failure(Task::Resealing, "", &why);
        }
    }
}

/// Reseals every readable secret that still uses an old key. Returns the number of resealed secrets.
pub async fn reseal(
    replica: &dyn Replica,
    vault: &Vault,
    unreadable: &mut UnreadableSecrets,
) -> Result<usize, ResealError> {
    let mut count = 0;
    loop {
        let commands = reseal_commands(vault, &replica.state(), unreadable);
        if commands.is_empty() {
            return Ok(count);
        }

        for command in commands {
            match replica.propose(command).await? {
                // The repository was removed meanwhile, and its secrets with it.
                Reply::Refused(Refusal::NotFound { .. }) => {}
                // The next batch would have the same secret again, without end.
                Reply::Refused(refusal) => return Err(ResealError::Refused(refusal)),
                _ => count += 1,
            }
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
    let Some(first_key) = keys.first().copied() else { return Vec::new() };
    if !state.nodes_without_key(first_key).is_empty() {
        return Vec::new();
    }

    // If the keys have changed, try the unreadable secrets again.
    if unreadable.keys != keys {
        *unreadable = UnreadableSecrets { keys, ..UnreadableSecrets::default() };
    }

    let mut commands = Vec::new();
    for secret in stored_secrets(state) {
        let has_old_key = sealing_key_id(&secret.sealed.0).is_some_and(|key| key != first_key);
        if !has_old_key || unreadable.secrets.contains(secret.sealed) {
            continue;
        }

        let text = match vault.open(secret.name, secret.purpose, &secret.sealed.0) {
            Ok(text) => text,
            Err(error) => {
                let repo = secret.name;
                let purpose = secret.purpose;
                tracing::warn!(%error, repo, ?purpose, "failed to open a secret; it keeps its old key");
                unreadable.secrets.insert(secret.sealed.clone());
                continue;
            }
        };
        let new = match vault.seal(secret.name, secret.purpose, &text) {
            Ok(bytes) => Sealed(bytes.into()),
            Err(error) => {
                tracing::debug!(%error, "failed to reseal a secret: the keys have just changed");
                continue;
            }
        };

        let old = secret.sealed.clone();
        commands.push(match secret.repo {
            Some(repo) => Reseal { repo, old, new }.into(),
            None => ResealShared { old, new }.into(),
        });
        if commands.len() == MAX_BATCH {
            break;
        }
    }
    commands
}
