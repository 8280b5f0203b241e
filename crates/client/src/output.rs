//! Prints results to stdout and notices to stderr.

use std::io::Write as _;

use serde::Serialize;

use super::{Failure, table};

/// Prints one line to stdout, with terminal control characters replaced.
pub fn print(text: &str) -> Result<(), Failure> {
    writeln!(std::io::stdout(), "{}", table::sanitize(text))?;
    Ok(())
}

/// Pretty-prints a value as JSON.
pub fn print_json(value: &impl Serialize) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    serde_json::to_writer_pretty(&mut out, value).map_err(std::io::Error::from)?;
    writeln!(out)?;
    Ok(())
}

/// Prints a value as one line of JSON and flushes stdout.
pub fn print_json_line(value: &impl Serialize) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    serde_json::to_writer(&mut out, value).map_err(std::io::Error::from)?;
    writeln!(out)?;
    out.flush()?;
    Ok(())
}

/// Prints a message to stderr with the prefix `troupe: `, and indents its further lines. Ignores write
/// errors, because there is nowhere to report them.
pub fn notice(text: &str) {
    let mut stderr = std::io::stderr();
    for (at, line) in text.lines().enumerate() {
        let prefix = if at == 0 { "troupe: " } else { "  " };
        let _ignored = writeln!(stderr, "{prefix}{}", table::sanitize(line));
    }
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
