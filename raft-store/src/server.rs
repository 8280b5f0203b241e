//! Serves links of the protocol `troupe-raft` that other nodes open to this node.
//!
//! A link begins with a greeting, which `admission` accepts or refuses. Requests then follow one at a time,
//! and `Server::answer` dispatches them.
//!
//! A *guest* is a caller that has a certificate of the cluster's CA, but does not call as a member. Its
//! greeting names no target, and it may send only a few kinds of request.
//!
//! A node is in *quarantine* while its log may lack entries or a vote that it has acknowledged. It then
//! refuses some of Raft's requests.

mod admission;
mod receive;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use domain::NodeId;
use openraft::Snapshot;
use openraft::alias::{SnapshotMetaOf, VoteOf};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{VoteRequest, VoteResponse};
use tokio::io::AsyncWriteExt;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::authorization::CommandOrigin;
use crate::disk::blocking;
use crate::disk_space::Space;
use crate::members::{Members, MembersReply, MembersRequest};
use crate::quarantine::{self, Quarantine};
use crate::read_index::read_index;
use crate::snapshot::SnapshotFile;
use crate::snapshot_dir::SnapshotDir;
use crate::state_machine::{RaftHandle, View};
use crate::transport::{Channel, Listener};
use crate::types::TypeConfig;
use crate::wire::{self, Clocks, Frame, Hello, Probe, RaftStatus, Request, Response, Welcome};
use admission::is_allowed_for_guests;
use clock::ClusterClock;
pub(crate) use receive::SnapshotReceiver;

/// The timeout for receiving a peer's greeting or the next bytes of a snapshot, and for sending a response.
pub const PEER_TIMEOUT: Duration = Duration::from_secs(10);

/// A link is closed after this long without a request. Callers stop reusing a link sooner
/// (`MAX_IDLE_REUSE` in connection.rs), so that no request races with the close.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Server {
    pub raft: RaftHandle,
    pub view: View,
    /// What this node says about itself when it is probed.
    pub me: Probe,
    /// The new nodes that this node can reach while forming a cluster. Reported in probe replies.
    pub visible_nodes: watch::Receiver<Vec<u64>>,
    /// The nodes with which this node may form a cluster. Their links are accepted before it has a log.
    pub founders: watch::Receiver<Vec<u64>>,
    pub snapshots: Arc<SnapshotDir>,
    pub receiver: SnapshotReceiver,
    /// Timestamps the commands that other nodes forward to this node.
    pub clock: Arc<ClusterClock>,
    /// Whether this node's disk has room for more entries.
    pub space: watch::Receiver<Space>,
    /// Timeout for forwarded commands.
    pub propose_timeout: Duration,
    pub members: Arc<Members>,
    /// The time of the last append or heartbeat from a leader.
    pub leader_contact: watch::Sender<Instant>,
    pub quarantine: Quarantine,
}

impl Server {
    /// Accepts links until `shutdown` is cancelled, and serves each in its own task.
    pub(crate) async fn run(
        self: Arc<Self>,
        mut incoming: Box<dyn Listener>,
        tasks: TaskTracker,
        shutdown: CancellationToken,
    ) {
        loop {
            let link = tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                link = incoming.accept() => link,
            };
            let Some(link) = link else { return };

            let server = Arc::clone(&self);
            let shutdown = shutdown.clone();
            tasks.spawn(async move {
                let peer = link.peer.clone();
                let remote = link.remote.clone();
                tokio::select! {
                    biased;
                    () = shutdown.cancelled() => {}
                    ended = server.serve(link) => if let Err(error) = ended {
                        tracing::debug!(%peer, %remote, %error, "raft link ended");
                    },
                }
            });
        }
    }

    /// Answers the greeting, and then the requests until the link ends.
    async fn serve(&self, mut link: Channel) -> io::Result<()> {
        let hello: Hello = tokio::time::timeout(PEER_TIMEOUT, wire::receive(&mut link.stream))
            .await
            .map_err(|_| peer_timeout("greeting"))??;

        let refused = self.refusal_reason(&hello, &link).await;
        let is_refused = refused.is_some();
        if let Some(why) = &refused {
            tracing::warn!(peer = %link.peer, remote = %link.remote, %why, "refused a raft link");
        }

        // A boot id tells a node's processes apart. A caller that has sent none is not a node, and needs none.
        let own_boot = self.members.connector.boot.filter(|_| hello.boot.is_some());
        let process = own_boot.map(|boot| (self.me.node, boot)).into();
        wire::send(&mut link.stream, &Welcome { refused, process }).await?;
        if is_refused {
            return link.stream.shutdown().await;
        }

        self.serve_requests(&hello, link).await
    }

    async fn serve_requests(&self, hello: &Hello, mut link: Channel) -> io::Result<()> {
        let mut frame = Frame::default();
        let mut as_leader_link = None;
        loop {
            // Close the link if the peer is idle or stalls in the middle of a frame, so that it does not
            // count against the link limit forever.
            let next = frame.receive(&mut wire::with_stall_limit(&mut link.stream, IDLE_TIMEOUT)).await;
            let request = match next {
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::UnexpectedEof) =>
                {
                    return Ok(());
                }
                other => other?,
            };

            if matches!(request, Request::Append(_)) {
                as_leader_link.get_or_insert_with(|| self.members.leader_links.count_one());
            }

            let is_guest = hello.target.is_none();
            let response = if is_guest && !is_allowed_for_guests(&request) {
                Response::Failed("this link is for probes only".to_owned())
            } else if !is_guest && self.was_removed(hello.from) {
                Response::Failed(format!("node {:016x} was removed from this cluster", hello.from))
            } else {
                self.answer(request, hello, &mut link).await?
            };

            frame.put(&response)?;
            let sent = frame.send(&mut link.stream);
            tokio::time::timeout(PEER_TIMEOUT, sent)
                .await
                .map_err(|_| peer_timeout("receiving a response"))??;
        }
    }

    /// Answers one request. An error ends the link; a request that merely fails gets [`Response::Failed`].
    async fn answer(&self, request: Request, hello: &Hello, link: &mut Channel) -> io::Result<Response> {
        let from = hello.from;
        Ok(match request {
            Request::Append(_) | Request::Snapshot { .. } | Request::TransferLeader(_)
                if !self.quarantine.may_accept_leader() =>
            {
                Response::Failed("this node is in quarantine".to_owned())
            }
            // Refuse the entries. The leader treats this node as unreachable and sends them again later.
            Request::Append(rpc) if *self.space.borrow() == Space::Full && !rpc.entries.is_empty() => {
                Response::Failed("the disk of this node is full".to_owned())
            }
            Request::Append(rpc) => {
                self.leader_contact.send_replace(Instant::now());
                self.quarantine.note_committed(rpc.leader_commit);
                let appended = self.raft.append_entries(rpc).await;
                appended.map_or_else(failed, |result| Response::Append(result.into()))
            }
            Request::Vote(rpc) | Request::PreVote(rpc)
                if quarantine::is_status_query(&rpc) || !self.quarantine.may_elect(rpc.last_log_id) =>
            {
                self.withhold_vote(&rpc).await
            }
            Request::Vote(rpc) => {
                self.raft.vote(self.name_previous_leader(rpc)).await.map_or_else(failed, Response::Vote)
            }
            Request::PreVote(rpc) => self.raft.pre_vote(rpc).await.map_or_else(failed, Response::Vote),
            Request::TransferLeader(rpc) => {
                self.raft.handle_transfer_leader(rpc).await.map_or_else(failed, Response::TransferLeader)
            }
            Request::Snapshot { vote, meta, bytes } => self.install_snapshot(vote, meta, bytes, link).await?,
            Request::Propose(_) => Response::Failed("this request is no longer served".to_owned()),
            Request::ProposeFor(groups) => {
                let is_guest = hello.target.is_none();
                let origin =
                    if is_guest { CommandOrigin::Guest } else { CommandOrigin::Member(NodeId(from)) };
                Response::ProposalResult(self.propose(origin, groups, link).await)
            }
            Request::Standing => Response::Standing(self.raft_status()),
            Request::Clocks => Response::Clocks(Clocks {
                machine: self.clock.machine_time(),
                cluster: self.clock.confirmed_time(),
            }),
            Request::Echo(text) => {
                self.members.links.record_call(from);
                Response::Echo(text)
            }
            Request::ReadIndex => Response::ReadIndex(read_index(&self.raft, self.members.timings).await),
            Request::Members(MembersRequest::Standing { cluster_addr }) => {
                let status = self.members.membership_status(hello, &cluster_addr).await;
                Response::Members(MembersReply::Standing(status))
            }
            Request::Members(MembersRequest::ConfirmCopy) => {
                self.members.note_refused_copy(NodeId(from), &link.remote);
                Response::Members(MembersReply::Done)
            }
            Request::Members(request) => Response::Members(self.members.answer(request, from, None).await),
            Request::MembersFor(bearer, request) => {
                Response::Members(self.members.answer(request, from, Some(&bearer)).await)
            }
            Request::Probe => {
                let initialized = self.raft.is_initialized().await.map_err(io::Error::other)?;
                let visible_nodes = self.visible_nodes.borrow().clone();
                Response::Probe(Probe { initialized, visible_nodes, ..self.me.clone() })
            }
        })
    }

    /// Receives an announced snapshot of `bytes` bytes, verifies it, and hands it to Raft.
    async fn install_snapshot(
        &self,
        vote: VoteOf<TypeConfig>,
        meta: SnapshotMetaOf<TypeConfig>,
        bytes: u64,
        link: &mut Channel,
    ) -> io::Result<Response> {
        let received = self.receiver.receive(&meta, bytes, link).await?;

        // Check the snapshot before Raft sees it: an error during the installation would stop this node for
        // good.
        let disk = &**self.snapshots.disk();
        let mut file = SnapshotFile::open(disk, &received.path)?;
        // The outer `Ok` keeps a failed check from ending the link. The file is passed back because it now
        // caches its decoded content.
        let check = move || Ok(file.content().map(|content| (file, content)));
        let checked_file = match blocking(disk, check).await? {
            Ok((file, content)) if content.meta == meta => file,
            Ok((_, content)) => {
                let found = &content.meta;
                return Ok(failed(format!("the snapshot is of {found:?}, not {meta:?}")));
            }
            Err(error) => return Ok(failed(error)),
        };

        let snapshot = Snapshot { meta, snapshot: checked_file };
        let installed = self.raft.install_full_snapshot(vote, snapshot).await;
        Ok(installed.map_or_else(failed, Response::Snapshot))
    }

    /// Completes a vote request that is part of a hand-over. Openraft needs the old leader's vote in the
    /// request, but the wire format leaves it out. A follower of the old leader has the same vote, so this
    /// node fills in its own.
    ///
    /// The old leader's term is one less than the candidate's. If this node is not in the old leader's term,
    /// the request becomes an ordinary vote request. So a late hand-over cannot unseat a newer leader.
    fn name_previous_leader(&self, request: VoteRequest<TypeConfig>) -> VoteRequest<TypeConfig> {
        let own_vote = self.raft.metrics().borrow_watched().vote;
        let is_hand_over = request.leadership_transfer_from.is_some();
        let is_previous_term = request.vote.leader_id.term.checked_sub(1) == Some(own_vote.leader_id.term);

        let leadership_transfer_from = (is_hand_over && is_previous_term).then_some(own_vote);
        VoteRequest { leadership_transfer_from, ..request }
    }

    /// Replies with this node's current vote and last log id, without granting the vote.
    async fn withhold_vote(&self, request: &VoteRequest<TypeConfig>) -> Response {
        // Check the quarantine before reading the log id. In the opposite order, the quarantine could end in
        // between, and an incomplete log would be reported as complete.
        let is_in_quarantine = self.quarantine.is_on();
        // A status query comes from another node in quarantine. Any other request comes from a real
        // candidate, which expects an ordinary vote response.
        let reports_quarantine = is_in_quarantine && quarantine::is_status_query(request);

        // This pre-vote changes nothing. It only makes Raft tell its vote and last log id.
        match self.raft.pre_vote(quarantine::status_query()).await {
            Ok(own) if reports_quarantine => Response::InQuarantine(own),
            Ok(own) => Response::Vote(VoteResponse { vote_granted: false, ..own }),
            Err(error) => failed(error),
        }
    }

    fn raft_status(&self) -> RaftStatus {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let leader = metrics.current_leader;
        RaftStatus {
            term: metrics.current_term,
            leader: leader.and_then(|id| Some((id, membership.get_node(&id)?.clone()))),
            applied: metrics.last_applied.map_or(0, |id| id.index),
        }
    }
}

fn failed(error: impl ToString) -> Response {
    Response::Failed(error.to_string())
}

fn peer_timeout(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("timed out waiting for the other side: {what}"))
}
