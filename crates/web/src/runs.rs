//! The list of runs, with the filters of the API.

use api::Problem;
use api::dto::names::{EVENTS, RUN_OUTCOMES};
use api::operations::run_list::ListRuns;
use domain::RunId;
use maud::{Markup, html};

use crate::forms::{filter, paging};
use crate::fragments::run_list;
use crate::html::widgets::options;
use crate::html::{Page, Section};
use crate::visit::{Visit, non_empty, parse};

const FILTERS: [&str; 8] = ["search", "repo", "workflow", "build", "branch", "event", "sender", "outcome"];

/// Calls `GET /v1/runs`, and returns the run ids and the cursor of the next page.
pub(super) async fn find(visit: &Visit, query: ListRuns) -> Result<(Vec<RunId>, Option<String>), Problem> {
    let found = visit.get(query).await?;
    Ok((found.items.iter().map(|run| parse("run", &run.id)).collect::<Result<_, _>>()?, found.next))
}

pub(super) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let (filters, cursor) = (FILTERS.map(|name| (name, visit.query(name))), visit.query("cursor"));
    let [search, repo, workflow, build, branch, event, sender, outcome] =
        filters.map(|(_, value)| non_empty(value));
    let query = ListRuns {
        search,
        repo,
        workflow,
        github_run_number: build.map(|text| parse("build number", &text)).transpose()?,
        branch,
        event,
        sender,
        outcome,
        limit: Some(50),
        cursor: non_empty(cursor),
        ..ListRuns::default()
    };
    let (runs, next) = find(visit, query).await?;
    let is_filtered = filters.iter().any(|(_, value)| !value.is_empty());
    let if_empty = if is_filtered {
        "No run matches these filters."
    } else {
        "No runs yet. Push to a repository to start one."
    };
    let queries = visit.runs().find_available(&runs).await;
    let body = html! {
        @if visit.caller.is_anonymous() {
            div.heading { h1 { "Runs of " a href={ "/repos/" (visit.query("repo")) } { (visit.query("repo")) } } }
        } @else {
            div.heading { h1 { "Runs" } div.actions { @if is_filtered { a.button href="/runs" { "Clear filters" } } a.button href="/find" { "Find by file" } } }
            form.filters role="search" {
                (filter(visit, "search", "Search"))
                (choice(visit, "repo", "Repository", queries.repo_names().map(|(name, _)| name.as_str())))
                (filter(visit, "workflow", "Workflow")) (filter(visit, "build", "Build number")) (filter(visit, "branch", "Branch"))
                (choice(visit, "event", "Event", EVENTS.iter().copied()))
                (filter(visit, "sender", "Person")) (choice(visit, "outcome", "Outcome", RUN_OUTCOMES))
                button { "Filter" }
            }
        }
        div.card { (run_list(visit, &queries, &runs, if_empty)) }
        (paging(visit, "/runs", &filters, next.as_deref()))
    };
    Ok(Page::new(Section::Runs, "Runs", body).live())
}

fn choice<'a>(visit: &Visit, name: &str, label: &str, all: impl IntoIterator<Item = &'a str>) -> Markup {
    let all = [("", "Any")].into_iter().chain(all.into_iter().map(|value| (value, value)));
    html! { label.field { (label) select name=(name) { (options(all, visit.query(name))) } } }
}
