//! Writes frames to the spool. All threads share one writer, so frames are complete and in order.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use job_protocol::wire::{Frame, FrameKind, MAX_CHUNK};

use crate::backlog::Backlog;
use crate::sys;

/// A time of the node in milliseconds since 1970, and this machine's time since boot at that moment. Only an agent sets it.
static NODE_TIME: OnceLock<(u64, u64)> = OnceLock::new();

/// Limits the buffered output of one detached order, which stays on disk until the order is joined.
const MAX_HELD_BYTES: u64 = 64 << 20;
const ADD_MASK_COMMAND: &[u8] = b"add-mask";

/// An order's number, and the step that it belongs to.
#[derive(Debug, Clone, Copy)]
pub struct OrderId {
    pub number: u32,
    pub step: u16,
}

pub struct Spool {
    inner: Mutex<Inner>,
    /// An agent writes here instead of a file.
    backlog: Option<Backlog>,
}

struct Inner {
    file: Box<dyn Write + Send>,
    /// A FIFO that tells the node to read the spool. The node may not be there to read it.
    wakeup: Option<File>,
    /// The current order. Output of other orders is dropped, unless they are in `held`.
    open: Option<u32>,
    /// For each detached order, the file that buffers its frames and the number of bytes buffered.
    held: BTreeMap<u32, (File, u64)>,
    /// Error code of a failed write. The spool may end with a partial frame, so nothing more may be written.
    failed: Option<i32>,
}

impl Spool {
    /// `file` must be open for appending, `wakeup` must be non-blocking.
    pub fn new(file: impl Write + Send + 'static, wakeup: Option<File>) -> Self {
        let inner = Inner { file: Box::new(file), wakeup, open: None, held: BTreeMap::new(), failed: None };
        Self { inner: Mutex::new(inner), backlog: None }
    }

    pub fn with_backlog(backlog: &Backlog) -> Self {
        Self { backlog: Some(backlog.clone()), ..Self::new(backlog.clone(), None) }
    }

    /// Call when a step's process has ended.
    pub fn admit_last_output(&self) {
        let Some(backlog) = &self.backlog else { return };
        backlog.admit_last_output();
        // A `release` may be under way, which would use that room up.
        let _no_writer = self.lock();
        backlog.admit_last_output();
    }

    /// Appends a frame other than output.
    pub fn append(&self, step: u16, kind: FrameKind) -> io::Result<()> {
        self.append_at(now_ms(), step, kind)
    }

    pub fn append_at(&self, at_ms: u64, step: u16, kind: FrameKind) -> io::Result<()> {
        let mut inner = self.lock();
        match &kind {
            FrameKind::OrderStarted { order } => inner.open = Some(*order),
            // Drop later output from the order's leftover processes, because no frame may follow the order's
            // end.
            FrameKind::OrderOver { .. } => inner.open = None,
            _ => {}
        }
        let wakes_node = !matches!(kind, FrameKind::File { .. });
        inner.write(|file| file.write_all(&Frame { at_ms, step, kind }.encode()))?;
        if let Some(wakeup) = inner.wakeup.as_mut().filter(|_| wakes_node) {
            // An error means that the FIFO is full, so the node will still wake up.
            let _unheard = wakeup.write(&[0]);
        }
        Ok(())
    }

    /// Appends output, unless its order has ended.
    pub fn append_output(&self, order: u32, step: u16, kind: FrameKind) -> io::Result<()> {
        let mut inner = self.lock();
        let frame = |kind| Frame { at_ms: now_ms(), step, kind }.encode();
        if let Some((file, bytes)) = inner.held.get_mut(&order) {
            let mut frames = frame(kind);
            let was_full = *bytes >= MAX_HELD_BYTES;
            // Keep `add-mask` commands even over the limit, because the step's outputs may contain those secrets.
            if was_full && !frames.windows(ADD_MASK_COMMAND.len()).any(|part| part == ADD_MASK_COMMAND) {
                return Ok(());
            }
            *bytes += frames.len() as u64;
            if *bytes >= MAX_HELD_BYTES && !was_full {
                frames.extend(frame(FrameKind::Stdout(b"\n".to_vec())));
                let words = "troupe: further output is dropped until a step waits for this one";
                frames.extend(frame(FrameKind::Stderr(format!("\n{words}\n").into_bytes())));
            }
            // Treat a failed write as a spool failure, because a partial frame would make the rest of the
            // spool unreadable.
            let written = file.write_all(&frames);
            return inner.write(|_| written);
        }
        if inner.open == Some(order) { inner.write(|file| file.write_all(&frame(kind))) } else { Ok(()) }
    }

    /// Buffers an order's output in the empty `file` until `release` is called.
    pub fn hold(&self, order: u32, file: File) {
        self.lock().held.insert(order, (file, 0));
    }

    /// Appends a detached order's buffered output to the spool. Its further output goes straight to the
    /// spool.
    pub fn release(&self, order: u32) -> io::Result<()> {
        let mut inner = self.lock();
        let Some((mut held, _)) = inner.held.remove(&order) else { return Ok(()) };
        inner.open = Some(order);
        inner.write(|file| held.rewind().and_then(|()| io::copy(&mut held, file)).map(drop))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Copies a pipe to the spool until end of file. Keeps reading after the order has ended, so that no
    /// process blocks on a full pipe.
    pub fn pump(&self, id: OrderId, mut pipe: impl Read, kind: fn(Vec<u8>) -> FrameKind) -> io::Result<()> {
        let mut chunk = vec![0; MAX_CHUNK];
        loop {
            match pipe.read(&mut chunk) {
                Ok(0) => return Ok(()),
                Ok(n) => self.append_output(id.number, id.step, kind(chunk[..n].to_vec()))?,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
    }
}

impl Inner {
    fn write(&mut self, write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
        if let Some(code) = self.failed {
            return Err(io::Error::from_raw_os_error(code));
        }
        let written = write(&mut self.file);
        self.failed = written.as_ref().err().map(|error| error.raw_os_error().unwrap_or_default());
        written
    }
}

/// Makes the times of frames follow the node's clock. A board or a new virtual machine may not know the time.
pub fn follow_clock(node_ms: u64) {
    NODE_TIME.get_or_init(|| (node_ms, sys::since_boot_ms()));
}

pub fn now_ms() -> u64 {
    let of_node =
        |(node_ms, at): &(u64, u64)| node_ms.saturating_add(sys::since_boot_ms().saturating_sub(*at));
    NODE_TIME.get().map_or_else(|| millis_since_1970(SystemTime::now()), of_node)
}

pub fn millis_since_1970(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
