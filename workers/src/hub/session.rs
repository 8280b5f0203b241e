//! A worker's control link: keeps its view up to date, and answers its requests.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use actors::checkup::CaStatus;
use domain::BootId;
use futures::StreamExt as _;
use raft_store::ProposeError;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::codec::LengthDelimitedCodec;
use transport::Link;

use super::processes::Pings;
use super::{Hub, LinkedWorker};
use crate::protocol::{MAX_REQUEST_BYTES, PeerCa, Reader, ToPeer, ToWorker, Welcome, append};
use crate::requests::Request;
use crate::view::View;

/// Limits the memory of one worker's unanswered requests, of which each counts as at least `MIN_REQUEST_BYTES`.
const MAX_PENDING_BYTES: usize = 8 << 20;
const MIN_REQUEST_BYTES: usize = 32 << 10;
const MAX_SHELL_CALLS: usize = 64;

/// A large message counts as several.
fn units(bytes: usize) -> u32 {
    bytes.div_ceil(MIN_REQUEST_BYTES) as u32
}

impl Hub {
    pub(super) async fn run_session(
        self: &Arc<Self>,
        worker: &Arc<LinkedWorker>,
        Link { stream, version, .. }: Link,
        boot: Option<BootId>,
        mut pings: Pings,
    ) -> io::Result<()> {
        let (sender, mut shell_calls) = mpsc::channel(MAX_SHELL_CALLS);
        *worker.heard_at.lock() = Instant::now();
        *worker.shell_calls.lock() = Some(sender);
        worker.tasks.lock().clear();
        let mut link = LengthDelimitedCodec::builder().max_frame_length(MAX_REQUEST_BYTES).new_read(stream);
        let mut view = View::default();
        let mut message = Some(self.welcome(worker));
        let mut requests = JoinSet::new();
        let budget = Arc::new(Semaphore::new(MAX_PENDING_BYTES));
        let mut shell_answers = BTreeMap::new();
        let mut shell_number = 0;
        let mut leadership = self.parts.store.leadership();
        let mut unanswered_pings = Vec::new();
        let mut reloads = self.parts.identity.reloads();
        reloads.mark_changed();
        let reader = Reader::from_link_version(version);
        loop {
            let bytes = reader
                .with_known_fields(|| self.update(worker, reader, boot, &mut view, message.as_ref()))?;
            link.get_mut().write_all(&bytes).await?;
            link.get_mut().flush().await?;
            message = loop {
                let frame = tokio::select! {
                    biased;
                    Some(answer) = requests.join_next() => break Some(answer?),
                    () = worker.changed.notified() => break None,
                    Ok(()) = leadership.changed() => break None,
                    Ok(()) = reloads.changed() => break Some(self.ca_message()),
                    Some(ping) = pings.recv() => {
                        unanswered_pings.push(ping);
                        unanswered_pings.retain(|ping| !ping.is_closed());
                        break Some(ToWorker::Ping);
                    }
                    Some((id, input, answer)) = shell_calls.recv() => {
                        shell_number += 1;
                        shell_answers.insert(shell_number, answer);
                        shell_answers.retain(|_, answer| !answer.is_closed());
                        break Some(ToWorker::ShellInput(shell_number, id, input));
                    }
                    frame = link.next() => frame.ok_or(io::ErrorKind::UnexpectedEof)??,
                };
                *worker.heard_at.lock() = Instant::now();
                worker.paces.messages.wait(units(frame.len())).await;
                match codec::decode(&frame, MAX_REQUEST_BYTES)? {
                    ToPeer::ShellAnswer(number, result) => {
                        let _ = shell_answers.remove(&number).map(|answer| answer.send(result));
                    }
                    ToPeer::Pong => unanswered_pings.drain(..).for_each(|ping| _ = ping.send(())),
                    ToPeer::Ca(status) => *worker.ca.lock() = Some(status),
                    ToPeer::Tasks(reports) => *worker.tasks.lock() = super::task_reports::accept(reports),
                    ToPeer::Request(number, request) => {
                        // Uploads must not hold heartbeats up, of which only the newest waits.
                        let cost = if matches!(request, Request::Heartbeat(..)) {
                            0
                        } else {
                            frame.len().max(MIN_REQUEST_BYTES)
                        };
                        let Ok(permit) = Arc::clone(&budget).try_acquire_many_owned(cost as u32) else {
                            break Some(ToWorker::Answer(number, Err(ProposeError::Unavailable)));
                        };
                        let hub = Arc::clone(self);
                        let worker = Arc::clone(worker);
                        requests.spawn(async move {
                            let _permit = permit;
                            worker.paces.requests.wait(units(cost)).await;
                            ToWorker::Answer(number, hub.answer(&worker, reader, request).await)
                        });
                    }
                }
            };
        }
    }

    fn ca_message(&self) -> ToWorker {
        let identity = &self.parts.identity;
        ToWorker::Ca(PeerCa { pem: identity.ca_file().pem, status: CaStatus::from_identity(identity) })
    }

    fn welcome(&self, worker: &LinkedWorker) -> ToWorker {
        let state = self.parts.store.state();
        let pool = state.node_properties(worker.id).pool.clone();
        let offer = state.pool_settings_of(worker.id).cloned();
        ToWorker::Welcome(Box::new(Welcome { settings: self.parts.settings.clone(), pool, offer }))
    }

    /// Encodes what has changed in the worker's view, followed by `message`.
    fn update(
        &self,
        worker: &LinkedWorker,
        reader: Reader,
        boot: Option<BootId>,
        view: &mut View,
        message: Option<&ToWorker>,
    ) -> io::Result<Vec<u8>> {
        let current = self.parts.store.view().current();
        let mut bytes = Vec::new();
        let state = &current.state;
        // The others would look for the worker elsewhere. It links again, which corrects the record.
        if state.peer_of(worker.id) != Some(self.id()) {
            return Err(io::Error::other("the worker is recorded at another peer, or was removed"));
        }
        // A replaced process must see no further job.
        let claim = boot.and_then(|boot| state.claim_of(worker.id, boot));
        if claim.is_some_and(|claim| claim.earlier_boot != boot) {
            return Err(io::Error::other("the worker is not recorded with this process"));
        }
        let old = std::mem::replace(view, View::of(state, worker.id, &worker.other_runs.lock()));
        let release = state.release.min(reader.release);
        view.changes_since(&old)
            .into_iter()
            .filter(|row| reader.knows(row))
            .try_for_each(|row| append(&mut bytes, &ToWorker::Row(row.into())))?;
        let term = self.parts.store.leadership().borrow().term;
        append(&mut bytes, &ToWorker::Commit { index: current.index, now: state.now, release, term })?;
        message.iter().try_for_each(|message| append(&mut bytes, message))?;
        Ok(bytes)
    }
}
