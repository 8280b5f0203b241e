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
use clock::{ClusterClock, SystemClock};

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
    statuses: watch::Receiver<Vec<NodeRaftStatus>>,
    shutdown: CancellationToken,
    tasks: TaskTracker,
}

impl Client {
    /// Starts looking for the leader. [`Client::propose`] waits until it is found.
    #[must_use]
    pub fn open(options: ClientOptions) -> Self {
        // Use a random id, because nodes refuse a caller that uses a member's id with another certificate.
        let from = rand::random();
        let connector = Connector {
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

        let (leadership_sender, leadership) = watch::channel(Leadership::default());
        let unanswered = |addr: &String| NodeRaftStatus { addr: addr.clone(), leader: None, applied: 0 };
        let (status_sender, statuses) = watch::channel(options.nodes.iter().map(unanswered).collect());
        for (position, addr) in options.nodes.into_iter().enumerate() {
            let poll = poll_node(
                connector.clone(),
                addr,
                position,
                leadership_sender.clone(),
                status_sender.clone(),
            );
            let shutdown = shutdown.clone();
            tasks.spawn(async move {
                tokio::select! {
                    () = shutdown.cancelled() => {}
                    () = poll => {}
                }
            });
        }

        let (proposals, pending) = Proposals::channel(options.propose);
        let proposer = Proposer {
            raft: None,
            // Unused: the leader timestamps the commands.
            clock: Arc::new(ClusterClock::new(Arc::new(SystemClock))),
            connector,
            leadership: leadership.clone(),
            // Free space on this machine does not matter: the leader checks its own disk.
            space: watch::channel(Space::default()).1,
            forward_timeout: options.propose,
            hand_over_timeout: REQUEST_TIMEOUT,
        };
        tasks.spawn(proposer.run(pending, shutdown.clone()));

        Self { bearer: options.bearer, proposals, leadership, statuses, shutdown, tasks }
    }

    /// Proposes a command with the client's token, as [`crate::AuthorizedStore::propose`] does.
    ///
    /// # Errors
    /// After [`ProposeError::Unknown`], the command may have been committed. After any other error, it was
    /// not.
    pub async fn propose(&self, command: Command) -> Result<Committed, ProposeError> {
        self.proposals.propose(Some(self.bearer.clone()), command).await
    }

    /// Watches the leader that the nodes report. If they disagree, the report with the highest term wins.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Watches what each node last reported, in the order of [`ClientOptions::nodes`].
    #[must_use]
    pub fn node_statuses(&self) -> watch::Receiver<Vec<NodeRaftStatus>> {
        self.statuses.clone()
    }

    /// Stops all tasks and closes the links. Later proposals through any clone are refused.
    pub async fn shutdown(&self) {
        self.shutdown.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

/// Polls one node for its Raft status, and publishes the status and the leader. Never returns. `position` is
/// the node's place in `statuses`.
async fn poll_node(
    connector: Connector,
    addr: String,
    position: usize,
    leadership: watch::Sender<Leadership>,
    statuses: watch::Sender<Vec<NodeRaftStatus>>,
) {
    let mut connection = Connection::to_any(connector, addr);
    loop {
        let next_poll = Instant::now() + LEADER_POLL_INTERVAL;
        let answer = match connection.call(&Request::Standing, REQUEST_TIMEOUT).await {
            Ok(Response::Standing(status)) => Some(status),
            Ok(other) => {
                tracing::debug!(?other, "unexpected response to a request for the leader");
                None
            }
            Err(error) => {
                tracing::debug!(?error, "failed to ask a node for the leader");
                None
            }
        };

        if let Some(status) = &answer {
            publish_leader(&leadership, status);
        }
        statuses.send_if_modified(|all| update_status(&mut all[position], answer.as_ref()));

        tokio::time::sleep_until(next_poll).await;
    }
}

/// Publishes the leader that a node has reported, if it is the first one or belongs to a later term.
fn publish_leader(leadership: &watch::Sender<Leadership>, status: &RaftStatus) {
    let Some(leader) = status.leader.clone() else { return };

    leadership.send_if_modified(|known| {
        let is_newer = status.term > known.term || known.leader.is_none();
        if is_newer {
            *known = Leadership { term: status.term, leader: Some(leader), is_me: false };
        }
        is_newer
    });
}

/// Records a node's answer, and returns whether it differs from the last one. If the node did not answer, its
/// last applied index is kept.
fn update_status(known: &mut NodeRaftStatus, answer: Option<&RaftStatus>) -> bool {
    let leader = answer.and_then(|status| {
        let (_, address) = status.leader.as_ref()?;
        Some((status.term, address.name.clone()))
    });
    let applied = answer.map_or(known.applied, |status| status.applied);

    let changed = known.leader != leader || known.applied != applied;
    known.leader = leader;
    known.applied = applied;
    changed
}
