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
struct UnreadableSecrets {
    keys: Arc<[KeyId]>,
    secrets: HashSet<Sealed>,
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
fn reseal_commands(vault: &Vault, state: &ClusterState, unreadable: &mut UnreadableSecrets) -> Vec<Command> {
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

#[cfg(test)]
mod tests {
    use std::fs;

    use domain::{
        BootId, Capacity, CloneCredential, ForgeAccess, Labels, NodeId, NotificationRule, Reply, RepoId,
        Resources, StatusApi, Timestamp,
    };
    use state_machine::{AnnounceKeys, Apply, Entry, NodeRegistration, PutRule};

    use super::*;
    use secrets::Purpose;

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

    fn vault(keys: &[&str]) -> Result<Vault> {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(file.path(), keys.iter().map(|key| key.repeat(64) + "\n").collect::<String>())?;
        Ok(Vault::read(file.path())?)
    }

    fn done(state: &mut ClusterState, command: impl Into<Command>) {
        let (reply, _) = state.apply(1, &Entry::new(Timestamp(1), command.into()));
        assert!(matches!(reply, Reply::Done | Reply::Repo { .. }), "{reply:?}");
    }

    fn node(id: u64) -> Result<Command> {
        Ok(Command::RegisterNode(NodeRegistration {
            node: NodeId(id),
            name: format!("n{id}").parse()?,
            boot: BootId(1),
            cluster_addr: String::new(),
            http_addr: String::new(),
            labels: Labels::default(),
            capacity: Capacity { resources: Resources { cpu_millis: 0, memory_mib: 0 }, slots: 0 },
            version: "0.2.0".to_owned(),
        }))
    }

    /// A repository with one secret of each kind, and one secret that cannot be opened.
    fn repository(vault: &Vault) -> Result<[Command; 3]> {
        let seal = |purpose, text| Ok::<_, secrets::NoKey>(Sealed(vault.seal("app", purpose, text)?.into()));
        let status = StatusApi {
            forge: "github".to_owned(),
            api_url: "https://h".to_owned(),
            token: seal(Purpose::Statuses, "status")?,
        };
        let put = Command::from(state_machine::PutRepo {
            access: ForgeAccess {
                clone: CloneCredential::Token(seal(Purpose::Fetching, "clone")?),
                status: Some(status),
            },
            approve_forks: true,
            ..state_machine::PutRepo::new(
                RepoId(1),
                "app".parse()?,
                "https://h/app".to_owned(),
                seal(Purpose::Webhooks, "hook")?,
            )
        });
        let secret = |name: &str, value| {
            Command::from(state_machine::PutSecret { repo: RepoId(1), name: name.to_owned(), value })
        };
        let odd = seal(Purpose::Jobs("OTHER"), "x")?;
        Ok([put, secret("A", seal(Purpose::Jobs("A"), "a")?), secret("ODD", odd)])
    }

    #[test]
    fn secrets_are_resealed_once_every_node_has_the_key() -> Result {
        let old = vault(&["a"])?;
        let both = vault(&["b", "a"])?;
        let new = vault(&["b"])?;
        let mut state = ClusterState::default();
        let mut unreadable = UnreadableSecrets::default();
        for command in [node(1)?, node(2)?].into_iter().chain(repository(&old)?) {
            done(&mut state, command);
        }
        let settings = notify::Settings { vault: old, ..Default::default() };
        let secret = notify::new_secret();
        let target =
            settings.webhook_target("chat", "https://h/chat", &secret, domain::WebhookFormat::Standard)?;
        let (repos, branches) = Default::default();
        let rule = NotificationRule {
            on_approval: false.into(),
            repos,
            branches,
            pull_requests: false,
            on_failure: true,
            on_recovery: true,
            target,
        };
        done(&mut state, PutRule { name: "chat".into(), rule });
        done(&mut state, AnnounceKeys { node: NodeId(1), keys: both.key_ids() });
        assert_eq!(reseal_commands(&both, &state, &mut unreadable), [], "the other node may not have it");
        done(&mut state, AnnounceKeys { node: NodeId(2), keys: both.key_ids() });
        let commands = reseal_commands(&both, &state, &mut unreadable);
        assert_eq!((commands.len(), unreadable.secrets.len()), (6, 1));
        commands.into_iter().for_each(|command| done(&mut state, command));
        assert_eq!(reseal_commands(&both, &state, &mut unreadable), []);
        let opened: Vec<_> =
            stored_secrets(&state).map(|one| new.open(one.name, one.purpose, &one.sealed.0).ok()).collect();
        let wanted = [
            Some("hook"),
            Some("clone"),
            Some("status"),
            Some("a"),
            None,
            Some("https://h/chat"),
            Some(&*secret),
        ];
        assert_eq!(opened, wanted.map(|text| text.map(str::to_owned)));
        Ok(())
    }
}
