//! The replicated state and its log. The players and the product's `Connector` both write to it.

use std::sync::Arc;

use cluster_state::ClusterState;
use cluster_state::invariants::{Violation, check_state, check_step};
use domain::{DeliveryId, LogIndex, RECOVERED_PUSH, Reply, Timestamp, TokenId};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use raft_store::replica::{Leadership, ProposeError, Replica};
use state_machine::{AcceptDelivery, Apply, Command, Effect, Entry};
use tokio::sync::{broadcast, watch};

#[derive(Default)]
pub struct Cluster(pub Mutex<Log>);

#[derive(Default)]
pub struct Log {
    pub state: Arc<ClusterState>,
    pub index: LogIndex,
    pub clock: Timestamp,
    /// What the world has not seen yet.
    pub news: Vec<Applied>,
    ids: u128,
}

pub struct Applied {
    pub name: &'static str,
    pub reply: Reply,
    pub invariants: Result<(), Violation>,
}

pub fn is_accepted(reply: &Reply) -> bool {
    !matches!(reply, Reply::Refused(_) | Reply::Placed { placed: 0, .. })
}

pub fn digest_of(id: u128) -> [u8; 32] {
    let mut digest = [0; 32];
    digest[..16].copy_from_slice(&id.to_be_bytes());
    digest
}

impl Log {
    /// Returns a number that no id has yet. The ids of deliveries for `workflow_run` differ from their runs' in the low bits.
    pub fn new_id(&mut self) -> u128 {
        self.ids += 1;
        self.ids << 80
    }

    pub fn apply(&mut self, by: Option<TokenId>, command: Command) -> Reply {
        assert_eq!(state_machine::check_release(&self.state, &command), Ok(()), "{command:?}");
        self.index += 1;
        self.clock = self.clock.plus_millis(100);
        let entry = Entry { by: by.into(), ..Entry::new(self.clock, command) };
        let before = Arc::clone(&self.state);
        let (reply, _) = Arc::make_mut(&mut self.state).apply(self.index, &entry);
        let mut invariants = check_step(&before, &self.state);
        // The whole state takes long to check, and a broken one stays broken.
        if self.index.is_multiple_of(50) {
            invariants = invariants.and_then(|()| check_state(&self.state));
        }
        self.news.push(Applied { name: entry.command.name(), reply: reply.clone(), invariants });
        reply
    }

    /// Replaces what the connector has taken from the clock and from chance, so that a seed repeats its history.
    pub fn renumber(&mut self, command: &mut Command) {
        let deliveries = match command {
            Command::AcceptDelivery(one) => std::slice::from_mut(one),
            Command::MoveRefs(moves) => &mut moves.deliveries[..],
            _ => return,
        };
        for AcceptDelivery { id, key, digest, .. } in deliveries {
            *id = DeliveryId(self.new_id());
            if let Some((source, _)) = key.split_once(RECOVERED_PUSH) {
                *key = format!("{source}{RECOVERED_PUSH}{id}");
                *digest = digest_of(id.0);
            }
        }
    }
}

impl Replica for Cluster {
    fn propose(&self, mut command: Command) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        let mut log = self.0.lock();
        log.renumber(&mut command);
        std::future::ready(Ok(log.apply(None, command))).boxed()
    }

    fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.0.lock().state)
    }

    fn applied(&self) -> watch::Receiver<LogIndex> {
        watch::channel(self.0.lock().index).1
    }

    fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)> {
        broadcast::channel(1).1
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        self.current()
    }

    fn current(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        std::future::ready(Ok(())).boxed()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        watch::channel(Leadership { term: 1, leader: None, is_me: true }).1
    }
}
