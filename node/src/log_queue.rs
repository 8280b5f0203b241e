//! Takes all that a running node prints to stderr, so that only one thread ever waits for the reader
//! (docs/adr/0100).

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, ErrorKind, Write};
use std::panic::PanicHookInfo;
use std::time::{Duration, Instant};

use common::tasks::{Task, TaskBoard};
use parking_lot::{Condvar, Mutex};
use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;

/// The tracing target of the line that reports dropped lines.
pub(crate) const REPORT_TARGET: &str = module_path!();

/// The writing thread holds at most as much again.
const MAX_BYTES: usize = 4 << 20;
/// Further room for what must not give way to a flood: panics, the last error, and the report of dropped lines.
const RESERVED_BYTES: usize = 256 << 10;
/// How long a line may wait for the reader before health names it, or before the process ends without it.
const PATIENCE: Duration = Duration::from_secs(5);
/// A panic may abort the process, so its message gets a moment to leave.
const PANIC_PATIENCE: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Like stderr, the queue belongs to the process.
static STATE: Mutex<State> = Mutex::new(State {
    is_started: false,
    queued: Vec::new(),
    writing_since: None,
    error: None,
    dropped: 0,
    last_drop: None,
});
static HAS_LINES: Condvar = Condvar::new();
/// Notified when all lines are written, and when a write fails.
static SETTLED: Condvar = Condvar::new();

struct State {
    is_started: bool,
    queued: Vec<u8>,
    /// When the thread began with its present line. None while it has nothing to write.
    writing_since: Option<Instant>,
    /// Why the last try to write the present line failed.
    error: Option<ErrorKind>,
    dropped: u64,
    last_drop: Option<Instant>,
}

#[derive(Debug, thiserror::Error)]
enum LogFailure {
    #[error("stderr refuses lines: {cause}; {dropped} dropped since the node's start")]
    Refused { cause: ErrorKind, dropped: u64 },
    #[error("stderr has taken no line for {seconds} s; {dropped} dropped since the node's start")]
    Stalled { seconds: u64, dropped: u64 },
    #[error("stderr takes lines too slowly; {dropped} dropped since the node's start")]
    Slow { dropped: u64 },
}

/// Starts the writing thread, and sends panics and notices through the queue. A second call does nothing.
pub(crate) fn start() -> io::Result<()> {
    let mut state = STATE.lock();
    if state.is_started {
        return Ok(());
    }
    std::thread::Builder::new().name("log".to_owned()).spawn(write_queued_lines)?;
    state.is_started = true;

    std::panic::set_hook(Box::new(report_panic));
    client::output::redirect_notices(|line| push(line.as_bytes(), MAX_BYTES + RESERVED_BYTES));
    Ok(())
}

/// Waits for the queued lines when it is dropped, which also happens if the main thread panics.
pub(crate) struct FlushGuard;

impl Drop for FlushGuard {
    fn drop(&mut self) {
        flush(PATIENCE);
    }
}

/// The queue as the output of `tracing`, which writes each line with one call.
#[derive(Clone, Copy)]
pub(crate) struct QueueWriter {
    limit: usize,
}

impl Default for QueueWriter {
    fn default() -> Self {
        Self { limit: MAX_BYTES }
    }
}

impl MakeWriter<'_> for QueueWriter {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        if event.target() == REPORT_TARGET { Self { limit: MAX_BYTES + RESERVED_BYTES } } else { *self }
    }
}

impl Write for QueueWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        push(line, self.limit);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn dropped_lines() -> u64 {
    STATE.lock().dropped
}

/// Tells health how the log stands, until the future is dropped. The writing thread cannot, because it may hang.
pub(crate) async fn watch(board: TaskBoard) {
    loop {
        board.record(Task::Logging, &check());
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn check() -> Result<(), LogFailure> {
    let State { writing_since, error, dropped, last_drop, .. } = *STATE.lock();
    if let Some(cause) = error {
        return Err(LogFailure::Refused { cause, dropped });
    }

    let waited = writing_since.map_or(Duration::ZERO, |since| since.elapsed());
    if waited >= PATIENCE {
        return Err(LogFailure::Stalled { seconds: waited.as_secs(), dropped });
    }

    if last_drop.is_some_and(|at| at.elapsed() < PATIENCE) {
        return Err(LogFailure::Slow { dropped });
    }
    Ok(())
}

fn push(line: &[u8], limit: usize) {
    let mut state = STATE.lock();
    if state.queued.len() + line.len() > limit {
        state.dropped += 1;
        state.last_drop = Some(Instant::now());
    } else {
        state.queued.extend_from_slice(line);
    }
    HAS_LINES.notify_one();
}

/// Waits at most `patience` until all lines are written. The time that the present line has already waited counts.
fn flush(patience: Duration) {
    let mut state = STATE.lock();
    let deadline = state.writing_since.unwrap_or_else(Instant::now) + patience;
    let is_writing = |state: &mut State| {
        state.error.is_none() && (state.writing_since.is_some() || !state.queued.is_empty())
    };
    SETTLED.wait_while_until(&mut state, is_writing, deadline);
}

/// Has the words of Rust's own hook, which people and programs search for.
fn report_panic(panic: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let name = thread.name().unwrap_or("<unnamed>");
    let backtrace = Backtrace::capture();
    let text = match backtrace.status() {
        BacktraceStatus::Captured => format!("thread '{name}' {panic}\nstack backtrace:\n{backtrace}\n"),
        _ => format!("thread '{name}' {panic}\n"),
    };

    push(text.as_bytes(), MAX_BYTES + RESERVED_BYTES);
    flush(PANIC_PATIENCE);
}

fn write_queued_lines() {
    let mut reported = 0;
    loop {
        let mut state = STATE.lock();
        while state.queued.is_empty() && state.dropped == reported {
            state.writing_since = None;
            SETTLED.notify_all();
            HAS_LINES.wait(&mut state);
        }
        state.writing_since = Some(Instant::now());
        let lines = std::mem::take(&mut state.queued);
        let dropped = state.dropped;
        drop(state);

        // The report enters the emptied queue, so it stands where the lines are missing.
        if dropped > reported {
            tracing::warn!(lines = dropped - reported, "dropped log lines, because stderr did not take them");
            reported = dropped;
        }

        // A pipe keeps short writes whole, even if other processes write to it too.
        lines.split_inclusive(|byte| *byte == b'\n').for_each(write_line);
    }
}

/// Tries until the whole line is written, because a full disk may get room and a pipe a new reader.
fn write_line(mut rest: &[u8]) {
    while !rest.is_empty() {
        match io::stderr().write(rest).map_err(|error| error.kind()) {
            Ok(0) => wait_to_retry(Some(ErrorKind::WriteZero)),
            Ok(count) => rest = &rest[count..],
            Err(ErrorKind::Interrupted) => {}
            // Another process has made the shared pipe non-blocking, and it is full.
            Err(ErrorKind::WouldBlock) => wait_to_retry(None),
            Err(cause) => wait_to_retry(Some(cause)),
        }
    }

    let mut state = STATE.lock();
    state.writing_since = Some(Instant::now());
    state.error = None;
}

fn wait_to_retry(error: Option<ErrorKind>) {
    STATE.lock().error = error;
    SETTLED.notify_all();

    #[allow(
        clippy::disallowed_methods,
        reason = "this thread has no runtime, and nothing announces room on a disk"
    )]
    std::thread::sleep(RETRY_INTERVAL);
}
