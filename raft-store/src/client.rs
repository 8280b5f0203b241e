//! A client that proposes from outside a cluster, over the same links and in the same batches as its nodes.
//!
//! It needs a certificate of the cluster's CA and a token, and may do what the token allows.

use std::sync::Arc;
use std::time::Duration;

use domain::LogIndex;
use state_machine::Command;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::authorization::Bearer;
use crate::clock::{ClusterClock, SystemClock};
use crate::connection::{Connection, Connector};
use crate::disk::LocalDisk;
use crate::disk_space::Space;
use crate::members::{AddressBook, JoinedCluster};
use crate::outcome::{Committed, ProposeError};
use crate::proposer::{Proposals, Proposer};
use crate::state_machine::View;
use crate::status::Leadership;
use crate::transport::Transport;
use crate::wire::{RaftStatus, Request, Response};

/// How often the client asks each node who the leader is.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The timeout for connecting to a node and for asking who the leader is.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct ClientOptions {
    /// Opens connections to the nodes, with a certificate from the cluster's CA.
    pub transport: Arc<dyn Transport>,
    /// Cluster ports of the nodes to ask for the leader, as `host:port`.
    pub nodes: Vec<String>,
    /// The secret of the token that authorises the commands.
    pub bearer: Bearer,
    /// How long a proposal may wait for a leader and its reply.
    pub propose: Duration,
}

/// One node's Raft status, as that node last reported it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeRaftStatus {
    /// The node's cluster port, as given in the options.
    pub addr: String,
    /// The current term and the leader's name. None if the node did not answer or knows no leader.
    pub leader: Option<(u64, String)>,
    pub applied: LogIndex,
}

/// Proposes commands to a cluster and follows its leader. Clones share links and batches.
#[derive(Debug, Clone)]
pub struct Client {
    bearer: Bearer,
    proposals: Proposals,
    leadership: watch::Receiver<Leadership>,
    standings: watch::Receiver<Vec<NodeRaftStatus>>,
    shutdown: CancellationToken,
    tasks: TaskTracker,
}

impl Client {
    /// Starts looking for the leader. [`Client::propose`] waits until it is found.
    #[must_use]
    pub fn open(options: ClientOptions) -> Self {
        // Use a random id, because nodes refuse a caller that uses a member's id with another certificate.
        let from = rand::random();
        let caller = Connector {
            transport: options.transport,
            disk: Arc::new(LocalDisk),
            from,
            boot: None,
            view: View::empty(),
            addresses: AddressBook::default(),
            joined: JoinedCluster::default(),
            connect_timeout: REQUEST_TIMEOUT,
            guest: true,
        };
        let tasks = TaskTracker::new();
        let shutdown = CancellationToken::new();
        let (leaders, leadership) = watch::channel(Leadership::default());
        let silent = |addr: &String| NodeRaftStatus { addr: addr.clone(), leader: None, applied: 0 };
        let (all, standings) = watch::channel(options.nodes.iter().map(silent).collect());
        let leaders = Arc::new(leaders);
        let all = Arc::new(all);
        for (number, addr) in options.nodes.into_iter().enumerate() {
            let ask = poll_leader(caller.clone(), addr, number, Arc::clone(&leaders), Arc::clone(&all));
            let shutdown = shutdown.clone();
            tasks.spawn(async move {
                tokio::select! {
                    () = shutdown.cancelled() => {}
                    () = ask => {}
                }
            });
        }
        let (proposals, pending) = Proposals::channel(options.propose);
        let proposer = Proposer {
            raft: None,
            // Unused: the leader timestamps the commands.
            clock: Arc::new(ClusterClock::new(Arc::new(SystemClock))),
            caller,
            leadership: leadership.clone(),
            // Free space on this machine does not matter: the leader checks its own disk.
            space: watch::channel(Space::default()).1,
            forward_timeout: options.propose,
        };
        tasks.spawn(proposer.run(pending, shutdown.clone()));
        Self { bearer: options.bearer, proposals, leadership, standings, shutdown, tasks }
    }

    /// Proposes a command with the client's token, as [`crate::AuthorizedStore::propose`] does.
    ///
    /// # Errors
    /// After [`ProposeError::Unknown`], the command may have been committed. After any other error, it was
    /// not.
    pub async fn propose(&self, command: Command) -> Result<Committed, ProposeError> {
        self.proposals.propose(Some(self.bearer.clone()), command, domain::Release::FIRST).await
    }

    /// Watches the leader that the nodes report. If they disagree, the report with the highest term wins.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    #[must_use]
    pub fn node_statuses(&self) -> watch::Receiver<Vec<NodeRaftStatus>> {
        self.standings.clone()
    }

    /// Stops all tasks and closes the links. Later proposals through any clone are refused.
    pub async fn shutdown(&self) {
        self.shutdown.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

/// Polls one node for its Raft status, and publishes the status and the leader. Never returns.
async fn poll_leader(
    caller: Connector,
    addr: String,
    number: usize,
    leaders: Arc<watch::Sender<Leadership>>,
    standings: Arc<watch::Sender<Vec<NodeRaftStatus>>>,
) {
    let mut connection = Connection::to_any(caller, addr);
    loop {
        let next = Instant::now() + LEADER_POLL_INTERVAL;
        let answer = match connection.call(&Request::Standing, REQUEST_TIMEOUT).await {
            Ok(Response::Standing(standing)) => Some(standing),
            Ok(other) => {
                tracing::debug!(?other, "unexpected response to a request for the leader");
                None
            }
            Err(error) => {
                tracing::debug!(?error, "failed to ask a node for the leader");
                None
            }
        };
        publish(&leaders, answer.as_ref());
        standings.send_if_modified(|all| update_status(&mut all[number], answer.as_ref()));
        tokio::time::sleep_until(next).await;
    }
}

fn publish(leaders: &watch::Sender<Leadership>, answer: Option<&RaftStatus>) {
    let Some((standing, leader)) = answer.and_then(|standing| Some((standing, standing.leader.clone()?)))
    else {
        return;
    };
    leaders.send_if_modified(|known| {
        let newer = standing.term > known.term || known.leader.is_none();
        if newer {
            *known = Leadership { term: standing.term, leader: Some(leader), is_me: false };
        }
        newer
    });
}

fn update_status(standing: &mut NodeRaftStatus, answer: Option<&RaftStatus>) -> bool {
    let leader =
        answer.and_then(|now| now.leader.as_ref().map(|(_, leader)| (now.term, leader.name.clone())));
    let applied = answer.map_or(standing.applied, |now| now.applied);
    let changed = (&standing.leader, standing.applied) != (&leader, applied);
    (standing.leader, standing.applied) = (leader, applied);
    changed
}
