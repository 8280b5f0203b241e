//! Implements `--grep`: a log sink that forwards only the lines matching a pattern.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use domain::AttemptId;
use regex::bytes::Regex;

use super::super::Failure;
use super::sink::Sink;

/// Lines longer than this many bytes are split, and each part is matched separately.
const MAX_LINE_BYTES: usize = 1 << 20;

pub struct Grep {
    pattern: Regex,
    to: Box<dyn Sink>,
    found: Rc<Cell<bool>>,
    now: Cell<Option<u64>>,
    line: RefCell<Vec<u8>>,
    /// Attempt, offset and time of the line's first byte.
    start: Cell<Option<(AttemptId, u64, Option<u64>)>>,
}

impl Grep {
    /// Creates a filter that forwards matching lines to `to` and sets `found` on the first match.
    pub fn new(pattern: Regex, to: Box<dyn Sink>, found: Rc<Cell<bool>>) -> Self {
        Self { pattern, to, found, now: Cell::default(), line: RefCell::default(), start: Cell::default() }
    }

    fn end_line(&self, line: &mut Vec<u8>) -> Result<(), Failure> {
        line.pop_if(|last| *last == b'\n');
        // Strip colour codes before matching, because compilers put them in the middle of `error: ...`.
        if let Some((attempt, offset, time)) = self.start.take()
            && self.pattern.is_match(&common::ansi::strip(line.strip_suffix(b"\r").unwrap_or(line)))
        {
            self.found.set(true);
            line.push(b'\n');
            time.into_iter().for_each(|at| self.to.time(at));
            self.to.put(attempt, offset, line)?;
        }
        line.clear();
        Ok(())
    }
}

impl Sink for Grep {
    fn put(&self, attempt: AttemptId, mut offset: u64, bytes: &[u8]) -> Result<(), Failure> {
        let mut line = self.line.borrow_mut();
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.start.update(|start| start.or(Some((attempt, offset, self.now.get()))));
            line.extend_from_slice(part);
            offset += part.len() as u64;
            if part.ends_with(b"\n") || line.len() >= MAX_LINE_BYTES {
                self.end_line(&mut line)?;
            }
        }
        Ok(())
    }

    fn time(&self, at: u64) {
        self.now.set(Some(at));
    }

    fn step(&self, _: AttemptId, _: &api_model::dto::StepEvent) -> Result<(), Failure> {
        self.end()
    }

    fn end(&self) -> Result<(), Failure> {
        self.end_line(&mut self.line.borrow_mut())?;
        self.to.end()
    }
}
