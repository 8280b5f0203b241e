//! Prints the output of several jobs on one stream: complete lines, each after its job's name, with the steps
//! between them.

use std::cell::{Cell, RefCell};
use std::io::{IsTerminal as _, Write};

use common::duration;
use domain::{Action, AttemptId, StepSpec};

use crate::cli::logs::screen::Screen;
use crate::cli::logs::sink::Sink;
use crate::cli::{Failure, colour, table};
use api::dto::StepEvent;

/// Longer lines are written in parts.
const MAX_LINE: usize = 64 * 1024;
/// Widest column for names; longer names shift their lines.
const MAX_NAME_WIDTH: usize = 32;
/// Colours of names, in turn: cyan, green, yellow, blue, magenta.
const COLOURS: [u8; 5] = [36, 32, 33, 34, 35];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutputStream {
    Stdout,
    /// The standard error, for when the standard output is for programs.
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

/// Returns the steps of a job. They are known once the job starts.
pub type StepLookup = Box<dyn Fn() -> Vec<StepSpec>>;

/// Maximum number of script lines to show.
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
    /// Prints lines for the job with this name, the `nth` of its run. Names are padded to `width` so that the
    /// lines align.
    #[must_use]
    pub fn new(stream: OutputStream, name: &str, nth: usize, width: usize, steps: StepLookup) -> Self {
        let (name, width, terminal) =
            (table::sanitize(name), width.min(MAX_NAME_WIDTH), stream.is_terminal());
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

    /// Prints a line that is not from the job; bold on a terminal.
    fn print_heading(&self, text: &str) -> Result<(), Failure> {
        let text = table::sanitize(text);
        self.line(if self.terminal { format!("\u{1b}[1m{text}\u{1b}[0m") } else { text }.as_bytes())
    }
}

/// Returns a step's name, and its script unless the name already shows all of it.
fn name_and_script(step: &StepSpec) -> (String, Vec<&str>) {
    let script = match &step.action {
        // The log itself has the other scripts.
        Action::Run { script, .. } if !workflow::steps::shows_values(script) => {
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
        let (name, script) =
            steps.get((event.step as usize).wrapping_sub(1)).map(name_and_script).unwrap_or_default();
        let number = format!("[{}/{}]", event.step, steps.len());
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

/// Removes complete lines from `rest` and passes them to `each`. Lines that are too long are passed in parts.
fn take_lines(rest: &mut Vec<u8>, mut each: impl FnMut(&[u8]) -> Result<(), Failure>) -> Result<(), Failure> {
    let mut begin = 0;
    loop {
        let left = &rest[begin..];
        let part = &left[..left.len().min(MAX_LINE)];
        match part.iter().position(|byte| *byte == b'\n') {
            Some(end) => {
                each(&part[..end])?;
                begin += end + 1;
            }
            None if part.len() == MAX_LINE => {
                each(part)?;
                begin += MAX_LINE;
            }
            None => break,
        }
    }
    rest.drain(..begin);
    Ok(())
}

/// Returns a line that is safe for a terminal, without text that a carriage return overwrote.
fn for_terminal(line: &[u8]) -> String {
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    let line = line.rsplit(|byte| *byte == b'\r').next().unwrap_or_default();
    let mut screen = Screen::default();
    let mut text = screen.push(line);
    text.push_str(screen.end().trim_end_matches('\n'));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_come_whole_however_they_are_cut_and_none_is_endless() {
        let long = "x".repeat(MAX_LINE + 1);
        let text = format!("one\n\n{long}\nlast");
        for size in [4093, 4096, text.len()] {
            let (mut rest, mut found) = (Vec::new(), Vec::new());
            for part in text.as_bytes().chunks(size) {
                rest.extend_from_slice(part);
                take_lines(&mut rest, |line| {
                    found.push(line.len());
                    Ok(())
                })
                .unwrap();
            }
            assert_eq!(found, [3, 0, MAX_LINE, 1], "in pieces of {size} bytes");
            assert_eq!(rest, b"last");
        }
    }

    #[test]
    fn a_terminal_is_not_steered_and_shows_what_was_written_last() {
        for (line, expected) in [
            ("plain\r", "plain"),
            ("10%\r50%\r100%", "100%"),
            ("\u{1b}[2Jgone", "gone"),
            ("\u{1b}[31mred", "\u{1b}[31mred\u{1b}[0m"),
        ] {
            assert_eq!(for_terminal(line.as_bytes()), expected, "{line:?}");
        }
    }
}
