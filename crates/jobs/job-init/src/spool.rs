//! Writes the spool: the stream of frames in which the node reads a job's output and the ends of its orders.
//!
//! An *order* is one instruction from the node, such as running a step.
//!
//! In a container, the spool is a file. An *agent*, which runs steps directly on another machine, has no file in
//! common with the node. It writes to a [`Backlog`] instead: a bounded buffer that blocks its writer while it is
//! full. All threads share one writer, so frames are complete and in order.
//!
//! The spool shows one order at a time. The output of a *detached* order, which runs in the background, is held in a
//! file of its own until a later order *joins* it, which means waiting for its end.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use init_system::sys;
use job_protocol::wire::{Frame, FrameKind, MAX_CHUNK};

use crate::backlog::Backlog;

/// Relates the node's clock to this machine's. Only an agent sets it.
static NODE_CLOCK: OnceLock<ClockReading> = OnceLock::new();

/// One moment on two clocks.
struct ClockReading {
    /// Milliseconds since 1970, on the node.
    node_ms: u64,
    /// Milliseconds since this machine booted.
    since_boot_ms: u64,
}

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
    writer: Mutex<Writer>,
    /// In an agent, a second handle of the backlog that the writer writes to.
    backlog: Option<Backlog>,
}

struct Writer {
    file: Box<dyn Write + Send>,
    /// A FIFO that tells the node to read the spool. The node may not be there to read it.
    wakeup: Option<File>,
    /// The order whose output goes to the spool now. None between orders. The output of any other order is dropped,
    /// unless that order is in `held`.
    current_order: Option<u32>,
    /// The output of each detached order, by the order's number.
    held: BTreeMap<u32, HeldOutput>,
    /// Error code of a failed write. The spool may end with a partial frame, so nothing more may be written.
    failed: Option<i32>,
}

/// The frames of a detached order that have not reached the spool yet.
struct HeldOutput {
    file: File,
    bytes: u64,
    /// The start of the unfinished line of stdout and of stderr.
    open_lines: [Vec<u8>; 2],
}

impl Spool {
    /// `file` must be open for appending, `wakeup` must be non-blocking.
    pub fn new(file: impl Write + Send + 'static, wakeup: Option<File>) -> Self {
        let writer =
            Writer { file: Box::new(file), wakeup, current_order: None, held: BTreeMap::new(), failed: None };
        Self { writer: Mutex::new(writer), backlog: None }
    }

    pub fn with_backlog(backlog: &Backlog) -> Self {
        Self { backlog: Some(backlog.clone()), ..Self::new(backlog.clone(), None) }
    }

    /// Lets a full backlog take the output that a step's process has left in its pipes. Call this when the
    /// process has ended.
    pub fn admit_last_output(&self) {
        let Some(backlog) = &self.backlog else { return };
        backlog.admit_last_output();

        // Another thread may be in `release`, where it fills the new room with held output. So wait until that thread
        // gives up the writer's lock, and then make room again.
        let _no_writer = self.lock();
        backlog.admit_last_output();
    }

    /// Appends a frame other than output.
    pub fn append(&self, step: u16, kind: FrameKind) -> io::Result<()> {
        self.append_at(now_ms(), step, kind)
    }

    /// Like [`Self::append`], with a given time in milliseconds since 1970.
    pub fn append_at(&self, at_ms: u64, step: u16, kind: FrameKind) -> io::Result<()> {
        let mut writer = self.lock();
        match &kind {
            FrameKind::OrderStarted { order } => writer.current_order = Some(*order),
            // Drop later output from the order's leftover processes, because no frame may follow the order's
            // end.
            FrameKind::OrderOver { .. } => writer.current_order = None,
            _ => {}
        }

        // The node needs a step's files only with the order's end, which follows them.
        let wakes_node = !matches!(kind, FrameKind::File { .. });
        writer.write(|file| file.write_all(&Frame { at_ms, step, kind }.encode()))?;
        if wakes_node && let Some(wakeup) = &mut writer.wakeup {
            // An error means that the FIFO is full, so the node will still wake up.
            let _unheard = wakeup.write(&[0]);
        }
        Ok(())
    }

    /// Appends output, or holds it if its order is detached. Drops it if its order has ended.
    pub fn append_output(&self, order: u32, step: u16, kind: FrameKind) -> io::Result<()> {
        let mut writer = self.lock();

        if let Some(held) = writer.held.get_mut(&order) {
            let masks = held.find_masks(step, &kind);
            let written = held.admit(step, kind).map_or(Ok(()), |frames| held.file.write_all(&frames));
            // A failed write is a failure of the spool itself. The held file is copied to the spool later, where a
            // partial frame would make the rest unreadable.
            writer.remember_failure(written)?;
            return writer.write(|file| file.write_all(&masks));
        }

        if writer.current_order != Some(order) {
            return Ok(());
        }
        writer.write(|file| file.write_all(&encode_now(step, kind)))
    }

    /// Buffers an order's output in the empty `file` until `release` is called.
    pub fn hold(&self, order: u32, file: File) {
        self.lock().held.insert(order, HeldOutput { file, bytes: 0, open_lines: Default::default() });
    }

    /// Appends a detached order's buffered output to the spool. Its further output goes straight to the
    /// spool.
    pub fn release(&self, order: u32) -> io::Result<()> {
        let mut writer = self.lock();
        let Some(mut held) = writer.held.remove(&order) else { return Ok(()) };
        writer.current_order = Some(order);

        writer.write(|file| {
            held.file.rewind()?;
            io::copy(&mut held.file, file).map(drop)
        })
    }

    fn lock(&self) -> MutexGuard<'_, Writer> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Copies a pipe to the spool until end of file. Keeps reading after the order has ended, so that no
    /// process blocks on a full pipe.
    pub fn pump(&self, id: OrderId, mut pipe: impl Read, kind: fn(Vec<u8>) -> FrameKind) -> io::Result<()> {
        let mut chunk = vec![0; MAX_CHUNK];
        loop {
            match pipe.read(&mut chunk) {
                Ok(0) => return Ok(()),
                Ok(length) => self.append_output(id.number, id.step, kind(chunk[..length].to_vec()))?,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

impl HeldOutput {
    /// Returns a frame for each line that this output completes, and that may ask for a mask. Other steps may print
    /// that secret before this one is joined.
    fn find_masks(&mut self, step: u16, kind: &FrameKind) -> Vec<u8> {
        let (FrameKind::Stdout(bytes) | FrameKind::Stderr(bytes)) = kind else { return Vec::new() };
        let line = &mut self.open_lines[usize::from(matches!(kind, FrameKind::Stderr(_)))];

        let mut frames = Vec::new();
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            line.extend(part.iter().take(MAX_CHUNK - line.len()));
            if part.ends_with(b"\n") {
                if may_add_mask(line) {
                    frames.extend(encode_now(step, FrameKind::Mask(line.clone())));
                }
                line.clear();
            }
        }
        frames
    }

    /// Counts output against the limit. Returns the frames to hold for it, or None if it is dropped.
    fn admit(&mut self, step: u16, kind: FrameKind) -> Option<Vec<u8>> {
        let mut frames = encode_now(step, kind);
        let was_full = self.bytes >= MAX_HELD_BYTES;

        // Keep `add-mask` commands even over the limit, because the step's outputs may contain those secrets.
        if was_full && !may_add_mask(&frames) {
            return None;
        }

        self.bytes += frames.len() as u64;
        if !was_full && self.bytes >= MAX_HELD_BYTES {
            // End the open line of each stream before the notice.
            let notice = "\ntroupe: further output is dropped until a step waits for this one\n";
            frames.extend(encode_now(step, FrameKind::Stdout(b"\n".to_vec())));
            frames.extend(encode_now(step, FrameKind::Stderr(notice.into())));
        }
        Some(frames)
    }
}

fn may_add_mask(bytes: &[u8]) -> bool {
    bytes.windows(ADD_MASK_COMMAND.len()).any(|part| part == ADD_MASK_COMMAND)
}

impl Writer {
    /// Calls `write` unless an earlier write has failed, and remembers a failure.
    fn write(&mut self, write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
        if let Some(code) = self.failed {
            return Err(io::Error::from_raw_os_error(code));
        }

        let written = write(&mut self.file);
        self.failed = written.as_ref().err().map(|error| error.raw_os_error().unwrap_or_default());
        written
    }

    /// Treats the result of a write to another file like that of a write to the spool.
    fn remember_failure(&mut self, written: io::Result<()>) -> io::Result<()> {
        self.write(|_| written)
    }
}

fn encode_now(step: u16, kind: FrameKind) -> Vec<u8> {
    Frame { at_ms: now_ms(), step, kind }.encode()
}

/// Makes the times of frames follow the node's clock. An agent's machine may not know the time, if it is a small
/// board or has just booted.
pub fn follow_clock(node_ms: u64) {
    NODE_CLOCK.get_or_init(|| ClockReading { node_ms, since_boot_ms: sys::since_boot_ms() });
}

/// Returns the time in milliseconds since 1970.
pub fn now_ms() -> u64 {
    let Some(reading) = NODE_CLOCK.get() else { return millis_since_1970(SystemTime::now()) };

    let elapsed_ms = sys::since_boot_ms().saturating_sub(reading.since_boot_ms);
    reading.node_ms.saturating_add(elapsed_ms)
}

pub fn millis_since_1970(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
