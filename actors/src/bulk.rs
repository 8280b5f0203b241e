//! Serves this node's logs and artifacts to other members.

use std::sync::Arc;
use std::time::Duration;

use replication::bulk::{BulkService, serve};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use transport::Link;

use crate::supervisor::Child;
use faults::Point;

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
pub fn child(shelf: Arc<dyn BulkService>, incoming: mpsc::Receiver<Link>, options: Options) -> Child {
    let incoming = Arc::new(tokio::sync::Mutex::new(incoming));
    Child::task("bulk", move |stop| {
        let shelf = Arc::clone(&shelf);
        let incoming = Arc::clone(&incoming);
        Box::pin(async move {
            // The lock is held until this task ends. It is free here, because the task's previous run has
            // ended.
            let mut incoming = incoming.lock().await;
            let mut connections = JoinSet::new();
            loop {
                tokio::select! {
                    () = stop.cancelled() => return Ok(()),
                    never = faults::poll_faults_at(Point::Bulk) => match never {},
                    Some(_) = connections.join_next() => {}
                    link = incoming.recv() => match link {
                        Some(link) if connections.len() < options.connections => {
                            connections.spawn(serve(link, Arc::clone(&shelf), options.keep_alive));
                        }
                        Some(link) => tracing::warn!(peer = %link.peer, "too many bulk connections; closed"),
                        None => return Err("the cluster port has closed".into()),
                    },
                }
            }
        })
    })
}
