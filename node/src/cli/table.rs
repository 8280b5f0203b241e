//! Prints answers: tables and fields for people, JSON for programs.
//!
//! Text from other people (titles, names, messages) must not control the terminal, so all of it goes through
//! [`plain`].

use std::io::Write as _;
use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use comfy_table::presets::NOTHING;
use pages::text::relative;
use serde::Serialize;

use super::{Failure, colour};

/// Columns and fields whose values are coloured.
const STATES: [&str; 3] = ["state", "outcome", "said"];

/// Prints a table without borders, with columns two spaces apart and headings in capitals.
pub fn table(columns: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Result<(), Failure> {
    let mut table = comfy_table::Table::new();
    table.load_style(NOTHING);
    table.set_header(columns.iter().map(|column| column.to_uppercase()));
    let rows: Vec<Vec<_>> = rows.map(|row| row.iter().map(|cell| plain(cell)).collect()).collect();
    table.add_rows(&rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    let mut out = std::io::stdout().lock();
    let state_column = columns.iter().position(|column| STATES.contains(column));
    let mut lines = table.lines();
    writeln!(out, "{}", colour::heading(lines.next().unwrap_or_default().trim_end()))?;
    for (index, mut line) in lines.enumerate() {
        // Colours come after the layout, which would count their bytes as text.
        if let Some(cell) = state_column.and_then(|column| last_cell(&line, rows.get(index)?.get(..=column)?))
        {
            line.replace_range(cell.clone(), &colour::state(&line[cell]));
        }
        writeln!(out, "{}", line.trim_end())?;
    }
    Ok(())
}

/// Returns where the last of the cells is, in a line that starts with them.
fn last_cell(line: &str, cells: &[String]) -> Option<Range<usize>> {
    cells.iter().try_fold(0..0, |previous, cell| {
        let start = previous.end + line[previous.end..].find(cell)?;
        Some(start..start + cell.len())
    })
}

/// Prints one line per field, `name: value`. Leaves out fields without a value.
pub fn fields(fields: &[(&str, String)]) -> Result<(), Failure> {
    let shown = || fields.iter().filter(|(_, value)| !value.is_empty());
    let width = shown().map(|(name, _)| name.len() + 1).max().unwrap_or(0);
    let mut out = std::io::stdout().lock();
    for (name, value) in shown() {
        for (at, line) in value.lines().enumerate() {
            let line = if STATES.contains(name) { colour::state(&plain(line)) } else { plain(line) };
            let name = if at == 0 { format!("{name}:") } else { String::new() };
            writeln!(out, "{name:width$}  {line}")?;
        }
    }
    Ok(())
}

/// Prints one line: a sentence, or an id for scripts.
pub fn print(text: &str) -> Result<(), Failure> {
    writeln!(std::io::stdout(), "{}", plain(text))?;
    Ok(())
}

/// Prints JSON on several lines.
pub fn pretty(value: &impl Serialize) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    serde_json::to_writer_pretty(&mut out, value).map_err(std::io::Error::from)?;
    writeln!(out)?;
    Ok(())
}

/// Prints JSON on one line.
pub fn line(value: &impl Serialize) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    serde_json::to_writer(&mut out, value).map_err(std::io::Error::from)?;
    writeln!(out)?;
    out.flush()?;
    Ok(())
}

/// True for characters that control a terminal or change the direction of the text after them.
#[must_use]
pub fn steers(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns the text on one line, with the characters that control a terminal replaced.
#[must_use]
pub fn plain(text: &str) -> String {
    text.chars().map(|c| if steers(c) { '\u{fffd}' } else { c }).collect()
}

/// Joins the lines of a text with spaces.
#[must_use]
pub fn one_line(text: &str) -> String {
    Vec::from_iter(text.lines().map(str::trim)).join(" ")
}

/// Returns the text, or `-` if there is none.
#[must_use]
pub fn or_dash(text: Option<&str>) -> String {
    text.filter(|text| !text.is_empty()).unwrap_or("-").to_owned()
}

/// Returns the time in milliseconds since 1970.
#[must_use]
pub fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

/// Formats how long ago something was; `-` if it has not happened.
#[must_use]
pub fn age(at: Option<u64>) -> String {
    at.map_or_else(|| "-".to_owned(), |at| duration(now().saturating_sub(at)))
}

/// Formats a time relative to the present; `-` if there is none.
#[must_use]
pub fn when(at: Option<u64>) -> String {
    at.map_or_else(|| "-".to_owned(), |at| relative(at, now()))
}

/// Formats how long something took, or has taken so far; `-` if it has not started.
#[must_use]
pub fn took(from: Option<u64>, to: Option<u64>) -> String {
    from.map_or_else(|| "-".to_owned(), |from| duration(to.unwrap_or_else(now).saturating_sub(from)))
}

/// Formats milliseconds as `0.4s`, `12s`, `3m05s`, `2h07m` or `5d03h`.
#[must_use]
pub fn duration(millis: u64) -> String {
    let seconds = millis / 1000;
    match seconds {
        0..10 => format!("{}.{}s", seconds, millis % 1000 / 100),
        10..60 => format!("{seconds}s"),
        60..3600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        3600..86400 => format!("{}h{:02}m", seconds / 3600, seconds % 3600 / 60),
        _ => format!("{}d{:02}h", seconds / 86400, seconds % 86400 / 3600),
    }
}

/// Prints a message on the standard error. Further lines are indented. Write errors are ignored: after the
/// terminal is gone, nobody reads it.
pub fn say(text: &str) {
    let mut people = std::io::stderr();
    for (at, line) in text.lines().enumerate() {
        let begin = if at == 0 { "troupe: " } else { "  " };
        let _unread = writeln!(people, "{begin}{}", plain(line));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_steers_a_terminal_is_replaced() {
        let nasty = "a\u{1b}[31m\u{7}\u{9b}2J\u{202e}b\n\u{2066}ü";
        assert_eq!(plain(nasty), "a\u{fffd}[31m\u{fffd}\u{fffd}2J\u{fffd}b\u{fffd}\u{fffd}ü");
    }

    #[test]
    fn relative_times_go_both_ways() {
        let now = 1_000_000_000;
        let shown = [now + 900, now - 61_000, now + 599_990, 0].map(|at| relative(at, now));
        assert_eq!(shown, ["just now", "1 minute ago", "in 10 minutes", "12 days ago"]);
    }

    #[test]
    fn cell_is_not_confused_with_the_same_text_before_it() {
        assert_eq!(
            last_cell("ü failed  failed  x", &["ü failed".to_owned(), "failed".to_owned()]),
            Some(11..17)
        );
    }

    #[test]
    fn durations_are_short_at_every_size() {
        let shown = [0, 1_449, 9_999, 10_000, 59_999, 60_000, 185_000, 7_620_000, 442_800_000].map(duration);
        assert_eq!(shown, ["0.0s", "1.4s", "9.9s", "10s", "59s", "1m00s", "3m05s", "2h07m", "5d03h"]);
    }
}
