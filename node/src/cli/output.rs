//! Prints results on the standard output, and notices for people on the standard error.

use std::io::Write as _;

use serde::Serialize;

use super::{Failure, table};

/// Prints one line: a sentence, or an id for scripts.
pub fn print(text: &str) -> Result<(), Failure> {
    writeln!(std::io::stdout(), "{}", table::sanitize(text))?;
    Ok(())
}

/// Prints JSON on several lines.
pub fn print_json(value: &impl Serialize) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    serde_json::to_writer_pretty(&mut out, value).map_err(std::io::Error::from)?;
    writeln!(out)?;
    Ok(())
}

/// Prints JSON on one line.
pub fn print_json_line(value: &impl Serialize) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    serde_json::to_writer(&mut out, value).map_err(std::io::Error::from)?;
    writeln!(out)?;
    out.flush()?;
    Ok(())
}

/// Prints a message on the standard error. Further lines are indented. Write errors are ignored: after the
/// terminal is gone, nobody reads it.
pub fn notice(text: &str) {
    let mut stderr = std::io::stderr();
    for (at, line) in text.lines().enumerate() {
        let prefix = if at == 0 { "troupe: " } else { "  " };
        let _ignored = writeln!(stderr, "{prefix}{}", table::sanitize(line));
    }
}

/// Prints the result of a change: as JSON, or as a sentence.
pub fn print_result(result: &impl Serialize, sentence: &str, json: bool) -> Result<(), Failure> {
    if json { print_json(result) } else { print(sentence) }
}
