//! Admits a worker's links, and closes them when it is removed.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use domain::NodeId;
use futures::FutureExt as _;
use parking_lot::Mutex;
use raft_store::ProposeError;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use transport::Link;

use super::pace::Paces;
use super::uploads::MAX_UPLOADS_PER_WORKER;
use super::{Hub, LinkedWorker, reads};
use crate::protocol::{LinkRefusal, Opening, Purpose, receive, send};

const OPENING_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_OPENING_BYTES: usize = 8192;
/// For one worker, once for HTTP and once for the rest.
const MAX_LINKS: usize = 256;
pub(super) const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Hub {
    pub(super) async fn accept_links(self: &Arc<Self>, incoming: &mut mpsc::Receiver<Link>) {
        let mut links = JoinSet::new();
        let mut tick = tokio::time::interval(RECHECK_INTERVAL);
        // Also counts links that have not said their purpose, and those of removed workers.
        let mut by_certificate = BTreeMap::new();
        loop {
            tokio::select! {
                Some(link) = incoming.recv() => {
                    let open = by_certificate.entry(link.peer.clone()).or_insert_with(|| Arc::new(Semaphore::new(3 * MAX_LINKS)));
                    if let Ok(permit) = Arc::clone(open).try_acquire_owned() {
                        links.spawn(Arc::clone(self).serve(Box::new(link)).inspect(|_| drop(permit)));
                    }
                }
                Some(ended) = links.join_next() => match ended {
                    Ok(ended) => tracing::debug!(?ended, "a link of a worker has ended"),
                    Err(error) => tracing::error!(%error, "cannot serve a worker"),
                },
                _ = tick.tick() => {
                    by_certificate.retain(|_, open| Arc::strong_count(open) > 1);
                    self.forget_gone_workers();
                }
            }
        }
    }

    /// A stalled peer lets all its workers go, because it would hold up their results.
    fn forget_gone_workers(&self) {
        let has_stalled = (self.parts.stall)().is_some();
        let mut workers = self.workers.lock();
        let state = self.parts.store.state();
        let gone = workers.extract_if(.., |id, worker| {
            has_stalled || !state.is_worker(*id) || Arc::strong_count(worker) == 1
        });
        gone.for_each(|(_, worker)| worker.closed.cancel());
    }

    async fn serve(self: Arc<Self>, mut link: Box<Link>) -> io::Result<()> {
        let Opening { purpose, boot } =
            tokio::time::timeout(OPENING_TIMEOUT, receive(&mut link.stream, MAX_OPENING_BYTES)).await??;
        let id = link.peer.as_str().parse().map_err(io::Error::other)?;
        let worker = match self.admit(id, &purpose).await {
            Ok(worker) => worker,
            Err(refusal) => return send(&mut link.stream, &Err::<(), _>(refusal)).await,
        };
        // Clients of the worker's HTTP port have the limits of the API.
        if !matches!(purpose, Purpose::Http | Purpose::RawHttp) {
            worker.paces.links.wait(1).await;
        }
        let pings = match Box::pin(self.admit_process(&worker, &purpose, *boot, link.remote)).await {
            Ok(pings) => pings,
            Err(refusal) => return self.refuse_process(id, &mut link, refusal).await,
        };
        let replace = |old: &Mutex<CancellationToken>| {
            let new = worker.closed.child_token();
            std::mem::replace(&mut *old.lock(), new.clone()).cancel();
            (new, None)
        };
        let (closed, permit) = match purpose {
            Purpose::Control => replace(&worker.control),
            Purpose::Output => replace(&worker.output),
            Purpose::Http | Purpose::RawHttp => {
                (worker.closed.clone(), Some(worker.http_links.try_acquire()))
            }
            Purpose::Blobs | Purpose::Sources(_) => {
                (worker.closed.clone(), Some(worker.other_links.try_acquire()))
            }
        };
        let permit = permit
            .transpose()
            .map_err(|_| LinkRefusal::Unavailable(format!("this worker has {MAX_LINKS} such links already")));
        send(&mut link.stream, &permit.as_ref().map(drop)).await?;
        let _permit = permit.map_err(io::Error::other)?;
        let served = async {
            match purpose {
                Purpose::Control => Box::pin(self.run_session(&worker, *link, *boot, pings)).await?,
                Purpose::Output => Box::pin(self.parts.outputs.keep(id, link.stream)).await,
                Purpose::Blobs => Box::pin(self.serve_blobs(&worker, *link)).await,
                Purpose::Sources(request) => Box::pin(self.relay_sources(id, &request, link.stream)).await?,
                Purpose::Http | Purpose::RawHttp => (self.parts.serve_http)(*link, &purpose).await,
            }
            Ok(())
        };
        closed.run_until_cancelled(served).await.unwrap_or(Ok(()))
    }

    async fn refuse_process(&self, id: NodeId, link: &mut Link, refusal: LinkRefusal) -> io::Result<()> {
        send(&mut link.stream, &Err::<(), _>(&refusal)).await?;
        if matches!(refusal, LinkRefusal::Copy { .. }) {
            tokio::time::timeout(OPENING_TIMEOUT, receive::<()>(&mut link.stream, MAX_OPENING_BYTES))
                .await??;
            self.parts.store.note_refused_copy(id, &link.remote.to_string());
        }
        Ok(())
    }

    async fn admit(&self, id: NodeId, purpose: &Purpose) -> Result<Arc<LinkedWorker>, LinkRefusal> {
        let other = |why: ProposeError| LinkRefusal::Unavailable(why.to_string());
        if self.parts.store.state().removed.contains(&id)
            || !self.holds(|state| state.is_worker(id)).await.map_err(other)?
        {
            return Err(LinkRefusal::Removed);
        }
        if let Some(stall) = (self.parts.stall)() {
            return Err(LinkRefusal::Unavailable(format!("this peer takes no workers: {stall}")));
        }
        if let Purpose::Sources(request) = purpose {
            if !self.holds(|state| reads::source_of(state, id, request).is_some()).await.map_err(other)? {
                return Err(LinkRefusal::Denied);
            }
            self.source_url(id, request).map_err(LinkRefusal::Unavailable)?;
        }
        let new = || {
            let (closed, control, output, changed, shell_calls, obstacles, other_runs) = Default::default();
            let [http_links, other_links, uploads] =
                [MAX_LINKS, MAX_LINKS, MAX_UPLOADS_PER_WORKER].map(Semaphore::new);
            Arc::new(LinkedWorker {
                id,
                closed,
                control,
                output,
                http_links,
                other_links,
                uploads,
                changed,
                shell_calls,
                heard_at: Mutex::new(tokio::time::Instant::now()),
                obstacles,
                clock_error_millis: 0.into(),
                other_runs,
                paces: Paces::new(id),
                processes: Mutex::default(),
                ca: Mutex::default(),
                tasks: Mutex::default(),
            })
        };
        let worker = Arc::clone(self.workers.lock().entry(id).or_insert_with(new));
        self.has_workers.notify_one();
        Ok(worker)
    }

    /// Catches up with the leader before it says no, because the worker may know more than this peer.
    pub(super) async fn holds(
        &self,
        condition: impl Fn(&ClusterState) -> bool,
    ) -> Result<bool, ProposeError> {
        if condition(&self.parts.store.state()) {
            return Ok(true);
        }
        Box::pin(self.parts.store.linearizable()).await?;
        Ok(condition(&self.parts.store.state()))
    }
}
