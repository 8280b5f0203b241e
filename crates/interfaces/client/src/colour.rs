//! Colours states and outcomes on a terminal. The state is always spelled out too, so colour is optional.

use std::io::IsTerminal as _;

use clap::builder::styling::{AnsiColor, Style};

/// Returns false if `NO_COLOR` is set (<https://no-color.org>), `TERM` is `dumb`, or the console is too old.
#[must_use]
pub fn is_allowed() -> bool {
    std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
        && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
        && crate::system::enable_ansi()
}

/// Returns the colour of a text that starts with a state, an outcome or a severity.
#[must_use]
pub fn for_state(text: &str) -> Option<AnsiColor> {
    match text.split([' ', ',', ':']).next()? {
        "succeeded" | "ready" => Some(AnsiColor::Green),
        "failing" | "failed" | "timed_out" | "lost" | "unreachable" | "unfit" | "error" => {
            Some(AnsiColor::Red)
        }
        "open" | "placed" | "starting" | "running" => Some(AnsiColor::Cyan),
        "queued" | "held" | "needs" | "paused" | "draining" | "drained" | "restarting" | "warning" => {
            Some(AnsiColor::Yellow)
        }
        "cancelled" | "skipped" => Some(AnsiColor::BrightBlack),
        _ => None,
    }
}

/// Wraps a state in its colour codes if stdout is a terminal and colours are allowed.
#[must_use]
pub fn paint_state(text: &str) -> String {
    paint(text, Style::new().fg_color(for_state(text).map(Into::into)))
}

/// Makes a heading bold if stdout is a terminal and colours are allowed.
#[must_use]
pub fn paint_heading(text: &str) -> String {
    paint(text, Style::new().bold())
}

fn paint(text: &str, style: Style) -> String {
    if std::io::stdout().is_terminal() && is_allowed() {
        format!("{style}{text}{style:#}")
    } else {
        text.to_owned()
    }
}
