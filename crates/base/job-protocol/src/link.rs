//! Carries many channels of bytes over one stream. A node and an agent use the same code.
//!
//! A frame is `kind: u8, channel: u32, length: u32`, little-endian, and then the bytes of a data frame. A writer may be one
//! window ahead of its reader. So a slow channel holds up no other, and the other side cannot fill this side's memory: one
//! that breaks the rules loses the link.

use std::collections::{HashMap, VecDeque};
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// How far a writer may be ahead of its reader.
pub const WINDOW_BYTES: usize = 1 << 20;
const MAX_DATA_BYTES: usize = 64 * 1024;
const MAX_CHANNELS: usize = 256;
/// Only a side that grants windows without reading lets this much pile up.
const MAX_QUEUED_BYTES: usize = 160 << 20;
/// What a queued frame takes besides its bytes.
const FRAME_OVERHEAD_BYTES: usize = 64;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

const OPEN: u8 = 0;
const DATA: u8 = 1;
/// The reader has taken `length` bytes.
const CREDIT: u8 = 2;
/// The writer has no more data.
const END: u8 = 3;
/// The reader takes no more data.
const REFUSE: u8 = 4;

/// Decides the numbers of the channels that a side opens.
#[derive(Debug, Clone, Copy)]
pub enum Side {
    Node = 0,
    Agent = 1,
}

/// Lives until it is closed or its stream ends. Cheap to clone.
#[derive(Clone)]
pub struct Link(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    /// An empty frame ends the thread that writes.
    frames: mpsc::Sender<Vec<u8>>,
    queued_bytes: AtomicUsize,
    end_stream: Box<dyn Fn() + Send + Sync>,
}

struct State {
    channels: HashMap<u32, ChannelState>,
    next_channel: u32,
    last_heard: Instant,
    failure: Option<(ErrorKind, String)>,
}

#[derive(Default)]
struct ChannelState {
    changed: Arc<Condvar>,
    received: VecDeque<u8>,
    /// Received bytes for which the writer has no credit yet, whether they were read or not.
    uncredited: usize,
    /// Sent bytes for which this side has no credit yet.
    in_flight: usize,
    has_ended: bool,
    is_refused: bool,
}

pub struct Channel {
    pub reader: ChannelReader,
    pub writer: ChannelWriter,
}

/// Reads 0 bytes once the other side has dropped its writer. The end of the link is an error instead.
pub struct ChannelReader(ChannelHandle);
pub struct ChannelWriter(ChannelHandle);

/// Refers to a channel beside its reader and writer. The channel is forgotten with the last of them.
#[derive(Clone)]
pub struct ChannelHandle(Arc<OpenChannel>);

struct OpenChannel {
    link: Link,
    number: u32,
    check: OnceLock<WaitCheck>,
}

/// Ends a wait by failing. It must not use the link.
pub type WaitCheck = Arc<dyn Fn() -> io::Result<()> + Send + Sync>;

impl Link {
    /// Also returns the channels that the other side opens. `end_stream` must end a read or write that is waiting.
    ///
    /// # Errors
    /// Fails if no thread can be started.
    pub fn start(
        side: Side,
        from: impl Read + Send + 'static,
        to: impl Write + Send + 'static,
        end_stream: impl Fn() + Send + Sync + 'static,
    ) -> io::Result<(Self, mpsc::Receiver<Channel>)> {
        let (frames, queue) = mpsc::channel();
        let (opened, incoming) = mpsc::channel();
        let state = State {
            channels: HashMap::new(),
            next_channel: side as u32,
            last_heard: Instant::now(),
            failure: None,
        };
        let link = Self(Arc::new(Shared {
            state: Mutex::new(state),
            frames,
            queued_bytes: AtomicUsize::new(0),
            end_stream: Box::new(end_stream),
        }));
        link.spawn(move |link| link.read_frames(from, &opened))?;
        // The reader learns better than a failed write why the stream has ended.
        link.spawn(move |link| link.write_frames(to, &queue).or(Ok(())))?;
        Ok((link, incoming))
    }

    /// Runs `work` in a thread, and closes the link if it fails.
    ///
    /// # Errors
    /// Fails, and closes the link, if no thread can be started.
    pub fn spawn(&self, work: impl FnOnce(&Self) -> io::Result<()> + Send + 'static) -> io::Result<()> {
        let link = self.clone();
        let spawned =
            thread::Builder::new().spawn(move || work(&link).inspect_err(|error| link.close(error)));
        spawned.map(drop).inspect_err(|error| self.close(error))
    }

    /// # Errors
    /// Fails if the link is closed.
    pub fn open(&self) -> io::Result<Channel> {
        let mut state = self.lock();
        state.check()?;
        let number = state.next_channel;
        state.next_channel = number.wrapping_add(2);
        state.channels.insert(number, ChannelState::default());
        drop(state);
        self.send(OPEN, number, 0, &[]);
        Ok(self.channel(number))
    }

    /// Makes all reads and writes fail with this error. Only the first call has an effect.
    pub fn close(&self, why: &io::Error) {
        let mut state = self.lock();
        if state.failure.is_some() {
            return;
        }
        state.failure = Some((why.kind(), why.to_string()));
        state.channels.values().for_each(|channel| channel.changed.notify_all());
        drop(state);
        drop(self.0.frames.send(Vec::new()));
        (self.0.end_stream)();
    }

    /// # Errors
    /// Returns why the link is closed.
    pub fn check(&self) -> io::Result<()> {
        self.lock().check()
    }

    /// Returns the time since the last frame of the other side.
    #[must_use]
    pub fn silence(&self) -> Duration {
        self.lock().last_heard.elapsed()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn channel(&self, number: u32) -> Channel {
        let handle =
            ChannelHandle(Arc::new(OpenChannel { link: self.clone(), number, check: OnceLock::new() }));
        Channel { reader: ChannelReader(handle.clone()), writer: ChannelWriter(handle) }
    }

    /// Never waits. Call without the lock.
    fn send(&self, kind: u8, channel: u32, length: usize, data: &[u8]) {
        let frame = [&[kind][..], &channel.to_le_bytes(), &(length as u32).to_le_bytes(), data].concat();
        if self.0.queued_bytes.fetch_add(frame.len() + FRAME_OVERHEAD_BYTES, Ordering::Relaxed)
            > MAX_QUEUED_BYTES
        {
            self.close(&violation("it does not read what it asks for"));
        }
        // The queue is gone only after the stream is.
        drop(self.0.frames.send(frame));
    }

    fn write_frames(&self, to: impl Write, queue: &mpsc::Receiver<Vec<u8>>) -> io::Result<()> {
        let mut to = BufWriter::with_capacity(MAX_DATA_BYTES, to);
        while let Ok(first) = queue.recv() {
            for frame in std::iter::once(first).chain(queue.try_iter()) {
                if frame.is_empty() {
                    return Ok(());
                }
                self.0.queued_bytes.fetch_sub(frame.len() + FRAME_OVERHEAD_BYTES, Ordering::Relaxed);
                to.write_all(&frame)?;
            }
            to.flush()?;
        }
        Ok(())
    }

    fn read_frames(&self, from: impl Read, opened: &mpsc::Sender<Channel>) -> io::Result<()> {
        let mut from = BufReader::with_capacity(4 * MAX_DATA_BYTES, from);
        let mut buffer = vec![0; MAX_DATA_BYTES];
        let mut fill = |bytes: &mut [u8]| {
            from.read_exact(bytes).map_err(|error| match error.kind() {
                ErrorKind::UnexpectedEof => {
                    io::Error::new(ErrorKind::ConnectionAborted, "the stream has ended")
                }
                _ => error,
            })
        };
        loop {
            let mut header = [0; 9];
            fill(&mut header)?;
            let [kind, a, b, c, d, length @ ..] = header;
            let number = u32::from_le_bytes([a, b, c, d]);
            let length = u32::from_le_bytes(length) as usize;
            let data = buffer.get_mut(..if kind == DATA { length } else { 0 });
            let data = data.ok_or_else(|| violation("a frame is too long"))?;
            fill(data)?;
            self.lock().apply(kind, number, length, data)?;
            if kind == OPEN {
                // A channel that nobody takes is refused by being dropped.
                drop(opened.send(self.channel(number)));
            }
        }
    }
}

fn violation(what: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("the other side breaks the protocol: {what}"))
}

impl State {
    fn check(&self) -> io::Result<()> {
        self.failure.as_ref().map_or(Ok(()), |(kind, why)| Err(io::Error::new(*kind, why.clone())))
    }

    fn apply(&mut self, kind: u8, number: u32, length: usize, data: &[u8]) -> io::Result<()> {
        self.check()?;
        self.last_heard = Instant::now();
        if kind > REFUSE {
            return Err(violation("a frame is of an unknown kind"));
        }
        if kind == OPEN {
            let is_theirs = number % 2 != self.next_channel % 2 && !self.channels.contains_key(&number);
            if !is_theirs || self.channels.len() >= MAX_CHANNELS {
                return Err(violation("it opens too many channels, or one that is not its own"));
            }
            self.channels.insert(number, ChannelState::default());
        }
        // Frames may still be under way for a channel that this side has forgotten.
        let Some(channel) = self.channels.get_mut(&number) else { return Ok(()) };
        match kind {
            DATA if channel.uncredited + length > WINDOW_BYTES => {
                return Err(violation("it ignores a window"));
            }
            DATA => {
                channel.uncredited += length;
                channel.received.extend(data);
            }
            CREDIT => channel.in_flight = channel.in_flight.saturating_sub(length),
            END => channel.has_ended = true,
            REFUSE => channel.is_refused = true,
            _ => {}
        }
        channel.changed.notify_all();
        Ok(())
    }
}

impl ChannelHandle {
    /// Ends both directions, also for a reader or writer that is waiting.
    pub fn close(&self) {
        let OpenChannel { link, number, .. } = &*self.0;
        if let Some(channel) = link.lock().channels.get_mut(number) {
            channel.has_ended = true;
            channel.is_refused = true;
            channel.changed.notify_all();
        }
        self.send(END, 0, &[]);
        self.send(REFUSE, 0, &[]);
    }

    /// Returns whether a write would fail.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        let state = self.0.link.lock();
        state.failure.is_some() || state.channels.get(&self.0.number).is_none_or(|channel| channel.is_refused)
    }

    fn send(&self, kind: u8, length: usize, data: &[u8]) {
        self.0.link.send(kind, self.0.number, length, data);
    }

    /// Calls `attempt` after each change of the channel, until it has a result or the link is closed.
    fn wait<T>(&self, mut attempt: impl FnMut(&mut ChannelState) -> Option<T>) -> io::Result<T> {
        let began = Instant::now();
        let mut state = self.0.link.lock();
        loop {
            let channel = state.channels.get_mut(&self.0.number).ok_or(ErrorKind::NotConnected)?;
            if let Some(result) = attempt(channel) {
                return Ok(result);
            }
            let changed = Arc::clone(&channel.changed);
            state.check()?;
            if began.elapsed() >= CHECK_INTERVAL {
                self.0.check.get().map_or(Ok(()), |check| check())?;
            }
            state = changed.wait_timeout(state, CHECK_INTERVAL).unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

impl Drop for OpenChannel {
    fn drop(&mut self) {
        self.link.lock().channels.remove(&self.number);
    }
}

impl Channel {
    /// Makes reads and writes call `check` while they wait for long.
    #[must_use]
    pub fn with_check(self, check: WaitCheck) -> Self {
        self.reader.0.0.check.get_or_init(|| check);
        self
    }

    #[must_use]
    pub fn handle(&self) -> ChannelHandle {
        self.reader.0.clone()
    }
}

impl Read for ChannelReader {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let (count, credit) = self.0.wait(|channel| {
            if channel.received.is_empty() && !channel.has_ended && !to.is_empty() {
                return None;
            }
            let count = channel.received.read(to).unwrap_or(0);
            let taken = channel.uncredited - channel.received.len();
            let credit = if taken >= WINDOW_BYTES / 4 { taken } else { 0 };
            channel.uncredited -= credit;
            Some((count, credit))
        })?;
        if credit > 0 {
            self.0.send(CREDIT, credit, &[]);
        }
        Ok(count)
    }
}

impl Drop for ChannelReader {
    fn drop(&mut self) {
        self.0.send(REFUSE, 0, &[]);
    }
}

impl Write for ChannelWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.0.link.check()?;
        let count = self.0.wait(|channel| {
            if channel.is_refused {
                return Some(Err(ErrorKind::BrokenPipe));
            }
            let count = bytes.len().min(MAX_DATA_BYTES).min(WINDOW_BYTES - channel.in_flight);
            channel.in_flight += count;
            (count > 0 || bytes.is_empty()).then_some(Ok(count))
        })??;
        self.0.send(DATA, count, &bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for ChannelWriter {
    fn drop(&mut self) {
        self.0.send(END, 0, &[]);
    }
}
