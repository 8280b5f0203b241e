//! Limits the memory of webhook bodies. A body is read before its signature can be checked, so anyone can use that memory.
//!
//! A forge sends its body at once, and only a slow sender can keep the memory full. So when it is, the body that has been
//! arriving for the longest time makes room.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::problem::{Code, Problem};
use crate::request::{Request, late_body};

const MAX_BYTES: usize = 256 << 20;
/// Bodies that are complete give their memory back soon, so a reader waits this long before it ends another.
const PATIENCE: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub struct HookMemory {
    /// One permit for each byte.
    bytes: Arc<Semaphore>,
    /// The bodies that are still arriving, oldest first.
    readers: Mutex<BTreeMap<u64, Arriving>>,
    next_reader: AtomicU64,
}

#[derive(Debug)]
struct Arriving {
    bytes: usize,
    stop: CancellationToken,
}

/// Takes a reader off the list, however its request ends.
struct Listed<'a>(&'a HookMemory, u64);

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        self.0.readers().remove(&self.1);
    }
}

impl Default for HookMemory {
    fn default() -> Self {
        Self {
            bytes: Arc::new(Semaphore::new(MAX_BYTES)),
            readers: Mutex::default(),
            next_reader: AtomicU64::new(0),
        }
    }
}

fn no_room() -> Problem {
    Problem::new(Code::Unavailable, "too many large bodies are being read; try again later")
}

impl HookMemory {
    /// Reads a whole body. Hold the permit for as long as the body is kept.
    pub(crate) async fn read(
        &self,
        request: &mut Request,
        limit: u64,
        timeout: Duration,
    ) -> Result<(Vec<u8>, Option<OwnedSemaphorePermit>), Problem> {
        request.check_body_headers(limit)?;
        let listed = Listed(self, self.next_reader.fetch_add(1, Ordering::Relaxed));
        let stop = CancellationToken::new();
        self.readers().insert(listed.1, Arriving { bytes: 0, stop: stop.clone() });
        let read = async {
            let mut whole = Vec::new();
            let mut permit = None::<OwnedSemaphorePermit>;
            while let Some(part) = request.next_part(whole.len(), limit).await? {
                let more = self.take(part.len()).await?;
                match &mut permit {
                    Some(permit) => permit.merge(more),
                    None => permit = Some(more),
                }
                whole.extend_from_slice(&part);
                self.readers().entry(listed.1).and_modify(|own| own.bytes = whole.len());
            }
            Ok((whole, permit))
        };
        let read = stop.run_until_cancelled(tokio::time::timeout(timeout, read)).await;
        read.ok_or_else(no_room)?.map_err(|_| late_body())?
    }

    async fn take(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Problem> {
        let acquire =
            Arc::clone(&self.bytes).acquire_many_owned(u32::try_from(bytes).map_err(|_| no_room())?);
        let mut acquire = std::pin::pin!(acquire);
        loop {
            match tokio::time::timeout(PATIENCE, &mut acquire).await {
                Ok(permit) => return permit.map_err(|_| no_room()),
                // Enough for a whole usual webhook, so that it does not wait again for each of its parts.
                Err(_) => self.end_oldest_readers(bytes.max(1 << 20)),
            }
        }
    }

    fn end_oldest_readers(&self, mut bytes: usize) {
        self.readers().retain(|_, reader| {
            let stays = bytes == 0 || reader.bytes == 0;
            if !stays {
                bytes = bytes.saturating_sub(reader.bytes);
                reader.stop.cancel();
            }
            stays
        });
    }

    fn readers(&self) -> MutexGuard<'_, BTreeMap<u64, Arriving>> {
        self.readers.lock()
    }
}
