//! The search in the logs of many runs. Its forms are posted, so that a password stays out of URLs.

use api::dto::log_search::{LogSearch, LogSearchProgress, LogSearchView, SearchedLogView};
use api::operations::log_search::SearchLogs;
use api::query::RunQueries;
use api::{Answer, Problem};
use domain::JobId;
use maud::{Markup, html};

use super::choice;
use crate::deletion::{self, Part};
use crate::fragments::{run_label, run_link};
use crate::html::{Page, Section, assets};
use crate::visit::{Form, Visit, non_empty, parse};

const FIELDS: [&str; 4] = ["text", "repo", "search", "run"];

fn read_fields<'a>(value: impl Fn(&'static str) -> &'a str) -> LogSearch {
    let [text, repo, search, run] = FIELDS.map(|name| non_empty(value(name).trim()));
    LogSearch { text: text.unwrap_or_default(), repo, search, run, ..LogSearch::default() }
}

/// Only fills in the form. Following a link must not start minutes of reading.
pub(crate) async fn page(visit: &Visit) -> Result<Page, Problem> {
    render(visit, &read_fields(|name| visit.query(name)), html! {}).await
}

pub(crate) async fn submit(visit: &Visit, form: &Form) -> Answer {
    let request = LogSearch { cursor: form.optional("cursor"), ..read_fields(|name| form.get(name)) };
    match visit.post(SearchLogs {}, form, &request).await {
        Ok(found) => Ok(visit.show(&render(visit, &request, results(visit, form, &found).await?).await?)),
        Err(problem) => {
            let notice = html! { p #refusal.notice.failed role="alert" { (problem.detail) } };
            Ok(visit.show_refusal(&render(visit, &request, notice).await?, &problem))
        }
    }
}

async fn render(visit: &Visit, request: &LogSearch, results: Markup) -> Result<Page, Problem> {
    let scope = if let Some(key) = &request.run {
        let (id, queries) = visit.runs().resolve_run(parse("run", key)?).await?;
        html! {
            input type="hidden" name="run" value=(id);
            p { "In all jobs and attempts of " (run_link(&queries, id)) ". " a href="/log-search" { "Search all runs instead" } }
        }
    } else {
        let queries = visit.queries();
        let repos = queries.repo_names().map(|(name, _)| name.as_str());
        html! {
            div.filters {
                label.field {
                    "Only in runs that match"
                    input type="search" name="search" value=[&request.search] placeholder="PR 12, branch:main, yesterday";
                }
                (choice("repo", "Repository", repos, request.repo.as_deref().unwrap_or_default()))
            }
        }
    };
    let body = html! {
        div.heading { h1 { "Search logs" } }
        form.run-search method="post" action="/log-search" role="search" aria-label="Logs" {
            (visit.hidden_fields())
            div.search-line {
                label.field { "Text in a line" input type="search" name="text" value=(request.text) autofocus[request.text.is_empty()] required autocomplete="off" spellcheck="false"; }
                button.primary { "Search" }
            }
            (scope)
        }
        (results)
        p.muted { "Reads all attempts that you may see, newest run first, and ignores case. Troupe does not store the text, so you can look for a leaked password." }
    };
    Ok(Page { assets: assets::LOG_SEARCH, ..Page::new(Section::Runs, "Search logs", body) })
}

async fn results(visit: &Visit, form: &Form, found: &LogSearchView) -> Result<Markup, Problem> {
    let mut progress = match form.get("progress") {
        "" => LogSearchProgress::default(),
        earlier => serde_json::from_str(earlier).map_err(|error| Problem::invalid("progress", error))?,
    };
    progress.include(found.progress);
    let carried = serde_json::to_string(&progress).map_err(Problem::internal)?;
    let jobs: Vec<JobId> =
        found.matches.iter().map(|one| parse("job", &one.log.job)).collect::<Result<_, _>>()?;
    let runs = Vec::from_iter(jobs.iter().map(|job| job.run));
    let queries = visit.runs().find_available(&runs).await;
    Ok(html! {
        div.card.padded.search-progress {
            span #progress role="status" {
                strong {
                    @if found.next.is_some() { "Not finished." } @else if progress.unread_logs > 0 { "Incomplete." } @else { "Finished." }
                }
                " Found in " (progress) "."
            }
            @if let Some(cursor) = &found.next {
                form #continue method="post" action="/log-search" {
                    (visit.hidden_fields())
                    @for name in FIELDS { input type="hidden" name=(name) value=(form.get(name)); }
                    input type="hidden" name="cursor" value=(cursor);
                    input type="hidden" name="progress" value=(carried);
                    button { "Search older logs" }
                }
            }
        }
        ul #found.rows.card {
            @for unread in &found.unread {
                li.padded { (log_heading(visit, &queries, &unread.log)) div.run-failure { "Not searched: " (unread.reason) } }
            }
            @for (one, job) in found.matches.iter().zip(jobs) {
                li.padded {
                    div.found-log {
                        div { (log_heading(visit, &queries, &one.log)) }
                        (deletion::button(&queries, job.run, &Part::Log(job), "Delete log"))
                    }
                    @for line in &one.lines {
                        a.found-line href={ (log_url(&one.log)) @if let Some(number) = line.number { "&line=" (number) } } {
                            span.muted { @if let Some(number) = line.number { (number) } @else { "stored error" } }
                            code { (line.before) mark { (line.text) } (line.after) }
                        }
                    }
                    @if one.has_more_lines { div.muted { "This log has more such lines." } }
                }
            }
        }
    })
}

fn log_url(log: &SearchedLogView) -> String {
    format!("/jobs/{}?attempt={}", log.job, log.attempt)
}

fn log_heading(visit: &Visit, queries: &RunQueries, log: &SearchedLogView) -> Markup {
    let run = log.run.parse().ok().and_then(|id| Some((id, queries.run(id)?)));
    let name = run.map_or_else(|| log.run_name.clone(), |(id, run)| run_label(queries, id, run));
    html! {
        a.name href=(log_url(log)) { (log.job_key) } " in " a href={ "/runs/" (log.run) } { (name) }
        span.muted { @if log.attempt > 1 { " · attempt " (log.attempt) } " · " (visit.time(log.created_at)) }
    }
}
