//! Writes job output to stdout: unchanged, filtered for a terminal, or as JSON.

use std::cell::{Cell, RefCell};
use std::io::{IsTerminal as _, Write as _};
use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common::duration;
use domain::AttemptId;
use serde_json::json;

use super::screen::TerminalFilter;
use crate::{Failure, output, table};
use api_model::dto::StepEvent;
use api_model::log_times::{LineTimestamper, timestamp};

/// Receives the output of attempts, in order.
pub trait Sink {
    /// Writes a chunk of an attempt's output. `offset` is the chunk's byte position in the log.
    fn put(&self, attempt: AttemptId, offset: u64, bytes: &[u8]) -> Result<(), Failure>;

    /// Sets the time of the output that follows, in milliseconds since 1970.
    fn time(&self, _: u64) {}

    /// Reports that a step started or ended.
    fn step(&self, _: AttemptId, _: &StepEvent) -> Result<(), Failure> {
        Ok(())
    }

    /// Flushes buffered output. Called before anything else is printed to the same stream.
    fn end(&self) -> Result<(), Failure>;
}

/// Returns the sink for stdout. It writes JSON lines with `json`, and otherwise text with `label` before each
/// chunk. Text for a terminal is filtered unless `raw` is set.
#[must_use]
pub fn for_stdout(json: bool, raw: bool, label: Rc<RefCell<String>>) -> Box<dyn Sink> {
    if json {
        return Box::<JsonSink>::default();
    }
    let terminal = std::io::stdout().is_terminal();
    // Hide step headings if only stderr is a terminal. In `troupe logs | less`, they would bypass the pager.
    let shows_steps = terminal || !std::io::stderr().is_terminal();
    Box::new(TextSink {
        screen: (terminal && !raw).then(RefCell::default),
        label,
        shows_steps,
        ..TextSink::default()
    })
}

#[derive(Default)]
struct JsonSink {
    now: Cell<Option<u64>>,
}

impl Sink for JsonSink {
    fn put(&self, attempt: AttemptId, offset: u64, bytes: &[u8]) -> Result<(), Failure> {
        let mut piece = json!({ "attempt": attempt.to_string(), "offset": offset });
        match std::str::from_utf8(bytes) {
            Ok(text) => piece["text"] = text.into(),
            Err(_) => piece["base64"] = STANDARD.encode(bytes).into(),
        }
        if let Some(at) = self.now.get() {
            piece["at"] = at.into();
        }
        output::print_json_line(&piece)
    }

    fn time(&self, at: u64) {
        self.now.set(Some(at));
    }

    fn end(&self) -> Result<(), Failure> {
        Ok(())
    }
}

#[derive(Default)]
struct TextSink {
    screen: Option<RefCell<TerminalFilter>>,
    label: Rc<RefCell<String>>,
    now: Cell<Option<u64>>,
    stamps: RefCell<LineTimestamper>,
    within_line: Cell<bool>,
    shows_steps: bool,
    /// The attempt, step number and time of the last step event, used to compute a step's duration.
    started: Cell<Option<(AttemptId, u32, u64)>>,
}

impl Sink for TextSink {
    fn put(&self, _: AttemptId, _: u64, bytes: &[u8]) -> Result<(), Failure> {
        let mut text = self.label.borrow().as_bytes().to_vec();
        match self.now.get() {
            Some(at) => self.stamps.borrow_mut().push(at, bytes, &mut text),
            None => text.extend_from_slice(bytes),
        }
        if let Some(screen) = &self.screen {
            text = screen.borrow_mut().push(&text).into_bytes();
        }
        self.within_line.set(!bytes.ends_with(b"\n"));
        let mut out = std::io::stdout().lock();
        out.write_all(&text)?;
        Ok(out.flush()?)
    }

    fn time(&self, at: u64) {
        self.now.set(Some(at));
    }

    fn step(&self, attempt: AttemptId, event: &StepEvent) -> Result<(), Failure> {
        self.end()?;
        let started = self.started.replace(Some((attempt, event.step, event.at)));
        let started = started.filter(|(of, step, _)| (*of, *step) == (attempt, event.step));
        if self.shows_steps {
            // Start the heading on a new line, because stdout and stderr may go to the same file.
            let newline = if self.within_line.take() { "\n" } else { "" };
            let heading = table::sanitize(&heading(event, started.map(|(.., at)| at)));
            let _ignored = writeln!(std::io::stderr(), "{newline}{heading}");
        }
        Ok(())
    }

    fn end(&self) -> Result<(), Failure> {
        let rest = match &self.screen {
            Some(screen) => screen.borrow_mut().end(),
            None if self.now.get().is_some() && self.within_line.get() => "\n".to_owned(),
            None => return Ok(()),
        };
        self.within_line.set(false);
        self.stamps.take();
        let mut out = std::io::stdout().lock();
        out.write_all(rest.as_bytes())?;
        Ok(out.flush()?)
    }
}

fn heading(event: &StepEvent, started_at: Option<u64>) -> String {
    let step = format!("--> [{}] {}", event.step, event.name);
    let step = step.trim_end();
    let Some(outcome) = &event.outcome else { return format!("{step}: started at {}", timestamp(event.at)) };
    let code = event.exit_code.filter(|code| *code != 0).map(|code| format!(" with exit code {code}"));
    let took = started_at.map(|at| format!(" after {}", duration::format(event.at.saturating_sub(at))));
    format!("{step}: {}{}{}", outcome.replace('_', " "), code.unwrap_or_default(), took.unwrap_or_default())
}
