//! Prints human-readable tables and `name: value` lists.
//!
//! Titles, names and messages are untrusted and could contain terminal control characters, so all values go
//! through [`sanitize`].

use std::io::Write as _;
use std::ops::Range;

use comfy_table::presets::NOTHING;

use super::{Failure, colour, output};

/// Names of the columns and fields that hold a state or severity, and are therefore coloured.
const STATE_COLUMNS: [&str; 3] = ["state", "outcome", "said"];

/// Prints a table without borders, with columns two spaces apart and headings in capitals.
pub fn print(columns: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Result<(), Failure> {
    let mut table = comfy_table::Table::new();
    table.load_style(NOTHING);
    table.set_header(columns.iter().map(|column| column.to_uppercase()));
    let rows: Vec<Vec<_>> = rows.map(|row| row.iter().map(|cell| sanitize(cell)).collect()).collect();
    table.add_rows(&rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    let mut out = output::Results;
    let state_column = columns.iter().position(|column| STATE_COLUMNS.contains(column));
    let mut lines = table.lines();
    writeln!(out, "{}", colour::paint_heading(lines.next().unwrap_or_default().trim_end()))?;
    for (index, mut line) in lines.enumerate() {
        // Add colours after the layout is done, because escape codes would count towards the column width.
        if let Some(cell) =
            state_column.and_then(|column| last_cell_range(&line, rows.get(index)?.get(..=column)?))
        {
            line.replace_range(cell.clone(), &colour::paint_state(&line[cell]));
        }
        writeln!(out, "{}", line.trim_end())?;
    }
    Ok(())
}

/// Returns the byte range of the last of `cells` in a rendered table line that starts with those cells.
#[doc(hidden)]
pub fn last_cell_range(line: &str, cells: &[String]) -> Option<Range<usize>> {
    cells.iter().try_fold(0..0, |previous, cell| {
        let start = previous.end + line[previous.end..].find(cell)?;
        Some(start..start + cell.len())
    })
}

/// Prints one line per field, `name: value`. Leaves out fields without a value.
pub fn print_fields(fields: &[(&str, String)]) -> Result<(), Failure> {
    let shown = || fields.iter().filter(|(_, value)| !value.is_empty());
    let width = shown().map(|(name, _)| name.len() + 1).max().unwrap_or(0);
    let mut out = output::Results;
    for (name, value) in shown() {
        for (at, line) in value.lines().enumerate() {
            let line = if STATE_COLUMNS.contains(name) {
                colour::paint_state(&sanitize(line))
            } else {
                sanitize(line)
            };
            let name = if at == 0 { format!("{name}:") } else { String::new() };
            writeln!(out, "{name:width$}  {line}")?;
        }
    }
    Ok(())
}

/// True for characters that control a terminal or change the direction of the text after them.
#[must_use]
pub fn is_terminal_control(c: char) -> bool {
    c.is_control()
        || common::text::is_direction_control(c)
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}' | '\u{2029}')
}

/// Replaces terminal control characters, including newlines, with U+FFFD.
#[must_use]
pub fn sanitize(text: &str) -> String {
    text.chars().map(|c| if is_terminal_control(c) { '\u{fffd}' } else { c }).collect()
}

/// Joins the lines of a text with spaces.
#[must_use]
pub fn one_line(text: &str) -> String {
    Vec::from_iter(text.lines().map(str::trim)).join(" ")
}

/// Returns the text, or `-` if it is missing or empty.
#[must_use]
pub fn or_dash(text: Option<&str>) -> String {
    text.filter(|text| !text.is_empty()).unwrap_or("-").to_owned()
}
