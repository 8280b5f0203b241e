//! The rotation of the keys that seal secrets.

use std::fs;
use std::sync::Arc;

use actors::internals::{ResealError, UnreadableSecrets, reseal, reseal_commands};
use actors::replica::{Leadership, ProposeError, Replica};
use cluster_state::ClusterState;
use domain::{
    BootId, Capacity, CloneCredential, ForgeAccess, Labels, LogIndex, NodeId, NotificationRule, Refusal,
    Reply, RepoId, Resources, Sealed, StatusApi, Timestamp,
};
use futures::future::BoxFuture;
use job_context::job_secrets::stored_secrets;
use secrets::{Purpose, Vault};
use state_machine::{AnnounceKeys, Apply, Command, Effect, Entry, NodeRegistration, PutRule};
use tokio::sync::{broadcast, watch};

use crate::support::OneCopy;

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

/// Refuses the first proposal.
struct RefusingOnce {
    copy: Arc<OneCopy>,
    refusal: parking_lot::Mutex<Option<Refusal>>,
}

impl Replica for RefusingOnce {
    fn propose(&self, command: Command) -> BoxFuture<'_, std::result::Result<Reply, ProposeError>> {
        match self.refusal.lock().take() {
            Some(refusal) => Box::pin(std::future::ready(Ok(Reply::Refused(refusal)))),
            None => self.copy.propose(command),
        }
    }

    fn state(&self) -> Arc<ClusterState> {
        self.copy.state()
    }

    fn applied(&self) -> watch::Receiver<LogIndex> {
        self.copy.applied()
    }

    fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)> {
        self.copy.effects()
    }

    fn confirm(&self) -> BoxFuture<'_, std::result::Result<(), ProposeError>> {
        self.copy.confirm()
    }

    fn current(&self) -> BoxFuture<'_, std::result::Result<(), ProposeError>> {
        self.copy.current()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.copy.leadership()
    }
}

#[tokio::test]
async fn refused_secret_does_not_count_as_resealed() -> Result {
    const READABLE_SECRETS: usize = 4;
    let both = vault(&["b", "a"])?;
    let gone = domain::not_found("repository", RepoId(1));
    let other = domain::invalid("secret", "it is odd");

    for (refusal, expected) in
        [(gone, Ok(READABLE_SECRETS)), (other.clone(), Err(ResealError::Refused(other)))]
    {
        let copy = OneCopy::led_by(NodeId(1));
        repository(&vault(&["a"])?)?.into_iter().for_each(|command| drop(copy.apply(command)));
        let replica = RefusingOnce { copy, refusal: Some(refusal).into() };

        assert_eq!(reseal(&replica, &both, &mut UnreadableSecrets::default()).await, expected);
    }
    Ok(())
}
