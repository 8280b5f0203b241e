//! Interleaves the output of several jobs on one stream. Each line is prefixed with its job's name, and
//! headings mark where steps start and end.

use std::cell::{Cell, RefCell};
use std::io::{IsTerminal as _, Write};

use common::duration;
use domain::{Action, AttemptId, StepSpec};

use crate::logs::screen::TerminalFilter;
use crate::logs::sink::Sink;
use crate::{Failure, colour, table};
use api_model::dto::StepEvent;

/// Lines longer than this many bytes are split.
#[doc(hidden)]
pub const MAX_LINE_BYTES: usize = 64 * 1024;
/// Job names are padded to at most this width. A longer name is printed in full and breaks the alignment.
const MAX_NAME_WIDTH: usize = 32;
/// ANSI colours that job names cycle through: cyan, green, yellow, blue, magenta.
const COLOURS: [u8; 5] = [36, 32, 33, 34, 35];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutputStream {
    Stdout,
    /// Used with `--json`, which reserves stdout for the result.
    Stderr,
}

impl OutputStream {
    fn stream(self) -> Box<dyn Write> {
        match self {
            Self::Stdout => Box::new(std::io::stdout()),
            Self::Stderr => Box::new(std::io::stderr()),
        }
    }

    fn is_terminal(self) -> bool {
        match self {
            Self::Stdout => std::io::stdout().is_terminal(),
            Self::Stderr => std::io::stderr().is_terminal(),
        }
    }
}

/// A callback that looks up a job's steps, which may not be known until the job starts.
pub type StepLookup = Box<dyn Fn() -> Vec<StepSpec>>;

/// Maximum number of script lines to print below a step's heading.
const MAX_SCRIPT_LINES: usize = 10;

pub struct JobOutput {
    steps: StepLookup,
    step_started_at: Cell<u64>,
    stream: OutputStream,
    terminal: bool,
    prefix: String,
    rest: RefCell<Vec<u8>>,
}

impl JobOutput {
    /// Creates the printer for one job. `nth` is the job's index and selects its colour. The name is padded
    /// to `width`, so that the output of all jobs lines up.
    #[must_use]
    pub fn new(stream: OutputStream, name: &str, nth: usize, width: usize, steps: StepLookup) -> Self {
        let name = table::sanitize(name);
        let width = width.min(MAX_NAME_WIDTH);
        let terminal = stream.is_terminal();
        let prefix = match terminal && colour::is_allowed() {
            true => format!("\u{1b}[{}m{name:width$} |\u{1b}[0m ", COLOURS[nth % COLOURS.len()]),
            false => format!("{name:width$} | "),
        };
        Self { steps, step_started_at: Cell::new(0), stream, terminal, prefix, rest: RefCell::default() }
    }

    fn line(&self, line: &[u8]) -> Result<(), Failure> {
        let mut whole = self.prefix.clone().into_bytes();
        if self.terminal {
            whole.extend_from_slice(for_terminal(line).as_bytes());
        } else {
            whole.extend_from_slice(line);
        }
        whole.push(b'\n');
        let mut out = self.stream.stream();
        out.write_all(&whole)?;
        Ok(out.flush()?)
    }

    /// Prints a step heading, in bold on a terminal.
    fn print_heading(&self, text: &str) -> Result<(), Failure> {
        let text = table::sanitize(text);
        self.line(if self.terminal { format!("\u{1b}[1m{text}\u{1b}[0m") } else { text }.as_bytes())
    }
}

/// Returns a step's name and the script lines to print below it. Omits a one-line script that the name
/// already shows.
fn name_and_script(step: &StepSpec) -> (String, Vec<&str>) {
    let script = match &step.action {
        // Skip scripts that the job's log already shows with their expressions evaluated.
        Action::Run { script, .. } if !workflow::steps::is_logged_evaluated(script) => {
            script.trim_end().lines().collect()
        }
        _ => Vec::new(),
    };
    let is_name = |line: &&str| step.name.strip_prefix("Run ") == Some(line);
    let says_all = script.len() == 1 && script.first().is_some_and(is_name);
    (step.name.clone(), if says_all { Vec::new() } else { script })
}

impl Sink for JobOutput {
    fn step(&self, _: AttemptId, event: &StepEvent) -> Result<(), Failure> {
        self.end()?;
        let steps = (self.steps)();
        let (name, script) = steps
            .get((event.step as usize).wrapping_sub(1))
            .map_or_else(|| (event.name.clone(), Vec::new()), name_and_script);
        let number = if steps.is_empty() {
            format!("[{}]", event.step)
        } else {
            format!("[{}/{}]", event.step, steps.len())
        };
        let Some(outcome) = &event.outcome else {
            self.step_started_at.set(event.at);
            self.print_heading(&format!("{number} {name}"))?;
            for line in script.iter().take(MAX_SCRIPT_LINES) {
                self.line(format!("  $ {}", table::sanitize(line)).as_bytes())?;
            }
            let more = script.len().saturating_sub(MAX_SCRIPT_LINES);
            return if more > 0 { self.line(format!("  ... {more} more lines").as_bytes()) } else { Ok(()) };
        };
        let code = event.exit_code.filter(|code| *code != 0).map(|code| format!(" with exit code {code}"));
        let outcome = outcome.replace('_', " ") + &code.unwrap_or_default();
        match self.step_started_at.replace(0) {
            0 => self.print_heading(&format!("{number} {name}: {outcome}")),
            step_started_at => {
                let took = duration::format(event.at.saturating_sub(step_started_at));
                self.print_heading(&format!("{number} {outcome} after {took}"))
            }
        }
    }

    fn put(&self, _: AttemptId, _: u64, bytes: &[u8]) -> Result<(), Failure> {
        let mut rest = self.rest.borrow_mut();
        rest.extend_from_slice(bytes);
        take_lines(&mut rest, |line| self.line(line))
    }

    fn end(&self) -> Result<(), Failure> {
        let rest = std::mem::take(&mut *self.rest.borrow_mut());
        if rest.is_empty() { Ok(()) } else { self.line(&rest) }
    }
}

/// Removes complete lines from `rest` and passes them to `each`. Splits lines that exceed `MAX_LINE_BYTES`.
#[doc(hidden)]
pub fn take_lines(
    rest: &mut Vec<u8>,
    mut each: impl FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut begin = 0;
    loop {
        let left = &rest[begin..];
        let part = &left[..left.len().min(MAX_LINE_BYTES)];
        match part.iter().position(|byte| *byte == b'\n') {
            Some(end) => {
                each(&part[..end])?;
                begin += end + 1;
            }
            None if part.len() == MAX_LINE_BYTES => {
                each(part)?;
                begin += MAX_LINE_BYTES;
            }
            None => break,
        }
    }
    rest.drain(..begin);
    Ok(())
}

/// Strips terminal control sequences except colours, and drops text that a carriage return would overwrite.
#[doc(hidden)]
pub fn for_terminal(line: &[u8]) -> String {
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    let line = line.rsplit(|byte| *byte == b'\r').next().unwrap_or_default();
    let mut screen = TerminalFilter::default();
    let mut text = screen.push(line);
    text.push_str(screen.end().trim_end_matches('\n'));
    text
}
