//! Searches a whole log, ignoring case. Matches the displayed text, without escape sequences.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::io;
use std::ops::Range;
use std::time::{Duration, Instant};

use api::Problem;
use api::logs::outlined::Collector;
use common::text::count;
use maud::{Markup, html};
use regex::{Regex, RegexBuilder};
use storage::logs::Line;
use workflow::steps::commands::may_be_command;

use super::Log;
use super::position::Position;
use super::read::display_line;
use crate::html::log::plain;
use crate::visit::url;

pub(super) const MAX_CHARACTERS: usize = 200;
const MAX_MARKS_PER_LINE: usize = 20;
/// A search stops after this time. The page then shows a link to continue it.
const TIME_LIMIT: Duration = Duration::from_secs(5);

pub(super) fn pattern(words: &str) -> Result<Regex, Problem> {
    if words.chars().count() > MAX_CHARACTERS {
        return Err(Problem::invalid("search", format!("must have at most {MAX_CHARACTERS} characters")));
    }
    let built = RegexBuilder::new(&regex::escape(words)).case_insensitive(true).build();
    built.map_err(|error| Problem::invalid("search", error))
}

/// Returns the places to mark in a line's displayed text.
pub(super) fn find_marks(pattern: &Regex, line: &[u8]) -> Vec<Range<usize>> {
    pattern.find_iter(&plain(line)).take(MAX_MARKS_PER_LINE).map(|found| found.range()).collect()
}

/// The numbers of the matching lines around the one that the page shows.
#[derive(Default)]
pub(super) struct Matches {
    /// The line that was asked for, or else the first match.
    pub(super) shown_line: Option<u64>,
    /// Which match the shown line is, from 1.
    ordinal: Option<usize>,
    total: usize,
    first: Option<u64>,
    previous: Option<u64>,
    next: Option<u64>,
    last: Option<u64>,
    searched: Range<u64>,
}

impl Matches {
    fn add(&mut self, line: u64) {
        self.total += 1;
        self.first.get_or_insert(line);
        self.last = Some(line);
        match line.cmp(self.shown_line.get_or_insert(line)) {
            Ordering::Less => self.previous = Some(line),
            Ordering::Equal => self.ordinal = Some(self.total),
            Ordering::Greater => self.next = self.next.or(Some(line)),
        }
    }
}

struct Search {
    pattern: Regex,
    deadline: Instant,
    matches: Matches,
}

impl Collector for Search {
    fn take(&mut self, line: Line<'_>) -> bool {
        let number = line.start.number;
        let has_controls = line.bytes.iter().fold(false, |has, byte| has | (*byte < b' ' && *byte != b'\t'));
        let text: Cow<'_, str> = match str::from_utf8(line.bytes) {
            Ok(text) if !has_controls && !may_be_command(line.bytes) => text.into(),
            _ => plain(display_line(line).shown_bytes()).into(),
        };
        if self.pattern.is_match(&text) {
            self.matches.add(number);
        }
        self.matches.searched.end = number + 1;
        // Check the deadline only every 256 lines, because reading the clock takes as long as searching a
        // line.
        !number.is_multiple_of(256) || Instant::now() < self.deadline
    }
}

impl Log<'_> {
    /// Returns None without a pattern, and for a request that only adds lines to a page.
    pub(super) async fn search(&self, start: u64, position: Option<Position>) -> io::Result<Option<Matches>> {
        let Some(pattern) = self.pattern.clone() else { return Ok(None) };
        let shown_line = match position {
            Some(Position::Around(line)) => Some(line),
            Some(_) => return Ok(None),
            None => None,
        };
        let end = self.outline.lines() + 1;
        let start = start.clamp(1, end);
        let matches = Matches { shown_line, searched: start..start, ..Matches::default() };
        let search = Search { pattern, deadline: Instant::now() + TIME_LIMIT, matches };
        Ok(Some(self.collect(start..end, search).await?.matches))
    }

    pub(super) fn search_controls(&self, matches: Option<&Matches>) -> Markup {
        let run = self.id.job.run.to_string();
        let all_jobs = url("/log-search", [("run", run.as_str()), ("text", self.visit.query("search"))]);
        html! {
            span role="status" { @if let Some(matches) = matches { (self.describe(matches)) } }
            @if let Some(matches) = matches { (self.match_links(matches)) }
            @else if self.pattern.is_some() { a.button rel="next" href=(self.url()) { "First match" } }
            @if !self.visit.caller.is_anonymous() { a href=(all_jobs) { "Search all jobs of this run" } }
        }
    }

    fn describe(&self, matches: &Matches) -> Markup {
        let Range { start, end } = matches.searched;
        html! {
            @if let Some(ordinal) = matches.ordinal { (ordinal) " of " }
            (count(matches.total, "matching line"))
            @if start > 1 || end <= self.outline.lines() { " in lines " (start) " to " (end - 1) }
        }
    }

    /// Both directions wrap around.
    fn match_links(&self, matches: &Matches) -> Markup {
        let Range { start, end } = matches.searched;
        let targets = [
            ("prev", "Previous", matches.previous.or(matches.last)),
            ("next", "Next", matches.next.or(matches.first)),
        ];
        html! {
            @for (relation, label, line) in targets {
                @if let Some(line) = line {
                    a.button rel=(relation) href={ (self.url()) @if start > 1 { "&search_from=" (start) } "&line=" (line) } { (label) }
                }
            }
            @if end <= self.outline.lines() { a.button href={ (self.url()) "&search_from=" (end) } { "Search the rest" } }
        }
    }
}
