//! Searches the logs of many runs, a few seconds for each request. A node keeps nothing between requests (docs/adr/0093).

pub(crate) mod lines;

use std::fmt;
use std::io;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use domain::{AttemptId, JobId, RunId};
use futures::{StreamExt as _, stream};
use history::{Condition, Limit, RunSearch, Term};
use regex::bytes::Regex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::run_list::{parse_param, search_text};
use crate::call::Call;
use crate::dto::log_search::{LogMatchView, LogSearch, LogSearchView, SearchedLogView, UnreadLogView};
use crate::endpoint::endpoint;
use crate::logs::outlined::LogWithOutline;
use crate::page::{DEFAULT_LIMIT, MAX_LIMIT};
use crate::problem::{Code, Problem};
use crate::query::{RunList, RunQueries};
use crate::services::Api;
pub use api_model::operations::log_search::SearchLogs;
use lines::LineSearch;

/// After this time, a request answers with what it has.
const REQUEST_TIME: Duration = Duration::from_secs(2);
/// A log whose nodes take longer counts as unread.
const LOG_TIMEOUT: Duration = Duration::from_secs(15);
const PERMIT_TIMEOUT: Duration = Duration::from_secs(10);
const RUNS_PER_BATCH: usize = 100;
/// Hides the delay of other nodes and of a bucket.
const LOGS_AT_ONCE: usize = 4;
const MAX_UNREAD_LOGS: usize = 50;

/// Searches must leave processors and blocking threads for the node's other work.
static PERMITS: Semaphore = Semaphore::const_new(2);

endpoint!(SearchLogs => search_logs);

async fn search_logs(call: &mut Call<'_, SearchLogs>) -> Result<LogSearchView, Problem> {
    let body = call.body().await?;
    let pattern = lines::pattern(&body.text)?;
    let limit = body.limit.unwrap_or(DEFAULT_LIMIT);
    if !(1..=MAX_LIMIT).contains(&limit) {
        return Err(Problem::invalid("limit", format!("{limit} is out of range, expected 1 to {MAX_LIMIT}")));
    }
    let mut start =
        parse_param("cursor", body.cursor.as_deref())?.unwrap_or(Cursor::at_run(RunId(u128::MAX)));
    let runs = select_runs(call, &body).await?;
    let Ok(Ok(_permit)) = timeout(PERMIT_TIMEOUT, PERMITS.acquire()).await else {
        return Err(Problem::new(
            Code::Unavailable,
            "this node is busy with other searches of logs; try again",
        ));
    };
    let reader = Reader { api: call.api, pattern, limit, deadline: Instant::now() + REQUEST_TIME };
    let mut view = LogSearchView::default();
    let next = loop {
        let ids = *runs.ids.start()..=start.attempt.job.run.min(*runs.ids.end());
        let batch = call.runs().search(RunSearch { ids, ..runs.clone() }).await?;
        if let Some(stop) = reader.read_batch(&batch, start, &mut view).await {
            break Some(stop);
        }
        let Some(last) = batch.ids.get(RUNS_PER_BATCH - 1) else { break None };
        start = Cursor::at_run(RunId(last.0.saturating_sub(1)));
        if reader.must_stop(&view) {
            break Some(start);
        }
    };
    view.progress.unread_logs = view.unread.len();
    Ok(LogSearchView { next: next.map(|cursor| cursor.to_string()), ..view })
}

/// Fails if what is named selects nothing, because "no log has it" would be a dangerous answer to a typing error.
async fn select_runs(call: &Call<'_, SearchLogs>, body: &LogSearch) -> Result<RunSearch, Problem> {
    let queries = call.queries();
    let repo =
        parse_param("repo", body.repo.as_deref())?.map(|name| queries.resolve_repo(&name)).transpose()?;
    let mut runs = RunSearch { has_side_runs: true, ..RunSearch::newest(repo, RUNS_PER_BATCH) };
    let term = search_text::parse(&queries, body.search.as_deref().unwrap_or_default(), clock::now())?;
    let is_new_search = term.is_some() && body.cursor.is_none();
    runs.conditions.extend(term.map(Condition::Text));
    if let Some(key) = parse_param("run", body.run.as_deref())? {
        let (id, found) = call.runs().resolve_run(key).await?;
        let family = Vec::from_iter(found.attempts_of_family(id).into_iter().map(|(id, _)| id));
        let (first, last) =
            family.iter().min().zip(family.iter().max()).ok_or_else(|| Problem::not_found("run", &key))?;
        runs.ids = *first..=*last;
        runs.conditions
            .push(Condition::Text(Term::Any(family.iter().map(|id| Term::Ids(*id..=*id)).collect())));
    }
    if is_new_search
        && call.runs().search(RunSearch { limit: Limit::Runs(1), ..runs.clone() }).await?.ids.is_empty()
    {
        return Err(Problem::new(
            Code::NotFound,
            "no run matches the words that select runs, so no log was searched",
        ));
    }
    Ok(runs)
}

/// The next line to search. Runs are read newest first, and their attempts in ascending order.
#[derive(Clone, Copy)]
struct Cursor {
    attempt: AttemptId,
    line: u64,
    /// Whether an earlier line of the same log has the text.
    has_matched: bool,
}

impl Cursor {
    fn at_run(run: RunId) -> Self {
        Self::at_log(AttemptId { job: JobId { run, index: 0 }, number: 1 })
    }

    fn at_log(attempt: AttemptId) -> Self {
        Self { attempt, line: 1, has_matched: false }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}{}", self.attempt, self.line, if self.has_matched { "+" } else { "" })
    }
}

impl FromStr for Cursor {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (attempt, line) = text.trim_end_matches('+').split_once(':')?;
            Some(Self {
                attempt: attempt.parse().ok()?,
                line: line.parse().ok()?,
                has_matched: text.ends_with('+'),
            })
        };
        parse().ok_or("expected the cursor of an earlier answer")
    }
}

struct Reader<'a> {
    api: &'a Api,
    pattern: Arc<Regex>,
    limit: usize,
    deadline: Instant,
}

impl Reader<'_> {
    fn must_stop(&self, view: &LogSearchView) -> bool {
        view.matches.len() >= self.limit
            || view.unread.len() >= MAX_UNREAD_LOGS
            || Instant::now() >= self.deadline
    }

    /// Returns where it has stopped, unless it has read the whole batch.
    async fn read_batch(&self, batch: &RunList, start: Cursor, view: &mut LogSearchView) -> Option<Cursor> {
        let logs = list_logs(batch, start);
        let mut results = stream::iter(0..logs.len())
            .map(|at| self.read_log(&batch.queries, logs[at].0))
            .buffered(LOGS_AT_ONCE)
            .enumerate();
        while let Some((at, result)) = results.next().await {
            let (cursor, log) = logs[at].clone();
            view.progress.reached_at = Some(log.created_at);
            let mut found = LogMatchView { log, lines: Vec::new(), has_more_lines: false };
            let mut stopped_at = None;
            match result {
                Ok(None) => view.progress.removed_logs += 1,
                Err(error) => {
                    view.unread.push(UnreadLogView { log: found.log.clone(), reason: error.to_string() })
                }
                Ok(Some(search)) => {
                    view.progress.logs += usize::from(cursor.line <= 1);
                    view.progress.bytes += search.bytes;
                    found.lines = search.lines;
                    found.has_more_lines = search.has_more_lines;
                    stopped_at = search.stopped_at;
                }
            }
            if found.lines.is_empty() && !cursor.has_matched && stopped_at.is_none() {
                let record = batch.queries.attempt(cursor.attempt);
                found.lines.extend(record.and_then(|record| lines::find_in_record(&self.pattern, record)));
            }
            let has_matched = cursor.has_matched || !found.lines.is_empty();
            if !found.lines.is_empty() {
                view.progress.matching_logs += usize::from(!cursor.has_matched);
                view.matches.push(found);
            }
            if let Some(line) = stopped_at {
                return Some(Cursor { line, has_matched, ..cursor });
            }
            if self.must_stop(view) {
                return logs.get(at + 1).map(|(next, _)| *next);
            }
        }
        None
    }

    /// Returns None if the log has expired or was deleted.
    async fn read_log(&self, queries: &RunQueries, from: Cursor) -> io::Result<Option<LineSearch>> {
        if queries.log_removal(from.attempt).is_some() {
            return Ok(None);
        }
        let read = Box::pin(async {
            let log = LogWithOutline::open(self.api, queries, from.attempt).await?;
            let lines = from.line.saturating_sub(1).max(1)..log.outline.lines() + 1;
            log.collect(lines, LineSearch::new(Arc::clone(&self.pattern), from.line, self.deadline)).await
        });
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, "timed out reading the log");
        timeout(LOG_TIMEOUT, read).await.map_err(late)?.map(Some)
    }
}

fn list_logs(batch: &RunList, start: Cursor) -> Vec<(Cursor, SearchedLogView)> {
    let queries = &batch.queries;
    let mut logs = Vec::new();
    for (run_id, run) in batch.iter() {
        let run_name = queries.run_name(run_id);
        for (job_id, job) in queries.jobs_of(run_id) {
            let attempts = queries.attempts_of(job_id).map(|(id, _)| *id);
            for attempt in attempts.filter(|id| run_id != start.attempt.job.run || *id >= start.attempt) {
                let log = SearchedLogView {
                    run: run_id.to_string(),
                    run_name: run_name.clone(),
                    job: job_id.to_string(),
                    job_key: job.key.to_string(),
                    attempt: attempt.number,
                    created_at: run.created_at.0,
                };
                logs.push((if attempt == start.attempt { start } else { Cursor::at_log(attempt) }, log));
            }
        }
    }
    logs
}
