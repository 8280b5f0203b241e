//! The spool of an agent. It keeps only what the node may not have yet, and slows a job down to the pace of its node.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const MAX_BYTES: usize = 16 << 20;
/// More than the pipes of a step hold.
const LAST_OUTPUT_BYTES: u64 = 4 << 20;

/// Cheap to clone. A write waits while the backlog is full.
#[derive(Clone, Default)]
pub struct Backlog(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The offset of the first of `bytes` in the whole spool.
    start: u64,
    bytes: VecDeque<u8>,
    /// Writes before this offset never wait.
    admitted_until: u64,
    is_closed: bool,
}

impl State {
    fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

impl Backlog {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.lock());
        self.0.changed.notify_all();
    }

    /// Makes room for what a step that has ended has left in its pipes. It would be dropped if it had to wait.
    pub fn admit_last_output(&self) {
        self.change(|state| state.admitted_until = state.end() + LAST_OUTPUT_BYTES);
    }

    /// Makes all further writes fail, so that the spool does not report a killed step as failed.
    pub fn close(&self) {
        self.change(|state| state.is_closed = true);
    }

    pub fn forget_before(&self, offset: u64) {
        self.change(|state| {
            let start = offset.clamp(state.start, state.end());
            state.bytes.drain(..(start - state.start) as usize);
            state.start = start;
        });
    }

    /// Returns at most `limit` bytes. They are empty if the backlog is closed or the time has passed. None if the offset is
    /// forgotten.
    pub fn read(&self, offset: u64, limit: usize, timeout: Duration) -> Option<Vec<u8>> {
        let is_idle = |state: &mut State| state.end() <= offset && !state.is_closed;
        let waited = self.0.changed.wait_timeout_while(self.lock(), timeout, is_idle);
        let state = waited.unwrap_or_else(PoisonError::into_inner).0;
        let from = offset.min(state.end()).checked_sub(state.start)? as usize;
        Some(state.bytes.range(from..state.bytes.len().min(from + limit)).copied().collect())
    }
}

impl Write for Backlog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let is_full = |state: &mut State| {
            state.bytes.len() + bytes.len() > MAX_BYTES
                && state.end() >= state.admitted_until
                && !state.is_closed
        };
        let mut state =
            self.0.changed.wait_while(self.lock(), is_full).unwrap_or_else(PoisonError::into_inner);
        if state.is_closed {
            return Err(ErrorKind::BrokenPipe.into());
        }
        state.bytes.extend(bytes);
        self.0.changed.notify_all();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_backlog_holds_a_write_until_there_is_room_or_its_step_has_ended() -> io::Result<()> {
        let releases: [fn(&Backlog); 3] =
            [|one| one.forget_before(4), Backlog::admit_last_output, Backlog::close];
        for (release, expected) in releases.into_iter().zip(["more", "more", ""]) {
            let mut backlog = Backlog::default();
            backlog.write_all(&vec![0; MAX_BYTES])?;
            let rest = || backlog.read(MAX_BYTES as u64, 9, Duration::from_millis(20));
            std::thread::scope(|scope| {
                scope.spawn(|| backlog.clone().write_all(b"more"));
                assert_eq!(rest(), Some(Vec::new()));
                release(&backlog);
            });
            assert_eq!(rest(), Some(expected.into()));
            backlog.forget_before(5);
            assert_eq!(backlog.read(4, 9, Duration::ZERO), None);
        }
        Ok(())
    }
}
