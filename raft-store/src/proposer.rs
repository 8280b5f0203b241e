//! Writes commands to the log in batches. The leader appends them itself; other nodes forward them to the
//! leader.
//!
//! A command that may have reached the log is reported as `Unknown` and is not sent again, unless the
//! state recognises a second copy ([`Command::target_if_repeatable`]). A command that certainly did not reach
//! the log is retried until its deadline.
//!
//! Callers put commands into a queue, [`Proposals`]. The [`Proposer`] task takes batches from it, and starts
//! a [`BatchSender`] for each. On the leader, every batch ends in [`write()`], whether it is local or was
//! forwarded.
//!
//! The *agreed release* is the release of Troupe that all members support, as the replicated state records
//! it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use domain::{KeyTarget, Reply, limits};
use futures::StreamExt;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::raft::WriteOption;
use state_machine::{Command, Entry};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::authorization::{
    Bearer, CheckedCommand, CommandGroup, CommandOrigin, PendingCommand, Sender, group,
};
use crate::connection::{CallError, Connection, Connector};
use crate::disk_space::Space;
use crate::metrics::{PROPOSE_SECONDS, WRITE_SECONDS};
use crate::outcome::{Committed, ProposeError};
use crate::planted::{self, Bug};
use crate::state_machine::{RaftHandle, View};
use crate::status::{Leadership, until_replaced};
use crate::types::{NodeAddress, Proposal};
use crate::wire::{ProposalResult, Request, Response};
use clock::{Clock as _, ClusterClock, MAX_READING_TIME};

/// The maximum number of commands in a batch.
pub const MAX_BATCH: usize = 1024;
/// The approximate size limit of a batch. It is far below the frame limit, so the estimate need not be exact.
const BATCH_BYTES: u64 = 2 * 1024 * 1024;
/// Limits the batches in flight. Further commands wait and form larger batches.
const MAX_IN_FLIGHT: usize = 8;
/// While a batch is in flight, the next small batch waits at least this long. With a nearby leader, this
/// merges many small batches into a few cheaper large ones. With a distant leader, batches still overlap.
const MIN_BATCH_INTERVAL: Duration = Duration::from_millis(5);
/// A batch with this many commands is sent without waiting for more.
const LARGE_BATCH: usize = 256;
/// How many times the proposer yields to other tasks to collect more commands before it sends a batch.
const GATHER_ROUNDS: usize = 8;

/// The capacity of the proposal queue. Callers wait while it is full.
pub const MAX_PENDING: usize = 8192;
/// Retries stop this long before the caller's timeout. That leaves time to tell the caller `Unavailable`,
/// which means that nothing was changed. A caller that times out by itself must assume `Unknown`.
const REPLY_MARGIN: Duration = Duration::from_millis(500);
/// The longest pause before a retry. It is short, because the same leader may become reachable again.
const MAX_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A command in flight and the channel for its answer.
pub(crate) struct PendingProposal {
    request: PendingCommand,
    /// The command's encoded size in bytes, cached for splitting batches.
    size: u64,
    /// When retries stop. This is [`REPLY_MARGIN`] before the caller's own timeout.
    deadline: Instant,
    /// None once the caller has its answer.
    answer: Option<oneshot::Sender<Result<Committed, ProposeError>>>,
}

impl PendingProposal {
    /// Answers the caller, unless it has an answer already.
    fn finish(&mut self, result: Result<Committed, ProposeError>) {
        if let Some(answer) = self.answer.take() {
            // Ignore a send error: it only means that the caller stopped waiting.
            drop(answer.send(result));
        }
    }
}

/// Hands commands to a [`Proposer`]. Clones share the queue.
#[derive(Debug, Clone)]
pub(crate) struct Proposals {
    pending: mpsc::Sender<PendingProposal>,
    timeout: Duration,
}

impl Proposals {
    /// Creates the proposal queue. Every proposal gets a result within `timeout`.
    pub(crate) fn channel(timeout: Duration) -> (Self, mpsc::Receiver<PendingProposal>) {
        let (pending, receiver) = mpsc::channel(MAX_PENDING);
        (Self { pending, timeout }, receiver)
    }

    /// Queues a command and waits for its result. `bearer` is the user's token, or None for the node's own
    /// commands.
    pub(crate) async fn propose(
        &self,
        bearer: Option<Bearer>,
        command: Command,
    ) -> Result<Committed, ProposeError> {
        let size = codec::size_of(&command);
        let limit = size_limit(&command);
        if size > limit as u64 {
            return Err(ProposeError::TooLarge { size: size as usize, limit });
        }

        let since = Instant::now();
        let deadline = since + self.timeout;
        let target = command.target_if_repeatable();
        let request = PendingCommand { command: Arc::new(command), bearer };

        let mut result = self.send_once(request.clone(), size, deadline).await;
        if let (Err(ProposeError::Unknown), Some(target)) = (&result, target) {
            // Boxed, because this case is rare and would make every caller's future larger.
            result = result_of_repeat(target, Box::pin(self.repeat(request, size, deadline)).await);
        }

        metrics::histogram!(PROPOSE_SECONDS).record(since.elapsed());
        result
    }

    /// Sends a command again until its result is known, or the time is up.
    async fn repeat(
        &self,
        request: PendingCommand,
        size: u64,
        deadline: Instant,
    ) -> Result<Committed, ProposeError> {
        while Instant::now() + REPLY_MARGIN < deadline {
            match self.send_once(request.clone(), size, deadline).await {
                Err(ProposeError::Unknown) => tokio::time::sleep(MAX_RETRY_DELAY).await,
                known => return known,
            }
        }
        Err(ProposeError::Unknown)
    }

    /// Queues a command, which then reaches the log at most once.
    async fn send_once(
        &self,
        request: PendingCommand,
        size: u64,
        caller_deadline: Instant,
    ) -> Result<Committed, ProposeError> {
        let (answer, committed) = oneshot::channel();
        let deadline = caller_deadline - REPLY_MARGIN;
        let pending = PendingProposal { request, size, deadline, answer: Some(answer) };

        // If the queue stays full until the deadline, the command has certainly not reached the log.
        tokio::time::timeout_at(caller_deadline, self.pending.send(pending))
            .await
            .map_err(|_| ProposeError::Unavailable)?
            .map_err(|_| ProposeError::Stopped)?;

        match tokio::time::timeout_at(caller_deadline, committed).await {
            Ok(Ok(result)) => result,
            // The command may be in flight, so its outcome is unknown.
            Ok(Err(_)) | Err(_) => Err(ProposeError::Unknown),
        }
    }
}

/// Returns the caller's result for a command that was repeated. `target` is what the command creates.
///
/// # Errors
/// Every failure and refusal becomes [`ProposeError::Unknown`], because the first copy may still count.
pub fn result_of_repeat(
    target: KeyTarget,
    repeated: Result<Committed, ProposeError>,
) -> Result<Committed, ProposeError> {
    let mut committed = repeated.map_err(|_| ProposeError::Unknown)?;

    // The caller has asked only once, so what its own first copy has created is no duplicate.
    match &mut committed.reply {
        Reply::Run { id, duplicate, .. } => *duplicate &= target != KeyTarget::Run(*id),
        Reply::Delivery { id, duplicate } => *duplicate &= target != KeyTarget::Delivery(*id),
        Reply::Refused(_) => return Err(ProposeError::Unknown),
        _ => {}
    }
    Ok(committed)
}

/// Returns the largest encoded size that this kind of command may have, in bytes.
fn size_limit(command: &Command) -> usize {
    match command {
        Command::ExpandDelivery(_) | Command::DecideJob(_) | Command::AcceptTrial(_) => {
            2 * limits::MAX_SPEC_BYTES
        }
        Command::ArchiveRuns(_) | Command::RestoreRuns(_) => limits::MAX_HISTORY_COMMAND_BYTES,
        _ => limits::MAX_COMMAND_BYTES,
    }
}

/// Appends the commands that pass the authorisation, release and disk space checks, if this node leads.
/// Returns one result per command, in order.
pub(crate) async fn write(
    raft: &RaftHandle,
    view: &View,
    clock: &ClusterClock,
    space: Space,
    origin: CommandOrigin,
    groups: Vec<CommandGroup>,
    deadline: Instant,
) -> Vec<ProposalResult> {
    let mut admitted = Vec::new();
    // One element for each command: its rejection, or None if it is admitted.
    let mut rejections = Vec::new();
    let is_up_to_date = is_up_to_date_leader(raft);

    {
        let state = &view.current().state;
        for checked in origin.authorize(state, groups) {
            match check_admission(state, space, checked) {
                Ok(allowed) => {
                    admitted.push(allowed);
                    rejections.push(None);
                }
                // This node's state may be stale, so the refusal may be wrong. `NotLeader` makes the sender
                // retry.
                Err(ProposalResult::Denied(_) | ProposalResult::NotYet { .. }) if !is_up_to_date => {
                    rejections.push(Some(ProposalResult::NotLeader));
                }
                Err(answer) => rejections.push(Some(answer)),
            }
        }
    }

    // Put the results of the admitted commands into the gaps between the rejections.
    let mut appended = append(raft, clock, admitted, deadline).await.into_iter();
    rejections
        .into_iter()
        .map(|rejection| rejection.or_else(|| appended.next()).unwrap_or(ProposalResult::Unknown))
        .collect()
}

/// Whether this node leads and has applied everything that earlier leaders committed. Only then may it refuse
/// a command because of its state.
pub(crate) fn is_up_to_date_leader(raft: &RaftHandle) -> bool {
    let metrics = raft.metrics();
    let now = metrics.borrow_watched();
    let applied_term = now.last_applied.as_ref().map(|last| last.leader_id.term);
    now.state == ServerState::Leader && applied_term == Some(now.current_term)
}

/// A command that passed all checks, and who sent it.
type AuthorizedCommand = (Arc<Command>, Option<Sender>);

/// Rejects a command if the sender is not authorised, the disk is too full, or the cluster's agreed release
/// does not support the command. The proposing node's own checks are not enough, because its state may be
/// stale.
fn check_admission(
    state: &ClusterState,
    space: Space,
    (command, checked): CheckedCommand,
) -> Result<AuthorizedCommand, ProposalResult> {
    state_machine::check_release(state, &command)
        .map_err(|(needed, release)| ProposalResult::NotYet { needed, release })?;

    match checked {
        Err(denial) => Err(ProposalResult::Denied(denial.to_string())),
        Ok(_) if !space.allows(&command) => Err(ProposalResult::NoSpace),
        Ok(sender) => Ok((command, sender)),
    }
}

/// Timestamps the commands, appends them to the log, and waits until they are applied. Returns one result for
/// each.
async fn append(
    raft: &RaftHandle,
    clock: &ClusterClock,
    commands: Vec<AuthorizedCommand>,
    deadline: Instant,
) -> Vec<ProposalResult> {
    let count = commands.len();
    if count == 0 {
        return Vec::new();
    }

    // A node that has just started must not date entries by its own clock alone, so wait until it has
    // compared its clock with the other voters'. If that takes too long, `NotLeader` makes the sender retry.
    if clock.confirmed_time().is_none()
        && tokio::time::timeout(MAX_READING_TIME, clock.until_confirmed()).await.is_err()
    {
        return vec![ProposalResult::NotLeader; count];
    }

    let at = clock.now();
    let proposals = commands.into_iter().map(|(command, sender)| {
        let by = sender.map(|sender| sender.token);
        let from = sender.and_then(|sender| sender.address);
        Proposal::new(Entry { at, command, by: by.into(), from: from.into() })
    });

    let mut answers = Vec::with_capacity(count);
    let since = Instant::now();
    if let Ok(mut results) = raft.client_write_many(proposals, WriteOption::default()).await {
        if planted::is(Bug::AnswerBeforeQuorum)
            && raft.metrics().borrow_watched().state == ServerState::Leader
        {
            let last = raft.metrics().borrow_watched().last_log_index.unwrap_or(0);
            let done = |n| ProposalResult::Committed { index: last + n, reply: Reply::Done };
            return (1..=count as u64).map(done).collect();
        }

        // A leader without a quorum never answers, so commands still pending at the deadline get `Unknown`.
        while let Ok(Some(result)) = tokio::time::timeout_at(deadline, results.next()).await {
            answers.push(match result {
                Ok(Ok(written)) => {
                    ProposalResult::Committed { index: written.log_id.index, reply: written.response }
                }
                // This error means the entry was never appended. After any other error, the outcome is
                // unknown.
                Ok(Err(ClientWriteError::ForwardToLeader(_))) => ProposalResult::NotLeader,
                Ok(Err(_)) | Err(_) => ProposalResult::Unknown,
            });
        }

        metrics::histogram!(WRITE_SECONDS).record(since.elapsed());
    }

    answers.resize(count, ProposalResult::Unknown);
    answers
}

/// The task that batches queued commands and sends each caller exactly one result.
pub(crate) struct Proposer {
    /// None in a client outside the cluster, which forwards every command to the leader.
    pub raft: Option<RaftHandle>,
    pub clock: Arc<ClusterClock>,
    pub connector: Connector,
    pub leadership: watch::Receiver<Leadership>,
    /// Whether this node's disk has room for new commands. Checked only while this node leads.
    pub space: watch::Receiver<Space>,
    /// Timeout for the leader's answer to a batch.
    pub forward_timeout: Duration,
    /// How long a batch waits for a leader that has been replaced.
    pub hand_over_timeout: Duration,
}

impl Proposer {
    /// Runs until `shutdown`, or until every sender of proposals is dropped.
    pub(crate) async fn run(self, mut pending: mpsc::Receiver<PendingProposal>, shutdown: CancellationToken) {
        let mut in_flight = JoinSet::new();
        let mut last_sent = Instant::now();
        let mut idle_connections: Vec<LeaderConnection> = Vec::new();
        let mut batch = Vec::new();

        loop {
            let must_wait = !in_flight.is_empty() && batch.len() < LARGE_BATCH;
            let room_in_batch = MAX_BATCH - batch.len();
            let batch_is_due = async {
                if must_wait {
                    tokio::time::sleep_until(last_sent + MIN_BATCH_INTERVAL).await;
                }
            };

            // Only the branch `batch_is_due` goes on to send the batch. The others return or continue.
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                Some(done) = in_flight.join_next() => {
                    // Keep a working connection for later batches.
                    idle_connections.extend(done.ok().flatten());
                    continue;
                }
                () = batch_is_due, if !batch.is_empty() && in_flight.len() < MAX_IN_FLIGHT => {}
                taken = pending.recv_many(&mut batch, room_in_batch), if room_in_batch > 0 => {
                    if taken == 0 {
                        return;
                    }
                    continue;
                }
            }

            gather(&mut pending, &mut batch).await;
            last_sent = Instant::now();

            for part in split_by_size(std::mem::take(&mut batch)) {
                let sender = BatchSender {
                    clock: self.clock.clone(),
                    connector: self.connector.clone(),
                    leadership: self.leadership.clone(),
                    space: self.space.clone(),
                    connection: idle_connections.pop(),
                    forward_timeout: self.forward_timeout,
                    hand_over_timeout: self.hand_over_timeout,
                };
                in_flight.spawn(sender.deliver(self.raft.clone(), part));
            }
        }
    }
}

/// Yields briefly to collect commands from tasks that are ready to run. A finished batch wakes many callers
/// at once. Without the yield, the first caller would get a batch of its own and the rest would wait behind
/// it.
pub async fn gather<T>(pending: &mut mpsc::Receiver<T>, batch: &mut Vec<T>) {
    for _ in 0..GATHER_ROUNDS {
        tokio::task::yield_now().await;

        let before = batch.len();
        let ready = std::iter::from_fn(|| pending.try_recv().ok());
        batch.extend(ready.take(MAX_BATCH - before));
        if batch.len() == before || batch.len() >= LARGE_BATCH {
            return;
        }
    }
}

/// A connection to the node that led when the connection was last used.
struct LeaderConnection {
    leader: u64,
    connection: Connection,
}

/// Brings one batch to the leader.
struct BatchSender {
    clock: Arc<ClusterClock>,
    connector: Connector,
    space: watch::Receiver<Space>,
    leadership: watch::Receiver<Leadership>,
    connection: Option<LeaderConnection>,
    forward_timeout: Duration,
    hand_over_timeout: Duration,
}

impl BatchSender {
    /// Submits a batch and retries until every command has a result. Returns the connection to the leader for
    /// reuse, if it still works.
    async fn deliver(
        mut self,
        raft: Option<RaftHandle>,
        mut batch: Vec<PendingProposal>,
    ) -> Option<LeaderConnection> {
        loop {
            // Fail the commands that are past their deadline. None of them has reached the log.
            batch = fail_expired(batch);
            if batch.is_empty() {
                return self.connection;
            }

            let leadership = self.leadership.borrow_and_update().clone();
            let groups = group(batch.iter().map(|pending| pending.request.clone()).collect());
            let own_raft = raft.as_ref().filter(|_| leadership.is_me);
            let answers = if let Some(raft) = own_raft {
                let space = *self.space.borrow();
                let view = &self.connector.view;
                write(raft, view, &self.clock, space, CommandOrigin::Here, groups, last_deadline(&batch))
                    .await
            } else if let Some(leader) = leadership.leader {
                self.forward(leadership.term, leader, groups, &mut batch).await
            } else {
                vec![ProposalResult::NotLeader; batch.len()]
            };

            batch = send_answers(batch, answers);
            if let Some(deadline) = batch.iter().map(|pending| pending.deadline).min() {
                wait_for_leader(&mut self.leadership, deadline).await;
            }
        }
    }

    /// Sends the batch, as `groups`, to another node that leads in `term`. Returns one result for each
    /// command.
    async fn forward(
        &mut self,
        term: u64,
        (leader, address): (u64, NodeAddress),
        groups: Vec<CommandGroup>,
        batch: &mut [PendingProposal],
    ) -> Vec<ProposalResult> {
        let count = batch.len();
        let mut connection = match self.connection.take() {
            Some(kept) if kept.leader == leader => kept.connection,
            _ => Connection::new(self.connector.clone(), leader, address),
        };

        // Connect in a step of its own: until the request is sent, any command may go to a new leader.
        let connected = tokio::select! {
            biased;
            () = until_replaced(self.leadership.clone(), term) => return vec![ProposalResult::NotLeader; count],
            connected = connection.connect() => connected,
        };

        let request = Request::ProposeFor(groups);
        let called = match connected {
            Ok(()) => tokio::select! {
                biased;
                called = connection.call(&request, self.forward_timeout) => called,
                () = self.until_abandoned(term, batch) => {
                    Err(CallError::NoAnswer(io::Error::other("another leader was elected")))
                }
            },
            Err(error) => Err(CallError::NotSent(error)),
        };

        match called {
            Ok(Response::ProposalResult(answers)) if answers.len() == count => {
                self.connection = Some(LeaderConnection { leader, connection });
                answers
            }
            Ok(other) => {
                tracing::warn!(?other, "unexpected response of the leader to a proposal");
                vec![ProposalResult::Unknown; count]
            }
            Err(CallError::NotSent(error)) => {
                tracing::debug!(%error, "cannot reach the leader");
                vec![ProposalResult::NotLeader; count]
            }
            Err(CallError::NoAnswer(_)) if planted::is(Bug::RetryUnknown) => {
                vec![ProposalResult::NotLeader; count]
            }
            Err(CallError::NoAnswer(error)) => {
                tracing::warn!(%error, count, "no answer from the leader; outcome unknown");
                vec![ProposalResult::Unknown; count]
            }
        }
    }

    /// Resolves when a batch that is sent now should stop waiting for the leader of `term`. As soon as a new
    /// leader is known, it releases the commands that can be repeated.
    async fn until_abandoned(&self, term: u64, batch: &mut [PendingProposal]) {
        let sent_at = Instant::now();
        until_replaced(self.leadership.clone(), term).await;

        for pending in &mut *batch {
            if pending.request.command.target_if_repeatable().is_some() {
                pending.finish(Err(ProposeError::Unknown));
            }
        }

        // A leader that has handed over answers a moment after its successor is known. So the other commands
        // get one election timeout in all. If the leader fell silent, the election has used that time up.
        if batch.iter().any(|pending| pending.answer.is_some()) {
            tokio::time::sleep_until(sent_at + self.hand_over_timeout).await;
        }
    }
}

/// Pauses before a retry until the leader changes, but for at most [`MAX_RETRY_DELAY`] and never past
/// `deadline`.
pub(crate) async fn wait_for_leader(leadership: &mut watch::Receiver<Leadership>, deadline: Instant) {
    let until = deadline.min(Instant::now() + MAX_RETRY_DELAY);
    // The channel closes when the store shuts down. Sleep anyway, so that the caller does not spin.
    if let Ok(Err(_)) = tokio::time::timeout_at(until, leadership.changed()).await {
        tokio::time::sleep_until(until).await;
    }
}

/// Splits a batch into parts of about [`BATCH_BYTES`].
fn split_by_size(batch: Vec<PendingProposal>) -> Vec<Vec<PendingProposal>> {
    let mut parts = Vec::new();
    let mut part = Vec::new();
    let mut part_bytes = 0;

    for pending in batch {
        if part_bytes + pending.size > BATCH_BYTES && !part.is_empty() {
            parts.push(std::mem::take(&mut part));
            part_bytes = 0;
        }
        part_bytes += pending.size;
        part.push(pending);
    }

    parts.push(part);
    parts
}

fn last_deadline(batch: &[PendingProposal]) -> Instant {
    batch.iter().map(|pending| pending.deadline).max().unwrap_or_else(Instant::now)
}

/// Sends each final result to its caller. Returns the commands that got `NotLeader` and must be retried.
fn send_answers(batch: Vec<PendingProposal>, answers: Vec<ProposalResult>) -> Vec<PendingProposal> {
    let mut retries = Vec::new();
    for (mut pending, answer) in batch.into_iter().zip(answers) {
        let result = match answer {
            ProposalResult::Committed { index, reply } => Ok(Committed { index, reply }),
            ProposalResult::Unknown => Err(ProposeError::Unknown),
            ProposalResult::NoSpace => Err(ProposeError::NoSpace),
            ProposalResult::NotYet { needed, release } => Err(ProposeError::NotYet { needed, release }),
            ProposalResult::Denied(why) => Err(ProposeError::Denied { why }),
            ProposalResult::NotLeader => {
                retries.extend(pending.answer.is_some().then_some(pending));
                continue;
            }
        };
        pending.finish(result);
    }
    retries
}

/// Answers the commands that are past their deadline with `Unavailable`, and returns the others.
fn fail_expired(batch: Vec<PendingProposal>) -> Vec<PendingProposal> {
    let now = Instant::now();
    let (expired, rest): (Vec<_>, Vec<_>) = batch.into_iter().partition(|pending| pending.deadline <= now);
    for mut pending in expired {
        pending.finish(Err(ProposeError::Unavailable));
    }
    rest
}
