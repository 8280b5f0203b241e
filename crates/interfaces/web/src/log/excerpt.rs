//! What a run's page shows of a failed attempt.

use std::time::Duration;

use api::logs::outlined::LogWithOutline;
use api::query::RunQueries;
use api::test_results::FailedTestList;
use common::text::shorten;
use domain::AttemptId;
use maud::{Markup, html};
use tokio::time::timeout;

use super::Log;
use crate::html::log::{Line, plain};
use crate::visit::Visit;

const TIMEOUT: Duration = Duration::from_secs(2);
const LINES: u64 = 12;
const MAX_TEXT_CHARS: usize = 600;

#[derive(Default)]
pub(crate) struct Excerpt {
    /// The URL of the log's page, with a query.
    pub(crate) page: String,
    pub(crate) tests: FailedTestList,
    /// The numbers and names of the steps that failed after the one that is quoted.
    pub(crate) later_steps: Vec<(usize, String)>,
    /// The lines around the error, or else the last ones.
    lines: Vec<Line>,
    /// The error's position in `lines`. None if no line stands out.
    error: Option<usize>,
    /// The script of a step that printed nothing.
    script: String,
}

/// Reads the failed tests and the lines around an attempt's failure. Returns None if reading fails or times out.
pub(crate) async fn excerpt(visit: &Visit, queries: &RunQueries, attempt: AttemptId) -> Option<Excerpt> {
    let read = async {
        let outlined = LogWithOutline::open_for_failure(&visit.api, queries, attempt).await.ok()?;
        let log = Log { visit, outlined, pattern: None };
        let tests = log.failed_tests().await.ok()?;
        let mut excerpt =
            Excerpt { page: format!("/jobs/{}{}", attempt.job, log.url()), tests, ..Excerpt::default() };
        if let Some(cause) = log.cause_among(&excerpt.tests).await {
            excerpt.lines = log.window(cause.lines(LINES), cause.anchor()).await.ok()?;
            excerpt.error = excerpt.lines.iter().position(|line| Some(line.number) == cause.line);
        } else if let Some(script) = log.failed_step().and_then(|step| log.script(step)) {
            excerpt.script = shorten(script, MAX_TEXT_CHARS);
        }
        for step in log.later_failed_steps() {
            excerpt.later_steps.push((step + 1, shorten(log.step_name(step).unwrap_or("A step"), 120)));
        }
        Some(excerpt)
    };
    timeout(TIMEOUT, Box::pin(read)).await.ok().flatten()
}

impl Excerpt {
    /// Returns the line that stands out, and the next one if that continues it.
    pub(crate) fn error_text(&self) -> Option<String> {
        let mut lines = self.lines[self.error?..].iter().map(text);
        let first = lines.next()?;
        Some(match lines.next().filter(|next| first.ends_with(':') || next.starts_with([' ', '\t'])) {
            Some(next) => format!("{first}\n{next}"),
            None => first,
        })
    }

    /// Returns the lines before the error, which may say why a script gave up. Leaves out the echo of that script.
    pub(crate) fn text_before_error(&self) -> String {
        let before = self.lines[..self.error.unwrap_or(0)].iter().map(text);
        Vec::from_iter(before.filter(|line| !line.starts_with("  $ "))).join("\n")
    }

    /// Returns the last three lines, or else the script.
    pub(crate) fn last_text(&self) -> String {
        let last = &self.lines[self.lines.len().saturating_sub(3)..];
        Vec::from_iter(last.iter().map(text)).join("\n") + &self.script
    }

    pub(crate) fn draw(&self, max_lines: usize) -> Markup {
        let start = match self.error {
            Some(at) => at.saturating_sub(max_lines / 3),
            None => self.lines.len().saturating_sub(max_lines),
        };
        let count = (self.lines.len() - start).min(max_lines);
        let focus = self.error.map(|at| self.lines[at].number);
        html! {
            @if count > 0 { (crate::html::log::excerpt(&self.page, &self.lines[start..start + count], focus)) }
            @if !self.script.is_empty() { pre.script tabindex="0" { (self.script) } }
        }
    }
}

fn text(line: &Line) -> String {
    shorten(plain(&line.bytes).trim_end(), MAX_TEXT_CHARS)
}
