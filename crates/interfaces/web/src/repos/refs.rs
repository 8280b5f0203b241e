//! A repository's tabs for branches and for pull requests.

use api::Problem;
use api::query::{RefHead, RunQueries};
use common::text::shorten;
use maud::{Markup, html};

use super::commit::{title_or, titled_run};
use super::{RepoVisit, Tab, checks};
use crate::forms::{filter, paging};
use crate::fragments::short_ref;
use crate::html::widgets::empty;
use crate::html::{Page, Status};
use crate::visit::{Visit, query_param};

const ROWS_PER_PAGE: usize = 25;

pub(crate) async fn branches(visit: &Visit, name: &str) -> Result<Page, Problem> {
    let repo = &RepoVisit::open(visit, name).await?;
    let mut all = repo.queries.open_work().branches(repo.id);
    let wanted = visit.query("name").to_lowercase();
    let offers_filter = all.len() > ROWS_PER_PAGE || !wanted.is_empty();
    all.retain(|head| short_ref(&head.git_ref).to_lowercase().contains(&wanted));
    let if_empty = if offers_filter {
        "No branch has such a name."
    } else {
        "A branch appears here after its next push."
    };
    let list = list(repo, &format!("/branches/{name}"), &all, if_empty).await?;
    let content = html! {
        @if offers_filter { form.filters role="search" aria-label="Branches" { (filter(visit, "name", "Name")) button { "Filter" } } }
        (list)
    };
    Ok(repo.tab(Tab::Branches, content)?.live())
}

pub(crate) async fn pull_requests(visit: &Visit, name: &str) -> Result<Page, Problem> {
    let repo = &RepoVisit::open(visit, name).await?;
    let all = repo.queries.open_work().pull_requests(repo.id);
    let content =
        list(repo, &format!("/pulls/{name}"), &all, "A pull request appears here after its next push.")
            .await?;
    Ok(repo.tab(Tab::PullRequests, content)?.live())
}

async fn list(repo: &RepoVisit<'_>, path: &str, all: &[RefHead], if_empty: &str) -> Result<Markup, Problem> {
    let visit = repo.visit;
    let start = query_param::<usize>(&visit.request, "cursor")?.unwrap_or(0).min(all.len());
    let end = all.len().min(start + ROWS_PER_PAGE);
    let shown = &all[start..end];
    let commits = Vec::from_iter(shown.iter().map(|head| head.commit.as_str()));
    let queries = &visit.runs().for_commits(repo.id, &commits).await;
    let next = (end < all.len()).then(|| end.to_string());
    Ok(html! {
        div.card {
            @if shown.is_empty() { (empty(if_empty)) }
            @else { ul.rows { @for head in shown { (row(repo, queries, head, title(repo, queries, head))) } } }
        }
        (paging(visit, path, &[("name", visit.query("name"))], next.as_deref()))
    })
}

fn title(repo: &RepoVisit<'_>, queries: &RunQueries, head: &RefHead) -> Markup {
    let run = titled_run(repo, queries, &head.commit, head.pull_request);
    html! {
        @if let Some(number) = head.pull_request {
            a.name href={ "/pull/" (repo.name) "/" (number) } { "PR " (number) " " (title_or(run, "")) } " "
            @if let Some(pull) = run.and_then(|run| run.event.pull_request()) { span.tag { (shorten(&pull.branch, 40)) } " " }
            @if head.is_open == Some(false) { (Status::Cancelled.pill_with("Closed or merged")) }
        } @else {
            @let branch = short_ref(&head.git_ref);
            a.name href=(repo.runs_url(&[("branch", branch)])) { (shorten(branch, 80)) } " " (title_or(run, ""))
        }
    }
}

/// Renders a commit with its verdict, below a title.
pub(super) fn row(repo: &RepoVisit<'_>, queries: &RunQueries, head: &RefHead, title: Markup) -> Markup {
    let (status, words) = checks::summarize(queries, repo.id, &head.commit);
    html! {
        li.row {
            (status.icon())
            div.grow {
                (title)
                div.muted { (repo.commit_link(&head.commit)) @if !head.pusher.is_empty() { " by " (shorten(&head.pusher, 40)) } " · " (words) }
            }
            div.end { (repo.visit.time(head.changed_at.0)) }
        }
    }
}
