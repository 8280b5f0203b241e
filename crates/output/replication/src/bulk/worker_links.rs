//! Reads from workers. They listen on no port, so each keeps a link to its peer open, and is the server on it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use domain::NodeId;
use parking_lot::Mutex;
use storage::blobs::ByteStream;
use transport::LinkStream;

use super::client::{Sender, handshake, send};
use super::{BulkRequest, FetchError};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Clones share their links.
#[derive(Debug, Clone, Default)]
pub struct WorkerLinks(Arc<Mutex<BTreeMap<NodeId, Weak<Sender>>>>);

impl WorkerLinks {
    /// Uses a link for this worker, until it breaks or the future is dropped.
    pub async fn keep(&self, worker: NodeId, link: LinkStream) {
        let Ok((sender, connection)) = handshake(link, TIMEOUT).await else { return };
        let sender = Arc::new(sender);
        self.0.lock().retain(|_, sender| sender.strong_count() > 0);
        self.0.lock().insert(worker, Arc::downgrade(&sender));
        if let Err(error) = connection.await {
            tracing::debug!(%worker, %error, "lost the link for a worker's output");
        }
    }

    pub async fn fetch(&self, worker: NodeId, wanted: BulkRequest) -> Result<ByteStream, FetchError> {
        let sender = self.0.lock().get(&worker).and_then(Weak::upgrade).ok_or(FetchError::NotLinked)?;
        send(&mut Sender::clone(&sender), "", wanted, TIMEOUT).await
    }
}
