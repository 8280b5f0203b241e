//! Renders a log: collapsible steps and groups, and numbered lines.
//!
//! log.js relies on this HTML structure. In all functions, `page` is the log's URL including a query, so
//! links can append a parameter such as `&line=`.

pub(crate) mod ansi;
pub(crate) mod lines;

use std::ops::Range;

use maud::{Markup, html};

use crate::html::Status;
pub use ansi::plain;
pub use lines::{Line, Mark, excerpt};

/// A step, or the output before or after the steps.
#[derive(Debug)]
pub struct Step {
    /// The HTML id, which stays the same while the log grows.
    pub id: String,
    pub name: String,
    /// Empty for an action.
    pub script: String,
    pub status: Option<Status>,
    /// How the step ended, such as "exit code 1". Empty for a successful or unfinished step.
    pub ending: String,
    pub duration: String,
    /// The range of the step's line numbers in the whole log.
    pub lines: Range<u64>,
    pub is_open: bool,
}

impl Step {
    /// Renders the step with those of its lines that are in `window`, and links to its other lines. `focus`
    /// is the line to scroll to.
    #[must_use]
    pub fn draw(&self, page: &str, window: &[Line], focus: Option<u64>) -> Markup {
        let at = |number| window.partition_point(|line| line.number < number);
        let shown = &window[at(self.lines.start)..at(self.lines.end)];
        let first = self.lines.start;
        let last = self.lines.end.saturating_sub(1);
        let start = shown.first().map_or(first, |line| line.number);
        let end = start + shown.len() as u64;
        html! {
            details.step id=(self.id) open[self.is_open] data-first=(first) data-last=(last) {
                summary {
                    @if let Some(status) = self.status { (status.icon()) } @else { span.icon {} }
                    span.step-name { (self.name) " " span.muted { (self.ending) } }
                    span.muted { (self.duration) }
                }
                @if !self.script.is_empty() { pre.script tabindex="0" title="The script of this step" { (self.script) } }
                div.output data-keep {
                    p.earlier hidden[start == first] {
                        a href={ (page) "&to=" (start.saturating_sub(1)) } { "Show earlier lines" }
                        a href={ (page) "&line=" (first) } { "Go to the first line" }
                    }
                    div.lines { (lines::grouped(page, shown, focus)) }
                    p.later hidden[end > last] {
                        a href={ (page) "&from=" (end) } { "Show more lines" }
                        a href={ (page) "&line=" (last) } { "Go to the last line" }
                    }
                }
                @if self.lines.is_empty() { p.no-output { "No output" } }
            }
        }
    }
}
