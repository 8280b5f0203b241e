//! Prints results to stdout and notices to stderr.

use std::io::{self, IsTerminal as _, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::Serialize;

use super::{Failure, jq, table};

/// The filter of `--jq`. Like stdout, it belongs to the process.
static FILTER: OnceLock<jq::Filter> = OnceLock::new();
static IS_CLOSED: AtomicBool = AtomicBool::new(false);

/// Passes all JSON that is printed from now on through the filter.
pub(crate) fn set_filter(filter: jq::Filter) {
    FILTER.get_or_init(|| filter);
}

pub(crate) fn has_filter() -> bool {
    FILTER.get().is_some()
}

/// The standard output for results of a limited size. Once its reader has gone, as `head` does, it drops the rest. The
/// command thus finishes its work, and has its usual exit code.
pub struct Results;

impl Write for Results {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        note_closed_pipe(io::stdout().write_all(bytes)).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        note_closed_pipe(io::stdout().flush())
    }
}

fn note_closed_pipe(written: io::Result<()>) -> io::Result<()> {
    if written.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::BrokenPipe) {
        IS_CLOSED.store(true, Ordering::Relaxed);
        return Ok(());
    }
    written
}

/// Returns whether [`Results`] has lost its reader. A command that would print without end must then stop.
pub fn is_closed() -> bool {
    IS_CLOSED.load(Ordering::Relaxed)
}

/// Prints one line to stdout, with terminal control characters replaced.
pub fn print(text: &str) -> Result<(), Failure> {
    Ok(writeln!(Results, "{}", table::sanitize(text))?)
}

/// Prints a value that programs read: exactly into a pipe, and with only its tabs and line ends on a terminal.
pub fn print_value(text: &str) -> Result<(), Failure> {
    write_value(&mut Results, text)
}

fn write_value(out: &mut impl Write, text: &str) -> Result<(), Failure> {
    let is_terminal = io::stdout().is_terminal();
    let is_unsafe = |c| is_terminal && table::is_terminal_control(c) && !matches!(c, '\t' | '\n');
    Ok(writeln!(out, "{}", text.replace(is_unsafe, "\u{fffd}"))?)
}

/// Pretty-prints a value as JSON.
pub fn print_json(value: &impl Serialize) -> Result<(), Failure> {
    write_json(&mut Results, &serde_json::to_string_pretty(value).map_err(io::Error::from)?)
}

/// Prints a value as one line of a stream of JSON. Fails if the reader has gone.
pub fn print_json_line(value: &impl Serialize) -> Result<(), Failure> {
    write_json(&mut io::stdout(), &serde_json::to_string(value).map_err(io::Error::from)?)
}

/// Writes encoded JSON, or what `--jq` makes of it.
pub(crate) fn write_json(out: &mut impl Write, json: &str) -> Result<(), Failure> {
    match FILTER.get() {
        Some(filter) => filter.apply(json, |result| write_value(out, &result))?,
        None => writeln!(out, "{json}")?,
    }
    Ok(out.flush()?)
}

/// Prints a message to stderr with the prefix `troupe: `, and indents its further lines. Ignores write
/// errors, because there is nowhere to report them.
pub fn notice(text: &str) {
    for (at, line) in text.lines().enumerate() {
        let prefix = if at == 0 { "troupe: " } else { "  " };
        let line = format!("{prefix}{}\n", table::sanitize(line));
        match NOTICE_WRITER.get() {
            Some(write) => write(&line),
            None => drop(io::stderr().write_all(line.as_bytes())),
        }
    }
}

static NOTICE_WRITER: OnceLock<fn(&str)> = OnceLock::new();

/// Gives the lines of all later notices to `write`. A process that runs a node must not wait for stderr.
pub fn redirect_notices(write: fn(&str)) {
    NOTICE_WRITER.get_or_init(|| write);
}

/// Prints each warning as a [`notice`].
pub fn warn(warnings: impl IntoIterator<Item: std::fmt::Display>) {
    for warning in warnings {
        notice(&format!("warning: {warning}"));
    }
}

/// Prints `result` as JSON if `json` is set, and `sentence` otherwise.
pub fn print_result(result: &impl Serialize, sentence: &str, json: bool) -> Result<(), Failure> {
    if json { print_json(result) } else { print(sentence) }
}
