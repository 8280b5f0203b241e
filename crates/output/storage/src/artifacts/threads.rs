//! A writer and a reader that each run on their own thread, so that compression overlaps with file I/O.
//! Blocking.

use std::io::{self, Cursor, Read, Write};
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::thread::{Builder, JoinHandle, Scope};

/// Maximum number of chunks queued between two threads.
const QUEUED_CHUNKS: usize = 2;

/// Writes to `W` on a background thread, in chunks of a fixed size. Only the last chunk can be shorter.
pub(crate) struct WriteBehind<W> {
    chunk: Vec<u8>,
    chunk_bytes: usize,
    /// Returns written buffers for reuse, because fresh memory causes page faults.
    spare: Receiver<Vec<u8>>,
    worker: Option<Worker<W>>,
}

struct Worker<W> {
    chunks: SyncSender<Vec<u8>>,
    thread: JoinHandle<io::Result<W>>,
}

impl<W: Write + Send + 'static> WriteBehind<W> {
    pub(crate) fn new(mut to: W, chunk_bytes: usize) -> io::Result<Self> {
        let (chunks, waiting) = sync_channel::<Vec<u8>>(QUEUED_CHUNKS);
        let (written, spare) = channel();
        let thread = Builder::new().name("write-behind".to_owned()).spawn(move || {
            for mut chunk in waiting {
                to.write_all(&chunk)?;
                chunk.clear();
                drop(written.send(chunk));
            }
            Ok(to)
        })?;
        Ok(Self { chunk: Vec::new(), chunk_bytes, spare, worker: Some(Worker { chunks, thread }) })
    }
}

impl<W> WriteBehind<W> {
    /// Waits until everything is written.
    pub(crate) fn finish(mut self) -> io::Result<W> {
        self.send_chunk()?;
        self.join()
    }

    fn send_chunk(&mut self) -> io::Result<()> {
        let chunk = std::mem::replace(&mut self.chunk, self.spare.try_recv().unwrap_or_default());
        match &self.worker {
            Some(worker) if worker.chunks.send(chunk).is_ok() => Ok(()),
            _ => self.join().map(drop),
        }
    }

    fn join(&mut self) -> io::Result<W> {
        let Worker { chunks, thread } = self.worker.take().ok_or(io::ErrorKind::BrokenPipe)?;
        drop(chunks);
        thread.join().map_err(|_| io::Error::other("the thread that writes panicked"))?
    }
}

impl<W> Write for WriteBehind<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.chunk.len() == self.chunk_bytes {
            self.send_chunk()?;
        }
        let room = self.chunk_bytes - self.chunk.len();
        let part = &bytes[..bytes.len().min(room)];
        self.chunk.reserve_exact(room);
        self.chunk.extend_from_slice(part);
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<W> Drop for WriteBehind<W> {
    fn drop(&mut self) {
        drop(self.join());
    }
}

pub(crate) struct ReadAhead {
    chunk: Cursor<Vec<u8>>,
    chunks: Receiver<io::Result<Vec<u8>>>,
    used: Sender<Vec<u8>>,
}

impl ReadAhead {
    /// Spawns a thread that reads ahead from `from`. The thread ends when the returned reader is dropped.
    pub(crate) fn new<'a>(
        scope: &'a Scope<'a, '_>,
        mut from: impl Read + Send + 'a,
        chunk_bytes: usize,
    ) -> io::Result<Self> {
        let (read, chunks) = sync_channel(QUEUED_CHUNKS);
        let (used, spare) = channel::<Vec<u8>>();
        Builder::new().name("read-ahead".to_owned()).spawn_scoped(scope, move || {
            loop {
                let mut chunk = spare.try_recv().unwrap_or_default();
                chunk.resize(chunk_bytes, 0);
                let length = from.read(&mut chunk).inspect(|length| chunk.truncate(*length));
                let is_last = !matches!(length, Ok(1..));
                if read.send(length.map(|_| chunk)).is_err() || is_last {
                    break;
                }
            }
        })?;
        Ok(Self { chunk: Cursor::default(), chunks, used })
    }
}

impl Read for ReadAhead {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.chunk.position() == self.chunk.get_ref().len() as u64
            && let Ok(next) = self.chunks.recv()
        {
            drop(self.used.send(std::mem::replace(&mut self.chunk, Cursor::new(next?)).into_inner()));
        }
        self.chunk.read(to)
    }
}
