//! A job's page, which shows a range of lines from its log. The log's outline is an index of line offsets, so
//! the cost of a page does not grow with the log.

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
use api::test_results::FailedTestList;
use common::text::shorten;
use domain::{AttemptId, JobId, JobState, LogRemoval};
use maud::{Markup, html};
use tokio::time::timeout;

use crate::html::Page;
use crate::html::widgets::empty;
use crate::visit::Visit;
use job::JobPage;
use position::Position;

/// How long a job's page waits for its log. The run's page waits only `EXCERPT_TIMEOUT` for an excerpt.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
const EXCERPT_TIMEOUT: Duration = Duration::from_secs(2);
const EXCERPT_LINES: u64 = 12;
const EXCERPT_SCRIPT_CHARS: usize = 600;

pub(super) async fn page(visit: &Visit, id: JobId) -> Result<Page, Problem> {
    let (request, number) = (&visit.request, visit.request.param::<u16>("attempt")?);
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
    let page = JobPage { visit, queries, run, job, shown, why };
    match (page.attempt(), number) {
        (Some(_), _) => {}
        (None, Some(_)) => return Err(Problem::not_found("attempt", &shown)),
        (None, None) => return Ok(page.render(page.without_log(), run.outcome.is_none())),
    }
    // log.js sends its attempt number as `of`. Ignore the requested position if a newer attempt is shown.
    let is_current = request.param::<u16>("of")?.is_none_or(|of| of == shown.number);
    let (position, step) =
        (Position::from_request(request)?.filter(|_| is_current), request.param::<usize>("step")?);
    let pattern =
        Some(visit.query("search")).filter(|words| !words.is_empty()).map(search::pattern).transpose()?;
    let is_live = run.outcome.is_none() && pattern.is_none();
    let read = async {
        let log = Log::open(visit, queries, shown).await?;
        let cause = log.cause().await;
        let body = match pattern {
            Some(pattern) => {
                log.search(pattern, position.map_or(1, |at| at.anchor(log.outline.lines()))).await?
            }
            None => log.draw(position.or_else(|| log.position_of_step(step?)), cause).await?,
        };
        io::Result::Ok(html! { (log.toolbar(cause)) (body) })
    };
    Ok(match timeout(READ_TIMEOUT, Box::pin(read)).await.unwrap_or_else(|late| Err(late.into())) {
        Ok(log) => page.render(log, is_live),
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

/// What a run's page shows of a failed attempt.
#[derive(Default)]
pub(crate) struct Excerpt {
    /// The URL of the log's page, with a query.
    pub(crate) page: String,
    pub(crate) tests: FailedTestList,
    /// The lines around the cause, or the script of a step that printed nothing.
    pub(crate) lines: Markup,
}

/// Reads the failed tests and the lines around an attempt's failure. Empty if reading fails or times out.
pub(crate) async fn excerpt(visit: &Visit, queries: &RunQueries, attempt: AttemptId) -> Excerpt {
    let read = async {
        let log = Log {
            visit,
            outlined: LogWithOutline::open_for_failure(&visit.api, queries, attempt).await.ok()?,
        };
        let (page, tests) = (format!("/jobs/{}{}", attempt.job, log.url()), log.failed_tests().await.ok()?);
        let lines = match log.cause_among(&tests).await {
            Some(cause) => {
                let lines = log.window(cause.lines(EXCERPT_LINES), cause.anchor()).await.ok()?;
                crate::html::log::excerpt(&page, &lines, cause.line)
            }
            None => html! {
                @if let Some(script) = log.failed_step().and_then(|step| log.script(step)) { pre.script tabindex="0" { (shorten(script, EXCERPT_SCRIPT_CHARS)) } }
            },
        };
        Some(Excerpt { page, tests, lines })
    };
    timeout(EXCERPT_TIMEOUT, Box::pin(read)).await.ok().flatten().unwrap_or_default()
}

struct Log<'a> {
    visit: &'a Visit,
    outlined: LogWithOutline<'a>,
}

impl<'a> Deref for Log<'a> {
    type Target = LogWithOutline<'a>;

    fn deref(&self) -> &LogWithOutline<'a> {
        &self.outlined
    }
}

impl<'a> Log<'a> {
    async fn open(visit: &'a Visit, queries: &'a RunQueries, id: AttemptId) -> io::Result<Self> {
        Ok(Self { visit, outlined: LogWithOutline::open(&visit.api, queries, id).await? })
    }

    /// Returns the log's URL relative to the job's page. It names the attempt, so that links to a line stay
    /// valid after a retry.
    fn url(&self) -> String {
        format!("?attempt={}", self.stored_as.number)
    }

    /// Returns the position of a step's first error, or else of its first line. `number` counts from 1.
    fn position_of_step(&self, number: usize) -> Option<Position> {
        let section = self.section(number.checked_sub(1)?)?;
        section.first_error().or(section.lines.clone().next()).map(Position::Around)
    }

    fn toolbar(&self, cause: Option<Cause<'_>>) -> Markup {
        html! {
            div.toolbar id={ "toolbar-" (self.stored_as.number) } {
                form role="search" {
                    input type="hidden" name="attempt" value=(self.stored_as.number);
                    input type="search" name="search" value=(self.visit.query("search"))
                        maxlength=(search::MAX_CHARACTERS) placeholder="Search the log" aria-label="Search the log";
                }
                @if let Some(line) = cause.map_or_else(|| self.first_error(), |cause| cause.line) {
                    a #first-error .button href={ (self.url()) "&line=" (line) } { "First error" }
                }
                a.button href={ (self.url()) "&after=0#end" } { "End" }
                a.button href={ "/attempts/" (self.stored_as) "/log?download=true" } { "Download" }
                label.check title="Show the time of each line, in UTC" { input type="checkbox"; "Times" }
            }
        }
    }

    async fn draw(&self, requested: Option<Position>, cause: Option<Cause<'_>>) -> io::Result<Markup> {
        let (lines, page, is_running) = (self.outline.lines(), self.url(), self.attempt.outcome.is_none());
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
