//! The list of repositories, with the state of each default branch.

use std::collections::{BTreeMap, BTreeSet};

use api::Problem;
use api::settings::catalog;
use common::text::shorten;
use domain::{Right, Subject};
use maud::html;

use super::default_branch::colour;
use crate::admin::stored::edit_url;
use crate::fragments::short_ref;
use crate::html::widgets::empty;
use crate::html::{Page, Section};
use crate::visit::Visit;
use crate::{contacts, enable};

pub(crate) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let ids = Vec::from_iter(visit.queries().repo_names().map(|(_, id)| *id));
    let (red, queries) = visit.runs().red_default_branches(&ids).await?;
    let mut red_workflows = BTreeMap::<_, BTreeSet<_>>::new();
    for one in &red {
        red_workflows.entry(one.series.repo).or_default().insert(one.verdict.workflow.as_str());
    }
    let failing = queries.failing_repos();
    let rows = html! {
        @for (name, repo) in queries.repo_names() {
            @let git_ref = queries.triggers(*repo).map(|triggers| triggers.git_ref.as_str());
            @let red = red_workflows.get(repo);
            @let (status, words) = colour(&queries, *repo, red.is_some());
            li.row {
                (status.icon())
                div.grow {
                    a.name href={ "/repos/" (name) } { (name) }
                    @if failing.contains(repo) { (contacts::pills(&queries.repo_view(name)?.contacts)) }
                    div.muted {
                        (git_ref.map_or("The default branch", short_ref)) " " (words)
                        @if let Some(names) = red { ": " (shorten(&Vec::from_iter(names.iter().copied()).join(", "), 120)) }
                        @if queries.inactivity(*repo).is_some() { " · starts no runs" }
                    }
                }
                @if let Some(head) = git_ref.and_then(|git_ref| queries.ref_head(*repo, git_ref)) {
                    div.end { (visit.time(head.changed_at.0)) }
                }
            }
        }
    };
    let add = if enable::is_possible(&queries) {
        Some(enable::button())
    } else {
        let link = html! { a.button.primary href=(edit_url(&catalog::REPO, "")) { "Add repository" } };
        visit.has_right(Right::Admin, Subject::Cluster).then_some(link)
    };
    let body = html! {
        div.heading { h1 { "Repositories" } @if let Some(add) = add { div.actions { (add) } } }
        div.card { @if rows.0.is_empty() { (empty(visit.unless_roleless("No repositories yet."))) } @else { ul.rows { (rows) } } }
    };
    Ok(Page::new(Section::Repos, "Repositories", body).live())
}
