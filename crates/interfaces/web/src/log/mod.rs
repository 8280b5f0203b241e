//! A job's page, which shows a range of lines from its log. The log's outline is an index of line offsets, so
//! the cost of a page does not grow with the log.

mod excerpt;
mod job;
mod position;
mod read;
mod search;
mod steps;

use std::io::{self, ErrorKind};
use std::ops::Deref;
use std::time::Duration;

use api::Problem;
use api::logs::failure::Cause;
use api::logs::outlined::LogWithOutline;
use api::query::RunQueries;
use domain::{AttemptId, JobId, JobState, LogRemoval};
use maud::{Markup, html};
use regex::Regex;
use tokio::time::timeout;

use crate::html::Page;
use crate::html::widgets::empty;
use crate::visit::{Visit, query_param, url};
pub(crate) use excerpt::{Excerpt, excerpt};
use job::JobPage;
use position::Position;
use search::Matches;

/// How long a job's page waits for its log.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
const KIND_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn page(visit: &Visit, id: JobId) -> Result<Page, Problem> {
    let request = &visit.request;
    let number = query_param::<u16>(request, "attempt")?;
    let has = |queries: &RunQueries| queries.job(id).is_some_and(|job| number <= Some(job.attempts));
    let queries = &visit.runs().find_catching_up(id.run.into(), has).await?;
    let Some((run, job)) = queries.run(id.run).zip(queries.job(id)) else {
        return Err(Problem::not_found("job", &format!("{id}; {}", visit.api.describe_retention())));
    };
    let shown = AttemptId { job: id, number: number.unwrap_or(job.attempts) };
    let is_queued = job.state == JobState::Queued && shown.number == job.attempts;
    // The explanation lists the nodes and the queue's shares, which are not public.
    let why = if is_queued && !visit.caller.is_anonymous() {
        visit.api.explain_job(queries, id).await?
    } else {
        None
    };
    let network = Box::pin(queries.runs(&visit.api).network_record_view(shown)).await;
    let page = JobPage { visit, queries, run, job, shown, why, network, kind: None };
    match (page.attempt(), number) {
        (Some(_), _) => {}
        (None, Some(_)) => return Err(Problem::not_found("attempt", &shown)),
        (None, None) => return Ok(page.render(page.without_log(), run.outcome.is_none())),
    }
    // log.js sends its attempt number as `of`. Ignore the requested position if a newer attempt is shown.
    let is_current = query_param::<u16>(request, "of")?.is_none_or(|of| of == shown.number);
    let position = Position::from_request(request)?.filter(|_| is_current);
    let step = query_param::<usize>(request, "step")?;
    let pattern =
        Some(visit.query("search")).filter(|words| !words.is_empty()).map(search::pattern).transpose()?;
    let search_start = query_param::<u64>(request, "search_from")?.unwrap_or(1);
    let is_live = run.outcome.is_none();
    let read = async {
        let log = Log { visit, outlined: LogWithOutline::open(&visit.api, queries, shown).await?, pattern };
        let cause = log.cause().await;
        let position = position.or_else(|| log.position_of_step(step?));
        let matches = log.search(search_start, position).await?;
        let position = position.or_else(|| matches.as_ref()?.shown_line.map(Position::Around));
        let body = log.draw(position, cause).await?;
        io::Result::Ok((html! { (log.toolbar(cause, matches.as_ref())) (body) }, log.failure_kind().await))
    };
    Ok(match timeout(READ_TIMEOUT, Box::pin(read)).await.unwrap_or_else(|late| Err(late.into())) {
        Ok((log, kind)) => JobPage { kind, ..page }.render(log, is_live),
        Err(_) if queries.log_removal(shown) == Some(LogRemoval::Deleted) => {
            page.render(empty("A maintainer has deleted this log."), is_live)
        }
        Err(_) if queries.log_removal(shown).is_some() => {
            page.render(empty("This log has expired."), is_live)
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {
            page.render(empty("No node has this log any more."), is_live)
        }
        Err(error) => {
            page.render(html! { p #unreadable .empty { "The log is unavailable: " (error) } }, true)
        }
    })
}

struct Log<'a> {
    visit: &'a Visit,
    outlined: LogWithOutline<'a>,
    /// What the reader searches for.
    pattern: Option<Regex>,
}

impl<'a> Deref for Log<'a> {
    type Target = LogWithOutline<'a>;

    fn deref(&self) -> &LogWithOutline<'a> {
        &self.outlined
    }
}

impl Log<'_> {
    /// Returns the log's URL relative to the job's page. It names the attempt, so that links to a line stay
    /// valid after a retry.
    fn url(&self) -> String {
        let words = if self.pattern.is_some() { self.visit.query("search") } else { "" };
        url("", [("attempt", self.stored_as.number.to_string().as_str()), ("search", words)])
    }

    /// Describes the kind of the first failed test, or else of the job. Returns None if that takes too long.
    async fn failure_kind(&self) -> Option<String> {
        self.attempt.outcome.filter(|outcome| outcome.is_failure())?;
        let failed = timeout(KIND_TIMEOUT, Box::pin(self.failed_tests())).await.ok()?.ok()?;
        match failed.tests.first() {
            Some(test) => test.describe_history(),
            None => failed.job_kind.map(|kind| kind.description),
        }
    }

    /// Returns the position of a step's first error, or else of its first line. `number` counts from 1.
    fn position_of_step(&self, number: usize) -> Option<Position> {
        let section = self.section(number.checked_sub(1)?)?;
        section.first_error().or(section.lines.clone().next()).map(Position::Around)
    }

    fn toolbar(&self, cause: Option<Cause<'_>>, matches: Option<&Matches>) -> Markup {
        html! {
            div.toolbar id={ "toolbar-" (self.stored_as.number) } {
                form role="search" {
                    input type="hidden" name="attempt" value=(self.stored_as.number);
                    input type="search" name="search" value=(self.visit.query("search"))
                        maxlength=(search::MAX_CHARACTERS) placeholder="Search the log" aria-label="Search the log";
                }
                div #matches data-keep { (self.search_controls(matches)) }
                @if let Some(line) = cause.map_or_else(|| self.first_error(), |cause| cause.line) {
                    a #first-error .button .failed[cause.is_some()] href={ (self.url()) "&line=" (line) } { "First error" }
                }
                a.button href={ (self.url()) "&after=0#end" } { "End" }
                a.button href={ "/attempts/" (self.stored_as) "/log?download=true" } { "Download" }
                label.check title="Show the time of each line, in UTC" { input type="checkbox"; "Times" }
            }
        }
    }

    async fn draw(&self, requested: Option<Position>, cause: Option<Cause<'_>>) -> io::Result<Markup> {
        let lines = self.outline.lines();
        let page = self.url();
        let is_running = self.attempt.outcome.is_none();
        let failure = cause.map(|cause| Position::Around(cause.anchor()));
        let chosen = requested.or(failure).or(is_running.then_some(Position::After(0)));
        let position = chosen.unwrap_or(Position::From(1));
        let anchor = position.anchor(lines);
        let window = self.window(position.window(lines), anchor).await?;
        let focus = chosen.filter(|at| !matches!(at, Position::After(_))).map(|_| anchor);
        let mut steps = self.steps();
        for step in &mut steps {
            let is_only_step = self.specs.len() == 1 && step.status.is_some();
            step.is_open |= is_only_step || chosen.is_some() && step.lines.contains(&anchor);
        }
        Ok(html! {
            div.steps id={ "attempt-" (self.stored_as.number) } data-attempt=(self.stored_as.number)
                data-lines=(lines) data-running[is_running]
            {
                @for step in &steps { (step.draw(&page, &window, focus)) }
            }
            div #end {
                @if self.outline.is_truncated {
                    p.more { "The log reached its limit, " code { "runner.max_log_bytes" } ". The rest was dropped." }
                }
            }
        })
    }
}
