//! The list of runs, with the filters of the API.

pub(crate) mod log_search;

use std::collections::BTreeSet;

use api::dto::names::RUN_OUTCOMES;
use api::operations::run_list::{ListRuns, find_page};
use api::{Answer, Code, Problem};
use domain::RunId;
use maud::{Markup, html};

use crate::forms::{filter, paging};
use crate::fragments::{run_branch, run_list};
use crate::html::widgets::options;
use crate::html::{Page, Section};
use crate::visit::{Visit, non_empty, parse, url};

const FILTERS: [&str; 11] = [
    "search",
    "repo",
    "workflow",
    "branch",
    "sender",
    "event",
    "outcome",
    "created",
    "build",
    "pull_request",
    "commit",
];
/// Links set these filters. People use the search box instead, so their fields appear only with a value.
const LINKED_FILTERS: [(&str, &str); 3] =
    [("build", "Build number"), ("pull_request", "Pull request"), ("commit", "Commit")];
const MAX_CHOICES: usize = 100;

/// Returns the ids that `GET /v1/runs` would list, and the cursor of the next page.
pub(super) async fn find(visit: &Visit, query: ListRuns) -> Result<(Vec<RunId>, Option<String>), Problem> {
    let (found, next) = find_page(&visit.api, &visit.caller, &query).await?;
    Ok((found.ids, next))
}

fn read_query(visit: &Visit) -> Result<ListRuns, Problem> {
    let [search, repo, workflow, branch, sender, event, outcome, created, build, pull_request, commit] =
        FILTERS.map(|name| non_empty(visit.query(name)));
    Ok(ListRuns {
        search,
        repo,
        workflow,
        branch,
        sender,
        event,
        outcome,
        created,
        commit,
        github_run_number: build.map(|text| parse("build number", &text)).transpose()?,
        pull_request: pull_request.map(|text| parse("pull request", &text)).transpose()?,
        cursor: non_empty(visit.query("cursor")),
        ..ListRuns::default()
    })
}

pub(super) async fn page(visit: &Visit) -> Answer {
    let head = head(visit).await;
    let found = async { find_page(&visit.api, &visit.caller, &read_query(visit)?).await };
    let (found, next) = match found.await {
        // The form stays, so that a typing error can be mended.
        Err(problem) if problem.code == Code::Invalid && !visit.caller.is_anonymous() => {
            let body = html! { (head) p.notice.failed role="alert" { (problem.detail) } };
            return Ok(visit.show_refusal(&Page::new(Section::Runs, "Runs", body), &problem));
        }
        found => found?,
    };
    let if_empty = if is_filtered(visit) {
        "No run matches these filters."
    } else {
        "No runs yet. Push to a repository to start one."
    };
    let body = html! {
        (head)
        div.card { (run_list(visit, &found.queries, &found.ids, if_empty)) }
        (paging(visit, "/runs", &FILTERS.map(|name| (name, visit.query(name))), next.as_deref()))
        @if !visit.query("search").is_empty() && !visit.caller.is_anonymous() {
            form.search-progress method="post" action="/log-search" {
                input type="hidden" name="csrf" value=(visit.signature("csrf"));
                input type="hidden" name="text" value=(visit.query("search").trim_matches('"'));
                input type="hidden" name="repo" value=(visit.query("repo"));
                span.muted { "Of a log, this search knows only the failed tests and the first errors." }
                button { "Search whole logs for this text" }
            }
        }
    };
    Ok(visit.show(&Page::new(Section::Runs, "Runs", body).live()))
}

fn is_filtered(visit: &Visit) -> bool {
    FILTERS.iter().any(|name| !visit.query(name).is_empty())
}

async fn head(visit: &Visit) -> Markup {
    let repo = visit.query("repo");
    let is_anonymous = visit.caller.is_anonymous();
    let filters = if is_anonymous {
        html! { input type="hidden" name="repo" value=(repo); }
    } else {
        filters(visit).await
    };
    html! {
        div.heading {
            @if is_anonymous {
                h1 { "Runs of " a href={ "/repos/" (repo) } { (repo) } }
            } @else {
                h1 { "Runs" }
                div.actions {
                    a.button href=(url("/log-search", [("repo", repo)])) { "Search logs" }
                    a.button href="/find" { "Find by file" }
                }
            }
        }
        form.run-search role="search" aria-label="Runs with filters" {
            div.search-line {
                input type="search" name="search" aria-label="Search" value=(visit.query("search"))
                    placeholder="PR 12, title, commit, person, job, test, error or date";
                button.primary { "Search" }
                @if is_filtered(visit) && !is_anonymous { a.button href="/runs" { "Clear" } }
            }
            (filters)
        }
    }
}

async fn filters(visit: &Visit) -> Markup {
    let queries = visit.queries();
    let repo = visit.query("repo").parse().ok().and_then(|name| Some(queries.find_repo(&name)?.0));
    let newest = visit.runs().runs_for_filters(repo).await;
    let runs = Vec::from_iter(newest.iter().map(|(_, run)| run));
    let workflows = newest_values(runs.iter().filter(|run| run.repo.is_some()).map(|run| &*run.name));
    let branches = newest_values(runs.iter().map(|run| run_branch(run)));
    let people = newest_values(
        runs.iter().map(|run| queries.sender_name(run.rerun_by.as_deref().unwrap_or(&run.event.sender))),
    );
    let events = newest_values(runs.iter().map(|run| run.event.kind.as_str()));
    let chosen =
        Vec::from_iter(FILTERS[1..].iter().map(|name| visit.query(name)).filter(|value| !value.is_empty()));
    html! {
        details {
            summary { "Filters" @if !chosen.is_empty() { ": " strong { (chosen.join(", ")) } } }
            div.filters {
                (choice("repo", "Repository", queries.repo_names().map(|(name, _)| name.as_str()), visit.query("repo")))
                (choice("workflow", "Workflow", workflows, visit.query("workflow")))
                (choice("branch", "Branch", branches, visit.query("branch")))
                (choice("sender", "Person", people, visit.query("sender")))
                (choice("event", "Event", events, visit.query("event")))
                (outcome_choice(visit.query("outcome")))
                label.field { "Date" input type="search" name="created" value=(visit.query("created")) placeholder="YYYY-MM-DD"; }
                @for (name, label) in LINKED_FILTERS { @if !visit.query(name).is_empty() { (filter(visit, name, label)) } }
                button { "Filter" }
            }
        }
    }
}

fn newest_values<'a>(newest_first: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
    let mut values = BTreeSet::new();
    for value in newest_first.filter(|value| !value.is_empty()) {
        if values.insert(value) && values.len() == MAX_CHOICES {
            break;
        }
    }
    values
}

/// Also offers the chosen value, which a link may have set to anything.
fn choice<'a>(name: &str, label: &str, values: impl IntoIterator<Item = &'a str>, chosen: &'a str) -> Markup {
    let mut all = vec![("", "Any")];
    all.extend(values.into_iter().map(|value| (value, value)));
    if all.iter().all(|(value, _)| *value != chosen) {
        all.push((chosen, chosen));
    }
    html! { label.field { (label) select name=(name) { (options(all, chosen)) } } }
}

fn outcome_choice(chosen: &str) -> Markup {
    let label = |value: &'static str| match value {
        "open" => "running or waiting",
        "timed_out" => "timed out",
        other => other,
    };
    let all = [("", "Any")].into_iter().chain(RUN_OUTCOMES.map(|value| (value, label(value))));
    html! { label.field { "Outcome" select name="outcome" { (options(all, chosen)) } } }
}
