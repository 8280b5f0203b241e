//! Draws the lines of a log, and folds those between `::group::` and `::endgroup::`.

use std::ops::Range;

use chrono::DateTime;
use maud::{Markup, html};

use super::ansi::{coloured, linked, marked, plain};
use common::text::shorten;

/// Lines in an excerpt are truncated to this length.
const EXCERPT_CHARACTERS: usize = 400;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    Error,
    Warning,
    Notice,
}

#[derive(Debug, Clone)]
pub struct Line {
    pub number: u64,
    /// Milliseconds since 1970.
    pub at: u64,
    pub mark: Option<Mark>,
    /// The raw text, which may contain escape sequences and invalid UTF-8.
    pub bytes: Vec<u8>,
    /// What a search has found, as ranges in the [`plain`] text of [`Self::shown_bytes`].
    pub matches: Vec<Range<usize>>,
}

impl Line {
    /// Returns the raw text without the commands that begin and end a group.
    #[must_use]
    pub fn shown_bytes(&self) -> &[u8] {
        if self.ends_group() { &[] } else { self.group_title().unwrap_or(&self.bytes) }
    }

    fn strip_command(&self, command: &[u8]) -> Option<&[u8]> {
        let (head, rest) = self.bytes.trim_ascii_start().split_at_checked(command.len())?;
        head.eq_ignore_ascii_case(command).then_some(rest)
    }

    fn group_title(&self) -> Option<&[u8]> {
        self.strip_command(b"::group::").or_else(|| self.strip_command(b"##[group]"))
    }

    fn ends_group(&self) -> bool {
        self.strip_command(b"::endgroup::").or_else(|| self.strip_command(b"##[endgroup]")).is_some()
    }

    fn classes(&self, focus: Option<u64>) -> String {
        let kind = match self.mark {
            Some(Mark::Error) => " error",
            Some(Mark::Warning) => " warning",
            Some(Mark::Notice) => " note",
            None if self.ends_group() => " group-end",
            None if self.strip_command(b"troupe: ").is_some_and(is_post_heading) => " post-heading",
            None => "",
        };
        format!("line{kind}{}", if focus == Some(self.number) { " chosen" } else { "" })
    }

    /// Renders one line. `is_tab_stop` is false for most lines; otherwise keyboard users would need hundreds
    /// of key presses to get past a step.
    fn draw(&self, page: &str, focus: Option<u64>, is_tab_stop: bool) -> Markup {
        let id = format!("L{}", self.number);
        let has_focus = focus == Some(self.number);
        let time = DateTime::from_timestamp_millis(self.at as i64).unwrap_or_default();
        let text = html! {
            time { (time.format("%H:%M:%S%.3f").to_string()) }
            samp {
                @if self.matches.is_empty() { (self.group_title().map_or_else(|| linked(&self.bytes), coloured)) }
                @else { (marked(self.shown_bytes(), &self.matches)) }
            }
        };
        html! {
            @if self.group_title().is_some() {
                summary class=(self.classes(focus)) id=(id) autofocus[has_focus] { span { (self.number) } (text) }
            } @else {
                // `autofocus` scrolls without a script, and makes a screen reader begin here.
                div class=(self.classes(focus)) id=(id) tabindex=[has_focus.then_some(-1)] autofocus[has_focus] {
                    a href={ (page) "&line=" (self.number) } tabindex=[(!is_tab_stop).then_some(-1)] { (self.number) }
                    (text)
                }
            }
        }
    }
}

fn is_post_heading(message: &[u8]) -> bool {
    message.starts_with(workflow::steps::POST_HEADING.as_bytes())
}

/// Returns the number of the line to focus. `::endgroup::` lines are hidden, so their focus moves to the
/// preceding visible line.
fn visible_focus(lines: &[Line], focus: u64) -> Option<u64> {
    let at = lines.iter().position(|line| line.number == focus)?;
    lines[..=at].iter().rfind(|line| !line.ends_group()).map(|line| line.number)
}

/// Renders lines with collapsible groups, which do not nest. A group starts expanded if it contains the
/// focused line or an error, or if it continues beyond `lines`.
pub fn grouped(page: &str, lines: &[Line], focus: Option<u64>) -> Markup {
    let focus = focus.and_then(|focus| visible_focus(lines, focus));
    let matters = |line: &Line| focus == Some(line.number) || line.mark == Some(Mark::Error);
    let unfinished = lines.last().filter(|last| !last.ends_group()).map(|last| last.number);
    html! {
        @for part in lines.chunk_by(|line, next| !line.ends_group() && next.group_title().is_none()) {
            @let rows = html! { @for line in part { (line.draw(page, focus, line.number == part[0].number)) } };
            @if part[0].group_title().is_some() {
                @let is_open = part.iter().any(|line| matters(line) || unfinished == Some(line.number));
                details open[is_open] { (rows) }
            } @else { (rows) }
        }
    }
}

/// Renders a few log lines for the run's page. Each line links to its place in the full log.
#[must_use]
pub fn excerpt(page: &str, lines: &[Line], focus: Option<u64>) -> Markup {
    html! {
        div.lines.excerpt {
            @for line in lines.iter().filter(|line| !line.ends_group()) {
                @let bytes = line.shown_bytes();
                @let is_long = plain(bytes).chars().count() > EXCERPT_CHARACTERS;
                a class=(line.classes(focus.and_then(|focus| visible_focus(lines, focus)))) href={ (page) "&line=" (line.number) } {
                    span { (line.number) }
                    samp { @if is_long { (shorten(&plain(bytes), EXCERPT_CHARACTERS)) } @else { (coloured(bytes)) } }
                }
            }
        }
    }
}
