//! Accepts the bulk links of other members, and serves logs, artifacts and shells on them.
//!
//! Bulk links carry what is too large for the [`gateway`](crate::gateway). Their protocol is in
//! `replication::bulk`.

use std::sync::Arc;
use std::time::Duration;

use faults::Point;
use ractor::ActorProcessingErr;
use replication::bulk::{BulkService, serve};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use transport::Link;

use crate::supervisor::Child;

#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// Maximum concurrent connections. Further ones are closed.
    pub connections: usize,
    /// A connection that is silent for this long gets a ping. It is closed if no answer comes within the same
    /// time.
    pub keep_alive: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self { connections: 256, keep_alive: Duration::from_secs(20) }
    }
}

/// Builds the supervised task that serves incoming `Bulk` links.
#[must_use]
pub fn child(service: Arc<dyn BulkService>, incoming: mpsc::Receiver<Link>, options: Options) -> Child {
    let incoming = Arc::new(tokio::sync::Mutex::new(incoming));
    Child::task("bulk", move |stop| {
        let service = Arc::clone(&service);
        let incoming = Arc::clone(&incoming);
        Box::pin(async move {
            // The lock only hands the receiver from one start of this task to the next, so nobody waits for
            // it.
            let mut incoming = incoming.lock().await;
            accept_links(service, &mut incoming, options, stop).await
        })
    })
}

async fn accept_links(
    service: Arc<dyn BulkService>,
    incoming: &mut mpsc::Receiver<Link>,
    options: Options,
    stop: CancellationToken,
) -> Result<(), ActorProcessingErr> {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::poll_faults_at(Point::Bulk) => match never {},
            // Remove the connections that have ended, so that they no longer count.
            Some(_) = connections.join_next() => {}
            link = incoming.recv() => match link {
                Some(link) if connections.len() < options.connections => {
                    connections.spawn(serve(link, Arc::clone(&service), options.keep_alive));
                }
                Some(link) => tracing::warn!(peer = %link.peer, "too many bulk connections; closed"),
                None => return Err("the cluster port has closed".into()),
            },
        }
    }
}
